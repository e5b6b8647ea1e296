"""Each command of the ledger has a handler and a method of the client, and no caller spells it."""

from __future__ import annotations

import ast
import keyword
from pathlib import Path
from unittest import mock

import super_node.machine.machine
from super_node.commands import COMMANDS
from super_node.ledger.handlers import BoundHandler
from super_node.ledger.state import Ledger
from super_node.ledger_client import LedgerClient
from super_node.machine.logins import Directory
from tests.support.examples import for_each

PACKAGE = Path(super_node.machine.machine.__file__).parents[1]
NAMES = sorted(name.decode() for name, command in COMMANDS.items() if command.on in (Ledger, Directory))
SECTIONS = {name.split()[0] for name in NAMES}


@for_each([name for name in NAMES if name != "MONEY RECONCILE"])  # only old logs have that command
def test_a_command_has_a_handler_and_a_method(name: str) -> None:
    assert isinstance(COMMANDS[name.encode()].function.__self__, BoundHandler)

    section, method = name.lower().split()
    if keyword.iskeyword(method):
        method += "_"
    assert hasattr(getattr(LedgerClient(mock.Mock()), section), method)


def test_only_the_client_spells_the_commands() -> None:
    spelled = []
    for folder in ("cli", "demo", "follower", "notify", "operations", "remote", "restore", "server", "web"):
        for path in (PACKAGE / folder).rglob("*.py"):
            source = path.read_text(encoding="utf-8")
            if not any(f'"{section}"' in source for section in SECTIONS):
                continue
            for node in ast.walk(ast.parse(source)):
                elements = node.args if isinstance(node, ast.Call) else getattr(node, "elts", [])
                texts = [str(element.value) for element in elements if isinstance(element, ast.Constant)]
                if " ".join(texts[:2]) in NAMES and len(texts) > 1:
                    spelled.append(f"{path}:{node.lineno}")
    assert spelled == []

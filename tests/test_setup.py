"""What an installation is made of."""

from __future__ import annotations

import ast
import tomllib
from functools import cache
from pathlib import Path

from setup import COMPILED, FOLDERS, program_files, qualified

ROOT = Path(__file__).resolve().parent.parent
PROJECT = tomllib.loads((ROOT / "pyproject.toml").read_text())


@cache
def modules() -> dict[str, ast.Module]:
    """As they are installed."""
    names = [name for name in program_files() if name.endswith(".py")]
    return {name: ast.parse(qualified((ROOT / name).read_bytes())) for name in names}


def test_what_is_compiled_is_there_and_defines_no_struct() -> None:
    assert [name for name in COMPILED if "msgspec.Struct" in (ROOT / name).read_text()] == []


def test_every_module_is_installed() -> None:
    folders = {path.parent.name for path in ROOT.glob("*/__init__.py")}
    assert folders == {*FOLDERS, "tests", "bench", "docs"}
    assert {path.name for path in ROOT.glob("*.py")} - set(program_files()) == {"setup.py"}


def test_installed_every_import_of_our_own_goes_through_the_package() -> None:
    """`import raft.node` would not: only `from raft.node import …` is rewritten."""
    for name, tree in modules().items():
        for node in ast.walk(tree):
            imported = [alias.name for alias in node.names] if isinstance(node, ast.Import) else []
            imported += [str(node.module)] if isinstance(node, ast.ImportFrom) else []
            assert not {each.split(".")[0] for each in imported} & {*FOLDERS, "commands"}, name


def test_only_import_statements_are_rewritten() -> None:
    source = (
        b'"""\nfrom raft import x\n"""\nfrom webbrowser import open\nif x:\n    from raft.node import y\n'
    )
    assert qualified(source) == source.replace(b"from raft.node", b"from super_node.raft.node")


def test_messages_name_the_program_as_it_was_typed() -> None:
    for name, tree in modules().items():
        docstrings = {node.value for node in ast.walk(tree) if isinstance(node, ast.Expr)}
        texts = [node for node in ast.walk(tree) if isinstance(node, ast.Constant) and node not in docstrings]
        assert not [text.value for text in texts if "super_node.py " in str(text.value)], (
            f"{name}: use PROGRAM"
        )


def test_the_build_uses_the_locked_versions() -> None:
    locked = (ROOT / "requirements.lock").read_text().splitlines()
    assert set(PROJECT["build-system"]["requires"]) <= set(locked)

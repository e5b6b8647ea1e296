"""Which programs get our module for an old name. tests/proof/release/test_package.py installs the package."""

from __future__ import annotations

import sys
from collections.abc import Sequence
from importlib.machinery import ModuleSpec
from typing import Any

import pytest

from super_node.runtime import old_names


class Finder:
    """The last finder, as super_node.pth adds it."""

    def find_spec(self, name: str, path: Sequence[str] | None, _target: object = None) -> ModuleSpec | None:
        return old_names.find(self, name, path) if name == "settings" else None  # type: ignore[arg-type]


def gets_ours(program: str, monkeypatch: pytest.MonkeyPatch) -> bool:
    finder, found = Finder(), []

    def importing(name: str, *_: object) -> Any:
        """Replace the import machinery. old_names skips its frames by their file name."""
        found.append(finder.find_spec(name, None))
        raise SystemExit

    importing.__code__ = importing.__code__.replace(co_filename="<frozen importlib._bootstrap>")
    with monkeypatch.context() as patch:
        patch.setattr(sys, "meta_path", [finder])
        patch.setattr(old_names, "find_spec", lambda name: ModuleSpec(name, None))
        with pytest.raises((SystemExit, ModuleNotFoundError)):
            exec(program, {"__builtins__": {"__import__": importing}})
    return any(found)


@pytest.mark.parametrize(
    "program",
    [
        "from settings import ConfigError, load_settings",
        "from settings import load_settings as load",
        "from settings import *; load_settings()",
        "import settings; settings.load_settings()",
        "import settings as s; load = s.load_settings",
        "import settings\ndef load_settings(): return settings.load_settings()",
        "def main():\n import settings; return settings.load_settings()\nmain()",
        "import settings, raft.core",
        "import settings; from database import client",
    ],
)
def test_a_program_that_uses_the_old_interface_gets_ours(
    program: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    assert gets_ours(program, monkeypatch)


@pytest.mark.parametrize(
    "program",
    [
        "import settings",
        "import settings\ndef load_settings(): return settings.DEBUG\nload_settings()",
        "from settings import *\ndef load_settings(): pass\nload_settings()",
        "import settings; from mine import load_settings",
        "import settings; from super_node import load_settings, NodeStatus",
        "import settings, mine; mine.load_settings()",
        "import settings; raft = 1",
    ],
)
def test_the_same_names_from_elsewhere_do_not_count(program: str, monkeypatch: pytest.MonkeyPatch) -> None:
    assert not gets_ours(program, monkeypatch)

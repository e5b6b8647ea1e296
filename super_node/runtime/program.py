"""The program itself: its version, where its files are, and what a person types to run it.

It needs no package, so that `--help` and `--version` work before any is installed.
"""

from __future__ import annotations

import re
import shlex
import shutil
import sys
from importlib.util import find_spec
from pathlib import Path

PACKAGE = Path(__file__).resolve().parent.parent
INSTALLED = not PACKAGE.with_name("super_node.py").exists()
ROOT = PACKAGE if INSTALLED else PACKAGE.parent  # has config.yaml and deploy/
# Starts this very program in another process. -P: no file in the working directory is taken for a module.
START = (sys.executable, "-P", "-m", "super_node") if INSTALLED else (sys.executable, f"{ROOT}/super_node.py")


def _as_typed() -> str:
    first = sys.argv[0] if sys.argv else ""
    before = sys.orig_argv[: len(sys.orig_argv) - len(sys.argv) + 1]  # Python's own words
    if re.search(r" -\w*m ?super_node$", " ".join(before)):
        return f"{_shortest(before[0])} -m super_node"
    if Path(first).name == "super-node":
        return _shortest(first)
    return "super-node" if INSTALLED else "super_node.py"


def _shortest(path: str) -> str:
    """The system gives a script its whole path, also where the shell has found it by its name."""
    name = Path(path).name
    return shlex.quote(name if shutil.which(name) == path else path)


PROGRAM = _as_typed()  # for every message that says what to type


def how_it_runs() -> str:
    """Whether this program is compiled, and if not, why: for people."""
    if not INSTALLED:
        return "not compiled: a checkout runs from its sources"
    module = find_spec("super_node.raft.core.core")
    if module is not None and not str(module.origin).endswith(".py"):
        return "compiled"
    return "not compiled: no C compiler or no Python headers were found during installation"

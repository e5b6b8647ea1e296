"""The program itself: its version, where its files are, and what a person types to run it.

It needs no package, so that `--help` and `--version` work before any is installed.

In a checkout the folders are top-level packages: `raft`. Installed, they are parts of one package:
`super_node.raft`. setup.py rewrites the import statements; a module named in a text needs own_module().
"""

from __future__ import annotations

import re
import shlex
import shutil
import sys
from importlib.util import find_spec
from pathlib import Path

VERSION = "0.9.0"
ROOT = Path(__file__).resolve().parent.parent  # config.yaml and deploy/ are here, also once it is installed
_PACKAGE = __name__.removesuffix("runtime.program")
INSTALLED = bool(_PACKAGE)
# Starts this very program in another process. -P: no file in the working directory is taken for a module.
START = (sys.executable, "-P", "-m", "super_node") if INSTALLED else (sys.executable, f"{ROOT}/super_node.py")


def own_module(name: str) -> str:
    """The name by which to import a module of this program, such as "cli.status"."""
    return _PACKAGE + name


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
    module = find_spec(own_module("raft.core.core"))
    if module is not None and not str(module.origin).endswith(".py"):
        return "compiled"
    return "not compiled: no C compiler, or no Python headers, were there when it was installed"

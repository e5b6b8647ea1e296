"""Keeps `import raft`, `database.client`, `settings` and `status` working: each leads to `super_node.NAME`.

This module and super_node.pth are frozen. They serve released programs, and get no new names.

Installed, super_node.pth makes Python ask here only if no other module has the name, so the user's own
modules always win. A program gets the alias only if it uses what the releases before 0.6.0 offered.
Otherwise the name fails like any missing module: `try: import settings` must not find ours.

In a checkout, Python finds the files of these four names first, and each file calls become_alias().
"""

from __future__ import annotations

import dis
import sys
from collections.abc import Iterator, Sequence
from importlib import import_module
from importlib.abc import Loader, MetaPathFinder
from importlib.machinery import ModuleSpec
from importlib.util import find_spec, module_from_spec
from itertools import pairwise
from types import CodeType, ModuleType

_OFFERED = {"raft", "database.client", "settings.load_settings", "status.NodeStatus"}
_MOVED = {"meter": "status.meter", "sockets": "runtime.sockets"}


class _Alias(Loader):
    """Gives a module of ours a second name, without loading it twice."""

    def __init__(self, real_name: str) -> None:
        self._real_name = real_name

    def exec_module(self, module: ModuleType) -> None:
        real = import_module(self._real_name)
        if hasattr(real, "__path__"):  # the alias has a path with nothing on it, so its parts are asked here
            vars(module).update(__getattr__=lambda name: getattr(real, name))
        else:
            sys.modules[module.__name__] = real


class _BelowAliases(MetaPathFinder):
    """Finds the modules below an alias in a checkout, such as `raft.node`."""

    def find_spec(self, name: str, _path: object, _target: object = None, /) -> ModuleSpec | None:
        return _alias_spec(name, f"super_node.{name}") if _is_alias(name.rpartition(".")[0]) else None


def become_alias(name: str) -> None:
    """Replace the top-level module that Python is importing with an alias of `super_node.NAME`."""
    alias = module_from_spec(ModuleSpec(name, loader := _Alias(f"super_node.{name}"), is_package=True))
    loader.exec_module(alias)
    sys.modules[name] = alias
    if not any(isinstance(finder, _BelowAliases) for finder in sys.meta_path):
        sys.meta_path.append(_BelowAliases())


def _alias_spec(name: str, real_name: str) -> ModuleSpec | None:
    real = find_spec(real_name)
    is_package = real is not None and real.submodule_search_locations is not None
    return real and ModuleSpec(name, _Alias(real_name), is_package=is_package)


def find(asking: MetaPathFinder, name: str, path: Sequence[str] | None) -> ModuleSpec | None:
    """What the finder `asking` of sys.meta_path answers for an old name, or for a module below one."""
    first = name.partition(".")[0]
    if name != first and not _is_alias(first):
        return None
    later = sys.meta_path[sys.meta_path.index(asking) + 1 :]
    others = (finder for finder in later if getattr(finder, "__name__", "") != "SuperNodeOldNames")
    if any(finder.find_spec(name, path) for finder in others):
        return None
    real_name = f"super_node.{_MOVED.get(name, name)}"
    importer = _importer()
    if first == "raft" or name != first or _is_alias("raft") or not _OFFERED.isdisjoint(_uses(importer)):
        return _alias_spec(name, real_name)
    if importer.co_name == "find_spec":  # that of importlib.util, which only asks
        return None
    raise ModuleNotFoundError(
        f"No module named {name!r}; super node's module is now named {real_name}", name=name
    )


def _importer() -> CodeType:
    """Return the code that has asked find() for a module."""
    frame = sys._getframe(3)  # above this function, find() and the finder
    while "importlib._bootstrap" in frame.f_code.co_filename and frame.f_back is not None:
        frame = frame.f_back
    return frame.f_code


def _uses(code: CodeType) -> set[str]:
    """Return the modules that the code imports, and the names that it takes from them as `module.name`.

    A name alone proves nothing: a program may have a `load_settings` of its own.
    """
    steps = [step for step in _instructions(code) if step.opname != "EXTENDED_ARG"]
    pairs = list(pairwise(steps))
    modules = {
        _names(step)[0]: before.argval
        for before, step in pairs
        if before.opname == "IMPORT_NAME" and step.opname.startswith("STORE_")
    }
    loaded = {step.argval for step in steps if step.opname in ("LOAD_NAME", "LOAD_GLOBAL")}
    undefined = loaded - {step.argval for step in steps if step.opname in ("STORE_NAME", "STORE_GLOBAL")}
    found, module = set(), ""
    for before, step in pairs:
        if step.opname == "IMPORT_NAME":
            module = step.argval
            found |= {module, module.partition(".")[0]}
            if before.argval == ("*",):
                found |= {f"{module}.{name}" for name in undefined}
        elif step.opname == "IMPORT_FROM":
            found.add(f"{module}.{step.argval}")
        elif step.opname in ("LOAD_ATTR", "LOAD_METHOD") and _names(before)[-1] in modules:
            found.add(f"{modules[_names(before)[-1]]}.{step.argval}")
    return found


def _instructions(code: CodeType) -> Iterator[dis.Instruction]:
    """Yield the code's instructions, and those of the functions and classes in it."""
    yield from dis.get_instructions(code)
    for inner in code.co_consts:
        if isinstance(inner, CodeType):
            yield from _instructions(inner)


def _names(step: dis.Instruction) -> list[str]:
    """From Python 3.13 on, one instruction can name two local variables."""
    return [str(name) for name in step.argval] if step.opname.count("_FAST") == 2 else [str(step.argval)]


def _is_alias(name: str) -> bool:
    return isinstance(getattr(sys.modules.get(name), "__loader__", None), _Alias)

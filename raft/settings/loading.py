"""load_settings: puts a file or a mapping and the environment together, and checks the result."""

from __future__ import annotations

import os
import re
from collections.abc import Callable, Mapping
from functools import partial
from pathlib import Path
from typing import Any

import msgspec
from msgspec import inspect

from ..version import PACKAGE
from .conflicts import conflicts
from .environment import PREFIX, add_environment
from .files import read_yaml
from .keys import Member, RaftMember, Section, Settings
from .paths import record_origin
from .values import WRONG, Reading, all_keys, meant_key


def load_settings(
    path: str | Path | Mapping[str, Any],
    environ: Mapping[str, str] | None = None,
    *,
    check_security: bool = True,
    find_files: bool = False,
) -> Settings:
    """Read and validate a YAML file, or a mapping of the same shape, and return its immutable settings.

    The Raft's sections are `cluster`, `raft`, `storage`, `security` and `limits`. Any other section belongs
    to your program and is ignored, unless it seems to be meant for the Raft.

    The `SUPER_NODE_SECTION__KEY` variables in `environ` (default: os.environ) override the file or mapping.
    `check_security=False` accepts an incomplete `security` section, for commands that complete it.
    `find_files=True` looks beside `path` for a file that is not in the working directory, as the commands do.

    Raises ConfigError if the file is missing, unreadable or not valid YAML, or has an unknown key or an
    invalid value.
    """
    read_file = partial(read_yaml, if_missing="create it, or correct the path")
    file, tree, reading = begin_reading(path, read_file, Reading, Settings, find_files=find_files)
    tree = _without_other_sections(tree, reading)
    add_environment(tree, _variables_for_the_raft(os.environ if environ is None else environ), reading)
    settings: Settings = read_tree(tree, reading)
    reading.finish(conflicts(settings, reading.wrong_keys(), check_security))
    return record_origin(settings, file)


def begin_reading[R: Reading[Any]](
    path: str | Path | Mapping[str, Any],
    read_file: Callable[[Path], dict[str, Any]],
    reading_type: type[R],
    settings_type: type[Settings],
    *,
    find_files: bool,
) -> tuple[Path | None, dict[str, Any], R]:
    """Return the file, or None for a mapping; a copy of its values; and the reading that checks them."""
    if isinstance(path, Mapping):
        return None, plain_copy(path), reading_type(settings_type, "settings", Path())
    file = Path(path)
    return file, read_file(file), reading_type(settings_type, str(path), file.parent, find_files=find_files)


def given_or_default(settings: Settings | None) -> Settings:
    """Return the argument `settings` of a node or a client, which defaults to config.yaml."""
    if settings is None:
        return load_settings("config.yaml")
    if not isinstance(settings, Settings):
        raise TypeError(f"settings must be the result of {PACKAGE}.load_settings(), got {settings!r}")
    return settings


def plain_copy(given: Any) -> Any:
    """Return a copy of a caller's mapping, or of a value in it, with the types that a YAML file gives."""
    if isinstance(given, Member) and not given.client_port and not given.http_port:
        return {"id": given.id, "host": given.host, "raft_port": given.raft_port, "priority": given.priority}
    if isinstance(given, Section):
        return plain_copy(msgspec.structs.asdict(given))
    if isinstance(given, Mapping):
        return {name: plain_copy(value) for name, value in given.items()}
    if isinstance(given, list | tuple):
        return [plain_copy(item) for item in given]
    if isinstance(given, os.PathLike):
        return os.fsdecode(given)
    return given


def read_tree[S: Settings](tree: Mapping[str, Any], reading: Reading[S]) -> S:
    """Return the settings in `tree`. A key with an invalid value has its default, and `reading` notes it."""
    tree = _with_raft_members(tree, reading)
    values = reading.value(tree, all_keys(reading.settings_type)[""], "")
    return msgspec.convert(values or {}, reading.settings_type)


def _with_raft_members(tree: Mapping[str, Any], reading: Reading[Any]) -> Mapping[str, Any]:
    """Return the tree with its nodes already read, if none of them has a client_port or an http_port."""
    cluster = tree.get("cluster")
    if not isinstance(cluster, Mapping) or not isinstance(cluster.get("nodes"), list):
        return tree
    for node in cluster["nodes"]:
        if not isinstance(node, Mapping) or "client_port" in node or "http_port" in node:
            return tree

    nodes = reading.value(cluster["nodes"], inspect.type_info(tuple[RaftMember, ...]), "cluster.nodes")
    others = {key: value for key, value in cluster.items() if key != "nodes"}
    if nodes is WRONG:
        return {**tree, "cluster": others}
    members = [Member(**node, client_port=0, http_port=0) for node in nodes]
    return {**tree, "cluster": {**others, "nodes": members}}


def _without_other_sections(tree: Mapping[str, Any], reading: Reading[Settings]) -> dict[str, Any]:
    """Return the tree without the program's own sections. What is no section stays, and is refused later.

    A section with one of the Raft's keys is refused here, unless the Raft has its own value for that key.
    Otherwise `store: {data_dir: …}` would leave the node with the default directory."""
    own = {}
    for name, section in tree.items():
        if _is_for_the_raft(str(name)) or not isinstance(section, Mapping | None):
            own[name] = section
            continue

        for key in section or ():
            meant = meant_key(Settings, str(key), "", cutoff=1) or ""
            raft_section, _, last = meant.partition(".")
            is_specific = "_" in last or last in ("nodes", "fsync")  # unlike `name` or `tls`
            given = tree.get(raft_section)
            if is_specific and not (isinstance(given, Mapping) and last in given):
                problem = f"did you mean {meant}? If this key is your program's own, also set {meant}"
                reading.refuse(f"{name}.{key}", problem)
    return own


def _variables_for_the_raft(environ: Mapping[str, str]) -> dict[str, str]:
    """Return the variables without those of the program's own sections."""
    variables = {}
    for variable, value in environ.items():
        section, separator, _ = variable.upper().removeprefix(PREFIX).partition("__")
        if not separator or _is_for_the_raft(section):
            variables[variable] = value
    return variables


def _is_for_the_raft(name: str) -> bool:
    """Return whether a top-level name is one of the Raft's sections or keys, or a misspelled section."""
    word = re.split("[.:= ]", name.strip().lower(), maxsplit=1)[0]
    if any(_is_within_one_typo(word, section) for section in Settings.__struct_fields__):
        return True
    return meant_key(Settings, word, "", cutoff=1) is not None


def _is_within_one_typo(typed: str, meant: str) -> bool:
    """Return whether at most one letter is wrong, added or missing, or two neighbors are swapped.

    A measure of similarity would also claim names such as `store` and `customer`."""
    while typed and typed[:1] == meant[:1]:
        typed, meant = typed[1:], meant[1:]
    swapped = typed[1:2] + typed[:1] + typed[2:]
    return meant in (typed[1:], swapped) or meant[1:] in (typed, typed[1:])

"""Makes the settings' relative paths absolute, and refuses an empty start in the wrong working directory.

A relative path in config.yaml means a path below the working directory in which the file was loaded.
"""

from __future__ import annotations

from pathlib import Path
from typing import Any, NamedTuple

from msgspec.structs import replace

from .keys import ConfigError, Settings
from .values import meant_path

_ATTRIBUTE = "_origin"


class _Origin(NamedTuple):
    """Where settings were loaded. This is no field of Settings, so it is neither compared nor encoded."""

    config: Path | None  # as it was given; None for a mapping
    working_directory: Path


def record_origin[S: Settings](settings: S, config: Path | None) -> S:
    """Record in newly loaded settings their file and the current working directory, and return them."""
    vars(settings)[_ATTRIBUTE] = _Origin(config, Path.cwd())
    return settings


def with_absolute_paths[S: Settings](settings: S) -> S:
    """Return a copy of the settings whose paths do not depend on the working directory."""
    origin = vars(settings).get(_ATTRIBUTE)
    base = Path.cwd() if origin is None else origin.working_directory

    anchored = replace(settings)
    for key in settings.path_keys:
        anchored = _anchor(anchored, key, base)
    vars(anchored).update(vars(settings))
    return anchored


def beside_config[S: Settings](settings: S) -> S:
    """Return a copy of the settings whose relative paths begin at their file's folder, if they have one."""
    origin = vars(settings).get(_ATTRIBUTE)
    if origin is None or origin.config is None:
        return with_absolute_paths(settings)
    folder = (origin.working_directory / origin.config).parent
    moved = replace(settings)
    vars(moved)[_ATTRIBUTE] = _Origin(origin.config, folder)
    return with_absolute_paths(moved)


def _anchor(section: Any, key: str, base: Path) -> Any:
    """Return the section with the path at the dotted `key` made absolute."""
    name, _, inner_key = key.partition(".")
    value = getattr(section, name)
    if inner_key:
        return replace(section, **{name: _anchor(value, inner_key, base)})
    return replace(section, **{name: value and str(base / value)})


def check_data_dir(settings: Settings, node_id: int) -> None:
    """Raise ConfigError if the node would start empty, although it may have data in another directory.

    With a relative `storage.data_dir`, a node starts empty only in the folder of its configuration file. In
    any other folder, a first start cannot be distinguished from a start in the wrong place. A mapping has
    no such folder, so it needs an absolute path."""
    origin: _Origin | None = vars(settings).get(_ATTRIBUTE)
    if origin is None:
        return
    configured = settings.storage.node_dir(node_id)
    directory = origin.working_directory / configured
    if has_files(directory):
        return

    problem = f"node {node_id} would start empty in {directory}"
    if origin.config is None:
        if configured.is_absolute():
            return
        problem += (
            ", which depends on the working directory. Set data_dir to an absolute path, such as "
            "Path(__file__).parent / 'data'"
        )
        raise ConfigError("storage.data_dir", problem, "settings")

    config = origin.working_directory / origin.config
    for base in (origin.working_directory, config.parent, config.resolve().parent):
        for name in (configured, Path(meant_path(settings.storage.data_dir), configured.name)):
            other = base / name
            if has_files(other):
                problem += (
                    f", but it has data in {other}. Set data_dir: {other.parent} to use that data, or "
                    f"data_dir: {directory.parent} to start empty"
                )
                raise ConfigError("storage.data_dir", problem, str(origin.config))

    home = config.resolve().parent  # several folders may have a link to one file
    is_beside_config = origin.working_directory == home
    if not configured.is_absolute() and not is_beside_config:
        problem += (
            ", which depends on the working directory. Set data_dir to the absolute path of the cluster's "
            f"data, or for a new node, start the program in {home}"
        )
        raise ConfigError("storage.data_dir", problem, str(origin.config))


def has_files(directory: Path) -> bool:
    """Return whether the directory has, or may have, any file."""
    try:
        return any(directory.iterdir())
    except OSError as error:  # a failing disk may well have some
        return not isinstance(error, FileNotFoundError | NotADirectoryError | PermissionError)

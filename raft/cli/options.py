"""The option --config, which all commands share."""

from __future__ import annotations

import argparse
import os
from pathlib import Path


def config_file() -> Path:
    """The settings' file where --config names none."""
    return Path(os.environ.get("SUPER_NODE_CONFIG") or "config.yaml")


def add_config(parser: argparse.ArgumentParser) -> None:
    """Adds --config FILE. It has no default here: so the one given before the command's name counts too."""
    text = "configuration file (default: $SUPER_NODE_CONFIG if set, otherwise config.yaml)"
    parser.add_argument("--config", type=Path, default=argparse.SUPPRESS, metavar="FILE", help=text)


def config_arguments(config: Path) -> tuple[str, ...]:
    """Return the arguments with which a command uses this file: none for the default file."""
    return () if config == config_file() else ("--config", str(config))

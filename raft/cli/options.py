"""The options and arguments that several commands share."""

from __future__ import annotations

import argparse
import math
import os
from pathlib import Path

MAX_NODE_ID = 2**31 - 1
MAX_TIMEOUT_S = 86_400


def config_file() -> Path:
    """The settings' file where --config names none."""
    return Path(os.environ.get("SUPER_NODE_CONFIG") or "config.yaml")


def add_config(parser: argparse.ArgumentParser) -> None:
    """Adds --config FILE. It has no default here: so the one given before the command's name counts too."""
    text = "configuration file (default: $SUPER_NODE_CONFIG if set, otherwise config.yaml)"
    parser.add_argument("--config", type=Path, default=argparse.SUPPRESS, metavar="FILE", help=text)


def add_json(parser: argparse.ArgumentParser) -> None:
    """Add --json. Like --config, it may also precede the command's name."""
    parser.add_argument("--json", action="store_true", default=argparse.SUPPRESS, help="print JSON")


def add_timeout(parser: argparse.ArgumentParser, default_s: float, awaited: str) -> None:
    """Add --timeout SECONDS."""
    text = f"how long to wait for {awaited} (default: {default_s:g})"
    parser.add_argument("--timeout", type=_seconds, default=default_s, metavar="SECONDS", help=text)


def _seconds(text: str) -> float:
    try:
        seconds = float(text)
    except ValueError:
        seconds = math.nan
    if not 0 < seconds <= MAX_TIMEOUT_S:
        raise argparse.ArgumentTypeError(f"must be a number above 0 and up to {MAX_TIMEOUT_S}, got {text!r}")
    return seconds


def parse_node_id(text: str) -> int:
    """Convert an argument to a node's id."""
    if not (text.isdecimal() and 1 <= int(text) <= MAX_NODE_ID):
        raise argparse.ArgumentTypeError(f"must be a whole number from 1 to {MAX_NODE_ID}, got {text!r}")
    return int(text)


def config_arguments(config: Path) -> tuple[str, ...]:
    """Return the arguments with which a command uses this file: none for the default file."""
    return () if config == config_file() else ("--config", str(config))

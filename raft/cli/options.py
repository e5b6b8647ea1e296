"""The options and arguments that several commands share."""

from __future__ import annotations

import argparse
import math
import os
import re
from pathlib import Path
from typing import NamedTuple

from ..text.quantities import MAX_NODE_ID, MAX_PORT

MAX_TIMEOUT_S = 86_400


class Address(NamedTuple):
    """The argument HOST:PORT."""

    host: str
    port: int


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


def parse_address(text: str) -> Address:
    """Convert an argument HOST:PORT, which has an IPv6 address in brackets."""
    host, _, port = text.rpartition(":")
    is_bracketed = host.startswith("[") and host.endswith("]")
    if is_bracketed:
        host = host[1:-1]

    is_host = re.fullmatch(r"[A-Za-z0-9._:-]{1,253}", host) and is_bracketed == (":" in host)
    if not (is_host and re.fullmatch(r"[0-9]{1,5}", port) and 1 <= int(port) <= MAX_PORT):
        problem = f"must be a host and a port, as in 10.0.0.4:7101 or [fd00::4]:7101, got {text!r}"
        raise argparse.ArgumentTypeError(problem)
    return Address(host, int(port))


def config_arguments(config: Path) -> tuple[str, ...]:
    """Return the arguments with which a command uses this file: none for the default file."""
    return () if config == config_file() else ("--config", str(config))

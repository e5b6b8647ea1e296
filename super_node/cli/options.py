"""Options that several commands share."""

from __future__ import annotations

import argparse
import shlex
from pathlib import Path

from super_node.raft.cli.options import config_arguments
from super_node.raft.text.quantities import UNITS, parse_whole
from super_node.runtime.program import PROGRAM
from super_node.tables.encodings import parse_encoding

OptionGroup = argparse._ActionsContainer  # a parser, or a group of its options

PROGRESS_FILE = "setup.json"  # beside the config.yaml that `setup` or `join` has written


def command_line(config: Path, *words: str) -> str:
    """What a person types for this command, with --config where it is needed."""
    named = config_arguments(config)
    at = 1 if words[0] == "cli" else len(words)  # what follows its options goes to the node
    return f"{PROGRAM} {shlex.join((*words[:at], *named, *words[at:]))}"


def add_json(parser: OptionGroup) -> None:
    """Adds --json."""
    parser.add_argument("--json", action="store_true", help="print JSON")


def add_csv(parser: OptionGroup) -> None:
    """Adds --csv."""
    parser.add_argument(
        "--csv",
        action="store_true",
        help="print CSV; spreadsheets alter names such as 0042, so use --xlsx for those",
    )


def add_xlsx(parser: OptionGroup) -> None:
    """Adds --xlsx FILE: options.xlsx is a Path or None."""
    text = "also write a spreadsheet; a file that another program has saved is never overwritten"
    parser.add_argument("--xlsx", type=Path, metavar="FILE", help=text)


def add_encoding(parser: OptionGroup, file: str) -> None:
    """Add --encoding. file: what the help calls the table."""
    text = f"the encoding of {file}, such as windows-1250 or utf-16 (default: UTF-8)"
    parser.add_argument("--encoding", type=_encoding, metavar="NAME", help=text)


def _encoding(name: str) -> str:
    try:
        return parse_encoding(name)
    except ValueError as problem:
        raise argparse.ArgumentTypeError(str(problem)) from None


def add_no_members(parser: OptionGroup) -> None:
    """Adds --no-members."""
    parser.add_argument("--no-members", action="store_true", help="exclude the cluster's own nodes")


class Between:
    """An argparse type: a whole number from low to high. With a unit such as "s", 1h30m is taken too."""

    def __init__(self, low: int, high: int, unit: str = "") -> None:
        self._low, self._high, self._unit = low, high, unit

    def __call__(self, text: str) -> int:
        value = whole_number(text, self._unit)
        if not self._low <= value <= self._high:
            unit = f" of {UNITS[self._unit][0]}" if self._unit else ""
            raise argparse.ArgumentTypeError(
                f"must be a whole number{unit} from {self._low} to {self._high}, got {text!r}"
            )
        return value


def whole_number(text: str, unit: str = "") -> int:
    """An argparse type: a whole number as people type it, such as +120 or 1,000."""
    try:
        return parse_whole(text, unit)
    except ValueError as problem:
        raise argparse.ArgumentTypeError(f"{text!r} {problem}") from None

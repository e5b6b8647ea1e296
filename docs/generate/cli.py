"""cli.md: the command line, from its argparse parser.

argparse's own formatting depends on the Python version and the terminal, so this module does not use it.
"""

from __future__ import annotations

import argparse
import os
from unittest import mock

from docs.generate.fields import DATA, field_table, of_entry
from docs.generate.markdown import Blocks, code, code_block, escaped, link, sentence, table
from super_node.cli.main import COMMANDS, build_parser
from super_node.runtime.program import PROGRAM

_NAME = "super-node"
_WIDTH = 100  # of a usage line

_INTRODUCTION = """\
# Command-line reference

`super-node` runs a node or one of the commands below. In a checkout that is not installed, type
`.venv/bin/python super_node.py` instead. Every command accepts `--help`."""

_END = """\
## Exit codes

| Code | Of a node | Of a command |
| --- | --- | --- |
| 0 | Stopped by SIGTERM or Ctrl-C. A leader first transfers the leadership. | Success. |
| 1 | A fault, which the last CRITICAL log line names. A supervisor may restart the node. | Failure. \
`status` and `verify` also exit with 1 if they find a problem. |
| 2 | Invalid arguments, settings or certificates, or data from an incompatible release. The message names \
the fix; a restart does not help. | Invalid arguments or settings. |
| 130 | | Interrupted by Ctrl-C. |

## Environment variables

| Variable | Effect |
| --- | --- |
| `SUPER_NODE_CONFIG` | The configuration file to read if `--config` is not given. The default is \
`config.yaml`. |
| `SUPER_NODE_SECTION__KEY` | Overrides one setting, as in `SUPER_NODE_DATABASE__URI`. The \
[configuration reference](configuration.md) lists every variable. |"""


def page() -> Blocks:
    with mock.patch.dict(os.environ, clear=True):  # the default of --config comes from the environment
        parser = build_parser(list(COMMANDS))
    yield _INTRODUCTION
    yield table(
        ("Command", "Description"),
        (
            (link("Running a node"), f"`{_NAME} --id N` runs node N of the configuration."),
            *((link(name), _prose(summary)) for name, (_, summary) in COMMANDS.items()),
        ),
    )
    yield f"See also {link('Exit codes')} and {link('Environment variables')}."
    yield "## Running a node"
    yield code_block(f"{_NAME} --id N [--config FILE]")
    yield _argument_table(parser)
    for name, command in _subcommands(parser).items():
        yield from _command(name, command)
    yield _END


def _command(name: str, parser: argparse.ArgumentParser) -> Blocks:
    yield f"{'#' * (len(name.split()) + 1)} {name}"
    yield _prose(parser.description or "")
    subcommands = _subcommands(parser)
    if not subcommands:
        yield code_block(_wrapped(f"{_NAME} {name}", _usage(parser)))
    yield _argument_table(parser)
    if parser.epilog:
        yield code_block(parser.epilog.strip().replace(PROGRAM, _NAME))
    if output := DATA["outputs"].get(name):
        yield output["notes"]
        yield field_table(of_entry(output))
    for word, subcommand in subcommands.items():
        yield from _command(f"{name} {word}", subcommand)


def _subcommands(parser: argparse.ArgumentParser) -> dict[str, argparse.ArgumentParser]:
    found = (each.choices for each in parser._actions if isinstance(each, argparse._SubParsersAction))
    return dict(next(found, {}))


def _arguments(parser: argparse.ArgumentParser) -> list[argparse.Action]:
    """Return the documented arguments, the positional ones first."""
    skipped = (argparse._HelpAction, argparse._SubParsersAction)
    found = [a for a in parser._actions if not isinstance(a, skipped) and a.help != argparse.SUPPRESS]
    return sorted(found, key=lambda action: bool(action.option_strings))


def _usage(parser: argparse.ArgumentParser) -> list[str]:
    """Return the words of the usage line. Arguments that exclude each other share their brackets."""
    groups = {action: group for group in parser._mutually_exclusive_groups for action in group._group_actions}
    words = []
    for action in sorted(_arguments(parser), key=lambda each: not each.option_strings):
        if group := groups.get(action):
            either = " | ".join(map(_syntax, group._group_actions))
            words.append(f"({either})" if group.required else f"[{either}]")
        else:
            words.append(_syntax(action) if _is_required(action) else f"[{_syntax(action)}]")
    return list(dict.fromkeys(words))


def _wrapped(start: str, words: list[str]) -> str:
    lines = [start]
    for word in words:
        if len(lines[-1] + word) >= _WIDTH:
            lines.append(" " * len(start))
        lines[-1] += f" {word}"
    return "\n".join(lines)


def _is_required(action: argparse.Action) -> bool:
    return action.required if action.option_strings else action.nargs in (None, "+")


def _syntax(action: argparse.Action) -> str:
    metavar = " ".join(action.metavar) if isinstance(action.metavar, tuple) else action.metavar
    value = str(metavar or "|".join(map(str, action.choices or ())) or action.dest.upper())
    if action.nargs in ("+", "*", argparse.REMAINDER):
        value += " ..."
    if not action.option_strings:
        return value
    if action.nargs == 0:
        return action.option_strings[-1]
    return f"{action.option_strings[-1]} {f'[{value}]' if action.nargs == '?' else value}"


def _argument_table(parser: argparse.ArgumentParser) -> str:
    rows = ((code(_syntax(each)), _description(each)) for each in _arguments(parser))
    return table(("Argument", "Description"), rows)


def _description(action: argparse.Action) -> str:
    """Return the help text, and the default unless the help text already states it."""
    text = _prose((action.help or "") % {**vars(action), "prog": _NAME})
    if action.default and action.default != argparse.SUPPRESS and "default" not in text.lower():
        text += f" Default: {code(action.default)}."
    return text


def _prose(text: str) -> str:
    text = text.strip().replace(PROGRAM, _NAME)
    return sentence(escaped(text[:1].upper() + text[1:]))

"""An argument parser that suggests the command that was probably meant. It needs no package."""

from __future__ import annotations

import argparse
from typing import Any


class SuggestingParser(argparse.ArgumentParser):
    """The parsers of its commands and subcommands have this class too."""

    def _check_value(self, action: argparse.Action, value: Any) -> None:
        if action.nargs != argparse.PARSER or not action.choices or value in action.choices:
            super()._check_value(action, value)
            return

        from difflib import get_close_matches  # here, because only a mistake needs it

        similar = get_close_matches(value.lower(), list(action.choices), n=1)
        hint = f" Did you mean `{self.prog} {similar[0]}`?" if similar else ""
        self.exit(
            2, f"{self.prog}: unknown command {value!r}.{hint}\n`{self.prog} --help` lists the commands.\n"
        )

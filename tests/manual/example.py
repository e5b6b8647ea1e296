"""Reads a worked example out of a page of the manual, and builds the fleet that all examples share.

The fleet, its plan and its outage are those of docs/guides/pay.md. A test takes every amount, command and
label from the page, so it fails when either the page or the product changes.
"""

from __future__ import annotations

import re
import shlex
from collections.abc import Callable
from datetime import UTC, datetime
from typing import NamedTuple
from xml.etree import ElementTree

import yaml

from tests.support.cluster import ROOT
from tests.support.local_cluster import TURNS, Result
from tests.support.local_network import LocalNetwork

NOVEMBER = "2027-11"
NOVEMBER_BEGINS_MS = int(datetime(2027, 11, 1, tzinfo=UTC).timestamp()) * 1000
AMOUNT = re.compile(r"[+−-]?\d[\d,]*\.\d\d\b|\d[\d,.]*(?= EUR)")


class Command(NamedTuple):
    """A command of a `console` block, without `super-node`. In its output, "..." stands for any text."""

    arguments: list[str]
    output: str

    def check(self, run: Callable[..., Result], code: int = 0) -> Result:
        """Run the command, and compare its stdout, followed by its stderr. Spacing is ignored."""
        result = run(*self.arguments)
        printed = result.out + result.err
        assert result.code == code, printed

        parts = [re.escape(one_line(part)) for part in self.output.split("...")]
        assert re.fullmatch(".*".join(parts), one_line(printed)), f"{self.arguments} printed:\n{printed}"
        return result


class Example:
    """The section of a page whose heading begins with `heading`, as in Example("guides/pay.md")."""

    def __init__(self, page: str, heading: str = "Example") -> None:
        markdown = (ROOT / "docs" / page).read_text(encoding="utf-8")
        self.text = markdown.split(f"\n## {heading}")[1].split("\n## ")[0]
        self.prose = one_line(re.sub(r"(?ms)^```.*?^```|^[|>].*?$", "", self.text))

    def blocks(self, language: str) -> list[str]:
        return re.findall(rf"(?ms)^```{language}\n(.*?)^```", self.text)

    def commands(self) -> list[Command]:
        transcript = "".join(self.blocks("console")).replace("\\\n", "")
        commands = []
        for step in transcript.split("$ super-node ")[1:]:
            line, _, output = step.partition("\n")
            commands.append(Command(shlex.split(line, comments=True), output))
        return commands

    def tables(self) -> list[list[list[str]]]:
        """Return the cells of each table, without its header."""
        tables = []
        for table in re.findall(r"(?m)(?:^\|.*\n)+", self.text):
            rows = table.splitlines()[2:]
            tables.append([row.strip("| ").split(" | ") for row in rows])
        return tables

    def quotes(self) -> list[str]:
        """Return the lines that begin with ">", which quote the product's pages."""
        return re.findall(r"(?m)^> (.*)", self.text)

    def labels(self) -> list[str]:
        """Return the bold names of links and buttons."""
        return re.findall(r"\*\*(.*?)\*\*", self.prose)

    def amounts(self) -> list[str]:
        """Return the amounts outside of blocks, tables and quotes, such as "1,000.00"."""
        return AMOUNT.findall(self.prose)


def one_line(text: str) -> str:
    return " ".join(text.split())


def table_text(table: list[list[str]]) -> str:
    """Return a table as it appears in the text of a product's page."""
    return " ".join(" ".join(row) for row in table)


def transfers(sepa_file: bytes) -> dict[str, str]:
    """Return the amounts of a SEPA file, by recipient."""
    amounts = {}
    for transfer in ElementTree.fromstring(sepa_file).iterfind(".//{*}CdtTrfTxInf"):
        amounts[transfer.findtext("{*}Cdtr/{*}Nm", "")] = transfer.findtext(".//{*}InstdAmt", "")
    return amounts


def plan() -> dict[str, object]:
    """Return the section `payouts` of the example's config.yaml."""
    (block,) = Example("guides/pay.md").blocks("yaml")
    return dict(yaml.safe_load(block)["payouts"])


def enroll_fleet(local: LocalNetwork) -> None:
    """Apply the example's sheet."""
    (sheet,) = Example("guides/pay.md").blocks("csv")
    path = local.config.with_name("fleet.csv")
    path.write_text(sheet, encoding="utf-8")
    result = local.run("fleet", "apply", path)
    assert result.code == 0, result.err


def close_november(local: LocalNetwork) -> None:
    """Let November pass, with the example's outage."""
    ((service, days),) = re.findall(r"(\w+) is down for (\d+) of the 30 days", Example("guides/pay.md").prose)
    assert local.cluster.close_period({service: int(days) * TURNS}) == NOVEMBER

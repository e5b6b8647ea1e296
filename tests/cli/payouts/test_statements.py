"""--statements: the facts come from a real ledger and, where it has dropped them, from MongoDB."""

from __future__ import annotations

import json
import re
from collections.abc import Callable
from contextlib import closing
from datetime import UTC, datetime
from pathlib import Path
from typing import Any
from unittest import mock

import msgspec
import pytest

from super_node.cli.payouts import statements
from super_node.cli.payouts.statements import Written
from super_node.commands import Error
from super_node.database.report import Records, ReportError
from super_node.ledger.money.payments import Share
from super_node.ledger.money.period_replies import ListedPeriod
from super_node.operations.payouts.period_payout import PeriodPayout
from super_node.operations.payouts.runs import DRY_RUN
from super_node.operations.payouts.statements import StatementError, assemble_statements, file_names
from super_node.pay.compute import Payee, compute
from super_node.pay.plan import Plan
from super_node.pay.record import PeriodInfo, encode, sha256_of, verify
from super_node.settings import DatabaseSettings, settings_from
from tests.database.conftest import client, name  # noqa: F401 - fixtures
from tests.database.test_report import Story
from tests.pay.payments import IBAN
from tests.pay.test_statement import text_of

PLAN = Plan(currency="EUR", decimals=2, pool="100.00")
BEGIN = int(datetime(2026, 12, 1, tzinfo=UTC).timestamp() * 1000)
PERIOD = PeriodInfo("2026-12", BEGIN, BEGIN + 1_000_000, "UTC", 1_000_000)


class Month:
    """A period in which `roof` goes from Ann to Bob, `barn` is Ann's and `stray` has no owner."""

    def __init__(self, story: Story, directory: Path) -> None:
        self.story, self.book, self.directory = story, story.book, directory
        self.open_records: Callable[[], Records] = lambda: pytest.fail("MongoDB is not needed")
        self.book.at_ms = BEGIN
        self.book.take_office("node-1", ban_threshold=1000)
        planned = [
            {
                "name": each,
                "until": BEGIN + n * PERIOD.length_ms,
                "zone": "UTC",
                "length_ms": PERIOD.length_ms,
            }
            for n, each in enumerate(("2026-12", "2027-01"), 1)
        ]
        self.book.ok("~PERIODS", 0, json.dumps(planned))
        self.book.ok("OWNER SET", "ann", "NAME", "Ann Meyer", "ACCOUNT", IBAN)
        self.book.ok("OWNER SET", "bob", "NAME", "Bob Novak", "EMAIL", "bob@example.org")
        self.book.join("roof", "barn", "stray")
        self.book.ok("FOLLOWER SET", "roof", "NAME", "Town Hall roof", "OWNER", "ann")
        self.book.ok("FOLLOWER SET", "barn", "OWNER", "ann")
        self.outages(1)

    def ask(self, *command: str) -> Any:
        reply = self.book.raw([word.encode() for word in command])
        assert not isinstance(reply, Error), reply
        return reply

    def outages(self, count: int) -> None:
        """Let `roof` miss every other turn."""
        for _ in range(count):
            self.book.round("barn", "stray")
            self.book.round("roof", "barn", "stray")

    def excuse(self, reason: str, begin: int, end: int) -> None:
        assert isinstance(self.book.do("FLEET EXCUSE", reason, begin, end, reason), dict)

    def pay(self) -> None:
        self.book.at_ms = PERIOD.until
        self.book.round("roof", "barn", "stray")
        shares = msgspec.convert(self.book.json("PERIOD SHARES", PERIOD.name, 0)["shares"], list[Share])
        self.result = compute(PLAN, PERIOD.length_ms, shares, {"ann": Payee("ann", "Ann Meyer", IBAN)})
        self.complete_at = self.book.at_ms
        self.book.at_ms += 1

    def write(self, payout: str = "dec", *, dry_run: bool = False) -> Written:
        period = ListedPeriod("2026-12", BEGIN, PERIOD.until, "UTC", PERIOD.length_ms, "closed", None, None)
        sha256 = sha256_of(encode(payout, PERIOD, PLAN, self.result))
        recorded = None if dry_run else mock.Mock(complete_at=self.complete_at, sha256=sha256)
        paid = PeriodPayout(payout, DRY_RUN, period, PLAN, self.result, [], recorded=recorded)
        assembled = assemble_statements(self, settings_from({}), paid, lambda: closing(self.open_records()))
        return statements.write(self.directory, payout, assembled)

    def files(self) -> dict[str, str]:
        return {each.name: each.read_text("utf-8") for each in self.directory.iterdir()}

    def text(self, owner: str) -> str:
        return text_of(self.files()[f"{owner}.html"])


@pytest.fixture
def month(client: Any, name: str, tmp_path: Path) -> Month:  # noqa: F811
    return Month(Story(client, name), tmp_path / "new" / "statements")


@pytest.fixture
def with_mongodb(month: Month, server: Any, name: str) -> Month:  # noqa: F811
    month.open_records = lambda: Records(DatabaseSettings(uri=server.uri, name=name))
    return month


def test_a_statement_shows_only_that_payee_details_changed(month: Month) -> None:
    month.book.ok("OWNER SET", "ann", "HOLDER", "Hidden AG", "TOWN", "Hiddensee", "COUNTRY", "DE")
    month.outages(1)
    month.book.at_ms = PERIOD.until
    month.pay()
    month.write()
    text = month.text("ann")
    assert ("holder changed" in text, text.count("address changed"), "Hidden" in text) == (True, 1, False)


def test_each_owner_sees_only_its_own_time_and_changes(month: Month) -> None:
    month.outages(2)
    transfer_at = month.book.at_ms
    month.book.ok("FOLLOWER SET", "roof", "OWNER", "bob", "WEIGHT", 4)
    month.outages(1)
    month.book.do("REWARD ADJUST", "roof", 9, "goodwill", "x")
    month.book.ok("FOLLOWER CHECK", "stray", "https://secret.example/")
    month.book.ok("FOLLOWER SET", "stray", "CHECK", "OFF")
    month.book.ok("FOLLOWER CHECK", "barn", "https://secret.example/")
    month.book.ok("FOLLOWER SET", "barn", "CHECK", "OFF")
    month.book.at_ms = PERIOD.until
    month.excuse("storm", transfer_at - 4000, transfer_at)
    month.pay()
    written = month.write()
    assert (written.statements, written.warnings) == (2, [])
    assert sorted(month.files()) == ["ann.html", "anonymous.json", "bob.html", "payout.json"]
    assert {each.stat().st_mode & 0o777 for each in month.directory.iterdir()} == {0o600}
    record = (month.directory / "payout.json").read_bytes()
    assert verify(record).sha256 == sha256_of(record)
    ann, bob = month.text("ann"), month.text("bob")
    assert (ann.count("did not report"), bob.count("did not report")) == (2, 1)
    for each in (
        "Town Hall roof",
        "away from you",
        "2 s of downtime excused",
        "check changed",
        sha256_of(record),
    ):
        assert each in ann
    assert all(each in bob for each in ("Transferred to you", "from 1 to 4", "+9: goodwill"))
    assert not re.search("(?i)bob|goodwill|from 1 to 4|secret|stray|itemized", ann)
    assert not re.search(r"(?i)\bann\b|storm|barn|DE89|bob@|itemized", bob)


def test_mongodb_has_the_outages_that_the_ledger_has_dropped(with_mongodb: Month) -> None:
    month = with_mongodb
    month.outages(1)
    month.excuse("storm", month.book.at_ms - 4000, month.book.at_ms)
    month.outages(3)
    month.book.ok("FOLLOWER SET", "roof", "OWNER", "bob")
    month.outages(102)
    month.pay()
    (warning,) = month.write().warnings
    assert "roof" in warning
    assert re.search("Not itemized[^0-9]* 4 s", month.text("bob"))
    month.story.write()
    assert not month.write().warnings
    assert [month.text(each).count("did not report") for each in ("ann", "bob")] == [4, 102]


def test_later_changes_leave_a_second_export_the_same(
    with_mongodb: Month, monkeypatch: pytest.MonkeyPatch
) -> None:
    month = with_mongodb
    month.outages(2)
    month.pay()
    month.write()
    first = month.files()
    month.excuse("too late", BEGIN + 1000, BEGIN + 5000)
    month.book.ok("FOLLOWER SET", "roof", "NAME", "Renamed", "OWNER", "bob")
    month.book.ok("OWNER SET", "ann", "ACCOUNT", "ann@example.org")
    month.story.write()
    (month.directory / "ann.html").unlink()
    assert not month.write().warnings
    assert month.files() == first

    def unreachable(*_: object) -> None:
        raise ReportError("MongoDB does not answer")

    with monkeypatch.context() as patch:
        patch.setattr(Records, "outages", unreachable)
        assert not month.write().warnings, "the ledger's excuse has the outage"
        month.book.ledger.corrections.by_follower.clear()  # it keeps only a service's latest records
        assert "does not answer" in month.write().warnings[0]
        assert month.files() == first

    (month.directory / "ann.html").unlink()
    assert not month.write().warnings
    assert month.files() == first


def test_a_preview_is_replaced_but_a_payout_is_not(month: Month) -> None:
    month.book.ok("FOLLOWER SET", "roof", "OWNER", "bob")
    month.outages(1)
    month.pay()
    statements.check(month.directory, "dec", dry_run=True)
    assert not month.directory.parent.exists()
    month.write("trial", dry_run=True)
    assert "Preview" in month.text("bob")
    month.result = compute(
        PLAN, PERIOD.length_ms, [each for each in month.result.lines if each.owner == "ann"], {}
    )
    month.write()
    paid = month.files()
    assert sorted(paid) == ["ann.html", "anonymous.json", "payout.json"]
    assert "Preview" not in month.text("ann")
    for payout, dry_run in (("dec", True), ("jan", False)):
        with pytest.raises(StatementError, match="payout dec"):
            month.write(payout, dry_run=dry_run)
    assert month.files() == paid


@pytest.mark.parametrize("file", ["ann.html", "payout.json", "preview.json"])
def test_other_files_are_never_overwritten(tmp_path: Path, file: str) -> None:
    (tmp_path / file).write_text("mine")
    for directory in (tmp_path, tmp_path / file, tmp_path / file / "below"):
        with pytest.raises(StatementError, match=file):
            statements.check(directory, "dec", dry_run=False)


def test_file_names_differ_in_more_than_case() -> None:
    names = file_names(["ann", "Ann", "bob", "service:roof"])
    assert (list(names), names["bob"]) == (["ann", "Ann", "bob"], "bob.html")
    assert names["ann"].lower() != names["Ann"].lower()

"""`payout --period` against the real state machine, with injected time."""

from __future__ import annotations

import csv
import io
import json
import os
import re
from collections.abc import Sequence
from contextlib import redirect_stderr, redirect_stdout
from pathlib import Path
from typing import Any
from unittest import mock

import pytest

import super_node
from super_node.ledger.field_types import DAY_MS
from super_node.operations.payouts.periods import period_name
from super_node.remote.cluster import ClusterError
from super_node.remote.link import LinkLost
from super_node.runtime.rules import NEWEST, Rules
from tests.pay.payments import ADDRESS, TOKEN
from tests.support.cluster import ROOT
from tests.support.local_cluster import IBAN, OTHER_IBAN, LocalCluster, Result

TURN_MS = DAY_MS // 10
PAYER = f"payer_name: Net, payer_iban: {IBAN}"
POOL = "payouts: {period: day, currency: EUR, pool: 300, steps: {90: 1}, " + PAYER + "}"


class Office:
    """A cluster with daily periods of ten turns. Ann owns a and Bob owns b, which has the weight 2."""

    def __init__(self, folder: Path, cluster: LocalCluster | None = None) -> None:
        self.folder = folder
        cluster = cluster or LocalCluster(interval_ms=TURN_MS, ban_threshold=1000)
        self.cluster = cluster
        self.ledger = cluster.machine.ledger
        cluster.begin_periods()
        cluster.ok("OWNER", "SET", "ann", "NAME", "=Ann", "ACCOUNT", IBAN)
        cluster.ok("OWNER", "SET", "bob", "ACCOUNT", OTHER_IBAN)
        cluster.ok("FOLLOWER", "SET", "a", "ENROLL", "OWNER", "ann")
        cluster.ok("FOLLOWER", "SET", "b", "ENROLL", "OWNER", "bob", "WEIGHT", 2)
        self.plan(POOL)

    def plan(self, text: str) -> None:
        (self.folder / "config.yaml").write_text(text)

    def day(self, **misses: int) -> str:
        """Live a day in which these followers miss their first turns. Return the period's name."""
        return self.cluster.close_period(misses)

    def run(self, *words: str | Path) -> Result:
        return self.cluster.command(*words, config=self.folder / "config.yaml")

    def pay(self, name: str, *options: str | Path) -> dict[str, Any]:
        result = self.run("payout", name, "--json", *options)
        assert result.code == 0, result.err
        return json.loads(result.out)

    def amounts(self, name: str, *options: str | Path) -> dict[str, str]:
        return amounts(self.pay(name, *options))


def office_of_0_9(folder: Path) -> Office:
    """Return an office under the rules of 0.9.0, to store payouts from before the books."""
    return Office(folder, LocalCluster(Rules.PERIODS, interval_ms=TURN_MS, ban_threshold=1000))


def amounts(payout: dict[str, Any], field: str = "amount") -> dict[str, str]:
    return {each["owner"]: each[field] for each in payout["owners"]}


@pytest.fixture
def office(tmp_path: Path) -> Office:
    return Office(tmp_path)


def test_a_period_pays_the_same_whenever_it_is_typed_and_only_once(office: Office) -> None:
    period = office.day(a=1)
    early = office.pay("first", "--period", period, "--dry-run")
    office.day(a=5, b=5)
    paid = office.pay("first", "--period", period)
    assert amounts(paid) == {"ann": "100.00", "bob": "200.00"}
    assert all(paid[key] == early[key] for key in ("owners", "services", "claims", "total", "remainder"))
    assert (paid["state"], office.ledger.known("a").claimed) == ("new", 8 * 10 - 5)

    office.plan(POOL.replace("300", "900"))
    office.cluster.ok("OWNER", "SET", "ann", "ACCOUNT", OTHER_IBAN, "SHARED")
    again = office.pay("first")
    paid["owners"][0]["account"] = OTHER_IBAN  # a payment that is not exported goes to the current account
    assert (again["state"], again["owners"], again["sha256"]) == ("complete", paid["owners"], paid["sha256"])
    assert "first run" in again["note"]
    assert office.amounts("what-if", "--period", period, "--dry-run") == {"ann": "300.00", "bob": "600.00"}
    marked = office.pay("first", "--paid")
    assert (marked["state"], marked["owners"]) == ("paid", paid["owners"])
    other = office.run("payout", "second", "--period", period)
    assert other.code == 1 and "'first'" in other.err and "second" not in office.ledger.payouts


@pytest.mark.parametrize("step", ["PAYOUT", "RECORD", "COMMIT", "BOOK"])
def test_an_interrupted_payout_resumes_under_its_frozen_plan(office: Office, step: str) -> None:
    def interrupt(words: Sequence[str]) -> None:
        if words[1] == step:
            raise ClusterError("the connection broke")

    period, office.cluster.before = office.day(), interrupt
    assert office.run("payout", "first", "--period", period).code == 1
    office.cluster.before = lambda _words: None
    assert office.amounts("first", "--period", period, "--pool", "3") == {"ann": "100.00", "bob": "200.00"}
    assert office.ledger.known("a").claimed == 90


def test_small_amounts_and_those_without_an_account_or_owner_are_carried(office: Office) -> None:
    office.plan(POOL.replace("pool: 300", "pool: 400, minimum: 150"))
    office.cluster.ok("OWNER", "SET", "bob", "ACCOUNT", "")
    office.cluster.ok("FOLLOWER", "JOIN", "c", "1.0")
    first = office.pay("first", "--period", office.day())
    assert amounts(first, "carried") == {"ann": "100.00", "bob": "200.00", "service:c": "100.00"}
    assert first["total"] == "0.00"

    office.cluster.ok("OWNER", "SET", "bob", "ACCOUNT", IBAN, "SHARED")
    office.cluster.ok("FOLLOWER", "SET", "c", "OWNER", "ann")
    period = office.day()
    second = office.pay("second", "--period", period)
    assert amounts(second) == {"ann": "400.00", "bob": "400.00"}
    assert [each for each in second["warnings"] if "account of bob changed" in each]

    assert office.run("payout", "first", "--undo").code == 1, "the second payout builds on it"
    assert office.run("payout", "second", "--undo").code == 0
    assert office.amounts("third", "--period", period) == amounts(second)


def test_a_correction_to_a_paid_period_is_paid_once_with_the_next(office: Office) -> None:
    begins_at = office.cluster.now_ms
    assert office.amounts("first", "--period", office.day(a=2)) == {"ann": "0.00", "bob": "300.00"}
    office.cluster.ok("FLEET", "EXCUSE", "ticket", begins_at, "now", "our fault", "FOLLOWER", "a")
    assert office.amounts("first") == {"ann": "0.00", "bob": "300.00"}

    second = office.pay("second", "--period", office.day())
    assert amounts(second, "back_pay") == {"ann": "100.00", "bob": "0.00"}
    assert (amounts(second), second["remainder"]) == ({"ann": "166.66", "bob": "133.33"}, "0.01")
    assert office.amounts("third", "--period", office.day()) == {"ann": "100.00", "bob": "200.00"}


def test_a_long_correction_and_a_later_first_owner_do_not_lose_the_back_pay(office: Office) -> None:
    begins_at = office.cluster.now_ms
    office.cluster.ok("FOLLOWER", "JOIN", "c", "1.0")
    assert office.amounts("first", "--period", office.day(c=6))["bob"] == "200.00"
    office.cluster.ok("FOLLOWER", "SET", "c", "OWNER", "ann")
    office.cluster.ok("FLEET", "EXCUSE", "ticket", begins_at, "now", "our fault", "FOLLOWER", "c")
    assert amounts(office.pay("second", "--period", office.day()), "carried")["service:c"] == "75.00"
    assert amounts(office.pay("third", "--period", office.day()), "carried_in")["ann"] == "75.00"


def test_another_currency_pays_nothing_of_the_former_one(office: Office) -> None:
    begins_at, first = office.cluster.now_ms, office.day(a=2)
    office.cluster.ok("OWNER", "SET", "bob", "ACCOUNT", "")
    office.pay("first", "--period", first)
    office.cluster.ok("FLEET", "EXCUSE", "ticket", begins_at, "now", "our fault")
    office.plan("payouts: {period: day, currency: ETH, decimals: 18, pool: 3, token: native}")
    second = office.pay("second", "--period", office.day())
    assert (float(second["carried_in"]), float(second["back_pay"])) == (0, 0)
    assert sum("a payout in EUR" in each for each in second["warnings"]) == 2
    assert "payouts.token" in office.run("payout", "first", "--safe", office.folder / "safe.csv").err


def test_with_points_a_debt_reduces_nothing_and_an_own_claim_is_not_paid_again(office: Office) -> None:
    office.plan("payouts: {period: day, currency: EUR, basis: points, rate: 1, steps: {0: 1}}")
    assert office.amounts("first", "--period", office.day(a=10))["ann"] == "0.00"
    period = office.day()
    office.cluster.ok("REWARD", "CLAIM", "b", 30, "mine")
    # The turn that closes at midnight counts for the next day.
    assert office.amounts("second", "--period", period) == {"ann": "85.00", "bob": "170.00"}


def test_all_lists_and_files_agree_and_the_record_has_the_logged_hash(office: Office) -> None:
    folder, period = office.folder, office.day()
    paid = office.pay("first", "--period", period, "--sepa", folder / "a.xml", "--statements", folder / "out")
    assert re.findall(r'Ccy="EUR">([0-9.]+)<', (folder / "a.xml").read_text()) == ["100.00", "200.00"]
    assert super_node.main(["verify", str(folder / "out/payout.json"), "--sha256", paid["sha256"]]) == 0
    office.run("payouts")
    rows = list(csv.DictReader(io.StringIO(office.run("payout", "first", "--csv").out)))
    assert [(row["name"], row["amount"]) for row in rows] == [("'=Ann", "100.00"), ("bob", "200.00")]
    assert "300.00 EUR to 2 owners" in office.run("payout", "first").out
    report = json.loads(office.run("rewards", "--period", period, "--json").out)["followers"]
    assert [(each["follower"], each["weight"], each["up_s"], each["points"]) for each in report] == [
        ("a", 1, 86_400, 90),
        ("b", 2, 86_400, 180),
    ]

    waiting = office.day()
    listed = json.loads(office.run("payouts", "--json").out)
    assert {"period": period, "total": "300.00", "sha256": paid["sha256"]}.items() <= listed["payouts"][
        0
    ].items()
    assert waiting in [each["period"] for each in listed["unpaid_periods"] if each["state"] == "closed"]
    assert paid["sha256"] in office.run("payouts").out


@pytest.mark.parametrize(
    ("options", "code", "words"),
    [
        ("--period current", 1, "--dry-run"),
        ("--period 1999-01", 1, "the latest are"),
        ("--sepa a.xml", 2, "--period"),
        ("--period CLOSED --min 5", 2, "payouts.minimum"),
        ("--period CLOSED --unattended --yes", 2, "--unattended"),
        ("--owed --sepa {period}.xml", 2, "add --period"),
        ("--period CLOSED --safe a.csv", 1, "token"),
        ("--period CLOSED --pool 1.005", 2, "--pool"),
        ("--period CLOSED --xlsx nowhere/a.xlsx", 1, "nowhere"),
    ],
)
def test_a_mistake_is_named_before_anything_is_claimed(
    office: Office, monkeypatch: pytest.MonkeyPatch, options: str, code: int, words: str
) -> None:
    monkeypatch.chdir(office.folder)
    result = office.run("payout", "first", *options.replace("CLOSED", office.day()).split())
    assert (result.code, office.ledger.payouts) == (code, {})
    assert words in result.err


@pytest.mark.parametrize("mistake", ["pool: 2.500", "pool: 3, rate: '1,125'", "pool: 3, steps: {0.9: 1}"])
def test_an_ambiguous_plan_pays_nothing_but_leaves_a_recorded_payout_alone(
    office: Office, mistake: str
) -> None:
    before, after = office.folder / "before.xml", office.folder / "after.xml"
    office.pay("first", "--period", office.day(), "--sepa", before)
    office.plan(POOL.replace("pool: 300, steps: {90: 1}", mistake))
    period = office.day()
    for more in (["--dry-run"], []):
        refused = office.run("payout", "second", "--period", period, *more)
        assert (refused.code, refused.out) == (2, "") and "two ways" in refused.err
    assert "second" not in office.ledger.payouts
    assert "two ways" in office.pay("first", "--sepa", after)["warnings"][-1]
    assert after.read_bytes() == before.read_bytes()
    assert office.pay("first", "--paid")["state"] == "paid"


def test_euros_are_never_sent_as_a_chain_s_coin(office: Office) -> None:
    safe, sepa = office.folder / "safe.csv", office.folder / "sepa.xml"
    office.cluster.ok("OWNER", "SET", "bob", "ACCOUNT", ADDRESS)
    office.plan(POOL.replace("pool: 300", "pool: 300, token: native"))
    period = office.day()
    for files in (("--safe", safe), ("--safe", safe, "--sepa", sepa)):
        assert office.run("payout", "first", "--period", period, *files).code == 1
    assert not office.ledger.payouts

    office.pay("first", "--period", period, "--sepa", sepa)
    office.plan("payouts: {period: day, currency: ETH, decimals: 18, pool: 3, token: native}")
    assert office.run("payout", "first", "--safe", safe).code == 1
    assert not safe.exists()

    office.plan(POOL.replace("pool: 300", f"pool: 300, token: {TOKEN}"))
    assert not office.pay("first", "--safe", safe, "--sepa", sepa)["payment_files"]["left_out"]
    assert safe.read_text().endswith(f"erc20,{TOKEN},{ADDRESS},200.00,")


def test_dollars_are_sent_as_a_coin_that_is_named_as_a_dollar(office: Office) -> None:
    safe, period = office.folder / "safe.csv", office.day()
    office.cluster.ok("OWNER", "SET", "bob", "ACCOUNT", ADDRESS)
    for token, code in (("native", 1), ("native:ETH", 1), ("native:xDAI", 0)):
        assert not office.ledger.payouts
        office.plan(f"payouts: {{period: day, currency: USD, pool: 300, token: '{token}'}}")
        assert office.run("payout", "first", "--period", period, "--safe", safe).code == code
    assert safe.read_text().endswith(f"\nnative,,{ADDRESS},200.00,")


def test_a_stored_payout_of_0_9_gets_no_safe_file_in_a_wrong_unit(tmp_path: Path) -> None:
    office = office_of_0_9(tmp_path)
    safe, period = office.folder / "safe.csv", office.day()
    office.cluster.ok("OWNER", "SET", "bob", "ACCOUNT", ADDRESS)
    office.plan(POOL.replace("pool: 300", "pool: 300, token: native"))
    office.pay("old", "--period", period)
    office.cluster.ok("~RULES", NEWEST)
    assert office.run("payout", "old", "--safe", safe, "--yes").code == 1
    assert not safe.exists()


def test_a_recorded_safe_file_in_a_doubtful_unit_is_not_repeated(office: Office) -> None:
    copy, period = office.folder / "copy.csv", office.day()
    office.cluster.ok("OWNER", "SET", "bob", "ACCOUNT", ADDRESS)
    office.plan("payouts: {period: day, currency: USD, pool: 300, token: native}")
    with mock.patch("super_node.pay.safe.check"):  # as in release 0.13.0
        office.pay("first", "--period", period, "--safe", office.folder / "first.csv")
    assert office.run("payout", "first", "--safe", copy).code == 1

    office.plan("payouts: {period: day, currency: USD, pool: 300, token: 'native:xDAI'}")
    office.pay("first", "--safe", copy, "--reissue")
    assert copy.read_bytes() == (office.folder / "first.csv").read_bytes()


def test_no_view_of_a_period_shows_a_step_that_was_missed(office: Office) -> None:
    def uptimes(rows: list[dict[str, Any]]) -> list[float]:
        return [each["uptime_percent"] for each in rows if each["follower"] == "a"]

    period = office.day(a=3)
    begin = office.ledger.timesheet_of(office.ledger.known("a")).past_outages()[0].begins_at
    office.cluster.ok("FLEET", "EXCUSE", "t", begin, begin + TURN_MS, "ours", "FOLLOWER", "a")  # 7 of 9 turns
    office.plan(POOL.replace("90:", "77.78:"))
    assert "77.77%" in office.run("payout", "first", "--period", period, "--dry-run").out
    assert uptimes(json.loads(office.run("rewards", "--period", period, "--json").out)["followers"]) == [
        77.77
    ]
    assert uptimes(office.pay("first", "--period", period)["services"]) == [77.77]
    office.plan(POOL)
    assert uptimes(json.loads(office.run("rewards", "--period", period, "--json").out)["followers"]) == [
        77.77
    ]


def test_a_file_is_checked_against_the_plan_of_the_run_that_came_first(office: Office) -> None:
    def other_run(words: Sequence[str]) -> None:
        if words[1] == "START":
            office.cluster.ok(*words[:4], '{"currency":"USD","decimals":2,"pool":"3.00"}', "other")

    period, office.cluster.before = office.day(), other_run
    result = office.run("payout", "first", "--period", period, "--sepa", office.folder / "a.xml")
    assert result.code == 1 and "USD" in result.err and not (office.folder / "a.xml").exists()


def test_every_file_with_accounts_is_private(office: Office) -> None:
    folder, period = office.folder / "out", office.day()
    folder.mkdir()
    files = ("--xlsx", folder / "a.xlsx", "--sepa", folder / "a.xml", "--statements", folder)
    umask = os.umask(0o022)
    try:
        for _ in ("new", "overwritten"):
            office.pay("first", "--period", period, *files)
            assert {each.stat().st_mode & 0o777 for each in folder.iterdir()} == {0o600}
            for name in ("a.xlsx", "a.xml", "ann.html"):
                (folder / name).chmod(0o644)
    finally:
        os.umask(umask)


@pytest.mark.parametrize("encoding", ["ascii", "latin-1", "cp1252", "utf-8"])
def test_a_name_outside_the_terminal_s_encoding_stays_correct_data(office: Office, encoding: str) -> None:
    def printed(*options: str) -> bytes:
        out = io.TextIOWrapper(data := io.BytesIO(), encoding)
        errors = io.TextIOWrapper(io.BytesIO(), encoding)
        with office.cluster.connected(), redirect_stdout(out), redirect_stderr(errors):
            assert (
                super_node.main(["payout", "first", "--period", period, "--dry-run", *options, *config]) == 0
            )
        return data.getvalue()

    config = "--config", str(office.folder / "config.yaml")
    name, period = "Dvořák 🚀", office.day()
    office.cluster.ok("OWNER", "SET", "ann", "NAME", name)
    assert b"Dvo" in printed()
    assert json.loads(printed("--json"))["owners"][0]["name"] == name
    assert f",{name}," in printed("--csv").decode()
    office.cluster.ok("OWNER", "SET", "ann", "NAME", "Jörg")
    assert ",Jörg," in printed("--csv").decode("utf-8" if encoding == "ascii" else encoding)


def test_csv_keeps_an_id_that_looks_like_a_formula_and_warns(office: Office) -> None:
    office.cluster.ok("FOLLOWER", "JOIN", "-A1", "1.0")
    period = office.day()
    office.plan("payouts: {period: day}")
    for words in (("rewards", "--period", period), ("payout", "points", "--dry-run")):
        result = office.run(*words, "--csv")
        assert "\n-A1," in result.out and "-A1" in result.err and "--xlsx" in result.err


@pytest.mark.parametrize("words", ["payout first", "payouts", "rewards --period current"])
def test_with_an_empty_configuration_a_command_warns_and_still_waits_for_the_cluster(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], words: str
) -> None:
    (config := tmp_path / "config.yaml").touch()
    pauses: list[float] = []
    with (
        mock.patch("super_node.remote.cluster.nearest", return_value=(None, {})),
        mock.patch("super_node.remote.cluster.Link", side_effect=LinkLost("connection refused")),
        mock.patch("super_node.remote.cluster.time", sleep=pauses.append, monotonic=lambda: sum(pauses)),
    ):
        assert super_node.main([*words.split(), "--config", str(config)]) == 1
    assert sum(pauses) > 25 and f"{config} is empty" in capsys.readouterr().err


def test_every_dry_run_states_the_plan(office: Office) -> None:
    office.plan(POOL.replace("{90: 1}", "{0.9: 0.5, 99: 1}"))
    dry_run = ("payout", "first", "--period", office.day(), "--dry-run", "--pool", "2500")
    shown = office.run(*dry_run)
    assert "2,500.00 EUR a day" in shown.out and "warning: the step at 0.9%" in shown.err
    for form in ("--json", "--csv"):
        printed = office.run(*dry_run, form)
        assert "2,500.00 EUR a day" in printed.err and "a day" not in printed.out


def test_the_plans_of_the_guide_work_as_typed(office: Office) -> None:
    plans = re.findall(r"(?s)```yaml\n(.*?)```", (ROOT / "docs/guides/plans.md").read_text())
    period, found = office.day(a=3), []
    for plan in plans:
        office.plan(plan)
        assert office.run("payout", "first", "--period", period).code == 1, "the plan is not for a day"
        found.append(office.amounts("first", "--period", period, "--dry-run"))
    assert found == [
        {"ann": "0.00", "bob": "5000.00"},
        {"ann": "460.264000000000000000", "bob": "1150.660000000000000000"},
        {"ann": "17.50", "bob": "50.00"},
    ]


def test_periods_may_be_typed_loosely() -> None:
    typed = ("2026-w5", "2026/3", " 2026-12-1 ", "2026-12.2", "Current")
    assert [*map(period_name, typed)] == ["2026-W05", "2026-03", "2026-12-01", "2026-12.2", "current"]

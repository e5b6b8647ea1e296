"""`owner-access`, `audit`, `fleet excuse` and `fleet window` against a cluster with users."""

from __future__ import annotations

import json
import shlex
from collections.abc import Callable
from datetime import datetime
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit
from zoneinfo import ZoneInfo

import pytest

from super_node.cli.fleet import windows
from super_node.cli.fleet.moments import moment
from super_node.follower import access_file
from super_node.follower.pool import FollowerPool, ReportingFollower
from super_node.ledger.measurement.uptime_replies import ListedWindow
from super_node.raft.settings import ConfigError
from tests.cli.test_follower_access import as_owner
from tests.cli.test_follower_access import net as net
from tests.support.local_network import LocalNetwork
from tests.support.loop import loop_of
from tests.support.waiting import eventually
from tests.web.browsing import network

Run = Callable[[str], tuple[int, str, str]]
BERLIN = ZoneInfo("Europe/Berlin")
SATURDAY = datetime(2027, 1, 2, 12, tzinfo=BERLIN)


@pytest.fixture
def run(net: LocalNetwork) -> Run:
    net.admin.ask("OWNER", "SET", "ann", "NAME", "Ann Müller")
    return lambda line: net.run(*shlex.split(line))


def as_json(run: Run, line: str) -> Any:
    code, out, err = run(f"{line} --json")
    assert code == 0, err
    return json.loads(out)


def test_one_login_serves_all_followers_of_an_owner(net: LocalNetwork, run: Run, tmp_path: Path) -> None:
    for name, owner in (("a-1", "ann"), ("a-2", "ann"), ("other", "''")):
        assert run(f"cli FOLLOWER SET {name} ENROLL OWNER {owner}")[0] == 0
    (given,) = as_json(run, f"owner-access 'ann müller' --dir {tmp_path}")
    assert urlsplit(given["page"]).path == "/o/ann"
    balances = [("REWARD", "BALANCE", name) for name in ("a-1", "a-2", "other")]
    assert as_owner(net, given, *balances, ("REWARD", "TOP")) == ["ok", "ok", "ok", "NOPERM", "NOPERM"]
    assert as_json(run, "owner-access --all") == []
    assert run("owner-access ann")[0] == run("owner-access nobody")[0] == 1
    _, version, addresses, security = access_file.read(tmp_path / "owner.ann.access")
    pool = FollowerPool(
        [ReportingFollower("a-2", version)], addresses, security, shut_out="refused", listens=False
    )
    net.cluster.open_interval()
    pool.start()
    try:
        eventually(lambda: net.cluster.machine.ledger.intervals.open.answered, "a report")
    finally:
        pool.stop()


def test_only_a_self_reporting_follower_is_told_to_run_a_program(run: Run) -> None:
    assert run("cli FOLLOWER CHECK checked tcp://localhost:9")[0] == 0
    assert "super-node follower" not in run("follower-access checked")[1]
    assert "super-node follower" in run("follower-access reporting")[1]


def test_a_correction_is_made_once_and_is_in_the_audit_trail(net: LocalNetwork, run: Run) -> None:
    assert (
        run("cli FOLLOWER SET roof ENROLL NAME '[b]Roof\N{RIGHT-TO-LEFT OVERRIDE}' GROUP Hill OWNER ann")[0]
        == 0
    )
    assert run("cli FOLLOWER LEAVE roof")[0] == 0
    net.cluster.run_interval(down=["roof"])
    line = "fleet excuse t-7 --group hill --from '1h ago' --until now --reason 'our switch'"
    first = as_json(run, line)
    assert first["followers"] == 1 and first["excused_s"] > 0 and as_json(run, line) == first
    entries = as_json(run, "audit roof")["entries"]
    assert [(each["user"], each["action"]) for each in entries] == [
        ("admin", "add"),
        ("admin", "remove"),
        ("admin", "excuse"),
    ]
    assert as_json(run, "audit 'Ann Müller' --count 1")["entries"] == entries[-1:]
    table = run("audit --count 1")[1]
    assert "[b]Roof\\u202e" in table and "our switch" in table and "--count" in table


def test_the_leader_repeats_a_weekly_window_until_it_is_canceled(tmp_path: Path) -> None:
    def run(line: str) -> tuple[int, str, str]:
        return real.run(*shlex.split(line))

    with network(tmp_path) as real:
        line = "fleet window patch --all --from +1d --for 1h30m --weekly --reason patches"
        assert run(line)[0] == 2
        (window,) = as_json(run, f"{line} --timezone Asia/Tokyo")["windows"]
        assert (window["seconds"], window["weekly"], window["next"]) == (5400, "Asia/Tokyo", window["from"])
        terms = loop_of(real.nodes.leader()).machine.ledger.terms
        eventually(lambda: len(terms.windows["patch"].spans) > 1, "the next week")
        assert "Asia/Tokyo" in run("fleet window")[1]
        assert as_json(run, "fleet window patch --cancel") == {"windows": []}


@pytest.mark.parametrize(
    ("typed", "meant"),
    [
        ("2027-07-01 14:00", "2027-07-01T12:00Z"),
        ("2027-07-01", "2027-06-30T22:00Z"),
        ("2027-07-01 14:00 UTC", "2027-07-01T14:00Z"),
        ("Sunday 4:00", "2027-01-03T03:00Z"),
        ("sat 11:00", "2027-01-09T10:00Z"),
    ],
)
def test_times_as_people_type_them(typed: str, meant: str) -> None:
    assert int(moment("--from", typed, BERLIN, SATURDAY)) == datetime.fromisoformat(meant).timestamp() * 1000


@pytest.mark.parametrize(("typed", "zone"), [("2027-07-01 14:00", None), ("2027-10-31 02:30", BERLIN)])
def test_an_ambiguous_time_is_refused(typed: str, zone: ZoneInfo | None) -> None:
    with pytest.raises(ConfigError, match="add"):
        moment("--from", typed, zone, SATURDAY)


def test_a_window_without_a_planned_occurrence_shows_no_past_date() -> None:
    window = ListedWindow(
        id="patch",
        group=None,
        begins_at=1_700_000_000_000,
        seconds=60,
        weekly="UTC",
        reason="updates",
        next=None,
    )
    assert "2023" not in " ".join(windows._cells(window))

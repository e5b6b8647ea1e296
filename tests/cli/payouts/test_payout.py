"""payout: every point once, whoever runs it, how often, and wherever it is killed; and each run says whether
the list is new."""

from __future__ import annotations

import errno
import json
import re
import signal
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path
from typing import Any
from unittest import mock

import openpyxl
import pytest

import super_node
from super_node.commands import Arguments, Reply
from super_node.ledger.points import payouts
from super_node.raft.application.failures import UNKNOWN_COMMAND
from super_node.runtime.asking import fields
from tests.support.cluster import ROOT, Cluster
from tests.support.fake_nodes import FakeError, fake_cluster
from tests.support.local_cluster import Result
from tests.support.local_network import LocalNetwork

FOLLOWERS = 300


class Fleet:
    """A cluster whose followers f-1 to f-300 have 1 to 300 points, and earn nothing more."""

    def __init__(self, local: LocalNetwork) -> None:
        self.config, self.cluster = local.config, local.cluster
        for number in range(1, FOLLOWERS + 1):
            self.cluster.ok("FOLLOWER", "JOIN", f"f-{number}", "1.0")
            self.cluster.ok("REWARD", "ADJUST", f"f-{number}", number, "a gift", "x")

    def balance(self, number: int) -> int:
        return int(self.cluster.ask("REWARD", "BALANCE", f"f-{number}"))

    def begin(self, name: str, *more: str) -> subprocess.Popen[str]:
        command = [sys.executable, "super_node.py", "payout", name, "--config", str(self.config), *more]
        return subprocess.Popen(command, cwd=ROOT, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True)

    def finish(self, process: subprocess.Popen[str]) -> Any:
        """What it tells programs."""
        out, errors = process.communicate(timeout=60)
        assert process.returncode == 0, errors
        return json.loads(out)


Type = Callable[..., Result]


@pytest.fixture
def typed(local: LocalNetwork, fleet: Fleet, monkeypatch: pytest.MonkeyPatch) -> Type:
    """Runs a command of super_node.py in this process."""
    monkeypatch.setattr(payouts, "PIECE", 100)
    return local.run


@pytest.fixture
def fleet(local: LocalNetwork, monkeypatch: pytest.MonkeyPatch) -> Fleet:
    monkeypatch.setattr(payouts, "PIECE", 1)  # so that a payout has many steps
    return Fleet(local)


DUE = [(f"f-{n}", n) for n in range(1, FOLLOWERS + 1)]


def listed(told: Any) -> list[tuple[str, int]]:
    """The followers and their points, in the order of the list."""
    return [(each["follower"], each["points"]) for each in told["claims"]]


@pytest.mark.process
def test_killed_in_the_middle_and_run_again_it_pays_every_point_once(fleet: Fleet) -> None:
    apply = fleet.cluster.apply

    def kill_after_the_first_claim(commands: list[Arguments]) -> list[Reply]:
        replies = apply(commands)
        if fleet.cluster.machine.ledger.known("f-1").claimed:
            process.kill()
        return replies

    with mock.patch.object(fleet.cluster, "apply", kill_after_the_first_claim):
        process = fleet.begin("2026-11", "--json")
        process.communicate()
    assert process.returncode == -signal.SIGKILL
    assert fleet.balance(FOLLOWERS) == FOLLOWERS, "it was over before it was killed"
    second = fleet.finish(fleet.begin("2026-11", "--json"))
    assert listed(second) == DUE
    assert second["state"] == "continued" and 1 <= second["claimed_before"] < FOLLOWERS
    assert {fleet.balance(n) for n in (1, 150, FOLLOWERS)} == {0}
    fleet.cluster.ok("REWARD", "ADJUST", "f-1", "7", "a gift", "y")
    third = fleet.finish(fleet.begin("2026-11", "--json"))
    assert listed(third) == DUE and third["state"] == "complete"
    assert fleet.balance(1) == 7


@pytest.mark.process
def test_two_at_the_same_time_pay_every_point_once_and_one_calls_it_new(fleet: Fleet) -> None:
    both = [
        fleet.finish(each) for each in [fleet.begin("2026-11", "--json"), fleet.begin("2026-11", "--json")]
    ]
    assert [listed(each) for each in both] == [DUE, DUE]
    assert [each["state"] for each in both].count("new") == 1
    infos = [fields(fleet.cluster.ask("FOLLOWER", "INFO", f"f-{n}")) for n in (1, 150, FOLLOWERS)]
    assert [(info["claimed"], info["balance"]) for info in infos] == [(1, 0), (150, 0), (FOLLOWERS, 0)]


def test_typed_again_it_says_since_when_it_is_complete_and_that_nothing_is_taken(typed: Type) -> None:
    first = typed("payout", "2026-11", "--csv", "--min", "299")
    assert first.out == "follower,points\nf-299,299\nf-300,300\n"
    said = re.compile(r"complete since \d{4}-\d\d-\d\d \d\d:\d\d UTC, nothing taken now")
    again = typed("payout", "2026-11", "--csv")
    assert again.out == first.out and said.search(again.err)
    assert "the first run wanted it: --min 299, with the cluster's own nodes" in again.err
    table, told = typed("payout", "2026-11"), typed("payout", "2026-11", "--json").json
    assert said.search(table.out) and said.search(table.err) and said.search(told["note"])
    assert "--paid" in table.out and "--undo" in table.out


def test_nothing_goes_to_standard_error_when_all_is_well(typed: Type) -> None:
    for words in ("a --dry-run --csv", "a --min 299 --csv", "a --undo", "b --min 299 --json", "b --paid"):
        done = typed("payout", *words.split())
        assert (done.code, done.err) == (0, ""), words


def test_a_dry_run_shows_the_list_and_claims_nothing(fleet: Fleet, typed: Type) -> None:
    shown = typed("payout", "2026-11x", "--dry-run", "--min", "299", "--json").json
    assert (listed(shown), shown["state"]) == ([("f-299", 299), ("f-300", 300)], "dry run")
    assert fleet.balance(300) == 300
    assert typed("payouts", "--json").json["payouts"] == []


def test_an_undone_payout_gives_the_points_back_once(fleet: Fleet, typed: Type) -> None:
    typed("payout", "2026-11x", "--min", "299")
    assert typed("payout", "2026-11x", "--undo", "--min", "300").code == 2
    for note in ("599 points of 2 followers given back", "nothing given back now"):
        undone = typed("payout", "2026-11x", "--undo", "--json").json
        assert (listed(undone), undone["state"]) == ([("f-299", 299), ("f-300", 300)], "undone")
        assert note in undone["note"]
        assert fleet.balance(300) == 300
    assert "was undone: take another name" in typed("payout", "2026-11x").err
    assert typed("payouts", "--json").json["payouts"][0]["state"] == "undone"


def test_a_paid_payout_says_so_and_stays(fleet: Fleet, typed: Type) -> None:
    assert "never begun" in typed("payout", "2026-11", "--paid").err
    typed("payout", "2026-11", "--min", "299")
    (found,) = typed("payouts", "--json").json["payouts"]
    assert (found["state"], found["followers"], found["points"], found["min"]) == ("to pay", 2, 599, 299)
    assert typed("payout", "2026-11", "--paid").code == 0
    assert typed("payout", "2026-11", "--undo").code == 1
    assert fleet.balance(300) == 0
    assert typed("payout", "2026-11", "--json").json["state"] == "paid"
    assert re.search(r"2026-11 .* 599 .* paid \d{4}-", typed("payouts").out)


def test_a_spreadsheet_names_its_payout(fleet: Fleet, typed: Type, tmp_path: Path) -> None:
    fleet.cluster.ok("FOLLOWER", "JOIN", "0042", "1.0")
    fleet.cluster.ok("REWARD", "ADJUST", "0042", "500", "a gift", "x")
    file = tmp_path / "november.xlsx"
    for more, name in ((["--dry-run"], "dry run of payout"), ([], "payout")):
        assert typed("payout", "2026-11", "--min", "300", "--xlsx", str(file), *more).code == 0
        table, notes = openpyxl.load_workbook(file).worksheets
        assert list(table.values) == [("follower", "points"), ("f-300", 300), ("0042", 500)]
        assert (name, "2026-11") in notes.values
    file.write_text("mine")
    assert typed("payout", "2026-12", "--xlsx", str(file)).code == 1
    assert fleet.balance(1) == 1, "it claimed before it knew where to write the list"


def test_while_an_update_is_under_way_it_says_what_to_do(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    with fake_cluster(1) as cluster:
        config = str(cluster.config(tmp_path))
        for refusal in (UNKNOWN_COMMAND, "ERR unknown subcommand 'START'. Try REWARD HELP."):
            cluster.script = lambda _node, _words, refusal=refusal: FakeError(refusal)  # type: ignore[misc]
            for words in (["payout", "x"], ["payouts"]):
                assert super_node.main([*words, "--config", config]) == 1
                (line,) = capsys.readouterr().err.splitlines()
                assert "needs the upgrade to finish" in line


NO_MONEY = {  # by subcommand, the replies of a cluster that has paid only points
    "LIST": '{"periods": []}',
    "BALANCES": '{"cursor": null, "decimals": {}, "balances": []}',
    "PAYMENTS": '{"cursor": null, "payments": []}',
    "UNPAID": [],
    "SHOW": FakeError("NOPERM the shared settings"),
}


def test_payouts_of_an_older_release_are_summed_up(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    known = {"name": "old", "begun_at": 0, "members": 1, "min": 1, "done": 2, "total": 2, "run": ""}
    unknown = ("complete_at", "paid_at", "undone_at", "undone", "followers", "points", "applied_index")
    payout = [word for pair in {**known, **dict.fromkeys(unknown)}.items() for word in pair]
    answers = NO_MONEY | {"PAYOUTS": [payout], "DUE": [2, 2, [["a", 3], ["b", 4]]]}
    with fake_cluster(1) as cluster:
        cluster.script = lambda _node, words: answers.get(words[1], ...)
        assert super_node.main(["payouts", "--json", "--config", str(cluster.config(tmp_path))]) == 0
    (told,) = json.loads(capsys.readouterr().out)["payouts"]
    assert (told["state"], told["followers"], told["points"]) == ("complete", 2, 7)


def test_a_payout_that_goes_on_after_a_restore_tells_which_claims_are_new(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    """It goes on in the middle of a piece."""
    known = {"name": "x", "begun_at": 0, "members": 1, "min": 1, "done": 1, "total": 3, "run": ""}
    known |= {"followers": 1, "points": 5, "applied_index": 9}
    unknown = dict.fromkeys(("complete_at", "paid_at", "undone_at", "undone"))
    payout = [word for pair in {**known, **unknown}.items() for word in pair]
    answers = NO_MONEY | {
        "PAYOUTS": [payout],
        "START": payout,
        "PAYOUT": [3, 3, [["a", 5], ["b", 6], ["c", 7]]],
    }
    with fake_cluster(1) as cluster:
        cluster.script = lambda _node, words: answers.get(words[1], ...)
        assert super_node.main(["payout", "x", "--json", "--config", str(cluster.config(tmp_path))]) == 0
    told = json.loads(capsys.readouterr().out)
    assert (told["state"], told["claimed_before"]) == ("continued", 1)
    assert "5 points of 1 follower claimed before this run, 13 points of 2" in told["note"]


def test_without_a_cluster_it_says_what_to_do(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setattr("super_node.cli.payouts.payout.RETRY_S", 0.1)
    assert super_node.main(["payout", "x", "--config", str(Cluster(tmp_path, 1).config)]) == 1
    assert "Run it again" in capsys.readouterr().err


def test_a_new_name_that_differs_only_in_case_or_spacing_gets_a_warning(typed: Type) -> None:
    typed("payout", "Nov 2026", "--min", "300")
    for words in (("nov 2026", "--dry-run"), ("Nov2026", "--dry-run"), ("NOV  2026 ", "--min", "299")):
        done = typed("payout", *words, "--csv")
        assert done.code == 0 and "warning" in done.err and "'Nov 2026'" in done.err
    for name in ("Nov 2026", "NOV  2026 ", "Dec 2026"):
        assert "warning" not in typed("payout", name, "--dry-run").err


def test_nothing_is_claimed_if_the_spreadsheet_cannot_be_written(
    fleet: Fleet, typed: Type, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    full_disk = mock.MagicMock()
    full_disk.return_value.__enter__.return_value.write.side_effect = OSError(errno.ENOSPC, "No space left")
    monkeypatch.setattr("super_node.runtime.private_files.tempfile", mock.Mock(TemporaryFile=full_disk))
    done = typed("payout", "2026-11", "--xlsx", str(tmp_path / "list.xlsx"))
    assert done.code == 1 and "list.xlsx" in done.err and fleet.balance(300) == 300


def test_payouts_lists_an_own_claim_until_it_is_marked_as_paid(
    fleet: Fleet, typed: Type, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("super_node.ledger.points.own_claims.CLAIMS_A_PAGE", 2)
    fleet.cluster.ok("OWNER", "SET", "ann")
    fleet.cluster.ok("FOLLOWER", "SET", "f-7", "OWNER", "ann")
    for number in (7, 8, 9):
        fleet.cluster.ok("REWARD", "CLAIM", f"f-{number}", number, "[/bill]")
    shown = typed("payouts").out
    assert re.search(r"f-7 +ann +\[/bill\] +7 +\d{4}-", shown) and "payouts --paid FOLLOWER" in shown
    for _ in range(2):
        left = typed("payouts", "--paid", "f-8", "[/bill]", "--json").json["own_claims"]
        assert [(each["follower"], each["owner"], each["id"], each["points"]) for each in left] == [
            ("f-7", "ann", "[/bill]", 7),
            ("f-9", None, "[/bill]", 9),
        ]
    unknown = typed("payouts", "--paid", "f-7", "other")
    assert unknown.code == 1 and "'other'" in unknown.err

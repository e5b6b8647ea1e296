"""restore brings the backup up to date: nobody is paid again for what came after it."""

from __future__ import annotations

import json
import time
from pathlib import Path
from typing import Any
from unittest import mock

import msgspec
import pytest

import super_node
from super_node.cli.backup.report import former_url_steps, lost_secrets, recovered_changes, what_is_back
from super_node.database.client import new_client
from super_node.database.writer import LedgerWriter
from super_node.demo.mongodb import EmbeddedServer
from super_node.ledger.invariants import check_ledger
from super_node.ledger.projection import next_batch
from super_node.raft.storage.snapshots import SnapshotStore
from super_node.restore.errors import RestoreError
from super_node.restore.new_cluster import restore
from super_node.restore.restored import Restored
from super_node.runtime.rules import NEWEST, OLDEST_RUNNING
from super_node.security.rights import hash_of
from super_node.settings import Settings
from super_node.settings.shared import with_values
from tests.cli.backup.backup_support import FilledMachine, write_snapshot
from tests.cli.backup.test_restore import config_of, opened, run, settings_of
from tests.support.ports import absent_mongodb
from tests.support.services import page, service


class Lost:
    """A cluster that was backed up when `good` had 13 points, and is lost."""

    def __init__(self, tmp_path: Path, uri: str) -> None:
        self.data = FilledMachine("old")
        self.data("~RULES", 3)
        (tmp_path / "node").mkdir()
        store = SnapshotStore.open(tmp_path / "node", "old")
        self.file = write_snapshot(store, self.data.machine).rename(tmp_path / "night.backup")
        settings = settings_of(tmp_path)
        database = msgspec.structs.replace(settings.database, uri=uri, name=f"lost_{tmp_path.name}"[:63])
        self.settings: Settings = msgspec.structs.replace(settings, database=database)

    def project(self) -> None:
        """MongoDB gets everything."""
        batch = next_batch(self.data.machine.ledger, 10**6)
        assert batch is not None
        with new_client(self.settings.database.uri) as client:
            writer = LedgerWriter(client, self.settings.database.name, "old", 1)
            writer.insert_outcomes(batch.intervals, [record.interval for record in batch.records])
            writer.write_rows(batch.rows)
            writer.write_rewards(batch.rewards)
            writer.write_checkpoint(batch.upto_index, 0, expected=None)

    def restore(self, *paid: str) -> Restored:
        return restore(self.file, self.settings, lambda _what, _total: None, lambda _more: None, paid)


@pytest.fixture(name="lost")
def _lost(tmp_path: Path, server: EmbeddedServer) -> Lost:
    return Lost(tmp_path, server.uri)


@pytest.fixture(name="alone")
def _alone(tmp_path: Path) -> Lost:
    """Its MongoDB is away."""
    return Lost(tmp_path, absent_mongodb())


def pay(lost: Lost, name: str) -> list[Any]:
    """What the payout answers on a restored node."""
    storage, machine = opened(lost.settings, 2)
    storage.close()
    words = [b"REWARD", b"PAYOUT", name.encode(), b"0"]
    (answer,) = machine.apply_commands(machine.applied_index + 1, 9, machine.at_ms, [words])
    check_ledger(machine.ledger)
    return sorted(answer[2])  # type: ignore[index, arg-type]


def test_what_mongodb_knows_is_not_paid_again(lost: Lost) -> None:
    lost.data("REWARD", "CLAIM", "good", 3, "claim-2")
    lost.data("FOLLOWER", "JOIN", "new", "1.0")
    lost.data("REWARD", "ADJUST", "new", 50, "a gift", "1")
    paid = sorted(lost.data("REWARD", "PAYOUT", "2026-11", 0)[2])
    lost.data("REWARD", "ADJUST", "good", 7, "a mistake", "2")
    lost.project()
    restored = lost.restore()
    later = restored.later
    assert later is not None
    assert (later.database, later.warning, later.joined) == ("continued", None, 1)
    assert (later.claims, later.claimed, later.adjustments, later.adjusted) == (1, 3, 2, 57)
    assert [(each.payout, each.points, each.complete) for each in later.payouts] == [
        ("2026-11", sum(points for _, points in paid), True)
    ]
    assert pay(lost, "2026-11") == paid
    assert pay(lost, "2026-12") == [["good", 7]]


def test_the_wait_for_a_running_cluster_is_announced_once(lost: Lost) -> None:
    lost.project()
    stages: list[str] = []
    with (
        mock.patch("super_node.restore.from_mongodb.reading._seconds_to_wait", return_value=5),
        mock.patch("super_node.restore.roll_forward.time", wraps=time) as clock,
    ):
        clock.sleep = mock.Mock()
        restore(lost.file, lost.settings, lambda what, _total: stages.append(what), lambda _more: None, ())
    assert clock.sleep.call_count == 5
    assert len([stage for stage in stages if "still running" in stage]) == 1


def test_a_backup_under_older_rules_gets_the_terms_that_came_with_newer_ones(lost: Lost) -> None:
    lost.data("~RULES", 8)
    lost.data("FOLLOWER", "CHECK", "web", "https://web.example/", "TEXT", "ready")
    lost.data("FOLLOWER", "WEIGHT", "good", 4)
    lost.project()
    later = lost.restore().later
    assert later is not None and (later.terms, later.joined) == (2, 1)
    assert any("2 changed services" in line for line in recovered_changes(later))
    storage, machine = opened(lost.settings, 2)
    storage.close()
    assert machine.rules == OLDEST_RUNNING
    assert machine.ledger.terms.latest == lost.data.machine.ledger.terms.latest
    assert machine.applied_index > lost.data.machine.applied_index, "or MongoDB would refuse the next change"


def test_secrets_come_from_the_backup_unless_they_have_changed(lost: Lost, tmp_path: Path) -> None:
    def check(name: str, password: str, key: str, *options: object) -> None:
        url = f"https://me:{password}@bär.example/"
        assert lost.data("FOLLOWER", "CHECK", name, url, "HEADER", "Key", key, *options) == "OK"

    lost.data("~RULES", 9)
    for name in ("same", "options", "password", "header"):
        check(name, "hunter2", "hunter2")
    lost.file = write_snapshot(SnapshotStore.open(tmp_path / "node", "old"), lost.data.machine)
    lost.data("FOLLOWER", "WEIGHT", "same", 2)
    options = ("METHOD", "PUT", "BODY", "a\n", "JSON", "$.a", "<", 5, "FRESH", "$.b", 2**40, "REDIRECTS", 2)
    check("options", "hunter2", "hunter2", *options)
    check("password", "hunter3", "hunter2")
    check("header", "hunter2", "hunter3")
    check("new", "hunter2", "hunter2")
    lost.data("FOLLOWER", "CHECK", "tcp", "tcp://a:1", "SEND", "a\r\n", "TEXT", "b")
    lost.project()
    with new_client(lost.settings.database.uri) as client:
        documents = list(client[lost.settings.database.name]["terms"].find())
    assert len(documents) == 6 and "hunter" not in str(documents)
    later = lost.restore().later
    assert later is not None and later.secrets_lost == ("header", "new", "password")
    assert any(line.endswith("FOLLOWER CHECK: header, new, password") for line in lost_secrets(later))
    storage, machine = opened(lost.settings, 2)
    storage.close()
    for name, terms in lost.data.machine.ledger.terms.latest.items():
        expected = terms.check
        if name in later.secrets_lost:
            expected = msgspec.structs.replace(
                expected, headers=(("Key", ""),), credentials="", secrets_lost=True
            )
        assert machine.ledger.terms.of(name).check == expected


def test_an_old_backup_is_restored_with_the_oldest_running_rules(lost: Lost) -> None:
    lost.project()
    lost.restore()
    storage, machine = opened(lost.settings, 2)
    storage.close()
    assert machine.rules == OLDEST_RUNNING


def test_a_cluster_with_a_new_name_takes_all_over_but_not_the_database(lost: Lost) -> None:
    lost.data("REWARD", "ADJUST", "good", 7, "a mistake", "2")
    lost.project()
    cluster = msgspec.structs.replace(lost.settings.cluster, name="new")
    lost.settings = msgspec.structs.replace(lost.settings, cluster=cluster)
    later = lost.restore().later
    assert later is not None
    assert (later.database, later.adjusted) == ("other", 7)


def test_a_list_does_the_same_without_mongodb(alone: Lost, tmp_path: Path) -> None:
    (tmp_path / "list.csv").write_text("follower,points\ngood,30\nnew,5\n")
    restored = alone.restore(f"2026-11={tmp_path / 'list.csv'}")
    later = restored.later
    assert later is not None
    assert (later.database, later.earned) == ("other", 22)  # 17 of good's, and 5
    assert later.warning is not None
    assert pay(alone, "2026-11") == [["good", 30], ["new", 5]]
    assert [name for name, _ in pay(alone, "2026-12")] == ["node-1"]


def test_a_payout_took_all_that_a_follower_had_left(alone: Lost, tmp_path: Path) -> None:
    """good has lost 3 of its 13 points after the backup, before it was paid."""
    (tmp_path / "list.csv").write_text("follower,points\ngood,10\n")
    later = alone.restore(f"2026-11={tmp_path / 'list.csv'}").later
    assert later is not None and later.earned == -3
    assert pay(alone, "2026-11") == [["good", 10]]
    assert "good" not in dict(pay(alone, "2026-12"))


def test_the_list_of_a_payout_that_was_undone_is_the_wrong_one(lost: Lost, tmp_path: Path) -> None:
    lost.data("REWARD", "PAYOUT", "2026-11", 0)
    lost.data("REWARD", "UNDO", "2026-11", 0)
    lost.project()
    (tmp_path / "list.csv").write_text("follower,points\ngood,13\n")
    with pytest.raises(RestoreError, match="payout '2026-11' was undone"):
        lost.restore(f"2026-11={tmp_path / 'list.csv'}")


def test_a_payout_that_an_older_release_made_is_not_taken_again_for_its_list(
    lost: Lost, tmp_path: Path
) -> None:
    """MongoDB has its claims, but not that they are a payout's."""
    lost.data.machine.rules = 2
    paid = lost.data("REWARD", "PAYOUT", "2026-11", 0)[2]
    lost.data("REWARD", "ADJUST", "good", 7, "a mistake", "2")
    lost.project()
    (tmp_path / "list.csv").write_text("follower,points\n" + "".join(f"{who},{n}\n" for who, n in paid))
    lost.restore(f"2026-11={tmp_path / 'list.csv'}")
    assert pay(lost, "2026-11") == sorted(paid)
    assert pay(lost, "2026-12") == [["good", 7]]


def test_a_list_beside_mongodb_adds_nothing_or_is_the_wrong_one(lost: Lost, tmp_path: Path) -> None:
    paid = lost.data("REWARD", "PAYOUT", "2026-11", 0)[2]
    lost.project()
    file = tmp_path / "list.json"
    claims = [{"follower": name, "points": points} for name, points in paid]
    file.write_text(json.dumps({"payout": "2026-11", "claims": claims}))
    wrong = tmp_path / "wrong.csv"
    wrong.write_text("follower,points\ngood,1\n")
    with pytest.raises(RestoreError, match="payout '2026-11' paid 13 to good, not 1"):
        lost.restore(f"2026-11={wrong}")
    assert not Path(lost.settings.storage.data_dir).exists()
    later = lost.restore(str(file)).later
    assert later is not None
    assert [each.points for each in later.payouts] == [sum(points for _, points in paid)]
    assert pay(lost, "2026-11") == sorted(paid)


def test_a_list_may_name_a_newcomer_that_mongodb_knows(lost: Lost, tmp_path: Path) -> None:
    lost.data("FOLLOWER", "JOIN", "7up", "1.0")
    lost.project()
    (tmp_path / "list.csv").write_text("follower,points\n7up,5\n")
    lost.restore(f"2026-11={tmp_path / 'list.csv'}")
    assert pay(lost, "2026-11") == [["7up", 5]]


def test_the_encoding_of_a_list_can_be_named(
    alone: Lost, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    (tmp_path / "list.csv").write_text("follower,points\ngood,5\n", "utf-16")
    config = str(config_of(tmp_path, alone.settings))
    command = ["restore", str(alone.file), "--config", config, "--paid", f"2026-11={tmp_path / 'list.csv'}"]
    assert super_node.main(command) == 1
    assert "--encoding" in capsys.readouterr().err
    assert super_node.main([*command, "--encoding", "utf-16"]) == 0
    assert pay(alone, "2026-11") == [["good", 5]]


def test_the_command_warns_where_it_cannot_know(
    alone: Lost, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    config = str(config_of(tmp_path, alone.settings))
    assert super_node.main(["restore", str(alone.file), "--config", config]) == 0
    captured = capsys.readouterr()
    for told in (captured.out, captured.err):
        assert "would be paid again" in " ".join(told.split())
    assert "Set database.name to a new name" in " ".join(captured.out.split())


def test_for_a_drill_mongodb_is_not_even_asked(
    lost: Lost, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    lost.data("REWARD", "PAYOUT", "2026-11", 0)
    lost.project()
    config = str(config_of(tmp_path, lost.settings))
    assert super_node.main(["restore", str(lost.file), "--config", config, "--backup-only", "--json"]) == 0
    assert json.loads(capsys.readouterr().out)["later"] is None
    assert ["good", 13] in pay(lost, "2026-11")


def back_up_with(lost: Lost, values: dict[str, str]) -> None:
    lost.data("~RULES", NEWEST)
    for key, value in values.items():
        assert lost.data("SETTINGS", "SET", key, value) == "OK"
    lost.file = write_snapshot(SnapshotStore.open(lost.file.parent / "node", "old"), lost.data.machine)


def test_a_backup_without_mongodb_does_not_read_it(lost: Lost) -> None:
    back_up_with(lost, {"database.enabled": "false"})
    later = lost.restore().later
    assert later.database == "disabled" and "database.enabled" in later.warning


def test_a_drill_whose_own_settings_send_mail_is_refused(
    lost: Lost, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    command = ["restore", str(lost.file), "--config", str(config_of(tmp_path, lost.settings)), "--drill"]
    for embedded, code in (("true", 1), ("false", 0)):
        monkeypatch.setenv("SUPER_NODE_NOTIFY__EMBEDDED", embedded)
        assert super_node.main(command) == code


def test_the_values_that_an_outdated_file_would_replace_are_named(lost: Lost) -> None:
    back_up_with(lost, {"payouts.payer_name": '"New"', "web.title": '"Mesh"', "web.public": "true"})
    own = with_values(lost.settings, {"payouts.payer_name": '"Old"', "web.title": '"Mesh"'})
    assert run(lost.file, own).settings.replaced == {"payouts.payer_name": "New"}


def test_a_drill_does_not_warn_that_it_turns_mongodb_off(lost: Lost) -> None:
    back_up_with(lost, {"database.enabled": "true"})
    own = with_values(lost.settings, {"database.enabled": "false"})
    restored = restore(lost.file, own, lambda *_: None, lambda _: None, is_drill=True)
    assert "database.enabled" in restored.settings.silenced
    assert not restored.settings.replaced


def test_a_backup_alone_keeps_the_mail_on(lost: Lost) -> None:
    back_up_with(lost, {"notify.embedded": "true"})
    assert run(lost.file, lost.settings).settings.sending == ("notify.embedded",)


@pytest.mark.parametrize("is_drill", [True, False])
def test_a_drill_is_silent_and_an_outdated_secret_is_named(lost: Lost, is_drill: bool) -> None:
    keys = "notify.embedded", "notify.heartbeat_url"
    back_up_with(lost, {keys[0]: "true", keys[1]: '"https://ping.example/old"'})
    lost.data("SETTINGS", "SET", keys[1], '"https://ping.example/new"')
    lost.project()
    paid = None if is_drill else []
    restored = restore(lost.file, lost.settings, lambda *_: None, lambda _: None, paid, is_drill=is_drill)
    storage, machine = opened(lost.settings, 1)
    storage.close()
    assert [bool(machine.ledger.settings.get(key)) for key in keys] == [not is_drill] * 2
    assert (restored.settings.silenced, restored.settings.outdated) == (
        (keys, ()) if is_drill else ((), keys[1:])
    )
    assert "ping.example" not in repr(restored)


def test_the_database_of_a_quiet_cluster_that_answers_at_its_domain_is_not_taken_away(lost: Lost) -> None:
    cluster_id = "ab" * 16
    with service(page(cluster_id.encode())) as domain:
        lost.data("~RULES", NEWEST)
        lost.data("SETTINGS", "SET", "web.url", json.dumps(domain.url()))
        store = SnapshotStore.open(lost.file.parent / "node", "old")
        lost.file = write_snapshot(store, lost.data.machine, cluster_id)
        lost.project()
        with pytest.raises(RestoreError, match="still works"):
            lost.restore()
        domain.answer = page(b"a stranger")
        assert lost.restore().later.database == "continued"


def test_the_former_urls_that_jobs_still_use_are_named(alone: Lost) -> None:
    alone.data("~RULES", NEWEST)
    alone.data("SETTINGS", "SET", "web.url", '"http://127.0.0.1:9/former"')
    alone.data("FOLLOWER", "PUSH", "good", "EVERY", 60, "TOKEN", hash_of("token"))
    alone.data("SETTINGS", "SET", "web.url", '"http://127.0.0.1:9/current"')
    alone.file = write_snapshot(SnapshotStore.open(alone.file.parent / "node", "old"), alone.data.machine)
    (step,) = former_url_steps(alone.restore())
    assert step.endswith("http://127.0.0.1:9/former")


def test_a_shorter_retention_in_the_new_file_is_reported(lost: Lost) -> None:
    lost.project()
    with new_client(lost.settings.database.uri) as client:
        LedgerWriter(client, lost.settings.database.name, "old", 1).ensure_indexes(3650)
    assert any("3,650 days" in line for line in what_is_back(lost.restore()))

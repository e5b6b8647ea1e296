"""The projector on the wire protocol: outages, crashes, changes of leader, wiped and foreign databases."""

from __future__ import annotations

import logging
import threading
import time
from pathlib import Path
from typing import Any
from unittest import mock

import pytest
from pymongo import monitoring
from pymongo.errors import AutoReconnect, NetworkTimeout

from super_node.database.client import new_client
from super_node.database.documents import retention_days
from super_node.database.successors import successor_of
from super_node.database.writer import LedgerWriter
from super_node.demo.mongodb import EmbeddedServer
from tests.database.database_support import Model, NodeSource, Projectors, stored
from tests.support.mongodb import new_server
from tests.support.ports import free_port
from tests.support.waiting import eventually


class At(monitoring.CommandListener):
    """Does something just before the nth command of that name on that collection is sent."""

    def __init__(self, command: str, collection: str, nth: int, action: Any) -> None:
        self.wanted, self.left, self.action = (command, collection), nth, action
        self.done = threading.Event()

    def started(self, event: Any) -> None:
        if (event.command_name, event.command.get(event.command_name)) != self.wanted:
            return
        self.left -= 1
        if self.left == 0:
            self.action()
            self.done.set()

    def succeeded(self, event: Any) -> None: ...

    def failed(self, event: Any) -> None: ...


def lines(caplog: pytest.LogCaptureFixture, level: int = logging.INFO) -> list[str]:
    return [
        r.getMessage()
        for r in caplog.records
        if r.name == "super_node.database.projector" and r.levelno >= level
    ]


def caught_up(model: Model) -> bool:
    return model.projected == model.index and not model.touched


@pytest.fixture(autouse=True)
def _log(caplog: pytest.LogCaptureFixture) -> None:
    caplog.set_level(logging.INFO, "super_node.database.projector")


# --- the plain way ---


def test_a_failed_import_of_pymongo_is_repeated(server: Any, name: str, projectors: Projectors) -> None:
    model = Model()
    model.close_interval()
    projector = projectors(NodeSource(model), server.uri, name)
    with mock.patch("super_node.database.driver.load", side_effect=ImportError):
        projector.start()
        eventually(lambda: projector.state == "refused", "the failure is reported")
    eventually(lambda: caught_up(model) and projector.state == "ok", "everything is projected")


def test_a_slow_mongodb_gets_smaller_requests(server: Any, name: str, projectors: Projectors) -> None:
    write_rewards = LedgerWriter.write_rewards

    def slowly(writer: LedgerWriter, followers: Any) -> int:
        if writer.chunk_rows > 300:
            raise NetworkTimeout("timed out")
        return write_rewards(writer, followers)

    model = Model()
    model.close_interval()
    with mock.patch.object(LedgerWriter, "write_rewards", slowly):
        projectors(NodeSource(model), server.uri, name).start()
        eventually(lambda: caught_up(model), "everything is projected")


def test_mongodb_follows_the_ledger(client: Any, server: Any, name: str, projectors: Projectors) -> None:
    model = Model()
    projector = projectors(NodeSource(model, max_entries=3), server.uri, name, intervals_ttl_days=7)
    projector.start()
    for _ in range(10):
        model.close_interval()
        model.claim("w2", 1)
    eventually(lambda: caught_up(model), "everything is projected")
    assert stored(client[name]) == model.documents()
    checkpoint = client[name]["projection"].find_one({"_id": "test"})
    assert (checkpoint["applied_index"], checkpoint["written_by"]) == (20, 1)
    assert client[name]["intervals"].index_information()["closed_at_1"]["expireAfterSeconds"] == 7 * 86_400
    assert projector.state == "ok"


def test_a_node_that_does_not_lead_writes_nothing(
    client: Any, server: Any, name: str, projectors: Projectors
) -> None:
    model = Model()
    model.close_interval()
    source = NodeSource(model, leader=False)
    projectors(source, server.uri, name).start()
    leader = NodeSource(model)
    projectors(leader, server.uri, name, node_id=2).start()
    eventually(lambda: caught_up(model), "the leader projected")
    assert source.acknowledged == []
    assert client[name]["projection"].find_one()["written_by"] == 2


# --- MongoDB away ---


def test_away_at_the_start_then_started(
    own_server: EmbeddedServer, projectors: Projectors, caplog: pytest.LogCaptureFixture
) -> None:
    model = Model()
    model.close_interval()
    projector = projectors(NodeSource(model), own_server.uri, "ledger", timeout_ms=1000)
    projector.start()
    eventually(lambda: projector.state == "away", "the outage is noticed")
    for _ in range(5):
        model.close_interval()  # nothing blocks
    eventually(lambda: projector._retry_s >= 0.4, "several more attempts")
    (warning,) = lines(caplog)
    assert f"mongodb://127.0.0.1:{own_server.port}/" in warning
    assert "Connection refused" in warning
    assert "start it or correct database.uri" in warning

    caplog.clear()
    own_server.start()
    eventually(lambda: caught_up(model), "everything is projected")
    eventually(lambda: projector.state == "ok", "the state is ok again")
    (news,) = lines(caplog)
    assert "accepts writes again after" in news
    with new_client(own_server.uri) as client:
        assert stored(client["ledger"]) == model.documents()


def test_the_password_in_the_uri_stays_out_of_the_log(
    projectors: Projectors, caplog: pytest.LogCaptureFixture
) -> None:
    model = Model()
    uri = f"mongodb://joe:hunter2@127.0.0.1:{free_port()}/"
    projector = projectors(NodeSource(model), uri, "ledger", timeout_ms=100)
    projector.start()
    eventually(lambda: projector.state == "away", "the outage is noticed")
    (warning,) = lines(caplog)
    assert "***@127.0.0.1" in warning
    assert "hunter2" not in warning


@pytest.mark.process
def test_killed_between_write_and_checkpoint(own_server: EmbeddedServer, projectors: Projectors) -> None:
    own_server.start()
    model = Model()
    kill = At("update", "projection", 1, own_server.kill)
    source = NodeSource(model)
    model.close_interval()
    projectors(source, own_server.uri, "ledger", listeners=[kill]).start()
    assert kill.done.wait(20)
    assert source.acknowledged == []
    model.close_interval()
    own_server.start()
    eventually(lambda: caught_up(model), "everything is projected")
    with new_client(own_server.uri) as client:
        assert stored(client["ledger"]) == model.documents()


def test_stop_does_not_wait_for_an_absent_mongodb(own_server: EmbeddedServer, projectors: Projectors) -> None:
    model = Model()
    model.close_interval()
    projector = projectors(NodeSource(model), own_server.uri, "ledger", poll_s=0.1)
    projector.start()
    eventually(lambda: projector.state == "away", "the outage is noticed")
    projector._retry_s = 3600.0
    eventually(lambda: projector._retry_s != 3600.0, "the beginning of that pause")
    assert projector.stop()


# --- the leader fails ---


@pytest.mark.parametrize("step", ["write_rewards", "write_checkpoint", "written"])
def test_a_leader_that_dies_between_two_steps_is_succeeded_without_a_trace(
    client: Any, server: Any, name: str, step: str, projectors: Projectors, monkeypatch: pytest.MonkeyPatch
) -> None:
    model = Model()
    for _ in range(3):
        model.close_interval()
        model.claim("w1", 1)
    source = NodeSource(model)

    def die(*_: object, **__: object) -> None:
        raise RuntimeError("killed here")

    with monkeypatch.context() as patch:
        patch.setattr(source if step == "written" else LedgerWriter, step, die)
        first = projectors(source, server.uri, name)
        first.start()
        eventually(lambda: projectors.fatal, "the first leader is dead")
    (thread, problem) = projectors.fatal.pop()
    assert thread == "projector"
    assert str(problem) == "killed here"
    assert model.projected == 0

    model.close_interval(term=2, leader=2)
    projectors(NodeSource(model), server.uri, name, node_id=2).start()
    eventually(lambda: caught_up(model), "the second leader caught up")
    assert stored(client[name]) == model.documents()


def test_a_deposed_leader_that_does_not_know_it_moves_nothing_backwards(
    client: Any, server: Any, name: str, projectors: Projectors, caplog: pytest.LogCaptureFixture
) -> None:
    """It still believes in an old state of the ledger while its successor goes on."""
    old, new = Model(started_ms=int(time.time() * 1000)), Model(started_ms=int(time.time() * 1000))
    new.started_ms = old.started_ms
    for model in (old, new):
        for _ in range(3):
            model.close_interval()
    for _ in range(4):
        new.close_interval()
    projectors(NodeSource(new), server.uri, name, node_id=2).start()
    eventually(lambda: caught_up(new), "the successor projected")
    before = client[name]["projection"].find_one()

    stale_source = NodeSource(old)
    stale = projectors(stale_source, server.uri, name, node_id=1, foreign_confirm_s=60)
    stale.start()
    eventually(lambda: stale._suspected_since_s is not None, "it sees a checkpoint ahead of its ledger")
    stale_source.leader = False
    assert stale.state == "ok"
    assert lines(caplog, logging.WARNING) == []  # a short doubt is nobody's business
    assert stored(client[name]) == new.documents()
    assert client[name]["projection"].find_one() == before
    assert stale_source.acknowledged == []


def test_a_leader_elected_again_replays_what_mongodb_has_and_trims_the_outbox(
    client: Any, server: Any, name: str, projectors: Projectors
) -> None:
    model = Model()
    for _ in range(6):
        model.close_interval()
    lost = NodeSource(model, max_entries=2)
    lost.written = lambda upto_index: lost.acknowledged.append(upto_index)  # type: ignore[method-assign]
    whole = NodeSource(model)
    whole.written = lambda upto_index: whole.acknowledged.append(upto_index)  # type: ignore[method-assign]
    first = projectors(whole, server.uri, name)
    first.start()
    eventually(lambda: whole.acknowledged, "MongoDB has it all, the ledger does not know")
    first.stop()
    projectors(NodeSource(model, max_entries=2), server.uri, name, node_id=2).start()
    eventually(lambda: caught_up(model), "the outbox is trimmed")
    assert stored(client[name]) == model.documents()
    assert client[name]["projection"].find_one()["applied_index"] == 6


# --- a database that is not what it was ---


def test_a_wiped_database_gets_every_follower_again(
    client: Any, server: Any, name: str, projectors: Projectors, caplog: pytest.LogCaptureFixture
) -> None:
    model = Model()
    for _ in range(2):
        model.close_interval()
    model.claim("w3", 5)
    first = projectors(NodeSource(model), server.uri, name)
    first.start()
    eventually(lambda: caught_up(model), "everything is projected")
    first.stop()
    lost = model.index
    client.drop_database(name)

    source = NodeSource(model)
    projectors(source, server.uri, name, node_id=2).start()
    eventually(lambda: source.acknowledged, "the full rewrite is done")
    assert stored(client[name]) == model.documents(intervals_from=lost)
    assert source.asked_full == [0, 2, 4], "in pieces"
    (warning,) = lines(caplog, logging.WARNING)
    assert "wiped or restored" in warning
    assert "log indexes 1 to 3 may be permanently missing" in warning
    model.close_interval()
    eventually(lambda: caught_up(model), "it goes on")
    assert stored(client[name]) == model.documents(intervals_from=lost)
    assert source.asked_full == [0, 2, 4], "in pieces"


def test_a_database_wiped_behind_the_leaders_back_is_noticed_at_the_next_checkpoint(
    client: Any, server: Any, name: str, projectors: Projectors, caplog: pytest.LogCaptureFixture
) -> None:
    model = Model()
    source = NodeSource(model)
    model.close_interval()
    projectors(source, server.uri, name).start()
    eventually(lambda: caught_up(model), "everything is projected")
    model.names = ["w0"]  # the others will not be touched again by themselves
    client.drop_database(name)
    model.close_interval()
    eventually(lambda: caught_up(model) and source.asked_full, "the full rewrite is done")
    eventually(lambda: stored(client[name]) == model.documents(intervals_from=1), "MongoDB equals the ledger")
    assert len(lines(caplog, logging.WARNING)) == 1
    assert "closed_at_1" in client[name]["intervals"].index_information()


def test_a_database_restored_from_a_backup_gets_every_follower_again(
    client: Any, server: Any, name: str, projectors: Projectors, caplog: pytest.LogCaptureFixture
) -> None:
    model = Model()
    model.close_interval()
    first = projectors(NodeSource(model), server.uri, name)
    first.start()
    eventually(lambda: caught_up(model), "everything is projected")
    backup = {c: list(client[name][c].find()) for c in client[name].list_collection_names()}
    model.close_interval()
    eventually(lambda: caught_up(model), "everything is projected")
    first.stop()
    for collection, documents in backup.items():
        client[name][collection].delete_many({})
        if documents:
            client[name][collection].insert_many(documents)

    source = NodeSource(model)
    projectors(source, server.uri, name).start()
    eventually(lambda: source.acknowledged, "the full rewrite is done")
    assert stored(client[name])["rewards"] == model.documents()["rewards"]
    (warning,) = lines(caplog, logging.WARNING)
    assert "log indexes up to 1, the ledger had written up to 2" in warning
    assert "log indexes 2 to 2 may be permanently missing" in warning
    assert client[name]["projection"].find_one()["rewrite_index"] == 2


def test_a_rollback_of_rows_that_the_ledger_still_has_is_no_loss(
    client: Any, server: Any, name: str, projectors: Projectors, caplog: pytest.LogCaptureFixture
) -> None:
    model = Model()
    model.close_interval()
    source = NodeSource(model)
    projectors(source, server.uri, name).start()
    eventually(lambda: caught_up(model), "everything is projected")
    checkpoint = client[name]["projection"].find_one()

    source.written = source.acknowledged.append  # type: ignore[method-assign]
    model.close_interval()
    eventually(lambda: model.index in source.acknowledged, "MongoDB has it all, the ledger does not know")
    client[name]["projection"].replace_one({}, checkpoint)
    del source.written
    model.close_interval()
    eventually(lambda: caught_up(model) and source.asked_full, "the rewrite")
    assert not lines(caplog, logging.WARNING)


def test_an_older_dump_that_is_restored_under_a_running_cluster_is_noticed(
    client: Any, server: Any, name: str, projectors: Projectors, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The checkpoint comes first, the other collections while all is written anew, or later."""
    monkeypatch.setattr("super_node.database.projector.RECHECK_DELAYS_S", (0.2,))
    model = Model()
    model.close_interval()
    model.claim("w1", 2)
    source = NodeSource(model)
    projectors(source, server.uri, name).start()
    eventually(lambda: caught_up(model), "everything is projected")
    backup = {each: list(client[name][each].find()) for each in client[name].list_collection_names()}
    model.close_interval()
    model.claim("w1", 3)
    eventually(lambda: caught_up(model), "everything is projected")
    lost = model.index
    model.names = ["w0"]  # the others will not be touched again by themselves

    def restore(collection: str) -> None:
        client[name][collection].delete_many({})
        client[name][collection].insert_many(backup[collection])

    restore("projection")
    model.close_interval()
    eventually(lambda: source.asked_full, "it is written anew")
    eventually(lambda: caught_up(model), "everything is projected")
    for collection in ("rewards", "days", "claims"):
        restore(collection)
    expected = model.documents(intervals_from=lost)
    for collection in ("rewards", "days", "claims"):
        eventually(lambda: stored(client[name])[collection] == expected[collection], collection)  # noqa: B023
    passes = source.asked_full.count(0)
    time.sleep(0.5)
    assert source.asked_full.count(0) <= passes + 1, "once nothing was missing it ends"


def test_the_next_leader_looks_again_at_what_was_set_back(
    client: Any, server: Any, name: str, projectors: Projectors, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The one that had all written anew was deposed before it could."""
    model = Model()
    model.close_interval()
    first = projectors(NodeSource(model), server.uri, name)
    first.start()
    eventually(lambda: caught_up(model), "everything is projected")
    client[name]["projection"].delete_many({})
    model.close_interval()
    eventually(lambda: caught_up(model), "everything is written anew")
    first.stop()
    client[name]["rewards"].delete_many({})  # whoever set it back was still at it

    monkeypatch.setattr("super_node.database.projector.RECHECK_DELAYS_S", (0.1,))
    source = NodeSource(model)
    projectors(source, server.uri, name, node_id=2).start()
    rewards = model.documents()["rewards"]
    eventually(lambda: stored(client[name])["rewards"] == rewards, "it has them written anew")
    eventually(lambda: not client[name]["projection"].find_one()["look_again"], "nothing was missing")
    assert source.asked_full == [0, 2, 4] * 2


def test_a_database_dropped_again_while_it_is_written_anew_gets_everything(
    client: Any, server: Any, name: str, projectors: Projectors
) -> None:
    model = Model()
    model.close_interval()
    model.trim(1)
    source, drops = NodeSource(model), [2, 4]
    pull = source.pull

    def drop_and_pull(begin: int | None, timeout_s: float) -> Any:
        if begin in drops:
            drops.remove(begin)
            client.drop_database(name)
        return pull(begin, timeout_s)

    source.pull = drop_and_pull  # type: ignore[method-assign]
    projectors(source, server.uri, name).start()
    expected = model.documents(intervals_from=1)
    eventually(lambda: stored(client[name]) == expected, "all is there")
    eventually(lambda: "closed_at_1" in client[name]["intervals"].index_information(), "so are the indexes")


def test_writing_anew_goes_on_where_an_outage_broke_it_off(
    server: Any, name: str, projectors: Projectors
) -> None:
    model = Model()
    model.close_interval()
    model.trim(1)
    source = NodeSource(model)
    pull = source.pull

    def break_off_once(begin: int | None, timeout_s: float) -> Any:
        batch = pull(begin, timeout_s)
        if source.asked_full == [0, 2]:
            raise AutoReconnect("an outage")
        return batch

    source.pull = break_off_once  # type: ignore[method-assign]
    projectors(source, server.uri, name).start()
    eventually(lambda: source.acknowledged, "everything is written anew")
    assert source.asked_full == [0, 2, 2, 4]


def foreign_database(
    client: Any, server: Any, name: str, projectors: Projectors, intervals: int
) -> dict[str, Any]:
    """Fill the database in an earlier life of the cluster; returns what is in it."""
    earlier = Model(started_ms=int(time.time() * 1000) - 3_600_000)
    for _ in range(intervals):
        earlier.close_interval()
    projector = projectors(NodeSource(earlier), server.uri, name)
    projector.start()
    eventually(lambda: caught_up(earlier), "the earlier life is projected")
    projector.stop()
    return stored(client[name])


def test_a_database_ahead_of_the_ledger_is_foreign_until_it_is_dropped(
    client: Any, server: Any, name: str, projectors: Projectors, caplog: pytest.LogCaptureFixture
) -> None:
    before = foreign_database(client, server, name, projectors, 9)
    client[name]["projection"].update_one({}, {"$unset": {"cluster_id": 1}})  # as before 0.3.0
    model = Model()
    model.close_interval()
    projector = projectors(NodeSource(model), server.uri, name)
    projector.start()
    eventually(lambda: projector.state == "foreign", "the foreign database is noticed")
    model.close_interval()
    (error,) = lines(caplog, logging.ERROR)
    assert "checkpoint is at log index 9, written by node 1" in error
    assert "set database.name to a new name" in error
    assert error.index("Keep that database") < error.index("set database.name")
    assert "dropDatabase" not in error
    assert projector.later_history is None
    assert stored(client[name]) == before
    assert model.projected == 0

    client.drop_database(name)
    eventually(lambda: caught_up(model), "the new life is projected")
    eventually(lambda: projector.state == "ok", "the state is ok")
    assert stored(client[name]) == model.documents()


@pytest.mark.parametrize("index", [1, 2, 3])
def test_another_cluster_is_foreign_whatever_its_index(
    client: Any, server: Any, name: str, projectors: Projectors, caplog: pytest.LogCaptureFixture, index: int
) -> None:
    """A drill with a fresh backup has the very index of the cluster that still runs."""
    before = foreign_database(client, server, name, projectors, 2)
    model = Model()
    for _ in range(8):
        model.close_interval()
    model.projected = index
    projector = projectors(NodeSource(model), server.uri, name)
    projector.start()
    eventually(lambda: projector.state == "foreign", "the foreign database is noticed")
    (error,) = lines(caplog, logging.ERROR)
    assert model.cluster_id in error
    assert "set database.name to a new name" in error
    assert stored(client[name]) == before


def test_a_cluster_that_was_restored_from_the_database_goes_on_there(
    client: Any, server: Any, name: str, projectors: Projectors
) -> None:
    model = Model()
    for _ in range(3):
        model.close_interval()
    old = NodeSource(model)
    projectors(old, server.uri, name).start()
    eventually(lambda: caught_up(model), "everything is projected")

    restored = Model(model.started_ms)
    restored.cluster_id = successor_of(model.cluster_id)
    for _ in range(3):
        restored.close_interval()
    restored.trim(3)
    source = NodeSource(restored)
    projector = projectors(source, server.uri, name, node_id=2)
    projector.start()

    def owner() -> str:
        return str(client[name]["projection"].find_one()["cluster_id"])

    eventually(lambda: owner() == restored.cluster_id, "it has taken the database over")
    model.close_interval()  # the old cluster still runs
    eventually(lambda: projectors.made[0].state == "foreign", "the old cluster finds it foreign")
    assert (projectors.made[0].successor_id, projector.successor_id) == (restored.cluster_id, "")
    restored.close_interval()
    eventually(lambda: caught_up(restored), "it goes on")
    assert stored(client[name]) == restored.documents()
    assert source.asked_full == []
    assert projector.state == "ok"


def test_a_restored_cluster_keeps_the_retention_until_the_key_is_changed(
    client: Any, server: Any, name: str, projectors: Projectors
) -> None:
    model = Model()

    def retention_after_a_start_with(days: int) -> int:
        model.close_interval()
        projector = projectors(NodeSource(model), server.uri, name, intervals_ttl_days=days)
        projector.start()
        eventually(lambda: caught_up(model), "everything is projected")
        projector.stop()
        return retention_days(client[name])

    assert retention_after_a_start_with(3650) == 3650
    model.cluster_id = successor_of(model.cluster_id)
    assert [retention_after_a_start_with(days) for days in (30, 30, 90, 30)] == [3650, 3650, 90, 30]


@pytest.mark.parametrize(("taken_over", "state"), [(1, "foreign"), (3, "ok")])
def test_a_predecessors_dump_is_written_anew_unless_it_has_more_than_was_taken_over(
    client: Any, server: Any, name: str, projectors: Projectors, taken_over: int, state: str
) -> None:
    before = foreign_database(client, server, name, projectors, 2)
    model = Model()
    model.cluster_id = successor_of(client[name]["projection"].find_one()["cluster_id"])
    for _ in range(3):
        model.close_interval()
    model.trim(taken_over)
    source = NodeSource(model)
    projector = projectors(source, server.uri, name)
    projector.start()
    eventually(lambda: source.acknowledged or projector.state == "foreign", "it has compared them")
    assert projector.state == state
    assert stored(client[name])["rewards"] == (model.documents() if state == "ok" else before)["rewards"]


def test_nothing_is_written_before_the_cluster_has_its_name(
    client: Any, server: Any, name: str, projectors: Projectors
) -> None:
    model = Model()
    cluster_id, model.cluster_id = model.cluster_id, ""
    model.close_interval()
    projectors(NodeSource(model), server.uri, name).start()
    time.sleep(0.3)
    assert client[name].list_collection_names() == []
    model.cluster_id = cluster_id
    eventually(lambda: caught_up(model), "everything is projected")
    assert client[name]["projection"].find_one()["cluster_id"] == cluster_id


def test_documents_in_a_newer_format_are_left_alone(
    client: Any, server: Any, name: str, projectors: Projectors, caplog: pytest.LogCaptureFixture
) -> None:
    model = Model()
    model.close_interval()
    client[name]["projection"].insert_one({"_id": "test", "applied_index": 1, "format": 99})
    projector = projectors(NodeSource(model), server.uri, name)
    projector.start()
    eventually(lambda: projector.state == "newer", "the newer format is noticed")
    (error,) = lines(caplog, logging.ERROR)
    assert name in error and "format 99" in error and "upgrade this node" in error
    assert client[name].list_collection_names() == ["projection"]
    assert model.projected == 0


def test_a_database_of_the_first_release_is_written_on(
    client: Any, server: Any, name: str, projectors: Projectors
) -> None:
    """It had no format in its checkpoint."""
    model = Model()
    model.close_interval()
    source = NodeSource(model)
    first = projectors(source, server.uri, name)
    first.start()
    eventually(lambda: caught_up(model), "the first release has written")
    first.stop()
    client[name]["projection"].update_one({"_id": "test"}, {"$unset": {"format": 1}})

    model.close_interval()
    projectors(source, server.uri, name).start()
    eventually(lambda: caught_up(model), "the next one writes on")
    assert stored(client[name]) == model.documents()
    assert client[name]["projection"].find_one()["format"] == 1


def test_another_life_that_this_ledger_has_overtaken_is_still_foreign(
    client: Any, server: Any, name: str, projectors: Projectors, caplog: pytest.LogCaptureFixture
) -> None:
    """The log indexes alone do not show it any more: the outcomes of the same intervals differ."""
    before = foreign_database(client, server, name, projectors, 2)
    client[name]["projection"].update_one({}, {"$unset": {"cluster_id": 1}})  # as before 0.3.0
    model = Model()
    for _ in range(8):
        model.close_interval()
    source = NodeSource(model, max_entries=2)
    projector = projectors(source, server.uri, name)
    projector.start()
    eventually(lambda: projector.state == "foreign", "the foreign database is noticed")
    (error,) = lines(caplog, logging.ERROR)
    assert "is stored with" in error
    assert stored(client[name]) == before
    assert source.acknowledged == []


@pytest.mark.parametrize(
    ("intervals", "is_from_0_12"),
    [(1, False), (9, False), (9, True)],
    ids=["short log", "grown log", "grown log, and a checkpoint of 0.12.0"],
)
def test_the_clusters_own_later_history_is_reported_and_left_alone(
    client: Any,
    server: Any,
    name: str,
    projectors: Projectors,
    caplog: pytest.LogCaptureFixture,
    intervals: int,
    is_from_0_12: bool,
) -> None:
    original = Model()
    projector = projectors(NodeSource(original, max_entries=1), server.uri, name)
    projector.start()
    for _ in range(4):
        original.close_interval()
    eventually(lambda: caught_up(original), "the original's history is projected")
    projector.stop()
    if is_from_0_12:
        client[name]["projection"].update_one({}, {"$unset": {"projected_index": 1}})
    before = stored(client[name])

    image = Model(original.started_ms)
    image.cluster_id = original.cluster_id
    image.close_interval()
    image.trim(1)
    image.started_ms += 60_000
    for _ in range(intervals):
        image.close_interval()
    projector = projectors(NodeSource(image), server.uri, name)
    projector.start()
    eventually(lambda: projector.state == "foreign", "the later history is noticed")

    assert projector.later_history.is_ahead_of(image.index, image.projected)
    (error,) = lines(caplog, logging.ERROR)
    assert "later history of this cluster" in error
    assert "database.name" not in error
    assert stored(client[name]) == before


def test_an_idle_leader_notices_a_copy_that_writes(server: Any, name: str, projectors: Projectors) -> None:
    idle = Model()
    idle.close_interval()
    projector = projectors(NodeSource(idle), server.uri, name, poll_s=0.05)
    projector.start()
    eventually(lambda: caught_up(idle), "everything is projected")

    copy = Model(idle.started_ms)
    copy.cluster_id = idle.cluster_id
    for _ in range(2):
        copy.close_interval()
    copy.trim(1)
    projectors(NodeSource(copy), server.uri, name, node_id=2).start()
    assert eventually(lambda: projector.later_history, "the copy's history").applied_index == 2


def test_followers_from_the_future_are_foreign_even_without_a_checkpoint(
    client: Any, server: Any, name: str, projectors: Projectors
) -> None:
    foreign_database(client, server, name, projectors, 9)
    for collection in ("projection", "intervals"):
        client[name].drop_collection(collection)
    model = Model()
    model.close_interval()
    projector = projectors(NodeSource(model), server.uri, name)
    projector.start()
    eventually(lambda: projector.state == "foreign", "the foreign database is noticed")


# --- refusals and bugs ---


@pytest.mark.process
def test_a_refused_login_stays_one(
    tmp_path: Path, projectors: Projectors, caplog: pytest.LogCaptureFixture
) -> None:
    """After the first attempt pymongo says only that no server answers."""
    model = Model()
    model.close_interval()
    with new_server(tmp_path / "mongo", options=["--auth"]) as server:
        uri = server.uri.replace("://", "://joe:hunter2@")
        projector = projectors(NodeSource(model), uri, "ledger", timeout_ms=300)
        projector.start()
        eventually(lambda: projector._retry_s >= 0.8, "several attempts")
        assert projector.state == "refused"
        (error,) = lines(caplog, logging.WARNING)
        assert "correct user, password" in error
        assert "hunter2" not in error


def test_a_refused_document_is_loud_and_nothing_is_skipped(
    client: Any, server: Any, name: str, projectors: Projectors, caplog: pytest.LogCaptureFixture
) -> None:
    client[name]["rewards"].create_index("kind", unique=True)
    model = Model()
    model.close_interval()
    now_s = [0.0]
    source = NodeSource(model)
    projector = projectors(source, server.uri, name, monotonic_s=lambda: now_s[0])
    projector.start()
    eventually(lambda: projector.state == "refused", "the refusal is noticed")
    time.sleep(0.5)  # more attempts
    (error,) = lines(caplog, logging.ERROR)
    assert "refuses: rewards 'w" in error
    assert "code 11000" in error
    assert source.acknowledged == []
    now_s[0] = 61.0
    eventually(lambda: len(lines(caplog, logging.ERROR)) == 2, "the operator is reminded")

    client[name]["rewards"].drop_index("kind_1")
    eventually(lambda: caught_up(model), "everything is projected")
    assert stored(client[name]) == model.documents()


@pytest.mark.parametrize("method", ["pull", "written", "applied_index", "projected_index"])
def test_any_other_exception_is_a_bug_and_stops_the_node(
    server: Any, name: str, projectors: Projectors, method: str
) -> None:
    model = Model()
    model.close_interval()
    source = NodeSource(model)

    def fail(*_: object) -> None:
        raise ZeroDivisionError("a bug")

    setattr(source, method, fail)
    projector = projectors(source, server.uri, name)
    projector.start()
    eventually(lambda: projectors.fatal, "the bug is reported")
    (thread, problem) = projectors.fatal.pop()
    assert thread == "projector"
    assert isinstance(problem, ZeroDivisionError)

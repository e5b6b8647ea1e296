"""Rolling upgrades of a user's machine."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, field, make_dataclass
from decimal import Decimal
from types import SimpleNamespace
from typing import Any
from uuid import UUID, uuid4

import pytest

from super_node.raft import NotAppliedError, RaftClient, StateMachine, StorageError
from super_node.raft.node import report_of
from tests.raft.adapter.support import PATIENT_S, Nodes, Notes, read, wait_for_snapshot, write
from tests.support.waiting import eventually

QUICK = {"digest_interval_s": 1, "ping_interval_ms": 100}


def release(*, is_new: bool, version: int = 1, more_fields: tuple[Any, ...] = ()) -> SimpleNamespace:
    """Return the classes of a guest list. The new release adds a command, and a field to each other class."""
    add = make_dataclass("Add", [("name", str), *[("note", str, "")] * is_new, *more_fields])
    guest = make_dataclass("Guest", [("name", str), *[("added_ms", int, 0)] * is_new])

    @dataclass
    class Clear:
        pass

    class Guests(StateMachine[add | Clear if is_new else add, None, list[guest]], version=version):
        def __init__(self) -> None:
            self.guests: list[Any] = []

        def apply(self, command: Any) -> int:
            if isinstance(command, Clear):
                self.guests.clear()
            else:
                self.guests.append(guest(command.name, *[self.log_time_ms] * is_new))
            return len(self.guests)

        def query(self, question: None) -> Any:
            return self.guests

        def snapshot(self) -> Any:
            return self.guests

        def restore(self, state: Any) -> None:
            self.guests = state

    return SimpleNamespace(Add=add, Clear=Clear, Guests=Guests)


OLD = release(is_new=False)
NEW = release(is_new=True)


class Second(Notes, version=2):
    """Its state has another shape than that of Notes, which it also reads."""

    def upgrade(self, version: int) -> None:
        self.notes.append(f"version {version}")

    def snapshot(self) -> Any:
        return {"notes": self.notes}

    def restore(self, state: Any) -> None:
        self.notes = state["notes"] if isinstance(state, dict) else state


class Third(Second, version=3):
    pass


def restart(nodes: Nodes, node_id: int, new_machine: Callable[[], StateMachine]) -> None:
    nodes.stop(node_id)
    nodes.start(node_id, new_machine())


def wait_for_agreement(nodes: Nodes, node_ids: tuple[int, ...]) -> None:
    """Wait until these nodes have compared a state that includes every write so far."""
    read(nodes[node_ids[0]])
    index = eventually(lambda: max(node.status().commit_index for node in nodes.running.values()))
    eventually(lambda: all(nodes[node_id].status().last_digest_index >= index for node_id in node_ids))
    assert [node.exit_code for node in nodes.running.values()] == [0] * len(nodes.running)


@pytest.mark.slow
@pytest.mark.parametrize("snapshot_every_entries", [2, 1000])
def test_a_new_field_and_a_new_command_need_no_recipe(nodes: Nodes, snapshot_every_entries: int) -> None:
    nodes.sections = {"raft": QUICK, "storage": {"snapshot_every_entries": snapshot_every_entries}}
    nodes.start_all(OLD.Guests)
    old_client = nodes.client(OLD.Guests)
    new_client = nodes.client(NEW.Guests)
    write(old_client, OLD.Add("a"))

    restart(nodes, 1, NEW.Guests)
    assert write(new_client, NEW.Add("b")) == 2  # the new field has its default
    wait_for_agreement(nodes, (2, 3))
    restart(nodes, 2, NEW.Guests)
    assert write(nodes[2], NEW.Add("c")) == 3
    for leader_id in (1, 3):
        eventually(lambda: nodes[2].transfer_leadership(leader_id).exception() is None)  # noqa: B023
        for caller in (new_client, nodes[2]):
            for command in (NEW.Add("d", note="new"), NEW.Clear()):
                error = eventually(lambda: not_applied(caller.propose(command, timeout=0.2)))  # noqa: B023
                assert "all members" in str(error)
    assert [report_of(node).is_ahead for node in map(nodes.__getitem__, (1, 2, 3))] == [True, True, False]

    waiting = new_client.propose(NEW.Add("d", note="new"), timeout=PATIENT_S)
    restart(nodes, 3, NEW.Guests)
    assert waiting.result() == 4
    wait_for_agreement(nodes, (1, 2, 3))
    assert [bool(guest.added_ms) for guest in read(nodes[1])] == [False, False, False, True]
    assert [guest.name for guest in read(old_client)] == ["a", "b", "c", "d"]

    nodes.stop(1)
    with pytest.raises(StorageError, match=r"Guests lacks Add\.note, .*Clear, Guest\.added_ms"):
        nodes.start(1, OLD.Guests())
    assert read(nodes.start(1, NEW.Guests())) == read(nodes[2])


def not_applied(future: Any) -> BaseException | None:
    error = future.exception()
    assert error is not None, "the command was applied"
    return error if isinstance(error, NotAppliedError) else None


@pytest.mark.slow
def test_upgrade_runs_at_one_index_once_all_members_have_the_version(nodes: Nodes) -> None:
    nodes.sections["raft"] = QUICK
    nodes.start_all()
    restart(nodes, 1, Second)
    write(nodes[1], "a")
    wait_for_agreement(nodes, (2, 3))
    restart(nodes, 1, Notes)  # a rollback, while no upgrade is in force
    restart(nodes, 1, Third)
    restart(nodes, 2, Second)
    write(nodes[2], "b")
    assert read(nodes[1]) == ["a", "b"]

    restart(nodes, 3, Second)
    eventually(lambda: read(nodes[3]) == ["a", "b", "version 2"])
    wait_for_agreement(nodes, (2, 3))
    assert [report_of(nodes[1]).machine_version, report_of(nodes[1]).cluster_version] == [3, 2]
    assert read(nodes[1]) == read(nodes[2]) == ["a", "b", "version 2"]


class TypedNotes(StateMachine[str | Decimal, None, list[Any] | tuple[Any, ...]]):
    """Notes with types, none of which has a name. Its snapshot is not plain data."""

    def __init__(self) -> None:
        self.notes: list[Any] = []

    def apply(self, command: str | Decimal) -> int:
        self.notes.append(command)
        return len(self.notes)

    def query(self, question: None) -> list[Any]:
        return self.notes

    def snapshot(self) -> tuple[Any, ...]:
        return tuple(self.notes)

    def restore(self, state: list[Any] | tuple[Any, ...]) -> None:
        self.notes = list(state)


@pytest.mark.slow
def test_a_typed_value_waits_until_all_members_have_types(nodes: Nodes) -> None:
    nodes.sections["raft"] = QUICK
    nodes.start_all()
    restart(nodes, 3, TypedNotes)
    with RaftClient(settings=nodes.settings(), machine=TypedNotes) as client:
        for leader in (1, 3):
            eventually(lambda leader=leader: not nodes[1].transfer_leadership(leader).exception())
            for caller in (client, nodes[3]):
                assert isinstance(caller.propose(Decimal(1), timeout=0.5).exception(), NotAppliedError)
                caller.propose("plain", timeout=PATIENT_S).result()

        restart(nodes, 1, TypedNotes)
        restart(nodes, 2, TypedNotes)
        client.propose(Decimal(2), timeout=PATIENT_S).result()
    assert [read(node) for node in nodes.running.values()] == [["plain"] * 4 + [Decimal(2)]] * 3


@pytest.mark.slow
def test_code_without_types_refuses_a_typed_snapshot(nodes: Nodes) -> None:
    nodes.sections["storage"] = {"snapshot_every_entries": 1}
    nodes.start_all()
    restart(nodes, 3, TypedNotes)
    write(nodes[3], "note")
    wait_for_snapshot(nodes[3])
    with pytest.raises(StorageError, match="has no types"):
        restart(nodes, 3, Notes)
    assert read(nodes.start(3, TypedNotes())) == ["note"]


@pytest.mark.slow
def test_a_new_cluster_runs_every_upgrade_before_its_first_command(nodes: Nodes) -> None:
    for node_id in (1, 2, 3):
        nodes.start(node_id, Third())
    write(nodes[1], "first")
    assert read(nodes[2]) == ["version 2", "version 3", "first"]


@pytest.mark.slow
def test_the_first_commands_after_a_start_keep_their_order(nodes: Nodes) -> None:
    for run in range(2):  # the schema is not in force yet, and then it is not applied yet
        for node_id in (1, 2, 3):
            nodes.start(node_id, OLD.Guests())
        futures = {
            node_id: [node.propose(OLD.Add("a"), timeout=PATIENT_S) for _ in range(100)]
            for node_id, node in nodes.running.items()
        }
        for own in futures.values():
            positions = [future.result() for future in own]
            assert positions == sorted(positions), run
        nodes.stop(1, 2, 3)


@pytest.mark.parametrize("snapshot_every_entries", [1, 1000])
def test_code_that_is_too_old_refuses_to_start(nodes: Nodes, snapshot_every_entries: int) -> None:
    nodes.sections["storage"] = {"snapshot_every_entries": snapshot_every_entries}
    node = nodes.start_alone(Second())
    write(node, "a")
    if snapshot_every_entries == 1:
        wait_for_snapshot(node)
    nodes.stop(1)

    with pytest.raises(StorageError, match=r"Notes has version 1, but .* version 2"):
        nodes.start(1)
    assert read(nodes.start(1, Second())) == ["version 2", "a"]


def test_a_new_member_with_old_code_stops(nodes: Nodes, caplog: pytest.LogCaptureFixture) -> None:
    nodes.start_alone(Second()).add_member(2, "127.0.0.1", nodes.ports[2], timeout=PATIENT_S).result()
    nodes.size = 2
    old = nodes.start(2)
    assert old.wait(PATIENT_S) and old.exit_code == 2
    assert "run the newer code" in caplog.text


def test_a_failed_upgrade_stops_the_node_and_is_repeated(
    nodes: Nodes, caplog: pytest.LogCaptureFixture
) -> None:
    class Faulty(Second):
        def upgrade(self, version: int) -> None:
            raise KeyError("a bug")

    node = nodes.start_alone(Faulty())
    assert node.wait(PATIENT_S) and node.exit_code == 1
    assert "the upgrade to version 2 has failed" in caplog.text
    nodes.stop(1)
    assert read(nodes.start(1, Second())) == ["version 2"]


def test_a_new_field_needs_a_constant_default(nodes: Nodes) -> None:
    write(nodes.start_alone(OLD.Guests()), OLD.Add("a"))
    nodes.stop(1)
    with_random_id = release(is_new=False, more_fields=(("id", UUID, field(default_factory=uuid4)),))
    with pytest.raises(StorageError, match=r"lacks Add\.id: give each new field a default"):
        nodes.start(1, with_random_id.Guests())


def test_not_even_a_higher_version_may_remove_a_field(nodes: Nodes) -> None:
    write(nodes.start_alone(NEW.Guests()), NEW.Add("a", note="still in the log"))
    nodes.stop(1)
    with pytest.raises(StorageError, match=r"lacks Add\.note.* never remove"):
        nodes.start(1, release(is_new=False, version=2).Guests())


def with_count(kind: object, default: object) -> SimpleNamespace:
    return release(is_new=False, more_fields=(("count", kind, default),))


def test_a_field_may_gain_a_type_but_not_lose_one(nodes: Nodes) -> None:
    first = with_count(int, 0)
    write(nodes.start_alone(first.Guests()), first.Add("a", 5))
    nodes.stop(1)
    with pytest.raises(StorageError, match=r"lacks Add\.count:int"):
        nodes.start(1, with_count(Decimal, Decimal(0)).Guests())

    wider = with_count(int | Decimal, 1)  # every stored command has this field, so its default may change
    assert write(nodes.start(1, wider.Guests()), wider.Add("b", Decimal(5))) == 2


@pytest.mark.slow
@pytest.mark.parametrize("snapshot_every_entries", [1, 1000])
def test_an_added_field_keeps_its_default(nodes: Nodes, snapshot_every_entries: int) -> None:
    nodes.sections["storage"] = {"snapshot_every_entries": snapshot_every_entries}
    for code in (OLD, with_count(int, 7), release(is_new=True, more_fields=(("count", int, 7),))):
        node = nodes.start_alone(code.Guests())
        write(node, code.Add("a"))
        if snapshot_every_entries == 1:
            wait_for_snapshot(node)
        nodes.stop(1)

    with pytest.raises(StorageError, match=r"older data lacks Add\.count.* back to 7"):
        nodes.start(1, release(is_new=True, more_fields=(("count", int, 9),)).Guests())


def test_an_upgrade_method_without_a_version_is_reported(
    nodes: Nodes, caplog: pytest.LogCaptureFixture
) -> None:
    class Mistaken(Notes):
        version = 2

        def upgrade(self, version: int) -> None:
            self.notes.append("never")

    assert read(nodes.start_alone(Mistaken())) == []
    assert "class Mistaken(…, version=2)" in caplog.text

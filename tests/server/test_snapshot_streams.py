"""RAFT BACKUP: a node's newest snapshot, byte for byte, on any node, with a leader or without one."""

from __future__ import annotations

import os
from collections.abc import Callable
from pathlib import Path
from typing import Any

import hiredis
import pytest

from super_node.clients.request import ClientRequest
from super_node.node import assembly_of
from super_node.raft.core.state import Role
from super_node.raft.peers.messages import Forward, ForwardReply
from super_node.raft.storage.errors import StorageError
from super_node.raft.storage.snapshots import PIECE_BYTES, SnapshotInfo, SnapshotStore
from super_node.server.snapshot_streams import FORGET_MS, MAX_OPEN, SnapshotStreams
from tests.raft.worker.conftest import every_node_ends  # noqa: F401
from tests.raft.worker.runtime_support import Waiter
from tests.server.product_bench import ProductBench
from tests.support.nodes import Nodes, through

Ask = Callable[..., Any]


def take(store: SnapshotStore, index: int, size: int = 1000) -> SnapshotInfo:
    writer = store.writer(index, 3, b"configuration")
    for start in range(0, size, 100_000):
        writer.write(os.urandom(min(100_000, size - start)))
    return writer.commit()


def decoded(answer: bytes | None) -> Any:
    assert answer is not None
    reader = hiredis.Reader()
    reader.feed(answer)
    return reader.gets()


def words_of(words: tuple[str | int, ...]) -> list[bytes]:
    return [b"RAFT", b"BACKUP", *(str(word).encode() for word in words)]


@pytest.fixture
def store(tmp_path: Path) -> SnapshotStore:
    return SnapshotStore.open(tmp_path, "bench")


@pytest.fixture
def bench(store: SnapshotStore) -> ProductBench:
    """Return a node that streams the snapshots of `store`."""
    made = ProductBench()
    streams = SnapshotStreams(store)
    made.application.snapshot_streams = streams
    made.application.executors[SnapshotStreams] = streams
    return made


@pytest.fixture
def ask(bench: ProductBench) -> Ask:
    """ask(words…, now=ms): the decoded reply to RAFT BACKUP."""

    def ask(*words: str | int, now: float = 0.0) -> Any:
        waiter = Waiter(lambda done: ClientRequest([words_of(words)], True, 2, done))
        bench.application.execute(waiter.request, now)
        return decoded(waiter.answer)

    return ask


def read_all(ask: Ask, index: int) -> bytes:
    content = b""
    while piece := ask("READ", index, len(content)):
        content += piece
    return content


def open_files(of: Path) -> int:
    """How many descriptors this process has on files in that directory, removed ones too."""
    count = 0
    for fd in Path("/proc/self/fd").iterdir():
        try:
            count += str(fd.readlink()).startswith(f"{of}/")
        except FileNotFoundError:
            continue
    return count


def test_the_file_comes_byte_for_byte_in_pieces(store: SnapshotStore, ask: Ask, tmp_path: Path) -> None:
    info = take(store, 7, size=3 * PIECE_BYTES)
    assert ask("OPEN") == [7, 3, info.bytes]
    assert len(ask("READ", 7, 0)) == PIECE_BYTES
    assert ask("READ", 7, info.bytes) == ask("READ", 7, 10**17) == b""
    assert read_all(ask, 7) == info.path.read_bytes()
    assert ask("CLOSE", 7) == b"OK"
    assert open_files(tmp_path) == 0


def test_it_stays_readable_when_it_is_pruned(store: SnapshotStore, ask: Ask) -> None:
    content = take(store, 1).path.read_bytes()
    ask("OPEN")
    for index in (2, 3, 4):
        take(store, index)
    store.prune()
    assert not (store._directory / "snapshot-0000000000000001.snap").exists()
    assert read_all(ask, 1) == content
    assert ask("OPEN")[0] == 4


def test_what_a_follower_is_sent_and_a_backup_do_not_get_in_each_others_way(
    store: SnapshotStore, ask: Ask
) -> None:
    info = take(store, 1)
    ask("OPEN")
    reader = store.reader(info)
    for index in (2, 3):
        take(store, index)
    store.prune()
    reader.close()
    assert isinstance(ask("READ", 1, 0), bytes)


def test_two_clients_may_read_one_snapshot(store: SnapshotStore, ask: Ask, tmp_path: Path) -> None:
    take(store, 5)
    assert ask("OPEN") == ask("OPEN")
    assert open_files(tmp_path) == 1
    ask("CLOSE", 5)
    assert isinstance(ask("READ", 5, 0), bytes)
    ask("CLOSE", 5)
    assert open_files(tmp_path) == 0
    assert "no backup of entry 5" in str(ask("READ", 5, 0))


def test_at_most_four_are_open(store: SnapshotStore, ask: Ask, tmp_path: Path) -> None:
    """Each holds the space of its file, pruned or not."""
    for index in range(1, MAX_OPEN + 1):
        take(store, index)
        assert ask("OPEN")[0] == index
    take(store, 9)
    assert str(ask("OPEN")).startswith("BUSY")
    assert open_files(tmp_path) == MAX_OPEN
    ask("CLOSE", 2)
    assert ask("OPEN")[0] == 9


def test_a_silent_client_is_forgotten_after_a_minute(
    store: SnapshotStore, bench: ProductBench, ask: Ask, tmp_path: Path
) -> None:
    take(store, 5)
    ask("OPEN", now=0)
    bench.application.snapshot_streams.expire(FORGET_MS - 1)
    assert isinstance(ask("READ", 5, 0, now=FORGET_MS - 1), bytes)
    bench.application.snapshot_streams.expire(2 * FORGET_MS - 2)
    assert open_files(tmp_path) == 1, "each read puts it off"
    bench.application.snapshot_streams.expire(2 * FORGET_MS)
    assert open_files(tmp_path) == 0
    assert "no backup of entry 5 is open" in str(ask("READ", 5, 0))


def test_the_forgotten_make_room(store: SnapshotStore, ask: Ask) -> None:
    for index in range(1, MAX_OPEN + 2):
        take(store, index)
        assert ask("OPEN", now=index * FORGET_MS)[0] == index


@pytest.mark.parametrize(
    ("words", "error"),
    [
        (("OPEN",), "no snapshot yet"),
        (("READ", 5, 0), "no backup of entry 5"),
        (("CLOSE", 5), "no backup of entry 5"),
        (("READ", "x", 0), "not an integer"),
        (("READ", 5, -1), "not an integer"),
        (("READ", 5, "9" * 19), "not an integer"),
        (("READ", 5), "ERR use RAFT BACKUP"),
        (("OPEN", 5), "ERR use RAFT BACKUP"),
        (("CLOSE",), "ERR use RAFT BACKUP"),
        (("DANCE",), "ERR use RAFT BACKUP"),
    ],
)
def test_what_cannot_be_is_told(ask: Ask, words: tuple[str | int, ...], error: str) -> None:
    answer = ask(*words)
    assert isinstance(answer, hiredis.ReplyError)
    assert error in str(answer)


def test_a_disk_that_fails_stops_the_node(store: SnapshotStore, ask: Ask) -> None:
    info = take(store, 5)
    info.path.unlink()
    with pytest.raises(StorageError, match="snapshot-0000000000000005"):
        ask("OPEN")


# --- through the router -----------------------------------------------------------------------------------


def local(bench: ProductBench, *words: str | int) -> Any:
    """Sent as a handler sends it: alone, counted as a write; answered within one turn."""
    waiter = Waiter(lambda done: ClientRequest([words_of(words)], True, 2, done))
    assert bench.router.requests.submit(waiter.request)
    bench.turn()
    return decoded(waiter.answer)


@pytest.mark.parametrize("role", ["nobody leads", "follower", "leader"])
def test_each_node_answers_for_itself_whoever_leads(
    bench: ProductBench, store: SnapshotStore, role: str
) -> None:
    info = take(store, 5)
    if role == "follower":
        bench.follow(2, term=1)
    elif role == "leader":
        bench.lead()
    assert local(bench, "OPEN") == [5, 3, info.bytes]
    assert local(bench, "READ", 5, 0) == info.path.read_bytes()[:PIECE_BYTES]
    assert local(bench, "CLOSE", 5) == b"OK"
    assert "BACKUP" not in str(bench.logged())
    assert bench.network.take(Forward) == []


def test_a_peer_cannot_ask_for_it(bench: ProductBench, store: SnapshotStore) -> None:
    """It never comes from this release; and must not come into the log."""
    take(store, 5)
    bench.lead()
    assert bench.state.role is Role.LEADER
    bench.turn((2, Forward(7, 2, [[b"RAFT", b"BACKUP", b"OPEN"]])))
    (reply,) = bench.network.take(ForwardReply, 2)
    assert reply.error is not None
    assert "does not know a command" in reply.error
    assert "BACKUP" not in str(bench.logged())


def test_the_node_forgets_silent_clients(bench: ProductBench, store: SnapshotStore, tmp_path: Path) -> None:
    take(store, 5)
    local(bench, "OPEN")
    bench.turn(after_ms=FORGET_MS + 10)
    assert open_files(tmp_path) == 0


@pytest.mark.slow
def test_a_node_that_stops_closes_the_snapshots_that_clients_read(tmp_path: Path) -> None:
    nodes = Nodes(tmp_path, 1)
    nodes.start()
    try:
        through(nodes.leader(), ("RAFT", "SNAPSHOT"), ("RAFT", "BACKUP", "OPEN"))
        streams = assembly_of(nodes.leader()).application.snapshot_streams
        assert len(streams.open) == 1
    finally:
        nodes.stop()
    assert not streams.open
    assert open_files(tmp_path) == 0

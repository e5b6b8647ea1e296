"""A process that replicates a table of rows, or calls one: with this project, with PySyncObj or with etcd.

    python machine_program.py KIND ID DIRECTORY PORT PORT PORT

Each line on standard input is a JSON list: a method of Requests and its arguments. Its result is printed.
The program imports nothing from bench/, because the checkout would then hide an installed super node.
"""

from __future__ import annotations

import asyncio
import json
import logging
import sys
import threading
import time
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from itertools import count
from pathlib import Path
from queue import Empty, SimpleQueue
from typing import Any, NamedTuple

KEYS = 1000  # that the loads write and read
IN_FLIGHT = 1000
LOST_S = 10.0  # how long the outcome of one of those writes may take
WATCHES = 1000
NOTE_BYTES = 16  # of an ordinary row
BATCH_ROWS = 250  # so that apply() takes about a millisecond
BATCH_BYTES = 1_000_000  # just below limits.max_request_bytes
WRITER_KEYS = 100  # negative ones, so that the steady writer replaces no row of a large state

PLAIN = "plain"
TYPED = "typed"
CLIENT = "client"  # after PLAIN or TYPED and a space: a RaftClient instead of a node
ETCD = "etcd"
PYSYNCOBJ_SETTINGS: dict[str, dict[str, Any]] = {
    "unbatched": {"appendEntriesUseBatch": False},
    "batched": {"autoTickPeriod": 0.001, "appendEntriesPeriod": 0.002},
}


@dataclass
class Row:
    id: int
    name: str
    note: str
    balance: int
    active: bool


@dataclass
class Batch:
    rows: list[Row]


@dataclass
class Table:
    rows: dict[int, Row] = field(default_factory=dict)


class Status(NamedTuple):
    """What the harness reads of a node. PySyncObj has only the first three fields."""

    leads: bool
    term: int
    rows: int
    commit_index: int = 0
    applied_index: int = 0
    first_log_index: int = 0
    last_log_index: int = 0
    snapshot_index: int = 0
    last_digest_index: int = 0
    snapshotting: bool = False


# --- the systems ------------------------------------------------------------------------------------------


class System:
    """The calls of the loads. A command is a row or a batch. A client has only some of the methods."""

    passing_errors: tuple[type[Exception], ...] = ()  # after which a write can be repeated

    def row(self, key: int, note_bytes: int = NOTE_BYTES) -> Any:
        note = str(key).ljust(note_bytes, "x")
        return {"id": key, "name": f"user-{key}", "note": note, "balance": key * 7, "active": key % 2 == 0}

    def batch(self, rows: list[Any]) -> Any:
        return rows

    def write(self, command: Any) -> None:
        """Return once the write is acknowledged."""
        raise NotImplementedError

    def read(self, key: int) -> Any:
        """Return a row, by a linearizable read."""
        raise NotImplementedError

    def begin_write(self, command: Any, on_outcome: Callable[[bool], object]) -> None:
        """Return at once. Call `on_outcome` with whether the write was acknowledged."""
        raise NotImplementedError

    async def write_in_task(self, command: Any) -> None:
        loop = asyncio.get_running_loop()
        outcome: asyncio.Future[bool] = loop.create_future()
        self.begin_write(command, lambda is_done: loop.call_soon_threadsafe(outcome.set_result, is_done))
        if not await outcome:
            raise RuntimeError("a write has failed")

    def watch(self, key: int, seen: Any) -> Any:
        """Return a future that ends when the row differs from `seen`."""
        raise NotImplementedError

    def status(self) -> Status:
        raise NotImplementedError


def plain_machine() -> Any:
    """Return a StateMachine class. The import is here, so that other systems' processes do not load it."""
    from super_node import StateMachine

    class PlainRows(StateMachine):
        def __init__(self) -> None:
            self.rows: dict[int, Any] = {}

        def apply(self, command: Any) -> None:
            if isinstance(command, dict):
                self.rows[command["id"]] = command
                return
            for row in command:
                self.rows[row["id"]] = row

        def query(self, question: Any) -> Any:
            return self.rows.get(question)

        def snapshot(self) -> Any:
            return self.rows

        def restore(self, state: Any) -> None:
            self.rows = state

    return PlainRows


def typed_machine() -> Any:
    """Return the same StateMachine class with types."""
    from super_node import StateMachine

    class TypedRows(StateMachine[Row | Batch, int, Table]):
        def __init__(self) -> None:
            self.rows: dict[int, Row] = {}

        def apply(self, command: Row | Batch) -> None:
            if isinstance(command, Row):
                self.rows[command.id] = command
                return
            for row in command.rows:
                self.rows[row.id] = row

        def query(self, question: int) -> Row | None:
            return self.rows.get(question)

        def snapshot(self) -> Table:
            return Table(self.rows)

        def restore(self, state: Table) -> None:
            self.rows = state.rows

    return TypedRows


class SuperNode(System):
    """A RaftNode or a RaftClient, with the config.yaml in `directory`."""

    def __init__(self, kind: str, node_id: int, directory: Path) -> None:
        from super_node import IndeterminateError, NotAppliedError, RaftClient, RaftNode, load_settings

        self.passing_errors = (IndeterminateError, NotAppliedError)
        self._is_typed = kind.startswith(TYPED)
        self._caller: Any
        settings = load_settings(directory / "config.yaml", {})
        machine_class = typed_machine() if self._is_typed else plain_machine()
        if kind.endswith(CLIENT):
            self._caller = RaftClient(settings=settings, machine=machine_class)
        else:
            self._machine = machine_class()
            self._caller = RaftNode(node_id, settings=settings, machine=self._machine)
            self._caller.start()

    def row(self, key: int, note_bytes: int = NOTE_BYTES) -> Any:
        fields = super().row(key, note_bytes)
        return Row(**fields) if self._is_typed else fields

    def batch(self, rows: list[Any]) -> Any:
        return Batch(rows) if self._is_typed else rows

    def write(self, command: Any) -> None:
        self._caller.propose(command).result()

    def read(self, key: int) -> Any:
        return self._caller.query(key).result()

    def begin_write(self, command: Any, on_outcome: Callable[[bool], object]) -> None:
        self._caller.propose(command).add_done_callback(lambda done: on_outcome(not done.exception()))

    async def write_in_task(self, command: Any) -> None:
        await self._caller.propose(command)

    def watch(self, key: int, seen: Any) -> Any:
        return self._caller.watch(key, seen=seen)

    def status(self) -> Status:
        status = self._caller.status()
        others = {name: getattr(status, name) for name in Status._field_defaults}
        return Status(status.role == "leader", status.term, len(self._machine.rows), **others)


class PySyncObj(System):
    """A node of PySyncObj. Its reads go through its log, because a local read could be stale."""

    def __init__(self, settings: str, node_id: int, directory: Path, ports: Sequence[int]) -> None:
        import pysyncobj  # type: ignore[import-not-found]

        class Rows(pysyncobj.SyncObj):  # type: ignore[misc]
            def __init__(self) -> None:
                addresses = [f"127.0.0.1:{port}" for port in ports]
                own_address = addresses.pop(node_id - 1)
                configuration = pysyncobj.SyncObjConf(
                    journalFile=str(directory / f"journal-{node_id}"),
                    fullDumpFile=str(directory / f"dump-{node_id}"),
                    connectionRetryTime=0.1,  # the default of 5 s would delay each start
                    **PYSYNCOBJ_SETTINGS[settings],
                )
                super().__init__(own_address, addresses, configuration)
                self.rows: dict[int, Any] = {}

            @pysyncobj.replicated  # type: ignore[untyped-decorator]
            def put(self, command: Any) -> None:
                if isinstance(command, dict):
                    self.rows[command["id"]] = command
                    return
                for row in command:
                    self.rows[row["id"]] = row

            @pysyncobj.replicated  # type: ignore[untyped-decorator]
            def get(self, key: int) -> Any:
                return self.rows.get(key)

        self.passing_errors = (pysyncobj.SyncObjException,)
        self._table = Rows()

    def write(self, command: Any) -> None:
        self._table.put(command, sync=True, timeout=5)

    def read(self, key: int) -> Any:
        return self._table.get(key, sync=True, timeout=5)

    def begin_write(self, command: Any, on_outcome: Callable[[bool], object]) -> None:
        self._table.put(command, callback=lambda _result, error: on_outcome(not error))

    def status(self) -> Status:
        return Status(bool(self._table._isLeader()), self._table.raftCurrentTerm, len(self._table.rows))


class Etcd(System):
    """A gRPC client of the member at `port`, which stores each row as JSON."""

    def __init__(self, port: int) -> None:
        import msgspec
        import pyetcd  # type: ignore[import-not-found]

        self._json = msgspec.json
        self._client = pyetcd.client(
            "127.0.0.1", port, timeout=5, grpc_options=[("grpc.enable_http_proxy", 0)]
        )

    def write(self, command: Any) -> None:
        self._client.put(str(command["id"]), self._json.encode(command))

    def read(self, key: int) -> Any:
        value, _ = self._client.get(str(key))
        return self._json.decode(value)


# --- the loads --------------------------------------------------------------------------------------------


def write_patiently(system: System, command: Any, is_over: Callable[[], bool]) -> bool:
    """Repeat a write through elections and pauses. Return whether it was acknowledged."""
    while True:
        try:
            system.write(command)
        except system.passing_errors:
            if is_over():
                return False
            time.sleep(0.01)
        else:
            return True


class SteadyWriter(threading.Thread):
    """One caller that writes without a pause. A wait lasts from one acknowledgement to the next."""

    def __init__(self, system: System) -> None:
        super().__init__(daemon=True)
        self.stopping = threading.Event()
        self.writes = 0
        self.longest_wait_s = 0.0
        self._system = system

    def run(self) -> None:
        rows = [self._system.row(-key) for key in range(1, WRITER_KEYS + 1)]
        began = time.monotonic()
        while not self.stopping.is_set():
            self.writes += write_patiently(
                self._system, rows[self.writes % WRITER_KEYS], self.stopping.is_set
            )
            ended = time.monotonic()
            self.longest_wait_s = max(self.longest_wait_s, ended - began)
            began = ended


def rate_of_threads(call: Callable[[int], object], seconds: float, threads: int) -> float:
    """Return the calls a second of threads that each wait for one call at a time. A call gets a key."""
    ready = threading.Barrier(threads)
    times: list[float] = []

    def repeat(thread: int) -> int:
        first_key = thread * KEYS // threads
        ready.wait()
        times.append(time.monotonic())
        calls = 0
        while time.monotonic() < times[0] + seconds:
            call((first_key + calls) % KEYS)
            calls += 1
        return calls

    with ThreadPoolExecutor(threads) as pool:
        return sum(pool.map(repeat, range(threads))) / (time.monotonic() - times[0])


class Requests:
    """What the harness can ask for. A method that takes `seconds` first is a load, and returns its rate."""

    def __init__(self, system: System) -> None:
        self._system = system
        self._rows = [system.row(key) for key in range(KEYS)]
        self._writer = SteadyWriter(system)
        self._watches: list[Any] = []

    def status(self) -> Status:
        return self._system.status()

    def has_row(self, key: int) -> bool:
        try:
            return self._system.read(key) is not None
        except self._system.passing_errors:
            return False

    def write_keys(self) -> None:
        """Write the rows that the loads use, so that every read finds one."""
        with ThreadPoolExecutor(50) as pool:
            list(pool.map(self._system.write, self._rows))

    def writes(self, seconds: float, threads: int) -> float:
        return rate_of_threads(lambda key: self._system.write(self._rows[key]), seconds, threads)

    def large_writes(self, seconds: float, threads: int, note_bytes: int) -> float:
        """Overwrite ten rows, so that the state stays small."""
        rows = [self._system.row(-key, note_bytes) for key in range(1, 11)]
        return rate_of_threads(lambda key: self._system.write(rows[key % len(rows)]), seconds, threads)

    def reads(self, seconds: float, threads: int) -> float:
        return rate_of_threads(self._system.read, seconds, threads)

    def writes_in_flight(self, seconds: float, most: int = sys.maxsize) -> float:
        """Keep IN_FLIGHT writes pending from one thread. The rate is 0 if a write never ends."""
        try:
            return self._keep_in_flight(seconds, most)
        except Empty:  # unbatched PySyncObj can lose a callback
            return 0.0

    def _keep_in_flight(self, seconds: float, most: int) -> float:
        outcomes: SimpleQueue[bool] = SimpleQueue()
        began = time.monotonic()
        for writes in count():
            if writes == most or time.monotonic() > began + seconds:
                break
            if writes >= IN_FLIGHT and not outcomes.get(timeout=LOST_S):
                raise RuntimeError("a write has failed")
            self._system.begin_write(self._rows[writes % KEYS], outcomes.put)

        if not all(outcomes.get(timeout=LOST_S) for _ in range(min(writes, IN_FLIGHT))):
            raise RuntimeError("a write has failed")
        return writes / (time.monotonic() - began)

    def writes_in_tasks(self, seconds: float, tasks: int) -> float:
        async def repeat(first_key: int) -> int:
            writes = 0
            while time.monotonic() < began + seconds:
                await self._system.write_in_task(self._rows[(first_key + writes) % KEYS])
                writes += 1
            return writes

        async def run_tasks() -> int:
            return sum(await asyncio.gather(*(repeat(task * KEYS // tasks) for task in range(tasks))))

        began = time.monotonic()
        return asyncio.run(run_tasks()) / (time.monotonic() - began)

    def begin_watches(self) -> None:
        """Watch WATCHES rows that do not exist yet, and that no load writes."""
        self._watches = [self._system.watch(key, None) for key in range(KEYS, KEYS + WATCHES)]
        self._system.read(0)  # the node has then seen the watches

    def fire_watches(self) -> float:
        """Write all watched rows in one command. Return the milliseconds until the last watch has fired."""
        if any(watch.done() for watch in self._watches):
            raise RuntimeError("a watch has ended without a change")

        command = self._system.batch([self._system.row(key) for key in range(KEYS, KEYS + WATCHES)])
        began = time.monotonic()
        self._system.write(command)
        if not all(watch.result() for watch in self._watches):
            raise RuntimeError("a watch has missed the change")
        return 1000 * (time.monotonic() - began)

    def acknowledged_at(self, patience_s: float) -> float:
        """Return the monotonic time at which a write is acknowledged. A new write begins every 5 ms."""
        outcomes: SimpleQueue[bool] = SimpleQueue()
        deadline = time.monotonic() + patience_s
        next_write = 0.0
        while time.monotonic() < deadline:
            if time.monotonic() >= next_write:
                next_write = time.monotonic() + 0.005
                self._system.begin_write(self._rows[0], outcomes.put)
            time.sleep(0.001)
            while not outcomes.empty():
                if outcomes.get():
                    return time.monotonic()
        raise RuntimeError(f"no write within {patience_s} s")

    def fill(self, first_key: int, end_key: int, note_bytes: int, patience_s: float) -> bool:
        """Write a range of rows, one batch at a time. Return whether that was done in time."""
        deadline = time.monotonic() + patience_s
        step = min(BATCH_ROWS, BATCH_BYTES // note_bytes)
        for start in range(first_key, end_key, step):
            rows = [self._system.row(key, note_bytes) for key in range(start, min(start + step, end_key))]
            write_patiently(self._system, self._system.batch(rows), lambda: time.monotonic() > deadline)
            if time.monotonic() > deadline:
                return False
        return True

    def start_writer(self) -> None:
        self._writer = SteadyWriter(self._system)
        self._writer.start()

    def stop_writer(self) -> tuple[int, float]:
        """Return the steady writer's number of writes, and its longest wait in seconds."""
        if not self._writer.is_alive():
            raise RuntimeError("the steady writer has failed")
        self._writer.stopping.set()
        self._writer.join()
        return self._writer.writes, self._writer.longest_wait_s


def start_system(kind: str, node_id: int, directory: Path, ports: list[int]) -> System:
    if kind in PYSYNCOBJ_SETTINGS:
        return PySyncObj(kind, node_id, directory, ports)
    if kind == ETCD:
        return Etcd(ports[0])
    return SuperNode(kind, node_id, directory)


def main(kind: str, node_id: str, directory: str, *ports: str) -> None:
    logging.basicConfig(level=logging.INFO, format="%(asctime)s %(levelname)s %(message)s")
    requests = Requests(start_system(kind, int(node_id), Path(directory), [int(port) for port in ports]))
    for line in sys.stdin:
        name, *arguments = json.loads(line)
        print(json.dumps(getattr(requests, name)(*arguments)), flush=True)


if __name__ == "__main__":
    main(*sys.argv[1:])

"""One of three nodes that replicate a dictionary, with this project or with PySyncObj: bench/own_machine.py.

    python machine_program.py SYSTEM ID DIRECTORY PORT PORT PORT

Each line on standard input is a JSON list: a function of REQUESTS and its arguments. Its result is printed.
"""

from __future__ import annotations

import json
import sys
import threading
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from itertools import count
from pathlib import Path
from queue import SimpleQueue
from typing import Any, Protocol

KEYS = 1000
VALUE = b"x" * 64
IN_FLIGHT = 1000
PYSYNCOBJ_SETTINGS: dict[str, dict[str, Any]] = {
    "unbatched": {"appendEntriesUseBatch": False},
    "batched": {"autoTickPeriod": 0.001, "appendEntriesPeriod": 0.002},
}


class System(Protocol):
    def leads(self) -> bool: ...

    def write(self, key: int) -> None:
        """Return once the write is acknowledged."""

    def begin_write(self, key: int, outcomes: SimpleQueue[bool]) -> None:
        """Return at once. Put into `outcomes` whether the write was acknowledged."""


def start_super_node(node_id: int, directory: Path, ports: list[int]) -> System:
    from super_node import RaftNode, StateMachine, load_settings

    class Values(StateMachine):
        def __init__(self) -> None:
            self.values: dict[int, bytes] = {}

        def apply(self, command: Any) -> None:
            self.values[command[0]] = command[1]

        def query(self, question: Any) -> bytes | None:
            return self.values.get(question)

        def snapshot(self) -> dict[int, bytes]:
            return self.values

        def restore(self, state: Any) -> None:
            self.values = state

    class Node:
        def leads(self) -> bool:
            return node.is_raft_leader(node_id)

        def write(self, key: int) -> None:
            node.propose([key, VALUE]).result()

        def begin_write(self, key: int, outcomes: SimpleQueue[bool]) -> None:
            node.propose([key, VALUE]).add_done_callback(lambda done: outcomes.put(not done.exception()))

    nodes = [{"id": n, "host": "127.0.0.1", "raft_port": port} for n, port in enumerate(ports, 1)]
    config = directory / f"config-{node_id}.yaml"
    config.write_text(json.dumps({"cluster": {"nodes": nodes}, "storage": {"data_dir": str(directory)}}))
    node = RaftNode(node_id, settings=load_settings(config, {}), machine=Values())
    node.start()
    return Node()


def start_pysyncobj(settings: str, node_id: int, directory: Path, ports: list[int]) -> System:
    import pysyncobj  # type: ignore[import-not-found]

    class Values(pysyncobj.SyncObj):  # type: ignore[misc]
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
            self.values: dict[int, bytes] = {}

        @pysyncobj.replicated  # type: ignore[untyped-decorator]
        def put(self, key: int, value: bytes) -> None:
            self.values[key] = value

    class Node:
        def leads(self) -> bool:
            return bool(values._isLeader())

        def write(self, key: int) -> None:
            values.put(key, VALUE, sync=True, timeout=5)

        def begin_write(self, key: int, outcomes: SimpleQueue[bool]) -> None:
            values.put(key, VALUE, callback=lambda _result, error: outcomes.put(not error))

    values = Values()
    return Node()


def in_threads(system: System, seconds: float, threads: int) -> float:
    """Return the writes a second of threads that each wait for one write at a time."""
    ready = threading.Barrier(threads)
    times: list[float] = []

    def write(_thread: int) -> int:
        ready.wait()
        times.append(time.monotonic())
        writes = 0
        while time.monotonic() < times[0] + seconds:
            system.write(writes % KEYS)
            writes += 1
        return writes

    with ThreadPoolExecutor(threads) as pool:
        return sum(pool.map(write, range(threads))) / (time.monotonic() - times[0])


def in_flight(system: System, seconds: float, most: int = sys.maxsize) -> float:
    """Return the writes a second of one thread that keeps IN_FLIGHT of them pending."""
    outcomes: SimpleQueue[bool] = SimpleQueue()
    began = time.monotonic()
    for writes in count():
        if writes == most or time.monotonic() > began + seconds:
            break
        if writes >= IN_FLIGHT and not outcomes.get():
            raise RuntimeError("a write has failed")
        system.begin_write(writes % KEYS, outcomes)

    if not all(outcomes.get() for _ in range(min(writes, IN_FLIGHT))):
        raise RuntimeError("a write has failed")
    return writes / (time.monotonic() - began)


def acknowledged_at(system: System, seconds: float) -> float:
    """Return the monotonic time at which a write is acknowledged. A new write begins every 5 ms."""
    outcomes: SimpleQueue[bool] = SimpleQueue()
    deadline = time.monotonic() + seconds
    next_write = 0.0
    while time.monotonic() < deadline:
        if time.monotonic() >= next_write:
            next_write = time.monotonic() + 0.005
            system.begin_write(0, outcomes)
        time.sleep(0.001)
        while not outcomes.empty():
            if outcomes.get():
                return time.monotonic()
    raise RuntimeError(f"no write within {seconds} s")


REQUESTS: dict[str, Callable[..., object]] = {
    "leads": lambda system: system.leads(),
    "in_threads": in_threads,
    "in_flight": in_flight,
    "acknowledged_at": acknowledged_at,
}


def main(name: str, node_id: str, directory: str, *ports: str) -> None:
    where = (int(node_id), Path(directory), [int(port) for port in ports])
    system = start_pysyncobj(name, *where) if name in PYSYNCOBJ_SETTINGS else start_super_node(*where)
    for line in sys.stdin:
        request, *arguments = json.loads(line)
        print(json.dumps(REQUESTS[request](system, *arguments)), flush=True)


if __name__ == "__main__":
    main(*sys.argv[1:])

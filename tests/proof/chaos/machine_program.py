"""A user's program with its own StateMachine, for `make chaos MACHINE=1`. It uses only the public API.

It serves a few commands in the Redis protocol at CHAOS_HOST and CHAOS_PORT, so that the harness can use its
ordinary clients and faults:

    GET, SET [NX | IFEQ old], INCR         query() and propose() on this node
    WATCH key seen                         watch(), where `seen` is JSON
    TAGGED tag SET|INCR …                  propose(), and the machine counts how often it applies the tag
    REMOTE GET|WATCH|TAGGED …              the same call on a RaftClient in this process
    APPLIED, FORGET round                  return those counts as JSON; clear them, once for each round
    FILL first end                         propose() that the machine stores this range of rows
    ROWS first end                         the number of all rows, and of the intact ones in this range
    RAFT ADD, REMOVE, TRANSFER             add_member(), remove_member() and transfer_leadership()
    RAFT INFO, RAFT DIGEST, PING           status(); the number of applied commands and a hash of the state

NotAppliedError is sent as CLUSTERDOWN, and IndeterminateError as INDETERMINATE. The program repeats no call.

With CHAOS_SERVE, the process is `super-raft serve` instead of a program with an embedded node. The port is
then a thread beside that command, through which the harness inspects the node and reaches a RaftClient.
"""

from __future__ import annotations

import argparse
import asyncio
import contextlib
import hashlib
import json
import logging
import os
import random
import sys
import threading
import time
from functools import partial
from typing import Any

import hiredis

from super_node import (
    CallFuture,
    IndeterminateError,
    NotAppliedError,
    RaftClient,
    RaftNode,
    StateMachine,
    load_settings,
)
from super_node.raft.cli import serve as serve_command
from super_node.raft.cli.main import run_program
from super_node.raft.node import own_process

log = logging.getLogger("program")

TIMEOUT_S = 2.0
SHORT_TIMEOUT_S = 0.2  # expires during an election, while the command may be anywhere
GRACE_S = 2.5  # a node needs up to two seconds to notice that its worker is blocked
STEP_S = 0.1
WATCH_TIMEOUT_S = 0.5

# What the program logs for the harness to count.
CAUGHT_UP = "a snapshot has replaced an older state"
TRANSFERRED = "transfer_leadership() has succeeded"


def row_of(key: int) -> dict[str, Any]:
    """Return the row of a large state that belongs to `key`."""
    return {"id": key, "name": f"user-{key}", "tag": b"%x" % key, "balance": key / 8, "active": key % 2 == 0}


class Store(StateMachine):
    """Registers and counters, how often each tag was applied, and the rows of a large state."""

    def __init__(self) -> None:
        self.state: dict[str, Any] = {"commands": 0, "values": {}, "applied": {}, "round": 0}
        self.rows: dict[int, dict[str, Any]] = {}

    def apply(self, command: list[str]) -> Any:
        self.state["commands"] += 1
        if command[0] == "TAGGED":
            applied = self.state["applied"]
            applied[command[1]] = applied.get(command[1], 0) + 1
            command = command[2:]

        name, *arguments = command
        if name == "SET":
            return self._set(*arguments)
        if name == "INCR":
            return self._increment(*arguments)
        if name == "FILL":
            return self._fill(*arguments)
        return self._forget(*arguments)

    def _fill(self, first: str, end: str) -> str:
        for key in range(int(first), int(end)):
            self.rows[key] = row_of(key)
        return "OK"

    def _set(self, key: str, value: str, condition: str = "", expected: str | None = None) -> str | None:
        values = self.state["values"]
        if condition and values.get(key) != expected:
            return None
        values[key] = value
        return "OK"

    def _increment(self, key: str) -> int:
        values: dict[str, int] = self.state["values"]
        values[key] = values.get(key, 0) + 1
        return values[key]

    def _forget(self, round_number: str) -> str:
        if int(round_number) > self.state["round"]:
            self.state["round"] = int(round_number)
            self.state["applied"] = {}
        return "OK"

    def query(self, question: list[str]) -> Any:
        if question[0] == "GET":
            return self.state["values"].get(question[1])
        if question[0] == "APPLIED":
            return json.dumps(self.state["applied"])
        if question[0] == "ROWS":
            keys = range(int(question[1]), int(question[2]))
            return [len(self.rows), sum(self.rows.get(key) == row_of(key) for key in keys)]
        text = json.dumps(self.state, sort_keys=True)  # without the rows, whose hash would block the node
        return [self.state["commands"], hashlib.sha256(text.encode()).hexdigest()]

    def snapshot(self) -> Any:
        return [self.state, self.rows]

    def restore(self, state: Any) -> None:
        if self.state["commands"]:
            log.info(CAUGHT_UP)
        self.state, self.rows = state


# --- commands ---------------------------------------------------------------------------------------------


def begin_call(caller: RaftNode | RaftClient, words: list[str]) -> tuple[CallFuture[Any], float]:
    """Make the call for a command of the machine. Return its future and its timeout."""
    if words[0] in ("GET", "APPLIED", "ROWS"):
        return caller.query(words, timeout=TIMEOUT_S), TIMEOUT_S
    if words[0] == "WATCH":
        seen = json.loads(words[2])
        return caller.watch(["GET", words[1]], seen=seen, timeout=WATCH_TIMEOUT_S), WATCH_TIMEOUT_S

    timeout_s = TIMEOUT_S
    if words[0] == "TAGGED":
        timeout_s = random.choice((SHORT_TIMEOUT_S, TIMEOUT_S))
    return caller.propose(words, timeout=timeout_s), timeout_s


async def execute(node: RaftNode, client: RaftClient, words: list[str]) -> Any:
    """Return the result of a command. Raises NotAppliedError and IndeterminateError."""
    if words[0] == "PING":
        return "PONG"
    if words[0] == "CLIENT":  # redis-py introduces itself
        return "OK"
    if words[0] == "RAFT":
        return await execute_raft(node, words[1], words[2:])
    if words[0] == "REMOTE":
        return await result_of(*begin_call(client, words[1:]))
    return await result_of(*begin_call(node, words))


async def execute_raft(node: RaftNode, name: str, arguments: list[str]) -> Any:
    if name == "INFO":
        return info_of(node)
    if name == "DIGEST":
        return await result_of(node.query([name], timeout=TIMEOUT_S))

    node_id = int(arguments[0])
    if name == "ADD":
        await result_of(node.add_member(node_id, arguments[1], int(arguments[2]), timeout=TIMEOUT_S))
    elif name == "REMOVE":
        await result_of(node.remove_member(node_id, timeout=TIMEOUT_S))
    else:
        old_leader = node.status().leader_id
        await result_of(node.transfer_leadership(node_id, timeout=TIMEOUT_S))
        if old_leader not in (None, node_id):
            log.info(TRANSFERRED)
    return "OK"


async def result_of(future: CallFuture[Any], timeout_s: float = TIMEOUT_S) -> Any:
    """Wait for the future, and log an error if it outlasts its timeout.

    It counts steps instead of reading the clock, so that a SIGSTOP costs only one step."""
    waiting = asyncio.ensure_future(future)
    for _ in range(int((timeout_s + GRACE_S) / STEP_S)):
        await asyncio.wait([waiting], timeout=STEP_S)
        if waiting.done():
            return waiting.result()
    log.error("a future has not ended %.1f s after its timeout of %.1f s", GRACE_S, timeout_s)
    return await waiting


def threads_of_node() -> list[str]:
    """Return the threads' names, without the dialer that the RaftClient has for each member."""
    names = [thread.name for thread in threading.enumerate()]
    for name in set(names):
        if name.startswith("raft-dial-"):
            names.remove(name)
    return names


def info_of(node: RaftNode) -> str:
    """Return the lines of RAFT INFO that the harness reads."""
    status = node.status()
    fields = {
        "role": status.role,
        "term": status.term,
        "leader_id": status.leader_id or "",
        "voters": ",".join(map(str, status.voters)),
        "commit_index": status.commit_index,
        "applied_index": status.applied_index,
        "first_log_index": status.first_log_index,
        "last_log_index": status.last_log_index,
        "last_digest_index": status.last_digest_index,
        "threads": ",".join(threads_of_node()),
    }
    return "\n".join(f"{name}:{value}" for name, value in fields.items())


# --- the port ---------------------------------------------------------------------------------------------


def encode(value: Any) -> bytes:
    if value is None:
        return b"$-1\r\n"
    if isinstance(value, int):
        return b":%d\r\n" % value
    if isinstance(value, list):
        return b"*%d\r\n" % len(value) + b"".join(map(encode, value))
    data = value.encode()
    return b"$%d\r\n%b\r\n" % (len(data), data)


async def reply_to(node: RaftNode, client: RaftClient, words: list[str]) -> bytes:
    try:
        return encode(await execute(node, client, words))
    except NotAppliedError as error:
        return f"-CLUSTERDOWN {error}\r\n".encode()
    except IndeterminateError as error:
        return f"-INDETERMINATE {error}\r\n".encode()


async def serve_client(
    node: RaftNode, client: RaftClient, reader: asyncio.StreamReader, writer: asyncio.StreamWriter
) -> None:
    """Answer one connection. asyncio logs any other exception, such as CommandError, as an error."""
    parser = hiredis.Reader(encoding="utf-8")
    with contextlib.closing(writer), contextlib.suppress(ConnectionError):
        while data := await reader.read(65536):
            parser.feed(data)
            while words := parser.gets():
                writer.write(await reply_to(node, client, words))


async def serve(node: RaftNode) -> None:
    while node.status().state in ("new", "starting"):  # a reply to PING means that the node has started
        await asyncio.sleep(0.01)
    host = os.environ["CHAOS_HOST"]
    port = int(os.environ["CHAOS_PORT"])
    client = RaftClient(settings=node.settings, machine=Store)
    client.query(["GET", ""])  # it connects on first use
    server = await asyncio.start_server(partial(serve_client, node, client), host, port)
    await server.serve_forever()


# --- the process ------------------------------------------------------------------------------------------


def configure_logging(node_id: int) -> None:
    """Log in the format of super_node.py, which the harness reads."""
    logging.Formatter.converter = time.gmtime
    line = f"%(asctime)s.%(msecs)03dZ %(levelname)s node-{node_id} %(threadName)s: %(message)s"
    logging.basicConfig(level=logging.INFO, format=line, datefmt="%Y-%m-%dT%H:%M:%S")


def open_port(node: RaftNode) -> None:
    threading.Thread(target=asyncio.run, args=(serve(node),), name="server", daemon=True).start()


def run_served() -> int:
    """Run `super-raft serve` with this program's arguments."""

    def own_process_and_open_port(node: RaftNode) -> None:
        own_process(node)
        open_port(node)

    serve_command.own_process = own_process_and_open_port
    sys.argv[1:1] = ["serve", "__main__:Store"]
    return run_program()


def run_embedded() -> int:
    parser = argparse.ArgumentParser()
    parser.add_argument("--id", type=int, required=True)
    parser.add_argument("--config", required=True)
    options = parser.parse_args()
    configure_logging(options.id)

    node = RaftNode(options.id, settings=load_settings(options.config), machine=Store())
    try:
        node.start()
    except Exception as error:  # noqa: BLE001 - the harness decides whether a fault explains it
        log.critical("cannot start: %s", error)
        return 1

    open_port(node)
    node.wait()
    node.stop()
    return node.exit_code


if __name__ == "__main__":
    sys.exit(run_served() if os.environ.get("CHAOS_SERVE") else run_embedded())

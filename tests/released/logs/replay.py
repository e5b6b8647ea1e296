"""Applies a recorded log to today's state machine, and compares the results with the release's own."""

from __future__ import annotations

import json
from collections.abc import Iterator
from typing import Any

from super_node.machine.machine import Machine
from tests.released.logs.recording import CLUSTER, Log, plain


def differences(log: Log) -> Iterator[str]:
    """Yield each reply, digest and snapshot that differs from the recorded one."""
    machine = Machine(CLUSTER)
    if log.outbox_bytes:
        machine.ledger.outbox.max_bytes = log.outbox_bytes

    for entry in log.entries:
        commands = [[word.encode("latin-1") for word in command] for command in entry.commands]
        where = f"line {entry.line}, {' '.join(entry.commands[0])!a:.100}"
        if entry.is_read:
            replies = [plain(machine.read(commands[0], entry.at_ms))]
            is_same = has_fields(json.loads(replies[0][1:]), json.loads(entry.replies[0][1:]))
        else:
            index = machine.applied_index + 1
            replies = plain(machine.apply_commands(index, entry.term, entry.at_ms, commands))
            is_same = replies == entry.replies

        if not is_same:
            yield f"{where}: the reply was {entry.replies}, and is {replies}"
        if entry.digest and machine.digest() != entry.digest:
            yield f"{where}: the digest differs"

    if Machine.load(CLUSTER, [log.snapshot.encode("latin-1")]).digest() != log.entries[-1].digest:
        yield "the release's snapshot loads with another digest"


def has_fields(now: Any, recorded: Any) -> bool:
    """Return whether a reply has all recorded values. A read that is not logged may gain fields."""
    if isinstance(now, dict) and isinstance(recorded, dict):
        return all(name in now and has_fields(now[name], value) for name, value in recorded.items())
    if isinstance(now, list) and isinstance(recorded, list):
        return len(now) == len(recorded) and all(map(has_fields, now, recorded, strict=True))
    return now == recorded

"""Targets: what the log's entries and a snapshot's content do to the machine."""

from __future__ import annotations

import hashlib
from collections.abc import Iterator

import bson
import hiredis
import msgspec

from super_node.clients.loggable import may_be_logged
from super_node.clients.resp import encode_reply
from super_node.commands import Reply
from super_node.database.documents import row_document
from super_node.ledger.points.policy import Policy
from super_node.ledger.projection import next_batch
from super_node.machine import prerelease
from super_node.machine.machine import Machine
from super_node.machine.transactions import decode_transaction, encode_transaction
from super_node.raft.application.batch import (
    BatchFormatError,
    decode_batch,
    decode_commands,
    encode_batch,
    encode_commands,
)
from super_node.raft.application.replicated import DIGEST
from super_node.raft.application.sessions import pack, unpack
from super_node.raft.storage.errors import SnapshotFormatError
from super_node.runtime.rules import OLDEST_RUNNING
from tests.proof.fuzz import samples
from tests.proof.fuzz.mutation import WORDS
from tests.proof.fuzz.target import Feed, FuzzFailure, Target, check
from tests.released.kept import CLUSTER, state_of_74e8c6b
from tests.support.documents import interval_document


def batch(data: bytes) -> None:
    """The data of a COMMANDS entry."""
    decoded = decode_batch(data)
    check(decode_batch(encode_batch(decoded.at_ms, decoded.commands)) == decoded, "comes back changed")


def commands_of_a_node_session(data: bytes) -> None:
    """The commands inside a ~ONCE."""
    decoded = decode_commands(data)
    check(decode_commands(encode_commands(decoded)) == decoded, "comes back changed")


def transaction(data: bytes) -> None:
    """The data of an ~EXEC."""
    decoded = decode_transaction(data)
    again = decode_transaction(encode_transaction(decoded.watched, decoded.commands))
    check(again == decoded, "comes back changed")


def policy(data: bytes) -> None:
    """A policy inside ~TERM and ~OPEN."""
    decoded = Policy.decode(data)
    check(Policy.decode(decoded.encode()) == decoded, "comes back changed")


# --- commands -------------------------------------------------------------------------------------------

VOCABULARY = (
    *WORDS,
    *(
        b"b",
        b"n",
        b"f2",
        b"c1",
        b"s",
        b"2",
        b"10",
        b"~1.run.1",
        b"XX",
        b"GT",
        b"LT",
        b"PX",
        b"EXAT",
        b"PXAT",
        b"GET",
    ),
    *(b"KEEPTTL", b"PERSIST", b"IFEQ", b"TYPE", b"STATE", b"active", b"ASYNC", b"ALWAYS", b"1700000000005"),
    *(samples.POLICY, samples.MEMBERS, b"1700000002000", b"100", b"node-2"),
    *(samples.BUDGET, samples.FINDINGS, b"FOUND", b"web", b"OFF", b"STATUS", b"TEXT", b"WITHIN", b"CERT"),
    *(b"now", b"+1", b"9999-12-31T23:59Z", b"0000-01-01T00:00+19:59", b"http://a", b"tcp://a:0", b"1000000"),
)
_NAMES: tuple[list[bytes], ...] = tuple(spec.name.split() for spec in samples.LOGGED)
_VALID = (*samples.COMMAND_LINES, *samples.SYSTEM)
# An unknown version is fatal. So is a malformed ~DIGEST, which only the Raft itself writes.
_SYSTEM = [words[:1] for words in samples.SYSTEM if words[0] not in (b"~RULES", DIGEST)]


def _words(feed: Feed) -> list[bytes]:
    """One command: a valid use, or a name with words from the vocabulary or of any bytes."""
    first = feed.byte()
    if first < 100:
        words = list(_VALID[first % len(_VALID)])
        if words == [DIGEST]:
            return words
    else:
        names = (*_NAMES, *_SYSTEM)
        words = list(names[(feed.byte() << 8 | first) % len(names)])  # one byte cannot reach all
        if first % 7 == 0:
            words = [word.swapcase() for word in words]
    changes = feed.byte()
    for _ in range(changes & 7):
        choice = feed.byte()
        word = feed.bytes(choice & 15) if choice >= 240 else VOCABULARY[choice % len(VOCABULARY)]
        if changes & 8 and len(words) > 2:
            words[2 + choice % (len(words) - 2)] = word
        else:
            words.append(word)
    return words


def commands(data: bytes) -> None:
    """Entries of any commands on three machines: one live, one that wants no replies, one that is restored
    half-way. Never an exception; the same replies, the same digest."""
    feed = Feed(data)
    live, silent, restored = Machine("test"), Machine("test"), Machine("test")
    at_ms, index = samples.START_MS, 1
    for machine in (live, silent, restored):
        machine.apply_commands(index, 1, at_ms, [[b"~RULES", b"%d" % OLDEST_RUNNING]])
    while feed.more and index < 40:
        index += 1
        control = feed.byte()
        at_ms += (control & 0x1F) ** 3
        entry = [
            words
            for words in (_words(feed) for _ in range(1 + (control >> 6)))
            if words[0][:1] == b"~" or may_be_logged(words)
        ]
        replies = live.apply_commands(index, 1, at_ms, entry)
        check(len(replies) == len(entry), "a command without a reply")
        again = decode_batch(encode_batch(at_ms, entry))
        check(
            silent.apply_commands(index, 1, again.at_ms, again.commands, want_replies=False) == [], "replies"
        )
        check(restored.apply_commands(index, 1, again.at_ms, again.commands) == replies, "other replies")
        for reply in replies:
            _answerable(reply)
        if control & 0x20:
            restored = Machine.load("test", list(restored.dump()))
    digest = live.digest()
    check(digest == silent.digest(), "another digest where no replies are wanted")
    check(digest == restored.digest(), "another digest after a snapshot")
    _project(live)
    live.ledger.events.take()


def _project(machine: Machine) -> None:
    """All that waits for MongoDB becomes documents."""
    if waiting := next_batch(machine.ledger, 1000):
        for document in (
            *map(interval_document, waiting.intervals),
            *(row_document(row)[1] for row in waiting.rows),
        ):
            bson.encode(document)


def _before_findings() -> Machine:
    machine = Machine("test")
    machine.apply_commands(1, 1, samples.START_MS, list(samples.BEFORE_FINDINGS))
    return machine


def _close(machine: Machine, *entry: list[bytes]) -> None:
    """The entry, which closes an interval, is answered; what it leaves can be told, stored and loaded."""
    infos = [[b"FOLLOWER", b"INFO", name] for name in (b"f1", b"web", b"node-2")]
    for reply in machine.apply_commands(2, 1, samples.START_MS + 4000, [*entry, *infos]):
        _answerable(reply)
    _project(machine)
    check(
        Machine.load("test", list(machine.dump())).digest() == machine.digest(),
        "another digest after a snapshot",
    )


def findings(data: bytes) -> None:
    """What a ~CLOSE has after FOUND. Never an exception."""
    _close(_before_findings(), [*samples.SYSTEM[-1][:-1], data])


def terms(data: bytes) -> None:
    """One command of terms, its words between spaces, and an interval that is judged by them. Never an
    exception."""
    words = data.split(b" ")
    entry = [words] if words[0] == b"~BUDGET" or may_be_logged(words) else []
    opening, closing = ([words[0], b"3", *words[2:]] for words in (samples.SYSTEM[4], samples.SYSTEM[-1]))
    _close(_before_findings(), *entry, samples.SYSTEM[-1], opening, closing)


def _answerable(reply: Reply) -> None:
    for protocol in (2, 3):
        reader = hiredis.Reader(protocolError=FuzzFailure)
        reader.feed(encode_reply(reply, protocol))
        check(reader.gets() is not False, f"{reply!r} is no whole answer")
        check(reader.gets() is False, f"{reply!r} is more than one answer")
    check(pack(unpack(pack(reply))) == pack(reply), f"{reply!r} is kept as something else")


def _command_seeds() -> Iterator[bytes]:
    term, opening, closing = (
        len(samples.COMMAND_LINES),
        len(samples.COMMAND_LINES) + 2,
        len(samples.COMMAND_LINES) + 3,
    )
    head = bytes([1, term, 0])
    for start in range(0, len(samples.COMMAND_LINES), 5):
        lines = range(start, min(start + 5, len(samples.COMMAND_LINES)))
        yield head + b"".join(bytes([0x03 + (n % 2 << 5), n, 0]) for n in lines)
        yield head + b"".join(bytes([0xC1, n, 9, 3, n, 1, 200, n, 2, 245, 7, n, 0]) for n in lines)
    joins = b"".join(bytes([1, n, 0]) for n in range(33, 37))
    yield (
        head
        + joins
        + bytes([1, opening, 0, 0x21, 36, 0, 0x1F, closing, 0])
        + bytes([1, 47, 0, 1, 48, 0, 1, 51, 0])
    )
    with_findings = (*samples.BEFORE_FINDINGS, samples.SYSTEM[-1], samples.COMMAND_LINES[-1])
    yield b"".join(bytes([1 + (n % 2 << 5), _VALID.index(words), 0]) for n, words in enumerate(with_findings))
    for rules in (b"", bytes([1, _VALID.index(samples.SYSTEM[-3]), 0])):
        yield (
            head
            + rules
            + b"".join(
                bytes([0x81, 100 + n, n, n % 5, n, n * 3 % 256, n * 7 % 256, 255, 65]) for n in range(30)
            )
        )


# --- snapshots' content ---------------------------------------------------------------------------------


def machine_load(data: bytes) -> None:
    """The stream of a machine: refused, or a machine with the same digest that can be dumped again."""
    loaded = Machine.load("test", [data[: len(data) // 2], data[len(data) // 2 :]])
    again = Machine.load("test", loaded.dump())
    check(again.digest() == loaded.digest(), "another digest after a second snapshot")


def machine_frame(data: bytes) -> None:
    """One frame's content replaced, under a digest that is right: which one, then the content. Whoever can
    write such a file can write any state; it must only not crash."""
    feed = Feed(data)
    changed, number = list(FRAMES), feed.byte()
    changed[number % len(changed)] = feed.rest()
    digest = hashlib.sha256(b"".join(changed)).digest()
    changed.append(msgspec.msgpack.encode(("digest", digest)))
    Machine.load("test", [len(content).to_bytes(4, "little") + content for content in changed])


def prerelease_state(data: bytes) -> None:
    """The state of 74e8c6b: refused, or a machine that can be dumped and loaded."""
    loaded = prerelease.load(CLUSTER, [data[: len(data) // 2], data[len(data) // 2 :]])
    check(Machine.load(CLUSTER, loaded.dump()).digest() == loaded.digest(), "another digest after a snapshot")


def _frames(stream: bytes) -> list[bytes]:
    """The contents of all frames of a machine's stream but the last, which is the digest."""
    found, at = [], 0
    while at < len(stream):
        length = int.from_bytes(stream[at : at + 4], "little")
        found.append(stream[at + 4 : at + 4 + length])
        at += 4 + length
    return found[:-1]


STREAM = b"".join(samples.machine().dump())
FRAMES = _frames(STREAM)

TARGETS = (
    Target(
        "batch",
        batch,
        (BatchFormatError,),
        lambda: [
            encode_batch(samples.START_MS, [list(words) for words in samples.COMMAND_LINES[:9]]),
            encode_batch(0, []),
            encode_batch(2**53, [[b"PING"]]),
        ],
        packed=True,
    ),
    Target(
        "node-session",
        commands_of_a_node_session,
        (BatchFormatError,),
        lambda: [encode_commands([list(words) for words in samples.COMMAND_LINES[:9]]), encode_commands([])],
        packed=True,
    ),
    Target("transaction", transaction, (BatchFormatError,), lambda: [samples.TRANSACTION], packed=True),
    Target("policy", policy, (ValueError,), lambda: [samples.POLICY]),
    Target("commands", commands, (), _command_seeds, max_bytes=512, bytes_per_byte=5000),
    Target("findings", findings, (), lambda: [samples.FINDINGS], packed=True, bytes_per_byte=5000),
    Target("terms", terms, (), lambda: [*samples.TERMS, b"~BUDGET " + samples.BUDGET], bytes_per_byte=5000),
    Target(
        "machine-load",
        machine_load,
        (SnapshotFormatError,),
        lambda: [STREAM, b"".join(Machine("test").dump())],
        max_bytes=len(STREAM) + 256,
        bytes_per_byte=500,
    ),
    Target(
        "prerelease-state",
        prerelease_state,
        (SnapshotFormatError,),
        lambda: [state_of_74e8c6b()],
        max_bytes=len(state_of_74e8c6b()) + 256,
        bytes_per_byte=500,
    ),
    Target(
        "machine-frame",
        machine_frame,
        (SnapshotFormatError,),
        lambda: [bytes([n]) + content for n, content in enumerate(FRAMES)],
        packed=True,
        packed_from=1,
        bytes_per_byte=2000,
    ),
)

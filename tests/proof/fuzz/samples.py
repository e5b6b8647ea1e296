"""Valid values of everything that has a decoder, for the corpora."""

from __future__ import annotations

import msgspec

from super_node.commands import COMMANDS, Kind
from super_node.fleet.messages import FindingsReport
from super_node.ledger.measurement.findings import FindingCode, Findings, pack
from super_node.machine.machine import Machine
from super_node.machine.transactions import encode_transaction
from super_node.raft.application.batch import encode_commands
from super_node.raft.core.configuration import Configuration, Server, encode_configuration
from super_node.raft.core.messages import (
    AppendEntries,
    AppendEntriesResponse,
    Entry,
    EntryKind,
    InstallSnapshot,
    InstallSnapshotResponse,
    ReadIndexRequest,
    ReadIndexResponse,
    RequestVote,
    RequestVoteResponse,
    TimeoutNow,
)
from super_node.raft.peers.messages import DigestReport, Forward, ForwardReply, PeerMessage, Ping, Pong
from super_node.runtime.rules import NEWEST
from super_node.server.relay import Delivered, Published
from tests.raft.core.situations import CONFIGURATION, entries
from tests.support.clock import START_MS

POLICY = (
    b'{"interval_ms":2000,"reward":10,"penalty":5,"ban_threshold":2,"ban_cooldown_s":60,"max_spam":3,'
    b'"follower_version":"1.0","turn_every":1}'
)
MEMBERS = b'[{"id":"node-1","address":"a:1"},{"id":"node-2","address":"a:2"}]'
BUDGET = b'{"away_budget_s":3600,"away_budget_per":"month","away_notice_s":0}'
SEEN = {  # by node and follower
    1: {
        "f1": pack(FindingCode.STATUS, 200, 5, 84),
        "web": pack(FindingCode.SLOW, 200, 7, 900),
        "node-2": pack(FindingCode.PONG, 0, 1, 1),
    },
    2: {"f1": pack(FindingCode.CONNECTED, 0, 9, 3), "web": pack(FindingCode.BAD_CERTIFICATE, 10, 0, 0)},
    3: {"f1": pack(FindingCode.TIMEOUT, 0, 9, 999), "web": pack(FindingCode.NO_ROUTE, 0, 0, 0)},
}
FINDINGS = msgspec.msgpack.encode(Findings.of(["node-2", "f1", "web"], SEEN))

# One or more valid uses of every command that may stand in the log.
USES: tuple[bytes, ...] = (
    b"SET a 1", b"SET a b NX GET", b"SET a b XX EX 10", b"SET a b IFEQ 1 PXAT 1800000000000",
    b"SET a 1 KEEPTTL", b"GET a", b"GETDEL a", b"GETEX a EX 10", b"GETEX a PERSIST", b"MGET a b",
    b"MSET a 1 b 2", b"MSETNX c 1 d 2", b"INCR n", b"DECR n", b"INCRBY n 5",
    b"DECRBY n -9223372036854775807", b"APPEND a xyz", b"STRLEN a", b"DEL a b", b"EXISTS a a", b"TYPE a",
    b"EXPIRE a 10", b"EXPIRE a 10 NX", b"EXPIRE a 5 GT", b"PEXPIRE a 1 XX LT", b"TTL a", b"PTTL a",
    b"PERSIST a", b"SCAN 0 MATCH a* COUNT 5 TYPE string", b"KEYS [a-c]?*", b"DBSIZE", b"FLUSHALL",
    b"FLUSHALL ASYNC", b"ONCE s 1 INCR n", b"ONCE s 2 GET a", b"once s 1 INCR n",
    b"FOLLOWER JOIN f1 1.0 here", b"FOLLOWER JOIN f2 1.0", b"FOLLOWER JOIN f3 2.0",
    b"FOLLOWER REPORT f1 1 data", b"FOLLOWER LEAVE f2", b"FOLLOWER INFO f1", b"FOLLOWER LIST",
    b"FOLLOWER LIST 0 COUNT 2 STATE active", b"FOLLOWER PARDON f1 because", b"REWARD BALANCE f1",
    b"REWARD CLAIM f1 3 c1", b"REWARD CLAIM f1 900 c2", b"REWARD PAYOUT p 0 1", b"REWARD TOP",
    b"REWARD TOP 3", b"REWARD HISTORY f1", b"REWARD HISTORY f1 COUNT 2", b"INTERVAL CURRENT",
    b"INTERVAL SHOW 1",
)  # fmt: skip
TERMS: tuple[bytes, ...] = (
    b"FOLLOWER CHECK web https://a.example:8443/x?y STATUS 200 TEXT ok WITHIN 800 CERT 7",
    b"FOLLOWER CHECK f1 tcp://[2001:db8::1]:22", b"FOLLOWER CHECK f2 OFF", b"FOLLOWER WEIGHT web 3",
    b"FOLLOWER AWAY f2 now 60 disks", b"FOLLOWER AWAY f1 2023-11-30T23:59:30+00:00 60 disks",
    b"FOLLOWER AWAY web +600 5 disks", b"FOLLOWER BACK f2", b"FOLLOWER BACK f1 1701388770",
    b"FOLLOWER RETIRE f2", b"FOLLOWER PARDON f2 returns", b"FOLLOWER INFO web",
)  # fmt: skip
SYSTEM: tuple[list[bytes], ...] = (
    [b"~TERM", b"1", POLICY, MEMBERS],
    [b"~MEMBERS", MEMBERS],
    [b"~OPEN", b"1", b"1700000002000", b"1", POLICY],
    [b"~CLOSE", b"1", b"1", b"0", b"node-1"],
    [b"~OPEN", b"2", b"1700000004000", b"1", POLICY, b"5e" * 16],
    [b"~PIECE", b"2"],
    [b"~PROJECTED", b"3"],
    [b"~EXPIRE"],
    [b"~DIGEST"],
    [b"~RULES", b"%d" % NEWEST],
    [b"~BUDGET", BUDGET],
    [b"~CLOSE", b"2", b"1", b"0", b"node-1", b"FOUND", FINDINGS],
)
COMMAND_LINES: tuple[list[bytes], ...] = tuple(use.split() for use in (*USES, *TERMS))
# Until interval 2 is open, with turns of followers that have terms.
BEFORE_FINDINGS: tuple[list[bytes], ...] = (
    SYSTEM[0], *SYSTEM[-3:-1], *(use.split() for use in USES if b"JOIN" in use),
    *map(bytes.split, TERMS), *SYSTEM[2:5],
)  # fmt: skip
LOGGED = [spec for spec in COMMANDS.values() if spec.kind in (Kind.READ, Kind.WRITE)]

CONFIGURATIONS = (
    Configuration((1,)),
    CONFIGURATION,
    CONFIGURATION.with_learner(Server(4, "host", 1, 2, 3), promote=True),
    CONFIGURATION.without(3),
)
TRANSACTION = encode_transaction(
    [(b"a", 3), (b"q", 99)], [[b"SET", b"a", b"1"], [b"TTL", b"a"], [b"GET", b"a"]]
)


def forward(commands: list[list[bytes]], session: bytes = b"~2.run.1", number: int = 1) -> Forward:
    """What a node passes on."""
    return Forward(7, 3, commands, session, number)


def messages() -> list[PeerMessage]:
    """Every type of message, several of those that have many cases."""
    change = Entry(4, 3, EntryKind.CONFIGURATION, encode_configuration(CONFIGURATIONS[2]))
    return [
        RequestVote(4, 2, 9, 3), RequestVote(4, 2, 9, 3, True), RequestVote(3, 2, 9, 3, False, True),
        RequestVoteResponse(4, True), RequestVoteResponse(4, True, True), RequestVoteResponse(5, False),
        AppendEntries(3, 2, 3, 2, (), 3, 1), AppendEntries(3, 2, 3, 2, entries(4, 3, 3), 4, 2),
        AppendEntries(3, 2, 0, 0, entries(1, 1, 1, 2, 3), 4, 2), AppendEntries(3, 2, 3, 2, (change,), 4, 2),
        AppendEntries(4, 2, 9, 3, entries(10, 4), 0, 0),
        AppendEntriesResponse(3, True, 4, 1), AppendEntriesResponse(3, False, 0, 1, 3, 2, 1),
        ReadIndexRequest(3, 77), ReadIndexResponse(3, 77, 3, True), TimeoutNow(3),
        InstallSnapshot(3, 2, 9, 3, 0, 100, b"piece"), InstallSnapshotResponse(3, 9, 5),
        Ping(1, 2), Pong(1, 2), forward([[b"SET", b"a", b"1"], [b"GET", b"a"]]),
        Forward(8, 2, [[b"RAFT", b"TRANSFER"]]), ForwardReply(7, [b"+OK\r\n"]), ForwardReply(7, [], "BUSY"),
        DigestReport(5, "ab" * 32), DigestReport(5, "?"), DigestReport(5, "", False, "cd" * 32),
        Published(600, [(b"news", b"\x00\xff", False), (b"", b"", True)]), Delivered(600),
        FindingsReport(2, SEEN[1]), FindingsReport(2, {}),
    ]  # fmt: skip


def machine() -> Machine:
    """A machine with something in every part of it."""
    made = Machine("test")
    lines = [
        *SYSTEM[:1],
        *COMMAND_LINES,
        SYSTEM[2],
        [b"FOLLOWER", b"REPORT", b"f1", b"1", b"data"],
        SYSTEM[3],
        *SYSTEM[-3:-1],
        *map(bytes.split, TERMS),
        *SYSTEM[4:],
    ]
    lines += [[b"SET", b"t", b"1", b"EX", b"100"], [b"ONCE", b"s9", b"1", b"MGET", b"a", b"t"]]
    lines.append([b"~ONCE", b"~1.run.1", b"1", encode_commands([[b"SET", b"z", b"1"], [b"GET", b"z"]])])
    for n, words in enumerate(lines, start=1):
        made.apply_commands(n, 1, START_MS + n, [words])
    return made


def msgpack(value: object) -> bytes:
    """A value as it travels."""
    return msgspec.msgpack.encode(value)

"""The golden log: 20,000 mixed commands with fixed times, and in golden.txt marks of what comes of them.

test_golden.py fails if an answer or the state is no longer as recorded. To see all that a change did,
write the answers to a file before the change and after it, and compare the two files:

    python -m tests.machine.golden > answers.txt

Only when behaviour was changed on purpose, record it anew: python -m tests.machine.golden --record
"""

from __future__ import annotations

import random
import sys
from collections.abc import Iterator, Sequence
from itertools import zip_longest
from pathlib import Path
from typing import Any
from zlib import crc32

from super_node.commands import Error, Reply, Simple, lookup
from super_node.database.documents import row_document
from super_node.ledger.projection import next_batch, rewrite_batch
from super_node.machine.machine import Machine
from super_node.machine.transactions import encode_transaction
from super_node.raft.application.batch import encode_commands
from tests.support.documents import interval_document, reward_document

RECORD = Path(__file__).with_name("golden.txt")
Arguments = list[bytes]
LogEntry = tuple[int, int, int, list[Arguments]]  # index, term, time, commands

# --- All that this file knows of the program: adapt it when modules and names change ---


def new_machine() -> Machine:
    return Machine("golden")


def restored(machine: Machine) -> Machine:
    """A new machine, made from a snapshot of this one."""
    return Machine.load("golden", machine.dump())


def digest(machine: Machine) -> str:
    return machine.digest()


def apply(machine: Machine, entry: LogEntry, leads: bool) -> list[Reply]:
    """The replies to the entry's commands. A follower wants none and gets []."""
    return machine.apply_commands(*entry, leads)


def read(machine: Machine, words: Arguments, now_ms: int) -> Reply:
    """The reply to a read, or to a command that the command table refuses."""
    found = lookup(words)
    return found if isinstance(found, Error) else machine.read(words, now_ms)


def published(machine: Machine) -> list[tuple[str, str]]:
    """(channel, message) of all that happened since the last call."""
    return machine.ledger.events.take()


def documents(machine: Machine) -> list[dict[str, Any]]:
    """All followers, and the outcomes and claims that wait for MongoDB, as they will stand there."""
    batch, everyone = next_batch(machine.ledger, 1000), rewrite_batch(machine.ledger, 1000, 0).rewards
    found = [*map(reward_document, everyone)]
    if batch is not None:
        found += map(interval_document, batch.intervals)
        found += [document for _, document in map(row_document, batch.rows)]
    return [dict(sorted(each.items())) for each in found]


ANSWERED_BY_THE_NODE = (b"PING", b"ECHO", b"TIME", b"SELECT", b"UNWATCH", b"READONLY")


def transaction(watched: list[tuple[bytes, int]], commands: list[Arguments]) -> Arguments:
    """EXEC, as the log has it."""
    logged = [words for words in commands if words[0] not in ANSWERED_BY_THE_NODE]
    return [b"~EXEC", encode_transaction(watched, logged)]


def forwarded(session: bytes, number: bytes, commands: list[Arguments]) -> Arguments:
    """Commands that another node sent to the leader."""
    return [b"~ONCE", session, number, encode_commands(commands)]


def text(reply: Reply) -> str:
    """The reply as a client sees it, where bytes and str are the same."""
    if isinstance(reply, Error | Simple):
        return f"{'-' if isinstance(reply, Error) else '+'}{reply}"
    if isinstance(reply, list):
        return f"[{', '.join(map(text, reply))}]"
    if isinstance(reply, dict):
        return f"{{{', '.join(f'{name}: {text(value)}' for name, value in reply.items())}}}"
    return repr(reply.encode() if isinstance(reply, str) else reply)


# --- The commands: a line is drawn, then one of its forms; OPTIONS fills in the lower-case words ---

WRITES = """\
SET key value | SET key value GET | SET key value EX seconds | SET key value PX ms | SET key value KEEPTTL
SET key value NX | SET key value XX GET PX ms | SET key value IFEQ value | SET key value EXAT clock
SET key value | SET key value EX number | SET key value PX | SET key value BAD | GETDEL key | FLUSHALL BAD
GETEX key | GETEX key PERSIST | GETEX key PX ms | GETEX key EXAT clock | APPEND key value | APPEND key value
MSET key value key value | MSET key value key | MSETNX key value key value | MSETNX key value key
INCR key | DECR key | INCRBY key number | DECRBY key number | DEL key | DEL key key key | PERSIST key
EXPIRE key seconds | EXPIRE key seconds NX | EXPIRE key seconds XX | EXPIRE key seconds GT | EXPIRE key number
PEXPIRE key ms | PEXPIRE key ms LT | PEXPIRE key ms NX XX | PEXPIRE key ms GT LT | PEXPIRE key ms BAD
FOLLOWER JOIN worker 1.0 | FOLLOWER JOIN worker 1.0 value | FOLLOWER JOIN name version | FOLLOWER JOIN a 1 c d
FOLLOWER REPORT worker interval value | FOLLOWER REPORT name interval value | FOLLOWER REPORT worker number x
FOLLOWER REPORT worker interval x
FOLLOWER REPORT worker interval x
FOLLOWER REPORT worker interval x
REWARD CLAIM worker amount claim | REWARD CLAIM name number claim | REWARD CLAIM worker amount value
FOLLOWER LEAVE worker | FOLLOWER LEAVE name | FOLLOWER PARDON worker sorry | FOLLOWER PARDON name value
"""
READS = """\
GET key | MGET key key key | STRLEN key | EXISTS key key | TYPE key | TTL key | PTTL key | DBSIZE | REWARD TOP
SCAN cursor | SCAN cursor MATCH pattern COUNT 50 | SCAN 0 COUNT number | SCAN 0 BAD 1 | SCAN 0 TYPE
FOLLOWER INFO worker | FOLLOWER INFO name | FOLLOWER LIST | FOLLOWER LIST 3 COUNT 4 STATE banned
FOLLOWER LIST number | FOLLOWER LIST 0 BAD 1 | REWARD BALANCE worker | REWARD BALANCE name | REWARD TOP number
REWARD HISTORY worker | REWARD HISTORY worker BAD 1 | REWARD HISTORY name COUNT number
INTERVAL CURRENT | INTERVAL SHOW number | INTERVAL SHOW interval | KEYS pattern
"""
REFUSED = "NONSENSE key | FOLLOWER NONSENSE | FOLLOWER | ~TERM 1 | SET key | REWARD CLAIM worker | INCR a 1"
IN_TRANSACTION = "PING | PING a b | ECHO value | TIME | SELECT 0 | SELECT number | UNWATCH | READONLY"
ONCE = "ONCE session recent\n" * 9 + "ONCE value number | ONCE ~a 1"
SYSTEM = {  # by the entry's index modulo 30
    0: "~OPEN interval clock leader policy",
    10: "~PROJECTED past | ~EXPIRE | ~DIGEST",
    20: "~MEMBERS members",
    25: "~CLOSE interval leader 0 node-1 | ~CLOSE interval leader 0 | ~CLOSE interval leader 1",
}
POLICY = (
    b'{"interval_ms":3000,"reward":10,"penalty":4,"ban_threshold":3,"ban_cooldown_s":9,"max_spam":9,'
    b'"follower_version":"1.0","turn_every":%d}'
)
MEMBERS = [b'{"id":"node-%d","address":"host:%d"}' % (n % 4, n) for n in range(1, 6)]
OPTIONS: dict[str, Sequence[bytes]] = {
    "key": [b"key:%d" % (n**3 // 5000) for n in range(100)],
    "value": [b"", b"7", b"-12", b"%d" % (2**63 - 9), b"text", b"\0\xff\r\n", "é".encode(), b"long" * 1200],
    "number": [b"1", b"-3", b"0", b"25", b"%d" % (2**63 - 1), b"%d" % -(2**63), b"1.5", b"07", b"ten"],
    "seconds": [b"%d" % n for n in range(-1, 30)],
    "ms": [b"%d" % n for n in range(0, 20_000, 77)],
    "cursor": [b"0", b"x", *(b"%d" % (n << 28) for n in range(16))],
    "pattern": [b"*", b"key:1*", b"key:?[0-5]", b"[^k]*"],
    "worker": [b"w%d" % n for n in range(12)],
    "name": [b"node-1", b"node-3", b"unknown", b"no name"],
    "version": [b"1.0", b"0.9", b"\n"],
    "amount": [b"%d" % n for n in range(40)],
    "claim": [b"claim %d" % n for n in range(9999)],
    "policy": [POLICY % 1, POLICY % 5],
    "members": [b"[%s]" % b",".join(MEMBERS[first : first + 3]) for first in range(3)],
    "leader": [b"1", b"2", b"3"],
}


def log() -> Iterator[tuple[LogEntry, Arguments]]:
    """Each entry, and a command to be asked after it. No answer has any influence on what comes next."""
    draw = random.Random(1).random  # the only method that draws the same in every Python
    at_ms, sent, options = 1_700_000_000_000, [[b"DBSIZE"]], dict(OPTIONS)

    def pick(choices: Sequence[Any]) -> Any:
        return choices[int(draw() * len(choices))]

    def command(forms: str) -> Arguments:
        words = pick(pick(forms.splitlines()).split(" | ")).split()
        return [pick(options[word]) if word in options else word.encode() for word in words]

    def client_command() -> Arguments:
        kind = draw()
        if kind < 0.08:
            return pick(sent[-300:])  # a client did not hear the answer and asks again
        if kind < 0.16:
            return command(ONCE) + command(WRITES + READS)
        if kind < 0.20:
            commands = [command(WRITES + READS + IN_TRANSACTION) for _ in range(3)]
            return transaction([(pick(options["key"]), index - 50)], commands)
        if kind < 0.24:
            commands = [command(WRITES + READS) for _ in range(3)]
            return forwarded(pick([b"~lane 1", b"~lane 2"]), b"%d" % index, commands)
        words = command(READS if kind < 0.34 else WRITES)
        return [words[0].lower(), *words[1:]] if kind > 0.9 else words

    for index in range(1, 5001):
        at_ms += int(draw() * 400) - 20  # a new leader's clock may be behind
        at_ms += 3_000_000_000 * (index % 900 == 0)  # five weeks: sessions and their names are forgotten
        options["clock"] = [b"%d" % (at_ms // 1000 + n) for n in range(-5, 60)]
        options["interval"] = [b"%d" % (index // 30)]
        options["recent"] = [b"%d" % index, b"%d" % (index - 1)]
        options["past"] = [b"%d" % (index - 50)]
        options["session"] = [b"session %d.%d" % (n, index // 400) for n in range(3)]
        batch = [client_command() for _ in range(pick(range(1, 8)))]
        sent += batch
        if index % 500 == 1:
            batch.insert(0, command("~TERM leader policy members"))
        elif index % 30 in SYSTEM:
            batch.insert(0, command(SYSTEM[index % 30]))
        if index % 700 == 0:
            batch.append([b"FLUSHALL"])
        yield (index, 1 + index // 500, at_ms, batch), command(READS + REFUSED)


def entries() -> Iterator[tuple[str, str]]:
    """Each entry's mark in golden.txt, and the entry with its answers for people to read.

    A mark is ANSWERS.STATE: the beginnings of a checksum of all answers and of the state's digest.
    Now and then the leader's machine is replaced by its own snapshot; the old one goes on as a follower's.
    """
    leader, follower = new_machine(), new_machine()
    for entry, asked in log():
        index, _, at_ms, batch = entry
        answers = [*map(text, apply(leader, entry, True)), text(read(leader, asked, at_ms + 9))]
        answers += map(str, published(leader) + (documents(leader) if index % 100 == 0 else []))
        apply(follower, entry, False)
        state = digest(leader)
        pairs = zip_longest([*batch, asked], answers, fillvalue=[b"also"])
        lines = [f"{b' '.join(words)!r:.300} -> {answer}" for words, answer in pairs]
        mark = f"{crc32(repr(answers).encode()):08x}"[:4] + "." + state[:4]
        yield mark, "\n    ".join([f"entry {index}, then state {state}", *lines])
        if index % 1000 == 0:
            assert state == digest(follower), f"a follower's state differs at entry {index}"
            leader, follower = restored(leader), leader


def record() -> None:
    """Write golden.txt, and say how much of it is as before."""
    old = RECORD.read_text().split() if RECORD.exists() else []
    new = [mark for mark, _ in entries()]
    RECORD.write_text("".join(" ".join(new[at : at + 100]) + "\n" for at in range(0, len(new), 100)))
    for part, name in enumerate(("answers", "states")):
        same = sum(a.split(".")[part] == b.split(".")[part] for a, b in zip(old, new, strict=False))
        print(f"{name}: {same} of {len(new)} as before")


if __name__ == "__main__":
    if sys.argv[1:] == ["--record"]:
        record()
    else:
        for _, answered in entries():
            print(answered)

"""Feeds a ledger as the log would: one command an entry, time moved by hand."""

from __future__ import annotations

import json
from typing import Any

import pytest

from super_node.commands import INTERNAL, Error, RefusedError, Reply, lookup
from super_node.ledger.invariants import check_ledger
from super_node.ledger.outbox import DEFAULT_BYTES
from super_node.ledger.state import UNNAMED, Actor, Context, Ledger
from super_node.machine.machine import Machine
from super_node.runtime.rules import NEWEST
from tests.support.clock import START_MS
from tests.support.policy import members_json, policy_json

_DIGESTER = Machine("test")  # every read takes two digests, and a new machine costs more than a digest


def execute(ledger: Ledger, words: list[bytes], context: Context) -> Reply:
    """As the machine does it."""
    found = (INTERNAL.get(words[0]) if words else None) or lookup(words)
    if isinstance(found, Error):
        return found
    if found.on is not Ledger or not found.fewest <= len(words) <= found.most:
        return Error("ERR nothing for the ledger")
    try:
        reply: Reply = found.function(ledger, context, words)
    except RefusedError as refused:
        return refused.error
    return reply


def under_rules(version: int) -> pytest.MarkDecorator:
    """Make the `book` fixture begin with an older rules version."""
    return pytest.mark.parametrize("book", [version], indirect=True)


class Driver:
    """index, term, at_ms, rules, actor: of the next entry. Each do() is one entry."""

    def __init__(self, outbox_bytes: int = DEFAULT_BYTES, rules: int = NEWEST) -> None:
        self.ledger = Ledger(outbox_bytes)
        self.index = 0
        self.term = 1
        self.at_ms = START_MS
        self.rules = rules
        self.actor = UNNAMED
        self.policy = policy_json()
        self.interval = 0

    @property
    def context(self) -> Context:
        return Context(self.index, self.term, self.at_ms, self.rules, self.actor)

    def do(self, *words: object) -> Reply:
        """One command, words as in redis-cli: do('FOLLOWER JOIN', 'a', '1.0')."""
        self.index += 1
        return self.raw(self.words(*words))

    def by(self, user: str, role: str, *words: object) -> Reply:
        """One command of a named user."""
        self.actor = Actor(user, role)
        try:
            return self.do(*words)
        finally:
            self.actor = UNNAMED

    def raw(self, args: list[bytes]) -> Reply:
        reply = execute(self.ledger, args, self.context)
        check_ledger(self.ledger)
        return reply

    @staticmethod
    def words(first: object, *rest: object) -> list[bytes]:
        head = [word.encode() for word in str(first).split()] if isinstance(first, str) else [first]
        return [each if isinstance(each, bytes) else str(each).encode() for each in [*head, *rest]]

    def ok(self, *words: object) -> None:
        reply = self.do(*words)
        assert str(reply).split()[0] == "OK", reply

    def take_office(self, *members: str, leader: int = 1, **policy: Any) -> None:
        self.policy = policy_json(**policy)
        self.ok("~TERM", leader, self.policy, members_json(*members))

    def join(self, *ids: str) -> None:
        for each in ids:
            self.ok("FOLLOWER JOIN", each, "1.0")

    def open(self, **policy: Any) -> int:
        self.interval += 1
        if policy:
            self.policy = policy_json(**policy)
        self.ok("~OPEN", self.interval, self.at_ms + 2000, 1, self.policy)
        return self.interval

    def close(self, *answered_members: str, excused: int = 0) -> None:
        self.at_ms += 2000
        self.ok("~CLOSE", self.interval, 1, excused, *answered_members)

    def report(self, *ids: str, data: bytes = b"data") -> None:
        for each in ids:
            self.ok("FOLLOWER REPORT", each, self.interval, data)

    def round(self, *answering: str, excused: int = 0) -> None:
        """One whole interval that only these answer (members among them by ping)."""
        self.open()
        self.report(*[each for each in answering if not each.startswith("node-")])
        self.close(*[each for each in answering if each.startswith("node-")], excused=excused)

    def info(self, follower_id: str) -> dict[str, Any]:
        reply = execute(self.ledger, self.words("FOLLOWER INFO", follower_id), self.context)
        assert isinstance(reply, dict), reply
        return reply

    def read(self, *words: object) -> Any:
        before = self.digest()
        reply = execute(self.ledger, self.words(*words), self.context)
        assert self.digest() == before, "a reading command changed the ledger"
        return reply

    def json(self, *words: object) -> Any:
        return json.loads(self.read(*words))

    def audited(self) -> list[tuple[Any, ...]]:
        """The audit trail, oldest first: the action, what has changed, and the old and the new value."""
        entries = reversed(self.json("FLEET AUDIT")["entries"])
        return [
            (each["action"], each["follower"] or each["owner"], each["old"], each["new"]) for each in entries
        ]

    def machine(self) -> Machine:
        """One with this ledger."""
        machine = Machine("test")
        machine.ledger, machine.rules = self.ledger, self.rules
        return machine

    def digest(self) -> str:
        _DIGESTER.ledger, _DIGESTER.rules = self.ledger, self.rules
        return _DIGESTER.digest()

    def events(self, channel: str | None = None) -> list[Any]:
        taken = self.ledger.events.take()
        return taken if channel is None else [payload for name, payload in taken if name == channel]

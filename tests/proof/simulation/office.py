"""Owners, imports, removals, corrections and the audit trail, kept a second time from the log's commands."""

from __future__ import annotations

import json
import random
from dataclasses import dataclass, field
from itertools import pairwise

from super_node.commands import Arguments
from super_node.ledger.measurement.excuses import ExcuseRow
from super_node.ledger.state import Ledger
from super_node.runtime.rules import Rules
from tests.proof.simulation.checker import violated
from tests.proof.simulation.roster import UNKNOWN, Roster
from tests.proof.simulation.terms import Agreed, Agreements, Span
from tests.proof.simulation.times import Times, covered

OWNERS, GROUPS = ("ann", "bob"), ("north", "south")
GUEST = "guest"  # the prefix of owners who come and go without a service or an account
LEASE_MS, RENEWED_MS = 300, 5000
_AUDITED = ("weight", "group", "owner", "owner.account", "remove")


@dataclass(slots=True)
class Office:
    """accounts: by owner. lease: the run and its end. removed: by an admin's LEAVE. expected: the audit
    entries of the newest log entry, as (user, action, about, new value). corrections: of that entry, with the
    time of each follower. excuses: the id and follower of each that has excused downtime."""

    terms: Agreements
    roster: Roster
    times: Times
    accounts: dict[str, str] = field(default_factory=dict)
    lease: tuple[bytes, int] = (b"", 0)
    removed: set[str] = field(default_factory=set)
    windows: dict[bytes, Span] = field(default_factory=dict)  # of the excuses, by id
    expected: list[tuple[str, str, str, object]] = field(default_factory=list)
    corrections: list[dict[str, list[Span]]] = field(default_factory=list)
    groups: dict[str, list[tuple[int, str]]] = field(
        default_factory=dict
    )  # by follower: since when, and which
    excuses: list[tuple[str, str]] = field(default_factory=list)
    guests: list[str] = field(default_factory=list)
    withdraws: bool = False  # the newest entry
    audited: int = 0

    def take(self, words: Arguments, at_ms: int) -> Arguments | None:
        """Return a command without its user and run; None if it must be refused."""
        user, role = "default", ""
        if words[0] == b"~BY":
            user, role, words = words[1].decode(), words[2].decode(), words[3:]
        if words[:2] == [b"FLEET", b"APPLY"]:
            self.roster.cases["imports that another run locked out"] += words[2] != self.lease[0]
            if words[2] != self.lease[0]:
                return None
            self.lease, words = (words[2], max(self.lease[1], at_ms + RENEWED_MS)), words[3:]
        if words[0] == b"FLEET":
            self._fleet(words, at_ms)
        elif words[0] == b"OWNER" and words[2].decode().startswith(GUEST):
            self.guests.append(words[2].decode())
        elif words[0] == b"OWNER":
            owner, account = words[2].decode(), words[4].decode()
            if self.accounts.setdefault(owner, account) != account:
                self.accounts[owner] = account
                self.expected.append((user, "owner.account", owner, account))
        elif words[0] == b"FOLLOWER":
            return words if self._follower(user, role, words, at_ms) else None
        return words

    def _fleet(self, words: Arguments, at_ms: int) -> None:
        if words[1] == b"LEASE":
            if words[2] == self.lease[0] or self.lease[1] <= at_ms:
                self.lease = words[2], at_ms + int(words[3])
            return
        for name in self.roster.standings:
            self.roster.named[name].append(words[1])
        self.withdraws |= words[1] == b"WITHDRAW"
        group = words[-1].decode() if words[-2] == b"GROUP" else ""
        if words[1] == b"EXCUSE" and words[2] not in self.windows and self.terms.has_group(group):
            window = int(words[3]), int(words[4])
            spans = {name: self._excusable(name, group, window) for name in self.times.timesheets}
            if any(spans.values()) or not group or self.terms.rules < Rules.PAST_GROUPS:
                self.windows[words[2]] = window
                self.corrections.append(spans)

    def _excusable(self, name: str, group: str, window: Span) -> list[Span]:
        """Return the time for which an excuse covers a follower."""
        if not group or self.terms.rules < Rules.PAST_GROUPS:
            return [window] if self.terms.latest.get(name, Agreed()).is_in(name, group) else []

        spans = []
        for (begin, joined), (end, _) in pairwise([*self.groups.get(name, ()), (window[1], "")]):
            span = max(begin, window[0]), min(end, window[1])
            if joined == group and span[0] < span[1]:
                spans.append(span)
        return spans

    def _follower(self, user: str, role: str, words: Arguments, at_ms: int) -> bool:
        """Return whether the ledger carries the command out."""
        verb, name = words[1], words[2].decode()
        before = self.terms.latest.get(name, Agreed())
        if role.startswith("owner:") and role != f"owner:{before.owner}":
            self.roster.cases["commands of another owner"] += 1
            return False
        if verb in (b"SET", b"WEIGHT"):
            given = {"weight": words[3]} if verb == b"WEIGHT" else self.terms.options(words)
            if given.get("owner") and given["owner"].decode() not in self.accounts:
                return False
            if "group" in given:
                self.groups.setdefault(name, []).append((at_ms, given["group"].decode()))
            for key in given.keys() & _AUDITED:
                new = int(given[key]) if key == "weight" else given[key].decode()
                self.expected += [(user, key, name, new)] * (new != getattr(before, key))
                self.roster.cases["transfers"] += key == "owner" and before.owner not in ("", new)
        elif verb == b"LEAVE" and role == "admin" and name not in self.removed:
            self.expected += [(user, "remove", name, "removed")] * self.roster.standings[name].is_enrolled
            self.removed |= {name} if self.roster.standings[name].is_enrolled else set()
        elif verb == b"JOIN" and name in self.removed:
            self.roster.cases["JOINs after an admin's removal"] += 1
            return False
        elif verb in (b"PARDON", b"CHECK") and words[-1] != b"OFF" and name in self.removed:
            self.removed.remove(name)
            self.roster.named[name].append(UNKNOWN)  # the events do not show whether it is back at once
        return True

    def compare(self, ledger: Ledger, index: int) -> None:
        """An entry is applied, and its time is not counted yet."""
        entries, self.audited = ledger.audit_trail.entries[self.audited :], ledger.audit_trail.newest
        found = [
            (e.user, e.action, e.follower or e.owner, json.loads(e.new))
            for e in entries
            if e.action in _AUDITED
        ]
        if sorted(found, key=str) != sorted(self.expected, key=str) or {e.applied_index for e in entries} - {
            index
        }:
            violated(f"the audit entries of {index} are {entries}, not {self.expected}")
        accounts = {name: each.account for name, each in ledger.owners.items() if name not in self.guests}
        if entries and accounts != self.accounts:
            violated(f"after {index} the owners are {ledger.owners}, not {self.accounts}")
        for name in self.removed:
            if ledger.known(name).state == "active":
                violated(f"after {index} {name} is active, though an admin has removed it")
        if self.corrections or self.withdraws:
            self._compare_corrections(ledger, index)
        self.expected, self.corrections = [], []
        self.withdraws = False

    def _compare_corrections(self, ledger: Ledger, index: int) -> None:
        """Check that a correction excuses exactly the downtime already counted within its windows."""
        rows = [
            row for row in ledger.outbox.rows if isinstance(row, ExcuseRow) and row.applied_index == index
        ]
        for name, old in self.times.timesheets.items():
            if any(row.withdrawn for row in rows if row.node == name):
                continue  # the outages have changed within the entry
            windows = [window for by_name in self.corrections for window in by_name.get(name, ())]
            spans = [span for row in rows if row.node == name for span in row.spans]
            outages = [
                (each.begins_at, each.until or old.until)
                for each in (*old.past_outages(), old.outage)
                if each
            ]
            wanted = sum(covered(windows, *each) for each in outages)
            outside = sum(end - begin - covered(windows, begin, end) for begin, end in spans)
            if covered(spans, 0, old.until) != wanted or outside:
                violated(f"{index} excuses {spans} of {name}, whose outages are {outages}, for {windows}")
            self.roster.cases["followers with excused downtime"] += bool(spans)
        for row in rows:
            self.times.excused_ms[row.node] += sum(end - begin for begin, end in row.spans)
            if row.withdrawn:
                self._reinstate(row)
            else:
                self.excuses.append((row.id, row.node))

    def _reinstate(self, row: ExcuseRow) -> None:
        """A withdrawal puts back downtime only within its excuse's window, and only once."""
        down_ms = sum(end - begin for begin, end in row.withdrawn)
        window = self.windows[row.id.encode()]
        if covered(row.withdrawn, *window) != down_ms or (row.id, row.node) not in self.excuses:
            violated(f"{row} withdraws more than the excuse of {window}")
        self.excuses.remove((row.id, row.node))
        self.times.excused_ms[row.node] -= down_ms
        self.roster.cases["excuses withdrawn"] += 1


def typed(
    rng: random.Random, names: list[str], urls: tuple[str, ...], at_ms: int, number: int
) -> list[Arguments]:
    """Return what an admin or an owner sends next. names: of known followers. number: never the same."""
    kind, name, owner = rng.random(), rng.choice(names), rng.choice(OWNERS)
    scope, user = (
        rng.choice(("", *[f"GROUP {each}" for each in GROUPS])),
        f"{rng.choice(('root', 'ops'))} admin",
    )
    if kind < 0.5:
        run = rng.choice(("one", "two"))
        rows = [f"OWNER SET {owner} ACCOUNT {owner}-{rng.choice('ab')}@example.org"]
        for each in rng.sample(names, min(2, len(names))):
            check = rng.choice(("", "", f"CHECK {rng.choice(urls)}"))
            terms = f"GROUP {rng.choice(GROUPS)} OWNER {rng.choice(OWNERS)} WEIGHT {rng.choice((1, 2))}"
            rows.append(f"FOLLOWER SET {each} {terms} {check}")
        lines = [f"FLEET LEASE {run} {LEASE_MS}", *(f"FLEET APPLY {run} {each}" for each in rows)]
        lines += [f"FLEET LEASE {run} 0"] * (rng.random() < 0.8)
    elif kind < 0.65:
        until = at_ms - rng.choice((0, 0, 700))
        lines = [f"FLEET EXCUSE c{number} {until - rng.randrange(200, 3000)} {until} storm {scope}"] * 2
    elif kind < 0.73:
        lines = [f"FLEET ANNOUNCE w{number} now 1 power {rng.choice(('', 'WEEKLY UTC'))} {scope}"]
    elif kind < 0.8:
        lines = [f"FLEET CANCEL w{number - rng.randrange(4)}"]
    elif kind < 0.87:
        lines = [f"FOLLOWER LEAVE {name}"]
    else:
        user, lines = (
            f"{owner} owner:{owner}",
            [f"FOLLOWER {rng.choice(('JOIN {} 1.0', 'AWAY {} now 1 x'))}".format(name)],
        )
    return [f"~BY {user} {line}".encode().split() for line in lines]

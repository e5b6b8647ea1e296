"""Who is enrolled, banned or gone, kept a second time from the log's commands and the ledger's events."""

from __future__ import annotations

import json
from collections import Counter, defaultdict
from dataclasses import dataclass, field

from super_node.ledger.enrollment.followers import Follower
from tests.proof.simulation.checker import violated
from tests.proof.simulation.terms import Span

FOREVER = 1 << 62
UNKNOWN = b"?"  # stands for commands that may or may not have been carried out


@dataclass(slots=True)
class Standing:
    """One follower. enrolled: the last span lasts FOREVER until it is retired, or removed from the cluster.
    gone: its LEAVE or RETIRE is in effect."""

    enrolled: list[Span] = field(default_factory=list)
    banned_until: int | None = None
    gone: bool = False

    @property
    def is_enrolled(self) -> bool:
        return bool(self.enrolled) and self.enrolled[-1][1] == FOREVER

    @property
    def is_banned(self) -> bool:
        return self.banned_until is not None

    def has_served(self, at_ms: int) -> bool:
        """Whether it is banned, and the cooldown is over."""
        return self.banned_until is not None and self.banned_until <= at_ms

    def must_wait(self, at_ms: int) -> bool:
        """Whether it is banned, and the cooldown is not over."""
        return self.is_banned and not self.has_served(at_ms)

    def enroll(self, at_ms: int, wanted: bool) -> None:
        """Begin or end the enrollment, unless it is as wanted."""
        if wanted and not self.is_enrolled:
            self.enrolled.append((at_ms, FOREVER))
        elif self.is_enrolled and not wanted:
            self.enrolled[-1] = self.enrolled[-1][0], at_ms


@dataclass(slots=True)
class Roster:
    """named: for each follower, the newest entry's commands about it, in their order. admitted: the followers
    that this entry has admitted."""

    cases: Counter[str]
    standings: defaultdict[str, Standing] = field(default_factory=lambda: defaultdict(Standing))
    named: defaultdict[str, list[bytes]] = field(default_factory=lambda: defaultdict(list))
    admitted: set[str] = field(default_factory=set)

    @property
    def banned(self) -> set[str]:
        return {name for name, each in self.standings.items() if each.is_banned}

    def begin_entry(self, *, unclear: bool) -> None:
        """unclear: the model does not know which of the entry's commands are carried out."""
        self.named.clear()
        self.admitted.clear()
        for name in self.standings if unclear else ():
            self.named[name].append(UNKNOWN)

    def take(self, words: list[bytes], at_ms: int, rules: int) -> None:
        """A command is carried out. RETIRE names only followers that the ledger has."""
        words = words[3:] if words[0] == b"ONCE" else words
        if words[:2] == [b"REWARD", b"PAYOUT"]:
            for name in self.standings:
                self.named[name].append(words[1])
        elif words[0] in (b"~TERM", b"~MEMBERS"):
            members = {each["id"] for each in json.loads(words[-1])}
            for name in sorted(members.union(each for each in self.standings if each.startswith("node-"))):
                self.standings[name].enroll(at_ms, name in members)
                self.named[name].append(words[0])
        elif words[0] in (b"FOLLOWER", b"REWARD") and len(words) > 2:
            verb, name = words[1], words[2].decode()
            if rules < {b"CHECK": 8, b"RETIRE": 9}.get(verb, 1):
                return
            verb = b"OFF" if words[-1] == b"OFF" else verb
            self.named[name].append(verb)
            standing = self.standings.get(name)
            if standing and verb in (b"RETIRE", b"PARDON", b"CHECK") and not name.startswith("node-"):
                self.cases["retirements"] += verb == b"RETIRE" and standing.is_enrolled
                self.cases["retirements reversed"] += verb != b"RETIRE" and not standing.is_enrolled
                standing.enroll(at_ms, verb != b"RETIRE")

    def hear(self, payload: str, at_ms: int) -> None:
        """An event on the channel `cluster`. A member's ban goes on while the member is removed."""
        what, name, *rest = payload.split()
        if what == "banned":
            self.standings[name].banned_until = int(rest[1])
        elif what == "pardoned":
            self.standings[name].banned_until = None
        elif what == "joined" or (what == "left" and not name.startswith("node-")):
            standing = self.standings[name]
            standing.banned_until, standing.gone = None, what == "left"
            if what == "joined":
                self.admitted.add(name)
            if not standing.enrolled:
                standing.enroll(at_ms, True)

    def compare(self, follower: Follower, index: int) -> None:
        """The entry's events are heard: the ledger has the follower in the same state."""
        standing, verbs = self.standings[follower.id], self.named.get(follower.id, [])
        last = next((each for each in reversed(verbs) if each in (b"LEAVE", b"CHECK")), None)
        if standing.is_banned and (UNKNOWN in verbs or (last and follower.id in self.admitted)):
            standing.gone = follower.departed  # the events do not show what came first
        elif standing.is_banned and last:
            self.cases["LEAVE during a ban"] += last == b"LEAVE" and not standing.gone
            standing.gone = last == b"LEAVE"
        elif UNKNOWN in verbs or (last and b"PARDON" in verbs):
            standing.gone = follower.state == "left" and follower.kind == "outside"  # likewise
        if not standing.is_enrolled:
            wanted = "left", False
        elif standing.is_banned:
            wanted = "banned", standing.gone
        else:
            wanted = "left" if standing.gone else "active", False
        if (follower.state, follower.departed) != wanted:
            violated(f"after {index} the state of {follower.id} is {follower.state}, but it has {standing}")

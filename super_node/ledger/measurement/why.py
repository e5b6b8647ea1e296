"""Why a turn ended as it did: which node saw what and when. A trail keeps a follower's latest turns."""

from __future__ import annotations

from collections import Counter
from typing import Annotated, Any

import msgspec

from super_node.ledger.measurement import observations
from super_node.ledger.measurement.check_types import Check
from super_node.ledger.measurement.descriptions import name_part
from super_node.ledger.measurement.findings import FAILED, FINDING, PASSED, FindingCode, split_position
from super_node.runtime.rules import NEWEST, Rules

KEPT_TURNS = 10  # of each follower; MongoDB has the earlier ones
KEPT_FAILURES = 20  # outages of each follower whose first failed turn is kept
_encode = msgspec.msgpack.Encoder().encode


class Why(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """Of one turn. found: each voting node's finding; none in a maintenance."""

    interval: int
    opened_at: int
    excuse: str | None
    found: dict[int, bytes]
    cut_off: list[int]
    parts: Annotated[tuple[tuple[int, int, str], ...], Rules.CHECK_TYPES] = ()  # code, number and name_part

    def naming_parts_of(self, check: Check | None) -> Why:
        """Return this turn with the names of the checks and conditions that did not pass, as they are now."""
        if check is None:
            return self

        failures: set[tuple[int, int]] = set()
        for finding in self.found.values():
            code = finding[0]
            if code not in PASSED or code == FindingCode.PARTLY_PASSED:
                number = FINDING.unpack(finding)[1]
                failures.add((code, number))
        if not failures:
            return self

        parts = []
        for code, number in sorted(failures):
            if check.also or code == FindingCode.UNMET:
                name = name_part(check, code, number)
                if name:
                    parts.append((code, number, name))
        return msgspec.structs.replace(self, parts=tuple(parts))

    def part(self, code: int, number: int) -> str:
        """Return the name of the check or condition that a finding is about, or ""."""
        return observations.part_of(self.parts, code, number)

    @classmethod
    def decode(cls, data: bytes) -> Why:
        """The one that encode() has packed."""
        return _decode(data)

    def encode(self) -> bytes:
        """Packed, as the ledger keeps it. Without parts, the bytes are those of older rules versions."""
        return _encode(self if self.parts else msgspec.structs.astuple(self)[:-1])

    def seen(self, rules: int = NEWEST, sites: dict[int, str] | None = None) -> list[dict[str, Any]]:
        """Return each node's finding as fields: node, at, code, saw (a description), ms, and site if it has
        a name. A member does not probe itself. A reply must pass the rules version in force."""
        rows = observations.seen(self.found, self.opened_at, self.cut_off, self.parts, rules)
        if sites:
            observations.add_sites(rows, sites)
        return rows

    def sentence(
        self,
        seen: list[dict[str, Any]] | None = None,
        *,
        rules: int = NEWEST,
        sites: dict[int, str] | None = None,
    ) -> str:
        """Such as "node 2: connection refused; 1 and 3: 200 in 84 to 91 ms". seen: what seen() has returned,
        if the caller has it."""
        return observations.sentence(seen or self.seen(rules, sites), self.excuse)


_decode = msgspec.msgpack.Decoder(Why).decode


class Trail(msgspec.Struct, array_like=True, gc=False):
    """What the ledger keeps of one follower's explained turns. latest, last_miss: packed Whys, the newest
    first. points: see response_times.py. first_failures: a packed Why of each recent outage."""

    latest: tuple[bytes, ...] = ()
    last_miss: bytes = b""
    points: bytes = b""
    first_failures: Annotated[tuple[bytes, ...], Rules.REQUESTS] = ()

    def keep_failure(self, down_since: int) -> None:
        """Keep the latest turn as evidence, unless the current outage has some already."""
        if not self.first_failures or Why.decode(self.first_failures[-1]).opened_at < down_since:
            self.first_failures = (*self.first_failures[1 - KEPT_FAILURES :], self.latest[0])

    def part(self, code: int, number: int, since: int, until: int | None) -> str:
        """Return Why.part for the reason of an outage, or "" if none of its turns is kept."""
        if code != FindingCode.UNMET and not split_position(code, number)[0]:
            return ""
        for why in map(Why.decode, (*self.latest, *reversed(self.first_failures))):
            if since <= why.opened_at and (until is None or why.opened_at < until) and why.part(code, number):
                return why.part(code, number)
        return ""

    def latest_failure(self, since: int) -> tuple[int, int] | None:
        """Return the commonest code and number of the latest turn, if it failed after a moment."""
        why = Why.decode(self.latest[0]) if self.latest else None
        if why is None or why.opened_at < since:
            return None
        results = [FINDING.unpack(found)[:2] for node, found in why.found.items() if node not in why.cut_off]
        failures = Counter(result for result in results if result[0] in FAILED)
        return failures.most_common(1)[0][0] if 2 * failures.total() > len(results) else None

    def whys(self) -> dict[int, Why]:
        """The latest, by interval."""
        return {why.interval: why for why in map(Why.decode, self.latest)}

    def miss(self) -> Why | None:
        """Of its last miss, however long ago."""
        return Why.decode(self.last_miss) if self.last_miss else None

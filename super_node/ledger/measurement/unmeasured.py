"""Finds out why the nodes cannot measure services, and whether that lasts."""

from __future__ import annotations

from collections import Counter
from collections.abc import Container, Mapping, Sequence
from functools import cache

import msgspec

from super_node.ledger.enrollment.followers import EXCUSED, HIT
from super_node.ledger.measurement.findings import FINDING, SILENT, FindingCode, Findings, split_skipped

FORBIDDEN, UNDIALABLE, UNUSABLE, SECRETS = "forbidden", "undialable", "unusable", "secrets"
DARK, OVERLOADED, SPLIT = "dark", "overloaded", "split"
TOKENS, INGRESS = "tokens", "ingress"
NEW_CA = "new_ca"
OFFLINE = "offline"
PARTLY = "partly_"  # before a cause: it affects only some of the service's checks
SKIPPED_CHECK = "too few nodes could run all of its checks"
LASTING_TURNS = 3  # with a cause until it is announced, and without it until it is over
EXCUSED_IN_ROW = 3  # intervals that too many have missed, until the operator is notified
EXAMPLES = 5
LOCKOUT_DAYS = 7  # for how long NEW_CA excuses a service: see lockouts.py
LOCKED_OUT = "a restore has replaced the cluster's CA, and no regular reports have arrived since"
# A large fleet always has a few turns that are undecided by chance, so these causes need a share of it.
_BY_CHANCE, _MIN_PERCENT = (DARK, OVERLOADED, SPLIT), 5
_CAUSES: dict[int, str] = {
    FindingCode.NOTHING: OVERLOADED,
    FindingCode.BUSY: OVERLOADED,
    FindingCode.FORBIDDEN: FORBIDDEN,
    FindingCode.UNDIALABLE: UNDIALABLE,
    FindingCode.UNUSABLE: UNUSABLE,
    FindingCode.OFFLINE: DARK,
}


class Unmeasured(msgspec.Struct, array_like=True, gc=False):
    """The recent history of one cause. A turn is the `turn_every` intervals that probe each service once."""

    so_far: int = 0  # affected services in the current turn
    first: list[str] = []  # some of their ids
    not_probed: int = 0  # `examples` that have had no probe in the current turn
    turns: int = 0  # with this cause
    turns_without: int = 0  # consecutive
    services: int = 0  # affected in the latest turn with this cause
    probed: int = 0  # in that turn
    examples: list[str] = []  # of that turn

    @property
    def is_lasting(self) -> bool:
        """Whether the operator has been notified."""
        return self.turns >= LASTING_TURNS

    def add(self, names: Sequence[str], not_probed: Container[str]) -> None:
        """Count the affected services of an interval."""
        self.so_far += len(names)
        self.first += names[: EXAMPLES - len(self.first)]
        self.not_probed += sum(each in not_probed for each in self.examples)

    def end_turn(self, cause: str, probed: int) -> None:
        """Count the turn. If none of the examples was probed, it does not show that the cause is over."""
        if self.so_far and (cause not in _BY_CHANCE or 100 * self.so_far >= _MIN_PERCENT * probed):
            self.turns, self.turns_without = self.turns + 1, 0
            self.services, self.probed, self.examples = self.so_far, probed, self.first
        elif not self.examples or self.not_probed < len(self.examples):
            self.turns_without += 1
        self.so_far, self.first, self.not_probed = 0, [], 0


def by_cause(findings: Findings, cut_off: Sequence[int], outcomes: Mapping[str, int]) -> dict[str, list[str]]:
    """Return the services whose turns the findings leave undecided. outcomes: from Findings.outcomes()."""
    if EXCUSED not in outcomes.values():
        return {}

    @cache
    def cause_of(codes: tuple[int, ...]) -> str:
        causes = Counter(
            DARK if node in cut_off and code in SILENT else _CAUSES.get(code)
            for node, code in zip(findings.by_node, codes, strict=True)
        )
        return next((cause for cause, _ in causes.most_common() if cause), SPLIT)

    found: dict[str, list[str]] = {}
    for name, is_member, codes in zip(findings.names, findings.is_member, findings.codes(), strict=False):
        if outcomes[name] == EXCUSED and not is_member:
            found.setdefault(cause_of(codes), []).append(name)
    return found


def partly_by_cause(findings: Findings, outcomes: Mapping[str, int]) -> dict[str, list[str]]:
    """Return the services that have passed although no majority of the nodes could run all their checks."""
    skipped: dict[str, list[FindingCode]] = {}
    for packed in findings.by_node.values():
        if FindingCode.PARTLY_PASSED not in packed[:: FINDING.size]:
            continue
        for name, (code, number, _, _) in zip(findings.names, FINDING.iter_unpack(packed), strict=True):
            if code == FindingCode.PARTLY_PASSED:
                skipped.setdefault(name, []).append(split_skipped(number)[0])

    services_by_cause: dict[str, list[str]] = {}
    for name, codes in skipped.items():
        if outcomes[name] == HIT and 2 * len(codes) >= len(findings.by_node):
            commonest_code = max(codes, key=codes.count)
            cause = OFFLINE if commonest_code is FindingCode.OFFLINE else _CAUSES[commonest_code]
            services_by_cause.setdefault(PARTLY + cause, []).append(name)
    return services_by_cause

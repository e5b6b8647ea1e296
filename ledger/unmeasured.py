"""Finds out why the nodes cannot measure services, and whether that lasts."""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping, Sequence
from functools import cache

import msgspec

from ledger.arguments import MEMBER_PREFIX
from ledger.findings import SILENT, Findings, Saw
from ledger.followers import EXCUSED

FORBIDDEN, UNDIALABLE, UNUSABLE, SECRETS = "forbidden", "undialable", "unusable", "secrets"
DARK, OVERLOADED, SPLIT = "dark", "overloaded", "split"
LASTING_TURNS = 3  # with a cause until it is announced, and without it until it is over
EXAMPLES = 5
# A large fleet always has a few turns that are undecided by chance, so these causes need a share of it.
_BY_CHANCE, _MIN_PERCENT = (DARK, OVERLOADED, SPLIT), 5
_CAUSES: dict[int, str] = {
    Saw.NOTHING: OVERLOADED,
    Saw.BUSY: OVERLOADED,
    Saw.FORBIDDEN: FORBIDDEN,
    Saw.UNDIALABLE: UNDIALABLE,
    Saw.UNUSABLE: UNUSABLE,
    Saw.OFFLINE: DARK,
}


class Unmeasured(msgspec.Struct, array_like=True, gc=False):
    """The recent history of one cause. `interval` is the latest with it, and `services` of that interval's
    `probed` services were affected. `turns` counts the turns with it, the latest from `counted_at` on."""

    turns: int
    counted_at: int
    interval: int = 0
    services: int = 0
    probed: int = 0

    @property
    def is_lasting(self) -> bool:
        """Whether the operator has been notified."""
        return self.turns >= LASTING_TURNS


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
    for name, codes in zip(findings.names, findings.codes(), strict=False):
        if outcomes[name] == EXCUSED and not name.startswith(MEMBER_PREFIX):
            found.setdefault(cause_of(codes), []).append(name)
    return found


def is_significant(cause: str, services: int, probed: int) -> bool:
    """Whether so many unmeasured services in one interval point to a fault."""
    return services > 0 and (cause not in _BY_CHANCE or 100 * services >= _MIN_PERCENT * probed)

"""Unpacks the nodes' findings of one turn, into fields and into a sentence."""

from __future__ import annotations

from collections.abc import Mapping
from functools import lru_cache
from typing import Any, Final

from super_node.ledger.measurement.descriptions import describe
from super_node.ledger.measurement.findings import PASSED, SILENT, Expiry, FindingCode, split_status

# A plain int is found faster than a member of an enum.
_PASSED: Final = set(map(int, PASSED))
_FULLY_PASSED: Final = _PASSED - {int(FindingCode.PARTLY_PASSED)}
_TIMED: Final = _PASSED | {int(FindingCode.SLOW)}
_WITH_TIME: Final = _TIMED | {
    FindingCode.WRONG_STATUS,
    FindingCode.NO_TEXT,
    FindingCode.WRONG_JSON,
    FindingCode.STALLED,
    FindingCode.TIMEOUT,
    FindingCode.NO_REPLY,
}
_WITH_CERTIFICATE: Final = frozenset((FindingCode.STATUS, FindingCode.PASSED, FindingCode.PARTLY_PASSED))
_NOT_COUNTED: Final = " (not counted: it reached nothing)"
_LARGEST_STATUS: Final = 999


# Compiled, these are faster than FINDING.unpack.
def _number(finding: bytes) -> int:
    return finding[1] + 256 * finding[2]


def _after_ms(finding: bytes) -> int:
    unsigned = finding[3] + 256 * (finding[4] + 256 * (finding[5] + 256 * finding[6]))
    return unsigned - 2**32 if finding[6] >= 128 else unsigned


def _took_ms(finding: bytes) -> int:
    return finding[7] + 256 * finding[8]


def all_passed(found: dict[int, bytes]) -> bool:
    """Whether every node saw the follower pass all of its checks."""
    return all(each[0] in _FULLY_PASSED for each in found.values())


def median_ms(found: dict[int, bytes]) -> int | None:
    """Return the median response time of the nodes that got the right response."""
    times = [_took_ms(each) for each in found.values() if each[0] in _TIMED]
    times.sort()
    return times[len(times) // 2] if times else None


def expiries_in(found: dict[int, bytes]) -> list[Expiry]:
    """Return the certificate of each node that saw one expire soon."""
    expiries = []
    for each in found.values():
        number = _number(each)
        if number > _LARGEST_STATUS and each[0] in _WITH_CERTIFICATE:
            expiry = split_status(each[0], number)[1]
            if expiry is not None:
                expiries.append(expiry)
    return expiries


def part_of(parts: tuple[tuple[int, int, str], ...], code: int, number: int) -> str:
    """Return the name of the check or condition that a finding is about, or "". parts: see Why."""
    for its_code, its_number, name in parts:
        if its_code == code and its_number == number:
            return name
    return ""


def seen(
    found: dict[int, bytes],
    opened_at: int,
    cut_off: list[int],
    parts: tuple[tuple[int, int, str], ...],
    rules: int,
) -> list[dict[str, Any]]:
    """Return the rows of Why.seen."""
    rows: list[dict[str, Any]] = []
    code, number, name, words = -1, 0, "", ""
    for node, finding in found.items():
        if finding[0] != code or _number(finding) != number:  # the nodes usually agree
            code, number = finding[0], _number(finding)
            name, words = describe(code, number, part_of(parts, code, number), rules)
        saw = words + _NOT_COUNTED if cut_off and node in cut_off and code in SILENT else words
        at = None if name == "nothing" else opened_at + _after_ms(finding)
        took = _took_ms(finding) if at is not None and code in _WITH_TIME else None
        rows.append({"node": node, "at": at, "code": name, "saw": saw, "ms": took})
    return rows


def add_sites(rows: list[dict[str, Any]], sites: Mapping[int, str]) -> None:
    """Add `site` to the rows of the nodes that have a name."""
    for row in rows:
        if row["node"] in sites:
            row["site"] = sites[row["node"]]


def sentence(rows: list[dict[str, Any]], excuse: str | None) -> str:
    """Return the text of Why.sentence."""
    by_site = any("site" in row for row in rows)
    if not by_site and len(rows) > 1 and excuse is None and all(row["saw"] is rows[0]["saw"] for row in rows):
        return "nodes " + _said_by(rows)
    groups: dict[str, list[dict[str, Any]]] = {}
    for row in rows:
        groups.setdefault(row["saw"], []).append(row)
    in_order = sorted(groups.values(), key=len)
    parts = [_said_by(each, by_site=by_site) for each in in_order]
    if parts and not by_site:
        parts[0] = ("node " if len(in_order[0]) == 1 else "nodes ") + parts[0]
    if excuse is not None:
        parts.append(f"excused: {excuse}")
    return "; ".join(parts)


def _said_by(rows: list[dict[str, Any]], *, by_site: bool = False) -> str:
    """Return what several nodes saw alike, such as "1, 2 and 3: 200 in 84 to 91 ms"."""
    saw: str = rows[0]["saw"]
    words, took = saw.removesuffix(_NOT_COUNTED), ""
    if rows[0]["ms"] is not None:
        times: list[int] = [row["ms"] for row in rows]
        times.sort()
        took = f" in {times[0]} ms" if times[0] == times[-1] else f" in {times[0]} to {times[-1]} ms"
    if by_site:
        nodes = _listed(*[row.get("site") or f"node {row['node']}" for row in rows])
    else:
        nodes = _listed(*[row["node"] for row in rows])
    return f"{nodes}: {words}{took}{saw[len(words) :]}"


@lru_cache(maxsize=1000)
def _listed(*nodes: int | str) -> str:
    *others, last = map(str, nodes)
    return f"{', '.join(others)} and {last}" if others else last

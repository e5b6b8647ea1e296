"""Interprets the replies to FLEET TEST, with which a node probes a service at once.

FLEET TESTALL collects the replies of all nodes. The command line asks each node itself (remote/trials.py),
which also works with nodes that cannot reach each other.
"""

from __future__ import annotations

from collections.abc import Sequence
from enum import StrEnum
from typing import Any

import msgspec

from super_node.ledger.enrollment.followers import EXCUSED, HIT, MISSED
from super_node.ledger.measurement.check_spelling import mistakes
from super_node.ledger.measurement.check_types import Check
from super_node.ledger.measurement.findings import FAILED, PASSED, FindingCode, Findings, pack
from super_node.ledger.measurement.uptime_replies import PushStatus
from super_node.operations.fleet.roster import NotFoundError, read_roster
from super_node.operations.fleet.sheet_cells import ADD_SCHEME
from super_node.operations.pushes import read_service
from super_node.runtime.asking import Asker, ClusterError, fields

UNREACHABLE, ERROR = "unreachable", "error"  # codes for a node that has not probed


class TrialVerdict(StrEnum):
    """The result of a trial on all nodes. `fleet test --json` prints the values."""

    PASSED = "passed"
    FAILED = "failed"
    UNDECIDED = "undecided"


_VERDICTS = {HIT: TrialVerdict.PASSED, MISSED: TrialVerdict.FAILED, EXCUSED: TrialVerdict.UNDECIDED}


class TrialResult(msgspec.Struct):
    """One node's result. code: as in FOLLOWER WHY, or UNREACHABLE or ERROR. passed: None without a probe."""

    node: int
    voter: bool
    code: str
    saw: str
    ms: int | None = None
    note: str | None = None
    passed: bool | None = None
    site: str | None = None


def tested_follower(cluster: Asker, name: str) -> tuple[str, PushStatus | None, list[str]]:
    """Return a follower's id, the status of its pushes unless it has a check, and its check's mistakes.

    A check with a mistake is refused today, but the ledger may hold one. Raises ClusterError."""
    try:
        follower = read_roster(cluster).follower(name)
    except NotFoundError as error:
        if "." in name or ":" in name:
            raise NotFoundError(f"{error} ({ADD_SCHEME})") from None
        raise

    if follower.check:
        check = Check.from_shown(follower.check.as_dict())
        warnings = [mistake for endpoint in check.endpoints for _, mistake in mistakes(endpoint)]
        return follower.id, None, warnings

    push = read_service(cluster, follower.id).push
    if push is None:
        raise ClusterError(f"{follower.name!r} has no health check: specify a URL instead")
    return follower.id, push, []


def probe_from_all(
    cluster: Asker, follower_id: str, check: Sequence[str] = (), *, keep_secrets: bool = False
) -> list[TrialResult]:
    """Return each node's result for a URL with its options, or else the stored check. Raises ClusterError."""
    command = ["FLEET", "TESTALL", follower_id]  # the nodes answer this themselves, without the ledger
    if keep_secrets:
        command.append("KEEPSECRETS")
    if check:
        command += ["CHECK", *check]

    replies = map(fields, cluster.ask(*command))
    return [as_trial_result(reply["node"], bool(reply["voter"]), reply) for reply in replies]


def as_trial_result(node: int, voter: bool, reply: Any) -> TrialResult:
    """Return the result in a node's reply to FLEET TEST."""
    probe = fields(reply)
    finding = _saw(probe["code"])

    passed = None
    if finding in PASSED:
        passed = True
    elif finding in FAILED:
        passed = False

    return TrialResult(
        node=node,
        voter=voter,
        code=probe["code"],
        saw=probe["saw"],
        ms=probe["ms"],
        note=probe["note"],
        passed=passed,
    )


def _saw(code: str) -> FindingCode:
    return FindingCode.__members__.get(code.upper(), FindingCode.NOTHING)


def decide(results: Sequence[TrialResult]) -> TrialVerdict:
    """Return what the ledger would make of these results. One service alone cannot show that a node is cut
    off, so every voter's result counts."""
    by_node = {}
    for result in results:
        if result.voter:
            finding = pack(_saw(result.code), 0, 0, 0)
            by_node[result.node] = {"": finding}

    outcomes = Findings.of([""], by_node).outcomes([])
    return _VERDICTS[outcomes[""]]

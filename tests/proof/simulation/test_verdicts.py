"""The simulation's check of a service that has passed a probe, and that nodes then do not dial."""

from __future__ import annotations

import msgspec
import pytest

from super_node.ledger.measurement.findings import FindingCode, Findings, pack
from tests.proof.simulation.checker import SafetyViolation
from tests.proof.simulation.terms import Agreed, Opened
from tests.proof.simulation.verdicts import FORBIDDEN, Verdicts

NAMES = ("hidden", "other-1", "other-2")
REACHING = (FindingCode.FORBIDDEN, FindingCode.STATUS, FindingCode.STATUS)
ABSENT = (FindingCode.NOTHING,) * 3


def measure(health: str, *nodes: tuple[FindingCode, ...]) -> None:
    """Check this health of "hidden" in an interval in which each node saw this of NAMES."""
    verdicts = Verdicts(passed={"hidden"}, answered={"hidden"})
    found = {
        node: {name: pack(saw, 0, 0, 0) for name, saw in zip(NAMES, seen, strict=True)}
        for node, seen in enumerate(nodes, 1)
    }
    for node, by_name in found.items():
        for name, finding in by_name.items():
            verdicts.found[1, node, name].add(finding)
    findings = msgspec.msgpack.encode(Findings.of(NAMES, found))
    verdicts.close([b"~CLOSE", b"1", b"1", b"FOUND", findings], tuple(found))
    opened = Opened((0, 1000), {"hidden": Agreed(url=FORBIDDEN)}, ())
    verdicts.measure(1, opened, {"hidden": health}, {"hidden": "excused"})


def test_it_has_to_be_down_if_most_nodes_do_not_dial_it() -> None:
    measure("down", REACHING, REACHING, ABSENT)
    with pytest.raises(SafetyViolation, match="it has passed before"):
        measure("unmeasured", REACHING, REACHING, ABSENT)


@pytest.mark.parametrize("last", [FindingCode.TIMEOUT, FindingCode.REFUSED, FindingCode.NOTHING])
def test_a_node_that_is_cut_off_does_not_count_toward_that_majority(last: FindingCode) -> None:
    measure("unmeasured", REACHING, (FindingCode.FORBIDDEN, FindingCode.TIMEOUT, last), ABSENT)


@pytest.mark.parametrize(
    "others", [(FindingCode.REFUSED, FindingCode.REFUSED), (FindingCode.TIMEOUT, FindingCode.NOTHING)]
)
def test_a_refusal_or_one_silent_service_cuts_no_node_off_if_all_see_it(
    others: tuple[FindingCode, ...],
) -> None:
    with pytest.raises(SafetyViolation, match="it has passed before"):
        measure("unmeasured", *[(FindingCode.FORBIDDEN, *others)] * 3)


def test_it_must_not_be_down_because_one_node_does_not_dial_it() -> None:
    with pytest.raises(SafetyViolation, match="too few nodes could test it"):
        measure("down", REACHING, ABSENT, ABSENT)

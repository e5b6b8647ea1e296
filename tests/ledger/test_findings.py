"""What a majority of the nodes makes of their findings."""

from __future__ import annotations

from itertools import product

import pytest

from super_node.ledger.enrollment.followers import OUTCOME_NAMES
from super_node.ledger.measurement.findings import FINDING, FindingCode, Findings, pack
from tests.ledger.findings_support import findings


def outcomes(**seen: str) -> dict[str, str]:
    found = findings(seen)
    return {name: OUTCOME_NAMES[each] for name, each in found.outcomes(found.cut_off()).items()}


@pytest.mark.parametrize(
    ("outcome", "cases"),
    [
        ("hit", "+ ++ +++ +r+ 5++ ++? f++ +++rr ++r?? +++?"),
        ("missed", "r 5 rrr +rr 55+ t?t ++rrr +rr?b"),
        ("excused", "? f +? +r +?? r?? fff +r? b5+ ++??? rr??b ++rr? ++??"),
    ],
)
def test_a_service_is_judged_by_the_majority_of_those_that_could_test(outcome: str, cases: str) -> None:
    for letters in cases.split():
        assert outcomes(a=letters, other="+" * len(letters))["a"] == outcome, letters


@pytest.mark.parametrize(
    ("outcome", "cases"),
    [
        ("hit", "pp? np? pn? p?? p???? npp?n ppn"),
        ("missed", "nn? nnn nnn?? npnn?"),
        ("excused", "n?? ??? nn??? npn npn??"),
    ],
)
def test_a_member_that_somebody_reaches_has_a_voice_of_its_own(outcome: str, cases: str) -> None:
    for letters in cases.split():
        assert outcomes(**{"node-9": letters}) == {"node-9": outcome}, letters


def test_nodes_that_reach_nothing_are_the_ones_that_are_cut_off() -> None:
    assert findings({"a": "+tr", "b": "rtr", "node-1": "?pp"}).cut_off() == [2, 3]
    assert outcomes(a="+tr", b="rtr") == {"a": "excused", "b": "excused"}
    assert outcomes(a="+t+", b="5t+", c="5t5") == {"a": "hit", "b": "excused", "c": "missed"}
    assert findings({"a": "+5f"}).cut_off() == [], "a wrong answer is an answer; no test is no failure"


def test_where_no_node_reaches_anything() -> None:
    assert outcomes(a="ttt", b="ttt") == {"a": "excused", "b": "excused"}
    assert outcomes(a="ttt", b="rrr") == {"a": "missed", "b": "missed"}
    assert outcomes(a="ttt") == {"a": "missed"}


@pytest.mark.parametrize("honest", [2, 4])
def test_one_liar_gets_no_dead_service_paid_and_no_live_one_fined(honest: int) -> None:
    for lies in product("+5rt?pn", repeat=2):
        for heard in product((True, False), repeat=honest):
            up, down = ("".join(letter if each else "?" for each in heard) for letter in "+r")
            found = outcomes(up=lies[0] + up, down=lies[1] + down)
            assert found["up"] != "missed" and found["down"] != "hit"
            assert not all(heard) or found == {"up": "hit", "down": "missed"}


def test_a_code_that_is_unknown_counts_as_no_test() -> None:
    odd = Findings(["a"], {1: bytes([200]) * FINDING.size, 2: bytes([15]) * FINDING.size})
    assert (odd.cut_off(), odd.outcomes([])) == ([], {"a": OUTCOME_NAMES.index("excused")})


def test_numbers_that_do_not_fit_are_cut() -> None:
    assert FINDING.unpack(pack(FindingCode.SLOW, -1, 2**40, 1e9)) == (
        FindingCode.SLOW,
        0,
        2**31 - 1,
        2**16 - 1,
    )

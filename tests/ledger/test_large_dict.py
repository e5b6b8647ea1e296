"""LargeDict is a dict but for its order; Claims keeps that too."""

from __future__ import annotations

from hypothesis import given
from hypothesis import strategies as st

from super_node.ledger.large_dict import LargeDict
from super_node.ledger.points.claims import Claims, key
from tests.ledger.test_roll_forward import claim


@given(st.lists(st.tuples(st.text("abc", max_size=3), st.none() | st.integers())))
def test_it_holds_what_a_dict_holds(changes: list[tuple[str, int | None]]) -> None:
    large: LargeDict[int] = LargeDict()
    plain: dict[str, int] = {}
    for name, value in changes:
        if value is None:
            assert large.pop(name, None) == plain.pop(name, None)
        else:
            large[name] = plain[name] = value
        assert (large.get(name), name in large, len(large)) == (plain.get(name), name in plain, len(plain))
    assert dict(large) == plain


@given(st.lists(st.tuples(st.text("abc", max_size=3), st.integers())))
def test_claims_are_in_the_order_of_a_dict(made: list[tuple[str, int]]) -> None:
    claims, plain = Claims(), {}
    for node, amount in made:
        claims[key(node, "own")] = plain[key(node, "own")] = claim(node, amount, 0, 1)
    assert list(claims.items()) == list(plain.items())
    assert list(claims.in_order) == list(plain.values())

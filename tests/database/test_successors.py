"""A restored cluster knows its predecessors by their ids."""

from __future__ import annotations

import pytest

from super_node.database.successors import succeeds, successor_of


@pytest.mark.parametrize("first", ["0" * 32, "5e" * 16, "f" * 32])
def test_a_cluster_succeeds_all_before_it_and_no_other(first: str) -> None:
    ids = [first]
    for _ in range(5):
        ids.append(successor_of(ids[-1]))
    for number, each in enumerate(ids):
        assert len(each) == 32
        assert [other for other in (*ids, "a1" * 16, "", "edited") if succeeds(each, other)] == ids[:number]

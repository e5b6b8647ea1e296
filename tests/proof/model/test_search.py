"""The exhaustive search: small scopes to their end, and bugs that it must find."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.proof.model.scopes import SCOPES
from tests.proof.model.search import Search
from tests.proof.model.transcript import transcript
from tests.proof.mutants.run import MUTANTS, copy_tree, planted, search


def exhaust(name: str) -> set[str]:
    """Search the scope to its end; returns what was reached on the way."""
    made = Search(SCOPES[name])
    result = made.run()
    assert not result.violation, transcript(made, result)
    assert result.exhausted
    assert result.states == len(made.parents) > 1
    return set(result.reached)


def test_elections_are_safe() -> None:
    reached = exhaust("elections")
    assert reached >= {
        *("a leader", "leaders in two terms", "another leader"),
        *("a committed entry", "commits in two terms", "a conflict truncated"),
    }


def test_a_cluster_of_one_and_of_two_are_safe_through_crashes() -> None:
    assert exhaust("alone") >= {"a committed entry", "commits in two terms", "a crash"}
    assert exhaust("two-nodes") >= {"another leader", "a committed entry", "a crash"}


@pytest.mark.parametrize(
    "why",
    [
        "two votes in a term: two leaders",
        "a leader counts its own entries before they are on its disk",
        "two voters at once",
        "half of an even cluster counts for a majority",
    ],
)
def test_a_bug_put_back_is_found(why: str, tmp_path: Path) -> None:
    (mutant,) = (each for each in MUTANTS if each.why == why)
    tree = copy_tree(tmp_path / "tree")
    with planted(mutant, tree):
        violation, output = search(tree, mutant.scope, states=100_000)
    assert violation, output
    assert f"# {violation}" in output  # the way there is printed

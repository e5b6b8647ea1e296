"""Arguments as people type them."""

from __future__ import annotations

import pytest

from super_node.commands import RefusedError
from super_node.ledger.arguments import duration, whole
from tests.ledger.findings_support import allow_maintenance
from tests.ledger.ledger_driver import Driver


@pytest.mark.parametrize("typed", ["1000000", "+1000000", "1,000,000", "1.000.000", "1 000 000", "1'000'000"])
def test_a_whole_number(typed: str) -> None:
    assert whole(typed.encode(), "n") == 10**6


@pytest.mark.parametrize("typed", ["1.000", "1,00", "2,5", "0,100", "1,000.000", "1e3", "1k", "+-1", "٣", ""])
def test_an_ambiguous_number_is_refused_with_an_example(typed: str) -> None:
    with pytest.raises(RefusedError, match="such as 1000"):
        whole(typed.encode(), "n")


@pytest.mark.parametrize("typed", ["5400", "+5,400", "90m", "1h30m", "1H 30min", "1.5h", "90 minutes"])
def test_a_duration(typed: str) -> None:
    assert duration(typed.encode(), "n", 1, 10**6) == 5400


@pytest.mark.parametrize("typed", ["1:30", "1h30", "h", "1.5s", "1.000s", "1,5h", "2 months", "-1h"])
def test_an_ambiguous_duration_is_refused_with_an_example(typed: str) -> None:
    with pytest.raises(RefusedError, match="1h30m"):
        duration(typed.encode(), "n", 1, 10**6)


@pytest.mark.parametrize(
    "words",
    [
        ("FOLLOWER AWAY", "a", "now", "1h", "disks"),
        ("FOLLOWER AWAY", "a", "+2h", 60, "disks"),
        ("FOLLOWER WEIGHT", "a", "1,000"),
        ("FOLLOWER CHECK", "a", "https://a/", "WITHIN", "2s"),
        ("FOLLOWER CHECK", "a", "https://a/", "CERT", "2w"),
        ("REWARD ADJUST", "a", "+120", "goodwill", "id"),
        ("REWARD START", "dec", "1,000", "all", "run"),
    ],
)
def test_commands_take_them_once_all_nodes_do(words: tuple[object, ...]) -> None:
    book = Driver(rules=8)
    book.take_office()
    allow_maintenance(book)
    book.join("a")
    assert str(book.do(*words)).startswith("ERR")
    book.rules = 9
    assert not str(book.do(*words)).startswith("ERR")

"""What the ledger notes for `notify`, and the commands by which that reads and remembers."""

from __future__ import annotations

from typing import Any

import pytest

from super_node.commands import Error
from super_node.ledger.enrollment import lifecycle
from super_node.ledger.field_types import DAY_MS
from super_node.ledger.notification import notice_commands, notices
from tests.ledger.ledger_driver import Driver
from tests.ledger.test_snapshot import restored

HOOK = "jsons://example.org/hook/top-secret"


def noted(book: Driver) -> list[tuple[Any, ...]]:
    """Kind and whom it is about, of each."""
    return [(row[2], row[3]) for row in book.read("NOTICE LIST", 0)[1]]


def banned(*names: str, **policy: Any) -> Driver:
    book = Driver()
    book.take_office(ban_threshold=1, **policy)
    book.join(*names)
    book.round()
    return book


@pytest.mark.parametrize(("threshold", "warned_at"), [(1, []), (2, []), (3, [2]), (4, [2, 3]), (10, [5, 9])])
def test_no_warning_is_for_a_single_miss(threshold: int, warned_at: list[int]) -> None:
    book = Driver()
    book.take_office(ban_threshold=threshold)
    book.join("a")
    for _ in range(threshold):
        book.round()
    *warnings, ban = (row for row in book.read("NOTICE LIST", 0)[1] if row[2] != "down")
    assert [row[2:6] for row in warnings] == [["warning", "a", each, threshold] for each in warned_at]
    assert ban[2:7] == ["ban", "a", book.info("a")["banned_until"], int(threshold > 1), "misses"]


@pytest.mark.parametrize("then", ["nothing", "JOIN first", "JOIN later", "LEAVE"])
def test_the_end_of_a_ban_is_noted_once_whatever_the_follower_does(then: str) -> None:
    book = banned("a")
    book.round(excused=1)
    assert noted(book) == [("ban", "a")]
    book.at_ms += 600_000
    if then == "JOIN first":
        book.join("a")
    book.round(excused=1)
    if then == "JOIN later":
        book.join("a")
    elif then == "LEAVE":
        book.ok("FOLLOWER LEAVE", "a")
    book.round(excused=1)
    assert noted(book) == [("ban", "a"), ("ban over", "a")]


def test_a_pardon_is_the_only_end_of_its_ban() -> None:
    book = banned("a", "b")
    book.ok("FOLLOWER PARDON", "a", "our fault: a switch")
    book.at_ms += 600_000
    book.round("a")
    assert noted(book)[2:] == [("pardon", "a"), ("ban over", "b")]
    assert book.read("NOTICE LIST", 2)[1][0][6] == "our fault: a switch"


def test_a_payout_is_noted_when_complete_paid_or_undone_however_often_it_is_said(book: Driver) -> None:
    book.join("a", "b")
    book.round("a")
    book.do("REWARD START", "begun", 1, "all", "run")
    for words in (
        ("UNDO", "begun", 0),
        ("PAYOUT", "p", 0),
        ("UNDO", "p", 0),
        ("PAYOUT", "q", 0),
        ("PAID", "q"),
    ):
        for _ in range(2):
            assert not isinstance(book.do("REWARD", *words), Error)
    assert noted(book) == [("payout", "p"), ("undone", "p"), ("payout", "q"), ("paid", "q")]
    assert book.read("NOTICE FOLLOWERS", 0, "p") == [
        0,
        [["a", "", 0, "active", 0, 10, [1, 0, 0, 10]], ["b", "", 0, "active", -5, 0, [0, 1, 0, -5]]],
    ]


def test_many_excused_intervals_are_noted_once_and_so_is_their_end() -> None:
    book = Driver()
    book.take_office(ban_threshold=60)
    crowd = [f"w{n}" for n in range(10)]
    book.join(*crowd)
    for answering in ([], [], crowd):
        book.round(*answering)
    for _ in range(4):
        book.round(excused=1)
    assert noted(book) == []
    for excused in (0, 0, 0, 1, 0, 0, 0):
        book.round(excused=excused)
    book.round(*crowd)
    book.round(*crowd)
    assert noted(book) == [("excused", ""), ("counted", "")]


def test_a_full_outbox_is_noted_once_a_day() -> None:
    book = Driver(outbox_bytes=60)
    book.take_office()
    book.join("a", "b")
    for _ in range(3):
        for _ in range(6):
            book.round("a", "b")
        book.ok("~PROJECTED", book.index)
    assert noted(book) == [("outbox", "")]
    book.at_ms += DAY_MS
    for _ in range(6):
        book.round("a", "b")
    assert noted(book) == [("outbox", "")] * 2


def test_older_rules_note_nothing() -> None:
    book = Driver(outbox_bytes=60)
    book.rules = 7
    book.take_office(ban_cooldown_s=1)
    book.join(*(f"w{n}" for n in range(10)))
    for _ in range(7):
        book.round()
    book.ok("FOLLOWER PARDON", "w1", "why")
    book.do("REWARD PAYOUT", "p", 0)
    assert vars(book.ledger.notices) == vars(notices.Notices())
    assert b"notices" not in b"".join(book.machine().dump())


def test_the_oldest_go_and_pages_go_on_behind_any_number(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(notices, "MAX_NOTICES", 5)
    monkeypatch.setattr(notice_commands, "NOTICES_A_PAGE", 3)
    book = restored(banned(*"abcdefg"))
    for after, serials in {0: [3, 4, 5], 3: [4, 5, 6], 6: [7], 7: [], 2**62: []}.items():
        newest, page = book.read("NOTICE LIST", after)
        assert (newest, [row[0] for row in page]) == (7, serials)
    book.ok("FOLLOWER PARDON", "a", "why")
    assert book.read("NOTICE LIST", 0)[1][0][0] == 4


def test_an_address_stands_with_its_follower_until_off() -> None:
    book = banned("a")
    book.ok("FOLLOWER NOTIFY", "a", HOOK, "daily")
    assert restored(book).read("NOTICE LIST", 0)[1][0][7:] == [HOOK, "banned", 0, ""]
    assert book.read("NOTICE FOLLOWERS", 0)[1][0][:3] == ["a", HOOK, 1]
    assert "top-secret" not in str(book.info("a"))
    book.ok("FOLLOWER NOTIFY", "a", "off")
    assert book.read("NOTICE FOLLOWERS", 0)[1][0][:3] == ["a", "", 0]


def test_a_ban_for_spam_is_noted_with_whether_there_is_a_check(book: Driver) -> None:
    book.ok("FOLLOWER CHECK", "a", "http://example.org/")
    for _ in range(4):
        book.do("FOLLOWER REPORT", "a", 99, "")
    assert book.read("NOTICE LIST", 0)[1][0][6:] == ["spam", "", "banned", 1, ""]


@pytest.mark.parametrize(
    "words",
    [
        ("a", "top-secret"),
        ("a", f"{HOOK} b"),
        ("a", HOOK + "x" * 1024),
        ("a", "top-secret@example.org\r\nBcc: b@example.org"),
        ("a", HOOK, HOOK),
        ("a", "OFF", "DAILY"),
        (HOOK, "a"),
        ("nobody", HOOK),
    ],
)
def test_what_is_no_address_is_refused_and_not_repeated(book: Driver, words: tuple[str, ...]) -> None:
    book.join("a")
    before, reply = book.digest(), book.do("FOLLOWER NOTIFY", *words)
    assert isinstance(reply, Error) and "top-secret" not in reply
    assert book.digest() == before


def test_addresses_and_marks_have_bounds(book: Driver, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(notice_commands, "MAX_ADDRESSES", 1)
    monkeypatch.setattr(notice_commands, "MAX_MARKS", 1)
    book.join("a", "b")
    book.ok("FOLLOWER NOTIFY", "a", HOOK)
    book.ok("FOLLOWER NOTIFY", "a", "a@example.org")
    assert isinstance(book.do("FOLLOWER NOTIFY", "b", HOOK), Error)
    turn = book.do("NOTICE LEASE", "run", 1)
    assert book.do("NOTICE MARK", turn, "x", 1) == 1
    assert isinstance(book.do("NOTICE MARK", turn, "y", 1), Error)
    assert book.do("NOTICE MARK", turn, "y", 1, "x", "") == 1


def test_a_forgotten_follower_leaves_no_address_and_no_ban(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(lifecycle, "MAX_FOLLOWERS", 1)
    book = banned("a")
    book.ok("FOLLOWER NOTIFY", "a", HOOK)
    book.ok("~PROJECTED", book.index)
    book.join("b")
    book.at_ms += 600_000
    book.round("b")
    assert noted(book) == [("ban", "a")]
    assert b"top-secret" not in b"".join(book.machine().dump())


def test_one_run_has_the_lease_and_only_its_marks_count(book: Driver) -> None:
    assert [book.do("NOTICE LEASE", run, 1000) for run in ("one", "two", "one")] == [1, 0, 1]
    book.at_ms += 1000
    assert book.do("NOTICE MARK", 1, "place", 5) == 1, "run out, but nobody else has had it"
    assert book.do("NOTICE LEASE", "two", 1000) == 2
    assert book.do("NOTICE MARK", 1, "place", 6) == 0
    assert restored(book).read("NOTICE MARKS", 0) == [0, [["place", "5"]]]
    assert [book.do("NOTICE LEASE", "two", 0), book.do("NOTICE LEASE", "one", 1000)] == [2, 3]


def test_an_address_in_the_place_of_the_name_is_not_repeated() -> None:
    reply = Driver().do("FOLLOWER NOTIFY", "json://h/secret", "OFF")
    assert isinstance(reply, Error) and "secret" not in str(reply)

"""Names, owners, transfers, an admin's removal and the fleet's lease."""

from __future__ import annotations

import pytest

from super_node.ledger.enrollment.terms import FormerOwner
from super_node.ledger.field_types import DAY_MS
from tests.ledger.findings_support import check, judge
from tests.ledger.ledger_driver import Driver

IBAN, OTHER_IBAN = "DE89370400440532013000", "GB82WEST12345698765432"
SECRET_CHECK = ("https://ann:hunter2@a.example/?key=k3y", "HEADER", "X-Token", "t0ken")


def test_renaming_keeps_the_history_and_the_balance(book: Driver) -> None:
    check(book, "a")
    judge(book, a="+++")
    before = book.info("a")
    book.ok("FOLLOWER SET", "a", "NAME", " 市役所 roof ", "GROUP", "Nörd")
    assert book.info("a") == before | {"name": "市役所 roof", "group": "Nörd"}
    assert before["balance"] > 0 and ("name", "a", "a", "市役所 roof") in book.audited()


@pytest.mark.parametrize(
    "wrong",
    [
        ("WEIGHT", "2.5"),
        ("OWNER", "nobody"),
        ("GROUP", "a\x1b[2Jb"),
        ("GROUP", "a\x9b2Jb"),
        ("GROUP", "x" * 257),
        ("NAME", "twice"),
        ("COLOR", "red"),
        ("WEIGHT",),
        ("CHECK",),
        ("CHECK", "ftp://a"),
        ("KEEPSECRETS", "CHECK", *SECRET_CHECK),
    ],
)
def test_one_wrong_option_changes_nothing(book: Driver, wrong: tuple[str, ...]) -> None:
    before = book.digest()
    assert str(book.do("FOLLOWER SET", "a", "ENROLL", "NAME", "A", *wrong)).startswith("ERR ")
    assert book.digest() == before


def test_only_enroll_adds_or_readmits_and_a_repetition_changes_nothing(book: Driver) -> None:
    assert str(book.do("FOLLOWER SET", "a", "WEIGHT", 2)).startswith("NOFOLLOWER")
    words = ("FOLLOWER SET", "a", "ENROLL", "NAME", "CHECK", "WEIGHT", "1,000", "CHECK", *SECRET_CHECK)
    book.ok(*words)
    before = book.digest()
    book.ok(*words)
    assert book.digest() == before
    assert (book.info("a")["name"], book.info("a")["weight"]) == ("CHECK", 1000)
    book.ok("FOLLOWER RETIRE", "a")
    book.ok("FOLLOWER SET", "a", "CHECK", "tcp://a:1")
    assert book.info("a")["retired"] == 1
    book.ok("FOLLOWER SET", "a", "ENROLL")
    assert (book.info("a")["state"], book.info("a")["retired"]) == ("active", 0)


def test_a_check_can_change_and_keep_its_secrets(book: Driver) -> None:
    book.ok("FOLLOWER CHECK", "a", *SECRET_CHECK)
    (before,) = book.json("FLEET LIST")["followers"]
    for url in ("https://b.example/", "http://a.example/", "https://a.example:444/"):
        assert "another scheme" in str(book.do("FOLLOWER SET", "a", "KEEPSECRETS", "CHECK", url))
    book.ok("FOLLOWER SET", "a", "KEEPSECRETS", "CHECK", "https://A.example/b", "WITHIN", "2s")
    (after,) = book.json("FLEET LIST")["followers"]
    assert after["secrets"] == before["secrets"] is not None
    assert (after["check"]["url"], after["check"]["within_ms"]) == ("https://A.example/b", 2000)
    book.ok("FOLLOWER CHECK", "a", *SECRET_CHECK[:-1], "other")
    assert book.json("FLEET LIST")["followers"][0]["secrets"] != before["secrets"]


def test_the_list_has_each_follower_once_with_the_reason_for_its_health(book: Driver) -> None:
    book.take_office("node-1")
    check(book, "up", "down", "split")
    judge(book, up="+++", down="rrr", split="+5?")
    for number in range(600):
        book.ledger.followers.add_later(f"w{number}", book.at_ms)
    first = book.json("FLEET LIST")
    second = book.json("FLEET LIST", first["cursor"])
    assert len({each["id"] for each in first["followers"] + second["followers"]}) == 603
    assert second["cursor"] is None
    up, down, split = first["followers"][:3]
    assert (up["why"], down["health"], split["health"]) == (None, "down", "unknown")
    assert "refused" in down["why"] and "split" in split["why"]


def test_the_time_before_a_transfer_belongs_to_the_former_owner(book: Driver) -> None:
    check(book, "a")
    judge(book, a="rrr")
    for owner in ("ann", "bob"):
        book.ok("OWNER SET", owner)
    book.ok("FOLLOWER SET", "a", "OWNER", "ann")  # the first owner also has the time before
    judge(book, a="+++")
    book.at_ms += 500
    book.ok("FOLLOWER SET", "a", "OWNER", "bob")
    sold_at, points = book.at_ms, book.info("a")["balance"]
    judge(book, a="rrr")
    assert book.ledger.terms.of("a").former_owners == (FormerOwner("ann", sold_at, 2500, 2000, 0, 0, points),)
    book.do("FLEET EXCUSE", "x", sold_at - 3000, "now", "our fault")
    assert book.ledger.terms.of("a").former_owners == (
        FormerOwner("ann", sold_at, 2500, 1500, 500, 0, points),
    )


def test_each_former_owner_has_its_own_share(book: Driver) -> None:
    check(book, "a")
    for owner, seen in (("ann", "+++"), ("bob", "rrr"), ("eve", "+++")):
        book.ok("OWNER SET", owner)
        book.ok("FOLLOWER SET", "a", "OWNER", owner)
        judge(book, a=seen)
    shares = [
        (each["owner"], each["up_s"], each["down_s"], each["points"])
        for each in book.info("a")["former_owners"]
    ]
    assert shares == [("ann", 2, 0, 10), ("bob", 0, 2, -5)]


def recipients(book: Driver) -> list[tuple[str, str]]:
    return [(each[2], each[7]) for each in book.read("NOTICE LIST", 0)[1]]


def test_changing_the_address_first_does_not_hide_a_changed_account(book: Driver) -> None:
    book.ok("OWNER SET", "ann", "EMAIL", "ann@x.test", "ACCOUNT", IBAN)
    for address in ("one@thief.test", "two@thief.test"):
        book.ok("OWNER SET", "ann", "EMAIL", address)
    book.ok("OWNER SET", "ann", "ACCOUNT", OTHER_IBAN)
    assert recipients(book) == [
        *[("email", "ann@x.test"), ("email", "one@thief.test")],
        *[("account", "ann@x.test"), ("account", "two@thief.test")],
    ]
    assert OTHER_IBAN not in str(book.read("NOTICE LIST", 0))
    book.at_ms += 61 * DAY_MS
    book.ok("OWNER SET", "ann", "ACCOUNT", IBAN)
    assert recipients(book)[4:] == [("account", "two@thief.test")]


def test_a_follower_without_an_address_has_its_owner_s(book: Driver) -> None:
    book.ok("OWNER SET", "ann", "EMAIL", "ann@x.test")
    for name in "ab":
        book.ok("FOLLOWER SET", name, "ENROLL", "OWNER", "ann")
    book.ok("FOLLOWER NOTIFY", "b", "ops@x.test")
    assert [each[1] for each in book.read("NOTICE FOLLOWERS", 0)[1]] == ["ann@x.test", "ops@x.test"]


@pytest.mark.parametrize("is_banned", [False, True])
@pytest.mark.parametrize(
    "reversal",
    [("JOIN", "a", "1.0"), ("PARDON", "a", "why"), ("CHECK", "a", "tcp://a:1"), ("SET", "a", "ENROLL")],
)
def test_only_an_admin_reverses_an_admin_s_leave(book: Driver, is_banned: bool, reversal: tuple[str]) -> None:
    book.join("a")
    for _ in range(3 * is_banned):
        book.round()
    book.by("root", "admin", "FOLLOWER LEAVE", "a")
    book.at_ms += DAY_MS
    book.round()
    book.by("a", "user", "FOLLOWER LEAVE", "a")
    assert str(book.by("a", "user", "FOLLOWER JOIN", "a", "1.0")).startswith("RETIRED")
    assert (book.info("a")["state"], book.info("a")["removed"]) == ("left", 1)
    book.by("root", "admin", "FOLLOWER", *reversal)
    assert (book.info("a")["state"], book.info("a")["removed"]) == ("active", 0)
    book.by("a", "user", "FOLLOWER LEAVE", "a")
    assert str(book.by("a", "user", "FOLLOWER JOIN", "a", "1.0")).startswith("OK")


def test_two_runs_do_not_mix(book: Driver) -> None:
    assert book.do("FLEET LEASE", "one", 1000) == 0
    book.at_ms += 2000  # it has expired, but no other run has come
    book.ok("FLEET APPLY", "one", "FOLLOWER", "SET", "a", "ENROLL")
    assert book.do("FLEET LEASE", "two", 1000) == 5000
    assert str(book.do("FLEET APPLY", "two", "OWNER", "SET", "ann")).startswith("LEASE")
    book.at_ms += 5000
    assert book.do("FLEET LEASE", "two", 1000) == 0
    assert str(book.do("FLEET APPLY", "one", "FOLLOWER", "RETIRE", "a")).startswith("LEASE")
    assert str(book.do("FLEET APPLY", "two", "FOLLOWER", "LEAVE", "a")).startswith("ERR")
    assert (book.info("a")["state"], book.ledger.owners) == ("active", {})

"""The audit trail records who changed what."""

from __future__ import annotations

import pytest

from super_node.ledger.enrollment import audit, audit_commands
from tests.ledger.findings_support import allow_maintenance
from tests.ledger.ledger_driver import Driver, under_rules
from tests.ledger.test_roster import IBAN, SECRET_CHECK


def test_an_entry_has_the_user_the_time_and_both_values_in_the_change_s_log_entry(book: Driver) -> None:
    book.join("a")
    book.ok("FOLLOWER WEIGHT", "a", 2)
    book.by("mallory", "admin", "FOLLOWER WEIGHT", "a", 900)
    assert book.json("FOLLOWER AUDIT", "a")["entries"][0] == {
        "serial": 2, "at": book.at_ms, "user": "mallory", "action": "weight",
        "follower": "a", "owner": None, "old": 2, "new": 900,
    }  # fmt: skip
    assert book.ledger.audit_trail.entries[-1].applied_index == book.ledger.terms.of("a").applied_index


def test_each_kind_of_change_is_recorded_once_and_without_secrets(book: Driver) -> None:
    allow_maintenance(book)
    begin = book.at_ms + 60_000
    changes = [
        ("owner.add", "OWNER SET", "ann", "EMAIL", "ann@x.test"),
        ("owner.account", "OWNER SET", "ann", "ACCOUNT", IBAN),
        ("add", "FOLLOWER SET", "a", "ENROLL", "CHECK", *SECRET_CHECK),
        ("check", "FOLLOWER CHECK", "a", *SECRET_CHECK[:-1], "t0ken-2"),
        ("owner", "FOLLOWER SET", "a", "OWNER", "ann"),
        ("name", "FOLLOWER SET", "a", "NAME", "Roof"),
        ("notify", "FOLLOWER NOTIFY", "a", "jsons://x.test/t0ken"),
        ("notify", "FOLLOWER NOTIFY", "a", "private@x.test"),
        ("maintenance", "FOLLOWER AWAY", "a", begin, "1m", "disks"),
        ("maintenance", "FOLLOWER BACK", "a", begin),
        ("window", "FLEET ANNOUNCE", "w", begin, "1m", "power"),
        ("window", "FLEET CANCEL", "w"),
        ("correction", "FLEET EXCUSE", "c", "-1h", "now", "storm"),
        ("retire", "FOLLOWER RETIRE", "a"),
        ("pardon", "FOLLOWER PARDON", "a", "mistake"),
        ("adjustment", "REWARD ADJUST", "a", "+120", "goodwill", "case 1"),
        ("payout", "REWARD START", "dec", 1, "all", "run"),
        ("payout", "REWARD PAYOUT", "dec", 0),
        ("payout", "REWARD PAID", "dec"),
    ]
    for _, *words in changes:
        book.do(*words)
        book.do(*words)
    entries = book.audited()
    assert [each[0] for each in entries] == [each[0] for each in changes]
    assert all(old != new for _, _, old, new in entries)
    assert entries[-1][3] == {"name": "dec", "state": "paid", "followers": 1, "points": 120}
    assert not any(secret in str(entries) for secret in ("hunter2", "k3y", "t0ken", "private"))


def test_an_owner_sees_its_followers_and_its_former_ones_until_the_transfer(book: Driver) -> None:
    for owner in ("ann", "bob"):
        book.ok("OWNER SET", owner)
    book.ok("FOLLOWER SET", "other", "ENROLL")
    book.ok("FOLLOWER SET", "a", "ENROLL", "OWNER", "ann")
    book.ok("FOLLOWER SET", "a", "WEIGHT", 2, "OWNER", "bob")
    seen = {
        owner: [(each["serial"], each["action"]) for each in book.json("FLEET AUDIT", 0, owner)["entries"]]
        for owner in ("ann", "bob")
    }
    assert seen["ann"] == [(5, "owner"), (4, "add"), (1, "owner.add")]
    assert seen["bob"] == [(6, "weight"), (5, "owner"), (4, "add"), (2, "owner.add")]


def test_pages_reach_every_kept_entry_and_say_how_many_were_dropped(
    book: Driver, monkeypatch: pytest.MonkeyPatch
) -> None:
    for module, name, value in (
        *[(audit, "MAX_AUDIT_ENTRIES", 20), (audit, "_DROPPED_AT_ONCE", 5)],
        *[(audit_commands, "ENTRIES_A_PAGE", 2), (audit_commands, "_MAX_EXAMINED", 5)],
    ):
        monkeypatch.setattr(module, name, value)
    book.join("a", "b")
    for serial in range(1, 33):
        book.ok("FOLLOWER WEIGHT", "a" if serial in (3, 11, 12, 13, 30) else "b", serial + 1)
    serials, page = [], {"before": 0}
    while page["before"] is not None:
        page = book.json("FOLLOWER AUDIT", "a", page["before"])
        serials += [each["serial"] for each in page["entries"]]
    assert (serials, page["dropped"]) == ([30, 13, 12, 11], 10)


def test_an_owner_cannot_push_an_admin_s_change_out(book: Driver, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(audit, "MAX_AUDIT_ENTRIES", 20)
    monkeypatch.setattr(audit, "_DROPPED_AT_ONCE", 5)
    allow_maintenance(book)
    book.join("a")
    book.ok("FOLLOWER WEIGHT", "a", 900)
    for _ in range(50):
        book.ok("FOLLOWER AWAY", "a", "+1h", 60, "noise")
        book.ok("FOLLOWER BACK", "a", "+1h")
    assert book.audited()[0] == ("weight", "a", 1, 900) and len(book.audited()) < 25


@under_rules(8)
def test_nothing_is_recorded_while_older_nodes_may_take_part(book: Driver) -> None:
    book.join("a")
    book.ok("FOLLOWER WEIGHT", "a", 2)
    assert book.audited() == []

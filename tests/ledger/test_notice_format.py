"""Each kind of notice keeps its stored form, and comes back from it unchanged."""

from __future__ import annotations

from typing import Any, get_args

import msgspec
import pytest

from super_node.ledger.notification import notice_kinds as kinds
from super_node.ledger.notification.notice_kinds import BalanceEffect, BanInOutage, NoticeContent, NoticeKind
from super_node.ledger.notification.notice_replies import NoticeRow
from super_node.ledger.notification.notices import Notice


def payment(kind: NoticeKind, effect: BalanceEffect) -> kinds.PaymentNotice:
    return kinds.PaymentNotice(kind, "Ann", "5.00", "EUR", "May 2", effect)


STORED: list[tuple[NoticeContent, tuple[Any, ...]]] = [
    (kinds.OutageNotice(NoticeKind.DOWN, "a", "A", 5, 6), ("down", "a", 5, 6, "A")),
    (kinds.OutageNotice(NoticeKind.STILL_DOWN, "a", "A", 5, 6), ("still down", "a", 5, 6, "A")),
    (kinds.OutageNotice(NoticeKind.FLAPPING, "a", "", 5, 6), ("flapping", "a", 5, 6)),
    (kinds.UpNotice("a", "A", 5, 6), ("up", "a", 5, 6, "A")),
    (kinds.StableNotice("a", "A", 5), ("stable", "a", 5, 0, "A")),
    (kinds.CertificateNotice("a", "A", 5), ("certificate", "a", 5, 0, "A")),
    (kinds.CertificateNotice("a", "A", 0, 0, 2), ("certificate", "a", 0, 201, "A")),
    (kinds.PayAtRiskNotice("a", 5, 6, "99.5"), ("pay at risk", "a", 5, 6, "99.5")),
    (kinds.MovedNotice("a", "http://x", "http://y"), ("moved", "a", 0, 0, "http://x http://y")),
    (kinds.BanWarningNotice("a", 2, 3, in_outage=True), ("warning", "a", 2, 3, "outage")),
    (kinds.BanWarningNotice("a", 2, 3, in_outage=False), ("warning", "a", 2, 3)),
    (kinds.BanNotice("a", 5, "misses", BanInOutage.REPEATED), ("ban", "a", 5, 2, "misses")),
    (kinds.BanNotice("a", 5, "spam", BanInOutage.NO), ("ban", "a", 5, 0, "spam")),
    (kinds.BanOverNotice("a", BanInOutage.FIRST), ("ban over", "a", 0, 1)),
    (kinds.PardonNotice("a", "our fault"), ("pardon", "a", 0, 0, "our fault")),
    (kinds.EnrollmentNotice(NoticeKind.RETIRED, "a", "", "Ann"), ("retired", "a", 0, 0, "\nAnn")),
    (kinds.EnrollmentNotice(NoticeKind.TRANSFERRED, "a", "A", "Ann"), ("transferred", "a", 0, 0, "A\nAnn")),
    (kinds.EnrollmentNotice(NoticeKind.RECEIVED, "a", "A", "Ann"), ("received", "a", 0, 0, "A\nAnn")),
    (kinds.CorrectedNotice("a", "A", 5), ("corrected", "a", 5, 0, "A")),
    (kinds.PayoutNotice(NoticeKind.PAYOUT, "p", pays_money=False), ("payout", "p")),
    (kinds.PayoutNotice(NoticeKind.PAID, "p", pays_money=True), ("paid", "p", 0, 0, "none")),
    (kinds.PayoutNotice(NoticeKind.UNDONE, "p", True, "2026-05"), ("undone", "p", 0, 0, "2026-05")),
    (payment(NoticeKind.SENT, BalanceEffect.DEDUCTED), ("sent", "Ann", 1, 0, "5.00 EUR May 2")),
    (payment(NoticeKind.RETURNED, BalanceEffect.SET_OFF), ("returned", "Ann", 1, 0, "5.00 EUR May 2")),
    (payment(NoticeKind.RETURNED, BalanceEffect.IN_DEBT), ("returned", "Ann", 2, 0, "5.00 EUR May 2")),
    (payment(NoticeKind.REOPENED, BalanceEffect.USUAL), ("reopened", "Ann", 0, 0, "5.00 EUR May 2")),
    (kinds.AccountNotice("Ann", "none", "DE02...2051"), ("account", "Ann", 0, 0, "from none to DE02...2051")),
    (kinds.EmailNotice("Ann", "an... at x.org"), ("email", "Ann", 0, 0, "to an... at x.org")),
    (kinds.RequestNotice("Ann", "{}"), ("request", "Ann", 0, 0, "{}")),
    (kinds.LoginNotice(NoticeKind.LOGIN, "u", "Ann"), ("login", "u", 0, 0, "Ann")),
    (kinds.LoginNotice(NoticeKind.INVITED, "u", "Ann"), ("invited", "u", 0, 0, "Ann")),
    (kinds.StaffNotice("u", kinds.StaffNews.APPROVAL_OFF, ""), ("staff", "u", 0, 0, "off ")),
    (kinds.StaffNotice("u", kinds.StaffNews("newer"), "v w"), ("staff", "u", 0, 0, "newer v w")),
    (kinds.ErasedNotice(), ("erased",)),
    (kinds.ExcusedNotice(5, 3, "9 of 10"), ("excused", "", 5, 3, "9 of 10")),
    (kinds.CountedNotice(5), ("counted", "", 5)),
    (kinds.UnmeasuredNotice("dark", 2, 9, ("a", "b")), ("unmeasured", "dark", 2, 9, "a b")),
    (kinds.MeasuredNotice("dark"), ("measured", "dark")),
    (kinds.OutboxNotice(), ("outbox",)),
    (kinds.ExpiringNotice("2026-05", 2), ("expiring", "2026-05", 2)),
    (kinds.ExpiredNotice("2026-05", 24), ("expired", "2026-05", 24)),
]


@pytest.mark.parametrize(("content", "columns"), STORED)
def test_a_notice_survives_its_stored_form(content: NoticeContent, columns: tuple[Any, ...]) -> None:
    stored = Notice.with_content(1, 2, content)
    assert msgspec.msgpack.encode(stored) == msgspec.msgpack.encode(Notice(1, 2, *columns))
    assert stored.content == content
    assert msgspec.convert([1, 2, *columns], NoticeRow).content == content


def test_every_kind_and_class_has_an_example() -> None:
    assert {columns[0] for _, columns in STORED} == set(NoticeKind)
    assert {type(content) for content, _ in STORED} == set(get_args(NoticeContent))


def test_a_kind_from_a_newer_release_has_no_content() -> None:
    row = msgspec.convert([1, 2, "newer"], NoticeRow)
    assert row.kind == "newer"
    assert row.content is None

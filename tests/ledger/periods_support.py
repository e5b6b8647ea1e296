"""Pay periods of a few seconds, and their payouts."""

from __future__ import annotations

import json
from typing import Any

import msgspec

from super_node.ledger.money.payments import Line, Payment, ResultPage, Sums
from super_node.runtime.rules import Rules
from tests.ledger.ledger_driver import Driver

SHA256 = "a" * 64
AMOUNT = "123456789012345678901234567890.123456789012345678"  # beyond 64 bits and Decimal128
TIMES = ("up_ms", "down_ms", "maintenance_ms", "unmeasured_ms")


def totals(amount: str = AMOUNT) -> bytes:
    """Return the sums of a result that only has page(amount)."""
    zero = dict.fromkeys(("carried_in", "back_pay", "total", "remainder"), "0")
    return msgspec.json.encode(Sums(currency="DAI", budget=amount, carried=amount, **zero))


TOTALS = totals()


def plan(book: Driver, length_ms: int = 5000, count: int = 20) -> None:
    """Plan the periods "0", "1" and so on, from now."""
    planned = [
        {"name": str(n), "until": book.at_ms + (n + 1) * length_ms, "zone": "UTC", "length_ms": length_ms}
        for n in range(count)
    ]
    book.ok("~PERIODS", 0, json.dumps(planned))


def finish(book: Driver) -> None:
    """Close all periods that have ended."""
    while period := book.ledger.periods.closing(book.at_ms):
        book.ok("~FINISH", period.number)


def states(book: Driver) -> list[str]:
    """Return the states of the periods that have begun, oldest first."""
    return [each["state"] for each in reversed(book.json("PERIOD LIST")["periods"])]


def shares(book: Driver, period: int) -> list[dict[str, Any]]:
    found, cursor = [], 0
    while cursor is not None:
        reply = json.loads(book.raw(book.words("PERIOD SHARES", period, cursor)))
        found, cursor = found + reply["shares"], reply["cursor"]
    return found


def page(amount: str = AMOUNT, weight_ms: int = 2**90) -> bytes:
    """Return a result that credits the amount to a service without an owner."""
    figures = dict.fromkeys((*TIMES, "points", "payable_points"), 2**62) | {"weight_ms": weight_ms}
    line = Line(follower="a", owner="ann", **figures, factor="1", flagged=False, amount=amount)
    money = {"earned": amount, "carried": amount} | dict.fromkeys(("back_pay", "carried_in", "amount"), "0")
    payment = Payment(
        owner="service:z",
        name="z",
        account="",
        account_changed_at=1_700_000_000_123,
        **money,
        held="no account",
    )
    return msgspec.json.encode(ResultPage(lines=(line,), payments=(payment,)))


def claim_points(book: Driver, name: str, period: int) -> dict[str, int]:
    """Begin a period's payout, and return what it claims."""
    started = book.do("PERIOD START", name, period, '{"pool":"1"}', "run")
    assert isinstance(started, dict), started
    return dict(book.do("REWARD PAYOUT", name, 0)[2])


def pay(book: Driver, name: str, period: int) -> dict[str, int]:
    """Make a period's whole payout, and return what it claims."""
    claimed = claim_points(book, name, period)
    book.ok(
        "PERIOD RECORD",
        name,
        SHA256,
        0,
        page() if book.rules >= Rules.LARGE_WEIGHTS else page(weight_ms=2**62),
    )
    assert book.do("PERIOD COMMIT", name, SHA256, 1, TOTALS)["complete_at"]
    return claimed

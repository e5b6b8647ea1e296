"""Documents: exactly the contract's fields and BSON types."""

from __future__ import annotations

import re
from datetime import UTC, datetime

import pytest
from bson import Binary, Int64
from hypothesis import given
from hypothesis import strategies as st

from super_node.database import client
from super_node.database.documents import (
    COLLECTIONS,
    checkpoint_document,
    plain,
    row_document,
    summary_document,
    to_data,
    to_date,
)
from super_node.ledger.enrollment.followers import Follower
from super_node.ledger.enrollment.terms import Away, Terms
from super_node.ledger.measurement.check_types import Check
from super_node.ledger.measurement.intervals import ClosedInterval
from super_node.ledger.measurement.why import Why
from super_node.ledger.outbox import BanRow, DayRow, ExplainedRow, IntervalRow
from super_node.ledger.points.claims import Adjustment, Claim
from tests.ledger.findings_support import findings
from tests.support.documents import interval_document, reward_document, through_bson

NOON = datetime(2026, 1, 2, 12, 0, 0, 7000, tzinfo=UTC)
NOON_MS = 1_767_355_200_007


def reward(**changes: object) -> Follower:
    fields: dict = {
        "id": "w1", "kind": "outside", "address": "10.0.0.1:9", "state": "banned", "balance": -5,
        "earned": 10, "penalties": 15, "claimed": 0, "misses_in_row": 3, "spam": 1, "banned_until": NOON_MS,
        "joined_at": NOON_MS, "updated_at": NOON_MS, "applied_index": 9,
    }  # fmt: skip
    return Follower(ordinal=0, **(fields | changes))


def test_a_rewards_document_has_the_contracts_fields() -> None:
    assert through_bson(reward_document(reward())) == {
        "_id": "w1", "node": "w1", "kind": "outside", "address": "10.0.0.1:9", "state": "banned",
        "amount": -5, "earned": 10, "penalties": 15, "claimed": 0, "adjusted": 0, "misses_in_row": 3,
        "spam": 1, "banned_until": NOON, "ban_reason": None, "pardon_reason": None, "joined_at": NOON,
        "updated_at": NOON, "applied_index": 9,
    }  # fmt: skip


def test_a_follower_never_banned_has_null_and_a_pardon_keeps_its_reason() -> None:
    document = reward_document(reward(banned_until=None, pardon_reason="apologised"))
    assert document["banned_until"] is None
    assert document["pardon_reason"] == "apologised"


def test_an_intervals_document_has_the_contracts_fields_and_key_order() -> None:
    row = IntervalRow(7, "w1", NOON_MS, NOON_MS, NOON_MS, "hit", 10, 20, b"ok", 2, 3, 11)
    document = through_bson(interval_document(row))
    assert document == {
        "_id": {"interval": 7, "node": "w1"}, "interval": 7, "node": "w1", "opened_at": NOON, "due_at": NOON,
        "closed_at": NOON, "outcome": "hit", "delta": 10, "amount": 20, "data": "ok", "leader": 2, "term": 3,
        "applied_index": 11,
    }  # fmt: skip
    assert list(document["_id"]) == ["interval", "node"]


def test_a_tested_turn_says_which_node_saw_what_and_when() -> None:
    why = Why(7, NOON_MS - 100, None, findings({"w1": "+r?"}).by_node, [])
    row = ExplainedRow(7, "w1", NOON_MS, NOON_MS, NOON_MS, "excused", 0, 20, None, 2, 3, 11, why)
    document = through_bson(interval_document(row))
    assert document["why"] == "node 1: 200 in 84 ms; 2: connection refused; 3: no word"
    assert document["seen"] == [
        {"node": 1, "at": NOON, "code": "status", "saw": "200", "ms": 84},
        {"node": 2, "at": to_date(NOON_MS + 100), "code": "refused", "saw": "connection refused", "ms": None},
        {"node": 3, "at": None, "code": "nothing", "saw": "no word", "ms": None},
    ]


def test_a_terms_document_has_the_contracts_fields() -> None:
    terms = Terms("w1", Check("tcp://a:1", within_ms=5), 3, (Away(NOON_MS, NOON_MS, "$disks"),), 12)
    name, document = row_document(terms)
    assert name == "terms" and name in COLLECTIONS
    assert through_bson(document) == {
        "_id": "w1", "node": "w1", "weight": 3, "applied_index": 12,
        "check": {"url": "tcp://a:1", "status": None, "text": None, "within_ms": 5, "certificate_days": None},
        "away": [{"from": NOON, "until": NOON, "reason": "$disks"}],
        "name": "", "group": "", "owner": "", "former_owners": [],
    }  # fmt: skip


def test_a_claims_document_has_the_contracts_fields() -> None:
    claim = Claim(
        id="c1", node="w1", amount=5, at=NOON_MS, accepted=False, balance=3, penalty=1, applied_index=12
    )
    name, document = row_document(claim)
    assert (name, through_bson(document)) == ("claims", {
        "_id": {"node": "w1", "claim": "c1"}, "node": "w1", "amount": 5, "at": NOON, "accepted": False,
        "balance": 3, "applied_index": 12, "payout": "",
    })  # fmt: skip


def test_adjustments_bans_and_days_have_the_contracts_fields() -> None:
    adjustment = Adjustment(
        id="a1", node="w1", amount=-5, at=NOON_MS, reason="twice", balance=3, applied_index=12
    )
    midnight = NOON.replace(hour=0, microsecond=0)
    day = DayRow("w1", NOON_MS - 43_200_007, 3, 10, 5, 2, 0, 1, 1, 0, 12)
    assert [(name, through_bson(document)) for name, document in map(row_document, (
        adjustment, BanRow("w1", NOON_MS, NOON_MS, "misses", "pardon: sorry", 12), day,
    ))] == [
        ("adjustments", {
            "_id": {"node": "w1", "adjust": "a1"}, "node": "w1", "amount": -5, "at": NOON, "reason": "twice",
            "balance": 3, "applied_index": 12,
        }),
        ("bans", {
            "_id": {"node": "w1", "from": NOON}, "node": "w1", "from": NOON, "until": NOON,
            "reason": "misses", "ended_by": "pardon: sorry", "applied_index": 12,
        }),
        ("days", {
            "_id": {"node": "w1", "day": midnight}, "node": "w1", "day": midnight, "amount": 3, "earned": 10,
            "penalties": 5, "claimed": 2, "adjusted": 0, "answered": 1, "missed": 1, "excused": 0,
            "applied_index": 12,
        }),
    ]  # fmt: skip


def test_a_summary_document_has_the_contracts_fields() -> None:
    closed = ClosedInterval(
        number=7, opened_at=NOON_MS, due_at=NOON_MS, closed_at=NOON_MS, leader=2, term=3, expected=9,
        answered=4, missed=5, excused=0, earned=40, penalties=25, excuse=None,
    )  # fmt: skip
    assert through_bson(summary_document(closed)) == {
        "_id": 7, "interval": 7, "opened_at": NOON, "due_at": NOON, "closed_at": NOON, "leader": 2, "term": 3,
        "expected": 9, "hit": 4, "missed": 5, "excused": 0, "earned": 40, "penalties": 25, "excuse": None,
    }  # fmt: skip


def test_the_checkpoint_has_the_contracts_fields() -> None:
    document = through_bson(checkpoint_document("super-node", 12, 3, NOON_MS))
    assert document == {
        "_id": "super-node", "applied_index": 12, "written_by": 3, "at": NOON, "format": 1,
        "look_again": False, "projected_index": 0,
    }  # fmt: skip


@pytest.mark.parametrize("amount", [0, -1, 2**31 - 1, 2**31, -(2**31) - 1, 2**63 - 1])
def test_amounts_are_int64_whatever_their_size(amount: int) -> None:
    document = through_bson(reward_document(reward(balance=amount, earned=abs(amount))))
    assert document["amount"] == amount
    assert {
        type(document[name]) for name in ("amount", "earned", "penalties", "claimed", "applied_index")
    } == {Int64}


@pytest.mark.parametrize(
    ("data", "stored"),
    [
        (None, None),
        (b"", ""),
        (b"plain", "plain"),
        ("grün ✓".encode(), "grün ✓"),
        (b"nul\x00inside", "nul\x00inside"),
        (b"\xff\xfe", Binary(b"\xff\xfe")),
        (b"half \xe2\x82", Binary(b"half \xe2\x82")),
        (b"\xed\xa0\x80", Binary(b"\xed\xa0\x80")),  # a surrogate: no valid UTF-8
    ],
)
def test_data_is_text_where_it_is_utf8_else_binary(data: bytes | None, stored: object) -> None:
    assert to_data(data) == stored
    assert type(to_data(data)) is type(stored)
    # Binary of the general subtype is read back as bytes.
    assert through_bson({"data": to_data(data)})["data"] == (data if isinstance(stored, bytes) else stored)


@given(st.binary())
def test_any_reported_data_can_be_stored_and_read_back(data: bytes) -> None:
    back = through_bson({"data": to_data(data)})["data"]
    assert (back.encode() if isinstance(back, str) else back) == data


@given(st.integers(min_value=-(10**13), max_value=2 * 10**14))
def test_dates_are_exact_to_the_millisecond(at_ms: int) -> None:
    date = to_date(at_ms)
    assert date is not None
    back = through_bson({"at": date})["at"]
    assert back == date
    assert (back - datetime(1970, 1, 1, tzinfo=UTC)).total_seconds() * 1000 == pytest.approx(at_ms, abs=0.5)


def test_the_documents_in_the_docstring_of_client_py_are_real() -> None:
    examples = re.findall(r"^    (\{.*?\}) *(?:#[^\n]*)?\n\n", client.__doc__ or "", re.MULTILINE | re.DOTALL)
    shown_reward, shown_interval = (eval(text, {"ISODate": datetime.fromisoformat}) for text in examples)
    opened_ms = plain(shown_interval["opened_at"])
    closed_ms = plain(shown_interval["closed_at"])

    follower = reward(
        id="node-1",
        state="active",
        balance=25,
        earned=30,
        penalties=5,
        updated_at=closed_ms,
        applied_index=812,
    )
    row = IntervalRow(4, "node-1", opened_ms, closed_ms, closed_ms, "hit", 10, 25, None, 2, 3, 812)
    assert shown_reward.items() <= through_bson(reward_document(follower)).items()
    assert shown_interval.items() <= through_bson(interval_document(row)).items()

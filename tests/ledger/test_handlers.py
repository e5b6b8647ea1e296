"""How a handler gets its arguments, and how its reply reaches a client."""

from __future__ import annotations

from typing import Annotated, Any

import hiredis
import msgspec
import pytest
from msgspec import UNSET, UnsetType

from super_node.clients.resp import encode_reply
from super_node.commands import ANY, RefusedError
from super_node.ledger.arguments import Cursor, FollowerId, Reason
from super_node.ledger.handlers import BoundHandler, WithLedger
from super_node.ledger.money.payment_states import PaymentState
from super_node.ledger.state import Context, Ledger
from super_node.ledger_client.section import decode_reply
from super_node.runtime.asking import ClusterError
from super_node.runtime.rules import NEWEST, Rules

Later = Annotated[int, WithLedger(lambda _ledger, context, raw: context.at_ms + int(raw))]


class Row(msgspec.Struct):
    state: PaymentState
    is_late: bool


class Listing(msgspec.Struct):
    begins_at: int = msgspec.field(name="from")
    rows: list[Row]
    first: Row | None
    note: str | UnsetType = UNSET
    debt: Annotated[int, Rules.BOOKS] = 0


ROW = Row(PaymentState.DUE, is_late=True)
LISTING = Listing(5, [ROW], ROW, debt=7)


def search(
    ledger: Ledger,
    context: Context,
    name: FollowerId,
    cursor: Cursor = 3,
    *,
    why: Reason | None = None,
    open_: bool = False,
) -> list[Any]:
    return [name, cursor, why, open_]


def moments(ledger: Ledger, context: Context, first: Later, *others: Later) -> list[int]:
    return [first, *others]


def listing(ledger: Ledger, context: Context) -> Listing:
    return LISTING


def run(function: Any, arguments: str = "", rules: int = NEWEST, *, as_json: bool = False) -> Any:
    bound = BoundHandler(function, 1, None, as_json)
    return bound.run(Ledger(), Context(1, 1, 1000, rules), [b"NAME", *arguments.encode().split()])


def test_the_parameters_give_the_length_of_the_command() -> None:
    assert BoundHandler(search, 2, None, False).word_range() == (3, 7)
    assert BoundHandler(moments, 1, None, False).word_range() == (2, ANY)


def test_arguments_options_and_flags_are_parsed() -> None:
    assert run(search, "a") == ["a", 3, None, 0]
    assert run(search, "a 9 open WHY storm") == ["a", 9, "storm", 1]
    assert run(moments, "1 2 3") == [1001, 1002, 1003]


@pytest.mark.parametrize(
    ("arguments", "error"),
    [("a/b x y", "follower id"), ("a x y", "cursor"), ("a 1 y", "WHY, OPEN"), ("a 1 why", "needs a value")],
)
def test_the_leftmost_invalid_argument_is_refused(arguments: str, error: str) -> None:
    with pytest.raises(RefusedError, match=error):
        run(search, arguments)


@pytest.mark.parametrize("protocol", [2, 3])
def test_a_client_decodes_what_the_handler_has_built(protocol: int) -> None:
    reader = hiredis.Reader(encoding="utf-8")
    reader.feed(encode_reply(run(listing), protocol))
    assert decode_reply(Listing, reader.gets(), "NAME") == LISTING


def test_a_reply_lacks_the_fields_of_newer_rules() -> None:
    assert list(run(listing)) == ["from", "rows", "first", "debt"]
    assert list(run(listing, rules=Rules.OWNERS)) == ["from", "rows", "first"]
    assert b"debt" not in run(listing, rules=Rules.OWNERS, as_json=True)


def test_a_state_that_only_a_newer_node_knows_is_kept() -> None:
    state = decode_reply(Row, ["state", "frozen", "is_late", 0], "NAME").state
    assert (str(state), state.is_open) == ("frozen", False)


def test_an_invalid_reply_names_its_command() -> None:
    with pytest.raises(ClusterError, match="MONEY FIND"):
        decode_reply(Row, ["state", "due"], "MONEY FIND")

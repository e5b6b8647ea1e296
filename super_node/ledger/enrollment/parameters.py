"""The types of handlers' parameters whose parsers need the ledger: see ledger/handlers.py."""

from __future__ import annotations

from typing import Annotated

from super_node.ledger import arguments, times
from super_node.ledger.enrollment.followers import Follower
from super_node.ledger.handlers import WithLedger
from super_node.ledger.state import Context, Ledger


def _known_follower(ledger: Ledger, _context: Context, raw: bytes) -> Follower:
    return ledger.known(arguments.follower_id(raw))


def _known_outside_follower(ledger: Ledger, _context: Context, raw: bytes) -> Follower:
    return ledger.known(arguments.outside_id(raw))


def _moment(_ledger: Ledger, context: Context, raw: bytes) -> int:
    return times.moment(raw, context)


KnownFollower = Annotated[Follower, WithLedger(_known_follower)]
KnownOutsideFollower = Annotated[Follower, WithLedger(_known_outside_follower)]
Moment = Annotated[int, WithLedger(_moment)]

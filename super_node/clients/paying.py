"""Refuses the commands that pay while the cluster may have a later history (server/successor_watch.py).

Only the worker, the thread that runs the Raft loop, may call this module.
"""

from __future__ import annotations

from super_node.clients.connection import Connection
from super_node.commands import Arguments, Command, Error, Reach, lookup
from super_node.ledger.state import Ledger

_CLAIM = b"REWARD CLAIM"
# The first argument of these commands is a payout's name.
_MAKE_PAYOUTS = frozenset(
    (b"REWARD START", b"REWARD PAYOUT", b"PERIOD START", b"PERIOD OVERRIDE", b"PERIOD COMMIT", b"MONEY OWED")
)
_PAYING = _MAKE_PAYOUTS | {_CLAIM, b"MONEY PREPARE", b"MONEY EXPORT", b"MONEY REPEAT"}


def why_not_paid(connection: Connection, command: Command, arguments: Arguments) -> Error | None:
    """Return the error if the command would pay, and this node must not pay yet."""
    if command.reach is Reach.COMMAND:  # such as `ONCE session seq COMMAND …`
        inner = lookup(arguments[3:])
        if isinstance(inner, Error):
            return None
        command = inner
        arguments = arguments[3:]
    if command.name not in _PAYING:
        return None

    backend = connection.server.backend
    error = backend.why_not_paying()
    return None if error is None or _is_retry(backend.machine.ledger, command, arguments) else error


def _is_retry(ledger: Ledger, command: Command, arguments: Arguments) -> bool:
    """Return whether the command only gets the reply to an accepted claim or a complete payout again."""
    name = arguments[2].decode("latin-1")
    if command.name == _CLAIM:
        return ledger.claims.find(name, arguments[4].decode("latin-1")) is not None
    if command.name not in _MAKE_PAYOUTS or name not in ledger.payouts:
        return False

    record = ledger.payout_records.get(name)
    if record is None:  # a payout from before Rules.PAYOUT_RECORDS
        return ledger.payouts[name].done == ledger.payouts[name].total
    return record.complete_at is not None

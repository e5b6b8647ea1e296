"""The lease on the fleet, and the commands that run under it.

All changes of one run are one *act*: a sheet, a form, or an undo. Their audit entries have the act's number
and kind, so the audit trail is the record of the act. The number is the serial number that the next entry
had when the act began, so no entry of an act has a lower serial number.
"""

from __future__ import annotations

from functools import partial

import msgspec

from super_node.commands import ANY, WRITE, Arguments, Command, Error, Reach, RefusedError, Reply, lookup
from super_node.ledger import arguments
from super_node.ledger.enrollment.audit_actions import ActKind
from super_node.ledger.handlers import handler
from super_node.ledger.notification.leases import Lease, LeaseLength, acquire_lease
from super_node.ledger.state import Context, Ledger
from super_node.runtime.rules import Rules

RENEWED_MS = 5000  # by each change under the lease

WRAPPERS = {ActKind.SHEET: "FLEET APPLY", ActKind.FORM: "FLEET EDIT", ActKind.UNDO: "FLEET UNDO"}
_APPLIED = (b"FOLLOWER SET", b"FOLLOWER RETIRE", b"OWNER SET", b"FLEET CORRECT")
_ALLOWED = {
    ActKind.SHEET: _APPLIED,
    ActKind.FORM: (b"FOLLOWER SET", b"OWNER SET"),
    ActKind.UNDO: (*_APPLIED, b"FLEET WITHDRAW", b"FLEET REVERT", b"OWNER REMOVE"),
}

_admin = partial(handler, kind=WRITE, group="fleet", admin=True)
_wrapper = partial(_admin, arity=(4, ANY), reach=Reach.COMMAND, nested=False)


@_admin("FLEET LEASE run milliseconds", help="Acquires, renews or releases the lease for FLEET APPLY")
def lease(ledger: Ledger, context: Context, run: arguments.RunId, length_ms: LeaseLength) -> int:
    """Return 0 if the run has the lease, or else for how many milliseconds another run still has it."""
    held = ledger.fleet_lease
    acquired = acquire_lease(held, context.at_ms, run, length_ms)
    if held is not None and acquired is None:
        return held.until - context.at_ms

    if held is None or held.until <= context.at_ms:  # a program may use one id for all of its runs
        ledger.fleet_act = 0
    ledger.fleet_lease = acquired
    return 0


def _lookup_inner(kind: ActKind, inner_command: Arguments) -> Command | Error:
    """Return the description of the command inside a wrapper, or why it cannot be there."""
    inner = lookup(inner_command)
    if isinstance(inner, Command) and inner.name not in _ALLOWED[kind]:
        return Error(f"ERR {WRAPPERS[kind]} takes {', '.join(name.decode() for name in _ALLOWED[kind])}")
    return inner


def _check(kind: ActKind, whole_command: Arguments) -> Error | None:
    inner = _lookup_inner(kind, whole_command[3:])
    return inner if isinstance(inner, Error) else None


@_wrapper(
    "FLEET APPLY run command [arg ...]",
    check=partial(_check, ActKind.SHEET),
    help="Runs a change of the fleet unless another run has taken the lease, and renews the lease",
)
def apply(ledger: Ledger, context: Context, run: bytes, *inner_command: bytes) -> Reply:
    return _run(ledger, context.with_origin(in_browser=False), ActKind.SHEET, run, list(inner_command))


@_wrapper(
    "FLEET EDIT run command [arg ...]",
    check=partial(_check, ActKind.FORM),
    rules=Rules.ACTS,
    granted_with="fleet|lease",
    help="Runs a change as FLEET APPLY does, and records it as part of a form",
)
def edit(ledger: Ledger, context: Context, run: bytes, *inner_command: bytes) -> Reply:
    return _run(ledger, context, ActKind.FORM, run, list(inner_command))


@_wrapper(
    "FLEET UNDO run command [arg ...]",
    check=partial(_check, ActKind.UNDO),
    rules=Rules.ACTS,
    granted_with="fleet|apply",
    help="Runs a change as FLEET APPLY does, records it as an undo, and restores an ended push token",
)
def undo(ledger: Ledger, context: Context, run: bytes, *inner_command: bytes) -> Reply:
    return _run(ledger, context, ActKind.UNDO, run, list(inner_command))


def _run(ledger: Ledger, context: Context, kind: ActKind, run: bytes, inner_command: Arguments) -> Reply:
    """Run a command of an act. An expired lease still counts: only another run can have mixed its changes in.

    So an act goes on after a change of the leader."""
    inner = _lookup_inner(kind, inner_command)
    if isinstance(inner, Error):
        return inner

    held = ledger.fleet_lease
    if held is None or held.run.encode() != run or context.actor.owner:
        raise RefusedError("LEASE this run does not have the fleet's lease: begin again with FLEET LEASE")
    if held.until < context.at_ms + RENEWED_MS:
        ledger.fleet_lease = Lease(held.run, held.generation, context.at_ms + RENEWED_MS)

    if context.rules >= Rules.ACTS:
        ledger.fleet_act = ledger.fleet_act or ledger.audit_trail.newest + 1
        precedes_name = kind == ActKind.UNDO or inner.name == b"FLEET CORRECT"
        context = msgspec.structs.replace(
            context, act=ledger.fleet_act, act_kind=kind, precedes_name=precedes_name
        )

    # The plan has compared all accounts, and may swap two of them.
    if inner.name == b"OWNER SET" and context.rules >= Rules.OWN_ACCOUNTS and len(inner_command) % 2 == 1:
        inner_command.append(b"SHARED")
    reply: Reply = inner.function(ledger, context, inner_command)
    return reply

"""Replies to linearizable reads, and decides whether the keys that they read have expired.

A read may find a key that has expired by this node's clock, but that no log entry has removed yet. Hiding the
key would be unsafe. The clock may be ahead, or an entry in flight may renew the key, so the key could
reappear later.

The node therefore writes an empty transaction, whose entry carries the leader's time. It then repeats the
read, and decides by *log time*, which is the timestamp of the last applied entry. This node's clock decides
only if the leader rejects the transaction because disks are full.
"""

from __future__ import annotations

from functools import partial

from super_node.clients.request import ClientRequest, ExpiryBy
from super_node.clients.resp import encode_reply
from super_node.machine.machine import Machine
from super_node.machine.transactions import encode_transaction
from super_node.raft.application.failures import NO_SPACE
from super_node.raft.worker.access import NodeAccess

# ~EXEC is the internal form of MULTI/EXEC.
_EMPTY_TRANSACTION = [b"~EXEC", encode_transaction([], [])]
_NO_SPACE = encode_reply(NO_SPACE, 2)


class KeyReads:
    """Executes the clients' reads. Only the worker, the thread that runs the Raft loop, may use it."""

    def __init__(self, machine: Machine, raft: NodeAccess) -> None:
        self.waiting: list[ClientRequest] = []  # the reads that have found an expired key, until flush()
        self._machine = machine
        self._raft = raft

    def reply(self, request: ClientRequest, at_ms: int) -> None:
        """Reply to the request's reads, or keep the request for flush() if a read finds an expired key.

        `at_ms` is the current log time, as estimated with this node's clock."""
        machine = self._machine
        if request.expiry_by is None:  # the first attempt; _read_again() sets it for the second
            if machine.kv.expiries and any(
                machine.may_touch_expired(arguments, at_ms) for arguments in request.commands
            ):
                self.waiting.append(request)
                return
        elif request.expiry_by is ExpiryBy.LOG:
            at_ms = machine.at_ms

        request.reply([machine.read(arguments, at_ms) for arguments in request.commands])

    def flush(self) -> None:
        """Write one empty transaction for all waiting reads, and repeat the reads when it completes."""
        read_again = partial(self._read_again, self.waiting)
        self.waiting = []
        if not self._raft.submit(ClientRequest([_EMPTY_TRANSACTION], True, 2, read_again)):
            read_again([])

    def _read_again(self, requests: list[ClientRequest], replies: list[bytes]) -> None:
        """Repeat the reads, given the replies to the empty transaction.

        If the transaction has failed, log time is still safe to use. A key may then stay visible a little too
        long, but it is never hidden before the log has expired it."""
        for request in requests:
            if not request.done:
                request.expiry_by = ExpiryBy.CLOCK if replies == [_NO_SPACE] else ExpiryBy.LOG
                self._raft.repeat_read(request)

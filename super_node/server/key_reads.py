"""Answers linearizable reads, and decides whether a key that they meet has expired.

A read may meet a key that has expired by this node's clock, but that no entry has removed yet. The clock may
be ahead, or an entry in flight may renew the key, so a key that was hidden now could come back. The node
therefore writes an empty transaction, which brings the leader's time into the log, and then reads by log
time. This node's clock decides only if the leader refuses that write because disks are full.
"""

from __future__ import annotations

from functools import partial

from super_node.clients.request import ClientRequest, ExpiryBy
from super_node.clients.resp import encode_reply
from super_node.machine.machine import Machine
from super_node.machine.transactions import encode_transaction
from super_node.raft.failures import NO_SPACE
from super_node.raft.worker.router import RequestRouter

_EMPTY_TRANSACTION = [b"~EXEC", encode_transaction([], [])]  # leaders of every release take it from a peer
_NO_SPACE = encode_reply(NO_SPACE, 2)


class KeyReads:
    """Owned by the worker."""

    def __init__(self, machine: Machine, router: RequestRouter) -> None:
        self.met_expired: list[ClientRequest] = []  # the reads that wait for flush()
        self._machine = machine
        self._router = router

    def answer(self, request: ClientRequest, at_ms: int) -> None:
        """Answer the reads, unless one meets an expired key. at_ms: log time by this node's clock."""
        machine = self._machine
        if request.expiry_by is None:
            if machine.kv.expiries and any(machine.meets_expired(words, at_ms) for words in request.commands):
                self.met_expired.append(request)
                return
        elif request.expiry_by is ExpiryBy.LOG:
            at_ms = machine.at_ms
        request.answer([machine.read(words, at_ms) for words in request.commands])

    def flush(self) -> None:
        """Write one empty transaction for all reads that have met an expired key."""
        read_again = partial(self._read_again, self.met_expired)
        self.met_expired = []
        if not self._router.requests.submit(ClientRequest([_EMPTY_TRANSACTION], True, 2, read_again)):
            read_again([])

    def _read_again(self, requests: list[ClientRequest], replies: list[bytes]) -> None:
        """If the empty transaction has failed, log time is early, but never wrong."""
        for request in requests:
            if not request.done:
                request.expiry_by = ExpiryBy.CLOCK if replies == [_NO_SPACE] else ExpiryBy.LOG
                self._router.reads.repeat(request)

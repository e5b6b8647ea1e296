"""Lets the pages ask this node's worker with the node's own permissions."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from queue import Empty, SimpleQueue
from typing import Any

import hiredis

from super_node.clients.request import ClientRequest
from super_node.commands import INTERNAL, READ, Arguments, Error, RefusedError, lookup, unwrapped
from super_node.ledger_client import LedgerClient
from super_node.machine.logins import FROM_PAGES
from super_node.raft.application.failures import BUSY
from super_node.raft.application.request import Request
from super_node.web.lanes import aside

PATIENCE_S = 8.0  # longer than a read takes between continents, with retransmissions
LATE = Error("CLUSTERDOWN this node's worker does not respond")
# The scans of the ledger, which only count as writes, and the commands of web/sessions.py.
_OWN_WRITES = (b"~BOARD", b"~LEDGER", *FROM_PAGES)
_NEEDS_USER = Error("NOPERM a page can run this command only as a user")


class WorkerAsker:
    """An Asker (runtime/asking.py) that reads everything. Any thread may use it, except the worker.

    It refuses a user's writes, which the worker would neither validate nor attribute: see Visit.cluster."""

    def __init__(self, submit: Callable[[Request], bool]) -> None:
        self._submit = submit

    def ask(self, *command: str | bytes, patience_s: float = PATIENCE_S) -> Any:
        """Return the reply to a command. Raises RefusedError."""
        words = [each.encode() if isinstance(each, str) else each for each in command]
        writes = words[0] in _OWN_WRITES
        if not writes and not _is_read(words):
            raise RefusedError(_NEEDS_USER)
        replies: SimpleQueue[list[bytes]] = SimpleQueue()
        if not self._submit(ClientRequest([words], writes, 3, replies.put)):
            raise RefusedError(BUSY)
        try:
            with aside():
                (encoded,) = replies.get(timeout=patience_s)
        except Empty:
            raise RefusedError(LATE) from None
        reader = hiredis.Reader(encoding="utf-8", errors="backslashreplace", replyError=Error)  # type: ignore[arg-type]
        reader.feed(encoded)
        if isinstance(reply := reader.gets(), Error):
            raise RefusedError(reply)
        return reply

    def client(self, patience_s: float = PATIENCE_S) -> LedgerClient:
        """Return a client that waits this long for each reply. Its methods raise RefusedError."""
        return client_for(partial(self.ask, patience_s=patience_s))


class _FunctionAsker:
    def __init__(self, ask: Callable[..., Any]) -> None:
        self.ask = ask


def client_for(ask: Callable[..., Any]) -> LedgerClient:
    """Return a client that sends each command with this function, which may wrap or repeat it."""
    return LedgerClient(_FunctionAsker(ask))


def _is_read(words: Arguments) -> bool:
    words = unwrapped(words)
    found = INTERNAL.get(words[0]) or lookup(words)
    return not isinstance(found, Error) and found.kind is READ

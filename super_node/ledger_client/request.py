"""The REQUEST commands."""

from __future__ import annotations

import builtins

from super_node.ledger.enrollment.request_replies import ListedRequest, RequestListPage
from super_node.ledger_client.section import ClientSection


class RequestCommands(ClientSection):
    """The commands about owners' requests."""

    def dispute(self, request_id: str, follower: str, begins_at: int, until: int, note: str) -> None:
        """Ask the operator to excuse a service's downtime between two moments."""
        self._send("REQUEST", "DISPUTE", request_id, follower, begins_at, until, note)

    def url(self, request_id: str, follower: str, url: str, note: str = "") -> None:
        """Propose a URL for a service's health check."""
        self._send("REQUEST", "URL", request_id, follower, url, note)

    def account(self, request_id: str, owner: str, account: str, holder: str, note: str = "") -> None:
        """Propose an account. holder: empty if the account is in the owner's name."""
        self._send("REQUEST", "ACCOUNT", request_id, owner, account, holder, note)

    def withdraw(self, request_id: str) -> None:
        """Withdraw an open request."""
        self._send("REQUEST", "WITHDRAW", request_id)

    def accept(self, request_id: str, reason: str = "") -> None:
        """Accept a request, which makes its change."""
        self._send("REQUEST", "ACCEPT", request_id, reason)

    def reject(self, request_id: str, reason: str) -> None:
        """Reject a request."""
        self._send("REQUEST", "REJECT", request_id, reason)

    def list(
        self,
        cursor: int = 0,
        *,
        is_open: bool | None = None,
        owner: str | None = None,
        request_id: str | None = None,
    ) -> RequestListPage:
        """Return a page of the matching requests, newest first. None matches every request."""
        options = []
        if is_open is not None:
            options.append("OPEN" if is_open else "CLOSED")
        if owner is not None:
            options += ["OWNER", owner]
        if request_id is not None:
            options += ["ID", request_id]
        return self._json(RequestListPage, "REQUEST", "LIST", cursor, *options)

    def list_all(
        self, *, is_open: bool | None = None, owner: str | None = None
    ) -> builtins.list[ListedRequest]:
        """Return all matching requests, newest first."""
        requests = []
        cursor: int | None = 0
        while cursor is not None:
            page = self.list(cursor, is_open=is_open, owner=owner)
            requests += page.requests
            cursor = page.cursor
        return requests

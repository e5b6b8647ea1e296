"""An HTTP port in front of a real state machine with injected time, for the tests of the owners' pages."""

from __future__ import annotations

import http.client
import json
import time
from base64 import b64encode
from typing import Any, NamedTuple

from super_node.commands import Error
from super_node.ledger.views.board import Board, Summary, rows_of
from super_node.raft.application.request import Request
from super_node.security.users import Users
from super_node.settings import load_settings
from tests.cli.payouts.test_period_payout import Office
from tests.web.conftest import Serve
from tests.web.web_support import status

SECRET = "a-secret-of-some-length"
_USERS = f"""
user default off
user viewer on >{SECRET} ~* +follower|list +follower|info +period|shares
user ann on >{SECRET} ~owner:ann +@followers +@rewards +fleet|list
user bob on >{SECRET} ~owner:bob +@followers +@rewards +fleet|list
user service on >{SECRET} ~follower:a +@followers +@rewards +fleet|list
"""


def login(user: str) -> dict[str, str]:
    return {"Authorization": f"Basic {b64encode(f'{user}:{SECRET}'.encode()).decode()}"} if user else {}


class Response(NamedTuple):
    code: int
    headers: dict[str, str]
    text: str


class Port:
    """A node's HTTP port under the office's present plan. A new port has nothing cached.

    asked: the commands that have reached the ledger. error: if set, the reply to every read."""

    def __init__(self, office: Office, serve: Serve, **options: Any) -> None:
        self._cluster = office.cluster
        self.asked: list[str] = []
        self.error: Error | None = None
        (office.folder / "users").write_text(_USERS)
        settings = load_settings(office.folder / "config.yaml", {})
        self.number = serve(
            lambda: status(cluster_name=settings.cluster.name),
            submit=self._submit,
            users=Users(str(office.folder / "users")),
            current_settings=lambda: settings,
            board=self._board,
            max_connections=32,
            **options,
        ).port

    def _submit(self, request: Request) -> bool:
        self.asked += [b" ".join(words).decode() for words in request.commands]
        read = self._cluster.machine.read
        request.reply([self.error or read(words, self._cluster.now_ms) for words in request.commands])
        return True

    def _board(self) -> Board:
        ledger, at_ms = self._cluster.machine.ledger, self._cluster.now_ms
        period = ledger.periods.running(at_ms)
        rows = list(rows_of(ledger, ledger.followers.in_order, period, at_ms))
        return Board(at_ms, period, rows, Summary().add(rows), made_s=time.monotonic() + 3600)

    def get(self, path: str, user: str = "ann") -> Response:
        connection = http.client.HTTPConnection("127.0.0.1", self.number, timeout=30)
        try:
            connection.request("GET", path, headers=login(user))
            response = connection.getresponse()
            return Response(response.status, dict(response.headers), response.read().decode())
        finally:
            connection.close()

    def owner(self, path: str, user: str = "viewer") -> dict[str, Any]:
        response = self.get(f"/api/v1/owners/{path}", user)
        assert response.code == 200, response
        return json.loads(response.text)


def turns(office: Office, count: int, *silent: str) -> None:
    """Live a part of a day, in which these followers miss their turns."""
    for _ in range(count):
        office.cluster.run_interval(silent)

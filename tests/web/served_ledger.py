"""The HTTP port's answers for a test's ledger, without sockets or threads."""

from __future__ import annotations

import json
from base64 import b64encode
from collections import Counter
from pathlib import Path
from typing import Any
from unittest import mock

from msgspec.structs import replace

from super_node.clients.request import ClientRequest
from super_node.commands import OK, Arguments, Reply
from super_node.database.report import Records
from super_node.fleet.board import BoardScan
from super_node.fleet.summary import summary
from super_node.ledger.views.board import Board
from super_node.runtime.rules import NEWEST
from super_node.security.users import Users
from super_node.server.problems import ProblemList
from super_node.settings import Settings
from super_node.status.meter import Meter
from super_node.web.pages import Page
from super_node.web.site import Site
from tests.ledger.findings_support import allow_maintenance, judge
from tests.ledger.ledger_driver import Driver
from tests.ledger.periods_support import plan
from tests.web.web_support import answer, status, worker

SECRET = "a-secret-of-some-length"
USERS = f"""
user default off
user admin on >{SECRET} ~* &* +@all
user ann on >{SECRET} ~owner:ann +@followers +@rewards +fleet|list
user api on >{SECRET} ~follower:api +@followers
"""


def small_fleet(rules: int = NEWEST) -> Driver:
    """Return a ledger with a service of each health. Ann owns api and db, and Bob the others."""
    book = Driver(rules=rules)
    book.take_office("node-1", ban_threshold=10)
    plan(book, length_ms=3_600_000, count=2)
    allow_maintenance(book)
    for owner in ("ann", "bob"):
        book.do("OWNER SET", owner)
    for name, owner, group in (
        *(("api", "ann", "north"), ("db", "ann", "south"), ("web-10", "bob", "north")),
        *(("web-9", "bob", "north"), ("mail", "bob", ""), ("old", "bob", "south")),
    ):
        url = f"https://{name}.example/"
        book.ok("FOLLOWER SET", name, "ENROLL", "OWNER", owner, "GROUP", group, "CHECK", url)
    book.ok("FOLLOWER SET", "db", "NAME", "Main database")
    book.ok("FOLLOWER AWAY", "mail", "now", 600, "new disks")
    book.ok("FOLLOWER RETIRE", "old")
    for seen in ("+++", "+++", "+++", "rrr"):
        judge(book, api="+++", db=seen, **{"web-10": "fff", "web-9": "+++"})
    return book


def scanned(book: Driver) -> Board:
    """Return the board of a ledger."""
    machine = book.machine()
    machine.kv.advance(book.at_ms, book.index)
    scan = BoardScan(machine)
    scan.take(ClientRequest([[b"~BOARD"]], True, 3, lambda _replies: None), 0.0)
    while scan.advance():
        pass
    assert scan.latest is not None
    return scan.latest


class ServedLedger:
    """Every request gets a new board. directory: for a users file; None serves without users. status: the
    changes to the node's status."""

    def __init__(
        self,
        book: Driver,
        directory: Path | None = None,
        users_file: str = USERS,
        records: Records | None = None,
        settings: Settings | None = None,
    ) -> None:
        self.book, self.status = book, {}
        self._board: Board | None = None
        if directory:
            (directory / "users").write_text(users_file)
        users = Users(str(directory / "users") if directory else None)
        self._site = Site(
            lambda: status(**self.status),
            Meter(),
            users,
            records=records,
            current_settings=lambda: settings or Settings(),
            submit=worker(self._reply),
            board=lambda: self._board,
            problems=ProblemList(lambda: status(**self.status), Settings).current,
        )

    def get(self, target: str, user: str = "", accept: str = "", **headers: str) -> Page:
        login = f"Basic {b64encode(f'{user}:{SECRET}'.encode()).decode()}" if user else ""
        with mock.patch("super_node.web.service_page.now_ms", lambda: self.book.at_ms):
            return answer(self._site, target, authorization=login, accept=accept, **headers)

    def json(self, target: str, user: str = "") -> Any:
        return json.loads(self.get(f"/api/v1/{target}", user).body)

    def _reply(self, words: Arguments) -> Reply:
        if words == [b"~BOARD"]:
            self._board = replace(scanned(self.book), made_s=float("-inf"))
            return OK
        if words == [b"~LEDGER"]:
            return summary(self.book.ledger, [], [], Counter())
        machine = self.book.machine()
        machine = type(machine).load("test", machine.dump())
        machine.kv.advance(self.book.at_ms, self.book.index)
        return machine.read(words, self.book.at_ms)

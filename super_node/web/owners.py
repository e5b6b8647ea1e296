"""The routes of an owner: /o/OWNER, /o/OWNER/PAYOUT and /api/v1/owners/OWNER.

OWNER is an owner's id, or else its name. The computations read the whole ledger, so this module decides whose
part a user gets: an owner's login gets only its own, and learns nothing about which other owners exist.
"""

from __future__ import annotations

import threading
from collections.abc import Callable
from functools import partial
from typing import Any
from urllib.parse import unquote

import msgspec

from super_node.clients.request import Request
from super_node.commands import Error, RefusedError
from super_node.database.report import Records
from super_node.ledger import arguments
from super_node.ledger.state import OWNER
from super_node.pay.books import Balances, Payments
from super_node.pay.reading import Owner, Owners, as_payout
from super_node.runtime.asking import is_unknown_command
from super_node.settings import PayoutSettings
from super_node.web import api
from super_node.web.boards import Boards
from super_node.web.computations import Computations, WorkerAsker
from super_node.web.earnings import Earnings, EarningsReader, has_statements
from super_node.web.pages import TEXT, Later, Page, json_page, page_number, refusal
from super_node.web.statements import NO_STATEMENT, Statements

PAGES, API = "/o/", api.PATH + "owners/"
KEPT_PAYOUTS = 3
STATEMENTS_FRESH_S = 60.0  # only what MongoDB adds to a statement can change
_NOT_OWN = refusal("NOPERM this login has access only to its owner's pages")
_NO_OWNER = refusal("ERR no owner has this id, and the name is unknown or ambiguous", 404)

_Show = Callable[[Owner], Page | Later]


def is_for_owners(path: str) -> bool:
    """Return whether OwnerPages answers this path."""
    return path.startswith((PAGES, API))


class OwnerPages:
    """Owned by the HTTP thread."""

    def __init__(
        self,
        submit: Callable[[Request], bool],
        boards: Boards,
        records: Records | None,
        settings: PayoutSettings,
        cluster_name: Callable[[], str],
    ) -> None:
        self._cluster, self._boards, self._records = WorkerAsker(submit), boards, records
        self._payer_name, self._cluster_name = settings.payer_name, cluster_name
        self._reader = EarningsReader(self._cluster, settings)
        alone = threading.Lock()
        self._earnings = Computations[Earnings](alone)
        self._statements = Computations[Statements](alone, KEPT_PAYOUTS, STATEMENTS_FRESH_S)

    def answer(self, path: str, query: str, own: str, file: Page) -> Page | Later:
        """Return the page at a path. own: the owner whose login asks; "" for a user who may read the whole
        fleet. file: static/owner.html."""
        if path.startswith(API):
            try:
                page = page_number(query)
            except RefusedError as refused:
                return refusal(refused.error)
            return self._with_owner(unquote(path.removeprefix(API)), own, partial(self._figures, page))
        typed, slash, payout = map(unquote, path.removeprefix(PAGES).partition("/"))
        if payout:
            return self._with_owner(typed, own, partial(self._statement, payout))

        def show(owner: Owner) -> Page:
            if (typed, slash) == (owner.id, ""):
                return file
            return Page(302, TEXT, b"", (("Location", PAGES + owner.id),))

        # The page shows the services' health even if the cluster has no leader.
        return self._with_owner(typed, own, show, file if _is_id(typed) and not slash else None)

    def _with_owner(self, typed: str, own: str, show: _Show, unverified: Page | None = None) -> Page | Later:
        """Return show(owner) if the user may see that owner. unverified: the page if the ledger is
        unavailable."""

        def by_name(earnings: Earnings) -> Page | Later:
            if typed not in earnings.ids_by_name:
                return _NO_OWNER
            return _ask_owner(earnings.ids_by_name[typed], lambda owner: show(owner) if owner else _NO_OWNER)

        def found(owner: Owner | None) -> Page | Later:
            if owner is not None and typed in (owner.id, owner.name):
                return show(owner)
            if own:
                return _NO_OWNER if typed == own else _NOT_OWN
            return self._with_earnings(by_name)

        if not own and not _is_id(typed):
            return found(None)
        return _ask_owner(own or typed, found, unverified if own in ("", typed) else None)

    def _with_earnings(self, page: Callable[[Earnings], Page | Later]) -> Page | Later:
        return self._boards.with_board(
            lambda board: self._earnings.with_result("", partial(self._reader.read, board), page)
        )

    def _figures(self, page: int, owner: Owner) -> Page | Later:
        """The books are read for each request. Until all nodes are upgraded, the cluster has none."""

        def replied(replies: list[Any]) -> Page | Later:
            errors = [each for each in replies if isinstance(each, Error)]
            if errors and not is_unknown_command(errors[0].removeprefix("ERR ")):
                return refusal(errors[0])
            balances = [] if errors else msgspec.json.decode(replies[0], type=Balances).balances
            payments = [] if errors else msgspec.json.decode(replies[1], type=Payments).payments
            head = {"id": owner.id, "name": owner.name}
            return self._with_earnings(
                lambda read: json_page(head | read.shown(owner.id, page, balances, payments))
            )

        own = [b"0", b"OWNER", owner.id.encode()]
        commands = [[b"MONEY", b"BALANCES", *own], [b"MONEY", b"PAYMENTS", *own, b"LATEST"]]
        return Later(commands, replied, lambda: refusal(api.LATE))

    def _statement(self, name: str, owner: Owner) -> Page | Later:
        """The payout is looked up at each request, so the statements of an undone payout are gone at once."""

        def found(described: list[Any]) -> Page | Later:
            if not described or not has_statements(payout := as_payout(described[0])):
                return NO_STATEMENT
            payer = self._payer_name or self._cluster_name()
            compute = partial(Statements, self._cluster, self._records, payer, payout)
            return self._statements.with_result(payout.sha256, compute, lambda each: each.page(owner.id))

        try:
            arguments.claim_id(name.encode())
        except RefusedError:
            return NO_STATEMENT
        return api.ask(found, [b"REWARD", b"PAYOUTS", name.encode()])


def _ask_owner(
    owner_id: str, show: Callable[[Owner | None], Page | Later], instead: Page | None = None
) -> Later:
    """Return show(owner). OWNER LIST returns just that owner if it is asked in the role of its login."""

    def replied(replies: list[Any]) -> Page | Later:
        if isinstance(replies[0], Error):
            return instead or refusal(replies[0])
        return show(next(iter(msgspec.json.decode(replies[0], type=Owners).owners), None))

    words = [b"~FOR", b"http", f"{OWNER}{owner_id}".encode(), b"OWNER", b"LIST"]
    return Later([words], replied, lambda: instead or refusal(api.LATE))


def _is_id(typed: str) -> bool:
    try:
        return bool(arguments.owner_id(typed.encode()))
    except RefusedError:
        return False

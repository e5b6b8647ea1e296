"""The names and times in an operation's messages on a page (runtime/wording.py)."""

from __future__ import annotations

from functools import cache

from flask import current_app

from super_node.ledger.money.payments import UNOWNED
from super_node.ledger_client import LedgerClient
from super_node.operations.payouts.lookups import read_names
from super_node.runtime.wording import PageWords
from super_node.web.visit import visit


def page_words() -> PageWords:
    """Return the words for one request. Names are read as its user, and only if they are used."""
    owners = cache(lambda: {owner.id: owner.name for owner in LedgerClient(visit.cluster).owner.list_all()})
    services = cache(lambda: read_names(visit.cluster))

    def service(follower: str) -> str:
        return services().get(follower, follower)

    def owner(payee: str) -> str:
        if payee.startswith(UNOWNED):
            return f"{service(payee.removeprefix(UNOWNED))} (no owner)"
        return owners().get(payee) or payee

    return PageWords(current_app.jinja_env.filters["moment"], owner, service)

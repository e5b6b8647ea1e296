"""The names and times in an operation's messages on a page (runtime/wording.py)."""

from __future__ import annotations

from contextlib import suppress
from functools import cache

from flask import current_app

from super_node.ledger.enrollment.owner_replies import ListedOwner
from super_node.ledger.money.payments import UNOWNED
from super_node.ledger_client import LedgerClient
from super_node.operations.payouts.lookups import read_names
from super_node.runtime.asking import ClusterError
from super_node.runtime.wording import PageWords
from super_node.web.visit import visit

_MAX_LOOKED_UP = 100  # services that are read one by one; for more, the whole fleet is read


def listed_owners() -> list[ListedOwner]:
    """Return the owners, which are read once for each request. Raises ClusterError."""
    if visit.listed_owners is None:
        visit.listed_owners = LedgerClient(visit.cluster).owner.list_all()
    return visit.listed_owners


def page_words() -> PageWords:
    """Return the words for one request. Names are read as its user, and only if they are used."""
    owners = cache(lambda: {owner.id: owner.name for owner in listed_owners()})
    services = cache(lambda: read_names(visit.cluster))
    looked_up: dict[str, str] = {}
    minute = cache(current_app.jinja_env.filters["moment"])

    def service(follower: str) -> str:
        if follower not in looked_up and len(looked_up) < _MAX_LOOKED_UP:
            with suppress(ClusterError):
                looked_up[follower] = LedgerClient(visit.cluster).follower.info(follower).name or follower
        return looked_up.get(follower) or services().get(follower, follower)

    def expect_services(count: int) -> None:
        if count > _MAX_LOOKED_UP:
            looked_up.update(services())

    def owner(payee: str) -> str:
        if payee.startswith(UNOWNED):
            return f"{service(payee.removeprefix(UNOWNED))} (no owner)"
        return owners().get(payee) or payee

    return PageWords(lambda at_ms: minute(at_ms - at_ms % 60_000), owner, service, expect_services)

"""Makes, reads and decides the owners' requests. All functions raise ClusterError, and are idempotent."""

from __future__ import annotations

from collections.abc import Iterable
from contextlib import suppress

from super_node.checks.guard import Guard, address_of
from super_node.commands import RefusedError
from super_node.ledger.enrollment.request_replies import ListedRequest, RequestListPage
from super_node.ledger.measurement.check_parser import parse_check
from super_node.ledger.measurement.check_spelling import url_as_meant
from super_node.ledger.measurement.evidence_replies import ListedOutage
from super_node.runtime.asking import Asker, ClusterError, OldRulesError, ask_json


def read_requests(cluster: Asker, *options: str, cursor: int = 0, most: int | None = None) -> RequestListPage:
    """Return a page of what the options of REQUEST LIST select, newest first."""
    try:
        page = ask_json(cluster, RequestListPage, "REQUEST", "LIST", str(cursor), *options)
    except OldRulesError:  # nobody can have made a request yet
        return RequestListPage(None, 0, [])
    if most is not None and len(page.requests) > most:
        return RequestListPage(page.requests[most - 1].serial, page.total, page.requests[:most])
    return page


def find_request(cluster: Asker, request_id: str) -> ListedRequest | None:
    """Return a request, if it exists and the user may read it."""
    return next(iter(read_requests(cluster, "ID", request_id).requests), None)


def open_requests(cluster: Asker, owner: str, kind: str, follower: str = "") -> list[ListedRequest]:
    """Return an owner's undecided requests of one kind. follower: "" for those about the account."""
    own = read_requests(cluster, "OPEN", "OWNER", owner).requests
    return [each for each in own if (each.owner, each.kind, each.follower) == (owner, kind, follower)]


def all_open_requests(cluster: Asker) -> list[ListedRequest]:
    """Return the undecided requests of all owners, newest first."""
    found: list[ListedRequest] = []
    cursor: int | None = 0
    while cursor is not None:
        page = read_requests(cluster, "OPEN", cursor=cursor)
        found += page.requests
        cursor = page.cursor
    return found


def read_outages(cluster: Asker, follower: str) -> list[ListedOutage]:
    """Return the outages that a service's owner can dispute, newest first."""
    return ask_json(cluster, list[ListedOutage], "FOLLOWER", "OUTAGES", follower)


def dispute(cluster: Asker, request_id: str, follower: str, begins_at: int, until: int, note: str) -> None:
    """Ask the operator to excuse a service's downtime between two moments."""
    cluster.ask("REQUEST", "DISPUTE", request_id, follower, str(begins_at), str(until), note)


def propose_account(
    cluster: Asker, request_id: str, owner: str, account: str, holder: str, note: str
) -> None:
    """Propose an account. holder: "" if the account is in the owner's name."""
    cluster.ask("REQUEST", "ACCOUNT", request_id, owner, account, holder, note)


def propose_url(
    cluster: Asker, request_id: str, follower: str, url: str, note: str, networks: Iterable[str]
) -> None:
    """Propose a URL for a service's check. networks: the setting checks.networks.

    A host name is not resolved here, because the result would tell an owner about the nodes' network."""
    url = url_as_meant(url)
    with suppress(ValueError, RefusedError):  # a name; or an invalid URL, which the ledger explains
        if not Guard(networks).allows(address_of(parse_check(url.encode(), []).target.host)):
            raise ClusterError("the nodes may not probe this address: give the service's public address")
    cluster.ask("REQUEST", "URL", request_id, follower, url, note)


def withdraw(cluster: Asker, request_id: str) -> None:
    """Withdraw an open request."""
    cluster.ask("REQUEST", "WITHDRAW", request_id)


def decide(cluster: Asker, request_id: str, reason: str, *, accept: bool) -> None:
    """Accept a request, which makes its change, or reject it. A rejection requires a reason."""
    cluster.ask("REQUEST", "ACCEPT" if accept else "REJECT", request_id, reason)

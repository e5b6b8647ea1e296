"""Reads the owners' requests, and proposes URLs. All functions raise ClusterError, and are idempotent."""

from __future__ import annotations

from collections.abc import Iterable
from contextlib import suppress

from super_node.checks.guard import Guard, address_of
from super_node.commands import RefusedError
from super_node.ledger.enrollment.request_replies import ListedRequest, RequestListPage
from super_node.ledger.enrollment.requests import RequestKind, RequestState
from super_node.ledger.measurement.check_parser import parse_check
from super_node.ledger.measurement.check_spelling import url_as_meant
from super_node.ledger.measurement.check_types import Check
from super_node.ledger_client import LedgerClient
from super_node.operations.fleet.undialable import address_problems
from super_node.runtime.asking import Asker, ClusterError


def read_requests(
    cluster: Asker,
    *,
    is_open: bool | None = None,
    owner: str | None = None,
    request_id: str | None = None,
    cursor: int = 0,
    limit: int | None = None,
) -> RequestListPage:
    """Return a page of at most `limit` matching requests, newest first."""
    page = LedgerClient(cluster).request.list(cursor, is_open=is_open, owner=owner, request_id=request_id)

    if limit is None or len(page.requests) <= limit:
        return page
    requests = page.requests[:limit]
    return RequestListPage(cursor=requests[-1].serial, total=page.total, requests=requests)


def find_request(cluster: Asker, request_id: str) -> ListedRequest | None:
    """Return a request, if it exists and the user may read it."""
    return next(iter(read_requests(cluster, request_id=request_id).requests), None)


def open_requests(cluster: Asker, owner: str, kind: RequestKind, follower: str = "") -> list[ListedRequest]:
    """Return an owner's undecided requests of one kind. follower: "" for those about the account."""
    page = read_requests(cluster, is_open=True, owner=owner)
    subject = (owner, kind, follower)
    return [
        request for request in page.requests if (request.owner, request.kind, request.follower) == subject
    ]


def all_open_requests(cluster: Asker) -> list[ListedRequest]:
    """Return the undecided requests of all owners, newest first."""
    return LedgerClient(cluster).request.list_all(is_open=True)


def accept(cluster: Asker, request_id: str, reason: str, networks: Iterable[str]) -> None:
    """Accept a request, unless it proposes a URL that the nodes would not probe."""
    request = find_request(cluster, request_id)
    if request and request.kind == RequestKind.URL and request.state == RequestState.OPEN:
        problems = address_problems({request.name: Check(request.value)}, networks)
        for _, refusal in problems.refusals.get(request.name, ()):
            raise ClusterError(refusal)
    LedgerClient(cluster).request.accept(request_id, reason)


def propose_url(
    cluster: Asker, request_id: str, follower: str, url: str, note: str, networks: Iterable[str]
) -> None:
    """Propose a URL for a service's check. networks: the setting checks.networks.

    A host name is not resolved here, because the result would tell an owner about the nodes' network."""
    url = url_as_meant(url)
    with suppress(ValueError, RefusedError):  # a name; or an invalid URL, which the ledger explains
        if not Guard(networks).allows(address_of(parse_check(url.encode(), []).target.host)):
            raise ClusterError("the nodes may not probe this address: give the service's public address")
    LedgerClient(cluster).request.url(request_id, follower, url, note)

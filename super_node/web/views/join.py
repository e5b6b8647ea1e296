"""Admits invited machines to a managed cluster. operations/joining.py describes the exchange."""

from __future__ import annotations

import time
from http import HTTPStatus
from operator import attrgetter
from pathlib import Path

import msgspec

from super_node.commands import RefusedError
from super_node.database import driver
from super_node.database.client import DatabaseConfigError, new_client
from super_node.ledger.node_invitations import NodeInvitation
from super_node.operations.joining import (
    Grant,
    Greeting,
    JoinApplication,
    Offer,
    invitation_key,
    unreachable_ports,
)
from super_node.operations.sites import read_sites
from super_node.raft.security.pem import first_in_der
from super_node.security.rights import hash_of
from super_node.settings.managed import COPIED_FILES, without_defaults
from super_node.web import sessions
from super_node.web.lanes import aside
from super_node.web.pages import NOT_FOUND, Page, PageError, json_page, refusal
from super_node.web.proxy import is_forwarded
from super_node.web.routes import PUBLIC, Routes
from super_node.web.visit import visit

pages = Routes("join")


@pages.get("/join", PUBLIC)
def greet() -> Page:
    _require_direct()
    status = visit.site.status()
    return json_page(Greeting(first_in_der(_ca_file()), time.time(), status.rules, status.version))


@pages.post("/join/offer", PUBLIC, csrf=False)
def describe() -> Page:
    _, invitation = _application()
    status = visit.site.status()
    offer = Offer(
        members=status.members,
        silent=status.silent,
        sites=read_sites(visit.site.reader),
        replaces=invitation.replaces,
        web_url=visit.settings.web.url,
        database=visit.settings.database,
    )
    return json_page(offer)


@pages.post("/join/dial", PUBLIC, csrf=False)
def dial() -> Page:
    application, _ = _application()
    with aside():
        return json_page(unreachable_ports(application.node, application.banner))


@pages.post("/join/database", PUBLIC, csrf=False)
def try_database() -> Page:
    _application()
    database = visit.settings.database
    try:
        with aside(), new_client(database.uri) as client:
            client[database.name]["projection"].find_one()
    except driver.errors.PyMongoError, DatabaseConfigError:
        return json_page(False)
    return json_page(True)


@pages.post("/join", PUBLIC, csrf=False)
def admit() -> Page:
    ca_file = _ca_file()
    application, _ = _application()
    own, status = visit.site.own_settings, visit.site.status()
    try:
        ca = ca_file.read_bytes()
        ca_key = ca_file.with_name("ca.key").read_bytes()
        files = {key: Path(path).read_bytes() for key in COPIED_FILES if (path := attrgetter(key)(own))}
    except OSError as error:
        problem = f"ERR node {status.node_id} cannot read {error.filename}: restore that file"
        return refusal(problem, HTTPStatus.SERVICE_UNAVAILABLE)  # `join` then tries another member
    highest_id = max(each.id for each in status.members)
    node_id = sessions.client.node.join(*_hashes(application), application.site, highest_id)
    return json_page(Grant(node_id, without_defaults(own), ca, ca_key, files))


def _ca_file() -> Path:
    return Path(visit.settings.security.tls.ca or "")


def _require_direct() -> None:
    """Raises PageError unless this node admits machines. A proxy must never see the CA's key."""
    is_direct = visit.http.secure and not is_forwarded(visit.http)
    if not (visit.settings.cluster.managed and is_direct):
        raise PageError(NOT_FOUND)


def _application() -> tuple[JoinApplication, NodeInvitation]:
    """Raises RefusedError unless the token is valid. An invalid token costs only a read."""
    _require_direct()
    try:
        application = msgspec.json.decode(visit.http.body or b"", type=JoinApplication)
    except ValueError, RecursionError:
        raise RefusedError("ERR the request is not from `join` of this release") from None
    return application, sessions.client.node.invitation(*_hashes(application))


def _hashes(application: JoinApplication) -> tuple[str, str]:
    return invitation_key(application.secret, visit.site.status().cluster_id), hash_of(application.claim)

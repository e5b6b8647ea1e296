"""An owner's page, its data and its statements. `typed` is an owner's id, or else the owner's name."""

from __future__ import annotations

from flask import redirect, request, url_for
from werkzeug import Response

from super_node.commands import RefusedError
from super_node.web.owners import is_id
from super_node.web.pages import Page, page_number
from super_node.web.routes import Needs, Routes
from super_node.web.views.dashboard import frame
from super_node.web.visit import visit

# The amounts follow from PERIOD SHARES. An open dashboard must not publish money and accounts.
OWNERS = Needs("FOLLOWER LIST", "PERIOD SHARES", owner=["FLEET LIST"], default=["OWNER LIST"])

pages = Routes("owners", dashboard=True)


@pages.get("/o/<typed>", OWNERS)
def page(typed: str) -> Page | Response:
    try:
        owner = visit.site.owners.find(typed, visit.user.owner).id
    except RefusedError:  # the page shows the services' health even if the cluster has no leader
        if not is_id(typed) or visit.user.owner not in ("", typed):
            raise
        owner = typed
    return (
        frame("owner.html", owner=owner) if typed == owner else redirect(url_for("owners.page", typed=owner))
    )


@pages.get("/o/<typed>/<path:payout>", OWNERS)
def statement(typed: str, payout: str) -> Page | Response:
    owner = visit.site.owners.find(typed, visit.user.owner)
    return (
        visit.site.owners.statement(payout, owner)
        if payout
        else redirect(url_for("owners.page", typed=owner.id))
    )


@pages.get("/api/v1/owners/<path:typed>", OWNERS)
def figures(typed: str) -> Page:
    number = page_number(request.query_string.decode("latin-1"))
    return visit.site.owners.figures(number, visit.site.owners.find(typed, visit.user.owner))

"""An owner's page, its data and its statements. `typed` is an owner's id, or else the owner's name."""

from __future__ import annotations

from flask import redirect, request, url_for
from werkzeug import Response

from super_node.commands import RefusedError
from super_node.web.forms import show
from super_node.web.owner_page import owner_page
from super_node.web.owners import OWNERS, is_id
from super_node.web.pages import Page, page_number
from super_node.web.routes import Routes
from super_node.web.visit import visit

pages = Routes("owners", dashboard=True)


@pages.get("/o/<typed>", OWNERS)
def page(typed: str) -> Page | Response:
    try:
        owner = visit.site.owners.find(typed, visit.user.owner)
    except RefusedError:  # the page shows the services' health even if the cluster has no leader
        if not is_id(typed) or visit.user.owner not in ("", typed):
            raise
        return show("own/page.html", **owner_page(typed, None))
    if typed != owner.id:
        return redirect(url_for("owners.page", typed=owner.id))
    return show("own/page.html", **owner_page(typed, owner.name))


@pages.get("/o/<typed>/<path:payout>", OWNERS)
def statement(typed: str, payout: str) -> Page | Response:
    owner = visit.site.owners.find(typed, visit.user.owner)
    if not payout:
        return redirect(url_for("owners.page", typed=owner.id))
    return visit.site.owners.statement(payout, owner, as_file="download" in request.args)


@pages.get("/api/v1/owners/<path:typed>", OWNERS)
def figures(typed: str) -> Page:
    number = page_number(request.query_string.decode("latin-1"))
    return visit.site.owners.figures(number, visit.site.owners.find(typed, visit.user.owner))

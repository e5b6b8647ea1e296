"""The pages of the fleet and of one service."""

from __future__ import annotations

from typing import Any

from flask import redirect, render_template, request, url_for
from werkzeug import Response

from super_node.commands import RefusedError
from super_node.ledger.arguments import follower_id
from super_node.ledger.enrollment.logins import LoginRole
from super_node.runtime.wording import on_page
from super_node.web import work
from super_node.web.files import STATIC, tagged
from super_node.web.pages import HTML, NOT_FOUND, Page, number, refusal
from super_node.web.routes import PUBLIC, Needs, Routes
from super_node.web.service_list import service_list
from super_node.web.service_page import service_page
from super_node.web.start_page import agenda, current_outages
from super_node.web.visit import visit
from super_node.web.wording import page_words

OWN_FLEET = Needs("FOLLOWER LIST", owner=["FLEET LIST"])
ONE_FOLLOWER = Needs("FOLLOWER INFO", owner=["FOLLOWER INFO"])
_UNAVAILABLE = "The cluster is unavailable: it has no leader, is paused for an upgrade, or is overloaded"

pages = Routes("dashboard", dashboard=True)


def frame(template: str, **context: Any) -> Page:
    """Return a page that a browser may keep and revalidate, unless it belongs to a session."""
    body = render_template(template, **context).encode()
    return Page(200, HTML, body) if visit.has_session else tagged(HTML, body)


@pages.get("/", OWN_FLEET)
def fleet() -> Page | Response:
    if visit.user.owner:
        return redirect(url_for("owners.page", typed=visit.user.owner))

    listing = service_list()
    is_brief = "x-brief" in visit.http.headers  # see live.js; the agenda scans the whole fleet
    with on_page(page_words()):
        return frame(
            "start.html",
            listing=listing,
            lists_services=work.role() != LoginRole.TREASURER or bool(request.args),
            has_books=work.may_read_books(),
            outages=current_outages(listing),
            agenda=None if is_brief else agenda(),
        )


@pages.get("/services", OWN_FLEET)
def services() -> Page | Response:
    if visit.user.owner:
        return redirect(url_for("owners.page", typed=visit.user.owner))
    return frame("services.html", listing=service_list())


@pages.get("/f/<follower>", ONE_FOLLOWER)
def service(follower: str) -> Page:
    try:
        follower_id(follower.encode())
    except RefusedError:
        return NOT_FOUND
    before = number(request.args.to_dict(), "before", 0)
    try:
        context = service_page(follower, before)
    except RefusedError as refused:  # the page fills itself once the service or a leader is there
        is_unknown = refusal(refused.error).code == 404
        context = {"problem": "There is no service with this id" if is_unknown else _UNAVAILABLE}
    return Page(200, HTML, render_template("service/page.html", follower=follower, **context).encode())


@pages.get("/static/<path:name>", PUBLIC)
def static(name: str) -> Page:
    return STATIC.get(name, NOT_FOUND)


@pages.get("/public/logo", PUBLIC)
def logo() -> Page:
    """The login page shows it too, so it does not depend on web.public."""
    return visit.site.logo or NOT_FOUND

"""The status page, its feed and its badges, which anybody may read if web.public is set."""

from __future__ import annotations

from typing import Any

from flask import render_template, request
from markupsafe import Markup

from super_node.commands import RefusedError
from super_node.web.feed import Publisher
from super_node.web.pages import POLICY, Page, page_number, refusal
from super_node.web.public import OUTAGES
from super_node.web.routes import PUBLIC, Routes
from super_node.web.service_list import UNKNOWN, fleet_headline
from super_node.web.views.dashboard import frame
from super_node.web.visit import visit

OFF = refusal("ERR the public status page is off: set web.public to true", 404)
STARTING = refusal("CLUSTERDOWN this node has had no leader since it started: try again later", 503)

pages = Routes("public", dashboard=True)


def _refusal() -> Page | None:
    """A page that was closed after the newest snapshot must stay closed while the node replays its log."""
    has_replayed_log = visit.site.has_replayed_log()  # first, so that the settings are no older
    if not visit.site.settings.web.public:
        return OFF
    return None if has_replayed_log else STARTING


@pages.get("/public/", PUBLIC)
@pages.get("/public", PUBLIC)
def page() -> Page:
    if refused := _refusal():
        return refused
    shown = frame("public.html", **_status())
    allowed = " ".join(origin.rstrip("/") for origin in visit.settings.web.embed)
    policy = POLICY.replace("frame-ancestors 'none'", f"frame-ancestors {allowed}") if allowed else POLICY
    return shown._replace(headers=(*shown.headers, ("Content-Security-Policy", policy)))


def _status() -> dict[str, Any]:
    """Return the context of public.html. Parameters: `page`, and `badge` for the HTML of a badge."""
    try:
        status = visit.site.public.page(max(request.args.get("page", 1, int), 1))
    except RefusedError:
        return {"headline": UNKNOWN}

    if status.html is None:
        status.html = Markup(render_template("public_status.html", status=status, most_outages=OUTAGES))
    wanted = request.args.get("badge")
    return {
        "headline": fleet_headline(status.summary["counts"]) if status.summary["measuring"] else UNKNOWN,
        "status": status,
        "body": status.html,
        "embedded": next((service for service in status.services if service["badge"] == wanted), None),
        "site_url": visit.settings.web.url or "",
    }


@pages.get("/public/feed.atom", PUBLIC)
def feed() -> Page:
    if refused := _refusal():
        return refused
    site, web = visit.site, visit.settings.web
    return site.public.feed(
        Publisher(site.status().cluster_id, site.title, f"{web.url or ''}/public", visit.zone)
    )


@pages.get("/public/badge/<service>.svg", PUBLIC)
def badge(service: str) -> Page:
    return _refusal() or visit.site.public.badge(service)


@pages.get("/api/v1/public", PUBLIC)
def data() -> Page:
    if refused := _refusal():
        return refused
    return visit.site.public.page(page_number(request.query_string.decode("latin-1"))).as_json

"""The cluster's own state, for the operator, load balancers and Prometheus."""

from __future__ import annotations

import time
from contextlib import suppress

import msgspec
from flask import request

from super_node.commands import RefusedError
from super_node.operations.lineage import PROOF_PATH, introduce
from super_node.web import metrics as _metrics  # noqa: F401  # an upgrade may replace it before a scrape
from super_node.web.cluster_page import ClusterView
from super_node.web.pages import JSON, NOT_FOUND, Page, answer, refusal
from super_node.web.routes import PUBLIC, WHOLE_FLEET, Needs, Routes
from super_node.web.views.dashboard import frame
from super_node.web.visit import visit

SCRAPE_PATIENCE_S = 0.5  # the metrics matter most when the worker hangs
_INFO = Needs("INFO", owner=["INFO"])

pages = Routes("monitoring", dashboard=True)


@pages.get("/cluster", WHOLE_FLEET)
def cluster() -> Page:
    overview = visit.site.overview.answer(since=0)
    return frame("cluster.html", cluster=msgspec.json.decode(overview.body, type=ClusterView))


@pages.get("/health/<path:probe>", PUBLIC)
def health(probe: str) -> Page:
    return answer(f"/health/{probe}", visit.site.status(), time.monotonic())


@pages.get(PROOF_PATH, PUBLIC, csrf=False)
def lineage() -> Page:
    own, cluster_id = visit.site.lineage(), visit.site.status().cluster_id
    if not own.secret or not cluster_id:
        return NOT_FOUND
    relative = introduce(own, cluster_id, request.args.get("challenge", ""))
    return Page(200, JSON, msgspec.json.encode(relative))


@pages.get("/status", _INFO)
def status() -> Page:
    return answer("/status", visit.site.status(), time.monotonic())


@pages.get("/metrics", _INFO)
def metrics() -> Page:
    if visit.site.metrics is None:
        return NOT_FOUND
    with suppress(RefusedError):
        visit.site.boards.recent(SCRAPE_PATIENCE_S)
    return visit.site.metrics()


@pages.get("/api/v1/<path:_rest>", WHOLE_FLEET)
def unknown(_rest: str = "") -> Page:
    """Also answers every other path that has no route."""
    if request.path.startswith("/api/v1/"):
        return refusal("ERR there is no such path: see /api/v1/openapi.json", 404)
    return NOT_FOUND

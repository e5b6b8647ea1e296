"""The progress of a long request, and then its result (web/jobs.py)."""

from __future__ import annotations

from flask import redirect, request, url_for
from werkzeug import Response

from super_node.commands import RefusedError
from super_node.security.permissions import NO_AUTH
from super_node.web import sessions
from super_node.web.forms import show
from super_node.web.pages import Page
from super_node.web.routes import ANY_USER, Routes
from super_node.web.visit import visit

pages = Routes("jobs", dashboard=True)  # it must not wait in the lanes of the work that it shows


@pages.get("/jobs/<int:node>/<key>", ANY_USER)
def watch(node: int, key: str) -> Page | Response:
    if not visit.is_logged_in:  # an open dashboard ignores a session that it cannot check during an election
        sessions.identify()
    if not visit.is_logged_in:
        raise RefusedError(NO_AUTH)
    job, status = visit.site.jobs.find(key, visit.user.name), visit.site.status()
    if job is not None and job.result.done():
        result = job.result.result()
        if "Content-Disposition" not in dict(result.headers):
            if job.again:  # a reload must show current figures
                job.expires_s = 0
        elif "file" not in request.args:
            file = url_for("jobs.watch", node=node, key=key, file=1)
            return _refreshing(show("job.html", file=file), f"0; url={file}")
        return result
    # A load balancer may take turns between the nodes.
    others = {each.id for each in status.members} - {status.node_id, *status.silent}
    if job is not None or node in others:
        return _refreshing(show("job.html", progress=job.progress if job else ("", 0, 0)), "1")
    return redirect(visit.next_url, 303) if request.args.get("next") else show("job.html")


def _refreshing(response: Response, refresh: str) -> Response:
    response.headers["Refresh"] = refresh
    return response

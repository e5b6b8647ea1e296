"""Turns a refusal into a page that a person can read. Programs keep their JSON and text."""

from __future__ import annotations

from flask import Response, redirect, render_template, request, url_for
from werkzeug import Response as BaseResponse

from super_node.web.forms import sentence
from super_node.web.pages import HTML
from super_node.web.visit import visit

_CHALLENGE = ("WWW-Authenticate", 'Basic realm="super node", charset="UTF-8"')
_EXPLANATIONS = {
    401: ("Please log in", "This page requires a login."),
    403: ("You do not have access to this page", "Your login gives access only to your own pages."),
    404: ("There is no such page", "Check the address. The service or the owner may have another id."),
    421: ("Unknown address", "Use a node's address, or set web.url to this one."),
    503: ("The cluster is unavailable", "It has no leader, or is busy."),
}
_RELOAD_S = 10


def explained(response: Response) -> BaseResponse:
    """Return the response, with a refusal as HTML if a person has asked."""
    code = response.status_code
    if code == 401:
        if not _uses_login_page():
            response.headers.set(*_CHALLENGE)
        elif visit.is_person and request.method != "POST":
            return redirect(url_for("login.log_in", next=visit.url), 303)
    if code < 400 or response.content_type == HTML or not visit.is_person:
        return response
    cause = sentence(response.json["error"]) if response.json else "The node's log has the cause."
    title, advice = _EXPLANATIONS.get(code, ("That did not work", cause))
    if code == 403 and not visit.user.owner:
        advice = "Your role does not include this page. Ask an operator."
    if code == 404 and response.json and visit.job.user:  # the view has said what is missing
        advice = cause
    if code == 404 and request.endpoint == "owners.statement":  # the link of an earlier mail
        title = "There is no such statement"
        advice = (
            "Its payout may have been undone, or restored without statements. Your page has your payments."
        )
    if code == 503 and visit.site.status().is_paused:
        advice = "This node is paused for an upgrade, until a majority of the nodes is upgraded."
    if code == 503 and request.method != "POST":
        response.headers["Refresh"] = str(_RELOAD_S)
    response.data = render_template("refused.html", code=code, heading=title, advice=advice)
    response.content_type = HTML
    return response


def _uses_login_page() -> bool:
    """Whether to spare a browser its own password dialog. A wall display with a password in its URL depends
    on the challenge, so an upgrade alone must not remove it."""
    site, headers = visit.site, visit.http.headers
    is_browser = headers.keys() & {"sec-fetch-dest", "upgrade-insecure-requests"} or ":" in visit.token
    is_page = visit.is_person or ":" in visit.token or headers.get("sec-fetch-dest") == "empty"
    wants_basic = "basic" in request.args
    return bool(is_browser) and is_page and not wants_basic and (site.has_logins() or not site.users.digest)

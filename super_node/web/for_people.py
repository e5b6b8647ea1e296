"""Turns a refusal into a page that a person can read. Programs keep their JSON and text."""

from __future__ import annotations

from html import escape

from super_node.web.pages import Later, Page

_FOR_PROGRAMS = ("/api/", "/health/", "/static/", "/status", "/metrics")
_EXPLANATIONS = {
    401: ("Please log in", "Reload this page, and enter the user and password from your access file."),
    403: ("You do not have access to this page", "Your login gives access only to your own pages."),
    404: ("There is no such page", "Check the address. The service or the owner may have another id."),
    421: ("Unknown address", "Use a node's address, or set web.url in config.yaml to this one."),
    503: ("The cluster is unavailable", "It has no leader, or is busy. This page reloads itself."),
}
_OTHER = ("This page cannot be shown", "Check the address. If it is right, the node's log has the cause.")
_RELOAD_S = 10
_SCRIPT = b'<script type="module" src="/static/frame.js"></script>'


def is_asked_by_person(target: str, accept: str) -> bool:
    """Return whether a browser opens a page. Some HTTP libraries accept HTML too, so the path counts."""
    return "text/html" in accept and not target.startswith(_FOR_PROGRAMS)


def explained(page: Page | Later, template: Page, *, links: bool) -> Page | Later:
    """Return the page, with a refusal as HTML. template: static/refused.html. links: whether to offer the
    reader's other pages, which makes the browser ask for a login."""
    if isinstance(page, Later):
        later = page
        return later._replace(
            page=lambda replies: explained(later.page(replies), template, links=links),
            late=lambda: explained(later.late(), template, links=links),
        )
    if page.code < 400 or page.kind == template.kind:
        return page
    title, advice = (escape(each).encode() for each in _EXPLANATIONS.get(page.code, _OTHER))
    body = template.body.replace(b"{title}", title).replace(b"{advice}", advice)
    if not links or page.code in (401, 421):
        body = body.replace(_SCRIPT, b"")
    headers = [*page.headers, *(each for each in template.headers if each[0].endswith("-Policy"))]
    if page.code == 503:
        headers.append(("Refresh", str(_RELOAD_S)))
    return Page(page.code, template.kind, body, tuple(headers))

"""Turns a refusal into a page that a person can read. Programs keep their JSON and text."""

from __future__ import annotations

from html import escape

from web.pages import Later, Page

_FOR_PROGRAMS = ("/api/", "/health/", "/static/", "/status", "/metrics")
_EXPLANATIONS = {
    401: ("Please log in", "Reload this page, and enter the user and password from your access file."),
    403: ("This page is not open to you", "Your login reaches only its own pages."),
    404: ("There is no such page", "Check the address. The service or the owner may have another id."),
    421: ("Unknown address", "Use a node's address, or set web.url in config.yaml to this one."),
    503: ("The cluster is unavailable", "It has no leader, or is overloaded. Try again in a moment."),
}
_OTHER = ("This page cannot be shown", "Check the address. If it is right, the node's log has the cause.")
_SCRIPT = b'<script type="module" src="/static/frame.js"></script>'


def is_asked_by_person(target: str, accept: str) -> bool:
    """Return whether a browser opens a page. Some HTTP libraries accept HTML too, so the path counts."""
    return "text/html" in accept and not target.startswith(_FOR_PROGRAMS)


def explained(page: Page | Later, template: Page) -> Page | Later:
    """Return the page, with a refusal as HTML. template: static/refused.html."""
    if isinstance(page, Later):
        later = page
        return later._replace(
            page=lambda replies: explained(later.page(replies), template),
            late=lambda: explained(later.late(), template),
        )
    if page.code < 400 or page.kind == template.kind:
        return page
    title, advice = (escape(each).encode() for each in _EXPLANATIONS.get(page.code, _OTHER))
    body = template.body.replace(b"{title}", title).replace(b"{advice}", advice)
    if page.code in (401, 421):  # the links would need a login too
        body = body.replace(_SCRIPT, b"")
    policies = [(name, value) for name, value in template.headers if name.endswith("-Policy")]
    return Page(page.code, template.kind, body, (*page.headers, *policies))

"""The status page, which anybody may read if web.public is set."""

from __future__ import annotations

from flask import request

from super_node.web.pages import Page, page_number, refusal
from super_node.web.routes import PUBLIC, Routes
from super_node.web.views.dashboard import frame
from super_node.web.visit import visit

OFF = refusal("ERR the public status page is off: set web.public in config.yaml", 404)

pages = Routes("public", dashboard=True)


@pages.get("/public/", PUBLIC)
@pages.get("/public", PUBLIC)
def page() -> Page:
    return frame("public.html") if visit.settings.web.public else OFF


@pages.get("/api/v1/public", PUBLIC)
def data() -> Page:
    if not visit.settings.web.public:
        return OFF
    return visit.site.public.answer(page_number(request.query_string.decode("latin-1")))

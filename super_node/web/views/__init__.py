"""The routes of the HTTP port, one module for each subject. Their templates are in super_node/templates/."""

from __future__ import annotations

from importlib import import_module

from super_node.web.routes import Route

MODULES = (
    "dashboard",
    "owners",
    "own_money",
    "own_service",
    "sheet",
    "services",
    "corrections",
    "excuses",
    "push",
    "requests",
    "payouts",
    "exports",
    "books",
    "book_files",
    "plan",
    "announcements",
    "people",
    "leaving",
    "audit",
    "settings",
    "public",
    "login",
    "join",
    "jobs",
    "api",
    "monitoring",
)

ROUTES: dict[str, list[Route]] = {}
"""By endpoint. The routes of one view differ only in their rules."""

for _name in MODULES:
    for _route in import_module(f"{__name__}.{_name}").pages.routes:
        ROUTES.setdefault(_route.endpoint, []).append(_route)

"""Servers of the HTTP port, a browser, and the MongoDB of the database tests."""

from __future__ import annotations

import shutil
from collections.abc import Callable, Iterator
from queue import Queue
from typing import Any
from urllib.parse import urlsplit

import pytest
from playwright.sync_api import Browser, Page, expect, sync_playwright

from super_node.web.server import HttpServer
from super_node.web.site import Site
from tests.conftest import require_tool
from tests.database.conftest import client, name  # noqa: F401 - fixtures
from tests.web.web_support import status

Serve = Callable[..., HttpServer]
FLAGS = ["--no-sandbox", "--disable-gpu", "--disable-background-networking"]
NO_ADDRESS_BAR = (
    "--disable-features=WebUIOmniboxPopup,WebUIOmniboxAimPopup"  # two thirds of a new page's cost
)


@pytest.fixture
def fatal() -> Queue[BaseException]:
    """What ended a server's thread; a test that expects it takes it out."""
    return Queue()


@pytest.fixture
def serve(fatal: Queue[BaseException]) -> Iterator[Serve]:
    """serve(options…): a server that has been started."""
    made: list[HttpServer] = []

    def start(
        status: Any = status,
        certificates: Any = None,
        deadline_s: float = 30,
        max_connections: int = 8,
        **parts: Any,
    ) -> HttpServer:
        options = {"certificates": certificates, "deadline_s": deadline_s, "max_connections": max_connections}
        made.append(
            HttpServer(Site(status, **parts), "127.0.0.1", 0, lambda _, error: fatal.put(error), **options)
        )
        made[-1].start()
        return made[-1]

    yield start
    for each in made:
        each.stop()
    assert fatal.empty()


@pytest.fixture(scope="package")
def browser() -> Iterator[Browser]:
    expect.set_options(timeout=30_000)  # on a busy machine, a page may give up a request and ask again
    shell = shutil.which("chromium-headless-shell")  # the fastest, because it builds no window
    # Skip before Playwright starts: its driver needs libraries that a system without Chromium may lack.
    program = shell or require_tool("chromium")
    flags = FLAGS if shell else [*FLAGS, NO_ADDRESS_BAR]
    with sync_playwright() as playwright:
        chromium = playwright.chromium.launch(executable_path=program, args=flags)
        yield chromium
        chromium.close()


@pytest.fixture
def page(browser: Browser) -> Iterator[Page]:
    """Yield a new page. Fail if it logs an error, or sends a request to any host except its node."""
    context = browser.new_context(viewport={"width": 1280, "height": 800}, timezone_id="America/Lima")
    page = context.new_page()
    errors: list[str] = []
    asked: set[str] = set()
    page.on("console", lambda message: errors.append(message.text) if message.type != "log" else None)
    page.on("pageerror", lambda error: errors.append(str(error)))
    page.on("dialog", lambda dialog: errors.append(dialog.message))
    page.on("request", lambda request: asked.add(urlsplit(request.url).netloc.rpartition("@")[2]))
    yield page
    context.close()
    assert [error for error in errors if "ERR_FAILED" not in error] == []  # what a test has cut off by itself
    assert len(asked) == 1

"""Real nodes that serve pages, and steps in a real browser."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from axe_playwright_python.sync_playwright import Axe
from playwright.sync_api import Page

from super_node.remote.cluster import ClusterClient, connect
from super_node.settings import Settings, load_settings
from tests.support.nodes import Nodes
from tests.support.visitors import Network


class NodeNetwork(Network):
    """Real nodes in this process, under the real clock. For state alone, use the fixture `local`."""

    def __init__(self, nodes: Nodes, settings: Settings, cluster: ClusterClient) -> None:
        super().__init__(nodes.cluster.config, settings, cluster, cluster)
        self.nodes = nodes


@contextmanager
def network(directory: Path, count: int = 1, **settings: Any) -> Iterator[NodeNetwork]:
    """settings: sections of config.yaml, or secure=True for TLS and a users file."""
    nodes = Nodes(directory, count, **settings)
    try:
        nodes.start()
        nodes.leader()
        loaded = load_settings(nodes.cluster.config, {})
        with connect(loaded, 30) as cluster:
            yield NodeNetwork(nodes, loaded, cluster)
    finally:
        nodes.stop()


def log_in(page: Page, link: str) -> None:
    page.goto(link)
    page.get_by_role("button", name="Log in").click()
    page.get_by_role("button", name="Log out").wait_for()


def assert_accessible(page: Page) -> None:
    """Fail if axe-core finds a serious violation, or if the page is wider than the window."""
    found = Axe().run(page, options={"resultTypes": ["violations"], "preload": False}).response["violations"]
    serious = [each for each in found if each["impact"] in ("serious", "critical")]
    assert not serious, (page.url, [(each["id"], each["nodes"][0]["html"]) for each in serious])
    assert page.evaluate("document.documentElement.scrollWidth <= innerWidth"), page.url

"""An owner's browser, with the files that the manual tells to give to an owner."""

from __future__ import annotations

import re
import shutil
from pathlib import Path

import pytest
from playwright.sync_api import expect, sync_playwright

import super_node
from tests.conftest import require_tool
from tests.support.cluster import running

pytestmark = pytest.mark.process


@pytest.mark.needs_tool("chromium")
def test_an_owner_opens_its_page_with_what_it_was_given(tmp_path: Path) -> None:
    owner_has = tmp_path / "owner"
    owner_has.mkdir()
    with running(tmp_path, secure=True) as cluster:
        cluster.leader()
        for file in ("ca.pem", "ca.key"):
            shutil.copy(cluster.directory / "certs" / file, owner_has)
        words = ("certs", "client", "w-2", "--dir", str(owner_has), "--config", str(cluster.config))
        assert super_node.main([*words]) == 0
        cluster.execute(1, "FOLLOWER", "JOIN", "w-2", "1.0")
        node = f"https://127.0.0.1:{cluster.addresses[1]['http_port']}"
        owner = {"origin": node, "pfxPath": str(owner_has / "client-w-2.p12"), "passphrase": "w-2"}
        browser_path = require_tool("chromium")
        with sync_playwright() as playwright:
            chromium = playwright.chromium.launch(
                executable_path=browser_path, args=["--no-sandbox", "--disable-gpu"]
            )
            page = chromium.new_context(ignore_https_errors=True, client_certificates=[owner]).new_page()
            page.goto(f"{node}/f/w-2")
            expect(page.locator("#health")).to_contain_text(re.compile("since|first check"))
            expect(page.locator("#record")).to_contain_text("MongoDB does not respond")
            other = page.goto(f"{node}/f/w-1")
            assert other is not None and other.status == 403
            chromium.close()

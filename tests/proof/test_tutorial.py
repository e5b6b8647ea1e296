"""The tutorial as written, in a shell and in Chromium. Only its ports are replaced."""

from __future__ import annotations

import json
import os
import re
import shlex
import signal
import subprocess
import sys
from collections.abc import Callable, Iterator
from contextlib import suppress
from pathlib import Path

import pytest
from playwright.sync_api import Page, expect, sync_playwright

from tests.support.cluster import ROOT
from tests.support.ports import free_port

pytestmark = [pytest.mark.process, pytest.mark.alone, pytest.mark.timeout(300)]

TUTORIAL = (ROOT / "docs/tutorial.md").read_text(encoding="utf-8")
STEP = re.compile(
    r"```sh\n(?P<script>.*?)```|select `~/(?P<file>.*?)`"
    r"|(?:`(?P<value>[^`]+)`\sas\sthe\s)?\*\*(?P<label>.*?)\*\*",
    re.DOTALL,
)
# What the browser shows at the end of each section before the cleanup.
RESULTS = (
    "saved",
    "Both services are up.*checks: [3-9] up",
    "The plan is set",
    "200 without the text",
    r"Node 3\s*Unreachable",
    r"Paid in total\s*25\.00\sEUR",
)


class Reader:
    """Types each command, fills in each field, and clicks each other bold label."""

    def __init__(self, home: Path, page: Page) -> None:
        self.home = home
        self.page = page
        ports = ("raft_port", "client_port", "http_port")
        nodes = [{"id": n, "host": "127.0.0.1"} | {name: free_port() for name in ports} for n in (1, 2, 3)]
        self.ports = {"7301": nodes[0]["http_port"], "8000": free_port()}
        launcher = shlex.join([sys.executable, str(ROOT / "super_node.py")])
        program = home / "super-node"
        program.write_text(f'#!/bin/sh\nexec {launcher} "$@"\n')
        program.chmod(0o755)
        variables = {
            "HOME": str(home),
            "PATH": f"{home}:{os.environ['PATH']}",
            "SUPER_NODE_CLUSTER__NODES": json.dumps(nodes),
        }
        self.shell = subprocess.Popen(
            ["bash"],
            env=os.environ | variables,
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            start_new_session=True,
        )

    def type(self, script: str) -> None:
        script = re.sub(r"\b(7301|8000)\b", lambda port: str(self.ports[port[0]]), script)
        print(f"trap 'echo FAILED' ERR\n{script}echo DONE", file=self.shell.stdin, flush=True)
        printed = ""
        for line in iter(self.shell.stdout.readline, "DONE\n"):
            assert line, "the shell has exited"
            assert line != "FAILED\n" or printed.endswith("leads already\n"), script + printed
            printed += line
            if line.startswith("http://"):
                self.page.goto(line.strip())

    def follow(self, step: re.Match[str]) -> None:
        page = self.page
        name = re.compile(rf"^\s*{step['label']}\b")
        if step["script"]:
            self.type(step["script"])
        elif step["file"]:
            page.locator("[type=file]").set_input_files(self.home / step["file"])
        elif step["value"]:
            page.get_by_label(name).and_(page.locator("input")).first.fill(step["value"])
        elif step["label"].startswith("Download"):
            with page.expect_download() as download:
                page.get_by_role("button", name=name).click()
            assert 'Ccy="EUR">25.00<' in download.value.path().read_text()
            page.get_by_text("Downloaded. Next: confirm").wait_for()
        else:
            button = page.get_by_role("button", name=name)
            control = button if button.count() else button.or_(page.get_by_role("link", name=name))
            with page.expect_navigation():
                control.first.click()


@pytest.fixture
def reader(tmp_path: Path, require_tool: Callable[[str], str]) -> Iterator[Reader]:
    chromium = require_tool("chromium")
    with sync_playwright() as playwright, playwright.chromium.launch(executable_path=chromium) as browser:
        reader = Reader(tmp_path, browser.new_page())
        with reader.shell:
            yield reader
            with suppress(ProcessLookupError):
                os.killpg(reader.shell.pid, signal.SIGKILL)


def test_the_tutorial_leads_to_a_payment(reader: Reader) -> None:
    _, *sections, cleanup = TUTORIAL.split("\n## ")
    for section, result in zip(sections, RESULTS, strict=True):
        for step in STEP.finditer(section):
            reader.follow(step)
        expect(reader.page.locator("body")).to_contain_text(re.compile(result, re.DOTALL), timeout=30_000)
    reader.type(STEP.search(cleanup)["script"] + "wait\n")

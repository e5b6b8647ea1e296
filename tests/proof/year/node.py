"""One node's process under the injected clock, and the command line and the pages as its users reach them."""

from __future__ import annotations

import io
import json
import os
import re
import select
import signal
import subprocess
import sys
import time
import urllib.error
import urllib.parse
import urllib.request
from contextlib import redirect_stderr, redirect_stdout, suppress
from pathlib import Path
from typing import Any

import time_machine
import yaml

from super_node.cli.main import main
from tests.proof.year.world import ZONE, iban
from tests.support.cluster import ROOT
from tests.support.ports import free_ports
from tests.support.usage import cpu_s_of

PROGRAM = ("-m", "tests.proof.year.node_program")
PATIENCE_S = 180


class RunError(Exception):
    """The run cannot continue."""


class Node:
    """hour: the injected time, in hours since the epoch. The caller moves it while the node is stopped.
    post: the socket of post.py, without which the node starts no notifier. sections: of config.yaml."""

    def __init__(
        self, directory: Path, database_uri: str | None, hour: int, post: str = "", **sections: object
    ) -> None:
        self.uses_mongodb = database_uri is not None
        self._post = post
        self.hour, self.data = hour, directory / "data"
        self._config, self._log = directory / "config.yaml", directory / "node.log"
        self._process: subprocess.Popen[str] | None = None
        self._ended_cpu_s = 0.0
        self._browser = urllib.request.build_opener(urllib.request.HTTPCookieProcessor())
        self._ports = dict(zip(("raft_port", "client_port", "http_port"), free_ports(3), strict=True))
        self.http_port = self._ports["http_port"]
        settings = {
            "cluster": {"nodes": [{"id": 1, "host": "127.0.0.1", **self._ports}]},
            "storage": {"data_dir": str(self.data)},
            "database": {"uri": database_uri} if database_uri else {"enabled": False},
            "rewards": {"interval_ms": "1h"},
            "checks": {"networks": ["127.0.0.1"]},
            "payouts": {"timezone": ZONE.key, "payer_name": "The network", "payer_iban": iban(0)},
            "web": {"public": True},
        }
        directory.mkdir(parents=True, exist_ok=True)
        self._config.write_text(yaml.safe_dump(settings | sections))

    @property
    def pid(self) -> int:
        assert self._process is not None
        return self._process.pid

    @property
    def cpu_s(self) -> float:
        """The node's total CPU time in seconds, including the processes that ran before its restarts."""
        return self._ended_cpu_s + (cpu_s_of(self.pid) if self._process else 0)

    @property
    def memory(self) -> int:
        """The resident bytes that no file backs."""
        return 1024 * int(re.findall(r"RssAnon:\s+(\d+)", Path(f"/proc/{self.pid}/status").read_text())[0])

    @property
    def disk(self) -> int:
        """The bytes in the data directory, with those of the files that have no name."""
        sizes = {}
        for file in (*self.data.rglob("*"), *Path(f"/proc/{self.pid}/fd").iterdir()):
            with suppress(FileNotFoundError):
                if file.is_file() and file.resolve().is_relative_to(self.data.resolve()):
                    sizes[file.stat().st_ino] = file.stat().st_size
        return sum(sizes.values())

    def start(self) -> None:
        """Return once the node leads, and has replayed its log."""
        options = "--id", "1", "--config", str(self._config), "--die-with-parent", str(os.getpid())
        with self._log.open("a") as log:
            self._process = subprocess.Popen(
                [sys.executable, "-X", "faulthandler", *PROGRAM, *options],
                cwd=ROOT,
                env=os.environ | {"YEAR_HOUR": str(self.hour), "YEAR_POST": self._post},
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                stderr=log,
                text=True,
            )
        self.order()

    def stop(self, *, kill: bool = True) -> None:
        if self._process is not None:
            self._ended_cpu_s = self.cpu_s
            process, self._process = self._process, None
            (process.kill if kill else process.terminate)()
            process.communicate(timeout=PATIENCE_S)

    def order(self, **order: Any) -> Any:
        """Return the reply to an order of node_program.py."""
        process = self._process
        assert process and process.stdin and process.stdout
        print(json.dumps(order), file=process.stdin, flush=True)
        if not select.select([process.stdout], [], [], PATIENCE_S)[0] or not (
            line := process.stdout.readline()
        ):
            os.kill(process.pid, signal.SIGABRT)  # it logs the stacks of its threads
            os.waitid(os.P_PID, process.pid, os.WEXITED | os.WNOWAIT)
            raise RunError(f"the node has exited or hangs: see {self._log}")
        self.hour += len(order.get("down", ()))
        return json.loads(line)

    def run(self, *arguments: object) -> Any:
        """Run the command line at the injected time. Return the output, which --json decodes."""
        words, out, errors = [*map(str, arguments)], io.StringIO(), io.StringIO()
        with time_machine.travel(3600 * self.hour, tick=False), redirect_stdout(out), redirect_stderr(errors):
            try:
                code: object = main(["--config", str(self._config), *words])
            except SystemExit as stop:
                code = stop.code
        if code:
            raise RunError(f"`{' '.join(words)}` has exit code {code}: {errors.getvalue() or out.getvalue()}")
        return json.loads(out.getvalue()) if "--json" in words else out.getvalue()

    def log_in(self) -> None:
        """Open a login link, and press its button."""
        link = re.findall(r"http://\S+", self.run("login-link", "operator"))[0]
        with self._browser.open(link, timeout=PATIENCE_S) as form:
            fields = re.findall(r'<input[^>]* name="(\w+)"[^>]* value="([^"]*)"', form.read().decode())
        self._browser.open(link, urllib.parse.urlencode(fields).encode(), PATIENCE_S).close()

    def page(self, path: str) -> bytes:
        """Return a page. Like a browser, follow the page that reports on long work."""
        url, deadline = f"http://127.0.0.1:{self.http_port}{path}", time.monotonic() + PATIENCE_S
        while time.monotonic() < deadline:
            try:
                with self._browser.open(url, timeout=PATIENCE_S) as response:
                    url, body = response.url, response.read()
                    if "Refresh" not in response.headers:
                        return body
            except urllib.error.HTTPError as error:
                if error.code != 503:
                    raise RunError(f"{path} has status {error.code}: {error.read()[-500:]!r}") from None
            time.sleep(0.5)
        raise RunError(f"{path} is still busy after {PATIENCE_S} s")

    def errors(self) -> list[str]:
        """Return the errors in the node's log."""
        return re.findall(r"^\S+ (?:ERROR|CRITICAL) .*", self._log.read_text(), re.MULTILINE)

"""Real `setup --dir` and `join --dir` processes. Each machine has a loopback address of its own."""

from __future__ import annotations

import json
import os
import subprocess
from collections.abc import Iterator
from contextlib import chdir, contextmanager
from pathlib import Path
from typing import Any
from unittest import mock

from super_node.runtime.program import START
from tests.support.local_cluster import run_program
from tests.support.ports import free_client_port
from tests.support.waiting import eventually

SET_UP, JOINED = "Add a machine", "joined as node"  # the last output of each command


class Machine:
    """Its commands run in `root`, which is not its directory."""

    def __init__(self, root: Path, site: str, host: str) -> None:
        self.root, self.site, self.host = root, site, host
        self.directory = root / site
        self.config = self.directory / "config.yaml"
        self.environment: dict[str, str] = {}
        self.process: subprocess.Popen[bytes] | None = None
        self._log = root / f"{site}.log"

    def options(self) -> list[str]:
        return ["--dir", str(self.directory), "--site", self.site, "--host", self.host]

    def output(self) -> str:
        return self._log.read_text()

    def launch(self, command: str, *words: str) -> subprocess.Popen[bytes]:
        with self._log.open("w") as log:
            self.process = subprocess.Popen(
                [*START, command, *self.options(), *words],
                cwd=self.root,
                env=os.environ | self.environment,
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
            )
        return self.process

    def start(self, command: str, *words: str) -> str:
        """Return the output of `setup` or `join` once it has finished. The node keeps running."""
        process = self.launch(command, *words)
        last = SET_UP if command == "setup" else JOINED
        eventually(lambda: last in self.output() or process.poll() is not None, f"{command} in {self._log}")
        assert process.poll() is None, self.output()
        return self.output()

    def kill(self) -> None:
        if self.process:
            self.process.kill()
            self.process.wait()

    def run(self, command: str, *words: str) -> subprocess.CompletedProcess[str]:
        """Run a command. It gets a process only if it may start a node, or needs a preloaded library."""
        arguments = ["--config", str(self.config), command, *words]
        if command not in ("--id", "replace") and "LD_PRELOAD" not in os.environ:
            with chdir(self.root), mock.patch.dict(os.environ, self.environment):
                return subprocess.CompletedProcess(arguments, *run_program(*arguments))
        return subprocess.run(
            [*START, *arguments],
            cwd=self.root,
            env=os.environ | self.environment,
            capture_output=True,
            text=True,
            timeout=60,
        )

    def json(self, command: str, *words: str) -> Any:
        done = self.run(command, *words, "--json")
        assert done.returncode == 0, done.stderr
        return json.loads(done.stdout)

    def invite(self, *options: str) -> str:
        return str(self.json("invite-node", *options)["token"])


class Machines(dict[str, Machine]):
    """By site name. A machine exists from its first mention."""

    def __init__(self, root: Path) -> None:
        self._root = root
        self.port = free_client_port()

    def __missing__(self, site: str) -> Machine:
        self[site] = Machine(self._root, site, f"127.0.0.{len(self) + 1}:{self.port}")
        return self[site]


@contextmanager
def machines_in(root: Path) -> Iterator[Machines]:
    machines = Machines(root)
    try:
        yield machines
    finally:
        for each in machines.values():
            each.kill()

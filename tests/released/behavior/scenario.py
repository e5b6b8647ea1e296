"""Runs a scenario against a real node of a checkout.

A file in scenarios/ has `files` by name, and `steps` by label:

    VARIABLE=value ARGUMENT… | FIELD…    a command line; results.py describes the fields
    get PATH | FIELD…                    requests a page of the node; an error's status is the exit code
    until 2027-01-05 SERVICE…            time passes, and these services are down
    edit FILE OLD NEW                    replaces a text
    restart                              restarts the node, which then reads config.yaml again
    restore FILE                         stops the node, restores this backup, and starts the node
    upgrade                              the same; a comparison begins here, with the release's own data

`added_options` has, by label, the options that an upgrade step in the changelog tells a job to add. The
latest release is recorded without them. `plain_ids` turns the cluster's own payment ids off: they are random,
so files with them cannot be compared.

The clock begins at START. The node has no MongoDB, and sends no probes.
"""

from __future__ import annotations

import json
import os
import select
import shlex
import signal
import subprocess
import sys
import tarfile
import urllib.error
import urllib.request
from contextlib import ExitStack, closing, suppress
from datetime import UTC, datetime
from pathlib import Path
from typing import NamedTuple

import yaml

from tests.released.behavior.results import Result, describe_file, select_fields
from tests.support.ports import absent_mongodb, free_ports

HERE = Path(__file__).parent
START = "2026-11-30"
PATIENCE_S = 100
UPGRADE = "upgrade"


class Scenario(NamedTuple):
    """A file in scenarios/."""

    name: str
    files: dict[str, str]
    steps: dict[str, str]
    plain_ids: bool = False
    added_options: dict[str, str] = {}  # noqa: RUF012  # never changed

    @property
    def recording(self) -> Path:
        """The file with the latest release's results."""
        return HERE / "recorded" / f"{self.name}.yaml"

    @property
    def archive(self) -> Path | None:
        """The file with that release's working directory at the step `upgrade`, if there is that step."""
        return HERE / "recorded" / f"{self.name}.tar.gz" if UPGRADE in self.steps.values() else None


SCENARIOS = {
    path.stem: Scenario(path.stem, **yaml.safe_load(path.read_bytes()))
    for path in sorted(HERE.glob("scenarios/*.yaml"))
}


def run(
    scenario: Scenario, checkout: Path, directory: Path, *, is_recording: bool = False
) -> dict[str, Result]:
    """Return the result of each command by its label. A recording writes the archive; other runs read it."""
    results: dict[str, Result] = {}
    archive = scenario.archive
    lines = dict(scenario.steps)
    if not is_recording:
        for label, options in scenario.added_options.items():
            command, bar, fields = lines[label].partition(" | ")
            lines[label] = f"{command} {options}{bar}{fields}"
    steps = [*lines.items()]
    with closing(Installation(checkout, directory, plain_ids=scenario.plain_ids)) as installation:
        for name, text in scenario.files.items():
            (installation.home / name).write_text(text)
        if archive and not is_recording:
            installation.unpack(archive)
            del steps[: [*scenario.steps.values()].index(UPGRADE) + 1]
        installation.start()
        for label, line in steps:
            match shlex.split(line):
                case ["until", day, *down]:
                    installation.pass_time(unix_time(day), down)
                case ["edit", name, old, new]:
                    path = installation.home / name
                    assert old in path.read_text(), f"{label}: {name} lacks {old!r}"
                    path.write_text(path.read_text().replace(old, new))
                case ["restart"]:
                    installation.close()
                    installation.start()
                case ["restore", _]:
                    installation.stop_node()
                    results[label] = installation.run_command(line)
                    installation.close()
                    installation.start()
                case ["upgrade"]:
                    assert archive and not any(each["exit"] for each in results.values()), results
                    results.clear()
                    installation.close()
                    installation.pack(archive)
                    installation.start()
                case ["get", page, "|", *fields]:
                    results[label] = installation.get(page, fields)
                case _:
                    results[label] = installation.run_command(line)
    return results


def unix_time(day: str) -> int:
    return int(datetime.fromisoformat(day).replace(tzinfo=UTC).timestamp())


class Installation:
    """A node and the command line of one checkout. home: their working directory."""

    def __init__(self, checkout: Path, directory: Path, *, plain_ids: bool) -> None:
        self.home, self._log = directory / "home", directory / "log"
        self._outputs = directory / "stdout", directory / "stderr"
        self._checkout, self._now, self._processes = checkout, unix_time(START), ExitStack()
        ports = dict(zip(("raft_port", "client_port", "http_port"), free_ports(3), strict=True))
        self._url = f"http://127.0.0.1:{ports['http_port']}"
        self._environment = {
            "PLAIN_IDS": "1" if plain_ids else "",
            "PYTHONUTF8": "1",
            "TZ": "UTC",
            "SUPER_NODE_CLUSTER__NODES": json.dumps([{"id": 1, "host": "127.0.0.1", **ports}]),
            "SUPER_NODE_CHECKS__NETWORKS": "[127.0.0.0/8]",
            "SUPER_NODE_DATABASE__URI": absent_mongodb(),
            "SUPER_NODE_REWARDS__INTERVAL_MS": "12h",
            "SUPER_NODE_STORAGE__FSYNC": "false",
            "SUPER_NODE_STORAGE__SEGMENT_BYTES": "65536",
        }
        self.home.mkdir()

    def start(self) -> None:
        self._node = self._spawn("node", self._now, "--id", 1, "--die-with-parent", os.getpid())
        self._commands = self._spawn("commands")
        self.pass_time(self._now, [])

    def stop_node(self) -> None:
        _kill(self._node)
        self._node.wait()

    def close(self) -> None:
        self._processes.close()

    def pack(self, archive: Path) -> None:
        (self.home / "clock").write_text(str(self._now))
        with tarfile.open(archive, "w:gz") as packed:
            packed.add(self.home, ".")

    def unpack(self, archive: Path) -> None:
        with tarfile.open(archive) as packed:
            packed.extractall(self.home)
        self._now = int((self.home / "clock").read_text())

    def pass_time(self, until: int, down: list[str]) -> None:
        self._now = self._ask(self._node, until=until, down=down)

    def get(self, page: str, fields: list[str]) -> Result:
        try:
            with urllib.request.urlopen(self._url + page, timeout=PATIENCE_S) as response:
                return {"exit": 0} | select_fields(response.read().decode(), fields)
        except urllib.error.HTTPError as error:
            error.close()
            return {"exit": error.code}

    def run_command(self, line: str) -> Result:
        """Return the exit code, the selected output, and the files that were written or deleted."""
        command, _, fields = line.partition(" | ")
        words, variables, before = shlex.split(command), {}, self._files()
        while "=" in words[0]:
            name, _, value = words.pop(0).partition("=")
            variables[name] = value
        outputs = [str(each) for each in self._outputs]
        code = self._ask(self._commands, arguments=words, variables=variables, at=self._now, outputs=outputs)
        output, errors = (each.read_text() for each in self._outputs)
        print(f"$ {command}\n{errors}exit code {code}")
        assert "Traceback" not in errors, errors
        result: Result = {"exit": code}
        if code == 0:
            result |= select_fields(output, fields.split())
        after = self._files()
        for name in sorted(before | after):
            if before.get(name) != after.get(name):
                result[name] = describe_file(name, after[name]) if name in after else "deleted"
        return result

    def _files(self) -> dict[str, bytes]:
        entries = [each for each in self.home.iterdir() if each.name != "data"]
        paths = [path for each in entries for path in (each, *each.rglob("*")) if path.is_file()]
        return {str(each.relative_to(self.home)): each.read_bytes() for each in paths}

    def _spawn(self, *arguments: object) -> subprocess.Popen[str]:
        with self._log.open("a") as log:
            process = subprocess.Popen(
                [sys.executable, HERE / "program.py", self._checkout, *map(str, arguments)],
                cwd=self.home,
                env=self._environment,
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                stderr=log,
                text=True,
                start_new_session=True,
            )
        self._processes.enter_context(process)
        self._processes.callback(_kill, process)
        return process

    def _ask(self, process: subprocess.Popen[str], **request: object) -> int:
        assert process.stdin and process.stdout
        print(json.dumps(request), file=process.stdin, flush=True)
        is_ready = select.select([process.stdout], [], [], PATIENCE_S)[0]
        reply = process.stdout.readline() if is_ready else ""
        assert reply, f"no reply to {request}:\n{self._log.read_text()[-3000:]}"
        return int(reply)


def _kill(process: subprocess.Popen[str]) -> None:
    """Kill a process together with its children."""
    with suppress(ProcessLookupError):
        os.killpg(process.pid, signal.SIGKILL)

"""The production compose file's commands, with the manual's .env, as processes instead of containers."""

from __future__ import annotations

import json
import re
import shlex
import shutil
import subprocess
from pathlib import Path

import pytest
import yaml

from tests.proof.chaos.network import run
from tests.proof.https.internet import NAME, OTHER_NAME, Internet, wait_for_port
from tests.support.cluster import PROGRAM, ROOT
from tests.support.inboxes import MailServer, inbox
from tests.support.waiting import eventually

pytestmark = [pytest.mark.process, pytest.mark.needs_tool("docker-compose"), pytest.mark.timeout(300)]
(ENV,) = re.findall(r"(?s)```ini\n(.*?)```", (ROOT / "docs/operating/containers.md").read_text())
SUPER_NODE = (PROGRAM[0], str(ROOT / PROGRAM[1]))


class Project:
    """A directory with the file and an .env. It also stands for the root directory of the containers."""

    def __init__(self, internet: Internet, name: str, env: str) -> None:
        self.internet = internet
        self.root = internet.directory / name
        self.root.mkdir()
        shutil.copy(ROOT / "deploy/production/compose.yaml", self.root)
        (self.root / ".env").write_text(env)
        config = run("env", "-C", str(self.root), "docker-compose", "config")
        self.services = yaml.safe_load(config)["services"]
        for volume in self.services["node"]["volumes"]:
            target = volume.split(":")[1] if isinstance(volume, str) else volume["target"]
            Path(self._located(target)).mkdir(parents=True, exist_ok=True)

    def _located(self, word: str) -> str:
        return f"{self.root}{word}" if word.startswith("/") else word

    def start(self, name: str, *entrypoint: str) -> subprocess.Popen[bytes]:
        service = self.services[name]
        command = service["command"]
        words = map(self._located, shlex.split(command) if isinstance(command, str) else command)
        return self.internet.start(
            f"{self.root.name}-{name}",
            *("env", "-C", self._located(service["working_dir"]), *entrypoint, *words),
            **service.get("environment", {}),
        )

    def start_caddy(self) -> subprocess.Popen[bytes]:
        """Run Caddy through a wrapper that imports its site below the options for pebble."""
        wrapper = self.root / "caddy"
        wrapper.write_text(f'#!/bin/sh\ncd {self.root}; exec {shutil.which("caddy")} "$@"\n')
        wrapper.chmod(0o755)
        site = self._located(self.services["caddy"]["working_dir"])
        (self.root / "Caddyfile").write_text(f"{self.internet.options}import {site}/Caddyfile\n")
        return self.start("caddy", f"PATH={self.root}:/usr/bin")

    def execute(self, *words: str) -> str:
        return run("env", "-C", self._located(self.services["node"]["working_dir"]), *SUPER_NODE, *words)

    def wait_for_link(self) -> None:
        def has_link() -> bool:
            log = self.internet.log(f"{self.root.name}-node")
            assert re.search(rf"https://({NAME}|{OTHER_NAME})/login", log), log
            return True

        eventually(has_link, "the login link", 60)


def stop(*processes: subprocess.Popen[bytes]) -> None:
    for each in processes:
        each.terminate()
        assert each.wait(30) == 0


def test_the_manual_quotes_the_mail_server(internet: Internet) -> None:
    """Compose 2 expands `$name` in an unquoted value."""
    assert re.search(r"(?m)^SUPER_NODE_SETUP_MAIL='.*'$", ENV)
    environment = Project(internet, "first", ENV.replace("secret", "se$cret9")).services["node"][
        "environment"
    ]
    url = environment["SUPER_NODE_SETUP_MAIL"].replace("$$", "$")  # as `config` escapes it
    assert url.startswith("mailtos://user:se$cret9@")


def test_setup_join_and_restore(internet: Internet, tmp_path: Path) -> None:
    internet.start_authority()
    with inbox(MailServer) as mail:
        server = f"mailto://127.0.0.1:{mail.server_address[1]}?from=fleet@example.org"
        first = Project(internet, "first", re.sub(r"mailtos://[^']*", server, ENV))
        caddy, node = first.start_caddy(), first.start("node", *SUPER_NODE)
        first.wait_for_link()
        eventually(internet.serves, "HTTPS")
        first.execute("cli", "SET", "kept", "yes")

        joined = []
        for port in (7202, 7203):
            token = json.loads(first.execute("invite-node", "--json"))["token"]
            env = f"NODE_COMMAND=join {token}\nSUPER_NODE_SETUP_HOST=127.0.0.1:{port}\n"
            joined.append(Project(internet, str(port), env).start("node", *SUPER_NODE))
        eventually(lambda: "voters:1,2,3" in first.execute("cli", "RAFT", "INFO"), "three voters", 60)
        first.execute("settings", "set", "web.url", f"https://{OTHER_NAME}", "--yes")

        def follows() -> bool:
            (first.root / "Caddyfile").touch()  # Caddy 2.6 does not watch the wrapper's import
            return internet.serves(OTHER_NAME)

        eventually(follows, "the new name")
        stop(node)
        eventually(lambda: internet.serves(OTHER_NAME), "the other nodes")
        node = first.start("node", *SUPER_NODE)
        wait_for_port(7201)
        first.execute("backup", str(tmp_path / "last.backup"))
        stop(*joined)
        eventually(lambda: b"node 1" in internet.ask("GET /health/ready", OTHER_NAME)[1], "a lost quorum")
        assert internet.ask("GET /static/live.js", OTHER_NAME)[0] == 200
        stop(node, caddy)

        restored = Project(internet, "restored", "NODE_COMMAND=setup --restore /restore/last.backup\n")
        shutil.move(tmp_path / "last.backup", restored.root / "restore")
        restored.start_caddy()
        node = restored.start("node", *SUPER_NODE)
        restored.wait_for_link()
        stop(node)
        (restored.root / "restore/last.backup").unlink()
        restored.start("node", *SUPER_NODE)
        eventually(lambda: internet.serves(OTHER_NAME), "the restored site")
        assert "yes" in restored.execute("cli", "GET", "kept")

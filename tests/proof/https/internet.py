"""Names, pebble as the certificate authority, and a visitor. All are on the loopback interface."""

from __future__ import annotations

import json
import os
import socket
import ssl
import subprocess
from contextlib import ExitStack, closing, suppress
from http.client import HTTPConnection, HTTPSConnection
from pathlib import Path
from typing import Any

from super_node.raft.security.authority import make_ca, make_certificate
from tests.support.waiting import eventually

NAME, OTHER_NAME = "fleet.example.org", "pay.example.org"


class Internet:
    """prefix: runs a command so that both names resolve. options: point a Caddyfile at pebble."""

    def __init__(self, directory: Path, running: ExitStack) -> None:
        self.directory = directory
        self._running = running
        make_ca(directory, "pebble")
        hosts = directory / "hosts"
        hosts.write_text(f"127.0.0.1 localhost {NAME} {OTHER_NAME}\n")
        self.prefix = (
            "unshare",
            "--mount",
            "sh",
            "-ec",
            'mount --bind "$0" /etc/hosts; exec "$@"',
            str(hosts),
        )
        self.options = f"{{\nacme_ca https://localhost:14000/dir\nacme_ca_root {directory}/ca.pem\n}}\n"

    def start(self, log: str, *command: str | Path, **environment: str) -> subprocess.Popen[bytes]:
        """Run a command until the test ends."""
        environment = {"PATH": os.environ["PATH"], "HOME": str(self.directory), **environment}
        with (self.directory / f"{log}.log").open("ab") as out:
            process = subprocess.Popen(
                [*self.prefix, *command], env=environment, stdin=subprocess.DEVNULL, stdout=out, stderr=out
            )
        self._running.enter_context(process)
        self._running.callback(process.kill)
        return process

    def log(self, name: str) -> str:
        return (self.directory / f"{name}.log").read_text()

    def start_authority(self, valid_s: int = 86400) -> None:
        pem = make_certificate(self.directory, "pebble", "https://localhost", ["localhost"])
        config = {
            "listenAddress": "127.0.0.1:14000",
            "managementListenAddress": "127.0.0.1:15000",
            "certificate": str(pem),
            "privateKey": str(pem.with_suffix(".key")),
            "httpPort": 80,
            "tlsPort": 443,
            "certificateValidityPeriod": valid_s,
        }
        file = self.directory / "pebble.json"
        file.write_text(json.dumps({"pebble": config}))
        self.start("pebble", "pebble", "-config", file, PEBBLE_VA_NOSLEEP="1", PEBBLE_WFE_NONCEREJECT="0")
        wait_for_port(15000)
        trusting = ssl.create_default_context(cafile=self.directory / "ca.pem")
        with closing(HTTPSConnection("localhost", 15000, context=trusting)) as connection:
            connection.request("GET", "/roots/0")
            self._trusting = ssl.create_default_context(cadata=connection.getresponse().read().decode())

    def start_caddy(self, site: Path) -> None:
        file = self.directory / "Caddyfile"
        file.write_text(f"{self.options}import {site}\n")
        self.start("caddy", "caddy", "run", "--config", file)
        wait_for_port(443)

    def connect(self, name: str = NAME) -> ssl.SSLSocket:
        plain = socket.create_connection(("127.0.0.1", 443), timeout=45)
        return self._trusting.wrap_socket(plain, server_hostname=name)

    def ask(self, request: str, name: str = NAME, **options: Any) -> tuple[int, bytes]:
        """Return the status and the body for a request such as "GET /"."""
        with closing(HTTPConnection(name)) as connection:
            connection.sock = self.connect(name)
            method, path = request.split()
            connection.request(method, path, **options)
            response = connection.getresponse()
            return response.status, response.read()

    def serves(self, name: str = NAME) -> bool:
        with suppress(OSError):
            return self.ask("GET /health/ready", name)[0] == 200
        return False


def wait_for_port(port: int) -> None:
    def listens() -> bool:
        with socket.socket() as sock:
            return sock.connect_ex(("127.0.0.1", port)) == 0

    eventually(listens, f"port {port}")

"""The services of bench/cost.py: one nginx with an address for each service."""

from __future__ import annotations

import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from ipaddress import ip_network
from pathlib import Path

from bench.servers import running

NETWORK = ip_network("10.71.0.0/16")
SYSTEM_CAS = Path("/etc/ssl/certs/ca-certificates.crt")
SITE_SIZE = 50  # services that share a port and a certificate
_FIRST_PORT = 20_000
_ELLIPTIC_KEY = "ec -pkeyopt ec_paramgen_curve:P-256"


@dataclass(frozen=True)
class WebServices:
    """scheme: http or https. directory: for the files of nginx."""

    count: int
    scheme: str
    directory: Path

    @property
    def trusted(self) -> Path:
        """The file with the system's CAs and the services' root."""
        return self.directory / "trusted.pem"

    @property
    def access_log(self) -> Path:
        """The file with a line for each request."""
        return self.directory / "hits"

    def urls(self, path: str) -> list[str]:
        """Return this path's URL at each service."""
        return [
            f"{self.scheme}://{NETWORK[number + 1]}:{_FIRST_PORT + number // SITE_SIZE}/{path}"
            for number in range(self.count)
        ]

    @contextmanager
    def served(self) -> Iterator[None]:
        """Create the certificates, and run nginx."""
        self._issue("root", "rsa:4096", None, "keyUsage=critical,keyCertSign")
        self._issue("intermediate", "rsa:2048", "root", "keyUsage=critical,keyCertSign")
        self.trusted.write_text(SYSTEM_CAS.read_text() + (self.directory / "root.pem").read_text())
        sites = "\n".join(self._site(first) for first in range(0, self.count, SITE_SIZE))
        (self.directory / "nginx.conf").write_text(
            "daemon off; master_process off; pid nginx.pid; error_log stderr; events {}\n"
            f"http {{ access_log {self.access_log.name}; ssl_protocols TLSv1.3;\n{sites} }}\n"
        )

        subprocess.run(["ip", "route", "add", "local", str(NETWORK), "dev", "lo"], check=True)
        with running(("nginx", "-p", str(self.directory), "-c", "nginx.conf"), self.directory / "nginx.log"):
            yield

    def _site(self, first: int) -> str:
        """Return the server block for the services from this number on."""
        port = _FIRST_PORT + first // SITE_SIZE
        if self.scheme == "http":
            return f"server {{ listen {port}; return 200 ok; }}"

        name = f"site-{port}"
        addresses = ",".join(f"IP:{NETWORK[number + 1]}" for number in range(first, first + SITE_SIZE))
        extensions = ("basicConstraints=critical,CA:false", f"subjectAltName={addresses}")
        self._issue(name, _ELLIPTIC_KEY, "intermediate", *extensions)
        with (self.directory / f"{name}.pem").open("a") as chain:
            chain.write((self.directory / "intermediate.pem").read_text())
        files = f"ssl_certificate {name}.pem; ssl_certificate_key {name}.key;"
        return f"server {{ listen {port} ssl; {files} return 200 ok; }}"

    def _issue(self, name: str, key: str, issuer: str | None, *extensions: str) -> None:
        command = ["openssl", "req", "-x509", "-nodes", "-days", "80", "-newkey", *key.split()]
        command += ["-subj", f"/CN={name}", "-keyout", f"{name}.key", "-out", f"{name}.pem"]
        if issuer:
            command += ["-CA", f"{issuer}.pem", "-CAkey", f"{issuer}.key"]
        for extension in extensions:
            command += ["-addext", extension]
        subprocess.run(command, cwd=self.directory, check=True, capture_output=True)

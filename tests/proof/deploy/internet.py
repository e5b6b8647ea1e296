"""What a production machine finds around it: DNS, an ACME authority, a mail server and other machines.

The test's thread moves into a new network namespace, which has a bridge and no route out. Nothing that it
starts can therefore reach a public authority. The authority is pebble, which validates through this DNS.
"""

from __future__ import annotations

import ctypes
import email.policy
import json
import os
import re
import shutil
import ssl
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any

from aiosmtpd.controller import Controller
from aiosmtpd.smtp import AuthResult
from playwright.sync_api import Page, sync_playwright

from super_node.raft.security.authority import make_ca, make_certificate
from tests.proof.chaos.network import run
from tests.proof.deploy.machine import Machine
from tests.support.waiting import eventually

TOOLS = ("systemd-nspawn", "ip", "iptables", "caddy", "pebble", "certutil", "chromium", "curl", "sudo")
GATEWAY = "10.70.0.1"  # the address of all servers of the test
MAIL_HOST, MAIL_PASSWORD = "mail.example.org", "secret"
_CA_BUNDLE = "/etc/ssl/certs/ca-certificates.crt"
_CLONE_NEWNET = 0x40000000
_LIBC = ctypes.CDLL(None, use_errno=True)
_CURL = (
    "curl",
    "--noproxy",
    "*",
    "--silent",
    "--show-error",
    "--fail",
    "--retry",
    "5",
    "--retry-connrefused",
)
# Debian's Caddyfile, after the options that replace the public authorities.
_CADDYFILE = f"""\
{{
	acme_ca https://{GATEWAY}:14000/dir
	acme_ca_root {_CA_BUNDLE}
}}

:80 {{
	root * /usr/share/caddy
	file_server
}}
"""


@contextmanager
def new_namespace() -> Iterator[None]:
    """Run the block, and whatever it starts, in a new network namespace."""
    with Path("/proc/thread-self/ns/net").open() as home:
        if _LIBC.unshare(_CLONE_NEWNET):
            raise OSError(ctypes.get_errno(), "cannot create a network namespace")
        try:
            run("ip", "link", "set", "lo", "up")
            yield
        finally:
            if _LIBC.setns(home.fileno(), _CLONE_NEWNET):
                raise OSError(ctypes.get_errno(), "cannot leave the network namespace")


class Host(Machine):
    """A machine on the bridge."""

    address: str
    cable: str  # its interface on the bridge

    def destroy(self) -> None:
        """Make it vanish: its connections are not even reset."""
        run("ip", "link", "delete", self.cable)
        self.cut_power()


class Internet:
    """`stack` ends all that is started here. mails: each recipient, with the subject and the text."""

    def __init__(self, directory: Path, stack: ExitStack) -> None:
        self.directory = directory
        self.stack = stack
        self.mails: list[tuple[str, str]] = []
        self._hosts: list[Host] = []
        self._records: dict[str, str] = {}
        stack.enter_context(new_namespace())
        run("ip", "link", "add", "switch", "address", "02:00:00:00:00:01", "up", "type", "bridge")
        run("ip", "address", "add", f"{GATEWAY}/24", "dev", "switch")
        self._servers_ca = make_ca(directory, "servers")
        self._certificate = make_certificate(directory, "servers", "test:servers", [GATEWAY, MAIL_HOST])
        self.tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        self.tls.load_cert_chain(self._certificate, self._certificate.with_suffix(".key"))
        unused = (f"-{each}=" for each in ("http01", "https01", "tlsalpn01", "defaultIPv4", "defaultIPv6"))
        self._start("pebble-challtestsrv", f"-dns01={GATEWAY}:53", *unused)
        self._authority = self._start_authority()
        self._start_mail_server()

    def _start(self, *command: str, **variables: str) -> None:
        with (self.directory / f"{command[0]}.log").open("w") as log:
            environment = {"PATH": os.environ["PATH"], **variables}
            process = subprocess.Popen(command, env=environment, stdout=log, stderr=log)
        self.stack.enter_context(process)
        self.stack.callback(process.kill)

    def _start_authority(self) -> str:
        """Return the PEM of its root."""
        settings = {
            "listenAddress": f"{GATEWAY}:14000",
            "managementListenAddress": f"{GATEWAY}:15000",
            "certificate": str(self._certificate),
            "privateKey": str(self._certificate.with_suffix(".key")),
            "httpPort": 80,
            "tlsPort": 443,
        }
        config = self.directory / "pebble.json"
        config.write_text(json.dumps({"pebble": settings}))
        command = ("pebble", f"-config={config}", f"-dnsserver={GATEWAY}:53")
        self._start(*command, PEBBLE_VA_NOSLEEP="1", PEBBLE_WFE_NONCEREJECT="0")
        return run(*_CURL, "--cacert", str(self._servers_ca), f"https://{GATEWAY}:15000/roots/0")

    def _start_mail_server(self) -> None:
        def log_in(_server: Any, _session: Any, _envelope: Any, _mechanism: str, login: Any) -> AuthResult:
            return AuthResult(success=login.password.decode() == MAIL_PASSWORD, handled=False)

        server = Controller(
            self,
            GATEWAY,
            587,
            server_hostname=MAIL_HOST,
            tls_context=self.tls,
            auth_required=True,
            authenticator=log_in,
        )
        server.start()
        self.stack.callback(server.stop)
        self.point(MAIL_HOST, GATEWAY)

    async def handle_DATA(self, _server: Any, _session: Any, envelope: Any) -> str:
        """Keep a mail. aiosmtpd calls this method."""
        mail: Any = email.message_from_bytes(envelope.content, policy=email.policy.default)
        text = f"{mail['Subject']}\n{mail.get_body(('plain', 'html')).get_content()}"
        self.mails += [(each, text) for each in envelope.rcpt_tos]
        return "250 OK"

    def mailed(self, recipient: str, pattern: str, timeout_s: float = 60) -> str:
        """Wait for a mail that matches, and return the match."""

        def find() -> str:
            found = re.search(pattern, "\n".join(text for to, text in self.mails if to == recipient))
            assert found, self.mails
            return found[0]

        return eventually(find, f"a mail with {pattern}", timeout_s)

    def point(self, name: str, address: str) -> None:
        """Create or change a DNS record."""
        self._records[name] = address
        record = json.dumps({"host": name, "addresses": [address]})
        for action in ("clear-a", "add-a"):
            run(*_CURL, "--data", record, f"http://{GATEWAY}:8055/{action}")

    def machine(self, name: str, memory: Path | None = None) -> Host:
        """Boot a machine that has only the program, sudo and Debian's Caddy."""
        number = 11 + len(self._hosts)
        address, cable = f"10.70.0.{number}", f"cable{number}"
        host = Host(self.directory / name, self._connect(address, cable), memory)
        host.address, host.cable = address, cable
        self._hosts.append(host)
        host.write("/etc/hosts", f"127.0.0.1 localhost\n127.0.1.1 {name}\n")
        host.write("/etc/resolv.conf", f"nameserver {GATEWAY}\n")
        host.write("/etc/shadow", "root:*:20000::::::\nanna:*:20000::::::\n")
        host.write("/etc/sudoers", 'Defaults env_keep += "SUPER_NODE_*"\nroot,anna ALL=(ALL) NOPASSWD: ALL\n')
        host.write(_CA_BUNDLE, self._authority + self._servers_ca.read_text())
        host.write("/etc/caddy/Caddyfile", _CADDYFILE)
        self.stack.callback(host.cut_power)
        host.boot()
        host.type("useradd --system --user-group --create-home --home-dir /var/lib/caddy caddy")
        host.type("mkdir -p /var/log/journal; journalctl --flush; systemctl enable --now caddy")
        return host

    def _connect(self, address: str, cable: str) -> str:
        """Return the path of a new network namespace on the bridge."""
        with new_namespace():
            namespace = self.stack.enter_context(Path("/proc/thread-self/ns/net").open())  # noqa: SIM115
        path = f"/proc/{os.getpid()}/fd/{namespace.fileno()}"
        run("ip", "link", "add", cable, "type", "veth", "peer", "name", "eth0", "netns", path)
        run("ip", "link", "set", cable, "master", "switch", "up")
        commands = f"address add {address}/24 dev eth0\nlink set eth0 up\nroute add default via {GATEWAY}\n"
        run("nsenter", f"--net={path}", "ip", "-batch", "-", text=commands)
        return path

    @contextmanager
    def browser(self) -> Iterator[Page]:
        """Start a Chromium without cookies, which trusts the authority and follows the current records."""
        home = self.directory / "browser"
        store = home / ".pki/nssdb"
        if not store.exists():
            store.mkdir(parents=True)
            run("certutil", "-d", f"sql:{store}", "-N", "--empty-password")
            run(
                "certutil",
                "-d",
                f"sql:{store}",
                "-A",
                "-a",
                "-n",
                "pebble",
                "-t",
                "C,,",
                text=self._authority,
            )
        rules = [*(f"MAP {name} {address}" for name, address in self._records.items()), "MAP * ~NOTFOUND"]
        with sync_playwright() as playwright:
            chromium = playwright.chromium.launch(
                executable_path=shutil.which("chromium"),
                args=[f"--host-resolver-rules={','.join(rules)}"],
                env={"HOME": str(home), "PATH": os.environ["PATH"]},
            )
            try:
                yield chromium.new_page()
            finally:
                chromium.close()

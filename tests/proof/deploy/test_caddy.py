"""The cluster's site beside other sites in the system's Caddy. The test writes the node's site.json."""

from __future__ import annotations

import shlex
from pathlib import Path

import msgspec
import pytest

from super_node.cli.setup.caddy import CADDYFILE, IMPORT_LINE, INSTALLED_SITE, SERVICE, WANTED_SITE
from super_node.raft.security.authority import make_ca
from super_node.raft.settings import Member
from super_node.server.caddy_site import UPDATE_FAILED, CaddySite
from tests.proof.deploy.machine import Machine
from tests.support.waiting import eventually

pytestmark = [pytest.mark.process, pytest.mark.needs_tool("caddy"), pytest.mark.needs_tool("curl")]
NAME = "fleet.example.org"
CHECK = f"check('https://{NAME}')"
OTHERS = """{
    local_certs
    skip_install_trust
}
:80 {
    respond default
}
shop.example.org {
    log {
        output file /var/lib/caddy/shop.log
    }
    respond shop
}"""


@pytest.fixture(autouse=True)
def _package(machine: Machine) -> None:
    machine.type("useradd --system --user-group --create-home --home-dir /var/lib/caddy caddy")
    machine.type("sed 's,/opt/super-node/super_node.py,,' /usr/local/bin/super-node > python")
    machine.type(f"mkdir -p {CADDYFILE.parent} {WANTED_SITE.parent}")


def write(machine: Machine, path: Path, text: str) -> None:
    machine.type(f"printf %s {shlex.quote(text)} > {path}.tmp; mv {path}.tmp {path}")


def call(machine: Machine, function: str) -> str:
    """Return the error of a function of cli/setup/caddy.py, or an empty text."""
    script = shlex.quote(f"from super_node.cli.setup import caddy; caddy.{function}")
    printed = machine.attempt(f"umask 077; cd /opt/super-node; sh /root/python -c {script}")[1]
    return printed.strip().rpartition("SetupError: ")[2]


def visit(machine: Machine, url: str) -> str:
    return machine.attempt(f"curl -ski --connect-to ::127.0.0.1: {url}")[1]


def test_the_check_names_what_is_in_the_way(machine: Machine) -> None:
    for text, error in (
        ("", ""),
        (OTHERS, ""),
        (f"{OTHERS}\nhttp://Fleet.example.org {{\n}}", "already serves"),
        (f"{OTHERS}\nb.example.org {{\nnonsense\n}}", f"{CADDYFILE}:15"),
        ("http://b.example.org\nrespond b", "braces"),
    ):
        write(machine, CADDYFILE, text)
        found = call(machine, CHECK)
        assert error in found and bool(found) == bool(error), found
        assert machine.type("ls -A /etc/caddy") == "Caddyfile"
    machine.type("systemd-run sh /root/python -m http.server --bind 127.0.0.1 --directory /var/tmp 80")
    eventually(lambda: "port 80, but python" in call(machine, CHECK), "the program on the port")


@pytest.mark.parametrize("admin", ["", "admin off"])
def test_the_site_follows_the_node_and_breaks_no_other(machine: Machine, tmp_path: Path, admin: str) -> None:
    ca = make_ca(tmp_path / "certs", "test").read_text()

    def want(name: str, host: str = "::1", former: tuple[str, ...] = ()) -> None:
        member = Member(id=1, host=host, raft_port=1, client_port=2, http_port=3)
        write(machine, WANTED_SITE, msgspec.json.encode(CaddySite(name, (member,), ca, former)).decode())

    def serves(name: str) -> bool:
        return f"Location: https://{name}/" in visit(machine, f"http://{name}")

    others = OTHERS.replace("local_certs", f"local_certs\n{admin}")
    write(machine, CADDYFILE, others)
    want(NAME)
    for _ in range(2):
        assert call(machine, CHECK) == ""
        assert call(machine, "install()") == "", machine.type("journalctl -n 30")
    assert machine.type(f"cat {CADDYFILE}") == f"{others}\n{IMPORT_LINE}"
    assert serves(NAME)
    assert visit(machine, "https://unknown.example.org") == ""
    want("pay.example.org", former=(NAME, "shop.example.org"))
    eventually(lambda: serves("pay.example.org") and serves(NAME), "the new name beside the former name")
    assert visit(machine, "https://shop.example.org").endswith("shop")
    want("pay.example.org")
    eventually(lambda: serves("pay.example.org") and not serves(NAME), "the new name")
    eventually(lambda: "inactive" in machine.attempt(f"systemctl is-active {SERVICE}")[1], "the update's end")

    installed = machine.type(f"cat {INSTALLED_SITE}")
    for wrong in (("shop.example.org",), (f"a.org {NAME}",), (NAME, "a:1 https://b")):
        want(*wrong)
        eventually(lambda: machine.type(f"systemctl is-failed {SERVICE}"), "the refusal")
        machine.type(f"systemctl reset-failed; runuser -u anna -- test -e {UPDATE_FAILED}")
        assert machine.type(f"cat {INSTALLED_SITE}") == installed
    machine.shut_down()
    machine.boot()
    assert visit(machine, "https://shop.example.org").endswith("shop")
    assert serves("pay.example.org")
    want(NAME)
    eventually(lambda: serves(NAME), "an update after the boot")
    eventually(lambda: machine.type(f"test ! -e {UPDATE_FAILED}") == "", "the end of the problem")


def test_the_caddyfile_may_use_the_variables_of_the_service(machine: Machine, tmp_path: Path) -> None:
    write(machine, CADDYFILE, "{\nemail {$ACME_EMAIL}\ndefault_sni {$SNI}\n}\n:80 {\nroot * {$ROOT}\n}")
    assert "EnvironmentFile=" in call(machine, CHECK)
    machine.type("mkdir /etc/systemd/system/caddy.service.d")
    unit = (
        '[Service]\nEnvironment="OTHER=a b" ACME_EMAIL=a@example.org\n'
        "EnvironmentFile=-/etc/missing\nEnvironmentFile=/etc/caddy.env\n"
    )
    write(machine, Path("/etc/systemd/system/caddy.service.d/variables.conf"), unit)
    write(machine, Path("/etc/caddy.env"), "# SNI=\nSNI = 'a.example.org'\nROOT=\"/var/tmp\"\n")
    machine.type("chmod 600 /etc/caddy.env; systemctl daemon-reload")
    assert call(machine, CHECK) == ""
    member = Member(id=1, host="::1", raft_port=1, client_port=2, http_port=3)
    site = CaddySite(NAME, (member,), make_ca(tmp_path / "certs", "test").read_text())
    write(machine, WANTED_SITE, msgspec.json.encode(site).decode())
    assert call(machine, "install()") == "", machine.type("journalctl -n 30")


def test_the_check_asks_the_endpoint_that_decides_about_certificates(machine: Machine) -> None:
    options = "{\non_demand_tls {\nask http://127.0.0.1:5555/ask\n}\n}\n"
    endpoint = (
        "http://127.0.0.1:5555 {\n@known query domain=pay.example.org\nrespond @known 200\nrespond 403\n}"
    )
    write(machine, CADDYFILE, options + endpoint)
    assert call(machine, CHECK) == ""  # the endpoint does not run yet
    machine.type("systemctl start caddy")
    assert "on_demand_tls" in call(machine, CHECK)
    assert call(machine, "check('https://pay.example.org')") == ""

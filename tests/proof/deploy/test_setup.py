"""`setup` and `join` under a real systemd: mistakes, interruptions, reboots, and sites without Caddy."""

from __future__ import annotations

import re
from datetime import UTC, datetime, timedelta

import pytest

from super_node.raft.security.authority import DAYS, signed_again
from super_node.raft.security.pem import read_certificates
from tests.proof.deploy import steps
from tests.proof.deploy.internet import GATEWAY, MAIL_PASSWORD, Host, Internet
from tests.proof.deploy.steps import DOMAIN, SETUP, SITE, fetch
from tests.support.waiting import eventually

pytestmark = [pytest.mark.process, pytest.mark.alone, pytest.mark.timeout(600)]

LIVE = f"{SITE}/health/live"


@pytest.fixture
def host(internet: Internet) -> Host:
    host = internet.machine("berlin")
    internet.point(DOMAIN, host.address)
    return host


def files(host: Host, directories: str = "/etc /var/lib") -> str:
    others = "-path /var/lib/caddy -prune -o -path /var/lib/systemd -prune"
    return host.type(
        f"find {directories} -xdev {others} -o -printf '%p %m %u\\n' -type f -exec cksum {{}} + | sort"
    )


def refusal(host: Host, line: str) -> str:
    """Return the output of a line that must fail and change nothing."""
    before = files(host)
    code, printed = host.attempt(line)
    assert code in (1, 2) and "Traceback" not in printed, printed
    assert files(host) == before
    return printed


def occupy_port_443(host: Host) -> None:
    host.type("systemd-run --unit other systemd-socket-activate --accept --listen 443 true")
    eventually(lambda: host.type("ss -Hltn sport = :443"))


def age_certificates(host: Host, days: int) -> None:
    certs = host.root / "var/lib/super-node/certs"
    for file in (certs / "node-1.pem", certs / "client-admin.pem"):
        issued = datetime.now(UTC) - timedelta(days=days)
        file.write_bytes(signed_again(certs, read_certificates(file)[0], [], issued))


def assert_renewed(host: Host) -> None:
    check = f"openssl x509 -checkend {(DAYS - 1) * 86_400}"
    eventually(lambda: host.type(f"{check} -in /etc/super-node/certs/client-admin.pem"))
    eventually(lambda: host.type(f"openssl s_client -connect {host.address}:7301 | {check}"))
    eventually(lambda: fetch(host, LIVE))
    steps.wait_until_healthy(host)


def test_a_mistake_is_named_and_changes_nothing(internet: Internet, host: Host) -> None:
    internet.point("elsewhere.example.org", GATEWAY)
    assert "DNS record" in refusal(host, SETUP.replace(DOMAIN, "flete.example.org"))
    assert host.address in refusal(host, SETUP.replace(DOMAIN, "elsewhere.example.org"))
    printed = refusal(host, SETUP.replace(MAIL_PASSWORD, "mistyped"))
    assert "password" in printed and "mistyped" not in printed
    assert "sudo" in refusal(host, steps.as_anna(SETUP.removeprefix("sudo ")))
    occupy_port_443(host)
    assert re.search("port 443.*--own-proxy", refusal(host, SETUP))


def test_a_killed_setup_is_finished_by_repeating_it(internet: Internet, host: Host) -> None:
    for sign in (
        "/etc/super-node",
        "/var/lib/super-node/certs/ca.key",
        "/var/lib/super-node/node-1",
        "/etc/systemd/system/super-node@.service",
        "/etc/systemd/system/multi-user.target.wants/super-node@1.service",
        "/var/lib/super-node/members.json",
        "/etc/caddy/super-node",
        "/etc/systemd/system/super-node-caddy.service",
    ):
        wait = f"until [ -e {sign} ]; do kill -0 $!; done"
        host.type(f"setsid {SETUP.removeprefix('sudo ')} & {wait}; kill -KILL -$!")
    assert "warning" not in host.type(SETUP)
    with steps.logged_in_by_mail(internet):
        steps.wait_until_healthy(host)

    def state() -> tuple[object, ...]:
        pids = host.type("systemctl show --property MainPID super-node@1 caddy")
        return pids, files(host, "/etc /var/lib/super-node/certs"), steps.report(host, "settings show")

    before = state()
    host.type(SETUP)
    assert state() == before


def test_the_sandboxed_node_renews_while_it_runs_and_after_a_reboot(internet: Internet, host: Host) -> None:
    host.type(f"umask 077; {SETUP}")
    pid = host.type("systemctl show --value --property MainPID super-node@1")
    process = host.type(f"cd /proc/{pid}; cat status mountinfo")
    for sign in (r"Seccomp:\s2", r"CapBnd:\s0+\n", " / ro,"):
        assert re.search(sign, process), sign
    age_certificates(host, DAYS - 100)
    host.type("systemctl reload super-node@1")
    assert_renewed(host)

    host.cut_power()
    age_certificates(host, DAYS + 100)
    host.boot()
    assert_renewed(host)
    with steps.logged_in_by_mail(internet):
        assert host.type("systemctl --failed --no-legend") == ""


def test_pushes_reach_a_former_domain_and_a_failed_update_of_caddy_is_a_problem(
    internet: Internet, host: Host
) -> None:
    def is_reported() -> bool:
        return '"caddy_failed"' in host.attempt("super-node status --json")[1]

    new_domain = f"pay.{DOMAIN}"
    internet.point(new_domain, host.address)
    host.type(SETUP)
    host.type("printf 'name,owner,email\\nbarn,Ann,ann@example.org\\n' > /tmp/fleet.csv")
    host.type("super-node fleet apply /tmp/fleet.csv")
    push_url = re.findall(r"https://\S+/push/\w+", host.type("super-node fleet push barn"))[0]

    host.type("cp /etc/caddy/Caddyfile /tmp; echo 'import /missing' >> /etc/caddy/Caddyfile")
    host.type(f"super-node settings set web.url https://{new_domain}")
    eventually(is_reported, "the problem")
    host.type("cp /tmp/Caddyfile /etc/caddy; super-node update-caddy")
    eventually(lambda: not is_reported(), "the end of the problem")

    eventually(lambda: fetch(host, f"https://{new_domain}/health/live"), "the new domain")
    assert fetch(host, push_url) == "OK"
    internet.mailed("ann@example.org", f"replace {SITE} with https://{new_domain}", 240)


def test_join_names_a_firewall_in_either_direction(internet: Internet, host: Host) -> None:
    host.type(SETUP)
    new, line = internet.machine("paris"), steps.invitation(host)
    for closed, port in ((host, 7301), (host, 7101), (new, 7101), (new, 7301)):
        closed.type(f"iptables -A INPUT -i eth0 -p tcp --dport {port} -j DROP")
        error = refusal(new, line).splitlines()[-1]
        assert all(each in error for each in (str(port), closed.address, "firewall")), error
        closed.type("iptables -F")
    assert steps.raft_info(host)["learners"] == ""
    new.type(line)
    assert steps.raft_info(host)["learners"] == "2"
    new.destroy()
    host.type("super-node cli SET still available")


@pytest.mark.parametrize("own_proxy", [True, False], ids=["own proxy", "no domain"])
def test_caddy_is_left_alone(host: Host, own_proxy: bool) -> None:
    occupy_port_443(host)
    before, node = files(host, "/etc/caddy"), f"https://{host.address}:7301"
    printed = host.type(f"{SETUP} --own-proxy" if own_proxy else "sudo super-node setup")
    assert f"{SITE if own_proxy else node}/login" in printed
    assert "Log in" in fetch(host, f"--cacert /etc/super-node/certs/ca.pem {node}/login")
    assert files(host, "/etc/caddy") == before
    assert "super-node-caddy" not in files(host)


def test_a_domain_is_added_later_and_both_machines_are_reused_after_a_restore(
    internet: Internet, host: Host
) -> None:
    def vacate_and_type(machine: Host, line: str) -> None:
        machine.type(re.findall(r"`(sudo systemctl .*?)`", machine.attempt(line)[1])[0])
        machine.type(line)

    other = internet.machine("paris")
    host.type("sudo super-node setup")
    other.type(steps.invitation(host))
    other.type(re.findall("sudo super-node setup .*", host.type(SETUP))[0])
    host.type("super-node cli SET kept yes; super-node backup old.backup")
    old_ca = host.type("cat /etc/super-node/certs/ca.pem")

    other.type("systemctl stop super-node@2")
    vacate_and_type(host, "sudo super-node setup --restore old.backup")
    vacate_and_type(other, steps.invitation(host))
    for each in (host, other):
        assert each.type("cat /etc/super-node/certs/ca.pem") != old_ca
        assert "yes" in each.type("super-node cli GET kept")
        assert each.type("ls /etc/systemd/system/multi-user.target.wants").count("super-node@") == 1
        eventually(lambda each=each: each.type(f"grep -F {other.address} /etc/caddy/super-node/Caddyfile"))
        internet.point(DOMAIN, each.address)
        fetch(each, LIVE)
    steps.wait_until_healthy(other)


def test_a_cluster_from_init_is_converted_on_its_machine_with_a_mounted_disk(host: Host) -> None:
    host.type("mkdir /var/disk /var/lib/super-node; mount --bind /var/disk /var/lib/super-node")
    host.type(f"super-node init --hosts {host.address}; sh machine-1/install.sh 1")
    eventually(lambda: host.type("super-node cli SET kept yes"))
    host.type("super-node backup old.backup; mv config.yaml old.yaml")
    restore = "sudo super-node setup --restore old.backup --database none"
    host.type(re.findall(r"`(sudo systemctl .*?)`", host.attempt(restore)[1])[0])
    host.type(restore)
    assert "yes" in host.type("super-node cli GET kept")
    host.type("super-node certs client tina; test -f /etc/super-node/certs/client-tina.key")

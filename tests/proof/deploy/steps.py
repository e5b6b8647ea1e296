"""What an operator does on the machines of an Internet, with the lines of docs/operating/production.md."""

from __future__ import annotations

import json
import re
import shlex
import shutil
import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from typing import Any

from playwright.sync_api import Page, expect

from tests.proof.deploy.internet import GATEWAY, MAIL_HOST, MAIL_PASSWORD, Host, Internet
from tests.proof.year.world import iban
from tests.support.cluster import ROOT
from tests.support.services import service
from tests.support.waiting import eventually
from tests.support.zones import ZONE, zone_with_midnight

DOMAIN, OPERATOR = "fleet.example.org", "you@example.org"
SITE = f"https://{DOMAIN}"
MAIL = f"mailtos://fleet:{MAIL_PASSWORD}@example.org?smtp={MAIL_HOST}"
SETUP = f"sudo super-node setup --domain {DOMAIN} --email {OPERATOR} --mail '{MAIL}'"
POOL = 3000


def manual(beginning: str, page: str = "production.md") -> str:
    """Return the page's first command line that begins like this."""
    text = (ROOT / "docs/operating" / page).read_text().replace("\\\n", "")
    found = re.search(rf"(?m)(?:^ *|`)({re.escape(beginning)}[^`#\n]*)", text)
    assert found, f"the manual has no line with {beginning}"
    return found[1].strip()


def as_anna(line: str, interval_s: int = 2, networks: str = GATEWAY) -> str:
    """Return the line as an ordinary user types it. The variables let `setup` probe the test's services."""
    variables = f"SUPER_NODE_SETUP_NETWORKS={networks} SUPER_NODE_REWARDS__INTERVAL_MS={1000 * interval_s}"
    return f"cd /home/anna; {variables} runuser -u anna -- sh -ec {shlex.quote(line)}"


def invitation(member: Host) -> str:
    """Return the line for the next machine."""
    return member.type(f"{manual('sudo super-node invite-node')} 2>/dev/null")


def report(host: Host, command: str) -> Any:
    return json.loads(host.type(f"super-node {command} --json 2>/dev/null"))


def raft_info(host: Host) -> dict[str, str]:
    return dict(re.findall(r"(?m)^(\w+):(.*)$", host.type("super-node cli RAFT INFO")))


def wait_until_healthy(host: Host) -> None:
    eventually(lambda: host.type("sleep 1; super-node status --strict"), "a cluster without problems", 150)


def fetch(host: Host, url: str) -> str:
    return host.type(f"curl --silent --show-error --fail --location --max-time 20 {url}")


def follow_link(page: Page, link: str) -> None:
    page.goto(link)
    page.get_by_role("button", name="Log in").click()
    expect(page.get_by_role("button", name="Log out")).to_be_attached(timeout=30_000)


@contextmanager
def logged_in_by_mail(internet: Internet) -> Iterator[Page]:
    with internet.browser() as page:
        internet.mails.clear()
        page.goto(f"http://{DOMAIN}/login")
        assert page.url.startswith(SITE)
        page.locator("[name=email]").fill(OPERATOR)
        page.get_by_role("button", name="Mail me a login link").click()
        follow_link(page, internet.mailed(OPERATOR, rf"{SITE}/login\S+"))
        yield page


def install_zone(internet: Internet, host: Host) -> None:
    """Give the machine the time zone of pay_a_period."""
    shutil.copytree(internet.directory / "zones", host.root / "etc/zoneinfo")


def pay_a_period(internet: Internet, hosts: Sequence[Host], services: int, period_s: int) -> None:
    """Enroll HTTPS services, three for each owner. Probe them until a day ends, and pay that day."""
    host = hosts[0]
    url = internet.stack.enter_context(service(tls=internet.tls, host=GATEWAY)).url("https", GATEWAY)
    rows = (
        f"gateway-{n},{url}/{n},Owner {n // 3},owner{n // 3}@example.org,{iban(n // 3 + 1)}\n"
        for n in range(services)
    )
    host.write("/root/fleet.csv", "name,url,owner,email,account\n" + "".join(rows))
    host.type("super-node fleet apply fleet.csv")
    host.write("/root/plan.yaml", f"payouts: {{currency: EUR, pool: {POOL}}}")
    host.type("super-node plan set plan.yaml")
    period = json.loads(host.type("super-node cli PERIOD LIST"))["periods"][0]["period"]
    midnight_s = int(time.time()) + period_s
    zone_with_midnight(internet.directory, midnight_s)
    for each in hosts:
        install_zone(internet, each)
    for setting in (f"timezone {ZONE}", "period day", "payer_name Fleet", f"payer_iban {iban(10000)}"):
        host.type(f"super-node settings set payouts.{setting}")
    time.sleep(max(0, midnight_s - time.time()))
    files = f"--pool {POOL} --sepa first.xml --statements first --xlsx first.xlsx"
    eventually(
        lambda: host.type(f"sleep 2; super-node payout First --period {period} {files}"), "a payout", 150
    )
    host.type("super-node payout First --paid")
    amounts = re.findall(r'<InstdAmt Ccy="EUR">(.*?)<', host.type("cat first.xml"))
    assert len(amounts) == services // 3
    assert POOL - 1 <= sum(map(float, amounts)) < POOL + 0.001

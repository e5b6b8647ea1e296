"""The checks of `setup` for a new mail server or domain, as `settings set` runs them."""

from __future__ import annotations

from concurrent.futures import wait
from contextlib import suppress

from super_node.cli.setup import caddy, domain
from super_node.cli.setup.errors import SetupError
from super_node.ledger.enrollment.account_syntax import MAIL
from super_node.ledger.enrollment.login_replies import LoginState
from super_node.ledger.enrollment.logins import LoginRole
from super_node.notify.server_check import SettingCheckResult, check_new_server
from super_node.operations.people import read_people, site_needs_ca
from super_node.operations.settings import in_force
from super_node.runtime.asking import Asker, NoPermissionError
from super_node.runtime.threads import DaemonThreads
from super_node.server.caddy_site import served_name
from super_node.settings import Settings

PATIENCE_S = 10.0  # for a whole check, so that a dead server does not hold up a script


def check_value(cluster: Asker, own: Settings, key: str, url: str) -> SettingCheckResult:
    """Check a value of web.url or notify.mail_server from this machine. Raises ClusterError."""
    if key == "web.url":
        server = "the DNS resolver"
        check = DaemonThreads().submit(_check_domain, url, own)
    else:
        server = "the mail server"
        settings = in_force(cluster, own)
        check = DaemonThreads().submit(check_new_server, url, settings.web.url, _operators(cluster, settings))

    if not wait([check], PATIENCE_S).done:
        return SettingCheckResult(
            f"{server} did not respond within {PATIENCE_S:g} s. Check that it is reachable"
        )
    return check.result()


def _operators(cluster: Asker, settings: Settings) -> list[str]:
    """Return the email addresses that get alerts, as far as this user may read them."""
    addresses: list[str] = []
    with suppress(NoPermissionError):
        active = [person for person in read_people(cluster).persons if person.state == LoginState.ACTIVE]
        addresses += [person.email for person in active if person.role == LoginRole.OPERATOR]
    addresses += settings.notify.alerts
    return [address for address in dict.fromkeys(addresses) if MAIL.fullmatch(address)]


def _check_domain(url: str, own: Settings) -> SettingCheckResult:
    if served_name(url) is None and caddy.INSTALLED_SITE.exists():
        return SettingCheckResult(
            f"Caddy cannot serve {url}. Give a URL with https:// and a domain, without a port"
        )
    with_tls = url.replace("http://", "https://", 1)
    if url != with_tls and site_needs_ca(own, with_tls):
        return SettingCheckResult(f"that is a node's own port, which requires TLS. Give {with_tls}")
    try:
        if own.cluster.managed:
            warnings = domain.check_name_of_cluster(url, [member.host for member in own.cluster.nodes])
        else:
            warnings = domain.check_name(url, is_served_here=False)
    except SetupError as error:
        return SettingCheckResult(str(error))
    return SettingCheckResult(warnings=tuple(warnings))

"""What `setup` does once the node runs: the shared settings, the operator's login, and HTTPS.

After `setup` has finished once, it only fills in what is unset. A container repeats the command at each
start, and must not undo what people have changed since.
"""

from __future__ import annotations

import hashlib
from contextlib import closing
from typing import NamedTuple
from urllib.parse import urlsplit

from msgspec.structs import replace

from super_node.cli.init.answers import ADMIN
from super_node.cli.output import tell_step
from super_node.cli.setup import caddy, domain, machine_checks
from super_node.cli.setup.answers import Answers
from super_node.cli.setup.common import PATIENCE_S, default_site, typed_here, warn
from super_node.cli.setup.errors import SetupError
from super_node.cli.setup.installation import Installation
from super_node.ledger.enrollment.login_replies import LoginRow
from super_node.ledger_client import LedgerClient
from super_node.operations import people
from super_node.operations.settings import change, read_shared
from super_node.operations.sites import read_sites
from super_node.raft.security.certificates import files_of
from super_node.raft.security.pem import first_in_der
from super_node.remote.cluster import connect
from super_node.runtime.asking import Asker
from super_node.runtime.threads import DaemonThreads
from super_node.server.caddy_site import served_name
from super_node.settings import Settings
from super_node.settings.shared import with_values

LINK_S = 3600
MAIL_PATIENCE_S = 30.0
_URL, _MAIL = "web.url", "notify.mail_server"
_POLL_S = 0.1


class _MailRoute(NamedTuple):
    """How mail reaches the operator."""

    server: str
    email: str


class FirstStart:
    """Methods raise SetupError and ClusterError."""

    def __init__(self, installation: Installation, answers: Answers, *, own_proxy: bool) -> None:
        self._installation = installation
        self._answers = answers
        self._uses_caddy = installation.is_service and not own_proxy
        self._is_checked = False

    def check(self, url: str | None, mail: str | None, *, is_restore: bool = False) -> None:
        """Check the domain and the mail server, without changing anything."""
        if url:
            if self._uses_caddy:
                caddy.check(url)
            try:
                warnings = domain.check_name(url, is_served_here=self._uses_caddy)
            except SetupError as error:
                if not is_restore:  # a restored fleet is measured while the DNS record changes
                    raise
                warnings = [str(error)]
            for warning in warnings:
                warn(warning)
        if mail:
            machine_checks.check_mail(mail, url, self._answers.email)
        self._is_checked = True

    def finish(self) -> None:
        """Apply the answers, and print the login link."""
        installation = self._installation
        progress, own = installation.progress(), installation.settings()
        is_new = not progress.is_finished
        with connect(own, PATIENCE_S) as cluster:
            route_before = _mail_route(cluster, own)
            self._set_shared(cluster, own, is_new=is_new)
            admin = self._set_operator(cluster, is_new=is_new)
            site = self._set_site(cluster, progress.node_id)
            settings = _in_force(cluster, own)
            if is_new:
                change(cluster, "database.enabled", own.database.enabled)
                chosen = read_shared(cluster).set_by_command  # before a restore
                if "notify.embedded" not in chosen:
                    change(cluster, "notify.embedded", True)
            self._warn_of_ignored(settings, progress.node_id, site)
            url = settings.web.url
            if url and self._uses_caddy and (is_new or url == self._answers.url):
                _serve(url)
                if len(own.cluster.nodes) > 1:
                    line = typed_here(installation, "setup", "--domain", url)
                    print(f"On each machine that joined before the domain was set, run once: {line}")
            installation.record(replace(progress, is_finished=True))

            route = _mail_route(cluster, own)
            is_given = bool(self._answers.mail or self._answers.email)
            if route and is_given and (is_new or route != route_before):
                self._send_first_mail(route, settings)

            # A container's log must not get a valid link at each start.
            if is_new or installation.is_service or not (admin and admin.logged_in_at):
                pages = people.site_url(settings, own.member(progress.node_id))
                link = people.make_link(cluster, pages, ADMIN, LINK_S)
                has_email = bool(admin and admin.email)
                is_restore = is_new and bool(progress.backup)
                self._print_next_steps(settings, link, has_email=has_email, is_restore=is_restore)

    def _set_shared(self, cluster: Asker, own: Settings, *, is_new: bool) -> None:
        before = _in_force(cluster, own)
        wanted = {}
        for key, name, given, current in (
            (_URL, "domain", self._answers.url, before.web.url),
            (_MAIL, "mail", self._answers.mail, before.notify.mail_server),
        ):
            if not given or given == current:
                continue
            if is_new or not current:
                wanted[key] = given
            else:
                self._ignore(name, "settings", "set", key, given if key == _URL else "URL")
        if not self._is_checked:
            self.check(wanted.get(_URL), wanted.get(_MAIL))
        for key, value in wanted.items():
            change(cluster, key, value)

    def _set_operator(self, cluster: Asker, *, is_new: bool) -> LoginRow | None:
        admin, email = _admin(cluster), self._answers.email
        if admin is None or (email and (is_new or not admin.email)):
            people.add_staff(cluster, ADMIN, None, email)
            return _admin(cluster)
        if email and email != admin.email:
            self._ignore("email", "login-link", ADMIN, "--email", email)
        return admin

    def _set_site(self, cluster: Asker, node_id: int) -> str:
        site = read_sites(cluster).get(node_id)
        if site is None:
            site = self._answers.site or default_site()
            LedgerClient(cluster).node.site(node_id, site)
        return site

    def _warn_of_ignored(self, own: Settings, node_id: int, site: str) -> None:
        answers = self._answers
        if answers.site not in (None, site):
            self._ignore("site", "cli", "NODE", "SITE", str(node_id), answers.site or "")
        config = self._installation.config
        if answers.node not in (None, replace(own.member(node_id), id=1, priority=0)):
            warn(f"--host is ignored: change cluster.nodes in {config}, and restart the node")
        everywhere = f"in {config} on every machine, and restart each node"
        if answers.networks not in (None, own.checks.networks):
            warn(f"--networks is ignored: set checks.networks {everywhere}")
        if answers.database and (answers.database != own.database.uri or not own.database.enabled):
            enable = typed_here(self._installation, "settings", "set", "database.enabled", "true")
            warn(
                f"--database is ignored: set database.uri and database.name {everywhere}. Then run: {enable}"
            )

    def _send_first_mail(self, route: _MailRoute, settings: Settings) -> None:
        """Mail the operator. Only its arrival proves the address, and some servers refuse only after DATA."""
        from super_node.notify.delivery import AddressError, send  # Apprise is large
        from super_node.notify.letters import Letter
        from super_node.notify.mail import Connections

        text = (
            "`setup` has sent this message. This address receives the cluster's alerts and your login links."
        )
        title = settings.web.title or settings.cluster.name
        message = Letter("Your mail works", [text]).message(title, settings.web.url or "", contact="")

        def deliver() -> None:
            with closing(Connections(web_url=settings.web.url)) as connections:
                send(route.email, route.server, message, connections)

        try:
            DaemonThreads().submit(deliver).result(MAIL_PATIENCE_S)
        except (AddressError, TimeoutError) as error:
            why = str(error) or "the mail server did not respond in time"
            again = typed_here(self._installation, "notify", "--test", "operator")
            warn(f"the test mail to {route.email} was not accepted: {why}. To send another: {again}")
            return

        correct = typed_here(self._installation, "login-link", ADMIN, "--email", "ADDRESS")
        tell_step(
            f"a test mail was sent to {route.email}. If it does not arrive, no alert will: look in the spam "
            f"folder, or correct the address with `{correct}`"
        )

    def _ignore(self, name: str, *command: str) -> None:
        line = typed_here(self._installation, *command)
        warn(f"--{name} is ignored, because the cluster has another value. To change it: {line}")

    def _print_next_steps(self, settings: Settings, link: str, *, has_email: bool, is_restore: bool) -> None:
        installation = self._installation
        if not settings.notify.mail_server or not has_email:
            warn("you get no alerts or login links by mail: repeat this command with --email and --mail")
        lines = ["", "Log in with this link. It works once, within an hour:", f"  {link}"]
        url = settings.web.url
        if not url or people.site_needs_ca(settings):
            lines += self._fingerprint_advice(settings)
        else:
            lines += self._proxy_advice(url)
            if is_restore:  # web.url may still point at the lost machine
                member = settings.member(installation.progress().node_id)
                direct = people.node_url(settings, member) + urlsplit(url).path
                lines.append(f"Until {url} reaches this machine, replace that part of the link with {direct}")
                lines += self._fingerprint_advice(settings)
        lines += [
            "",
            f"Another link:    {typed_here(installation, 'login-link', ADMIN)}",
            f"Add a machine:   {typed_here(installation, 'invite-node')}",
            f"Daily backups:   {settings.backup.dir or installation.data / 'backups'}",
        ]
        if len(settings.cluster.nodes) == 1 and not settings.backup.dir:
            lines.append("With only one machine, set backup.dir to a remote mount: docs/operating/backup.md")
        if not settings.notify.heartbeat_url:
            lines.append("Set notify.heartbeat_url: no mail can report that mail fails or all nodes stop.")
        print("\n".join(lines), flush=True)

    def _fingerprint_advice(self, settings: Settings) -> list[str]:
        node_id = self._installation.progress().node_id
        certificate = first_in_der(files_of(settings.security.tls, node_id).cert)
        return [
            "Without a domain, browsers warn. Continue if the certificate has this SHA-256 fingerprint:",
            f"  {hashlib.sha256(certificate).hexdigest()}",
        ]

    def _proxy_advice(self, url: str) -> list[str]:
        installation = self._installation
        has_caddy_site = served_name(url) is not None
        if has_caddy_site and not installation.is_service:
            return [f"The link needs a proxy, such as `caddy run --watch` in {installation.data}/caddy."]
        if not self._uses_caddy:
            return ["The link needs your proxy: docs/operating/tls.md describes its configuration."]
        return []


def _in_force(cluster: Asker, own: Settings) -> Settings:
    """Return the settings with their secrets."""
    return with_values(own, read_shared(cluster, secrets=True).values)


def _mail_route(cluster: Asker, own: Settings) -> _MailRoute | None:
    """Return None unless the cluster has both a mail server and the admin's address."""
    server = _in_force(cluster, own).notify.mail_server
    admin = _admin(cluster)
    return _MailRoute(server, admin.email) if server and admin and admin.email else None


def _admin(cluster: Asker) -> LoginRow | None:
    return next((each for each in people.read_people(cluster).persons if each.user == ADMIN), None)


def _serve(url: str) -> None:
    caddy.check(url)
    caddy.install()
    if problem := domain.wait_for_https(url):
        warn(problem)
    else:
        tell_step(f"Caddy serves {url}, and renews its certificate")

"""Checks of this machine's address, its ports and its logins to MongoDB and mail. They change nothing."""

from __future__ import annotations

import errno
import select
import threading
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress

from pymongo.errors import PyMongoError

from super_node.cli.init.answers import in_url, listen_address
from super_node.cli.output import is_interactive, progress_bar, tell_step
from super_node.cli.setup.common import warn
from super_node.cli.setup.domain import source_for
from super_node.cli.setup.errors import SetupError
from super_node.database.client import DatabaseConfigError, new_client
from super_node.database.documents import COLLECTIONS
from super_node.database.faults import DatabaseFault, brief, fault_of
from super_node.operations.joining import ports_of, unreachable_ports
from super_node.raft.settings import Member
from super_node.raft.system.sockets import listen, try_port
from super_node.raft.text.formatting import numbered
from super_node.settings import DatabaseSettings, redact_uri

_POLL_S = 0.05
_BACKLOG = 16


def own_address(*destinations: str) -> str:
    """Return this machine's address on the route to the first routable destination."""
    return next(filter(None, map(source_for, destinations)), "127.0.0.1")


def check_ports(own: Member) -> None:
    """Raise SetupError unless the node could listen on its ports."""
    for port in ports_of(own):
        try:
            try_port(listen_address([own]) or own.host, port)
        except OSError as error:
            fix = "correct --host"
            if error.errno == errno.EADDRINUSE:
                fix = (
                    f"stop the program that `sudo ss -ltnp sport = {port}` shows, or choose other ports with "
                    f"--host {in_url(own.host)}:{own.client_port + 1}"
                )
            raise SetupError(f"cannot listen on port {port} ({error.strerror}): {fix}") from None


@contextmanager
def listening(own: Member, banner: bytes) -> Iterator[None]:
    """Send the banner to whoever dials the node's ports, which proves that this machine was reached."""
    ended = threading.Event()

    def serve() -> None:
        while not ended.is_set():
            for listener in select.select(listeners, [], [], _POLL_S)[0]:
                with suppress(OSError), listener.accept()[0] as connection:
                    connection.sendall(banner)

    with ExitStack() as opened:
        host = listen_address([own]) or own.host
        listeners = [opened.enter_context(listen(host, port, "a test", _BACKLOG)) for port in ports_of(own)]
        thread = threading.Thread(target=serve, name="port-test", daemon=True)
        thread.start()
        opened.callback(thread.join)
        opened.callback(ended.set)
        yield


def check_own_address(own: Member, banner: bytes) -> None:
    """While `listening`, raise SetupError unless this machine's commands could reach its node."""
    if closed := unreachable_ports(own, banner):
        raise SetupError(
            f"{own.host} does not lead to TCP {numbered('port', closed)} of this machine: correct --host, or "
            "the firewall. Behind NAT, use a name that this machine's /etc/hosts maps to its own address"
        )


class DatabaseFaultError(SetupError):
    """This machine cannot reach MongoDB, or MongoDB refuses the request."""


def check_database(database: DatabaseSettings, *, must_be_empty: bool) -> None:
    """Raise SetupError unless this machine can log in to MongoDB and read the database."""
    where = f"MongoDB at {redact_uri(database.uri)}"
    try:
        client = new_client(database.uri)
    except DatabaseConfigError as error:
        raise SetupError(str(error)) from None

    with client:
        try:
            is_used = any(client[database.name][name].find_one() for name in COLLECTIONS)
        except PyMongoError as error:
            explanation = _explain(database.uri, error, fault_of(error, client))
            raise DatabaseFaultError(f"{where} {explanation}") from None
    if is_used and must_be_empty:
        raise SetupError(
            f"the database {database.name} of {where} has another cluster's history: end the URI with "
            "another database's name, or bring that cluster back with --restore"
        )
    tell_step(f"{where} accepts the login")


def _explain(uri: str, error: PyMongoError, fault: DatabaseFault) -> str:
    """Return what is wrong with MongoDB, and the fix."""
    _, _, after_hosts = uri.partition("://")[2].partition("/")
    path, _, _ = after_hosts.partition("?")
    if "@" in path:  # pymongo has taken a part of the password for the host, and its message quotes that part
        return "cannot be used: percent-encode the password in the URI, with %40 for @ and %2F for /"
    if fault.state == "away":  # its fix is for a running cluster
        fix = "Check the address in the URI, that MongoDB runs, its bindIp and the firewall"
        return f"is unreachable: {brief(error)}. {fix}"
    return f"{fault.description} – {fault.fix}"


def check_mail(mail: str, url: str | None, email: str | None) -> None:
    """Raise SetupError if the mail server is unusable, or in a terminal if it refuses our mail."""
    from super_node.notify.server_check import check_new_server  # Apprise is large

    with progress_bar() as (stage, _):
        stage("logging in to the mail server", None)
        findings = check_new_server(mail, url, [email] if email else [])

    if findings.is_unusable or (findings.failure and is_interactive()):
        raise SetupError(f"--mail: {findings.failure}")
    if findings.failure:  # a script may open the relay to this machine later
        warn(f"--mail: {findings.failure}")
    elif not findings.warnings:
        tell_step("the mail server accepts the login and the sender")
    for warning in findings.warnings:
        warn(warning)

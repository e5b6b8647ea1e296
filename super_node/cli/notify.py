"""`super-node notify [FILE]`: runs the notification daemon, or sends a test message."""

from __future__ import annotations

import argparse
import signal
import threading
from contextlib import closing
from pathlib import Path
from typing import Any

from super_node.cli.options import Between, add_config
from super_node.cli.output import failed
from super_node.notify.addresses import OPERATOR, Addresses, check_mail_server
from super_node.notify.daemon import RETRY_S, AddressFile, serve
from super_node.notify.delivery import AddressError, Message, send
from super_node.notify.mail import Connections
from super_node.notify.marks import converted, pages
from super_node.notify.messages import FollowerState
from super_node.remote.cluster import ClusterError, connect
from super_node.remote.link import client_settings
from super_node.runtime.program import PROGRAM
from super_node.settings import ConfigError, Settings


def add_options(parser: argparse.ArgumentParser) -> None:
    """The options of `super-node notify`."""
    parser.description = (
        "Notify owners of outages and payouts, and alert the operator to problems in the "
        "cluster. Runs until SIGTERM or Ctrl-C. If several instances run, one sends and the others "
        "stand by."
    )
    add_config(parser)
    parser.add_argument(
        "file",
        type=Path,
        nargs="?",
        metavar="FILE",
        help="CSV or xlsx file with the columns follower, address and (optionally) daily; without it, only "
        "the owners' email addresses and those set with FOLLOWER NOTIFY are used",
    )
    parser.add_argument(
        "--test",
        metavar="WHO",
        help="send a test message to the addresses of follower WHO, or of the operator if WHO is `operator`, "
        "and exit",
    )
    parser.add_argument(
        "--trouble-after",
        type=Between(1, 86400, "s"),
        default=60,
        metavar="SECONDS",
        help="how long a problem must persist before the operator is alerted, and be gone before it is "
        "reported as resolved (default: 60)",
    )


def run(options: argparse.Namespace) -> int:
    """Sends until SIGTERM or Ctrl-C, and returns 0; 2 for a wrong file. Raises ConfigError."""
    settings = client_settings(options.config)
    mail_server = settings.notify.mail_server
    try:
        if mail_server is not None:
            check_mail_server(mail_server)
    except AddressError as error:
        raise ConfigError("notify.mail_server", str(error), str(options.config)) from None
    try:
        file = AddressFile(options.file, mail_server)
    except AddressError as error:
        failed("notify", error)
        return 2
    if options.test is not None:
        return _test(settings, file.addresses, options.test)
    ending = threading.Event()
    for number in (signal.SIGTERM, signal.SIGINT):
        signal.signal(number, lambda *_: ending.set())
    serve(settings, file, options.trouble_after, ending)
    return 0


def _test(settings: Settings, addresses: Addresses, who: str) -> int:
    """Sends at once, also beside a notify that runs. 0 if every address has taken the message."""
    if who in ("operator", OPERATOR):
        whose = "the cluster's alerts"
        found = {each: f"address {n} of the operator" for n, each in enumerate(addresses.operators, 1)}
    else:
        whose, found = who, {row.address: f"line {row.line}" for row in addresses.rows_of(who)}
        try:
            own = _address_in_cluster(settings, who)
        except ClusterError as error:
            return failed("notify", error)
        if own is None:
            return failed("notify", f"no follower has the id {who}: `{PROGRAM} fleet list` shows the ids")
        found |= {own: "FOLLOWER NOTIFY or the owner's email"} if own else {}
    if not found:
        return failed("notify", f"there is no address for {whose}")
    message = Message(
        f"{settings.web.title or settings.cluster.name}: test message",
        f"This address receives notifications for {whose}.",
    )
    exit_code = 0
    for address, source in found.items():
        try:
            with closing(Connections(web_url=settings.web.url)) as connections:
                send(address, addresses.mail_server, message, connections)
            print(f"{source}: sent")
        except AddressError as error:
            exit_code = failed("notify", f"{source}: {error}")
    return exit_code


def _address_in_cluster(settings: Settings, follower: str) -> str | None:
    """Returns that of FOLLOWER NOTIFY, the owner's or "". None: no such follower. Raises ClusterError."""
    with connect(settings, RETRY_S) as cluster:

        def read(kind: Any, *words: str) -> Any:
            return converted(cluster.ask("NOTICE", *words), kind)

        return next(
            (each.address for each in pages(read, FollowerState, "FOLLOWERS") if each.name == follower), None
        )

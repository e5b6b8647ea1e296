"""`super-node notify [FILE]`: runs the notification daemon, or sends a test message."""

from __future__ import annotations

import argparse
import signal
import sys
import threading
import time
from contextlib import closing, suppress
from pathlib import Path

from super_node.cli.options import Between, add_encoding
from super_node.cli.output import failed
from super_node.ledger_client import LedgerClient
from super_node.notify import webhook_fields
from super_node.notify.addresses import OPERATOR, Addresses, check_mail_server
from super_node.notify.daemon import RETRY_S, AddressFile, FollowedSettings, serve
from super_node.notify.delivery import AddressError, send
from super_node.notify.letters import Letter
from super_node.notify.mail import Connections
from super_node.notify.marks import LEASE_S, LeaseLost, Marks
from super_node.operations.notifications import ALERT_AFTER_S, NotifierSetup
from super_node.operations.sender import CANNOT_SEND, EMBEDDED
from super_node.operations.settings import read_shared
from super_node.raft.cli.options import add_config
from super_node.raft.settings import ConfigError
from super_node.remote.cluster import ClusterError, connect
from super_node.remote.link import client_settings
from super_node.runtime.program import PROGRAM
from super_node.settings import Settings
from super_node.settings.shared import with_values


def add_options(parser: argparse.ArgumentParser) -> None:
    """The options of `super-node notify`."""
    parser.description = (
        "Notify owners of outages and payouts, and alert the operator to problems in the "
        "cluster. Runs until SIGTERM or Ctrl-C. If several instances run, one sends and the others "
        "stand by. With notify.embedded, the nodes do this work themselves."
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
    add_encoding(parser, "a CSV file")
    instead = parser.add_mutually_exclusive_group()
    instead.add_argument(
        "--retire",
        action="store_true",
        help="record that the notifier was stopped on purpose, so that it is not reported as missing, and "
        "exit; without notify.embedded, unsent messages are discarded",
    )
    instead.add_argument(
        "--test",
        metavar="WHO",
        help="send a test message to the addresses of service WHO, or of the operator if WHO is `operator`, "
        "and exit",
    )
    parser.add_argument(
        "--trouble-after",
        type=Between(1, 86400, "s"),
        default=ALERT_AFTER_S,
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
    if options.retire:
        return _retire(settings)
    followed = FollowedSettings(settings)
    # `--test operator` with an address file works without access to the cluster.
    with suppress(ConfigError), connect(settings, RETRY_S, wait_for_nodes=False) as cluster:
        followed.read(cluster)
    setup = followed.setup()
    try:
        file = AddressFile(options.file, setup.notify.mail_server, options.encoding)
    except AddressError as error:
        failed("notify", error)
        return 2
    if options.test is not None:
        if followed.problem and not (options.file or mail_server):
            print(f"the shared settings cannot be read: {followed.problem}", file=sys.stderr)
        addresses = file.addresses.with_settings(setup.operators, setup.notify.mail_server)
        return _test(settings, setup, addresses, options.test)
    ending = threading.Event()
    for number in (signal.SIGTERM, signal.SIGINT):
        signal.signal(number, lambda *_: ending.set())
    serve(followed, file, options.trouble_after, ending)
    return 0


def _retire(settings: Settings) -> int:
    try:
        with connect(settings, RETRY_S) as cluster:
            # A wrong guess would discard the messages that the nodes have yet to send.
            shared = read_shared(cluster)
            is_embedded = with_values(settings, shared.taken_by(settings)).notify.embedded
            marks = Marks(cluster, time.monotonic)
            # The nodes' notifiers yield to rank 0. Without them, no running notifier may lose its lease.
            marks.rank = 0 if is_embedded else EMBEDDED + CANNOT_SEND
            marks.retire(keep_progress=is_embedded)
    except LeaseLost:
        return failed(
            "notify", f"a notifier is still running: stop it, and try again after {LEASE_S} seconds"
        )
    except ClusterError as error:
        return failed("notify", error)
    print("only the nodes send notifications now" if is_embedded else "the cluster expects no notifier now")
    return 0


def _test(settings: Settings, setup: NotifierSetup, addresses: Addresses, who: str) -> int:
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
    text = f"This address receives notifications for {whose}. You need not do anything."
    message = Letter("This is a test message", [text]).message(setup.title, setup.site, setup.contact)
    message = message._replace(fields=webhook_fields.of_kind("test"))
    exit_code = 0
    for address, source in found.items():
        try:
            with closing(Connections(web_url=setup.web_url)) as connections:
                send(address, addresses.mail_server, message, connections)
            print(f"{source}: sent")
        except AddressError as error:
            exit_code = failed("notify", f"{source}: {error}")
    return exit_code


def _address_in_cluster(settings: Settings, follower: str) -> str | None:
    """Returns that of FOLLOWER NOTIFY, the owner's or "". None: no such follower. Raises ClusterError."""
    with connect(settings, RETRY_S) as cluster:
        for listed in LedgerClient(cluster).notice.all_followers():
            if listed.name == follower:
                return listed.address
    return None

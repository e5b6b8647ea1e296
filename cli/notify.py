"""`super-node notify [FILE]`: tells owners of warnings, bans and payouts, and the operator of troubles.

notify_addresses.py   the file            notify_texts.py      what messages say
notifier.py           who is told, when   notify_sending.py    apprise
notify_marks.py       what was sent       notify_troubles.py   what is wrong with the cluster
"""

from __future__ import annotations

import argparse
import signal
import sys
import threading
import time
from concurrent.futures import Future, ThreadPoolExecutor
from functools import partial
from pathlib import Path
from typing import Any

from cli.client import client_settings
from cli.notifier import AT_ONCE, Notifier
from cli.notify_addresses import OPERATOR, Addresses, read_addresses
from cli.notify_marks import Marks, converted, pages
from cli.notify_sending import AddressError, Message, send
from cli.notify_texts import Standing
from cli.notify_troubles import Lasting, troubles_of
from cli.options import Between, add_config
from cli.output import failed
from cli.payouts import Cluster, PayoutError
from cli.status import ClusterReport, ask_cluster
from clients.connection import shown_address
from settings import Member, Settings

LOOK_S = 5.0  # between two looks at the nodes and at the file
PATIENCE_S = 3.0  # longer than an election; troubles are not looked for meanwhile


def add_options(parser: argparse.ArgumentParser) -> None:
    """The options of `super-node notify`."""
    add_config(parser)
    parser.add_argument(
        "file", type=Path, nargs="?", metavar="FILE", help="CSV with the columns follower, address and daily"
    )
    parser.add_argument(
        "--test",
        metavar="WHO",
        help="send one trial message to the addresses of this follower, or of `operator`, and end",
    )
    parser.add_argument(
        "--trouble-after",
        type=Between(1, 86400),
        default=60,
        metavar="SECONDS",
        help="how long a trouble, or its end, lasts until the operator is told; default: 60",
    )


def run(options: argparse.Namespace) -> int:
    """Sends until SIGTERM or Ctrl-C, and returns 0; 2 for a wrong file. Raises ConfigError."""
    settings = client_settings(options.config)
    try:
        file = AddressFile(options.file)
    except AddressError as error:
        failed("notify", error)
        return 2
    if options.test is not None:
        return _test(settings, file.addresses, options.test)
    if not file.addresses.operators:
        _say(f"nobody is told of the cluster's troubles: that takes a row {OPERATOR} in the file")
    ending = threading.Event()
    for number in (signal.SIGTERM, signal.SIGINT):
        signal.signal(number, lambda *_: ending.set())
    with Cluster(settings, PATIENCE_S) as cluster, ThreadPoolExecutor(AT_ONCE + 1) as pool:
        marks, lasting, look_at = Marks(cluster.ask, time.monotonic), Lasting(options.trouble_after), 0.0
        notifier = Notifier(settings.cluster.name, marks, lasting, pool, send, _say)
        notifier.use(file.addresses)
        ask = partial(ask_cluster, settings.cluster.nodes, settings.security)
        looking: Future[ClusterReport] | None = pool.submit(ask)  # a silent node must not hold messages up
        notifier.pages = _pages(settings, settings.cluster.nodes[0])
        while not ending.is_set():
            if looking is not None and looking.done():
                _look(settings, looking.result(), file, notifier, lasting)
                looking, look_at = None, time.monotonic() + min(LOOK_S, options.trouble_after / 2)
            elif looking is None and time.monotonic() >= look_at:
                looking = pool.submit(ask)
            notifier.step()
            notifier.pause()
        notifier.finish()
    return 0


def _say(line: str) -> None:
    print(time.strftime("%Y-%m-%d %H:%M:%S"), line, file=sys.stderr, flush=True)


def _read(path: Path) -> Addresses:
    found = read_addresses(path)
    if found.skipped:
        _say(f"{path}: no address in line {', '.join(map(str, found.skipped))}: skipped")
    return found


class AddressFile:
    """addresses: as it last had them without a mistake. problem: its mistake now. Raises AddressError."""

    def __init__(self, path: Path | None) -> None:
        self._path = path
        self._read = self._seen = self._stamp()
        self.addresses = Addresses() if path is None else _read(path)
        self.problem: str | None = None

    def _stamp(self) -> tuple[int, int] | None:
        try:
            stat = None if self._path is None else self._path.stat()
        except OSError:
            return None
        return stat and (stat.st_ctime_ns, stat.st_size)

    def changed(self) -> bool:
        """Whether it was read again. It has to be the same at two looks: else somebody is still writing."""
        before, self._seen = self._seen, self._stamp()
        if self._path is None or self._seen == self._read or self._seen != before:
            return False
        self._read = self._seen
        try:
            self.addresses, self.problem = _read(self._path), None
        except AddressError as error:
            self.problem = f"{error}. The addresses from before go on"
        _say(self.problem or f"{self._path}: read again")
        return self.problem is None


def _look(
    settings: Settings, cluster: ClusterReport, file: AddressFile, notifier: Notifier, lasting: Lasting
) -> None:
    if file.changed():
        notifier.use(file.addresses)
    found = [*troubles_of(cluster, lasting.troubles, time.time()), *notifier.failing()]
    if file.problem:
        found.append(f"The file of notify is wrong: {file.problem}")
    if notifier.problem and cluster.healthy:
        found.append(f"No owner is told anything: {notifier.problem}")
    lasting.see(found, time.monotonic())
    notifier.pages = _pages(settings, min(cluster.nodes, key=lambda each: each.problem is not None).member)


def _pages(settings: Settings, node: Member) -> str:
    """Where followers' pages are on this node."""
    return f"http{'s' * settings.security.client_tls}://{shown_address((node.host, node.http_port))}/f/"


def _test(settings: Settings, addresses: Addresses, who: str) -> int:
    """Sends at once, also beside a notify that runs. 0 if every address has taken the message."""
    if who in ("operator", OPERATOR):
        whose = "the cluster's troubles"
        found = {each: f"address {n} of the operator" for n, each in enumerate(addresses.operators, 1)}
    else:
        whose, found = who, {row.address: f"line {row.line}" for row in addresses.rows_of(who)}
        try:
            own = _address_in_cluster(settings, who)
        except PayoutError as error:
            return failed("notify", error)
        if own is None:
            return failed("notify", f"{who} has never joined")
        found |= {own: "FOLLOWER NOTIFY"} if own else {}
    if not found:
        return failed("notify", f"there is no address for {whose}")
    message = Message(f"{settings.cluster.name}: a trial message", f"This address hears of {whose}.")
    exit_code = 0
    for address, source in found.items():
        try:
            send(address, addresses.mail_server, message)
            print(f"{source}: sent")
        except AddressError as error:
            exit_code = failed("notify", f"{source}: {error}")
    return exit_code


def _address_in_cluster(settings: Settings, follower: str) -> str | None:
    """As FOLLOWER NOTIFY has given it, or "". None: there is no such follower. Raises PayoutError."""
    with Cluster(settings, PATIENCE_S) as cluster:

        def read(kind: Any, *words: str) -> Any:
            return converted(cluster.ask("NOTICE", *words), kind)

        return next(
            (each.address for each in pages(read, Standing, "FOLLOWERS") if each.name == follower), None
        )

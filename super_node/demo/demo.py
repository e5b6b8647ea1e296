"""`super-node demo`: database, nodes and followers on this machine, and a line for each notable thing.

Each node and the database are processes of their own; the kernel ends them with the demo, however that ends.
Followers and web services are threads of the demo. At the end it stops followers, nodes, services and
database, in this order.
"""

from __future__ import annotations

import argparse
import logging
import os
import re
import shlex
import shutil
import signal
import subprocess
import time
from collections.abc import Sequence
from pathlib import Path

import msgspec
import yaml
from rich.console import Console
from rich.live import Live
from rich.panel import Panel
from rich.text import Text

from super_node.cli.options import Between
from super_node.cli.output import failed
from super_node.demo.logins import login_lines
from super_node.demo.mongodb import DemoDatabase
from super_node.demo.past import seed_nodes, simulate
from super_node.demo.plan import (
    DemoError,
    child_environment,
    plan_members,
    plan_settings,
    ports_in_use,
    prepare_directory,
    services_address,
)
from super_node.demo.protection import ADMIN, MONITOR, Protection, protect
from super_node.demo.sample_fleet import DISPUTED, PROBED, fleet_file, followers_of, relays
from super_node.demo.services import Services
from super_node.fleet.intervals import policy
from super_node.follower.pool import FollowerPool, ReportingFollower
from super_node.operations.people import site_url
from super_node.raft.cli.options import add_config
from super_node.raft.cli.process import StopSignal, TextFormatter
from super_node.raft.settings import Member
from super_node.remote.cluster import connect
from super_node.remote.link import OPEN, Link, LinkLost, client_address
from super_node.remote.reports import ask_cluster
from super_node.runtime.program import INSTALLED, PROGRAM, START
from super_node.runtime.threads import DaemonThreads
from super_node.settings import DEMO_CLUSTER, Settings, load_settings, settings_from, shipped_file

STOP_S = 25.0  # for all nodes; then they are killed
FIRST_LEADER_S = 30.0
MAX_IN_VIEW = 5  # nodes whose addresses stay at the foot of the terminal
FIRST_OUTCOMES_S = 5.0  # the login links wait for them, so that the links come last
LINK_RETRY_S = 5.0
MAX_SECURE = 200  # followers with a login, and so a thread, of their own


def add_options(parser: argparse.ArgumentParser) -> None:
    """The options of `super-node demo`."""
    parser.description = (
        "Run a database, a cluster, and sample services on this machine. Ctrl-C stops all of them."
    )
    add_config(parser)
    parser.add_argument(
        "--nodes", type=Between(1, 50), default=3, metavar="N", help="number of nodes (default: 3)"
    )
    parser.add_argument(
        "--followers",
        type=Between(0, 5000),
        default=12,
        metavar="N",
        help="number of services that send reports (default: 12)",
    )
    parser.add_argument(
        "--data-dir",
        type=Path,
        default=Path("demo-data"),
        metavar="DIR",
        help="directory for data and logs (default: demo-data)",
    )
    parser.add_argument(
        "--ports",
        type=Between(1024, 65000),
        default=7100,
        metavar="BASE",
        help="node N listens on BASE+N (Raft), BASE+100+N (clients) and BASE+200+N (HTTP), and the web "
        "services on BASE+200; the database port is not affected (default: 7100)",
    )
    parser.add_argument(
        "--secure", action="store_true", help="enable TLS, and create users with different permissions"
    )
    parser.add_argument(
        "--keep",
        action="store_true",
        help="continue with the data of the previous demo instead of starting over",
    )


def run(options: argparse.Namespace) -> int:
    """Runs the demo until Ctrl-C, SIGTERM, SIGHUP or the end of its last node; 0, or 1 when it cannot.

    Raises ConfigError.
    """
    signals = StopSignal(also=[signal.SIGHUP])
    config = options.config
    if config == Path("config.yaml") and not config.exists():  # installed, in an empty folder
        config = shipped_file()
    base = load_settings(config, check_security=False, find_files=True)  # `security` is of another cluster
    demo = Demo(options, base, signals)
    signal.signal(signal.SIGUSR1, lambda *_: demo.ask_for_restart())
    try:
        demo.start()
        demo.watch()
    except (DemoError, OSError) as error:
        return failed("demo", error)
    finally:
        demo.stop()
    return 0


class DemoNode:
    """The process of one node, its output in a file.

    It has a session of its own, so that Ctrl-C reaches the demo only, which then stops all in its order.
    """

    def __init__(self, member: Member, config: Path, log_file: Path, environ: dict[str, str]) -> None:
        self.member = member
        self.name = f"node-{member.id}"
        self.log_file = log_file
        self.exit_is_printed = False
        command = [*START, "--id", str(member.id), "--config", str(config)]
        with log_file.open("ab") as log:
            self.process = subprocess.Popen(
                [*command, "--die-with-parent", str(os.getpid())],
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=subprocess.STDOUT,
                env=environ,
                start_new_session=True,
            )

    @property
    def running(self) -> bool:
        """Whether the process lives."""
        return self.process.poll() is None

    def ending(self) -> str:
        """How it ended, in words."""
        code = self.process.returncode
        return f"killed by {signal.Signals(-code).name}" if code < 0 else f"exit {code}"


class Demo:
    """One run of the demo: start, watch, stop, once each in this order; stop also after a failed start."""

    def __init__(self, options: argparse.Namespace, base: Settings, signals: StopSignal) -> None:
        self._data_dir: Path = options.data_dir
        self._config = self._data_dir / "config.yaml"
        self._fleet_file = self._data_dir / "fleet.csv"
        self._keep: bool = options.keep
        self._relays = relays(options.followers)
        self._secure: bool = options.secure
        self._protection: Protection | None = None
        self._security = OPEN  # as whom the demo itself talks to the nodes
        self._base = base
        self._signals = signals
        self._members = plan_members(options.nodes, options.ports)
        self._database = DemoDatabase(base.database, self._data_dir, self._keep)
        self._nodes: list[DemoNode] = []
        self._followers: list[FollowerPool] = []
        self._leader: int | None = None
        self._news: Link | None = None
        self._services: Services | None = None
        self._console = Console(highlight=False, soft_wrap=True)
        self._footer = Live(console=self._console, auto_refresh=False, transient=True)
        self._in_view: list[str] = []  # the footer's lines
        self._restart_wanted = False

    def start(self) -> None:
        """Starts everything. Raises DemoError; ports are looked at before anything else is touched."""
        if busy := ports_in_use(self._members):
            raise DemoError(
                f"ports in use: {', '.join(busy)}. Stop the other demo, or choose other ports with --ports "
                "BASE"
            )
        if self._secure and len(self._relays) > MAX_SECURE:
            raise DemoError(
                f"--secure runs at most {MAX_SECURE} followers, because each has its own login and thread"
            )
        prepare_directory(self._data_dir, self._keep)
        is_kept = any((self._data_dir / "nodes").glob("node-*"))
        self.say(
            "continuing with the previous demo's data"
            if is_kept
            else f"starting with sample data in {self._data_dir}/"
        )
        settings, followers = self._write_settings()
        past = None
        if not is_kept:  # simulated while the database starts
            past = DaemonThreads().submit(simulate, settings, self._relays, time.time_ns() // 1_000_000)
        self.say(self._database.start())
        if past is not None:
            self._fleet_file.write_bytes(
                fleet_file([*PROBED, *self._relays], services_address(self._members))
            )
            seed_nodes(settings, past.result().machine)
        self._services = Services(settings, self.say)
        for member in self._members:
            self._nodes.append(self._start_node(member))
        self._start_followers(followers)  # they have a turn in the leader's first interval
        self._wait_for_leader()
        self._wait_for_first_outcomes(self._services)
        if not self._signals.requested:
            self._show_where_to_look(settings)
            self._show_logins(settings)

    def _write_settings(self) -> tuple[Settings, list[ReportingFollower]]:
        """Writes the nodes' config.yaml, and what --secure needs. Returns the settings, and followers that
        suit their rules."""
        tree = plan_settings(self._base, self._members, self._data_dir, os.environ)
        tree["database"]["name"] = self._database.name
        followers = followers_of(self._relays, policy(settings_from(tree)).versions[0])
        if self._secure:
            hosts, names = {each.id: each.host for each in self._members}, [each.name for each in followers]
            self._protection = protect(self._data_dir.resolve(), DEMO_CLUSTER, hosts, names)
            self._security = self._protection.security
            tree["security"] = msgspec.to_builtins(self._security)
        header = f"# Written by `{PROGRAM} demo`; database.uri comes from its environment.\n"
        self._config.write_text(header + yaml.safe_dump(tree, sort_keys=False), encoding="utf-8")
        return settings_from(tree), followers

    def watch(self) -> None:
        """Tells what happens until a signal comes. Raises DemoError when no node is left."""
        while not self._signals.requested:
            self._print_ended_nodes()
            self._restart_nodes()
            self._keep_addresses_in_view()
            self._print_leader()
            if self._services is not None:
                self._services.go_on(self._leader)
            self._print_news(until=time.monotonic() + 1.0)

    def ask_for_restart(self) -> None:
        """Has watch() start the nodes that have ended. Only sets a flag, so a signal handler may call it."""
        self._restart_wanted = True

    def stop(self) -> None:
        """Stops followers, nodes, services, database; returns when nothing of the demo runs any more."""
        self._footer.stop()
        if self._nodes:
            self.say("stopping")
        if self._news is not None:
            self._news.close()
        for pool in self._followers:
            pool.stop(wait=False)
        for pool in self._followers:
            pool.stop()
        self._stop_nodes()
        if self._services is not None:
            self._services.stop()
        self._database.stop()
        if self._nodes:
            self.say("stopped, nothing is left running")

    def say(self, text: str) -> None:
        """One line for people, with the time of day."""
        self._console.print(Text(f"{time.strftime('%H:%M:%S')}  {text}"))

    def _log_file(self, name: str) -> Path:
        return self._data_dir / "logs" / f"{name}.log"

    def _start_node(self, member: Member) -> DemoNode:
        environ = child_environment(os.environ, self._database.uri)
        return DemoNode(member, self._config, self._log_file(f"node-{member.id}"), environ)

    def _restart_nodes(self) -> None:
        if not self._restart_wanted:
            return
        self._restart_wanted = False
        for place, node in enumerate(self._nodes):
            if not node.running:
                self._nodes[place] = self._start_node(node.member)
                self.say(f"{node.name} is restarting as process {self._nodes[place].process.pid}")

    def _start_followers(self, followers: Sequence[ReportingFollower]) -> None:
        """All on one connection; with users each on its own, as it may speak for itself alone."""
        handler = logging.FileHandler(self._log_file("followers"), encoding="utf-8")
        handler.setFormatter(TextFormatter("followers"))
        log = logging.getLogger("super_node.follower.pool")
        log.handlers, log.propagate = [handler], False
        log.setLevel(logging.INFO)
        nodes = [client_address(member) for member in self._members]
        if self._protection is None:
            self._followers = [FollowerPool(followers, nodes)]
        else:
            self._followers = [
                FollowerPool([each], nodes, self._protection.of(each.name)) for each in followers
            ]
        for pool in self._followers:
            pool.start()

    def _stop_nodes(self) -> None:
        """SIGTERM to all nodes, SIGKILL to those that are left after STOP_S."""
        for node in self._nodes:
            if node.running:
                node.process.terminate()
        deadline = time.monotonic() + STOP_S
        for node in self._nodes:
            try:
                node.process.wait(max(0.0, deadline - time.monotonic()))
            except subprocess.TimeoutExpired:
                node.process.kill()
                node.process.wait()
                self.say(f"{node.name} had to be killed")

    def _wait_for_leader(self) -> None:
        deadline = time.monotonic() + FIRST_LEADER_S
        while not self._signals.requested:
            self._print_ended_nodes()
            self._print_leader()
            if self._leader is not None:
                return
            if time.monotonic() > deadline:
                self.say(
                    f"no leader after {FIRST_LEADER_S:g} s; the logs in {self._data_dir}/logs/ have the cause"
                )
                return
            self._signals.wait(0.2)

    def _wait_for_first_outcomes(self, services: Services) -> None:
        deadline = time.monotonic() + FIRST_OUTCOMES_S
        while not self._signals.requested and time.monotonic() < deadline:
            services.go_on(self._leader)
            if services.has_printed_all:
                return
            self._signals.wait(0.1)

    def _print_ended_nodes(self) -> None:
        for node in self._nodes:
            if not node.running and not node.exit_is_printed:
                node.exit_is_printed = True
                self.say(f"{node.name} exited ({node.ending()}); its log: {node.log_file}")
                if any(each.running for each in self._nodes):
                    self.say(_how_to_restart())
        if not any(node.running for node in self._nodes):
            raise DemoError(f"no node is left; the logs are in {self._data_dir}/logs/")

    def _print_leader(self) -> None:
        cluster = ask_cluster(self._members, self._security, timeout_s=1.0)
        if cluster.leader == self._leader:
            return
        self._leader = cluster.leader
        if cluster.leader is None:
            self.say(f"no leader: {cluster.problem}")
        else:
            self.say(f"node {cluster.leader} is the leader, term {cluster.term}")

    def _print_news(self, until: float) -> None:
        """Passes on what the channel `cluster` tells until the given time."""
        if self._news is None:
            self._news = self._subscribe_news()
        while not self._signals.requested and (left := until - time.monotonic()) > 0:
            if self._news is None:
                self._signals.wait(left)
                return
            try:
                message = self._news.next_message(min(left, 0.25))
            except LinkLost:
                self._news.close()
                self._news = None
                return
            if message is not None:
                self.say(readable_news(message[1]))

    def _subscribe_news(self) -> Link | None:
        """A connection to the first node that takes the subscription."""
        for node in self._nodes:
            if node.running:
                link = Link(client_address(node.member), 1.0, self._security)
                try:
                    link.subscribe(["cluster"])
                except LinkLost:
                    link.close()
                    continue
                return link
        return None

    def _login(self, user: str) -> str:
        """What redis-cli needs to log in as this user."""
        if self._protection is None:
            return ""
        certs = self._data_dir / "certs"
        files = {"cacert": "ca.pem", "cert": f"client-{user}.pem", "key": f"client-{user}.key"}
        return " --tls" + "".join(f" --{option} {_shown(certs / file)}" for option, file in files.items())

    def _dashboard(self, member: Member) -> str:
        return f"{'https' if self._secure else 'http'}://{member.host}:{member.http_port}/"

    def _keep_addresses_in_view(self) -> None:
        """In a terminal, a line for each node stays below the news. It is drawn only when it changes or
        moves, so that people can select it."""
        lines = [
            f"{node.name}  {self._dashboard(node.member)}  client port {node.member.client_port}  "
            f"process {node.process.pid}"
            if node.running
            else f"{node.name}  has exited; {_how_to_restart()}"
            for node in self._nodes[:MAX_IN_VIEW]
        ]
        if lines != self._in_view and self._console.is_interactive:
            self._in_view = lines
            self._footer.start()
            self._footer.update(Text("\n".join(["", *lines]), style="bold"), refresh=True)

    def _show_where_to_look(self, settings: Settings) -> None:
        """The lines to copy; in a frame only where the frame would not cut them."""
        port, other = self._members[0].client_port, self._members[-1].client_port
        program = _program()
        missing = "" if shutil.which("redis-cli") else "    # sudo apt install redis-tools"
        as_admin, config = self._login(ADMIN), f"--config {_shown(self._config)}"
        site, of_relay = self._dashboard(self._members[0]), []
        password = f"    # user {MONITOR}, secret {self._protection.secret}" if self._protection else ""
        if self._relays:
            relay = self._relays[0].id
            as_relay = f"redis-cli{self._login(relay)} -3 -p {port}"
            of_relay.append(("one service", f"{as_relay} FOLLOWER INFO {relay}"))
            if self._secure:
                others = f"{as_relay} FOLLOWER LEAVE {DISPUTED.id}"
                of_relay.append(("not allowed", f"{others}    # NOPERM: it may act only for itself"))
        leader = next((each for each in self._nodes if each.member.id == self._leader), self._nodes[0])
        queries = [
            ("MongoDB", f"{self._database.shell} 'db.rewards.find()'"),
            ("", f"{self._database.shell} 'db.intervals.find()'"),
        ]
        rows = [
            ("dashboard", f"{site}{password}"),
            ("public page", f"{site}public"),
            ("points", f"redis-cli{as_admin} -p {port} REWARD TOP 30{missing}"),
            *of_relay,
            ("live events", f"redis-cli{as_admin} -p {other} PSUBSCRIBE cluster turns 'rewards:*'"),
            *([] if self._database.missing else queries),
            ("status", f"{program} status {config}"),
            ("the fleet", f"{program} fleet apply {_shown(self._fleet_file)} {config}"),
            ("pay so far", f"{program} payout mine --period current --dry-run {config}"),
            ("a lost leader", f"kill -9 {leader.process.pid}    # {leader.name}; a majority continues"),
            ("logs", f"{self._data_dir}/logs/"),
            ("the end", "Ctrl-C"),
        ]
        text = "\n".join(f"{name:<13} {what}" for name, what in rows)
        title = (
            f"super node demo: {len(self._members)} nodes, {len(PROBED) + len(self._relays)} services, "
            f"a turn every {settings.rewards.interval_ms / 1000:g} s"
        )
        if self._console.width > 4 + max(map(len, text.splitlines())):
            self._console.print(Panel(Text(text), title=title, title_align="left", expand=False))
        else:
            self._console.print(Text(f"\n{title}\n{text}"))

    def _show_logins(self, settings: Settings) -> None:
        command = f"{_program()} login-link --config {_shown(self._config)}"
        with connect(settings, LINK_RETRY_S) as cluster:
            lines = login_lines(cluster, site_url(settings, self._members[0]), command)
        if self._secure:
            warning = "The browser warns about the certificate, because the demo's own CA has signed it."
            lines.insert(0, warning)
        self._console.print(Text("\n".join(["", *lines, ""])))


def readable_news(line: str) -> str:
    """A line of the channel `cluster`, with times (ms since the epoch) as times of day."""

    def time_of_day(found: re.Match[str]) -> str:
        return time.strftime("%H:%M:%S", time.localtime(int(found[0]) / 1000))

    return re.sub(r"\b\d{13}\b", time_of_day, line)


def _how_to_restart() -> str:
    return f"to start it again: kill -USR1 {os.getpid()}"


def _program() -> str:
    """The program as one would type it here."""
    return PROGRAM if INSTALLED else " ".join(_shown(Path(word)) for word in START)


def _shown(path: Path) -> str:
    """The path as one would type it here."""
    whole, here = path.absolute(), Path.cwd()
    return shlex.quote(str(whole.relative_to(here) if whole.is_relative_to(here) else path))

"""The demo's web services, which the nodes test and pay: a web server on loopback with a path for each, and
lines that tell what the nodes make of them.

All nodes come from one address, so a service tells them apart by their User-Agent.
"""

from __future__ import annotations

import re
import shlex
import threading
import time
from collections.abc import Callable
from contextlib import suppress
from http.server import BaseHTTPRequestHandler
from pathlib import Path
from socketserver import ThreadingTCPServer
from typing import Any, NamedTuple

from super_node.database.report import to_csv
from super_node.demo.owners import pay_so_far
from super_node.demo.plan import services_address
from super_node.ledger.enrollment.services import NO_MAJORITY
from super_node.ledger.measurement.findings import FAILED, PASSED, Saw
from super_node.operations.fleet.apply import apply_sheet
from super_node.operations.fleet.sheet import read_sheet
from super_node.pay.compute import PlanError
from super_node.remote.cluster import ClusterClient, ClusterError
from super_node.remote.link import Address, Link, LinkLost, client_address, error_text, fields
from super_node.runtime.asking import TRY_AGAIN
from super_node.settings import ConfigError, Settings

HEALTHY, BAD_LINK, ONE_PLACE = "web-healthy", "web-bad-link", "web-one-place"
SLOW, BROKEN, AWAY = "web-slow", "web-broken", "web-away"
WEIGHT, AWAY_S, REASON = 3, 600, "a new disk"
_COLUMNS = ("name", "url", "owner", "email", "account", "group", "weight", "within")
_OWNERS = (
    ("Ann Meyer", "ann@example.org", "DE89370400440532013000", "north"),
    ("Bob Novak", "bob@example.org", "bob@example.org", "south"),
)
PATIENCE = 10  # intervals, after which the services are shown with whatever turn they have
_TESTED = {Saw(each).name.lower() for each in PASSED | FAILED}


class Server(ThreadingTCPServer):
    """delay_s: of the slow service. Raises OSError."""

    allow_reuse_address = daemon_threads = True
    request_queue_size = 512

    def __init__(self, address: tuple[str, int], delay_s: float) -> None:
        super().__init__(address, Visit)
        self.delay_s = delay_s
        self.down_until = time.time() + AWAY_S


class Visit(BaseHTTPRequestHandler):
    """One request."""

    server: Server

    def handle(self) -> None:
        """A node hangs up when it has seen enough."""
        with suppress(ConnectionError):
            super().handle()

    def do_GET(self) -> None:
        """Does what the service of this path is there to show. Without an answer the connection is closed."""
        name, named = self.path[1:], re.search(r"node (\d+)", self.headers.get("User-Agent", ""))
        node = named and int(named[1])
        if (name == BAD_LINK and node == 2) or (name == ONE_PLACE and node != 1):
            return
        if name == SLOW:
            time.sleep(self.server.delay_s)
        down = name == AWAY and time.time() < self.server.down_until
        self.send_response(500 if name == BROKEN else 503 if down else 200)
        self.end_headers()

    def log_message(self, *_: Any) -> None:
        """The terminal is for the demo's lines."""


class Turn(NamedTuple):
    """A service's last. own: it tells of the service, not of an interval that was excused for all, or of
    nodes that could not test."""

    outcome: str
    words: str
    own: bool


class Services:
    """Serves from now on; all else belongs to the demo's main thread. say(text) prints. file: where to write
    the fleet file. apply: the command line that applies it. dashboard: its URL. Raises OSError."""

    def __init__(
        self, settings: Settings, say: Callable[[str], None], file: Path, apply: str, dashboard: str
    ) -> None:
        self._settings, self._say, self._dashboard = settings, say, dashboard
        self._file, self._apply = file, apply
        self._within_ms = min(200, settings.rewards.interval_ms // 10)
        self._does = {
            HEALTHY: f"works, and has the weight {WEIGHT}",
            BAD_LINK: "responds to all nodes but node 2",
            ONE_PLACE: "responds only to node 1",
            SLOW: f"takes {2 * self._within_ms} ms, but its limit is {self._within_ms} ms",
            BROKEN: "fails for all nodes",
            AWAY: "is down, after FOLLOWER AWAY",
        }
        if len(settings.cluster.nodes) == 1:
            del self._does[BAD_LINK], self._does[ONE_PLACE]
        self._began_ms = time.time() * 1000
        self._show_by: float | None = None  # time.monotonic(); None until they are enrolled
        self._turns: dict[str, Turn] = {}
        self._shown = self._pay_is_shown = False
        self._address = services_address(settings.cluster.nodes)
        file.write_text("".join(to_csv(_COLUMNS, map(self._row, self._does))), encoding="utf-8")
        self._server = Server(self._address, 2 * self._within_ms / 1000)
        threading.Thread(target=self._server.serve_forever, args=[0.1], name="services", daemon=True).start()

    def _row(self, name: str) -> tuple[str | int, ...]:
        (host, port), owner = self._address, _OWNERS[name not in (HEALTHY, BAD_LINK, SLOW)]
        weight, within = WEIGHT if name == HEALTHY else 1, self._within_ms if name == SLOW else ""
        return name, f"http://{host}:{port}/{name}", *owner, weight, within

    def stop(self) -> None:
        """Frees the port."""
        self._server.shutdown()
        self._server.server_close()

    def go_on(self, leader: int | None) -> None:
        """Enrols the services, shows them once each has had a turn, and then tells when one fares otherwise.
        Call it about once a second: what fails is tried again then."""
        member = next((each for each in self._settings.cluster.nodes if each.id == leader), None)
        if member is None:
            return
        with (
            suppress(LinkLost, ClusterError),
            Link(client_address(member), 1.0, self._settings.security) as link,
        ):
            if self._show_by is None:
                self._apply_file(client_address(member))
                self._enrol(link)
            else:
                self._tell(link, overdue=time.monotonic() > self._show_by)
            if self._shown and not self._pay_is_shown:
                self._show_pay(client_address(member))

    def _apply_file(self, leader: Address) -> None:
        """Do what `fleet apply` does. Raises ClusterError, also while the leader is taking office."""
        sheet = read_sheet(self._file.read_bytes(), self._file.name, {})
        with ClusterClient([leader], self._settings.security) as cluster:
            apply_sheet(cluster, self._settings, sheet)

    def _enrol(self, link: Link) -> None:
        """Kept data may have a ban, which ends now, and a maintenance, which goes on."""
        info = link.ask("FOLLOWER", "INFO", AWAY)
        if error_text(info):
            return
        if announced := fields(info)["away"]:
            self._server.down_until = fields(announced[0])["until"] / 1000
        else:
            self._server.down_until = time.time() + AWAY_S
            problem = error_text(link.ask("FOLLOWER", "AWAY", AWAY, "now", str(AWAY_S), REASON))
            if problem is not None and problem.startswith(TRY_AGAIN):
                return
            if problem is not None:
                self._say(f"FOLLOWER AWAY {AWAY} is refused: {problem}")
        link.ask_all([("FOLLOWER", "PARDON", name, "the demo begins again") for name in self._does])
        self._show_by = time.monotonic() + PATIENCE * self._settings.rewards.interval_ms / 1000

    def _tell(self, link: Link, overdue: bool) -> None:
        infos = link.ask_all([("FOLLOWER", "INFO", name) for name in self._does])
        for name, info in zip(self._does, infos, strict=True):
            turn = last_turn(fields(info), closed_after=self._began_ms)
            if turn is None or not (turn.own or (overdue and name not in self._turns)):
                continue
            if self._shown and turn.outcome != self._turns[name].outcome:
                self._say(f"{name} now: {turn.words}")
            self._turns[name] = turn
        if not self._shown and len(self._turns) == len(self._does):
            self._shown = True
            self._show()

    def _show_pay(self, leader: Address) -> None:
        """Raises ClusterError."""
        with ClusterClient([leader], self._settings.security) as cluster:
            try:
                self._say(pay_so_far(cluster, self._settings, self._dashboard))
            except (ConfigError, PlanError) as problem:  # of the user's own pay plan
                self._say(f"the pay so far cannot be computed: {problem}")
        self._pay_is_shown = True

    def _show(self) -> None:
        lines = [
            "web services are paid too: every node probes each service in its turn, and the majority decides",
            "",
        ]
        for name, does in self._does.items():
            lines += [f"  {name:<14} {does:<33} {self._dashboard}f/{name}", f"    {self._turns[name].words}"]
        lines += [
            "",
            f"  They come from {self._file}. Add a row for a service of your own, and apply the file:",
            f"    echo mine,http://127.0.0.1:8000/ >>{shlex.quote(str(self._file))}",
            f"    {self._apply}",
            f"    and see {self._dashboard}f/mine",
            "",
        ]
        self._say("\n".join(lines))


def last_turn(info: dict[str, Any], closed_after: float) -> Turn | None:
    """From FOLLOWER INFO; None if it has none that is so new."""
    if not info.get("why"):
        return None
    _, outcome, delta, _, closed_at = info["outcomes"][0]
    if closed_at <= closed_after:
        return None
    tested = [fields(each)["code"] in _TESTED for each in info["seen"]]
    split = info["why"].endswith(NO_MAJORITY) and 2 * sum(tested) > len(tested)
    why = info["why"].removeprefix("excused: ")
    words = f"{'paid' if outcome == 'hit' else outcome}{f' {delta:+}' if delta else ''} ({why})"
    return Turn(outcome, words, own=outcome != "excused" or split or not tested)

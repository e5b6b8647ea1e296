"""The demo's web services, which the nodes test and pay: a web server on loopback with a path for each, and
lines that tell what the nodes make of them.

All nodes come from one address, so a service tells them apart by their User-Agent.
"""

from __future__ import annotations

import re
import threading
import time
from collections.abc import Callable
from contextlib import suppress
from http.server import BaseHTTPRequestHandler
from socketserver import ThreadingTCPServer
from typing import Any, NamedTuple

from super_node.demo.plan import services_address
from super_node.demo.sample_fleet import AWAY, BAD_LINK, DOWN, PROBED, DemoService, is_unreachable
from super_node.ledger.enrollment.followers import TurnOutcome
from super_node.ledger.measurement.explainer import NO_MAJORITY
from super_node.ledger.measurement.findings import FAILED, PASSED, FindingCode
from super_node.ledger.views.follower_replies import FollowerInfo
from super_node.ledger_client.follower import decode_info, info_command
from super_node.remote.link import Link, LinkLost, client_address, error_text
from super_node.settings import Settings

_SHOWN = (BAD_LINK, DOWN, AWAY)
_BY_PATH = {f"/{each.id}": each for each in PROBED}
_TESTED = {FindingCode(each).name.lower() for each in PASSED | FAILED}


class DemoServer(ThreadingTCPServer):
    """nodes: how many the cluster has. Raises OSError."""

    allow_reuse_address = daemon_threads = True
    request_queue_size = 512

    def __init__(self, address: tuple[str, int], nodes: int) -> None:
        super().__init__(address, ProbeHandler)
        self.nodes = nodes


class ProbeHandler(BaseHTTPRequestHandler):
    """One request."""

    server: DemoServer

    def handle(self) -> None:
        """A node hangs up when it has seen enough."""
        with suppress(ConnectionError):
            super().handle()

    def do_GET(self) -> None:
        """Does what the service of this path is there to show. Without an answer the connection is closed."""
        service, node = _BY_PATH.get(self.path), re.search(r"node (\d+)", self.headers.get("User-Agent", ""))
        if service and node and is_unreachable(service, int(node[1]), self.server.nodes):
            return
        time.sleep(service.response_ms / 1000 if service else 0)
        self.send_response(503 if service == DOWN else 200)
        self.end_headers()

    def log_message(self, *_: Any) -> None:
        """The terminal is for the demo's lines."""


class DemoTurn(NamedTuple):
    """A service's last. own: it tells of the service, not of an interval that was excused for all, or of
    nodes that could not test."""

    outcome: str
    description: str
    own: bool


class Services:
    """Serves from now on; all else belongs to the demo's main thread. say(text) prints. Raises OSError."""

    def __init__(self, settings: Settings, say: Callable[[str], None]) -> None:
        self._settings, self._say = settings, say
        self._began_ms = time.time() * 1000
        self._outcomes: dict[DemoService, str] = {}
        self._server = DemoServer(services_address(settings.cluster.nodes), len(settings.cluster.nodes))
        threading.Thread(target=self._server.serve_forever, args=[0.1], name="services", daemon=True).start()

    def stop(self) -> None:
        """Frees the port."""
        self._server.shutdown()
        self._server.server_close()

    @property
    def has_printed_all(self) -> bool:
        """Whether go_on has printed an outcome of each notable service."""
        return len(self._outcomes) == len(_SHOWN)

    def go_on(self, leader: int | None) -> None:
        """Print the first outcome of the notable services, and each change. Call it about once a second."""
        member = next((each for each in self._settings.cluster.nodes if each.id == leader), None)
        if member is None:
            return
        with suppress(LinkLost), Link(client_address(member), 1.0, self._settings.security) as link:
            infos = link.ask_all([info_command(service.id) for service in _SHOWN])
            for service, info in zip(_SHOWN, infos, strict=True):
                if error_text(info):
                    continue
                turn = last_turn(decode_info(info), closed_after=self._began_ms)
                if turn and turn.own and turn.outcome != self._outcomes.get(service):
                    self._outcomes[service] = turn.outcome
                    self._say(f"{service.name}: {turn.description}")


def last_turn(info: FollowerInfo, closed_after: float) -> DemoTurn | None:
    """Return a service's latest turn, if it has closed after a moment."""
    if not info.why:
        return None
    latest = info.outcomes[0]
    if latest.closed_at <= closed_after:
        return None

    codes = [finding.code for finding in info.seen]
    tested = [code for code in codes if code in _TESTED]
    is_split = info.why.endswith(NO_MAJORITY) and 2 * len(tested) > len(codes) and "busy" not in codes

    description = "up" if latest.outcome == TurnOutcome.HIT else latest.outcome
    if latest.delta:
        description += f", {latest.delta:+} points"
    description += f" ({info.why.removeprefix('excused: ')})"
    is_own = latest.outcome != TurnOutcome.EXCUSED or is_split or not codes
    return DemoTurn(latest.outcome, description, own=is_own)

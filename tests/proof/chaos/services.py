"""Real services for the nodes to probe: two that are up, two that are down and one that flaps."""

from __future__ import annotations

import contextlib
import select
import socket
import threading
import time
from collections.abc import Mapping
from typing import Any

from tests.support.services import WELL, page

UP, DOWN, FLAPPING = ("web", "port"), ("closed", "sick"), "flapping"
FLAP_S = 3.0
STALL_S = 0.1  # a probe times out after 0.35 s
TURNS_OF_A_STALL_S = 3.0  # a failed probe counts for its whole turn


class Services(threading.Thread):
    """Serves all services on one address until `stopped` is set.

    stalls: each span, in seconds, in which a busy machine kept this thread from responding."""

    def __init__(self, host: str, stopped: threading.Event) -> None:
        super().__init__(name="services", daemon=True)
        self._stopped = stopped
        self._listener = socket.create_server((host, 0), backlog=512)
        self._closed = socket.socket()  # bound, so that nobody else listens there
        self._closed.bind((host, 0))
        self.stalls: list[float] = []
        address = f"{host}:{self._listener.getsockname()[1]}"
        self.urls = {name: f"http://{address}/{name}" for name in ("web", "sick", FLAPPING)}
        self.urls |= {"port": f"tcp://{address}", "closed": f"tcp://{host}:{self._closed.getsockname()[1]}"}

    def run(self) -> None:
        """Answer requests, and measure the time between two passes."""
        accepted: dict[socket.socket, float] = {}
        with self._listener, self._closed:
            now = time.monotonic()
            while not self._stopped.is_set():
                ready = select.select([self._listener, *accepted], [], [], STALL_S / 4)[0]
                before, now = now, time.monotonic()
                if now - before > STALL_S:
                    self.stalls.append(now - before)
                for sock, since in list(accepted.items()):
                    if sock in ready or now - since > 10:
                        del accepted[sock]
                        _answer(sock)
                if self._listener in ready:
                    accepted[self._listener.accept()[0]] = now
        for sock in accepted:
            sock.close()


def _answer(sock: socket.socket) -> None:
    with sock, contextlib.suppress(OSError):
        if request := sock.recv(65536, socket.MSG_DONTWAIT):
            flaps_down = b" /flapping " in request and time.monotonic() // FLAP_S % 2
            sock.sendall(page(status=503) if flaps_down or b" /sick " in request else WELL)


def check_services(infos: Mapping[str, Mapping[str, Any]], stalls: list[float]) -> list[str]:
    """Return what is wrong with the services' FOLLOWER INFO. The cluster's faults are nobody's downtime.

    The kernel answers for `port`, so only `web` may suffer from the stalls of the serving thread."""
    excusable_s = {"web": sum(stalls) + TURNS_OF_A_STALL_S * len(stalls), "port": 0.0}
    wrong = [
        f"{name} always worked, but has downtime or penalties: {infos[name]}"
        for name in UP
        if float(infos[name]["down_s"]) > excusable_s[name]
        or (infos[name]["penalties"] and not excusable_s[name])
    ]
    wrong += [
        f"{name} never worked, but has uptime or rewards: {infos[name]}"
        for name in DOWN
        if float(infos[name]["up_s"]) or infos[name]["earned"]
    ]
    return wrong


def unmeasured(infos: Mapping[str, Mapping[str, Any]]) -> list[str]:
    """Return the services whose uptime or downtime the cluster has not noticed yet."""
    wanted = [(name, "up_s") for name in (*UP, FLAPPING)] + [(name, "down_s") for name in (*DOWN, FLAPPING)]
    return [f"{name} has no {field}" for name, field in wanted if not float(infos[name][field])]

"""The notifier as a child of a node (server/notifier.py). Its standard input is a socket to that node."""

from __future__ import annotations

import signal
import socket
import sys
import threading
import time
from contextlib import closing
from typing import Any

import msgspec

from super_node.notify.addresses import Addresses
from super_node.notify.marks import Marks
from super_node.notify.service import NotifierService
from super_node.operations.notifications import Answer, Ask, LogLine, NodeView, Poll
from super_node.raft.system.sockets import end_with_parent, give_way
from super_node.runtime.asking import ClusterError
from super_node.runtime.threads import run_program

POLL_S = 2.0


class _Parent:
    """The connection to the node."""

    def __init__(self) -> None:
        self._socket = socket.socket(fileno=0)
        self._replies = self._socket.makefile("rb")

    def request[Reply](self, request: Ask | LogLine | Poll, kind: type[Reply]) -> Reply:
        self._socket.sendall(msgspec.json.encode(request) + b"\n")
        return msgspec.json.decode(self._replies.readline(), type=kind)

    def ask(self, *command: str) -> Any:
        answer = self.request(Ask(command), Answer)
        if answer.error is not None:
            raise ClusterError(answer.error)
        return answer.reply

    def log(self, line: str) -> None:
        self.request(LogLine(line), Answer)


def main() -> int:
    """Send notifications until SIGTERM, or until this notifier has nothing left to do."""
    parent_pid, run, alert_after_s = sys.argv[1:]
    end_with_parent(int(parent_pid), signal.SIGKILL)
    give_way(0)
    ending = threading.Event()
    signal.signal(signal.SIGTERM, lambda *_: ending.set())
    node, no_file, poll_at = _Parent(), Addresses(), 0.0
    marks = Marks(node, time.monotonic, run)
    with closing(NotifierService(marks, float(alert_after_s), node.log)) as service:
        notifier = service.notifier
        notifier.health.is_embedded = notifier.health.follows_settings = True
        while not ending.is_set():
            if time.monotonic() >= poll_at:
                view, poll_at = node.request(Poll(), NodeView), time.monotonic() + POLL_S
                # A new child would not know of the failure, and would take the lease before an alert is due.
                if not view.is_enabled or not (view.is_needed or notifier.has_work or notifier.is_failing):
                    break
                service.configure(view.setup, no_file)
                service.observe(view.problems)
            notifier.step()
            notifier.pause()
        notifier.finish()
    return 0


if __name__ == "__main__":
    sys.exit(run_program(main))

"""The node's side of the tests: a thread that starts the child (checks/child.py), feeds it and reads it."""

from __future__ import annotations

import logging
import math
import os
import select
import socket
import ssl
import subprocess
import sys
import time
from collections import deque
from collections.abc import Callable, Iterator
from concurrent.futures import Future
from contextlib import ExitStack, suppress
from pathlib import Path
from weakref import WeakValueDictionary

import msgspec

from super_node.checks.host_names import ascii_host
from super_node.checks.rounds import (
    LENGTH,
    MOST_TRIALS,
    Order,
    Round,
    RoundReport,
    Setup,
    Trial,
    Tried,
    back_by_s,
    framed,
)
from super_node.commands import RefusedError
from super_node.ledger.measurement.check_parser import parse_check
from super_node.raft.security.pem import UnfitFileError, read_der
from super_node.raft.settings import ConfigError
from super_node.raft.system.quiet_log import QuietLog
from super_node.raft.system.sockets import Poller, send_waiting
from super_node.settings import CheckSettings

log = logging.getLogger(__name__)

COMMAND = (sys.executable, "-P", "-m", "super_node.checks.child")
PATIENCE_S = 5.0  # a child hangs if it has not ended its round so long after back_by_s
START_S = 30.0  # and none hangs before it is so old
MOST_FOUND = 1000  # reports that the worker has not taken
_LAST_WORDS = 500  # bytes of the child's standard error
# All that the child gets of the environment: what Python, OpenSSL and the resolver go by.
_INHERITED = (
    *("PYTHONHOME", "PYTHONDONTWRITEBYTECODE", "PYTHONPYCACHEPREFIX", "LD_LIBRARY_PATH"),
    *("SSL_CERT_FILE", "SSL_CERT_DIR", "OPENSSL_CONF", "LOCALDOMAIN", "RES_OPTIONS"),
)
# By default the resolver asks the second name server after 5 seconds, which is a probe's whole timeout.
_RESOLVER = "timeout:1 attempts:4"
_decode = msgspec.msgpack.Decoder(RoundReport | Tried).decode


class ChildTester:
    """The Tester of a real node. wake: wakes the worker. directory: see Setup.

    Raises UnfitFileError for checks.ca, and ConfigError for checks.reference."""

    def __init__(
        self, settings: CheckSettings, wake: Callable[[], None], node: int = 0, directory: str = ""
    ) -> None:
        self.found: deque[tuple[int, dict[str, bytes]]] = deque(maxlen=MOST_FOUND)
        _check_references(settings.reference)
        self._setup = Setup(settings, read_ca(settings.ca), node, directory)
        self._wake = wake
        self._orders: deque[Order] = deque(maxlen=1)
        self._trials: deque[Trial] = deque(maxlen=MOST_TRIALS)  # not sent yet; older ones have been given up
        self._awaited: WeakValueDictionary[int, Future[Tried]] = WeakValueDictionary()  # by trial
        self._poller = Poller()
        self._stopping = False
        self._child: _Child | None = None
        self._notes = QuietLog(log, interval_s=600, capacity=32)
        self._losses = QuietLog(log)

    def begin(self, tests: Round) -> None:
        """See Tester. Any thread."""
        self._orders.append(Order(tests, time.monotonic() - tests.passed_ms / 1000))
        self._poller.wake()

    def probe_now(self, trial: Trial) -> Future[Tried]:
        """See Tester. Any thread."""
        future = self._awaited[trial.number] = Future[Tried]()
        self._trials.append(trial)
        self._poller.wake()
        return future

    def stop(self) -> None:
        """Makes run() end the child and return. Any thread."""
        self._stopping = True
        self._poller.wake()

    def close(self) -> None:
        """After run(), or without it."""
        self._poller.close()

    def run(self) -> None:
        """The thread's body. The kernel ends the child with this thread."""
        try:
            while not self._stopping:
                due = self._child.hangs_at if self._child else math.inf
                self._poller.wait(-1 if due == math.inf else max(due - time.monotonic(), 0))
                try:
                    self._serve()
                except (OSError, msgspec.DecodeError) as error:
                    self._lose(error)
        finally:
            if self._child is not None:
                self._child.end()

    def _serve(self) -> None:
        if self._child is None:
            if not self._orders and not self._trials:
                return
            self._child = _Child(self._setup, self._poller)
        child = self._child
        for message in child.read():
            self._take(message)
        if time.monotonic() >= child.hangs_at:
            raise TimeoutError("it hangs")
        if child.flush() and self._orders:
            child.send(self._orders.pop())
        while self._trials and child.flush():
            child.send_trial(self._trials.popleft())

    def _take(self, message: RoundReport | Tried) -> None:
        if isinstance(message, Tried):
            if (future := self._awaited.pop(message.number, None)) is not None:
                future.set_result(message)
                self._wake()
            return
        for cause, text in message.notes.items():
            self._notes.warning(cause, "checks", text)
        if message.findings:
            self.found.append((message.interval, message.findings))
            self._wake()

    def _lose(self, error: Exception) -> None:
        child, self._child = self._child, None
        what = f"cannot be started: {error}" if child is None else f"is lost: {error}, {child.end()}"
        text = f"the process that probes services {what}. This node probes again in the next interval"
        self._losses.warning("lost", "checks", text)
        if child is None:
            self._orders.clear()
            self._trials.clear()
        elif self._orders:  # that interval has begun
            self._poller.wake()


class _Child:
    """One process. Its standard input is a socket for both directions. All but end() raise OSError."""

    def __init__(self, setup: Setup, poller: Poller) -> None:
        environment = {name: os.environ[name] for name in _INHERITED if name in os.environ}
        environment["RES_OPTIONS"] = f"{_RESOLVER} {environment.get('RES_OPTIONS', '')}".strip()
        environment.setdefault("OPENSSL_CONF", os.devnull)  # so that all nodes accept the same TLS
        environment["PYTHONPATH"] = os.pathsep.join(sys.path)
        with ExitStack() as ours, ExitStack() as theirs:
            self._socket, stdin = _pair(ours, theirs, poller, select.EPOLLIN | select.EPOLLOUT)
            self._errors, stderr = _pair(ours, theirs, poller, select.EPOLLIN)
            self._process = subprocess.Popen(
                [*COMMAND, str(os.getpid())],
                stdin=stdin,
                stdout=stderr,
                stderr=stderr,
                env=environment,
                process_group=0,  # Ctrl-C is for the node
            )
            self._sockets = ours.pop_all()
        self.hangs_at = math.inf
        self._started_by = time.monotonic() + START_S
        self._newest = (0, 0.0)  # the interval that was sent last, and when to give up waiting for its end
        self._unsent, self._unread, self._said = bytearray(framed(setup)), bytearray(), b""

    def flush(self) -> bool:
        """Whether the socket has taken all that was sent."""
        send_waiting(self._socket, self._unsent)
        return not self._unsent

    def send(self, order: Order) -> None:
        over = max(order.opened + back_by_s(order.tests.length_ms / 1000), time.monotonic()) + PATIENCE_S
        self._newest = order.tests.interval, over
        self.hangs_at = min(self.hangs_at, max(over, self._started_by))
        self._unsent += framed(order)
        self.flush()

    def send_trial(self, trial: Trial) -> None:
        self._unsent += framed(trial)
        self.flush()

    def read(self) -> Iterator[RoundReport | Tried]:
        self._listen()
        ended = _read_all(self._socket, self._unread)
        while len(self._unread) >= LENGTH.size:
            end = LENGTH.size + LENGTH.unpack_from(self._unread)[0]
            if len(self._unread) < end:
                break
            report = _decode(self._unread[LENGTH.size : end])
            del self._unread[:end]
            if isinstance(report, RoundReport):
                interval, over = self._newest
                self._started_by = 0.0
                self.hangs_at = math.inf if report.last and report.interval == interval else over
            yield report
        if ended:
            raise ConnectionError("it has ended")

    def _listen(self) -> None:
        said = bytearray(self._said)
        _read_all(self._errors, said)
        self._said = bytes(said[-_LAST_WORDS:])

    def end(self) -> str:
        """Kills it if need be. Returns its exit code and last line, for the log."""
        self._process.kill()
        with suppress(subprocess.TimeoutExpired):
            self._process.wait(1)
        self._listen()
        self._sockets.close()
        last_line = self._said.decode(errors="replace").strip().rpartition("\n")[2]
        return f"exit code {self._process.returncode}" + (f" after {last_line!r}" if last_line else "")


def _pair(ours: ExitStack, theirs: ExitStack, poller: Poller, events: int) -> tuple[socket.socket, int]:
    """Our end, which wakes the poller, and the child's."""
    near, far = socket.socketpair()
    ours.enter_context(near).setblocking(False)
    theirs.enter_context(far)
    poller.epoll.register(near, events | select.EPOLLET)
    ours.callback(poller.epoll.unregister, near)  # closing is not enough while a forked child has a copy
    return near, far.fileno()


def _read_all(sock: socket.socket, into: bytearray) -> bool:
    """Whether the stream has ended."""
    try:
        while piece := sock.recv(1 << 16):
            into += piece
    except OSError as error:
        return not isinstance(error, BlockingIOError)
    return True


def _check_references(urls: tuple[str, ...]) -> None:
    for position, url in enumerate(urls):
        try:
            ascii_host(parse_check(url.encode(errors="replace"), []).target.host)
        except (RefusedError, ValueError) as error:
            raise ConfigError(f"checks.reference[{position}]", str(error).removeprefix("ERR ")) from None


def read_ca(file: str | None) -> str:
    """Return the certificates of checks.ca as PEM. Raises UnfitFileError."""
    if not file:
        return ""
    try:
        certificates = read_der(Path(file))
    except OSError as error:
        raise UnfitFileError(f"checks.ca must be a PEM file with certificates, or null: {error}") from None
    return "".join(map(ssl.DER_cert_to_PEM_cert, certificates))

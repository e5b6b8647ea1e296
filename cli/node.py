"""`super-node --id N`: one node, from reading its settings to its exit code."""

from __future__ import annotations

import argparse
import errno
import gc
import logging
import os
import signal
import sys
import threading
import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from datetime import UTC, datetime
from ipaddress import ip_address
from pathlib import Path
from types import FrameType
from typing import Protocol, TextIO

import msgspec

from cli.options import command_line
from database.client import DatabaseConfigError, check_uri
from raft.storage.errors import DamageError
from runtime.program import VERSION, how_it_runs, own_module
from runtime.rules import OtherReleaseError
from runtime.sockets import end_with_parent, try_port
from security.pem import UnfitFileError
from security.quiet_log import QuietLog
from security.users import UsersError
from settings import ConfigError, Settings, load_settings, meant_path

# A full collection looks at every object of the state, and holds up all threads. The state has no cycles;
# those that come up are young, and found by the smaller ones.
COLLECTOR = (10_000, 5, 5_000)
REFRESH_S = 60.0  # how often a node looks for a renewed certificate
STOP_LIMIT_S = 20.0  # a node that has not stopped by then is ended: never a zombie
log = logging.getLogger("super_node")


class Node(Protocol):
    """What running a node needs of RaftNode."""

    @property
    def exit_code(self) -> int: ...
    def start(self) -> None: ...
    def refresh(self) -> None: ...
    def reload(self) -> None: ...
    def stop(self) -> None: ...
    def wait(self, timeout: float) -> bool: ...


def run(options: argparse.Namespace) -> int:
    """Runs node --id until SIGTERM, SIGINT or a fatal fault; the exit code: 0, 1 after a fault, 2 if another
    release wrote the data.

    Raises ConfigError for settings that cannot be used, an id that is not among the nodes and, at a node's
    first start, an address that it cannot listen on or data that lies elsewhere. Main thread only.
    """
    node_id, source = options.id, str(options.config)
    settings = load_settings(options.config)
    settings.member(node_id, source)
    try:
        check_uri(settings.database.uri)
    except DatabaseConfigError as error:
        variable = "SUPER_NODE_DATABASE__URI"
        given_by = f"environment variable {variable}" if variable in os.environ else source
        raise ConfigError("", str(error), given_by) from None
    check_data_dir(settings, node_id, options.config)
    if not os.access(settings.storage.node_dir(node_id), os.F_OK):  # its first start
        check_address(settings, node_id, source)
    configure_logging(settings.logging.level, settings.logging.format, f"node-{node_id}")
    log.info("super node %s, %s", VERSION, how_it_runs())
    gc.set_threshold(*COLLECTOR)
    signals = NodeSignals()
    if options.die_with_parent is not None:
        end_with_parent(options.die_with_parent, signal.SIGTERM)
    if not wait_for_own_name(settings.cluster.listen or settings.member(node_id).host, signals):
        return 0
    replace = command_line(options.config, "replace", "--id", str(node_id))
    return supervise(_new_node(node_id, settings, source), signals, replace)


def check_data_dir(settings: Settings, node_id: int, config: Path) -> None:
    """Raises ConfigError if the node would begin empty, while it has data where data_dir may be meant too."""
    directory = settings.storage.node_dir(node_id)
    if _has_files(directory):
        return
    named = (directory, Path(meant_path(settings.storage.data_dir), directory.name))
    for base in (Path(), config.parent, config.resolve().parent):
        for other in ((base / name).absolute() for name in named):
            if _has_files(other):
                raise ConfigError(
                    "storage.data_dir",
                    f"node {node_id} would begin empty in {directory.absolute()}, while it has data in "
                    f"{other}. Write data_dir: {other.parent} to go on with that data, or "
                    f"data_dir: {directory.absolute().parent} to begin anew",
                    str(config),
                )


def _has_files(directory: Path) -> bool:
    try:
        return any(directory.iterdir())
    except OSError as error:  # a failing disk may well have some
        return not isinstance(error, FileNotFoundError | NotADirectoryError | PermissionError)


def check_address(settings: Settings, node_id: int, source: str) -> None:
    """Try whether the node can listen where its settings say, before it writes anything. Raises ConfigError
    naming source and the key."""
    member = settings.member(node_id)
    place = f"cluster.nodes[{settings.cluster.nodes.index(member)}]"
    listen_on = settings.cluster.listen or member.host
    host_key = "cluster.listen" if settings.cluster.listen else f"{place}.host"
    for name in ("raft_port", "client_port", "http_port"):
        port: int = getattr(member, name)
        try:
            try_port(listen_on, port)
        except OSError as error:
            wrong, wants = host_key, "an address of this machine"
            if error.errno in (errno.EADDRINUSE, errno.EACCES):
                wrong, wants = f"{place}.{name}", "a port that this node can listen on"
            problem = f"wants {wants}, got {listen_on}:{port}: {error.strerror or error}"
            raise ConfigError(wrong, problem, source) from None


def wait_for_own_name(host: str, signals: StopSignal) -> bool:
    """Wait until the name leads to this machine: DNS may be slower than the node. False: a signal came."""
    with suppress(ValueError):
        ip_address(host)
        return True
    quiet_log = QuietLog(log)
    while True:
        try:
            try_port(host, 0)
            return True
        except OSError as error:
            text = f"waiting until this name leads to this machine ({error.strerror or error}). If it never"
            quiet_log.warning("name", host, f"{text} will, correct it in config.yaml and restart the node")
        if signals.wait(1.0):
            return False


def _new_node(node_id: int, settings: Settings, source: str) -> Node:
    """Raises ConfigError."""
    from raft.node import RaftNode

    try:
        return RaftNode(node_id, settings=settings)
    except ValueError as error:  # of the users file: it names the line
        problems = error.problems if isinstance(error, UsersError) else [str(error)]
        errors = [ConfigError("security.users_file", problem, source) for problem in problems]
        raise ConfigError.of_all(errors) from None


def supervise(node: Node, signals: NodeSignals, replace: str) -> int:
    """Starts the node, waits for its end or a signal, stops it; the exit code. SIGHUP has it reload.

    replace: what to type if its data is damaged."""
    end_with_any_thread()
    try:
        node.start()
    except Exception as error:
        what = f"{error or type(error).__name__}"
        if isinstance(error, DamageError):
            what += f". Check the disk, then type `{replace}`: the other nodes give this one everything again"
        log.critical("cannot start: %s", what, exc_info=_unexpected(error))
        _stop(node)
        return 2 if isinstance(error, OtherReleaseError | UnfitFileError) else 1
    gc.freeze()  # else a small collection looks at the whole register once
    refresh_at = time.monotonic() + REFRESH_S
    while not signals.requested and not node.wait(0.2):
        if signals.take_hangup():
            log.info("SIGHUP: reading certificates and users again")
            node.reload()
        elif time.monotonic() >= refresh_at:
            refresh_at = time.monotonic() + REFRESH_S
            node.refresh()
    if not signals.requested:
        log.critical("stopped by a fatal fault")
        _stop(node)
        return node.exit_code or 1
    log.info("stopping")
    if not _stop(node):
        return 1
    log.info("stopped")
    return node.exit_code


def _stop(node: Node) -> bool:
    """Stops the node within STOP_LIMIT_S; False when stop() itself failed."""
    try:
        with ended_after(STOP_LIMIT_S):
            node.stop()
    except Exception:
        log.critical("stopping failed", exc_info=True)
        return False
    return True


def _unexpected(error: Exception) -> bool:
    """Whether a failed start deserves a traceback: an OSError (port taken, no right) or an error of ours says
    all there is to say in its text."""
    ours = type(error).__module__.startswith(own_module("raft."))
    return not (ours or isinstance(error, (OSError, OtherReleaseError)))


def configure_logging(level: str, style: str, name: str, stream: TextIO | None = None) -> None:
    """Sends all logging of this process to `stream` (default: standard error), replacing earlier handlers.

    level: DEBUG, INFO, WARNING or ERROR; style: "text" or "json"; name: who is speaking ("node-1").
    Call it in the main thread, before others begin.
    """
    handler = logging.StreamHandler(stream or sys.stderr)
    handler.setFormatter(JsonFormatter(name) if style == "json" else TextFormatter(name))
    root = logging.getLogger()
    root.handlers[:] = [handler]
    root.setLevel(level)
    logging.captureWarnings(True)
    for chatty in ("pymongo", "redis", "asyncio"):  # at DEBUG they tell of every packet
        logging.getLogger(chatty).setLevel(max(root.level, logging.WARNING))


def _time(record: logging.LogRecord) -> str:
    moment = datetime.fromtimestamp(record.created, UTC)
    return moment.strftime("%Y-%m-%dT%H:%M:%S.") + f"{moment.microsecond // 1000:03d}Z"


class TextFormatter(logging.Formatter):
    """`time LEVEL node thread: message`; a traceback follows on lines of its own."""

    def __init__(self, name: str) -> None:
        super().__init__()
        self._name = name

    def format(self, record: logging.LogRecord) -> str:
        # What others sent may be part of a message: it must not be able to forge a line of the log.
        message = "".join(
            c if c.isprintable() else c.encode("unicode_escape").decode() for c in record.getMessage()
        )
        line = f"{_time(record)} {record.levelname:<7} {self._name} {record.threadName}: {message}"
        if record.exc_info:
            line += "\n" + self.formatException(record.exc_info)
        return line


class JsonFormatter(logging.Formatter):
    """{"time", "level", "node", "thread", "message"} and, with a traceback, "exception"."""

    def __init__(self, name: str) -> None:
        super().__init__()
        self._name = name

    def format(self, record: logging.LogRecord) -> str:
        fields = {
            "time": _time(record),
            "level": record.levelname,
            "node": self._name,
            "thread": record.threadName,
            "message": record.getMessage(),
        }
        if record.exc_info:
            fields["exception"] = self.formatException(record.exc_info)
        return msgspec.json.encode(fields).decode()


class StopSignal:
    """SIGTERM and SIGINT (and `also`) as an event: `requested` tells whether one came.

    Build it in the main thread. A signal in `also` stays ignored where it is ignored, as nohup does SIGHUP.

    The handler only sets a flag. A threading.Event has a lock, which the interrupted code may hold.
    """

    def __init__(self, also: Sequence[signal.Signals] = ()) -> None:
        self.requested = False
        wanted = [number for number in also if signal.getsignal(number) is not signal.SIG_IGN]
        for number in (signal.SIGTERM, signal.SIGINT, *wanted):
            signal.signal(number, self._handle)

    def _handle(self, _number: int, _frame: FrameType | None) -> None:
        self.requested = True

    def wait(self, timeout_s: float) -> bool:
        """Waits up to timeout_s for a signal; whether one came."""
        deadline = time.monotonic() + timeout_s
        while not self.requested and (left_s := deadline - time.monotonic()) > 0:
            time.sleep(min(left_s, 0.05))
        return self.requested


class NodeSignals(StopSignal):
    """StopSignal that also notes SIGHUP, which ends no node."""

    def __init__(self) -> None:
        super().__init__()
        self._hung_up = False
        signal.signal(signal.SIGHUP, self._note_hangup)

    def _note_hangup(self, _number: int, _frame: FrameType | None) -> None:
        self._hung_up = True

    def take_hangup(self) -> bool:
        """Whether SIGHUP came since the last call."""
        came, self._hung_up = self._hung_up, False
        return came


def end_with_any_thread() -> None:
    """From now on an exception that ends any thread ends the process with exit 1: half a program is worse."""

    def hook(args: threading.ExceptHookArgs) -> None:
        name = args.thread.name if args.thread else "?"
        error = args.exc_value or args.exc_type()
        log.critical("thread %s died", name, exc_info=(args.exc_type, error, args.exc_traceback))
        sys.stderr.flush()
        os._exit(1)

    threading.excepthook = hook


@contextmanager
def ended_after(seconds: float) -> Iterator[None]:
    """Ends the process with exit 1 if the block takes longer."""

    def give_up() -> None:
        log.critical("stopping took longer than %g s: ending now", seconds)
        os._exit(1)

    timer = threading.Timer(seconds, give_up)
    timer.daemon = True
    timer.start()
    try:
        yield
    finally:
        timer.cancel()

"""Runs a node in a process that exists for it, from its start to the exit code.

`super-raft serve` and the super node program both use this module."""

from __future__ import annotations

import faulthandler
import logging
import warnings
from collections.abc import Callable
from contextlib import suppress
from queue import Empty
from threading import Thread
from typing import Protocol

from ..security.pem import UnfitFileError
from ..storage.errors import DamageError
from ..system.collector import Collector, postpone_full_collections
from ..system.heap import share_one_heap
from ..version import OtherReleaseError
from .process import StopSignal, end_with_any_thread, ended_after

log = logging.getLogger(__name__)

STOP_LIMIT_S = 20.0  # the process exits if its node has not stopped by then
_STDERR_FD = 2
_LIBRARY = __name__.removesuffix("cli.supervisor")  # the prefix of this library's modules


class RunnableNode(Protocol):
    """The part of RaftNode that run_node uses."""

    @property
    def exit_code(self) -> int: ...
    def start(self) -> None: ...
    def stop(self) -> None: ...
    def wait(self, timeout: float | None) -> bool: ...


def prepare_process() -> None:
    """Change the settings of the whole process for a node. Call it before any other thread starts."""
    faulthandler.enable(_STDERR_FD)  # a read error in a mapped file is a SIGBUS, which would leave no trace
    postpone_full_collections()
    share_one_heap()
    # Python warns of every fork beside other threads. raft/worker/child.py has the rules that make it safe.
    warnings.filterwarnings("ignore", ".*use of fork", DeprecationWarning, _LIBRARY)


def run_node(
    node: RunnableNode,
    signals: StopSignal,
    if_damaged: str,
    each_second: Callable[[Collector], None] = Collector.collect_if_due,
) -> int:
    """Start the node, wait for its end or a signal, and stop it. Main thread only.

    Return the exit code: 0 after a signal, 1 after a failure, and 2 if a restart cannot help. `if_damaged`
    says how to replace the node's data. `each_second` is also called after each signal."""
    end_with_any_thread()
    try:
        try:
            node.start()
        finally:
            signals.interrupts = False
    except KeyboardInterrupt:
        return _stop_on_request(node)
    except Exception as error:
        cause = str(error) or type(error).__name__
        if isinstance(error, DamageError):
            cause += f". Check the disk, then {if_damaged}"
        log.critical("cannot start: %s", cause, exc_info=_is_unexpected(error))
        _stop(node)
        return 2 if isinstance(error, OtherReleaseError | UnfitFileError) else 1

    collector = Collector()
    Thread(target=lambda: signals.wakes.put(node.wait(None)), name="end-watch", daemon=True).start()
    while not signals.requested and not node.wait(0):
        with suppress(Empty):
            signals.wakes.get(timeout=1.0)
        each_second(collector)
    if signals.requested:
        return _stop_on_request(node)

    log.critical("stopped by a fatal error")
    _stop(node)
    return node.exit_code or 1


def _stop_on_request(node: RunnableNode) -> int:
    log.info("stopping")
    if not _stop(node):
        return 1
    log.info("stopped")
    return node.exit_code


def _stop(node: RunnableNode) -> bool:
    """Stop the node within STOP_LIMIT_S. Return False if stop() has failed."""
    try:
        with ended_after(STOP_LIMIT_S):
            node.stop()
    except Exception:
        log.critical("stopping failed", exc_info=True)
        return False
    return True


def _is_unexpected(error: Exception) -> bool:
    """Return whether a failed start needs a traceback. Our errors and an OSError explain themselves."""
    return not (type(error).__module__.startswith(_LIBRARY) or isinstance(error, OSError | OtherReleaseError))

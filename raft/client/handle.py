"""RaftClient: the handle through which any process calls a cluster that replicates a StateMachine.

A call is encoded as on a node (raft/calls/calls.py). The client's own thread (connections.py) passes it to
the dispatcher (dispatcher.py), which sends it to the leader, and again after a failover.
"""

from __future__ import annotations

import weakref
from collections.abc import Callable
from os import getpid
from typing import Any, Self

from ..calls.calls import Calls
from ..calls.future import CallFuture
from ..calls.requests import REMOVE, TRANSFER
from ..settings import Settings
from ..settings.loading import given_or_default
from ..state_machine import Machine, StateMachine
from ..system.forks import no_fork
from ..system.hosts import is_in_gevent_pool, is_uwsgi_parent
from ..values.codec import Codec
from ..version import PACKAGE
from .connections import Connections
from .greeting import client_certificates


class RaftClient[Command = Any, Question = Any, Result = Any, Answer = Any]:
    """A caller that is no member of the cluster. It has the calls, errors and guarantees of a RaftNode.

    `settings` defaults to config.yaml in the working directory. The client uses `cluster`, `security` and
    `limits`. `machine` is the class of the nodes' StateMachine. Without it, all values are plain data, and
    the machine's `errors` arrive as CommandError. Raises ConfigError if its certificate is unusable.

    The client connects on first use, and again in a forked child. It finds the leader, and follows changes of
    the members. Any thread may call it. A thread of the client completes the futures and runs their
    callbacks, so a callback must return quickly. A `with` statement closes the client at its end.
    """

    def __init__(
        self,
        *,
        settings: Settings | None = None,
        machine: type[Machine[Command, Question, Result, Answer]] | None = None,
    ) -> None:
        _check_machine(machine)
        self._settings = given_or_default(settings)
        self._certificates = client_certificates(self._settings)
        self._codec = Codec(machine)
        self._connections: Connections | None = None
        self._is_closed = False

    def propose(self, command: Command, *, timeout: float = 5.0) -> CallFuture[Result]:
        """Have every node apply the command once, and return a future of the result: see RaftNode.propose."""
        return self._call(Calls.propose, command, timeout)

    def query(self, question: Question, *, timeout: float = 5.0) -> CallFuture[Answer]:
        """Return a future of the machine's result, which may have up to 8 MiB: see RaftNode.query."""
        return self._call(Calls.query, question, timeout)

    def watch(self, question: Question, *, seen: object, timeout: float = 60.0) -> CallFuture[Answer]:
        """Return a future that ends once the query's result differs from `seen`: see RaftNode.watch."""
        if self._connections is None and is_uwsgi_parent():
            raise RuntimeError(
                "uWSGI forks its workers from this process, and they would not get the watch's result: "
                "watch in each worker, from a `postfork` function or with --lazy-apps"
            )
        return self._call(Calls.watch, question, seen, timeout)

    def add_member(
        self, node_id: int, host: str, raft_port: int, *, timeout: float = 5.0
    ) -> CallFuture[None]:
        """Add a node: see RaftNode.add_member."""
        return self._call(Calls.add_member, node_id, host, raft_port, timeout)

    def remove_member(self, node_id: int, *, timeout: float = 5.0) -> CallFuture[None]:
        """Remove a node: see RaftNode.remove_member."""
        return self._call(Calls.ask_leader, REMOVE, node_id, timeout)

    def transfer_leadership(self, node_id: int | None = None, *, timeout: float = 5.0) -> CallFuture[None]:
        """Move the leadership: see RaftNode.transfer_leadership."""
        return self._call(Calls.ask_leader, TRANSFER, node_id, timeout)

    def close(self) -> None:
        """End all futures, and disconnect. Pending calls other than watches get up to 2 seconds to finish.

        Later calls end with NotAppliedError. Idempotent. A forked child closes only its own copy."""
        with no_fork:
            self._is_closed = True
            connections = self._connections
        if connections is not None:
            connections.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_exception: object) -> None:
        self.close()

    def _call(self, method: Callable[..., CallFuture[Any]], *arguments: object) -> CallFuture[Any]:
        connections = self._connections
        if connections is None or connections.pid != getpid():
            if (is_uwsgi_parent() or is_in_gevent_pool()) and not self._is_closed:
                return self._call_and_disconnect(method, *arguments)
            connections = self._connect()
        return method(connections.calls, *arguments)

    def _connect(self) -> Connections:
        """Start this process' connections. The lock is one that no forked child finds locked."""
        with no_fork:
            if self._connections is None or self._connections.pid != getpid():
                # Assigned before start(), during which gevent runs greenlets that the lock may not exclude.
                self._connections = Connections(self._settings, self._certificates, self._codec)
                if self._is_closed:
                    self._connections.close()
                else:
                    self._start(self._connections)
            return self._connections

    def _start(self, connections: Connections) -> None:
        try:
            connections.start()
        except RuntimeError:  # no thread can be started now, so the next call tries again
            self._connections = None
            raise
        weakref.finalize(self, connections.end_when_idle).atexit = False

    def _call_and_disconnect(
        self, method: Callable[..., CallFuture[Any]], *arguments: object
    ) -> CallFuture[Any]:
        """Return the call's future once it has ended, because no thread may outlast the call here."""
        connections = Connections(self._settings, self._certificates, self._codec)
        connections.start()
        try:
            future = method(connections.calls, *arguments)
            future.exception()
            return future
        finally:
            connections.close()
            connections.join()


def _check_machine(machine: object) -> None:
    if isinstance(machine, StateMachine):
        raise TypeError(
            f"a client takes the machine's class, not an instance: machine={type(machine).__name__}"
        )
    if machine is not None and not (isinstance(machine, type) and issubclass(machine, StateMachine)):
        raise TypeError(f"machine must be a subclass of {PACKAGE}.StateMachine, got {machine!r}")

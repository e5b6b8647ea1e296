"""The client-handler thread, which does the work that a client can make arbitrarily slow.

The worker, which is the thread that runs the Raft loop, must never wait for such work. So this thread
executes the commands about a connection or about this node, such as HELLO, AUTH, INFO, CLIENT LIST and
SUBSCRIBE. It also owns the subscriptions, and sends published messages to the subscribers.

The worker passes a connection to this thread together with its *batch*, the run of commands that are replied
to together. Connection.deliver returns the connection to the worker.

Commands and events have priority. An *event* is a message that the node itself publishes. The messages that
clients publish, on this node or on another, get a short time slice in each round, which is one call of
Handler.work. A client that publishes faster than its messages can be delivered has to wait.
"""

from __future__ import annotations

import logging
import threading
import time
from collections import deque
from collections.abc import Callable
from contextlib import suppress
from functools import partial

from super_node.clients.connection import MAX_UNREAD_BYTES, Connection, LocalCommands, Raw, ServerState
from super_node.clients.resp import encode_reply
from super_node.clients.transactions import DeferredReply
from super_node.commands import Arguments, Command, Error, Reach, RefusedError, Reply

log = logging.getLogger(__name__)

MAX_EVENTS = 100_000  # the most events that may wait for this thread
_EVENTS_S = 0.005  # the time slice for events in each round
# Each round has two time slices of this length for messages: one to deliver the messages from other nodes,
# and one to execute the PUBLISH commands of this node's clients.
_MESSAGES_S = 0.0005
# This thread sleeps after it has used up a slice for messages, to release the GIL. If it never slept, the
# worker would wait for Python's switch interval of 5 ms to get the GIL back after each system call.
_PAUSE_S = 0.0001
_TOO_MUCH = encode_reply(Error("ERR not carried out: the answers before it are too large"), 2)


class Handler:
    """The client-handler thread, whose body is run(). Any thread may submit work to it or stop it."""

    def __init__(self, server: ServerState) -> None:
        self._server = server
        # This queue needs no limit. A connection has at most one batch in it, and the jobs that end its
        # subscriptions when it closes.
        self._jobs: deque[Callable[[], None]] = deque()
        # An item is a channel and a payload. A full deque silently drops its oldest item. It holds one item
        # more than MAX_EVENTS, so that _deliver_events() can detect an overflow from its length.
        self._events: deque[tuple[bytes, bytes]] = deque(maxlen=MAX_EVENTS + 1)
        self._publishers: deque[_Batch] = deque()  # batches whose next command publishes, served round-robin
        self._mailbox = server.backend.mailbox  # carries messages to and from the other nodes
        self._work = self._mailbox.work  # the threading.Event that wakes this thread
        self._stopping = False

    def finish(self, connection: Connection, replies: list[bytes], local: LocalCommands) -> None:
        """Have this thread finish a batch.

        The thread executes the `local` commands, inserts their replies into `replies`, and delivers them."""
        self._post(partial(self._finish, _Batch(connection, replies, local)))

    def unsubscribe(self, connection: Connection) -> None:
        """End the subscriptions of a closing connection, including any that its batch is about to add."""
        if connection.busy or connection.subscribed:
            self._post(partial(self._server.subscriptions.remove, connection))

    def publish(self, channel: str, payload: str) -> None:
        """Send an event to every subscriber of the channel on this node."""
        name = channel.encode()
        # The node can publish 10,000 events at once, and usually nobody subscribes. Do not queue them then.
        if self._server.subscriptions.may_have_subscriber(name):
            self._events.append((name, payload.encode()))
            self._work.set()

    def end(self) -> None:
        """Make run() return."""
        self._stopping = True
        self._work.set()

    def run(self) -> None:
        while not self._stopping:
            self._work.wait()
            self._work.clear()
            self.work()

    def work(self) -> None:
        """Run one round: execute the waiting jobs, then deliver events and messages for a limited time."""
        for _ in range(len(self._jobs)):
            self._jobs.popleft()()
        if self._events:
            self._deliver_events()

        more_incoming = self._deliver_incoming()
        more_outgoing = self._serve_publishers()
        if more_outgoing or more_incoming:
            self._work.set()
            time.sleep(_PAUSE_S)

    def _post(self, job: Callable[[], None]) -> None:
        self._jobs.append(job)
        self._work.set()

    def _finish(self, batch: _Batch) -> None:
        """Execute the batch's remaining commands and deliver its replies.

        Return early if the next command publishes, because it must wait for a time slice. Also return early
        if the next command is slow, such as ACL LOAD, because it gets its own thread. Once that command has
        run, this method is called again."""
        while batch.local and not batch.connection.closed:
            if batch.publishes:
                self._publishers.append(batch)
                return
            if batch.next_command.slow:
                thread = threading.Thread(
                    target=self._run_slow_command, args=(batch,), name="clients-job", daemon=True
                )
                with suppress(RuntimeError):  # if no thread can be started, this thread executes the command
                    thread.start()
                    return
            batch.step()
        batch.connection.deliver(batch.replies)

    def _run_slow_command(self, batch: _Batch) -> None:
        """Execute one slow command on a thread of its own, so that only its connection has to wait."""
        batch.step()
        self._post(partial(self._finish, batch))

    def _deliver_events(self) -> None:
        server = self._server
        if len(self._events) > MAX_EVENTS:
            # Events have been lost. Disconnect the subscribers, because they would not notice the loss.
            self._events.clear()
            for connection in server.subscriptions.subscribers():
                connection.drop(f"more than {MAX_EVENTS} messages wait to be published")

        deadline = time.monotonic() + _EVENTS_S
        while self._events:
            _, sent_bytes = server.subscriptions.deliver(*self._events.popleft())
            server.meter.bytes_out += sent_bytes
            if time.monotonic() >= deadline:  # 10,000 events may each be compared with 10,000 patterns
                self._work.set()
                return

    def _deliver_incoming(self) -> bool:
        """Deliver other nodes' messages for one time slice. Return whether the slice was used up."""
        server = self._server
        incoming = self._mailbox.incoming
        deadline = time.monotonic() + _MESSAGES_S
        while incoming:
            messages = incoming[0].messages
            if messages:
                _, sent_bytes = server.subscriptions.deliver(*messages.popleft())
                server.meter.bytes_out += sent_bytes
            if not messages:  # this group of messages is done, so the worker can acknowledge it to its sender
                self._mailbox.delivered.append(incoming.popleft())
                server.poller.wake()
            if time.monotonic() >= deadline:
                return True
        return False

    def _serve_publishers(self) -> bool:
        """Publish for one time slice, or until the mailbox is full. Return whether the slice was used up."""
        deadline = time.monotonic() + _MESSAGES_S
        while self._publishers and not self._mailbox.full:
            batch = self._publishers.popleft()
            batch.step()
            self._finish(batch)
            if time.monotonic() >= deadline:
                return True
        return False


class _Batch:
    """A connection's batch while the client-handler thread works on it."""

    def __init__(self, connection: Connection, replies: list[bytes], local: LocalCommands) -> None:
        self.connection = connection
        self.replies = replies
        self.local = deque(local.items())  # the remaining commands, each with the position of its reply
        self.room = MAX_UNREAD_BYTES  # the bytes left for their replies; once used up, commands get an error

    @property
    def next_command(self) -> Command:
        """The description of the command that step() will execute next."""
        _, (command, _) = self.local[0]
        return command

    @property
    def publishes(self) -> bool:
        """Whether the next command publishes a message."""
        return self.next_command.reach is Reach.MESSAGE

    def step(self) -> None:
        """Execute the next command. An exception closes only this connection."""
        position, (command, arguments) = self.local.popleft()
        try:
            reply = execute_locally(self.connection, command, arguments) if self.room > 0 else _TOO_MUCH
            assert isinstance(reply, bytes)  # only EXEC and WATCH defer a reply, and the worker runs them
        except Exception:
            log.exception("%r: closed after an error", self.connection)
            self.connection.drop("its command failed")
            self.local.clear()
        else:
            self.replies.insert(position, reply)
            self.room -= len(reply)


def execute_locally(connection: Connection, command: Command, arguments: Arguments) -> bytes | DeferredReply:
    """Execute a command that needs no Raft log (the kind CONNECTION), and return its encoded reply.

    Return a DeferredReply instead if the reply depends on a request to the state machine."""
    reply: Reply | Raw | DeferredReply
    try:
        reply = command.function(connection, arguments)
    except RefusedError as refused:
        reply = refused.error

    if isinstance(reply, DeferredReply):
        return reply
    return reply.encoded if isinstance(reply, Raw) else encode_reply(reply, connection.protocol)

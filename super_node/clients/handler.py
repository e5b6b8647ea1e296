"""The client-handler thread, which does the work whose duration a client controls.

The worker, which is the thread that runs the Raft loop, must never wait for such work. So this thread
executes the commands about a connection or about this node, such as HELLO, AUTH, INFO, CLIENT LIST and
SUBSCRIBE. It also owns the subscriptions, and sends published messages to the subscribers.

The worker passes a connection to this thread together with the batch in progress. Connection.deliver returns
the connection to the worker.

Commands and events have priority. An *event* is a message that the node itself publishes. The messages that
clients publish, on this node or on another, get a short time slice in each round. A client that publishes
faster than its messages can be delivered has to wait.
"""

from __future__ import annotations

import logging
import threading
import time
from collections import deque
from collections.abc import Callable
from contextlib import suppress
from functools import partial

from super_node.clients.connection import MAX_ANSWER_BYTES, Connection, LocalCommands, Raw, ServerState
from super_node.clients.resp import encode_reply
from super_node.clients.transactions import AskWorker
from super_node.commands import Arguments, Command, Error, Reach, RefusedError, Reply

log = logging.getLogger(__name__)

MAX_NEWS = 100_000  # of the program's own messages that wait for this thread
_NEWS_S = 0.005  # how long it delivers them before commands come between
_MESSAGES_S = 0.0005  # the same for the other nodes' messages, and again for this node's publishers
_PAUSE_S = 0.0001  # then; else the worker waits 5 ms for the interpreter's lock after each system call
_TOO_MUCH = encode_reply(Error("ERR not carried out: the answers before it are too large"), 2)


class Handler:
    """The client-handler thread, whose body is run(). Any thread may submit work to it or stop it."""

    def __init__(self, server: ServerState) -> None:
        self._server = server
        self._jobs: deque[Callable[[], None]] = deque()  # a connection has one at most, and its last
        self._news: deque[tuple[bytes, bytes]] = deque(maxlen=MAX_NEWS + 1)  # channel, payload
        self._publishers: deque[_Batch] = deque()  # whose next command publishes; they take turns
        self._mailbox = server.backend.mailbox
        self._work = self._mailbox.work
        self._ends = False

    def finish(self, connection: Connection, answers: list[bytes], local: LocalCommands) -> None:
        """Queue a job that executes the `local` commands, adds their replies to `replies` and delivers all."""
        self._post(partial(self._finish, _Batch(connection, answers, local)))

    def unsubscribe(self, connection: Connection) -> None:
        """End the subscriptions of a closing connection, including any that its batch is about to add."""
        if connection.busy or connection.subscribed:
            self._post(partial(self._server.subscriptions.remove, connection))

    def publish(self, channel: str, payload: str) -> None:
        """Send an event to every subscriber of the channel on this node."""
        name = channel.encode()
        if self._server.subscriptions.wants(name):  # hardly ever: a close publishes 10,000 outcomes
            self._news.append((name, payload.encode()))
            self._work.set()

    def end(self) -> None:
        """Make run() return."""
        self._ends = True
        self._work.set()

    def run(self) -> None:
        while not self._ends:
            self._work.wait()
            self._work.clear()
            self.work()

    def work(self) -> None:
        """Run one round: execute the waiting jobs, and then deliver events and messages for a limited time."""
        for _ in range(len(self._jobs)):
            self._jobs.popleft()()
        if self._news:
            self._deliver_news()

        more_incoming = self._deliver_incoming()
        if self._serve_publishers() or more_incoming:
            self._work.set()
            time.sleep(_PAUSE_S)

    def _post(self, job: Callable[[], None]) -> None:
        self._jobs.append(job)
        self._work.set()

    def _finish(self, batch: _Batch) -> None:
        """Execute the batch's remaining commands and deliver its replies.

        Return early if the next command publishes or is slow. This method is called again after it has run."""
        while batch.local and not batch.connection.closed:
            if batch.publishes:
                self._publishers.append(batch)
                return
            if batch.local[0][1][0].slow:
                thread = threading.Thread(target=self._aside, args=(batch,), name="clients-job", daemon=True)
                with suppress(RuntimeError):  # no thread can be had: then this one does it
                    thread.start()
                    return
            batch.step()
        batch.connection.deliver(batch.answers)

    def _aside(self, batch: _Batch) -> None:
        """Execute one slow command on a thread of its own, so that only its connection has to wait."""
        batch.step()
        self._post(partial(self._finish, batch))

    def _deliver_news(self) -> None:
        server = self._server
        if len(self._news) > MAX_NEWS:
            # Events have been lost. Disconnect the subscribers, because they could not detect the gap.
            self._news.clear()
            for connection in server.subscriptions.subscribers():
                connection.drop(f"more than {MAX_NEWS} messages wait to be published")
        until = time.monotonic() + _NEWS_S
        while self._news:
            server.meter.bytes_out += server.subscriptions.deliver(*self._news.popleft())[1]
            if time.monotonic() >= until:  # a client may have 10,000 patterns, a close as many messages
                self._work.set()
                return

    def _deliver_incoming(self) -> bool:
        """Deliver other nodes' messages for one time slice. Return whether the slice was used up."""
        server, incoming = self._server, self._mailbox.incoming
        until = time.monotonic() + _MESSAGES_S
        while incoming:
            if incoming[0].messages:
                server.meter.bytes_out += server.subscriptions.deliver(*incoming[0].messages.popleft())[1]
            if not incoming[0].messages:
                self._mailbox.delivered.append(incoming.popleft())
                server.poller.wake()
            if time.monotonic() >= until:
                return True
        return False

    def _serve_publishers(self) -> bool:
        """Publish until the time slice is used up or the mailbox is full. Return whether it was used up."""
        until = time.monotonic() + _MESSAGES_S
        while self._publishers and not self._mailbox.full:
            batch = self._publishers.popleft()
            batch.step()
            self._finish(batch)
            if time.monotonic() >= until:
                return True
        return False


class _Batch:
    """A connection's batch while the client-handler thread works on it."""

    def __init__(self, connection: Connection, answers: list[bytes], local: LocalCommands) -> None:
        self.connection = connection
        self.answers = answers
        self.local = deque(local.items())
        self.room = MAX_ANSWER_BYTES

    @property
    def publishes(self) -> bool:
        """Whether the next command publishes a message."""
        return self.local[0][1][0].reach is Reach.MESSAGE

    def step(self) -> None:
        """Execute the next command. An exception closes only this connection."""
        place, (found, words) = self.local.popleft()
        try:
            answer = carry_out(self.connection, found, words) if self.room > 0 else _TOO_MUCH
            assert isinstance(answer, bytes)  # what asks the worker is quick, and never queued
        except Exception:
            log.exception("%r: closed after an error", self.connection)
            self.connection.drop("its command failed")
            self.local.clear()
        else:
            self.answers.insert(place, answer)
            self.room -= len(answer)


def carry_out(connection: Connection, found: Command, words: Arguments) -> bytes | AskWorker:
    """Execute a command of the kind CONNECTION. Return its encoded reply, or a DeferredReply."""
    answer: Reply | Raw | AskWorker
    try:
        answer = found.function(connection, words)
    except RefusedError as refused:
        answer = refused.error

    if isinstance(answer, AskWorker):
        return answer
    return answer.encoded if isinstance(answer, Raw) else encode_reply(answer, connection.protocol)

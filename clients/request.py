"""A request: the commands of one connection (or of one message from another node) that are answered together.

A handler thread builds it and hands it over with Backend.submit; from then on the raft worker alone touches
it. Once its last command is answered, `on_done` is called with the encoded answers, in the order of the
commands.

A request can be given up at any time, and knows what that means: CLUSTERDOWN ("not executed") until the log
has its commands or they were sent to a leader, then INDETERMINATE. Answers that come after that are ignored.
"""

from __future__ import annotations

from collections.abc import Callable
from enum import Enum

from clients.resp import OK_BYTES, encode_reply
from commands import OK, Error, Reply

MAX_ANSWERS_BYTES = 128 * 1024 * 1024  # of one request; a client that leaves half as much unread is dropped
_LARGE = 64 * 1024
_TOO_MUCH = encode_reply(
    Error("ERR the command was carried out, but the answers before it are too large: ask for less at a time"),
    2,
)
BUSY = Error("BUSY too many requests are pending on this node; the command was not executed, try again")
UNKNOWN = Error(
    "INDETERMINATE the leader was lost after it took the command; it may or may not have been executed"
)
NEVER = float("inf")

OnDone = Callable[[list[bytes]], None]


class ExpiryBy(Enum):
    """Whose time tells a read which keys have expired: raft/worker/reads.py."""

    LOG = 1
    CLOCK = 2


class Request:
    """protocol: RESP version of the answers. operations: (slot, words) in order, what the raft worker has to
    answer; the other slots are filled already. writes: how many operations are Kind.WRITE. remaining: how
    many are not answered yet. count: how many commands it counts for, where commands are limited.

    The rest is for the raft worker. may_have_run: the log, or another node, has its writes. held_until: how
    long it may wait for a leader; deadline: when it is given up (both monotonic ms). end: called with the
    request when its last operation is answered; it calls on_done(answers). expiry_by: None until its reads
    have met an expired key.
    """

    __slots__ = (
        "_room",
        "answers",
        "count",
        "deadline",
        "end",
        "expiry_by",
        "held_until",
        "may_have_run",
        "on_done",
        "operations",
        "protocol",
        "remaining",
        "writes",
    )

    def __init__(
        self,
        protocol: int,
        operations: list[tuple[int, list[bytes]]],
        writes: int,
        answers: list[bytes | None],
        on_done: OnDone,
    ) -> None:
        """answers: one item a slot, None for exactly the slots in operations. ValueError without any."""
        if not operations:
            raise ValueError("a request without operations would never be done")
        self.protocol = protocol
        self.operations = operations
        self.writes = writes
        self.remaining = self.count = len(operations)
        self.may_have_run = False
        self.expiry_by: ExpiryBy | None = None
        self.held_until = 0.0
        self.deadline = NEVER
        self.end: Callable[[Request], None] = deliver
        self._room = MAX_ANSWERS_BYTES  # for large answers
        self.answers = answers
        self.on_done = on_done

    @classmethod
    def of_commands(cls, commands: list[list[bytes]], writes: int, protocol: int, on_done: OnDone) -> Request:
        """A request of nothing but operations, such as another node forwards. ValueError when it is empty."""
        return cls(protocol, list(enumerate(commands)), writes, [None] * len(commands), on_done)

    def answer(self, slot: int, reply: Reply) -> None:
        """Answer one operation. RuntimeError if it was answered before, TypeError if `reply` is no Reply."""
        data = OK_BYTES if reply is OK else encode_reply(reply, self.protocol)
        if len(data) > _LARGE:
            data = self._within(data)
        # As answer_encoded, without the call: the worker comes here once per command.
        answers = self.answers
        if answers[slot] is not None:
            self._expect_given_up(slot)
            return
        answers[slot] = data
        self.remaining = remaining = self.remaining - 1
        if not remaining:
            self.end(self)

    def answer_run(self, start: int, stop: int, replies: list[Reply], at: int) -> None:
        """Answer operations[start:stop] with replies[at:], as answer() one by one."""
        answers, protocol, data = self.answers, self.protocol, b""
        for slot, _ in self.operations[start:stop]:
            reply = replies[at]
            at += 1
            if reply is OK:
                data = OK_BYTES
            else:
                data = encode_reply(reply, protocol)
                if len(data) > _LARGE:
                    data = self._within(data)
            if answers[slot] is not None:
                self._expect_given_up(slot)
                return
            answers[slot] = data
        self.remaining -= stop - start
        if not self.remaining:
            self.end(self)

    def _within(self, data: bytes) -> bytes:
        """A large answer, or an error in its place: answers are held until the last one is there."""
        if len(data) > self._room:
            return _TOO_MUCH
        self._room -= len(data)
        return data

    def answer_encoded(self, slot: int, data: bytes) -> None:
        """Answer one operation with bytes in this request's protocol, as another node encoded them."""
        answers = self.answers
        if answers[slot] is not None:
            self._expect_given_up(slot)
            return
        answers[slot] = data
        self.remaining -= 1
        if not self.remaining:
            self.end(self)

    def fail(self, error: Error) -> None:
        """Answer every open operation with `error`; those answered keep their answer. Nothing if all are."""
        data = encode_reply(error, self.protocol)
        for slot, _ in self.operations:
            if self.answers[slot] is None:
                self.answer_encoded(slot, data)

    def give_up(self, refusal: Error) -> None:
        """Answer what is open with `refusal`, which says that it was not executed, or that nobody knows."""
        self.fail(UNKNOWN if self.may_have_run else refusal)

    def _expect_given_up(self, slot: int) -> None:
        """There is an answer already: the one with which the request was given up."""
        if self.remaining:
            raise RuntimeError(f"slot {slot} of a request was answered twice")


def deliver(request: Request) -> None:
    """Hand over the answers: all are there."""
    request.on_done(request.answers)  # type: ignore[arg-type]  # no slot is None any more

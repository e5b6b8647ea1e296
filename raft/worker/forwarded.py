"""The leader's side of forwarding: checks a Forward, turns it into a request, and sends the ForwardReply.

A Forward is the message with which a node passes its clients' commands to the leader. Commands for the state
machine come with a *session* and a sequence number, which identify a resent Forward
(raft/application/sessions.py). A *frame* is one message on a connection between nodes, and carries at most 16
MiB.

The replies to a Forward may exceed a frame. With Application.pages_replies, the leader then sends a *page*:
as many replies as fit, and at least one. The sender fetches the next page with another copy of the Forward,
which says how many replies it has received. Any later leader can serve that copy from the session. Otherwise,
and if either node runs release 0.14.0, an error replaces each reply that does not fit.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial

from ..application.application import Application
from ..application.batch import encode_commands
from ..application.failures import REPLY_TOO_LARGE, SessionRefused
from ..application.replicated import ONCE
from ..application.replies import Error, Reply
from ..application.request import Request, Target
from ..application.sessions import is_node_session
from ..peers.messages import Forward, ForwardReply
from .writes import size_of

MAX_COMMANDS = 4096  # in one Forward
# The commands become one log entry. That entry must fit into a frame, even behind other entries in the same
# AppendEntries.
MAX_FORWARD_BYTES = 14 << 20
MAX_REPLY_BYTES = 8 << 20  # for the replies in one ForwardReply, and for one result: half of a frame
PAGE_BYTES = MAX_REPLY_BYTES
_MAX_SEQUENCE_NUMBER = 2**63 - 1

SendReply = Callable[[ForwardReply], object]


def request_in(message: Forward, application: Application, send_reply: SendReply) -> Request | None:
    """Return a request whose replies are sent to the forwarding node, or None if the message is invalid."""
    commands = message.commands
    if not 0 < len(commands) <= MAX_COMMANDS or not all(commands):
        return None
    if size_of(commands) > MAX_FORWARD_BYTES:
        return None
    received = message.received
    if received is not None and not 0 <= received < len(commands):
        return None

    request = application.new_request(commands, message.protocol)
    if request is None:
        return None
    if received is not None and application.pages_replies:
        request.on_done = partial(_send_page, send_reply, message.request_id, received)
    else:
        (too_large,) = request.encode([REPLY_TOO_LARGE])
        request.on_done = partial(_send_replies, send_reply, message.request_id, too_large)
    return request


def may_accept(message: Forward, request: Request, rules: int) -> bool:
    """Return whether the leader may accept the request.

    `rules` is the version of the state machine's behavior that all members apply. A command that this version
    lacks must be rejected, because a member that cannot apply it would have to stop."""
    if not message.session:  # a single command for the leader itself, such as a membership change
        return request.count == 1 and request.target in (Target.LEADER, Target.TRANSFER)
    if not is_node_session(message.session) or not 0 < message.number <= _MAX_SEQUENCE_NUMBER:
        return False
    return request.target is Target.MACHINE and request.may_be_logged(rules)


class OnceRequest(Request):
    """Wraps a forwarded request in the internal command ~ONCE, so that a resent copy is not executed."""

    def __init__(self, message: Forward, inner: Request, send_reply: SendReply) -> None:
        once = [ONCE, message.session, b"%d" % message.number, encode_commands(inner.commands)]
        super().__init__([once], True, inner.protocol, inner.on_done)
        self.count = inner.count
        self.message = message
        self._inner = inner
        self._send_reply = send_reply

    def weight(self) -> int:
        """Return the weight of the wrapped commands."""
        return self._inner.weight()

    def reply(self, replies: list[Reply]) -> None:
        """Send the reply to ~ONCE, which is a list of its commands' replies or the session's error."""
        reply = replies[0]
        if isinstance(reply, list):
            self.end(self._inner.encode(reply))
        else:
            self.fail(SessionRefused(f"SESSION {reply!s}"))

    def fail(self, error: Error) -> None:
        """Fail the Forward as a whole, so that its sender can decide whether to send it again."""
        self.pass_on([], str(error))

    def pass_on(self, replies: list[bytes], error: str | None) -> None:
        """End the request with the content of a ForwardReply."""
        if not self.done:
            self.done = True
            self._send_reply(ForwardReply(self.message.request_id, replies, error))


def _send_page(send_reply: SendReply, request_id: int, received: int, replies: list[bytes]) -> None:
    end = received + 1
    size = len(replies[received])
    while end < len(replies):
        size += len(replies[end])
        if size > PAGE_BYTES:
            break
        end += 1
    send_reply(ForwardReply(request_id, replies[received:end]))


def _send_replies(send_reply: SendReply, request_id: int, too_large: bytes, replies: list[bytes]) -> None:
    send_reply(ForwardReply(request_id, within_a_frame(replies, too_large)))


def within_a_frame(replies: list[bytes], too_large: bytes) -> list[bytes]:
    """Return the replies, with `too_large` in place of each reply that would not fit into a frame."""
    room = MAX_REPLY_BYTES - len(replies) * len(too_large)  # reserves space to replace every reply
    if sum(map(len, replies)) <= room:
        return replies

    fitting: list[bytes] = []
    for reply in replies:
        if len(reply) <= room:
            room -= len(reply)
            fitting.append(reply)
        else:
            fitting.append(too_large)
    return fitting

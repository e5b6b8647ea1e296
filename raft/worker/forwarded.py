"""The leader's side of forwarding: checks a Forward, turns it into a request, and sends the ForwardReply.

A Forward is the message with which a node passes its clients' commands to the leader. Commands for the state
machine come with a *session* and a sequence number, which identify a resent Forward
(raft/application/sessions.py). A *frame* is one message on a connection between nodes, and carries at most 16
MiB.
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
MAX_REPLY_BYTES = 8 << 20  # for all replies to one Forward together: half of a frame
_MAX_SEQUENCE_NUMBER = 2**63 - 1

SendReply = Callable[[ForwardReply], object]


def request_in(message: Forward, application: Application, send_reply: SendReply) -> Request | None:
    """Return a request whose replies are sent to the forwarding node, or None if the message is invalid."""
    commands = message.commands
    if not 0 < len(commands) <= MAX_COMMANDS or not all(commands):
        return None
    if size_of(commands) > MAX_FORWARD_BYTES:
        return None

    request = application.new_request(commands, message.protocol)
    if request is not None:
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
        self._inner = inner
        self._request_id = message.request_id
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
        if not self.done:
            self.done = True
            self._send_reply(ForwardReply(self._request_id, [], str(error)))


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

"""Decides how many emails a mail server gets at a time, and when to try again after it has failed."""

from __future__ import annotations

import math
from dataclasses import dataclass

from super_node.notify.delivery import MailRefused, MailServerBusy, MailServerDown

CONNECTIONS = 3  # as many as Exchange Online allows
FEWER_S = 60.0  # a server that has failed beside other connections gets fewer for so long
FIRST_RETRY_S, LAST_RETRY_S = 5.0, 900.0
TEST_S = 900.0  # a server that has had no mail for so long is tested


def next_pause_s(last_s: float) -> float:
    """Return the pause after one more failure. last_s: the previous pause, or 0."""
    return min(max(2 * last_s, FIRST_RETRY_S), LAST_RETRY_S)


@dataclass
class MailServer:
    """The state of one server and login. `problem` is why it last failed, until it works again.

    `refusal` is why its policy has failed the latest test. That pauses no mail, because a server that does
    not relay may still deliver the alert to an operator in its own domain."""

    in_flight: int = 0
    problem: str = ""
    pause_s: float = 0.0
    again_at: float = 0.0
    fewer: int = CONNECTIONS
    fewer_until: float = 0.0
    tried_at: float | None = None  # when the latest mail or test ended
    refusal: str = ""
    refusal_pause_s: float = 0.0
    retest_at: float = math.inf  # when a test must confirm or clear a refusal
    refused: str = ""  # the latest recipient that was refused, perhaps through the server's fault
    refused_at: float = -math.inf

    @property
    def fault(self) -> str:
        """Why the server does not work, or an empty text."""
        return self.problem or self.refusal

    @property
    def works(self) -> bool:
        """Whether the latest attempt got past the login, and the latest test was not refused."""
        return self.tried_at is not None and not self.fault

    @property
    def is_down(self) -> bool:
        """Whether the server has refused all mail, or the test, twice in a row."""
        return max(self.pause_s, self.refusal_pause_s) > FIRST_RETRY_S

    def needs_test(self, now: float) -> bool:
        """Whether it is time to try the server without a mail. After a pause, a waiting mail goes first."""
        if self.in_flight:
            return False
        if self.problem:
            return now >= self.again_at + FIRST_RETRY_S
        return self.tried_at is None or now >= min(self.tried_at + TEST_S, self.retest_at)

    def is_free(self, now: float) -> bool:
        """Whether another mail may leave. After a pause, a single mail finds out if the server is back."""
        if self.problem:
            return now >= self.again_at and not self.in_flight
        return self.in_flight < (self.fewer if now < self.fewer_until else CONNECTIONS)

    def tested(self, error: BaseException | None, now: float) -> None:
        """Note the end of a test."""
        self._ended(error, now)
        if isinstance(error, MailRefused):
            self.refusal = str(error)
            self.refusal_pause_s = next_pause_s(self.refusal_pause_s)
            self.retest_at = now + self.refusal_pause_s
        elif not self.problem:
            self.refusal = ""
            self.refusal_pause_s = 0.0
            self.retest_at = math.inf

    def finished(self, recipient: str, error: BaseException | None, now: float) -> None:
        """Note the end of a mail."""
        self._ended(error, now)
        if isinstance(error, MailServerDown | MailRefused):
            self.refused = recipient
            self.refused_at = now

        is_new_refusal = isinstance(error, MailRefused) and not self.refusal
        may_be_repaired = error is None and bool(self.refusal)
        if is_new_refusal or may_be_repaired:
            self.retest_at = now

    def _ended(self, error: BaseException | None, now: float) -> None:
        self.in_flight -= 1
        self.tried_at = now
        if not isinstance(error, MailServerDown | MailServerBusy):
            self.problem, self.pause_s, self.again_at = "", 0.0, 0.0
            return
        if self.in_flight:
            self.fewer, self.fewer_until = self.in_flight, now + FEWER_S
        self.problem = str(error)
        if now >= self.again_at:  # mails that were in flight together count as one failure
            # One recipient can make a server look busy. That must not delay the others for long.
            self.pause_s = next_pause_s(self.pause_s if isinstance(error, MailServerDown) else 0)
            self.again_at = now + self.pause_s

"""The internal commands that the pages send to their own node. A client's connection refuses them."""

from __future__ import annotations

from super_node.ledger.enrollment.followers import FollowerState
from super_node.ledger.enrollment.tenure_spans import Tenure
from super_node.ledger.views.follower_replies import FollowerDetails
from super_node.ledger.views.interval_replies import IntervalsPage
from super_node.ledger.views.page_replies import ClaimSummaries, FollowerSummaries
from super_node.ledger_client.section import ClientSection, CommandWords


def _optional(argument: str | int | None) -> CommandWords:
    return () if argument is None else (str(argument),)


# The HTTP API passes these four replies on as they are. To decode and encode them would add the keys that
# older rules omit.


def follower_command(follower: str) -> CommandWords:
    """Return ~FOLLOWER, whose reply is FollowerDetails."""
    return "~FOLLOWER", follower


def followers_command(cursor: int, count: int, state: FollowerState | None = None) -> CommandWords:
    """Return ~FOLLOWERS, whose reply is FollowerSummaries."""
    return "~FOLLOWERS", str(cursor), str(count), *_optional(state)


def intervals_command(before: int, count: int) -> CommandWords:
    """Return ~INTERVALS, whose reply is an IntervalsPage."""
    return "~INTERVALS", str(before), str(count)


def claims_command(before: int, count: int) -> CommandWords:
    """Return ~CLAIMS, whose reply is ClaimSummaries."""
    return "~CLAIMS", str(before), str(count)


class PageCommands(ClientSection):
    """The reads behind the HTTP API, and the commands for push reports."""

    def follower(self, follower: str) -> FollowerDetails:
        """Return what a service's page shows."""
        return self._json(FollowerDetails, *follower_command(follower))

    def followers(self, cursor: int, count: int, state: FollowerState | None = None) -> FollowerSummaries:
        """Return a page of the followers, in join order."""
        return self._json(FollowerSummaries, *followers_command(cursor, count, state))

    def intervals(self, before: int, count: int) -> IntervalsPage:
        """Return the closed intervals that precede this number."""
        return self._json(IntervalsPage, *intervals_command(before, count))

    def claims(self, before: int, count: int) -> ClaimSummaries:
        """Return the accepted claims that precede this number."""
        return self._json(ClaimSummaries, *claims_command(before, count))

    def tenure(self, follower: str) -> Tenure:
        """Return the part of a follower's history that the user may read."""
        return self._json(Tenure, "~TENURE", follower)

    def spacing(self, token_hash: str) -> int:
        """Return the minimum time between two logged pushes, in ms."""
        return self._ask(int, "~SPACING", token_hash)

    def push(self, token_hash: str, host: str | None = None) -> None:
        """Record a push. host: the request's Host header."""
        self._send("~PUSH", token_hash, *_optional(host))

    def push_down(self, token_hash: str, host: str | None = None) -> None:
        """Record a push which reports that the service is down."""
        self._send("~PUSHDOWN", token_hash, *_optional(host))

    def ingress(self, url: str, failing_ms: int | None = None) -> None:
        """Record that the test of web.url passes, or has been failing for at most this long."""
        self._send("~INGRESS", url, *_optional(failing_ms))

    def former_url(self, url: str, failing_ms: int | None = None) -> None:
        """Record that the test of a former web.url passes, or has been failing for at most this long."""
        self._send("~FORMERURL", url, *_optional(failing_ms))

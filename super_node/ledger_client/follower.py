"""The FOLLOWER commands.

The types of the replies are imported on first use, because a follower program needs none of them.
"""

from __future__ import annotations

import builtins
from collections.abc import Iterator, Sequence
from typing import TYPE_CHECKING, NamedTuple

from super_node.ledger_client.section import ClientSection, CommandWords, all_pages, decode_reply
from super_node.runtime.asking import ClusterError

if TYPE_CHECKING:
    from super_node.ledger.enrollment.fleet_replies import AuditTrailPage
    from super_node.ledger.enrollment.followers import FollowerState
    from super_node.ledger.measurement.evidence_replies import ListedOutage
    from super_node.ledger.views.follower_replies import FollowerInfo, FollowerNames


class NextTurn(NamedTuple):
    """The reply to FOLLOWER JOIN and FOLLOWER REPORT. wait_ms: until that interval opens."""

    interval: int
    wait_ms: int


def decode_next_turn(reply: str) -> NextTurn:
    """Decode the status line `OK interval milliseconds`. Raises ClusterError."""
    try:
        _, interval, wait_ms = reply.split()
        return NextTurn(int(interval), int(wait_ms))
    except ValueError:
        raise ClusterError(f"invalid reply to FOLLOWER JOIN or REPORT: {reply[:100]!r}") from None


def decode_info(reply: object) -> FollowerInfo:
    """Decode the reply to info_command. Raises ClusterError."""
    from super_node.ledger.views.follower_replies import FollowerInfo

    return decode_reply(FollowerInfo, reply, "FOLLOWER INFO")


def join_command(follower: str, version: str, address: str | None = None) -> CommandWords:
    """Return FOLLOWER JOIN. Without an address, the follower keeps its former address."""
    if address is None:
        return ("FOLLOWER", "JOIN", follower, version)
    return ("FOLLOWER", "JOIN", follower, version, address)


def report_command(follower: str, interval: int, data: str) -> CommandWords:
    """Return FOLLOWER REPORT."""
    return ("FOLLOWER", "REPORT", follower, str(interval), data)


def leave_command(follower: str) -> CommandWords:
    """Return FOLLOWER LEAVE."""
    return ("FOLLOWER", "LEAVE", follower)


def retire_command(follower: str) -> CommandWords:
    """Return FOLLOWER RETIRE."""
    return ("FOLLOWER", "RETIRE", follower)


def info_command(follower: str) -> CommandWords:
    """Return FOLLOWER INFO."""
    return ("FOLLOWER", "INFO", follower)


def list_command(
    cursor: int = 0, *, count: int | None = None, state: FollowerState | None = None
) -> CommandWords:
    """Return FOLLOWER LIST."""
    return ("FOLLOWER", "LIST", str(cursor), *_options(COUNT=count, STATE=state))


def set_command(
    follower: str,
    *,
    enroll: bool = False,
    name: str | None = None,
    group: str | None = None,
    owner: str | None = None,
    weight: int | None = None,
    keep_secrets: bool = False,
    check: Sequence[str] = (),
) -> CommandWords:
    """Return FOLLOWER SET. None keeps a value, and "" clears it. check: a URL and its options, or OFF."""
    command = ["FOLLOWER", "SET", follower]
    if enroll:
        command.append("ENROLL")
    command += _options(NAME=name, GROUP=group, OWNER=owner, WEIGHT=weight)
    if keep_secrets:
        command.append("KEEPSECRETS")
    if check:
        command += ["CHECK", *check]
    return tuple(command)


def _options(**values: str | int | None) -> list[str]:
    """Return the name and the value of each option that is not None."""
    options = []
    for name, value in values.items():
        if value is not None:
            options += [name, str(value)]
    return options


class FollowerCommands(ClientSection):
    """The commands about one follower."""

    def join(self, follower: str, version: str, address: str | None = None) -> NextTurn:
        """Admit a follower that sends its own reports."""
        return decode_next_turn(self._ask(str, *join_command(follower, version, address)))

    def report(self, follower: str, interval: int, data: str) -> NextTurn:
        """Report for a follower's turn."""
        return decode_next_turn(self._ask(str, *report_command(follower, interval, data)))

    def leave(self, follower: str) -> None:
        """Stop scoring a follower. Its later time is downtime."""
        self._send(*leave_command(follower))

    def retire(self, follower: str) -> None:
        """End a follower's enrollment. Its later time counts for nothing."""
        self._send(*retire_command(follower))

    def pardon(self, follower: str, reason: str) -> None:
        """Lift a ban, or enroll a retired or removed follower again."""
        self._send("FOLLOWER", "PARDON", follower, reason)

    def set(
        self,
        follower: str,
        *,
        enroll: bool = False,
        name: str | None = None,
        group: str | None = None,
        owner: str | None = None,
        weight: int | None = None,
        keep_secrets: bool = False,
        check: Sequence[str] = (),
    ) -> None:
        """Change several settings in one step: see set_command."""
        command = set_command(
            follower,
            enroll=enroll,
            name=name,
            group=group,
            owner=owner,
            weight=weight,
            keep_secrets=keep_secrets,
            check=check,
        )
        self._send(*command)

    def check(self, follower: str, url: str | None, options: Sequence[str] = ()) -> None:
        """Admit a follower and set its health checks. None removes the checks."""
        self._send("FOLLOWER", "CHECK", follower, "OFF" if url is None else url, *options)

    def weight(self, follower: str, weight: int) -> None:
        """Set the factor for a follower's rewards and penalties."""
        self._send("FOLLOWER", "WEIGHT", follower, weight)

    def notify(self, follower: str, address: str | None, *, daily: bool = False) -> None:
        """Set the address for a follower's notices. None removes the address."""
        flags = ["DAILY"] if daily else []
        self._send("FOLLOWER", "NOTIFY", follower, "OFF" if address is None else address, *flags)

    def push(
        self,
        follower: str,
        *,
        token_hash: str | None = None,
        every_s: int | None = None,
        grace_s: int | None = None,
    ) -> None:
        """Set the token and the schedule of push reports. None keeps a value."""
        self._send("FOLLOWER", "PUSH", follower, *_options(TOKEN=token_hash, EVERY=every_s, GRACE=grace_s))

    def push_off(self, follower: str) -> None:
        """Revoke a follower's push token."""
        self._send("FOLLOWER", "PUSH", follower, "OFF")

    def away(self, follower: str, begin: int | str, seconds: int | str, reason: str) -> None:
        """Announce a maintenance window. The times may be texts such as +2h and 30m."""
        self._send("FOLLOWER", "AWAY", follower, begin, seconds, reason)

    def back(self, follower: str, begins_at: int | None = None) -> None:
        """End the current maintenance window, or the window that begins at this moment."""
        moment = [] if begins_at is None else [begins_at]
        self._send("FOLLOWER", "BACK", follower, *moment)

    def info(self, follower: str) -> FollowerInfo:
        """Return a follower's state, balance, settings and recent turns."""
        return decode_info(self._cluster.ask(*info_command(follower)))

    def outages(self, follower: str) -> builtins.list[ListedOutage]:
        """Return the outages in the current owner's time, newest first."""
        from super_node.ledger.measurement.evidence_replies import ListedOutage

        return self._json(list[ListedOutage], "FOLLOWER", "OUTAGES", follower)

    def audit(self, follower: str, before: int = 0) -> AuditTrailPage:
        """Return a page of a follower's audit entries. before: 0 for the newest page."""
        from super_node.ledger.enrollment.fleet_replies import AuditTrailPage

        return self._json(AuditTrailPage, "FOLLOWER", "AUDIT", follower, before)

    def audit_pages(self, follower: str) -> Iterator[AuditTrailPage]:
        """Yield all pages of a follower's audit entries, newest first."""
        page = self.audit(follower)
        yield page
        while page.before is not None:
            page = self.audit(follower, page.before)
            yield page

    def list(
        self, cursor: int = 0, *, count: int | None = None, state: FollowerState | None = None
    ) -> FollowerNames:
        """Return a page of the followers' ids, in join order."""
        from super_node.ledger.views.follower_replies import FollowerNames

        return self._ask(FollowerNames, *list_command(cursor, count=count, state=state))

    def list_all(self, *, state: FollowerState | None = None) -> builtins.list[str]:
        """Return the ids of all followers, in join order."""
        names = []
        for page in all_pages("FOLLOWER LIST", lambda cursor: self.list(cursor, state=state)):
            names += page.names
        return names

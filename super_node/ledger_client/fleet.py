"""The FLEET commands."""

from __future__ import annotations

import builtins
from collections.abc import Iterator, Sequence

import msgspec

from super_node.ledger.enrollment.acts import WRAPPERS
from super_node.ledger.enrollment.audit_actions import ActKind
from super_node.ledger.enrollment.fleet_replies import AuditTrailPage, FleetListPage, ListedFollower
from super_node.ledger.field_types import LAST_MS
from super_node.ledger.measurement.uptime_replies import ListedWindow
from super_node.ledger.money.correction_replies import (
    CorrectionsPage,
    ExcuseProgress,
    FollowerCorrection,
    PreviewedShares,
)
from super_node.ledger.money.corrections import CorrectedValues
from super_node.ledger.notification.announcements import Posts
from super_node.ledger_client.section import ClientSection, CommandWords, all_pages


def lease_command(run: str, length_ms: int) -> CommandWords:
    """Return FLEET LEASE. A length of 0 releases the lease."""
    return ("FLEET", "LEASE", run, str(length_ms))


def apply_command(run: str, change: Sequence[str], kind: ActKind = ActKind.SHEET) -> CommandWords:
    """Return FLEET APPLY, FLEET EDIT or FLEET UNDO around a change."""
    return (*WRAPPERS[kind].split(), run, *change)


def excuse_command(
    excuse_id: str,
    begin: str,
    until: str,
    reason: str,
    *,
    follower: str | None = None,
    group: str | None = None,
) -> CommandWords:
    """Return FLEET EXCUSE for a follower, a group, or else all followers."""
    command = ["FLEET", "EXCUSE", excuse_id, begin, until, reason]
    if follower is not None:
        command += ["FOLLOWER", follower]
    if group is not None:
        command += ["GROUP", group]
    return tuple(command)


def correct_command(
    correction_id: str,
    follower: str,
    period: str,
    reason: str,
    values: CorrectedValues,
    *,
    begins_at: int = 0,
    onward: bool = False,
) -> CommandWords:
    """Return FLEET CORRECT. begins_at: 0 for the period's start. onward: it also holds from then on."""
    command = ["FLEET", "CORRECT", correction_id, follower, period, reason]
    if begins_at:
        command += ["FROM", str(begins_at)]
    command += _corrected(values)
    if onward:
        command.append("ONWARD")
    return tuple(command)


def undo_command(
    correction_id: str,
    follower: str,
    period: str,
    reason: str,
    values: CorrectedValues,
    span: tuple[int, int],
) -> CommandWords:
    """Return FLEET CORRECT for the time between two changes. It holds from now on if that ends at LAST_MS."""
    begin, end = span
    undone = str(begin) if end == LAST_MS else f"{begin}-{end}"
    return ("FLEET", "CORRECT", correction_id, follower, period, reason, "UNDO", undone, *_corrected(values))


def _corrected(values: CorrectedValues) -> list[str]:
    options = []
    if values.weight is not None:
        options += ["WEIGHT", str(values.weight)]
    if values.group is not None:
        options += ["GROUP", values.group]
    if values.owner is not None:
        options += ["OWNER", values.owner]
    if values.enrolled:
        options.append("ENROLLED")
    return options


def withdraw_command(correction_id: str, follower: str, reason: str) -> CommandWords:
    """Return FLEET WITHDRAW."""
    return ("FLEET", "WITHDRAW", correction_id, follower, reason)


def revert_command(correction_id: str, follower: str, reason: str) -> CommandWords:
    """Return FLEET REVERT."""
    return ("FLEET", "REVERT", correction_id, follower, reason)


class FleetCommands(ClientSection):
    """The commands about the fleet as a whole."""

    def list(self, cursor: int = 0) -> FleetListPage:
        """Return a page of the followers that the login may see."""
        return self._json(FleetListPage, "FLEET", "LIST", cursor)

    def list_pages(self) -> Iterator[FleetListPage]:
        """Yield all pages of FLEET LIST."""
        return all_pages("FLEET LIST", self.list)

    def list_all(self) -> builtins.list[ListedFollower]:
        """Return all followers that the login may see."""
        followers = []
        for page in self.list_pages():
            followers += page.followers
        return followers

    def lease(self, run: str, length_ms: int) -> int:
        """Request the lease. Return 0 if it is granted, or else for how many ms another run has it."""
        return self._ask(int, *lease_command(run, length_ms))

    def apply(self, run: str, change: Sequence[str]) -> None:
        """Run a change unless another run has taken the lease."""
        self._send(*apply_command(run, change))

    def edit(self, run: str, change: Sequence[str]) -> None:
        """Like `apply`, for a change of a form."""
        self._send(*apply_command(run, change, ActKind.FORM))

    def undo(self, run: str, change: Sequence[str]) -> None:
        """Like `apply`, for a change that undoes another."""
        self._send(*apply_command(run, change, ActKind.UNDO))

    def audit(self, before: int = 0, owner: str | None = None) -> AuditTrailPage:
        """Return a page of the audit trail. before: 0 for the newest page."""
        scope = [] if owner is None else [owner]
        return self._json(AuditTrailPage, "FLEET", "AUDIT", before, *scope)

    def audit_pages(self, owner: str | None = None, *, before: int = 0) -> Iterator[AuditTrailPage]:
        """Yield all pages of the audit trail, newest first. before: as for `audit`."""
        page = self.audit(before, owner)
        yield page
        while page.before is not None:
            page = self.audit(page.before, owner)
            yield page

    def announce(
        self,
        window_id: str,
        begin: int | str,
        seconds: int | str,
        reason: str,
        *,
        follower: str | None = None,
        group: str | None = None,
        weekly: str | None = None,
    ) -> None:
        """Announce a window for a follower, a group, or else all. weekly: the zone in which it repeats."""
        options = []
        if follower is not None:
            options += ["FOLLOWER", follower]
        if group is not None:
            options += ["GROUP", group]
        if weekly is not None:
            options += ["WEEKLY", weekly]
        self._send("FLEET", "ANNOUNCE", window_id, begin, seconds, reason, *options)

    def cancel(self, window_id: str) -> None:
        """End a window now, and cancel its repetitions."""
        self._send("FLEET", "CANCEL", window_id)

    def windows(self) -> builtins.list[ListedWindow]:
        """Return the current and future windows."""
        return self._ask(list[ListedWindow], "FLEET", "WINDOWS")

    def excuse(
        self,
        excuse_id: str,
        begin: str,
        until: str,
        reason: str,
        *,
        follower: str | None = None,
        group: str | None = None,
    ) -> ExcuseProgress:
        """Do the next piece of an excuse. Repeat the call until `done` equals `total`."""
        return self._ask(
            ExcuseProgress, *excuse_command(excuse_id, begin, until, reason, follower=follower, group=group)
        )

    def correct(
        self,
        correction_id: str,
        follower: str,
        period: str,
        reason: str,
        values: CorrectedValues,
        *,
        begins_at: int = 0,
        onward: bool = False,
    ) -> None:
        """Correct a follower in an unpaid period, once for each id."""
        self._send(
            *correct_command(
                correction_id, follower, period, reason, values, begins_at=begins_at, onward=onward
            )
        )

    def withdraw(self, correction_id: str, follower: str, reason: str) -> None:
        """Withdraw a follower's correction or excuse."""
        self._send(*withdraw_command(correction_id, follower, reason))

    def revert(self, correction_id: str, follower: str, reason: str) -> None:
        """Withdraw the values that a correction has set from its moment on."""
        self._send(*revert_command(correction_id, follower, reason))

    def corrections(self, cursor: int = 0) -> CorrectionsPage:
        """Return a page of the corrections and excuses that no payout includes yet."""
        return self._json(CorrectionsPage, "FLEET", "CORRECTIONS", cursor)

    def all_corrections(self) -> Iterator[FollowerCorrection]:
        """Yield the rows of all pages of `corrections`."""
        for page in all_pages("FLEET CORRECTIONS", self.corrections):
            yield from page.corrections

    def records(self, record_id: str, cursor: int = 0) -> CorrectionsPage:
        """Return a page of the followers' records of one correction or excuse, paid or not."""
        return self._json(CorrectionsPage, "FLEET", "RECORDS", record_id, cursor)

    def all_records(self, record_id: str) -> Iterator[FollowerCorrection]:
        """Yield the rows of all pages of `records`."""
        for page in all_pages("FLEET RECORDS", lambda cursor: self.records(record_id, cursor)):
            yield from page.corrections

    def preview(self, period: str, commands: Sequence[Sequence[str]]) -> PreviewedShares:
        """Return a period's shares before and after these corrections, excuses or withdrawals."""
        return self._json(PreviewedShares, "FLEET", "PREVIEW", period, msgspec.json.encode(commands).decode())

    def post(self, announcement_id: str, title: str, text: str) -> None:
        """Post an announcement, or correct the announcement with this id."""
        self._send("FLEET", "POST", announcement_id, title, text)

    def unpost(self, announcement_id: str) -> None:
        """Remove an announcement from the page and the feed. The audit trail keeps its text."""
        self._send("FLEET", "UNPOST", announcement_id)

    def posts(self) -> Posts:
        """Return the announcements."""
        return self._json(Posts, "FLEET", "POSTS")

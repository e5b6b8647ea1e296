"""Figures: the metrics and problems that a node sends to its peers in each pong."""

from __future__ import annotations

import msgspec

from super_node.raft import status


class Problem(msgspec.Struct, frozen=True, kw_only=True):
    """Something that a person must fix.

    code: its kind, for programs; a newer node may report an unknown one. subject: what it is about, such as a
    node's id. since: when it began, in epoch milliseconds; 0 if that is not known. text: a short headline.
    detail: the cause or the current figures. No text ends with a period."""

    code: str
    subject: str = ""
    since: int = 0
    text: str
    detail: str = ""
    fix: str

    @property
    def key(self) -> tuple[str, str]:
        """What identifies the problem while its detail changes."""
        return self.code, self.subject

    @property
    def description(self) -> str:
        """The headline with its detail."""
        return f"{self.text}: {self.detail}" if self.detail else self.text

    def sentence(self) -> str:
        """Return the problem and its fix."""
        return f"{self.description}. {self.fix}"

    def to_json(self) -> dict[str, str | int | None]:
        """Return the problem as `status --json` and the HTTP API show it."""
        return {
            "code": str(self.code),
            "subject": self.subject,
            "since": self.since or None,
            "text": self.description,
            "fix": self.fix,
        }


class Figures(status.Figures, frozen=True, kw_only=True):
    """A node's own metrics and problems, which extend those of the Raft."""

    clients: int = 0
    disk_free_bytes: int = 0
    applied_index: int = 0
    certificate_expires: int = 0  # epoch s; 0: no certificate
    users_digest: str = ""  # of the users file; "" without one
    newest_rules: int = 0  # that its release knows
    database_state: str = "ok"  # of its projector
    backup_at: int = 0  # epoch s of its newest automatic backup; 0: none
    problems: tuple[Problem, ...] = ()  # those that only this node can find
    problem_starts: tuple[tuple[tuple[str, str], int], ...] = ()  # key and `since` of all that it lists

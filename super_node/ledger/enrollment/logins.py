"""What the ledger stores about the people who use the pages. machine/logins.py has the commands."""

from __future__ import annotations

from enum import StrEnum
from typing import Annotated

import msgspec

from super_node.ledger.field_types import DAY_MS, OpenEnum
from super_node.runtime.rules import Rules

OWNER_PREFIX = "owner."  # of the name of an owner's user
LINK_S = 600
MAX_LINK_S = 86_400
INVITATION_S = 7 * 86_400
PROPOSAL_MS = 7 * DAY_MS


class LoginRole(OpenEnum):
    """The name for a user's permissions. The values are stored, so they never change."""

    OPERATOR = "operator"
    TREASURER = "treasurer"
    OWNER = "owner"
    OTHER = "other"
    AUDITOR = "auditor"  # since Rules.AUDITORS


class TicketKind(StrEnum):
    """Which of a login's lists has a ticket."""

    LINK = "link"
    SESSION = "session"
    FORM = "form"


class Ticket(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """A login link, a session or a completed form. key: a hash, never the secret itself."""

    key: str
    until: int
    value: str = ""


class Login(msgspec.Struct, array_like=True, gc=False):
    """One user's access to the pages. The user's ACL rules decide what is permitted; `role` only names them.

    email: empty for an owner, whose address is in `owners`. deleted: the user was deleted, and no invitation
    may create it again. mailed_at: when the latest links were requested by mail."""

    role: str = LoginRole.OTHER.value
    email: str = ""
    deleted: bool = False
    logged_in_at: int | None = None
    mailed_at: list[int] = []
    links: list[Ticket] = []
    sessions: list[Ticket] = []
    forms: list[Ticket] = []

    def log_out(self) -> None:
        """End all sessions, and invalidate all links."""
        self.links = []
        self.sessions = []
        self.mailed_at = []


class Proposal(msgspec.Struct, frozen=True, gc=False):
    """A LOGIN ADD or LOGIN ROLE that waits for a second user. serial: of its entry in the audit trail."""

    serial: int
    by: str
    until: int
    user: str
    role: str
    email: str
    former_email: str
    rules: tuple[str, ...]
    changes_role: Annotated[bool, Rules.CHANGED_ROLES] = False

    def audited(self) -> dict[str, str]:
        """Return the proposal as the audit trail has it."""
        if self.changes_role:
            return {"name": self.user, "role": self.role}
        return {"name": self.user, "email": self.email}


class Logins:
    """The logins by the name of their user. in_use: whether anybody has ever had a link or a session."""

    def __init__(self) -> None:
        self.by_user: dict[str, Login] = {}
        self.in_use = False
        self.proposals: dict[str, Proposal] = {}  # by the proposed user

    def of(self, user: str) -> Login:
        """Return a user's login, which is created if necessary."""
        role = LoginRole.OWNER if user.startswith(OWNER_PREFIX) else LoginRole.OTHER
        return self.by_user.setdefault(user, Login(role.value))

    def log_out(self, user: str) -> None:
        """End a user's sessions and links, if there are any."""
        if user in self.by_user:
            self.by_user[user].log_out()

    def staff(self) -> dict[str, Login]:
        """Return the logins that are not an owner's."""
        owner_role = LoginRole.OWNER.value
        return {user: login for user, login in self.by_user.items() if login.role != owner_role}

    def open_proposals(self, at_ms: int) -> list[Proposal]:
        """Return the proposals that have not expired."""
        return [proposal for proposal in self.proposals.values() if at_ms < proposal.until]

    def drop_proposals(self, user: str) -> None:
        """Remove the proposals by a user and for that user."""
        self.proposals = {
            name: proposal for name, proposal in self.proposals.items() if user not in (name, proposal.by)
        }

    def has_owners(self) -> bool:
        """Whether any owner has a login, even a revoked one. The copy lets any thread call this."""
        return any(user.startswith(OWNER_PREFIX) for user in list(self.by_user))

    def operator_emails(self) -> list[str]:
        """Return the addresses of the operators. The copy lets any thread call this."""
        logins = list(self.by_user.values())
        return sorted({login.email for login in logins if login.email and login.role == LoginRole.OPERATOR})

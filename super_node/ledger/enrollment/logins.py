"""What the ledger stores about the people who use the pages. machine/logins.py has the commands."""

from __future__ import annotations

import msgspec

from super_node.ledger.field_types import DAY_MS

OPERATOR, TREASURER, OWNER, OTHER = ROLES = "operator", "treasurer", "owner", "other"
AUDITOR = "auditor"  # a further role, since Rules.AUDITORS
OWNER_PREFIX = "owner."  # of the name of an owner's user
PROPOSAL_MS = 7 * DAY_MS


class Ticket(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """A login link, a session or a completed form. key: a hash, never the secret itself."""

    key: str
    until: int
    value: str = ""


class Login(msgspec.Struct, array_like=True, gc=False):
    """One user's access to the pages. The user's ACL rules decide what is permitted; `role` only names them.

    email: empty for an owner, whose address is in `owners`. deleted: the user was deleted, and no invitation
    may create it again. mailed_at: when the latest links were requested by mail."""

    role: str = OTHER
    email: str = ""
    deleted: bool = False
    logged_in_at: int | None = None
    mailed_at: list[int] = []
    links: list[Ticket] = []
    sessions: list[Ticket] = []
    forms: list[Ticket] = []

    def log_out(self) -> None:
        """End all sessions, and invalidate all links."""
        self.links, self.sessions, self.mailed_at = [], [], []


class Proposal(msgspec.Struct, frozen=True, gc=False):
    """A LOGIN ADD that waits for a second user. serial: of its entry in the audit trail."""

    serial: int
    by: str
    until: int
    user: str
    role: str
    email: str
    former_email: str
    rules: tuple[str, ...]


class Logins:
    """The logins by the name of their user. in_use: whether anybody has ever had a link or a session."""

    def __init__(self) -> None:
        self.by_user: dict[str, Login] = {}
        self.in_use = False
        self.proposals: dict[str, Proposal] = {}  # by the proposed user

    def of(self, user: str) -> Login:
        """Return a user's login, which is created if necessary."""
        return self.by_user.setdefault(user, Login(OWNER if user.startswith(OWNER_PREFIX) else OTHER))

    def log_out(self, user: str) -> None:
        """End a user's sessions and links, if there are any."""
        if user in self.by_user:
            self.by_user[user].log_out()

    def staff(self) -> dict[str, Login]:
        """Return the logins that are not an owner's."""
        return {user: each for user, each in self.by_user.items() if each.role != OWNER}

    def open_proposals(self, at_ms: int) -> list[Proposal]:
        """Return the proposals that have not expired."""
        return [each for each in self.proposals.values() if at_ms < each.until]

    def drop_proposals(self, user: str) -> None:
        """Remove the proposals by a user and for that user."""
        self.proposals = {name: it for name, it in self.proposals.items() if user not in (name, it.by)}

    def has_owners(self) -> bool:
        """Whether any owner has a login, even a revoked one. The copy lets any thread call this."""
        return any(user.startswith(OWNER_PREFIX) for user in list(self.by_user))

    def operator_emails(self) -> list[str]:
        """Return the addresses of the operators. The copy lets any thread call this."""
        logins = list(self.by_user.values())
        return sorted({each.email for each in logins if each.role == OPERATOR and each.email})

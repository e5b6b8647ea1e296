"""The replies to the LOGIN commands."""

from __future__ import annotations

from typing import Annotated

import msgspec

from super_node.commands import Simple
from super_node.ledger.enrollment.logins import LoginRole, Proposal
from super_node.ledger.field_types import OpenEnum
from super_node.runtime.rules import Rules

PROPOSED = Simple("PROPOSED")  # the reply to a page's LOGIN ADD that waits for a second user


class LoginState(OpenEnum):
    """Whether a person may log in."""

    ACTIVE = "active"
    REVOKED = "revoked"
    NO_USER = "none"  # an owner who has no user


class LoginRow(msgspec.Struct, frozen=True, gc=False):
    """An owner, or a member of the staff."""

    user: str
    name: str
    role: LoginRole
    email: str
    state: LoginState
    invited: bool
    logged_in_at: int | None

    @property
    def awaits_invitation(self) -> bool:
        """Whether an invitation to all owners includes this owner."""
        if not self.email or self.state == LoginState.REVOKED:
            return False
        return not self.invited and not self.logged_in_at


class LoginPage(msgspec.Struct, frozen=True):
    """The reply to LOGIN LIST."""

    cursor: int | None
    mailing: bool  # whether a notifier is running that can mail links
    logins: list[LoginRow]
    approval: Annotated[bool, Rules.TWO_PEOPLE] = False  # whether payouts require two people


class OpenProposals(msgspec.Struct, frozen=True):
    """The reply to LOGIN PROPOSALS."""

    proposals: list[Proposal]

"""Gives people access to the pages: roles, invitations and login links. All operations raise ClusterError."""

from __future__ import annotations

import secrets
from collections.abc import Sequence
from contextlib import suppress
from typing import NamedTuple
from urllib.parse import urlsplit

from super_node.ledger.enrollment.login_replies import LoginRow, LoginState
from super_node.ledger.enrollment.logins import INVITATION_S, LINK_S, OWNER_PREFIX, LoginRole, Proposal
from super_node.ledger_client import LedgerClient
from super_node.ledger_client.login import add_command, invite_command
from super_node.raft.settings import Member
from super_node.raft.text.formatting import shown_address
from super_node.runtime.asking import (
    Asker,
    BatchAsker,
    ClusterError,
    NoPermissionError,
    fields,
)
from super_node.runtime.progress import Progress, begin_step, quiet
from super_node.security.rights import hash_of
from super_node.settings import Settings

STAFF_RULES: dict[LoginRole, str] = {
    LoginRole.OPERATOR: "on ~* &* +@all",
    LoginRole.TREASURER: "on ~* +@connection +@rewards +reward|adjust +raft|info +follower|list "
    "+follower|info +period|start +period|record +period|commit +period|page +owner|list +fleet|list "
    "+fleet|audit +money|adjust",
    LoginRole.AUDITOR: "on ~* +@connection +@rewards +raft|info +follower|list +follower|info "
    "+follower|audit +period|page +owner|list +fleet|list +fleet|audit -@write",
}
# No channels: a pattern cannot name an owner's followers.
_OWNER_RULES = "+@connection +@followers +@rewards +once +fleet|list +fleet|audit +owner|list"
_AT_ONCE = 100  # invitations


class People(NamedTuple):
    """mailing: whether a `notify` daemon is running, which sends the links. approval: whether payouts
    require two people, so that the pages restrict changes to the staff."""

    persons: list[LoginRow]
    mailing: bool
    approval: bool = False

    def has_active(self, user: str) -> bool:
        """Whether a user of this name has access."""
        return any(person.user == user and person.state == LoginState.ACTIVE for person in self.persons)

    def approvers(self) -> list[str]:
        """Return the users who can approve a payout, and confirm an invitation."""
        active = [person for person in self.persons if person.state == LoginState.ACTIVE]
        return [person.user for person in active if person.role in (LoginRole.OPERATOR, LoginRole.TREASURER)]

    def is_last_approver(self, user: str, revoked_by: str) -> bool:
        """Whether payouts require two people, and revoking a user may leave the revoking user alone."""
        person = next((person for person in self.persons if person.user == user), None)
        if not self.approval or person is None or person.role == LoginRole.AUDITOR:
            return False
        return set(self.approvers()) <= {user, revoked_by}


def lacks_deputy(roles: Sequence[str]) -> bool:
    """Whether the staff's work stops while an operator is away. roles: of the other active staff."""
    return LoginRole.OPERATOR not in roles


def read_people(cluster: Asker, *, owners: bool = False) -> People:
    """Return the staff who have a login, or else all owners."""
    pages = list(LedgerClient(cluster).login.list_pages(owners=owners))
    persons = []
    for page in pages:
        persons += page.logins
    return People(persons, mailing=pages[0].mailing, approval=pages[0].approval)


def read_proposals(cluster: Asker) -> list[Proposal]:
    """Return the staff logins that wait for a second user; none for a user who may not decide them."""
    try:
        return LedgerClient(cluster).login.proposals().proposals
    except NoPermissionError:
        return []


def owner_rules(owner: str) -> list[str]:
    """Return the ACL rules of an owner's user."""
    return ["on", f"~owner:{owner}", *_OWNER_RULES.split()]


def add_owner(cluster: Asker, owner: str) -> str:
    """Create an owner's user unless it exists, and return its name. A revoked owner is refused."""
    user = OWNER_PREFIX + owner
    LedgerClient(cluster).login.add(user, LoginRole.OWNER, "", owner_rules(owner))
    return user


def has_user(cluster: Asker, user: str) -> bool:
    """Whether a user exists. Without a users file, ACL GETUSER does not know the users of the pages."""
    described = fields(cluster.ask("ACL", "GETUSER", user))
    if "off" in described.get("flags", ()):
        raise ClusterError(f"the user {user} is turned off")
    return bool(described) or any(each.user == user for each in read_people(cluster).persons)


def add_staff(cluster: Asker, user: str, role: str | None, email: str | None = None) -> bool:
    """Create a user with a role of STAFF_RULES. Without a role, an existing user keeps its permissions.

    email: None keeps the address. Return False if the change waits for a second user."""
    staff = read_people(cluster).persons
    existing = next((person for person in staff if person.user == user), None)
    if role and existing is None:
        _require_distinct_name(cluster, user, staff)
    if not email:
        email = existing.email if existing else ""

    logins = LedgerClient(cluster).login
    if role:
        return logins.add(user, role, email, STAFF_RULES[LoginRole(role)].split())
    if not has_user(cluster, user):
        raise ClusterError(f"there is no user {user}: choose a role to create one")
    return logins.add(user, _current_role(cluster, user, existing), email)


def _require_distinct_name(cluster: Asker, user: str, staff: Sequence[LoginRow]) -> None:
    """Refuse a new name that a reader of the audit trail would take for another user's."""
    names = [person.user for person in staff]
    names += [proposal.user for proposal in read_proposals(cluster)]
    with suppress(NoPermissionError):
        names += cluster.ask("ACL", "USERS")

    similar = [name for name in names if name.casefold() == user.casefold()]
    if similar and user not in similar:
        raise ClusterError(f"{user} differs from the user {similar[0]} only in case: choose another name")


def change_role(cluster: Asker, user: str, role: str) -> bool:
    """Give a user a role of STAFF_RULES, and log it out. Return False if that waits for a second user."""
    return LedgerClient(cluster).login.role(user, role, STAFF_RULES[LoginRole(role)].split())


def _current_role(cluster: Asker, user: str, login: LoginRow | None) -> LoginRole:
    """Return the role of an existing user: that of its login, or else what its permissions suggest."""
    if login and login.role != LoginRole.OTHER:
        return login.role
    if cluster.ask("ACL", "DRYRUN", user, "OWNER", "SET", "any") == "OK":
        return LoginRole.OPERATOR
    return LoginRole.OTHER


def invite(cluster: BatchAsker, users: Sequence[str], progress: Progress = quiet) -> list[ClusterError]:
    """Mail invitations, and create the owners' users that are missing. Return the refusals."""
    advance = begin_step(progress, "inviting", len(users))
    refused: list[ClusterError] = []
    for first in range(0, len(users), _AT_ONCE):
        batch = users[first : first + _AT_ONCE]
        commands = []
        for user in batch:
            if user.startswith(OWNER_PREFIX):
                rules = owner_rules(user.removeprefix(OWNER_PREFIX))
                commands.append(add_command(user, LoginRole.OWNER, "", rules))
        commands += [invite_command(user) for user in batch]

        refused += [reply for reply in cluster.ask_all(commands) if isinstance(reply, ClusterError)]
        advance(len(batch))
    return refused


def site_url(settings: Settings, node: Member) -> str:
    """Return the URL of the pages: web.url, or else this node's."""
    return settings.web.url or node_url(settings, node)


def node_url(settings: Settings, node: Member) -> str:
    """Return the URL of the pages at a node's own port."""
    scheme = "https" if settings.security.client_tls else "http"
    return f"{scheme}://{shown_address((node.host, node.http_port))}"


def site_needs_ca(settings: Settings, url: str = "") -> bool:
    """Whether the pages have a certificate from the cluster's CA, because no proxy is in front of them.

    url: of the pages, if it is not web.url."""
    site = urlsplit(url or settings.web.url or "")
    if not settings.security.client_tls or site.scheme == "http":
        return False
    nodes = {_endpoint(member.host, member.http_port) for member in settings.cluster.nodes}
    return not site.hostname or _endpoint(site.hostname, site.port) in nodes


def _endpoint(host: str, port: int | None) -> tuple[str, int | None]:
    """Every node's certificate is valid for both localhost and 127.0.0.1."""
    host = host.lower()
    return "127.0.0.1" if host == "localhost" else host, port


def new_link(site: str, user: str) -> tuple[str, str]:
    """Return a login link, and the hash that makes it valid once the cluster has it."""
    secret = secrets.token_hex(24)
    return f"{site}/login/{user}/{secret}", hash_of(secret)


def link_validity(seconds: int) -> str:
    """Return LINK_S or INVITATION_S in words."""
    return "a week" if seconds == INVITATION_S else f"{seconds // 60} minutes"


def make_link(cluster: Asker, site: str, user: str, seconds: int = LINK_S) -> str:
    """Return a link that logs the user in once. site: see site_url."""
    url, hashed = new_link(site, user)
    LedgerClient(cluster).login.link(user, hashed, seconds)
    return url

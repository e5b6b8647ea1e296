"""Gives people access to the pages: roles, invitations and login links. All operations raise ClusterError."""

from __future__ import annotations

import secrets
from collections import Counter
from collections.abc import Sequence
from typing import NamedTuple
from urllib.parse import urlsplit

import msgspec

from super_node.ledger.enrollment.login_replies import PROPOSED, LoginRow
from super_node.ledger.enrollment.logins import (
    OWNER_PREFIX,
    LoginRole,
    Proposal,
)
from super_node.machine.logins import INVITATION_S, LINK_S
from super_node.runtime.asking import (
    Asker,
    BatchAsker,
    ClusterError,
    NoPermissionError,
    OldRulesError,
    Paged,
    ask_pages,
    fields,
)
from super_node.runtime.formatting import shown_address
from super_node.runtime.progress import Progress, begin_step, quiet
from super_node.security.users import hash_of
from super_node.settings import Member, Settings

STAFF_RULES: dict[str, str] = {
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


class _Page(Paged):
    mailing: bool
    logins: list[LoginRow]
    approval: bool = False


class _Proposals(msgspec.Struct):
    proposals: list[Proposal]


class People(NamedTuple):
    """mailing: whether a `notify` daemon is running, which sends the links. approval: whether payouts
    require two people, so that the pages restrict changes to the staff."""

    persons: list[LoginRow]
    mailing: bool
    approval: bool = False

    def sharing_an_address(self) -> list[str]:
        """Return the users whose login links go to the same mailbox as another user's."""
        counts = Counter(each.email.lower() for each in self.persons if each.email)
        return [each.user for each in self.persons if counts[each.email.lower()] > 1]


def read_people(cluster: Asker, *, owners: bool = False) -> People:
    """Return the staff who have a login, or else all owners."""
    pages = list(ask_pages(cluster, _Page, "LOGIN", "LIST", options=["OWNERS"] * owners))
    return People([each for page in pages for each in page.logins], pages[0].mailing, pages[0].approval)


def read_proposals(cluster: Asker) -> list[Proposal]:
    """Return the staff logins that wait for a second user; none for a user who may not decide them."""
    try:
        return msgspec.json.decode(cluster.ask("LOGIN", "PROPOSALS"), type=_Proposals).proposals
    except (NoPermissionError, OldRulesError):
        return []


def owner_rules(owner: str) -> list[str]:
    """Return the ACL rules of an owner's user."""
    return ["on", f"~owner:{owner}", *_OWNER_RULES.split()]


def _add_owner(user: str) -> list[str]:
    return ["LOGIN", "ADD", user, LoginRole.OWNER, "", *owner_rules(user.removeprefix(OWNER_PREFIX))]


def add_owner(cluster: Asker, owner: str) -> str:
    """Create an owner's user unless it exists, and return its name. A revoked owner is refused."""
    cluster.ask(*_add_owner(OWNER_PREFIX + owner))
    return OWNER_PREFIX + owner


def has_user(cluster: Asker, user: str) -> bool:
    """Whether a user exists. Without a users file, ACL GETUSER does not know the users of the pages."""
    described = fields(cluster.ask("ACL", "GETUSER", user))
    if "off" in described.get("flags", ()):
        raise ClusterError(f"the user {user} is turned off")
    return bool(described) or any(each.user == user for each in read_people(cluster).persons)


def add_staff(cluster: Asker, user: str, role: str | None, email: str | None = None) -> bool:
    """Create a user with a role of STAFF_RULES. Without a role, an existing user keeps its permissions.

    email: None keeps the address. Return False if the change waits for a second user."""
    known = next((each for each in read_people(cluster).persons if each.user == user), None)
    rules = STAFF_RULES[role].split() if role else []
    if not role and not has_user(cluster, user):
        raise ClusterError(f"there is no user {user}: choose a role to create one")
    if not role and known and known.role != LoginRole.OTHER:
        role = known.role
    elif not role:
        role = (
            LoginRole.OPERATOR
            if cluster.ask("ACL", "DRYRUN", user, "OWNER", "SET", "any") == "OK"
            else LoginRole.OTHER
        )
    reply = cluster.ask("LOGIN", "ADD", user, role, email or (known.email if known else ""), *rules)
    return bool(reply != PROPOSED)


def invite(cluster: BatchAsker, users: Sequence[str], progress: Progress = quiet) -> list[ClusterError]:
    """Mail invitations, and create the owners' users that are missing. Return the refusals."""
    advance, refused = begin_step(progress, "inviting", len(users)), list[ClusterError]()
    for first in range(0, len(users), _AT_ONCE):
        some = users[first : first + _AT_ONCE]
        commands = [_add_owner(each) for each in some if each.startswith(OWNER_PREFIX)]
        replies = cluster.ask_all([*commands, *(("LOGIN", "INVITE", each) for each in some)])
        refused += [each for each in replies if isinstance(each, ClusterError)]
        advance(len(some))
    return refused


def site_url(settings: Settings, node: Member) -> str:
    """Return the URL of the pages: web.url, or else this node's."""
    own = f"http{'s' * settings.security.client_tls}://{shown_address((node.host, node.http_port))}"
    return settings.web.url or own


def site_needs_ca(settings: Settings) -> bool:
    """Whether the pages have a certificate from the cluster's CA, because no proxy is in front of them."""
    url = urlsplit(settings.web.url or "")
    nodes = {(each.host.lower(), each.http_port) for each in settings.cluster.nodes}
    return settings.security.client_tls and (not url.netloc or (url.hostname, url.port) in nodes)


def open_pages_warning(settings: Settings) -> str:
    """Return who can read the pages at web.url without a login; "" if the cluster has users."""
    if not settings.web.url or settings.security.users_file or settings.security.login.user:
        return ""
    return (
        f"there is no users file, so the pages at {settings.web.url} are protected only once an owner has a "
        "login, and only if the proxy sets X-Forwarded-For. Check that header, or set security.users_file"
    )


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
    cluster.ask("LOGIN", "LINK", user, hashed, str(seconds))
    return url

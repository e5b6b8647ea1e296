"""Logins to the web pages: invitations, single-use links, sessions, and the forms that users have completed.

A *user* is a name with ACL rules. A user's *login* is the record of that user's access to the pages: a role,
an email address, and the tickets. A Ticket is a link, a browser session or a completed form. It has a key,
which is the hash of a secret, an expiry time and a value.

The logins are stored in the ledger, the part of the replicated state that also has the scored services and
their pay. So a session is valid on every node, and a logout ends it everywhere. The Raft log contains only
hashes of the secrets. All commands are safe to retry. web/sessions.py sends the internal commands, whose
names begin with "~".

An *owner* runs services and is paid for them. The *staff* are all users who do not belong to an owner.

A parameter named `rules` holds ACL rules. In contrast, `context.rules` and Rules are the rules version, the
version of the state machine's behavior that all members apply (runtime/rules.py).
"""

from __future__ import annotations

import re
from collections.abc import Sequence
from functools import partial
from itertools import filterfalse, islice
from typing import Annotated, NamedTuple

from super_node.commands import OK, READ, WRITE, Error, RefusedError, Reply
from super_node.ledger import arguments
from super_node.ledger.arguments import LookupKey, SecretHash
from super_node.ledger.enrollment.account_syntax import parse_email
from super_node.ledger.enrollment.audit_actions import AuditAction
from super_node.ledger.enrollment.login_replies import PROPOSED, LoginPage, LoginRow, LoginState
from super_node.ledger.enrollment.logins import (
    INVITATION_S,
    LINK_S,
    MAX_LINK_S,
    OWNER_PREFIX,
    PROPOSAL_MS,
    Login,
    LoginRole,
    Proposal,
    Ticket,
    TicketKind,
)
from super_node.ledger.enrollment.owner_commands import removed_among
from super_node.ledger.enrollment.owners import Owner
from super_node.ledger.enrollment.request_commands import void_proposals
from super_node.ledger.field_types import DAY_MS
from super_node.ledger.handlers import WithLedger, handler
from super_node.ledger.notification import notices
from super_node.ledger.notification.addressed import notify_staff
from super_node.ledger.notification.notice_kinds import LoginNotice, NoticeKind, StaffNews
from super_node.ledger.settings import APPROVAL
from super_node.ledger.state import Context, Ledger
from super_node.machine.users import MAX_USERS, UserTable, audited_change, set_user
from super_node.runtime.rules import Rules
from super_node.security.rights import NAME, rights_of

SESSION_S = 12 * 3600
# The limits of tickets per user. A new ticket evicts the oldest ticket of its kind.
MAX_LINKS = 5
MAX_SESSIONS = 10
MAX_FORMS = 100
# The maximum number of emails to one user within LINK_S, which is how long an emailed link is valid. When a
# user reaches this limit, the links in those emails have therefore not expired yet.
MAX_MAILS = 3
MAX_USERS_OF_ADDRESS = 20  # the most users that ~USERSOF returns for one email address
MAX_PROPOSALS = 20  # the most logins that can wait for a second user's confirmation (machine/staff.py)
USERS_PER_PAGE = 1000
_STAFF_ROLES = (LoginRole.OPERATOR, LoginRole.TREASURER, LoginRole.AUDITOR)
_NO_PERMISSIONS = (b"resetkeys", b"resetchannels", b"-@all")  # unlike `reset`, these keep the passwords
_ONE_SUBJECT = re.compile(r"(owner|follower):[^*?\[]+")  # an ACL key pattern for one owner or one service
# Internal writes that the leader accepts from other nodes (clients/loggable.py). Despite the name, not all of
# them come from web pages.
FROM_PAGES = (
    b"~LOGIN",
    b"~LOGOUT",
    b"~MAILLINKS",
    b"~FORMDONE",
    b"~PUSH",
    b"~PUSHDOWN",
    b"~INGRESS",
    b"~SUPERSEDED",
    b"~STORED",
    b"~FORMERURL",
    b"~NODEJOIN",
)


class Directory(NamedTuple):
    """The state that the commands of this module work on."""

    ledger: Ledger
    users: UserTable
    context: Context

    def login(self, user: str) -> Login:
        """Return a user's login. If the user has none, return an empty login without storing it."""
        return self.ledger.logins.by_user.get(user) or Login()

    def is_revoked(self, user: str) -> bool:
        """Return whether the user was disabled or deleted."""
        return self.login(user).deleted or self.users.lines.get(user, "").startswith("off")

    def owner(self, user: str) -> Owner | None:
        """Return the owner to whom this user belongs, or None.

        The user's name must be OWNER_PREFIX plus the owner's id. In addition, the only key pattern in the
        user's ACL rules must be `owner:ID`, which limits the user to that owner's data."""
        owner = self.ledger.owners.get(user.removeprefix(OWNER_PREFIX))
        if owner is None or owner.id == user:  # if they are equal, the name lacks OWNER_PREFIX
            return None
        return owner if rights_of(self.users.lines.get(user, "")).keys == [f"owner:{owner.id}"] else None

    def email(self, user: str) -> str:
        """Return the address for the user's login links, or "" if there is none or the user is revoked."""
        if self.is_revoked(user):
            return ""
        owner = self.owner(user)
        return owner.email if owner else self.login(user).email

    def is_colleague(self, user: str) -> bool:
        """Return whether the user is a member of the staff other than the acting user."""
        return user != self.context.actor.user and not self.owner(user)

    @property
    def requires_second_user(self) -> bool:
        """Whether changes to the staff's logins need a second user's confirmation (machine/staff.py).

        They do if the command comes from a web page while payouts require approval."""
        context = self.context
        is_page = context.actor.in_browser and context.rules >= Rules.TWO_PEOPLE
        return is_page and self.ledger.requires_approval(context.at_ms)

    def admitted(self, user: str) -> Login:
        """Return the user's stored login, which is created if necessary.

        Raise RefusedError if the user is revoked, or if there are too many logins."""
        logins = self.ledger.logins
        if self.is_revoked(user):
            raise RefusedError(f"ERR the access of {user} was revoked: restore it first")
        if user not in logins.by_user and len(logins.by_user) >= MAX_USERS:
            raise RefusedError(f"ERR at most {MAX_USERS} users may have a login")

        logins.in_use = True
        return logins.of(user)

    def find(self, tickets: list[Ticket], key: bytes) -> Ticket | None:
        """Return the ticket with this key, or None if there is no such ticket or it has expired."""
        for ticket in tickets:
            if ticket.key.encode() == key and self.context.at_ms < ticket.until:
                return ticket
        return None

    def issue(self, tickets: list[Ticket], limit: int, key: bytes, seconds: int, value: bytes = b"") -> None:
        """Add a ticket unless it exists. Drop expired tickets, and the oldest tickets beyond the limit."""
        if self.find(tickets, key) is not None:
            return

        now = self.context.at_ms
        valid = [ticket for ticket in tickets if now < ticket.until]
        valid.append(Ticket(key.decode(), now + 1000 * seconds, value.decode()))
        tickets[:] = valid[-limit:]

    def issue_link(self, login: Login, key: bytes, seconds: int, kind: str = "") -> None:
        """Add a login link. If the user then has more than MAX_LINKS links of this kind, drop the oldest.

        `kind` is "mailed", "invitation", or "" for a link from LOGIN LINK. Each attempt to send a mail adds a
        link. With one limit for all kinds, these attempts could evict a link that an operator has created."""
        if self.context.rules < Rules.MAILED_LINKS:
            kind = ""
        same_kind = [link for link in login.links if link.value == kind]
        self.issue(same_kind, MAX_LINKS, key, seconds, kind.encode())
        login.links = [link for link in login.links if link.value != kind] + same_kind

    def change_user(self, user: str, rules: Sequence[bytes], *, notifies: bool = True) -> None:
        """Change a user as ACL SETUSER does. Raise RefusedError if the change is rejected."""
        before = self.users.lines.get(user)
        reply = set_user(self.users, [b"ACL", b"SETUSER", user.encode(), *rules])
        if isinstance(reply, Error):
            raise RefusedError(reply)
        self.note_change(user, before, notifies=notifies)

    def note_change(self, user: str, before: str | None, *, notifies: bool = True) -> None:
        """If the user's ACL rules differ from `before`, record that in the audit trail and log the user out.

        Also drop the unconfirmed logins (machine/staff.py) that the user has proposed, or that are for this
        user. With `notifies`, notify the staff if the user belongs to the staff. `before` is None for a new
        user."""
        after = self.users.lines.get(user)
        if before == after:
            return

        self.ledger.audit(self.context, AuditAction.USER, *audited_change(user, before, after))
        if self.context.rules < Rules.LOGINS:
            return

        logins = self.ledger.logins
        logins.drop_proposals(user)
        if notifies and _is_staff(after or before or ""):
            is_on = after is not None and not after.startswith("off")
            notify_staff(self.ledger, self.context, StaffNews.USER if is_on else StaffNews.REVOKED, user)

        if self.is_revoked(user) or after is None:
            self.note_removed_address(user)

        # A created or deleted user loses any stored login, because a name can pass to another person.
        if before is None or after is None:
            logins.by_user.pop(user, None)
        if after is None and user.startswith(OWNER_PREFIX):
            logins.of(user).deleted = True  # no invitation may create this user again
        if self.is_revoked(user):
            self.login(user).email = ""
        if after is None or after.startswith("off"):
            void_proposals(self.ledger, self.context, user)  # the user's proposed payment accounts and URLs
        logins.log_out(user)

    def note_removed_address(self, user: str) -> None:
        """Record in the audit trail that a user is about to lose the address for login links."""
        email = self.login(user).email
        if email and self.context.rules >= Rules.REVOKED_LOGINS:
            old = {"name": user, "email": email}
            self.ledger.audit(self.context, AuditAction.USER_EMAIL, old, {"name": user, "email": ""})

    def mail(self, kind: NoticeKind, user: str) -> bool:
        """Ask `notify`, the separate program that sends mail, to mail a login link.

        Return whether a mail was requested. No mail is requested if the user has no address, or has recently
        been sent too many mails. Within LINK_S, the limit is MAX_MAILS, and an invitation is sent only if
        there has been no mail at all."""
        now = self.context.at_ms
        email = self.email(user)
        recent = [mailed_at for mailed_at in self.login(user).mailed_at if now < mailed_at + 1000 * LINK_S]
        limit = 1 if kind == NoticeKind.INVITED else MAX_MAILS
        if not email or len(recent) >= limit:
            return False

        self.admitted(user).mailed_at = [*recent, now]
        owner = self.owner(user)
        name = (owner.name or owner.id) if owner else user
        self.ledger.notices.announce(self.context, LoginNotice(kind, user, person_name=name), to=email)
        return True

    @property
    def is_mailing(self) -> bool:
        """Whether a `notify` program is running that can mail login links."""
        if self.ledger.lineage.successor is not None:  # a restored cluster has replaced this cluster
            return False

        # Only the `notify` program that holds the lease sends mail. If it can mail links, it stores the
        # lease's number (`generation`) under LINKS_MARK. Any other number is from an earlier holder.
        lease = self.ledger.notices.lease
        if lease is None or lease.until <= self.context.at_ms:
            return False
        return self.ledger.notices.marks.get(notices.LINKS_MARK) == str(lease.generation)


def _is_staff(rules: str) -> bool:
    """Return False if these ACL rules limit the user to a single owner or a single service, or else True."""
    keys = rights_of(rules).keys
    return len(keys) != 1 or not _ONE_SUBJECT.fullmatch(keys[0])


def _parse_user(raw: bytes) -> str:
    name = raw.decode("latin-1")
    if NAME.fullmatch(name) is None:
        raise RefusedError("ERR invalid user name: use 1 to 64 of A-Z a-z 0-9 _ . @ -")
    return name


def _parse_role(context: Context, raw: bytes) -> LoginRole:
    roles = list(LoginRole)
    if context.rules < Rules.AUDITORS:
        roles.remove(LoginRole.AUDITOR)
    role = LoginRole(raw.decode("latin-1"))
    if role not in roles:
        raise RefusedError(f"ERR invalid role: give one of {', '.join(roles)}")
    return role


def _parse_link_seconds(_directory: Directory, context: Context, raw: bytes) -> int:
    maximum = INVITATION_S if context.rules >= Rules.LONG_INVITATIONS else MAX_LINK_S
    return arguments.integer(raw, "seconds", 1, maximum)


UserName = Annotated[str, _parse_user]
Email = Annotated[str, parse_email]
LinkSeconds = Annotated[int, WithLedger(_parse_link_seconds)]

# No command here is allowed in MULTI (`nested`). `granted_with` names another command whose permission also
# grants this command.
_command = partial(handler, on=Directory, nested=False)
_admin = partial(_command, group="fleet", admin=True, granted_with="acl|setuser")
_internal = partial(_command, group="internal")


@_admin(
    "LOGIN ADD user role email [rule ...]",
    WRITE,
    help="Sets the role and email address of a user. With ACL rules, creates the user if it does not exist",
)
def add(
    directory: Directory, context: Context, user: UserName, raw_role: bytes, email: Email, *rules: bytes
) -> Reply:
    role = _parse_role(context, raw_role).value
    if (role == LoginRole.OWNER) != user.startswith(OWNER_PREFIX):
        raise RefusedError(f"ERR the names of owners' users, and no others, begin with '{OWNER_PREFIX}'")

    if role != LoginRole.OWNER and directory.requires_second_user:
        check_login(directory, user, role, email, rules)
        if _needs_second_user(directory, user, email, rules):
            _propose(directory, user, role, email, rules)
            return PROPOSED
    set_login(directory, user, role, email, rules)
    return OK


def _needs_second_user(directory: Directory, user: str, email: str, rules: Sequence[bytes]) -> bool:
    """Return whether the change could let the acting user log in as another user."""
    if user == directory.context.actor.user or _is_sole_staff_member(directory):
        return False
    # With ACL rules, the command may create the user. Without them, it can only create the user's login.
    is_new = user not in (directory.users.lines if rules else directory.ledger.logins.by_user)
    return is_new or directory.is_revoked(user) or email != directory.login(user).email


def _is_sole_staff_member(directory: Directory) -> bool:
    """Return whether the acting user turned on the approval of payouts, and has never had a colleague.

    Nobody could then confirm a proposal, so this user may add the first colleague alone."""
    ledger = directory.ledger
    approval = ledger.settings.values.get(APPROVAL)
    # Collect the staff except auditors, the user who set the approval, and all who made or approved a payout.
    users = {user for user, login in ledger.logins.staff().items() if login.role != LoginRole.AUDITOR}
    users.add(approval.user if approval else "")
    for book in ledger.books.payouts.values():
        users.update(step.user for step in (book.opened, *book.approvals))

    if users != {directory.context.actor.user}:
        return False
    # A former staff member can be missing from `users`, because revoking a user from a node's users file
    # deletes that user's login. Only a USER_LOGOUT entry in the audit trail remains.
    return not any(entry.action == AuditAction.USER_LOGOUT for entry in ledger.audit_trail.entries)


def _propose(
    directory: Directory,
    user: str,
    role: str,
    email: str,
    rules: Sequence[bytes],
    *,
    changes_role: bool = False,
) -> None:
    """Store a LOGIN ADD or LOGIN ROLE as a proposal, which a second user must confirm (machine/staff.py)."""
    ledger = directory.ledger
    context = directory.context
    waiting = {proposal.user: proposal for proposal in ledger.logins.open_proposals(context.at_ms)}
    earlier = waiting.pop(user, None)
    if earlier and (earlier.role, earlier.email) == (role, email):
        return
    if len(waiting) >= MAX_PROPOSALS:
        raise RefusedError(f"ERR {MAX_PROPOSALS} logins already wait for a second user: reject some first")
    # A proposal stores its ACL rules as text, so they must be valid UTF-8.
    if any(rule.decode(errors="replace").encode() != rule for rule in rules):
        raise RefusedError("ERR an ACL rule must be UTF-8 text")

    waiting[user] = Proposal(
        serial=ledger.audit_trail.newest + 1,  # the number of the audit entry below
        by=context.actor.user,
        until=context.at_ms + PROPOSAL_MS,
        user=user,
        role=role,
        email=email,
        former_email=directory.login(user).email,
        rules=tuple(rule.decode() for rule in rules),
        changes_role=changes_role,
    )
    ledger.audit(context, AuditAction.USER_PROPOSE, None, waiting[user].audited())
    ledger.logins.proposals = waiting
    notify_staff(ledger, context, StaffNews.PROPOSED, f"{user} {email}")


def check_login(directory: Directory, user: str, role: str, email: str, rules: Sequence[bytes]) -> None:
    """Raise RefusedError if a staff login conflicts with an existing user or address."""
    if rules:
        _check_role(directory, user, role)
        _check_same_person(directory, user, email)
    if email and email != directory.login(user).email:
        for other, login in directory.ledger.logins.staff().items():
            if other != user and login.email.lower() == email.lower():
                raise RefusedError(f"ERR {other} has this address: approval requires one for each person")


def _check_role(directory: Directory, user: str, role: str) -> None:
    """Raise RefusedError if a replicated user with this name exists, but does not have this role."""
    has_role = directory.owner(user) if role == LoginRole.OWNER else directory.login(user).role == role
    if user in directory.users.lines and not has_role:
        raise RefusedError(f"ERR the user {user} already exists with other permissions")


def _check_same_person(directory: Directory, user: str, email: str) -> None:
    """Raise RefusedError if the user to be created exists with another address, and so may be a namesake."""
    if directory.context.rules < Rules.OWN_LOGINS or directory.is_revoked(user):
        return
    is_other_user = user in directory.users.lines and user != directory.context.actor.user
    if is_other_user and email.lower() != directory.login(user).email.lower():
        raise RefusedError(
            f"ERR the user {user} already exists: choose another name. To change the address of {user}, give "
            "no role, as for an existing user"
        )


def _is_invitation(directory: Directory, role: str, rules: Sequence[bytes]) -> bool:
    """Return whether a new user joins the staff without a password.

    The staff then gets a single notice, instead of one about the new user and one about the new address. An
    old log can have a sender that lacked this notice, so the result also depends on sends_details()."""
    # These ACL rules set a password, set a password's hash, or accept any password.
    has_password = any(rule.lower().startswith((b">", b"#", b"nopass")) for rule in rules)
    is_staff = role in _STAFF_ROLES
    return is_staff and not has_password and directory.ledger.notices.sends_details(directory.context)


def set_login(directory: Directory, user: str, role: str, email: str, rules: Sequence[bytes]) -> None:
    """Apply LOGIN ADD without asking for a second user. Raise RefusedError if the login is rejected."""
    ledger = directory.ledger
    context = directory.context
    is_invitation = False
    if rules and not directory.is_revoked(user):
        _check_role(directory, user, role)
        _check_same_person(directory, user, email)
        if user not in directory.users.lines:
            is_invitation = _is_invitation(directory, role, rules)
            directory.change_user(user, rules, notifies=not is_invitation)
            if is_invitation:
                notify_staff(ledger, context, StaffNews.ADDED, f"{user} {role} {email}")

    login = directory.admitted(user)
    if email != login.email:
        old = {"name": user, "email": login.email}
        new = {"name": user, "email": email}
        ledger.audit(context, AuditAction.USER_EMAIL, old, new)
        ledger.logins.proposals.pop(user, None)
        if not is_invitation:  # notify before the change, so that the former address gets the notice
            notify_staff(ledger, context, StaffNews.EMAIL, f"{user} {email}")
        if login.email:  # end the links and sessions that may stem from mails to the former address
            login.log_out()

    login.role = role
    login.email = email


@_admin(
    "LOGIN ROLE user role rule [rule ...]",
    WRITE,
    rules=Rules.CHANGED_ROLES,
    help="Gives a member of the staff another role, and replaces its permissions by these ACL rules",
)
def set_role(
    directory: Directory,
    context: Context,
    user: UserName,
    raw_role: bytes,
    first_rule: bytes,
    *more_rules: bytes,
) -> Reply:
    rules = (first_rule, *more_rules)
    role = _parse_role(context, raw_role).value
    if role not in _STAFF_ROLES:
        raise RefusedError(f"ERR invalid role: give one of {', '.join(_STAFF_ROLES)}")
    _check_new_role(directory, user, role)
    if role == directory.login(user).role:
        return OK

    if directory.requires_second_user and not _is_sole_staff_member(directory):
        _propose(directory, user, role, directory.login(user).email, rules, changes_role=True)
        return PROPOSED
    change_role(directory, user, role, rules)
    return OK


def _check_new_role(directory: Directory, user: str, role: str) -> None:
    if user.startswith(OWNER_PREFIX):
        raise RefusedError("ERR an owner's user has no other role: invite that person under another name")
    if user not in directory.users.lines:
        raise RefusedError(f"ERR {user} is unknown, or has its permissions from the users file")
    if directory.is_revoked(user):
        raise RefusedError(f"ERR the access of {user} was revoked: restore it first")

    staff = directory.ledger.logins.staff()
    operators = [name for name, login in staff.items() if login.role == LoginRole.OPERATOR]
    if role != LoginRole.OPERATOR and list(filterfalse(directory.is_revoked, operators)) == [user]:
        raise RefusedError(f"ERR {user} is the last operator: first make somebody else an operator")


def change_role(directory: Directory, user: str, role: str, rules: Sequence[bytes]) -> None:
    """Apply LOGIN ROLE without asking for a second user. The user's sessions and links end."""
    _check_new_role(directory, user, role)
    login = directory.admitted(user)
    directory.change_user(user, [*_NO_PERMISSIONS, *rules])
    login.role = role


@_admin("LOGIN INVITE user", WRITE, help="Mails an invitation with a login link to a user")
def invite(directory: Directory, _context: Context, user: UserName) -> bool:
    return directory.mail(NoticeKind.INVITED, user)


@_admin("LOGIN LINK user hash seconds", WRITE, help="Registers the secret of a login link")
def register_link(
    directory: Directory, context: Context, user: UserName, key: SecretHash, seconds: LinkSeconds
) -> Reply:
    is_of_colleague = directory.is_colleague(user)
    if is_of_colleague and directory.requires_second_user:
        raise RefusedError(
            f"ERR payouts require two people, so {user} gets a link only by mail or from the command line"
        )
    login = directory.admitted(user)
    if directory.find(login.links, key) is None:
        directory.issue_link(login, key, seconds)
        directory.ledger.audit(context, AuditAction.USER_LINK, None, {"name": user})
        if is_of_colleague:
            notify_staff(directory.ledger, context, StaffNews.LINK, user)
    return OK


@_admin("LOGIN REVOKE user", WRITE, help="Turns a user off, and ends its sessions and links")
def revoke(directory: Directory, context: Context, user: UserName) -> Reply:
    """Revoke a user.

    A user from a node's users file is not replicated, so it cannot be disabled here. It loses only its login,
    which consists of its address, sessions and links."""
    ledger = directory.ledger
    if user in directory.users.lines:
        directory.change_user(user, [b"off", b"resetpass"])
    elif not directory.is_revoked(user) and user in ledger.logins.by_user:
        notify_staff(ledger, context, StaffNews.REVOKED, user)
        ledger.logins.drop_proposals(user)
        directory.note_removed_address(user)
        del ledger.logins.by_user[user]
        ledger.audit(context, AuditAction.USER_LOGOUT, None, {"name": user})

    void_proposals(ledger, context, user)  # the user's proposed payment accounts and URLs
    return OK


@_admin("LOGIN RESTORE user", WRITE, help="Lets a revoked user be invited again")
def restore(directory: Directory, _context: Context, user: UserName) -> Reply:
    if directory.requires_second_user and directory.is_revoked(user) and not user.startswith(OWNER_PREFIX):
        raise RefusedError(f"ERR payouts require two people: invite {user} again, and have that confirmed")
    restore_user(directory, user)
    return OK


def restore_user(directory: Directory, user: str) -> None:
    """Undo a user's revocation, as LOGIN RESTORE does, but without asking for a second user."""
    if directory.is_revoked(user) and directory.context.rules >= Rules.REVOKED_LOGINS:
        directory.login(user).logged_in_at = None
    directory.login(user).deleted = False
    if user in directory.users.lines:
        directory.change_user(user, [b"on"])


@_admin(
    "LOGIN LIST cursor [OWNERS]",
    READ,
    as_json=True,
    slow=True,
    help="Returns up to 1000 logins of the staff, or of the owners, as JSON",
)
def list_logins(
    directory: Directory, context: Context, raw_cursor: bytes, option: bytes | None = None
) -> LoginPage:
    if option is not None and option.upper() != b"OWNERS":
        raise RefusedError("ERR use LOGIN LIST cursor [OWNERS]")
    cursor = arguments.integer(raw_cursor, "cursor", low=0)

    ledger = directory.ledger
    lists_owners = option is not None
    total = len(ledger.owners if lists_owners else ledger.logins.by_user)
    begin = min(cursor, total)
    end = begin + USERS_PER_PAGE
    if lists_owners:
        owners = [owner for owner in islice(ledger.owners.values(), begin, end) if not owner.is_erased]
        removed = removed_among(ledger, owners)
        rows = [_owner_row(directory, owner) for owner in owners if owner.id not in removed]
    else:
        logins = islice(ledger.logins.by_user.items(), begin, end)
        rows = [_staff_row(directory, user, login) for user, login in logins if login.role != LoginRole.OWNER]

    return LoginPage(
        cursor=end if end < total else None,
        mailing=directory.is_mailing,
        logins=rows,
        approval=ledger.requires_approval(context.at_ms),
    )


def _owner_row(directory: Directory, owner: Owner) -> LoginRow:
    user = OWNER_PREFIX + owner.id
    if directory.is_revoked(user):
        state = LoginState.REVOKED
    elif user in directory.users.lines:
        state = LoginState.ACTIVE
    else:
        state = LoginState.NO_USER

    login = directory.login(user)
    return LoginRow(
        user=user,
        name=owner.name or owner.id,
        role=LoginRole.OWNER,
        email=owner.email,
        state=state,
        invited=bool(login.mailed_at),
        logged_in_at=login.logged_in_at,
    )


def _staff_row(directory: Directory, user: str, login: Login) -> LoginRow:
    return LoginRow(
        user=user,
        name=user,
        role=LoginRole(login.role),
        email=login.email,
        state=LoginState.REVOKED if directory.is_revoked(user) else LoginState.ACTIVE,
        invited=bool(login.mailed_at),
        logged_in_at=login.logged_in_at,
    )


@_admin(
    "NOTICE LINK user hash email",
    WRITE,
    group="followers",
    granted_with="notice|mark",
    help="Registers the secret of a login link that was requested for this address within the last day",
)
def mailed_link(
    directory: Directory, _context: Context, user: UserName, key: SecretHash, email: bytes
) -> bool:
    return _register_mailed(directory, user, key, email, LINK_S, "mailed")


@_admin(
    "NOTICE INVITE user hash email",
    WRITE,
    group="followers",
    granted_with="notice|link",
    help="Registers a link as NOTICE LINK does, but for an invitation, which lasts a week",
)
def mailed_invitation(
    directory: Directory, _context: Context, user: UserName, key: SecretHash, email: bytes
) -> bool:
    return _register_mailed(directory, user, key, email, INVITATION_S, "invitation")


def _register_mailed(
    directory: Directory, user: str, key: bytes, email: bytes, seconds: int, kind: str
) -> bool:
    """Register a link that `notify` is about to mail, and return whether the link was accepted.

    The link must have been requested within the last day, and `email` must still be the user's address."""
    login = directory.login(user)
    since = directory.context.at_ms - DAY_MS
    was_requested = any(mailed_at > since for mailed_at in login.mailed_at)
    if not was_requested or directory.email(user).encode() != email:
        return False
    directory.issue_link(login, key, seconds, kind)
    return True


@_internal("~USERSOF email", READ, slow=True, help="Returns the users that have this address")
def users_of(directory: Directory, _context: Context, raw_email: bytes) -> list[str]:
    ledger = directory.ledger
    email = raw_email.decode().lower()
    users = [user for user, login in ledger.logins.by_user.items() if login.email.lower() == email]
    owners = [owner for owner in ledger.owners.values() if owner.email.lower() == email]
    removed = removed_among(ledger, owners)
    users += [OWNER_PREFIX + owner.id for owner in owners if owner.id not in removed]
    return list(islice(filter(directory.email, users), MAX_USERS_OF_ADDRESS))


@_internal("~MAILLINKS [user ...]", WRITE, help="Mails links; returns whether notify runs")
def mail_links(directory: Directory, _context: Context, *raw_users: bytes) -> bool:
    if not directory.is_mailing:
        return False
    for raw_user in raw_users:
        directory.mail(NoticeKind.LOGIN, _parse_user(raw_user))
    return True


@_internal("~LOGIN user session mark [link]", WRITE, help="Begins a session, and spends a link")
def log_in(
    directory: Directory,
    context: Context,
    user: UserName,
    session: SecretHash,
    mark: bytes,
    link_key: bytes | None = None,
) -> bool:
    """Begin a session. Return False if the link is not valid.

    Without `link_key`, the sending node has verified a password. `mark` is the hash of the user's ACL rules
    on that node. It is stored with the session, and web/sessions.py accepts the session only while the user's
    rules have that hash."""
    if directory.find(directory.login(user).sessions, session):  # a retry; the link has been used up already
        return True

    if link_key is not None:
        links = directory.login(user).links
        link = directory.find(links, link_key)
        if link is None:
            return False
        links.remove(link)

    login = directory.admitted(user)
    login.logged_in_at = context.at_ms
    directory.issue(login.sessions, MAX_SESSIONS, session, SESSION_S, mark)
    return True


@_internal("~LOGOUT user session", WRITE, help="Ends a session")
def log_out(directory: Directory, _context: Context, user: UserName, key: bytes) -> Reply:
    sessions = directory.login(user).sessions
    if session := directory.find(sessions, key):
        sessions.remove(session)
    return OK


@_internal("~FORMDONE user key outcome", WRITE, help="Records the outcome of a form")
def complete_form(
    directory: Directory, _context: Context, user: UserName, raw_key: bytes, outcome: bytes
) -> Reply:
    forms = directory.admitted(user).forms
    directory.issue(forms, MAX_FORMS, arguments.secret_hash(raw_key), SESSION_S, outcome)
    return OK


@_internal("~TICKET user kind key", READ, help="Returns the value of a valid link, session or form")
def read_ticket(
    directory: Directory, _context: Context, user: LookupKey, kind: LookupKey, key: bytes
) -> str | None:
    login = directory.login(user)
    tickets: dict[str, list[Ticket]] = {
        TicketKind.LINK: login.links,
        TicketKind.SESSION: login.sessions,
        TicketKind.FORM: login.forms,
    }
    ticket = directory.find(tickets.get(kind, []), key)
    return None if ticket is None else ticket.value

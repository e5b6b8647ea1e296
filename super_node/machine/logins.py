"""Logins to the pages: invitations, single-use links, sessions, and the forms that each user has completed.

They are replicated, so a session holds on every node and a logout ends it everywhere. The log contains only
hashes of the secrets. All commands are idempotent. The internal ones are sent by web/sessions.py.
"""

from __future__ import annotations

import re
from functools import partial
from itertools import islice
from typing import NamedTuple

import msgspec

from super_node.commands import ANY, OK, READ, WRITE, Error, RefusedError, Reply, Simple, Words, command
from super_node.ledger import arguments
from super_node.ledger.enrollment.logins import (
    AUDITOR,
    OWNER,
    OWNER_PREFIX,
    PROPOSAL_MS,
    ROLES,
    Login,
    Proposal,
    Ticket,
)
from super_node.ledger.enrollment.owner_commands import parse_email
from super_node.ledger.enrollment.owners import Owner
from super_node.ledger.enrollment.request_commands import void_proposals
from super_node.ledger.field_types import DAY_MS
from super_node.ledger.notification import notices
from super_node.ledger.notification.notices import StaffNews
from super_node.ledger.settings import APPROVAL
from super_node.ledger.state import Context, Ledger
from super_node.machine.users import MAX_USERS, UserTable, audited_change, set_user
from super_node.runtime.rules import Rules
from super_node.security.rights import NAME, rights_of

LINK_S, LONGEST_LINK_S, SESSION_S = 600, 86_400, 12 * 3600
INVITATION_S = 7 * 86_400
MOST_LINKS, MOST_SESSIONS, MOST_FORMS = 5, 10, 100  # of each user; a new one displaces the oldest
MOST_MAILS = 3  # to each user within LINK_S, so a user who gets no further mail has a valid link
MOST_USERS_OF_ADDRESS = 20
MOST_PROPOSALS = 20
USERS_A_PAGE = 1000
PROPOSED = Simple("PROPOSED")  # the reply to a page's LOGIN ADD that waits for machine/staff.py
_ONE_SUBJECT = re.compile(r"(owner|follower):[^*?\[]+")  # a key pattern
# The internal writes that nodes forward.
FROM_PAGES = (
    b"~LOGIN",
    b"~LOGOUT",
    b"~MAILLINKS",
    b"~FORMDONE",
    b"~PUSH",
    b"~PUSHDOWN",
    b"~INGRESS",
    b"~SUPERSEDED",
    b"~FORMERURL",
    b"~NODEJOIN",
)


class Directory(NamedTuple):
    """The state that the commands of this module work on."""

    ledger: Ledger
    users: UserTable
    context: Context

    def login(self, user: str) -> Login:
        """Return a user's login, or an empty one that is not stored."""
        return self.ledger.logins.by_user.get(user) or Login()

    def is_revoked(self, user: str) -> bool:
        """Whether the user was turned off or deleted."""
        return self.login(user).deleted or self.users.lines.get(user, "").startswith("off")

    def owner(self, user: str) -> Owner | None:
        """Return the owner whose user this is. The name alone is no proof of that."""
        owner = self.ledger.owners.get(user.removeprefix(OWNER_PREFIX))
        if owner is None or owner.id == user:
            return None
        return owner if rights_of(self.users.lines.get(user, "")).keys == [f"owner:{owner.id}"] else None

    def email(self, user: str) -> str:
        """Return the address that gets the user's links; "" if there is none, or the user is revoked."""
        return "" if self.is_revoked(user) else (self.owner(user) or self.login(user)).email

    def is_colleague(self, user: str) -> bool:
        """Whether this is neither the acting user nor an owner's user."""
        return user != self.context.actor.user and not self.owner(user)

    @property
    def takes_two(self) -> bool:
        """Whether the command comes from a page while payouts require approval."""
        context = self.context
        is_page = context.actor.in_browser and context.rules >= Rules.TWO_PEOPLE
        return is_page and self.ledger.requires_approval(context.at_ms)

    def admitted(self, user: str) -> Login:
        """Return the stored login of a user who may log in. Raises RefusedError."""
        logins = self.ledger.logins
        if self.is_revoked(user):
            raise RefusedError(f"ERR the access of {user} was revoked: restore it first")
        if user not in logins.by_user and len(logins.by_user) >= MAX_USERS:
            raise RefusedError(f"ERR at most {MAX_USERS} users may have a login")
        logins.in_use = True
        return logins.of(user)

    def find(self, tickets: list[Ticket], key: bytes) -> Ticket | None:
        """Return the ticket with this key, unless it has expired."""
        return next((it for it in tickets if it.key.encode() == key and self.context.at_ms < it.until), None)

    def issue(self, tickets: list[Ticket], most: int, key: bytes, seconds: int, value: bytes = b"") -> None:
        """Add a ticket, and drop those that have expired or exceed the bound."""
        now = self.context.at_ms
        if self.find(tickets, key) is None:
            new = Ticket(key.decode(), now + 1000 * seconds, value.decode())
            tickets[:] = [*(each for each in tickets if now < each.until), new][-most:]

    def issue_link(self, login: Login, key: bytes, seconds: int, kind: str = "") -> None:
        """Add a link. Each retry of a mail adds one, so only links of one kind displace each other."""
        if self.context.rules < Rules.MAILED_LINKS:
            kind = ""
        same = [each for each in login.links if each.value == kind]
        self.issue(same, MOST_LINKS, key, seconds, kind.encode())
        login.links = [each for each in login.links if each.value != kind] + same

    def change_user(self, user: str, rules: Words) -> None:
        """Do what ACL SETUSER does. Raises RefusedError."""
        before = self.users.lines.get(user)
        if isinstance(reply := set_user(self.users, [b"ACL", b"SETUSER", user.encode(), *rules]), Error):
            raise RefusedError(reply)
        self.note_change(user, before)

    def note_change(self, user: str, before: str | None) -> None:
        """If a user's rules are no longer `before`, record that in the audit trail and log the user out."""
        after, logins = self.users.lines.get(user), self.ledger.logins
        if before == after:
            return
        self.ledger.audit(self.context, "user", *audited_change(user, before, after))
        if self.context.rules < Rules.LOGINS:
            return
        logins.drop_proposals(user)
        if _is_staff(after or before or ""):
            is_on = after is not None and not after.startswith("off")
            self.ledger.notify_staff(self.context, StaffNews.USER if is_on else StaffNews.REVOKED, user)
        if before is None or after is None:  # the next user of this name may be another person
            logins.by_user.pop(user, None)
        if after is None and user.startswith(OWNER_PREFIX):
            logins.of(user).deleted = True
        if self.is_revoked(user):
            self.login(user).email = ""
        if after is None or after.startswith("off"):
            void_proposals(self.ledger, self.context, user)
        logins.log_out(user)

    def mail(self, kind: str, user: str) -> bool:
        """Have `notify` mail a link, unless the user has no address or has had too many lately."""
        now, email, owner = self.context.at_ms, self.email(user), self.owner(user)
        recent = [each for each in self.login(user).mailed_at if now < each + 1000 * LINK_S]
        if not email or len(recent) >= (1 if kind == notices.INVITED else MOST_MAILS):
            return False
        self.admitted(user).mailed_at = [*recent, now]
        name = (owner.name or owner.id) if owner else user
        self.ledger.notices.add(self.context, kind, user, text=name, to=email)
        return True

    @property
    def is_mailing(self) -> bool:
        """Whether a `notify` daemon is running that can mail links."""
        if self.ledger.lineage.successor is not None:
            return False
        lease, turn = self.ledger.notices.lease, self.ledger.notices.marks.get(notices.LINKS_MARK)
        return lease is not None and self.context.at_ms < lease.until and turn == str(lease.turn)


def _is_staff(rules: str) -> bool:
    """Whether these ACL rules are not limited to one owner or one follower."""
    keys = rights_of(rules).keys
    return len(keys) != 1 or not _ONE_SUBJECT.fullmatch(keys[0])


def _user(raw: bytes) -> str:
    if NAME.fullmatch(name := raw.decode("latin-1")) is None:
        raise RefusedError("ERR invalid user name: use 1 to 64 of A-Z a-z 0-9 _ . @ -")
    return name


_command = partial(command, on=Directory, nested=False, rules=Rules.LOGINS)
_admin = partial(_command, group="fleet", admin=True, granted_with="acl|setuser")
_internal = partial(_command, group="internal")


@_admin(
    "LOGIN ADD user role email [rule ...]",
    WRITE,
    words=(5, ANY),
    help="Sets the role and email address of a user. With ACL rules, creates the user if it does not exist",
)
def add(directory: Directory, words: Words) -> Reply:
    user, role, email, rules = _user(words[2]), words[3].decode("latin-1"), parse_email(words[4]), words[5:]
    roles = (*ROLES, AUDITOR) if directory.context.rules >= Rules.AUDITORS else ROLES
    if role not in roles:
        raise RefusedError(f"ERR invalid role: give one of {', '.join(roles)}")
    if (role == OWNER) != user.startswith(OWNER_PREFIX):
        raise RefusedError(f"ERR the names of owners' users, and no others, begin with '{OWNER_PREFIX}'")
    if role != OWNER and directory.takes_two:
        check_login(directory, user, role, email, rules)
        if _needs_second_user(directory, user, email, rules):
            _propose(directory, user, role, email, rules)
            return PROPOSED
    set_login(directory, user, role, email, rules)
    return OK


def _needs_second_user(directory: Directory, user: str, email: str, rules: Words) -> bool:
    """Whether the change could let the acting user log in as another user."""
    if user == directory.context.actor.user or _is_first_colleague(directory):
        return False
    is_new = user not in (directory.users.lines if rules else directory.ledger.logins.by_user)
    return is_new or directory.is_revoked(user) or email != directory.login(user).email


def _is_first_colleague(directory: Directory) -> bool:
    """Whether the acting user has turned approval on, and there has never been anybody to ask."""
    ledger = directory.ledger
    switch = ledger.settings.values.get(APPROVAL)
    users = {user for user, login in ledger.logins.staff().items() if login.role != AUDITOR}
    users.add(switch.user if switch else "")
    for book in ledger.books.payouts.values():
        users.update(each.user for each in (book.opened, *book.approvals))
    if users != {directory.context.actor.user}:
        return False
    return not any(each.action == "user.logout" for each in ledger.audit_trail.entries)


def _propose(directory: Directory, user: str, role: str, email: str, rules: Words) -> None:
    ledger, context = directory.ledger, directory.context
    waiting = {each.user: each for each in ledger.logins.open_proposals(context.at_ms)}
    earlier = waiting.pop(user, None)
    if earlier and (earlier.role, earlier.email) == (role, email):
        return
    if len(waiting) >= MOST_PROPOSALS:
        raise RefusedError(f"ERR {MOST_PROPOSALS} logins already wait for a second user: reject some first")
    ledger.audit(context, "user.propose", None, {"name": user, "email": email})
    waiting[user] = Proposal(
        serial=ledger.audit_trail.newest,
        by=context.actor.user,
        until=context.at_ms + PROPOSAL_MS,
        user=user,
        role=role,
        email=email,
        former_email=directory.login(user).email,
        rules=tuple(each.decode() for each in rules),
    )
    ledger.logins.proposals = waiting
    ledger.notify_staff(context, StaffNews.PROPOSED, f"{user} {email}")


def check_login(directory: Directory, user: str, role: str, email: str, rules: Words) -> None:
    """Raise RefusedError if a staff login conflicts with an existing one."""
    if rules:
        _check_role(directory, user, role)
    if email and email != directory.login(user).email:
        for other, login in directory.ledger.logins.staff().items():
            if other != user and login.email.lower() == email.lower():
                raise RefusedError(f"ERR {other} has this address: approval requires one for each person")


def _check_role(directory: Directory, user: str, role: str) -> None:
    has_role = directory.owner(user) if role == OWNER else directory.login(user).role == role
    if user in directory.users.lines and not has_role:
        raise RefusedError(f"ERR the user {user} already exists with other permissions")


def set_login(directory: Directory, user: str, role: str, email: str, rules: Words) -> None:
    """Carry out LOGIN ADD. Raises RefusedError."""
    if rules and not directory.is_revoked(user):
        _check_role(directory, user, role)
        if user not in directory.users.lines:
            directory.change_user(user, rules)
    login = directory.admitted(user)
    if email != login.email:
        old, new = ({"name": user, "email": each} for each in (login.email, email))
        directory.ledger.audit(directory.context, "user.email", old, new)
        directory.ledger.logins.proposals.pop(user, None)
        # Before the change, so that the former address is notified.
        directory.ledger.notify_staff(directory.context, StaffNews.EMAIL, f"{user} {email}")
        if login.email:
            login.log_out()
    login.role, login.email = role, email


@_admin("LOGIN INVITE user", WRITE, words=3, help="Mails an invitation with a login link to a user")
def invite(directory: Directory, words: Words) -> Reply:
    return int(directory.mail(notices.INVITED, _user(words[2])))


@_admin("LOGIN LINK user hash seconds", WRITE, words=5, help="Registers the secret of a login link")
def link(directory: Directory, words: Words) -> Reply:
    user, key = _user(words[2]), arguments.secret_hash(words[3])
    longest = INVITATION_S if directory.context.rules >= Rules.LONG_INVITATIONS else LONGEST_LINK_S
    seconds = arguments.integer(words[4], "seconds", 1, longest)
    is_of_colleague = directory.is_colleague(user)
    if is_of_colleague and directory.takes_two:
        raise RefusedError(
            f"ERR payouts require two people, so {user} gets a link only by mail or from the command line"
        )
    login = directory.admitted(user)
    if directory.find(login.links, key) is None:
        directory.issue_link(login, key, seconds)
        directory.ledger.audit(directory.context, "user.link", None, {"name": user})
        if is_of_colleague:
            directory.ledger.notify_staff(directory.context, StaffNews.LINK, user)
    return OK


@_admin("LOGIN REVOKE user", WRITE, words=3, help="Turns a user off, and ends its sessions and links")
def revoke(directory: Directory, words: Words) -> Reply:
    """A user of the users file cannot be turned off here. It loses its address, sessions and links."""
    user = _user(words[2])
    if user in directory.users.lines:
        directory.change_user(user, [b"off", b"resetpass"])
    elif not directory.is_revoked(user) and user in directory.ledger.logins.by_user:
        directory.ledger.notify_staff(directory.context, StaffNews.REVOKED, user)
        directory.ledger.logins.drop_proposals(user)
        del directory.ledger.logins.by_user[user]
        directory.ledger.audit(directory.context, "user.logout", None, {"name": user})
    void_proposals(directory.ledger, directory.context, user)
    return OK


@_admin("LOGIN RESTORE user", WRITE, words=3, help="Lets a revoked user be invited again")
def restore(directory: Directory, words: Words) -> Reply:
    user = _user(words[2])
    if directory.takes_two and directory.is_revoked(user) and not user.startswith(OWNER_PREFIX):
        raise RefusedError(f"ERR payouts require two people: invite {user} again, and have that confirmed")
    restore_user(directory, user)
    return OK


def restore_user(directory: Directory, user: str) -> None:
    """Carry out LOGIN RESTORE."""
    directory.login(user).deleted = False
    if user in directory.users.lines:
        directory.change_user(user, [b"on"])


@_admin(
    "LOGIN LIST cursor [OWNERS]",
    READ,
    words=(3, 4),
    slow=True,
    help="Returns up to 1000 logins of the staff, or of the owners, as JSON",
)
def list_logins(directory: Directory, words: Words) -> Reply:
    ledger, of_owners = directory.ledger, len(words) == 4
    if of_owners and words[3].upper() != b"OWNERS":
        raise RefusedError("ERR use LOGIN LIST cursor [OWNERS]")
    names = ledger.owners if of_owners else ledger.logins.by_user
    begin = min(arguments.integer(words[2], "cursor", low=0), len(names))
    end, found = begin + USERS_A_PAGE, []
    for name in islice(names, begin, end):
        owner, user = (ledger.owners[name], OWNER_PREFIX + name) if of_owners else (None, name)
        login, exists = directory.login(user), owner is None or user in directory.users.lines
        if owner and owner.is_erased:
            continue
        if owner or login.role != OWNER:
            found.append(
                {
                    "user": user,
                    "name": (owner and owner.name) or name,
                    "role": OWNER if owner else login.role,
                    "email": (owner or login).email,
                    "state": "revoked" if directory.is_revoked(user) else "active" if exists else "none",
                    "invited": bool(login.mailed_at),
                    "logged_in_at": login.logged_in_at,
                }
            )
    cursor = end if end < len(names) else None
    page = {"cursor": cursor, "mailing": directory.is_mailing, "logins": found}
    if directory.context.rules >= Rules.TWO_PEOPLE:
        page["approval"] = ledger.requires_approval(directory.context.at_ms)
    return msgspec.json.encode(page)


@_admin(
    "NOTICE LINK user hash email",
    WRITE,
    words=5,
    group="followers",
    granted_with="notice|mark",
    help="Registers the secret of a login link that was requested for this address within the last day",
)
def mailed_link(directory: Directory, words: Words) -> Reply:
    return _register_mailed(directory, words, LINK_S, "mailed")


@_admin(
    "NOTICE INVITE user hash email",
    WRITE,
    words=5,
    group="followers",
    rules=Rules.LONG_INVITATIONS,
    granted_with="notice|link",
    help="Registers a link as NOTICE LINK does, but for an invitation, which lasts a week",
)
def mailed_invitation(directory: Directory, words: Words) -> Reply:
    return _register_mailed(directory, words, INVITATION_S, "invitation")


def _register_mailed(directory: Directory, words: Words, seconds: int, kind: str) -> int:
    user, key = _user(words[2]), arguments.secret_hash(words[3])
    login, since = directory.login(user), directory.context.at_ms - DAY_MS
    if max(login.mailed_at, default=since) <= since or directory.email(user).encode() != words[4]:
        return 0
    directory.issue_link(login, key, seconds, kind)
    return 1


@_internal("~USERSOF email", READ, words=2, slow=True, help="Returns the users that have this address")
def users_of(directory: Directory, words: Words) -> Reply:
    ledger, email = directory.ledger, words[1].decode().lower()
    users = [name for name, each in ledger.logins.by_user.items() if each.email.lower() == email]
    users += [OWNER_PREFIX + each.id for each in ledger.owners.values() if each.email.lower() == email]
    return [*islice(filter(directory.email, users), MOST_USERS_OF_ADDRESS)]


@_internal("~MAILLINKS [user ...]", WRITE, words=(1, ANY), help="Mails links; returns whether notify runs")
def mail_links(directory: Directory, words: Words) -> Reply:
    for user in words[1:] if directory.is_mailing else ():
        directory.mail(notices.LOGIN, _user(user))
    return int(directory.is_mailing)


@_internal("~LOGIN user session mark [link]", WRITE, words=(4, 5), help="Begins a session, and spends a link")
def log_in(directory: Directory, words: Words) -> Reply:
    """Without a link, the node has verified a password. mark: of the user's rules, as the node knows them."""
    user, session = _user(words[1]), arguments.secret_hash(words[2])
    if directory.find(directory.login(user).sessions, session):
        return 1
    if len(words) == 5:
        if (spent := directory.find(directory.login(user).links, words[4])) is None:
            return 0
        directory.login(user).links.remove(spent)
    login = directory.admitted(user)
    login.logged_in_at = directory.context.at_ms
    directory.issue(login.sessions, MOST_SESSIONS, session, SESSION_S, words[3])
    return 1


@_internal("~LOGOUT user session", WRITE, words=3, help="Ends a session")
def log_out(directory: Directory, words: Words) -> Reply:
    sessions = directory.login(_user(words[1])).sessions
    if found := directory.find(sessions, words[2]):
        sessions.remove(found)
    return OK


@_internal("~FORMDONE user key outcome", WRITE, words=4, help="Records the outcome of a form")
def complete_form(directory: Directory, words: Words) -> Reply:
    forms = directory.admitted(_user(words[1])).forms
    directory.issue(forms, MOST_FORMS, arguments.secret_hash(words[2]), SESSION_S, words[3])
    return OK


@_internal("~TICKET user kind key", READ, words=4, help="Returns the value of a valid link, session or form")
def ticket(directory: Directory, words: Words) -> Reply:
    login = directory.login(words[1].decode("latin-1"))
    tickets = {b"link": login.links, b"session": login.sessions, b"form": login.forms}
    found = directory.find(tickets.get(words[2], []), words[3])
    return None if found is None else found.value

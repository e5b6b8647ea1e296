"""The LOGIN commands, and the internal commands for the sessions of the pages."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from super_node.ledger.enrollment.login_replies import PROPOSED, LoginPage, OpenProposals
from super_node.ledger.enrollment.logins import TicketKind
from super_node.ledger_client.section import ClientSection, CommandWords, all_pages


class LoginCommands(ClientSection):
    """The commands about logins."""

    def add(self, user: str, role: str, email: str, rules: Sequence[str] = ()) -> bool:
        """Set a user's role and address. With ACL rules, create the user unless it exists.

        Return False if the change waits for a second user."""
        reply = self._cluster.ask(*add_command(user, role, email, rules))
        return bool(reply != PROPOSED)

    def role(self, user: str, role: str, rules: Sequence[str]) -> bool:
        """Replace a user's role and permissions. Return False if the change waits for a second user."""
        reply = self._cluster.ask("LOGIN", "ROLE", user, str(role), *rules)
        return bool(reply != PROPOSED)

    def invite(self, user: str) -> bool:
        """Have an invitation mailed. Return False if the user has no address, or has just had a mail."""
        return self._ask(bool, *invite_command(user))

    def link(self, user: str, link_hash: str, valid_s: int) -> None:
        """Register a login link."""
        self._send("LOGIN", "LINK", user, link_hash, valid_s)

    def revoke(self, user: str) -> None:
        """Turn a user off, and end its sessions and links."""
        self._send("LOGIN", "REVOKE", user)

    def restore(self, user: str) -> None:
        """Let a revoked user be invited again."""
        self._send(*restore_command(user))

    def list(self, cursor: int = 0, *, owners: bool = False) -> LoginPage:
        """Return a page of the staff who have a login, or else of all owners."""
        return self._json(LoginPage, *list_command(cursor, owners=owners))

    def list_pages(self, *, owners: bool = False) -> Iterator[LoginPage]:
        """Yield all pages of `list`."""
        return all_pages("LOGIN LIST", lambda cursor: self.list(cursor, owners=owners))

    def proposals(self) -> OpenProposals:
        """Return the staff logins that wait for a second user."""
        return self._json(OpenProposals, "LOGIN", "PROPOSALS")

    def decide(self, serial: int | str, decision: str) -> bool:
        """Decide a proposal with `confirm` or `reject`. Return False if it is no longer open.

        The ledger validates both arguments, so they may come straight from a form."""
        return self._ask(bool, "LOGIN", "DECIDE", serial, decision)

    # --- Only inside a node

    def users_of(self, email: str) -> Sequence[str]:
        """Return the users whose login links go to this address."""
        return self._ask(list[str], "~USERSOF", email)

    def mail_links(self, users: Sequence[str]) -> bool:
        """Have login links mailed. Return whether a notifier is running that can mail them."""
        return self._ask(bool, "~MAILLINKS", *users)

    def log_in(self, user: str, session_hash: str, mark: str, link_hash: str | None = None) -> bool:
        """Begin a session. Return False if the link is not valid. mark: of the user's ACL rules."""
        link = [] if link_hash is None else [link_hash]
        return self._ask(bool, "~LOGIN", user, session_hash, mark, *link)

    def log_out(self, user: str, session_hash: str) -> None:
        """End a session."""
        self._send("~LOGOUT", user, session_hash)

    def complete_form(self, user: str, key: str, outcome: str) -> None:
        """Record a form's outcome, so that the form is not processed twice."""
        self._send("~FORMDONE", user, key, outcome)

    def ticket(self, user: str, kind: TicketKind, key: str) -> str | None:
        """Return the value of a link, a session or a form; None if it is unknown or has expired."""
        value: str | None = self._cluster.ask("~TICKET", user, kind.value, key)
        return value


def add_command(user: str, role: str, email: str, rules: Sequence[str] = ()) -> CommandWords:
    """Return LOGIN ADD."""
    return "LOGIN", "ADD", user, str(role), email, *rules


def invite_command(user: str) -> CommandWords:
    """Return LOGIN INVITE."""
    return "LOGIN", "INVITE", user


def restore_command(user: str) -> CommandWords:
    """Return LOGIN RESTORE."""
    return "LOGIN", "RESTORE", user


def list_command(cursor: int = 0, *, owners: bool = False) -> CommandWords:
    """Return LOGIN LIST."""
    options = ["OWNERS"] if owners else []
    return "LOGIN", "LIST", str(cursor), *options

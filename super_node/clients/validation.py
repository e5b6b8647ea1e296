"""The checks that the receiving node runs before a command may go into the log.

The ledger cannot run them, because its replies must be the same on every node. Whether a JSONPath, an account
or a time zone is valid depends on the release of a library. All other errors are left to the state machine.

Each verifier returns an error, or None if the command may be logged. `known_rules()` is the newest rules
version (runtime/rules.py) that all connected members support.
"""

from __future__ import annotations

import logging
from collections.abc import Callable

from super_node.checks.jsonpath import compile_path
from super_node.clients import accounts
from super_node.clients.connection import Connection
from super_node.commands import COMMANDS, Arguments, Command, Error, Reach, RefusedError, lookup
from super_node.ledger import arguments
from super_node.ledger.enrollment import roster
from super_node.ledger.enrollment.account_syntax import OTHER, parse_account
from super_node.ledger.enrollment.owner_fields import PAYEE_FIELDS, OwnerField, parse_details
from super_node.ledger.measurement import windows
from super_node.ledger.measurement.check_parser import MAX_WORDS_8, SCHEMES_9, parse_check, parse_check_8
from super_node.ledger.measurement.check_spelling import check_warnings, words_as_meant
from super_node.ledger.measurement.check_types import Check
from super_node.ledger.settings import PAYER_IBAN, PLAN_KEYS
from super_node.ledger.settings_commands import MAX_VALUE_BYTES
from super_node.ledger.versioned import rules_needed
from super_node.runtime.rules import Rules
from super_node.runtime.zones import zone_named
from super_node.security.users import checked_rule
from super_node.settings import ConfigError
from super_node.settings.shared import to_json, valid_value

log = logging.getLogger(__name__)

_NO_PAYEE_DETAILS = Error(
    "ERR an account holder or a postal address requires release 0.10.0 on every node: "
    "upgrade the nodes that run an older release"
)


def why_not_logged(connection: Connection, found: Command, words: Arguments) -> Error | None:
    """Return an error that the ledger could not detect or explain, or else None. This looks inside ONCE."""
    if found.reach is Reach.COMMAND:
        inner = lookup(words[3:])
        if isinstance(inner, Error):
            return None
        found, words = inner, words[3:]
    verify = _VERIFIERS.get(found.name)
    try:
        return None if verify is None else verify(connection, words)
    except RefusedError as refused:
        # The ledger replies, by the rules in force. But a leader of 0.8.0 does not take a longer check.
        return None if found.name == b"FOLLOWER CHECK" and len(words) <= MAX_WORDS_8 else refused.error


def _follower_check(connection: Connection, words: Arguments) -> Error | None:
    if connection.server.backend.known_rules() >= Rules.TYPED_CHECKS:
        words = [*words[:3], *words_as_meant(words[3:])]
    check = parse_check(words[3], words[4:])
    if error := _unusable(connection, check):
        return error
    if connection.server.backend.known_rules() < Rules.CHECK_OPTIONS and not _fits_version_8(words):
        return _not_upgraded("0.9.0")

    for warning in check_warnings(check):  # warnings are only logged, because programs expect the reply OK
        log.warning("FOLLOWER CHECK %s: %s", arguments.follower_id(words[2]), warning)
    return None


def _not_upgraded(release: str) -> Error:
    return Error(
        f"ERR this URL or option requires release {release} on every node: "
        "upgrade the nodes that run an older release"
    )


def _fits_version_8(words: Arguments) -> bool:
    """Return whether rules version 8 accepts this FOLLOWER CHECK."""
    try:
        parse_check_8(words[3], words[4:])
    except RefusedError:
        return False
    return len(words) <= MAX_WORDS_8


def _follower_set(connection: Connection, words: Arguments) -> Error | None:
    has_paths = not {b"JSON", b"FRESH", b"AGE"}.isdisjoint(map(bytes.upper, words))
    if not has_paths and connection.server.backend.known_rules() >= Rules.TLS_TEXT:
        return None

    settings = roster.parse_settings(words[3:])
    has_url = settings.check and b"/" in settings.check[0]
    return _unusable(connection, settings.parse_check()[0]) if has_url else None


def _unusable(connection: Connection, check: Check) -> Error | None:
    for option, path in (use for each in check.endpoints for use in each.paths):
        try:
            compile_path(path)
        except ValueError as error:
            return Error(f"ERR {option} has an {error}")
    if connection.server.backend.known_rules() < Rules.CHECK_TYPES and (
        rules_needed(check) >= Rules.CHECK_TYPES or check.target.scheme not in SCHEMES_9
    ):
        return _not_upgraded("0.10.0")
    if connection.server.backend.known_rules() < Rules.TLS_TEXT and any(
        (each.send or each.text) and each.target.scheme == "tls" for each in check.endpoints
    ):
        return _not_upgraded("0.11.0")
    return None


def _owner_set(connection: Connection, words: Arguments) -> Error | None:
    fields = parse_details(words[3:])
    has_details = not fields.keys().isdisjoint(PAYEE_FIELDS)
    if has_details and connection.server.backend.known_rules() < Rules.PAYEE_DETAILS:
        return _NO_PAYEE_DETAILS
    return _account(connection, fields.get(OwnerField.ACCOUNT, ""))


def _request_account(connection: Connection, words: Arguments) -> Error | None:
    return _account(connection, parse_account(words[4]))


def _account(connection: Connection, account: str) -> Error | None:
    is_other = account.startswith(OTHER)
    if is_other and connection.server.backend.known_rules() < Rules.OTHER_ACCOUNTS:
        return Error("ERR an account with other: requires release 0.11.0 on every node: upgrade the nodes")
    return _checksum(account)


def _checksum(account: str) -> Error | None:
    try:
        accounts.verify(account)
    except ValueError as error:
        return Error(f"ERR {error}")
    return None


def _fleet_announce(_connection: Connection, words: Arguments) -> Error | None:
    zone = windows.parse_window_options(words[6:]).get("weekly", b"UTC").decode()
    try:
        zone_named(zone)
    except ValueError as error:
        return Error(f"ERR {error}")
    return None


def _login(connection: Connection, words: Arguments) -> Error | None:
    """Verify a LOGIN command, which also requires the permission for ACL SETUSER.

    A user who can issue logins can become any user, so the rules `+@all -acl` must not permit that."""
    if denied := connection.user.refusal(COMMANDS[b"ACL SETUSER"], words):
        return denied
    if words[5:] and words[2].decode("latin-1") in connection.server.users.by_name:
        return Error(f"ERR the user {words[2].decode()} already exists in the users file")
    if any(rule.startswith((b">", b"<")) for rule in words[5:]):  # it must not reach the log
        return Error("ERR LOGIN ADD takes no password: use ACL SETUSER")
    try:
        for rule in filter(None, words[5:]):
            checked_rule(rule.decode("utf-8", "surrogateescape"))
    except ValueError as problem:
        return Error(f"ERR invalid rule: {problem}")
    return None


def _settings_set(connection: Connection, words: Arguments) -> Error | None:
    """Verify SETTINGS SET, which also requires the permission for PLAN SET or for ACL SETUSER.

    A user who chooses the mail server or the pages' address can receive other users' login links."""
    key = words[2].decode("latin-1")
    equivalent = b"PLAN SET" if key.startswith("payouts.") else b"ACL SETUSER"
    if denied := connection.user.refusal(COMMANDS[equivalent], words):
        return denied
    if len(words[3]) > MAX_VALUE_BYTES:
        return None  # the ledger refuses it
    try:
        given = arguments.json(words[3], object, "value")
        value = valid_value(key, given)
        if key == PAYER_IBAN and value:
            return _checksum("".join(value.split()).upper())
    except (
        RefusedError
    ) as refused:  # rejected here, because the limit on JSON's nesting differs between nodes
        return refused.error
    except ConfigError as error:
        return Error(f"ERR {error}")
    if key not in PLAN_KEYS and to_json(value) != to_json(given):  # rules read "no" as true
        return Error(f"ERR {key}: give the value as JSON of the key's type, or use `settings set`")
    return None


_VERIFIERS: dict[bytes, Callable[[Connection, Arguments], Error | None]] = {
    **dict.fromkeys((b"LOGIN ADD", b"LOGIN LINK", b"LOGIN REVOKE", b"LOGIN RESTORE"), _login),
    b"FOLLOWER CHECK": _follower_check,
    b"FOLLOWER SET": _follower_set,
    b"SETTINGS SET": _settings_set,
    b"OWNER SET": _owner_set,
    b"REQUEST ACCOUNT": _request_account,
    b"FLEET ANNOUNCE": _fleet_announce,
}

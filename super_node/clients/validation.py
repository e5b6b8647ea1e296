"""The checks that the receiving node runs before a command may go into the Raft log.

These commands work on the ledger, the part of the replicated state with the scored services (followers),
their points and their pay. The ledger's replies must be the same on every node. So the ledger cannot run a
check that depends on this node's users or on the release of a library. For example, libraries decide whether
a JSONPath, a payment account or a time zone is valid.

Each verifier returns an error, or None if the command may go into the log.
"""

from __future__ import annotations

from collections.abc import Callable, Collection
from functools import lru_cache

from super_node.checks.dialable import why_not_dialed
from super_node.checks.guard import Guard
from super_node.checks.jsonpath import compile_path
from super_node.clients import accounts, paying
from super_node.clients.connection import Connection
from super_node.commands import COMMANDS, Arguments, Command, Error, Reach, RefusedError, lookup
from super_node.ledger import arguments as ledger_arguments
from super_node.ledger.enrollment import roster
from super_node.ledger.enrollment.account_syntax import parse_account
from super_node.ledger.enrollment.owner_fields import OwnerField, parse_details
from super_node.ledger.enrollment.services import checked_id, is_off
from super_node.ledger.measurement import windows
from super_node.ledger.measurement.check_parser import parse_check
from super_node.ledger.measurement.check_spelling import refuse_mistakes, words_as_meant
from super_node.ledger.measurement.check_types import SECRET_PART, Check
from super_node.ledger.settings import PAYER_IBAN, PLAN_KEYS
from super_node.ledger.settings_commands import MAX_VALUE_BYTES
from super_node.raft.application.failures import UNKNOWN_COMMAND
from super_node.raft.settings import ConfigError
from super_node.runtime.rules import Rules
from super_node.runtime.zones import zone_named
from super_node.security.acl_rules import checked_rule
from super_node.security.rights import user_of
from super_node.settings.shared import to_json, valid_value

_guard = lru_cache(1)(Guard)

_NOT_OWN_REPORT = Error(
    "NOPERM a user with all keys (~*) cannot report for a service: use the service's or its owner's access "
    "file, or a user whose keys are services, as in ~follower:gw-*"
)


def why_not_logged(connection: Connection, command: Command, arguments: Arguments) -> Error | None:
    """Return the error if this node must keep the command out of the Raft log, or else None.

    For the wrappers `ONCE session seq COMMAND …` and `FLEET APPLY run COMMAND …`, check COMMAND."""
    if command.reach is Reach.COMMAND:  # one of those two wrappers
        inner = lookup(arguments[3:])
        if isinstance(inner, Error):  # the wrapper's own `check` rejects an invalid inner command later
            return None
        command = inner
        arguments = arguments[3:]

    if error := paying.why_not_paid(connection, command, arguments):
        return error

    verify = _VERIFIERS.get(command.name)
    try:
        return None if verify is None else verify(connection, arguments)
    except RefusedError as refused:
        return refused.error


def _follower_check(connection: Connection, arguments: Arguments) -> Error | None:
    """Verify `FOLLOWER CHECK name url [option ...]`, which sets a service's health check."""
    checked_id(arguments[2])
    if is_off(arguments[3], arguments[4:]):
        return None

    # The ledger rewrites spellings such as `!== 'error'` before it parses the health check. Do the same here.
    url, *options = words_as_meant(arguments[3:])
    return _why_unusable(connection, parse_check(url, options))


def _follower_set(connection: Connection, arguments: Arguments) -> Error | None:
    """Verify the health check in `FOLLOWER SET name [option ...] [CHECK url [option ...]]`."""
    try:
        settings = roster.parse_settings(arguments[3:])
        buyer = settings.options.get("owner")
        if buyer is not None and (error := _why_not_sold(connection, arguments[2], buyer)):
            return error
        check, keeping = settings.parse_check() if settings.check else (None, [])
    except RefusedError:  # the ledger explains the error; or the check is OFF
        return None
    return None if check is None else _why_unusable(connection, check, keeping)


def _why_not_sold(connection: Connection, service: bytes, buyer: bytes) -> Error | None:
    """Return an error if the seller would keep a login from the users file, which the ledger cannot end."""
    service_id = service.decode("latin-1")
    user = connection.server.users.by_name.get(user_of(service_id))
    if user is None or not user.active or user.describe()["keys"] != f"~follower:{service_id}":
        return None

    terms = connection.server.backend.machine.ledger.terms.of(service_id)
    if not (terms.owner or terms.former_owners) or buyer.decode("latin-1") == terms.owner:
        return None
    return Error(
        f"ERR the former owner of {service_id} would keep the login {user.name}: remove that user from each "
        "node's users file, run ACL LOAD there, and repeat the transfer"
    )


def _why_unusable(connection: Connection, check: Check, keeping: Collection[int] = ()) -> Error | None:
    """Return an error if a health check would be misread, could never run, or needs an upgrade of some nodes.

    keeping: the positions of the endpoints with KEEPSECRETS. A host name is not resolved, because that would
    block other clients. If no node can dial it, the service is unmeasured."""
    guard = _guard(tuple(connection.server.settings.checks.networks))
    for position, endpoint in enumerate(check.endpoints):
        for option, path in endpoint.paths:
            try:
                compile_path(path)
            except ValueError as error:
                return Error(f"ERR {option} has an {error}")
        if refusal := why_not_dialed(endpoint, guard, {}):
            return Error(f"ERR {refusal}")
        if SECRET_PART in endpoint.probed_url and position not in keeping:
            return Error(f"ERR {SECRET_PART} hides a secret: give that part of the URL as {{secret:text}}")
        # Under older rules, the ledger would store the secret as a visible part of the URL.
        if endpoint.secret_url and connection.server.backend.rules_in_force() < Rules.SECRET_URLS:
            return UNKNOWN_COMMAND
    refuse_mistakes(check)
    return None


def _follower_report(connection: Connection, _arguments: Arguments) -> Error | None:
    """Refuse a report from the staff. A report decides pay, and has no entry in the audit trail.

    The user `default` stands for the clients without a login, and so for services too."""
    user = connection.user
    if user.has_all_keys and user is not connection.server.users.default:
        return _NOT_OWN_REPORT
    return None


def _request_url(connection: Connection, arguments: Arguments) -> Error | None:
    """Verify the URL in `REQUEST URL id name url [note]`."""
    try:
        check = parse_check(arguments[4], [])
    except RefusedError:  # the ledger explains the error
        return None
    if any(SECRET_PART in endpoint.probed_url for endpoint in check.endpoints):
        return Error(f"ERR {SECRET_PART} hides a secret: give the whole URL to the operator instead")
    return _why_unusable(connection, check)


def _owner_set(_connection: Connection, arguments: Arguments) -> Error | None:
    """Verify `OWNER SET owner [field value ...]`. An owner is the person who is paid for a service."""
    fields = parse_details(arguments[3:])
    return _checksum(fields.get(OwnerField.ACCOUNT, ""))


def _request_account(_connection: Connection, arguments: Arguments) -> Error | None:
    """Verify the payment account in `REQUEST ACCOUNT id owner account holder [note]`."""
    return _checksum(parse_account(arguments[4]))


def _checksum(account: str) -> Error | None:
    try:
        accounts.verify(account)
    except ValueError as error:
        return Error(f"ERR {error}")
    return None


def _fleet_announce(_connection: Connection, arguments: Arguments) -> Error | None:
    """Verify the time zone in `FLEET ANNOUNCE id from seconds reason [WEEKLY zone] …`."""
    zone = windows.parse_window_options(arguments[6:]).get("weekly", b"UTC").decode()
    try:
        zone_named(zone)
    except ValueError as error:
        return Error(f"ERR {error}")
    return None


def _login(connection: Connection, arguments: Arguments) -> Error | None:
    """Verify a LOGIN command, which also requires the permission for ACL SETUSER.

    A user who can issue login links for the web pages can become any user, which is as powerful as ACL
    SETUSER. Without this check, a user with the ACL rules `+@all -acl` could get around the `-acl`."""
    if denied := connection.user.refusal(COMMANDS[b"ACL SETUSER"], arguments):
        return denied

    name = arguments[2]
    # The ACL rules of `LOGIN ROLE user role rule ...` and of `LOGIN ADD user role email [rule ...]`
    rules = arguments[4:] if arguments[1].upper() == b"ROLE" else arguments[5:]
    if rules and name.decode("latin-1") in connection.server.users.by_name:
        return Error(f"ERR the user {name.decode()} already exists in the users file")
    if any(rule.startswith((b">", b"<")) for rule in rules):  # a password must not reach the log
        return Error(f"ERR LOGIN {arguments[1].upper().decode()} takes no password: use ACL SETUSER")

    try:
        for rule in filter(None, rules):
            checked_rule(rule.decode("utf-8", "surrogateescape"))
    except ValueError as problem:
        return Error(f"ERR invalid rule: {problem}")
    return None


def _settings_set(connection: Connection, arguments: Arguments) -> Error | None:
    """Verify `SETTINGS SET setting json`, which also requires the permission for PLAN SET or ACL SETUSER.

    A setting under `payouts.` requires PLAN SET, which changes the pay plan. Any other setting requires ACL
    SETUSER, because a user who chooses the mail server or the web pages' address can receive other users'
    login links."""
    key = arguments[2].decode("latin-1")
    equivalent = b"PLAN SET" if key.startswith("payouts.") else b"ACL SETUSER"
    if denied := connection.user.refusal(COMMANDS[equivalent], arguments):
        return denied

    value_json = arguments[3]
    if len(value_json) > MAX_VALUE_BYTES:
        return None  # the ledger rejects the value
    try:
        decoded = ledger_arguments.json(value_json, object, "value")
        value = valid_value(key, decoded)
        if key == PAYER_IBAN and value:
            return _checksum("".join(value.split()).upper())
    except RefusedError as refused:
        # Reject invalid JSON here, not in the ledger. How deeply JSON can be nested differs between nodes, so
        # one node's ledger could accept a value that another node's ledger rejects.
        return refused.error
    except ConfigError as error:
        return Error(f"ERR {error}")

    # valid_value() converts a value to the setting's type, such as the string "no" to false. But the ledger
    # stores the value as it was sent, and "no" would count as true. So reject a value that needs converting.
    if key not in PLAN_KEYS and to_json(value) != to_json(decoded):
        return Error(f"ERR {key}: give the value as JSON of the key's type, or use `settings set`")
    return None


_VERIFIERS: dict[bytes, Callable[[Connection, Arguments], Error | None]] = {
    **dict.fromkeys((b"LOGIN ADD", b"LOGIN ROLE", b"LOGIN LINK", b"LOGIN REVOKE", b"LOGIN RESTORE"), _login),
    b"FOLLOWER CHECK": _follower_check,
    b"FOLLOWER SET": _follower_set,
    b"FOLLOWER REPORT": _follower_report,
    b"REQUEST URL": _request_url,
    b"SETTINGS SET": _settings_set,
    b"OWNER SET": _owner_set,
    b"REQUEST ACCOUNT": _request_account,
    b"FLEET ANNOUNCE": _fleet_announce,
}

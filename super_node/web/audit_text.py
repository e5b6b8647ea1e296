"""Turns an entry of the audit trail into a sentence. An unknown action shows its name and its values."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator
from string import Formatter
from typing import Any, NamedTuple

from super_node.ledger.enrollment.audit_actions import AuditAction
from super_node.ledger.enrollment.fleet_replies import ListedAuditEntry
from super_node.ledger.enrollment.logins import OWNER_PREFIX, LoginRole
from super_node.ledger.enrollment.owner_fields import OwnerField
from super_node.ledger.enrollment.requests import RequestState
from super_node.ledger.measurement.pushes import TokenChange
from super_node.ledger.money.journal import UNDO_OF
from super_node.ledger.money.plans import read_plan
from super_node.ledger.points.claims import AuditedPayoutState
from super_node.operations.fleet.owner_columns import owner_column
from super_node.operations.people import STAFF_RULES, owner_rules
from super_node.pay.currency_units import display
from super_node.pay.plan import in_words
from super_node.raft.text.formatting import short_duration
from super_node.runtime.wording import moment_label, owner_label, payout_label, period_label, service_label
from super_node.security.rights import rights_of

OTHER = "Other"
_CUSTOM = "custom"


def _detail_sentence(field: OwnerField) -> str:
    """Return the template for a change of an owner's detail."""
    if field == OwnerField.NAME:
        return "renamed {owner}"
    return "{did} the " + owner_column(field).noun + " of {owner}"


# What the user did, by topic and action. A sentence can use the keys of the entry's values.
SENTENCES = {
    "Money": {
        AuditAction.PAYOUT: "{did} {payout}",
        AuditAction.PAYOUT_APPROVE: "approved {payout}",
        AuditAction.PAYOUT_TOKEN: "approved the token of {payout}",
        AuditAction.PAYOUT_EXPORT: "downloaded a payment file of {payout}",
        AuditAction.PAYOUT_REPEAT: "downloaded a payment file of {payout} again",
        AuditAction.PAYOUT_POOL: "set another pool for {payout}",
        AuditAction.PAYOUT_PLAN: "set another plan for {payout}",
        AuditAction.PLAN: "set the pay plan from {period} on",
        AuditAction.POLICY: "applied another reward policy from config.yaml",
        AuditAction.MONEY_ADJUST: "entered a bonus for {owner}: {money}",
        AuditAction.MONEY_MOVE: "moved money, which changed the balance of {owner} by {money}",
        AuditAction.MONEY_REOPEN: "undid the confirmation of {money} for {owner} in {payout}",
        AuditAction.PERIOD_EXPIRE: "dropped the figures of {period}, which had no payout",
        AuditAction.EXCUSE_BEGIN: "excused an outage",
        AuditAction.EXCUSE: "excused downtime of {service}",
        AuditAction.EXCUSE_AGAIN: "excused downtime of {service} that another excuse covers too",
        AuditAction.CORRECT: "corrected a past time of {service}",
        AuditAction.WITHDRAW: "undid the {kind} of {service}",
        AuditAction.POINTS_ADJUST: "adjusted the points of {service}",
        AuditAction.CLAIM: "marked a claim of {service} as paid",
    },
    "Services": {
        AuditAction.ADD: "added {service} for {owner}",
        AuditAction.NAME: "renamed {service}",
        AuditAction.OWNER: "changed the owner of {service}",
        AuditAction.GROUP: "changed the group of {service}",
        AuditAction.WEIGHT: "changed the weight of {service}",
        AuditAction.CHECK: "{did} the health check of {service}",
        AuditAction.NOTIFY: "{did} the notification address of {service}",
        AuditAction.PUSH: "{did} the push URL of {service}",
        AuditAction.RETIRE: "retired {service}",
        AuditAction.REMOVE: "removed {service}",
        AuditAction.ENROLL: "enrolled {service} again",
        AuditAction.PARDON: "pardoned {service}",
        AuditAction.MAINTENANCE: "{did} maintenance for {service}",
        AuditAction.WINDOW: "{did} a maintenance window",
    },
    "Owners": {
        AuditAction.OWNER_ADD: "added the owner {owner}",
        **{field.action: _detail_sentence(field) for field in OwnerField},
        AuditAction.OWNER_REQUEST: "{did} a request of {owner}",
        AuditAction.OWNER_REMOVE: "removed the owner {owner}",
        AuditAction.OWNER_ERASE: "erased the personal details of {owner}",
    },
    "Logins": {
        AuditAction.USER: "{did} the user {login}{role}",
        AuditAction.USER_EMAIL: "{did} the email address of {login}",
        AuditAction.USER_LINK: "created a login link for {login}",
        AuditAction.USER_LOGOUT: "revoked the login of {login}",
        AuditAction.USER_PROPOSE: "asked a second user to confirm the invitation of {login}",
        AuditAction.USER_CONFIRM: "confirmed the invitation of {login}",
        AuditAction.USER_REJECT: "rejected the invitation of {login}",
    },
    OTHER: {
        AuditAction.SETTINGS: "changed the settings",
        AuditAction.ANNOUNCEMENT: "{did} the announcement “{title}”",
        AuditAction.SITE: "changed the site name of node {node}",
        AuditAction.INVITE_NODE: "invited a machine to join the cluster",
        AuditAction.SUPERSEDED: "found newer books than this cluster has, and stopped paying",
        AuditAction.OVERRULED: "overruled the newer books, so that this cluster pays again",
    },
}
_TOPICS = {action: topic for topic, actions in SENTENCES.items() for action in actions}
_PROPOSED_ROLE = {
    AuditAction.USER_PROPOSE: "asked a second user to confirm the role {role} for {login}",
    AuditAction.USER_CONFIRM: "confirmed the role {role} for {login}",
    AuditAction.USER_REJECT: "rejected the role {role} for {login}",
}
_AWAITS_ACCESS = "left {service} unmeasured until it reports again"
_VERBS: dict[str, str] = {  # by the new state of a payout or a request
    AuditedPayoutState.BEGUN: "began",
    AuditedPayoutState.COMPLETE: "made",
    AuditedPayoutState.PAID: "confirmed the payments of",
    AuditedPayoutState.BEING_UNDONE: "began to undo",
    AuditedPayoutState.UNDONE: "undid",
    RequestState.OPEN: "sent",
    RequestState.WITHDRAWN: "undid",
}
_HIDDEN = {"id", "serial", "state", "at", "user", "secrets_index", "usual_weight", "outages"}
_HIDDEN_IN = {
    AuditAction.CORRECT: {"past_weights", "replaced", "names_first_owner", "is_undo"},
    AuditAction.WITHDRAW: {"kept"},
    AuditAction.ANNOUNCEMENT: {"posted_at", "updated_at"},
    AuditAction.PAYOUT: {"followers", "points", "rules", "plan", "sha256"},
    AuditAction.OWNER_REQUEST: {"closed_at", "closed_by"},
}
_SHOWN_AS = {"name": ("payout", "login"), "amount": ("money",), "currency": ("money",)}
_ROLE_BY_RULES = {rights_of(rules).line(): role for role, rules in STAFF_RULES.items()}
_DEFAULT_RULES = {"resetchannels", "-@all"}
_LABELS = {
    "down_s": "downtime",
    "seconds": "duration",
    "follower": "service",
    "url": "URL",
    "values": "corrected to",
}


class AuditDescription(NamedTuple):
    """An entry for people. The sentence follows the user's name."""

    at: int
    user: str
    sentence: str
    details: list[str]


def topic_of(entry: ListedAuditEntry) -> str:
    """Return the entry's key of SENTENCES."""
    return _TOPICS.get(entry.action, OTHER)


def describe_entry(entry: ListedAuditEntry) -> AuditDescription:
    """Describe an entry, with names and times as the current page shows them."""
    template = _template(entry)
    old = _by_key(entry.action, entry.old)
    new = _by_key(entry.action, entry.new)
    values = defaultdict(str, old | new, action=entry.action, did=_verb(old, new))
    values["owner"] = owner_label(entry.owner) if entry.owner else "no owner"
    values["service"] = service_label(entry.follower) if entry.follower else ""
    values["payout"] = payout_label(str(values["name"]))
    values["period"] = period_label(str(values["period"]))
    if "{login}" in template:
        values["login"] = _login_label(values["name"])
    if "{money}" in template:
        values["money"] = display(values["amount"], values["currency"])
    if entry.action == AuditAction.USER_EMAIL and not new.get("email"):
        values["did"] = "removed"
    if entry.action == AuditAction.USER:
        values["role"] = ""
        if not old:
            role = new.pop("permissions")
            values["role"] = {_CUSTOM: " with custom permissions", LoginRole.OWNER: ""}.get(
                role, f" as {role}"
            )
        elif old["permissions"] == new.get("permissions") and _rules_of(entry.old) != _rules_of(entry.new):
            new["permissions"] = "other custom permissions"

    placeholders = {name for _, name, _, _ in Formatter().parse(template)}
    hidden = {key for key in old | new if placeholders.intersection(_SHOWN_AS.get(key, (key,)))}
    if entry.action in _TOPICS:
        hidden |= _HIDDEN | _HIDDEN_IN.get(entry.action, set())
    keys = [key for key in old | new if key not in hidden and template != _AWAITS_ACCESS]
    return AuditDescription(
        entry.at, _login_label(entry.user), template.format_map(values), list(_details(keys, old, new))
    )


def _template(entry: ListedAuditEntry) -> str:
    if entry.action == AuditAction.MONEY_ADJUST:
        is_negative = entry.new["amount"].startswith("-")
        if entry.new["id"].startswith(UNDO_OF):
            return (
                "undid a bonus for {owner}: {money}"
                if is_negative
                else "undid a deduction for {owner}: {money}"
            )
        if is_negative:
            return "entered a deduction for {owner}: {money}"

    if entry.action == AuditAction.USER and entry.old and entry.new:
        if _is_off(entry.old) != _is_off(entry.new):
            return f"{'revoked' if _is_off(entry.new) else 'restored'} the access of {{login}}"
        if _role(entry.old) != _role(entry.new) != _CUSTOM:
            return "changed the role of {login}"
    if entry.action == AuditAction.PUSH and entry.new:
        if entry.new["token"] == TokenChange.RESTORED:
            return "restored the push token of {service}"
        if entry.new["token"] == TokenChange.ENDED:
            return "ended the push token of {service}" if entry.old else _AWAITS_ACCESS
    if entry.action in _PROPOSED_ROLE and "role" in entry.new:
        return _PROPOSED_ROLE[entry.action]

    if template := SENTENCES[topic_of(entry)].get(entry.action):
        return template
    if entry.follower:
        return "recorded “{action}” for {service}"
    return "recorded “{action}” for {owner}" if entry.owner else "recorded “{action}”"


def _login_label(user: str) -> str:
    """Return a user's name, or for an owner's login the owner's name."""
    return (
        f"{owner_label(user.removeprefix(OWNER_PREFIX))} (owner)" if user.startswith(OWNER_PREFIX) else user
    )


def _is_off(user: dict[str, Any]) -> bool:
    return bool(user["rules"].startswith("off"))


def _rules_of(user: dict[str, Any]) -> str:
    """Return an audited user's ACL rules as they are while it is turned on."""
    return "on" + user["rules"].removeprefix("off") if _is_off(user) else str(user["rules"])


def _role(user: dict[str, Any]) -> str:
    """Return the role that has exactly an audited user's ACL rules."""
    rules = _rules_of(user)
    if set(owner_rules(user["name"].removeprefix(OWNER_PREFIX))) == set(rules.split()) - _DEFAULT_RULES:
        return LoginRole.OWNER
    return _ROLE_BY_RULES.get(rules, _CUSTOM)


def _by_key(action: AuditAction, value: Any) -> dict[str, Any]:
    if value is None or action in (AuditAction.RETIRE, AuditAction.REMOVE, AuditAction.ENROLL):
        return {}
    if action == AuditAction.USER:
        shown = {key: item for key, item in value.items() if item and key != "rules"}
        return shown | {"permissions": _role(value)}
    return value if isinstance(value, dict) else {action.rpartition(".")[2]: value}


def _verb(old: dict[str, Any], new: dict[str, Any]) -> str:
    if old.get("state") == AuditedPayoutState.PAID and new.get("state") == AuditedPayoutState.COMPLETE:
        return "undid the confirmation of"
    if state := str(new.get("state", "")):
        return _VERBS.get(state, state)
    if bool(old) == bool(new):
        return "changed"
    return "added" if new else "removed"


def _details(keys: list[str], old: dict[str, Any], new: dict[str, Any]) -> Iterator[str]:
    for key in keys:
        before, after = _text(key, old.get(key)), _text(key, new.get(key))
        if before != after:
            change = f"{before} → {after or 'none'}" if before and new else before or after
            yield f"{_label(key)}: {change}"


def _label(key: str) -> str:
    is_setting = "." in key
    return key if is_setting else _LABELS.get(key, key.removesuffix("_s").replace("_", " "))


def _text(key: str, value: Any) -> str:
    match value:
        case None | "":
            return ""
        case bool():
            return "yes" if value else "no"
        case dict():
            return ", ".join(_details([*value], {}, value))
        case list():
            return "; ".join(_text(key, each) for each in value)
        case int() if key in ("at", "from", "until") or key.endswith("_at"):
            return moment_label(value)
        case int() | float() if key == "seconds" or key.endswith("_s"):
            return short_duration(int(value))
        case str() if key == "owner" and value != "…":
            return owner_label(value)
        case str() if key == "period":
            return period_label(value)
        case str() if key == "follower":
            return service_label(value)
        case str() if key == "plan" and (plan := read_plan(value)):
            return in_words(plan, "period")
    return str(value)

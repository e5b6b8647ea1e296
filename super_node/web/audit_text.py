"""Turns an entry of the audit trail into a sentence. An unknown action shows its name and its values."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator
from typing import Any, NamedTuple

from super_node.ledger.money.plans import read_plan
from super_node.pay.history import Entry
from super_node.pay.plan import in_words
from super_node.runtime.formatting import duration
from super_node.runtime.wording import moment_label, owner_label, service_label

OTHER = "Other"
# What the user did, by topic and action. A sentence can use the keys of the entry's values.
SENTENCES = {
    "Money": {
        "payout": "{did} payout {name}",
        "payout.approve": "approved payout {name}",
        "payout.token": "approved the token of payout {name}",
        "payout.export": "downloaded a payment file of payout {name}",
        "payout.pool": "set another pool for payout {name}",
        "payout.plan": "set another plan for payout {name}",
        "plan": "set the pay plan from {period} on",
        "money.adjust": "adjusted the balance of {owner} by {amount} {currency}",
        "money.move": "moved money, which changed the balance of {owner} by {amount} {currency}",
        "money.reopen": "put {amount} {currency} for {owner} in payout {name} back from paid to pending",
        "period.expire": "dropped the figures of period {period}, which had no payout",
        "correction": "excused a past time",
        "excuse": "excused downtime of {service}",
        "excuse.again": "excused downtime of {service} that another excuse covers too",
        "correct": "corrected a past time of {service}",
        "withdraw": "withdrew the {kind} of {service}",
        "adjustment": "adjusted the points of {service}",
        "claim": "marked a claim of {service} as paid",
    },
    "Services": {
        "add": "added {service} for {owner}",
        "name": "renamed {service}",
        "owner": "changed the owner of {service}",
        "group": "changed the group of {service}",
        "weight": "changed the weight of {service}",
        "check": "{did} the health check of {service}",
        "notify": "{did} the notification address of {service}",
        "push": "{did} the push URL of {service}",
        "retire": "retired {service}",
        "remove": "removed {service}",
        "enroll": "enrolled {service} again",
        "pardon": "pardoned {service}",
        "maintenance": "{did} maintenance for {service}",
        "window": "{did} a maintenance window",
    },
    "Owners": {
        "owner.add": "added the owner {owner}",
        "owner.name": "renamed {owner}",
        "owner.email": "{did} the email address of {owner}",
        "owner.account": "{did} the account of {owner}",
        "owner.holder": "{did} the account holder of {owner}",
        "owner.address": "{did} the postal address of {owner}",
        "owner.request": "{did} a request of {owner}",
        "owner.erase": "erased the personal details of {owner}",
    },
    "Logins": {
        "user": "{did} the user {name}",
        "user.email": "changed the email address of {name}",
        "user.link": "created a login link for {name}",
        "user.logout": "logged {name} out",
        "user.propose": "asked a second user to confirm the invitation of {name}",
        "user.confirm": "confirmed the invitation of {name}",
        "user.reject": "rejected the invitation of {name}",
    },
    OTHER: {
        "settings": "changed the settings",
        "announcement": "{did} the announcement “{title}”",
        "site": "changed the site name of node {node}",
        "invite node": "invited a machine to join the cluster",
        "superseded": "found that this cluster has been restored elsewhere, and stopped paying",
        "overruled": "overruled the restored cluster, so that this cluster pays again",
    },
}
_TOPICS = {action: topic for topic, actions in SENTENCES.items() for action in actions}
_VERBS = {  # by the new state of a payout or a request
    "begun": "began",
    "complete": "made",
    "paid": "confirmed the payments of",
    "being undone": "began to cancel",
    "undone": "cancelled",
    "open": "sent",
    "withdrawn": "withdrew",
}
_HIDDEN = {"id", "serial", "state", "at", "user", "secrets_index", "usual_weight", "outages"}
_HIDDEN_IN = {
    "payout": {"followers", "points", "rules", "plan"},
    "owner.request": {"closed_at", "closed_by"},
}
_LABELS = {
    "down_s": "downtime",
    "seconds": "duration",
    "follower": "service",
    "url": "URL",
    "values": "corrected to",
}


class Told(NamedTuple):
    """An entry for people. The sentence follows the user's name."""

    at: int
    user: str
    sentence: str
    details: list[str]


def topic_of(entry: Entry) -> str:
    """Return the entry's key of SENTENCES."""
    return _TOPICS.get(entry.action, OTHER)


def tell(entry: Entry) -> Told:
    """Describe an entry, with names and times as the current page shows them."""
    template = SENTENCES[topic_of(entry)].get(entry.action)
    if template is None:
        template = "recorded “{action}”"
        if entry.follower or entry.owner:
            template += " for {service}" if entry.follower else " for {owner}"
    old, new = _by_key(entry.action, entry.old), _by_key(entry.action, entry.new)
    words = defaultdict(str, old | new, action=entry.action, did=_verb(old, new))
    words["owner"] = owner_label(entry.owner) if entry.owner else "no owner"
    words["service"] = service_label(entry.follower) if entry.follower else ""
    hidden = _HIDDEN | _HIDDEN_IN.get(entry.action, set()) if entry.action in _TOPICS else set()
    keys = [each for each in old | new if each not in hidden and f"{{{each}}}" not in template]
    return Told(entry.at, entry.user, template.format_map(words), [*_details(keys, old, new)])


def _by_key(action: str, value: Any) -> dict[str, Any]:
    if value is None or action in ("retire", "remove", "enroll"):
        return {}
    return value if isinstance(value, dict) else {action.rpartition(".")[2]: value}


def _verb(old: dict[str, Any], new: dict[str, Any]) -> str:
    if (old.get("state"), new.get("state")) == ("paid", "complete"):
        return "put back the payments of"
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
            return duration(str(value))
        case str() if key == "owner":
            return owner_label(value)
        case str() if key == "follower":
            return service_label(value)
        case str() if key == "plan" and (plan := read_plan(value)):
            return in_words(plan, "period")
    return str(value)

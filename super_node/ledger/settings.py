"""The shared settings: the values of config.yaml's keys that the whole cluster uses.

A value is JSON text. The ledger does not know the keys' types or defaults: the node that receives a change
validates it. fleet/shared_settings.py decides when the members' files change a value.
"""

from __future__ import annotations

from collections.abc import Collection
from typing import Annotated, Any

import msgspec

from super_node.ledger.enrollment.audit import AuditEntry
from super_node.ledger.field_types import Time
from super_node.ledger.money.plans import Plan, PlanFile, PlanSource
from super_node.runtime.rules import Rules

APPROVAL = "payouts.approval"
OWN_IDS = "payouts.own_ids"
PERIOD = "payouts.period"
TIMEZONE = "payouts.timezone"
PLAN_KEYS = tuple(f"payouts.{field}" for field in Plan.__struct_fields__)
TOKEN = "payouts.token"
WEB_URL = "web.url"
# Whoever sets these keys can receive other users' login links, or change what a payment file sends.
REPORTED_KEYS = (WEB_URL, "notify.mail_server", TOKEN)
PAYER_IBAN = "payouts.payer_iban"
PAYER_KEYS = tuple(
    f"payouts.payer_{field}"
    for field in ("name", "iban", "bic", "id", "street", "building", "postcode", "town", "country")
)
SECRET_KEYS = ("notify.mail_server", "notify.alerts", "notify.heartbeat_url")
FROM_SET = "settings set"  # a source, like those of a plan
FROM_EXPORT = "export"  # likewise
HIDDEN = "***"
REMOVED = ""  # in a file: the key had a value, and now has its default

Values = dict[str, str]  # JSON by key


class Setting(msgspec.Struct, frozen=True, gc=False):
    """A value, and who set it."""

    value: str
    source: str
    user: str
    at: Time


class SettingsFile(msgspec.Struct, frozen=True, forbid_unknown_fields=True, omit_defaults=True):
    """The values in a member's config.yaml that are not defaults. identity: of the member's data directory,
    which is new after a replacement or a restore. cluster_values, tuned_keys: see fleet/cluster_keys.py."""

    identity: str
    values: Values
    cluster_values: Annotated[Values, Rules.CLUSTER_KEYS] = {}
    tuned_keys: Annotated[tuple[str, ...], Rules.CLUSTER_KEYS] = ()


class SharedSettings:
    """values: what has been set. The keys of the plan count only while the running period has no plan.

    files: by the member's name. agreed: for each key, the last value that a majority of the files had.
    configured: the plan of the agreed values. revision: grows with each change of the other attributes."""

    def __init__(self) -> None:
        self.values: dict[str, Setting] = {}
        self.files: dict[str, SettingsFile] = {}
        self.agreed: Values = {}
        self.configured = PlanFile()
        self.revision = 0

    def get(self, key: str, default: Any = None) -> Any:
        """Return a key's decoded value, or `default` if it was never set."""
        setting = self.values.get(key)
        return default if setting is None else msgspec.json.decode(setting.value)

    def differing(self, members: Collection[str]) -> dict[str, list[str]]:
        """Return, by member, the keys for which its file does not have the agreed value."""
        keys_by_member = {}
        for member, file in self.files.items():
            keys = [
                key
                for key in sorted(file.values | self.agreed)
                if file.values.get(key, REMOVED) != self.agreed.get(key, REMOVED)
            ]
            if keys and member in members:
                keys_by_member[member] = keys
        return keys_by_member

    def recover(self, entry: AuditEntry) -> None:
        """Repeat a change that was made after a backup. The audit trail has no secrets, so those stay."""
        changed = msgspec.json.decode(entry.new)
        source = changed.pop("source")
        for key, value in changed.items():
            if not is_hidden(key, value):
                text = msgspec.json.encode(value).decode()
                self.values[key] = Setting(text, source, entry.user, entry.at)
                if source == PlanSource.CONFIG:
                    self.agreed[key] = text


def without_secret(key: str, value: Any) -> Any:
    """Return a value as users may see it. In a secret key, a URL keeps only its scheme."""
    if key not in SECRET_KEYS:
        return value
    if isinstance(value, list):
        return [without_secret(key, element) for element in value]
    scheme, separator, _ = str(value).partition("://")
    return f"{scheme}://{HIDDEN}" if separator else value


def is_hidden(key: str, shown: Any) -> bool:
    """Whether `without_secret` has removed a part of this value."""
    return key in SECRET_KEYS and f"://{HIDDEN}" in str(shown)

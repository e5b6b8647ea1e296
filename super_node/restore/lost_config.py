"""What a backup knows of the lost machines' config.yaml. settings/scopes.py says which keys that concerns."""

from __future__ import annotations

from collections import Counter
from contextlib import suppress
from typing import Any, NamedTuple

import msgspec

from super_node.fleet.cluster_keys import (
    DIGEST,
    NOT_SHOWN,
    cluster_values,
    comparable,
    disagreements,
    recorded_values,
)
from super_node.ledger.settings import Values
from super_node.ledger.state import Ledger
from super_node.raft.security.pem import UnfitFileError
from super_node.raft.settings import ConfigError
from super_node.settings import Settings
from super_node.settings.scopes import (
    CA,
    CLUSTER_KEYS,
    CLUSTER_NAME,
    RETENTION,
    checked_value,
    cluster_keys_in_use,
    with_keys,
)
from super_node.settings.shared import to_json


class LostConfig(NamedTuple):
    """The keys of the lost cluster.

    values: the CLUSTER_KEYS that are known, as in fleet/cluster_keys.py.
    unknown: the others, as in a backup from before 0.12.0.
    disputed: those on which the nodes differed.
    tuned: the TUNED_KEYS that any node had set."""

    values: Values
    unknown: tuple[str, ...]
    disputed: tuple[str, ...]
    tuned: tuple[str, ...]

    def usable(self) -> dict[str, Any]:
        """Return the values that a new config.yaml can take as they are, without checks.ca."""
        usable = {}
        for key, value in self.values.items():
            if key == CA:
                continue
            with suppress(ConfigError):  # changes() then names it
                usable[key] = checked_value(key, msgspec.json.decode(value))
        return usable

    def certificates(self) -> str:
        """Return the content of checks.ca; "" if there was none, or it is not known."""
        return str(msgspec.json.decode(self.values.get(CA, "null")) or "")

    def changes(self, settings: Settings) -> tuple[str, ...]:
        """Describe each key with which these settings measure or pay differently."""
        try:
            current = cluster_values(settings)
        except UnfitFileError:  # checks.ca may exist only on the nodes' machines
            current = cluster_values(with_keys(settings, {CA: None}))
            del current[CA]
        in_use = cluster_keys_in_use(has_database=settings.database.enabled)
        changes = []
        for key, value in self.values.items():
            if key not in in_use or key == CLUSTER_NAME:  # the report's first line has a new name
                continue
            if key not in current or comparable(value) == comparable(current[key]):
                continue
            changes.append(key if key in NOT_SHOWN else f"{key} (was {value}, is {current[key]})")
        return tuple(changes)


def read_lost_config(ledger: Ledger) -> LostConfig:
    """Return the values that most nodes had, the longest retention, and the last leader's reward policy."""
    recorded = recorded_values(ledger).values()
    values = {}
    for key in CLUSTER_KEYS:
        votes = Counter(file[key] for file in recorded if key in file)
        if votes:
            values[key] = max(votes, key=int) if key == RETENTION else votes.most_common(1)[0][0]
    values |= _logged_policy(ledger)
    if DIGEST in values.get(CA, ""):
        del values[CA]

    keys = cluster_keys_in_use(has_database=not ledger.outbox.is_paused)
    keys.remove(CLUSTER_NAME)
    tuned = {key for file in ledger.settings.files.values() for key in file.tuned_keys}
    return LostConfig(
        values=values,
        unknown=tuple(key for key in keys if key not in values),
        disputed=tuple(disagreements(ledger, keys)),
        tuned=tuple(sorted(tuned)),
    )


def _logged_policy(ledger: Ledger) -> Values:
    values = {}
    for rules in (ledger.policy, ledger.terms.away_rules):
        if rules is None:
            continue
        for name, value in msgspec.structs.asdict(rules).items():
            section = "database" if name == "outcomes" else "rewards"
            values[f"{section}.{name}"] = to_json(value)
    return values

"""Records each member's cluster keys in the replicated state, and reports a problem if the members differ.

The *cluster keys* are the keys of config.yaml that should be equal on all nodes, but that each node reads
from its own file (CLUSTER_KEYS in settings/scopes.py). A node never takes a value from the replicated copy,
which is in the *ledger*. One of the keys, checks.networks, limits the addresses that this node probes, and
another machine must not be able to widen that limit.
"""

from __future__ import annotations

import hashlib
import re
from collections.abc import Iterable

import msgspec

from super_node.checks.process import read_ca
from super_node.ledger.settings import SettingsFile, Values
from super_node.ledger.sites import site_of
from super_node.ledger.state import Ledger
from super_node.settings import Settings
from super_node.settings.scopes import (
    CA,
    CLUSTER_KEYS,
    SITE_KEYS,
    TUNED_KEYS,
    cluster_keys_in_use,
    is_default,
    value_of,
)
from super_node.settings.shared import to_json
from super_node.status.problems import Code, Problem

MAX_CA_BYTES = 256 << 10  # more than an operating system's bundle of CAs
DIGEST = "sha256:"  # the prefix of the hash that is recorded if the certificates exceed MAX_CA_BYTES
# Messages omit the values of these keys. checks.ca is long, and checks.reference may hold a secret.
NOT_SHOWN = (CA, "checks.reference")
_SHOWN_CHARACTERS = 200
_CERTIFICATE = re.compile(r"-----BEGIN CERTIFICATE-----[^-]+-----END CERTIFICATE-----\n")


def cluster_values(settings: Settings) -> Values:
    """Return the values of all CLUSTER_KEYS. Raises UnfitFileError if the file in checks.ca is unusable.

    The value of checks.ca is not the file's path, but the certificates in the file."""
    values = {key: to_json(value_of(settings, key)) for key in CLUSTER_KEYS}
    if settings.checks.ca:
        certificates = "".join(sorted(set(_CERTIFICATE.findall(read_ca(settings.checks.ca)))))
        if len(certificates) > MAX_CA_BYTES:
            certificates = DIGEST + hashlib.sha256(certificates.encode()).hexdigest()
        values[CA] = to_json(certificates)
    return values


def with_cluster_keys(file: SettingsFile, settings: Settings) -> SettingsFile:
    """Add the cluster keys to the settings that a member sends to the leader.

    The TUNED_KEYS, such as timeouts, may differ between machines. The names of those that the file sets are
    added without their values, so that a restore can tell the operator which keys a lost machine had set.

    Raises UnfitFileError if the file in checks.ca is unusable."""
    tuned = tuple(key for key in TUNED_KEYS if not is_default(settings, key))
    return msgspec.structs.replace(file, cluster_values=cluster_values(settings), tuned_keys=tuned)


def comparable(value: str) -> str:
    """Normalize a JSON value, so that lists with the same items in any order are equal."""
    decoded = msgspec.json.decode(value)
    items = decoded if isinstance(decoded, list) else [decoded]
    return to_json(sorted({to_json(item) for item in items}))


def recorded_values(ledger: Ledger) -> dict[str, Values]:
    """Return the cluster keys of each member that has reported them. Any thread may call this."""
    files = ledger.settings.files
    return {member: files[member].cluster_values for member in sorted(files) if files[member].cluster_values}


def disagreements(ledger: Ledger, keys: Iterable[str]) -> dict[str, list[list[str]]]:
    """Return the keys on which the members differ. For each key, the members are grouped by their value.

    Any thread may call this."""
    recorded = recorded_values(ledger)
    differing = {}
    for key in keys:
        if len({values.get(key) for values in recorded.values()}) < 2:  # equal even without normalizing
            continue

        groups: dict[str, list[str]] = {}
        for member, values in recorded.items():
            if key in values:
                groups.setdefault(comparable(values[key]), []).append(member)
        if len(groups) > 1:
            differing[key] = list(groups.values())
    return differing


def config_problems(ledger: Ledger, settings: Settings) -> list[Problem]:
    """Return a problem if the members differ on a key that must be equal."""
    in_use = cluster_keys_in_use(has_database=settings.database.enabled)
    keys = [key for key in in_use if key not in SITE_KEYS]  # those depend on the machine, and may differ
    details = []
    for key, groups in disagreements(ledger, keys).items():
        details.append(f"{key} ({' / '.join(_describe(ledger, key, group) for group in groups)})")

    if not details:
        return []
    problem = Problem(
        code=Code.CONFIG_DIFFERS,
        text="config.yaml differs between the nodes",
        detail="; ".join(details),
        fix="Give these keys the same value on every node, and restart each node that you have changed",
    )
    return [problem]


def _describe(ledger: Ledger, key: str, members: list[str]) -> str:
    names = ", ".join(site_of(ledger, member) or member for member in members)
    value = recorded_values(ledger).get(members[0], {}).get(key, "")
    return names if key in NOT_SHOWN else f"{names}: {value[:_SHOWN_CHARACTERS]}"

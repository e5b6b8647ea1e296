"""mongodb.md: collections from fields.yaml, indexes from database/documents.py."""

from __future__ import annotations

from collections.abc import Sequence

from docs.generate.fields import DATA, field_table, of_entry
from docs.generate.markdown import Blocks, code, code_block, link, table
from super_node.database.documents import EXPIRING, KEYS, TTL_KEY

_INTRODUCTION = """\
# MongoDB reference

The leader copies the ledger and its history to the database `database.name`. The copy is asynchronous: the
cluster keeps working while MongoDB is unreachable, and catches up afterwards. One database holds the ledger
of one cluster. Treat the collections as read-only; you may add indexes of your own.
[Operating MongoDB](../operating/mongodb.md) covers setup and outages.

```js
use super_node
db.rewards.find()                                                   // every follower's balance
db.intervals.find({node: "node-1"}).sort({interval: -1}).limit(10)  // one follower's last turns
```

Types are BSON types, and dates are UTC. The field `node` is always a follower's id, except in `seen`."""


def page() -> Blocks:
    collections = DATA["collections"]
    yield _INTRODUCTION
    yield table(
        ("Collection", "One document for"), ((link(name), each["for"]) for name, each in collections.items())
    )
    for name, entry in collections.items():
        yield f"## {name}"
        yield f"One document for {entry['for']}. {entry.get('notes', '')}".strip()
        if "query" in entry:
            yield code_block(entry["query"].strip(), "js")
        yield field_table(of_entry(entry))
        yield "Indexes:\n\n" + "\n".join(f"- {each}" for each in _indexes(name))


def _indexes(collection: str) -> list[str]:
    found = [_keys([("_id", 1)])]
    if collection in KEYS:
        found.append(_keys(KEYS[collection]))
    if collection in EXPIRING:
        found.append(f"{_keys(TTL_KEY)}, a TTL index: documents expire after `database.intervals_ttl_days`")
    return found


def _keys(keys: Sequence[tuple[str, int]]) -> str:
    return code("{" + ", ".join(f"{name}: {direction}" for name, direction in keys) + "}")

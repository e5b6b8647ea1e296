"""configuration.md: types, bounds and defaults from settings/keys.py and raft/settings/keys.py.

A key's description is its comment in config.yaml, followed by its entry under `configuration` in fields.yaml.
"""

from __future__ import annotations

import json
import re
from functools import reduce

import msgspec
from msgspec import inspect

from docs.generate.fields import DATA
from docs.generate.markdown import Blocks, code, code_block, link, listed, table
from super_node.raft.settings.environment import PREFIX
from super_node.raft.settings.values import all_keys
from super_node.settings import Settings, shipped_file
from super_node.settings.keys import SECTIONS
from super_node.settings.shared import SHARED_KEYS

_INTRODUCTION = """\
# Configuration reference

One file, config.yaml, configures the whole cluster. Nodes and commands read the file named by `--config`,
otherwise the file named by `SUPER_NODE_CONFIG`, otherwise `config.yaml` in the working directory. Every key
is optional, and an unknown key is an error. A change takes effect when the node restarts. A key marked
*Shared* has [one value for the cluster](../operating/configure.md#shared-settings).

An environment variable overrides the file. Its name is `SUPER_NODE_` followed by the key in upper case, with
two underscores between levels. Write lists as in YAML:

```sh
export SUPER_NODE_DATABASE__URI='mongodb://writer:password@db.example/?authSource=admin'
export SUPER_NODE_RAFT__ELECTION_TIMEOUT_MS='[1000, 2000]'
```

A plain number counts in the unit that ends the key's name. A duration or size may have its own unit instead:
`500ms`, `90s`, `1h30m`, `30d`, `4w`, `64KiB`, `16MiB` or `16MB` (16,000,000 bytes). Thousands may be
separated as in `60,000` or `60_000`, but not with a comma inside brackets or braces. In a key that ends in
`_s`, `8:00` is refused: write `8h` or `8m`.

File names are relative to the working directory, unless they are absolute or begin with `~/`. A file that is
not there is looked up beside the configuration file. `storage.data_dir` is not."""


def page() -> Blocks:
    descriptions = _descriptions()
    defaults = msgspec.to_builtins(Settings())
    keys = {key: kind for key, kind in all_keys(Settings).items() if key}
    sections = [key for key, kind in keys.items() if isinstance(kind, inspect.StructType)]
    sections.sort(key=lambda section: SECTIONS.index(section.partition(".")[0]))
    yield _INTRODUCTION
    yield f"Sections: {', '.join(map(link, sections))}."
    for section in sections:
        yield f"## {section}"
        yield descriptions[section]
        rows, long_defaults = [], []
        for key, kind in keys.items():
            if key.rpartition(".")[0] != section or key in sections:
                continue
            default = reduce(lambda tree, name: tree[name], key.split("."), defaults)
            shown = code(_yaml(default))
            if isinstance(default, tuple) and default and isinstance(default[0], dict):
                lines = "\n".join(f"- {_yaml(each)}" for each in default)
                long_defaults += [f"The default of {code(key)}:", code_block(lines, "yaml")]
                shown = "see below"
            variable = PREFIX + key.upper().replace(".", "__")
            description = f"*Shared.* {descriptions[key]}" if key in SHARED_KEYS else descriptions[key]
            rows.append((f"{code(key)}<br>{code(variable)}", _type(kind), shown, description))
        yield table(("Key and variable", "Type", "Default", "Description"), rows)
        yield from long_defaults


def _descriptions() -> dict[str, str]:
    descriptions = {key: " ".join(lines) for key, lines in comments().items()}
    for key, details in DATA["configuration"].items():
        descriptions[key] += f" {details}"
    return descriptions


def comments() -> dict[str, list[str]]:
    """Return the lines of the comment above each key of the shipped config.yaml, by the key's full name."""
    by_key: dict[str, list[str]] = {}
    path: list[str] = []
    comment: list[str] = []
    for line in shipped_file().read_text(encoding="utf-8").splitlines():
        if line.lstrip().startswith("#"):
            comment.append(line.lstrip().removeprefix("#").strip())
            continue
        if key := re.match(r"( *)(\w+):", line):
            path[len(key[1]) // 2 :] = [key[2]]
            by_key[".".join(path)] = comment
        comment = []
    return by_key


def _type(kind: inspect.Type) -> str:
    """Describe a type with its bounds."""
    match kind:
        case inspect.Metadata(extra_json_schema={"description": words}):
            return f"string ({words})"
        case inspect.UnionType(types=(one, inspect.VarTupleType())):
            return f"{_type(one)}, or a list of them"
        case inspect.UnionType():
            return " or ".join(map(_type, kind.types))
        case inspect.IntType(ge=int(low), le=int(high)):
            return f"integer, {low:,} to {high:,}"
        case inspect.LiteralType():
            return listed([code(each) for each in kind.values])
        case inspect.TupleType():
            return f"list of {len(kind.item_types)}; each: {_type(kind.item_types[0])}"
        case inspect.VarTupleType(max_length=int(most)):
            return f"list of up to {most}; each: {_type(kind.item_type)}"
        case inspect.VarTupleType():
            return f"non-empty list; each: {_type(kind.item_type)}"
        case inspect.DictType(value_type=inspect.StructType(fields=fields)):
            return "map of names to maps with " + ", ".join(code(each.name) for each in fields)
        case inspect.DictType():
            return "map of numbers to numbers"
        case inspect.StructType():
            return "a map with " + "; ".join(f"{code(each.name)}: {_type(each.type)}" for each in kind.fields)
    return {inspect.BoolType: "boolean", inspect.StrType: "string", inspect.NoneType: "null"}[type(kind)]


def _yaml(value: object) -> str:
    """Write a value as config.yaml does."""
    if isinstance(value, dict):
        return "{" + ", ".join(f"{key}: {_yaml(each)}" for key, each in value.items()) + "}"
    if isinstance(value, tuple):
        return f"[{', '.join(map(_yaml, value))}]"
    is_plain = isinstance(value, str) and not re.fullmatch(r"\d+(\.\d+)?", value)
    return str(value) if is_plain else json.dumps(value)

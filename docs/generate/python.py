"""python.md: signatures and docstrings of the names that tests/released/surface.yaml promises."""

from __future__ import annotations

import inspect
from collections.abc import Callable
from typing import Any

import yaml

import super_node
from docs.generate.fields import DATA, YAML_LOADER, of_entry
from docs.generate.markdown import Blocks, code, code_block, escaped, link, sentence, table
from super_node import raft
from super_node.database import client
from super_node.raft import RaftClient, RaftNode
from super_node.raft.state_machine import StateMachine
from super_node.runtime.program import ROOT
from super_node.status import NodeStatus

_INTRODUCTION = """\
# Python API reference

The names on this page are the public API. All other modules are internal. The library
`super_raft` has the same names as `super_node`, except `main` and `database.client`. There, `RaftNode`
requires a `machine`, and `Settings` and `NodeStatus` have only the Raft's part. Its `load_settings` ignores
other programs' sections.

```python
from super_node import RaftNode, load_settings

node = RaftNode(1, settings=load_settings("config.yaml"))
node.start()
print(node.status().role)
node.stop()
```"""

_METHODS = """\
`super_node.RaftNode` is a subclass without the parameter `application`. Without a `machine`, it runs the
super node program.

To embed a node, you need only `start`, `wait`, `status` and `stop`. With a `machine`, there are also
`propose`, `query`, `watch`, `add_member`, `remove_member`, `transfer_leadership` and `replay`: see
[the guide](../guides/state-machine.md). The other methods are the steps of the Raft protocol, which the
node's own threads call. "Paper" and "thesis" refer to the Raft paper and to Diego Ongaro's dissertation.

A subclass can override these methods. An override must keep the method's parameters and return type."""

_CLIENT = """\
Creates MongoDB clients with the node's timeouts and write concern. Import this module as
`super_node.database.client`. In a checkout, the name `database.client` leads to the same module."""

_WITH_SECTIONS = ("RaftNode", "RaftClient", "StateMachine", "NodeStatus")
_CALLS = ("propose", "query", "watch", "add_member", "remove_member", "transfer_leadership", "replay")


def page() -> Blocks:
    promised = yaml.load((ROOT / "tests/released/surface.yaml").read_bytes(), YAML_LOADER)["python"]
    yield _INTRODUCTION
    yield "\n".join(f"- {link(each)}" for each in ("super_node", *_WITH_SECTIONS, "database.client"))
    yield "## super_node"
    yield f"The package exports {', '.join(map(link, _WITH_SECTIONS))} and the following names."
    for name in super_node.__all__:
        if name not in _WITH_SECTIONS:
            yield from _member(name, getattr(super_node, name))
    yield "## RaftNode"
    yield code_block(_signature("class RaftNode", RaftNode).removesuffix(" -> None"), "python")
    yield _docstring(RaftNode)
    yield _METHODS
    for name in dict.fromkeys(("start", "stop", "wait", *_CALLS, *vars(RaftNode))):
        if name in promised["raft"]["RaftNode"] and name != "__init__":
            yield from _member(f"RaftNode.{name}", getattr(RaftNode, name))
    yield "## RaftClient"
    yield code_block(_signature("class RaftClient", RaftClient).removesuffix(" -> None"), "python")
    yield _docstring(RaftClient)
    for name in vars(RaftClient):
        if not name.startswith("_"):
            yield from _member(f"RaftClient.{name}", getattr(RaftClient, name))
    yield "## StateMachine"
    yield _docstring(StateMachine)
    for name in promised["super_node"]["StateMachine"]:
        yield from _member(f"StateMachine.{name}", getattr(StateMachine, name))
    yield from _node_status()
    yield "## database.client"
    yield _CLIENT
    for name in promised["database.client"]:
        yield from _member(name, getattr(client, name))


def _node_status() -> Blocks:
    described = of_entry(DATA["shared"]["status"])
    descriptions = {name: field.description for name, field in described.items()} | DATA["NodeStatus"]
    yield "## NodeStatus"
    yield "`RaftNode.status()` returns this immutable snapshot of a node's state. Any thread may read it."

    def fields(types: dict[str, Any]) -> str:
        rows = ((code(name), code(kind), sentence(descriptions[name])) for name, kind in types.items())
        return table(("Attribute", "Type", "Description"), rows)

    of_the_raft = inspect.get_annotations(raft.NodeStatus)
    yield fields({"ready": "bool"} | of_the_raft)
    yield "`super_node.NodeStatus` adds these attributes, and most of those of `figures`:"
    added = inspect.get_annotations(NodeStatus)
    yield fields({name: kind for name, kind in added.items() if name not in of_the_raft})


def _member(heading: str, member: Any) -> Blocks:
    name = heading.rpartition(".")[2]
    yield f"### {heading}"
    if inspect.isclass(member) and member.__bases__ == (object,):
        yield code_block(_signature(f"class {name}", member).removesuffix(" -> None"), "python")
    elif inspect.isclass(member):
        base = member.__bases__[0].__name__
        shown = f"super_raft.{base}" if base == name else base  # the product extends the library's class
        yield code_block(f"class {name}({shown})", "python")
    else:
        yield code_block(_signature(f"def {name}", member), "python")
    yield _docstring(member)


def _signature(start: str, function: Callable[..., Any]) -> str:
    """Return the signature as it is in the source. All annotations are strings."""
    signature = inspect.signature(function)
    words: list[str] = []
    for each in signature.parameters.values():
        if each.kind is each.KEYWORD_ONLY and "*" not in words:
            words.append("*")
        annotation = "" if each.annotation is each.empty else f": {each.annotation}"
        default = "" if each.default is each.empty else f" = {each.default!r}"
        star = "*" if each.kind is each.VAR_POSITIONAL else ""
        words.append(star + each.name + annotation + default)
    inside = ", ".join(words)
    if len(start + inside) > 80:
        inside = "\n" + "".join(f"    {word},\n" for word in words)
    return f"{start}({inside}) -> {signature.return_annotation}"


def _docstring(member: object) -> str:
    return escaped(inspect.getdoc(member) or "")

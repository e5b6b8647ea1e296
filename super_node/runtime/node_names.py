"""Names nodes for people. A node without a site name is "node 2"."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from super_node.raft.text.formatting import listed, numbered

Sites = Mapping[int, str]  # the site names by node id


def node_label(sites: Sites, node: int | None, noun: str = "node") -> str:
    """Return "Bern (node 2)", because an operator's commands take the id. noun: "Node" begins a sentence."""
    site = sites.get(node or 0)
    return f"{site} (node {node})" if site else f"{noun} {node}"


def node_labels(sites: Sites, nodes: Sequence[int]) -> str:
    """Return "Bern (node 2) and node 3", or "nodes 2 and 3" if none has a name."""
    if sites.keys().isdisjoint(nodes):
        return numbered("node", nodes)
    return listed([node_label(sites, each) for each in nodes])

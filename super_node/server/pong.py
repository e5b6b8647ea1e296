"""The type as which the product decodes a Pong, so that it gets all of a peer's Figures."""

from __future__ import annotations

from super_node.raft.peers.messages import Pong
from super_node.runtime.figures import Figures


class FiguresPong(Pong, frozen=True, tag="po"):
    """A Pong with the product's Figures. This module is not compiled, because it defines a Struct."""

    figures: Figures = Figures()

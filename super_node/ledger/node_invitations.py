"""Invitations for new machines. The log contains only hashes of their secrets."""

from __future__ import annotations

import msgspec

MAX_VALID_S = 86_400
MAX_INVITATIONS = 64


class NodeInvitation(msgspec.Struct):
    """replaces: the lost node whose place the new machine takes, or 0. Once the invitation is used, `claim`
    identifies the machine that may repeat its request, and `node_id` is that machine's."""

    expires_at: int
    replaces: int = 0
    claim: str = ""
    node_id: int = 0

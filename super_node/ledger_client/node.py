"""The NODE commands, and the internal commands with which a new machine joins."""

from __future__ import annotations

from super_node.ledger.node_invitations import NodeInvitation
from super_node.ledger.site_replies import SiteNames
from super_node.ledger_client.section import ClientSection, CommandWords


class NodeCommands(ClientSection):
    """The commands about nodes."""

    def site(self, node_id: int, name: str) -> None:
        """Set a node's site name."""
        self._send(*site_command(node_id, name))

    def sites(self) -> SiteNames:
        """Return the nodes' site names."""
        return self._json(SiteNames, "NODE", "SITES")

    def invite(self, token_hash: str, valid_s: int, replaces: int = 0) -> None:
        """Let one machine join. replaces: the id of the lost node whose place it takes."""
        self._send("NODE", "INVITE", token_hash, valid_s, replaces)

    def overrule(self, successor_id: str) -> None:
        """Let a superseded cluster pay and notify again."""
        self._send(*overrule_command(successor_id))

    # --- Only inside a node

    def invitation(self, token_hash: str, claim: str) -> NodeInvitation:
        """Return an invitation, if the machine that `claim` identifies may use it."""
        return self._json(NodeInvitation, "~NODEINVITATION", token_hash, claim)

    def join(self, token_hash: str, claim: str, site: str, highest_id: int) -> int:
        """Use an invitation up, and return the new node's id."""
        return self._ask(int, "~NODEJOIN", token_hash, claim, site, highest_id)


def site_command(node_id: int, name: str) -> CommandWords:
    """Return NODE SITE."""
    return "NODE", "SITE", str(node_id), name


def overrule_command(successor_id: str) -> CommandWords:
    """Return NODE OVERRULE."""
    return "NODE", "OVERRULE", successor_id

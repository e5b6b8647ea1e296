"""In the product, the Raft's messages name the product's commands."""

from __future__ import annotations

import pytest

from super_node.raft.core.configuration import Configuration
from super_node.raft.peers.handshake import PROTOCOL_VERSION, HandshakeError, Hello
from super_node.raft.peers.members import check_cluster_id, non_member_error
from super_node.raft.settings.modes import how_to_replace
from super_node.raft.worker.startup import describe_difference
from super_node.server.mode import PRODUCT
from tests.raft.tiny import server_of
from tests.raft.worker.test_digests import A, B, One

OWN = Hello("test", PROTOCOL_VERSION, 1, 2, "run", "identity", "cluster", "127.0.0.1", 7101)


def test_the_product_announces_its_plain_name() -> None:
    assert PRODUCT.prefix == ""


def test_a_refused_node_learns_the_command_that_admits_it() -> None:
    assert "super_node.py replace --id 2" in how_to_replace(PRODUCT, 2)
    assert "RAFT ADD 4 ..." in str(non_member_error(4, OWN, PRODUCT))
    with pytest.raises(HandshakeError, match="empty data directory and RAFT ADD"):
        check_cluster_id(2, "another", OWN, PRODUCT)


def test_an_edited_list_of_nodes_names_the_commands_that_change_the_members() -> None:
    logged = Configuration((1,), servers=(server_of(1),))
    description = describe_difference([server_of(1), server_of(2)], logged, PRODUCT)
    assert "change members with RAFT ADD / RAFT REMOVE" in description


@pytest.mark.parametrize(
    ("voters", "advice"),
    [((1, 2, 3), "replace --id 1` keeps it for analysis"), ((1, 2), "restore DIRECTORY")],
)
def test_a_diverged_node_names_the_way_back(voters: tuple[int, ...], advice: str) -> None:
    one = One(voters=voters, mode=PRODUCT)
    one.apply(10, A)
    for peer in voters[1:]:
        one.hear(peer, 10, B)
    assert advice in one.diverged()

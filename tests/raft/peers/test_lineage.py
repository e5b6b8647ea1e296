"""Which restored cluster supersedes which."""

from super_node.raft.peers.lineage import restored_id, supersedes

FOUNDED = "f" * 32


def test_the_cluster_that_was_restored_last_supersedes_its_relatives() -> None:
    first = restored_id(FOUNDED, 1000)
    from_first = restored_id(first, 5)  # on a machine whose clock is behind
    again = restored_id(FOUNDED, 2000)
    ids = [FOUNDED, first, from_first, again]

    assert {len(cluster_id) for cluster_id in ids} == {32}
    for position, cluster_id in enumerate(ids):
        assert [other for other in ids if supersedes(cluster_id, other)] == ids[:position]


def test_no_cluster_supersedes_a_stranger() -> None:
    restored = restored_id(FOUNDED, 1000)
    assert not any(supersedes(restored, other) for other in ("", "e" * 32, restored_id("", 5)))

"""The size limit of the writes that another node forwards."""

from __future__ import annotations

from super_node.raft.peers.messages import Forward
from super_node.raft.worker.forwarded import MAX_FORWARD_BYTES
from tests.proof.fuzz.wire_targets import accepted


def test_a_forward_that_no_frame_could_carry_as_an_entry_is_not_accepted() -> None:
    """A Forward of a full frame became an entry longer than one: to encode it ended the leader."""
    fits = Forward(1, 2, [[b"SET", b"a", bytes(MAX_FORWARD_BYTES - 100)]], b"~2.run.1", 1)
    assert accepted(fits)
    assert not accepted(Forward(1, 2, [[b"SET", b"a", bytes(MAX_FORWARD_BYTES)]], b"~2.run.1", 1))
    assert not accepted(Forward(1, 2, [[b"DEL", *[b""] * (MAX_FORWARD_BYTES // 5)]], b"~2.run.1", 1))

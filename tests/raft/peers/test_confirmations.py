"""Handshakes with a node that has less than it once confirmed."""

from __future__ import annotations

import socket
from types import SimpleNamespace

import pytest

from super_node.raft.peers.confirmations import MAX_MARKS, Confirmations
from super_node.raft.peers.handshake import Mark, RefusedByPeerError
from tests.raft.peers.transport_helpers import accept_raw, closed_by_peer, dial_raw, drive, poll
from tests.support.ports import free_port


def having(mark: Mark) -> Confirmations:
    confirmations = Confirmations("mine")
    confirmations.own = mark
    return confirmations


@pytest.mark.parametrize("confirmed", [(4, 10), (3, 11)])
def test_who_is_told_of_more_than_it_has_talks_to_nobody(net: SimpleNamespace, confirmed: Mark) -> None:
    one = net.make(1, {n: free_port() for n in (1, 2, 3)}, identity="mine", confirmations=having((3, 10)))
    with dial_raw(one.address, 3, 1, to_identity="mine", confirmed=(3, 10)) as unaware:
        drive([one], lambda: one.newest_rules(3))
        with pytest.raises(RefusedByPeerError, match="`tiny replace 1`"):
            dial_raw(one.address, 2, 1, to_identity="mine", confirmed=confirmed)
        poll(one, 0)
        assert closed_by_peer(unaware)
    with pytest.raises(RefusedByPeerError, match="has less"):
        dial_raw(one.address, 3, 1)


def test_it_is_told_when_it_dials_too(net: SimpleNamespace, listener: socket.socket) -> None:
    mine = having((3, 10))
    net.make(1, {1: free_port(), 2: listener.getsockname()[1]}, identity="mine", confirmations=mine)
    with accept_raw(listener, 2, confirmed=(3, 11)) as sock:
        assert closed_by_peer(sock)
    assert mine.is_outdated


def test_notes_only_grow_and_the_latest_are_kept() -> None:
    notes = Confirmations("mine")
    for number in range(1, 2 * MAX_MARKS):
        notes.note(f"replaced-{number}", (1, 1))
        notes.note("member", (2, number))
    notes.note("member", (3, 0))  # it was restarted, and does not know yet what is committed
    assert notes.mark_of("member") == (3, 2 * MAX_MARKS - 1) and len(notes.marks) == MAX_MARKS

"""Which members answer pings."""

from __future__ import annotations

from super_node.raft.worker.pings import REMEMBERED_PINGS, PingBoard


def test_a_peer_is_silent_after_three_unanswered_pings_and_no_more_after_an_answer() -> None:
    board = PingBoard()
    nonces = []
    for at in range(3):
        assert not board.silent(2)
        nonces.append(board.record_ping(2, at))
    assert board.silent(2) and not board.responded(2)
    board.record_pong(2, nonces[2], 10)
    assert not board.silent(2) and board.responded(2)


def test_a_late_answer_to_an_old_ping_does_not_make_a_peer_silent_again() -> None:
    board = PingBoard()
    nonces = [board.record_ping(2, at) for at in range(5)]
    board.record_pong(2, nonces[4], 10)
    board.record_pong(2, nonces[0], 11)
    assert not board.silent(2)


def test_answers_to_nothing_change_nothing() -> None:
    board = PingBoard()
    board.record_pong(3, 1, 5)
    assert not board.responded(3)
    nonce = board.record_ping(2, 0)
    board.record_pong(2, nonce + 1, 5)
    assert not board.responded(2)
    board.record_pong(2, nonce, 5)
    board.record_pong(2, nonce, 500)
    assert board.last_pong(2) == (0, 5)


def test_what_counts_is_when_the_ping_was_sent_not_when_it_was_answered() -> None:
    board = PingBoard()
    early = board.record_ping(2, 100)
    late = board.record_ping(3, 200)
    board.record_pong(2, early, 300)
    board.record_pong(3, late, 300)
    assert [board.last_pong(peer)[0] for peer in (2, 3)] == [100, 200]


def test_a_new_leader_begins_with_a_clean_sheet() -> None:
    board = PingBoard()
    for at in range(4):
        board.record_ping(2, at)
    board.reset_missed(2)
    board.reset_missed(9)
    assert not board.silent(2)


def test_unanswered_pings_are_forgotten() -> None:
    board = PingBoard()
    for at in range(10 * REMEMBERED_PINGS):
        board.record_ping(2, at)
    assert len(board._peers[2].sent_ms) == REMEMBERED_PINGS
    board.record_pong(2, 1, 5)
    assert board.silent(2)


def test_who_refuses_connections_is_silent_at_once_and_until_it_answers() -> None:
    board = PingBoard()
    board.record_pong(2, board.record_ping(2, 0.0), 1.0)
    board.record_refusal(2)
    assert board.silent(2) and not board.responded(2)
    board.record_pong(2, board.record_ping(2, 10.0), 11.0)
    assert board.responded(2)

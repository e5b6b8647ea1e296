"""The relay sends published messages to all members, keeps few under way, and waits for a slow member."""

from __future__ import annotations

from dataclasses import replace

import pytest

from super_node.clients.mailbox import Message
from super_node.raft.peers.messages import Pong
from super_node.runtime.rules import Rules
from super_node.server import relay
from super_node.server.relay import PARCEL, PATIENCE_MS, WINDOW, Delivered, Published
from tests.raft.worker.conftest import every_node_ends  # noqa: F401
from tests.server.product_bench import ProductBench, following

FIT = WINDOW // PARCEL  # so many of post()'s messages fill a window


@pytest.fixture
def bench() -> ProductBench:
    made = following()
    made.network.releases = {2: Rules.PUBLISH_RELAY, 3: Rules.PUBLISH_RELAY}
    return made


def post(bench: ProductBench, count: int) -> list[Message]:
    """Messages that fill a parcel each, and two turns."""
    messages = [(b"%d" % n, bytes(PARCEL), False) for n in range(count)]
    for message in messages:
        bench.application.mailbox.post(message)
    bench.turn()
    bench.turn()
    return messages


def got(bench: ProductBench, peer: int, *, confirms: bool = False) -> list[Message]:
    parcels = bench.network.take(Published, peer)
    if confirms:
        bench.turn((peer, Delivered(parcels[-1].position)))
    return [message for parcel in parcels for message in parcel.messages]


def test_a_slow_member_is_waited_for_as_long_as_it_confirms(bench: ProductBench) -> None:
    messages, quick, slow = post(bench, 3 * FIT), [], []
    for number in (1, 2, 3):
        quick += got(bench, 2, confirms=True)
        bench.turn(after_ms=PATIENCE_MS - 10)
        slow += got(bench, 3, confirms=True)
        assert quick == slow == messages[: number * FIT]
    assert bench.application.mailbox.lost == 0


def test_a_silent_member_holds_the_others_up_once_and_is_served_when_it_is_back(bench: ProductBench) -> None:
    messages = post(bench, FIT + 3)
    assert got(bench, 2, confirms=True) == got(bench, 3) == messages[:FIT]
    assert got(bench, 2) == []
    assert 0 < bench.application.relay.next_deadline() - bench.clock.now < PATIENCE_MS
    bench.turn(after_ms=PATIENCE_MS)
    assert got(bench, 2, confirms=True) == messages[FIT:]
    assert post(bench, 1) == got(bench, 2)
    assert (got(bench, 3), bench.application.mailbox.lost) == ([], 4)
    bench.turn((3, Pong(1, 1)))
    assert got(bench, 3, confirms=True) == [], "it is asked for the confirmation that was lost"
    assert post(bench, 1) == got(bench, 3)


def test_a_member_is_waited_for_during_a_long_election_timeout(bench: ProductBench) -> None:
    bench.state.options = replace(bench.state.options, election_timeout_max_ms=4000)
    post(bench, FIT + 1)
    bench.turn(after_ms=3990)
    assert bench.application.mailbox.lost == 0
    bench.turn(after_ms=10)
    assert bench.application.mailbox.lost == 2


def test_the_senders_slow_fsync_does_not_count_against_a_member(bench: ProductBench) -> None:
    for _ in range(FIT + 1):
        bench.application.mailbox.post((b"c", bytes(PARCEL), False))
    iteration_began = bench.clock.now
    bench.clock.now += 2 * PATIENCE_MS
    bench.application.relay.advance(iteration_began)
    bench.turn()
    assert (len(got(bench, 2)), bench.application.mailbox.lost) == (FIT, 0)


def test_a_new_connection_begins_with_an_empty_window(bench: ProductBench) -> None:
    post(bench, FIT)
    got(bench, 2, confirms=True)
    got(bench, 3)
    bench.network.broken.append(3)
    assert post(bench, 1) == got(bench, 3)


def test_a_confirmation_of_what_was_not_sent_makes_no_room(bench: ProductBench) -> None:
    post(bench, FIT + 1)
    position = bench.network.take(Published)[-1].position
    bench.turn((2, Delivered(position + 1)), (3, Delivered(position + 1)))
    assert not bench.network.take(Published)


def test_who_cannot_be_reached_is_waited_for_only_after_the_start(bench: ProductBench) -> None:
    bench.network.away.add(3)
    messages = post(bench, 1)
    assert got(bench, 2) == []
    bench.turn(after_ms=PATIENCE_MS)
    assert got(bench, 2) == messages
    assert post(bench, 1) == got(bench, 2)
    assert (got(bench, 3), bench.application.mailbox.lost) == ([], 2)


def test_what_comes_is_confirmed_after_its_delivery_and_not_passed_on(bench: ProductBench) -> None:
    mailbox = bench.application.mailbox
    bench.turn((3, Published(5, [(b"c", b"x", True)])))
    assert list(mailbox.incoming[0].messages) == [(b"c", b"x", True)]
    assert not bench.network.take(Delivered)
    mailbox.delivered.append(mailbox.incoming.popleft())
    bench.turn()
    assert bench.network.take(Delivered, 3) == [Delivered(5)]
    assert not bench.network.take(Published)


@pytest.mark.parametrize("channel", [b"turns", b"cluster", b"rewards:w"])
def test_no_peer_speaks_on_the_own_channels(
    bench: ProductBench, channel: bytes, caplog: pytest.LogCaptureFixture
) -> None:
    bench.turn((2, Published(5, [(b"c", b"x", False), (channel, b"x", False)])))
    assert not bench.application.mailbox.incoming
    assert "dropped a message of node 2" in caplog.text


def test_a_peer_that_keeps_to_no_window_fills_no_memory(
    bench: ProductBench, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(relay, "MAX_INCOMING", 3 * PARCEL)
    mailbox, parcel = bench.application.mailbox, (2, Published(5, [(b"c", bytes(PARCEL), False)]))
    bench.turn(*[parcel] * 10)
    assert (len(mailbox.incoming), mailbox.lost) == (3, 7)
    mailbox.delivered.append(mailbox.incoming.popleft())
    bench.turn()
    bench.turn(parcel)
    assert len(mailbox.incoming) == 3

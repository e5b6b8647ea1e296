"""Both directions: any value that an encoder takes comes back from its decoder as it was."""

from __future__ import annotations

import hiredis
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

from super_node.clients.resp import encode_reply
from super_node.commands import Error, Simple
from super_node.machine.transactions import decode_transaction, encode_transaction
from super_node.raft.application.batch import decode_batch, encode_batch
from super_node.raft.application.sessions import pack, unpack
from super_node.raft.core.configuration import (
    Configuration,
    Server,
    decode_configuration,
    encode_configuration,
)
from tests.proof.fuzz.machine_targets import VOCABULARY
from tests.support.examples import examples

FAST = settings(
    max_examples=examples(80), derandomize=True, database=None, suppress_health_check=list(HealthCheck)
)
natural = st.integers(0, 2**64 - 1)
text = st.text(st.characters(codec="utf-8"), max_size=20)
words = st.binary(max_size=20) | st.sampled_from(VOCABULARY)
commands = st.lists(st.lists(words, min_size=1, max_size=4), max_size=5)


server = st.builds(Server, st.just(0), text, *[st.integers(0, 65535)] * 3, text)


@FAST
@given(st.sets(st.integers(1, 50), min_size=1, max_size=7), st.data())
def test_configurations(ids: set[int], data: st.DataObject) -> None:
    everyone = sorted(ids)
    split = data.draw(st.integers(1, len(everyone)))
    servers = [Server(n, *data.draw(st.tuples(text, *[st.integers(0, 65535)] * 3, text))) for n in everyone]
    learners = tuple(everyone[split:])
    made = Configuration(tuple(everyone[:split]), learners, tuple(servers), data.draw(text), learners[:1])
    assert decode_configuration(encode_configuration(made)) == made


@FAST
@given(st.integers(0, 2**53), commands, st.lists(st.tuples(words, natural), max_size=4))
def test_batches_and_transactions(at_ms: int, lines: list[list[bytes]], watched: list) -> None:
    batch = decode_batch(encode_batch(at_ms, lines))
    assert (batch.at_ms, batch.commands) == (at_ms, lines)
    transaction = decode_transaction(encode_transaction(watched, lines))
    assert (transaction.watched, transaction.commands) == (watched, lines)


plain = st.none() | st.integers(-(2**63), 2**63 - 1) | st.binary(max_size=20) | text
lines = st.text(st.characters(codec="ascii", categories=("L", "N")), min_size=1, max_size=10)
reply = st.recursive(
    plain | lines.map(Simple) | lines.map(Error),
    lambda each: st.lists(each, max_size=4) | st.dictionaries(text, each, max_size=3),
    max_leaves=8,
)


@FAST
@given(reply, st.sampled_from((2, 3)))
def test_replies_as_hiredis_reads_them(value: object, protocol: int) -> None:
    reader = hiredis.Reader()
    reader.feed(encode_reply(value, protocol))  # type: ignore[arg-type]
    assert as_read(reader.gets()) == as_sent(value, protocol)
    assert reader.gets() is False
    assert unpack(pack(value)) == value  # type: ignore[arg-type]


def as_read(value: object) -> object:
    """hiredis' values, errors as text and everything else as bytes."""
    if isinstance(value, list):
        return [as_read(each) for each in value]
    if isinstance(value, dict):
        return [(as_read(field), as_read(each)) for field, each in value.items()]
    return f"-{value}" if isinstance(value, hiredis.ReplyError) else value


def as_sent(value: object, protocol: int) -> object:
    """What as_read should give for it."""
    if isinstance(value, list):
        return [as_sent(each, protocol) for each in value]
    if isinstance(value, dict):
        pairs = [(as_sent(field, protocol), as_sent(each, protocol)) for field, each in value.items()]
        return pairs if protocol == 3 else [each for pair in pairs for each in pair]
    if isinstance(value, Error):
        return f"-{value}"
    return value.encode() if isinstance(value, str) else value

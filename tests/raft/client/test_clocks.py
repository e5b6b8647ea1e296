"""A client whose clock disagrees with the node's."""

from __future__ import annotations

import pytest

from super_node.raft.calls.client_messages import Ask
from super_node.raft.client import dispatcher
from tests.raft.adapter.support import PATIENT_S, Nodes, write
from tests.raft.client.test_watch import Values
from tests.support.waiting import eventually


def test_a_watch_continues_after_its_timeout_has_passed_on_the_node(
    nodes: Nodes, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(dispatcher, "MAX_TIMEOUT_MS", 20)  # as if the node's clock ran much faster
    node = nodes.start_alone(Values())
    asked = []
    monkeypatch.setattr(dispatcher, "Ask", lambda *fields: asked.append(fields) or Ask(*fields))

    watch = nodes.client().watch("a", seen=0, timeout=PATIENT_S)
    eventually(lambda: watch.done() or len(asked) > 5, "the client asks again")
    write(node, {"a": 7})
    assert watch.result() == 7

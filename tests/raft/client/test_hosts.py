"""What gevent and uWSGI require of a client. tests/proof/nodes/test_web_servers.py runs the real servers."""

from __future__ import annotations

import os
import sys
import threading
from types import SimpleNamespace

import pytest

from super_node.raft import NotAppliedError
from tests.raft.adapter.support import PATIENT_S, Nodes, read, write


def test_a_client_needs_no_epoll(nodes: Nodes, monkeypatch: pytest.MonkeyPatch) -> None:
    nodes.start_alone()
    monkeypatch.delattr("select.epoll")  # as gevent does
    assert write(nodes.client(), "a") == 1


def test_a_node_refuses_a_process_that_gevent_has_patched(
    nodes: Nodes, monkeypatch: pytest.MonkeyPatch
) -> None:
    patched = {"threading"}
    monkeypatch.setitem(sys.modules, "gevent.monkey", SimpleNamespace(is_module_patched=patched.__contains__))
    with pytest.raises(RuntimeError, match="gevent"):
        nodes.start_alone()
    assert not list(nodes.directory.iterdir())

    patched.clear()
    assert write(nodes.start_alone(), "a") == 1


def client_threads() -> set[threading.Thread]:
    return {each for each in threading.enumerate() if each.name.startswith(("raft-client", "raft-dial"))}


@pytest.mark.parametrize("master_pid", [os.getpid, lambda: 0], ids=["with a master", "without"])
def test_no_thread_outlasts_a_call_before_uwsgi_forks(
    nodes: Nodes, monkeypatch: pytest.MonkeyPatch, master_pid: object
) -> None:
    nodes.start_alone()
    nodes.size = 3  # the client also dials nodes that are down
    uwsgi = SimpleNamespace(masterpid=master_pid, worker_id=lambda: 0, numproc=2)
    monkeypatch.setitem(sys.modules, "uwsgi", uwsgi)
    client = nodes.client()
    before = client_threads()

    future = client.propose("a", timeout=PATIENT_S)
    assert future.done() and client_threads() <= before
    assert read(client) == ["a"] and client_threads() <= before
    with pytest.raises(TypeError):
        client.propose({1})
    assert client_threads() <= before
    with pytest.raises(RuntimeError, match="uWSGI"):
        client.watch(None, seen=["a"])
    with pytest.raises(RuntimeError, match="uWSGI"):
        nodes.start(2)

    vars(uwsgi).update(masterpid=os.getppid, worker_id=lambda: 1)
    watch = client.watch(None, seen=["a"])
    assert not watch.done()
    client.close()
    assert isinstance(watch.exception(), NotAppliedError)

"""A snapshot's child process briefly holds a copy of every socket."""

from __future__ import annotations

import socket
from contextlib import ExitStack
from typing import Any
from unittest import mock

from super_node.raft.system import ports
from tests.support.local_network import LocalNetwork


def test_the_copy_of_a_closed_socket_does_not_end_the_next_connection(local: LocalNetwork) -> None:
    accept = ports.accept
    with ExitStack() as copies:
        olga = local.visitor("operator")

        def accept_and_copy(listener: socket.socket, *rest: Any) -> Any:
            if accepted := accept(listener, *rest):
                copies.enter_context(accepted[0].dup())
            return accepted

        with mock.patch.object(ports, "accept", accept_and_copy):
            assert [olga.get("/people").code for _ in range(10)] == [200] * 10

"""A user's program that subclasses RaftNode. It runs in a checkout, and with the compiled wheel.

subclass_program.py CONFIG      the settings of a cluster of one node
"""

import socket
import sys
import threading
import time

from super_node import RaftNode, load_settings

# The methods of the Python reference that a single node calls by itself.
CALLED = {
    *("turn", "iterate", "measure", "ping_nodes", "ping_all", "start_election", "send_heartbeat"),
    *("reset_election_timeout", "publish_status", "status", "is_raft_leader", "handle_client"),
}


class Named:
    def describe(self):
        return f"node {self.node_id} of {self.owner}"


class Mine(RaftNode, Named):
    def __init__(self, owner, config):
        self.elected = threading.Event()
        super().__init__(1, settings=load_settings(config))
        self.owner = owner
        # Names that were free in earlier releases.
        self.running = self.stopping = self.services = self.network = self.application = "mine"

    def become_leader(self):
        super().become_leader()
        self.elected.set()

    def publish_status(self):
        super().publish_status()
        self.role = self.status().role


def watched(name, called):
    def method(node, *arguments):
        called.add(name)
        return getattr(Mine, name)(node, *arguments)

    return method


def main(config):
    called = set()
    subclass = type("Watched", (Mine,), {name: watched(name, called) for name in CALLED})
    node = subclass("Ann", config)
    node.start()
    try:
        assert node.elected.wait(30), "become_leader was not called"
        with socket.create_connection((node.member.host, node.member.client_port), 30) as client:
            client.sendall(b"SET a 1\r\n")
            assert client.recv(100) == b"+OK\r\n"
        assert node.status().keys == 1
        assert node.role == "leader"
        deadline = time.monotonic() + 30
        while not node.status().figures.version:
            assert time.monotonic() < deadline, "the meter thread has taken no sample"
            time.sleep(0.01)
    finally:
        node.stop()

    assert node.exit_code == 0
    assert {node.running, node.stopping, node.services, node.network, node.application} == {"mine"}
    assert node.describe() == "node 1 of Ann"
    assert called == CALLED, CALLED - called


if __name__ == "__main__":
    main(sys.argv[1])

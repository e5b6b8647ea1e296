"""A page acts only as its user, with the permissions, validation and attribution of the Redis port."""

from __future__ import annotations

import json
from collections.abc import Iterator
from pathlib import Path

import pytest
import redis

from super_node.clients.asker import UserAsker
from super_node.commands import Error, RefusedError
from super_node.raft.application.failures import BUSY
from super_node.runtime.asking import ClusterError, NoPermissionError
from super_node.runtime.rules import NEWEST
from super_node.security.users import Users
from tests.clients.clients_support import Harness
from tests.support.policy import members_json, policy_json
from tests.web.conftest import Serve

SECRET = "a-secret-of-some-length"
IBAN, MISTYPED = "DE89370400440532013000", "DE89370400440532013001"
USERS = f"""
user default off
user tina on >{SECRET} ~* +@all
user viewer on >{SECRET} ~* +@read
user ann on >{SECRET} ~owner:ann +@followers +fleet|list
"""


class Node:
    """A client port and an HTTP port in front of one state machine."""

    def __init__(self, folder: Path, serve: Serve) -> None:
        self.file = folder / "users"
        self.file.write_text(USERS)
        self.users = Users(str(self.file))
        self.port = Harness(self.users)
        self.backend = self.port.backend
        self.backend.apply([[b"~RULES", b"%d" % version] for version in range(2, NEWEST + 1)])
        self.backend.apply([[b"~TERM", b"1", policy_json(), members_json("node-1")]])
        self.backend.logged.clear()
        self.web = serve(submit=self.backend.submit, asker_for=self.port.server.asker_for)

    def asker(self, name: str, retry_s: float = 0.0) -> UserAsker:
        return self.web.site.asker_for(self.users.named(name), "192.0.2.7:50000", retry_s)


@pytest.fixture
def node(tmp_path: Path, serve: Serve) -> Iterator[Node]:
    made = Node(tmp_path, serve)
    yield made
    made.port.close()


@pytest.mark.parametrize("prefix", [(), ("ONCE", "form", "1"), ("FLEET", "APPLY", "run")])
def test_an_invalid_iban_is_refused_as_on_the_port(node: Node, prefix: tuple[str, ...]) -> None:
    command = (*prefix, "OWNER", "SET", "ann", "ACCOUNT", MISTYPED)
    with pytest.raises(redis.ResponseError, match="IBAN") as on_port:
        node.port.redis(username="tina", password=SECRET).execute_command(*command)
    with node.asker("tina") as asker, pytest.raises(ClusterError) as on_page:
        asker.ask(*command)
    assert (str(on_page.value), node.backend.logged) == (str(on_port.value), [])


def test_a_user_without_the_permission_is_refused(node: Node) -> None:
    with node.asker("viewer") as asker, pytest.raises(NoPermissionError):
        asker.ask("OWNER", "SET", "ann", "ACCOUNT", IBAN)
    assert node.backend.logged == []
    assert [each["username"] for each in node.users.log.latest(9)] == ["viewer"]


def test_the_audit_trail_names_the_user(node: Node) -> None:
    with node.asker("tina") as asker:
        asker.ask("OWNER", "SET", "ann", "ACCOUNT", IBAN)
        (entry,) = json.loads(asker.ask("FLEET", "AUDIT"))["entries"]
    assert (entry["user"], entry["owner"]) == ("tina", "ann")


def test_an_owner_reaches_only_their_own_followers(node: Node) -> None:
    commands = [("OWNER", "SET", owner) for owner in ("ann", "bob")]
    commands += [("FOLLOWER", "SET", owner[0], "ENROLL", "OWNER", owner) for owner in ("ann", "bob")]
    with node.asker("tina") as admin, node.asker("ann") as ann:
        admin.ask_all(commands)
        own, other = ann.ask_all([("FOLLOWER", "INFO", "a"), ("FOLLOWER", "INFO", "b")])
    assert (type(own), type(other)) == (list, NoPermissionError)


def test_a_changed_user_is_refused(node: Node) -> None:
    with node.asker("tina") as asker:
        assert asker.ask("PING") == "PONG"
        node.file.write_text("user default off")
        node.users.load()
        for _ in range(2):  # the second command gets a new connection
            with pytest.raises(ClusterError, match=r"^NO(PERM|AUTH)"):
                asker.ask("SET", "key", "value")
    assert node.backend.logged == []


def test_a_command_is_repeated_only_on_request(node: Node) -> None:
    with node.asker("tina") as once, node.asker("tina", retry_s=60) as patient:
        node.backend.fail = BUSY
        with pytest.raises(ClusterError, match=r"^BUSY"):
            once.ask("INCR", "n")
        node.backend.fail = Error("CLUSTERDOWN no leader")
        assert patient.ask("INCR", "n") == 1


def test_a_stopped_node_is_an_error(node: Node) -> None:
    node.port.stop()
    with node.asker("tina") as asker, pytest.raises(ClusterError, match=r"^INDETERMINATE"):
        asker.ask("GET", "key")


@pytest.mark.parametrize("prefix", ["", "~BY tina admin "])
def test_a_page_cannot_write_without_a_user(node: Node, prefix: str) -> None:
    with pytest.raises(RefusedError, match=r"^NOPERM"):
        node.web.site.reader.ask(*f"{prefix}OWNER SET ann ACCOUNT {MISTYPED}".split())
    assert node.backend.logged == []


def test_a_pipeline_may_be_larger_than_the_socket_buffers(node: Node) -> None:
    value = "v" * 10_000
    with node.asker("tina") as asker:
        assert asker.ask_all([("SET", "key", value), ("GET", "key")] * 200) == ["OK", value] * 200

"""/api/v1 of a living node."""

from __future__ import annotations

import http.client
import json
import re
import shlex
import ssl
import subprocess
from base64 import b64encode
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from hypothesis import HealthCheck, given
from hypothesis import settings as how
from msgspec.structs import replace

from super_node import RaftNode
from super_node.ledger.measurement.descriptions import describe
from super_node.ledger.measurement.findings import FindingCode
from super_node.raft.security.certificates import node_name
from super_node.raft.settings import TlsSettings
from super_node.settings import SecuritySettings, load_settings
from tests.support.certificates import Authority
from tests.support.cluster import ROOT, Cluster
from tests.support.nodes import Nodes, through
from tests.support.waiting import eventually

FEW = how(max_examples=10, derandomize=True, database=None, suppress_health_check=list(HealthCheck))


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory, server: Any) -> Iterator[RaftNode]:
    """A cluster of one node, whose followers w-1 to w-3 have joined and never answer."""
    rewards, database = {"interval_ms": 100, "ban_threshold": 4}, {"uri": server.uri, "name": "api"}
    nodes = Nodes(tmp_path_factory.mktemp("api"), 1, rewards=rewards, database=database)
    nodes.start()
    try:
        found = nodes.leader()
        joins = [("FOLLOWER", "JOIN", f"w-{n}", "1.0", "10.1.2.3:5") for n in (1, 2, 3)]
        eventually(
            lambda: all(str(each).startswith("b'OK ") for each in through(found, *joins)), "policy", 10
        )
        eventually(lambda: get(found, "followers/w-1")[1]["state"] == "banned", "a ban", 20)
        yield found
    finally:
        nodes.stop()


def get(node: RaftNode, path: str) -> tuple[int, Any]:
    """The code and the decoded JSON at /api/v1/ + path."""
    connection = http.client.HTTPConnection(node.member.host, node.member.http_port, timeout=10)
    try:
        connection.request("GET", f"/api/v1/{path}")
        response = connection.getresponse()
        return response.status, json.loads(response.read())
    finally:
        connection.close()


def test_followers_come_page_by_page(node: RaftNode) -> None:
    names, path = [], "followers?count=3"
    while True:
        code, page = get(node, path)
        assert code == 200
        names += [each["id"] for each in page["followers"]]
        if page["cursor"] is None:
            break
        path = f"followers?count=3&cursor={page['cursor']}"
    assert names == ["node-1", "w-1", "w-2", "w-3"]
    assert [each["id"] for each in get(node, "followers?state=active")[1]["followers"]] == ["node-1"]
    assert get(node, "followers?state=ACTIVE")[0] == 400


def test_a_follower_with_its_outcomes_and_the_rules(node: RaftNode) -> None:
    code, shown = get(node, "followers/w-2")
    assert code == 200 and shown["id"] == "w-2" and shown["misses_to_ban"] == 0
    assert [each["outcome"] for each in shown["history"]] == ["missed"] * 4
    assert shown["policy"]["ban_threshold"] == 4
    assert "10.1.2.3" not in json.dumps(shown)  # without users, addresses are nobody's business
    assert get(node, "followers/nobody")[0] == 404


def test_intervals_come_newest_first(node: RaftNode) -> None:
    _, newest = get(node, "intervals?count=2")
    _, before = get(node, f"intervals?count=1000&before={newest['before']}")
    numbers = [each["interval"] for each in newest["intervals"] + before["intervals"]]
    assert numbers == list(range(numbers[0], 0, -1)) and before["before"] is None
    assert {"interval": 2, "hit": 1, "missed": 3, "excused": 0}.items() <= before["intervals"][-2].items()


def test_claims_come_newest_first(node: RaftNode) -> None:
    through(node, *[("REWARD", "CLAIM", "node-1", "1", f"c-{n}") for n in range(5)])
    _, newest = get(node, "claims?count=3")
    _, oldest = get(node, f"claims?count=3&before={newest['before']}")
    assert [each["id"] for each in newest["claims"]] == ["c-4", "c-3", "c-2"]
    assert [each["id"] for each in oldest["claims"]] == ["c-1", "c-0"] and oldest["before"] is None
    assert get(node, "claims?before=1")[1] == {"before": None, "claims": []}


def test_the_overview_sums_up_the_ledger(node: RaftNode) -> None:
    def banned() -> Any:
        _, shown = get(node, "overview")
        return shown if shown["fleet"]["banned"] == 3 else None

    shown: Any = eventually(banned, "an answer that is not kept from before the bans", 10)
    assert shown["health"]["level"] == "ok" and shown["leader"] == 1 and shown["fleet"]["active"] == 1
    assert shown["fleet"]["top"][0]["id"] == "node-1"
    numbers = [each["interval"] for each in shown["intervals"]]
    assert numbers == sorted(numbers) and len(numbers) <= 60
    assert [each["id"] for each in get(node, "members")[1]["members"]] == [1]


def test_a_checked_follower_is_as_described(node: RaftNode) -> None:
    """Its service is this node's own HTTP port, which checks.networks does not allow."""
    import schemathesis  # here, because it is slow to import, and every worker collects this file

    url = f"http://localhost:{node.member.http_port}/health/live"
    through(
        node,
        ("FOLLOWER", "CHECK", "web", f"{url}?token=hunter2", "WITHIN", "50"),
        ("FOLLOWER", "AWAY", "web", "+3600", "60", "new disks"),
    )
    try:
        eventually(lambda: get(node, "turns/web")[1]["turns"], "a turn in MongoDB", 20)
        shown = get(node, "followers/web")[1]
        assert (
            shown["check"]["url"] == f"{url}?…"
            and shown["seen"]
            and shown["away"]
            and shown["response_times"]
        )
        address = f"http://{node.member.host}:{node.member.http_port}/api/v1"
        described = get(node, "openapi.json")[1]["components"]["schemas"]
        assert shown.keys() <= described["Follower"]["properties"].keys()
        schema = schemathesis.openapi.from_url(f"{address}/openapi.json")
        for path in ("/followers/{id}", "/turns/{id}"):
            schema[path]["GET"].Case(path_parameters={"id": "web"}).call_and_validate(base_url=address)
        codes = described["Seen"]["items"]["properties"]["code"]["description"]
        assert {describe(each, 0)[0] for each in FindingCode} <= set(re.findall(r"\w+", codes))
    finally:
        through(node, ("FOLLOWER", "LEAVE", "web"))


@pytest.mark.proof
def test_the_description_is_true(node: RaftNode) -> None:
    """schemathesis asks what the description allows, and what it does not."""
    import schemathesis
    from schemathesis.generation import GenerationMode

    address = f"http://{node.member.host}:{node.member.http_port}/api/v1"
    schema = schemathesis.openapi.from_url(f"{address}/openapi.json")
    asked = 0
    for operation in schema.get_all_operations():
        found = operation.ok()
        modes = list(GenerationMode) if found.query or found.path_parameters else [GenerationMode.POSITIVE]
        for mode in modes:

            @FEW
            @given(case=found.as_strategy(generation_mode=mode))
            def answers(case: schemathesis.Case) -> None:
                nonlocal asked
                asked += 1
                case.call_and_validate(base_url=address)

            answers()
    assert asked > 60


@pytest.mark.needs_tool("curl")
def test_the_guides_recipe_saves_no_error_as_the_file(node: RaftNode, tmp_path: Path) -> None:
    (recipe,) = re.findall(r"(?m)^\$ (curl .*)", (ROOT / "docs/guides/rewards.md").read_text())
    address = f"{node.member.host}:{node.member.http_port}"
    eventually(lambda: get(node, "turns/w-1")[1].get("turns"), "a turn in MongoDB", 20)
    for day, code, files in (("9999-12-31", 22, 0), ("2020-01-31", 0, 1)):
        *command, url = shlex.split(recipe.replace("127.0.0.1:7301", address))
        url = re.sub("from=[0-9-]+&to=[0-9-]+", f"from={day}&to={day}", url)
        assert subprocess.run([*command, url], cwd=tmp_path, check=False).returncode == code
        assert len([*tmp_path.iterdir()]) == files


def test_a_node_with_tls_and_users(tmp_path: Path) -> None:
    """The browser logs in as a user of the client port, and sees what that user may."""
    authority = Authority(tmp_path, "test-cluster")
    cert, key, ca = map(str, authority.files("node-1", node_name("test-cluster", 1)))
    (tmp_path / "users").write_text("user owner on >a-secret-of-some-length ~follower:node-1 +@followers\n")
    tls, users = TlsSettings(cert=cert, key=key, ca=ca), str(tmp_path / "users")
    security = SecuritySettings(tls=tls, client_tls=True, users_file=users)
    settings = load_settings(Cluster(tmp_path, 1).config, {})
    node = RaftNode(1, settings=replace(settings, security=security))
    node.start()
    try:
        trusting = ssl.create_default_context(cafile=ca)
        connection = http.client.HTTPSConnection(
            "localhost", node.member.http_port, timeout=10, context=trusting
        )

        def ask(path: str, secret: str = "") -> tuple[int, bytes]:
            login = b64encode(f"owner:{secret}".encode()).decode()
            connection.request("GET", path, headers={"Authorization": f"Basic {login}"} if secret else {})
            response = connection.getresponse()
            return response.status, response.read()

        def shown() -> Any:
            code, body = ask("/api/v1/followers/node-1", "a-secret-of-some-length")
            return json.loads(body) if code == 200 else None

        assert eventually(shown, "the member's own page", 20)["address"].startswith("127.0.0.1:")
        assert ask("/api/v1/followers/node-1")[0] == 401
        assert ask("/api/v1/overview", "a-secret-of-some-length")[0] == 403
        assert ask("/health/live") == (200, b"live\n")
        connection.close()
    finally:
        node.stop()

"""RAFT and CLUSTER commands and INFO from a NodeStatus; cluster-aware clients find the leader."""

from __future__ import annotations

import threading
from collections.abc import Callable
from types import SimpleNamespace
from typing import Any
from unittest.mock import ANY

import pytest
import redis
from msgspec.structs import replace
from redis.cluster import LoadBalancingStrategy, RedisCluster

from super_node.clients.cluster_commands import cluster_id
from super_node.commands import Error
from super_node.raft.settings import Member
from super_node.raft.status import Heard
from super_node.raft.version import VERSION
from super_node.status import Figures
from tests.clients.clients_support import DEADLINE_S, Harness, Wire, make_status, resp
from tests.support.waiting import eventually


@pytest.fixture(params=[2, 3])
def client(request: pytest.FixtureRequest, harness: Harness) -> redis.Redis:
    return harness.redis(protocol=request.param, decode_responses=True)


def asked(client: redis.Redis, *words: str) -> Any:
    """The answer as it came: redis-py makes something else of CLUSTER's."""
    connection = client.connection_pool.get_connection()
    connection.send_command(*words)
    answer = connection.read_response()
    client.connection_pool.release(connection)
    return answer


def as_map(answer: Any) -> dict[str, Any]:
    """A map, which is a flat array in RESP2."""
    return answer if isinstance(answer, dict) else dict(zip(answer[::2], answer[1::2], strict=True))


def fields(text: Any) -> dict[str, str]:
    return dict(line.split(":", 1) for line in text.split("\r\n") if line)


def test_raft_info(client: redis.Redis, harness: Harness) -> None:
    harness.backend.current = make_status(learners=(4,), silent=(3,), database_lag=9, snapshot_index=5)
    told = replace(harness.backend.current, cluster_id="c0ffee", database_state="foreign")
    harness.backend.current = told
    info = fields(client.execute_command("RAFT INFO"))
    assert (info["node_id"], info["role"], info["term"], info["leader_id"]) == ("1", "leader", "7", "1")
    assert (info["commit_index"], info["applied_index"], info["last_log_index"]) == ("41", "40", "42")
    assert (info["first_log_index"], info["version"], int(info["uptime_s"]) < 60) == ("1", VERSION, True)
    assert (info["voters"], info["learners"], info["silent"]) == ("1,2,3", "4", "3")
    assert (info["match_2"], info["match_3"]) == ("41", "40")
    assert (info["database_lag"], info["snapshot_index"]) == ("9", "5")
    assert (info["cluster_id"], info["database_state"]) == ("c0ffee", "foreign")


def test_raft_info_names_the_threads_that_live(client: redis.Redis) -> None:
    def named() -> list[str]:
        return fields(client.execute_command("RAFT INFO"))["threads"].split(",")

    assert {"MainThread", "clients-acceptor"} <= set(named())
    done = threading.Event()
    more = threading.Thread(target=done.wait, name="one-more")
    more.start()
    assert "one-more" in named()
    done.set()
    more.join()
    assert "one-more" not in named()


def test_raft_info_without_a_leader(client: redis.Redis, harness: Harness) -> None:
    harness.backend.current = make_status(role="follower", leader_id=None, voted_for=None, match=())
    info = fields(client.execute_command("RAFT INFO"))
    found = [info[key] for key in ("role", "leader_id", "voted_for", "learners")]
    assert found == ["follower", "0", "0", ""]
    assert not [key for key in info if key.startswith("match_")]


def test_raft_leader(client: redis.Redis, harness: Harness) -> None:
    assert client.execute_command("RAFT LEADER") == [1, "127.0.0.1", 7201]
    harness.backend.current = make_status(role="follower", leader_id=None)
    assert client.execute_command("RAFT LEADER") is None
    harness.backend.current = make_status(role="follower", leader_id=9)  # not a member that is known here
    assert client.execute_command("RAFT LEADER") is None


def test_raft_members(client: redis.Redis, harness: Harness) -> None:
    harness.backend.current = make_status(voters=(1, 2), learners=(3,), silent=(2,))
    rows = [as_map(row) for row in client.execute_command("RAFT MEMBERS")]
    assert rows[0] == {
        "id": 1,
        "host": "127.0.0.1",
        "raft_port": 7101,
        "client_port": 7201,
        "http_port": 7301,
        "role": "leader",
        "voter": 1,
    }
    assert [(row["role"], row["voter"]) for row in rows] == [("leader", 1), ("unknown", 1), ("follower", 0)]


def test_cluster_slots_and_shards(client: redis.Redis, harness: Harness) -> None:
    ids = [cluster_id("test", n) for n in (1, 2, 3)]
    assert len(set(ids)) == 3
    assert all(len(one) == 40 and int(one, 16) for one in ids)
    harness.backend.current = make_status(role="follower", leader_id=2, silent=(3,))
    assert client.execute_command("CLUSTER MYID") == ids[0]
    nodes = [["127.0.0.1", 7200 + n, ids[n - 1], []] for n in (2, 1)]  # the leader first; 3 is silent
    assert asked(client, "CLUSTER", "SLOTS") == [[0, 16383, *nodes]]
    (shard,) = map(as_map, asked(client, "CLUSTER", "SHARDS"))
    assert shard["slots"] == [0, 16383]
    nodes = [as_map(node) for node in shard["nodes"]]
    assert [(node["role"], node["port"], node["health"]) for node in nodes] == [
        ("master", 7202, "online"),
        ("replica", 7201, "online"),
        ("replica", 7203, "fail"),
    ]


def test_cluster_nodes(client: redis.Redis, harness: Harness) -> None:
    third = Member(id=3, host="third.example", raft_port=7103, client_port=7203, http_port=7303)
    members = (*make_status().members[:2], third)
    harness.backend.current = make_status(members=members, silent=(3,))
    ids = [cluster_id("test", n) for n in (1, 2, 3)]
    assert asked(client, "CLUSTER", "NODES").splitlines() == [
        f"{ids[0]} 127.0.0.1:7201@7101 myself,master - 0 0 7 connected 0-16383",
        f"{ids[1]} 127.0.0.1:7202@7102 slave {ids[0]} 0 0 7 connected",
        f"{ids[2]} third.example:7203@7103,third.example slave,fail? {ids[0]} 0 0 7 disconnected",
    ]


@pytest.mark.parametrize(
    ("changes", "state", "slots"),
    [
        ({}, "ok", "16384"),
        ({"role": "follower", "leader_id": 3}, "ok", "16384"),
        ({"role": "candidate", "leader_id": None}, "fail", "0"),
        ({"has_quorum": False}, "fail", "16384"),
    ],
)
def test_cluster_info(
    client: redis.Redis, harness: Harness, changes: dict[str, object], state: str, slots: str
) -> None:
    harness.backend.current = make_status(**changes)
    info = client.cluster("INFO")
    assert (info["cluster_state"], info["cluster_slots_assigned"]) == (state, slots)
    assert (info["cluster_known_nodes"], info["cluster_current_epoch"]) == ("3", "7")


def test_without_a_leader_nobody_has_slots(wire: Wire, harness: Harness) -> None:
    harness.backend.current = make_status(role="candidate", leader_id=None)
    wire.send(resp(b"CLUSTER", b"SLOTS") + resp(b"CLUSTER", b"NODES"))
    wire.expect(b"*0\r\n")
    assert b"16383" not in wire.sock.recv(65536)


@pytest.mark.parametrize("command", ["SLOTS", "SHARDS"])
@pytest.mark.parametrize("known", [2, None], ids=["the leader has died", "an election runs"])
def test_clients_are_sent_to_the_leader_that_a_majority_confirms(
    wire: Wire, harness: Harness, command: str, known: int | None
) -> None:
    backend = harness.backend
    backend.current = make_status(role="follower", leader_id=3, silent=(2,))
    wire.send(f"CLUSTER {command}\r\nQUIT\r\n".encode())
    afterwards = wire.until_closed()
    backend.current = make_status(role="follower", leader_id=known)
    backend.gate.clear()
    backend.batches.clear()
    early = harness.connect()
    early.send(f"CLUSTER {command}\r\nQUIT\r\n".encode())
    eventually(lambda: backend.batches, "the node asks who leads", 5)
    backend.current = make_status(role="follower", leader_id=3, silent=(2,))
    backend.gate.set()
    assert early.until_closed() == afterwards and b"16383" in afterwards


def test_a_node_that_is_cut_off_sends_clients_to_nobody(wire: Wire, harness: Harness) -> None:
    harness.backend.current = make_status(role="candidate", leader_id=None)
    harness.backend.fail = Error("CLUSTERDOWN no leader")
    wire.talk(("CLUSTER SLOTS", b"*0\r\n"))
    assert harness.backend.fail is None


def test_a_pipeline_waits_in_vain_only_once(wire: Wire, harness: Harness) -> None:
    backend = harness.backend
    backend.current, backend.fail = make_status(role="candidate", leader_id=None), Error("CLUSTERDOWN no")
    wire.send(b"CLUSTER SLOTS\r\n" * 10)
    wire.expect(b"*0\r\n" * 10)
    assert backend.batches == [1]
    wire.talk(("CLUSTER SLOTS", b"*0\r\n"))
    assert backend.batches == [1, 1]


def test_what_monitors_ask_waits_for_no_majority(client: redis.Redis, harness: Harness) -> None:
    harness.backend.gate.clear()
    assert "myself" in asked(client, "CLUSTER", "NODES")
    assert "cluster_state" in asked(client, "CLUSTER", "INFO")


def test_info(client: redis.Redis, harness: Harness) -> None:
    harness.backend.current = make_status(keys=3, keys_with_expiry=1, silent=(2,))
    info: Any = client.info()
    assert info["tcp_port"] == harness.server.port
    assert (info["role"], info["connected_slaves"], info["cluster_enabled"]) == ("master", 1, 1)
    assert (info["raft_term"], info["raft_commit_index"]) == (7, 41)
    assert info["connected_clients"] == 1
    assert 1_000_000 < info["used_memory"] <= info["used_memory_peak"] < info["total_system_memory"]
    assert info["used_memory_human"].endswith("M")
    assert (info["loading"], info["rdb_bgsave_in_progress"], info["arch_bits"]) == (0, 0, 64)
    assert info["used_cpu_user"] > 0
    assert info["total_commands_processed"] > 0
    assert info["db0"] == {"keys": 3, "expires": 1, "avg_ttl": 0}
    assert info["slave0"]["state"] == "down"
    assert info["slave1"] == {"ip": "127.0.0.1", "port": 7203, "state": "online", "offset": 40, "lag": ANY}


def test_info_of_a_follower_and_by_section(client: redis.Redis, harness: Harness) -> None:
    harness.backend.current = make_status(role="follower", leader_id=2)
    info: Any = client.info("replication")
    assert (info["role"], info["master_port"], info["master_link_status"]) == ("slave", 7202, "up")
    assert "tcp_port" not in info
    harness.backend.current = make_status(role="follower", leader_id=None)
    assert client.info("REPLICATION", "keyspace")["master_link_status"] == "down"
    assert client.info("nosuch") == {}
    assert "raft_term" in client.info("everything")


@pytest.fixture
def pair(make_harness: Callable[..., Harness]) -> tuple[Harness, Harness]:
    """A follower and its leader, each with data of its own."""
    both = follower, leader = make_harness(), make_harness()
    members = tuple(
        Member(id=n, host="127.0.0.1", raft_port=1, client_port=harness.server.port, http_port=1)
        for n, harness in enumerate(both, start=1)
    )
    follower.backend.current = make_status(node_id=1, role="follower", leader_id=2, members=members)
    leader.backend.current = make_status(node_id=2, role="leader", leader_id=2, members=members)
    return both


@pytest.mark.parametrize("protocol", [2, 3])
def test_redis_cluster_client_finds_the_leader(pair: tuple[Harness, Harness], protocol: int) -> None:
    follower, leader = pair
    with RedisCluster(
        host="127.0.0.1", port=follower.server.port, protocol=protocol, socket_timeout=DEADLINE_S
    ) as cluster:
        for number in range(20):
            assert cluster.set(f"key{number}", number)
            assert cluster.get(f"key{number}") == b"%d" % number
        assert cluster.mset({"{t}a": 1, "{t}b": 2})
        assert cluster.mget("{t}a", "{t}b") == [b"1", b"2"]
        assert cluster.get_primaries()[0].port == leader.server.port
        with cluster.pipeline() as pipeline:
            for number in range(10):
                pipeline.set(f"p{number}", number)
            assert pipeline.execute() == [True] * 10
    assert len(leader.backend.values) == 32
    assert follower.backend.values == {}


def test_redis_cluster_client_reads_from_replicas(pair: tuple[Harness, Harness]) -> None:
    """Such a client sends READONLY to replicas; here any node answers."""
    for harness in pair:
        harness.backend.apply([[b"SET", b"a", b"1"]])
    with RedisCluster(
        host="127.0.0.1",
        port=pair[1].server.port,
        load_balancing_strategy=LoadBalancingStrategy.ROUND_ROBIN,
        socket_timeout=DEADLINE_S,
    ) as cluster:
        assert [cluster.get("a") for _ in range(6)] == [b"1"] * 6
    assert pair[0].backend.batches and pair[1].backend.batches


def test_uptime_counts_whole_seconds() -> None:
    status = make_status(started_monotonic_s=100.0)
    assert (status.uptime_s(161.9), status.uptime_s(99.0)) == (61, 0)


def test_info_has_what_dashboards_for_redis_read(client: redis.Redis, harness: Harness) -> None:
    harness.backend.current = make_status(expired_keys=4)
    client.set("a", "b")
    client.get("a")
    client.get("none")
    before: Any = client.info("stats")
    with pytest.raises(redis.ResponseError):
        client.execute_command("NOSUCH")
    info: Any = client.info("all")
    assert (info["keyspace_hits"], info["keyspace_misses"], info["expired_keys"]) == (1, 1, 4)
    assert (info["cmdstat_get"]["calls"], info["cmdstat_set"]["calls"]) == (2, 1)
    assert info["cmdstat_get"]["usec"] > 0
    assert info["total_error_replies"] == before["total_error_replies"] + 1 == info["errorstat_ERR"]["count"]
    assert info["total_net_input_bytes"] > 50 < info["total_net_output_bytes"]
    assert info["mem_fragmentation_ratio"] > 0
    assert "cmdstat_get" not in client.info()


def test_lag_is_the_seconds_since_a_member_has_answered(
    client: redis.Redis, harness: Harness, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("super_node.clients.cluster_commands.time", SimpleNamespace(monotonic=lambda: 160.0))
    harness.backend.current = make_status(started_monotonic_s=100.0, heard=(Heard(2, 1.0, 152.5, Figures()),))
    info: Any = client.info("replication")
    assert (info["slave0"]["lag"], info["slave1"]["lag"]) == (7, 60)


def test_info_is_answered_also_if_the_node_cannot_catch_up(harness: Harness) -> None:
    client = harness.redis()
    assert "redis_version" in client.info("server")
    assert harness.backend.batches == []  # only the keyspace asks the others
    harness.backend.fail = Error("CLUSTERDOWN no leader is known")
    assert "redis_version" in client.info()
    assert harness.backend.batches == [1]

"""`invite-node` and `join --dir` between real nodes."""

from __future__ import annotations

import re
import shutil
import time
from collections.abc import Iterator
from contextlib import nullcontext, suppress
from types import SimpleNamespace

import pytest
import requests
from msgspec.structs import replace

import super_node
from super_node.cli.setup.inviter import Inviter, UnavailableMemberError
from super_node.database.client import new_client
from super_node.demo.mongodb import EmbeddedServer
from super_node.operations.joining import JoinApplication, Token, parse_token
from super_node.raft.security.pem import read_key
from super_node.remote.cluster import connect
from super_node.remote.reports import NodeReport, ask_cluster, ask_node
from super_node.runtime.asking import ClusterError
from super_node.settings import load_settings
from tests.cli.setup.conftest import Refused, files_in
from tests.support.machines import Machine, Machines, machines_in
from tests.support.ports import absent_mongodb, free_port
from tests.support.waiting import eventually

pytestmark = pytest.mark.process


def roles(machine: Machine) -> tuple[set[int], set[int]]:
    """Return the voters and the learners, as this machine's commands find them."""

    def find() -> NodeReport | None:
        settings = load_settings(machine.config)
        return ask_cluster(settings.cluster.nodes, settings.security).leader_report

    leader = eventually(find, "a leader")
    return leader.ids("voters"), leader.ids("learners")


def ask(machine: Machine, *command: str) -> object:
    with connect(load_settings(machine.config), 30) as cluster:
        return cluster.ask(*command)


def test_a_cluster_grows_and_outlives_its_first_machine(machines: Machines, refused: Refused) -> None:
    first, second, third, fourth = (machines[each] for each in ("Bern", "Chur", "Genf", "Sion"))
    first.environment = {"SUPER_NODE_REWARDS__REWARD": "7"}
    first.start("setup", "--networks", "10.0.0.0/8")
    token = first.invite()
    second.start("join", token)
    assert roles(second) == ({1}, {2})
    copied = load_settings(second.config)
    assert (copied.rewards.reward, copied.checks.networks) == (7, ("public", "10.0.0.0/8"))
    assert "already used" in refused(third, "join", token)

    second.kill()
    assert ask(first, "SET", "kept", "yes") == "OK"
    eventually(lambda: "silent:2" in str(ask(first, "RAFT", "INFO")), "a silent learner")
    next_token = first.invite()
    assert "already has node 2" in refused(second, "join", next_token)
    assert "Chur is unreachable" in third.start("join", next_token)
    assert roles(third) == ({1}, {2, 3})
    second.start("join", token)
    eventually(lambda: roles(third) == ({1, 2, 3}, set()), "three voters")

    assert "stopped or lost" in second.run("invite-node", "--replace", "Bern").stderr
    first.kill()
    roles(second)
    assert second.json("invite-node", "--add")["replaces"] is None
    fourth.start("join", second.invite())
    assert roles(fourth) == ({2, 3, 4}, set())
    assert ask(fourth, "GET", "kept") == "yes"
    eventually(lambda: [each.id for each in load_settings(third.config).cluster.nodes] == [2, 3, 4])

    first.launch("setup")
    eventually(lambda: "it was replaced" in first.run("status").stdout, "the old machine's explanation")
    old = load_settings(first.config)
    eventually(
        lambda: [it.code for it in ask_node(old.member(1), old.security).problems()] == ["node_rejected"]
    )
    with suppress(ClusterError):  # if node 2 leads, its reply can be lost, and the retry finds it removed
        ask(fourth, "RAFT", "REMOVE", "2")
    assert roles(fourth) == ({3, 4}, set())
    eventually(lambda: "2 voters are less available" in fourth.run("status").stdout)

    keys = [file.read_bytes() for each in machines.values() for file in each.directory.glob("certs/*-*.key")]
    assert len(set(keys)) == 8
    eventually(lambda: [*fourth.directory.glob("data/backups/*/*.backup")], "a backup")
    ca_key = first.directory / "certs/ca.key"
    secret = parse_token(token).secret
    hidden = [ca_key.read_bytes().splitlines()[2], secret, secret.hex().encode()]
    hidden.append(read_key(ca_key).private_numbers().private_value.to_bytes(32))
    for machine in machines.values():
        machine.kill()
        for content in (machine.output().encode(), *files_in(machine.directory / "data").values()):
            assert not any(each in content for each in hidden)


@pytest.mark.proof
def test_a_damaged_or_emptied_machine_comes_back_as_a_learner(machines: Machines) -> None:
    first, second = machines["Bern"], machines["Chur"]
    first.start("setup")
    token = first.invite()
    second.start("join", token)
    second.kill()
    second.json("replace", "--id", "2")
    second.start("join", token)
    eventually(lambda: second.run("cli", "--node", "2", "SET", "a", "b").returncode == 0)
    assert roles(first) == ({1}, {2})

    second.kill()
    shutil.rmtree(second.directory / "data")
    second.start("join", first.invite())
    assert roles(first) == ({1}, {3})


def test_an_interrupted_join_continues_only_on_its_machine(
    machines: Machines, refused: Refused, monkeypatch: pytest.MonkeyPatch
) -> None:
    def interrupt(*_: object) -> None:
        raise KeyboardInterrupt

    first, second, third = machines["Bern"], machines["Chur"], machines["Genf"]
    first.start("setup")
    token = first.invite()
    for step in ("_own_settings", "make_directory", "add_member"):
        with monkeypatch.context() as patched:
            patched.setattr(f"super_node.cli.setup.join.{step}", interrupt)
            assert super_node.main(["join", token, *second.options()]) == 130
        assert "already used" in refused(third, "join", token, "--host", second.host)
    assert "`join` was interrupted" in refused(second, "setup")
    assert "repeat the first `join` line" in refused(second, "join", first.invite())
    second.start("join", token)
    assert roles(second) == ({1}, {2})


def test_join_goes_on_with_the_next_member_that_can_serve(machines: Machines, refused: Refused) -> None:
    first, second, third, fourth = (machines[each] for each in ("Bern", "Chur", "Genf", "Sion"))
    first.start("setup")
    second.start("join", first.invite())
    token = parse_token(second.invite())
    removed = token.addresses[0]
    assert ask(first, "RAFT", "REMOVE", "2") == "OK"
    eventually(lambda: second.run("cli", "--node", "2", "GET", "a").returncode, "the removal")

    refusal = refused(third, "join", replace(token, addresses=(removed,)).text())
    assert f"{removed[0]}:{removed[1]}" in refusal and "invite-node" in refusal
    third.start("join", token.text())
    assert roles(first) == ({1}, {3})

    # This member passes every check, and fails only at the last step.
    next_token = third.invite()
    (third.directory / "certs/ca.key").unlink()
    fourth.start("join", next_token)
    assert roles(first) == ({1, 3, 4}, set())


def test_only_the_inviter_must_be_able_to_dial_back(
    machines: Machines, refused: Refused, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    def dial_back(member: Inviter, application: JoinApplication) -> list[int]:
        if member.address in unavailable:
            raise UnavailableMemberError("it has no leader")
        return []

    def interrupt(*_: object) -> None:
        raise KeyboardInterrupt

    first, second, third = machines["Bern"], machines["Chur"], machines["Genf"]
    first.start("setup")
    second.start("join", first.invite())
    token = parse_token(first.invite())
    monkeypatch.setattr(Inviter, "dial_back", dial_back)
    unavailable = token.addresses
    assert "no leader" in refused(third, "join", token.text())

    unavailable = token.addresses[1:]
    monkeypatch.setattr("super_node.cli.setup.join.add_member", interrupt)
    assert super_node.main(["join", token.text(), *third.options()]) == 130
    assert "warning: node 2" in capsys.readouterr().err


class TestRefusals:
    """All of them share one cluster, which none may change."""

    @pytest.fixture(scope="class")
    @staticmethod
    def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Machines]:
        with machines_in(tmp_path_factory.mktemp("machines")) as machines:
            machines["Bern"].start("setup")
            yield machines

    @pytest.fixture
    def token(self, cluster: Machines) -> Iterator[Token]:
        first = cluster["Bern"]
        yield parse_token(first.invite())
        assert roles(first) == ({1}, set())
        assert ask(first, "NODE", "SITES") == '{"sites":{"1":"Bern"}}'

    def test_of_tokens(self, cluster: Machines, token: Token, refused: Refused) -> None:
        expired = cluster["Bern"].invite("--valid", "1s")
        ends_s = time.time() + 1
        eventually(lambda: time.time() > ends_s)
        ask(cluster["Bern"], "SET", "log", "time")
        for text, named in (
            (replace(parse_token(expired), expires_s=2**40).text(), "has expired"),
            (expired, "has expired"),
            (token.text()[:-1], "altered"),
            (replace(token, secret=bytes(16)).text(), "unknown"),
            (replace(token, pin=bytes(20)).text(), "another cluster"),
            (replace(token, addresses=(("127.0.0.1", free_port()),)).text(), "cannot reach"),
        ):
            assert named in refused(cluster["Chur"], "join", text)

    def test_of_a_clock(
        self, cluster: Machines, token: Token, refused: Refused, monkeypatch: pytest.MonkeyPatch
    ) -> None:
        for offset_s, named in ((90, "ahead"), (-86_400 * 400, "behind")):
            clock = SimpleNamespace(time=lambda offset_s=offset_s: time.time() + offset_s)
            monkeypatch.setattr("super_node.cli.setup.inviter.time", clock)
            assert named in refused(cluster["Chur"], "join", token.text())

    def test_of_addresses_and_names(
        self, cluster: Machines, token: Token, refused: Refused, monkeypatch: pytest.MonkeyPatch
    ) -> None:
        line = (cluster["Chur"], "join", token.text())
        assert "another --site" in refused(*line, "--site", "bern")
        assert "cannot listen" in refused(*line, "--host", cluster["Bern"].host)
        monkeypatch.setattr("super_node.cli.setup.machine_checks.listening", lambda *_: nullcontext())
        assert f"127.0.0.1 cannot reach TCP ports {cluster.port - 100}" in refused(*line)

    def test_of_other_requests(self, cluster: Machines, token: Token) -> None:
        url = f"https://127.0.0.1:{cluster.port + 100}/join"
        with requests.Session() as client:
            client.trust_env = False
            client.verify = str(cluster["Bern"].directory / "certs/ca.pem")
            assert client.get(url).ok
            for path in ("", "/offer", "/dial"):
                assert client.post(url + path, headers={"X-Forwarded-For": "::1"}).status_code == 404
                for body in (b"", b"{}", b"\xff", b'{"a":' + b"[" * 20_000):
                    assert client.post(url + path, body).status_code == 400


def test_a_machine_joins_while_mongodb_is_down_for_everybody(machines: Machines) -> None:
    first, second = machines["Bern"], machines["Chur"]
    first.start("setup")
    first.kill()
    first.environment = {"SUPER_NODE_DATABASE__URI": absent_mongodb()}
    first.start("setup")
    first.json("settings", "set", "database.enabled", "true")
    assert re.search("warning: MongoDB .* either", second.start("join", first.invite()))
    assert roles(second) == ({1}, {2})


def test_a_machine_that_alone_cannot_use_mongodb_is_refused(
    machines: Machines, refused: Refused, server: EmbeddedServer, monkeypatch: pytest.MonkeyPatch
) -> None:
    first = machines["Bern"]
    first.start("setup", "--database", f"mongodb://127.0.0.1:{server.port}/joined_by_nobody")
    monkeypatch.setattr(
        "super_node.cli.setup.machine_checks.new_client", lambda _: new_client(absent_mongodb())
    )
    assert "can use that MongoDB" in refused(machines["Chur"], "join", first.invite())

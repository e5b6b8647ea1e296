"""What the demo decides before it starts anything."""

from __future__ import annotations

import signal
import socket
from pathlib import Path

import msgspec
import pytest

import super_node
from super_node.demo.plan import (
    MARKER,
    DemoError,
    child_environment,
    plan_members,
    plan_settings,
    ports_in_use,
    prepare_directory,
)
from super_node.settings import Settings, settings_from
from tests.support.ports import free_port


def test_the_default_ports_are_those_of_the_shipped_config() -> None:
    assert plan_members(3, 7100) == Settings().cluster.nodes


def test_many_nodes_have_no_port_in_common() -> None:
    settings_from({"cluster": {"nodes": msgspec.to_builtins(plan_members(50, 7100))}})


def test_the_demo_settings_are_valid_and_hold_no_uri(tmp_path: Path) -> None:
    base = settings_from({"database": {"uri": "mongodb://u:hunter2@h"}, "rewards": {"reward": 7}})
    tree = plan_settings(base, plan_members(5, 9000), tmp_path, {"SUPER_NODE_REWARDS__INTERVAL_MS": "60000"})
    settings = settings_from(tree)
    assert "hunter2" not in str(tree)
    assert len(settings.cluster.nodes) == 5
    assert settings.storage.data_dir == str(tmp_path / "nodes")
    assert (settings.rewards.reward, settings.rewards.interval_ms) == (7, 60_000)
    assert list(settings.checks.networks) == ["public", "127.0.0.1"]


def test_the_address_and_the_bank_account_of_a_real_cluster_stay_out(tmp_path: Path) -> None:
    payer = {"payer_iban": "NL91ABNA0417164300", "payer_bic": "ABNANL2A"}
    base = settings_from({"web": {"url": "https://fleet.example.org"}, "payouts": payer})
    tree = plan_settings(base, plan_members(3, 9000), tmp_path, {})
    assert "ABNA" not in str(tree) and settings_from(tree).web.url is None


def test_children_take_their_settings_from_the_file() -> None:
    environ = {"PATH": "/bin", "SUPER_NODE_CLUSTER__NODES": "[]", "SUPER_NODE_REQUIRE_TOOLS": "1"}
    assert child_environment(environ, "mongodb://x") == {
        "PATH": "/bin",
        "SUPER_NODE_REQUIRE_TOOLS": "1",
        "SUPER_NODE_DATABASE__URI": "mongodb://x",
    }


def test_ports_in_use_are_named() -> None:
    port = free_port()
    distance = plan_members(2, port)[1].client_port - port
    members = plan_members(2, port - distance)  # so the test takes a port of its own
    before = ports_in_use(members)
    with socket.create_server(("127.0.0.1", members[1].client_port)):
        assert set(ports_in_use(members)) - set(before) == {f"{members[1].client_port} (node 2, clients)"}


def test_the_port_of_the_web_services_is_named_too() -> None:
    port = free_port()
    with socket.create_server(("127.0.0.1", port)):
        assert f"{port} (web services)" in ports_in_use(plan_members(1, port - 200))


def test_a_fresh_demo_empties_only_its_own_directory(tmp_path: Path) -> None:
    mine = tmp_path / "demo"
    prepare_directory(mine, keep=False)
    (mine / "nodes").mkdir()
    prepare_directory(mine, keep=True)
    assert (mine / "nodes").exists()
    prepare_directory(mine, keep=False)
    assert not (mine / "nodes").exists()
    assert (mine / MARKER).exists()


@pytest.mark.parametrize("keep", [True, False])
def test_a_directory_with_other_files_is_refused_and_left_alone(tmp_path: Path, keep: bool) -> None:
    (tmp_path / "thesis.txt").write_text("years of work")
    with pytest.raises(DemoError, match="that no demo created"):
        prepare_directory(tmp_path, keep)
    assert (tmp_path / "thesis.txt").read_text() == "years of work"


def test_the_demo_refuses_taken_ports_before_it_touches_anything(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)  # it needs no config.yaml
    taken = free_port()
    data_dir = tmp_path / "demo"
    before = {number: signal.getsignal(number) for number in (signal.SIGTERM, signal.SIGINT, signal.SIGHUP)}
    try:
        with socket.create_server(("127.0.0.1", taken)):
            arguments = ["demo", "--ports", str(taken - 101), "--data-dir", str(data_dir)]
            assert super_node.main(arguments) == 1
    finally:
        for number, handler in before.items():
            signal.signal(number, handler)
    assert f"{taken} (node 1, clients)" in capsys.readouterr().err
    assert not data_dir.exists()

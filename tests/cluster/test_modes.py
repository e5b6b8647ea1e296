"""A user's cluster and the product never mix, and the library leaves the user's process alone."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest
import yaml

from super_node import ConfigError, RaftClient, RaftNode, load_settings, main
from super_node.raft.storage.errors import IdentityError
from super_node.settings import settings_from
from tests.raft.adapter.conftest import nodes as nodes
from tests.raft.adapter.support import Nodes, read, write
from tests.support.cluster import ROOT
from tests.support.ports import free_ports
from tests.support.waiting import eventually

REASON = "a program with its own StateMachine"
PROGRAM = """
import gc, logging, os, signal, sys, threading

def process_state():
    handlers = [signal.getsignal(number) for number in signal.valid_signals()]
    loggers = [logging.root, *logging.root.manager.loggerDict.values()]
    log_handlers = [handler for logger in loggers for handler in getattr(logger, "handlers", ())]
    collector = gc.isenabled(), gc.get_threshold(), gc.get_freeze_count()
    return handlers, log_handlers, collector, sys.getswitchinterval(), os.nice(0)

def listening_ports():
    files = [os.path.realpath(f"/proc/self/fd/{name}") for name in os.listdir("/proc/self/fd")]
    own = {file.rpartition("socket:[")[2][:-1] for file in files}
    rows = [line.split() for line in open("/proc/self/net/tcp")]
    return [int(row[1][-4:], 16) for row in rows if row[3] == "0A" and row[9] in own]

before = process_state()
from super_node import RaftNode, StateMachine, load_settings

class Echo(StateMachine):
    apply = query = restore = lambda self, value: value
    snapshot = lambda self: None

settings = load_settings(sys.argv[1])
node = RaftNode(1, settings=settings, machine=Echo())
node.start()
assert node.propose(7, timeout=60).result() == 7
assert listening_ports() == [settings.member(1).raft_port]
assert process_state() == before
node.stop()
assert threading.active_count() == 1, threading.enumerate()

assert not {"flask", "pymongo"} & sys.modules.keys()
packages = {name.split(".")[1] for name in sys.modules if name.startswith("super_node.")}
assert packages == {"node", "raft", "runtime", "settings", "status"}, packages
"""


def product_tree(nodes: Nodes) -> dict[str, Any]:
    """Return a config.yaml of the product, with the directory and the raft ports of these nodes."""
    ports = iter(free_ports(2 * nodes.size))
    members = [
        {"id": n, "host": "127.0.0.1", "raft_port": nodes.ports[n]}
        | {"client_port": next(ports), "http_port": next(ports)}
        for n in range(1, nodes.size + 1)
    ]
    storage = {"data_dir": str(nodes.directory)}
    return {"cluster": {"nodes": members}, "storage": storage, "database": {"enabled": False}}


@pytest.mark.slow
def test_only_the_raft_runs_in_the_users_process(nodes: Nodes, tmp_path: Path) -> None:
    nodes.size = 1
    config = tmp_path / "config.yaml"
    config.write_text(yaml.safe_dump(product_tree(nodes)))
    subprocess.run([sys.executable, "-c", PROGRAM, config], cwd=ROOT, check=True, timeout=120)


def test_the_product_refuses_the_directory_of_a_users_machine(
    nodes: Nodes, capsys: pytest.CaptureFixture[str]
) -> None:
    nodes.sections["storage"] = {"snapshot_every_entries": 1}
    node = nodes.start_alone()
    write(node, "a")
    eventually(lambda: node.status().snapshot_index, "a snapshot")
    nodes.stop(1)

    with pytest.raises(IdentityError, match=f"belongs to {REASON}"):
        RaftNode(1, settings=settings_from(product_tree(nodes))).start()
    directory = nodes.directory / "node-1"
    for path in (directory, max(directory.glob("*.snap"))):
        assert main(["verify", str(path)]) == 1
        assert REASON in " ".join("".join(capsys.readouterr()).split())
    assert read(nodes.start_alone()) == ["a"]


def test_a_users_machine_refuses_the_directory_of_the_product(nodes: Nodes) -> None:
    nodes.size = 1
    product = RaftNode(1, settings=settings_from(product_tree(nodes)))
    product._open_loop()
    product.stop()
    with pytest.raises(IdentityError, match="belongs to the super node program"):
        nodes.start_alone()


def test_nodes_of_the_two_modes_refuse_each_other(nodes: Nodes, caplog: pytest.LogCaptureFixture) -> None:
    nodes.size = 2
    nodes.start(1)
    product = RaftNode(2, settings=settings_from(product_tree(nodes)))
    nodes.running[2] = product
    product.start()
    eventually(lambda: f"node 1 belongs to {REASON}" in caplog.text, "the product's refusal")
    eventually(lambda: "node 2 belongs to the super node program" in caplog.text, "the library's refusal")
    assert [node.status().leader_id for node in nodes.running.values()] == [None, None]


def test_the_product_refuses_a_raft_client(nodes: Nodes) -> None:
    nodes.size = 1
    settings = settings_from(product_tree(nodes))
    nodes.running[1] = RaftNode(1, settings=settings)
    nodes[1].start()
    with RaftClient(settings=settings) as client:
        eventually(
            lambda: "bypass its users' permissions" in str(client.query(None, timeout=0.1).exception())
        )


@pytest.mark.parametrize(
    "command", [["--id", "1"], ["status"], ["replace", "--id", "1"], ["restore", "a.backup"]]
)
def test_the_product_still_requires_its_ports(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch, command: list[str]
) -> None:
    monkeypatch.chdir(tmp_path)
    config = tmp_path / "config.yaml"
    config.write_text("cluster: {nodes: [{id: 1, host: 127.0.0.1, raft_port: 1}]}")
    assert main([*command, "--config", str(config)]) == 2
    assert "cluster.nodes[0].client_port: is missing" in capsys.readouterr().err
    with pytest.raises(ConfigError, match="client_port"):
        RaftNode(1, settings=load_settings(config, {}))


def test_beyond_loopback_a_users_cluster_requires_only_tls() -> None:
    cluster = {"nodes": [{"id": 1, "host": "192.0.2.1", "raft_port": 1}]}
    with pytest.raises(ConfigError) as raised:
        settings_from({"cluster": cluster})
    assert raised.value.key == "security.tls.cert" and "users_file" not in raised.value.problem
    assert settings_from({"cluster": cluster, "security": {"tls": {"cert": "a", "key": "b", "ca": "c"}}})


def test_the_import_names_linux_on_another_system() -> None:
    program = "import os; del os.fdatasync; from super_node import RaftNode"
    result = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, check=False)
    assert "requires Linux" in result.stderr

"""The library's settings: only the Raft's sections, from a file or a mapping."""

from __future__ import annotations

import copy
from pathlib import Path
from types import MappingProxyType
from typing import Any

import pytest

from super_node.raft.settings import ConfigError, RaftSettings, Settings, load_settings
from super_node.raft.settings.paths import check_data_dir, with_absolute_paths

REMOTE = {"nodes": [{"id": 1, "host": "192.0.2.1", "raft_port": 7101}]}
TLS = {"cert": "node-{id}.pem", "key": "node-{id}.key", "ca": "ca.pem"}


def refused(tree: dict[str, Any], **environ: str) -> ConfigError:
    with pytest.raises(ConfigError) as caught:
        load_settings(tree, environ)
    return caught.value


def test_a_file_and_a_mapping_give_the_same_settings(tmp_path: Path) -> None:
    file = tmp_path / "config.yaml"
    file.write_text(
        "cluster: {nodes: [{id: 4, host: localhost, raft_port: 07101}]}\n"
        "raft: {election_timeout_ms: [1s, 2s]}\n"
        "storage: {data_dir: /var/lib/locks}\n"
    )
    tree = {
        "cluster": MappingProxyType({"nodes": ({"id": 4, "host": "localhost", "raft_port": 7101},)}),
        "raft": RaftSettings(election_timeout_ms=(1000, 2000)),
        "storage": {"data_dir": Path("/var/lib/locks")},
    }
    settings = load_settings(file, {})
    assert settings == load_settings(tree, {})
    assert (settings.member(4).raft_port, settings.member(4).client_port) == (7101, 0)


def test_the_defaults_are_valid() -> None:
    assert load_settings({}, {}) == Settings()
    assert load_settings({"cluster": Settings().cluster}, {}) == Settings()


def test_the_environment_overrides_a_mapping_without_changing_it() -> None:
    tree = {"raft": {"ping_interval_ms": 5}, "storage": None}
    before = copy.deepcopy(tree)
    environ = {"SUPER_NODE_RAFT__PING_INTERVAL_MS": "2s", "SUPER_NODE_STORAGE__FSYNC": "no"}
    settings = load_settings(tree, environ)
    assert (settings.raft.ping_interval_ms, settings.storage.fsync) == (2000, False)
    assert tree == before


@pytest.mark.parametrize("name", ["rewards", "store", "customer", "rate_limits", "secrets"])
def test_a_section_of_the_program_is_ignored(name: str) -> None:
    environ = {f"SUPER_NODE_{name.upper()}__PENALTY": "[", "SUPER_NODE_CONFIG": "other.yaml"}
    assert load_settings({name: {"penalty": -1, "name": "mine"}}, environ) == Settings()


def test_the_program_may_use_a_key_of_the_raft_if_the_raft_has_its_own() -> None:
    settings = load_settings({"uploads": {"data_dir": "files"}, "storage": {"data_dir": "log"}}, {})
    assert settings.storage.data_dir == "log"


@pytest.mark.parametrize(
    ("tree", "key", "advice"),
    [
        ({"storge": {}}, "storge", "storage"),
        ({"store": {"data_dir": "/srv/raft"}}, "store.data_dir", "storage.data_dir"),
        ({"peers": {"nodes": []}}, "peers.nodes", "cluster.nodes"),
        ({"members": [{"id": 1}]}, "members", "no such key"),
        ({"datadir": "/srv/raft"}, "datadir", "no such key"),
        ({"rfat": {}}, "rfat", "raft"),
        ({"limets": {}}, "limets", "limits"),
        ({"clusters": {}}, "clusters", "cluster"),
        ({"Security": {}}, "Security", "security"),
        ({"data_dir": "data"}, "data_dir", "section storage"),
        ({"storage.fsync": False}, "storage.fsync", "storage"),
        ({"tls": TLS}, "tls", "section security"),
        ({"limits": {"max_clients": 5}}, "limits.max_clients", "no such key"),
        ({"raft": {"heartbeat_interval_ms": 200}}, "raft.heartbeat_interval_ms", "less than half"),
        ({"security": {"tls": {"cert": "node.pem"}}}, "security.tls.key", "`super-raft certs init`"),
    ],
)
def test_a_mistake_in_the_rafts_sections_is_refused(tree: dict[str, Any], key: str, advice: str) -> None:
    error = refused(tree)
    assert error.key == key
    assert advice in error.problem


@pytest.mark.parametrize("name", ["STORGE__DATA_DIR", "STORAGE__DATADIR", "STORAGE_DATA_DIR", "DATA_DIR"])
def test_a_misspelled_variable_is_refused(name: str) -> None:
    assert "SUPER_NODE_STORAGE__DATA_DIR" in refused({}, **{f"SUPER_NODE_{name}": "data"}).problem


@pytest.mark.parametrize("cluster", [REMOTE, {"listen": "0.0.0.0"}])
def test_a_host_beyond_loopback_requires_tls_or_consent(cluster: dict[str, Any]) -> None:
    error = refused({"cluster": cluster})
    assert error.key == "security.tls.cert"
    assert "`super-raft certs init`" in error.problem
    migrating = {"tls": TLS | {"migrating": True}}
    assert refused({"cluster": cluster, "security": migrating}).key == "security.tls.migrating"

    load_settings({"cluster": cluster, "security": {"tls": TLS}}, {})
    load_settings({"cluster": cluster, "security": {"insecure": True}}, {})
    load_settings({"cluster": cluster}, {}, check_security=False)


def test_a_missing_file_is_named(tmp_path: Path) -> None:
    with pytest.raises(ConfigError, match=r"config\.yaml: there is no such file") as caught:
        load_settings(tmp_path / "config.yaml", {})
    assert "init" not in caught.value.problem


def test_a_mappings_paths_are_below_the_directory_in_which_it_was_loaded(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    settings = load_settings({"security": {"tls": TLS}}, {})
    monkeypatch.chdir(tmp_path.parent)

    anchored = with_absolute_paths(settings)
    assert anchored.storage.node_dir(1) == tmp_path / "data" / "node-1"
    assert anchored.security.tls.ca == str(tmp_path / "ca.pem")


def test_a_mapping_with_a_relative_data_dir_never_starts_empty(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    with pytest.raises(ConfigError, match=r"storage\.data_dir.*absolute path"):
        check_data_dir(load_settings({}, {}), 1)
    check_data_dir(load_settings({"storage": {"data_dir": tmp_path / "data"}}, {}), 1)

    (tmp_path / "data/node-1").mkdir(parents=True)
    (tmp_path / "data/node-1/identity.json").touch()
    check_data_dir(load_settings({}, {}), 1)

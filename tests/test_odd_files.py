"""What fuzzing has found in configuration files, the data directory and snapshots."""

from __future__ import annotations

from pathlib import Path

import pytest
import yaml

from super_node.commands import Error
from super_node.machine.machine import Machine
from super_node.raft.security.pem import UnfitFileError, read_certificates, read_key
from super_node.raft.settings import ConfigError
from super_node.raft.settings.files import parse_yaml
from super_node.raft.storage.errors import DamageError
from super_node.raft.storage.identity import decode_identity
from super_node.security.users import Users
from super_node.settings import load_settings, settings_from
from tests.proof.fuzz import samples


@pytest.mark.parametrize("value", ["!!bool maybe", "!!int ''", "!!float ''", "!!timestamp x"])
def test_a_value_that_does_not_fit_its_tag_is_a_yaml_error(value: str) -> None:
    with pytest.raises(yaml.YAMLError):
        parse_yaml(f"raft: {{lease_reads: {value}}}")


def test_a_number_that_python_does_not_print_is_a_config_error() -> None:
    tree = parse_yaml(f"raft: {{ping_interval_ms: !!int 0x{'f' * 5000}}}")
    with pytest.raises(ConfigError, match=r"raft\.ping_interval_ms: must be a whole number"):
        settings_from(tree)


def test_half_a_character_is_a_config_error() -> None:
    with pytest.raises(ConfigError, match="invalid Unicode"):
        settings_from(parse_yaml('storage: {data_dir: "\\ud800"}'))
    with pytest.raises(
        ConfigError, match=r"SUPER_NODE_CLUSTER__NAME: cluster\.name: must be valid YAML in UTF-8"
    ):
        load_settings("/dev/null", {"SUPER_NODE_CLUSTER__NAME": "\udcff"})


def test_an_identity_file_of_brackets_is_no_identity() -> None:
    with pytest.raises(DamageError):
        decode_identity(b'{"x": ' + b"[" * 100_000, Path("identity.json"))


def test_a_policy_of_brackets_is_refused() -> None:
    words = [b"~TERM", b"1", samples.POLICY[:-1] + b',"x":' + b"[" * 100_000, samples.MEMBERS]
    (reply,) = Machine("test").apply_commands(1, 1, 1, [words])
    assert isinstance(reply, Error)


def test_expire_knows_no_condition_always() -> None:
    replies = Machine("test").apply_commands(
        1, 1, 1, [[b"SET", b"a", b"1"], [b"EXPIRE", b"a", b"5", b"ALWAYS"]]
    )
    assert replies[1] == Error("ERR Unsupported option ALWAYS")


def test_settings_with_a_long_list_of_networks_are_read(tmp_path: Path) -> None:
    lines = [f"    - 10.0.{n // 256}.{n % 256}  # {'the service of a customer ' * 10}" for n in range(1200)]
    path = tmp_path / "config.yaml"
    path.write_text("\n".join(["checks:", "  networks:", *lines]))
    assert path.stat().st_size > 300_000 and len(load_settings(path).checks.networks) == 1200


def test_a_huge_file_is_refused_as_settings_users_or_certificate(tmp_path: Path) -> None:
    huge = tmp_path / "disk.img"
    with huge.open("wb") as file:
        file.truncate(2**30)
    for path in (huge, Path("/dev/zero")):
        with pytest.raises(ConfigError, match="larger than 4 MiB"):
            load_settings(path)
        for read in (read_certificates, read_key):
            with pytest.raises(UnfitFileError, match=f"{path} .* larger than 4 MiB"):
                read(path)
    with pytest.raises(ValueError, match="larger than 256 MiB"):
        Users(str(huge))

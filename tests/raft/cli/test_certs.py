"""`super-raft certs`. tests/proof/release/test_library.py runs a cluster with its certificates."""

from __future__ import annotations

import shlex
from pathlib import Path

import pytest

from super_node.raft import load_settings
from super_node.raft.cli.main import main
from super_node.raft.security.certificates import certificates_of
from super_node.raft.security.pem import UnfitFileError
from tests.raft.adapter.support import Nodes, write
from tests.raft.cli.support import Shell

CONFIG = """\
cluster:
  name: jobs
  nodes:
    - {id: 1, host: 127.0.0.1, raft_port: 7101}
    - {id: 2, host: 127.0.0.1, raft_port: 7102}
"""


@pytest.fixture(autouse=True)
def in_a_folder_with_a_config(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    Path("config.yaml").write_text(CONFIG)


def test_the_printed_commands_and_settings_secure_every_node(capsys: pytest.CaptureFixture[str]) -> None:
    config = Path("config.yaml").rename("my jobs.yaml")
    assert main(["--config", str(config), "certs", "init", "--dir", "keys"]) == 0
    for line in capsys.readouterr().out.splitlines()[-2:]:
        program, *arguments = shlex.split(line)
        assert program == "super-raft"
        assert main(arguments) == 0

    report = capsys.readouterr().out
    config.write_text(CONFIG + report[report.rindex("security:") :])
    settings = load_settings(config, {})
    assert certificates_of(settings, 1)
    assert certificates_of(settings, 2)

    for suffix in ("pem", "key"):
        Path(f"keys/node-2.{suffix}").replace(f"keys/node-1.{suffix}")
    with pytest.raises(UnfitFileError, match="`super-raft certs node 1`"):
        certificates_of(settings, 1)


@pytest.mark.slow
def test_a_client_certificate_works_with_the_printed_variables(
    nodes: Nodes, shell: Shell, monkeypatch: pytest.MonkeyPatch
) -> None:
    nodes.size = 1
    shell.write_config()
    shell.succeed("certs init")
    files = shell.succeed("certs node 1 --json").json()
    nodes.sections["security"] = {"tls": files}
    write(nodes.start(1), "note")
    assert shell.run("status").exit_code == 1

    for line in shell.succeed("certs client web").out.splitlines():
        if line.startswith("export "):
            monkeypatch.setenv(*shlex.split(line)[1].split("="))
    shell.succeed("status")
    with pytest.raises(UnfitFileError, match="is for client web"):
        certificates_of(load_settings("config.yaml"), 1)
    assert shell.run("certs client ../web").exit_code == 2


def test_no_file_is_overwritten(capsys: pytest.CaptureFixture[str]) -> None:
    assert main(["certs", "init"]) == 0
    key = Path("certs/ca.key").read_bytes()
    assert main(["certs", "init"]) == 1
    assert "certs/ca.key exists" in capsys.readouterr().err
    assert Path("certs/ca.key").read_bytes() == key


@pytest.mark.parametrize(
    ("arguments", "exit_code", "named"),
    [
        ("node 1", 1, "`super-raft certs init`"),
        ("node 3", 2, "cluster.nodes"),
        ("init --config other.yaml", 2, "other.yaml"),
    ],
)
def test_an_error_is_one_line(
    arguments: str, exit_code: int, named: str, capsys: pytest.CaptureFixture[str]
) -> None:
    assert main(["certs", *arguments.split()]) == exit_code
    (line,) = capsys.readouterr().err.splitlines()
    assert line.startswith("super-raft: ")
    assert named in line

"""`super-raft backup` and `restore`. tests/raft/backup/ has the tests of the file and of the new cluster."""

from __future__ import annotations

import shutil
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from super_node.raft import RaftNode, load_settings
from super_node.raft.backup.file import BackupFile, quiet, write_backup
from super_node.raft.cli import output, survey
from super_node.raft.client.direct import NodeConnection
from tests.raft.adapter.support import Nodes, Notes, read, write
from tests.raft.backup.support import contents_with
from tests.raft.cli.support import Shell


@pytest.mark.slow
def test_a_running_cluster_is_backed_up_and_restored(nodes: Nodes, shell: Shell) -> None:
    notes = ["small", bytes(700_000)]
    nodes.start_all()
    for note in notes:
        write(nodes[1], note)
    backup = shell.succeed("backup jobs.backup --json").json()
    assert backup["cluster_id"] == nodes[1].status().cluster_id
    assert (backup["bytes"], backup["snapshot_index"]) == (
        Path("jobs.backup").stat().st_size,
        backup["index"],
    )
    write(nodes[1], "too late")

    shell.write_config(storage={"data_dir": "new"})
    assert shell.run("restore jobs.backup").exit_code == 1  # the old cluster has these addresses
    assert not Path("new").exists()

    nodes.stop(1, 2, 3)
    restored = shell.succeed("restore jobs.backup --json").json()
    assert restored["backup"] == backup
    assert [node["directory"] for node in restored["nodes"]] == [
        f"{Path.cwd()}/new/node-{n}" for n in (1, 2, 3)
    ]

    nodes.sections["storage"] = {"data_dir": "new"}
    nodes.start_all()
    assert read(nodes[2]) == notes
    assert (
        shell.succeed("status --json").json()["cluster_id"] == restored["cluster_id"] != backup["cluster_id"]
    )


@pytest.mark.slow
def test_another_node_continues_if_one_fails(
    nodes: Nodes, shell: Shell, monkeypatch: pytest.MonkeyPatch
) -> None:
    nodes.start_all()
    write(nodes[1], bytes(700_000))
    real_snapshot = NodeConnection.snapshot
    failures_left = 1

    def break_off(pieces: Iterator[bytes]) -> Iterator[bytes]:
        yield next(pieces)[:1000]
        raise ConnectionResetError

    def snapshot(connection: NodeConnection, timeout_s: float) -> tuple[int, Iterator[bytes]]:
        nonlocal failures_left
        size, pieces = real_snapshot(connection, timeout_s)
        failures_left -= 1
        return size, pieces if failures_left < 0 else break_off(pieces)

    monkeypatch.setattr(NodeConnection, "snapshot", snapshot)
    assert shell.run("backup first.backup").exit_code == 0
    BackupFile(Path("first.backup")).verify()

    failures_left = 3
    assert shell.run("backup second.backup").exit_code == 1
    assert sorted(path.name for path in Path().iterdir() if path.is_file()) == ["config.yaml", "first.backup"]


@pytest.mark.slow
def test_a_survivor_is_restored_under_another_name(
    nodes: Nodes, shell: Shell, monkeypatch: pytest.MonkeyPatch
) -> None:
    nodes.start_all()
    write(nodes[1], "note")
    read(nodes[1])
    nodes.stop(2, 3)
    monkeypatch.setattr(survey, "STEP_S", 0.5)
    result = shell.run("backup jobs.backup")
    assert (result.exit_code, "--from" in result.err) == (1, True)
    assert shell.run("backup jobs.backup --from node-1").exit_code == 1  # it is running

    nodes.stop(1)
    Path("config.yaml").unlink()  # it is not needed
    backup = shell.succeed("backup jobs.backup --from node-1 --json").json()
    assert (backup["node_id"], backup["snapshot_index"], backup["diverged"]) == (1, 0, False)
    assert (
        f"term {backup['term']}, index {backup['index']}" in shell.succeed("backup other --from node-1").out
    )

    shell.write_config(4, name="rehearsal")
    assert "node-4" in shell.succeed("restore jobs.backup").out
    nodes.running[4] = RaftNode(4, settings=load_settings("config.yaml", {}), machine=Notes())
    nodes[4].start()
    assert read(nodes[4]) == ["note"]


def test_a_file_is_replaced_only_on_request(nodes: Nodes, shell: Shell) -> None:
    del nodes.sections["raft"]
    write(nodes.start_alone(), "note")
    nodes.stop(1)
    Path("jobs.backup").write_text("previous")
    for target in ("jobs.backup", "missing/jobs.backup", "node-1/jobs.backup", ". --force", "x" * 300):
        result = shell.run(f"backup {target} --from node-1")
        assert (result.exit_code, result.out) == (1, "")
    assert Path("jobs.backup").read_text() == "previous"

    shell.succeed("backup jobs.backup --from node-1 --force")
    BackupFile(Path("jobs.backup")).verify()


@pytest.mark.parametrize("file", ["missing.backup", "config.yaml", "."])
def test_restore_names_a_wrong_file(shell: Shell, file: str) -> None:
    result = shell.run(f"restore {file}")
    assert (result.exit_code, result.out) == (1, "")
    assert result.err.startswith(f"super-raft: {file}: ")


def test_a_relative_data_dir_needs_the_folder_of_the_config(shell: Shell) -> None:
    write_backup(Path("jobs.backup"), contents_with(), quiet, replace=False)
    shell.write_config(storage={"data_dir": "data"})
    Path("etc").mkdir()
    shutil.copy("config.yaml", "etc")
    result = shell.run("restore jobs.backup --config etc/config.yaml")
    assert (result.exit_code, "storage.data_dir" in result.err) == (2, True)
    assert not list(Path().rglob("data"))


@pytest.mark.parametrize("is_terminal", [True, False])
def test_only_a_terminal_shows_progress(
    shell: Shell, monkeypatch: pytest.MonkeyPatch, is_terminal: bool
) -> None:
    write_backup(Path("jobs.backup"), contents_with(), quiet, replace=False)
    monkeypatch.setattr(output, "_QUIET_S", 0)
    monkeypatch.setattr(sys.stderr, "isatty", lambda: is_terminal)
    result = shell.succeed("restore jobs.backup --json")
    assert ("%" in result.err) == is_terminal
    assert result.json()["nodes"]

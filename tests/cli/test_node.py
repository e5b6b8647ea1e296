"""What a node checks before it writes anything."""

from __future__ import annotations

import errno
import os
import socket
import threading
from pathlib import Path
from unittest.mock import Mock

import pytest

import super_node
import super_node.cli.node


@pytest.fixture
def config(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """A file in etc/, beside elsewhere/. A node that passes its checks ends with 0 instead of starting."""
    for name in ("etc", "elsewhere"):
        (tmp_path / name).mkdir()
    monkeypatch.chdir(tmp_path / "etc")
    monkeypatch.setenv("HOME", str(tmp_path / "home"))
    for name in ("check_address", "configure_logging", "prepare_process", "NodeSignals", "supervise"):
        monkeypatch.setattr(super_node.cli.node, name, lambda *_: 0)
    return tmp_path / "etc/config.yaml"


def start(config: Path, text: str) -> int:
    config.write_text(text)
    return super_node.main(["--id", "1", "--config", str(config)])


@pytest.mark.parametrize(
    ("data_dir", "data", "empty"),
    [
        ("data", "etc/data", "elsewhere"),
        ("data", "etc/data", "elsewhere/data/node-1"),
        ("~/data", "etc/~/data", "home"),
        ("~/data", "home/data", "elsewhere/~/data/node-2"),
    ],
)
def test_a_node_does_not_begin_empty_while_it_has_data_elsewhere(
    tmp_path: Path, config: Path, capsys: pytest.CaptureFixture[str], data_dir: str, data: str, empty: str
) -> None:
    (tmp_path / empty).mkdir(parents=True, exist_ok=True)
    os.chdir(tmp_path / "elsewhere")
    (tmp_path / data / "node-1/log").mkdir(parents=True)
    assert start(config, f"storage: {{data_dir: {data_dir}}}") == 2
    cure = f"data_dir: {tmp_path / data} "
    assert cure in capsys.readouterr().err
    assert start(config, f"storage: {{{cure}}}") == 0


@pytest.mark.parametrize("command", [["--id", "1"], ["replace", "--id", "1"], ["restore", "a.backup"]])
def test_a_relative_data_directory_is_created_only_beside_the_file(
    config: Path, capsys: pytest.CaptureFixture[str], command: list[str]
) -> None:
    config.write_text("")
    os.chdir("../elsewhere")
    assert super_node.main([*command, "--config", str(config)]) == 2
    assert "depends on the working directory" in capsys.readouterr().err
    assert not list(Path().iterdir())


def test_data_in_the_working_directory_counts_first(config: Path) -> None:
    os.chdir("../elsewhere")
    for folder in (Path(), config.parent):
        (folder / "data/node-1/log").mkdir(parents=True)
    assert start(config, "") == 0


def test_each_mistake_of_the_users_file_has_a_line(config: Path, capsys: pytest.CaptureFixture[str]) -> None:
    Path("users.acl").write_text("user ann +nosuch maybe\nuser bob\nbob\n")
    assert start(config, "security: {insecure: true, users_file: users.acl}") == 2
    assert [line.split("users.acl:")[1][0] for line in capsys.readouterr().err.splitlines()] == [
        "1",
        "1",
        "3",
    ]


def test_replace_makes_no_second_data_directory(config: Path, capsys: pytest.CaptureFixture[str]) -> None:
    (config.parent / "data/node-1/log").mkdir(parents=True)
    config.write_text("storage: {data_dir: data}")
    os.chdir("../elsewhere")
    assert super_node.main(["replace", "--id", "1", "--config", str(config)]) == 2
    assert "storage.data_dir" in capsys.readouterr().err


@pytest.mark.parametrize("stopped", [False, True])
def test_a_node_waits_for_its_own_name(
    config: Path, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture, stopped: bool
) -> None:
    dns = [socket.gaierror(socket.EAI_NONAME, "not known"), OSError(errno.EADDRNOTAVAIL, "another's"), 7101]
    monkeypatch.setattr(super_node.cli.node, "try_port", tried := Mock(side_effect=dns))
    monkeypatch.setattr(super_node.cli.node, "supervise", runs := Mock(return_value=0))
    monkeypatch.setattr(super_node.cli.node, "NodeSignals", lambda: Mock(wait=lambda _: stopped))
    assert start(config, "cluster: {listen: localhost}") == 0
    assert (tried.call_count, runs.called) == ((1, False) if stopped else (3, True))
    assert caplog.text.count("localhost: waiting") == 1


def test_a_node_starts_with_an_ambiguous_plan_and_warns(
    config: Path, caplog: pytest.LogCaptureFixture
) -> None:
    assert start(config, "payouts: {currency: EUR, pool: 5.000, steps: {0.9: 1}}") == 0
    pool, steps = (each.getMessage() for each in caplog.records if each.levelname == "WARNING")
    assert all(each in pool for each in (str(config), "payouts.pool", "5000 or 5"))
    assert "{90%: 1}" in steps


@pytest.mark.parametrize(
    ("root", "directory", "is_refused"),
    [
        ("/var/tmp/systemd-private-0f-super-node@1.service-Ab/tmp", "/var/tmp/backups", True),
        ("/var/tmp/systemd-private-0f-super-node@1.service-Ab/tmp", "/srv/backups", False),
        ("/", "/var/tmp/backups", False),
    ],
)
def test_a_node_refuses_backups_that_systemd_will_delete(
    config: Path,
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
    root: str,
    directory: str,
    is_refused: bool,
) -> None:
    mounts = config.with_name("mountinfo")
    mounts.write_text(f"1 0 8:1 / / ro - ext4 /dev/sda1 rw\n2 1 8:1 {root} /var/tmp rw - ext4 /dev/sda1 rw\n")
    monkeypatch.setattr("super_node.runtime.private_tmp.MOUNTS", mounts)
    code = start(config, f"{{backup: {{dir: {directory}}}, storage: {{data_dir: /srv/data}}}}")
    assert (code, "backup.dir" in capsys.readouterr().err) == (2 if is_refused else 0, is_refused)


def test_a_node_starts_while_the_mount_of_its_backups_hangs(
    config: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    released = threading.Event()
    real_lstat = os.lstat

    def lstat(path: str, **options: int) -> os.stat_result:
        if str(path).startswith("/mnt/hanging"):
            assert threading.current_thread() is not threading.main_thread()
            released.wait()
        return real_lstat(path, **options)

    monkeypatch.setattr(os, "lstat", lstat)
    monkeypatch.setattr("super_node.cli.node._MOUNT_PATIENCE_S", 0, raising=False)
    try:
        assert start(config, "{backup: {dir: /mnt/hanging/backups}}") == 0
    finally:
        released.set()

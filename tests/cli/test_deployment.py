"""What commands say and do on a machine whose node is a service."""

from __future__ import annotations

import os
from pathlib import Path

import pytest

from super_node.cli.deployment import UNIT, give_to_node, start_line
from super_node.settings import settings_from


def test_systemd_starts_the_node_of_the_services_config_alone(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr("super_node.cli.deployment.SERVICE_CONFIG", tmp_path / "config.yaml")
    monkeypatch.setattr("super_node.cli.deployment._UNIT_FOLDERS", (tmp_path,))
    assert start_line(Path("config.yaml"), 2).endswith(" --id 2")
    Path(UNIT).touch()
    assert start_line(Path("config.yaml"), 2) == "sudo systemctl enable --now super-node@2"
    assert start_line(Path("other.yaml"), 2).endswith(" --id 2 --config other.yaml")


def test_what_root_makes_goes_to_the_owner_of_the_data_and_no_link_is_followed(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    node = tmp_path / "data" / "node-1"
    node.mkdir(parents=True)
    (node / "identity.json").touch()
    (tmp_path / "other").touch()
    (node / "link").symlink_to(tmp_path)
    if os.geteuid() == 0:
        os.chown(node.parent, 4711, 4711)
    given: dict[str, tuple[int, bool]] = {}

    def chown(path: Path | str, user: int, _group: int, *, follow_symlinks: bool, **_: int) -> None:
        given[Path(path).name] = (user, follow_symlinks)

    monkeypatch.setattr(os, "chown", chown)
    monkeypatch.setattr(os, "geteuid", lambda: 0)
    give_to_node(node, settings_from({"storage": {"data_dir": str(node.parent)}}))
    assert given == dict.fromkeys(("node-1", "identity.json", "link"), (node.parent.stat().st_uid, False))

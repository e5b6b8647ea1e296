"""What a managed node writes for Caddy, and what it reports about the system's Caddy."""

from __future__ import annotations

from pathlib import Path

import msgspec
import pytest

from super_node.ledger.measurement.push_urls import KEPT_MS
from super_node.ledger.measurement.pushes import Job, Pushes
from super_node.raft.settings import StorageSettings, TlsSettings
from super_node.server import managed
from super_node.server.caddy_site import CaddySite
from super_node.settings import ClusterSettings, SecuritySettings, Settings, WebSettings
from tests.web.web_support import status

READY = status(role="leader", leader_id=1, last_log_index=5)


def files_in(directory: Path, pushes: Pushes) -> managed.ManagedFiles:
    (directory / "ca.pem").write_text("a CA")
    settings = Settings(
        cluster=ClusterSettings(managed=True),
        storage=StorageSettings(data_dir=str(directory)),
        security=SecuritySettings(tls=TlsSettings(ca=str(directory / "ca.pem"))),
        web=WebSettings(url="https://new.test"),
    )
    return managed.ManagedFiles(lambda: settings, lambda: pushes)


def test_the_site_has_a_former_name_until_the_ledger_forgets_it(tmp_path: Path) -> None:
    def former_names() -> tuple[str, ...]:
        files.refresh(READY)
        return msgspec.json.decode((tmp_path / "caddy/site.json").read_bytes(), type=CaddySite).former_names

    pushes = Pushes()
    pushes.put("barn", Job(60, 60, "key"))
    pushes.settings_changed({"web.url": "https://old.test"}, {"web.url": "https://new.test"}, 1)
    files = files_in(tmp_path, pushes)
    assert former_names() == ("old.test",)
    pushes.judge_former_urls(2, KEPT_MS + 1)
    assert former_names() == ()


def test_a_failed_update_is_a_problem_of_the_systems_node(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    marker = tmp_path / "update-failed"
    monkeypatch.setattr(managed, "UPDATE_FAILED", marker)
    files = files_in(tmp_path, Pushes())
    marker.touch()
    assert files.problems(READY) == []
    (tmp_path / "link").symlink_to(tmp_path)
    monkeypatch.setattr(managed, "SYSTEM_DATA_DIR", tmp_path / "link")
    assert [problem.key for problem in files.problems(READY)] == [("caddy_failed", "1")]
    marker.unlink()
    assert files.problems(READY) == []

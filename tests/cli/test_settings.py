"""`settings show` and `settings set` against a running node."""

from __future__ import annotations

import io
import json
import urllib.request
from collections.abc import Iterator

import pytest
import redis

import super_node
from tests.support.cluster import Cluster, running
from tests.support.waiting import eventually


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    with running(tmp_path_factory.mktemp("settings"), 1) as started:
        eventually(lambda: settings(started, "show") == 0, "the first period", 20)
        yield started


def settings(cluster: Cluster, *words: str) -> int:
    return super_node.main(["settings", *words, "--config", str(cluster.config)])


def test_the_pages_follow_a_change_at_once(cluster: Cluster, capsys: pytest.CaptureFixture[str]) -> None:
    assert settings(cluster, "set", "web.public", "yes") == 0
    assert settings(cluster, "set", "web.title", "[b]Mesh: <1>") == 0
    port = super_node.load_settings(cluster.config).member(1).http_port
    with urllib.request.urlopen(f"http://127.0.0.1:{port}/public", timeout=10) as page:
        assert b"[b]Mesh: &lt;1&gt;" in page.read()
    capsys.readouterr()
    assert settings(cluster, "show", "web") == 0
    assert "[b]Mesh: <1>" in capsys.readouterr().out


def test_a_secret_comes_from_standard_input_and_is_not_shown(
    cluster: Cluster, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("sys.stdin", io.StringIO("mailto://a:hunter2@mail.localhost\r\n"))
    assert settings(cluster, "set", "notify.mail_server", "-") == 0
    assert "hunter2" not in str(capsys.readouterr())
    assert settings(cluster, "show", "notify.mail_server", "--json") == 0
    (shown,) = json.loads(capsys.readouterr().out)["settings"]
    assert (shown["value"], shown["source"]) == ("mailto://***", "settings set")
    assert settings(cluster, "set", "notify.mail_server", shown["value"]) == 2
    assert settings(cluster, "set", "notify.mail_server", "-") == 2


@pytest.mark.parametrize(
    ("key", "value"),
    [
        ("payouts.approval", '"no"'),
        ("payouts.timezone", '"Nowhere"'),
        ("payouts.payer_iban", '"DE00370400440532013000"'),
        ("payouts.pool", '"5"'),
        ("storage.fsync", "false"),
        ("web.contact", "not JSON"),
        pytest.param("web.embed", "[" * 8000 + "]" * 8000, id="nested"),
    ],
)
def test_the_node_refuses_an_invalid_value(cluster: Cluster, key: str, value: str) -> None:
    with pytest.raises(redis.ResponseError):
        cluster.execute(1, "SETTINGS", "SET", key, value)
    assert key not in str(cluster.execute(1, "SETTINGS", "SHOW"))

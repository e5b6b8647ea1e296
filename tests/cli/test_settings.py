"""`settings show` and `settings set`."""

from __future__ import annotations

import io

import pytest

from super_node.runtime.asking import ClusterError
from tests.support.local_network import LocalNetwork


def test_the_pages_follow_a_change_at_once(local: LocalNetwork) -> None:
    assert local.run("settings", "set", "web.public", "yes").code == 0
    assert local.run("settings", "set", "web.title", "[b]Mesh: <1>").code == 0
    assert b"[b]Mesh: &lt;1&gt;" in local.visitor().get("/public").body
    shown = local.run("settings", "show", "web")
    assert shown.code == 0 and "[b]Mesh: <1>" in shown.out


def test_a_secret_comes_from_standard_input_and_is_not_shown(
    local: LocalNetwork, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("sys.stdin", io.StringIO("mailto://a:hunter2@mail.localhost\r\n"))
    changed = local.run("settings", "set", "notify.mail_server", "-")
    assert changed.code == 0 and "hunter2" not in changed.out + changed.err
    result = local.run("settings", "show", "notify.mail_server", "--json")
    (shown,) = result.json["settings"]
    assert (result.code, shown["value"], shown["source"]) == (0, "mailto://***", "settings set")
    assert local.run("settings", "set", "notify.mail_server", shown["value"]).code == 2
    assert local.run("settings", "set", "notify.mail_server", "-").code == 2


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
def test_the_node_refuses_an_invalid_value(local: LocalNetwork, key: str, value: str) -> None:
    with pytest.raises(ClusterError):
        local.admin.ask("SETTINGS", "SET", key, value)
    assert key not in str(local.admin.ask("SETTINGS", "SHOW"))

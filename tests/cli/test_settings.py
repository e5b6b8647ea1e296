"""`settings show` and `settings set`."""

from __future__ import annotations

import io
import socket
from collections.abc import Iterator

import pytest

from super_node.cli.setup.domain import check_name_of_cluster
from super_node.cli.setup.errors import SetupError
from super_node.runtime.asking import ClusterError
from tests.support.inboxes import Inbox, MailServer, inbox
from tests.support.local_network import LocalNetwork

MAIL_SERVER = "notify.mail_server"
DNS = {"fleet.test": ["10.9.0.2"], "parked.test": ["10.8.0.1"], "public.test": ["1.2.3.4"]}


@pytest.fixture
def mail() -> Iterator[Inbox]:
    with inbox(MailServer) as server:
        server.password = "right"
        yield server


@pytest.fixture
def dns(monkeypatch: pytest.MonkeyPatch) -> None:
    def resolve(name: str) -> list[str]:
        if name[0].isdigit():
            return [name]
        if name not in DNS:
            raise socket.gaierror(socket.EAI_NONAME, "Name or service not known")
        return DNS[name]

    monkeypatch.setattr("super_node.cli.setup.domain.resolve", resolve)


def is_set(local: LocalNetwork, key: str) -> bool:
    return local.run("settings", "show", key, "--json").json["settings"][0]["value"] is not None


def test_the_pages_follow_a_change_at_once(local: LocalNetwork) -> None:
    assert local.run("settings", "set", "web.public", "yes").code == 0
    assert local.run("settings", "set", "web.title", "[b]Mesh: <1>").code == 0
    assert b"[b]Mesh: &lt;1&gt;" in local.visitor().get("/public").body
    shown = local.run("settings", "show", "web")
    assert shown.code == 0 and "[b]Mesh: <1>" in shown.out


def test_a_secret_comes_from_standard_input_and_is_not_shown(
    local: LocalNetwork, mail: Inbox, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("sys.stdin", io.StringIO(mail.url("hunter2") + "\r\n"))
    changed = local.run("settings", "set", "notify.mail_server", "-", "--yes")
    assert changed.code == 0 and "hunter2" not in changed.out + changed.err
    result = local.run("settings", "show", "notify.mail_server", "--json")
    (shown,) = result.json["settings"]
    assert (result.code, shown["value"], shown["source"]) == (0, "mailto://***", "settings set")
    assert local.run("settings", "set", "notify.mail_server", shown["value"]).code == 2
    assert local.run("settings", "set", "notify.mail_server", "-").code == 2


def test_a_script_saves_a_failing_mail_server_only_with_yes(local: LocalNetwork, mail: Inbox) -> None:
    refused = local.run("settings", "set", MAIL_SERVER, mail.url("mistyped"))
    assert refused.code == 1 and "--yes" in refused.err and not is_set(local, MAIL_SERVER)

    result = local.run("settings", "set", MAIL_SERVER, mail.url("mistyped"), "--json", "--yes")
    (warning,) = result.json["warnings"]
    assert result.code == 0 and is_set(local, MAIL_SERVER)
    assert "535" in warning and "535" in result.err

    assert local.run("settings", "set", MAIL_SERVER, mail.url("right"), "--json").json["warnings"] == []
    assert local.run("settings", "set", MAIL_SERVER, "null", "--json").json["warnings"] == []
    assert mail.got == []


def test_a_new_mail_server_is_tried_with_the_operators(local: LocalNetwork, mail: Inbox) -> None:
    local.admin.ask("LOGIN", "ADD", "olga", "operator", "olga@example.net")
    local.run("settings", "set", "notify.alerts", "ops@example.net")
    mail.refusal = lambda _: "550 5.1.1 unknown"
    warned = local.run("settings", "set", MAIL_SERVER, mail.url("right")).err
    assert "olga@example.net" in warned and "ops@example.net" in warned


def test_a_silent_server_does_not_hold_up_a_script(
    local: LocalNetwork, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("super_node.cli.setting_checks.PATIENCE_S", 0.01)
    with socket.create_server(("127.0.0.1", 0)) as silent:
        url = f"mailto://127.0.0.1:{silent.getsockname()[1]}?from=fleet@example.org"
        result = local.run("settings", "set", MAIL_SERVER, url)
    assert result.code == 1 and "did not respond" in result.err


@pytest.mark.usefixtures("dns")
@pytest.mark.parametrize("key", [MAIL_SERVER, "web.url"])
@pytest.mark.parametrize(("answer", "code"), [("\n", 1), ("", 1), ("n\n", 1), ("Yes\n", 0)])
def test_a_terminal_asks_before_it_saves_a_failing_value(
    local: LocalNetwork, mail: Inbox, monkeypatch: pytest.MonkeyPatch, key: str, answer: str, code: int
) -> None:
    monkeypatch.setattr("super_node.cli.settings.is_interactive", lambda: True)
    monkeypatch.setattr("sys.stdin", io.StringIO(answer))
    value = mail.url("mistyped") if key == MAIL_SERVER else "https://mistyped.test"
    result = local.run("settings", "set", key, value)
    assert (result.code, is_set(local, key)) == (code, code == 0)
    assert "Save it anyway?" in result.out


@pytest.mark.usefixtures("dns")
def test_a_script_saves_a_name_that_does_not_resolve_with_a_warning(local: LocalNetwork) -> None:
    result = local.run("settings", "set", "web.url", "https://mistyped.test", "--json", "--yes")
    assert result.code == 0 and "does not resolve" in result.json["warnings"][0]
    assert local.run("settings", "set", "web.url", "https://fleet.test", "--json").json["warnings"] == []


@pytest.mark.usefixtures("dns")
def test_the_domain_of_a_managed_cluster_must_lead_to_a_member() -> None:
    members = ["10.9.0.1", "10.9.0.2"]
    assert check_name_of_cluster("https://fleet.test", members) == []
    assert "forwarded" in check_name_of_cluster("https://public.test", members)[0]
    for url, hosts in (("https://parked.test", members), ("https://public.test", ["1.2.3.5"])):
        with pytest.raises(SetupError, match="leads to"):
            check_name_of_cluster(url, hosts)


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

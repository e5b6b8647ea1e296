"""A variable in a URL is a secret, wherever it stands."""

from __future__ import annotations

from pathlib import Path

import msgspec
import pytest

from super_node.commands import Error
from super_node.ledger.measurement.check_types import Check
from super_node.ledger.projection import next_batch
from super_node.machine.machine import Machine
from super_node.runtime.rules import Rules
from tests.cli.fleet.fleet_support import HOST, Admin
from tests.support.local_cluster import LocalCluster

KEY_IN_PATH = "name,url\na,HOST/v2/${KEY}\n"


@pytest.fixture
def admin(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Admin:
    monkeypatch.setenv("KEY", "hunter2")
    monkeypatch.setattr("super_node.operations.fleet.undialable._addresses", lambda *_: {})  # no lookups
    return Admin(tmp_path, LocalCluster())


def stored(admin: Admin, name: str = "a") -> Check:
    check = admin.cluster.machine.ledger.terms.of(name).check
    assert check is not None
    return check


@pytest.mark.parametrize(
    ("cell", "value", "shown"),
    [
        ("https://a.test/v2/${KEY}/x", "hunter2", "https://a.test/v2/__secret__/x"),
        ("wss://a.test/?key=${KEY}&b=${KEY}", "hunter2", "wss://a.test/?key=__secret__&b=__secret__"),
        ("https://${KEY}.a.test:8443/x", "hunter2", "https://__secret__:8443/x"),
        ("${KEY}", "https://hunter2.test/hunter2", "https://__secret__/__secret__"),
        ("${KEY}/health", "http://a.test/hunter2", "http://__secret__/health"),
        ("tcp://${KEY}", "hunter2.test:22", "tcp://__secret__:22"),
        ("dns://a.test/${KEY}.test?type=TXT", "hunter2", "dns://a.test/__secret__.test?type=TXT"),
    ],
)
def test_only_the_probe_gets_the_value(
    admin: Admin, monkeypatch: pytest.MonkeyPatch, cell: str, value: str, shown: str
) -> None:
    monkeypatch.setenv("KEY", value)
    text = f"name,url\na,{cell}\n"
    cluster = admin.cluster
    outputs = [admin.run(text), admin.apply(text), cluster.do("FOLLOWER", "INFO", "a")]
    outputs += [cluster.ask("FLEET", "LIST"), cluster.ask("FLEET", "AUDIT")]
    exported = cluster.command("fleet", "export").out

    monkeypatch.delenv("KEY")
    cluster.machine = Machine.load("test", [*cluster.machine.dump()])
    assert admin.apply(exported) == {}
    assert [*admin.apply("name,within\na,900")["change", "a"]] == ["within"]
    assert (stored(admin).url, stored(admin).probed_url) == (shown, cell.replace("${KEY}", value))
    assert "hunter2" not in f"{outputs} {exported} {stored(admin)!r}"


def test_a_restore_from_mongodb_takes_the_secret_from_the_backup(admin: Admin) -> None:
    admin.apply(KEY_IN_PATH)
    check = stored(admin)
    document = check.shown(Rules.SECRET_URLS)
    read = msgspec.structs.replace(
        Check.from_shown(document), secrets_index=check.secrets_index, secrets_lost=True
    )
    assert "hunter2" not in f"{document} {next_batch(admin.cluster.machine.ledger, 1000)}"
    assert read.with_secrets_of(check) == check


def test_a_new_value_replaces_the_secret(admin: Admin, monkeypatch: pytest.MonkeyPatch) -> None:
    admin.apply(KEY_IN_PATH)
    monkeypatch.setenv("KEY", "other")
    assert [*admin.apply(KEY_IN_PATH)["change", "a"]] == ["secrets"]
    assert stored(admin).probed_url == f"{HOST}/v2/other"


def test_a_visible_key_becomes_a_secret_without_being_printed(admin: Admin) -> None:
    admin.apply("name,url\na,HOST/v2/hunter2\n")
    assert "hunter2" not in str(admin.apply(KEY_IN_PATH)) + stored(admin).url


@pytest.mark.parametrize(
    "url", ["HOST/v3/${unchanged}", "http://127.0.0.2:9/v2/${unchanged}", "HOST/v2/__secret__"]
)
def test_a_stored_secret_stays_in_its_url(admin: Admin, url: str) -> None:
    admin.apply(KEY_IN_PATH)
    assert [*admin.errors(f"name,url\na,{url}\n")] == [(2, "url")]
    moved = admin.cluster.do("FOLLOWER", "SET", "a", "KEEPSECRETS", "CHECK", f"{HOST}/v3/__secret__")
    assert isinstance(moved, Error)


def test_several_checks_keep_their_own_secrets(admin: Admin) -> None:
    admin.apply("name,url\na,HOST/{secret:one}\na,HOST/{secret:two}\n")
    assert admin.apply(admin.cluster.command("fleet", "export").out) == {}
    admin.apply("name,url,within\na,HOST/${unchanged},900\na,HOST/${unchanged},900\n")
    assert [endpoint.probed_url[-3:] for endpoint in stored(admin).endpoints] == ["one", "two"]


def test_urls_that_only_look_the_same_are_no_rename(admin: Admin) -> None:
    admin.apply(KEY_IN_PATH)
    assert [*admin.apply("name,url\nb,HOST/v2/{secret:other}\n")] == [("add", "b")]


def test_an_older_cluster_gets_no_secret_url(admin: Admin) -> None:
    older = Admin(admin.folder, LocalCluster(13))
    assert "upgrade" in older.errors(KEY_IN_PATH)[2, "url"]


def test_a_variable_in_a_body_is_refused_unless_its_value_is_stored(admin: Admin) -> None:
    text = "name,url,body\na,HOST,${KEY}\n"
    assert "hunter2" not in admin.errors(text)[2, "body"]
    admin.apply(text.replace("${KEY}", "hunter2"))
    assert admin.apply(text) == {}

"""`follower-access`, and the file that it makes."""

from __future__ import annotations

import json
import os
import shlex
import ssl
import textwrap
from collections.abc import Callable, Iterator
from functools import partial
from pathlib import Path
from typing import Any

import pytest
from msgspec.structs import replace

import super_node
from super_node.cli.certs import follower_user
from super_node.follower import access_file
from super_node.follower.access_file import Access, to_text
from super_node.raft.security.authority import make_ca
from super_node.raft.settings import ConfigError
from super_node.remote.link import login_options
from super_node.runtime.asking import ClusterError
from super_node.runtime.program import PROGRAM
from super_node.security.rights import user_of
from tests.support.asking import connect, pack, read_replies, word
from tests.support.fake_nodes import FakeError, fake_cluster
from tests.support.local_network import LocalNetwork, local_network

Run = Callable[..., tuple[int, str, str]]


@pytest.fixture
def net(tmp_path_factory: pytest.TempPathFactory) -> Iterator[LocalNetwork]:
    directory, secret = tmp_path_factory.mktemp("access"), "a-secret-of-some-length"
    (directory / "users.acl").write_text(f"user default off\nuser admin on >{secret} ~* &* +@all\n")
    login = {"user": "admin", "secret": secret}
    security = {"users_file": str(directory / "users.acl"), "login": login, "insecure": True}
    rewards = {"follower_version": ["2.0", "2.1"]}
    with local_network(directory, security=security, rewards=rewards) as made:
        yield made


@pytest.fixture
def run(net: LocalNetwork) -> Run:
    return partial(net.run, "follower-access")


def as_owner(net: LocalNetwork, given: dict[str, str], *commands: tuple[str, ...]) -> list[str]:
    with connect(net.settings.member(1).client_port) as sock:
        sock.sendall(pack(("AUTH", given["user"], given["secret"]), *commands))
        return [word(reply) for reply in read_replies(sock, 1 + len(commands))]


@pytest.mark.parametrize("name", ["w-1", "eu:w.1"])
def test_a_follower_may_act_for_itself_alone(net: LocalNetwork, run: Run, name: str) -> None:
    code, out, _ = run(name, "--json")
    (given,) = json.loads(out)
    assert (code, given["follower"], given["version"]) == (0, name, "2.1")
    own = [("FOLLOWER", "JOIN", name, given["version"]), ("REWARD", "BALANCE", name)]
    assert as_owner(net, given, *own, ("SUBSCRIBE", f"rewards:{name}")) == ["ok"] * 4
    others = [
        ("FOLLOWER", "JOIN", "other", "2.1"),
        ("REWARD", "ADJUST", name, "9", "why", "id"),
        ("GET", "a"),
    ]
    assert as_owner(net, given, *others, ("REWARD", "TOP")) == ["ok", *["NOPERM"] * 4]


def test_names_may_come_from_a_file_that_windows_saved(run: Run) -> None:
    out = run("\ufeffwin-1\r", "win-2\r", "--json")[1]
    assert [each["follower"] for each in json.loads(out)] == ["win-1", "win-2"]


def test_a_second_call_locks_nobody_out_unless_it_is_told_to(net: LocalNetwork, run: Run) -> None:
    (first,) = json.loads(run("again", "--json")[1])
    code, out, err = run("again", "fresh", "--json")
    assert (code, [each["follower"] for each in json.loads(out)]) == (1, ["fresh"])
    assert "--new-secret" in err
    assert as_owner(net, first) == ["ok"]
    (second,) = json.loads(run("again", "--json", "--new-secret")[1])
    assert as_owner(net, first) + as_owner(net, second) == ["WRONGPASS", "ok"]


def test_a_new_secret_ends_the_old_one_also_of_a_user_that_was_made_meanwhile(
    net: LocalNetwork, run: Run, monkeypatch: pytest.MonkeyPatch
) -> None:
    (first,) = json.loads(run("raced", "--json")[1])
    with monkeypatch.context() as patch:
        patch.setattr("super_node.clients.acl_commands._named", lambda *_: None)
        (second,) = json.loads(run("raced", "--json", "--new-secret")[1])
    assert as_owner(net, first) + as_owner(net, second) == ["WRONGPASS", "ok"]


def test_the_line_that_revokes_works_as_it_is_printed(net: LocalNetwork, run: Run) -> None:
    _, out, err = run("revoked")
    words = shlex.split(err.partition(f"To revoke a login: {PROGRAM} ")[2])
    assert words[:3] == ["cli", "--config", str(net.config)]
    assert super_node.main(words) == 0
    secret = out.partition("secret: ")[2].split()[0]
    assert as_owner(net, {"user": "revoked", "secret": secret}) == ["WRONGPASS"]


def test_a_node_without_a_quorum_is_not_asked_for_each_name(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    def answer(_node: object, words: tuple[str, ...]) -> Any:
        if words == ("RAFT", "MEMBERS"):
            return [["host", "127.0.0.1", "client_port", 1, "http_port", 2]]
        return None if words[-1] in ("default", "admin") else FakeError("CLUSTERDOWN no leader")

    monkeypatch.setattr("super_node.cli.follower_access.RETRY_S", 0.0)
    with fake_cluster(nodes=1) as cluster:
        cluster.script = answer
        names = ["admin", *(f"w-{number}" for number in range(30))]
        assert super_node.main(["follower-access", *names, "--config", str(cluster.config(tmp_path))]) == 1
    assert "CLUSTERDOWN" in capsys.readouterr().err
    assert len(cluster.received) < 5


def test_no_other_user_is_taken_for_a_followers(run: Run) -> None:
    code, out, err = run("admin", "--new-secret")
    assert (code, out) == (1, "")
    assert "different permissions" in err


@pytest.mark.parametrize("name", ["node-1", "default", "a@b", "w*", "..", "x" * 65])
def test_a_name_that_no_follower_can_have_is_refused(run: Run, name: str) -> None:
    assert run(name)[0] == 2


def test_many_at_once_each_in_a_file_of_its_own(net: LocalNetwork, run: Run, tmp_path: Path) -> None:
    names = [f"many-{number}" for number in range(600)]
    code, out, _ = run(", ".join(names[:300]) + ",", *names[299:], "--dir", str(tmp_path / "new"))
    assert (code, out) == (0, "")
    files = list((tmp_path / "new").iterdir())
    assert (len(files), {file.stat().st_mode & 0o777 for file in files}) == (600, {0o600})
    name, _, addresses, security = access_file.read(tmp_path / "new" / "many-599.access")
    assert (name, addresses) == ("many-599", [("127.0.0.1", net.settings.member(1).client_port)])
    assert not security.client_tls
    assert as_owner(net, {"user": name, "secret": security.login.secret or ""}) == ["ok"]


def test_no_user_is_made_whose_file_cannot_be_written(run: Run, tmp_path: Path) -> None:
    (tmp_path / "kept.access").write_text("another cluster's")
    assert run("kept", "--dir", str(tmp_path / "kept.access"))[0] == 1
    assert run("kept", "--dir", str(tmp_path))[0] == 1
    assert (tmp_path / "kept.access").read_text() == "another cluster's"
    assert run("kept")[0] == 0


def test_a_cluster_without_users_needs_no_access(local: LocalNetwork) -> None:
    result = local.run("follower-access", "w-1")
    assert result.code == 1
    assert f"follower --id NAME --connect 127.0.0.1:{local.settings.member(1).client_port}" in result.err


@pytest.fixture
def access(tmp_path: Path) -> Access:
    ca = make_ca(tmp_path, "test").read_text()
    return Access("test", "w-1", "w-1", "secret", ["a:1", "[::1]:2"], "1.0", "https://a:3/f/w-1", "00", ca)


@pytest.mark.parametrize(
    ("before", "end", "encoding"), [("", "\n", "utf-8"), ("  ", " \r\n", "utf-8-sig"), ("", "\r\n", "utf-16")]
)
def test_the_text_is_read_however_it_was_saved(
    access: Access, tmp_path: Path, before: str, end: str, encoding: str
) -> None:
    lines = ["Hello,", *to_text(access).splitlines(), "Regards"]
    (tmp_path / "file").write_bytes("".join(before + line + end for line in lines).encode(encoding))
    name, version, addresses, security = access_file.read(tmp_path / "file")
    assert (name, version, addresses) == ("w-1", "1.0", [("a", 1), ("::1", 2)])
    assert (security.client_tls, security.login.secret) == (True, "secret")


def test_a_text_that_is_cut_short_or_holds_two_is_refused(access: Access, tmp_path: Path) -> None:
    lines = to_text(access).splitlines()
    texts = ["\n".join(lines[:count]) for count in range(len(lines))]
    for text in (*texts, to_text(access) + to_text(replace(access, follower="w-2"))):
        (tmp_path / "file").write_text(text)
        with pytest.raises(ConfigError, match="save"):
            access_file.read(tmp_path / "file")


def read_whole(path: Path) -> tuple[Any, ...]:
    """All that a follower takes from the file."""
    *told, security = access_file.read(path)
    cas = ssl.create_default_context(cafile=login_options(security)["ssl_ca_certs"]).get_ca_certs()
    return *told, security.login.user, security.login.secret, cas


MAILED: dict[str, Callable[[str], bytes]] = {
    "quoted": lambda text: textwrap.indent(text, "> > ").encode(),
    "wrapped": lambda text: "\n".join(textwrap.fill(line, 72) for line in text.splitlines()).encode(),
    "notes": lambda text: text.replace(": secret", ": secret  # new").replace(": 1.0", ": 1.0 #x").encode(),
    "quotes": lambda text: (
        text.replace(": secret", ': "secret"').replace(": 1.0", ": \u201c1.0\u201d").encode()
    ),
    "zero width": lambda text: text.replace(": ", ": \u200b").encode(),
    "cp1252": lambda text: text.replace(": ", ":\xa0").encode("cp1252"),
    "one line of nodes": lambda text: text.replace("1\nconnect:", "1,").encode(),
    "twice": lambda text: (text * 2).encode(),
}


@pytest.mark.parametrize("how", MAILED)
def test_a_text_that_went_by_mail_reads_like_the_clean_one(access: Access, tmp_path: Path, how: str) -> None:
    text = to_text(replace(access, connect=[f"node{n}.ledger.example.org:7001" for n in range(5)]))
    (tmp_path / "clean").write_text(text)
    (tmp_path / "mailed").write_bytes(MAILED[how](text))
    assert read_whole(tmp_path / "mailed") == read_whole(tmp_path / "clean")


@pytest.mark.parametrize(
    ("clean", "damaged", "told"),
    [
        ("connect: a:1", "connect: a:1,\nb:2", "line 8: .* wrapped"),
        ("secret: secret", "secret: sec\nret", "line 7: .* wrapped"),
        ("secret: secret", "secret:\n\nsecret", "line 8: .* wrapped"),
        ("secret: secret", "secret: secret (new)", "line 6: .* one word"),
        ("secret: secret", "secret: s\xe9cret", "line 6: .* one word"),
        ("connect: a:1", "connect: a", "line 7: .*HOST:PORT"),
    ],
)
def test_a_damaged_line_is_named(access: Access, tmp_path: Path, clean: str, damaged: str, told: str) -> None:
    (tmp_path / "file").write_text(to_text(access).replace(clean, damaged))
    with pytest.raises(ConfigError, match=told):
        access_file.read(tmp_path / "file")


def test_the_file_is_read_once_so_it_may_be_a_pipe_or_be_moved(access: Access, tmp_path: Path) -> None:
    (tmp_path / "file").write_text(to_text(access))
    out, into = os.pipe()
    with os.fdopen(out), os.fdopen(into, "w") as writer:
        writer.write(to_text(access))
        writer.close()
        assert read_whole(Path(f"/dev/fd/{out}")) == read_whole(tmp_path / "file")
    security = access_file.read(tmp_path / "file")[3]
    (tmp_path / "file").unlink()
    assert ssl.create_default_context(cafile=login_options(security)["ssl_ca_certs"]).get_ca_certs()


def sell(net: LocalNetwork, service: str, *owners: str) -> None:
    for owner in owners:
        net.admin.ask("OWNER", "SET", owner, "NAME", owner)
        net.admin.ask("FOLLOWER", "SET", service, "OWNER", owner)


def test_a_sale_ends_the_access_file_and_the_buyer_is_unmeasured_until_a_report(
    net: LocalNetwork, run: Run
) -> None:
    (seller,) = json.loads(run("eu:barn", "--json")[1])
    assert as_owner(net, seller, ("FOLLOWER", "JOIN", "eu:barn", "2.1")) == ["ok", "ok"]
    sell(net, "eu:barn", "ann")
    assert as_owner(net, seller) == ["ok"]

    sell(net, "eu:barn", "cy")
    assert as_owner(net, seller) == ["WRONGPASS"]
    net.cluster.run_interval(down=["eu:barn"])
    ledger = net.cluster.machine.ledger
    assert ledger.known("eu:barn").penalties == 0

    (buyer,) = json.loads(run("eu:barn", "--json")[1])
    net.cluster.open_interval()
    report = ("FOLLOWER", "REPORT", "eu:barn", str(ledger.intervals.open.number), "done")
    assert as_owner(net, buyer, report) == ["ok", "ok"]
    assert "eu:barn" not in ledger.pushes.jobs


def test_a_service_that_reported_with_the_sellers_own_file_is_unmeasured_after_a_sale(
    net: LocalNetwork, run: Run
) -> None:
    run("eu:barn", "--json")
    net.admin.ask("FOLLOWER", "JOIN", "eu:barn", "2.1")
    sell(net, "eu:barn", "ann")
    net.admin.ask("ACL", "DELUSER", user_of("eu:barn"))
    net.admin.ask("ACL", "SETUSER", "owner.ann", "on", ">a-long-enough-password")

    sell(net, "eu:barn", "cy")
    net.cluster.run_interval(down=["eu:barn"])
    assert net.cluster.machine.ledger.known("eu:barn").penalties == 0


def test_a_sale_is_refused_while_the_users_file_has_the_services_login(net: LocalNetwork) -> None:
    file = Path(net.settings.security.users_file)
    without = file.read_text()
    file.write_text(f"{without}{follower_user('barn')}\n")
    net.admin.ask("ACL", "LOAD")
    net.admin.ask("FOLLOWER", "JOIN", "barn", "2.1")
    sell(net, "barn", "ann", "ann")
    with pytest.raises(ClusterError, match="users file"):
        sell(net, "barn", "cy")

    file.write_text(without)
    net.admin.ask("ACL", "LOAD")
    sell(net, "barn", "cy")
    assert net.cluster.machine.ledger.terms.of("barn").owner == "cy"

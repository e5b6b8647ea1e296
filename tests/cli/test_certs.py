"""`super_node.py certs`: what it writes, what it says to type next, and what it never touches."""

from __future__ import annotations

import datetime
import re
import stat
from pathlib import Path

import pytest
import yaml
from cryptography import x509
from cryptography.hazmat.primitives.serialization import pkcs12

import super_node
import super_node.server.assembly  # all commands
from super_node.cli.certs import follower_user
from super_node.commands import Error
from super_node.raft.security.authority import make_ca
from super_node.security.permissions import permitted
from super_node.security.users import Users
from super_node.settings import load_settings
from tests.support.cluster import ROOT

NODES = """
cluster:
  name: test
  nodes: [{id: 4, host: 10.0.0.4, raft_port: 1, client_port: 2, http_port: 3}]
"""


@pytest.fixture
def config(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """Of a cluster that may not start yet: other machines reach it, and nothing protects it."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("SUPER_NODE_CONFIG", "config.yaml")
    Path("config.yaml").write_text(NODES)
    return tmp_path / "config.yaml"


def names(path: Path) -> list[str]:
    certificate = x509.load_pem_x509_certificate(path.read_bytes())
    found = certificate.extensions.get_extension_for_class(x509.SubjectAlternativeName)
    return [str(name.value) for name in found.value]


def certs(capsys: pytest.CaptureFixture[str], *words: str) -> tuple[int, str]:
    code = super_node.main(["certs", *words])
    captured = capsys.readouterr()
    return code, captured.out + captured.err


def test_three_commands_make_everything_and_say_what_to_write(
    config: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    code, told = certs(capsys, "init")
    assert (code, "super_node.py certs node 4" in told) == (0, True)
    code, told = certs(capsys, "node", "4")
    assert code == 0
    config.write_text(NODES + told[told.index("security:") :])
    assert load_settings(config, {}).security.tls.cert == "certs/node-{id}.pem"
    code, told = certs(capsys, "client", "ann")
    assert (code, "\nuser ann on ~* &* +@all\n" in told) == (0, True)
    security = yaml.safe_load(told[told.index("security:") : told.index("With redis-cli")])
    assert security == {"security": {"login": {"user": "ann"}}}

    made = {path.name: stat.S_IMODE(path.stat().st_mode) for path in Path("certs").iterdir()}
    assert {name for name in made if name.endswith(".pem")} == {"ca.pem", "node-4.pem", "client-ann.pem"}
    assert {mode for name, mode in made.items() if not name.endswith(".pem")} == {0o600}
    browsers = pkcs12.load_key_and_certificates(Path("certs/client-ann.p12").read_bytes(), b"ann")
    assert browsers[1] == x509.load_pem_x509_certificate(Path("certs/client-ann.pem").read_bytes())
    assert names(Path("certs/node-4.pem")) == [
        "super-node://test/node/4",
        "10.0.0.4",
        "localhost",
        "127.0.0.1",
    ]
    assert names(Path("certs/client-ann.pem")) == ["super-node://test/client/ann"]


def test_the_users_that_the_docs_show_are_valid(tmp_path: Path) -> None:
    text = (ROOT / "docs/operating/users.md").read_text()
    lines = [f"user {each}" for each in re.findall(r"^\|.*`([\w-]+ on ~.*)` \|$", text, re.MULTILINE)]
    assert len(lines) >= 5
    file = tmp_path / "users.acl"
    file.write_text("\n".join([*lines, follower_user("w-2")]).replace("\\|", "|"))
    users = Users(str(file))
    for user, words, allowed in (
        ("w-1", b"FOLLOWER REPORT w-1 1 x", True),
        ("w-1", b"ONCE s 1 FOLLOWER JOIN w-1 1.0", True),
        ("w-2", b"FOLLOWER REPORT w-1 1 x", False),
        ("treasurer", b"REWARD CLAIM w-1 5 id", True),
        ("treasurer", b"FOLLOWER INFO w-1", True),
        ("treasurer", b"FOLLOWER LEAVE w-1", False),
        ("monitor", b"FOLLOWER LIST", True),
        ("monitor", b"SET a b", False),
        ("app", b"SET app:a b", True),
        ("app", b"SET a b", False),
    ):
        found = users.named(user)
        assert found is not None
        assert isinstance(permitted(found, words.split()), Error) is not allowed, (user, words)


def test_nothing_is_overwritten(config: Path, capsys: pytest.CaptureFixture[str]) -> None:
    for words in (("init",), ("node", "4"), ("client", "ann")):
        assert certs(capsys, *words, "--dir", "mine")[0] == 0
        before = {path: path.read_bytes() for path in Path("mine").iterdir()}
        code, told = certs(capsys, *words, "--dir", "mine")
        assert (code, told.count("\n"), "never overwritten" in told) == (1, 1, True)
        assert {path: path.read_bytes() for path in Path("mine").iterdir()} == before


@pytest.mark.parametrize(
    ("file", "text", "says"),
    [
        ("ca.pem", None, "`super_node.py certs init`"),
        ("ca.key", None, "`super_node.py certs init`"),
        ("ca.pem", "nonsense", "ca.pem contains no usable certificate"),
        ("ca.key", "nonsense", "ca.key contains no usable key"),
    ],
)
def test_a_ca_that_cannot_be_used_is_one_line(
    config: Path, capsys: pytest.CaptureFixture[str], file: str, text: str | None, says: str
) -> None:
    certs(capsys, "init")
    path = Path("certs", file)
    path.unlink()
    if text is not None:
        path.write_text(text)
    code, told = certs(capsys, "node", "4")
    assert (code, told.count("\n"), says in told) == (1, 1, True), told
    assert not Path("certs/node-4.key").exists()


def test_a_ca_that_has_ended_or_has_another_key_signs_nothing(
    config: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    long_ago = datetime.datetime(2001, 1, 1, tzinfo=datetime.UTC)
    make_ca(Path("certs"), "test", now=long_ago)
    assert "certs/ca.pem expired on 2010-12-29" in certs(capsys, "node", "4")[1]
    make_ca(Path("other"), "test")
    Path("other/ca.key").rename("certs/ca.key")
    assert "certs/ca.key is not the key of certs/ca.pem" in certs(capsys, "node", "4")[1]


def test_a_node_that_the_settings_do_not_know_is_refused(
    config: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    certs(capsys, "init")
    code, told = certs(capsys, "node", "5")
    assert (code, "cluster.nodes: has no node with id 5" in told) == (2, True)

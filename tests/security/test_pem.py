"""Certificates and keys, as Windows, editors and mail programs save them."""

from __future__ import annotations

import base64
import ssl
import textwrap
from collections.abc import Callable
from pathlib import Path

import pytest

from super_node.raft.security.authority import make_ca, make_certificate
from super_node.raft.security.certificates import load
from super_node.raft.settings import TlsSettings
from super_node.remote.link import login_options
from super_node.settings import LoginSettings, SecuritySettings
from tests.support.certificates import Authority

SAVED: dict[str, Callable[[str], bytes]] = {
    "Notepad": lambda text: text.replace("\n", "\r\n").encode("utf-8-sig"),
    "CR": lambda text: text.replace("\n", "\r").encode(),
    "no last newline": lambda text: text.strip().encode(),
    "indented": lambda text: textwrap.indent(text, "  ").encode(),
    "empty lines": lambda text: text.replace("\n", " \n\n").encode(),
    "one line": lambda text: text.replace("\n", " ").encode(),
    "stray bytes": lambda text: f"Grüße\n\xa0{text}".encode("cp1252"),
    "DER": lambda text: base64.b64decode("".join(text.splitlines()[1:-1])),
}


@pytest.mark.parametrize("how", SAVED)
def test_nodes_commands_and_the_ca_read_them_all(tmp_path: Path, how: str) -> None:
    authority = Authority(tmp_path)
    before = authority.node(1).current
    authority.client("ann")
    for file in tmp_path.iterdir():
        file.write_bytes(SAVED[how](file.read_text()))
    after = authority.node(1).current
    assert (after.expires, after.peers.get_ca_certs()) == (before.expires, before.peers.get_ca_certs())
    authority.node(2)
    tls = TlsSettings(ca=str(tmp_path / "ca.pem"))
    options = login_options(SecuritySettings(tls=tls, client_tls=True, login=LoginSettings(user="ann")))
    context = ssl.create_default_context(cafile=options["ssl_ca_certs"])
    context.load_cert_chain(options["ssl_certfile"], options["ssl_keyfile"])


@pytest.mark.parametrize("how", [how for how in SAVED if how != "DER"])
def test_both_cas_of_joined_files_count(tmp_path: Path, how: str) -> None:
    authority, ca = Authority(tmp_path), tmp_path / "ca.pem"
    other = make_ca(tmp_path / "other", "other")
    ca.write_bytes(SAVED[how](other.read_text()) + SAVED[how](ca.read_text()))
    assert len(authority.node(1).current.peers.get_ca_certs()) == 2


@pytest.mark.parametrize("mark", ["#", "# ", "// "])
def test_a_ca_that_is_commented_out_is_not_trusted(tmp_path: Path, mark: str) -> None:
    authority, ca = Authority(tmp_path), tmp_path / "ca.pem"
    other = make_ca(tmp_path / "other", "other").read_text()
    ca.write_text(ca.read_text() + mark + other + textwrap.indent(other, mark))
    assert len(authority.node(1).current.peers.get_ca_certs()) == 1


def test_what_cannot_be_read_is_told_with_its_cause(tmp_path: Path) -> None:
    files = Authority(tmp_path).files("node-1", "super-node://test/node/1")
    browsers = make_certificate(tmp_path, "ann", "super-node://test/client/ann", password="ann")
    text = files.ca.read_text()
    for data, cause in (
        (b"", "is empty"),
        ((text + text[:200]).encode(), "truncated"),
        ((text[:200] + "\n" + text).encode(), "truncated"),
        ((text[:100] + text[165:]).encode(), "damaged"),
        (text.replace("-----", "—–").encode(), "-----BEGIN"),
        (text.encode("utf-16"), "UTF-16"),
        (text.encode() + text.encode("utf-16-le"), "UTF-16"),
        ((text + text.replace(" ", "\xa0")).encode(), "damaged"),
        (files.key.read_bytes(), "PRIVATE KEY"),
        (browsers.with_suffix(".p12").read_bytes(), "openssl pkcs12"),
    ):
        files.ca.write_bytes(data)
        with pytest.raises(OSError, match=rf"ca\.pem .*{cause}"):
            load(files)

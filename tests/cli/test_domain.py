"""What `setup --domain` accepts, and what it concludes from the name's addresses."""

from __future__ import annotations

import socket

import pytest

from super_node.cli.setup import domain
from super_node.cli.setup.errors import SetupError
from super_node.server.caddy_site import served_name

NAME = "fleet.example.org"
URL = f"https://{NAME}"


@pytest.mark.parametrize(
    ("typed", "url", "served"),
    [
        (" Fleet.Example.org. ", URL, NAME),
        ("HTTPS://fleet.example.org:443/", URL, NAME),
        ("Straße.example", "https://xn--strae-oqa.example", "xn--strae-oqa.example"),
        (f"{NAME}/Pay/", f"{URL}/Pay", NAME),
        (f"{NAME}:8443", f"{URL}:8443", None),
        ("192.0.2.1", "https://192.0.2.1", None),
        ("[2001:db8::1]", "https://[2001:db8::1]", None),
    ],
)
def test_a_typed_domain_becomes_a_url(typed: str, url: str, served: str | None) -> None:
    assert domain.site_url(typed) == url
    assert served_name(url) == served


@pytest.mark.parametrize(
    "typed",
    ["", "a b.org", "*.a.org", "me@a.org", "http://a.org", "a.org:0", "a.org:x", "a..org", "a.org/?x"],
)
def test_anything_else_is_refused(typed: str) -> None:
    with pytest.raises(ValueError, match=NAME):
        domain.site_url(typed)


@pytest.mark.parametrize(
    ("own", "addresses", "warnings"),
    [
        ("11.0.0.1", ["11.0.0.1"], 0),
        ("11.0.0.1", ["11.0.0.1", "2001:db8::1"], 1),
        ("10.0.0.1", ["11.0.0.1"], 1),
        (None, ["11.0.0.1"], 1),
        ("11.0.0.1", ["11.0.0.2"], None),
        ("10.0.0.1", ["10.0.0.2"], None),
    ],
)
def test_only_a_name_that_clearly_leads_elsewhere_is_an_error(
    monkeypatch: pytest.MonkeyPatch, own: str | None, addresses: list[str], warnings: int | None
) -> None:
    monkeypatch.setattr(domain, "resolve", lambda _: addresses)
    monkeypatch.setattr(domain, "is_own_address", lambda address: address == own)
    monkeypatch.setattr(domain, "source_for", lambda _: own)
    assert domain.check_name(URL, is_served_here=False) == []
    if warnings is None:
        with pytest.raises(SetupError, match=addresses[0]):
            domain.check_name(URL, is_served_here=True)
    else:
        assert len(domain.check_name(URL, is_served_here=True)) == warnings


def test_a_name_must_resolve(monkeypatch: pytest.MonkeyPatch) -> None:
    def resolve(_: str) -> list[str]:
        raise socket.gaierror(socket.EAI_NONAME, "unknown")

    monkeypatch.setattr(domain, "resolve", resolve)
    with pytest.raises(SetupError, match="DNS record"):
        domain.check_name(URL, is_served_here=False)


def test_the_wait_for_a_silent_site_ends() -> None:
    with socket.create_server(("127.0.0.1", 0)) as silent:
        assert "timed out" in str(domain.wait_for_https(f"https://127.0.0.1:{silent.getsockname()[1]}", 0))

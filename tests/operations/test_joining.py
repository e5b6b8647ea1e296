"""The token's text, and the invitations in the ledger."""

from __future__ import annotations

import base64
import zlib
from contextlib import suppress

import pytest
from hypothesis import given
from hypothesis import strategies as st

from super_node.ledger.node_invitations import MAX_INVITATIONS
from super_node.operations.joining import PREFIX, Token, invitation_key, parse_token
from super_node.security.rights import hash_of
from tests.ledger.ledger_driver import Driver

TOKEN = Token(bytes(range(16)), bytes(range(20)), (("10.0.0.1", 7301), ("fd00::2", 7301)), 1_800_000_000)
KEY, MINE, OTHER = hash_of("secret"), hash_of("mine"), hash_of("other")


def test_a_wrapped_token_is_read() -> None:
    text = TOKEN.text()
    assert text.isalnum()
    assert parse_token(f" {text[:70]}\r\n {text[70:].upper()}\n") == TOKEN


def test_every_changed_or_missing_character_is_noticed() -> None:
    text = TOKEN.text()
    for at in range(len(text)):
        others = {"", *"abcdefghijklmnopqrstuvwxyz0123456789=ü"} - {text[at]}
        for altered in (text[:at], *(text[:at] + each + text[at + 1 :] for each in others)):
            with pytest.raises(ValueError, match="altered"):
                parse_token(altered)


@given(st.binary(max_size=80))
def test_any_content_is_a_token_or_refused(content: bytes) -> None:
    packed = b"\x94" + content
    text = PREFIX + base64.b32encode(packed + zlib.crc32(packed).to_bytes(4)).decode().rstrip("=").lower()
    with suppress(ValueError):
        assert parse_token(text).text() == text


def test_a_token_is_void_under_another_cluster_id() -> None:
    assert invitation_key(TOKEN.secret, "old") != invitation_key(TOKEN.secret, "restored")


def test_only_the_first_machine_can_use_and_repeat_an_invitation() -> None:
    book = Driver()
    book.ok("NODE INVITE", KEY, 60, 0)
    assert book.do("~NODEJOIN", KEY, MINE, "Chur", 3) == 4
    book.ok("NODE INVITE", KEY, 600, 0)
    assert "already used" in book.do("~NODEJOIN", KEY, OTHER, "Genf", 3)
    assert book.do("~NODEJOIN", KEY, MINE, "Chur", 4) == 4
    book.at_ms += 60_000
    assert "expired" in book.do("~NODEJOIN", KEY, MINE, "Chur", 4)
    assert book.json("NODE SITES") == {"sites": {"4": "Chur"}}


def test_two_machines_that_join_at_once_get_different_ids() -> None:
    book = Driver()
    for key in (MINE, OTHER):
        book.ok("NODE INVITE", key, 60, 0)
    assert [book.do("~NODEJOIN", key, key, "Chur", 1) for key in (MINE, OTHER)] == [2, 3]


def test_only_an_expired_invitation_makes_room() -> None:
    book = Driver()
    for number in range(MAX_INVITATIONS):
        book.ok("NODE INVITE", hash_of(str(number)), 60 + number, 0)
    assert "wait" in book.do("NODE INVITE", KEY, 60, 0)
    book.at_ms += 60_000
    book.ok("NODE INVITE", KEY, 60, 0)
    assert "unknown" in book.do("~NODEJOIN", hash_of("0"), MINE, "Chur", 1)
    assert book.do("~NODEJOIN", hash_of("1"), MINE, "Chur", 1) == 2

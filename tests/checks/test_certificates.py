"""The fields that probes read from certificates agree with `cryptography`."""

from __future__ import annotations

import re
from pathlib import Path

import certifi
import pytest
from cryptography import x509
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat

from super_node.checks.certificates import chain_link, der_of, public_key
from tests.checks.support import certificate


@pytest.mark.filterwarnings("ignore:Parsed a serial number")
def test_the_public_cas_are_read_correctly() -> None:
    pems = re.findall(rb"-----BEGIN[^#]+", Path(certifi.where()).read_bytes())
    assert len(pems) > 50
    for pem in pems:
        expected = x509.load_pem_x509_certificate(pem)
        link = chain_link(der_of(pem))
        assert link.validity.expires == expected.not_valid_after_utc.timestamp()
        words = [str(part.value).encode().lower().split() for part in expected.subject]
        assert [value.split() for value in link.subject[1::2]] == words
        key = expected.public_key().public_bytes(Encoding.DER, PublicFormat.SubjectPublicKeyInfo)
        assert public_key(der_of(pem)) == key


def test_a_year_after_2049_has_four_digits() -> None:
    pem = certificate("root", "root", 36_500)
    expected = x509.load_pem_x509_certificate(pem).not_valid_after_utc
    assert chain_link(der_of(pem)).validity.expires == expected.timestamp()


def test_a_name_does_not_depend_on_its_string_type() -> None:
    utf_8 = der_of(certificate("shop.test", "root", 9))
    printable = utf_8.replace(b"\x0c\x04root", b"\x13\x04root")
    assert printable != utf_8
    assert chain_link(printable).issuer == chain_link(der_of(certificate("root", "other", 9))).subject


def test_a_name_does_not_depend_on_case_and_spacing() -> None:
    leaf = chain_link(der_of(certificate("shop.test", "issuing ca", 9)))
    assert leaf.issuer == chain_link(der_of(certificate("Issuing  CA", "root", 9))).subject


def test_a_truncated_certificate_has_no_key() -> None:
    der = der_of(certificate("shop.test", "root", 9))
    assert {public_key(der[:size]) for size in range(len(der))} == {b""}

"""The fields that a node reads from its certificates, compared with what `cryptography` reads."""

from __future__ import annotations

import ssl
from contextlib import suppress
from datetime import UTC, datetime
from pathlib import Path

import pytest

from super_node.raft.security.authority import make_ca, make_certificate
from super_node.raft.security.certificate_fields import parse_certificate
from super_node.raft.security.pem import UnfitFileError, first_in_der, read_certificates, read_fields

URI = "super-node://test/node/1"
HOSTS = ["node.example.org", "192.0.2.1", "2001:db8::1"]


@pytest.fixture
def certificate(tmp_path: Path) -> Path:
    make_ca(tmp_path, "test")
    return make_certificate(tmp_path, "node-1", URI, HOSTS)


@pytest.mark.parametrize("year", [1950, 1999, 2049, 2050])
def test_dates_in_both_encodings(tmp_path: Path, year: int) -> None:
    file = make_ca(tmp_path, "test", datetime(year, 6, 1, tzinfo=UTC))
    (expected,) = read_certificates(file)
    assert read_fields(file) == [(expected.not_valid_before_utc, expected.not_valid_after_utc, [])]


def test_names_match_only_exactly(certificate: Path) -> None:
    (fields,) = read_fields(certificate)
    assert fields.uris == [URI]
    assert all(map(fields.has_host, [*HOSTS, "2001:db8:0::1"]))
    assert not any(map(fields.has_host, ["example.org", "192.0.2.2", URI]))


def test_a_key_in_the_same_file_is_skipped(certificate: Path) -> None:
    expected = read_fields(certificate)
    certificate.write_text(certificate.with_suffix(".key").read_text() + certificate.read_text())
    assert read_fields(certificate) == expected


def test_a_truncated_certificate_is_refused(certificate: Path) -> None:
    certificate.write_text(ssl.DER_cert_to_PEM_cert(first_in_der(certificate)[:-1]))
    with pytest.raises(UnfitFileError, match=certificate.name):
        read_fields(certificate)


def test_openssl_finds_damage_outside_the_fields(certificate: Path) -> None:
    damaged = first_in_der(certificate).replace(b"\x06node-1", b"\x07node-1")  # the length of the subject
    certificate.write_text(ssl.DER_cert_to_PEM_cert(damaged))
    with pytest.raises(UnfitFileError, match=certificate.name):
        first_in_der(certificate)


def test_a_damaged_byte_raises_only_value_error(certificate: Path) -> None:
    der = first_in_der(certificate)
    for position in range(len(der)):
        damaged = bytearray(der)
        damaged[position] ^= 0x81
        with suppress(ValueError):
            parse_certificate(bytes(damaged))

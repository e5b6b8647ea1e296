"""The warnings of `fleet apply` about addresses. Nothing here uses the system's resolver, or dials."""

from __future__ import annotations

import socket
import threading

import pytest

from super_node.ledger.measurement.check_types import Check
from super_node.operations.fleet.undialable import THREADS, address_warnings

ADDRESSES = {
    "allowed.example": ["10.1.0.1"],
    "mixed.example": ["10.2.0.1", "10.1.0.2"],
    "xn--mller-kva.example": ["10.2.0.2"],
}


def resolve(host: str) -> list[str]:
    if host not in ADDRESSES:
        raise socket.gaierror(socket.EAI_AGAIN if host == "flaky.example" else socket.EAI_NONAME, "")
    return ADDRESSES[host]


def warnings(*hosts: str) -> list[str]:
    checks = {f"s{number}": Check(f"http://{host}/?key=s3cret") for number, host in enumerate(hosts)}
    return address_warnings(checks, ["public", "10.1.0.0/16"], resolve, limit_s=60)


def test_one_allowed_address_is_enough() -> None:
    assert warnings("10.1.2.3", "allowed.example", "MIXED.example") == []


def test_forbidden_addresses_are_named_with_their_services_and_the_setting() -> None:
    (warning,) = warnings("allowed.example", "müller.example", "[::ffff:10.3.0.1]", "127.0.0.1")
    assert "3 services ('s1', 's2', 's3')" in warning and "10.2.0.2, 10.3.0.1, 127.0.0.1" in warning
    assert "checks.networks" in warning and "s3cret" not in warning


def test_an_unknown_name_differs_from_a_failed_lookup() -> None:
    unknown, unchecked = warnings("typo.example", "flaky.example")
    assert "'s0'" in unknown and "typo.example" in unknown
    assert "'s1'" in unchecked and "not verified" in unchecked


def test_a_resolver_that_hangs_leaves_names_unverified_but_not_literal_addresses() -> None:
    released, asked = threading.Event(), []

    def hang(host: str) -> list[str]:
        asked.append(host)
        released.wait(60)
        return []

    checks = {f"s{number}": Check(f"http://h{number}.example/") for number in range(2000)}
    try:
        found = address_warnings(checks | {"last": Check("tcp://10.0.0.1:1")}, ["public"], hang, limit_s=0.01)
    finally:
        released.set()
    forbidden, unchecked = found
    assert "'last'" in forbidden and "2,000 services" in unchecked and len(unchecked) < 300
    assert len(asked) <= THREADS


def test_checks_that_this_machine_could_not_run_are_named(monkeypatch: pytest.MonkeyPatch) -> None:
    def refuse(*_: object) -> None:
        raise PermissionError

    monkeypatch.setattr(socket, "socket", refuse)
    page = Check("http://127.0.0.1/")
    checks = {"a": page, "b": Check("http://[::1]/", also=(page,)), "c": Check("icmp://127.0.0.1")}
    ipv6, ping = address_warnings(checks, ["127.0.0.1", "::1"], resolve)
    assert "'b'" in ipv6 and "IPv6" in ipv6 and "'c'" in ping and "ping" in ping


def test_a_padded_or_incomplete_address_is_shown_as_the_nodes_read_it() -> None:
    warning = warnings("010.001.000.010", "10.1.5")[-1]
    assert "as 10.1.0.10" in warning and "as 10.1.0.5" in warning

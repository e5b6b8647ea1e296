"""What `fleet apply` finds about addresses. Nothing here uses the system's resolver, or dials."""

from __future__ import annotations

import socket
import threading

import pytest

from super_node.ledger.measurement.check_types import Check
from super_node.operations.fleet.undialable import THREADS, AddressProblems, address_problems

ADDRESSES = {
    "allowed.example": ["10.1.0.1"],
    "mixed.example": ["10.2.0.1", "10.1.0.2"],
    "xn--mller-kva.example": ["10.2.0.2"],
}


def resolve(host: str) -> list[str]:
    if host not in ADDRESSES:
        raise socket.gaierror(socket.EAI_AGAIN if host == "flaky.example" else socket.EAI_NONAME, "")
    return ADDRESSES[host]


def problems(*hosts: str) -> AddressProblems:
    checks = {f"s{number}": Check(f"http://{host}/?key=s3cret") for number, host in enumerate(hosts)}
    return address_problems(checks, ["public", "10.1.0.0/16"], resolve, limit_s=60)


def test_one_allowed_address_is_enough() -> None:
    assert problems("10.1.2.3", "010.001.000.010", "allowed.example", "MIXED.example") == ({}, [])


def test_a_forbidden_address_is_refused_with_the_setting() -> None:
    refusals = problems("allowed.example", "müller.example", "[::ffff:10.3.0.1]").refusals
    assert [*refusals] == ["s1", "s2"]
    assert "checks.networks does not allow 10.2.0.2" in str(refusals) and "s3cret" not in str(refusals)


def test_an_unknown_name_differs_from_a_failed_lookup() -> None:
    refusals, (unknown,) = problems("typo.example", "flaky.example")
    assert not refusals and "'s0'" in unknown and "'s1'" not in unknown


def test_a_resolver_that_hangs_leaves_names_unverified_but_not_literal_addresses() -> None:
    released, asked = threading.Event(), []

    def hang(host: str) -> list[str]:
        asked.append(host)
        released.wait(60)
        return []

    checks = {f"s{number}": Check(f"http://h{number}.example/") for number in range(2000)}
    try:
        found = address_problems(checks | {"last": Check("tcp://10.0.0.1:1")}, ["public"], hang, limit_s=0.01)
    finally:
        released.set()
    assert [*found.refusals] == ["last"]
    assert len(asked) <= THREADS


def test_checks_that_this_machine_could_not_run_are_named(monkeypatch: pytest.MonkeyPatch) -> None:
    def refuse(*_: object) -> None:
        raise PermissionError

    monkeypatch.setattr(socket, "socket", refuse)
    page = Check("http://127.0.0.1/")
    checks = {"a": page, "b": Check("http://[::1]/", also=(page,)), "c": Check("icmp://127.0.0.1")}
    ipv6, ping = address_problems(checks, ["127.0.0.1", "::1"], resolve).warnings
    assert "'b'" in ipv6 and "IPv6" in ipv6 and "'c'" in ping and "ping" in ping


def test_an_incomplete_address_and_an_invalid_name_are_refused() -> None:
    assert [*problems("10.1.5", "\u2026.example").refusals] == ["s0", "s1"]

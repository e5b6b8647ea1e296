"""DNS probes against dnsmasq, and pings against the kernel of a network namespace."""

from __future__ import annotations

import json
import socket
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import dns.message
import dns.rrset
import pytest

from super_node.ledger.measurement.findings import Fault, FindingCode
from tests.checks.support import parsed, results, saw, seen
from tests.support import servers

PASSED, NO_TEXT = (FindingCode.PASSED, 0), (FindingCode.UNMET, Fault.NO_TEXT)


@pytest.mark.needs_tool("dnsmasq")
def test_a_name_server_must_have_the_record() -> None:
    records = [
        *("--local=/test/", "--host-record=hub.test,xn--bcher-kva.test,10.0.0.12,fd00::1"),
        "--mx-host=mesh.test,mail.test",
        *(f"--txt-record=big.test,{'x' * 250}sp,lit{n}" for n in range(8)),  # too large for UDP
    ]
    expected = {
        "hub.test": PASSED,
        "Bücher.test.?type=a TEXT 10.0.0.12": PASSED,
        "hub.test TEXT 10.0.0.1": NO_TEXT,
        "hub.test?type=AAAA TEXT FD00:0::1": PASSED,
        "mesh.test?type=MX TEXT Mail.test": PASSED,
        "big.test?type=TXT TEXT split0 TEXT split7": PASSED,
        "hub.test?type=MX": (FindingCode.DNS_ERROR, 0),
        "gone.test": (FindingCode.DNS_ERROR, 3),
        "other.example": (FindingCode.DNS_ERROR, 5),
    }
    with servers.dnsmasq(*records) as port:
        found = results(*(parsed(f"dns://ns.test:{port}/{each}") for each in expected))
    assert dict(zip(expected, (each.for_finding() for each in found), strict=True)) == expected
    assert saw(f"dns://127.0.0.1:{port}/hub.test") == ["refused"]


def answer(query: bytes) -> bytes:
    reply = dns.message.make_response(dns.message.from_wire(query))
    reply.answer.append(dns.rrset.from_text("a.test.", 1, "IN", "A", "10.0.0.1"))
    return reply.to_wire()


def alias(query: bytes, *, is_dangling: bool) -> bytes:
    reply = dns.message.make_response(dns.message.from_wire(query))
    reply.answer.append(dns.rrset.from_text("a.test.", 1, "IN", "CNAME", "b.example."))
    if is_dangling:
        reply.authority.append(dns.rrset.from_text("example.", 1, "IN", "SOA", ". . 1 1 1 1 1"))
    return reply.to_wire()


def format_error(query: bytes) -> list[bytes]:
    return [query[:2] + b"\x81\x01" + bytes(8)]


def without_edns(query: bytes) -> list[bytes]:
    return format_error(query) if dns.message.from_wire(query).edns >= 0 else [answer(query)]


# The datagrams that a server sends for each query in turn.
SCRIPTS = {
    "a lost packet": ([lambda _: [], lambda query: [answer(query)]], PASSED),
    "a stray first": ([lambda query: [b"\xff\xff" + answer(query)[2:], b"", answer(query)]], PASSED),
    "an echo": ([lambda query: [query]], (FindingCode.GARBLED, Fault.DNS)),
    "another question": (
        [lambda query: [answer(query).replace(b"test", b"best")]],
        (FindingCode.GARBLED, Fault.DNS),
    ),
    "half a reply": ([lambda query: [answer(query)[:20]]], (FindingCode.GARBLED, Fault.DNS)),
    "an alias into another zone": ([lambda query: [alias(query, is_dangling=False)]], PASSED),
    "an alias without the record": (
        [lambda query: [alias(query, is_dangling=True)]],
        (FindingCode.DNS_ERROR, 0),
    ),
    "no EDNS": ([without_edns] * 2, PASSED),
    "only format errors": ([format_error] * 2, (FindingCode.DNS_ERROR, 1)),
    "silence": ([], (FindingCode.NO_REPLY, 0)),
}


@pytest.mark.slow
@pytest.mark.parametrize("name", SCRIPTS)
def test_only_a_valid_reply_counts_and_a_lost_packet_does_not(name: str) -> None:
    script, expected = SCRIPTS[name]

    def serve() -> None:
        for replies in script:
            query, client = server.recvfrom(2000)
            for each in replies(query):
                server.sendto(each, client)

    with socket.socket(type=socket.SOCK_DGRAM) as server, ThreadPoolExecutor() as threads:
        server.bind(("127.0.0.1", 0))
        server.settimeout(30)
        threads.submit(serve)
        check = parsed(f"dns://127.0.0.1:{server.getsockname()[1]}/a.test")
        assert seen(check, wait_s=8 if script else 0.2) == expected


PINGS = """
import json, pathlib, subprocess
from tests.checks.support import parsed, results

def ping(host, wait_s=20):
    options = {"networks": ("127.0.0.1", "::1"), "resolve": lambda _: ["127.0.0.1", "::1"]}
    (result,) = results(parsed(f"icmp://{host}"), wait_s=wait_s, **options)
    print(json.dumps([result.saw.name, result.note]))

subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
ping("127.0.0.1")
pathlib.Path("/proc/sys/net/ipv4/ping_group_range").write_text("0 0")
ping("127.0.0.1"), ping("[::1]")
pathlib.Path("/proc/sys/net/ipv4/icmp_echo_ignore_all").write_text("1")
ping("127.0.0.1", 0.3), ping("both.test")
"""


@pytest.mark.slow
@pytest.mark.needs_tool("ip")
def test_a_node_abstains_until_its_group_may_ping() -> None:
    words = ["unshare", "--map-root-user", "--net", sys.executable, "-c", PINGS]
    lines = subprocess.check_output(words, cwd=Path(__file__).parents[2], timeout=100).splitlines()
    codes, notes = zip(*map(json.loads, lines), strict=True)
    assert codes == ("UNUSABLE", "PASSED", "PASSED", "NO_REPLY", "PASSED")
    assert "sysctl -w net.ipv4.ping_group_range" in notes[0]

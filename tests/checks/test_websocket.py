"""WebSocket probes against the library websockets, also behind nginx."""

from __future__ import annotations

import asyncio
import json
import socket
import time
from pathlib import Path
from queue import SimpleQueue

import pytest
from websockets.sync.server import ServerConnection

from super_node.checks import websocket
from super_node.checks.content import Conditions
from super_node.ledger.measurement.findings import Fault, FindingCode
from super_node.raft.security.certificates import Files
from tests.checks.support import parsed, results, saw, seen
from tests.support import servers
from tests.support.services import service

RESULTS = {"chain": "Polkadot", "health": {"peers": 12, "isSyncing": False}, "id": "0x1", "height": "0x1b4"}
CALLS = " ".join(f"SEND '{json.dumps({'id': n, 'method': name})}'" for n, name in enumerate(RESULTS, 1))


def rpc(connection: ServerConnection) -> None:
    """Greet, require a pong, and reply in reverse order and in fragments, of which the last is empty."""
    connection.send("welcome")
    assert connection.ping().wait(30)
    for call in reversed([json.loads(connection.recv()) for _ in RESULTS]):
        reply = json.dumps({"id": call["id"], "result": RESULTS[call["method"]]})
        connection.send([reply[:5], reply[5:]])


@pytest.mark.parametrize("scheme", ["ws", "wss"])
def test_each_condition_must_be_met_by_some_reply(scheme: str, tls: Files) -> None:
    good = "TEXT welcome TEXT peers JSON result == Polkadot JSON result.peers >= 5"
    with servers.websockets(rpc, tls if scheme == "wss" else None) as port:
        check = f"{scheme}://localhost:{port}/ {CALLS} {good}"
        (result,) = results(parsed(f"{check} FRESH $[?@.id==3].result 5"), ca=tls.ca)
        assert (result.saw, result.value) == (FindingCode.PASSED, 1)
        bad = "TEXT Kusama", "JSON result.isSyncing == true", "JSON $[?@.id==4].result == 1", "AGE result 60s"
        codes = "no_text", "wrong_json", "wrong_json", "stale"
        assert saw(*(f"{check} {each}" for each in bad), ca=tls.ca) == [
            f"{code} {each}" for code, each in zip(codes, bad, strict=True)
        ]


def test_the_upgrade_alone_passes_and_carries_the_secrets_and_ends_with_a_normal_closure() -> None:
    ended = SimpleQueue()
    with servers.websockets(lambda it: ended.put((list(it), it))) as port:
        assert saw(f"ws://ann:pw@rpc.test:{port}/a?b HEADER X-Key 7") == ["passed"]
        messages, connection = ended.get(timeout=30)
    request = connection.request
    assert (messages, connection.close_code, request.path) == ([], 1000, "/a?b")
    assert not {"expect", "transfer-encoding", "content-length"} & set(request.headers)
    assert (request.headers["X-Key"], request.headers["Authorization"]) == ("7", "Basic YW5uOnB3")


def flood(message: bytes | None):
    def send(connection: ServerConnection) -> None:
        while True:
            connection.ping() if message is None else connection.send(message)

    return send


BEHAVIORS = {
    "binary": (lambda it: it.send(b"\xffready"), (FindingCode.PASSED, 0)),
    "large": (lambda it: it.send("." * 900_000 + "ready"), (FindingCode.PASSED, 0)),
    "closes": (lambda _: None, (FindingCode.GARBLED, Fault.NO_MESSAGE)),
    "invalid frame": (lambda it: it.socket.sendall(b"\xff\x00"), (FindingCode.GARBLED, Fault.WEBSOCKET)),
    "too large": (flood(b"." * 2_000_000), (FindingCode.UNMET, Fault.TOO_LARGE)),
    "empty messages": (flood(b""), (FindingCode.UNMET, Fault.TOO_LARGE)),
    "pings": (flood(None), (FindingCode.UNMET, Fault.TOO_LARGE)),
}


@pytest.mark.parametrize("name", BEHAVIORS)
def test_whatever_a_service_sends_has_a_result(name: str) -> None:
    handler, expected = BEHAVIORS[name]
    with servers.websockets(handler) as port:
        assert seen(parsed(f"ws://localhost:{port} TEXT ready")) == expected


AFTER_THE_UPGRADE = {
    "dead backend": (lambda it: it.close(1011), "garbled"),
    "an apology first": (lambda it: (it.send("sorry"), it.close(1013)), "garbled"),
    "hangs up": (lambda it: it.socket.shutdown(socket.SHUT_RDWR), "garbled"),
    "one message": (lambda it: (it.send("ok"), it.socket.shutdown(socket.SHUT_RDWR)), "passed"),
    "normal closure": (lambda it: it.close(), "passed"),
    "requires a login": (lambda it: it.close(1008), "passed"),
    "a large feed": (flood(b"." * 2_000_000), "passed"),
}


@pytest.mark.parametrize("name", AFTER_THE_UPGRADE)
def test_without_options_only_a_broken_server_fails(name: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(websocket, "LISTEN_S", 20)
    handler, expected = AFTER_THE_UPGRADE[name]
    with servers.websockets(handler) as port:
        assert saw(f"ws://localhost:{port}") == [expected]


def test_a_json_rpc_error_fails_unless_the_check_causes_or_expects_it() -> None:
    def refuse(connection: ServerConnection) -> None:
        connection.send(json.dumps({"jsonrpc": "2.0", "error": {"code": int(connection.recv())}}))

    with servers.websockets(refuse) as port:
        checks = [f"ws://localhost:{port} SEND {each}" for each in ("-32603", "-32601", "-32603 TEXT error")]
        assert saw(*checks) == ["garbled", "passed", "passed"]


@pytest.mark.slow
def test_at_the_timeout_the_result_is_the_unmet_condition_or_else_the_silence() -> None:
    with servers.websockets(lambda it: [it.send(each) for each in it if each != "quiet"]) as port:
        url = f"ws://localhost:{port}"
        assert saw(f"{url} SEND quiet", f"{url} SEND a TEXT b", wait_s=3) == ["stalled", "no_text TEXT b"]


def test_the_time_is_that_of_the_reply() -> None:
    with servers.websockets(lambda it: (it.recv(), time.sleep(0.3), it.send("late"), it.recv())) as port:
        assert results(parsed(f"ws://localhost:{port} SEND a"))[0].service_s > 0.2


def test_a_web_page_is_no_websocket() -> None:
    with service() as page, service(b"SSH-2.0\r\n\r\n") as other:
        assert seen(parsed(page.url("ws"))) == (FindingCode.NO_UPGRADE, 200)
        assert seen(parsed(other.url("ws"))) == (FindingCode.GARBLED, Fault.WEBSOCKET)
        assert seen(parsed(page.url("wss"))) == (FindingCode.GARBLED, Fault.TLS)


@pytest.mark.parametrize(
    ("answer", "fault"),
    [
        (b"HTTP/1.1 101 X\r\nUpgrade: h2c\r\n\r\n", Fault.WEBSOCKET),
        (b"HTTP/1.1 101 X\r\nUpgrade: websocket\r\nSec-WebSocket-Accept: abc=\r\n\r\n", Fault.WEBSOCKET),
        (b"", Fault.NO_RESPONSE),
    ],
)
def test_an_upgrade_that_clients_reject_fails(answer: bytes, fault: Fault) -> None:
    with service(answer) as broken:
        assert seen(parsed(broken.url("ws"))) == (FindingCode.GARBLED, fault)


def test_the_headers_of_a_curl_command_can_stay_in_a_check() -> None:
    headers = f"HEADER Connection Upgrade HEADER Upgrade websocket HEADER sec-websocket-key {'A' * 22}=="
    with servers.websockets(list) as port:
        assert saw(f"ws://localhost:{port} {headers}") == ["passed"]


def test_other_probes_run_between_many_small_replies(monkeypatch: pytest.MonkeyPatch) -> None:
    in_iteration, counts, apply = [], [], Conditions.apply

    def counting(*arguments: object, **options: object) -> None:
        in_iteration.append(asyncio.get_running_loop().call_soon(in_iteration.clear))
        counts.append(len(in_iteration))
        apply(*arguments, **options)

    monkeypatch.setattr(Conditions, "apply", counting)
    with servers.websockets(lambda it: it.socket.sendall(b"\x81\x01a" * 999 + b"\x81\x01b")) as port:
        assert saw(f"ws://localhost:{port} TEXT b") == ["passed"]
    assert len(counts) == 1000 and max(counts) <= 100


@pytest.mark.needs_tool("nginx")
def test_behind_a_proxy_that_also_offers_http_2(tls: Files, tmp_path: Path) -> None:
    with servers.websockets(rpc) as behind:
        site = f"""listen ADDRESS ssl http2; ssl_certificate {tls.cert}; ssl_certificate_key {tls.key};
            location /down {{ return 502; }}
            location / {{ proxy_pass http://127.0.0.1:{behind}; proxy_http_version 1.1;
                proxy_set_header Upgrade $http_upgrade; proxy_set_header Connection upgrade; }}"""
        with servers.nginx(tmp_path, site) as port:
            assert saw(f"wss://localhost:{port} {CALLS} TEXT Polkadot", ca=tls.ca) == ["passed"]
            assert seen(parsed(f"wss://localhost:{port}/down"), ca=tls.ca) == (FindingCode.NO_UPGRADE, 502)

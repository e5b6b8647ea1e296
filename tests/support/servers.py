"""Servers that this project did not write, on loopback. Each context manager yields its port."""

from __future__ import annotations

import socket
import ssl
import subprocess
import threading
from collections.abc import Callable, Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any

from super_node.raft.security.certificates import Files
from tests.support.ports import free_port
from tests.support.waiting import eventually


def server_context(tls: Files | None) -> ssl.SSLContext | None:
    if tls is None:
        return None
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(tls.cert, tls.key)
    return context


@contextmanager
def websockets(
    handler: Callable[[Any], object], tls: Files | None = None, port: int = 0, **options: Any
) -> Iterator[int]:
    from websockets.exceptions import ConnectionClosed
    from websockets.sync.server import serve

    def handle(connection: Any) -> None:
        with suppress(ConnectionClosed):
            handler(connection)

    with serve(handle, "127.0.0.1", port, ssl=server_context(tls), **options) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        yield server.socket.getsockname()[1]


@contextmanager
def grpcio(
    serving: Mapping[str, bool] = {},
    methods: Mapping[str, Callable[[bytes, Any], bytes]] = {},
    tls: Files | None = None,
    port: int = 0,
) -> Iterator[int]:
    """serving: for the health service, which is absent without any. methods: by `service/method`."""
    import grpc
    from grpc_health.v1 import health, health_pb2_grpc

    server, servicer = grpc.server(ThreadPoolExecutor(4)), health.HealthServicer()
    for name, is_serving in serving.items():
        servicer.set(name, "SERVING" if is_serving else "NOT_SERVING")
    if serving:
        health_pb2_grpc.add_HealthServicer_to_server(servicer, server)
    for name, function in methods.items():
        service, method = name.split("/")
        handlers = {method: grpc.unary_unary_rpc_method_handler(function)}
        server.add_generic_rpc_handlers([grpc.method_handlers_generic_handler(service, handlers)])
    if tls is None:
        port = server.add_insecure_port(f"127.0.0.1:{port}")
    else:
        credentials = grpc.ssl_server_credentials([(tls.key.read_bytes(), tls.cert.read_bytes())])
        port = server.add_secure_port(f"127.0.0.1:{port}", credentials)
    server.start()
    try:
        yield port
    finally:
        server.stop(0).wait()


@contextmanager
def aiosmtpd(tls: Files | None) -> Iterator[int]:
    from aiosmtpd.controller import Controller

    options = {"server_hostname": "mail.test", "ready_timeout": 60, "tls_context": server_context(tls)}
    controller = Controller(object(), "127.0.0.1", free_port(), **options)
    controller.start()
    try:
        yield controller.port
    finally:
        controller.stop()


@contextmanager
def dnsmasq(*options: str, port: int = 0) -> Iterator[int]:
    """It knows only what the options say, and forwards no query."""
    port = port or free_port()
    words = (
        "dnsmasq --no-daemon --conf-file= --no-resolv --no-hosts --bind-interfaces --listen-address=127.0.0.1"
    )
    with _listening([*words.split(), f"--port={port}", *options], port):
        yield port


@contextmanager
def nginx(directory: Path, server: str) -> Iterator[int]:
    """server: the directives of one server, with ADDRESS in its `listen`."""
    port = free_port()
    server = server.replace("ADDRESS", f"127.0.0.1:{port}")
    with _listening(nginx_command(directory, f"server {{ {server} }}"), port):
        yield port


def nginx_command(directory: Path, http: str) -> list[str]:
    """Return the command that runs nginx with these directives in its `http` block."""
    paths = "".join(f"{each}_temp_path tmp;" for each in ("client_body", "proxy", "fastcgi", "uwsgi", "scgi"))
    (directory / "nginx.conf").write_text(
        f"daemon off; master_process off; pid pid; events {{}} http {{ access_log off; {paths} {http} }}"
    )
    return ["nginx", "-p", str(directory), "-c", "nginx.conf", "-e", "stderr"]


@contextmanager
def _listening(command: list[str], port: int) -> Iterator[None]:
    with subprocess.Popen(command) as process:
        try:
            eventually(lambda: socket.create_connection(("127.0.0.1", port)).close() or True, command[0])
            yield
        finally:
            process.kill()

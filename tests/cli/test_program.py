"""super_node.py from outside: exit codes, one line on standard error, logs, signals."""

from __future__ import annotations

import io
import json
import logging
import os
import signal
import socket
import subprocess
import sys
import threading
from collections.abc import Iterator
from pathlib import Path
from queue import SimpleQueue

import pytest
import redis

import super_node
from super_node.cli.main import build_parser
from super_node.cli.node import supervise
from super_node.cli.process import JsonFormatter, NodeSignals, configure_logging
from super_node.raft.storage.errors import FormatVersionError
from super_node.raft.version import VERSION, OtherReleaseError
from tests.support.cluster import ROOT, Cluster
from tests.support.waiting import eventually


@pytest.mark.parametrize(
    ("config", "uri", "told"),
    [
        (
            "raft: {ping_interval_ms: soon}",
            None,
            "config.yaml: raft.ping_interval_ms: must be a whole number",
        ),
        (
            "",
            "mongodb://joe:hunter2@host:port",
            "environment variable SUPER_NODE_DATABASE__URI: database.uri: not a valid MongoDB URI",
        ),
        (
            "database: {uri: 'mongodb://joe:hunter2@host/?tls=true&tlsCAFile=users.acl'}",
            None,
            "config.yaml: database.uri: a file of a tls option cannot be used: no certificate",
        ),
        ("database: {uri: 'mongodb://host/?w=00'}", None, "config.yaml: database.uri: w=0 "),
        ("database: {uri: 'mongodb://joe@host/'}", None, "config.yaml: database.uri: A password is required"),
        (
            "{storage: {data_dir: old}, security: {insecure: true, users_file: users.acl}}",
            None,
            "config.yaml: security.users_file: FOLDER/users.acl:2: ",
        ),
        (
            "{cluster: {listen: 192.0.2.1}, security: {insecure: true}}",
            None,
            "config.yaml: cluster.listen: must be an address of this machine, got 192.0.2.1:7101",
        ),
    ],
)
def test_settings_that_cannot_be_used_are_named_without_secrets_and_exit_2(
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
    config: str,
    uri: str | None,
    told: str,
) -> None:
    (tmp_path / "config.yaml").write_text(config)
    (tmp_path / "users.acl").write_text("user default off\nuser ann on hunter2\n")
    (tmp_path / "old" / "node-1").mkdir(parents=True)  # only a node that is new tries its ports
    monkeypatch.chdir(tmp_path)
    if uri:
        monkeypatch.setenv("SUPER_NODE_DATABASE__URI", uri)
    code = super_node.main(["--id", "1"])
    out, errors = capsys.readouterr()
    assert (code, out) == (2, "")
    assert errors.splitlines()[-1].replace(str(tmp_path), "FOLDER").startswith(f"super_node.py: {told}")
    assert "hunter2" not in errors


@pytest.mark.parametrize("arguments", [("--id", "1"), ("status",), ("demo",), ("verify", "data")])
def test_without_the_packages_one_line_says_how_to_get_them(arguments: tuple[str, ...]) -> None:
    command = [sys.executable, "-S", "-E", "super_node.py", *arguments]  # -S: without site-packages
    result = subprocess.run(command, capture_output=True, text=True, timeout=60, cwd=ROOT)
    assert (result.returncode, result.stdout, result.stderr.count("\n")) == (2, "", 1), result.stderr
    assert "is missing" in result.stderr and "make setup" in result.stderr


def test_who_reads_only_the_beginning_of_the_output_sees_no_traceback() -> None:
    reading, writing = os.pipe()
    os.close(reading)
    command = [sys.executable, "super_node.py", "--version"]
    result = subprocess.run(command, stdout=writing, stderr=subprocess.PIPE, timeout=60, cwd=ROOT)
    os.close(writing)
    assert (result.returncode, result.stderr) == (1, b"")


@pytest.mark.parametrize("missing", ["settings", "jsno"])
def test_a_missing_module_that_no_package_brings_is_not_hidden(
    missing: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    def fail(_options: object) -> int:
        raise ModuleNotFoundError(name=missing)

    monkeypatch.setattr("super_node.cli.main._run", fail)
    with pytest.raises(ModuleNotFoundError):
        super_node.main(["status"])


@pytest.mark.process
def test_a_node_listens_where_it_is_told_and_gives_out_its_host(tmp_path: Path) -> None:
    cluster = Cluster(tmp_path, 1, cluster={"listen": "127.0.0.2"})
    port, http_port = cluster.client_ports[1], cluster.addresses[1]["http_port"]
    cluster.start()
    try:
        with redis.Redis("127.0.0.2", port, decode_responses=True) as client:
            eventually(client.ping, "an answer at the address to listen on")
            eventually(lambda: client.execute_command("RAFT", "LEADER"), "a leader")
            assert "127.0.0.1" in str(client.execute_command("RAFT", "MEMBERS"))
        socket.create_connection(("127.0.0.2", http_port), 5).close()
        with pytest.raises(ConnectionRefusedError):
            socket.create_connection(("127.0.0.1", port), 5)
    finally:
        cluster.stop()


def main(capsys: pytest.CaptureFixture[str], *arguments: str) -> tuple[int, str]:
    try:
        code = super_node.main(arguments)
    except SystemExit as left:
        code = left.code if isinstance(left.code, int) else 1
    captured = capsys.readouterr()
    return code, captured.out + captured.err


SHIPPED = ("--config", str(ROOT / "config.yaml"))


@pytest.mark.parametrize(
    ("arguments", "words"),
    [
        (("--id", "9", *SHIPPED), "cluster.nodes: has no node with id 9; its ids are 1, 2, 3"),
        (("--id", "1", "--config", "/nope.yaml"), "/nope.yaml: there is no such file"),
        (("--config", "/nope.yaml", "status"), "/nope.yaml: there is no such file"),
        ((), "--id N"),
        (("--id", "x"), "--id"),
        (("--id", "1", "status"), "cannot be used with status"),
        (("dance",), "dance"),
        (("status", "--dance"), "--dance"),
        (("follower", "--id", "a"), "--connect"),
        (("follower", "--connect", "h:1"), "--id"),
        (("follower", "--id", "a", "--connect", "h"), "HOST:PORT"),
        (("follower", "--id", "a", "--connect", "h:99999"), "HOST:PORT"),
        (("demo", "--nodes", "0"), "from 1 to 50"),
        (("demo", "--followers", "-1"), "from 0 to 5000"),
        (("backup",), "FILE"),
        (("restore",), "FILE"),
    ],
)
def test_wrong_arguments_are_exit_2(
    capsys: pytest.CaptureFixture[str], arguments: tuple[str, ...], words: str
) -> None:
    code, output = main(capsys, *arguments)
    assert code == 2
    assert words in output


def test_a_variable_names_the_settings_file(
    capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("SUPER_NODE_CONFIG", "/variable.yaml")
    for arguments in (["--id", "1"], ["status"], ["backup", "file"], ["restore", "file"], ["demo"]):
        code, output = main(capsys, *arguments)
        assert (code, "/variable.yaml: there is no such file" in output) == (2, True)
    code, output = main(capsys, "status", "--config", "/option.yaml")
    assert (code, "/option.yaml: there is no such file" in output) == (2, True)


def test_help_names_the_commands(capsys: pytest.CaptureFixture[str]) -> None:
    code, output = main(capsys, "--help")
    assert code == 0
    assert all(word in output for word in ("--id", "--config", "demo", "follower", "status"))

    usage, purpose, *_ = output.split("\n\n")
    assert "--id N" in usage.splitlines()[0]
    assert "Raft" in purpose.splitlines()[0]


def test_the_version_tells_whether_it_is_compiled(capsys: pytest.CaptureFixture[str]) -> None:
    told = f"super-node {VERSION}, not compiled: a checkout runs from its sources\n"
    assert main(capsys, "--version") == (0, told)


def test_addresses_with_ipv6() -> None:
    options = build_parser(["follower"]).parse_args(["follower", "--id", "a", "--connect", "h:1,[::1]:2"])
    assert options.connect == [("h", 1), ("::1", 2)]


class FakeNode:
    """Stands for RaftNode: ends when told to, or when it is stopped."""

    def __init__(self, fail_start: Exception | None = None, exit_code: int = 0) -> None:
        self.ended = threading.Event()
        self.exit_code = exit_code
        self.stops = 0
        self.reloads = self.refreshes = 0
        self._fail_start = fail_start

    def start(self) -> None:
        if self._fail_start is not None:
            raise self._fail_start

    def may_pause(self) -> bool:
        return False

    def refresh(self) -> None:
        self.refreshes += 1

    def reload(self) -> None:
        self.reloads += 1

    def stop(self) -> None:
        self.stops += 1
        self.ended.set()

    def wait(self, timeout: float | None) -> bool:
        return self.ended.wait(timeout)


class FakeSignals:
    requested = False
    wakes = SimpleQueue[object]()

    def take_hangup(self) -> bool:
        return False


@pytest.fixture(autouse=True)
def _restore_hook_and_logging() -> Iterator[None]:
    root = logging.getLogger()
    before = threading.excepthook, root.handlers[:], root.level
    yield
    threading.excepthook, root.handlers[:] = before[0], before[1]
    root.setLevel(before[2])
    logging.captureWarnings(False)


def test_sighup_has_the_node_reload_and_time_has_it_refresh(monkeypatch: pytest.MonkeyPatch) -> None:
    before = {number: signal.getsignal(number) for number in (signal.SIGTERM, signal.SIGINT, signal.SIGHUP)}
    monkeypatch.setattr("super_node.cli.node.REFRESH_S", 0.0)
    node = FakeNode()

    def speak() -> None:
        os.kill(os.getpid(), signal.SIGHUP)
        eventually(lambda: node.reloads == 1)
        eventually(lambda: node.refreshes > 0)
        os.kill(os.getpid(), signal.SIGTERM)

    try:
        signals = NodeSignals()
        thread = threading.Thread(target=speak)
        thread.start()
        assert supervise(node, node, signals, "replace it") == 0
        thread.join()
    finally:
        for number, handler in before.items():
            signal.signal(number, handler)
    assert (node.reloads, node.stops) == (1, 1)


@pytest.mark.parametrize("exit_code", [0, 1])
def test_a_node_that_ends_by_itself_is_exit_1(exit_code: int) -> None:
    node = FakeNode(exit_code=exit_code)
    node.ended.set()
    assert supervise(node, node, FakeSignals(), "replace it") == 1


def test_a_node_that_cannot_start_is_exit_1(caplog: pytest.LogCaptureFixture) -> None:
    node = FakeNode(fail_start=OSError(98, "Address already in use"))
    assert supervise(node, node, FakeSignals(), "replace it") == 1
    assert "cannot start: [Errno 98] Address already in use" in caplog.text
    assert "Traceback" not in caplog.text
    assert node.stops == 1


def test_data_of_another_release_is_exit_2(caplog: pytest.LogCaptureFixture) -> None:
    """Then systemd does not start the node again: it would end the same way."""
    for error in (OtherReleaseError("other rules"), FormatVersionError(Path("hard-state"), 9, 1)):
        assert supervise(FakeNode(fail_start=error), FakeNode(), FakeSignals(), "replace it") == 2
    assert "hard-state: has format version 9, this program reads version 1: install" in caplog.text
    assert "Traceback" not in caplog.text


def test_an_unexpected_failure_at_the_start_has_a_traceback(caplog: pytest.LogCaptureFixture) -> None:
    assert (
        supervise(FakeNode(fail_start=ZeroDivisionError("oh")), FakeNode(), FakeSignals(), "replace it") == 1
    )
    assert "ZeroDivisionError: oh" in caplog.text


def test_text_lines_cannot_be_forged() -> None:
    before, stream = io.StringIO(), io.StringIO()
    configure_logging("INFO", "text", "node-1", before)
    configure_logging("INFO", "text", "node-1", stream)
    logging.getLogger("x").info("from a client: %s", "a\n2026-01-01 CRITICAL node-1: all is lost\x1b[2J")
    logging.getLogger("x").debug("not shown")
    lines = stream.getvalue().splitlines()
    assert len(lines) == 1 and before.getvalue() == ""
    assert " INFO    node-1 MainThread: from a client: a\\n2026" in lines[0]
    assert "\x1b" not in lines[0]


def test_json_lines() -> None:
    stream = io.StringIO()
    configure_logging("DEBUG", "json", "node-2", stream)
    logging.getLogger("x").warning("two\nlines")
    try:
        raise ValueError("boom")
    except ValueError:
        logging.getLogger("x").exception("failed")
    first, second = (json.loads(line) for line in stream.getvalue().splitlines())
    assert (first["level"], first["node"], first["thread"]) == ("WARNING", "node-2", "MainThread")
    assert first["message"] == "two\nlines"
    assert "ValueError: boom" in second["exception"]


SIGNALS_AT_EVERY_STEP = """
import signal, sys
from super_node.raft.cli.process import StopSignal
signals = StopSignal()
assert not signals.wait(0.01)
handler = signal.getsignal(signal.SIGTERM)
sys.setprofile(lambda *_: signal.raise_signal(signal.SIGTERM))
handler(signal.SIGTERM, None)
came = signals.wait(60)
sys.setprofile(None)
assert came and signals.requested
"""


def test_a_signal_may_interrupt_the_handling_of_another_one() -> None:
    subprocess.run([sys.executable, "-c", SIGNALS_AT_EVERY_STEP], cwd=ROOT, timeout=30, check=True)


def test_a_json_log_is_valid_in_any_encoding(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(sys, "stderr", io.TextIOWrapper(io.BytesIO(), "ascii"))
    line = JsonFormatter("node-1").format(logging.makeLogRecord({"msg": "Dvořák 🚀"}))
    assert json.loads(line.encode("ascii", "backslashreplace"))["message"] == "Dvořák 🚀"

"""The node's side, with a real child."""

from __future__ import annotations

import itertools
import os
import signal
import subprocess
import sys
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

import pytest

from super_node.checks import process
from super_node.checks.process import ChildTester
from super_node.checks.rounds import Round, Trial
from super_node.ledger.enrollment.terms import MAX_CHECKS
from super_node.ledger.measurement.check_types import Check
from super_node.ledger.measurement.findings import FindingCode
from super_node.raft.security.pem import UnfitFileError
from super_node.runtime.program import ROOT
from super_node.settings import CheckSettings
from tests.support.services import service
from tests.support.usage import checkers_of
from tests.support.waiting import eventually

pytestmark = pytest.mark.process
INTERVALS = itertools.count(1)


@contextmanager
def running() -> Iterator[ChildTester]:
    tester = ChildTester(CheckSettings(networks=("127.0.0.1",)), lambda: None)
    thread = threading.Thread(target=tester.run)
    thread.start()
    try:
        yield tester
    finally:
        tester.stop()
        thread.join(20)
        tester.close()
    assert not thread.is_alive() and not checkers_of(os.getpid())


def one_round(tester: ChildTester, checks: dict[str, Check], passed_ms: int = 0) -> set[FindingCode]:
    interval, found = next(INTERVALS), {}
    tester.begin(Round(interval, 300, passed_ms, checks, b"seed"))

    def all_found() -> bool:
        while tester.found:
            number, findings = tester.found.popleft()
            found.update(findings if number == interval else {})
        return found.keys() == checks.keys()

    eventually(all_found)
    return {FindingCode(each[0]) for each in found.values()}


def passes(tester: ChildTester, url: str) -> None:
    """Rounds until one passes. While the child starts they may be untested, but never missed."""
    for _ in range(100):
        if (found := one_round(tester, {"a": Check(url)})) == {FindingCode.CONNECTED}:
            return
        assert found == {FindingCode.BUSY}
    pytest.fail("never tested")


def test_a_trial_starts_the_child_and_belongs_to_no_round() -> None:
    numbers = itertools.count(1)

    def trial(check: Check, limit_s: float = 60) -> tuple[FindingCode, str]:
        tried = tester.probe_now(Trial(next(numbers), "", check, 60_000, time.monotonic() + limit_s)).result(
            60
        )
        return FindingCode(tried.finding[0]), tried.note

    with running() as tester, service() as it:
        assert trial(Check(it.url(), text="is well")) == (FindingCode.STATUS, "")
        assert trial(Check(it.url(), text="is ill")) == (FindingCode.NO_TEXT, "")
        saw, note = trial(Check(it.url(host="127.0.0.2")))
        assert saw is FindingCode.FORBIDDEN and "127.0.0.2" in note
        assert trial(Check(it.url()), limit_s=-1)[0] is FindingCode.BUSY  # nobody waits for it any more
        assert len(it.requests) == 2 and not tester.found
        child = checkers_of(os.getpid())
        passes(tester, it.url("tcp"))
        assert checkers_of(os.getpid()) == child


def test_the_child_comes_with_the_first_round_and_has_nothing_of_the_node(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    monkeypatch.setenv("SUPER_NODE_DATABASE__URI", "mongodb://secret")
    with running() as tester, service() as it, (tmp_path / "log").open("w") as file:
        os.set_inheritable(file.fileno(), True)
        assert not checkers_of(os.getpid())
        passes(tester, it.url("tcp"))
        (pid,) = checkers_of(os.getpid())
        assert b"secret" not in Path(f"/proc/{pid}/environ").read_bytes()
        assert tmp_path / "log" not in [each.resolve() for each in Path(f"/proc/{pid}/fd").iterdir()]
        assert os.getpriority(os.PRIO_PROCESS, pid) > os.getpriority(os.PRIO_PROCESS, 0)
        # At its low priority, the child of a busy machine takes so long for this round that it seems to hang.
        monkeypatch.setattr(process, "PATIENCE_S", 3600)
        with suppress(PermissionError):
            os.setpriority(os.PRIO_PROCESS, pid, os.getpriority(os.PRIO_PROCESS, 0))
        most = dict.fromkeys(map(str, range(MAX_CHECKS)), Check(it.url("tcp")))
        assert one_round(tester, most, passed_ms=300) == {FindingCode.BUSY}


@pytest.mark.parametrize(
    ("number", "words"), [(signal.SIGKILL, "it has ended"), (signal.SIGSTOP, "it hangs")]
)
def test_a_child_that_dies_or_hangs_is_replaced(
    monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture, number: int, words: str
) -> None:
    with running() as tester, service() as it:
        passes(tester, it.url("tcp"))
        (pid,) = checkers_of(os.getpid())
        os.kill(pid, number)
        if number == signal.SIGSTOP:
            with monkeypatch.context() as patch:
                patch.setattr(process, "PATIENCE_S", 0)
                tester.begin(Round(0, 100, 0, {"a": Check(it.url("tcp"))}, b"seed"))
                eventually(lambda: words in caplog.text)
        eventually(lambda: words in caplog.text)
        passes(tester, it.url("tcp"))
        assert not Path(f"/proc/{pid}").exists()


@pytest.mark.parametrize(
    ("command", "words"),
    [
        ((sys.executable, "-c", "import absent"), "No module named 'absent'"),
        (("/absent",), "cannot be started"),
    ],
)
def test_the_log_tells_why_a_child_does_not_start(
    monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture, command: tuple[str, ...], words: str
) -> None:
    monkeypatch.setattr(process, "COMMAND", command)
    with running() as tester:
        tester.begin(Round(1, 300, 0, {}, b"seed"))
        eventually(lambda: words in caplog.text)


def test_a_child_with_many_probes_keeps_its_share_of_the_cpu_and_is_not_replaced() -> None:
    with running() as tester, service() as it:
        passes(tester, it.url("tcp"))
        (pid,) = checkers_of(os.getpid())
        assert one_round(tester, dict.fromkeys("abcdefghij", Check(it.url("tcp"))), 300) == {FindingCode.BUSY}
        passes(tester, it.url("tcp"))
        assert checkers_of(os.getpid()) == [pid] and os.sched_getscheduler(pid) == os.SCHED_BATCH


def test_a_ca_that_cannot_be_read_is_refused_at_the_start(tmp_path: Path) -> None:
    with pytest.raises(UnfitFileError, match=r"checks\.ca .*absent\.pem"):
        ChildTester(CheckSettings(ca=str(tmp_path / "absent.pem")), lambda: None)


@pytest.mark.parametrize(
    ("modules", "libraries"),
    [
        (
            "super_node.cli.node, super_node.node, super_node.server.assembly",
            {"pycurl", "cryptography.x509", "flask", "werkzeug", "prometheus_client"},
        ),
        (
            "super_node.cli.node, super_node.node, super_node.server.assembly, super_node.web.app",
            {"pymongo", "cryptography", "asyncio"},
        ),
        ("super_node.checks.child", {"dns", "wsproto", "cryptography", "yaml"}),
        ("super_node.notify.embedded", {"pymongo", "cryptography", "super_node.ledger.state"}),
    ],
)
def test_a_process_starts_without_the_libraries_that_it_may_not_need(
    modules: str, libraries: set[str]
) -> None:
    code = f"import sys, {modules}; print(*sys.modules)"
    loaded = subprocess.check_output([sys.executable, "-c", code], cwd=ROOT, text=True).split()
    assert libraries.isdisjoint(loaded)

"""What every test may use: a local network, tools that pip does not bring, a redis-server and a MongoDB."""

from __future__ import annotations

import gc
import logging
import os
import shutil
import signal
import subprocess
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import TYPE_CHECKING

import hypothesis
import pytest

from tests.support.examples import FEW, QUICK
from tests.support.ports import free_port

if TYPE_CHECKING:
    from super_node.demo.mongodb import EmbeddedServer
    from tests.machine.machine_support import RealRedis
    from tests.support.local_network import LocalNetwork

ROOT = Path(__file__).resolve().parent.parent
MOST_CPU_S = 60  # twice what any needs on a busy machine with a slow processor
# The limit for a hung test in `make test-processes`. Four workers and their children share two cores there,
# so a test within MOST_CPU_S can take several times as long.
PROCESS_TIMEOUT_S = 420
STARTING_PROCESSES = {"browser", "any_mongodb"}  # fixtures
MAIN_JOB = ROOT / "tests/test_main_job.py"
# A worker that began one of these last would keep the whole run waiting.
LONGEST_FILES = {
    *("test_main_job.py", "test_decoders.py", "test_two_people.py", "test_demo.py"),
    *("test_month.py", "test_second_month.py", "test_setup.py", "test_join.py", "test_reference.py"),
}
NOT_INSTALLED = " is not installed"
if str(ROOT) not in sys.path:
    sys.path.insert(0, str(ROOT))
# Container images often set this. Each of the hundreds of nodes that tests start would compile the program.
os.environ.pop("PYTHONDONTWRITEBYTECODE", None)
sys.dont_write_bytecode = False
os.environ["LANGUAGE"] = "C"  # or else argparse searches the disk for translations of each command's texts
# No test fails for being slow: hypothesis would end one whose example takes more than 200 ms. Its examples
# are the same each time, but for --hypothesis-profile random.
hypothesis.settings.register_profile(
    "random", deadline=None, suppress_health_check=[hypothesis.HealthCheck.too_slow]
)
hypothesis.settings.register_profile("same", hypothesis.settings.get_profile("random"), derandomize=True)
hypothesis.settings.register_profile("quick", hypothesis.settings.get_profile("same"), max_examples=QUICK)
hypothesis.settings.register_profile("few", hypothesis.settings.get_profile("same"), max_examples=FEW)
hypothesis.settings.load_profile("same")
# A script's `make test &` ignores SIGINT, and so would all that a test starts and interrupts: children
# inherit that a signal is ignored, but not a handler.
if signal.getsignal(signal.SIGINT) is signal.SIG_IGN:
    signal.signal(signal.SIGINT, lambda *_: None)


def require_tool(name: str) -> str:
    """The path of the program `name`; where it is missing the test skips with the reason.

    With SUPER_NODE_REQUIRE_TOOLS set (.ci/run sets it) the test fails instead: there nothing may skip.
    """
    path = shutil.which(name)
    if path is not None:
        return path
    reason = f"{name}{NOT_INSTALLED}"
    if os.environ.get("SUPER_NODE_REQUIRE_TOOLS"):
        pytest.fail(reason)
    pytest.skip(reason)


@contextmanager
def skipped_without_mongodb() -> Iterator[None]:
    """Where `make setup` cannot install the stand-in for MongoDB, mongod is a tool like the others."""
    try:
        yield
    except Exception as error:
        from super_node.demo.mongodb import (  # here, so that a run for one mutant loads no pymongo
            MONGOD,
            NoServerError,
        )

        if isinstance(error, NoServerError):
            require_tool(MONGOD)
        raise


@pytest.hookimpl(wrapper=True, specname="pytest_runtest_setup")
def pytest_around_fixtures() -> Iterator[None]:
    with skipped_without_mongodb():
        yield


def pytest_collection() -> None:
    """Importing and rewriting all tests creates millions of objects and little garbage."""
    gc.disable()


@pytest.hookimpl(tryfirst=True)
def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    """Add the markers that follow from a test's folder and fixtures, and put the longest files first."""
    proofs = {path for path in {item.path for item in items} if path.is_relative_to(ROOT / "tests/proof")}
    for item in items:
        if item.path in proofs:
            item.add_marker("proof")
        if "any_mongodb" in item.fixturenames:
            item.add_marker("stand_in")
        if not STARTING_PROCESSES.isdisjoint(item.fixturenames) and item.path != MAIN_JOB:
            item.add_marker("process")
        if item.get_closest_marker("process") and not item.get_closest_marker("timeout"):
            item.add_marker(pytest.mark.timeout(PROCESS_TIMEOUT_S))
    items.sort(key=lambda item: item.path.name not in LONGEST_FILES)


def pytest_collection_finish() -> None:
    """The garbage collector would walk all modules and tests again and again, for a second each time."""
    gc.freeze()
    gc.set_threshold(20_000)
    gc.enable()


def pytest_runtest_setup(item: pytest.Item) -> None:
    """@pytest.mark.needs_tool("redis-cli"): require_tool before the test."""
    for mark in item.iter_markers("needs_tool"):
        require_tool(mark.args[0])


@pytest.hookimpl(wrapper=True, tryfirst=True)
def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter) -> Iterator[None]:
    """End the output with one line on the skipped tests."""
    yield
    reasons = [report.longrepr[2] for report in terminalreporter.stats.get("skipped", ())]
    if reasons:
        terminalreporter.line(skip_summary(reasons))


def skip_summary(reasons: list[str]) -> str:
    """Return how many tests were skipped, why, and how to enable them. There is one reason for each test."""
    distinct = sorted({reason.removeprefix("Skipped: ") for reason in reasons})
    missing = [reason.removesuffix(NOT_INSTALLED) for reason in distinct if reason.endswith(NOT_INSTALLED)]
    causes = [reason for reason in distinct if not reason.endswith(NOT_INSTALLED)]
    if missing:
        causes.append(f"not installed: {', '.join(missing)}. To install these programs, run .ci/install")
    return f"{len(reasons)} skipped; {'; '.join(causes)}"


def cpu_s() -> float:
    """Processor time of this process and of its children that have ended."""
    times = os.times()
    return times.user + times.system + times.children_user + times.children_system


@pytest.hookimpl(wrapper=True)
def pytest_runtest_call(item: pytest.Item) -> Iterator[None]:
    """What takes long belongs to tests/proof. Processor time counts, which varies less than elapsed time."""
    before = cpu_s()
    with skipped_without_mongodb():
        yield
    used = cpu_s() - before
    if used > MOST_CPU_S and not item.get_closest_marker("proof"):
        pytest.fail(f"took {used:.1f} s of processor time; over {MOST_CPU_S} s it belongs to tests/proof")


@pytest.hookimpl(specname="pytest_collection_finish")
def pytest_share_templates(session: pytest.Session) -> None:
    """Let the workers of one run share the pages' compiled templates, which take seconds to compile."""
    if hasattr(session.config, "workerinput") and (app := sys.modules.get("super_node.web.app")):
        from jinja2 import FileSystemBytecodeCache

        run_directory = Path(session.config.option.basetemp).parent
        app.flask_app().jinja_env.bytecode_cache = FileSystemBytecodeCache(str(run_directory))


@pytest.fixture(autouse=True, scope="module")
def _freeze_survivors() -> Iterator[None]:
    """Keep what a file has imported or cached out of the collections of later tests."""
    yield
    gc.collect()
    gc.freeze()


def pytest_runtest_teardown() -> None:
    """`verify` and `restore` silence the storage's log for the rest of their process: here, of their test."""
    log = logging.getLogger("super_node.raft.storage")
    if log.level:
        log.setLevel(logging.NOTSET)


@pytest.fixture(name="require_tool", scope="session")
def _require_tool() -> Callable[[str], str]:
    """require_tool(name) for tests that cannot import conftest."""
    return require_tool


@pytest.fixture
def local(tmp_path: Path) -> Iterator[LocalNetwork]:
    """An empty cluster in this process, with pages, a command line and mails, and with an injected clock."""
    from tests.support.local_network import local_network

    with local_network(tmp_path) as network:
        yield network


@pytest.fixture(scope="session")
def any_mongodb() -> None:
    """Declares that a fixture falls back to the stand-in. Its tests get the marker `stand_in`."""


@pytest.fixture(scope="session")
def server(tmp_path_factory: pytest.TempPathFactory, any_mongodb: None) -> Iterator[EmbeddedServer]:
    """One MongoDB for all tests that do not harm it, or the demo's stand-in where none is installed."""
    from super_node.demo.mongodb import EmbeddedServer

    with EmbeddedServer(tmp_path_factory.mktemp("mongo"), port=free_port()) as running:
        yield running
        running.kill()  # a clean shutdown would write out every test's database


@pytest.fixture(scope="session")
def real_redis(
    tmp_path_factory: pytest.TempPathFactory,
) -> Iterator[RealRedis]:
    program = require_tool("redis-server")
    from tests.machine.machine_support import connect

    directory: Path = tmp_path_factory.mktemp("redis")
    port = free_port()
    arguments = [program, "--port", str(port), "--bind", "127.0.0.1", "--save", "", "--appendonly", "no"]
    with (directory / "log").open("wb") as log:
        server = subprocess.Popen([*arguments, "--dir", str(directory)], stdout=log, stderr=log)
    try:
        connection = connect(port)
        yield connection
        connection.close()
    finally:
        server.terminate()
        server.wait(10)

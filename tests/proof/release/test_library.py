"""super_raft installs by itself. `make smoke` runs the tests that have "wheel" in their names."""

from __future__ import annotations

import subprocess
import sys
import zipfile
from pathlib import Path

import pytest

from super_node.raft.version import VERSION
from tests.manual.guide import library_example, save_files
from tests.proof.release.environment import Environment, built, built_library
from tests.support.cluster import ROOT

pytestmark = [pytest.mark.process, pytest.mark.timeout(600)]

A_CLUSTER_WITH_TLS = """
from jobs import Add, Jobs
from super_raft import RaftNode, load_settings

settings = load_settings("config.yaml")
assert settings.security.tls.cert
nodes = [RaftNode(n, settings=settings, machine=Jobs()) for n in (1, 2, 3)]
for node in nodes:
    node.start()
nodes[0].propose(Add("report"), timeout=60).result()
print(nodes[2].query(None, timeout=60).result())
for node in nodes:
    node.stop()
"""
A_SUBCLASS = """
import threading
from jobs import Add, Jobs
from super_raft import RaftNode, load_settings

class Mine(RaftNode):
    def __init__(self, node_id):
        super().__init__(node_id, settings=load_settings("config.yaml"), machine=Jobs())
        self.owner = "Ann"

    def become_leader(self):
        super().become_leader()
        elected.set()

    def send_heartbeat(self):
        super().send_heartbeat()
        beaten.set()

elected, beaten = threading.Event(), threading.Event()
nodes = [Mine(n) for n in (1, 2, 3)]
for node in nodes:
    node.start()
print(elected.wait(60), beaten.wait(60), nodes[0].propose(Add("report"), timeout=60).result().number)
for node in nodes:
    node.stop()
"""
# Two nodes would be a majority without the third, so each node is asked.
A_CLUSTER_OF_BOTH = """
import jobs, product_jobs, super_node, super_raft

assert super_node.StateMachine is not super_raft.StateMachine
kinds = {1: (super_raft, jobs), 2: (super_node, product_jobs), 3: (super_raft, jobs)}
nodes = [
    package.RaftNode(n, settings=package.load_settings("config.yaml"), machine=module.Jobs())
    for n, (package, module) in kinds.items()
]
for node in nodes:
    node.start()
print([node.propose(kinds[node.node_id][1].Add("report"), timeout=60).result().number for node in nodes])
for node in nodes:
    node.stop()
"""
A_TYPED_PROGRAM = """
from super_raft import RaftNode, StateMachin, load_settings

node = RaftNode(1, settings=load_settings("config.yaml"))
print(node.status().leader_id)
node.propos(1)
"""


@pytest.fixture(scope="module")
def made(tmp_path_factory: pytest.TempPathFactory) -> Environment:
    environment = Environment(tmp_path_factory.mktemp("library"))
    environment.install("--compile", built_library("*.whl"))
    return environment


@pytest.fixture
def installed(made: Environment, tmp_path: Path) -> Environment:
    """The environment with the wheel, in a new folder that has the guide's two files."""
    made.folder = tmp_path
    save_files(tmp_path)
    return made


def modules_in(wheel: str, prefix: str) -> set[str]:
    """Return the paths of the wheel's Python files below the prefix."""
    with zipfile.ZipFile(wheel) as archive:
        names = archive.namelist()
    return {name.removeprefix(prefix) for name in names if name.startswith(prefix) and name.endswith(".py")}


def test_the_wheel_takes_one_name_and_at_most_12_packages_and_70_mb(installed: Environment) -> None:
    packages = [path.name for path in installed.site_packages.glob("*.dist-info")]
    assert len(packages) <= 12, packages
    assert sum(path.stat().st_size for path in installed.site_packages.rglob("*")) <= 70_000_000

    with zipfile.ZipFile(built_library("*.whl")) as wheel:
        names = {name.partition("/")[0] for name in wheel.namelist()}
    assert names == {"super_raft", f"super_raft-{VERSION}.dist-info"}


def test_both_wheels_have_every_module_of_the_raft_and_no_build_script() -> None:
    sources = {str(path.relative_to(ROOT / "raft")) for path in (ROOT / "raft").rglob("*.py")}
    assert modules_in(built_library("*.whl"), "super_raft/") == sources - {"setup.py"}
    assert modules_in(built("*.whl"), "super_node/raft/") == sources - {"setup.py"}


def test_every_module_of_the_wheel_imports_without_the_product(installed: Environment) -> None:
    installed.python(
        "import importlib, pkgutil, super_raft\n"
        "for module in pkgutil.walk_packages(super_raft.__path__, 'super_raft.'):\n"
        "    importlib.import_module(module.name)\n"
        "from super_raft import *\n"
        "assert super_raft.system.sockets.send is super_raft.system._speedups.send\n"
    )


def test_the_example_of_the_readme_runs_with_the_wheel(installed: Environment) -> None:
    example = library_example()
    assert [installed.python(example), installed.python(example)] == ["5\n", "10\n"]


def test_the_wheel_creates_the_certificates_of_a_cluster(installed: Environment) -> None:
    installed.says("super-raft", "certs", "init")
    for node_id in "123":
        report = installed.says("super-raft", "certs", "node", node_id)
    with (installed.folder / "config.yaml").open("a") as config:
        config.write(report[report.index("security:") :])

    assert installed.python(A_CLUSTER_WITH_TLS) == "1\n"


def test_a_subclass_overrides_the_compiled_node_of_the_wheel(installed: Environment) -> None:
    assert installed.is_compiled("super_raft.node")
    assert installed.python(A_SUBCLASS) == "True True 1\n"


def test_mypy_rejects_misspelled_names_of_the_wheel(installed: Environment) -> None:
    (installed.folder / "typed.py").write_text(A_TYPED_PROGRAM)
    python = str(installed.prefix / "bin/python")
    checked = installed.run(
        sys.executable, "-m", "mypy", "--strict", "--python-executable", python, "typed.py"
    )

    errors = [line for line in checked.stdout.splitlines() if ": error: " in line]
    assert len(errors) == 2, checked.stdout + checked.stderr
    assert 'no attribute "StateMachin"' in errors[0]
    assert 'no attribute "propos"' in errors[1]


def test_the_wheel_names_linux_on_another_system(installed: Environment) -> None:
    failed = installed.run("python", "-c", "import sys; sys.platform = 'darwin'; import super_raft")
    assert "ImportError: super_raft requires Linux" in failed.stderr


def test_both_wheels_run_one_cluster_in_one_process(tmp_path: Path) -> None:
    new = Environment(tmp_path)
    new.install(built_library("*.whl"))
    new.install("--no-deps", built("*.whl"), "iso4217")
    save_files(new.folder, "super_node")
    (new.folder / "jobs.py").rename(new.folder / "product_jobs.py")
    save_files(new.folder)
    assert new.python(A_CLUSTER_OF_BOTH) == "[1, 2, 3]\n"

    new.pip("uninstall", "--yes", "super-node")
    new.python("from super_raft import RaftNode")


def files_in_the_checkout() -> bytes:
    """Return the files in raft/ that git does not track, without Python's caches."""
    command = ["git", "ls-files", "--others", "--exclude=__pycache__", "raft"]
    return subprocess.check_output(command, cwd=ROOT)


@pytest.mark.parametrize("source", ["folder", "source package", "editable"])
def test_without_a_c_compiler_it_is_installed_as_python(tmp_path: Path, source: str) -> None:
    arguments = {
        "folder": [str(ROOT / "raft")],
        "source package": [built_library("*.tar.gz")],
        "editable": ["--editable", str(ROOT / "raft")],
    }
    new = Environment(tmp_path)
    new.variables["CC"] = "false"
    before = files_in_the_checkout()
    new.install("--no-cache-dir", *arguments[source])

    assert files_in_the_checkout() == before
    assert not new.is_compiled("super_raft.node")
    assert new.python(library_example()) == "5\n"
    assert new.says("super-raft", "--version") == f"super-raft {VERSION}\n"

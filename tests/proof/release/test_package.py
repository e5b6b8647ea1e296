"""The installed program takes one name, and gets on with whatever else is there."""

from __future__ import annotations

import shutil
import subprocess
import zipfile
from pathlib import Path

import pytest

from super_node.raft.version import VERSION
from tests.proof.release.environment import Environment, built
from tests.support.cluster import ROOT
from tests.support.ports import DEMOS, absent_mongodb, free_ports
from tests.support.waiting import eventually
from tests.test_checkout_imports import CHECKOUT_IMPORTS, LOADED_ONCE

pytestmark = [pytest.mark.process, pytest.mark.timeout(300)]

THEIRS = (
    "settings.py",
    "web/__init__.py",
    "cli/__init__.py",
    "cli/options.py",
    "raft.py",
    "database/mine.py",
)
THEY_WORK = """
import settings, web, cli.options, raft, database.mine
assert {m.OWNER for m in (settings, web, cli, cli.options, raft, database.mine)} == {"the user"}
"""
OURS = "from super_node import RaftNode, load_settings, raft_node_worker\n"
A_NODE_LEADS = """
import time
node = RaftNode(1, settings=load_settings("one.yaml"))
node.start()
deadline = time.monotonic() + 30
while node.status().role != "leader" and time.monotonic() < deadline:
    time.sleep(0.02)
role = node.status().role
node.stop()
assert role == "leader", role
"""


@pytest.fixture(scope="module")
def made(tmp_path_factory: pytest.TempPathFactory) -> Environment:
    environment = Environment(tmp_path_factory.mktemp("package"))
    environment.install("--requirement", str(ROOT / "requirements.txt"))
    return environment


@pytest.fixture
def empty(made: Environment) -> Environment:
    """With the packages that super node needs, and the settings of a cluster of one."""
    made.pip("uninstall", "--yes", "super-node", "theirs")
    shutil.rmtree(made.folder)
    made.folder.mkdir()
    node = dict(zip(("raft_port", "client_port", "http_port"), free_ports(3), strict=True))
    tree = {
        "cluster": {"nodes": [node | {"id": 1, "host": "127.0.0.1"}]},
        "database": {"uri": absent_mongodb()},
    }
    (made.folder / "one.yaml").write_text(str(tree))
    return made


@pytest.fixture
def installed(empty: Environment) -> Environment:
    empty.install(built("*.whl"))
    return empty


def their_wheel(directory: Path) -> str:
    path, about = directory / "theirs-1-py3-none-any.whl", "theirs-1.dist-info"
    files = dict.fromkeys(THEIRS, "OWNER = 'the user'\n") | {
        f"{about}/METADATA": "Metadata-Version: 2.1\nName: theirs\nVersion: 1\n",
        f"{about}/WHEEL": "Wheel-Version: 1.0\nRoot-Is-Purelib: true\nTag: py3-none-any\n",
    }
    files[f"{about}/RECORD"] = "".join(f"{name},,\n" for name in (*files, f"{about}/RECORD"))
    with zipfile.ZipFile(path, "w") as wheel:
        for name, text in files.items():
            wheel.writestr(name, text)
    return str(path)


def names(environment: Environment) -> set[str]:
    return {path.name for path in environment.site_packages.iterdir()}


def both_work(environment: Environment) -> None:
    environment.python(THEY_WORK + OURS + A_NODE_LEADS)
    environment.python(OURS + A_NODE_LEADS + THEY_WORK)
    for program in (("super-node",), ("python", "-m", "super_node")):
        assert "--watch" in environment.says(*program, "status", "--help")


def test_it_takes_one_name_and_leaves_nothing_behind(empty: Environment) -> None:
    before = names(empty)
    empty.install("--compile", built("*.whl"))
    empty.python(OURS)
    new = names(empty) - before
    assert new == {"super_node", f"super_node-{VERSION}.dist-info"}
    empty.pip("uninstall", "--yes", "super-node")
    assert names(empty) == before


@pytest.mark.parametrize("removed", ["super-node", "theirs"])
@pytest.mark.parametrize("ours_first", [True, False])
def test_beside_an_installed_project_in_both_orders_and_without_either(
    empty: Environment, tmp_path: Path, ours_first: bool, removed: str
) -> None:
    wheels = [built("*.whl"), their_wheel(tmp_path)]
    for wheel in wheels if ours_first else reversed(wheels):
        empty.install(wheel)
    both_work(empty)
    empty.pip("uninstall", "--yes", removed)
    empty.python(OURS + A_NODE_LEADS if removed == "theirs" else THEY_WORK)


def test_in_the_folder_of_a_project(installed: Environment, tmp_path: Path) -> None:
    with zipfile.ZipFile(their_wheel(tmp_path)) as wheel:
        wheel.extractall(installed.folder, THEIRS)
    both_work(installed)


def test_a_subclass_of_the_compiled_node_works_as_in_a_checkout(installed: Environment) -> None:
    assert installed.says("super-node", "--version").endswith(", compiled\n")
    installed.says("python", str(ROOT / "tests/cluster/subclass_program.py"), "one.yaml")


def test_an_upgrade_from_0_13_0_leaves_no_import_hook_and_no_other_name(
    empty: Environment, tmp_path: Path
) -> None:
    before = names(empty)
    subprocess.run(["git", "archive", "--output", tmp_path / "0.13.0.tar", "02189d34"], cwd=ROOT, check=True)
    subprocess.run(["tar", "-xf", "0.13.0.tar"], cwd=tmp_path, check=True)
    with pytest.MonkeyPatch.context() as patch:
        patch.setitem(empty.variables, "CC", "false")  # compiling takes minutes
        empty.install("--no-deps", str(tmp_path))
    assert "super_node.pth" in names(empty)

    empty.install("--force-reinstall", "--no-deps", built("*.whl"))
    assert names(empty) - before == {"super_node", f"super_node-{VERSION}.dist-info"}
    assert not (empty.prefix / "share" / "super-node").exists()
    for name in ("raft", "database", "settings", "status"):
        assert f"No module named '{name}'" in empty.run("python", "-c", f"import {name}").stderr


def test_usage_and_errors_name_the_command_as_it_was_typed(installed: Environment) -> None:
    (installed.folder / "bin").symlink_to(installed.prefix / "bin")
    for typed in ("super-node", "bin/super-node", "python -m super_node", "python3 -m super_node"):
        assert installed.says(*typed.split(), "--help").startswith(f"usage: {typed} --id N")
        failed = installed.run(*typed.split(), "--id", "1")
        assert failed.returncode == 2 and failed.stderr.startswith(f"{typed}: config.yaml")
        assert f"`{typed} init`" in failed.stderr


def test_the_demo_runs_in_an_empty_folder(installed: Environment) -> None:
    command = ["super-node", "demo", "--ports", str(DEMOS[-1])]
    with subprocess.Popen(command, cwd=installed.folder, env=installed.variables) as demo:
        try:
            status = ("super-node", "status", "--config", "demo-data/config.yaml")
            eventually(lambda: installed.run(*status).returncode == 0, "a good status")
        finally:
            demo.terminate()
        assert demo.wait(60) == 0


def test_without_a_c_compiler_it_is_installed_as_python(
    empty: Environment, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setitem(empty.variables, "CC", "false")
    empty.install(str(ROOT))
    assert list((empty.site_packages / "super_node").rglob("*.so")) == []
    assert "no C compiler" in empty.says("super-node", "--version")
    empty.python(OURS + A_NODE_LEADS)


def test_an_editable_install_is_the_checkout(empty: Environment) -> None:
    empty.install("--editable", str(ROOT))
    assert "a checkout runs from its sources" in empty.says("super-node", "--version")
    empty.python(OURS + A_NODE_LEADS)
    empty.python("\n".join(("import sys, super_node", *CHECKOUT_IMPORTS, LOADED_ONCE)))
    empty.python("from raft import RaftNode")

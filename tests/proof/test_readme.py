"""The README's quick start, on a minimal Debian system that has only make, its own Python and a current one.

An ordinary user types the commands. The system has a network only while it installs packages.
"""

from __future__ import annotations

import os
import re
import shutil
import subprocess
import sys
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from tests.support.cluster import ROOT

pytestmark = [pytest.mark.process, pytest.mark.timeout(2400)]

QUICK_START = (ROOT / "README.md").read_text(encoding="utf-8").partition("## Quick start")[2]
RUN, TEST = re.findall(r"(?m)^(make .*?) *#", QUICK_START)[:2]
CHECKOUT = "/home/user/super-node"
TRUSTED = "/etc/ssl/certs/ca-certificates.crt"
# `set -m` gives the demo its own process group, to which a terminal would send Ctrl-C.
WATCH_DEMO = f"""
set -m
{RUN} >~/demo.log 2>&1 &
trap 'cat ~/demo.log' EXIT
timeout 180 sh -c 'until grep -q /login/ ~/demo.log; do sleep 1; done'
.venv/bin/python super_node.py payout mine --period current --dry-run --config demo-data/config.yaml
python3 -c 'import urllib.request; urllib.request.urlopen("http://127.0.0.1:7301/public")'
kill -INT -- -$!
timeout 60 bash -c 'while (: </dev/tcp/127.0.0.1/7301) 2>/dev/null; do sleep 1; done'
"""
(START_NODES,) = re.findall(r"(?s)```sh\n(python3 -m venv.*?)```", QUICK_START)
(STOP_NODES,) = re.findall(r"`(kill .*?)`", QUICK_START)
RUN_NODES = f"{START_NODES}{STOP_NODES}\nwait"


def typed(system: Path, script: str, user: str = "user", *, online: bool = False) -> str:
    """Return the output of a script that has to succeed. pip uses this machine's index and trusted CAs."""
    network = ["--private-network"]
    if online:
        network = [f"--bind-ro={TRUSTED}:/run/trusted.pem", "--setenv=PIP_CERT=/run/trusted.pem"]
        network += [
            f"--setenv={name}"
            for name in ("PIP_INDEX_URL", "http_proxy", "https_proxy")
            if name in os.environ
        ]
    with subprocess.Popen(
        [
            *("systemd-nspawn", "--quiet", "--register=no", "--keep-unit", "--as-pid2", "--console=pipe"),
            *(f"--directory={system}", f"--user={user}", f"--chdir={CHECKOUT}", *network),
            *("--setenv=DEBIAN_FRONTEND=noninteractive", "bash", "-ec", script),
        ],
        env=os.environ | {"SYSTEMD_NSPAWN_TMPFS_TMP": "0"},
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
    ) as container:
        lines = []
        try:
            for line in container.stdout:
                print(line, end="", flush=True)
                lines.append(line)
        except BaseException:  # a timeout or Ctrl-C
            container.terminate()
            raise
    assert container.returncode == 0, script
    return "".join(lines)


@pytest.fixture(scope="module")
def system(tmp_path_factory: pytest.TempPathFactory, require_tool: Callable[[str], str]) -> Iterator[Path]:
    require_tool("systemd-nspawn")
    if os.geteuid() != 0:
        pytest.skip("only root can start a container")
    root = tmp_path_factory.mktemp("readme") / "debian"
    subprocess.run([require_tool("debootstrap"), "--variant=minbase", "bookworm", root], check=True)
    (root / "etc/hosts").write_text("127.0.0.1 localhost debian\n::1 localhost\n")
    for name in subprocess.check_output(["git", "ls-files"], cwd=ROOT, text=True).splitlines():
        copy = root / CHECKOUT.lstrip("/") / name
        copy.parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(ROOT / name, copy, follow_symlinks=False)
    shutil.copytree(sys.base_prefix, root / "usr/local", symlinks=True, dirs_exist_ok=True)
    typed(root, "apt-get update && apt-get install -y make python3", "root", online=True)
    typed(root, "useradd user; chown -R user: /home/user", "root")
    typed(
        root, "make .venv/.demo-requirements-installed .venv/.stand-in-tried", online=True
    )  # for `make run`
    yield root
    shutil.rmtree(root)


def test_the_demo_runs_until_it_is_interrupted(system: Path) -> None:
    printed = typed(system, WATCH_DEMO)
    assert "db.rewards.find()" in printed and "Traceback" not in printed


def test_the_nodes_elect_a_leader_and_stop(system: Path) -> None:
    assert "leader" in typed(system, RUN_NODES)


def test_the_tests_pass(system: Path) -> None:
    typed(system, "make setup", online=True)  # the first step of `make test`
    printed = typed(system, TEST)
    assert re.search(r"skipped; .*not installed: .*redis-server.*\.ci/install", printed)
    assert "warning" not in printed

"""A machine with a real systemd, in a container. It needs root.

It has this machine's /usr, read-only, and an /etc and a /var of its own: what a test installs there goes with
the test's directory. Its /usr/local/bin/super-node runs this checkout.
"""

from __future__ import annotations

import itertools
import os
import resource
import shutil
import signal
import subprocess
import sys
import sysconfig
from pathlib import Path

from tests.proof.chaos.network import run
from tests.support.cluster import ROOT
from tests.support.waiting import eventually

HOSTS = ("one", "two", "three")  # names of the machine
_PYTHON = Path("/opt/python", Path(sys.executable).resolve().relative_to(Path(sys.base_prefix).resolve()))
# A portable Python looks for its libraries, CAs and time zones where it was installed.
_SHELL = """#!/bin/sh
export LD_LIBRARY_PATH=/opt/python/lib SSL_CERT_FILE=/etc/ssl/certs/ca-certificates.crt
export PYTHONTZPATH=/usr/share/zoneinfo:/etc/zoneinfo
"""
_OWN_FILES = {
    "etc/machine-id": "",
    "etc/passwd": "root:x:0:0::/root:/bin/sh\nanna:x:1000:1000::/home/anna:/bin/sh\n",
    "etc/group": "root:x:0:\nanna:x:1000:\n",
    "etc/hosts": f"127.0.0.1 localhost {' '.join(HOSTS)}\n",
    "usr-local-bin/super-node": f"{_SHELL}export PYTHONPATH=/opt/packages\n"
    f'exec {_PYTHON} /opt/super-node/super_node.py "$@"\n',
}
_COPIED = ("os-release", "login.defs", "ld.so.cache")  # of /etc
_SHARED = {
    "/usr": "/usr",
    "/etc/alternatives": "/etc/alternatives",
    "/etc/pam.d": "/etc/pam.d",
    "/etc/security": "/etc/security",
    "/opt/python": sys.base_prefix,
    "/opt/packages": sysconfig.get_path("purelib"),
    "/opt/super-node": str(ROOT),
}
_numbers = itertools.count()


class Machine:
    """root: the directory that is its /. network: the path of its network namespace; by default it has only
    loopback. memory: a cgroup for all its processes, including the typed commands."""

    def __init__(self, root: Path, network: str = "", memory: Path | None = None) -> None:
        self.root = root
        self._network = f"--network-namespace-path={network}" if network else "--private-network"
        self._memory = [memory] if memory else []
        self._groups: list[Path] = []
        for name in (
            "etc/systemd/system",
            "usr/bin",
            "usr-local-bin",
            "root",
            "home/anna",
            "var/log",
            "var/tmp",
        ):
            (root / name).mkdir(parents=True)
        for name in ("bin", "sbin", "lib", "lib64"):
            (root / name).symlink_to(f"usr/{name}")
        for name, text in _OWN_FILES.items():
            (root / name).write_text(text)
        for name in _COPIED:
            shutil.copy(Path("/etc", name), root / "etc")
        (root / "usr-local-bin/super-node").chmod(0o755)

    def boot(self) -> None:
        """Returns once its systemd has started all that is enabled."""
        name = f"super-node-test-{os.getpid()}-{next(_numbers)}"
        self._groups = [group / name for group in _own_cgroups()]
        for group in self._groups:
            group.mkdir(exist_ok=True)
        self._nspawn = subprocess.Popen(
            [
                *_inside([*self._groups, *self._memory]),
                *("systemd-nspawn", "--boot", "--quiet", "--register=no", "--keep-unit", "--console=passive"),
                *(self._network, "--resolv-conf=off", "--timezone=off", "--link-journal=no"),
                f"--directory={self.root}",
                f"--machine={name}",
                f"--hostname={self.root.name}",
                f"--rlimit=NOFILE=1024:{resource.getrlimit(resource.RLIMIT_NOFILE)[1]}",
                *(f"--bind-ro={here}:{there}" for there, here in _SHARED.items()),
                f"--bind={self.root}/usr-local-bin:/usr/local/bin",
            ],
            stdin=subprocess.DEVNULL,
            stdout=subprocess.DEVNULL,
        )

        def booted() -> bool:
            if self._nspawn.poll() is not None:
                raise RuntimeError("systemd-nspawn has ended: see its standard error")
            return self.attempt("systemctl is-system-running")[1].strip() in ("running", "degraded")

        eventually(booted, "systemd in the container")

    def shut_down(self) -> None:
        """As `poweroff`."""
        self._nspawn.send_signal(signal.SIGTERM)
        self._wait()

    def cut_power(self) -> None:
        """Kill all its processes at once, if it runs."""
        if self._groups:
            if self._nspawn.poll() is None:
                os.kill(self._systemd(), signal.SIGKILL)
            self._wait()

    def _wait(self) -> None:
        self._nspawn.wait(60)
        while self._groups:
            group = self._groups.pop()
            for each in sorted((group, *group.rglob("*/")), reverse=True):
                each.rmdir()

    def _systemd(self) -> int:
        found = subprocess.run(
            ["pgrep", "--exact", f"--parent={self._nspawn.pid}", "systemd"], capture_output=True, text=True
        )
        assert found.stdout, "its systemd does not run"
        return int(found.stdout)

    def install(self, environment: Path) -> None:
        """Make `super-node` run the program of a virtual environment that has this Python's version."""
        (packages,) = environment.glob("lib/*/site-packages")
        shutil.copytree(packages, self.root / "opt/installed")
        (self.root / "usr-local-bin/super-node").write_text(
            f'{_SHELL}export PYTHONPATH=/opt/installed\nexec {_PYTHON} -P -m super_node "$@"\n'
        )

    def pid_of(self, unit: str) -> int:
        """Return the id that a unit's main process has outside the container."""
        inside = self.type(f"systemctl show --value --property MainPID {unit}")
        for pid in run("pgrep", f"--parent={self._systemd()}").split():
            if f"NSpid:\t{pid}\t{inside}\n" in Path(f"/proc/{pid}/status").read_text():
                return int(pid)
        raise RuntimeError(f"{unit} does not run")

    def write(self, path: str, text: str) -> None:
        """Create or replace a file, given by its absolute path on the machine."""
        file = self.root / path.lstrip("/")
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_text(text)

    def attempt(self, line: str) -> tuple[int, str]:
        """Root types the line in /root: the exit code, and all that it prints."""
        enter = [*_inside(self._memory), "nsenter", "--all", f"--target={self._systemd()}"]
        done = subprocess.run(
            [*enter, "sh", "-ec", f"cd /root; {line}"],
            env={"PATH": "/usr/local/bin:/usr/sbin:/usr/bin", "LANG": "C.UTF-8"},
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            timeout=240,
        )
        return done.returncode, done.stdout

    def type(self, line: str) -> str:
        """What a line prints that has to succeed."""
        code, printed = self.attempt(line)
        assert code == 0, f"{line}: {printed}"
        return printed.strip()


def _inside(groups: list[Path]) -> list[str]:
    """Return the prefix that runs a command in these cgroups."""
    enter = "".join(f"echo $$ > '{group}/cgroup.procs'; " for group in groups)
    return ["sh", "-ec", f'{enter} exec "$@"', "sh"]


def _own_cgroups() -> list[Path]:
    """This process's groups in the hierarchies that systemd uses. The container gets one below each."""
    own = dict(line.split(":", 2)[1:] for line in Path("/proc/self/cgroup").read_text().splitlines())
    mounts = run(
        "findmnt", "--raw", "--noheadings", "--types=cgroup,cgroup2", "--output=TARGET,FSTYPE,OPTIONS"
    )
    return [
        Path(place + own["" if kind == "cgroup2" else "name=systemd"])
        for place, kind, options in map(str.split, mounts.splitlines())
        if kind == "cgroup2" or "name=systemd" in options
    ]

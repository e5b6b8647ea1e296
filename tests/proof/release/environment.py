"""An empty virtual environment, as a user makes one, and the built files to install in it."""

from __future__ import annotations

import os
import signal
import subprocess
import sys
import venv
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from tests.support.cluster import ROOT


def built(pattern: str, target: str = "dist") -> str:
    """Return the one file with such a name that this target of the Makefile has built."""
    found = list((ROOT / target).glob(pattern))
    assert len(found) == 1, f"{target}/ has {len(found)} files {pattern}: run `make release`"
    return str(found[0])


def built_library(pattern: str) -> str:
    """Return the wheel or the source package of super_raft."""
    return built(pattern, "dist-raft")


class Environment:
    """Its programs are first on PATH, and run in `folder`, which is empty at first."""

    def __init__(self, directory: Path) -> None:
        self.prefix, self.folder = directory / "venv", directory / "folder"
        venv.create(self.prefix, symlinks=True)
        self.folder.mkdir()
        self.site_packages = next(self.prefix.glob("lib/python*/site-packages"))
        self.variables = {name: value for name, value in os.environ.items() if not name.startswith("PYTHON")}
        self.variables["PATH"] = f"{self.prefix / 'bin'}{os.pathsep}{os.environ['PATH']}"
        self.variables["PIP_COMPILE"] = "0"  # unlike --no-compile, it also applies to the build tools

    def pip(self, *words: str) -> None:
        self.says(sys.executable, "-m", "pip", "--python", str(self.prefix), "--quiet", *words)

    def install(self, *words: str) -> None:
        self.pip("install", "--constraint", str(ROOT / "requirements.lock"), *words)

    def run(self, *command: str) -> subprocess.CompletedProcess[str]:
        return subprocess.run(
            command,
            cwd=self.folder,
            env=self.variables,
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            timeout=600,
            check=False,
        )

    def says(self, *command: str) -> str:
        """The output of a command that has to succeed."""
        done = self.run(*command)
        assert done.returncode == 0, f"{command}: {done.stdout[-3000:]}{done.stderr[-3000:]}"
        return done.stdout

    @contextmanager
    def started(self, folder: str, *command: str) -> Iterator[subprocess.Popen[bytes]]:
        """Run a command in a subfolder. Unless the test kills it, it must exit with 0 on SIGTERM."""
        with subprocess.Popen(command, cwd=self.folder / folder, env=self.variables) as process:
            try:
                yield process
            finally:
                process.terminate()
            assert process.wait(60) in (0, -signal.SIGKILL), command

    def python(self, program: str) -> str:
        return self.says("python", "-c", program)

    def is_compiled(self, module: str) -> bool:
        return self.python(f"import {module} as module; print(module.__file__)").endswith(".so\n")

"""Compiles the package when pip builds a wheel. pyproject.toml describes everything else.

mypyc translates the modules on a command's path to C, which makes the same program faster. Without a C
compiler or Python's headers, the program is installed as Python; CC=false in the environment forces that.
`super-node --version` prints which one is installed. An editable install runs the checkout.
"""

from __future__ import annotations

import os
import shlex
import subprocess
import sys
import sysconfig
import tempfile
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

from setuptools import Extension, setup
from setuptools.command.build_ext import build_ext

SPEEDUPS = "super_node/raft/system/_speedups.c"
# All of them are compiled, or none. A module that defines a msgspec.Struct cannot be among them: mypyc drops
# the options of such a class.
COMPILED = (
    "clients/connection.py", "clients/dispatch.py", "clients/port.py", "clients/request.py",
    "clients/resp.py",
    "machine/keys.py", "machine/keyspace.py", "machine/machine.py", "machine/script_table.py",
    "machine/scripts.py", "machine/strings.py", "raft/system/alarm.py", "status/meter.py",
    "database/turn_documents.py", "ledger/points/scoring.py", "ledger/measurement/explainer.py",
    "ledger/measurement/health.py", "ledger/measurement/observations.py",
    "ledger/measurement/response_times.py", "ledger/turns/pipeline.py", "ledger/handlers.py",
    "ledger/measurement/next_turn.py",
    "fleet/intervals.py", "server/application.py", "server/key_reads.py", "clients/loggable.py",
    "raft/node.py", "raft/application.py", "raft/request.py", "raft/worker/parts.py",
    "raft/housekeeping.py", "raft/inbox.py", "raft/meter.py",
    "raft/core/core.py", "raft/core/election.py", "raft/core/log.py", "raft/core/reads.py",
    "raft/core/effects.py", "raft/core/replication.py", "raft/core/state.py",
    "raft/peers/frames.py", "raft/peers/links.py", "raft/peers/network.py",
    "raft/storage/log_store.py", "raft/storage/record.py", "raft/storage/segments.py",
    "raft/worker/clock.py", "raft/worker/digests.py", "raft/worker/disk_trouble.py",
    "raft/worker/forwarding.py", "raft/worker/pings.py", "raft/worker/reads.py",
    "raft/worker/requests.py", "raft/worker/router.py", "raft/worker/snapshots.py",
    "raft/worker/disk_writer.py", "raft/worker/status_board.py", "raft/worker/writes.py",
    "raft/worker/applier.py", "raft/worker/forwarded.py", "raft/worker/versions.py",
    "raft/adapter/application.py", "raft/adapter/calls.py", "raft/adapter/machine.py",
    "raft/adapter/plain.py", "raft/adapter/replies.py",
)  # fmt: skip


def extensions(directory: Path) -> list[Extension]:
    """What a C compiler has to make; mypyc writes its C files into the directory."""
    if not can_compile(directory):
        print("super node: no C compiler, or no Python headers: installed as Python", file=sys.stderr)
        return []
    from mypyc.build import mypycify

    # A new environment lacks libraries such as Flask, so modules that are not compiled may not type-check.
    options = [
        "--config-file=",
        "--ignore-missing-imports",
        "--follow-imports=silent",
        f"--cache-dir={directory / 'cache'}",
    ]
    compiled: list[Extension] = mypycify(
        [*options, *(f"super_node/{name}" for name in COMPILED)],
        opt_level=os.environ.get("MYPYC_OPT_LEVEL", "2"),
        debug_level="0",
        multi_file=True,
        group_name="super_node.compiled",
        target_dir=str(directory / "c"),
    )
    for each in compiled:
        each.include_dirs.append(str(directory / "c/super_node"))  # mypyc forgets its own headers
        # So that the modules call each other directly.
        each.extra_compile_args = [*each.extra_compile_args, "-fvisibility=hidden", "-fno-plt"]
    return [*compiled, Extension("super_node.raft.system._speedups", [SPEEDUPS], optional=True)]


def can_compile(directory: Path) -> bool:
    """Whether there is a C compiler that finds Python's headers."""
    source = directory / "probe.c"
    source.write_text("#include <Python.h>\n")
    compiler = shlex.split(os.environ.get("CC") or sysconfig.get_config_var("CC") or "cc")
    command = [*compiler, "-I", sysconfig.get_path("include"), "-c", source, "-o", directory / "probe.o"]
    try:
        return subprocess.run(command, capture_output=True, check=False).returncode == 0
    except OSError:
        return False


class BuildOnAllCores(build_ext):
    """setuptools compiles the files of an extension one after the other."""

    def build_extensions(self) -> None:
        compile_files = self.compiler.compile

        def compile_at_once(sources: list[str], **options: Any) -> list[str]:
            with ThreadPoolExecutor(os.cpu_count()) as pool:
                results = pool.map(lambda source: compile_files([source], **options), sources)
                return [name for names in results for name in names]

        self.compiler.compile = compile_at_once
        super().build_extensions()


if __name__ == "__main__":
    if not Path("super_node/raft").is_dir():
        sys.exit(
            "super node: super_node/raft must be a symbolic link to raft/: install from a git clone or URL"
        )
    # Not in build/, where setuptools would take up what older builds have left.
    with tempfile.TemporaryDirectory() as temporary:
        setup(
            ext_modules=extensions(Path(temporary)) if "bdist_wheel" in sys.argv else [],
            cmdclass={"build_ext": BuildOnAllCores},
            options={"build": {"build_base": temporary}}
            | ({} if "sdist" in sys.argv else {"egg_info": {"egg_base": temporary}}),
        )

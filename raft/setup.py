"""Builds the wheel of super_raft, and compiles it if possible. pyproject.toml describes everything else.

mypyc translates the modules on a command's path to C, which makes the same code faster. Without a C
compiler or Python's headers, the package is installed as Python; CC=false in the environment forces that.
An editable install runs the checkout. The setup.py of super node calls build() too.
"""

from __future__ import annotations

import os
import shlex
import subprocess
import sys
import sysconfig
import tempfile
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import chdir
from pathlib import Path
from typing import Any

from setuptools import Extension, find_packages, setup
from setuptools.command.build_ext import build_ext
from setuptools.command.build_py import build_py

# All of the Python modules are compiled, or none. A module that defines a msgspec.Struct cannot be among
# them: mypyc drops the options of such a class.
COMPILED = (
    "node.py",
    "adapter/application.py",
    "application/application.py", "application/meter.py", "application/replicated.py",
    "application/request.py", "application/services.py",
    "calls/calls.py", "calls/channel.py", "calls/requests.py",
    "client/dispatcher.py",
    "client_service/client_port.py", "client_service/clients.py",
    "core/core.py", "core/effects.py", "core/election.py", "core/log.py", "core/reads.py",
    "core/replication.py", "core/state.py",
    "machine/machine.py", "machine/results.py", "machine/watches.py",
    "peers/frames.py", "peers/links.py", "peers/network.py",
    "storage/log_store.py", "storage/record.py", "storage/segments.py",
    "system/_speedups.c", "system/alarm.py",
    "values/codec.py", "values/gradual.py", "values/pace.py", "values/plain.py", "values/plain_state.py",
    "values/replies.py", "values/state_hash.py", "values/writer.py",
    "values/typed/classes.py", "values/typed/flatten.py", "values/typed/machine_types.py",
    "values/typed/rebuild.py", "values/typed/shapes.py",
    "worker/access.py", "worker/applier.py", "worker/clock.py", "worker/digests.py", "worker/disk_trouble.py",
    "worker/disk_writer.py", "worker/forwarded.py", "worker/forwarding.py", "worker/housekeeping.py",
    "worker/inbox.py", "worker/loop.py", "worker/node_methods.py", "worker/parts.py", "worker/pings.py",
    "worker/reads.py", "worker/requests.py", "worker/router.py", "worker/snapshots.py",
    "worker/status_board.py", "worker/steps.py", "worker/versions.py", "worker/writes.py",
)  # fmt: skip


def build(package: str, folder: Path, compiled: Sequence[str]) -> None:
    """Run setuptools for the package in this folder. `compiled` has paths relative to the folder."""
    # Not in build/, where setuptools would take up what older builds have left.
    with tempfile.TemporaryDirectory() as temporary:
        options = {"build": {"build_base": temporary}}
        if "sdist" not in sys.argv:
            options["egg_info"] = {"egg_base": temporary}

        ext_modules = []
        if compiled and "bdist_wheel" in sys.argv:
            ext_modules = extensions(package, folder, compiled, Path(temporary))

        setup(
            packages=[package, *(f"{package}.{name}" for name in find_packages(str(folder)))],
            ext_modules=ext_modules,
            cmdclass={"build_ext": BuildOnAllCores, "build_py": BuildWithoutSetup},
            options=options,
        )


def extensions(package: str, folder: Path, compiled: Sequence[str], directory: Path) -> list[Extension]:
    """Return what a C compiler has to make. mypyc writes its C files into the directory."""
    if not can_compile(directory):
        print(f"{package}: no C compiler, or no Python headers: installed as Python", file=sys.stderr)
        return []

    modules = translated(package, folder, [name for name in compiled if name.endswith(".py")], directory)
    for name in compiled:
        if name.endswith(".c"):
            module = name.removesuffix(".c").replace("/", ".")
            modules.append(Extension(f"{package}.{module}", [str(folder / name)], optional=True))
    return modules


def translated(package: str, folder: Path, names: Sequence[str], directory: Path) -> list[Extension]:
    """Translate these Python files to C."""
    from mypyc.build import mypycify

    # mypy names a package after its folder, and takes each file in the working directory for a top-level
    # module. So it runs in a directory that has only a link with the package's name.
    sources = directory / "sources"
    sources.mkdir()
    (sources / package).symlink_to(folder.resolve(), target_is_directory=True)

    # A build's environment has few libraries, so modules that are not compiled may not type-check.
    options = [
        "--config-file=",
        "--ignore-missing-imports",
        "--follow-imports=silent",
        f"--cache-dir={directory / 'cache'}",
    ]
    with chdir(sources):
        modules: list[Extension] = mypycify(
            [*options, *(f"{package}/{name}" for name in names)],
            opt_level=os.environ.get("MYPYC_OPT_LEVEL", "2"),
            debug_level="0",
            multi_file=True,
            group_name=f"{package}.compiled",
            target_dir=str(directory / "c"),
        )

    for module in modules:
        module.include_dirs.append(str(directory / "c" / package))  # mypyc forgets its own headers
        # So that the modules call each other directly.
        module.extra_compile_args = [*module.extra_compile_args, "-fvisibility=hidden", "-fno-plt"]
    return modules


def can_compile(directory: Path) -> bool:
    """Return whether there is a C compiler that finds Python's headers."""
    source = directory / "probe.c"
    source.write_text("#include <Python.h>\n")
    compiler = shlex.split(os.environ.get("CC") or sysconfig.get_config_var("CC") or "cc")
    command = [*compiler, "-I", sysconfig.get_path("include"), "-c", source, "-o", directory / "probe.o"]
    try:
        return subprocess.run(command, capture_output=True, check=False).returncode == 0
    except OSError:
        return False


class BuildOnAllCores(build_ext):
    """Compiles the files of an extension in parallel, which setuptools does not."""

    def build_extensions(self) -> None:
        compile_files = self.compiler.compile

        def compile_at_once(sources: list[str], **options: Any) -> list[str]:
            with ThreadPoolExecutor(os.cpu_count()) as pool:
                results = pool.map(lambda source: compile_files([source], **options), sources)
                return [name for names in results for name in names]

        self.compiler.compile = compile_at_once
        super().build_extensions()


class BuildWithoutSetup(build_py):
    """Leaves this file out of a wheel. A source package keeps it."""

    def build_module(self, module: str, module_file: str, package: str) -> None:
        if not Path(module_file).samefile(__file__):
            super().build_module(module, module_file, package)


if __name__ == "__main__":
    # Elsewhere, the compiler's errors would hide the import's message that Linux is required.
    build("super_raft", Path(), COMPILED if sys.platform == "linux" else ())

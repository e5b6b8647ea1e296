"""Random input for the decoders, guided by coverage (atheris, which is libFuzzer).

python -m tests.proof.fuzz TARGET[,TARGET]|all [--runs N] [--seed N]     each target in a process of its own

Ends with 1 if anything was found; the inputs are then in tests/proof/fuzz/crashes-TARGET/.
"""

from __future__ import annotations

import argparse
import hashlib
import os
import random
import subprocess
import sys
import tempfile
import traceback
from contextlib import ExitStack, suppress
from pathlib import Path

HERE = Path(__file__).resolve().parent
MEASURED_EVERY = 2000  # inputs whose memory is measured


def main() -> int:
    """The command line."""
    parser = argparse.ArgumentParser(
        prog="python -m tests.proof.fuzz",
        description=__doc__,
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    parser.add_argument("target", help="targets' names, or all")
    parser.add_argument("--runs", type=int, default=1_000_000, help="inputs per target")
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--corpus", type=Path, help=argparse.SUPPRESS)
    options = parser.parse_args()
    if options.corpus:
        fuzz(options.target, options.runs, options.seed, options.corpus)
    from tests.proof.fuzz.registry import TARGETS

    names = list(TARGETS) if options.target == "all" else options.target.split(",")
    if unknown := [name for name in names if name not in TARGETS]:
        parser.error(f"no target {', '.join(unknown)}; there are {', '.join(TARGETS)}")
    found = []
    for name in names:
        print(f"=== {name}", flush=True)
        crashes = HERE / f"crashes-{name}"
        crashes.mkdir(exist_ok=True)
        with tempfile.TemporaryDirectory(prefix="fuzz-") as corpus:
            command = [sys.executable, "-m", "tests.proof.fuzz", name, "--corpus", corpus]
            command += ["--runs", str(options.runs), "--seed", str(options.seed)]
            if subprocess.run(command, check=False).returncode:
                found.append(name)
        with suppress(OSError):  # unless something is in it
            crashes.rmdir()
    print(f"{len(names)} targets; something was found in {', '.join(found) or 'none'}")
    return int(bool(found))


def fuzz(name: str, runs: int, seed: int, corpus: Path) -> None:
    """The body of a child process, which it ends. libFuzzer says how far it is, and keeps an input that hangs
    or kills the process; what raises is kept here, once for each place in the code."""
    try:
        import atheris
    except ImportError:  # it has no wheel for this Python
        from tests.proof.fuzz.registry import TARGETS
    else:
        with atheris.instrument_imports(include=["super_node"]):
            from tests.proof.fuzz.registry import TARGETS
    target = TARGETS[name]
    crashes = HERE / f"crashes-{name}"
    stack = ExitStack()
    stack.enter_context(target.around())
    places: set[str] = set()
    count = 0

    def one(data: bytes) -> None:
        nonlocal count
        count += 1
        data = bytes(data[: target.max_bytes])
        try:
            (target.execute if count % MEASURED_EVERY else target.execute_measured)(data)
        except Exception as error:  # noqa: BLE001 - that is what is looked for
            frame = traceback.extract_tb(error.__traceback__)[-1]
            place = f"{type(error).__name__} at {frame.filename}:{frame.lineno}"
            if place not in places:
                places.add(place)
                print(f"\nFOUND {place}", flush=True)
                file = crashes / f"{hashlib.sha256(data).hexdigest()[:16]}.bin"
                file.write_bytes(data)
                file.with_suffix(".txt").write_text(
                    "".join(traceback.format_exception(error)), errors="replace"
                )
        if count >= runs:
            stack.close()
            os._exit(bool(places))

    if "atheris" not in sys.modules:
        rng, seeds = random.Random(seed), list(target.seeds())
        while True:
            one(target.mutated(rng.choice(seeds), rng))

    def custom(data: bytes, longest: int, number: int) -> bytes:
        rng = random.Random(number)
        if rng.random() < 0.5:
            return target.mutated(bytes(data), rng)[:longest]
        return bytes(atheris.Mutate(data, longest))

    for each in target.seeds():
        (corpus / hashlib.sha256(each).hexdigest()[:16]).write_bytes(each)
    limits = [f"-max_len={target.max_bytes}", "-timeout=60", "-rss_limit_mb=1500"]
    # A seed adds no coverage if C code or another process decodes it, so libFuzzer must be told to keep it.
    options = [f"-seed={seed}", "-keep_seed=1", *limits, f"-artifact_prefix={crashes}/", str(corpus)]
    atheris.Setup([sys.argv[0], *options], one, custom_mutator=custom)
    atheris.Fuzz()


if __name__ == "__main__":
    sys.exit(main())

"""Put each mutant into a copy of the tree and expect the tests to fail.

python -m tests.proof.mutants.run                  all: tests, simulation and exhaustive search, for hours
python -m tests.proof.mutants.run --quick raft/core    the core's, until something notices each: minutes
python -m tests.proof.mutants.run 36 "two leaders"     by number of the bug, or by words of `why`
python -m tests.proof.mutants.run 30 --against "-m tests.proof.chaos --minutes 1"    does this notice it?

Exit 1 if a mutant lives, if one does not fit any more, or if what noticed one fails without it, too.
"""

from __future__ import annotations

import argparse
import contextlib
import os
import re
import shlex
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path
from queue import SimpleQueue

from tests.proof.mutants import core, machine, node, storage
from tests.proof.mutants.catalogue import Mutant

ROOT = Path(__file__).resolve().parents[3]
MUTANTS = (*core.MUTANTS, *storage.MUTANTS, *node.MUTANTS, *machine.MUTANTS)
# Where a bug of these files should show, quickest first. The first path that matches counts.
STAGES = {
    "raft/core": ("tests/raft/core/test_scripts.py", "tests/raft/core", "tests/raft/worker"),
    "raft/storage": ("tests/raft/storage",),
    "raft/worker/loop.py": (
        "tests/raft/worker/test_loop.py",
        "tests/raft/test_node.py",
        "tests/cluster/test_node.py",
    ),
    "raft/worker/disk_watch.py": ("tests/raft/adapter/test_guest.py", "tests/proof/nodes/test_hung_disk.py"),
    "raft/worker": ("tests/raft/worker", "tests/server", "tests/fleet", "tests/cluster/test_followers.py"),
    "raft/application/sessions.py": (
        "tests/raft/test_replicated.py",
        "tests/machine/test_sessions.py",
        "tests/raft/worker",
    ),
    "fleet": ("tests/fleet", "tests/cluster/test_followers.py"),
    "machine": ("tests/machine", "tests/server"),
    "clients": ("tests/clients", "tests/server"),
    "raft/peers": ("tests/raft/peers",),
    "raft/life_cycle/opening.py": ("tests/raft/adapter/test_one_history.py",),
    "raft/settings/paths.py": ("tests/raft/adapter/test_one_history.py",),
    "raft/node.py": ("tests/raft/test_node.py", "tests/cluster/test_node.py"),
    "ledger/money": ("tests/cli/payouts/test_books.py", "tests/ledger", "tests/operations"),
    "ledger": ("tests/ledger", "tests/machine"),
    "database": ("tests/database",),
}
SIMULATED = (
    *("raft/core", "raft/storage", "raft/worker", "raft/node.py", "raft/application/sessions.py"),
    *("fleet", "machine", "ledger"),
)


@dataclass(slots=True)
class Verdict:
    """What noticed a mutant, "" for nothing: the first test that failed, the simulation or the command of
    --against, and the exhaustive search (None if it was not asked)."""

    mutant: Mutant
    test: str = ""
    other: str = ""
    searched: str | None = None

    @property
    def lives(self) -> bool:
        """Nothing noticed it, or not all that had to."""
        return not (self.test or self.other) or self.searched == ""

    def __str__(self) -> str:
        noticed = "; ".join(filter(None, (self.test, self.other, self.searched)))
        return f"{self.mutant.bug or 'own':>3}  {self.mutant.why}\n     {'LIVES ' * self.lives}{noticed}"


def copy_tree(directory: Path) -> Path:
    """What the tests need of this checkout."""
    ignored = shutil.ignore_patterns(".*", "__pycache__", "plots", "data", "demo-data", "build")
    return Path(shutil.copytree(ROOT, directory, symlinks=True, ignore=ignored))


@contextlib.contextmanager
def planted(mutant: Mutant, tree: Path) -> Iterator[None]:
    """The tree has this bug meanwhile."""
    path = tree / "super_node" / mutant.file

    def write(text: str) -> None:
        path.write_text(text, encoding="utf-8")
        # Python takes a file of the same size and the same second for the one that it has compiled.
        for compiled in path.parent.glob(f"__pycache__/{path.stem}.*"):
            compiled.unlink()

    whole = path.read_text(encoding="utf-8")
    write(whole.replace(mutant.old, mutant.new))
    try:
        yield
    finally:
        write(whole)


def fits(mutant: Mutant) -> bool:
    """Whether what it replaces stands once in its file."""
    path = ROOT / "super_node" / mutant.file
    return path.exists() and path.read_text(encoding="utf-8").count(mutant.old) == 1


def python(tree: Path, *words: str) -> subprocess.CompletedProcess[str]:
    """Run Python in the tree."""
    return subprocess.run([sys.executable, *words], cwd=tree, capture_output=True, text=True, check=False)


def first_failure(tree: Path, *tests: str) -> str:
    """The first of these tests that fails."""
    run = python(tree, "-m", "pytest", "-x", "--tb=no", "--assert=plain", *tests)
    failed = re.search(r"^(?:FAILED|ERROR) (tests/.*?)(?: - .*)?$", run.stdout, re.MULTILINE)
    return failed[1] if failed else ""


def first_red_seed(tree: Path, seeds: int) -> str:
    """The first simulated schedule that fails, and why."""
    options = f"--seeds {seeds} --jobs 1 --failures 1 --shrink 0"
    run = python(tree, "-m", "tests.proof.simulation", *options.split())
    if not run.returncode:
        return ""
    failed = re.search(r"^FAILED (.*)", run.stdout, re.MULTILINE)
    return failed[1][:200] if failed else run.stderr.strip()[-200:]  # it does not even start


def search(tree: Path, scope: str, states: int = 400_000) -> tuple[str, str]:
    """The property that the exhaustive search finds broken ("" for none), and all that it prints."""
    run = python(tree, "-m", "tests.proof.model", scope, "--states", str(states))
    return run.stdout.split("\n\n")[1] if "  violated\n" in run.stdout else "", run.stdout + run.stderr


def failure_of(tree: Path, words: str) -> str:
    """The last line of Python with these arguments, if it fails."""
    run = python(tree, *shlex.split(words))
    return (run.stdout or run.stderr or "it fails").strip().splitlines()[-1] if run.returncode else ""


def judge(mutant: Mutant, tree: Path, options: argparse.Namespace) -> Verdict:
    """Try one mutant in a tree, which is whole again afterwards."""
    verdict = Verdict(mutant)
    with planted(mutant, tree):
        if options.against:
            verdict.other = failure_of(tree, options.against)
            return verdict
        named = [f"tests/raft/core/{mutant.test}"] if mutant.test else []
        stages = next(found for area, found in STAGES.items() if mutant.file.startswith(area))
        verdict.test = next(filter(None, (first_failure(tree, each) for each in (*named, *stages))), "")
        if options.seeds and mutant.file.startswith(SIMULATED) and not (options.quick and verdict.test):
            verdict.other = first_red_seed(tree, options.seeds)
        if mutant.scope and not options.quick:
            verdict.searched = search(tree, mutant.scope)[0]
    return verdict


def false_alarm(verdicts: Sequence[Verdict], tree: Path, options: argparse.Namespace) -> str:
    """What has noticed a mutant and fails in the whole tree as well."""
    if options.against:
        return failure_of(tree, options.against)
    tests = sorted({each.test for each in verdicts if each.test})
    failed = first_failure(tree, *tests) if tests else ""
    if not failed and any(each.other and not each.test for each in verdicts):
        return first_red_seed(tree, options.seeds)
    return failed


def run_all(mutants: Sequence[Mutant], options: argparse.Namespace) -> bool:
    """Judge them, each job in a tree of its own; a line for each as it ends. Whether all died."""
    with tempfile.TemporaryDirectory() as directory, ThreadPoolExecutor(options.jobs) as pool:
        trees: SimpleQueue[Path] = SimpleQueue()
        for number in range(options.jobs):
            trees.put(copy_tree(Path(directory) / f"tree{number}"))

        def one(mutant: Mutant) -> Verdict:
            tree = trees.get()
            try:
                return judge(mutant, tree, options)
            finally:
                trees.put(tree)

        verdicts = []
        for verdict in pool.map(one, mutants):
            verdicts.append(verdict)
            print(f"{len(verdicts):>3}/{len(mutants)} {verdict}", flush=True)
        living = sum(each.lives for each in verdicts)
        print(f"{len(verdicts)} mutants, {living} of them live", flush=True)
        if alarm := false_alarm(verdicts, trees.get(), options):
            print(f"but this fails without a mutant, too: {alarm}")
    return not living and not alarm


def is_meant(mutant: Mutant, word: str) -> bool:
    """word: the number of its bug, the beginning of its file's path, or words of its `why`."""
    return mutant.bug == int(word) if word.isdigit() else mutant.file.startswith(word) or word in mutant.why


def main() -> int:
    """See above."""
    parser = argparse.ArgumentParser(
        prog="python -m tests.proof.mutants.run",
        description=__doc__,
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    parser.add_argument("which", nargs="*", help="numbers of bugs, folders, files or words; default: all")
    parser.add_argument("--quick", action="store_true", help="stop at the first test that notices a mutant")
    parser.add_argument(
        "--against", metavar="WORDS", help="run Python with these words in place of the tests"
    )
    parser.add_argument("--jobs", type=int, default=os.cpu_count() or 1, help="so many at a time")
    parser.add_argument("--seeds", type=int, default=400, help="simulated schedules for each, at the most")
    options = parser.parse_args()
    mutants = [each for each in MUTANTS if any(is_meant(each, word) for word in options.which or [""])]
    if not mutants:
        parser.error("no such mutant")
    if unfit := [f"{each.why}: does not fit {each.file} any more" for each in mutants if not fits(each)]:
        raise SystemExit("\n".join(unfit))
    return 0 if run_all(mutants, options) else 1


if __name__ == "__main__":
    sys.exit(main())

"""Three real nodes live through mishaps in random order. After each the cluster has to be back: by itself, or
once the operator has done what the log said. Most mishaps need root."""

from __future__ import annotations

import argparse
import random
import shutil
import signal
import sys
import tempfile
from collections.abc import Sequence
from pathlib import Path

from rich import box
from rich.table import Column, Table

from super_node.cli.output import console, progress_bar
from tests.proof.mishaps.run import NEEDS, MishapRun, Survived, draw, possible


def main() -> int:
    """Exit 0 if nothing was wrong, 1 if something was, 2 for wrong arguments. SIGTERM ends it as Ctrl-C does:
    nodes, disks and namespaces are taken away."""
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    seed, mishaps = _arguments()
    directory = Path(tempfile.mkdtemp(prefix="super-node-mishaps-"))
    print(f"seed {seed}, logs in {directory}", flush=True)
    with progress_bar() as (stage, advance):

        def begins(kind: str) -> None:
            stage(f"{len(run.survived) + 1}/{len(mishaps)} {kind:28}", len(mishaps))
            advance(len(run.survived))

        run = MishapRun(directory, seed, mishaps, begins)
        report = run.run()
    done = len(run.survived)
    console().print(_table(run.survived))
    print(f"back after {done} of {len(mishaps)} mishaps, in {report.seconds:.0f} s")
    if report.violations:
        where = f"in mishap {done + 1}, {mishaps[done]}" if done < len(mishaps) else "at the end"
        print(f"VIOLATIONS {where}:", *report.violations, sep="\n")
        print(f"everything is in {directory} (look at timeline.txt first)")
        return 1
    print(f"{report.operations['ok']:,} answered operations are linearizable, and the ledger is exact")
    shutil.rmtree(directory)
    return 0


def _table(survived: Sequence[Survived]) -> Table:
    figures = (Column(name, justify="right") for name in ("times", "longest"))
    table = Table("mishap", *figures, "done as the log said", box=box.HORIZONTALS)
    for kind in NEEDS:
        if alike := [each for each in survived if each.kind == kind]:
            typed = ", ".join(sorted({what for each in alike for what in each.typed}))
            table.add_row(kind, str(len(alike)), f"{max(each.seconds for each in alike):.1f} s", typed)
    return table


def _arguments() -> tuple[int, list[str]]:
    """The seed and the mishaps."""
    parser = argparse.ArgumentParser(prog="python -m tests.proof.mishaps", description=__doc__)
    parser.add_argument("--count", type=int, default=100, help="how many; default: 100")
    seed = random.SystemRandom().randrange(10**6)
    parser.add_argument("--seed", type=int, default=seed, help="decides the order; default: drawn anew")
    parser.add_argument("--only", metavar="KIND", help=f"comma between {', '.join(NEEDS)}")
    given, kinds = parser.parse_args(), possible()
    if given.count < 1:
        parser.error(f"--count wants 1 or more, got {given.count}")
    wanted = given.only.split(",") if given.only else list(NEEDS)
    for kind in (kind for kind in wanted if kind not in kinds):
        if kind not in NEEDS:
            parser.error(f"no mishap {kind!r}; there are {', '.join(NEEDS)}")
        if given.only:
            parser.error(f"{kind} needs root and {NEEDS[kind]}")
        print(f"without {kind}: it needs root and {NEEDS[kind]}", file=sys.stderr)
    return given.seed, draw(given.seed, [kind for kind in wanted if kind in kinds], given.count)


if __name__ == "__main__":
    try:
        sys.exit(main())
    except KeyboardInterrupt:
        sys.exit(130)

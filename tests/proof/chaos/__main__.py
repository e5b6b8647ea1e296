"""Faults on a real cluster.

python -m tests.proof.chaos --minutes 5 [--nodes 3|5] [--faults disk,…] [--seed S]     one run
python -m tests.proof.chaos --minutes 30 --mixes all [--out DIR]     all mixes, one after the other
python -m tests.proof.chaos --minutes 5 --machine     the nodes replicate a user's StateMachine
python -m tests.proof.chaos --minutes 5 --machine --rows 100000     with a large state
python -m tests.proof.chaos --minutes 5 --machine --serve     with `super-raft serve` and clients
"""

from __future__ import annotations

import argparse
import random
import shutil
import signal
import sys
import tempfile
import time
from collections.abc import Callable
from pathlib import Path

from tests.proof.chaos.machine import MachineRun
from tests.proof.chaos.mixes import MIXES, Mix, names_of
from tests.proof.chaos.nemesis import GROUPS, KINDS, NEEDS, kinds_of
from tests.proof.chaos.run import Options, Run


def main() -> int:
    """Exit 0 if nothing was wrong, 1 if something was, 2 for wrong arguments. SIGTERM ends it as Ctrl-C does:
    nodes, disks and namespaces are taken away."""
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    given, parser = _arguments()
    if given.rows < 0 or (given.rows and not given.machine):
        parser.error("--rows requires a positive number, and --machine (MACHINE=1)")
    if given.serve and not given.machine:
        parser.error("--serve requires --machine (MACHINE=1)")
    out = (given.out or Path(tempfile.mkdtemp(prefix="super-node-chaos-"))).resolve()
    failed = []
    try:
        mixes = {name: MIXES[name] for name in names_of(given.mixes)} if given.mixes else {}
        mixes = mixes or {"run": Mix(given.nodes, given.faults, power=given.machine)}
        kinds = {name: _usable(mix.faults, given.older) for name, mix in mixes.items()}
    except ValueError as error:
        parser.error(str(error))
    run_class = MachineRun if given.machine else Run
    for number, (name, mix) in enumerate(mixes.items()):
        options = Options(
            out / name, given.minutes * 60, given.seed + number, mix.nodes, kinds[name],
            lease_reads=mix.lease_reads, power=mix.power, secure=given.secure, older=given.older,
            rows=given.rows, serve=given.serve,
        )  # fmt: skip
        if mix.claims:
            options.period_s = 0
        shutil.rmtree(options.directory, ignore_errors=True)
        run = run_class(options, _progress(options.seconds))
        print(f"=== {name}: seed {options.seed}, {mix.nodes} nodes: {', '.join(options.kinds)}", flush=True)
        report = run.run()
        print()
        for what, value in vars(report).items():
            if what not in ("growth", "violations") and value != {}:
                print(f"{what}: {value}")
        print("\n".join(["VIOLATIONS:", *report.violations] if report.violations else ["no violations"]))
        if report.violations:
            failed.append(name)
            print(f"everything is in {options.directory} (look at timeline.txt first)", flush=True)
        else:
            shutil.rmtree(options.directory, ignore_errors=True)
    return 1 if failed else 0


def _usable(faults: str, older: str) -> tuple[str, ...]:
    """The kinds of faults for which the programs are there. ValueError names an unknown one."""
    kinds = kinds_of(faults.split(","))
    if older:  # once its last node was removed, the rules version would rise and keep that release out
        kinds = [kind for kind in kinds if kind not in ("grow", "shrink")]
    missing = {kind: NEEDS[kind] for kind in kinds if kind in NEEDS and shutil.which(NEEDS[kind]) is None}
    for kind, program in missing.items():
        print(f"without {kind}: {program} is not installed", file=sys.stderr)
    return tuple(kind for kind in kinds if kind not in missing)


def _progress(seconds: float) -> Callable[[str], None]:
    began = time.monotonic()

    def show(text: str) -> None:
        if sys.stderr.isatty():
            line = f"{time.monotonic() - began:4.0f}/{seconds:.0f} s  {text}"
            print(f"\r\x1b[K{line[:170]}", end="", file=sys.stderr, flush=True)

    return show


def _arguments() -> tuple[argparse.Namespace, argparse.ArgumentParser]:
    parser = argparse.ArgumentParser(
        prog="python -m tests.proof.chaos",
        description=__doc__,
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    parser.add_argument("--mixes", default="", help=f"all, or comma between {', '.join(MIXES)}")
    parser.add_argument("--minutes", type=float, default=5.0, help="of each mix")
    parser.add_argument("--nodes", type=int, choices=(3, 5), default=3, help="without --mixes")
    faults = f"without --mixes; comma between them; groups {', '.join(GROUPS)}; kinds {', '.join(KINDS)}"
    parser.add_argument("--faults", default="all", help=faults)
    seed = random.SystemRandom().randrange(10**6)
    parser.add_argument("--seed", type=int, default=seed, help="decides the schedule; default: drawn anew")
    parser.add_argument("--secure", action="store_true", help="TLS on all ports, and users")
    program = parser.add_mutually_exclusive_group()
    program.add_argument(
        "--older", default="", metavar="COMMIT", help="the nodes with odd ids run this release"
    )
    program.add_argument(
        "--machine", action="store_true", help="each node is a program with its own StateMachine"
    )
    parser.add_argument("--rows", type=int, default=0, help="with --machine: the size of a large state")
    parser.add_argument("--serve", action="store_true", help="with --machine: the nodes are super-raft serve")
    parser.add_argument("--out", type=Path, metavar="DIR", help="for the runs in which something was wrong")
    return parser.parse_args(), parser


if __name__ == "__main__":
    try:
        sys.exit(main())
    except KeyboardInterrupt:
        sys.exit(130)

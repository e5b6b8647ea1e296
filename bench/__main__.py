"""Measures the cases one after the other. A whole run writes bench/results.yaml and docs/benchmarks.md.

A case that fails, or is not done when its share of the time is over, is recorded as failed; the next one goes
on. Whatever a case starts ends with it.
"""

from __future__ import annotations

import argparse
import os
import platform
import re
import resource
import signal
import subprocess
import sys
import tempfile
import time
import traceback
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import asdict, fields
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

import yaml

from bench import (
    backups,
    checks,
    comeback,
    comparison,
    cost,
    daily_totals,
    dashboards,
    distance,
    failover,
    followers,
    idle,
    large_state,
    loads,
    machine_recovery,
    own_machine,
    periods,
    probes,
    raft_client,
    scoring,
    small_machine,
)
from bench.page import page, sections
from bench.run import ROOT, SOURCES, Amounts, Run
from super_node.cli.output import ended_by_sigterm, progress_bar

RESULTS, PAGE = ROOT / "bench/results.yaml", ROOT / "docs/benchmarks.md"
IN_MEMORY = ("tmpfs", "ramfs")
# Each with its share of --minutes. What a case leaves of it goes to the next ones.
CASES: dict[str, tuple[Callable[[Run], Any], int]] = {
    "cost": (cost.beside_prometheus, 1600),
    "speed": (loads.speed, 240),
    "etcd": (loads.beside_etcd, 40),
    "machine": (own_machine.beside_pysyncobj, 480),
    "raft-client": (raft_client.beside_etcd, 160),
    "states": (large_state.large_states, 900),
    "huge-states": (large_state.huge_states, 900),
    "recovery": (machine_recovery.failover_and_memory, 300),
    "sizes": (loads.sizes, 80),
    "scripts": (loads.scripts, 45),
    "keys": (loads.many_keys, 45),
    "steady": (loads.steady, 70),
    "failover": (failover.failover, 55),
    "clients": (comeback.clients, 300),
    "distance": (distance.distance, 900),
    "followers": (followers.ten_thousand, 270),
    "scoring": (scoring.cost_of_a_turn, 150),
    "idle": (idle.idle_and_status, 100),
    "probes": (probes.beside_exporter, 700),
    "checks": (checks.beside_sets, 390),
    "periods": (periods.close_and_pay, 1200),
    "backups": (backups.while_probing, 360),
    "memory": (small_machine.memory, 450),
    "dashboards": (dashboards.open_and_watch, 750),
    "days": (daily_totals.memory, 400),
    "million": (followers.million, 1500),
}


class OutOfTime(BaseException):
    """No Exception, so that no loop that tries again takes it for a passing fault."""


def main(arguments: Sequence[str] | None = None) -> int:
    """0; 1 if a case failed; 2 for wrong arguments; 130 after Ctrl-C."""
    options = parse(arguments)
    if options.render:
        PAGE.write_text(page(yaml.safe_load(RESULTS.read_text())))
        return 0
    os.environ["PATH"] += ":/usr/sbin"  # where dnsmasq is
    _, most_files = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (most_files, most_files))
    amounts = Amounts(**{field.name: getattr(options, field.name) for field in fields(Amounts)})
    results: dict[str, Any] = {"machine": machine(options.program), "amounts": asdict(amounts), "cases": {}}
    if options.against:
        results["machine"]["against"] = _first_line(*options.against, "--version")
        if options.against_commit:  # the version of a checkout is that of the previous release
            results["machine"]["against"] += f", commit {options.against_commit}"
    names, began = options.only or list(CASES), time.monotonic()
    deadline = began
    try:
        with ended_by_sigterm():
            for name in names:
                deadline += 60 * options.minutes * CASES[name][1] / sum(CASES[each][1] for each in names)
                results["cases"][name] = measure(name, options, amounts, began, deadline)
                results["machine"]["minutes"] = round((time.monotonic() - began) / 60, 1)
                if not options.only:
                    _save(results)
    except KeyboardInterrupt:
        print("bench: interrupted", file=sys.stderr)
        return 130
    if not options.only:
        PAGE.write_text(page(results))
    elif options.record:
        recorded = yaml.safe_load(RESULTS.read_text())
        cases = recorded["cases"] | results["cases"]
        recorded["cases"] = {name: cases[name] for name in CASES if name in cases}
        recorded.setdefault("repeated", {}).update({name: dict(results["machine"]) for name in names})
        _save(recorded)
        PAGE.write_text(page(recorded))
    print(sections(results))
    if options.against:
        print(f"\n{comparison.section(results)}")
    return int(any("failed" in found for found in results["cases"].values()))


def _save(results: dict[str, Any]) -> None:
    RESULTS.write_text(yaml.safe_dump(results, default_flow_style=None, sort_keys=False, width=200))


def parse(arguments: Sequence[str] | None) -> argparse.Namespace:
    """Exits with 2 and a line for what makes no sense."""
    parser = argparse.ArgumentParser(prog="python -m bench", description=__doc__)
    add = parser.add_argument
    add("--only", type=_cases, metavar="CASE,…", help=f"print these, and write nothing: {', '.join(CASES)}")
    add("--record", action="store_true", help="with --only: replace these cases in the results and the page")
    add("--render", action="store_true", help="only write the page, from the recorded results")
    add(
        "--program",
        type=_program,
        default=SOURCES,
        metavar="FILE",
        help="an installed super-node; default: the sources",
    )
    add("--against", type=_program, default=(), metavar="FILE", help="another one, to compare with")
    add("--against-commit", metavar="COMMIT", help="the commit of that one, for the page")
    add("--dir", default=tempfile.gettempdir(), help="where the servers' data goes; on a disk")
    add(
        "--minutes",
        type=float,
        default=210.0,
        metavar="N",
        help="for all cases together; default: %(default)s",
    )
    for name, default in asdict(Amounts()).items():
        add(
            f"--{name.replace('_', '-')}",
            type=type(default),
            default=default,
            metavar="N",
            help="default: %(default)s",
        )
    options = parser.parse_args(arguments)
    for name in ("minutes", *asdict(Amounts())):
        if not getattr(options, name) > 0:
            parser.error(f"--{name.replace('_', '-')} wants more than 0")
    if options.record:
        for name, amount in yaml.safe_load(RESULTS.read_text())["amounts"].items():
            if getattr(options, name) != amount:
                parser.error(
                    f"--record requires the recorded amounts: give --{name.replace('_', '-')} {amount}"
                )
    if not Path(options.dir).is_dir():
        parser.error(f"--dir: {options.dir} is no directory")
    if not options.render and _first_line("stat", "-f", "-c", "%T", options.dir) in IN_MEMORY:
        parser.error(f"{options.dir} is in memory, where a sync costs nothing: give --dir")
    return options


def _cases(text: str) -> list[str]:
    if unknown := [name for name in text.split(",") if name not in CASES]:
        raise argparse.ArgumentTypeError(f"there is no case {unknown[0]!r}; there are {', '.join(CASES)}")
    return text.split(",")


def _program(text: str) -> tuple[str]:
    if not os.access(text, os.X_OK):
        raise argparse.ArgumentTypeError(f"{text} is no program; `make installed` makes one")
    return (str(Path(text).absolute()),)


def measure(name: str, options: argparse.Namespace, amounts: Amounts, began: float, deadline: float) -> Any:
    """What the case has found, or {"failed": why}."""
    with (
        tempfile.TemporaryDirectory(
            prefix="super-node-bench-", dir=options.dir, ignore_cleanup_errors=True
        ) as path,
        progress_bar() as (stage, advance),
    ):

        def tell(what: str, done: int, total: int) -> None:
            line = (
                f"{(time.monotonic() - began) / 60:4.1f} of at most {options.minutes:g} min, {name}: {what}"
            )
            stage(line, total)
            advance(done)
            if not sys.stderr.isatty():
                print(line, file=sys.stderr, flush=True)

        try:
            with _ended_at(deadline):
                tell("starting", 0, 1)
                return CASES[name][0](Run(amounts, Path(path), tell, options.program, options.against))
        except (Exception, OutOfTime) as error:  # noqa: BLE001 - the other cases go on
            traceback.print_exc()
            for log in sorted(Path(path).rglob("*.log")):
                for line in log.read_text(errors="replace").splitlines()[-3:]:
                    print(f"  {log.relative_to(path)}: {line[:200]}", file=sys.stderr)
            return {"failed": " ".join(f"{type(error).__name__}: {error}".split())}


@contextmanager
def _ended_at(deadline: float) -> Iterator[None]:
    def ring(*_: object) -> None:
        raise OutOfTime("its share of --minutes is over")

    before = signal.signal(signal.SIGALRM, ring)
    signal.setitimer(signal.ITIMER_REAL, max(0.001, deadline - time.monotonic()))
    try:
        yield
    finally:
        signal.setitimer(signal.ITIMER_REAL, 0)
        signal.signal(signal.SIGALRM, before)


def machine(program: Sequence[str]) -> dict[str, Any]:
    """Where, when and with what it is measured."""
    model = re.search(r"model name\s*: (.*)", Path("/proc/cpuinfo").read_text())
    return {
        "started": datetime.now(UTC).strftime("%Y-%m-%d %H:%M UTC"),
        "commit": _first_line("git", "-C", str(ROOT), "describe", "--always", "--dirty", "--exclude=*"),
        "cpu": model[1] if model else platform.machine(),
        "cores": os.cpu_count(),
        "memory_gib": round(os.sysconf("SC_PAGE_SIZE") * os.sysconf("SC_PHYS_PAGES") / 2**30, 1),
        "kernel": platform.release(),
        "python": platform.python_version(),
        "program": _first_line(*program, "--version"),
        "redis": _first_line("redis-server", "--version").partition(" sha")[0],
        "etcd": _first_line("etcd", "--version"),
        "load": round(os.getloadavg()[0], 2),
    }


def _first_line(*command: str) -> str:
    try:
        return subprocess.run(command, capture_output=True, text=True, timeout=20).stdout.partition("\n")[0]
    except OSError:
        return f"no {command[0]}"


if __name__ == "__main__":
    sys.exit(main())

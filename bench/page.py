"""docs/benchmarks.md, from the results of one run. Its prose tells the method, never the outcome."""

from __future__ import annotations

import math
from collections.abc import Callable, Iterable, Mapping, Sequence
from statistics import median
from textwrap import fill
from typing import Any

from bench.checks import A_MINUTE
from bench.comeback import PATIENCE_S
from bench.figures import percentile
from bench.followers import JOINING, LONG_STEP_MS, MONGODB_S, TURNS
from bench.loads import OURS, REDIS, SNAPSHOT_EVERY, Compared, Series
from bench.timed_node import LONG_MS

Found = Mapping[str, Any]

# Of redis-server's rate, by load: b0272b2 and RedisRaft as measured on other days, and the goal.
RATIOS = {
    "SET, 1 client": (0.29, 0.49, 0.50),
    "SET, 50 clients": (0.39, 0.50, 0.65),
    "SET, 50 clients, pipeline 16": (0.32, 0.09, 0.50),
    "SET, 200 clients": (0.57, 0.45, 0.70),
    "GET, 50 clients, quorum read": (0.52, 0.68, 0.75),
}
FAILOVER_MS = 100
BESIDE_CHECKS = 0.95  # of the rate without them

HEAD = """\
# Benchmarks

`make bench` makes this page from one run; [performance](internals/performance.md) tells where the time goes.

Measured {started} at commit {commit}, in {minutes} minutes: {cores} cores ({cpu}), {memory_gib} GiB,
Linux {kernel}, Python {python}; {program}; {redis}; {etcd}. The load average before was {load}.

Three nodes on loopback with the shipped settings, so every write is on disk at a majority; values of 64
bytes, {tenth:,} keys. Nodes, peers and load share the cores. The yardstick is `redis-server` alone with
`appendfsync always`: one process, no consensus. In each round `redis-benchmark` loads one system after
the other for about {seconds} s. A ratio is taken within a round; tables give the median of the rounds,
and in brackets the quartiles. CPU is that of the loaded node + the mean of the other members."""

AGAIN = """\
## Run it again

```
make bench                                          # everything, and this page: 23 minutes at most
make bench-quick                                    # the five ratios alone: 2 minutes
make bench-quick BENCH="--against ../old/.venv-installed/bin/super-node --rounds 30"  # two builds in turns
make bench BENCH="--only million --million 200000"  # some cases, other amounts; --help lists them
make bench BENCH="--only clients"                   # the clients of a node that dies: 4 minutes
.venv/bin/python -m bench --render                  # this page again, from bench/results.yaml
```"""


def page(results: Found) -> str:
    """The whole page."""
    amounts = results["amounts"]
    head = HEAD.format(**results["machine"], tenth=amounts["keys"] // 10, seconds=amounts["seconds"])
    return "\n\n".join([head, sections(results), AGAIN]) + "\n"


def sections(results: Found) -> str:
    """A section for each case that was run."""
    parts = []
    for case, found in results["cases"].items():
        title, section = _SECTIONS[case]
        failed = [f"**Not measured:** `{found['failed']}`"] if "failed" in found else []
        parts += [f"## {title}", *(failed or section(found, results["amounts"]))]
    return "\n\n".join(
        part if part.startswith("|") else fill(part, 120, break_on_hyphens=False) for part in parts
    )


def _speed(found: Compared, amounts: Found) -> list[str]:
    rows = []
    for load, (before, redis_raft, goal) in RATIOS.items():
        ratios = _ratios(found[load][OURS], found[load][REDIS])
        shown = (f"{each:.2f}" for each in (before, redis_raft, goal))
        rows.append([load, *shown, _spread(ratios), _verdict(round(median(ratios), 2) >= goal)])
    return [
        _table(
            [
                "× redis-server",
                "b0272b2 ¹",
                "RedisRaft ¹",
                "goal",
                f"this run, {amounts['rounds']} rounds",
                "",
            ],
            rows,
        ),
        "¹ Not measured by this run: taken on other days, in turns with redis-server on a machine with 2 "
        "cores. b0272b2 is an earlier commit of super node, RedisRaft a Raft module for Redis in C.",
        _compared(found),
    ]


def _etcd(found: Compared, _amounts: Found) -> list[str]:
    return [
        "etcd has three members and its default settings. Its Puts come over gRPC from "
        "bench/etcd_client.py, which is Python, where `redis-benchmark` is C.",
        _compared(found),
    ]


def _sizes(found: Compared, _amounts: Found) -> list[str]:
    return ["Large values are written to 1,000 keys.", _compared(found)]


def _scripts(found: Compared, _amounts: Found) -> list[str]:
    rows = []
    for load, systems in found.items():
        ours, incr = systems[OURS], found[f"INCR,{load.rpartition(',')[2]}"][OURS]
        rows.append(
            [load, _number(median(ours["rate"])), "" if ours is incr else _spread(_ratios(ours, incr))]
        )
    return [
        "50 clients and one key. The count is that of the library limits. The unlock is redis-py's, sent as "
        "text, for a lock that is another's.",
        _table(["load", "per second", "÷ INCR"], rows),
    ]


def _keys(found: Found, amounts: Found) -> list[str]:
    rows = [
        [system, f"{empty:,.0f}", f"{full:,.0f}", f"{(full - empty) * 2**20 / amounts['keys']:,.0f}"]
        for system, (empty, full) in found["memory_mib"].items()
    ]
    head = ["one process", "empty, MiB", f"with {amounts['keys']:,} keys, MiB", "bytes a key"]
    return [_compared(found["loads"]), _table(head, rows)]


def _steady(found: Found, amounts: Found) -> list[str]:
    slices = found["slices"]
    names = {
        "rate": "per second",
        "p99_ms": "p99 ms",
        "max_ms": "slowest, ms",
        "memory_mib": "largest node, MiB",
    }
    rows = [
        [name, *(_number(pick(slices[key])) for pick in (median, min, max)), _number(slices[key][-1])]
        for key, name in names.items()
    ]
    return [
        f"SETs of 50 clients without a pause, with `snapshot_every_entries: {SNAPSHOT_EVERY}`. Snapshots of "
        f"the leader meanwhile: {found['snapshots']}. Elections: {found['elections']}.",
        _table(
            [
                f"{amounts['rounds']} slices of {5 * amounts['seconds']:g} s",
                "median",
                "lowest",
                "highest",
                "last",
            ],
            rows,
        ),
    ]


def _failover(found: Found, _amounts: Found) -> list[str]:
    gaps = found["gaps_ms"]
    figures = map(_number, (min(gaps), median(gaps), percentile(gaps, 90), max(gaps)))
    row = [str(len(gaps)), *figures, f"median < {FAILOVER_MS} ms", _verdict(median(gaps) < FAILOVER_MS)]
    return [
        "From SIGKILL of the leader until a write that began afterwards, through either of the other "
        "nodes, is answered OK. The killed node has caught up before the next kill. No other load.",
        _table(["kills", "best ms", "median ms", "p90 ms", "worst ms", "goal", ""], [row]),
    ]


def _clients(found: Found, _amounts: Found) -> list[str]:
    rows = []
    for client, failures in found["seconds"].items():
        times = [[math.inf if took is None else took for took in each] for each in failures.values()]
        figures = (pick(each) for each in times for pick in (median, max))
        rows.append([*client.split("|"), *("–" if took == math.inf else f"{took:.2f}" for took in figures)])
    return [
        "Seconds from SIGKILL or SIGSTOP of the leader until a client of that node has the answer to a write "
        f"that began afterwards; –: not within {PATIENCE_S:g} s. Of each there are {len(times[0])}. All "
        "clients run at once and write every 20 ms, with the code and the proxy of "
        f"[client failover](guides/client-failover.md). They are {found['versions']}.",
        _table(["client", "settings", "killed, median", "worst", "silent, median", "worst"], rows),
    ]


def _followers(found: Found, amounts: Found) -> list[str]:
    lag = _number(found["mongodb"]["seconds"]) if "mongodb" in found else f"over {MONGODB_S:g}"
    rows = [
        _lost("acknowledged turns lost", found["lost"], found),
        _lost("missing in MongoDB", found["lost_in_mongodb"], found),
        [
            "from the last close until MongoDB has every turn, s",
            lag,
            "",
            "",
        ],
    ]
    return [
        f"{found['followers']:,} followers, each with a connection of its own and a turn every "
        f"{amounts['interval_s']:g} s; 2 % of them, others each time, miss it. MongoDB is one "
        f"`{found['database']}` on the same cores. A step is what a worker does between two waits, "
        f"timed by bench/timed_node.py; steps below {LONG_MS:g} ms count as "
        f"{LONG_MS:g}.",
        _table(["", "measured", "goal", ""], rows),
        *_phases(found),
    ]


def _checks(found: Found, amounts: Found) -> list[str]:
    ratios, (made, due) = _ratios(found, {"rate": found["without"]}), found["tests"]
    turns = " / ".join(f"{found['turns'][key]:,}" for key in ("answered", "excused", "missed"))
    rows = [
        ["SETs a second without checks", _number(median(found["without"])), "", ""],
        [
            f"with checks ÷ without, {len(ratios)} rounds",
            _spread(ratios),
            f"> {BESIDE_CHECKS}",
            _verdict(median(ratios) > BESIDE_CHECKS and made >= 0.99 * due),
        ],
        ["tests that reached the server", f"{made:,} of {due:,}", "", ""],
        ["nodes whose tests had too little spare time", str(found["replaced"]), "", ""],
        ["turns answered / excused / missed", turns, "", ""],
        *([f"CPU of an {name} test, µs", _number(us), "", ""] for name, us in found["cpu_us"].items()),
    ]
    return [
        f"SETs of 50 clients without a pause. In every second interval of {amounts['checks_interval_s']:g} s "
        f"each node tests {found['checks']:,} http checks, which is {A_MINUTE:,} a minute; in the two around "
        "it the same followers have no check. The three nodes' tests and the web server share the cores with "
        "the load. The goal counts only if 99 % of the tests are made. The turns include the members' own. "
        "CPU is that of the process that tests; for https it is taken afterwards, without the load.",
        _table(["", "measured", "goal", ""], rows),
    ]


def _million(found: Found, amounts: Found) -> list[str]:
    phases, count, (empty, full) = found["phases"], found["followers"], found["memory_mib"]
    serving = [phase for name, phase in phases.items() if name != JOINING]
    longest = {key: max(phase[key] for phase in serving) for key in ("step_ms", "step_cpu_ms")}
    rows = [
        _lost("acknowledged turns lost", found["lost"], found),
        *(
            [
                f"longest step once all have joined, {name}",
                _number(ms),
                f"≤ {LONG_STEP_MS}",
                _verdict(ms <= LONG_STEP_MS),
            ]
            for name, ms in zip(("ms on the clock", "ms of CPU"), longest.values(), strict=True)
        ),
    ]
    durations = {
        "snapshot": "the snapshot",
        "hash": "the hash",
        "restart": "until the killed node has caught up",
    }
    others = {
        **{
            f"{name}, s (closes meanwhile)": f"{_number(found[key]['seconds'])} ({found[key]['closes']})"
            for key, name in durations.items()
        },
        "elections; the kill and the handover take one each": str(found["elections"]),
        "JOINs a second": _number(count / phases[JOINING]["seconds"]),
        "leader's memory, MiB": _number(full),
        "of it for each follower, bytes": _number((full - empty) * 2**20 / count),
    }
    return [
        f"{count:,} followers on 99 connections; an interval of {amounts['million_interval_s']:g} s has up "
        f"to {TURNS:,} turns. The snapshot is asked for half a second before a close. So is the hash: the "
        "killed node is handed the lead again, and has one due. Its steps while it catches up do not "
        "count. MongoDB is the demo's stand-in at the lowest priority, with `outcomes: exceptions`: a "
        "database that is not meant to keep up.",
        _table(
            ["", "measured", "goal", ""], [*rows, *([name, value, "", ""] for name, value in others.items())]
        ),
        *_phases(found),
    ]


def _phases(found: Found) -> list[str]:
    head = ["phase", "s", "longest step, ms", "most CPU of a step, ms", f"steps over {LONG_STEP_MS} ms"]
    rows = [
        [
            name,
            *(_number(phase[key]) for key in ("seconds", "step_ms", "step_cpu_ms")),
            str(phase["long_steps"]),
            f"{phase['cpu']:.2f}",
            " / ".join(map(_number, phase["report_ms"])) or "–",
        ]
        for name, phase in found["phases"].items()
    ]
    errors = ", ".join(f"{count:,} {code}" for code, count in found["errors"].items()) or "none"
    table = _table([*head, "busiest node, cores", "REPORT p50 / p99 ms"], rows)
    return [table, f"Errors that followers met, and went on after: {errors}."]


def _lost(what: str, lost: int, found: Found) -> list[str]:
    return [what, f"{lost:,} of {found['acknowledged']:,}", "0", _verdict(lost == 0 < found["acknowledged"])]


def _compared(found: Compared) -> str:
    rows = []
    for load, systems in found.items():
        for system, series in systems.items():
            cpu = " + ".join(_number(median(series[key])) for key in ("cpu_us", "others_us") if key in series)
            figures = (_number(median(series[key])) for key in ("rate", "p50_ms", "p99_ms"))
            ratio = "" if system == OURS else _spread(_ratios(systems[OURS], series))
            rows.append([load if system == OURS else "", system, *figures, cpu, ratio])
    return _table(["load", "system", "per second", "p50 ms", "p99 ms", "CPU µs/op", "super node ÷ it"], rows)


def _ratios(ours: Series, theirs: Series) -> list[float]:
    return [a / b for a, b in zip(ours["rate"], theirs["rate"], strict=True)]


def _spread(ratios: Sequence[float]) -> str:
    return f"**{median(ratios):.2f}** ({percentile(ratios, 25):.2f}–{percentile(ratios, 75):.2f})"


def _number(value: float) -> str:
    return f"{value:,.{0 if value >= 100 else 1 if value >= 1 else 2}f}"


def _verdict(reached: bool) -> str:
    return "reached" if reached else "**missed**"


def _table(head: Sequence[str], rows: Iterable[Sequence[str]]) -> str:
    rule = ["---", *["---:"] * (len(head) - 1)]
    return "\n".join(f"| {' | '.join(row)} |" for row in (head, rule, *rows))


_SECTIONS: dict[str, tuple[str, Callable[[Any, Found], list[str]]]] = {
    "speed": ("Beside redis-server", _speed),
    "etcd": ("Beside etcd", _etcd),
    "sizes": ("Reads through a follower, large values, five nodes", _sizes),
    "scripts": ("Scripts", _scripts),
    "keys": ("Many keys", _keys),
    "steady": ("Steady load with snapshots", _steady),
    "failover": ("kill -9 of the leader", _failover),
    "clients": ("Clients of a node that dies", _clients),
    "followers": ("Followers with MongoDB", _followers),
    "checks": ("Checks beside SETs", _checks),
    "million": ("A million followers", _million),
}

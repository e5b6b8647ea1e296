"""docs/benchmarks.md, from the results of one run. Its prose describes the method, never the outcome."""

from __future__ import annotations

import math
from collections.abc import Callable, Mapping, Sequence
from statistics import median
from textwrap import fill
from typing import Any

from bench import (
    comparison,
    cost_page,
    distance,
    large_state_page,
    machine_recovery,
    own_machine,
    probes,
    raft_client,
    small_machine,
)
from bench.checks import A_MINUTE
from bench.comeback import PATIENCE_S
from bench.figures import percentile
from bench.followers import JOINING, LONG_STEP_MS, MONGODB_S, TURNS
from bench.loads import OTHER, OURS, SNAPSHOT_EVERY, Compared, Series
from bench.markdown import number, spread, table
from bench.scored_turns import DOWN_SHARE
from bench.sites import SITES
from bench.timed_node import LONG_MS

Found = Mapping[str, Any]

HEAD = """\
# Benchmarks

`make bench` generates this page from `bench/results.yaml`. Unless a section names its own run, the results
are from the run below. The [performance page](internals/performance.md) explains where the time goes.

- **Run:** started {started}, took {minutes} minutes; load average before the run: {load}.
- **Machine:** {cores} cores ({cpu}), {memory_gib} GiB, Linux {kernel}, Python {python}.
- **Software:** {program}; {redis}; {etcd}.

## Method

Unless a section says otherwise, three nodes run on loopback with the default settings, so every write is on
disk at a majority before it is acknowledged. There are {tenth:,} keys with values of 64 bytes. The nodes, the
systems they are compared with and the load generator share the same cores.

The baseline is a single `redis-server` with `appendfsync always`, which has no replication or consensus. In
each round, `redis-benchmark` loads each system in turn for about {seconds} s. Ratios are computed within a
round. Tables show the median of the rounds, with the quartiles in parentheses. CPU time is given as that of
the node under load + the mean of the other nodes.

A *step* is one iteration of a node's worker loop, during which the node answers no request. The longest step
varies widely, so the cases with followers and pay periods show medians over their runs (`--runs {runs}`), and
totals for losses and errors."""

AGAIN = """\
## Run the benchmarks

```sh
make bench                                          # run everything and rewrite this page: up to 3.5 hours
make bench-quick                                    # only the five ratios to redis-server: 2 minutes
make bench-quick BENCH="--against ../old/.venv-installed/bin/super-node --rounds 30"  # compare two builds
make bench BENCH="--only million --million 200000"  # selected cases with other sizes; see --help
sudo make bench BENCH="--only cost"                 # beside Prometheus: 23 minutes
make bench BENCH="--only machine,raft-client"       # a StateMachine and a RaftClient: 8 minutes
make bench BENCH="--only states"                    # large states: 15 minutes
.venv/bin/python -m bench.large_state --typed --serve  # one large state, as JSON; see --help
make bench BENCH="--only clients"                   # client failover: 4 minutes
sudo make bench BENCH="--only probes --record"      # repeat one case, and rewrite its section
sudo make bench BENCH="--only distance"             # three continents, beside etcd: 10 minutes
.venv/bin/python -m bench --render                  # regenerate this page from bench/results.yaml
```

`make bench` also measures the previous release, in alternating order, and prints the ratios. That release is
`PREVIOUS_COMMIT` in the Makefile."""


def page(results: Found) -> str:
    """The whole page."""
    amounts = results["amounts"]
    head = HEAD.format(**results["machine"], tenth=amounts["keys"] // 10, **amounts)
    return "\n\n".join([head, sections(results), AGAIN]) + "\n"


def sections(results: Found) -> str:
    """A section for each case that was run."""
    parts: list[str] = []
    for case, found in results["cases"].items():
        title, section = _SECTIONS[case]
        failed = [f"**Not measured:** `{found[key]}`" for key in ("failed", "skipped") if key in found]
        parts += [f"## {title}", *(failed or section(found, results["amounts"]))]
        run = results.get("repeated", {}).get(case)
        against = (run or results.get("machine", {})).get("against")
        if case == "speed" and against and not failed:
            parts += comparison.five_loads(found, against)
        if run:
            parts.append(
                "Run: {started}, {program}, {cores} cores ({cpu}), load average {load}.".format(**run)
            )
    return "\n\n".join(
        part if part.startswith("|") else fill(part, 120, break_on_hyphens=False) for part in parts
    )


def _speed(found: Compared, amounts: Found) -> list[str]:
    return [f"Each load has {amounts['rounds']} rounds.", _compared(found)]


def _scoring(found: Found, amounts: Found) -> list[str]:
    return [
        f"One process applies the log entries of {amounts['followers'] // 10:,} services that three nodes "
        f"have probed, and its projector writes each interval to a `mongod`. {DOWN_SHARE:.0%} of the turns "
        "fail. The leader's time includes pymongo, but not the probes or the replication.",
        *_costs("scoring", found),
    ]


def _days(found: Found, amounts: Found) -> list[str]:
    names = {
        "memory_mb": "resident memory, MB",
        "snapshot_mb": "snapshot, MB",
        "midnight_us": "a service's first turn of a day, µs",
    }
    rows = [[name, number(found["without"][key]), number(found["with"][key])] for key, name in names.items()]
    return [
        f"One process, run from the sources, applies 90 days of {amounts['services']:,} probed services with "
        f"one turn a day. Every day has unmeasured time, and {DOWN_SHARE:.0%} of the days have downtime. "
        "Another process does the same without daily totals.",
        table(["", "without the totals", "with the totals"], rows),
    ]


def _idle(found: Found, _amounts: Found) -> list[str]:
    return [
        "The cluster has no clients, no services and no MongoDB. Its CPU time includes the nodes' child "
        "processes. `status` writes to a pipe.",
        *_costs("idle", found),
    ]


def _costs(case: str, found: Found) -> list[str]:
    rows = [[label, number(median(found[OURS][key]))] for key, label in comparison.COSTS[case].items()]
    return [table(["", "CPU time"], rows)]


def _etcd(found: Compared, _amounts: Found) -> list[str]:
    return [
        "etcd runs with three members and its default settings. Its load generator, bench/etcd_client.py, "
        "sends Puts over gRPC and is written in Python, whereas `redis-benchmark` is written in C.",
        _compared(found),
    ]


def _sizes(found: Compared, _amounts: Found) -> list[str]:
    return ["Large values are written to 1,000 keys.", _compared(found)]


def _scripts(found: Compared, _amounts: Found) -> list[str]:
    rows = []
    for load, systems in found.items():
        ours, incr = systems[OURS], found[f"INCR,{load.rpartition(',')[2]}"][OURS]
        rows.append([load, number(median(ours["rate"])), "" if ours is incr else spread(_ratios(ours, incr))])
    return [
        "50 clients use one key. The script `count` is the counter of the rate-limit library `limits`. The "
        "script `unlock` is redis-py's lock release, sent as text, for a lock that another client holds.",
        table(["load", "per second", "÷ INCR"], rows),
    ]


def _keys(found: Found, amounts: Found) -> list[str]:
    rows = [
        [system, f"{empty:,.0f}", f"{full:,.0f}", f"{(full - empty) * 2**20 / amounts['keys']:,.0f}"]
        for system, (empty, full) in found["memory_mib"].items()
    ]
    head = ["one process", "empty, MiB", f"with {amounts['keys']:,} keys, MiB", "bytes per key"]
    return [_compared(found["loads"]), table(head, rows)]


def _steady(found: Found, amounts: Found) -> list[str]:
    slices = found["slices"]
    names = {
        "rate": "per second",
        "p99_ms": "p99 ms",
        "max_ms": "slowest, ms",
        "memory_mib": "largest node, MiB",
    }
    rows = [
        [name, *(number(pick(slices[key])) for pick in (median, min, max)), number(slices[key][-1])]
        for key, name in names.items()
    ]
    return [
        f"50 clients send SETs continuously, with `snapshot_every_entries: {SNAPSHOT_EVERY}`. Snapshots "
        f"taken by the leader during the run: {found['snapshots']}. Elections: {found['elections']}.",
        table(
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
    figures = map(number, (min(gaps), median(gaps), percentile(gaps, 90), max(gaps)))
    row = [str(len(gaps)), *figures]
    return [
        "The time from SIGKILL of the leader until one of the other nodes acknowledges a write that was sent "
        "after the kill. The killed node catches up before the next kill. There is no other load.",
        table(["kills", "best ms", "median ms", "p90 ms", "worst ms"], [row]),
    ]


def _clients(found: Found, _amounts: Found) -> list[str]:
    rows = []
    for client, failures in found["seconds"].items():
        times = [[math.inf if took is None else took for took in each] for each in failures.values()]
        figures = (pick(each) for each in times for pick in (median, max))
        rows.append([*client.split("|"), *("–" if took == math.inf else f"{took:.2f}" for took in figures)])
    return [
        "The seconds from SIGKILL (killed) or SIGSTOP (frozen) of the leader until a client of that node "
        "receives the reply to a write that it sent after the signal. A dash means no reply within "
        f"{PATIENCE_S:g} s. Each kind of failure was repeated {len(times[0])} times. All clients run "
        "concurrently and write every 20 ms, using the code and the proxy configuration in "
        f"[client failover](redis.md#fail-over). Versions: {found['versions']}.",
        table(["client", "settings", "killed, median", "worst", "frozen, median", "worst"], rows),
    ]


def _followers(found: Found, amounts: Found) -> list[str]:
    lag = number(found["mongodb"]["seconds"]) if "mongodb" in found else f"over {MONGODB_S:g}"
    rows = [
        _lost("acknowledged turns lost", found["lost"], found),
        _lost("missing in MongoDB", found["lost_in_mongodb"], found),
        ["from the last close until MongoDB has every turn, s", lag],
    ]
    return [
        f"{found['followers']:,} followers each have their own connection and a turn every "
        f"{amounts['interval_s']:g} s. In each interval, a different 2% of them miss their turn. MongoDB is "
        f"a single `{found['database']}` on the same cores. "
        f"Steps shorter than {LONG_MS:g} ms count as {LONG_MS:g} ms.",
        table(["", "measured"], rows),
        *_phases(found),
    ]


def _checks(found: Found, amounts: Found) -> list[str]:
    ratios, (made, due) = _ratios(found, {"rate": found["without"]}), found["tests"]
    turns = " / ".join(f"{found['turns'][key]:,}" for key in ("answered", "excused", "missed"))
    rows = [
        ["SETs per second without checks", number(median(found["without"]))],
        [f"with checks ÷ without, {len(ratios)} rounds", spread(ratios)],
        ["probes that reached the server", f"{made:,} of about {due:,}"],
        ["turns answered / excused / missed", turns],
    ]
    return [
        f"50 clients send SETs continuously. For two intervals of {amounts['checks_interval_s']:g} s, each "
        f"node probes {found['checks']:,} HTTP services, a rate of {A_MINUTE:,} per minute. The second "
        "interval is compared with the intervals before and after the two, in which the same followers have "
        "no health check. The probes of all three nodes and the web server share the cores with the load. "
        "The probe count varies, because a probe can run before its interval opens. The turns include "
        "those of the cluster's own nodes.",
        table(["", "measured"], rows),
    ]


def _probes(found: Found, _amounts: Found) -> list[str]:
    rows = []
    for scheme, each in found["schemes"].items():
        ours, theirs = each["cpu_us"][probes.OURS], each["cpu_us"][probes.EXPORTER]
        ratios = [one / other for one, other in zip(ours, theirs, strict=True)]
        turns = " / ".join(f"{each['turns'][key]:,}" for key in ("answered", "excused", "missed"))
        load = f"{each['checks']:,} in {each['interval_s']:g} s"
        rows.append([scheme, load, number(median(ours)), number(median(theirs)), spread(ratios), turns])
    head = [
        "",
        "services",
        "CPU of a probe, µs",
        f"{probes.EXPORTER}, µs",
        "ratio",
        "turns answered / excused / missed",
    ]
    return [
        f"A single node probes the services of one type. At the same time, Debian's {probes.EXPORTER} probes "
        "an equal server, one probe after another, at up to the same rate. Every probe opens a new socket, "
        "and with TLS verifies the certificate. CPU time is that of the node's probing process for each "
        "measured turn, and that of the exporter, including the request that starts the probe. The turns "
        "include the node's own, but not the "
        "services' first. icmp is measured only as root, in a network namespace.",
        table(head, rows),
    ]


def _memory(found: Found, _amounts: Found) -> list[str]:
    rows = [
        ["peak of the cgroup, with its file cache, MB", number(found["peak_mb"])],
        ["resident program files, MB", number(found["programs_mb"])],
        ["processes killed for lack of memory", str(found["oom_kills"])],
    ]
    return [
        f"A container with systemd, Caddy and no MongoDB runs in a cgroup of {small_machine.LIMIT_MB} MB "
        f"without swap. `setup` installs one node from the sources, which probes {small_machine.SERVICES} "
        f"HTTPS services for {small_machine.INTERVALS} minutes, sends mail, serves a browser and makes "
        "backups. `payout` then writes the bank file, the statements and the list in the same cgroup. The "
        "cgroup is not charged for program files that the host has cached, so add the first two rows. A "
        "machine also needs memory for its kernel.",
        table(["", "measured"], rows),
    ]


def _backups(found: Found, amounts: Found) -> list[str]:
    rows = [
        ["size of a backup, MB", number(found["megabytes"])],
        ["longest time until every node has a backup, s", number(found["delay_s"])],
        ["longest step, median of the rounds, ms elapsed", number(found["step_ms"])],
        ["elections", str(found["elections"])],
    ]
    return [
        f"Three nodes probe {amounts['services']:,} services with 90 days of totals, in intervals of a "
        "minute. An account changes right after each round of "
        f"backups, so the time includes the pause between two backups. The nodes write "
        f"{found['backups']} backups.",
        table(["", "measured"], rows),
    ]


def _periods(found: Found, amounts: Found) -> list[str]:
    small, large = sizes = found["sizes"]
    total_s = [each["close_s"] + each["pay_s"] for each in sizes]

    def row(label: str, key: str) -> list[str]:
        return [label, *(number(each[key]) for each in sizes)]

    def steps(label: str, phase: str) -> list[str]:
        cells = (f"{each[f'{phase}_cpu_ms']:.0f} / {each[f'{phase}_clock_ms']:.0f}" for each in sizes)
        return [f"longest step {label}, ms of CPU / elapsed", *cells]

    rows = [
        ["services paid, in the worst run", *(f"{each['paid']:,}" for each in sizes)],
        row("closing, s", "close_s"),
        row("`payout --sepa --json`, s", "pay_s"),
        ["both, s", *map(number, total_s)],
        row("a second run with `--statements`, s", "statements_s"),
        steps("before the period ends", "before"),
        steps("while it closes", "closing"),
        steps("while it is paid", "paying"),
    ]
    return [
        f"Three nodes without MongoDB probe the services of {small['owners']:,} and of {large['owners']:,} "
        "owners, and go on probing throughout. Closing is the time from the close of the interval that has "
        "the last turn after the boundary until the period is closed. A step's "
        "elapsed time includes waiting for a core.",
        table(["services", *(f"{each['services']:,}" for each in sizes)], rows),
        f"Each node probes 10,000 services in {amounts['checks_interval_s']:g} s, and the period has only "
        "a few turns. A service that is measured in none of them is not paid, and the payout flags it. "
        "This load is near the capacity of two cores. If probes are still queued when the interval closes, "
        "they compete with the scoring, and closing takes two to three times as long.",
    ]


def _dashboards(found: Found, amounts: Found) -> list[str]:
    ratios, views = _ratios(found, {"rate": found["without"]}), found["first_view_s"]
    answered, asked = found["answers"]
    rows = [
        [f"first view, s, {len(views)} rounds", spread(views)],
        ["SETs per second without dashboards", number(median(found["without"]))],
        [f"with ten dashboards ÷ without, {len(ratios)} rounds", spread(ratios)],
        ["requests of the dashboards answered", f"{answered:,} of {asked:,}"],
    ]
    return [
        f"Three nodes without MongoDB probe {found['services']:,} services, {A_MINUTE:,} per minute. The "
        "first view is the time until a new Chromium has laid out the table, when the leader has to scan "
        "the fleet first. Then 50 clients send SETs continuously. In every second interval of "
        f"{amounts['checks_interval_s']:g} s, a thread sends the leader the requests of ten dashboards, "
        "six of them with a search, a filter or an order of their own. That interval is compared with the "
        "intervals before and after it.",
        table(["", "measured"], rows),
    ]


def _million(found: Found, amounts: Found) -> list[str]:
    phases, count, (empty, full) = found["phases"], found["followers"], found["memory_mib"]
    rows = [
        _lost("acknowledged turns lost", found["lost"], found),
        ["longest step once all have joined, wall-clock ms", number(found["step_ms"])],
        ["longest step once all have joined, CPU ms", number(found["step_cpu_ms"])],
    ]
    durations = {
        "snapshot": "snapshot",
        "hash": "digest",
        "restart": "catch-up of the killed node",
    }
    others = {
        **{
            f"{name}, s (intervals closed meanwhile)": (
                f"{number(found[key]['seconds'])} ({found[key]['closes']})"
            )
            for key, name in durations.items()
        },
        "elections (one each for the kill and the transfer)": str(found["elections"]),
        "JOINs per second": number(count / phases[JOINING]["seconds"]),
        "leader's memory, MiB": number(full),
        "memory per follower, bytes": number((full - empty) * 2**20 / count),
    }
    return [
        f"{count:,} followers share 99 connections. An interval of {amounts['million_interval_s']:g} s has "
        f"up to {TURNS:,} turns. The snapshot is requested half a second before an interval closes. The "
        "digest (a hash of all data) starts at the same point: the leadership is transferred back to the "
        "killed node, which is then due to compute a digest. The steps of that node do not count while it "
        "catches up. MongoDB is the demo's stand-in, with `outcomes: exceptions` and the lowest priority; it "
        "is not expected to keep up.",
        table(["", "measured"], [*rows, *([name, value] for name, value in others.items())]),
        *_phases(found),
    ]


def _distance(found: Found, amounts: Found) -> list[str]:
    ours, theirs = found[OURS], found[distance.ETCD]
    wait_s = 2 * amounts["distance_s"]
    shown = [_distance_figures(each, wait_s) for each in (ours, theirs)]
    rows = [[name, shown[0][name], shown[1][name]] for name in shown[0]]
    return [
        "Each node runs in its own network namespace, and `bench/sites.py` delays and drops the packets "
        "between them. On a good day, the round trips are 90 ms between sites 1 and 2, 160 ms between 1 and "
        "3, and 220 ms between 2 and 3. On a bad day, the last is 350 ms, each direction has up to 20 ms of "
        "jitter and 1.5% loss, and the link between 1 and 3 carries 20 Mbit/s. Rows are for a good day "
        "unless they say otherwise.",
        "super node runs with what `init --hosts` writes, which includes TLS. etcd runs at the same time on "
        "equal links, with its default settings, `--pre-vote` and no TLS. Each client is at the site of its "
        f"node. Refusals are counted for {amounts['distance_s']:g} s with {distance.CLIENTS} clients at each "
        "site while site 2 leads. A failover lasts from the failure of site 1 or 2 to the first acknowledged "
        f"write; a new write starts every {distance.ATTEMPT_S} s at each remaining site. To make the "
        "leader's site the worst one, the links are swapped. Latency is the median for a single client while "
        "site 1 leads. Its minimum is the round trip to the leader plus the leader's round trip to a "
        "majority.",
        table(["", OURS, distance.ETCD], rows),
        *_distance_tools(ours, amounts),
    ]


def _distance_figures(found: Found, wait_s: float) -> dict[str, str]:
    def spans(times: Sequence[float]) -> str:
        return f"{median(times):.1f} / {max(times):.1f}"

    def ratios(times_ms: Sequence[float]) -> str:
        return " / ".join(f"{ratio:.2f}" for ratio in _over_minimum(times_ms))

    failovers, moved_s = found["killed_s"] + found["dark_s"], found["moved_s"]
    return {
        "bad day: reads refused at site 3": "{:,} of {:,}".format(*found["far_reads"]),
        "bad day: other requests refused": "{:,} of {:,}".format(*found["others"]),
        "bad day: new terms without a failure": str(found["elections"]),
        "bad day: leader killed, median / longest, s": spans(found["killed_s"]),
        "bad day: leader's site dark, median / longest, s": spans(found["dark_s"]),
        "bad day: all failovers, median / longest, s": spans(failovers),
        "bad day: failovers that the worst site won": f"{found['worst_won']} of {len(failovers)}",
        "leadership leaves the worst site after, s": number(moved_s) if moved_s else f"not in {wait_s:g}",
        "write ÷ minimum at sites 1 / 2 / 3": ratios(found["write_ms"]),
        "read ÷ minimum at sites 1 / 2 / 3": ratios(found["read_ms"]),
        "log lines about slow requests": str(found["slow_lines"]),
        "idle traffic, MB a day": number(found["idle_mb_a_day"]),
    }


def _over_minimum(times_ms: Sequence[float]) -> list[float]:
    return [ms / distance.minimum_ms(site) for site, ms in zip(SITES, times_ms, strict=True)]


def _distance_tools(found: Found, amounts: Found) -> list[str]:
    size = f"{amounts['distance_mb']:g} MB"
    rows = [
        [f"`{name}`", *("failed" if each is None else number(each) for each in times)]
        for name, times in found["tools_s"].items()
    ]
    transfers = {
        "backup_s": f"`backup` of {size}",
        "snapshot_s": f"snapshot of {size} from site 1, until it is applied",
        "tcp_s": f"{size} from site 1 over plain TCP",
    }
    return [
        "The leader and MongoDB are at site 1. The times of commands include the start of the program. Log "
        "lines are counted until the end of the latency measurement.",
        table(
            ["seconds", "at site 1", "at site 3"],
            [*rows, *([name, "", number(found[key])] for key, name in transfers.items())],
        ),
    ]


def _phases(found: Found) -> list[str]:
    head = ["phase", "s", "longest step, ms", "longest step, CPU ms", f"steps over {LONG_STEP_MS} ms"]
    rows = [
        [
            name,
            *(number(phase[key]) for key in ("seconds", "step_ms", "step_cpu_ms")),
            str(phase["long_steps"]),
            f"{phase['cpu']:.2f}",
            " / ".join(map(number, phase["report_ms"])) or "–",
        ]
        for name, phase in found["phases"].items()
    ]
    errors = ", ".join(f"{count:,} {code}" for code, count in found["errors"].items()) or "none"
    shown = table([*head, "busiest node, cores", "REPORT p50 / p99 ms"], rows)
    lost = " LOST means that the connection broke." if "LOST" in found["errors"] else ""
    return [shown, f"Errors that the followers received and recovered from: {errors}.{lost}"]


def _lost(what: str, lost: int, found: Found) -> list[str]:
    return [what, f"{lost:,} of {found['acknowledged']:,}"]


def _compared(found: Compared) -> str:
    rows = []
    for load, systems in found.items():
        for system, series in systems.items():
            if system == OTHER:
                continue
            cpu = " + ".join(number(median(series[key])) for key in ("cpu_us", "others_us") if key in series)
            figures = (number(median(series[key])) for key in ("rate", "p50_ms", "p99_ms"))
            ratio = "" if system == OURS else spread(_ratios(systems[OURS], series))
            rows.append([load if system == OURS else "", system, *figures, cpu, ratio])
    return table(
        ["load", "system", "per second", "p50 ms", "p99 ms", "CPU µs/op", "super node ÷ system"], rows
    )


def _ratios(ours: Series, theirs: Series) -> list[float]:
    return [a / b for a, b in zip(ours["rate"], theirs["rate"], strict=True)]


_SECTIONS: dict[str, tuple[str, Callable[[Any, Found], list[str]]]] = {
    "cost": ("Compared with Prometheus and blackbox_exporter", cost_page.section),
    "speed": ("Compared with redis-server", _speed),
    "etcd": ("Compared with etcd", _etcd),
    "machine": ("A state machine of your own, compared with PySyncObj", own_machine.section),
    "raft-client": ("RaftClient, compared with a Python client of etcd", raft_client.section),
    "states": ("Large states", large_state_page.section),
    "huge-states": ("Very large states", large_state_page.huge_section),
    "recovery": ("Failover and memory of a state machine", machine_recovery.section),
    "sizes": ("Reads through a Raft follower, large values, five nodes", _sizes),
    "scripts": ("Scripts", _scripts),
    "keys": ("Many keys", _keys),
    "steady": ("Steady load with snapshots", _steady),
    "failover": ("Leader failover", _failover),
    "clients": ("Client failover", _clients),
    "distance": ("Three continents", _distance),
    "followers": ("Followers with MongoDB", _followers),
    "scoring": ("The cost of a turn", _scoring),
    "idle": ("An idle cluster", _idle),
    "probes": ("The cost of a probe", _probes),
    "checks": ("Health checks under write load", _checks),
    "memory": ("A small machine", _memory),
    "backups": ("Automatic backups", _backups),
    "periods": ("Closing and paying a period", _periods),
    "dashboards": ("The dashboard of a large fleet", _dashboards),
    "days": ("Daily totals", _days),
    "million": ("A million followers", _million),
}

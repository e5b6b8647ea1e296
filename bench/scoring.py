"""The CPU time of scoring a turn and of storing it. Each build runs bench/scored_turns.py, in turn."""

from __future__ import annotations

import json
import subprocess
from contextlib import ExitStack

from bench import scored_turns, timed_node
from bench.loads import Series, append_round, builds
from bench.run import Run
from bench.servers import HOST
from super_node.demo.mongodb import MONGOD, EmbeddedServer
from tests.support.ports import free_port
from tests.support.usage import cpu_s_of


def cost_of_a_turn(run: Run) -> dict[str, Series]:
    """Return each round's µs, by build."""
    count, rounds = run.amounts.followers // 10, run.amounts.rounds
    programs = builds(run)
    found: dict[str, Series] = {name: {} for name in programs}
    with ExitStack() as stack:
        mongo = stack.enter_context(
            EmbeddedServer(run.directory / "mongodb", HOST, free_port(), program=MONGOD)
        )
        assert mongo.pid is not None
        processes = {}
        for name, program in programs.items():
            command = [timed_node.command(program)[0], scored_turns.__file__, mongo.uri, str(count)]
            processes[name] = stack.enter_context(
                subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, bufsize=0)
            )
            stack.callback(processes[name].kill)
            _round(processes[name])  # it includes the start, so it does not count
        for done in range(rounds):
            run.tell(f"round {done + 1}", done, rounds)
            for name in sorted(programs, reverse=done % 2 == 1):
                before_s, figures = cpu_s_of(mongo.pid), _round(processes[name])
                figures["mongod"] = (
                    1e6 * (cpu_s_of(mongo.pid) - before_s) / count / scored_turns.INTERVALS_A_ROUND
                )
                figures["leader"] = figures["apply"] + figures["write"]
                append_round(found[name], figures)
    return found


def _round(process: subprocess.Popen[bytes]) -> dict[str, float]:
    assert process.stdin is not None and process.stdout is not None
    process.stdin.write(b"\n")
    return dict(json.loads(process.stdout.readline()))

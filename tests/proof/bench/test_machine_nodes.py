"""The processes of the benchmarks of a StateMachine."""

from contextlib import suppress
from pathlib import Path

from bench.machine_nodes import Nodes, System


def test_a_killed_node_leaves_no_child_that_could_write_to_its_directory(tmp_path: Path) -> None:
    program = tmp_path / "node"
    program.write_text("#!/bin/sh\nsleep 30 &\necho $!\nwait\n")
    program.chmod(0o755)
    nodes = Nodes(System("forking", str(program), ""), tmp_path)
    nodes.start(1)
    command_line = Path(f"/proc/{nodes.receive(1)}/cmdline")

    nodes.kill(1)

    with suppress(FileNotFoundError, ProcessLookupError):  # the child has been reaped
        assert command_line.read_text() == ""

"""`super-raft members`."""

from __future__ import annotations

import pytest

from tests.raft.adapter.support import Nodes, read, write
from tests.raft.cli.support import Shell
from tests.support.waiting import eventually


@pytest.mark.slow
def test_members_are_added_and_removed(nodes: Nodes, shell: Shell) -> None:
    def voters() -> dict[int, bool]:
        return {member["id"]: member["voter"] for member in shell.succeed("members --json").json()["members"]}

    nodes.start_all()
    write(nodes[1], "note")
    assert shell.succeed(f"members add 4 127.0.0.1:{nodes.ports[4]} --json").json()["node"] == 4
    eventually(lambda: voters() == {1: True, 2: True, 3: True, 4: False})
    assert "learner" in shell.succeed("members").out

    nodes.size = 4
    nodes.start(4)
    eventually(lambda: voters()[4], "the promotion")
    assert read(nodes[4]) == ["note"]
    assert "members remove 4" in shell.succeed(f"members add 4 127.0.0.1:{nodes.ports[4]}").out

    shell.succeed("members remove 2")
    eventually(lambda: voters() == {1: True, 3: True, 4: True})
    problems = shell.succeed("status --json").json()["problems"]
    assert ("not_member", 2) in [(problem["code"], problem["node"]) for problem in problems]

    result = shell.run("members remove 9")
    assert (result.exit_code, result.out) == (1, "")
    assert "node 9" in result.err


@pytest.mark.slow
def test_the_leadership_is_transferred(nodes: Nodes, shell: Shell) -> None:
    nodes.start_all()
    chosen = nodes.follower().node_id

    def transfer(argument: object) -> int | None:
        reported: int = shell.succeed(f"members transfer {argument} --json").json()["node"]
        members = shell.succeed("members --json").json()["members"]
        assert [member["id"] for member in members if member["leader"]] == [reported]
        return reported

    eventually(lambda: transfer(chosen) == chosen)
    eventually(lambda: transfer("") != chosen)


@pytest.mark.parametrize("line", ["members", "members remove 1 --timeout 0.2"])
def test_it_fails_if_no_node_runs(shell: Shell, line: str) -> None:
    result = shell.run(line)
    assert (result.exit_code, result.out) == (1, "")
    assert "node" in result.err


@pytest.mark.parametrize(
    "arguments",
    [
        "add 4",
        "add 4 127.0.0.1",
        "add 4 127.0.0.1:0",
        "add 4 127.0.0.1:70000",
        "add 4 :7104",
        "add 4 ::1",
        "add 4 0.0.0.0:7104",
        "add 4 [a:b]:7104",
        "add 4 http://127.0.0.1:7104",
        "add 0 127.0.0.1:7104",
        "remove",
        "remove two",
        "remove 99999999999",
        "transfer 1 --timeout 0",
        "transfer 1 --timeout nan",
    ],
)
def test_invalid_arguments_have_exit_code_2(shell: Shell, arguments: str) -> None:
    assert shell.run(f"members {arguments}").exit_code == 2

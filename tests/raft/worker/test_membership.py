"""Membership changes on the leader: what is refused, what waits, when it is answered."""

from __future__ import annotations

import pytest

from super_node.raft.application.failures import NO_SPACE, NOT_TAKEN
from super_node.raft.core.configuration import Configuration, Server, encode_configuration
from super_node.raft.core.messages import AppendEntries, AppendEntriesResponse, Entry, EntryKind
from super_node.raft.core.state import Role
from super_node.raft.peers.messages import Forward, Pong
from super_node.raft.worker.membership import MAX_WAITING
from tests.raft.worker.runtime_support import Bench, Waiter, is_error

OK = b"+OK\r\n"


def elected(*, voters: int = 3, learners: int = 0, recorded: bool = True, managed: bool = False) -> Bench:
    """Node 1 has just been elected: nothing of its term is committed. recorded: everybody's identity is."""
    ids = tuple(range(1, voters + learners + 1))
    servers = tuple(
        Server(i, "127.0.0.1", 7100 + i, 7200 + i, 7300 + i, f"disk-{i}" if recorded else "") for i in ids
    )
    founding = Configuration(ids[:voters], ids[voters:], servers, "c" if recorded else "")
    bench = Bench(voters=voters, founding=founding, identity="disk-1", managed=managed)
    bench.win()
    return bench


def acknowledge(bench: Bench, *peers: int) -> None:
    """These peers have the whole log and say so, in one turn."""
    state = bench.state
    answer = AppendEntriesResponse(state.term, True, state.log.last_index, state.round)
    bench.turn(*((peer, answer) for peer in peers))


def leader(**options: int) -> Bench:
    """Its term has begun, and its followers have just been heard."""
    bench = elected(**options)  # type: ignore[arg-type]
    acknowledge(bench, 2, 3)
    return bench


def ask(bench: Bench, text: str) -> Waiter:
    return bench.ask(text.encode().split())


def answer_to(bench: Bench, text: str, *answering: int) -> bytes:
    """The answer that has come after an election timeout in which only these peers answered the leader."""
    asked = ask(bench, text)
    until = bench.clock.now + bench.state.options.election_timeout_max_ms
    while bench.clock.now <= until:
        bench.turn(after_ms=50)
        acknowledge(bench, *answering)
    return asked.answer or b""


def add(node_id: int, auto: str = "") -> str:
    return f"ADD {node_id} {auto}"


def test_an_added_server_is_a_learner_at_once_and_answered_when_committed() -> None:
    bench = leader()
    asked = ask(bench, add(4))
    assert bench.state.configuration.learners == (4,)
    assert bench.state.configuration.voters == (1, 2, 3)
    assert asked.answer is None
    acknowledge(bench, 2)
    assert asked.answer == OK


def test_nothing_changes_before_the_first_commit_of_the_term() -> None:
    """Ongaro's correction of 2015."""
    bench = elected()
    asked = ask(bench, add(4))
    bench.turn()
    assert bench.state.configuration.learners == ()
    assert asked.answer is None, "it waits"
    acknowledge(bench, 2)
    assert bench.state.configuration.learners == (4,)


def test_changes_wait_for_each_other() -> None:
    bench = leader()
    first, second = ask(bench, add(4)), ask(bench, add(5))
    assert bench.state.configuration.learners == (4,)
    acknowledge(bench, 2)
    assert (first.answer, second.answer) == (OK, None)
    assert bench.state.configuration.learners == (4, 5)
    acknowledge(bench, 3)
    assert second.answer == OK


def test_a_removal_is_over_only_when_the_core_has_parted_from_the_server() -> None:
    """The answer may be heard, and the next change asked for, in the very turn of the commit."""
    bench = leader()
    first = ask(bench, "REMOVE 3")
    taken = AppendEntriesResponse(bench.state.term, True, bench.state.log.last_index)
    bench.core.receive(2, taken, bench.clock.now)
    bench.router.membership.advance(bench.clock.now)
    assert first.answer == OK
    second = ask(bench, add(4))
    bench.turn()
    acknowledge(bench, 2)
    assert second.answer == OK


def test_a_change_that_cannot_begin_in_time_is_refused() -> None:
    bench = leader()
    ask(bench, add(4))
    late = ask(bench, add(5))
    nothing_new = AppendEntriesResponse(bench.state.term, True, 1)
    for _ in range(30):  # peers answer heartbeats but their disks are stuck: nothing is committed
        bench.turn((2, nothing_new), (3, nothing_new), after_ms=50)
    assert late.answer == f"-{NOT_TAKEN}\r\n".encode()


def test_too_many_changes_at_once_are_refused() -> None:
    bench = elected()
    asked = [ask(bench, add(10 + i)) for i in range(MAX_WAITING + 1)]
    assert is_error(asked[-1].answer, "BUSY")


@pytest.mark.parametrize("command", ["PROMOTE 9", "REMOVE 9"])
def test_a_change_of_an_unknown_node_is_refused(command: str) -> None:
    bench = leader()
    before = bench.state.configuration
    assert (ask(bench, command).answer or b"").startswith(b"-ERR node 9 is not a member")
    assert bench.state.configuration is before


@pytest.mark.parametrize(
    ("server", "error"),
    [
        (Server(2, "127.0.0.1", 9, 9, 9), b"-ERR node 2 is a member already, at 127.0.0.1:7102\r\n"),
        (Server(4, "127.0.0.1", 7102, 8, 9), b"-ERR 127.0.0.1:7102 is the address of node 2\r\n"),
    ],
)
def test_the_id_or_address_of_a_member_cannot_be_added_again(server: Server, error: bytes) -> None:
    bench = leader()
    before = bench.state.configuration
    asked = bench.client([b"ADD", b"%d" % server.id])
    bench.router.membership.add(server, asked.request, bench.clock.now, promote=False)
    bench.turn()
    assert asked.answer == error
    assert bench.state.configuration is before


def test_what_is_so_already_is_answered_once_a_majority_confirms_it() -> None:
    bench = leader(learners=1)
    before = bench.state.configuration
    for command in (add(4), add(2), "PROMOTE 2"):
        asked = ask(bench, command)
        assert asked.answer is None, "another leader may have removed that member"
        acknowledge(bench, 2)
        assert asked.answer == OK
    assert bench.state.configuration == before


def test_a_change_whose_entry_the_next_leader_replaces_is_not_acknowledged() -> None:
    bench = leader()
    state = bench.state
    asked = ask(bench, add(4))
    index = state.log.last_index
    term = state.term

    entries = (Entry(index, term + 1, EntryKind.NOOP, b""),)
    bench.turn((2, AppendEntries(term + 1, 2, index - 1, term, entries, index)))
    assert state.commit_index == index and not state.configuration.has(4)
    assert is_error(asked.answer, "INDETERMINATE")


def test_a_learner_gets_its_vote_only_once_it_has_caught_up() -> None:
    bench = leader(learners=1)
    assert answer_to(bench, "PROMOTE 4", 2, 3).startswith(b"-ERR node 4 has not caught up: it lacks ")
    for _ in range(3):  # a whole round, quickly
        acknowledge(bench, 4)
    asked = ask(bench, "PROMOTE 4")
    assert bench.state.configuration.voters == (1, 2, 3, 4)
    acknowledge(bench, 2)
    assert asked.answer is None, "two of four are no quorum"
    acknowledge(bench, 4)
    assert asked.answer == OK


def test_a_server_whose_identity_is_not_recorded_gets_no_vote() -> None:
    bench = elected(learners=1, recorded=False)
    bench.network.heard = {2: "disk-2", 3: "disk-3"}
    for _ in range(4):
        acknowledge(bench, 2, 3, 4)
    assert is_error(answer_to(bench, "PROMOTE 4", 2, 3, 4), "ERR node 4 has not caught up:")


def test_auto_promotes_once_the_identity_is_recorded() -> None:
    """It has caught up before its ADD is committed, so nothing could be recorded yet. A voter that gives no
    vote (election.identity_allows_vote) only makes the quorum larger."""
    bench = leader()
    ask(bench, add(4, "AUTO"))
    for _ in range(4):
        acknowledge(bench, 4)
    acknowledge(bench, 2, 4)
    assert bench.state.configuration.learners == (4,)
    bench.network.heard = {4: "disk-4"}
    for _ in range(4):
        acknowledge(bench, 2, 4)
    assert bench.state.configuration.voters == (1, 2, 3, 4)
    assert bench.state.configuration.identity_of(4) == "disk-4"


@pytest.mark.parametrize(
    ("voters", "learners", "answering", "expected"),
    [
        (1, 1, (2,), (1,)),
        (1, 2, (3,), (1,)),
        (1, 2, (2, 3), (1, 2, 3)),
        (1, 3, (2, 3, 4), (1, 2, 3)),
        (2, 2, (2, 4), (1, 2, 4)),
        (3, 1, (2, 3, 4), (1, 2, 3)),
        (3, 2, (2, 4, 5), (1, 2, 3, 4, 5)),
    ],
)
@pytest.mark.parametrize("managed", [True, False])
def test_only_a_managed_leader_promotes_and_only_to_an_odd_number(
    voters: int, learners: int, answering: tuple[int, ...], expected: tuple[int, ...], managed: bool
) -> None:
    bench = elected(voters=voters, learners=learners, managed=managed)
    for _ in range(12):
        acknowledge(bench, *answering)
    assert bench.state.configuration.voters == (expected if managed else expected[:voters])


def test_the_last_voter_stays() -> None:
    bench = elected(voters=1)
    assert ask(bench, "REMOVE 1").answer == b"-ERR the last voter cannot be removed\r\n"


def test_a_removal_that_would_leave_no_quorum_is_refused() -> None:
    bench = leader()
    for _ in range(20):
        bench.turn(after_ms=50)
        acknowledge(bench, 2)  # 3 is silent
    refused = answer_to(bench, "REMOVE 2", 2)
    assert refused == b"-ERR without node 2 there would be no quorum: node 3 does not answer\r\n"
    ask(bench, "REMOVE 3")
    assert bench.state.configuration.voters == (1, 2)


def test_a_member_whose_connection_has_just_broken_does_not_count() -> None:
    bench = leader()
    bench.network.broken.append(3)
    refused = answer_to(bench, "REMOVE 2", 2)
    assert refused == b"-ERR without node 2 there would be no quorum: node 3 does not answer\r\n"


@pytest.mark.parametrize("living", [1, 2])
def test_a_new_leader_counts_only_those_who_have_answered_in_its_term(living: int) -> None:
    bench = elected()
    acknowledge(bench, 2)
    assert answer_to(bench, f"REMOVE {living}", 2).endswith(b"node 3 does not answer\r\n")
    acknowledge(bench, 3)
    ask(bench, f"REMOVE {living}")
    assert not bench.state.configuration.has(living)


@pytest.mark.parametrize(("change", "late"), [("REMOVE 2", 3), ("PROMOTE 4", 4)])
@pytest.mark.parametrize("restarts", [False, True])
def test_a_change_waits_for_a_member_that_answers_late(change: str, late: int, restarts: bool) -> None:
    bench = elected(learners=1)
    acknowledge(bench, 2)
    if restarts:
        bench.network.broken.append(late)
    asked = ask(bench, change)
    bench.turn(after_ms=100)
    assert (asked.answer, bench.state.configuration) == (None, bench.founding)
    for _ in range(4):
        acknowledge(bench, 2, late)
    assert asked.answer == OK


def test_no_change_overtakes_one_that_waits() -> None:
    bench = elected()
    acknowledge(bench, 2)
    first, second = ask(bench, "REMOVE 2"), ask(bench, add(2))
    for _ in range(4):
        acknowledge(bench, 2, 3)
    assert (first.answer, second.answer) == (OK, OK)
    assert bench.state.configuration.learners == (2,)


def test_a_change_waits_for_the_end_of_a_transfer() -> None:
    bench = leader()
    ask(bench, "TRANSFER 2")
    asked = ask(bench, add(4))
    assert asked.answer is None
    for _ in range(20):  # node 2 does not take over
        bench.turn(after_ms=50)
        acknowledge(bench, 2, 3)
    assert asked.answer == OK


def are_full(bench: Bench, *peers: int) -> None:
    answer = AppendEntriesResponse(bench.state.term, True, 0, bench.state.round, full=True)
    bench.turn(*((peer, answer) for peer in peers), after_ms=50)


@pytest.mark.parametrize(("change", "full"), [(add(4), (2, 3)), ("REMOVE 2", (3,))])
def test_a_change_is_refused_if_its_majority_has_no_space(change: str, full: tuple[int, ...]) -> None:
    bench = leader()
    are_full(bench, *full)
    assert ask(bench, change).answer == f"-{NO_SPACE}\r\n".encode()
    assert bench.state.configuration == bench.founding


def test_the_member_whose_full_disk_holds_all_up_can_be_removed() -> None:
    bench = leader(voters=2)
    are_full(bench, 2)
    assert ask(bench, "REMOVE 2").answer == OK


def test_a_change_that_met_full_disks_is_answered() -> None:
    bench = leader()
    asked = ask(bench, add(4))
    for _ in range(30):
        are_full(bench, 2, 3)
    assert is_error(asked.answer, "INDETERMINATE")


def test_a_leader_that_removes_itself_says_ok_once_it_is_committed() -> None:
    bench = leader()
    asked = ask(bench, "REMOVE 1")
    assert bench.state.role is Role.LEADER  # thesis 4.2.2: it goes on until then, not counting itself
    acknowledge(bench, 2)
    assert asked.answer is None
    acknowledge(bench, 3)
    assert bench.state.role is Role.FOLLOWER
    assert asked.answer == OK


def test_a_lost_leader_does_not_know_what_became_of_its_change() -> None:
    bench = leader()
    taken, waiting = ask(bench, add(4)), ask(bench, add(5))
    log = bench.state.log
    bench.turn((2, AppendEntries(bench.state.term + 1, 2, log.last_index, log.last_term, (), 0)))
    assert is_error(taken.answer, "INDETERMINATE")
    assert waiting.answer is None
    (forward,) = bench.network.take(Forward, 2)
    assert forward.commands == [add(5).encode().split()], "the next leader is asked"


def test_the_first_leader_records_the_identities_before_any_command() -> None:
    """Else the loss of that leader after an acknowledged write could leave a majority unable to elect."""
    servers = tuple(Server(i, "127.0.0.1", 7100 + i, 7200 + i, 7300 + i) for i in (1, 2, 3))
    bench = Bench(founding=Configuration((1, 2, 3), servers=servers), identity="disk-1")
    bench.network.heard = {2: "disk-2", 3: "disk-3"}
    bench.win()
    assert [entry.kind for entry in bench.storage.log.stored][:2] == [EntryKind.NOOP, EntryKind.CONFIGURATION]
    assert [each.identity for each in bench.state.configuration.servers] == ["disk-1", "disk-2", "disk-3"]


def test_identities_and_the_clusters_name_are_recorded_when_first_heard() -> None:
    bench = elected(recorded=False)
    bench.network.heard = {2: "disk-2"}
    acknowledge(bench, 2)
    configuration = bench.state.configuration
    assert configuration.cluster_id != ""
    assert [each.identity for each in configuration.servers] == ["disk-1", "disk-2", ""]
    bench.network.heard = {2: "another", 3: "disk-3"}
    for _ in range(4):
        acknowledge(bench, 2, 3)
    assert [each.identity for each in bench.state.configuration.servers] == ["disk-1", "disk-2", "disk-3"]
    assert [entry.kind for entry in bench.storage.log.stored].count(EntryKind.CONFIGURATION) == 2


@pytest.mark.parametrize(("identity", "host"), [("disk-3", "elsewhere"), ("another", "127.0.0.1")])
def test_new_addresses_are_recorded_for_the_same_data_directory_alone(identity: str, host: str) -> None:
    bench = leader()
    for _ in range(3):
        bench.turn((3, Pong(0, 0, moved_to=Server(3, "elsewhere", 1, 2, 3, identity))))
        acknowledge(bench, 2)
    assert bench.state.committed_configuration.server(3).host == host
    assert len(bench.storage.log.configurations()) == (identity == "disk-3")


def test_a_leader_knows_the_data_directories_before_its_first_commit_after_a_restart() -> None:
    """Else it would count the answers of a node whose volume is not mounted, and note them for the volume."""
    before = elected(recorded=False)
    before.network.heard = {2: "disk-2", 3: "disk-3"}
    acknowledge(before, 2)
    bench = Bench(founding=before.founding, identity="disk-1", log=before.storage.log.stored, term=1)
    assert bench.network.members[3].identity == ""
    bench.win()
    assert bench.network.members[3].identity == "disk-3"


@pytest.mark.parametrize("recorded", [True, False])
def test_a_newcomer_is_not_told_to_stop_by_a_configuration_from_before_it_came(
    recorded: bool, caplog: pytest.LogCaptureFixture
) -> None:
    bench = Bench(founding=elected(recorded=recorded).founding, identity="disk-1")
    without = Entry(1, 1, EntryKind.CONFIGURATION, encode_configuration(bench.founding.without(1)))
    bench.turn((2, bench.heartbeat(2, 1, without)))
    assert ("does not belong" in caplog.text) == recorded

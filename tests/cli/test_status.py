"""status: what nodes say, judged and shown."""

from __future__ import annotations

import io
import json
from collections.abc import Iterator
from pathlib import Path

import msgspec
import pytest
from msgspec.structs import replace
from rich.console import Console

import super_node
from super_node.cli.output import styled
from super_node.cli.status import missing, to_table, to_tree
from super_node.cli.status_summary import FleetOverview, summary_line
from super_node.notify.alerts import alerts_of
from super_node.raft.settings import Member
from super_node.remote.link import Failure
from super_node.remote.reports import ClusterReport, NodeReport, ask_cluster, judge
from super_node.runtime.asking import parse_info
from super_node.runtime.rules import NEWEST, OLDEST_RUNNING
from super_node.settings import Settings, load_settings, settings_from
from super_node.settings.managed import ManagedMachine
from super_node.status.problems import Code, Problem
from tests.support.fake_nodes import FakeCluster, FakeError, fake_cluster


def info(
    node_id: int, role: str = "follower", term: int = 3, leader: int | str = 1, voters: str = "1,2,3"
) -> str:
    return "\r\n".join(
        [
            "# Raft",
            f"node_id:{node_id}",
            f"role:{role}",
            f"term:{term}",
            f"leader_id:{leader}",
            "commit_index:41",
            f"applied_index:{41 - node_id}",
            "first_log_index:1",
            "last_log_index:42",
            f"voters:{voters}",
            "database_lag:7",
            "uptime_s:3725",
            f"newest_rules:{OLDEST_RUNNING}",
        ]
    )


def reports(*texts: str | None) -> tuple[NodeReport, ...]:
    made = []
    for number, text in enumerate(texts, 1):
        member = Member(id=number, host="h", raft_port=1, client_port=2, http_port=3)
        made.append(NodeReport(member, parse_info(text or ""), None if text else "no answer in time"))
    return tuple(made)


def test_notes_tell_of_certificates_that_end_soon_and_of_users_files_that_differ() -> None:
    day = 86400
    told = [f"{info(n)}\r\ncertificate_expires:{n * 20 * day}\r\nusers_digest:{n // 2}" for n in (1, 2, 3)]
    ends, differ = to_tree(judge(reports(*told), now_s=0))["notes"]
    assert "1970-01-21" in ends
    assert "certs node 1" in ends
    assert "between nodes 1 / 2, 3." in differ
    assert to_tree(judge(reports(info(1), info(2), None)))["notes"] == []


@pytest.mark.parametrize("role", ["leader", "candidate"])
def test_the_pause_of_an_upgrade_is_the_only_problem(role: str) -> None:
    """The old nodes report that the upgraded node is silent, which would call for its replacement."""
    old = f"\r\nnewest_rules:{OLDEST_RUNNING - 1}\r\nsilent:3"
    upgraded = f"{info(3, leader='')}\r\noutdated:1,2\r\nsilent:1,2"
    second = info(2) + old if role == "leader" else None
    cluster = judge(reports(info(1, role) + old, second, upgraded))
    (problem,) = cluster.problems
    assert problem.code == (Code.UPGRADE_PENDING if role == "leader" else Code.NO_LEADER)
    assert "Upgrade nodes 1 and 2" in problem.sentence() and "paused" in problem.sentence()
    assert ("2 of 3 nodes" in summary_line(cluster, FleetOverview(), 0)[0]) == (second is None)
    assert missing(cluster, Settings(), Path("config.yaml")) == []


def test_new_rules_wait_for_a_node_of_the_release_before_and_then_keep_it_out() -> None:
    leader, newer = info(1, "leader"), f"\r\nnewest_rules:{NEWEST}\r\nrules:"
    for second in (None, f"{info(2)}{newer}{OLDEST_RUNNING}"):  # away, or updated a moment ago
        assert (
            to_tree(
                judge(
                    reports(f"{leader}{newer}{OLDEST_RUNNING}", second, f"{info(3)}{newer}{OLDEST_RUNNING}")
                )
            )["notes"]
            == []
        )
    waiting = judge(reports(f"{leader}{newer}{OLDEST_RUNNING}", info(2), f"{info(3)}{newer}{OLDEST_RUNNING}"))
    assert waiting.sound
    assert [each.endswith("once you upgrade node 2") for each in to_tree(waiting)["notes"]] == [True]
    raised = judge(reports(f"{leader}{newer}{NEWEST}", info(2), f"{info(3)}{newer}{NEWEST}"))
    assert not raised.sound
    assert to_tree(raised)["notes"] == []
    (refusal,) = to_tree(raised)["refusals"]
    assert refusal.startswith("node 2: rejected by the other nodes") and "upgrade" in refusal
    assert refusal in shown(raised, 200)
    removed = info(1, "leader", voters="1,3")
    assert judge(reports(f"{removed}{newer}{NEWEST}", info(2), f"{info(3)}{newer}{NEWEST}")).sound


@pytest.mark.parametrize(
    ("texts", "leader"),
    [
        ((info(1, "leader"), info(2), info(3)), 1),
        ((info(1, "leader"), info(2), None), 1),
        ((info(1, "leader"), None, None), None),
        ((info(1, "candidate", leader=""), info(2, leader=""), info(3, leader="")), None),
        ((None, info(2), info(3)), None),
        # the deposed leader has not noticed yet
        ((info(1, "leader"), info(2, "leader", 4, 2), info(3, term=4, leader=2)), 2),
        ((info(1, "leader"), info(2, term=4, leader=""), info(3, term=4, leader="")), None),
        # a learner does not count
        ((info(1, "leader", voters="1,2"), None, info(3, voters="1,2")), None),
        ((info(1, "leader", voters="1"), None, None), 1),
    ],
)
def test_judges_leader_and_quorum(texts: tuple[str | None, ...], leader: int | None) -> None:
    cluster = judge(reports(*texts))
    assert cluster.leader == leader
    assert cluster.healthy is (leader is not None)
    assert (cluster.problem is None) is cluster.healthy


def shown(cluster: ClusterReport, width: int = 140) -> str:
    console = Console(width=width, file=io.StringIO(), color_system=None)
    console.print(styled(to_table(cluster)))
    output = console.file
    assert isinstance(output, io.StringIO)
    return output.getvalue()


def test_the_table() -> None:
    text = shown(judge(reports(info(1, "leader"), info(2), None)))
    rows = [line for line in text.splitlines() if "h:2" in line]
    assert " ".join(rows[0].split()) == "1 h:2 leader 3 1 41 1 1–42 7 1 h 2 min"
    assert rows[2].split() == ["3", "h:2", "no", "answer"]
    assert "node 3: no answer in time" in text
    assert "leader: node 1, term 3" in text


def test_a_refused_node_is_told_and_not_sound() -> None:
    refused = info(3) + "\r\nrefusal:its data is new: RAFT REMOVE 3, then …"
    cluster = judge(reports(info(1, "leader"), info(2), refused))
    assert cluster.healthy and not cluster.sound
    assert "node 3: its data is new: RAFT REMOVE 3, then …" in shown(cluster)


@pytest.mark.parametrize("state", ["ok", "away", "refused", "foreign", "newer"])
def test_a_mongodb_that_refuses_the_ledger_is_told_and_not_sound(state: str) -> None:
    told = [f"{info(1, 'leader')}\r\ndatabase_state:{state}", f"{info(2)}\r\ndatabase_state:ok"]
    cluster = judge(reports(*told, None))
    assert cluster.healthy and cluster.sound is (state in ("ok", "away"))
    database = to_tree(cluster)["database"]
    assert database["state"] == state and (database["problem"] is None) is cluster.sound
    assert all(part in shown(cluster, width=500) for part in (database["problem"] or "").split(". "))
    assert any("MongoDB" in note for note in to_tree(cluster)["notes"]) is (state == "away")


def test_services_that_cannot_be_measured_are_shown_with_the_fix() -> None:
    cluster = judge(reports(f"{info(1, 'leader')}\r\nunmeasured:forbidden=1/300,later=9/300", info(2), None))
    forbidden, unknown = to_tree(cluster)["unmeasured"]
    assert (forbidden["cause"], forbidden["services"], forbidden["probed"]) == ("forbidden", 1, 300)
    assert "later" in unknown["problem"] and cluster.sound
    assert "1 service cannot be measured" in shown(cluster) and "checks.networks" in shown(cluster)


@pytest.mark.parametrize("excused", [2, 3])
def test_a_fleet_that_stays_silent_is_shown(excused: int) -> None:
    cluster = judge(reports(f"{info(1, 'leader')}\r\nexcused_intervals:{excused}", info(2), None))
    assert any("reduces their pay" in each for each in to_tree(cluster)["notes"]) is (excused == 3)


@pytest.mark.parametrize(
    ("fields", "expected"),
    [
        ("clock_ahead_s_1:0 clock_ahead_s_2:-2", []),
        ("clock_ahead_s_1:0 clock_ahead_s_2:-90", ["node 2 is 1 min 30 s behind", "NTP"]),
        ("log_time_held:1 clock_ahead_s_1:6048000 clock_ahead_s_2:3", ["1 is 70 days ahead", "No majority"]),
        ("log_time_ms:1925000000000 clock_ahead_s_1:-6048000", ["2031-01-01", "log time is ahead"]),
    ],
)
def test_clocks_that_differ_from_log_time_are_named(fields: str, expected: list[str]) -> None:
    notes = to_tree(judge(reports("\r\n".join([info(1, "leader"), *fields.split()]), info(2), None)))["notes"]
    assert len(notes) == bool(expected) and all(part in notes[0] for part in expected)


def test_the_table_fits_into_80_columns(monkeypatch: pytest.MonkeyPatch) -> None:
    """With long addresses and numbers, and a node that is away: nothing is cut off, numbers least of all."""
    member = Member(id=1, host="192.168.100.200", raft_port=1, client_port=27201, http_port=3)
    text = info(1, "leader").replace("commit_index:41", "commit_index:1234567")
    assert "commit_index:1234567" in text
    cluster = judge((NodeReport(member, parse_info(text)), NodeReport(member, {}, "no answer in time")))
    monkeypatch.setattr("sys.stdout.isatty", lambda: True)
    monkeypatch.setenv("TERM", "xterm")
    monkeypatch.setenv("COLUMNS", "80")
    table = shown(cluster, width=80)
    assert next(line for line in table.splitlines() if line.startswith(" 1 ")).endswith("1 h 2 min")
    assert "192.168.100.200:27201 leader" in table
    assert "…" not in table


def test_the_table_shows_markup_in_an_error_as_it_is() -> None:
    member = Member(id=1, host="h", raft_port=1, client_port=2, http_port=3)
    assert "[/red] odd" in shown(judge((NodeReport(member, {}, "[/red] odd"),)))


@pytest.fixture
def cluster() -> Iterator[FakeCluster]:
    with fake_cluster(nodes=3) as made:
        yield made


def test_a_healthy_cluster_is_exit_0(
    cluster: FakeCluster, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    for node in cluster.nodes:
        node.info = info(node.node_id, "leader" if node.node_id == 1 else "follower")
    assert super_node.main(["status", "--json", "--config", str(cluster.config(tmp_path))]) == 0
    shown = json.loads(capsys.readouterr().out)
    assert (shown["healthy"], shown["leader"], shown["term"]) == (True, 1, 3)
    assert [node["info"]["applied_index"] for node in shown["nodes"]] == [40, 39, 38]
    assert super_node.main(["status", "--config", str(cluster.config(tmp_path))]) == 0
    assert "leader: node 1, term 3" in capsys.readouterr().out


def test_dead_silent_and_mistaken_nodes_are_told_with_the_reason(
    cluster: FakeCluster, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    cluster.nodes[0].kill()
    cluster.nodes[1].silent = True
    cluster.nodes[2].info = info(7)
    report = ask_cluster(load_settings(cluster.config(tmp_path)).cluster.nodes, timeout_s=0.3)
    assert [node.problem for node in report.nodes] == [
        "connection refused",
        "no answer in time",
        "node 7 responds at this address",
    ]
    cluster.nodes[1].kill()
    assert super_node.main(["status", "--json", "--config", str(cluster.config(tmp_path))]) == 1
    assert json.loads(capsys.readouterr().out)["healthy"] is False


@pytest.mark.parametrize("error", ["WRONGPASS invalid", "NOAUTH Authentication required", "NOPERM raft|info"])
def test_a_rejected_login_is_not_a_lost_cluster(
    cluster: FakeCluster, tmp_path: Path, capsys: pytest.CaptureFixture[str], error: str
) -> None:
    cluster.script = lambda _node, _words: FakeError(error)
    assert super_node.main(["status", "--config", str(cluster.config(tmp_path))]) == 1
    printed = capsys.readouterr().out
    assert "security.login" in printed
    for wrong in ("Unavailable", "No leader", "restore", "Start the node", "majority"):
        assert wrong not in printed


def test_a_node_that_answers_an_error(cluster: FakeCluster, tmp_path: Path) -> None:
    nodes = load_settings(cluster.config(tmp_path)).cluster.nodes
    assert ask_cluster(nodes[:1]).nodes[0].problem == "unknown command RAFT"


@pytest.mark.parametrize(
    ("uri", "local"),
    [
        ("mongodb://127.0.0.1:27017", True),
        ("mongodb://u:p@[::1]/x", True),
        ("mongodb://localhost,db:1", False),
    ],
)
def test_it_says_what_to_type_on_which_machine(uri: str, local: bool) -> None:
    nodes = [Member(n, f"host-{n}", 7101, 7201, 7301) for n in (1, 2, 3)]
    settings = settings_from({"cluster": {"nodes": nodes}, "database": {"uri": uri}}, check_security=False)
    first = NodeReport(nodes[0], parse_info(info(1, leader=0) + "\r\nsilent:2,3"))
    refused, away = (
        NodeReport(nodes[1], {}, "connection refused", Failure.REFUSED),
        NodeReport(nodes[2], {}, "no answer in time", Failure.UNREACHABLE),
    )
    steps = missing(judge((first, refused, away)), settings, Path("config.yaml"))
    start, reach, majority, *database = (step.text for step in steps)
    assert "on host-2, run `sudo sh machine-2/install.sh 2`" in start
    assert "host-3" in reach and "7201" in reach
    assert "2 of 3" in majority
    assert ["database.uri" in each for each in database] == [True] * local
    second = replace(refused, info=parse_info(info(2, leader=0)), problem=None, failure=None)
    assert (
        "open port 7101 of host-2"
        in missing(judge((first, second, away)), settings, Path("config.yaml"))[1].text
    )
    just_started = replace(second, info=second.info | {"uptime_s": "1"})
    assert "7101" not in str(missing(judge((first, just_started, away)), settings, Path("config.yaml")))


def test_it_does_not_ask_to_start_a_node_that_was_removed() -> None:
    cluster = judge(reports(info(1, "leader", voters="1,2"), info(2, voters="1,2"), None))
    (step,) = missing(cluster, settings_from({}), Path("config.yaml"))
    assert "node 3 is not a member" in step.text


@pytest.mark.parametrize(("names", "lacks"), [(["node-1"], True), (["node-1", "w-1"], False), (None, False)])
def test_it_says_that_no_follower_has_come_yet(
    cluster: FakeCluster,
    tmp_path: Path,
    capsys: pytest.CaptureFixture[str],
    names: list[str] | None,
    lacks: bool,
) -> None:
    for node in cluster.nodes:
        node.info = info(node.node_id, "leader" if node.node_id == 1 else "follower")
    cluster.script = lambda _, words: ["0", names] if names and words[0] == "FOLLOWER" else ...
    assert super_node.main(["status", "--json", "--config", str(cluster.config(tmp_path))]) == 0
    assert ["no service" in each for each in json.loads(capsys.readouterr().out)["missing"]] == [True] * lacks


@pytest.mark.parametrize("state", ["ok", "away"])
def test_nodes_may_have_their_mongodb_from_the_environment(state: str) -> None:
    nodes = [Member(n, f"host-{n}", 7101, 7201, 7301) for n in (1, 2, 3)]
    settings = settings_from({"cluster": {"nodes": nodes}}, check_security=False)
    cluster = judge(reports(f"{info(1, 'leader')}\r\ndatabase_state:{state}", info(2), info(3)))
    assert len(missing(cluster, settings, Path("config.yaml"))) == (state == "away")


@pytest.mark.parametrize(
    ("listed", "codes"),
    [('[{"code":"later","since":5,"text":"a","fix":"b","more":1}]', ["later"]), ("[5]", []), ("[", [])],
)
def test_a_newer_nodes_problem_is_shown_and_an_invalid_list_is_ignored(listed: str, codes: list[str]) -> None:
    cluster = judge(reports(f"{info(1, 'leader')}\r\nproblems:{listed}", info(2), info(3)))
    assert cluster.sound and [each["code"] for each in to_tree(cluster)["problems"]] == codes


SERVICE = ManagedMachine(Path("/etc/super-node/data"))


def test_a_lost_majority_is_restored_from_a_survivor_before_any_backup() -> None:
    survivor = info(3).replace("leader_id:1", "leader_id:") + '\r\nsites:{"3": "Sion"}'
    fix = judge(reports(None, None, survivor), managed=SERVICE._replace(has_database=True)).problems[0].fix
    assert fix.index("/etc/super-node/data/node-3 on Sion") < fix.index("backup")
    assert "`sudo super-node setup --restore COPY --database URI`" in fix
    assert "data directory of a surviving node" in judge(reports(None, None, survivor)).problems[0].fix


def test_survivors_are_compared_by_their_logs_because_a_restart_resets_the_commit_index() -> None:
    survivors = [info(node).replace("leader_id:1", "leader_id:") for node in (2, 3)]
    fix = judge(reports(None, *survivors), managed=SERVICE).problems[0].fix
    assert "`log` that ends last" in fix and "`commit`" not in fix


def test_a_superseded_cluster_gets_no_advice_to_start_its_other_nodes_and_no_all_clear() -> None:
    problem = Problem(code=Code.SUPERSEDED, text="Superseded", fix="Stop it")
    own = f"{info(1)}\r\nproblems:{msgspec.json.encode([problem]).decode()}"
    cluster = judge(reports(own, None, None), managed=SERVICE)
    assert cluster.problems == (problem,)
    assert missing(cluster, Settings(), Path("config.yaml")) == []

    stopped = judge(reports(None, None, None), managed=SERVICE)
    active = alerts_of(cluster.problems)
    assert active[0] in alerts_of(stopped.problems, active)


def test_a_machine_that_does_not_respond_is_checked_before_it_is_restored() -> None:
    fix = judge(reports(None, None, None), managed=SERVICE).problems[0].fix
    assert fix.index("correct `host`") < fix.index("--restore")


def test_the_advice_for_a_node_in_a_directory_names_that_directory() -> None:
    machine = ManagedMachine(Path("/srv/my node/data"))
    lost = judge(reports(info(1, "leader") + "\r\nsilent:3", info(2), None), managed=machine).problems[0]
    assert "--config '/srv/my node/config.yaml' invite-node --replace 3" in lost.fix
    no_leader = judge(reports(None, None, None), managed=machine).problems[0]
    assert "--dir DIR" in no_leader.fix
    assert "sudo" not in lost.fix + no_leader.fix


def test_a_waiting_learner_is_no_problem_and_no_part_of_the_majority() -> None:
    more = '\r\nlearners:2\r\nwaiting:2\r\nsites:{"1": "Bern", "2": "Chur"}'
    voter, learner = info(1, "leader", voters="1") + more, info(2, "learner", voters="1") + more
    both = judge(reports(voter, learner), managed=SERVICE)
    assert not both.problems and "waits for the next machine" in shown(both)

    alone = judge(reports(None, learner), managed=SERVICE)
    no_leader, unreachable = alone.problems
    assert "setup --restore" in no_leader.fix
    assert "Bern (node 1)" in unreachable.text and "invite-node" not in unreachable.fix
    assert "1 of 1 voters" in str(missing(alone, Settings(), Path("config.yaml")))


@pytest.mark.parametrize("is_managed", [False, True])
def test_only_a_managed_cluster_replaces_a_machine_by_invitation(is_managed: bool) -> None:
    managed = SERVICE if is_managed else None
    cluster = judge(reports(info(1, "leader") + "\r\nsilent:3", info(2), None), managed=managed)
    assert ("invite-node --replace 3" in cluster.problems[0].fix) == is_managed

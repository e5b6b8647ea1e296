"""Followers from outside, judged by a real cluster: rules 1 to 8 of the contract, word for word."""

from __future__ import annotations

import contextlib
from pathlib import Path

import pytest
import redis

from tests.support.cluster import Cluster, code_of, running
from tests.support.followers import REWARDS, answer_turn, heard, history, join, listening, outcome, refusal
from tests.support.ledger import check_balances, follower_info, interval
from tests.support.waiting import eventually

pytestmark = pytest.mark.process


def test_rule_1_one_entry_opens_an_interval_and_every_node_tells(calm: Cluster) -> None:
    opened = interval(calm, 1)["interval"]
    join(calm, 1, "watcher")
    with contextlib.ExitStack() as stack:
        ears = [stack.enter_context(listening(calm, node, "turns")) for node in calm.ids]
        said = [{heard(ear, "turns") for _ in range(3)} for ear in ears]
    for number, due_at in (line.split() for line in set.union(*said)):
        shown = [interval(calm, node, number) for node in calm.ids]
        for each in shown:
            assert (each["interval"], each["due_at"]) == (int(number), int(due_at))
            assert each["due_at"] - each["opened_at"] == 400
            # The members, and the silent worker until it is banned.
            assert each["expected"] >= (4 if opened + 2 <= each["interval"] <= opened + 3 else 3), each
    assert set.intersection(*said), "the nodes told of different intervals"
    calm.execute(1, "FOLLOWER", "LEAVE", "watcher")


def test_rule_2_and_3_an_answer_in_turn_is_a_hit_whichever_node_takes_it(calm: Cluster) -> None:
    for node in calm.ids:
        name = f"good-{node}"
        with listening(calm, node % 3 + 1, f"rewards:{name}") as rewards:
            join(calm, node, name)
            join(calm, node % 3 + 1, name)  # again, elsewhere: OK and no change
            number = answer_turn(calm, node, name, f"data of {name}")
            # A retry through each node is OK and counts once.
            for other in calm.ids:
                assert calm.execute(other, "FOLLOWER", "REPORT", name, number, "again").startswith("OK ")
            result, delta, balance, _ = outcome(calm, name, number)
            assert (result, delta) == ("hit", 10)
            for other in calm.ids:  # long after it, still
                assert calm.execute(other, "FOLLOWER", "REPORT", name, number, "late").startswith("OK ")
            told = eventually(
                lambda rewards=rewards, number=number, name=name: (  # type: ignore[misc]
                    line if (line := heard(rewards, f"rewards:{name}")).startswith(f"{number} ") else None
                ),
                what="the outcome on its channel",
            )
            assert told == f"{number} hit 10 {balance}"
        it = follower_info(calm, node, name)
        assert (it["spam"], it["earned"], it["address"]) == (0, 10, f"{name}:1")
        calm.execute(node, "FOLLOWER", "LEAVE", name)


def test_rule_3_silence_is_missed_and_rule_4_too_much_of_it_banned(calm: Cluster) -> None:
    with listening(calm, 2, "rewards:silent", "cluster") as ear:
        join(calm, 1, "silent")
        lines = [heard(ear, "rewards:silent").split() for _ in range(4)]
        assert lines.pop(2) == ["warning", "misses", "2", "of", "3"]
        assert [words[1:] for words in lines] == [
            ["missed", "-5", "-5"], ["missed", "-5", "-10"], ["missed", "-5", "-15"],
        ]  # fmt: skip
        first = int(lines[0][0])
        assert [int(words[0]) for words in lines] == [first, first + 1, first + 2]
        news = eventually(
            lambda: line if "silent" in (line := heard(ear, "cluster")) and "banned" in line else None
        )
    it = follower_info(calm, 3, "silent")
    assert it["state"] == "banned" and it["misses_in_row"] == 3 and it["balance"] == -15
    assert news == f"banned silent until {it['banned_until']} misses"
    for node in calm.ids:
        for words in (("JOIN", "silent", "1.0"), ("REPORT", "silent", first + 3, "sorry")):
            said = refusal(calm, node, "FOLLOWER", *words)
            assert said.startswith("BANNED ") and 1 <= int(said.split()[1]) <= 3, said
    # Banned means no turns: nothing more is taken off it.
    assert follower_info(calm, 1, "silent")["balance"] == -15

    def admitted() -> bool:
        try:
            return bool(calm.execute(2, "FOLLOWER", "JOIN", "silent", "1.0").startswith("OK "))
        except redis.ResponseError as error:
            assert code_of(error) == "BANNED"
            return False

    eventually(admitted, "the ban being over", 15)
    it = follower_info(calm, 1, "silent")
    assert (it["state"], it["misses_in_row"] <= 1, it["spam"]) == ("active", True, 0)
    number = answer_turn(calm, 3, "silent")
    assert outcome(calm, "silent", number)[0] == "hit"
    assert follower_info(calm, 1, "silent")["misses_in_row"] <= 1, "a hit ends the row"
    calm.execute(1, "FOLLOWER", "LEAVE", "silent")


def test_rule_4_answers_out_of_turn_and_a_pardon(calm: Cluster) -> None:
    join(calm, 1, "spammer")
    wrong = [0, 10**9, -3, 10**9 + 1]
    said = [refusal(calm, n % 3 + 1, "FOLLOWER", "REPORT", "spammer", i, "x") for n, i in enumerate(wrong)]
    assert [line.split()[0] for line in said] == ["NOTURN"] * 4
    assert follower_info(calm, 2, "spammer")["state"] == "banned"
    assert refusal(calm, 2, "FOLLOWER", "JOIN", "spammer", "1.0").startswith("BANNED")
    assert calm.execute(3, "FOLLOWER", "PARDON", "spammer", "it was the network") == "OK"
    it = follower_info(calm, 1, "spammer")
    assert (it["state"], it["spam"], it["pardon_reason"]) == ("active", 0, "it was the network")
    assert refusal(calm, 1, "FOLLOWER", "PARDON", "spammer", "again").startswith("ERR")
    number = answer_turn(calm, 1, "spammer")
    assert outcome(calm, "spammer", number)[0] == "hit"
    calm.execute(1, "FOLLOWER", "LEAVE", "spammer")


def test_rule_5_another_version_is_not_admitted(calm: Cluster) -> None:
    for node in calm.ids:
        assert refusal(calm, node, "FOLLOWER", "JOIN", "old", "0.9").startswith("VERSION ")
    assert refusal(calm, 1, "FOLLOWER", "INFO", "old").startswith("NOFOLLOWER ")
    assert refusal(calm, 2, "FOLLOWER", "REPORT", "old", 1, "x").startswith("NOFOLLOWER ")
    assert refusal(calm, 3, "FOLLOWER", "JOIN", "node-1", "1.0").startswith("ERR "), "a member's name"


def test_rule_6_claims_are_paid_once(calm: Cluster) -> None:
    join(calm, 1, "claimer")
    number = answer_turn(calm, 2, "claimer")
    outcome(calm, "claimer", number)
    calm.execute(1, "FOLLOWER", "LEAVE", "claimer")

    def settled() -> int | None:  # its last turn may still be open
        open_now = interval(calm, 1)["interval"]
        return None if open_now <= number + 1 else int(calm.execute(2, "REWARD", "BALANCE", "claimer"))

    eventually(lambda: settled() is not None, what="its last turn being judged")
    before = int(calm.execute(2, "REWARD", "BALANCE", "claimer"))
    assert before >= -15
    if before > 0:
        for node in calm.ids:
            assert calm.execute(node, "REWARD", "CLAIM", "claimer", 1, "first") == before - 1
        assert refusal(calm, 1, "REWARD", "CLAIM", "claimer", 2, "first").startswith("ERR "), "another amount"
    else:
        before += 1  # as if it had been paid: nothing to claim on a slow machine
    over = [refusal(calm, node, "REWARD", "CLAIM", "claimer", 10_000, "over") for node in calm.ids]
    assert len(set(over)) == 1 and over[0].startswith("OVERCLAIM ")
    for node in calm.ids:
        assert calm.execute(node, "REWARD", "BALANCE", "claimer") == before - 1
        it = follower_info(calm, node, "claimer")
        assert it["balance"] == it["earned"] - it["penalties"] - it["claimed"] == before - 1
    assert refusal(calm, 1, "REWARD", "CLAIM", "nobody", 2, "x").startswith("NOFOLLOWER ")


def test_a_follower_that_left_has_no_turns(calm: Cluster) -> None:
    join(calm, 1, "leaver")
    assert calm.execute(2, "FOLLOWER", "LEAVE", "leaver") == "OK"
    assert calm.execute(3, "FOLLOWER", "LEAVE", "leaver") == "OK"
    number = interval(calm, 1)["interval"]
    eventually(lambda: interval(calm, 1)["interval"] >= number + 3, what="some intervals")
    assert set(history(calm, 1, "leaver")) <= {number}
    assert refusal(calm, 1, "FOLLOWER", "REPORT", "leaver", number + 2, "x").startswith("NOFOLLOWER ")


def test_a_leader_killed_in_mid_interval_excuses_the_silent(tmp_path: Path) -> None:
    """Rule 3: nobody pays for an interval in which the leader changed; who answered in it is paid."""
    rewards = {**REWARDS, "interval_ms": 2000, "ban_threshold": 10}
    with running(tmp_path, rewards=rewards) as cluster:
        for name in ("busy", "idle"):
            join(cluster, 1, name)
        number = answer_turn(cluster, 1, "busy")
        assert interval(cluster, 1)["interval"] == number
        leader, others = cluster.leader(), cluster.followers()
        cluster.kill(leader)
        # The same answer again through the other node: once more OK, still one outcome.
        assert cluster.execute(others[1], "FOLLOWER", "REPORT", "busy", number, "done").startswith("OK ")
        assert outcome(cluster, "busy", number, through=others[0])[:2] == ["hit", 10]
        assert outcome(cluster, "idle", number, through=others[0])[:3] == ["excused", 0, 0]
        for node in (1, 2, 3):
            assert history(cluster, others[1], f"node-{node}")[number][1] >= 0, (
                "a member paid for the failover"
            )
        shown = interval(cluster, others[0], number)
        assert shown["leader"] != leader and shown["closed_at"] is not None
        # The dead member misses the next whole interval, and its balance shrinks. An interval in which this
        # busy machine stopped the new leader for 0.3 s is excused.
        name, new = f"node-{leader}", interval(cluster, others[0])["interval"]
        missed = outcome(cluster, name, new, through=others[0])
        while missed[:2] == ["excused", 0] and new < number + 5:
            new += 1
            missed = outcome(cluster, name, new, through=others[0])
        balance = follower_info(cluster, others[0], name)["balance"]
        assert missed[:2] == ["missed", -5] and balance == missed[2]
        assert follower_info(cluster, others[1], name)["misses_in_row"] >= 1
        cluster.start(leader)
        cluster.ready(leader)

        def answers_again() -> bool:
            return any(row[0] == "hit" for i, row in history(cluster, others[0], name).items() if i > new)

        eventually(answers_again, "the member being paid again", 20)
        cluster.agree()
        check_balances(cluster)


def test_without_a_quorum_nobody_is_punished(tmp_path: Path) -> None:
    """Rule 3: the cluster had no quorum in the interval. Both followers of the leader stop for a while."""
    with running(tmp_path, rewards={**REWARDS, "interval_ms": 1500, "ban_threshold": 50}) as cluster:
        cluster.leader()
        join(cluster, 1, "idle")
        number = eventually(lambda: max(history(cluster, 1, "idle"), default=None), what="a first outcome")
        stopped = cluster.followers()
        opened = eventually(
            lambda: (
                (now := interval(cluster, 1))["interval"] > number
                and now["closed_at"] is None
                and now["interval"]
            )
        )
        cluster.pause(*stopped)
        rest = next(n for n in cluster.ids if n not in stopped)
        eventually(lambda: cluster.info(rest)["role"] != "leader", what="the leader stepping down")
        cluster.resume(*stopped)
        cluster.leader()
        row = outcome(cluster, "idle", opened)
        assert row[:2] == ["excused", 0] or row[3] <= interval(cluster, 1, opened)["due_at"] + 400, row
        assert all(row[0] != "missed" for row in [history(cluster, 1, f"node-{n}")[opened] for n in stopped])
        cluster.agree()

"""Whatever is sent, in whatever order: right sums, one outcome each, determinism, MongoDB can be rebuilt."""

from __future__ import annotations

from typing import Any

from hypothesis import given, settings
from hypothesis import strategies as st

from super_node.commands import Error
from super_node.ledger.outbox import IntervalRow
from super_node.ledger.points.claims import Adjustment, Claim
from super_node.ledger.projection import next_batch
from super_node.runtime.rules import NEWEST
from tests.ledger.ledger_driver import Driver
from tests.support.clock import START_MS
from tests.support.examples import examples
from tests.support.policy import POLICY, members_json, policy_json

OUTSIDE = ["a", "b", "c", "d"]
MEMBERS = ["node-1", "node-2", "node-3"]
EVERYONE = OUTSIDE + MEMBERS + ["nobody"]
PENALTY = POLICY["penalty"]

names = st.sampled_from(EVERYONE)
near = st.integers(-2, 1)  # relative to the newest interval
steps = st.one_of(
    st.tuples(st.just("join"), names, st.sampled_from(["1.0", "1.0", "1.0", "0.9"])),
    st.tuples(st.just("leave"), names),
    st.tuples(st.just("report"), names, near),
    st.tuples(st.just("report"), st.sampled_from(OUTSIDE), st.just(0)),
    st.tuples(st.just("claim"), names, st.integers(-1, 40), st.integers(0, 30)),
    st.tuples(st.just("adjust"), names, st.integers(-40, 40), st.integers(0, 5)),
    st.tuples(st.just("REWARD PAYOUT"), st.integers(0, 5), st.just(0), st.integers(1, 20)),
    st.tuples(
        st.just("REWARD START"),
        st.integers(0, 5),
        st.integers(1, 20),
        st.sampled_from(["all", "outside"]),
        st.just("run"),
    ),
    st.tuples(st.just("REWARD UNDO"), st.integers(0, 5), st.just(0)),
    st.tuples(st.just("REWARD PAID"), st.integers(0, 5)),
    st.tuples(st.just("FOLLOWER PARDON"), names, st.just("because")),
    st.tuples(st.just("open"), st.integers(1, 4), st.booleans()),
    st.tuples(st.just("close"), st.booleans(), st.lists(names, max_size=4)),
    st.tuples(st.just("term"), st.lists(st.sampled_from(MEMBERS), unique=True)),
    st.tuples(st.just("members"), st.lists(st.sampled_from(MEMBERS), unique=True)),
    st.tuples(st.just("wait"), st.integers(0, 700_000)),
    st.tuples(st.just("projected"), st.integers(0, 8)),
)
_owners, _groups = st.sampled_from(["ann", "bob"]), st.sampled_from(["north", "south"])
_past = st.sampled_from(["-20m", "-9m", "-4m", "-1s", "now"])
administration = st.one_of(
    st.tuples(st.just("OWNER SET"), _owners, st.just("EMAIL"), st.sampled_from(["a@x.test", "b@x.test"])),
    st.tuples(st.just("FOLLOWER SET"), names, st.just("OWNER"), _owners | st.just("")),
    st.tuples(st.just("FOLLOWER SET"), names, st.just("ENROLL"), st.just("GROUP"), _groups),
    st.tuples(st.just("FOLLOWER SET"), names, st.just("CHECK"), st.sampled_from(["tcp://c:1", "OFF"])),
    st.tuples(st.just("remove"), names),
    st.tuples(st.just("FLEET EXCUSE"), st.integers(0, 30), _past, _past, st.just("because")),
    st.tuples(st.just("FLEET ANNOUNCE"), _groups, st.just("+60"), st.just("5m"), st.just("x")),
    st.tuples(st.just("FLEET CANCEL"), _groups),
)
few = settings(max_examples=examples(120))


class Run:
    """A driver that knows the newest interval, so that steps can be near it."""

    def __init__(self, outbox_bytes: int = 2**20, rules: int = NEWEST) -> None:
        self.book = Driver(outbox_bytes, rules)
        self.book.take_office("node-1", "node-2")
        self.newest = 0

    def step(self, step: tuple[Any, ...]) -> None:
        book = self.book
        match step:
            case "join", name, version:
                book.do("FOLLOWER JOIN", name, version)
            case "leave", name:
                book.do("FOLLOWER LEAVE", name)
            case "remove", name:
                book.by("root", "admin", "FOLLOWER LEAVE", name)
            case "report", name, offset:
                book.do("FOLLOWER REPORT", name, self.newest + offset, "x")
            case "claim", name, amount, number:
                book.do("REWARD CLAIM", name, amount, number)
            case "adjust", name, amount, number:
                book.do("REWARD ADJUST", name, amount, "because", f"case {number}")
            case "open", turn_every, right:
                number = self.newest + (1 if right else 2)
                policy = policy_json(turn_every=turn_every)
                if not isinstance(book.do("~OPEN", number, book.at_ms + 2000, 1, policy), Error):
                    self.newest = number
            case "close", excused, answered:
                book.do("~CLOSE", self.newest, 1, int(excused), *answered)
            case "term", members:
                book.term += 1
                book.do("~TERM", 2, policy_json(), members_json(*members))
            case "members", members:
                book.do("~MEMBERS", members_json(*members))
            case "wait", milliseconds:
                book.at_ms += milliseconds
            case "projected", back:
                book.do("~PROJECTED", max(0, book.index - back))
            case _:
                book.do(*step)


@few
@given(st.lists(steps, max_size=80))
def test_rule_8_and_determinism_for_any_sequence(sequence: list[tuple[Any, ...]]) -> None:
    left, right = Run(), Run()
    for step in sequence:
        left.step(step)  # every entry checks the sums
        right.step(step)
        assert left.book.events() == right.book.events()
    assert left.book.digest() == right.book.digest()
    assert next_batch(left.book.ledger, 10**6) == next_batch(right.book.ledger, 10**6)


@few
@given(st.lists(steps, max_size=80))
def test_rule_4_spam_is_what_was_out_of_turn_since_the_last_answered_turn(
    sequence: list[tuple[Any, ...]],
) -> None:
    """Counted a second time, from the replies alone."""
    run = Run()
    book, spam, banned = run.book, dict.fromkeys(OUTSIDE, 0), dict.fromkeys(OUTSIDE, False)
    answered = set()
    for step in sequence:
        if step[0] == "report" and step[1] in OUTSIDE:
            name, number = step[1], run.newest + step[2]
            reply = str(book.do("FOLLOWER REPORT", name, number, "x"))
            if reply.startswith("OK") and (name, number) not in answered:
                answered.add((name, number))
                spam[name] = 0
            elif "out of turn" in reply:
                spam[name] += 1
                assert ("banned for" in reply) is (spam[name] == POLICY["max_spam"])
        else:
            run.step(step)
        for name in OUTSIDE:
            if isinstance(book.read("REWARD BALANCE", name), Error):
                continue  # never joined
            info = book.info(name)
            if banned[name] and info["state"] != "banned":
                spam[name] = 0
            banned[name] = info["state"] == "banned"
            assert info["spam"] == spam[name]


@few
@given(st.lists(steps, max_size=80), st.integers(0, 12), st.integers(1, 7))
def test_the_outbox_rebuilds_every_balance_with_each_outcome_once(
    sequence: list[tuple[Any, ...]], max_rows: int, every: int
) -> None:
    run = Run()
    book = run.book
    outcomes: dict[tuple[int, str], IntervalRow] = {}
    claims: dict[tuple[int, str, str], Claim] = {}
    adjusted: list[Adjustment] = []
    amounts: dict[str, int] = {}

    def project() -> bool:
        batch = next_batch(book.ledger, max_rows)
        if batch is None:
            return False
        for row in batch.intervals:
            assert (row.interval, row.node) not in outcomes
            outcomes[row.interval, row.node] = row
        for claim in batch.claims:
            made = (claim.applied_index, claim.node, claim.id)
            assert made not in claims
            claims[made] = claim
        adjusted.extend(row for row in batch.rows if isinstance(row, Adjustment))
        for reward in batch.rewards:
            amounts[reward.id] = reward.balance
        book.ok("~PROJECTED", batch.upto_index)
        return True

    for number, step in enumerate(sequence):
        if step[0] != "projected":
            run.step(step)
        if number % every == 0:
            project()
    while project():
        pass
    accepted = [(claim.node, claim.id) for claim in claims.values() if claim.accepted]
    assert len({*accepted}) == len(accepted)  # or MongoDB would have one document for two claims
    rebuilt: dict[str, int] = {}
    for row in outcomes.values():
        rebuilt[row.node] = rebuilt.get(row.node, 0) + row.delta
    for claim in claims.values():
        rebuilt[claim.node] = rebuilt.get(claim.node, 0) - (claim.amount if claim.accepted else 0)
    for adjustment in adjusted:
        rebuilt[adjustment.node] = rebuilt.get(adjustment.node, 0) + adjustment.amount
    current = {name: book.info(name)["balance"] for name in amounts}
    assert amounts == current
    assert {name: rebuilt.get(name, 0) for name in amounts} == current
    assert len(amounts) == sum(book.ledger.followers.counts.values())


@few
@given(st.lists(steps, max_size=60), st.integers(0, 200))
def test_a_small_outbox_stays_within_its_bound_and_loses_no_claim(
    sequence: list[tuple[Any, ...]], room: int
) -> None:
    run = Run(outbox_bytes=room)
    made = 0
    for step in sequence:
        if step[0] == "projected":
            continue
        ledger = run.book.ledger
        before = [*ledger.claims.values(), *ledger.refused_claims.values()]
        run.step(step)  # every entry checks the bound
        made += sum(each not in before for each in (*ledger.claims.values(), *ledger.refused_claims.values()))
    batch = next_batch(run.book.ledger, 10**6)
    assert len(batch.claims if batch else ()) == made


words = st.one_of(
    st.binary(max_size=20),
    st.integers(-(2**70), 2**70).map(lambda number: b"%d" % number),
    st.sampled_from([b"a", b"node-1", b"1", b"0", b"1.0", b"COUNT", b"STATE", b"left", b"[]", b"x" * 2000]),
    st.just(policy_json()),
    st.just(members_json("node-1")),
)
heads = st.sampled_from(
    [
        b"FOLLOWER JOIN",
        b"FOLLOWER REPORT",
        b"FOLLOWER LEAVE",
        b"FOLLOWER INFO",
        b"FOLLOWER LIST",
        b"FOLLOWER PARDON",
        b"REWARD BALANCE",
        b"REWARD CLAIM",
        b"REWARD ADJUST",
        b"REWARD START",
        b"REWARD PAYOUT",
        b"REWARD DUE",
        b"REWARD UNDO",
        b"REWARD PAID",
        b"REWARD PAYOUTS",
        b"REWARD TOP",
        b"REWARD HISTORY",
        b"INTERVAL CURRENT",
        b"INTERVAL SHOW",
        b"~TERM",
        b"~MEMBERS",
        b"~OPEN",
        b"~CLOSE",
        b"~PROJECTED",
    ]
).map(lambda name: name.split(b" "))


@settings(max_examples=examples(150))
@given(st.lists(st.tuples(heads | st.lists(words, max_size=2), st.lists(words, max_size=5)), max_size=12))
def test_any_words_give_a_reply_and_an_error_is_one_line(
    commands: list[tuple[list[bytes], list[bytes]]],
) -> None:
    book = Driver()
    book.take_office("node-1")
    book.join("a")
    for head, rest in commands:
        book.index += 1
        reply = book.raw(head + rest)
        if isinstance(reply, Error):
            assert reply.split(" ")[0].isupper()
            assert reply.isprintable()
        book.digest()
        next_batch(book.ledger, 3)


@settings(max_examples=examples(100))
@given(st.lists(steps, min_size=5, max_size=40), heads, st.lists(words, max_size=5))
def test_an_error_changes_nothing_but_spam_and_overclaims(
    sequence: list[tuple[Any, ...]], head: list[bytes], rest: list[bytes]
) -> None:
    run = Run()
    for step in sequence:
        run.step(step)
    before = run.book.digest()
    run.book.index += 1
    reply = run.book.raw(head + rest)
    if isinstance(reply, Error) and not reply.startswith(("NOTURN", "OVERCLAIM")):
        assert run.book.digest() == before


def test_the_digest_tells_apart_what_differs_only_in_time() -> None:
    left, right = Driver(), Driver()
    right.at_ms += 1
    for book in (left, right):
        book.take_office()
        book.join("a")
    assert left.at_ms == START_MS
    assert left.digest() != right.digest()

"""Undoing all mistakes, in any order, leads to the amounts without them. acts.py has the other steps."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import redirect_stdout
from io import StringIO
from pathlib import Path
from unittest import mock

import pytest

from super_node.operations.payouts import runs
from tests.operations import acts
from tests.operations.acts import Act, Draw, any_steps, new_draw, wander
from tests.operations.histories import ALWAYS_UP, OWNERS, SEEDS, History, earned
from tests.support.local_network import local_network
from tests.support.visitors import Visitor

# Retired time is not measured, so only a service that is always up gets exactly its pay back.
STEADY = "steady"
TERMS = ("weight", "group", "owner", "retire")


Undo = Callable[[Visitor], object]  # it does nothing if it is refused, or if nothing is left to undo


def by_command(history: History, *words: str) -> Undo:
    return lambda _operator: history.cli(*words)


def by_button(url: str) -> Undo:
    def undo(operator: Visitor) -> None:
        form = operator.get(url)
        print(url, form.text)
        if "Apply" in form.text:
            operator.send(form, "Apply", reason="wrong")

    return undo


def wrong_record(history: History, draw: Draw) -> Undo | None:
    """Make a wrong correction, excuse or adjustment of points."""
    command_line = draw.choice([acts.correction, acts.correction, acts.excuse, None])
    if command_line:
        is_made = history.cli(*command_line(history, draw))
    else:
        is_made = history.attempt("REWARD", "ADJUST", draw.service, 500, "typo", draw.id)
    return (
        by_command(history, "fleet", "withdraw", draw.id, "--onward", "--reason", "wrong")
        if is_made
        else None
    )


def wrong_bonus(history: History, draw: Draw) -> Undo:
    history.ok("MONEY", "ADJUST", draw.owner, 2500, "EUR", "typo", draw.id)
    return by_command(history, "money", "undo", draw.id)


def wrong_change(history: History, draw: Draw) -> Undo | None:
    """Change one value. The points of turns follow an undone weight only to within a turn."""
    changes = [("GROUP", draw.choice(["hill", "vale"]))]
    if not history.pays_points():
        changes.append(("WEIGHT", draw.choice([2, 13, 17])))
    if history.has_always_had_an_owner(draw.service):
        changes.append(("OWNER", draw.choice(OWNERS)))
    return undo_of(history, "/corrections/new", "FOLLOWER", "SET", draw.service, *draw.choice(changes))


def wrong_retirement(history: History, _draw: Draw) -> Undo | None:
    return (
        None if history.pays_points() else undo_of(history, "/corrections/new", "FOLLOWER", "RETIRE", STEADY)
    )


def wrong_sheet(history: History, draw: Draw) -> Undo | None:
    if history.pays_points():
        return None
    rows = [
        f"{service},{draw.choice([2, 19])},vale\n" for service in {draw.service, "a", "b", f"new-{draw.id}"}
    ]
    path = history.directory / "wrong.csv"
    path.write_text(f"name,weight,group\n{''.join(sorted(rows))}")

    serial = history.last_serial()
    history.cli("fleet", "apply", str(path))
    entries = history.audited_since(serial)
    return by_button(f"/corrections/new?act={entries[0].act}") if entries else None


def undo_of(history: History, path: str, *command: object) -> Undo | None:
    serial = history.last_serial()
    history.attempt(*command)
    changes = [entry for entry in history.audited_since(serial) if entry.action in TERMS]
    return by_button(f"{path}?undo={changes[0].serial}") if changes else None


MISTAKES = (*[wrong_record] * 3, wrong_bonus, *[wrong_change] * 4, wrong_retirement, wrong_sheet)
# A step that depends on balances or payments would differ between the two histories.
RIGHT_ACTS = (*acts.OF_TERMS * 4, *acts.OF_MEASUREMENT, *acts.OF_PAY, *acts.OF_PLANS, acts.adjust_money)


def recorded(history: History, act: Act, draw: Draw) -> set[tuple[str, str]] | None:
    """Try a step on a copy, and return its audit entries. None: after it, an undo cannot be exact."""
    fork = history.fork()
    with redirect_stdout(StringIO()):
        act(fork, draw)

    # A correction counts the time since the last turn, and scales points. That is exact to within a turn.
    if fork.pays_points() != history.pays_points() or fork.policy["turn_every"] > 1:
        return None
    entries = fork.audited_since(history.last_serial())
    transferred = [entry.follower for entry in entries if entry.action == "owner"]
    if not all(map(history.has_always_had_an_owner, transferred)):  # it would hinder undoing a first owner
        return None
    return {
        ("enroll" if entry.old == "retired" else entry.action, entry.follower or str(entry.new))
        for entry in entries
    }


def do_right(right: History, wrong: History, act: Act, draw: Draw) -> None:
    """Make a step in both histories, unless a mistake has set its value already: nobody could know of it."""
    in_right = recorded(right, act, draw)
    in_wrong = recorded(wrong, act, draw)
    if in_right is None or in_wrong is None or not in_right <= in_wrong:
        return
    if all(action in TERMS for action, _ in in_wrong - in_right):
        for history in (right, wrong):
            history.user = "rita"
            act(history, draw)
            history.user = "olaf"


def pass_turn(right: History, wrong: History) -> None:
    failing = right.outage()
    right.pass_turn(failing)
    wrong.pass_turn(failing)


def make_mistakes(right: History, wrong: History) -> list[Undo]:
    """Make mistakes in one history, and the same right changes in both. Return what undoes the mistakes."""
    undos = []
    for mistake, draw in any_steps(wrong, MISTAKES, 7):
        print("--- mistake")
        if undo := mistake(wrong, draw):
            undos.append(undo)
        pass_turn(right, wrong)
        if wrong.random.random() < 0.3:
            wrong.random.choice([acts.pay_period, acts.pay_balance])(wrong, new_draw(wrong))

        print("--- right")
        if mistake is wrong_retirement and undo:
            do_right(right, wrong, acts.set_owner, new_draw(right, STEADY))
            pass_turn(right, wrong)
            wrong.attempt("FOLLOWER", "SET", STEADY, "ENROLL")
            pass_turn(right, wrong)
            do_right(right, wrong, right.random.choice(acts.OF_TERMS), new_draw(right, STEADY))
        else:
            do_right(right, wrong, right.random.choice(RIGHT_ACTS), new_draw(right, draw.service))
        pass_turn(right, wrong)
    return undos


@pytest.mark.slow
@pytest.mark.parametrize("seed", SEEDS)
@mock.patch(
    "super_node.ledger.money.cuts.DETAILED_PERIODS", 100
)  # the periods here are only three turns long
def test_undoing_everything_in_any_order_gives_the_amounts_without_it(seed: int, tmp_path: Path) -> None:
    right = History(seed, tmp_path)
    wander(right, 8)
    right.ok("FOLLOWER", "SET", STEADY, "ENROLL", "OWNER", "cy", "CHECK", ALWAYS_UP)
    right.policy = right.policy | {"turn_every": 1}
    for _ in range(2):
        right.pass_turn([])
    wrong = right.fork()
    undos = make_mistakes(right, wrong)

    with local_network(tmp_path, wrong) as network:
        operator = network.visitor("operator")

        def run(undo: Undo) -> None:
            serial = wrong.last_serial()
            undo(operator)
            if wrong.last_serial() > serial:
                pass_turn(right, wrong)

        def undo_some(number: int) -> None:
            for undo in wrong.random.sample(undos, min(number, len(undos))):
                run(undo)

        # An undo leaves what a payout includes, so it is repeated once that payout is undone.
        for payout in [name for name in wrong.standing() if name not in right.standing()]:
            undo_some(2)
            runs.undo(wrong, payout)
        undo_some(len(undos))

        for undo in reversed(undos):  # a later correction may build on an earlier one
            run(undo)

    for history in (right, wrong):
        history.close_period()
        history.close_period()
    assert [earned(payout) for payout in wrong.pay_all()] == [earned(payout) for payout in right.pay_all()]
    assert wrong.credited() == right.credited()

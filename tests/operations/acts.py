"""Everything by which a person can change an amount or an account, as steps of a random history.

test_pay_properties.py checks that each command and setting is either drawn here, or listed as harmless.
"""

from __future__ import annotations

import json
import os
from collections.abc import Callable, Sequence
from contextlib import suppress
from datetime import UTC, datetime
from random import Random
from typing import Any, NamedTuple
from unittest import mock

from super_node.fleet.calendar import due_plan
from super_node.fleet.shared_settings import calendar_of
from super_node.ledger.field_types import DAY_MS
from super_node.ledger.money.bank_lines import BankAction, BankLine
from super_node.ledger.money.book_replies import ListedPayment
from super_node.ledger.money.journal import Booking
from super_node.ledger_client import LedgerClient
from super_node.operations.acts import RecentActs
from super_node.operations.fleet import single
from super_node.operations.fleet.roster import read_roster
from super_node.operations.payouts import runs
from super_node.operations.payouts.owed_payout import pay_owed
from super_node.operations.plans import find_plan
from super_node.operations.undo_acts import ActUndo
from super_node.pay.compute import PlanError
from super_node.runtime.asking import ClusterError
from tests.operations.histories import ALWAYS_DOWN, ALWAYS_UP, OWNERS, SERVICES, TURN_MS, History
from tests.support.local_cluster import DAILY


class Draw(NamedTuple):
    """The choices of one step. The same draw makes the same step in a fork of the history."""

    seed: int
    service: str
    id: str

    def choice(self, options: Sequence[Any]) -> Any:
        return Random(f"{self.seed} {options}").choice(options)

    def between(self, low: int, high: int) -> int:
        return Random(f"{self.seed} {low}").randrange(low, high, 1000)

    @property
    def owner(self) -> str:
        return SERVICES.get(self.service) or "cy"


def new_draw(history: History, service: str = "") -> Draw:
    return Draw(history.random.getrandbits(32), service or history.any_service(), history.new_id())


Act = Callable[[History, Draw], object]
CommandLine = Callable[[History, Draw], list[str]]


# --- Services


def set_weight(history: History, draw: Draw) -> None:
    weight = draw.choice([1, 2, 5])
    history.attempt(
        "FOLLOWER", *draw.choice([("WEIGHT", draw.service), ("SET", draw.service, "WEIGHT")]), weight
    )


def set_group(history: History, draw: Draw) -> None:
    history.attempt("FOLLOWER", "SET", draw.service, "GROUP", draw.choice(["hill", ""]))


def set_owner(history: History, draw: Draw) -> None:
    history.attempt("FOLLOWER", "SET", draw.service, "OWNER", draw.choice([*OWNERS, ""]))


def retire(history: History, draw: Draw) -> None:
    history.attempt("FOLLOWER", "RETIRE", draw.service)


def enroll(history: History, draw: Draw) -> None:
    history.attempt("FOLLOWER", "SET", draw.choice([draw.service, "old", "new"]), "ENROLL")


def remove(history: History, draw: Draw) -> None:
    history.attempt("FOLLOWER", "LEAVE", draw.service)


def admit(history: History, draw: Draw) -> None:
    """A service that returns by itself after a ban is a matter of measurement, like one that is up again."""
    services = LedgerClient(history).fleet.list_all()
    if any(service.id == draw.service and service.removed for service in services) and draw.choice([0, 1]):
        history.attempt("FOLLOWER", "JOIN", draw.service, "1.0")
    else:
        history.attempt("FOLLOWER", "PARDON", draw.service, "fixed")


def set_check(history: History, draw: Draw) -> None:
    url = draw.choice([ALWAYS_UP, ALWAYS_UP, ALWAYS_DOWN, f"https://{draw.service}.example/", "OFF"])
    history.attempt("FOLLOWER", *draw.choice([("CHECK", draw.service), ("SET", draw.service, "CHECK")]), url)


def set_push(history: History, draw: Draw) -> None:
    token = f"{draw.seed:064x}"
    options = draw.choice([("TOKEN", token, "EVERY", "2d"), ("TOKEN", token), ("OFF",)])
    history.attempt("FOLLOWER", "PUSH", draw.service, *options)


def plan_maintenance(history: History, draw: Draw) -> None:
    seconds = draw.choice([3600, 2 * TURN_MS // 1000])
    if draw.choice(["operator", "owner"]) == "operator":
        scope = draw.choice([("FOLLOWER", draw.service), ()])
        history.attempt("FLEET", "ANNOUNCE", draw.id, "now", seconds, "works", *scope)
    else:
        history.attempt("FOLLOWER", "AWAY", draw.service, "now", seconds, "works")


def end_maintenance(history: History, draw: Draw) -> None:
    history.attempt("FOLLOWER", "BACK", draw.service)
    for window in LedgerClient(history).fleet.windows():
        history.attempt("FLEET", "CANCEL", window.id)


def adjust_points(history: History, draw: Draw) -> None:
    history.attempt("REWARD", "ADJUST", draw.service, draw.choice([40, -15]), "why", draw.id)


def claim_points(history: History, draw: Draw) -> None:
    history.attempt("REWARD", "CLAIM", draw.service, 5, draw.id)


# --- Owners


def set_account(history: History, draw: Draw) -> None:
    field = draw.choice([("ACCOUNT", "mallory@example.org"), ("ACCOUNT", ""), ("HOLDER", draw.id)])
    history.attempt("OWNER", "SET", draw.owner, *field)


def save_owner_form(history: History, draw: Draw) -> None:
    with suppress(ClusterError, single.CellsError):
        plan = single.plan_owner(
            read_roster(history), draw.owner, {"account": f"{draw.owner}.{draw.id}@example.org"}
        )
        single.save(history, plan, history.machine.rules)


def erase_owner(history: History, _draw: Draw) -> None:
    history.attempt("OWNER", "ERASE", "dan")


def accept_request(history: History, draw: Draw) -> None:
    request = draw.choice(
        [
            ("ACCOUNT", draw.id, draw.owner, "new@example.org", "Holder"),
            ("URL", draw.id, draw.service, ALWAYS_UP),
            ("DISPUTE", draw.id, draw.service, history.now_ms - DAY_MS, history.now_ms, "no power"),
        ]
    )
    history.attempt("REQUEST", *request)
    history.attempt("REQUEST", "ACCEPT", draw.id)


# --- Settings

POLICY_KEYS = {
    "reward": [10, 100],
    "penalty": [5, 50],
    "interval_ms": [TURN_MS, TURN_MS // 2],
    "turn_every": [1, 2],
    "ban_threshold": [1, 1000],
    "ban_cooldown_s": [600, DAY_MS // 1000],
    "excuse_above_percent": [0, 100],
}
PLAN_KEYS = {
    "pool": "800",
    "rate": "7",
    "basis": "points",
    "steps": {"70%": "1"},
    "minimum": "500",
    "min_measured_percent": 100,
    "budgets": {"hill": {"pool": "150"}},
    "cap": "20",
    "currency": "CHF",
    "decimals": 0,
}
CALENDAR_KEYS = {"period": ["day", "week"], "timezone": ["UTC", "Asia/Tokyo"]}


def set_policy(history: History, draw: Draw) -> None:
    """The leader stamps the policy of its config.yaml into each interval."""
    key = draw.choice(list(POLICY_KEYS))
    value = next(value for value in POLICY_KEYS[key] if value != history.policy.get(key, POLICY_KEYS[key][0]))
    print("policy", key, value)
    history.policy = history.policy | {key: value}
    history.changed.add(f"rewards.{key}")


def set_calendar(history: History, draw: Draw) -> None:
    """After the change, the leader recomputes the periods."""
    key = draw.choice(list(CALENDAR_KEYS))
    history.attempt("SETTINGS", "SET", f"payouts.{key}", json.dumps(draw.choice(CALENDAR_KEYS[key])))
    history.changed.add(f"payouts.{key}")

    ledger = history.machine.ledger
    if planned := due_plan(ledger.periods, calendar_of(ledger, {}), history.now_ms):
        history.ok(*planned)
    if key == "period":  # no payout is made under a plan for another length
        history.set_plan(period=find_plan(history, None).coming[0], **history.plan)


def set_plan_key(history: History, draw: Draw) -> None:
    history.cli(
        "settings", "set", draw.choice(["payouts.cap", "payouts.minimum"]), draw.choice(["60", "400"])
    )


# --- Command lines that have a preview


def correction(history: History, draw: Draw) -> list[str]:
    """Its weights, group and owner are never those of the other steps."""
    period = draw.choice(history.unpaid())
    words = [
        "fleet",
        "correct",
        draw.id,
        "--follower",
        draw.service,
        "--period",
        period.name,
        "--reason",
        "typo",
    ]
    values = [
        ["--weight", draw.choice(["0", "7", "11"])],
        ["--group", "dale"],
        ["--owner", "dan"],
        ["--enrolled"],
    ]
    for value in Random(draw.seed).sample(values, draw.choice([1, 1, 2])):
        words += value
    start = draw.between(period.begins_at, min(period.until, history.now_ms))
    return [*words, *draw.choice([[], ["--from", str(start)]]), *draw.choice([[], ["--onward"]])]


def excuse(history: History, draw: Draw) -> list[str]:
    begin = history.now_ms - draw.between(1000, 3 * DAY_MS)
    until = min(history.now_ms, begin + draw.choice([TURN_MS, 2 * DAY_MS]))
    scope = draw.choice([["--all"], ["--group", "hill"], ["--follower", draw.service]])
    return [
        "fleet",
        "excuse",
        draw.id,
        "--from",
        str(begin),
        "--until",
        str(until),
        "--reason",
        "storm",
        *scope,
    ]


def withdrawal(history: History, draw: Draw) -> list[str]:
    ids = [row.record.id for row in LedgerClient(history).fleet.all_corrections()]
    if not ids:
        return correction(history, draw)
    onward = draw.choice([[], ["--onward"]])
    return ["fleet", "withdraw", draw.choice(ids), "--reason", "wrong", *onward]


def sheet(history: History, draw: Draw) -> list[str]:
    columns = {"weight": ["1", "3"], "group": ["hill", "dale"], "owner": [*OWNERS, "eva"]}
    column = draw.choice(list(columns))
    random = Random(draw.seed)
    services = {draw.service, *random.sample([*SERVICES, "new"], draw.choice([0, 2, 5]))}
    rows = [f"{service},{random.choice(columns[column])}\n" for service in sorted(services)]
    path = history.directory / "fleet.csv"
    path.write_text(f"name,{column}\n{''.join(rows)}")
    print(path.read_text())

    as_correction = ["--from-period", draw.choice(history.unpaid()).name, "wrong"]
    return ["fleet", "apply", str(path), *draw.choice([[], [], ["--prune"], as_correction])]


def undo_act(history: History, draw: Draw) -> None:
    """Undo the latest sheet, form or single change, as its page does."""
    if act := next(RecentActs(history).undoable(), None):
        with suppress(ClusterError, PlanError):
            undo = ActUndo(history, read_roster(history), act.entries)
            undo.preview()
            undo.apply(history, draw.id, "wrong")


def plan(history: History, draw: Draw) -> list[str]:
    key = draw.choice(list(PLAN_KEYS))
    keys = {"currency": "EUR", **history.plan, key: PLAN_KEYS[key]}
    if key in ("pool", "rate"):
        keys["rate" if key == "pool" else "pool"] = None
    path = history.directory / "plan.yaml"
    path.write_text(json.dumps({"payouts": keys}))
    print(path.read_text())

    history.changed.add(f"payouts.{key}")
    return ["plan", "set", str(path), "--from", draw.choice(history.unpaid()).name]


def typed(command_line: CommandLine) -> Act:
    return lambda history, draw: history.cli(*command_line(history, draw))


# --- The books


def adjust_money(history: History, draw: Draw) -> None:
    history.attempt("MONEY", "ADJUST", draw.owner, draw.choice([25, -7]), "EUR", "why", draw.id)


def move_money(history: History, draw: Draw) -> None:
    source = draw.choice(["service:spare", draw.owner])
    history.attempt("MONEY", "MOVE", source, draw.choice(OWNERS), "ALL", "EUR", "why", draw.id)


def any_payment(history: History, draw: Draw) -> ListedPayment | None:
    payments = list(LedgerClient(history).money.all_payments())
    return draw.choice([payment for payment in payments if payment.owner == draw.owner][-2:] or [None])


def change_payment(history: History, draw: Draw) -> None:
    if payment := any_payment(history, draw):
        changes = [
            ("RETURN", payment.id, "closed"),
            ("CONFIRM", payment.id, "seen"),
            ("SENT", payment.id, history.now_ms, "seen"),
            ("REOPEN", payment.id, "too early"),
            ("RECONCILE", draw.choice(["DEBIT", "REJECT", "RETURN"]), "the bank", payment.id),
        ]
        history.attempt("MONEY", *draw.choice(changes))


def book_bank_line(history: History, draw: Draw) -> None:
    if payment := any_payment(history, draw):
        action = draw.choice([BankAction.DEBIT, BankAction.RETURN])
        print("bank", action, payment.id)
        booking = Booking(subject=payment.id, message="camt.053", reference=draw.id, amount=payment.amount)
        with suppress(ClusterError):
            LedgerClient(history).money.bank(
                [BankLine(action, payment.payout, [payment.id], booking, "bank")]
            )


# --- Payouts


def pay_period(history: History, draw: Draw) -> None:
    for period in history.payable()[:1]:
        history.cli("payout", draw.id, "--period", period)


def pay_under_other_plan(history: History, draw: Draw) -> Any:
    """Pay the oldest period with another pool or cap, and return the payout's JSON."""
    options, variables = draw.choice([(["--pool", "450"], {}), ([], {"SUPER_NODE_PAYOUTS__CAP": "40"})])
    with mock.patch.dict(os.environ, variables):
        return history.cli("payout", draw.id, "--period", (history.payable() or ["none"])[0], *options)


def pay_balance(history: History, draw: Draw) -> None:
    with suppress(ClusterError):
        print("pay", draw.owner, pay_owed(history, DAILY, draw.id, owners=[draw.owner], back_pay=True).name)


def send_payout(history: History, draw: Draw) -> None:
    file = ["--paypal", str(history.directory / f"{draw.id}.csv")]
    day = datetime.fromtimestamp(history.now_ms / 1000, UTC).date().isoformat()
    for name in history.standing()[:1]:
        history.cli("payout", name, *draw.choice([file, ["--paid"], ["--paid", "--on", day]]))


def undo_payout(history: History, _draw: Draw) -> None:
    for name in history.standing()[:1]:
        with suppress(ClusterError):
            runs.undo(history, name)
            print("undo", name)


# --- The generator

PREVIEWED: tuple[CommandLine, ...] = (correction, excuse, withdrawal, sheet, plan)
OF_TERMS: tuple[Act, ...] = (set_weight, set_group, set_owner, retire, enroll)
OF_MEASUREMENT: tuple[Act, ...] = (
    remove,
    admit,
    set_check,
    set_push,
    plan_maintenance,
    end_maintenance,
    set_policy,
)
OF_PAY: tuple[Act, ...] = (adjust_points, claim_points, set_account, erase_owner, accept_request)
OF_BOOKS: tuple[Act, ...] = (adjust_money, move_money, change_payment, book_bank_line)
OF_PAYOUTS: tuple[Act, ...] = (
    pay_period,
    pay_under_other_plan,
    pay_balance,
    send_payout,
    undo_payout,
)
OF_PLANS: tuple[Act, ...] = (typed(plan), set_plan_key, set_calendar)
OF_CORRECTIONS: tuple[Act, ...] = tuple(map(typed, (correction, excuse, withdrawal, sheet)))
OF_PAGES: tuple[Act, ...] = (save_owner_form, undo_act)
CHANGES = (*OF_TERMS, *OF_MEASUREMENT, *OF_PAY, *OF_PLANS, *OF_CORRECTIONS, *OF_BOOKS, *OF_PAGES)
ACTS = (*CHANGES, *OF_PAYOUTS)


def any_steps(history: History, acts: Sequence[Act], number: int) -> list[tuple[Act, Draw]]:
    """Return random steps. Every fourth repeats the act before it for the same service, with other values."""
    steps: list[tuple[Act, Draw]] = []
    for _ in range(number):
        if steps and history.random.random() < 0.25:
            act, draw = steps[-1]
            steps.append((act, new_draw(history, draw.service)))
        else:
            steps.append((history.random.choice(acts), new_draw(history)))
    return steps


def wander(history: History, turns: int) -> None:
    """Let turns pass, each after a random step. The steps that the others build on are more frequent."""
    frequent = (*OF_TERMS, typed(correction), typed(excuse), *[pay_period] * 5)
    for act, draw in any_steps(history, (*ACTS, *frequent, *frequent), turns):
        act(history, draw)
        history.pass_turn(history.outage())

"""After any operations on money, with crashes and restores, the books are as a simple model has them.

The model takes only what each owner has earned from the product; tests/pay checks that calculation. It
predicts every payment, state, account and refusal. After a fault, the user repeats the interrupted command.
"""

from __future__ import annotations

import csv
import io
from collections import Counter
from collections.abc import Callable, Iterator, Mapping, Sequence
from decimal import Decimal
from itertools import count
from random import Random
from typing import Any, NamedTuple
from unittest import mock
from xml.etree import ElementTree

import pytest
from hypothesis import HealthCheck, Phase, note, settings
from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, initialize, invariant, rule, run_state_machine_as_test

from super_node.database.client import new_client
from super_node.demo.mongodb import EmbeddedServer
from super_node.ledger.money import book_commands, book_queries, booking
from super_node.ledger.money.books import PayoutBook
from super_node.ledger.money.journal import LEDGER_USER
from super_node.ledger_client import LedgerClient
from super_node.operations import books, reconcile
from super_node.operations.payouts import approvals, exports, period_payout, runs
from super_node.operations.payouts.owed_payout import pay_owed
from super_node.operations.payouts.payment_files import FileRequest, PaymentFileError
from super_node.operations.payouts.period_payout import PeriodPayout, pay_period
from super_node.operations.plans import set_plan
from super_node.restore.from_mongodb import later_books
from super_node.runtime.asking import ClusterError
from super_node.runtime.rules import NEWEST, Rules
from super_node.settings import settings_from
from tests.operations.books_cluster import FragileCluster
from tests.operations.books_model import LIVE, OPEN, ZERO, Model, Payment, Payout, pools_of
from tests.support.examples import examples
from tests.support.local_cluster import IBAN, OTHER_IBAN, TURNS
from tests.support.pay_histories import check_histories

ACCOUNTS = {"ann": IBAN, "bob": OTHER_IBAN, "cy": "cy@example.org", "dee": ""}
OTHER_ACCOUNTS = IBAN, "NL91ABNA0417164300", "AT611904300234573201", "new@example.org", ""
SERVICES = {"a": "ann", "b": "bob", "c": "cy", "d": "dee", "x": "", "y": ""}  # with their first owners
MISSES = {"a": 1, "b": 2, "x": 1}  # turns of a day
PLAN = {"period": "day", "currency": "EUR", "pool": "600.00", "minimum": "90.00"}
SETTINGS = settings_from({"payouts": PLAN | {"payer_name": "Net", "payer_iban": IBAN}}).payouts
FAULTS = {"": 12, "client": 2, "restart": 3, "restore": 1, "restore cut short": 2}  # weights
NOT_IN_A_REHEARSAL = "rehearse_a_restore", "back_up"
REFUSALS = ClusterError, PaymentFileError
FEWEST_EXAMPLES = 10  # Hypothesis draws on the constants in the source, so any change may give other examples
# Even the fewest examples must have these.
COMMON_CASES = (
    "payouts with back pay", "payouts of what is owed", "abandoned payouts", "undone", "repeated exports",
    "confirmations", "returns", "adjustments", "moves", "transfers", "migrated balances", "fault: restart",
    "faults while booking", "fault: restore", "fault: restore cut short",
    "payments that the bank has returned", "refused exports",
)  # fmt: skip
BUGS: dict[str, tuple[Any, str, Any]] = {
    "a retry adjusts twice": (book_commands, "_is_repeated", lambda *_: False),
    "an undo keeps the credits": (booking, "_cancel_page", lambda *_: False),
    "a mark covers payments that no file has": (
        PayoutBook,
        "to_mark",
        lambda book, _mark: {owner: each for owner, each in book.payments.items() if each.state in OPEN},
    ),
    "a restore loses the journal": (later_books, "_continuation", lambda *_: []),
}
Method = Callable[["Office"], None]


class Action(NamedTuple):
    """A method of Office, and how often it is chosen. Only with the books unless `is_old`."""

    method: Method
    weight: int
    is_old: bool


ACTIONS: list[Action] = []


def action(weight: int, *, is_old: bool = False) -> Callable[[Method], Method]:
    def add(method: Method) -> Method:
        ACTIONS.append(Action(method, weight, is_old))
        return method

    return add


class FaultyOffice(RuleBasedStateMachine):
    """Runs operations that a fault may interrupt."""

    rng: Random
    cluster: FragileCluster

    def __init__(self, uri: str, client: Any, cases: Counter[str]) -> None:
        super().__init__()
        self._database, self.cases, self._numbers = (uri, client), cases, count()

    def _run(self, operation: Callable[[], Any], *, is_allowed: bool = True) -> Any:
        """Return the operation's result, perhaps after an attempt that ended in a fault."""
        cluster = self.cluster
        if not is_allowed:
            with pytest.raises(REFUSALS):
                operation()
            self.cases["refusals"] += 1
            return None
        if fault := self.rng.choices([*FAULTS], [*FAULTS.values()])[0]:
            note(f"  #   fault: {fault}")
            if fault == "restore cut short":
                cluster.project()
            writes = iter(range(self.rng.choice((1, 2, 3, 5, 8, 11, 13, 99)), -1, -1))
            self.cases["interrupted operations"] += cluster.interrupt(operation, lambda _: not next(writes))
            self.cases["faults while booking"] += bool(cluster.machine.ledger.books.queue)
            if fault == "restart":
                cluster.restart()
            elif fault != "client":
                cluster.project() if fault == "restore" else cluster.project(self.rng.randrange(16))
                cluster.restore()
            cluster.finish_booking()
            self.cases[f"fault: {fault}"] += 1
        return operation()

    def _new_name(self) -> str:
        return f"n{next(self._numbers)}"


class Office(FaultyOffice):
    """Hypothesis draws a seed for each step. Its own choice of rules has no weights, and leaves many rules
    out of an example, but most cases here require a chain of several operations."""

    def __init__(self, uri: str, client: Any, cases: Counter[str]) -> None:
        super().__init__(uri, client, cases)
        self.model, self.owners = Model(dict(ACCOUNTS), {"": PLAN}), dict(SERVICES)
        self.adjustments: dict[str, Decimal] = {}  # by id
        self.corrections: list[tuple[str, str, str]] = []  # id, service and period

    @initialize(seed=st.integers(0, 2**32))
    def found(self, seed: int) -> None:
        """Half of the clusters have a history under rules 9. Half go on to the newest rules."""
        self.rng = Random(seed)
        is_old = self.rng.random() < 0.5
        self.cluster = cluster = FragileCluster(Rules.PERIODS if is_old else Rules.BOOKS, *self._database)
        self.model.has_books = not is_old
        for owner, account in ACCOUNTS.items():
            cluster.ok("OWNER", "SET", owner, "ACCOUNT", account)
        for at, (name, owner) in enumerate(SERVICES.items()):
            terms = "WEIGHT", 1 + at % 3, "GROUP", "north" if at % 2 else "south", "OWNER", owner
            cluster.ok("FOLLOWER", "SET", name, "ENROLL", *terms)
        cluster.close_period(MISSES)
        if is_old:
            for _ in range(20):
                self._act([each for each in ACTIONS if each.is_old])
            self._upgrade()
        if self.rng.random() < 0.5:
            for _ in range(self.rng.choice((0, 10))):
                self._act(ACTIONS)
            cluster.ok("~RULES", NEWEST)
            self.model.has_rules_11 = True

    @rule(seed=st.integers(0, 2**32))
    def step(self, seed: int) -> None:
        self.rng = Random(f"{seed} {self._new_name()}")
        self._act(ACTIONS)

    def _act(self, actions: Sequence[Action]) -> None:
        self.cluster.now_ms += 1
        (chosen,) = self.rng.choices(actions, [each.weight for each in actions])
        note(f"  # {chosen.method.__name__}")
        chosen.method(self)

    def _upgrade(self) -> None:
        self._run(lambda: self.cluster.ok("~RULES", Rules.BOOKS.value))
        self.cluster.finish_booking()
        self.model.has_books = True
        for each in self.model.payouts.values():
            state = "undone" if each.is_undone else "paid" if each.is_marked else "unmarked"
            self.cases[f"migrated payouts, {state}"] += each.is_complete
            if each.is_undone:  # the books do not import it
                each.payments.clear()
        self.cases["migrated balances"] += any(map(self.model.owed, self.model.credited))

    # --- After each step

    @invariant()
    def the_books_are_as_the_model_has_them(self) -> None:
        model, payments = self.model, books.list_payments(self.cluster)
        assert [(it.payout, it.owner, Decimal(it.amount), it.state, it.account) for it in payments] == [
            (it.payout.name, it.owner, it.amount, it.state, model.account_of(it)) for it in model.payments()
        ]
        assert len({each.id for each in payments}) == len(payments)
        found = {
            each.owner: [*map(Decimal, (each.credited, each.owed, each.pending, each.paid))]
            for each in books.read_totals(self.cluster)
        }
        assert all(credited == sum(parts) for credited, *parts in found.values())
        wanted = {
            owner: [credited, model.owed(owner), model.total(owner, *OPEN), model.total(owner, "paid")]
            for owner, credited in model.credited.items()
        }
        assert found == {owner: amounts for owner, amounts in wanted.items() if any(amounts)}

    @invariant()
    def the_histories_add_up(self) -> None:
        check_histories(self.cluster.machine.ledger.books)

    # --- Choosing what to work on

    def _recent(self, items: Sequence[Any]) -> Any:
        """Return one of the last items, or seldom any; None if there is none."""
        return self.rng.choice(items[-self.rng.choice((1, 2, 3, 99)) :]) if items else None

    def _complete_payout(self) -> Payout | None:
        return self._recent([each for each in self.model.live() if each.is_complete])

    def _periods(self, state: str) -> list[str]:
        return sorted(
            each.name for each in LedgerClient(self.cluster).period.all_periods() if each.state == state
        )

    def _lacks_approval(self, payout: Payout) -> bool:
        return self.model.lacks_approval(payout, *self._periods("running"))

    def _payout(self, payout: Payout, **options: Any) -> PeriodPayout:
        if payout.period:
            return pay_period(self.cluster, SETTINGS, payout.name, payout.period, **options)
        return pay_owed(self.cluster, SETTINGS, payout.name, **options)

    def _id_of(self, payment: Payment) -> str:
        (found,) = books.list_payments(self.cluster, payment.payout.name, payment.owner)
        return found.id

    @action(1)
    def rehearse_a_restore(self) -> None:
        """MongoDB has only a part of several steps. The restored books credit exactly what they know of."""
        cluster, model = self.cluster, self.model
        cluster.project()
        for _ in range(6):
            with mock.patch.dict(FAULTS, {"restore": 0, "restore cut short": 0}):
                self._act([each for each in ACTIONS if each.method.__name__ not in NOT_IN_A_REHEARSAL])
        cluster.project(self.rng.randrange(60))
        machine = cluster.machine
        cluster.restore()
        live = [
            each
            for each in LedgerClient(cluster).reward.all_payouts()
            if each.complete_at and each.undone is None
        ]
        periods = [each.period for each in live if each.period]
        assert len(set(periods)) == len(periods)
        credited = sum(sum(model.payouts[each.name].credits.values()) for each in live)
        keys = {transaction.key for transaction, _ in books.read_entries(cluster)}
        credited += sum(amount for key, amount in self.adjustments.items() if key in keys)
        assert sum(Decimal(each.credited) for each in books.read_totals(cluster)) == credited
        cluster.machine = machine
        self.cases["restores that lack several steps"] += 1

    # --- The fleet

    @action(4, is_old=True)
    def live_a_day(self) -> None:
        self.cluster.close_period({name: self.rng.choice((0, 0, 1, 2, TURNS)) for name in SERVICES})

    @action(1, is_old=True)
    def back_up(self) -> None:
        self.cluster.back_up()

    def _set_account(self, owner: str, account: str) -> None:
        shared = ["SHARED"] if self.cluster.machine.rules >= Rules.OWN_ACCOUNTS else []
        self.cluster.ask("OWNER", "SET", owner, "ACCOUNT", account, *shared)

    @action(2, is_old=True)
    def replace_account(self) -> None:
        owner, account = self.rng.choice([*ACCOUNTS]), self.rng.choice(OTHER_ACCOUNTS)
        self._run(lambda: self._set_account(owner, account))
        self.model.accounts[owner] = account

    @action(2, is_old=True)
    def give_a_service_an_owner(self) -> None:
        name, owner = self.rng.choice([*SERVICES]), self.rng.choice([*ACCOUNTS])
        self._run(lambda: self.cluster.ask("FOLLOWER", "SET", name, "OWNER", owner))
        if not self.owners[name]:
            self.cases["first owners that take a balance"] += bool(self.model.owed(f"service:{name}"))
            self.model.heirs[f"service:{name}"] = owner
            self.model.credit(())
        self.cases["transfers"] += self.owners[name] not in ("", owner)
        self.owners[name] = owner

    @action(4, is_old=True)
    def excuse_a_period(self) -> None:
        closed = [
            each
            for each in reversed(LedgerClient(self.cluster).period.all_periods())
            if each.state == "closed"
        ]
        period = self._recent([each for each in closed if each.payout] or closed)
        words = self._new_name(), str(period.begins_at), str(period.until), "storm"
        name = self.rng.choice([*MISSES])
        self._run(lambda: self.cluster.ask("FLEET", "EXCUSE", *words, "FOLLOWER", name))

    @action(3)
    def correct_a_period(self) -> None:
        """Only an unpaid period takes a correction, and neither it nor its withdrawal moves money."""
        if not self.model.has_rules_11:
            return
        period, name = self._recent(self._periods("closed")), self.rng.choice("abcd")
        key = self._new_name()
        words = key, name, period, "typo", "WEIGHT", self.rng.choice("127")
        is_allowed = all(each.period != period for each in self.model.live())
        if self._run(lambda: self.cluster.ask("FLEET", "CORRECT", *words), is_allowed=is_allowed):
            self.corrections.append((key, name, period))
            self.cases["corrections"] += 1

    @action(2)
    def withdraw_a_correction(self) -> None:
        if self.corrections:
            key, name, period = self.corrections.pop()
            is_allowed = all(each.period != period for each in self.model.live())
            self._run(lambda: self.cluster.ask("FLEET", "WITHDRAW", key, name, "no"), is_allowed=is_allowed)
            self.cases["withdrawals"] += is_allowed

    @action(2)
    def change_the_plan(self) -> None:
        rng, model = self.rng, self.model
        options = {"cap": "150.00", "approval": True, "budgets": {"north": {"pool": "333.33"}}}
        plan = PLAN | {"pool": f"{rng.randrange(600, 900)}.01", "minimum": rng.choice(("0", "90", "200"))}
        plan |= {key: value for key, value in options.items() if rng.random() < 0.45}
        plan.setdefault("approval", False)
        first = rng.choice(self._periods("closed")[-2:] + self._periods("running"))
        until = min((each for each in model.plans if each > first), default="9999")
        is_allowed = not any(first <= each.period < until for each in model.live())
        if plan != model.plan_of(first):
            self._run(lambda: set_plan(self.cluster, {"payouts": plan}, "file", first), is_allowed=is_allowed)
            if is_allowed:
                model.set_plan(first, plan, *self._periods("running"))

    # --- Payouts

    @action(6, is_old=True)
    def pay_a_period(self) -> None:
        model = self.model
        if payout := model.unfinished():
            self._finish(payout)
            return
        unpaid = sorted({*self._periods("closed")} - {each.period for each in model.live()})
        if not unpaid:
            self.cluster.close_period(MISSES)
        period = self.rng.choice(unpaid[:2] or self._periods("closed")[-1:])
        self._begin(Payout(self._new_name(), period, model.plan_of(period), is_old=not model.has_books))

    @action(3)
    def pay_what_is_owed(self) -> None:
        model, payout = self.model, Payout(self._new_name(), "", {})
        if model.unfinished() or not any(model.accounts[it] and model.owed(it) > 0 for it in ACCOUNTS):
            self._run(lambda: self._payout(payout), is_allowed=False)
        else:
            self._begin(payout)

    def _begin(self, payout: Payout) -> None:
        self.model.payouts[payout.name] = payout
        if self.rng.random() < 0.85:
            self._finish(payout)
        else:
            last = self.rng.choice(("RECORD", "COMMIT"))
            assert self.cluster.interrupt(lambda: self._payout(payout), lambda words: words[1] == last)
            self.cases["abandoned payouts"] += 1

    def _finish(self, payout: Payout) -> None:
        model, rows = self.model, self._run(lambda: self._payout(payout)).result.payments
        earned = [Decimal(each.earned) for each in rows]
        credits = {each.owner: Decimal(each.earned) + Decimal(each.back_pay) for each in rows}
        self.cases["debts withheld"] += any(model.owed(owner) < 0 < it for owner, it in credits.items())
        self.cases["payouts with back pay" if sum(credits.values()) > sum(earned) else "payouts"] += 1
        model.complete(payout, credits, ACCOUNTS)
        # No cent is in two live payments: each new payment has taken exactly what was still owed.
        assert {it.owner: Decimal(it.amount) for it in rows if Decimal(it.amount)} == {
            each.owner: each.amount for each in payout.payments
        }
        if not payout.period:
            assert not any(credits.values())
            self.cases["payouts of what is owed"] += 1
            return
        assert sum(earned) <= pools_of(payout.plan)
        assert max(earned) <= Decimal(payout.plan.get("cap", "Infinity"))
        periods = [each for each in model.live() if each.period]
        assert sum(sum(it.credits.values()) for it in periods) <= sum(pools_of(it.plan) for it in periods)

    @action(3, is_old=True)
    def undo(self) -> None:
        if payout := self._recent(self.model.live()):
            is_allowed = self.model.may_undo(payout)
            if self._run(lambda: runs.undo(self.cluster, payout.name), is_allowed=is_allowed):
                self.cases["undone after an export" if payout.files else "undone"] += 1
                self.model.undo(payout)

    @action(3, is_old=True)
    def mark_as_paid(self) -> None:
        if payout := self._complete_payout():
            self._mark(payout)

    def _mark(self, payout: Payout) -> None:
        is_repetition = payout.is_marked and all(payment.state != "due" for payment in payout.payments)
        is_allowed = is_repetition or payout.has_export or not self._lacks_approval(payout)
        if self._run(lambda: self._payout(payout, mark_paid=True), is_allowed=is_allowed):
            self.model.mark(payout)
            self.cases["marks that leave a payment due"] += any(it.state == "due" for it in payout.payments)

    @action(3)
    def approve(self) -> None:
        if payout := self._complete_payout():
            user = self.rng.choice(("", "checker", "checker", "checker"))
            if self.model.has_rules_11:  # test_approval.py has the maker's approval of later changes
                user = "checker"
            # Only a restore that was cut short loses the maker: see test_books_restore.py.
            if not payout.is_old and self._payout(payout).books.opened.user == LEDGER_USER:
                assert self.cases["fault: restore cut short"]
                self.cluster.user, user = "deputy", "checker"
                approvals.approve(self.cluster, self._payout(payout))
            self.cluster.user = user
            self._run(
                lambda: approvals.approve(self.cluster, self._payout(payout)),
                is_allowed=bool(user) or payout.is_old,
            )
            self.cluster.user = ""
            if user:
                self.cases["approvals that were required"] += self._lacks_approval(payout)
                payout.approved = [*map(self.model.account_of, payout.payments)]

    @action(7, is_old=True)
    def export(self) -> None:
        unsent = [each.payout for each in self.model.payments() if each.state == "due"]
        if payout := self._recent(unsent) if unsent and self.rng.random() < 0.6 else self._complete_payout():
            if self.rng.random() < 0.3:
                self.replace_account()
            forms = self.rng.choice((["sepa"], ["sepa"], ["paypal"], ["sepa", "paypal"]))
            for _ in range(self.rng.choice((1, 2, 2))):  # later steps soon rule out a copy
                self._export(payout, forms)
            if self.rng.random() < 0.3:
                self._mark(payout)

    def _export(self, payout: Payout, forms: list[str]) -> None:
        model = self.model
        new = {
            form: model.exportable(payout, form)
            for form in forms
            if payout.is_old or form not in payout.files
        }

        def write() -> dict[str, dict[str, bytes]]:
            request = FileRequest({form: f"{form}.file" for form in forms})
            draft = exports.draft_files(self.cluster, SETTINGS, self._payout(payout), request)
            return exports.record_files(self.cluster, SETTINGS, draft).contents

        if not model.may_export(payout, forms):
            self._run(write, is_allowed=False)
            self.cases["refused exports"] += 1
        elif any(new.values()) and self._lacks_approval(payout):
            self._run(write, is_allowed=False)
            self.cases["exports that lack an approval"] += 1
        elif (
            (racing := next(filter(None, new.values()), [])) and not payout.is_old and self.rng.random() < 0.1
        ):
            self._replace_account_during(write, racing[0].owner)
        elif self.rng.random() < 0.15 and self.cluster.interrupt(write, lambda words: words[1] == "EXPORT"):
            self.cases["abandoned exports"] += 1
        else:
            for form, contents in self._run(write).items():
                self._check_file(payout, form, [*contents.values()], new.get(form))

    def _replace_account_during(self, write: Callable[[], object], owner: str) -> None:
        """No first export uses an account that was replaced after the file was drafted."""
        account, step = f"{self._new_name()}@example.org", self.rng.choice(("PREPARE", "EXPORT"))

        def replace(words: Sequence[str]) -> None:
            if words[1] == step:
                self._set_account(owner, account)

        with mock.patch.object(self.cluster, "before", replace):
            self._run(write, is_allowed=False)
        self.model.accounts[owner] = account
        self.cases["accounts replaced during an export"] += 1

    def _check_file(self, payout: Payout, form: str, files: list[bytes], new: list[Payment] | None) -> None:
        if new is None:
            assert files == payout.files[form]
            self.cases["repeated exports"] += 1
        else:
            found = [each for file in files for each in transfers_in(form, file)]
            assert found == [(self.model.account_of(each), each.amount) for each in new]
            self.cases["exports to a new account"] += any(
                self.model.account_of(it) != it.account for it in new
            )
            payout.files |= {form: files} if new else {}
        if new:
            self.model.export(payout, form)

    # --- Single payments and balances

    @action(2)
    def confirm(self) -> None:
        if payment := self._recent(self.model.payments()):
            reason = self.rng.choice((None, "paid all the same"))
            is_allowed = payment.state in LIVE or bool(reason and not self.model.unfinished())
            is_allowed &= payment.state != "due" or not self._lacks_approval(payment.payout)
            if self.model.has_rules_11 and payment.state not in LIVE and not payment.form:
                is_allowed &= not self._lacks_approval(payment.payout)
            self.cases["confirmations"] += self._settle(payment, "paid", reason, is_allowed=is_allowed)

    @action(3)
    def return_a_payment(self) -> None:
        if payment := self._recent(self.model.payments()):
            is_allowed = payment.state != "cancelled"
            self.cases["returns"] += self._settle(payment, "returned", "closed", is_allowed=is_allowed)

    @action(3)
    def reopen(self) -> None:
        settled = [each for each in self.model.payments() if each.state not in OPEN]
        if self.model.has_rules_11 and (payment := self._recent(settled)):
            named = self._id_of(payment)
            is_allowed = payment.state == "paid" and payment.by in ("mark", "hand")
            if self._run(lambda: self.cluster.ask("MONEY", "REOPEN", named, "early"), is_allowed=is_allowed):
                self.model.reopen(payment)
                self.cases["reopened payments"] += 1

    def _settle(self, payment: Payment, state: str, reason: str | None, *, is_allowed: bool) -> bool:
        """Return whether the payment has changed."""
        named = self._id_of(payment)
        self._run(
            lambda: books.settle(self.cluster, named, is_paid=state == "paid", reason=reason),
            is_allowed=is_allowed,
        )
        if is_changed := is_allowed and payment.state != state:
            self.model.settle(payment, state, "hand" if payment.state in LIVE else "revival")
        return is_changed

    @action(3)
    def read_a_reply(self) -> None:
        """No reply revives a payment or overrules its revival, and a rejection does not overrule a debit."""
        rng, recent = self.rng, self.model.payments()[-6:]
        if self.model.has_rules_11:  # test_bank_model.py has the bookings that contradict the books
            recent = [each for each in recent if each.state in LIVE and each.by != "revival"]
        payments = rng.sample(recent, min(len(recent), rng.randint(1, 4)))
        outcome, wrong = (
            rng.choice(("debited", "rejected", "returned")),
            rng.choice((0, 0, 0, Decimal("0.01"))),
        )
        reply = bank_reply(outcome, {self._id_of(each): each.amount + wrong for each in payments})
        self._run(lambda: reconcile.reconcile(self.cluster, reply))
        for each in () if wrong else payments:
            if each.state in LIVE and each.by != "revival" and (outcome == "returned" or each.by != "bank"):
                self.model.settle(each, "paid" if outcome == "debited" else "returned", "bank")
                self.cases[f"payments that the bank has {outcome}"] += 1

    @action(3)
    def adjust(self) -> None:
        owner, key = self.rng.choice([*ACCOUNTS]), self._new_name()
        amount = Decimal(self.rng.choice((1, 1, -1)) * self.rng.randrange(1, 20_000)) / 100
        if self._run(
            lambda: books.adjust(self.cluster, SETTINGS, owner, str(amount), None, "agreed", key),
            is_allowed=amount > 0 or not self.model.unfinished(),
        ):
            self.model.credit([(owner, amount)])
            self.adjustments[key] = amount
            self.cases["adjustments"] += 1

    @action(2)
    def move(self) -> None:
        rng, model, key = self.rng, self.model, self._new_name()
        source = rng.choice([each for each in sorted(model.credited) if model.owed(each)] or ["ann"])
        target, typed, owed = rng.choice([*ACCOUNTS]), rng.choice((None, "30.01")), model.owed(source)
        amount = Decimal(typed or owed)
        is_allowed = (
            source != target and not model.unfinished() and (ZERO < amount <= owed or owed == amount < 0)
        )
        if self._run(
            lambda: books.move(self.cluster, SETTINGS, source, target, typed, None, "sold", key),
            is_allowed=is_allowed,
        ):
            model.credit([(source, -amount), (target, amount)])
            self.cases["moves"] += 1


def transfers_in(form: str, file: bytes) -> Iterator[tuple[str | None, Decimal]]:
    """Yield each account and amount."""
    if form == "paypal":
        yield from ((row[0], Decimal(row[1])) for row in csv.reader(io.StringIO(file.decode())))
    else:
        for each in ElementTree.fromstring(file).iterfind(".//{*}CdtTrfTxInf"):
            yield each.findtext(".//{*}IBAN"), Decimal(each.findtext(".//{*}InstdAmt", ""))


def bank_reply(outcome: str, amounts: Mapping[str, Decimal]) -> bytes:
    """Return a pain.002 for rejections, and otherwise a camt.054."""
    if outcome == "rejected":
        head = "<OrgnlGrpInfAndSts><OrgnlMsgId>file</OrgnlMsgId></OrgnlGrpInfAndSts>"
        around = f"<CstmrPmtStsRpt>{head}<OrgnlPmtInfAndSts>{{}}</OrgnlPmtInfAndSts></CstmrPmtStsRpt>"
        row = (
            "<TxInfAndSts><OrgnlEndToEndId>{}</OrgnlEndToEndId><TxSts>RJCT</TxSts>"
            '<OrgnlTxRef><Amt><InstdAmt Ccy="EUR">{}</InstdAmt></Amt></OrgnlTxRef></TxInfAndSts>'
        )
    else:
        around = "<BkToCstmrDbtCdtNtfctn><Ntfctn>{}</Ntfctn></BkToCstmrDbtCdtNtfctn>"
        side, why = (
            ("DBIT", "") if outcome == "debited" else ("CRDT", "<RtrInf><Rsn><Cd>AC04</Cd></Rsn></RtrInf>")
        )
        row = (
            f'<Ntry><Amt Ccy="EUR">{{1}}</Amt><CdtDbtInd>{side}</CdtDbtInd><Sts><Cd>BOOK</Cd></Sts><NtryDtls>'
            f"<TxDtls><Refs><EndToEndId>{{0}}</EndToEndId></Refs>{why}</TxDtls></NtryDtls></Ntry>"
        )
    rows = "".join(row.format(*each) for each in amounts.items())
    return f"<Document>{around.format(rows)}</Document>".encode()


@pytest.fixture(autouse=True)
def small_pages(monkeypatch: pytest.MonkeyPatch) -> None:
    """Let a few owners fill several pages, so that booking takes several commands."""
    monkeypatch.setattr(booking, "_WORK", 1)
    for module in (booking, exports, reconcile):
        monkeypatch.setattr(module, "ENTRIES_A_PAGE", 2)
    monkeypatch.setattr(period_payout, "ROWS_A_PAGE", 3)
    monkeypatch.setattr(book_queries, "ROWS_A_PAGE", 4)


def run_examples(server: EmbeddedServer, number: int, office: type[FaultyOffice] = Office) -> Counter[str]:
    """Return how often each case has occurred. A seed cannot be shrunk, so the report names each step."""
    cases: Counter[str] = Counter()
    options = settings(
        max_examples=number,
        stateful_step_count=60,
        suppress_health_check=[*HealthCheck],
        phases=[Phase.generate],
        report_multiple_bugs=False,
    )
    with new_client(server.uri) as client:
        run_state_machine_as_test(lambda: office(server.uri, client, cases), settings=options)
    return cases


@pytest.mark.timeout(420)  # all examples take over a minute of CPU, and four workers share the cores
def test_the_books_agree_with_the_model_after_every_step(server: EmbeddedServer) -> None:
    cases = run_examples(server, max(examples(40), FEWEST_EXAMPLES))
    assert [each for each in COMMON_CASES if not cases[each]] == []


@pytest.mark.proof
@pytest.mark.parametrize("bug", BUGS)
def test_a_bug_is_found(server: EmbeddedServer, bug: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(*BUGS[bug])
    with pytest.raises((AssertionError, *REFUSALS)):
        run_examples(server, 48)

"""In any history of payouts, returns, deductions, back pay and the bank's replies, the pages tell one story.

The test reads only what people read, and follows the advice for a bank's reply to the letter.
"""

from __future__ import annotations

import html
import re
import time
from collections import Counter
from decimal import Decimal
from random import Random

import pytest

from super_node.ledger.money.book_replies import ListedBalance, ListedPayment
from super_node.ledger_client import LedgerClient
from super_node.operations.payouts import exports
from super_node.operations.payouts.owed_payout import pay_owed
from super_node.operations.payouts.payment_files import FileRequest
from super_node.operations.payouts.period_payout import PeriodPayout, pay_period
from super_node.web import owner_page
from tests.operations.test_books_model import SETTINGS
from tests.support.examples import examples
from tests.support.local_network import LocalNetwork
from tests.support.visitors import Document
from tests.web.daily_bank import FEE, DailyBank

OWNERS = {"ann": "roof", "bob": "mill", "cy": "barn"}
CY_IBAN = "BE68539007547034"
STEPS = 24
OWED = re.compile(
    r"owed again|(stays|still) owed|owed until|owed to you|added to your balance", re.IGNORECASE
)
PROMPT = re.compile(r"pay what is owed|only a later payout can pay|Check the account of|Pay \w+ again")


def parts_of(markup: str, tag: str) -> list[str]:
    """Return the text of each element."""
    elements = re.findall(rf"(?s)<{tag}\b.*?</{tag}>", markup)
    return [" ".join(html.unescape(re.sub(r"<[^>]*>", " ", element)).split()) for element in elements]


def earlier_pay(page: Document) -> list[str]:
    return parts_of(page.body.decode().partition("Earlier pay")[2].partition("</section>")[0], "li")


class Office:
    """A treasurer with three owners. Cy has no account at first, so Cy's pay is carried."""

    def __init__(self, network: LocalNetwork, seed: int) -> None:
        self.rng = Random(seed)
        self.cluster = network.cluster
        self.money = LedgerClient(self.cluster).money
        self.bank = DailyBank()
        self.staff = network.visitor("operator")
        self.outages: list[tuple[str, int, int]] = []

        self.cluster.add_fleet()
        self.cluster.ok("OWNER", "SET", "cy", "NAME", "Cy")
        self.cluster.ok("FOLLOWER", "SET", "barn", "ENROLL", "OWNER", "cy", "CHECK", "https://barn.example/")

    @property
    def today(self) -> str:
        return time.strftime("%Y-%m-%d", time.gmtime(self.cluster.now_ms // 1000))

    def step(self) -> None:
        weights = {
            self.pay_period: 3,
            self.pay_owed: 3,
            self.send_back: 3,
            self.return_by_hand: 4,
            self.confirm_by_hand: 1,
            self.adjust: 2,
            self.excuse: 2,
            self.enter_account: 1,
            self.read_reply: 5,
        }
        (chosen,) = self.rng.choices(list(weights), list(weights.values()))
        print(chosen.__name__)  # pytest shows the history of a failure
        self.cluster.now_ms += 1000
        chosen()

    # --- What happens

    def pay_period(self) -> None:
        service = self.rng.choice(list(OWNERS.values()))
        running = self.cluster.machine.ledger.periods.running(self.cluster.now_ms)
        self.outages.append((service, running.begins_at, running.until))
        period = self.cluster.close_period({service: 1})
        self.send(pay_period(self.cluster, SETTINGS, period, period))

    def pay_owed(self) -> None:
        name = f"extra-{len(self.bank.transfers)}-{self.cluster.now_ms}"
        preview = pay_owed(self.cluster, SETTINGS, name, back_pay=True, dry_run=True)
        if preview.result.payments:
            self.send(pay_owed(self.cluster, SETTINGS, name, back_pay=True))

    def send(self, payout: PeriodPayout) -> None:
        if payout.payments:
            draft = exports.draft_files(self.cluster, SETTINGS, payout, FileRequest({"sepa": "f"}))
            sepa = exports.record_files(self.cluster, SETTINGS, draft).contents["sepa"]["f"]
            self.bank.execute(self.rng, sepa, self.today)
            if self.rng.random() < 0.6:
                self.cluster.ok("REWARD", "PAID", payout.name)

    def send_back(self) -> None:
        arrived = [transfer for transfer in self.bank.transfers.values() if transfer.has_arrived]
        if arrived:
            transfer = self.rng.choice(arrived[-4:])
            has_fee = transfer.amount > FEE and self.rng.random() < 0.25
            self.bank.send_back(transfer, self.today, FEE if has_fee else Decimal(0))

    def return_by_hand(self) -> None:
        """The treasurer usually knows of a return before its statement arrives, and sometimes errs."""
        is_mistake = self.rng.random() < 0.2
        payments = [
            payment
            for payment in self.money.all_payments()
            if payment.state != "returned" and self.bank.transfers[payment.id].has_arrived == is_mistake
        ]
        if payments:
            self.change(self.rng.choice(payments).id, "returned")

    def confirm_by_hand(self) -> None:
        if payments := self.money.all_payments(only_returned=True):
            self.change(self.rng.choice(payments).id, "paid")

    def change(self, payment_id: str, outcome: str) -> None:
        print(" ", payment_id, outcome)
        reason = f"by phone at {self.cluster.now_ms}"
        page = self.staff.send(f"/payouts/payment?id={payment_id}", "Save", outcome=outcome, reason=reason)
        assert self.payment(payment_id).state == outcome, page.text

    def adjust(self) -> None:
        """A deduction of the whole balance stands for a payment in cash."""
        owner = self.rng.choice(list(OWNERS))
        amount = self.rng.choice([Decimal(20), Decimal(-7), Decimal(-400), -self.owed(owner) or Decimal(1)])
        self.money.adjust(owner, f"{amount:.2f}", "EUR", "agreed", f"id-{self.cluster.now_ms}")

    def excuse(self) -> None:
        if self.outages:
            service, begin, end = self.outages.pop()
            self.cluster.ok("FLEET", "EXCUSE", f"cut-{begin}", begin, end, "power cut", "FOLLOWER", service)

    def enter_account(self) -> None:
        self.cluster.ok("OWNER", "SET", "cy", "ACCOUNT", CY_IBAN)

    def read_reply(self) -> None:
        if self.bank.files:
            self.read(self.rng.choice(self.bank.files[-5:]))

    # --- The advice

    def read(self, file: bytes) -> int:
        """Upload and record a reply, follow its advice, and return how many lines had advice."""
        preview = self.staff.send("/payouts/bank", "Show the changes", file=("reply.xml", file))
        for button in ("Record these changes", "Keep these bookings"):
            if button in preview.text:
                self.staff.send(preview, button)

        table = preview.body.decode().partition("Not matched")[2].partition("<tbody>")[2]
        lines = parts_of(table.partition("</table>")[0], "tr")
        for line in lines:
            print(" ", line)
            named = [payment_id for payment_id in self.bank.transfers if payment_id in line]
            self.follow(line, self.payment(named[0]))
        return len(lines)

    def follow(self, advice: str, payment: ListedPayment) -> None:
        has_arrived = self.bank.transfers[payment.id].has_arrived
        conditions = {
            "the bank is right": True,
            "the bank has kept a fee": True,
            "the owner bears the bank's fee": True,
            "it has come back": not has_arrived,
            "the money has not come back": has_arrived,
            "the owner does not have the money": not has_arrived,
        }
        condition, steps = re.findall(r"[Ii]f ([^,]+), ([^;]+)", advice)[0]

        if not conditions[condition]:
            return

        if outcome := re.search("mark it as (paid|returned)", steps):
            self.change(payment.id, outcome[1])
        if fee := re.search(r"add a deduction of (\d+\.\d\d)", steps):
            self.money.adjust(payment.owner, f"-{fee[1]}", "EUR", "bank fee", f"fee-{payment.id}")
        assert (self.payment(payment.id).state == "paid") == has_arrived, f"wrong advice: {advice}"

    def settle(self) -> None:
        """Read all replies in any order. The books then have what the bank has, and no advice is left."""
        for _ in range(2):
            for file in self.rng.sample(self.bank.files, len(self.bank.files)):
                self.read(file)
        assert not sum(map(self.read, self.bank.files))

        received = Counter[str]()
        for payment in self.money.all_payments():
            transfer = self.bank.transfers[payment.id]
            received[payment.owner] += transfer.amount if transfer.has_arrived else 0
        assert {owner: Decimal(self.balance(owner).paid) for owner in received} == received

    # --- What the pages say

    def payment(self, payment_id: str) -> ListedPayment:
        return self.money.find([payment_id])[0]

    def balance(self, owner: str) -> ListedBalance:
        balances = self.money.all_balances(owner=owner)
        return balances[0] if balances else ListedBalance(owner, "EUR", "0", "0", "0", "0")

    def owed(self, owner: str) -> Decimal:
        return Decimal(self.balance(owner).owed)

    def check_sums(self, owner: str) -> None:
        """The rows add up to what was paid, with what is pending or owed."""
        rows = [row for row in earlier_pay(self.staff.get(f"/o/{owner}")) if "Expected" not in row]
        amounts = [re.findall(r"-?[\d,]+\.\d\d", row)[-1] for row in rows]
        balance = self.balance(owner)
        total = Decimal(balance.paid) + Decimal(balance.pending) + Decimal(balance.owed)
        assert sum(Decimal(amount.replace(",", "")) for amount in amounts) == total, rows

    def check_debts(self, owner: str) -> None:
        """An amount is called owed exactly if the balance has one."""
        rows = " ".join(earlier_pay(self.staff.get(f"/o/{owner}")))
        if self.owed(owner) > 0:
            assert OWED.search(rows), rows
            return

        texts = [rows, self.staff.get(f"/owners/{owner}/payments").text.partition("Email address")[2]]
        for payout in LedgerClient(self.cluster).reward.all_payouts()[:3]:
            page = self.staff.get(f"/payouts/payout?name={payout.name}")
            payments = page.body.decode().partition('id="payments"')[2]
            texts += [row for row in parts_of(payments, "tr") if row.startswith(owner.title())]
            if payout.period:
                texts.append(self.staff.get(f"/o/{owner}/{payout.name}").text)
        assert not [text for text in texts if OWED.search(text)]

    def check_prompts(self) -> None:
        """Nobody is asked to pay unless something is owed."""
        if any(self.owed(owner) > 0 for owner in OWNERS):
            return
        texts = [self.staff.get("/").text]
        for payout in {payment.payout for payment in self.money.all_payments(only_returned=True)}:
            texts.append(self.staff.get(f"/payouts/payout?name={payout}").text)
            texts.append(self.cluster.command("payout", payout).out)
        assert not [text for text in texts if PROMPT.search(text)]

    def check(self, owner: str) -> None:
        self.check_sums(owner)
        self.check_debts(owner)


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(examples(24)))
def test_the_pages_tell_one_story(local: LocalNetwork, monkeypatch: pytest.MonkeyPatch, seed: int) -> None:
    monkeypatch.setattr(owner_page, "PATIENCE_S", 60)
    office = Office(local, seed)
    office.pay_period()
    for _ in range(STEPS):
        office.step()
        office.check(office.rng.choice(list(OWNERS)))

    office.settle()
    office.enter_account()
    while any(office.owed(owner) > 0 for owner in OWNERS):
        office.pay_owed()
        office.settle()

    office.check_prompts()
    for owner in OWNERS:
        office.check(owner)

"""An operator and a treasurer who have no calendar: they act when a mail asks them to, through its link."""

from __future__ import annotations

import re
from collections import Counter, deque
from collections.abc import Callable
from decimal import Decimal
from pathlib import Path
from urllib.parse import parse_qs, urlsplit

from tests.operations.test_books_model import bank_reply
from tests.proof.year.model import Model
from tests.proof.year.node import Node, RunError
from tests.proof.year.office import Dispute, Office, Payments
from tests.proof.year.post import Post
from tests.proof.year.world import World
from tests.support.inboxes import Got
from tests.support.visitors import Document, Visitor

OPERATOR, TREASURER = "operator@example.org", "treasurer@example.org"
_TASK = re.compile(r"^(?:This (?:still )?waits for you:|-) (.+?)(?:: [\d,.]+ EUR)?\. ", re.MULTILINE)
_LINK = re.compile(r"http://\S+")
_NEWS = re.compile("created a login link|services .*(down|up again)")  # by figures.py, and by the storm
_PAID = re.compile(r"([\d,.]+) EUR,? was sent")


def _payout_on(page: Document) -> str:
    return parse_qs(urlsplit(page.url).query)["name"][0]


class Staff(Office):
    """The treasurer pays. The operator approves, enters accounts and decides disputes."""

    def __init__(self, node: Node, world: World, model: Model, directory: Path, post: Post) -> None:
        super().__init__(node, world, model, directory)
        self._post = post
        self._browsers = {each: Visitor(node.http_port) for each in (OPERATOR, TREASURER)}
        self._unread: deque[Got] = deque()
        self._finished: set[str] = set()  # today's tasks: an unread mail may still list them
        self._disputes: list[Dispute] = []
        self._transfers: dict[str, dict[str, int]] = {}  # by payout, as the model has them
        self._at_bank: dict[str, Payments] = {}
        self._receipts: Counter[str] = Counter()  # the mails about each owner and amount
        self._duties: dict[str, tuple[str, Callable[[str, Document], None]]] = {
            "Review and pay (.+)": (TREASURER, self._make_payout),
            "Approve the payout for (.+)": (OPERATOR, self._approve),
            "Send the payout for (.+)": (TREASURER, self._send_payments),
            "Confirm the payout for (.+)": (TREASURER, self._confirm),
            "Check the account of (.+)": (OPERATOR, self._enter_account),
            "Enter an account for (.+)": (OPERATOR, self._enter_account),
            "Pay (.+) again": (TREASURER, self._pay_again),
        }

    def hire(self) -> None:
        for address in self._browsers:
            role = address.partition("@")[0]
            self._node.run("login-link", role, "--role", role, "--email", address)
        self._node.run("settings", "set", "payouts.approval", "true")

    # --- mail

    def read_mail(self) -> None:
        """Work until no further mail arrives."""
        self._finished.clear()
        self._fetch()
        while self._unread:
            while self._unread:
                self._read(self._unread.popleft())
            self._fetch()

    def _fetch(self) -> None:
        for mail in self._post.deliver(self._node):
            mail = mail._replace(body=mail.body.replace("\r\n", "\n"))
            if re.search(r"(?<![\d,])0\.00 EUR", mail.title + mail.body):
                self.differences.append(f"a mail is about 0.00 EUR: {mail.title}")
            if mail.to in self._browsers:
                self.done["mails to the staff"] += 1
                self._unread.append(mail)
            else:
                self.done["mails to owners"] += 1
                for amount in _PAID.findall(mail.body):
                    cents = int(100 * Decimal(amount.replace(",", "")))
                    self._receipts[f"{mail.to.partition('@')[0]} {cents}"] += 1

    def _read(self, mail: Got) -> None:
        if "waits for you" in mail.body:
            is_reminder = "Reminder" in mail.title
            self.done["reminders"] += is_reminder
            (first_link,) = _LINK.findall(mail.body)
            for position, task in enumerate(_TASK.findall(mail.body)):
                is_overlooked = task.startswith("Check the account") and self.done["returns"] % 2
                if task not in self._finished and (is_reminder or not is_overlooked):
                    self._do(mail.to, task, "" if position else first_link)
        elif "dispute" in mail.title:
            self._decide_disputes(mail)
        elif not _NEWS.search(mail.title):
            self.differences.append(f"{self._today}: {mail.to} has an unexpected mail: {mail.title}")

    def _do(self, reader: str, task: str, link: str) -> None:
        for pattern, (person, duty) in self._duties.items():
            if match := re.fullmatch(pattern, task):
                if person == reader:
                    link = link or self._link_on_start_page(reader, task)
                    duty(match[1], self._open(reader, link))
                    self._finished.add(task)
                    self.done["tasks"] += 1
                return
        self.differences.append(f"{self._today}: {reader} has an unexpected task: {task}")

    # --- pages

    def _link_on_start_page(self, person: str, task: str) -> str:
        return next(url for text, url in self._open(person, "/").links.items() if task in text)

    def _open(self, person: str, link: str) -> Document:
        """If the session has ended, a mailed login link must lead back to the page."""
        browser = self._browsers[person]
        page = browser.get(link)
        if not page.url.startswith("/login"):
            return page
        self._press(person, page, "Mail me", email=person)
        self._fetch()
        (mail,) = (it for it in self._unread if it.to == person and "login link" in it.title)
        self._unread.remove(mail)
        self.done["logins"] += 1
        return self._press(person, browser.get(re.findall(r"http://\S+", mail.body)[0]), "Log in")

    def _press(self, person: str, page: Document | str, button: str, **values: object) -> Document:
        result = self._browsers[person].send(page, button, **values)
        if result.code != 200:
            raise RunError(f"{button!r} has status {result.code} on {result.url}: {result.text[:1000]}")
        return result

    # --- duties

    def _make(self, page: Document, transfers: dict[str, int]) -> None:
        made = self._press(TREASURER, page, "Make the payout", understood="y")
        self._transfers[_payout_on(made)] = transfers

    def _make_payout(self, _title: str, page: Document) -> None:
        month = page.url.rpartition("/")[2]
        if pool := self._pool_to_name(month):
            page = self._browsers[TREASURER].get(f"{page.url}?pool={pool}")
        self._make(page, self._close_month(month))

    def _pay_again(self, owner: str, page: Document) -> None:
        self._make(page, self._model.transfer(self._today.year, [owner], 0))

    def _approve(self, _payout: str, page: Document) -> None:
        self._press(OPERATOR, page, "Approve the payout")
        self.done["approvals"] += 1

    def _send_payments(self, _title: str, page: Document) -> None:
        payout = _payout_on(page)
        file = self._press(TREASURER, page, "Download the file", understood="y")
        self._at_bank[payout] = self._execute(payout, file.body, self._transfers[payout])

    def _confirm(self, _title: str, page: Document) -> None:
        """One transfer of each month comes back."""
        payout = _payout_on(page)
        payments = self._at_bank.pop(payout)
        self._upload(page, bank_reply("debited", dict(payments.values())))
        self._fetch()
        if payout in self.paid_months:
            owner = self._come_back(self._transfers[payout])
            self._upload(page, bank_reply("returned", dict([payments[owner]])))
        # Keep them after the month's payout, because a run may end before the returned transfer is repeated.
        # Keep them again after the repetition: the clock stands still, so the owner's new account may have
        # the very time of the month's payout.
        self._keep_statements(self.previous_month)

    def _upload(self, page: Document, reply: bytes) -> None:
        link = page.links["Upload the bank's reply"]
        preview = self._press(TREASURER, link, "Show the changes", file=("reply.xml", reply))
        self._press(TREASURER, preview, "Record these changes")

    def _enter_account(self, owner: str, page: Document) -> None:
        self._world.open_account(owner)
        self._press(OPERATOR, page, "Save", account=self._world.accounts[owner])

    def _receive(self, dispute: Dispute) -> None:
        self._disputes.append(dispute)

    def _decide_disputes(self, mail: Got) -> None:
        (link,) = _LINK.findall(mail.body)
        for dispute in [one for one in self._disputes if link.endswith(("/requests", f"/requests/{one.id}"))]:
            self._disputes.remove(dispute)
            self._decide(dispute)

    def _answer(self, dispute: Dispute, decision: str) -> None:
        page = self._open(OPERATOR, f"/requests/{dispute.id}")
        self._press(OPERATOR, page, decision, reason="see our logs")

    def audit(self) -> None:
        """Nothing is left undone, and each owner was notified of each transfer once."""
        super().audit()
        sent = Counter(
            f"{owner} {cents}" for paid in self._transfers.values() for owner, cents in paid.items()
        )
        self._compare("mails about transfers", self._receipts, sent)
        if self._disputes or self._at_bank:
            self.differences.append(f"nobody was asked to settle {[*self._disputes, *self._at_bank]}")

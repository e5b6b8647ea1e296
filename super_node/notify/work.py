"""Mails each member of the staff their pending work (operations/work.py), when it grows and as a reminder."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress
from decimal import Decimal
from typing import NamedTuple

import msgspec

from super_node.ledger.enrollment.logins import LoginRole
from super_node.ledger.field_types import DAY_MS
from super_node.ledger.notification.work_replies import WorkFacts
from super_node.notify.letters import (
    Letter,
    PageLink,
    with_others,
)
from super_node.notify.marks import Marks, key_of
from super_node.notify.markup import as_text
from super_node.operations.work import Mail, Task, TaskKind, pending_work, recipients
from super_node.runtime.asking import NoPermissionError

READ_S = 5.0
ROWS_A_SECOND = 1000  # a large ledger is read less often
REMINDER_DAYS = (3, 7, 14, 28, 56)  # after a task has begun to wait
QUIET_MS = 2 * DAY_MS  # no reminder follows a mail sooner


class _Sent(NamedTuple):
    """The value of a mark `work`: the log time of the last mail, and the hashes of its tasks' keys."""

    at: int
    keys: list[str]


class WorkNews(NamedTuple):
    """A mail that is due. `cause` is the first of the tasks that is new, or needs a reminder."""

    tasks: list[Task]
    cause: Task
    is_reminder: bool
    at: int

    def letter(self) -> Letter:
        """Return the mail, which begins with its cause and links to that task."""
        subject = f"Reminder: {_text(self.cause)}" if self.is_reminder else _text(self.cause)
        opening = "This still waits for you" if self.is_reminder else "This waits for you"
        paragraphs = [f"{opening}: {_text(self.cause)}. {self.cause.why}"]

        others = [f"- {_text(task)}. {task.why}" for task in self.tasks if task.key != self.cause.key]
        if others:
            paragraphs.append("\n".join(["Your start page also lists:", *others]))
        paragraphs.append("A colleague may have done this already.")
        link = PageLink("Begin with the first task" if others else "Open the task", self.cause.path)
        return Letter(with_others(subject, len(others)), paragraphs, link)


def _text(task: Task) -> str:
    return task._replace(subject=as_text(task.subject)).text


class WorkMail:
    """Compares the pending work with what each address has received. `due` has the result, by address."""

    def __init__(self, marks: Marks) -> None:
        self._marks = marks
        self._read_at = -float("inf")
        self.operators: list[str] = []  # their email addresses
        self._amounts: dict[str, str] = {}  # by period
        self.due: dict[str, WorkNews] = {}

    def read(self, now: float, fallback: Sequence[str], problems: int) -> None:
        """Update `due` if it is time. Raises ClusterError or LeaseLost.

        fallback: the addresses for a task whose staff have none. A cluster without staff logins does not use
        the pages, and gets no such mail."""
        if now < self._read_at:
            return
        self._read_at = now + READ_S
        self.due = {}
        facts = self._facts()
        if facts is None:
            return
        self._read_at += facts.size / ROWS_A_SECOND
        operators = [colleague for colleague in facts.staff if colleague.role == LoginRole.OPERATOR]
        self.operators = [operator.email for operator in operators if operator.email]
        by_address: dict[str, list[Task]] = {}
        for task in pending_work(facts, problems) if facts.staff else ():
            for address in dict.fromkeys(recipients(task, facts) or (() if task.excluded else fallback)):
                by_address.setdefault(address, []).append(task)
        for key in self._marks.named("work").keys() - map(key_of, by_address):
            self._marks.put(f"work {key}", "")
        for address, tasks in by_address.items():
            if news := _news(tasks, self._still_open(address, tasks), facts.at):
                self.due[address] = self._with_amount(news)
        if not self.due:
            self._amounts.clear()

    def _with_amount(self, news: WorkNews) -> WorkNews:
        """Add the amount of a period to pay. It is computed once for all recipients and attempts."""
        period = news.cause.period
        if news.cause.step is not TaskKind.PAY:
            return news

        if period not in self._amounts:
            # A notifier needs the code of payouts once a month, so it starts without it.
            from super_node.operations.payouts.period_totals import read_period_totals

            total = None
            with suppress(NoPermissionError):
                total = read_period_totals(self._marks, [period]).get(period)
            # A total is 0 if all pay is below the minimum, as is likely in a short first period.
            self._amounts[period] = total.text if total and Decimal(total.amount) else ""
        return news._replace(cause=news.cause._replace(amount=self._amounts[period]))

    def record(self, address: str, news: WorkNews) -> None:
        """Note that a mail has been delivered."""
        self.due.pop(address, None)
        if not self._marks.stands_by:
            self._put(address, _Sent(news.at, [key_of(task.key) for task in news.tasks]))

    def _facts(self) -> WorkFacts | None:
        try:
            return self._marks.with_lease.work()
        except NoPermissionError:
            return None

    def _still_open(self, address: str, tasks: Sequence[Task]) -> _Sent:
        """Forget the tasks that are done, so that a task that comes back is new."""
        sent = msgspec.json.decode(self._marks.values.get(f"work {key_of(address)}", "[0,[]]"), type=_Sent)
        current = {key_of(each.key) for each in tasks}
        sent = sent._replace(keys=[each for each in sent.keys if each in current])
        self._put(address, sent)
        return sent

    def _put(self, address: str, sent: _Sent) -> None:
        self._marks.put(f"work {key_of(address)}", msgspec.json.encode(sent).decode() if sent.keys else "")


def _news(tasks: list[Task], sent: _Sent, now_ms: int) -> WorkNews | None:
    for task in tasks:
        if task.mail is Mail.AT_ONCE and key_of(task.key) not in sent.keys:
            return WorkNews(tasks, task, False, now_ms)
    if now_ms < sent.at + QUIET_MS:
        return None
    for task in tasks:
        reminders = (task.since + days * DAY_MS for days in REMINDER_DAYS)
        if task.mail is not Mail.NEVER and any(sent.at < each <= now_ms for each in reminders):
            return WorkNews(tasks, task, True, now_ms)
    return None

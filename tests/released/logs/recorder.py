"""Applies the scenarios to the state machine of a checkout, and records the results.

    python -m tests.released.logs.recorder CHECKOUT RELEASE [SCENARIO ...]

`make released` runs this for the new release. For an earlier release, unpack it with `git archive`. With
SCENARIO, the other logs of the recording stay as they are, and each reply is printed.

Each line of a scenario is split as in a shell. A line that begins in upper case or with "~" is a command, and
becomes one log entry. It is left out if the release's leader would not log it under the rules in force.
Another line calls the method of Leader that it names. $NAME is a value of `Leader.values`.

This process must import the product only from the checkout.
"""

from __future__ import annotations

import json
import re
import shlex
import struct
import sys
from datetime import UTC, datetime
from decimal import Decimal
from importlib import import_module
from pathlib import Path
from string import Template
from types import ModuleType
from typing import Any

import msgspec

from tests.released.logs import recording
from tests.released.logs.recording import CLUSTER, HERE, Entry, Log, plain

START_MS = 1_798_761_600_000  # 2027-01-01T00:00Z
UNITS_MS = {"s": 1000, "m": 60_000, "h": 3_600_000, "d": 86_400_000}
DIGEST_EVERY = 10  # entries
MEMBER = "node-1"
MEMBERS = json.dumps([{"id": MEMBER, "address": "127.0.0.1:7201"}])
POLICY = {
    "interval_ms": 8 * UNITS_MS["h"],
    "reward": 10,
    "penalty": 5,
    "ban_threshold": 1000,
    "ban_cooldown_s": 3600,
    "max_spam": 3,
    "follower_version": "1.0",
    "excuse_above_percent": 100,
    "outcomes": "all",
    "turn_every": 1,
}
PLAN = {"currency": "EUR", "decimals": 2, "basis": "time", "steps": [], "pool": "100.00", "rate": None}
PLAN |= {"minimum": "0.00", "min_measured_percent": 0}
SHA256 = "ab" * 32
PASSED, REFUSED = "10:200", "30:0"  # findings, as CODE:NUMBER


class Release:
    """The parts of a checkout that the recorder uses. They have moved between releases."""

    def __init__(self, checkout: Path) -> None:
        sys.path[0] = str(checkout)
        self.checkout = checkout
        self.Machine = self._module("super_node.machine.machine", "machine.machine").Machine
        self.commands = self._module("super_node.commands", "commands")
        self._loggable = self._module("super_node.clients.loggable", "raft.worker.forwarding")
        self.newest_rules: int = getattr(self.Machine(CLUSTER), "newest_rules", 1)
        versions = sys.modules.get("super_node.runtime.rules")
        self.oldest_rules: int = getattr(versions, "OLDEST_RUNNING", 1)

    def _module(self, *names: str) -> ModuleType:
        name = next(name for name in names if (self.checkout / f"{name.replace('.', '/')}.py").exists())
        module = import_module(name)
        assert Path(module.__file__ or "").is_relative_to(self.checkout), module
        return module

    def logs(self, command: list[bytes], rules: int) -> bool:
        """Return whether the release's leader puts this command into the log under a rules version."""
        if self.newest_rules == 1:
            return command[0] in self.commands.INTERNAL or self._loggable.may_be_logged(command)
        if command[0] in self.commands.INTERNAL and command[0] not in (b"~BY", b"~EXEC"):
            return self.commands.INTERNAL[command[0]].rules <= rules
        return self._loggable.may_be_logged(command, rules)


class Leader:
    """Writes a log as a leader and its clients do. The cluster has one member.

    It begins under the oldest rules version with which the release runs."""

    def __init__(self, release: Release, *, is_verbose: bool) -> None:
        self.entries: list[Entry] = []
        self.machine = release.Machine(CLUSTER)
        self.values = {"plan": json.dumps(PLAN), "hash": SHA256}
        self.outbox_bytes = 0
        self._release = release
        self._is_verbose = is_verbose
        self._line = 0
        self._now_ms = START_MS
        self._term = 0
        self._rules = 1
        self._policy: dict[str, Any] = dict(POLICY)
        self._user: tuple[str, ...] = ()
        self._interval = 0
        self._due_at = 0
        self._period_ends: list[int] = []

    def follow(self, scenario: str) -> None:
        """Take the steps of a scenario. `since N` ends it for a release without the rules version N,
        and `before N` for a release with that version."""
        self.rules(str(self._release.oldest_rules))
        self.policy()
        for self._line, line in enumerate(scenario.splitlines(), start=1):
            self.values["just_now"] = str(self._now_ms - 1000)
            words = [Template(word).substitute(self.values) for word in shlex.split(line, comments=True)]
            if not words:
                continue
            if words[0] == "since":
                if self._release.newest_rules < int(words[1]):
                    return
            elif words[0] == "before":
                if self._release.newest_rules >= int(words[1]):
                    return
            elif words[0].islower():
                getattr(self, words[0])(*words[1:])
            else:
                self._send(*words)

    def _send(self, *words: str | bytes | int) -> Any:
        """Log one command as the current user, and return its reply."""
        command = [_argument(word) for word in words]
        if self._user and self._rules >= 9 and not command[0].startswith(b"~"):
            command = [b"~BY", *map(_argument, self._user), *command]
        return self._log([command])[0] if self._release.logs(command, self._rules) else None

    def _log(self, commands: list[list[bytes]]) -> list[Any]:
        index = self.machine.applied_index + 1
        replies = self.machine.apply_commands(index, self._term, self._now_ms, commands)
        entry = self._record(commands, replies)
        if index % DIGEST_EVERY == 0:
            entry.digest = self.machine.digest()
        return replies

    def _record(self, commands: list[list[bytes]], replies: list[Any]) -> Entry:
        texts = [[word.decode("latin-1") for word in command] for command in commands]
        entry = Entry(self._line, self._term, self._now_ms, texts, plain(replies))
        self.entries.append(entry)
        if self._is_verbose:
            print(f"{self._line}: {' '.join(texts[0])!a:.100} -> {entry.replies[0]!r:.200}")
        return entry

    def _ask(self, *words: str) -> Any:
        return json.loads(self.machine.read([word.encode() for word in words], self._now_ms))

    # --- The steps of a scenario ---

    def rules(self, version: str) -> None:
        """Activate a rules version, or `newest`. A release stops at its newest version."""
        newest = self._release.newest_rules
        wanted = newest if version == "newest" else min(int(version), newest)
        if wanted > self._rules:
            self._log([[b"~RULES", b"%d" % wanted]])
            self._rules = wanted
            self._send("~BUDGET", '{"away_budget_s":2000000,"away_budget_per":"month","away_notice_s":0}')

    def policy(self, *changes: str) -> None:
        """Begin a term with a changed reward policy: KEY=NUMBER ..."""
        self._policy |= {key: int(number) for key, number in _pairs(changes).items()}
        self._term += 1
        self._send("~TERM", 1, json.dumps(self._policy), MEMBERS)

    def outbox(self, max_bytes: str) -> None:
        """Limit the outbox from the beginning of the log. Its real limit takes too long to reach."""
        self.outbox_bytes = int(max_bytes)
        self.machine.ledger.outbox.max_bytes = self.outbox_bytes

    def user(self, *name_and_role: str) -> None:
        """Send the next commands as this user."""
        self._user = name_and_role

    def let(self, name: str, value: str) -> None:
        self.values[name] = value

    def wait(self, duration: str) -> None:
        self._now_ms += int(duration[:-1]) * UNITS_MS[duration[-1]]

    def crowd(self, count: str, *command: str) -> None:
        """Log a command many times in one entry. % is replaced with a number."""
        commands = [
            [word.replace("%", str(number)).encode() for word in command] for number in range(int(count))
        ]
        if self._release.logs(commands[0], self._rules):
            self._log(commands)

    def every(self, argument: str) -> None:
        """Log each command of the clients with the fewest arguments, alone and inside ONCE."""
        for number, (name, description) in enumerate(
            sorted(self._release.commands.COMMANDS.items()), start=1
        ):
            words = name.split()
            words += [argument] * (description.fewest - len(words))
            self._send(*words)
            self._send("ONCE", f"every-{argument}", number, *words)

    def read(self, *words: str) -> None:
        """Record the reply to a read that is not logged."""
        command = [word.encode() for word in words]
        self._record([command], [self.machine.read(command, self._now_ms)]).is_read = True

    def open(self) -> None:
        """Open the next interval, whose number is $interval."""
        self._interval += 1
        self.values["interval"] = str(self._interval)
        due_at = self._now_ms + self._policy["interval_ms"]
        seed = [f"{self._interval:032x}"] if self._rules >= 9 else []
        self._due_at = due_at
        self._send("~OPEN", self._interval, due_at, 1, json.dumps(self._policy), *seed)
        self._finish_pieces()

    def close(self, *failures: str) -> None:
        """Close the interval when it is due. The followers pass, except for NAME or NAME=CODE:NUMBER.

        CODE:NUMBER is what the probe has found (ledger/measurement/findings.py)."""
        ledger = self.machine.ledger
        found = _pairs(failures)
        probed = []
        for name in list(ledger.intervals.open.turns):
            if self._rules >= 8 and ledger.terms.of(name).check is not None:
                probed.append(name)
            elif name != MEMBER and name not in found and not name.startswith("silent"):
                self._send("FOLLOWER", "REPORT", name, self._interval, "")

        packed = bytes(9)  # the member does not probe itself
        for name in probed:
            code, number = (found.get(name, PASSED) or REFUSED).split(":")
            packed += struct.pack("<BHiH", int(code), int(number), self._policy["interval_ms"] // 2, 20)
        findings = ["FOUND", msgspec.msgpack.encode([[MEMBER, *probed], {1: packed}])]

        self._now_ms = max(self._now_ms, self._due_at)
        self._send("~CLOSE", self._interval, 1, 0, MEMBER, *(findings if self._rules >= 8 else []))
        self._finish_pieces()
        while self._period_ends and self._period_ends[ledger.periods.closed] <= self._now_ms:
            assert self._send("~FINISH", ledger.periods.closed) == "OK"

    def _finish_pieces(self) -> None:
        while self._rules >= 5 and self.machine.ledger.intervals.unfinished:
            self._send("~PIECE", self._interval)

    def turns(self, count: str, *failures: str) -> None:
        """Open and close some intervals."""
        for _ in range(int(count)):
            self.open()
            self.close(*failures)

    def days(self, count: str) -> None:
        """Plan the first periods, which are days in UTC."""
        day_ms = UNITS_MS["d"]
        periods = []
        for number in range(int(count)):
            begins_at = self._now_ms - self._now_ms % day_ms + number * day_ms
            name = datetime.fromtimestamp(begins_at / 1000, UTC).date().isoformat()
            periods.append({"name": name, "until": begins_at + day_ms, "zone": "UTC", "length_ms": day_ms})
        if self._send("~PERIODS", 0, json.dumps(periods)) == "OK":
            self._period_ends = [period["until"] for period in periods]

    def plan(self, period: str, approval: str = "false") -> None:
        """Set $plan from a period on."""
        file = {"unit": "day", "plan": self.values["plan"], "approval": json.loads(approval)}
        self._send("PLAN", "SET", period, json.dumps(file))

    def pay(self, payout: str, *amounts: str) -> None:
        """Complete a payout that has begun: OWNER=AMOUNT ... Each payment's id becomes $PAYOUT_OWNER."""
        payments = []
        for owner, amount in _pairs(amounts).items():
            has_account = owner in self.machine.ledger.owners
            account = self.machine.ledger.owners[owner].account if has_account else ""
            payment = {"owner": owner, "name": owner, "account": account, "account_changed_at": None}
            payment |= {"earned": amount, "back_pay": "0.00", "carried_in": "0.00"}
            if has_account:
                payments.append(payment | {"amount": amount, "carried": "0.00", "held": ""})
            else:
                payments.append(payment | {"amount": "0.00", "carried": amount, "held": "no account"})

        totals = {"currency": "EUR", "carried_in": "0.00", "back_pay": "0.00", "remainder": "0.00"}
        for total, field in (("budget", "earned"), ("total", "amount"), ("carried", "carried")):
            totals[total] = str(sum(Decimal(payment[field]) for payment in payments))

        self._send("REWARD", "PAYOUT", payout, 0)
        page = {"lines": [], "back_pay": [], "payments": payments}
        self._send("PERIOD", "RECORD", payout, SHA256, 0, json.dumps(page))
        self._send("PERIOD", "COMMIT", payout, SHA256, 1, json.dumps(totals))
        self.book()

    def book(self) -> None:
        """Enter the waiting payouts into the books."""
        if self._rules < 10:
            return
        while self.machine.ledger.books.queue:
            self._send("MONEY", "BOOK")
        for payment in self._ask("MONEY", "PAYMENTS", "0")["payments"]:
            self.values[f"{payment['payout']}_{payment['owner']}"] = payment["id"]

    def approve(self, payout: str) -> None:
        self._send("MONEY", "APPROVE", payout, self._ask("MONEY", "PAYOUT", payout)["fingerprint"])

    def export(self, payout: str, file_format: str, settings: str, *owners: str) -> None:
        """Record a payment file for some owners."""
        recipients = []
        for owner_id in owners:
            owner = self.machine.ledger.owners[owner_id]
            recipients.append([owner_id, owner.account, owner.holder or owner.name or owner_id, None])
        run = f"run-{self._line}"
        earlier = len(self._ask("MONEY", "PAYOUT", payout)["exports"])
        file = {"format": file_format, "name": "file", "execute_on": "2027-02-01", "settings": settings}
        self._send("MONEY", "PREPARE", payout, run, 0, json.dumps(recipients))
        self._send("MONEY", "EXPORT", payout, run, 1, earlier, json.dumps(file))


def _argument(word: str | bytes | int) -> bytes:
    r"""Encode a word. \xNN is that byte."""
    if isinstance(word, bytes):
        return word
    return re.sub(rb"\\x(..)", lambda escape: bytes([int(escape[1], 16)]), str(word).encode())


def _pairs(words: tuple[str, ...]) -> dict[str, str]:
    return dict(word.partition("=")[::2] for word in words)


def record(checkout: Path, name: str, chosen: list[str]) -> None:
    """Record the chosen scenarios, or all of them."""
    release = Release(checkout)
    logs = recording.load(name) if chosen else {}
    for path in sorted((HERE / "scenarios").glob("*.txt")):
        if chosen and path.stem not in chosen:
            continue
        leader = Leader(release, is_verbose=bool(chosen))
        leader.follow(path.read_text())
        if leader.entries[-1].line:  # otherwise the scenario is not for this release
            leader.entries[-1].digest = leader.machine.digest()
            snapshot = b"".join(leader.machine.dump()).decode("latin-1")
            logs[path.stem] = Log(leader.entries, snapshot, leader.outbox_bytes)
    recording.save(name, logs)


if __name__ == "__main__":
    record(Path(sys.argv[1]).resolve(), sys.argv[2], sys.argv[3:])

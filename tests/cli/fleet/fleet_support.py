"""Runs the `fleet` commands against the real state machine, in this process."""

from __future__ import annotations

import contextlib
import io
import json
import os
import re
from collections.abc import Callable, Sequence
from pathlib import Path
from types import SimpleNamespace
from typing import Any, NamedTuple
from unittest import mock

import hiredis

import super_node
from super_node.commands import READ, Command, Error, lookup
from super_node.operations.fleet.plan import Plan, make_plan
from super_node.operations.fleet.roster import Roster, read_roster
from super_node.operations.fleet.sheet import validate
from super_node.remote.cluster import ClusterClient, try_nodes
from super_node.remote.link import OPEN
from super_node.runtime.rules import NEWEST
from super_node.tables.reader import Table
from tests.machine.machine_support import Driver
from tests.support.policy import members_json, policy_json

IBAN, OTHER_IBAN = "DE89370400440532013000", "GB82WEST12345698765432"
HOST = "http://127.0.0.1:9"


def guide_sheets() -> list[tuple[str, str]]:
    """Return the format and the text of each sheet in the guide of networks."""
    guide = Path(__file__).parents[3] / "docs/guides/networks.md"
    return re.findall(r"```(yaml|csv)\n(.*?)```", guide.read_text(), re.DOTALL)


def is_read(words: Sequence[str]) -> bool:
    """Whether this is a read that cannot be in the log."""
    found = lookup([str(word).encode() for word in words])
    return (
        isinstance(found, Command)
        and found.kind is READ
        and (not found.nested or words[1] in ("LIST", "UNPAID"))
    )


class Result(NamedTuple):
    code: int
    out: str
    err: str


class LocalCluster(ClusterClient):
    """A client, its link and the machine in one. `before` is called ahead of each command, and may raise."""

    def __init__(self, rules: int = NEWEST, **policy: Any) -> None:
        super().__init__([("local", 1)], OPEN)
        self.do = Driver()
        self.before: Callable[[Sequence[str]], None] = lambda _words: None
        for version in range(2, rules + 1):
            self.ok("~RULES", version)
        self.ok("~TERM", 1, policy_json(**policy), members_json("node-1"))

    def ok(self, *words: str | bytes | int) -> None:
        reply = self.do(*words)
        assert not isinstance(reply, Error), reply

    def run(self, request: Callable[[Any], Any]) -> Any:
        link = SimpleNamespace(
            ask=self._answer, ask_all=lambda batch: [self._answer(*each) for each in batch]
        )
        return try_nodes([("local", 1), ("local", 2)], lambda _node: request(link))

    def _answer(self, *words: str) -> Any:
        if words == ("RAFT", "INFO"):  # a node answers this, and not its machine
            return f"unmeasured:{self.do.machine.ledger.notices.lasting_unmeasured()}"
        self.before(words)
        if is_read(words):
            reply = self.do.machine.read([word.encode() for word in words], self.do.now_ms)
        else:
            reply = self.do(*words)
        if isinstance(reply, Error):
            return hiredis.ReplyError(reply)
        return reply.decode() if isinstance(reply, bytes) else reply

    def roster(self) -> Roster:
        return read_roster(self)

    def plan(self, table: Table, *, prune: bool = False) -> Plan:
        return make_plan(validate(table, {}), self.roster(), prune=prune)

    def fleet(self, *words: str | Path) -> Result:
        """Run `super-node fleet …`."""
        out, err = io.TextIOWrapper(io.BytesIO(), "utf-8"), io.StringIO()
        with contextlib.ExitStack() as stack:
            for module in ("apply", "export", "listing", "correct", "excuse", "withdraw"):
                stack.enter_context(mock.patch(f"super_node.cli.fleet.{module}.connect", return_value=self))
            stack.enter_context(contextlib.redirect_stdout(out))
            stack.enter_context(contextlib.redirect_stderr(err))
            code = super_node.main(["fleet", *map(str, words), "--config", os.devnull])
        out.seek(0)
        return Result(code, out.read(), err.getvalue())


class Admin:
    """Applies files to a cluster, as its admin does."""

    def __init__(self, folder: Path, cluster: LocalCluster) -> None:
        self.folder, self.cluster = folder, cluster

    def run(self, text: str, *options: str, suffix: str = ".csv") -> Result:
        path = self.folder / f"fleet{suffix}"
        path.write_text(text.replace("HOST", HOST), encoding="utf-8")
        return self.cluster.fleet("apply", path, *options)

    def apply(self, text: str, *options: str, suffix: str = ".csv") -> dict[tuple[str, str], dict[str, Any]]:
        """Return the changed fields as (old, new), by action and id. A second run must change nothing."""
        first, second = (self.run(text, "--json", *options, suffix=suffix) for _ in range(2))
        assert (first.code, second.code, json.loads(second.out)["changes"]) == (0, 0, []), first
        return {
            (change["action"], change["id"]): {k: (v["old"], v["new"]) for k, v in change["fields"].items()}
            for change in json.loads(first.out)["changes"]
        }

    def errors(self, text: str, *options: str, suffix: str = ".csv") -> dict[tuple[Any, Any], str]:
        """Return the messages by row and column. Nothing may have changed."""
        before = self.cluster.roster()
        result = self.run(text, "--json", *options, suffix=suffix)
        assert (result.code, self.cluster.roster()) == (2, before), result
        return {(each["row"], each["column"]): each["message"] for each in json.loads(result.out)["errors"]}

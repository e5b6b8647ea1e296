"""Properties of the fleet file, against the real state machine."""

from __future__ import annotations

import contextlib
from itertools import chain, combinations
from random import Random
from typing import Any

import pytest
from hypothesis import assume, example, given, settings
from hypothesis import strategies as st

from super_node.commands import Error
from super_node.ledger.measurement.check_spelling import mistakes
from super_node.ledger.measurement.check_types import Check
from super_node.operations.fleet.export import export
from super_node.operations.fleet.pairing import stored_checks
from super_node.operations.fleet.planning import make_plan
from super_node.operations.fleet.roster import Roster, read_roster
from super_node.operations.fleet.sheet import SheetError, read_fleet_table, validate
from super_node.operations.fleet.sheet_cells import COLUMNS, decode
from super_node.tables.reader import Row, Table
from tests.cli.fleet.fleet_support import HOST, plan_of
from tests.support.examples import examples
from tests.support.local_cluster import IBAN, LocalCluster

_PIECES = [
    *"aA0 ,;:'\"=+-@#$\\{}é\u00a0\u200b\u200d\u2028\ufffd\uffff東😀",
    "${",
    "${X}",
    "_x0041_",
    "null",
    "\\n",
]
TEXT = st.lists(st.sampled_from(_PIECES), min_size=1, max_size=4).map("".join)
LINES = st.lists(TEXT | st.sampled_from("\r\n\t"), min_size=1, max_size=3).map("".join)
IDS = st.sampled_from(["a", "A", "0042", "42", "-1", "default", "1.10"])
OWNERS = st.sampled_from(["o", "O", "007"])


def _options(**values: st.SearchStrategy[tuple[str, ...]]) -> st.SearchStrategy[list[str]]:
    return st.fixed_dictionaries({}, optional=values).map(
        lambda found: [word for name, each in found.items() for word in (name, *each)]
    )


_WEB = _options(
    STATUS=st.just(("204",)),
    TEXT=st.tuples(TEXT),
    WITHIN=st.just(("1500",)),
    METHOD=st.just(("put",)),
    BODY=st.tuples(LINES),
    HEADER=st.sampled_from([("X-A", "secret"), ("'+", "1", "HEADER", "B", "2")]),
    JSON=st.tuples(st.sampled_from(["a", "$['a ${=']", "$[?@.a == 1]"]), st.sampled_from(["<", "=="]), TEXT),
    FRESH=st.tuples(st.sampled_from(["$.a", "$['a 1']"]), st.sampled_from(["0", "5"])),
    REDIRECTS=st.sampled_from([("0",), ("2",)]),
)
_URL = st.tuples(st.sampled_from([HOST, "HTTPS://me:secret@127.0.0.1"]), TEXT).map("/".join)
_COMMON = _options(CONNECT=st.tuples(st.sampled_from(["gw", "::1", "127.0.0.2:8", "12"])))
_TRUST = st.sampled_from([[], ["INSECURE"], ["PIN", "1" * 64], ["PIN", "ab" * 32]])
_CONDITIONS = st.lists(
    st.tuples(st.just("TEXT"), TEXT) | st.tuples(st.just("JSON"), st.just("a"), st.just("!="), TEXT),
    max_size=3,
)
_REPLY = _options(
    AGE=st.tuples(st.sampled_from(["t", "$['a 1']", "[0]"]), st.sampled_from(["90", "2h"])),
    FRESH=st.tuples(st.just("a"), st.just("1"), st.just("PEERS"), TEXT | IDS),
)
_SENDS = st.lists(st.tuples(st.just("SEND"), LINES | st.sampled_from("[]")), max_size=3)
_KEY = _options(HEADER=st.tuples(st.just("K"), st.sampled_from(["secret", "secret2"])))


def _and(parts: list[Any]) -> list[str]:
    return [word for each in parts for word in ("AND", *each)]


def _endpoint(urls: list[str], *options: st.SearchStrategy[list[str]]) -> st.SearchStrategy[list[str]]:
    return st.builds(lambda url, *rest: [url, *chain(*rest)], st.sampled_from(urls), _COMMON, *options)


_ENDPOINT = st.one_of(
    _endpoint([HOST, f"{HOST}/", "http://me:secret@127.0.0.1:9", "grpc://h:1/a.B/C", "grpcs://h"], _KEY),
    _endpoint(
        ["https://h"], _TRUST, _KEY, _REPLY, _CONDITIONS.map(_and), _options(STATUS=st.just(("200,400",)))
    ),
    _endpoint(["ws://h", "wss://h/a"], _KEY, _REPLY, _CONDITIONS.map(_and), _SENDS.map(_and)),
    _endpoint(["tls://h", "starttls://h:587"], _TRUST),
    _endpoint(["icmp://h", "dns://h/a.example?type=MX"]),
)
COMMANDS = st.one_of(
    st.builds(lambda *each: ["FOLLOWER", "CHECK", *each[:2], *each[2]], IDS, _URL, _WEB),
    st.tuples(IDS, LINES).map(lambda each: ["FOLLOWER", "CHECK", each[0], "tcp://[::1]:9", "SEND", each[1]]),
    st.builds(lambda name: ["FOLLOWER", "JOIN", name, "1.0"], IDS),
    st.builds(lambda *each: ["FOLLOWER", *each], st.sampled_from(["LEAVE", "RETIRE"]), IDS),
    st.builds(
        lambda name, rest: ["FOLLOWER", "SET", name, "ENROLL", *rest],
        IDS,
        _options(NAME=st.tuples(TEXT | IDS), GROUP=st.tuples(TEXT | IDS), OWNER=st.tuples(OWNERS)),
    ),
)
OWNER_FIELDS = _options(
    NAME=st.tuples(TEXT | OWNERS), EMAIL=st.just(("=a@example.org",)), ACCOUNT=st.just((IBAN,))
)


def _read(content: bytes, suffix: str) -> Table:
    return read_fleet_table(content, f"fleet{suffix}")


@settings(max_examples=examples(50))
@given(st.tuples(OWNER_FIELDS, OWNER_FIELDS, OWNER_FIELDS), st.lists(COMMANDS, max_size=10))
def test_an_export_applies_without_a_change(owners: tuple[list[str], ...], commands: list[list[str]]) -> None:
    cluster = LocalCluster()
    for owner, fields in zip(("o", "O", "007"), owners, strict=True):
        cluster.ok("OWNER", "SET", owner, *fields, "SHARED")
    for command in commands:
        cluster.do(*command)
    for suffix in (".csv", ".xlsx", ".yaml"):
        content = export(read_roster(cluster), suffix)
        plan = plan_of(cluster, _read(content, suffix), prune=True)
        assert (plan.errors, plan.changes, b"secret" in content) == ([], [], False), content


@settings(max_examples=examples(50))
@example([[HOST, "HEADER", "K", "secret"], [HOST, "HEADER", "K", "secret2"]], Random(0))
@example([["ws://h", "SEND", "[", "SEND", "]"]], Random(0))
@given(st.lists(_ENDPOINT, min_size=1, max_size=5), st.randoms())
def test_exported_checks_can_be_sorted_and_deleted(endpoints: list[list[str]], random: Random) -> None:
    cluster = LocalCluster()
    assume(not isinstance(cluster.do("FOLLOWER", "CHECK", "a", *_and(endpoints)[1:]), Error))
    before = [each[2:] for each in stored_checks(read_roster(cluster).followers["a"])]
    check = Check.from_shown(read_roster(cluster).followers["a"].check.as_dict())
    is_misread = any(any(mistakes(endpoint)) for endpoint in check.endpoints)
    for suffix in (".csv", ".xlsx", ".yaml"):
        content = export(read_roster(cluster), suffix)
        table = _read(content, suffix)
        order = random.sample(range(len(before)), len(before))
        rows = [table.rows[at] for at in order]
        plan = plan_of(cluster, table._replace(rows=rows))
        assert (plan.errors, plan.changes, b"secret" in content) == ([], [], False), content
        assert not plan.warnings, content
    plan = plan_of(cluster, table._replace(rows=rows[1:]))
    if plan.errors:  # only rows that look alike cannot be told apart
        assert is_misread or any(one.cells == other.cells for one, other in combinations(rows, 2))
    elif rows[1:]:
        cluster.ok(*plan.changes[0].command)
        del before[order[0]]
        after = [each[2:] for each in stored_checks(read_roster(cluster).followers["a"])]
        assert sorted(after, key=repr) == sorted(before, key=repr)


def _table(rows: list[dict[str, str]]) -> Table:
    columns = {column: column for row in rows for column in row}
    return Table(columns, [], [Row(line, cells) for line, cells in enumerate(rows, 2)])


def _sheet(rows: list[tuple[str, str, str, str, str]], emails: tuple[str, ...], account: str) -> Table:
    """The last letter of an owner's name decides its e-mail address and its account."""
    return _table(
        [
            {"name": name, "id": its_id, "url": url, "owner": owner, "weight": weight}
            | (
                {"email": emails[ord(owner[-1]) % 3], "account": f"{ord(owner[-1])}{account}"}
                if owner
                else {}
            )
            for name, its_id, url, owner, weight in rows
        ]
    )


_ROW = st.tuples(
    st.sampled_from(["a", "b", "c", "a-b", "a b", "a/b", "á b", "東", "node-1"]),
    st.sampled_from([*[""] * 8, "a", "a-b"]),
    st.sampled_from(["", f"{HOST}/1", f"{HOST}/2", f"{HOST}/3"]),
    st.sampled_from(["", "Ann A", "Ann/B", "Ann B", "ann-c"]),
    st.sampled_from(["1", "2"]),
)
SHEETS = st.builds(
    _sheet,
    st.lists(_ROW, min_size=1, max_size=5, unique_by=lambda row: row[0]),
    st.tuples(*[st.sampled_from(["", "a@example.org", "b@example.org"])] * 3),
    st.sampled_from(["@example.org", "@example.com"]),
)


def _sharing_a_url(*names: str) -> tuple[Table, bool]:
    return _table([{"id": name, "name": name, "url": HOST} for name in names]), True


@settings(max_examples=examples(150))
@example([_sharing_a_url("a", "b"), _sharing_a_url("c")])
@example([_sharing_a_url("a"), _sharing_a_url("b", "c")])
@given(st.lists(st.tuples(SHEETS, st.booleans()), min_size=2, max_size=3))
def test_after_any_interruption_a_second_run_does_exactly_the_rest(runs: list[tuple[Table, bool]]) -> None:
    cluster = LocalCluster()
    for table, prune in runs:
        plan = plan_of(cluster, table, prune=prune)
        commands = [] if plan.errors else [each.command for each in plan.changes]
        for done, command in enumerate(commands, 1):
            cluster.ok(*command)
            rest = plan_of(cluster, table, prune=prune)
            assert rest.errors == []
            assert sorted(each.command for each in rest.changes) == sorted(commands[done:])


_SYNTAX = [*"\n\n ,:-[]{}&*!|>'\"#%\0\t?", "- name: ", "followers:\n", "<<", "url", "&a ", "*a", "---", "\\U"]
CELLS = (
    TEXT
    | st.sampled_from(
        [
            "",
            HOST,
            "2.5",
            "1e99",
            "a: b",
            "a == 1",
            "$[ 1",
            '${"\\ud800"}',
            '${"\\x"}',
            '${" "}',
            "${unchanged}",
        ]
    )
    | st.sampled_from(["http://${unchanged}@h", "a: ${unchanged}", "tcp://h:1", IBAN])
)


@settings(max_examples=examples(150))
@given(st.lists(st.sampled_from(_SYNTAX), max_size=12).map("".join), st.sampled_from([".csv", ".yaml"]))
def test_any_file_is_read_or_refused(text: str, suffix: str) -> None:
    with contextlib.suppress(SheetError):
        table = _read(text.encode(), suffix)
        assert len(validate(table, {}).entries) == len(table.rows)


@settings(max_examples=examples(100))
@given(st.lists(st.dictionaries(st.sampled_from([*COLUMNS]), CELLS, max_size=3), max_size=3), CELLS)
def test_any_cells_are_refused_or_accepted_by_the_ledger(rows: list[dict[str, Any]], url: str) -> None:
    table = _table([{"name": f"n{at}", "url": url if at else HOST} | row for at, row in enumerate(rows)])
    plan, cluster = make_plan(validate(table, {"X": "x\udcff"}), Roster()), LocalCluster()
    for change in [] if plan.errors else plan.changes:
        cluster.ok(*change.command)
    assert plan.errors or len(read_roster(cluster).followers) == len(rows)


def test_a_cell_may_hold_a_json_string_and_without_variables_a_name_is_text() -> None:
    assert decode("header", '${"a\\tb"}${NAME}') == "a\tb${NAME}"
    with pytest.raises(ValueError, match="JSON string"):
        decode("header", '${"\\x"}')

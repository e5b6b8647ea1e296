"""`fleet apply`, `fleet export` and `fleet list`, through their command lines."""

from __future__ import annotations

import json
from collections.abc import Sequence
from pathlib import Path

import openpyxl
import pytest

from super_node.operations.fleet.lease import LEASE_MS, FleetLease
from super_node.operations.fleet.roster import read_roster
from super_node.remote.cluster import ClusterError
from super_node.remote.link import LinkLost
from tests.cli.fleet.fleet_support import HOST, Admin
from tests.support.local_cluster import IBAN, OTHER_IBAN, LocalCluster

FLEET = f"""Name,URL,Owner,E-mail,IBAN,Size,group
north-000,HOST/0,Ann Meyer,ann@example.org,{IBAN},2,north
0042,HOST/42,Ann Meyer,,,"1,000",north
Town Hall roof,HOST/hall,Jörg Weiß,jo@example.org,jo@example.org,,
"""


@pytest.fixture
def admin(tmp_path: Path) -> Admin:
    return Admin(tmp_path, LocalCluster())


@pytest.fixture
def paid_by_time(monkeypatch: pytest.MonkeyPatch) -> None:
    for key, value in {"POOL": "100", "CURRENCY": "EUR", "BASIS": "time"}.items():
        monkeypatch.setenv(f"SUPER_NODE_PAYOUTS__{key}", value)


def test_a_dry_run_prints_the_plan_and_writes_nothing(admin: Admin) -> None:
    sent: list[Sequence[str]] = []
    admin.cluster.before = sent.append
    result = admin.run(FLEET, "--dry-run")
    assert result.code == 0
    assert "Town Hall roof [town-hall-roof]" in result.out
    assert {words[1] for words in sent} == {"INFO", "LIST"}


def test_ids_are_the_names_or_readable(admin: Admin) -> None:
    admin.apply("name\ncafé-müller\ncafe-muller\nnode-1\ndefault\n東京 1\n東京 2\nA/b\n")
    ids = {each.name: each.id for each in read_roster(admin.cluster).followers.values()}
    assert (ids["cafe-muller"], ids["node-1"], ids["A/b"]) == ("cafe-muller", "node_1", "a-b")
    assert ids["café-müller"].startswith("cafe-muller-")
    assert ids["default"].startswith("default-")
    assert len(ids) == 7


def test_renames_transfers_and_accounts(admin: Admin) -> None:
    admin.apply(FLEET)
    later = FLEET.replace("north-000", "Leuchtturm").replace("Jörg Weiß", "Jörg Berg")
    later = later.replace("42,Ann Meyer", "42,Jörg Berg").replace(IBAN, OTHER_IBAN)
    marked = admin.run(later, "--dry-run", "--renamed-to", "Jörg Berg").out.split("! ")[1:]
    assert len(marked) == 3
    assert f"{IBAN} -> {OTHER_IBAN}" in marked[-1]
    assert admin.apply(later, "--renamed-to", "Jörg Berg") == {
        ("change", "ann-meyer"): {"account": (IBAN, OTHER_IBAN)},
        ("change", "jorg-weiss"): {"name": ("Jörg Weiß", "Jörg Berg")},
        ("change", "north-000"): {"name": ("north-000", "Leuchtturm")},
        ("change", "0042"): {"owner": ("Ann Meyer", "Jörg Berg")},
    }


def test_a_url_alone_does_not_give_a_follower_to_another_owner(admin: Admin) -> None:
    admin.apply("name,url,owner\na,HOST,Ann\n")
    assert "a in the column id" in admin.errors("name,url,owner\nb,HOST,Bob\n")[2, "name"]
    changes = admin.apply("id,name,url,owner\na,b,HOST,Bob\n", "--sold-to", "Bob")
    assert changes["change", "a"]["owner"] == ("Ann", "Bob")


def test_stored_secrets_do_not_follow_a_url_to_another_host(admin: Admin) -> None:
    admin.apply("name,url,header\na,HOST,X-Key: secret\n")
    for file in (
        "name,url\na,http://127.0.0.2:9\n",
        "name,url,header\na,http://127.0.0.2:9,X-Key: ${unchanged}\n",
    ):
        assert "secrets are not sent" in admin.errors(file)[2, "url"]
    assert admin.apply("name,url,header\na,http://127.0.0.2:9,\n")["change", "a"]["header"] == ("X-Key", None)


def test_a_shared_url_is_no_rename(admin: Admin) -> None:
    admin.apply("name,url\na,HOST\nb,HOST\n")
    assert "a for a rename" in admin.errors("name,url\nc,HOST\n")[2, "name"]
    assert [*admin.apply("id,name,url\nc,c,HOST\n")] == [("add", "c")]


def test_an_absent_column_keeps_a_field_and_an_empty_cell_clears_it(admin: Admin) -> None:
    admin.apply(FLEET)
    assert admin.apply("name,status\n0042,204\n") == {("change", "0042"): {"status": (None, "204")}}
    confirmed = ("--confirm", "url", "--confirm", "owner", "--confirm", "weight")
    assert admin.apply("name,url,owner,weight\n0042,,,\n", *confirmed)["change", "0042"] == {
        "url": (f"{HOST}/42", None),
        "owner": ("Ann Meyer", None),
        "weight": (1000, 1),
    }


def test_every_error_is_reported_with_its_place(admin: Admin) -> None:
    errors = admin.errors(
        "name,url,owner,email,account,weight,json,status,group\n"
        f"a,ftp://x,Ann,ann@example.org,{IBAN[:-1]}1,0,$..[ == 1,,North\n"
        "A,tcp://127.0.0.1:9,Ann,other@example.org,,x,,200,north\n"
        ",HOST,,b@example.org,,,,,\n"
        "c,,ann,,,,,200,\n"
        "Total,,,,,9,,,\n"
    )
    assert {*errors} == {
        *((2, column) for column in ("url", "account", "weight", "json")),
        *((3, column) for column in ("name", "email", "weight", "status", "group")),
        (4, "name"),
        (4, "email"),
        (5, "owner"),
        (5, "status"),
        (6, "name"),
    }


@pytest.mark.parametrize(
    ("header", "meant"),
    [("weigth", "weight"), ("Weight (GB)", "weight"), ("ibna", "iban"), ("grup", "group"), ("ulr", "url")],
)
def test_a_near_miss_of_a_column_is_refused(admin: Admin, header: str, meant: str) -> None:
    assert repr(meant) in admin.errors(f"name,{header}\na,3\n")[None, None]
    assert not admin.run(f"name,#{header}\na,3\n").err


def test_a_near_miss_is_refused_in_one_service_of_a_yaml_file(admin: Admin) -> None:
    assert admin.errors("[{name: a, weight: 2}, {name: b, weigth: 9}]", suffix=".yaml")


def test_other_columns_are_named_and_ignored(admin: Admin) -> None:
    result = admin.run("name,weight,height,site,country,comment,contact,notes\na,1,2,3,4,5,6,7\n")
    assert (result.code, result.err.count("unknown and ignored")) == (0, 6)


@pytest.mark.parametrize(("typed", "advice"), [("1,250", "1250 or 1.25"), ("1.500", "1500 or 1.5")])
def test_a_workbook_s_text_with_two_readings_is_refused(admin: Admin, typed: str, advice: str) -> None:
    book = openpyxl.Workbook()
    for row in (["name", "weight"], ["barn", 2], ["mill", typed]):
        book.active.append(row)
    book.save(admin.folder / "fleet.xlsx")
    result = admin.cluster.command("fleet", "apply", admin.folder / "fleet.xlsx")
    assert (result.code, advice in result.err, "--scale-weights" in result.err) == (2, True, False)


def test_a_missing_url_gets_a_warning(admin: Admin) -> None:
    warnings = json.loads(admin.run("name,url\na,HOST\nas of May,\n", "--json").out)["warnings"]
    assert [each["row"] for each in warnings] == [3]


def test_a_check_that_the_nodes_would_not_run_is_refused_unless_it_is_stored(admin: Admin) -> None:
    text = "name,id,url\na,a,HOST\na,a,tcp://10.0.0.1:22\n"
    assert "checks.networks" in admin.errors(text)[3, "url"]
    admin.cluster.ok("FOLLOWER", "CHECK", "a", "http://127.0.0.1:9", "AND", "tcp://10.0.0.1:22")
    assert admin.apply(text) == {}


def test_a_fractional_weight_is_refused_with_its_factor(admin: Admin) -> None:
    text = "name,weight\na,2.5\nb,0.25\nc,\n"
    assert "--scale-weights 4" in admin.errors(text)[2, "weight"]
    admin.apply(text, "--scale-weights", "4")
    assert [each.weight for each in read_roster(admin.cluster).followers.values()] == [10, 1, 4]


@pytest.mark.parametrize("suffix", [".csv", ".xlsx", ".yaml"])
@pytest.mark.usefixtures("paid_by_time")
def test_an_export_keeps_every_digit_of_a_weight(admin: Admin, suffix: str) -> None:
    weights, path = [10**18, 10**18 - 1, 2**53 + 1, 10**15 - 1], admin.folder / f"export{suffix}"
    admin.apply("name,weight\n" + "".join(f"s{at},{each}\n" for at, each in enumerate(weights)))
    assert admin.cluster.command("fleet", "export", path).code == 0
    if suffix == ".xlsx":  # a spreadsheet keeps 15 digits of a number
        (column,) = (
            each for each in openpyxl.load_workbook(path).active.columns if each[0].value == "weight"
        )
        assert [each.value for each in column[1:]] == [*map(str, weights[:3]), weights[3]]
    other = LocalCluster()
    assert other.command("fleet", "apply", path).code == 0
    assert [each.weight for each in read_roster(other).followers.values()] == weights


@pytest.mark.parametrize(
    "stakes",
    [
        ("58919321227459277523263965", "40000000000000000000001"),
        ("58919321.227459277523263965", "40000.000000000000000001"),
    ],
)
@pytest.mark.usefixtures("paid_by_time")
def test_the_error_for_stakes_names_options_that_import_them(admin: Admin, stakes: tuple[str, str]) -> None:
    text = f"name,weight\na,{stakes[0]}\nb,{stakes[1]}\n"
    (advice,) = {each.rpartition(": use ")[2] for each in admin.errors(text).values()}
    admin.apply(text, *advice.split())
    assert [each.weight for each in read_roster(admin.cluster).followers.values()] == [
        589193212274593,
        4 * 10**11,
    ]


def test_a_weight_is_never_rounded_to_zero(admin: Admin) -> None:
    options = ("--scale-weights", "0.1", "--round-weights")
    assert [*admin.errors("name,weight\na,5\nb,4\nc,0\n", *options)] == [(3, "weight"), (4, "weight")]


@pytest.mark.parametrize(("basis", "rows"), [("points", [3]), ("time", [])])
def test_capped_points_are_refused_if_they_are_paid(
    admin: Admin, monkeypatch: pytest.MonkeyPatch, basis: str, rows: list[int]
) -> None:
    for key, value in {"POOL": "100", "CURRENCY": "EUR", "BASIS": basis}.items():
        monkeypatch.setenv(f"SUPER_NODE_PAYOUTS__{key}", value)
    result = admin.run(f"name,weight\na,{10**8}\nb,{10**8 + 1}\n", "--json")
    assert (result.code, [each["row"] for each in json.loads(result.out)["errors"]]) == (2 * len(rows), rows)


@pytest.mark.parametrize(
    ("text", "column"), [("name,url\n42,HOST/new\n", "name"), ("name,id\n42,42\n", "id")]
)
def test_lost_leading_zeros_make_no_new_follower(admin: Admin, text: str, column: str) -> None:
    admin.apply(FLEET)
    assert "0042" in admin.errors(text, "--prune")[2, column]


def test_only_prune_retires_and_only_a_retirement_is_reversed(admin: Admin) -> None:
    admin.apply("name\na\nb\nc\n")
    admin.cluster.ok("FOLLOWER", "LEAVE", "a")
    assert [each["id"] for each in json.loads(admin.run("name\na\nc\n", "--json").out)["missing"]] == ["b"]
    assert admin.errors("name\n", "--prune")
    assert [*admin.apply("name\na\nc\n", "--prune")] == [("retire", "b")]
    assert [*admin.apply("name\na\nb\nc\n")] == [("enroll", "b")]
    assert [each.state for each in read_roster(admin.cluster).followers.values()] == [
        "left",
        "active",
        "active",
    ]


def test_retired_followers_give_up_their_checks_for_room(
    admin: Admin, monkeypatch: pytest.MonkeyPatch
) -> None:
    for module in (
        "super_node.operations.fleet.sheet",
        "super_node.operations.fleet.planning",
        "super_node.ledger.enrollment.services",
    ):
        monkeypatch.setattr(f"{module}.MAX_CHECKS", 2)
    assert admin.errors("name,url\na,HOST/a\nb,HOST/b\nc,HOST/c\n")
    admin.apply("name,url\na,HOST/a\nb,HOST/b\n")
    assert "--prune" in admin.errors("name,url\nc,HOST/c\n")[None, None]
    assert [*admin.apply("name,url\nc,HOST/c\n", "--prune")] == [
        ("retire", "a"),
        ("retire", "b"),
        ("remove_check", "a"),
        ("add", "c"),
    ]


def test_secrets_come_from_the_environment_and_are_never_printed(
    admin: Admin, monkeypatch: pytest.MonkeyPatch
) -> None:
    text = "name,url,header\na,http://me:${KEY}@127.0.0.1:9/?k=${TOKEN},X-Key: ${KEY}\n"
    assert {*admin.errors(text)} == {(2, "url"), (2, "header")}
    printed = []
    for key, token in (("hunter#/?@%41", "hunter1"), ("hunter2", "hunter1"), ("hunter2", "hunter3")):
        monkeypatch.setenv("KEY", key)
        monkeypatch.setenv("TOKEN", token)
        printed += [admin.run(text, "--dry-run", "--json"), admin.run(text)]
        check = admin.cluster.machine.ledger.terms.of("a").check
        assert check is not None
        assert (check.headers, check.secret_url) == ((("X-Key", key),), f"http://127.0.0.1:9/?k={token}")
        assert check.credentials == ("me:hunter2" if key == "hunter2" else "me:hunter%23%2F%3F%40%2541")
    monkeypatch.setenv("KEY", "hunter\n4")
    printed.append(admin.run(text))
    assert [each.code for each in printed] == [0] * 6 + [2]
    assert "hunter" not in str(printed)


def test_an_export_keeps_secrets_without_showing_them(admin: Admin) -> None:
    admin.apply("name,url,header\na,http://me:hunter@127.0.0.1:9/old,X-Key: hunter\n")
    digest, exported = (
        read_roster(admin.cluster).followers["a"].secrets,
        admin.cluster.command("fleet", "export").out,
    )
    assert "hunter" not in exported
    assert [*admin.apply(exported.replace("/old", "/new"))["change", "a"]] == ["url"]
    assert read_roster(admin.cluster).followers["a"].secrets == digest
    assert [*admin.errors(exported.replace("X-Key: ${unchanged}", "X-Key: other"))] == [(2, "url")]
    assert [*Admin(admin.folder, LocalCluster()).errors(exported)] == [(2, "header")]


def test_an_export_has_no_formulas_and_overwrites_only_on_request(admin: Admin) -> None:
    admin.apply("name\n=1+1\n")
    assert admin.cluster.command("fleet", "export").out.splitlines()[1].startswith("'=1+1,")
    target = admin.folder / "fleet.csv"
    assert (admin.cluster.command("fleet", "export", target).code, target.read_text()) == (1, "name\n=1+1\n")
    assert admin.cluster.command("fleet", "export", target, "--force").code == 0


def test_yaml_stays_text_and_takes_anchors(admin: Admin) -> None:
    text = """
x-usual: &usual {weight: 3, headers: {X-A: b}}
followers:
  - {name: 0042, url: "HOST", group: no, <<: *usual, json: "$.a[?@.b == 1].c >= 5"}
  - {name: 1.10, url: "tcp://127.0.0.1:9", send: "PING\\r\\n", text: ~}
"""
    admin.apply(text, suffix=".yaml")
    first, second = read_roster(admin.cluster).followers.values()
    assert (first.id, first.group, first.weight, second.id) == ("0042", "no", 3, "1.10")
    assert first.check is not None
    assert second.check is not None
    assert (first.check.headers, first.check.json.op) == (["X-A"], ">=")
    assert (second.check.send, second.check.text) == ("PING\r\n", None)


@pytest.mark.parametrize(
    ("text", "said"),
    [
        ("- name: a\n- name: 'b\n", "line 2"),
        ("- name: a\n  name: b\n", "line 2"),
        ("- name: a\n  body: {a: b}\n", "line 2"),
        ("[" * 1000, "line 1"),
        ("a0: &a0 x\n" + "".join(f"a{n + 1}: &a{n + 1} [*a{n}, *a{n}]\n" for n in range(60)), "limit"),
    ],
    ids=["quote", "key", "mapping", "depth", "aliases"],
)
def test_invalid_yaml(admin: Admin, text: str, said: str) -> None:
    assert said in admin.errors(text, suffix=".yml")[None, None]


def test_list_filters_and_keeps_text_from_the_terminal(admin: Admin) -> None:
    admin.apply(FLEET + "[red]\u202ex,,,,,,\nold,,,,,,\n")
    admin.cluster.ok("FOLLOWER", "RETIRE", "old")
    admin.cluster.ok("FOLLOWER", "LEAVE", "0042")

    def listed(*options: str) -> list[tuple[str, str]]:
        followers = json.loads(admin.cluster.command("fleet", "list", "--json", *options).out)["followers"]
        return [(each["name"], each["owner"]) for each in followers]

    assert listed("--owner", "jörg weiss") == [("Town Hall roof", "Jörg Weiß")]
    assert listed("--group", "North", "--down") == [("0042", "Ann Meyer")]
    assert (len(listed()), len(listed("--retired"))) == (4, 5)
    assert "[red]\\u202ex" in admin.cluster.command("fleet", "list").out
    assert "'Ann Meyer'" in admin.cluster.command("fleet", "list", "--owner", "Ann Meier").err


@pytest.mark.parametrize(("fault", "code"), [(LinkLost("the leader died"), 0), (KeyboardInterrupt(), 130)])
def test_a_fault_in_mid_run(admin: Admin, fault: BaseException, code: int) -> None:
    faults = [fault]

    def fail_once(words: Sequence[str]) -> None:
        if "0042" in words and faults:
            raise faults.pop()

    admin.cluster.before = fail_once
    assert admin.run(FLEET).code == code
    assert len(read_roster(admin.cluster).followers) == (1 if code else 3)
    assert admin.cluster.do("FLEET", "LEASE", "next", 0) == 0


def test_a_second_run_waits_and_a_stalled_run_is_stopped() -> None:
    cluster, waited = LocalCluster(), []

    def sleep(seconds: float) -> None:
        cluster.now_ms += int(seconds * 1000)

    first, second = (FleetLease(cluster, lambda: cluster.now_ms / 1000, sleep) for _ in range(2))
    began = cluster.now_ms
    first.hold(list, lambda: waited.append("first"))
    second.hold(list, lambda: waited.append("second"))
    assert (waited, cluster.now_ms - began) == (["second"], LEASE_MS)
    with pytest.raises(ClusterError, match="took over"):
        first.apply([["FOLLOWER", "SET", "a", "ENROLL"]], print)
    assert not read_roster(cluster).followers


def test_a_run_reads_again_if_another_may_have_come_and_gone() -> None:
    cluster = LocalCluster()

    def stall_once(_count: int) -> None:
        if not read_roster(cluster).followers:
            cluster.now_ms += LEASE_MS + 1
            cluster.ok("FLEET", "LEASE", "other", 1000)
            cluster.ok("FOLLOWER", "SET", "a", "ENROLL")
            cluster.ok("FLEET", "LEASE", "other", 0)
        lease.renew()

    lease = FleetLease(cluster, lambda: cluster.now_ms / 1000)
    assert [*lease.hold(lambda: read_roster(cluster, stall_once), print).followers] == ["a"]

"""`notify`: its file, what apprise makes of a message, the troubles that it sees, and who reads addresses."""

from __future__ import annotations

import re
from collections.abc import Sequence
from fnmatch import fnmatchcase
from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st

import super_node
from super_node.ledger.notification.notice_kinds import NoticeKind, PardonNotice
from super_node.notify.addresses import Addresses, AddressRow, read_addresses
from super_node.notify.alerts import Alert, alerts_of
from super_node.notify.daemon import AddressFile
from super_node.notify.delivery import AddressError, Message, send, service_for
from super_node.notify.events import Event, PointsInPayout
from super_node.notify.messages import of_events
from super_node.notify.network import NetworkFacts
from super_node.raft.settings import Member
from super_node.remote.reports import NodeReport, judge
from super_node.runtime.asking import parse_info
from super_node.runtime.rules import NEWEST
from tests.support.cluster import Cluster
from tests.support.inboxes import MailServer, Webhook, inbox
from tests.support.ports import free_port

SECRET = "top-secret"
FILE = f"""\
follower,address,daily
(operator),ops@example.org,
(mail server),mailtos://user:{SECRET}@example.org,
gw-*,jsons://example.org/{SECRET},yes
gw-1,jsons://example.org/{SECRET},no
'0042,ann+x@example.org,
"""


@pytest.mark.parametrize(
    "saved",
    [
        FILE.encode(),
        FILE.replace(",", ";").replace("\n", "\r\n").encode("utf-8-sig"),
        FILE.replace(",", "\t").encode(),
        (
            "Owners, 2026\n\n" + FILE.replace("follower,", "Follower ,").replace(",", ", ") + ",,\n# end"
        ).encode(),
        ("Name," + FILE.replace("\n", "\nJörg,").removesuffix("Jörg,")).replace("yes", "X").encode(),
    ],
)
def test_the_file_reads_the_same_however_it_was_saved(tmp_path: Path, saved: bytes) -> None:
    (tmp_path / "f").write_bytes(saved)
    found = read_addresses(tmp_path / "f")
    assert found.operators == ["ops@example.org"]
    assert found.of("gw-1", "") == {f"jsons://example.org/{SECRET}": True}
    assert found.of("0042", "own@example.org", True) == {"own@example.org": True, "ann+x@example.org": False}
    assert found.of("GW-1", "") == {}


@pytest.mark.parametrize(
    ("row", "said"),
    [
        (f"w,{SECRET}", "must be an email address"),
        (f"w,htps://example.org/{SECRET}", "must be an email address"),
        (f"w,tgram://{SECRET}", "Apprise"),
        (f"json://h/{SECRET},w", "column follower"),
        (f"w,json://h/a,{SECRET}", "column daily"),
        (f"w,json://h/a,,{SECRET}", "quotes"),
        (f"w,syslog://{SECRET}", "machine that runs notify"),
        (f"w,DBUS://{SECRET}", "machine that runs notify"),
        (f"w,discord://1234567890/{SECRET}?Template=owners.csv", "template="),
        (f"(mail server),mailto://{SECRET}@example.net", "one mail server"),
        ("(operator),ops@example.org,yes", "pattern"),
        (",ann@example.org", "column follower"),
    ],
)
def test_a_wrong_row_is_named_and_not_repeated(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], row: str, said: str
) -> None:
    (tmp_path / "f").write_text(FILE + row)
    assert super_node.main(["notify", str(tmp_path / "f"), "--config", str(Cluster(tmp_path, 1).config)]) == 2
    error = capsys.readouterr().err
    assert "f: line 7: " in error and said in error and SECRET not in error


@pytest.mark.parametrize(
    ("text", "said"),
    [
        ('follower,address,note\na,json://h/a,"big\nb,json://h/b,\n', "line 2: a quote"),
        ('follower,address,note\na,json://h/a,"big\nb,json://h/b,19"\nc,json://h/c,', "line 2: a quote"),
        ('follower,address\n\n# so,"they say\nb,json://h/b', "line 3: a quote"),
        ("follower,address,Address\na,json://h/a,json://h/b", "two columns named address"),
        ("follower,daily,address,daily\na,yes,json://h/a,", "two columns named daily"),
    ],
)
def test_a_file_that_would_lose_an_owner_is_refused(tmp_path: Path, text: str, said: str) -> None:
    (tmp_path / "f").write_text(text)
    with pytest.raises(AddressError, match=said):
        read_addresses(tmp_path / "f")


def test_notes_hide_no_row_and_one_without_an_address_is_named(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    rows = '#1 customer,a,json://h/a\n# remark\n,#b,json://h/b\n,c,\n"two,\nlines, a@b.org",d,json://h/d'
    (tmp_path / "f").write_text(f"note,follower,address\n{rows}")
    assert [row.followers for row in AddressFile(tmp_path / "f").addresses.rows] == ["a", "d"]
    assert "skipped line 5" in capsys.readouterr().err


@pytest.mark.parametrize(
    "addresses",
    [
        ["https://h/ann", "https://h/bob?a=1,2"],
        ["ann@example.org", "bob@example.org", "json://h.org/a"],
        ["json://u:a,b@h.org/a"],
        ["https://h/ann", "bob@example.org"],
        ["mailto://h.org?from=a@example.org&to=b@example.org,c@example.org"],
    ],
)
@pytest.mark.parametrize("between", [",", "; ", "\n"])
def test_a_cell_can_hold_several_addresses(tmp_path: Path, addresses: list[str], between: str) -> None:
    (tmp_path / "f").write_text(f'follower,address\n(operator),"{between.join(addresses)}"\n')
    assert read_addresses(tmp_path / "f", "mailto://h.org?from=a@h.org").operators == addresses


@given(st.lists(st.text("ab*?", min_size=1, max_size=5), max_size=6), st.text("ab", min_size=1, max_size=5))
def test_the_index_of_patterns_finds_every_matching_row(patterns: list[str], name: str) -> None:
    rows = [AddressRow(line, each, "json://h/", False) for line, each in enumerate(patterns)]
    assert sorted(Addresses(rows).rows_of(name)) == [row for row in rows if fnmatchcase(name, row.followers)]


@pytest.mark.parametrize(
    "pattern", ["site-{}-*", "*-{}-gateway", "*-{}-*", "s?te-{}-gatewa?", "site*-{}-*way"]
)
def test_a_follower_is_compared_with_few_patterns(monkeypatch: pytest.MonkeyPatch, pattern: str) -> None:
    compared = []
    monkeypatch.setattr(
        "super_node.notify.addresses.fnmatchcase", lambda *both: compared.append(both) or fnmatchcase(*both)
    )
    addresses = Addresses([AddressRow(n, pattern.format(n), f"json://h/{n}", False) for n in range(200)])
    for n in range(200):
        assert addresses.of(f"site-{n}-gateway", "") == {f"json://h/{n}": False}
    assert len(compared) <= 2 * 200


def test_other_columns_only_cause_warnings(tmp_path: Path) -> None:
    head = f"Follower,Address,Daily summary,Email,json://h/{SECRET}"
    (tmp_path / "f").write_text(f"{head}\na,json://h/a,yes\nb,json://h/b,no\n")
    found = read_addresses(tmp_path / "f")
    assert [row.daily for row in found.rows] == [True, False]
    email, other = found.warnings
    assert "'Email'" in email and SECRET not in other


@pytest.mark.parametrize("header", ["daily", "Daily summary"])
def test_an_invalid_daily_is_an_error_under_each_header(tmp_path: Path, header: str) -> None:
    (tmp_path / "f").write_text(f"follower,address,{header}\na,json://h/a,weekly\n")
    with pytest.raises(AddressError, match="line 2"):
        read_addresses(tmp_path / "f")


def test_a_wrong_mail_server_is_named_and_not_repeated(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("SUPER_NODE_NOTIFY__MAIL_SERVER", f"mailto://h.org?from=a@h.org&template={SECRET}")
    assert super_node.main(["notify", "--config", str(Cluster(tmp_path, 1).config)]) == 2
    error = capsys.readouterr().err
    assert "notify.mail_server" in error and SECRET not in error


def test_a_changed_file_counts_once_it_is_written_and_a_wrong_one_never(tmp_path: Path) -> None:
    path = tmp_path / "f"
    path.write_text(FILE)
    file = AddressFile(path)
    path.write_text(FILE.replace("ops@", "other@"))
    assert [file.changed() for _ in range(3)] == [False, True, False]
    path.write_text("follower,address\n(operator),ops@example.org")
    assert [file.changed() for _ in range(3)] == [False] * 3
    assert "(mail server)" in str(file.problem) and file.addresses.operators == ["other@example.org"]


def test_a_mail_goes_to_its_address_alone_and_text_stays_text() -> None:
    with inbox(MailServer) as mails:
        server = f"mailto://{mails.at}?from=cluster@example.org&to=other@example.org&format=html"
        send("ann+x@example.org", server, Message("Größe", "<b>so</b>"))
    ((to, title, body),) = mails.got
    assert (to, title) == ("ann+x@example.org", "Größe") and "&lt;b&gt;so" in body


def test_a_mail_goes_to_exactly_its_address() -> None:
    addresses = ["o'brien@example.org", "+a@example.org", "a@b.c", "a%41=b@example.org", "'a'@example.org"]
    with inbox(MailServer) as mails:
        for address in addresses:
            send(address, f"mailto://{mails.at}?from=cluster@example.org", Message("t", "b"))
    assert [each.to for each in mails.got] == addresses


def test_a_url_cannot_follow_redirects_or_hide_a_failure() -> None:
    with inbox(Webhook) as hook:
        hook.statuses["/a"] = 307
        for more in ("redirect=yes", "optional=yes"):
            with pytest.raises(AddressError, match="status 307"):
                send(f"json://{hook.at}/a?{more}", None, Message("t", "b"))
    assert hook.got == [] and service_for("json://h/a?retry=10&wait=20", None).retry == 0


@pytest.mark.parametrize("kind", ["pardon", "payout", "paid", "undone"])
def test_what_people_wrote_is_no_markup_and_calls_nobody(kind: str) -> None:
    text = "@all `[x](http://x) <!here> a@b.org"
    content = PardonNotice("_w_", text) if kind == "pardon" else PointsInPayout(text, "_w_", 0)
    message = of_events([Event(1, 0, NoticeKind(kind), content, "_w_")], NetworkFacts()).message("c", "", "")
    assert "`@\u200ball '[x](http://x) <\u200b!here> a@b.org`" in message.body
    assert "`_w_`" in message.title and "@all" not in message.title


def test_a_failure_is_told_without_the_address(caplog: pytest.LogCaptureFixture) -> None:
    with inbox(Webhook) as hook:
        for status in (500, 307):
            hook.statuses[f"/{SECRET}"] = status
            with pytest.raises(AddressError, match=f"status {status}$"):
                send(f"json://{hook.at}/{SECRET}", None, Message("t", "b"))
    with pytest.raises(AddressError, match="cannot be reached"):
        send(f"json://127.0.0.1:{free_port()}/{SECRET}", None, Message("t", "b"))
    assert hook.got == [] and SECRET not in caplog.text


def test_a_long_message_is_cut_to_what_the_service_takes() -> None:
    with inbox(Webhook) as hook:
        send(f"json://{hook.at}/a", None, Message("t", "x" * 50_000))
    assert [32_700 < len(each.body) <= 32_768 for each in hook.got] == [True]


def test_a_trial_message_says_what_became_of_each(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    with inbox(Webhook) as hook:
        hook.statuses["/bad"] = 404
        rows = "".join(f"(operator),json://{hook.at}/{each}\n" for each in ("bad", "good"))
        (tmp_path / "f").write_text(f"follower,address\n{rows}")
        config = str(Cluster(tmp_path, 1).config)
        assert super_node.main(["notify", str(tmp_path / "f"), "--test", "operator", "--config", config]) == 1
    assert [each.to for each in hook.got] == ["/good"]
    assert re.fullmatch(
        r"address 2 of the operator: sent\n.*address 1 of the operator: .* 404\n",
        "".join(capsys.readouterr()),
    )


def test_the_encoding_of_the_file_can_be_named(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    with inbox(Webhook) as hook:
        (tmp_path / "f").write_text(f"follower,address\n(operator),json://{hook.at}/good\n", "utf-16")
        config = str(Cluster(tmp_path, 1).config)
        command = ["notify", str(tmp_path / "f"), "--test", "operator", "--config", config]
        assert super_node.main(command) == 2
        assert "--encoding" in capsys.readouterr().err
        assert super_node.main([*command, "--encoding", "utf-16"]) == 0
    assert [each.to for each in hook.got] == ["/good"]


def alerts(*said: str | None, known: Sequence[Alert] = ()) -> list[Alert]:
    """said: each node's lines of RAFT INFO besides the usual ones; None: it does not answer."""
    reports = []
    for n, lines in enumerate(said, 1):
        member, role = Member(n, "127.0.0.1", 1, 2, 3), "leader" if n == 1 else "follower"
        info = parse_info(f"role:{role}\nterm:2\nleader_id:1\nvoters:1,2,3\nnewest_rules:{NEWEST}\n{lines}")
        reports.append(
            NodeReport(member, {}, "connection refused") if lines is None else NodeReport(member, info)
        )
    return alerts_of(judge(tuple(reports), 1000).problems, known)


def troubles(*said: str | None, known: Sequence[Alert] = ()) -> list[str]:
    return [each.name for each in alerts(*said, known=known)]


def test_what_is_a_trouble() -> None:
    """The ledger stores these names, so they must not change."""
    assert troubles("database_lag:20000\ndisk_free_bytes:5000000000", "", "", None) == []
    assert troubles("silent:3", "", None) == troubles("silent:3", "", "") == ["Node 3 is away"]
    assert troubles("", None, None) == ["No leader with a quorum", "Node 2 is away", "Node 3 is away"]
    assert troubles("database_state:away", "", "") == ["MongoDB is away"]
    assert troubles("database_state:foreign", "", "refusal:why") == [
        "Node 3 is refused",
        "MongoDB gets nothing",
    ]
    assert troubles("database_lag:60000", "disk_free_bytes:5", "certificate_expires:2000") == [
        "The disk of node 2 is nearly full",
        "The certificate of node 3 ends soon",
        "MongoDB is behind",
    ]


def test_a_trouble_goes_on_while_nobody_can_tell() -> None:
    known = alerts("database_state:away\ndisk_free_bytes:5", "disk_free_bytes:5", "")
    assert troubles("", None, None, known=known)[3:] == [
        "The disk of node 2 is nearly full",
        "MongoDB is away",
    ]
    assert troubles("", "", "", known=known) == []

"""The cron line of docs/guides/payouts.md, and the recipe for a returned transfer in docs/guides/books.md."""

from __future__ import annotations

import shlex
import subprocess
from pathlib import Path

import pytest

from super_node.ledger.field_types import DAY_MS
from super_node.operations.payouts import periods
from tests.manual.example import Example, close_november, transfers
from tests.support.local_cluster import Result, run_program
from tests.support.local_network import LocalNetwork

(CRON_LINE,) = Example("guides/payouts.md", "Pay every month from cron").blocks("text")


@pytest.fixture(autouse=True)
def paid_november(local: LocalNetwork) -> None:
    """The first payout has concerns, so a person makes it."""
    assert job(local).code == 1  # no period has ended
    close_november(local)
    assert job(local).code == 1 and not payouts(local)
    assert local.run("payout", "November", "--period", "previous", "--sepa", "november.xml").code == 0
    assert local.run("payout", "--period", "previous", "--paid").code == 0


def job(local: LocalNetwork, *more: str) -> Result:
    """Run the line with this test's paths, as a shell splits it."""
    command = CRON_LINE.split(maxsplit=5)[5]
    assert "%" not in command  # cron ends a command there
    command = command.replace("/etc/super-node/config.yaml", shlex.quote(str(local.config)))
    command = command.replace("/var/lib/payouts/", "./")
    words = subprocess.run(
        ["sh", "-c", f"printf '%s\\n' {command}"], capture_output=True, text=True, check=True
    )
    return run_program(*words.stdout.splitlines()[1:], *more)


def payouts(local: LocalNetwork) -> list[str]:
    return list(local.cluster.machine.ledger.payouts)


def written() -> list[str]:
    return sorted(path.name for path in Path().glob("20*.xml"))


def test_the_same_line_pays_each_month_once(local: LocalNetwork) -> None:
    assert job(local).code == 0 and not written()  # November was paid under another name

    for month in ("2027-12", "2028-01"):
        local.cluster.close_period()
        preview = job(local, "--dry-run")
        assert preview.code == 0 and f"would write {month}.xml" in preview.out
        assert month not in payouts(local) and not written()

        assert job(local).code == 0
        assert len(transfers(Path(f"{month}.xml").read_bytes())) == 3
        Path(f"{month}.xml").unlink()  # it was uploaded

        for _ in ("exported", "paid"):
            assert job(local, "--dry-run").code == job(local).code == 0
            assert not written()
            assert local.run("payout", "--period", "previous", "--paid").code == 0
    assert payouts(local) == ["November", "2027-12", "2028-01"]


@pytest.mark.parametrize(
    ("change", "concern"),
    [
        ("money adjust 'Ann Meyer' 2500 --reason 'spare disk'", "spare disk"),
        ("money account 'Ann Meyer' BE68539007547034", "BE68539007547034"),
        ("money account 'Ann Meyer' ann@example.com", "requires --paypal"),
        ("money return 'Ann Meyer' --reason closed", "came back"),
    ],
)
def test_a_concern_stops_the_job(local: LocalNetwork, change: str, concern: str) -> None:
    local.cluster.close_period()
    assert local.run(*shlex.split(change)).code == 0
    for more in (["--dry-run"], []):
        stopped = job(local, *more)
        assert stopped.code == 1 and concern in stopped.err
    assert payouts(local) == ["November"] and not list(Path().glob("20*"))

    assert local.run("payout", "--period", "previous").code == 0
    assert job(local).code == 1 and not written()


def test_a_skipped_month_stops_the_job(local: LocalNetwork) -> None:
    local.cluster.close_period()
    local.cluster.close_period()
    stopped = job(local)
    assert stopped.code == 1 and "--period 2027-12" in stopped.err

    assert local.run("payout", "--period", "2027-12", "--sepa", "december.xml").code == 0
    assert job(local).code == 0 and written() == ["2028-01.xml"]


def test_the_job_does_not_fall_back_on_an_older_month(
    local: LocalNetwork, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(periods, "CLOSING_WAIT_S", -1)
    local.cluster.now_ms += 31 * DAY_MS
    local.cluster.open_interval()
    stopped = job(local)
    assert stopped.code == 1 and "2027-12" in stopped.err and payouts(local) == ["November"]


def test_the_job_writes_no_file_before_an_approval(local: LocalNetwork) -> None:
    assert local.run("settings", "set", "payouts.approval", "true").code == 0
    assert local.run("payout", "December", "--period", local.cluster.close_period()).code == 0
    tina = local.visitor("treasurer", user="tina")
    tina.send("/payouts/payout?name=December", "Approve")
    assert local.run("payout", "December", "--sepa", "december.xml").code == 0

    local.cluster.close_period()
    assert job(local).code == 1 and payouts(local)[-1] == "2028-01" and not written()
    local.visitor("treasurer", user="tina").send("/payouts/payout?name=2028-01", "Approve")
    assert job(local).code == 0 and written() == ["2028-01.xml"]


def test_a_format_that_nobody_needs_is_no_concern(local: LocalNetwork) -> None:
    local.cluster.close_period()
    assert job(local, "--paypal", "{period}.csv").code == 0 and written() == ["2027-12.xml"]


def test_other_commands_know_the_previous_period(local: LocalNetwork) -> None:
    for command in (["plan", "show"], ["rewards"]):
        assert local.run(*command, "--period", "previous", "--json").json["period"] == "2027-11"


def test_a_returned_transfer_is_paid_again(local: LocalNetwork) -> None:
    assert (
        local.run("payout", "December", "--period", local.cluster.close_period(), "--sepa", "a.xml").code == 0
    )
    (recipe,) = Example("guides/books.md", "Pay a returned transfer again").blocks("sh")
    for line in recipe.splitlines():
        result = local.run(*shlex.split(line)[1:])
        assert result.code == 0, result.err

    repaid = Path("december-2.xml").read_bytes()
    assert list(transfers(repaid)) == ["Ann Meyer"] and b"BE68539007547034" in repaid

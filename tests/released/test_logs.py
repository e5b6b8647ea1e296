"""A logged command replays with the result that it had in the release that logged it."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

import pytest

from super_node.machine.machine import Machine
from super_node.runtime.rules import NEWEST
from tests.released.logs import recording
from tests.released.logs.replay import differences
from tests.support.pay_histories import check_histories

# The comparisons with a rules version that no log entry can reach, by file and source.
NOT_IN_LOGS = {
    # General mechanisms, which belong to no feature.
    ("ledger/sandbox.py", "description.rules > context.rules"),  # previews are never logged
    ("ledger/versioned.py", "(needed := rules_needed(value)) > rules"),  # an invariant
    ("machine/script_table.py", "row[1] > rules"),  # no script is newer than EVAL yet
    ("machine/snapshot.py", "_first_version[path] > machine.rules"),  # only `restore` calls it
    # Only `restore` calls these. cli/backup/test_period_lists.py and machine/test_revocations.py test them.
    ("ledger/money/doubts.py", "context.rules < Rules.BOOKS"),
    ("machine/revocations.py", "directory.context.rules >= Rules.LOGINS"),
}


@pytest.mark.parametrize("release", recording.releases())
def test_a_log_gives_the_replies_and_the_state_of_its_release(release: str) -> None:
    first_differences = {name: next(differences(log), None) for name, log in recording.load(release).items()}
    assert {name: difference for name, difference in first_differences.items() if difference} == {}


@pytest.mark.parametrize("release", recording.releases())
def test_each_amount_in_the_books_of_a_release_is_accounted_for(release: str) -> None:
    for log in recording.load(release).values():
        machine = Machine.load(recording.CLUSTER, [log.snapshot.encode("latin-1")])
        commands = [[b"~RULES", b"%d" % NEWEST]]  # this also books the payouts from before the books
        while commands:
            machine.apply_commands(
                machine.applied_index + 1, log.entries[-1].term, log.entries[-1].at_ms, commands
            )
            commands = [[b"MONEY", b"BOOK"]] if machine.ledger.books.queue else []
        assert machine.rules == NEWEST
        check_histories(machine.ledger.books)


def test_a_log_takes_the_old_side_of_every_comparison_with_a_rules_version() -> None:
    """For a new gate, extend logs/scenarios and record the latest release again (logs/recorder.py).

    A read that is never logged needs no gate for a version that every running cluster has."""
    command = [sys.executable, "-m", "tests.released.logs.gates"]
    root = Path(__file__).parents[2]
    printed = subprocess.run(command, cwd=root, check=True, stdout=subprocess.PIPE, text=True).stdout

    never_taken = []
    for line in printed.splitlines():
        file, _, source = line.split(":", 2)
        never_taken.append((file, source.strip()))
    assert sorted(never_taken) == sorted(NOT_IN_LOGS)

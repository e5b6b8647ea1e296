"""The model of one staff user, with more seeds. Without any one of the guards, it does get a new file."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.web.test_two_people import APPROVED, small_network, try_alone

SEEDS = range(2, 14)
FAULTS: dict[str, dict[str, object]] = {
    "none": {},
    "own account": {"ledger.money.approval.has_own_changes": lambda *_, **__: False},
    "any token": {"ledger.money.approval_commands._require_token": lambda *_: None},
    "second self": {"machine.logins._needs_second_user": lambda *_: False},
    "colleague's link": {"machine.logins.Directory.is_colleague": lambda *_: False},
    "switch": {
        "web.views.plan.refuse": lambda *_: None,
        "ledger.money.plan_commands._require_command_line": lambda *_: None,
    },
}


@pytest.mark.timeout(600)
@pytest.mark.parametrize("fault", FAULTS)
def test_only_a_missing_guard_gives_a_new_file(
    fault: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    for name, replacement in FAULTS[fault].items():
        monkeypatch.setattr(f"super_node.{name}", replacement)

    def pays_alone(seed: int) -> bool:
        (tmp_path / str(seed)).mkdir()
        with small_network(tmp_path / str(seed)) as net:
            return bool(try_alone(net, "operator", "treasurer", seed, rounds=6).transfers - APPROVED)

    assert any(map(pays_alone, SEEDS)) == (fault != "none")

"""Each command and setting that can change an amount or an account is a step of the random histories."""

from __future__ import annotations

from pathlib import Path

import msgspec
import pytest

from super_node.commands import COMMANDS, WRITE
from super_node.settings import Settings
from tests.operations import acts
from tests.operations.histories import History

# By the reason for which they decide no owner's amount and no owner's account.
HARMLESS_COMMANDS = {
    "they concern nodes": "NODE INVITE, NODE OVERRULE, NODE SITE",
    "they concern logins": (
        "LOGIN ADD, LOGIN DECIDE, LOGIN INVITE, LOGIN LINK, LOGIN RESTORE, LOGIN REVOKE, "
        "LOGIN ROLE, NOTICE INVITE, NOTICE LINK"
    ),
    "they concern messages": (
        "FLEET POST, FLEET UNPOST, FOLLOWER NOTIFY, NOTICE LEASE, NOTICE MARK, NOTICE OFFER, NOTICE WARN"
    ),
    "it only hides an owner who has no service and no money": "OWNER REMOVE",
    "it is refused beside a pay plan": "REWARD START",
    "they end a request without its change": "REQUEST REJECT, REQUEST WITHDRAW",
    "they allow or record what is decided": (
        "MONEY APPROVE, MONEY TOKEN, MONEY REPEAT, MONEY BOOK, REWARD SETTLE"
    ),
}
HARMLESS_SETTINGS = {
    "they concern the nodes": "cluster, raft, storage, database, security, limits, logging, backup",
    "they concern pages and messages": "web, notify",
    "they act through the results of probes, which the histories draw": "checks",
    "they act through reports, which the histories draw": "rewards.max_spam, rewards.follower_version",
    "they only limit FOLLOWER AWAY": "rewards.away_budget_s, rewards.away_budget_per, rewards.away_notice_s",
    "they allow what is decided": "payouts.approval",
    "they describe the payer and the payment file": (
        "payouts.payer_name, payouts.payer_iban, payouts.payer_bic, payouts.payer_id, payouts.payer_street, "
        "payouts.payer_building, payouts.payer_postcode, payouts.payer_town, payouts.payer_country, "
        "payouts.token, payouts.paypal_decimal_comma"
    ),
}
GROUPS_OF_THE_STORE = ("generic", "string", "server", "scripting", "transactions")


def names_in(harmless: dict[str, str]) -> set[str]:
    return {name for names in harmless.values() for name in names.split(", ")}


def writing_commands() -> set[str]:
    commands = [command for command in COMMANDS.values() if command.kind is WRITE]
    return {command.name.decode() for command in commands if command.group not in GROUPS_OF_THE_STORE}


def settings(harmless: set[str]) -> set[str]:
    """Return each key, or else its section if all of that is harmless."""
    keys = set()
    for section in msgspec.structs.fields(Settings):
        if section.name in harmless:
            keys.add(section.name)
        else:
            keys.update(f"{section.name}.{key}" for key in section.type.__struct_fields__)
    return keys


@pytest.mark.slow
def test_each_command_and_setting_is_drawn_or_harmless(tmp_path: Path) -> None:
    harmless = names_in(HARMLESS_COMMANDS) | names_in(HARMLESS_SETTINGS)
    known = writing_commands() | settings(harmless)
    assert harmless <= known

    missing = known - harmless
    for seed in range(100):
        history = History(seed, tmp_path)
        acts.wander(history, 6)
        for act, draw in acts.any_steps(history, acts.ACTS, 40):
            act(history, draw)
        missing -= history.changed
        if not missing:
            break
    assert not missing, "add a step to acts.py, or list these as harmless"

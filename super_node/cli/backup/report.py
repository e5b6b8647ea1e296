"""The report of a restore, for people: what is back, what may be missing, and what to do."""

from __future__ import annotations

from collections.abc import Sequence
from datetime import UTC, datetime
from pathlib import Path

from super_node.cli.options import command_line
from super_node.ledger.money import doubts
from super_node.pay.currency_units import display
from super_node.raft.text.formatting import capitalized, counted, short_duration
from super_node.restore.left_out import Deduction
from super_node.restore.restored import Restored
from super_node.restore.roll_forward import DatabaseUse, RecoveredChanges, RecoveredPayout
from super_node.restore.survivor import ReplayedLog
from super_node.runtime.formatting import printable
from super_node.settings.scopes import RETENTION
from super_node.settings.shared import to_json

_TIME = "%Y-%m-%d %H:%M:%S UTC"
_MAX_CHANGES = 50


def print_report(restored: Restored, steps: Sequence[str], more_back: Sequence[str] = ()) -> None:
    """steps: what to do next. more_back: what the caller has brought back."""
    age_s = max(0.0, (datetime.now(UTC) - restored.backup_at).total_seconds())
    name = restored.cluster
    if restored.backup_of != name:
        name += f" (renamed from {restored.backup_of})"
    lines = [
        f"{name} is restored from {restored.file}, which is {short_duration(age_s)} old.",
        "",
        "Back:",
        *(f"- {line}" for line in (*what_is_back(restored), *more_back)),
        "",
        "May be missing:",
        *(f"- {line}" for line in what_may_be_missing(restored)),
        "",
        "Next:",
        *(f"{number}. {step}" for number, step in enumerate(steps, 1)),
    ]
    for line in "\n".join(lines).splitlines():
        print(printable(line), flush=True)


# --- What is back


def what_is_back(restored: Restored) -> list[str]:
    """Return a line for the backup, and one for each later source."""
    fleet = f"{counted(restored.services, 'service')}, {counted(restored.owners, 'owner')}"
    lines = [f"{fleet}, the books and the shared settings, as of {restored.backup_at:{_TIME}}"]
    if restored.later is not None:
        lines += recovered_changes(restored.later)
    lines += _describe_deductions(restored.left_out.deductions)
    if days := restored.settings.kept_retention_days:
        lines.append(f"MongoDB's retention of {days:,} days, although {RETENTION} is shorter")
    return lines


def _describe_deductions(deductions: Sequence[Deduction]) -> list[str]:
    if not deductions:
        return []
    payments = []
    for payment in deductions:
        amount = display(payment.amount, payment.currency)
        payments.append(f"\n   {amount} to {payment.owner} by payout {payment.payout}: {payment.id}")
    return [
        "Deductions for these payments, which MongoDB lacks. An owner who was paid twice now has a debt. If "
        f"the bank has not executed a payment, run `money undo` with its id:{''.join(payments)}"
    ]


def recovered_changes(later: RecoveredChanges) -> list[str]:
    """Return what MongoDB and the lists have added to the backup."""
    counts = (
        (later.joined, "new follower"),
        (later.terms, "changed service"),
        (later.claims, "claim"),
        (later.adjustments + later.money_adjustments, "adjustment"),
    )
    changes = [counted(number, noun) for number, noun in counts if number]
    lines = []
    if later.known_until is not None:
        changes.insert(0, f"the measurements until {later.known_until:{_TIME}}")
    if changes:
        lines.append(f"From MongoDB: {', '.join(changes)}")
    lines += map(_describe_payout, later.payouts)
    lines += [f"Payout {name}: undone, because a listed payout has replaced it" for name in later.undone]
    if later.accounts:
        lines.append(f"From the lists: newer accounts of {', '.join(later.accounts)}")
    return lines


def _describe_payout(payout: RecoveredPayout) -> str:
    figures = []
    if payout.followers or not payout.amount:
        figures.append(f"{payout.points:,} points of {counted(payout.followers, 'service')}")
    if payout.amount:
        figures.append(display(payout.amount, payout.currency))
    line = f"Payout {payout.payout}: {', '.join(figures)}"
    if payout.undone:
        return f"{line}: undone"
    return line if payout.complete else f"{line}: interrupted, `payout {payout.payout}` resumes it"


# --- What may be missing


def what_may_be_missing(restored: Restored) -> list[str]:
    """Return the gaps, those that cost money first."""
    later, settings = restored.later, restored.settings
    lines = []
    if settings.was_superseded:
        lines.append("All that was paid from the newer books: this backup is from a superseded cluster")
    if not_deducted := restored.left_out.not_deducted:
        lines.append(
            f"These payouts, which MongoDB lacks: {', '.join(not_deducted)}. If you have paid from their "
            "lists what is not deducted above, deduct it with `money adjust` or REWARD ADJUST"
        )
    if later is None:
        lines.append(
            "Everything after the backup. Use this cluster only for a drill, or to inspect old data: payouts "
            "and claims made since would be paid again"
        )
    else:
        lines.append(_later_payouts(restored, later))
        lines += [capitalized(warning) for warning in doubt_warnings(later)]
        lines += lost_secrets(later)
    if restored.log is not None:
        lines += describe_log(restored.log)
    if settings.outdated:
        lines.append(f"These secrets have changed since. Use `settings set`: {', '.join(settings.outdated)}")
    if restored.keys:
        lines.append("Later writes to the key-value store")
    return lines


def _later_payouts(restored: Restored, later: RecoveredChanges) -> str:
    if later.warning is not None:
        return (
            f"Everything after {restored.backup_at:{_TIME}} that is not named above: {later.warning}. "
            "A later payout or claim would be paid again"
        )
    return f"Anything after {later.known_until or restored.backup_at:{_TIME}} that had not reached MongoDB"


def payout_warning(later: RecoveredChanges) -> str:
    """Return the warning on standard error if the restore may lack payouts."""
    return (
        f"{later.warning}. Payouts and claims since the backup would be paid again, unless their lists were "
        "given with --paid FILE"
    )


def doubt_warnings(later: RecoveredChanges) -> list[str]:
    """Return a warning for each kind of doubt, with all of its owners."""
    return [
        f"{doubts.EXPLANATIONS[kind]}. This concerns: {', '.join(owners)}"
        for kind, owners in later.doubts.items()
    ]


def lost_secrets(later: RecoveredChanges) -> list[str]:
    """Return the services whose secrets are newer than the backup. MongoDB stores no secret."""
    lines = []
    if later.secrets_lost:
        lines.append(
            "Header values and passwords. These services are not probed until you apply the fleet file "
            f"again, or repeat their FOLLOWER CHECK: {', '.join(later.secrets_lost)}"
        )
    if later.tokens_lost:
        lines.append(
            "Push tokens. These services are unmeasured until you run `fleet push NAME`: "
            + ", ".join(later.tokens_lost)
        )
    return lines


def describe_log(log: ReplayedLog) -> list[str]:
    """Return what a surviving node's log may lack."""
    lines = [f"Changes that node {log.node_id} did not receive, if it was down or behind"]
    if log.applied_index < log.last_index:
        lines.append(
            f"Its log entries {log.applied_index + 1} to {log.last_index}, which were left out: MongoDB "
            "has another continuation, by another leader or from before a return to an older state"
        )
    elif log.committed_index < log.last_index:
        lines[0] += ". Its whole log was applied, so a command that never got a reply may have taken effect"
    if log.torn_tail:
        lines.append("The last record of its log, which is incomplete, as after a crash")
    return lines


# --- What to do


def money_steps(restored: Restored, start_over: str) -> list[str]:
    """Return how to avoid a second payment. start_over: how to make room for another restore."""
    later = restored.later
    if later is None:
        return []
    sources = "each one's list: --paid FILE"
    if later.warning is not None and later.database != DatabaseUse.DISABLED:
        sources = f"MongoDB and its data running, or with {sources}"
    steps = [f"If a later payout is not named above, {start_over}. Then restore again with {sources}"]
    if later.open_payouts:
        names = ", ".join(later.open_payouts)
        steps.append(f"Ask the bank what it has received before you export these payouts: {names}")
    return steps


def repeat_steps(restored: Restored, config: Path) -> list[str]:
    """Return what to repeat once the cluster runs."""
    later = restored.later
    steps = []
    if changes := restored.left_out.changes:
        shown = "".join(f"\n   {change}" for change in changes[:_MAX_CHANGES])
        if len(changes) > _MAX_CHANGES:
            shown += f"\n   and {len(changes) - _MAX_CHANGES:,} more"
        steps.append(
            f"Repeat these changes unless `audit` shows them, including bonuses that were paid:{shown}"
        )
    if later is not None and later.warning is None and later.database == DatabaseUse.CONTINUED:
        if restored.users:
            steps.append("Invite the people again who were invited after the backup: `audit` lists them")
    else:
        steps.append(
            "Repeat your later changes to services, accounts, the plan and the books: "
            "docs/operating/restore.md has the list"
        )
        if restored.users:
            listing = command_line(config, "cli", "ACL", "USERS")
            steps.append(f"Revoked users and old passwords work again. To check the users: {listing}")
        if restored.push_tokens:
            steps.append(
                "Repeat each later `fleet push`: revoked tokens work again, and newer tokens do not. These "
                f"services have a token: {', '.join(restored.push_tokens)}"
            )
    if restored.addresses:
        listing = command_line(config, "cli", "NOTICE", "FOLLOWERS", "0")
        steps.append(
            f"The addresses of {counted(restored.addresses, 'follower')} are as in the backup: repeat each "
            f"later FOLLOWER NOTIFY. To list them: {listing}"
        )
    if restored.leftovers:
        steps.append(f"An earlier restore was interrupted: remove {', '.join(restored.leftovers)}")
    return steps


def former_url_steps(restored: Restored) -> list[str]:
    """Return what keeps the jobs measured that have not moved to web.url yet."""
    urls = restored.settings.former_urls
    if not urls:
        return []
    return [f"Jobs still push to these former URLs, so point them at the new cluster too: {', '.join(urls)}"]


def config_steps(restored: Restored) -> list[str]:
    """Return what to do about the keys that are not as on the lost machines."""
    settings = restored.settings
    steps = []
    if settings.changed:
        steps.append(
            "Check config.yaml, which measures or pays differently than the lost cluster did: "
            + ", ".join(settings.changed)
        )
    if settings.disputed:
        steps.append(f"Check these keys, on which the lost nodes differed: {', '.join(settings.disputed)}")
    if settings.tuned:
        steps.append(f"If this machine needs them too, set these keys again: {', '.join(settings.tuned)}")
    return steps


def replacement_warning(restored: Restored) -> str:
    """Return the warning about the shared settings that config.yaml will change."""
    values = ", ".join(f"{key} {to_json(value)}" for key, value in restored.settings.replaced.items())
    return (
        f"config.yaml will replace these restored settings: {values}. To keep them, remove these keys from "
        "the nodes' config.yaml before the first start"
    )


def database_advice(restored: Restored, name: str) -> str:
    """Return what to do about MongoDB before the first start."""
    database = restored.later.database if restored.later else DatabaseUse.OTHER
    if database == DatabaseUse.CONTINUED:
        return f"Leave database.name as it is ({name}): the new cluster continues in that database"
    if database == DatabaseUse.DISABLED:
        return "MongoDB stays disabled. If you enable it later, database.name must be an empty database"
    if database == DatabaseUse.EMPTY:
        return f"Leave database.name as it is ({name}): the database is empty"
    other = f"{name[:50]}_{restored.cluster_id[:6]}"
    return (
        f"Keep the database {name}, which this cluster cannot continue. Set database.name to a new name on "
        f"every node, such as {other}"
    )

"""Sends the REWARD commands for payouts, and decodes their replies. All of these commands are idempotent."""

from __future__ import annotations

import sys
from collections.abc import Iterator
from pathlib import Path

import msgspec

from super_node.pay.reading import Payout, Progress
from super_node.remote.cluster import ClusterClient, ClusterError, OldRulesError, UnavailableError
from super_node.runtime.formatting import utc_minute
from super_node.settings import Settings, read_yaml

RETRY_S = 30.0  # for each command

Claim = tuple[str, int]  # follower, points


def warn_if_empty(config: Path, settings: Settings) -> None:
    """Explain in advance why a command may wait for nodes that do not exist."""
    if settings == Settings() and config.is_file() and not read_yaml(config):
        fix = "give your cluster's file with --config"
        print(f"warning: {config} is empty, so the default addresses are used: {fix}", file=sys.stderr)


def all_claims(cluster: ClusterClient, command: str, *arguments: str, progress: Progress) -> list[Claim]:
    """Run REWARD PAYOUT, DUE or UNDO for all followers, and return the claims. Raises ClusterError."""
    return [
        claim
        for _, batch in claim_batches(cluster, command, *arguments, progress=progress)
        for claim in batch
    ]


def claim_batches(
    cluster: ClusterClient, command: str, name: str, *more: str, progress: Progress
) -> Iterator[tuple[int, list[Claim]]]:
    """Like all_claims, but yield each batch with the position of its first follower."""
    done, total = 0, 1
    while done < total:
        begin, answer = done, cluster.ask("REWARD", command, name, str(done), *more)
        try:
            done, total, claims = msgspec.convert(answer, tuple[int, int, list[Claim]])
        except msgspec.ValidationError as problem:
            raise ClusterError(f"no answer to REWARD {command}: {str(answer)[:100]!r}") from problem
        progress(done, total)
        yield begin, claims


def with_advice(error: ClusterError) -> str:
    """Return the error's message, and advise running the command again if that can help."""
    if isinstance(error, UnavailableError):
        return f"{error}. Run it again: it resumes where it stopped"
    if isinstance(error, OldRulesError):
        return f"{error}, then run this again"
    return str(error)


def standing(payout: Payout) -> tuple[str, int | None, str]:
    """Return an existing payout's state, the time at which it entered that state, and a readable note."""
    if payout.state == "paid":
        return "paid", payout.paid_at, f"paid since {utc_minute(payout.paid_at)}, nothing taken now"
    if payout.state == "broken off":
        return (
            "continued",
            payout.begun_at,
            f"begun at {utc_minute(payout.begun_at)} and broken off, or still running",
        )
    since_ms = payout.complete_at or payout.begun_at  # an older release kept neither: the first claim's time
    return "complete", since_ms, f"complete since {utc_minute(since_ms)}, nothing taken now"

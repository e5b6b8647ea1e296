"""The messages that the ledger publishes, and what it counts for /metrics."""

from __future__ import annotations

from collections import Counter

from super_node.ledger.enrollment.replaced import FormerTenure


def is_own_channel(channel: bytes) -> bool:
    """Whether it is one of the channels of Events. Subscribers rely on them, so no client publishes there."""
    return channel in (b"turns", b"cluster") or channel.startswith(b"rewards:")


class BanEvent(str):
    """The message that announces a ban on the channel `cluster`, with its values as attributes."""

    follower_id: str
    until_ms: int
    cause: str

    def __new__(cls, follower_id: str, until_ms: int, cause: str) -> BanEvent:
        event = super().__new__(cls, f"banned {follower_id} until {until_ms} {cause}")
        event.follower_id, event.until_ms, event.cause = follower_id, until_ms, cause
        return event


class Events:
    """What subscribers hear: (channel, payload) pairs, gathered until they are taken.

    Not replicated state: every node makes its own from the same entries. Likewise what is counted for
    /metrics, all since forget_counts(): turns by outcome, bans by cause, amounts by what became of them,
    turns that the nodes could not decide."""

    def __init__(self) -> None:
        self._pending: list[tuple[str, str]] = []
        # Followers: one for each command, and all of a piece. ServerApplication reads and resets it.
        self.worked_on = 0
        # The services whose logins the machine ends after this command, with any tenure that an undo resumes.
        self.transferred: dict[str, FormerTenure | None] = {}
        self.removed_owners: list[str] = []  # likewise, the owners
        self.forget_counts()

    def forget_counts(self) -> None:
        """Reset the counters."""
        self.turns_judged: Counter[str] = Counter()
        self.bans: Counter[str] = Counter()
        self.amounts: Counter[str] = Counter()
        self.undecided = 0

    def turns(self, interval: int, due_at: int) -> None:
        """Interval is open until due_at (ms)."""
        self._pending.append(("turns", f"{interval} {due_at}"))

    def follower(self, follower_id: str, news: str) -> None:
        """An outcome, or a warning, for the subscribers of one follower's channel."""
        self._pending.append((f"rewards:{follower_id}", news))

    def cluster(self, news: str) -> None:
        """One line of news about the whole."""
        self._pending.append(("cluster", news))

    def take(self) -> list[tuple[str, str]]:
        """All news since the last call, in order."""
        taken, self._pending = self._pending, []
        return taken

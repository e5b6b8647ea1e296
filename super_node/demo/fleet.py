"""The demo's followers: most are reliable, some miss turns, answer out of turn or are outdated."""

from __future__ import annotations

from super_node.follower.pool import Command, Follower

MISSED = (9, 3, 6, 2, 4)  # turns in ten that the flaky ones miss, in a row: the first is banned soon


class Flaky(Follower):
    """Misses so many of ten turns, in a row. shift: when it begins with that."""

    def __init__(self, name: str, version: str, missed: int, shift: int) -> None:
        super().__init__(name, version)
        self._missed, self._shift = missed, shift

    def answers(self, interval: int) -> list[Command]:
        """Nothing, if it misses this turn."""
        return [] if (interval + self._shift) % 10 < self._missed else super().answers(interval)


class Spammer(Follower):
    """Answers its turns. In one of ten it also sends so many answers out of turn that it is banned."""

    def __init__(self, name: str, version: str, burst: int, shift: int) -> None:
        super().__init__(name, version)
        self._burst, self._shift = burst, shift

    def answers(self, interval: int) -> list[Command]:
        """Its answer, and in one of ten turns the others behind it."""
        burst = self._burst if (interval + self._shift) % 10 == 0 else 0
        return super().answers(interval) + [self.report(interval + 1000 + n) for n in range(burst)]


def fleet(count: int, version: str, max_spam: int) -> list[Follower]:
    """count followers: from four on one is outdated, 5 in 12 are flaky, 2 in 12 spammers, the rest reliable.

    Of two, one is flaky; of three, one is a spammer as well. version, max_spam: those of the cluster's rules.
    """
    outdated = 1 if count >= 4 else 0
    flaky = max(1, count * 5 // 12) if count >= 2 else 0
    spammers = max(1, count // 6) if count >= 3 else 0
    reliable = count - outdated - flaky - spammers
    digits = max(2, len(str(count)))
    return [
        *(Follower(f"reliable-{n:0{digits}}", version) for n in range(1, reliable + 1)),
        *(Flaky(f"flaky-{n:0{digits}}", version, MISSED[(n - 1) % 5], 3 * n) for n in range(1, flaky + 1)),
        *(Spammer(f"spammer-{n:0{digits}}", version, max_spam, 5 * n) for n in range(1, spammers + 1)),
        *(Follower(f"outdated-{n:0{digits}}", f"{version}-old") for n in range(1, outdated + 1)),
    ]

"""The mixes of faults by name."""

from __future__ import annotations

from dataclasses import dataclass


@dataclass(frozen=True)
class Mix:
    """One. faults: kinds and groups of tests.proof.chaos.nemesis; lease_reads, power: see Options.

    claims: the followers claim points. The run then has no pay plan, because that would refuse claims."""

    nodes: int
    faults: str
    lease_reads: bool = False
    power: bool = False
    claims: bool = False


MIXES = {
    "all-5": Mix(5, "all"),
    "all-3": Mix(3, "all", power=True),
    "process-network": Mix(5, "process,network"),
    "disk": Mix(3, "disk,kill,blackout,pause,alone,snapshot,transfer", power=True),
    "clock-lease": Mix(3, "clock,drift,kill,pause,partition,delay,loss,transfer", lease_reads=True),
    "members": Mix(5, "members,rot,kill,blackout,halves,alone,snapshot", power=True),
    "mongo": Mix(3, "mongo,kill,blackout,pause,alone,oneway,transfer,snapshot", power=True),
    "claims": Mix(3, "mongo,kill,blackout,pause,partition,transfer,snapshot", power=True, claims=True),
}


def names_of(words: str) -> list[str]:
    """The mixes that a list names; `all`: each. ValueError names what is unknown."""
    names = list(MIXES) if words == "all" else words.split(",")
    if unknown := [name for name in names if name not in MIXES]:
        raise ValueError(f"no mix {unknown[0]!r}; there are {', '.join(MIXES)}")
    return names

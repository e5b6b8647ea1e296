"""The fleet's messages between nodes. The rules of raft/peers/messages.py apply."""

from __future__ import annotations

from super_node.raft.peers.messages import ApplicationMessage


class Found(ApplicationMessage, frozen=True, tag="fo"):
    """For the leader: more of the sender's findings in an interval, by follower (fleet/health_checks.py).
    Only once version 8 of the rules is in force."""

    interval: int
    findings: dict[str, bytes]


class Configured(ApplicationMessage, frozen=True, tag="cf", gc=False):
    """For the leader: the sender's config.yaml as the JSON of a SettingsFile, or of a PlanFile under rules 10
    (fleet/config_files.py)."""

    file: bytes


class TrialRequest(ApplicationMessage, frozen=True, tag="tr"):
    """Asks for one probe now (fleet/trials.py). Only to a node that knows version 10 of the rules.

    words: the FLEET TESTALL command."""

    number: int
    words: list[bytes]


class TrialReply(ApplicationMessage, frozen=True, tag="trr", gc=False):
    """Answer to TrialRequest, with the fields of FLEET TEST's reply."""

    number: int
    code: str
    saw: str
    ms: int | None = None
    note: str | None = None

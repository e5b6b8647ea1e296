"""The fleet's messages between nodes. The rules of raft/peers/messages.py apply."""

from __future__ import annotations

from super_node.raft.peers.messages import ApplicationMessage


class Found(ApplicationMessage, frozen=True, tag="fo"):
    """Sends the leader more of a node's findings in an interval, by follower: see fleet/health_checks.py.

    It is sent only once rules version 8 is in force."""

    interval: int
    findings: dict[str, bytes]


class Configured(ApplicationMessage, frozen=True, tag="cf", gc=False):
    """For the leader: the sender's config.yaml as the JSON of a SettingsFile, or of a PlanFile under rules 10
    (fleet/config_files.py)."""

    file: bytes


class TrialRequest(ApplicationMessage, frozen=True, tag="tr"):
    """Asks a node for one probe now: see fleet/trials.py. The receiver must support rules version 10.

    `words` is the FLEET TESTALL command."""

    number: int
    words: list[bytes]


class TrialReply(ApplicationMessage, frozen=True, tag="trr", gc=False):
    """The response to TrialRequest, with the fields of FLEET TEST's reply."""

    number: int
    code: str
    saw: str
    ms: int | None = None
    note: str | None = None

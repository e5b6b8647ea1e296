"""The fleet's messages between nodes. They follow the compatibility rules in raft/peers/messages.py."""

from __future__ import annotations

from super_node.raft.peers.messages import ApplicationMessage


class FindingsReport(ApplicationMessage, frozen=True, tag="fo"):
    """New findings of a node's health checks, for the leader (fleet/health_checks.py).

    A *finding* is one node's result of probing one service. The message is sent only once all members can
    decode it, which they can from version 8 of the state machine's rules on (runtime/rules.py)."""

    interval: int  # the number of the scoring interval in which the probes ran
    findings: dict[str, bytes]  # by the name of the probed service; see ledger/measurement/findings.py


class Configured(ApplicationMessage, frozen=True, tag="cf", gc=False):
    """The settings in the sender's config.yaml, for the leader (fleet/config_files.py)."""

    file: bytes  # a SettingsFile as JSON; under rules version 10, only the settings for pay (a PlanFile)


class TrialRequest(ApplicationMessage, frozen=True, tag="tr"):
    """Asks a node to run one probe now (fleet/trials.py). The receiver must support rules version 10."""

    number: int  # identifies the request, and is repeated in the reply
    words: list[bytes]  # the arguments of FLEET TESTALL, including its name


class TrialReply(ApplicationMessage, frozen=True, tag="trr", gc=False):
    """The reply to a TrialRequest. Except for `number`, the fields are those of FLEET TEST's reply."""

    number: int
    code: str  # the probe's result, such as "timeout"
    saw: str  # the result as readable text
    ms: int | None = None  # the response time
    note: str | None = None  # further details for the operator

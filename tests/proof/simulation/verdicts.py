"""What must hold between the services as they are, what the nodes found, and the outcomes of their turns."""

from __future__ import annotations

from collections import Counter, defaultdict
from dataclasses import dataclass, field

import msgspec

from super_node.ledger.measurement.findings import FINDING, NOT_MOVED, REFERENCE_ANSWERED, FindingCode
from super_node.runtime.rules import NEWEST
from tests.proof.simulation.checker import violated
from tests.proof.simulation.terms import Opened

UP, DOWN, SILENT, SLOW, FLAKY = (f"http://{host}/" for host in ("up", "down", "silent", "slow", "flaky"))
FORBIDDEN = "http://forbidden/"  # its name resolves to an address that no node may dial
NEAR = "http://near/"  # and the number of the one node that reaches it
UNHEARD = frozenset({FindingCode.TIMEOUT, FindingCode.NO_ROUTE})  # what a node finds that reaches nothing
_FAILED = UNHEARD | {FindingCode.REFUSED, FindingCode.SLOW, FindingCode.WRONG_STATUS}
_ANSWERS = frozenset({FindingCode.STATUS, FindingCode.SLOW, FindingCode.WRONG_STATUS})
_NOT_DIALED = frozenset({FindingCode.FORBIDDEN, FindingCode.UNDIALABLE})
_AS_OUTCOME = {"up": "hit", "down": "missed", "unmeasured": "excused"}
Words = dict[int, int]  # of one turn: by voting node, the code of what it saw


def truth(url: str, node: int, interval: int, *, dark: bool) -> FindingCode:
    """What a sound node sees of a service. dark: the whole fleet is down."""
    if url == FORBIDDEN:
        return FindingCode.FORBIDDEN
    if dark:
        return FindingCode.TIMEOUT
    if url == FLAKY:  # so a finding of the interval before is a wrong one
        return FindingCode.STATUS if interval % 2 else FindingCode.WRONG_STATUS
    if url.startswith(NEAR):
        return FindingCode.STATUS if url == f"{NEAR}{node}" else FindingCode.TIMEOUT
    return {
        UP: FindingCode.STATUS,
        DOWN: FindingCode.REFUSED,
        SILENT: FindingCode.TIMEOUT,
        SLOW: FindingCode.SLOW,
    }[url]


def _meaning(finding: bytes) -> int:
    """Return a finding's code. A partial pass is a pass, and a node's own fault is a plain abstention."""
    code, number, _, _ = FINDING.unpack(finding)
    if code in _NOT_DIALED and number == NOT_MOVED:
        return FindingCode.UNUSABLE
    return FindingCode.STATUS if code == FindingCode.PARTLY_PASSED else code


@dataclass(slots=True)
class Verdicts:
    """found: by interval, node and follower, all that the node's testers have found. ponged: which node got a
    pong from which member since the last interval ended. cases: how often each case occurred.

    leader, words, unreaching, reaching: of the newest ~CLOSE; the last two are the nodes that have tested
    several services and heard nothing, and those that got an answer, be it from their reference. doubtful:
    the nodes that the ledger may regard as cut off. One failed test is enough if another node got an answer.

    dark: by interval, whether the whole fleet is down in it. passed: the services that have surely passed a
    probe; answered: those that may have."""

    found: defaultdict[tuple[int, int, str], set[bytes]] = field(default_factory=lambda: defaultdict(set))
    ponged: set[tuple[int, int]] = field(default_factory=set)
    cases: Counter[str] = field(default_factory=Counter)
    leader: int = 0
    words: dict[str, Words] = field(default_factory=dict)
    unreaching: set[int] = field(default_factory=set)
    reaching: set[int] = field(default_factory=set)
    doubtful: set[int] = field(default_factory=set)
    dark: dict[int, bool] = field(default_factory=dict)
    passed: set[str] = field(default_factory=set)
    answered: set[str] = field(default_factory=set)
    delays: dict[str, list[int]] = field(
        default_factory=dict
    )  # of each service's probes in the newest ~CLOSE
    incomplete: set[str] = field(default_factory=set)  # half of the nodes or more have skipped a check
    in_window: set[str] = field(default_factory=set)  # probed in a window that came too late to prevent it

    def close(self, command: list[bytes], voters: tuple[int, ...], rules: int = NEWEST) -> None:
        """A ~CLOSE has of each voter only what that has found in this very interval."""
        number, self.leader, self.words = int(command[1]), int(command[2]), {}
        self.delays = {}
        self.incomplete = set()
        if command[-2] != b"FOUND":
            return
        names, by_node = msgspec.msgpack.decode(command[-1])
        if sorted(by_node) != sorted(voters):
            violated(f"interval {number} is judged by the nodes {sorted(by_node)}, not by {voters}")
        tests: dict[int, list[int]] = {node: [] for node in by_node}
        online = set()
        for node, packed in by_node.items():
            for place, name in enumerate(names):
                finding = packed[place * FINDING.size : (place + 1) * FINDING.size]
                code = self.words.setdefault(name, {})[node] = _meaning(finding)
                if name.startswith("node-"):
                    if code == FindingCode.PONG and (node, int(name[5:])) not in self.ponged:
                        violated(f"interval {number} has a pong of {name}, which {node} has not heard in it")
                elif code != FindingCode.NOTHING:
                    self.delays.setdefault(name, []).append(FINDING.unpack(finding)[2])
                    tests[node] += [code] * (finding[0] not in _NOT_DIALED)
                    if code in UNHEARD and FINDING.unpack(finding)[1] == REFERENCE_ANSWERED:
                        online.add(node)
                    if finding not in self.found[number, node, name]:
                        violated(f"interval {number} has a finding of {name} that {node} has not made in it")
        for place, name in enumerate(names):
            codes = [packed[place * FINDING.size] for packed in by_node.values()]
            if rules >= 14 and 2 * codes.count(FindingCode.PARTLY_PASSED) >= len(codes):
                self.incomplete.add(name)
        self.unreaching = {node for node, its in tests.items() if len(its) > 1 and UNHEARD.issuperset(its)}
        self.unreaching -= online
        self.reaching = online | {node for node, its in tests.items() if _ANSWERS.intersection(its)}
        in_vain = {node for node, its in tests.items() if _FAILED.intersection(its)} - self.reaching
        self.doubtful = in_vain if self.reaching else self.unreaching

    def judge(self, number: int, opened: Opened, outcomes: dict[str, str], *, lenient: bool) -> None:
        """All turns of the interval have their outcomes. lenient: a miss may be excused."""
        for name, outcome in outcomes.items():
            turn = f"the turn {number, name} is {outcome}"
            if opened.away(name):
                self.cases["turns in a maintenance"] += 1
                if outcome != "excused":
                    violated(f"{turn} in a maintenance")
            elif name in self.incomplete or (name in self.in_window and outcome != "hit"):
                if outcome != "excused":
                    violated(f"{turn}, though a check was skipped, or its probes ran in a maintenance")
            elif url := opened.tested(name):
                if name not in self.words:
                    violated(f"{turn}, and no node was asked")
                self.cases[f"checked turns {outcome}"] += 1
                self._by_majority(turn, outcome, self.words[name], lenient=lenient)
                self.cases["checked turns with a node cut off"] += bool(self.unreaching)
                self.cases.update(self._by_truth(turn, outcome, self.words[name], url, number))
            elif self._is_pinged(name):
                self._member(turn, outcome, self.words[name], lenient=lenient)
                unheard = self.words[name].get(self.leader) == FindingCode.NO_PONG
                self.cases["members paid that the leader did not hear"] += outcome == "hit" and unheard
                self.cases["members fined by a majority"] += outcome == "missed"
        self.ponged.clear()

    def _is_pinged(self, name: str) -> bool:
        return name.startswith("node-") and name in self.words and name != f"node-{self.leader}"

    def measure(
        self, number: int, opened: Opened, measured: dict[str, str], outcomes: dict[str, str]
    ) -> None:
        """The time of a turn follows the same rules as its pay, but no excuse and no ban changes it."""
        for name, health in measured.items():
            turn, found = f"the time of the turn {number, name} is {health}", _AS_OUTCOME[health]
            if opened.away(name):
                if health != "unmeasured":
                    violated(f"{turn}, though a maintenance kept the nodes from probing")
            elif name in self.incomplete or (name in self.in_window and health != "up"):
                if health != "unmeasured":
                    violated(f"{turn}, though a check was skipped, or its probes ran in a maintenance")
            elif url := opened.tested(name):
                words = self.words[name]
                if not self._is_hidden(turn, health, name):
                    self._by_majority(turn, found, words, lenient=False)
                self._by_truth(turn, found, words, url, number, of_time=True)
                self.passed.update([name] * (health == "up"))
                self.cases["downtime without a penalty"] += health == "down" and outcomes[name] == "excused"
                self.cases["downtime of a dark fleet"] += health == "down" and self.dark.get(number, False)
            elif self._is_pinged(name):
                self._member(turn, found, self.words[name], lenient=False)
        self.answered.update(name for name, outcome in outcomes.items() if outcome == "hit")
        self.answered.update(
            name for name, words in self.words.items() if FindingCode.STATUS in words.values()
        )

    def _is_hidden(self, turn: str, health: str, name: str) -> bool:
        """Whether the turn is downtime because nodes do not dial a service that has passed before."""
        words = self.words[name]
        not_dialed = {node for node, code in words.items() if code in _NOT_DIALED}
        failed = {node for node, code in words.items() if code in _FAILED} - self.unreaching
        if not not_dialed or FindingCode.STATUS in words.values():
            return False
        surely_against = (not_dialed - self.doubtful) | (failed & self.reaching)  # cut off: it has no say
        if name in self.passed and len(surely_against) > len(words) / 2:
            self.cases["downtime at an address that is not dialed"] += 1
            if health != "down":
                violated(f"{turn}, though it has passed before and most nodes cannot reach it: {words}")
        return health == "down" and name in self.answered and len(not_dialed | failed) > len(words) / 2

    def _by_majority(self, turn: str, outcome: str, words: Words, *, lenient: bool) -> None:
        """Nothing but the nodes' words decides a checked turn, a report least of all."""
        passed = {node for node, code in words.items() if code == FindingCode.STATUS}
        failed = {node for node, code in words.items() if code in _FAILED} - self.unreaching
        surely_failed, half = failed & self.reaching, len(words) / 2
        if outcome != "excused" and len(passed | failed) <= half:
            violated(f"{turn}, though too few nodes could test it: {words}")
        if outcome == "hit" and len(passed) <= len(surely_failed):
            violated(f"{turn} without a majority for it: {words}")
        if outcome == "missed" and len(failed) <= len(passed):
            violated(f"{turn} without a majority against it: {words}")
        if len(passed) > half and outcome != "hit":
            violated(f"{turn}, though most nodes reached it: {words}")
        if len(surely_failed) > half and outcome != "missed" and not lenient:
            violated(f"{turn}, though it failed for most nodes: {words}")

    def _by_truth(
        self, turn: str, outcome: str, words: Words, url: str, number: int, *, of_time: bool = False
    ) -> list[str]:
        """One wrong node changes nobody's pay for the worse or the better, nor do any that reach nothing.

        of_time: the outcome stands for the turn's time, for which a node that cannot dial is wrong too.
        Returns the cases that the turn is an example of."""
        if url.startswith(NEAR):
            return ["turns of services that one node sees"]
        is_up = truth(url, 0, number, dark=self.dark.get(number, False)) == FindingCode.STATUS
        untrue = _FAILED if is_up else {FindingCode.STATUS}
        wrong = {node for node, code in words.items() if code in untrue} - self.unreaching
        undialing = {node for node, code in words.items() if code in _NOT_DIALED and is_up and of_time}
        if len(wrong | undialing) > 1 or len(words) < 3:
            return []
        if outcome == ("missed" if is_up else "hit"):
            violated(f"{turn}, but it is {'up' if is_up else 'down'} and only {wrong} say otherwise: {words}")
        return [f"turns with one false {'alarm' if is_up else 'praise'}"] * len(wrong)

    def _member(self, turn: str, outcome: str, words: Words, *, lenient: bool) -> None:
        """A member is paid if it was heard, whichever one link is broken."""
        pongs, silences = (
            sum(code == saw for code in words.values()) for saw in (FindingCode.PONG, FindingCode.NO_PONG)
        )
        if outcome == "hit" and not pongs:
            violated(f"{turn}, though no node has heard it: {words}")
        if outcome != "hit" and pongs and silences <= 1:
            violated(f"{turn}, though only one link fails: {words}")
        if outcome == "missed" and silences < min(2, len(words)):
            violated(f"{turn} on the word of one node: {words}")
        if outcome != "missed" and not pongs and silences > len(words) / 2 and not lenient:
            violated(f"{turn}, though it is silent for most nodes: {words}")

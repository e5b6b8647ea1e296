"""What must hold between the services as they are, what the nodes found, and the outcomes of their turns."""

from __future__ import annotations

from collections import Counter, defaultdict
from dataclasses import dataclass, field

import msgspec

from ledger.findings import FINDING, Saw
from tests.proof.simulation.checker import violated
from tests.proof.simulation.terms import Opened

UP, DOWN, SILENT, SLOW, FLAKY = (f"http://{host}/" for host in ("up", "down", "silent", "slow", "flaky"))
NEAR = "http://near/"  # and the number of the one node that reaches it
UNHEARD = frozenset({Saw.TIMEOUT, Saw.NO_ROUTE})  # what a node finds that reaches nothing
_FAILED = UNHEARD | {Saw.REFUSED, Saw.SLOW, Saw.WRONG_STATUS}
_ANSWERS = frozenset({Saw.STATUS, Saw.SLOW, Saw.WRONG_STATUS})
Words = dict[int, int]  # of one turn: by voting node, the code of what it saw


def truth(url: str, node: int, interval: int) -> Saw:
    """What a sound node sees of a service."""
    if url == FLAKY:  # so a finding of the interval before is a wrong one
        return Saw.STATUS if interval % 2 else Saw.WRONG_STATUS
    if url.startswith(NEAR):
        return Saw.STATUS if url == f"{NEAR}{node}" else Saw.TIMEOUT
    return {UP: Saw.STATUS, DOWN: Saw.REFUSED, SILENT: Saw.TIMEOUT, SLOW: Saw.SLOW}[url]


@dataclass(slots=True)
class Verdicts:
    """found: by interval, node and follower, all that the node's testers have found. ponged: which node got a
    pong from which member since the last interval ended. cases: how often each case occurred.

    leader, words, unreaching, reaching: of the newest ~CLOSE; the last two are the nodes that have tested
    several services and heard nothing, and those that got an answer."""

    found: defaultdict[tuple[int, int, str], set[bytes]] = field(default_factory=lambda: defaultdict(set))
    ponged: set[tuple[int, int]] = field(default_factory=set)
    cases: Counter[str] = field(default_factory=Counter)
    leader: int = 0
    words: dict[str, Words] = field(default_factory=dict)
    unreaching: set[int] = field(default_factory=set)
    reaching: set[int] = field(default_factory=set)

    def close(self, command: list[bytes], voters: tuple[int, ...]) -> None:
        """A ~CLOSE has of each voter only what that has found in this very interval."""
        number, self.leader, self.words = int(command[1]), int(command[2]), {}
        if command[-2] != b"FOUND":
            return
        names, by_node = msgspec.msgpack.decode(command[-1])
        if sorted(by_node) != sorted(voters):
            violated(f"interval {number} is judged by the nodes {sorted(by_node)}, not by {voters}")
        tests: dict[int, list[int]] = {node: [] for node in by_node}
        for node, packed in by_node.items():
            for place, name in enumerate(names):
                finding = packed[place * FINDING.size : (place + 1) * FINDING.size]
                code = self.words.setdefault(name, {})[node] = finding[0]
                if name.startswith("node-"):
                    if code == Saw.PONG and (node, int(name[5:])) not in self.ponged:
                        violated(f"interval {number} has a pong of {name}, which {node} has not heard in it")
                elif code != Saw.NOTHING:
                    tests[node].append(code)
                    if finding not in self.found[number, node, name]:
                        violated(f"interval {number} has a finding of {name} that {node} has not made in it")
        self.unreaching = {node for node, its in tests.items() if len(its) > 1 and UNHEARD.issuperset(its)}
        self.reaching = {node for node, its in tests.items() if _ANSWERS.intersection(its)}

    def judge(self, number: int, opened: Opened, outcomes: dict[str, str], *, lenient: bool) -> None:
        """All turns of the interval have their outcomes. lenient: a miss may be excused."""
        for name, outcome in outcomes.items():
            turn = f"the turn {number, name} is {outcome}"
            if opened.away(name):
                self.cases["turns in a maintenance"] += 1
                if outcome != "excused":
                    violated(f"{turn} in a maintenance")
            elif url := opened.tested(name):
                if name not in self.words:
                    violated(f"{turn}, and no node was asked")
                self.cases[f"checked turns {outcome}"] += 1
                self._by_majority(turn, outcome, self.words[name], lenient=lenient)
                self._by_truth(turn, outcome, self.words[name], url, number)
            elif name.startswith("node-") and name in self.words and name != f"node-{self.leader}":
                self._member(turn, outcome, self.words[name], lenient=lenient)
        self.ponged.clear()

    def _by_majority(self, turn: str, outcome: str, words: Words, *, lenient: bool) -> None:
        """Nothing but the nodes' words decides a checked turn, a report least of all."""
        passed = {node for node, code in words.items() if code == Saw.STATUS}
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
        self.cases["checked turns with a node cut off"] += bool(self.unreaching)

    def _by_truth(self, turn: str, outcome: str, words: Words, url: str, number: int) -> None:
        """One wrong node changes nobody's pay for the worse or the better, nor do any that reach nothing."""
        if url.startswith(NEAR):
            self.cases["turns of services that one node sees"] += 1
            return
        is_up = truth(url, 0, number) == Saw.STATUS
        untrue = _FAILED if is_up else {Saw.STATUS}
        wrong = {node for node, code in words.items() if code in untrue} - self.unreaching
        if len(wrong) > 1 or len(words) < 3:
            return
        self.cases[f"turns with one false {'alarm' if is_up else 'praise'}"] += len(wrong)
        if outcome == ("missed" if is_up else "hit"):
            violated(f"{turn}, but it is {'up' if is_up else 'down'} and only {wrong} say otherwise: {words}")

    def _member(self, turn: str, outcome: str, words: Words, *, lenient: bool) -> None:
        """A member is paid if it was heard, whichever one link is broken."""
        pongs, silences = (sum(code == saw for code in words.values()) for saw in (Saw.PONG, Saw.NO_PONG))
        if outcome == "hit" and not pongs:
            violated(f"{turn}, though no node has heard it: {words}")
        if outcome != "hit" and pongs and silences <= 1:
            violated(f"{turn}, though only one link fails: {words}")
        if outcome == "missed" and silences < min(2, len(words)):
            violated(f"{turn} on the word of one node: {words}")
        if outcome != "missed" and not pongs and silences > len(words) / 2 and not lenient:
            violated(f"{turn}, though it is silent for most nodes: {words}")
        self.cases["members paid that the leader did not hear"] += (
            outcome == "hit" and words.get(self.leader) == Saw.NO_PONG
        )
        self.cases["members fined by a majority"] += outcome == "missed"

"""Applies committed entries in order (paper figure 2, lastApplied), and replies to their requests.

The worker is the one thread that runs the Raft loop. In one iteration of that loop it applies a bounded
amount, because a restarted node may have a million entries to apply and must still respond to heartbeats. The
*cost* of an entry is its number of commands, plus an extra cost that the application reports for unusually
slow work. An iteration's *budget* is a cost of COMMANDS_PER_ITERATION. A machine may also leave a single
entry unfinished, and complete it in the following iterations.
"""

from __future__ import annotations

from ..application.application import Application
from ..application.batch import decode_batch
from ..application.replicated import ReplicatedMachine
from ..application.replies import Reply
from ..application.request import Request
from ..core.core import RaftCore
from ..core.messages import Entry, EntryKind
from .clock import Clock
from .digests import DigestComparison
from .writes import InFlight, Proposals

COMMANDS_PER_ITERATION = 4096
BYTES_PER_COMMAND = 16  # to estimate the number of commands in a stored entry from its size
BYTES_PER_READ = COMMANDS_PER_ITERATION * BYTES_PER_COMMAND
# A node is catching up if more than LIVE_ENTRIES committed entries are not applied yet. It then computes no
# digests, which are the hashes of the replicated state that the members compare.
LIVE_ENTRIES = 1000


class UnknownEntryError(Exception):
    """An entry of a kind that this release does not know. The node must stop, not guess."""


def apply_stored(machine: ReplicatedMachine, entry: Entry) -> None:
    """Apply an entry from the log, and discard its replies.

    Raise UnknownEntryError or BatchFormatError if the entry cannot be read. These errors and the state
    machine's own exceptions are fatal."""
    if entry.kind == EntryKind.COMMANDS:
        batch = decode_batch(entry.data)
        machine.apply_commands(entry.index, entry.term, batch.at_ms, batch.commands, want_replies=False)
    elif entry.kind in (EntryKind.NOOP, EntryKind.CONFIGURATION):
        machine.apply_commands(entry.index, entry.term, machine.at_ms, [])  # only advances its index
    else:
        raise UnknownEntryError(f"entry {entry.index} is of the unknown kind {entry.kind}")


class Applier:
    """Applies committed entries to the state machine. Owned by the worker."""

    def __init__(
        self,
        core: RaftCore,
        machine: ReplicatedMachine,
        application: Application,
        proposals: Proposals,
        digests: DigestComparison,
        clock: Clock,
        configuration: bytes,
        replay_index: int,
    ) -> None:
        self.configuration = configuration  # the last applied configuration, encoded for the next snapshot
        # The log's last index when this process started. An earlier run may have applied those entries.
        self.replay_index = replay_index
        # The total time that this process has spent applying entries, and the total size of those entries.
        # raft/worker/snapshots.py uses both to estimate how long a replay of the log would take.
        self.spent_ms = 0.0
        self.applied_bytes = 0
        # The extra cost that Application.after_apply has reported in this iteration. begin_iteration() also
        # uses it to mark the whole budget as spent.
        self._extra_cost = 0
        # The entry that the machine has left unfinished: when it began, its size, its requests and replies.
        self._unfinished: tuple[float, int, list[Request], list[Reply]] | None = None
        self._state = core.state
        self._machine = machine
        self._application = application
        self._commits = application.meter.commits
        self._proposals = proposals
        self._digests = digests
        self._clock = clock

    def begin_iteration(self, *, may_apply: bool) -> None:
        """Reset the budget of advance() for a new iteration.

        If `may_apply` is false, the whole budget counts as spent, so advance() applies nothing."""
        self._extra_cost = 0 if may_apply else COMMANDS_PER_ITERATION

    def was_slow(self) -> bool:
        """Return whether the extra cost of slow entries has used at least half of this iteration's budget.

        After begin_iteration(may_apply=False) the result is True although nothing was applied. The caller
        must ignore the result in such an iteration."""
        return self._extra_cost >= COMMANDS_PER_ITERATION // 2

    def advance(self) -> bool:
        """Apply committed entries until the budget is used. Return whether more entries are left."""
        machine = self._machine
        inflight = self._proposals.inflight  # this leader's unapplied entries, with their requests
        cost = self._extra_cost
        while machine.applied_index < self._state.commit_index and cost < COMMANDS_PER_ITERATION:
            if machine.is_busy:
                break
            if not inflight or inflight[0].index > machine.applied_index + 1:
                # No request waits for the next entry, so it is read from the log.
                cost += self._apply_from_log()
                continue
            entry = inflight.popleft()
            cost += self._apply_and_reply(entry)
            if not inflight:
                # No entry is in flight any more, so the leader could propose the next entry. Make the leader
                # wait briefly for the clients that have just got replies, so that their next writes join it.
                self._proposals.note_replies(entry.requests)
        return machine.applied_index < self._state.commit_index

    def continue_work(self) -> bool:
        """Let the busy machine do one step. If that completes an entry, reply, and return True."""
        self._machine.continue_work()
        if self._unfinished is None or self._machine.is_busy:
            return False

        began_ms, size, requests, replies = self._unfinished
        self._unfinished = None
        self._finish_entry(began_ms, size, requests, replies)
        return True

    def apply_whole_log(self) -> None:
        """Apply all entries, committed or not. Only for RaftNode.replay, because the node cannot run on."""
        machine = self._machine
        log = self._state.log
        while machine.applied_index < log.last_index:
            for entry in log.entries(machine.applied_index + 1, log.last_index + 1, BYTES_PER_READ):
                apply_stored(machine, entry)
                machine.finish_work()

    def install(self, machine: ReplicatedMachine, configuration: bytes) -> None:
        """Replace the machine's state with a snapshot from the leader."""
        self._machine.become(machine)
        self.configuration = configuration
        self._application.after_apply(0.0)

    def _apply_and_reply(self, entry: InFlight) -> int:
        """Apply an entry that this leader has proposed, which needs no decoding. Return its cost."""
        began_ms = self._clock.monotonic_ms()
        self._commits.add((began_ms - entry.proposed_ms) / 1000)
        replies = self._machine.apply_commands(entry.index, entry.term, entry.at_ms, entry.commands)
        return len(entry.commands) + self._finish_entry(began_ms, entry.size, entry.requests, replies)

    def _apply_from_log(self) -> int:
        """Apply the next entries for which no request waits on this node. Return their cost."""
        first = self._machine.applied_index + 1
        end = self._state.commit_index + 1
        if self._proposals.inflight:
            end = min(end, self._proposals.inflight[0].index)

        cost = 0
        for entry in self._state.log.entries(first, end, BYTES_PER_READ):
            began_ms = self._clock.monotonic_ms()
            apply_stored(self._machine, entry)
            if entry.kind == EntryKind.CONFIGURATION:
                self.configuration = entry.data
            cost += 1 + len(entry.data) // BYTES_PER_COMMAND
            cost += self._finish_entry(began_ms, len(entry.data), [], [])
            if cost >= COMMANDS_PER_ITERATION or self._machine.is_busy:
                break
        return cost

    def _finish_entry(self, began_ms: float, size: int, requests: list[Request], replies: list[Reply]) -> int:
        """Do the bookkeeping after an entry, and reply. Return the extra cost that the application reports.

        If the machine has not completed the entry, leave all that to continue_work()."""
        machine = self._machine
        if machine.is_busy:
            self._unfinished = (began_ms, size, requests, replies)
            return 0

        took_ms = self._clock.monotonic_ms() - began_ms
        self.spent_ms += took_ms
        self.applied_bytes += size
        extra_cost = self._application.after_apply(took_ms)  # may read digest_due, which is reset below
        self._extra_cost += extra_cost

        if machine.digest_due:  # the entry asks every member for a digest
            machine.digest_due = False
            is_new = machine.applied_index > self.replay_index  # not replayed after a restart
            is_caught_up = self._state.commit_index - machine.applied_index <= LIVE_ENTRIES
            # With False, applied() only records the entry's index, and computes no digest.
            self._digests.applied(is_new and is_caught_up)

        first = 0
        for request in requests:
            end = first + len(request.commands)
            request.reply(replies[first:end])
            first = end
        return extra_cost

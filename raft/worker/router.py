"""Where a client's request goes: into the log, to a read index, to the leader, or into a short wait for one.

Without a leader a request is held for an election timeout, so that an election is a pause and not an error.
What a lost leader may have taken is asked of the next one (raft/worker/forwarding.py), or answered
INDETERMINATE if this node was the leader. Whoever holds a request, raft/worker/requests.py sees to it that it
is answered.
"""

from __future__ import annotations

from collections.abc import Callable

from clients.request import NEVER, Request
from commands import NODE, Command, Error
from machine.machine import Machine
from machine.rules import NEWEST
from raft.core.core import RaftCore
from raft.core.state import Role
from raft.peers.messages import Forward
from raft.storage.snapshots import SnapshotStore
from raft.worker.admin import Backups, Membership, Transfers, worker_command
from raft.worker.forwarding import RETRY_MS, Forwarding, accept, may_be_logged
from raft.worker.outside import Network
from raft.worker.reads import Reads, may_pass_on
from raft.worker.requests import (
    NO_LEADER,
    NOT_A_MEMBER,
    NOT_APPLIED,
    NOT_LEADER,
    NOT_TAKEN,
    UNKNOWN_COMMAND,
    Requests,
)
from raft.worker.writes import Proposals


class RequestRouter:
    """Owned by the worker, but for submit()."""

    def __init__(
        self,
        core: RaftCore,
        machine: Machine,
        snapshots: SnapshotStore,
        network: Network,
        *,
        max_pending: int,
        first_request_id: int,
        origin: str,
        lease_ended: Callable[[], bool] | None,
        new_cluster_id: str,
    ) -> None:
        """origin: names this process among all that ever were; first_request_id: beyond any earlier one's.
        lease_ended: see Reads. new_cluster_id: see Membership."""
        self._state = core.state
        self._machine = machine
        self._send = network.queue
        self.requests = Requests(max_pending, network.wake)
        self.submit = self.requests.submit
        self.proposals = Proposals(core, self._hold)
        self.reads = Reads(core, machine, first_request_id, self._hold, lease_ended, self.submit)
        self.transfers = Transfers(core)
        self.membership = Membership(core, network.heard_identities, new_cluster_id, self._hold)
        self.backups = Backups(snapshots)
        self.takers: dict[type, Callable[[Request, float], None]] = {
            Transfers: self.transfers.take,
            Membership: self.membership.take,
            Backups: self.backups.take,
        }  # of the commands that the worker carries out itself, by the class that their descriptions name
        self.forwarding = Forwarding(
            core.state,
            machine,
            self.proposals,
            send=network.queue,
            hold=self._hold,
            first_request_id=first_request_id,
            origin=origin,
        )
        self._held: list[Request] = []
        self._held_under: tuple[int, int | None] = (0, None)  # the term and leader that did not take them
        self._retry_at = 0.0
        self._hold_ms = core.state.options.election_timeout_max_ms
        self._now = core.state.now
        self._at_ms = 0
        # What raft/worker/disk_trouble.py says:
        self.refusal: Error | None = None  # why this node takes no writes although it leads
        self.pass_reads_on = False  # this node's disk is full, so its machine falls behind

    # --- one turn -------------------------------------------------------------------------------------

    def begin_turn(self, now: float, at_ms: int) -> None:
        """now: monotonic ms; at_ms: what this turn's entries are stamped with. Before anything else."""
        self._now, self._at_ms = now, at_ms

    def take_batches(self) -> None:
        """Route everything that arrived, and what was held if there is a leader now."""
        if self._held and self._may_retry():
            held, self._held = self._held, []
            for request in held:
                self._route(request)
        for request in self.requests.take_arrived(self._now + self._hold_ms):
            self._route(request)

    def _may_retry(self) -> bool:
        """A new leader is tried at once; one that has just refused, or is not connected, after a moment."""
        leader = self._state.leader_id
        return leader is not None and (
            self._now >= self._retry_at or self._held_under != (self._state.term, leader)
        )

    def flush(self) -> None:
        """Turn what was routed into one entry, one read index and few messages."""
        self.forwarding.flush(self._now, self._at_ms)
        self.proposals.flush(self._now, self._at_ms)
        self.reads.flush(self._now)

    def _route(self, request: Request) -> None:
        state = self._state
        command = worker_command(request) if request.writes == 1 else None
        if command is not None and command.kind is NODE:
            request.deadline = NEVER
            self.takers[command.on](request, self._now)
        elif state.role is Role.LEADER:
            if not request.writes:
                self.reads.add(request)
            elif command is not None:
                self._lead(command, request)
            elif state.transfer_target is not None:
                self._hold(request)  # for the next leader
            elif self.refusal is not None:
                request.fail(self.refusal)
            elif self._machine.rules != NEWEST and not self._is_known_to_all(request):
                request.fail(UNKNOWN_COMMAND)
            else:
                self.proposals.add(request, self._now, self._at_ms)
        elif state.leader_id is None:
            self._hold(request)
        elif request.writes or ((self.pass_reads_on or self.reads.behind) and may_pass_on(request)):
            self.requests.wait(request, self._now + 2 * self._hold_ms)
            if command is not None:
                self.forwarding.send_control(state.leader_id, request)
            else:
                self.forwarding.add(request)
        else:
            self.reads.add(request)

    def _is_known_to_all(self, request: Request) -> bool:
        """Whether every member can apply what a client asks: new commands come with new rules."""
        return all(may_be_logged(words, self._machine.rules) for _, words in request.operations)

    def _lead(self, command: Command, request: Request) -> None:
        """Carry out a command for the leader itself."""
        self.requests.wait(request, self._now + 2 * self._hold_ms)
        self.takers[command.on](request, self._now)

    def on_forward(self, sender: int, message: Forward) -> None:
        """A peer forwards its client's commands."""
        if self._state.role is not Role.LEADER or self._state.transfer_target is not None:
            refusal: Error | None = NOT_LEADER
        else:
            refusal = self.refusal if message.session else None  # else it is for control, as in _route
        request = accept(self.requests, sender, message, refusal, self._send, self._machine.rules)
        if request is None:
            return
        command = None if message.session else worker_command(request)
        if command is not None:
            self._lead(command, request)
        elif not request.writes:
            self.requests.wait(request, self._now + self._hold_ms)
            self.reads.add(request)
        else:
            self.proposals.add(request, self._now, self._at_ms)

    # --- trouble --------------------------------------------------------------------------------------

    def _belongs(self) -> bool:
        """Whether some leader will take what waits here: none does of a node that was removed."""
        return self._state.committed_configuration.has(self._state.node_id)

    def _hold(self, request: Request) -> None:
        """Let the request wait for a leader that takes it. Another node's is refused: it asks again."""
        if not request.remaining:
            return
        if request.held_until <= self._now or not self._belongs():
            request.give_up(self._refusal(request))
            return
        self.requests.wait(request, request.held_until)
        if not self._held:  # else whoever comes would put off those who wait already
            self._retry_at = self._now + RETRY_MS
        self._held.append(request)
        self._held_under = (self._state.term, self._state.leader_id)

    def _refusal(self, request: Request) -> Error:
        """Why the request was not carried out in time."""
        if not self._belongs():
            return NOT_A_MEMBER
        if self._state.leader_id is None:
            return NO_LEADER
        return NOT_APPLIED if self.reads.behind and not request.writes else NOT_TAKEN

    def leadership_lost(self) -> None:
        """This node led and does not any more."""
        self.proposals.give_up()
        self.membership.leadership_lost()
        self.reads.leadership_lost()
        self._held_under = (0, None)  # the next leader may be known already: it is asked at once

    def leader_lost(self, leader: int) -> None:
        """Another node led, or was connected, and is not any more."""
        self.forwarding.leader_lost(leader, for_good=not self._belongs())

    def expire(self) -> None:
        """Answer what has waited long enough. Cheap when nothing waits."""
        self.backups.expire(self._now)
        self.reads.advance(self._now)
        self.forwarding.answer_transfers()
        if self.requests.give_up_late(self._now, self._refusal):
            self._held = [request for request in self._held if request.remaining]
            self.forwarding.forget_given_up()

    def wait_out(self, now: float, waited_ms: float) -> None:
        """The worker waits in mid-turn, for space on the disk: clients shall not hang as long as that.

        What arrived is held and refused in its time; what is in the log is answered INDETERMINATE once even a
        forwarded command would be. now, waited_ms: monotonic ms, how long the wait has lasted.
        """
        self._now = now
        self.proposals.hold_gathered()
        for request in self.requests.take_arrived(now + self._hold_ms):
            self._hold(request)
        self.expire()
        if waited_ms >= 2 * self._hold_ms:
            self.give_up_uncommitted()

    def give_up_uncommitted(self) -> None:
        """Full disks keep what is in the log from being committed: its clients hear INDETERMINATE."""
        self.proposals.give_up()
        self.membership.give_up()

    def next_deadline(self) -> float:
        """Monotonic ms of the earliest deadline; infinity if nothing waits."""
        retry = self._retry_at if self._held and self._state.leader_id is not None else NEVER
        return min(retry, self.requests.next_deadline(), self.forwarding.next_deadline())

    def close(self) -> None:
        """The node stops: every client hears so."""
        self.requests.close()
        self.backups.close()

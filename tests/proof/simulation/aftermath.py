"""After the faults: a majority is healed, and must make progress; nothing may have been lost."""

from __future__ import annotations

from collections.abc import Callable
from functools import lru_cache
from itertools import pairwise
from math import inf

from super_node.ledger.invariants import check_ledger
from super_node.ledger.turns import interval_commands
from super_node.raft.core.state import CoreOptions, Role
from tests.proof.simulation import sites
from tests.proof.simulation.cashier import Cashier
from tests.proof.simulation.checker import violated
from tests.proof.simulation.cold_starts import ColdStarts
from tests.proof.simulation.damaged_snapshots import DamagedSnapshots
from tests.proof.simulation.empty_majority import EmptyMajority
from tests.proof.simulation.events import Plan
from tests.proof.simulation.faults import has_small_windows, has_time_to_test
from tests.proof.simulation.machines import Machines
from tests.proof.simulation.projector import Mongo
from tests.proof.simulation.restore import restored
from tests.proof.simulation.services import Services
from tests.proof.simulation.shared_settings import Operator
from tests.proof.simulation.turns import Turns

_for_distance = lru_cache(16)(CoreOptions.for_distance)  # asked for after every step


class Aftermath(Turns):
    """A part of Simulation, which has what is declared here."""

    plan: Plan
    operator: Operator
    machines: Machines
    mongo: Mongo | None
    services: Services
    cashier: Cashier
    cold_starts: ColdStarts
    empty_majority: EmptyMajority
    damaged_snapshots: DamagedSnapshots
    step: Callable[[], None]
    describe: Callable[[], str]

    def expect_progress(self) -> None:
        """No new faults; a majority is whole again. It must elect, commit, and answer, within bounded time.

        In half of the schedules the minority stays away, cut off as it is.
        """
        if self.damaged_snapshots.is_enabled:  # from now on, no change of leader hides the damage
            self.damaged_snapshots.damage()
        self.calm = self.network.calm = True
        self.empty_majority.return_volumes()
        healthy = self._draw_healthy()
        cut_off = set(self.hosts) - healthy
        self.network.heal(healthy)
        for host in self.hosts.values():
            platter = host.node.disk.platter
            platter.free, platter.failing, platter.dies_in = None, (), None
        for node_id in healthy:
            host = self.hosts[node_id]
            host.crash_in, host.paused_until = None, min(host.paused_until, self.now)
            host.down_until = 0.0
            self._restart(host)
            self.wake(host)
        for node_id in cut_off:
            self.network.blocked |= {(node_id, other) for other in healthy}
            self.network.blocked |= {(other, node_id) for other in healthy}
        self.workload.fresh = self.workload.next_number
        opened = len(self.machines.books.opened)
        limit = self._patience_ms()
        self._until(lambda: self._has_progress(healthy), limit, f"progress of {sorted(healthy)}")
        patience = 6 * self._in_force().request_deadline_ms
        self._until(lambda: self._is_answered(healthy), patience, "answers to old requests")
        self._until(self.workload.is_settled, limit, "answer to every command under ONCE")
        if self.scenario.service.policy.interval_ms <= 500:
            self._until(lambda: len(self.machines.books.opened) >= opened + 2, limit, "interval closed")
            checks = self.scenario.services and self.machines.books.terms.in_force
            if checks and has_time_to_test(self.scenario, interval_commands.PIECE):
                self._expect_pay(opened, limit)
                if not cut_off:
                    self._expect_pay_behind_a_broken_link(limit)
            if self.scenario.services:
                self._until(lambda: self.operator.files_count(healthy), limit, "agreement of the files")
            self.cashier.is_closed = True
            self._expect_closed_periods(limit)
            self._until(lambda: not self.machines.books.money.is_booking, limit, "end of the booking")
            self._expect_projection(self.machines.last_index, limit)
        if self.cold_starts.faulty:
            self.cold_starts.correct_clocks()
            pinged_ms = 2 * self.scenario.service.policy.interval_ms  # here the leader pings once an interval
            self._until(self.cold_starts.has_caught_up, limit + pinged_ms, "log time that fits the clocks")
        if self.scenario.sites is not None:
            self._expect_the_best_leader(healthy, self.scenario.sites.priorities)
        self._check_machines()
        self.checker.check_everything_kept(self.scenario.configuration)
        if not cut_off and self.scenario.spares:
            self._expect_peace()

    def _expect_pay(self, after: int, limit_ms: float) -> None:
        """Services that are up are paid again, for an interval after this one."""
        books, sound = self.machines.books, self.services.sound

        @lru_cache(1)  # only an entry changes the answer
        def are_paid(_index: int) -> bool:
            return all("hit" in books.since(after, name) for name in sound())

        self._until(lambda: are_paid(self.machines.last_index), limit_ms, "pay for services")
        books.verdicts.cases["services paid after healing"] += len(sound())

    def _expect_pay_behind_a_broken_link(self, limit_ms: float) -> None:
        """The leader and one voter do not reach each other; a third voter reaches both."""
        books, configuration, terms = self.machines.books, self.members.committed(), max(self.checker.leaders)
        leader, opened = self.checker.leaders[terms], len(books.opened) + 1
        sound = [
            n for n in configuration.voters if self.hosts[n].up and not self.members.is_lost(n, configuration)
        ]
        special = books.roster.banned | books.terms.latest.keys()
        others = [n for n in sound if n != leader and f"node-{n}" not in special]
        if not others or len(sound) < max(3, len(configuration.voters)) or leader not in sound:
            return
        name, links = f"node-{others[0]}", {(leader, others[0]), (others[0], leader)}
        self.network.blocked |= links

        @lru_cache(1)
        def is_over(_index: int, _leaders: int) -> bool:
            outcomes = books.since(opened, name)
            rests = name in books.terms.latest or (
                name in books.roster.banned and not outcomes
            )  # from before
            return "hit" in outcomes or rests or max(self.checker.leaders) > terms

        what = f"pay for {name} behind a broken link"
        self._until(lambda: is_over(self.machines.last_index, len(self.checker.leaders)), limit_ms, what)
        books.verdicts.cases["links broken after healing"] += "hit" in books.since(opened, name)
        self.network.blocked -= links

    def _expect_the_best_leader(self, healthy: set[int], priorities: dict[int, int]) -> None:
        """The best site takes the lead and keeps it, and the distance alone makes no request fail."""
        leaders, delays, cases = (
            self.checker.leaders,
            self.network.delays_ms,
            self.machines.books.verdicts.cases,
        )
        ranks = {n: (priorities[n], sites.majority_ms(delays, n, healthy, len(priorities))) for n in healthy}

        def is_settled() -> bool:
            leader = self.nodes[leaders[max(leaders)]]
            if leader.node_id not in healthy or leader.role is not Role.LEADER:
                return False
            return not any(sites.must_lead(each, ranks[leader.node_id]) for each in ranks.values())

        first = max(leaders)
        # At first the nodes may still act on round trips from before the faults stopped.
        self._run_for(sites.DISTANCE_SAMPLES * (sites.FARTHEST_MS + sites.PING_MS))
        self._run_for(sites.REMEMBERED_HOURS * sites.HOUR_MS)
        self._until(is_settled, 3 * (sites.HOLD_MS + sites.SETTLE_MS), f"leader at the best site of {ranks}")
        self._run_for(2 * sites.FARTHEST_MS)  # for all nodes to follow it
        term, since = max(leaders), self.now
        self._run_for(sites.HOLD_MS + sites.SETTLE_MS)
        later = [leaders[each] for each in sorted(leaders) if each >= term]
        # Near the margin, the noise decides when a better node takes over.
        if not all(sites.may_lead(ranks[b], ranks[a]) for a, b in pairwise(later)):
            violated(f"needless elections among {ranks}: the leaders were {later}; {self.describe()}")
        for request, reply in self.workload.refused:
            if request.began_ms >= since and request.node.node_id in healthy and len(later) == 1:
                violated(f"a healthy cluster answers {request.commands} with {reply}; {self.describe()}")
        cases["distant clusters that settled"] += 1
        cases["distant clusters with leases"] += self.scenario.options.lease_reads
        cases["leaders moved to a better site"] += leaders[first] != later[-1]
        cases["leaders chosen by priority"] += len({priority for priority, _ in ranks.values()}) > 1

    def _run_for(self, span_ms: float) -> None:
        end = self.now + span_ms
        while self.now < end:
            self.step()

    def _in_force(self) -> CoreOptions:
        """Return the longest timeouts that a node has had, or must have for the longest link."""
        delays = self.network.delays_ms
        trips = [delays[a, b] + delays[b, a] for a, b in delays]
        return _for_distance(
            self.scenario.options, max(*trips, 0, *(n.longest_round_trip_ms for n in self.nodes.values()))
        )

    def _expect_closed_periods(self, limit_ms: float) -> None:
        periods = self.machines.books.periods
        ended = periods.ended(self.machines.model.at_ms)
        self._until(lambda: len(periods.closed) >= ended, limit_ms, f"close of {ended} periods")

    def _expect_projection(self, index: int, limit_ms: float) -> None:
        mongo = self.mongo
        if mongo is not None:
            mongo.calm = True
            self._until(lambda: mongo.checkpoint >= index, limit_ms, f"projection of {index}")

    def _check_machines(self) -> None:
        """The real digests, and the ledger's own opinion of itself."""
        for node in self.nodes.values():
            if node.process is not None:
                self.machines.compare_digest(node, node.process.machine)
        newest = max(
            (node.process.machine for node in self.nodes.values() if node.process is not None),
            key=lambda machine: machine.applied_index,
        )
        check_ledger(newest.ledger)
        if newest.applied_index == self.machines.last_index:
            self.machines.books.periods.compare(newest.ledger, newest.applied_index)
        if self.mongo is not None:
            self.mongo.check_rows(newest.ledger)
            self.mongo.check_times()
            self._check_money(self.mongo)

    def _check_money(self, mongo: Mongo) -> None:
        """MongoDB has the books, and a restore of the first snapshot gets them back."""
        money, backup = self.machines.books.money, self.machines.backup
        if money.transactions and money.index <= mongo.checkpoint and not money.is_booking:
            money.check_documents(mongo.tables)
            if backup:
                settings, at_ms = self.machines.books.settings, self.machines.model.at_ms
                ledger = restored(backup, mongo, at_ms)
                money.compare(ledger, "after a restore")
                if 0 < settings.index <= mongo.checkpoint:
                    settings.check_restore(ledger, at_ms)
                if self.machines.books.revisions.index <= mongo.checkpoint:
                    self.machines.books.revisions.compare(ledger, "after a restore")
                money.cases["books restored"] += 1

    def _expect_peace(self) -> None:
        """Everybody is up, also who was removed, and thinks perhaps that he is a voter: the leader stays
        (thesis 4.2.3), once all clocks are right."""
        self.network.heal()
        for host in self.hosts.values():
            host.synchronize_clock(self.now)
            if host.node.process is not None:
                # Without sites the nodes rarely ping, so one slow pong makes another node look nearer.
                host.node.process.parts.placement.hold(inf)
        until = self.now + 3 * self.scenario.options.election_timeout_max_ms
        while self.now < until:
            self.step()
        terms = max(self.checker.leaders)
        while self.now < until + 4 * self.scenario.options.election_timeout_max_ms:
            self.step()
        if max(self.checker.leaders) > terms:
            violated(f"term {terms} did not last though nothing was wrong; {self.describe()}")

    def _draw_healthy(self) -> set[int]:
        """Everyone, or as few as can be elected and commit in whatever configuration may be in force."""
        healthy = set(self.hosts) - self.members.refused - self.members.damaged
        if not self.members.is_available(healthy):
            violated(f"not even all nodes are a majority of {self.members.possible()}; {self.describe()}")
        rng = self.plan.stream("healing")
        if rng.random() < 0.5:
            for node_id in rng.sample(sorted(healthy), len(healthy)):
                if self.members.is_available(healthy - {node_id}):
                    healthy.discard(node_id)
        return healthy

    def _patience_ms(self) -> float:
        """Time for some elections, to send a whole log entry by entry through the smallest window, and for
        clients to come to every node."""
        faults = self.faults
        per_entry = 2 * faults.delay_ms[1] + faults.fsync_ms[1] + 5
        entries = max(node.disk.last_index for node in self.nodes.values()) + 20
        elections = 25 * self._in_force().election_timeout_max_ms
        if self.scenario.snapshots is not None:
            elections += 10 * (per_entry + 100) + 2 * self.scenario.snapshots.load_ms[1]
        return elections + faults.long_delay_ms + entries * per_entry + 100 * self._client_every_ms()

    def _client_every_ms(self) -> float:
        """When calm, clients must not keep who lags behind from ever catching up."""
        slower = self.calm and has_small_windows(self.scenario)
        return self.scenario.client_every_ms * (4 if slower else 1)

    def _until(self, condition: Callable[[], bool], limit_ms: float, what: str) -> None:
        end = self.now + limit_ms
        while not condition():
            if self.now > end:
                violated(f"no {what} within {limit_ms:.0f} ms; {self.describe()}")
            self.step()

    @property
    def installs(self) -> int:
        """How many received snapshots have become a machine."""
        return self.checker.installs

    def _has_progress(self, healthy: set[int]) -> bool:
        """A new command is applied at every healthy member; each answered a new read."""
        workload, fresh = self.workload, self.workload.fresh
        if workload.fresh_index is None:
            return False
        configuration, last_read = self.members.committed(), workload.last_read_answered
        for n in healthy:
            lags = len(self.nodes[n].applied) < workload.fresh_index or last_read.get(n, -1) < fresh
            if lags and configuration.has(n) and not self.members.is_lost(n, configuration):
                return False
        return True

    def _is_answered(self, healthy: set[int]) -> bool:
        """Whatever the outcome, nobody waits long for an answer."""
        patience = 4 * self._in_force().request_deadline_ms
        return self.workload.oldest_waiting(healthy) >= self.now - patience

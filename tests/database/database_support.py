"""For the database tests: a small ledger with an outbox (the model that MongoDB must equal)."""

from __future__ import annotations

import threading
import time
from typing import Any
from uuid import uuid4

import msgspec

from super_node.database.client import new_client
from super_node.database.documents import row_document, summary_document
from super_node.database.projector import Projector
from super_node.ledger.enrollment.followers import Follower
from super_node.ledger.measurement.intervals import ClosedInterval
from super_node.ledger.outbox import DayRow, IntervalRecord, PackedOutcome, ProjectionBatch
from super_node.ledger.points.claims import Claim
from tests.support.documents import interval_document, reward_document


class Model:
    """The replicated ledger, as every node has it. started_ms tells one life of a cluster from another."""

    def __init__(self, started_ms: int | None = None, followers: int = 5) -> None:
        self.started_ms = int(time.time() * 1000) if started_ms is None else started_ms
        self.cluster_id = uuid4().hex
        self.lock = threading.Lock()
        self.changed = threading.Condition(self.lock)
        self.index = 0
        self.projected = 0
        self.interval = 0
        self.names = [f"w{number}" for number in range(followers)]
        self.rewards: dict[str, Follower] = {}
        self.records: list[IntervalRecord] = []
        self.claims: list[Claim] = []
        self.touched: dict[str, int] = {}

    def close_interval(self, term: int = 1, leader: int = 1) -> None:
        """One entry: every follower gets an outcome and a new balance."""
        with self.lock:
            self.index += 1
            self.interval += 1
            at_ms = self.started_ms + self.interval * 2000
            outcomes: list[PackedOutcome] = []
            for position, name in enumerate(self.names):
                hit = (position + self.interval) % 3 != 0
                old = self.rewards.get(name)
                row = Follower(
                    ordinal=position,
                    id=name,
                    kind="outside",
                    address=f"10.0.0.{position}:1",
                    state="active",
                    balance=(old.balance if old else 0) + (10 if hit else -5),
                    earned=(old.earned if old else 0) + (10 if hit else 0),
                    penalties=(old.penalties if old else 0) + (0 if hit else 5),
                    claimed=old.claimed if old else 0,
                    misses_in_row=0 if hit else 1,
                    spam=0,
                    banned_until=None,
                    joined_at=self.started_ms,
                    updated_at=at_ms,
                    applied_index=self.index,
                )
                self._follower(row)
                outcomes.append((name, int(hit), 10 if hit else -5, row.balance, b"work" if hit else None))
            hits = sum(outcome[1] for outcome in outcomes)
            closed = ClosedInterval(
                number=self.interval,
                opened_at=at_ms - 2000,
                due_at=at_ms,
                closed_at=at_ms,
                leader=leader,
                term=term,
                expected=len(outcomes),
                answered=hits,
                missed=len(outcomes) - hits,
                excused=0,
                earned=10 * hits,
                penalties=5 * (len(outcomes) - hits),
                excuse=None,
            )
            packed = msgspec.msgpack.encode(outcomes)
            self.records.append(IntervalRecord(self.index, closed, len(outcomes), packed))
            self.changed.notify_all()

    def claim(self, name: str, amount: int) -> None:
        """One entry: amount is taken off the balance."""
        with self.lock:
            self.index += 1
            old = self.rewards[name]
            new = msgspec.structs.replace(
                old,
                balance=old.balance - amount,
                claimed=old.claimed + amount,
                applied_index=self.index,
            )
            self._follower(new)
            self.claims.append(
                Claim(
                    id=f"claim-{self.index}",
                    node=name,
                    amount=amount,
                    at=self.started_ms,
                    accepted=True,
                    balance=new.balance,
                    penalty=0,
                    applied_index=self.index,
                )
            )
            self.changed.notify_all()

    def _follower(self, row: Follower) -> None:
        self.rewards[row.id] = row
        self.touched[row.id] = row.applied_index

    def trim(self, index: int) -> None:
        """~PROJECTED."""
        with self.lock:
            if index <= self.projected:
                return
            self.projected = index
            for name in [name for name, changed_at in self.touched.items() if changed_at <= index]:
                del self.touched[name]

    def batch(self, max_entries: int, begin: int | None = None) -> ProjectionBatch | None:
        """The oldest unprojected entries' rows, or two followers from that ordinal on."""
        if begin is not None:
            some, end = tuple(self.rewards.values())[begin : begin + 2], begin + 2
            next_ordinal = end if end < len(self.rewards) else None
            claims = () if begin else tuple(self.claims)
            return ProjectionBatch(self.projected, some, rows=claims, next_ordinal=next_ordinal)
        upto = min(self.index, self.projected + max_entries)
        if upto == self.projected:
            return None
        return ProjectionBatch(
            upto_index=upto,
            rewards=tuple(self.rewards[name] for name in self.touched),
            records=tuple(row for row in self.records if self.projected < row.applied_index <= upto),
            rows=tuple(row for row in self.claims if self.projected < row.applied_index <= upto),
        )

    def documents(self, intervals_from: int = 0) -> dict[str, dict[str, Any]]:
        """What MongoDB must hold; intervals_from: outcomes up to that index may be lost."""
        return {
            "rewards": {row.id: reward_document(row) for row in self.rewards.values()},
            "intervals": {
                f"{row.interval}/{row.node}": interval_document(row)
                for record in self.records
                if record.applied_index > intervals_from
                for row in record.rows()
            },
            "summary": {
                str(record.interval.number): summary_document(record.interval)
                for record in self.records
                if record.applied_index > intervals_from
            },
            "days": {
                f"{row.id}": row_document(DayRow.of(row, row.applied_index))[1]
                for row in self.rewards.values()
            },
            "claims": {row.id: row_document(row)[1] for row in self.claims},
        }


class NodeSource:
    """One node's view of the model: a ProjectionSource."""

    def __init__(self, model: Model, *, leader: bool = True, max_entries: int = 20) -> None:
        self.model = model
        self.leader = leader
        self.max_entries = max_entries
        self.asked_full: list[int] = []  # from which ordinals on
        self.acknowledged: list[int] = []

    def pull(self, begin: int | None, timeout_s: float) -> ProjectionBatch | None:
        self.asked_full += [] if begin is None else [begin]
        with self.model.changed:
            if not self.leader:
                self.model.changed.wait(min(timeout_s, 0.05))
                return None
            if begin is None and self.model.index == self.model.projected:
                self.model.changed.wait(min(timeout_s, 0.05))
            return self.model.batch(self.max_entries, begin)

    def written(self, upto_index: int) -> None:
        self.acknowledged.append(upto_index)
        if self.leader:
            self.model.trim(upto_index)

    def applied_index(self) -> int | None:
        return self.model.index if self.leader else None

    def projected_index(self) -> int:
        return self.model.projected

    def cluster_id(self) -> str:
        return self.model.cluster_id


def stored(database: Any) -> dict[str, dict[str, Any]]:
    """What MongoDB holds, in the form of Model.documents()."""
    return {
        "rewards": {d["_id"]: d for d in database["rewards"].find()},
        "intervals": {f"{d['_id']['interval']}/{d['_id']['node']}": d for d in database["intervals"].find()},
        "summary": {str(d["_id"]): d for d in database["summary"].find()},
        "days": {d["node"]: d for d in database["days"].find()},
        "claims": {d["_id"]["claim"]: d for d in database["claims"].find()},
    }


class Projectors:
    """Makes projectors and stops them at the end; a fatal exception that no test took out fails the test."""

    def __init__(self) -> None:
        self.made: list[Projector] = []
        self.fatal: list[tuple[str, BaseException]] = []

    def __call__(self, source: Any, uri: str, name: str, *, node_id: int = 1, **options: Any) -> Projector:
        listeners, timeout_ms = options.pop("listeners", ()), options.pop("timeout_ms", 1000)
        factory = options.pop(
            "factory", lambda: new_client(uri, timeout_ms=timeout_ms, event_listeners=listeners)
        )
        options = {"uri": uri, "intervals_ttl_days": 30, "foreign_confirm_s": 0.1, **options}
        projector = Projector(
            source, factory, name, "test", node_id, on_fatal=lambda *what: self.fatal.append(what), **options
        )
        self.made.append(projector)
        return projector

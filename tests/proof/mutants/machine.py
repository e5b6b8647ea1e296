"""Bugs put back into machine, ledger and database, by file."""

from __future__ import annotations

from tests.proof.mutants.catalogue import Mutant

MUTANTS = (
    Mutant(
        0,
        "database/writer.py",
        '    return {**keys, "applied_index": {"$not": {"$gte": document["applied_index"]}}}\n',
        "    return keys\n",
        "a deposed leader writes over the documents of its successor",
    ),
    Mutant(
        0,
        "ledger/balances.py",
        "    first = ledger.claims.get(key(follower_id, claim_id))\n",
        "    first = None\n",
        "a claim is paid twice",
    ),
    Mutant(
        0,
        "ledger/rewards.py",
        "        ledger.intervals.open = ledger.intervals.verdict = None\n",
        "        ledger.intervals.verdict = None\n",
        "an interval is closed twice",
    ),
    Mutant(
        0,
        "ledger/rewards.py",
        "    blamed = silent if excuse is None else 0\n",
        "    blamed = silent\n",
        "a penalty for an excused miss",
    ),
    Mutant(
        0,
        "ledger/rewards.py",
        "            interval.turns[follower_id] = data\n",
        "",
        "a report is acknowledged and forgotten",
    ),
    Mutant(
        0,
        "ledger/state.py",
        '    "intervals.open": OpenInterval | None,\n',
        "",
        "a snapshot forgets the open interval",
    ),
    Mutant(
        0,
        "ledger/state.py",
        '    "intervals.verdict": Verdict | None,\n',
        "",
        "a snapshot between two pieces forgets that the interval is over",
    ),
    Mutant(
        0,
        "machine/machine.py",
        "        self.kv.advance(at_ms, index)\n",
        '        self.kv.advance(__import__("time").time_ns() // 1_000_000, index)\n',
        "a machine reads the local clock",
    ),
    Mutant(
        0,
        "machine/machine.py",
        "Context(self.applied_index, self.applied_term, self.kv.at_ms, self.rules)",
        "Context(self.applied_index, self.applied_term, self.kv.at_ms, self.newest_rules)",
        "a node judges by the newest rules that it knows",
    ),
    Mutant(
        52,
        "machine/sessions.py",
        "        kept = session.answers.get(number)\n",
        "        kept = None\n",
        "a retry is carried out again",
    ),
    Mutant(
        52,
        "machine/snapshot.py",
        '    "sessions.by_name": dict[bytes, Session],\n',
        "",
        "a session is forgotten by a snapshot",
    ),
)

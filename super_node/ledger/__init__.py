"""The rules for followers: who is enrolled, how long each was up, and what each has earned.

Everything here is a function of the sequence of (context, command) alone. It uses no clock, configuration,
randomness or I/O, so all nodes that have applied the same log entries hold the same ledger, byte for byte.

    enrollment/    followers and their terms, owners and their requests, the audit trail
    measurement/   intervals, what the nodes observed, uptime and maintenance
    points/        rewards, penalties, balances and claims
    money/         pay periods, the owners' shares, and the recorded payouts
    notification/  the notices for owners and the operator
    views/         what clients, pages and metrics read
    restore/       brings a ledger from a backup up to date

`Ledger` in state.py holds all of the state. Each folder has two kinds of module: those that define a part of
the state, which state.py imports, and those that implement commands, which import state.py. The other modules
beside it serve all folders: argument parsers, field types, events for subscribers, and MongoDB's outbox.
"""

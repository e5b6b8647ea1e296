"""The rules for followers: who is enrolled, how long each was up, and what each has earned.

Everything here is a function of the sequence of (context, command) alone. It uses no clock, configuration,
randomness or I/O, so all nodes that have applied the same log entries hold the same ledger, byte for byte.

    enrollment/    followers and their terms, owners and their requests, the audit trail
    turns/         opens and closes the intervals, and takes each result through the next three folders
    measurement/   what the nodes observed, uptime and maintenance
    points/        rewards, penalties, balances and claims
    money/         pay periods, the owners' shares, excuses and corrections, payouts and the books
    notification/  the notices for owners and the operator
    views/         what clients, pages and metrics read

`Ledger` in state.py holds the parts of the state. Each folder has three kinds of module: the parts, which
state.py imports; the rules and the commands' handlers, which import state.py; and the typed replies,
which ledger_client/ decodes. handlers.py explains how a command reaches its handler.

The ledger computes no amounts. pay/compute.py does that from the shares of money/shares.py, and the ledger
checks the result (money/budget.py) and books it (money/booking.py).
"""

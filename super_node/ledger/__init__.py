"""Who did their work: followers, intervals, rewards. Pure rules, no clock, config, random or I/O.

Everything in here is a function of the sequence of (context, command) alone, so that every node that has
applied the same log entries holds the same ledger, byte for byte.

    state.py       Ledger: all of the state
    admission.py   JOIN, LEAVE, RETIRE, bans, PARDON
    rewards.py     an interval opens, followers REPORT, it closes and pays them
    services.py    CHECK and WEIGHT; the turns that no report decides
    findings.py    what the nodes saw, and what their majority makes of it
    check_types.py the types and options of health checks
    measurement.py whether a turn shows a follower up or down
    uptime.py      each follower's time, health and outages
    away.py        announced maintenance and its budget
    times.py       moments as commands take them
    windows.py     maintenance that an admin announces for many followers
    corrections.py past downtime becomes maintenance
    roster.py      FOLLOWER SET, and the commands of the fleet file
    owners.py      owners and their accounts
    audit.py       reads who changed what; records.py has the stored rows
    why.py         why a turn ended as it did, in words; response times
    balances.py    one balance changes: CLAIM and ADJUST
    own_claims.py  lists accepted CLAIMs until they are marked as paid
    payouts.py     all are paid out, or get it back
    periods.py     the pay periods; period_commands.py plans, closes and reads them
    tally.py       each follower's time and points by period; shares.py sums them by owner
    period_payouts.py  the payout of a period; payments.py has its stored rows
    queries.py     the commands that only read
    notices.py     what owners are to hear of; notice_commands.py: FOLLOWER NOTIFY and NOTICE
    watch.py       when an outage or a certificate is announced
    unmeasured.py  why services cannot be measured
    events.py      what subscribers receive
    outbox.py      what MongoDB has not got yet
    takeover.py    a restored ledger takes over what MongoDB knows
"""

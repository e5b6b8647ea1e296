"""Previews, makes, undoes and lists payouts, and assembles their files.

    period_payout.py   pays money for a period: start with `pay_period`
    owed_payout.py     pays what the books owe, without a period
    points_payout.py   claims whole balances, without a period
    runs.py            what all three share, including `undo` and `mark_paid`
    settlement.py      reads the shares and the balances, and calls pay/compute.py
    recompute.py       checks a recorded payout against the cluster's figures
    review.py          reads a payout before and after it is made, and changes nothing
    concerns/          what a payer must know: start with `concerns`; concern.py has the type and the codes
    approvals.py       approves a payout and its token
    unattended.py      what a cron job may do
    exports.py         drafts and records its payment files
    payment_files.py   assigns payments to the files for a bank or a wallet
    file_contents.py   groups payments by the file that has sent them
    audit_copy.py      the recorded files as a text that no bank accepts
    statements.py      the owners' statements, from statement_facts.py and movements.py, and the record
    downloads.py       each of a payout's files as one download
    money_list.py      a period's payout as rows or JSON
    periods.py         finds a period, and reports its figures
    payout_overview.py lists payouts, unpaid periods and the followers' own claims

The ledger records a payout's progress, so every operation is idempotent. A payout can be repeated,
interrupted or run twice at once: every point is claimed once, and the list is the same. All operations raise
ClusterError.

Notes, warnings and reasons are part of the command line's JSON, so programs may depend on their wording.
"""

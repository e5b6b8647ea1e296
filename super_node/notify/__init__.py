"""The notification daemon that `super-node notify` runs.

It notifies owners of outages, certificates and payouts, and alerts the operator to problems in the cluster.

    daemon.py      the main loop                         notifier.py   which message goes where, and when
    addresses.py   the address file                      messages.py   the text of each message
    alerts.py      which problems the cluster has        delivery.py   sends a message through apprise
    marks.py       delivery progress, kept in the ledger
    logins.py      the mails with login links
    payments.py    who is notified of a payout
    shared_outages.py  whether a message waits for other services
"""

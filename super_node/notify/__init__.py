"""The notifier, which runs as a child of a node or as the daemon `super-node notify`.

It notifies owners of outages, certificates and payouts, and alerts the operator to problems in the cluster.

    embedded.py, daemon.py   the two main loops; service.py has what they share
    notifier.py              which message goes where, and when
    addresses.py             the address file
    alerts.py                which problems have lasted; sent_alerts.py: who has received them
    events.py                a notice as one recipient gets it; event_texts.py: the text of each kind
    messages.py, logins.py   the title and body of each message
    payments.py              who is notified of a payout
    work.py                  the staff's pending work, and its reminders
    shared_outages.py        whether a message waits for other services
    delivery.py              sends a message
    delivery_health.py       whether that works
    server_check.py          whether a mail server would deliver
    marks.py                 delivery progress, kept in the ledger
"""

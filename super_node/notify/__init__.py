"""The notifier, which runs as a child of a node or as the daemon `super-node notify`.

It notifies owners of outages, certificates and payouts, and alerts the operator to problems in the cluster.

    embedded.py, daemon.py   the two main loops; service.py has what they share
    notifier.py              which message goes where, and when
    addresses.py             the address file
    alerts.py                which problems have lasted; sent_alerts.py: who has received them
    events.py                a notice as one recipient gets it
    event_texts.py           the letter for each kind, with pay_texts.py and staff.py
    messages.py, logins.py   one letter for several events or alerts; letters.py: the form of all letters
    webhook_fields.py        the fields of a webhook's JSON
    outage_mail.py           the operator's mails about services that are down together
    payments.py              who is notified of a payout
    work.py                  the staff's pending work, and its reminders
    shared_outages.py        whether a message waits for other services
    delivery.py              sends a message
    delivery_health.py       whether that works
    server_check.py          whether a mail server would deliver
    marks.py                 delivery progress, kept in the ledger
"""

"""Creates a new cluster from what is left of a lost cluster. Begin with `restore` in new_cluster.py.

There are four sources. They are applied in this order, and each adds to the sources before it.

    backup    A backup or a snapshot file (saved_state.py). It has all replicated state at one log index.
    log       The entries after the snapshot in a surviving node's data directory (survivor.py). They bring
              all replicated state forward, so "backup" below means the state after the log.
    MongoDB   The ledger's rows after that index (from_mongodb/). The last writes may be missing.
    lists     The files that `payout` wrote, given with --paid (from_lists/). They stand in for MongoDB.

    state                                        comes from
    keys, users, logins, notification addresses  backup; MongoDB's audit trail repeats later revocations
    secrets of checks, pushes and settings       backup; MongoDB only shows that a secret is outdated
    services, owners, maintenance windows        backup, then MongoDB
    owners' accounts                             backup, then MongoDB, then lists
    uptime, points, periods and their figures    backup, then MongoDB; time that both lack is unmeasured
    excuses, corrections, requests               backup, then MongoDB, mostly its audit trail
    pay plans, shared settings, site names       backup, then MongoDB; the new config.yaml may change them
    payouts and their claims                     backup, then MongoDB, then lists
    the books: balances and payments             backup, then MongoDB's journal, then lists
    notices                                      backup; they count as sent if MongoDB has anything later
    the lost machines' config.yaml               backup, for the keys in lost_config.py
    members, cluster id, node identities         new, for the nodes of the new config.yaml (directories.py)

No balance of money is stored: ledger/money/books.py derives it from the journal. from_mongodb/later_books.py
continues the journal, and from_lists/listed_payouts.py books any difference that a list shows. A list has
all balances as they were when it was saved, and the newest books apply: a list's, MongoDB's or the backup's.

Where the sources do not establish an owner's money, the restore records a doubt in the books
(ledger/money/doubts.py), and the next payout's review shows it. --backup-only and --drill use neither MongoDB
nor lists, and record no doubt.
"""

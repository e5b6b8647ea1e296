"""Which rules judge the entries of the log. Their version stands in the log, so all nodes judge alike.

    version  from here on
    1        as the first release, 0.1.0
    2        a claim that was refused is judged anew once the balance covers it
    3        a payout's claims are told from its followers' own; it can leave the cluster's nodes out and be
             undone. An answer that comes too late to one's own turn is no spam. A jump of the
             log's time does not change when a follower is told to come
    4        the user `default` has the same sessions with a users file and without
    5        the turns of a large interval are dealt and judged in pieces, each an entry of its own
    6        the cluster has users of its own: ACL SETUSER, ACL DELUSER, ~AS
    7        more of Redis' commands for values and keys; the scripts of machine/scripts.py; nodes pass
             published messages on
    8        a follower can have a check, a weight and announced maintenance; a majority of the nodes judges
             checks and members

A cluster begins with version 1. The leader raises it with the entry `~RULES n` once every member has said
that it knows n, so nodes of two releases never judge one entry differently. All entries before it are judged
as they were, for ever.

To change a rule: add a version here, and let the rule ask for it (Context.rules, Machine.rules). What the
state holds may change with the version too: see machine/snapshot.py.
"""

from __future__ import annotations

FIRST, NEWEST = 1, 8


class OtherReleaseError(Exception):
    """Another release has written this, and this one must not go on with it. The text names what was found,
    what this release knows, and the cure. To start again does not help: the process ends with exit code 2."""

"""Whether a follower was up, down, in maintenance or unmeasured, as time."""

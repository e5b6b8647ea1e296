"""Everything on one machine: the demo, its MongoDB, the reference follower."""

"""`super-node fleet`: the fleet as a file, and the commands that inspect and correct it."""

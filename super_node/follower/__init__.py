"""The follower program, which reports to the cluster in each of its turns, and its access file."""

"""The command `cli`, a shell like redis-cli."""

"""The program `super-raft`. main.py is its entry point."""

"""Runs a user's StateMachine: its commands, snapshots, upgrades and watches. Start reading at machine.py."""

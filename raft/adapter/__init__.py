"""Implements raft/application.py for a user's StateMachine. Start reading at application.py."""

"""Schedules whose nodes replicate a user's StateMachine through raft/adapter. Begin at simulation.py."""

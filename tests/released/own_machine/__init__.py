"""The data directory of a user's StateMachine, as each release writes it: NAME.tar.gz in this folder."""

"""The server side of the Redis protocol. port.py reads the commands, and dispatch.py routes them."""

"""The client side of the Redis port: how commands, notify and followers talk to a running cluster."""

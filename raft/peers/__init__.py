"""The TCP connections between the nodes. Start reading at network.py."""

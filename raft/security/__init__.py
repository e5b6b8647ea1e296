"""TLS between the nodes, and the certificates that it needs."""

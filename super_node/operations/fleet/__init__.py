"""The fleet: its file, the changes that a file makes, and maintenance for many followers at once."""

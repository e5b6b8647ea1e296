"""The commands of the program: one module a command, and what they share."""

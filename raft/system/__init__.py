"""Wrappers for the operating system and the interpreter: sockets, forks, timers, memory and logging."""

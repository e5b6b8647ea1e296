"""What every part needs of the process that it runs in: the program's own name, and quick sockets."""

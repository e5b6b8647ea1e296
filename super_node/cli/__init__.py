"""The commands of the program, one module each, and the options and output that they share."""

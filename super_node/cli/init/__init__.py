"""The command `init`, which generates the files of a new cluster."""

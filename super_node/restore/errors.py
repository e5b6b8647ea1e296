"""The error with which a restore ends."""


class RestoreError(Exception):
    """Nothing was restored and nothing has changed. The message names the file."""

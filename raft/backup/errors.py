"""The errors with which a backup or a restore ends."""


class BackupError(Exception):
    """A backup cannot be taken or read. The message names the file or the directory, and the fix."""


class TransferError(BackupError):
    """A node has not delivered its whole snapshot. Another node may succeed."""


class RestoreError(Exception):
    """Nothing was restored and nothing has changed. The message names the file."""

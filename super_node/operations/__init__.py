"""What a user can do with a cluster, independent of the command line and the web pages that offer it.

An operation takes an `Asker` and typed arguments, and returns data or bytes. It reports a refusal as a typed
error, and progress through an optional callable. It does not parse arguments, print, prompt or read the
environment: that is the caller's job.
"""

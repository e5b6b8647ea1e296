"""Daemon threads neither delay nor disturb the exit of the program."""

from __future__ import annotations

import subprocess
import sys

import pytest

from super_node.runtime.program import ROOT

# The threads stand for connections to distant nodes that are still being opened when a command ends.
PROGRAM = """
import atexit, ssl, sys, super_node.cli.main
from super_node.runtime.threads import DaemonThreads

def connect():
    while True:
        ssl.create_default_context()

def command(arguments):
    atexit.register(print, "cleaned up")
    for _ in range(4):
        DaemonThreads().submit(connect)
    return int(sys.argv[1])

super_node.cli.main._run = command
sys.exit(super_node.main())
"""


@pytest.mark.process
@pytest.mark.parametrize("exit_code", [0, 1])
def test_a_command_exits_normally_while_threads_use_openssl(exit_code: int) -> None:
    for _ in range(4):  # a crash depends on timing
        command = [sys.executable, "-c", PROGRAM, str(exit_code)]
        ended = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False)
        assert (ended.returncode, ended.stdout, ended.stderr) == (exit_code, "cleaned up\n", "")

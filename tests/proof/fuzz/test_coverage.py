"""Without coverage or seeds, libFuzzer finds nothing and still exits with 0."""

from __future__ import annotations

import re
import subprocess
import sys

import pytest

from tests.support.cluster import ROOT


def test_the_fuzzer_measures_coverage_and_keeps_its_seeds() -> None:
    pytest.importorskip("atheris")
    command = [sys.executable, "-m", "tests.proof.fuzz", "message", "--runs", "100"]
    output = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=True).stderr
    started = re.search(r"INITED cov: \d+ ft: \d+ corp: (\d+)", output)
    assert started and int(started[1]) > 1, output

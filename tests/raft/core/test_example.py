"""The program on the architecture page that drives the core with a state machine of its own."""

from __future__ import annotations

import re

import pytest

from tests.support.cluster import ROOT


def test_the_example_prints_what_the_page_says(capsys: pytest.CaptureFixture[str]) -> None:
    section = (ROOT / "docs/internals/architecture.md").read_text(encoding="utf-8").split("\n### ")[-1]
    ((program, printed),) = re.findall(r"(?s)```python\n(.*?)```\s+It prints `(.*?)`", section)
    exec(program, {})
    assert capsys.readouterr().out.strip() == printed

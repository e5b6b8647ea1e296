"""Selects the rules of the pages' stylesheet that a statement needs.

Every statement includes its style, and a payout can have thousands of statements. So a rule is left out
unless the template has the elements, attributes and classes that the rule's selector requires.
"""

from __future__ import annotations

import re
from functools import cache
from pathlib import Path

TEMPLATE = Path(__file__).parents[1] / "templates" / "statement.html"
_STYLESHEET = Path(__file__).parents[1] / "web" / "static" / "style.css"

_COMMENT = re.compile(r"/\*.*?\*/", re.DOTALL)
_RULE = re.compile(r"(?P<selectors>[^{}]+)\{[^{}]*\}")
_EMPTY_BLOCK = re.compile(r"@[^{}]+\{\}")
_INNERMOST_FUNCTION = re.compile(r":(?P<name>[\w-]+)\((?P<selectors>[^()]*)\)")
_REQUIRED_NAME = re.compile(r'[.#][\w-]+|(?<![\w:"-])[a-z][\w-]*')


@cache
def statement_style() -> str:
    """Return the content of a statement's <style> element."""
    return used_rules(_STYLESHEET.read_text("utf-8"), TEMPLATE.read_text("utf-8"))


def used_rules(stylesheet: str, template: str) -> str:
    """Return the rules that can apply to a template without ids, macros or computed classes."""
    names = {"html", "body", "tbody", "open"}  # a browser adds these
    names.update(re.findall(r"<(\w+)", template))
    names.update(re.findall(r'([\w-]+)="', template))
    for classes in re.findall(r'class="([^"]*)"', template):
        names.update(f".{name}" for name in classes.split())

    def if_used(rule: re.Match[str]) -> str:
        selectors = rule["selectors"]
        return rule[0] if selectors.startswith("@") or _can_match(selectors, names) else ""

    compact = re.sub(r"\s*([{};,])\s*", r"\1", _COMMENT.sub("", stylesheet)).strip()
    return _EMPTY_BLOCK.sub("", _RULE.sub(if_used, compact)).replace(": ", ":").replace(";}", "}")


def _can_match(selectors: str, names: set[str]) -> bool:
    while function := _INNERMOST_FUNCTION.search(selectors):
        is_unmet = function["name"] in ("is", "where", "has") and not _can_match(function["selectors"], names)
        selectors = selectors.replace(function[0], "#unmet" if is_unmet else "")
    return any(names.issuperset(_REQUIRED_NAME.findall(selector)) for selector in selectors.split(","))

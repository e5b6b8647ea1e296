"""The kinds of values that only the product's keys have: amounts, tables, fixed words and secrets."""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping
from typing import Any, override

from msgspec import inspect

from super_node.raft.settings.values import WRONG, Reading, bare, choices, is_word, trimmed
from super_node.settings.amounts import read_amount, read_factor, read_uptime
from super_node.settings.keys import AMOUNT, DECIMAL, PERCENT, Settings

SECRETS = (
    "database.uri",
    "security.login.secret",
    "notify.mail_server",
    "notify.alerts",
    "notify.heartbeat_url",
)
_ADVERBS = {"daily": "day", "weekly": "week", "monthly": "month", "yearly": "year"}
_EXACT_READERS = {AMOUNT: read_amount, PERCENT: read_uptime, DECIMAL: read_factor}  # by a type's pattern


class ProductReading(Reading[Settings]):
    """Goes through the values of one config.yaml, and gathers all that is wrong with them."""

    @override
    def value(self, given: Any, kind: inspect.Type, key: str) -> Any:
        for each in map(bare, choices(kind)):
            if isinstance(each, inspect.DictType) and isinstance(given, Mapping) and given:
                return self._table(given, each, key)
        return super().value(given, kind, key)

    def _table(self, given: Mapping[Any, Any], kind: inspect.DictType, key: str) -> Any:
        found, errors = {}, len(self.errors)
        for typed, value in given.items():
            name = self.value(typed, kind.key_type, key)
            if name in found:
                self.refuse(key, f"has {name} twice: remove one")
            elif name is not WRONG:
                found[name] = self.value(value, kind.value_type, f"{key}[{name}]")
        return found if len(self.errors) == errors else WRONG

    @override
    def text(self, text: str, key: str) -> Any:
        if key == "security.login.secret" and text != trimmed(text):
            self.warn(
                key,
                "begins or ends with spaces, a line break or typographic quotes, which are part of the "
                "secret",
            )
        if key == "rewards.follower_version" and "," in text:
            return self.refuse(key, f"put several versions in brackets: [{text}]")
        if key == "web.url":
            return text.removesuffix("/")
        return super().text(text, key)

    @override
    def scalar(self, given: Any, kind: inspect.Type, key: str) -> Any:
        if not is_word(given):
            return super().scalar(given, kind, key)

        text = trimmed(str(given))
        match kind:
            case inspect.LiteralType(values=words):
                meant = _ADVERBS.get(text.lower(), text.lower())
                return next((word for word in words if str(word).lower() == meant), WRONG)
            case inspect.StrType() if read := _exact_reader(kind):
                try:
                    return read(text)
                except ValueError:
                    return WRONG
            case inspect.StrType() if key == "security.login.secret" and not isinstance(given, bool):
                return str(given)
        return super().scalar(given, kind, key)

    @override
    def wanted(self, kind: inspect.Type, key: str) -> str:
        match kind:
            case inspect.LiteralType():
                return " or ".join(map(str, kind.values))
            case inspect.DictType(value_type=inspect.StructType()):
                return "one or more groups in braces, each with its budget, such as {gold: {pool: 3000}}"
            case inspect.DictType():
                return "one or more pairs of numbers in braces, such as {90: 0.5, 99: 1}"
        return super().wanted(kind, key)

    @override
    def may_be_secret(self, text: str, key: str) -> bool:
        """A value in place of a section, or one that runs into the next line, may have a secret too."""
        if any(secret.startswith(key.partition("[")[0]) for secret in SECRETS):
            return True
        return bool(re.search("mongodb.*:|secret", text)) or super().may_be_secret(text, key)

    @override
    def fix(self, given: Any, kind: inspect.Type, key: str) -> str:
        read = _exact_reader(bare(choices(kind)[0]))
        if read and is_word(given):
            try:
                read(trimmed(str(given)))
            except ValueError as problem:
                return f"; it {problem}"
        return super().fix(given, kind, key)


def _exact_reader(kind: inspect.Type) -> Callable[[str], str] | None:
    return _EXACT_READERS.get(kind.pattern or "") if isinstance(kind, inspect.StrType) else None

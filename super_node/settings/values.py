"""What a typed value means for its key, and what to say if it does not fit."""

from __future__ import annotations

import difflib
import functools
import glob
import logging
import os
import re
from collections.abc import Callable, Iterator, Mapping
from contextlib import suppress
from pathlib import Path
from typing import Any

import msgspec
from msgspec import inspect

from super_node.runtime.numbers import UNITS, parse_whole
from super_node.settings.amounts import read_amount, read_factor, read_uptime
from super_node.settings.files import NOT_UTF_8, ODD_SPACE, is_misread
from super_node.settings.keys import AMOUNT, DECIMAL, PERCENT, ConfigError, Settings

logger = logging.getLogger(__name__)


WRONG: Any = msgspec.UNSET  # in place of a value that does not fit
SECRETS = (
    "database.uri",
    "security.login.secret",
    "notify.mail_server",
    "notify.alerts",
    "notify.heartbeat_url",
)
PATH_KEYS = (
    "storage.data_dir",
    "backup.dir",
    "checks.ca",
    "web.logo",
    "security.users_file",
    "security.tls.cert",
    "security.tls.key",
    "security.tls.ca",
)
_TRUTH = dict.fromkeys(("true", "yes", "on", "1"), True) | dict.fromkeys(("false", "no", "off", "0"), False)
_VARIABLE = re.compile(r"\$[{A-Za-z]|%\w+%|\\")  # or a path of Windows
_MINUTES_AND_SECONDS = re.compile("([0-9]{1,20}):([0-5]?[0-9])")
_ADVERBS = {"daily": "day", "weekly": "week", "monthly": "month", "yearly": "year"}
_EXACT_READERS = {AMOUNT: read_amount, PERCENT: read_uptime, DECIMAL: read_factor}  # by a type's pattern
_LISTS = (inspect.TupleType, inspect.VarTupleType)


class Reading:
    """Goes through the values of one file, and gathers all that is wrong with them.

    folder: where the file lies. variables: by key, the environment variable that has set it. find_files:
    see load_settings.
    """

    def __init__(self, source: str, folder: Path, *, find_files: bool = False) -> None:
        self.variables: dict[str, str] = {}
        self.errors: list[ConfigError] = []
        self._source, self._folder = source, folder
        self._find_files = find_files

    def refuse(self, key: str, problem: str) -> Any:
        """Notes a mistake. Returns WRONG."""
        self.errors.append(self._told(key, problem))
        return WRONG

    def warn(self, key: str, problem: str) -> None:
        """Tells of what works, but may be meant otherwise."""
        logger.warning("%s", self._told(key, problem))

    def _told(self, key: str, problem: str) -> ConfigError:
        source = self._source
        for name, variable in self.variables.items():
            if key == name or key.startswith((f"{name}.", f"{name}[")):
                source = f"environment variable {variable}"
        return ConfigError(key, problem, source)

    def value(self, given: Any, kind: inspect.Type, key: str) -> Any:
        """What `given` means as a value of this kind, or WRONG. A section comes without its wrong keys."""
        if isinstance(given, str) and is_misread(given):
            return self.refuse(key, NOT_UTF_8)
        if isinstance(given, str) and re.search("[\ud800-\udfff]", given):
            return self.refuse(key, "contains an invalid Unicode character")
        for each in map(bare, choices(kind)):
            if isinstance(each, inspect.StructType):
                if isinstance(given, each.cls):
                    return given
                if isinstance(given, Mapping | None):
                    return self._section(given or {}, each, key)
            elif isinstance(each, _LISTS) and isinstance(given, list | tuple) and _fits(given, each):
                kinds = (
                    each.item_types if isinstance(each, inspect.TupleType) else (each.item_type,) * len(given)
                )
                if len(kinds) == len(given):
                    items = [self.value(item, kinds[n], f"{key}[{n}]") for n, item in enumerate(given)]
                    return WRONG if WRONG in items else items
            elif isinstance(each, inspect.DictType) and isinstance(given, Mapping) and given:
                return self._table(given, each, key)
            elif (found := scalar(given, each, key)) is not WRONG:
                return self._text(found, key) if isinstance(found, str) else self._number(found, given, key)
        return self.refuse(
            key, f"must be {_wanted(kind, key)}, got {shown(given, key)}{_fix(given, kind, key)}"
        )

    def _number(self, number: Any, given: Any, key: str) -> Any:
        if isinstance(given, str) and _MINUTES_AND_SECONDS.fullmatch(text := _trimmed(given)):
            return self.refuse(key, f"must have a unit, got {text}{_fix(text, None, key)}")
        return number

    def _section(self, given: Mapping[str, Any], kind: inspect.StructType, key: str) -> Any:
        kinds, prefix, found = {field.name: field.type for field in kind.fields}, key and f"{key}.", {}
        for name, value in given.items():
            if name not in kinds:
                self._unknown(str(name), prefix, [*kinds])
            elif (meant := self.value(value, kinds[name], prefix + name)) is not WRONG:
                found[name] = meant
        lacking = [field.name for field in kind.fields if field.required and field.name not in found]
        for name in lacking:
            if name not in given:
                self.refuse(prefix + name, f"is missing: it must be {_wanted(kinds[name], name)}")
        return WRONG if lacking else found

    def _table(self, given: Mapping[Any, Any], kind: inspect.DictType, key: str) -> Any:
        found, errors = {}, len(self.errors)
        for typed, value in given.items():
            name = self.value(typed, kind.key_type, key)
            if name in found:
                self.refuse(key, f"has {name} twice: remove one")
            elif name is not WRONG:
                found[name] = self.value(value, kind.value_type, f"{key}[{name}]")
        return found if len(self.errors) == errors else WRONG

    def _unknown(self, name: str, prefix: str, known: list[str]) -> None:
        name, *value = re.split("[:= ]", name, maxsplit=1)  # the value may be a secret
        problem = "there is no such key"
        if is_misread(name):
            problem = NOT_UTF_8
        elif value and name in known:
            problem = "must be followed by a colon and a space"
        elif elsewhere := meant_key(name, prefix, cutoff=1):
            section, _, last = elsewhere.rpartition(".")
            problem += f" here; {last} belongs " + (
                f"in the section {section}" if section else "at the top level"
            )
        elif near := difflib.get_close_matches(name.lower(), known, n=1):
            problem += f"; did you mean {near[0]}?"
        self.refuse(prefix + name, problem)

    def _text(self, text: str, key: str) -> Any:
        if key in PATH_KEYS:
            return self._located(self._path(text, key), key)
        if key == "security.login.secret" and text != _trimmed(text):
            self.warn(
                key,
                "begins or ends with spaces, a line break or typographic quotes, which are part of the "
                "secret",
            )
        if key == "rewards.follower_version" and "," in text:
            return self.refuse(key, f"put several versions in brackets: [{text}]")
        return text.removesuffix("/") if key == "web.url" else text

    def _located(self, path: Any, key: str) -> Any:
        """Return the file beside the configuration if the working directory, such as cron's, lacks it."""
        if not self._find_files or path is WRONG or key == "storage.data_dir":
            return path
        if Path(path).is_absolute():  # a look at backup.dir would block while its mount hangs
            return path
        pattern = glob.escape(path).replace("{id}", "*")
        if glob.glob(pattern) or not glob.glob(pattern, root_dir=self._folder):  # noqa: PTH207
            return path
        return str(self._folder.absolute() / path)

    def _path(self, typed: str, key: str) -> Any:
        """What exists under the name as it is typed stays in use: a node's data may lie in a folder `~`."""
        meant = meant_path(typed)
        is_unexpanded = meant == typed and (typed.startswith("~") or _VARIABLE.search(typed))
        if meant == typed and not is_unexpanded:
            return typed

        pattern = (
            glob.escape(typed) + "/node-*"
            if key == "storage.data_dir"
            else glob.escape(typed).replace("{id}", "*")
        )
        for folder in (Path(), self._folder):
            if glob.glob(pattern, root_dir=folder):  # noqa: PTH207  # Path.glob takes no absolute pattern
                if is_unexpanded:
                    return typed
                there = str((folder / typed).absolute())
                self.warn(
                    key,
                    f"is used literally, because {there!r} exists; stop the nodes and move it to {meant}",
                )
                return typed
        if is_unexpanded:
            return self.refuse(key, f"only ~/ and $HOME/ are expanded, so write out the path {typed!r}")
        return meant or self.refuse(key, f"must be a path, got {typed!r}")


def _fits(items: list[Any] | tuple[Any, ...], kind: inspect.Type) -> bool:
    """Whether a list has an allowed length. Only a list with a maximum length may be empty."""
    most = kind.max_length if isinstance(kind, inspect.VarTupleType) else None
    return len(items) > 0 if most is None else len(items) <= most


def meant_path(typed: str) -> str:
    """With the home directory for ~ and $HOME, and without what an editor has put around it."""
    name = re.sub(r"^\$(HOME|\{HOME\})(?![^/])", "~", _trimmed(typed))
    return os.path.expanduser(name)  # noqa: PTH111  # Path's raises for an unknown user, and drops ./


def _trimmed(text: str) -> str:
    """Without the spaces, quotes and comments that YAML does not know as such."""
    text = re.sub(f"{ODD_SPACE}#.*", "", text).strip().strip("\u200b\ufeff")
    return re.sub(r"^[“”„‘’‚«»](.*)[“”‘’«»]\Z", r"\1", text)


def scalar(given: Any, kind: inspect.Type, key: str) -> Any:
    """What `given` means as null, a truth value, a number or a text, whichever `kind` is; or WRONG."""
    is_host = key.endswith((".host", ".listen"))
    if is_host and isinstance(given, list) and len(given) == 1 and ":" in str(given[0]):
        given = given[0]  # YAML takes [fd00::1] for a list
    if given is None:
        return None if isinstance(kind, inspect.NoneType) else WRONG
    if not _is_word(given):
        return WRONG
    text = _trimmed(str(given))
    match kind:
        case inspect.BoolType():
            return _TRUTH.get(text.lower(), WRONG)
        case inspect.LiteralType(values=words):
            meant = _ADVERBS.get(text.lower(), text.lower())
            return next((word for word in words if str(word).lower() == meant), WRONG)
        case inspect.IntType(ge=int(low), le=int(high)):
            number = _whole_number(text, key)
            return number if number is not None and low <= number <= high else WRONG
        case inspect.StrType() if read := _exact_reader(kind):
            with suppress(ValueError):
                return read(text)
        case inspect.StrType() if not isinstance(given, bool):
            if key in PATH_KEYS or key == "security.login.secret":
                text = str(given)
            elif is_host:
                text = re.sub(r"^\[(.*:.*)\]\Z", r"\1", text)
            if len(text) >= (kind.min_length or 0) and re.search(kind.pattern or "", text):
                return text
    return WRONG


def _is_word(given: Any) -> bool:
    return isinstance(given, str) or (isinstance(given, int) and abs(given) < 10**100)  # or str() may raise


def _exact_reader(kind: inspect.Type) -> Callable[[str], str] | None:
    return _EXACT_READERS.get(kind.pattern or "") if isinstance(kind, inspect.StrType) else None


def _whole_number(text: str, key: str) -> int | None:
    with suppress(ValueError):
        if _unit(key) == "s" and (clock := _MINUTES_AND_SECONDS.fullmatch(text)):  # as in YAML 1.1
            return 60 * int(clock[1]) + int(clock[2])
        with suppress(ValueError):
            return int(text.replace("_", ""), 0 if re.match("[+-]?0[xb]", text) else 10)
        return parse_whole(text, _unit(key))
    return None


def _unit(key: str) -> str:
    return key.rpartition("_")[2].partition("[")[0]


def _fix(given: Any, kind: inspect.Type | None, key: str) -> str:
    """Returns what to type in place of a text that is no clear number, as the end of a message."""
    first = None if kind is None else bare(choices(kind)[0])
    try:
        if isinstance(given, str) and (first is None or isinstance(first, inspect.IntType)):
            parse_whole(_trimmed(given), _unit(key))
        elif first is not None and (read := _exact_reader(first)) and _is_word(given):
            read(_trimmed(str(given)))
    except ValueError as problem:
        return f"; it {problem}"
    return ""


def _wanted(kind: inspect.Type, key: str) -> str:
    match kind:
        case inspect.Metadata(extra_json_schema={"description": words}):
            return str(words)
        case inspect.UnionType(types=(first, second)):
            return _wanted(first, key) + (", or a list of such values" if isinstance(second, _LISTS) else "")
        case inspect.BoolType():
            return "true or false"
        case inspect.IntType():
            unit = f" of {UNITS[_unit(key)][0]}" if _unit(key) in UNITS else ""
            return f"a whole number{unit} from {kind.ge} to {kind.le}"
        case inspect.LiteralType():
            return " or ".join(map(str, kind.values))
        case inspect.TupleType():
            return (
                f"a list of {len(kind.item_types)} items in brackets, each {_wanted(kind.item_types[0], key)}"
            )
        case inspect.VarTupleType(max_length=int(most)):
            return f"a list of at most {most} items, each written as `- ` and {_wanted(kind.item_type, key)}"
        case inspect.VarTupleType():
            return f"a list of one or more items, each written as `- ` and {_wanted(kind.item_type, key)}"
        case inspect.DictType(value_type=inspect.StructType()):
            return "one or more groups in braces, each with its budget, such as {gold: {pool: 3000}}"
        case inspect.DictType():
            return "one or more pairs of numbers in braces, such as {90: 0.5, 99: 1}"
        case inspect.StructType():
            return (
                f"a mapping of the keys ({', '.join(field.name for field in kind.fields)}) in the form "
                "`key: value`"
            )
    return "a string (quoted if it has brackets or is true or false)"


def shown(given: Any, key: str) -> str:
    """A value for a message. One in place of a section, or that runs into the next line, may be secret."""
    if given is None:
        return "no value" + ("; the home directory is ~/" if key in PATH_KEYS else "")
    if isinstance(given, list | tuple):
        return f"a list of {len(given)}"
    if isinstance(given, Mapping):
        return "a mapping"
    if not _is_word(given):
        return "another kind of value"
    is_secret = any(each.startswith(key.partition("[")[0]) for each in SECRETS)
    if is_secret or re.search("@|mongodb.*:|secret", str(given)):
        return "a value that may contain a password"
    return repr(given[:80]) if isinstance(given, str) else str(given).lower()


def choices(kind: inspect.Type) -> tuple[inspect.Type, ...]:
    """The kinds of which a value may have any."""
    return kind.types if isinstance(kind, inspect.UnionType) else (kind,)


def bare(kind: inspect.Type) -> inspect.Type:
    """The kind without its description."""
    return kind.type if isinstance(kind, inspect.Metadata) else kind


@functools.cache
def all_keys() -> dict[str, inspect.Type]:
    """What each key and section takes, by names such as raft.lease_reads; "" is the whole file."""

    def below(key: str, kind: inspect.Type) -> Iterator[tuple[str, inspect.Type]]:
        yield key, kind
        for field in kind.fields if isinstance(kind, inspect.StructType) else ():
            yield from below(f"{key}.{field.name}".lstrip("."), field.type)

    return dict(below("", inspect.type_info(Settings)))


def meant_key(name: str, prefix: str, cutoff: float) -> str | None:
    """The key whose whole name, or whose last part, is as near to `name` as `cutoff` asks (1: the same)."""
    keys = [key for key in all_keys() if key and key != prefix + name.lower()]
    last = [key.rpartition(".")[2] for key in keys]
    known = {part: key for part, key in zip(last, keys, strict=True) if last.count(part) == 1}
    known |= {key.replace(".", "_"): key for key in keys}
    near = difflib.get_close_matches(name.lower().replace(".", "_"), known, n=1, cutoff=cutoff)
    return known[near[0]] if near else None

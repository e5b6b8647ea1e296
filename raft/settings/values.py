"""Converts a setting's value to the type of its key, and describes the mistake if that fails."""

from __future__ import annotations

import difflib
import functools
import glob
import logging
import os
import re
from collections.abc import Iterable, Iterator, Mapping
from contextlib import suppress
from pathlib import Path
from typing import Any

import msgspec
from msgspec import inspect

from ..text.quantities import UNITS, parse_whole
from .files import NOT_UTF_8, ODD_SPACE, is_misread
from .keys import ConfigError, Settings

WRONG: Any = msgspec.UNSET  # in place of a value that does not fit
_TRUTH = dict.fromkeys(("true", "yes", "on", "1"), True) | dict.fromkeys(("false", "no", "off", "0"), False)
_VARIABLE = re.compile(r"\$[{A-Za-z]|%\w+%|\\")  # or a path of Windows
_MINUTES_AND_SECONDS = re.compile("([0-9]{1,20}):([0-5]?[0-9])")
_LISTS = (inspect.TupleType, inspect.VarTupleType)


class Reading[S: Settings]:
    """Goes through the values of one file or mapping, and gathers all that is wrong with them.

    source: the name of the file in messages. folder: where the file lies. find_files: see load_settings.
    variables: by key, the environment variable that has set it.

    A program whose settings have other kinds of values extends the public methods in a subclass.
    """

    def __init__(
        self, settings_type: type[S], source: str, folder: Path, *, find_files: bool = False
    ) -> None:
        self.settings_type = settings_type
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
        logger = logging.getLogger(type(self).__module__)  # a subclass logs under its own program's name
        logger.warning("%s", self._told(key, problem))

    def finish(self, conflicts: Iterable[ConfigError]) -> None:
        """Note the conflicts between keys. Raise ConfigError with all mistakes, if there are any."""
        for conflict in conflicts:
            self.refuse(conflict.key, conflict.problem)
        if self.errors:
            raise ConfigError.of_all(self.errors)

    def wrong_keys(self) -> list[str]:
        """Return the keys that have been refused so far."""
        return [error.key for error in self.errors]

    def _told(self, key: str, problem: str) -> ConfigError:
        source = self._source
        for name, variable in self.variables.items():
            if key == name or key.startswith((f"{name}.", f"{name}[")):
                source = f"environment variable {variable}"
        return ConfigError(key, problem, source)

    # --- What values mean ---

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
            elif (found := self.scalar(given, each, key)) is not WRONG:
                return self.text(found, key) if isinstance(found, str) else self._number(found, given, key)
        problem = (
            f"must be {self.wanted(kind, key)}, got {self.shown(given, key)}{self.fix(given, kind, key)}"
        )
        return self.refuse(key, problem)

    def _number(self, number: Any, given: Any, key: str) -> Any:
        if isinstance(given, str) and _MINUTES_AND_SECONDS.fullmatch(text := trimmed(given)):
            return self.refuse(key, f"must have a unit, got {text}{_number_fix(text, key)}")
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
                self.refuse(prefix + name, f"is missing: it must be {self.wanted(kinds[name], name)}")
        return WRONG if lacking else found

    def _unknown(self, name: str, prefix: str, known: list[str]) -> None:
        name, *value = re.split("[:= ]", name, maxsplit=1)  # the value may be a secret
        problem = "there is no such key"
        if is_misread(name):
            problem = NOT_UTF_8
        elif value and name in known:
            problem = "must be followed by a colon and a space"
        elif elsewhere := meant_key(self.settings_type, name, prefix, cutoff=1):
            section, _, last = elsewhere.rpartition(".")
            problem += f" here; {last} belongs " + (
                f"in the section {section}" if section else "at the top level"
            )
        elif near := difflib.get_close_matches(name.lower(), known, n=1):
            problem += f"; did you mean {near[0]}?"
        self.refuse(prefix + name, problem)

    def text(self, text: str, key: str) -> Any:
        """Return the final form of a text that fits its key's type, or WRONG."""
        if key in self.settings_type.path_keys:
            return self._located(self._path(text, key), key)
        return text

    def _located(self, path: Any, key: str) -> Any:
        """Return the file beside the configuration if the working directory, such as cron's, lacks it."""
        if not self._find_files or path is WRONG or key == "storage.data_dir":
            return path
        if Path(path).is_absolute():  # a look at a directory would block while its mount hangs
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

    def scalar(self, given: Any, kind: inspect.Type, key: str) -> Any:
        """What `given` means as null, a truth value, a number or a text, whichever `kind` is; or WRONG."""
        is_host = key.endswith((".host", ".listen"))
        if is_host and isinstance(given, list) and len(given) == 1 and ":" in str(given[0]):
            given = given[0]  # YAML takes [fd00::1] for a list
        if given is None:
            return None if isinstance(kind, inspect.NoneType) else WRONG
        if not is_word(given):
            return WRONG
        text = trimmed(str(given))
        match kind:
            case inspect.BoolType():
                return _TRUTH.get(text.lower(), WRONG)
            case inspect.IntType(ge=int(low), le=int(high)):
                number = _whole_number(text, key)
                return number if number is not None and low <= number <= high else WRONG
            case inspect.StrType() if not isinstance(given, bool):
                if key in self.settings_type.path_keys:
                    text = str(given)
                elif is_host:
                    text = re.sub(r"^\[(.*:.*)\]\Z", r"\1", text)
                if len(text) >= (kind.min_length or 0) and re.search(kind.pattern or "", text):
                    return text
        return WRONG

    # --- The parts of a message ---

    def wanted(self, kind: inspect.Type, key: str) -> str:
        """Describe the values of this kind for a message."""
        match kind:
            case inspect.Metadata(extra_json_schema={"description": words}):
                return str(words)
            case inspect.UnionType(types=(first, second)):
                return self.wanted(first, key) + (
                    ", or a list of such values" if isinstance(second, _LISTS) else ""
                )
            case inspect.BoolType():
                return "true or false"
            case inspect.IntType():
                unit = f" of {UNITS[_unit(key)][0]}" if _unit(key) in UNITS else ""
                return f"a whole number{unit} from {kind.ge} to {kind.le}"
            case inspect.TupleType(item_types=items):
                return f"a list of {len(items)} items in brackets, each {self.wanted(items[0], key)}"
            case inspect.VarTupleType(item_type=item, max_length=most):
                count = "one or more" if most is None else f"at most {most}"
                return f"a list of {count} items, each written as `- ` and {self.wanted(item, key)}"
            case inspect.StructType():
                return (
                    f"a mapping of the keys ({', '.join(field.name for field in kind.fields)}) in the form "
                    "`key: value`"
                )
        return "a string (quoted if it has brackets or is true or false)"

    def shown(self, given: Any, key: str) -> str:
        """Describe a value for a message."""
        if given is None:
            return "no value" + ("; the home directory is ~/" if key in self.settings_type.path_keys else "")
        if isinstance(given, list | tuple):
            return f"a list of {len(given)}"
        if isinstance(given, Mapping):
            return "a mapping"
        if not is_word(given):
            return "another kind of value"
        if self.may_be_secret(str(given), key):
            return "a value that may contain a password"
        return repr(given[:80]) if isinstance(given, str) else str(given).lower()

    def may_be_secret(self, text: str, key: str) -> bool:  # noqa: ARG002  # a subclass uses the key
        """Return whether a message must not show this value, such as a URL with a password."""
        return "@" in text

    def fix(self, given: Any, kind: inspect.Type, key: str) -> str:
        """Return what to type in place of a text that is no clear number, as the end of a message."""
        if isinstance(given, str) and isinstance(bare(choices(kind)[0]), inspect.IntType):
            return _number_fix(given, key)
        return ""


def _fits(items: list[Any] | tuple[Any, ...], kind: inspect.Type) -> bool:
    """Whether a list has an allowed length. Only a list with a maximum length may be empty."""
    most = kind.max_length if isinstance(kind, inspect.VarTupleType) else None
    return len(items) > 0 if most is None else len(items) <= most


def meant_path(typed: str) -> str:
    """With the home directory for ~ and $HOME, and without what an editor has put around it."""
    name = re.sub(r"^\$(HOME|\{HOME\})(?![^/])", "~", trimmed(typed))
    return os.path.expanduser(name)  # noqa: PTH111  # Path's raises for an unknown user, and drops ./


def trimmed(text: str) -> str:
    """Without the spaces, quotes and comments that YAML does not know as such."""
    text = re.sub(f"{ODD_SPACE}#.*", "", text).strip().strip("\u200b\ufeff")
    return re.sub(r"^[“”„‘’‚«»](.*)[“”‘’«»]\Z", r"\1", text)


def is_word(given: Any) -> bool:
    """Return whether a value is a text, a truth value or a whole number."""
    return isinstance(given, str) or (isinstance(given, int) and abs(given) < 10**100)  # or str() may raise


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


def _number_fix(text: str, key: str) -> str:
    try:
        parse_whole(trimmed(text), _unit(key))
    except ValueError as problem:
        return f"; it {problem}"
    return ""


def choices(kind: inspect.Type) -> tuple[inspect.Type, ...]:
    """The kinds of which a value may have any."""
    return kind.types if isinstance(kind, inspect.UnionType) else (kind,)


def bare(kind: inspect.Type) -> inspect.Type:
    """The kind without its description."""
    return kind.type if isinstance(kind, inspect.Metadata) else kind


@functools.cache
def all_keys(settings_type: type[Settings]) -> dict[str, inspect.Type]:
    """What each key and section takes, by names such as raft.lease_reads; "" is the whole file."""

    def below(key: str, kind: inspect.Type) -> Iterator[tuple[str, inspect.Type]]:
        yield key, kind
        for field in kind.fields if isinstance(kind, inspect.StructType) else ():
            yield from below(f"{key}.{field.name}".lstrip("."), field.type)

    return dict(below("", inspect.type_info(settings_type)))


def meant_key(settings_type: type[Settings], name: str, prefix: str, cutoff: float) -> str | None:
    """The key whose whole name, or whose last part, is as near to `name` as `cutoff` asks (1: the same)."""
    keys = [key for key in all_keys(settings_type) if key and key != prefix + name.lower()]
    last = [key.rpartition(".")[2] for key in keys]
    known = {part: key for part, key in zip(last, keys, strict=True) if last.count(part) == 1}
    known |= {key.replace(".", "_"): key for key in keys}
    near = difflib.get_close_matches(name.lower().replace(".", "_"), known, n=1, cutoff=cutoff)
    return known[near[0]] if near else None

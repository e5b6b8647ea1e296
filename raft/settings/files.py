"""From the bytes of a file, however it was saved, to YAML's plain values."""

from __future__ import annotations

import errno
import io
import json
import os
import re
from contextlib import suppress
from pathlib import Path
from typing import Any

import yaml

from .keys import ConfigError

MAX_CONFIG_BYTES = 4 * 1024 * 1024  # room for 100,000 networks; PyYAML needs seconds for a megabyte
_BLOCK_BYTES = 1024 * 1024
NOT_UTF_8 = "is not UTF-8 text: save the file as UTF-8"
ODD_SPACE = "[\t\u00a0\u2000-\u200a\u202f\u3000]"
_QUOTED = r"""(?<![^\s\[{,])("[^"\n]*"|'[^'\n]*')"""


def read_limited(path: Path, most_bytes: int) -> bytes:
    """Return the content of a file or a pipe. Raises OSError, with EFBIG if there are more bytes."""
    content = io.BytesIO()  # its value is returned without a copy
    with path.open("rb") as file:
        size = os.fstat(file.fileno()).st_size  # 0 for a pipe or a device
        while size <= most_bytes and (block := file.read(_BLOCK_BYTES)):
            content.write(block)
            size = content.tell()
    if size > most_bytes:
        limit = f"{most_bytes >> 20} MiB" if most_bytes >> 20 else f"{most_bytes >> 10} KiB"
        raise OSError(errno.EFBIG, f"it is larger than {limit}; check that this is the right file", str(path))
    return content.getvalue()


def decode_text(data: bytes) -> str:
    """A file in UTF-8, UTF-16 or UTF-32, with or without a byte order mark. Bytes of any other encoding do no
    harm in a comment; is_misread finds them elsewhere."""
    return data.decode(json.detect_encoding(data), "replace").removesuffix("\x1a")  # DOS ends files so


def is_misread(text: str) -> bool:
    """Whether this part of what decode_text gave was in another encoding."""
    return "\ufffd" in text or "\0" in text


class _Loader(yaml.SafeLoader):
    """Refuses a key that is given twice, of which YAML would silently take the last, or that is no text."""

    def resolve(self, kind: Any, value: Any, implicit: Any) -> Any:
        """Leaves as text what YAML would change, such as 010, 10:00, 1.10 and no."""
        plain = r"|~|null|Null|NULL|true|false|0|-?[1-9][0-9]{0,17}"
        if kind is yaml.ScalarNode and not re.fullmatch(plain, value):
            return self.DEFAULT_SCALAR_TAG
        return super().resolve(kind, value, implicit)

    def construct_mapping(self, node: yaml.MappingNode, deep: bool = False) -> dict[Any, Any]:
        seen: set[str] = set()
        for key, _ in node.value if isinstance(node, yaml.MappingNode) else ():
            if key.tag == "tag:yaml.org,2002:int":  # as in `steps: {90: 1}`
                key.tag = self.DEFAULT_SCALAR_TAG
            if not isinstance(key, yaml.ScalarNode) or key.tag != "tag:yaml.org,2002:str":
                raise yaml.MarkedYAMLError(problem="a key is not a string", problem_mark=key.start_mark)
            if re.search(f"{ODD_SPACE}|[\u200b\ufeff]", key.value):
                raise yaml.MarkedYAMLError(
                    problem="a key has an invisible character", problem_mark=key.start_mark
                )
            if key.value in seen:
                raise yaml.MarkedYAMLError(
                    problem=f"the key {key.value} is given twice", problem_mark=key.start_mark
                )
            seen.add(key.value)
        return super().construct_mapping(node, deep)

    def construct_scalar(self, node: Any) -> Any:
        if isinstance(node, yaml.ScalarNode) and not node.style and re.match(rf"\w+:{ODD_SPACE}", node.value):
            raise yaml.MarkedYAMLError(
                problem="a colon must be followed by a plain space", problem_mark=node.start_mark
            )
        return super().construct_scalar(node)


def parse_yaml(text: str) -> Any:
    """The plain value of a YAML document, or else of what it obviously means. Raises yaml.YAMLError."""
    try:
        with suppress(yaml.MarkedYAMLError):
            return yaml.load(text, Loader=_Loader)  # a SafeLoader: builds plain values only
        return yaml.load(_as_yaml(text), Loader=_Loader)
    except ValueError, LookupError, TypeError, AttributeError, ArithmeticError, RecursionError:
        # PyYAML lets them out for values that do not fit their tag: !!bool 7, !!int '', [[[[…
        raise yaml.YAMLError("a value cannot be parsed") from None


def _as_yaml(text: str) -> str:
    """The same lines with plain spaces between keys and values, and IPv6 addresses in quotes."""
    text = re.sub("(?m)^[ \t\u200b\ufeff]+", lambda at: re.sub("[^ \t]", "", at[0]).replace("\t", "  "), text)
    text = re.sub(rf"{_QUOTED}|(?<!\w){ODD_SPACE}|{ODD_SPACE}(?!\w)", lambda at: at[1] or " ", text)
    return re.sub(r"\b((?:host|listen): +)(\[?[0-9A-Fa-f:]*::[0-9A-Fa-f:.\]]*)(?![^\s,}])", r'\1"\2"', text)


def read_yaml(path: Path, if_missing: str) -> dict[str, Any]:
    """The mapping in a YAML file ({} when empty). Raises ConfigError naming the file, and the line if any.

    if_missing: the advice for a file that does not exist."""
    try:
        text = re.sub("\r\n?", "\n", decode_text(read_limited(path, MAX_CONFIG_BYTES)))
        tree = parse_yaml(text)
    except FileNotFoundError:
        raise ConfigError("", f"there is no such file; {if_missing}", str(path)) from None
    except OSError as error:
        fix = (
            "; run the command as the file's owner, or with sudo"
            if isinstance(error, PermissionError)
            else ""
        )
        raise ConfigError("", f"cannot be read: {error.strerror or error}{fix}", str(path)) from None
    except yaml.reader.ReaderError as error:
        line, found = text.count("\n", 0, error.position) + 1, text[error.position]
        problem = NOT_UTF_8 if is_misread(found) else f"has the control character {found!a}: remove it"
        raise ConfigError("", problem, f"{path}:{line}") from None
    except yaml.YAMLError as error:
        mark = getattr(error, "problem_mark", None)
        source = f"{path}:{mark.line + 1}" if mark is not None else str(path)
        raise ConfigError("", f"not valid YAML: {yaml_problem(error)}", source) from None
    if not isinstance(tree, dict | None):
        raise ConfigError("", "must contain sections such as cluster: and raft:", str(path))
    return tree or {}


_YAML_PROBLEMS = {
    "(alias|tag|handle) '|cannot start any": "a value that begins with one of * ! @ % ` must be quoted",
    "escape": "a value with a backslash must be in single quotes",
    "quoted scalar": "the quote in line {line} is not closed",
    "simple key": "line {line} must have the form `key: value`, with a space after the colon",
    "flow": "the bracket in line {line} is not closed, a comma is missing, or a value in the brackets needs "
    "quotes",
    "block|not allowed": "this line or one above is wrongly indented, or lacks the form `key: value`",
}


def yaml_problem(error: yaml.YAMLError) -> str:
    """Return the error in plain words, without any value from the file."""
    if not isinstance(error, yaml.MarkedYAMLError):
        return str(error)
    for pattern, words in _YAML_PROBLEMS.items():
        if re.search(pattern, f"{error.context} {error.problem}"):
            return words.format(line=error.context_mark.line + 1 if error.context_mark else "?")
    return str(error.problem)

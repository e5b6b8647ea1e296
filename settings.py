"""The settings of a node: config.yaml and SUPER_NODE_ environment variables, checked and frozen.

load_settings(path) reads them; settings_from(mapping) does the same for a plain dict (tests, demo). Either
gives a complete, immutable Settings or raises ConfigError. It has a line for each mistake, which names the
file or the variable, the key, what it wants and what it got. No value that may hold a password is ever shown.

A key's type decides what its value means, and not YAML: 07101 is the port 7101, 1.10 the version "1.10".
"""

from __future__ import annotations

import difflib
import functools
import glob
import ipaddress
import json
import logging
import os
import re
import sys
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Annotated, Any, Literal

import msgspec
import yaml
from msgspec import Meta, inspect

logger = logging.getLogger(__name__)

PREFIX = "SUPER_NODE_"  # SUPER_NODE_RAFT__PING_INTERVAL_MS=500 sets raft.ping_interval_ms
DEMO_CLUSTER = "super-node-demo"

_DAY_MS = 86_400_000
# Keys of older files: the values that change nothing, what has taken the key's place, and what to do about
# any other value.
_OLD_KEYS: dict[str, tuple[Any, str, str]] = {
    "rewards.followers_per_interval": (
        Annotated[int, Meta(ge=0, le=0)],
        "rewards.turn_every has taken its place",
        "write there the number of all your followers, divided by {} and rounded up",
    ),
    "storage.repair": (
        bool,
        "a node with damaged files does not start, and `super_node.py replace` brings it back",
        "take it out",
    ),
}
_MAKE_CERTS = (
    "`super_node.py certs init`, `certs node N` and `certs client NAME` make the certificates and say what "
    "to write here"
)
_PROTECT = f"{_MAKE_CERTS}. Or type insecure: true, on a network that you trust wholly"
_HOST = r"(\[[0-9A-Fa-f:.]+\]|[A-Za-z0-9._-]+)(:[0-9]{1,5})?"  # of a URI

Port = Annotated[int, Meta(ge=1, le=65535)]
Milliseconds = Annotated[int, Meta(ge=1, le=_DAY_MS)]
Positive = Annotated[int, Meta(ge=1, le=10**9)]
NotNegative = Annotated[int, Meta(ge=0, le=10**9)]
Version = Annotated[
    str, Meta(pattern=r"^[!-~]{1,64}\Z", description="a version of 1 to 64 ASCII characters without spaces")
]
Host = Annotated[str, Meta(pattern=r"^[A-Za-z0-9._:-]{1,253}\Z", description="a host name or an IP address")]


class ConfigError(Exception):
    """A setting cannot be used. Its text has a line for each mistake: source, key, problem.

    key: as in raft.ping_interval_ms, may be empty; source: the file or the environment variable.
    """

    def __init__(self, key: str, problem: str, source: str = "settings") -> None:
        self.key, self.problem = key, problem
        super().__init__(" ".join(": ".join(filter(None, (source, key, problem))).split()))

    @classmethod
    def of_all(cls, errors: Sequence[ConfigError]) -> ConfigError:
        """One error with the lines of all, and the key and problem of the first."""
        joined = cls(errors[0].key, errors[0].problem)
        joined.args = ("\n".join(map(str, errors)),)
        return joined


class Section(msgspec.Struct, frozen=True, forbid_unknown_fields=True, kw_only=True):
    """What every part of the settings is: immutable, and without room for a misspelt key."""


class Member(Section, frozen=True):
    """One node of the cluster: `host` is where the others and clients reach its three ports."""

    id: Annotated[int, Meta(ge=1, le=2**31 - 1)]
    host: Host
    raft_port: Port
    client_port: Port
    http_port: Port


class ClusterSettings(Section, frozen=True):
    """`cluster`: the cluster's name and founding members."""

    name: Annotated[
        str, Meta(pattern=r"^[A-Za-z0-9._-]{1,64}\Z", description="1 to 64 English letters, digits and . _ -")
    ] = "super-node"
    listen: Host | None = None
    nodes: Annotated[tuple[Member, ...], Meta(min_length=1)] = tuple(
        Member(id=n, host="127.0.0.1", raft_port=7100 + n, client_port=7200 + n, http_port=7300 + n)
        for n in (1, 2, 3)
    )


class RaftSettings(Section, frozen=True):
    """`raft`: timing of the consensus; times in milliseconds where the name does not say otherwise."""

    election_timeout_ms: tuple[Milliseconds, Milliseconds] = (300, 600)  # shortest, longest
    heartbeat_interval_ms: Milliseconds = 60
    ping_interval_ms: Milliseconds = 1000
    lease_reads: bool = False
    digest_interval_s: NotNegative = 60


class StorageSettings(Section, frozen=True):
    """`storage`: where and how a node keeps its log."""

    data_dir: Annotated[str, Meta(min_length=1, description="the name of a directory")] = "data"
    fsync: bool = True
    segment_bytes: Annotated[int, Meta(ge=2**16, le=2**30)] = 16 << 20
    snapshot_every_entries: Positive = 200_000

    def node_dir(self, node_id: int) -> Path:
        """The directory that belongs to node `node_id` alone."""
        return Path(self.data_dir) / f"node-{node_id}"


class DatabaseSettings(Section, frozen=True):
    """`database`: the MongoDB that the ledger is projected to."""

    # database/client.py checks the rest of the URI when a node starts.
    uri: Annotated[
        str, Meta(pattern=r"^mongodb(\+srv)?://", description="a mongodb:// or mongodb+srv:// address")
    ] = "mongodb://127.0.0.1:27017"
    name: Annotated[
        str, Meta(pattern=r"^[A-Za-z0-9_-]{1,63}\Z", description="1 to 63 English letters, digits and _ -")
    ] = "super_node"
    intervals_ttl_days: Annotated[int, Meta(ge=1, le=24855)] = 30
    outcomes: Literal["all", "exceptions"] = "all"

    def __repr__(self) -> str:
        shown = redact_uri(self.uri)
        return f"DatabaseSettings(uri={shown!r}, name={self.name!r}, ttl_days={self.intervals_ttl_days})"

    def of_demo(self) -> DatabaseSettings:
        """Where the demo writes. The cluster's own database stays free, also while it is empty."""
        return msgspec.structs.replace(self, name=f"{self.name[:58]}_demo")


class RewardSettings(Section, frozen=True):
    """`rewards`: the policy that the leader stamps into each interval."""

    interval_ms: Annotated[int, Meta(ge=10, le=_DAY_MS)] = 60_000
    reward: NotNegative = 10
    penalty: NotNegative = 5
    ban_threshold: Positive = 60
    ban_cooldown_s: Positive = 600
    max_spam: Positive = 10
    follower_version: Version | Annotated[tuple[Version, ...], Meta(min_length=1)] = "1.0"
    excuse_above_percent: Annotated[int, Meta(ge=0, le=100)] = 30
    turn_every: Annotated[int, Meta(ge=1, le=10_000)] = 1


class TlsSettings(Section, frozen=True):
    """`security.tls`: file names, in which {id} stands for the node's id."""

    cert: str | None = None
    key: str | None = None
    ca: str | None = None
    migrating: bool = False


class LoginSettings(Section, frozen=True):
    """`security.login`: the user as whom operators' commands and the reference follower log in."""

    user: str | None = None
    secret: str | None = None

    def __repr__(self) -> str:
        return f"LoginSettings(user={self.user!r})"


class SecuritySettings(Section, frozen=True):
    """`security`: off by default on loopback; any other address needs it, or `insecure: true`."""

    insecure: bool = False
    tls: TlsSettings = TlsSettings()
    client_tls: bool = False
    users_file: str | None = None
    login: LoginSettings = LoginSettings()


class LimitSettings(Section, frozen=True):
    """`limits`: the bounds of what clients may take up on one node."""

    max_clients: Positive = 10_000
    # At most half of what one frame between nodes carries: a command must fit into one with room to spare.
    max_request_bytes: Annotated[int, Meta(ge=1024, le=2**23)] = 1_048_576
    max_pending_requests: Positive = 20_000


class LoggingSettings(Section, frozen=True):
    """`logging`: how much is logged, and as text or JSON lines."""

    level: Literal["DEBUG", "INFO", "WARNING", "ERROR"] = "INFO"
    format: Literal["text", "json"] = "text"


class Settings(Section, frozen=True):
    """Everything in config.yaml; `Settings()` is the shipped file."""

    cluster: ClusterSettings = ClusterSettings()
    raft: RaftSettings = RaftSettings()
    storage: StorageSettings = StorageSettings()
    database: DatabaseSettings = DatabaseSettings()
    rewards: RewardSettings = RewardSettings()
    security: SecuritySettings = SecuritySettings()
    limits: LimitSettings = LimitSettings()
    logging: LoggingSettings = LoggingSettings()

    def member(self, node_id: int, source: str = "settings") -> Member:
        """The founding member `node_id`. Raises ConfigError, naming `source` and the ids, for any other."""
        for member in self.cluster.nodes:
            if member.id == node_id:
                return member
        ids = ", ".join(str(member.id) for member in self.cluster.nodes)
        raise ConfigError("cluster.nodes", f"has no node with id {node_id}; its ids are {ids}", source)


# --- The file and the environment together ---


def load_settings(
    path: str | Path, environ: Mapping[str, str] | None = None, *, check_security: bool = True
) -> Settings:
    """Reads and checks the file, with SUPER_NODE_A__B variables of `environ` (default: os.environ) on top.

    check_security=False: for the command that makes what `security` still lacks.
    Raises ConfigError: file missing or unreadable, bad YAML, unknown or ill-typed key, impossible value.
    """
    tree, reading = read_yaml(Path(path)), Reading(str(path), Path(path).parent)
    _add_environment(tree, os.environ if environ is None else environ, reading)
    _take_out_old_keys(tree, reading)
    return _checked(tree, reading, check_security)


def settings_from(tree: Mapping[str, Any], *, check_security: bool = True) -> Settings:
    """Checks a mapping shaped as config.yaml; what it leaves out has its default. Raises ConfigError."""
    return _checked(tree, Reading("settings", Path()), check_security)


def _checked(tree: Mapping[str, Any], reading: Reading, check_security: bool) -> Settings:
    settings = msgspec.convert(reading.value(tree, all_keys()[""], "") or {}, Settings)
    wrong = [error.key for error in reading.errors]
    for error in conflicts(settings, wrong, check_security):
        reading.refuse(error.key, error.problem)
    if reading.errors:
        raise ConfigError.of_all(reading.errors)
    return settings


def _take_out_old_keys(tree: dict[str, Any], reading: Reading) -> None:
    """Takes the keys of older files out of `tree`; refuses a value that would change something."""
    for key, (harmless, instead, otherwise) in _OLD_KEYS.items():
        section, name = key.split(".")
        if isinstance(tree.get(section), dict) and name in tree[section]:
            value = tree[section].pop(name)
            if scalar(value, inspect.type_info(harmless), key) is WRONG:
                cure = otherwise.format(shown(value, key))
                reading.refuse(key, f"there is no such key any more: {instead}; {cure}")
            else:
                reading.warn(key, f"changes nothing any more, take it out: {instead}")


def _add_environment(tree: dict[str, Any], environ: Mapping[str, str], reading: Reading) -> None:
    """Puts every SUPER_NODE_A__B=value of `environ` into `tree` as a: {b: value}."""
    for variable in sorted(name for name in environ if name.upper().startswith(PREFIX)):
        keys = variable.removeprefix(PREFIX).lower().split("__")
        key, meant = ".".join(keys), _meant_variable(variable)
        if "__" not in variable or not variable.startswith(PREFIX):
            # Neither taken nor refused: it may be another program's, or lead a node away from its data.
            if meant and meant not in environ:
                logger.warning("environment variable %s: is ignored; did you mean %s?", variable, meant)
            continue
        reading.variables[key] = variable
        if key not in all_keys() and key not in _OLD_KEYS:
            reading.refuse(key, "there is no such key" + (f"; did you mean {meant}?" if meant else ""))
            continue
        try:
            value = _from_variable(environ[variable], key)
        except (UnicodeEncodeError, yaml.YAMLError):
            reading.refuse(key, "wants UTF-8 text, written as in YAML: each quote and bracket is closed")
            continue
        section: Any = tree
        for name in keys[:-1]:
            if isinstance(section, dict):
                if section.get(name) is None:
                    section[name] = {}
                section = section[name]
        if isinstance(section, dict):  # else the file is wrong, which is told later
            section[keys[-1]] = value


def _from_variable(text: str, key: str) -> Any:
    """Values are YAML. Where a key wants text, the text counts as it is, unless it is quoted, or is null or a
    list and the key takes that too. Raises UnicodeEncodeError, yaml.YAMLError."""
    text.encode()
    takes = {type(bare(each)) for each in choices(all_keys()[key])} if key in all_keys() else set()
    is_yaml = (
        inspect.StrType not in takes
        or text.lstrip().startswith(("'", '"'))
        or (inspect.NoneType in takes and text.rstrip("\r") in ("", "null"))
        or (inspect.VarTupleType in takes and text.lstrip().startswith("["))
    )
    return parse_yaml(text) if is_yaml else text


def _meant_variable(variable: str) -> str | None:
    """Ours with nearly this name. Kubernetes' own, such as SUPER_NODE_RAFT_PORT, are not near any."""
    key = meant_key(re.sub("_+", "_", variable[len(PREFIX) :]), "", cutoff=0.87)
    return PREFIX + key.upper().replace(".", "__") if key and "." in key else None


# --- From bytes to YAML's values ---

NOT_UTF_8 = "is not UTF-8 text: have your editor save the file as UTF-8"
_ODD_SPACE = "[\t\u00a0\u2000-\u200a\u202f\u3000]"
_QUOTED = r"""(?<![^\s\[{,])("[^"\n]*"|'[^'\n]*')"""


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
        return super().resolve(kind, value, implicit)  # type: ignore[no-untyped-call]

    def construct_mapping(self, node: yaml.MappingNode, deep: bool = False) -> dict[Any, Any]:
        seen: set[str] = set()
        for key, _ in node.value if isinstance(node, yaml.MappingNode) else ():
            if not isinstance(key, yaml.ScalarNode) or key.tag != "tag:yaml.org,2002:str":
                raise yaml.MarkedYAMLError(problem="a key is no text", problem_mark=key.start_mark)
            if re.search(f"{_ODD_SPACE}|[\u200b\ufeff]", key.value):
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
        if (
            isinstance(node, yaml.ScalarNode)
            and not node.style
            and re.match(rf"\w+:{_ODD_SPACE}", node.value)
        ):
            raise yaml.MarkedYAMLError(problem="a colon wants a plain space", problem_mark=node.start_mark)
        return super().construct_scalar(node)


def parse_yaml(text: str) -> Any:
    """The plain value of a YAML document, or else of what it obviously means. Raises yaml.YAMLError."""
    try:
        with suppress(yaml.MarkedYAMLError):
            return yaml.load(text, Loader=_Loader)  # a SafeLoader: builds plain values only
        return yaml.load(_as_yaml(text), Loader=_Loader)
    except (ValueError, LookupError, TypeError, AttributeError, ArithmeticError, RecursionError):
        # PyYAML lets them out for values that do not fit their tag: !!bool 7, !!int '', [[[[…
        raise yaml.YAMLError("a value that cannot be read") from None


def _as_yaml(text: str) -> str:
    """The same lines with plain spaces between keys and values, and IPv6 addresses in quotes."""
    text = re.sub("(?m)^[ \t\u200b\ufeff]+", lambda at: re.sub("[^ \t]", "", at[0]).replace("\t", "  "), text)
    text = re.sub(rf"{_QUOTED}|(?<!\w){_ODD_SPACE}|{_ODD_SPACE}(?!\w)", lambda at: at[1] or " ", text)
    return re.sub(r"\b((?:host|listen): +)(\[?[0-9A-Fa-f:]*::[0-9A-Fa-f:.\]]*)(?![^\s,}])", r'\1"\2"', text)


def shipped_file() -> Path:
    """The commented config.yaml that comes with the program."""
    beside = Path(__file__).with_name("config.yaml")  # in a checkout
    return beside if beside.exists() else Path(sys.prefix, "share/super-node/config.yaml")


def read_yaml(path: Path) -> dict[str, Any]:
    """The mapping in a YAML file ({} when empty). Raises ConfigError naming the file, and the line if any."""
    try:
        text = re.sub("\r\n?", "\n", decode_text(path.read_bytes()))
        tree = parse_yaml(text)
    except FileNotFoundError:
        problem = f"there is no such file; {shipped_file()} is one to copy and change"
        raise ConfigError("", problem, str(path)) from None
    except OSError as error:
        raise ConfigError("", f"cannot be read: {error.strerror or error}", str(path)) from None
    except yaml.reader.ReaderError as error:
        line, found = text.count("\n", 0, error.position) + 1, text[error.position]
        problem = NOT_UTF_8 if is_misread(found) else f"has the control character {found!a}: take it out"
        raise ConfigError("", problem, f"{path}:{line}") from None
    except yaml.YAMLError as error:
        mark = getattr(error, "problem_mark", None)
        source = f"{path}:{mark.line + 1}" if mark is not None else str(path)
        raise ConfigError("", f"not valid YAML: {_in_words(error)}", source) from None
    if not isinstance(tree, dict | None):
        raise ConfigError("", "wants sections such as cluster: and raft:", str(path))
    return tree or {}


_YAML_PROBLEMS = {
    "(alias|tag|handle) '|cannot start any": "a text that begins with one of * ! @ % ` stands in quotes",
    "escape": "a text with a backslash stands in single quotes",
    "quoted scalar": "the quote in line {line} is not closed",
    "simple key": "line {line} wants the form `key: value`, with a space behind the colon",
    "flow": "the bracket in line {line} is not closed, a comma is missing, or a text in it wants quotes",
    "block|not allowed here": "this line or one above is wrongly indented, or lacks the form `key: value`",
}


def _in_words(error: yaml.YAMLError) -> str:
    """It shows no value."""
    if not isinstance(error, yaml.MarkedYAMLError):
        return str(error)
    for pattern, words in _YAML_PROBLEMS.items():
        if re.search(pattern, f"{error.context} {error.problem}"):
            return words.format(line=error.context_mark.line + 1 if error.context_mark else "?")
    return str(error.problem)


# --- What a value means for its key ---

WRONG: Any = msgspec.UNSET  # in place of a value that does not fit
_SECRETS = ("database.uri", "security.login.secret")
_PATHS = (
    "storage.data_dir",
    "security.users_file",
    "security.tls.cert",
    "security.tls.key",
    "security.tls.ca",
)
_TRUTH = dict.fromkeys(("true", "yes", "on", "1"), True) | dict.fromkeys(("false", "no", "off", "0"), False)
_UNITS = {"ms": " of milliseconds", "s": " of seconds", "days": " of days", "bytes": " of bytes"}
_LISTS = (inspect.TupleType, inspect.VarTupleType)


class Reading:
    """Goes through the values of one file, and gathers all that is wrong with them.

    folder: where the file lies. variables: by key, the environment variable that has set it.
    """

    def __init__(self, source: str, folder: Path) -> None:
        self.variables: dict[str, str] = {}
        self.errors: list[ConfigError] = []
        self._source, self._folder = source, folder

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
            return self.refuse(key, "has half a character")
        for each in map(bare, choices(kind)):
            if isinstance(each, inspect.StructType):
                if isinstance(given, each.cls):
                    return given
                if isinstance(given, Mapping | None):
                    return self._section(given or {}, each, key)
            elif isinstance(each, _LISTS) and isinstance(given, list | tuple) and given:
                kinds = (
                    each.item_types if isinstance(each, inspect.TupleType) else (each.item_type,) * len(given)
                )
                if len(kinds) == len(given):
                    items = [self.value(item, kinds[n], f"{key}[{n}]") for n, item in enumerate(given)]
                    return WRONG if WRONG in items else items
            elif (found := scalar(given, each, key)) is not WRONG:
                return self._text(found, key) if isinstance(found, str) else found
        return self.refuse(key, f"wants {_wanted(kind, key)}, got {shown(given, key)}")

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
                self.refuse(prefix + name, f"is missing: it wants {_wanted(kinds[name], name)}")
        return WRONG if lacking else found

    def _unknown(self, name: str, prefix: str, known: list[str]) -> None:
        name, *value = re.split("[:= ]", name, maxsplit=1)  # the value may be a secret
        problem = "there is no such key"
        if is_misread(name):
            problem = NOT_UTF_8
        elif value and name in known:
            problem = "wants a colon and a space before its value"
        elif elsewhere := meant_key(name, prefix, cutoff=1):
            section, _, last = elsewhere.rpartition(".")
            problem += f" here; {last} stands " + (
                f"indented below {section}" if section else "at the margin"
            )
        elif near := difflib.get_close_matches(name.lower(), known, n=1):
            problem += f"; did you mean {near[0]}?"
        self.refuse(prefix + name, problem)

    def _text(self, text: str, key: str) -> Any:
        if key in _PATHS:
            return self._path(text, key)
        if key == "security.login.secret" and text != _trimmed(text):
            self.warn(
                key, "has spaces, a line end or typographic quotes around it, which count as part of it"
            )
        if key == "rewards.follower_version" and "," in text:
            self.warn(key, f"{text!r} counts as one version; several stand in brackets: [{text}]")
        return text

    def _path(self, typed: str, key: str) -> Any:
        """What exists under the name as it is typed stays in use: a node's data may lie in a folder `~`."""
        meant = meant_path(typed)
        if meant == typed:
            if typed.startswith("~") or re.search(r"\$[{A-Za-z]|%\w+%|\\", typed):
                self.warn(key, f"{typed!r} counts letter for letter: only ~/ and $HOME/ are replaced")
            return typed
        pattern = (
            glob.escape(typed) + "/node-*"
            if key == "storage.data_dir"
            else glob.escape(typed).replace("{id}", "*")
        )
        for folder in (Path(), self._folder):
            if glob.glob(pattern, root_dir=folder):  # noqa: PTH207  # Path.glob takes no absolute pattern
                there = str((folder / typed).absolute())
                self.warn(
                    key,
                    f"counts letter for letter, as {there!r} exists; stop the nodes and move that to {meant}",
                )
                return typed
        return meant or self.refuse(key, f"wants a name, got {typed!r}")


def meant_path(typed: str) -> str:
    """With the home directory for ~ and $HOME, and without what an editor has put around it."""
    name = re.sub(r"^\$(HOME|\{HOME\})(?![^/])", "~", _trimmed(typed))
    return os.path.expanduser(name)  # noqa: PTH111  # Path's raises for an unknown user, and drops ./


def _trimmed(text: str) -> str:
    """Without the spaces, quotes and comments that YAML does not know as such."""
    text = re.sub(f"{_ODD_SPACE}#.*", "", text).strip().strip("\u200b\ufeff")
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
            return next((word for word in words if str(word).lower() == text.lower()), WRONG)
        case inspect.IntType(ge=int(low), le=int(high)):
            number = _whole_number(text, key)
            return number if number is not None and low <= number <= high else WRONG
        case inspect.StrType() if not isinstance(given, bool):
            if key in _PATHS or key == "security.login.secret":
                text = str(given)
            elif is_host:
                text = re.sub(r"^\[(.*:.*)\]\Z", r"\1", text)
            if len(text) >= (kind.min_length or 0) and re.search(kind.pattern or "", text):
                return text
    return WRONG


def _is_word(given: Any) -> bool:
    return isinstance(given, str) or (isinstance(given, int) and abs(given) < 10**100)  # or str() may raise


def _whole_number(text: str, key: str) -> int | None:
    with suppress(ValueError):
        if key.endswith("_s") and re.fullmatch("[0-9]+(:[0-5]?[0-9]){1,2}", text):  # [hours:]minutes:seconds
            return functools.reduce(lambda total, part: total * 60 + part, map(int, text.split(":")))
        return int(text.replace("_", ""), 0 if re.match("[+-]?0[xb]", text) else 10)
    return None


def _wanted(kind: inspect.Type, key: str) -> str:
    match kind:
        case inspect.Metadata(extra_json_schema={"description": words}):
            return str(words)
        case inspect.UnionType(types=(first, second)):
            return _wanted(first, key) + (", or a list of such" if isinstance(second, _LISTS) else "")
        case inspect.BoolType():
            return "true or false"
        case inspect.IntType():
            unit = _UNITS.get(key.rpartition("_")[2].partition("[")[0], "")
            return f"a whole number{unit} from {kind.ge} to {kind.le}, in digits alone"
        case inspect.LiteralType():
            return " or ".join(map(str, kind.values))
        case inspect.TupleType():
            return f"a list of {len(kind.item_types)} in brackets, each {_wanted(kind.item_types[0], key)}"
        case inspect.VarTupleType():
            return f"a list of one or more, each behind `- ` and with {_wanted(kind.item_type, key)}"
        case inspect.StructType():
            return f"keys ({', '.join(field.name for field in kind.fields)}) in the form `key: value`"
    return "a text (in quotes, if it has brackets or is true or false)"


def shown(given: Any, key: str) -> str:
    """A value for a message. One in place of a section, or that runs into the next line, may be secret."""
    if given is None:
        return "no value" + ("; the home directory is ~/" if key in _PATHS else "")
    if isinstance(given, list | tuple):
        return f"a list of {len(given)}"
    if isinstance(given, Mapping):
        return "keys with values"
    if not _is_word(given):
        return "another kind of value"
    if any(each.startswith(key) for each in _SECRETS) or re.search("@|mongodb.*:|secret", str(given)):
        return "a text that may hold a password"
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


# --- Keys that must fit each other ---


def conflicts(settings: Settings, wrong: Sequence[str], check_security: bool) -> Iterator[ConfigError]:
    """wrong: keys that were refused. Their defaults stand in `settings`, so nothing is compared with them."""
    of_members = [*_check_members(settings)]
    yield from of_members
    if any(error.key.endswith(".host") for error in of_members):
        check_security = False  # what it needs depends on the hosts
    if not any(key.startswith(("raft.election", "raft.heartbeat")) for key in wrong):
        yield from _check_timing(settings)
    if check_security and not any(key.startswith("security") for key in wrong):
        yield from _check_security(settings)


def is_loopback(host: str) -> bool:
    """Whether `host` can only mean this machine; a name is never resolved to find out."""
    try:
        return ipaddress.ip_address(host).is_loopback
    except ValueError:
        name = host.lower().rstrip(".")
        return name == "localhost" or name.endswith(".localhost")


def _check_members(settings: Settings) -> Iterator[ConfigError]:
    """Ids once each, no two ports of one host alike, and addresses that others can dial."""
    ids: dict[int, int] = {}
    ports: dict[tuple[str, int], str] = {}
    for position, member in enumerate(settings.cluster.nodes):
        key = f"cluster.nodes[{position}]"
        if member.id in ids:
            yield ConfigError(
                f"{key}.id",
                f"wants an id of its own, got {member.id}, as nodes[{ids[member.id]}]",
            )
        ids[member.id] = position
        yield from _check_host(member.host, f"{key}.host")
        host = "127.0.0.1" if member.host.lower() == "localhost" else member.host.lower()
        for name in ("raft_port", "client_port", "http_port"):
            port: int = getattr(member, name)
            taken = ports.setdefault((host, port), f"cluster.nodes[{position}].{name}")
            if taken != f"{key}.{name}":
                yield ConfigError(f"{key}.{name}", f"wants a port of its own, got {port}, as {taken}")


def _check_host(host: str, key: str) -> Iterator[ConfigError]:
    try:
        address = ipaddress.ip_address(host)
    except ValueError:
        if ":" in host:
            yield ConfigError(key, f"wants a host name or an IP address without a port, got {host!r}")
        return
    if address.is_unspecified or address.is_multicast:
        yield ConfigError(key, f"wants an address at which the others reach this node, got {host}")


def _check_timing(settings: Settings) -> Iterator[ConfigError]:
    """Raft's timing requirement (5.6): heartbeats well below the shortest election timeout."""
    low, high = settings.raft.election_timeout_ms
    if low >= high:
        yield ConfigError(
            "raft.election_timeout_ms",
            f"wants [shortest, longest] with shortest < longest, got [{low}, {high}]",
        )
    heartbeat = settings.raft.heartbeat_interval_ms
    if heartbeat * 2 >= low:
        yield ConfigError(
            "raft.heartbeat_interval_ms",
            f"wants less than half of the shortest election timeout ({low} ms), got {heartbeat}",
        )


def _check_security(settings: Settings) -> Iterator[ConfigError]:
    """Nothing beyond loopback without protection, and none that is only half there."""
    security, tls = settings.security, settings.security.tls
    files = {"cert": tls.cert, "key": tls.key, "ca": tls.ca}
    if any(files.values()) and not all(files.values()):
        missing = next(name for name, file in files.items() if not file)
        yield ConfigError(
            f"security.tls.{missing}", f"is missing: cert, key and ca belong together; {_MAKE_CERTS}"
        )
    if security.client_tls and not tls.cert:
        yield ConfigError("security.client_tls", f"wants security.tls.cert as well; {_MAKE_CERTS}")
    if security.login.secret and not security.login.user:
        yield ConfigError("security.login.user", "is missing: whose secret is security.login.secret?")
    if security.insecure:
        return
    if security.users_file and not tls.cert:
        yield ConfigError(
            "security.users_file",
            f"wants security.tls as well, since nodes trust what other nodes pass on to them; {_PROTECT}",
        )
    wanted: dict[str, object] = {
        "security.tls.cert": tls.cert,
        "security.client_tls": security.client_tls,
        "security.users_file": security.users_file,
        "security.tls.migrating": not tls.migrating,
    }
    lacking = [key for key, value in wanted.items() if not value]
    problem = "is true" if lacking == ["security.tls.migrating"] else "is missing"
    reached = {f"nodes[{n}].host": member.host for n, member in enumerate(settings.cluster.nodes)}
    for key, host in {**reached, "listen": settings.cluster.listen or "localhost"}.items():
        if lacking and not is_loopback(host):
            yield ConfigError(
                lacking[0],
                f"{problem}: cluster.{key} {host} lets other machines in, which wants tls, client_tls and "
                f"users_file; {_PROTECT}",
            )
            return


def redact_uri(uri: str) -> str:
    """The URI without user, password and options, on one line; text that is no URI comes back as it is."""
    scheme, separator, rest = uri.partition("://")
    _, at, address = rest.rpartition("@")  # a raw @ or / makes a URI invalid, yet it must not leak
    address = re.split("[?&]", address, maxsplit=1)[0]
    if separator and not at and not re.match(rf"{_HOST}(,{_HOST})*(/|\Z)", address):
        address = "***"  # not host:port, so perhaps user:password
    shown = f"{scheme}://{'***@' if at else ''}{address}" if separator else uri
    return "".join(char if char.isprintable() else ascii(char)[1:-1] for char in shown)

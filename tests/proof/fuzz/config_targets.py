"""Targets: config.yaml, the environment, and the users file."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from pathlib import Path

import msgspec
import yaml

from super_node.raft.settings import ConfigError
from super_node.raft.settings.files import parse_yaml
from super_node.security.permissions import permitted
from super_node.security.users import read_users
from super_node.settings import Settings, load_settings, settings_from
from tests.proof.fuzz.target import Target, check

ROOT = Path(__file__).resolve().parents[3]
SECRET = "a-secret-of-some-length"
SHIPPED = (ROOT / "config.yaml").read_bytes()


def config(data: bytes) -> None:
    """A config.yaml: a line for each mistake, or settings that say the same again."""
    try:
        text = data.decode()
    except UnicodeDecodeError:
        return  # read_yaml says so
    try:
        tree = parse_yaml(text)
    except yaml.YAMLError:
        return
    if isinstance(tree, dict):
        _same_again(_settings(lambda: settings_from(tree)))


def _settings(read: Callable[[], Settings]) -> Settings:
    try:
        return read()
    except ConfigError as error:
        for line in str(error).splitlines():
            named = line.startswith(("settings: ", "environment variable ", "/dev/null: "))
            check(named and len(line) < 4000, f"a line that is long, or names no source: {line}")
        raise


def _same_again(settings: Settings) -> None:
    check(settings_from(msgspec.to_builtins(settings)) == settings, "settings that are not accepted again")
    repr(settings)


def environment(data: bytes) -> None:
    """Variables, one a line, over an empty file."""
    environ = {}
    for line in data.decode("utf-8", "surrogateescape").replace("\0", "").split("\n"):
        name, _, value = line.partition("=")
        environ[f"SUPER_NODE_{name}"] = value
    _same_again(_settings(lambda: load_settings("/dev/null", environ)))


def users(data: bytes) -> None:
    """A users file: an error in one line without a secret, or users whose ACL LIST is such a file again."""
    try:
        found = read_users(data, "users.acl")
    except ValueError as error:
        text = str(error)
        check("\n" not in text and len(text) < 12_000, f"an error of several lines: {text}")
        check(SECRET not in text, f"a secret in an error: {text}")
        raise
    lines = [user.acl for user in found.values()]
    again = read_users("\n".join(lines).encode(), "users.acl")
    check([user.acl for user in again.values()] == lines, f"users that are others when read again: {lines}")
    for user in found.values():
        for words in ([b"GET", b"a"], [b"SCAN", b"0"], [b"PSUBSCRIBE", b"a*"], [b"FLUSHALL"]):
            permitted(user, words)


def _users_seeds() -> Iterator[bytes]:
    yield f"user default off\n\nuser app on >{SECRET} ~app:* &turns +@read +client|list -get\n".encode()
    yield b"user default on nopass ~* &* +@all\r\nuser bob reset allkeys resetkeys ~a? &* +@all -@admin"
    yield f"user a #{'0a' * 32} ~[a-c\\*] &x &y nocommands +get -@write\nuser b nopass".encode()


def _config_seeds() -> Iterator[bytes]:
    lines = [line for line in SHIPPED.split(b"\n") if line.strip() and not line.lstrip().startswith(b"#")]
    yield b"\n".join(line.split(b"  #")[0] for line in lines)
    yield b"cluster: {name: x, nodes: [{id: 1, host: h, raft_port: 1, client_port: 2, http_port: 3}]}\n"
    yield b"raft:\n  election_timeout_ms: [300, 600]\n  lease_reads: yes\nlimits: &a {max_clients: 5}\n"
    yield b"database: {uri: 'mongodb://u:p@h:1,h2:2/db?x=y', name: !!str a, intervals_ttl_days: 0x10}\n"
    yield b"storage: {data_dir: ~, fsync: !!bool true}\nrewards: {reward: 1_0, penalty: .1, max_spam: 1:3}\n"
    yield b"a: &a [1]\nb: {<<: {x: 1}, ? [q] : 2}\nc: 2024-01-01\nd: !!binary aGk=\ne: *a\n"


def _environment_seeds() -> Iterator[bytes]:
    yield b"DATABASE__URI=mongodb://h:1\nRAFT__ELECTION_TIMEOUT_MS=[9, 6]\nSTORAGE__FSYNC=false"
    yield b"CLUSTER__NODES=[{id: 1, host: h, raft_port: 1, client_port: 2, http_port: 3}]"
    yield b"SECURITY__INSECURE=y"
    yield b"REWARDS__FOLLOWER_VERSION=1.0\nLOGGING__LEVEL=DEBUG\nSECURITY__TLS__CERT=null\nREQUIRE_TOOLS=1"
    yield b"LIMITS=5\nLIMITS__MAX_CLIENTS=7\nREWARDS__REWARD=0xff\nRAFT__LEASE_READS=!!bool on"


TARGETS = (
    Target("config", config, (ConfigError,), _config_seeds, max_bytes=1600, bytes_per_byte=3000),
    Target(
        "environment", environment, (ConfigError,), _environment_seeds, max_bytes=1024, bytes_per_byte=20000
    ),
    Target("users", users, (ValueError,), _users_seeds, max_bytes=1024, bytes_per_byte=5000),
)

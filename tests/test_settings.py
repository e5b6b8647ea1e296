"""Settings: the shipped file is the defaults, and whatever is wrong is named in one line."""

from __future__ import annotations

import json
import re
from pathlib import Path
from typing import Any

import msgspec
import pytest
import yaml

from super_node.raft.settings import ConfigError
from super_node.raft.settings.conflicts import is_loopback
from super_node.remote.link import client_settings
from super_node.settings import Settings, load_settings, redact_uri
from super_node.settings.keys import in_file_order
from tests.saved_files import SAVED

SHIPPED = Path(__file__).resolve().parents[1] / "config.yaml"


def load(tmp_path: Path, text: str, **environ: str) -> Settings:
    path = tmp_path / "config.yaml"
    path.write_text(text, encoding="utf-8")
    return load_settings(path, environ)


def refused(tmp_path: Path, text: str, **environ: str) -> str:
    with pytest.raises(ConfigError) as caught:
        load(tmp_path, text, **environ)
    message = str(caught.value)
    assert all(line.startswith((str(tmp_path), "environment variable ")) for line in message.splitlines())
    return message


def test_the_shipped_file_is_the_defaults() -> None:
    assert load_settings(SHIPPED, {}) == Settings()


def test_the_shipped_file_has_every_key() -> None:
    assert yaml.safe_load(SHIPPED.read_text(encoding="utf-8")) == json.loads(msgspec.json.encode(Settings()))


def test_written_files_have_the_order_of_the_shipped_file() -> None:
    shipped = yaml.safe_load(SHIPPED.read_text(encoding="utf-8"))
    written = in_file_order(msgspec.to_builtins(Settings()))
    assert list(written) == list(shipped)
    assert list(written["limits"]) == list(shipped["limits"])


def test_every_key_of_the_shipped_file_has_a_comment() -> None:
    lines = SHIPPED.read_text(encoding="utf-8").splitlines()
    keys = [number for number, line in enumerate(lines) if re.match(r"\s*[a-z_]+:", line)]
    assert len(keys) > 30
    assert [lines[n] for n in keys if not lines[n - 1].lstrip().startswith("#")] == []


def test_the_web_url_loses_its_trailing_slash(tmp_path: Path) -> None:
    assert load(tmp_path, "web: {url: 'https://[fd00::1]:8443/'}").web.url == "https://[fd00::1]:8443"


def test_settings_are_frozen() -> None:
    with pytest.raises(AttributeError):
        Settings().raft.ping_interval_ms = 1  # type: ignore[misc]


def test_an_empty_file_is_the_defaults(tmp_path: Path) -> None:
    assert load(tmp_path, "# nothing\n") == Settings()


def test_a_mapping_is_read_like_a_file_and_is_not_changed(tmp_path: Path) -> None:
    tree = {"storage": {"data_dir": tmp_path, "repair": True}, "checks": {"networks": ("10.0.0.0/8",)}}
    text = f"storage: {{data_dir: {tmp_path}, fsync: false}}\nchecks: {{networks: [10.0.0.0/8]}}"
    assert load_settings(tree, {"SUPER_NODE_STORAGE__FSYNC": "no"}) == load(tmp_path, text)
    assert tree["storage"] == {"data_dir": tmp_path, "repair": True}


def test_member_finds_itself_and_the_wrong_id_names_the_ids() -> None:
    assert Settings().member(2).client_port == 7202
    with pytest.raises(
        ConfigError, match=r"config.yaml: cluster.nodes: has no node with id 9; its ids are 1, 2, 3"
    ):
        Settings().member(9, "config.yaml")


NODE = "{id: 1, host: 127.0.0.1, raft_port: 7101, client_port: 7201, http_port: 7301}"
BAD = [
    # text, key, what it wants
    ("raft: {ping_interval_ms: fast}", "raft.ping_interval_ms", "a whole number of milliseconds"),
    ("raft: {ping_interval_ms: 0}", "raft.ping_interval_ms", "from 1 to"),
    ("raft: {ping_interval_ms: 99999999999999999999999}", "raft.ping_interval_ms", "to 86400000"),
    ("raft: {png_interval_ms: 5}", "raft.png_interval_ms", "did you mean ping_interval_ms?"),
    ("rafft: {ping_interval_ms: 5}", "rafft", "did you mean raft?"),
    ("colour: red", "colour", "no such key"),
    ("raft: 5", "raft", "must be a mapping of the keys (election_timeout_ms, "),
    ("raft: {lease_reads: 2}", "raft.lease_reads", "must be true or false, got 2"),
    ("raft: {election_timeout_ms: [600, 300]}", "raft.election_timeout_ms", "shortest < longest"),
    ("raft: {election_timeout_ms: [300, 300]}", "raft.election_timeout_ms", "shortest < longest"),
    ("raft: {election_timeout_ms: [300]}", "raft.election_timeout_ms", "a list of 2"),
    ("raft: {election_timeout_ms: 300}", "raft.election_timeout_ms", "a list of 2"),
    (
        "raft: {election_timeout_ms: [300, x]}",
        "raft.election_timeout_ms[1]",
        "a whole number of milliseconds",
    ),
    ("raft: {heartbeat_interval_ms: 150}", "raft.heartbeat_interval_ms", "less than half"),
    ("cluster: {nodes: []}", "cluster.nodes", "one or more"),
    ("cluster: {nodes: [{id: 1}]}", "cluster.nodes[0].host", "is missing"),
    (f"cluster: {{nodes: [{NODE.replace('id: 1', 'id: 0')}]}}", "cluster.nodes[0].id", "from 1 to"),
    (f"cluster: {{nodes: [{NODE}, {NODE}]}}", "cluster.nodes[1].id", "nodes[0]"),
    (
        f"cluster: {{nodes: [{NODE}, {NODE.replace('id: 1', 'id: 2')}]}}",
        "cluster.nodes[1].raft_port",
        "must be unique",
    ),
    (
        f"cluster: {{nodes: [{NODE.replace('7201', '7101')}]}}",
        "cluster.nodes[0].client_port",
        "must be unique",
    ),
    (f"cluster: {{nodes: [{NODE.replace('7201', '70000')}]}}", "cluster.nodes[0].client_port", "65535"),
    (
        f"cluster: {{nodes: [{NODE.replace('127.0.0.1', 'a b')}]}}",
        "cluster.nodes[0].host",
        "IP address, got 'a b'",
    ),
    (
        f"cluster: {{nodes: [{NODE.replace('127.0.0.1', 'localhost:7')}]}}",
        "cluster.nodes[0].host",
        "without a port",
    ),
    (f"cluster: {{nodes: [{NODE.replace('127.0.0.1', '0.0.0.0')}]}}", "cluster.nodes[0].host", "other nodes"),
    (f"cluster: {{nodes: [{NODE.replace('id: 1', 'id: 1, x: y')}]}}", "cluster.nodes[0].x", "no such key"),
    ("cluster: {name: 'a b'}", "cluster.name", "ASCII letters"),
    ("storage: {data_dir: ''}", "storage.data_dir", "a directory"),
    ("database: {uri: 'http://localhost'}", "database.uri", "mongodb"),
    ("database: {name: 'a.b'}", "database.name", "ASCII letters"),
    ("rewards: {follower_version: []}", "rewards.follower_version", "or a list of such"),
    ("rewards: {reward: -1}", "rewards.reward", "from 0 to"),
    ("security: {users_file: users.acl}", "security.users_file", "requires security.tls,"),
    ("security: {client_tls: true}", "security.client_tls", "requires security.tls.cert"),
    ("security: {client_tls: true, insecure: true}", "security.client_tls", "requires security.tls.cert"),
    ("security: {tls: {cert: c.pem}}", "security.tls.key", "`super_node.py certs init`"),
    ("security: {tls: {cert: c.pem, key: c.key}}", "security.tls.ca", "must be set together"),
    ("security: {login: {secret: hunter2}}", "security.login.user", "is missing"),
    ("security: {login: {user: ann, secret: [2]}}", "security.login.secret", "quoted"),
    ("cluster: {listen: 0.0.0.0}", "security.tls.cert", "cluster.listen 0.0.0.0"),
    ("security: {tls: {crt: c.pem}}", "security.tls.crt", "did you mean cert?"),
    ("logging: {level: LOUD}", "logging.level", "or WARNING"),
    ("rewards: {interval_ms: 10:00}", "rewards.interval_ms", "got '10:00'"),
    ("rewards: {interval_ms: 60.000}", "rewards.interval_ms", "got '60.000'"),
    ("rewards: {interval_ms: 1 month}", "rewards.interval_ms", "500ms or 2s"),
    ("database: {intervals_ttl_days: 8:00}", "database.intervals_ttl_days", "8h or 8m"),
    ("rewards: {reward: 1:30}", "rewards.reward", "type digits"),
    ("web: {url: fleet.example.org}", "web.url", "such as https://fleet.example.org"),
    ("web: {url: 'https://example.org/a/../b'}", "web.url", "without a query"),
    ("web: {embed: ['https://example.org/a']}", "web.embed[0]", "without a path"),
    ("web: {url: 'https://a:b@example.org'}", "web.url", "may contain a password"),
    ("web: {url: 'https://example.org:70000'}", "web.url", "a port from 1 to 65535"),
    ("web: {url: 'https://[1:2]'}", "web.url", "a valid host"),
    ("web: {public: everyone}", "web.public", "true or false"),
    ("notify: {mail_server: 'smtp://a:b@c'}", "notify.mail_server", "may contain a password"),
    ("rewards: {reward: true}", "rewards.reward", "got true"),
    ("rewards: {reward:5}", "rewards.reward", "a colon and a space"),
    ("cluster: {name: Zähler}", "cluster.name", "ASCII letters, digits and . _ -, got 'Zähler'"),
    ("storage: {data_dir: ~}", "storage.data_dir", "the home directory is ~/"),
    ("checks: {networks: [private]}", "checks.networks[0]", "the word public, an IP address, or a network"),
    ("checks: {networks: [public, 10.0.0/8]}", "checks.networks[1]", "got '10.0.0/8'"),
    ("checks: {networks: [10.1.2.3/8]}", "checks.networks[0]", "10.0.0.0/8 or the address 10.1.2.3"),
    ("checks: {networks: []}", "checks.networks", "a list of one or more"),
    ("checks: {at_once: 0}", "checks.at_once", "from 1 to"),
    ("storage:\nfsync: false", "fsync", "in the section storage"),
]


@pytest.mark.parametrize(("text", "key", "wants"), BAD, ids=[text for text, _, _ in BAD])
def test_a_bad_value_is_named(tmp_path: Path, text: str, key: str, wants: str) -> None:
    message = refused(tmp_path, text)
    assert message.startswith(f"{tmp_path}/config.yaml: {key}: ")
    assert wants in message


@pytest.mark.parametrize(
    ("text", "line", "words"),
    [
        ("raft:\n  lease_reads: true\n  lease_reads: false\n", 3, "lease_reads is given twice"),
        ("raft: {}\ncluster: {}\nraft: {}\n", 3, "raft is given twice"),
        ("raft: {true: 2}", 1, "a key is not a string"),
        ("raft: {? [a] : 2}", 1, "a key is not a string"),
        ("raft:\n  - [\n", 3, "not valid YAML"),
        ("raft:\n  lease_reads: true\n ping_interval_ms: 5\n", 3, "indented"),
        ('storage:\n  data_dir: "C:\\data"\n', 2, "single quotes"),
        ("cluster:\n  name: 'a\n", 3, "quote in line 2"),
        ("raft:\n\x1b", 2, "control character"),
        ("raft: !!python/object/apply:os.system [echo]\n", 1, "not valid YAML"),
    ],
)
def test_bad_yaml_is_named_with_its_line(tmp_path: Path, text: str, line: int, words: str) -> None:
    message = refused(tmp_path, text)
    assert message.startswith(f"{tmp_path}/config.yaml:{line}: ")
    assert words in message


@pytest.mark.parametrize("text", ["- 1\n", "hello\n", "5\n", pytest.param("- " * 1500, id="too deep")])
def test_a_file_that_is_no_mapping(tmp_path: Path, text: str) -> None:
    assert refused(tmp_path, text).startswith(f"{tmp_path}/config.yaml")


def test_a_missing_file_leads_to_init_and_to_that_of_the_service(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    service = tmp_path / "etc" / "config.yaml"
    monkeypatch.setattr("super_node.settings.files.SERVICE_CONFIG", service)
    with pytest.raises(ConfigError, match=" init`") as caught:
        load_settings(tmp_path / "config.yaml", {})
    assert str(service.parent) not in str(caught.value)
    service.parent.mkdir()
    service.touch()
    with pytest.raises(ConfigError, match=re.escape(f"go to {service.parent}")):
        load_settings(tmp_path / "config.yaml", {})


def test_files_that_cannot_be_read(tmp_path: Path) -> None:
    with pytest.raises(ConfigError, match=r"nope\.yaml: there is no such file"):
        load_settings(tmp_path / "nope.yaml", {})
    with pytest.raises(ConfigError, match="cannot be read"):
        load_settings(tmp_path, {})
    (tmp_path / "latin.yaml").write_bytes(b"cluster: {name: caf\xe9}")
    with pytest.raises(ConfigError, match="not UTF-8"):
        load_settings(tmp_path / "latin.yaml", {})


@pytest.mark.parametrize(
    ("variable", "value", "path", "expected"),
    [
        (
            "SUPER_NODE_DATABASE__URI",
            "mongodb://u:p%40@db:1/?w=1",
            "database.uri",
            "mongodb://u:p%40@db:1/?w=1",
        ),
        ("SUPER_NODE_DATABASE__NAME", '"quoted"', "database.name", "quoted"),
        (
            "SUPER_NODE_REWARDS__FOLLOWER_VERSION",
            '["1.0", 1.10]',
            "rewards.follower_version",
            ("1.0", "1.10"),
        ),
        ("SUPER_NODE_CLUSTER__NAME", "shop\r", "cluster.name", "shop"),
        ("SUPER_NODE_CLUSTER__LISTEN", "[::1]", "cluster.listen", "::1"),
        ("SUPER_NODE_STORAGE__FSYNC", "0", "storage.fsync", False),
        ("SUPER_NODE_RAFT__PING_INTERVAL_MS", "0250", "raft.ping_interval_ms", 250),
        ("SUPER_NODE_RAFT__ELECTION_TIMEOUT_MS", "[500, 900]", "raft.election_timeout_ms", (500, 900)),
        ("SUPER_NODE_RAFT__LEASE_READS", "true", "raft.lease_reads", True),
        ("SUPER_NODE_REWARDS__FOLLOWER_VERSION", "1.0", "rewards.follower_version", "1.0"),
        ("SUPER_NODE_CHECKS__NETWORKS", '[Public, "::1"]', "checks.networks", ("Public", "::1")),
        ("SUPER_NODE_LOGGING__LEVEL", "DEBUG", "logging.level", "DEBUG"),
        ("SUPER_NODE_SECURITY__USERS_FILE", "null", "security.users_file", None),
        ("SUPER_NODE_SECURITY__TLS", "{cert: null}", "security.tls.cert", None),
    ],
)
def test_the_environment_overrides_the_file(
    tmp_path: Path, variable: str, value: str, path: str, expected: Any
) -> None:
    found: Any = load(tmp_path, "raft: {ping_interval_ms: 777}", **{variable: value})
    for name in path.split("."):
        found = getattr(found, name)
    assert found == expected


@pytest.mark.parametrize(
    ("variable", "value", "words"),
    [
        ("SUPER_NODE_RAFT__PNG_MS", "5", "raft.png_ms: there is no such key"),
        ("SUPER_NODE_RAFT__PING_INTERVAL_MS__X", "5", "no such key"),
        ("SUPER_NODE__RAFT", "5", "_raft: there is no such key"),
        ("SUPER_NODE_RAFT__PING_INTERVAL_MS", "soon", "raft.ping_interval_ms: must be a whole number"),
        (
            "SUPER_NODE_RAFT__PING_INTERVAL_MS",
            "[",
            "ping_interval_ms: must be valid YAML",
        ),
        ("SUPER_NODE_RAFT__PING_INTERVAL_MS", "", "raft.ping_interval_ms: must be"),
        ("SUPER_NODE_CHECKS__NETWORKS", "[10.0.0.0/33]", "checks.networks[0]: must be the word public"),
        ("SUPER_NODE_CLUSTER__NODES", "[{id: 1}]", "cluster.nodes[0].host: is missing"),
        (
            "SUPER_NODE_RAFT__HEARTBEAT_INTERVAL_MS",
            "1000",
            "heartbeat_interval_ms: must be less than half",
        ),
    ],
)
def test_a_bad_variable_is_named(tmp_path: Path, variable: str, value: str, words: str) -> None:
    message = refused(tmp_path, "", **{variable: value})
    assert message.startswith(f"environment variable {variable}: ")
    assert words in message


def test_other_variables_are_not_ours(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    names = ("CONFIG", "PORT", "SERVICE_HOST", "RAFT_PORT", "SERVICE_PORT_RAFT", "PORT_7201_TCP")
    assert load(tmp_path, "", **{f"SUPER_NODE_{name}": "1" for name in names}) == Settings()
    assert caplog.messages == []
    assert load(tmp_path, "", SUPER_NODE_REQUIRE_TOOLS="1", HOME="/", SUPER__NODE="x") == Settings()


@pytest.mark.parametrize(
    "uri",
    [
        "mysql://user:hunter2@host/db",
        "mongodb://user:hun@ter2:hunter2@host",
        "mongodb://user:hunter2",
        "mongodb://user:hunter2@",
        "mongodb://user:hunter2/@host",
        "mongodb://host:99999/?tlsCertificateKeyFilePassword=hunter2",
        "mongodb://user:p@host:99999/?a=x@y&tlsCertificateKeyFilePassword=hunter2",
    ],
)
def test_a_password_is_never_shown(tmp_path: Path, uri: str) -> None:
    assert "hunter2" not in redact_uri(uri)
    assert "hunter2" not in refused(tmp_path, f"database: '{uri}'")
    assert "hunter2" not in refused(tmp_path, f"database: {{uri: ['{uri}']}}")
    assert "hunter2" not in refused(tmp_path, "", SUPER_NODE_DATABASE__URI=uri.replace("mongodb:", "mongo:"))


def test_a_good_password_is_not_shown_either(tmp_path: Path) -> None:
    settings = load(tmp_path, "", SUPER_NODE_DATABASE__URI="mongodb://user:hunter2@host:1/x")
    assert "hunter2" in settings.database.uri
    assert "hunter2" not in repr(settings)
    assert redact_uri(settings.database.uri) == "mongodb://***@host:1/x"


def test_other_hosts_than_loopback_need_protection_or_consent(tmp_path: Path) -> None:
    text = f"cluster: {{nodes: [{NODE.replace('127.0.0.1', '10.0.0.7')}]}}\n"
    message = refused(tmp_path, text)
    assert "cluster.nodes[0].host 10.0.0.7" in message
    for mends_it in ("certs init", "certs node N", "certs client NAME", "insecure: true"):
        assert mends_it in message
    tls = "tls: {cert: c.pem, key: c.key, ca: ca.pem}"
    assert "security.client_tls: is missing" in refused(tmp_path, f"{text}security: {{{tls}}}")
    half = f"{text}security: {{{tls}, client_tls: true"
    assert "security.users_file: is missing" in refused(tmp_path, half + "}")
    for enough in (half + ", users_file: users.acl}", text + "security: {insecure: true}"):
        assert load(tmp_path, enough).member(1).host == "10.0.0.7"
    assert load_settings(tmp_path / "config.yaml", {}, check_security=False)
    migrating = f"{text}security: {{{tls[:-1]}, migrating: true}}, client_tls: true, users_file: users.acl"
    assert "security.tls.migrating: is true" in refused(tmp_path, migrating + "}")  # anybody can be a node
    assert load(tmp_path, migrating + ", insecure: true}").member(1).host == "10.0.0.7"


@pytest.mark.parametrize("secret", ["*hunter2", "!hunter2 x", "!!hunter2", "!<hunter2>"])
def test_a_secret_that_is_no_yaml_is_not_shown(tmp_path: Path, secret: str) -> None:
    message = refused(tmp_path, f"security:\n  login:\n    secret: {secret}\n")
    assert "quoted" in message
    assert "hunter2" not in message


def test_a_secret_from_the_environment_is_text_and_never_shown(tmp_path: Path) -> None:
    login = {"SUPER_NODE_SECURITY__LOGIN__USER": "ann", "SUPER_NODE_SECURITY__LOGIN__SECRET": "1e5: #x"}
    settings = load(tmp_path, "", **login)
    assert settings.security.login.secret == "1e5: #x"
    assert "1e5" not in repr(settings)


@pytest.mark.parametrize(
    ("host", "expected"),
    [
        ("127.0.0.1", True),
        ("127.8.8.8", True),
        ("::1", True),
        ("localhost", True),
        ("Node-1.LOCALHOST.", True),
        ("10.0.0.1", False),
        ("localhost.example.com", False),
        ("db", False),
    ],
)
def test_is_loopback(host: str, expected: bool) -> None:
    assert is_loopback(host) is expected


OLD = [
    # text, key, what has taken its place
    ("rewards: {followers_per_interval: 0}", "rewards.followers_per_interval", "rewards.turn_every"),
    ("storage: {repair: true}", "storage.repair", "`super_node.py replace`"),
    ("storage: {repair: false}", "storage.repair", "`super_node.py replace`"),
]


@pytest.mark.parametrize(("text", "key", "instead"), OLD)
def test_an_old_key_that_changes_nothing_is_taken_with_one_warning(
    tmp_path: Path, caplog: pytest.LogCaptureFixture, text: str, key: str, instead: str
) -> None:
    assert load(tmp_path, text) == Settings()
    section, name = key.split(".")
    variable = f"SUPER_NODE_{section}__{name}".upper()
    assert load(tmp_path, "", **{variable: text.split()[-1].strip("}")}) == Settings()
    from_file, from_variable = caplog.messages
    assert from_file.startswith(f"{tmp_path / 'config.yaml'}: {key}: ") and instead in from_file
    assert from_variable.startswith(f"environment variable {variable}: {key}: ") and instead in from_variable


def test_an_old_key_that_would_change_something_is_refused_with_the_new_one(tmp_path: Path) -> None:
    message = refused(tmp_path, "rewards: {followers_per_interval: 100}")
    assert "rewards.turn_every" in message and "followers, divided by 100 " in message
    message = refused(tmp_path, "", SUPER_NODE_REWARDS__FOLLOWERS_PER_INTERVAL="100")
    assert message.startswith("environment variable SUPER_NODE_REWARDS__FOLLOWERS_PER_INTERVAL: rewards.")
    assert "rewards.turn_every" in message


@pytest.mark.parametrize(
    ("typed", "meant"),
    [
        (f"cluster: {{nodes: [{NODE.replace('7101', '07101')}]}}", f"cluster: {{nodes: [{NODE}]}}"),
        ("rewards: {reward: '7', penalty: 08}", "rewards: {reward: 7, penalty: 8}"),
        ("rewards: {reward: 0x10, penalty: +1_000}", "rewards: {reward: 16, penalty: 1000}"),
        ("rewards: {ban_cooldown_s: 1:30:00}", "rewards: {ban_cooldown_s: 5400}"),
        ("rewards: {interval_ms: 1m, away_budget_s: 8h}", "rewards: {interval_ms: 60000}"),
        ("rewards:\n  reward: 1,000\n  excuse_above_percent: 30%", "rewards: {reward: 1000}"),
        ("storage: {segment_bytes: 16MiB}\nraft: {election_timeout_ms: [0.3s, 600ms]}", ""),
        ("rewards: {follower_version: [1.10, 2]}", "rewards: {follower_version: ['1.10', '2']}"),
        ("rewards: {follower_version: „1.1“}", "rewards: {follower_version: '1.1'}"),
        ("raft:\n  # lease_reads: true\nsecurity:\n  tls:\n", ""),
        ("storage: {fsync: Off, repair: yes}", "storage: {fsync: false}"),
        ("cluster: {name: no}", "cluster: {name: 'no'}"),
        ("cluster: {name: 2026-01-01}", "cluster: {name: '2026-01-01'}"),
        ("logging: {level: debug, format: JSON}", "logging: {level: DEBUG, format: json}"),
        ("storage:\n  data_dir: “a b”\u00a0# mine", "storage: {data_dir: a b}"),
        ("storage:\n  data_dir:\u00a0a\u00a0b", "storage: {data_dir: 'a\u00a0b'}"),
        ("cluster: {listen: ::1}", "cluster: {listen: '::1'}"),
        ("cluster: {listen: [::1]}", "cluster: {listen: '::1'}"),
        ("cluster: {listen: [0::1]}", "cluster: {listen: '0::1'}"),
    ],
)
def test_what_people_type_has_its_obvious_meaning(tmp_path: Path, typed: str, meant: str) -> None:
    assert load(tmp_path, typed) == load(tmp_path, meant)


@pytest.mark.parametrize(
    ("typed", "fix"),
    [
        ("rewards: {away_budget_s: 8:00}", "8h or 8m"),
        ("rewards: {follower_version: '1.0,1.1'}", r"\[1.0,1.1\]"),
        ("backup: {dir: $NAS/backups}", "write out the path"),
    ],
)
def test_a_value_that_would_be_misread_is_refused(tmp_path: Path, typed: str, fix: str) -> None:
    with pytest.raises(ConfigError, match=fix):
        load(tmp_path, typed)


def test_a_colon_is_clear_in_a_whole_duration_and_in_a_version(tmp_path: Path) -> None:
    rewards = load(tmp_path, "rewards: {ban_cooldown_s: 8:00:00, follower_version: 8:00}").rewards
    assert (rewards.ban_cooldown_s, rewards.follower_version) == (28_800, "8:00")


@pytest.mark.parametrize("value", ["null", "true", "false"])
def test_a_file_with_own_ids_still_opens(tmp_path: Path, value: str) -> None:
    assert load(tmp_path, f"payouts: {{own_ids: {value}}}") == Settings()


@pytest.mark.parametrize("saved", SAVED)
def test_the_file_means_the_same_however_it_is_saved(tmp_path: Path, saved: str) -> None:
    text = SHIPPED.read_text(encoding="utf-8").replace("reward: 10", "reward: 11  # für alle")
    (tmp_path / "saved.yaml").write_bytes(SAVED[saved](text))
    assert load_settings(tmp_path / "saved.yaml", {}) == load(tmp_path, "rewards: {reward: 11}")


def test_all_mistakes_are_told_at_once_and_none_that_follows_from_another(tmp_path: Path) -> None:
    text = """
    colour: red
    raft: {election_timeout_ms: [3x, 6000], heartbeat_interval_ms: 500}
    rewards: {reward: x}
    security: {client_tls: true}
    """
    lines = refused(tmp_path, text, SUPER_NODE_LIMITS__MAX_CLIENTS="many").splitlines()
    keys = "colour raft.election_timeout_ms[0] rewards.reward limits.max_clients security.client_tls"
    assert [line.split(": ")[1] for line in lines] == keys.split()


def test_a_variable_fills_a_section_without_keys(tmp_path: Path) -> None:
    assert load(tmp_path, "raft:", SUPER_NODE_RAFT__LEASE_READS="true").raft.lease_reads


@pytest.mark.parametrize(
    "variable",
    ["SUPER_NODE_RAFT_PING_INTERVAL_MS", "SUPER_NODE_PING_INTERVAL_MS", "super_node_raft__ping_interval_ms"],
)
def test_a_variable_that_is_nearly_ours_is_refused(tmp_path: Path, variable: str) -> None:
    with pytest.raises(ConfigError, match=f"{variable}.*SUPER_NODE_RAFT__PING_INTERVAL_MS"):
        load(tmp_path, "", **{variable: "5"})


@pytest.mark.parametrize("home", ["~", "$HOME", "${HOME}"])
def test_names_may_begin_with_the_home_directory_unless_a_folder_is_called_so(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture, home: str
) -> None:
    monkeypatch.setenv("HOME", "/home/ann")
    monkeypatch.chdir(tmp_path)
    text = f"storage:\n  data_dir: {home}/data\nsecurity:\n  insecure: true\n  users_file: {home}/users.acl"
    found = load(tmp_path, text)
    assert (found.storage.data_dir, found.security.users_file) == ("/home/ann/data", "/home/ann/users.acl")
    assert caplog.messages == []
    (tmp_path / home / "data/node-2").mkdir(parents=True)
    assert load(tmp_path, text).storage.data_dir == f"{home}/data"
    assert str(tmp_path / home / "data") in caplog.text


@pytest.mark.parametrize("login", ["{secret:hunter2}", "{secret hunter2}", "hunter2", "{secret: [hunter2]}"])
def test_a_secret_in_the_wrong_place_is_not_shown(tmp_path: Path, login: str) -> None:
    assert "hunter2" not in refused(tmp_path, f"security: {{login: {login}}}")


def test_commands_find_a_file_in_the_working_directory_or_else_beside_the_configuration(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    etc, home = tmp_path / "etc[1]", tmp_path / "home"
    for file in (etc / "ca.pem", home / "ca.pem", etc / "node-2.pem", etc / "data/node-2"):
        file.parent.mkdir(exist_ok=True)
        file.touch()
    config = etc / "config.yaml"
    config.write_text(
        "security: {tls: {ca: ca.pem, cert: 'node-{id}.pem', key: missing.key}}\nstorage: {data_dir: data}"
    )
    monkeypatch.chdir(home)
    settings = client_settings(config)
    tls = settings.security.tls
    assert (tls.ca, tls.cert, tls.key) == ("ca.pem", str(etc / "node-{id}.pem"), "missing.key")
    assert settings.storage.data_dir == "data"
    assert load_settings(config, check_security=False).security.tls.cert == "node-{id}.pem"

"""`super-node init`: what it makes of people's answers, what it writes, and what it never touches."""

from __future__ import annotations

import errno
import json
import shutil
import stat
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path

import pytest
import yaml

import super_node
from super_node.cli.init.answers import members
from super_node.cli.replace import ReplaceError, replace
from super_node.operations.fleet.planning import make_plan
from super_node.operations.fleet.roster import Roster
from super_node.operations.fleet.sheet import read_sheet
from super_node.raft.security.authority import is_for_host
from super_node.remote.reports import NodeReport
from super_node.security.permissions import permitted
from super_node.security.users import Users
from super_node.settings import Settings, load_settings, shipped_file
from super_node.web.app import route_of

Init = Callable[..., tuple[int, str]]


@pytest.fixture
def init(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]) -> Init:
    """Types the command in an empty folder: its exit code, and all that it has printed."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.delenv("SUPER_NODE_DATABASE__URI", raising=False)

    def typed(*words: str) -> tuple[int, str]:
        code = super_node.main(["init", *words])
        return code, "".join(capsys.readouterr())

    return typed


def written(folder: str = ".") -> Settings:
    return load_settings(Path(folder, "config.yaml"), {})


def files(folder: str = ".") -> dict[str, bytes | None]:
    found = Path(folder).rglob("*")
    return {str(each.relative_to(folder)): each.read_bytes() if each.is_file() else None for each in found}


def test_alone_it_needs_no_answers(init: Init) -> None:
    code, told = init()
    assert code == 0 and "--id 3" in told
    names = ["certs", "config.yaml", "dashboard-login.txt", "fleet.csv", "users.acl"]
    assert sorted(each.name for each in Path().iterdir()) == names
    settings = written()
    assert (settings.cluster, settings.database) == (Settings().cluster, Settings().database)
    assert settings.security.client_tls and settings.security.login.user == "admin"
    assert Users("users.acl").named("admin") is not None


def test_it_ends_with_a_valid_fleet_file_and_a_login_that_only_reads(init: Init) -> None:
    told, login = init()[1], yaml.load(Path("dashboard-login.txt").read_text(), yaml.BaseLoader)
    assert "fleet apply fleet.csv" in told and "dashboard-login.txt" in told and login["password"] not in told
    plan = make_plan(read_sheet(Path("fleet.csv").read_bytes(), "fleet.csv", {}), Roster())
    assert (len(plan.changes), plan.errors, plan.warnings) == (4, [], [])
    viewer = Users("users.acl").login(login["user"], login["password"])
    assert viewer is not None and stat.S_IMODE(Path("dashboard-login.txt").stat().st_mode) == 0o600
    for route, arguments in map(route_of, ("/", "/f/shop", "/api/v1/overview")):
        assert route.needs.denial(viewer, arguments) is None
    for words in ([b"FOLLOWER", b"LEAVE", b"shop"], [b"OWNER", b"LIST"], [b"GET", b"a"]):
        assert permitted(viewer, words).startswith("NOPERM")


def test_a_fleet_file_that_is_there_already_stays(init: Init) -> None:
    Path("fleet.csv").write_text("mine")
    assert init()[0] == 0 and Path("fleet.csv").read_text() == "mine"


def test_what_it_says_to_type_works_in_the_new_folder(init: Init) -> None:
    code, told = init("--dir", "new", "--database", "None")
    assert code == 0 and written("new").database.uri == Settings().database.uri
    (line,) = [each for each in told.splitlines() if each.endswith("--id 3")]
    subprocess.run(f"{line} --version", shell=True, cwd="new", check=True, timeout=60)


def test_it_refuses_while_commands_would_read_another_config(
    init: Init, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("SUPER_NODE_CONFIG", "my.yaml")
    code, told = init()
    assert (code, "SUPER_NODE_CONFIG" in told, files()) == (2, True, {})
    monkeypatch.setenv("SUPER_NODE_CONFIG", "new/config.yaml")
    assert init("--dir", "new")[0] == 0


def test_replace_refuses_the_operators_computer(init: Init, monkeypatch: pytest.MonkeyPatch) -> None:
    assert init("--hosts", "192.0.2.1,192.0.2.2,192.0.2.3")[0] == 0
    monkeypatch.setattr(
        "super_node.cli.replace.ask_node", lambda member, _: NodeReport(member, {}, "connection refused")
    )
    monkeypatch.setattr("super_node.cli.replace.check_address", lambda *_: None)
    monkeypatch.setattr("super_node.cli.replace._find_others", lambda *_: pytest.fail("it went on"))
    for says in ("where `init` ran", "ca.key is here"):
        with pytest.raises(ReplaceError, match=says):
            replace(written(), 3, Path("config.yaml"), print)
        for folder in Path().glob("machine-*"):
            shutil.rmtree(folder)


def test_the_config_has_the_shipped_comments_but_for_the_one_that_would_be_untrue(init: Init) -> None:
    init("--hosts", "a,b,c")
    shipped, made = (
        {line for line in path.read_text().splitlines() if line.lstrip().startswith("#")}
        for path in (shipped_file(), Path("config.yaml"))
    )
    assert shipped - made == {"# Every value below is also the default."}


def test_values_that_somebody_has_changed_in_a_checkout_stay_there(
    init: Init, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    changed = tmp_path / "changed.yaml"
    changed.write_text(shipped_file().read_text().replace("fsync: true", "fsync: false"))
    monkeypatch.setattr("super_node.cli.init.files.shipped_file", lambda: changed)
    assert init()[0] == 0
    assert written().storage.fsync
    changed.write_text("storage: {fsync: false}")
    assert init("--dir", "other")[0] == 1
    assert not Path("other").exists()


def test_each_machine_gets_its_own_keys_alone_and_no_secret_is_for_all_to_read(init: Init) -> None:
    code, told = init(
        "--hosts", "10.0.0.1,", "b", "--hosts", "c", "--database", "u:hunter2@db/pay", "--dir", "x/y"
    )
    assert code == 0 and "hunter2" not in told and "sudo sh machine-2/install.sh 2" in told
    assert set(files("x/y/machine-2")) == {
        *("config.yaml", "users.acl", "install.sh", "super-node@.service", "certs", "certs/ca.pem"),
        *("certs/node-2.pem", "certs/node-2.key", "certs/client-admin.pem", "certs/client-admin.key"),
    }
    settings = written("x/y/machine-2")
    assert settings == written("x/y")
    assert (settings.database.uri, settings.database.name) == ("mongodb://u:hunter2@db/pay", "pay")
    assert (settings.cluster.listen, settings.storage.data_dir) == ("0.0.0.0", "data")
    assert is_for_host(Path("x/y/machine-2/certs/node-2.pem"), "b")
    secret = [
        name for name, data in files().items() if data and (b"hunter2" in data or b"PRIVATE KEY" in data)
    ]
    assert {stat.S_IMODE(Path(name).stat().st_mode) for name in secret} == {0o600}


@pytest.mark.parametrize(
    ("typed", "meant"),
    [
        (" A.Example. , b;10.0.0.3,", "a.example 7201, b 7201, 10.0.0.3 7201"),
        ("FD00:0::1 [fd00::2] [fd00::3]:8000", "fd00::1 7201, fd00::2 7201, fd00::3 8000"),
        ("a:7201,a:7202,super-node-0.super-node", "a 7201, a 7202, super-node-0.super-node 7201"),
        ("localhost,localhost,::1", "localhost 7201, localhost 7202, ::1 7203"),
    ],
)
def test_hosts_as_people_type_them(typed: str, meant: str) -> None:
    assert ", ".join(f"{each.host} {each.client_port}" for each in members(typed, 7201)) == meant


@pytest.mark.parametrize(
    ("option", "typed", "says"),
    [
        ("--hosts", " , ", "at least one host"),
        ("--hosts", "a,b,A", "a is listed twice"),
        ("--hosts", "a:7201,a:7301", "would share a port"),
        ("--hosts", "127.0.1.1,b,c", "cannot reach 127.0.1.1"),
        ("--hosts", "a:22", "needs a port"),
        ("--hosts", "0.0.0.0", "at which the other nodes can reach"),
        *(
            ("--hosts", odd, "is not a valid host")
            for odd in ("10.0.0.256", "10.0.0.1-3", "u:hunter2@a", "http://a", "a:", "fe80::1%x", "ä")
        ),
        ("--name", "my cluster", "letters"),
        ("--name", "super-node-demo", "demo"),
        ("--database", "postgres://u:hunter2@db", "mongodb://"),
        ("--database", "mongodb://u:hunter2@x@db", "percent-encoded"),
        ("--database", "mongodb://u:hunter2 x@db", "%20"),
    ],
)
def test_a_wrong_answer_names_its_cause_and_nothing_is_written(
    init: Init, option: str, typed: str, says: str
) -> None:
    code, told = init(option, typed)
    assert (code, option in told, says in told, "hunter2" in told) == (2, True, True, False), told
    assert not files()


@pytest.mark.slow
@pytest.mark.parametrize("name", ["no", "null", "true", "1e3", "010", "1.10", "2026-12-25", ".", "x" * 64])
def test_names_that_yaml_would_misread(init: Init, name: str) -> None:
    assert init("--name", name, "--hosts", "on,null,::2")[0] == 0
    cluster = yaml.safe_load(Path("config.yaml").read_text())["cluster"]
    assert (cluster["name"], cluster["listen"]) == (name, "::")
    assert [each["host"] for each in cluster["nodes"]] == ["on", "null", "::2"]


@pytest.mark.parametrize(
    ("words", "notes"),
    [
        ("--hosts a,b,c --database db", []),
        ("--hosts a", ["one node"]),
        ("--hosts a,b --database localhost", ["two nodes", "database.uri"]),
        ("--hosts a,b,c,d", ["4 nodes", "database.uri"]),
    ],
)
def test_it_tells_of_what_may_be_meant_otherwise(init: Init, words: str, notes: list[str]) -> None:
    told = json.loads(init(*words.split(), "--json")[1])
    assert all(note.startswith(begin) for note, begin in zip(told["notes"], notes, strict=True))
    assert told["nodes"][0]["folder"] == str(Path("machine-1").absolute())


def test_at_a_terminal_it_asks_until_an_answer_fits(init: Init, monkeypatch: pytest.MonkeyPatch) -> None:
    answers = ["a a", "a b c", "", "db:27018"]
    monkeypatch.setattr("builtins.input", lambda _: answers.pop(0))
    for stream in (sys.stdin, sys.stdout):
        monkeypatch.setattr(stream, "isatty", lambda: True)
    code, told = init()
    assert (code, "listed twice" in told, answers) == (0, True, [])
    assert (written().cluster.name, written().database.uri) == ("super-node", "mongodb://db:27018")


@pytest.mark.parametrize("there", ["config.yaml", "users.acl", "certs/x", "machine-7/x", "data/node-1/x"])
def test_nothing_is_overwritten(init: Init, there: str) -> None:
    Path(there).parent.mkdir(parents=True, exist_ok=True)
    Path(there).write_text("mine")
    before = files()
    code, told = init("--hosts", "a,b,c")
    assert (code, there.removesuffix("/x") in told, files()) == (1, True, before)


@pytest.mark.parametrize("step", ["shutil.copyfile", "pathlib.Path.rename"])
def test_a_failure_leaves_nothing(init: Init, monkeypatch: pytest.MonkeyPatch, step: str) -> None:
    real = shutil.copyfile if step == "shutil.copyfile" else Path.rename

    def full(source: Path, target: Path, **options: bool) -> object:
        if "machine-3" in target.parts:
            raise OSError(errno.ENOSPC, "No space left on device")
        return real(source, target, **options)

    monkeypatch.setattr(step, full)
    code, told = init("--hosts", "a,b,c", "--dir", "x/y")
    assert (code, "No space" in told, files()) == (1, True, {})


def test_a_folder_for_a_machine_that_is_added_or_takes_the_place_of_another(init: Init) -> None:
    init("--hosts", "a,b,c")
    config = Path("config.yaml")
    assert init("--machine", "4")[0] == 2
    fourth = "\n    - {id: 4, host: d, raft_port: 1, client_port: 2, http_port: 3}"
    config.write_text(
        config.read_text().replace("  nodes:", "  nodes:" + fourth).replace('host: "b"', "host: e")
    )
    code, told = init("--machine", "4")
    assert code == 0 and "cli RAFT ADD 4 d 1 2 3 AUTO" in told
    assert is_for_host(Path("machine-4/certs/node-4.pem"), "d") and written("machine-4") == written()
    assert init("--machine", "4")[0] == 1
    shutil.rmtree("machine-2")
    code, told = init("--machine", "2")
    assert (code, "is not for e" in told) == (1, True)
    for each in Path("certs").glob("node-2.*"):
        each.unlink()
    assert init("--machine", "2")[0] == 0
    assert is_for_host(Path("machine-2/certs/node-2.pem"), "e")

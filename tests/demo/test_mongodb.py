"""The embedded server: survives kill -9 with its data, leaves no process behind, says what is missing."""

from __future__ import annotations

import os
import shlex
import signal
import socket
import subprocess
import sys
import textwrap
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import mongomock
import pytest

from super_node.database.client import DatabaseConfigError, new_client
from super_node.demo import mongodb as embedded
from super_node.demo.mongodb import (
    DATA,
    MONGOD,
    STAND_IN,
    DemoDatabase,
    EmbeddedServer,
    answers,
    embedded_place,
)
from super_node.demo.plan import DemoError, port_free
from super_node.settings import DEMO_CLUSTER, DatabaseSettings
from tests.support.cluster import ROOT
from tests.support.mongodb import need_server, new_server
from tests.support.ports import free_port, free_ports
from tests.support.waiting import eventually


def alive(pid: int) -> bool:
    try:
        os.kill(pid, 0)
    except ProcessLookupError:
        return False
    # A zombie waits for its parent but runs no more.
    return Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[0] != "Z"


@pytest.mark.proof
def test_what_was_acknowledged_survives_kill_9_and_a_restart(own_server: EmbeddedServer) -> None:
    own_server.start()
    # With w=majority a mongod that stands alone answers before its journal has the write.
    with new_client(f"{own_server.uri}&w=1") as client:
        client["db"]["c"].insert_one({"_id": 1})
        own_server.kill()
        assert not own_server.running
        assert not answers(own_server.uri, 0.2)
        own_server.start()
        assert client["db"]["c"].find_one() == {"_id": 1}
        own_server.stop()
        own_server.start()
        assert client["db"]["c"].find_one() == {"_id": 1}
    pid = own_server.pid
    assert pid is not None
    own_server.stop()
    assert own_server.pid is None
    assert not alive(pid)
    own_server.stop()  # once more does nothing


def test_answers(server: EmbeddedServer) -> None:
    assert answers(server.uri)
    assert answers(f"mongodb://127.0.0.1:{server.port}")
    assert not answers(f"mongodb://127.0.0.1:{free_port()}", 0.2)
    with pytest.raises(DatabaseConfigError):
        answers("http://127.0.0.1")


def test_a_silent_port_is_no_mongodb() -> None:
    with socket.create_server(("127.0.0.1", 0)) as silent:
        assert not answers(f"mongodb://127.0.0.1:{silent.getsockname()[1]}", 0.3)


def test_a_port_in_use_is_told_at_once(server: EmbeddedServer, tmp_path: Path) -> None:
    second = EmbeddedServer(tmp_path, port=server.port)
    with pytest.raises(DemoError, match=f"127.0.0.1:{server.port}: the port is in use"):
        second.start()
    assert not second.running


@pytest.mark.parametrize("program", [MONGOD, STAND_IN])
@pytest.mark.process
def test_a_server_that_ends_at_once_is_told_with_its_last_words(tmp_path: Path, program: str) -> None:
    broken = new_server(tmp_path, program)
    (tmp_path / DATA[program]).mkdir()
    (tmp_path / DATA[program] / "WiredTiger").mkdir()  # where a file belongs
    with pytest.raises(DemoError, match=f"exited immediately, see {tmp_path}/server.log: .+"):
        broken.start()
    assert not broken.running


@pytest.mark.process
def test_a_server_that_does_not_answer_in_time_is_killed(
    own_server: EmbeddedServer, monkeypatch: Any
) -> None:
    need_server()
    started: list[int] = []

    def never(*_: Any) -> bool:
        assert own_server.pid is not None
        started.append(own_server.pid)
        return False

    monkeypatch.setattr(embedded, "answers", never)
    with pytest.raises(DemoError, match=r"did not answer within 0\.2 s"):
        own_server.start(deadline_s=0.2)
    assert not alive(started[0])


def test_without_any_server_it_says_what_to_install(tmp_path: Path, monkeypatch: Any) -> None:
    monkeypatch.setattr(embedded, "find_program", lambda name: None)
    with pytest.raises(DemoError, match="install MongoDB"):
        EmbeddedServer(tmp_path, port=free_port()).start()


@pytest.mark.parametrize("mongod", [None, "/bin/false"])
def test_the_demo_goes_on_without_any_server(tmp_path: Path, monkeypatch: Any, mongod: str | None) -> None:
    monkeypatch.setattr(embedded, "find_program", {MONGOD: mongod}.get)
    monkeypatch.setattr(embedded, "answers", lambda *_: False)
    database = DemoDatabase(DatabaseSettings(uri=f"mongodb://127.0.0.1:{free_port()}"), tmp_path, keep=False)
    assert "runs without" in database.start()
    assert database.missing


def test_mongod_is_preferred_but_the_last_demos_data_decide(tmp_path: Path, monkeypatch: Any) -> None:
    installed = {MONGOD, STAND_IN}
    monkeypatch.setattr(embedded, "find_program", lambda name: name if name in installed else None)
    assert EmbeddedServer(tmp_path).program == MONGOD
    (tmp_path / "data").mkdir()
    assert EmbeddedServer(tmp_path).program == STAND_IN
    installed.remove(MONGOD)
    assert EmbeddedServer(tmp_path / "new").program == STAND_IN


@pytest.mark.skipif(sys.platform != "linux", reason="PR_SET_PDEATHSIG is Linux'")
@pytest.mark.process
def test_no_process_is_left_when_the_parent_is_killed(tmp_path: Path) -> None:
    need_server()
    script = textwrap.dedent(
        f"""
        import sys, time
        from super_node.demo.mongodb import EmbeddedServer
        server = EmbeddedServer({str(tmp_path)!r}, port={free_port()})
        server.start()
        print(server.pid, flush=True)
        time.sleep(60)
        """
    )
    with subprocess.Popen(
        [sys.executable, "-c", script], cwd=ROOT, stdout=subprocess.PIPE, text=True
    ) as parent:
        assert parent.stdout is not None
        pid = int(parent.stdout.readline())
        assert alive(pid)
        # Ctrl-C in the terminal reaches the parent's process group only.
        assert os.getpgid(pid) != os.getpgid(parent.pid)
        parent.send_signal(signal.SIGKILL)
    eventually(lambda: not alive(pid), "the server is gone", 5)


# --- which database the demo takes where a MongoDB answers: its own, and never somebody else's


@pytest.fixture
def mongo(monkeypatch: pytest.MonkeyPatch) -> Iterator[Any]:
    """The MongoDB that answers at database.uri."""
    client: Any = mongomock.MongoClient()
    monkeypatch.setattr(embedded, "answers", lambda uri, timeout_s: True)
    monkeypatch.setattr(embedded, "new_client", lambda settings: client)
    return client


def fill(database: Any, owner: str | None) -> None:
    database.rewards.insert_one({"_id": "a", "amount": 5})
    database.days.insert_one({"_id": {"node": "a"}, "applied_index": 9})
    if owner is not None:
        database.projection.insert_one({"_id": owner, "applied_index": 1})


def chosen(tmp_path: Path, keep: bool = False) -> DemoDatabase:
    database = DemoDatabase(DatabaseSettings(uri="mongodb://u:hunter2@h:1/?w=1"), tmp_path, keep)
    assert "hunter2" not in database.start()
    return database


@pytest.mark.parametrize(("keep", "left"), [(True, 1), (False, 0)])
def test_its_own_is_emptied_unless_kept(mongo: Any, tmp_path: Path, keep: bool, left: int) -> None:
    fill(mongo.super_node_demo, DEMO_CLUSTER)
    assert chosen(tmp_path, keep).name == "super_node_demo"
    assert mongo.super_node_demo.rewards.count_documents({}) == left
    assert mongo.super_node_demo.days.count_documents({}) == left


def test_the_clusters_is_left_alone_even_while_it_is_empty(mongo: Any, tmp_path: Path) -> None:
    assert chosen(tmp_path).name == "super_node_demo"


@pytest.mark.parametrize("owner", ["other", None])
def test_where_somebody_else_has_its_name_it_says_so(mongo: Any, tmp_path: Path, owner: str | None) -> None:
    fill(mongo.super_node_demo, owner)
    with pytest.raises(DemoError, match="SUPER_NODE_DATABASE__NAME"):
        chosen(tmp_path)
    assert mongo.super_node_demo.rewards.count_documents({}) == 1


@pytest.mark.process
def test_a_mongod_that_does_not_run_here_is_no_obstacle(tmp_path: Path, monkeypatch: Any) -> None:
    """MongoDB 5 and later end at once on processors without AVX."""
    need_server([STAND_IN])
    find = embedded.find_program
    monkeypatch.setattr(embedded, "find_program", lambda name: "/bin/false" if name == MONGOD else find(name))
    database = DemoDatabase(DatabaseSettings(uri=f"mongodb://127.0.0.1:{free_port()}"), tmp_path, keep=False)
    try:
        assert STAND_IN in database.start()
        assert answers(database.uri)
    finally:
        database.stop()


@pytest.mark.process
def test_what_a_mongod_has_kept_is_not_given_up_for_the_stand_in(tmp_path: Path, monkeypatch: Any) -> None:
    find = embedded.find_program
    monkeypatch.setattr(embedded, "find_program", lambda name: "/bin/false" if name == MONGOD else find(name))
    (tmp_path / "mongodb" / embedded.DATA[MONGOD] / "journal").mkdir(parents=True)
    database = DemoDatabase(DatabaseSettings(uri=f"mongodb://127.0.0.1:{free_port()}"), tmp_path, keep=True)
    try:
        with pytest.raises(DemoError, match=r"mongodb\.log"):
            database.start()
    finally:
        database.stop()


# --- a MongoDB with users


@pytest.fixture(scope="module")
def guarded(tmp_path_factory: pytest.TempPathFactory) -> Iterator[EmbeddedServer]:
    """It knows jo'e, who may use the demo's database, and eve, who may not."""
    place = tmp_path_factory.mktemp("guarded")
    with new_server(place, options=["--auth"]) as server, new_client(server.uri) as client:
        client.admin.command("createUser", "root", pwd="root", roles=["root"])
        with new_client(server.uri.replace("//", "//root:root@")) as root:
            role = {"role": "readWrite", "db": "super_node_demo"}
            root.admin.command("createUser", "jo'e", pwd="p&w $d", roles=[role])
            root.admin.command("createUser", "eve", pwd="hunter2", roles=[])
        yield server


@pytest.mark.parametrize("login", ["", "jo%27e:hunter2@", "eve:hunter2@"])
@pytest.mark.process
def test_a_mongodb_that_refuses_the_demo_is_told_with_what_to_set(
    guarded: EmbeddedServer, tmp_path: Path, login: str
) -> None:
    uri = f"mongodb://{login}127.0.0.1:{guarded.port}"
    with pytest.raises(DemoError) as error:
        DemoDatabase(DatabaseSettings(uri=uri), tmp_path, keep=False).start()
    told = str(error.value)
    assert "SUPER_NODE_DATABASE__URI='mongodb://USER:PASSWORD@" in told
    assert "readWrite" in told and "super_node_demo" in told
    assert "hunter2" not in told


@pytest.mark.proof
def test_the_printed_line_asks_for_the_password_and_works(
    guarded: EmbeddedServer, tmp_path: Path, require_tool: Callable[[str], str]
) -> None:
    require_tool("mongosh")
    uri = f"mongodb://jo'e:p%26w%20%24d@127.0.0.1:{guarded.port}/?w=1&journal=true"
    database = DemoDatabase(DatabaseSettings(uri=uri), tmp_path, keep=False)
    database.start()
    typed = f"{database.shell} 'db.rewards.countDocuments()'"
    done = subprocess.run(typed, shell=True, input="p&w $d\n", capture_output=True, text=True, timeout=60)
    assert (done.returncode, done.stdout) == (0, "0\n"), done.stderr


@pytest.mark.parametrize(
    ("uri", "shown"),
    [
        ("mongodb://h:1", "mongodb://h:1/own"),
        ("mongodb://a:1,b:2/x?replicaSet=r&w=2", "mongodb://a:1,b:2/own?replicaSet=r"),
        ("mongodb://u:hunter2@h/", "mongodb://u@h/own?authSource=admin"),
        ("mongodb://u:hunter2@h/users?tls=true", "mongodb://u@h/own?tls=true&authSource=users"),
        ("mongodb+srv://u:hunter2@h/?authSource=users", "mongodb+srv://u@h/own?authSource=users"),
        (
            "mongodb://h/?authMechanism=MONGODB-X509&tls=true&tlsCertificateKeyFile=a%20b.pem"
            "&tlsCertificateKeyFilePassword=hunter2&tlsDisableOCSPEndpointCheck=true",
            "mongodb://h/own?authMechanism=MONGODB-X509&tls=true&tlsCertificateKeyFile=a%20b.pem",
        ),
    ],
)
def test_mongosh_gets_what_it_needs_to_connect_and_no_secret(tmp_path: Path, uri: str, shown: str) -> None:
    database = DemoDatabase(DatabaseSettings(uri=uri), tmp_path, keep=False)
    database.name = "own"
    assert shlex.split(database.shell) == ["mongosh", shown, "--eval"]


def test_the_embedded_database_listens_where_the_uri_points() -> None:
    (port,) = free_ports(1)
    assert embedded_place(f"mongodb://127.0.0.1:{port}") == ("127.0.0.1", port)
    assert embedded_place(f"mongodb://localhost:{port}/?w=1") == ("127.0.0.1", port)
    with socket.create_server(("127.0.0.1", port)):
        host, other = embedded_place(f"mongodb://127.0.0.1:{port}")
    assert host == "127.0.0.1"
    assert other != port


@pytest.mark.parametrize(
    "uri", ["mongodb://10.0.0.1:27017", "mongodb://u:p@127.0.0.1:1", "mongodb://a:1,b:2", "mongodb+srv://x"]
)
def test_the_embedded_database_stays_on_loopback(uri: str) -> None:
    host, port = embedded_place(uri)
    assert host == "127.0.0.1"
    assert port_free(host, port)

"""The demo's database: the MongoDB that answers at database.uri, or a server that the demo starts.

That is `mongod` where it is installed, else the stand-in, `secantusd-py` of SecantusDB, which `make run`
installs if no mongod runs. The stand-in is GPL software: started as a program and never imported. The tests
use both as well. Where there is neither, the demo runs without a database.
"""

from __future__ import annotations

import os
import re
import shlex
import shutil
import subprocess
import sys
import time
from collections.abc import Sequence
from pathlib import Path
from urllib.parse import urlsplit

from pymongo.errors import OperationFailure, PyMongoError

from super_node.database.client import DatabaseConfigError, new_client
from super_node.database.documents import COLLECTIONS
from super_node.demo.plan import DemoError, port_free
from super_node.raft.settings.conflicts import is_loopback
from super_node.raft.system.sockets import try_port
from super_node.runtime import program
from super_node.settings import DEMO_CLUSTER, DatabaseSettings, redact_uri

MONGOD = "mongod"
STAND_IN = "secantusd-py"
DATA = {MONGOD: "mongod", STAND_IN: "data"}  # neither reads the other's
PACKAGE = "secantusdb"
START_DEADLINE_S = 60.0
STOP_DEADLINE_S = 10.0

# The options of database.uri that the printed line gives to mongosh, too. It may not know the others.
_TO_CONNECT = re.compile(
    "(?i)(authSource|authMechanism|replicaSet|readPreference|directConnection|loadBalanced|srv[a-z]+|ssl|"
    "tls|tlsCAFile|tlsCertificateKeyFile|tlsInsecure|tlsAllow[a-z]+)="
).match

# Asks to be killed with the parent, then becomes the server. Arguments: the folder that holds
# super_node/, the parent's id, the command.
_LAUNCHER = """
import os, signal, sys
sys.path.insert(0, sys.argv[1])
from super_node.raft.system.sockets import end_with_parent
end_with_parent(int(sys.argv[2]), signal.SIGKILL)
os.execv(sys.argv[3], sys.argv[3:])
"""


class NoServerError(DemoError):
    """The server's program is not installed."""


def answers(uri: str, timeout_s: float = 1.0) -> bool:
    """Whether a MongoDB is there at uri, waiting up to about timeout_s. One that wants a password counts.

    Raises database.client.DatabaseConfigError when the URI is wrong. Any thread may call.
    """
    client = new_client(uri, timeout_ms=max(1, int(timeout_s * 1000)))
    try:
        client.admin.command("ping")
    except OperationFailure:
        return True
    except PyMongoError:
        return False
    finally:
        client.close()
    return True


def find_program(name: str) -> str | None:
    """The path of a server program, beside this Python or on PATH."""
    beside = Path(sys.executable).with_name(name)
    return str(beside) if os.access(beside, os.X_OK) else shutil.which(name)


class EmbeddedServer:
    """One server process and its files. One thread starts and stops it.

    The server ends with that thread, also when the process is killed (on Linux). It has a session of its own,
    so that Ctrl-C reaches only this process, which stops it when its turn has come.
    storage_path: directory of its data, made if missing; log_path: default storage_path/server.log, appended.
    program: MONGOD or STAND_IN; default: whose data are there, else mongod where it is installed.
    options: further ones for the program.
    """

    def __init__(
        self,
        storage_path: Path | str,
        host: str = "127.0.0.1",
        port: int = 27017,
        *,
        log_path: Path | str | None = None,
        program: str | None = None,
        options: Sequence[str] = (),
    ) -> None:
        self.storage_path = Path(storage_path)
        self.host = host
        self.port = port
        self.log_path = Path(log_path) if log_path is not None else self.storage_path / "server.log"
        if program is None:
            kept = (self.storage_path / DATA[STAND_IN]).exists()
            program = STAND_IN if kept or find_program(MONGOD) is None else MONGOD
        self.program = program
        self._options = options
        self._process: subprocess.Popen[bytes] | None = None

    @property
    def uri(self) -> str:
        """Where clients find it. The stand-in calls itself a replica set of one; we talk to it directly."""
        host = f"[{self.host}]" if ":" in self.host else self.host
        return f"mongodb://{host}:{self.port}/?directConnection=true&retryWrites=false"

    @property
    def pid(self) -> int | None:
        """Its process id while it runs."""
        return self._process.pid if self.running and self._process is not None else None

    @property
    def running(self) -> bool:
        """Whether the process is alive."""
        return self._process is not None and self._process.poll() is None

    def start(self, deadline_s: float = START_DEADLINE_S) -> None:
        """Start it and wait until it answers. If it raises DemoError, nothing is left running."""
        path = find_program(self.program)
        if path is None:
            raise NoServerError(
                f"{self.program} is not installed: install MongoDB, or name one in database.uri "
                f"(`pipx install --python python3.13 {PACKAGE}` installs a stand-in)"
            )
        if not port_free(self.host, self.port):  # another server there would answer in the new one's place
            raise DemoError(f"cannot start a server at {self.host}:{self.port}: the port is in use")
        self.storage_path.mkdir(parents=True, exist_ok=True)
        self.log_path.parent.mkdir(parents=True, exist_ok=True)
        command = [path, *self._arguments(), *self._options]
        with self.log_path.open("ab") as log:
            self._process = subprocess.Popen(
                [
                    sys.executable,
                    "-P",
                    "-c",
                    _LAUNCHER,
                    str(program.PACKAGE.parent),
                    str(os.getpid()),
                    *command,
                ],
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=subprocess.STDOUT,
                start_new_session=True,
            )
        try:
            self._wait_until_it_answers(deadline_s)
        except BaseException:
            self.kill()
            raise

    def stop(self) -> None:
        """SIGTERM, and SIGKILL if it still lives after STOP_DEADLINE_S. Does nothing when it does not run."""
        if self._process is None:
            return
        self._process.terminate()
        try:
            self._process.wait(STOP_DEADLINE_S)
        except subprocess.TimeoutExpired:
            self._process.kill()
            self._process.wait()
        self._process = None

    def kill(self) -> None:
        """SIGKILL at once, as a crash would; its files stay for the next start()."""
        if self._process is not None:
            self._process.kill()
            self._process.wait()
            self._process = None

    def __enter__(self) -> EmbeddedServer:
        self.start()
        return self

    def __exit__(self, *_: object) -> None:
        self.stop()

    def _arguments(self) -> list[str]:
        data = self.storage_path / DATA[self.program]
        if self.program == STAND_IN:
            # Named explicitly, so that a secantusd.toml of the user's does not change what we start.
            config = self.storage_path / "secantusd.toml"
            config.touch()
            place = ["--config", str(config), "--storage-path", str(data), "--host", self.host]
            return [*place, "--port", str(self.port), "--cache-size", "256M", "--sync-on-commit"]
        data.mkdir(exist_ok=True)
        place = ["--dbpath", str(data), "--bind_ip", self.host, "--port", str(self.port), "--nounixsocket"]
        return [*place, "--wiredTigerCacheSizeGB", "0.25", *(["--ipv6"] if ":" in self.host else [])]

    def _wait_until_it_answers(self, deadline_s: float) -> None:
        ends_s = time.monotonic() + deadline_s
        while time.monotonic() < ends_s:
            answered = answers(self.uri, 0.5)
            if not self.running:
                raise DemoError(
                    f"{self.program} exited immediately, see {self.log_path}: {self._last_words()}"
                )
            if answered:
                return
            time.sleep(0.05)
        raise DemoError(f"{self.program} did not answer within {deadline_s:g} s, see {self.log_path}")

    def _last_words(self) -> str:
        """The last reason in the log of mongod, which is JSON, else the last line."""
        told = self.log_path.read_text(errors="replace").strip()
        reasons = re.findall(r'"(?:reason|error)":"(.*?)"', told) if self.program == MONGOD else []
        return (reasons or told.splitlines() or ["no output"])[-1]


class DemoDatabase:
    """Found or started by `start`. `uri` and `name` say where the demo's documents go. Main thread only."""

    def __init__(self, settings: DatabaseSettings, data_dir: Path, keep: bool) -> None:
        self._data_dir = data_dir
        self._keep = keep
        self._server: EmbeddedServer | None = None
        self.missing = False  # none answers, and none can be started
        self.uri = settings.uri
        self.name = settings.of_demo().name

    @property
    def shell(self) -> str:
        """How to type a query: the script is to follow. mongosh asks for the password, which is not shown."""
        scheme, _, rest = self.uri.partition("://")
        place, _, query = rest.partition("?")
        login, at, place = place.rpartition("@")
        hosts, _, users = place.partition("/")
        options = [] if self._server else [each for each in re.split("[&;]", query) if _TO_CONNECT(each)]
        # Without it, mongosh would look for the user in the database that it is to open.
        if at and not re.search("(?i)authSource=|authMechanism=(?!SCRAM)", query):
            options.append(f"authSource={users or 'admin'}")
        uri = f"{scheme}://{login.partition(':')[0]}{at}{hosts}/{self.name}{'?' * bool(options)}"
        return f"mongosh {shlex.quote(uri + '&'.join(options))} --eval"

    def start(self) -> str:
        """Finds or starts the database; what it did, in words. Raises DemoError."""
        try:
            if answers(self.uri, 1.0):
                self._take()
                return f"MongoDB is running at {redact_uri(self.uri)}; the demo uses its database {self.name}"
            self._server = server = self._start_server(*embedded_place(self.uri))
        except NoServerError:
            self.missing = True
            return (
                f"no MongoDB at {redact_uri(self.uri)}, and none can be started here: the demo runs without "
                "history. To see the history, install MongoDB"
            )
        except DatabaseConfigError as error:
            raise DemoError(str(error)) from None
        except OperationFailure as error:
            reason = (error.details or {}).get("codeName", error.code)
            raise DemoError(
                f"MongoDB at {redact_uri(self.uri)} refuses the demo ({reason}). "
                "Set SUPER_NODE_DATABASE__URI='mongodb://USER:PASSWORD@HOST/?authSource=admin', with a user "
                f"who has the role readWrite on the database {self.name}"
            ) from None
        except PyMongoError as error:
            # Its own words may quote the URI.
            raise DemoError(f"MongoDB at {redact_uri(self.uri)} failed: {type(error).__name__}") from None
        missing, self.uri = redact_uri(self.uri), server.uri
        return f"no MongoDB at {missing}: {server.program} runs at {server.host}:{server.port}"

    def stop(self) -> None:
        """Stops the embedded server, if there is one."""
        if self._server is not None:
            self._server.stop()

    def _start_server(self, host: str, port: int) -> EmbeddedServer:
        place, log = self._data_dir / "mongodb", self._data_dir / "logs" / "mongodb.log"
        server = EmbeddedServer(place, host, port, log_path=log)
        kept = any((place / DATA[MONGOD]).glob("*"))
        try:
            server.start()
        except DemoError:  # a mongod may be installed and not run: MongoDB 5 wants a processor with AVX
            if server.program == STAND_IN or kept:
                raise
            server = EmbeddedServer(place, host, port, log_path=log, program=STAND_IN)
            server.start()
        return server

    def _take(self) -> None:
        """Empties the demo's database, unless the last demo is kept. Raises DemoError where it holds the
        documents of somebody else, which are never touched."""
        with new_client(self.uri) as client:
            database = client[self.name]
            owners = {document["_id"] for document in database["projection"].find({}, {"_id": 1}).limit(10)}
            filled = any(database[name].find_one({}, {"_id": 1}) is not None for name in COLLECTIONS)
            if filled and owners != {DEMO_CLUSTER}:
                raise DemoError(
                    f"the database {self.name} at {redact_uri(self.uri)} belongs to another cluster; choose "
                    "another with SUPER_NODE_DATABASE__NAME"
                )
            for name in () if self._keep else COLLECTIONS:
                database[name].drop()


def embedded_place(uri: str) -> tuple[str, int]:
    """Where the embedded server listens: where `uri` points if that is here and free, else at any port."""
    parts = urlsplit(uri)
    try:
        host, port = parts.hostname or "", parts.port or 27017
    except ValueError:  # several hosts
        host, port = "", 0
    host = "127.0.0.1" if host == "localhost" else host
    plain = parts.scheme == "mongodb" and parts.username is None and is_loopback(host)
    return (host, port) if plain and port_free(host, port) else ("127.0.0.1", try_port("127.0.0.1", 0))

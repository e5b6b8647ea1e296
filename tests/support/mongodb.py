"""A real MongoDB for tests: alone, or three as a replica set whose members may be lost."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path
from typing import Any

import pytest
from pymongo.errors import AutoReconnect, OperationFailure, PyMongoError

from super_node.database.client import new_client
from super_node.demo.mongodb import MONGOD, STAND_IN, EmbeddedServer, find_program
from tests.support.ports import free_port, free_ports
from tests.support.waiting import eventually


def need_server(programs: Sequence[str] = (MONGOD, STAND_IN)) -> None:
    """Skip the test where none of them is, also under .ci/run: it cannot install them everywhere."""
    if not any(map(find_program, programs)):
        pytest.skip(f"{' or '.join(programs)} is not installed")


def need_mongod() -> None:
    """For tests that the stand-in is not enough for."""
    need_server([MONGOD])


def new_server(directory: Path, program: str = MONGOD, options: Sequence[str] = ()) -> EmbeddedServer:
    """A server on a free port, not yet started."""
    need_server([program])
    return EmbeddedServer(directory, port=free_port(), program=program, options=options)


class ReplicaSet:
    """Three members on 127.0.0.1, which elect a new primary within two seconds or so."""

    def __init__(self, directory: Path) -> None:
        need_mongod()
        self.members = [
            EmbeddedServer(directory / str(port), port=port, program=MONGOD, options=["--replSet", "tested"])
            for port in free_ports(3)
        ]

    @property
    def uri(self) -> str:
        """Where clients find the members, whichever is the primary."""
        hosts = ",".join(f"{each.host}:{each.port}" for each in self.members)
        return f"mongodb://{hosts}/?replicaSet=tested"

    def __enter__(self) -> ReplicaSet:
        try:
            for each in self.members:
                each.start()
            hosts = [
                {"_id": number, "host": f"{each.host}:{each.port}"}
                for number, each in enumerate(self.members)
            ]
            quick = {"electionTimeoutMillis": 1000, "heartbeatIntervalMillis": 200}
            _ask(self.members[0], "replSetInitiate", {"_id": "tested", "members": hosts, "settings": quick})
            self.primary()
        except BaseException:
            self.__exit__()
            raise
        return self

    def __exit__(self, *_: object) -> None:
        for each in self.members:
            each.kill()

    def primary(self) -> EmbeddedServer:
        """The member that takes writes now; waits for one."""

        def found() -> EmbeddedServer | None:
            alive = [each for each in self.members if each.running]
            return next((each for each in alive if _leads(each)), None)

        primary = eventually(found, "a primary")
        assert primary is not None
        return primary

    def step_down(self) -> None:
        """Have the primary give up its office, and wait for the next one."""
        old = self.primary()

        def gone() -> bool:
            try:
                _ask(old, "replSetStepDown", 30)
            except AutoReconnect:
                return True
            except OperationFailure:  # no other member is fit for it yet
                return False
            return True

        eventually(gone, "the primary stepping down")
        assert self.primary() is not old


def _leads(server: EmbeddedServer) -> bool:
    try:
        return bool(_ask(server, "hello")["isWritablePrimary"])
    except PyMongoError:
        return False


def _ask(server: EmbeddedServer, command: str, value: Any = 1) -> dict[str, Any]:
    with new_client(server.uri) as client:
        return client.admin.command(command, value)

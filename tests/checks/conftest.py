from __future__ import annotations

from pathlib import Path

import pytest

from super_node.raft.security.authority import make_ca
from super_node.raft.security.certificates import Files
from tests.support.certificates import Authority


@pytest.fixture(scope="session")
def tls(tmp_path_factory: pytest.TempPathFactory) -> Files:
    """A certificate for localhost and 127.0.0.1."""
    return Authority(tmp_path_factory.mktemp("ca")).files("service", "spiffe://test/service")


@pytest.fixture(scope="session")
def one_ca(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return make_ca(tmp_path_factory.mktemp("system"), "system")


@pytest.fixture(autouse=True)
def _few_system_cas(one_ca: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Each new prober parses the system's CAs, which takes longer than its probes."""
    monkeypatch.setenv("SSL_CERT_FILE", str(one_ca))
    monkeypatch.setenv("SSL_CERT_DIR", str(one_ca.parent / "none"))

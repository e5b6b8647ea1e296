from __future__ import annotations

import pytest

from super_node.security.tls import Files
from tests.support.certificates import Authority


@pytest.fixture(scope="session")
def tls(tmp_path_factory: pytest.TempPathFactory) -> Files:
    """A certificate for localhost and 127.0.0.1."""
    return Authority(tmp_path_factory.mktemp("ca")).files("service", "spiffe://test/service")

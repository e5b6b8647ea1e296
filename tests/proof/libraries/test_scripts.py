"""The nodes know every script that the newest libraries send."""

from __future__ import annotations

import pytest

from super_node.machine.script_table import sha_of
from tests.support.cluster import Cluster


@pytest.mark.timeout(300)
def test_no_library_has_changed_a_script(scripts: dict[str, list[str]], cluster: Cluster) -> None:
    assert scripts
    unknown = [
        f"{library} sends the script {sha}, which machine/script_table.py lacks:\n{script}"
        for library, sent in scripts.items()
        for script in sent
        if cluster.client(1).script_exists(sha := sha_of(script.encode()).decode()) != [True]
    ]
    if unknown:
        pytest.fail("\n".join(unknown), pytrace=False)

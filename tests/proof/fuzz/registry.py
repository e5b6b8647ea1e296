"""All targets by name: tests/test_decoders.py and `make fuzz` use the same."""

from __future__ import annotations

from tests.proof.fuzz import (
    adapter_targets,
    check_targets,
    client_targets,
    config_targets,
    machine_targets,
    money_targets,
    port_targets,
    raft_client_targets,
    setup_targets,
    storage_targets,
    table_targets,
    tool_targets,
    web_targets,
    wire_targets,
)
from tests.proof.fuzz.target import Target

TARGETS: dict[str, Target] = {
    target.name: target
    for module in (
        wire_targets,
        client_targets,
        port_targets,
        storage_targets,
        machine_targets,
        config_targets,
        table_targets,
        tool_targets,
        web_targets,
        check_targets,
        money_targets,
        setup_targets,
        adapter_targets,
        raft_client_targets,
    )
    for target in module.TARGETS
}

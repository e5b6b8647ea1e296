"""Nodes with the arguments, environment, files and probes of deploy/kubernetes.yaml.

systemd takes the kubelet's place: it gives each node its user, a read-only root, the Secret and a volume.
"""

from __future__ import annotations

import re
import shlex

import pytest
import yaml

from tests.deploy.test_files import DEPLOY, MANUAL
from tests.proof.deploy.machine import Machine
from tests.support.waiting import eventually

pytestmark = [pytest.mark.process, pytest.mark.needs_tool("curl")]
SERVICE, _, SET = yaml.safe_load_all((DEPLOY / "kubernetes.yaml").read_text())
POD = SET["spec"]["template"]["spec"]
(CONTAINER,) = POD["containers"]
ORDINALS = [SET["spec"]["ordinals"]["start"] + n for n in range(SET["spec"]["replicas"])]


def make_secret(machine: Machine) -> None:
    """By the manual's lines, in /srv/files."""
    init, files = re.findall(r"(?s)(super-node init [^\n]*)\nkubectl create .*?--from-file=(\S+)", MANUAL)[0]
    machine.type(shlex.join(["bash", "-ec", f"{init}; mkdir -p /srv/files; cp {files} /srv/files"]))
    mode, group = POD["volumes"][0]["secret"]["defaultMode"], POD["securityContext"]["fsGroup"]
    machine.type(f"chown 0:{group} /srv/files/*; chmod {mode:o} /srv/files/*")


def start_pod(machine: Machine, ordinal: int) -> None:
    user, volume = POD["securityContext"], f"/srv/data-{ordinal}"
    machine.type(f"install -d -m 2770 -g {user['fsGroup']} {volume}")
    places = {each["name"]: each["mountPath"] for each in CONTAINER["volumeMounts"]}
    environment = {each["name"]: each.get("value", ordinal) for each in CONTAINER["env"]}
    environment["SUPER_NODE_CLUSTER__LISTEN"] = address(ordinal)  # these pods share one network
    words = [
        *("systemd-run", f"--uid={user['runAsUser']}", f"--gid={user['runAsGroup']}"),
        *("--working-directory=/etc/super-node", "--property=ProtectSystem=strict"),
        f"--property=BindReadOnlyPaths=/srv/files:{places['files']}",
        f"--property=BindPaths={volume}:{places['data']}",
        *(f"--setenv={name}={value}" for name, value in environment.items()),
        "super-node",
        *(re.sub(r"\$\((\w+)\)", lambda name: str(environment[name[1]]), each) for each in CONTAINER["args"]),
    ]
    machine.type(shlex.join(words))


def address(ordinal: int) -> str:
    return f"127.0.1.{ordinal}"


def answers(machine: Machine, probe: str) -> set[str]:
    """The pods' status codes. A kubelet asks by address, checks no certificate, and shows none."""
    get = CONTAINER[probe]["httpGet"]
    port = next(each["containerPort"] for each in CONTAINER["ports"] if each["name"] == get["port"])
    urls = [f"{get['scheme']}://{address(ordinal)}:{port}{get['path']}" for ordinal in ORDINALS]
    return {machine.type(f"curl -ks -o /dev/null -w '%{{http_code}}' {url}") for url in urls}


def test_new_pods_live_before_their_names_exist_and_are_ready_afterwards(machine: Machine) -> None:
    make_secret(machine)
    for ordinal in ORDINALS:
        start_pod(machine, ordinal)
    eventually(lambda: answers(machine, "startupProbe") == {"200"}, "three pods that have started")
    assert answers(machine, "livenessProbe") == {"200"}
    assert answers(machine, "readinessProbe") == {"503"}

    assert SERVICE["spec"]["publishNotReadyAddresses"]
    for ordinal in ORDINALS:
        name = f"{SET['metadata']['name']}-{ordinal}.{SET['spec']['serviceName']}"
        machine.type(f"echo {address(ordinal)} {name} >> /etc/hosts")
    eventually(lambda: answers(machine, "readinessProbe") == {"200"}, "three pods that are ready")

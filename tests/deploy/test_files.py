"""The files of deploy/, each by its own linter or schema, and whether they fit the program."""

from __future__ import annotations

import re
import shutil
import subprocess
from pathlib import Path

import pytest
import yaml

import super_node
from super_node.settings import load_settings
from tests.conftest import require_tool
from tests.support.cluster import ROOT

pytestmark = pytest.mark.process

DEPLOY = ROOT / "deploy"
MANUAL = (ROOT / "docs/operating/containers.md").read_text(encoding="utf-8")


def check(*words: str | Path) -> str:
    """What a program prints that has to succeed."""
    done = subprocess.run(words, capture_output=True, text=True, timeout=60)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout + done.stderr


def init_as_in_the_manual(heading: str, directory: Path) -> None:
    hosts = re.findall(r"init --hosts (\S+)", MANUAL.partition(f"## {heading}")[2])[0]
    words = check(require_tool("bash"), "-c", f"echo {hosts}").split()
    assert super_node.main(["init", "--dir", str(directory), "--hosts", *words]) == 0


@pytest.mark.needs_tool("systemd-analyze")
def test_the_unit_is_hardened() -> None:
    rated = check("systemd-analyze", "security", "--offline=true", DEPLOY / "super-node@.service")
    assert float(re.findall(r"exposure level for \S+ ([0-9.]+)", rated)[0]) <= 2.0
    assert "Unknown" not in rated


@pytest.mark.needs_tool("shellcheck")
def test_install_is_plain_sh() -> None:
    assert check("shellcheck", "--shell=sh", DEPLOY / "install.sh") == ""


@pytest.mark.needs_tool("dockerfile-utils")
def test_the_containerfile_is_well_formed() -> None:
    assert check("dockerfile-utils", "lint", DEPLOY / "Containerfile") == ""


def test_the_build_of_the_image_sees_the_sources_and_no_more() -> None:
    _, nothing, *rules = (DEPLOY / "Containerfile.dockerignore").read_text().splitlines()
    assert nothing == "*"
    seen = {path for rule in rules if rule.startswith("!") for path in ROOT.glob(rule[1:])}
    built_with = ("setup.py", "pyproject.toml", "README.md", "requirements.txt", "requirements.lock")
    linked = {ROOT / path.name for path in (ROOT / "super_node").iterdir() if path.is_symlink()}
    assert seen == {ROOT / name for name in ("super_node", *built_with)} | linked - {DEPLOY} | {
        DEPLOY / "install.sh",
        *DEPLOY.glob("super-node*"),
    }


@pytest.mark.needs_tool("docker-compose")
def test_compose_takes_its_file(tmp_path: Path) -> None:
    shutil.copy(DEPLOY / "compose.yaml", tmp_path)
    (tmp_path / ".env").write_text("MONGODB_PASSWORD=0123abcd\n")
    assert "super-node:0123abcd@mongodb" in check("env", "-C", tmp_path, "docker-compose", "config")


def test_the_services_of_compose_fit_what_init_writes(tmp_path: Path) -> None:
    init_as_in_the_manual("Docker Compose", tmp_path)
    services = yaml.safe_load((DEPLOY / "compose.yaml").read_text())["services"]
    for member in load_settings(tmp_path / "config.yaml", {}).cluster.nodes:
        service = services[member.host]
        mounted = {each.split(":")[1]: each.split(":")[0] for each in service["volumes"]}
        folder = tmp_path / mounted["/etc/super-node"]
        settings = load_settings(folder / "config.yaml", service["environment"])
        assert service["command"] == ["--id", str(member.id)]
        assert (folder / f"certs/node-{member.id}.key").exists()
        assert mounted[settings.storage.data_dir] == member.host
        assert settings.cluster.listen == "0.0.0.0"
        assert [int(each.split(":")[2]) for each in service["ports"]] == [
            member.client_port,
            member.http_port,
        ]


@pytest.mark.needs_tool("kubernetes-validate")
def test_kubernetes_takes_its_file() -> None:
    said = check("kubernetes-validate", "--strict", "--kubernetes-version=1.28", DEPLOY / "kubernetes.yaml")
    assert said.count(" passed ") == 3


@pytest.mark.needs_tool("promtool")
def test_prometheus_takes_its_file(tmp_path: Path) -> None:
    shutil.copytree(DEPLOY / "monitoring", tmp_path, dirs_exist_ok=True)
    for name in ("ca.pem", "monitor.secret"):
        (tmp_path / name).touch()
    check("promtool", "check", "config", tmp_path / "prometheus.yml")


@pytest.mark.needs_tool("docker-compose")
def test_the_production_file_starts_no_empty_cluster_from_an_older_env(tmp_path: Path) -> None:
    shutil.copy(DEPLOY / "production/compose.yaml", tmp_path)
    (tmp_path / ".env").write_text("MONGODB_PASSWORD=0123abcd\n")
    config = ("docker-compose", "--profile", "mongodb", "config")
    with pytest.raises(AssertionError, match="NODE_COMMAND"):
        check("env", "-C", tmp_path, *config)
    services = yaml.safe_load(check("env", "-C", tmp_path, "NODE_COMMAND=setup", *config))["services"]
    assert services["mongodb"]["environment"]["MONGO_INITDB_ROOT_PASSWORD"] == "0123abcd"


@pytest.mark.parametrize(
    ("synchronized", "active", "enabled"),
    [
        ("echo yes", "systemd-timesyncd", "systemd-time-wait-sync.service"),
        ("echo yes", "chronyd", "chrony-wait.service"),
        ("echo yes", "none", ""),
        ("echo no", "systemd-timesyncd", ""),
        ("return 127", "none", ""),
    ],
)
def test_the_node_waits_for_a_time_service_only_if_that_service_works(
    synchronized: str, active: str, enabled: str
) -> None:
    (function,) = re.findall(
        r"(?ms)^wait_for_clock_at_boot\(\) \{.*?^\}", (DEPLOY / "install.sh").read_text()
    )
    script = f"""set -eu
        timedatectl() {{ {synchronized}; }}
        systemctl() {{ case $1 in is-active) [ "$3" = {active}.service ] ;; enable) echo "$3" ;; esac; }}
        {function}
        wait_for_clock_at_boot"""
    assert subprocess.check_output(["sh", "-c", script], text=True).strip() == enabled

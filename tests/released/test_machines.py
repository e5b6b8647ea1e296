"""What `setup`, `invite-node` and `join` of 0.11.0 wrote is still read. formats.yaml has their structs."""

from __future__ import annotations

from pathlib import Path

from super_node.cli.setup.installation import Installation, SetupProgress
from super_node.operations.joining import Token, invitation_key, parse_token, pin_of
from super_node.security.renewal import ADMIN_FILE
from super_node.server import caddy_site
from super_node.server.retention import DAILY, EXTRA, new_name

TOKEN = (
    "sn1stcbaaabaibqibiga4eascqlbqgq4d6ecruvsclqahiqkanmpvkmbpny3"
    "nqued3fr6izfkjrgi3s4mbogaxddti4qxhgwsosab7pulzn"
)
FILES = {
    "config.yaml": """
cluster:
  managed: true
  nodes: [{id: 2, host: 127.0.0.2, raft_port: 7101, client_port: 7201, http_port: 7301}]
security:
  tls: {cert: 'certs/node-{id}.pem', key: 'certs/node-{id}.key', ca: certs/ca.pem}
  users_file: users.acl
""",
    "setup.json": '{"node_id":2,"is_finished":true,"backup":"","token":"ab","claim":"cd","replaces":0}',
    "data/members.json": '[{"id":1,"host":"127.0.0.1","raft_port":7101,"client_port":7201,"http_port":7301}]',
}


def test_a_token_keeps_its_meaning() -> None:
    token = parse_token(TOKEN)
    assert token == Token(bytes(range(16)), pin_of(b"ca"), (("127.0.0.1", 7301),), 1_800_000_000)
    assert invitation_key(token.secret, "id").startswith("93ea60ef15686c4f68ea5f461fc8c1a4")


def test_the_files_of_a_joined_machine_are_read(tmp_path: Path) -> None:
    (tmp_path / "data").mkdir()
    for name, text in FILES.items():
        (tmp_path / name).write_text(text)
    machine = Installation(tmp_path)
    assert machine.progress() == SetupProgress(node_id=2, is_finished=True, token="ab", claim="cd")
    settings = machine.settings()
    assert [each.id for each in settings.cluster.nodes] == [1, 2]
    assert settings.security.tls.ca == str(machine.certs / "ca.pem")
    assert settings.storage.data_dir == str(machine.data)


def test_the_paths_that_units_and_copy_jobs_use_stay() -> None:
    service = Installation(None)
    site = service.data / caddy_site.DIRECTORY / caddy_site.SITE_FILE
    assert str(service.config) == "/etc/super-node/config.yaml"
    assert str(service.certs / ADMIN_FILE) == "/var/lib/super-node/certs/client-admin.pem"
    assert str(site) == "/var/lib/super-node/caddy/site.json"
    assert new_name(0, DAILY) == "1970-01-01T000000.000000Z.backup"
    assert new_name(0, EXTRA) == "1970-01-01T000000.000000Z.extra.backup"

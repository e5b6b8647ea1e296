"""deploy/install.sh and the unit under a real systemd: three nodes on one machine, from `init` on."""

from __future__ import annotations

import re
from textwrap import dedent

import pytest

from super_node.server.backups import GAP_S
from tests.proof.deploy.machine import HOSTS, Machine
from tests.support.cluster import ROOT
from tests.support.waiting import eventually

pytestmark = [pytest.mark.process, pytest.mark.needs_tool("redis-cli")]
NODES = (1, 2, 3)
OPERATOR = "cd /etc/super-node && super-node"
AS_NODE = "runuser -u super-node --"


@pytest.fixture(autouse=True)
def _folders(machine: Machine) -> None:
    """machine-1 to machine-3, in /root."""
    hosts = ",".join(f"{host}:720{node}" for node, host in zip(NODES, HOSTS, strict=True))
    machine.type(f"super-node init --hosts {hosts}")
    machine.type("sed -i 's/digest_interval_s: 60/digest_interval_s: 1/' machine-?/config.yaml")


def install_all(machine: Machine) -> None:
    for node in NODES:
        machine.type(f"sh machine-{node}/install.sh {node}")
    all_vote(machine)


def all_vote(machine: Machine) -> None:
    def done() -> bool:
        ask(machine, 1, "INCR tries")  # nodes compare their data only once it has changed
        told = [info(machine, node) for node in NODES]
        return all(each["voters"] == "1,2,3" and int(each["last_digest_index"]) for each in told)

    eventually(done, "three voters that have compared their data")
    eventually(lambda: machine.type(f"{OPERATOR} status"), "a healthy cluster")


def info(machine: Machine, node: int) -> dict[str, str]:
    return dict(re.findall(r"(?m)^(\w+):(.*?)\r?$", ask(machine, node, "RAFT INFO")))


def ask(machine: Machine, node: int, words: str) -> str:
    login = "--tls --cacert ca.pem --cert client-admin.pem --key client-admin.key"
    return machine.type(f"cd /etc/super-node/certs && redis-cli -e {login} -p 720{node} {words}")


def unit(machine: Machine, node: int, name: str) -> str:
    return machine.type(f"systemctl show --value --property {name} super-node@{node}")


def log_of(machine: Machine, node: int) -> str:
    return machine.type(f"journalctl --unit super-node@{node} --output cat")


def refusal(machine: Machine, line: str) -> str:
    """What a line says that has to fail, and to leave the machine as it is."""
    files = "find /etc /root/machine-? -printf '%p %m %u %T@\\n' | sort"
    before = machine.type(files)
    code, said = machine.attempt(line)
    assert code in (1, 2), said
    assert machine.type(files) == before
    return said


@pytest.mark.needs_tool("strace")
def test_nodes_do_all_their_work_under_the_restrictions(machine: Machine) -> None:
    machine.type("for n in 1 2 3; do echo SUPER_NODE_LIMITS__MAX_CLIENTS=2000 > machine-$n/secrets; done")
    machine.type("sed -i 's/\\[public]$/[127.0.0.1]/; s/interval_ms: 60000/interval_ms: 1000/' */config.yaml")
    install_all(machine)
    leader = int(info(machine, 1)["leader_id"])
    pid = unit(machine, leader, "MainPID")

    # In a container systemd may leave a restriction out, and start the service all the same.
    process = machine.type(f"cd /proc/{pid}; cat status uid_map mountinfo limits")
    for sign in (r"Seccomp:\s2", r"NoNewPrivs:\s1", r"CapBnd:\s0+\n", r" 0 +0 +1\n", " / ro,", "subset=pid"):
        assert re.search(sign, process), sign
    assert int(re.findall(r"open files +(\d+)", process)[0]) > 2000
    assert "maxclients:2000" in ask(machine, leader, "INFO")
    for action in ("-w config.yaml", "-w users.acl", "-w .", "-r secrets", "-r certs/client-admin.key"):
        machine.type(f"cd /etc/super-node; {AS_NODE} test ! {action}")
    machine.type("cd /etc/super-node; runuser -u anna -- test ! -r certs/node-1.key -a ! -r config.yaml")

    machine.type(f"systemd-run --unit trace strace --follow-forks --output /root/trace --attach {pid}")
    eventually(lambda: machine.type("test -s trace; echo attached"))
    ask(machine, leader, "SET kept yes")
    ask(machine, leader, "RAFT SNAPSHOT")
    eventually(lambda: int(info(machine, leader)["snapshot_index"]), "a snapshot")
    secret = ask(machine, leader, "ACL GENPASS")
    machine.type(f"echo 'user late on >{secret} ~* +@all' >> /etc/super-node/users.acl")
    machine.type(f"systemctl reload super-node@{leader}")
    eventually(lambda: ask(machine, leader, f"AUTH late {secret}"), "the user of the changed file")
    trace = machine.type("systemctl stop trace; cat trace")
    for call in ("setpriority(", "PR_SET_PDEATHSIG", "oom_score_adj"):
        assert call in trace
    assert not re.findall(r".*= -1 (?:EPERM|EACCES|EROFS).*", trace)

    ask(machine, leader, "FOLLOWER CHECK web tcp://one:7301")
    eventually(lambda: ask(machine, leader, "FOLLOWER INFO web").count("code\nconnected") == 3, "three tests")
    ask(machine, leader, "FOLLOWER CHECK router icmp://one")
    eventually(lambda: ask(machine, leader, "FOLLOWER INFO router").count("code\npassed") == 3, "three pings")

    machine.type(f"systemctl stop super-node@{leader}")
    assert unit(machine, leader, "Result") == "success"
    eventually(lambda: "handing leadership" in log_of(machine, leader), "the hand-over in the log")

    machine.shut_down()
    machine.boot()
    all_vote(machine)
    assert ask(machine, leader, "GET kept") == "yes"
    machine.type("systemctl kill --signal KILL super-node@1")
    eventually(lambda: unit(machine, 1, "NRestarts") == "1", "a restart")
    all_vote(machine)


def test_mail_and_backups_work_under_the_restrictions_and_after_a_lost_majority(machine: Machine) -> None:
    install_all(machine)
    for setting in ("database.enabled false", "backup.keep 2", "notify.embedded true"):
        machine.type(f"{OPERATOR} settings set {setting}")
    eventually(lambda: "no_mail_server" in machine.type(f"{OPERATOR} status --json"), "a notifier's report")
    eventually(lambda: machine.type("ls /var/lib/super-node/backups/node-3/*.backup"), "a backup")
    ask(machine, 3, "SET kept yes")
    assert ask(machine, 3, "GET kept") == "yes"

    machine.type("systemctl stop super-node@1 super-node@2; rm -r /var/lib/super-node/node-[12]")
    vacate, _, restore = blocks_of("restore.md", "Restore the cluster")
    for line in vacate.strip().splitlines():
        machine.type(line)
    machine.type(restore.replace("SOURCE", vacate.split()[-1]))
    machine.type("systemctl start super-node@1 super-node@2 super-node@3")
    all_vote(machine)
    assert ask(machine, 1, "GET kept") == "yes"
    assert "true" in machine.type(f"{OPERATOR} settings show notify.embedded")


def test_a_lost_node_is_installed_and_replaced_by_root(machine: Machine) -> None:
    install_all(machine)
    eventually(lambda: ask(machine, 1, "SET kept yes"))
    machine.type("systemctl disable --now super-node@3; rm -r /var/lib/super-node/node-3")
    said = machine.type("sh machine-3/install.sh 3 --no-start")
    assert unit(machine, 3, "ActiveState") == "inactive"
    replace, start = re.findall(r"(?m)^  (.*)", said.replace("sudo ", ""))
    eventually(lambda: machine.type(f"{OPERATOR} status"), "a leader among the others")
    machine.type(replace)
    machine.type(start)
    all_vote(machine)
    assert ask(machine, 3, "GET kept") == "yes"


def test_a_follower_runs_under_the_unit_of_the_manual(machine: Machine) -> None:
    install_all(machine)
    machine.type(f"umask 077; {OPERATOR} follower-access w-1 > /etc/follower.access")
    unit_file = machine.root / "etc/systemd/system/super-node-follower.service"
    manual = (ROOT / "docs/guides/self-reporting.md").read_text(encoding="utf-8")
    unit_file.write_text(re.findall(r"(?s)```ini\n(.*?)```", manual)[0])
    machine.type("systemctl enable --now super-node-follower")
    eventually(lambda: "w-1" in ask(machine, 1, "FOLLOWER LIST"), "the follower")


def test_install_says_what_is_wrong_and_changes_nothing(machine: Machine) -> None:
    install = "sh machine-1/install.sh"
    for words in ("", "one", "0", "1 2", "1 --force"):
        assert "usage" in refusal(machine, f"{install} {words}")
    assert "folder of node 1, not of node 2" in refusal(machine, f"{install} 2")
    assert "no config.yaml" in refusal(machine, "sh /opt/super-node/deploy/install.sh 1")
    assert "only root" in refusal(machine, "runuser -u anna -- sh /opt/super-node/deploy/install.sh 1")
    without_systemd = f"unshare --mount sh -c 'mount -t tmpfs none /run; {install} 1'"
    assert "systemd does not run" in refusal(machine, without_systemd)

    machine.type("mv /usr/local/bin/super-node /home/anna/")
    assert "is missing" in refusal(machine, f"{install} 1")
    machine.type("ln -s /home/anna/super-node /usr/local/bin/")
    assert "needs /home/anna/super-node" in refusal(machine, f"{install} 1")
    machine.type("cd /usr/local/bin; rm super-node; echo '#!/root/bin/python' > super-node; chmod +x *")
    assert "needs /root/bin/python" in refusal(machine, f"{install} 1")
    machine.type("mv /home/anna/super-node /usr/local/bin/")

    machine.type(f"{install} 1; echo '# changed' >> /etc/super-node/config.yaml")
    assert "/etc/super-node/config.yaml differs" in refusal(machine, f"{install} 1")
    pid = unit(machine, 1, "MainPID")
    machine.type(f"cp machine-1/config.yaml /etc/super-node/; {install} 1")
    assert unit(machine, 1, "MainPID") == pid


def test_data_of_a_node_that_ran_by_hand_comes_along(machine: Machine) -> None:
    folder = '"anna\'s node"'
    machine.type(f"cp -a machine-1 {folder}")
    machine.type(f"systemd-run --unit by-hand --working-directory /root/{folder} super-node --id 1")
    identity = eventually(lambda: machine.type(f"cat {folder}/data/node-1/identity.json"))
    said = refusal(machine, f"sh {folder}/install.sh 1")
    machine.type(f"systemctl stop by-hand; {said.splitlines()[-1].replace('sudo ', '')}")
    machine.type(f"sh {folder}/install.sh 1")
    assert machine.type("cat /etc/super-node/data/node-1/identity.json") == identity


def test_a_node_with_wrong_settings_shows_its_log_and_is_not_started_again(machine: Machine) -> None:
    machine.type("sed -i 's/reward: 10/reward: ten/' machine-1/config.yaml")
    code, said = machine.attempt("sh machine-1/install.sh 1")
    assert code == 1
    assert "rewards.reward" in said
    assert [unit(machine, 1, name) for name in ("SubState", "ExecMainStatus")] == ["failed", "2"]


def test_a_server_that_was_set_up_without_init_changes_over(machine: Machine) -> None:
    machine.type("""
        useradd --system super-node
        cp -r machine-1 /etc/super-node && chown -R super-node /etc/super-node
        sed -i 's|data_dir: data|data_dir: /var/lib/super-node|' /etc/super-node/config.yaml
        systemd-run --unit super-node --uid super-node --working-directory /etc/super-node \\
            --property StateDirectory=super-node super-node --id 1
    """)
    identity = eventually(lambda: machine.type("cat /var/lib/super-node/node-1/identity.json"))
    assert "super-node.service" in refusal(machine, "sh /etc/super-node/install.sh 1")
    machine.type("systemctl stop super-node; sh /etc/super-node/install.sh 1")
    assert machine.type("cat /var/lib/super-node/node-1/identity.json") == identity


def test_the_manuals_cron_line_makes_a_backup(machine: Machine) -> None:
    install_all(machine)
    (line,) = re.findall(r"(?m)^0 3 \* \* \* (.*)", (ROOT / "docs/operating/backup.md").read_text())
    assert machine.type(f"PATH=/usr/bin:/bin; {line}") == ""
    machine.type("super-node verify /var/backups/super-node/*.backup")


def blocks_of(page: str, heading: str) -> list[str]:
    """Return the code blocks of a section of the manual, as root types them."""
    section = (
        (ROOT / "docs/operating" / page).read_text().partition(f"## {heading}\n")[2].partition("\n## ")[0]
    )
    return [dedent(block).replace("sudo ", "") for block in re.findall(r"(?s)```\w+\n(.*?)```", section)]


@pytest.mark.timeout(600)
def test_a_node_outlives_the_mount_of_its_backups(machine: Machine) -> None:
    _, prepare, setting, restart = blocks_of("backup.md", "Keep backups on another machine")
    backups = "ls /mnt/backups/super-node/node-1/*.backup"
    machine.type("super-node setup")
    machine.write("/etc/fstab", "remote /mnt/backups tmpfs noauto,mode=755,size=2g 0 0\n")
    machine.type(prepare)
    machine.type(f"echo '{setting}' >> /etc/super-node/config.yaml")
    machine.type(restart.splitlines()[0])
    eventually(lambda: machine.type(backups), "a backup on the mount")

    machine.type("umount /mnt/backups; chown super-node /mnt/backups")
    machine.shut_down()
    machine.boot()
    eventually(lambda: "is not mounted" in machine.type(f"{OPERATOR} status"), "the failed backup")
    assert machine.type("ls -A /mnt/backups") == ""

    pid = unit(machine, 1, "MainPID")
    machine.type(prepare)
    eventually(lambda: machine.type(backups), "a backup on the late mount", 4 * GAP_S)
    assert unit(machine, 1, "MainPID") == pid


def test_without_a_time_server_members_start_and_a_single_node_waits(machine: Machine) -> None:
    """The container has the uptime of its host, so a member's three minutes are over or end soon."""
    install_all(machine)
    machine.write(
        "/etc/systemd/system/time-wait.service",
        "[Unit]\nBefore=time-sync.target\nWants=time-sync.target\n"
        "[Service]\nType=oneshot\nExecStart=/bin/sleep infinity\n",
    )
    machine.type("systemctl daemon-reload; systemctl start --no-block time-wait")
    machine.type("systemctl restart super-node@1 super-node@2 super-node@3")
    assert "no time server answers" in log_of(machine, 1)
    eventually(lambda: machine.type(f"{OPERATOR} status"), "a healthy cluster")

    machine.type("systemctl stop super-node@1 super-node@2 super-node@3; rm -r /var/lib/super-node/*")
    node = "{id: 1, host: 127.0.0.1, raft_port: 7101, client_port: 7201, http_port: 7301}"
    machine.write("/etc/super-node/config.yaml", f"cluster: {{nodes: [{node}]}}\n")
    machine.type("systemctl start --no-block super-node@1")
    eventually(lambda: log_of(machine, 1).count("waiting for a time server") == 2, "the wait")
    assert unit(machine, 1, "SubState") == "start-pre"
    machine.type("systemctl stop time-wait")
    eventually(lambda: unit(machine, 1, "SubState") == "running", "the start")
    assert log_of(machine, 1).count("no time server answers") == 1

"""The mishaps. Each begins with a cluster that is well, and ends once its cause is gone and the operator has
done what the log said. It raises AssertionError where a node does what it must not."""

from __future__ import annotations

import contextlib
import shutil
import socket
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from typing import Any, NamedTuple

import yaml

from super_node.raft.security.authority import make_certificate
from super_node.raft.security.certificates import node_name
from super_node.raft.storage.confirmed import ConfirmedFile
from tests.proof.chaos.clients import REFUSED, Link, LostError, code_of
from tests.proof.chaos.disks import FullDisk
from tests.proof.chaos.faults import Scene, between
from tests.proof.chaos.members import Rot
from tests.proof.chaos.nemesis import EXPECTED
from tests.proof.chaos.network import run
from tests.proof.chaos.nodes import ELECTION_S
from tests.proof.mishaps.machines import DISKS, NETWORK, PATIENCE_S, Machines
from tests.support.waiting import eventually

Story = Callable[[Machines, Scene], None]
ANSWER_S = 15.0
REPLACE = "replace --id"


class Mishap(NamedTuple):
    """errors: what logs may say meanwhile; needs: see machines.means; silent: a node may leave new clients
    without an answer."""

    happen: Story
    errors: tuple[str, ...]
    needs: str | None
    silent: bool


MISHAPS: dict[str, Mishap] = {}


def mishap(*errors: str, needs: str | None = None, silent: bool = False) -> Callable[[Story], Story]:
    """Enters the function into MISHAPS under its name."""

    def enter(story: Story) -> Story:
        MISHAPS[story.__name__.replace("_", "-")] = Mishap(story, errors, needs, silent)
        return story

    return enter


def _address(cluster: Machines, node: int) -> tuple[str, int]:
    return cluster.addresses[node]["host"], cluster.addresses[node]["client_port"]


def _ask(cluster: Machines, node: int, *words: str | int) -> Any:
    """The reply, which may be an error. LostError if none comes."""
    with contextlib.closing(Link(_address(cluster, node))) as link:
        return link.ask(words, timeout_s=ANSWER_S)[0]


def _roles(cluster: Machines, scene: Scene) -> list[int]:
    """The leader, then the others in any order."""
    leader = cluster.leader()
    return [leader, *scene.rng.sample([n for n in cluster.ids if n != leader], 2)]


def _fill_log_files(cluster: Machines, node: int) -> None:
    for _ in range(8):
        cluster.execute(node, "SET", "filler", "x" * 20_000, idempotent=True)


# --- addresses and names ----------------------------------------------------------------------------------


@mishap(needs=NETWORK)
def all_moved(cluster: Machines, _scene: Scene) -> None:
    """All machines get new addresses, and config.yaml is corrected."""
    cluster.shut_down()
    for node in cluster.ids:
        cluster.move(node)
    cluster.named.clear()
    cluster.configure()
    cluster.start()


@mishap(needs=NETWORK)
def addresses_swapped(cluster: Machines, _scene: Scene) -> None:
    """Each machine gets the address of another one, as containers do that start in another order."""
    cluster.shut_down()
    first, *others = cluster.hosts().values()
    for node, host in zip(cluster.ids, [*others, first], strict=True):
        cluster.move(node, host=host)
    cluster.named.clear()
    cluster.configure()
    cluster.start()


@mishap(needs=NETWORK)
def one_moved(cluster: Machines, scene: Scene) -> None:
    """One machine gets a new address, and only its own config.yaml is corrected."""
    node = scene.rng.choice(cluster.ids)
    cluster.shut_down(node)
    cluster.move(node)
    cluster.named.discard(node)
    cluster.configure(node)
    cluster.start(node)


@mishap(needs=NETWORK)
def new_ports(cluster: Machines, scene: Scene) -> None:
    """All ports change."""
    cluster.shut_down()
    raft, client, http = scene.rng.sample(range(8000, 9000), 3)
    for node in cluster.ids:
        cluster.move(node, raft_port=raft, client_port=client, http_port=http)
    cluster.configure()
    cluster.start()


def _go_by_names(cluster: Machines) -> None:
    if not cluster.named.issuperset(cluster.ids):
        cluster.named.update(cluster.ids)
        cluster.configure()
        cluster.restart()
        cluster.wait_until_back()


@mishap(needs=NETWORK)
def dns_changes(cluster: Machines, scene: Scene) -> None:
    """One or two names get other addresses. The operator restarts only the nodes that have moved."""
    _go_by_names(cluster)
    moved = scene.rng.sample(cluster.ids, scene.rng.randint(1, 2))
    cluster.shut_down(*moved)
    for node in moved:
        cluster.move(node)
    for node in cluster.ids:
        cluster.resolve(node)
    cluster.start(*moved)


@mishap(needs=NETWORK)
def dns_late(cluster: Machines, scene: Scene) -> None:
    """The nodes start before the others' names resolve; one of them before its own does."""
    _go_by_names(cluster)
    nameless = scene.rng.choice(cluster.ids)
    cluster.shut_down()
    for node, host in cluster.hosts().items():
        cluster.resolve(node, {} if node == nameless else {node: host})
    cluster.start()
    for node in cluster.ids:
        cluster.said(f"{cluster.home(nameless).name}.*(not known|resol)", node)
    for node in cluster.ids:
        cluster.resolve(node)


@mishap(r"127\.0\.1\.1", needs=NETWORK)
def own_name_is_loopback(cluster: Machines, _scene: Scene) -> None:
    """Each machine has its own name as 127.0.1.1, as Debian writes it."""
    _go_by_names(cluster)
    cluster.shut_down()
    for node in cluster.ids:
        cluster.resolve(node, cluster.hosts() | {node: "127.0.1.1"})
    cluster.start()
    for node in cluster.ids:
        line, section, key = cluster.said(r"127\.0\.1\.1.*set `((\w+)\.([^`]+))`", node).groups()
        cluster.configure(node, **{section: yaml.safe_load(key)})
        cluster.typed.append(line)
    cluster.restart()


# --- members and leaders ----------------------------------------------------------------------------------


@mishap()
def remove_after_transfer(cluster: Machines, scene: Scene) -> None:
    """One node is dead, and a leader that has just taken over is told to remove the other living one."""
    old, new, dead = _roles(cluster, scene)
    cluster.crash(dead)
    time.sleep(2 * ELECTION_S)
    cluster.lead(new)
    for _ in range(5):
        reply = _ask(cluster, new, "RAFT", "REMOVE", old)
        assert code_of(reply) in ("ERR", *REFUSED), f"RAFT REMOVE {old} while node {dead} is dead: {reply}"
        time.sleep(0.02)
    cluster.start(dead)


@mishap()
def transfer_with_dying_leader(cluster: Machines, scene: Scene) -> None:
    """The leader dies with a RAFT TRANSFER that a follower has passed on, and the others can elect nobody."""
    leader, asked, third = _roles(cluster, scene)
    scene.network.state.blocked = between([asked], [third])
    scene.network.apply()
    cluster.pause(leader)
    with ThreadPoolExecutor() as pool:
        reply = pool.submit(_ask, cluster, asked, "RAFT", "TRANSFER")
        time.sleep(0.1)
        cluster.crash(leader)
    assert code_of(reply.result()), "RAFT TRANSFER answered OK, and nobody leads"
    cluster.start(leader)


# --- disks ------------------------------------------------------------------------------------------------


@mishap(REPLACE)
def set_back(cluster: Machines, scene: Scene) -> None:
    """A machine is set back to an image that was taken while its node ran."""
    node = scene.rng.choice(cluster.ids)
    image = cluster.home(node) / "image"
    cluster.pause(node)
    shutil.copytree(cluster.data(node), image)
    cluster.resume(node)
    cluster.wait_until_back()
    time.sleep(3)
    cluster.crash(node)
    shutil.rmtree(cluster.data(node))
    shutil.move(image, cluster.data(node))
    cluster.start(node)
    cluster.replace_as_told(node)


@mishap(REPLACE)
def disk_emptied(cluster: Machines, scene: Scene) -> None:
    """A node starts without its data directory."""
    node = scene.rng.choice(cluster.ids)
    cluster.crash(node)
    shutil.rmtree(cluster.data(node))
    cluster.start(node)
    cluster.replace_as_told(node)


@mishap(REPLACE, "cannot vote")
def majority_emptied(cluster: Machines, scene: Scene) -> None:
    """After a power cut, two nodes start before the third, and without their volumes, which return later."""
    intact, *empty = scene.rng.sample(cluster.ids, 3)
    eventually(lambda: ConfirmedFile(cluster.data(intact)).cluster_id, "the saved cluster id")
    for node in cluster.ids:
        cluster.crash(node)
    for node in empty:
        shutil.move(cluster.data(node), cluster.home(node) / "volume")
    cluster.start(*empty)
    cluster.said(f"is waiting for node {intact}", *empty)
    cluster.start(intact)
    cluster.said("its data directory is new", *empty)

    for node in empty:
        cluster.crash(node)
        shutil.rmtree(cluster.data(node))
        shutil.move(cluster.home(node) / "volume", cluster.data(node))
    cluster.start(*empty)


@mishap(*EXPECTED["rot"])
def rot(cluster: Machines, scene: Scene) -> None:
    """A file of a node is damaged."""

    class MendedAsTold(Rot):
        def _replace(self) -> None:
            cluster.replace_as_told(self.node)

    fault = MendedAsTold(scene)
    eventually(fault.begin, "a file to damage", PATIENCE_S)
    fault.end()


@mishap(*EXPECTED["full"], needs=DISKS)
def all_disks_full(cluster: Machines, scene: Scene) -> None:
    """No disk has space: RAFT ADD is refused as SET is, and a lock ends when its time is over."""
    node = scene.rng.choice(cluster.ids)
    cluster.execute(node, "SET", "lock", "held", "PX", 3000, idempotent=True)
    disks = [FullDisk(scene) for _ in cluster.ids]
    for disk in disks:
        disk.begin()

    def ask(*words: str | int) -> Any:
        for disk in disks:
            disk.tick()
        return _ask(cluster, node, *words)

    eventually(lambda: "full" in str(ask("SET", "filler", "x" * 4000)), "SET is refused", PATIENCE_S)
    eventually(lambda: ask("GET", "lock") is None, "the lock ends", ANSWER_S)
    eventually(lambda: "full" in str(ask("SET", "filler", "x" * 4000)), "SET is refused", PATIENCE_S)
    reply = ask("RAFT", "ADD", 999, cluster.hosts()[node], 9001, 9002, 9003)
    assert code_of(reply) == "CLUSTERDOWN", f"RAFT ADD answered {reply} while all disks are full"
    for disk in disks:
        disk.end()


@mishap(needs=DISKS, silent=True)
def hang_in_snapshot(cluster: Machines, scene: Scene) -> None:
    """The disk of a node that is far behind stalls as the leader's snapshot comes. No client waits for it."""
    *others, node = _roles(cluster, scene)
    cluster.crash(node)
    for other in others * 2:  # the log is dropped up to the snapshot before the last
        _fill_log_files(cluster, other)
        cluster.execute(other, "RAFT", "SNAPSHOT", idempotent=True)
    scene.network.state.rejected = between([node], others)
    scene.network.apply()
    cluster.start(node)
    cluster.ready(node)
    disk = str(cluster.data(node).parent)
    with contextlib.closing(Link(_address(cluster, node))) as link:
        try:
            run("fsfreeze", "--freeze", disk)
            scene.network.heal()
            eventually(lambda: "its disk" in str(link.ask(["GET", "back"])), "the refusal", PATIENCE_S)
        except LostError as error:
            raise AssertionError(f"node {node} did not answer a client as its disk hung: {error}") from error
        finally:
            run("fsfreeze", "--unfreeze", disk)
    assert cluster.processes[node].poll() is None, f"node {node} has exited"


# --- clients and users ------------------------------------------------------------------------------------


@mishap()
def too_many_clients(cluster: Machines, scene: Scene) -> None:
    """300 clients come to a node that has 256 descriptors, and it needs new files meanwhile."""
    node = scene.rng.choice(cluster.ids)
    cluster.shut_down(node)
    cluster.start(node, before=["sh", "-c", 'ulimit -n 256 && exec "$@"', "sh"])
    cluster.wait_until_back()
    with contextlib.ExitStack() as crowd:
        for _ in range(300):
            crowd.enter_context(socket.create_connection(_address(cluster, node), ANSWER_S))
        cluster.said("client.* refused", node)
        _fill_log_files(cluster, node)
        cluster.execute(node, "RAFT", "SNAPSHOT", idempotent=True)
    eventually(lambda: cluster.client(node).info()["connected_clients"] < 50, "the clients are gone")


def _write_users(cluster: Machines, node: int, more: int = 0) -> None:
    file = cluster.home(node) / "users.acl"
    lines = [f"user u{n} on #{n:064x} ~u{n}:* +@read +@write\n" for n in range(more)]
    file.write_text("".join(["user default on nopass ~* &* +@all\n", *lines]))
    cluster.configure(node, security={"users_file": str(file)})


@mishap()
def users_switched_on(cluster: Machines, scene: Scene) -> None:
    """Users are switched on node by node, while a client repeats a command under ONCE."""
    name = f"visits-{scene.rng.getrandbits(64):x}"
    once = ("ONCE", name, "1", "INCR", name)
    cluster.execute(cluster.leader(), *once, idempotent=True)
    for node in reversed(_roles(cluster, scene)):
        _write_users(cluster, node)
        cluster.restart(node)
        assert cluster.execute(node, *once, idempotent=True) == 1, f"ONCE ran again through node {node}"
    cluster.configure()
    cluster.restart()


@mishap()
def large_acl_load(cluster: Machines, scene: Scene) -> None:
    """A node reads 20,000 users, and answers its other clients meanwhile."""
    node = scene.rng.choice(cluster.ids)
    _write_users(cluster, node)
    cluster.restart(node)
    _write_users(cluster, node, 20_000)
    began, longest_s = time.monotonic(), 0.0
    with ThreadPoolExecutor() as pool:
        loaded = pool.submit(scene.ask, node, "ACL", "LOAD", timeout_s=PATIENCE_S)
        while not loaded.done():
            asked = time.monotonic()
            _ask(cluster, node, "PING")
            longest_s = max(longest_s, time.monotonic() - asked)
            time.sleep(0.01)
    loaded.result()
    took_s = time.monotonic() - began
    assert longest_s < max(ELECTION_S, took_s * 0.8), (
        f"PING waited {longest_s:.1f} of ACL LOAD's {took_s:.1f} s"
    )
    cluster.configure(node)
    cluster.restart(node)


# --- files that people write ------------------------------------------------------------------------------


def _refuses_to_start(cluster: Machines, node: int) -> None:
    cluster.start(node)
    assert cluster.exit_code(node) == 2, f"systemd would start node {node} again and again"


@mishap("cannot start: ")
def foreign_certificate(cluster: Machines, scene: Scene) -> None:
    """A node gets a certificate that the right CA made for a cluster of another name."""
    node = scene.rng.choice(cluster.ids)

    def remove(pattern: str) -> None:
        for file in cluster.certs.glob(pattern):
            file.unlink()

    cluster.shut_down(node)
    remove(f"node-{node}.*")
    make_certificate(cluster.certs, f"node-{node}", node_name("former-name", node))
    _refuses_to_start(cluster, node)
    files, command = cluster.said(r"former-name.*move (\S+) away, run `([^`]+)`", node).groups()
    remove(files)
    cluster.type_in(node, command)
    cluster.start(node)


TYPOS = (  # what is right, what is typed, what the message has to name
    (" interval_ms: 700", " interval_ms: 10:00", "rewards.interval_ms.*10:00"),
    ("ping_interval_ms:", "ping_intervall_ms:", "ping_intervall_ms"),
    ("host: ", "host: http://", "host.*http://"),
    ("data_dir: ", "data_dir ", r":\d+: .*key: value"),
)


@mishap()
def config_mistyped(cluster: Machines, scene: Scene) -> None:
    """A node is restarted with a typing error in its config.yaml."""
    node, (right, typed, cause) = scene.rng.choice(cluster.ids), scene.rng.choice(TYPOS)
    cluster.configs[node].write_text(cluster.configs[node].read_text().replace(right, typed))
    cluster.shut_down(node)
    _refuses_to_start(cluster, node)
    cluster.said(f"config.yaml.*{cause}", node)
    cluster.configure(node)
    cluster.typed.append("correct config.yaml")
    cluster.start(node)


@mishap()
def config_from_windows(cluster: Machines, scene: Scene) -> None:
    """config.yaml is saved as Notepad or PowerShell do, with a 0 before each port and an empty section."""
    node = scene.rng.choice(cluster.ids)
    text = cluster.configs[node].read_text().replace("_port: ", "_port: 0") + "limits:\n  # max_clients: 5\n"
    cluster.configs[node].write_text(text, scene.rng.choice(("utf-8-sig", "utf-16")), newline="\r\n")
    cluster.restart(node)

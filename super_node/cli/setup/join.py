"""`super-node join TOKEN`: makes this machine a member of a managed cluster.

1. Check the token, the clock, and the ports in both directions. Nothing changes until all checks pass.
2. Use the token up, and receive a node id, the settings and the CA. Create this machine's own keys.
3. As `replace` does: remove the lost node, if any, and add this node as a learner.
4. Start the node. The leader decides when it votes (raft/worker/membership.py).
"""

from __future__ import annotations

import argparse
import secrets
import time
from functools import partial

import msgspec
from msgspec.structs import replace

from super_node.cli.init.answers import SECURITY, listen_address
from super_node.cli.output import tell_step
from super_node.cli.replace import add_member, change_membership, make_directory
from super_node.cli.setup import caddy, common, machine_checks
from super_node.cli.setup.answers import option
from super_node.cli.setup.errors import SetupError
from super_node.cli.setup.installation import Installation, SetupProgress
from super_node.cli.setup.inviter import Inviter, Inviters
from super_node.cli.setup.join_checks import Checked, check_joining
from super_node.operations.joining import Grant, JoinApplication, Token, parse_token
from super_node.operations.settings import in_force
from super_node.operations.sites import read_sites
from super_node.raft.core.reconfiguration import is_promotion_due
from super_node.raft.settings import ConfigError, Member
from super_node.remote.cluster import connect
from super_node.remote.reports import NodeReport, ask_node
from super_node.runtime.private_files import write_private
from super_node.security.rights import hash_of
from super_node.settings import Settings, settings_from
from super_node.settings.managed import COPIED_FILES, MEMBERS_FILE

_POLL_S = 0.2


def add_options(parser: argparse.ArgumentParser) -> None:
    """Add the options of `super-node join`."""
    parser.description = (
        "Make this machine a member of a cluster from `setup`, or let it replace a lost machine. The command "
        "checks the ports and the clock before it changes anything. It is safe to repeat."
    )
    parser.add_argument("token", metavar="TOKEN", help="the token that `invite-node` printed")
    common.add_machine_options(parser)


def run(options: argparse.Namespace) -> int:
    """Return the exit code; with --dir, when the node has stopped. Raises ConfigError."""
    try:
        token = parse_token(options.token)
    except ValueError as error:
        raise ConfigError("", str(error), "join") from None
    installation = Installation(options.dir)
    return common.install_and_run("join", installation, partial(_prepare, installation, token, options))


def _prepare(installation: Installation, token: Token, options: argparse.Namespace) -> common.Finish:
    uses_caddy = installation.is_service and not options.own_proxy
    if not installation.has_node():
        _install(installation, token, options, uses_caddy=uses_caddy)
    progress = installation.progress()
    if progress.token != hash_of(token.text()):
        raise SetupError(_refusal_of_second_token(installation, progress))
    if progress.is_finished:
        return partial(tell_step, f"this machine has already joined as node {progress.node_id}")

    settings = installation.settings()
    others = [each for each in settings.cluster.nodes if each.id not in (progress.node_id, progress.replaces)]
    if progress.replaces:
        change_membership(settings.security, others, "REMOVE", progress.replaces)
        tell_step(f"the lost node {progress.replaces} is removed from the cluster")
    add_member(settings, others, progress.node_id)
    return partial(_finish, installation, uses_caddy=uses_caddy)


def _refusal_of_second_token(installation: Installation, progress: SetupProgress) -> str:
    advice = f"this machine already has node {progress.node_id}: run the line on the new machine"
    if progress.token and not progress.is_finished:
        advice = (
            f"this machine already has node {progress.node_id}, whose `join` was interrupted: repeat the "
            "first `join` line, which finishes the work even if its token has expired"
        )
    return (
        f"{advice}. To give this node up and join as a new node, {installation.how_to_vacate()}. "
        "Nothing was changed"
    )


def _install(
    installation: Installation, token: Token, options: argparse.Namespace, *, uses_caddy: bool
) -> None:
    node = option(options, "host", common.own_node)
    site = option(options, "site", common.site_name)
    progress = installation.progress()
    if progress.is_finished or progress.token != hash_of(token.text()):
        progress = SetupProgress(token=hash_of(token.text()), claim=secrets.token_hex(16))

    def check(inviter: Inviter) -> tuple[JoinApplication, Checked]:
        own = node or common.own_node(machine_checks.own_address(inviter.address[0]))
        application = JoinApplication(token.secret, progress.claim, secrets.token_bytes(16), own, site or "")
        return application, check_joining(inviter, application)

    inviters = Inviters(token)
    try:
        application, checked = inviters.run(check)
        if uses_caddy and checked.web_url:
            caddy.check(checked.web_url)
    except SetupError as error:
        raise SetupError(f"{error}. Nothing was changed") from None

    with installation.creating(progress):
        grant = inviters.run(lambda inviter: inviter.redeem(replace(application, site=checked.site)))
        installation.record(replace(progress, node_id=grant.node_id, replaces=checked.replaces))
        settings = _own_settings(grant, replace(application.node, id=grant.node_id))
        installation.make_directories()
        write_private(installation.certs / "ca.key", grant.ca_key)
        write_private(installation.certs / "ca.pem", grant.ca, mode=0o644)
        installation.write(settings, grant.files)
        write_private(installation.data / MEMBERS_FILE, msgspec.json.encode(checked.others))
        directory = installation.data / f"node-{grant.node_id}"
        make_directory(directory, settings.cluster.name, grant.node_id, checked.others)
    tell_step(f"the configuration, certificates and users are in {installation.directory}")


def _own_settings(grant: Grant, node: Member) -> Settings:
    """Return the inviter's settings with this machine's address and paths. Raises ConfigError."""
    tree = grant.config | {"security": msgspec.to_builtins(SECURITY)}
    tree["cluster"] |= {"listen": listen_address([node]), "nodes": [msgspec.to_builtins(node)]}
    tree.get("storage", {}).pop("data_dir", None)
    tree.get("backup", {}).pop("dir", None)
    for key in grant.files:
        section, name = key.split(".")
        tree[section][name] = COPIED_FILES[key]
    return settings_from(tree, source="the inviting node's settings")


def _finish(installation: Installation, *, uses_caddy: bool) -> None:
    progress, settings = installation.progress(), installation.settings()
    report = _wait_for_role(settings, progress.node_id)
    with connect(settings, common.PATIENCE_S) as cluster:
        url = in_force(cluster, settings).web.url
        sites = read_sites(cluster)
    if url and uses_caddy:
        caddy.install()
        tell_step(f"Caddy is ready to serve {url} whenever its DNS record points to this machine")
    installation.record(replace(progress, is_finished=True))

    for lost in sorted(report.ids("silent")):
        removal = common.typed_here(installation, "cli", "RAFT", "REMOVE", str(lost))
        common.warn(f"{sites.get(lost, lost)} is unreachable or still joining. If it is lost, run: {removal}")
    voters = report.ids("voters")
    joined = f"{sites.get(progress.node_id, 'This machine')} has joined as node {progress.node_id}"
    if progress.node_id in voters:
        print(f"{joined}, and is one of {len(voters)} voters.", flush=True)
    else:
        print(
            f"{joined}. It keeps a full copy as a learner, and votes once the number of voters can be odd.\n"
            f"For the next machine: {common.typed_here(installation, 'invite-node')}",
            flush=True,
        )


def _wait_for_role(settings: Settings, node_id: int) -> NodeReport:
    """Wait until the node has the log and no promotion is due. Return the leader's report."""
    deadline = time.monotonic() + common.PATIENCE_S
    while time.monotonic() < deadline:
        own = ask_node(settings.member(node_id), settings.security)
        leader = next((each for each in settings.cluster.nodes if each.id == own.number("leader_id")), None)
        if leader and node_id in own.ids("voters") | own.ids("learners"):
            report = ask_node(leader, settings.security)
            voters, silent = report.ids("voters"), report.ids("silent")
            is_due = is_promotion_due(len(voters), len(report.ids("learners") - silent))
            if voters and node_id not in silent and not is_due:
                return report
        time.sleep(_POLL_S)
    raise SetupError(
        f"node {node_id} has not caught up within {common.PATIENCE_S:g} s; a large ledger takes longer. "
        "Check `status` and the node's log, and then repeat this command"
    )

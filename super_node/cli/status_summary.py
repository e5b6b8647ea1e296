"""The first line of `super-node status`: nodes, services, money and backups.

It leaves out what the user may not read, and what an older cluster cannot tell.
"""

from __future__ import annotations

from contextlib import suppress
from dataclasses import dataclass, field

from super_node.ledger.notification.overview_replies import FleetHealth, WaitingMoney
from super_node.ledger_client.overview import OverviewCommands
from super_node.operations.wide_outages import WideOutage, priced, wide_outages
from super_node.pay.currency_units import display
from super_node.raft.settings import Member
from super_node.raft.text.formatting import capitalized, counted, short_duration
from super_node.remote.cluster import ClusterClient
from super_node.remote.link import client_address
from super_node.remote.reports import ClusterReport
from super_node.runtime.asking import ClusterError
from super_node.runtime.titles import period_title
from super_node.settings import Settings
from super_node.status.problems import Code


@dataclass
class FleetOverview:
    """What the leader's ledger adds to the nodes' reports. site: the URL of the pages."""

    health: FleetHealth | None = None
    work: WaitingMoney | None = None
    outages: list[WideOutage] = field(default_factory=list)
    site: str = ""


def read_overview(cluster: ClusterReport, settings: Settings) -> FleetOverview:
    """Ask the leader, if there is one. Never raises for what a node does."""
    overview = FleetOverview()
    leader = cluster.leader_report
    if leader is None:
        return overview

    with ClusterClient([client_address(leader.member)], settings.security) as client, suppress(ClusterError):
        commands = OverviewCommands(client)
        overview.work = commands.waiting_money()
        overview.health = commands.fleet_health()
        if overview.health and (outages := wide_outages(overview.health)):
            overview.outages = priced(client, outages)
            overview.site = _site(client, settings, leader.member)
    return overview


def _site(client: ClusterClient, settings: Settings, leader: Member) -> str:
    """Return the URL of the pages, as mails have it. Only an outage needs these slow imports."""
    from super_node.operations.notifications import NotifierSetup
    from super_node.operations.settings import read_if_possible
    from super_node.settings.shared import with_values

    shared = with_values(settings, read_if_possible(client).taken_by(settings, ()))
    return NotifierSetup.of(shared, leader).site


def summary_line(cluster: ClusterReport, overview: FleetOverview, now_s: float) -> tuple[str, str]:
    """Return the line and its style."""
    members = [report for report in cluster.nodes if not cluster.healthy or cluster.lists(report)]
    ids = {report.member.id for report in members} | cluster.voters
    unreachable = {problem.subject for problem in cluster.having(Code.NODE_UNREACHABLE)}
    if cluster.is_paused:  # then the pause is the only problem
        unreachable = {str(report.member.id) for report in members if not report.info}
    nodes = f"{sum(str(node) not in unreachable for node in ids)} of {counted(len(ids), 'node')}"

    if not cluster.healthy:
        if any(report.denies_login for report in cluster.nodes):
            return "Unknown: this login may not read the state of the cluster.", "bold red"
        return f"Unavailable: {nodes} up.", "bold red"
    if cluster.having(Code.STATES_DIFFER):
        return f"Unavailable: {nodes} up, but their states differ.", "bold red"

    health = overview.health
    counts = f"{nodes} up"
    if health and health.services:
        counts = f"{nodes}, {_services(health)}"
    elif health:
        counts += ", no services yet"

    # Services are unmeasured for a turn after every start. If that lasts, the cluster has a problem.
    is_fleet_down = bool(health and health.down and not health.up)
    needs_attention = bool(cluster.problems or overview.outages or is_fleet_down)
    verdict = "Needs attention" if needs_attention else "Healthy"
    sentences = [f"{verdict}: {counts}."]
    if is_fleet_down and not overview.outages:
        sentences.append("`fleet list --down` shows why.")
    elif cluster.having(Code.UNMEASURED):
        sentences.append("`fleet list` shows which services are not measured.")
    sentences += [_money(overview.work), _backup(cluster, now_s)]
    return " ".join(filter(None, sentences)), "bold yellow" if needs_attention else "bold green"


def _services(health: FleetHealth) -> str:
    text = f"{health.up:,} of {counted(health.services, 'service')} up"
    unmeasured = sum(health.groups.values()) - health.up - len(health.down)
    if unmeasured:
        text += f", {unmeasured:,} awaiting a measurement"
    return text


def _money(work: WaitingMoney | None) -> str:
    if work is None:
        return ""

    sentences = []
    if len(work.unpaid) > 1:
        sentences.append(f"{len(work.unpaid)} periods wait for their payouts.")
    elif work.unpaid:
        sentences.append(
            f"{capitalized(period_title(work.unpaid[0].name, year=False))} waits for its payout."
        )
    if work.interrupted:
        sentences.append("A payout is not finished.")
    pending = [display(totals.pending, totals.currency) for totals in work.totals if float(totals.pending)]
    if pending:
        sentences.append(f"Payments of {' and '.join(pending)} are not confirmed yet.")
    return " ".join(sentences) or ("No payout waits." if work.running else "No pay plan.")


def _backup(cluster: ClusterReport, now_s: float) -> str:
    newest_s = max(report.number("backup_at") or 0 for report in cluster.nodes)
    if newest_s <= 0:
        return "No automatic backup."
    return f"Last backup {short_duration(max(0, int(now_s) - newest_s))} ago."

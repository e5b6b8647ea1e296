"""Finds out whether a backup's books are still in use. Two clusters with the same books could both pay."""

from __future__ import annotations

from concurrent.futures import wait

from super_node.operations.joining import DIAL_S
from super_node.operations.lineage import fetch, find_relative
from super_node.raft.core.configuration import Configuration, ConfigurationFormatError, decode_configuration
from super_node.raft.text.formatting import listed, shown_address
from super_node.restore.verification import LoadedFile
from super_node.runtime.threads import DaemonThreads
from super_node.web.ingress_watch import TEST_PATH

PATIENCE_S = 20.0  # for all replies


def old_configuration(loaded: LoadedFile) -> Configuration:
    """Return the backup's members and cluster id. The restore decides whether it can do without them."""
    try:
        return decode_configuration(loaded.header.configuration)
    except ConfigurationFormatError:
        return Configuration(())


def why_in_use(loaded: LoadedFile) -> str | None:
    """Ask web.url and the members. Return the cause and the fix if a working cluster has these books."""
    ledger = loaded.machine.ledger
    old = old_configuration(loaded)
    cluster_id = old.cluster_id

    places = {}  # by URL
    if url := ledger.settings.get("web.url"):  # a firewall may hide the members, but not the pages
        places[url] = url
    for server in old.servers:
        for scheme in ("https", "http"):
            places[f"{scheme}://{shown_address((server.host, server.http_port))}"] = server.host

    secret = ledger.lineage.secret
    replies = {url: DaemonThreads().submit(_working_id, url, cluster_id, secret) for url in places}
    wait(replies.values(), PATIENCE_S)
    ids = {places[url]: reply.result() for url, reply in replies.items() if reply.done() and reply.result()}
    if not ids:
        return None
    who = "the backup's cluster"
    if cluster_id not in ids.values():
        who = "these books have been restored before: another cluster with them"
    return (
        f"{who} still works at {listed([*ids])}. Stop its nodes first. To replace one machine, use "
        "`invite-node`. To rehearse a restore, use `restore --drill`, as docs/operating/backup.md describes"
    )


def _working_id(url: str, cluster_id: str, secret: str) -> str:
    """Return the id of the cluster at this URL if it has a quorum and the backup's books; otherwise ""."""
    try:
        answered_id = fetch(url, TEST_PATH, DIAL_S).decode(errors="replace")
        if not answered_id:
            return ""
        if not secret:  # a backup from before 0.12.0
            return answered_id if answered_id == cluster_id else ""
        relative = find_relative(url, secret)
    except OSError:
        return ""
    return relative.cluster_id if relative else ""

"""What all views share: the node's parts, and the caches in front of them."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, field
from socket import socket
from urllib.parse import urlsplit

from msgspec.structs import replace

from super_node.clients.asker import AskerFor, UserAsker
from super_node.database.report import Records
from super_node.ledger.lineage import Lineage
from super_node.ledger.views.board import Board
from super_node.pay.plan import thresholds
from super_node.raft.application.request import Request
from super_node.security.users import Users
from super_node.settings import Settings
from super_node.status import NodeStatus
from super_node.status.meter import Meter
from super_node.status.problems import Problem
from super_node.web.boards import Boards
from super_node.web.files import read_logo
from super_node.web.fleet_view import FleetView
from super_node.web.history import HistoryReader
from super_node.web.jobs import Jobs
from super_node.web.lanes import Lanes
from super_node.web.overview import ClusterOverview
from super_node.web.owners import OwnerPages
from super_node.web.pages import Page
from super_node.web.public import PublicStatus
from super_node.web.push_receiver import PushReceiver
from super_node.web.rate_limit import RateLimit
from super_node.web.reader import WorkerAsker
from super_node.web.work_cache import WorkCache


@dataclass
class Site:
    """status(): the newest published snapshot. metrics(): the page /metrics. records: what MongoDB has.
    submit(request): has the worker answer a request; False if too many are pending. board(): see Boards.
    has_logins(): whether anybody has used a login link or the login page. Any thread may call these."""

    status: Callable[[], NodeStatus]
    meter: Meter = field(default_factory=Meter)
    users: Users = field(default_factory=Users)
    metrics: Callable[[], Page] | None = None
    records: Records | None = None
    current_settings: Callable[[], Settings] = Settings
    submit: Callable[[Request], bool] = lambda _request: False
    asker_for: AskerFor = lambda user, _address, _retry_s: UserAsker(user, socket.close)
    board: Callable[[], Board | None] = lambda: None
    has_logins: Callable[[], bool] = lambda: False
    problems: Callable[[], tuple[Problem, ...]] = lambda: ()
    own_settings: Settings = field(default_factory=Settings)  # this node's config.yaml
    lineage: Callable[[], Lineage] = Lineage
    has_replayed_log: Callable[[], bool] = lambda: True
    saved_web_url: Callable[[], str | None] = lambda: None  # from before a restart: see server/notifier.py

    def __post_init__(self) -> None:
        settings, status = self.settings, self.status
        self.logo = read_logo(settings.web.logo)
        self.lanes, self.jobs, self.limit = Lanes(), Jobs(), RateLimit()
        self.pushes = PushReceiver()
        self.reader = reader = WorkerAsker(self.submit)
        self.work = WorkCache(reader, status, self.lanes)
        self.boards = Boards(self.board, reader)
        self.history = HistoryReader(self.records)
        self.fleet = FleetView(self.boards, status, self.problems, thresholds(settings.payouts))
        self.overview = ClusterOverview(
            status, self.meter, reader, problems=self.problems, secure=settings.security.client_tls
        )
        self.owners = OwnerPages(
            reader, self.boards, self.records, self.current_settings, lambda: status().cluster_name
        )
        self.public = PublicStatus(self.boards, status, self.records)

    @property
    def settings(self) -> Settings:
        """The settings that are in force now. Members join and move without a restart of this node."""
        settings = self.current_settings()
        return replace(settings, cluster=replace(settings.cluster, nodes=self.status().members))

    def node_name(self, node: int) -> str:
        """Return a node's name for a table's heading."""
        return self.status().sites.get(node, f"Node {node}")

    @property
    def root(self) -> str:
        """The path below which the pages are served."""
        return urlsplit(self.settings.web.url or "").path

    @property
    def title(self) -> str:
        """The network's name."""
        return self.settings.web.title or self.status().cluster_name

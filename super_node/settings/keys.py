"""The keys that the product adds to the Raft's (raft/settings/keys.py), with types, bounds and defaults."""

from __future__ import annotations

import re
from pathlib import Path
from typing import Annotated, Any, ClassVar, Literal

import msgspec
from msgspec import Meta

from super_node.raft.settings import keys as raft_keys
from super_node.raft.settings.keys import DAY_MS, ConfigError, Member, NotNegative, Positive, Section
from super_node.runtime.program import PROGRAM

DEMO_CLUSTER = "super-node-demo"
PUBLIC = "public"  # in checks.networks: all addresses that the internet routes
A_NETWORK = f"the word {PUBLIC}, an IP address, or a network such as 10.0.0.0/8"
DECIMAL = r"^[0-9]+(\.[0-9]+)?\Z"
AMOUNT = r"^[0-9]+([.,][0-9]+)?( \S+)?\Z"
PERCENT = r"^[0-9]+(\.[0-9]+)?%?\Z"

# The order in files and in the reference. In Settings, the inherited sections come first.
SECTIONS = (
    *("cluster", "raft", "storage", "database", "rewards", "payouts", "checks"),
    *("security", "web", "limits", "logging", "notify", "backup"),
)

_HOST = r"(\[[0-9A-Fa-f:.]+\]|[A-Za-z0-9._-]+)(:[0-9]{1,5})?"  # of a URI

Version = Annotated[
    str, Meta(pattern=r"^[!-~]{1,64}\Z", description="a version of 1 to 64 ASCII characters without spaces")
]
Network = Annotated[str, Meta(pattern=rf"^((?i:{PUBLIC})|[0-9A-Fa-f:./]{{2,49}})\Z", description=A_NETWORK)]
MailServer = Annotated[str, Meta(pattern=r"^(?i:mailtos?)://", description="a mailtos:// or mailto:// URL")]
# checks/process.py checks the rest of the URL when a node starts.
Reference = Annotated[
    str,
    Meta(
        pattern=r"^(?i:https?|tcp)://[^/?@\s]+([/?].*)?\Z",
        description="a URL without a password, such as https://example.org/ or tcp://192.0.2.1:53",
    ),
]
WebUrl = Annotated[
    str,
    Meta(
        pattern=rf"^(?i:https?)://{_HOST}(/[A-Za-z0-9_~-][A-Za-z0-9._~-]*)*/?\Z",
        description="a URL without a query or a password, such as https://fleet.example.org",
    ),
]
# notify/addresses.py checks the rest of an address.
AlertAddress = Annotated[
    str,
    Meta(
        pattern=r"^([^@\s,;]{1,64}@[^@\s,;]{1,255}|[A-Za-z][A-Za-z0-9+]*://\S{0,1000})\Z",
        description="an email address or an Apprise URL",
    ),
]
HeartbeatUrl = Annotated[
    str, Meta(pattern=rf"^(?i:https?)://{_HOST}([/?][!-~]{{0,1000}})?\Z", description="an http or https URL")
]
Origin = Annotated[
    str,
    Meta(
        pattern=rf"^((?i:https?)://{_HOST}/?|\*)\Z",
        description="a URL without a path, such as https://example.org, or * for every site",
    ),
]
# Numbers that never pass through a float. settings/amounts.py reads them.
Amount = Annotated[str, Meta(pattern=AMOUNT, description="an exact number, such as 5000, 82.19 or 5000 EUR")]
Uptime = Annotated[str, Meta(pattern=PERCENT, description="an uptime in percent, such as 90% or 99.5%")]
Factor = Annotated[str, Meta(pattern=DECIMAL, description="a factor, such as 0.8 or 80%")]
Currency = Annotated[
    str,
    Meta(
        pattern=r"^[A-Za-z0-9][A-Za-z0-9._-]{0,15}\Z",
        description="a code such as EUR or USDm, of up to 16 letters, digits and . _ -",
    ),
]
# The IBAN's and the address's checksums are verified when a payment file is written.
Iban = Annotated[str, Meta(pattern=r"^[A-Za-z]{2}[0-9]{2}(\s?[A-Za-z0-9]){11,30}\Z", description="an IBAN")]
Bic = Annotated[
    str,
    Meta(pattern=r"^[A-Za-z0-9]{8}([A-Za-z0-9]{3})?\Z", description="a BIC of 8 or 11 letters and digits"),
]
Group = Annotated[str, Meta(pattern=r"^.{1,256}\Z", description="the name of a group")]
Text = Annotated[str, Meta(pattern=r"^.{1,140}\Z", description="a text of up to 140 characters")]
PayerId = Annotated[str, Meta(pattern=r"^[ -~]{1,35}\Z", description="an id of up to 35 ASCII characters")]
Country = Annotated[str, Meta(pattern=r"^[A-Za-z]{2}\Z", description="a country code such as DE")]
Token = Annotated[
    str,
    Meta(
        pattern=r"^(native(:[A-Za-z0-9._-]{1,16})?|0x[0-9A-Fa-f]{40})\Z",
        description="native, native:COIN, or 0x and 40 hex digits",
    ),
]


class ClusterSettings(raft_keys.ClusterSettings, frozen=True):
    """`cluster`: the cluster's name and founding members."""

    nodes: Annotated[tuple[Member, ...], Meta(min_length=1)] = tuple(
        Member(id=n, host="127.0.0.1", raft_port=7100 + n, client_port=7200 + n, http_port=7300 + n)
        for n in (1, 2, 3)
    )
    managed: bool = False

    def require_all_ports(self, source: str = "settings") -> None:
        """Raise ConfigError, naming `source`, if the nodes lack the ports of the super node program."""
        if self.has_only_raft_ports():
            problem = "is missing: only RaftNode(machine=…) runs without client_port and http_port"
            raise ConfigError("cluster.nodes[0].client_port", problem, source)


class DatabaseSettings(Section, frozen=True):
    """`database`: the MongoDB that the ledger is projected to."""

    # database/client.py checks the rest of the URI when a node starts.
    uri: Annotated[
        str, Meta(pattern=r"^mongodb(\+srv)?://", description="a mongodb:// or mongodb+srv:// address")
    ] = "mongodb://127.0.0.1:27017"
    name: Annotated[
        str, Meta(pattern=r"^[A-Za-z0-9_-]{1,63}\Z", description="1 to 63 ASCII letters, digits and _ -")
    ] = "super_node"
    intervals_ttl_days: Annotated[int, Meta(ge=1, le=24855)] = 30
    outcomes: Literal["all", "exceptions"] = "all"
    enabled: bool = True

    def __repr__(self) -> str:
        shown = redact_uri(self.uri)
        return f"DatabaseSettings(uri={shown!r}, name={self.name!r}, ttl_days={self.intervals_ttl_days})"

    def of_demo(self) -> DatabaseSettings:
        """Where the demo writes. The cluster's own database stays free, also while it is empty."""
        return msgspec.structs.replace(self, name=f"{self.name[:58]}_demo")


class RewardSettings(Section, frozen=True):
    """`rewards`: the policy that the leader stamps into each interval."""

    interval_ms: Annotated[int, Meta(ge=10, le=DAY_MS)] = 60_000
    reward: NotNegative = 10
    penalty: NotNegative = 5
    ban_threshold: Positive = 60
    ban_cooldown_s: Positive = 600
    max_spam: Positive = 10
    follower_version: Version | Annotated[tuple[Version, ...], Meta(min_length=1)] = "1.0"
    excuse_above_percent: Annotated[int, Meta(ge=0, le=100)] = 30
    turn_every: Annotated[int, Meta(ge=1, le=10_000)] = 1
    away_budget_s: NotNegative = 28_800
    away_budget_per: Literal["month", "year"] = "month"
    away_notice_s: Annotated[int, Meta(ge=0, le=30 * 86_400)] = 0


class BudgetSettings(Section, frozen=True):
    """One group's budget in `payouts.budgets`. Without steps, it has those of the plan."""

    pool: Amount | None = None
    rate: Amount | None = None
    steps: dict[Uptime, Factor] | None = None


class PayoutSettings(Section, frozen=True):
    """`payouts`: the pay periods and the pay plan."""

    period: Literal["month", "week", "day"] = "month"
    timezone: str = "UTC"
    # pay/plan.py checks that the plan is complete and fits its currency when a period is paid.
    currency: Currency | None = None
    decimals: Annotated[int, Meta(ge=0, le=36)] | None = None
    pool: Amount | None = None
    rate: Amount | None = None
    basis: Literal["time", "points"] = "time"
    steps: dict[Uptime, Factor] | None = None
    minimum: Amount = "0"
    min_measured_percent: Annotated[int, Meta(ge=0, le=100)] = 50
    payer_name: Annotated[str, Meta(min_length=1, description="a name")] | None = None
    payer_iban: Iban | None = None
    payer_bic: Bic | None = None
    token: Token | None = None
    budgets: dict[Group, BudgetSettings] | None = None
    cap: Amount | None = None
    approval: bool = False
    payer_id: PayerId | None = None
    payer_street: Text | None = None
    payer_building: Text | None = None
    payer_postcode: Text | None = None
    payer_town: Text | None = None
    payer_country: Country | None = None
    paypal_decimal_comma: bool = False


class CheckSettings(Section, frozen=True):
    """`checks`: where and how this node probes followers' services."""

    networks: tuple[Network, ...] = (PUBLIC,)
    at_once: Annotated[int, Meta(ge=1, le=20_000)] = 1000
    ca: str | None = None
    reference: Annotated[tuple[Reference, ...], Meta(max_length=8)] = ()


class LoginSettings(Section, frozen=True):
    """`security.login`: the user as whom operators' commands and the reference follower log in."""

    user: str | None = None
    secret: str | None = None

    def __repr__(self) -> str:
        return f"LoginSettings(user={self.user!r})"


class SecuritySettings(raft_keys.SecuritySettings, frozen=True):
    """`security`: off by default on loopback; any other address needs it, or `insecure: true`."""

    client_tls: bool = False
    users_file: str | None = None
    login: LoginSettings = LoginSettings()


class LimitSettings(raft_keys.LimitSettings, frozen=True):
    """`limits`: the bounds of what clients may take up on one node."""

    max_clients: Positive = 10_000


class WebSettings(Section, frozen=True):
    """`web`: the pages' address, appearance and audience. A loaded `url` has no trailing slash."""

    url: WebUrl | None = None
    public: bool = False
    title: Text | None = None
    contact: Text | None = None
    logo: str | None = None
    embed: Annotated[tuple[Origin, ...], Meta(max_length=32)] = ()


class NotifySettings(Section, frozen=True):
    """`notify`: who sends the notifications and alerts, and where."""

    # notify/addresses.py checks the rest of the URL when the daemon starts.
    mail_server: MailServer | None = None
    down_after: Annotated[int, Meta(ge=1, le=10_000)] = 2
    bans: bool | None = None
    embedded: bool = False
    alerts: Annotated[tuple[AlertAddress, ...], Meta(max_length=16)] = ()
    heartbeat_url: HeartbeatUrl | None = None
    pending_work: bool = True

    def __repr__(self) -> str:
        others = f"down_after={self.down_after}, bans={self.bans}"
        return f"NotifySettings(mail_server={self.mail_server and '***'!r}, {others})"


class BackupSettings(Section, frozen=True):
    """`backup`: the backups that each node makes by itself."""

    keep: Annotated[int, Meta(ge=0, le=3650)] = 14
    dir: Annotated[str, Meta(min_length=1, description="the name of a directory")] | None = None


class LoggingSettings(Section, frozen=True):
    """`logging`: how much is logged, and as text or JSON lines."""

    level: Literal["DEBUG", "INFO", "WARNING", "ERROR"] = "INFO"
    format: Literal["text", "json"] = "text"


class Settings(raft_keys.Settings, frozen=True):
    """Everything in config.yaml; `Settings()` is the shipped file."""

    program: ClassVar[str] = PROGRAM
    path_keys: ClassVar[tuple[str, ...]] = (
        *raft_keys.Settings.path_keys,
        "backup.dir",
        "checks.ca",
        "web.logo",
        "security.users_file",
    )

    cluster: ClusterSettings = ClusterSettings()
    database: DatabaseSettings = DatabaseSettings()
    rewards: RewardSettings = RewardSettings()
    payouts: PayoutSettings = PayoutSettings()
    checks: CheckSettings = CheckSettings()
    security: SecuritySettings = SecuritySettings()
    web: WebSettings = WebSettings()
    limits: LimitSettings = LimitSettings()
    logging: LoggingSettings = LoggingSettings()
    notify: NotifySettings = NotifySettings()
    backup: BackupSettings = BackupSettings()

    @property
    def backup_dir(self) -> Path:
        """The directory that has a subdirectory with each node's automatic backups."""
        return Path(self.backup.dir or Path(self.storage.data_dir, "backups"))


def in_file_order(tree: dict[str, Any]) -> dict[str, Any]:
    """Return a tree of settings with its sections in the order of config.yaml."""
    return {section: tree[section] for section in SECTIONS if section in tree}


def redact_uri(uri: str) -> str:
    """The URI without user, password and options, on one line; text that is no URI comes back as it is."""
    scheme, separator, rest = uri.partition("://")
    _, at, address = rest.rpartition("@")  # a raw @ or / makes a URI invalid, yet it must not leak
    address = re.split("[?&]", address, maxsplit=1)[0]
    if separator and not at and not re.match(rf"{_HOST}(,{_HOST})*(/|\Z)", address):
        address = "***"  # not host:port, so perhaps user:password
    shown = f"{scheme}://{'***@' if at else ''}{address}" if separator else uri
    return "".join(char if char.isprintable() else ascii(char)[1:-1] for char in shown)

# super node configuration. One file serves the whole cluster; each node finds its own entry by its id.
# Every value below is also the default.
# docs/reference/configuration.md has each key's type, limits and details.
# A duration or size may have a unit: 500ms, 90s, 1h30m, 30d, 16MiB.
# An environment variable overrides any key, which keeps passwords out of this file:
# SUPER_NODE_DATABASE__URI=mongodb://… (two underscores between levels).
# The cluster shares `payouts`, `web`, `notify`, `backup.keep` and `database.enabled`: an edit counts once a majority of the
# nodes has restarted with it. `super-node settings` shows and changes the values in force.

# The cluster's name and members.
cluster:
  # The cluster's name. A node rejects peers with a different name. Set it before the first start, and never
  # change it afterwards.
  name: super-node
  # The address to listen on. `null` uses the node's `host`. Containers and machines behind NAT need `0.0.0.0`
  # (all IPv4 addresses of the machine) or `"::"` (IPv6 as well).
  listen: null
  # `setup` and `join` set this to `true`. The node then renews its certificates with `ca.key`, admits invited
  # machines, and keeps track of the other members. As the leader, it promotes learners to an odd number of voters.
  managed: false
  # The founding members, each with a unique `id` from 1, and the `host` at which peers and clients reach it.
  # `raft_port` is for other nodes, `client_port` for Redis clients, and `http_port` for the pages.
  nodes:
    - {id: 1, host: 127.0.0.1, raft_port: 7101, client_port: 7201, http_port: 7301}
    - {id: 2, host: 127.0.0.1, raft_port: 7102, client_port: 7202, http_port: 7302}
    - {id: 3, host: 127.0.0.1, raft_port: 7103, client_port: 7203, http_port: 7303}

# Timing of the Raft consensus. These values are the floor: each node extends them for the round trips that it
# measures, and `status` shows the result.
raft:
  # The election timeout in milliseconds, as `[shortest, longest]`. A node starts an election when it has received
  # nothing from a leader for a random time in this range. Use the same value on all nodes.
  election_timeout_ms: [300, 600]
  # Milliseconds between the leader's heartbeats. Must be less than half of the shortest election timeout.
  heartbeat_interval_ms: 60
  # Milliseconds between the pings with which each node checks that the other nodes are reachable.
  ping_interval_ms: 1000
  # `false`: a quorum confirms every read (ReadIndex). `true`: the leader relies on its recent heartbeats instead.
  # Lease reads are faster, but they are only safe if all clocks run at nearly the same rate.
  lease_reads: false
  # Seconds between comparisons of the nodes' digests (hashes of all replicated data). `0` disables the comparison.
  digest_interval_s: 60

# Each node's files on disk.
storage:
  # The data directory, relative to the node's working directory; `~/` is the home directory. Node N keeps its files
  # in the subdirectory `node-N`.
  data_dir: data
  # Whether the log is flushed to disk before a write is acknowledged. `false` loses data in a power failure; use
  # it only for experiments.
  fsync: true
  # The largest number of log entries between snapshots.
  snapshot_every_entries: 200000
  # The size of a log segment file in bytes, from 65536 to 1073741824. Compaction deletes whole segments.
  segment_bytes: 16777216

# The MongoDB database to which the leader copies the ledger and its history.
database:
  # `false` runs the cluster without MongoDB. Setting it to `true` later writes everything that the ledger has.
  enabled: true
  # The MongoDB connection string. All nodes must use the same server. If the URI contains a password, make the
  # configuration file unreadable to other users, or set `SUPER_NODE_DATABASE__URI` instead.
  uri: mongodb://127.0.0.1:27017
  # The name of the database. Each cluster needs its own database.
  name: super_node
  # Days until MongoDB deletes a closed interval from the collections `intervals` and `summary`.
  intervals_ttl_days: 30
  # Which turns get a document in `intervals`. `all`: every turn. `exceptions`: only missed and excused turns,
  # which suits large fleets. Totals, daily totals and interval summaries are written in both cases.
  outcomes: all

# The reward policy. The leader writes its own values into each interval, so only the leader's configuration
# counts. A change takes effect after the leader has restarted.
rewards:
  # The length of an interval in milliseconds. A follower has this long to report in its turn. Each turn becomes a
  # document in MongoDB, so short intervals produce many documents.
  interval_ms: 60000
  # Points added to the balance for an answered turn.
  reward: 10
  # Points deducted from the balance for a missed turn.
  penalty: 5
  # A follower is banned after this many consecutive missed turns. It is warned at half of this number, and again
  # one miss before the ban.
  ban_threshold: 60
  # The minimum length of a ban in seconds. After this cooldown, a service with a health check returns when a probe
  # passes, and a self-reporting follower when it joins again.
  ban_cooldown_s: 600
  # A follower is banned after this many reports out of turn. A report in its turn resets the count to 0.
  max_spam: 10
  # The version that a follower must send with `FOLLOWER JOIN`. To accept several, use a list: `["1.0", "1.1"]`.
  follower_version: "1.0"
  # If more than this percentage of an interval's turns is missed, the misses are excused and cost no points. This
  # applies only to intervals with at least 10 turns. `100` disables the rule. An excuse does not erase downtime.
  excuse_above_percent: 30
  # Each follower has one turn in this many intervals; the replies to `JOIN` and `REPORT` name its next turn. `1`
  # gives it a turn in every interval. An interval holds up to 10,000 turns, so raise this value for larger fleets.
  turn_every: 1
  # Seconds of maintenance that a follower may announce with `FOLLOWER AWAY` in each budget period. `0` allows none.
  away_budget_s: 28800
  # The budget period for maintenance: a calendar `month` or `year`, in UTC.
  away_budget_per: month
  # The minimum notice for a maintenance window, in seconds.
  away_notice_s: 0

# The pay periods, the pay plan and the payer's details. The keys from `currency` to `cap` are the plan. A changed key of
# the plan applies from the running period.
payouts:
  # The length of a pay period: a calendar `month`, an ISO `week` from Monday, or a `day`. `monthly`, `weekly` and
  # `daily` mean the same.
  period: month
  # The time zone in which periods begin at midnight, such as `Europe/Berlin`.
  timezone: UTC
  # The currency in which owners are paid: an ISO 4217 code such as `EUR`, or a token's symbol such as `USDm`. A pay
  # plan needs a currency, and a `pool`, a `rate` or `budgets`.
  currency: null
  # The decimals of the currency's smallest unit, such as `18`. `null` uses those of the ISO 4217 code. Any other
  # currency needs this key.
  decimals: null
  # The amount for each period, shared in proportion to base × factor. With a `rate`, it is the most that a period
  # may cost. `payout --pool` overrides it.
  pool: null
  # The amount for one unit of weight and a whole period, at factor 1. With `basis: points`, the amount for one point.
  rate: null
  # A service's base: `time` is its weight × the time enrolled, and `points` is its points of the period.
  basis: time
  # The factor, from 0 to 1, that a service earns from each uptime in percent on: `{90%: 0.5, 99.5%: 1}`. Below the
  # lowest step it earns nothing, so `{90%: 1}` is a threshold. With `null`, the factor is the uptime: 0.97 at 97%.
  steps: null
  # The smallest amount that is paid to an owner. A smaller balance is carried to the next payout. `payout --owed`
  # ignores the minimum.
  minimum: "0"
  # A service is flagged and earns nothing if less than this percentage of its enrolled time was measured as up or
  # down. Maintenance and excused downtime count as measured.
  min_measured_percent: 50
  # A budget of its own for the services of a group, with a `pool`, a `rate` or both, and optionally `steps`:
  # `{gold: {pool: 3000}, relays: {rate: 25}}`. The `pool` and `rate` above then pay all other services.
  budgets: null
  # The most that one owner earns in a period. The excess stays with you.
  cap: null
  # Whether a second user must approve each payout before it is exported or marked as paid. On the command line,
  # that requires `security.users_file`.
  approval: false
  # For SEPA files: the holder of the account that pays.
  payer_name: null
  # For SEPA files: the IBAN of the account that pays.
  payer_iban: null
  # For SEPA files: the BIC of the payer's bank. Set it if the bank requires it.
  payer_bic: null
  # For SEPA files: the payer's organisation id. Set it if the bank requires it, as Spanish banks do.
  payer_id: null
  # For SEPA files: the street of the payer's postal address. A transfer from or to a bank outside the EEA requires the
  # address.
  payer_street: null
  # For SEPA files: the building number of the payer's address.
  payer_building: null
  # For SEPA files: the postcode of the payer's address.
  payer_postcode: null
  # For SEPA files: the town of the payer's address. An address requires a town and a country.
  payer_town: null
  # For SEPA files: the country of the payer's address, as an ISO 3166 code such as `DE`.
  payer_country: null
  # For SEPA and PayPal files: whether future payouts get ids that no other cluster has. Clusters that pay from one
  # account require it. `null` means true, except in a cluster that had pay periods before 0.12.0.
  own_ids: null
  # For PayPal files: whether amounts have a decimal comma, which PayPal requires from senders in some countries.
  paypal_decimal_comma: false
  # For Safe files: the contract address of an ERC-20 token that is worth one unit of `currency`, or `native` for
  # the chain's own coin. Nothing is converted.
  token: null

# How a node runs the health checks set with `FOLLOWER CHECK`. Each node uses its own configuration.
checks:
  # The addresses that health checks may connect to. `public` means all addresses that are routed on the internet.
  # Add your own networks or single addresses, and quote IPv6: `[public, 10.0.0.0/8, 127.0.0.1, "fd12::/64"]`.
  networks: [public]
  # The maximum number of concurrent probes. Further probes wait. If a probe cannot start in time, this node reports
  # no result for it.
  at_once: 1000
  # A PEM file with CA certificates that HTTPS checks trust in addition to the system's. Read at startup.
  ca: null
  # Up to 8 URLs (http, https or tcp) by which this node verifies its own network when a service does not respond.
  # Choose reliable hosts outside the node's and the fleet's networks.
  reference: []

# TLS and authentication. A node that listens on any address other than loopback requires `tls`, `client_tls` and
# `users_file`, or else `insecure: true`.
security:
  # `true` allows addresses other than loopback without TLS and authentication. Use it only on a network that you
  # trust completely.
  insecure: false
  # Mutual TLS between the nodes. Files are PEM or DER, and `{id}` in a file name is replaced with the node's id.
  tls:
    # The node's certificate, such as `certs/node-{id}.pem`. A node reloads a changed file within a minute.
    cert: null
    # The certificate's private key, such as `certs/node-{id}.key`.
    key: null
    # The CA that signed all certificates, such as `certs/ca.pem`. During a CA rotation the file may hold two CAs.
    ca: null
    # `true` accepts peers and clients with or without TLS, so that a running cluster can be switched to TLS. TLS
    # gives no protection until this is `false` again.
    migrating: false
  # `true` requires TLS on the client and HTTP ports too. The node presents the same certificate there.
  client_tls: false
  # A file of users and their permissions, in Redis ACL format; `# ` starts a comment. If it is set, clients must
  # authenticate. A node reloads the file on SIGHUP and on `ACL LOAD`.
  users_file: null
  # The credentials of the `super-node` commands: `status`, `cli`, `backup`, `replace`, `follower` and the others.
  login:
    # The user's name in `users_file`.
    user: null
    # The user's password. Prefer `SUPER_NODE_SECURITY__LOGIN__SECRET` to writing it into the file. `null` logs in
    # with a client certificate.
    secret: null

# The pages on the HTTP port.
web:
  # The address at which people open the pages, such as `https://fleet.example.org` or `https://example.org/fleet`.
  url: null
  # `true` serves the status page `/public` and `/api/v1/public` without a login. They show each service's name, group,
  # health, uptime and outages, and no URL, owner or balance.
  public: false
  # The network's name on the pages and in mails. `null` uses `cluster.name`.
  title: null
  # How owners reach the operator, such as an email address. The pages and mails show it, also without a login.
  contact: null
  # A PNG, JPEG, WebP or SVG file of up to 1 MiB, which the pages show beside the title.
  logo: null
  # The sites that may show `/public` in a frame, such as `[https://example.org]`. `["*"]` allows every site.
  embed: []

# Per-node limits for clients. A client that exceeds a limit receives an error.
limits:
  # The maximum number of concurrent client connections.
  max_clients: 10000
  # The maximum size of a request in bytes.
  max_request_bytes: 1048576
  # The maximum number of commands in flight. Further commands are rejected with `BUSY`.
  max_pending_requests: 20000

# The log messages that a node writes to standard error.
logging:
  # The lowest level that is logged: `DEBUG`, `INFO`, `WARNING` or `ERROR`.
  level: INFO
  # `text` writes human-readable lines. `json` writes one JSON object per line, for log collectors.
  format: text

# Notifications for owners, and alerts for operators.
notify:
  # `true`: the nodes send the messages themselves. `false`: only a separate `super-node notify` sends them.
  embedded: false
  # Up to 16 email addresses or Apprise URLs that receive alerts, in addition to the invited operators.
  alerts: []
  # A URL that is requested every minute, but only while the cluster measures and can send mail. An outside service
  # can alert you when the requests stop.
  heartbeat_url: null
  # The mail server, as an Apprise URL such as `mailtos://user:password@example.org?smtp=mail.example.org`. Prefer
  # `SUPER_NODE_NOTIFY__MAIL_SERVER` to writing a password into the file.
  mail_server: null
  # After this many consecutive missed turns, the owner is notified that the service is down.
  down_after: 2
  # Whether an owner is also notified of warnings and bans during a reported outage. `true`: of every warning and
  # ban. `false`: of neither. `null`: at most of the first ban and its end.
  bans: null
  # Whether operators and treasurers are mailed their pending work, such as a period to pay.
  pending_work: true

# The backups that each node makes by itself.
backup:
  # The number of daily backups that each node keeps. `0` disables automatic backups.
  keep: 0
  # The directory for this node's backups. `null` uses `backups` in `storage.data_dir`.
  dir: null

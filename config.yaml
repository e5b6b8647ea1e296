# super node: one file for the whole cluster; node N finds itself by its id.
# Every value below is also the default.
# Any key can be overridden from the environment, so that secrets stay out of this file:
# SUPER_NODE_DATABASE__URI=mongodb://… (double underscore between levels).

# Who belongs to the cluster.
cluster:
  # Name of the cluster; peers of another name are refused. Change it before the first start, never after.
  name: super-node
  # The address that a node listens on, where it is not its host: 0.0.0.0 for all IPv4 addresses of the machine,
  # as containers and machines behind NAT need it; "::" for IPv6 too.
  listen: null
  # The founding members. id: a number of its own, from 1; host: the address at which the others and the
  # clients reach the node; raft_port: between nodes; client_port: Redis protocol; http_port: status and
  # health for monitors (/status, /health/live, /health/ready).
  nodes:
    - {id: 1, host: 127.0.0.1, raft_port: 7101, client_port: 7201, http_port: 7301}
    - {id: 2, host: 127.0.0.1, raft_port: 7102, client_port: 7202, http_port: 7302}
    - {id: 3, host: 127.0.0.1, raft_port: 7103, client_port: 7203, http_port: 7303}

# Timing of the consensus.
raft:
  # A node that hears nothing from a leader for a random time from this range (milliseconds) starts an
  # election. Raise both on slow or far networks: about ten times the round trip at the least.
  election_timeout_ms: [300, 600]
  # How often (milliseconds) a leader says that it is there; less than half of the shortest election timeout.
  heartbeat_interval_ms: 60
  # How often (milliseconds) each node asks each other one whether it is alive.
  ping_interval_ms: 1000
  # false: every read is confirmed by a quorum (ReadIndex). true: a leader trusts its recent heartbeats, which
  # makes reads faster but relies on clocks that run at nearly the same rate.
  lease_reads: false
  # How often (seconds) the nodes compare a hash of all their data. One that differs from the majority, through
  # bad memory for instance, ends by itself. Raise this if making the hash takes longer than a hundredth of it.
  # 0: never.
  digest_interval_s: 60

# The files of a node.
storage:
  # Directory (relative to where the node is started; ~/ is the home directory); node N keeps its files in
  # data/node-N. A node that finds none there, but has some beside this file, says so and does not start.
  data_dir: data
  # Whether the log is forced to disk before anything is acknowledged. false loses data in a power cut: only
  # for experiments.
  fsync: true
  # After so many log entries (one holds all commands that came within a few milliseconds) a node takes a
  # snapshot of its state. The log is then dropped up to the snapshot before, so that it holds at most about
  # twice as many entries. RAFT SNAPSHOT takes one at once.
  snapshot_every_entries: 200000
  # Size (bytes) of a file of the log, from 65536 to 1073741824. The log is dropped in whole files.
  segment_bytes: 16777216

# The MongoDB in which rewards and intervals can be read.
database:
  # Where MongoDB answers. All nodes need the same one. With a password in it, let nobody else read this file,
  # or give it as SUPER_NODE_DATABASE__URI instead.
  uri: mongodb://127.0.0.1:27017
  # Name of the database; two clusters need two names.
  name: super_node
  # Days after which a closed interval disappears from MongoDB.
  intervals_ttl_days: 30
  # all: each turn becomes a document; exceptions: only missed and excused ones, for large fleets. Sums, days and
  # the summary of each interval are there in any case.
  outcomes: all

# The rules for followers. The leader writes them into each interval: what stands in the file of the node that
# leads counts, from its next start on.
rewards:
  # Length of an interval (milliseconds): how long a follower has to answer its turn. Each turn becomes a document
  # in MongoDB, so short intervals make many.
  interval_ms: 60000
  # Added to the balance for an answered turn.
  reward: 10
  # Taken off the balance for a missed turn.
  penalty: 5
  # So many turns missed in a row bring a ban; at half of them and at one before it the follower is warned.
  ban_threshold: 60
  # How long a ban lasts (seconds).
  ban_cooldown_s: 600
  # So many answers out of turn bring a ban; an answered turn sets their number back to 0.
  max_spam: 10
  # The version that a follower must have to be admitted. Several: ["1.0", "1.1"].
  follower_version: "1.0"
  # If more than this share (per cent) of an interval's turns is missed, of at least 10, it was nobody's fault:
  # nobody is punished. 100: never.
  excuse_above_percent: 30
  # Each follower has a turn once in so many intervals; JOIN and REPORT tell it which. 1: in each. More for very
  # many followers: an interval can have 10,000 turns.
  turn_every: 1
  # So much maintenance (seconds) a follower may announce with FOLLOWER AWAY, in each month or year. 0: none.
  away_budget_s: 28800
  # month or year, by the calendar in UTC.
  away_budget_per: month
  # So long ahead (seconds) it has to be announced.
  away_notice_s: 0

# How a node tests the services that FOLLOWER CHECK names. Each node goes by its own file.
checks:
  # The addresses that it may dial; a name counts as the address that it leads to. public: all that the internet
  # routes. Add your own networks or single addresses, those of IPv6 in quotes: [public, 10.0.0.0/8, "fd12::/64"].
  # Loopback, link-local and the clouds' metadata addresses have to be listed themselves, such as 127.0.0.1:
  # 0.0.0.0/0 does not include them.
  networks: [public]
  # Tests under way at the same time. Others wait; those that find no time count as not tested by this node.
  at_once: 1000
  # A PEM file with CAs that https trusts besides those of the system. A node reads it when it starts.
  ca: null

# Who may talk to the nodes. Nothing is needed as long as they listen on this machine alone. Any other address wants
# tls, client_tls and users_file, or insecure: true. `super-node init` makes all that for a new cluster;
# for one that exists, `super-node certs init` is the first step, and says the next.
security:
  # true: allow addresses other than loopback without protection – only on a network that you trust wholly.
  insecure: false
  # Mutual TLS between the nodes. Each file is PEM, and {id} in its name stands for the node's id.
  tls:
    # The node's certificate, such as certs/node-{id}.pem; a node takes a changed file within a minute.
    cert: null
    # Its key, such as certs/node-{id}.key.
    key: null
    # The CA that signed all certificates, such as certs/ca.pem. Two may stand in it, to change from one to the other.
    ca: null
    # true: nodes and clients may come with or without TLS, while a running cluster is switched over. Until it is
    # false again, this protects from nobody: beyond this machine it wants insecure: true as well.
    migrating: false
  # true: clients and browsers must use TLS as well; the nodes show them the same certificate.
  client_tls: false
  # File with the users and their rights, as Redis writes them, and with comments behind "# "; clients must then
  # log in. A node reads it again on SIGHUP and ACL LOAD.
  users_file: null
  # The user as whom the commands of super-node log in: status, cli, backup, replace, follower and so on.
  login:
    # Its name in users_file.
    user: null
    # Its secret, better as SUPER_NODE_SECURITY__LOGIN__SECRET=… than here. null: its certificate logs it in, the
    # files client-NAME.pem and client-NAME.key beside tls.ca (`super-node certs client NAME` makes them).
    secret: null

# What clients may take up on one node; at the bound they get a clear refusal.
limits:
  # Client connections at the same time.
  max_clients: 10000
  # The largest request (bytes).
  max_request_bytes: 1048576
  # Commands taken in and not yet answered; more are refused with BUSY.
  max_pending_requests: 20000

# What a node writes to its standard error.
logging:
  # DEBUG, INFO, WARNING or ERROR.
  level: INFO
  # text: lines for people; json: one JSON object a line, for log collectors.
  format: text

# Descriptions that the code does not contain. `make reference` turns them into docs/reference/, and
# tests/test_reference.py compares the fields, types and error codes with a running cluster.
#
# `fields` maps a field's path to "(type) description". A type in backticks is a literal value.
# `like` names a schema of web/openapi.json, or an entry of `shared`. A field without a description takes it from
# there. A field without a value also takes its type and its nested fields from there.
#
# `reply` is `map`, `lines`, or the shape of the reply, in which `...` repeats the items before it. Each name in a
# shape is described in `fields`.
#
# `sent by` chooses a command's page, and has no default. `users` (commands.md): a person or a user's script has a reason
# to send the command. `program` (internal-commands.md): the command is a step of the CLI, the pages, the notifier or a node.

shared:
  status:
    fields:
      node_id: (integer) This node's id
      cluster_name: (string) The value of `cluster.name`
      cluster_id: (string) The cluster's random id; empty until the first leader has assigned it
      run_id: (string) 40 hexadecimal digits that change whenever the process starts
      version: (string) The release that this node runs
      state: >-
        (`new`, `starting`, `running`, `stopping`, `stopped` or `failed`) The state of this node's life cycle. `failed` means that
        it has stopped by itself
      role: (`leader`, `follower`, `candidate`, `pre-candidate`, `learner` or `removed`) This node's Raft role
      term: (integer) The current Raft term
      leader_id: (integer or null) The leader's id, if this node knows a leader in its term
      voted_for: (integer or null) The node that this node voted for in this term, if any
      has_quorum: >-
        (boolean) On the leader, whether a majority has responded within the last election timeout. True on other
        nodes, except on a node that does not run, and on a former leader that still waits for its disk
      commit_index: (integer) The index of the last log entry known to be committed
      applied_index: (integer) The index of the last log entry that this node has applied
      last_log_index: (integer) The index of the last entry in this node's log
      first_log_index: (integer) The index of the oldest entry that is still in the log
      snapshot_index: (integer) The index of the last entry in the newest snapshot; 0 without a snapshot
      snapshotting: (boolean) Whether a snapshot is being written
      refusal: (string) Why the other nodes permanently reject this node, and the fix; normally empty
      advice: (string) What slows down a node with a `machine`, and the fix; normally empty
      last_digest_index: (integer) The last log index at which a majority had the same digest as this node; 0 if none
      disputed: (boolean) Whether this node serves no reads or writes, because another voter's state differs and no majority agrees with its own
      obstacle: >-
        (string) What keeps this node from serving calls; normally empty. `disk_full`: its disk is full, or on the leader, that
        of a majority. `disk_stalled`: it waits for its disk. `blocked`: a command or a callback has run for a second. `hung`: for
        30 seconds. `leader_silent`: it has lost contact with its leader. `behind`: it is catching up.
        `busy`: a large state, a large result or slow commands have held back its calls for seconds
      rules: (integer) The rules version in force, which determines how log entries are applied
      newest_rules: (integer) The highest rules version that this node's release supports
      members: (array) The addresses of all members, including this node
      members[].id: (integer) The node's id
      members[].host: (string) The address at which peers and clients reach the node
      members[].raft_port: (integer) The port for traffic between nodes
      members[].client_port: (integer) The port for the Redis protocol
      members[].http_port: (integer) The port for HTTP
      voters: (array) The ids of the voting members, in ascending order
      learners: (array) The ids of the members that do not vote
      missing_founders: (array) Until a new cluster is founded, the ids of the founding nodes that this node cannot reach
      outdated: (array) The ids of the members that this node rejects, because their release is too old
      waiting: (array) With `cluster.managed`, the id of the learner that gets its vote when the next machine joins
      sites: (object) The site names by node id, including those of former members
      sites.ID: (string) A node's site name
      silent: (array) The ids of the peers that do not answer this node's pings
      match: (object) The replication progress of each peer, by id; empty unless this node is the leader
      match.ID: (integer) The index of the last log entry that the peer is known to have
      database_lag: (integer) The number of ledger rows that are not yet known to be in MongoDB
      database_state: >-
        (`ok`, `away`, `refused`, `foreign`, `newer` or `disabled`) The state of this node's writes to MongoDB. `ok`: working, or
        this node is not the writer. `away`: MongoDB is unreachable. `refused`: MongoDB rejects the writes. `foreign`:
        the database belongs to another cluster, or is ahead of this one. `newer`: a later release has changed the
        document format. `disabled`: `database.enabled` is false
      unmeasured: >-
        (string) Why [services cannot be measured](../guides/notifications.md#services-that-cannot-be-measured), with the
        affected and the probed services, as in `forbidden=2/300,overloaded=40/300`; normally empty
      log_time_ms: (integer) The log time of the last applied entry, in milliseconds since the epoch
      log_time_held: (boolean) Whether log time continues from the last entry, because no majority of the clocks agrees with this node's clock
      clocks_ahead_s: (object) The clocks of this node and of the peers that answer its pings, by id
      clocks_ahead_s.ID: (integer) How many seconds the clock is ahead of log time; negative if it is behind
      excused_intervals: (integer) How many consecutive intervals too many followers have missed; normally 0
      restored_at_ms: (integer) When this cluster was restored, in epoch milliseconds, or 0
      pending_requests: (integer) Client commands in flight
      keys: (integer) The number of keys in the key-value store
      keys_with_expiry: (integer) The number of keys that have an expiry
      expired_keys: (integer) Keys that expired in the log entries that this process has applied
      figures: (object) This node's statistics, updated every second
      figures.version: &version (string) The node's release; empty until the first measurement
      figures.compiled: &compiled (boolean) Whether the node runs the compiled build
      figures.commands_s: &commands_s (number) Client commands per second
      figures.latency_p99_ms: &latency (number or null) The 99th percentile of recent reads and writes, if any
      figures.fsync_p99_ms: &fsync (number or null) The 99th percentile of recent log flushes, if any
      figures.clients: &clients (integer) Open client connections
      figures.disk_free_bytes: &disk_free (integer) Free space on the file system of the data directory
      figures.applied_index: &applied (integer) The applied index at the time of the measurement
      figures.certificate_expires: &expires (integer) When the node's certificate expires, in Unix seconds; 0 without TLS
      figures.users_digest: &users (string) A hash of the node's users file; empty without a users file
      figures.newest_rules: &newest_known (integer) The newest rules version that the node knows
      figures.database_state: &own_database (string) The node's `database_state`
      figures.backup_at: &backup_at (integer) The time of the node's newest automatic backup, in Unix seconds; 0 if there is none
      figures.problem_starts: &starts (array) When each open problem began. Internal
      figures.problems: &own_problems (array) The problems that only this node can find. Internal; use `/api/v1/problems`
      priority: (integer) This node's `priority` in `cluster.nodes`
      timing: (object) The [timeouts in force](../operating/sites.md#timeouts) on this node
      timing.round_trip_ms: (integer) The round trip to the farthest member, for which the timeouts are extended
      timing.election_timeout_ms: (array) The shortest and the longest election timeout
      timing.heartbeat_interval_ms: &heartbeat (integer) The interval between heartbeats that is in force when this node leads
      timing.request_deadline_ms: &deadline (integer) How long a read waits before it fails with `CLUSTERDOWN`. A forwarded write waits twice as long
      heard: (object) The statistics that each peer sent with its last ping reply
      heard.ID: (object) The statistics of the peer with this id
      heard.ID.seconds_ago: (number) The age of the reply
      heard.ID.round_trip_ms: (number) The round-trip time of the ping
      heard.ID.version: *version
      heard.ID.compiled: *compiled
      heard.ID.commands_s: *commands_s
      heard.ID.latency_p99_ms: *latency
      heard.ID.fsync_p99_ms: *fsync
      heard.ID.clients: *clients
      heard.ID.disk_free_bytes: *disk_free
      heard.ID.applied_index: *applied
      heard.ID.certificate_expires: *expires
      heard.ID.users_digest: *users
      heard.ID.newest_rules: *newest_known
      heard.ID.database_state: *own_database
      heard.ID.backup_at: *backup_at
      heard.ID.problem_starts: *starts
      heard.ID.problems: *own_problems
      uptime_s: (integer) Seconds since the process started
      ready: (boolean) Whether `/health/ready` returns 200
  payout:
    fields: &payout
      name: (string) The payout's name
      begun_at: (integer or null) When the payout began; null if that was not recorded
      complete_at: (integer or null) When the payout finished claiming; null until then
      paid_at: (integer or null) When the payout was marked as paid; null until then
      undone_at: (integer or null) When an undo finished; null until then
      members: (integer) 1 if the cluster's own nodes take part, otherwise 0
      min: (integer) The smallest balance that the payout claims
      followers: (integer or null) The number of followers claimed for; null if that was not recorded
      points: (integer or null) The total points claimed; null if that was not recorded
      applied_index: (integer or null) The index of the log entry that last changed the payout
      done: (integer) The number of followers processed so far
      total: (integer) The number of followers to process
      run: (string) The `run` argument of the `REWARD START` that began the payout; otherwise empty
      undone: (integer or null) The number of followers that an undo has processed; null if no undo has begun
      period: (string) The period that it pays; empty if it pays what is owed. Only a payout of money has this field and those below
      plan: (string) The frozen pay plan, as JSON
      sha256: (string) The SHA-256 of the payout's record file; empty until the payout is complete, and after a restore from its list
      pages: (integer) The number of pages of the recorded result
      totals: (string or null) JSON with `currency` and the amounts `budget`, `carried_in`, `back_pay`, `total`, `carried` and `remainder`
      rules: (integer) The rules version under which the payout began; absent before version 10

# The attributes of NodeStatus that differ from `shared.status`.
NodeStatus:
  ready: >-
    Whether a call through this node can succeed now: the node is running, is a member, and has a leader with a majority. It has
    no `refusal` and no `obstacle`, and is not `disputed`
  started_monotonic_s: The value of `time.monotonic()` when the process started
  state: >-
    `new` before `start()` and after a `start()` that has raised, `starting`, `running`, `stopping` until `stop()` has released
    everything, `stopped`, or `failed` once the node has stopped by itself
  role: "`leader`, `follower`, `candidate`, `pre-candidate`, `learner` or `removed`"
  members: All members, including this node. Each has `id`, `host`, `raft_port`, `client_port` and `http_port`. A port that is not configured is 0
  match: Pairs of a peer's id and the index of the last log entry that it has; empty unless this node is the leader
  clocks_ahead_s: Pairs of a node's id and the seconds by which its clock is ahead of log time
  timing: The timeouts in force, with the attributes of `timing` in [/status](http-api.md#get-status)
  figures: This node's statistics, with the attributes of `figures` in [/status](http-api.md#get-status)
  heard: The last ping reply of each peer, with the attributes `peer`, `round_trip_ms`, `heard_monotonic_s` and `figures`

# What commands of the program print with `--json`.
outputs:
  payout:
    notes: >-
      `--json` prints one object. With `--period` or `--owed`, it has the fields from `period` on, in which amounts are decimal strings,
      and `--csv` and `--xlsx` have one row for each owner.
    fields:
      payout: (string) The payout's name
      claims: (array) The `follower` and `points` of each claim
      state: (`new`, `continued`, `complete`, `paid`, `undone` or `dry run`) Only a `new` list has certainly not been paid
      since: (string or null) When the payout entered that state
      note: (string) The state as a sentence
      claimed_before: (integer) How many of the claims an earlier run has made
      changes: (array) [What differs from the previous payout](../guides/payouts.md#review-a-payout), largest effect first. Each has `service` (null for a balance, an account, the plan or the reward policy), `owners`, `text` and `amount`
      cancelled: (array) The changes that were undone or made no difference, with the same fields
      outages: (array) The shared outages that nobody has excused. Each has `services`, `owners`, `text`, and a negative `amount`, which it has cost them
      concerns: (array) The `code`, `owners` and `text` of [all that the payer must know](../guides/payouts.md#review-a-payout)
      period: (string or null) The period's name; null with `--owed`. `from`, `until` and `timezone` describe it
      serial: (integer) The Unix time at which the payout began, by which `restore` orders lists; 0 in a dry run
      plan: (object) The pay plan that was applied
      currency: (string) The currency
      total: (string) The sum to pay. total + `carried` + remainder = `budget` + `carried_in` − withheld debts
      remainder: (string) The part of the pool that nobody gets
      owners: (array) The `owner`, `account`, `amount` and other fields of each [payment](mongodb.md#payments)
      services: (array) Each of the [lines](mongodb.md#payments), with its `uptime_percent`
      corrections: (array) Each row of [back pay](mongodb.md#payments). `back_pay` is their sum
      sha256: (string or null) The hash of the record file; null in a dry run
      warnings: (array) The texts of the concerns about the plan, changed accounts and paying twice
      needs_approval: (boolean) Whether another user must approve the payout before its export
      approval: >-
        (object or null) While it needs approval: the `users` who have approved it before, the user who is `excluded` from the next
        approval or null, and `has_unknown_maker`, which is true if a restore has lost the maker, so that two users must approve
      payments: (array) The payments with their ids and states, as in [`money payments`](#money-payments)
      books: >-
        (object or null) For [`restore`](../operating/restore.md#what-a-list-changes): all nonzero `balances` at this moment, each with
        `owner`, `owed` and `currency`, and `as_of`, the time of the books' latest transaction; null in a dry run
      payment_files: (object) The `files` that were written, the owners `left_out`, and `warnings`; only with such an option
      statements: (object) The `directory`, the number of `statements`, the files `record` and `anonymous`, and `warnings`; only with `--statements`
  plan show:
    notes: "`--json` prints one object."
    fields:
      period: (string) The period's name
      plan: (object or null) The period's plan; null if the period has none
      approval: (boolean) Whether payouts require a second user now
      set: (object or null) The plan's first period `from`, and `at`, `user` and `source` of its [change](mongodb.md#plans)
      next_change: (string or null) The period with which another plan begins
      warnings: (array) A warning if the nodes' config.yaml files have different plans
  invite-node:
    notes: "`--json` prints one object."
    fields:
      token: (string) The argument of `join`
      line: (string) The whole command for the new machine
      valid_s: (integer) Seconds until the token expires
      replaces: (integer or null) The id of the node that the new machine replaces
  settings show:
    notes: "`--json` prints `warnings` and the array `settings`, with one object for each key."
    fields:
      key: (string) The key, such as `web.title`
      value: (any) The value in force. Of a secret URL, only the scheme is shown
      source: (string) `default`, `config.yaml`, `settings set`, `plan set`, or `export` for the details of the latest SEPA file
      user: (string or null) Who set the value
      at: (string or null) When the value was set
  money balances:
    notes: >-
      `--json` prints `year` and the array `owners`, with one object for each owner and currency. Amounts are decimal
      strings. With `--year`, `credited`, `owed`, `pending` and `paid` are the changes in that year.
    fields:
      owner: &payee (string) The owner's id, or `service:` and the id of a follower that has no owner
      name: (string) The owner's name
      currency: (string) The currency
      credited: (string) Earnings, back pay, adjustments and moves. credited = owed + pending + paid
      owed: (string) What the next payout includes; negative after a larger deduction
      pending: (string) The payments that are due or exported
      paid: (string) The payments that are paid
      opening: (string) owed + pending at the beginning of the year; zero without `--year`
      closing: (string) owed + pending at the end of the year, or now
  money payments:
    notes: "`--json` prints the array `payments`."
    fields:
      id: (string) The payment's id, which is its end-to-end id in a SEPA file
      payout: (string) The payout's name
      owner: (string) The owner's id
      account: (string) The account. While the payment is due, it is the owner's current account
      amount: (string) The amount, as a decimal
      currency: (string) The currency
      state: (`due`, `exported`, `paid`, `returned` or `cancelled`) The payment's [state](../guides/books.md#payment-states)
      at: (string) When the payment entered that state
      user: (string) Who has set that state
      reason: (string) The reason for that state
      overpaid: (array) When the bank has debited the payment again. The ledger omits an empty array
      file: (string or null) The latest payment file that has the payment
  money account:
    notes: "`--json` prints one object."
    fields:
      owner: (string) The owner's id
      name: (string) The owner's name
      account: (string) The account, as it is stored
      holder: (string) The account's holder; empty if that is the owner
      before: (string) The former account
  money reconcile:
    notes: |-
      | Case | Result |
      | --- | --- |
      | Several messages report a payment's debit on the same day | They are one booking. Two such entries in one statement are two bookings |
      | Two messages of one kind have different references for that day | The amount is listed until you read a camt.053 of that day, or a statement with both |
      | Two camt.053 have different references for that day | They are one booking. The second is listed only when you first read it |
      | A batch lacks the payments that the bank rejected | It is listed. Read the pain.002, and then the statement again |
      | The bank rejects a duplicate upload, a file that a reissue has replaced, or one of several files with the same message id | It changes nothing, and is listed until the payments are debited or returned |
      | The bank rejects a debited payment | It stays paid, and is in every review until the money is back |
      | A statement of the recipient's account has the payment's arrival | It counts as other income |
      | A transfer comes back as a duplicate | It counts once both debits are known |
      | Only a booking's text has the payment's id | It is listed |
      | You have confirmed or returned the payment by hand | The booking does not count again. If it is in another year, `redated` entries move the payment there. A contradiction is listed |
      | You have deducted a second debit by hand | The debit is listed until you reverse the deduction |
      | An overpayment comes back without its id | `money return` returns one overpayment for each new reason, and only then the payment |
      | A UTF-8 file has bytes of another encoding, or begins with a blank line | It is read. Such a byte is shown as the replacement character, U+FFFD |
      | A booking has no status, or a proprietary status | It is listed with the `outcome` `unknown`, and is not stored |
      | A booking has a time | It counts on the day that the bank has written. A time in UTC counts on its day in `payouts.timezone` |
      | A zip archive has an unreadable file | Nothing is recorded. PDF files are skipped |

      The next payout's review repeats overpayments, and the listed bookings that name a payment or a file.

      `--json` prints one object. The exit code is 0 even if reports are not matched.
    fields:
      kind: (string) The ISO 20022 message; for an archive, all kinds with commas between them
      changes: (array) The `id`, `payout`, `owner`, `amount`, `currency`, `state`, `action`, `reason` and entry's `kind` of each change
      unmatched: >-
        (array) The bank's reports that are in no balance, each with `why` and `difference`: how much more than the books
        the bank may have paid, or empty
      warnings: (array) A text for each debit of a payment that was already paid, returned or cancelled
      known: (integer) How many payments already had the reported state, and how many reports are settled
      ignored: (integer) How many reports are about pending transfers or other income
      dry_run: (boolean) Whether `--dry-run` was given
  rewards:
    notes: >-
      `--json` prints an object with `since`, `until` (the close of the last interval in MongoDB, or null) and
      `followers`. Each follower has the fields below. `--xlsx` has the same columns, except `points`. So has `--csv`
      with `--all-columns`; without that option it ends with `closing`. With `--period`, the object also has `period`,
      `timezone` and `state`, and each follower has only `follower`, `owners`, its average `weight`, the four times, the two
      percentages and `points`.
    like: Period
    fields:
      follower: (string) The follower's id
      turns:
      answered:
      missed:
      excused:
      banned_s: (integer) Seconds in the cooldowns of bans. The wait for a `JOIN` or a passing probe afterwards is not included
      uptime_percent:
      opening:
      earned:
      penalties:
      adjusted:
      claimed:
      closing:
      up_s:
      down_s:
      maintenance_s:
      unmeasured_s:
      unmeasured_percent:
      uptime_basis:
      points:
  fleet apply:
    notes: "`--json` prints an object with these fields, even if the file has errors."
    fields:
      applied: (boolean) False after `--dry-run`, and if the file has errors
      changes: (array) The changes in the order of their commands
      changes[].kind: (`follower` or `owner`) What changes
      changes[].action: (`add`, `change`, `enroll`, `retire` or `remove_check`) `enroll` reverses a retirement. `remove_check` frees a retired follower's check for a new one
      changes[].id: (string) The follower's or owner's id
      changes[].name: (string) Its name after the change
      changes[].row: (integer or null) Its row in the file
      changes[].fields: (object) The `old` and `new` for each field that changes. Secrets are replaced by `(not shown)`. Several checks add fields such as `checks` (their number), `check 2 url` and `former check 3`
      effects: (array) Who gains and loses. Each table has `period` (empty for the balances), [`basis`](../guides/corrections.md#read-the-preview), `currency`, the totals `before` and `after`, and `owners` with `owner`, `name`, `before` and `after`
      not_undoable: (array) A sentence for each effect that [an undo](../guides/corrections.md#undo-a-sheet) could not take back
      unchanged: (integer) The number of followers in the file that do not change
      missing: (array) The `id` and `name` of each enrolled follower that the file lacks
      variables: (array) The names of the environment variables that the file uses
      errors: (array) The `row`, `column` and `message` of each error. The row and the column can be null
      warnings: (array) The same for each warning
  fleet undo:
    notes: "`--json` prints an object with these fields. With `--list`, it has `sheets`, newest first, each with the first four fields."
    fields:
      sheet: (integer) The sheet's number, which is `act` in the audit trail
      at: (integer) When the sheet was applied, in milliseconds since the epoch
      user: (string) Who applied it
      summary: (string) What it changed
      applied: (boolean) False after `--dry-run`, and if the sheet was already undone
      complete: (boolean) False if a change of the sheet stays. `warnings` names it
      restored: (array) A sentence for each value that the undo restores
      effects: (array) Who gains and loses, as for `fleet apply`
      warnings: (array) A sentence for each warning
  fleet list:
    notes: "`--json` prints an object with `followers`. Each follower has these fields."
    fields:
      id: (string) The follower's id
      name: (string) Its display name, or else its id
      owner: (string or null) The owner's name
      owner_id: (string or null) The owner's id
      group: (string or null) Its group
      url: (string or null) The first check's URL without credentials; null for a self-reporting follower
      urls: (array) The URLs of all its checks
      weight: (integer) The factor for its rewards and penalties
      state: (`active`, `banned` or `left`) Its state
      retired: (boolean) Whether it is retired
      removed: (boolean) Whether an admin has removed it with `FOLLOWER LEAVE`
      health: (`up`, `down`, `maintenance` or `unknown`) Its health
      health_since: (integer or null) When this health began, in milliseconds since the epoch
      why: (string or null) The reason for a health other than `up`
      uptime_percent: (number or null) Its uptime since enrollment
  audit:
    notes: "`--json` prints an object with `entries`, oldest first. Each entry has these fields, but a single change has no `act` and `act_kind`. Times are milliseconds since the epoch."
    like: AuditEntry
    fields: {serial: null, at: null, user: null, action: null, follower: null, owner: null, old: null, new: null, act: null, act_kind: null}

# The routes outside web/openapi.json.
routes:
  /: The dashboard of the fleet. An owner's login is redirected to that owner's page.
  /services: The [list of services](../guides/dashboard.md#the-list-of-services).
  /cluster: The cluster's problems, members, load and recent events.
  /f/{id}: The page of one service.
  /o/{owner}: >-
    The [page of one owner](../guides/owners.md#the-owners-page), by their id or name.
    That owner's login needs only `FLEET LIST`.
  /o/{owner}/{payout}: The owner's statement of a period's payout, for the same users. With `?download`, it is a file.
  /public: The [public status page](../guides/dashboard.md#the-public-status-page). Returns 404 unless `web.public` is true.
  /public/feed.atom: The announcements and planned maintenance, as an Atom feed. Requires `web.public`.
  /public/badge/{id}.svg: A picture of one service's name and health. Requires `web.public`.
  /static/{file}: The scripts and styles of the pages.
  /health/live: The liveness probe. Returns 200 while the process works.
  /health/ready: >-
    The readiness probe. Returns 200 if the node is a member, knows a leader and has applied its log; the leader must
    also have a quorum. Otherwise, or while the node waits for its disk, returns 503 with the reason as text.
  /status: The node's state as [JSON](#get-status).
  /metrics: "[Metrics](metrics.md) in the Prometheus format."
  /api/v1/openapi.json: The OpenAPI 3.1 description of the routes below.

# What configuration.md adds to a key's comment in config.yaml, which has at most two lines.
configuration:
  cluster.nodes: >-
    `http_port` also serves the HTTP API, `/status`, `/metrics`, `/health/live` and `/health/ready`. Add `priority: 1`
    to prefer a node as the leader. The highest priority wins, and the default is 0. Each node reads only its own
    priority. Among nodes of equal priority, the node nearest to a majority leads. For a
    [class of your own](../guides/state-machine.md), leave out `client_port` and `http_port` on all nodes.
  raft.digest_interval_s: >-
    A node exits if its digest differs from the majority's, for example because of faulty memory. Raise this value if
    computing a digest takes more than 1% of the interval.
  storage.data_dir: >-
    With a relative path, a node without data starts only in the folder of the configuration file, so that a start
    in the wrong folder does not create a new cluster.
  storage.snapshot_every_entries: >-
    One entry holds all commands that arrived within a few milliseconds. A node takes a snapshot sooner if the entries
    are large, or would take long to replay. After a snapshot, the log is compacted up to the previous snapshot. `RAFT
    SNAPSHOT` takes a snapshot immediately.
  payouts.token: >-
    `native` requires the chain's coin as the currency, such as `ETH`. To pay USD on a chain whose coin is a dollar,
    name the coin: `native:xDAI`.
  checks.networks: >-
    A host name is allowed if the address that it resolves to is allowed. Loopback, link-local and cloud metadata
    addresses must be listed explicitly: `0.0.0.0/0` does not include them.
  checks.reference: >-
    If any reference accepts a connection, the service's failure counts, even if the whole fleet is silent. If no
    reference accepts a connection, this node abstains. `checks.networks` does not apply to the references.
  security: >-
    A node that listens only on loopback requires none of them. `super-node setup` and `super-node init` set up TLS and
    users for a new cluster. For an existing cluster, start with `super-node certs init`, which prints the next step.
  security.tls.migrating: >-
    In the meantime, addresses other than loopback therefore also require `insecure: true`.
  security.login.secret: >-
    The certificate's files are `client-NAME.pem` and `client-NAME.key`, in the directory of `tls.ca`. `super-node certs
    client NAME` creates these files.
  web.url: >-
    Login links, notifications and access files use it, and the nodes accept its host name in requests. With `null`,
    links use a node's `host` and `http_port`. Any other address than a node's own means a
    [proxy](../operating/tls.md#use-your-own-proxy), so every HTTP client then needs a login link or a password.
  notify.mail_server: >-
    This server sends the email to owners and staff. A `(mail server)` row in the address file of `super-node notify`
    takes precedence.
  notify.bans: >-
    With `null`, the owner of a probed service under `basis: time` is not notified of that ban either.
  notify.pending_work: >-
    A reminder follows after 3, 7, 14, 28 and 56 days. A download or a confirmation is no longer requested once two
    payouts in a row have gone without it for 28 days. If the staff have no email addresses, `alerts` receives the list.

# Text for the groups of commands: before the project's own commands, and after each table of Redis commands.
groups:
  FOLLOWER: >-
    A follower is a machine or service that the cluster scores once per turn. The argument `name` is its id, which
    never changes. An id has 1 to 64 characters from `A-Z a-z 0-9 _ . : -`, and cannot be `.` or `..`. Ids that begin with
    `node-` are reserved for the cluster's own nodes, and `JOIN`, `REPORT`, `LEAVE`, `RETIRE`, `CHECK` and `SET` reject
    them. Weights, amounts and the numbers of check options may be typed as `+120` or `1,000`, and durations as `90s`,
    `1h30m` or `14d`. A reason is one line of up to 256 bytes of
    UTF-8. [Concepts](../concepts.md) explains turns, outcomes and bans, and the [measurement reference](measurement.md) how
    time is counted.
  FLEET: >-
    These commands act on many followers. [`super-node fleet`](cli.md#fleet) runs them for you; see
    [Keep the fleet in a file](../guides/fleet.md). The ids of corrections and windows have 1 to 128 printable ASCII
    characters. Times and durations are written as for `FOLLOWER AWAY`. The commands that return JSON are not allowed in
    `MULTI` or `ONCE`.
  OWNER: >-
    An owner is paid for a set of followers. Their id has 1 to 58 characters from `A-Z a-z 0-9 _ . -`. Owners are never
    deleted, and their number is [limited](limits.md#the-fleet). See [Owners](../guides/owners.md).
  LOGIN: >-
    These commands manage [logins to the pages](../guides/logins.md), and also work without a users file. The commands
    that grant or revoke access also require the permission for `ACL SETUSER`.
  REQUEST: A request is an owner's dispute of an outage, or an owner's proposal of a new account or URL.
  SETTINGS: >-
    [`super-node settings`](cli.md#settings) shows and changes the [shared settings](../operating/configure.md#shared-settings).
  REWARD: >-
    For every follower, balance = earned − penalties − claimed + adjusted. Claim ids, adjustment ids and payout names
    have 1 to 128 printable ASCII characters. [`super-node payout`](cli.md#payout) runs the payout commands for you;
    see [Pay points](../guides/rewards.md#pay-points).
  PERIOD: >-
    A pay period is a month, week or day, named as in `2026-12`, `2026-W52` or `2026-12-24`.
    [`super-node payout --period`](cli.md#payout) runs these commands for you; see the
    [payouts guide](../guides/payouts.md). Amounts of money are decimal strings. The commands that return JSON are not
    allowed in `MULTI` or `ONCE`.
  PLAN: >-
    The ledger keeps the pay plan of each period. [`super-node plan`](cli.md#plan) runs these commands for you; see
    [Change the plan](../guides/plans.md#change-the-plan).
  MONEY: >-
    These commands read and change [the books](../guides/books.md). [`super-node money`](cli.md#money) and
    [`super-node payout`](cli.md#payout) run them for you. A large payout is booked in several log entries, and until
    then the commands that depend on the books return `BUSY`. The commands that return JSON, and `MONEY BANK`,
    `MONEY PREPARE` and `MONEY EXPORT`, are not allowed in `MULTI` or `ONCE`.
  INTERVAL: An interval is one round of scoring. Intervals are numbered from 1.
  NOTICE: >-
    [`super-node notify`](cli.md#notify) uses these commands to read events from the ledger and to record what it has
    sent. You need them only to write a notifier of your own.
  RAFT: >-
    The leader makes one membership change at a time, and replies once the change is committed. `RAFT ADD` and
    `RAFT PROMOTE` are idempotent. See [membership](../operating/membership.md) for the procedures.
  redis: >-
    These commands behave as they do in Redis, apart from the differences noted below each table. All values are
    strings, and there is one database.
  string: "`SET … IFEQ`, `DELEX … IFEQ` and `DELEX … IFNE` are the value conditions of Redis 8.4."
  generic: >-
    The leader's clock decides when a key expires, and the decision goes through the log. `COPY` has
    [a limit](limits.md#commands).
  transactions: A transaction is one log entry, so it is applied completely or not at all, even if nodes fail.
  scripting: >-
    Nodes do not run Lua. They recognize the scripts of common lock and rate-limit libraries by their SHA-1, and run
    native equivalents. See [Redis libraries](../redis.md).
  pubsub: >-
    A message published on any node reaches the subscribers on all nodes, at most once. Messages do not go through the
    log. The replies of `PUBLISH` and `PUBSUB` count only the subscribers of the node that you ask. The
    [publish and subscribe guide](../redis.md#publish-and-subscribe) describes delivery.
  connection: >-
    Nodes do not track keys for client-side caching. `CLIENT TRACKING` accepts only node-redis 6.4 or later and redis-py
    8.2 or later, and invalidates every key that they read.
  server: >-
    `INFO`, `SLOWLOG` and `LATENCY` describe the node that you ask. `ACL SETUSER` and `ACL DELUSER` change the users of
    the whole cluster, and are not allowed in `MULTI` or `ONCE`. See [users and permissions](../operating/users.md).
  cluster: To a Redis Cluster client, the cluster is one shard, and the leader holds all slots.

commands:
  FOLLOWER CHECK:
    sent by: users
    notes: >-
      From the next interval on, every voting node probes the service once per turn, and the majority decides the
      outcome. The command replaces any previous check, and readmits a follower that has left or is retired. It does not
      lift a ban. After `FOLLOWER CHECK name OFF`, the follower must send reports, and has a day for the first.
      A check that would be misread is refused, and so is an IP address that `checks.networks` does not allow.
      [Check a service](../guides/health-checks.md) lists the types and the options that each type takes.
    arguments:
      url: >-
        A URL with the scheme `http`, `https`, `ws`, `wss`, `grpc`, `grpcs`, `tcp`, `tls`, `starttls`, `dns` or `icmp`, in up
        to 1,024 bytes of UTF-8. A fragment is dropped. `user:password@` is a secret, and is sent as Basic authentication.
        `{secret:text}` makes [any other part a secret](../guides/health-checks.md#keep-keys-and-passwords-secret).
      STATUS codes: The HTTP statuses that pass, from 200 to 599, as in `401` or `200-299,401`. The default is `200-299`.
      TEXT text: Case-sensitive text of 1 to 256 bytes that the first MiB of the response must contain. Write `AND` before a further `TEXT`.
      WITHIN ms: The longest response time of the service, without lookup and network distance, from 1 to 30,000.
      CERT days: The number of days for which the certificate and its intermediates must remain valid, from 1 to 3,650.
      METHOD method: >-
        `GET`, `HEAD`, `POST`, `PUT`, `PATCH`, `DELETE` or `OPTIONS`. The default is `POST` with `BODY`, and `GET`
        without.
      BODY text: The request body, in UTF-8. The body and the headers together may have 4,096 bytes.
      HEADER name value: A request header. Up to 8 headers with different names. The value is a secret.
      JSON path op value: >-
        The value at this JSONPath must satisfy the comparison. `op` is `==`, `!=`, `<`, `<=`, `>` or `>=`. The path and
        the value may have 256 bytes each.
      FRESH path n: >-
        The number at this JSONPath may be at most `n` below the median of the checks with the same `PEERS`, which
        it requires.
      REDIRECTS n: >-
        The number of redirects to follow to any host, from 0 to 10. Without this option and `STATUS`, a probe follows up to
        10 within the URL's host. `REDIRECTS 0` without `STATUS` is stored as `STATUS 200-299`.
      SEND text: Up to 4,096 bytes of UTF-8 to send after connecting. On a WebSocket, each `SEND` is one text message.
      PEERS name: The name of the checks that `FRESH` compares. Case is ignored.
      AGE path duration: The timestamp at this JSONPath may be at most this old, from 1 second to 366 days.
      CONNECT address: An IP address or host, with an optional port, to connect to in place of the URL's host.
      PIN sha256: The SHA-256 digest of the only certificate or public key to accept, in hexadecimal or base64.
      INSECURE: Accepts any certificate.
      AND url-and-options: A further check, up to 8 in all. The service is up if all checks pass.
    reply: OK
    errors:
      NOFOLLOWER: "`OFF` was given for an unknown follower."
      ERR: The URL or an option is invalid or would be misread, an option is repeated or contradicts another, or the [limit for checks](limits.md#the-fleet) is reached.
  FOLLOWER JOIN:
    sent by: users
    notes: >-
      The command is idempotent, so an active follower can repeat it to learn its next turn. It also readmits a follower
      that has left, or a self-reporting follower whose ban has passed its cooldown. A banned service with a health check
      returns only when a probe passes.
    arguments:
      version: Must be one of the versions in `rewards.follower_version`.
      address: Where the follower can be found, in up to 255 bytes. The cluster only records it.
    reply: OK interval wait_ms
    reply note: This is one status line, such as `OK 17 54000`.
    fields: &next_turn
      interval: (integer) The interval of the follower's next turn
      wait_ms: (integer) Milliseconds until that interval opens; 0 if it is open and awaits the report
    errors:
      BANNED: The follower is banned. The message gives the seconds to wait.
      RETIRED: An admin has retired the follower. Or an admin has removed it with `LEAVE`, and this user is no admin.
      VERSION: The cluster does not accept this version.
      ERR: An argument is invalid, or the ledger is [full](limits.md#the-fleet).
  FOLLOWER REPORT:
    sent by: users
    notes: >-
      An acknowledged report counts even if nodes fail afterwards, unless a health check or a maintenance window decides
      the turn. Repeating an acknowledged report changes nothing. A user with all keys (`~*`), such as an operator, cannot
      report. The exception is `default`, which stands for the clients without a login.
    arguments:
      interval: The interval of the turn, from the previous reply to `JOIN` or `REPORT`.
      data: Up to 1,024 bytes, which are stored with the turn in MongoDB. May be empty.
    reply: OK interval wait_ms
    reply note: This is one status line, as for `FOLLOWER JOIN`.
    fields: *next_turn
    errors:
      NOTURN: >-
        The interval is closed, is not open yet, or has no turn for this follower. The report counts towards
        `rewards.max_spam`, unless it is merely early or late for the follower's own turn.
      BANNED: The follower is banned, or has not been readmitted since the ban's cooldown ended.
      NOFOLLOWER: The follower is unknown, has left or is retired.
      ERR: An argument is invalid.
  FOLLOWER LEAVE:
    sent by: users
    notes: >-
      The follower gets no more turns but stays enrolled, so its time counts as downtime until it is readmitted or
      retired. Leaving does not lift a ban or reset the count of consecutive misses. A banned follower is no longer
      probed, and its state becomes `left` after the cooldown. Outside a maintenance window, the downtime of a service
      with a health check begins at its last turn.
      If the user is an admin, which here means a user who may run `FOLLOWER RETIRE`, only an admin can readmit the
      follower: with `JOIN`, `PARDON`, `CHECK` or `SET … ENROLL`. That requires a users file.
    reply: OK
    errors: &follower_errors
      NOFOLLOWER: &unknown The follower is unknown.
      ERR: An argument is invalid.
  FOLLOWER RETIRE:
    sent by: users
    notes: >-
      The follower's state becomes `left`, any ban ends, and `FOLLOWER JOIN` is rejected with `RETIRED`. The follower
      keeps its history and its health check. The command is idempotent. `FOLLOWER PARDON` or `FOLLOWER CHECK` with a URL
      enrolls the follower again.
    reply: OK
    errors: *follower_errors
  FOLLOWER SET:
    sent by: users
    notes: >-
      The command changes only what is given, and either all of it or nothing. It is idempotent. An empty value clears
      the name, the group or the owner. The ledger does not require unique names.
    arguments:
      ENROLL: >-
        Adds an unknown follower, or readmits a follower that has left or is retired. Without it the follower's state does
        not change.
      NAME text: The display name, in any script, of up to 256 bytes of UTF-8.
      GROUP text: The group, of up to 256 bytes of UTF-8.
      OWNER owner: >-
        The id of an existing owner. A change is a transfer: the time and the points up to this log entry are recorded
        for the former owner. The first owner also gets the time before. A transfer removes the address of
        `FOLLOWER NOTIFY`, the push token and the service's own user. Transfers are [limited](limits.md#the-fleet).
      WEIGHT n: As in `FOLLOWER WEIGHT`.
      KEEPSECRETS: >-
        The new check keeps all secrets of the most similar current check. It must not give any itself,
        must have the same scheme, host, port and `CONNECT`, and must not add `INSECURE` or another `PIN`. A URL with a
        secret part must stay the same. For a further check, write `AND KEEPSECRETS url`.
      CHECK url …: As in `FOLLOWER CHECK`, including `OFF`. It must be the last option.
    reply: OK
    errors:
      NOFOLLOWER: The follower is unknown, and `ENROLL` is not given.
      ERR: An argument is invalid, the owner is unknown, or a limit is reached.
  FOLLOWER AUDIT:
    sent by: users
    arguments:
      before: &audit_before Returns the entries before this serial number. The default, 0, begins with the newest entry.
    reply: page
    fields: &audit_page
      page: (string) JSON, as [`GET /api/v1/audit`](http-api.md#get-apiv1audit) returns it
    errors: *follower_errors
  FOLLOWER INFO:
    sent by: users
    reply: map
    reply note: >-
      The times from `up_s` on are totals over the follower's
      whole enrollment, in whole seconds. Percentages are text, such as `99.95`, because RESP2 has no decimal numbers.
    like: Follower
    fields:
      node: (string) The follower's id
      kind:
      address:
      state:
      balance:
      earned:
      penalties:
      claimed:
      adjusted:
      misses_in_row:
      spam:
      banned_until:
      ban_reason:
      pardon_reason:
      joined_at:
      updated_at:
      applied_index:
      misses_to_ban:
      turn:
      next_turn:
      outcomes: (array) The last 5 turns, as [REWARD HISTORY](#reward-history) returns them
      policy:
      check:
      weight:
      away:
      away_left_s:
      why:
      seen:
      last_miss:
      health:
      health_since:
      retired: (integer) 1 if the enrollment has ended, by `FOLLOWER RETIRE` or because the member was removed; otherwise 0
      up_s: (integer)
      down_s: (integer)
      maintenance_s: (integer)
      unmeasured_s: (integer)
      uptime_percent: (string or null)
      unmeasured_percent: (string or null)
      counted_until:
      outages: (array) The last 5 outages, newest first, including the current outage
      outages[].from:
      outages[].until:
      outages[].code:
      outages[].reason:
      name:
      group:
      owner:
      removed: (integer) 1 if an admin has removed the follower with `FOLLOWER LEAVE`; otherwise 0
      windows:
      former_owners:
      push:
    errors: *follower_errors
  FOLLOWER LIST:
    sent by: users
    arguments:
      cursor: 0 for the first page, then the cursor of the previous reply.
      COUNT n: The page size. The default is 100, and at most 10,000 names are returned.
      STATE …: Lists only followers in this state. A page can then be short although more pages follow.
    reply: "[cursor, [name, ...]]"
    fields:
      cursor: (string) The cursor of the next page; `0` after the last page
      name: (string) A follower's id. The ids are in the order in which the followers joined
    errors: &invalid
      ERR: An argument is invalid.
  FOLLOWER PUSH:
    sent by: program
    notes: >-
      [`fleet push`](../guides/self-reporting.md#push-from-cron) creates a token and sends this command. Omitted options keep
      their values. The command is idempotent.
    arguments:
      hash: The SHA-256 of a random token, in hexadecimal. It replaces the follower's token.
      period: How often the job runs, such as `300` or `5m`. At first `1m`.
      time: How late a push may be. By default a tenth of the period, and at least `1m`.
    reply: OK
    errors:
      NOFOLLOWER: *unknown
      ERR: An argument is invalid, the follower is retired or has no token of its own, or there are too many tokens.
  FOLLOWER WEIGHT:
    sent by: users
    arguments:
      n: >-
        The factor, from 1 to 10^18. A follower's weight is 1 until it is set. The points of a turn are
        [capped](limits.md#the-fleet).
    reply: OK
    errors:
      NOFOLLOWER: *unknown
      ERR: >-
        An argument is invalid.
  FOLLOWER AWAY:
    sent by: users
    notes: >-
      Every turn that overlaps the window is excused. A turn that is already open is excused only if its probes fail, or
      its push reports a failure, inside the window. The window counts against
      `rewards.away_budget_s`, with the time between two turns as its minimum. The command is idempotent if `from` is an
      absolute time.
    arguments:
      from: >-
        `now`, an offset such as `+120` (seconds) or `+2h`, a Unix time in seconds or milliseconds, or a date with a time zone such as
        `2027-01-31T02:00Z`. It must be between `rewards.away_notice_s` seconds and one year ahead.
      seconds: The length of the window, such as `3600` or `1h`.
    reply: OK
    errors:
      NOFOLLOWER: *unknown
      ERR: >-
        An argument is invalid, the window overlaps another window or exceeds the budget, or the follower already has
        [too many windows](limits.md#the-fleet).
  FOLLOWER BACK:
    sent by: users
    notes: >-
      Without `from`, the current window ends; a turn that is already excused stays excused. With `from`, the window
      that contains that time ends or is cancelled. The unused time returns to the budget.
    reply: OK
    errors:
      NOFOLLOWER: *unknown
      ERR: An argument is invalid, or the follower has no current or future window at that time.
  FOLLOWER PARDON:
    sent by: users
    notes: >-
      The follower becomes active again with no misses, unless its own `LEAVE` came during the ban. A pardon does not change the
      time that was counted.
    reply: OK
    errors:
      NOFOLLOWER: *unknown
      ERR: An argument is invalid, or the follower is not banned, removed or retired.
  FOLLOWER NOTIFY:
    sent by: users
    notes: "[`super-node notify`](cli.md#notify) sends the notifications."
    arguments:
      address: An email address or an Apprise URL of up to 1,024 ASCII characters. `OFF` removes the address.
      DAILY: Also sends a daily summary.
    reply: OK
    errors:
      NOFOLLOWER: *unknown
      ERR: An argument is invalid, or [too many followers](limits.md#notifications) already have an address.

  OWNER SET:
    sent by: users
    notes: >-
      The command is idempotent. [`super-node notify`](cli.md#notify) reports a changed account to the owner's current
      and earlier email addresses, and a changed address to the earlier one.
    arguments:
      NAME text: The name, in any script, of up to 256 bytes of UTF-8.
      EMAIL address: Where the owner is notified about followers that have no address from `FOLLOWER NOTIFY`.
      ACCOUNT account: >-
        An IBAN, an Ethereum address, the email address of a PayPal account, or `other:TEXT` for an account that is paid by hand.
        The node verifies the checksum of an IBAN,
        and the EIP-55 checksum of an Ethereum address in mixed case.
      HOLDER text: >-
        The name of the account's holder, if it differs from the owner's name; up to 256 bytes of UTF-8.
      STREET text: The street of the postal address, of up to 70 characters.
      BUILDING text: The building number, of up to 16 characters.
      POSTCODE text: The postcode, of up to 16 characters.
      TOWN text: The town, of up to 35 characters. An address requires a town and a country.
      COUNTRY code: The country's ISO 3166 code, such as `DE` or `GB`.
    reply: OK
    errors: *invalid
  OWNER UNSETTLED:
    sent by: program
    reply: unsettled
    fields:
      unsettled: >-
        (string) JSON with the enrolled `services`, the retired services whose last turn is open (`checking`), the open
        `disputes`, the `periods` that have yet to pay the owner, what is `owed` by currency, the `payouts` with an open
        payment, and `is_erased`
    errors:
      ERR: The owner is unknown.
  OWNER REMOVE:
    sent by: program
    notes: >-
      The Undo of a sheet or a form sends it for each owner whom that has added. A removed owner is not in `LOGIN LIST`, and
      gets no login links by mail. The mark has no effect while the owner has an enrolled service or an entry in the books.
    reply: OK
    errors:
      ERR: The owner is unknown.
  OWNER ERASE:
    sent by: users
    notes: >-
      See [Personal data](../operating/personal-data.md). A retry only adds an audit entry. Unlike the page, the command
      does not check for back pay that no payout has included yet.
    reply: kept
    fields:
      kept: (array) A sentence for each kind of data that stays
    errors:
      ERR: The owner is unknown, `OWNER UNSETTLED` lists something, or a payout is incomplete.
  OWNER LIST:
    sent by: users
    arguments:
      cursor: &json_cursor 0 for the first page, then the `cursor` of the previous reply, until that is null.
    reply: page
    fields:
      page: >-
        (string) JSON with `cursor` and `owners`. Each owner has `id`, `name`, `email`, `account`, `account_changed_at`,
        `holder`, `street`, `building`, `postcode`, `town` and `country`, and `edits` as in `FLEET LIST`. The edit
        `former_accounts` has the owner's last replaced accounts.
        An erased owner has `erased`, and an owner who counts as removed has `removed`
    errors: *invalid

  LOGIN ADD:
    sent by: program
    arguments:
      role: "`operator`, `treasurer`, `auditor`, `owner` or `other`. It is only a label, but operators get the mails about requests."
      email: The address for login links. Empty for an owner, whose address `OWNER SET` changes.
      rule: With rules, the command is refused if the user exists with another address.
    reply: OK
    errors: &login_errors
      ERR: An argument is invalid, or the user is revoked.
  LOGIN ROLE:
    sent by: program
    notes: The user keeps its address and passwords, and is logged out.
    arguments:
      role: "`operator`, `treasurer` or `auditor`."
      rule: The ACL rules of that role. They replace the user's permissions.
    reply: OK
    errors:
      ERR: An argument is invalid, or the user is unknown, revoked, an owner's, in the users file, or the last operator.
  LOGIN INVITE:
    sent by: users
    reply: mailed
    fields:
      mailed: (integer) 1, or 0 if the user is revoked, has no address, or was mailed a link that is still valid
    errors: *invalid
  LOGIN LINK:
    sent by: program
    arguments:
      hash: &link_hash The SHA-256 of the secret in the link `/login/USER/SECRET`, in hexadecimal.
      seconds: How long the link is valid, up to 604800.
    reply: OK
    errors: *login_errors
  LOGIN REVOKE:
    sent by: users
    notes: The user's passwords and address are removed. A user of the users file is only logged out, and loses its address.
    reply: OK
    errors: *invalid
  LOGIN RESTORE:
    sent by: users
    reply: OK
    errors: *invalid
  LOGIN PROPOSALS:
    sent by: users
    reply: proposals
    fields:
      proposals: >-
        (string) JSON with `proposals`: the invitations and roles that [wait for a second user](../guides/approval.md). Each has `serial`,
        `by`, `until`, `user`, `role`, `email`, `former_email`, `rules` and `changes_role`
  LOGIN DECIDE:
    sent by: users
    notes: A confirmation restores or creates the user, sets the address, and mails the invitation.
    arguments:
      serial: From `LOGIN PROPOSALS`.
    reply: decided
    fields:
      decided: (integer) 1; 0 if the proposal is no longer open
    errors:
      ERR: An argument is invalid, this user has made the proposal, or it now conflicts with another user.
  LOGIN LIST:
    sent by: users
    arguments:
      cursor: *json_cursor
    reply: page
    fields:
      page: >-
        (string) JSON with `cursor`, `mailing` (whether a notifier can send email), `approval` (whether payouts require it) and `logins`. Each login has `user`,
        `name`, `role`, `email`, `state` (`active`, `revoked`, or `none` for an owner without a user), `invited` and `logged_in_at`
    errors: *invalid

  REWARD BALANCE:
    sent by: users
    reply: balance
    fields:
      balance: (integer) The balance in points, which can be negative
    errors: *follower_errors
  REWARD HISTORY:
    sent by: users
    arguments:
      COUNT n: The number of turns. The default is 10, and the ledger keeps the last 32.
    reply: "[[interval, outcome, delta, balance, closed_at], ...]"
    like: Turn
    fields: {interval: null, outcome: null, delta: null, balance: null, closed_at: null}
    errors: *follower_errors
  REWARD TOP:
    sent by: users
    arguments:
      n: The number of followers. The default is 10, and at most 1,000 are returned.
    reply: "[name, balance, ...]"
    fields:
      name: (string) A follower's id. Equal balances are in the order in which the followers joined
      balance: (integer) The follower's balance
    errors: *invalid
  REWARD CLAIM:
    sent by: users
    notes: >-
      The command is idempotent for each follower and `claim-id`: a retry returns the first reply and deducts nothing.
      A rejected claim can be sent again with the same id once the balance covers it. A follower that is banned or has
      left can still claim. `REWARD UNPAID` lists an accepted claim until `REWARD SETTLE` marks it as paid. After a
      [transfer](../guides/owners.md#transfer-a-service), the former owner's points must be paid first, and an admin's
      claim of those points is listed for the former owner. A new claim is refused while the pay plan has `basis: time`.
    reply: balance
    fields:
      balance: (integer) The balance after the claim
    errors:
      OVERCLAIM: The amount exceeds the balance.
      NOFOLLOWER: *unknown
      ERR: >-
        The amount is not positive, or the id is invalid, was used for another amount or a former owner, or belongs to a
        payout. Or the follower has unpaid points of a former owner. The attempt costs nothing.
  REWARD UNPAID:
    sent by: users
    notes: >-
      An own claim is an accepted `REWARD CLAIM`. For the next page, pass the name and the id of the last claim, until the
      reply is empty.
    reply: "[[name, owner, id, amount, at], ...]"
    fields:
      name: (string) The follower's name
      owner: (string or null) The id of the owner whose points the claim has taken
      id: (string) The claim id
      amount: (integer) The points claimed
      at: (integer) When the claim was made
    errors: &own_claim_errors
      NOFOLLOWER: *unknown
      ERR: The claim is unknown, was rejected, belongs to a payout, or is [not tracked](../operating/upgrade.md#data-of-earlier-releases).
  REWARD SETTLE:
    sent by: users
    notes: The command is idempotent. It changes no balance, and the mark cannot be removed.
    reply: paid_at
    fields:
      paid_at: (integer) When the claim was first marked as paid
    errors: *own_claim_errors
  REWARD ADJUST:
    sent by: users
    notes: >-
      The command is idempotent for each follower and `adjust-id`. It adds a record and changes no past turn. The amount
      can be negative.
    reply: balance
    fields:
      balance: (integer) The balance after the adjustment
    errors:
      NOFOLLOWER: *unknown
      ERR: >-
        An argument is invalid, the id was used for another amount, or the sum of the follower's adjustments would
        exceed ±10¹⁵.
  REWARD START:
    sent by: program
    notes: The command claims nothing; `REWARD PAYOUT` does that. If the payout already exists, it stays unchanged. A new payout is rejected while a period with a pay plan has no payout.
    arguments:
      min: The smallest balance to claim, at least 1. Smaller balances are left for a later payout.
      all|outside: "`outside` leaves out the cluster's own nodes."
      run: Any text of up to 128 ASCII characters. If the reply has the same `run`, your call began the payout.
    reply: map
    fields: *payout
    errors: *invalid
  REWARD PAYOUT:
    sent by: program
    notes: >-
      Call the command repeatedly until `next` equals `total`. It is idempotent: a repeated batch returns the same claims
      and claims nothing twice. If the payout has not been started, it begins for all followers.
    arguments:
      from: &from 0 for the first batch, then `next` from the previous reply.
      min: The smallest balance to claim; the default is 1. Ignored if the payout has already begun.
    reply: &batch "[next, total, [[name, amount], ...]]"
    fields: &batch_fields
      next: (integer) The position after this batch
      total: (integer) The number of followers to process
      name: (string) The name of a follower that has a claim in this batch
      amount: (integer) The points of that claim
    errors:
      ERR: An argument is invalid, `from` skips a batch, the payout was undone, or it is new and a period with a pay plan has no payout.
  REWARD DUE:
    sent by: program
    notes: If the payout has already begun, its own `min` and its choice of followers apply.
    reply: *batch
    fields: *batch_fields
    errors:
      ERR: An argument is invalid, or the payout was undone.
  REWARD PAID:
    sent by: users
    notes: >-
      The command is idempotent. For a payout of money, it marks the exported payments as paid, or all due payments if no
      file was exported. A repeated command also marks the payments that were exported since.
    reply: OK
    errors:
      ERR: The payout is unknown, incomplete or undone, lacks a required approval, or has no recorded totals.
  REWARD SENT:
    sent by: users
    notes: >-
      As `REWARD PAID`, but the payments [count on the given day](../guides/books.md#the-date-of-a-payment). The command is
      idempotent.
    arguments:
      date: Noon of the day in `payouts.timezone`, in Unix milliseconds.
    reply: OK
    errors:
      ERR: >-
        As for `REWARD PAID`; or the payout pays points; or the day is in the future or before the payout's credits; or all
        its payments are paid with another date.
  REWARD UNDO:
    sent by: program
    notes: >-
      Call the command repeatedly until `next` equals `total`. It is idempotent. After the first call, the payout cannot
      be continued, and its name cannot be reused. For a payout of money, the books reverse its credits, and cancel its
      due and exported payments.
    arguments:
      from: *from
    reply: *batch
    fields: *batch_fields
    errors:
      ERR: >-
        The payout is unknown, has a paid payment or is marked as paid, or has no recorded totals. Or a later payout
        of a period exists, another payout of money is not complete, or `from` skips a batch.
  REWARD PAYOUTS:
    sent by: users
    reply: "[map, ...]"
    reply note: The array is empty if the named payout is unknown.
    fields: *payout
    errors: *invalid
  REWARD BEFORE:
    sent by: users
    reply: "[map, ...]"
    reply note: The array is empty if the named payout is the first, or is unknown.
    fields: *payout
    errors: *invalid

  PERIOD LIST:
    sent by: users
    reply: periods
    fields:
      periods: >-
        (string) JSON with `periods`. Each has `period`, `from`, `until`, `zone`, `length_ms` (of the whole month, week or
        day), `state` (`running`, `closing`, `closed` or `expired`), `corrected_at` and `payout` (its name, or null)
  PERIOD GAPS:
    sent by: program
    reply: gaps
    fields:
      gaps: (string) JSON with `gaps`, a list of at most 1,000 pairs of a beginning and an end
  PERIOD BEFORE:
    sent by: users
    reply: periods
    fields:
      periods: (string) JSON, as from `PERIOD LIST`
    errors:
      ERR: No such period has begun.
  PERIOD SHARES:
    sent by: users
    notes: The cluster's members are left out. The figures of a closed period change only through `FLEET EXCUSE`, `CORRECT` and `WITHDRAW`.
    arguments:
      cursor: *json_cursor
      OUTAGES: Adds `outages`, those that the ledger keeps, with `follower`, `owner`, `from`, `until`, `code` and `reason`. `interruptions` has the unmeasured spans that divide an outage, by follower, except for an owner's login.
      FULL: Adds `excused_ms` to a share that has excused time, and `group` to a share that has a group.
    reply: page
    fields:
      page: >-
        (string) JSON with `cursor`, `total` (followers) and `shares`. Each share has `follower`, `owner`, `weight_ms`, the
        four times, `points` and `payable_points`, as in [`lines`](mongodb.md#payments), with all corrections applied. `corrected`
        repeats each corrected share with `corrections`, and with `corrected_points` apart from `payable_points`
    errors: *invalid
  PERIOD START:
    sent by: program
    notes: >-
      `REWARD PAYOUT` then claims the period's points, `PERIOD RECORD` stores the amounts, and `PERIOD COMMIT` completes
      the payout. The command is rejected if the period has another payout, or if another payout of money is not complete.
    arguments:
      plan: >-
        The pay plan as JSON, up to 16 KiB. If the period has a plan, the payout gets that plan instead. Only a different
        `pool` in the same currency is then taken over, and the audit trail records it. The reply has the plan that applies.
      run: As for `REWARD START`.
    reply: map
    fields: *payout
    errors: *invalid
  PERIOD OVERRIDE:
    sent by: program
    notes: >-
      `payout` sends it if environment variables change more than the pool, or if `--pool` changes the pools of groups. The audit
      trail records both plans. While payouts require approval, only the amounts of pools may differ. `+period|start` includes it; add `-period|override` to deny it.
    arguments:
      plan: The pay plan as JSON, up to 16 KiB.
      run: As for `REWARD START`.
    reply: map
    fields: *payout
    errors: *invalid
  PERIOD RECORD:
    sent by: program
    notes: >-
      Each payment must name an existing owner and that owner's account. `earned` must not exceed the plan's `cap`, and
      `amount` must not exceed what the owner is owed. The payments must be sorted by owner.
    arguments:
      sha256: &sha256 The SHA-256 of the payout's record file, in lower-case hexadecimal digits.
      page: The page's number, from 0.
      json: An object with up to 500 each of `lines`, `back_pay` and `payments`, as in [MongoDB](mongodb.md#payments). `weight_ms` may have any size, and there is no `large_weight_ms`.
    reply: OK
    errors: *invalid
  PERIOD COMMIT:
    sent by: program
    notes: >-
      The totals must be the sums of the pages, in the plan's currency. The budget must not exceed the plan's pools, plus
      the back pay that earlier budgets cover. The books then credit each owner, and each amount becomes a due payment.
    arguments:
      sha256: *sha256
      pages: The number of pages. All of them must have been stored with this hash.
      totals: JSON, as in the reply.
    reply: map
    fields: *payout
    errors: *invalid

  PLAN SET:
    sent by: program
    notes: The command is idempotent. It is rejected if the plan would change for a period that has a payout.
    arguments:
      period: The name of a period that has begun or is planned.
      file: >-
        JSON with `unit` (`month`, `week` or `day`), `approval` (a boolean) and `plan`. `plan` is a string that contains
        the plan as JSON, as [`plan show --json`](cli.md#plan-show) prints it.
      changes: The field `changes` of `PLAN SHOW`. The command is rejected if any plan has changed since.
    reply: OK
    errors: *invalid
  PLAN SHOW:
    sent by: users
    reply: plan
    fields:
      plan: >-
        (string) JSON with `period`, `change` (as in [`plans`](mongodb.md#plans), or null), `next_period` (with which
        another plan begins, or null), `approval` (whether it is required now), `configured` (the latest `payouts` that a
        majority of the members has had), `differing` (the members whose config.yaml differs from that), `changes` (how
        often any plan was changed) and `coming` (the planned periods after the running one). `approval_source` is the source
        of `payouts.approval`. `is_unused` is true before the first plan or service, when a new calendar replaces the running period
    errors: *invalid

  SETTINGS SET:
    sent by: program
    notes: >-
      The command is idempotent. A key of `payouts` also requires the permission for `PLAN SET`, and any other key that for
      `ACL SETUSER`. `super-node settings set` prepares the arguments.
    arguments:
      setting: A [shared key](../operating/configure.md#shared-settings), such as `web.public`.
      json: The value as JSON. An amount is a string.
      file changes: Only for a key of the pay plan. The resulting plan, and the condition, as in `PLAN SET`.
    reply: OK
    errors: *invalid
  SETTINGS SHOW:
    sent by: users
    reply: settings
    fields: &shown_settings
      settings: >-
        (string) JSON with `settings` (each has `key`, `value`, `source`, `user` and `at`) and `differing` (each has a `member`, and the
        `keys` for which its config.yaml does not count). `calendar_pending` is true until the periods follow a new
        `payouts.period` or `payouts.timezone`. `PLAN SHOW` has the plan in force. `former_urls` has each former
        `web.url` that services still push to, as `url` and the number of `jobs`. `upgraded` is
        internal. `superseded` is present only while the cluster has that problem
  SETTINGS SECRETS:
    sent by: program
    reply: settings
    fields: *shown_settings

  NODE INVITE:
    sent by: program
    notes: >-
      `invite-node` sends this command. Whoever knows the secret receives the CA's key, and with it all permissions.
      The command is idempotent.
    arguments:
      hash: A SHA-256 hash of the token's secret and the cluster's id, in hex.
      seconds: How long the token is valid, up to a day.
      replaces: The id of the lost node that the machine replaces, or 0.
    reply: OK
    errors: *invalid
  NODE SITE:
    sent by: users
    notes: Pages, evidence and mails use the name, so owners see it. The command is idempotent.
    arguments:
      id: The id of a current or former node.
      name: 1 to 40 characters in any script, such as `"Zürich 2"`.
    reply: OK
    errors: *invalid
  NODE OVERRULE:
    sent by: users
    notes: >-
      It ends the problem [`superseded`](../operating/restore.md#outdated-books). If there is a restored
      cluster, stop it first: this cluster knows nothing of its payments. The command is idempotent.
    arguments:
      successor-id: The restored cluster's id, which `status` shows.
    reply: OK
    errors: *invalid
  NODE SITES:
    sent by: users
    reply: sites
    fields:
      sites: (string) JSON with `sites`, which maps node ids to names. A removed node keeps its entry

  MONEY BALANCES:
    sent by: users
    arguments:
      cursor: *json_cursor
      OWNER id: Only this owner's balances.
      OWED: Only the balances in which `owed` is not zero.
    reply: page
    fields:
      page: >-
        (string) JSON with `cursor`, `decimals` (by currency) and `balances`. Each balance has `owner`, `currency`,
        `credited`, `owed`, `pending` and `paid`
    errors: *invalid
  MONEY PAYMENTS:
    sent by: users
    arguments:
      cursor: *json_cursor
      OPEN: Only the payments that are due or exported.
      RETURNED: Only the payments that have come back.
      LATEST: Only the latest 1000 payments.
    reply: page
    fields:
      page: >-
        (string) JSON with `cursor` and `payments`. Each payment has the fields of
        [`money payments`](cli.md#money-payments), the `action` that has set its state, the number of its `exports`, and
        `recipient`. That is the array
        for `MONEY PREPARE`, or null if no new file may have the payment. After a return, `was_paid` is present if the
        payment had been paid, and `is_set_off` if it was held back to repay a debt
    errors: *invalid
  MONEY IDS:
    sent by: program
    reply: scheme
    fields:
      scheme: >-
        (string) JSON with the `seed` of the cluster's [own ids](../guides/payment-files.md#payment-ids), `is_own`, which is
        true if new payouts get such ids, and `set_at`, the time since which they do, or 0 if they always have
  MONEY REJECTIONS:
    sent by: program
    arguments:
      cursor: *json_cursor
    reply: page
    fields:
      page: (string) JSON as from `MONEY PAYMENTS`. A page may be empty although more follow
    errors: *invalid
  MONEY DOUBTS:
    sent by: program
    arguments:
      cursor: *json_cursor
      payout: A complete payout of money. By default, the reply is for the next payout.
    reply: page
    fields:
      page: >-
        (string) JSON as from `MONEY JOURNAL`, with at most one transaction. Each entry has an owner, and the
        [kind of doubt](../operating/restore.md#owners-to-check). An owner is left out after their first payment since the restore
    errors: *invalid
  MONEY ENTRIES:
    sent by: users
    arguments:
      cursor: *json_cursor
    reply: page
    fields:
      page: (string) JSON as from `MONEY JOURNAL`, with one entry in each transaction
    errors: *invalid
  MONEY FIND:
    sent by: users
    notes: >-
      Every command also accepts a [plain id](../operating/upgrade.md#data-of-earlier-releases), which does not depend on the
      cluster. For such an id, the reply has that id as `id`, and the
      id in the books as `booked_id`.
    arguments:
      payment: &payment_id A payment's id. Only its last 16 characters count, in either case.
    reply: page
    fields:
      page: >-
        (string) JSON as from `MONEY PAYMENTS`. Each payment also has `takes_bookings` (true),
        `may_be_repaid` (whether a balance from a restored list may contain its return) and
        `history`: the `action`, `date` and `booking` of each transaction that has settled it or reports on it
    errors:
      ERR: There are more than 500 ids.
  MONEY PAYOUT:
    sent by: users
    reply: payout
    fields:
      payout: >-
        (string) JSON with `states` (the number of payments in each), `fingerprint`, `lacks_approval`, `books_as_of`
        (the time of the books' latest transaction), and the
        [transactions](mongodb.md#journal) `opened`, `approved` and `exports`. The JSON is `null` if the books do not have
        the payout. `has_unrecorded_files` is present if the books have no record of its exports. `approval` has
        `is_required`, `is_complete`, the `users` who have approved, the user who is `excluded` from the next approval, and `tokens`.
        It also has `sole_author` if one user has made all changes that wait for approval,
        `reopened_by` with the users who have reopened a payment since the latest approval,
        and `has_unknown_maker` if a restore has lost who made the payout
    errors: *invalid
  MONEY PAGE:
    sent by: program
    arguments:
      CORRECTIONS: Adds `corrections` and `corrected_points` to a corrected line. Otherwise `payable_points` includes those points.
    reply: page
    fields:
      page: (string) The JSON that `PERIOD RECORD` has stored
    errors: *invalid
  MONEY JOURNAL:
    sent by: users
    arguments:
      cursor: *json_cursor
      last: The serial number of the last transaction to return.
    reply: page
    fields:
      page: >-
        (string) JSON with `cursor` and `transactions`, as in [`journal`](mongodb.md#journal). Each entry is an array of
        its fields' values
    errors: *invalid
  MONEY ADJUST:
    sent by: users
    notes: A deduction may exceed the balance. The next payouts then withhold the rest.
    arguments:
      amount: A decimal other than zero, such as `12.50` or `-3`.
      id: &entry_id 1 to 128 printable ASCII characters. `MONEY ADJUST` and `MONEY MOVE` share their ids among all owners.
    reply: owed
    fields:
      owed: (string) What the owner is owed now
    errors:
      ERR: >-
        An argument is invalid, the owner is unknown, or the id was used for another entry. A deduction is also rejected
        while a payout of money is not complete.
  MONEY MOVE:
    sent by: users
    arguments:
      from: An owner's id, or `service:` and the id of a follower that has no owner.
      to: An owner's id, or such a follower if it has had a balance.
      amount|ALL: A part of what `from` is owed. A negative amount moves a debt.
      id: *entry_id
    reply: amount
    fields:
      amount: (string) The amount that was moved
    errors:
      ERR: >-
        An argument is invalid, an owner is unknown, the amount exceeds the balance, the id was used for another entry, or
        a payout of money is not complete.
  MONEY CONFIRM:
    sent by: users
    notes: >-
      The command is idempotent. A payout is marked as paid once it has a paid payment, and none that is due or exported.
      For a paid payment, it [settles the listed reports](../guides/books.md#settle-a-listed-report) with a `confirm` transaction
      that has no entries. `MONEY RETURN` does the same for a returned payment.
    arguments:
      payment: *payment_id
    reply: OK
    errors:
      ERR: The payment is unknown, or is returned or cancelled and no reason is given.
  MONEY SENT:
    sent by: users
    notes: >-
      As `MONEY CONFIRM`, but the payment [counts on the given day](../guides/books.md#the-date-of-a-payment). The command
      is idempotent.
    arguments:
      payment: *payment_id
      date: Noon of the day in `payouts.timezone`, in Unix milliseconds.
    reply: OK
    errors:
      ERR: >-
        As for `MONEY CONFIRM`; or the day is in the future or before the payout's credits; or the payment is, or was, paid
        with another date.
  MONEY RETURN:
    sent by: users
    notes: The command is idempotent. If the payment is overpaid, each new reason first returns one overpayment.
    arguments:
      payment: *payment_id
    reply: OK
    errors:
      ERR: The payment is unknown or cancelled, or the reason is invalid.
  MONEY REOPEN:
    sent by: users
    notes: >-
      The payment is exported again, or due if no file has it. An open payment does not change. The payout loses its
      approval. Once none of its payments is paid, it is no longer marked as paid, and can be undone.
    arguments:
      payment: *payment_id
    reply: OK
    errors:
      ERR: The payment is unknown, was ever returned or cancelled, or the bank has debited it; or the reason is invalid.
  MONEY BANK:
    sent by: program
    notes: >-
      The command is idempotent. Reports with the same payment, `action`, `day` and `number` are one booking. A booking
      takes the place of a change by hand that has anticipated it.
    arguments:
      lines: >-
        A JSON array of objects with `action` (`debit`, `reject`, `return` or `unmatched`), `payout`, `payments` (their
        ids; none for `unmatched`), [`booking`](mongodb.md#journal), `reason` and `date` (noon of the booking's day in
        milliseconds; by default now). Name each payment only once. If the books lack the payout of an `unmatched`
        booking, `payout` is empty, and `currency` and `booking.amount` are required.
    reply: new
    fields:
      new: (integer) How many lines were not known
    errors:
      ERR: A line is invalid, a payment already has 50 changes, or a balance would fall while a payout is incomplete.
  MONEY RECONCILE:
    sent by: program
    notes: >-
      A node runs this command only when it replays its log. A client gets an error, and uses `MONEY BANK` instead.
      In an ACL rule, the name grants `MONEY BANK`.
    reply note: Only an error.
    errors:
      ERR: A client has sent the command.
  MONEY OWED:
    sent by: program
    notes: >-
      `PERIOD RECORD` then stores the payments, and `PERIOD COMMIT` completes the payout. The payout claims no points and
      credits nothing.
    arguments:
      plan: A pay plan as JSON. Only its `currency` and `decimals` count.
      run: As for `REWARD START`.
    reply: map
    fields: *payout
    errors:
      ERR: An argument is invalid, or another payout of money is not complete.
  MONEY APPROVE:
    sent by: program
    notes: >-
      The command is idempotent. The approval lapses if the account or the holder of a due payment changes. It does not cover
      what this user has changed since another user made or approved the payout; `lacks_approval` then stays true.
    arguments:
      fingerprint: From `MONEY PAYOUT`. It covers each payment's owner, amount and account.
    reply: OK
    errors:
      ERR: The payout is unknown or undone, this user has made it and no change waits for them, or the fingerprint has changed.
  MONEY TOKEN:
    sent by: program
    notes: The command is idempotent. Another user can then export a Safe file with this token.
    arguments:
      token: As in `payouts.token`.
    reply: OK
    errors:
      ERR: The payout is unknown or undone.
  MONEY PREPARE:
    sent by: program
    notes: The command is idempotent, and changes no payment. `MONEY EXPORT` completes the export.
    arguments:
      run: A new id for each export.
      page: The page's number, from 0.
      recipients: A JSON array of each payment's `recipient` from `MONEY PAYMENTS`, sorted by owner. Send the pages in order.
    reply: OK
    errors:
      ERR: An argument is invalid, the payout is unknown or undone, or a recipient has changed.
  MONEY EXPORT:
    sent by: program
    notes: The command is idempotent. The due payments among the run's recipients become exported.
    arguments:
      pages: How many pages the run has prepared.
      earlier: The number of `exports` in `MONEY PAYOUT`.
      file: JSON, like `file` in [`journal`](mongodb.md#journal).
    reply: recorded
    fields:
      recorded: (integer) 1 if this run's export is recorded; 0 if `earlier` is out of date
    errors:
      ERR: An argument is invalid, a page is missing, a recipient has changed, or the payout lacks a required approval.
  MONEY REPEAT:
    sent by: program
    notes: The books do not change. A prompt retry of the same run adds no second entry.
    arguments:
      format: The format of a recorded file, such as `sepa`.
    reply: OK
    errors:
      ERR: An argument is invalid, or the payout has no file in this format.
  MONEY BOOK:
    sent by: program
    notes: The leader also does this work by itself.
    reply: left
    fields:
      left: (integer) How many payouts are not completely booked

  INTERVAL CURRENT:
    sent by: users
    reply: map
    reply note: Null before the first interval.
    like: Interval
    fields: &interval
      interval:
      opened_at:
      due_at: (integer) When the interval is due to close
      closed_at: (integer or null) When the interval closed; null until every balance includes its outcome
      leader: (integer) The id of the node that closed the interval, or that opened it if it is still open
      term: (integer) The Raft term of that leader
      expected: (integer) The number of turns
      answered: (integer) The number of answered turns. While the interval is open, only reports count
      missed: (integer or null) The number of missed turns; null while the interval is open
      excused: (integer or null) The number of excused turns; null while the interval is open
      excuse:
  INTERVAL SHOW:
    sent by: users
    reply: map
    like: Interval
    fields: *interval
    errors:
      ERR: The interval does not exist, or is no longer kept.

  NOTICE LIST:
    sent by: program
    notes: |
      The ledger keeps [the latest notices](limits.md#history). `about`, `number`, `of` and `text` depend on the kind:

      | Kind | Event | `about` | `number` | `of` | `text` |
      | --- | --- | --- | --- | --- | --- |
      | `down`, `flapping` | A follower is down, or keeps going down and up; `last_miss` is the reason | follower | when the latest outage began | an internal code of the reason | its name, if it has one |
      | `still down` | An outage has lasted 1, 3, 7 or 14 days, or a multiple of 30 | follower | as for `down` | as for `down` | its name, if it has one |
      | `corrected` | A correction, excuse or withdrawal concerns the owner at `address` | follower | its start | | its name, if it has one |
      | `retired`, `transferred`, `received` | A follower was retired, or transferred from or to the owner at `address` | follower | | | its name, if it has one |
      | `reopened` | A payment was marked as paid by mistake | owner's name | | | as for `sent` |
      | `erased` | `OWNER ERASE` has emptied this notice, which is not to be sent | | | | |
      | `up` | A follower that was `down` is up again | follower | when the outage began | its length in milliseconds | its name, if it has one |
      | `stable` | A follower that was `flapping` stays up | follower | since when | | its name, if it has one |
      | `certificate` | A service's certificate expires soon | follower | whole days until it fails the check | 100 × which of several checks it is, plus, in the last two days, the whole hours + 1 | its name, if it has one |
      | `pay at risk` | Downtime will soon reduce a service's pay | follower | the milliseconds of downtime left | the period's end | the uptime of the plan's step |
      | `moved` | `web.url` has changed, so the follower's owner must change its push URL. Added only while the mark `sends moves` has the lease's turn | follower | | | the URL to replace, a space, and `web.url` |
      | `warning` | A follower is close to a ban | follower | consecutive misses | ban threshold | `outage` while it is `down` or `flapping` |
      | `ban` | A ban began | follower | when its cooldown ends | 1 for misses while it is `down` or `flapping`; 2 if it was already banned in this outage | `misses` or `spam` |
      | `ban over` | A ban ended, or a self-reporting follower may join again | follower | | as for its `ban` | |
      | `pardon` | An admin lifted a ban | follower | | | the reason |
      | `payout`, `paid`, `undone` | A payout was completed and has any approval that it requires; or it was paid or undone after that | payout | | | its period; `none` for a payout of what is owed; empty for a payout of points |
      | `sent`, `returned` | One payment was paid after its payout was marked as paid, or was returned; `address` is the recipient | the owner's name | | | the amount, the currency and the payout, separated by spaces |
      | `request` | A request was made or closed; `address` is the owner's | the owner's name | | | the request as JSON, with an abbreviated account |
      | `login`, `invited` | A login link is to be mailed; `address` is the recipient | the user | | | the person's name |
      | `excused` | Too many followers missed several intervals in a row | | interval | intervals in a row | the excuse |
      | `counted` | Misses count again | | interval | | |
      | `unmeasured` | Services cannot be measured | the [cause](../guides/notifications.md#services-that-cannot-be-measured) | affected services | probed services | up to five ids |
      | `measured` | That cause is over | the cause | | | |
      | `outbox` | The queue for MongoDB overflowed | | | | |
      | `expiring` | A period that has no payout expires soon | The period | After how many more periods | | |
      | `expired` | A period that has no payout has expired | The period | How many periods are kept | | |
      | `account`, `email` | An owner's account or email address changed; `address` is the recipient | the owner's name | 1 if `address` is the new email address | | the change, abbreviated |
    arguments:
      after: The serial number of the last notice that you have seen, or 0.
    reply: "[newest, [[serial, at, kind, about, number, of, text, address, state, has_check, last_miss], ...]]"
    fields:
      newest: (integer) The serial number of the newest notice; 0 if there is none
      serial: (integer) The notice's serial number, from 1 and without gaps
      at: (integer) When the event happened
      kind: >-
        (`still down`, `retired`, `transferred`, `received`, `corrected`, `reopened`, `erased`,
        `down`, `flapping`, `up`, `stable`, `certificate`, `warning`, `ban`, `ban over`, `pardon`, `request`, `login`, `invited`, `payout`, `paid`,
        `undone`, `sent`, `returned`, `excused`, `counted`, `unmeasured`, `measured`, `outbox`, `expiring`, `expired`, `account` or
        `email`) The kind of event
      about: (string) The follower, payout, owner or cause; otherwise empty
      number: (integer) Depends on the kind; otherwise 0
      of: (integer) Depends on the kind; otherwise 0
      text: (string) Depends on the kind; otherwise empty
      address: &address (string) The follower's current address from `FOLLOWER NOTIFY`; otherwise empty
      state: (string) The follower's current state; empty if the notice is not about a follower
      has_check: (integer) 1 if the follower has a health check, 2 if it pushes instead, otherwise 0
      last_miss: (string) What the nodes observed at the follower's last miss; otherwise empty
    errors: *invalid
  NOTICE FOLLOWERS:
    sent by: program
    arguments:
      cursor: &cursor 0 for the first page, then the cursor of the previous reply.
      payout: The payout whose claims to include.
    reply: "[cursor, [[name, address, daily, state, balance, claimed, [answered, missed, excused, points]], ...]]"
    like: Follower
    fields:
      cursor: &next_cursor (integer) The cursor of the next page; 0 after the last page
      name: (string) The follower's id
      address: *address
      daily: (integer) 1 if the owner gets a daily summary, otherwise 0
      state:
      balance:
      claimed: (integer) The points that the given payout claimed; otherwise 0
      answered: (integer) Total answered turns
      missed: (integer) Total missed turns
      excused: (integer) Total excused turns
      points: (integer) The balance plus all points ever claimed
    errors: *invalid
  FOLLOWER OUTAGES:
    sent by: users
    reply: outages
    fields:
      outages: >-
        (string) A JSON array, newest first, with `from`, `until`, `ongoing`, `code`, `reason` and `probes`. A probe has
        `opened_at`, and `seen` as in `FOLLOWER INFO`
    errors:
      ERR: The name is invalid.
      NOFOLLOWER: The follower is unknown.
  REQUEST DISPUTE:
    sent by: users
    notes: Only the owner's login or an admin can make or withdraw a request.
    arguments:
      id: &request_id 1 to 64 letters, digits, `_` or `-`. Repeating a request with the same id has no effect.
      from: A time as in `FLEET EXCUSE`. Use absolute times if you may repeat the command.
    reply: OK
    errors: &request_errors
      ERR: An argument is invalid, nothing would change, a request about the same is open, or a limit is reached.
  REQUEST ACCOUNT:
    sent by: users
    arguments:
      id: *request_id
      holder: The account holder; empty if that is the owner.
    reply: OK
    errors: *request_errors
  REQUEST URL:
    sent by: users
    arguments:
      id: *request_id
      url: A URL without a user or password, for the service's first check. The check keeps its options.
    reply: OK
    errors: *request_errors
  REQUEST WITHDRAW:
    sent by: users
    reply: OK
    errors: &closing_errors
      ERR: An argument is invalid, or the request is unknown or was closed in another way.
  REQUEST ACCEPT:
    sent by: users
    notes: The same log entry runs `FLEET EXCUSE`, `OWNER SET` or `FOLLOWER SET`. The command is idempotent.
    reply: OK
    errors:
      ERR: The request is unknown, was closed in another way, or has an `obstacle` in `REQUEST LIST`.
  REQUEST REJECT:
    sent by: users
    reply: OK
    errors: *closing_errors
  REQUEST LIST:
    sent by: users
    arguments:
      cursor: *json_cursor
    reply: page
    fields:
      page: >-
        (string) JSON with `cursor`, `total` and `requests`. A request has `id`, `serial`, `kind` (`dispute`, `account` or
        `url`), `state` (`open`, `accepted`, `rejected` or `withdrawn`), `owner`, `owner_name`, `at`, `user`, the service's
        `name`, the `obstacle` to accepting it, the spans of `downtime` to excuse, and `probes` as in `FOLLOWER OUTAGES`.
        If they are set, it also has `follower`, `note`, `from`, `until`, the proposed `value` and `holder`, `old`,
        `old_holder`, `closed_at`, `closed_by` and `reason`. An open request has `email_replaced` if the owner's address
        was replaced after it or up to 60 days before it. An accepted dispute has the downtime that it has excused, as `excused_ms`
    errors: *invalid
  NOTICE CONTEXT:
    sent by: program
    reply: "[zone, pays_for_time, operators, names]"
    fields:
      zone: (string) The time zone of the running period
      pays_for_time: (integer) 1 if the running period has a plan under which points do not affect money
      operators: (array) The email addresses of the operators who log in with a browser
      names: (array) Each follower's display name; empty if it has none
  NOTICE HEALTH:
    sent by: program
    notes: The notifier and `status` use it to find the services that are down together. Retired services are left out.
    arguments:
      cursor: *cursor
    reply: page
    fields:
      page: >-
        (string) JSON with the next `cursor` (0 at the end), the time `at`, `turn_ms`, the numbers of `services` and of those
        that are `up`, the sizes of the `groups` without services in maintenance, and `down` as
        `[id, name, owner, group, since, until]`. `many_fail` is true from a notice `excused` until the notice `counted`.
        The JSON is `null` in a superseded cluster
    errors: *invalid
  NOTICE DETAILS:
    sent by: program
    arguments:
      serial: The notice's serial number.
      payee: For the notice of a payout, the owner whose account is returned.
    reply: details
    fields:
      details: >-
        (string) JSON with the fields that apply: the recipient as `owner`, and a payment's abbreviated `account`. A notice
        `corrected` has the `change` (`correction`, `excuse` or `points`), its `values`, `until`, `reason` and `is_undo`.
        A notice about a follower's health or points has the follower's current `owner`
    errors: *invalid
  NOTICE FAILING:
    sent by: program
    notes: >-
      A notifier uses this list to combine the services of a shared outage into one message. The latest outages come
      first, and flapping followers are left out. All pages together have at most 25,000 followers.
    arguments:
      cursor: *cursor
    reply: "[cursor, [[name, address, since, announced, turn_ms], ...]]"
    fields:
      cursor: *next_cursor
      name: (string) The follower's id
      address: *address
      since: (integer) When its outage began
      announced: (integer) 1 if the outage has a notice `down`, otherwise 0
      turn_ms: (integer) The time between two of its turns
    errors: *invalid
  NOTICE DOWNTIME:
    sent by: program
    notes: >-
      The list is empty unless the running period's plan has steps. It leaves out the services that `NOTICE WARN` has
      named in this period.
    arguments:
      cursor: *cursor
    reply: page
    fields:
      page: >-
        (string) JSON with the next `cursor` (0 at the end), the `period`, its `plan`, the time between two turns as
        `turn_ms`, and `services`. Each service is a share as in `PERIOD SHARES`, the milliseconds still to be measured, and
        those of planned maintenance
    errors: *invalid
  NOTICE WARN:
    sent by: program
    notes: A service gets one notice `pay at risk` in a period, and another after a transfer.
    arguments:
      period: The running period. For any other period, the command does nothing.
      name: The service's id.
      milliseconds: The downtime that it can still have.
      percent: The uptime of the step that it would then miss.
    reply: added
    fields:
      added: (integer) The number of new notices
    errors: *invalid
  NOTICE PAYMENTS:
    sent by: program
    notes: >-
      Both lists are empty unless this is a complete payout of money. A payee's rows can be on different pages. Once the
      payout is marked as paid, the first list leaves out the payments that are not paid.
    arguments:
      cursor: *cursor
      payout: The payout's name.
    reply: "[cursor, [[payee, name, email, currency, amount, carried, held], ...], [[follower, address, payee, earned, transferred], ...]]"
    fields:
      cursor: *next_cursor
      payee: (string) An owner's id, or `service:` and the id of a follower without an owner
      name: (string) The payee's name
      email: (string) The owner's current email address; otherwise empty
      currency: (string) The payout's currency
      amount: (string) What is paid, as a decimal
      carried: (string) What is carried to the next payout, as a decimal
      held: (string) `no account` or `below minimum` if everything is carried; otherwise empty
      follower: (string) The id of a follower in the payout
      address: *address
      earned: (string) What the follower has earned for the payee, as a decimal
      transferred: (integer) 1 if the follower no longer belongs to the payee, otherwise 0
    errors: *invalid
  NOTICE LEASE:
    sent by: program
    notes: The lease ensures that only one notifier sends at a time.
    arguments:
      run: An id of up to 128 ASCII characters that is unique to this notifier process.
      milliseconds: The length of the lease, up to 600,000. 0 releases the lease.
    reply: turn
    fields:
      turn: >-
        (integer) A fencing token for `NOTICE MARK`, which increases whenever another notifier takes over; 0 if another
        notifier holds the lease
    errors: *invalid
  NOTICE OFFER:
    sent by: program
    notes: A notifier takes the lease at once from a holder with a higher rank. `NOTICE LEASE` has rank 0.
    arguments:
      run: As in `NOTICE LEASE`.
      milliseconds: As in `NOTICE LEASE`.
      rank: 0 for a separate notifier and 1 for a node's notifier, plus 2 if it cannot send.
    reply: turn
    fields:
      turn: (integer) As in `NOTICE LEASE`
    errors: *invalid
  NOTICE MARK:
    sent by: program
    arguments:
      turn: The fencing token from `NOTICE LEASE`.
      name: The mark's name, in up to 128 ASCII characters.
      value: One line of up to 32 KiB. An empty value deletes the mark.
    reply: stored
    fields:
      stored: (integer) 1 if the marks were stored; 0 if another notifier has taken the lease
    errors:
      ERR: An argument is invalid, or there would be [too many marks](limits.md#notifications).
  NOTICE LINK:
    sent by: program
    notes: The permission for `NOTICE MARK` includes this command.
    arguments:
      hash: *link_hash
    reply: stored
    fields:
      stored: (integer) 1 if the link is valid; 0 if none was requested, or the user or the address has changed since
    errors: *invalid
  NOTICE INVITE:
    sent by: program
    notes: The permission for `NOTICE LINK` includes this command.
    arguments:
      hash: *link_hash
    reply: stored
    fields:
      stored: (integer) As for `NOTICE LINK`
    errors: *invalid
  NOTICE WORK:
    sent by: program
    notes: The start page and the notifier derive each person's tasks from the reply. The permission for `NOTICE LIST` includes this command.
    reply: json
    fields:
      json: >-
        (string) JSON with the `staff`, the latest 12 `unpaid` periods, the latest 100 `payouts`, the `totals` of the books, the number of open
        `requests`, and up to 5 owners each in `returned`, `without_account`, `leaving` and `uninvited`. Other fields are internal.
        `null` while a payout is being booked
  NOTICE MARKS:
    sent by: program
    arguments:
      cursor: *cursor
    reply: "[cursor, [[name, value], ...]]"
    fields:
      cursor: *next_cursor
      name: (string) The mark's name
      value: (string) The mark's value
    errors: *invalid

  RAFT INFO:
    sent by: users
    reply: lines
    like: status
    fields:
      node_id:
      cluster_name:
      cluster_id:
      role:
      term:
      leader_id: (integer) The leader's id; 0 if this node knows no leader
      voted_for: (integer) The node that this node voted for in this term; 0 if none
      has_quorum: >-
        (integer) On the leader, 1 if a majority has responded within the last election timeout, otherwise 0. 1 on
        other nodes, except on a node that does not run, and on a former leader that still waits for its disk
      commit_index:
      applied_index:
      last_log_index:
      first_log_index:
      snapshot_index:
      refusal:
      obstacle:
      last_digest_index:
      voters: (string) The ids of the voting members, separated by commas
      learners: (string) The ids of the members that do not vote, separated by commas
      waiting: (string) With `cluster.managed`, the id of the learner that gets its vote when the next machine joins; otherwise empty
      missing_founders: (string) Until a new cluster is founded, the ids of the founding nodes that this node cannot reach, separated by commas
      outdated: (string) The ids of the members that this node rejects, because their release is too old
      sites: (string) JSON that maps node ids to site names
      silent: (string) The ids of the peers that do not answer this node's pings, separated by commas
      priority:
      election_timeout_ms: (string) The shortest and the longest election timeout in force, such as `300-600`
      heartbeat_interval_ms: *heartbeat
      request_deadline_ms: *deadline
      pending_requests:
      database_lag:
      database_state:
      unmeasured:
      checks_networks: (string) This node's `checks.networks`, separated by spaces
      restored_at_ms:
      excused_intervals:
      log_time_ms:
      log_time_held: (integer) 1 if log time continues from the last entry, because no majority of the clocks agrees with this node's clock, otherwise 0
      disk_free_bytes: *disk_free
      certificate_expires: *expires
      users_digest: *users
      backup_at: *backup_at
      problems: (string) The [open problems](../operating/monitoring.md#problems) as this node sees them, as a JSON array
      uptime_s:
      version:
      rules:
      newest_rules:
      run_id:
      threads: (string) The names of the process's live threads, separated by commas
      match_ID: (integer) Only on the leader, for each peer's id, the index of the last log entry that the peer has
      round_trip_ms_ID: (integer) For the id of each peer that answers pings, the latest round trip
      clock_ahead_s_ID: (integer) For this node's id and the id of each peer that answers pings, how many seconds its clock is ahead of log time; negative if it is behind
  RAFT LEADER:
    sent by: users
    reply: "[id, host, client_port]"
    reply note: Null if this node knows no leader.
    fields:
      id: (integer) The leader's id
      host: (string) The leader's host
      client_port: (integer) The leader's client port
  RAFT MEMBERS:
    sent by: users
    reply: "[map, ...]"
    fields:
      id: (integer) The node's id
      host: (string) The address at which peers and clients reach the node
      raft_port: (integer) The port for traffic between nodes
      client_port: (integer) The port for the Redis protocol
      http_port: (integer) The port for HTTP
      role: (`leader`, `follower` or `unknown`) `unknown` if the node is unreachable, or if no leader is known
      voter: (integer) 1 for a voter, 0 for a learner
  RAFT ADD:
    sent by: users
    notes: A learner replicates the log but does not vote. Without `AUTO`, promote it with `RAFT PROMOTE`.
    reply: OK
    errors:
      ERR: >-
        An argument is invalid, the id or the address belongs to another member, or the cluster is [full](limits.md#the-cluster).
  RAFT PROMOTE:
    sent by: users
    notes: The command waits up to one election timeout for the learner to catch up.
    reply: OK
    errors:
      ERR: The node is not a member, or has not caught up.
  RAFT REMOVE:
    sent by: users
    notes: A majority of the remaining voters must be reachable. The command waits up to one election timeout for that.
    reply: OK
    errors:
      ERR: The node is not a member or is the last voter, or too few of the remaining voters are reachable.
  FLEET LIST:
    sent by: users
    arguments:
      cursor: *json_cursor
    reply: page
    fields:
      page: >-
        (string) JSON with `cursor` and `followers`, without the cluster's own nodes. Each follower has `id`, `name`,
        `group`, `owner`, `weight`, `state`, `retired`, `removed`, `health`, `health_since`, `uptime_percent` and `check`
        as in the [HTTP API](http-api.md). `why` is the reason why it is not up, and `secrets` a hash of the check's secrets.
        With several checks, `check_secrets` has a hash for each.
        `max_weight` is the highest weight that the cluster accepts.
        A follower with [values from a form or a command](../guides/fleet.md#changes-made-elsewhere) has `edits`, each with
        `field`, `user`, `at` and the `former` names or owners.
        `ended_token_of` is the owner to whom an undo would give back a push token that has ended. `rules` is the
        [rules version](../operating/upgrade.md#rules-versions) in force, from version 15 on
    errors: *invalid
  FLEET AUDIT:
    sent by: users
    notes: The ledger keeps [the latest entries](limits.md#history). [The audit trail](../guides/audit.md) lists the actions.
    arguments:
      before: *audit_before
      owner: Returns only the entries about this owner and their followers.
    reply: page
    fields: *audit_page
    errors: *invalid
  FLEET EXCUSE:
    sent by: users
    notes: >-
      Downtime from `from` to `until` becomes maintenance. Points do not change. One call handles a part of the followers,
      so send the same command again until `done` equals `total`. Without an option, the correction is for all followers
      except the cluster's own nodes. `GROUP` covers each follower for the time in which it was in that group.
    arguments:
      from: A past time. An offset such as `-2h` counts from the first call.
      until: A later time that is not in the future.
    reply: map
    fields:
      from: (integer) When the window begins, as the first call has set it
      until: (integer) When the window ends
      repeated: (integer) 1 if the correction was complete before this call; otherwise 0
      done: (integer) The place in join order that the correction has reached
      total: (integer) The place at which it ends
      followers: (integer) How many followers had downtime in the window
      excused_ms: (integer) Their excused downtime together
      incomplete: (integer) How many followers may have more downtime in the window, in outages that the ledger no longer keeps
    errors:
      NOFOLLOWER: *unknown
      ERR: An argument is invalid, the group has no follower now or had none at that time, or the id was used for another correction.
  FLEET CORRECT:
    sent by: users
    notes: >-
      See [Correct a mistake](../guides/corrections.md). Many followers can share an id, and repeating the command has no effect.
      The audit trail has the action `correct`.
    arguments:
      FROM time: A past time within the period. By default, the correction covers the whole period.
      WEIGHT n: 0 takes away the pay for that time, and leaves the current weight.
      ENROLLED: The time in which the follower was retired counts as maintenance, at the weight that it had when it was retired.
      ONWARD: Also corrects the later periods, and sets the values from now on. The running period implies it.
      UNDO span: >-
        In place of `FROM`: the times of a wrong change and of the next change of the same values, as `begin-end` in Unix milliseconds from the
        audit trail. The correction covers exactly what the wrong change has counted for. With only `begin`, it also holds from now on.
        `OWNER` may then be empty, for a follower that had no owner.
    reply: OK
    errors:
      NOFOLLOWER: *unknown
      ERR: >-
        An argument is invalid, a period has a payout or cannot be divided at that time, or the id was used for another correction.
        A wrong first owner would keep earlier unpaid time, or the follower would gain or lose a group's excuse.
  FLEET WITHDRAW:
    sent by: users
    notes: >-
      Time that no other excuse covers becomes downtime again, and a dispute that led to the excuse is rejected. The follower keeps its current
      settings until `FLEET REVERT`. For the id of a `REWARD ADJUST`, the points stay in the balance, but their period pays no money for them.
      If the follower has a correction or an excuse with the same id, the command means that.
      What a payout includes stays; once that payout is undone, the same command withdraws the rest. The audit trail has the action
      `withdraw`.
    reply: OK
    errors:
      NOFOLLOWER: *unknown
      ERR: The id is unknown, a payout includes all of it, or a later correction or a group's excuse builds on it.
  FLEET REVERT:
    sent by: program
    notes: >-
      The values that the correction replaced count again from its moment on, except in periods with a payout. A value that was changed
      to another value since then stays. A balance that has passed to a new owner moves back, as far as that owner still has it.
      The command is idempotent, and the audit trail has the action `withdraw`.
    reply: OK
    errors:
      NOFOLLOWER: *unknown
      ERR: >-
        The id is unknown, or the correction has set no values or has no record of the former values. For a follower that had no owner, the follower
        has been transferred since, or a payout is not complete.
  PERIOD PREVIEW:
    sent by: program
    notes: The commands run in order on a copy of the followers, and nothing changes. The first refusal is the reply.
    arguments:
      periods: A JSON array of periods. Their number times that of the followers is at most 250.
      followers: A JSON array of up to 50 ids. The commands see no other follower.
      commands: >-
        A JSON array of up to 150 commands, each an array of strings. They are `FOLLOWER SET` or `RETIRE`, `OWNER SET`, or `FLEET CORRECT`,
        `EXCUSE`, `WITHDRAW` or `REVERT`.
    reply: change
    fields:
      change: >-
        (string) JSON with the time `at`, the reward `policy`, and only what would change. `periods` has the shares `before` and `after`.
        `terms` has each follower's `weight`, `group`, `owner` and `enrolled`. `heirs` has who gets a follower's pay from the time without
        an owner, before and after. `balances` has `owner`, `currency` and `amount`. Without followers, `windows` is as in `FLEET WINDOWS`
    errors: *invalid
  PERIOD EDITS:
    sent by: program
    arguments:
      cursor: *json_cursor
    reply: page
    fields:
      page: >-
        (string) JSON with `cursor` and `followers`. Each has `follower`, its shares without the corrections in `measured`, and
        `adjustments` with the `owner` and a `record` that has `points`
    errors: *invalid
  FLEET RECORDS:
    sent by: program
    arguments:
      cursor: *json_cursor
    reply: page
    fields:
      page: (string) JSON as for `FLEET CORRECTIONS`
    errors: *invalid
  FLEET CORRECTIONS:
    sent by: users
    arguments:
      cursor: *json_cursor
    reply: page
    fields:
      page: >-
        (string) JSON with `cursor` and `corrections`, each with `follower`, `record`, and the spans that a payout includes in `final`.
        A record has `id`, `at`, `user`, `reason`,
        `from`, `until`, a correction's `values`, an excuse's `outages` or an adjustment's `points`, and any `withdrawal` or `reversal`
    errors: *invalid
  FLEET PREVIEW:
    sent by: program
    arguments:
      commands: A JSON array of up to 50 commands, each an array of strings. They are `FLEET CORRECT`, `WITHDRAW` or `EXCUSE`, each for another follower.
    reply: shares
    fields:
      shares: (string) JSON with `before` and `after`, the shares of these followers as `PERIOD SHARES` with `FULL` returns them
    errors: *invalid
  FLEET ANNOUNCE:
    sent by: users
    notes: >-
      The window works like one of `FOLLOWER AWAY`, but uses no budget and needs no notice. Without `GROUP` or `FOLLOWER` it is for all
      followers except the cluster's own nodes. The command is idempotent. The number of windows is
      [limited](limits.md#the-fleet).
    arguments:
      from: When the first window begins, from now to one year ahead.
      seconds: The length; at most 6 days for a weekly window.
      WEEKLY zone: Repeats the window on the same weekday and at the same local time in this zone, such as `Europe/Berlin`.
    reply: OK
    errors:
      ERR: An argument is invalid, no follower is in the group, or another window has this id.
  FLEET CANCEL:
    sent by: users
    notes: A turn that is already excused stays excused.
    reply: OK
    errors:
      ERR: There is no window with this id.
  FLEET WINDOWS:
    sent by: users
    reply: "[map, ...]"
    fields:
      id: (string) The window's id
      group: (string or null) The group; null for all followers or one follower
      follower: (string) Only in a window for one follower
      from: (integer) When the first window begins
      seconds: (integer) The length
      weekly: (string or null) The time zone of a weekly window
      reason: (string) The announced reason
      next: (integer or null) When the current or next occurrence begins; null until the leader has computed it
  FLEET POST:
    sent by: users
    notes: >-
      The [status page](../guides/dashboard.md#the-public-status-page) and its feed show the announcement to anybody. The command is idempotent.
      The number and length of announcements are [limited](limits.md#the-fleet).
    arguments:
      id: 1 to 64 letters, digits, `_` and `-`. An existing id corrects that announcement.
      text: Plain text, which may be empty or have several lines.
    reply: OK
    errors: *invalid
  FLEET UNPOST:
    sent by: users
    notes: An unknown id is not an error.
    reply: OK
    errors: *invalid
  FLEET POSTS:
    sent by: users
    reply: page
    fields:
      page: (string) JSON with `announcements`, newest first. Each has `id`, `title`, `text`, `posted_at` and `updated_at`
  FLEET LEASE:
    sent by: program
    notes: "`fleet apply` takes this lease before it reads the fleet, so that two runs do not mix their changes."
    arguments:
      run: A text that identifies the caller.
      milliseconds: For how long, up to 600,000. 0 releases the lease.
    reply: wait_ms
    fields:
      wait_ms: (integer) 0 if this run has the lease; otherwise for how long another run still has it
    errors: *invalid
  FLEET APPLY:
    sent by: program
    notes: >-
      The lease is extended to at least 5 seconds. All changes under one lease have the same `act` in the audit trail, and are
      [undone together](../guides/corrections.md#undo-a-sheet).
    arguments:
      command: "`FOLLOWER SET`, `FOLLOWER RETIRE`, `OWNER SET` or `FLEET CORRECT`."
    reply: OK
    errors:
      LEASE: Another run has taken the lease.
      ERR: The inner command is not allowed, or has failed.
  FLEET EDIT:
    sent by: program
    notes: The forms for a service and for an owner send it.
    arguments:
      command: "`FOLLOWER SET` or `OWNER SET`."
    reply: OK
    errors: &act_errors
      LEASE: Another run has taken the lease.
      ERR: The inner command is not allowed, or has failed.
  FLEET UNDO:
    sent by: program
    notes: >-
      **Undo** sends it. If the command enrolls a follower again or transfers it, the push token that a retirement or a
      transfer has ended works again, but only for the owner who had that token. After a transfer, that owner also gets the access
      file and the notification address back. Here, `FOLLOWER SET` also takes `CHECK BEFORE serial`, which restores the check that an
      audit entry with `secrets_kept` has replaced.
    arguments:
      command: A command of `FLEET APPLY`, or `FLEET WITHDRAW`, `FLEET REVERT` or `OWNER REMOVE`.
    reply: OK
    errors: *act_errors
  FLEET TEST:
    sent by: users
    notes: >-
      [`super-node fleet test`](../guides/health-checks.md#add-a-health-check) sends this command to every node. The
      node probes a follower with its stored check, or a URL with the options of `FOLLOWER CHECK`. It needs no leader,
      and uses its own copy of the ledger. The command never appears in the slow log.
    reply: map
    reply note: The reply is sent when the probe has ended, or after 15 seconds plus `WITHIN`.
    fields:
      code: (string) The result code, as in `seen` of `FOLLOWER INFO`
      saw: (string) The result in words
      ms: (integer or null) The response time in milliseconds, if the result has one
      note: (string or null) Why the node could not probe, such as the address that `checks.networks` does not allow
    errors:
      BUSY: The node is already running 8 of these commands.
      NOFOLLOWER: The follower has never joined.
      ERR: An argument is invalid, or the follower has no health check.
  FLEET TESTALL:
    sent by: users
    notes: This node has every member run `FLEET TEST`, and replies when all results have arrived or are overdue.
    arguments:
      name: The follower. With `CHECK`, it need not exist.
      KEEPSECRETS: Adds the follower's stored secrets to `CHECK`, as `FOLLOWER SET` does.
    reply: "[map, ...]"
    fields:
      node: (integer) The member's id
      voter: (integer) 1 if the member votes; otherwise 0
      code: (string) As in `FLEET TEST`, or `unreachable` or `error` if the member has not probed
      saw: (string) The result in words
      ms: (integer or null) As in `FLEET TEST`
      note: (string or null) As in `FLEET TEST`
    errors:
      BUSY: This node is already running 8 such probes.
      NOFOLLOWER: The follower has never joined.
      ERR: An argument is invalid, or the follower has no health check.
  RAFT TRANSFER:
    sent by: users
    reply: OK
    reply note: The reply is sent once another node is the leader.
    errors:
      ERR: The target cannot become the leader, or did not take over in time.
  RAFT SNAPSHOT:
    sent by: users
    reply: OK
    reply note: The reply is sent once the snapshot is on disk.
    errors:
      ERR: The snapshot could not be written.
  RAFT DIGEST:
    sent by: users
    notes: At the same index, every node has the same digest.
    reply: "[index, digest]"
    fields:
      index: (integer) The index of the last applied log entry
      digest: (string) A hash of all replicated state, in hexadecimal
  RAFT BACKUP:
    sent by: program
    notes: >-
      [`super-node backup`](cli.md#backup) uses this command. A node keeps an opened snapshot until the client closes it,
      or until nobody has read from it for 60 seconds.
    arguments:
      OPEN: Opens the newest snapshot.
      READ index offset: Returns up to 256 KiB of the snapshot file from `offset`, or an empty string at its end.
      CLOSE index: Closes the snapshot, and returns `OK`.
    reply: "[index, term, size]"
    reply note: This is the reply to `OPEN`.
    fields:
      index: (integer) The index of the snapshot's last log entry, which identifies it in `READ` and `CLOSE`
      term: (integer) The term of that entry
      size: (integer) The size of the file in bytes
    errors:
      BUSY: Four different snapshots are already open on this node.
      ERR: An argument is invalid, the node has no snapshot yet, or no snapshot with this index is open.

  ONCE:
    sent by: users
    notes: |
      A connection can break after a command was sent but before its reply arrived. Wrap the command in `ONCE` to make
      the retry safe. A retry with the same session and sequence number returns the first reply, through any node, even
      if that reply was an error.

      ```console
      $ super-node cli --node 1 ONCE my-session 1 INCR visits
      1
      $ super-node cli --node 2 ONCE my-session 1 INCR visits
      1
      ```

      A session keeps the replies for its highest sequence numbers, and expires when it is not used; see the
      [limits](limits.md#sessions). Each user has separate sessions.
    arguments:
      session: >-
        A name of 1 to 128 bytes that does not begin with `~`. With a users file, the limit applies to `user:session`.
      seq: A sequence number, from 1. Use a new number for each new command.
      command: Any read or write command except `ONCE`, `ACL SETUSER`, `ACL DELUSER`, `RAFT DIGEST`, `FLEET APPLY`, `FLEET EDIT`, `FLEET UNDO` and the reads that return JSON.
    reply note: The reply of the inner command.
    errors:
      ERR: A [session error](#session-errors), or the inner command is not allowed in `ONCE`.

errors:
  CLUSTERDOWN:
    meaning: >-
      The command was not executed. There is no leader or no quorum, disks are full, or this node is catching up,
      shutting down or not a member.
    retry: Yes, preferably on another node.
  BUSY:
    meaning: The command was not executed, because too many requests are in flight, a large payout is being booked, or a starting node is checking its books.
    retry: Yes, after a pause.
  INDETERMINATE:
    meaning: The leader was lost after it had accepted the command. The command may or may not have been executed.
    retry: Only if the command is idempotent or was sent with [ONCE](#once).
  NOFOLLOWER:
    meaning: The follower is unknown, has left or is retired.
    retry: Yes, after `FOLLOWER JOIN`.
  NOTURN:
    meaning: The follower has no open turn in this interval.
    retry: No. Repeated reports can cause a ban. Send `FOLLOWER JOIN` to learn the next turn.
  BANNED:
    meaning: The follower is banned. The second word is the number of seconds to wait.
    retry: Yes. Send `FOLLOWER JOIN` after that time. A service with a health check stays banned until a probe passes.
  RETIRED:
    meaning: An admin has retired the follower, or removed it with `FOLLOWER LEAVE`.
    retry: Yes, but it fails until an admin enrolls the follower again.
  LEASE:
    meaning: "`FLEET APPLY`, `FLEET EDIT` or `FLEET UNDO` was not executed, because this run does not have the fleet's lease."
    retry: After a new `FLEET LEASE`. Read the fleet again first, because another run may have changed it.
  VERSION:
    meaning: The follower's version is not in `rewards.follower_version`.
    retry: Yes, but it fails until you upgrade the follower.
  OVERCLAIM:
    meaning: The claim exceeds the balance.
    retry: Yes, once the balance covers the amount.
  NOAUTH:
    meaning: The client has not authenticated, or its user has changed since it did. The command was not executed.
    retry: Yes, after authenticating.
  WRONGPASS:
    meaning: The user name or password is wrong, or the user is disabled.
    retry: Only with other credentials. The third wrong password closes the connection.
  NOPERM:
    meaning: The user lacks permission for the command, a key or a channel.
    retry: Yes, but it fails until the user has the permission.
  NOSCRIPT:
    meaning: "`EVALSHA` named a script that the node does not implement. `EVAL` returns `ERR unknown script` instead."
    retry: Yes, but it fails again.
  EXECABORT:
    meaning: The transaction was discarded, because a command could not be queued. Nothing was executed.
    retry: Yes, after fixing that command.
  NOPROTO:
    meaning: "`HELLO` requested a protocol version other than 2 or 3."
    retry: Yes, with version 2 or 3.
  NODATABASE:
    meaning: Only in the [HTTP API](http-api.md). MongoDB is unavailable, or does not have the requested data yet.
    retry: Yes, after a pause.
  ERR:
    meaning: Any other error, such as an unknown command or an invalid argument.
    retry: Yes, except for some session errors below and if the message says that the command "was carried out". Most of these errors recur.

session errors:
  ERR session expired:
    meaning: The session has expired. This attempt was not executed, but an earlier attempt may have been.
    retry: Not in a new session, unless you know that no earlier attempt was executed. Use a new session name for new commands.
  ERR this sequence number is below the last 64:
    meaning: The number is too old. This attempt was not executed, but an earlier attempt may have been.
    retry: Not with a new number, unless you know that no earlier attempt was executed.
  ERR this sequence number of the session was used for another command:
    meaning: The number belongs to a different command. This command was not executed.
    retry: Yes, with a new number.
  ERR the command was carried out before:
    meaning: The first attempt was executed, but its reply was larger than 4 KiB and was not kept.
    retry: No. The command has already been executed.
  ERR a session's name must:
    meaning: The session name is empty, is too long, or begins with `~`.
    retry: Yes, with a valid name.
  ERR a sequence number must:
    meaning: The sequence number is not a positive integer.
    retry: Yes, with a valid number.

channels:
  turns: "`INTERVAL DUE_AT` when an interval opens."
  rewards:NAME: >-
    `INTERVAL OUTCOME DELTA BALANCE` after each turn of the follower NAME. `warning misses 30 of 60` before a ban.
    `warning banned until TIME REASON` when a ban begins.
  cluster: >-
    A line that begins with `leader`, `joined`, `left`, `banned`, `pardoned`, `adjusted`, `excused` (an interval),
    `closed period`, `expired period` or
    `outbox full` (the queue for MongoDB has overflowed).

collections:
  rewards:
    for: each follower
    notes: >-
      It holds the follower's current state. The fields from `up_s` on are absent until the cluster has counted time for
      the follower. The times are totals over the whole enrollment.
    like: Follower
    fields:
      _id: &follower (string) The follower's id
      node: *follower
      kind:
      address:
      state:
      amount: "(int64) The balance in points: earned - penalties - claimed + adjusted"
      earned: (int64)
      penalties: (int64)
      claimed: (int64)
      adjusted: (int64)
      misses_in_row: (int32)
      spam: (int32)
      banned_until: (date or null)
      ban_reason:
      pardon_reason:
      joined_at: (date)
      updated_at: (date)
      applied_index: &index (int64) The index of the log entry that produced this version of the document
      up_s: (double)
      down_s: (double)
      maintenance_s: (double)
      unmeasured_s: (double)
      uptime_percent: (double or null)
      unmeasured_percent: (double or null)
      untimed: &untimed (object or null) The turns that were scored [without counting time](../operating/upgrade.md#data-of-earlier-releases); null if there were none
      untimed.answered: &untimed_answered (int32) The number of answered turns
      untimed.missed: &untimed_missed (int32) The number of missed turns
      untimed.turn_ms: &turn_ms (int32) The time between two of those turns
      counted_until: (date)
      health:
      health_since: (date)
      outage: (object or null) The current outage, which began at `health_since`; null unless the follower is down
      outage.code: &outage_code >-
        (string) Why the outage began: `no_report`, `no_push`, `reported_down`, `left`, `banned`, or the `code` of the most frequent failure in `seen`
      outage.reason: &outage_reason (string) The same as readable text
      outage.reason_id: &reason_id (int32) The same as an internal number, which `restore` reads
      passed: (boolean) Whether the follower has ever passed a probe
      retired:
      removed:
      departed:
  intervals:
    for: each turn
    notes: >-
      If `database.outcomes` is `exceptions`, only missed and excused turns are stored. `excuse`, `why` and `seen` are
      present only if the nodes probed the follower, or if the turn was in a maintenance window. 1,000 followers with
      one-minute intervals produce 1.4 million documents a day.
    like: Turn
    fields:
      _id: (object) The interval and the follower, in this order
      _id.interval: &number (int32) The interval's number
      _id.node: *follower
      interval: *number
      node: *follower
      opened_at: &opened (date) When the interval opened
      due_at: &due (date) When the interval was due to close
      closed_at: (date)
      outcome:
      delta: (int64)
      amount: (int64) The balance after the turn
      data: (string, binary or null) The data of the follower's report; binary unless it is valid UTF-8; null without a report
      leader: (int32) The id of the node that closed the interval
      term: &term (int64) The Raft term of that leader
      applied_index: *index
      excuse: (string or null) Why the turn was excused; null if it was not
      why: (string) A readable explanation of the outcome
      seen: (array)
      seen[].node: (int32)
      seen[].at: (date or null)
      seen[].code:
      seen[].saw:
      seen[].ms: (int32 or null)
  summary:
    for: each interval
    like: Interval
    fields:
      _id: *number
      interval: *number
      opened_at: *opened
      due_at: *due
      closed_at: (date)
      leader: (int32)
      term: *term
      expected: "(int32) The number of turns: hit + missed + excused"
      hit: (int32)
      missed: (int32)
      excused: (int32)
      earned: (int64) Total points earned in the interval
      penalties: (int64) Total points deducted for misses in the interval
      excuse:
  days:
    for: each follower and each day (UTC) on which the follower changed
    notes: >-
      The values are running totals. To get one day's figures, subtract the follower's previous document. The percentages
      also cover the whole enrollment, so compute a day's uptime from the differences of `up_s` and `down_s`. The fields
      from `up_s` on are absent until the cluster has counted time for the follower.
    like: Follower
    fields:
      _id: (object) The follower and the day, in this order
      _id.node: *follower
      _id.day: &day (date) The start of the day
      node: *follower
      day: *day
      amount: (int64) The balance after the day's last change
      earned: (int64)
      penalties: (int64)
      claimed: (int64)
      adjusted: (int64)
      answered: (int64) Total answered turns
      missed: (int64) Total missed turns
      excused: (int64) Total excused turns
      applied_index: *index
      up_s: (double)
      down_s: (double)
      maintenance_s: (double)
      unmeasured_s: (double)
      uptime_percent: (double or null)
      unmeasured_percent: (double or null)
      untimed: *untimed
      untimed.answered: *untimed_answered
      untimed.missed: *untimed_missed
      untimed.turn_ms: *turn_ms
  outages:
    for: each outage that has ended
    notes: The current outage is in `rewards`.
    fields:
      _id: (object) The follower and the start of the outage, in this order
      _id.node: *follower
      _id.from: &outage_began (date) When the outage began
      node: *follower
      from: *outage_began
      until: (date) When the outage ended
      code: *outage_code
      reason: *outage_reason
      reason_id: *reason_id
      applied_index: *index
  bans:
    for: each ban
    fields:
      _id: (object) The follower and the start of the ban, in this order
      _id.node: *follower
      _id.from: &began (date) When the ban began
      node: *follower
      from: *began
      until: (date) When the ban's cooldown ends, or the pardon or retirement if that is earlier
      reason: (`misses` or `spam`) The cause of the ban
      ended_by: >-
        (string or null) `probe` if a probe passed or a push counted after the cooldown. `time` if the follower joined or left, and the
        cooldown had passed. `retirement`, or `pardon: ` followed by the reason. Null until the ledger has lifted the ban
      applied_index: *index
  terms:
    for: each follower that has been given a health check, a weight, a maintenance window, a name, a group or an owner
    notes: It holds these settings as they were last set.
    like: Follower
    fields:
      _id: *follower
      node: *follower
      check: (object or null) The health check as last set, without its secrets, or null
      check.url: (string) The URL to probe, without user, password and fragment
      check.status: (int32 or null)
      check.text:
      check.within_ms: (int32 or null)
      check.certificate_days: (int32 or null)
      check.method: >-
        (string or null) The HTTP method; null means POST with a body and GET without. This field and the following fields
        of `check` are absent if the check uses none of them
      check.body: (string or null) The request body, or null
      check.headers:
      check.credentials: (int32)
      check.json:
      check.fresh:
      check.fresh.lag: (int64)
      check.redirects: (int32)
      check.send: (string or null) The text that a tcp, tls or WebSocket probe sends, or null
      check.secrets_index: >-
        (int64) The index of the log entry that last changed the header values or the password; 0 if there are none.
        `restore` uses it to decide whether a backup's secrets are current
      check.statuses:
      check.more_text:
      check.more_json:
      check.more_send:
      check.connect:
      check.pin:
      check.insecure: (int32)
      check.age:
      check.age.seconds: (int32)
      check.peers:
      check.secret_url: (int32)
      check.also:
      weight: (int32 or int64) An int64 from 2^31 on
      away: (array) The maintenance windows, in order, including past windows that still count against the budget
      away[].from: (date)
      away[].until: (date)
      away[].reason:
      applied_index: *index
      name: (string) The display name; empty if it is the id. This field and the following can be absent
      group:
      owner:
      former_owners: (array) The transfers, in order, each with the follower's running totals at that moment
      former_owners[].owner: (string) The id of the owner before the transfer; empty if there was none
      former_owners[].until: (date) The moment of the transfer
      former_owners[].up_ms: (int64) Milliseconds up
      former_owners[].down_ms: (int64) Milliseconds down
      former_owners[].maintenance_ms: (int64) Milliseconds in maintenance
      former_owners[].unmeasured_ms: (int64) Milliseconds unmeasured
      former_owners[].points: "(int64) Points: earned - penalties + adjusted"
  owners:
    for: each owner
    fields:
      _id: &owner (string) The owner's id
      owner: *owner
      name: (string) The name; empty if it is the id
      email: (string) The email address; may be empty
      account: (string) The payment account; may be empty
      earlier_email: (string) The address that is also notified of a changed account, for 60 days after it was replaced
      email_changed_at: (date or null) When that address was replaced
      account_changed_at: (date or null) When the account was last changed
      applied_index: *index
      holder: (string) The name of the account's holder; empty if it is the owner's name
      street: (string) The street of the postal address; may be empty
      building: (string) The building number; may be empty
      postcode: (string) The postcode; may be empty
      town: (string) The town; empty if the owner has no postal address
      country: (string) The country's ISO 3166 code; empty if the owner has no postal address
      erased_index: (int64) The log index of the latest `OWNER ERASE`; 0 if there was none
      removed: (boolean) Whether `OWNER REMOVE` has marked the owner as added by mistake
  audit:
    for: each entry of the audit trail
    notes: Times inside `old` and `new` are milliseconds since the epoch.
    like: AuditEntry
    fields:
      _id: (int64) The entry's serial number
      serial: (int64)
      at: (date)
      user:
      action:
      follower:
      owner:
      old:
      new:
      applied_index: *index
      in_browser: (boolean) Whether a browser form made the change; false for an uploaded sheet
      act: (int64) The number that all entries of one sheet, form or undo share; 0 for a single change
      act_kind: (string) `sheet`, `form` or `undo`; empty for a single change
  corrections:
    for: each follower whose downtime a correction has excused, and each withdrawal of that
    notes: >-
      `outages` and the documents of earlier days stay as they were measured. To correct them, subtract `spans` and add `withdrawn`;
      `super-node rewards` does that.
    fields:
      _id: (object) The follower and the start of the first span, in this order
      _id.node: *follower
      _id.from: (date) When the first span begins
      _id.revision: (int64) Only if `revision` is not 0
      node: *follower
      correction: (string) The correction's id
      at: (date) When the correction was made
      reason: (string) The reason given
      withdrawn: (array) The excused time that became downtime again. Such a document has no `spans`
      withdrawn[].from: (date) When the span begins
      withdrawn[].until: (date) When the span ends
      reason_ids: (array) The `reason_id` of each span's outage
      revision: (int64) Tells documents with the same start apart; 0 until the follower's first withdrawal
      spans: (array) The downtime that became maintenance, in order
      spans[].from: &span_from (date) When the span begins
      spans[].until: &span_until (date) When the span ends
      applied_index: *index
  windows:
    for: each window of `FLEET ANNOUNCE`
    fields:
      _id: &window (string) The window's id
      window: *window
      group: (string) The group; empty for all followers or one follower
      follower: (string) The id of that one follower; otherwise empty
      reason: (string) The announced reason
      from: (date) When the first occurrence begins
      seconds: (int32) The length
      zone: (string) The time zone of a weekly window; empty if the window is not repeated, or was canceled
      changed_at: (date or null) When the window was announced or canceled; null if that was not recorded
      next_week: (int32) The first repetition that is not in `spans` yet, in weeks since `from`
      spans: (array) The occurrences of the last 35 days and of the next two weeks
      spans[].from: *span_from
      spans[].until: *span_until
      applied_index: *index
  claims:
    for: each claim
    notes: >-
      If a rejected claim is accepted later, the accepted claim replaces it.
    fields:
      _id: (object) The follower and the claim id, in this order
      _id.node: *follower
      _id.claim: (string) The claim id
      node: *follower
      amount: (int64) Points claimed; negative if an undone payout returned them
      at: (date) When the claim was made
      accepted: (boolean) False if the claim exceeded the balance
      balance: (int64) The balance after the claim
      applied_index: *index
      payout: >-
        (string) The name of the payout that made the claim; empty for the follower's own claim. Absent if
        that was not recorded
      owner: >-
        (string) The id of the owner whose points the claim has taken; empty if there is none. Present only in accepted
        own claims whose payment is tracked. Such a claim waits for payment until it has a document in `paid_claims`
  paid_claims:
    for: each own claim that is marked as paid
    fields:
      _id: (object) The same as the claim's `_id`
      _id.node: *follower
      _id.claim: (string) The claim id
      node: *follower
      id: (string) The claim id
      at: (date) When the claim was marked as paid
      applied_index: *index
  adjustments:
    for: each adjustment
    fields:
      _id: (object) The follower and the adjustment id, in this order
      _id.node: *follower
      _id.adjust: (string) The adjustment id
      node: *follower
      amount: (int64) Points added; negative if points were deducted
      at: (date) When the adjustment was made
      reason: (string) The reason given
      balance: (int64) The balance after the adjustment
      applied_index: *index
  payouts:
    for: each payout
    like: payout
    fields:
      _id: (string) The payout's name, which its claims have in `payout`
      begun_at: (date) When the payout began
      complete_at: (date or null)
      paid_at: (date or null)
      undone_at: (date or null)
      members: (boolean) Whether the cluster's own nodes take part
      min: (int64)
      followers: (int64) The number of followers claimed for
      points: (int64) The total points claimed
      applied_index: *index
      period:
      plan:
      sha256:
      pages: (int32)
      rules: (int32)
      totals: (object or null) The sums, once the payout is complete. total + carried + remainder = budget + carried_in − withheld debts
      totals.currency: (string) The currency of all amounts
      totals.budget: (string) The pools, what is earned without a pool, and the back pay that earlier budgets cover
      totals.carried_in: (string) What the owners were owed before the payout
      totals.back_pay: (string) The part of the budget that pays for corrections to earlier periods
      totals.total: (string) The sum to pay
      totals.carried: (string) What is carried to the next payout
      totals.remainder: (string) The part of the pool that nobody gets
  payments:
    for: each page of the result of a payout of money
    notes: >-
      Amounts are decimal strings, which are exact at any size. A page counts only if the payout has the same `sha256`.
      These documents are the calculation, and they remain after an undo or a return. For what was paid, query
      [`journal`](#journal).
    fields:
      _id: (object) The key
      _id.payout: &payout_name (string) The payout's name
      _id.page: &page (int32) The page's number, from 0
      payout: *payout_name
      page: *page
      sha256: (string) The hash of the payout's record file
      lines: (array) What each follower has earned for each of its owners
      lines[].follower: (string) The follower's id
      lines[].owner: &share_owner (string) The owner's id; empty if there was none
      lines[].weight_ms: &weight_ms (int64) Weight × milliseconds enrolled, up to 2^63 − 1
      lines[].large_weight_ms: &large_weight_ms (string) The exact value of `weight_ms` if it is larger; otherwise empty
      lines[].up_ms: &up_ms (int64) Milliseconds up
      lines[].down_ms: &down_ms (int64) Milliseconds down
      lines[].maintenance_ms: &maintenance_ms (int64) Milliseconds in maintenance
      lines[].unmeasured_ms: &unmeasured_ms (int64) Milliseconds unmeasured
      lines[].points: &points (int64) Earned − penalties + adjusted
      lines[].payable_points: (int64) The points, not below zero, less those that another claim has taken
      lines[].excused_ms: &excused_ms (int64) The part of the maintenance that was measured as down, and then excused
      lines[].group: (string) The group whose budget pays the line; empty for the plan's own pool or rate
      lines[].corrections: (string) What `FLEET CORRECT` has set, with user and reason
      lines[].corrected_points: (int64) What those corrections add to the points that are paid
      lines[].factor: (string) The factor for its uptime, from 0 to 1
      lines[].flagged: (boolean) Whether too little of its time was measured
      lines[].amount: (string) The amount, rounded down
      back_pay: (array) What corrections to earlier periods add
      back_pay[].period: (string) The corrected period
      back_pay[].follower: (string) The follower's id
      back_pay[].owner: *share_owner
      back_pay[].paid: (string) What that line has got so far
      back_pay[].due: (string) What it earns with the corrected times
      back_pay[].amount: (string) The difference
      back_pay[].from_unspent: (string) The part that the budget of the corrected period covers
      back_pay[].group: (string) The group whose budget covers the rest; empty for the plan's own pool or rate
      payments: (array) What each owner gets. amount + carried = earned + back_pay + carried_in − debt, but not below zero
      payments[].owner: *payee
      payments[].name: (string) The owner's name at the time of the payout
      payments[].account: (string) Its account at that time; may be empty
      payments[].account_changed_at: (date or null) When the account changed, if that was after the period began
      payments[].earned: (string) The exact sum of its lines, rounded down, up to the plan's cap
      payments[].back_pay: (string) The sum of its back pay
      payments[].carried_in: (string) Its balance before the payout, if that is above zero
      payments[].debt: (string) Its balance before the payout, without the sign, if that is below zero
      payments[].amount: (string) The amount to pay
      payments[].carried: (string) What is carried to the next payout
      payments[].held: (string) Why it is carried, `no account` or `below minimum`; otherwise empty
      applied_index: *index
  journal:
    for: each transaction of the books
    notes: >-
      A transaction is never changed. Each entry moves an amount from its `debit` account to its `credit` account. Amounts
      are decimal strings; `$toDecimal` keeps 34 digits of them. This query returns what each owner was paid, less the
      returned payments:
    query: |
      db.journal.aggregate([
        {$unwind: "$entries"},
        {$match: {$or: [
          {"entries.credit": "paid", "entries.debit": {$ne: "paid"}},
          {"entries.debit": "paid", "entries.credit": {$ne: "paid"}}]}},
        {$group: {
          _id: {owner: "$entries.owner", currency: "$currency"},
          paid: {$sum: {$multiply: [
            {$toDecimal: "$entries.amount"},
            {$cond: [{$eq: ["$entries.credit", "paid"]}, 1, -1]}]}}}}])
    fields:
      _id: &transaction (int64) The transaction's serial number, from 1 and without gaps
      serial: *transaction
      at: (date) When the transaction was made
      date: (date) The moment for which it counts in a year's totals. A period's credits count at the period's end, and a booking at noon of its day
      user: (string) Who made it; `(ledger)` if the ledger has completed the books by itself
      action: >-
        (`open`, `import`, `book`, `approve`, `approve part`, `approve token`, `prepare`, `export`, `mark`, `settle`, `undo`, `cancel`, `confirm`, `take back`,
        `revive`, `reopen`, `debit`, `reject`, `return`, `unmatched`, `redate`, `doubt`, `adjust` or `move`) `open` begins a payout, and `import` a payout that was made
        outside the books, such as one from a list; `book` has its entries. `mark` is `payout --paid`, with its entries in `settle`. `undo` has its
        entries in `cancel`. `prepare` has the recipients of an `export`. `take back` is `money return`, and `revive` is
        `money confirm` of a returned or cancelled payment. `debit`, `reject` and `return` come from a bank's reply.
        `doubt` has a restore's [owners to check](../operating/restore.md#owners-to-check), and moves no money.
        `reopen` reverses a mistaken `confirm` or `settle`, and has its date. `unmatched` keeps a booking that is in no balance. `redate` moves a payment into the year of the bank's date
      currency: (string) The currency of all entries
      decimals: (int32) The currency's decimals
      payout: (string) The payout's name; may be empty
      page: (int32) The page's number for `book` and `prepare`; otherwise 0
      key: (string) The id of `adjust` and `move`, the run of `prepare` and `export`, the fingerprint of `approve` and `approve part`, the token of `approve token`, the seed of own ids for `open` and `import`, or the payment of a `confirm` without entries
      reason: (string) Why it was made; may be empty
      file: (object or null) The payment file of an `export`
      file.format: (string) `sepa`, `safe` or `paypal`
      file.name: (string) The file's name, as the user gave it
      file.execute_on: (string) The execution date, as in `2027-01-04`
      file.settings: (string) JSON with the keys of `payouts` that the file depends on
      booking: (object) What the bank has reported. Only the transactions of `MONEY BANK` have it
      booking.subject: (string) The id of the payment or the file
      booking.message: (string) The kind of message, such as `camt.053`
      booking.day: (string) The booking date as the bank has written it, as in `2027-01-04`; may be empty
      booking.reference: (string) The bank's reference; may be empty
      booking.amount: (string) The reported amount; may be empty
      booking.number: (int32) Which of the payment's debits, or returns, of that day it is, from 1
      booking.is_duplicate: (boolean) Whether the transfer has come back as a duplicate
      booking.owner: (string) For `unmatched` without a payout, the owner that the id or the account identifies; otherwise empty
      booking.is_return: (boolean) For `unmatched`, whether it is a return
      entries: (array) The entries; may be empty
      entries[].kind: >-
        (`earned`, `back pay`, `reversed`, `adjustment`, `moved`, `carried`, `prepared`, `overpaid`, `refunded`, `noted`, `redated`, `reopened`,
        `other balance`, `unknown balance`, `other account`, `maybe sent`, `maybe unsent`,
        `missing entries`, `due`, `paid`, `returned` or
        `cancelled`) The last four are a payment's new state. `reversed` takes back a credit of an undone payout.
        `carried` takes over a balance from an imported payout. `overpaid` is a further debit of a paid payment, and
        `refunded` its return. A payment's `redated` entries add up to zero. `prepared` and `noted` move no money
      entries[].owner: *payee
      entries[].debit: &book_account >-
        (`owed`, `pending`, `paid`, `budget`, `adjustments` or `clearing`) The first three are the owner's accounts, and
        the others are the payer's
      entries[].credit: *book_account
      entries[].amount: (string) The amount, above zero
      entries[].payment: (string) The id of the payment that the entry changes; may be empty
      entries[].account: (string) The recipient's payment account for `due` and `prepared`; otherwise empty
      entries[].name: (string) The recipient's name for `due` and `prepared`; otherwise empty
      entries[].address: (object or null) The recipient's postal address for `prepared`, if the owner has one
      entries[].address.street: (string) The street; may be empty
      entries[].address.building: (string) The building number; may be empty
      entries[].address.postcode: (string) The postcode; may be empty
      entries[].address.town: (string) The town
      entries[].address.country: (string) The country's ISO 3166 code
      applied_index: *index
  plans:
    for: each change of the pay plan
    notes: A plan applies from its `period` on, or from `from` if no period has that name. For the same period, the highest `serial` counts.
    fields:
      _id: &plan_serial (int32) The change's serial number, from 1
      serial: *plan_serial
      at: (date) When the plan was changed
      user: (string) Who changed it; `(config.yaml)` for a change of the nodes' files
      source: (`config.yaml` or `plan set`) Where the plan comes from
      period: (string) The plan's first period
      from: (date) When that period begins
      unit: (`month`, `week` or `day`) The length of period that the plan's amounts are for
      plan: (string) The plan as JSON; empty if there is no plan from that period on
      approval: (boolean) Whether approval was on when the plan was set
      applied_index: *index
  periods:
    for: each pay period, including the 35 that are planned
    fields:
      _id: &period_number (int32) The period's place, from 0
      number: *period_number
      period: &period (string) The period's name
      from: (date) When it begins
      until: (date) When it ends
      zone: (string) Its time zone
      length_ms: (int64) The length of the whole month, week or day
      planned_at: (date) When the leader first wrote it into the log
      closed_at: (date or null) When every follower's figures were complete
      corrected_at: (date or null) When a correction last changed its figures after that
      expired_at: (date or null) When the ledger dropped its figures
      applied_index: *index
  shares:
    for: each follower and pay period
    notes: It is complete once the period is closed.
    fields:
      _id: (object) The key
      _id.node: &share_node (string) The follower's id
      _id.period: *period
      node: *share_node
      period: *period
      parts: (array) The figures of each span with one owner, in order
      parts[].owner: (string) The owner's id. If it is empty before the first owner was named, the span is that owner's
      parts[].until: (date) The span's end
      parts[].weight_ms: *weight_ms
      parts[].large_weight_ms: *large_weight_ms
      parts[].up_ms: *up_ms
      parts[].down_ms: *down_ms
      parts[].maintenance_ms: *maintenance_ms
      parts[].unmeasured_ms: *unmeasured_ms
      parts[].points: *points
      parts[].excused_ms: *excused_ms
      parts[].group: (string or null) The follower's group at the span's end; null before rules version 10
      gained_before: (int64) The points of earlier periods, without the periods' losses
      cut: (object) The follower's running totals at the end of its latest span, which `restore` needs
      cut.at: (date) That moment
      cut.up_ms: *up_ms
      cut.down_ms: *down_ms
      cut.maintenance_ms: *maintenance_ms
      cut.unmeasured_ms: *unmeasured_ms
      cut.points: *points
      cut.gained: (int64) The points of all periods that have ended, without the periods' losses
      applied_index: *index
  pauses:
    for: each time that MongoDB was [disabled](../operating/mongodb.md#run-without-mongodb)
    fields:
      _id: (date) The same as `from`
      from: (date) When the missing history begins
      until: (date) When MongoDB was enabled again
      applied_index: *index
  paused_days:
    for: each checked or pushing service and each day that ended while MongoDB was disabled
    notes: Unlike in `days`, the times are those of that day alone. Later corrections do not change them.
    fields:
      _id: (object) The key
      _id.node: (string) The same as `node`
      _id.day: (date) The same as `day`
      node: (string) The follower's id
      day: (date) The start of the day, UTC
      up_s: (double) Seconds up
      down_s: (double) Seconds down
      maintenance_s: (double) Seconds in maintenance
      unmeasured_s: (double) Seconds unmeasured
      mean_ms: (int32 or null) The mean response time
      applied_index: *index
  projection:
    for: the cluster
    notes: It is the checkpoint that records how far the copy has progressed.
    fields:
      _id: (string) The cluster's name
      applied_index: (int64) MongoDB has every change up to this log index
      projected_index: >-
        (int64) The `applied_index` that the cluster's log had recorded for MongoDB when this checkpoint was written. A cluster
        whose log has a lower one has [returned to an older state](../operating/restore.md#after-a-return-to-a-vm-snapshot)
      written_by: (int32) The id of the node that wrote the checkpoint
      at: (date) When the checkpoint was written
      format: (int32) The format version of all documents. If the field is absent, the version is 1
      rewrite_index: >-
        (int64) Only after MongoDB was restored to an older state or disabled: documents are missing until `applied_index` reaches this index
      look_again: >-
        (boolean) True for about a minute after the leader has found MongoDB restored to an older state. The leader
        then compares all balances again
      ignored_ttl_days: >-
        (int32) Only after a restore whose `database.intervals_ttl_days` would have shortened the retention: that value.
        The longer retention stays until the key has another value
      cluster_id: >-
        (string) The id of the cluster that owns the database, as in `RAFT INFO`. Absent if that was not recorded

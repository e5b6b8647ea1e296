log record 1:
  header of a file: <8sIIQQ
  record: <IIQQQQ
snapshot file and backup 1:
  header: <8sIIQQII
  chunk: <II
  footer: <IIQQI4s
state in a snapshot 3:
  applied_index: int
  applied_term: int
  kv.at_ms: int
  kv.values: dict[bytes, bytes]
  kv.buckets: int
  kv.expiry.at_ms: dict[bytes, int]
  kv.versions.recent: dict[bytes, int]
  kv.versions.older: dict[bytes, int]
  kv.versions.floor: int
  kv.versions.turned: int
  kv.versions.weighed: int
  kv.versions.weight: int
  kv.versions.limit: int
  sessions.by_name: dict[bytes, Session]
  sessions.taken_bytes: int
  sessions.tombstones: list[int]
  sessions.hours: list[list[int]]
  ledger.policy: Policy | None
  ledger.followers.members: list[str]
  ledger.followers.counts: dict[str, int]
  ledger.followers.in_order: list[Follower]
  ledger.followers.idle: dict[int, None]
  ledger.intervals.last: int
  ledger.intervals.open: OpenInterval | None
  ledger.intervals.closed: dict[int, ClosedInterval]
  ledger.claims: dict[str, Claim]
  ledger.refused_claims: dict[str, Claim]
  ledger.adjustments: dict[str, Adjustment]
  ledger.payouts: dict[str, Payout]
  ledger.outbox.max_bytes: int
  ledger.outbox.projected_index: int
  ledger.outbox.dropped_rows: int
  ledger.outbox.overflowing: bool
  ledger.outbox.bytes: int
  ledger.outbox.record_rows: int
  ledger.outbox.records: list[IntervalRecord]
  ledger.outbox.rows: list[Claim | Adjustment | BanRow | DayRow]
  Adjustment:
  - tag adjustment
  - node str
  - amount int
  - at int
  - reason str
  - balance int
  - applied_index int
  - id str
  BanRow:
  - tag ban
  - node str
  - from int
  - until int
  - reason str
  - ended_by str | None
  - applied_index int
  Claim:
  - tag claim
  - node str
  - amount int
  - at int
  - accepted bool
  - balance int
  - applied_index int
  - id str
  - penalty int
  ClosedInterval:
  - interval int
  - opened_at int
  - due_at int
  - closed_at int
  - leader int
  - term int
  - expected int
  - hit int
  - missed int
  - excused int
  - earned int
  - penalties int
  - excuse str | None
  DayRow:
  - tag day
  - node str
  - day int
  - amount int
  - earned int
  - penalties int
  - claimed int
  - adjusted int
  - answered int
  - missed int
  - excused int
  - applied_index int
  Follower:
  - node str
  - kind str
  - address str
  - state str
  - amount int
  - earned int
  - penalties int
  - claimed int
  - adjusted int
  - misses_in_row int
  - spam int
  - banned_until int | None
  - ban_reason str | None
  - pardon_reason str | None
  - joined_at int
  - updated_at int
  - applied_index int
  - ordinal int
  - departed bool
  - banned_at int
  - next_turn int
  - excused_in_row int
  - answered int
  - missed int
  - excused int
  - judged_interval int
  - judged_at int
  - judged_balance int
  - history bytes
  IntervalRecord:
  - applied_index int
  - interval ClosedInterval
  - outcome_count int
  - outcomes bytes
  OpenInterval:
  - number int
  - opened_at int
  - due_at int
  - leader int
  - term int
  - policy Policy
  - turns dict[str, bytes | None]
  - answered int
  - excuse str | None
  Payout:
  - total int
  - least int
  - done int
  Policy:
    interval_ms: int
    reward: int
    penalty: int
    ban_threshold: int
    ban_cooldown_s: int
    max_spam: int
    follower_version: str | tuple[str, ...]
    excuse_above_percent: int
    outcomes: str
    turn_every: int
  Session:
  - last_ms int
  - size int
  - answers dict[int, bytes]
  IntervalRecord.outcomes: list[tuple[str, int, int, int, bytes | None]]
state in a snapshot 4:
  applied_index: int
  applied_term: int
  kv.at_ms: int
  kv.values: dict[bytes, bytes]
  kv.buckets: int
  kv.expiry.at_ms: dict[bytes, int]
  kv.versions.recent: dict[bytes, int]
  kv.versions.older: dict[bytes, int]
  kv.versions.floor: int
  kv.versions.turned: int
  kv.versions.weighed: int
  kv.versions.weight: int
  kv.versions.limit: int
  sessions.by_name: dict[bytes, Session]
  sessions.taken_bytes: int
  sessions.tombstones: list[int]
  sessions.hours: list[list[int]]
  ledger.policy: Policy | None
  ledger.followers.members: list[str]
  ledger.followers.counts: dict[str, int]
  ledger.followers.in_order: list[Follower]
  ledger.followers.idle: dict[int, None]
  ledger.intervals.last: int
  ledger.intervals.open: OpenInterval | None
  ledger.intervals.closed: dict[int, ClosedInterval]
  ledger.claims: dict[str, Claim]
  ledger.refused_claims: dict[str, Claim]
  ledger.adjustments: dict[str, Adjustment]
  ledger.payouts: dict[str, Payout]
  ledger.outbox.max_bytes: int
  ledger.outbox.projected_index: int
  ledger.outbox.dropped_rows: int
  ledger.outbox.overflowing: bool
  ledger.outbox.bytes: int
  ledger.outbox.record_rows: int
  ledger.outbox.records: list[IntervalRecord]
  ledger.outbox.rows: list[Claim | Adjustment | BanRow | DayRow]
  Adjustment:
  - tag adjustment
  - node str
  - amount int
  - at int
  - reason str
  - balance int
  - applied_index int
  - id str
  BanRow:
  - tag ban
  - node str
  - from int
  - until int
  - reason str
  - ended_by str | None
  - applied_index int
  Claim:
  - tag claim
  - node str
  - amount int
  - at int
  - accepted bool
  - balance int
  - applied_index int
  - id str
  - penalty int
  ClosedInterval:
  - interval int
  - opened_at int
  - due_at int
  - closed_at int
  - leader int
  - term int
  - expected int
  - hit int
  - missed int
  - excused int
  - earned int
  - penalties int
  - excuse str | None
  DayRow:
  - tag day
  - node str
  - day int
  - amount int
  - earned int
  - penalties int
  - claimed int
  - adjusted int
  - answered int
  - missed int
  - excused int
  - applied_index int
  Follower:
  - node str
  - kind str
  - address str
  - state str
  - amount int
  - earned int
  - penalties int
  - claimed int
  - adjusted int
  - misses_in_row int
  - spam int
  - banned_until int | None
  - ban_reason str | None
  - pardon_reason str | None
  - joined_at int
  - updated_at int
  - applied_index int
  - ordinal int
  - departed bool
  - banned_at int
  - next_turn int
  - excused_in_row int
  - answered int
  - missed int
  - excused int
  - judged_interval int
  - judged_at int
  - judged_balance int
  - history bytes
  IntervalRecord:
  - applied_index int
  - interval ClosedInterval
  - outcome_count int
  - outcomes bytes
  OpenInterval:
  - number int
  - opened_at int
  - due_at int
  - leader int
  - term int
  - policy Policy
  - turns dict[str, bytes | None]
  - answered int
  - excuse str | None
  Payout:
  - total int
  - least int
  - done int
  Policy:
    interval_ms: int
    reward: int
    penalty: int
    ban_threshold: int
    ban_cooldown_s: int
    max_spam: int
    follower_version: str | tuple[str, ...]
    excuse_above_percent: int
    outcomes: str
    turn_every: int
  Session:
  - last_ms int
  - size int
  - answers dict[int, bytes]
  IntervalRecord.outcomes: list[tuple[str, int, int, int, bytes | None]]
term and vote 1:
  file: <8sIIQB7sQ
identity 2:
  Founder:
    id: int
    host: str
    raft_port: int
    client_port: int
    http_port: int
  Identity:
    format_version: int
    cluster: str
    node_id: int
    created_at: str
    identity: str
    founding: tuple[Founder, ...]
    cluster_id: str
frame between nodes 1:
  header: '>4sBBHIII'
documents in MongoDB 1:
  rewards:
    node: str
    kind: str
    address: str
    state: str
    amount: int64
    earned: int64
    penalties: int64
    claimed: int64
    adjusted: int64
    misses_in_row: int
    spam: int
    banned_until: date | None
    ban_reason: str | None
    pardon_reason: str | None
    joined_at: date
    updated_at: date
    applied_index: int64
  intervals:
    interval: int
    node: str
    opened_at: date
    due_at: date
    closed_at: date
    outcome: str
    delta: int64
    amount: int64
    data: bytes | None
    leader: int
    term: int64
    applied_index: int64
  summary:
    interval: int
    opened_at: date
    due_at: date
    closed_at: date
    leader: int
    term: int64
    expected: int
    hit: int
    missed: int
    excused: int
    earned: int64
    penalties: int64
    excuse: str | None
  days:
    node: str
    day: date
    amount: int64
    earned: int64
    penalties: int64
    claimed: int64
    adjusted: int64
    answered: int64
    missed: int64
    excused: int64
    applied_index: int64
  bans:
    node: str
    from: date
    until: date
    reason: str
    ended_by: str | None
    applied_index: int64
  claims:
    node: str
    amount: int64
    at: date
    accepted: bool
    balance: int64
    applied_index: int64
  adjustments:
    node: str
    amount: int64
    at: date
    reason: str
    balance: int64
    applied_index: int64
messages between nodes 2:
  AppendEntries:
  - tag ae
  - term int
  - leader_id int
  - prev_log_index int
  - prev_log_term int
  - entries tuple[Entry, ...]
  - leader_commit int
  - round int = 0
  AppendEntriesResponse:
  - tag aer
  - term int
  - success bool
  - match_index int
  - round int = 0
  - prev_log_index int = 0
  - conflict_index int = 0
  - conflict_term int = 0
  - full bool = False
  Configured:
  - tag cf
  - file bytes
  Delivered:
  - tag pud
  - position int
  DigestReport:
  - tag dr
  - index int
  - digest str
  - wanted bool = False
  - bytes_hash str = ''
  Entry:
  - index int
  - term int
  - kind int
  - data bytes
  Figures:
    version: str = ''
    compiled: bool = False
    commands_s: float = …
    latency_p99_ms: float | None = None
    fsync_p99_ms: float | None = None
    clients: int = 0
    disk_free_bytes: int = 0
    applied_index: int = 0
    certificate_expires: int = 0
    users_digest: str = ''
    newest_rules: int = 0
    database_state: str = 'ok'
    backup_at: int = 0
    problems: tuple[Problem, ...] = ()
    problem_starts: tuple[tuple[tuple[str, str], int], ...] = ()
  FiguresPong:
  - tag po
  - nonce int
  - sent_ms int
  - figures Figures = …
  - wall_ms int = 0
  - identity str = ''
  - confirmed tuple[int, int] = (0, 0)
  - moved_to Server | None = None
  - standing Standing | None = None
  - schema Schema = …
  Forward:
  - tag fw
  - request_id int
  - protocol int
  - commands list[list[bytes]]
  - session bytes = b''
  - number int = 0
  - received int | None = None
  ForwardReply:
  - tag fwr
  - request_id int
  - replies list[bytes]
  - error str | None = None
  Found:
  - tag fo
  - interval int
  - findings dict[str, bytes]
  Hello:
    cluster: str
    protocol: int
    from_id: int
    to_id: int
    run_id: str
    identity: str = ''
    cluster_id: str = ''
    host: str = ''
    raft_port: int = 0
    to_identity: str = ''
    newest_rules: int = 1
    confirmed: tuple[int, int] = (0, 0)
    dialed: tuple[str, int] = ('', 0)
  InstallSnapshot:
  - tag is
  - term int
  - leader_id int
  - last_index int
  - last_term int
  - offset int
  - total int
  - data bytes
  InstallSnapshotResponse:
  - tag isr
  - term int
  - last_index int
  - wanted int
  Ping:
  - tag pi
  - nonce int
  - sent_ms int
  Pong:
  - tag po
  - nonce int
  - sent_ms int
  - figures Figures = …
  - wall_ms int = 0
  - identity str = ''
  - confirmed tuple[int, int] = (0, 0)
  - moved_to Server | None = None
  - standing Standing | None = None
  - schema Schema = …
  Problem:
    code: str
    subject: str = ''
    since: int = 0
    text: str
    detail: str = ''
    fix: str
  Published:
  - tag pu
  - position int
  - messages list[tuple[bytes, bytes, bool]]
  ReadIndexRequest:
  - tag ri
  - term int
  - request_id int
  ReadIndexResponse:
  - tag rir
  - term int
  - request_id int
  - read_index int
  - ok bool
  Refused:
    cause: str
    reason: str
  RequestVote:
  - tag rv
  - term int
  - candidate_id int
  - last_log_index int
  - last_log_term int
  - pre_vote bool = False
  - transfer bool = False
  - voter_identity str = ''
  - founding bool = False
  RequestVoteResponse:
  - tag rvr
  - term int
  - vote_granted bool
  - pre_vote bool = False
  Schema:
  - version int = 1
  - names frozenset[str] = …
  - defaults dict[str, str] = …
  Server:
  - id int
  - host str
  - raft_port int
  - client_port int
  - http_port int
  - identity str = ''
  Standing:
  - priority int
  - majority_ms int
  - degraded bool = False
  TimeoutNow:
  - tag tn
  - term int
  - manual bool = False
  TrialReply:
  - tag trr
  - number int
  - code str
  - saw str
  - ms int | None = None
  - note str | None = None
  TrialRequest:
  - tag tr
  - number int
  - words list[bytes]
  Welcome:
    node_id: int
    run_id: str
    identity: str = ''
    cluster_id: str = ''
    newest_rules: int = 1
    confirmed: tuple[int, int] = (0, 0)
entries of the log:
  CommandBatch:
  - at_ms int
  - commands list[list[bytes]]
  Configuration:
  - voters tuple[int, ...]
  - learners tuple[int, ...] = ()
  - servers tuple[Server, ...] = ()
  - cluster_id str = ''
  - promote tuple[int, ...] = ()
  Member:
    id: str
    address: str
  Policy:
    interval_ms: int
    reward: int
    penalty: int
    ban_threshold: int
    ban_cooldown_s: int
    max_spam: int
    follower_version: str | tuple[str, ...]
    excuse_above_percent: int = 30
    outcomes: str = 'all'
    turn_every: int = 1
  Server:
  - id int
  - host str
  - raft_port int
  - client_port int
  - http_port int
  - identity str = ''
  Transaction:
  - watched list[tuple[bytes, int]]
  - commands list[list[bytes]]
state in a snapshot 5:
  applied_index: int
  applied_term: int
  kv.at_ms: int
  kv.values: dict[bytes, bytes]
  kv.buckets: int
  kv.expiry.at_ms: dict[bytes, int]
  kv.versions.recent: dict[bytes, int]
  kv.versions.older: dict[bytes, int]
  kv.versions.floor: int
  kv.versions.turned: int
  kv.versions.weighed: int
  kv.versions.weight: int
  kv.versions.limit: int
  sessions.by_name: dict[bytes, Session]
  sessions.taken_bytes: int
  sessions.tombstones: list[int]
  sessions.hours: list[list[int]]
  ledger.policy: Policy | None
  ledger.followers.members: list[str]
  ledger.followers.counts: dict[str, int]
  ledger.followers.in_order: list[Follower]
  ledger.followers.idle: dict[int, None]
  ledger.intervals.last: int
  ledger.intervals.open: OpenInterval | None
  ledger.intervals.closed: dict[int, ClosedInterval]
  ledger.claims: dict[str, Claim | PayoutClaim]
  ledger.refused_claims: dict[str, Claim]
  ledger.adjustments: dict[str, Adjustment]
  ledger.payouts: dict[str, Payout]
  ledger.payout_records: dict[str, PayoutRecord]
  ledger.outbox.max_bytes: int
  ledger.outbox.projected_index: int
  ledger.outbox.dropped_rows: int
  ledger.outbox.overflowing: bool
  ledger.outbox.bytes: int
  ledger.outbox.record_rows: int
  ledger.outbox.records: list[IntervalRecord]
  ledger.outbox.rows: list[Claim | PayoutClaim | PayoutRecord | Adjustment | BanRow | DayRow]
  Adjustment:
  - tag adjustment
  - node str
  - amount int
  - at int
  - reason str
  - balance int
  - applied_index int
  - id str
  BanRow:
  - tag ban
  - node str
  - from int
  - until int
  - reason str
  - ended_by str | None
  - applied_index int
  Claim:
  - tag claim
  - node str
  - amount int
  - at int
  - accepted bool
  - balance int
  - applied_index int
  - id str
  - penalty int
  ClosedInterval:
  - interval int
  - opened_at int
  - due_at int
  - closed_at int
  - leader int
  - term int
  - expected int
  - hit int
  - missed int
  - excused int
  - earned int
  - penalties int
  - excuse str | None
  DayRow:
  - tag day
  - node str
  - day int
  - amount int
  - earned int
  - penalties int
  - claimed int
  - adjusted int
  - answered int
  - missed int
  - excused int
  - applied_index int
  Follower:
  - node str
  - kind str
  - address str
  - state str
  - amount int
  - earned int
  - penalties int
  - claimed int
  - adjusted int
  - misses_in_row int
  - spam int
  - banned_until int | None
  - ban_reason str | None
  - pardon_reason str | None
  - joined_at int
  - updated_at int
  - applied_index int
  - ordinal int
  - departed bool
  - banned_at int
  - next_turn int
  - excused_in_row int
  - answered int
  - missed int
  - excused int
  - judged_interval int
  - judged_at int
  - judged_balance int
  - history bytes
  IntervalRecord:
  - applied_index int
  - interval ClosedInterval
  - outcome_count int
  - outcomes bytes
  OpenInterval:
  - number int
  - opened_at int
  - due_at int
  - leader int
  - term int
  - policy Policy
  - turns dict[str, bytes | None]
  - answered int
  - excuse str | None
  Payout:
  - total int
  - least int
  - done int
  PayoutClaim:
  - tag payout claim
  - node str
  - amount int
  - at int
  - accepted bool
  - balance int
  - applied_index int
  - id str
  - penalty int
  - payout str
  PayoutRecord:
  - tag payout
  - begun_at int
  - complete_at int | None
  - paid_at int | None
  - undone_at int | None
  - members bool
  - min int
  - followers int
  - points int
  - applied_index int
  - name str
  - run str
  - undone int | None
  Policy:
    interval_ms: int
    reward: int
    penalty: int
    ban_threshold: int
    ban_cooldown_s: int
    max_spam: int
    follower_version: str | tuple[str, ...]
    excuse_above_percent: int
    outcomes: str
    turn_every: int
  Session:
  - last_ms int
  - size int
  - answers dict[int, bytes]
  IntervalRecord.outcomes: list[tuple[str, int, int, int, bytes | None]]
new in MongoDB:
  payouts:
    begun_at: date
    complete_at: date | None
    paid_at: date | None
    undone_at: date | None
    members: bool
    min: int64
    followers: int64
    points: int64
    applied_index: int64
  claims:
    payout: str
  terms:
    node: str
    check: Check | None
    weight: int
    away: tuple[Away, ...]
    applied_index: int64
  terms.check:
    url: str
    status: int | None
    text: str | None
    within_ms: int | None
    certificate_days: int | None
  outages:
    node: str
    from: date
    until: date
    reason_id: int
    applied_index: int64
    code: str
    reason: str
  owners:
    owner: str
    name: str
    email: str
    account: str
    earlier_email: str
    email_changed_at: date | None
    account_changed_at: date | None
    applied_index: int64
  audit:
    serial: int64
    at: date
    user: str
    action: str
    follower: str | None
    owner: str | None
    old: bytes
    new: bytes
    applied_index: int64
  corrections:
    node: str
    correction: str
    at: date
    reason: str
    spans: tuple[tuple[date, date], ...]
    applied_index: int64
  windows:
    window: str
    group: str
    reason: str
    from: date
    seconds: int
    zone: str
    next_week: int
    spans: tuple[tuple[date, date], ...]
    applied_index: int64
  periods:
    number: int
    period: str
    from: date
    until: date
    zone: str
    length_ms: int64
    planned_at: date
    closed_at: date | None
    corrected_at: date | None
    expired_at: date | None
    applied_index: int64
  plans:
    serial: int
    at: date
    user: str
    source: str
    period: str
    from: date
    unit: str
    plan: str
    approval: bool
    applied_index: int64
  shares.parts:
    owner: str
    until: date
    weight_ms: int64
    up_ms: int64
    down_ms: int64
    maintenance_ms: int64
    unmeasured_ms: int64
    points: int64
  shares.cut:
    at: date
    up_ms: int64
    down_ms: int64
    maintenance_ms: int64
    unmeasured_ms: int64
    points: int64
    gained: int64
  terms.away:
    from: date
    until: date
    reason: str
  intervals:
    excuse: str | None
    why: str
    seen: list
  intervals.seen:
    node: int
    at: date | None
    code: str
    saw: str
    ms: int | None
state in a snapshot 6:
  applied_index: int
  applied_term: int
  kv.at_ms: int
  kv.values: dict[bytes, bytes]
  kv.buckets: int
  kv.expiry.at_ms: dict[bytes, int]
  kv.versions.recent: dict[bytes, int]
  kv.versions.older: dict[bytes, int]
  kv.versions.floor: int
  kv.versions.turned: int
  kv.versions.weighed: int
  kv.versions.weight: int
  kv.versions.limit: int
  sessions.by_name: dict[bytes, Session]
  sessions.taken_bytes: int
  sessions.tombstones: list[int]
  sessions.hours: list[list[int]]
  ledger.policy: Policy | None
  ledger.followers.members: list[str]
  ledger.followers.counts: dict[str, int]
  ledger.followers.in_order: list[Follower]
  ledger.followers.idle: dict[int, None]
  ledger.intervals.last: int
  ledger.intervals.open: OpenInterval | None
  ledger.intervals.closed: dict[int, ClosedInterval]
  ledger.claims: dict[str, Claim | PayoutClaim]
  ledger.refused_claims: dict[str, Claim]
  ledger.adjustments: dict[str, Adjustment]
  ledger.payouts: dict[str, Payout]
  ledger.payout_records: dict[str, PayoutRecord]
  ledger.outbox.max_bytes: int
  ledger.outbox.projected_index: int
  ledger.outbox.dropped_rows: int
  ledger.outbox.overflowing: bool
  ledger.outbox.bytes: int
  ledger.outbox.record_rows: int
  ledger.outbox.records: list[IntervalRecord]
  ledger.outbox.rows: list[Claim | PayoutClaim | PayoutRecord | Adjustment | BanRow | DayRow]
  Adjustment:
  - tag adjustment
  - node str
  - amount int
  - at int
  - reason str
  - balance int
  - applied_index int
  - id str
  BanRow:
  - tag ban
  - node str
  - from int
  - until int
  - reason str
  - ended_by str | None
  - applied_index int
  Claim:
  - tag claim
  - node str
  - amount int
  - at int
  - accepted bool
  - balance int
  - applied_index int
  - id str
  - penalty int
  ClosedInterval:
  - interval int
  - opened_at int
  - due_at int
  - closed_at int
  - leader int
  - term int
  - expected int
  - hit int
  - missed int
  - excused int
  - earned int
  - penalties int
  - excuse str | None
  DayRow:
  - tag day
  - node str
  - day int
  - amount int
  - earned int
  - penalties int
  - claimed int
  - adjusted int
  - answered int
  - missed int
  - excused int
  - applied_index int
  Follower:
  - node str
  - kind str
  - address str
  - state str
  - amount int
  - earned int
  - penalties int
  - claimed int
  - adjusted int
  - misses_in_row int
  - spam int
  - banned_until int | None
  - ban_reason str | None
  - pardon_reason str | None
  - joined_at int
  - updated_at int
  - applied_index int
  - ordinal int
  - departed bool
  - banned_at int
  - next_turn int
  - excused_in_row int
  - answered int
  - missed int
  - excused int
  - judged_interval int
  - judged_at int
  - judged_balance int
  - history bytes
  IntervalRecord:
  - applied_index int
  - interval ClosedInterval
  - outcome_count int
  - outcomes bytes
  OpenInterval:
  - number int
  - opened_at int
  - due_at int
  - leader int
  - term int
  - policy Policy
  - turns dict[str, bytes | None]
  - answered int
  - excuse str | None
  Payout:
  - total int
  - least int
  - done int
  PayoutClaim:
  - tag payout claim
  - node str
  - amount int
  - at int
  - accepted bool
  - balance int
  - applied_index int
  - id str
  - penalty int
  - payout str
  PayoutRecord:
  - tag payout
  - begun_at int
  - complete_at int | None
  - paid_at int | None
  - undone_at int | None
  - members bool
  - min int
  - followers int
  - points int
  - applied_index int
  - name str
  - run str
  - undone int | None
  Policy:
    interval_ms: int
    reward: int
    penalty: int
    ban_threshold: int
    ban_cooldown_s: int
    max_spam: int
    follower_version: str | tuple[str, ...]
    excuse_above_percent: int
    outcomes: str
    turn_every: int
  Session:
  - last_ms int
  - size int
  - answers dict[int, bytes]
  IntervalRecord.outcomes: list[tuple[str, int, int, int, bytes | None]]
confirmed.json:
  Confirmed:
    marks: dict[str, tuple[int, int]]
    crc: int
    cluster_id: str = ''
state in a snapshot 7:
  applied_index: int
  applied_term: int
  kv.at_ms: int
  kv.values: dict[bytes, bytes]
  kv.buckets: int
  kv.expiry.at_ms: dict[bytes, int]
  kv.versions.recent: dict[bytes, int]
  kv.versions.older: dict[bytes, int]
  kv.versions.floor: int
  kv.versions.turned: int
  kv.versions.weighed: int
  kv.versions.weight: int
  kv.versions.limit: int
  sessions.by_name: dict[bytes, Session]
  sessions.taken_bytes: int
  sessions.tombstones: list[int]
  sessions.hours: list[list[int]]
  ledger.policy: Policy | None
  ledger.followers.members: list[str]
  ledger.followers.counts: dict[str, int]
  ledger.followers.in_order: list[Follower]
  ledger.followers.idle: dict[int, None]
  ledger.intervals.last: int
  ledger.intervals.open: OpenInterval | None
  ledger.intervals.verdict: Verdict | None
  ledger.intervals.closed: dict[int, ClosedInterval]
  ledger.claims: dict[str, Claim | PayoutClaim]
  ledger.refused_claims: dict[str, Claim]
  ledger.adjustments: dict[str, Adjustment]
  ledger.payouts: dict[str, Payout]
  ledger.payout_records: dict[str, PayoutRecord]
  ledger.outbox.max_bytes: int
  ledger.outbox.projected_index: int
  ledger.outbox.dropped_rows: int
  ledger.outbox.overflowing: bool
  ledger.outbox.bytes: int
  ledger.outbox.record_rows: int
  ledger.outbox.records: list[IntervalRecord]
  ledger.outbox.rows: list[Claim | PayoutClaim | PayoutRecord | Adjustment | BanRow | DayRow]
  Adjustment:
  - tag adjustment
  - node str
  - amount int
  - at int
  - reason str
  - balance int
  - applied_index int
  - id str
  BanRow:
  - tag ban
  - node str
  - from int
  - until int
  - reason str
  - ended_by str | None
  - applied_index int
  Claim:
  - tag claim
  - node str
  - amount int
  - at int
  - accepted bool
  - balance int
  - applied_index int
  - id str
  - penalty int
  ClosedInterval:
  - interval int
  - opened_at int
  - due_at int
  - closed_at int
  - leader int
  - term int
  - expected int
  - hit int
  - missed int
  - excused int
  - earned int
  - penalties int
  - excuse str | None
  DayRow:
  - tag day
  - node str
  - day int
  - amount int
  - earned int
  - penalties int
  - claimed int
  - adjusted int
  - answered int
  - missed int
  - excused int
  - applied_index int
  Follower:
  - node str
  - kind str
  - address str
  - state str
  - amount int
  - earned int
  - penalties int
  - claimed int
  - adjusted int
  - misses_in_row int
  - spam int
  - banned_until int | None
  - ban_reason str | None
  - pardon_reason str | None
  - joined_at int
  - updated_at int
  - applied_index int
  - ordinal int
  - departed bool
  - banned_at int
  - next_turn int
  - excused_in_row int
  - answered int
  - missed int
  - excused int
  - judged_interval int
  - judged_at int
  - judged_balance int
  - history bytes
  IntervalRecord:
  - applied_index int
  - interval ClosedInterval
  - outcome_count int
  - outcomes bytes
  OpenInterval:
  - number int
  - opened_at int
  - due_at int
  - leader int
  - term int
  - policy Policy
  - turns dict[str, bytes | None]
  - answered int
  - excuse str | None
  Payout:
  - total int
  - least int
  - done int
  PayoutClaim:
  - tag payout claim
  - node str
  - amount int
  - at int
  - accepted bool
  - balance int
  - applied_index int
  - id str
  - penalty int
  - payout str
  PayoutRecord:
  - tag payout
  - begun_at int
  - complete_at int | None
  - paid_at int | None
  - undone_at int | None
  - members bool
  - min int
  - followers int
  - points int
  - applied_index int
  - name str
  - run str
  - undone int | None
  Policy:
    interval_ms: int
    reward: int
    penalty: int
    ban_threshold: int
    ban_cooldown_s: int
    max_spam: int
    follower_version: str | tuple[str, ...]
    excuse_above_percent: int
    outcomes: str
    turn_every: int
  Session:
  - last_ms int
  - size int
  - answers dict[int, bytes]
  Verdict:
  - closed ClosedInterval
  - mass bool
  - pinged list[str]
  IntervalRecord.outcomes: list[tuple[str, int, int, int, bytes | None]]
state in a snapshot 8:
  applied_index: int
  applied_term: int
  kv.at_ms: int
  kv.values: dict[bytes, bytes]
  kv.buckets: int
  kv.expiry.at_ms: dict[bytes, int]
  kv.versions.recent: dict[bytes, int]
  kv.versions.older: dict[bytes, int]
  kv.versions.floor: int
  kv.versions.turned: int
  kv.versions.weighed: int
  kv.versions.weight: int
  kv.versions.limit: int
  sessions.by_name: dict[bytes, Session]
  sessions.taken_bytes: int
  sessions.tombstones: list[int]
  sessions.hours: list[list[int]]
  ledger.policy: Policy | None
  ledger.followers.members: list[str]
  ledger.followers.counts: dict[str, int]
  ledger.followers.in_order: list[Follower]
  ledger.followers.idle: dict[int, None]
  ledger.intervals.last: int
  ledger.intervals.open: OpenInterval | None
  ledger.intervals.verdict: Verdict | None
  ledger.intervals.closed: dict[int, ClosedInterval]
  ledger.claims: dict[str, Claim | PayoutClaim]
  ledger.refused_claims: dict[str, Claim]
  ledger.adjustments: dict[str, Adjustment]
  ledger.payouts: dict[str, Payout]
  ledger.payout_records: dict[str, PayoutRecord]
  ledger.outbox.max_bytes: int
  ledger.outbox.projected_index: int
  ledger.outbox.dropped_rows: int
  ledger.outbox.overflowing: bool
  ledger.outbox.bytes: int
  ledger.outbox.record_rows: int
  ledger.outbox.records: list[IntervalRecord]
  ledger.outbox.rows: list[Claim | PayoutClaim | PayoutRecord | Adjustment | BanRow | DayRow]
  users.lines: dict[str, str]
  Adjustment:
  - tag adjustment
  - node str
  - amount int
  - at int
  - reason str
  - balance int
  - applied_index int
  - id str
  BanRow:
  - tag ban
  - node str
  - from int
  - until int
  - reason str
  - ended_by str | None
  - applied_index int
  Claim:
  - tag claim
  - node str
  - amount int
  - at int
  - accepted bool
  - balance int
  - applied_index int
  - id str
  - penalty int
  ClosedInterval:
  - interval int
  - opened_at int
  - due_at int
  - closed_at int
  - leader int
  - term int
  - expected int
  - hit int
  - missed int
  - excused int
  - earned int
  - penalties int
  - excuse str | None
  DayRow:
  - tag day
  - node str
  - day int
  - amount int
  - earned int
  - penalties int
  - claimed int
  - adjusted int
  - answered int
  - missed int
  - excused int
  - applied_index int
  Follower:
  - node str
  - kind str
  - address str
  - state str
  - amount int
  - earned int
  - penalties int
  - claimed int
  - adjusted int
  - misses_in_row int
  - spam int
  - banned_until int | None
  - ban_reason str | None
  - pardon_reason str | None
  - joined_at int
  - updated_at int
  - applied_index int
  - ordinal int
  - departed bool
  - banned_at int
  - next_turn int
  - excused_in_row int
  - answered int
  - missed int
  - excused int
  - judged_interval int
  - judged_at int
  - judged_balance int
  - history bytes
  IntervalRecord:
  - applied_index int
  - interval ClosedInterval
  - outcome_count int
  - outcomes bytes
  OpenInterval:
  - number int
  - opened_at int
  - due_at int
  - leader int
  - term int
  - policy Policy
  - turns dict[str, bytes | None]
  - answered int
  - excuse str | None
  Payout:
  - total int
  - least int
  - done int
  PayoutClaim:
  - tag payout claim
  - node str
  - amount int
  - at int
  - accepted bool
  - balance int
  - applied_index int
  - id str
  - penalty int
  - payout str
  PayoutRecord:
  - tag payout
  - begun_at int
  - complete_at int | None
  - paid_at int | None
  - undone_at int | None
  - members bool
  - min int
  - followers int
  - points int
  - applied_index int
  - name str
  - run str
  - undone int | None
  Policy:
    interval_ms: int
    reward: int
    penalty: int
    ban_threshold: int
    ban_cooldown_s: int
    max_spam: int
    follower_version: str | tuple[str, ...]
    excuse_above_percent: int
    outcomes: str
    turn_every: int
  Session:
  - last_ms int
  - size int
  - answers dict[int, bytes]
  Verdict:
  - closed ClosedInterval
  - mass bool
  - pinged list[str]
  IntervalRecord.outcomes: list[tuple[str, int, int, int, bytes | None]]
state in a snapshot 9:
  applied_index: int
  applied_term: int
  kv.at_ms: int
  kv.values: dict[bytes, bytes]
  kv.buckets: int
  kv.expiry.at_ms: dict[bytes, int]
  kv.versions.recent: dict[bytes, int]
  kv.versions.older: dict[bytes, int]
  kv.versions.floor: int
  kv.versions.turned: int
  kv.versions.weighed: int
  kv.versions.weight: int
  kv.versions.limit: int
  sessions.by_name: dict[bytes, Session]
  sessions.taken_bytes: int
  sessions.tombstones: list[int]
  sessions.hours: list[list[int]]
  ledger.policy: Policy | None
  ledger.followers.members: list[str]
  ledger.followers.counts: dict[str, int]
  ledger.followers.in_order: list[Follower]
  ledger.followers.idle: dict[int, None]
  ledger.intervals.last: int
  ledger.intervals.open: OpenInterval | None
  ledger.intervals.verdict: Verdict | None
  ledger.intervals.closed: dict[int, ClosedInterval]
  ledger.claims: dict[str, Claim | PayoutClaim]
  ledger.refused_claims: dict[str, Claim]
  ledger.adjustments: dict[str, Adjustment]
  ledger.payouts: dict[str, Payout]
  ledger.payout_records: dict[str, PayoutRecord]
  ledger.outbox.max_bytes: int
  ledger.outbox.projected_index: int
  ledger.outbox.dropped_rows: int
  ledger.outbox.overflowing: bool
  ledger.outbox.bytes: int
  ledger.outbox.record_rows: int
  ledger.outbox.records: list[IntervalRecord]
  ledger.outbox.rows: list[Claim | PayoutClaim | PayoutRecord | Adjustment | BanRow | DayRow]
  users.lines: dict[str, str]
  Adjustment:
  - tag adjustment
  - node str
  - amount int
  - at int
  - reason str
  - balance int
  - applied_index int
  - id str
  BanRow:
  - tag ban
  - node str
  - from int
  - until int
  - reason str
  - ended_by str | None
  - applied_index int
  Claim:
  - tag claim
  - node str
  - amount int
  - at int
  - accepted bool
  - balance int
  - applied_index int
  - id str
  - penalty int
  ClosedInterval:
  - interval int
  - opened_at int
  - due_at int
  - closed_at int
  - leader int
  - term int
  - expected int
  - hit int
  - missed int
  - excused int
  - earned int
  - penalties int
  - excuse str | None
  DayRow:
  - tag day
  - node str
  - day int
  - amount int
  - earned int
  - penalties int
  - claimed int
  - adjusted int
  - answered int
  - missed int
  - excused int
  - applied_index int
  Follower:
  - node str
  - kind str
  - address str
  - state str
  - amount int
  - earned int
  - penalties int
  - claimed int
  - adjusted int
  - misses_in_row int
  - spam int
  - banned_until int | None
  - ban_reason str | None
  - pardon_reason str | None
  - joined_at int
  - updated_at int
  - applied_index int
  - ordinal int
  - departed bool
  - banned_at int
  - next_turn int
  - excused_in_row int
  - answered int
  - missed int
  - excused int
  - judged_interval int
  - judged_at int
  - judged_balance int
  - history bytes
  IntervalRecord:
  - applied_index int
  - interval ClosedInterval
  - outcome_count int
  - outcomes bytes
  OpenInterval:
  - number int
  - opened_at int
  - due_at int
  - leader int
  - term int
  - policy Policy
  - turns dict[str, bytes | None]
  - answered int
  - excuse str | None
  Payout:
  - total int
  - least int
  - done int
  PayoutClaim:
  - tag payout claim
  - node str
  - amount int
  - at int
  - accepted bool
  - balance int
  - applied_index int
  - id str
  - penalty int
  - payout str
  PayoutRecord:
  - tag payout
  - begun_at int
  - complete_at int | None
  - paid_at int | None
  - undone_at int | None
  - members bool
  - min int
  - followers int
  - points int
  - applied_index int
  - name str
  - run str
  - undone int | None
  Policy:
    interval_ms: int
    reward: int
    penalty: int
    ban_threshold: int
    ban_cooldown_s: int
    max_spam: int
    follower_version: str | tuple[str, ...]
    excuse_above_percent: int
    outcomes: str
    turn_every: int
  Session:
  - last_ms int
  - size int
  - answers dict[int, bytes]
  Verdict:
  - closed ClosedInterval
  - mass bool
  - pinged list[str]
  IntervalRecord.outcomes: list[tuple[str, int, int, int, bytes | None]]
state in a snapshot 10:
  applied_index: int
  applied_term: int
  kv.at_ms: int
  kv.values: dict[bytes, bytes]
  kv.buckets: int
  kv.expiry.at_ms: dict[bytes, int]
  kv.versions.recent: dict[bytes, int]
  kv.versions.older: dict[bytes, int]
  kv.versions.floor: int
  kv.versions.turned: int
  kv.versions.weighed: int
  kv.versions.weight: int
  kv.versions.limit: int
  sessions.by_name: dict[bytes, Session]
  sessions.taken_bytes: int
  sessions.tombstones: list[int]
  sessions.hours: list[list[int]]
  ledger.policy: Policy | None
  ledger.followers.members: list[str]
  ledger.followers.counts: dict[str, int]
  ledger.followers.in_order: list[Follower]
  ledger.followers.idle: dict[int, None]
  ledger.intervals.last: int
  ledger.intervals.open: OpenInterval | None
  ledger.intervals.verdict: Verdict | None
  ledger.intervals.closed: dict[int, ClosedInterval]
  ledger.claims: dict[str, Claim | PayoutClaim]
  ledger.refused_claims: dict[str, Claim]
  ledger.adjustments: dict[str, Adjustment]
  ledger.payouts: dict[str, Payout]
  ledger.payout_records: dict[str, PayoutRecord]
  ledger.notices.kept: list[Notice]
  ledger.notices.ban_ends: list[tuple[int, str]]
  ledger.notices.excused: int
  ledger.notices.outbox_at: int
  ledger.notices.addresses: dict[str, tuple[str, bool]]
  ledger.notices.lease: Lease | None
  ledger.notices.marks: dict[str, str]
  ledger.outbox.max_bytes: int
  ledger.outbox.projected_index: int
  ledger.outbox.dropped_rows: int
  ledger.outbox.overflowing: bool
  ledger.outbox.bytes: int
  ledger.outbox.record_rows: int
  ledger.outbox.records: list[IntervalRecord]
  ledger.outbox.rows: list[Claim | PayoutClaim | PayoutRecord | Adjustment | BanRow | DayRow]
  ledger.outbox.terms: dict[str, Terms]
  ledger.intervals.decided: Decided | None
  ledger.terms.latest: dict[str, Terms]
  ledger.terms.at_open: dict[str, Terms]
  ledger.terms.away_rules: AwayRules | None
  ledger.trails: dict[str, Trail]
  users.lines: dict[str, str]
  Adjustment:
  - tag adjustment
  - node str
  - amount int
  - at int
  - reason str
  - balance int
  - applied_index int
  - id str
  Away:
  - from int
  - until int
  - reason str
  AwayRules:
    away_budget_s: int
    away_budget_per: str
    away_notice_s: int
  BanRow:
  - tag ban
  - node str
  - from int
  - until int
  - reason str
  - ended_by str | None
  - applied_index int
  Check:
  - url str
  - status int | None
  - text str | None
  - within_ms int | None
  - certificate_days int | None
  Claim:
  - tag claim
  - node str
  - amount int
  - at int
  - accepted bool
  - balance int
  - applied_index int
  - id str
  - penalty int
  ClosedInterval:
  - interval int
  - opened_at int
  - due_at int
  - closed_at int
  - leader int
  - term int
  - expected int
  - hit int
  - missed int
  - excused int
  - earned int
  - penalties int
  - excuse str | None
  DayRow:
  - tag day
  - node str
  - day int
  - amount int
  - earned int
  - penalties int
  - claimed int
  - adjusted int
  - answered int
  - missed int
  - excused int
  - applied_index int
  Decided:
  - outcomes dict[str, int]
  - findings Findings
  - cut_off list[int]
  Findings:
  - names list[str]
  - by_node dict[int, bytes]
  Follower:
  - node str
  - kind str
  - address str
  - state str
  - amount int
  - earned int
  - penalties int
  - claimed int
  - adjusted int
  - misses_in_row int
  - spam int
  - banned_until int | None
  - ban_reason str | None
  - pardon_reason str | None
  - joined_at int
  - updated_at int
  - applied_index int
  - ordinal int
  - departed bool
  - banned_at int
  - next_turn int
  - excused_in_row int
  - answered int
  - missed int
  - excused int
  - judged_interval int
  - judged_at int
  - judged_balance int
  - history bytes
  IntervalRecord:
  - applied_index int
  - interval ClosedInterval
  - outcome_count int
  - outcomes bytes
  Lease:
  - run str
  - turn int
  - until int
  Notice:
  - serial int
  - at int
  - kind str
  - about str
  - number int
  - of int
  - text str
  OpenInterval:
  - number int
  - opened_at int
  - due_at int
  - leader int
  - term int
  - policy Policy
  - turns dict[str, bytes | None]
  - answered int
  - excuse str | None
  Payout:
  - total int
  - least int
  - done int
  PayoutClaim:
  - tag payout claim
  - node str
  - amount int
  - at int
  - accepted bool
  - balance int
  - applied_index int
  - id str
  - penalty int
  - payout str
  PayoutRecord:
  - tag payout
  - begun_at int
  - complete_at int | None
  - paid_at int | None
  - undone_at int | None
  - members bool
  - min int
  - followers int
  - points int
  - applied_index int
  - name str
  - run str
  - undone int | None
  Policy:
    interval_ms: int
    reward: int
    penalty: int
    ban_threshold: int
    ban_cooldown_s: int
    max_spam: int
    follower_version: str | tuple[str, ...]
    excuse_above_percent: int
    outcomes: str
    turn_every: int
  Session:
  - last_ms int
  - size int
  - answers dict[int, bytes]
  Terms:
  - tag terms
  - node str
  - check Check | None
  - weight int
  - away tuple[Away, ...]
  - applied_index int
  Trail:
  - latest tuple[bytes, ...]
  - last_miss bytes
  - points bytes
  Verdict:
  - closed ClosedInterval
  - mass bool
  - pinged list[str]
  Why:
  - interval int
  - opened_at int
  - excuse str | None
  - found dict[int, bytes]
  - cut_off list[int]
  IntervalRecord.outcomes: list[tuple[str, int, int, int, bytes | None] | tuple[str, int, int, int, bytes | None,
    bytes]]
state in a snapshot 11:
  applied_index: int
  applied_term: int
  kv.at_ms: int
  kv.values: dict[bytes, bytes]
  kv.buckets: int
  kv.expiry.at_ms: dict[bytes, int]
  kv.versions.recent: dict[bytes, int]
  kv.versions.older: dict[bytes, int]
  kv.versions.floor: int
  kv.versions.turned: int
  kv.versions.weighed: int
  kv.versions.weight: int
  kv.versions.limit: int
  sessions.by_name: dict[bytes, Session]
  sessions.taken_bytes: int
  sessions.tombstones: list[int]
  sessions.hours: list[list[int]]
  ledger.policy: Policy | None
  ledger.followers.members: list[str]
  ledger.followers.counts: dict[str, int]
  ledger.followers.in_order: list[Follower]
  ledger.followers.idle: dict[int, None]
  ledger.intervals.last: int
  ledger.intervals.open: OpenInterval | None
  ledger.intervals.verdict: Verdict | None
  ledger.intervals.closed: dict[int, ClosedInterval]
  ledger.claims: dict[str, Claim | PayoutClaim | OwnClaim]
  ledger.own_claims.paid: dict[str, PaidClaim]
  ledger.refused_claims: dict[str, Claim]
  ledger.adjustments: dict[str, Adjustment]
  ledger.payouts: dict[str, Payout]
  ledger.payout_records: dict[str, PayoutRecord]
  ledger.notices.kept: list[Notice]
  ledger.notices.ban_ends: list[tuple[int, str]]
  ledger.notices.excused: int
  ledger.notices.outbox_at: int
  ledger.notices.addresses: dict[str, tuple[str, bool]]
  ledger.notices.lease: Lease | None
  ledger.notices.marks: dict[str, str]
  ledger.outbox.max_bytes: int
  ledger.outbox.projected_index: int
  ledger.outbox.dropped_rows: int
  ledger.outbox.overflowing: bool
  ledger.outbox.bytes: int
  ledger.outbox.record_rows: int
  ledger.outbox.records: list[IntervalRecord]
  ledger.outbox.rows: list[Claim | PayoutClaim | OwnClaim | PayoutRecord | PaidClaim | Adjustment | Owner | Window
    | CorrectionRow | Period | PageRow | BanRow | DayRow | OutageRow | AuditEntry | FiguresRow]
  ledger.outbox.terms: dict[str, Terms]
  ledger.intervals.decided: Decided | None
  ledger.terms.latest: dict[str, Terms]
  ledger.terms.at_open: dict[str, Terms]
  ledger.terms.away_rules: AwayRules | None
  ledger.trails: dict[str, Trail]
  ledger.notices.watched: dict[str, Watch]
  ledger.notices.unmeasured: dict[str, Unmeasured]
  ledger.notices.probed: int
  ledger.timeline: Timeline
  ledger.owners: dict[str, Owner]
  ledger.audit_trail.entries: list[AuditEntry]
  ledger.corrections: dict[str, Correction]
  ledger.terms.windows: dict[str, Window]
  ledger.fleet_lease: Lease | None
  ledger.periods.in_order: list[Period]
  ledger.periods.swept: int
  ledger.pay_pages: dict[str, PageRow]
  users.lines: dict[str, str]
  Account:
  - until int
  - health int
  - lasted_ms int
  - up_ms int
  - unmeasured_ms int
  - down_ms int
  - maintenance_ms int
  - reason int
  - outages bytes
  - passed bool
  - retired bool
  - untimed Untimed | None
  - removed bool
  Adjustment:
  - tag adjustment
  - node str
  - amount int
  - at int
  - reason str
  - balance int
  - applied_index int
  - id str
  AuditEntry:
  - tag audit
  - serial int
  - at int
  - user str
  - action str
  - follower str | None
  - owner str | None
  - old bytes
  - new bytes
  - applied_index int
  Away:
  - from int
  - until int
  - reason str
  AwayRules:
    away_budget_s: int
    away_budget_per: str
    away_notice_s: int
  BackPay:
    period: str
    follower: str
    owner: str
    paid: str
    due: str
    amount: str
  BanRow:
  - tag ban
  - node str
  - from int
  - until int
  - reason str
  - ended_by str | None
  - applied_index int
  Check:
  - url str
  - status int | None
  - text str | None
  - within_ms int | None
  - certificate_days int | None
  - method str | None
  - body str | None
  - headers tuple[tuple[str, str], ...]
  - credentials str | None
  - json tuple[str, str, str] | None
  - fresh tuple[str, int] | None
  - redirects int
  - send str | None
  - secrets_index int
  - secrets_lost bool
  Claim:
  - tag claim
  - node str
  - amount int
  - at int
  - accepted bool
  - balance int
  - applied_index int
  - id str
  - penalty int
  ClosedInterval:
  - interval int
  - opened_at int
  - due_at int
  - closed_at int
  - leader int
  - term int
  - expected int
  - hit int
  - missed int
  - excused int
  - earned int
  - penalties int
  - excuse str | None
  Correction:
  - begins_at int
  - until int
  - typed bytes
  - reason str
  - follower str
  - group str
  - done int
  - total int
  - followers int
  - excused_ms int
  - incomplete int
  CorrectionRow:
  - tag correction
  - node str
  - correction str
  - at int
  - reason str
  - spans tuple[tuple[int, int], ...]
  - applied_index int
  Cut:
  - at int
  - up_ms int
  - down_ms int
  - maintenance_ms int
  - unmeasured_ms int
  - points int
  - gained int
  DayRow:
  - tag day
  - node str
  - day int
  - amount int
  - earned int
  - penalties int
  - claimed int
  - adjusted int
  - answered int
  - missed int
  - excused int
  - applied_index int
  - time Totals | None
  Decided:
  - outcomes dict[str, int]
  - findings Findings
  - cut_off list[int]
  - banned dict[str, int]
  Figures:
  - period str
  - gained_before int
  - parts list[Part]
  FiguresRow:
  - tag figures
  - node str
  - figures Figures
  - cut Cut
  - applied_index int
  Findings:
  - names list[str]
  - by_node dict[int, bytes]
  Follower:
  - node str
  - kind str
  - address str
  - state str
  - amount int
  - earned int
  - penalties int
  - claimed int
  - adjusted int
  - misses_in_row int
  - spam int
  - banned_until int | None
  - ban_reason str | None
  - pardon_reason str | None
  - joined_at int
  - updated_at int
  - applied_index int
  - ordinal int
  - departed bool
  - banned_at int
  - next_turn int
  - excused_in_row int
  - answered int
  - missed int
  - excused int
  - judged_interval int
  - judged_at int
  - judged_balance int
  - history bytes
  - account bytes
  - tally bytes
  FormerOwner:
  - owner str
  - until int
  - up_ms int
  - down_ms int
  - maintenance_ms int
  - unmeasured_ms int
  - points int
  IntervalRecord:
  - applied_index int
  - interval ClosedInterval
  - outcome_count int
  - outcomes bytes
  Lease:
  - run str
  - turn int
  - until int
  Line:
    follower: str
    owner: str
    weight_ms: int
    up_ms: int
    down_ms: int
    maintenance_ms: int
    unmeasured_ms: int
    points: int
    payable_points: int
    factor: str
    flagged: bool
    amount: str
  Notice:
  - serial int
  - at int
  - kind str
  - about str
  - number int
  - of int
  - text str
  - to str
  OfPeriod:
  - period str
  - plan str
  - sha256 str
  - pages int
  - totals Sums | None
  OpenInterval:
  - number int
  - opened_at int
  - due_at int
  - leader int
  - term int
  - policy Policy
  - turns dict[str, bytes | None]
  - answered int
  - excuse str | None
  - seed bytes
  - banned tuple[str, ...]
  - windows dict[str, str]
  OutageRow:
  - tag outage
  - node str
  - from int
  - until int
  - reason_id int
  - applied_index int
  OwnClaim:
  - tag own claim
  - node str
  - amount int
  - at int
  - accepted bool
  - balance int
  - applied_index int
  - id str
  - penalty int
  - owner str
  Owner:
  - tag owner
  - owner str
  - name str
  - email str
  - account str
  - earlier_email str
  - email_changed_at int | None
  - account_changed_at int | None
  - applied_index int
  Page:
    lines: tuple[Line, ...]
    back_pay: tuple[BackPay, ...]
    payments: tuple[Payment, ...]
  PageRow:
  - tag page
  - payout str
  - page int
  - sha256 str
  - content bytes
  - applied_index int
  PaidClaim:
  - tag paid claim
  - node str
  - id str
  - at int
  - applied_index int
  Part:
  - owner str
  - until int
  - weight_ms int
  - up_ms int
  - down_ms int
  - maintenance_ms int
  - unmeasured_ms int
  - points int
  Payment:
    owner: str
    name: str
    account: str
    account_changed_at: int | None
    earned: str
    back_pay: str
    carried_in: str
    amount: str
    carried: str
    held: str
  Payout:
  - total int
  - least int
  - done int
  PayoutClaim:
  - tag payout claim
  - node str
  - amount int
  - at int
  - accepted bool
  - balance int
  - applied_index int
  - id str
  - penalty int
  - payout str
  PayoutRecord:
  - tag payout
  - begun_at int
  - complete_at int | None
  - paid_at int | None
  - undone_at int | None
  - members bool
  - min int
  - followers int
  - points int
  - applied_index int
  - name str
  - run str
  - undone int | None
  - of_period OfPeriod | None
  Period:
  - tag period
  - number int
  - period str
  - from int
  - until int
  - zone str
  - length_ms int
  - planned_at int
  - closed_at int | None
  - corrected_at int | None
  - expired_at int | None
  - applied_index int
  Policy:
    interval_ms: int
    reward: int
    penalty: int
    ban_threshold: int
    ban_cooldown_s: int
    max_spam: int
    follower_version: str | tuple[str, ...]
    excuse_above_percent: int
    outcomes: str
    turn_every: int
  Session:
  - last_ms int
  - size int
  - answers dict[int, bytes]
  Sums:
    currency: str
    budget: str
    carried_in: str
    back_pay: str
    total: str
    carried: str
    remainder: str
  Tally:
  - cut Cut
  - kept dict[int, bytes]
  Terms:
  - tag terms
  - node str
  - check Check | None
  - weight int
  - away tuple[Away, ...]
  - applied_index int
  - name str
  - group str
  - owner str
  - former_owners tuple[FormerOwner, ...]
  Timeline:
  - began int
  - turn_ms int
  - gaps list[tuple[int, int]]
  - swept int
  Totals:
  - up_ms int
  - down_ms int
  - maintenance_ms int
  - unmeasured_ms int
  - untimed Untimed | None
  Trail:
  - latest tuple[bytes, ...]
  - last_miss bytes
  - points bytes
  Unmeasured:
  - so_far int
  - first list[str]
  - not_probed int
  - turns int
  - turns_without int
  - services int
  - probed int
  - examples list[str]
  Untimed:
  - answered int
  - missed int
  - turn_ms int
  Verdict:
  - closed ClosedInterval
  - mass bool
  - pinged list[str]
  Watch:
  - announced str
  - misses int
  - renewed_turns int
  - up_turns int
  - since int
  - reason int
  - outages int
  - long_outages int
  - certificate_notices int
  - in_ban bool
  Why:
  - interval int
  - opened_at int
  - excuse str | None
  - found dict[int, bytes]
  - cut_off list[int]
  Window:
  - tag window
  - window str
  - group str
  - reason str
  - from int
  - seconds int
  - zone str
  - next_week int
  - spans tuple[tuple[int, int], ...]
  - applied_index int
  IntervalRecord.outcomes: list[tuple[str, int, int, int, bytes | None] | tuple[str, int, int, int, bytes | None,
    bytes]]
state in a snapshot 12:
  applied_index: int
  applied_term: int
  kv.at_ms: int
  kv.values: dict[bytes, bytes]
  kv.buckets: int
  kv.expiry.at_ms: dict[bytes, int]
  kv.versions.recent: dict[bytes, int]
  kv.versions.older: dict[bytes, int]
  kv.versions.floor: int
  kv.versions.turned: int
  kv.versions.weighed: int
  kv.versions.weight: int
  kv.versions.limit: int
  sessions.by_name: dict[bytes, Session]
  sessions.taken_bytes: int
  sessions.tombstones: list[int]
  sessions.hours: list[list[int]]
  ledger.policy: Policy | None
  ledger.followers.members: list[str]
  ledger.followers.counts: dict[str, int]
  ledger.followers.in_order: list[Follower]
  ledger.followers.idle: dict[int, None]
  ledger.intervals.last: int
  ledger.intervals.open: OpenInterval | None
  ledger.intervals.verdict: Verdict | None
  ledger.intervals.closed: dict[int, ClosedInterval]
  ledger.claims: dict[str, Claim | PayoutClaim | OwnClaim]
  ledger.own_claims.paid: dict[str, PaidClaim]
  ledger.refused_claims: dict[str, Claim]
  ledger.adjustments: dict[str, Adjustment]
  ledger.payouts: dict[str, Payout]
  ledger.payout_records: dict[str, PayoutRecord]
  ledger.notices.kept: list[Notice]
  ledger.notices.ban_ends: list[tuple[int, str]]
  ledger.notices.excused: int
  ledger.notices.outbox_at: int
  ledger.notices.addresses: dict[str, tuple[str, bool]]
  ledger.notices.lease: Lease | None
  ledger.notices.marks: dict[str, str]
  ledger.outbox.max_bytes: int
  ledger.outbox.projected_index: int
  ledger.outbox.dropped_rows: int
  ledger.outbox.overflowing: bool
  ledger.outbox.bytes: int
  ledger.outbox.record_rows: int
  ledger.outbox.records: list[IntervalRecord]
  ledger.outbox.rows: list[Claim | PayoutClaim | OwnClaim | PayoutRecord | PaidClaim | Adjustment | Owner | Window
    | CorrectionRow | Period | PageRow | PlanChange | Transaction | BanRow | DayRow | OutageRow | AuditEntry | FiguresRow]
  ledger.outbox.terms: dict[str, Terms]
  ledger.intervals.decided: Decided | None
  ledger.terms.latest: dict[str, Terms]
  ledger.terms.at_open: dict[str, Terms]
  ledger.terms.away_rules: AwayRules | None
  ledger.trails: dict[str, Trail]
  ledger.notices.watched: dict[str, Watch]
  ledger.notices.unmeasured: dict[str, Unmeasured]
  ledger.notices.probed: int
  ledger.timeline: Timeline
  ledger.owners: dict[str, Owner]
  ledger.audit_trail.entries: list[AuditEntry]
  ledger.corrections: dict[str, Correction]
  ledger.terms.windows: dict[str, Window]
  ledger.fleet_lease: Lease | None
  ledger.periods.in_order: list[Period]
  ledger.periods.swept: int
  ledger.pay_pages: dict[str, PageRow]
  ledger.requests.by_id: dict[str, Request]
  ledger.edits.by_subject: dict[str, tuple[Edit, ...]]
  ledger.announcements.by_id: dict[str, Announcement]
  ledger.logins.by_user: dict[str, Login]
  ledger.logins.in_use: bool
  ledger.pushes.jobs: dict[str, Job]
  ledger.pushes.received_at: int
  ledger.pushes.interrupted_at: int
  ledger.plans.changes: list[PlanChange]
  ledger.plans.files: dict[str, PlanFile]
  ledger.books.journal: list[Transaction]
  ledger.books.queue: list[str]
  ledger.books.checked: dict[int, CheckedPage]
  users.lines: dict[str, str]
  Account:
  - until int
  - health int
  - lasted_ms int
  - up_ms int
  - unmeasured_ms int
  - down_ms int
  - maintenance_ms int
  - reason int
  - outages bytes
  - passed bool
  - retired bool
  - untimed Untimed | None
  - removed bool
  Address:
    street: str
    building: str
    postcode: str
    town: str
    country: str
  Adjustment:
  - tag adjustment
  - node str
  - amount int
  - at int
  - reason str
  - balance int
  - applied_index int
  - id str
  Announcement:
    id: str
    title: str
    text: str
    posted_at: int
    updated_at: int
  AuditEntry:
  - tag audit
  - serial int
  - at int
  - user str
  - action str
  - follower str | None
  - owner str | None
  - old bytes
  - new bytes
  - applied_index int
  - in_browser bool
  Away:
  - from int
  - until int
  - reason str
  AwayRules:
    away_budget_s: int
    away_budget_per: str
    away_notice_s: int
  BackPay:
    period: str
    follower: str
    owner: str
    paid: str
    due: str
    amount: str
    from_unspent: str
    group: str
  BanRow:
  - tag ban
  - node str
  - from int
  - until int
  - reason str
  - ended_by str | None
  - applied_index int
  Check:
  - url str
  - status int | None
  - text str | None
  - within_ms int | None
  - certificate_days int | None
  - method str | None
  - body str | None
  - headers tuple[tuple[str, str], ...]
  - credentials str | None
  - json tuple[str, str, str] | None
  - fresh tuple[str, int] | None
  - redirects int
  - send str | None
  - statuses str | None
  - more_text tuple[str, ...]
  - more_json tuple[tuple[str, str, str], ...]
  - more_send tuple[str, ...]
  - connect str | None
  - pin str | None
  - insecure bool
  - age tuple[str, int] | None
  - peers str | None
  - secrets_index int
  - secrets_lost bool
  - also tuple[Endpoint, ...]
  CheckedPage:
  - sha256 str
  - first str
  - last str
  - earned str
  - back_pay str
  - amount str
  - drawn_in str
  Claim:
  - tag claim
  - node str
  - amount int
  - at int
  - accepted bool
  - balance int
  - applied_index int
  - id str
  - penalty int
  ClosedInterval:
  - interval int
  - opened_at int
  - due_at int
  - closed_at int
  - leader int
  - term int
  - expected int
  - hit int
  - missed int
  - excused int
  - earned int
  - penalties int
  - excuse str | None
  Correction:
  - begins_at int
  - until int
  - typed bytes
  - reason str
  - follower str
  - group str
  - done int
  - total int
  - followers int
  - excused_ms int
  - incomplete int
  CorrectionRow:
  - tag correction
  - node str
  - correction str
  - at int
  - reason str
  - spans tuple[tuple[int, int], ...]
  - applied_index int
  Cut:
  - at int
  - up_ms int
  - down_ms int
  - maintenance_ms int
  - unmeasured_ms int
  - points int
  - gained int
  DayRow:
  - tag day
  - node str
  - day int
  - amount int
  - earned int
  - penalties int
  - claimed int
  - adjusted int
  - answered int
  - missed int
  - excused int
  - applied_index int
  - time Totals | None
  Decided:
  - outcomes dict[str, int]
  - findings Findings
  - cut_off list[int]
  - banned dict[str, int]
  Edit:
    field: str
    user: str
    at: int
    former: tuple[str, ...]
  Endpoint:
  - url str
  - status int | None
  - text str | None
  - within_ms int | None
  - certificate_days int | None
  - method str | None
  - body str | None
  - headers tuple[tuple[str, str], ...]
  - credentials str | None
  - json tuple[str, str, str] | None
  - fresh tuple[str, int] | None
  - redirects int
  - send str | None
  - statuses str | None
  - more_text tuple[str, ...]
  - more_json tuple[tuple[str, str, str], ...]
  - more_send tuple[str, ...]
  - connect str | None
  - pin str | None
  - insecure bool
  - age tuple[str, int] | None
  - peers str | None
  Entry:
  - kind str
  - owner str
  - debit str
  - credit str
  - amount str
  - payment str
  - account str
  - name str
  - address Address | None
  Figures:
  - period str
  - gained_before int
  - parts list[Part]
  FiguresRow:
  - tag figures
  - node str
  - figures Figures
  - cut Cut
  - applied_index int
  Findings:
  - names list[str]
  - by_node dict[int, bytes]
  Follower:
  - node str
  - kind str
  - address str
  - state str
  - amount int
  - earned int
  - penalties int
  - claimed int
  - adjusted int
  - misses_in_row int
  - spam int
  - banned_until int | None
  - ban_reason str | None
  - pardon_reason str | None
  - joined_at int
  - updated_at int
  - applied_index int
  - ordinal int
  - departed bool
  - banned_at int
  - next_turn int
  - excused_in_row int
  - answered int
  - missed int
  - excused int
  - judged_interval int
  - judged_at int
  - judged_balance int
  - history bytes
  - account bytes
  - tally bytes
  FormerOwner:
  - owner str
  - until int
  - up_ms int
  - down_ms int
  - maintenance_ms int
  - unmeasured_ms int
  - points int
  IntervalRecord:
  - applied_index int
  - interval ClosedInterval
  - outcome_count int
  - outcomes bytes
  Job:
  - every_s int
  - grace_s int
  - key str
  - issued_at int | None
  - pushed_at int | None
  - waits_until int
  - silent_ms int
  Lease:
  - run str
  - turn int
  - until int
  Line:
    follower: str
    owner: str
    weight_ms: int
    up_ms: int
    down_ms: int
    maintenance_ms: int
    unmeasured_ms: int
    points: int
    payable_points: int
    excused_ms: int
    group: str
    factor: str
    flagged: bool
    amount: str
  Login:
  - role str
  - email str
  - deleted bool
  - logged_in_at int | None
  - mailed_at list[int]
  - links list[Ticket]
  - sessions list[Ticket]
  - forms list[Ticket]
  Notice:
  - serial int
  - at int
  - kind str
  - about str
  - number int
  - of int
  - text str
  - to str
  OfPeriod:
  - period str
  - plan str
  - sha256 str
  - pages int
  - totals Sums | None
  - rules int
  OpenInterval:
  - number int
  - opened_at int
  - due_at int
  - leader int
  - term int
  - policy Policy
  - turns dict[str, bytes | None]
  - answered int
  - excuse str | None
  - seed bytes
  - banned tuple[str, ...]
  - windows dict[str, str]
  OutageRow:
  - tag outage
  - node str
  - from int
  - until int
  - reason_id int
  - applied_index int
  OwnClaim:
  - tag own claim
  - node str
  - amount int
  - at int
  - accepted bool
  - balance int
  - applied_index int
  - id str
  - penalty int
  - owner str
  Owner:
  - tag owner
  - owner str
  - name str
  - email str
  - account str
  - earlier_email str
  - email_changed_at int | None
  - account_changed_at int | None
  - applied_index int
  - holder str
  - street str
  - building str
  - postcode str
  - town str
  - country str
  Page:
    lines: tuple[Line, ...]
    back_pay: tuple[BackPay, ...]
    payments: tuple[Payment, ...]
  PageRow:
  - tag page
  - payout str
  - page int
  - sha256 str
  - content bytes
  - applied_index int
  PaidClaim:
  - tag paid claim
  - node str
  - id str
  - at int
  - applied_index int
  Part:
  - owner str
  - until int
  - weight_ms int
  - up_ms int
  - down_ms int
  - maintenance_ms int
  - unmeasured_ms int
  - points int
  - excused_ms int
  - group str | None
  - large_weight_ms str
  Payment:
    owner: str
    name: str
    account: str
    account_changed_at: int | None
    earned: str
    back_pay: str
    carried_in: str
    amount: str
    carried: str
    held: str
    debt: str
  PaymentFile:
    format: str
    name: str
    execute_on: str
    settings: str
  Payout:
  - total int
  - least int
  - done int
  PayoutClaim:
  - tag payout claim
  - node str
  - amount int
  - at int
  - accepted bool
  - balance int
  - applied_index int
  - id str
  - penalty int
  - payout str
  PayoutRecord:
  - tag payout
  - begun_at int
  - complete_at int | None
  - paid_at int | None
  - undone_at int | None
  - members bool
  - min int
  - followers int
  - points int
  - applied_index int
  - name str
  - run str
  - undone int | None
  - of_period OfPeriod | None
  Period:
  - tag period
  - number int
  - period str
  - from int
  - until int
  - zone str
  - length_ms int
  - planned_at int
  - closed_at int | None
  - corrected_at int | None
  - expired_at int | None
  - applied_index int
  PlanChange:
  - tag plan
  - serial int
  - at int
  - user str
  - source str
  - period str
  - from int
  - unit str
  - plan str
  - approval bool
  - applied_index int
  PlanFile:
    unit: str
    plan: str
    approval: bool
  Policy:
    interval_ms: int
    reward: int
    penalty: int
    ban_threshold: int
    ban_cooldown_s: int
    max_spam: int
    follower_version: str | tuple[str, ...]
    excuse_above_percent: int
    outcomes: str
    turn_every: int
  Request:
    id: str
    kind: str
    owner: str
    serial: int
    at: int
    user: str
    note: str
    follower: str
    from: int
    until: int
    evidence: tuple[bytes, ...]
    value: str
    holder: str
    old: str
    old_holder: str
    state: str
    closed_at: int
    closed_by: str
    reason: str
  Session:
  - last_ms int
  - size int
  - answers dict[int, bytes]
  Sums:
    currency: str
    budget: str
    carried_in: str
    back_pay: str
    total: str
    carried: str
    remainder: str
  Tally:
  - cut Cut
  - kept dict[int, bytes]
  Terms:
  - tag terms
  - node str
  - check Check | None
  - weight int
  - away tuple[Away, ...]
  - applied_index int
  - name str
  - group str
  - owner str
  - former_owners tuple[FormerOwner, ...]
  Ticket:
  - key str
  - until int
  - value str
  Timeline:
  - began int
  - turn_ms int
  - gaps list[tuple[int, int]]
  - swept int
  Totals:
  - up_ms int
  - down_ms int
  - maintenance_ms int
  - unmeasured_ms int
  - untimed Untimed | None
  Trail:
  - latest tuple[bytes, ...]
  - last_miss bytes
  - points bytes
  - first_failures tuple[bytes, ...]
  Transaction:
  - tag transaction
  - serial int
  - at int
  - date int
  - user str
  - action str
  - currency str
  - decimals int
  - payout str
  - page int
  - key str
  - reason str
  - file PaymentFile | None
  - content bytes
  - applied_index int
  Unmeasured:
  - so_far int
  - first list[str]
  - not_probed int
  - turns int
  - turns_without int
  - services int
  - probed int
  - examples list[str]
  Untimed:
  - answered int
  - missed int
  - turn_ms int
  Verdict:
  - closed ClosedInterval
  - mass bool
  - pinged list[str]
  Watch:
  - announced str
  - misses int
  - renewed_turns int
  - up_turns int
  - since int
  - reason int
  - outages int
  - long_outages int
  - certificate_notices int
  - in_ban bool
  - was_banned bool
  - in_repeated_ban bool
  Why:
  - interval int
  - opened_at int
  - excuse str | None
  - found dict[int, bytes]
  - cut_off list[int]
  - parts tuple[tuple[int, int, str], ...]
  Window:
  - tag window
  - window str
  - group str
  - reason str
  - from int
  - seconds int
  - zone str
  - next_week int
  - spans tuple[tuple[int, int], ...]
  - applied_index int
  - changed_at int | None
  IntervalRecord.outcomes: list[tuple[str, int, int, int, bytes | None] | tuple[str, int, int, int, bytes | None,
    bytes]]
state in a snapshot 13:
  applied_index: int
  applied_term: int
  kv.at_ms: int
  kv.values: dict[bytes, bytes]
  kv.buckets: int
  kv.expiry.at_ms: dict[bytes, int]
  kv.versions.recent: dict[bytes, int]
  kv.versions.older: dict[bytes, int]
  kv.versions.floor: int
  kv.versions.turned: int
  kv.versions.weighed: int
  kv.versions.weight: int
  kv.versions.limit: int
  sessions.by_name: dict[bytes, Session]
  sessions.taken_bytes: int
  sessions.tombstones: list[int]
  sessions.hours: list[list[int]]
  ledger.policy: Policy | None
  ledger.followers.members: list[str]
  ledger.followers.counts: dict[str, int]
  ledger.followers.in_order: list[Follower]
  ledger.followers.idle: dict[int, None]
  ledger.intervals.last: int
  ledger.intervals.open: OpenInterval | None
  ledger.intervals.verdict: Verdict | None
  ledger.intervals.closed: dict[int, ClosedInterval]
  ledger.claims: dict[str, Claim | PayoutClaim | OwnClaim]
  ledger.own_claims.paid: dict[str, PaidClaim]
  ledger.refused_claims: dict[str, Claim]
  ledger.adjustments: dict[str, Adjustment]
  ledger.payouts: dict[str, Payout]
  ledger.payout_records: dict[str, PayoutRecord]
  ledger.notices.kept: list[Notice]
  ledger.notices.ban_ends: list[tuple[int, str]]
  ledger.notices.excused: int
  ledger.notices.outbox_at: int
  ledger.notices.addresses: dict[str, tuple[str, bool]]
  ledger.notices.lease: Lease | None
  ledger.notices.marks: dict[str, str]
  ledger.outbox.max_bytes: int
  ledger.outbox.projected_index: int
  ledger.outbox.dropped_rows: int
  ledger.outbox.overflowing: bool
  ledger.outbox.bytes: int
  ledger.outbox.record_rows: int
  ledger.outbox.records: list[IntervalRecord]
  ledger.outbox.rows: list[Claim | PayoutClaim | OwnClaim | PayoutRecord | PaidClaim | Adjustment | Owner | Window
    | CorrectionRow | Period | PageRow | PlanChange | Transaction | BanRow | DayRow | OutageRow | AuditEntry | FiguresRow]
  ledger.outbox.terms: dict[str, Terms]
  ledger.outbox.pauses: tuple[Pause, ...]
  ledger.intervals.decided: Decided | None
  ledger.terms.latest: dict[str, Terms]
  ledger.terms.at_open: dict[str, Terms]
  ledger.terms.away_rules: AwayRules | None
  ledger.trails: dict[str, Trail]
  ledger.notices.held_payouts: list[str]
  ledger.notices.watched: dict[str, Watch]
  ledger.notices.unmeasured: dict[str, Unmeasured]
  ledger.notices.rank: int
  ledger.notices.offered_turn: int
  ledger.notices.probed: int
  ledger.timeline: Timeline
  ledger.owners: dict[str, Owner]
  ledger.audit_trail.entries: list[AuditEntry]
  ledger.corrections: dict[str, Correction]
  ledger.amendments.by_follower: dict[str, tuple[Amendment, ...]]
  ledger.amendments.first_enrolled: dict[str, int]
  ledger.terms.windows: dict[str, Window]
  ledger.fleet_lease: Lease | None
  ledger.upgraded_at: int
  ledger.followers_of_0_9: int
  ledger.periods.in_order: list[Period]
  ledger.periods.swept: int
  ledger.pay_pages: dict[str, PageRow]
  ledger.requests.by_id: dict[str, Request]
  ledger.edits.by_subject: dict[str, tuple[Edit, ...]]
  ledger.announcements.by_id: dict[str, Announcement]
  ledger.logins.by_user: dict[str, Login]
  ledger.logins.in_use: bool
  ledger.logins.proposals: dict[str, Proposal]
  ledger.pushes.jobs: dict[str, Job]
  ledger.pushes.received_at: int
  ledger.pushes.interrupted_at: int
  ledger.pushes.blocked_at: int
  ledger.pushes.ingress: Ingress
  ledger.plans.changes: list[PlanChange]
  ledger.plans.files: dict[str, PlanFile]
  ledger.plans.by_name_since: int
  ledger.settings.values: dict[str, Setting]
  ledger.settings.files: dict[str, SettingsFile]
  ledger.settings.agreed: dict[str, str]
  ledger.settings.configured: PlanFile
  ledger.settings.revision: int
  ledger.sites: dict[int, str]
  ledger.node_invitations: dict[str, NodeInvitation]
  ledger.books.journal: list[Transaction]
  ledger.books.queue: list[str]
  ledger.books.checked: dict[int, CheckedPage]
  users.lines: dict[str, str]
  Account:
  - until int
  - health int
  - lasted_ms int
  - up_ms int
  - unmeasured_ms int
  - down_ms int
  - maintenance_ms int
  - reason int
  - outages bytes
  - passed bool
  - retired bool
  - untimed Untimed | None
  - removed bool
  Address:
    street: str
    building: str
    postcode: str
    town: str
    country: str
  Adjustment:
  - tag adjustment
  - node str
  - amount int
  - at int
  - reason str
  - balance int
  - applied_index int
  - id str
  Amendment:
    id: str
    at: int
    user: str
    reason: str
    from: int
    until: int
    values: Values | None
    usual_weight: int
    outages: tuple[tuple[int, int, int], ...]
    withdrawal: Withdrawal | None
  Announcement:
    id: str
    title: str
    text: str
    posted_at: int
    updated_at: int
  AuditEntry:
  - tag audit
  - serial int
  - at int
  - user str
  - action str
  - follower str | None
  - owner str | None
  - old bytes
  - new bytes
  - applied_index int
  - in_browser bool
  Away:
  - from int
  - until int
  - reason str
  AwayRules:
    away_budget_s: int
    away_budget_per: str
    away_notice_s: int
  BackPay:
    period: str
    follower: str
    owner: str
    paid: str
    due: str
    amount: str
    from_unspent: str
    group: str
  BanRow:
  - tag ban
  - node str
  - from int
  - until int
  - reason str
  - ended_by str | None
  - applied_index int
  Booking:
    subject: str
    message: str
    day: str
    reference: str
    amount: str
    number: int
    is_duplicate: bool
    owner: str
    is_return: bool
  Check:
  - url str
  - status int | None
  - text str | None
  - within_ms int | None
  - certificate_days int | None
  - method str | None
  - body str | None
  - headers tuple[tuple[str, str], ...]
  - credentials str | None
  - json tuple[str, str, str] | None
  - fresh tuple[str, int] | None
  - redirects int
  - send str | None
  - statuses str | None
  - more_text tuple[str, ...]
  - more_json tuple[tuple[str, str, str], ...]
  - more_send tuple[str, ...]
  - connect str | None
  - pin str | None
  - insecure bool
  - age tuple[str, int] | None
  - peers str | None
  - secrets_index int
  - secrets_lost bool
  - also tuple[Endpoint, ...]
  CheckedPage:
  - sha256 str
  - first str
  - last str
  - earned str
  - back_pay str
  - amount str
  - drawn_in str
  Claim:
  - tag claim
  - node str
  - amount int
  - at int
  - accepted bool
  - balance int
  - applied_index int
  - id str
  - penalty int
  ClosedInterval:
  - interval int
  - opened_at int
  - due_at int
  - closed_at int
  - leader int
  - term int
  - expected int
  - hit int
  - missed int
  - excused int
  - earned int
  - penalties int
  - excuse str | None
  Correction:
  - begins_at int
  - until int
  - typed bytes
  - reason str
  - follower str
  - group str
  - done int
  - total int
  - followers int
  - excused_ms int
  - incomplete int
  CorrectionRow:
  - tag correction
  - node str
  - correction str
  - at int
  - reason str
  - spans tuple[tuple[int, int], ...]
  - applied_index int
  - withdrawn tuple[tuple[int, int], ...]
  - reason_ids tuple[int, ...]
  - revision int
  Cut:
  - at int
  - up_ms int
  - down_ms int
  - maintenance_ms int
  - unmeasured_ms int
  - points int
  - gained int
  DailyTotals:
  - complete_from int
  - open_day int
  - before tuple[int, int, int, int]
  - closed list[Day]
  Day:
  - uncounted_ms int
  - down_ms int
  - maintenance_ms int
  - unmeasured_ms int
  - mean_ms int | None
  DayRow:
  - tag day
  - node str
  - day int
  - amount int
  - earned int
  - penalties int
  - claimed int
  - adjusted int
  - answered int
  - missed int
  - excused int
  - applied_index int
  - time Totals | None
  Decided:
  - outcomes dict[str, int]
  - findings Findings
  - cut_off list[int]
  - banned dict[str, int]
  Edit:
    field: str
    user: str
    at: int
    former: tuple[str, ...]
  Endpoint:
  - url str
  - status int | None
  - text str | None
  - within_ms int | None
  - certificate_days int | None
  - method str | None
  - body str | None
  - headers tuple[tuple[str, str], ...]
  - credentials str | None
  - json tuple[str, str, str] | None
  - fresh tuple[str, int] | None
  - redirects int
  - send str | None
  - statuses str | None
  - more_text tuple[str, ...]
  - more_json tuple[tuple[str, str, str], ...]
  - more_send tuple[str, ...]
  - connect str | None
  - pin str | None
  - insecure bool
  - age tuple[str, int] | None
  - peers str | None
  Entry:
  - kind str
  - owner str
  - debit str
  - credit str
  - amount str
  - payment str
  - account str
  - name str
  - address Address | None
  Figures:
  - period str
  - gained_before int
  - parts list[Part]
  FiguresRow:
  - tag figures
  - node str
  - figures Figures
  - cut Cut
  - applied_index int
  Findings:
  - names list[str]
  - by_node dict[int, bytes]
  Follower:
  - node str
  - kind str
  - address str
  - state str
  - amount int
  - earned int
  - penalties int
  - claimed int
  - adjusted int
  - misses_in_row int
  - spam int
  - banned_until int | None
  - ban_reason str | None
  - pardon_reason str | None
  - joined_at int
  - updated_at int
  - applied_index int
  - ordinal int
  - departed bool
  - banned_at int
  - next_turn int
  - excused_in_row int
  - answered int
  - missed int
  - excused int
  - judged_interval int
  - judged_at int
  - judged_balance int
  - history bytes
  - account bytes
  - tally bytes
  - daily bytes
  - interruptions bytes
  - pay_warning int
  FormerOwner:
  - owner str
  - until int
  - up_ms int
  - down_ms int
  - maintenance_ms int
  - unmeasured_ms int
  - points int
  Ingress:
  - url str
  - has_passed bool
  - failed_at int
  - is_failing bool
  - may_be_unreachable bool
  IntervalRecord:
  - applied_index int
  - interval ClosedInterval
  - outcome_count int
  - outcomes bytes
  Job:
  - every_s int
  - grace_s int
  - key str
  - issued_at int | None
  - pushed_at int | None
  - waits_until int
  - silent_ms int
  - was_overdue bool
  - steady_from int
  - reported_down bool
  Lease:
  - run str
  - turn int
  - until int
  Line:
    follower: str
    owner: str
    weight_ms: int
    up_ms: int
    down_ms: int
    maintenance_ms: int
    unmeasured_ms: int
    points: int
    payable_points: int
    excused_ms: int
    group: str
    corrections: str
    corrected_points: int
    factor: str
    flagged: bool
    amount: str
  Login:
  - role str
  - email str
  - deleted bool
  - logged_in_at int | None
  - mailed_at list[int]
  - links list[Ticket]
  - sessions list[Ticket]
  - forms list[Ticket]
  NodeInvitation:
    expires_at: int
    replaces: int
    claim: str
    node_id: int
  Notice:
  - serial int
  - at int
  - kind str
  - about str
  - number int
  - of int
  - text str
  - to str
  OfPeriod:
  - period str
  - plan str
  - sha256 str
  - pages int
  - totals Sums | None
  - rules int
  OpenInterval:
  - number int
  - opened_at int
  - due_at int
  - leader int
  - term int
  - policy Policy
  - turns dict[str, bytes | None]
  - answered int
  - excuse str | None
  - seed bytes
  - banned tuple[str, ...]
  - windows dict[str, str]
  OutageRow:
  - tag outage
  - node str
  - from int
  - until int
  - reason_id int
  - applied_index int
  OwnClaim:
  - tag own claim
  - node str
  - amount int
  - at int
  - accepted bool
  - balance int
  - applied_index int
  - id str
  - penalty int
  - owner str
  Owner:
  - tag owner
  - owner str
  - name str
  - email str
  - account str
  - earlier_email str
  - email_changed_at int | None
  - account_changed_at int | None
  - applied_index int
  - holder str
  - street str
  - building str
  - postcode str
  - town str
  - country str
  - erased_index int
  Page:
    lines: tuple[Line, ...]
    back_pay: tuple[BackPay, ...]
    payments: tuple[Payment, ...]
  PageRow:
  - tag page
  - payout str
  - page int
  - sha256 str
  - content bytes
  - applied_index int
  PaidClaim:
  - tag paid claim
  - node str
  - id str
  - at int
  - applied_index int
  Part:
  - owner str
  - until int
  - weight_ms int
  - up_ms int
  - down_ms int
  - maintenance_ms int
  - unmeasured_ms int
  - points int
  - excused_ms int
  - group str | None
  - large_weight_ms str
  Pause:
  - from int
  - until int | None
  - applied_index int
  Payment:
    owner: str
    name: str
    account: str
    account_changed_at: int | None
    earned: str
    back_pay: str
    carried_in: str
    amount: str
    carried: str
    held: str
    debt: str
  PaymentFile:
    format: str
    name: str
    execute_on: str
    settings: str
  Payout:
  - total int
  - least int
  - done int
  PayoutClaim:
  - tag payout claim
  - node str
  - amount int
  - at int
  - accepted bool
  - balance int
  - applied_index int
  - id str
  - penalty int
  - payout str
  PayoutRecord:
  - tag payout
  - begun_at int
  - complete_at int | None
  - paid_at int | None
  - undone_at int | None
  - members bool
  - min int
  - followers int
  - points int
  - applied_index int
  - name str
  - run str
  - undone int | None
  - of_period OfPeriod | None
  Period:
  - tag period
  - number int
  - period str
  - from int
  - until int
  - zone str
  - length_ms int
  - planned_at int
  - closed_at int | None
  - corrected_at int | None
  - expired_at int | None
  - applied_index int
  PlanChange:
  - tag plan
  - serial int
  - at int
  - user str
  - source str
  - period str
  - from int
  - unit str
  - plan str
  - approval bool
  - applied_index int
  PlanFile:
    unit: str
    plan: str
    approval: bool
  Policy:
    interval_ms: int
    reward: int
    penalty: int
    ban_threshold: int
    ban_cooldown_s: int
    max_spam: int
    follower_version: str | tuple[str, ...]
    excuse_above_percent: int
    outcomes: str
    turn_every: int
  Proposal:
    serial: int
    by: str
    until: int
    user: str
    role: str
    email: str
    former_email: str
    rules: tuple[str, ...]
  Request:
    id: str
    kind: str
    owner: str
    serial: int
    at: int
    user: str
    note: str
    follower: str
    from: int
    until: int
    evidence: tuple[bytes, ...]
    value: str
    holder: str
    old: str
    old_holder: str
    state: str
    closed_at: int
    closed_by: str
    reason: str
  Session:
  - last_ms int
  - size int
  - answers dict[int, bytes]
  Setting:
    value: str
    source: str
    user: str
    at: int
  SettingsFile:
    identity: str
    values: dict[str, str]
  Sums:
    currency: str
    budget: str
    carried_in: str
    back_pay: str
    total: str
    carried: str
    remainder: str
  Tally:
  - cut Cut
  - kept dict[int, bytes]
  Terms:
  - tag terms
  - node str
  - check Check | None
  - weight int
  - away tuple[Away, ...]
  - applied_index int
  - name str
  - group str
  - owner str
  - former_owners tuple[FormerOwner, ...]
  Ticket:
  - key str
  - until int
  - value str
  Timeline:
  - began int
  - turn_ms int
  - gaps list[tuple[int, int]]
  - swept int
  Totals:
  - up_ms int
  - down_ms int
  - maintenance_ms int
  - unmeasured_ms int
  - untimed Untimed | None
  Trail:
  - latest tuple[bytes, ...]
  - last_miss bytes
  - points bytes
  - first_failures tuple[bytes, ...]
  Transaction:
  - tag transaction
  - serial int
  - at int
  - date int
  - user str
  - action str
  - currency str
  - decimals int
  - payout str
  - page int
  - key str
  - reason str
  - file PaymentFile | None
  - booking Booking | None
  - content bytes
  - applied_index int
  Unmeasured:
  - so_far int
  - first list[str]
  - not_probed int
  - turns int
  - turns_without int
  - services int
  - probed int
  - examples list[str]
  Untimed:
  - answered int
  - missed int
  - turn_ms int
  Values:
    weight: int | None
    group: str | None
    owner: str | None
    enrolled: bool
  Verdict:
  - closed ClosedInterval
  - mass bool
  - pinged list[str]
  Watch:
  - announced str
  - misses int
  - renewed_turns int
  - up_turns int
  - since int
  - reason int
  - outages int
  - long_outages int
  - certificate_notices int
  - in_ban bool
  - was_banned bool
  - in_repeated_ban bool
  - reminders int
  Why:
  - interval int
  - opened_at int
  - excuse str | None
  - found dict[int, bytes]
  - cut_off list[int]
  - parts tuple[tuple[int, int, str], ...]
  Window:
  - tag window
  - window str
  - group str
  - reason str
  - from int
  - seconds int
  - zone str
  - next_week int
  - spans tuple[tuple[int, int], ...]
  - applied_index int
  - changed_at int | None
  - follower str
  Withdrawal:
    at: int
    user: str
    reason: str
    from: int
  IntervalRecord.outcomes: list[tuple[str, int, int, int, bytes | None] | tuple[str, int, int, int, bytes | None,
    bytes]]
setup.json and site.json:
  CaddySite:
    name: str
    members: tuple[Member, ...]
    ca: str
    former_names: tuple[str, ...] = ()
  Member:
    id: int
    host: str
    raft_port: int
    client_port: int
    http_port: int
    priority: int = 0
  Progress:
    node_id: int = 0
    is_finished: bool = False
    backup: str = ''
    token: str = ''
    claim: str = ''
    replaces: int = 0
token and messages of join sn1:
  Application:
    secret: bytes
    claim: str
    banner: bytes
    node: Member
    site: str
  DatabaseSettings:
    uri: str = 'mongodb://127.0.0.1:27017'
    name: str = 'super_node'
    intervals_ttl_days: int = 30
    outcomes: str = 'all'
    enabled: bool = True
  Grant:
    node_id: int
    config: dict[str, Any]
    ca: bytes
    ca_key: bytes
    files: dict[str, bytes]
  Greeting:
    ca: bytes
    time_s: float
    rules: int
    version: str
  Member:
    id: int
    host: str
    raft_port: int
    client_port: int
    http_port: int
    priority: int = 0
  Offer:
    members: tuple[Member, ...]
    silent: tuple[int, ...]
    sites: dict[int, str]
    replaces: int
    web_url: str | None
    database: DatabaseSettings
  Token:
  - secret bytes
  - pin bytes
  - addresses tuple[tuple[str, int], ...]
  - expires_s int
JSON in logged commands:
  BankLine:
    action: str
    payout: str
    payments: list[str]
    booking: Booking
    reason: str
    date: int = 0
    currency: str = ''
  Booking:
    subject: str
    message: str
    day: str = ''
    reference: str = ''
    amount: str = ''
    number: int = 1
    is_duplicate: bool = False
    owner: str = ''
    is_return: bool = False
  Failure:
    since: int
    why: str
  PlanFile:
    unit: str = 'month'
    plan: str = ''
    approval: bool = False
  Sender:
    turn: int = 0
    mail_works: bool = False
    mail_failure: Failure | None = None
    alert_failure: Failure | None = None
    follows_settings: bool = False
    file_turn: int = 0
    failing_since: int = 0
  SettingsFile:
    identity: str
    values: dict[str, str]
    cluster_values: dict[str, str] = …
    tuned_keys: tuple[str, ...] = ()
  StoredHistory:
    applied_index: int
    projected_index: int
    written_at: int
    differs: bool = False
  Update:
    version: int
    files: dict[str, SettingsFile]
    agreed: dict[str, str]
    configured: PlanFile
    values: dict[str, str]
    plan: PlanFile | None
state in a snapshot 14:
  applied_index: int
  applied_term: int
  kv.at_ms: int
  kv.values: dict[bytes, bytes]
  kv.buckets: int
  kv.expiry.at_ms: dict[bytes, int]
  kv.versions.recent: dict[bytes, int]
  kv.versions.older: dict[bytes, int]
  kv.versions.floor: int
  kv.versions.turned: int
  kv.versions.weighed: int
  kv.versions.weight: int
  kv.versions.limit: int
  sessions.by_name: dict[bytes, Session]
  sessions.taken_bytes: int
  sessions.tombstones: list[int]
  sessions.hours: list[list[int]]
  ledger.policy: Policy | None
  ledger.followers.members: list[str]
  ledger.followers.counts: dict[str, int]
  ledger.followers.in_order: list[Follower]
  ledger.followers.idle: dict[int, None]
  ledger.intervals.last: int
  ledger.intervals.open: OpenInterval | None
  ledger.intervals.verdict: Verdict | None
  ledger.intervals.closed: dict[int, ClosedInterval]
  ledger.claims: dict[str, Claim | PayoutClaim | OwnClaim]
  ledger.own_claims.paid: dict[str, PaidClaim]
  ledger.refused_claims: dict[str, Claim]
  ledger.adjustments: dict[str, Adjustment]
  ledger.payouts: dict[str, Payout]
  ledger.payout_records: dict[str, PayoutRecord]
  ledger.notices.kept: list[Notice]
  ledger.notices.ban_ends: list[tuple[int, str]]
  ledger.notices.excused: int
  ledger.notices.outbox_at: int
  ledger.notices.addresses: dict[str, tuple[str, bool]]
  ledger.notices.lease: Lease | None
  ledger.notices.marks: dict[str, str]
  ledger.outbox.max_bytes: int
  ledger.outbox.projected_index: int
  ledger.outbox.dropped_rows: int
  ledger.outbox.overflowing: bool
  ledger.outbox.bytes: int
  ledger.outbox.record_rows: int
  ledger.outbox.records: list[IntervalRecord]
  ledger.outbox.rows: list[Claim | PayoutClaim | OwnClaim | PayoutRecord | PaidClaim | Adjustment | Owner | Window
    | CorrectionRow | Period | PageRow | PlanChange | Transaction | BanRow | DayRow | OutageRow | AuditEntry | FiguresRow]
  ledger.outbox.terms: dict[str, Terms]
  ledger.outbox.pauses: tuple[Pause, ...]
  ledger.intervals.decided: Decided | None
  ledger.terms.latest: dict[str, Terms]
  ledger.terms.at_open: dict[str, Terms]
  ledger.terms.away_rules: AwayRules | None
  ledger.trails: dict[str, Trail]
  ledger.notices.held_payouts: list[str]
  ledger.notices.watched: dict[str, Watch]
  ledger.notices.unmeasured: dict[str, Unmeasured]
  ledger.notices.rank: int
  ledger.notices.offered_turn: int
  ledger.notices.probed: int
  ledger.timeline: Timeline
  ledger.owners: dict[str, Owner]
  ledger.audit_trail.entries: list[AuditEntry]
  ledger.corrections: dict[str, Correction]
  ledger.amendments.by_follower: dict[str, tuple[Amendment, ...]]
  ledger.amendments.first_enrolled: dict[str, int]
  ledger.terms.windows: dict[str, Window]
  ledger.fleet_lease: Lease | None
  ledger.upgraded_at: int
  ledger.followers_of_0_9: int
  ledger.periods.in_order: list[Period]
  ledger.periods.swept: int
  ledger.pay_pages: dict[str, PageRow]
  ledger.requests.by_id: dict[str, Request]
  ledger.edits.by_subject: dict[str, tuple[Edit, ...]]
  ledger.announcements.by_id: dict[str, Announcement]
  ledger.logins.by_user: dict[str, Login]
  ledger.logins.in_use: bool
  ledger.logins.proposals: dict[str, Proposal]
  ledger.pushes.jobs: dict[str, Job]
  ledger.pushes.received_at: int
  ledger.pushes.interrupted_at: int
  ledger.pushes.blocked_at: int
  ledger.pushes.ingress: Ingress
  ledger.pushes.former_urls: dict[str, FormerUrl]
  ledger.plans.changes: list[PlanChange]
  ledger.plans.files: dict[str, PlanFile]
  ledger.plans.by_name_since: int
  ledger.settings.values: dict[str, Setting]
  ledger.settings.files: dict[str, SettingsFile]
  ledger.settings.agreed: dict[str, str]
  ledger.settings.configured: PlanFile
  ledger.settings.revision: int
  ledger.lineage: Lineage
  ledger.lockouts: dict[str, int]
  ledger.id_seed: str
  ledger.sites: dict[int, str]
  ledger.node_invitations: dict[str, NodeInvitation]
  ledger.books.journal: list[Transaction]
  ledger.books.queue: list[str]
  ledger.books.checked: dict[int, CheckedPage]
  users.lines: dict[str, str]
  Account:
  - until int
  - health int
  - lasted_ms int
  - up_ms int
  - unmeasured_ms int
  - down_ms int
  - maintenance_ms int
  - reason int
  - outages bytes
  - passed bool
  - retired bool
  - untimed Untimed | None
  - removed bool
  Address:
    street: str
    building: str
    postcode: str
    town: str
    country: str
  Adjustment:
  - tag adjustment
  - node str
  - amount int
  - at int
  - reason str
  - balance int
  - applied_index int
  - id str
  Amendment:
    id: str
    at: int
    user: str
    reason: str
    from: int
    until: int
    values: Values | None
    usual_weight: int
    outages: tuple[tuple[int, int, int], ...]
    withdrawal: Withdrawal | None
    points: int
    past_weights: tuple[tuple[int, int], ...]
    replaced: PayTerms | None
    names_first_owner: bool
    reversal: Withdrawal | None
  Announcement:
    id: str
    title: str
    text: str
    posted_at: int
    updated_at: int
  AuditEntry:
  - tag audit
  - serial int
  - at int
  - user str
  - action str
  - follower str | None
  - owner str | None
  - old bytes
  - new bytes
  - applied_index int
  - in_browser bool
  Away:
  - from int
  - until int
  - reason str
  AwayRules:
    away_budget_s: int
    away_budget_per: str
    away_notice_s: int
  BackPay:
    period: str
    follower: str
    owner: str
    paid: str
    due: str
    amount: str
    from_unspent: str
    group: str
  BanRow:
  - tag ban
  - node str
  - from int
  - until int
  - reason str
  - ended_by str | None
  - applied_index int
  Booking:
    subject: str
    message: str
    day: str
    reference: str
    amount: str
    number: int
    is_duplicate: bool
    owner: str
    is_return: bool
  Check:
  - url str
  - status int | None
  - text str | None
  - within_ms int | None
  - certificate_days int | None
  - method str | None
  - body str | None
  - headers tuple[tuple[str, str], ...]
  - credentials str | None
  - json tuple[str, str, str] | None
  - fresh tuple[str, int] | None
  - redirects int
  - send str | None
  - statuses str | None
  - more_text tuple[str, ...]
  - more_json tuple[tuple[str, str, str], ...]
  - more_send tuple[str, ...]
  - connect str | None
  - pin str | None
  - insecure bool
  - age tuple[str, int] | None
  - peers str | None
  - secrets_index int
  - secrets_lost bool
  - also tuple[Endpoint, ...]
  CheckedPage:
  - sha256 str
  - first str
  - last str
  - earned str
  - back_pay str
  - amount str
  - drawn_in str
  Claim:
  - tag claim
  - node str
  - amount int
  - at int
  - accepted bool
  - balance int
  - applied_index int
  - id str
  - penalty int
  ClosedInterval:
  - interval int
  - opened_at int
  - due_at int
  - closed_at int
  - leader int
  - term int
  - expected int
  - hit int
  - missed int
  - excused int
  - earned int
  - penalties int
  - excuse str | None
  Correction:
  - begins_at int
  - until int
  - typed bytes
  - reason str
  - follower str
  - group str
  - done int
  - total int
  - followers int
  - excused_ms int
  - incomplete int
  CorrectionRow:
  - tag correction
  - node str
  - correction str
  - at int
  - reason str
  - spans tuple[tuple[int, int], ...]
  - applied_index int
  - withdrawn tuple[tuple[int, int], ...]
  - reason_ids tuple[int, ...]
  - revision int
  Cut:
  - at int
  - up_ms int
  - down_ms int
  - maintenance_ms int
  - unmeasured_ms int
  - points int
  - gained int
  DailyTotals:
  - complete_from int
  - open_day int
  - before tuple[int, int, int, int]
  - closed list[Day]
  Day:
  - uncounted_ms int
  - down_ms int
  - maintenance_ms int
  - unmeasured_ms int
  - mean_ms int | None
  DayRow:
  - tag day
  - node str
  - day int
  - amount int
  - earned int
  - penalties int
  - claimed int
  - adjusted int
  - answered int
  - missed int
  - excused int
  - applied_index int
  - time Totals | None
  Decided:
  - outcomes dict[str, int]
  - findings Findings
  - cut_off list[int]
  - banned dict[str, int]
  Edit:
    field: str
    user: str
    at: int
    former: tuple[str, ...]
  Endpoint:
  - url str
  - status int | None
  - text str | None
  - within_ms int | None
  - certificate_days int | None
  - method str | None
  - body str | None
  - headers tuple[tuple[str, str], ...]
  - credentials str | None
  - json tuple[str, str, str] | None
  - fresh tuple[str, int] | None
  - redirects int
  - send str | None
  - statuses str | None
  - more_text tuple[str, ...]
  - more_json tuple[tuple[str, str, str], ...]
  - more_send tuple[str, ...]
  - connect str | None
  - pin str | None
  - insecure bool
  - age tuple[str, int] | None
  - peers str | None
  Entry:
  - kind str
  - owner str
  - debit str
  - credit str
  - amount str
  - payment str
  - account str
  - name str
  - address Address | None
  Figures:
  - period str
  - gained_before int
  - parts list[Part]
  FiguresRow:
  - tag figures
  - node str
  - figures Figures
  - cut Cut
  - applied_index int
  Findings:
  - names list[str]
  - by_node dict[int, bytes]
  Follower:
  - node str
  - kind str
  - address str
  - state str
  - amount int
  - earned int
  - penalties int
  - claimed int
  - adjusted int
  - misses_in_row int
  - spam int
  - banned_until int | None
  - ban_reason str | None
  - pardon_reason str | None
  - joined_at int
  - updated_at int
  - applied_index int
  - ordinal int
  - departed bool
  - banned_at int
  - next_turn int
  - excused_in_row int
  - answered int
  - missed int
  - excused int
  - judged_interval int
  - judged_at int
  - judged_balance int
  - history bytes
  - account bytes
  - tally bytes
  - daily bytes
  - interruptions bytes
  - pay_warning int
  FormerOwner:
  - owner str
  - until int
  - up_ms int
  - down_ms int
  - maintenance_ms int
  - unmeasured_ms int
  - points int
  FormerUrl:
  - replaced_at int
  - has_passed bool
  - is_failing bool
  - blocked_at int
  - received_at int
  - idle_ms int
  Ingress:
  - url str
  - has_passed bool
  - failed_at int
  - is_failing bool
  - may_be_unreachable bool
  IntervalRecord:
  - applied_index int
  - interval ClosedInterval
  - outcome_count int
  - outcomes bytes
  Job:
  - every_s int
  - grace_s int
  - key str
  - issued_at int | None
  - pushed_at int | None
  - waits_until int
  - silent_ms int
  - was_overdue bool
  - steady_from int
  - reported_down bool
  - former_url str
  - told_url str
  Lease:
  - run str
  - turn int
  - until int
  Line:
    follower: str
    owner: str
    weight_ms: int
    up_ms: int
    down_ms: int
    maintenance_ms: int
    unmeasured_ms: int
    points: int
    payable_points: int
    excused_ms: int
    group: str
    corrections: str
    corrected_points: int
    factor: str
    flagged: bool
    amount: str
  Lineage:
    secret: str
    restored_at: int
    successor: Successor | None
    superseded_at: int
    overruled: tuple[str, ...]
  Login:
  - role str
  - email str
  - deleted bool
  - logged_in_at int | None
  - mailed_at list[int]
  - links list[Ticket]
  - sessions list[Ticket]
  - forms list[Ticket]
  NodeInvitation:
    expires_at: int
    replaces: int
    claim: str
    node_id: int
  Notice:
  - serial int
  - at int
  - kind str
  - about str
  - number int
  - of int
  - text str
  - to str
  - details NoticeDetails | None
  NoticeDetails:
    owner: str
    account: str
    change: str
    values: str
    until: int
    reason: str
    is_undo: bool
  OfPeriod:
  - period str
  - plan str
  - sha256 str
  - pages int
  - totals Sums | None
  - rules int
  OpenInterval:
  - number int
  - opened_at int
  - due_at int
  - leader int
  - term int
  - policy Policy
  - turns dict[str, bytes | None]
  - answered int
  - excuse str | None
  - seed bytes
  - banned tuple[str, ...]
  - windows dict[str, str]
  OutageRow:
  - tag outage
  - node str
  - from int
  - until int
  - reason_id int
  - applied_index int
  OwnClaim:
  - tag own claim
  - node str
  - amount int
  - at int
  - accepted bool
  - balance int
  - applied_index int
  - id str
  - penalty int
  - owner str
  Owner:
  - tag owner
  - owner str
  - name str
  - email str
  - account str
  - earlier_email str
  - email_changed_at int | None
  - account_changed_at int | None
  - applied_index int
  - holder str
  - street str
  - building str
  - postcode str
  - town str
  - country str
  - erased_index int
  Page:
    lines: tuple[Line, ...]
    back_pay: tuple[BackPay, ...]
    payments: tuple[Payment, ...]
  PageRow:
  - tag page
  - payout str
  - page int
  - sha256 str
  - content bytes
  - applied_index int
  PaidClaim:
  - tag paid claim
  - node str
  - id str
  - at int
  - applied_index int
  Part:
  - owner str
  - until int
  - weight_ms int
  - up_ms int
  - down_ms int
  - maintenance_ms int
  - unmeasured_ms int
  - points int
  - excused_ms int
  - group str | None
  - large_weight_ms str
  Pause:
  - from int
  - until int | None
  - applied_index int
  PayTerms:
    weight: int
    group: str
    owner: str
    enrolled: bool
  Payment:
    owner: str
    name: str
    account: str
    account_changed_at: int | None
    earned: str
    back_pay: str
    carried_in: str
    amount: str
    carried: str
    held: str
    debt: str
  PaymentFile:
    format: str
    name: str
    execute_on: str
    settings: str
  Payout:
  - total int
  - least int
  - done int
  PayoutClaim:
  - tag payout claim
  - node str
  - amount int
  - at int
  - accepted bool
  - balance int
  - applied_index int
  - id str
  - penalty int
  - payout str
  PayoutRecord:
  - tag payout
  - begun_at int
  - complete_at int | None
  - paid_at int | None
  - undone_at int | None
  - members bool
  - min int
  - followers int
  - points int
  - applied_index int
  - name str
  - run str
  - undone int | None
  - of_period OfPeriod | None
  Period:
  - tag period
  - number int
  - period str
  - from int
  - until int
  - zone str
  - length_ms int
  - planned_at int
  - closed_at int | None
  - corrected_at int | None
  - expired_at int | None
  - applied_index int
  PlanChange:
  - tag plan
  - serial int
  - at int
  - user str
  - source str
  - period str
  - from int
  - unit str
  - plan str
  - approval bool
  - applied_index int
  PlanFile:
    unit: str
    plan: str
    approval: bool
  Policy:
    interval_ms: int
    reward: int
    penalty: int
    ban_threshold: int
    ban_cooldown_s: int
    max_spam: int
    follower_version: str | tuple[str, ...]
    excuse_above_percent: int
    outcomes: str
    turn_every: int
  Proposal:
    serial: int
    by: str
    until: int
    user: str
    role: str
    email: str
    former_email: str
    rules: tuple[str, ...]
  Request:
    id: str
    kind: str
    owner: str
    serial: int
    at: int
    user: str
    note: str
    follower: str
    from: int
    until: int
    evidence: tuple[bytes, ...]
    value: str
    holder: str
    old: str
    old_holder: str
    state: str
    closed_at: int
    closed_by: str
    reason: str
  Session:
  - last_ms int
  - size int
  - answers dict[int, bytes]
  Setting:
    value: str
    source: str
    user: str
    at: int
  SettingsFile:
    identity: str
    values: dict[str, str]
    cluster_values: dict[str, str]
    tuned_keys: tuple[str, ...]
  Successor:
    cluster_id: str
    restored_at: int
    place: str
  Sums:
    currency: str
    budget: str
    carried_in: str
    back_pay: str
    total: str
    carried: str
    remainder: str
  Tally:
  - cut Cut
  - kept dict[int, bytes]
  Terms:
  - tag terms
  - node str
  - check Check | None
  - weight int
  - away tuple[Away, ...]
  - applied_index int
  - name str
  - group str
  - owner str
  - former_owners tuple[FormerOwner, ...]
  Ticket:
  - key str
  - until int
  - value str
  Timeline:
  - began int
  - turn_ms int
  - gaps list[tuple[int, int]]
  - swept int
  Totals:
  - up_ms int
  - down_ms int
  - maintenance_ms int
  - unmeasured_ms int
  - untimed Untimed | None
  Trail:
  - latest tuple[bytes, ...]
  - last_miss bytes
  - points bytes
  - first_failures tuple[bytes, ...]
  Transaction:
  - tag transaction
  - serial int
  - at int
  - date int
  - user str
  - action str
  - currency str
  - decimals int
  - payout str
  - page int
  - key str
  - reason str
  - file PaymentFile | None
  - booking Booking | None
  - content bytes
  - applied_index int
  Unmeasured:
  - so_far int
  - first list[str]
  - not_probed int
  - turns int
  - turns_without int
  - services int
  - probed int
  - examples list[str]
  Untimed:
  - answered int
  - missed int
  - turn_ms int
  Values:
    weight: int | None
    group: str | None
    owner: str | None
    enrolled: bool
  Verdict:
  - closed ClosedInterval
  - mass bool
  - pinged list[str]
  Watch:
  - announced str
  - misses int
  - renewed_turns int
  - up_turns int
  - since int
  - reason int
  - outages int
  - long_outages int
  - certificate_notices int
  - in_ban bool
  - was_banned bool
  - in_repeated_ban bool
  - reminders int
  Why:
  - interval int
  - opened_at int
  - excuse str | None
  - found dict[int, bytes]
  - cut_off list[int]
  - parts tuple[tuple[int, int, str], ...]
  Window:
  - tag window
  - window str
  - group str
  - reason str
  - from int
  - seconds int
  - zone str
  - next_week int
  - spans tuple[tuple[int, int], ...]
  - applied_index int
  - changed_at int | None
  - follower str
  Withdrawal:
    at: int
    user: str
    reason: str
    from: int
    kept: tuple[tuple[int, int], ...]
  IntervalRecord.outcomes: list[tuple[str, int, int, int, bytes | None] | tuple[str, int, int, int, bytes | None,
    bytes]]
state in a snapshot 15:
  applied_index: int
  applied_term: int
  kv.at_ms: int
  kv.values: dict[bytes, bytes]
  kv.buckets: int
  kv.expiry.at_ms: dict[bytes, int]
  kv.versions.recent: dict[bytes, int]
  kv.versions.older: dict[bytes, int]
  kv.versions.floor: int
  kv.versions.turned: int
  kv.versions.weighed: int
  kv.versions.weight: int
  kv.versions.limit: int
  sessions.by_name: dict[bytes, Session]
  sessions.taken_bytes: int
  sessions.tombstones: list[int]
  sessions.hours: list[list[int]]
  ledger.policy: Policy | None
  ledger.followers.members: list[str]
  ledger.followers.counts: dict[str, int]
  ledger.followers.in_order: list[Follower]
  ledger.followers.idle: dict[int, None]
  ledger.intervals.last: int
  ledger.intervals.open: OpenInterval | None
  ledger.intervals.verdict: Verdict | None
  ledger.intervals.closed: dict[int, ClosedInterval]
  ledger.claims: dict[str, Claim | PayoutClaim | OwnClaim]
  ledger.own_claims.paid: dict[str, PaidClaim]
  ledger.refused_claims: dict[str, Claim]
  ledger.adjustments: dict[str, Adjustment]
  ledger.payouts: dict[str, Payout]
  ledger.payout_records: dict[str, PayoutRecord]
  ledger.notices.kept: list[Notice]
  ledger.notices.ban_ends: list[tuple[int, str]]
  ledger.notices.excused: int
  ledger.notices.outbox_at: int
  ledger.notices.addresses: dict[str, tuple[str, bool]]
  ledger.notices.lease: Lease | None
  ledger.notices.marks: dict[str, str]
  ledger.outbox.max_bytes: int
  ledger.outbox.projected_index: int
  ledger.outbox.dropped_rows: int
  ledger.outbox.overflowing: bool
  ledger.outbox.bytes: int
  ledger.outbox.record_rows: int
  ledger.outbox.records: list[IntervalRecord]
  ledger.outbox.rows: list[Claim | PayoutClaim | OwnClaim | PayoutRecord | PaidClaim | Adjustment | Owner | Window
    | CorrectionRow | Period | PageRow | PlanChange | Transaction | BanRow | DayRow | OutageRow | AuditEntry | FiguresRow]
  ledger.outbox.terms: dict[str, Terms]
  ledger.outbox.pauses: tuple[Pause, ...]
  ledger.intervals.decided: Decided | None
  ledger.terms.latest: dict[str, Terms]
  ledger.terms.at_open: dict[str, Terms]
  ledger.terms.away_rules: AwayRules | None
  ledger.trails: dict[str, Trail]
  ledger.notices.held_payouts: list[str]
  ledger.notices.watched: dict[str, Watch]
  ledger.notices.unmeasured: dict[str, Unmeasured]
  ledger.notices.rank: int
  ledger.notices.offered_turn: int
  ledger.notices.probed: int
  ledger.timeline: Timeline
  ledger.owners: dict[str, Owner]
  ledger.audit_trail.entries: list[AuditEntry]
  ledger.corrections: dict[str, Correction]
  ledger.amendments.by_follower: dict[str, tuple[Amendment, ...]]
  ledger.amendments.first_enrolled: dict[str, int]
  ledger.terms.windows: dict[str, Window]
  ledger.fleet_lease: Lease | None
  ledger.upgraded_at: int
  ledger.followers_of_0_9: int
  ledger.keeps_titles_of_0_11: bool
  ledger.periods.in_order: list[Period]
  ledger.periods.swept: int
  ledger.pay_pages: dict[str, PageRow]
  ledger.requests.by_id: dict[str, Request]
  ledger.edits.by_subject: dict[str, tuple[Edit, ...]]
  ledger.announcements.by_id: dict[str, Announcement]
  ledger.logins.by_user: dict[str, Login]
  ledger.logins.in_use: bool
  ledger.logins.proposals: dict[str, Proposal]
  ledger.pushes.jobs: dict[str, Job]
  ledger.pushes.received_at: int
  ledger.pushes.interrupted_at: int
  ledger.pushes.blocked_at: int
  ledger.pushes.ingress: Ingress
  ledger.pushes.former_urls: dict[str, FormerUrl]
  ledger.plans.changes: list[PlanChange]
  ledger.plans.files: dict[str, PlanFile]
  ledger.plans.by_name_since: int
  ledger.settings.values: dict[str, Setting]
  ledger.settings.files: dict[str, SettingsFile]
  ledger.settings.agreed: dict[str, str]
  ledger.settings.configured: PlanFile
  ledger.settings.revision: int
  ledger.lineage: Lineage
  ledger.lockouts: dict[str, int]
  ledger.id_seed: str
  ledger.sites: dict[int, str]
  ledger.node_invitations: dict[str, NodeInvitation]
  ledger.books.journal: list[Transaction]
  ledger.books.queue: list[str]
  ledger.books.checked: dict[int, CheckedPage]
  users.lines: dict[str, str]
  Account:
  - until int
  - health int
  - lasted_ms int
  - up_ms int
  - unmeasured_ms int
  - down_ms int
  - maintenance_ms int
  - reason int
  - outages bytes
  - passed bool
  - retired bool
  - untimed Untimed | None
  - removed bool
  Address:
    street: str
    building: str
    postcode: str
    town: str
    country: str
  Adjustment:
  - tag adjustment
  - node str
  - amount int
  - at int
  - reason str
  - balance int
  - applied_index int
  - id str
  Amendment:
    id: str
    at: int
    user: str
    reason: str
    from: int
    until: int
    values: Values | None
    usual_weight: int
    outages: tuple[tuple[int, int, int], ...]
    withdrawal: Withdrawal | None
    points: int
    past_weights: tuple[tuple[int, int], ...]
    replaced: PayTerms | None
    names_first_owner: bool
    reversal: Withdrawal | None
    is_undo: bool
  Announcement:
    id: str
    title: str
    text: str
    posted_at: int
    updated_at: int
  AuditEntry:
  - tag audit
  - serial int
  - at int
  - user str
  - action str
  - follower str | None
  - owner str | None
  - old bytes
  - new bytes
  - applied_index int
  - in_browser bool
  Away:
  - from int
  - until int
  - reason str
  AwayRules:
    away_budget_s: int
    away_budget_per: str
    away_notice_s: int
  BackPay:
    period: str
    follower: str
    owner: str
    paid: str
    due: str
    amount: str
    from_unspent: str
    group: str
  BanRow:
  - tag ban
  - node str
  - from int
  - until int
  - reason str
  - ended_by str | None
  - applied_index int
  Booking:
    subject: str
    message: str
    day: str
    reference: str
    amount: str
    number: int
    is_duplicate: bool
    owner: str
    is_return: bool
  Check:
  - url str
  - status int | None
  - text str | None
  - within_ms int | None
  - certificate_days int | None
  - method str | None
  - body str | None
  - headers tuple[tuple[str, str], ...]
  - credentials str | None
  - json tuple[str, str, str] | None
  - fresh tuple[str, int] | None
  - redirects int
  - send str | None
  - statuses str | None
  - more_text tuple[str, ...]
  - more_json tuple[tuple[str, str, str], ...]
  - more_send tuple[str, ...]
  - connect str | None
  - pin str | None
  - insecure bool
  - age tuple[str, int] | None
  - peers str | None
  - secrets_index int
  - secrets_lost bool
  - also tuple[Endpoint, ...]
  CheckedPage:
  - sha256 str
  - first str
  - last str
  - earned str
  - back_pay str
  - amount str
  - drawn_in str
  Claim:
  - tag claim
  - node str
  - amount int
  - at int
  - accepted bool
  - balance int
  - applied_index int
  - id str
  - penalty int
  ClosedInterval:
  - interval int
  - opened_at int
  - due_at int
  - closed_at int
  - leader int
  - term int
  - expected int
  - hit int
  - missed int
  - excused int
  - earned int
  - penalties int
  - excuse str | None
  Correction:
  - begins_at int
  - until int
  - typed bytes
  - reason str
  - follower str
  - group str
  - done int
  - total int
  - followers int
  - excused_ms int
  - incomplete int
  CorrectionRow:
  - tag correction
  - node str
  - correction str
  - at int
  - reason str
  - spans tuple[tuple[int, int], ...]
  - applied_index int
  - withdrawn tuple[tuple[int, int], ...]
  - reason_ids tuple[int, ...]
  - revision int
  Cut:
  - at int
  - up_ms int
  - down_ms int
  - maintenance_ms int
  - unmeasured_ms int
  - points int
  - gained int
  DailyTotals:
  - complete_from int
  - open_day int
  - before tuple[int, int, int, int]
  - closed list[Day]
  Day:
  - uncounted_ms int
  - down_ms int
  - maintenance_ms int
  - unmeasured_ms int
  - mean_ms int | None
  DayRow:
  - tag day
  - node str
  - day int
  - amount int
  - earned int
  - penalties int
  - claimed int
  - adjusted int
  - answered int
  - missed int
  - excused int
  - applied_index int
  - time Totals | None
  Decided:
  - outcomes dict[str, int]
  - findings Findings
  - cut_off list[int]
  - banned dict[str, int]
  Edit:
    field: str
    user: str
    at: int
    former: tuple[str, ...]
  Endpoint:
  - url str
  - status int | None
  - text str | None
  - within_ms int | None
  - certificate_days int | None
  - method str | None
  - body str | None
  - headers tuple[tuple[str, str], ...]
  - credentials str | None
  - json tuple[str, str, str] | None
  - fresh tuple[str, int] | None
  - redirects int
  - send str | None
  - statuses str | None
  - more_text tuple[str, ...]
  - more_json tuple[tuple[str, str, str], ...]
  - more_send tuple[str, ...]
  - connect str | None
  - pin str | None
  - insecure bool
  - age tuple[str, int] | None
  - peers str | None
  Entry:
  - kind str
  - owner str
  - debit str
  - credit str
  - amount str
  - payment str
  - account str
  - name str
  - address Address | None
  Figures:
  - period str
  - gained_before int
  - parts list[Part]
  FiguresRow:
  - tag figures
  - node str
  - figures Figures
  - cut Cut
  - applied_index int
  Findings:
  - names list[str]
  - by_node dict[int, bytes]
  Follower:
  - node str
  - kind str
  - address str
  - state str
  - amount int
  - earned int
  - penalties int
  - claimed int
  - adjusted int
  - misses_in_row int
  - spam int
  - banned_until int | None
  - ban_reason str | None
  - pardon_reason str | None
  - joined_at int
  - updated_at int
  - applied_index int
  - ordinal int
  - departed bool
  - banned_at int
  - next_turn int
  - excused_in_row int
  - answered int
  - missed int
  - excused int
  - judged_interval int
  - judged_at int
  - judged_balance int
  - history bytes
  - account bytes
  - tally bytes
  - daily bytes
  - interruptions bytes
  - pay_warning int
  FormerOwner:
  - owner str
  - until int
  - up_ms int
  - down_ms int
  - maintenance_ms int
  - unmeasured_ms int
  - points int
  FormerUrl:
  - replaced_at int
  - has_passed bool
  - is_failing bool
  - blocked_at int
  - received_at int
  - idle_ms int
  Ingress:
  - url str
  - has_passed bool
  - failed_at int
  - is_failing bool
  - may_be_unreachable bool
  IntervalRecord:
  - applied_index int
  - interval ClosedInterval
  - outcome_count int
  - outcomes bytes
  Job:
  - every_s int
  - grace_s int
  - key str
  - issued_at int | None
  - pushed_at int | None
  - waits_until int
  - silent_ms int
  - was_overdue bool
  - steady_from int
  - reported_down bool
  - former_url str
  - told_url str
  Lease:
  - run str
  - turn int
  - until int
  Line:
    follower: str
    owner: str
    weight_ms: int
    up_ms: int
    down_ms: int
    maintenance_ms: int
    unmeasured_ms: int
    points: int
    payable_points: int
    excused_ms: int
    group: str
    corrections: str
    corrected_points: int
    factor: str
    flagged: bool
    amount: str
  Lineage:
    secret: str
    restored_at: int
    successor: Successor | None
    superseded_at: int
    overruled: tuple[str, ...]
  Login:
  - role str
  - email str
  - deleted bool
  - logged_in_at int | None
  - mailed_at list[int]
  - links list[Ticket]
  - sessions list[Ticket]
  - forms list[Ticket]
  NodeInvitation:
    expires_at: int
    replaces: int
    claim: str
    node_id: int
  Notice:
  - serial int
  - at int
  - kind str
  - about str
  - number int
  - of int
  - text str
  - to str
  - details NoticeDetails | None
  NoticeDetails:
    owner: str
    account: str
    change: str
    values: str
    until: int
    reason: str
    is_undo: bool
  OfPeriod:
  - period str
  - plan str
  - sha256 str
  - pages int
  - totals Sums | None
  - rules int
  OpenInterval:
  - number int
  - opened_at int
  - due_at int
  - leader int
  - term int
  - policy Policy
  - turns dict[str, bytes | None]
  - answered int
  - excuse str | None
  - seed bytes
  - banned tuple[str, ...]
  - windows dict[str, str]
  OutageRow:
  - tag outage
  - node str
  - from int
  - until int
  - reason_id int
  - applied_index int
  OwnClaim:
  - tag own claim
  - node str
  - amount int
  - at int
  - accepted bool
  - balance int
  - applied_index int
  - id str
  - penalty int
  - owner str
  Owner:
  - tag owner
  - owner str
  - name str
  - email str
  - account str
  - earlier_email str
  - email_changed_at int | None
  - account_changed_at int | None
  - applied_index int
  - holder str
  - street str
  - building str
  - postcode str
  - town str
  - country str
  - erased_index int
  Page:
    lines: tuple[Line, ...]
    back_pay: tuple[BackPay, ...]
    payments: tuple[Payment, ...]
  PageRow:
  - tag page
  - payout str
  - page int
  - sha256 str
  - content bytes
  - applied_index int
  PaidClaim:
  - tag paid claim
  - node str
  - id str
  - at int
  - applied_index int
  Part:
  - owner str
  - until int
  - weight_ms int
  - up_ms int
  - down_ms int
  - maintenance_ms int
  - unmeasured_ms int
  - points int
  - excused_ms int
  - group str | None
  - large_weight_ms str
  Pause:
  - from int
  - until int | None
  - applied_index int
  PayTerms:
    weight: int
    group: str
    owner: str
    enrolled: bool
  Payment:
    owner: str
    name: str
    account: str
    account_changed_at: int | None
    earned: str
    back_pay: str
    carried_in: str
    amount: str
    carried: str
    held: str
    debt: str
  PaymentFile:
    format: str
    name: str
    execute_on: str
    settings: str
  Payout:
  - total int
  - least int
  - done int
  PayoutClaim:
  - tag payout claim
  - node str
  - amount int
  - at int
  - accepted bool
  - balance int
  - applied_index int
  - id str
  - penalty int
  - payout str
  PayoutRecord:
  - tag payout
  - begun_at int
  - complete_at int | None
  - paid_at int | None
  - undone_at int | None
  - members bool
  - min int
  - followers int
  - points int
  - applied_index int
  - name str
  - run str
  - undone int | None
  - of_period OfPeriod | None
  Period:
  - tag period
  - number int
  - period str
  - from int
  - until int
  - zone str
  - length_ms int
  - planned_at int
  - closed_at int | None
  - corrected_at int | None
  - expired_at int | None
  - applied_index int
  PlanChange:
  - tag plan
  - serial int
  - at int
  - user str
  - source str
  - period str
  - from int
  - unit str
  - plan str
  - approval bool
  - applied_index int
  PlanFile:
    unit: str
    plan: str
    approval: bool
  Policy:
    interval_ms: int
    reward: int
    penalty: int
    ban_threshold: int
    ban_cooldown_s: int
    max_spam: int
    follower_version: str | tuple[str, ...]
    excuse_above_percent: int
    outcomes: str
    turn_every: int
  Proposal:
    serial: int
    by: str
    until: int
    user: str
    role: str
    email: str
    former_email: str
    rules: tuple[str, ...]
  Request:
    id: str
    kind: str
    owner: str
    serial: int
    at: int
    user: str
    note: str
    follower: str
    from: int
    until: int
    evidence: tuple[bytes, ...]
    value: str
    holder: str
    old: str
    old_holder: str
    state: str
    closed_at: int
    closed_by: str
    reason: str
  Session:
  - last_ms int
  - size int
  - answers dict[int, bytes]
  Setting:
    value: str
    source: str
    user: str
    at: int
  SettingsFile:
    identity: str
    values: dict[str, str]
    cluster_values: dict[str, str]
    tuned_keys: tuple[str, ...]
  Successor:
    cluster_id: str
    restored_at: int
    place: str
  Sums:
    currency: str
    budget: str
    carried_in: str
    back_pay: str
    total: str
    carried: str
    remainder: str
  Tally:
  - cut Cut
  - kept dict[int, bytes]
  Terms:
  - tag terms
  - node str
  - check Check | None
  - weight int
  - away tuple[Away, ...]
  - applied_index int
  - name str
  - group str
  - owner str
  - former_owners tuple[FormerOwner, ...]
  Ticket:
  - key str
  - until int
  - value str
  Timeline:
  - began int
  - turn_ms int
  - gaps list[tuple[int, int]]
  - swept int
  Totals:
  - up_ms int
  - down_ms int
  - maintenance_ms int
  - unmeasured_ms int
  - untimed Untimed | None
  Trail:
  - latest tuple[bytes, ...]
  - last_miss bytes
  - points bytes
  - first_failures tuple[bytes, ...]
  Transaction:
  - tag transaction
  - serial int
  - at int
  - date int
  - user str
  - action str
  - currency str
  - decimals int
  - payout str
  - page int
  - key str
  - reason str
  - file PaymentFile | None
  - booking Booking | None
  - content bytes
  - applied_index int
  Unmeasured:
  - so_far int
  - first list[str]
  - not_probed int
  - turns int
  - turns_without int
  - services int
  - probed int
  - examples list[str]
  Untimed:
  - answered int
  - missed int
  - turn_ms int
  Values:
    weight: int | None
    group: str | None
    owner: str | None
    enrolled: bool
  Verdict:
  - closed ClosedInterval
  - mass bool
  - pinged list[str]
  Watch:
  - announced str
  - misses int
  - renewed_turns int
  - up_turns int
  - since int
  - reason int
  - outages int
  - long_outages int
  - certificate_notices int
  - in_ban bool
  - was_banned bool
  - in_repeated_ban bool
  - reminders int
  Why:
  - interval int
  - opened_at int
  - excuse str | None
  - found dict[int, bytes]
  - cut_off list[int]
  - parts tuple[tuple[int, int, str], ...]
  Window:
  - tag window
  - window str
  - group str
  - reason str
  - from int
  - seconds int
  - zone str
  - next_week int
  - spans tuple[tuple[int, int], ...]
  - applied_index int
  - changed_at int | None
  - follower str
  Withdrawal:
    at: int
    user: str
    reason: str
    from: int
    kept: tuple[tuple[int, int], ...]
  IntervalRecord.outcomes: list[tuple[str, int, int, int, bytes | None] | tuple[str, int, int, int, bytes | None,
    bytes]]
a user's state in a snapshot 1:
  MachineHeader:
    version: int
    applied_index: int
    applied_term: int
    at_ms: int
    sessions: SavedSessions
  SavedSessions:
    by_name: dict[bytes, Session]
    taken_bytes: int
    tombstones: list[int]
    hours: list[list[int]]
  Session:
  - last_ms int
  - size int
  - answers dict[int, bytes]
a user's state in a snapshot 2:
  MachineHeader:
    version: int
    applied_index: int
    applied_term: int
    at_ms: int
    sessions: SavedSessions
  SavedSessions:
    by_name: dict[bytes, Session]
    taken_bytes: int
    tombstones: list[int]
    hours: list[list[int]]
  Session:
  - last_ms int
  - size int
  - answers dict[int, bytes]
state in a snapshot 16:
  applied_index: int
  applied_term: int
  kv.at_ms: int
  kv.values: dict[bytes, bytes]
  kv.buckets: int
  kv.expiry.at_ms: dict[bytes, int]
  kv.versions.recent: dict[bytes, int]
  kv.versions.older: dict[bytes, int]
  kv.versions.floor: int
  kv.versions.turned: int
  kv.versions.weighed: int
  kv.versions.weight: int
  kv.versions.limit: int
  sessions.by_name: dict[bytes, Session]
  sessions.taken_bytes: int
  sessions.tombstones: list[int]
  sessions.hours: list[list[int]]
  ledger.policy: Policy | None
  ledger.followers.members: list[str]
  ledger.followers.counts: dict[str, int]
  ledger.followers.in_order: list[Follower]
  ledger.followers.idle: dict[int, None]
  ledger.intervals.last: int
  ledger.intervals.open: OpenInterval | None
  ledger.intervals.verdict: Verdict | None
  ledger.intervals.closed: dict[int, ClosedInterval]
  ledger.claims: dict[str, Claim | PayoutClaim | OwnClaim]
  ledger.own_claims.paid: dict[str, PaidClaim]
  ledger.refused_claims: dict[str, Claim]
  ledger.adjustments: dict[str, Adjustment]
  ledger.payouts: dict[str, Payout]
  ledger.payout_records: dict[str, PayoutRecord]
  ledger.notices.kept: list[Notice]
  ledger.notices.ban_ends: list[tuple[int, str]]
  ledger.notices.excused: int
  ledger.notices.outbox_at: int
  ledger.notices.addresses: dict[str, tuple[str, bool]]
  ledger.notices.lease: Lease | None
  ledger.notices.marks: dict[str, str]
  ledger.outbox.max_bytes: int
  ledger.outbox.projected_index: int
  ledger.outbox.dropped_rows: int
  ledger.outbox.overflowing: bool
  ledger.outbox.bytes: int
  ledger.outbox.record_rows: int
  ledger.outbox.records: list[IntervalRecord]
  ledger.outbox.rows: list[Claim | PayoutClaim | OwnClaim | PayoutRecord | PaidClaim | Adjustment | Owner | Window
    | CorrectionRow | Period | PageRow | PlanChange | Transaction | BanRow | DayRow | OutageRow | AuditEntry | FiguresRow]
  ledger.outbox.terms: dict[str, Terms]
  ledger.outbox.pauses: tuple[Pause, ...]
  ledger.intervals.decided: Decided | None
  ledger.terms.latest: dict[str, Terms]
  ledger.terms.at_open: dict[str, Terms]
  ledger.terms.away_rules: AwayRules | None
  ledger.trails: dict[str, Trail]
  ledger.notices.held_payouts: list[str]
  ledger.notices.watched: dict[str, Watch]
  ledger.notices.unmeasured: dict[str, Unmeasured]
  ledger.notices.rank: int
  ledger.notices.offered_turn: int
  ledger.notices.probed: int
  ledger.timeline: Timeline
  ledger.owners: dict[str, Owner]
  ledger.audit_trail.entries: list[AuditEntry]
  ledger.corrections: dict[str, Correction]
  ledger.amendments.by_follower: dict[str, tuple[Amendment, ...]]
  ledger.amendments.first_enrolled: dict[str, int]
  ledger.terms.windows: dict[str, Window]
  ledger.fleet_lease: Lease | None
  ledger.fleet_act: int
  ledger.upgraded_at: int
  ledger.followers_of_0_9: int
  ledger.keeps_titles_of_0_11: bool
  ledger.periods.in_order: list[Period]
  ledger.periods.swept: int
  ledger.pay_pages: dict[str, PageRow]
  ledger.requests.by_id: dict[str, Request]
  ledger.edits.by_subject: dict[str, tuple[Edit, ...]]
  ledger.announcements.by_id: dict[str, Announcement]
  ledger.logins.by_user: dict[str, Login]
  ledger.logins.in_use: bool
  ledger.logins.proposals: dict[str, Proposal]
  ledger.pushes.jobs: dict[str, Job]
  ledger.pushes.ended: dict[str, EndedToken]
  ledger.pushes.received_at: int
  ledger.pushes.interrupted_at: int
  ledger.pushes.blocked_at: int
  ledger.pushes.ingress: Ingress
  ledger.pushes.former_urls: dict[str, FormerUrl]
  ledger.plans.changes: list[PlanChange]
  ledger.plans.files: dict[str, PlanFile]
  ledger.plans.by_name_since: int
  ledger.settings.values: dict[str, Setting]
  ledger.settings.files: dict[str, SettingsFile]
  ledger.settings.agreed: dict[str, str]
  ledger.settings.configured: PlanFile
  ledger.settings.revision: int
  ledger.lineage: Lineage
  ledger.lockouts: dict[str, int]
  ledger.id_seed: str
  ledger.own_ids_since: int | None
  ledger.sites: dict[int, str]
  ledger.node_invitations: dict[str, NodeInvitation]
  ledger.books.journal: list[Transaction]
  ledger.books.queue: list[str]
  ledger.books.checked: dict[int, CheckedPage]
  users.lines: dict[str, str]
  Account:
  - until int
  - health int
  - lasted_ms int
  - up_ms int
  - unmeasured_ms int
  - down_ms int
  - maintenance_ms int
  - reason int
  - outages bytes
  - passed bool
  - retired bool
  - untimed Untimed | None
  - removed bool
  Address:
    street: str
    building: str
    postcode: str
    town: str
    country: str
  Adjustment:
  - tag adjustment
  - node str
  - amount int
  - at int
  - reason str
  - balance int
  - applied_index int
  - id str
  Amendment:
    id: str
    at: int
    user: str
    reason: str
    from: int
    until: int
    values: Values | None
    usual_weight: int
    outages: tuple[tuple[int, int, int], ...]
    withdrawal: Withdrawal | None
    points: int
    past_weights: tuple[tuple[int, int], ...]
    replaced: PayTerms | None
    names_first_owner: bool
    reversal: Withdrawal | None
    is_undo: bool
  Announcement:
    id: str
    title: str
    text: str
    posted_at: int
    updated_at: int
  AuditEntry:
  - tag audit
  - serial int
  - at int
  - user str
  - action str
  - follower str | None
  - owner str | None
  - old bytes
  - new bytes
  - applied_index int
  - in_browser bool
  - act int
  - act_kind str
  Away:
  - from int
  - until int
  - reason str
  AwayRules:
    away_budget_s: int
    away_budget_per: str
    away_notice_s: int
  BackPay:
    period: str
    follower: str
    owner: str
    paid: str
    due: str
    amount: str
    from_unspent: str
    group: str
  BanRow:
  - tag ban
  - node str
  - from int
  - until int
  - reason str
  - ended_by str | None
  - applied_index int
  Booking:
    subject: str
    message: str
    day: str
    reference: str
    amount: str
    number: int
    is_duplicate: bool
    owner: str
    is_return: bool
  Check:
  - url str
  - status int | None
  - text str | None
  - within_ms int | None
  - certificate_days int | None
  - method str | None
  - body str | None
  - headers tuple[tuple[str, str], ...]
  - credentials str | None
  - json tuple[str, str, str] | None
  - fresh tuple[str, int] | None
  - redirects int
  - send str | None
  - statuses str | None
  - more_text tuple[str, ...]
  - more_json tuple[tuple[str, str, str], ...]
  - more_send tuple[str, ...]
  - connect str | None
  - pin str | None
  - insecure bool
  - age tuple[str, int] | None
  - peers str | None
  - secret_url str | None
  - secrets_index int
  - secrets_lost bool
  - also tuple[Endpoint, ...]
  CheckedPage:
  - sha256 str
  - first str
  - last str
  - earned str
  - back_pay str
  - amount str
  - drawn_in str
  Claim:
  - tag claim
  - node str
  - amount int
  - at int
  - accepted bool
  - balance int
  - applied_index int
  - id str
  - penalty int
  ClosedInterval:
  - interval int
  - opened_at int
  - due_at int
  - closed_at int
  - leader int
  - term int
  - expected int
  - hit int
  - missed int
  - excused int
  - earned int
  - penalties int
  - excuse str | None
  Correction:
  - begins_at int
  - until int
  - typed bytes
  - reason str
  - follower str
  - group str
  - done int
  - total int
  - followers int
  - excused_ms int
  - incomplete int
  CorrectionRow:
  - tag correction
  - node str
  - correction str
  - at int
  - reason str
  - spans tuple[tuple[int, int], ...]
  - applied_index int
  - withdrawn tuple[tuple[int, int], ...]
  - reason_ids tuple[int, ...]
  - revision int
  Cut:
  - at int
  - up_ms int
  - down_ms int
  - maintenance_ms int
  - unmeasured_ms int
  - points int
  - gained int
  DailyTotals:
  - complete_from int
  - open_day int
  - before tuple[int, int, int, int]
  - closed list[Day]
  Day:
  - uncounted_ms int
  - down_ms int
  - maintenance_ms int
  - unmeasured_ms int
  - mean_ms int | None
  DayRow:
  - tag day
  - node str
  - day int
  - amount int
  - earned int
  - penalties int
  - claimed int
  - adjusted int
  - answered int
  - missed int
  - excused int
  - applied_index int
  - time Totals | None
  Decided:
  - outcomes dict[str, int]
  - findings Findings
  - cut_off list[int]
  - banned dict[str, int]
  - excuses dict[str, str]
  Edit:
    field: str
    user: str
    at: int
    former: tuple[str, ...]
  EndedToken:
  - owner str
  - job Job
  Endpoint:
  - url str
  - status int | None
  - text str | None
  - within_ms int | None
  - certificate_days int | None
  - method str | None
  - body str | None
  - headers tuple[tuple[str, str], ...]
  - credentials str | None
  - json tuple[str, str, str] | None
  - fresh tuple[str, int] | None
  - redirects int
  - send str | None
  - statuses str | None
  - more_text tuple[str, ...]
  - more_json tuple[tuple[str, str, str], ...]
  - more_send tuple[str, ...]
  - connect str | None
  - pin str | None
  - insecure bool
  - age tuple[str, int] | None
  - peers str | None
  - secret_url str | None
  Entry:
  - kind str
  - owner str
  - debit str
  - credit str
  - amount str
  - payment str
  - account str
  - name str
  - address Address | None
  Figures:
  - period str
  - gained_before int
  - parts list[Part]
  FiguresRow:
  - tag figures
  - node str
  - figures Figures
  - cut Cut
  - applied_index int
  Findings:
  - names list[str]
  - by_node dict[int, bytes]
  Follower:
  - node str
  - kind str
  - address str
  - state str
  - amount int
  - earned int
  - penalties int
  - claimed int
  - adjusted int
  - misses_in_row int
  - spam int
  - banned_until int | None
  - ban_reason str | None
  - pardon_reason str | None
  - joined_at int
  - updated_at int
  - applied_index int
  - ordinal int
  - departed bool
  - banned_at int
  - next_turn int
  - excused_in_row int
  - answered int
  - missed int
  - excused int
  - judged_interval int
  - judged_at int
  - judged_balance int
  - history bytes
  - account bytes
  - tally bytes
  - daily bytes
  - interruptions bytes
  - pay_warning int
  FormerOwner:
  - owner str
  - until int
  - up_ms int
  - down_ms int
  - maintenance_ms int
  - unmeasured_ms int
  - points int
  FormerUrl:
  - replaced_at int
  - has_passed bool
  - is_failing bool
  - blocked_at int
  - received_at int
  - idle_ms int
  Ingress:
  - url str
  - has_passed bool
  - failed_at int
  - is_failing bool
  - may_be_unreachable bool
  IntervalRecord:
  - applied_index int
  - interval ClosedInterval
  - outcome_count int
  - outcomes bytes
  Job:
  - every_s int
  - grace_s int
  - key str
  - issued_at int | None
  - pushed_at int | None
  - waits_until int
  - silent_ms int
  - was_overdue bool
  - steady_from int
  - reported_down bool
  - former_url str
  - told_url str
  Lease:
  - run str
  - turn int
  - until int
  Line:
    follower: str
    owner: str
    weight_ms: int
    up_ms: int
    down_ms: int
    maintenance_ms: int
    unmeasured_ms: int
    points: int
    payable_points: int
    excused_ms: int
    group: str
    corrections: str
    corrected_points: int
    factor: str
    flagged: bool
    amount: str
  Lineage:
    secret: str
    restored_at: int
    successor: Successor | None
    superseded_at: int
    overruled: tuple[str, ...]
  Login:
  - role str
  - email str
  - deleted bool
  - logged_in_at int | None
  - mailed_at list[int]
  - links list[Ticket]
  - sessions list[Ticket]
  - forms list[Ticket]
  NodeInvitation:
    expires_at: int
    replaces: int
    claim: str
    node_id: int
  Notice:
  - serial int
  - at int
  - kind str
  - about str
  - number int
  - of int
  - text str
  - to str
  - details NoticeDetails | None
  NoticeDetails:
    owner: str
    account: str
    change: str
    values: str
    until: int
    reason: str
    is_undo: bool
  OfPeriod:
  - period str
  - plan str
  - sha256 str
  - pages int
  - totals Sums | None
  - rules int
  OpenInterval:
  - number int
  - opened_at int
  - due_at int
  - leader int
  - term int
  - policy Policy
  - turns dict[str, bytes | None]
  - answered int
  - excuse str | None
  - seed bytes
  - banned tuple[str, ...]
  - windows dict[str, str]
  OutageRow:
  - tag outage
  - node str
  - from int
  - until int
  - reason_id int
  - applied_index int
  OwnClaim:
  - tag own claim
  - node str
  - amount int
  - at int
  - accepted bool
  - balance int
  - applied_index int
  - id str
  - penalty int
  - owner str
  Owner:
  - tag owner
  - owner str
  - name str
  - email str
  - account str
  - earlier_email str
  - email_changed_at int | None
  - account_changed_at int | None
  - applied_index int
  - holder str
  - street str
  - building str
  - postcode str
  - town str
  - country str
  - erased_index int
  - removed bool
  Page:
    lines: tuple[Line, ...]
    back_pay: tuple[BackPay, ...]
    payments: tuple[Payment, ...]
  PageRow:
  - tag page
  - payout str
  - page int
  - sha256 str
  - content bytes
  - applied_index int
  PaidClaim:
  - tag paid claim
  - node str
  - id str
  - at int
  - applied_index int
  Part:
  - owner str
  - until int
  - weight_ms int
  - up_ms int
  - down_ms int
  - maintenance_ms int
  - unmeasured_ms int
  - points int
  - excused_ms int
  - group str | None
  - large_weight_ms str
  Pause:
  - from int
  - until int | None
  - applied_index int
  PayTerms:
    weight: int
    group: str
    owner: str
    enrolled: bool
  Payment:
    owner: str
    name: str
    account: str
    account_changed_at: int | None
    earned: str
    back_pay: str
    carried_in: str
    amount: str
    carried: str
    held: str
    debt: str
  PaymentFile:
    format: str
    name: str
    execute_on: str
    settings: str
  Payout:
  - total int
  - least int
  - done int
  PayoutClaim:
  - tag payout claim
  - node str
  - amount int
  - at int
  - accepted bool
  - balance int
  - applied_index int
  - id str
  - penalty int
  - payout str
  PayoutRecord:
  - tag payout
  - begun_at int
  - complete_at int | None
  - paid_at int | None
  - undone_at int | None
  - members bool
  - min int
  - followers int
  - points int
  - applied_index int
  - name str
  - run str
  - undone int | None
  - of_period OfPeriod | None
  Period:
  - tag period
  - number int
  - period str
  - from int
  - until int
  - zone str
  - length_ms int
  - planned_at int
  - closed_at int | None
  - corrected_at int | None
  - expired_at int | None
  - applied_index int
  PlanChange:
  - tag plan
  - serial int
  - at int
  - user str
  - source str
  - period str
  - from int
  - unit str
  - plan str
  - approval bool
  - applied_index int
  PlanFile:
    unit: str
    plan: str
    approval: bool
  Policy:
    interval_ms: int
    reward: int
    penalty: int
    ban_threshold: int
    ban_cooldown_s: int
    max_spam: int
    follower_version: str | tuple[str, ...]
    excuse_above_percent: int
    outcomes: str
    turn_every: int
  Proposal:
    serial: int
    by: str
    until: int
    user: str
    role: str
    email: str
    former_email: str
    rules: tuple[str, ...]
    changes_role: bool
  Request:
    id: str
    kind: str
    owner: str
    serial: int
    at: int
    user: str
    note: str
    follower: str
    from: int
    until: int
    evidence: tuple[bytes, ...]
    value: str
    holder: str
    old: str
    old_holder: str
    state: str
    closed_at: int
    closed_by: str
    reason: str
  Session:
  - last_ms int
  - size int
  - answers dict[int, bytes]
  Setting:
    value: str
    source: str
    user: str
    at: int
  SettingsFile:
    identity: str
    values: dict[str, str]
    cluster_values: dict[str, str]
    tuned_keys: tuple[str, ...]
  Successor:
    cluster_id: str
    restored_at: int
    place: str
  Sums:
    currency: str
    budget: str
    carried_in: str
    back_pay: str
    total: str
    carried: str
    remainder: str
  Tally:
  - cut Cut
  - kept dict[int, bytes]
  Terms:
  - tag terms
  - node str
  - check Check | None
  - weight int
  - away tuple[Away, ...]
  - applied_index int
  - name str
  - group str
  - owner str
  - former_owners tuple[FormerOwner, ...]
  Ticket:
  - key str
  - until int
  - value str
  Timeline:
  - began int
  - turn_ms int
  - gaps list[tuple[int, int]]
  - swept int
  Totals:
  - up_ms int
  - down_ms int
  - maintenance_ms int
  - unmeasured_ms int
  - untimed Untimed | None
  Trail:
  - latest tuple[bytes, ...]
  - last_miss bytes
  - points bytes
  - first_failures tuple[bytes, ...]
  Transaction:
  - tag transaction
  - serial int
  - at int
  - date int
  - user str
  - action str
  - currency str
  - decimals int
  - payout str
  - page int
  - key str
  - reason str
  - file PaymentFile | None
  - booking Booking | None
  - content bytes
  - applied_index int
  Unmeasured:
  - so_far int
  - first list[str]
  - not_probed int
  - turns int
  - turns_without int
  - services int
  - probed int
  - examples list[str]
  Untimed:
  - answered int
  - missed int
  - turn_ms int
  Values:
    weight: int | None
    group: str | None
    owner: str | None
    enrolled: bool
  Verdict:
  - closed ClosedInterval
  - mass bool
  - pinged list[str]
  Watch:
  - announced str
  - misses int
  - renewed_turns int
  - up_turns int
  - since int
  - reason int
  - outages int
  - long_outages int
  - certificate_notices int
  - in_ban bool
  - was_banned bool
  - in_repeated_ban bool
  - reminders int
  Why:
  - interval int
  - opened_at int
  - excuse str | None
  - found dict[int, bytes]
  - cut_off list[int]
  - parts tuple[tuple[int, int, str], ...]
  Window:
  - tag window
  - window str
  - group str
  - reason str
  - from int
  - seconds int
  - zone str
  - next_week int
  - spans tuple[tuple[int, int], ...]
  - applied_index int
  - changed_at int | None
  - follower str
  Withdrawal:
    at: int
    user: str
    reason: str
    from: int
    kept: tuple[tuple[int, int], ...]
  IntervalRecord.outcomes: list[tuple[str, int, int, int, bytes | None] | tuple[str, int, int, int, bytes | None,
    bytes]]
a user's state in a snapshot 3:
  MachineHeader:
    version: int
    applied_index: int
    applied_term: int
    at_ms: int
    sessions: SavedSessions
    schema: Schema
    written_by: Schema
  SavedSessions:
    by_name: dict[bytes, Session]
    taken_bytes: int
    tombstones: list[int]
    hours: list[list[int]]
  Schema:
  - version int
  - names frozenset[str]
  - defaults dict[str, str]
  Session:
  - last_ms int
  - size int
  - answers dict[int, bytes]
backup of a user's machine 1:
  Manifest:
    format_version: int
    release: str
    taken_at: datetime
    cluster_id: str
    node_id: int
    snapshot_index: int
    snapshot_term: int
    diverged: bool
  entry: <QIB
messages of a RaftClient 101:
  Ask:
  - tag a
  - request_id int
  - command list[bytes]
  - timeout_ms int
  Goodbye:
  - tag g
  Lease:
  - tag l
  - session bytes
  - number int
  Refusal:
  - tag x
  - request_id int
  - error str
  - problems dict[int, str] = …
  Reply:
  - tag r
  - request_id int
  - replies list[bytes]
  - command_weight int
  Server:
  - id int
  - host str
  - raft_port int
  - client_port int
  - http_port int
  - identity str = ''
  View:
  - tag v
  - leads_term int
  - members tuple[Server, ...]
  - cluster_id str = ''
  - follows_term int = 0
  Write:
  - tag w
  - request_id int
  - session bytes
  - number int
  - commands list[bytes]
  - timeout_ms int
  - is_typed bool = False
  - received int | None = None
state in a snapshot 17:
  applied_index: int
  applied_term: int
  kv.at_ms: int
  kv.values: dict[bytes, bytes]
  kv.buckets: int
  kv.expiry.at_ms: dict[bytes, int]
  kv.versions.recent: dict[bytes, int]
  kv.versions.older: dict[bytes, int]
  kv.versions.floor: int
  kv.versions.turned: int
  kv.versions.weighed: int
  kv.versions.weight: int
  kv.versions.limit: int
  sessions.by_name: dict[bytes, Session]
  sessions.taken_bytes: int
  sessions.tombstones: list[int]
  sessions.hours: list[list[int]]
  ledger.policy: Policy | None
  ledger.followers.members: list[str]
  ledger.followers.counts: dict[str, int]
  ledger.followers.in_order: list[Follower]
  ledger.followers.idle: dict[int, None]
  ledger.intervals.last: int
  ledger.intervals.open: OpenInterval | None
  ledger.intervals.verdict: Verdict | None
  ledger.intervals.closed: dict[int, ClosedInterval]
  ledger.claims: dict[str, Claim | PayoutClaim | OwnClaim]
  ledger.own_claims.paid: dict[str, PaidClaim]
  ledger.refused_claims: dict[str, Claim]
  ledger.adjustments: dict[str, Adjustment]
  ledger.payouts: dict[str, Payout]
  ledger.payout_records: dict[str, PayoutRecord]
  ledger.notices.kept: list[Notice]
  ledger.notices.ban_ends: list[tuple[int, str]]
  ledger.notices.excused: int
  ledger.notices.outbox_at: int
  ledger.notices.addresses: dict[str, tuple[str, bool]]
  ledger.notices.lease: Lease | None
  ledger.notices.marks: dict[str, str]
  ledger.outbox.max_bytes: int
  ledger.outbox.projected_index: int
  ledger.outbox.dropped_rows: int
  ledger.outbox.overflowing: bool
  ledger.outbox.bytes: int
  ledger.outbox.record_rows: int
  ledger.outbox.records: list[IntervalRecord]
  ledger.outbox.rows: list[Claim | PayoutClaim | OwnClaim | PayoutRecord | PaidClaim | Adjustment | Owner | Window
    | CorrectionRow | Period | PageRow | PlanChange | Transaction | BanRow | DayRow | OutageRow | AuditEntry | FiguresRow]
  ledger.outbox.terms: dict[str, Terms]
  ledger.outbox.pauses: tuple[Pause, ...]
  ledger.intervals.decided: Decided | None
  ledger.terms.latest: dict[str, Terms]
  ledger.terms.at_open: dict[str, Terms]
  ledger.terms.away_rules: AwayRules | None
  ledger.trails: dict[str, Trail]
  ledger.notices.held_payouts: list[str]
  ledger.notices.watched: dict[str, Watch]
  ledger.notices.unmeasured: dict[str, Unmeasured]
  ledger.notices.rank: int
  ledger.notices.offered_turn: int
  ledger.notices.probed: int
  ledger.timeline: Timeline
  ledger.owners: dict[str, Owner]
  ledger.audit_trail.entries: list[AuditEntry]
  ledger.corrections: dict[str, Correction]
  ledger.amendments.by_follower: dict[str, tuple[Amendment, ...]]
  ledger.amendments.first_enrolled: dict[str, int]
  ledger.terms.windows: dict[str, Window]
  ledger.fleet_lease: Lease | None
  ledger.fleet_act: int
  ledger.upgraded_at: int
  ledger.followers_of_0_9: int
  ledger.keeps_titles_of_0_11: bool
  ledger.periods.in_order: list[Period]
  ledger.periods.swept: int
  ledger.pay_pages: dict[str, PageRow]
  ledger.requests.by_id: dict[str, Request]
  ledger.edits.by_subject: dict[str, tuple[Edit, ...]]
  ledger.announcements.by_id: dict[str, Announcement]
  ledger.logins.by_user: dict[str, Login]
  ledger.logins.in_use: bool
  ledger.logins.proposals: dict[str, Proposal]
  ledger.pushes.jobs: dict[str, Job]
  ledger.pushes.ended: dict[str, EndedToken]
  ledger.pushes.received_at: int
  ledger.pushes.interrupted_at: int
  ledger.pushes.blocked_at: int
  ledger.pushes.ingress: Ingress
  ledger.pushes.former_urls: dict[str, FormerUrl]
  ledger.plans.changes: list[PlanChange]
  ledger.plans.files: dict[str, PlanFile]
  ledger.plans.by_name_since: int
  ledger.settings.values: dict[str, Setting]
  ledger.settings.files: dict[str, SettingsFile]
  ledger.settings.agreed: dict[str, str]
  ledger.settings.configured: PlanFile
  ledger.settings.revision: int
  ledger.lineage: Lineage
  ledger.lockouts: dict[str, int]
  ledger.id_seed: str
  ledger.own_ids_since: int | None
  ledger.sites: dict[int, str]
  ledger.node_invitations: dict[str, NodeInvitation]
  ledger.books.journal: list[Transaction]
  ledger.books.queue: list[str]
  ledger.books.checked: dict[int, CheckedPage]
  ledger.replaced.checks: dict[str, tuple[FormerCheck, ...]]
  ledger.replaced.tenures: dict[str, tuple[FormerTenure, ...]]
  ledger.awaited: dict[str, int]
  users.lines: dict[str, str]
  Account:
  - until int
  - health int
  - lasted_ms int
  - up_ms int
  - unmeasured_ms int
  - down_ms int
  - maintenance_ms int
  - reason int
  - outages bytes
  - passed bool
  - retired bool
  - untimed Untimed | None
  - removed bool
  Address:
    street: str
    building: str
    postcode: str
    town: str
    country: str
  Adjustment:
  - tag adjustment
  - node str
  - amount int
  - at int
  - reason str
  - balance int
  - applied_index int
  - id str
  Amendment:
    id: str
    at: int
    user: str
    reason: str
    from: int
    until: int
    values: Values | None
    usual_weight: int
    outages: tuple[tuple[int, int, int], ...]
    withdrawal: Withdrawal | None
    points: int
    past_weights: tuple[tuple[int, int], ...]
    replaced: PayTerms | None
    names_first_owner: bool
    reversal: Withdrawal | None
    is_undo: bool
  AnnouncedCertificate:
  - position int
  - fails_from int
  - fails_until int
  - reminder_hours int
  - unseen_turns int
  Announcement:
    id: str
    title: str
    text: str
    posted_at: int
    updated_at: int
  AuditEntry:
  - tag audit
  - serial int
  - at int
  - user str
  - action str
  - follower str | None
  - owner str | None
  - old bytes
  - new bytes
  - applied_index int
  - in_browser bool
  - act int
  - act_kind str
  Away:
  - from int
  - until int
  - reason str
  AwayRules:
    away_budget_s: int
    away_budget_per: str
    away_notice_s: int
  BackPay:
    period: str
    follower: str
    owner: str
    paid: str
    due: str
    amount: str
    from_unspent: str
    group: str
  BanRow:
  - tag ban
  - node str
  - from int
  - until int
  - reason str
  - ended_by str | None
  - applied_index int
  Booking:
    subject: str
    message: str
    day: str
    reference: str
    amount: str
    number: int
    is_duplicate: bool
    owner: str
    is_return: bool
  Check:
  - url str
  - status int | None
  - text str | None
  - within_ms int | None
  - certificate_days int | None
  - method str | None
  - body str | None
  - headers tuple[tuple[str, str], ...]
  - credentials str | None
  - json tuple[str, str, str] | None
  - fresh tuple[str, int] | None
  - redirects int
  - send str | None
  - statuses str | None
  - more_text tuple[str, ...]
  - more_json tuple[tuple[str, str, str], ...]
  - more_send tuple[str, ...]
  - connect str | None
  - pin str | None
  - insecure bool
  - age tuple[str, int] | None
  - peers str | None
  - secret_url str | None
  - secrets_index int
  - secrets_lost bool
  - also tuple[Endpoint, ...]
  CheckedPage:
  - sha256 str
  - first str
  - last str
  - earned str
  - back_pay str
  - amount str
  - drawn_in str
  Claim:
  - tag claim
  - node str
  - amount int
  - at int
  - accepted bool
  - balance int
  - applied_index int
  - id str
  - penalty int
  ClosedInterval:
  - interval int
  - opened_at int
  - due_at int
  - closed_at int
  - leader int
  - term int
  - expected int
  - hit int
  - missed int
  - excused int
  - earned int
  - penalties int
  - excuse str | None
  Correction:
  - begins_at int
  - until int
  - typed bytes
  - reason str
  - follower str
  - group str
  - done int
  - total int
  - followers int
  - excused_ms int
  - incomplete int
  CorrectionRow:
  - tag correction
  - node str
  - correction str
  - at int
  - reason str
  - spans tuple[tuple[int, int], ...]
  - applied_index int
  - withdrawn tuple[tuple[int, int], ...]
  - reason_ids tuple[int, ...]
  - revision int
  Cut:
  - at int
  - up_ms int
  - down_ms int
  - maintenance_ms int
  - unmeasured_ms int
  - points int
  - gained int
  DailyTotals:
  - complete_from int
  - open_day int
  - before tuple[int, int, int, int]
  - closed list[Day]
  Day:
  - uncounted_ms int
  - down_ms int
  - maintenance_ms int
  - unmeasured_ms int
  - mean_ms int | None
  DayRow:
  - tag day
  - node str
  - day int
  - amount int
  - earned int
  - penalties int
  - claimed int
  - adjusted int
  - answered int
  - missed int
  - excused int
  - applied_index int
  - time Totals | None
  Decided:
  - outcomes dict[str, int]
  - findings Findings
  - cut_off list[int]
  - banned dict[str, int]
  - excuses dict[str, str]
  Edit:
    field: str
    user: str
    at: int
    former: tuple[str, ...]
  EndedToken:
  - owner str
  - job Job
  Endpoint:
  - url str
  - status int | None
  - text str | None
  - within_ms int | None
  - certificate_days int | None
  - method str | None
  - body str | None
  - headers tuple[tuple[str, str], ...]
  - credentials str | None
  - json tuple[str, str, str] | None
  - fresh tuple[str, int] | None
  - redirects int
  - send str | None
  - statuses str | None
  - more_text tuple[str, ...]
  - more_json tuple[tuple[str, str, str], ...]
  - more_send tuple[str, ...]
  - connect str | None
  - pin str | None
  - insecure bool
  - age tuple[str, int] | None
  - peers str | None
  - secret_url str | None
  Entry:
  - kind str
  - owner str
  - debit str
  - credit str
  - amount str
  - payment str
  - account str
  - name str
  - address Address | None
  Figures:
  - period str
  - gained_before int
  - parts list[Part]
  FiguresRow:
  - tag figures
  - node str
  - figures Figures
  - cut Cut
  - applied_index int
  Findings:
  - names list[str]
  - by_node dict[int, bytes]
  Follower:
  - node str
  - kind str
  - address str
  - state str
  - amount int
  - earned int
  - penalties int
  - claimed int
  - adjusted int
  - misses_in_row int
  - spam int
  - banned_until int | None
  - ban_reason str | None
  - pardon_reason str | None
  - joined_at int
  - updated_at int
  - applied_index int
  - ordinal int
  - departed bool
  - banned_at int
  - next_turn int
  - excused_in_row int
  - answered int
  - missed int
  - excused int
  - judged_interval int
  - judged_at int
  - judged_balance int
  - history bytes
  - account bytes
  - tally bytes
  - daily bytes
  - interruptions bytes
  - pay_warning int
  FormerCheck:
  - serial int
  - check Check
  FormerOwner:
  - owner str
  - until int
  - up_ms int
  - down_ms int
  - maintenance_ms int
  - unmeasured_ms int
  - points int
  FormerTenure:
  - owner str
  - until int
  - address tuple[str, bool] | None
  - away tuple[Away, ...]
  - had_job bool
  - keeps_access bool
  - serial int
  - user_rules str
  FormerUrl:
  - replaced_at int
  - has_passed bool
  - is_failing bool
  - blocked_at int
  - received_at int
  - idle_ms int
  Ingress:
  - url str
  - has_passed bool
  - failed_at int
  - is_failing bool
  - may_be_unreachable bool
  IntervalRecord:
  - applied_index int
  - interval ClosedInterval
  - outcome_count int
  - outcomes bytes
  Job:
  - every_s int
  - grace_s int
  - key str
  - issued_at int | None
  - pushed_at int | None
  - waits_until int
  - silent_ms int
  - was_overdue bool
  - steady_from int
  - reported_down bool
  - former_url str
  - told_url str
  Lease:
  - run str
  - turn int
  - until int
  Line:
    follower: str
    owner: str
    weight_ms: int
    up_ms: int
    down_ms: int
    maintenance_ms: int
    unmeasured_ms: int
    points: int
    payable_points: int
    excused_ms: int
    group: str
    corrections: str
    corrected_points: int
    factor: str
    flagged: bool
    amount: str
  Lineage:
    secret: str
    restored_at: int
    successor: Successor | None
    superseded_at: int
    overruled: tuple[str, ...]
  Login:
  - role str
  - email str
  - deleted bool
  - logged_in_at int | None
  - mailed_at list[int]
  - links list[Ticket]
  - sessions list[Ticket]
  - forms list[Ticket]
  NodeInvitation:
    expires_at: int
    replaces: int
    claim: str
    node_id: int
  Notice:
  - serial int
  - at int
  - kind str
  - about str
  - number int
  - of int
  - text str
  - to str
  - details NoticeDetails | None
  NoticeDetails:
    owner: str
    account: str
    change: str
    values: str
    until: int
    reason: str
    is_undo: bool
  OfPeriod:
  - period str
  - plan str
  - sha256 str
  - pages int
  - totals Sums | None
  - rules int
  OpenInterval:
  - number int
  - opened_at int
  - due_at int
  - leader int
  - term int
  - policy Policy
  - turns dict[str, bytes | None]
  - answered int
  - excuse str | None
  - seed bytes
  - banned tuple[str, ...]
  - windows dict[str, str]
  OutageRow:
  - tag outage
  - node str
  - from int
  - until int
  - reason_id int
  - applied_index int
  OwnClaim:
  - tag own claim
  - node str
  - amount int
  - at int
  - accepted bool
  - balance int
  - applied_index int
  - id str
  - penalty int
  - owner str
  Owner:
  - tag owner
  - owner str
  - name str
  - email str
  - account str
  - earlier_email str
  - email_changed_at int | None
  - account_changed_at int | None
  - applied_index int
  - holder str
  - street str
  - building str
  - postcode str
  - town str
  - country str
  - erased_index int
  - removed bool
  Page:
    lines: tuple[Line, ...]
    back_pay: tuple[BackPay, ...]
    payments: tuple[Payment, ...]
  PageRow:
  - tag page
  - payout str
  - page int
  - sha256 str
  - content bytes
  - applied_index int
  PaidClaim:
  - tag paid claim
  - node str
  - id str
  - at int
  - applied_index int
  Part:
  - owner str
  - until int
  - weight_ms int
  - up_ms int
  - down_ms int
  - maintenance_ms int
  - unmeasured_ms int
  - points int
  - excused_ms int
  - group str | None
  - large_weight_ms str
  Pause:
  - from int
  - until int | None
  - applied_index int
  PayTerms:
    weight: int
    group: str
    owner: str
    enrolled: bool
  Payment:
    owner: str
    name: str
    account: str
    account_changed_at: int | None
    earned: str
    back_pay: str
    carried_in: str
    amount: str
    carried: str
    held: str
    debt: str
  PaymentFile:
    format: str
    name: str
    execute_on: str
    settings: str
  Payout:
  - total int
  - least int
  - done int
  PayoutClaim:
  - tag payout claim
  - node str
  - amount int
  - at int
  - accepted bool
  - balance int
  - applied_index int
  - id str
  - penalty int
  - payout str
  PayoutRecord:
  - tag payout
  - begun_at int
  - complete_at int | None
  - paid_at int | None
  - undone_at int | None
  - members bool
  - min int
  - followers int
  - points int
  - applied_index int
  - name str
  - run str
  - undone int | None
  - of_period OfPeriod | None
  Period:
  - tag period
  - number int
  - period str
  - from int
  - until int
  - zone str
  - length_ms int
  - planned_at int
  - closed_at int | None
  - corrected_at int | None
  - expired_at int | None
  - applied_index int
  PlanChange:
  - tag plan
  - serial int
  - at int
  - user str
  - source str
  - period str
  - from int
  - unit str
  - plan str
  - approval bool
  - applied_index int
  PlanFile:
    unit: str
    plan: str
    approval: bool
  Policy:
    interval_ms: int
    reward: int
    penalty: int
    ban_threshold: int
    ban_cooldown_s: int
    max_spam: int
    follower_version: str | tuple[str, ...]
    excuse_above_percent: int
    outcomes: str
    turn_every: int
  Proposal:
    serial: int
    by: str
    until: int
    user: str
    role: str
    email: str
    former_email: str
    rules: tuple[str, ...]
    changes_role: bool
  Request:
    id: str
    kind: str
    owner: str
    serial: int
    at: int
    user: str
    note: str
    follower: str
    from: int
    until: int
    evidence: tuple[bytes, ...]
    value: str
    holder: str
    old: str
    old_holder: str
    state: str
    closed_at: int
    closed_by: str
    reason: str
  Session:
  - last_ms int
  - size int
  - answers dict[int, bytes]
  Setting:
    value: str
    source: str
    user: str
    at: int
  SettingsFile:
    identity: str
    values: dict[str, str]
    cluster_values: dict[str, str]
    tuned_keys: tuple[str, ...]
  Successor:
    cluster_id: str
    restored_at: int
    place: str
  Sums:
    currency: str
    budget: str
    carried_in: str
    back_pay: str
    total: str
    carried: str
    remainder: str
  Tally:
  - cut Cut
  - kept dict[int, bytes]
  Terms:
  - tag terms
  - node str
  - check Check | None
  - weight int
  - away tuple[Away, ...]
  - applied_index int
  - name str
  - group str
  - owner str
  - former_owners tuple[FormerOwner, ...]
  Ticket:
  - key str
  - until int
  - value str
  Timeline:
  - began int
  - turn_ms int
  - gaps list[tuple[int, int]]
  - swept int
  Totals:
  - up_ms int
  - down_ms int
  - maintenance_ms int
  - unmeasured_ms int
  - untimed Untimed | None
  Trail:
  - latest tuple[bytes, ...]
  - last_miss bytes
  - points bytes
  - first_failures tuple[bytes, ...]
  Transaction:
  - tag transaction
  - serial int
  - at int
  - date int
  - user str
  - action str
  - currency str
  - decimals int
  - payout str
  - page int
  - key str
  - reason str
  - file PaymentFile | None
  - booking Booking | None
  - content bytes
  - applied_index int
  Unmeasured:
  - so_far int
  - first list[str]
  - not_probed int
  - turns int
  - turns_without int
  - services int
  - probed int
  - examples list[str]
  Untimed:
  - answered int
  - missed int
  - turn_ms int
  Values:
    weight: int | None
    group: str | None
    owner: str | None
    enrolled: bool
  Verdict:
  - closed ClosedInterval
  - mass bool
  - pinged list[str]
  Watch:
  - announced str
  - misses int
  - renewed_turns int
  - up_turns int
  - since int
  - reason int
  - outages int
  - long_outages int
  - certificate_notices int
  - in_ban bool
  - was_banned bool
  - in_repeated_ban bool
  - reminders int
  - certificates tuple[AnnouncedCertificate, ...]
  Why:
  - interval int
  - opened_at int
  - excuse str | None
  - found dict[int, bytes]
  - cut_off list[int]
  - parts tuple[tuple[int, int, str], ...]
  Window:
  - tag window
  - window str
  - group str
  - reason str
  - from int
  - seconds int
  - zone str
  - next_week int
  - spans tuple[tuple[int, int], ...]
  - applied_index int
  - changed_at int | None
  - follower str
  Withdrawal:
    at: int
    user: str
    reason: str
    from: int
    kept: tuple[tuple[int, int], ...]
  IntervalRecord.outcomes: list[tuple[str, int, int, int, bytes | None] | tuple[str, int, int, int, bytes | None,
    bytes]]
sessions in a user's snapshot:
  SavedSessions:
    by_name: dict[bytes, Session]
    taken_bytes: int
    tombstones: list[int]
    hours: list[list[int]]
    overflows: dict[bytes, dict[int, bytes]] = …
  Session:
  - last_ms int
  - size int
  - answers dict[int, bytes] = …

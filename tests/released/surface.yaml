commands:
  acl: arity -2
  acl|cat: arity -2
  acl|deluser: arity -3 write
  acl|dryrun: arity -4
  acl|genpass: arity -2
  acl|getuser: arity 3
  acl|help: arity 2
  acl|list: arity 2
  acl|load: arity 2
  acl|log: arity -2
  acl|setuser: arity -3 write
  acl|users: arity 2
  acl|whoami: arity 2
  append: arity 3 write
  asking: arity 1
  auth: arity -2
  client: arity -2
  client|caching: arity 3
  client|getname: arity 2
  client|help: arity 2
  client|id: arity 2
  client|info: arity 2
  client|list: arity -2
  client|setinfo: arity 4
  client|setname: arity 3
  client|tracking: arity -3
  cluster: arity -2
  cluster|help: arity 2
  cluster|info: arity 2
  cluster|keyslot: arity 3
  cluster|myid: arity 2
  cluster|nodes: arity 2
  cluster|shards: arity 2
  cluster|slots: arity 2
  command: arity -1
  command|count: arity 2
  command|docs: arity -2
  command|help: arity 2
  command|info: arity -2
  command|list: arity -2
  config: arity -2
  config|get: arity -3
  config|help: arity 2
  copy: arity -3 write
  dbsize: arity 1 readonly
  decr: arity 2 write
  decrby: arity 3 write
  del: arity -2 write
  delex: arity -2 write
  discard: arity 1
  echo: arity 2
  eval: arity -3 write
  evalsha: arity -3 write
  exec: arity 1
  exists: arity -2 readonly
  expire: arity -3 write
  expireat: arity -3 write
  expiretime: arity 2 readonly
  fleet: arity -2
  fleet|announce: arity -6 write
  fleet|apply: arity -4 write
  fleet|audit: arity -2 readonly
  fleet|cancel: arity 3 write
  fleet|correct: arity -6 write
  fleet|corrections: arity 3 readonly
  fleet|edit: arity -4 write
  fleet|excuse: arity -6 write
  fleet|help: arity 2
  fleet|lease: arity 4 write
  fleet|list: arity -2 readonly
  fleet|post: arity 5 write
  fleet|posts: arity 2 readonly
  fleet|preview: arity 4 readonly
  fleet|records: arity 4 readonly
  fleet|revert: arity 5 write
  fleet|test: arity -3
  fleet|testall: arity -3
  fleet|undo: arity -4 write
  fleet|unpost: arity 3 write
  fleet|windows: arity 2 readonly
  fleet|withdraw: arity 5 write
  flushall: arity -1 write
  flushdb: arity -1 write
  follower: arity -2
  follower|audit: arity -3 readonly
  follower|away: arity 6 write
  follower|back: arity -3 write
  follower|check: arity -4 write
  follower|help: arity 2
  follower|info: arity 3 readonly
  follower|join: arity -4 write
  follower|leave: arity 3 write
  follower|list: arity -2 readonly
  follower|notify: arity -4 write
  follower|outages: arity 3 readonly
  follower|pardon: arity 4 write
  follower|push: arity -3 write
  follower|report: arity 5 write
  follower|retire: arity 3 write
  follower|set: arity -3 write
  follower|weight: arity 4 write
  get: arity 2 readonly
  getdel: arity 2 write
  getex: arity -2 write
  getrange: arity 4 readonly
  getset: arity 3 write
  hello: arity -1
  incr: arity 2 write
  incrby: arity 3 write
  info: arity -1
  interval: arity -2
  interval|current: arity 2 readonly
  interval|help: arity 2
  interval|show: arity 3 readonly
  keys: arity 2 readonly
  latency: arity -2
  latency|help: arity 2
  latency|history: arity 3
  latency|latest: arity 2
  latency|reset: arity -2
  login: arity -2
  login|add: arity -5 write
  login|decide: arity 4 write
  login|help: arity 2
  login|invite: arity 3 write
  login|link: arity 5 write
  login|list: arity -3 readonly
  login|proposals: arity 2 readonly
  login|restore: arity 3 write
  login|revoke: arity 3 write
  login|role: arity -5 write
  mget: arity -2 readonly
  money: arity -2
  money|adjust: arity 7 write
  money|approve: arity 4 write
  money|balances: arity -3 readonly
  money|bank: arity 3 write
  money|book: arity 2 write
  money|confirm: arity -3 write
  money|doubts: arity -3 readonly
  money|entries: arity 4 readonly
  money|export: arity 7 write
  money|find: arity -3 readonly
  money|help: arity 2
  money|ids: arity 2 readonly
  money|journal: arity -3 readonly
  money|move: arity 8 write
  money|owed: arity 5 write
  money|page: arity -4 readonly
  money|payments: arity -3 readonly
  money|payout: arity 3 readonly
  money|prepare: arity 6 write
  money|reconcile: arity -5 write
  money|rejections: arity 3 readonly
  money|reopen: arity 4 write
  money|repeat: arity 5 write
  money|return: arity 4 write
  money|sent: arity -4 write
  money|token: arity 4 write
  mset: arity -3 write
  msetnx: arity -3 write
  multi: arity 1
  node: arity -2
  node|help: arity 2
  node|invite: arity 5 write
  node|overrule: arity 3 write
  node|site: arity 4 write
  node|sites: arity 2 readonly
  notice: arity -2
  notice|context: arity -2 readonly
  notice|details: arity -3 readonly
  notice|downtime: arity 3 readonly
  notice|failing: arity 3 readonly
  notice|followers: arity -3 readonly
  notice|health: arity 3 readonly
  notice|help: arity 2
  notice|invite: arity 5 write
  notice|lease: arity 4 write
  notice|link: arity 5 write
  notice|list: arity 3 readonly
  notice|mark: arity -5 write
  notice|marks: arity 3 readonly
  notice|offer: arity 5 write
  notice|payments: arity 4 readonly
  notice|warn: arity -6 write
  notice|work: arity 2 readonly
  once: arity -4 write
  owner: arity -2
  owner|erase: arity 3 write
  owner|help: arity 2
  owner|list: arity -2 readonly
  owner|remove: arity 3 write
  owner|set: arity -3 write
  owner|unsettled: arity 3 readonly
  period: arity -2
  period|before: arity 3 readonly
  period|commit: arity 6 write
  period|edits: arity 4 readonly
  period|gaps: arity 2 readonly
  period|help: arity 2
  period|list: arity 2 readonly
  period|override: arity 6 write
  period|preview: arity 5 readonly
  period|record: arity 6 write
  period|shares: arity -4 readonly
  period|start: arity 6 write
  persist: arity 2 write
  pexpire: arity -3 write
  pexpireat: arity -3 write
  pexpiretime: arity 2 readonly
  ping: arity -1
  plan: arity -2
  plan|help: arity 2
  plan|set: arity -4 write
  plan|show: arity 3 readonly
  psetex: arity 4 write
  psubscribe: arity -2 pubsub
  pttl: arity 2 readonly
  publish: arity 3 pubsub
  pubsub: arity -2
  pubsub|channels: arity -2 pubsub
  pubsub|help: arity 2 pubsub
  pubsub|numpat: arity 2 pubsub
  pubsub|numsub: arity -2 pubsub
  pubsub|shardchannels: arity -2 pubsub
  pubsub|shardnumsub: arity -2 pubsub
  punsubscribe: arity -1 pubsub
  quit: arity -1
  raft: arity -2
  raft|add: arity -7
  raft|backup: arity -3
  raft|digest: arity 2 readonly
  raft|help: arity 2
  raft|info: arity 2
  raft|leader: arity 2
  raft|members: arity 2
  raft|promote: arity 3
  raft|remove: arity 3
  raft|snapshot: arity 2
  raft|transfer: arity -2
  readonly: arity 1
  readwrite: arity 1
  rename: arity 3 write
  renamenx: arity 3 write
  request: arity -2
  request|accept: arity -3 write
  request|account: arity -6 write
  request|dispute: arity 7 write
  request|help: arity 2
  request|list: arity -3 readonly
  request|reject: arity 4 write
  request|url: arity -5 write
  request|withdraw: arity 3 write
  reset: arity 1
  reward: arity -2
  reward|adjust: arity 6 write
  reward|balance: arity 3 readonly
  reward|before: arity 3 readonly
  reward|claim: arity 5 write
  reward|due: arity -4 readonly
  reward|help: arity 2
  reward|history: arity -3 readonly
  reward|paid: arity 3 write
  reward|payout: arity -4 write
  reward|payouts: arity -2 readonly
  reward|sent: arity 4 write
  reward|settle: arity 4 write
  reward|start: arity 6 write
  reward|top: arity -2 readonly
  reward|undo: arity 4 write
  reward|unpaid: arity -2 readonly
  scan: arity -2 readonly
  script: arity -2
  script|exists: arity -3
  script|flush: arity -2
  script|help: arity 2
  script|load: arity 3
  select: arity 2
  set: arity -3 write
  setex: arity 4 write
  setnx: arity 3 write
  settings: arity -2
  settings|help: arity 2
  settings|secrets: arity 2 readonly
  settings|set: arity -4 write
  settings|show: arity 2 readonly
  slowlog: arity -2
  slowlog|get: arity -2
  slowlog|help: arity 2
  slowlog|len: arity 2
  slowlog|reset: arity 2
  spublish: arity 3 pubsub
  ssubscribe: arity -2 pubsub
  strlen: arity 2 readonly
  subscribe: arity -2 pubsub
  sunsubscribe: arity -1 pubsub
  time: arity 1
  touch: arity -2 readonly
  ttl: arity 2 readonly
  type: arity 2 readonly
  unlink: arity -2 write
  unsubscribe: arity -1 pubsub
  unwatch: arity 1
  watch: arity -2
environment:
  SUPER_NODE_CONFIG: read
  SUPER_NODE_SETUP_DATABASE: read
  SUPER_NODE_SETUP_DOMAIN: read
  SUPER_NODE_SETUP_EMAIL: read
  SUPER_NODE_SETUP_HOST: read
  SUPER_NODE_SETUP_MAIL: read
  SUPER_NODE_SETUP_NETWORKS: read
  SUPER_NODE_SETUP_SITE: read
events:
  cluster:
    adjusted: sent
    banned: sent
    joined: sent
    left: sent
    pardoned: sent
  rewards:w:
    N hit N N: sent
    N missed N N: sent
    warning banned until N misses: sent
    warning misses N of N: sent
  rewards:x:
    N missed N N: sent
    warning banned until N misses: sent
    warning banned until N spam: sent
    warning misses N of N: sent
  turns:
    N N: sent
exit codes:
  SIGTERM: 0
  data in use: 1
  status, all well: 0
  status, nobody answers: 1
  wrong option: 2
http:
  /:
    answers: 200 text/html
  /api/v1/audit:
    answers: 200 application/json
    with:
      before: null
      dropped: number
      entries:
      - action: text
        at: number
        follower: null
        new:
          followers: number
          name: text
          points: number
          state: text
        old:
          followers: number
          name: text
          points: number
          state: text
        owner: null
        serial: number
        user: text
  /api/v1/audit/w:
    answers: 200 application/json
    with:
      before: null
      dropped: number
      entries:
      - action: text
        at: number
        follower: text
        new:
          balance: number
          id: text
          reason: text
        old:
          balance: number
        owner: text
        serial: number
        user: text
      - act: number
        act_kind: text
        action: text
        at: number
        follower: text
        new: text
        old: null
        owner: null
        serial: number
        user: text
      - action: text
        at: number
        follower: text
        new: null
        old: text
        owner: null
        serial: number
        user: text
      - action: text
        at: number
        follower: text
        new: text
        old: null
        owner: null
        serial: number
        user: text
  /api/v1/claims:
    answers: 200 application/json
    with:
      before: null
      claims:
      - amount: number
        at: number
        balance: number
        follower: text
        id: text
        paid_at: null
        state: text
  /api/v1/fleet:
    answers: 200 application/json
    with:
      at: number
      cluster: text
      cluster_health: text
      cluster_troubles: []
      counts:
        down: number
        maintenance: number
        retired: number
        unknown: number
        up: number
      groups:
      - text
      matches: number
      measuring: bool
      node: number
      outages:
      - id: text
        name: text
        since: number
        why: text
      owner_names:
      - text
      owners:
      - text
      page: number
      pages: number
      period:
        from: number
        name: text
        until: number
      problems: []
      services:
      - group: text
        health: text
        history:
        - text
        id: text
        name: text
        owner: text
        owner_name: text
        response_ms: null
        since: number
        unmeasured_percent: number
        uptime_percent: number
        why: text
      site: text
      unmeasured_percent: number
      uptime_percent: number
  /api/v1/followers:
    answers: 200 application/json
    with:
      cursor: null
      followers:
      - balance: number
        down_s: number
        health: text
        health_since: number
        id: text
        maintenance_s: number
        misses_in_row: number
        retired: bool
        state: text
        unmeasured_percent: number
        unmeasured_s: number
        up_s: number
        uptime_percent: number
  /api/v1/followers/t:
    answers: 200 application/json
    with:
      adjusted: number
      applied_index: number
      away:
      - from: number
        reason: text
        until: number
      away_left_s: number
      away_rules:
        away_budget_per: text
        away_budget_s: number
        away_notice_s: number
      balance: number
      ban_reason: text
      banned_until: number
      check:
        body: null
        certificate_days: null
        credentials: number
        fresh: null
        headers: []
        json: null
        method: null
        redirects: number
        secrets_lost: number
        send: null
        status: number
        text: text
        url: text
        within_ms: number
      claimed: number
      counted_until: number
      days:
      - day: number
        mean_ms: null
        uptime_percent: null
      departed: bool
      down_s: number
      earned: number
      former_owners: []
      group: text
      health: text
      health_since: number
      history:
      - balance: number
        closed_at: number
        delta: number
        excuse: text
        interval: number
        opened_at: number
        outcome: text
        seen:
        - at: number
          code: text
          ms: number
          node: number
          saw: text
          site: text
        why: text
      id: text
      joined_at: number
      kind: text
      last_miss:
        at: number
        interval: number
        why: text
      maintenance_s: number
      misses_in_row: number
      misses_to_ban: number
      name: text
      next_turn: null
      next_turn_at: null
      outages:
      - code: text
        from: number
        reason: text
        until: null
      - code: text
        from: number
        reason: text
        until: number
      owner: text
      owner_name: text
      paid_for_time: bool
      pardon_reason: null
      penalties: number
      period:
        name: text
        unmeasured_percent: number
        uptime_percent: number
      policy:
        ban_cooldown_s: number
        ban_threshold: number
        excuse_above_percent: number
        follower_version: text
        interval_ms: number
        max_spam: number
        outcomes: text
        penalty: number
        reward: number
        turn_every: number
      push: null
      recent_uptime:
      - days: number
        unmeasured_percent: number
        uptime_percent: number
      removed: bool
      response_times:
      - at: number
        longest_ms: null
        mean_ms: null
        missed: number
        turns: number
      retired: bool
      seen:
      - at: number
        code: text
        ms: number
        node: number
        saw: text
        site: text
      spam: number
      state: text
      turn: null
      unmeasured_percent: number
      unmeasured_s: number
      up_s: number
      updated_at: number
      uptime_percent: number
      was_away: []
      weight: number
      why: text
      windows: []
  /api/v1/followers/w:
    answers: 200 application/json
    with:
      adjusted: number
      applied_index: number
      away: []
      away_left_s: number
      away_rules:
        away_budget_per: text
        away_budget_s: number
        away_notice_s: number
      balance: number
      ban_reason: text
      banned_until: number
      check: null
      claimed: number
      counted_until: number
      departed: bool
      down_s: number
      earned: number
      former_owners: []
      group: text
      health: text
      health_since: number
      history:
      - balance: number
        closed_at: number
        delta: number
        excuse: null
        interval: number
        opened_at: number
        outcome: text
        seen: []
        why: null
      id: text
      joined_at: number
      kind: text
      last_miss: null
      maintenance_s: number
      misses_in_row: number
      misses_to_ban: number
      name: text
      next_turn: null
      next_turn_at: null
      outages:
      - code: text
        from: number
        reason: text
        until: null
      owner: text
      owner_name: text
      paid_for_time: bool
      pardon_reason: null
      penalties: number
      period:
        name: text
        unmeasured_percent: number
        uptime_percent: number
      policy:
        ban_cooldown_s: number
        ban_threshold: number
        excuse_above_percent: number
        follower_version: text
        interval_ms: number
        max_spam: number
        outcomes: text
        penalty: number
        reward: number
        turn_every: number
      push: null
      removed: bool
      response_times: []
      retired: bool
      seen: []
      spam: number
      state: text
      turn: null
      unmeasured_percent: number
      unmeasured_s: number
      up_s: number
      updated_at: number
      uptime_percent: number
      was_away: []
      weight: number
      why: null
      windows: []
  /api/v1/intervals:
    answers: 200 application/json
    with:
      before: null
      intervals:
      - closed_at: number
        excuse: null
        excused: number
        hit: number
        interval: number
        leader: number
        missed: number
        opened_at: number
  /api/v1/me:
    answers: 200 application/json
    with:
      all_owners: bool
      owner: null
      user: text
      whole_fleet: bool
  /api/v1/members:
    answers: 200 application/json
    with:
      members:
      - answers: bool
        behind: number
        certificate_days: null
        clients: number
        commands_s: number
        compiled: bool
        disk_free_bytes: number
        fsync_p99_ms: number
        heard_s: number
        id: number
        latency_p99_ms: null
        role: text
        round_trip_ms: null
        site: text
        url: text
        version: text
        voter: bool
        waiting: bool
  /api/v1/overview:
    answers: 200 application/json
    with:
      at: number
      cluster: text
      cluster_health: text
      database:
        enabled: bool
        waiting_rows: number
      events:
      - at: number
        what: text
      fleet:
        active: number
        banned: number
        close_to_ban: []
        left: number
        top:
        - balance: number
          id: text
      health:
        level: text
        text: text
      history:
        commands_s:
        - number
        fsync_p99_ms:
        - number
        latency_p99_ms:
        - number
        next: number
        step_s: number
      interval:
        answered: number
        away: number
        due_at: number
        expected: number
        interval: number
        opened_at: number
        tested: number
      intervals:
      - closed_at: number
        excuse: null
        excused: number
        hit: number
        interval: number
        leader: number
        missed: number
        opened_at: number
      leader: number
      ledger_age_s: number
      members:
      - answers: bool
        behind: number
        certificate_days: null
        clients: number
        commands_s: number
        compiled: bool
        disk_free_bytes: number
        fsync_p99_ms: number
        heard_s: number
        id: number
        latency_p99_ms: null
        role: text
        round_trip_ms: null
        site: text
        url: text
        version: text
        voter: bool
        waiting: bool
      node: number
      problems: []
      term: number
      troubles:
      - at: number
        what: text
  /api/v1/owners/o:
    answers: 200 application/json
    with:
      at: number
      balances: []
      down_s: number
      ended: []
      id: text
      maintenance_s: number
      name: text
      page: number
      pages: number
      pay:
        amount: text
        back_pay: text
        basis: text
        carried: text
        carried_in: text
        currency: EUR
        earned: text
        held: null
        pool: text
        provisional: bool
        rate: null
        steps:
        - amount: text
          text: text
        terms:
          base: text
          factor: text
          price: text
      period:
        from: number
        name: text
        timezone: UTC
        until: number
      points: number
      problem: null
      services:
      - down_s: number
        id: text
        maintenance_s: number
        name: text
        pay:
          amount: text
          base: text
          factor: text
          flagged: bool
          product: text
          why_base: text
          why_factor: text
        points: number
        unmeasured_percent: number
        unmeasured_s: number
        up_s: number
        uptime_percent: number
      statements: []
      unmeasured_percent: number
      unmeasured_s: number
      unpaid_periods: []
      up_s: number
      uptime_percent: number
  /api/v1/problems:
    answers: 200 application/json
    with:
      problems: []
  /api/v1/public:
    answers: 200 application/json
    with:
      announcements: []
      at: number
      cluster: text
      counts:
        down: number
        maintenance: number
        unknown: number
        up: number
      first_day: number
      maintenance: []
      measuring: bool
      outages:
      - down_ms: number
        from: number
        group: text
        name: text
      page: number
      pages: number
      service_maintenance: []
      services:
      - badge: text
        days:
        - number
        group: text
        health: text
        health_since: number
        maintenance:
          from: number
          until: number
        measured_ms: number
        name: text
        outages:
        - down_ms: number
          from: number
          until: null
        - down_ms: number
          from: number
          until: number
        uptime_percent: number
      - badge: text
        days:
        - number
        group: text
        health: text
        health_since: number
        maintenance: null
        measured_ms: number
        name: text
        outages:
        - down_ms: number
          from: number
          until: null
        - down_ms: number
          from: number
          until: number
        uptime_percent: number
      - badge: text
        days:
        - number
        group: text
        health: text
        health_since: number
        maintenance: null
        measured_ms: number
        name: text
        outages:
        - down_ms: number
          from: number
          until: null
        uptime_percent: number
      - badge: text
        days:
        - number
        group: text
        health: text
        health_since: number
        maintenance: null
        measured_ms: number
        name: text
        outages:
        - down_ms: number
          from: number
          until: null
        uptime_percent: number
      - badge: text
        days:
        - number
        group: text
        health: text
        health_since: number
        maintenance: null
        measured_ms: number
        name: text
        outages:
        - down_ms: number
          from: number
          until: null
        uptime_percent: number
  /api/v1/records/w:
    answers: 200 application/json
    with:
      adjustments:
      - amount: number
        at: number
        balance: number
        id: text
        reason: text
      bans:
      - ended_by: null
        from: number
        id: null
        reason: text
        until: number
      claims:
      - accepted: bool
        amount: number
        at: number
        balance: number
        id: text
        paid_at: null
        payout: text
        state: text
        undone_at: null
      id: text
      periods:
      - adjusted: number
        answered: number
        claimed: number
        closing: number
        days: number
        down_s: number
        earned: number
        excused: number
        maintenance_s: number
        missed: number
        opening: number
        penalties: number
        points: number
        turns: number
        unmeasured_percent: number
        unmeasured_s: number
        up_s: number
        uptime_basis: text
        uptime_percent: number
      problem: null
  /api/v1/rewards.csv:
    answers: 200 text/csv
    with:
      adjusted: column 11
      answered: column 3
      banned_s: column 6
      claimed: column 12
      closing: column 13
      earned: column 9
      excused: column 5
      follower: column 1
      missed: column 4
      opening: column 8
      penalties: column 10
      turns: column 2
      uptime_percent: column 7
  /api/v1/rewards.xlsx:
    answers: 200 application/vnd.openxmlformats-officedocument.spreadsheetml.sheet
  /api/v1/turns/w:
    answers: 200 application/json
    with:
      before: null
      id: text
      problem: null
      turns:
      - balance: number
        closed_at: number
        delta: number
        excuse: null
        interval: number
        opened_at: number
        outcome: text
        seen: []
        why: null
  /cluster:
    answers: 200 text/html
  /f/w:
    answers: 200 text/html
  /health/live:
    answers: 200 text/plain
  /health/ready:
    answers: 200 text/plain
  /metrics:
    answers: 200 text/plain
    with:
      process_cpu_seconds_total: counter
      process_max_fds: gauge
      process_open_fds: gauge
      process_resident_memory_bytes: gauge
      process_start_time_seconds: gauge
      process_virtual_memory_bytes: gauge
      python_info: gauge
      supernode_amount_total: counter
      supernode_auth_failures_total: counter
      supernode_backup_last_timestamp_seconds: gauge
      supernode_bans_total: counter
      supernode_build_info: gauge
      supernode_clients_connected: gauge
      supernode_clients_rejected_total: counter
      supernode_command_duration_seconds: histogram
      supernode_command_errors_total: counter
      supernode_commands_total: counter
      supernode_database_last_write_timestamp_seconds: gauge
      supernode_disk_free_bytes: gauge
      supernode_disk_wal_fsync_duration_seconds: histogram
      supernode_disk_wal_write_bytes_total: counter
      supernode_followers: gauge
      supernode_interval_last_closed_timestamp_seconds: gauge
      supernode_interval_length_seconds: gauge
      supernode_interval_overrun_seconds: gauge
      supernode_keys: gauge
      supernode_network_client_received_bytes_total: counter
      supernode_network_client_sent_bytes_total: counter
      supernode_network_peer_received_bytes_total: counter
      supernode_network_peer_round_trip_time_seconds: histogram
      supernode_network_peer_sent_bytes_total: counter
      supernode_outbox_dropped_rows_total: counter
      supernode_outbox_rows: gauge
      supernode_problem_since_timestamp_seconds: gauge
      supernode_problems: gauge
      supernode_raft_applied_index: gauge
      supernode_raft_commit_index: gauge
      supernode_raft_peer_lag_entries: gauge
      supernode_raft_recovering: gauge
      supernode_raft_snapshot_index: gauge
      supernode_raft_term: gauge
      supernode_server_has_leader: gauge
      supernode_server_is_leader: gauge
      supernode_server_is_learner: gauge
      supernode_server_leader_changes_seen_total: counter
      supernode_server_proposals_applied_total: counter
      supernode_server_proposals_committed_total: counter
      supernode_server_proposals_failed_total: counter
      supernode_server_proposals_pending: gauge
      supernode_services: gauge
      supernode_services_period_seconds: gauge
      supernode_services_uptime_ratio: gauge
      supernode_tls_certificate_expiry_timestamp_seconds: gauge
      supernode_troubles_total: counter
      supernode_turns_total: counter
      supernode_turns_undecided_total: counter
  /o/o:
    answers: 200 text/html
  /public:
    answers: 200 text/html
  /status:
    answers: 200 application/json
    with:
      applied_index: number
      clocks_ahead_s:
        '1': number
      cluster_id: text
      cluster_name: text
      commit_index: number
      database_lag: number
      database_state: text
      disputed: bool
      excused_intervals: number
      expired_keys: number
      figures:
        applied_index: number
        backup_at: number
        certificate_expires: number
        clients: number
        commands_s: number
        compiled: bool
        database_state: text
        disk_free_bytes: number
        fsync_p99_ms: number
        latency_p99_ms: null
        newest_rules: number
        problem_starts: []
        problems: []
        users_digest: text
        version: text
      first_log_index: number
      has_quorum: bool
      heard: {}
      keys: number
      keys_with_expiry: number
      last_digest_index: number
      last_log_index: number
      leader_id: number
      learners: []
      log_time_held: bool
      log_time_ms: number
      match: {}
      members:
      - client_port: number
        host: text
        http_port: number
        id: number
        raft_port: number
      missing_founders: []
      newest_rules: number
      node_id: number
      outdated: []
      pending_requests: number
      priority: number
      ready: bool
      refusal: text
      role: text
      rules: number
      run_id: text
      silent: []
      sites:
        '1': text
      snapshot_index: number
      snapshotting: bool
      state: text
      term: number
      timing:
        election_timeout_ms:
        - number
        heartbeat_interval_ms: number
        request_deadline_ms: number
        round_trip_ms: number
      unmeasured: text
      uptime_s: number
      version: text
      voted_for: number
      voters:
      - number
      waiting: []
mongodb:
  adjustments:
    _id:
      adjust: text
      node: text
    amount: Int64
    applied_index: Int64
    at: datetime
    balance: Int64
    node: text
    reason: text
  audit:
    _id: Int64
    act: Int64
    act_kind: text
    action: text
    applied_index: Int64
    at: datetime
    follower: text
    in_browser: bool
    new:
      followers: number
      name: text
      points: number
      state: text
    old:
      followers: number
      name: text
      points: number
      state: text
    owner: text
    serial: Int64
    user: text
  bans:
    _id:
      from: datetime
      node: text
    applied_index: Int64
    ended_by: text
    from: datetime
    node: text
    reason: text
    until: datetime
  claims:
    _id:
      claim: text
      node: text
    accepted: bool
    amount: Int64
    applied_index: Int64
    at: datetime
    balance: Int64
    node: text
    owner: text
    payout: text
  corrections:
    _id:
      from: datetime
      node: text
    applied_index: Int64
    at: datetime
    correction: text
    node: text
    reason: text
    reason_ids:
    - number
    revision: Int64
    spans:
    - from: datetime
      until: datetime
    withdrawn: []
  days:
    _id:
      day: datetime
      node: text
    adjusted: Int64
    amount: Int64
    answered: Int64
    applied_index: Int64
    claimed: Int64
    day: datetime
    down_s: number
    earned: Int64
    excused: Int64
    maintenance_s: number
    missed: Int64
    node: text
    penalties: Int64
    unmeasured_percent: number
    unmeasured_s: number
    untimed: null
    up_s: number
    uptime_percent: number
  intervals:
    _id:
      interval: number
      node: text
    amount: Int64
    applied_index: Int64
    closed_at: datetime
    data: text
    delta: Int64
    due_at: datetime
    excuse: text
    interval: number
    leader: number
    node: text
    opened_at: datetime
    outcome: text
    seen:
    - at: datetime
      code: text
      ms: number
      node: number
      saw: text
    term: Int64
    why: text
  outages:
    _id:
      from: datetime
      node: text
    applied_index: Int64
    code: text
    from: datetime
    node: text
    reason: text
    reason_id: number
    until: datetime
  owners:
    _id: text
    account: text
    account_changed_at: null
    applied_index: Int64
    building: text
    country: text
    earlier_email: text
    email: text
    email_changed_at: null
    erased_index: Int64
    holder: text
    name: text
    owner: text
    postcode: text
    removed: bool
    street: text
    town: text
  paid_claims: {}
  payouts:
    _id: text
    applied_index: Int64
    begun_at: datetime
    complete_at: datetime
    followers: Int64
    members: bool
    min: Int64
    paid_at: null
    points: Int64
    undone_at: null
  periods:
    _id: number
    applied_index: Int64
    closed_at: null
    corrected_at: null
    expired_at: null
    from: datetime
    length_ms: Int64
    number: number
    period: text
    planned_at: datetime
    until: datetime
    zone: UTC
  plans:
    _id: number
    applied_index: Int64
    approval: bool
    at: datetime
    from: datetime
    period: text
    plan:
      basis: text
      currency: EUR
      decimals: number
      min_measured_percent: number
      minimum: text
      pool: text
      rate: null
      steps: []
    serial: number
    source: text
    unit: text
    user: text
  projection:
    _id: text
    applied_index: Int64
    at: datetime
    cluster_id: text
    format: number
    look_again: bool
    projected_index: Int64
    written_by: number
  rewards:
    _id: text
    address: text
    adjusted: Int64
    amount: Int64
    applied_index: Int64
    ban_reason: text
    banned_until: datetime
    claimed: Int64
    counted_until: datetime
    departed: bool
    down_s: number
    earned: Int64
    health: text
    health_since: datetime
    joined_at: datetime
    kind: text
    maintenance_s: number
    misses_in_row: number
    node: text
    outage:
      code: text
      reason: text
      reason_id: number
    pardon_reason: text
    passed: bool
    penalties: Int64
    removed: bool
    retired: bool
    spam: number
    state: text
    unmeasured_percent: number
    unmeasured_s: number
    untimed: null
    up_s: number
    updated_at: datetime
    uptime_percent: number
  shares:
    _id:
      node: text
      period: text
    applied_index: Int64
    cut:
      at: datetime
      down_ms: Int64
      gained: Int64
      maintenance_ms: Int64
      points: Int64
      unmeasured_ms: Int64
      up_ms: Int64
    gained_before: Int64
    node: text
    parts:
    - down_ms: Int64
      excused_ms: Int64
      group: text
      large_weight_ms: text
      maintenance_ms: Int64
      owner: text
      points: Int64
      unmeasured_ms: Int64
      until: datetime
      up_ms: Int64
      weight_ms: Int64
    period: text
  summary:
    _id: number
    closed_at: datetime
    due_at: datetime
    earned: Int64
    excuse: null
    excused: number
    expected: number
    hit: number
    interval: number
    leader: number
    missed: number
    opened_at: datetime
    penalties: Int64
    term: Int64
  terms:
    _id: text
    applied_index: Int64
    away:
    - from: datetime
      reason: text
      until: datetime
    check:
      certificate_days: null
      status: number
      text: text
      url: text
      within_ms: number
    former_owners: []
    group: text
    name: text
    node: text
    owner: text
    weight: number
  windows:
    _id: text
    applied_index: Int64
    changed_at: datetime
    follower: text
    from: datetime
    group: text
    next_week: number
    reason: text
    seconds: number
    spans: []
    window: text
    zone: text
options:
  audit:
    --config: takes a value
    --count: takes a value
    --help: switch
    --json: switch
    --owner: takes a value
  backup:
    --config: takes a value
    --connect: takes a value
    --dir: takes a value
    --force: switch
    --help: switch
    --json: switch
    --keep: takes a value
    FILE: argument
  certs:
    --help: switch
    WHAT: argument
  certs client:
    --config: takes a value
    --dir: takes a value
    --help: switch
    NAME: argument
  certs init:
    --config: takes a value
    --dir: takes a value
    --help: switch
  certs node:
    --config: takes a value
    --dir: takes a value
    --help: switch
  cli:
    --config: takes a value
    --help: switch
    --json: switch
    --node: takes a value
  demo:
    --config: takes a value
    --data-dir: takes a value
    --followers: takes a value
    --help: switch
    --keep: switch
    --nodes: takes a value
    --ports: takes a value
    --secure: switch
  fleet:
    --help: switch
    SUBCOMMAND: argument
  fleet apply:
    --allow-shared: takes a value
    --browser-changes: takes a value
    --config: takes a value
    --dry-run: switch
    --encoding: takes a value
    --from: takes a value
    --from-period: takes a value
    --help: switch
    --json: switch
    --prune: switch
    --renamed-to: takes a value
    --round-weights: switch
    --scale-weights: takes a value
    --sheet: takes a value
    --sold-to: takes a value
    --timezone: takes a value
    FILE: argument
  fleet correct:
    --config: takes a value
    --dry-run: switch
    --enrolled: switch
    --follower: takes a value
    --from: takes a value
    --group: takes a value
    --help: switch
    --json: switch
    --onward: switch
    --owner: takes a value
    --period: takes a value
    --reason: takes a value
    --timezone: takes a value
    --weight: takes a value
  fleet excuse:
    --all: switch
    --config: takes a value
    --dry-run: switch
    --follower: takes a value
    --from: takes a value
    --group: takes a value
    --help: switch
    --json: switch
    --reason: takes a value
    --timezone: takes a value
    --until: takes a value
  fleet export:
    --config: takes a value
    --force: switch
    --help: switch
  fleet list:
    --config: takes a value
    --down: switch
    --group: takes a value
    --help: switch
    --json: switch
    --owner: takes a value
    --retired: switch
  fleet push:
    --config: takes a value
    --every: takes a value
    --grace: takes a value
    --help: switch
    --json: switch
    --replace: switch
    --revoke: switch
    NAME: argument
  fleet test:
    --config: takes a value
    --help: switch
    --json: switch
  fleet window:
    --all: switch
    --cancel: switch
    --config: takes a value
    --follower: takes a value
    --for: takes a value
    --from: takes a value
    --group: takes a value
    --help: switch
    --json: switch
    --reason: takes a value
    --timezone: takes a value
    --weekly: switch
  fleet withdraw:
    --config: takes a value
    --dry-run: switch
    --follower: takes a value
    --help: switch
    --json: switch
    --onward: switch
    --reason: takes a value
  follower:
    --address: takes a value
    --config: takes a value
    --connect: takes a value
    --help: switch
    --id: takes a value
    --leave: switch
    --log-format: takes a value
    --version: takes a value
  follower-access:
    --config: takes a value
    --dir: takes a value
    --help: switch
    --json: switch
    --new-secret: switch
    NAME: argument
  init:
    --database: takes a value
    --dir: takes a value
    --help: switch
    --hosts: takes a value
    --json: switch
    --machine: takes a value
    --name: takes a value
    --port: takes a value
  invite-node:
    --add: switch
    --config: takes a value
    --help: switch
    --json: switch
    --replace: takes a value
    --valid: takes a value
  join:
    --dir: takes a value
    --help: switch
    --host: takes a value
    --own-proxy: switch
    --site: takes a value
    TOKEN: argument
  login-link:
    --config: takes a value
    --email: takes a value
    --help: switch
    --json: switch
    --new-role: takes a value
    --owner: takes a value
    --role: takes a value
    --valid: takes a value
  money:
    --help: switch
    SUBCOMMAND: argument
  money adjust:
    --config: takes a value
    --currency: takes a value
    --help: switch
    --id: takes a value
    --json: switch
    --reason: takes a value
    AMOUNT: argument
    OWNER: argument
  money balances:
    --config: takes a value
    --csv: switch
    --help: switch
    --json: switch
    --xlsx: takes a value
    --year: takes a value
  money confirm:
    --config: takes a value
    --help: switch
    --json: switch
    --on: takes a value
    --reason: takes a value
    PAYMENT: argument
  money entries:
    --config: takes a value
    --csv: switch
    --help: switch
    --json: switch
    --xlsx: takes a value
    --year: takes a value
  money move:
    --amount: takes a value
    --config: takes a value
    --currency: takes a value
    --help: switch
    --id: takes a value
    --json: switch
    --reason: takes a value
    FROM: argument
  money payments:
    --config: takes a value
    --csv: switch
    --help: switch
    --json: switch
    --open: switch
    --payout: takes a value
    --xlsx: takes a value
    --year: takes a value
  money reconcile:
    --config: takes a value
    --dry-run: switch
    --help: switch
    --json: switch
    FILE: argument
  money reopen:
    --all: switch
    --config: takes a value
    --help: switch
    --json: switch
    --reason: takes a value
    PAYMENT: argument
  money return:
    --config: takes a value
    --help: switch
    --json: switch
    --reason: takes a value
    PAYMENT: argument
  money undo:
    --config: takes a value
    --help: switch
    --json: switch
    --reason: takes a value
  notify:
    --config: takes a value
    --encoding: takes a value
    --help: switch
    --retire: switch
    --test: takes a value
    --trouble-after: takes a value
  owner-access:
    --all: switch
    --config: takes a value
    --dir: takes a value
    --help: switch
    --json: switch
    --new-secret: switch
  payout:
    --approve: switch
    --back-pay: switch
    --config: takes a value
    --csv: switch
    --currency: takes a value
    --dry-run: switch
    --execute-on: takes a value
    --help: switch
    --json: switch
    --min: takes a value
    --no-members: switch
    --on: takes a value
    --owed: switch
    --owner: takes a value
    --paid: switch
    --paypal: takes a value
    --period: takes a value
    --pool: takes a value
    --reissue: switch
    --safe: takes a value
    --sepa: takes a value
    --statements: takes a value
    --undo: switch
    --xlsx: takes a value
    --yes: switch
    NAME: argument
  payouts:
    --config: takes a value
    --help: switch
    --json: switch
    --paid: takes a value
  plan:
    --help: switch
    SUBCOMMAND: argument
  plan set:
    --config: takes a value
    --dry-run: switch
    --from: takes a value
    --help: switch
    --json: switch
    FILE: argument
  plan show:
    --config: takes a value
    --help: switch
    --json: switch
    --period: takes a value
  replace:
    --config: takes a value
    --help: switch
    --id: takes a value
    --json: switch
  restore:
    --backup-only: switch
    --config: takes a value
    --drill: switch
    --encoding: takes a value
    --help: switch
    --json: switch
    --overrule: switch
    --paid: takes a value
    FILE: argument
  rewards:
    --all-columns: switch
    --config: takes a value
    --csv: switch
    --help: switch
    --json: switch
    --no-members: switch
    --period: takes a value
    --since: takes a value
    --until: takes a value
    --xlsx: takes a value
  settings:
    --help: switch
    SUBCOMMAND: argument
  settings set:
    --config: takes a value
    --help: switch
    --json: switch
    --yes: switch
    KEY: argument
    VALUE: argument
  settings show:
    --config: takes a value
    --help: switch
    --json: switch
  setup:
    --database: takes a value
    --dir: takes a value
    --domain: takes a value
    --email: takes a value
    --encoding: takes a value
    --help: switch
    --host: takes a value
    --mail: takes a value
    --networks: takes a value
    --overrule: switch
    --own-proxy: switch
    --paid: takes a value
    --restore: takes a value
    --site: takes a value
  status:
    --config: takes a value
    --help: switch
    --json: switch
    --strict: switch
    --watch: takes a value
  super_node.py:
    --config: takes a value
    --help: switch
    --id: takes a value
    --version: switch
    COMMAND: argument
  update-caddy:
    --help: switch
  verify:
    --help: switch
    --json: switch
    --sha: switch
    DATA_DIR: argument
problem codes:
  address_file_unused: code
  alerts_failing: code
  backup_failed: code
  backup_foreign: code
  backup_old: code
  caddy_failed: code
  certificate_file: code
  clocks_differ: code
  config_differs: code
  database_behind: code
  database_blocked: code
  database_unreachable: code
  disk_full: code
  disk_low: code
  heartbeat_failing: code
  intervals_excused: code
  link_down: code
  mail_failing: code
  messages_failing: code
  no_alert_address: code
  no_leader: code
  no_mail_server: code
  no_sender: code
  node_certificate: code
  node_rejected: code
  node_removed: code
  node_unreachable: code
  renewal_failed: code
  sender_ignores_settings: code
  site_certificate: code
  site_down: code
  states_differ: code
  superseded: code
  unmeasured: code
  upgrade_pending: code
  users_differ: code
python:
  database.client:
    DatabaseConfigError: class
    check_uri:
      (must be given): uri
      uri: argument 1
    new_client:
      (must be given): uri
      event_listeners: by name = ()
      timeout_ms: by name = None
      uri: argument 1
  raft:
    RaftClient:
      __init__:
        (must be given): nothing
        machine: by name = None
        settings: by name = None
      add_member:
        (must be given): node_id, host, raft_port
        host: argument 2
        node_id: argument 1
        raft_port: argument 3
        timeout: by name = 5.0
      close:
        (must be given): nothing
      propose:
        (must be given): command
        command: argument 1
        timeout: by name = 5.0
      query:
        (must be given): question
        question: argument 1
        timeout: by name = 5.0
      remove_member:
        (must be given): node_id
        node_id: argument 1
        timeout: by name = 5.0
      transfer_leadership:
        (must be given): nothing
        node_id: argument 1 = None
        timeout: by name = 5.0
      watch:
        (must be given): question, seen
        question: argument 1
        seen: by name
        timeout: by name = 60.0
    RaftNode:
      __init__:
        (must be given): node_id
        clock: by name = None
        machine: by name = None
        node_id: argument 1
        on_leadership: by name = None
        rng: by name = None
        settings: by name = None
      add_member:
        (must be given): node_id, host, raft_port
        host: argument 2
        node_id: argument 1
        raft_port: argument 3
        timeout: by name = 5.0
      become_leader:
        (must be given): nothing
      handle_append_entries:
        (must be given): leader_id, entries, leader_commit, request
        entries: argument 2
        leader_commit: argument 3
        leader_id: argument 1
        request: argument 4
      handle_client:
        (must be given): client_socket, addr
        addr: argument 2
        client_socket: argument 1
      handle_request_vote:
        (must be given): term, candidate_id, request
        candidate_id: argument 2
        request: argument 3
        term: argument 1
      has_responded:
        (must be given): raft_member
        raft_member: argument 1
      is_raft_leader:
        (must be given): raft_member
        raft_member: argument 1
      iterate:
        (must be given): messages
        messages: argument 1
        requests: argument 2 = ()
      measure:
        (must be given): nothing
      ping_all:
        (must be given): nothing
      ping_nodes:
        (must be given): nothing
      propose:
        (must be given): command
        command: argument 1
        timeout: by name = 5.0
      publish_status:
        (must be given): nothing
      query:
        (must be given): question
        question: argument 1
        timeout: by name = 5.0
      remove_member:
        (must be given): node_id
        node_id: argument 1
        timeout: by name = 5.0
      replay:
        (must be given): nothing
      reset_election:
        (must be given): nothing
      reset_election_timeout:
        (must be given): nothing
      send_heartbeat:
        (must be given): nothing
      send_ping_request:
        (must be given): raft_member
        raft_member: argument 1
      send_request_vote_request:
        (must be given): raft_member, request
        raft_member: argument 1
        request: argument 2
      start:
        (must be given): nothing
      start_election:
        (must be given): nothing
      status:
        (must be given): nothing
      stop:
        (must be given): nothing
      transfer_leadership:
        (must be given): nothing
        node_id: argument 1 = None
        timeout: by name = 5.0
      turn:
        (must be given): messages
        messages: argument 1
        requests: argument 2 = ()
      wait:
        (must be given): nothing
        timeout: argument 1 = None
      watch:
        (must be given): question, seen
        question: argument 1
        seen: by name
        timeout: by name = 60.0
    raft_node_worker:
      (must be given): raft_node
      raft_node: argument 1
  settings:
    ConfigError: class
    load_settings:
      (must be given): path
      check_security: by name = True
      environ: argument 2 = None
      find_files: by name = False
      path: argument 1
  super_node:
    CommandError: exported
    ConfigError: exported
    IndeterminateError: exported
    NodeStatus: exported
    NotAppliedError: exported
    RaftClient: exported
    RaftCollector: exported
    RaftNode: exported
    ResultLostError: exported
    Settings: exported
    StateMachine:
      apply:
        (must be given): command
        command: argument 1
      query:
        (must be given): question
        question: argument 1
      restore:
        (must be given): state
        state: argument 1
      snapshot:
        (must be given): nothing
      upgrade:
        (must be given): version
        version: argument 1
    StorageError: exported
    load_settings: exported
    main: exported
    raft_node_worker: exported
  what RaftNode.status() returns:
    applied_index: field
    clocks_ahead_s: field
    cluster_id: field
    cluster_name: field
    commit_index: field
    database_lag: field
    database_state: field
    disputed: field
    excused_intervals: field
    expired_keys: field
    figures: field
    first_log_index: field
    has_quorum: field
    heard: field
    keys: field
    keys_with_expiry: field
    last_digest_index: field
    last_log_index: field
    leader_id: field
    learners: field
    log_time_held: field
    log_time_ms: field
    match: field
    members: field
    missing_founders: field
    newest_rules: field
    node_id: field
    outdated: field
    pending_requests: field
    priority: field
    refusal: field
    role: field
    rules: field
    run_id: field
    silent: field
    sites: field
    snapshot_index: field
    snapshotting: field
    started_monotonic_s: field
    state: field
    term: field
    timing: field
    unmeasured: field
    version: field
    voted_for: field
    voters: field
    waiting: field
replies:
  ACL LIST:
  - text
  ACL WHOAMI: text
  APPEND a 1: number
  CLIENT GETNAME: null
  CLIENT ID: number
  CLIENT INFO:
    addr: text
    age: text
    cmd: text
    db: text
    fd: text
    flags: text
    id: text
    idle: text
    laddr: text
    lib-name: text
    lib-ver: text
    multi: text
    name: text
    obl: text
    oll: text
    omem: text
    psub: text
    qbuf: text
    resp: text
    ssub: text
    sub: text
    user: text
  CLIENT LIST:
    addr: text
    age: text
    cmd: text
    db: text
    fd: text
    flags: text
    id: text
    idle: text
    laddr: text
    lib-name: text
    lib-ver: text
    multi: text
    name: text
    obl: text
    oll: text
    omem: text
    psub: text
    qbuf: text
    resp: text
    ssub: text
    sub: text
    user: text
  CLIENT SETNAME a: OK
  CLUSTER INFO:
    cluster_current_epoch: text
    cluster_enabled: text
    cluster_known_nodes: text
    cluster_my_epoch: text
    cluster_size: text
    cluster_slots_assigned: text
    cluster_slots_fail: text
    cluster_slots_ok: text
    cluster_slots_pfail: text
    cluster_state: text
    cluster_stats_messages_received: text
    cluster_stats_messages_sent: text
  CLUSTER KEYSLOT a: number
  CLUSTER MYID: text
  CLUSTER NODES: text
  CLUSTER SHARDS:
  - nodes:
    - endpoint: text
      health: text
      id: text
      ip: text
      port: number
      replication-offset: number
      role: text
    slots:
    - number
  CLUSTER SLOTS:
  - - number
    - number
    - - text
      - number
      - text
      - []
  CONFIG GET port:
    port: text
  COPY e f: number
  DBSIZE: number
  DECR a: number
  DECRBY a 2: number
  DEL c: number
  DELEX e IFEQ 2: number
  DISCARD: OK
  ECHO a: text
  EVAL no 0: error ERR
  EVALSHA 4d15273b16b10c15e1d9202cbe93c959ab7d250b 1 e 5: number
  EXEC:
  - number
  EXISTS a b: number
  EXPIRE a 9: number
  EXPIREAT e 4000000000: number
  EXPIRETIME e: number
  FLEET ANNOUNCE a +1d 1h why GROUP g WEEKLY UTC: OK
  FLEET APPLY r FOLLOWER SET w OWNER o: OK
  FLEET APPLY s OWNER SET o: error LEASE
  FLEET AUDIT:
    before: null
    dropped: number
    entries:
    - action: text
      at: number
      follower: text
      new:
        down_s: number
        id: text
        reason: text
      old:
        down_s: number
      owner: text
      serial: number
      user: text
  FLEET CANCEL a: OK
  FLEET CORRECT c no 2020-01 why WEIGHT 2: error NOFOLLOWER
  FLEET EXCUSE e -1s now why FOLLOWER t:
    done: number
    excused_ms: number
    followers: number
    from: number
    incomplete: number
    repeated: number
    total: number
    until: number
  FLEET LEASE r 9999: number
  FLEET LIST:
    cursor: null
    followers:
    - check: null
      group: text
      health: text
      health_since: number
      id: text
      name: text
      owner: text
      removed: bool
      retired: bool
      secrets: null
      state: text
      uptime_percent: number
      weight: number
      why: text
    - check: null
      group: text
      health: text
      health_since: number
      id: text
      name: text
      owner: text
      removed: bool
      retired: bool
      secrets: null
      state: text
      uptime_percent: number
      weight: number
      why: text
    - check: null
      group: text
      health: text
      health_since: number
      id: text
      name: text
      owner: text
      removed: bool
      retired: bool
      secrets: null
      state: text
      uptime_percent: number
      weight: number
      why: text
    - check: null
      group: text
      health: text
      health_since: number
      id: text
      name: text
      owner: text
      removed: bool
      retired: bool
      secrets: null
      state: text
      uptime_percent: number
      weight: number
      why: text
    - check:
        body: null
        certificate_days: null
        credentials: number
        fresh: null
        headers: []
        json: null
        method: null
        redirects: number
        secrets_lost: number
        send: null
        status: number
        text: text
        url: text
        within_ms: number
      group: text
      health: text
      health_since: number
      id: text
      name: text
      owner: text
      removed: bool
      retired: bool
      secrets: null
      state: text
      uptime_percent: number
      weight: number
      why: text
    max_weight: number
  FLEET RECORDS e 0:
    corrections:
    - final: []
      follower: text
      record:
        at: number
        from: number
        id: text
        outages:
        - - number
        reason: text
        until: number
        user: text
    cursor: null
  FLEET REVERT c no why: error NOFOLLOWER
  FLEET TEST {url}:
    code: text
    ms: number
    note: null
    saw: text
  FLEET WINDOWS:
  - from: number
    group: text
    id: text
    next: number
    reason: text
    seconds: number
    weekly: UTC
  FLEET WITHDRAW c no why: error NOFOLLOWER
  FLUSHALL: OK
  FLUSHDB: OK
  FOLLOWER AUDIT t:
    before: null
    dropped: number
    entries:
    - action: text
      at: number
      follower: text
      new:
        down_s: number
        id: text
        reason: text
      old:
        down_s: number
      owner: text
      serial: number
      user: text
  FOLLOWER AWAY t +3600 60 why: OK
  FOLLOWER AWAY u +99 99999 why: error ERR
  FOLLOWER AWAY u now 60 why: OK
  FOLLOWER BACK u: OK
  FOLLOWER BACK u 1: error ERR
  FOLLOWER CHECK t {url} STATUS 418 TEXT a WITHIN 400: OK
  FOLLOWER CHECK u OFF: OK
  FOLLOWER CHECK u ftp://a: error ERR
  FOLLOWER CHECK u {url}: OK
  FOLLOWER INFO no: error NOFOLLOWER
  FOLLOWER INFO t:
    address: text
    adjusted: number
    applied_index: number
    away:
    - from: number
      reason: text
      until: number
    away_left_s: number
    balance: number
    ban_reason: null
    banned_until: null
    check:
      body: null
      certificate_days: null
      credentials: number
      fresh: null
      headers: []
      json: null
      method: null
      redirects: number
      secrets_lost: number
      send: null
      status: number
      text: text
      url: text
      within_ms: number
    claimed: number
    counted_until: number
    down_s: number
    earned: number
    former_owners: []
    group: text
    health: text
    health_since: number
    joined_at: number
    kind: text
    last_miss:
      at: number
      interval: number
      why: text
    maintenance_s: number
    misses_in_row: number
    misses_to_ban: number
    name: text
    next_turn: number
    node: text
    outages:
    - code: text
      from: number
      reason: text
      until: null
    outcomes:
    - - number
      - text
      - number
      - number
      - number
    owner: text
    pardon_reason: null
    penalties: number
    policy:
      ban_cooldown_s: number
      ban_threshold: number
      excuse_above_percent: number
      follower_version: text
      interval_ms: number
      max_spam: number
      outcomes: text
      penalty: number
      reward: number
      turn_every: number
    push: null
    removed: number
    retired: number
    seen:
    - at: number
      code: text
      ms: number
      node: number
      saw: text
    spam: number
    state: text
    turn: null
    unmeasured_percent: text
    unmeasured_s: number
    up_s: number
    updated_at: number
    uptime_percent: text
    weight: number
    why: text
    windows: []
  FOLLOWER INFO w:
    address: text
    adjusted: number
    applied_index: number
    away: []
    away_left_s: number
    balance: number
    ban_reason: null
    banned_until: null
    check: null
    claimed: number
    counted_until: number
    down_s: number
    earned: number
    former_owners: []
    group: text
    health: text
    health_since: number
    joined_at: number
    kind: text
    last_miss: null
    maintenance_s: number
    misses_in_row: number
    misses_to_ban: number
    name: text
    next_turn: number
    node: text
    outages: []
    outcomes: []
    owner: text
    pardon_reason: null
    penalties: number
    policy:
      ban_cooldown_s: number
      ban_threshold: number
      excuse_above_percent: number
      follower_version: text
      interval_ms: number
      max_spam: number
      outcomes: text
      penalty: number
      reward: number
      turn_every: number
    push: null
    removed: number
    retired: number
    seen: []
    spam: number
    state: text
    turn: null
    unmeasured_percent: null
    unmeasured_s: number
    up_s: number
    updated_at: number
    uptime_percent: null
    weight: number
    why: null
    windows: []
  FOLLOWER JOIN v 2.0: error VERSION
  FOLLOWER JOIN v 3.0: error VERSION
  FOLLOWER JOIN w 1.0: OK N N
  FOLLOWER JOIN w 1.0 1.2.3.4:5: OK N N
  FOLLOWER JOIN x 1.0: OK N N
  FOLLOWER JOIN y 1.0: OK N N
  FOLLOWER LEAVE y: OK
  FOLLOWER LIST:
  - text
  - - text
  FOLLOWER LIST 0 COUNT 2 STATE active:
  - text
  - - text
  FOLLOWER NOTIFY w OFF: OK
  FOLLOWER NOTIFY w a@example.org DAILY: OK
  FOLLOWER NOTIFY w nowhere: error ERR
  FOLLOWER PARDON x why: OK
  FOLLOWER REPORT w {turn} hello: OK N N
  FOLLOWER REPORT w {turn} hello (again): OK N N
  FOLLOWER REPORT x 99997 a: error BANNED
  FOLLOWER REPORT x 99998 a: error NOTURN
  FOLLOWER REPORT x 99999 a: error NOTURN
  FOLLOWER RETIRE v: error NOFOLLOWER
  FOLLOWER SET no GROUP g: error NOFOLLOWER
  FOLLOWER SET t NAME T GROUP g OWNER o: OK
  FOLLOWER WEIGHT no 2: error NOFOLLOWER
  FOLLOWER WEIGHT u 2: OK
  GET: error ERR
  GET a: text
  GET no: null
  GETDEL b: text
  GETEX a PERSIST: text
  GETRANGE e 0 1: text
  GETSET e 2: text
  HELLO 3:
    id: number
    mode: text
    modules: []
    proto: number
    role: text
    server: text
    version: text
  INCR a: number
  INCR b: QUEUED
  INCR c d: error ERR
  INCRBY a 2: number
  INFO:
    aof_enabled: text
    aof_rewrite_in_progress: text
    arch_bits: text
    blocked_clients: text
    cluster_enabled: text
    connected_clients: text
    connected_slaves: text
    database_lag: text
    evicted_keys: text
    expired_keys: text
    instantaneous_ops_per_sec: text
    keyspace_hits: text
    keyspace_misses: text
    loading: text
    master_repl_offset: text
    maxclients: text
    maxmemory: text
    maxmemory_policy: text
    mem_clients_normal: text
    mem_fragmentation_ratio: text
    multiplexing_api: text
    os: text
    pending_requests: text
    process_id: text
    pubsub_channels: text
    pubsub_clients: text
    pubsub_lost_messages: text
    pubsub_patterns: text
    pubsubshard_channels: text
    python_version: text
    raft_applied_index: text
    raft_commit_index: text
    raft_first_log_index: text
    raft_last_digest_index: text
    raft_last_log_index: text
    raft_leader_id: text
    raft_learners: text
    raft_node_id: text
    raft_role: text
    raft_snapshot_index: text
    raft_term: text
    raft_voters: text
    rdb_bgsave_in_progress: text
    redis_mode: text
    redis_version: text
    rejected_connections: text
    role: text
    run_id: text
    server_time_usec: text
    super_node_version: text
    tcp_port: text
    total_commands_processed: text
    total_connections_received: text
    total_error_replies: text
    total_net_input_bytes: text
    total_net_output_bytes: text
    total_system_memory: text
    uptime_in_days: text
    uptime_in_seconds: text
    used_cpu_sys: text
    used_cpu_user: text
    used_memory: text
    used_memory_human: text
    used_memory_peak: text
    used_memory_peak_human: text
    used_memory_rss: text
  INTERVAL CURRENT:
    answered: number
    closed_at: null
    due_at: number
    excuse: null
    excused: null
    expected: number
    interval: number
    leader: number
    missed: null
    opened_at: number
    term: number
  INTERVAL SHOW 1:
    answered: number
    closed_at: number
    due_at: number
    excuse: null
    excused: number
    expected: number
    interval: number
    leader: number
    missed: number
    opened_at: number
    term: number
  KEYS *:
  - text
  LATENCY LATEST:
  - - text
    - number
    - number
    - number
  LOGIN DECIDE 1 REJECT: number
  LOGIN PROPOSALS:
    proposals: []
  MGET a no:
  - text
  MONEY BANK []: number
  MONEY DOUBTS 0:
    cursor: null
    transactions: []
  MONEY IDS:
    is_own: bool
    seed: text
    set_at: number
  MONEY REJECTIONS 0:
    cursor: null
    payments: []
  MSET b 1 c 2: OK
  MSETNX b 1 d 2: number
  MULTI: OK
  MULTI (again): OK
  NODE INVITE abababababababababababababababababababababababababababababababab 60 0: OK
  NODE OVERRULE no: error ERR
  NODE SITE 1 Bern: OK
  NODE SITES:
    sites:
      '1': text
  NOTICE DOWNTIME 0:
    cursor: number
    period: text
    plan: null
    services: []
    turn_ms: number
  NOTICE FAILING 0:
  - number
  - - - text
      - text
      - number
      - number
      - number
  NOTICE FOLLOWERS 0:
  - number
  - - - text
  NOTICE LEASE r 9999: number
  NOTICE LEASE s 9999: number
  NOTICE LIST 99999:
  - number
  - []
  NOTICE MARK 1 a b: number
  NOTICE MARKS 0:
  - number
  - - - text
  NOTICE OFFER r 9999 1: number
  NOTICE WARN 2020-01 t 1000 90: number
  ONCE s 1 INCR a: number
  ONCE s 1 INCR a (again): number
  ONCE s 1 INCR b: error ERR
  OWNER ERASE left:
  - text
  OWNER LIST:
    cursor: null
    owners:
    - account: text
      account_changed_at: null
      building: text
      country: text
      email: text
      holder: text
      id: text
      name: text
      postcode: text
      street: text
      town: text
  OWNER SET left: OK
  OWNER SET o NAME O EMAIL o@example.org ACCOUNT DE89370400440532013000: OK
  OWNER UNSETTLED left:
    checking: []
    disputes: []
    is_erased: bool
    owed: {}
    payouts: []
    periods: []
    services: []
  PERIOD LIST:
    periods:
    - corrected_at: null
      from: number
      length_ms: number
      payout: null
      period: text
      state: text
      until: number
      zone: UTC
  PERSIST a: number
  PEXPIRE a 9999: number
  PEXPIREAT e 4000000000000: number
  PEXPIRETIME e: number
  PING: PONG
  PSETEX e 9999 1: OK
  PTTL a: number
  RAFT BACKUP CLOSE 9: error ERR
  RAFT BACKUP OPEN:
  - number
  RAFT DIGEST:
  - number
  - text
  RAFT INFO:
    applied_index: text
    backup_at: text
    certificate_expires: text
    checks_networks: text
    clock_ahead_s_N: text
    cluster_id: text
    cluster_name: text
    commit_index: text
    database_lag: text
    database_state: text
    disk_free_bytes: text
    election_timeout_ms: text
    excused_intervals: text
    first_log_index: text
    has_quorum: text
    heartbeat_interval_ms: text
    last_digest_index: text
    last_log_index: text
    leader_id: text
    learners: text
    log_time_held: text
    log_time_ms: text
    missing_founders: text
    newest_rules: text
    node_id: text
    outdated: text
    pending_requests: text
    priority: text
    problems: text
    refusal: text
    request_deadline_ms: text
    role: text
    rules: text
    run_id: text
    silent: text
    sites: text
    snapshot_index: text
    term: text
    threads: text
    unmeasured: text
    uptime_s: text
    users_digest: text
    version: text
    voted_for: text
    voters: text
    waiting: text
  RAFT LEADER:
  - number
  - text
  - number
  RAFT MEMBERS:
  - client_port: number
    host: text
    http_port: number
    id: number
    raft_port: number
    role: text
    voter: number
  RAFT REMOVE 9: error ERR
  RAFT SNAPSHOT: OK
  RAFT TRANSFER 9: error ERR
  READONLY: OK
  READWRITE: OK
  RENAME f g: OK
  RENAME no e: error ERR
  RENAMENX g e: number
  REWARD ADJUST w 5 why a1: number
  REWARD BALANCE no: error NOFOLLOWER
  REWARD BALANCE w: number
  REWARD CLAIM node-1 1 i1: number
  REWARD CLAIM w 0 i3: error ERR
  REWARD CLAIM w 1 i1: number
  REWARD CLAIM w 1 i1 (again): number
  REWARD CLAIM w 2 i1: error ERR
  REWARD CLAIM x 9999 i2: error OVERCLAIM
  REWARD CLAIM x 9999 i2 (again): error OVERCLAIM
  REWARD HISTORY w COUNT 1:
  - - number
    - text
    - number
    - number
    - number
  REWARD PAYOUT p 0:
  - number
  - number
  - - - text
      - number
  REWARD SETTLE w no: error ERR
  REWARD TOP 2:
  - text
  - number
  - text
  - number
  REWARD UNPAID:
  - - text
    - text
    - number
    - number
  SCAN 0:
  - text
  - - text
  SCAN 0 MATCH a* COUNT 5:
  - text
  - - text
  SCRIPT EXISTS no:
  - number
  SCRIPT FLUSH: OK
  SCRIPT LOAD no: error ERR
  SELECT 0: OK
  SET a 1: OK
  SET a 1 EX 9: OK
  SET a 1 KEEPTTL: OK
  SET a 1 PXAT 99999999999999: OK
  SET a 2 NX: null
  SET a 2 XX GET: text
  SET a 3 IFEQ 2: OK
  SET a 3 IFEQ 9: null
  SETEX e 9 1: OK
  SETNX e 1: number
  SETTINGS SECRETS:
    calendar_pending: bool
    differing: []
    former_urls: []
    settings:
    - at: number
      key: text
      source: text
      user: text
      value: EUR
    - at: number
      key: text
      source: text
      user: text
      value: text
    - at: number
      key: text
      source: text
      user: text
      value: bool
    upgraded: bool
  SETTINGS SET web.public true: OK
  SETTINGS SHOW:
    calendar_pending: bool
    differing: []
    former_urls: []
    settings:
    - at: number
      key: text
      source: text
      user: text
      value: EUR
    - at: number
      key: text
      source: text
      user: text
      value: text
    - at: number
      key: text
      source: text
      user: text
      value: bool
    upgraded: bool
  SLOWLOG GET:
  - - number
    - number
    - number
    - - RAFT
      - SNAPSHOT
    - text
    - text
  SLOWLOG LEN: number
  SLOWLOG RESET: OK
  STRLEN a: number
  TIME:
  - text
  TOUCH e: number
  TTL a: number
  TYPE a: text
  TYPE no: text
  UNLINK g: number
  UNWATCH: OK
  WATCH a: OK
routes:
  GET /: served
  GET /announcements: served
  GET /announcements/*/edit: served
  GET /api/v1/*: served
  GET /api/v1/audit: served
  GET /api/v1/audit/*: served
  GET /api/v1/fleet: served
  GET /api/v1/followers: served
  GET /api/v1/followers/*: served
  GET /api/v1/me: served
  GET /api/v1/members: served
  GET /api/v1/openapi.json: served
  GET /api/v1/overview: served
  GET /api/v1/owners/*: served
  GET /api/v1/problems: served
  GET /api/v1/public: served
  GET /api/v1/records/*: served
  GET /api/v1/rewards.*: served
  GET /api/v1/turns/*: served
  GET /audit: served
  GET /cluster: served
  GET /corrections: served
  GET /corrections/new: served
  GET /corrections/withdraw: served
  GET /excuses/new: served
  GET /f/*: served
  GET /f/*/dispute: served
  GET /f/*/maintenance: served
  GET /f/*/outages: served
  GET /f/*/url: served
  GET /health/*: served
  GET /jobs/*/*: served
  GET /join: served
  GET /login: served
  GET /login/*/*: served
  GET /logout: served
  GET /maintenance: served
  GET /metrics: served
  GET /o/*: served
  GET /o/*/*: served
  GET /owners/*/account: served
  GET /owners/*/dispute/*: served
  GET /owners/*/edit: served
  GET /owners/*/leave: served
  GET /owners/*/payments: served
  GET /owners/*/year: served
  GET /payouts: served
  GET /payouts/adjust: served
  GET /payouts/balances: served
  GET /payouts/bank: served
  GET /payouts/entries: served
  GET /payouts/file: served
  GET /payouts/journal: served
  GET /payouts/list.xlsx: served
  GET /payouts/owed: served
  GET /payouts/paid: served
  GET /payouts/payment: served
  GET /payouts/payments: served
  GET /payouts/payout: served
  GET /payouts/periods/*: served
  GET /payouts/statements.zip: served
  GET /payouts/undo: served
  GET /people: served
  GET /people/*/revoke: served
  GET /people/*/role: served
  GET /people/proposals: served
  GET /plan: served
  GET /public: served
  GET /public/: served
  GET /public/badge/*.svg: served
  GET /public/feed.atom: served
  GET /public/logo: served
  GET /push/*: served
  GET /push/-/lineage: served
  GET /push/-/test: served
  GET /requests: served
  GET /requests/*: served
  GET /services: served
  GET /services/*/edit: served
  GET /services/*/push: served
  GET /services/new: served
  GET /settings: served
  GET /sheet: served
  GET /sheet/example.csv: served
  GET /sheet/export: served
  GET /static/*: served
  GET /status: served
  POST /announcements: served
  POST /announcements/*/edit: served
  POST /announcements/*/remove: served
  POST /announcements/maintenance/cancel: served
  POST /corrections/new: served
  POST /corrections/withdraw: served
  POST /excuses/new: served
  POST /f/*/dispute: served
  POST /f/*/maintenance: served
  POST /f/*/maintenance/end: served
  POST /f/*/url: served
  POST /join: served
  POST /join/database: served
  POST /join/dial: served
  POST /join/offer: served
  POST /login: served
  POST /login/*/*: served
  POST /logout: served
  POST /owners/*/account: served
  POST /owners/*/dispute/*: served
  POST /owners/*/edit: served
  POST /owners/*/leave: served
  POST /payouts/adjust: served
  POST /payouts/adjust/undo: served
  POST /payouts/bank: served
  POST /payouts/file: served
  POST /payouts/owed: served
  POST /payouts/paid: served
  POST /payouts/payment: served
  POST /payouts/payout: served
  POST /payouts/periods/*: served
  POST /payouts/undo: served
  POST /people: served
  POST /people/*/invite: served
  POST /people/*/link: served
  POST /people/*/restore: served
  POST /people/*/revoke: served
  POST /people/*/role: served
  POST /people/invite-owners: served
  POST /people/proposals: served
  POST /plan: served
  POST /push/*: served
  POST /requests/*/decide: served
  POST /requests/*/withdraw: served
  POST /services/*/edit: served
  POST /services/*/enroll: served
  POST /services/*/push: served
  POST /services/*/push/revoke: served
  POST /services/*/retire: served
  POST /services/new: served
  POST /settings: served
  POST /sheet: served
settings:
  backup:
    dir: null
    keep: 14
  checks:
    at_once: 1000
    ca: null
    networks:
    - public
    reference: []
  cluster:
    listen: null
    managed: false
    name: super-node
    nodes:
    - client_port: 7201
      host: 127.0.0.1
      http_port: 7301
      id: 1
      raft_port: 7101
    - client_port: 7202
      host: 127.0.0.1
      http_port: 7302
      id: 2
      raft_port: 7102
    - client_port: 7203
      host: 127.0.0.1
      http_port: 7303
      id: 3
      raft_port: 7103
  database:
    enabled: true
    intervals_ttl_days: 30
    name: super_node
    outcomes: all
    uri: mongodb://127.0.0.1:27017
  limits:
    max_clients: 10000
    max_pending_requests: 20000
    max_request_bytes: 1048576
  logging:
    format: text
    level: INFO
  notify:
    alerts: []
    bans: null
    down_after: 2
    embedded: false
    heartbeat_url: null
    mail_server: null
    pending_work: true
  payouts:
    approval: false
    basis: time
    budgets: null
    cap: null
    currency: null
    decimals: null
    min_measured_percent: 50
    minimum: '0'
    payer_bic: null
    payer_building: null
    payer_country: null
    payer_iban: null
    payer_id: null
    payer_name: null
    payer_postcode: null
    payer_street: null
    payer_town: null
    paypal_decimal_comma: false
    period: month
    pool: null
    rate: null
    steps: null
    timezone: UTC
    token: null
  raft:
    digest_interval_s: 60
    election_timeout_ms:
    - 300
    - 600
    heartbeat_interval_ms: 60
    lease_reads: false
    ping_interval_ms: 1000
  rewards:
    away_budget_per: month
    away_budget_s: 28800
    away_notice_s: 0
    ban_cooldown_s: 600
    ban_threshold: 60
    excuse_above_percent: 30
    follower_version: '1.0'
    interval_ms: 60000
    max_spam: 10
    penalty: 5
    reward: 10
    turn_every: 1
  security:
    client_tls: false
    insecure: false
    login:
      secret: null
      user: null
    tls:
      ca: null
      cert: null
      key: null
      migrating: false
    users_file: null
  storage:
    data_dir: data
    fsync: true
    segment_bytes: 16777216
    snapshot_every_entries: 200000
  web:
    contact: null
    embed: []
    logo: null
    public: false
    title: null
    url: null
shared settings:
  backup.keep: shared
  database.enabled: shared
  notify.alerts: shared
  notify.bans: shared
  notify.down_after: shared
  notify.embedded: shared
  notify.heartbeat_url: shared
  notify.mail_server: shared
  notify.pending_work: shared
  payouts.approval: shared
  payouts.basis: shared
  payouts.budgets: shared
  payouts.cap: shared
  payouts.currency: shared
  payouts.decimals: shared
  payouts.min_measured_percent: shared
  payouts.minimum: shared
  payouts.payer_bic: shared
  payouts.payer_building: shared
  payouts.payer_country: shared
  payouts.payer_iban: shared
  payouts.payer_id: shared
  payouts.payer_name: shared
  payouts.payer_postcode: shared
  payouts.payer_street: shared
  payouts.payer_town: shared
  payouts.paypal_decimal_comma: shared
  payouts.period: shared
  payouts.pool: shared
  payouts.rate: shared
  payouts.steps: shared
  payouts.timezone: shared
  payouts.token: shared
  web.contact: shared
  web.embed: shared
  web.public: shared
  web.title: shared
  web.url: shared

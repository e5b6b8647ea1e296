# Alerts for Prometheus; alerts_test.yml has a case for each: promtool test rules alerts_test.yml
groups:
  - name: super-node
    rules:
      - alert: SuperNodeNoLeader
        expr: max by (job) (supernode_server_has_leader) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }}: no node knows of a leader with a quorum; writes are refused"

      - alert: SuperNodeQuorumAtRisk
        expr: |
          sum by (job) (up{job=~".*super-node.*"}) < count by (job) (up{job=~".*super-node.*"})
          and
          sum by (job) (up{job=~".*super-node.*"}) <= floor(count by (job) (up{job=~".*super-node.*"}) / 2) + 1
        for: 3m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }}: {{ $value }} nodes answer; one more failure stops the cluster"

      # A rolling restart of three nodes makes three changes.
      - alert: SuperNodeLeaderChanges
        expr: max by (job) (increase(supernode_server_leader_changes_seen_total[15m])) >= 4
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }}: the leader changes again and again; look at disks, network and load"

      - alert: SuperNodeSlowDisk
        expr: histogram_quantile(0.99, rate(supernode_disk_wal_fsync_duration_seconds_bucket[5m])) > 0.1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: one fsync in 100 takes {{ $value | humanizeDuration }} or longer"

      - alert: SuperNodePeerLags
        expr: supernode_raft_peer_lag_entries > 10000
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "node {{ $labels.peer }} lacks {{ $value }} entries of the log"

      - alert: SuperNodeDiskFullSoon
        expr: predict_linear(supernode_disk_free_bytes[1h], 4 * 3600) < 0 or supernode_disk_free_bytes < 1e9
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }}: the disk is full, or will be within four hours"

      - alert: SuperNodeIntervalsStand
        expr: |
          time() - max by (job) (supernode_interval_last_closed_timestamp_seconds)
          > 10 * max by (job) (supernode_interval_length_seconds)
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }}: no interval was closed for {{ $value | humanizeDuration }}: nobody earns"

      # These three read the leader, because a node that is cut off keeps the health that it saw last.
      - alert: SuperNodeServicesDown
        expr: |
          max by (job) (supernode_services{health="down"} and on (job, instance) supernode_server_is_leader == 1) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }}: services down: {{ $value }}; the dashboard lists them with the reasons"

      - alert: SuperNodeServicesUnmeasured
        expr: |
          max by (job) (
            supernode_services{health="unknown"} / ignoring (health) sum without (health) (supernode_services)
            and on (job, instance) supernode_server_is_leader == 1
          ) > 0.05
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }}: {{ $value | humanizePercentage }} of the services cannot be measured; the dashboard shows why"

      # Not in the first six hours of a period, in which one short outage decides the ratio.
      - alert: SuperNodeUptimeLow
        expr: |
          max by (job) (
            supernode_services_uptime_ratio
            and sum without (health) (supernode_services_period_seconds) > 6 * 3600 * sum without (health) (supernode_services)
            and on (job, instance) supernode_server_is_leader == 1
          ) < 0.95
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }}: the fleet's uptime in this pay period is {{ $value | humanizePercentage }}"

      - alert: SuperNodeFleetMisses
        expr: |
          max by (job) (rate(supernode_turns_total{outcome="missed"}[10m]))
          / max by (job) (sum by (job, instance) (rate(supernode_turns_total[10m]))) > 0.2
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }}: {{ $value | humanizePercentage }} of all turns are missed: is it the followers' fault?"

      # A service that stays down stays banned. Its turns are then excused, so SuperNodeFleetMisses resolves.
      - alert: SuperNodeFleetBanned
        expr: |
          max by (job) (supernode_followers{state="banned"})
          / max by (job) (sum by (job, instance) (supernode_followers{state=~"active|banned"})) > 0.2
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }}: {{ $value | humanizePercentage }} of the followers are banned; FOLLOWER RETIRE those that are gone for good"

      - alert: SuperNodeChecksUndecided
        expr: |
          max by (job) (rate(supernode_turns_undecided_total[10m]))
          / max by (job) (sum by (job, instance) (rate(supernode_turns_total[10m]))) > 0.2
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }}: the nodes cannot decide {{ $value | humanizePercentage }} of all turns: FOLLOWER INFO says why"

      - alert: SuperNodeProjectionBehind
        expr: |
          max by (job) (supernode_outbox_rows) > 0
          and max by (job) (time() - max by (job) (supernode_database_last_write_timestamp_seconds)) > 900
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }}: MongoDB was given nothing for 15 minutes; {{ $value }} rows wait"

      # Of the lowest points, since each interval adds rows that are written a moment later.
      - alert: SuperNodeBacklogGrows
        expr: |
          min_over_time(max by (job) (supernode_outbox_rows)[15m:1m])
          > 1.2 * min_over_time(max by (job) (supernode_outbox_rows)[15m:1m] offset 15m) + 1000
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }}: MongoDB takes less than the cluster writes; {{ $value }} rows wait, and more every minute"

      # The number is the whole cluster's, and lower on a node that catches up: increase() would count it again.
      - alert: SuperNodeRowsDropped
        expr: |
          max by (job) (supernode_outbox_dropped_rows_total)
          - min_over_time(max by (job) (max_over_time(supernode_outbox_dropped_rows_total[15m]))[1h:1m]) > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }}: MongoDB was away too long and will lack outcomes, days or bans: {{ $value | humanize }} rows in the last hour"

      - alert: SuperNodeCertificateExpires
        expr: supernode_tls_certificate_expiry_timestamp_seconds - time() < 14 * 86400
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: its certificate ends in {{ $value | humanizeDuration }}; make a new one with certs node"

      # The codes that are left out have their own alerts above.
      - alert: SuperNodeProblem
        expr: |
          min by (job, code, subject) (
            supernode_problem_since_timestamp_seconds{code!~"no_leader|disk_low|node_certificate|database_.*"}
          )
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }}: {{ $labels.code }} {{ $labels.subject }}; `super-node status` shows the fix"

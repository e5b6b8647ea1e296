# promtool test rules alerts_test.yml: each alert fires when it should, and not a moment before.
rule_files: [alerts.yml]
evaluation_interval: 1m
tests:
  - name: nobody leads for a minute
    interval: 1m
    input_series:
      - {series: 'supernode_server_has_leader{job="super-node", instance="a"}', values: "1 0 0 0 0"}
      - {series: 'supernode_server_has_leader{job="super-node", instance="b"}', values: "1 1 0 0 0"}
    alert_rule_test:
      - {alertname: SuperNodeNoLeader, eval_time: 2m}
      - alertname: SuperNodeNoLeader
        eval_time: 3m
        exp_alerts:
          - exp_labels: {severity: critical, job: super-node}
            exp_annotations: {summary: "super-node: no node knows of a leader with a quorum; writes are refused"}

  - name: one of three nodes is away
    interval: 1m
    input_series:
      - {series: 'up{job="super-node", instance="a"}', values: "1x10"}
      - {series: 'up{job="super-node", instance="b"}', values: "1x10"}
      - {series: 'up{job="super-node", instance="c"}', values: "1 1 0x8"}
      - {series: 'up{job="other", instance="d"}', values: "0x10"}
    alert_rule_test:
      - {alertname: SuperNodeQuorumAtRisk, eval_time: 4m}
      - alertname: SuperNodeQuorumAtRisk
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: critical, job: super-node}
            exp_annotations: {summary: "super-node: 2 nodes answer; one more failure stops the cluster"}

  - name: one of five nodes is away
    interval: 1m
    input_series:
      - {series: 'up{job="super-node", instance="a"}', values: "0x10"}
      - {series: 'up{job="super-node", instance="b"}', values: "1x10"}
      - {series: 'up{job="super-node", instance="c"}', values: "1x10"}
      - {series: 'up{job="super-node", instance="d"}', values: "1x10"}
      - {series: 'up{job="super-node", instance="e"}', values: "1x10"}
    alert_rule_test:
      - {alertname: SuperNodeQuorumAtRisk, eval_time: 10m}

  - name: a rolling restart, then a leader every other minute
    interval: 1m
    input_series:
      - {series: 'supernode_server_leader_changes_seen_total{job="super-node", instance="a"}', values: "1 2 3 4x40 5+1x20"}
    alert_rule_test:
      - {alertname: SuperNodeLeaderChanges, eval_time: 16m}
      - alertname: SuperNodeLeaderChanges
        eval_time: 60m
        exp_alerts:
          - exp_labels: {severity: warning, job: super-node}
            exp_annotations:
              summary: "super-node: the leader changes again and again; look at disks, network and load"

  - name: the node that has seen most leaders restarts
    interval: 1m
    input_series:
      - {series: 'supernode_server_leader_changes_seen_total{job="super-node", instance="a"}', values: "20x20 1x20"}
      - {series: 'supernode_server_leader_changes_seen_total{job="super-node", instance="b"}', values: "9x41"}
    alert_rule_test:
      - {alertname: SuperNodeLeaderChanges, eval_time: 30m}

  - name: a tenth of all fsyncs takes between 0.128 and 0.256 s
    interval: 1m
    input_series:
      - {series: 'supernode_disk_wal_fsync_duration_seconds_bucket{instance="a", le="0.064"}', values: "0+90x20"}
      - {series: 'supernode_disk_wal_fsync_duration_seconds_bucket{instance="a", le="0.128"}', values: "0+90x20"}
      - {series: 'supernode_disk_wal_fsync_duration_seconds_bucket{instance="a", le="0.256"}', values: "0+100x20"}
      - {series: 'supernode_disk_wal_fsync_duration_seconds_bucket{instance="a", le="+Inf"}', values: "0+100x20"}
      - {series: 'supernode_disk_wal_fsync_duration_seconds_bucket{instance="b", le="0.064"}', values: "0+100x20"}
      - {series: 'supernode_disk_wal_fsync_duration_seconds_bucket{instance="b", le="+Inf"}', values: "0+100x20"}
    alert_rule_test:
      - {alertname: SuperNodeSlowDisk, eval_time: 10m}
      - alertname: SuperNodeSlowDisk
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: warning, instance: a}
            exp_annotations: {summary: "a: one fsync in 100 takes 243.2ms or longer"}

  - name: a peer falls behind
    interval: 1m
    input_series:
      - {series: 'supernode_raft_peer_lag_entries{instance="a", peer="2"}', values: "0 20000x20"}
      - {series: 'supernode_raft_peer_lag_entries{instance="a", peer="3"}', values: "9000x20"}
    alert_rule_test:
      - {alertname: SuperNodePeerLags, eval_time: 10m}
      - alertname: SuperNodePeerLags
        eval_time: 11m
        exp_alerts:
          - exp_labels: {severity: warning, instance: a, peer: "2"}
            exp_annotations: {summary: "node 2 lacks 20000 entries of the log"}

  - name: a disk that fills by 1 GB a minute, one that is full, and one that has room
    interval: 1m
    input_series:
      - {series: 'supernode_disk_free_bytes{instance="a"}', values: "200000000000-1000000000x60"}
      - {series: 'supernode_disk_free_bytes{instance="b"}', values: "900000000x60"}
      - {series: 'supernode_disk_free_bytes{instance="c"}', values: "200000000000x60"}
    alert_rule_test:
      - alertname: SuperNodeDiskFullSoon
        eval_time: 30m
        exp_alerts:
          - exp_labels: {severity: critical, instance: a}
            exp_annotations: {summary: "a: the disk is full, or will be within four hours"}
          - exp_labels: {severity: critical, instance: b}
            exp_annotations: {summary: "b: the disk is full, or will be within four hours"}

  - name: no interval is closed any more
    interval: 1m
    input_series:
      - {series: 'supernode_interval_length_seconds{job="super-node", instance="a"}', values: "60x30"}
      - {series: 'supernode_interval_last_closed_timestamp_seconds{job="super-node", instance="a"}', values: "0+60x10 600x20"}
    alert_rule_test:
      - {alertname: SuperNodeIntervalsStand, eval_time: 20m}
      - alertname: SuperNodeIntervalsStand
        eval_time: 22m
        exp_alerts:
          - exp_labels: {severity: critical, job: super-node}
            exp_annotations: {summary: "super-node: no interval was closed for 12m 0s: nobody earns"}

  - name: two services go down in minute 10, and a node that is cut off still shows an old outage
    interval: 1m
    input_series:
      - {series: 'supernode_server_is_leader{job="super-node", instance="a"}', values: "1x30"}
      - {series: 'supernode_server_is_leader{job="super-node", instance="b"}', values: "0x30"}
      - {series: 'supernode_services{job="super-node", instance="a", health="down"}', values: "0x9 2x20"}
      - {series: 'supernode_services{job="super-node", instance="b", health="down"}', values: "7x30"}
    alert_rule_test:
      - {alertname: SuperNodeServicesDown, eval_time: 14m}
      - alertname: SuperNodeServicesDown
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: warning, job: super-node}
            exp_annotations: {summary: "super-node: services down: 2; the dashboard lists them with the reasons"}

  - name: a tenth of the services is unmeasured from minute 10 on, and another cluster has no services
    interval: 1m
    input_series:
      - {series: 'supernode_server_is_leader{job="super-node", instance="a"}', values: "1x30"}
      - {series: 'supernode_services{job="super-node", instance="a", health="up"}', values: "99x9 90x20"}
      - {series: 'supernode_services{job="super-node", instance="a", health="unknown"}', values: "1x9 10x20"}
      - {series: 'supernode_server_is_leader{job="empty", instance="b"}', values: "1x30"}
      - {series: 'supernode_services{job="empty", instance="b", health="unknown"}', values: "0x30"}
    alert_rule_test:
      - {alertname: SuperNodeServicesUnmeasured, eval_time: 19m}
      - alertname: SuperNodeServicesUnmeasured
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, job: super-node}
            exp_annotations: {summary: "super-node: 10% of the services cannot be measured; the dashboard shows why"}

  - name: one of ten services is down from the start of a period
    interval: 1m
    input_series:
      - {series: 'supernode_server_is_leader{job="super-node", instance="a"}', values: "1x400"}
      - {series: 'supernode_services{job="super-node", instance="a", health="up"}', values: "9x400"}
      - {series: 'supernode_services{job="super-node", instance="a", health="down"}', values: "1x400"}
      - {series: 'supernode_services_period_seconds{job="super-node", instance="a", health="up"}', values: "0+540x400"}
      - {series: 'supernode_services_period_seconds{job="super-node", instance="a", health="down"}', values: "0+60x400"}
      - {series: 'supernode_services_uptime_ratio{job="super-node", instance="a"}', values: "0.9x400"}
    alert_rule_test:
      - {alertname: SuperNodeUptimeLow, eval_time: 6h15m}
      - alertname: SuperNodeUptimeLow
        eval_time: 6h16m
        exp_alerts:
          - exp_labels: {severity: warning, job: super-node}
            exp_annotations: {summary: "super-node: the fleet's uptime in this pay period is 90%"}

  - name: a quarter of all turns is missed
    interval: 1m
    input_series:
      - {series: 'supernode_turns_total{job="super-node", instance="a", outcome="hit"}', values: "0+75x30"}
      - {series: 'supernode_turns_total{job="super-node", instance="a", outcome="missed"}', values: "0+25x30"}
      - {series: 'supernode_turns_total{job="super-node", instance="b", outcome="hit"}', values: "0+75x30"}
      - {series: 'supernode_turns_total{job="super-node", instance="b", outcome="missed"}', values: "0+25x30"}
    alert_rule_test:
      - {alertname: SuperNodeFleetMisses, eval_time: 10m}
      - alertname: SuperNodeFleetMisses
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, job: super-node}
            exp_annotations:
              summary: "super-node: 25% of all turns are missed: is it the followers' fault?"

  - name: most of the fleet is in a maintenance
    interval: 1m
    input_series:
      - {series: 'supernode_turns_total{job="super-node", instance="a", outcome="hit"}', values: "0+3x30"}
      - {series: 'supernode_turns_total{job="super-node", instance="a", outcome="missed"}', values: "0+1x30"}
      - {series: 'supernode_turns_total{job="super-node", instance="a", outcome="excused"}', values: "0+96x30"}
    alert_rule_test:
      - {alertname: SuperNodeFleetMisses, eval_time: 20m}

  - name: a quarter of the fleet is banned from minute 10 on, and its turns are excused
    interval: 1m
    input_series:
      - {series: 'supernode_followers{job="super-node", instance="a", state="active"}', values: "100x9 75x20"}
      - {series: 'supernode_followers{job="super-node", instance="a", state="banned"}', values: "0x9 25x20"}
      - {series: 'supernode_followers{job="super-node", instance="a", state="left"}', values: "500x30"}
    alert_rule_test:
      - {alertname: SuperNodeFleetBanned, eval_time: 12m}
      - alertname: SuperNodeFleetBanned
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, job: super-node}
            exp_annotations:
              summary: "super-node: 25% of the followers are banned; FOLLOWER RETIRE those that are gone for good"

  - name: the nodes cannot test half of the services
    interval: 1m
    input_series:
      - {series: 'supernode_turns_total{job="super-node", instance="a", outcome="hit"}', values: "0+50x30"}
      - {series: 'supernode_turns_total{job="super-node", instance="a", outcome="excused"}', values: "0+50x30"}
      - {series: 'supernode_turns_undecided_total{job="super-node", instance="a"}', values: "0+50x30"}
    alert_rule_test:
      - {alertname: SuperNodeChecksUndecided, eval_time: 10m}
      - alertname: SuperNodeChecksUndecided
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, job: super-node}
            exp_annotations: {summary: "super-node: the nodes cannot decide 50% of all turns: FOLLOWER INFO says why"}

  - name: MongoDB has been away since minute 2
    interval: 1m
    input_series:
      - {series: 'supernode_outbox_rows{job="super-node", instance="a"}', values: "0 0 0 50x40"}
      - {series: 'supernode_database_last_write_timestamp_seconds{job="super-node", instance="a"}', values: "0 60 120x40"}
      - {series: 'supernode_database_last_write_timestamp_seconds{job="super-node", instance="b"}', values: "0x42"}
    alert_rule_test:
      - {alertname: SuperNodeProjectionBehind, eval_time: 20m}
      - alertname: SuperNodeProjectionBehind
        eval_time: 23m
        exp_alerts:
          - exp_labels: {severity: warning, job: super-node}
            exp_annotations: {summary: "super-node: MongoDB was given nothing for 15 minutes; 50 rows wait"}

  - name: each minute 1000 rows more wait than MongoDB takes, in another cluster as many as ever
    interval: 1m
    input_series:
      - {series: 'supernode_outbox_rows{job="super-node", instance="a"}', values: "0x30 0+1000x60"}
      - {series: 'supernode_outbox_rows{job="super-node", instance="b"}', values: "0x30 0+1000x60"}
      - {series: 'supernode_outbox_rows{job="large", instance="c"}', values: "1000000 1020000 990000 1010000x90"}
      - {series: 'supernode_outbox_rows{job="waves", instance="d"}', values: "0 90000 0 90000 0 90000 0 90000 0 90000 0 90000 0 90000 0 90000 0 90000 0 90000 0 90000 0 90000 0 90000 0 90000 0 90000 0 90000 0 90000 0 90000 0 90000 0 90000 0 90000 0 90000 0 90000 0 90000 0 90000 0 90000 0 90000 0 90000 0 90000 0 90000 0 90000"}
    alert_rule_test:
      - {alertname: SuperNodeBacklogGrows, eval_time: 45m}
      - alertname: SuperNodeBacklogGrows
        eval_time: 70m
        exp_alerts:
          - exp_labels: {severity: warning, job: super-node}
            exp_annotations:
              summary: "super-node: MongoDB takes less than the cluster writes; 24000 rows wait, and more every minute"

  - name: 120 rows are dropped in minute 10
    interval: 1m
    input_series:
      - {series: 'supernode_outbox_dropped_rows_total{job="super-node", instance="a"}', values: "7x9 127x90"}
      - {series: 'supernode_outbox_dropped_rows_total{job="super-node", instance="b"}', values: "7x9 127x90"}
    alert_rule_test:
      - {alertname: SuperNodeRowsDropped, eval_time: 9m}
      - alertname: SuperNodeRowsDropped
        eval_time: 65m
        exp_alerts:
          - exp_labels: {severity: critical, job: super-node}
            exp_annotations:
              summary: "super-node: MongoDB was away too long and will lack outcomes, days or bans: 120 rows in the last hour"
      - {alertname: SuperNodeRowsDropped, eval_time: 75m}

  - name: rows were dropped long ago; a new node learns of them, then all nodes restart and apply their logs
    interval: 1m
    input_series:
      - {series: 'supernode_outbox_dropped_rows_total{job="super-node", instance="a"}', values: "127x30 7 127x20"}
      - {series: 'supernode_outbox_dropped_rows_total{job="super-node", instance="b"}', values: "_x10 0 127x19 7 127x20"}
    alert_rule_test:
      - {alertname: SuperNodeRowsDropped, eval_time: 20m}
      - {alertname: SuperNodeRowsDropped, eval_time: 40m}

  - name: a certificate ends in ten days
    interval: 1m
    input_series:
      - {series: 'supernode_tls_certificate_expiry_timestamp_seconds{instance="a", use="node"}', values: "864060x2"}
      - {series: 'supernode_tls_certificate_expiry_timestamp_seconds{instance="b", use="node"}', values: "8640600x2"}
    alert_rule_test:
      - alertname: SuperNodeCertificateExpires
        eval_time: 1m
        exp_alerts:
          - exp_labels: {severity: warning, instance: a, use: node}
            exp_annotations:
              summary: "a: its certificate ends in 10d 0h 0m 0s; make a new one with certs node"

  - name: two nodes report the same problem
    interval: 1m
    input_series:
      - {series: 'supernode_problem_since_timestamp_seconds{job="j", instance="a", code="backup_failed", subject="2"}', values: "1x9"}
      - {series: 'supernode_problem_since_timestamp_seconds{job="j", instance="b", code="backup_failed", subject="2"}', values: "2x9"}
      - {series: 'supernode_problem_since_timestamp_seconds{job="j", instance="b", code="no_leader"}', values: "2x9"}
    alert_rule_test:
      - alertname: SuperNodeProblem
        eval_time: 6m
        exp_alerts:
          - exp_labels: {severity: warning, job: j, code: backup_failed, subject: "2"}
            exp_annotations:
              summary: "j: backup_failed 2; `super-node status` shows the fix"

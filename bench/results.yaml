machine: {started: '2026-12-25 18:31 UTC', commit: 0880d25, cpu: AMD EPYC, cores: 2, memory_gib: 23.5, kernel: 7.3.0-fc-v793, python: 3.11.7, program: 'super-node 0.4.0, not compiled: a checkout runs from
    its sources', redis: Redis server v=7.0.15, etcd: 'etcd Version: 3.4.23', load: 7.73, minutes: 1.7}
amounts: {rounds: 2, seconds: 0.1, keys: 10000, kills: 2, followers: 500, interval_s: 2.0, million: 5000, million_interval_s: 2.0, intervals: 2}
cases:
  speed:
    SET, 1 client:
      super node:
        rate: [226.7, 96.64]
        p50_ms: [3.351, 10.45]
        p99_ms: [12.38, 16.11]
        max_ms: [12.38, 16.11]
        cpu_us: [611.9, 1101]
        others_us: [425.2, 834.7]
      redis-server:
        rate: [314.8, 238.5]
        p50_ms: [3.431, 3.991]
        p99_ms: [8.031, 9.399]
        max_ms: [8.031, 9.399]
        cpu_us: [132.8, 182.8]
    SET, 50 clients:
      super node:
        rate: [3448, 2262]
        p50_ms: [12.97, 20.96]
        p99_ms: [26.43, 33.25]
        max_ms: [26.46, 33.28]
        cpu_us: [55.24, 62.46]
        others_us: [18.77, 21.37]
      redis-server:
        rate: [3968, 2857]
        p50_ms: [12.03, 15.78]
        p99_ms: [22.25, 27.34]
        max_ms: [22.32, 27.41]
        cpu_us: [22.58, 25.38]
    SET, 50 clients, pipeline 16:
      super node:
        rate: [31128, 24540]
        p50_ms: [23.52, 29.93]
        p99_ms: [38.49, 45.82]
        max_ms: [41.76, 45.89]
        cpu_us: [6.317, 9.354]
        others_us: [2.073, 3.146]
      redis-server:
        rate: [58394, 41237]
        p50_ms: [12.52, 19.76]
        p99_ms: [26.32, 29.95]
        max_ms: [26.41, 32.37]
        cpu_us: [2.277, 3.003]
    SET, 200 clients:
      super node:
        rate: [4211, 4619]
        p50_ms: [40.83, 38.24]
        p99_ms: [73.15, 68.48]
        max_ms: [78.14, 71.61]
        cpu_us: [42.52, 45.33]
        others_us: [8.317, 10.12]
      redis-server:
        rate: [9390, 10526]
        p50_ms: [18.82, 15.62]
        p99_ms: [35.36, 29.76]
        max_ms: [35.65, 29.98]
        cpu_us: [15.72, 18.11]
    GET, 50 clients, quorum read:
      super node:
        rate: [3191, 4237]
        p50_ms: [14.14, 9.527]
        p99_ms: [24.59, 21.1]
        max_ms: [24.62, 21.12]
        cpu_us: [57.59, 50.43]
        others_us: [8.933, 9.964]
      redis-server:
        rate: [14567, 15934]
        p50_ms: [1.639, 0.727]
        p99_ms: [16.02, 8.551]
        max_ms: [16.25, 8.823]
        cpu_us: [9.368, 10.06]
  etcd:
    SET, 1 client:
      super node:
        rate: [94.02]
        p50_ms: [11.46]
        p99_ms: [15.77]
        max_ms: [15.77]
        cpu_us: [1262]
        others_us: [763.4]
      etcd:
        rate: [124.4]
        p50_ms: [5.649]
        p99_ms: [17.47]
        cpu_us: [1124]
        others_us: [567.2]
    SET, 50 clients:
      super node:
        rate: [2242]
        p50_ms: [19.57]
        p99_ms: [38.46]
        max_ms: [38.49]
        cpu_us: [76.0]
        others_us: [28.46]
      etcd:
        rate: [1468]
        p50_ms: [27.33]
        p99_ms: [56.73]
        cpu_us: [144.6]
        others_us: [50.03]
  sizes:
    GET, 50 clients, through a follower:
      super node:
        rate: [3145]
        p50_ms: [13.88]
        p99_ms: [23.6]
        max_ms: [23.61]
        cpu_us: [62.66]
        others_us: [18.42]
      redis-server:
        rate: [5941]
        p50_ms: [4.103]
        p99_ms: [22.03]
        max_ms: [22.14]
        cpu_us: [19.17]
    SET, 50 clients, 1 KiB:
      super node:
        rate: [4630]
        p50_ms: [9.031]
        p99_ms: [16.21]
        max_ms: [16.23]
        cpu_us: [54.67]
        others_us: [17.0]
      redis-server:
        rate: [6897]
        p50_ms: [5.775]
        p99_ms: [15.79]
        max_ms: [15.92]
        cpu_us: [23.38]
    SET, 50 clients, 16 KiB:
      super node:
        rate: [2155]
        p50_ms: [21.65]
        p99_ms: [49.18]
        max_ms: [49.22]
        cpu_us: [123.4]
        others_us: [48.05]
      redis-server:
        rate: [5814]
        p50_ms: [6.951]
        p99_ms: [17.68]
        max_ms: [17.79]
        cpu_us: [37.76]
    SET, 50 clients, 5 nodes:
      super node:
        rate: [2326]
        p50_ms: [17.87]
        p99_ms: [33.76]
        max_ms: [36.06]
        cpu_us: [79.4]
        others_us: [28.67]
      redis-server:
        rate: [5263]
        p50_ms: [7.615]
        p99_ms: [21.25]
        max_ms: [21.34]
        cpu_us: [29.25]
  keys:
    memory_mib:
      super node: [53.0, 56.9]
      redis-server: [12.0, 14.1]
    loads:
      SET, 50 clients, 10,000 keys:
        super node:
          rate: [7812]
          p50_ms: [6.095]
          p99_ms: [10.41]
          max_ms: [11.57]
          cpu_us: [40.98]
          others_us: [12.87]
        redis-server:
          rate: [9259]
          p50_ms: [4.647]
          p99_ms: [11.68]
          max_ms: [11.76]
          cpu_us: [17.1]
  steady:
    slices:
      rate: [7254, 6784]
      p50_ms: [5.927, 6.991]
      p99_ms: [15.81, 13.54]
      max_ms: [23.82, 15.89]
      cpu_us: [32.87, 35.23]
      others_us: [11.79, 12.14]
      memory_mib: [54.1, 54.5]
    snapshots: 0
    elections: 0
  failover:
    gaps_ms: [84.28, 86.1]
  followers:
    followers: 500
    phases:
      joining:
        seconds: 0.5146
        step_ms: 34.3
        step_cpu_ms: 6.1
        long_steps: 0
        cpu: 0.156
        report_ms: []
      turns:
        seconds: 4.44
        step_ms: 44.5
        step_cpu_ms: 3.2
        long_steps: 0
        cpu: 0.133
        report_ms: [17.52, 73.54]
    mongodb: {seconds: 0.5115, closes: 0}
    database: mongod
    lost_in_mongodb: 0
    acknowledged: 1154
    lost: 0
    errors: {}
  million:
    followers: 5000
    phases:
      joining:
        seconds: 0.7126
        step_ms: 124.4
        step_cpu_ms: 14.7
        long_steps: 10
        cpu: 0.1496
        report_ms: []
      turns:
        seconds: 3.94
        step_ms: 97.2
        step_cpu_ms: 14.0
        long_steps: 2
        cpu: 0.1017
        report_ms: [34.57, 157.5]
      the leader takes a snapshot:
        seconds: 3.974
        step_ms: 117.3
        step_cpu_ms: 17.0
        long_steps: 5
        cpu: 0.1416
        report_ms: [54.67, 173.6]
      the leader is killed and comes back:
        seconds: 4.147
        step_ms: 131.9
        step_cpu_ms: 19.6
        long_steps: 5
        cpu: 0.1505
        report_ms: [69.92, 246.7]
      all nodes hash their data:
        seconds: 4.018
        step_ms: 151.1
        step_cpu_ms: 20.0
        long_steps: 14
        cpu: 0.1683
        report_ms: [88.18, 326.7]
    memory_mib: [52.4, 58.7]
    snapshot: {seconds: 0.2547, closes: 0}
    restart: {seconds: 3.61, closes: 2}
    hash: {seconds: 0.2209, closes: 0}
    elections: 2
    acknowledged: 36339
    lost: 0
    errors: {NOTURN: 25, LOST: 111}

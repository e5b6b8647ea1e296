machine: {started: '2026-12-25 18:23 UTC', commit: efb3e51-dirty, cpu: AMD EPYC, cores: 2, memory_gib: 23.5, kernel: 7.3.0-fc-v793, python: 3.11.7, program: 'super-node 0.4.0, compiled', redis: Redis server
    v=7.0.15, etcd: 'etcd Version: 3.4.23', load: 2.53, minutes: 1.7}
amounts: {rounds: 2, seconds: 0.1, keys: 10000, kills: 2, followers: 500, interval_s: 2.0, million: 5000, million_interval_s: 2.0, intervals: 2}
cases:
  speed:
    SET, 1 client:
      super node:
        rate: [604.2, 857.1]
        p50_ms: [1.271, 0.991]
        p99_ms: [4.143, 2.647]
        max_ms: [4.143, 3.119]
        cpu_us: [545.5, 399.9]
        others_us: [371.4, 255.2]
      redis-server:
        rate: [2400, 3288]
        p50_ms: [0.223, 0.223]
        p99_ms: [3.327, 1.383]
        max_ms: [3.327, 1.719]
        cpu_us: [110.0, 86.86]
    SET, 50 clients:
      super node:
        rate: [7971, 10526]
        p50_ms: [4.519, 3.583]
        p99_ms: [13.78, 15.46]
        max_ms: [13.79, 15.51]
        cpu_us: [47.6, 42.63]
        others_us: [17.42, 14.47]
      redis-server:
        rate: [9804, 28571]
        p50_ms: [4.695, 1.351]
        p99_ms: [7.767, 4.303]
        max_ms: [7.839, 4.415]
        cpu_us: [24.99, 14.7]
    SET, 50 clients, pipeline 16:
      super node:
        rate: [34483, 67227]
        p50_ms: [19.3, 9.343]
        p99_ms: [52.99, 20.69]
        max_ms: [53.02, 20.77]
        cpu_us: [8.594, 6.552]
        others_us: [3.074, 2.261]
      redis-server:
        rate: [72180, 119403]
        p50_ms: [10.15, 4.415]
        p99_ms: [16.66, 17.93]
        max_ms: [16.98, 18.5]
        cpu_us: [3.931, 3.293]
    SET, 200 clients:
      super node:
        rate: [13605, 10363]
        p50_ms: [11.28, 14.06]
        p99_ms: [22.45, 32.54]
        max_ms: [26.14, 52.03]
        cpu_us: [35.82, 41.22]
        others_us: [6.907, 9.452]
      redis-server:
        rate: [25743, 18182]
        p50_ms: [6.039, 8.647]
        p99_ms: [15.21, 17.54]
        max_ms: [15.59, 18.25]
        cpu_us: [18.48, 21.56]
    GET, 50 clients, quorum read:
      super node:
        rate: [25758, 12037]
        p50_ms: [1.239, 3.079]
        p99_ms: [5.735, 12.43]
        max_ms: [5.767, 12.58]
        cpu_us: [19.62, 31.26]
        others_us: [3.646, 6.091]
      redis-server:
        rate: [36486, 22956]
        p50_ms: [0.655, 1.151]
        p99_ms: [4.831, 3.735]
        max_ms: [5.143, 4.031]
        cpu_us: [8.695, 12.73]
  etcd:
    SET, 1 client:
      super node:
        rate: [625.0]
        p50_ms: [1.287]
        p99_ms: [2.495]
        max_ms: [2.495]
        cpu_us: [564.0]
        others_us: [353.1]
      etcd:
        rate: [523.4]
        p50_ms: [1.502]
        p99_ms: [6.568]
        cpu_us: [818.9]
        others_us: [371.3]
    SET, 50 clients:
      super node:
        rate: [9333]
        p50_ms: [4.871]
        p99_ms: [8.991]
        max_ms: [9.023]
        cpu_us: [45.66]
        others_us: [16.58]
      etcd:
        rate: [2734]
        p50_ms: [16.56]
        p99_ms: [28.34]
        cpu_us: [154.1]
        others_us: [53.35]
  sizes:
    GET, 50 clients, through a follower:
      super node:
        rate: [12500]
        p50_ms: [2.471]
        p99_ms: [6.447]
        max_ms: [6.455]
        cpu_us: [32.38]
        others_us: [7.297]
      redis-server:
        rate: [37662]
        p50_ms: [0.847]
        p99_ms: [2.703]
        max_ms: [3.223]
        cpu_us: [11.45]
    SET, 50 clients, 1 KiB:
      super node:
        rate: [2974]
        p50_ms: [11.83]
        p99_ms: [79.94]
        max_ms: [80.0]
        cpu_us: [69.68]
        others_us: [28.01]
      redis-server:
        rate: [6447]
        p50_ms: [7.119]
        p99_ms: [13.69]
        max_ms: [14.26]
        cpu_us: [25.77]
    SET, 50 clients, 16 KiB:
      super node:
        rate: [1718]
        p50_ms: [27.1]
        p99_ms: [40.93]
        max_ms: [52.13]
        cpu_us: [122.7]
        others_us: [61.17]
      redis-server:
        rate: [5102]
        p50_ms: [9.183]
        p99_ms: [17.55]
        max_ms: [17.63]
        cpu_us: [41.64]
    SET, 50 clients, 5 nodes:
      super node:
        rate: [4104]
        p50_ms: [9.063]
        p99_ms: [31.34]
        max_ms: [31.36]
        cpu_us: [56.02]
        others_us: [18.37]
      redis-server:
        rate: [17470]
        p50_ms: [2.087]
        p99_ms: [7.543]
        max_ms: [8.439]
        cpu_us: [17.81]
  keys:
    memory_mib:
      super node: [55.1, 59.0]
      redis-server: [12.0, 14.1]
    loads:
      SET, 50 clients, 10,000 keys:
        super node:
          rate: [13514]
          p50_ms: [2.999]
          p99_ms: [5.991]
          max_ms: [6.015]
          cpu_us: [33.02]
          others_us: [11.6]
        redis-server:
          rate: [23780]
          p50_ms: [1.671]
          p99_ms: [5.007]
          max_ms: [5.335]
          cpu_us: [16.53]
  steady:
    slices:
      rate: [7892, 10077]
      p50_ms: [3.655, 2.871]
      p99_ms: [21.21, 12.8]
      max_ms: [27.61, 16.5]
      cpu_us: [28.39, 27.67]
      others_us: [11.92, 10.21]
      memory_mib: [56.4, 56.8]
    snapshots: 0
    elections: 0
  failover:
    gaps_ms: [171.3, 77.36]
  followers:
    followers: 500
    phases:
      joining:
        seconds: 0.6448
        step_ms: 45.0
        step_cpu_ms: 4.5
        long_steps: 0
        cpu: 0.1001
        report_ms: []
      turns:
        seconds: 4.498
        step_ms: 42.6
        step_cpu_ms: 2.1
        long_steps: 0
        cpu: 0.07352
        report_ms: [42.92, 115.5]
    mongodb: {seconds: 0.9938, closes: 0}
    acknowledged: 1177
    lost: 0
    errors: {}
    database: mongod
    lost_in_mongodb: 0
  million:
    followers: 5000
    phases:
      joining:
        seconds: 0.9476
        step_ms: 193.1
        step_cpu_ms: 14.9
        long_steps: 8
        cpu: 0.1051
        report_ms: []
      turns:
        seconds: 3.545
        step_ms: 202.5
        step_cpu_ms: 15.1
        long_steps: 26
        cpu: 0.06073
        report_ms: [210.5, 448.8]
      the leader takes a snapshot:
        seconds: 4.912
        step_ms: 560.1
        step_cpu_ms: 28.5
        long_steps: 64
        cpu: 0.05974
        report_ms: [399.0, 1134]
      the leader is killed and comes back:
        seconds: 13.33
        step_ms: 678.0
        step_cpu_ms: 33.1
        long_steps: 76
        cpu: 0.06768
        report_ms: [643.4, 2242]
      all nodes hash their data:
        seconds: 4.316
        step_ms: 391.0
        step_cpu_ms: 25.1
        long_steps: 45
        cpu: 0.08877
        report_ms: [329.1, 1131]
    memory_mib: [55.0, 61.2]
    snapshot: {seconds: 1.299, closes: 1}
    restart: {seconds: 12.73, closes: 5}
    hash: {seconds: 1.148, closes: 1}
    elections: 5
    acknowledged: 45312
    lost: 0
    errors: {NOTURN: 3628, INDETERMINATE: 155, LOST: 997}

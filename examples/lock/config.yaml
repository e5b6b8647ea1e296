cluster:
  name: lock
  nodes:
    - {id: 1, host: 127.0.0.1, raft_port: 7121}
    - {id: 2, host: 127.0.0.1, raft_port: 7122}
    - {id: 3, host: 127.0.0.1, raft_port: 7123}

cluster:
  name: booking
  nodes:
    - {id: 1, host: 127.0.0.1, raft_port: 7111}
    - {id: 2, host: 127.0.0.1, raft_port: 7112}
    - {id: 3, host: 127.0.0.1, raft_port: 7113}

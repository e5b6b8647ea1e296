# A scrape config for Prometheus. The alerts and the dashboard beside it want a job whose name holds "super-node".
global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files: [alerts.yml]

scrape_configs:
  - job_name: super-node
    static_configs:
      - targets: ["127.0.0.1:7301", "127.0.0.1:7302", "127.0.0.1:7303"]  # http_port of every node
    # With security.client_tls and users_file: a user that may say INFO, and the cluster's CA.
    # scheme: https
    # tls_config: {ca_file: certs/ca.pem}
    # basic_auth: {username: monitor, password_file: monitor.secret}

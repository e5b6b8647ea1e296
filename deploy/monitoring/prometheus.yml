# A scrape config for Prometheus. The alerts and the dashboard beside it want a job whose name holds "super-node".
global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files: [alerts.yml]

scrape_configs:
  - job_name: super-node
    static_configs:
      # The http_port of every node, with its host as in config.yaml: the certificate is made for that.
      - targets: ["10.0.0.1:7301", "10.0.0.2:7301", "10.0.0.3:7301"]
    # For a cluster without TLS and users, such as the demo, take out all that follows.
    # Beside this file: the cluster's ca.pem, and monitor.secret, which `super-node cli ACL GENPASS` makes.
    # In users.acl on each machine, so that Prometheus also gets in while there is no majority:
    #   user monitor on >SECRET +info
    scheme: https
    tls_config: {ca_file: ca.pem}
    basic_auth: {username: monitor, password_file: monitor.secret}

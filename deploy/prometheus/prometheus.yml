# Example scrape configuration. Every node serves /metrics on its API
# address; all series exist from startup, with the value 0.
global:
  scrape_interval: 5s
  evaluation_interval: 5s

rule_files: [alerts.yml]

scrape_configs:
  - job_name: paceline
    metrics_path: /metrics
    # Unless the nodes have --open-api, Prometheus needs a read-only token
    # (`paceline token create prometheus`). On another machine it also needs the CA
    # certificate (`paceline cluster authority`):
    # authorization: {credentials_file: /etc/prometheus/paceline.token}
    # scheme: https
    # tls_config: {ca_file: /etc/prometheus/paceline-ca.pem}
    static_configs:
      - targets: ["127.0.0.1:7700", "127.0.0.1:7710", "127.0.0.1:7720"]
    relabel_configs:
      # Uses the address as the node label; set the node's name instead if you know it.
      - source_labels: [__address__]
        target_label: node

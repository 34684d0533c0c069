# An example of a scrape configuration. Every node serves /metrics on its API
# address; all series are there from the start, at zero.
global:
  scrape_interval: 5s
  evaluation_interval: 5s

rule_files: [alerts.yml]

scrape_configs:
  - job_name: paceline
    metrics_path: /metrics
    # Unless the nodes have --open-api, Prometheus needs a token for reading,
    # `paceline token create prometheus`, and on another machine the certificate
    # that `paceline cluster authority` prints:
    # authorization: {credentials_file: /etc/prometheus/paceline.token}
    # scheme: https
    # tls_config: {ca_file: /etc/prometheus/paceline-ca.pem}
    static_configs:
      - targets: ["127.0.0.1:7700", "127.0.0.1:7710", "127.0.0.1:7720"]
    relabel_configs:
      # The node's name would be nicer than its address; set it where you know it.
      - source_labels: [__address__]
        target_label: node

# Prometheus for one GoMsg cluster (docs/operate/monitoring.md). The alerts need the job name gomsg.
global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files:
  - alerts.yml

scrape_configs:
  - job_name: gomsg
    # Log in with the monitoring tag, unless Prometheus is local and no user has a password.
    # basic_auth: {username: prometheus, password_file: /etc/prometheus/gomsg.password}
    static_configs:
      - targets: ["127.0.0.1:15672"] # every node
    # kafka_exporter's dashboard expects a single instance label for the whole cluster.
    metric_relabel_configs:
      - source_labels: [__name__]
        regex: kafka_(brokers|topic_.*|consumergroup_.*)
        target_label: instance
        replacement: gomsg

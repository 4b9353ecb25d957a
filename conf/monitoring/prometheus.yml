# Prometheus for one cluster of GoMsg (docs/operate/monitoring.md). The rules expect the job's name.
global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files:
  - alerts.yml

scrape_configs:
  - job_name: gomsg
    # From another machine: a user with the tag monitoring.
    # basic_auth: {username: prometheus, password_file: /etc/prometheus/gomsg.password}
    static_configs:
      - targets: ["127.0.0.1:15672"] # every node
    # kafka_exporter's dashboard shows one instance, which stands for a whole cluster there.
    metric_relabel_configs:
      - source_labels: [__name__]
        regex: kafka_(brokers|topic_.*|consumergroup_.*)
        target_label: instance
        replacement: gomsg

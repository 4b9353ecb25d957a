# promtool test rules: each alert fires for the node a, and not for b, which comes close.
rule_files:
  - ../../../conf/monitoring/alerts.yml
tests:
  - interval: 1m
    input_series:
      - series: up{job="gomsg", instance="a"}
        values: 0x60
      - series: up{job="gomsg", instance="b"}
        values: 1x60
    alert_rule_test:
      - alertname: GomsgDown
        eval_time: 1h
        exp_alerts:
          - exp_labels:
              {job: gomsg, instance: a, severity: critical}
            exp_annotations:
              summary: "a is not responding"
              description: "Check the service, the server log and gomsgctl node list."
  - interval: 1m
    input_series:
      - series: gomsg_up{job="gomsg", instance="a"}
        values: 0x60
      - series: gomsg_up{job="gomsg", instance="b"}
        values: 0x5 1x55
    alert_rule_test:
      - alertname: GomsgNotReady
        eval_time: 1h
        exp_alerts:
          - exp_labels:
              {job: gomsg, instance: a, severity: warning}
            exp_annotations:
              summary: "a is not ready"
              description: "/readyz shows what the node is waiting for."
  - interval: 1m
    input_series:
      - series: gomsg_cluster_lease{job="gomsg", instance="a"}
        values: 0x60
      - series: gomsg_cluster_lease{job="gomsg", instance="b"}
        values: 1x60
      - series: gomsg_up{job="gomsg", instance="a"}
        values: 1x60
      - series: gomsg_up{job="gomsg", instance="b"}
        values: 1x60
    alert_rule_test:
      - alertname: GomsgWithoutMajority
        eval_time: 1h
        exp_alerts:
          - exp_labels:
              {job: gomsg, instance: a, severity: critical}
            exp_annotations:
              summary: "a cannot reach a majority of nodes"
              description: "Check the other nodes and the network between them."
  - interval: 1m
    input_series:
      - series: gomsg_cluster_nodes_unreached{job="gomsg", instance="a"}
        values: 1x60
      - series: gomsg_cluster_nodes_unreached{job="gomsg", instance="b"}
        values: 0x60
    alert_rule_test:
      - alertname: GomsgNodesCutApart
        eval_time: 1h
        exp_alerts:
          - exp_labels:
              {job: gomsg, instance: a, severity: warning}
            exp_annotations:
              summary: "a cannot reach another active node"
              description: "gomsgctl doctor on this node shows which. Check the network between them."
  - interval: 1m
    input_series:
      - series: gomsg_cluster_partitions_offline{job="gomsg", instance="a"}
        values: 2x60
      - series: gomsg_cluster_partitions_offline{job="gomsg", instance="b"}
        values: 8x60
      - series: gomsg_cluster_lease{job="gomsg", instance="a"}
        values: 1x60
      - series: gomsg_cluster_lease{job="gomsg", instance="b"}
        values: 0x60
    alert_rule_test:
      - alertname: GomsgPartitionsOffline
        eval_time: 1h
        exp_alerts:
          - exp_labels:
              {job: gomsg, severity: critical}
            exp_annotations:
              summary: "Partitions without a leader: 2"
              description: "gomsgctl cluster partitions lists them."
  - interval: 1m
    input_series:
      - series: gomsg_cluster_partitions_below_min_insync{job="gomsg", instance="a"}
        values: 3x60
      - series: gomsg_cluster_partitions_below_min_insync{job="gomsg", instance="b"}
        values: 8x60
      - series: gomsg_cluster_lease{job="gomsg", instance="a"}
        values: 1x60
      - series: gomsg_cluster_lease{job="gomsg", instance="b"}
        values: 0x60
    alert_rule_test:
      - alertname: GomsgWritesRefused
        eval_time: 1h
        exp_alerts:
          - exp_labels:
              {job: gomsg, severity: critical}
            exp_annotations:
              summary: "Partitions with too few in-sync replicas for quorum writes: 3"
              description: "Bring a node back; gomsgctl cluster partitions lists them."
  - interval: 1m
    input_series:
      - series: gomsg_replicas_out_of_sync{job="gomsg", instance="a"}
        values: 1x60
      - series: gomsg_replicas_out_of_sync{job="gomsg", instance="b"}
        values: 0x55 1x5
    alert_rule_test:
      - alertname: GomsgReplicasOutOfSync
        eval_time: 1h
        exp_alerts:
          - exp_labels:
              {job: gomsg, instance: a, severity: warning}
            exp_annotations:
              summary: "Followers of a are not in sync"
              description: "gomsgctl partition list shows which."
  - interval: 1m
    input_series:
      - series: gomsg_partitions_failed{job="gomsg", instance="a"}
        values: 0x60
      - series: gomsg_partitions_failed{job="gomsg", instance="b"}
        values: 0x60
      - series: gomsg_replicas_damaged{job="gomsg", instance="a"}
        values: 0x60
      - series: gomsg_replicas_damaged{job="gomsg", instance="b"}
        values: 0x60
      - series: gomsg_logs_suspect{job="gomsg", instance="a"}
        values: 1x60
      - series: gomsg_logs_suspect{job="gomsg", instance="b"}
        values: 0x60
      - series: gomsg_logs_failed{job="gomsg", instance="c"}
        values: 1x60
    alert_rule_test:
      - alertname: GomsgDamage
        eval_time: 1h
        exp_alerts:
          - exp_labels:
              {job: gomsg, instance: c, severity: critical}
            exp_annotations:
              summary: "c has corrupt data"
              description: "gomsgctl doctor shows what is corrupt and how to repair it."
          - exp_labels:
              {job: gomsg, instance: a, severity: critical}
            exp_annotations:
              summary: "a has corrupt data"
              description: "gomsgctl doctor shows what is corrupt and how to repair it."
  - interval: 1m
    input_series:
      - series: gomsg_queues_failed{job="gomsg", instance="a"}
        values: 1x60
      - series: gomsg_queues_failed{job="gomsg", instance="b"}
        values: 0x60
    alert_rule_test:
      - alertname: GomsgQueuesFailed
        eval_time: 1h
        exp_alerts:
          - exp_labels:
              {job: gomsg, instance: a, severity: critical}
            exp_annotations:
              summary: "Queues of a have failed"
              description: "gomsgctl queue list shows their errors."
  - interval: 1m
    input_series:
      - series: rabbitmq_alarms_free_disk_space_watermark{job="gomsg", instance="a"}
        values: 1x60
      - series: rabbitmq_alarms_free_disk_space_watermark{job="gomsg", instance="b"}
        values: 0x60
    alert_rule_test:
      - alertname: GomsgDiskFull
        eval_time: 1h
        exp_alerts:
          - exp_labels:
              {job: gomsg, instance: a, severity: critical}
            exp_annotations:
              summary: "The disk of a is full"
              description: "Free up space, shorten retention, or purge queues."
  - interval: 1m
    input_series:
      - series: gomsg_disk_free_bytes{job="gomsg", instance="a"}
        values: 3000-10x60
      - series: gomsg_disk_free_bytes{job="gomsg", instance="b"}
        values: 3000-1x60
      - series: rabbitmq_disk_space_available_limit_bytes{job="gomsg", instance="a"}
        values: 500x60
      - series: rabbitmq_disk_space_available_limit_bytes{job="gomsg", instance="b"}
        values: 500x60
      - series: gomsg_uptime_seconds{job="gomsg", instance="a"}
        values: 0+60x60
      - series: gomsg_uptime_seconds{job="gomsg", instance="b"}
        values: 0+60x60
    alert_rule_test:
      - alertname: GomsgDiskFillsUp
        eval_time: 1h
        exp_alerts:
          - exp_labels:
              {job: gomsg, instance: a, severity: warning}
            exp_annotations:
              summary: "The disk of a will be full in four hours"
              description: "Free up space, shorten retention, or purge queues."
  - interval: 1m
    input_series:
      - series: rabbitmq_alarms_memory_used_watermark{job="gomsg", instance="a"}
        values: 1x60
      - series: rabbitmq_alarms_memory_used_watermark{job="gomsg", instance="b"}
        values: 0x60
    alert_rule_test:
      - alertname: GomsgMemoryShort
        eval_time: 1h
        exp_alerts:
          - exp_labels:
              {job: gomsg, instance: a, severity: critical}
            exp_annotations:
              summary: "a refuses writes for lack of memory"
              description: "Delete keys, set an eviction policy, or raise node.memory_limit."
  - interval: 1m
    input_series:
      - series: gomsg_engine_budget_exhausted{instance="a", engine="topics", resource="disk"}
        values: 1x60
      - series: gomsg_engine_budget_exhausted{instance="a", engine="keys", resource="disk"}
        values: 0x60
    alert_rule_test:
      - alertname: GomsgBudgetExhausted
        eval_time: 1h
        exp_alerts:
          - exp_labels:
              {instance: a, engine: topics, resource: disk, severity: critical}
            exp_annotations:
              summary: "No disk left for topics on a"
              description: "gomsgctl why shows the usage of each engine and what to do."
  - interval: 1m
    input_series:
      - series: gomsg_connections_refused_total{job="gomsg", instance="a"}
        values: 0+5x60
      - series: gomsg_connections_refused_total{job="gomsg", instance="b"}
        values: 7x60
    alert_rule_test:
      - alertname: GomsgConnectionsRefused
        eval_time: 1h
        exp_alerts:
          - exp_labels:
              {job: gomsg, instance: a, severity: warning}
            exp_annotations:
              summary: "a refuses new clients"
              description: "gomsgctl why connections and the server log show the limit."
  - interval: 1m
    input_series:
      - series: rabbitmq_process_open_fds{job="gomsg", instance="a"}
        values: 950x60
      - series: rabbitmq_process_open_fds{job="gomsg", instance="b"}
        values: 800x60
      - series: rabbitmq_process_max_fds{job="gomsg", instance="a"}
        values: 1000x60
      - series: rabbitmq_process_max_fds{job="gomsg", instance="b"}
        values: 1000x60
    alert_rule_test:
      - alertname: GomsgFewDescriptors
        eval_time: 1h
        exp_alerts:
          - exp_labels:
              {job: gomsg, instance: a, severity: warning}
            exp_annotations:
              summary: "a is running out of file descriptors"
              description: "Raise LimitNOFILE, or look for clients that leak connections."
  - interval: 1m
    input_series:
      - series: gomsg_log_sync_last_seconds{job="gomsg", instance="a"}
        values: 2x60
      - series: gomsg_log_sync_last_seconds{job="gomsg", instance="b"}
        values: 2x60
      - series: gomsg_log_sync_rounds_total{job="gomsg", instance="a"}
        values: 0+9x60
      - series: gomsg_log_sync_rounds_total{job="gomsg", instance="b"}
        values: 7x60
    alert_rule_test:
      - alertname: GomsgSlowDisk
        eval_time: 1h
        exp_alerts:
          - exp_labels:
              {job: gomsg, instance: a, severity: warning}
            exp_annotations:
              summary: "The disk of a takes over a second to fsync"
              description: "Check the device and other I/O load on it."
  - interval: 1m
    input_series:
      - series: gomsg_log_sync_failed{job="gomsg", instance="a"}
        values: 1x60
      - series: gomsg_log_sync_failed{job="gomsg", instance="b"}
        values: 0x60
    alert_rule_test:
      - alertname: GomsgDiskFailed
        eval_time: 1h
        exp_alerts:
          - exp_labels:
              {job: gomsg, instance: a, severity: critical}
            exp_annotations:
              summary: "An fsync on a has failed"
              description: "The node refuses writes. Replace the disk and restart the node."
  - interval: 1m
    input_series:
      - series: gomsg_clock_off{job="gomsg", instance="a"}
        values: 1x60
      - series: gomsg_clock_off{job="gomsg", instance="b"}
        values: 0x60
    alert_rule_test:
      - alertname: GomsgClockOff
        eval_time: 1h
        exp_alerts:
          - exp_labels:
              {job: gomsg, instance: a, severity: warning}
            exp_annotations:
              summary: "The clock of a is off by more than 10 s"
              description: "Synchronize the clock; gomsgctl doctor shows the skew."
  - interval: 1m
    input_series:
      - series: gomsg_tls_certificate_expiry_timestamp_seconds{job="gomsg", instance="a"}
        values: 600000x60
      - series: gomsg_tls_certificate_expiry_timestamp_seconds{job="gomsg", instance="b"}
        values: 9000000x60
    alert_rule_test:
      - alertname: GomsgCertificateExpires
        eval_time: 1h
        exp_alerts:
          - exp_labels:
              {job: gomsg, instance: a, severity: warning}
            exp_annotations:
              summary: "A certificate of a expires within two weeks"
              description: "Replace it and send SIGHUP."
  - interval: 1m
    input_series:
      - series: gomsg_metrics_survey_age_seconds{job="gomsg", instance="a"}
        values: 0+60x60
      - series: gomsg_metrics_survey_age_seconds{job="gomsg", instance="b"}
        values: 0.1x60
    alert_rule_test:
      - alertname: GomsgSurveyStuck
        eval_time: 1h
        exp_alerts:
          - exp_labels:
              {job: gomsg, instance: a, severity: warning}
            exp_annotations:
              summary: "a cannot count its keys and queues"
              description: "Check its disk and run gomsgctl doctor."
  - interval: 1m
    input_series:
      - series: rabbitmq_queue_messages_ready{job="gomsg", instance="a", queue="jobs"}
        values: 2000+9x60
      - series: rabbitmq_queue_messages_ready{job="gomsg", instance="b", queue="jobs"}
        values: 2000+9x60
      - series: rabbitmq_queue_consumers{job="gomsg", instance="a", queue="jobs"}
        values: 0x60
      - series: rabbitmq_queue_consumers{job="gomsg", instance="b", queue="jobs"}
        values: 1x60
    alert_rule_test:
      - alertname: GomsgQueueWithoutConsumer
        eval_time: 1h
        exp_alerts:
          - exp_labels:
              {job: gomsg, instance: a, queue: jobs, severity: warning}
            exp_annotations:
              summary: "Queue jobs is growing and has no consumer"
              description: "Start its consumers, or set a length limit."
  - interval: 1m
    input_series:
      - series: kafka_consumergroup_lag_sum{job="gomsg", instance="a", consumergroup="billing", topic="orders"}
        values: 20000+99x60
      - series: kafka_consumergroup_lag_sum{job="gomsg", instance="b", consumergroup="billing", topic="orders"}
        values: 90000-99x60
    alert_rule_test:
      - alertname: GomsgConsumerLagGrows
        eval_time: 1h
        exp_alerts:
          - exp_labels:
              {job: gomsg, instance: a, consumergroup: billing, topic: orders, severity: warning}
            exp_annotations:
              summary: "Group billing has growing lag on orders"
              description: "gomsgctl group lag shows the partitions and their members."
  - interval: 1m
    input_series:
      - series: gomsg_link_lag_seconds{job="gomsg", instance="a", link="dr"}
        values: 0+60x60
      - series: gomsg_link_lag_seconds{job="gomsg", instance="b", link="fine"}
        values: 0.4+0x60
    alert_rule_test:
      - alertname: GomsgStandbyLags
        eval_time: 1h
        exp_alerts:
          - exp_labels: {job: gomsg, link: dr, severity: warning}
            exp_annotations:
              summary: "The standby of link dr is more than a minute behind"
              description: "gomsgctl why link shows the cause."
  - interval: 1m
    input_series:
      - series: gomsg_last_backup_timestamp_seconds{job="gomsg", instance="a"}
        values: 0+0x1620 60+0x60
    alert_rule_test:
      - alertname: GomsgBackupIsOld
        eval_time: 27h
        exp_alerts: []
      - alertname: GomsgBackupIsOld
        eval_time: 28h
        exp_alerts:
          - exp_labels: {job: gomsg, severity: warning}
            exp_annotations:
              summary: "The last backup is more than 26 hours old"
              description: "Check the job that runs gomsgctl backup."
  - interval: 1m
    input_series:
      - series: gomsg_tier_upload_errors_total{job="gomsg", instance="a"}
        values: 0+1x60
      - series: gomsg_tier_upload_lag_bytes{job="gomsg", instance="b"}
        values: 70000000+0x60
    alert_rule_test:
      - alertname: GomsgUploadsLag
        eval_time: 1h
        exp_alerts:
          - exp_labels: {job: gomsg, instance: a, severity: warning}
            exp_annotations:
              summary: "a is behind with the uploads of tiered topics"
              description: "Their records stay on its disk. Run gomsgctl doctor, and look for an open transaction."
  - interval: 1m
    input_series:
      - series: gomsg_finding{job="gomsg", instance="a", code="disk_budget"}
        values: 2x60
      - series: gomsg_finding{job="gomsg", instance="b", code="disk_budget"}
        values: 2x60
      - series: gomsg_finding{job="gomsg", instance="a", code="open_transaction"}
        values: 1x60
      - series: gomsg_finding{job="gomsg", instance="b", code="node_down"}
        values: 0x57 2x3
      - series: gomsg_findings_age_seconds{job="gomsg", instance="a"}
        values: 0+60x60
    alert_rule_test:
      - alertname: GomsgProblem
        eval_time: 1h
        exp_alerts:
          - exp_labels: {job: gomsg, code: disk_budget, severity: critical}
            exp_annotations:
              summary: "Clients are affected: disk_budget"
              description: "gomsgctl why shows the cause and the remedy."
      - alertname: GomsgWarning
        eval_time: 1h
        exp_alerts:
          - exp_labels: {job: gomsg, code: open_transaction, severity: warning}
            exp_annotations:
              summary: "The cluster needs attention: open_transaction"
              description: "gomsgctl why shows the cause and the remedy."
      - alertname: GomsgFindingsUnknown
        eval_time: 1h
        exp_alerts:
          - exp_labels: {job: gomsg, severity: warning}
            exp_annotations:
              summary: "No node has evaluated the findings for 15 minutes"
              description: "Problems may go unreported. Run gomsgctl why."

# Alerts for GoMsg, scraped as the job gomsg. The last two need http.metrics_objects.
groups:
  - name: gomsg
    rules:
      - alert: GomsgDown
        expr: up{job="gomsg"} == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} is not responding"
          description: "Check the service, the server log and gomsgctl node list."
      - alert: GomsgNotReady
        expr: gomsg_up == 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is not ready"
          description: "/readyz shows what the node is waiting for."
      - alert: GomsgWithoutMajority
        expr: gomsg_cluster_lease == 0 and gomsg_up == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} cannot reach a majority of nodes"
          description: "Check the other nodes and the network between them."
      - alert: GomsgNodesCutApart
        expr: gomsg_cluster_nodes_unreached > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot reach another active node"
          description: "gomsgctl doctor on this node shows which. Check the network between them."
      - alert: GomsgPartitionsOffline
        expr: max by (job) (gomsg_cluster_partitions_offline > 0 and gomsg_cluster_lease == 1)
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Partitions without a leader: {{ $value }}"
          description: "gomsgctl cluster partitions lists them."
      - alert: GomsgWritesRefused
        expr: >-
          max by (job) (gomsg_cluster_partitions_below_min_insync > 0
          and gomsg_cluster_lease == 1)
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "Partitions with too few in-sync replicas for quorum writes: {{ $value }}"
          description: "Bring a node back; gomsgctl cluster partitions lists them."
      - alert: GomsgReplicasOutOfSync
        expr: gomsg_replicas_out_of_sync > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Followers of {{ $labels.instance }} are not in sync"
          description: "gomsgctl partition list shows which."
      - alert: GomsgDamage
        expr: >-
          gomsg_partitions_failed + gomsg_replicas_damaged + gomsg_logs_suspect > 0
          or gomsg_logs_failed > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has corrupt data"
          description: "gomsgctl doctor shows what is corrupt and how to repair it."
      - alert: GomsgQueuesFailed
        expr: gomsg_queues_failed > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "Queues of {{ $labels.instance }} have failed"
          description: "gomsgctl queue list shows their errors."
      - alert: GomsgDiskFull
        expr: rabbitmq_alarms_free_disk_space_watermark{job="gomsg"} == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The disk of {{ $labels.instance }} is full"
          description: "Free up space, shorten retention, or purge queues."
      - alert: GomsgDiskFillsUp
        expr: >-
          predict_linear(gomsg_disk_free_bytes[1h], 4 * 3600)
          < rabbitmq_disk_space_available_limit_bytes
          and gomsg_uptime_seconds > 1200
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "The disk of {{ $labels.instance }} will be full in four hours"
          description: "Free up space, shorten retention, or purge queues."
      - alert: GomsgMemoryShort
        expr: rabbitmq_alarms_memory_used_watermark{job="gomsg"} == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} refuses writes for lack of memory"
          description: "Delete keys, set an eviction policy, or raise node.memory_limit."
      - alert: GomsgBudgetExhausted
        expr: gomsg_engine_budget_exhausted == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "No {{ $labels.resource }} left for {{ $labels.engine }} on {{ $labels.instance }}"
          description: "gomsgctl why shows the usage of each engine and what to do."
      - alert: GomsgConnectionsRefused
        expr: rate(gomsg_connections_refused_total[5m]) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} refuses new clients"
          description: "gomsgctl why connections and the server log show the limit."
      - alert: GomsgFewDescriptors
        expr: rabbitmq_process_open_fds{job="gomsg"} / rabbitmq_process_max_fds > 0.9
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is running out of file descriptors"
          description: "Raise LimitNOFILE, or look for clients that leak connections."
      - alert: GomsgSlowDisk
        expr: >-
          avg_over_time(gomsg_log_sync_last_seconds[5m]) > 1
          and rate(gomsg_log_sync_rounds_total[5m]) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The disk of {{ $labels.instance }} takes over a second to fsync"
          description: "Check the device and other I/O load on it."
      - alert: GomsgDiskFailed
        expr: gomsg_log_sync_failed == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "An fsync on {{ $labels.instance }} has failed"
          description: "The node refuses writes. Replace the disk and restart the node."
      - alert: GomsgClockOff
        expr: gomsg_clock_off == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The clock of {{ $labels.instance }} is off by more than 10 s"
          description: "Synchronize the clock; gomsgctl doctor shows the skew."
      - alert: GomsgCertificateExpires
        expr: >-
          min by (job, instance) (gomsg_tls_certificate_expiry_timestamp_seconds)
          - time() < 14 * 86400
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "A certificate of {{ $labels.instance }} expires within two weeks"
          description: "Replace it and send SIGHUP."
      - alert: GomsgSurveyStuck
        expr: gomsg_metrics_survey_age_seconds > 300
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot count its keys and queues"
          description: "Check its disk and run gomsgctl doctor."
      - alert: GomsgQueueWithoutConsumer
        expr: >-
          rabbitmq_queue_messages_ready{job="gomsg", queue!=""} > 1000
          and rabbitmq_queue_consumers == 0
          and delta(rabbitmq_queue_messages_ready[15m]) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Queue {{ $labels.queue }} is growing and has no consumer"
          description: "Start its consumers, or set a length limit."
      - alert: GomsgConsumerLagGrows
        expr: >-
          kafka_consumergroup_lag_sum{job="gomsg"} > 10000
          and deriv(kafka_consumergroup_lag_sum[15m]) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Group {{ $labels.consumergroup }} has growing lag on {{ $labels.topic }}"
          description: "gomsgctl group lag shows the partitions and their members."
      - alert: GomsgStandbyLags
        expr: min by (job, link) (gomsg_link_lag_seconds{job="gomsg"}) > 60
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The standby of link {{ $labels.link }} is more than a minute behind"
          description: "gomsgctl why link shows the cause."
      - alert: GomsgBackupIsOld
        expr: time() - max by (job) (gomsg_last_backup_timestamp_seconds{job="gomsg"} > 0) > 26 * 3600
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The last backup is more than 26 hours old"
          description: "Check the job that runs gomsgctl backup."
      - alert: GomsgUploadsLag
        expr: >-
          gomsg_tier_upload_lag_bytes{job="gomsg"} > 2 ^ 30
          or increase(gomsg_tier_upload_errors_total{job="gomsg"}[5m]) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is behind with the uploads of tiered topics"
          description: "Their records stay on its disk. Run gomsgctl doctor, and look for an open transaction."
      - alert: GomsgProblem
        expr: max by (job, code) (gomsg_finding) == 2
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "Clients are affected: {{ $labels.code }}"
          description: "gomsgctl why shows the cause and the remedy."
      - alert: GomsgWarning
        # A healthy consumer that began at the end of a quiet topic has an unknown lag too.
        expr: max by (job, code) (gomsg_finding{code!="lag_unknown"}) == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The cluster needs attention: {{ $labels.code }}"
          description: "gomsgctl why shows the cause and the remedy."
      - alert: GomsgFindingsUnknown
        expr: min by (job) (gomsg_findings_age_seconds) > 900
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "No node has evaluated the findings for 15 minutes"
          description: "Problems may go unreported. Run gomsgctl why."

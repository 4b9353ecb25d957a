# See docs/start/kubernetes.md. No image is published: build conf/Containerfile and push it.
image:
  repository: gomsg
  tag: latest
  pullPolicy: IfNotPresent
  pullSecrets: []

# 1, or 3 and more. 0 stops the cluster and keeps its members.
replicas: 3
fullnameOverride: ""
clusterDomain: cluster.local

# A HorizontalPodAutoscaler. Its minimum is `replicas`.
autoscaling:
  enabled: false
  maxReplicas: 6
  # The target, as a percentage of resources.requests.cpu. 0: use only `metrics`.
  cpuPercent: 75
  metrics: []  # further metrics, in the format of autoscaling/v2
  # At most one pod is added or removed in this time (300 to 1800).
  periodSeconds: 1800
  # Also remove pods. All data must fit on `replicas` nodes. Raises the grace period to a day.
  scaleDown: false

redis:
  # cluster: sharded, for Redis Cluster clients. primary: for plain and Sentinel clients.
  mode: cluster

# Sections of gomsg.yaml(5), such as {kv: {maxmemory: 4GiB}}. They override the chart's settings.
config: {}

auth:
  # A Secret with the keys cluster-secret and NAME-password for each user. With the ServiceMonitor,
  # it also needs metrics-password, and metrics-username with the value "metrics".
  # Empty: the chart generates one at the first installation. Required with helm template and Argo CD.
  existingSecret: ""
  # Each has a name, and optionally tags, permissions and redis, as in a definitions file.
  users:
    - name: admin
      tags: [administrator]
    - name: app

# Applied at each start.
definitions:
  topics: []  # such as {name: orders, partitions: 6}
  acls: []
  # A Secret whose keys are definitions files: *.json (RabbitMQ), *.acl (Redis) or *.yaml.
  existingSecret: ""

tls:
  # A Secret with tls.crt, tls.key and ca.crt. Setting it opens the TLS ports.
  existingSecret: ""
  # false closes the plaintext Redis, Kafka and AMQP ports.
  plaintext: true
  # TLS between nodes: "off", optional or required.
  cluster: required

service:
  annotations: {}

# A Service for each pod and a shared one. They expose the TLS ports if TLS is configured.
external:
  enabled: false
  type: LoadBalancer  # or NodePort
  # The name under which clients reach a pod, such as gomsg-{ordinal}.example.com.
  # With NodePort, empty means the IP address of the pod's Kubernetes node.
  host: ""
  # Redirect all Redis clients, including those inside Kubernetes, to the external addresses.
  advertiseRedis: false
  # Pod N uses each of these plus N, and the shared Service each minus 1.
  nodePorts: {redis: 30100, kafka: 30200, amqp: 30300}
  loadBalancerSourceRanges: []
  annotations: {}  # of the shared Service
  perPodAnnotations: {}  # {ordinal} is replaced

persistence:
  size: 10Gi
  storageClass: ""

resources:
  requests: {cpu: 500m, memory: 1Gi}
  limits: {memory: 1Gi}

shutdown:
  # Also the time that a pod has to transfer its data on scale-down.
  gracePeriodSeconds: 1800
  # How long a restarting pod waits until the others have a quorum without it.
  quorumWaitSeconds: 120
  # How long a drained pod keeps running while Services stop routing to it.
  delaySeconds: 5
  # How long the server has to exit after SIGTERM before it is killed.
  killSeconds: 60

podDisruptionBudget:
  enabled: true
  maxUnavailable: 1

spread:
  # ScheduleAnyway or DoNotSchedule
  zones: ScheduleAnyway
  hosts: ScheduleAnyway
  # Set node.rack to the zone label of the Kubernetes node. Creates a ClusterRole that reads nodes.
  rackFromNode: false

serviceMonitor:
  enabled: false
  interval: 30s
  labels: {}

# A CronJob. It uses config.s3 and extraEnv, which can hold the AWS variables.
backup:
  url: ""  # s3://BUCKET/PREFIX; empty: no backups
  schedule: "0 3 * * *"
  keep: 7
  user: admin  # of auth.users, with the tag administrator
  resources:
    requests: {cpu: 100m, memory: 128Mi}

# Fills the empty volumes of a new release from a backup, once. It uses config.s3 and extraEnv.
restore:
  url: ""  # s3://BUCKET/PREFIX; empty: no restore
  name: ""  # as shown by gomsgctl backup list
  extraArgs: []  # further options of gomsgctl restore

serviceAccount:
  annotations: {}  # such as eks.amazonaws.com/role-arn

podSecurityContext:
  runAsNonRoot: true
  runAsUser: 10001
  runAsGroup: 10001
  fsGroup: 10001
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}

extraEnv: []
podAnnotations: {}
podLabels: {}
nodeSelector: {}
affinity: {}
tolerations: []
priorityClassName: ""

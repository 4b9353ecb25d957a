# gomsg.yaml: every option of gomsgd with its default. See gomsg.yaml(5).
#
# Each option can also be given as --section.name=value, which overrides the file. Sizes take KiB,
# MiB, GiB; durations take us, ms, s, m, h, d; lists are [a, b] here and a,b on the command line.
# "Reloadable" options can be changed at runtime, by editing this file and sending SIGHUP or with
# `gomsgctl config set`; the others need a restart. "Cluster only" options have no effect on a
# standalone node. `gomsgd --check-config --config FILE` validates a file, and `gomsgd
# --print-config` prints the effective settings.

# General node settings.
node:
  # Directory for all persistent data
  data_dir: ./data
  # Node name shown to clients and in metrics; empty: the host name
  name: ''
  # Machine that runs this node; replicas on one machine fsync at ack level quorum; empty: the kernel's boot ID. Cluster only
  machine: ''
  # Rack or zone of this node; the replicas of a partition are spread across racks. Cluster only
  rack: ''
  # Number of worker threads; 0: one per core
  threads: 0
  # Maximum memory for data, requests and output buffers, above which clients are refused; 0: the
  # memory of the machine or its cgroup, minus one eighth or 2 GiB, whichever is smaller. Reloadable
  memory_limit: 0
  # Percentage of memory and of disk space reserved for each engine (keys, queues, topics); 0: none;
  # -1: automatic, 5 percent. Reloadable
  engine_reserve: -1
  # Files or directories that declare users, ACLs, topics and RabbitMQ definitions, applied at each
  # start
  definitions: []

# The Redis protocol (RESP2 and RESP3).
resp:
  # Listen addresses for the Redis protocol; empty: disabled
  listen: ["127.0.0.1:6379"]
  # Address advertised to clients; empty: the address that the client connected to. Cluster only
  advertise: ''
  # Listen addresses for the Redis protocol over TLS, such as :6380
  tls_listen: []
  # Address advertised to TLS clients; empty: the host advertised to plaintext clients, with the TLS
  # port. Cluster only
  tls_advertise: ''
  # Added to each Redis port for the node's replica address in cluster mode; 0: none; -1: 10000, or
  # none if a Redis address is advertised or remote clients need no login. Cluster only
  replica_port_offset: -1
  # Listen addresses for the Sentinel protocol in primary mode; empty: see resp.sentinel_port
  sentinel_listen: []
  # Listen addresses for the Sentinel protocol over TLS
  sentinel_tls_listen: []
  # Sentinel port that primary mode opens on the hosts of resp.listen if no Sentinel listen address
  # is set; 0: none
  sentinel_port: 26379
  # Sentinel address advertised to clients; empty: the advertised Redis host, with the Sentinel
  # port. Cluster only
  sentinel_advertise: ''
  # Sentinel address advertised to TLS clients; empty: the Redis host advertised to TLS clients,
  # with the Sentinel TLS port. Cluster only
  sentinel_tls_advertise: ''
  # Master names that SENTINEL reports
  sentinel_masters: ["mymaster"]
  # Require the same authentication for discovery on the Sentinel ports as on the Redis port
  sentinel_require_auth: false
  # Maximum number of Redis connections; further clients get an error and are disconnected. Reloadable
  max_connections: 10000
  # Maximum size of a string that a client sends. Reloadable, the same on all nodes
  max_bulk_bytes: 512MiB
  # Maximum number of arguments per command. Reloadable
  max_arguments: 16777216
  # Output buffer limit at which a client that has stopped reading is disconnected; a client that
  # keeps reading can receive replies of any size
  output_max_bytes: 64MiB
  # Idle time after which a client is disconnected; 0: never. Reloadable
  idle_timeout: 0
  # Script run time after which other clients get BUSY errors. Reloadable
  busy_reply_threshold: 5s
  # Run time after which a script is killed if it has not written anything; 0: never. Reloadable
  script_max_time: 1m
  # CONFIG SET parameters that have no GoMsg option, for example: notify-keyspace-events Ex;
  # slowlog-max-len 1000
  parameters: ''
  # Number of databases available to SELECT on a standalone node and in primary mode. Reloadable,
  # the same on all nodes
  databases: 16
  # Number of databases available to SELECT on cluster nodes; Redis Cluster has one. With 16, a
  # higher resp.databases applies. Reloadable, the same on all nodes
  cluster_databases: 1
  # How a cluster serves Redis keys: cluster (sharded, as Redis Cluster), primary (one node leads
  # all keys, as Redis with Sentinel) or auto (the mode of the existing data; cluster for new data).
  # Reloadable, the same on all nodes
  # mode: auto
  # Adapt CLUSTER NODES for Redisson, so that it keeps its sharded subscriptions when leaders
  # change; auto: yes
  redisson_workarounds: auto
  # CPU time that a search query without TIMEOUT may use on one node; 0: the maximum
  search_timeout: 500ms
  # Query syntax of a search without DIALECT
  search_dialect: 1
  # Allow the DEBUG command: no, local (local clients only), yes
  enable_debug_command: local
  # Whether a replica in primary mode relays a client that writes to the primary; false: it answers
  # READONLY, as Redis does. Reloadable
  forward_writes: true
  # Listen addresses on which connections are relayed to the primary; empty: disabled
  forward_listen: []
  # Listen addresses on which TLS connections are relayed to the primary; empty: disabled
  forward_tls_listen: []

# The Kafka protocol.
kafka:
  # Listen addresses for the Kafka protocol; empty: disabled
  listen: ["127.0.0.1:9092"]
  # Address advertised to clients; empty: the address that the client connected to
  advertise: ''
  # Listen addresses for the Kafka protocol over TLS, such as :9093
  tls_listen: []
  # Address advertised to TLS clients; empty: the host advertised to plaintext clients, with the TLS
  # port
  tls_advertise: ''
  # Names and advertised addresses for additional entries of kafka.listen and kafka.tls_listen, as
  # NAME=LISTEN=ADVERTISE
  listeners: []
  # Principals that may do everything on the Kafka listeners, separated by semicolons, as in Kafka's
  # super.users
  super_users: ''
  # Kafka clients may use resources that no ACL names; false: they need an ACL for every resource;
  # auto: a resource stays closed when its last ACL is deleted
  allow_everyone_if_no_acl_found: auto
  # Maximum number of Kafka connections
  max_connections: 10000
  # Memory limit for groups, offsets and producer state, above which new ones are refused; 0:
  # limited only by node.engine_reserve. Reloadable
  memory_budget: 0
  # Disk space limit for topics, above which writes to topics are refused; 0: limited only by
  # node.engine_reserve. Reloadable
  disk_budget: 0
  # Maximum request size
  max_request_bytes: 100MiB
  # Idle time after which a client with no pending request is disconnected; 0: never. Reloadable
  idle_timeout: 10m
  # Time within which a SASL client must re-authenticate; 0: only when its token expires. Reloadable
  max_reauth: 0
  # Time that the first rebalance of an empty classic group waits for more members
  group_initial_rebalance_delay: 3s
  # Minimum session timeout that a member of a classic group may request
  group_min_session_timeout: 6s
  # Maximum session timeout that a member of a classic group may request
  group_max_session_timeout: 30m
  # Time without a heartbeat after which a member with group.protocol=consumer is removed from its
  # group
  group_session_timeout: 45s
  # Heartbeat interval for members with group.protocol=consumer; at most a third of the session
  # timeout
  group_heartbeat_interval: 5s
  # Time for which committed offsets are kept once their group is empty or no longer subscribes to
  # their topic; the default also keeps them while their records exist
  offsets_retention: 7d
  # Maximum size of the metadata of a committed offset
  offset_metadata_max_bytes: 4KiB
  # Idle time after which a partition forgets an idempotent producer
  producer_id_expiration: 24h
  # Maximum transaction timeout that a producer may request. Reloadable, the same on all nodes
  transaction_max_timeout: 15m
  # Time after which a transactional id with no transaction expires. Reloadable, the same on all
  # nodes
  transactional_id_expiration: 168h
  # Maximum record batch size, unless the topic sets or inherits max.message.bytes. Reloadable, the
  # same on all nodes
  message_max_bytes: 1048588
  # How far in the past a record's timestamp may be, unless the topic sets or inherits
  # message.timestamp.before.max.ms; -1: no limit
  timestamp_before_max: -1
  # How far in the future a record's timestamp may be, unless the topic sets or inherits
  # message.timestamp.after.max.ms; -1: no limit
  timestamp_after_max: 1h
  # Default number of partitions for a new topic. Reloadable, the same on all nodes
  num_partitions: 4
  # Which new topics get their own replica lists: none (shared), those that request a replication
  # factor or replicas, or all (dedicated); auto: requested. Cluster only
  topic_placement: auto
  # Maximum number of topic partitions that each have a dedicated partition; further ones share
  # replica lists. Cluster only
  max_dedicated_partitions: 256
  # Whether a standalone node waits for an fsync before it answers acks=all; false: it answers at
  # once, as Kafka does, and a power failure can lose acknowledged records. Reloadable
  standalone_fsync: true
  # Create a missing topic when a client requests its metadata. Reloadable, the same on all nodes
  auto_create_topics: true

# AMQP 0-9-1.
amqp:
  # Listen addresses for AMQP 0-9-1; empty: disabled
  listen: ["127.0.0.1:5672"]
  # Address advertised to clients; empty: the address that the client connected to. Cluster only
  advertise: ''
  # Listen addresses for AMQP 0-9-1 over TLS, such as :5671
  tls_listen: []
  # Maximum number of AMQP connections
  max_connections: 10000
  # Memory limit for queues, above which publishers are blocked; 0: limited only by
  # node.engine_reserve. Reloadable
  memory_budget: 0
  # Disk space limit for queues, above which publishers are blocked; 0: limited only by
  # node.engine_reserve. Reloadable
  disk_budget: 0
  # Heartbeat timeout proposed to clients; 0: none. Reloadable
  heartbeat: 1m
  # Maximum frame size proposed to clients. Reloadable
  frame_max_bytes: 128KiB
  # Maximum number of channels per connection proposed to clients. Reloadable
  channel_max: 2047
  # Maximum message body size; in a cluster at most 156MiB. Reloadable, the same on all nodes
  message_max_bytes: 128MiB
  # Time limit for the AMQP connection handshake. Reloadable
  handshake_timeout: 10s
  # Time a delivery may stay unacknowledged before its channel is closed, unless the queue sets its
  # own timeout; 0: no limit. Reloadable
  consumer_timeout: 30m
  # Whether a dead-lettered message is dropped or waits when its target is full or missing, for
  # queues that set no dead-letter strategy; auto: wait. Reloadable
  dead_letter_overflow: auto
  # Confirm a transient message in a durable classic queue before it is committed, as RabbitMQ does;
  # a node failure can then lose it. Reloadable, the same on all nodes
  early_transient_confirm: false
  # Ack level of a cluster's quorum queues, unless a policy sets ack-level; auto: synced.
  # Reloadable, the same on all nodes
  quorum_queue_ack: auto
  # Order in which a quorum queue redelivers requeued messages, unless a policy sets requeue-order;
  # auto: requeued, as in RabbitMQ. Reloadable
  quorum_requeue_order: auto
  # Whether a cluster replicates a newly declared non-durable queue or keeps it in its leader's
  # memory; auto: replicated. Reloadable
  non_durable_queues: auto
  # Where the leader of a new queue is placed, unless an argument or a policy decides. Reloadable
  queue_leader_locator: hash
  # Cluster-wide queue count at which this node refuses to declare new queues; 0: no limit.
  # Reloadable
  max_queues: 0
  # Cluster-wide exchange count at which this node refuses to declare new exchanges; 0: no limit.
  # Reloadable
  max_exchanges: 0
  # Delay between socket reads, to batch publishes or acknowledgements that arrive one at a time; 0:
  # disabled. The delay is four times as long when a client sends at full speed. The fsync for a
  # burst of publishes waits up to twenty times as long for the burst to end
  coalesce: 100us

# The console, management API, Prometheus metrics and probes. The port is also open during recovery.
http:
  # Listen address for the console, /metrics, /healthz, /readyz and the management API; empty:
  # disabled
  listen: ["127.0.0.1:15672"]
  # Advertised HTTP address; empty: the listen address. Cluster only
  advertise: ''
  # Listen address that serves only the /metrics paths, such as :15692
  metrics_listen: []
  # Maximum number of queues, topic partitions, consumer groups and group offsets (each) with their
  # own series in /metrics; 0: none. Reloadable
  metrics_objects: 0
  # Listen address for HTTPS, such as :15671
  tls_listen: []

# Settings for all TLS listeners; `gomsgctl tls init` creates the initial certificates.
tls:
  # PEM file with this node's certificate and chain; SIGHUP reloads all files of this section
  certificate: ''
  # Unencrypted private key file; empty: the key is in the certificate file
  key: ''
  # CA certificates used to verify clients and other nodes
  ca: ''
  # Certificate revocation lists, one for each CA in tls.ca; empty: no revocation check
  crl: ''
  # Directory of additional certificates (NAME.crt and NAME.key), selected by the host name that the
  # client sends (SNI)
  sni_dir: ''
  # Whether clients must present a certificate (mutual TLS): none, optional, required
  client_certificates: none
  # Part of a client certificate that is the user name: common_name, the subject (kafka_dn,
  # rabbitmq_dn) or a subject alternative name (uri, dns, email)
  principal: common_name
  # Rules that rewrite this name, in the syntax of Kafka's ssl.principal.mapping.rules; empty: the
  # name is unchanged
  principal_rules: ''
  # Minimum TLS version for clients: 1.2, 1.3
  min_version: 1.2
  # Colon-separated OpenSSL cipher names; empty: AES-GCM and ChaCha20 with forward secrecy
  ciphers: ''
  # Time limit for the TLS handshake
  handshake_timeout: 10s
  # Use kernel TLS (kTLS) where available, for zero-copy sending of files
  kernel: true

# Redis data.
kv:
  # Ack level that a Redis write must reach before the reply is sent: none, leader, quorum, synced;
  # auto: synced, but leader in cache mode and with log.fsync never. Reloadable, the same on all
  # nodes
  ack: auto
  # log: keys are persisted to disk; none: cache mode, which keeps keys only in the memory of their
  # replicas. Reloadable, the same on all nodes
  persistence: log
  # Memory limit for Redis data, above which keys are evicted or writes are refused; 0: no limit.
  # Reloadable
  maxmemory: 0
  # Eviction policy at the memory limit, like maxmemory-policy in Redis; noeviction: writes are
  # refused. Reloadable, the same on all nodes
  maxmemory_policy: noeviction
  # Keys that count against kv.maxmemory; leader: keys of the partitions that this node leads, as in
  # Redis Cluster; node: keys of all its replicas; auto: leader. Reloadable
  maxmemory_scope: auto
  # Memory limit, eviction policy, ack level and bound users of single databases, separated by
  # semicolons, for example: 1 maxmemory=1GiB maxmemory_policy=allkeys-lru ack=leader user=cache.
  # Reloadable, the same on all nodes
  databases: ''
  # Memory limit for keys, replicas included, above which keys are evicted or writes are refused; 0:
  # limited only by node.engine_reserve. Reloadable
  memory_budget: 0
  # Disk space limit for keys, above which Redis writes are refused; 0: limited only by
  # node.engine_reserve. Reloadable
  disk_budget: 0
  # Maximum backlog in a partition's outbox per target queue or topic partition; further messages
  # are refused. Reloadable
  outbox_max_bytes: 16MiB
  # Change data captures (CDC) that this node creates if they do not exist, given as gomsgctl cdc
  # enable options, for example: --match user:* --topic users; --match cart:* --exchange carts
  captures: ''
  # Log growth after which a partition writes a snapshot, or earlier if disk space is low; 0: when
  # its files reach 2.5 times the size of its keys. Reloadable
  snapshot_log_bytes: 0
  # Amount of older log retained after a snapshot, so that a briefly disconnected replica needs no
  # full resync; none is retained on a standalone node or when disk space is low; 0: proportional to
  # the size of the keys, and only while a replica is out of sync
  snapshot_keep_bytes: 0

# The storage log of all three protocols: fsync, retention and compaction.
log:
  # Ack level of acks=all, offset commits, Kafka transactions, and confirms of classic queues and
  # streams, unless a topic or queue sets its own; auto: synced, but quorum with log.fsync never.
  # Reloadable, the same on all nodes
  ack_level: auto
  # When to fsync logs: interval, always (before every reply, on a majority of replicas), never
  # (twice a minute, and when ack level synced or a lone in-sync replica requires it; it also lowers
  # kv.ack and log.ack_level if they are auto). Reloadable, the same on all nodes
  fsync: interval
  # Time between fsyncs when log.fsync is interval. Reloadable
  fsync_interval: 1s
  # Size of a log segment file
  segment_bytes: 64MiB
  # Age at which records are deleted, unless the topic sets or inherits retention.ms; -1: never. The
  # default also counts from their append, and skips Redis streams. Reloadable, the same on all
  # nodes
  retention: 168h
  # Size retained per topic partition, unless the topic sets or inherits retention.bytes; -1: no
  # limit. Reloadable, the same on all nodes
  retention_bytes: -1
  # Free disk space reserved for deletes, acknowledgements and trims; below it, writes that add data
  # are refused
  disk_reserve: 64MiB
  # Interval at which all segments are read and their checksums verified (scrubbing); 0: never.
  # Reloadable
  scrub_interval: 168h
  # Maximum bytes per second that scrubbing reads. Reloadable
  scrub_rate: 16MiB
  # Interval at which the log cleaner checks whether topics need a new segment or compaction.
  # Reloadable
  cleaner_interval: 15s
  # Maximum bytes per second that the log cleaner reads and writes. Reloadable
  cleaner_rate: 64MiB
  # Memory for the keys of one compaction pass, at 48 bytes per key; more keys need more passes.
  # Reloadable
  cleaner_memory: 64MiB
  # Interval at which files are rewritten to remove deleted keys, deleted records and acknowledged
  # messages; 0: only to free disk space. Reloadable
  # erase_interval: 1h
  # Maximum number of logs kept memory-mapped for fast small appends
  hot_max: 256

# Clustering. A node without seeds is standalone and uses only total_partitions.
cluster:
  # Listen address for inter-node connections, used when cluster.seeds is set. Cluster only
  listen: ["127.0.0.1:9000"]
  # Address advertised to other nodes; empty: this node's entry in cluster.seeds. Cluster only
  advertise: ''
  # Addresses of the initial nodes, the same list on every node; empty: a standalone node
  seeds: []
  # Number of nodes that form a new cluster, for seed names that resolve to several addresses; 0:
  # one node per entry of cluster.seeds. Cluster only
  expected_nodes: 0
  # Shared secret with which nodes authenticate each other and encrypt their traffic. Cluster only
  secret: ''
  # Additional secret accepted during a rolling change of cluster.secret. Cluster only
  former_secret: ''
  # Listen address for the link to a standby or source cluster, such as :9001. Cluster only
  link_listen: []
  # HOST:PORT at which the linked cluster reaches this node; empty: the host of its inter-node
  # address. Cluster only
  link_advertise: ""
  # Key of at least 32 random characters that linked clusters share. Cluster only
  link_secret: ""
  # Certificates between nodes, instead of a key from cluster.secret: off, optional (for a rolling
  # change), required. Cluster only
  tls: off
  # Number of partitions across which keys, queues and topics are sharded, for a new cluster;
  # gomsgctl config set raises it online
  total_partitions: 32
  # Number of replicas of each partition, at most one per node. Cluster only, the same on all nodes
  replication_factor: 3
  # Minimum number of in-sync replicas for a write at ack level quorum; the default applies to
  # partitions with three or more replicas. Cluster only, the same on all nodes. If set explicitly,
  # as here, a partition with two replicas needs both; if unset, it needs one. A partition with a
  # single replica always needs only that one
  min_insync: 2
  # Interval between node heartbeats. Cluster only
  health_check_interval: 100ms
  # Time for which a leader may keep serving, counted from when it sent its last acknowledged
  # heartbeat. Cluster only, the same on all nodes
  lease: 600ms
  # Time without a heartbeat after which a node is declared down. Cluster only, the same
  # on all nodes
  failure_timeout: 750ms
  # Downtime after which a node's replicas are re-created on other nodes. Cluster only, the same on
  # all nodes
  replace_after: 30s
  # Replication lag after which a replica is removed from the in-sync replicas (ISR). Cluster only,
  # the same on all nodes
  replica_lag_max: 2s
  # Fraction by which a node's replica count may differ from the mean before replicas are
  # reassigned. Cluster only
  rebalance_threshold: 0.1
  # What the controller balances: the count of replicas and leaders, or also their size and load;
  # auto: load. Cluster only
  rebalance_by: auto
  # Number of threads for replication and forwarded AMQP; 0: depends on node.threads. Cluster only
  data_threads: 0
  # Time without a heartbeat from the controller after which a new one is elected. Cluster only
  raft_election_timeout: 200ms
  # Interval between the controller's Raft heartbeats. Cluster only
  raft_heartbeat: 30ms

# Remote clients must authenticate on every protocol. Create users with `gomsgctl user create`.
security:
  # Accept remote clients without authentication and nodes without cluster.secret; for trusted
  # networks only. Reloadable
  allow_unauthenticated: false
  # Whether local clients need no authentication and may log in as guest; false: they are treated as
  # remote clients; auto: until a user gets a password. Reloadable
  trust_loopback: auto
  # Access for the user guest: local (local clients only) or open (an administrator from any
  # address, as in the RabbitMQ image)
  guest: local
  # Protocols whose remote clients need no authentication: redis, kafka, metrics
  open_protocols: []
  # Access settings for some listeners, each as a protocol or port followed by NAME=VALUE settings
  listeners: []
  # Open all protocols and administration to every client; for development only
  development: false
  # Networks of load balancers, such as 10.0.0.0/24, whose client connections must begin with a
  # PROXY protocol header (v1 or v2)
  proxy_networks: []
  # Time after which a client that must authenticate is disconnected if it has not done so.
  # Reloadable
  login_timeout: 30s
  # Maximum number of connections per client address that have yet to authenticate. Reloadable
  max_pending_logins: 1000
  # Failed logins allowed per second from one address for one user name, and ten times as many
  # across all names; further attempts are delayed; 0: no limit. Reloadable
  login_failure_rate: 10
  # Maximum number of connections per user to this node, across all protocols; 0: no limit.
  # Reloadable
  max_user_connections: 0
  # File with the public keys that verify bearer tokens (JSON Web Key Set or PEM), reloaded on
  # SIGHUP
  token_keys: ''
  # Required iss claim of a token; empty: any
  token_issuer: ''
  # Required aud claim of a token; empty: any
  token_audience: gomsg
  # Token claim that contains the user name
  token_user_claim: sub
  # Download the token verification keys from security.token_issuer with OpenID Connect discovery
  token_discovery: false
  # HTTPS URL of the JSON Web Key Set that verifies tokens, as an alternative to discovery
  token_keys_url: ''
  # Interval between downloads of the token verification keys
  token_keys_refresh: 5m
  # CA certificates used to verify the identity provider; empty: those of the system
  token_ca: ''
  # The scopes of a token define its permissions, and its user need not exist; false: the
  # permissions of the user apply
  token_scopes: false
  # Prefix of the scopes that apply to this server; auto: security.token_audience and a dot
  token_scope_prefix: auto
  # Claims that contain scopes in addition to scope, such as realm_access.roles
  token_scope_claims: []
  # Scopes or roles that stand for other scopes, each as ALIAS=SCOPES with spaces between the scopes
  token_scope_aliases: []
  # Key of at least 32 random characters that encrypts stored shovel and upstream URIs; empty: they are stored in clear text
  encryption_key: ""
  # Additional key that only decrypts, for a rolling change of security.encryption_key
  former_encryption_key: ""

# Object storage for tiered topics. gomsgctl uses the connection settings for backups.
s3:
  # Bucket for tiered topics; empty: topics cannot be tiered
  bucket: ""
  # Path in the bucket under which the objects of tiered topics are stored
  prefix: ""
  # Region of the bucket; empty: AWS_REGION, AWS_DEFAULT_REGION or us-east-1
  region: ""
  # URL of the S3 service; empty: AWS_ENDPOINT_URL_S3, AWS_ENDPOINT_URL or that of Amazon S3
  endpoint: ""
  # Put the bucket into the path instead of the host name; auto: with a custom endpoint or a dot in
  # the bucket name
  path_style: auto
  # AWS credentials file, read for each request; empty: the AWS environment variables apply
  credentials_file: ""
  # CA certificates of the endpoint; empty: AWS_CA_BUNDLE or the system's
  ca: ""
  # Server-side encryption: AES256, aws:kms or the id of a KMS key; empty: the bucket's default
  encryption: ""
  # Deadline of a request, including its retries
  timeout: 30s
  # Maximum bytes per second that this node uploads for tiered topics; 0: no limit
  upload_rate: 0
  # Memory for records that were read from the bucket, up to a quarter of the topics' memory budget
  cache_size: 128MiB
  # Time for which the objects of deleted topics and of trimmed records stay in the bucket
  deletion_grace: 72h

# Logins, denials, changes and admin commands as JSON lines: user, address, action and result.
audit:
  # Audit log file, reopened on SIGHUP; empty: none
  file: ""
  # Write the audit log to the topic __gomsg_audit
  topic: false

# The server log: one line per event on stderr.
diag:
  # Minimum severity of server log messages, which are written to stderr. Reloadable
  level: info
  # Time without progress after which gomsgctl why reports a consumer or a transaction as stuck.
  # Reloadable
  stall_after: 30s
  # Format of the server log: logfmt, or json (one object per line)
  format: logfmt

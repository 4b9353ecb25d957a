# gomsg.yaml: every option of gomsgd with its default. See gomsg.yaml(5).
#
# Each option can also be given as --section.name=value, which wins over the file. Sizes take KiB, MiB, GiB;
# durations us, ms, s, m, h, d; lists are [a, b] here and a,b on the command line. Options marked Reloadable
# follow a changed file on SIGHUP, and `gomsgctl config set` while the node runs; the others need a restart.
# Those marked In a cluster have no effect on a node that runs alone.
# `gomsgd --check-config --config FILE` says what is wrong with a file, `gomsgd --print-config` what is in force.

# The node itself.
node:
  # Directory of everything durable
  data_dir: ./data
  # Name shown to clients and in metrics; empty: the host name
  name: ''
  # Rack or zone of this node; copies of a partition are spread over racks. In a cluster
  rack: ''
  # Worker threads; 0: one a core
  threads: 0
  # Memory the node takes at most, for data, requests and output: then clients are refused; 0: what the machine or its cgroup has, less an eighth (2 GiB at most)
  memory_limit: 0
  # Percentage of memory and of disk space reserved for each of keys, queues and topics; 0: none; -1: 5, but 0 in a cluster created before feature level 8. Reloadable
  engine_reserve: -1

# The Redis protocol (RESP2 and RESP3).
resp:
  # Addresses of the Redis protocol; empty: off
  listen: ["127.0.0.1:6379"]
  # Address told to clients; empty: the one they connected to. In a cluster
  advertise: ''
  # Addresses of the Redis protocol over TLS, such as :6380
  tls_listen: []
  # Address told to clients that came by TLS; empty: the host that others are told, with the TLS port. In a cluster
  tls_advertise: ''
  # Connections at most; more are told so and closed
  max_connections: 10000
  # Longest string a client may send. Reloadable, the same on all nodes
  max_bulk_bytes: 512MiB
  # Arguments of a command at most. Reloadable
  max_arguments: 1048576
  # Output that may wait for a client that does not read, before it is closed; a client that reads gets replies of any length
  output_max_bytes: 64MiB
  # A client silent for so long is closed; 0: never. Reloadable
  idle_timeout: 0
  # A script that ran so long makes others answer BUSY. Reloadable
  busy_reply_threshold: 5s
  # A script that has written nothing is ended after so long; 0: never. Reloadable
  script_max_time: 1m
  # Parameters of CONFIG SET that are no options, as in: notify-keyspace-events Ex; slowlog-max-len 1000
  parameters: ''
  # Databases that SELECT chooses from on nodes of a cluster; Redis Cluster has one
  cluster_databases: 1
  # Who may use DEBUG: no, local, yes
  enable_debug_command: local

# The Kafka protocol.
kafka:
  # Addresses of the Kafka protocol; empty: off
  listen: ["127.0.0.1:9092"]
  # Address told to clients; empty: the one they connected to
  advertise: ''
  # Addresses of the Kafka protocol over TLS, such as :9093
  tls_listen: []
  # Address told to clients that came by TLS; empty: the host that others are told, with the TLS port
  tls_advertise: ''
  # Further addresses of the two lists, each with a name and an address to tell: NAME=LISTEN=ADVERTISE
  listeners: []
  # Connections at most
  max_connections: 10000
  # Memory for groups, offsets and producer state before new ones are refused; 0: all that node.engine_reserve leaves. Reloadable
  memory_budget: 0
  # Disk space for topics before writes to them are refused; 0: all that node.engine_reserve leaves. Reloadable
  disk_budget: 0
  # Longest request
  max_request_bytes: 100MiB
  # A client that is silent for so long, and waits for no answer, is closed; 0: never. Reloadable
  idle_timeout: 10m
  # A client that logged in by SASL has to do so again within this time; 0: only when its token expires. Reloadable
  max_reauth: 0
  # The first rebalance of an empty classic group waits so long for more members
  group_initial_rebalance_delay: 3s
  # A member with group.protocol=consumer that is silent for so long is out
  group_session_timeout: 45s
  # How often such a member is to report; at most a third of the session
  group_heartbeat_interval: 5s
  # Committed offsets go when their group has been empty, or without their topic, so long
  offsets_retention: 7d
  # Longest timeout that a producer may ask for its transactions. Reloadable, the same on all nodes
  transaction_max_timeout: 15m
  # A transactional id without a transaction is forgotten after this time. Reloadable, the same on all nodes
  transactional_id_expiration: 168h
  # Longest record batch of a topic that sets and inherits no max.message.bytes. Reloadable, the same on all nodes
  message_max_bytes: 1048588
  # Partitions of a topic created without a count. Reloadable, the same on all nodes
  num_partitions: 4
  # Create a topic when a client asks for its metadata. Reloadable, the same on all nodes
  auto_create_topics: true

# AMQP 0-9-1.
amqp:
  # Addresses of the AMQP 0-9-1 protocol; empty: off
  listen: ["127.0.0.1:5672"]
  # Address told to clients; empty: the one they connected to. In a cluster
  advertise: ''
  # Addresses of the AMQP 0-9-1 protocol over TLS, such as :5671
  tls_listen: []
  # Connections at most
  max_connections: 10000
  # Memory for queues before publishers are blocked; 0: all that node.engine_reserve leaves. Reloadable
  memory_budget: 0
  # Disk space for queues before publishers are blocked; 0: all that node.engine_reserve leaves. Reloadable
  disk_budget: 0
  # Heartbeat offered to clients; 0: none. Reloadable
  heartbeat: 1m
  # Largest frame offered to clients. Reloadable
  frame_max_bytes: 128KiB
  # Channels of a connection offered to clients. Reloadable
  channel_max: 2047
  # Longest message body; in a cluster at most 156MiB. Reloadable, the same on all nodes
  message_max_bytes: 128MiB
  # A connection must be open within this time. Reloadable
  handshake_timeout: 10s
  # A channel that holds a delivery for longer is closed, unless its queue has a timeout of its own; 0: none. Reloadable
  consumer_timeout: 30m
  # What a dead letter does at a full target when its durable queue names no strategy; auto: drop,
  # but wait in a cluster formed below feature level 8. Reloadable
  dead_letter_overflow: auto
  # No queue is declared through this node when the cluster has so many; 0: no limit. Reloadable
  max_queues: 0
  # No exchange is declared through this node when the cluster has so many; 0: no limit. Reloadable
  max_exchanges: 0
  # Pause before reading again while publishes or acknowledgements stream in one at a time; 0: off
  # It is four times as long at a client's full speed. The sync for a burst of publishes waits up
  # to twenty times as long for the burst's end
  coalesce: 100us

# /metrics for Prometheus, /healthz and /readyz. Open while the node recovers, too.
http:
  # Address of the console, /metrics, /healthz, /readyz and the management API; empty: off
  listen: ["127.0.0.1:15672"]
  # Address told to others; empty: the listener's. In a cluster
  advertise: ''
  # /metrics names so many queues, topic partitions, consumer groups and offsets of theirs, of each at most; 0: none. Reloadable
  metrics_objects: 0
  # Address of the same over TLS, such as :15671
  tls_listen: []

# Certificates and settings of every listener with TLS; gomsgctl tls init makes the first.
tls:
  # This node's certificate and its chain, in PEM; SIGHUP reads all files of this section again
  certificate: ''
  # Its private key, without a password; empty: in the certificate's file
  key: ''
  # Certificates of the authorities that vouch for clients and for other nodes
  ca: ''
  # Revocation lists, one for each of those authorities; empty: none is asked
  crl: ''
  # Directory of further certificates, NAME.crt with NAME.key, for clients that ask for a host that one of them names
  sni_dir: ''
  # Whether clients show a certificate: none, optional, required
  client_certificates: none
  # Oldest version of TLS that clients may use: 1.2, 1.3
  min_version: 1.2
  # OpenSSL's names of ciphers with colons between them; empty: AES-GCM and ChaCha20 with forward secrecy
  ciphers: ''
  # A handshake must be done within this time
  handshake_timeout: 10s
  # Let the kernel encrypt where it can (kTLS), so that files are sent without a copy
  kernel: true

# Keys and values.
kv:
  # When a write is answered: none, leader, quorum. Reloadable, the same on all nodes
  ack: leader
  # log: keys are kept on disk; none: cache mode, in which they are only in the memory of their replicas. Reloadable, the same on all nodes
  persistence: log
  # Memory that Redis data may use before keys are evicted or writes are refused; 0: no limit. Reloadable
  maxmemory: 0
  # What goes when there is no room for more, as Redis' maxmemory-policy; noeviction: writes are refused. Reloadable, the same on all nodes
  maxmemory_policy: noeviction
  # Keys that count against kv.maxmemory; leader: those that the node leads, as in Redis Cluster; node: its replicas, too; auto: leader, but node in a cluster created before feature level 8. Reloadable
  maxmemory_scope: auto
  # Memory for keys, replicas included, before keys are evicted or writes are refused; 0: all that node.engine_reserve leaves. Reloadable
  memory_budget: 0
  # Disk space for keys before Redis writes are refused; 0: all that node.engine_reserve leaves. Reloadable
  disk_budget: 0
  # What may wait in a partition's outbox for one queue or topic partition: then more is refused. Reloadable
  outbox_max_bytes: 16MiB
  # Captures that this node enables where the cluster lacks them, as gomsgctl cdc enable does: --match user:* --topic users; --match cart:* --exchange carts
  captures: ''
  # A partition writes a snapshot after so many bytes of log, and earlier when the disk has little left; 0: when its files reach 2.5 times the size of its keys. Unset in a cluster formed below feature level 8: 64MiB. Reloadable
  snapshot_log_bytes: 0
  # Log that stays behind a snapshot, so that a replica that was away for a moment needs none; a node alone keeps none, nor does one whose disk has little left; 0: in proportion to the keys, and only while a replica is out of sync. Unset in a cluster formed below feature level 8: 256MiB
  snapshot_keep_bytes: 0

# The log under everything: what is appended, when it reaches the disk, how long it stays.
log:
  # When logs are synced to disk: interval, always (before every answer), never (twice a minute; on a node alone no answer waits for it, in a cluster level quorum has two copies or a sync behind it all the same). Reloadable, the same on all nodes
  fsync: interval
  # Time between syncs with log.fsync: interval. Reloadable
  fsync_interval: 1s
  # Size of a segment file
  segment_bytes: 64MiB
  # Age at which records of a topic that sets and inherits no retention.ms go; -1: never. Reloadable, the same on all nodes
  retention: 168h
  # Size of a topic partition that sets and inherits no retention.bytes; -1: no limit. Reloadable, the same on all nodes
  retention_bytes: -1
  # Free space kept for deletes, acknowledgements and trims: below it what grows data is refused
  disk_reserve: 64MiB
  # Segments are read again and compared with their checksums once in this time; 0: never. Reloadable
  scrub_interval: 168h
  # Bytes a second read for it at most. Reloadable
  scrub_rate: 16MiB
  # Compacted topics are looked at once in this time, and cleaned when that is due. Reloadable
  cleaner_interval: 15s
  # Bytes a second read and written for it at most. Reloadable
  cleaner_rate: 64MiB
  # Memory for the keys of one pass, 48 bytes each; more keys take more passes. Reloadable
  cleaner_memory: 64MiB
  # Logs kept mapped for fast small appends, at most
  hot_max: 256

# Several nodes. Without seeds a node runs alone, and of these options only total_partitions has a
# meaning: it is fixed by the first start.
cluster:
  # Address of the other nodes' connections, open when cluster.seeds is set. In a cluster
  listen: ["127.0.0.1:9000"]
  # Address told to other nodes; empty: this node's entry in cluster.seeds. In a cluster
  advertise: ''
  # Addresses of the first nodes, the same list on each; empty: a node alone
  seeds: []
  # Shared secret by which nodes know each other. In a cluster
  secret: ''
  # Secret that is taken, too, while cluster.secret is being changed on one node after the other. In a cluster
  former_secret: ''
  # TLS between nodes: off, optional (with the nodes that have it, while one after the other is changed), required. In a cluster
  tls: off
  # Partitions of the cluster, fixed when it is formed
  total_partitions: 32
  # Copies of each partition, at most one a node. In a cluster, the same on all nodes
  replication_factor: 3
  # Copies that must have a write of level quorum, from three replicas on. In a cluster, the same on all nodes
  # While this line stands, a partition with two replicas needs both; without it, one. A single replica is always enough
  min_insync: 2
  # Time between heartbeats. In a cluster
  health_check_interval: 100ms
  # A leader serves so long after its last answered heartbeat was sent. In a cluster, the same on all nodes
  lease: 1s
  # A node silent for so long is fenced. In a cluster, the same on all nodes
  failure_timeout: 1500ms
  # A node away for so long gets its copies replaced. In a cluster, the same on all nodes
  replace_after: 30s
  # A replica behind for longer leaves the in-sync set. In a cluster, the same on all nodes
  replica_lag_max: 2s
  # Share by which a node's replicas may be off the mean before some move. In a cluster
  rebalance_threshold: 0.1
  # Silence of the controller after which another is elected. In a cluster
  raft_election_timeout: 300ms
  # Time between the controller's heartbeats. In a cluster
  raft_heartbeat: 30ms

# Clients of other machines log in, on every protocol, as users that gomsgctl user add made.
security:
  # Clients of other machines need not log in, and nodes need no cluster.secret: for a network on which everybody is trusted. Reloadable
  allow_unauthenticated: false
  # Clients on this machine need not log in, and may be guest; false: they count as those of other machines. Reloadable
  trust_loopback: true
  # A client that has to log in is closed when it has not within this time. Reloadable
  login_timeout: 30s
  # Connections from one address that have yet to log in, at most. Reloadable
  max_pending_logins: 1000
  # Failed logins a second for one name from one address, and ten times as many for all names; further attempts wait; 0: no limit. Reloadable
  login_failure_rate: 10
  # Connections of one user to this node, over all protocols; 0: no limit. Reloadable
  max_user_connections: 0
  # File of the public keys that sign bearer tokens, a JSON Web Key Set or PEM, read again on SIGHUP; empty: no tokens
  token_keys: ''
  # The iss that a token must have; empty: any
  token_issuer: ''
  # The aud that a token must have; empty: any
  token_audience: gomsg
  # The claim of a token that names its user
  token_user_claim: sub

# Logins, refusals, changes and admin verbs as lines of JSON: who, from where, what, verdict.
audit:
  # File for the lines of the audit stream, opened again on SIGHUP; empty: none
  file: ""
  # Write the audit stream to the topic __gomsg_audit
  topic: false

# Diagnostics, one line an event on stderr.
diag:
  # Least level of diagnostics written to stderr. Reloadable
  level: info

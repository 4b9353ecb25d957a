/* The topology: what a cluster knows of itself (nodes, vhosts, users, exchanges, bindings, queues, topics, configs). One state machine
 * behind one propose call and one immutable view.
 *
 * Writing: encode a command (commands.h), topology_propose it; the control worker has it appended to the Raft log, applies it once it is committed and answers by mail.
 * Reading: topology_view gives an immutable snapshot through an atomic pointer; a worker may use it, and everything reached from it, until its turn ends (it is
 * reclaimed by a grace period over all workers, P6). Trees are persistent: a change copies one path, O(log n), never the whole (rule 17).
 *
 * Exact counts and contents (messages, groups, offsets) are data, not topology. */
#ifndef GM_CLUSTER_TOPOLOGY_H
#define GM_CLUSTER_TOPOLOGY_H

#include <stdbool.h>
#include <stdint.h>

#include "base/buf.h"
#include "base/features.h"
#include "cluster/topology/pmap.h"
#include "io/worker.h"

/* ---- objects: immutable once published ------------------------------------------------------------------------------------ */

struct topo_vhost {
    uint64_t id;
    struct slice name;
    uint64_t queue_count; /* changes in place: only the state machine reads it */
    bool traced; /* the firehose is on */
};

struct topo_user {
    struct slice name;
    uint8_t salt[4];
    uint8_t hash[32];  /* SHA-256(salt + password), as RabbitMQ stores it; zeros: no such password */
    /* In the place of `hash`, from level 4 on: SHA-512 or MD5 of salt + password, which its length tells.
     * Only a RabbitMQ makes these. */
    struct slice foreign_hash;
    struct slice tags; /* "administrator,monitoring" */
    /* Redis' rules as ACL LIST shows them: "on #<SHA-256 of a password> ~* &* +@all"; empty: none were ever set. What stands in front of the first "(" and is no pattern holds for all protocols:
     * off and the passwords. The rest is RESP's. */
    struct slice rules;
    struct slice verifiers; /* SCRAM's, the newest first: topo_verifier_next */
    /* It came by RabbitMQ's API or definitions, and has only what it is given in Redis and Kafka. */
    bool confined;
};

enum { TOPO_MD5_BYTES = 16, TOPO_SHA512_BYTES = 64 };

struct topo_verifier {
    uint8_t mechanism; /* enum sasl_mechanism */
    /* Its password: the user's `hash`, or a word of its rules. Empty: Kafka gave it, and it is all that is
     * known of that password. */
    struct slice of;
    struct slice bytes; /* sasl/scram.h */
};
bool topo_verifier_next(struct reader *r, struct topo_verifier *ret);
void topo_verifier_put(struct buf *out, const struct topo_verifier *v);
/* Whether the word is among those of its rules that hold for all protocols. In constant time. */
bool topo_user_has_rule(const struct topo_user *u, struct slice word);

/* One of the user's passwords, of either kind? Compares in constant time. */
bool topo_user_password_ok(const struct topo_user *u, struct slice password);
/* A password as rules have it: "#" and the SHA-256 in hex. */
#define TOPO_PASSWORD_WORD 65
void topo_password_word(struct slice password, char ret[TOPO_PASSWORD_WORD + 1]);
/* What a user's tags allow in administration: to look, or to change things too. The account that every server is made with (guest, guest) may only look until it has another password. */
enum topo_rights { TOPO_USES, TOPO_MONITORS, TOPO_ADMINISTERS };
enum topo_rights topo_user_rights(const struct topo_user *u);
bool topo_user_has_tag(const struct topo_user *u, const char *tag);
bool topo_tags_administer(struct slice tags);

/* Regular expressions (rule_regex.c) on object names, "" allows nothing. */
struct topo_permission {
    struct slice user, vhost;
    struct slice configure, write, read;
};

enum topo_exchange_type {
#define X(NAME, number, since_level, text) TOPO_##NAME = number,
#include "cluster/topology/exchange_types.def"
#undef X
};
uint32_t topo_exchange_type_since(unsigned number); /* the level that brings it; 0: no such type */
const char *topo_exchange_type_name(enum topo_exchange_type type);
bool topo_exchange_type_of(struct slice name, enum topo_exchange_type *ret); /* false: none */

struct topo_exchange {
    uint64_t id;
    uint64_t vhost_id;
    struct slice vhost, name;
    enum topo_exchange_type type;
    bool durable, auto_delete, internal;
    struct slice args; /* an AMQP table's bytes without the length, as declared */
    bool had_binding;  /* auto-delete takes effect after the first */
};

struct topo_queue {
    uint64_t id; /* never reused; the queue log's identity */
    uint64_t vhost_id;
    struct slice vhost, name;
    bool durable, exclusive, auto_delete;
    uint32_t owner_node;       /* exclusive: the node and node epoch its connection lives in */
    uint64_t owner_node_epoch;
    struct slice args;
    uint32_t partition;        /* placement, fixed when declared */
    bool stream, owns_topic;   /* its messages are a topic's; which was made for it: stream_queue_topic_names.h */
    bool of_level_3;           /* declared from that level on: defaults that came with it hold for no older queue */
    bool replicated_transient; /* not durable, but stored and replicated like a durable queue (rule 18) */
};

static inline bool topo_queue_is_on_disk(const struct topo_queue *q)
{
    return (q->durable || q->replicated_transient) && !q->exclusive;
}

/* A queue that holds messages for an exchange is in no virtual host, so that no client can name it. */
static inline bool topo_queue_is_hidden(const struct topo_queue *q)
{
    return q->vhost.len == 0;
}
/* The last messages of an x-recent-history exchange: hidden, with the exchange's arguments, and there as long as that is. */
bool topo_queue_is_history(const struct topo_queue *q);
bool topo_queue_is_delays(const struct topo_queue *q); /* the same of an x-delayed-message exchange: what waits */

enum topo_binding_kind { TOPO_TO_QUEUE, TOPO_TO_EXCHANGE };

struct topo_binding {
    uint64_t source_id; /* exchange */
    enum topo_binding_kind kind;
    uint64_t destination_id;
    struct slice routing_key;
    struct slice args; /* AMQP table bytes */
};

struct topo_topic {
    uint64_t id;        /* never reused */
    uint8_t uuid[16];   /* Kafka's topic id */
    struct slice name;
    uint32_t partitions;
    int16_t replication_factor; /* as asked */
    struct slice configs;       /* pairs: lslice name, lslice value; sorted by name */
    struct slice inherited;     /* pairs: its defaults on this node (topic_defaults.h); not stored */
    struct slice homes;         /* be16 each: the partition of every topic partition; empty: hashed (placement.h) */
    struct slice moves;         /* be16 first home | be32 epoch, for the first topic partitions (topic_move.h) */
    uint32_t hash_modulus;      /* the number of partitions when the cluster formed; not stored */
    bool in_primary;            /* it backs a Redis stream in primary mode, so it is in partition 0 */
    bool spared;                /* those may keep its records longer than the options do, never less long */
};
struct slice topo_pairs_get(struct slice pairs, struct slice key); /* SLICE_NONE: not among them */
static inline bool topo_topic_is_plain(const struct topo_topic *t)
{
    return (t->configs.len | t->inherited.len) == 0;
}
/* The value of a topic config, SLICE_NONE when the topic neither sets nor inherits it. */
struct slice topo_topic_config(const struct topo_topic *t, const char *name);
/* The same for a number; `unset` when the topic has none. */
int64_t topo_topic_number(const struct topo_topic *t, const char *name, int64_t unset);
static inline int64_t topo_topic_flush_messages(const struct topo_topic *t)
{
    if (topo_topic_is_plain(t))
        return INT64_MAX;
    return slice_eq(topo_topic_config(t, "ack.level"), SLICE_LIT("synced")) ? 1 : topo_topic_number(t, "flush.messages", INT64_MAX);
}
static inline bool topo_topic_acks_synced(const struct topo_topic *t)
{
    return topo_topic_flush_messages(t) == 1;
}
/* Whether the topic asks for less than the default of acks=all. */
static inline bool topo_topic_acks_quorum(const struct topo_topic *t)
{
    return !topo_topic_is_plain(t) && slice_eq(topo_topic_config(t, "ack.level"), SLICE_LIT("quorum"));
}
static inline int64_t topo_topic_flush_ms(const struct topo_topic *t)
{
    return topo_topic_is_plain(t) ? INT64_MAX : topo_topic_number(t, "flush.ms", INT64_MAX);
}
bool topo_topic_is_compacted(const struct topo_topic *t);

/* A node's listeners as it tells others of them; where `host` is empty, who shows it to a client uses the rule of addresses (topo_node_address). */
enum topo_listener { TOPO_RESP, TOPO_KAFKA, TOPO_AMQP, TOPO_HTTP, TOPO_BUS, TOPO_RESP_TLS, TOPO_KAFKA_TLS, TOPO_AMQP_TLS, TOPO_HTTP_TLS };
#define TOPO_LISTENERS 9
#define TOPO_PLAIN_LISTENERS 5 /* the first; the others are known from level 3 on, by a command of their own */
struct topo_endpoint {
    struct slice host; /* as advertised; empty: none */
    uint16_t port;     /* 0: that listener is off */
};

enum topo_node_state {
    TOPO_NODE_JOINING,  /* registered, not yet heard of by the controller */
    TOPO_NODE_ACTIVE,   /* unfenced: may lead and be in sync */
    TOPO_NODE_FENCED,   /* silent, or restarted and not yet back ("failed" for people) */
    TOPO_NODE_DRAINING, /* active, and an administrator wants it emptied: enum topo_drain */
};

/* What an administrator wants taken off a node, for maintenance or for good; kept through its restarts until he says otherwise. */
enum topo_drain {
    TOPO_DRAIN_NONE,
    TOPO_DRAIN_LEADERS,  /* it leads only what nobody else can; its replicas stay and keep up */
    TOPO_DRAIN_REPLICAS, /* and its replicas are placed elsewhere */
};

struct topo_node {
    uint32_t id; /* small, never reused: Kafka's broker id */
    uint8_t uuid[16];
    struct slice name, rack;
    uint64_t epoch; /* raised at each registration (start) */
    uint32_t level; /* the highest feature level it can work at (rule 10) */
    enum topo_node_state state;
    bool unclean;   /* its last start was not behind a clean stop and on another boot: its tails cannot be trusted (D7) */
    /* Fenced by the fast path for dead processes: if a firewall lied, its lease may run for cluster.lease more, and a successor answers at level quorum only after that (rule 20). */
    bool lease_may_run;
    uint32_t silent_ms; /* with lease_may_run: its last lease began at least this long before the fence. Snapshots omit it */
    enum topo_drain drain;
    bool slow;      /* rule 25: leaves in-sync sets and joins none, leads only what nobody else can */
    bool clock_off; /* rule 26: leads only what nobody else can */
    bool building;  /* its memory lacks much of its logs: it is given leaderships when it has caught up */
    bool full;      /* less disk space than log.disk_reserve: others lead while they have room */
    struct topo_endpoint endpoints[TOPO_LISTENERS];
};
/* Where clients (or peers: TOPO_BUS) reach a node: the listener's advertised host, else the host the node registered for its bus (advertised, or its host in cluster.seeds), with that listener's port. Never empty, never
 * a wildcard; false when the listener is off or no host is known. `host` into text of `size`. */
bool topo_node_address(const struct topo_node *n, enum topo_listener listener, char *host, size_t size, uint16_t *ret_port);
/* The host of its bus address, if that is a name. Otherwise, or if `n` is NULL, `host` is unchanged. */
void topo_node_prefer_name(const struct topo_node *n, char *host, size_t size);

/* ---- partitions ---------------------------------------------------------------------------------------------------------------- */
/* Replicas of a partition and those being added, together. A factor of up to one less leaves room to move a replica. */
#define TOPO_REPLICAS_MAX 8
struct topo_replica_set {
    uint8_t count;
    uint32_t nodes[TOPO_REPLICAS_MAX];
};
bool topo_set_has(const struct topo_replica_set *s, uint32_t node);
bool topo_set_add(struct topo_replica_set *s, uint32_t node);    /* false: full; adding twice is adding once */
void topo_set_remove(struct topo_replica_set *s, uint32_t node); /* keeps the order of the others */
bool topo_set_equal(const struct topo_replica_set *a, const struct topo_replica_set *b); /* in any order */

/* One record a partition; every change raises `version` and is a compare-and-set on it (Kafka's partition epoch), a change of leader raises `epoch` too (R27). Small, because a node keeps all of them: the sets are bits
 * over one list of members; read them by the functions below. */
struct topo_partition {
    uint32_t index;
    uint32_t leader; /* node id; 0: none (offline) */
    int32_t epoch;   /* leader epoch, stamped into batches */
    uint32_t version;
    uint8_t replica_count, adding_count; /* of members: first the replicas in order of preference, then those being added */
    uint8_t insync, eligible, last_known; /* bit i: members[i] */
    bool chosen : 1; /* members[0] is first by an administrator's word: balance leaves it there */
    bool needs_tail : 1; /* the leader was elected without a handover, and may lack committed records (lag_allowance.h) */
    uint8_t lag_allowance : 3; /* how many members of the three sets may lack a committed record */
    uint8_t use;    /* enum topo_partition_use (placement.h) */
    uint8_t factor; /* its own replication factor; 0: the cluster's */
    uint32_t members[TOPO_REPLICAS_MAX];
};
struct topo_replica_set topo_replicas(const struct topo_partition *p);   /* in order of preference */
struct topo_replica_set topo_insync(const struct topo_partition *p);     /* committed */
struct topo_replica_set topo_eligible(const struct topo_partition *p);   /* left the in-sync set below min_insync and cleanly: may be elected (R28) */
struct topo_replica_set topo_last_known(const struct topo_partition *p); /* left since a leader last vouched for all that was committed: when an unclean restart empties the other sets, all of them are compared (rule 19) */
struct topo_replica_set topo_adding(const struct topo_partition *p);     /* being filled; not counted by rule 12b; becomes a replica when its leader reports it in sync */
bool topo_is_replica(const struct topo_partition *p, uint32_t node);     /* or one that is being added: it fetches */
bool topo_is_insync(const struct topo_partition *p, uint32_t node);
/* Its leader was elected without a set that allowed it, and is in last_known still: before it opens, it pulls from the others of last_known every log in which they are ahead (rule 19); its first INSYNC request, be the set
 * the same, ends this. Any in-sync request of a leader clears last_known, but for those whom that request takes out of the set, and see topo_keeps_last_known. */
bool topo_is_recovering(const struct topo_partition *p);

/* ---- the view ---------------------------------------------------------------------------------------------------------------- */

struct topology {
    uint64_t index; /* of the last applied command: the view's version */
    uint8_t cluster_id[16];
    uint32_t level;            /* feature level, rule 10 */
    uint32_t defaults_level;   /* the level at formation (0: below TOPO_FORMED_LEVEL_SINCE), until upgrade.h has stored its defaults */
    uint32_t total_partitions; /* all partitions; never decreases */
    uint32_t formed_partitions; /* their number at formation: the modulus of every placement by hash */
    struct topo_slots *slots;   /* slot_map.h; NULL: cluster.total_partitions was never raised */
    uint64_t next_id;
    int64_t next_producer_id;
    uint32_t next_node_id;
    bool had_streams; /* false: there is no stream queue; not stored */
    bool had_confined; /* false: no user is confined, or has a Redis ACL or a restricted permission; not stored */
    uint8_t link_role;        /* these two are copies from cluster_link.h; not stored */
    uint32_t link_generation;
    /* persistent maps; use the finders below */
    /* total_partitions records by index, replaced in chunks of eight; NULL before the first placement. Lock-free: topo_partition_at is two loads. */
    struct topo_partition_table *partitions;
    uint32_t replication_factor, min_insync; /* as the cluster keeps them; 0: the defaults, 3 and rule 12's */
    struct pmap nodes, vhosts, users, permissions, exchanges, exchanges_by_id, queues, queues_by_id, bindings, bindings_by_destination, topics,
        topics_by_id, configs;
    struct pmap topics_by_number;  /* by topo_topic.id; topics_by_id has the UUIDs */
    struct pmap bindings_by_terms; /* of headers exchanges: headers_exchange_index.c */
    struct pmap deleted_endpoints; /* orphaned_bindings.h; not stored */
    uint32_t traced_vhosts;        /* how many; not stored */
    struct pmap rules, rules_by_user; /* rule.h */
    struct pmap parameters;           /* parameter.h */
    uint64_t rights_index; /* is another whenever users, permissions, rules, sinks or captures are; not stored */
    uint64_t topic_move_index; /* changes whenever a topic partition may have moved; not stored */
    uint64_t topic_changes; /* grows whenever a topic is made, changed or deleted; not stored, so a snapshot sets it back */
    uint64_t topic_deletions; /* the same for deletions alone */
    uint64_t rule_removals;   /* the same for access rules */
};

struct topology_store;
struct bus;

/* Never NULL after topology_open. On a worker: valid until the turn's end. On another thread: between topology_pin and topology_unpin. */
const struct topology *topology_view(struct topology_store *t);
/* For threads that are not workers (HTTP, tests): holds reclamation off meanwhile; keep it short. */
const struct topology *topology_pin(struct topology_store *t);
void topology_unpin(struct topology_store *t);

const struct topo_vhost *topo_vhost_find(const struct topology *v, struct slice name);
bool topo_is_traced(const struct topology *v, struct slice vhost);
const struct topo_user *topo_user_find(const struct topology *v, struct slice name);
/* Why nobody can log in by this name, whatever the proof; NULL: one can. */
const char *topo_user_barred(const struct topology *v, struct slice name, bool from_loopback);
/* Whether this is the user's password: NULL, or why the login is refused. guest is for the server's own machine, as in RabbitMQ (loopback_users). */
const char *topo_login(const struct topology *v, struct slice name, struct slice password, bool from_loopback);
const struct topo_permission *topo_permission_find(const struct topology *v, struct slice user, struct slice vhost);
const struct topo_exchange *topo_exchange_find(const struct topology *v, struct slice vhost, struct slice name);
const struct topo_exchange *topo_exchange_by_id(const struct topology *v, uint64_t id);
const struct topo_queue *topo_queue_find(const struct topology *v, struct slice vhost, struct slice name);
const struct topo_queue *topo_queue_by_id(const struct topology *v, uint64_t id);
void topo_queues_by_ids(const struct topology *v, const uint64_t *ids, size_t count, const void **ret); /* PMAP_AT_ONCE at most; quicker than one by one */
const struct topo_queue *topo_history_of(const struct topology *v, const struct topo_exchange *x); /* NULL: it has none */
const struct topo_queue *topo_delays_of(const struct topology *v, const struct topo_exchange *x);  /* the same */
const struct topo_exchange *topo_delaying_exchange(const struct topology *v, const struct topo_queue *q); /* the reverse */
const struct topo_topic *topo_topic_find(const struct topology *v, struct slice name);
const struct topo_topic *topo_topic_by_uuid(const struct topology *v, const uint8_t uuid[16]);
const struct topo_topic *topo_topic_by_number(const struct topology *v, uint64_t id);
const struct topo_node *topo_node_find(const struct topology *v, uint32_t id);
const struct topo_node *topo_node_by_uuid(const struct topology *v, const uint8_t uuid[16]); /* looks at all */
/* NULL: not placed yet. */
const struct topo_partition *topo_partition_at(const struct topology *v, uint32_t index);
/* Whether cluster.total_partitions counts this partition: it has or will get slots. */
bool topo_partition_is_general(const struct topology *v, uint32_t index);
uint32_t topo_slot_owner(const struct topology *v, uint32_t slot); /* while keys are sharded */
/* min_insync that counts for this partition: rule 12b. */
uint32_t topo_partition_min_insync(const struct topology *v, const struct topo_partition *p);
struct slice topo_config(const struct topology *v, const char *name); /* cluster-wide setting, SLICE_NONE when unset */
static inline bool topo_config_is(const struct topology *v, const char *name, const char *value)
{
    return slice_eq(topo_config(v, name), slice_str(value));
}
/* Whether an ack level option selects synced. An unset option is auto. */
static inline bool topo_option_acks_synced(const struct topology *v, const char *name, bool if_auto)
{
    if (topo_config(v, name).len == 0 || topo_config_is(v, name, "auto"))
        return if_auto && !topo_config_is(v, "log.fsync", "never");
    return topo_config_is(v, name, "synced");
}
/* For any database. */
static inline bool topo_kv_acks_synced(const struct topology *v)
{
    struct slice databases = topo_config(v, "kv.databases"), synced = SLICE_LIT(" ack=synced");

    return topo_option_acks_synced(v, "kv.ack", !topo_config_is(v, "kv.persistence", "none")) ||
           (databases.len != 0 && memmem(databases.data, databases.len, synced.data, synced.len) != NULL);
}
static inline bool topo_logs_ack_synced(const struct topology *v)
{
    return topo_option_acks_synced(v, "log.ack_level", true);
}
/* Those whose names begin with `prefix`, in order, without it. */
void topo_each_config(const struct topology *v, struct slice prefix, bool (*fn)(struct slice name, struct slice value, void *arg), void *arg);

/* Listings in order of name; stop when fn returns false. An empty vhost slice (data NULL) means all. */
void topo_each_vhost(const struct topology *v, bool (*fn)(const struct topo_vhost *, void *arg), void *arg);
void topo_each_user(const struct topology *v, bool (*fn)(const struct topo_user *, void *arg), void *arg);
void topo_each_permission(const struct topology *v, bool (*fn)(const struct topo_permission *, void *arg), void *arg);
void topo_each_exchange(const struct topology *v, struct slice vhost, bool (*fn)(const struct topo_exchange *, void *arg), void *arg);
void topo_each_queue(const struct topology *v, struct slice vhost, bool (*fn)(const struct topo_queue *, void *arg), void *arg);
const struct topo_queue *topo_queue_from(const struct topology *v, uint64_t id); /* the lowest id from this one on; NULL: none */
void topo_each_queue_and_hidden(const struct topology *v, bool (*fn)(const struct topo_queue *, void *arg), void *arg);
/* The next topic by name; none after an empty name: the first. NULL: that was the last. */
const struct topo_topic *topo_topic_after(const struct topology *v, struct slice name);
void topo_each_topic(const struct topology *v, bool (*fn)(const struct topo_topic *, void *arg), void *arg);
void topo_each_node(const struct topology *v, bool (*fn)(const struct topo_node *, void *arg), void *arg);

/* Routing: calls fn for each binding of the exchange that matches. Direct: equal keys. Topic: `*` one word, `#` any number, walked as a trie over the ordered
 * map, so the work depends on matches and wildcards, not on the number of bindings. All: fanout. Headers: those that may match (the caller compares the arguments). The same
 * destination may come more than once. */
void topo_match_direct(const struct topology *v, uint64_t exchange_id, struct slice routing_key, bool (*fn)(const struct topo_binding *, void *arg), void *arg);
void topo_match_topic(const struct topology *v, uint64_t exchange_id, struct slice routing_key, bool (*fn)(const struct topo_binding *, void *arg), void *arg);
void topo_match_all(const struct topology *v, uint64_t exchange_id, bool (*fn)(const struct topo_binding *, void *arg), void *arg);
void topo_match_headers(const struct topology *v, const struct topo_exchange *x, struct slice headers, bool (*fn)(const struct topo_binding *, void *arg), void *arg);
/* Bindings whose destination is this queue or exchange. */
void topo_bindings_to(const struct topology *v, enum topo_binding_kind kind, uint64_t destination_id, bool (*fn)(const struct topo_binding *, void *arg), void *arg);

/* ---- changes: told to the server as they are applied, on the control worker, before the proposal is answered and after the new view is published ------------ */
enum topology_change_kind { TOPO_QUEUE_DELETED, TOPO_TOPIC_CREATED, TOPO_TOPIC_DELETED, TOPO_TOPIC_CHANGED, TOPO_VHOST_DELETED, TOPO_USER_CHANGED, TOPO_CONFIG_CHANGED, TOPO_NODE_CHANGED, TOPO_PARTITION_CHANGED, TOPO_PARTITION_DAMAGED, TOPO_POLICY_CHANGED };
struct topology_change {
    enum topology_change_kind kind;
    uint64_t id;            /* queue, topic or node; PARTITION_DAMAGED: whose copy */
    struct slice name;      /* topic, vhost, user (empty: any of them) or config; borrowed for the call */
    uint32_t partition;     /* of a queue, or which changed */
    uint32_t partitions;    /* of a topic */
    struct topo_queue *queue; /* QUEUE_DELETED: as it was declared; borrowed for the call */
    struct topo_topic *topic; /* TOPIC_DELETED: the same */
    bool replayed;            /* applied during startup, before this node had registered */
};

/* ---- proposing --------------------------------------------------------------------------------------------------------------- */
/* Embedded in its owner, which keeps it until `done` ran.
 *
 * A proposal is proposed exactly once, on whatever node it is made: it carries a mark (process, sequence) into the Raft log, by which its proposer finds it when it is applied. When the connection to the leader is lost
 * with it, it is asked for again, and the leader knows by the mark whether it has it. When the leader goes, the proposer
 * waits for the first entry of a later term: what has not come by then is lost for certain and is proposed again. It is answered when this node has applied it (its own view shows it) and, rule 17, every node that is
 * not fenced has. Bound: TOPOLOGY_PROPOSE_MS, which starts again while it waits for admission behind proposals that succeed, and which lasts at least one lease after it was applied. After that ERR_NO_LEADER says that it was surely not proposed, ERR_TIMEOUT that its outcome is unknown: then declaring, binding, unbinding and configs may simply be
 * repeated, and who creates or deletes may find it done (ERR_EXISTS, ERR_NOT_FOUND). */
#define TOPOLOGY_PROPOSE_MS 5000
struct topology_proposal {
    struct mail mail; /* private */
    struct topology_proposal *next;
    struct worker *worker;   /* where `done` runs; NULL: on the control worker */
    void (*done)(struct topology_proposal *p);
    struct buf command;      /* owned: the encoded command; the proposer frees it in `done` */
    /* 0, or the only term of the group in which it may be appended, by this node as its leader: a decision of the controller is worth nothing in a later term, whose controller knows better.
     * Then ERR_NOT_LEADER: it was not done. */
    uint64_t only_term;
    /* When it gives up, by clock_mono_us; 0: TOPOLOGY_PROPOSE_MS from now. Given, no answer but ERR_TIMEOUT comes before every node has the change. */
    uint64_t until_us;
    /* the answer */
    /* 0 or what applying said (ERR_EXISTS, ERR_NOT_FOUND, ERR_MISMATCH, …). ERR_TIMEOUT, and nothing else: unknown. The rest (ERR_NO_LEADER, ERR_NOSPACE, ERR_MALFORMED, ERR_CLOSED, or what ended this node's part in the
     * group) say that it was surely not done. */
    int err;
    uint64_t index;          /* the topology index it was applied at */
    uint64_t id;             /* of what was created, or found equal */
    int64_t producer_id;     /* ALLOCATE_PRODUCER_IDS: first of the block */
    uint64_t seq, term, deadline_us; /* private */
    struct buf audit;        /* private: audit_proposal */
    uint32_t cost;           /* private: its share of the admission window */
    uint32_t steps_left;     /* private: stepwise_vhost_deletion.c */
    bool answered;           /* private: of topology_propose_wait */
    bool unsure;             /* private: it was sent, and whether it arrived is not known */
};
/* Any thread. Commands proposed in order by one thread are applied in that order while one node leads, except that those of different classes (proposal_cost.c) may overtake each other while they wait for admission; many are synced together. */
void topology_propose(struct topology_store *t, struct topology_proposal *p);
/* Frees an allocated proposal and its command: the `done` of one whose result is not needed. */
void topology_proposal_free(struct topology_proposal *p);
/* An answer's error in words for people; never that an unknown outcome is none. */
const char *topology_answer_text(int err);
/* Proposes and waits; for start-up, the admin thread and tests, not on a worker. Frees nothing. */
int topology_propose_wait(struct topology_store *t, struct topology_proposal *p);

/* ---- opening ------------------------------------------------------------------------------------------------------------------ */
enum topology_phase {
    TOPOLOGY_LOADING, /* its own log is read, the group is not reached yet */
    TOPOLOGY_FORMING, /* an empty node that waits for its seeds or for a member to take it in */
    TOPOLOGY_MEMBER,  /* registered: node id, node epoch and cluster id are known, the view is as new as this start */
    TOPOLOGY_FAILED,  /* refused or broken: the text says why and what to do; the node serves nothing */
};

struct topology_options {
    const char *data_dir;         /* keeps data_dir/raft/ and data_dir/node.id */
    struct workers *workers;      /* who reads views; NULL in tests that pin */
    struct worker *control;       /* where the Raft core lives: an extra worker. NULL: the store makes one of its own */
    const char *node_name, *rack; /* rack may be NULL */
    uint32_t total_partitions;    /* of a new cluster; an existing one keeps its own */
    bool unclean;                 /* log_store's verdict: another boot and no clean stop (D7); or topology_set_unclean */
    struct topo_endpoint endpoints[TOPO_LISTENERS]; /* as registered; borrowed during topology_open */
    /* A cluster; bus NULL: a node alone. Borrowed for the store's life. */
    struct bus *bus;
    const char *const *seeds;
    unsigned seed_count;
    unsigned expected_nodes;      /* the seeds stand for at least so many nodes; 0: each seed is one node */
    const char *address;          /* "HOST:PORT" of this node's bus for its peers: advertised; NULL: its entry in seeds */
    const char *listen;           /* the same as listened on, for a node that is no seed; NULL when that is no address for others */
    uint32_t election_timeout_ms, heartbeat_ms; /* 0: the core's defaults */
    uint32_t replace_after_ms;    /* a voter away for longer is replaced by a learner; 0: 30 s */
    /* All on the control worker (before topology_start: on the caller's thread). */
    void (*changed)(void *arg, const struct topology_change *change);
    void *changed_arg;
    void (*publishing)(void *changed_arg, const struct topology *next); /* before any thread can see `next` */
    void (*published)(void *arg); /* a new version of the view is there */
    /* After each command, before it is published, also when the log is read again at a start: the state then, and the wall clock of who proposed it, 0: not known. */
    void (*applied)(void *arg, const struct topology *state, int64_t wall_ms);
    /* This node began to lead the group and has applied all of former terms (it is the controller now), or ended to. */
    void (*leading)(void *arg, bool leading, uint64_t term);
    /* For /readyz and people; `text` is borrowed for the call. */
    void (*phase)(void *arg, enum topology_phase phase, const char *text);
    void *arg;                    /* of the three above */
};
/* First start of a node alone: makes the cluster id and the node identity (rule 22: a node alone is a group of one). Later starts replay. ERR_FOREIGN, ERR_LEVEL, ERR_CORRUPT,
 * ERR_MISMATCH with the reason in why[size]. Alone, this registers the node: a new node epoch, which also removes the exclusive queues of its former epochs and the other non-durable queues and exchanges.
 * In a cluster that, and forming or joining, happens after topology_start; `phase` tells. The view is never NULL, but empty until then. */
int topology_open(const struct topology_options *options, char *why, size_t why_size, struct topology_store **ret);
/* Goes on on the control worker, and starts the bus; the workers run or will run. */
int topology_start(struct topology_store *t);
/* Gives leadership away and waits, bounded by timeout_ms, until another node leads; at once when there is none that could. Not on a worker. Before topology_close, while workers and bus run. */
void topology_give_up_leading(struct topology_store *t, uint32_t timeout_ms);
/* Any thread: this node's process is known to be gone ("connection refused", never a timeout alone). If it is the controller, this node stands for election without waiting for the
 * election timeout; those who still hear it refuse. */
void topology_node_gone(struct topology_store *t, uint32_t node_id);
/* How long a lease can last on any clock. Changes wait that long for a node that was fenced early. On the control worker. */
void topology_set_lease_wait(struct topology_store *t, uint32_t ms);
/* That start of the node no longer trusts its view, so changes need not wait for its lease. On the control worker. */
void topology_note_stopping(struct topology_store *t, uint32_t node_id, uint64_t node_epoch);
/* On the controller's control worker: no heartbeat that a former controller answered was sent after this time (clock_mono_us). */
uint64_t topology_last_contact(const struct topology_store *t);
/* The store takes part no more and leaves the bus alone: what others asked of it is answered, what is proposed from now on is answered by topology_close. Not on a worker; before bus_close, while the workers run. */
void topology_leave(struct topology_store *t);
/* Answers what waits with ERR_CLOSED; after workers_stop (or with a control worker of its own). */
void topology_close(struct topology_store *t);
uint32_t topology_node_id(const struct topology_store *t);       /* any thread; 0: none yet */
uint64_t topology_node_epoch(const struct topology_store *t);    /* any thread */
void topology_cluster_id(const struct topology_store *t, uint8_t ret[16]); /* any thread; zeros: none yet */
/* The registered endpoints change (a listener opened on a port the system chose). Any thread; repeats the registration within the same epoch. */
void topology_set_endpoints(struct topology_store *t, const struct topo_endpoint endpoints[TOPO_LISTENERS]);
/* log_store's verdict, when it is known later than topology_open; before topology_start. */
void topology_set_unclean(struct topology_store *t, bool unclean);
/* An administrator's word: form the cluster without these seeds (rule 22), or with none named: whoever answers now must be all. Not on a worker. 0 or ERR_* with the reason. */
int topology_form_without(struct topology_store *t, const char *const *without, unsigned n, char *why, size_t why_size);
/* Another: a majority of the voters is lost for good, and this node goes on as the only one, with those that it reaches as learners. Without `accept` it only says what would be. Not on a worker.
 * ERR_EXISTS: there is a controller, or a majority that can elect one; ERR_BUSY: one was heard a moment ago; ERR_INVALID: this node is in no group. */
#define TOPOLOGY_TAKE_OVER_MAX 64
struct topology_take_over {
    unsigned voters, voters_left; /* in the group; of them reached, this node included */
    uint32_t lost[TOPOLOGY_TAKE_OVER_MAX]; /* members that are not reached */
    unsigned lost_count;
    uint64_t last_index; /* where this node's log ends: of several that are left, the one with the greatest has the most */
    /* Partitions without the lost members: they lose nothing that was acknowledged at level quorum, what their copies had not received, everything. */
    unsigned whole, behind, gone;
};
int topology_take_over(struct topology_store *t, bool accept, struct topology_take_over *ret);

/* ---- the group; the control worker unless it says any thread ------------------------------------------------------------------- */
uint32_t topology_controller(const struct topology_store *t); /* any thread: the node that leads, as far as known; 0: none known */
bool topology_is_leading(const struct topology_store *t);     /* any thread: between leading(true) and leading(false) */
uint64_t topology_term(const struct topology_store *t);       /* any thread */
/* On the leader: an index that is committed, confirmed by a round to a majority that began after this call (ReadIndex, 6.4). */
struct topology_read {
    struct topology_read *next; /* private */
    uint64_t ctx, index;        /* private */
    int err;                    /* private */
    bool answered;              /* private */
    void (*done)(struct topology_read *r, int err, uint64_t index); /* ERR_NOT_LEADER; on the control worker, never inside topology_read_index */
};
void topology_read_index(struct topology_store *t, struct topology_read *r);
void topology_read_cancel(struct topology_store *t, struct topology_read *r);

struct topology_group_member {
    uint32_t node_id;
    bool voter;
    uint64_t match, applied; /* the leader's knowledge, else 0 */
    int64_t heard_ms_ago;    /* -1: not known */
};
struct topology_group {
    uint32_t leader;
    uint64_t term, commit, applied;
    unsigned count;
    struct topology_group_member members[64]; /* the first ones */
    enum topology_phase phase;
    char text[1000]; /* of the phase */
};
/* Rule 25; any thread: for how long the running write of the topology's log has been under way, 0: none. */
uint32_t topology_disk_busy_ms(const struct topology_store *t);
/* For people; any thread. */
void topology_group_get(struct topology_store *t, struct topology_group *ret);

#endif

/* A RESP connection, what a worker keeps for its connections, and the front that holds them together. Private
 * to protocols/resp.
 *
 * States of a session, each with what ends it:
 *   running   commands are read and executed
 *   parked    a partition is busy (`park`, P2) or being opened (`retry`): input paused, nothing consumed; the command
 *             runs again
 *   blocked   BLPOP, WAIT, GOMSG, CLIENT LIST, a long KEYS: consumed, the reply comes later; input paused
 *   closing   conn_close_soon was called
 * MULTI, subscriptions and these are independent of each other, but a blocked session runs nothing.
 *
 * All on the session's worker. Other threads know a session by (worker, connection id) only. */
#ifndef GM_RESP_SESSION_H
#define GM_RESP_SESSION_H

#include "base/list.h"
#include "base/mutex.h"
#include "base/rand.h"
#include "cluster/login/login.h"
#include "io/conn.h"
#include "kv/swap.h"
#include "log/hold_replies_until_commit.h"
#include "metrics/metrics.h"
#include "partition/memory_accounting.h"
#include "protocols/resp/buffer_limits.h"
#include "protocols/resp/command.h"
#include "protocols/resp/info.h"
#include "protocols/resp/admin/maxmemory.h"
#include "protocols/resp/ignored_redirects.h"
#include "protocols/resp/reply.h"
#include "protocols/resp/request.h"
#include "protocols/resp/resp.h"

struct acl;
struct acl_log;
struct acl_rules;
struct offload;
struct nested_loop;
struct blocked;
struct busy;
struct cluster_retry;
struct feed;
struct follower;
struct keys_job;
struct latency;
struct migration;
struct functions;
struct lua_vm;
struct parameters;
struct writes;
struct pubsub;
struct pubsub_worker;
struct saves;
struct scripts;
struct sentinel_state;
struct slowlog;
struct track;
struct tracking;
struct transaction;

/* Codes of error replies that are counted by name (INFO errorstats, metrics); others count as OTHER. */
#define RESP_CODES(X)                                                                                        \
    X(ERR)                                                                                                   \
    X(WRONGTYPE) X(NOAUTH) X(WRONGPASS) X(NOPERM) X(NOPROTO) X(LOADING) X(MISCONF) X(OOM) X(BUSY)            \
        X(EXECABORT) X(NOSCRIPT) X(NOREPLICAS) X(UNBLOCKED) X(READONLY) X(CLUSTERDOWN) X(MOVED)             \
            X(CROSSSLOT) X(NOGROUP) X(BUSYGROUP) X(OTHER)
enum resp_code {
#define X(name) CODE_##name,
    RESP_CODES(X)
#undef X
        CODES
};

/* Which writes the replies to the commands of one lock acquisition depend on (hold.c). */
enum reply_scope { SCOPE_UNKNOWN, SCOPE_KEYS, SCOPE_LOG };

/* What the reads that a replica has received wait for (forward/replica_clients.c). */
struct read_barrier {
    uint64_t bytes_in; /* of the connection, when it was set up */
    uint64_t replies;  /* relayed by then */
    int64_t end;       /* of the primary's log; -1: not known yet */
};

struct session {
    struct conn *c; /* borrowed: it owns the session */
    struct resp_worker *w;
    struct request_scan scan;
    struct partition_park park;
    struct transaction *tx;    /* owned: MULTI's queue and the watched keys; NULL mostly */
    struct buf *exec_reply;    /* borrowed from it: what an EXEC in pieces has answered; NULL mostly */
    struct blocked *blocked;   /* counted elsewhere: see blocked.c */
    struct keys_job *keys;       /* owned: a KEYS under way; NULL mostly */
    struct offload *offload;         /* a long write under way on another thread (large_command_offload.c); NULL mostly */
    struct migration *migration; /* owned: a MIGRATE under way (migrate.h); NULL mostly */
    struct sync_job *sync;       /* a SYNC under way (cmd_sync.c); NULL mostly */
    struct follower *follower;   /* counted: it said SYNC and gets all changes (replica_feed.h); NULL mostly */
    struct cluster_retry *retry; /* owned: waits for a partition that is being opened; NULL mostly */
    struct writes *writes;       /* owned: what WAIT covers; NULL until something was written in a cluster */
    struct topic_keys *topic_keys; /* owned: it has used a topic as a stream (topic_key.h); NULL mostly */
    struct list subscriptions;   /* pubsub.c */
    struct track *track;         /* owned: CLIENT TRACKING; NULL: off */
    struct list monitoring;      /* linked in the worker's: MONITOR */
    struct list paused;          /* the same: CLIENT PAUSE holds it back */
    struct write_throttle *throttle; /* owned; NULL unless its input waits for replicas */
    struct pop_replies *pops;    /* owned: replies to pops that have not left; NULL: none */
    struct list holds;           /* log_hold.node: replies that wait for the log */
    uint32_t channels, patterns, shard_channels;
    char *name, *lib_name, *lib_ver, *user; /* owned, NULL when unset; user NULL: "default" */
    const struct acl_rules *acl; /* borrowed: what the user may do; NULL: everything (acl.h) */
    uint8_t host[16];            /* the client's address, for rules */
    uint64_t counted_in, counted_out; /* bytes of the connection that the worker's net_in and net_out have */
    uint64_t waited_us;        /* when its last wait ended: until then it was not idle */
    uint64_t last_word;        /* the name of the command resolved last, as it was written, if it has 3 to 8 bytes */
    const struct command *last_resolved; /* NULL: none yet */
    const struct command *last_command;  /* the one that runs, else the one that ran; NULL: none yet, or an unknown one */
    struct slice foreseen;   /* the key that session_foresee found, by its address; NULL: none */
    uint64_t foreseen_hash;
    uint32_t slot_version;   /* partitions_slot_version from before its keys were looked up */
    uint32_t foreseen_index; /* its partition */
    uint32_t role_version_at_open; /* only a later loss of the primary role disconnects it */
    uint32_t db;
    uint16_t binding; /* the index of the database that it is bound to, plus 1; 0: none */
    uint8_t proto;
    uint8_t scope;   /* enum reply_scope */
    bool restricted; /* acl_refuse is asked about each command */
    bool ctl, authenticated, in_multi, multi_failed, no_evict, no_touch;
    bool outlives_primary; /* it administers or watches the cluster: a deposed primary keeps it connected */
    bool sentinel_port;    /* it connected to a Sentinel listener (primary/sentinel.h) */
    bool replica_port;     /* it connected to a replica listener (replica_address.h) */
    bool reply_off, reply_skip;
    bool follows_redirects; /* CLIENT CAPA redirect */
    bool is_cluster_client; /* it has sent READONLY or asked for the slot map */
    bool repeats_scan;      /* its SCAN was parked */
    bool is_handed_over;    /* a replica relays it, and it sees the role of that replica */
    bool uses_real_index;   /* it is bound, and has selected its database by that index instead of 0 */
    bool pinged;            /* it has sent PING (redisson.c) */
    bool got_readonly; /* a write was answered with READONLY */
    bool waiting;         /* blocked, input paused */
    bool silent;          /* CLIENT REPLY holds back the answer of the command that waits */
    bool runs_admin_call; /* it waits for the admin threads */
    struct redirect_streak redirects;
    bool kill_me;         /* close after the reply of the running command (session_end_killed) */
    bool full;            /* input paused until output drains */
    bool disabled_itself; /* it has disabled its own user with ACL SETUSER */
    bool readonly;        /* READONLY: replicas may answer reads */
    bool maintenance, relaxed; /* CLIENT MAINT_NOTIFICATIONS; it was told SMIGRATING, and no end yet */
    uint16_t listening_port; /* what a follower said by REPLCONF */
    uint8_t rdb;          /* RDB_…: what REPLCONF asked for, as a file from SYNC */
    uint8_t debug;        /* enum debug_mode: how its next EVAL runs (debugger.h) */
    uint64_t over_soft_limit_us; /* since when its output exceeds the soft limit; 0: it does not */
    struct login login;
    struct acl_rules *token_rules; /* owned: the ACL of login.scoped; may be NULL */
    struct leader_query *query;    /* owned; NULL mostly */
    struct remote_page *remote_page; /* owned: of a parked SCAN; NULL mostly */
    struct relay *handover;        /* owned: waits for its tunnel to the primary; NULL mostly */
    uint64_t handover_failed_at;   /* conn.bytes_in: the commands that had arrived by then run here */
    struct read_barrier barrier;
    const struct database_settings *checked_databases; /* the kv.databases that `binding` follows from */
};

enum { RDB_ONLY = 1, RDB_NO_KEYS = 2, RDB_NO_FUNCTIONS = 4 }; /* without the first it wants to follow */

static inline bool session_is_subscribed(const struct session *s)
{
    return s->channels + s->patterns + s->shard_channels > 0;
}

/* One a worker; only its worker writes it, but for blocked_now. Counters are read by others (relaxed). */
struct resp_worker {
    struct resp_front *front;
    struct worker *worker;
    struct request_parser *parser;
    struct request batch[REQUEST_BATCH];
    struct pubsub_worker *pubsub; /* owned */
    struct acl *acl;              /* owned */
    struct log_hold *hold;        /* of the input call that runs now */
    struct log_hold *spare_hold;  /* owned */
    uint64_t replica_master_index; /* the view for which replica_own_master has cached ... */
    uint32_t replica_master;       /* ... this result */
    struct list leased_holds;     /* in a cluster: those that wait */
    struct io_timer lease_timer;  /* runs while there are some */
    struct session *current;      /* whose input call runs now; NULL: none */
    size_t current_len;           /* bytes that it was given */
    struct buf unheard;           /* owned: the answer to a silent session, until that goes on */
    struct nested_loop *nested_loop;            /* owned: the loop turns within a long command; NULL mostly */
    bool resume_due; /* a nested loop has ended, and the mail that resumes `paused` is on its way */
    bool bus_is_closing;
    bool hears_busy;              /* the commands in hand came while a script was busy */
    uint64_t busy_heard;          /* atomic; busy_script.c */
    struct list monitors, tracks, paused; /* sessions that are shown everything, that track, that wait for the end of a pause */
    uint32_t monitors_now;        /* atomic */
    struct io_timer pause_timer;
    struct rand rand;
    uint32_t first_db; /* what sessions have that are opened here; swapdb.c */
    struct lua_vm *lua;  /* owned: the interpreter of scripts; NULL until one runs */
    struct functions *functions; /* owned: FCALL's; the same */
    struct group_window *group_windows; /* owned array: topic_key_read.c; NULL mostly */
    uint32_t script_phase; /* atomic: enum lua_phase */
    int64_t script_time_us; /* what TIME says while it runs; 0: nobody has asked */
    /* scratch for several-partition commands */
    struct partition_guard *guards;
    uint32_t *indexes;
    uint32_t guards_cap;
    /* counters */
    uint64_t commands, connections_total, blocked_now, watching_now, connections_now, error_replies;
    uint64_t net_in, net_out; /* bytes of all connections, a second ago */
} __attribute__((aligned(64)));

struct resp_front {
    struct resp_options o;
    struct conn_ops ops, ctl_ops, sentinel_ops, replica_ops;
    uint16_t replica_port_offset; /* atomic; 0 while the replica address is disabled */
    struct ignored_redirects ignored_redirects;
    unsigned workers_count;
    struct resp_worker *workers; /* owned array */
    struct pubsub *pubsub;       /* owned */
    struct slowlog *slowlog;     /* owned */
    struct acl_log *acl_log;     /* owned */
    struct scripts *scripts;     /* owned */
    struct search_cursors *search_cursors; /* owned */
    struct busy *busy;           /* owned */
    struct saves *saves;         /* owned */
    struct sentinel_state *sentinel_announced; /* owned, worker 0's; NULL outside primary mode */
    struct latency *latency;     /* owned */
    struct tracking *tracking;   /* owned */
    struct feed *feed;           /* owned */
    uint32_t followers;          /* atomic; connections of the feed */
    uint32_t ping_follower_s;    /* atomic; repl-ping-replica-period */
    bool followers_unlink;       /* atomic; lazyfree-lazy-server-del */
    struct metrics_protocol metrics;
    const struct metrics_family *rejected, *failed;
    struct codes *codes;         /* owned: of errors that have none of RESP_CODES; info.c */
    uint64_t *reset_base; /* owned: what CONFIG RESETSTAT subtracts; info.c */
    struct hist **reset_hists; /* owned, and each: the same by command, NULL until then */
    struct replication *replication; /* borrowed; NULL without cluster mode */
    struct stream_table *streams;    /* borrowed: topic_keys_set_streams; NULL: no key is a topic */
    char run_id[41];
    uint64_t started_us;
    struct parameters *parameters;     /* owned */
    struct shared_parameters *shared_parameters; /* owned */
    struct kv_forms own_forms;         /* o.forms of tests */
    uint32_t own_heeded;               /* the same of o.heeded */
    struct buffer_limits limits;
    uint64_t query_limit_closes, output_limit_closes; /* atomic */
    uint32_t keepalive_s;              /* atomic; tcp-keepalive */
    struct db_permutation swaps;       /* the SWAPDBs that ran here; changed under the locks of all key partitions */
    uint32_t notify_replicas;          /* atomic; the classes that any node has enabled */
    uint32_t notify;                   /* atomic; notify-keyspace-events: NOTIFY_… */
    uint64_t look_ns;                  /* atomic; what took so long is looked at: 0 while somebody monitors or tracks, else slow_us */
    uint64_t hll_sparse_max;           /* atomic; hll-sparse-max-bytes */
    uint64_t slow_us;                  /* atomic; slowlog-log-slower-than, UINT64_MAX: never */
    uint64_t latency_ms;               /* atomic; latency-monitor-threshold, 0: off */
    const _Atomic uint32_t *pauses;    /* borrowed: partitions_pauses */
    uint32_t nested_loop, sleepers;           /* atomic; workers within a long command, and those in DEBUG SLEEP (nested_loop.h) */
    uint32_t busy_count;               /* atomic; busy_script.h */
    uint32_t debug_children;           /* atomic; debugger_fork.c */
    uint32_t min_replicas;             /* atomic; min-replicas-to-write */
    bool stopping;                     /* atomic; resp_front_stop */
    uint8_t databases[KV_DATABASES];   /* atomic; swapdb.h */
    uint32_t role_version;             /* atomic; grows with each change of the primary role and encodes it (primary.c) */
    uint64_t stale_address_until_us;   /* atomic; earlier connections may expect this node to be the primary */
    uint32_t monitors;                 /* atomic; connections that said MONITOR */
    uint64_t pause_until_us;           /* atomic */
    struct mutex rare;                 /* for changes of look_ns and of the pause, and for `codes` */
    struct pool_state pools[MEMORY_POOLS]; /* atomics; maxmemory_enforce */
    bool cache_is_shrinking;           /* the same: a database with its own limit evicts to make room for others */
    uint64_t room_wanted, room_wanted_until_us; /* atomic; maxmemory_make_room */
    bool has_bound_sessions;           /* atomic; some session was bound to a database other than 0 */
    uint32_t listener_databases;       /* config_listener_databases */
    struct bus *bus;                   /* borrowed; NULL on a standalone node */
    struct forward *forward;           /* borrowed; NULL on a standalone node */
    uint64_t primary_seen_us;          /* atomic; forward_note_primary */
    struct scan_tracker *scan_tracker; /* owned */
    struct maxmemory_context memory_context; /* atomics */
    struct mutex maxmemory_lock;       /* held by maxmemory_enforce */
    uint32_t alias_generation;         /* atomic; redisson.c; 0: not yet known */
    uint64_t stagger_until_us;         /* atomic; redisson.c */
    bool debug_in_scripts;             /* atomic; DEBUG SET-DISABLE-DENY-SCRIPTS */
    uint64_t memory_peak;              /* atomic */
    uint64_t memory_start;             /* used when the front was made */
    struct info_samples samples;       /* worker 0's */
    uint64_t rates[INFO_RATES];        /* atomic */
    struct io_timer memory_timer;
    unsigned memory_ticks;
};

/* After slow_us changed, or who monitors or tracks. Any worker. */
void front_set_look(struct resp_front *f);

static inline bool session_is_trusted(const struct session *s)
{
    return login_is_local(&s->login);
}
/* Input is paused until session_unblock; the command's reply is written by whoever calls it. */
void session_block(struct session *s);
void session_unblock(struct session *s);
/* Resumes input if it was paused because too many replies wait. */
void session_resume_full(struct session *s);
/* The session of a connection that may be gone. */
struct session *session_find(struct resp_worker *w, uint64_t conn_id);
struct session *session_of(const struct conn *c); /* NULL if it is no Redis session; also while it closes */
bool session_is_internal(const struct session *s); /* the console's */
/* Fills the callbacks of a conn_ops. */
void session_ops_init(struct conn_ops *ops);
/* The connection's output as a reply in its protocol version. */
static inline struct reply session_reply(struct session *s)
{
    return (struct reply){.out = conn_out(s->c), .proto = s->proto};
}
/* The same for a command that waited: within EXEC its answer is a part of EXEC's, and CLIENT REPLY may hold it back. */
static inline struct reply session_answer(struct session *s)
{
    struct buf *out = s->exec_reply != NULL ? s->exec_reply : s->silent ? &s->w->unheard : conn_out(s->c);

    return (struct reply){.out = out, .proto = s->proto};
}
/* A command of its own told it to close (kill_me): behind the answer, of EXEC when it is part of one. */
void session_end_killed(struct session *s);
/* The flags of CLIENT LIST. `peer` is from conn_peer_text. */
void session_describe_flags(const struct session *s, const char *peer, char flags[24]);
/* The line of CLIENT LIST. */
void session_describe(struct session *s, struct buf *out);
/* Notes an error reply for the statistics; `text` begins behind the dash. */
void session_count_error(struct resp_worker *w, const uint8_t *text, size_t len);

/* ---- promises (hold.c): replies that wait for the log (kv.ack: quorum, log.fsync: always)
 * ------------------------------- */
void hold_worker_init(struct resp_worker *w);
/* Whether replies may have to wait in any database, by the configuration of this moment. */
bool hold_wanted(const struct resp_front *f);
bool hold_wanted_in(const struct resp_front *f, uint32_t db); /* in this one; any thread */
bool hold_covers_reads(const struct resp_front *f); /* replies to reads, too */
/* Everything this session writes from now on stays until hold_arm's promise is kept. One is open a worker at
 * a time. */
void hold_begin(struct session *s);
/* A hold uses the ack level of its session's database. These change it, if one has begun: to that of another
 * database, or to the strongest of all. */
void hold_select_database(struct resp_worker *w, uint32_t index);
void hold_include_all_databases(struct resp_worker *w);
int64_t hold_level(const struct resp_worker *w); /* enum config_kv_ack; one has begun */
/* After a partition was left: the reply depends on this log's end. */
void hold_note(struct resp_worker *w, struct log *log, int64_t end, bool wrote);
void hold_add(struct resp_worker *w, struct log *log, int64_t end); /* also if it appears to be committed */
/* Ends the input call: the hold goes on its own. */
void hold_arm(struct resp_worker *w);

#endif

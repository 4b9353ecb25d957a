/* The inside of the Kafka front end: sessions, requests, replies and what the handlers share.
 *
 * A request is answered in one of three ways (enum kafka_outcome):
 *
 *   at once   kafka_reply_begin .. kafka_reply_end. With something to commit first, a log_hold that is armed
 *             before the reply holds it back; what follows on the connection stays behind it, so replies
 *             leave in the order of requests.
 *   later     struct kafka_async keeps a copy of the request and pauses input, as Kafka mutes a channel;
 *             kafka_async_end resumes it.
 *   again     Something has to be opened, made or unlocked first: input is paused, nothing is consumed, and
 *             the same bytes come again. session->retried says so.
 *
 * All of it on the connection's worker. */
#ifndef GM_KAFKA_SESSION_H
#define GM_KAFKA_SESSION_H

#include <stdatomic.h>

#include "base/list.h"
#include "base/memory_budget.h"
#include "base/mutex.h"
#include "cluster/topology/acl/access.h"
#include "io/conn.h"
#include "log/hold_replies_until_commit.h"
#include "log/replication_window.h"
#include "metrics/metrics.h"
#include "protocols/kafka/api.h"
#include "protocols/kafka/front.h"
#include "protocols/kafka/partition_iter.h"
#include "stream/group_store.h"
#include "stream/stream.h"

#define KAFKA_SESSION_MAGIC 0x4b53534eu
#define KAFKA_FRONT_MAGIC 0x4b46524eu

struct kafka_access;
struct kafka_asked;
struct kafka_async;
struct fetch;
struct fetch_session;
struct kafka_listener;
struct kafka_offsets_topic;
struct kafka_quota;
struct kafka_convert;
struct kafka_turns;
struct share_session;

#define KAFKA_NOT_ASKED INT32_MIN /* instead of the authorized operations of KIP-430 */

struct kafka_request {
    const struct kafka_api *api;
    int16_t version;
    int32_t correlation;
    struct slice client_id; /* data NULL: none */
    struct slice body;
    uint8_t *body_data; /* the same, to be written to: produced batches get their offsets in place */
    bool flexible;
    int32_t throttle_ms; /* for its answer (quotas.h) */
};

enum kafka_sasl { /* what follows a SaslHandshake */
    KAFKA_SASL_NONE,
    KAFKA_SASL_FRAMED, /* SaslAuthenticate */
    KAFKA_SASL_BARE,   /* version 0: tokens with their size and no header */
};

struct kafka_session {
    uint32_t magic;
    struct kafka_front *front;           /* borrowed */
    const struct kafka_listener *listener; /* borrowed: the named one that it came in by; NULL */
    struct conn *conn;                   /* borrowed: ends after the session */
    struct kafka_async *async;           /* what this connection waits for; NULL: nothing */
    struct fetch_session *fetch_session; /* KIP-227, owned; NULL: none */
    struct share_session *share;         /* KIP-932, owned; NULL: none */
    struct kafka_access *access;         /* owned: decisions that are remembered (access.c); NULL: none */
    struct kafka_quota *quota;           /* owned (quotas.h); NULL: there were none at its last request */
    struct kafka_convert *remade;         /* owned: what the produce request that runs again appends instead (batch_convert.h); NULL: nothing */
    struct kafka_asked *asked;           /* owned: what leaders told the request that runs again (internode_rpc_transport.h); NULL: nothing */
    struct list node;                    /* of its worker's sessions */
    struct replication_window replication;
    struct list holds;                   /* log_hold.node: answers that wait for the log */
    struct io_timer hold_timer;          /* runs while one of them has a deadline */
    struct io_timer delay_timer;         /* runs while kafka_delay_answer ... */
    uint64_t delay_hold;                 /* ... has this hold on the connection */
    struct partition_park park;
    struct login login;
    char *client_id; /* owned: the start of the first one that it sent, for listings; may be NULL */
    enum kafka_sasl sasl;
    enum sasl_mechanism mechanism;
    uint64_t login_ends_us; /* 0: never */
    bool guarded;           /* kafka_login_guard has to see each request */
    bool behind; /* a request waits until the answers before it have left */
    bool turning;              /* the request being handled has its next turn soon ... */
    struct kafka_turns *turns; /* ... and has come so far (time_slicing.h), owned; NULL: it has none */
    bool output_paused;
    bool retried;  /* the request being handled was handled before and answered KAFKA_RETRY, not merely parked or behind */
    int retry_err; /* what the step in between came to */
    uint64_t served_us, served_bytes; /* the last tick at which it waited or had been sent more; its bytes_out then */
    uint64_t election_us; /* since when the request being handled waits for an election; 0: it does not */
    struct kafka_misrouted { /* repeated requests for a partition that another node leads (misrouted.c) */
        uint32_t partition;
        int32_t epoch;
        uint64_t first_us, last_us;
    } misrouted;
};

struct kafka_group_part { /* of one partition; under its lock unless atomic */
    struct groups groups;
    struct list ready; /* struct kafka_group_wait with an answer */
    bool all_loaded;
    uint32_t share_erasures; /* how often state of share groups was erased here (share.h) */
    _Atomic bool used;      /* there may be groups in memory ... */
    _Atomic int32_t epoch;  /* ... as led at this epoch; of any other they are not to be believed */
    _Atomic bool dropping;  /* a job is under way that drops them */
    _Atomic uint64_t deadline_ms; /* when the tick has to look here; UINT64_MAX: never */
};

struct kafka_txn_part { /* of one partition: txn_complete.c */
    _Atomic int64_t due_ms; /* when the tick has to look here; changed under the partition's lock */
    int32_t epoch;          /* of the leadership at which it last did, or -1; on worker 0, as ... */
    uint64_t resume_us;     /* ... the time from which it takes up endings again */
};

/* What belongs to one worker: arrays that are used within one call and kept for the next, and its sessions. */
struct kafka_scratch {
    struct buf text, pieces, chosen, parts;
    struct access_cache rights;
    struct list sessions; /* struct kafka_session */
    struct list rpcs;  /* struct kafka_rpcs that are under way */
    bool rpcs_ended;   /* kafka_front_end_rpcs */
};

struct kafka_away { /* another node: away.c */
    uint32_t node;
    bool up;            /* when the topology was looked at last */
    uint64_t lost_us;   /* since when the bus does not reach it, or has no answer; 0: it does */
    uint64_t fenced_us; /* since when it is no broker any more; 0: it is one, or that is long ago */
};

struct kafka_front {
    uint32_t magic;
    struct kafka_front_options options;
    struct conn_ops ops;
    _Atomic uint32_t partition_count; /* at formation: those that coordinate groups and transactions */
    uint32_t parts_initialized;
    struct kafka_group_part *parts;
    struct kafka_txn_part *txn_parts;
    struct kafka_scratch *scratch; /* one a worker */
    struct mutex ids_mu;
    uint32_t ids_generation GUARDED_BY(ids_mu); /* of the cluster link */
    int64_t ids_next GUARDED_BY(ids_mu), ids_end
        GUARDED_BY(ids_mu); /* of this node's block of producer ids */
    struct mutex away_mu;
    struct kafka_away *away GUARDED_BY(away_mu); /* owned */
    unsigned away_count GUARDED_BY(away_mu);
    unsigned away_heard GUARDED_BY(away_mu); /* how often one that was lost was reached again */
    _Atomic int32_t next_fetch_session;
    uint64_t share_reign; /* tells this process from others (stream/share_state.h) */
    _Atomic bool stopping;
    struct io_timer group_timer, upkeep_timer;
    struct bg_job upkeep_job;
    struct kafka_offsets_topic *offsets_topic; /* owned */
    struct kafka_accounts *accounts;  /* owned: what clients have used of their quotas */
    _Atomic bool quotas_on;           /* the topology has one */
    struct access_rights *super_rights; /* owned; for kafka.super_users */
    struct kafka_listener *listeners; /* owned: the named ones (listeners.h) */
    struct buf listener_items;        /* the same as the topology is to have them */
    uint64_t listeners_again_us;      /* on worker 0: when they may be proposed again */
    uint64_t topic_deletions;         /* in the job: the view's, when groups were last looked through */
    bool upkeep_running;   /* on worker 0 */
    unsigned upkeep_count; /* in the job */
    struct metrics_protocol metrics;
};

static inline struct kafka_scratch *kafka_scratch_of(const struct kafka_session *s)
{
    return &s->front->scratch[worker_index(s->conn->worker)];
}
struct conn_ops kafka_session_ops(void); /* all but the sizes, which are the front's */
void kafka_upkeep_tick(struct worker *w, struct io_timer *t); /* front->upkeep_timer's, every 5 s: upkeep.c */

#define KAFKA_CONFIG(s, field) CONFIG_GET((s)->front->options.config, field)

/* ---- who the client is: sasl.c ------------------------------------------------------------------------ */
/* Empty: nobody has logged in. */
static inline struct slice kafka_user(const struct kafka_session *s)
{
    return s->login.user;
}
int kafka_login_begin(struct kafka_session *s); /* as login_begin */
/* 0: a request of this API may be handled. Else the connection ends. */
int kafka_login_guard(struct kafka_session *s, int key);
int kafka_login_bare(struct kafka_session *s, struct slice token); /* as a handler */

/* ---- replies ------------------------------------------------------------------------------------------ */
struct kafka_reply {
    struct kout out;
    size_t at; /* of the size field in the buffer */
};
/* Begins a reply in `b`: size, correlation id and, in flexible versions but of ApiVersions, the header's
 * tags. */
void kafka_frame_begin(struct kafka_reply *r, const struct kafka_request *rq, struct buf *b);
void kafka_frame_end(struct kafka_reply *r);
/* The same into the connection's output; between the two no other output function is called. */
struct kout *kafka_reply_begin(struct kafka_session *s, const struct kafka_request *rq,
                               struct kafka_reply *r);
/* A short request may name something large again and again. Above this, or without memory, it is not answered:
 * its handler drops the reply and returns kafka_refuse_answer(), which closes the connection. */
#define KAFKA_ANSWER_MAX (128u << 20)
static inline bool kafka_response_is_too_long(size_t bytes)
{
    return bytes > KAFKA_ANSWER_MAX || (bytes > BUDGET_METER_STEP && budget_request_is_exhausted());
}
static inline bool kafka_reply_is_too_long(const struct kafka_reply *r)
{
    return kafka_response_is_too_long(r->out.b->len - r->at);
}
int kafka_refuse_answer(struct kafka_session *s);
/* Before a request is served that may cost `weight` bytes, beside those that are `held` of earlier ones.
 * 0, or ERR_TOO_LARGE or ERR_NOMEM, which close the connection. */
int kafka_admit_weight(uint64_t weight, uint64_t held);
/* Also counts the errors it told. */
void kafka_reply_end(struct kafka_session *s, struct kafka_reply *r);
void kafka_count_error(const struct kafka_front *f, int16_t code, uint32_t n);
/* Drops a reply that was begun and not ended. */
void kafka_reply_drop(struct kafka_reply *r);

/* ---- answers that wait for the log -------------------------------------------------------------------- */
/* Before the reply is begun: holds the connection's output back until this log is committed up to `end`; `mark` is that of its guard. */
void kafka_hold_for(struct kafka_session *s, struct log *l, int64_t end, uint64_t mark);
/* For several logs, to be armed (log/hold_replies_until_commit.h). */
struct log_hold *kafka_hold_new(struct kafka_session *s);
/* An armed one ends with ERR_TIMEOUT after so long. */
void kafka_hold_at_most(struct kafka_session *s, struct log_hold *h, uint32_t ms);
/* Whether answers before this request's are still held back: KAFKA_RETRY, hand it up, and it runs again when they have left. For what tells the client where to go: Kafka answers a connection's requests
 * one after the other, so an answer is as new as its arrival, and clients count on that. librdkafka before 2.1 that is told of a leader's successor by one node, and then by another of the leader himself in an answer that waited
 * behind a produce for a second, can be left with a partition that it sends to the one and believes at the other, for good. 0: handle it. */
int kafka_wait_answers(struct kafka_session *s);

/* ---- answering later ---------------------------------------------------------------------------------- */
/* Before the reply is begun: it leaves after so long, or with an earlier one that is still delayed. */
void kafka_delay_answer(struct kafka_session *s, uint32_t ms);

struct kafka_async {
    struct kafka_session
        *session; /* NULL once the connection is gone: whoever finishes then only cleans up */
    struct worker *worker;
    struct kafka_request rq; /* in `frame` */
    struct buf frame;
    bool outlasts_login; /* its response is sent even if the login ends, which may be the request's effect */
    void (*gone)(struct kafka_async
                     *a); /* the connection went; may be NULL. It must not free what others still refer to */
};
/* Copies the request when keep_body, pauses input. */
void kafka_async_begin(struct kafka_async *a, struct kafka_session *s, const struct kafka_request *rq,
                       bool keep_body);
/* Frees the copy, resumes input when the connection is still there. */
void kafka_async_end(struct kafka_async *a);

/* For KAFKA_RETRY: pauses input; kafka_retry resumes with session->retried set and the error of the step
 * between. */
void kafka_retry_later(struct kafka_session *s, struct kafka_async *a);
void kafka_retry(struct kafka_async *a, int err);

/* Opens streams in the background, then runs the request again. places' topic names are copied. */
struct kafka_open;
struct kafka_open *kafka_open_add(struct kafka_open *o,
                                  const struct stream_place *place); /* o NULL: a new one */
void kafka_open_create_logs(struct kafka_open *o); /* for appends: new logs also get their files */
int kafka_open_start(struct kafka_session *s, struct kafka_open *o); /* KAFKA_RETRY */
void kafka_open_drop(struct kafka_open *o);

/* Enters a partition. 0; KAFKA_RETRY: parked, hand it up; ERR_*: the partition cannot be used. */
int kafka_enter(struct kafka_session *s, uint32_t partition, struct partition_guard *g);

/* ---- topics ------------------------------------------------------------------------------------------- */
const struct topology *kafka_view(const struct kafka_session *s);
bool kafka_topic_name_ok(struct slice name);
bool kafka_topic_is_reserved(struct slice name);
bool kafka_topic_is_internal(struct slice name); /* as Metadata reports it */
const struct topo_topic *kafka_topic_collision(const struct topology *v, struct slice name); /* NULL: none; topic_collision.c */
struct stream_place kafka_stream_place(const struct kafka_front *f, uint64_t topic_id, struct slice name, uint32_t index, uint64_t segment_bytes);
/* An open stream with a reference, or NULL: *ret_code is the protocol's error, or 0 with the place added to
 * *open because it has to be opened first. */
struct stream *kafka_stream_of(struct kafka_session *s, const struct topo_topic *t, int32_t index,
                               struct kafka_open **open, int16_t *ret_code);
/* The same for appending: the files of a new log are created first. */
struct stream *kafka_stream_to_append(struct kafka_session *s, const struct topo_topic *t, int32_t index,
                                      struct kafka_open **open, int16_t *ret_code);
/* The same for reading: of a follower too. */
struct stream *kafka_stream_to_read(struct kafka_session *s, const struct topo_topic *t, int32_t index,
                                    struct kafka_open **open, int16_t *ret_code);
/* As kafka_stream_of, but also on a standby. */
struct stream *kafka_stream_to_describe(struct kafka_session *s, const struct topo_topic *t, int32_t index,
                                        struct kafka_open **open, int16_t *ret_code);

/* ---- settings of topics: config_table.c --------------------------------------------------------------- */
/* The effective value of a numeric topic setting (topic_configs.def): the topic's, else the node's, else the
 * default. */
int64_t kafka_topic_number(const struct config *cfg, const struct topo_topic *t, const char *name);
bool kafka_topic_is_log_append_time(const struct topo_topic *t);

/* ---- this node as clients see it ---------------------------------------------------------------------- */
struct kafka_endpoint {
    char host[256];
    uint16_t port;
};
void kafka_endpoint_of(const struct kafka_session *s, struct kafka_endpoint *ret);
int32_t kafka_node_id(const struct kafka_session *s);

/* ---- the cluster: cluster.c ----------------------------------------------------------------------------- */
/* Where clients of this connection reach a node; false: it has no Kafka listener, or does not exist. */
bool kafka_endpoint_of_node(const struct kafka_session *s, int32_t node, struct kafka_endpoint *ret);
bool kafka_has_room(const struct kafka_session *s); /* a node of the cluster has room on its disk for new data */
struct kafka_broker {
    int32_t id;
    struct kafka_endpoint at;
    struct slice rack; /* data NULL: none */
    bool fenced;
};
/* All nodes that clients can reach; `fenced`: those that are away, too. */
void kafka_each_broker(const struct kafka_session *s, bool fenced, void (*fn)(const struct kafka_broker *b, void *arg), void *arg);
int32_t kafka_controller_id(const struct kafka_session *s);
struct kafka_leadership {
    int32_t leader; /* -1: none now */
    int32_t epoch;
    const struct topo_partition *record; /* NULL: not placed yet, or a node alone */
};
struct kafka_leadership kafka_leadership_of(const struct kafka_session *s, uint32_t partition);
struct kafka_replicas {
    struct topo_replica_set all, insync, offline;
};
struct kafka_replicas kafka_replicas_of(const struct kafka_session *s, const struct kafka_leadership *l);
void kafka_put_nodes(struct kout *o, const char *field, const struct topo_replica_set *set);
unsigned kafka_replication_factor(const struct kafka_session *s); /* as it is in force */
/* KIP-951: the tagged fields of a partition that say who leads it now, and of an answer that say where those nodes are. */
struct kafka_hints {
    int32_t nodes[8]; /* that were named; what does not fit is looked up by the client */
    unsigned count;
};
/* The field CurrentLeader (of this tag) alone, without the count of fields. */
void kafka_put_current_leader(const struct kafka_session *s, struct buf *b, uint32_t tag, uint32_t partition, struct kafka_hints *hints);
/* The tagged fields of the whole answer, their count included: NodeEndpoints, or none. */
void kafka_put_node_endpoints(const struct kafka_session *s, struct buf *b, const struct kafka_hints *hints);
/* 0, or NOT_LEADER_OR_FOLLOWER: whether this node may answer as the leader, or as a replica that is read. */
int16_t kafka_leader_code(const struct kafka_session *s, uint32_t partition);
int16_t kafka_reader_code(const struct kafka_session *s, uint32_t partition);
/* misrouted.c. Call the first when a request is refused because this node does not lead the partition. */
void kafka_note_misrouted(struct conn *c, uint32_t partition);
bool kafka_close_if_misrouted(struct kafka_session *s);
/* Rule 21: while the partition hands over, a request that would append waits: KAFKA_RETRY, hand it up. 0: it need not, or not any more. */
int kafka_wait_handover(struct kafka_session *s, uint32_t partition);
/* R9: 0, FENCED_LEADER_EPOCH, UNKNOWN_LEADER_EPOCH; -1 is not checked. */
int16_t kafka_epoch_code(const struct kafka_session *s, uint32_t partition, int32_t epoch);
/* R31, rule 23: whether acks=all has its replicas. t may be NULL. */
bool kafka_enough_in_sync(const struct kafka_session *s, const struct topo_topic *t, uint32_t partition);
/* KIP-392: the replica a client in this rack should read from, -1: the leader. */
int32_t kafka_preferred_reader(const struct kafka_session *s, uint32_t partition, struct slice rack);
/* What entering a group's partition came to, in the protocol's words. */
int16_t kafka_coordinator_code(int err);
/* kafka_enter for a group: its state is always of level quorum (rule 14), ERR_NO_REPLICAS when that cannot be had. */
int kafka_enter_coordinator(struct kafka_session *s, uint32_t partition, struct partition_guard *g);
/* As kafka_enter and kafka_enter_coordinator, but a standby's leader gets a stale guard. */
int kafka_enter_for_read(struct kafka_session *s, uint32_t partition, struct partition_guard *g);
int kafka_enter_to_describe(struct kafka_session *s, uint32_t partition, struct partition_guard *g);

/* ---- nodes that went away a moment ago: away.c ------------------------------------------------------------ */
void kafka_away_tick(struct kafka_front *f); /* on worker 0 */
void kafka_away_fini(struct kafka_front *f);
bool kafka_left_lately(const struct kafka_session *s, uint32_t node); /* it is still to be named */
/* Its leader was lost, or fell silent, a moment ago: whoever asks for it is answered when there is another. */
bool kafka_election_is_due(const struct kafka_session *s, uint32_t partition);
int kafka_wait_election(struct kafka_session *s); /* KAFKA_RETRY: the request runs again when the topology has changed */

/* ---- this node without its lease: cut_off.c ---------------------------------------------------------------- */
/* It had a lease, and that ran out: who leads what is not known here any more. */
bool kafka_is_cut_off(const struct kafka_session *s);
bool kafka_view_is_current(const struct kafka_session *s);
/* Whether the connection must close instead, because the response could deny or omit an object that exists. */
bool kafka_needs_current_view(const struct kafka_session *s, int api_key);
/* `code`, which says that a topic or partition does not exist, or a retriable one if the view may be outdated. */
int16_t kafka_missing_code(const struct kafka_session *s, int16_t code);

/* 22 characters of URL-safe base64, as Kafka writes its cluster ids. */
void kafka_cluster_id_text(const struct kafka_session *s, char ret[23]);

/* ---- groups ------------------------------------------------------------------------------------------- */
int16_t kafka_group_code(enum group_error err);
uint32_t kafka_group_partition(const struct kafka_session *s, struct slice group);
/* The group's entry, loaded; NULL when there is none. Inside kafka_enter. */
struct group *kafka_group_get(struct kafka_session *s, struct partition_guard *g, uint32_t partition,
                              struct slice id);
/* Inside its partition, which is left by kafka_group_leave. */
struct group *kafka_group_at(struct kafka_front *f, struct partition_guard *g, struct slice id, uint64_t now_ms);
/* Stores what changed, leaves, and sends the answers that became ready. 0 or the append's error, which is
 * then the answer of this request (all waits were given it, too). */
int kafka_group_leave(struct kafka_front *f, struct partition_guard *g, uint32_t partition,
                      struct group *group);
uint64_t kafka_now_ms(const struct kafka_session *s);
void kafka_client_host(const struct kafka_session *s, char *text, size_t size); /* "/127.0.0.1" */
void kafka_group_topics(struct kafka_session *s, struct group_topics *ret);     /* under the partition's lock */
/* Whether there is memory for this member to join; for a group's first few there always is: a consumer that restarts joins beside its former self. */
bool kafka_member_fits(const struct group *g, struct slice member_id, struct slice instance);
bool kafka_group_subscribes(const struct group *g, struct slice topic);
/* Offsets that have expired or whose topics are gone, and the groups that have nothing else. Not on a worker.
 * Only the `periodic` check removes groups that had no offsets. */
void kafka_groups_forget(struct kafka_front *f, int64_t now_ms, bool periodic);
/* The offset at which the walk of an OffsetCommit or TxnOffsetCommit is; false: it is refused. */
bool kafka_offset_read(struct kafka_session *s, const struct kafka_iter *w, int64_t now_ms, struct group_offset *ret);
/* Whether there is memory for what either request adds to the group; offsets that it has can always be replaced. */
bool kafka_offsets_fit(struct kafka_session *s, const struct kafka_request *rq, struct kv_ctx *kv, struct slice group);
/* The answer to either. */
void kafka_put_committed(struct kafka_session *s, const struct kafka_request *rq, int16_t group_code);
extern const struct group_ops kafka_group_ops;
/* Under the partition's lock: forgets groups that are in memory from a former leadership, and loads all that
 * are stored there. */
void kafka_groups_load_all(struct kafka_front *f, struct partition_guard *g, uint32_t partition, uint64_t now_ms);
/* Runs due deadlines of groups and drops those this node no longer coordinates; on worker 0. */
void kafka_groups_tick(struct kafka_front *f, struct worker *w);
/* All groups, with the requests that still wait in them: their connections are gone. */
void kafka_groups_fini(struct kafka_front *f);

/* Whether the hand-written parsers take a body: 0 or ERR_MALFORMED, as kafka_check says by the table. The
 * fuzz target holds one against the other. */
int kafka_produce_check(const struct kafka_request *rq);
int kafka_fetch_check(const struct kafka_request *rq);

/* ---- fetch -------------------------------------------------------------------------------------------- */
void kafka_fetch_session_free(struct fetch_session *fs);

#endif

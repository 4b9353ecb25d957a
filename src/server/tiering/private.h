#ifndef GM_SERVER_TIERING_PRIVATE_H
#define GM_SERVER_TIERING_PRIVATE_H

#include "base/map.h"
#include "base/service_thread.h"
#include "cluster/bucket/object_manifest.h"
#include "cluster/bucket/sweep.h"
#include "server/tiering/tiering.h"
#include "stream/remote.h"

enum { UPLOADERS = 4, ROUND_US = 1000000, TOPIC_NAME_BYTES = 256, FAILURE_TEXT = 768 };

enum tier_operation { TIER_UPLOAD, TIER_READ, TIER_DELETE, TIER_OPERATIONS };

struct uploader {
    struct tiering *tiering;
    struct service_thread thread;
    struct buf object;
    bool has_more;
    uint64_t resume_us; /* of uploads, after one could not be read back */
};

/* Of the tiered topics in a view. */
struct tier_digest {
    uint64_t topics; /* changes with a topic or its branch; 0: there are none */
    uint64_t starts;
};

/* The collector's, except for the first member. */
struct collection {
    _Atomic bool continues; /* a sweep on this node is unfinished */
    bool pending;           /* as its result said */
    struct tier_digest claimed;
    uint64_t next_us, swept_us; /* the earliest next pass; the last sweep, or 0 */
};

struct tiering {
    struct remote_tier tier;
    struct server *server;
    struct s3 *s3;           /* owned; NULL without s3.bucket */
    _Atomic bool has_states; /* some view has had one, or a claim */
    _Atomic bool started, stopping;
    struct service_thread retention, collector;
    struct uploader uploaders[UPLOADERS];
    struct collection collection;
    struct mutex claim_lock; /* held while this node renews the cluster's claim */
    _Atomic uint64_t errors[TIER_OPERATIONS], uploaded_bytes, downloaded_bytes;

    struct mutex lock; /* never held during a request; only the lock of the background threads follows it */
    pthread_cond_t loaded;
    struct map catalogs GUARDED_BY(lock);
    struct list cache GUARDED_BY(lock); /* the least recently used first */
    size_t cache_bytes GUARDED_BY(lock), cache_count GUARDED_BY(lock);
    unsigned loading GUARDED_BY(lock), waiting GUARDED_BY(lock);
    uint64_t
        stalled_until_us GUARDED_BY(lock); /* a reader has waited in vain, and no load has succeeded since */
    char failure[FAILURE_TEXT] GUARDED_BY(lock); /* the last one */
    uint64_t failed_us GUARDED_BY(lock);
    struct {
        uint64_t digest, due_us; /* tier_digest.topics at the last check */
        char problem[FAILURE_TEXT];
    } history GUARDED_BY(lock);                                /* on a standby */
    _Atomic uint64_t write_probe_due_us, unreachable_until_us; /* the doctor's */
};

static inline struct tiering *tiering_of(struct remote_tier *tier)
{
    return CONTAINER_OF(tier, struct tiering, tier);
}

/* ---- state.c ---- */

/* A topic partition as one view shows it. */
struct tiered {
    struct tiering *tiering;
    uint64_t topic_id;
    uint32_t index;
    char topic[TOPIC_NAME_BYTES];
    uint8_t cluster_id[16];
    struct tier_state state;
    /* Only for the leader: */
    struct stream *stream; /* borrowed */
    struct stream_retention total, local;
    bool uploads;
};

/* Any thread. False: it has no state. */
bool tiered_init(struct tiered *p, struct tiering *t, const struct stream *s);
int tiered_own_index(const struct tiered *p); /* among the owners; -1: none */
/* The state may lack uploads: it is another cluster's, or comes from the only copy of the metadata. */
bool tiered_may_be_outdated(const struct tiered *p);
/* Such a state ends before the log starts, and no trim explains that. Only for the leader. */
bool tiered_has_gap(const struct tiered *p);

static inline struct tier_place tiered_place(const struct tiered *p)
{
    return (struct tier_place){&p->state, slice_str(p->topic), p->index};
}

/* Two topics share a generation after one was restored under another name. */
static inline uint64_t tier_partition_key(uint64_t topic_id, const struct tier_state *state)
{
    return (state->generation + topic_id * UINT64_C(0x9e3779b97f4a7c15)) & INT64_MAX;
}

struct tier_digest tier_digest_of(struct tiering *t);
uint32_t tiering_grace_s(const struct tiering *t);

/* Whether this node may change states and objects now. */
bool tiering_is_active(struct tiering *t);
/* Visits one of `shares` shares of the tiered topic partitions that this node leads. */
void tiered_each(struct tiering *t, unsigned share, unsigned shares, void (*fn)(struct tiered *p, void *arg),
                 void *arg);
/* Rereads `p`, lets `change` edit p->state, and stores it if that returns 1. Repeats after a concurrent change.
 * Returns 0, the error of `change` or of the proposal, or ERR_NOT_LEADER; p->state is invalid after an error. */
int tiered_update(struct tiered *p, int (*change)(struct tiered *p, void *arg), void *arg);
/* Moves the end to an offset where no object ends, so that running uploads fail. */
void tier_state_set_end(struct tier_state *state, int64_t end);
void tier_state_trim(struct tier_state *state, int64_t start);

/* ---- reconcile.c: on the leader's uploader. Errors are described in `why` ---- */
/* All replicas were lost. The log then continues after the remote records, with the producers of their manifest. */
bool tiered_lost_its_log(const struct tiered *p);
int tiered_restart_log(struct tiered *p, struct buf *why);
/* Extends a state that has a gap with the objects in the bucket. */
int tiered_close_gap(struct tiered *p, struct buf *why);
/* A change for tiered_update: makes this cluster the writer. Needs the catalog, but sends no request. */
int tiered_take_over(struct tiered *p, void *why);
/* Drops the local records that are beyond the local retention, after a check of their objects. */
int tiered_drop_local(struct tiered *p, struct buf *why);

/* ---- own_claim.c ---- */
/* Writes a tombstone for what was trimmed or deleted, then replaces this cluster's claim. *ret is a listing that
 * has both; call claims_fini even after an error. Any node and thread but a worker. */
int tier_renew_claim(struct tiering *t, struct claims *ret, struct buf *why);
uint64_t tier_claim_token(struct tiering *t); /* of the current claim; 0: none */
/* A name with a new token. */
struct claim_name tier_new_claim_name(struct tiering *t, enum claim_kind kind);

/* ---- subcommands.c ---- */
typedef json_t *tier_subcommand(struct tiering *t, struct claims *claims, unsigned argc,
                                const struct slice *argv, struct buf *why);
/* Renews the cluster's claim first, so that `run` sees the latest tombstones and the service's time. */
json_t *tier_run_subcommand(struct server *s, tier_subcommand *run, unsigned argc, const struct slice *argv,
                            struct buf *why);

/* ---- history_check.c ---- */
void tier_check_history(struct tiering *t);                    /* on the collector, if that is due */
bool tier_history_problem(struct tiering *t, struct buf *out); /* appends the result of the last check */

/* ---- catalog_table.c ---- */
/* NULL unless it has the state's lineage. It may be older or newer than the state. */
struct catalog *catalogs_find(struct tiering *t, const struct tiered *p) REQUIRES(t->lock);
bool catalogs_is_current(const struct tiered *p);
int catalogs_load(const struct tiered *p, struct buf *why);
/* ERR_NOT_FOUND: the loaded catalog lacks any of the records from an offset on, or all of them. */
enum missing { ANY_MISSING, ALL_MISSING };
int catalogs_check(const struct tiered *p, int64_t from, enum missing missing, struct buf *why);
/* The bucket may differ from the catalog, so the leader lists it again. */
void catalogs_doubt(const struct tiered *p);
void catalogs_drop_unused(struct tiering *t, uint64_t before_us);

/* ---- cache.c ---- */
struct batch_mark {
    int64_t offset;
    size_t pos;
};
/* An object's index, or one of its blocks. Valid while the lock is held. */
struct cached {
    struct tier_block index[BLOCKS_MAX];
    struct log_span block;
    struct buf marks; /* a struct batch_mark for every few batches */
    bool consumed;    /* it may be evicted at once */
};
/* Returns the index if `block` is NULL. Returns NULL if it is not loaded yet, and starts that if there is room. */
struct cached *cache_get(struct tiering *t, const struct tiered *p, const struct tier_object *o,
                         const struct tier_block *block, bool ahead) REQUIRES(t->lock);
void cache_request_catalog(struct tiering *t, const struct tiered *p, int64_t wanted_offset)
    REQUIRES(t->lock);
void cache_drop_unused(struct tiering *t, uint64_t before_us);

/* ---- remote_read.c, retention.c: the operations of struct remote_tier ---- */
int tier_read(struct remote_tier *tier, struct stream *s, const struct remote_read *r, struct log_span *ret);
int tier_skip_older(struct remote_tier *tier, struct stream *s, int64_t timestamp_ms, int64_t *offset);
int64_t tier_expired_end(struct remote_tier *tier, struct stream *s, const struct remote_expiry *e);
int tier_store_start(struct remote_tier *tier, struct stream *s);

/* ---- the threads ---- */
uint64_t tier_retention_round(void *tiering);
uint64_t tier_upload_round(void *uploader);
uint64_t tier_collector_round(void *tiering);

/* ---- status.c ---- */
/* Counts and logs the failure if `why` has a text, and frees it. */
void tiering_report(struct tiering *t, enum tier_operation operation, struct buf *why);

#endif

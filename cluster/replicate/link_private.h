/* The link's part of replication. Everything runs on the partition's data worker, unless noted.
 *
 * The leader of a standby's partition has two sides. To its own followers it is an ordinary leader. To the
 * engines it is a follower, whose leader is SOURCE_NODE. */
#ifndef GM_CLUSTER_REPLICATE_LINK_PRIVATE_H
#define GM_CLUSTER_REPLICATE_LINK_PRIVATE_H

#include "cluster/replicate/link.h"
#include "cluster/replicate/private.h"
#include "cluster/topology/image.h"

#define SOURCE_NODE UINT32_MAX
#define STANDBY_NODE_BIT (1u << 31) /* distinguishes the standby's node ids from ours */
#define LINK_READ_MAX (4u << 20)

/* Of one log. Allocated on first use, and freed when the partition's role changes. */
struct link_log {
    struct rlog *log;

    /* source */
    int64_t marked_start, marked_end;
    int64_t hold_goal; /* the hold is renewed when the standby gets here */

    /* standby */
    struct list node;         /* in the shard's `link_polling` */
    struct link_fetch *fetch; /* in flight; NULL: none */
    uint64_t next_fetch_us;
    size_t fetch_bytes;
    uint64_t point;           /* the last one that changed this log */
    uint64_t wanted_point;    /* the last one that needed a fetch */
    uint64_t exhausted_point; /* the source had nothing more for that one */
    int64_t source_start, source_hw;
    int64_t required_end; /* a replica joins the ISR only after it has fsynced this */
    int64_t valid_from;   /* earlier states lack records that the source had compacted away */
    uint64_t purge_state; /* the source's when this log was empty; 0: unknown */
    bool heard, deleted, rewinding;
};

/* link_query.c */
struct link_log *link_log_of(struct rlog *l);
void link_log_free(struct rlog *l);
struct link_end link_end_of(const struct rlog *l); /* names the log; the position is empty */
struct rlog *link_log_at(struct repl_shard *r, const struct link_query *q,
                         const struct link_end *e); /* NULL: not covered */
bool link_query_covers(const struct link_query *q, const struct rpart *part);
uint32_t link_record_bytes(const struct log *log);

/* link_source.c */
bus_handler link_handle_log_request;

/* link_source_point.c */
void link_mark_ends(struct repl_shard *r, struct link_query *q);
void link_list_ends(struct repl_shard *r, struct link_query *q);
void link_hold_log(struct rlog *l, int64_t standby_end, bool renew);

/* link_fetch.c */
/* A request about a log to the source's leader of its partition. */
void link_call_source(struct repl_shard *r, const struct log_key *key, enum bus_type type,
                      struct slice payload, size_t expected_bytes, struct bus_call *call);
/* Like bus_shard_call, but `node` may be SOURCE_NODE. `call` is NULL for a one-way message. */
void replica_call(struct repl_shard *r, uint32_t node, const struct log_key *key, enum bus_type type,
                  struct slice payload, uint32_t timeout_ms, struct bus_call *call);
void link_fetch_start(struct rlog *l);
void link_fetch_cancel(struct link_log *k);
void link_fetch_work_done(struct rlog *l);
void link_fetch_soon(struct repl_shard *r, uint64_t now);
void link_follow_topology(struct repl_shard *r);

/* link_standby_point.c */
void link_fetch_to(struct repl_shard *r, struct link_query *q);
void link_follow_start(struct rlog *l);
int64_t link_commit_limit(const struct rlog *l); /* the high watermark stays at or below it */
/* Whether this standby node lacks records of the stored point in a log that has had another home. */
bool link_lacks_moved_log(const struct rpart *part, const struct log_key *key);
bool link_lacks_moved_logs(const struct rpart *part);
/* Whether the stored point may depend on this node's copies, although it is no replica. */
bool link_needs_old_copies(const struct rpart *part);

/* link_truncate.c */
void link_list_divergent(struct repl_shard *r, struct link_query *q);
void link_check_truncated(struct repl_shard *r, struct link_query *q);
/* Within a role transition, on its background thread. */
int link_reset_logs(struct rpart *part);
int link_open_promoted(struct rpart *part);

#endif

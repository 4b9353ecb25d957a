/* Private to src/server/sink. Unless noted otherwise, everything runs on one worker, `sinks.worker`. */
#ifndef GM_SERVER_SINK_PRIVATE_H
#define GM_SERVER_SINK_PRIVATE_H

#include "base/mem.h"
#include "cluster/rpc/leader_call.h"
#include "cluster/topology/redis_stream_topic.h"
#include "cluster/topology/stream_queue_topic_names.h"
#include "partition/slot_routing.h"
#include "partition/slot_split.h"
#include "protocols/resp/topic_to_keys_write.h"
#include "server/topic_to_keys/sink.h"

enum { SINK_PATTERN_MAX = 256 };

/* This node's Prometheus metrics. All atomic. */
struct sink_metrics {
    uint64_t applied, skipped, lost; /* since startup */
    uint64_t lag, waiting;           /* recent sums over the readers */
};

struct sinks {
    struct server *server;
    struct bus *bus; /* NULL: a standalone node */
    struct worker *worker;
    struct io_timer timer;
    bool started, stopped;
    bool refuses_batches; /* of other nodes; belongs to the first data thread */
    uint64_t view_index;  /* the view that `list` reflects */
    struct list list;     /* struct sink, by topic id */
    struct list waiting;  /* readers that wait for a window slot */
    unsigned windows;     /* in memory */
    struct list applying;
    size_t applying_bytes;
    size_t received_bytes;         /* atomic: of batches that the data thread has posted */
    uint32_t sweep_at, sweep_left; /* partitions to clear of deleted topics' state */
    struct sink_metrics metrics;
};

/* ---- sink_manager.c ---- */

/* A topology setting, keyed by topic id so that a recreated topic does not inherit the sink. */
struct sink_setting {
    uint64_t topic_id;
    struct slice topic, pattern;
};
/* These four run on any thread. Their results borrow from the view. */
void sink_setting_put(struct buf *command, const struct sink_setting *setting);
void sink_setting_delete(struct buf *command, uint64_t topic_id);
bool sink_setting_find(const struct topology *v, uint64_t topic_id, struct sink_setting *ret);
void sink_settings(const struct topology *v, struct buf *ret); /* an array, by topic id */
/* NULL: it was deleted. Any thread. */
const struct topo_topic *sink_topic(const struct topology *v, uint64_t topic_id, struct slice name);

struct sink {
    struct list node;
    struct sink_setting setting; /* borrows from the next two */
    char topic[TOPO_STREAM_NAME_MAX], pattern[SINK_PATTERN_MAX];
    struct pump **readers; /* owned, by topic partition; NULL: another node leads it */
    uint32_t count;
};

/* ---- sink_progress.c: under the partition lock, any thread; c->db is KV_DB_INTERNAL ---- */

/* A position in a topic partition. After a truncation offsets are reused, but in a later epoch. */
struct sink_mark {
    int64_t epoch, offset;
};
static inline bool sink_mark_before(struct sink_mark a, struct sink_mark b)
{
    return a.epoch != b.epoch ? a.epoch < b.epoch : a.offset < b.offset;
}

/* Why a record is skipped. The numbers are on disk. */
enum sink_fault {
    SINK_OK,
    SINK_NO_KEY,
    SINK_NO_MATCH,
    SINK_BAD_HEADER,
    SINK_UNREADABLE,
    SINK_WRONG_TYPE,
    SINK_NOT_INTEGER,
    SINK_TOO_LARGE,
    SINK_NOT_JSON,
    SINK_FAULTS,
};
const char *sink_fault_text(uint64_t fault);

/* Counters for one topic in one key partition. */
struct sink_counts {
    uint64_t applied, skipped;
    uint64_t last_ms, last_index, last_offset, last_fault; /* the last skipped record */
};
void sink_counts_put(struct buf *out, const struct sink_counts *counts);
struct sink_counts sink_counts_get(struct reader *r);

struct sink_progress {
    struct sink_mark next; /* first unapplied offset, with the previous offset's epoch */
    uint64_t lost;         /* offsets deleted by retention before being read */
};

/* The last record that was applied in one key layout. */
struct sink_mark sink_store_mark(struct kv_ctx *c, uint64_t topic_id, uint32_t index, bool primary);
void sink_store_set_mark(struct kv_ctx *c, uint64_t topic_id, uint32_t index, bool primary,
                         struct sink_mark mark);
/* In the primary partition: the mark that `shard` had when its keys moved here. */
struct sink_mark sink_store_shard_mark(struct kv_ctx *c, uint64_t topic_id, uint32_t index, uint32_t shard);
struct sink_counts sink_store_counts(struct kv_ctx *c, uint64_t topic_id);
void sink_store_set_counts(struct kv_ctx *c, uint64_t topic_id, struct slice topic,
                           const struct sink_counts *counts);
/* Stored in the partition that hosts the topic partition. `next.offset` is -1 before the first read. */
struct sink_progress sink_store_progress(struct kv_ctx *c, uint64_t topic_id, uint32_t index);
void sink_store_set_progress(struct kv_ctx *c, uint64_t topic_id, struct slice topic, uint32_t index,
                             const struct sink_progress *progress);
void sink_store_sweep(struct kv_ctx *c, const struct topology *v); /* erases deleted topics' state */

/* ---- sink_batch.c: any thread ---- */

/* A sink batch, which is also the payload of SINK_APPLY:
 *
 *   be32 partition | be64 topic id | lslice topic | be32 topic partition, then for each record
 *   varint epoch | uvarint offset | u8 fault; without one: u8 op | u8 has a field | uvarint ttl |
 *   lslices key, field, value
 *
 * The partition is SINK_TO_PRIMARY in primary mode. An empty response is sent once the whole batch is
 * committed. */
#define SINK_TO_PRIMARY 0x80000000u
struct sink_batch_head {
    uint32_t partition;
    uint64_t topic_id;
    struct slice topic;
    uint32_t index;
    bool primary; /* the layout that the records were routed by */
};
struct sink_item {
    struct sink_mark mark;
    enum sink_fault fault;
    struct key_write write;
};
bool sink_batch_head_get(struct reader *r, struct sink_batch_head *ret);
bool sink_item_get(struct reader *r, struct sink_item *ret);

struct window {
    /* input */
    struct sink_batch_head head; /* head.partition hosts the topic partition */
    struct slice pattern;
    const struct partitions *routing; /* borrowed */
    uint32_t partitions;
    struct sink_progress progress; /* advanced past the window */
    /* output */
    struct buf *batches; /* owned, by partition; empty: none */
    bool full;           /* more records remain */
};
/* Returns the offset to resume at. If the log was truncated below `next`, that is the end of its epoch. */
int64_t sink_resume_offset(struct stream *s, struct sink_mark next);
/* May read the disk. Produces no batches on error. */
int window_read(struct window *w, struct stream *s);
void window_drop(struct window *w);

/* ---- sink_apply.c ---- */
struct applying;
/* `done` runs once, later, unless cancelled. On error, part of the batch may have been applied. */
struct applying *sink_apply(struct sinks *all, struct slice share, void (*done)(void *arg, int err),
                            void *arg);
void sink_apply_cancel(struct applying *a);
void sink_apply_listen(struct sinks *all);
/* On the main thread. Afterwards no further batch is posted to the worker. */
void sink_apply_stop_listening(struct sinks *all);
void sink_apply_stop(struct sinks *all);

/* ---- sink_reader.c ---- */
struct pump *sink_reader_new(struct sinks *all, const struct sink_setting *setting, uint32_t index);
void sink_reader_stop(struct pump *p); /* frees it, now or soon */
struct sink_reader_state {
    int64_t next, end; /* -1: not known */
    uint64_t lost;
    int waits; /* the last error; 0: running */
};
struct sink_reader_state sink_reader_state(const struct pump *p);

#endif

/* What the files of sinks share. Unless it says otherwise, all runs on one worker: `sinks.worker`. */
#ifndef GM_SERVER_SINK_PRIVATE_H
#define GM_SERVER_SINK_PRIVATE_H

#include "base/features.h"
#include "base/mem.h"
#include "cluster/rpc/leader_call.h"
#include "cluster/topology/redis_stream.h"
#include "cluster/topology/stream_queue.h"
#include "protocols/resp/sink_write.h"
#include "server/sink/sink.h"

enum { SINK_PATTERN_MAX = 256 };

/* Of this node, for Prometheus. All atomic. */
struct sink_figures {
    uint64_t applied, skipped, lost; /* since its start */
    uint64_t lag, waiting;           /* of its pumps, a moment ago */
};

struct sinks {
    struct server *server;
    struct bus *bus; /* NULL: a standalone node */
    struct worker *worker;
    struct io_timer timer;
    bool started, stopped;
    uint64_t view_index; /* that `list` follows */
    struct list list;    /* struct sink, by topic id */
    struct list waiting; /* pumps that have records, for room among the windows */
    unsigned windows;    /* in memory */
    struct list applying;
    size_t applying_bytes;
    uint32_t sweep_at, sweep_left; /* partitions, for what deleted topics have left */
    struct sink_figures figures;
};

/* ---- sinks.c ---- */

/* A setting of the topology, named by the topic's id: a later topic of the same name is no sink. */
struct sink_setting {
    uint64_t topic_id;
    struct slice topic, pattern;
};
/* These four on any thread. What they give borrows from the view. */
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
    struct pump **pumps; /* owned, by topic partition; NULL: another node leads it */
    uint32_t count;
};

/* ---- sink_store.c: under the partition's lock, any thread; c->db is KV_DB_INTERNAL ---- */

/* A place in a topic partition. Where a log was cut, offsets are given again, but in a later epoch. */
struct sink_mark {
    int64_t epoch, offset;
};
static inline bool sink_mark_before(struct sink_mark a, struct sink_mark b)
{
    return a.epoch != b.epoch ? a.epoch < b.epoch : a.offset < b.offset;
}

/* Why a record is skipped. The numbers are on disk. */
enum sink_fault {
    SINK_FINE,
    SINK_NO_KEY,
    SINK_OUTSIDE,
    SINK_BAD_HEADER,
    SINK_UNREADABLE,
    SINK_WRONG_TYPE,
    SINK_NOT_INTEGER,
    SINK_TOO_LARGE,
    SINK_FAULTS,
};
const char *sink_fault_text(uint64_t fault);

/* Of one topic in one partition of keys. */
struct sink_counts {
    uint64_t applied, skipped;
    uint64_t last_ms, last_index, last_offset, last_fault; /* of the last that was skipped */
};
void sink_counts_put(struct buf *out, const struct sink_counts *counts);
struct sink_counts sink_counts_get(struct reader *r);

struct sink_progress {
    struct sink_mark next; /* all before this offset is applied; the epoch is that of the offset before */
    uint64_t lost;         /* offsets that retention took first */
};

struct sink_mark sink_store_mark(struct kv_ctx *c, uint64_t topic_id,
                                 uint32_t index); /* of the last record */
void sink_store_set_mark(struct kv_ctx *c, uint64_t topic_id, uint32_t index, struct sink_mark mark);
struct sink_counts sink_store_counts(struct kv_ctx *c, uint64_t topic_id);
void sink_store_set_counts(struct kv_ctx *c, uint64_t topic_id, struct slice topic,
                           const struct sink_counts *counts);
/* In the partition that has the topic partition. `next.offset` -1: nothing was read yet. */
struct sink_progress sink_store_progress(struct kv_ctx *c, uint64_t topic_id, uint32_t index);
void sink_store_set_progress(struct kv_ctx *c, uint64_t topic_id, struct slice topic, uint32_t index,
                             const struct sink_progress *progress);
void sink_store_sweep(struct kv_ctx *c, const struct topology *v); /* erases all of deleted topics */

/* ---- sink_window.c: any thread ---- */

/* A share, also as the request SINK_APPLY:
 *
 *   be32 partition | be64 topic id | lslice topic | be32 topic partition, then for each record
 *   varint epoch | uvarint offset | u8 fault; without one: u8 op | u8 has a field | uvarint ttl |
 *   lslices key, field, value
 *
 * The answer is empty, when all of it is committed. */
struct share_head {
    uint32_t partition;
    uint64_t topic_id;
    struct slice topic;
    uint32_t index;
};
struct share_item {
    struct sink_mark mark;
    enum sink_fault fault;
    struct key_write write;
};
bool share_head_get(struct reader *r, struct share_head *ret);
bool share_item_get(struct reader *r, struct share_item *ret);

struct window {
    /* given */
    struct share_head head; /* its partition is the topic partition's own */
    struct slice pattern;
    uint32_t partitions;
    struct sink_progress progress; /* moved behind the window */
    /* made */
    struct buf *shares; /* owned, by partition; empty: none */
    bool full;          /* records were left for the next */
};
/* Where reading goes on. In a log that was cut below the progress, that is the end of its epoch. */
int64_t sink_place_in_log(struct stream *s, struct sink_mark next);
/* May read the disk. With an error there are no shares. */
int window_read(struct window *w, struct stream *s);
void window_drop(struct window *w);

/* ---- sink_apply.c ---- */
struct applying;
/* `done` runs later, once, unless it is cancelled. With an error a part may be applied. */
struct applying *sink_apply(struct sinks *all, struct slice share, void (*done)(void *arg, int err),
                            void *arg);
void sink_apply_cancel(struct applying *a);
void sink_apply_listen(struct sinks *all);
void sink_apply_stop(struct sinks *all);

/* ---- sink_reader.c ---- */
struct pump *pump_new(struct sinks *all, const struct sink_setting *setting, uint32_t index);
void pump_end(struct pump *p); /* frees it, now or soon */
struct pump_state {
    int64_t next, end; /* -1: not known */
    uint64_t lost;
    int waits; /* the last error; 0: it goes on */
};
struct pump_state pump_state(const struct pump *p);

#endif

/* RDB encoding of Redis streams: entries, consumer groups and pending entries. See also rdb.h.
 *
 *     value      nodes, (first id 16, listpack)…, length, last id, first id, greatest id deleted,
 *                entries added, groups, group…
 *     group      name, last id, entries read, pending, (id 16, delivered ms u64, deliveries)…,
 *                consumers, (name, seen ms u64, pending, id 16…)…
 *     listpack   count, deleted, fields, name…, 0, (flags, ms, seq, [fields, name and] value…, items)…
 *
 * A 16-byte id is big endian; other ids are two lengths. Entry ids are relative to their node's id. Type 15
 * (Redis 5) lacks first id, greatest id deleted, entries added and entries read. Type 21 (7.2) adds each
 * consumer's last delivery time. The writer uses type 19 (7.0).
 *
 * Type 26 (8.6) ends with the producers of XADD IDMP, which are skipped. In type 27 (8.8), a group ends with
 * a count and the ids that XNACK released. These have no owner, and are reported as pending for the consumer
 * with the empty name, as in Redis' XPENDING. */
#ifndef GM_RDB_STREAM_H
#define GM_RDB_STREAM_H

#include "rdb/rdb.h"

struct rdb_id {
    uint64_t ms, seq;
};

enum { RDB_PUT_STREAM = 19 };

/* Parts are reported in this order: each group is followed by its pending entries, then by its consumers,
 * each with its own pending ids. */
enum rdb_stream_part_kind {
    RDB_ENTRY,            /* id, pairs, fields */
    RDB_STATE,            /* id: the last one; max_deleted, entries_added */
    RDB_GROUP,            /* name, id: the last one delivered; entries_read */
    RDB_PENDING,          /* id, delivered_ms, deliveries */
    RDB_CONSUMER,         /* name, seen_ms, active_ms */
    RDB_CONSUMER_PENDING, /* id: pending for that consumer */
};
struct rdb_stream_part {
    enum rdb_stream_part_kind what;
    struct rdb_id id, max_deleted;
    uint64_t pairs;      /* name-value pairs of lslices in `fields` */
    struct slice fields; /* valid until fn returns, as `name` */
    struct slice name;
    uint64_t entries_added, deliveries;
    int64_t entries_read; /* -1: unknown; -2: absent (Redis before 7.0) */
    int64_t seen_ms, active_ms, delivered_ms;
};
typedef int rdb_stream_fn(const struct rdb_stream_part *p, void *arg);
/* As rdb_value_each. */
int rdb_stream_each(struct reader *r, uint8_t type, rdb_stream_fn *fn, void *arg);

/* ---- writing: type byte, rdb_stream_entry per entry, rdb_stream_end, then the other fields ---- */

struct rdb_stream_nodes { /* zero-initialised */
    struct buf done;      /* finished nodes */
    uint64_t count;
    struct buf items, names; /* current node; its field names as lslices */
    struct rdb_id first;
    uint64_t fields, entries, items_count;
};
void rdb_stream_entry(struct rdb_stream_nodes *n, struct rdb_id id, uint64_t pairs, struct slice fields);
void rdb_stream_end(struct rdb_stream_nodes *n, struct buf *out); /* also frees n's buffers */
void rdb_put_id(struct buf *b, struct rdb_id id);                 /* two lengths */
void rdb_put_raw_id(struct buf *b, struct rdb_id id);             /* 16 bytes */

#endif

/* Pop records: copies of popped elements, which a partition keeps until it is known whether the reply with them
 * has left the server (rule 13, ack levels in Redis). A record is written in the same batch as its pop. It is
 * removed when the reply has left, or in the batch that puts its elements back, so they return at most once.
 *
 * The records are the fields of the hash `pops` in KV_DB_INTERNAL, so snapshots, replicas and backups have them:
 *
 *   field   be64 origin | be64 number | be32 node                      (log/pop_outcomes.h)
 *   value   uvarint database | u8 type | u8 end | zigzag expiry of the key in ms, or 0 | zigzag time in ms |
 *           lslice key | n x lslice element, in the order of popping
 *
 * Each member of a sorted set is followed by an lslice with the bits of its score, be64.
 *
 * Under the partition's lock. The context's database matters only where a function says so. */
#ifndef GM_KV_POP_RECORDS_H
#define GM_KV_POP_RECORDS_H

#include "kv/change_hook.h"
#include "kv/kv.h"

struct pop_id {
    uint64_t origin, number;
    uint32_t node; /* that ran the pop; 0: no node is asked about the record any more */
};
enum { POP_ID_BYTES = 20 };
struct slice pop_id_encode(struct pop_id id, uint8_t bytes[POP_ID_BYTES]);
void pop_id_put(struct buf *out, struct pop_id id);
struct pop_id pop_id_read(struct reader *r);

/* What a command is about to remove from a key of the context's database. */
struct kv_pop {
    struct slice key;
    enum kv_type type;    /* KV_LIST, KV_SET or KV_ZSET */
    enum kv_end end;      /* KV_HEAD of a sorted set has the lowest scores */
    uint64_t count;       /* at least 1, and at most what the key has */
    struct slice members; /* of a set: that many lslices */
};
/* An upper limit of the record's size. */
size_t kv_pop_record_size(const struct kv_ctx *c, const struct kv_pop *pop);
/* These two return 0 or ERR_TOO_LARGE. */
int kv_pop_record_add(const struct kv_ctx *c, struct pop_id id, const struct kv_pop *pop);
int kv_pop_record_put(const struct kv_ctx *c, struct pop_id id, struct slice value);

/* A decoded value; the slices borrow from it. */
struct pop_record {
    uint32_t db;
    enum kv_type type;
    enum kv_end end;
    int64_t expire_at, time_ms;
    struct slice key, elements;
    uint64_t count;
};
bool kv_pop_record_get(const struct kv_ctx *c, struct pop_id id, struct slice *ret_value);
bool pop_record_decode(struct slice value, struct pop_record *ret);
/* Appends the encoded ids of some records to `ids`. The cursor is that of kv_scan; an id may be repeated. */
uint64_t kv_pop_records_scan(const struct kv_ctx *c, uint64_t cursor, struct buf *ids);
/* `ids` are encoded; those without a record are ignored. */
void kv_pop_records_remove(const struct kv_ctx *c, struct slice ids);

/* A flush also deletes the elements that could return. `db` may be KV_DB_ANY. */
void kv_pop_records_flush(const struct kv_ctx *c, uint32_t db);
/* The records follow their keys through SWAPDB. */
void kv_pop_records_swap(const struct kv_ctx *c, uint32_t a, uint32_t b);

#endif

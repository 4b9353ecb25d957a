/* Redis streams in the key-value engine: entries with ascending ids, and consumer groups. The rules of kv.h
 * apply: the caller holds the partition lock, the time comes from `kv_ctx`, and a failed command changes
 * nothing.
 *
 * A missing key or group returns ERR_NOT_FOUND, and a key of another type ERR_WRONG_TYPE. */
#ifndef GM_KV_STREAM_H
#define GM_KV_STREAM_H

#include "kv/kv.h"

struct kv_stream_id {
    uint64_t ms, seq;
};
#define KV_STREAM_ID_MIN ((struct kv_stream_id){0, 0})
#define KV_STREAM_ID_MAX ((struct kv_stream_id){UINT64_MAX, UINT64_MAX})

static inline int kv_stream_id_cmp(struct kv_stream_id a, struct kv_stream_id b)
{
    if (a.ms != b.ms)
        return a.ms < b.ms ? -1 : 1;
    return a.seq < b.seq ? -1 : a.seq > b.seq;
}
/* Increment or decrement the id. Return false on overflow. */
static inline bool kv_stream_id_next(struct kv_stream_id *id)
{
    if (++id->seq != 0 || ++id->ms != 0)
        return true;
    *id = KV_STREAM_ID_MAX;
    return false;
}
static inline bool kv_stream_id_prev(struct kv_stream_id *id)
{
    if (id->seq-- != 0 || id->ms-- != 0)
        return true;
    *id = KV_STREAM_ID_MIN;
    return false;
}

/* An entry, valid during a callback. */
struct kv_stream_entry {
    struct kv_stream_id id;
    uint64_t pairs;       /* still to be read */
    const uint8_t *names; /* next field name if names are stored separately, else NULL */
    const uint8_t *at;
    char digits[2][24]; /* buffers for rendered integers */
    /* set by kv_stream_deliver with `claim`: idle time and number of earlier deliveries */
    int64_t idle_ms;
    uint64_t deliveries;
    bool stop; /* a callback of kv_stream_range or kv_stream_deliver sets it to get no further entries */
};
/* Reads the next field and value, which are valid until the next call. */
void kv_stream_pair(struct kv_stream_entry *e, struct slice *ret_name, struct slice *ret_value);
typedef void kv_stream_fn(struct kv_stream_entry *e, void *arg);

/* ---- entries: kv/stream.c ---- */
/* How deletion treats pending entry lists (PELs). KV_REFS_KEEP leaves the id pending. KV_REFS_DROP removes it
 * from every group's PEL. KV_REFS_ACKED keeps an entry that any group has pending or has not read yet. */
enum kv_refs { KV_REFS_KEEP, KV_REFS_DROP, KV_REFS_ACKED };
struct kv_stream_trim {
    enum { KV_TRIM_NONE, KV_TRIM_LENGTH, KV_TRIM_ID } by;
    bool approx;            /* "~": never exceeds `limit`; whole nodes only with KV_REFS_KEEP */
    uint64_t length;        /* MAXLEN: entries to keep */
    struct kv_stream_id id; /* MINID: lower ids are removed */
    uint64_t limit;         /* 0: unlimited */
    enum kv_refs refs;      /* with KV_REFS_ACKED, later entries are removed instead of a kept one */
};
struct kv_stream_add {
    enum { KV_ID_BY_TIME, KV_ID_OF_MS, KV_ID_GIVEN } how; /* OF_MS: next sequence in id.ms */
    struct kv_stream_id id;
    bool only_if_exists;
    struct kv_stream_trim trim;
};
/* Adds an entry of n pairs. Errors: ERR_OVERFLOW if the ids are exhausted, ERR_RANGE if the id is not above
 * the last one, ERR_TOO_LARGE. */
int kv_stream_add(struct kv_ctx *c, struct slice key, const struct kv_stream_add *how,
                  const struct slice *pairs, size_t n, struct kv_stream_id *ret, uint64_t *ret_trimmed);
int kv_stream_del(struct kv_ctx *c, struct slice key, const struct kv_stream_id *ids, size_t n,
                  uint64_t *ret_removed);
int kv_stream_trim(struct kv_ctx *c, struct slice key, const struct kv_stream_trim *how,
                   uint64_t *ret_removed);
enum { KV_RELEASE_MISSING = -1, KV_RELEASE_DELETED = 1, KV_RELEASE_KEPT = 2 };
/* Deletes entries. If group.data is not NULL, acks the ids in that group and deletes only those that were
 * pending there. ret[i] is the KV_RELEASE_… result for ids[i]. */
int kv_stream_release(struct kv_ctx *c, struct slice key, struct slice group, enum kv_refs refs,
                      const struct kv_stream_id *ids, size_t n, int8_t *ret, uint64_t *ret_removed);
/* Visits up to `count` entries in [from, to], in reverse order with `back`. */
int kv_stream_range(struct kv_ctx *c, struct slice key, struct kv_stream_id from, struct kv_stream_id to,
                    uint64_t count, bool back, kv_stream_fn *fn, void *arg, uint64_t *ret_count);

struct kv_stream_info {
    uint64_t length, nodes, groups;
    struct kv_stream_id last_id, max_deleted;
    uint64_t entries_added;
    struct kv_stream_id first, last; /* entry ids; 0-0 if empty */
};
int kv_stream_info(struct kv_ctx *c, struct slice key, struct kv_stream_info *ret);
/* XSETID: sets last_id, entries_added and max_deleted. The caller has validated them against the entries. */
int kv_stream_set(struct kv_ctx *c, struct slice key, const struct kv_stream_info *info);

/* ---- groups: kv/stream_group.c ---- */
#define KV_ENTRIES_UNKNOWN INT64_C(-1)
#define KV_ENTRIES_GUESS INT64_C(-2) /* when loading a group: derive it from last_id */
#define KV_LAG_UNKNOWN INT64_MIN
struct kv_group_info {
    struct slice name;
    struct kv_stream_id last_id;
    int64_t entries_read; /* or KV_ENTRIES_UNKNOWN */
    int64_t lag;          /* unread entries, or KV_LAG_UNKNOWN; SETID can make it negative */
    uint64_t consumers, pending;
    struct kv_stream_id first_pending, last_pending; /* 0-0 if none */
};
struct kv_consumer_info {
    struct slice name;
    uint64_t pending;
    int64_t seen_ms;   /* last read attempt; only successful ones are logged */
    int64_t active_ms; /* of the last delivery; -1: none */
};
struct kv_pending_info {
    struct kv_stream_id id;
    struct slice consumer;
    int64_t delivered_ms;
    uint64_t deliveries;
};
/* Creates an empty stream if the key is missing. Errors: ERR_EXISTS, ERR_TOO_LARGE. */
int kv_group_create(struct kv_ctx *c, struct slice key, struct slice group, struct kv_stream_id last_id,
                    int64_t entries_read);
int kv_group_set(struct kv_ctx *c, struct slice key, struct slice group, struct kv_stream_id last_id,
                 int64_t entries_read);
int kv_group_del(struct kv_ctx *c, struct slice key, struct slice group);
/* Returns 0 if the group exists. */
int kv_group_find(struct kv_ctx *c, struct slice key, struct slice group);
int kv_group_info(struct kv_ctx *c, struct slice key, struct slice group, struct kv_group_info *ret);
int kv_group_each(struct kv_ctx *c, struct slice key, void (*fn)(const struct kv_group_info *g, void *arg),
                  void *arg);
int kv_consumer_create(struct kv_ctx *c, struct slice key, struct slice group, struct slice consumer,
                       bool *ret_made);
/* Also removes the consumer's entries from the PEL. */
int kv_consumer_del(struct kv_ctx *c, struct slice key, struct slice group, struct slice consumer,
                    bool *ret_was, uint64_t *ret_pending);
int kv_consumer_each(struct kv_ctx *c, struct slice key, struct slice group,
                     void (*fn)(const struct kv_consumer_info *i, void *arg), void *arg);
/* Visits the pending entries in [from, to] until `fn` returns false. A NULL consumer.data selects all
 * consumers. */
int kv_pending_each(struct kv_ctx *c, struct slice key, struct slice group, struct slice consumer,
                    struct kv_stream_id from, struct kv_stream_id to,
                    bool (*fn)(const struct kv_pending_info *p, void *arg), void *arg);

/* Wraps on overflow, because RESTORE and XCLAIM accept arbitrary times. */
static inline int64_t kv_ms_since(int64_t then, int64_t now)
{
    return (int64_t)((uint64_t)now - (uint64_t)then);
}

/* ---- deliveries: kv/stream_deliver.c ---- */
/* Whether the group has undelivered entries or, if group.data is NULL, there are ids above `after`. */
int kv_stream_has_new(struct kv_ctx *c, struct slice key, struct slice group, struct kv_stream_id after,
                      bool *ret);
struct kv_deliver {
    struct slice group, consumer; /* a missing consumer is created */
    bool history;                 /* read its pending ids above `after` instead of new entries */
    struct kv_stream_id after;
    bool no_ack; /* nothing becomes pending */
    uint64_t count;
    /* Before new entries, deliver those of any consumer that have been pending for idle_ms, oldest first. */
    bool claim;
    int64_t idle_ms; /* at least 0 */
};
/* Calls `fn` for each entry. `pairs` is 0 for a pending entry that was deleted. */
int kv_stream_deliver(struct kv_ctx *c, struct slice key, const struct kv_deliver *how, kv_stream_fn *fn,
                      void *arg, uint64_t *ret_count, bool *ret_made);
/* Counts up to `max` entries that have been pending for idle_ms. If there are none, *ret_next_ms is when the
 * first currently pending entry will qualify (INT64_MAX: never). */
int kv_stream_idle(struct kv_ctx *c, struct slice key, struct slice group, int64_t idle_ms, uint64_t max,
                   uint64_t *ret_count, int64_t *ret_next_ms);
int kv_stream_ack(struct kv_ctx *c, struct slice key, struct slice group, const struct kv_stream_id *ids,
                  size_t n, uint64_t *ret_acked);
struct kv_claim {
    struct slice group, consumer; /* a missing consumer is created */
    int64_t idle_ms;              /* minimum idle time */
    int64_t delivered_ms;         /* new delivery time */
    int64_t deliveries;           /* new delivery count; -1: increment */
    bool just_ids;                /* JUSTID: do not increment */
    bool force;                   /* also claim entries that are not pending */
    struct kv_stream_id last_id;  /* raises the group's last id */
};
/* XCLAIM: claims the given ids. Ids of deleted entries are removed from the PEL. */
int kv_stream_claim(struct kv_ctx *c, struct slice key, const struct kv_claim *how,
                    const struct kv_stream_id *ids, size_t n, kv_stream_fn *fn, void *arg,
                    uint64_t *ret_count, bool *ret_made);
enum { KV_CLAIM_ATTEMPTS = 10 }; /* scan limit per `count`, as in Redis */
/* XAUTOCLAIM: claims up to `count` pending entries starting at *from, and sets *from to the next cursor, or
 * 0-0 at the end. Ids of deleted entries are removed from the PEL, passed to `gone`, and count toward
 * `count`. */
int kv_stream_autoclaim(struct kv_ctx *c, struct slice key, const struct kv_claim *how,
                        struct kv_stream_id *from, uint64_t count, kv_stream_fn *fn,
                        void (*gone)(struct kv_stream_id id, void *arg), void *arg, uint64_t *ret_count,
                        bool *ret_made);

/* ---- loading a whole stream: kv/stream_restore.c ----
 *
 * Load in this order: entries, state, and for each group its PEL and then its consumers, each followed by its
 * pending ids. The key exists only after kv_stream_load_store. Errors: ERR_MALFORMED for inconsistent parts,
 * ERR_TOO_LARGE. */
struct kv_stream_load;
struct kv_stream_load *kv_stream_load_new(struct kv *kv);
void kv_stream_load_free(struct kv_stream_load *l);
/* `fields` holds each pair's name and value as lslices. */
int kv_stream_load_entry(struct kv_stream_load *l, struct kv_stream_id id, uint64_t pairs,
                         struct slice fields);
int kv_stream_load_state(struct kv_stream_load *l, struct kv_stream_id last_id,
                         struct kv_stream_id max_deleted, uint64_t entries_added);
int kv_stream_load_group(struct kv_stream_load *l, struct slice name, struct kv_stream_id last_id,
                         int64_t entries_read);
int kv_stream_load_pending(struct kv_stream_load *l, struct kv_stream_id id, int64_t delivered_ms,
                           uint64_t deliveries);
int kv_stream_load_consumer(struct kv_stream_load *l, struct slice name, int64_t seen_ms, int64_t active_ms);
int kv_stream_load_assign(struct kv_stream_load *l, struct kv_stream_id id);
int kv_stream_load_end(const struct kv_stream_load *l);
uint64_t
kv_stream_load_bytes(const struct kv_stream_load *l); /* upper bound of the bytes logged, without the key */
/* Stores the stream under `key`, which must not exist. The keyspace takes ownership. */
void kv_stream_load_store(struct kv_stream_load *l, struct kv_ctx *c, struct slice key);

/* An id as effects encode it. */
static inline struct kv_stream_id kv_stream_id_read(struct reader *r)
{
    uint64_t ms = reader_uvarint(r);

    return (struct kv_stream_id){ms, reader_uvarint(r)};
}

#endif

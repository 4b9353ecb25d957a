/* Streams of the key-value engine: entries under ascending ids, and groups of consumers that share them. As
 * kv.h says: under the partition's lock, time comes in `kv_ctx`, a command that fails changes nothing.
 *
 * Missing keys are ERR_NOT_FOUND, and so are missing groups; ERR_WRONG_TYPE for a key of another type. */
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
/* The id behind it, or in front of it; false: there is none. */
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

/* An entry, while a callback is told of it. */
struct kv_stream_entry {
    struct kv_stream_id id;
    uint64_t pairs;       /* still to be read */
    const uint8_t *names; /* the next name, where names stand apart from values; else NULL */
    const uint8_t *at;
    char digits[2][24]; /* numbers rendered */
    /* told by kv_stream_deliver with `claim`: how long it has been pending, and deliveries before this one */
    int64_t idle_ms;
    uint64_t deliveries;
};
/* The next pair; both are valid until the one after it. */
void kv_stream_pair(struct kv_stream_entry *e, struct slice *ret_name, struct slice *ret_value);
typedef void kv_stream_fn(struct kv_stream_entry *e, void *arg);

/* ---- entries: kv/stream.c --------------------------------------------------------------------------------
 */
/* Entries and what is pending of them. KV_REFS_KEEP: what is pending stays so when its entry goes.
 * KV_REFS_DROP: in no group is it pending any longer. KV_REFS_ACKED: an entry stays that a group has pending
 * or has not got yet. */
enum kv_refs { KV_REFS_KEEP, KV_REFS_DROP, KV_REFS_ACKED };
struct kv_stream_trim {
    enum { KV_TRIM_NONE, KV_TRIM_LENGTH, KV_TRIM_ID } by;
    bool about;             /* with KV_REFS_KEEP whole nodes only; no node that makes it more than `limit` */
    uint64_t length;        /* so many stay */
    struct kv_stream_id id; /* those in front of it go */
    uint64_t limit;         /* 0: any number */
    enum kv_refs refs;      /* with KV_REFS_ACKED, those behind an entry that stays go in its place */
};
struct kv_stream_add {
    enum { KV_ID_BY_TIME, KV_ID_OF_MS, KV_ID_GIVEN } how; /* OF_MS: the next one of id.ms */
    struct kv_stream_id id;
    bool only_if_exists;
    struct kv_stream_trim trim;
};
/* Of n pairs. ERR_OVERFLOW: the last id there is has been used. ERR_RANGE: the id is not above the last one.
 * ERR_TOO_LARGE. */
int kv_stream_add(struct kv_ctx *c, struct slice key, const struct kv_stream_add *how,
                  const struct slice *pairs, size_t n, struct kv_stream_id *ret, uint64_t *ret_trimmed);
int kv_stream_del(struct kv_ctx *c, struct slice key, const struct kv_stream_id *ids, size_t n,
                  uint64_t *ret_removed);
int kv_stream_trim(struct kv_ctx *c, struct slice key, const struct kv_stream_trim *how,
                   uint64_t *ret_removed);
enum { KV_RELEASE_MISSING = -1, KV_RELEASE_GONE = 1, KV_RELEASE_STAYS = 2 };
/* Deletes entries, or (`group`, unless its data is NULL) acknowledges there what is pending, and deletes the
 * entries of that alone. ret[i] is one of KV_RELEASE_… of ids[i]. */
int kv_stream_release(struct kv_ctx *c, struct slice key, struct slice group, enum kv_refs refs,
                      const struct kv_stream_id *ids, size_t n, int8_t *ret, uint64_t *ret_removed);
/* From the first or, with `back`, the last in [from, to] on, up to `count` of them. */
int kv_stream_range(struct kv_ctx *c, struct slice key, struct kv_stream_id from, struct kv_stream_id to,
                    uint64_t count, bool back, kv_stream_fn *fn, void *arg, uint64_t *ret_count);

struct kv_stream_info {
    uint64_t length, nodes, groups;
    struct kv_stream_id last_id, max_deleted;
    uint64_t entries_added;
    struct kv_stream_id first, last; /* of the entries; 0-0 without any */
};
int kv_stream_info(struct kv_ctx *c, struct slice key, struct kv_stream_info *ret);
/* What XSETID sets: last_id, entries_added, max_deleted. Whether that goes with the entries the caller has
 * seen to. */
int kv_stream_set(struct kv_ctx *c, struct slice key, const struct kv_stream_info *info);

/* ---- groups: kv/stream_group.c ---------------------------------------------------------------------------
 */
#define KV_ENTRIES_UNKNOWN INT64_C(-1)
#define KV_ENTRIES_GUESS INT64_C(-2) /* of a group that is loaded: what its last id says */
#define KV_LAG_UNKNOWN INT64_MIN
struct kv_group_info {
    struct slice name;
    struct kv_stream_id last_id;
    int64_t entries_read; /* or KV_ENTRIES_UNKNOWN */
    int64_t lag;          /* entries to come; below 0 when SETID said too much; or KV_LAG_UNKNOWN */
    uint64_t consumers, pending;
    struct kv_stream_id first_pending, last_pending; /* 0-0 without any */
};
struct kv_consumer_info {
    struct slice name;
    uint64_t pending;
    int64_t seen_ms;   /* of the last try; only those that brought something are in the log */
    int64_t active_ms; /* of the last delivery; -1: none */
};
struct kv_pending_info {
    struct kv_stream_id id;
    struct slice consumer;
    int64_t delivered_ms;
    uint64_t deliveries;
};
/* ERR_EXISTS. A missing key becomes an empty stream. ERR_TOO_LARGE. */
int kv_group_make(struct kv_ctx *c, struct slice key, struct slice group, struct kv_stream_id last_id,
                  int64_t entries_read);
int kv_group_set(struct kv_ctx *c, struct slice key, struct slice group, struct kv_stream_id last_id,
                 int64_t entries_read);
int kv_group_del(struct kv_ctx *c, struct slice key, struct slice group);
/* 0: it is there. */
int kv_group_find(struct kv_ctx *c, struct slice key, struct slice group);
int kv_group_info(struct kv_ctx *c, struct slice key, struct slice group, struct kv_group_info *ret);
int kv_group_each(struct kv_ctx *c, struct slice key, void (*fn)(const struct kv_group_info *g, void *arg),
                  void *arg);
int kv_consumer_make(struct kv_ctx *c, struct slice key, struct slice group, struct slice consumer,
                     bool *ret_made);
/* What was pending for it is no longer. */
int kv_consumer_del(struct kv_ctx *c, struct slice key, struct slice group, struct slice consumer,
                    bool *ret_was, uint64_t *ret_pending);
int kv_consumer_each(struct kv_ctx *c, struct slice key, struct slice group,
                     void (*fn)(const struct kv_consumer_info *i, void *arg), void *arg);
/* What is pending in [from, to], of one consumer or (NULL data) of all, until fn returns false. */
int kv_pending_each(struct kv_ctx *c, struct slice key, struct slice group, struct slice consumer,
                    struct kv_stream_id from, struct kv_stream_id to,
                    bool (*fn)(const struct kv_pending_info *p, void *arg), void *arg);

/* Times may be whatever RESTORE and XCLAIM were told. */
static inline int64_t kv_ms_since(int64_t then, int64_t now)
{
    return (int64_t)((uint64_t)now - (uint64_t)then);
}

/* ---- deliveries: kv/stream_deliver.c ---------------------------------------------------------------------
 */
/* Whether there are entries that a group has not got yet, or (NULL data) entries behind `after`. */
int kv_stream_news(struct kv_ctx *c, struct slice key, struct slice group, struct kv_stream_id after,
                   bool *ret);
struct kv_deliver {
    struct slice group, consumer; /* the consumer is made when it is missing */
    bool again; /* what it has pending behind `after`, instead of what is new to the group */
    struct kv_stream_id after;
    bool no_ack; /* nothing becomes pending */
    uint64_t count;
    /* What is new comes behind what has been pending for idle_ms, whoever has it, the oldest first. */
    bool claim;
    int64_t idle_ms; /* at least 0 */
};
/* fn gets each entry, with `pairs` 0 where the entry has gone and is still pending. */
int kv_stream_deliver(struct kv_ctx *c, struct slice key, const struct kv_deliver *how, kv_stream_fn *fn,
                      void *arg, uint64_t *ret_count, bool *ret_made);
/* How much of that there is, up to `max`; if nothing, *ret_next_ms says when there will be, by what is pending
 * now (INT64_MAX: never). */
int kv_stream_idle(struct kv_ctx *c, struct slice key, struct slice group, int64_t idle_ms, uint64_t max,
                   uint64_t *ret_count, int64_t *ret_next_ms);
int kv_stream_ack(struct kv_ctx *c, struct slice key, struct slice group, const struct kv_stream_id *ids,
                  size_t n, uint64_t *ret_acked);
struct kv_claim {
    struct slice group, consumer; /* the consumer is made when it is missing */
    int64_t idle_ms;              /* only what was delivered so long ago */
    int64_t delivered_ms;         /* becomes the time of delivery */
    int64_t deliveries;           /* becomes their number; -1: one more than before */
    bool just_ids;                /* or as many as before */
    bool force;                   /* what is not pending, too */
    struct kv_stream_id last_id;  /* the group's becomes at least this */
};
/* Of the ids given. What is pending though its entry has gone is no longer. */
int kv_stream_claim(struct kv_ctx *c, struct slice key, const struct kv_claim *how,
                    const struct kv_stream_id *ids, size_t n, kv_stream_fn *fn, void *arg,
                    uint64_t *ret_count, bool *ret_made);
enum { KV_CLAIM_LOOKS = 10 }; /* for each of `count`, as Redis: a long list of what is not idle ends */
/* Of whatever is pending from *from on, up to `count`: *from becomes where to go on, 0-0 at the end. `gone`
 * is told of what is no longer pending since its entry has gone; it counts, too. */
int kv_stream_claim_any(struct kv_ctx *c, struct slice key, const struct kv_claim *how,
                        struct kv_stream_id *from, uint64_t count, kv_stream_fn *fn,
                        void (*gone)(struct kv_stream_id id, void *arg), void *arg, uint64_t *ret_count,
                        bool *ret_made);

/* ---- a stream that comes whole: kv/stream_load.c
 * ----------------------------------------------------------- Its parts in this order: entries, state, and
 * each group with all that is pending in it before its consumers, each with its share. Nothing is a key
 * before kv_stream_load_place. ERR_MALFORMED: parts that do not go together; ERR_TOO_LARGE. */
struct kv_stream_load;
struct kv_stream_load *kv_stream_load_new(struct kv *kv);
void kv_stream_load_free(struct kv_stream_load *l);
/* `fields`: of each pair the name and the value as lslices. */
int kv_stream_load_entry(struct kv_stream_load *l, struct kv_stream_id id, uint64_t pairs,
                         struct slice fields);
int kv_stream_load_state(struct kv_stream_load *l, struct kv_stream_id last_id,
                         struct kv_stream_id max_deleted, uint64_t entries_added);
int kv_stream_load_group(struct kv_stream_load *l, struct slice name, struct kv_stream_id last_id,
                         int64_t entries_read);
int kv_stream_load_pending(struct kv_stream_load *l, struct kv_stream_id id, int64_t delivered_ms,
                           uint64_t deliveries);
int kv_stream_load_consumer(struct kv_stream_load *l, struct slice name, int64_t seen_ms, int64_t active_ms);
int kv_stream_load_share(struct kv_stream_load *l, struct kv_stream_id id);
int kv_stream_load_end(const struct kv_stream_load *l);
uint64_t
kv_stream_load_bytes(const struct kv_stream_load *l); /* that placing it writes at most, without the key */
/* At a key that is missing. The stream is the keyspace's from here on. */
void kv_stream_load_place(struct kv_stream_load *l, struct kv_ctx *c, struct slice key);

/* An id as effects encode it. */
static inline struct kv_stream_id kv_stream_id_read(struct reader *r)
{
    uint64_t ms = reader_uvarint(r);

    return (struct kv_stream_id){ms, reader_uvarint(r)};
}

#endif

/* The KV engine of one partition: databases of keys with typed values, a deterministic state machine over the partition's main log.
 *
 * Everything here runs under the partition's lock; nothing reads a clock, a socket or chance: the caller gives them in `struct kv_ctx`. A command changes
 * memory and adds the effects that reproduce the change (kinds.def); kv_apply does the same from a record, in recovery and on followers. A command that fails changes nothing and adds no effect.
 *
 * Collections take several elements at once; ERR_TOO_LARGE when the key or one of them (a field with its value) is larger than an effect holds.
 *
 * Borrowed slices that come out (values, fields, members) are valid until the next change of that kv or until the lock is left. */
#ifndef GM_KV_KV_H
#define GM_KV_KV_H

#include <stdbool.h>
#include <stdint.h>

#include "base/err.h"
#include "base/list.h"
#include "base/rand.h"
#include "log/effect.h"

struct kv;
struct kv_entry;

#define KV_DATABASES 256     /* the maximum of resp.databases */
#define KV_DATABASES_BASE 16 /* the usual number, and the maximum in data from before level 9 */
#define KV_DB_INTERNAL 256   /* groups, offsets: not reachable from RESP; see effect_convert_db */
#define KV_OUTBOX_PREFIX "outbox:" /* of the keys there that Redis clients fill; their memory is counted apart */

#define KV_SIZE_MAX (512u << 20) /* of a key, a string, an element of a collection */

enum kv_type { KV_NONE, KV_STRING, KV_LIST, KV_SET, KV_ZSET, KV_HASH, KV_STREAM, KV_JSON, KV_BLOOM };
const char *kv_type_name(enum kv_type t); /* "none", "string", … as TYPE answers */

/* What goes without a command: a key by its time or by eviction, fields by theirs, and with the last of them the key. */
enum kv_lapse { KV_LAPSE_EXPIRED, KV_LAPSE_EVICTED, KV_LAPSE_FIELDS, KV_LAPSE_EMPTY };

enum kv_uses { KV_USES_TIMED, KV_USES_COUNTED, KV_USES_UNTOLD };
struct kv_ctx {
    struct kv *kv;
    struct effects *fx;
    uint32_t db;
    int64_t now_ms;   /* expiry is judged by it */
    struct rand *rand; /* for RANDOMKEY, SPOP: what leaves memory goes into effects */
    struct slice known; /* a key whose hash is known already, recognised by its address; from the first look-ahead (P6) */
    uint64_t known_hash;
    uint8_t uses;       /* enum kv_uses: what a key that is looked up knows of it */
    bool spares;        /* expired keys that a reader meets are not noted */
    bool on_replica;    /* kv_blocked_serve serves only those that change nothing */
    bool met;           /* some were: kv_expire_met */
};

/* A context is made, under the lock: takes over how uses are noted. True: a snapshot walk runs (effects.snapshot_running). */
bool kv_ctx_ready(struct kv_ctx *c);

/* Up to where hashes, sets and sorted sets keep their compact form, which OBJECT ENCODING tells, and what eviction goes by; 0: the default. */
struct kv_forms {
    uint32_t hash_listpack_max_entries, hash_listpack_max_value;                               /* 512, 64 */
    uint32_t set_listpack_max_entries, set_listpack_max_value, set_intset_max_entries;         /* 128, 64, 512 */
    uint32_t zset_listpack_max_entries, zset_listpack_max_value;                               /* 128, 64 */
    uint32_t stream_node_max_entries, stream_node_max_bytes;                                   /* 100, 4096: a block of a stream; 0 later on: no limit */
    uint32_t evict_samples; /* 5: as exact as by the best of so many random keys */
    uint32_t lfu_log_factor, lfu_decay_minutes; /* 10, 1; 0 later on: every use counts, and for good */
    uint32_t tell_created;                      /* not 0: kv_options.created is called */
    uint32_t list_chunk_bytes; /* 8192: lists grow in chunks of so many */
    int32_t list_listpack_size; /* -2: a list is called a listpack up to 4 KiB << (-1 - this), or of so many elements; 0 later on: of one */
    uint32_t logs_events;       /* not 0: the expiry of fields is logged with its events (replica_events.h) */
};
void kv_forms_default(struct kv_forms *f); /* in place of each 0 */

struct kv_options {
    struct kv_forms forms;
    const struct kv_forms *shared; /* in place of them, while anybody changes it (atomically); NULL: none */
    uint32_t size_max; /* KV_SIZE_MAX; what commands write and what replay takes goes by it (state.h) */
    uint32_t element_copy_max; /* 64 KiB: a larger field or member is copied by a snapshot without the lock */
    /* Frees something large elsewhere (a background thread); fn(p) must be called exactly once. NULL: at once. */
    void (*free_later)(void *free_arg, void (*fn)(void *p), void *p);
    void *free_arg;
    /* A key, or fields of it, are about to be removed; under the lock, on any thread. NULL: nobody is told. */
    void (*lapsed)(void *arg, uint32_t db, struct slice key, enum kv_lapse how);
    void *lapsed_arg;
    /* A key has changed, expired or gone, or with data NULL its whole database, but by kv_db_flush, whose caller knows; under the lock, on any thread.
     * Told while *heeded is not 0 (atomic); NULL: never. `lapsed`: it has expired or is evicted, which no client has done. */
    void (*changed)(void *arg, uint32_t db, struct slice key, bool lapsed);
    void *changed_arg;
    const uint32_t *heeded;
    /* A command has made a key, before it says so itself; replay makes none. As the others; NULL: nobody is told. */
    void (*created)(void *arg, uint32_t db, struct slice key);
    void *created_arg;
    /* A replica has applied a change with this keyspace event (replica_events.h). As the others. */
    void (*replicated)(void *arg, uint32_t db, struct slice key, char class_letter, struct slice event);
    void *replicated_arg;
};
struct kv *kv_new(const struct kv_options *options); /* NULL: defaults */
void kv_free(struct kv *kv);

/* ---- keys ------------------------------------------------------------------------------------------------------- */
enum kv_type kv_key_type(struct kv_ctx *c, struct slice key); /* KV_NONE when missing or expired */
bool kv_key_del(struct kv_ctx *c, struct slice key);          /* true: it existed */
/* at_ms absolute; in the past: the key is deleted. False: no such key. */
bool kv_key_expire_at(struct kv_ctx *c, struct slice key, int64_t at_ms);
bool kv_key_persist(struct kv_ctx *c, struct slice key); /* true: it had a TTL */
/* -2 no key, -1 no TTL, else the absolute ms. */
int64_t kv_key_expire_time(struct kv_ctx *c, struct slice key);
/* Another key gets the value and the TTL of this one; whatever it held goes. It is another one, perhaps of another database or partition. What is written is the
 * whole value: ERR_TOO_LARGE when that is more than `room` bytes. ERR_NOT_FOUND. */
int kv_key_copy(struct kv_ctx *from, struct slice key, struct kv_ctx *to, struct slice to_key, size_t room);
/* The same, and the source is deleted. Within a keyspace only the names are written (see kv_may_log_move). */
int kv_key_rename(struct kv_ctx *from, struct slice key, struct kv_ctx *to, struct slice to_key, size_t room);
const char *kv_key_encoding(struct kv_ctx *c, struct slice key); /* OBJECT ENCODING's words; NULL: no key */
/* The bytes a key and its value take, in the allocator's classes, its share of the keyspace's table left out; ERR_NOT_FOUND. */
int kv_key_bytes(struct kv_ctx *c, struct slice key, uint64_t *ret);
uint64_t kv_db_size(const struct kv *kv, uint32_t db);
/* The next database after `db` that may have keys; at least KV_DATABASES if clients have used none. */
uint32_t kv_db_next(const struct kv *kv, uint32_t db);
/* Keys that clients wait for; *ret_gone: those where some wait for the key to go, too. */
uint64_t kv_blocking_keys(const struct kv *kv, uint64_t *ret_gone);
uint64_t kv_db_expires(const struct kv *kv, uint32_t db);
/* The time to live that keys with one have on average, in ms, by a sample of them; 0 without such keys. */
uint64_t kv_db_average_ttl(struct kv_ctx *c, uint32_t db);
void kv_db_flush(struct kv_ctx *c); /* swaps the tables, frees later */
/* Looking ahead (P6), for up to 32 commands at once: hash and touch the buckets, then touch the entries. Under the partition's lock. */
uint64_t kv_key_hash(struct slice key);
void kv_prefetch_bucket(const struct kv *kv, uint32_t db, uint64_t hash);
bool kv_prefetch_entry(const struct kv *kv, uint32_t db, uint64_t hash); /* false: not in the first bucket of its chain; the next one is touched */
void kv_prefetch_chained(const struct kv *kv, uint32_t db, uint64_t hash); /* for those: the entry in the second */
/* SCAN: calls fn for each key of at least `count` buckets' worth; cursor 0 begins, 0 returned ends. A key there from begin to end is seen at least
 * once, whatever grows or shrinks between (P21). */
uint64_t kv_scan(struct kv_ctx *c, uint64_t cursor, uint32_t count, void (*fn)(struct slice key, enum kv_type type, void *arg), void *arg);
/* KEYS in slices: a walk over a database that may lose the lock between two calls. A key there from begin to end is visited exactly once, no other key
 * twice. KV_WALK_RESTARTED: the table has shrunk below what the walk stood on; it begins anew, and what was visited is to be forgotten. */
struct kv_walk {
    uint32_t next; /* family of buckets */
    uint32_t db;   /* kv_db_original: the walk follows the keys through a swap */
    uint8_t level;
    bool begun;
};
enum kv_walk_step { KV_WALK_MORE, KV_WALK_END, KV_WALK_RESTARTED };
/* Begins with a zeroed walk. A call visits at least so many keys, and a bucket more at most, unless it meets an empty stretch. */
enum kv_walk_step kv_walk_keys(struct kv_ctx *c, struct kv_walk *w, uint32_t count, void (*fn)(struct slice key, enum kv_type type, void *arg), void *arg);
/* A random key, false when the database is empty. */
bool kv_key_random(struct kv_ctx *c, struct slice *ret);

/* ---- strings: kv/string.c ---------------------------------------------------------------------------------------- */
/* ERR_NOT_FOUND, ERR_WRONG_TYPE. An integer-encoded value is rendered into a buffer of the kv. */
int kv_string_get(struct kv_ctx *c, struct slice key, struct slice *ret);
enum { KV_EXPIRE_NONE = 0, KV_EXPIRE_KEEP = -1 };
/* Sets whatever the key held. expire_at: KV_EXPIRE_NONE, KV_EXPIRE_KEEP or absolute ms. ERR_TOO_LARGE. */
int kv_string_set(struct kv_ctx *c, struct slice key, struct slice value, int64_t expire_at);
/* ERR_NOT_INTEGER, ERR_OVERFLOW, ERR_WRONG_TYPE, ERR_TOO_LARGE. Keeps the TTL. */
int kv_string_incr(struct kv_ctx *c, struct slice key, int64_t by, int64_t *ret);
int kv_string_append(struct kv_ctx *c, struct slice key, struct slice tail, uint64_t *ret_len);  /* ERR_TOO_LARGE */
int kv_string_set_range(struct kv_ctx *c, struct slice key, uint64_t offset, struct slice part, uint64_t *ret_len);
int kv_string_len(struct kv_ctx *c, struct slice key, uint64_t *ret); /* 0 for a missing key */

/* ---- hashes, sets and sorted sets: kv/hash_set_zset.c -------------------------------------------------------------------- */
/* Elements of a hash are fields with values, those of a set members without, those of a sorted set members with scores. ERR_WRONG_TYPE when the key holds another type
 * than `type`. */
typedef void kv_element_fn(struct slice name, struct slice value, void *arg); /* the slices are valid during the call */
/* Of a hash n pairs (field, value, …), of a set n members; of a sorted set: kv_zset_add. */
int kv_elements_put(struct kv_ctx *c, struct slice key, enum kv_type type, const struct slice *items, size_t n, uint64_t *ret_added);
/* fn, unless it is NULL, is told of each name before it goes; the value is SLICE_NONE when it is not there. */
int kv_elements_take(struct kv_ctx *c, struct slice key, enum kv_type type, const struct slice *names, size_t n, kv_element_fn *fn, void *arg,
                     uint64_t *ret_removed);
static inline int kv_elements_remove(struct kv_ctx *c, struct slice key, enum kv_type type, const struct slice *names, size_t n,
                                     uint64_t *ret_removed)
{
    return kv_elements_take(c, key, type, names, n, NULL, NULL, ret_removed);
}
int kv_elements_get(struct kv_ctx *c, struct slice key, enum kv_type type, struct slice name, struct slice *ret_value); /* ERR_NOT_FOUND */
int kv_elements_len(struct kv_ctx *c, struct slice key, enum kv_type type, uint64_t *ret); /* 0 for a missing key */
/* For many membership tests: the set of a key, valid until the keyspace changes. NULL stands for an empty set. */
const struct kv_entry *kv_set_lookup(struct kv_ctx *c, struct slice key);
bool kv_set_contains(const struct kv_entry *set, struct slice member);
/* Calls fn for each, in the order of the encoding; 0 also for a missing key. */
int kv_elements_each(struct kv_ctx *c, struct slice key, enum kv_type type, kv_element_fn *fn, void *arg);

/* As kv_scan, over the elements; all at once while there are few. 0 also for a missing key and one of another type. */
uint64_t kv_elements_scan(struct kv_ctx *c, struct slice key, enum kv_type type, uint64_t cursor, uint32_t count, kv_element_fn *fn, void *arg);
/* Calls fn with `count` random elements: some of them again and again (`repeat`), or each once, and then no more than there are. 0 also for a missing key. */
int kv_elements_sample(struct kv_ctx *c, struct slice key, enum kv_type type, uint64_t count, bool repeat, kv_element_fn *fn, void *arg);

static inline int kv_hash_set(struct kv_ctx *c, struct slice key, const struct slice *pairs, size_t n, uint64_t *ret_added)
{
    return kv_elements_put(c, key, KV_HASH, pairs, n, ret_added);
}
static inline int kv_hash_get(struct kv_ctx *c, struct slice key, struct slice field, struct slice *ret)
{
    return kv_elements_get(c, key, KV_HASH, field, ret);
}
static inline int kv_hash_del(struct kv_ctx *c, struct slice key, const struct slice *fields, size_t n, uint64_t *ret_removed)
{
    return kv_elements_remove(c, key, KV_HASH, fields, n, ret_removed);
}
static inline int kv_hash_len(struct kv_ctx *c, struct slice key, uint64_t *ret)
{
    return kv_elements_len(c, key, KV_HASH, ret);
}
static inline int kv_hash_each(struct kv_ctx *c, struct slice key, kv_element_fn *fn, void *arg)
{
    return kv_elements_each(c, key, KV_HASH, fn, arg);
}
static inline int kv_set_add(struct kv_ctx *c, struct slice key, const struct slice *members, size_t n, uint64_t *ret_added)
{
    return kv_elements_put(c, key, KV_SET, members, n, ret_added);
}
static inline int kv_set_rem(struct kv_ctx *c, struct slice key, const struct slice *members, size_t n, uint64_t *ret_removed)
{
    return kv_elements_remove(c, key, KV_SET, members, n, ret_removed);
}
static inline int kv_set_has(struct kv_ctx *c, struct slice key, struct slice member, bool *ret)
{
    struct slice none;
    int err = kv_elements_get(c, key, KV_SET, member, &none);

    *ret = err == 0;
    return err == ERR_NOT_FOUND ? 0 : err;
}
static inline int kv_set_len(struct kv_ctx *c, struct slice key, uint64_t *ret)
{
    return kv_elements_len(c, key, KV_SET, ret);
}
static inline int kv_set_each(struct kv_ctx *c, struct slice key, kv_element_fn *fn, void *arg)
{
    return kv_elements_each(c, key, KV_SET, fn, arg);
}

/* ---- times to live of a hash's fields: kv/field_ttl.c -------------------------------------------------------------------- */
enum kv_when { KV_WHEN_ALWAYS, KV_WHEN_NONE, KV_WHEN_ANY, KV_WHEN_LATER, KV_WHEN_SOONER }; /* by the time it has */
/* What became of a field, as HEXPIRE and HPERSIST answer it. */
enum kv_timed { KV_TIMED_MISSING = -2, KV_TIMED_NONE = -1, KV_TIMED_REFUSED = 0, KV_TIMED_SET = 1, KV_TIMED_GONE = 2 };
/* at_ms absolute; in the past: they are deleted; KV_EXPIRE_NONE: they have none any more. fn is told of each. ERR_WRONG_TYPE, ERR_TOO_LARGE. */
int kv_fields_expire_at(struct kv_ctx *c, struct slice key, const struct slice *fields, size_t n, int64_t at_ms, enum kv_when when,
                        void (*fn)(enum kv_timed done, void *arg), void *arg);
/* -2 no such field, -1 no time to live, else the absolute ms. */
int64_t kv_field_expire_time(struct kv_ctx *c, struct slice key, struct slice field);
/* When the first of a hash's fields is due; 0: none has a time to live. */
int64_t kv_fields_first(struct kv_ctx *c, struct slice key);
/* As kv_hash_set, but fields keep their times. */
int kv_fields_update(struct kv_ctx *c, struct slice key, const struct slice *pairs, size_t n);

/* ---- sorted sets: kv/zset.c ------------------------------------------------------------------------------------------ */
/* The score that an element of a sorted set has as its value. */
double zset_score(struct slice value);
enum { KV_ZADD_NX = 1, KV_ZADD_XX = 2, KV_ZADD_GT = 4, KV_ZADD_LT = 8, KV_ZADD_INCR = 16 };
struct kv_scored {
    struct slice member;
    double score; /* not NaN */
};
struct kv_zadd {
    uint64_t added, changed;
    bool done;    /* the flags let some element have its score */
    double score; /* of the last such */
};
/* ERR_NOT_FLOAT: an increment would give NaN; the elements before that one have their scores. */
int kv_zset_add(struct kv_ctx *c, struct slice key, const struct kv_scored *items, size_t n, unsigned flags, struct kv_zadd *ret);
int kv_zset_score(struct kv_ctx *c, struct slice key, struct slice member, double *ret); /* ERR_NOT_FOUND */
/* How many elements are in front of it. ERR_NOT_FOUND. */
int kv_zset_rank(struct kv_ctx *c, struct slice key, struct slice member, uint64_t *ret, double *ret_score);
enum kv_by { KV_BY_RANK, KV_BY_SCORE, KV_BY_LEX };
struct kv_zbound {
    double score;        /* KV_BY_SCORE */
    struct slice member; /* KV_BY_LEX */
    int beyond;          /* KV_BY_LEX: -1 before all members, 1 behind them */
    bool open;           /* what equals it is left out */
};
struct kv_zrange {
    enum kv_by by;
    int64_t first, last; /* KV_BY_RANK: inclusive, negative from the end, clamped */
    struct kv_zbound min, max;
};
/* The places of a range: 0 is that of the least score. */
int kv_zset_places(struct kv_ctx *c, struct slice key, const struct kv_zrange *range, uint64_t *ret_first, uint64_t *ret_count);
/* Calls fn for up to `count` elements from a place on, or from there towards the front. */
int kv_zset_walk(struct kv_ctx *c, struct slice key, uint64_t first, uint64_t count, bool back, void (*fn)(struct slice member, double score, void *arg), void *arg);
/* A sorted set that is no key, for results. */
struct kv_scores;
struct kv_scores *kv_scores_new(bool stored); /* stored: there is no -0 */
void kv_scores_free(struct kv_scores *s);
bool kv_scores_get(const struct kv_scores *s, struct slice member, double *ret);
void kv_scores_put(struct kv_scores *s, struct slice member, double score);
uint64_t kv_scores_count(const struct kv_scores *s);
void kv_scores_each(const struct kv_scores *s, void (*fn)(struct slice member, double score, void *arg), void *arg); /* in order */
/* Becomes a key, whatever that held; an empty one leaves none. Afterwards it may only be freed. ERR_TOO_LARGE as kv_key_copy. */
int kv_scores_store(struct kv_scores *s, struct kv_ctx *c, struct slice key, size_t room);

/* ---- lists: kv/list.c ----------------------------------------------------------------------------------------------- */
enum kv_end { KV_HEAD, KV_TAIL };
int kv_list_push(struct kv_ctx *c, struct slice key, enum kv_end end, const struct slice *values, size_t n, bool only_if_exists, uint64_t *ret_len);
/* Pops one into out (appended, since the element goes away); ERR_NOT_FOUND when there is none. */
int kv_list_pop(struct kv_ctx *c, struct slice key, enum kv_end end, struct buf *out);
/* Pops up to `count`, which is one effect however many they are: fn gets each in the order of popping. ERR_NOT_FOUND as above. */
int kv_list_pop_many(struct kv_ctx *c, struct slice key, enum kv_end end, uint64_t count, void (*fn)(struct slice value, void *arg), void *arg);
int kv_list_len(struct kv_ctx *c, struct slice key, uint64_t *ret);
/* The element at `index`, negative from the tail; ERR_NOT_FOUND without the key, ERR_RANGE outside of the list. */
int kv_list_get(struct kv_ctx *c, struct slice key, int64_t index, struct slice *ret);
/* Inclusive, negative from the tail, clamped, as LRANGE. */
int kv_list_range(struct kv_ctx *c, struct slice key, int64_t first, int64_t last, void (*fn)(struct slice value, void *arg), void *arg, uint64_t *ret_count);
/* Calls fn with each element and its place from the head, from `end` on, until it returns false. */
int kv_list_walk(struct kv_ctx *c, struct slice key, enum kv_end end, bool (*fn)(uint64_t place, struct slice value, void *arg), void *arg);
int kv_list_set(struct kv_ctx *c, struct slice key, int64_t index, struct slice value); /* errors as kv_list_get; ERR_TOO_LARGE */
/* Keeps what kv_list_range would give. */
int kv_list_trim(struct kv_ctx *c, struct slice key, int64_t first, int64_t last);
/* Takes one element off and puts it into a list, the same one perhaps, or one of another partition: whole or not at all. *out has it. Errors as kv_list_pop, and
 * of the other key as kv_list_push. */
int kv_list_move(struct kv_ctx *c, struct slice key, enum kv_end end, struct kv_ctx *to, struct slice to_key, enum kv_end to_end, struct buf *out);
/* kv/list_insert_remove.c. ERR_TOO_LARGE: the effects would take more than `room` bytes. ERR_NOMEM. */
/* Removes elements equal to `value`: the first `count`, the last ones when it is negative, all when it is 0. */
int kv_list_remove(struct kv_ctx *c, struct slice key, int64_t count, struct slice value, size_t room, uint64_t *ret_removed);
/* Beside the first element equal to `pivot`. *ret_len: 0 without the key, -1 without the pivot. */
int kv_list_insert(struct kv_ctx *c, struct slice key, bool before, struct slice pivot, struct slice value, size_t room, int64_t *ret_len);

/* ---- WATCH: kv/watch.c -------------------------------------------------------------------------------------------------- */
/* Owned by the session; linked under the partition's lock. `dirty` is set (atomically, any thread may read it) when the key changes, expires or is flushed. */
struct kv_watch {
    struct list node;
    struct list peers;
    uint32_t db;
    char *key; /* owned by the kv while linked */
    size_t key_len;
    bool dirty;
    bool was_expired; /* when it was added: its expiry is no change then */
};
void kv_watch_add(struct kv_ctx *c, struct kv_watch *w, struct slice key);
void kv_watch_remove(struct kv *kv, struct kv_watch *w);
uint64_t kv_watched_keys(const struct kv *kv);
/* What EXEC asks, under the lock: dirty, or expired since. */
bool kv_watch_is_dirty(struct kv_ctx *c, const struct kv_watch *w);

/* ---- blocked clients: kv/blocked.c ------------------------------------------------------------------------------------------ */
/* A client waits for a key to hold something of `type`. In kv_blocked_serve, `serve` is called in order of arrival: it pops what it wants through ctx and
 * makes its result. A client waiting for several keys owns one of these a key and unlinks the others itself by mail. */
enum kv_serve {
    KV_SERVE_NO,    /* it wants nothing of this and keeps its place */
    KV_SERVE_DONE,  /* it has what it wants and is unlinked */
    KV_SERVE_LATER, /* the same, but it will come for it: those behind it are served when it says so (kv_blocked_offer) */
};
struct kv_blocked {
    struct list node;
    enum kv_type type;
    bool reads_only; /* serve changes nothing */
    bool when_gone; /* serve is called, too, when a stream or one of its groups has gone */
    int64_t due_ms; /* and once this time has come (kv_blocked_come_due); serve may set another one. 0: never */
    uint32_t db;
    char *key;
    size_t key_len;
    enum kv_serve (*serve)(struct kv_ctx *c, struct kv_blocked *b, struct slice key);
};
void kv_blocked_add(struct kv_ctx *c, struct kv_blocked *b, struct slice key);
void kv_blocked_remove(struct kv *kv, struct kv_blocked *b);
/* What is in a key goes to those who wait for it, as if it had come just now. */
void kv_blocked_offer(struct kv_ctx *c, struct slice key);
/* The key holds something else all at once: those with `when_gone` hear of it, too. */
void kv_blocked_replaced(struct kv_ctx *c, struct slice key);
/* The time has come for some: as if something had come to their keys just now. */
void kv_blocked_come_due(struct kv_ctx *c);
/* When that is to be called, INT64_MAX: not yet. Any thread, without the lock. */
int64_t kv_blocked_due(const struct kv *kv);
/* Serves the waiters of keys that got elements since the last call; called before a partition is left. */
void kv_blocked_serve(struct kv_ctx *c);
/* Whether there are such keys: their waiters come before the next command. */
bool kv_blocked_pending(const struct kv *kv);
/* Whether any client is blocked. */
bool kv_has_blocked(const struct kv *kv);

/* ---- expiry: kv/expire.c ------------------------------------------------------------------------------------------------------- */
/* Deletes up to `max` expired keys, sampled as Redis does, as one effect, and as many fields that are due; returns how many were deleted. The caller bounds the time by max and loops. */
uint32_t kv_expire_cycle(struct kv_ctx *c, uint32_t max);
/* Deletes the expired keys that readers have met, or only forgets them; their names are at most KV_MET_BYTES.
 * Readers change nothing themselves: they may be replicas, or in the midst of a walk. */
#define KV_MET_BYTES (16u << 10)
void kv_expire_met(struct kv_ctx *c, bool may_delete);

/* ---- eviction: kv/evict.c ------------------------------------------------------------------------------------------------------ */
/* Redis' maxmemory-policy; the order is that of kv.maxmemory_policy's words. */
enum kv_policy {
    KV_NOEVICTION,
    KV_ALLKEYS_LRU,
    KV_VOLATILE_LRU,
    KV_ALLKEYS_LFU,
    KV_VOLATILE_LFU,
    KV_ALLKEYS_RANDOM,
    KV_VOLATILE_RANDOM,
    KV_VOLATILE_TTL,
};
/* Keys without a time to live stay. */
static inline bool kv_policy_spares(enum kv_policy policy)
{
    return policy == KV_VOLATILE_LRU || policy == KV_VOLATILE_LFU || policy == KV_VOLATILE_RANDOM || policy == KV_VOLATILE_TTL;
}
struct kv_db_set {
    uint64_t words[KV_DATABASES / 64];
};
static inline bool kv_db_set_has(const struct kv_db_set *s, uint32_t db)
{
    return db < KV_DATABASES && (s->words[db / 64] >> db % 64 & 1);
}
static inline void kv_db_set_add(struct kv_db_set *s, uint32_t db)
{
    s->words[db / 64] |= UINT64_C(1) << db % 64;
}
/* Which keys may be evicted, and in which order. */
struct kv_eviction {
    enum kv_policy policy;
    struct kv_db_set spared; /* databases that lose no key */
};
/* The scores of up to `max` random keys, which are comparable among the keyspaces of a node. Returns how many. */
uint32_t kv_evict_sample(struct kv_ctx *c, const struct kv_eviction *how, uint64_t *ret, uint32_t max);
/* Evicts keys with a score of at least `bar` from up to `looks` random buckets, until `bytes` are free. Returns the freed bytes. */
uint64_t kv_evict(struct kv_ctx *c, const struct kv_eviction *how, uint64_t bar, uint32_t looks, uint64_t bytes);
static inline bool kv_policy_counts_uses(enum kv_policy policy)
{
    return policy == KV_ALLKEYS_LFU || policy == KV_VOLATILE_LFU;
}
/* The keys of these databases record how often they are used, and the others when. As in Redis, a key keeps what it has
 * recorded until its next use. One thread at a time, without the lock. */
void kv_set_counting(struct kv *kv, const struct kv_db_set *dbs);
bool kv_counts_uses(const struct kv *kv, uint32_t db);
/* The seconds since a key was used last; ERR_NOT_FOUND. *ret -1: not since it was loaded, or uses are counted. */
int kv_key_idle(struct kv_ctx *c, struct slice key, int64_t *ret_s);
void kv_key_set_idle(struct kv_ctx *c, struct slice key, int64_t idle_s); /* if it is there */
/* How often it is used, as Redis counts: 0 to 255; ERR_NOT_FOUND. While uses are counted. */
int kv_key_frequency(struct kv_ctx *c, struct slice key, uint32_t *ret);
void kv_key_set_frequency(struct kv_ctx *c, struct slice key, uint32_t count); /* if it is there, and uses are counted */

/* ---- replay, snapshots, stats -------------------------------------------------------------------------------------------------------- */
/* Applies one effect. ERR_CORRUPT, ERR_LEVEL. An element effect that meets a key of another type is ignored (P18). */
int kv_apply(struct kv *kv, const struct effect *e);
/* The same for many, looking ahead (P19): buckets are touched as effects come in, their entries when 32 are there, then all are applied. What the effects borrow from
 * must stay until the flush that returns after them; kv_replay_add flushes when it is full. */
#define KV_REPLAY_AHEAD 32
struct kv_replay {
    struct kv *kv;
    unsigned n;
    struct effect effects[KV_REPLAY_AHEAD];
    uint64_t hashes[KV_REPLAY_AHEAD];
};
int kv_replay_add(struct kv_replay *r, const struct effect *e);
int kv_replay_flush(struct kv_replay *r);
/* A hash over the logical content (types, keys, elements, TTLs), independent of layout and order; for tests and replicas. */
uint64_t kv_state_hash(struct kv *kv);
/* The same over one value: equal for keys with equal ones; 0 without the key. */
uint64_t kv_value_hash(struct kv_ctx *c, struct slice key);
struct kv_stats {
    uint64_t keys, expires, table_bytes, entry_bytes, expired_total, evicted_total;
    uint64_t timed; /* hashes with fields that have a time to live */
};
void kv_stats(const struct kv *kv, struct kv_stats *ret);
/* Keys, TTLs, the expired and the evicted only: cheap enough for every command. */
void kv_stats_counts(const struct kv *kv, struct kv_stats *ret);
struct kv_memory {
    uint64_t keys;     /* the databases that SELECT reaches */
    uint64_t outbox;
    uint64_t internal; /* the rest of KV_DB_INTERNAL */
};
struct kv_db_usage {
    uint64_t bytes; /* database 0 includes the search indexes */
    uint64_t keys, expires, evicted;
};
struct kv_db_usage kv_db_usage(const struct kv *kv, uint32_t db);
/* False, and *ret is not set, when the entries take what they took at the last call. Cheap enough for every write. */
bool kv_memory_changed(struct kv *kv, struct kv_memory *ret);
/* Keys that effects change from now on count as used at this time, so that a replica knows their age after a failover. 0: they do not. */
void kv_set_apply_time(struct kv *kv, int64_t now_ms);
/* Forgets all content without effects, to be rebuilt from a log. Watchers are told, blocked clients stay. */
void kv_clear(struct kv *kv);

#endif

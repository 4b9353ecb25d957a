/* Inside of src/kv: what its files share. Nothing outside includes this but its tests.
 *
 * A command (string.c, hash_set_zset.c, …) looks a key up for reading or for writing, changes the object and adds the effect; apply.c looks up
 * and changes through the same functions. A look-up for writing first removes a key that has expired, with its effect. */
#ifndef GM_KV_STATE_H
#define GM_KV_STATE_H

#include "base/buf.h"
#include "base/hash.h"
#include "kv/compact.h"
#include "kv/entry.h"
#include "kv/kv.h"
#include "kv/observer.h"
#include "kv/swap.h"
#include "kv/table.h"
#include "kv/change_hook.h"
#include "kv/field_ttl.h"

#define KV_DB_COUNT (KV_DATABASES + 1)
#define KV_FREE_LATER 64 /* objects with more elements are freed in the background */

struct kv_db {
    struct table keys;    /* struct kv_entry, owned */
    struct table expires; /* those of them with a TTL, borrowed */
    uint64_t expire_cursor;
    uint64_t bytes; /* what the entries take */
    struct table timed; /* field_ttl.c: of hashes by key, owned */
    struct due_heap timed_due;
    struct kv_db *next; /* owned: the next higher database that was ever used */
    uint32_t number;
    uint64_t evicted; /* like the two above, it stays in a swap */
};

struct kv {
    /* what every command looks at, in a cache line with the beginning of database 0 */
    uint64_t *bytes;   /* of the database looked into last: every change begins with a look-up */
    struct list ready; /* blocked.c: of struct kv_name */
    bool walking;      /* a snapshot walk runs: tables do not shrink (P18) */
    bool walk_restart; /* asks it to begin anew */
    bool counting;     /* atomic: counting_dbs is not empty */
    struct kv_db first; /* database 0 */
    struct kv_options o;
    struct kv_tap *tap; /* borrowed; NULL: none */
    struct kv_observer *observer; /* atomic, borrowed; NULL: none */
    const struct kv_forms *forms;
    struct buf scratch; /* integers rendered, names gathered */
    struct buf value;   /* an effect's, while a command makes it */
    struct buf met;     /* expire.c: expired keys that readers have met, each a uvarint for its database and an lslice */
    uint64_t expired_total, evicted_total;
    uint64_t superseded;    /* superseded.h */
    uint64_t keys, expires; /* of the databases that SELECT reaches */
    uint64_t timed;         /* hashes with fields that have a time to live */
    uint32_t apply_clock;   /* kv_set_apply_time, as entries keep it */
    bool reports_events;    /* replica_events.c */
    struct kv_db_set counting_dbs; /* atomic: kv_set_counting */
    /* memory_usage.c */
    uint64_t outbox_bytes;   /* not part of its database's `bytes` */
    uint64_t derived_bytes;  /* observer.h */
    uint64_t measured_bytes; /* of all entries, at the last kv_memory_changed */
    struct origins *origins; /* borrowed from the running snapshot; NULL: none */
    /* pin.c */
    const void **pins; /* owned array of elements */
    uint32_t pins_count, pins_cap;
    struct let_go *let_go; /* owned */
    struct kv_lent *lent;  /* borrowed list, during one command (stream_topic_backed.h); NULL mostly */
    /* watch.c */
    struct table watched; /* struct kv_name, owned */
    /* blocked.c */
    struct table blocked; /* struct kv_name, owned */
    int64_t due_ms;       /* atomic: no kv_blocked.due_ms is earlier; 0: there is none */
    struct db_permutation swaps; /* swap.c: since kv_new */
    /* isolation.c: called before a look-up in KV_DB_INTERNAL while another keyspace has that database */
    void (*needs_internal)(void *arg);
    void *needs_internal_arg;
    /* databases.c */
    struct kv_db *dbs[KV_DB_COUNT]; /* borrowed from the list at `first`; NULL: never used */
};

_Static_assert(offsetof(struct kv, first.keys.level) < 64, "a look-up begins in one cache line");

extern const struct kv_db kv_db_unused;
void kv_db_init_tables(struct kv_db *d);
struct kv_db *kv_db_create(struct kv *kv, uint32_t db);
/* A database for reading. One that was never used is empty. */
static inline const struct kv_db *kv_db_at(const struct kv *kv, uint32_t db)
{
    return GM_LIKELY(db == 0) ? &kv->first : kv->dbs[db] != NULL ? kv->dbs[db] : &kv_db_unused;
}

/* What a key stands for while entries are lent to it; NULL: none are. */
struct kv_stream *kv_lent_stream(const struct kv *kv, struct slice key);

/* A key that somebody waits for or watches. */
struct kv_name {
    struct list who;   /* struct kv_watch.peers or struct kv_blocked.node */
    struct list ready; /* in kv.ready */
    bool gone;         /* blocked.c: those with `when_gone` hear of it */
    uint64_t lapsed;   /* watch.c: fields of its hash that were due at the last WATCH */
    uint32_t db;
    size_t key_len;
    uint8_t key[];
};
uint64_t kv_name_hash_of(const void *name);
table_slot *kv_name_find(const struct table *t, uint32_t db, struct slice key);
struct kv_name *kv_name_get(struct table *t, uint32_t db, struct slice key); /* made when missing */
void kv_name_drop(struct table *t, struct kv_name *n);

/* The buffer for an effect's value, empty; kv_value_done when the effect was added. */
static inline struct buf *kv_value_begin(struct kv *kv)
{
    buf_clear(&kv->value);
    return &kv->value;
}
static inline void kv_value_done(struct kv *kv)
{
    if (GM_UNLIKELY(kv->value.cap > 64 << 10))
        buf_fini(&kv->value);
}

/* ---- sizes: commands write what replay takes ---------------------------------------------------------------------------
 * An effect's name is at most kv_options.size_max long, its value as much and a number. Versions up to level 2 take larger ones for damage and stop the
 * partition, so every command asks here before it changes anything. What several elements take together may be more: it becomes several effects. */
static inline size_t kv_effect_max(const struct kv *kv)
{
    return (size_t)kv->o.size_max + VARINT_MAX;
}
static inline bool kv_key_fits(const struct kv *kv, struct slice key)
{
    return GM_LIKELY(key.len <= kv->o.size_max);
}
static inline size_t kv_lslice_size(struct slice s)
{
    return uvarint_len(s.len) + s.len;
}
/* Whether each of n elements of `parts` slices fits an effect, behind `head` bytes of it. */
static inline bool kv_elements_fit(const struct kv *kv, const struct slice *elements, size_t n, size_t parts, size_t head)
{
    for (size_t i = 0; i < n * parts; i += parts)
        if (GM_UNLIKELY(head + kv_lslice_size(elements[i]) + (parts == 2 ? kv_lslice_size(elements[i + 1]) : 0) > kv_effect_max(kv)))
            return false;
    return true;
}
/* Before `size` more bytes are put into kv->value: what stands there already becomes an effect when both together are too much for one. */
static inline void kv_value_room(struct kv_ctx *c, enum effect_kind kind, struct slice key, size_t size)
{
    struct buf *b = &c->kv->value;

    if (GM_UNLIKELY(b->len + size > kv_effect_max(c->kv) && b->len != 0)) {
        effect_add(c->fx, kind, c->db, key, buf_slice(b));
        buf_clear(b);
    }
}

/* Whether a change of the key may be logged as an effect that moves data without carrying it. Change capture derives its records from effects and needs the data.
 * A running snapshot would not learn of a move among isolated keys (isolation.h). */
static inline bool kv_may_log_move(const struct kv_ctx *c, struct slice key)
{
    return !kv_tap_wants(c->kv, c->db, key) && (!c->kv->walking || c->kv->origins != NULL);
}

/* ---- look-up: kv.c -------------------------------------------------------------------------------------------------- */
struct kv_ref {
    struct kv *kv;
    struct kv_db *db;
    uint32_t db_index;
    uint64_t hash;
    struct slice key;
    table_slot *slot;   /* NULL: missing */
    struct kv_entry *e; /* NULL: missing */
    uint32_t clock;     /* of a command: what an entry that it makes knows of its use; else 0 */
};
/* The value of kv->bytes for a key outside database 0: memory_usage.c. */
uint64_t *kv_byte_counter(struct kv *kv, uint32_t db, struct slice key);
/* Finds whatever is there, expired or not. */
void kv_ref_find(struct kv *kv, uint32_t db, struct slice key, struct kv_ref *ret);
void kv_ref_find_hashed(struct kv *kv, uint32_t db, struct slice key, uint64_t hash, struct kv_ref *ret);
/* The use of a command's key where uses are counted, or not told; e may be NULL. What a new entry knows of its use: evict.c. */
uint32_t kv_entry_note_use(struct kv_ctx *c, struct kv_entry *e);
/* The last use of an entry that an effect changes; 0: unknown. */
static inline uint32_t kv_apply_clock(const struct kv *kv, uint32_t db)
{
    return GM_UNLIKELY(__atomic_load_n(&kv->counting, __ATOMIC_RELAXED)) && kv_counts_uses(kv, db) ? 0 : kv->apply_clock;
}
/* kv_ref_find for a command's key, which counts as used. */
static inline void kv_ref_look_up(struct kv_ctx *c, struct slice key, struct kv_ref *ret)
{
    bool known = key.data == c->known.data && key.len == c->known.len && key.len != 0;

    kv_ref_find_hashed(c->kv, c->db, key, known ? c->known_hash : hash_bytes(key.data, key.len), ret);
    if (GM_UNLIKELY(c->uses != KV_USES_TIMED)) {
        ret->clock = kv_entry_note_use(c, ret->e);
        return;
    }
    ret->clock = entry_clock(c->now_ms);
    if (ret->e != NULL)
        entry_use(ret->e, ret->clock);
}
void kv_note_met(struct kv_ctx *c, struct slice key); /* expire.c: it has expired */
/* For reading: an expired key is missing. */
static inline bool kv_ref_read(struct kv_ctx *c, struct slice key, struct kv_ref *ret)
{
    kv_ref_look_up(c, key, ret);
    if (ret->e != NULL && entry_is_expired(ret->e, c->now_ms)) {
        kv_note_met(c, key);
        ret->e = NULL;
        ret->slot = NULL;
    }
    return ret->e != NULL;
}
/* Removes a key that has expired, with its effect. */
void kv_ref_expired(struct kv_ctx *c, struct kv_ref *r);
/* For writing: an expired key is removed, with its effect. */
bool kv_ref_write(struct kv_ctx *c, struct slice key, struct kv_ref *ret);
/* superseded.c: the key's value is about to be replaced or removed. */
#define KV_POP_RECORDS_KEY SLICE_LIT("pops")
void kv_supersede_internal_key(const struct kv_ref *r);
static inline void kv_ref_supersede(const struct kv_ref *r)
{
    if (GM_LIKELY(r->db_index != KV_DB_INTERNAL))
        r->kv->superseded++;
    else
        kv_supersede_internal_key(r);
}
/* The same for an element, which need not exist. `new_value` is NULL for a removal. */
void kv_supersede_internal_element(const struct kv_ref *r, struct slice name, const struct slice *new_value);
/* Links a new entry at a missing key. */
void kv_ref_insert(struct kv_ref *r, struct kv_entry *e);
/* Puts another entry of the same key in place of the present one, whose memory is freed (not what it owns). */
void kv_ref_replace(struct kv_ref *r, struct kv_entry *e);
/* Removes the key and frees what it owns. */
void kv_ref_remove(struct kv_ref *r);
/* Removes the key; the caller takes over what it owns. Returns the bytes of that, which the database no longer counts. */
uint64_t kv_ref_detach(struct kv_ref *r);
/* Frees the entry alone. What it owns stays counted, and nothing is superseded. */
void kv_ref_drop_entry(struct kv_ref *r);
/* The memory of the entry and of what it owns. */
uint64_t kv_ref_bytes(const struct kv_ref *r);
/* Sets or clears (0) the TTL; may replace the entry. */
void kv_ref_expire(struct kv_ref *r, int64_t at_ms);
/* The key has changed: watchers are told. */
void kv_ref_touch(const struct kv_ref *r);
/* Removes a key that has expired; who watched it when it had expired already sees no change. */
void kv_ref_lapse(struct kv_ref *r);
/* Frees what an entry owns besides itself, at once or later, and takes it from the byte count. */
void kv_entry_release_object(struct kv *kv, struct kv_entry *e);

void kv_touched(struct kv *kv, uint32_t db, struct slice key, bool lapsed); /* watch.c; lapsed: removed because it had expired, or evicted */
void kv_touched_all(struct kv *kv, uint32_t db);                            /* watch.c: a flush */
void kv_watch_swapping(struct kv *kv, uint32_t a, uint32_t b, int64_t now_ms); /* watch.c: before a swap */
void kv_blocked_ready(struct kv *kv, uint32_t db, struct slice key); /* blocked.c: it got elements */
void kv_blocked_gone(struct kv *kv, uint32_t db, struct slice key);  /* blocked.c: a stream or one of its groups has gone */
void kv_blocked_gone_all(struct kv *kv, uint32_t db);                /* blocked.c: a flush */
/* observer.c */
void kv_observe_key(const struct kv *kv, uint32_t db, struct slice key);
void kv_observe_database(const struct kv *kv, uint32_t db);
/* Estimates the memory that is freed, with their derived data, by entries of this size that were just removed. */
uint64_t kv_bytes_with_derived(const struct kv *kv, uint32_t db, uint64_t bytes);
/* change_hook.c; called while there is a tap */
void kv_tap_writing(struct kv *kv, uint32_t db, struct slice key);
void kv_tap_lapsing(struct kv *kv, uint32_t db, struct slice key, enum kv_lapse how);
void kv_watch_fini(struct kv *kv);
void kv_blocked_fini(struct kv *kv);

/* pin.c: elements whose bytes stay while the lock is given up. */
void kv_pin(struct kv *kv, const void *element);
bool kv_is_pinned(const struct kv *kv, const void *element);
void kv_unpin_all(struct kv *kv);
void kv_take_over_let_go(struct kv *kv, struct kv *from); /* what `from` has kept for the pins of `kv` */
/* Frees what may be or contain something pinned: now, or in the background (`later`), or after the pins. */
void kv_let_go(struct kv *kv, void (*fn)(void *p), void *p, bool later);

/* Empties a database; apply.c and kv_db_flush. */
void kv_db_clear(struct kv *kv, uint32_t db);

/* ---- what apply.c calls: each finds its key and ignores one of another type ------------------------------------------ */
void kv_string_put(struct kv_ref *r, struct slice value, int64_t expire_at); /* at whatever the key held; expire_at 0: none */
int kv_string_put_range(struct kv_ref *r, uint64_t offset, struct slice part);
int kv_apply_rename(const struct kv_ref *from, struct reader *rd);
int kv_apply_list_insert(struct kv_ref *r, struct reader *rd); /* r->e is a list, or NULL: made */
int kv_apply_list_remove(struct kv_ref *r, struct reader *rd); /* the same */
/* A string's bytes; an integer is rendered into kv->scratch. */
struct slice kv_string_bytes(struct kv *kv, const struct kv_entry *e);

/* members.c: the large form of sets, hashes and sorted sets. An element is (length, bytes) or (field length, value length, field, value). */
struct order;
struct members {
    struct table table;
    uint64_t bytes;
    struct order *order; /* owned: of a sorted set; else NULL */
    bool pairs;
    bool timed; /* elements_timed */
};
struct members *members_new(enum kv_type type);
void members_free(void *m);
enum put_result { PUT_NEW, PUT_UNCHANGED, PUT_REPLACED };
enum put_result members_put(struct kv *kv, struct members *m, struct slice name, struct slice value);
/* All that an effect still lists, looking ahead (P19): a snapshot's effect may have a thousand. ERR_CORRUPT. */
int members_put_all(struct kv *kv, struct members *m, struct reader *rd);
bool members_get(const struct members *m, struct slice name, struct slice *ret_value);
bool members_del(struct kv *kv, struct members *m, struct slice name);
void members_element_parts(const void *element, bool pairs, struct slice *ret_name, struct slice *ret_value);
/* Appends the first n elements of a bucket as an effect lists them, and stops at a name or value of 128 bytes or more. Returns how many. */
unsigned members_encode_short(const struct table_bucket *b, unsigned n, bool pairs, struct buf *out);
#define MEMBERS_SHORT_BUCKET_MAX ((size_t)TABLE_SLOTS * 2 * 128) /* bytes */
void members_parts(const struct members *m, const void *element, struct slice *ret_name, struct slice *ret_value);

/* hash_set_zset.c */
/* A hash with fields that have a time to live: see field_ttl.h. */
static inline bool elements_timed(const struct kv_entry *e)
{
    if (entry_type(e) != KV_HASH)
        return false;
    return entry_encoding(e) == ENC_TABLE ? ((const struct members *)entry_object(e))->timed
                                          : ((const struct compact *)entry_object(e))->other;
}
static inline bool elements_are_intset(const struct kv_entry *e)
{
    return e->type_encoding == (KV_SET << 4 | ENC_COMPACT) && !((const struct compact *)entry_object(e))->other;
}
/* The key parts with what it holds. */
static inline void kv_ref_part(const struct kv_ref *r)
{
    if (GM_UNLIKELY(entry_type(r->e) == KV_STREAM))
        kv_blocked_gone(r->kv, r->db_index, r->key);
    if (GM_UNLIKELY(elements_timed(r->e)))
        kv_ttls_drop(r);
}
bool elements_put(struct kv_ref *r, enum kv_type type, struct slice name, struct slice value); /* r->e is one, or NULL: made; true: it is new */
bool elements_drop(struct kv_ref *r, struct slice name); /* the key stays */
uint64_t elements_count(const struct kv_entry *e);
void elements_walk(const struct kv_entry *e, kv_element_fn *fn, void *arg);
bool elements_find(const struct kv_entry *e, struct slice name, struct slice *ret_value); /* *ret_value: not of a set */
enum effect_kind elements_put_kind(enum kv_type type);
unsigned elements_parts(enum kv_type type); /* 1: names alone; 2: each with a value */

/* overwrite_as_diff.c: a collection with more elements is always a table. */
uint32_t elements_compact_max(const struct kv *kv, enum kv_type type);
/* copy_key.c: like kv_key_copy, but it may delete the source and take over its value. from->fx may be NULL. */
int kv_key_take(struct kv_ctx *from, struct slice key, struct kv_ctx *to, struct slice to_key, size_t room);

/* zset.c */
struct slice zset_score_bytes(double score, uint8_t room[8]);
bool zset_score_ok(struct slice value); /* as a record or a snapshot should have it */
struct compact *zset_compact_put(struct kv_entry *e, struct slice name, struct slice value); /* a new element in its place */

/* list.c: elements by logical index, in chunks sorted by it. Replay over a fuzzy snapshot may leave gaps between chunks, which a later
 * effect of the same replay closes (P17). */
#define KV_LIST_INDEX_MAX (INT64_C(1) << 62)
struct kv_list;
void list_free(void *l);
uint64_t list_bytes(const struct kv_list *l);
int64_t list_head(const struct kv_list *l); /* index of the first */
int64_t list_tail(const struct kv_list *l); /* index behind the last */
void list_put(struct kv *kv, struct kv_list *l, int64_t index, struct slice value);
void list_cut_head(struct kv *kv, struct kv_list *l, int64_t head); /* those below go */
void list_cut_tail(struct kv *kv, struct kv_list *l, int64_t tail); /* those at and above go */
uint32_t list_chunks(const struct kv_list *l);
bool list_is_short(const struct kv *kv, const struct kv_list *l); /* what Redis keeps as a listpack */
/* Calls fn from the first element at or above `from` until it returns false or there are no more. */
void list_walk(const struct kv_list *l, int64_t from, bool (*fn)(int64_t index, struct slice value, void *arg), void *arg);
/* The same from the last element at or below `from` towards the head. */
void list_walk_back(const struct kv_list *l, int64_t from, bool (*fn)(int64_t index, struct slice value, void *arg), void *arg);
/* A cursor over the ascending runs of indexes in a valid KV_LIST_REMOVE. */
struct list_runs {
    int64_t from, to; /* the current run [from, to); both INT64_MAX after the last */
    int64_t total;    /* elements in all runs */
    struct reader rest;
};
int64_t list_runs_next(struct list_runs *runs); /* advances; returns the length of the run it leaves */
/* As KV_LIST_INSERT and KV_LIST_REMOVE. Gaps shift like elements. */
void list_insert_at(struct kv *kv, struct kv_list *l, enum kv_end side, int64_t index, struct slice value);
void list_remove_runs(struct kv *kv, struct kv_list *l, enum kv_end side, struct list_runs runs);
/* list_cut_head or list_cut_tail, with its effect. */
void kv_list_cut(struct kv_ctx *c, struct kv_ref *r, enum kv_end end, int64_t limit);
struct kv_entry *kv_list_entry(struct kv_ref *r); /* r->e is a list, or NULL: made */

/* ---- snapshot file: snapshot.h describes it ---------------------------------------------------------------------------- */
#define SNAPSHOT_MAGIC "GMSNAP01"
#define SNAPSHOT_LEVEL 1 /* of the format (rule 10); the header has the highest of it and of the kinds in the file: raise it with the first section that is of another, and write that only when the topology has it */
#define SNAPSHOT_HEADER 56     /* magic 8, cluster id 16, partition u32, level u32, S i64, written ms i64, zero u32, CRC32C u32 of what stands before */
#define SNAPSHOT_BLOCK (64 << 10)
#define SNAPSHOT_BLOCK_HEAD 8  /* length u32, CRC32C u32 of length and payload */
#define SNAPSHOT_END 0xffffffffu /* in place of a length: the footer */
#define SNAPSHOT_FOOTER 36     /* END u32, E i64, keys u64, blocks u64, CRC32C u32 of the block CRCs, CRC32C u32 of what stands before */

#endif

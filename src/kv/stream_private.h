/* Internal structures and functions of Redis streams (stream.h). stream_blocks.c stores the entries,
 * stream_group.c the groups, consumers and pending entries, and stream_log_records.c logs and replays both.
 *
 * The stream_…, consumer_… and pending_… functions change only memory and update `bytes`. The caller accounts
 * for the change (stream_count_bytes) and adds the effect. */
#ifndef GM_KV_STREAM_PRIVATE_H
#define GM_KV_STREAM_PRIVATE_H

#include "kv/stream_id_map.h"
#include "kv/state.h"
#include "kv/stream_topic_backed.h"

/* Groups or consumers, sorted by name. The name is each object's first member. */
struct names {
    void **v; /* owned array */
    uint32_t n, cap;
};

struct kv_stream {
    struct ids blocks; /* struct block_item */
    uint64_t length;
    struct kv_stream_id last_id, max_deleted;
    uint64_t entries_added;
    struct names groups; /* struct kv_group */
    uint64_t bytes;      /* total memory */
    /* Borrowed for one command: the entries of a topic-backed stream (stream_topic_backed.h). Usually
     * NULL. */
    const struct kv_lent *lent;
};

#define STREAM_BYTES size_class(sizeof(struct kv_stream)) /* of an empty one */

/* ---- stream_blocks.c ---- */
struct kv_stream *stream_new(void);
void stream_free(void *s);
uint64_t stream_parts(const struct kv_stream *s); /* estimates the work to free it */
/* Adds or overwrites an entry with n pairs, given as 2n lslices. */
void stream_put(struct kv *kv, struct kv_stream *s, struct kv_stream_id id, uint64_t n, struct slice pairs);
bool stream_drop(struct kv_stream *s, struct kv_stream_id id);
uint64_t stream_cut(struct kv_stream *s,
                    struct kv_stream_id last); /* removes ids <= last; returns the count */
/* Finds the block with the first entry >= from. Returns its entry count, or 0, and its last id in
 * *ret_last. */
uint64_t stream_block_from(const struct kv_stream *s, struct kv_stream_id from,
                           struct kv_stream_id *ret_last);
/* Finds the last id that the trim removes. Returns false if it removes nothing. */
bool stream_cut_at(const struct kv_stream *s, const struct kv_stream_trim *how, struct kv_stream_id *ret);
bool stream_get(const struct kv_stream *s, struct kv_stream_id id, struct kv_stream_entry *ret);
/* Visits the entries in [from, to], in reverse with `back`, until `fn` returns false. */
void stream_walk(const struct kv_stream *s, struct kv_stream_id from, struct kv_stream_id to, bool back,
                 bool (*fn)(struct kv_stream_entry *e, void *arg), void *arg);
struct kv_stream_id stream_first(const struct kv_stream *s); /* 0-0 without entries */
struct kv_stream_id stream_last(const struct kv_stream *s);

/* ---- stream_group.c ---- */
struct kv_consumer {
    struct slice name; /* stored after the struct */
    int64_t seen_ms, active_ms;
    struct ids pending; /* ids only */
};
struct kv_group {
    struct slice name; /* stored after the struct */
    struct kv_stream_id last_id;
    int64_t entries_read;
    struct ids pending; /* struct pending */
    struct names consumers;
    struct ids ages;   /* stream_idle_index.c */
    uint64_t last_age; /* highest age assigned; 0: `ages` is not built */
};
struct pending {
    struct kv_stream_id id;
    struct kv_consumer *consumer; /* borrowed */
    int64_t delivered_ms;         /* pending_deliver sets it */
    uint64_t deliveries;
    uint64_t age; /* orders equal delivery times; 0: not in the group's `ages` */
};
/* Returns the index of the first name >= `name`, or n. */
uint32_t names_find(const struct names *l, struct slice name);
struct kv_group *stream_group_find(const struct kv_stream *s, struct slice name);
struct kv_group *stream_group_make(struct kv_stream *s, struct slice name); /* finds or creates */
bool stream_group_drop(struct kv_stream *s, struct slice name);
void stream_groups_free(struct kv_stream *s);
struct kv_consumer *consumer_find(const struct kv_group *g, struct slice name);
struct kv_consumer *consumer_make(struct kv_stream *s, struct kv_group *g, struct slice name);
bool consumer_drop(struct kv_stream *s, struct kv_group *g, struct slice name);
/* Makes the id pending for `c`. An existing pending entry only changes its consumer. */
struct pending *pending_put(struct kv_group *g, struct kv_consumer *c, struct kv_stream_id id);
bool pending_drop(struct kv_group *g, struct kv_stream_id id);
/* How many entries were ever added up to an id, or KV_ENTRIES_UNKNOWN. */
int64_t stream_added_up_to(const struct kv_stream *s, struct kv_stream_id id);
/* Advances the group after it delivered a new entry. */
void stream_group_advance(const struct kv_stream *s, struct kv_group *g, struct kv_stream_id id);

/* ---- stream_topic_backed.c: replace the functions above while s->lent is set ---- */
bool lent_get(const struct kv_lent *l, struct kv_stream_id id, struct kv_stream_entry *ret);
void lent_walk(const struct kv_lent *l, struct kv_stream_id from, struct kv_stream_id to, bool back,
               bool (*fn)(struct kv_stream_entry *e, void *arg), void *arg);
struct kv_stream_id lent_last(const struct kv_lent *l);
int64_t lent_lag(const struct kv_lent *l, struct kv_stream_id read);

/* ---- stream_idle_index.c ---- */
void pending_deliver(struct kv_group *g, struct pending *p, int64_t delivered_ms);
void pending_age_drop(struct kv_group *g, struct pending *p); /* call before removing `p` */
void stream_ages_forget(struct kv_stream *s);                 /* call when deleted ids may be reused */
/* Iterates over pending entries, oldest first. Skips deleted entries and those delivered since the walk
 * began. */
struct ages_walk {
    struct kv_stream *s;
    struct kv_group *g;
    struct kv_stream_id from;
    uint64_t last_age;
};
struct ages_walk stream_ages_walk(struct kv_stream *s, struct kv_group *g);
const struct pending *ages_next(struct ages_walk *w, struct kv_stream_entry *ret); /* NULL: the end */

/* ---- stream_ackdel.c ---- */
/* Like kv_stream_trim with KV_REFS_ACKED. Returns the number removed. */
uint64_t stream_trim_acked(struct kv_ctx *c, struct slice key, struct kv_stream *s,
                           const struct kv_stream_trim *how);
/* Removes the entries up to `last` from every group's pending list. */
void stream_drop_refs(struct kv_ctx *c, struct slice key, struct kv_stream *s, struct kv_stream_id last);

/* ---- stream_log_records.c ---- */
/* Returns the key's stream, and creates it if the key is missing. */
struct kv_stream *stream_entry(struct kv_ref *r);
/* Look up a command's key. Errors: ERR_NOT_FOUND, ERR_WRONG_TYPE. */
int stream_read(struct kv_ctx *c, struct slice key, struct kv_stream **ret);
int stream_write(struct kv_ctx *c, struct slice key, struct kv_ref *r, struct kv_stream **ret);
/* Charges the keyspace for the change of s->bytes since `before`. */
static inline void stream_count_bytes(struct kv *kv, const struct kv_stream *s, uint64_t before)
{
    *kv->bytes += s->bytes - before;
}
/* Applies an EFFECT_KV_STREAM_… effect. The key must be a stream or missing. May return ERR_CORRUPT. */
int stream_apply(struct kv_ref *r, enum effect_kind kind, struct slice value);
void stream_put_id(struct buf *b, struct kv_stream_id id);
void stream_state_effect(struct kv_ctx *c, struct slice key, const struct kv_stream *s);
void stream_group_effect(struct kv_ctx *c, struct slice key, const struct kv_group *g);
void stream_consumer_effect(struct kv_ctx *c, struct slice key, const struct kv_group *g,
                            const struct kv_consumer *consumer);
/* Builds effects that hold delta-encoded lists of ids. */
struct id_list {
    struct kv_ctx *c;
    struct slice key;
    enum effect_kind kind; /* KV_STREAM_PENDING, _ACK or _DEL */
    struct slice group;
    const struct kv_consumer *consumer;
    struct buf b;
    struct kv_stream_id before;
    int64_t before_ms;
};
void id_list_add(struct id_list *l, struct kv_stream_id id, const struct pending *p);
void id_list_end(struct id_list *l); /* flushes and frees */
/* Whether these names and one id fit in an effect. */
bool stream_names_fit(const struct kv *kv, struct slice group, struct slice consumer);

/* A cursor that serializes a stream as effects, for a copy or for a snapshot, which unlocks between calls.
 * Zero-initialise it. Each stream_part call fills `value` with one effect of about `max` bytes, or returns
 * false at the end. */
struct stream_parts {
    int step;
    struct kv_stream_id next;
    struct buf group, consumer; /* names to resume from */
};
bool stream_part(const struct kv_stream *s, struct stream_parts *p, size_t max, struct buf *value,
                 enum effect_kind *ret_kind);
void stream_parts_fini(struct stream_parts *p);

#endif

/* Inside of a stream (stream.h): what the files about streams share. Entries are in blocks (stream_blocks.c),
 * groups with their consumers and what is pending in stream_group.c; stream_effects.c is what effects make of
 * both.
 *
 * Functions named stream_…, consumer_… and pending_… change memory alone and keep `bytes`; whoever calls them
 * accounts for it (stream_count_bytes) and adds the effect. */
#ifndef GM_KV_STREAM_STATE_H
#define GM_KV_STREAM_STATE_H

#include "kv/stream_id_map.h"
#include "kv/state.h"
#include "kv/stream_lent.h"

/* Things with a name, sorted by it: groups, consumers. Each begins with its name. */
struct names {
    void **v; /* owned array */
    uint32_t n, room;
};

struct kv_stream {
    struct ids blocks; /* struct block_item */
    uint64_t length;
    struct kv_stream_id last_id, max_deleted;
    uint64_t entries_added;
    struct names groups; /* struct kv_group */
    uint64_t bytes;      /* of all this */
    /* Borrowed, for one command: its entries are these (stream_lent.h). NULL mostly. */
    const struct kv_lent *lent;
};

#define STREAM_BYTES size_class(sizeof(struct kv_stream)) /* of an empty one */

/* ---- stream_blocks.c ---- */
struct kv_stream *stream_new(void);
void stream_free(void *s);
uint64_t stream_parts(const struct kv_stream *s); /* how much there is to free */
/* n pairs, as 2n lslices; an entry that is there already gets them. */
void stream_put(struct kv *kv, struct kv_stream *s, struct kv_stream_id id, uint64_t n, struct slice pairs);
bool stream_drop(struct kv_stream *s, struct kv_stream_id id);
uint64_t stream_cut(struct kv_stream *s, struct kv_stream_id last); /* all up to it go; how many */
/* Of the block with the first entry that is not below `from`: its last id and how many it has; 0: none. */
uint64_t stream_block_from(const struct kv_stream *s, struct kv_stream_id from,
                           struct kv_stream_id *ret_last);
/* The last of those that are to go; false: none is. */
bool stream_cut_at(const struct kv_stream *s, const struct kv_stream_trim *how, struct kv_stream_id *ret);
bool stream_get(const struct kv_stream *s, struct kv_stream_id id, struct kv_stream_entry *ret);
/* Each in [from, to], or back from `to`, until fn returns false. */
void stream_walk(const struct kv_stream *s, struct kv_stream_id from, struct kv_stream_id to, bool back,
                 bool (*fn)(struct kv_stream_entry *e, void *arg), void *arg);
struct kv_stream_id stream_first(const struct kv_stream *s); /* 0-0 without entries */
struct kv_stream_id stream_last(const struct kv_stream *s);

/* ---- stream_group.c ---- */
struct kv_consumer {
    struct slice name; /* behind the struct */
    int64_t seen_ms, active_ms;
    struct ids pending; /* ids alone */
};
struct kv_group {
    struct slice name; /* behind the struct */
    struct kv_stream_id last_id;
    int64_t entries_read;
    struct ids pending; /* struct pending */
    struct names consumers;
    struct ids ages;   /* stream_idle_index.c */
    uint64_t last_age; /* the greatest that was given; 0: nobody has asked for that order */
};
struct pending {
    struct kv_stream_id id;
    struct kv_consumer *consumer; /* borrowed */
    int64_t delivered_ms;         /* pending_deliver sets it */
    uint64_t deliveries;
    uint64_t age; /* its place among those of one time; 0: not in the group's `ages` */
};
/* The first whose name is not in front of `name`; n: none is. */
uint32_t names_find(const struct names *l, struct slice name);
struct kv_group *stream_group_find(const struct kv_stream *s, struct slice name);
struct kv_group *stream_group_make(struct kv_stream *s, struct slice name); /* or the one that is there */
bool stream_group_drop(struct kv_stream *s, struct slice name);
void stream_groups_free(struct kv_stream *s);
struct kv_consumer *consumer_find(const struct kv_group *g, struct slice name);
struct kv_consumer *consumer_make(struct kv_stream *s, struct kv_group *g, struct slice name);
bool consumer_drop(struct kv_stream *s, struct kv_group *g, struct slice name);
/* Pending for that consumer and no other; what was there already stays but for that. */
struct pending *pending_put(struct kv_group *g, struct kv_consumer *c, struct kv_stream_id id);
bool pending_drop(struct kv_group *g, struct kv_stream_id id);
/* How many entries were ever added up to an id, or KV_ENTRIES_UNKNOWN. */
int64_t stream_added_up_to(const struct kv_stream *s, struct kv_stream_id id);
/* An entry behind the group's last one was delivered. */
void stream_group_advance(const struct kv_stream *s, struct kv_group *g, struct kv_stream_id id);

/* ---- stream_lent.c: in place of those above, while s->lent is set ---- */
bool lent_get(const struct kv_lent *l, struct kv_stream_id id, struct kv_stream_entry *ret);
void lent_walk(const struct kv_lent *l, struct kv_stream_id from, struct kv_stream_id to, bool back,
               bool (*fn)(struct kv_stream_entry *e, void *arg), void *arg);
struct kv_stream_id lent_last(const struct kv_lent *l);
int64_t lent_lag(const struct kv_lent *l, struct kv_stream_id read);

/* ---- stream_idle_index.c ---- */
void pending_deliver(struct kv_group *g, struct pending *p, int64_t delivered_ms);
void pending_age_drop(struct kv_group *g, struct pending *p); /* it is about to go */
void stream_ages_forget(struct kv_stream *s);                 /* entries may come under ids that had gone */
/* What is pending and has its entry, the oldest first, but for what is delivered since the walk began. */
struct ages_walk {
    struct kv_stream *s;
    struct kv_group *g;
    struct kv_stream_id from;
    uint64_t last_age;
};
struct ages_walk stream_ages_walk(struct kv_stream *s, struct kv_group *g);
const struct pending *ages_next(struct ages_walk *w, struct kv_stream_entry *ret); /* NULL: the end */

/* ---- stream_release.c ---- */
/* As kv_stream_trim with KV_REFS_ACKED. How many went. */
uint64_t stream_trim_acked(struct kv_ctx *c, struct slice key, struct kv_stream *s,
                           const struct kv_stream_trim *how);
/* The entries up to `last` are pending in no group any longer. */
void stream_drop_refs(struct kv_ctx *c, struct slice key, struct kv_stream *s, struct kv_stream_id last);

/* ---- stream_effects.c ---- */
/* The stream of a key, made when it is missing. */
struct kv_stream *stream_entry(struct kv_ref *r);
/* Of a command's key. ERR_NOT_FOUND, ERR_WRONG_TYPE. */
int stream_read(struct kv_ctx *c, struct slice key, struct kv_stream **ret);
int stream_write(struct kv_ctx *c, struct slice key, struct kv_ref *r, struct kv_stream **ret);
/* What a change took or gave back since `before` was s->bytes. */
static inline void stream_count_bytes(struct kv *kv, const struct kv_stream *s, uint64_t before)
{
    *kv->bytes += s->bytes - before;
}
/* An effect of kind EFFECT_KV_STREAM_…; the key is a stream or missing. ERR_CORRUPT. */
int stream_apply(struct kv_ref *r, enum effect_kind kind, struct slice value);
void stream_put_id(struct buf *b, struct kv_stream_id id);
void stream_state_effect(struct kv_ctx *c, struct slice key, const struct kv_stream *s);
void stream_group_effect(struct kv_ctx *c, struct slice key, const struct kv_group *g);
void stream_consumer_effect(struct kv_ctx *c, struct slice key, const struct kv_group *g,
                            const struct kv_consumer *consumer);
/* Lists of ids, as few bytes as their order allows. */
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
void id_list_end(struct id_list *l); /* adds what is left, and frees */
/* Whether an effect holds one id beside these names. */
bool stream_names_fit(const struct kv *kv, struct slice group, struct slice consumer);

/* A stream as the effects that make it: of a snapshot, which gives the lock up in between, or a copy. Zeroed
 * at the beginning; each call fills `value` with about `max` bytes of one effect. False: there is no more. */
struct stream_parts {
    int step;
    struct kv_stream_id next;
    struct buf group, consumer; /* names from which to go on */
};
bool stream_part(const struct kv_stream *s, struct stream_parts *p, size_t max, struct buf *value,
                 enum effect_kind *ret_kind);
void stream_parts_fini(struct stream_parts *p);

#endif

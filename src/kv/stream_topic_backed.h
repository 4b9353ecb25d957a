/* Topic-backed streams. Their entries are a topic's records, which are lent to the functions of stream.h for
 * one command. The keyspace stores only the consumer groups, in an empty stream (the stub) that is identified
 * by max_deleted = {UINT64_MAX, topic id}.
 *
 * An id's sequence part is the record's offset. All but the window functions need the partition lock. */
#ifndef GM_KV_STREAM_TOPIC_BACKED_H
#define GM_KV_STREAM_TOPIC_BACKED_H

#include "kv/stream.h"

/* A buffer of entries in ascending order. Zero-initialised means empty. Single-threaded. */
struct kv_window {
    struct buf index, items;
};
/* Appends an entry. An entry without pairs records that this id does not exist. */
void kv_window_entry(struct kv_window *w, struct kv_stream_id id);
void kv_window_pair(struct kv_window *w, struct slice name, struct slice value);
/* A complete entry. Each item is a uvarint of twice its length, then the bytes. `names` is static; if it is
 * NULL, each name precedes its value in `items`. */
struct kv_window_items {
    uint64_t pairs;
    const uint8_t *names;
    struct slice items;
};
void kv_window_put(struct kv_window *w, struct kv_stream_id id, const struct kv_window_items *e);
void kv_window_drop(struct kv_window *w, size_t n); /* the first n */
size_t kv_window_count(const struct kv_window *w);
size_t kv_window_find(const struct kv_window *w, struct kv_stream_id from); /* first index with id >= from */
struct kv_stream_id kv_window_id(const struct kv_window *w, size_t i);
static inline size_t kv_window_bytes(const struct kv_window *w)
{
    return w->index.len + w->items.len;
}
void kv_window_clear(struct kv_window *w);
void kv_window_fini(struct kv_window *w);

struct kv_stream;
struct kv_lent {
    struct slice key;
    uint64_t topic_id;
    uint64_t start, end; /* offsets that can be read */
    /* Borrowed, or NULL. It holds every entry that the command will iterate over or return. An id that is not
     * in the window is assumed to exist. */
    const struct kv_window *window;
    struct kv_stream_id first; /* the topic's first id, or 0-0; set by kv_lent_bounds */
    /* private */
    struct kv_lent *next;
    struct kv_stream *stream;
    bool has_stub;
    struct kv_stream_id last_id;
};

/* Returns false if the key holds an ordinary value. */
bool kv_lent_allowed(struct kv_ctx *c, struct slice key);
enum kv_lend_for { KV_LEND_READ, KV_LEND_WRITE, KV_LEND_NEW_GROUP };
/* From here until kv_lent_end the key is a stream with these entries. */
void kv_lent_begin(struct kv_ctx *c, struct kv_lent *l, enum kv_lend_for use);
void kv_lent_bounds(struct kv_lent *l, struct kv_stream_id first, struct kv_stream_id last);
void kv_lent_end(struct kv_ctx *c, struct kv_lent *l);
/* Deletes the consumer groups of a deleted topic. */
void kv_lent_forget(struct kv_ctx *c, struct slice key, uint64_t topic_id);

#endif

/* A stream whose entries are not in the keyspace: they are a topic's records, and are lent to the functions of
 * stream.h for one command. Only its groups are kept here, in a stream without entries (the stub), which is
 * known by its max_deleted: UINT64_MAX and the topic's id.
 *
 * The second half of an id is the record's offset. Under the partition's lock, but for the window. */
#ifndef GM_KV_STREAM_LENT_H
#define GM_KV_STREAM_LENT_H

#include "kv/stream.h"

/* Some entries, ascending. Zeros are an empty one; it belongs to one thread. */
struct kv_window {
    struct buf index, items;
};
/* Begins an entry behind the others. Without pairs it says that there is none of this id. */
void kv_window_entry(struct kv_window *w, struct kv_stream_id id);
void kv_window_pair(struct kv_window *w, struct slice name, struct slice value);
/* A whole entry. An item is a uvarint of twice its length, and the bytes. `names` is static; where it is NULL
 * they stand in `items`, each in front of its value. */
struct kv_window_items {
    uint64_t pairs;
    const uint8_t *names;
    struct slice items;
};
void kv_window_put(struct kv_window *w, struct kv_stream_id id, const struct kv_window_items *e);
void kv_window_drop(struct kv_window *w, size_t n); /* the first n */
size_t kv_window_count(const struct kv_window *w);
size_t kv_window_find(const struct kv_window *w, struct kv_stream_id from); /* the first that is not below */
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
    /* Borrowed; NULL: none. It has every entry that the command will walk over or be told of. One that it
     * knows nothing of is taken to be there. */
    const struct kv_window *window;
    struct kv_stream_id first; /* of all entries, or 0-0; set by kv_lent_edges */
    /* private */
    struct kv_lent *next;
    struct kv_stream *stream;
    bool has_stub;
    struct kv_stream_id last_id;
};

/* False: the key is an ordinary one. */
bool kv_lent_may(struct kv_ctx *c, struct slice key);
enum kv_lend_for { KV_LEND_READ, KV_LEND_WRITE, KV_LEND_NEW_GROUP };
/* From here until kv_lent_end the key is a stream with these entries. */
void kv_lent_begin(struct kv_ctx *c, struct kv_lent *l, enum kv_lend_for use);
void kv_lent_edges(struct kv_lent *l, struct kv_stream_id first, struct kv_stream_id last);
void kv_lent_end(struct kv_ctx *c, struct kv_lent *l);
/* The topic is gone: so are its groups. */
void kv_lent_forget(struct kv_ctx *c, struct slice key, uint64_t topic_id);

#endif

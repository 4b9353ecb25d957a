/* An ordered map keyed by stream id, used for a stream's blocks and a group's pending entries.
 *
 * It is a sorted array of sorted pages of up to 256 items. A lookup takes two binary searches. Appending and
 * removing from the front move no other items, and a change in the middle moves at most one page. An item
 * starts with its id; the caller defines the rest. Inserts and removals invalidate item pointers. */
#ifndef GM_KV_STREAM_ID_MAP_H
#define GM_KV_STREAM_ID_MAP_H

#include "kv/stream.h"

struct ids {
    struct ids_page **pages; /* owned */
    uint32_t n, cap;         /* pages */
    uint32_t size;           /* of an item, a multiple of 8 */
    uint64_t count;          /* items */
    uint64_t *bytes;         /* borrowed; memory counter, in allocator size classes */
};

struct ids_pos {
    uint32_t page, item;
};

void ids_init(struct ids *m, uint32_t size, uint64_t *bytes);
/* Frees the pages. The caller first frees anything that the items own. */
void ids_fini(struct ids *m);
/* Returns the position of the first item >= id, or the end position. */
struct ids_pos ids_find(const struct ids *m, struct kv_stream_id id);
void *ids_at(const struct ids *m, struct ids_pos at); /* NULL at the end position */
void *ids_get(const struct ids *m, struct kv_stream_id id);
/* Move to the next or previous item. Return false if there is none. */
bool ids_next(const struct ids *m, struct ids_pos *at);
bool ids_prev(const struct ids *m, struct ids_pos *at);
/* Inserts a zeroed item with this id, which must not exist yet. */
void *ids_add(struct ids *m, struct kv_stream_id id);
void ids_remove(struct ids *m, struct ids_pos at);
bool ids_drop(struct ids *m, struct kv_stream_id id); /* false: it was not there */
bool ids_is_valid(const struct ids *m);               /* checks the invariants; for tests */

#endif

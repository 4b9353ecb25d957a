/* Items under a stream's ids, in their order: the nodes of a stream, and what is pending in a group.
 *
 * Sorted pages of up to 256 items under one sorted array of pages, so that an id is found by two binary
 * searches, the end grows and the front goes without moving others, and a change in the midst moves a page's
 * items at most. An item begins with its id; the rest is its user's. Items move when others come and go. */
#ifndef GM_KV_STREAM_ID_MAP_H
#define GM_KV_STREAM_ID_MAP_H

#include "kv/stream.h"

struct ids {
    struct ids_page **pages; /* owned */
    uint32_t n, room;        /* pages */
    uint32_t size;           /* of an item, a multiple of 8 */
    uint64_t count;          /* items */
    uint64_t *bytes;         /* borrowed: counts the memory, in the allocator's classes */
};

struct ids_place {
    uint32_t page, item;
};

void ids_init(struct ids *m, uint32_t size, uint64_t *bytes);
/* Frees the pages; what items own has to go before. */
void ids_fini(struct ids *m);
/* The first item that is not below the id; behind the last one there is a place, too. */
struct ids_place ids_find(const struct ids *m, struct kv_stream_id id);
void *ids_at(const struct ids *m, struct ids_place at); /* NULL behind the last */
void *ids_get(const struct ids *m, struct kv_stream_id id);
/* The place moves to the next item, or to the one before; false: there is none. */
bool ids_next(const struct ids *m, struct ids_place *at);
bool ids_prev(const struct ids *m, struct ids_place *at);
/* A new item, zero but for its id, which is not there yet. */
void *ids_add(struct ids *m, struct kv_stream_id id);
void ids_remove(struct ids *m, struct ids_place at);
bool ids_drop(struct ids *m, struct kv_stream_id id); /* false: it was not there */
bool ids_is_sound(const struct ids *m);               /* checks the invariants; for tests */

#endif

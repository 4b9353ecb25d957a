/* A write-once hash table from queue id to record. Ids are stored in the table, so a lookup touches only the
 * matching record. */
#ifndef GM_SERVER_STATUS_QUEUE_ID_MAP_H
#define GM_SERVER_STATUS_QUEUE_ID_MAP_H

#include "base/slice.h"

struct api_by_id {
    struct api_by_id_entry *places; /* owned; in insertion order from index 1; NULL if empty */
    uint32_t *chains;               /* owned; first entry per bucket; 0: none */
    uint32_t chain_count, count;
};

void api_by_id_init(struct api_by_id *t, size_t most);
void api_by_id_fini(struct api_by_id *t);
/* The record is borrowed. No queue has the id 0. */
void api_by_id_put(struct api_by_id *t, uint64_t id, struct slice record);
struct slice api_by_id_find(const struct api_by_id *t, uint64_t id); /* SLICE_NONE if absent */
void api_by_id_prefetch(const struct api_by_id *t, const uint64_t *ids, size_t count); /* before lookups */

#endif

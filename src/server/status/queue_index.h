/* Records by the ids of their queues: a table that is filled once. The ids stand in it, so that a
 * search among very many touches no record but its own. */
#ifndef GM_SERVER_STATUS_QUEUE_INDEX_H
#define GM_SERVER_STATUS_QUEUE_INDEX_H

#include "base/slice.h"

struct api_by_id {
    struct api_place *places; /* owned; from 1 on, in the order in which they were put; NULL: it is empty */
    uint32_t *chains;         /* owned; the first place of each; 0: none */
    uint32_t chain_count, count;
};

void api_by_id_init(struct api_by_id *t, size_t most);
void api_by_id_fini(struct api_by_id *t);
/* The record is borrowed. No queue has the id 0. */
void api_by_id_put(struct api_by_id *t, uint64_t id, struct slice record);
struct slice api_by_id_find(const struct api_by_id *t, uint64_t id); /* SLICE_NONE: it has none */
void api_by_id_foresee(const struct api_by_id *t, const uint64_t *ids, size_t count); /* are found next */

#endif

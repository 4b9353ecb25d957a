/* What a query needs from the node that runs it. */
#ifndef GM_SEARCH_SOURCE_H
#define GM_SEARCH_SOURCE_H

#include "kv/kv.h"
#include "search/meter.h"

struct search_source {
    struct search_meter meter;
    int64_t now_ms;
    /* Whether the query covers documents in this place. NULL: all. */
    bool (*covers)(const struct search_source *s, uint32_t partition, uint32_t slot);
    double share;  /* about this part of the index is covered */
    bool is_alone; /* no other node contributes rows */
    /* Locks a partition. *ret_changed: a key may differ from the index as the query found it. NULL: the error is set. */
    struct kv_ctx *(*enter)(struct search_source *s, uint32_t partition, bool *ret_changed);
    void (*leave)(struct search_source *s);
};

#endif

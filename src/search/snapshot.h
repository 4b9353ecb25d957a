/* A query's view of an index. The documents that it sees, and all terms, stay allocated until it ends. */
#ifndef GM_SEARCH_SNAPSHOT_H
#define GM_SEARCH_SNAPSHOT_H

#include "search/index_private.h"
#include "search/source.h"

struct search_snapshot {
    struct search_index *index;   /* borrowed */
    struct search_source *source; /* borrowed */
    struct search_meter *meter;   /* borrowed */
    uint64_t version;
    uint32_t id_limit;
    uint64_t work; /* since the lock was last offered to others */
    struct list node;
};

/* Takes the shared lock. Release it with search_index_unlock before the end. */
void search_snapshot_begin(struct search_snapshot *s, struct search_index *x, struct search_source *source);
void search_snapshot_end(struct search_snapshot *s);
/* Counts work, as search_meter_add. It may release the lock for a moment, which invalidates positions in
 * dictionaries and postings and the addresses of slots. */
bool search_snapshot_work(struct search_snapshot *s, uint64_t work);

static inline bool search_snapshot_sees(const struct search_snapshot *s, uint32_t id)
{
    const struct document_slot *slot = &s->index->slots[id];

    return slot->since <= s->version && s->version < slot->until &&
           (slot->expire_ms == 0 || slot->expire_ms > s->source->now_ms) &&
           (s->source->covers == NULL || s->source->covers(s->source, slot->partition, slot->slot));
}

static inline const struct search_document *search_snapshot_document(const struct search_snapshot *s,
                                                                     uint32_t id)
{
    return s->index->slots[id].document;
}

#endif

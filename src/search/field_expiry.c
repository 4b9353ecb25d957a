/* Orders the current documents that have expiring hash fields by partition, time and id. */
#include "search/index_private.h"

enum { WIDTH = 2, TIME_BITS = 48, STEP_DOCUMENTS = 128 };

static uint64_t order_of(uint32_t partition, uint64_t at_ms)
{
    return (uint64_t)partition << TIME_BITS | MIN_OF(at_ms, (UINT64_C(1) << TIME_BITS) - 1);
}

static bool has_lower_id(const uint64_t *entry, const void *id)
{
    return entry[1] < *(const uint32_t *)id;
}

static struct sorted_position seek(const struct search_index *x, uint32_t partition, uint64_t at_ms,
                                   uint32_t id)
{
    return sorted_seek(&x->by_stale_time, WIDTH, order_of(partition, at_ms), has_lower_id, &id);
}

void document_set_stale_time(struct search_index *x, struct search_document *d, int64_t at_ms)
{
    if (d->stale_ms == (uint64_t)at_ms)
        return;
    if (d->stale_ms != 0)
        sorted_remove(&x->by_stale_time, WIDTH, seek(x, d->partition, d->stale_ms, d->id));
    d->stale_ms = (uint64_t)at_ms;
    if (d->stale_ms != 0) {
        uint64_t *entry = sorted_insert(&x->by_stale_time, WIDTH, seek(x, d->partition, d->stale_ms, d->id));

        entry[0] = order_of(d->partition, d->stale_ms);
        entry[1] = d->id;
        x->had_stale_times = true;
    }
}

bool search_index_each_stale(struct search_index *x, int64_t now_ms,
                             bool (*fn)(void *arg, uint32_t partition, struct slice key), void *arg)
{
    struct sorted_position at = {0};
    const uint64_t *entry;
    bool found = false;

    if (!x->had_stale_times)
        return false;
    index_lock_shared(x);
    while ((entry = sorted_entry(&x->by_stale_time, at)) != NULL) {
        uint32_t partition = (uint32_t)(entry[0] >> TIME_BITS);
        uint64_t last = order_of(partition, (uint64_t)now_ms);

        for (unsigned i = 0; i < STEP_DOCUMENTS && entry != NULL && entry[0] <= last; i++) {
            if (!fn(arg, partition, document_key(x->slots[entry[1]].document)))
                break;
            found = true;
            at = sorted_next(&x->by_stale_time, WIDTH, at);
            entry = sorted_entry(&x->by_stale_time, at);
        }
        at = seek(x, partition, UINT64_MAX, SEARCH_NO_ID);
    }
    search_index_unlock(x);
    return found;
}

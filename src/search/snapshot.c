/* Snapshots, and the index's lock. That is no pthread rwlock, because those let either queries or the
 * indexer starve. */
#include "search/snapshot.h"

enum { WRITER = -1, HOLD_WORK = 16 * SEARCH_METER_INTERVAL }; /* about a millisecond */

static void acquire(struct search_index *x, bool exclusive) REQUIRES(x->mutex)
{
    uint32_t ticket = x->tickets++;

    while (ticket != x->admitted || (exclusive ? x->holders != 0 : x->holders == WRITER))
        pthread_cond_wait(&x->turn, &x->mutex.m);
    x->holders = exclusive ? WRITER : x->holders + 1;
    if (++x->admitted != x->tickets && !exclusive)
        pthread_cond_broadcast(&x->turn);
}

void search_index_lock(struct search_index *x)
{
    mutex_lock(&x->mutex);
    acquire(x, true);
    mutex_unlock(&x->mutex);
}

void index_lock_shared(struct search_index *x)
{
    mutex_lock(&x->mutex);
    acquire(x, false);
    mutex_unlock(&x->mutex);
}

void search_index_unlock(struct search_index *x)
{
    mutex_lock(&x->mutex);
    CHECK(x->holders != 0);
    x->holders = x->holders == WRITER ? 0 : x->holders - 1;
    if (x->holders == 0 && x->admitted != x->tickets)
        pthread_cond_broadcast(&x->turn);
    mutex_unlock(&x->mutex);
}

void search_snapshot_begin(struct search_snapshot *s, struct search_index *x, struct search_source *source)
{
    mutex_lock(&x->mutex);
    acquire(x, false);
    *s = (struct search_snapshot){.index = x,
                                  .source = source,
                                  .meter = &source->meter,
                                  .version = x->version,
                                  .id_limit = x->slot_count};
    list_push_back(&x->snapshots, &s->node);
    mutex_unlock(&x->mutex);
}

void search_snapshot_end(struct search_snapshot *s)
{
    mutex_lock(&s->index->mutex);
    list_remove(&s->node);
    mutex_unlock(&s->index->mutex);
}

uint64_t index_oldest_version(struct search_index *x)
{
    uint64_t version = SEARCH_CURRENT;

    mutex_lock(&x->mutex);
    if (!list_empty(&x->snapshots))
        version = LIST_ENTRY(x->snapshots.next, struct search_snapshot, node)->version;
    mutex_unlock(&x->mutex);
    return version;
}

bool search_snapshot_work(struct search_snapshot *s, uint64_t work)
{
    s->work += work;
    if (s->work >= HOLD_WORK) {
        s->work = 0;
        search_index_unlock(s->index);
        index_lock_shared(s->index);
    }
    return search_meter_add(s->meter, work);
}

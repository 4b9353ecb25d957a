/* Applies the total retention and stores the start offsets. It sends no request, so it also works while the
 * bucket is unreachable. Its rounds start those of the other threads. */
#include "base/clock.h"
#include "base/err.h"
#include "cluster/topology/cluster_link.h"
#include "io/blocking.h"
#include "server/tiering/private.h"
#include "stream/redis_entries.h"

enum { UNUSED_US = 30000000 };

int64_t tier_expired_end(struct remote_tier *tier, struct stream *s, const struct remote_expiry *e)
{
    struct tiering *t = tiering_of(tier);
    const struct catalog *c;
    struct tiered p;
    int64_t end;

    if (!tiered_init(&p, t, s))
        return 0;
    mutex_lock(&t->lock);
    c = catalogs_find(t, &p);
    end = c == NULL ? 0 : catalog_expired_end(c, e);
    mutex_unlock(&t->lock);
    return end;
}

static void follow_catalog(struct tiered *p)
{
    struct tiering *t = p->tiering;
    struct catalog *c;

    mutex_lock(&t->lock);
    c = catalogs_find(t, p);
    if (c != NULL && c->sequence == p->state.sequence) {
        catalog_trim(c, p->state.start);
        if (c->bytes != 0) /* otherwise this node may look in the wrong place */
            p->state.bytes = c->bytes;
    }
    mutex_unlock(&t->lock);
}

static int set_start(struct tiered *p, void *arg)
{
    int64_t start = p->state.start, end = p->state.end;
    uint64_t bytes = p->state.bytes;

    (void)arg;
    if (p->state.generation == 0)
        return 0;
    follow_catalog(p);
    if (tiered_has_gap(p) && stream_start(p->stream) > end)
        return ERR_AGAIN; /* the objects of the gap must be linked first */
    if (start < end || tiered_may_be_outdated(p))
        tier_state_trim(&p->state, stream_start(p->stream));
    return p->state.start != start || p->state.end != end || p->state.bytes != bytes;
}

int tier_store_start(struct remote_tier *tier, struct stream *s)
{
    struct tiered p;
    int err;

    if (!tiered_init(&p, tiering_of(tier), s))
        return 0;
    p.stream = s;
    bg_set_blocked(true);
    err = tiered_update(&p, set_start, NULL);
    bg_set_blocked(false);
    return err;
}

static int truncate_at(struct tiered *p, void *offset)
{
    if (p->state.generation == 0 || p->state.end <= *(int64_t *)offset)
        return 0;
    tier_state_set_end(&p->state, *(int64_t *)offset);
    return 1;
}

static void retain(struct tiered *p, void *leads_any)
{
    int64_t now_ms = clock_wall_ms(), end, start;
    struct buf ignored = {0};

    *(bool *)leads_any = true;
    if (p->state.generation == 0 || tiered_lost_its_log(p))
        return;
    end = stream_align_with_remote(p->stream);
    if (end != INT64_MAX && tiered_update(p, truncate_at, &end) != 0)
        return;
    (void)entries_trim(p->stream, p->state.start, &start); /* a former leader may have stored it */
    (void)stream_retain(p->stream, &p->total, now_ms);
    /* Early, because the other cluster's later uploads could fill a gap that a trim has left. */
    if (tiered_update(p, set_start, NULL) == 0 && tiered_own_index(p) != p->state.writer)
        (void)tiered_update(p, tiered_take_over, &ignored);
    buf_fini(&ignored); /* the next upload reports it */
}

static bool needs_collector(struct tiering *t)
{
    bool is_standby = topo_is_standby(topology_pin(t->server->topology));

    topology_unpin(t->server->topology);
    return is_standby || t->collection.continues || topology_is_leading(t->server->topology);
}

uint64_t tier_retention_round(void *tiering)
{
    struct tiering *t = tiering;
    uint64_t now_us = clock_mono_us(), unused_us = now_us - MIN_OF(now_us, (uint64_t)UNUSED_US);
    bool leads_any = false;

    if (!tiering_is_active(t))
        return now_us + ROUND_US;
    tiered_each(t, 0, 1, retain, &leads_any);
    for (unsigned i = 0; i < UPLOADERS && leads_any; i++)
        (void)service_thread_wake(&t->uploaders[i].thread);
    if (t->has_states && needs_collector(t))
        (void)service_thread_wake(&t->collector);
    cache_drop_unused(t, engine_memory_is_short(ENGINE_TOPICS) ? now_us - ROUND_US : unused_us);
    catalogs_drop_unused(t, unused_us);
    return clock_mono_us() + ROUND_US;
}

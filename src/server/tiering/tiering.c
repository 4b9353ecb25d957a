#include "base/diag.h"
#include "base/mem.h"
#include "server/tiering/private.h"

static bool tier_range(struct remote_tier *tier, const struct stream *s, struct remote_range *ret)
{
    struct tiered p;

    if (GM_LIKELY(!tiering_of(tier)->has_states) || !tiered_init(&p, tiering_of(tier), s))
        return false;
    *ret = (struct remote_range){p.state.start, p.state.end, p.state.max_timestamp,
                                 tiered_own_index(&p) != p.state.writer, tiered_may_be_outdated(&p)};
    return true;
}

int tiering_open(struct server *s) NO_THREAD_SAFETY_ANALYSIS
{
    struct tiering *t = mem_zalloc(sizeof(*t));
    struct buf why = {0};
    int err = 0;

    t->tier =
        (struct remote_tier){tier_range, tier_read, tier_skip_older, tier_expired_end, tier_store_start};
    t->server = s;
    mutex_init(&t->lock);
    mutex_init(&t->claim_lock);
    cond_init_monotonic(&t->loaded);
    list_init(&t->cache);
    service_thread_init(&t->retention, "tier-retention", tier_retention_round, t);
    service_thread_init(&t->collector, "tier-collector", tier_collector_round, t);
    for (struct uploader *u = t->uploaders; u < t->uploaders + UPLOADERS; u++) {
        u->tiering = t;
        service_thread_init(&u->thread, "tier-upload", tier_upload_round, u);
    }
    s->tiering = t;
    if (s->config->s3_bucket[0] != '\0')
        err = s3_open(s->config, s->config->s3_bucket, s->config->s3_prefix, &why, &t->s3);
    if (err != 0)
        diag_error("the s3 options are invalid", "error=\"%.*s\"", (int)why.len, (const char *)why.data);
    buf_fini(&why);
    return err;
}

void tiering_init_streams(struct server *s)
{
    stream_table_set_remote_tier(s->streams, &s->tiering->tier);
}

void tiering_follow(struct server *s, const struct topology *next)
{
    struct tiering *t = s->tiering;

    if (!t->has_states && (topo_has_tier_states(next, 0) || topo_config(next, TIER_CLAIM_SETTING).len != 0))
        t->has_states = true;
    if (!t->started && (t->has_states || t->s3 != NULL))
        t->started = service_thread_wake(&t->retention);
}

void tiering_stop(struct server *s)
{
    struct tiering *t = s->tiering;

    if (t == NULL)
        return;
    t->stopping = true;
    if (t->s3 != NULL)
        s3_cancel(t->s3);
    service_thread_stop(&t->retention);
    service_thread_stop(&t->collector);
    for (unsigned i = 0; i < UPLOADERS; i++)
        service_thread_stop(&t->uploaders[i].thread);
}

void tiering_free(struct server *s)
{
    struct tiering *t = s->tiering;

    if (t == NULL)
        return;
    service_thread_fini(&t->retention);
    service_thread_fini(&t->collector);
    for (unsigned i = 0; i < UPLOADERS; i++) {
        service_thread_fini(&t->uploaders[i].thread);
        buf_fini(&t->uploaders[i].object);
    }
    cache_drop_unused(t, UINT64_MAX);
    catalogs_drop_unused(t, UINT64_MAX);
    s3_close(t->s3);
    pthread_cond_destroy(&t->loaded);
    mutex_fini(&t->claim_lock);
    mutex_fini(&t->lock);
    mem_free(t);
}

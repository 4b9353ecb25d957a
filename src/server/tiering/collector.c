/* Decides when the controller renews the cluster's claim and sweeps the bucket. */
#include "base/clock.h"
#include "server/tiering/private.h"

enum {
    SWEEPS_PER_GRACE = 72,
    INTERVAL_MAX_S = 3600,
    SWEEP_MS = 60000, /* the claims are then read again */
    RETRY_S = 10,
    REST_FACTOR = 4, /* after a renewal, relative to its duration */
};

#define SECONDS(s) ((uint64_t)(s)*1000000)

static void collect(struct tiering *t)
{
    struct collection *c = &t->collection;
    uint64_t interval_us =
        SECONDS(MIN_OF(MAX_OF(tiering_grace_s(t) / SWEEPS_PER_GRACE, 1u), (uint32_t)INTERVAL_MAX_S));
    uint64_t begun_us = clock_mono_us(), idle_us = c->swept_us == 0 ? UINT64_MAX : begun_us - c->swept_us;
    struct tier_digest digest = tier_digest_of(t);
    bool sweeps = c->continues || idle_us >= SECONDS(INTERVAL_MAX_S) ||
                  (idle_us >= interval_us && (c->pending || digest.starts != c->claimed.starts));
    struct sweep_result result;
    struct claims claims = {0};
    struct buf why = {0};
    int err;

    if (!sweeps && digest.topics == c->claimed.topics)
        return;
    err = tier_renew_claim(t, &claims, &why);
    c->next_us = clock_mono_us() + MIN_OF(REST_FACTOR * (clock_mono_us() - begun_us), SECONDS(RETRY_S));
    if (err == 0) {
        c->claimed = digest;
        c->pending = true;
    }
    if (err == 0 && sweeps) {
        c->continues = false;
        c->swept_us = begun_us;
        err = bucket_sweep(t->s3, &claims, SWEEP_MS, SLICE_NONE, &result, &why);
        c->pending = result.pending || err != 0;
        c->continues |= result.unfinished;
    }
    if (err != 0)
        c->next_us = clock_mono_us() + MIN_OF(interval_us, SECONDS(RETRY_S));
    tiering_report(t, TIER_DELETE, &why);
    claims_fini(&claims);
}

uint64_t tier_collector_round(void *tiering)
{
    struct tiering *t = tiering;

    tier_check_history(t);
    if (t->s3 != NULL && clock_mono_us() >= t->collection.next_us &&
        (t->collection.continues || topology_is_leading(t->server->topology)))
        collect(t);
    return SERVICE_IDLE;
}

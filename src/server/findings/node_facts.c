/* What a node adds to its statistics for a diagnosis. Nothing here waits for a disk, a partition or a bucket,
 * because those may be the problem. */
#include "base/clock.h"
#include "io/tls.h"
#include "log/fsync_waits.h"
#include "protocols/resp/admin/write_blockers.h"
#include "protocols/resp/ignored_redirects.h"
#include "server/findings/private.h"
#include "server/pops/pops.h"
#include "config/database_settings.h"
#include "server/tiering/tiering.h"

struct first_expiry {
    int64_t time_s;
    json_t *facts;
};

static void note_certificate(void *arg, const struct tls_certificate *c)
{
    struct first_expiry *first = arg;
    char text[CLOCK_TEXT];

    if (c->not_after_s >= first->time_s)
        return;
    first->time_s = c->not_after_s;
    json_object_set_new(first->facts, "certificate",
                        json_pack("{s:o, s:s, s:b}", "file", admin_json_slice(slice_str(c->file)), "expires",
                                  clock_text(c->not_after_s * 1000, text), "expired",
                                  c->not_after_s * 1000 <= clock_wall_ms()));
}

/* An idle node does not sync, so its last round counts only for a while. */
static json_int_t fsync_ms(struct server *s)
{
    uint64_t running_ms = log_store_sync_age_ms(s->logs);
    struct log_store_stats logs;

    log_store_stats(s->logs, &logs);
    if (progress_stalled_ms(s, FINDING_DISK_SLOW, SLICE_LIT(""), 0, (int64_t)logs.sync_rounds) >
        stall_limit_ms(s))
        return (json_int_t)running_ms;
    return (json_int_t)MAX_OF(running_ms, logs.sync_last_us / 1000);
}

static bool lacks_disk(struct server *s)
{
    struct log_store_stats logs;

    log_store_stats(s->logs, &logs);
    return logs.disk_free / 4 < (uint64_t)s->config->log_disk_reserve ||
           !log_store_engine_may_grow(s->logs, ENGINE_QUEUES) ||
           !log_store_engine_may_grow(s->logs, ENGINE_TOPICS);
}

json_t *node_facts(struct server *s)
{
    json_t *facts = json_pack("{s:I, s:I, s:I, s:o, s:o, s:b}", "fsync_ms", fsync_ms(s), "cpu_percent",
                              (json_int_t)s->findings->cpu_percent, "corrupt_replicas",
                              (json_int_t)s->ops->corrupt_replicas(s), "transactions", open_transactions(s),
                              "blocked", blocked_topic_partitions(s), "evicts", resp_evicts_any_key(s->resp));
    uint64_t wait_us = fsync_waits_typical_us(log_store_redis_waits(s->logs), clock_mono_us());
    char client[IGNORED_REDIRECTS_CLIENT_MAX];
    struct buf failure = {0};

    if (wait_us != 0 && config_ack_of(s->config, CONFIG_ANY_DATABASE) >= CONFIG_ACK_QUORUM)
        json_object_set_new(facts, "redis_wait_ms", json_integer((json_int_t)(wait_us / 1000)));
    if (s->tls != NULL)
        tls_each_certificate(
            s->tls, note_certificate,
            &(struct first_expiry){clock_wall_ms() / 1000 + CERTIFICATE_WARNING_DAYS * 86400, facts});
    json_object_set_new(facts, "undecided_pops", json_integer((json_int_t)pops_undecided_count(s)));
    if (ignored_redirects_client(s->resp, client))
        json_object_set_new(facts, "ignores_redirects", admin_json_slice(slice_str(client)));
    if (lacks_disk(s))
        json_object_set_new(facts, "largest", largest_logs(s));
    if (tiering_recent_failure(s, &failure))
        json_object_set_new(facts, "bucket_failure", admin_json_slice(buf_slice(&failure)));
    buf_fini(&failure);
    return facts;
}

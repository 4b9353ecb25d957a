/* Sizes, metrics, failures and the doctor's check. */
#include <stdio.h>

#include "base/clock.h"
#include "base/diag.h"
#include "base/err.h"
#include "cluster/topology/identity.h"
#include "metrics/prometheus_format.h"
#include "protocols/kafka/tiered_configs.h"
#include "server/tiering/private.h"

enum { WRITE_PROBE_US = 600000000, UNREACHABLE_US = 10000000, ABANDONED_S = 2 * 86400 };

void tiering_report(struct tiering *t, enum tier_operation operation, struct buf *why)
{
    if (why->len != 0 && !t->stopping) {
        t->errors[operation]++;
        DIAG_EVERY(DIAG_WARN, "tiered storage has failed", "error=\"%s\"", s3_text(why));
        mutex_lock(&t->lock);
        snprintf(t->failure, sizeof(t->failure), "%s", s3_text(why));
        t->failed_us = clock_mono_us();
        mutex_unlock(&t->lock);
    }
    buf_fini(why);
}

bool tiering_recent_failure(struct server *s, struct buf *out)
{
    uint64_t window_us = 2 * (uint64_t)CONFIG_GET(s->config, diag_stall_after_ms) * 1000;
    struct tiering *t = s->tiering;
    bool is_recent;

    mutex_lock(&t->lock);
    is_recent = t->failed_us != 0 && clock_mono_us() - t->failed_us < window_us;
    if (is_recent)
        buf_put_str(out, t->failure);
    mutex_unlock(&t->lock);
    return is_recent;
}

void tiering_add_usage(struct server *s, struct stream *stream, struct tier_usage *sum)
{
    struct stream_place place = stream_place(stream);
    const struct topology *v = topology_pin(s->topology);
    const struct topo_topic *t = topo_topic_by_number(v, place.topic_id);
    bool uploads = t != NULL && topo_topic_uploads(t);
    struct tier_state state;

    if (topo_tier_state(v, place.topic_id, place.index, &state))
        sum->remote_bytes += state.bytes;
    topology_unpin(s->topology);
    if (uploads)
        sum->lag_bytes += stream_bytes_from(stream, MAX_OF(state.end, log_start(stream_log(stream))), true);
}

/* ---- metrics ---- */

static const struct metrics_column columns[] = {
    {"gomsg_topic_local_bytes", "Size on disk of a tiered topic's partitions that this node leads"},
    {"gomsg_topic_remote_bytes", "Size in the bucket of a topic's partitions that this node leads"},
    {"gomsg_topic_upload_lag_bytes", "Sealed segments of a topic that this node has yet to upload"},
};

struct topic_sums {
    struct metrics_table table;
    char topic[TOPIC_NAME_BYTES];
    struct tier_usage usage;
    uint64_t local_bytes, all_lag_bytes;
};

static void end_topic(struct topic_sums *sums)
{
    if (sums->topic[0] != '\0' && metrics_table_has_room(&sums->table)) {
        metrics_put_label(&sums->table.labels, "topic", slice_str(sums->topic));
        metrics_table_add(&sums->table,
                          (int64_t[]){(int64_t)sums->local_bytes, (int64_t)sums->usage.remote_bytes,
                                      (int64_t)sums->usage.lag_bytes});
    }
    sums->all_lag_bytes += sums->usage.lag_bytes;
    sums->usage = (struct tier_usage){0};
    sums->local_bytes = 0;
}

static void add_partition(struct tiered *p, void *topic_sums)
{
    struct topic_sums *sums = topic_sums;

    if (strcmp(sums->topic, p->topic) != 0)
        end_topic(sums);
    memcpy(sums->topic, p->topic, sizeof(sums->topic));
    sums->local_bytes += log_bytes(stream_log(p->stream));
    tiering_add_usage(p->tiering->server, p->stream, &sums->usage);
}

static void put_totals(struct tiering *t, uint64_t lag_bytes, struct buf *out) REQUIRES(t->lock)
{
    const struct metrics_scalar totals[] = {
        {"gomsg_tier_upload_lag_bytes", "Sealed segments that this node has yet to upload",
         (double)lag_bytes},
        {"gomsg_tier_uploaded_bytes_total", "Bytes uploaded to the bucket", (double)t->uploaded_bytes},
        {"gomsg_tier_downloaded_bytes_total", "Bytes downloaded from the bucket",
         (double)t->downloaded_bytes},
        {"gomsg_tier_upload_errors_total", "Failed uploads", (double)t->errors[TIER_UPLOAD]},
        {"gomsg_tier_read_errors_total", "Failed reads from the bucket", (double)t->errors[TIER_READ]},
        {"gomsg_tier_delete_errors_total", "Failed deletions from the bucket",
         (double)t->errors[TIER_DELETE]},
        {"gomsg_tier_cache_bytes", "Memory of the cache of remote records", (double)t->cache_bytes},
    };

    metrics_put_scalars(out, totals, ARRAY_LEN(totals));
}

void tiering_put_metrics(struct server *s, uint64_t topics_max, struct buf *out)
{
    struct topic_sums sums = {
        .table = {.columns = columns, .column_count = ARRAY_LEN(columns), .rows_max = topics_max}};
    struct tiering *t = s->tiering;

    if (t->started)
        tiered_each(t, 0, 1, add_partition, &sums);
    end_topic(&sums);
    metrics_table_put(&sums.table, out);
    mutex_lock(&t->lock);
    put_totals(t, sums.all_lag_bytes, out);
    mutex_unlock(&t->lock);
}

/* ---- doctor ---- */

struct topic_check {
    struct server *server;
    const struct topology *view;
    struct buf *finding;
};

/* The defaults that a topic inherits can break the rules later. */
static bool check_topic(const struct topo_topic *t, void *topic_check)
{
    const struct topic_check *c = topic_check;
    const char *problem = kafka_tiering_refusal(c->server->config, c->view, t->configs, t);

    if (topo_topic_is_tiered(t) && c->server->config->s3_bucket[0] == '\0')
        problem = "it is tiered, but this node has no s3.bucket";
    if (problem != NULL)
        buf_printf(c->finding, "topic %.*s: %s", (int)t->name.len, (const char *)t->name.data, problem);
    return problem == NULL;
}

static void check_catalog(struct tiered *p, void *finding)
{
    if (((struct buf *)finding)->len == 0 && catalogs_check(p, p->state.start, ANY_MISSING, finding) != 0)
        catalogs_doubt(p);
}

/* The console asks every few seconds, so this rarely writes, and rarely waits for an unreachable bucket. */
static int probe(struct tiering *t, struct buf *finding)
{
    uint64_t now_us = clock_mono_us();
    bool writes = now_us >= t->write_probe_due_us;
    struct buf directory = {0};
    uint8_t cluster_id[16];
    int err;

    if (now_us < t->unreachable_until_us) {
        buf_printf(finding, "the bucket %s was unreachable a few seconds ago", t->server->config->s3_bucket);
        return ERR_TIMEOUT;
    }
    topology_cluster_id(t->server->topology, cluster_id);
    (void)tier_cluster_directory(cluster_id, &directory);
    buf_printf(&directory, "node-%u/", topology_node_id(t->server->topology));
    err = s3_probe(t->s3, s3_text(&directory), writes, finding);
    buf_fini(&directory);
    if (writes || err != 0)
        t->write_probe_due_us = err == 0 ? now_us + WRITE_PROBE_US : 0;
    if (err == ERR_TIMEOUT)
        t->unreachable_until_us = clock_mono_us() + UNREACHABLE_US;
    return err;
}

/* A cluster renews its claim every hour. */
static bool find_abandoned_claim(struct tiering *t, struct buf *finding, bool *ret_has_tombstones)
{
    struct claims claims = {0};
    struct buf ignored = {0};

    if (t->has_states && claims_list(t->s3, &claims, &ignored) == 0) {
        for (size_t i = 0; i < claims.count && finding->len == 0; i++) {
            const struct claim *c = &claims.items[i];
            char name[CLAIM_NAME_BYTES], cluster[33];

            *ret_has_tombstones |= c->name.kind == CLAIM_TOMBSTONE && claim_is_in_force(&claims, c);
            if (c->name.kind != CLAIM_CLUSTER || c->ends_s != INT64_MAX ||
                claims.now_s - c->written_s < ABANDONED_S)
                continue;
            identity_hex(c->name.cluster_id, cluster);
            buf_printf(
                finding,
                "cluster %s has not renewed its claim %s for %lld days, so its objects are not deleted",
                cluster, claim_short_name(&c->name, name), (long long)(claims.now_s - c->written_s) / 86400);
        }
    }
    claims_fini(&claims);
    buf_fini(&ignored);
    return finding->len != 0;
}

/* Returns the advice. */
static const char *diagnose(struct tiering *t, struct buf *finding)
{
    struct topic_check topics = {t->server, topology_pin(t->server->topology), finding};
    bool has_tombstones = false;

    topo_each_topic(topics.view, check_topic, &topics);
    topology_unpin(t->server->topology);
    if (finding->len != 0 || t->s3 == NULL)
        return "correct the topic's configs, the brokers' defaults or the s3 options";
    if (probe(t, finding) != 0)
        return "uploads and reads of old records wait: check the s3 options, the credentials and the clock";
    if (tier_history_problem(t, finding))
        return "a promotion would lack these records: give this standby its source's bucket and prefix, or a "
               "replica";
    if (tiering_recent_failure(t->server, finding))
        buf_put_str(finding, ", a moment ago");
    tiered_each(t, 0, 1, check_catalog, finding);
    if (finding->len != 0)
        return "the affected reads and uploads are retried; see the server log if this persists";
    if (find_abandoned_claim(t, finding, &has_tombstones))
        return "if that cluster is gone, restore what you need with gomsgctl tier restore, and run tier "
               "release CLAIM";
    buf_printf(finding, "the bucket %s can be listed, written and read", t->server->config->s3_bucket);
    if (has_tombstones)
        buf_put_str(finding,
                    "; deleted records stay there for s3.deletion_grace, or until gomsgctl tier erase");
    return "";
}

void doctor_check_bucket(struct server *s, json_t *out)
{
    struct buf finding = {0};
    const char *advice = s->tiering != NULL ? diagnose(s->tiering, &finding) : "";

    if (finding.len != 0)
        json_array_append_new(out, json_pack("{s:s, s:s, s:o, s:s}", "check", "bucket", "level",
                                             advice[0] == '\0' ? "ok" : "warn", "finding",
                                             admin_json_slice(buf_slice(&finding)), "advice", advice));
    buf_fini(&finding);
}

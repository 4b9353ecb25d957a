/* Sizes, metrics, failures and the doctor's check. */
#include <stdio.h>

#include "base/clock.h"
#include "base/diag.h"
#include "metrics/prometheus_format.h"
#include "server/tiering/private.h"

enum { RECENT_US = 60000000 };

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

static bool find_tiered(const struct topo_topic *t, void *finding)
{
    if (topo_topic_is_tiered(t))
        buf_printf(finding, "topic %.*s is tiered, but this node has no s3.bucket", (int)t->name.len,
                   (const char *)t->name.data);
    return !topo_topic_is_tiered(t);
}

/* Returns the advice. */
static const char *probe(struct tiering *t, struct buf *finding)
{
    struct buf directory = {0};
    uint8_t cluster_id[16];
    const char *advice = "";

    topology_cluster_id(t->server->topology, cluster_id);
    (void)tier_cluster_directory(cluster_id, &directory);
    buf_printf(&directory, "node-%u/", topology_node_id(t->server->topology));
    if (s3_probe(t->s3, s3_text(&directory), finding) != 0)
        advice = "uploads and reads of old records wait: check the s3 options, the credentials and the clock";
    else
        buf_printf(finding, "the bucket %s can be listed, written and read", t->server->config->s3_bucket);
    buf_fini(&directory);
    mutex_lock(&t->lock);
    if (advice[0] == '\0' && t->failed_us != 0 && clock_mono_us() - t->failed_us < RECENT_US) {
        buf_printf(finding, ", but within the last minute: %s", t->failure);
        advice = "the operation is retried; see the server log if this persists";
    }
    mutex_unlock(&t->lock);
    return advice;
}

void doctor_check_bucket(struct server *s, json_t *out)
{
    const char *advice = "set the same s3 options on all nodes";
    struct buf finding = {0};

    if (s->tiering != NULL && s->tiering->s3 != NULL) {
        advice = probe(s->tiering, &finding);
    } else {
        topo_each_topic(topology_pin(s->topology), find_tiered, &finding);
        topology_unpin(s->topology);
    }
    if (finding.len != 0)
        json_array_append_new(out, json_pack("{s:s, s:s, s:o, s:s}", "check", "bucket", "level",
                                             advice[0] == '\0' ? "ok" : "warn", "finding",
                                             admin_json_slice(buf_slice(&finding)), "advice", advice));
    buf_fini(&finding);
}

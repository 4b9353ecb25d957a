/* Renders /metrics (docs/operate/monitoring.md): the registry's gomsg_* metrics, and metrics named as in
 * other systems' exporters.
 *
 * The metrics thread (protocols/http/metrics_thread.h) writes the values that it can read without blocking. An
 * unhealthy node must still respond, so this thread takes no partition lock, reads no disk and queries no
 * node. A separate collector thread ("survey") does that.
 *
 * Exactly one node reports each object, so sums over a cluster are correct. */
#ifndef GM_SERVER_MONITOR_MONITOR_H
#define GM_SERVER_MONITOR_MONITOR_H

#include "partition/purpose.h"
#include "partition/standby.h"
#include "server/common/context.h"

/* ---- metrics_page.c ---- */
void monitor_render(void *arg, struct buf *out); /* an http_options.metrics; arg is the server */

/* ---- rabbitmq_object_metrics.c ---- */
/* An http_options.object_metrics. It has its own thread, and waits for partitions and workers. */
void monitor_render_objects(void *arg, bool detailed, struct slice query, struct buf *out);

/* ---- slow_metrics_thread.c ---- */
/* Appends the collector's result: a fresh one if it is ready in time, else the last. On the metrics
 * thread. */
void monitor_put_collected(struct server *s, struct buf *out);
/* Call after http_stop and before api_stop. */
void monitor_stop(struct server *s);

/* One file per system. monitor_put_* run on the metrics thread, monitor_collect_* on the collector thread. */
enum monitor_kind {
    MONITOR_QUEUES,
    MONITOR_TOPICS,
    MONITOR_PARTITIONS,
    MONITOR_GROUPS,
    MONITOR_OFFSETS,
    MONITOR_KINDS
};

struct monitor_result {
    uint64_t objects_max; /* per kind: objects with their own series */
    uint64_t omitted[MONITOR_KINDS];
    struct buf text;
    bool unfinished; /* queues are still opening: collect again soon */
};

static inline bool monitor_is_serving(const struct server *s)
{
    return __atomic_load_n(&s->state, __ATOMIC_ACQUIRE) == SERVER_READY;
}

/* A node without a majority does not count as leader, because another may have taken over. */
static inline bool monitor_leads(struct server *s, uint32_t partition)
{
    return partition_may(partitions_get(s->partitions, partition), TO_REPORT);
}

void monitor_put_redis(struct server *s, struct buf *out);
void monitor_put_kafka(struct server *s, struct buf *out);
void monitor_put_rabbitmq_identity(struct server *s, const char *endpoint, struct buf *out);
void monitor_put_rabbitmq(struct server *s, struct buf *out);
void monitor_collect_redis(struct server *s, struct monitor_result *f);
void monitor_collect_kafka(struct server *s, struct monitor_result *f);
void monitor_collect_groups(struct server *s, struct monitor_result *f);
void monitor_collect_rabbitmq(struct server *s, struct monitor_result *f);
/* The part of monitor_collect_rabbitmq that describes the node as a whole. */
struct api_counts;
void monitor_put_rabbitmq_totals(struct server *s, const struct api_counts *counts, struct buf *out);

#endif

/* Reports corrupt data that has no other replica: failed partitions, and failed queue and topic logs, on a
 * standalone node or with a single replica. With more replicas, repair.c handles it and the topology shows
 * it. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/err.h"
#include "cluster/topology/redis_stream_topic.h"
#include "server/status/status.h"

struct scan {
    const struct server *s;
    const struct topology *v;
    server_damage_fn *fn;
    void *arg;
    unsigned count;
};

static void report(struct scan *w, const char *what, int err)
{
    char text[400];

    w->count++;
    snprintf(text, sizeof(text), "%s is out of service: %s", what, err_text(err));
    w->fn(w->arg, text);
}

static bool is_only_replica(const struct server *s, const struct topology *v, uint32_t partition)
{
    const struct topo_partition *p = topo_partition_at(v, partition);

    return !server_is_clustered(s) || (p != NULL && p->replica_count == 1);
}

bool server_partition_is_lost(const struct server *s, const struct topology *v, uint32_t partition)
{
    return partition < partitions_count(s->partitions) &&
           partition_state(partitions_get(s->partitions, partition)) == PARTITION_FAILED &&
           is_only_replica(s, v, partition);
}

static void check_log(void *arg, const char *dir, uint64_t log_id, int err)
{
    struct scan *w = arg;
    const char *rest = strchr(dir, '/'), *dash = strrchr(dir, '-');
    const struct topo_queue *q;
    uint32_t partition = rest == NULL ? 0 : (uint32_t)strtoul(dir + 2, NULL, 10); /* "p-0003/…" */
    char what[320];

    if (strstr(dir, "/topic/") != NULL && topo_topic_by_number(w->v, log_id >> 20) != NULL)
        partition = topo_topic_home(topo_topic_by_number(w->v, log_id >> 20), (uint32_t)log_id & 0xfffff);
    if (rest == NULL || !is_only_replica(w->s, w->v, partition))
        return;
    if (strncmp(rest, "/topic/", 7) == 0 && dash > rest) {
        snprintf(what, sizeof(what), "partition %s of topic %.*s", dash + 1, (int)(dash - rest - 7),
                 rest + 7);
        report(w, what, err);
    } else if (strncmp(rest, "/queue/", 7) == 0 && (q = topo_queue_by_id(w->v, log_id)) != NULL) {
        snprintf(what, sizeof(what), "queue %.*s of virtual host %.*s", (int)MIN_OF(q->name.len, 128u),
                 (const char *)q->name.data, (int)MIN_OF(q->vhost.len, 128u), (const char *)q->vhost.data);
        report(w, what, err);
    } else if (strcmp(rest, "/main") == 0 && !server_partition_is_lost(w->s, w->v, partition)) {
        snprintf(what, sizeof(what), "partition %u", partition); /* it fails at its next write */
        report(w, what, err);
    }
}

unsigned server_damage(struct server *s, const struct topology *v, server_damage_fn *fn, void *arg)
{
    struct scan w = {.s = s, .v = v, .fn = fn, .arg = arg};

    for (uint32_t i = 0; i < partitions_count(s->partitions); i++) {
        char what[32];

        if (!server_partition_is_lost(s, v, i))
            continue;
        snprintf(what, sizeof(what), "partition %u", i);
        report(&w, what, partition_error(partitions_get(s->partitions, i)));
    }
    log_store_each_failed(s->logs, check_log, &w);
    return w.count;
}

/* After recovery: log directories of queues and topics that the topology no longer knows. A process killed between the command that deleted an object and the removal of its
 * files leaves them behind; nothing would ever open or delete them again. Ids are never reused, so what is not found is gone. */
#include <stdio.h>
#include <string.h>

#include "base/diag.h"
#include "base/err.h"
#include "cluster/topology/topology.h"
#include "log/log.h"
#include "server/internal.h"

static bool topic_exists(const struct topology *v, const char *name, uint64_t log_id)
{
    const char *dash = strrchr(name, '-'); /* "<topic>-<index>" */
    const struct topo_topic *t = dash == NULL ? NULL : topo_topic_find(v, slice_of(name, (size_t)(dash - name)));

    return t != NULL && t->id == log_id >> 20; /* stream/table.c makes the id */
}

static bool is_of(const char *dir, const char *kind)
{
    const char *rest = strchr(dir, '/');

    return rest != NULL && strncmp(rest, kind, strlen(kind)) == 0;
}

/* Of the log's queue or topic; 0 for a main log. */
static uint64_t object_id(const char *dir, uint64_t log_id)
{
    return is_of(dir, "/queue/") ? log_id : is_of(dir, "/topic/") ? log_id >> 20 : 0;
}

struct newest {
    uint64_t id; /* of a queue or topic */
    char dir[256];
};

static void take_newest(void *arg, const char *dir, uint64_t log_id)
{
    struct newest *n = arg;
    uint64_t id = object_id(dir, log_id);

    if (id <= n->id)
        return;
    n->id = id;
    snprintf(n->dir, sizeof(n->dir), "%s", dir);
}

/* Ids are given in ascending order, and an object's logs come after the synced command that made it. A log with
 * an id that was never given is no left-over: the topology's own files have lost their end. Where there are
 * other nodes, they bring it up to date. */
int server_check_topology(struct server *s)
{
    const struct topology *v = topology_pin(s->topology);
    uint64_t next = server_is_clustered(s) && v->nodes.count > 1 ? UINT64_MAX : v->next_id;
    struct newest n = {0};

    topology_unpin(s->topology);
    log_store_each(s->logs, take_newest, &n);
    if (n.id < next)
        return 0;
    diag_error("the data directory is refused",
               "reason=\"raft/ has lost its latest entries: it does not know the queue or topic of %s. Restore raft/ from a "
               "copy; nothing was deleted\"",
               n.dir);
    return ERR_CORRUPT;
}

static bool keep(void *arg, const char *dir, uint64_t log_id)
{
    const struct topology *v = arg;

    if (is_of(dir, "/queue/"))
        return topo_queue_by_id(v, log_id) != NULL;
    if (is_of(dir, "/topic/"))
        return topic_exists(v, strchr(dir, '/') + 7, log_id);
    return true; /* main logs, and whatever else a newer version may have put there */
}

struct unlisted_sweep {
    struct log_store *logs;
    const struct topology *view;
};

static void delete_if_orphaned(void *arg, const char *dir)
{
    const struct unlisted_sweep *sweep = arg;
    struct log_options o = {.kind = is_of(dir, "/queue/") ? LOG_QUEUE : LOG_TOPIC, .dir = dir, .to_delete = true};
    struct log *l = NULL;

    if (log_store_id_on_disk(sweep->logs, dir, &o.log_id) != 0 || object_id(dir, o.log_id) >= sweep->view->next_id ||
        keep((void *)sweep->view, dir, o.log_id))
        return;
    (void)log_open(sweep->logs, &o, &l); /* a corrupt log can be deleted as well */
    if (l != NULL)
        log_delete(l);
}

/* The manifest lacks the logs that were created just before a crash. */
static void sweep_unlisted(struct log_store *logs, const struct topology *v, const char *kind)
{
    for (uint32_t i = 0; i < v->total_partitions; i++) {
        char parent[32];

        snprintf(parent, sizeof(parent), "p-%04u/%s", i, kind);
        /* What cannot be read stays until the next start. */
        (void)log_store_each_unlisted(logs, parent, delete_if_orphaned, &(struct unlisted_sweep){logs, v});
    }
}

void server_sweep_logs(struct log_store *logs, struct topology_store *topology)
{
    const struct topology *v = topology_pin(topology);

    log_store_sweep(logs, keep, (void *)v);
    sweep_unlisted(logs, v, "queue");
    sweep_unlisted(logs, v, "topic");
    topology_unpin(topology);
}

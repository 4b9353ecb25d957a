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

struct newest {
    uint64_t id; /* of a queue or topic */
    char dir[256];
};

static void take_newest(void *arg, const char *dir, uint64_t log_id)
{
    struct newest *n = arg;
    uint64_t id = is_of(dir, "/queue/") ? log_id : is_of(dir, "/topic/") ? log_id >> 20 : 0;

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

void server_sweep_logs(struct log_store *logs, struct topology_store *topology)
{
    const struct topology *v = topology_pin(topology);

    log_store_sweep(logs, keep, (void *)v);
    topology_unpin(topology);
}

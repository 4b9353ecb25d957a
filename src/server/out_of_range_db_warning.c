#include "server/out_of_range_db_warning.h"

#include <stdio.h>

#include "base/diag.h"
#include "base/mem.h"
#include "config/change.h"
#include "partition/key_count.h"
#include "protocols/resp/cluster.h"
#include "protocols/resp/swapdb.h"
#include "server/internal.h"

static void add_partition(const struct resp_front *f, struct partition *p, struct hidden_databases *hidden)
{
    for (uint32_t db = 0; db < KV_DATABASES; db++) {
        uint64_t keys = partition_database_usage(p, db).keys;
        uint32_t index = database_index(f, db);

        if (keys != 0 && index >= databases_limit(f)) {
            hidden->keys += keys;
            hidden->needed = MAX_OF(hidden->needed, index + 1);
        }
    }
}

struct hidden_databases hidden_databases_find(struct server *s)
{
    struct hidden_databases hidden = {0};

    if (__atomic_load_n(&s->state, __ATOMIC_ACQUIRE) != SERVER_READY)
        return hidden;
    hidden.option = cluster_has_slots(s->resp) && databases_limit(s->resp) < KV_DATABASES_BASE
                        ? "resp.cluster_databases"
                        : "resp.databases";
    for (uint32_t i = 0; i < partitions_key_count(s->partitions); i++) {
        struct partition *p = partitions_get(s->partitions, i);

        if (partition_state(p) == PARTITION_OPEN && partition_role(p) != PARTITION_NONE)
            add_partition(s->resp, p, &hidden);
    }
    return hidden;
}

struct warn_job {
    struct bg_job job;
    struct server *server; /* borrowed */
};

static void raise_cluster_databases(struct server *s, uint32_t needed)
{
    struct buf why = {0};
    char value[16];

    snprintf(value, sizeof(value), "%u", MIN_OF(needed, (uint32_t)KV_DATABASES_BASE));
    if (config_set(s->config, "resp.cluster_databases", value, &why) == 0)
        diag_info("resp.cluster_databases is raised, because other databases have keys", "value=%s", value);
    else
        diag_warn("cannot raise resp.cluster_databases", "value=%s reason=\"%.*s\"", value, (int)why.len,
                  (const char *)why.data);
    buf_fini(&why);
}

static void run_warn(struct bg_job *job)
{
    struct warn_job *j = CONTAINER_OF(job, struct warn_job, job);
    struct hidden_databases hidden = hidden_databases_find(j->server);

    if (hidden.keys != 0 && cluster_has_slots(j->server->resp) && databases_limit(j->server->resp) == 1)
        raise_cluster_databases(j->server, hidden.needed);
    else if (hidden.keys != 0)
        diag_warn("databases beyond the configured number stay selectable while they have keys",
                  "keys=%llu hint=\"raise %s to %u\"", (unsigned long long)hidden.keys, hidden.option,
                  hidden.needed);
    mem_free(j);
}

void hidden_databases_warn(struct server *s)
{
    struct warn_job *j;
    uint32_t count;

    if (__atomic_load_n(&s->state, __ATOMIC_ACQUIRE) != SERVER_READY)
        return;
    count = databases_limit(s->resp);
    if (__atomic_exchange_n(&s->internal->databases_checked, count, __ATOMIC_RELAXED) == count)
        return;
    j = mem_alloc(sizeof(*j));
    *j = (struct warn_job){.job.run = run_warn, .server = s};
    bg_submit(s->workers, BG_UPKEEP, &j->job);
}

#include "cluster/backup/offline_topics.h"

#include "cluster/topology/placement.h"
#include "cluster/topology/redis_stream_topic.h"
#include "cluster/topology/state.h"

enum { FAULT_TOLERANT_FACTOR = 3 };

static bool is_offline(const struct topology *v, uint32_t index)
{
    const struct topo_partition *p = topo_partition_at(v, index);

    if (p == NULL || p->leader != 0 || p->use == TOPO_USE_GENERAL)
        return false;
    return p->use == TOPO_USE_FREE || (p->factor != 0 ? p->factor : p->replica_count) < FAULT_TOLERANT_FACTOR;
}

void manifest_add_offline_partitions(struct manifest *m)
{
    struct topo_state state = {0};
    struct manifest added = {0};
    int err = topo_state_decode(&state, buf_slice(&m->topology));

    for (uint32_t i = 0; err == 0 && i < m->partitions; i++)
        if (is_offline(&state.v, i) && manifest_find(m, LOG_MAIN, i) == NULL)
            manifest_add_log(&added, &(struct backup_log){.kind = LOG_MAIN, .id = i, .partition = i});
    manifest_merge(m, &added);
    manifest_fini(&added);
    topo_state_free(&state);
}

struct visitor {
    struct topo_state state;
    void (*fn)(const struct offline_log *l, void *arg);
    void *arg;
};

static bool visit_topic(const struct topo_topic *t, void *arg)
{
    const struct visitor *v = arg;

    for (uint32_t i = 0; i < t->partitions; i++) {
        const struct offline_log l = {t->name, i, topo_topic_home(t, i), backup_topic_log_id(t->id, i)};

        if (is_offline(&v->state.v, l.partition))
            v->fn(&l, v->arg);
    }
    return true;
}

void manifest_each_offline_log(const struct manifest *m, void (*fn)(const struct offline_log *l, void *arg),
                               void *arg)
{
    struct visitor v = {.fn = fn, .arg = arg};

    if (topo_state_decode(&v.state, buf_slice(&m->topology)) == 0)
        topo_each_topic(&v.state.v, visit_topic, &v);
    topo_state_free(&v.state);
}

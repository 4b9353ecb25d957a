/* Divides the partitions among the data workers, and starts and stops their shards.
 *
 * Shards replicate independently. They share only node-wide limits, such as the reassignment throttle. */
#include "base/diag.h"
#include "base/mem.h"
#include "base/thread.h"
#include "base/vec.h"
#include "cluster/replicate/private.h"

enum { RPARTS_MAX = 16384 }; /* the limit of cluster.total_partitions */

struct rpart *rpart_at(const struct replication *all, uint64_t index)
{
    return index < ALOAD(&all->count) ? all->parts[index] : NULL;
}

struct repl_shard *rpart_owner(const struct replication *all, uint32_t index)
{
    return all->shards[shard_of_partition(index, ALOAD(&all->active_shards))];
}

struct rpart *rpart_find(const struct repl_shard *r, uint64_t index)
{
    return rpart_owner(r->all, (uint32_t)index) == r ? rpart_at(r->all, index) : NULL;
}

struct rpart *rpart_next(const struct repl_shard *r, uint32_t from)
{
    for (uint32_t i = from, count = ALOAD(&r->all->count); i < count; i++)
        if (rpart_owner(r->all, i) == r)
            return r->all->parts[i];
    return NULL;
}

static struct rpart *rpart_new(struct replication *all, uint32_t index)
{
    struct rpart *part = mem_zalloc(sizeof(*part));

    part->r = rpart_owner(all, index);
    part->index = index;
    part->p = partitions_get(all->o.partitions, index);
    part->seen = UINT32_MAX;
    part->pulled_epoch = part->carried_epoch = -1;
    part->left_quorum = INT64_MAX;
    list_init(&part->logs);
    list_init(&part->waiters);
    mutex_init(&part->wait_mutex);
    work_init(part);
    return part;
}

static void add_new_partitions(struct replication *all)
{
    mutex_lock(&all->lock);
    for (uint32_t i = all->count; i < partitions_count(all->o.partitions); i++) {
        CHECK(i < RPARTS_MAX);
        all->parts[i] = rpart_new(all, i);
        ASTORE(&all->count, i + 1);
    }
    mutex_unlock(&all->lock);
}

bool shards_were_fetched_by(struct replication *all, uint32_t node)
{
    bool found = false;

    mutex_lock(&all->lock);
    for (size_t i = 0; i < all->fetching_count; i++)
        found |= all->fetching_nodes[i] == node;
    mutex_unlock(&all->lock);
    return found;
}

void shards_note_fetching(struct replication *all, uint32_t node)
{
    if (shards_were_fetched_by(all, node))
        return;
    mutex_lock(&all->lock); /* a duplicate from another shard is harmless */
    VEC_RESERVE(all->fetching_nodes, all->fetching_count, all->fetching_cap, 4);
    all->fetching_nodes[all->fetching_count++] = node;
    mutex_unlock(&all->lock);
}

int replication_new(const struct replication_options *options, struct replication **ret)
{
    struct replication *all = mem_zalloc(sizeof(*all));

    MAGIC_INIT(all, REPLICATION_MAGIC);
    all->o = *options;
    mutex_init(&all->lock);
    all->shard_count = bus_shard_count(options->bus);
    all->active_shards = 1;
    for (unsigned i = 0; i < all->shard_count; i++)
        all->shards[i] = shard_new(all, i);
    all->parts = mem_alloc(RPARTS_MAX * sizeof(struct rpart *));
    add_new_partitions(all);
    requests_register(all);
    *ret = all;
    return 0;
}

/* On shard 0, which has had all partitions so far. None has a role yet. */
static void start_shards(struct worker *w, struct mail *m)
{
    struct replication *all = CONTAINER_OF(m, struct replication, start_mail);

    (void)w;
    add_new_partitions(all);
    mutex_lock(&all->lock);
    for (uint32_t i = 0; i < all->count; i++)
        all->parts[i]->r = all->shards[shard_of_partition(i, all->shard_count)];
    ASTORE(&all->active_shards, all->shard_count);
    mutex_unlock(&all->lock);
    rlogs_watch_opened(all);
    for (unsigned i = all->shard_count; i > 0; i--)
        shard_start(all->shards[i - 1]);
}

void replication_start(struct replication *all)
{
    all->start_mail.deliver = start_shards;
    worker_post(all->shards[0]->w, &all->start_mail);
}

void replication_set_timing(struct replication *all, uint32_t lease_ms, uint32_t replica_lag_max_ms)
{
    for (unsigned i = 0; i < all->shard_count; i++)
        shard_set_timing(all->shards[i], lease_ms, replica_lag_max_ms);
}

void replication_topology_changed(struct replication *all)
{
    add_new_partitions(all);
    for (unsigned i = 0; i < all->shard_count; i++)
        shard_topology_changed(all->shards[i]);
}

uint32_t replication_age_ms(const struct replication *all)
{
    uint64_t now = replication_now_us(), oldest = now;

    for (unsigned i = 0; i < all->shard_count; i++) {
        uint64_t pass = ALOAD(&all->shards[i]->pass_us);

        if (pass != 0)
            oldest = MIN_OF(oldest, pass);
    }
    return (uint32_t)MIN_OF((now - oldest) / 1000, (uint64_t)UINT32_MAX);
}

void replication_stop(struct replication *all)
{
    if (all == NULL)
        return;
    for (unsigned i = 0; i < all->shard_count; i++) /* shard 0 first, because it starts the others */
        shard_stop(all->shards[i]);
    for (unsigned i = 0; i < all->shard_count; i++)
        while (ALOAD(&all->shards[i]->jobs) != 0)
            thread_sleep_ms(1);
}

void replication_free(struct replication *all)
{
    if (all == NULL)
        return;
    MAGIC_CHECK(all, REPLICATION_MAGIC);
    log_store_set_opened(all->o.logs, NULL, NULL);
    for (unsigned i = 0; i < all->shard_count; i++) {
        shard_free(all->shards[i]);
        all->shards[i] = NULL;
    }
    for (uint32_t i = 0; i < all->count; i++) {
        mutex_fini(&all->parts[i]->wait_mutex);
        mem_free(all->parts[i]);
    }
    mem_free(all->parts);
    moved_logs_free(all);
    mem_free(all->fetching_nodes);
    mutex_fini(&all->lock);
    MAGIC_FINI(all, REPLICATION_MAGIC);
    mem_free(all);
}

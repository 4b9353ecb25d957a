/* Reports the disk space of logs to their engines' budgets (base/engine_budget.h). */
#include <stdlib.h>

#include "base/err.h"
#include "log/owner.h"
#include "log/partition_usage.h"
#include "log/private.h"

static const enum engine engines[] = {
    [LOG_MAIN] = ENGINE_KEYS, [LOG_QUEUE] = ENGINE_QUEUES, [LOG_TOPIC] = ENGINE_TOPICS};

static void report(struct log *l, uint64_t bytes)
{
    uint32_t blocks = (uint32_t)MIN_OF((bytes + USAGE_BLOCK - 1) / USAGE_BLOCK, (uint64_t)UINT32_MAX);
    int64_t change = (int64_t)blocks - __atomic_exchange_n(&l->reported_blocks, blocks, __ATOMIC_RELAXED);

    if (change != 0)
        engine_usage_add(engines[l->kind], ENGINE_DISK, change * USAGE_BLOCK);
}

void log_usage_update(struct log *l)
{
    report(l, l->memory || ALOADX(&l->deleted) ? 0 : ALOADX(&l->sealed_bytes) + ALOADX(&l->pos));
}

void log_usage_from_ledger(struct log *l)
{
    uint64_t bytes = l->mark_seg >= 0 ? l->mark_pos : 0;

    for (uint32_t i = 0; i < l->seg_count; i++)
        bytes += seg_at(l, i)->bytes;
    report(l, bytes);
}

void log_usage_release(struct log *l)
{
    report(l, 0);
}

void log_usage_hold(const struct log *l, struct job *unlink, uint64_t bytes)
{
    unlink->engine = engines[l->kind];
    unlink->usage = bytes;
    engine_usage_add(unlink->engine, ENGINE_DISK, (int64_t)bytes);
}

/* A second is long for a fast writer, so the free space is also read after a part of the reserve. */
void store_note_written(struct log_store *s, size_t bytes, int err)
{
    uint64_t reserve = s->opt.disk_reserve_bytes;

    if (err == ERR_NOSPACE)
        ASTOREX(&s->may_grow, false);
    if (err != 0 || reserve == 0 ||
        __atomic_add_fetch(&s->unchecked_bytes, bytes, __ATOMIC_RELAXED) <= reserve / 16)
        return;
    ASTOREX(&s->unchecked_bytes, 0);
    store_refresh_disk(s);
}

void store_note_capacity(struct log_store *s)
{
    uint64_t bytes = log_store_disk_left(s);

    for (enum engine e = 0; e < ENGINES; e++)
        bytes += engine_usage(e, ENGINE_DISK);
    ASTOREX(&s->disk_capacity, bytes);
}

uint64_t log_store_disk_capacity(const struct log_store *s)
{
    return ALOADX(&s->disk_capacity);
}

bool log_store_each_usage(struct log_store *s,
                          void (*fn)(void *arg, uint32_t partition, uint64_t bytes, uint64_t appended),
                          void *arg)
{
    if (!mutex_trylock(&s->table_mutex))
        return false;
    for (uint32_t i = 0; i < s->table_size; i++)
        for (const struct log *l = s->table[i]; l != NULL; l = l->table_next)
            if (strncmp(l->dir, "p-", 2) == 0)
                fn(arg, log_owner(l), (uint64_t)ALOADX(&l->reported_blocks) * USAGE_BLOCK,
                   ALOADX(&l->appended));
    mutex_unlock(&s->table_mutex);
    return true;
}

bool log_store_each_size(struct log_store *s,
                         void (*fn)(void *arg, enum log_kind kind, uint64_t id, uint64_t bytes), void *arg)
{
    if (!mutex_trylock(&s->table_mutex))
        return false;
    for (uint32_t i = 0; i < s->table_size; i++)
        for (const struct log *l = s->table[i]; l != NULL; l = l->table_next)
            fn(arg, l->kind, l->log_id, (uint64_t)ALOADX(&l->reported_blocks) * USAGE_BLOCK);
    mutex_unlock(&s->table_mutex);
    return true;
}

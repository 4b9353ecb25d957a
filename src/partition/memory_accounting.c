/* Each partition publishes its exact size, and adds changes to the node's totals in steps, so that writers
 * rarely touch a shared cache line. */
#include "partition/memory_accounting.h"

#include "base/engine_budget.h"
#include "base/mem.h"
#include "kv/observer.h"
#include "partition/private.h"

#define UNREPORTED_MAX (UINT64_C(512) << 10) /* of all partitions together */
#define UNREPORTED_SHARE 256                 /* and at most this part of the limit */
#define MOVE_MIN (UINT64_C(64) << 10)

static uint64_t moves; /* atomic: commands that may have moved more than MOVE_MIN between partitions */

static int64_t change_of(uint64_t *reported, uint64_t bytes)
{
    if (ALOADX(reported) == bytes)
        return 0;
    return (int64_t)(bytes - __atomic_exchange_n(reported, bytes, __ATOMIC_RELAXED));
}

static bool is_split_target(const struct partition *p)
{
    return ALOADX(&p->split.foreign_keys) == FOREIGN_KEYS_IN_TARGET;
}

/* True: the keys that this node leads have grown. */
static bool report(struct partition *p, bool as_led)
{
    struct partition_memory *m = &p->memory;
    uint64_t keys = ALOADX(&m->now.keys);
    int64_t of_keys = change_of(&m->reported_keys, keys + ALOADX(&m->now.outbox)),
            of_topics = change_of(&m->reported_internal, ALOADX(&m->now.internal)),
            led = change_of(&m->reported_led, as_led && !is_split_target(p) ? keys : 0);

    if (of_keys != 0)
        engine_usage_add(ENGINE_KEYS, ENGINE_MEMORY, of_keys);
    if (of_topics != 0)
        engine_usage_add(ENGINE_TOPICS, ENGINE_MEMORY, of_topics);
    if (led != 0)
        __atomic_add_fetch(&p->ps->led_bytes, led, __ATOMIC_RELAXED);
    return led > 0;
}

static uint64_t excess(const struct partitions *ps)
{
    uint64_t limit = ALOADX(&ps->led_limit), led;

    if (limit == UINT64_MAX)
        return 0;
    led = (uint64_t)MAX_OF(ALOADX(&ps->led_bytes), (int64_t)0);
    return led - MIN_OF(led, limit);
}

static void publish(struct partition *p, struct kv_memory now)
{
    struct partition_memory *m = &p->memory;
    uint64_t total, reported;
    bool was_replica;

    ASTORE(&m->now.keys, now.keys);
    ASTOREX(&m->now.outbox, now.outbox);
    ASTOREX(&m->now.internal, now.internal);
    total = now.keys + now.outbox + now.internal;
    reported = ALOADX(&m->reported_keys) + ALOADX(&m->reported_internal);
    if (now.keys != 0 && MAX_OF(total, reported) - MIN_OF(total, reported) < ALOADX(&p->ps->report_step))
        return;
    /* A promoted replica counts from the next measurement on, which also raises the limit for it. */
    was_replica = ALOADX(&m->reported_led) == 0 && ALOADX(&m->reported_keys) != 0;
    if (report(p, partition_writes(p) && !was_replica) && partitions_exceed_memory(p->ps))
        partitions_start_eviction(p->ps, excess(p->ps));
}

void partition_note_memory(struct partition *p)
{
    struct kv_memory now;

    if (kv_memory_changed(p->kv, &now))
        publish(p, now);
}

void partition_set_derived_bytes(struct partition *p, uint64_t bytes)
{
    kv_set_derived_bytes(p->kv, bytes);
    partition_note_memory(p);
}

/* A value that moves between partitions must never count in both, because that would evict keys. So those
 * that shrank are published first, and a concurrent measurement starts again. */
void partitions_note_memory(struct partition_guard *guards, uint32_t n)
{
    struct {
        struct partition *p; /* borrowed */
        struct kv_memory now;
    } few[64], *grown = n <= ARRAY_LEN(few) ? few : mem_alloc(n * sizeof(few[0]));
    uint32_t count = 0;
    uint64_t freed = 0;

    for (uint32_t i = 0; i < n; i++) {
        struct partition *p = guards[i].p;
        uint64_t before = ALOADX(&p->memory.now.keys);

        if (!guards[i].wrote || !kv_memory_changed(p->kv, &grown[count].now))
            continue;
        if (grown[count].now.keys > before) {
            grown[count++].p = p;
        } else {
            freed += before - grown[count].now.keys;
            publish(p, grown[count].now);
        }
    }
    if (count != 0 && freed > MOVE_MIN)
        __atomic_add_fetch(&moves, 1, __ATOMIC_ACQ_REL);
    for (uint32_t i = 0; i < count; i++)
        publish(grown[i].p, grown[i].now);
    if (grown != few)
        mem_free(grown);
}

void partition_release_memory(struct partition *p)
{
    p->memory.now = (struct kv_memory){0};
    (void)report(p, false);
}

static void measure(struct partitions *ps, struct partitions_memory *ret)
{
    *ret = (struct partitions_memory){0};
    for (uint32_t i = 0; i < ps->count; i++) {
        struct partition *p = &ps->all[i];
        enum partition_role role = partition_role(p);
        bool leads = role >= PARTITION_LEADER;

        (void)report(p, partition_writes(p));
        if (!is_split_target(p))
            *(leads ? &ret->led_bytes : &ret->replica_bytes) += ALOAD(&p->memory.now.keys);
        ret->outbox_bytes += ALOADX(&p->memory.now.outbox);
        if (i >= partitions_key_count(ps) || !partition_has_slots(p))
            continue;
        ret->led += leads;
        ret->held += role != PARTITION_NONE;
    }
}

void partitions_measure_memory(struct partitions *ps, struct partitions_memory *ret)
{
    enum { ATTEMPTS = 4 }; /* moves that are this frequent are small */

    for (unsigned i = 0; i < ATTEMPTS; i++) {
        uint64_t before = ALOAD(&moves);

        measure(ps, ret);
        if (ALOAD(&moves) == before)
            return;
    }
}

void partitions_limit_memory(struct partitions *ps, uint64_t led_bytes)
{
    ASTOREX(&ps->report_step,
            MIN_OF(led_bytes / UNREPORTED_SHARE, UNREPORTED_MAX) / ALOADX(&ps->slots.owning));
    ASTOREX(&ps->led_limit, led_bytes);
}

bool partitions_exceed_memory(const struct partitions *ps)
{
    return excess(ps) != 0;
}

uint64_t partitions_snapshot_workspace(const struct partitions *ps, uint64_t *ret_written)
{
    uint64_t largest = ALOADX(&ps->snapshot_written);

    *ret_written = largest;
    for (uint32_t i = 0; i < ps->count; i++)
        if (!ALOADX(&ps->all[i].cache.on))
            largest = MAX_OF(largest, ALOADX(&ps->all[i].memory.now.keys));
    return largest;
}

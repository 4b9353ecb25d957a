#include "partition/redis_mode_key_copy.h"

#include "kv/change_hook.h"
#include "kv/snapshot.h"
#include "kv/swap.h"
#include "partition/placement_marker.h"
#include "partition/private.h"
#include "partition/slot_routing.h"

enum { PURGE_KEYS = 512, BATCH_OVERHEAD = 256 << 10 };

bool partitions_keys_frozen(const struct partitions *ps)
{
    return (ps->pauses & PAUSED_MODE_CHANGE) != 0;
}

static bool has_suspended_command(const struct partitions *ps)
{
    return (ps->pauses & PAUSED_MID_COMMAND) != 0;
}

bool partitions_keys_idle(struct partitions *ps)
{
    bool idle = !has_suspended_command(ps);

    for (uint32_t i = 0; i < ps->count && idle; i++) {
        partition_lock_no_keys(&ps->all[i]);
        idle = !keys_are_reserved(&ps->all[i]) && !has_suspended_command(ps);
        partition_unlock(&ps->all[i]);
    }
    return idle;
}

uint64_t partition_key_bytes(const struct partition *p)
{
    return ALOADX(&p->memory.now.keys);
}

static int put_effect(struct partition_guard *g, const struct effect *e)
{
    int err = kv_apply(g->kv.kv, e);

    g->followed = false; /* an external Redis replica keeps its keys */
    if (err == 0)
        effect_add(&g->fx, e->kind, e->db, e->name, e->value);
    return err;
}

int partition_put_effects(struct partition_guard *g, struct slice effects)
{
    struct reader r = reader_of(effects);
    int err = log_append_prepare(g->main, effects.len + BATCH_OVERHEAD);

    while (err == 0 && reader_left(&r) != 0) {
        struct effect e;

        err = kv_snapshot_read_effect(&r, &e);
        if (err == 0)
            err = put_effect(g, &e);
    }
    return err;
}

struct misplaced {
    const struct partition *p;
    struct buf names;
};

static void collect_misplaced(struct slice key, enum kv_type type, void *arg)
{
    struct misplaced *m = arg;

    (void)type;
    if (partitions_shard_of_key(m->p->ps, key) != m->p->index)
        buf_put_lslice(&m->names, key);
}

static int purge_database(struct partition_guard *g, struct purge_cursor *cursor, bool keeps_shard)
{
    struct effect e = {
        .kind = EFFECT_KV_FLUSH, .db = kv_db_current(g->kv.kv, cursor->db), .name = SLICE_LIT("")};
    struct kv_ctx kv = kv_peek_ctx(g->kv.kv, e.db);
    struct misplaced m = {.p = g->p};
    int err;

    if (keeps_shard) {
        cursor->scan = kv_scan(&kv, cursor->scan, PURGE_KEYS, collect_misplaced, &m);
        if (m.names.len == 0)
            return 0;
        e.kind = EFFECT_KV_DEL_MANY;
        e.value = buf_slice(&m.names);
    }
    err = log_append_prepare(g->main, e.value.len + BATCH_OVERHEAD);
    if (err == 0)
        err = put_effect(g, &e);
    buf_fini(&m.names);
    return err;
}

static int purge_some(struct partition_guard *g, struct purge_cursor *cursor, bool keeps_shard)
{
    int err = placement_marker_update(g);

    if (err != 0)
        return err;
    while (cursor->db < KV_DATABASES && kv_db_size(g->kv.kv, kv_db_current(g->kv.kv, cursor->db)) == 0)
        *cursor = (struct purge_cursor){.db = cursor->db + 1};
    if (cursor->db == KV_DATABASES)
        return 0;
    err = purge_database(g, cursor, keeps_shard);
    cursor->db += cursor->scan == 0;
    return err;
}

int partition_purge_step(struct partition_guard *g, struct purge_cursor *cursor)
{
    /* The primary partition owns all keys in primary mode. The others only ever receive their own shard. */
    if (partitions_in_primary_mode(g->p->ps) == (g->p->index == PRIMARY_PARTITION))
        cursor->db = KV_DATABASES;
    return purge_some(g, cursor, g->p->index == PRIMARY_PARTITION);
}

int partition_purge_foreign_step(struct partition_guard *g, struct purge_cursor *cursor)
{
    return purge_some(g, cursor, true);
}

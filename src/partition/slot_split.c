#include "partition/slot_split.h"

#include "partition/private.h"
#include "partition/redis_mode_key_copy.h"
#include "partition/slot_routing.h"
#include "partition/suspend_with_locked_keys.h"

enum { SCRIPT_WAIT_MS = 100 };

void partition_set_foreign_keys(struct partition *p, enum foreign_keys state)
{
    ASTORE(&p->split.foreign_keys, state);
    partition_set_paused(p, PAUSED_FOREIGN_KEYS, state != FOREIGN_KEYS_NONE);
}

bool partition_has_foreign_keys(const struct partition *p)
{
    return ALOAD(&p->split.foreign_keys) != FOREIGN_KEYS_NONE;
}

bool partition_key_is_foreign(const struct partition *p, struct slice key)
{
    return partition_has_foreign_keys(p) && partitions_shard_of_key(p->ps, key) != p->index;
}

void partitions_set_offset_base(struct partitions *ps, uint64_t base)
{
    ASTORE(&ps->slots.offset_base, base);
}

uint64_t partitions_offset_base(const struct partitions *ps)
{
    return ALOAD(&ps->slots.offset_base);
}

/* ---- recording ---- */

void split_put_effect(struct buf *out, const struct effect *e)
{
    buf_put_u8(out, (uint8_t)e->kind);
    buf_put_uvarint(out, effect_convert_db(e->db));
    buf_put_lslice(out, e->name);
    buf_put_lslice(out, e->value);
}

void split_put_internal_field(struct buf *out, struct slice key, struct slice field, struct slice value)
{
    struct buf pair = {0};

    buf_put_lslice(&pair, field);
    buf_put_lslice(&pair, value);
    split_put_effect(out, &(struct effect){EFFECT_KV_HASH_SET, KV_DB_INTERNAL, key, buf_slice(&pair)});
    buf_fini(&pair);
}

static void reset_recording(struct partition_split *s, uint64_t bytes_max)
{
    buf_fini(&s->recorded);
    s->recorded_max = bytes_max;
}

void partition_record_batch(struct partition *p, const struct batch_builder *b)
{
    if (p->split.recorded.len > p->split.recorded_max)
        reset_recording(&p->split, 0);
    else
        batch_put_key_effects(b, &p->split.recorded);
}

void partition_record_effects(struct partition *p, uint64_t bytes_max)
{
    partition_lock_no_keys(p);
    reset_recording(&p->split, bytes_max);
    partition_unlock(p);
}

int partition_take_effects(struct partition *p, struct buf *ret)
{
    bool complete;

    partition_lock_no_keys(p);
    complete = p->split.recorded_max != 0;
    *ret = p->split.recorded;
    p->split.recorded = (struct buf){0};
    partition_unlock(p);
    return complete ? 0 : ERR_LIMIT;
}

/* ---- pausing ---- */

bool partition_pause_keys(struct partition *p)
{
    struct partition_guard g;
    bool idle;

    if (!partition_enter_within(p, 0, SCRIPT_WAIT_MS, &g))
        return false;
    idle = (p->ps->pauses & PAUSED_MID_COMMAND) == 0;
    partition_set_paused(p, PAUSED_SPLIT_SWITCH, idle);
    (void)partition_leave(&g);
    return idle;
}

void partition_wake_paused(struct partition *p)
{
    parking_wake_all(&p->reserved_parking);
}

void partition_resume_keys(struct partition *p)
{
    partition_lock_no_keys(p);
    partition_set_paused(p, PAUSED_SPLIT_SWITCH, false);
    partition_wake_paused(p);
    partition_unlock(p);
}

/* ---- the target ---- */

int partition_delete_all_keys(struct partition_guard *g)
{
    struct buf effects = {0};
    int err;

    cache_reconcile(g->p); /* in cache mode, no copied key may reach the log */
    for (uint32_t db = 0; db < KV_DATABASES; db++)
        if (kv_db_size(g->kv.kv, db) != 0)
            split_put_effect(&effects, &(struct effect){.kind = EFFECT_KV_FLUSH, .db = db});
    err = effects.len == 0 ? 0 : partition_put_effects(g, buf_slice(&effects));
    buf_fini(&effects);
    return err;
}

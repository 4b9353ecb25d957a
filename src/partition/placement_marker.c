#include "partition/placement_marker.h"

#include "kv/change_hook.h"
#include "partition/private.h"
#include "partition/purpose.h"
#include "partition/standby.h"

#define MARKER_KEY SLICE_LIT("key-placement") /* be64 version; absent means 0 */
enum { MARKER_BATCH_BYTES = 4096 };

void partitions_set_layout_version(struct partitions *ps, uint64_t version)
{
    ASTORE(&ps->slots.layout_version, version);
}

/* A partition receives slots at most once and then only loses them, so their number never repeats. */
static uint64_t wanted_version(const struct partition *p)
{
    return ALOAD(&p->ps->slots.layout_version) << 16 | ALOAD(&p->slots_gained);
}

static uint64_t logged_version(struct partition *p)
{
    struct kv_ctx kv = kv_peek_ctx(partition_internal_kv(p), KV_DB_INTERNAL);
    struct slice value;

    return kv_string_get(&kv, MARKER_KEY, &value) == 0 && value.len == 8 ? be64_get(value.data) : 0;
}

bool placement_marker_is_current(struct partition *p)
{
    uint64_t logged = logged_version(p);

    if (logged == 0 && (!p->ps->o.clustered || partitions_are_standby(p->ps)))
        return true; /* a standby writes none, and its source's older logs have none */
    return logged == wanted_version(p) && ALOAD(&p->ps->slots.version) % 2 == 0;
}

int placement_marker_update(struct partition_guard *leader)
{
    uint64_t wanted = wanted_version(leader->p);
    struct kv_ctx kv = leader->kv;
    uint8_t value[8];
    int err;

    if (!leader->p->ps->o.clustered || logged_version(leader->p) == wanted)
        return 0;
    kv.db = KV_DB_INTERNAL;
    be64_put(value, wanted);
    err = log_append_prepare(leader->main, MARKER_BATCH_BYTES);
    return err != 0 ? err : kv_string_set(&kv, MARKER_KEY, slice_of(value, sizeof(value)), KV_EXPIRE_NONE);
}

/* Covers logs from before level 14, and partitions whose purge comes later. */
void placement_marker_maintain(struct partition *p)
{
    struct checked_placement now = {wanted_version(p), partition_epoch(p), partition_cuts(p)};
    struct partition_guard g;
    int err = ERR_NOT_LEADER;

    if (!partition_has_slots(p) || !p->ps->o.clustered ||
        memcmp(&now, &p->checked_placement, sizeof(now)) == 0)
        return;
    partition_enter_background(p, PARTITION_NO_KEYS, &g);
    if (partition_may(p, TO_MAINTAIN))
        err = placement_marker_update(&g);
    if (partition_leave(&g) == 0 && err == 0)
        p->checked_placement = now;
}

/* Share group state and sink progress are in the main log of a topic partition's home. They are copied and synced
 * before the switch, and share groups wait from the copy until this node knows the outcome. A sink need not wait,
 * because its marks reject the records that it repeats. */
#include <stdlib.h>

#include "partition/former_lease.h"
#include "partition/pause.h"
#include "partition/purpose.h"
#include "server/topic_move/private.h"
#include "server/topic_to_keys/sink.h"
#include "stream/share_state.h"

enum { SYNC_US = 2000000, SYNC_POLL_US = 1000, OUTCOME_POLL_US = 20000, BATCH_OVERHEAD = 256 << 10 };

struct side {
    struct topo_partition record;
    struct partition *partition;
};

static bool serves(const struct side *side)
{
    return partition_token_holds((struct partition_token){side->partition, TO_MAINTAIN, side->record.epoch});
}

static struct side side_of(struct server *s, uint32_t index)
{
    struct side side = {*topo_partition_at(topology_pin(s->topology), index),
                        partitions_get(s->partitions, index)};

    topology_unpin(s->topology);
    return side;
}

/* ---- copying ---- */

static bool is_moved(uint64_t topic_id, uint32_t index, const void *arg)
{
    const struct topic_move_step *step = arg;
    struct topic_move_entry key = {.topic_id = topic_id, .index = index};

    return bsearch(&key, step->entries, step->count, sizeof(key), compare_move_entries) != NULL;
}

static bool read_state(const struct side *source, const struct topic_move_step *step, struct buf *ret)
{
    struct partition_guard g;
    bool valid;

    CHECK(!partition_allows(source->partition, KEYS_SHARE_STATE));
    partition_enter_background(source->partition, PARTITION_NO_KEYS, &g);
    valid = serves(source);
    share_state_export(&g.kv, is_moved, step, ret);
    for (uint32_t i = 0; i < step->count; i++)
        sink_export_progress(&g.kv, step->entries[i].topic_id, step->entries[i].index, ret);
    return partition_leave(&g) == 0 && valid;
}

static int write_fields(struct kv_ctx *kv, struct slice fields, bool deletes)
{
    int err = 0;

    for (struct reader r = reader_of(fields); err == 0 && reader_left(&r) != 0;) {
        struct slice key = reader_lslice(&r), pair[2];
        uint64_t changed;

        pair[0] = reader_lslice(&r);
        pair[1] = reader_lslice(&r);
        err = deletes ? kv_hash_del(kv, key, pair, 1, &changed) : kv_hash_set(kv, key, pair, 1, &changed);
    }
    return err;
}

/* An interrupted move may have left the state of a group that was deleted since. */
static bool replace_state(const struct side *side, const struct topic_move_step *step, struct slice state)
{
    struct partition_guard g;
    struct buf old = {0};
    bool written;

    partition_enter_background(side->partition, PARTITION_NO_KEYS, &g);
    share_state_export(&g.kv, is_moved, step, &old);
    written = serves(side) &&
              (old.len + state.len == 0 ||
               (log_append_prepare(g.main, 2 * (old.len + state.len) + BATCH_OVERHEAD) == 0 &&
                write_fields(&g.kv, buf_slice(&old), true) == 0 && write_fields(&g.kv, state, false) == 0));
    buf_fini(&old);
    return partition_leave(&g) == 0 && written;
}

static bool await_synced(struct topic_mover *m, const struct side *target)
{
    struct log *log = partition_main_log(target->partition);
    uint64_t until_us = clock_mono_us() + SYNC_US;
    int64_t end = log_end(log);

    while (end != 0 && !log_request_synced(log, end))
        if (clock_mono_us() > until_us || !service_thread_sleep(&m->thread, clock_mono_us() + SYNC_POLL_US))
            return false;
    return serves(target);
}

/* ---- switching ---- */

/* A proposal that timed out may still be applied, until either record changes. False: the node stops first. */
static bool decide(struct topic_mover *m, const struct topic_move_step *step)
{
    /* A share group that ran now would change state that the target no longer receives. */
    CHECK(!partition_allows(partitions_get(m->server->partitions, step->source), KEYS_SHARE_STATE));
    do {
        mover_propose(m, step);
        if (side_of(m->server, step->source).record.version != step->source_version ||
            side_of(m->server, step->target).record.version != step->target_version)
            return true;
    } while (service_thread_sleep(&m->thread, clock_mono_us() + OUTCOME_POLL_US));
    return false;
}

/* How many entries have another home than this partition. */
static uint32_t count_elsewhere(struct server *s, const struct topic_move_step *step, uint32_t partition)
{
    const struct topology *v = topology_pin(s->topology);
    uint32_t count = 0;

    for (uint32_t i = 0; i < step->count; i++)
        count += topo_topic_is_elsewhere(v, step->entries[i].topic_id, step->entries[i].index, partition);
    topology_unpin(s->topology);
    return count;
}

void mover_switch(struct topic_mover *m, struct topic_move_step *step)
{
    struct side source = side_of(m->server, step->source), target = side_of(m->server, step->target);
    struct buf state = {0};
    bool copied;

    CHECK(step->op == MOVE_SWITCH && step->source != step->target);
    for (uint32_t i = 1; i < step->count; i++) /* is_moved searches them */
        CHECK(compare_move_entries(&step->entries[i - 1], &step->entries[i]) < 0);
    /* The plan may be outdated. From here on, only this thread moves anything out of the source's epoch. */
    if (!topo_may_switch(&source.record, &target.record) || !serves(&source) || !serves(&target) ||
        count_elsewhere(m->server, step, step->source) != 0 ||
        clock_mono_us() < partition_former_lease_end(source.partition))
        return;
    step->source_version = source.record.version;
    step->target_version = target.record.version;
    partition_set_paused(source.partition, PAUSED_TOPIC_MOVE, true);
    copied = read_state(&source, step, &state) && replace_state(&target, step, buf_slice(&state)) &&
             await_synced(m, &target);
    buf_fini(&state);
    if (copied && !decide(m, step))
        return;
    partition_set_paused(source.partition, PAUSED_TOPIC_MOVE, false);
    if (!copied || count_elsewhere(m->server, step, step->source) != step->count)
        return;
    (void)replace_state(&source, step, SLICE_NONE); /* otherwise it is deleted with its topic */
    diag_info("topic partitions moved", "source=%u target=%u count=%u", step->source, step->target,
              step->count);
}

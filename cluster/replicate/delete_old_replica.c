/* The last phase of a reassignment: deletes the local data of a replica that was removed from its partition.
 *
 * Deletion waits until the partition has been fully in sync without it for a while, according to a view that
 * the lease proves current. Until then, a reassignment back to this node copies only the missing data. Files
 * are deleted during a role transition, which has closed all readers. The logs remain, empty and at offset 0,
 * as on a node that never had the partition. */
#include "base/diag.h"
#include "base/err.h"
#include "cluster/replicate/link_private.h"
#include "log/delete_replica.h"
#include "partition/delete_replica.h"

void replication_set_discard_after(struct replication *all, uint64_t ms)
{
    ASTOREX(&all->discard_after_us, ms * 1000);
}

static bool is_spare(const struct rpart *part)
{
    const struct part_record *rec = &part->rec;

    return rec->placed && !rec->mine && part->role == PARTITION_NONE && rec->leader != 0 &&
           (rec->insync | rec->adding) == (1u << rec->count) - 1;
}

static bool is_idle(const struct rpart *part)
{
    if (part->working != WORK_NONE || part->step_wanted || part->repair != NULL || part->pull != NULL)
        return false;
    LIST_FOREACH (node, &part->logs) {
        if (LIST_ENTRY(node, struct rlog, node)->busy)
            return false;
    }
    return true;
}

/* A replica that was a member since startup may have a partial snapshot even if its logs are empty. */
static bool has_data(const struct rpart *part)
{
    LIST_FOREACH (node, &part->logs) {
        const struct rlog *l = LIST_ENTRY(node, struct rlog, node);

        if (l->log != NULL && log_end(l->log) > 0)
            return true;
    }
    return part->epoch > 0;
}

void discard_look(struct rpart *part, uint64_t now)
{
    uint64_t after_us = ALOADX(&part->r->all->discard_after_us);

    if (part->rec.mine)
        part->discarded = false;
    if (part->discarded || after_us == 0)
        return;
    if (!is_spare(part) || !partitions_lease_ok(part->r->o.partitions)) {
        part->spare_us = 0;
        return;
    }
    if (part->spare_us == 0)
        part->spare_us = now;
    if (now - part->spare_us < after_us || !is_idle(part))
        return;
    part->spare_us = 0;
    if (link_needs_old_copies(part))
        return;
    part->discarded = true;
    if (!has_data(part))
        return;
    part->discards = part->step_wanted = true;
    work_kick(part);
}

void discard_run(struct rpart *part)
{
    int err = 0;

    CHECK(partition_role(part->p) == PARTITION_NONE);
    stream_table_close_partition(part->r->o.streams, part->index);
    queue_await_writers(partition_queues(part->p));
    LIST_FOREACH (node, &part->logs) {
        struct rlog *l = LIST_ENTRY(node, struct rlog, node);

        if (err == 0 && l->log != NULL && l->key.kind != LOG_MAIN && log_failed(l->log) != ERR_NOT_FOUND)
            err = log_discard(l->log);
    }
    part->discard_err = err != 0 ? err : partition_discard(part->p);
}

void discard_done(struct rpart *part)
{
    part->discards = false;
    LIST_FOREACH (node, &part->logs) {
        struct rlog *l = LIST_ENTRY(node, struct rlog, node);

        l->covers = l->missed_hw = -1;
        l->covers_read = false;
    }
    if (part->discard_err == 0) {
        diag_info("deleted the local copy of a reassigned replica", "partition=%u", part->index);
        return;
    }
    part->discarded = false;
    diag_warn("cannot delete the local copy of a reassigned replica; retrying", "partition=%u error=%s",
              part->index, err_name(part->discard_err));
}

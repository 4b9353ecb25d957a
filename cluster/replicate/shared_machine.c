/* Copies in the memory of one machine are lost together (rule 12h). While the whole ISR runs on the leader's
 * machine, commits at ack level quorum wait for the synced offset instead of the high watermark.
 *
 * A follower names its machine in every fetch request, so the leader knows it before that follower's copy counts. */
#include "cluster/replicate/private.h"
#include "partition/cache_mode.h"

static bool isr_shares_a_machine(const struct rpart *part)
{
    uint64_t machine = part->r->o.machine;
    bool has_follower = false;

    for (unsigned i = 0; i < part->follower_count; i++) {
        const struct follower *f = &part->followers[i];

        if (!(part->rec.insync >> f->member & 1))
            continue;
        if (f->peer->machine != machine)
            return false;
        has_follower = true;
    }
    return has_follower && machine != 0; /* a leader that is alone fsyncs anyway (rule 12c) */
}

static bool needs_fsync(const struct rlog *l)
{
    const struct rpart *part = l->part;

    return part->link_role == LINK_SOURCE && isr_shares_a_machine(part) &&
           !(l->key.kind == LOG_MAIN && partition_in_cache_mode(part->p));
}

/* Commits that began earlier wait for the high watermark, so it passes their records only once they are on disk. */
void shared_machine_update(struct rlog *l)
{
    bool needs = needs_fsync(l);

    if (!log_set_quorum_needs_fsync(l->log, needs))
        return;
    l->fsync_below = needs ? log_end(l->log) : 0;
    (void)log_request_synced(l->log, l->fsync_below);
}

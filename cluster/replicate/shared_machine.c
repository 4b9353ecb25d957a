/* Copies in the memory of one machine are lost together (rule 12h). While the whole ISR runs on the leader's
 * machine, ack level quorum covers only what the ISR or a majority has fsynced. The high watermark advances
 * as usual, so writes that nobody waits for cause no fsync.
 *
 * A follower names its machine in every fetch request. Until the first one, it counts as being on this machine. */
#include "base/features.h"
#include "cluster/replicate/private.h"
#include "partition/cache_mode.h"

static bool may_be_limited(const struct rlog *l)
{
    const struct rpart *part = l->part;

    return part->r->o.machine != 0 && ALOADX(&part->r->level) >= MAJORITY_COMMIT_LEVEL &&
           !(l->key.kind == LOG_MAIN && partition_in_cache_mode(part->p));
}

static bool isr_is_on_this_machine(const struct rpart *part)
{
    for (unsigned i = 0; i < part->follower_count; i++) {
        const struct follower *f = &part->followers[i];

        if ((part->rec.insync >> f->member & 1) && f->peer->machine != 0 &&
            f->peer->machine != part->r->o.machine)
            return false;
    }
    return true;
}

static int64_t limit_of(const struct rlog *l)
{
    const struct rpart *part = l->part;

    if (!may_be_limited(l) || part->link_role != LINK_SOURCE || !isr_is_on_this_machine(part))
        return INT64_MAX;
    return MAX_OF(log_synced(l->log), majority_isr_fsynced(l));
}

/* Otherwise the inherited high watermark would count until the first update. */
void shared_machine_begin(struct rpart *part)
{
    ASTORE(&part->left_quorum, INT64_MAX);
    ASTORE(&part->left_topic_tail, false);
    LIST_FOREACH (node, &part->logs) {
        struct rlog *l = LIST_ENTRY(node, struct rlog, node);

        if (l->log != NULL && log_replicated(l->log) && may_be_limited(l))
            (void)log_limit_quorum(l->log, log_synced(l->log));
    }
}

void shared_machine_note_tails(struct rpart *part)
{
    LIST_FOREACH (node, &part->logs) {
        struct rlog *l = LIST_ENTRY(node, struct rlog, node);
        int64_t covered;

        if (l->log == NULL || !log_quorum_is_limited(l->log))
            continue;
        covered = log_quorum_offset(l->log);
        if (l->key.kind == LOG_MAIN)
            ASTORE(&part->left_quorum, covered);
        else if (l->key.kind == LOG_TOPIC && covered < log_end(l->log))
            ASTORE(&part->left_topic_tail, true);
    }
}

void shared_machine_end(struct rpart *part)
{
    shared_machine_note_tails(part);
    LIST_FOREACH (node, &part->logs) {
        struct log *log = LIST_ENTRY(node, struct rlog, node)->log;

        if (log != NULL)
            (void)log_limit_quorum(log, INT64_MAX);
    }
}

void shared_machine_update(struct rlog *l)
{
    bool was_limited = log_quorum_is_limited(l->log);
    bool has_waiters = ALOAD(&l->part->waiter_count) != 0;

    if (log_limit_quorum(l->log, limit_of(l)) && has_waiters) {
        waiters_notify(l->part);
        waiters_count_topics(l->part->r);
    }
    /* WAIT requests no fsync, and neither did the commits that began without a limit. */
    if (log_quorum_is_limited(l->log) && (!was_limited || has_waiters))
        (void)log_request_synced(l->log, log_end(l->log));
}

/* Sends synced writes at once only to as many followers as a commit needs, on the leader.
 *
 * The others get the same records in batches, with the shard's short timer. That saves them most of their messages
 * and fsyncs. It is no more than a slower network to the commit rules, so a wrong choice only delays one commit by
 * SOON_MS.
 *
 * A follower is ranked first whenever its fsync is among those that complete a majority. One that is slow or gone
 * therefore loses its place to the first batch that overtakes it. */
#include "cluster/replicate/private.h"

static bool is_needed_at_once(struct rlog *l, const struct rpos *pos)
{
    if (!pos->known || pos->has_readers || l->part->handover != NULL || ALOAD(&l->part->waiter_count) != 0)
        return true;
    /* Without a request for an fsync, the whole ISR commits. A backlog must not wait between its responses. */
    return log_synced_wanted(l->log) < log_end(l->log) || pos->end < pos->offered_end;
}

bool batching_may_defer(struct rlog *l, const struct rpos *pos)
{
    const struct rpart *part = l->part;
    uint64_t rank = part->followers[pos->slot].peer->fsync_rank;
    unsigned faster = 0;

    if (is_needed_at_once(l, pos))
        return false;
    /* Ranks change at any time, so two followers must not each rely on the other. */
    for (unsigned i = 0; i < part->follower_count; i++)
        faster += l->pos[i].known && !l->pos[i].deferred && part->followers[i].peer->fsync_rank > rank;
    return faster != 0 && faster + majority_spare_followers(l) >= part->follower_count;
}

void batching_note_fsync(struct rlog *l, const struct rpos *pos, int64_t durable)
{
    const struct rpart *part = l->part;
    unsigned earlier = 0;

    for (unsigned i = 0; i < part->follower_count; i++)
        earlier += i != pos->slot && l->pos[i].known && l->pos[i].durable >= durable;
    if (durable > log_synced(l->log) && earlier + majority_spare_followers(l) < part->follower_count)
        part->followers[pos->slot].peer->fsync_rank = ++part->r->last_fsync_rank;
}

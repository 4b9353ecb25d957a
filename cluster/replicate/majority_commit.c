/* Majority commit (rule 12g): a record is committed once a majority of the replicas has fsynced it, even if
 * other in-sync replicas lack it. The leader maintains the invariant of cluster/topology/lag_allowance.h.
 *
 * Copies in a page cache do not count, so a recovery quorum may include replicas that lost power. Writes at
 * ack level quorum need no fsync while the whole ISR keeps up. When a member is late, they get one. */
#include "base/err.h"
#include "base/features.h"
#include "cluster/replicate/private.h"
#include "partition/cache_mode.h"

enum {
    LATE_MS = 5,             /* the default of replication_options.late_ms */
    UNAWAITED_EXTRA_MS = 25, /* longer than a pipelined follower takes to report */
};

static unsigned count_bits(uint32_t bits)
{
    return (unsigned)__builtin_popcount(bits);
}

/* ---- sizes ---- */

bool majority_is_enabled(const struct rpart *part)
{
    const struct part_record *rec = &part->rec;

    return part->r->level >= MAJORITY_COMMIT_LEVEL && part->link_role == LINK_SOURCE &&
           rec->link_role == LINK_SOURCE && rec->leader == part->r->node_id && rec->epoch == part->epoch &&
           !rpart_is_single_copy(part);
}

/* The number of replicas once all of `insync` have joined. */
static unsigned replicas_with(const struct rpart *part, uint32_t insync)
{
    return part->rec.count - count_bits(part->rec.adding & ~insync);
}

static unsigned majority_size(const struct rpart *part, uint32_t insync)
{
    return MAX_OF(MIN_OF(replicas_with(part, insync), rpart_factor(part)) / 2 + 1, part->rec.min_insync);
}

/* The controller may remove any surplus replica, so each needs one more copy. */
unsigned majority_wanted_allowance(const struct rpart *part, uint32_t insync)
{
    unsigned replicas = replicas_with(part, insync);
    unsigned copies = majority_size(part, insync) + replicas - MIN_OF(replicas, rpart_factor(part));

    return majority_is_enabled(part) && count_bits(insync) > copies ? count_bits(insync) - copies : 0;
}

/* ---- offsets ---- */

enum copy { IN_MEMORY, ON_DISK };

/* The offset up to which no more than the allowed number of members lack a record. */
static int64_t reached_within(const struct rlog *l, struct lag_bound bound, enum copy copy)
{
    const struct rpart *part = l->part;
    int64_t ascending[TOPO_REPLICAS_MAX] = {copy == ON_DISK ? log_durable(l->log) : log_end(l->log)};
    unsigned n = 1;

    for (unsigned i = 0; i < part->follower_count; i++) {
        const struct rpos *pos = &l->pos[i];
        int64_t offset = !pos->known ? 0 : copy == ON_DISK ? pos->durable : pos->end;
        unsigned at = n;

        if (!(bound.members >> part->followers[i].member & 1))
            continue;
        CHECK(n < ARRAY_LEN(ascending));
        for (n++; at > 0 && ascending[at - 1] > offset; at--)
            ascending[at] = ascending[at - 1];
        ascending[at] = offset;
    }
    return ascending[MIN_OF(bound.allowance, n - 1)];
}

int64_t majority_isr_offset(const struct rlog *l)
{
    return reached_within(l, (struct lag_bound){l->part->rec.insync | l->part->pending, 0}, IN_MEMORY);
}

int64_t majority_isr_fsynced(const struct rlog *l)
{
    return reached_within(l, (struct lag_bound){l->part->rec.insync, 0}, ON_DISK);
}

/* The ISR with the followers that are about to join it. */
static uint32_t next_insync(struct rlog *l, uint64_t now)
{
    struct rpart *part = l->part;
    uint32_t members = part->rec.insync;

    for (unsigned i = 0; i < part->follower_count; i++)
        if (synced_offset_awaits_joiner(part, &l->pos[i], now))
            members |= 1u << part->followers[i].member;
    return members;
}

/* A member with other records at these offsets could be elected, and would not notice what it lacks. */
static bool any_may_diverge(const struct rlog *l)
{
    const struct rpart *part = l->part;
    uint32_t members = record_election_sets(&part->rec) | part->pending;

    for (unsigned i = 0; i < part->follower_count; i++)
        if ((members >> part->followers[i].member & 1) && l->pos[i].may_diverge)
            return true;
    return false;
}

/* No disk has the keys of cache mode, so a leader could not recover them from another replica. */
int64_t majority_isr_floor(struct rlog *l)
{
    bool is_cache;

    if (l->key.kind != LOG_MAIN)
        return 0;
    is_cache = partition_in_cache_mode(l->part->p);
    if (is_cache || l->was_cache)
        l->cache_end = log_end(l->log);
    l->was_cache = is_cache;
    return MAX_OF(l->cache_end, l->epoch_start);
}

static unsigned copies_needed(const struct rlog *l)
{
    return MAX_OF(majority_size(l->part, l->part->rec.insync), watermark_min_insync(l));
}

/* While the sets change, majority_offset has further bounds. */
unsigned majority_spare_followers(struct rlog *l)
{
    const struct rpart *part = l->part;
    unsigned members = count_bits(part->rec.insync), copies = copies_needed(l);

    if (!majority_is_enabled(part) || members != part->follower_count + 1 || members <= copies ||
        part->pending != 0 || any_may_diverge(l) || majority_isr_offset(l) < majority_isr_floor(l))
        return 0;
    return MIN_OF(members - copies, (unsigned)part->rec.lag_allowance);
}

/* Returns 0 if only the whole ISR can commit. */
static int64_t majority_offset(struct rlog *l, enum copy copy, uint64_t now)
{
    struct rpart *part = l->part;
    const struct part_record *rec = &part->rec;
    unsigned copies = copies_needed(l);
    uint32_t next;
    int64_t offset, on_all;

    if (!majority_is_enabled(part) || count_bits(rec->insync) < copies || any_may_diverge(l))
        return 0;
    next = next_insync(l, now);
    const struct lag_bound bounds[] = {
        {0, 0}, /* the leader itself */
        {rec->insync, count_bits(rec->insync) - copies},
        {record_election_sets(rec), rec->lag_allowance},
        part->pending_bound,
        {next, majority_wanted_allowance(part, next)}, /* so that the next request can be made */
    };

    offset = INT64_MAX;
    for (size_t i = 0; i < ARRAY_LEN(bounds); i++)
        offset = MIN_OF(offset, reached_within(l, bounds[i], copy));
    on_all = majority_isr_offset(l);
    return on_all < majority_isr_floor(l) ? MIN_OF(offset, on_all) : offset;
}

int64_t majority_fsynced_offset(struct rlog *l, uint64_t now)
{
    return log_synced(l->log) < log_durable(l->log) ? majority_offset(l, ON_DISK, now) : 0;
}

bool majority_bound_holds(struct rpart *part, struct lag_bound bound)
{
    bool holds = true;

    LIST_FOREACH (node, &part->logs) {
        struct rlog *l = LIST_ENTRY(node, struct rlog, node);
        int64_t needed;

        /* A failed log counts too: the members that leave the sets may have its only other copy. */
        if (l->log == NULL || l->pos == NULL || log_failed(l->log) == ERR_NOT_FOUND)
            continue;
        needed = synced_offset_required(l);
        if (reached_within(l, bound, ON_DISK) >= needed || rlog_is_of_deleted_object(l))
            continue;
        holds = false;
        if (log_durable(l->log) < needed)
            log_request_sync(l->log);
        for (unsigned i = 0; i < part->follower_count; i++)
            if (bound.members >> part->followers[i].member & 1)
                synced_offset_request_fsync(&l->pos[i], needed);
    }
    return holds;
}

/* ---- late members ---- */

void majority_watch_late_members(struct rlog *l, uint64_t now)
{
    struct rpart *part = l->part;
    int64_t covered = MAX_OF(log_hw(l->log), log_synced_wanted(l->log)), received;

    if (list_linked(&l->late_node) || covered >= log_end(l->log))
        return;
    received = majority_offset(l, IN_MEMORY, now);
    if (received <= covered)
        return;
    if (majority_isr_offset(l) < log_hw(l->log)) {
        (void)log_request_synced(l->log, log_end(l->log)); /* a member has been left behind already */
        return;
    }
    l->late_end = received;
    l->late_since_us = now;
    list_push_back(&part->r->late, &l->late_node);
    replication_arm_soon(part->r);
}

static bool is_overdue(const struct rlog *l, uint64_t now)
{
    uint64_t waited_ms = (now - l->late_since_us) / 1000;
    uint64_t late_ms = l->part->r->o.late_ms ? l->part->r->o.late_ms : LATE_MS;

    return waited_ms >= late_ms + UNAWAITED_EXTRA_MS ||
           (waited_ms >= late_ms && (ALOAD(&l->part->waiter_count) != 0 || log_has_commit_waiters(l->log)));
}

void majority_soon(struct repl_shard *r, uint64_t now)
{
    LIST_FOREACH_SAFE (node, &r->late) {
        struct rlog *l = LIST_ENTRY(node, struct rlog, late_node);
        bool waits = l->pos != NULL && l->part->working != WORK_STEP && log_hw(l->log) < l->late_end;

        if (waits && !is_overdue(l, now)) {
            replication_arm_soon(r);
            continue;
        }
        list_remove(node);
        if (waits)
            (void)log_request_synced(l->log, log_end(l->log));
        else
            rlog_flag(l); /* later records may be waiting by now */
    }
}

/* Throttles the initial copy (seeding) of new replicas and measures its progress.
 *
 * The throttle (topology/reassignment_settings.h) is one budget per node. Bytes are charged after they are sent, by pausing
 * further throttled traffic: logs wait in `held`, snapshot reads in ship.c.
 *
 * Only the backlog is charged. `owed` starts as the number of records that the replica lacked when the copy
 * began. Any lag beyond `owed` was appended later and is exempt, so writes cannot outrun the copy. A follower
 * that the high watermark may wait for is never throttled. */
#include "cluster/replicate/catchup_throttle.h"

#include "cluster/replicate/private.h"
#include "cluster/topology/reassignment_settings.h"

enum {
    BURST_US = 100000,       /* unused budget is kept this long; also sizes one read */
    DEBT_MAX_US = 10000000,  /* well below a follower's read timeout */
    FREE_RECORD_BYTES = 256, /* an estimate; if too low, the next read sends more */
    RELEASE_MAX = 256,       /* logs per loop iteration */
    RECENT_US = 2000000,     /* longer than the HW waits for a caught-up follower */
};

bool seed_is(const struct rpart *part, uint32_t node)
{
    int member = record_member(&part->rec, node);

    return member >= 0 && ((part->rec.adding & ~part->pending) >> member & 1);
}

static bool is_throttled(const struct rpart *part, const struct follower *f, uint64_t now)
{
    return seed_is(part, f->node_id) && (f->caught_us == 0 || now - f->caught_us > RECENT_US);
}

bool seed_must_wait(const struct repl_shard *r)
{
    return r->seed.rate != 0 && replication_now_us() < ALOADX(&r->all->seed_paid_us);
}

void seed_pay(struct repl_shard *r, uint64_t bytes)
{
    uint64_t now = replication_now_us(), paid_us;

    if (r->seed.rate == 0)
        return;
    mutex_lock(&r->all->lock);
    paid_us = ALOADX(&r->all->seed_paid_us);
    if (paid_us + BURST_US < now)
        paid_us = now - BURST_US;
    ASTOREX(&r->all->seed_paid_us, MIN_OF(paid_us + bytes * 1000000 / r->seed.rate, now + DEBT_MAX_US));
    mutex_unlock(&r->all->lock);
}

void seed_follow_throttle(struct repl_shard *r)
{
    uint64_t rate = topo_node_throttle(topology_view(r->o.topology), topology_node_id(r->o.topology));

    if (rate == r->seed.rate)
        return;
    mutex_lock(&r->all->lock);
    ASTOREX(&r->all->seed_paid_us, 0);
    mutex_unlock(&r->all->lock);
    r->seed.rate = rate;
}

/* ---- logs ---- */

/* Returns the number of exempt records: 0 if the next ones are charged, -1 if the throttle does not apply. */
static int64_t exempt_records(struct rpos *pos)
{
    const struct rlog *l = pos->log;
    int64_t from = pos->known ? pos->end : 0, lag;

    if (l->part->r->seed.rate == 0 || pos->wrong ||
        !is_throttled(l->part, &l->part->followers[pos->slot], replication_now_us()) ||
        from < log_start(l->log))
        return -1;
    lag = log_end(l->log) - from;
    if (!pos->owes)
        pos->owed = lag;
    pos->owes = true;
    return lag <= 0 || pos->owed <= 0 ? -1 : MAX_OF(lag - pos->owed, 0);
}

bool seed_holds(struct rpos *pos)
{
    struct repl_shard *r = pos->log->part->r;
    bool holds = exempt_records(pos) == 0 && seed_must_wait(r);

    if (holds != pos->held)
        list_remove(&pos->ready);
    pos->held = holds;
    if (holds && !list_linked(&pos->ready)) {
        list_push_back(&r->seed.held, &pos->ready);
        replication_arm_soon(r);
    }
    return holds;
}

struct seed_read seed_read_of(struct rpos *pos, size_t max)
{
    int64_t records = exempt_records(pos);
    uint64_t bytes = max;

    if (records == 0)
        bytes = pos->log->part->r->seed.rate / (1000000 / BURST_US) + 1;
    else if (records > 0)
        bytes = (uint64_t)MIN_OF(records, (int64_t)FETCH_BYTES) * FREE_RECORD_BYTES;
    return (struct seed_read){.max = (size_t)MIN_OF(bytes, (uint64_t)max), .paid = records == 0};
}

void seed_sent(struct rpos *pos, int64_t records, uint64_t bytes)
{
    pos->owed -= records;
    seed_pay(pos->log->part->r, bytes);
}

void seeds_soon(struct repl_shard *r)
{
    ships_soon(r);
    for (unsigned i = 0; i < RELEASE_MAX && !list_empty(&r->seed.held) && !seed_must_wait(r); i++) {
        struct rpos *pos = LIST_ENTRY(list_pop_front(&r->seed.held), struct rpos, ready);

        pos->held = false;
        if (pos->log->log != NULL)
            session_consider(pos);
    }
    if (!list_empty(&r->seed.held))
        replication_arm_soon(r);
}

/* ---- progress ---- */

static void measure(struct rpart *part, unsigned slot)
{
    struct follower *f = &part->followers[slot];
    uint64_t bytes = 0, left = 0;

    ships_measure(part, f->node_id, &bytes, &left);
    LIST_FOREACH (node, &part->logs) {
        const struct rlog *l = LIST_ENTRY(node, struct rlog, node);
        int64_t start, end, has;

        if (l->log == NULL || l->pos == NULL)
            continue;
        start = log_start(l->log);
        end = log_end(l->log);
        has = l->pos[slot].known ? MAX_OF(l->pos[slot].end, start) : start;
        bytes += log_bytes(l->log);
        if (has < end)
            left += (uint64_t)((double)log_bytes(l->log) * (double)(end - has) / (double)(end - start));
    }
    ASTOREX(&f->seed_bytes, bytes);
    ASTOREX(&f->seed_left, left);
}

void seed_scan(struct rpart *part)
{
    for (unsigned i = 0; part->working != WORK_STEP && i < part->follower_count; i++) {
        if (seed_is(part, part->followers[i].node_id))
            measure(part, i);
        else
            ASTOREX(&part->followers[i].seed_bytes, 0);
    }
}

void replication_put_seeds(struct replication *all, struct buf *out)
{
    for (uint32_t index = 0; index < ALOAD(&all->count); index++) {
        struct rpart *part = all->parts[index];

        mutex_lock(&part->wait_mutex);
        for (unsigned i = 0; i < part->follower_count; i++) {
            const struct follower *f = &part->followers[i];
            uint64_t bytes = ALOADX(&f->seed_bytes), left = ALOADX(&f->seed_left);

            if (bytes == 0)
                continue;
            buf_put_uvarint(out, part->index);
            buf_put_uvarint(out, f->node_id);
            buf_put_uvarint(out, bytes);
            buf_put_uvarint(out, MIN_OF(left, bytes));
        }
        mutex_unlock(&part->wait_mutex);
    }
}

bool seed_progress_next(struct reader *r, struct seed_progress *ret)
{
    ret->partition = (uint32_t)reader_uvarint(r);
    ret->node = (uint32_t)reader_uvarint(r);
    ret->bytes = reader_uvarint(r);
    ret->left = reader_uvarint(r);
    return !r->bad;
}

/* Seeding replicas that are being added: the throttle, and how far they are.
 *
 * The throttle (topology/moves.h) is one budget a node. What is sent is paid for afterwards, by a time in
 * which nothing more is sent that has to be paid for: logs wait in `held`, reads of snapshots in ship.c.
 *
 * Only the backlog is paid for. A log is *owed* the records that it lacked when its copying began; when it
 * lacks more than is still owed, the rest was appended since and goes free. So writes do not
 * outrun the copy. A follower that a watermark may wait for is never held. */
#include "cluster/replicate/catchup_progress.h"

#include "cluster/replicate/private.h"
#include "cluster/topology/moves.h"

enum {
    BURST_US = 100000,       /* an unused budget is kept for so long, and one read takes as much */
    DEBT_MAX_US = 10000000,  /* well below the time after which a follower gives a read up */
    FREE_RECORD_BYTES = 256, /* a guess: when it is too low, more goes with the next read */
    RELEASE_MAX = 256,       /* logs in one turn */
    RECENT_US = 2000000,     /* longer than a watermark waits for one that has caught up */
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

bool seed_must_wait(const struct replication *r)
{
    return r->seed.rate != 0 && replication_now_us() < r->seed.paid_us;
}

void seed_pay(struct replication *r, uint64_t bytes)
{
    uint64_t now = replication_now_us();

    if (r->seed.rate == 0)
        return;
    if (r->seed.paid_us + BURST_US < now)
        r->seed.paid_us = now - BURST_US;
    r->seed.paid_us = MIN_OF(r->seed.paid_us + bytes * 1000000 / r->seed.rate, now + DEBT_MAX_US);
}

void seed_follow_throttle(struct replication *r)
{
    uint64_t rate = topo_throttle(topology_view(r->o.topology));

    if (rate != r->seed.rate)
        r->seed.paid_us = 0;
    r->seed.rate = rate;
}

/* ---- logs ---- */

/* How many records may go free; 0: the next ones are paid for; -1: the throttle does not apply. */
static int64_t free_records(struct rpos *pos)
{
    const struct rlog *l = pos->log;
    int64_t from = pos->known ? pos->end : 0, lacks;

    if (l->part->r->seed.rate == 0 || pos->wrong ||
        !is_throttled(l->part, &l->part->followers[pos->slot], replication_now_us()) ||
        from < log_start(l->log))
        return -1;
    lacks = log_end(l->log) - from;
    if (!pos->owes)
        pos->owed = lacks;
    pos->owes = true;
    return lacks <= 0 || pos->owed <= 0 ? -1 : MAX_OF(lacks - pos->owed, 0);
}

bool seed_holds(struct rpos *pos)
{
    struct replication *r = pos->log->part->r;
    bool holds = free_records(pos) == 0 && seed_must_wait(r);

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
    int64_t records = free_records(pos);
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

void seeds_soon(struct replication *r)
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

void replication_put_seeds(struct replication *r, struct buf *out)
{
    mutex_lock(&r->wait_mutex);
    for (const struct rpart *part = r->parts; part < r->parts + r->count; part++) {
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
    }
    mutex_unlock(&r->wait_mutex);
}

bool seed_progress_next(struct reader *r, struct seed_progress *ret)
{
    ret->partition = (uint32_t)reader_uvarint(r);
    ret->node = (uint32_t)reader_uvarint(r);
    ret->bytes = reader_uvarint(r);
    ret->left = reader_uvarint(r);
    return !r->bad;
}

#include "log/sync_backlog.h"

#include "log/private.h"

enum {
    TICK_US = 20000,       /* 16 bits of them wrap after 22 minutes, which exempts a log at worst */
    STEADY_TICKS = 5,      /* a log whose records were synced this recently is exempt */
    COMMITS_US = 1000000,  /* without a request for so long, nobody waits and a round takes all */
    ROUND_US_PER_LOG = 32, /* several times the CPU time for one log: a slow disk gets larger rounds */
    OTHERS_US = 2000000,   /* covers writers that only periodic rounds see */
    ROUND_US_PER_STEP_LOG = 125,
    BYTES_PER_LOG = 16 << 10, /* these cost as much as one more log */
    COST_MAX = 16,            /* more bytes are not journaled */
};

void log_set_bulk(struct log *l, bool bulk)
{
    ASTOREX(&l->bulk, bulk);
}

unsigned log_store_bulk_step(const struct log_store *s)
{
    unsigned step = ALOADX(&s->bulk_step);

    return step == 0 ? BULK_STEP_MAX : step;
}

unsigned sync_backlog_step(const struct sync_backlog *b, uint64_t now_us)
{
    if (b->others_us == 0 || now_us - b->others_us > OTHERS_US)
        return BULK_STEP_MAX;
    return (unsigned)MIN_OF(MAX_OF(b->round_us / ROUND_US_PER_STEP_LOG, (uint64_t)BULK_STEP_MIN),
                            (uint64_t)BULK_STEP_MAX);
}

void sync_backlog_note_synced(struct sync_backlog *b, struct log *l, uint64_t now_us)
{
    if (l->kind != LOG_QUEUE && !ALOADX(&l->bulk))
        b->others_us = now_us;
    l->synced_tick = (uint16_t)(now_us / TICK_US);
}

bool sync_backlog_offer(struct sync_backlog *b, struct log *l, uint64_t now_us)
{
    unsigned kind = l->kind == LOG_QUEUE ? 0 : 1;

    if (!ALOAD(&l->replicated) || (l->kind != LOG_QUEUE && !ALOADX(&l->bulk)))
        return false;
    if (l->synced_tick != 0 && (uint16_t)(now_us / TICK_US - l->synced_tick) < STEADY_TICKS)
        return false;
    l->dirty_next = NULL;
    *(b->kinds[kind].first == NULL ? &b->kinds[kind].first : &b->kinds[kind].last->dirty_next) = l;
    b->kinds[kind].last = l;
    b->count++;
    return true;
}

size_t sync_backlog_share(struct sync_backlog *b, uint64_t now_us, uint64_t previous_us)
{
    /* It rises slowly, or long rounds would raise the share and make the next ones longer. */
    b->round_us = b->round_us == 0 ? previous_us : MIN_OF(previous_us, b->round_us + b->round_us / 256 + 1);
    if (b->commit_us == 0 || now_us - b->commit_us > COMMITS_US)
        return SIZE_MAX;
    return MAX_OF((size_t)(b->round_us / ROUND_US_PER_LOG), (size_t)SYNC_BACKLOG_SHARE_MIN);
}

struct log *sync_backlog_pop(struct sync_backlog *b, size_t *share)
{
    struct log *l;
    uint64_t pos, cost;

    if (b->count == 0 || *share == 0)
        return NULL;
    if (b->kinds[b->turn ^ 1].first != NULL)
        b->turn ^= 1;
    l = b->kinds[b->turn].first;
    b->kinds[b->turn].first = l->dirty_next;
    b->count--;
    pos = ALOADX(&l->pos);
    cost = MIN_OF(1 + (pos - MIN_OF(pos, l->mark_pos)) / BYTES_PER_LOG, (uint64_t)COST_MAX);
    *share -= MIN_OF(*share, (size_t)cost);
    return l;
}

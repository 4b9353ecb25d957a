/* Detects publishers that send a burst of messages and then wait for the confirms, so that one sync round
 * covers the whole burst.
 *
 * A round started at the first message covers only a few, and the rest must wait for it and for a second one.
 * The round is therefore requested when the burst reaches its usual length, or when the worker next becomes
 * idle. Only the request is delayed; each confirm still waits for its commit. */
#include "protocols/amqp/batch.h"

enum { BURST_MIN = 16, BURST_LONG = 64 }; /* messages; shorter bursts end within a long coalescing delay */
enum { SHORTER_MAX = 2 };                 /* a client that stalls splits one burst into two short ones */
enum { SLOW_TURNS = 3 };                  /* one long coalescing delay did not collect the burst */

static struct amqp_burst next_burst(const struct amqp_burst *b)
{
    if (b->count < b->usual && b->shorter < SHORTER_MAX)
        return (struct amqp_burst){.usual = b->usual, .shorter = b->shorter + 1};
    return (struct amqp_burst){.usual = b->count,
                               .steady =
                                   b->count == b->usual && b->count >= BURST_LONG && b->turns >= SLOW_TURNS};
}

void amqp_burst_confirmed(struct amqp_session *s)
{
    struct amqp_burst *b = &s->burst;

    if (b->open)
        return;
    if (b->steady)
        worker_expect_burst(s->aw->worker);
    b->turns = b->steady;
    b->steady = false;
    b->count = 0;
}

void amqp_burst_end(struct amqp_session *s)
{
    if (!s->burst.open)
        return;
    list_remove(&s->burst.lull.node);
    s->burst = next_burst(&s->burst);
    s->aw->bursts--;
    log_store_request_gathered(s->front->o.store, s->aw->burst_round);
}

static void end_when_idle(struct worker *w, struct worker_hook *h)
{
    (void)w;
    amqp_burst_end(CONTAINER_OF(h, struct amqp_session, burst.lull));
}

static void begin(struct amqp_session *s)
{
    s->burst.open = true;
    s->burst.lull.run = end_when_idle;
    s->aw->bursts++;
    worker_hook_lull(s->aw->worker, &s->burst.lull);
}

bool amqp_burst_arm(struct amqp_session *s, struct log_commit *commit, uint32_t count)
{
    struct amqp_burst *b = &s->burst;
    uint64_t round = 0;
    bool done;

    b->turns += b->turn_us != worker_now_us(s->aw->worker);
    b->turn_us = worker_now_us(s->aw->worker);
    b->count += count;
    if (MAX_OF(b->count, b->usual) < BURST_MIN)
        done = log_commit_arm(commit);
    else
        done = log_commit_arm_unasked(commit, &round);
    if (round == 0 || b->usual < BURST_LONG)
        worker_note_hurry(s->aw->worker);
    if (round == 0)
        return done;
    s->aw->burst_round = MAX_OF(s->aw->burst_round, round);
    if (!b->open)
        begin(s);
    if (b->count == b->usual)
        amqp_burst_end(s);
    return false;
}

bool amqp_burst_arm_along(struct amqp_worker *aw, struct log_commit *commit)
{
    uint64_t round;
    bool done;

    if (aw->bursts == 0)
        return log_commit_arm(commit);
    done = log_commit_arm_unasked(commit, &round);
    aw->burst_round = MAX_OF(aw->burst_round, round);
    return done;
}

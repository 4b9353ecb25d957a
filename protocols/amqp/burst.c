/* Bursts: one sync round for a publisher that sends many messages and then waits for their confirms.
 *
 * A round that begins at the first of them covers few, and the rest waits for it and for another. So the
 * round is asked for when the burst is as long as the last one was, or else at the worker's next lull.
 * Only the asking is put off: each confirm waits for its commit as ever. */
#include "protocols/amqp/batch.h"

enum { BURST_MIN = 16, BURST_LONG = 64 }; /* messages; a shorter one is over before a long nap is */

void amqp_burst_end(struct amqp_session *s)
{
    if (!s->burst.open)
        return;
    list_remove(&s->burst.lull.node);
    s->burst = (struct amqp_burst){.last = s->burst.count};
    s->aw->bursts--;
    log_store_request_gathered(s->front->o.store, s->aw->burst_round);
}

static void end_at_lull(struct worker *w, struct worker_hook *h)
{
    (void)w;
    amqp_burst_end(CONTAINER_OF(h, struct amqp_session, burst.lull));
}

static void begin(struct amqp_session *s)
{
    s->burst.open = true;
    s->burst.lull.run = end_at_lull;
    s->aw->bursts++;
    worker_hook_lull(s->aw->worker, &s->burst.lull);
}

bool amqp_burst_arm(struct amqp_session *s, struct log_commit *commit, uint32_t count)
{
    struct amqp_burst *b = &s->burst;
    uint64_t round = 0;
    bool done;

    if (list_empty(&s->rounds) && !b->open)
        b->count = 0;
    b->count += count;
    if (MAX_OF(b->count, b->last) < BURST_MIN)
        done = log_commit_arm(commit);
    else
        done = log_commit_arm_unasked(commit, &round);
    if (round == 0 || b->last < BURST_LONG)
        worker_note_hurry(s->aw->worker);
    if (round == 0)
        return done;
    s->aw->burst_round = MAX_OF(s->aw->burst_round, round);
    if (!b->open)
        begin(s);
    if (b->count == b->last)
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

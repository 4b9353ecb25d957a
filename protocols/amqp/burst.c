/* Bursts: one sync round for a publisher that sends many messages and then waits for their confirms.
 *
 * A round that begins at the first of them covers few, and the rest waits for it and for another. So the
 * round is asked for when the burst is as long as the last one was, or else at the worker's next lull.
 * Only the asking is put off: each confirm waits for its commit as ever. */
#include "protocols/amqp/batch.h"

enum { BURST_MIN = 16, BURST_LONG = 64 }; /* messages; a shorter one is over before a long nap is */

static void burst_end(struct worker *w, struct worker_hook *h)
{
    struct amqp_session *s = CONTAINER_OF(h, struct amqp_session, burst.lull);

    (void)w;
    list_remove(&h->node);
    s->burst.last = s->burst.count;
    s->burst.count = 0;
    log_store_request_gathered(s->front->o.store, s->burst.round);
}

bool amqp_burst_arm(struct amqp_session *s, struct log_commit *commit, uint32_t count)
{
    struct amqp_burst *b = &s->burst;
    struct worker *w = s->aw->worker;
    uint64_t round = 0;
    bool done;

    if (list_empty(&s->rounds) && !list_linked(&b->lull.node))
        b->count = 0;
    b->count += count;
    if (MAX_OF(b->count, b->last) < BURST_MIN)
        done = log_commit_arm(commit);
    else
        done = log_commit_arm_unasked(commit, &round);
    if (round == 0 || b->last < BURST_LONG)
        worker_note_hurry(w);
    if (round == 0)
        return done;
    b->round = round;
    b->lull.run = burst_end;
    if (b->count == b->last)
        burst_end(w, &b->lull);
    else
        worker_hook_lull(w, &b->lull);
    return false;
}

#include "queue/auto_delete_grace_period.h"

#include "queue/internal.h"

static void set_grace_end(struct queue *q, uint32_t until_s)
{
    uint32_t first_s = q->table->spared_until_s;

    q->spared_until_s = until_s;
    if (first_s == 0 || until_s < first_s)
        q->table->spared_until_s = until_s;
}

void queue_start_grace(struct queue *q, int64_t steady_ms)
{
    if (q != NULL && !q->spec.exclusive && (q->spec.auto_delete || q->spec.expires_ms >= 0))
        set_grace_end(q, (uint32_t)((steady_ms + QUEUE_GRACE_MS + 999) / 1000));
}

int64_t queue_table_grace_until(const struct queue_table *t)
{
    uint32_t until_s = t->spared_until_s;

    return until_s == 0 ? INT64_MAX : until_s * INT64_C(1000);
}

void queue_table_end_grace(struct queue_table *t, int64_t steady_ms)
{
    if (queue_table_grace_until(t) > steady_ms)
        return;
    t->spared_until_s = 0;
    for (uint32_t i = 0; i < t->bucket_count; i++)
        for (struct queue *q = t->buckets[i]; q != NULL; q = q->hash_next) {
            if (q->spared_until_s > steady_ms / 1000) {
                set_grace_end(q, q->spared_until_s);
            } else if (q->spared_until_s != 0) {
                q->spared_until_s = 0;
                queue_end_if_unused(q);
                queue_mark_timed(q, t->now_ms); /* x-expires */
            }
        }
}

void queue_inherit(struct queue *q)
{
    const struct queue_table_options *o = &q->table->options;

    if (q->spec.expires_ms >= 0 && !q->unclaimed && !queue_has_past(q) && o->ask_claims != NULL)
        q->unclaimed = o->ask_claims(o->arg, q->spec.id, q->opened);
}

void queue_table_on_handoff(struct queue_table *t, queue_handoff_fn *fn, void *arg)
{
    t->handoff = fn;
    t->handoff_arg = arg;
}

void queue_table_hand_off(struct queue_table *t)
{
    struct buf ids = {0};

    for (uint32_t i = 0; i < t->bucket_count; i++)
        for (const struct queue *q = t->buckets[i]; q != NULL; q = q->hash_next)
            if (q->spec.auto_delete && !q->spec.exclusive && q->had_consumer)
                buf_put_be64(&ids, q->spec.id);
    if (ids.len != 0 && t->handoff != NULL)
        t->handoff(t->handoff_arg, t->options.partition, t->led_epoch, buf_slice(&ids));
    buf_fini(&ids);
}

void queue_take_handoff(struct queue *q, int64_t steady_ms)
{
    const struct queue_table_options *o = &q->table->options;

    if (!q->spec.auto_delete || q->spec.exclusive || q->use != QUEUE_UNTOUCHED)
        return;
    q->had_consumer = true;
    q->use = QUEUE_HANDED_OFF;
    queue_start_grace(q, steady_ms);
    if (!q->unclaimed && o->ask_claims != NULL)
        q->unclaimed = o->ask_claims(o->arg, q->spec.id, q->opened);
}

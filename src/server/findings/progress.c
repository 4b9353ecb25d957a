/* Remembers positions between evaluations, to tell a stuck consumer from a slow one. */
#include "base/clock.h"
#include "base/hash.h"
#include "server/findings/private.h"

enum { POSITIONS_MAX = 32768 }; /* further ones never count as stalled, and always as late */

struct position {
    struct map_slot slot;
    enum finding_kind kind;
    int64_t value;
    uint64_t since_us, seen_us, last_delay_us;
};

int64_t stall_limit_ms(const struct server *s)
{
    return CONFIG_GET(s->config, diag_stall_after_ms);
}

/* NULL: there are too many. A new one is zeroed. */
static struct position *position_of(struct findings *all, enum finding_kind kind, struct slice name,
                                    uint64_t part) REQUIRES(all->lock)
{
    uint64_t key = siphash13(name.data, name.len, kind, part) >> 1;

    return all->positions.count < POSITIONS_MAX ? map_insert(&all->positions, key, sizeof(struct position))
                                                : map_lookup(&all->positions, key);
}

int64_t progress_stalled_ms(struct server *s, enum finding_kind kind, struct slice name, uint64_t part,
                            int64_t position)
{
    struct findings *all = s->findings;
    uint64_t now_us, since_us;
    struct position *p;

    mutex_lock(&all->lock);
    since_us = now_us = clock_mono_us();
    p = position_of(all, kind, name, part);
    if (p != NULL) {
        since_us = p->seen_us != 0 && p->value == position ? p->since_us : now_us;
        *p = (struct position){p->slot, kind, position, since_us, now_us, 0};
    }
    mutex_unlock(&all->lock);
    return (int64_t)(now_us - since_us) / 1000;
}

/* Times how long the reader needs to reach a remembered end. The last result counts until the next is known,
 * so that a constant delay is reported without gaps. */
bool progress_is_late(struct server *s, enum finding_kind kind, struct slice name, int64_t end, int64_t lag)
{
    struct findings *all = s->findings;
    uint64_t now_us, delay_us = UINT64_MAX;
    struct position *p;

    mutex_lock(&all->lock);
    now_us = clock_mono_us();
    p = position_of(all, kind, name, 0);
    if (p != NULL) {
        if (p->seen_us == 0 || end - lag >= p->value || end < p->value)
            *p = (struct position){p->slot, kind, end, now_us, now_us, p->seen_us - p->since_us};
        p->seen_us = now_us;
        delay_us = MAX_OF(p->last_delay_us, now_us - p->since_us);
    }
    mutex_unlock(&all->lock);
    return delay_us / 1000 >= (uint64_t)stall_limit_ms(s);
}

struct cutoff {
    uint64_t others_us, queues_us;
};

static bool is_recent(const void *position, const void *cutoff)
{
    const struct position *p = position;
    const struct cutoff *c = cutoff;

    return p->seen_us >= (p->kind == FINDING_QUEUE_STUCK ? c->queues_us : c->others_us);
}

void progress_forget_older(struct server *s, uint64_t than_us, uint64_t queues_than_us)
{
    mutex_lock(&s->findings->lock);
    map_rebuild(&s->findings->positions, is_recent, &(struct cutoff){than_us, queues_than_us});
    mutex_unlock(&s->findings->lock);
}

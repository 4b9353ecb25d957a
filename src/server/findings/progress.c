/* Remembers positions between evaluations, to tell a stuck consumer from a slow one. */
#include "base/clock.h"
#include "base/hash.h"
#include "server/findings/private.h"

enum { POSITIONS_MAX = 32768 }; /* further ones never count as stalled */

struct position {
    struct map_slot slot;
    int64_t value;
    uint64_t since_us, seen_us;
};

int64_t stall_limit_ms(const struct server *s)
{
    return CONFIG_GET(s->config, diag_stall_after_ms);
}

int64_t progress_stalled_ms(struct server *s, enum finding_kind kind, struct slice name, uint64_t part,
                            int64_t position)
{
    uint64_t key = siphash13(name.data, name.len, kind, part) >> 1, now_us, since_us;
    struct findings *all = s->findings;
    struct position *p;

    mutex_lock(&all->lock);
    since_us = now_us = clock_mono_us();
    p = all->positions.count < POSITIONS_MAX ? map_insert(&all->positions, key, sizeof(*p))
                                             : map_lookup(&all->positions, key);
    if (p != NULL) {
        since_us = p->seen_us != 0 && p->value == position ? p->since_us : now_us;
        *p = (struct position){p->slot, position, since_us, now_us};
    }
    mutex_unlock(&all->lock);
    return (int64_t)(now_us - since_us) / 1000;
}

static bool is_recent(const void *position, const void *than_us)
{
    return ((const struct position *)position)->seen_us >= *(const uint64_t *)than_us;
}

void progress_forget_older(struct server *s, uint64_t than_us)
{
    mutex_lock(&s->findings->lock);
    map_rebuild(&s->findings->positions, is_recent, &than_us);
    mutex_unlock(&s->findings->lock);
}

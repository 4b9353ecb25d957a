#include "queue/timer_heap.h"

#include <stdbool.h>

#include "base/mem.h"
#include "queue/memory.h"

static bool before(const struct queue_timer *a, const struct queue_timer *b)
{
    return a->at_ms != b->at_ms ? a->at_ms < b->at_ms : a->what < b->what;
}

void queue_timers_push(struct queue_timers *h, struct queue_timer t)
{
    size_t i = h->count++;

    if (i == h->cap) {
        h->cap = h->cap == 0 ? 8 : h->cap * 2;
        queue_memory_resized(sizeof(t), i, h->cap);
        h->all = mem_realloc(h->all, h->cap * sizeof(*h->all));
    }
    for (; i > 0 && before(&t, &h->all[(i - 1) / 2]); i = (i - 1) / 2)
        h->all[i] = h->all[(i - 1) / 2];
    h->all[i] = t;
}

struct queue_timer queue_timers_pop(struct queue_timers *h)
{
    struct queue_timer top = h->all[0], last = h->all[--h->count];
    size_t i = 0;

    for (size_t child = 1; child < h->count; i = child, child = 2 * i + 1) {
        if (child + 1 < h->count && before(&h->all[child + 1], &h->all[child]))
            child++;
        if (!before(&h->all[child], &last))
            break;
        h->all[i] = h->all[child];
    }
    h->all[i] = last;
    if (h->count == 0 && h->cap > 64)
        queue_timers_fini(h);
    return top;
}

void queue_timers_fini(struct queue_timers *h)
{
    queue_memory_resized(sizeof(*h->all), h->cap, 0);
    mem_free(h->all);
    *h = (struct queue_timers){0};
}

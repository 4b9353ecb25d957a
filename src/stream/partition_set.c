/* Sets of topic partitions as sorted arrays. See group_consumer_heartbeat.h. */
#include "base/vec.h"
#include "stream/group_consumer_heartbeat.h"

#include <stdlib.h>

#include "base/mem.h"

void tp_set_push(struct tp_set *s, uint64_t key)
{
    VEC_RESERVE(s->keys, s->count, s->cap, 16);
    s->keys[s->count++] = key;
}

static int compare_keys(const void *x, const void *y)
{
    uint64_t a = *(const uint64_t *)x, b = *(const uint64_t *)y;

    return (a > b) - (a < b);
}

void tp_set_sort(struct tp_set *s)
{
    uint32_t n = 1;

    if (s->count == 0)
        return;
    qsort(s->keys, s->count, sizeof(*s->keys), compare_keys);
    for (uint32_t i = 1; i < s->count; i++)
        if (s->keys[i] != s->keys[n - 1])
            s->keys[n++] = s->keys[i];
    s->count = n;
}

bool tp_set_has(const struct tp_set *s, uint64_t key)
{
    return s->count != 0 && bsearch(&key, s->keys, s->count, sizeof(key), compare_keys) != NULL;
}

uint32_t tp_set_common(const struct tp_set *a, const struct tp_set *b)
{
    uint32_t n = 0;

    for (uint32_t i = 0, k = 0; i < a->count && k < b->count;) {
        uint64_t x = a->keys[i], y = b->keys[k];

        n += x == y;
        i += x <= y;
        k += y <= x;
    }
    return n;
}

bool tp_set_equal(const struct tp_set *a, const struct tp_set *b)
{
    return a->count == b->count && tp_set_common(a, b) == a->count;
}

void tp_set_push_all(struct tp_set *s, const struct tp_set *more)
{
    for (uint32_t i = 0; i < more->count; i++)
        tp_set_push(s, more->keys[i]);
}

void tp_set_split(struct tp_set *s, const struct tp_set *keep, struct tp_set *rest)
{
    uint32_t was = s->count;

    s->count = 0;
    for (uint32_t i = 0; i < was; i++)
        tp_set_push(tp_set_has(keep, s->keys[i]) ? s : rest, s->keys[i]);
}

bool tp_set_replace(struct tp_set *to, struct tp_set *from)
{
    bool differ = !tp_set_equal(to, from);

    mem_free(to->keys);
    *to = *from;
    *from = (struct tp_set){0};
    return differ;
}

void tp_set_fini(struct tp_set *s)
{
    mem_free(s->keys);
    *s = (struct tp_set){0};
}

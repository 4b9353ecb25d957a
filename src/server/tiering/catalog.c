#include "server/tiering/catalog.h"

#include <stdlib.h>

#include "base/check.h"
#include "base/mem.h"
#include "base/vec.h"

void tier_objects_add(struct tier_objects *all, const struct tier_object *o)
{
    size_t cap = all->cap;

    VEC_RESERVE(all->items, all->count, all->cap, 4);
    all->items[all->count++] = *o;
    if (all->cap != cap)
        engine_usage_add(ENGINE_TOPICS, ENGINE_MEMORY, (int64_t)((all->cap - cap) * sizeof(*o)));
}

void tier_objects_fini(struct tier_objects *all)
{
    engine_usage_add(ENGINE_TOPICS, ENGINE_MEMORY, -(int64_t)(all->cap * sizeof(all->items[0])));
    mem_free(all->items);
    *all = (struct tier_objects){0};
}

static int compare_sequences(const void *a, const void *b)
{
    uint64_t x = ((const struct tier_object *)a)->sequence, y = ((const struct tier_object *)b)->sequence;

    return x < y ? -1 : x > y;
}

static void sort(struct tier_objects *all)
{
    if (all->count != 0)
        qsort(all->items, all->count, sizeof(all->items[0]), compare_sequences);
}

/* The object with that id among the first `count`; without an id, the newest one that has the record before `end`.
 * If it is missing, the newest one before the gap takes its place. */
static struct tier_object *find_link(struct tier_object *items, size_t count, uint64_t id, int64_t end)
{
    for (size_t i = count; i > 0; i--)
        if (id != 0 ? items[i - 1].id == id : items[i - 1].base < end && end <= items[i - 1].next)
            return &items[i - 1];
    for (size_t i = count; i > 0; i--)
        if (items[i - 1].next < end)
            return &items[i - 1];
    return NULL;
}

/* Moves the linked objects into the catalog, which leaves their ids 0. False: one is missing. */
static bool follow_links(struct catalog *c, const struct tier_state *state, struct tier_objects *listed)
{
    uint64_t id = state->last_object, sequence = state->sequence;
    size_t count = listed->count;
    bool complete = true;

    for (int64_t end = state->end; end > state->start;) {
        struct tier_object *o;

        while (count != 0 && listed->items[count - 1].sequence >= sequence)
            count--;
        o = find_link(listed->items, count, id, end);
        if (o == NULL || o->next <= state->start)
            return false;
        complete &= o->id == id;
        if (o->base < end) { /* otherwise it was truncated, and only links */
            o->end = MIN_OF(o->next, end);
            tier_objects_add(&c->live, o);
            c->bytes += o->bytes;
            end = o->base;
        }
        id = o->previous;
        sequence = o->sequence;
        o->id = 0;
    }
    return complete;
}

static void discard(struct catalog *c, const struct tier_object *o)
{
    if (o->owner == c->self)
        tier_objects_add(&c->garbage, o);
}

void catalog_init(struct catalog *c, const struct tier_state *state, int self, struct tier_objects *listed)
{
    bool complete;

    *c = (struct catalog){
        .lineage = state->lineage, .sequence = state->sequence, .start = state->start, .self = self};
    sort(listed);
    complete = follow_links(c, state, listed);
    sort(&c->live);
    for (size_t i = 0; i < listed->count; i++) {
        const struct tier_object *o = &listed->items[i];

        if (o->id != 0 && o->sequence < state->sequence && (complete || o->next <= state->start))
            discard(c, o);
    }
}

void catalog_fini(struct catalog *c)
{
    tier_objects_fini(&c->live);
    tier_objects_fini(&c->garbage);
}

void catalog_append(struct catalog *c, const struct tier_object *o)
{
    CHECK(o->sequence == c->sequence);
    tier_objects_add(&c->live, o);
    c->bytes += o->bytes;
    c->self = o->owner;
    c->sequence++;
}

void catalog_trim(struct catalog *c, int64_t stored_start)
{
    c->start = MAX_OF(c->start, stored_start);
    for (; c->first < c->live.count && c->live.items[c->first].end <= stored_start; c->first++) {
        c->bytes -= c->live.items[c->first].bytes;
        discard(c, &c->live.items[c->first]);
    }
    if (c->first > c->live.count / 2) {
        c->live.count -= c->first;
        memmove(c->live.items, c->live.items + c->first, c->live.count * sizeof(c->live.items[0]));
        c->first = 0;
    }
}

const struct tier_object *catalog_seek(const struct catalog *c, int64_t offset)
{
    size_t low = c->first, high = c->live.count;

    while (low < high) {
        size_t middle = low + (high - low) / 2;

        if (c->live.items[middle].end <= offset)
            low = middle + 1;
        else
            high = middle;
    }
    return low < c->live.count ? &c->live.items[low] : NULL;
}

int64_t catalog_gap_end(const struct catalog *c, int64_t from, int64_t to)
{
    for (const struct tier_object *o = catalog_seek(c, from);
         o != NULL && o < c->live.items + c->live.count && from < to; o++) {
        if (o->base > from)
            return o->base;
        from = o->end;
    }
    return from < to ? to : -1;
}

int64_t catalog_expired_end(const struct catalog *c, int64_t before_ms, int64_t kept_bytes)
{
    int64_t end = 0, left = (int64_t)c->bytes;

    for (size_t i = c->first; i < c->live.count; i++) {
        const struct tier_object *o = &c->live.items[i];

        left -= o->bytes;
        if (o->max_timestamp >= before_ms && left < kept_bytes)
            break;
        end = o->end;
    }
    return end;
}

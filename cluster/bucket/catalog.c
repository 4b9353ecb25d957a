#include "cluster/bucket/catalog.h"

#include <stdlib.h>

#include "base/check.h"
#include "base/map.h"
#include "base/mem.h"
#include "base/vec.h"

enum { BRANCH_SHIFT = 32, BRANCH_STEPS = 1 << 20 };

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

void catalog_start_branch(struct tier_state *state)
{
    state->sequence += (1 + tier_random_id() % BRANCH_STEPS) << BRANCH_SHIFT;
    state->lineage = tier_random_id();
}

static bool is_in_branch(const struct tier_object *o, uint64_t sequence)
{
    return o->sequence >> BRANCH_SHIFT == sequence >> BRANCH_SHIFT;
}

/* The object that has the record before `end`. Only the previous release wrote links without an id, so this
 * gives up unless one cluster has all candidates. */
static struct tier_object *find_by_offset(struct tier_object *items, size_t count, int64_t end)
{
    struct tier_object *found = NULL;

    for (struct tier_object *o = items; o != items + count; o++) {
        if (o->base >= end || end > o->next)
            continue;
        if (found != NULL && found->owner != o->owner)
            return NULL;
        found = o;
    }
    return found;
}

/* Looks among the first `count`. Without the link, the newest object before the gap is safe only if no other
 * cluster or topic has ever uploaded. */
static struct tier_object *find_link(const struct tier_state *state, struct tier_object *items, size_t count,
                                     uint64_t id, int64_t end)
{
    struct tier_object *found = id == 0 ? find_by_offset(items, count, end) : NULL;
    bool is_first_branch = state->sequence >> BRANCH_SHIFT == 0;

    for (size_t i = count; i > 0 && found == NULL; i--)
        found = items[i - 1].id == id ? &items[i - 1] : NULL;
    for (size_t i = count; i > 0 && found == NULL && state->owner_count == 1 && is_first_branch; i--)
        found = items[i - 1].next < end ? &items[i - 1] : NULL;
    return found;
}

void catalog_init(struct catalog *c, const struct tier_state *state, struct tier_objects *known)
{
    uint64_t id = state->last_object, sequence = state->sequence;
    size_t count = known->count;

    *c = (struct catalog){.lineage = state->lineage, .sequence = state->sequence, .start = state->start};
    sort(known);
    for (int64_t end = state->end; end > state->start;) {
        struct tier_object *o;

        while (count != 0 && known->items[count - 1].sequence >= sequence)
            count--;
        o = find_link(state, known->items, count, id, end);
        if (o == NULL || o->next <= state->start)
            break;
        o->end = MIN_OF(o->next, end);
        if (o->base < end && !o->missing) { /* one that was truncated entirely only links */
            tier_objects_add(&c->live, o);
            c->bytes += o->bytes;
        }
        end = MIN_OF(end, o->base);
        id = o->previous;
        sequence = o->sequence;
    }
    sort(&c->live);
}

struct successor {
    struct map_slot slot;
    int64_t start, next, max_timestamp;
    uint64_t bytes;
};

/* An upload that was not stored in the state has committed records too, but no successor. */
bool catalog_extend_state(struct tier_state *state, struct tier_objects *listed, int64_t end)
{
    const struct successor origin = {.start = state->start,
                                     .next = state->end,
                                     .max_timestamp = state->max_timestamp,
                                     .bytes = state->bytes};
    const struct tier_object *last = NULL;
    const struct successor *chosen;
    struct map reached = {0};

    sort(listed);
    for (size_t i = 0; i < listed->count && (last == NULL || last->next < end); i++) {
        const struct tier_object *o = &listed->items[i];
        const struct successor *from =
            o->previous == state->last_object ? &origin : map_lookup(&reached, o->previous);
        struct successor next, *entry;

        if (from == NULL || o->missing || o->owner != state->writer || o->sequence < state->sequence ||
            !is_in_branch(o, state->sequence))
            continue;
        next = *from;
        entry = map_insert(&reached, o->id, sizeof(*entry));
        /* A jump follows a trim of all records. */
        *entry = (struct successor){entry->slot, o->base > next.next ? o->base : next.start, o->next,
                                    MAX_OF(next.max_timestamp, o->max_timestamp), next.bytes + o->bytes};
        last = o;
    }
    chosen = last != NULL && (end == INT64_MAX || last->next >= end) ? map_lookup(&reached, last->id) : NULL;
    if (chosen != NULL) {
        state->end = MIN_OF(last->next, end);
        state->start = MIN_OF(chosen->start, state->end);
        state->last_object = last->id;
        state->sequence = last->sequence + 1;
        state->lineage = tier_random_id();
        state->max_timestamp = chosen->max_timestamp;
        state->bytes = chosen->bytes;
    }
    map_fini(&reached);
    return chosen != NULL;
}

void catalog_fini(struct catalog *c)
{
    tier_objects_fini(&c->live);
}

void catalog_append(struct catalog *c, const struct tier_object *o)
{
    CHECK(o->sequence == c->sequence);
    tier_objects_add(&c->live, o);
    c->bytes += o->bytes;
    c->sequence++;
}

void catalog_trim(struct catalog *c, int64_t stored_start)
{
    c->start = MAX_OF(c->start, stored_start);
    for (; c->first < c->live.count && c->live.items[c->first].end <= stored_start; c->first++)
        c->bytes -= c->live.items[c->first].bytes;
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

int64_t catalog_expired_end(const struct catalog *c, const struct remote_expiry *e)
{
    int64_t end = 0, left = (int64_t)c->bytes;

    for (size_t i = c->first; i < c->live.count; i++) {
        const struct tier_object *o = &c->live.items[i];
        bool is_old =
            o->max_timestamp < e->before_ms && o->uploaded_ms < e->uploaded_before_ms && o->end <= e->end;

        left -= o->bytes;
        if (!is_old && left < e->kept_bytes)
            break;
        end = o->end;
    }
    return end;
}

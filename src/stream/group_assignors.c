/* The uniform and range assignors. Members with the same subscription are handled together, so with a single
 * subscription the work grows with partitions + members rather than their product. */
#include "stream/group_assignors.h"

#include <stdlib.h>

#include "base/check.h"
#include "base/mem.h"

/* A round enables further moves only if subscriptions differ. Any imbalance left after this many rounds is
 * fixed by the next assignment. */
#define ROUNDS_MAX 16

static uint32_t *alloc_u32(size_t n)
{
    return mem_calloc(n + 1, sizeof(uint32_t));
}

/* The subscriptions that name topic t are row[first[t]] up to row[first[t + 1]]. */
struct subscribers {
    uint32_t *first, *row; /* owned */
    uint32_t *size;        /* owned: members of each subscription */
};

static void subscribers_init(struct subscribers *k, const struct assign_job *job)
{
    const struct assign_subscription *subs = job->subscriptions;

    k->size = alloc_u32(job->subscription_count);
    for (uint32_t m = 0; m < job->member_count; m++)
        k->size[job->subscription_of[m]]++;
    k->first = alloc_u32(job->topic_count);
    for (uint32_t s = 0; s < job->subscription_count; s++)
        for (uint32_t i = 0; i < subs[s].topic_count; i++)
            k->first[subs[s].topics[i]]++;
    for (uint32_t t = 0; t < job->topic_count; t++)
        k->first[t + 1] += k->first[t];
    k->row = alloc_u32(k->first[job->topic_count]);
    for (uint32_t s = job->subscription_count; s-- > 0;)
        for (uint32_t i = 0; i < subs[s].topic_count; i++)
            k->row[--k->first[subs[s].topics[i]]] = s;
}

static void subscribers_fini(struct subscribers *k)
{
    mem_free(k->first);
    mem_free(k->row);
    mem_free(k->size);
}

/* Marks the subscriptions that name the topic with t + 1. Returns how many members have them. */
static uint32_t mark_subscribers(const struct subscribers *k, uint32_t t, uint32_t *marks)
{
    uint32_t members = 0;

    for (uint32_t i = k->first[t]; i < k->first[t + 1]; i++) {
        marks[k->row[i]] = t + 1;
        members += k->size[k->row[i]];
    }
    return members;
}

void assign_range(const struct assign_job *job)
{
    uint32_t *marks = alloc_u32(job->subscription_count);
    struct subscribers k;

    subscribers_init(&k, job);
    for (uint32_t t = 0; t < job->topic_count; t++) {
        uint32_t left = mark_subscribers(&k, t, marks), p = job->first[t], end = job->first[t + 1];

        for (uint32_t m = 0; left != 0 && p < end; m++) {
            if (marks[job->subscription_of[m]] != t + 1)
                continue;
            for (uint32_t n = (end - p + left - 1) / left; n > 0; n--)
                job->holder[p++] = m;
            left--;
        }
        while (p < end)
            job->holder[p++] = ASSIGN_NOBODY;
    }
    subscribers_fini(&k);
    mem_free(marks);
}

/* ---- heaps of members, by how many partitions they have ---- */

struct heap {
    uint32_t *members, count;
    uint32_t *place; /* heap index per member; ASSIGN_NOBODY: removed */
    const uint32_t *load;
    bool fullest_first;
};

static bool precedes(const struct heap *h, uint32_t a, uint32_t b)
{
    return h->load[a] == h->load[b] ? a < b : (h->load[a] > h->load[b]) == h->fullest_first;
}

static void heap_set(struct heap *h, uint32_t at, uint32_t m)
{
    h->members[at] = m;
    h->place[m] = at;
}

/* Restores the heap after this member's load, and no other, has changed. */
static void heap_fix(struct heap *h, uint32_t m)
{
    uint32_t at = h->place[m];

    if (at == ASSIGN_NOBODY)
        return;
    for (; at > 0 && precedes(h, m, h->members[(at - 1) / 2]); at = (at - 1) / 2)
        heap_set(h, at, h->members[(at - 1) / 2]);
    for (uint32_t child; (child = 2 * at + 1) < h->count; at = child) {
        child += child + 1 < h->count && precedes(h, h->members[child + 1], h->members[child]);
        if (!precedes(h, h->members[child], m))
            break;
        heap_set(h, at, h->members[child]);
    }
    heap_set(h, at, m);
}

static void heap_push(struct heap *h, uint32_t m)
{
    heap_set(h, h->count++, m);
    heap_fix(h, m);
}

static void heap_pop(struct heap *h)
{
    uint32_t top = h->members[0], last = h->members[--h->count];

    heap_set(h, 0, last);
    h->place[top] = ASSIGN_NOBODY;
    heap_fix(h, last);
}

/* ---- uniform ---- */

struct uniform {
    const struct assign_job *job;
    struct subscribers subscribers;
    uint32_t *load;       /* per member */
    uint32_t *topic_of;   /* per partition */
    struct heap *heaps;   /* members per subscription, least loaded first */
    struct heap donors;   /* in this round, most loaded first */
    uint32_t *offer;      /* per donor: the next partition to give away */
    uint32_t *next;       /* per partition: the next in its donor's list */
    uint32_t *known_load; /* per topic: last seen minimum subscriber load */
};

static uint32_t least_loaded(const struct uniform *u, uint32_t t)
{
    uint32_t best = ASSIGN_NOBODY;

    for (uint32_t i = u->subscribers.first[t]; i < u->subscribers.first[t + 1]; i++) {
        uint32_t m = u->heaps[u->subscribers.row[i]].members[0];

        if (best == ASSIGN_NOBODY || u->load[m] < u->load[best])
            best = m;
    }
    return best;
}

static void set_load(struct uniform *u, uint32_t m, uint32_t load)
{
    u->load[m] = load;
    heap_fix(&u->heaps[u->job->subscription_of[m]], m);
    if (u->donors.count != 0)
        heap_fix(&u->donors, m);
}

static int compare_u64(const void *a, const void *b)
{
    return (*(const uint64_t *)a > *(const uint64_t *)b) - (*(const uint64_t *)a < *(const uint64_t *)b);
}

/* Members keep the partitions they still subscribe to. `order` receives the topics, those with the fewest
 * subscribers first, because they are the most constrained. */
static void keep_assigned(struct uniform *u, uint64_t *order)
{
    const struct assign_job *job = u->job;
    uint32_t *marks = alloc_u32(job->subscription_count);

    for (uint32_t t = 0; t < job->topic_count; t++) {
        order[t] = (uint64_t)mark_subscribers(&u->subscribers, t, marks) << 32 | t;
        for (uint32_t p = job->first[t]; p < job->first[t + 1]; p++) {
            uint32_t m = job->holder[p];

            u->topic_of[p] = t;
            if (m != ASSIGN_NOBODY && marks[job->subscription_of[m]] == t + 1)
                u->load[m]++;
            else
                job->holder[p] = ASSIGN_NOBODY;
        }
    }
    qsort(order, job->topic_count, sizeof(*order), compare_u64);
    mem_free(marks);
}

static void assign_free(struct uniform *u, uint32_t t)
{
    const struct assign_job *job = u->job;

    for (uint32_t p = job->first[t]; p < job->first[t + 1]; p++) {
        uint32_t m = job->holder[p] == ASSIGN_NOBODY ? least_loaded(u, t) : ASSIGN_NOBODY;

        if (m != ASSIGN_NOBODY) {
            job->holder[p] = m;
            set_load(u, m, u->load[m] + 1);
        }
    }
}

/* The most loaded member donates first, so no partition moves only to offset another move. Returns whether
 * any partition moved. */
static bool balance_round(struct uniform *u)
{
    const struct assign_job *job = u->job;
    bool moved = false;

    memset(u->known_load, 0, job->topic_count * sizeof(*u->known_load));
    for (uint32_t m = 0; m < job->member_count; m++) {
        u->offer[m] = ASSIGN_NOBODY;
        heap_push(&u->donors, m);
    }
    for (uint32_t p = 0; p < job->first[job->topic_count]; p++)
        if (job->holder[p] != ASSIGN_NOBODY) {
            u->next[p] = u->offer[job->holder[p]];
            u->offer[job->holder[p]] = p;
        }
    while (u->donors.count != 0) {
        uint32_t from = u->donors.members[0], p = u->offer[from], to;

        if (p == ASSIGN_NOBODY) {
            heap_pop(&u->donors);
            continue;
        }
        u->offer[from] = u->next[p];
        if (u->load[from] <= u->known_load[u->topic_of[p]] + 1)
            continue;
        to = least_loaded(u, u->topic_of[p]);
        u->known_load[u->topic_of[p]] = u->load[to];
        if (u->load[from] <= u->load[to] + 1)
            continue;
        job->holder[p] = to;
        set_load(u, from, u->load[from] - 1);
        set_load(u, to, u->load[to] + 1);
        moved = true;
    }
    return moved;
}

void assign_uniform(const struct assign_job *job)
{
    size_t members = job->member_count, partitions = job->first[job->topic_count];
    uint32_t *memory = alloc_u32(6 * members + 2 * partitions + job->topic_count);
    uint32_t *places = memory + 4 * members, *heaped = memory + 5 * members;
    uint64_t *order = mem_calloc((size_t)job->topic_count + 1, sizeof(*order));
    struct uniform u = {
        .job = job,
        .load = memory,
        .offer = memory + members,
        .donors = {.members = memory + 2 * members,
                   .place = memory + 3 * members,
                   .load = memory,
                   .fullest_first = true},
        .topic_of = memory + 6 * members,
        .next = memory + 6 * members + partitions,
        .known_load = memory + 6 * members + 2 * partitions,
        .heaps = mem_calloc((size_t)job->subscription_count + 1, sizeof(*u.heaps)),
    };

    subscribers_init(&u.subscribers, job);
    keep_assigned(&u, order);
    for (uint32_t s = 0; s < job->subscription_count; heaped += u.subscribers.size[s++])
        u.heaps[s] = (struct heap){.members = heaped, .place = places, .load = u.load};
    for (uint32_t m = 0; m < members; m++)
        heap_push(&u.heaps[job->subscription_of[m]], m);
    for (uint32_t i = 0; i < job->topic_count; i++)
        assign_free(&u, (uint32_t)order[i]);
    for (unsigned round = 0; round < ROUNDS_MAX && balance_round(&u); round++)
        continue;
    subscribers_fini(&u.subscribers);
    mem_free(u.heaps);
    mem_free(order);
    mem_free(memory);
}

/* Acquires, acknowledges and releases a share group's records, as runs of offsets. See share_state.h. */
#include "stream/share_state.h"

#include "base/check.h"
#include "base/err.h"
#include "base/mem.h"
#include "base/vec.h"

void share_state_init(struct share_state *s, int64_t start)
{
    *s = (struct share_state){.start = start, .end = start, .epoch = -1, .changed = true};
}

void share_state_fini(struct share_state *s)
{
    mem_free(s->runs);
    *s = (struct share_state){0};
}

/* ---- runs ---- */

static void insert(struct share_state *s, uint32_t at, struct share_run run)
{
    VEC_RESERVE(s->runs, s->count, s->cap, 8);
    memmove(s->runs + at + 1, s->runs + at, (s->count - at) * sizeof(*s->runs));
    s->runs[at] = run;
    s->count++;
}

/* Returns the index of the run that contains the offset, or s->count if it is past the end. */
static uint32_t find(const struct share_state *s, int64_t offset)
{
    uint32_t low = 0, high = s->count;

    while (low < high) {
        uint32_t middle = low + (high - low) / 2;

        if (s->runs[middle].end <= offset)
            low = middle + 1;
        else
            high = middle;
    }
    return low;
}

/* Splits a run so that one starts at the offset, and returns its index. */
static uint32_t split(struct share_state *s, int64_t offset)
{
    uint32_t i = find(s, offset);

    if (i == s->count || s->runs[i].first >= offset)
        return i;
    insert(s, i, s->runs[i]);
    s->runs[i].end = s->runs[i + 1].first = offset;
    return i + 1;
}

/* Splits only available runs: a done run may span many batches, and each split shifts all later runs. */
static uint32_t split_available(struct share_state *s, int64_t offset)
{
    uint32_t i = find(s, offset);

    return i < s->count && s->runs[i].state == SHARE_AVAILABLE ? split(s, offset) : i;
}

static void extend(struct share_state *s, int64_t end)
{
    if (end <= s->end)
        return;
    insert(s, s->count, (struct share_run){.first = s->end, .end = end});
    s->end = end;
}

static bool can_merge(const struct share_run *a, const struct share_run *b)
{
    return a->state == b->state && a->deliveries == b->deliveries && a->member == b->member &&
           a->deadline_ms == b->deadline_ms;
}

static void set_state(struct share_state *s, struct share_run *r, enum share_run_state state)
{
    r->state = state;
    r->member = r->deadline_ms = 0;
    if (state == SHARE_DONE)
        r->deliveries = 0;
    s->changed = true;
    s->freed = s->freed || state == SHARE_AVAILABLE;
}

static void release(struct share_state *s, struct share_run *r, const struct share_actor *a)
{
    set_state(s, r, r->deliveries >= a->delivery_limit ? SHARE_DONE : SHARE_AVAILABLE);
}

/* ---- operations on all runs ---- */

static int64_t first_open(const struct share_state *s)
{
    for (uint32_t i = 0; i < s->count; i++)
        if (s->runs[i].state != SHARE_DONE)
            return s->runs[i].first;
    return s->end;
}

void share_merge_runs(struct share_state *s)
{
    uint32_t was = s->count;

    s->start = first_open(s);
    s->count = 0;
    for (uint32_t i = 0; i < was; i++) {
        if (s->count != 0 && can_merge(&s->runs[s->count - 1], &s->runs[i]))
            s->runs[s->count - 1].end = s->runs[i].end;
        else if (s->runs[i].first >= s->start)
            s->runs[s->count++] = s->runs[i];
    }
}

void share_expire(struct share_state *s, const struct share_actor *a)
{
    for (uint32_t i = 0; i < s->count; i++) {
        struct share_run *r = &s->runs[i];

        if (r->state != SHARE_ACQUIRED)
            continue;
        if (s->term != a->term) /* a failover never uses up a record's last delivery */
            set_state(s, r, SHARE_AVAILABLE);
        else if (r->deadline_ms <= a->now_ms)
            release(s, r, a);
    }
    s->term = a->term;
}

void share_release_all(struct share_state *s, const struct share_actor *a)
{
    for (uint32_t i = 0; i < s->count; i++)
        if (s->runs[i].state == SHARE_ACQUIRED && s->runs[i].member == a->member)
            release(s, &s->runs[i], a);
}

void share_clamp_to_log(struct share_state *s, int64_t log_start, int64_t log_end)
{
    if (s->end > log_end) { /* truncated: these offsets will be reused */
        s->count = split(s, log_end);
        s->end = log_end;
        s->start = MIN_OF(s->start, log_end);
        s->changed = true;
    }
    if (s->start >= log_start)
        return;
    extend(s, log_start);
    for (uint32_t i = 0, n = split(s, log_start); i < n; i++)
        set_state(s, &s->runs[i], SHARE_DONE);
    share_merge_runs(s);
}

static int64_t open_count(const struct share_state *s)
{
    int64_t n = 0;

    for (uint32_t i = 0; i < s->count; i++)
        n += s->runs[i].state == SHARE_DONE ? 0 : s->runs[i].end - s->runs[i].first;
    return n;
}

int64_t share_next(const struct share_state *s, const struct share_actor *a)
{
    for (uint32_t i = 0; i < s->count; i++)
        if (s->runs[i].state == SHARE_AVAILABLE)
            return s->runs[i].first;
    return open_count(s) < a->max_open ? s->end : -1;
}

int64_t share_next_in_turn(const struct share_state *s, const struct share_actor *a, int64_t end,
                           bool *failing)
{
    const struct share_run *least_tried = NULL;
    int64_t other = -1;

    for (uint32_t i = 0; i < s->count; i++) {
        const struct share_run *r = &s->runs[i];

        if (r->state != SHARE_AVAILABLE || r->first >= end)
            continue;
        if (a->delivery_limit != SHARE_NO_DELIVERY_LIMIT || r->deliveries < SHARE_FAILING_FROM)
            other = other < 0 ? r->first : other;
        else if (least_tried == NULL || r->deliveries < least_tried->deliveries)
            least_tried = r;
    }
    if (other < 0 && s->end < end && open_count(s) < a->max_open)
        other = s->end;
    *failing = least_tried != NULL && (*failing || other < 0);
    return *failing ? least_tried->first : other;
}

uint64_t share_next_deadline(const struct share_state *s)
{
    uint64_t at = UINT64_MAX;

    for (uint32_t i = 0; i < s->count; i++)
        if (s->runs[i].state == SHARE_ACQUIRED)
            at = MIN_OF(at, s->runs[i].deadline_ms);
    return at;
}

int64_t share_lag(const struct share_state *s, int64_t high_watermark)
{
    return open_count(s) + MAX_OF(high_watermark - s->end, (int64_t)0);
}

/* ---- deliveries ---- */

void share_skip(struct share_state *s, int64_t first, int64_t end)
{
    uint32_t i;

    if (first > s->end || first >= end)
        return;
    if (first == s->end && s->count != 0 && s->runs[s->count - 1].state == SHARE_DONE) {
        s->end = s->runs[s->count - 1].end = end;
        s->changed = true;
        return;
    }
    extend(s, end);
    i = split_available(s, first);
    (void)split_available(s, end);
    for (; i < s->count && s->runs[i].first < end; i++)
        if (s->runs[i].state == SHARE_AVAILABLE)
            set_state(s, &s->runs[i], SHARE_DONE);
}

static int64_t acquire_run(struct share_state *s, struct share_run *r, const struct share_actor *a,
                           struct buf *taken)
{
    struct share_run *last =
        taken->len == 0 ? NULL : (struct share_run *)(void *)(taken->data + taken->len) - 1;

    set_state(s, r, SHARE_ACQUIRED);
    r->deliveries += r->deliveries < INT16_MAX;
    r->member = a->member;
    r->deadline_ms = a->now_ms + (uint64_t)a->lock_ms;
    if (last != NULL && last->end == r->first && last->deliveries == r->deliveries)
        last->end = r->end;
    else
        buf_put(taken, r, sizeof(*r));
    return r->end - r->first;
}

int64_t share_acquire(struct share_state *s, const struct share_actor *a, int64_t first, int64_t end,
                      int64_t most, struct buf *taken)
{
    int64_t got = 0, room;

    if (first > s->end)
        return 0;
    for (uint32_t i = split_available(s, first); i < s->count && s->runs[i].first < end && got < most; i++) {
        if (s->runs[i].state != SHARE_AVAILABLE)
            continue;
        (void)split(s, MIN_OF(MIN_OF(end, s->runs[i].end), s->runs[i].first + (most - got)));
        got += acquire_run(s, &s->runs[i], a, taken);
    }
    if (got == most || end <= s->end || (room = a->max_open - open_count(s)) <= 0)
        return got;
    extend(s, MIN_OF(end, s->end + MIN_OF(most - got, room + SHARE_BATCH_SLACK)));
    got += acquire_run(s, &s->runs[s->count - 1], a, taken);
    if (s->count > 1 && can_merge(&s->runs[s->count - 2], &s->runs[s->count - 1]))
        s->runs[--s->count - 1].end = s->end;
    return got;
}

/* ---- acknowledgements ---- */

static int apply_ack(struct share_state *s, const struct share_actor *a, int64_t first, int64_t end,
                     uint8_t type)
{
    uint32_t i = split(s, first);

    for (uint32_t n = split(s, end); i < n; i++) {
        struct share_run *r = &s->runs[i];

        if (r->state != SHARE_ACQUIRED || r->member != a->member)
            return ERR_MISMATCH;
        if (type == SHARE_RELEASE)
            release(s, r, a);
        else if (type == SHARE_RENEW)
            r->deadline_ms = a->now_ms + (uint64_t)a->lock_ms;
        else
            set_state(s, r, SHARE_DONE);
        s->changed = true;
    }
    return 0;
}

int share_acknowledge(struct share_state *s, const struct share_actor *a, const struct share_ack *ack)
{
    const uint8_t *types = ack->types.data;
    int64_t at = MAX_OF(ack->first, s->start);
    int err = ack->last >= s->end ? ERR_OFFSET_RANGE : 0;

    while (err == 0 && at <= ack->last) {
        uint8_t type = types[ack->types.len == 1 ? 0 : at - ack->first];
        int64_t end = ack->types.len == 1 ? ack->last + 1 : at + 1;

        while (end <= ack->last && types[end - ack->first] == type)
            end++;
        err = apply_ack(s, a, at, end, type);
        at = end;
    }
    return err;
}

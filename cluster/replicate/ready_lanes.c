/* The logs that have news for a follower, on the leader. They wait in lanes, and a response takes from the lanes
 * in turn. A broadcast to thousands of logs therefore delays another log by one small response at most.
 *
 * A log is *steady* while its records are sent at short intervals, and the others are *bulk*. Responses carry few
 * bulk logs while steady ones are in use, because the follower appends a response in one loop iteration.
 *
 * A follower creates new logs in the background (follower_creation.c). Only CREATING_MAX of them are in flight, so
 * the rest wait here and their records stay on the leader's disk. */
#include "cluster/replicate/private.h"

enum {
    STEADY_US = 100000,
    STEADY_SEEN_US = 1000000,
    BULK_APPENDS = 32, /* in one response, beside steady logs */
    APPEND_COST = 8,   /* a watermark alone costs 1 */
    CREATING_MAX = 64,
    CREATING_US = 1000000, /* a follower never answers for a deleted object, so a place is freed after this */
};

void lanes_init(struct ready_lanes *q)
{
    for (unsigned i = 0; i < LANES; i++)
        list_init(&q->lanes[i]);
    list_init(&q->creating);
}

void lanes_clear(struct ready_lanes *q)
{
    for (unsigned i = 0; i < LANES; i++)
        while (list_pop_front(&q->lanes[i]) != NULL)
            ;
    while (list_pop_front(&q->creating) != NULL)
        ;
}

static enum lane lane_of(const struct rpos *pos, uint64_t now)
{
    const struct rlog *l = pos->log;
    bool is_queue = l->key.kind == LOG_QUEUE;

    if (l->key.kind == LOG_MAIN)
        return LANE_MAIN;
    if (rpos_next(pos) == 0 && !pos->wrong && log_end(l->log) > 0)
        return is_queue ? LANE_NEW_QUEUE : LANE_NEW_TOPIC;
    if (pos->is_steady && now - pos->records_us < STEADY_US)
        return is_queue ? LANE_STEADY_QUEUE : LANE_STEADY_TOPIC;
    return is_queue ? LANE_QUEUE : l->is_wide ? LANE_WIDE_TOPIC : LANE_TOPIC;
}

void lanes_add(struct ready_lanes *q, struct rpos *pos, uint64_t now)
{
    if (!list_linked(&pos->ready))
        list_push_back(&q->lanes[lane_of(pos, now)], &pos->ready);
}

static bool may_create(struct ready_lanes *q, uint64_t now)
{
    unsigned count = 0;

    LIST_FOREACH_SAFE (n, &q->creating) {
        if (now - LIST_ENTRY(n, struct rpos, ready)->served_us > CREATING_US)
            list_remove(n);
        else
            count++;
    }
    return count < CREATING_MAX;
}

static bool can_serve(struct ready_lanes *q, enum lane lane, uint64_t now)
{
    return !list_empty(&q->lanes[lane]) && (lane < LANE_NEW_TOPIC || may_create(q, now));
}

bool lanes_have_news(struct ready_lanes *q, uint64_t now)
{
    for (unsigned i = 0; i < LANES; i++)
        if (can_serve(q, i, now))
            return true;
    return false;
}

void lanes_begin_response(struct ready_lanes *q, uint64_t now)
{
    bool beside_steady = q->steady_us != 0 && now - q->steady_us < STEADY_SEEN_US;

    q->bulk_left = APPEND_COST * (beside_steady ? BULK_APPENDS : ANSWER_APPENDS);
}

struct rpos *lanes_pop(struct ready_lanes *q, uint64_t now)
{
    for (unsigned i = 0; i < LANES; i++) {
        enum lane lane = (q->turn + i) % LANES;
        bool is_bulk = lane >= LANE_TOPIC;
        struct rpos *pos;

        if ((is_bulk && q->bulk_left <= 0) || !can_serve(q, lane, now))
            continue;
        q->turn = (lane + 1) % LANES;
        pos = LIST_ENTRY(list_pop_front(&q->lanes[lane]), struct rpos, ready);
        if (is_bulk)
            q->bulk_left -= pos->log->log != NULL && rpos_has_unsent(pos) ? APPEND_COST : 1;
        else
            q->steady_us = now;
        return pos;
    }
    return NULL;
}

void lanes_note_records(struct ready_lanes *q, struct rpos *pos, uint64_t now)
{
    pos->is_steady = pos->records_us != 0 && now - pos->records_us < STEADY_US;
    pos->records_us = now;
    if (rpos_is_being_created(pos) && !list_linked(&pos->ready))
        list_push_back(&q->creating, &pos->ready);
}

void lanes_note_answered(struct ready_lanes *q, struct rpos *pos, bool appended, uint64_t now)
{
    if (!rpos_is_being_created(pos))
        return;
    list_remove(&pos->ready);
    if (appended)
        q->created_us = now;
}

/* Bounds the messages that wait for delivery on this node.
 *
 * While the backlog is long, its producers are slowed down. PUBLISH waits before it runs. A client whose other
 * commands add to it, by a transaction, a script or keyspace notifications, is not read from. Other nodes are asked
 * to delay PUBLISH. Each wait lasts at most a second.
 *
 * Expiry and replication cannot wait, so the backlog can still become full. Further messages are then dropped, and
 * their subscribers are disconnected, which tells them of the loss as Redis' output limit does. */
#include "base/clock.h"
#include "base/features.h"
#include "base/memory_budget.h"
#include "base/vec.h"
#include "protocols/resp/cluster.h"
#include "protocols/resp/pubsub_private.h"

enum {
    LONG_MAX_WEIGHT = 4 << 20,
    RECEIVER_WEIGHT = 16,
    THROTTLE_POLL_MS = 2,
    THROTTLE_MAX_US = 1000000,
    PAUSE_US = 30000,
    PAUSE_REPEAT_US = 10000,
};

static uint64_t memory_limit(void)
{
    return budget_limit() != 0 ? budget_limit() : UINT64_MAX;
}

static bool is_long(const struct backlog *b)
{
    uint64_t weight = __atomic_load_n(&b->weight, __ATOMIC_RELAXED);

    return weight > LONG_MAX_WEIGHT || weight > memory_limit() / 64;
}

static bool is_full(const struct backlog *b)
{
    return __atomic_load_n(&b->bytes, __ATOMIC_RELAXED) > memory_limit() / (budget_is_spent() ? 16 : 4);
}

/* ---- clients of this node ---- */

static void resume_clients(struct worker *worker, struct io_timer *t)
{
    struct pubsub_worker *pw = CONTAINER_OF(t, struct pubsub_worker, throttle_timer);

    if (is_long(&pw->w->front->pubsub->backlog) && worker_now_us(worker) - pw->throttled_us < THROTTLE_MAX_US)
        return;
    io_timer_stop(worker, t);
    for (uint32_t i = 0; i < pw->throttled_count; i++) {
        struct conn *c = worker_find_conn(worker, pw->throttled[i]);

        if (c != NULL)
            conn_resume_input(c);
    }
    pw->throttled_count = 0;
}

void pubsub_backlog_worker_init(struct pubsub_worker *pw)
{
    io_timer_init(&pw->throttle_timer, resume_clients);
}

/* The commands that were read together with the current one still run. */
static void throttle_current_client(struct resp_front *f)
{
    struct worker *worker = worker_current();
    struct pubsub_worker *pw;
    struct conn *c;

    if (worker == NULL || worker_set(worker) != f->o.workers ||
        f->workers[worker_index(worker)].current == NULL)
        return;
    pw = f->workers[worker_index(worker)].pubsub;
    c = pw->w->current->c;
    if (pw->throttled_count == 0) {
        pw->throttled_us = worker_now_us(worker);
        io_timer_start(worker, &pw->throttle_timer, THROTTLE_POLL_MS, THROTTLE_POLL_MS);
    } else if (pw->throttled[pw->throttled_count - 1] == c->id) {
        return;
    }
    VEC_RESERVE(pw->throttled, pw->throttled_count, pw->throttled_cap, 16);
    pw->throttled[pw->throttled_count++] = c->id;
    conn_pause_input(c);
}

bool pubsub_backlog_add(struct message *m, uint64_t receivers)
{
    struct backlog *b = &m->front->pubsub->backlog;

    if (GM_UNLIKELY(is_long(b))) {
        throttle_current_client(m->front);
        if (is_full(b))
            return false;
    }
    m->bytes = (uint64_t)(m->encoded.data + m->encoded.len - (const uint8_t *)m);
    m->weight = m->bytes + receivers * RECEIVER_WEIGHT;
    __atomic_add_fetch(&b->bytes, m->bytes, __ATOMIC_RELAXED);
    __atomic_add_fetch(&b->weight, m->weight, __ATOMIC_RELAXED);
    return true;
}

void pubsub_backlog_remove(const struct message *m)
{
    struct backlog *b = &m->front->pubsub->backlog;

    __atomic_sub_fetch(&b->bytes, m->bytes, __ATOMIC_RELAXED);
    __atomic_sub_fetch(&b->weight, m->weight, __ATOMIC_RELAXED);
}

bool pubsub_is_behind(struct resp_front *f)
{
    const struct backlog *b = &f->pubsub->backlog;

    return is_long(b) ||
           worker_now_us(worker_current()) < __atomic_load_n(&b->paused_until_us, __ATOMIC_RELAXED);
}

/* ---- other nodes ---- */

void pubsub_backlog_warn_nodes(struct resp_front *f)
{
    static const uint8_t request = PUBSUB_CAST_PAUSE;
    struct backlog *b = &f->pubsub->backlog;
    uint64_t now_us;

    if (f->o.cast == NULL || !is_long(b) ||
        (f->o.topology != NULL && topology_view(f->o.topology)->level < PUBSUB_PAUSE_LEVEL))
        return;
    now_us = clock_mono_us();
    if (now_us < __atomic_load_n(&b->asked_us, __ATOMIC_RELAXED) + PAUSE_REPEAT_US)
        return;
    __atomic_store_n(&b->asked_us, now_us, __ATOMIC_RELAXED);
    (void)f->o.cast(f->o.cast_arg, slice_of(&request, 1));
}

void pubsub_backlog_heed_warning(struct resp_front *f)
{
    __atomic_store_n(&f->pubsub->backlog.paused_until_us, clock_mono_us() + PAUSE_US, __ATOMIC_RELAXED);
}

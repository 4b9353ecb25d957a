#include "protocols/resp/pop_replies.h"

#include "base/diag.h"
#include "base/features.h"
#include "base/mem.h"
#include "base/memory_budget.h"
#include "cluster/topology/topology.h"
#include "config/config.h"
#include "io/write_progress.h"
#include "log/pop_outcomes.h"
#include "partition/suspend_with_locked_keys.h"
#include "protocols/resp/replication/propagate.h"
#include "protocols/resp/transaction.h"

enum {
    SESSION_REPLIES_MAX = 1024,
    RECORD_BYTES_MAX = 64 << 20,
    RECORD_COPIES = 3, /* the encoded value, the hash and the batch */
};

struct pop_reply {
    struct pop_ticket ticket;
    uint64_t end; /* in the connection's output; UINT64_MAX: not sealed yet */
    bool is_sending;
};

/* The replies that have not left, in the order of the output. */
struct pop_replies {
    struct write_progress progress;
    struct session *session; /* borrowed */
    struct pop_reply *items; /* owned */
    uint32_t count, cap;
    uint32_t unconfirmed; /* the last ones: their partitions have not been left */
};

/* ---- recording ---- */

struct pop_ticket pop_ticket_for(const struct exec *x)
{
    const struct session *s = x->s;
    bool is_recorded = !x->in_script && !s->reply_off && !s->reply_skip && !transaction_in_pieces(s) &&
                       (!x->in_exec || transaction_only_pops(s));

    return (struct pop_ticket){.front = is_recorded ? x->w->front : NULL};
}

/* A blocked client may be served by a thread that is not a worker. */
static uint32_t cluster_level(const struct resp_front *f)
{
    uint32_t level;

    if (worker_current() != NULL)
        return topology_view(f->o.topology)->level;
    level = topology_pin(f->o.topology)->level;
    topology_unpin(f->o.topology);
    return level;
}

/* Cache mode stores no values on disk. */
static bool records_pops(const struct resp_front *f, uint32_t db)
{
    return f->o.pop_outcomes != NULL && hold_wanted_in(f, db) && cluster_level(f) >= POP_RECORDS_LEVEL &&
           CONFIG_GET(f->o.config, kv_persistence) != CONFIG_PERSISTENCE_NONE;
}

/* A pop must still succeed when space is short, because it frees some. */
static bool has_room(const struct resp_front *f, const struct partition_guard *g, size_t size)
{
    return log_store_may_grow(f->o.store) && size <= RECORD_BYTES_MAX && size <= partition_guard_room(g) &&
           (size < BUDGET_LARGE || budget_has_room(RECORD_COPIES * size));
}

void pop_record(struct pop_ticket *t, struct kv_ctx *kv, const struct kv_pop *pop)
{
    const struct partition_guard *g = propagate_guard(kv);
    struct pop_outcomes *outcomes;
    struct pop_id id = {0};

    if (t->front == NULL || pop->count == 0 || !records_pops(t->front, kv->db))
        return;
    CHECK(t->number == 0);
    outcomes = t->front->o.pop_outcomes;
    if (has_room(t->front, g, kv_pop_record_size(kv, pop)))
        id = (struct pop_id){pop_outcomes_origin(outcomes), pop_outcomes_begin(outcomes),
                             topology_node_id(t->front->o.topology)};
    if (id.number != 0 && kv_pop_record_add(kv, id, pop) == 0) {
        t->number = id.number;
        t->partition = partition_index(g->p);
        reservation_continue_unlocked();
        return;
    }
    if (id.number != 0)
        pop_outcomes_set(outcomes, id.number, POP_SENT);
    DIAG_EVERY(DIAG_WARN, "resp: no room, so a pop is not recorded; a failure could lose its elements",
               "partition=%u elements=%llu", partition_index(g->p), (unsigned long long)pop->count);
}

static void end_pop(struct pop_ticket *t, enum pop_outcome outcome)
{
    const struct resp_options *o = &t->front->o;

    pop_outcomes_set(o->pop_outcomes, t->number, outcome);
    o->pop_ended(o->pop_ended_arg, t->partition);
    t->number = 0;
}

void pop_abandon(struct pop_ticket *t)
{
    if (t->number != 0)
        end_pop(t, POP_UNSENT);
}

/* ---- a session's replies ---- */

static void replies_free(struct pop_replies *p)
{
    conn_watch_writes(p->session->c, NULL);
    p->session->pops = NULL;
    mem_free(p->items);
    mem_free(p);
}

/* A client can use a reply only if it is complete, so its last byte decides. */
static void follow_writes(struct write_progress *progress)
{
    struct pop_replies *p = CONTAINER_OF(progress, struct pop_replies, progress);
    struct session *s = p->session;
    uint32_t sent = 0;

    for (; sent < p->count && p->items[sent].end <= progress->sent; sent++)
        end_pop(&p->items[sent].ticket, POP_SENT);
    p->count -= sent;
    memmove(p->items, p->items + sent, p->count * sizeof(p->items[0]));
    for (struct pop_reply *r = p->items; r < p->items + p->count; r++) {
        if (!r->is_sending && r->end > progress->attempted)
            break;
        r->is_sending = r->end <= progress->attempted;
        pop_outcomes_set(s->w->front->o.pop_outcomes, r->ticket.number,
                         r->is_sending ? POP_SENDING : POP_WAITING);
    }
    if (p->count + sent >= SESSION_REPLIES_MAX && !pop_replies_are_full(s))
        session_resume_full(s);
    if (p->count == 0)
        replies_free(p);
}

void pop_replies_take(struct session *s, struct pop_ticket *t)
{
    struct pop_replies *p = s->pops;

    if (t->number == 0)
        return;
    if (p == NULL) {
        p = s->pops = mem_zalloc(sizeof(*p));
        p->session = s;
        p->progress.changed = follow_writes;
        conn_watch_writes(s->c, &p->progress);
    }
    if (p->count == p->cap) {
        p->cap = MAX_OF(2 * p->cap, 2u);
        p->items = mem_realloc(p->items, p->cap * sizeof(p->items[0]));
    }
    p->items[p->count++] = (struct pop_reply){.ticket = *t, .end = UINT64_MAX};
    p->unconfirmed++;
    t->number = 0;
}

/* The output of a connection that is being closed is discarded, so its replies stay unsealed. */
void pop_replies_seal(struct session *s)
{
    struct pop_replies *p = s->pops;

    if (conn_output_pending(s->c) == 0)
        return;
    for (uint32_t i = p->count; i > 0 && p->items[i - 1].end == UINT64_MAX; i--)
        p->items[i - 1].end = conn_output_end(s->c);
}

void pop_replies_confirm(struct session *s, int err)
{
    struct pop_replies *p = s->pops;

    CHECK(p->unconfirmed <= p->count);
    for (; err != 0 && p->unconfirmed != 0; p->unconfirmed--)
        pop_abandon(&p->items[--p->count].ticket);
    p->unconfirmed = 0;
    if (p->count == 0)
        replies_free(p);
}

bool pop_replies_are_full(const struct session *s)
{
    return s->pops->count >= SESSION_REPLIES_MAX;
}

void pop_replies_close(struct session *s)
{
    struct pop_replies *p;

    conn_report_last_write(s->c);
    p = s->pops;
    if (p == NULL)
        return;
    /* Later pops end first, so that a leader that looks meanwhile restores the order of a list. */
    for (uint32_t i = p->count; i-- > 0;)
        end_pop(&p->items[i].ticket, p->items[i].is_sending ? POP_UNKNOWN : POP_UNSENT);
    replies_free(p);
}

/* Bind and unbind, and the queue lookups and error replies that the queue and exchange methods share. */
#include "base/memory_budget.h"
#include "base/hash.h"
#include "base/mem.h"
#include "cluster/topology/commands.h"
#include "cluster/topology/match.h"
#include "cluster/topology/compare_and_set.h"
#include "protocols/amqp/channel_close.h"
#include "protocols/amqp/exchanges/event_exchange.h"
#include "protocols/amqp/exchanges/recent_history.h"
#include "protocols/amqp/exchanges/plugins.h"
#include "protocols/amqp/queues.h"
#include "protocols/amqp/reply.h"
#include "protocols/amqp/route.h"

bool amqp_queue_name(struct amqp_channel *ch, struct slice *name)
{
    if (name->len != 0)
        return true;
    if (ch->last_queue.len == 0) {
        amqp_fail(ch, AMQP_NOT_FOUND, "no previously declared queue");
        return false;
    }
    *name = ch->last_queue;
    return true;
}

bool amqp_queue_locked(struct amqp_channel *ch, struct slice name)
{
    char text[AMQP_RS_MAX];

    amqp_fail(ch, AMQP_RESOURCE_LOCKED,
              "cannot obtain exclusive access to locked %s. It could be originally declared on another "
              "connection or the exclusive property value does not match that "
              "of the original declaration.",
              amqp_rs(text, AMQP_QUEUE, name, ch->session->vhost));
    return false;
}

bool amqp_queue_is_mine(struct amqp_channel *ch, const struct topo_queue *q)
{
    return !q->exclusive || amqp_exclusive_is_mine(ch->session, q->id);
}

const struct topo_queue *amqp_queue_usable(struct amqp_channel *ch, struct slice name)
{
    const struct topo_queue *q = topo_queue_find(amqp_session_view(ch->session), ch->session->vhost, name);
    char text[AMQP_RS_MAX];

    if (q == NULL) {
        amqp_fail(ch, AMQP_NOT_FOUND, "no %s", amqp_rs(text, AMQP_QUEUE, name, ch->session->vhost));
        return NULL;
    }
    return amqp_queue_is_mine(ch, q) || amqp_queue_locked(ch, name) ? q : NULL;
}

int amqp_queue_unavailable(struct amqp_channel *ch, struct slice name, int err)
{
    char text[AMQP_RS_MAX];

    amqp_rs(text, AMQP_QUEUE, name, ch->session->vhost);
    if (err == ERR_NOT_FOUND)
        return amqp_fail(ch, AMQP_NOT_FOUND, "no %s", text);
    if (err == ERR_TIMEOUT)
        return amqp_fail(ch, AMQP_INTERNAL_ERROR, "timed out waiting for the leader of %s", text);
    return amqp_fail(ch, AMQP_NOT_FOUND, "%s is unavailable: %s", text, err_text(err));
}

/* For proposal errors that no handler covers: the topology could not store the change. */
int amqp_proposal_failed(struct amqp_channel *ch, int err)
{
    return amqp_fail(ch, AMQP_INTERNAL_ERROR,
                     err == ERR_TIMEOUT ? "the metadata store: %s"
                                        : "the metadata store refused the change: %s",
                     topology_answer_text(err));
}

bool amqp_take_awaited_deletion(struct amqp_channel *ch)
{
    struct amqp_wait *w = ch->session->wait;

    if (w == NULL || !w->answered ||
        topo_command_unguarded(buf_slice(&w->proposal.command)).data[0] != TOPO_CMD_QUEUE_DELETE)
        return true;
    w->answered = w->proposed = false;
    /* The queue is gone, or has another leader now. */
    if (w->proposal.err == 0 || w->proposal.err == ERR_NOT_FOUND || w->proposal.err == ERR_MISMATCH)
        return true;
    (void)amqp_proposal_failed(ch, w->proposal.err);
    return false;
}

int amqp_refuse(struct amqp_channel *ch, struct buf *why)
{
    amqp_fail(ch, AMQP_PRECONDITION_FAILED, "%.*s", SLICE_FMT(buf_slice(why)));
    buf_fini(why);
    return 0;
}

bool amqp_refuse_new(struct amqp_channel *ch, const char *what)
{
    if (!budget_is_spent())
        return false;
    amqp_fail(ch, AMQP_RESOURCE_ERROR, "there is no memory for a new %s", what);
    return true;
}

struct binding_search {
    const struct topo_binding *wanted;
    bool found;
};

static bool compare_binding(const struct topo_binding *b, void *arg)
{
    struct binding_search *s = arg;

    s->found =
        s->found || (b->source_id == s->wanted->source_id &&
                     slice_eq(b->routing_key, s->wanted->routing_key) && slice_eq(b->args, s->wanted->args));
    return !s->found;
}

/* Existing bindings stay allowed: consumers rebind when they connect, and they are needed to drain the
 * queues. */
static bool refuse_new_binding(struct amqp_channel *ch, const struct topology *v,
                               const struct topo_binding *b)
{
    struct binding_search s = {.wanted = b};

    if (!budget_is_spent())
        return false;
    topo_bindings_to(v, b->kind, b->destination_id, compare_binding, &s);
    return !s.found && amqp_refuse_new(ch, "binding");
}

/* The topology identifies a binding by its encoded arguments. RabbitMQ ignores their order, and the Go client
 * uses a different order each time. A twin is the same binding with reordered arguments. */
#define TWIN_SEARCH_MAX 1024 /* bindings with the same endpoints and key; avoids quadratic cost */

struct twin_search {
    const struct topo_binding *wanted, *found; /* borrowed */
    uint64_t hash;
    unsigned seen;
};

static uint64_t hash_in_any_order(struct slice table)
{
    struct amqp_table_iter it;
    struct amqp_value value;
    struct slice name;
    uint64_t sum = 0;

    amqp_table_iter_init(&it, table);
    for (size_t left = table.len; amqp_table_next(&it, &name, &value); left = reader_left(&it.r))
        sum += hash_bytes(table.data + table.len - left, left - reader_left(&it.r));
    return sum;
}

static bool compare_twin(const struct topo_binding *b, void *arg)
{
    struct twin_search *s = arg;

    if (b->args.len == s->wanted->args.len && !slice_eq(b->args, s->wanted->args) &&
        hash_in_any_order(b->args) == s->hash)
        s->found = b;
    return s->found == NULL && ++s->seen < TWIN_SEARCH_MAX;
}

/* Replaces the binding's arguments with a twin's, borrowed from the view. Returns false if there is no
 * twin. */
static bool use_twin_args(const struct topology *v, struct topo_binding *b)
{
    struct twin_search s = {.wanted = b};

    if (b->args.len == 0)
        return false;
    s.hash = hash_in_any_order(b->args);
    topo_match_like(v, b, compare_twin, &s);
    if (s.found != NULL)
        b->args = s.found->args;
    return s.found != NULL;
}

/* What queue.bind, queue.unbind, exchange.bind and exchange.unbind have in common. */
int amqp_bind(struct amqp_channel *ch, bool add, enum amqp_kind kind, struct slice destination,
              struct slice source, struct slice routing_key, struct slice args, bool *ret_done)
{
    struct amqp_session *s = ch->session;
    const struct topology *v = amqp_session_view(s);
    struct amqp_wait *w = s->wait;
    const struct topo_exchange *x, *dx = NULL;
    struct topo_exchange inner;
    const struct topo_queue *q = NULL;
    struct amqp_value mode;
    struct slice missing = SLICE_NONE;
    enum amqp_kind missing_kind = AMQP_EXCHANGE;
    char text[AMQP_RS_MAX], clean[2][256];
    enum topo_binding_kind to = kind == AMQP_QUEUE ? TOPO_TO_QUEUE : TOPO_TO_EXCHANGE;
    struct topo_binding binding;
    struct buf why = {0};
    bool unbinds_twins = false; /* one at a time; concurrent binds may each have left one */

    *ret_done = false;
    destination = amqp_clean_name(s, kind, destination, clean[0]);
    source = amqp_clean_name(s, AMQP_EXCHANGE, source, clean[1]);
    if (w != NULL && w->answered && w->proposal.err == 0 &&
        w->proposal.command.data[0] == TOPO_CMD_EXCHANGE_DECLARE)
        w->answered = w->proposed = false; /* the event exchange was created; now bind */
    if (w != NULL && w->answered) {
        int err = w->proposal.err;

        if (err == 0 && add && w->proposal.id != 0 &&
            amqp_history_replay(ch, source, kind, destination) == AMQP_AGAIN)
            return AMQP_AGAIN;
        w->answered = w->proposed = false;
        unbinds_twins = err == 0 && !add && args.len != 0 && ch->state == AMQP_CHANNEL_OPEN;
        if (err == 0 && !unbinds_twins) {
            *ret_done = ch->state == AMQP_CHANNEL_OPEN;
            return 0;
        }
        if (err != 0 && err != ERR_NOT_FOUND)
            return amqp_proposal_failed(ch, err);
        /* Retry, to find a twin or to report what was deleted meanwhile. */
    }
    if (kind == AMQP_QUEUE && amqp_reply_is_name(destination))
        return amqp_fail(ch, AMQP_ACCESS_REFUSED,
                         "cannot bind or unbind to a volatile (direct reply-to) queue");
    if (!amqp_permitted(ch, AMQP_WRITE, kind, destination))
        return 0;
    if (source.len == 0 || (kind == AMQP_EXCHANGE && destination.len == 0))
        return amqp_fail(ch, AMQP_ACCESS_REFUSED, "operation not permitted on the default exchange");
    if (!amqp_permitted(ch, AMQP_READ, AMQP_EXCHANGE, source) ||
        !amqp_topic_permitted(ch, AMQP_READ, source, routing_key, SLICE_NONE))
        return 0;
    if (add && amqp_is_event_exchange(s->vhost, source)) {
        bool ready;
        int next = amqp_events_prepare_binding(ch, &ready);

        if (!ready)
            return next;
    }
    x = topo_exchange_find(v, s->vhost, source);
    if (kind == AMQP_QUEUE) {
        q = topo_queue_find(v, s->vhost, destination);
        if (q == NULL) {
            missing = destination;
            missing_kind = AMQP_QUEUE;
        }
    } else {
        dx = topo_exchange_find(v, s->vhost, destination);
        if (dx == NULL)
            missing = destination;
    }
    if (x == NULL) {
        missing = source;
        missing_kind = AMQP_EXCHANGE;
    }
    if (missing.data != NULL && !add) { /* nothing is bound there: done, since RabbitMQ 3.2 */
        *ret_done = amqp_view_is_current(s);
        return 0;
    }
    if (missing.data != NULL)
        return amqp_fail(ch, AMQP_NOT_FOUND, "no %s", amqp_rs(text, missing_kind, missing, s->vhost));
    if (q != NULL && !amqp_queue_is_mine(ch, q)) {
        amqp_queue_locked(ch, destination);
        return 0;
    }
    if (q != NULL && q->stream && !amqp_stream_permitted(ch, MAY_WRITE, q))
        return 0;
    if (x->type == TOPO_DELAYED) { /* its bindings are those of the type that it routes as */
        inner = *x;
        (void)amqp_delayed_type(x->args, &inner.type);
        x = &inner;
    }
    if (x->type == TOPO_HEADERS && !amqp_headers_args_check(args, &mode)) {
        struct buf value = {0};

        amqp_value_text(&mode, &value);
        amqp_fail(ch, AMQP_PRECONDITION_FAILED,
                  "Invalid x-match field value <<\"%.*s\">>; expected all, any, all-with-x, or any-with-x",
                  SLICE_FMT(buf_slice(&value)));
        buf_fini(&value);
        return 0;
    }
    binding = (struct topo_binding){x->id, to, q != NULL ? q->id : dx->id, routing_key, args};
    if (add) {
        (void)use_twin_args(v, &binding);
    } else if (unbinds_twins && !use_twin_args(v, &binding)) {
        *ret_done = amqp_view_is_current(s);
        return 0;
    }
    if (add && !amqp_binding_check(x, &binding, &why))
        return amqp_refuse(ch, &why);
    if (add && refuse_new_binding(ch, v, &binding))
        return 0;
    w = amqp_session_wait(s);
    buf_clear(&w->proposal.command);
    (add ? topo_cmd_bind : topo_cmd_unbind)(&w->proposal.command, &binding);
    return amqp_propose(s);
}

/* CLIENT MAINT_NOTIFICATIONS and its push messages, as the official Redis clients interpret them:
 *
 *     SMIGRATING sequence slots                     the client relaxes its timeouts
 *     SMIGRATED  sequence [[from, to, slots], ...]  it restores them and routes the slots to `to`
 *     MIGRATED   sequence "[]"                      it only restores them
 *
 * node-redis counts start and end messages, so a connection gets one start at a time and always the matching
 * end. MIGRATED is needed because go-redis rejects an SMIGRATED without slots. */
#include <stdio.h>

#include "base/mem.h"
#include "cluster/topology/slot_map.h"
#include "protocols/resp/cluster.h"
#include "protocols/resp/admin/topology_events.h"
#include "protocols/resp/handlers.h"

enum { ADDRESS_MAX = 272 };

struct notice {
    struct mail mail;
    struct resp_worker *w;
    void (*write)(struct session *s, const struct notice *n);
    uint64_t sequence;
    size_t count;
    struct resp_move moves[];
};

/* The type selects the address in MOVING, which this server never sends. */
static bool is_endpoint_type(const struct exec *x, uint32_t i)
{
    static const char *const types[] = {"internal-ip", "internal-fqdn", "external-ip", "external-fqdn",
                                        "none"};

    for (size_t k = 0; k < ARRAY_LEN(types); k++)
        if (exec_arg_is(x, i, types[k]))
            return true;
    return false;
}

void cmd_client_maint_notifications(struct exec *x)
{
    bool on = exec_arg_is(x, 2, "on");
    bool typed = x->argc == 5 && exec_arg_is(x, 3, "moving-endpoint-type") && is_endpoint_type(x, 4);

    if ((!on && !exec_arg_is(x, 2, "off")) || (x->argc != 3 && !typed)) {
        exec_syntax_error(x);
    } else if (on && x->s->proto < 3) {
        reply_error(&x->r, "ERR maintenance notifications need RESP3");
    } else {
        x->s->maintenance = on;
        reply_ok(&x->r);
    }
}

static struct reply begin_push(struct session *s, const char *word, const struct notice *n)
{
    struct reply r = session_reply(s);

    reply_push(&r, 3);
    reply_bulk_str(&r, word);
    reply_int(&r, (int64_t)n->sequence);
    return r;
}

static bool is_moved(const struct notice *n, size_t from, size_t to, uint32_t partition)
{
    while (from < to && n->moves[from].partition != partition)
        from++;
    return from < to;
}

/* "0-63,128-255": adjacent ranges are merged. */
static void reply_slots(struct reply *r, const struct notice *n, size_t from, size_t to)
{
    const struct topology *v = topology_view(n->w->front->o.topology);
    struct buf text = {0};

    for (uint32_t first = 0, end = 0; first < SLOT_COUNT; first = end) {
        while (end < SLOT_COUNT && is_moved(n, from, to, topo_slot_owner(v, end)))
            end = topo_slot_run_end(v, end);
        if (end == first)
            end = topo_slot_run_end(v, first);
        else
            buf_printf(&text, "%s%u-%u", text.len == 0 ? "" : ",", first, end - 1);
    }
    reply_bulk(r, buf_slice(&text));
    buf_fini(&text);
}

/* Skips blocked clients: the relaxed timeout would replace their longer one. */
static void write_begin(struct session *s, const struct notice *n)
{
    struct reply r;

    if (s->relaxed || s->waiting || !s->maintenance || primary_mode(s->w->front))
        return;
    if (!partition_has_slots(partitions_get(s->w->front->o.partitions, n->moves[0].partition)))
        return;
    s->relaxed = true;
    r = begin_push(s, "SMIGRATING", n);
    reply_slots(&r, n, 0, 1);
}

static bool address_of(struct session *s, uint32_t node, char ret[ADDRESS_MAX])
{
    const struct topo_node *n = topo_node_find(topology_view(s->w->front->o.topology), node);
    char host[256];
    uint16_t port;

    if (n == NULL || !cluster_node_address(s, n, host, sizeof(host), &port))
        return false;
    snprintf(ret, ADDRESS_MAX, "%s:%u", host, port);
    return true;
}

/* Writes one element per pair of nodes that this client can reach, and returns the count. */
static size_t reply_moves(struct session *s, const struct notice *n, struct reply *r)
{
    size_t count = 0;

    for (size_t i = 0, next = 0; i < n->count && !primary_mode(s->w->front); i = next) {
        const struct resp_move *m = &n->moves[i];
        char from[ADDRESS_MAX], to[ADDRESS_MAX];

        while (next < n->count && n->moves[next].from == m->from && n->moves[next].to == m->to)
            next++;
        if (!address_of(s, m->from, from) || !address_of(s, m->to, to))
            continue;
        reply_array(r, 3);
        reply_bulk_str(r, from);
        reply_bulk_str(r, to);
        reply_slots(r, n, i, next);
        count++;
    }
    return count;
}

static void write_end(struct session *s, const struct notice *n)
{
    struct buf moves = {0};
    size_t count = s->maintenance ? reply_moves(s, n, &(struct reply){.out = &moves, .proto = 3}) : 0;
    struct reply r;

    if (count != 0) {
        r = begin_push(s, "SMIGRATED", n);
        reply_array(&r, count);
        reply_raw(&r, (const char *)moves.data, moves.len);
    } else if (s->relaxed) {
        r = begin_push(s, "MIGRATED", n);
        reply_bulk_str(&r, "[]");
    }
    s->relaxed = false;
    buf_fini(&moves);
}

/* Skips subscribers: they route nothing, and redis-py would reconnect them. */
static void visit(struct conn *c, void *arg)
{
    const struct notice *n = arg;
    struct session *s = session_find(n->w, c->id);

    if (s == NULL || s->proto < 3 || s->follower != NULL || s->sync != NULL)
        return;
    if ((s->relaxed || (s->maintenance && !session_is_subscribed(s))) && session_may_push(s))
        n->write(s, n);
}

static void deliver(struct worker *worker, struct mail *m)
{
    struct notice *n = CONTAINER_OF(m, struct notice, mail);

    worker_each_conn(worker, visit, n);
    mem_free(n);
}

static void post(struct resp_front *f, const struct notice *head, const struct resp_move *moves)
{
    for (unsigned i = 0; i < f->workers_count; i++) {
        struct notice *n = mem_alloc(sizeof(*n) + head->count * sizeof(moves[0]));

        *n = *head;
        n->mail.deliver = deliver;
        n->w = &f->workers[i];
        for (size_t k = 0; k < n->count; k++)
            n->moves[k] = moves[k];
        worker_post(n->w->worker, &n->mail);
    }
}

void resp_maintenance_begin(struct resp_front *f, uint64_t sequence, uint32_t partition)
{
    post(f, &(struct notice){.write = write_begin, .sequence = sequence, .count = 1},
         &(struct resp_move){.partition = partition});
}

void resp_maintenance_end(struct resp_front *f, uint64_t sequence, const struct resp_move *moves,
                          size_t count)
{
    post(f, &(struct notice){.write = write_end, .sequence = sequence, .count = count}, moves);
}

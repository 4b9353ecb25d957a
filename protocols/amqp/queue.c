/* Class queue: declare, bind, unbind, purge. Metadata goes through the topology; a handler proposes,
 * waits, and runs again (session.h). */
#include "base/mem.h"
#include "cluster/topology/commands.h"
#include "cluster/topology/compare_and_set.h"
#include "cluster/topology/policy/parameter.h"
#include "cluster/topology/reassignment.h"
#include "metrics/metrics.h"
#include "protocols/amqp/batch.h"
#include "protocols/amqp/consumer.h"
#include "protocols/amqp/channel_close.h"
#include "protocols/amqp/forward.h"
#include "protocols/amqp/methods.h"
#include "protocols/amqp/policy.h"
#include "protocols/amqp/queue_locator.h"
#include "protocols/amqp/queue_type.h"
#include "protocols/amqp/queues.h"
#include "protocols/amqp/remote.h"
#include "protocols/amqp/reply.h"
#include "protocols/amqp/streams/stream.h"

/* ---- declare ------------------------------------------------------------------------------------------- */

static void remember(struct amqp_channel *ch, struct slice name)
{
    char *copy;

    if (slice_eq(ch->last_queue, name))
        return;
    copy = mem_strdup_slice(name);
    mem_free((void *)ch->last_queue.data);
    ch->last_queue = slice_of(copy, name.len);
}

/* Counts, or how many were purged, of a queue that another node leads. 0, AMQP_AGAIN, or the channel was failed and *ret_ok is false. */
static int ask_remote(struct amqp_channel *ch, const struct topo_queue *tq, enum forward_control what, uint64_t *ret_count, uint32_t *ret_consumers, bool *ret_ok)
{
    struct reader r;
    int err;

    *ret_ok = false;
    if (amqp_remote_control(ch->session, tq, (uint8_t)what, &err, &r) == AMQP_AGAIN)
        return AMQP_AGAIN;
    *ret_count = reader_be64(&r);
    *ret_consumers = reader_be32(&r);
    if (err == 0 && !forward_is_whole(&r))
        err = ERR_MALFORMED;
    *ret_ok = err == 0;
    return err == 0 ? 0 : amqp_queue_unavailable(ch, tq->name, err);
}

static int declare_ok_remote(struct amqp_channel *ch, const struct topo_queue *tq, bool nowait)
{
    struct amqp_queue_declare_ok m = {.queue = tq->name};
    uint64_t count;
    bool ok;
    int r = ask_remote(ch, tq, FORWARD_TOUCH, &count, &m.consumer_count, &ok);

    if (!ok)
        return r;
    remember(ch, tq->name);
    m.message_count = (uint32_t)MIN_OF(count, UINT32_MAX);
    if (!nowait)
        amqp_put_queue_declare_ok(conn_out(ch->session->conn), ch->number, &m);
    return 0;
}

/* RabbitMQ counts no consumers of a stream: no node knows them all. */
static int declare_ok_stream(struct amqp_channel *ch, const struct topo_queue *tq, bool nowait)
{
    int64_t count;
    int r = amqp_stream_count(ch, tq, &count);

    if (count < 0)
        return r;
    remember(ch, tq->name);
    if (!nowait)
        amqp_put_queue_declare_ok(conn_out(ch->session->conn), ch->number,
                                  &(struct amqp_queue_declare_ok){tq->name, (uint32_t)MIN_OF(count, UINT32_MAX), 0});
    return 0;
}

/* Answers for an existing queue, with its counts unless nobody waits for them. */
static int declare_ok(struct amqp_channel *ch, const struct topo_queue *tq, bool nowait)
{
    struct amqp_session *s = ch->session;
    struct amqp_queue_declare_ok ok = {.queue = tq->name};
    struct partition_guard g;
    struct queue *q;
    int err;

    if (tq->stream)
        return declare_ok_stream(ch, tq, nowait);
    if ((s->wait != NULL && s->wait->asked) || amqp_queue_is_remote(s->aw, tq))
        return declare_ok_remote(ch, tq, nowait);
    err = amqp_session_enter_queue(s, tq, &g);
    if (err == ERR_PARKED)
        return AMQP_AGAIN;
    if (amqp_is_role_error(s->aw, err))
        return declare_ok_remote(ch, tq, nowait);
    if (err < 0)
        return amqp_queue_unavailable(ch, tq->name, err);
    q = amqp_queue_enter(s, partition_queues(g.p), tq->id, &err);
    if (q != NULL && queue_has_ended(q)) { /* it would be deleted under the client */
        (void)partition_leave(&g);
        return amqp_await_deletion(s, tq->id);
    }
    if (q != NULL) {
        queue_touch(q, worker_wall_ms(s->aw->worker));
        ok.message_count = (uint32_t)MIN_OF(queue_ready(q), UINT32_MAX);
        ok.consumer_count = queue_consumers(q);
    }
    (void)partition_leave(&g);
    if (q == NULL)
        return amqp_queue_unavailable(ch, tq->name, err);
    remember(ch, tq->name);
    if (!nowait)
        amqp_put_queue_declare_ok(conn_out(s->conn), ch->number, &ok);
    return 0;
}

/* Beside x-queue-type, whose default is classic. */
static const char *const compared_args[] = {"x-expires",
                                            "x-message-ttl",
                                            "x-dead-letter-exchange",
                                            "x-dead-letter-routing-key",
                                            "x-dead-letter-strategy",
                                            "x-delivery-limit",
                                            "x-max-length",
                                            "x-max-length-bytes",
                                            "x-max-priority",
                                            "x-overflow",
                                            "x-single-active-consumer",
                                            NULL};

static bool equivalent(struct amqp_channel *ch, const struct topo_queue *q,
                       const struct amqp_queue_declare *m)
{
    if (q->exclusive != m->exclusive || !amqp_queue_is_mine(ch, q))
        return amqp_queue_locked(ch, q->name);
    return amqp_bit_equivalent(ch, AMQP_QUEUE, q->name, "durable", q->durable, m->durable && !m->exclusive) &&
           amqp_bit_equivalent(ch, AMQP_QUEUE, q->name, "auto_delete", q->auto_delete, m->auto_delete) &&
           amqp_queue_type_equivalent(ch, q, m->arguments) &&
           (!q->stream || amqp_stream_equivalent(ch, q, m->arguments)) &&
           amqp_args_equivalent(ch, AMQP_QUEUE, q->name, q->args, m->arguments, compared_args);
}

static int declare_passive(struct amqp_channel *ch, const struct amqp_queue_declare *m)
{
    struct slice name = m->queue;
    const struct topo_queue *q;

    if (!amqp_queue_name(ch, &name) || !amqp_any_permitted(ch, AMQP_QUEUE, name))
        return 0;
    q = amqp_queue_usable(ch, name);
    return q == NULL ? 0 : declare_ok(ch, q, m->nowait);
}

static int too_many(struct amqp_channel *ch, struct slice name)
{
    struct amqp_session *s = ch->session;

    return amqp_fail(ch, AMQP_PRECONDITION_FAILED, "cannot declare queue '%.*s': queue limit in vhost '%.*s' (%lld) is reached", SLICE_FMT(name), SLICE_FMT(s->vhost),
                     (long long)topo_limit(amqp_session_view(s), PARAMETER_VHOST_LIMITS, s->vhost, "max-queues"));
}

/* Leaders move, so only replication makes a queue independent of the nodes that its clients do not use. */
static bool replicates_non_durable(struct amqp_session *s)
{
    const struct topology *v = amqp_session_view(s);

    return AMQP_LIMIT(s, non_durable_queues) != AMQP_NON_DURABLE_MEMORY && topo_effective_factor(v, v->replication_factor) != 1;
}

static int declare(struct amqp_channel *ch, const struct amqp_queue_declare *m)
{
    struct amqp_session *s = ch->session;
    struct amqp_wait *w = s->wait;
    const struct topo_queue *q;
    struct slice name = m->queue;

    if (amqp_reply_is_name(name)) { /* always passive: it is there with one consumer, or it is not */
        char text[AMQP_RS_MAX];

        if (!amqp_reply_lives(s->front, name))
            return amqp_fail(ch, AMQP_NOT_FOUND, "no %s", amqp_rs(text, AMQP_QUEUE, name, s->vhost));
        if (!m->nowait)
            amqp_put_queue_declare_ok(conn_out(s->conn), ch->number,
                                      &(struct amqp_queue_declare_ok){name, 0, 1});
        return 0;
    }
    if (!amqp_take_awaited_deletion(ch))
        return 0;
    if (w != NULL && w->asked && w->ask_err == ERR_NOT_FOUND)
        w->asked = false;
    if (m->passive)
        return declare_passive(ch, m);
    if (name.len == 0) {
        w = amqp_session_wait(s);
        if (w->name[0] == '\0')
            amqp_generate_name(w->name, "amq.gen-");
        name = slice_str(w->name);
    }
    q = topo_queue_find(amqp_session_view(s), s->vhost, name);
    if (w != NULL && w->answered) {
        int err = w->proposal.err;

        w->answered = w->proposed = false;
        metrics_add(METRIC_QUEUES_CREATED, err == 0);
        if (m->exclusive)
            amqp_exclusive_declared(s, err, w->proposal.id);
        if (err == ERR_LIMIT)
            return too_many(ch, name);
        if (err < 0 && err != ERR_MISMATCH && err != ERR_EXISTS && err != ERR_LOCKED)
            return amqp_proposal_failed(ch, err);
    }
    if (q == NULL && m->queue.len >= 4 && memcmp(m->queue.data, "amq.", 4) == 0)
        return amqp_fail(ch, AMQP_ACCESS_REFUSED, "queue name '%.*s' contains reserved prefix 'amq.*'",
                         SLICE_FMT(m->queue));
    if (!amqp_permitted(ch, AMQP_CONFIGURE, AMQP_QUEUE, name))
        return 0;
    if (q != NULL)
        return equivalent(ch, q, m) ? declare_ok(ch, q, m->nowait) : 0;
    if (AMQP_LIMIT(s, max_queues) != 0 && amqp_session_view(s)->queues.count >= AMQP_LIMIT(s, max_queues))
        return amqp_fail(ch, AMQP_PRECONDITION_FAILED, "cannot declare queue '%.*s': queue limit in cluster (%u) is reached", SLICE_FMT(name), AMQP_LIMIT(s, max_queues));
    if (amqp_refuse_new(ch, "queue") || !amqp_queue_replicas_check(ch, name, m->arguments))
        return 0;
    if (amqp_args_want_stream(m->arguments))
        return amqp_stream_declare(ch, m, name);
    if (!amqp_queue_args_check(ch, name, m) || !amqp_queue_type_check(ch, name, m))
        return 0;
    w = amqp_session_wait(s);
    w->exclusive = m->exclusive;
    buf_clear(&w->proposal.command);
    topo_cmd_queue_declare(&w->proposal.command,
                           &(struct topo_queue){.vhost = s->vhost,
                                                .name = name,
                                                .durable = m->durable && !m->exclusive,
                                                .exclusive = m->exclusive,
                                                .auto_delete = m->auto_delete,
                                                .replicated_transient = !m->durable && !m->exclusive && replicates_non_durable(s),
                                                .owner_node = m->exclusive ? topology_node_id(s->front->o.topology) : 0,
                                                .owner_node_epoch = m->exclusive ? topology_node_epoch(s->front->o.topology) : 0,
                                                .args = m->arguments});
    if (!m->exclusive)
        amqp_add_queue_locator(s, &(struct topo_queue){.vhost = s->vhost, .name = name, .args = m->arguments}, &w->proposal.command);
    return amqp_propose(s);
}

int amqp_on_queue_declare(struct amqp_channel *ch, const struct amqp_queue_declare *m)
{
    struct amqp_queue_declare clean = *m;
    struct buf arguments = {0};
    char text[256];
    int r;

    clean.queue = amqp_clean_name(ch->session, AMQP_QUEUE, m->queue, text);
    amqp_queue_type_default(ch->session, &clean, &arguments);
    r = declare(ch, &clean);
    metrics_add(METRIC_QUEUES_DECLARED, r != AMQP_AGAIN && !m->passive);
    buf_fini(&arguments);
    return r;
}

/* ---- bind and unbind ----------------------------------------------------------------------------------- */

/* A queue named "" is the last declared one; an empty key beside it is that name, too (section 1.7.2.3). */
static bool bind_names(struct amqp_channel *ch, struct slice *queue, struct slice *key)
{
    bool shortcut = queue->len == 0;

    if (!amqp_queue_name(ch, queue))
        return false;
    if (shortcut && key->len == 0)
        *key = *queue;
    return true;
}

int amqp_on_queue_bind(struct amqp_channel *ch, const struct amqp_queue_bind *m)
{
    struct slice queue = m->queue, key = m->routing_key;
    bool done;
    int r;

    if (!bind_names(ch, &queue, &key))
        return 0;
    r = amqp_bind(ch, true, AMQP_QUEUE, queue, m->exchange, key, m->arguments, &done);
    if (done && !m->nowait)
        amqp_put_queue_bind_ok(conn_out(ch->session->conn), ch->number, &(struct amqp_queue_bind_ok){});
    return r;
}

int amqp_on_queue_unbind(struct amqp_channel *ch, const struct amqp_queue_unbind *m)
{
    struct slice queue = m->queue, key = m->routing_key;
    bool done;
    int r;

    if (!bind_names(ch, &queue, &key))
        return 0;
    r = amqp_bind(ch, false, AMQP_QUEUE, queue, m->exchange, key, m->arguments, &done);
    if (done)
        amqp_put_queue_unbind_ok(conn_out(ch->session->conn), ch->number, &(struct amqp_queue_unbind_ok){});
    return r;
}

/* ---- purge --------------------------------------------------------------------------------------------- */

static int purge_ok(struct amqp_channel *ch, const struct amqp_queue_purge *m, uint64_t count)
{
    if (!m->nowait)
        amqp_put_queue_purge_ok(conn_out(ch->session->conn), ch->number,
                                &(struct amqp_queue_purge_ok){(uint32_t)MIN_OF(count, UINT32_MAX)});
    return 0;
}

static int purge_remote(struct amqp_channel *ch, const struct amqp_queue_purge *m, const struct topo_queue *tq)
{
    uint64_t count;
    uint32_t consumers;
    bool ok;
    int r = ask_remote(ch, tq, FORWARD_PURGE, &count, &consumers, &ok);

    return ok ? purge_ok(ch, m, count) : r;
}

int amqp_on_queue_purge(struct amqp_channel *ch, const struct amqp_queue_purge *m)
{
    struct amqp_session *s = ch->session;
    struct slice name = m->queue;
    const struct topo_queue *tq;
    struct partition_guard g;
    struct queue *q;
    uint64_t count = 0;
    int err;

    if (!amqp_queue_name(ch, &name) || !amqp_permitted(ch, AMQP_READ, AMQP_QUEUE, name))
        return 0;
    tq = amqp_queue_usable(ch, name);
    if (tq == NULL)
        return 0;
    if (tq->stream)
        return amqp_stream_refuse(ch, tq, "queue.purge");
    if ((s->wait != NULL && s->wait->asked) || amqp_queue_is_remote(s->aw, tq))
        return purge_remote(ch, m, tq);
    err = amqp_session_enter_queue(s, tq, &g);
    if (err == ERR_PARKED)
        return AMQP_AGAIN;
    if (amqp_is_role_error(s->aw, err))
        return purge_remote(ch, m, tq);
    if (err < 0)
        return amqp_queue_unavailable(ch, name, err);
    q = amqp_queue_enter(s, partition_queues(g.p), tq->id, &err);
    if (q != NULL) {
        struct amqp_round *round = amqp_round_new(s);
        bool waits;

        count = queue_purge(q);
        (void)queue_table_flush(partition_queues(g.p),
                                topo_queue_is_on_disk(tq) ? &round->hold.commit
                                            : NULL); /* a full disk: settled in memory, logged later */
        waits = topo_queue_is_on_disk(tq) && !log_commit_arm(&round->hold.commit);
        if (waits)
            log_hold_begin(&round->hold);
        amqp_round_submit(round, waits);
    }
    (void)partition_leave(&g);
    if (q == NULL)
        return amqp_queue_unavailable(ch, name, err);
    return purge_ok(ch, m, count);
}

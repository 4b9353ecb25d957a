#include "protocols/amqp/batch.h"
#include "protocols/amqp/backpressure/block_publisher.h"
#include "protocols/amqp/broadcast_pacing.h"
#include "protocols/amqp/consumer.h"
#include "protocols/amqp/content.h"
#include "protocols/amqp/deleted_target.h"
#include "protocols/amqp/exchanges/plugins.h"
#include "protocols/amqp/remote.h"
#include "protocols/amqp/streams/stream.h"
#include "protocols/amqp/tx.h"

#include "base/clock.h"
#include "base/diag.h"
#include "base/mem.h"
#include "metrics/metrics.h"

#define BATCH_KEEP_PUBLISHES 1024 /* larger arrays are not kept for reuse */
#define GROUP_BITS 10
#define FORWARD_AT_ONCE 64        /* queues that a message goes to; forwarding to more takes its turns, too */
#define TURN_US 3000              /* then the worker's other connections are served */

struct amqp_batch *amqp_batch_get(struct amqp_session *s)
{
    if (s->batch == NULL) {
        s->batch = s->aw->spare;
        s->aw->spare = NULL;
        if (s->batch == NULL)
            s->batch = mem_zalloc(sizeof(*s->batch));
    }
    return s->batch;
}

void amqp_batch_free(struct amqp_batch *b)
{
    if (b == NULL)
        return;
    amqp_pacing_free(b->pacing);
    if (b->shares)
        amqp_batch_unshare(b);
    for (uint32_t i = 0; i < b->body_count; i++)
        buf_fini(&b->bodies[i]);
    mem_free(b->publishes);
    mem_free(b->ops);
    mem_free(b->handles);
    mem_free(b->parts);
    mem_free(b->bodies);
    buf_fini(&b->owned);
    mem_free(b);
}

/* Empties it and gives it back to the worker. */
static void batch_retire(struct amqp_session *s)
{
    struct amqp_batch *b = s->batch;

    s->batch = NULL;
    if (GM_UNLIKELY(b->pacing != NULL)) {
        amqp_pacing_free(b->pacing);
        b->pacing = NULL;
    }
    if (GM_UNLIKELY(b->shares))
        amqp_batch_unshare(b);
    for (uint32_t i = 0; i < b->body_count; i++)
        buf_fini(&b->bodies[i]);
    if (s->aw->spare != NULL || b->publish_cap > BATCH_KEEP_PUBLISHES ||
        b->handle_cap > 16 * BATCH_KEEP_PUBLISHES || b->owned.cap != 0) {
        b->body_count = 0;
        amqp_batch_free(b);
        return;
    }
    b->publish_count = b->op_count = b->handle_count = b->part_count = b->done_parts = b->last_part =
        b->body_count = 0;
    b->confirming = b->settles_failed = b->refused = b->forwards = b->has_long = b->was_deferred = false;
    b->transaction = NULL;
    b->whole = 0;
    b->round = NULL;
    s->aw->spare = b;
}

static struct amqp_batch_part *part_seek(struct amqp_batch *b, uint32_t partition)
{
    for (uint32_t i = 0; i < b->part_count; i++) {
        if (b->parts[i].partition == partition) {
            b->last_part = i;
            return &b->parts[i];
        }
    }
    ARRAY_ROOM(b->parts, b->part_count, b->part_cap);
    b->last_part = b->part_count;
    b->parts[b->part_count] = (struct amqp_batch_part){.partition = partition};
    return &b->parts[b->part_count++];
}

static inline struct amqp_batch_part *part_of(struct amqp_batch *b, uint32_t partition)
{
    if (GM_LIKELY(b->last_part < b->part_count && b->parts[b->last_part].partition == partition))
        return &b->parts[b->last_part];
    return part_seek(b, partition);
}

static inline struct amqp_op *add_op(struct amqp_batch *b, struct amqp_batch_part *part, uint64_t queue_id)
{
    uint32_t index;

    if (b->op_count == 0)
        b->op_count = 1;
    if (b->op_count >= b->op_cap) {
        b->op_cap = b->op_cap == 0 ? 64 : b->op_cap * 2;
        b->ops = mem_realloc(b->ops, b->op_cap * sizeof(*b->ops));
    }
    index = b->op_count++;
    if (part->first == 0) {
        part->first = index;
    } else {
        b->ops[part->last].next = index;
        if (b->ops[part->last].queue_id != queue_id)
            part->mixed = true;
    }
    part->last = index;
    b->ops[index].next = 0;
    b->ops[index].err = 0;
    b->ops[index].part = (uint32_t)(part - b->parts);
    b->ops[index].offset = INT64_MAX;
    b->ops[index].queue_id = queue_id;
    return &b->ops[index];
}

void amqp_batch_reserve(struct amqp_batch *b, uint64_t ops)
{
    uint64_t cap = MAX_OF(b->op_count, 1u) + ops;

    if (cap <= b->op_cap || cap > UINT32_MAX / 2)
        return;
    b->op_cap = (uint32_t)cap;
    b->ops = mem_realloc(b->ops, cap * sizeof(*b->ops));
}

void amqp_batch_keep(struct amqp_batch *b, struct buf *bytes)
{
    ARRAY_ROOM(b->bodies, b->body_count, b->body_cap);
    b->bodies[b->body_count++] = *bytes;
    *bytes = (struct buf){0};
}

/* One view serves the whole batch. Else a change of leader amid a read would send the messages of one queue
 * two ways, and later ones could arrive first. */
static inline bool goes_elsewhere(struct amqp_session *s, struct amqp_batch *b, const struct amqp_target *t)
{
    if (GM_LIKELY(s->front->o.bus == NULL))
        return false;
    if (b->view == NULL)
        b->view = amqp_session_view(s);
    return amqp_is_remote_slow(s->aw, b->view, t->partition, t->home, t->queue_id);
}

/* A publish must not overtake a settlement that waits in the batch: that may free its key of deduplication. */
static bool may_settle_in(const struct amqp_batch *b, uint32_t partition)
{
    for (uint32_t i = 0; b->handle_count != 0 && i < b->part_count; i++) {
        if (b->parts[i].partition == partition)
            return true;
    }
    return false;
}

void amqp_batch_publish(struct amqp_session *s, const struct amqp_publish *p, const struct amqp_route *route,
                        struct buf *body)
{
    struct amqp_batch *b = amqp_batch_get(s);
    uint32_t item = b->publish_count;
    bool is_gradual = route->count > FORWARD_AT_ONCE || (route->count > 1 && amqp_is_large_fanout(p, route->count));

    ARRAY_ROOM(b->publishes, b->publish_count, b->publish_cap);
    b->publishes[b->publish_count++] = *p;
    if (body != NULL) {
        b->publishes[item].held = true;
        amqp_batch_keep(b, body);
    }
    b->publishes[item].sharers = GM_UNLIKELY(is_gradual) ? amqp_sharers(s, p, route) : 0;
    b->publishes[item].shared = NULL;
    b->unshared += b->publishes[item].sharers != 0;
    b->shares |= b->unshared != 0;
    b->confirming |= p->confirm != 0;
    if (GM_UNLIKELY(route->count > AMQP_BROADCAST_QUEUES))
        amqp_pacing_start(s);
    for (uint32_t i = 0; i < route->count; i++) {
        const struct amqp_target *t = &route->targets[i];
        struct amqp_batch_part *part;
        struct amqp_op *op;
        bool remote = t->stream || goes_elsewhere(s, b, t);

        s->alarms |= amqp_alarms_of(t);
        b->forwards |= remote && (is_gradual || (!t->stream && may_settle_in(b, t->partition)));
        if (remote && !b->forwards) {
            bool wait = p->confirm != 0 || b->transaction;

            if (wait && b->round == NULL)
                b->round = amqp_round_new(s);
            if (t->stream)
                amqp_stream_publish(s, p, t->queue_id, wait ? b->round : NULL);
            else
                amqp_remote_publish(s, p, t, wait ? b->round : NULL);
            continue;
        }
        part = part_of(b, t->partition);
        op = add_op(b, part, t->queue_id);
        part->commit |= !remote && (p->confirm != 0 || b->transaction) && p->persistent && route->targets[i].durable;
        op->kind = remote ? AMQP_OP_FORWARD : AMQP_OP_PUBLISH;
        op->is_long = !remote && amqp_publish_is_long(&b->publishes[item]);
        b->has_long |= op->is_long;
        op->filter = t->filter;
        op->item = item;
        op->channel = p->channel;
    }
}

/* Returns the op that ends with it, or NULL: it has gone its own way. */
static struct amqp_op *add_settle(struct amqp_channel *ch, enum queue_settle how, const struct queue_handle *h)
{
    const struct amqp_source *source = &ch->sources[h->consumer];
    struct amqp_batch *b;
    struct amqp_batch_part *part;
    struct amqp_op *op;

    if (GM_UNLIKELY(source->attachment != NULL)) {
        amqp_remote_settle(ch, h->consumer, how, h);
        return NULL;
    }
    if (GM_UNLIKELY(source->stream)) {
        amqp_stream_settle(ch, h->consumer);
        return NULL;
    }
    b = amqp_batch_get(ch->session);
    part = part_of(b, source->partition);
    op = part->first == 0 ? NULL : &b->ops[part->last];

    ARRAY_ROOM(b->handles, b->handle_count, b->handle_cap);
    b->handles[b->handle_count++] = *h;
    if (op == NULL || op->kind != AMQP_OP_SETTLE || op->how != how || op->channel != ch ||
        op->source != h->consumer || op->item + op->count != b->handle_count - 1) {
        op = add_op(b, part, source->queue_id);
        op->kind = AMQP_OP_SETTLE;
        op->is_long = false;
        op->how = how;
        op->source = h->consumer;
        op->item = b->handle_count - 1;
        op->count = 0;
        op->channel = ch;
    }
    op->count++;
    return op;
}

void amqp_batch_settle(struct amqp_channel *ch, enum queue_settle how, const struct queue_handle *h)
{
    (void)add_settle(ch, how, h);
}

unsigned amqp_batch_settle_up_to(struct amqp_channel *ch, enum queue_settle how, uint64_t tag)
{
    struct queue_handle h;
    unsigned count = 0;

    for (uint64_t at; amqp_unacked_pop(&ch->unacked, tag, &at, &h); count++) {
        struct amqp_op *op = add_settle(ch, how, &h);
        struct amqp_batch *b = ch->session->batch;
        uint32_t more;

        if (op == NULL)
            continue;
        more = amqp_unacked_pop_run(&ch->unacked, tag, op->source, b->handles + b->handle_count, b->handle_cap - b->handle_count);
        b->handle_count += more;
        op->count += more;
        count += more;
    }
    return count;
}

/* ---- running ------------------------------------------------------------------------------------------- */

static inline bool needs_partition(const struct amqp_op *op)
{
    return op->kind == AMQP_OP_PUBLISH || op->kind == AMQP_OP_SETTLE;
}

/* Copies what borrows from the input buffer. */
static void batch_own(struct amqp_batch *b)
{
    size_t need = 0;

    if (b->owned.cap != 0)
        return;
    for (uint32_t i = 0; i < b->publish_count; i++) {
        const struct amqp_publish *p = &b->publishes[i];

        if (!p->held)
            need += p->exchange.len + p->routing_key.len + p->properties.len + p->body.len;
    }
    buf_reserve(&b->owned, need + 1);
    for (uint32_t i = 0; i < b->publish_count; i++) {
        struct amqp_publish *p = &b->publishes[i];

        if (p->held)
            continue;
        amqp_own_slice(&b->owned, &p->exchange);
        amqp_own_slice(&b->owned, &p->routing_key);
        amqp_own_slice(&b->owned, &p->properties);
        amqp_own_slice(&b->owned, &p->body);
    }
    CHECK(b->owned.len == need);
}

static void part_failed(struct amqp_batch *b, const struct amqp_batch_part *part, int err)
{
    for (uint32_t i = part->first; i != 0; i = b->ops[i].next) {
        if (b->ops[i].kind == AMQP_OP_PUBLISH) /* what was forwarded is answered by itself */
            amqp_publish_failed(b, &b->ops[i], err);
    }
}

/* The flush failed. For want of space it has lost the last messages of some queues, and kept the others. */
static void flush_failed(struct amqp_session *s, const struct amqp_batch_part *part, const struct queue_table *t, int err)
{
    for (uint32_t i = part->first; i != 0; i = s->batch->ops[i].next) {
        struct amqp_op *op = &s->batch->ops[i];
        const struct queue *q = op->kind == AMQP_OP_PUBLISH ? queue_find(t, op->queue_id) : NULL;

        if (q != NULL && (err != ERR_NOSPACE || queue_flush_lost(q, op->offset)))
            amqp_publish_refused(s, op, err);
    }
}

/* The partition cannot be entered at all: its settlements come to nothing, and their channels are told. (A transaction's stay with it.) */
static void settles_failed(struct amqp_batch *b, const struct amqp_batch_part *part, int err)
{
    for (uint32_t i = part->first; i != 0 && b->whole == 0; i = b->ops[i].next) {
        struct amqp_op *op = &b->ops[i];

        if (op->kind != AMQP_OP_SETTLE)
            continue;
        amqp_source_settled(op->channel, op->source, op->count, false);
        op->err = err;
        b->settles_failed = true;
    }
}

/* The flush failed: which queues have lost what was settled? A full disk alone loses nothing: it holds in memory and is logged later. */
static void note_lost_settles(struct amqp_batch *b, const struct amqp_batch_part *part, const struct queue_table *t)
{
    for (uint32_t i = part->first; i != 0; i = b->ops[i].next) {
        struct amqp_op *op = &b->ops[i];
        const struct queue *q = op->kind == AMQP_OP_SETTLE ? queue_find(t, op->queue_id) : NULL;

        if (q == NULL || queue_failed(q) == 0)
            continue;
        op->err = queue_failed(q);
        b->settles_failed = true;
    }
}

static void run_publish(struct amqp_session *s, struct amqp_batch *b, struct amqp_op *op, struct queue *q, int64_t now_ms)
{
    const struct amqp_publish *p = &b->publishes[op->item];
    struct queue_message m = {.exchange = p->exchange,
                              .routing_key = p->routing_key,
                              .properties = p->properties,
                              .blind_keys = p->blind_keys,
                              .body = &p->body,
                              .body_count = p->shared == NULL,
                              .shared = amqp_publish_body_ref(p),
                              .filter = NULL, /* with every member named, the compiler does not clear it first */
                              .persistent = p->persistent,
                              .died = false,
                              .failures = 0,
                              .priority = p->priority,
                              .may_overshoot = false,
                              .ignores_limit = false,
                              .keeps_head = (s->capabilities & AMQP_CAP_KEEP_HEAD) != 0,
                              .cannot_wait = amqp_batch_cannot_wait(s),
                              .promised = b->transaction != NULL,
                              .expiration_ms = p->expiration_ms};
    struct queue_filter filter;
    int err;

    if (GM_UNLIKELY(op->filter != 0))
        m.filter = amqp_filter_of(amqp_session_view(s), op->filter, p->properties, &filter);
    err = GM_UNLIKELY(b->shortage != 0) ? b->shortage : queue_publish(q, &m, now_ms, &op->offset);
    if (err < 0)
        amqp_publish_refused(s, op, err);
}

/* The part's publishes from op `from` on are for whoever leads, and follow the settlements of their stretch. */
static void pass_on(struct amqp_session *s, struct amqp_batch *b, struct amqp_batch_part *part, uint32_t from)
{
    part->passed_on = b->forwards = true;
    for (uint32_t i = from; i != 0; i = b->ops[i].next) {
        struct amqp_op *op = &b->ops[i];
        const struct topo_queue *q = op->kind == AMQP_OP_PUBLISH ? topo_queue_by_id(amqp_session_view(s), op->queue_id) : NULL;

        if (q != NULL && !q->exclusive) /* else deleted meanwhile; or ours, whoever leads */
            op->kind = b->shortage != 0 ? AMQP_OP_DEFERRED : AMQP_OP_FORWARD;
    }
}

static void run_settle(struct amqp_batch *b, struct amqp_batch_part *part, const struct amqp_op *op, struct queue *q, bool clustered)
{
    struct amqp_channel *ch = op->channel;
    struct amqp_consumer *c = ch->sources[op->source].consumer;

    /* Led elsewhere in between: what the engine knew of these deliveries is gone, they must be claimed. */
    if (GM_UNLIKELY(clustered && !ch->sources[op->source].home && (q == NULL || ch->sources[op->source].opened != queue_opened(q)))) {
        amqp_remote_adopt(ch, op->source);
        if (!part->passed_on && amqp_remote_deduplicates(ch->sources[op->source].attachment))
            pass_on(ch->session, b, part, op->next);
        for (uint32_t i = 0; i < op->count; i++)
            amqp_remote_settle(ch, op->source, op->how, &b->handles[op->item + i]);
        return;
    }
    if (q != NULL)
        queue_settle(q, c == NULL ? NULL : &c->qc, op->how, &b->handles[op->item], op->count);
    amqp_source_settled(ch, op->source, op->count, true);
}

/* In a cluster a reply that vouches for them may come after this node's leadership (rule 8, acks). */
static void note_settled(const struct amqp_batch *b, const struct amqp_batch_part *part, const struct queue_table *t)
{
    for (uint32_t i = part->first; i != 0; i = b->ops[i].next) {
        const struct amqp_op *op = &b->ops[i];
        struct amqp_source *src;
        const struct queue *q;

        if (op->kind != AMQP_OP_SETTLE)
            continue;
        src = &op->channel->sources[op->source];
        if (!src->dirty || src->attachment != NULL || (q = queue_find(t, op->queue_id)) == NULL)
            continue;
        src->settled_end = log_end(queue_log(q));
        src->settled_epoch = log_epoch(queue_log(q));
    }
}

/* Counts the publishes that the part is about to append, queue by queue. */
static void throttle_publisher(struct amqp_session *s, const struct amqp_batch *b, const struct amqp_batch_part *part, const struct queue_table *t)
{
    size_t bytes = 0;

    if (GM_LIKELY(s->front->o.bus == NULL) || s->conn == NULL)
        return;
    for (uint32_t i = part->first; i != 0; i = b->ops[i].next) {
        const struct amqp_op *op = &b->ops[i];
        const struct queue *q;

        if (op->kind == AMQP_OP_PUBLISH)
            bytes += b->publishes[op->item].properties.len + amqp_publish_share(&b->publishes[op->item]);
        if (bytes == 0 || (op->next != 0 && b->ops[op->next].queue_id == op->queue_id))
            continue;
        q = queue_find(t, op->queue_id);
        if (q != NULL && queue_log(q) != NULL && replication_window_throttle(&s->replication, s->conn, queue_log(q), bytes))
            metrics_add(METRIC_PRODUCERS_THROTTLED, 1);
        bytes = 0;
    }
}

/* All of a transaction, in one batch of its queue's log. 0: the queue is ready to take it; else nothing is to be done. */
static int begin_whole(struct amqp_session *s, const struct amqp_batch *b, const struct amqp_batch_part *part, struct queue *q, bool enough_replicas)
{
    struct queue_bodies bodies = {0};
    size_t room = 4096;

    if (part->commit && !enough_replicas)
        return ERR_NO_REPLICAS;
    for (uint32_t i = part->first; i != 0; i = b->ops[i].next) {
        const struct amqp_op *op = &b->ops[i];

        if (op->kind == AMQP_OP_PUBLISH) {
            const struct amqp_publish *p = &b->publishes[op->item];

            queue_bodies_add(&bodies, p->body.len);
            room += 128 + p->blind_keys.len + p->exchange.len + p->routing_key.len + p->properties.len + p->body.len;
        } else {
            room += 32 * (size_t)op->count;
            if (s->front->o.bus != NULL && !op->channel->sources[op->source].home && op->channel->sources[op->source].opened != queue_opened(q))
                return ERR_NOT_LEADER; /* led elsewhere in between */
        }
    }
    return queue_whole_begin(q, &bodies, room);
}

static void run_part(struct amqp_session *s, struct amqp_batch *b, struct amqp_batch_part *part,
                     struct partition_guard *g)
{
    struct queue_table *t = partition_queues(g->p);
    struct queue *q = NULL;
    uint64_t last_id = 0;
    int64_t now_ms = worker_wall_ms(s->aw->worker);
    struct log_commit *commit = NULL;
    bool short_of_replicas = part->commit && !partition_quorum_ok(g->p);
    struct queue *whole = b->whole == 0 ? NULL : amqp_queue_enter(s, t, b->whole, &(int){0});
    int err = whole == NULL ? 0 : begin_whole(s, b, part, whole, !short_of_replicas);

    if (err != 0) {
        if (amqp_may_block(s, err))
            b->shortage = err;
        else
            part_failed(b, part, err);
        return;
    }

    for (uint32_t i = part->first; i != 0; i = b->ops[i].next) {
        struct amqp_op *op = &b->ops[i];

        if (GM_UNLIKELY(!needs_partition(op)))
            continue;
        if (op->queue_id != last_id || q == NULL) {
            last_id = op->queue_id;
            err = 0;
            q = op->kind == AMQP_OP_PUBLISH ? amqp_queue_enter(s, t, last_id, &err) : queue_find(t, last_id);
            if (q == NULL && op->kind == AMQP_OP_PUBLISH && err == ERR_NOT_FOUND)
                amqp_op_missed(b, op);
            else if (q == NULL && op->kind == AMQP_OP_PUBLISH)
                amqp_publish_refused(s, op, err);
        }
        if (op->kind == AMQP_OP_SETTLE)
            run_settle(b, part, op, q, s->front->o.bus != NULL);
        else if (q != NULL && short_of_replicas && b->publishes[op->item].persistent && (b->publishes[op->item].confirm != 0 || b->transaction))
            amqp_publish_failed(b, op, ERR_NO_REPLICAS);
        else if (q != NULL)
            run_publish(s, b, op, q, now_ms);
    }
    if (whole != NULL)
        queue_whole_end(whole);
    if (b->whole != 0)
        amqp_tx_settlements_done(b->transaction);
    b->whole = 0; /* its settlements do not run again with a deferred publish */
    if (part->commit && !short_of_replicas) { /* a refusal does not wait for the settlements beside it */
        if (b->round == NULL)
            b->round = amqp_round_new(s);
        commit = &b->round->hold.commit;
    }
    err = queue_table_flush(t, commit);
    if (err < 0) {
        flush_failed(s, part, t, err);
        note_lost_settles(b, part, t);
    }
    if (GM_UNLIKELY(s->front->o.bus != NULL))
        note_settled(b, part, t);
}

/* Describes the batch's confirms in a round: contiguous numbers of one channel are one part. */
static void round_fill(struct amqp_round *r, const struct amqp_batch *b)
{
    for (uint32_t i = 0; i < b->publish_count; i++) {
        const struct amqp_publish *p = &b->publishes[i];
        struct amqp_round_part *part = r->part_count == 0 ? NULL : &r->parts[r->part_count - 1];

        if (p->confirm == 0)
            continue;
        if (part == NULL || part->serial != p->channel->serial || part->last + 1 != p->confirm) {
            ARRAY_ROOM(r->parts, r->part_count, r->part_cap);
            part = &r->parts[r->part_count++];
            *part = (struct amqp_round_part){p->channel->serial, p->channel->number, p->confirm, p->confirm};
        }
        part->last = p->confirm;
        if (p->err < 0) {
            ARRAY_ROOM(r->nacks, r->nack_count, r->nack_cap);
            r->nacks[r->nack_count++] = (struct amqp_nack){p->channel->serial, p->confirm};
        }
    }
}

static const char *queue_text(char text[AMQP_RS_MAX], struct amqp_session *s, uint64_t queue_id)
{
    const struct topo_queue *q = topo_queue_by_id(amqp_session_view(s), queue_id);

    return q == NULL ? "the queue" : amqp_rs(text, AMQP_QUEUE, q->name, q->vhost);
}

/* An acknowledgement that its queue did not keep: the message will come again, and the client is not to believe otherwise. */
static void report_lost_settles(struct amqp_session *s, const struct amqp_batch *b)
{
    for (uint32_t i = 1; i < b->op_count; i++) {
        const struct amqp_op *op = &b->ops[i];
        char text[AMQP_RS_MAX];

        if (op->err == 0 || op->channel->state != AMQP_CHANNEL_OPEN || s->conn == NULL)
            continue;
        s->method = AMQP_ID_basic_ack;
        amqp_fail(op->channel, AMQP_PRECONDITION_FAILED, "%s lost an acknowledgement: %s", queue_text(text, s, op->queue_id), err_text(op->err));
    }
}

/* Without confirms a refusal is silent when the queue asked for it (x-overflow=reject-publish); anything else
 * ends the channel, so that the client does not believe its messages are kept. */
static void report_failures(struct amqp_session *s, struct amqp_batch *b)
{
    for (uint32_t i = 0; i < b->publish_count; i++) {
        const struct amqp_publish *p = &b->publishes[i];
        char text[AMQP_RS_MAX];

        if (p->err == 0 || p->err == ERR_LIMIT || p->confirm != 0 || p->channel->state != AMQP_CHANNEL_OPEN ||
            s->conn == NULL)
            continue;
        s->method = AMQP_ID_basic_publish;
        amqp_fail(p->channel, AMQP_PRECONDITION_FAILED, "%s refused the message: %s", queue_text(text, s, p->err_queue), err_text(p->err));
    }
    report_lost_settles(s, b);
}

static bool all_done(const struct amqp_batch *b, const struct amqp_batch_part *part)
{
    for (uint32_t i = part->first; i != 0; i = b->ops[i].next) {
        if (needs_partition(&b->ops[i]))
            return false;
    }
    return true;
}

/* Starts opening the next queues of a chain of ops, so that their logs are created in one batch. */
static void prepare_queues(struct amqp_session *s, const struct amqp_batch *b, uint32_t from, struct queue_table *t)
{
    enum { QUEUES_AHEAD = 128 };

    for (uint32_t i = from, queues = 0; i != 0 && queues < QUEUES_AHEAD; i = b->ops[i].next) {
        if (b->ops[i].kind != AMQP_OP_PUBLISH || b->ops[i].next == 0 || b->ops[b->ops[i].next].queue_id != b->ops[i].queue_id)
            queues++;
        if (b->ops[i].kind == AMQP_OP_PUBLISH)
            (void)amqp_queue_prepare(amqp_session_view(s), t, b->ops[i].queue_id, true, worker_wall_ms(s->aw->worker));
    }
}

/* Before anything of a part is executed: 0, or ERR_PARKED when a queue it publishes to is being opened or deleted. */
static int await_queues(struct amqp_session *s, const struct amqp_batch *b, const struct amqp_batch_part *part, struct partition_guard *g)
{
    uint64_t last_id = 0;

    for (uint32_t i = part->first; i != 0; i = b->ops[i].next) {
        const struct amqp_op *op = &b->ops[i];

        if (op->kind != AMQP_OP_PUBLISH || op->queue_id == last_id)
            continue;
        last_id = op->queue_id;
        if (GM_UNLIKELY(amqp_session_must_await(s, partition_queues(g->p), last_id, true))) {
            prepare_queues(s, b, i, partition_queues(g->p));
            prepare_queues(s, b, part->rest, partition_queues(g->p));
            return amqp_session_await_queue(s, g);
        }
        if (!part->mixed)
            break;
    }
    return 0;
}

/* The publishes of a tx.commit were tried; what it settles waits until they are committed. */
static void finish_transaction(struct amqp_session *s, struct amqp_batch *b)
{
    struct amqp_channel *ch = b->transaction;
    struct amqp_round *round = b->round;
    int err = 0;

    for (uint32_t i = 0; i < b->publish_count && err == 0; i++)
        err = b->publishes[i].err;
    if (round == NULL) {
        amqp_tx_published(ch, err);
    } else if (s->conn == NULL) {
        amqp_round_discard(round); /* nobody waits */
    } else {
        if (round->err == 0)
            round->err = err;
        round->tx_channel = ch->number;
        round->tx_serial = ch->serial;
        round->tx_published = amqp_tx_published;
        amqp_round_submit(round, !log_commit_arm(&round->hold.commit));
    }
}

/* The partition takes no commands now (its keys are being rebuilt, say): its publishes are refused, and what was settled is settled all the same. 0: entered for that; ERR_PARKED; or why not. */
static int enter_to_settle(struct amqp_session *s, struct amqp_batch *b, const struct amqp_batch_part *part, int err, struct partition_guard *g)
{
    bool settles = false;

    for (uint32_t i = part->first; i != 0; i = b->ops[i].next)
        settles |= b->ops[i].kind == AMQP_OP_SETTLE;
    if (!settles)
        return err;
    part_failed(b, part, err);
    for (uint32_t i = part->first; i != 0; i = b->ops[i].next) {
        if (b->ops[i].kind == AMQP_OP_PUBLISH)
            b->ops[i].kind = AMQP_OP_DONE;
    }
    return amqp_session_enter_upkeep(s, part->partition, g);
}

/* A transaction of one queue, whose leadership has gone since it was looked at: as for other queues that are led elsewhere,
 * its settlements stay with it until its publishes are committed there. */
static void split_whole(struct amqp_batch *b, const struct amqp_batch_part *part)
{
    for (uint32_t i = part->first; i != 0; i = b->ops[i].next) {
        if (b->ops[i].kind == AMQP_OP_SETTLE)
            b->ops[i].kind = AMQP_OP_DONE;
    }
    b->whole = 0;
}

/* A fan-out gathers message by message. Run queue by queue, each log gets one batch instead of one for every message. */
static void group_by_queue(struct amqp_batch *b, struct amqp_batch_part *part)
{
    struct {
        uint32_t first, last;
    } groups[1 << GROUP_BITS] = {0};
    uint32_t *link = &part->first;

    for (uint32_t i = part->first; i != 0; i = b->ops[i].next) {
        size_t g = b->ops[i].queue_id * 0x9e3779b97f4a7c15ull >> (64 - GROUP_BITS);

        *(groups[g].first == 0 ? &groups[g].first : &b->ops[groups[g].last].next) = i;
        groups[g].last = i;
    }
    for (size_t g = 0; g < ARRAY_LEN(groups); g++) {
        if (groups[g].first == 0)
            continue;
        *link = groups[g].first;
        link = &b->ops[groups[g].last].next;
    }
    *link = 0;
    part->grouped = true;
}

/* The part's first ops, of about STRETCH_QUEUES queues: however many messages there are for a few, they stay together.
 * Long messages are a stretch of their own. */
static void cut_stretch(struct amqp_batch *b, struct amqp_batch_part *part)
{
    uint64_t seen = 0;
    unsigned queues = 0;

    part->cut = true;
    part->rest = 0;
    if (GM_LIKELY((!part->mixed || b->op_count <= STRETCH_QUEUES) && !b->has_long) || b->whole != 0)
        return;
    for (uint32_t i = part->first, next; (next = b->ops[i].next) != 0; i = next) {
        if (GM_LIKELY(b->ops[next].is_long == b->ops[i].is_long)) {
            uint64_t bit = 1ull << (b->ops[next].queue_id * 0x9e3779b97f4a7c15ull >> 58);

            if (b->ops[next].queue_id == b->ops[i].queue_id || (seen & bit) != 0)
                continue;
            seen |= bit;
            if (++queues < STRETCH_QUEUES)
                continue;
            if (!part->grouped && b->publish_count > 1) {
                group_by_queue(b, part);
                cut_stretch(b, part);
                return;
            }
        }
        part->rest = next;
        b->ops[i].next = 0;
        return;
    }
}

/* The stretch in hand is done. True: more of the batch is left, and it is the turn of others. */
static bool next_stretch(struct amqp_batch *b, uint64_t *began_us)
{
    struct amqp_batch_part *part = &b->parts[b->done_parts];

    part->first = part->rest;
    part->cut = false;
    if (part->first == 0 && ++b->done_parts == b->part_count)
        return false;
    if (GM_LIKELY(b->op_count <= STRETCH_QUEUES))
        return false;
    if (*began_us == 0)
        *began_us = clock_mono_us();
    return clock_mono_us() - *began_us > TURN_US;
}

int amqp_batch_flush(struct amqp_session *s)
{
    struct amqp_batch *b = s->batch;
    struct amqp_round *round;
    uint64_t began_us = 0;

    if (b == NULL)
        return 0;
    b->view = NULL;
    if (GM_UNLIKELY(b->was_deferred) && io_timer_active(&s->block.retry))
        return ERR_PARKED;
    if (GM_UNLIKELY(b->pacing != NULL) && amqp_pacing_is_paused(b->pacing))
        return ERR_PARKED;
    if (GM_UNLIKELY(b->aside != NULL) && !amqp_offload_end(b))
        return ERR_PARKED;
    if (GM_UNLIKELY(b->unshared != 0)) {
        batch_own(b);
        if (amqp_batch_share(s) == ERR_PARKED)
            return ERR_PARKED;
    }
    while (b->done_parts < b->part_count) {
        struct amqp_batch_part *part = &b->parts[b->done_parts];
        struct partition_guard g;
        bool led = true, yields;
        int err;

        if (GM_UNLIKELY(part->first == 0)) /* nothing of it was deferred */
            goto next;
        if (!part->cut)
            cut_stretch(b, part);
        if (GM_UNLIKELY(b->forwards || b->has_long) && all_done(b, part))
            goto next;
        err = GM_UNLIKELY(part->passed_on) ? ERR_NOT_LEADER : amqp_session_enter(s, part->partition, &g);
        if (err < 0 && b->whole != 0 && amqp_is_role_error(s->aw, err))
            split_whole(b, part);
        if (err < 0 && b->whole == 0 && amqp_is_role_error(s->aw, err)) {
            /* Led elsewhere, or not for the moment: whoever leads answers. What is left are exclusive queues of this node,
             * and settlements: without a lease the engine still has what they are of, and where it has not, run_settle finds out. */
            pass_on(s, b, part, part->first);
            if (all_done(b, part))
                goto next;
            led = false;
            err = amqp_session_enter_upkeep(s, part->partition, &g);
        }
        if (err == 0)
            err = await_queues(s, b, part, &g);
        if (err == ERR_PARKED) {
            batch_own(b);
            return ERR_PARKED;
        }
        if (err < 0 && b->whole == 0 && (err = enter_to_settle(s, b, part, err, &g)) == ERR_PARKED) {
            batch_own(b);
            return ERR_PARKED;
        }
        if (err < 0) {
            part_failed(b, part, err);
            settles_failed(b, part, err);
            goto next;
        }
        if (b->round != NULL) /* it may have waited for the partition while that was led elsewhere */
            log_commit_begin(&b->round->hold.commit);
        throttle_publisher(s, b, part, partition_queues(g.p));
        if (GM_UNLIKELY(b->ops[part->first].is_long) && b->whole == 0 && b->shortage == 0 && led) {
            batch_own(b);
            if (amqp_offload_start(s, part, &g) == ERR_PARKED)
                return ERR_PARKED;
            goto next;
        }
        run_part(s, b, part, &g);
        if (GM_UNLIKELY(b->pacing != NULL))
            amqp_pacing_note_appends(s, part, partition_queues(g.p));
        err = partition_leave(&g);
        if (err < 0)
            part_failed(b, part, err);
    next:
        if (GM_UNLIKELY(b->forwards))
            amqp_forward_stretch(s, b, part);
        yields = next_stretch(b, &began_us);
        if (GM_UNLIKELY(b->pacing != NULL) && b->done_parts < b->part_count && amqp_pacing_pause(s)) {
            batch_own(b);
            return ERR_PARKED;
        }
        if (yields) {
            batch_own(b);
            amqp_session_rest(s);
            return ERR_PARKED;
        }
        if (GM_UNLIKELY(b->forwards) && b->done_parts < b->part_count && s->conn != NULL && amqp_remote_is_full(s->aw)) {
            batch_own(b);
            amqp_remote_await_room(s);
            return ERR_PARKED;
        }
    }
    if (GM_UNLIKELY(b->shortage != 0)) {
        batch_own(b);
        amqp_batch_defer(s);
        return ERR_PARKED;
    }
    if (GM_UNLIKELY(b->was_deferred || s->block.err != 0)) /* after a wait, no further input may come to do it */
        amqp_unblock(s);
    round = b->round;
    if (b->transaction != NULL) {
        finish_transaction(s, b);
    } else if (b->confirming && s->conn != NULL) {
        if (round == NULL)
            round = amqp_round_new(s);
        round_fill(round, b);
        amqp_round_submit(round, !amqp_burst_arm(s, &round->hold.commit, b->publish_count));
    } else if (round != NULL) {
        amqp_round_discard(round); /* the connection is gone, nobody waits */
    }
    if (GM_UNLIKELY(b->settles_failed || (b->refused && b->transaction == NULL))) {
        s->batch = NULL; /* raising an exception flushes */
        report_failures(s, b);
        s->batch = b;
    }
    batch_retire(s);
    return 0;
}

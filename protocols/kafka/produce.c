/* Produce, versions 0 to 13: hand-written, since this is where the bytes are. One pass parses, one resolves
 * the streams (opening what has not been touched yet, then the request runs again), one checks and appends
 * each batch where it lies in the input buffer, and the answer echoes the topics in their order.
 *
 * acks 0: no answer, an error closes the connection so that the client looks for a new leader; 1: answered
 * when appended, or with log.fsync: always when committed, as is a batch that reaches flush.messages; -1: when committed, later answers waiting behind. That answer is encoded at
 * once and corrected while it is held back, should the leadership be lost, replicas be missing or the time run out (R31). Versions 0 to 2 carry message sets of
 * before KIP-98, which are made into batches first (batch_convert.c). */
#include "partition/standby.h"
#include "protocols/kafka/access.h"
#include "protocols/kafka/batch_convert.h"
#include "protocols/kafka/coordinator/txn.h"

#include "base/check.h"
#include "base/diag.h"
#include "base/err.h"
#include "base/mem.h"
#include "cluster/topology/redis_stream_topic.h"
#include "protocols/kafka/config_table.h"
#include "stream/import_check.h"

#define LONG_REQUEST (1u << 20) /* from here on a background thread writes it */
#define HANDOVER_LOOK_MS 5

struct produce_part {
    struct slice topic; /* of the first part of a topic, its name or its id; data NULL: as the one before */
    int32_t index;
    uint8_t *records; /* NULL: null */
    size_t len;
    bool remade;           /* they were made anew: batch_convert.c */
    struct slice keyless;  /* of those: kafka_converted */
    bool empty;            /* no part: stands for a topic without any, which is echoed */
    struct stream *stream; /* counted */
    const struct topo_topic *t; /* of the view that the worker looked at last */
    struct stream_rules rules;
    bool imported; /* an authorized imported batch: log/imported_batch.h */
    bool enough; /* replicas in sync */
    bool flushes; /* it is answered when it is on this node's disk */
    int64_t flush_ms;
    int64_t voucher; /* of its transaction's coordinator */
    int16_t code;
    const char *why; /* the error message of version 8 */
    struct stream_appended done;
    size_t at; /* of its error code in the answer */
};

struct produce {
    int16_t acks;
    bool by_id; /* topics are named so: version 13 */
    int32_t timeout_ms;
    struct slice transactional_id; /* data NULL: none */
    struct buf *store;          /* the worker's, reused */
    struct produce_part *parts; /* in it */
    unsigned count;
    unsigned topics;
};

/* A part takes at least 8 bytes of the request. */
static struct produce_part *add_part(struct produce *p)
{
    struct produce_part *part;

    (void)buf_reserve(p->store, sizeof(*part));
    buf_advance(p->store, sizeof(*part));
    p->parts = (struct produce_part *)(void *)p->store->data;
    part = &p->parts[p->count++];
    *part = (struct produce_part){.voucher = STREAM_NO_VOUCHER, .done = {.base = -1, .append_time = -1, .start = -1}};
    return part;
}

static int parse(const struct kafka_request *rq, struct produce *p)
{
    struct reader r = reader_of(rq->body);
    bool flexible = rq->flexible;
    int64_t topics, parts;

    if (rq->version >= 3)
        p->transactional_id = kafka_read_string(&r, flexible);
    p->by_id = rq->version >= 13;
    p->acks = (int16_t)reader_be16(&r);
    p->timeout_ms = (int32_t)reader_be32(&r);
    topics = kafka_read_len(&r, flexible);
    if (topics < 0)
        return ERR_MALFORMED;
    for (; topics > 0 && !r.bad; topics--) {
        struct slice name = p->by_id ? reader_slice(&r, 16) : kafka_read_string(&r, flexible);

        parts = kafka_read_len(&r, flexible);
        if (parts < 0 || name.data == NULL)
            return ERR_MALFORMED;
        p->topics++;
        if (parts == 0) { /* echoed as an empty topic */
            struct produce_part *part = add_part(p);

            part->topic = name;
            part->empty = true;
        }
        for (bool first = true; parts > 0 && !r.bad; parts--, first = false) {
            struct produce_part *part = add_part(p);
            int64_t n;

            part->topic = first ? name : SLICE_NONE;
            part->index = (int32_t)reader_be32(&r);
            n = kafka_read_len(&r, flexible);
            if (n >= 0) {
                const uint8_t *at = reader_take(&r, (size_t)n);

                part->records = at == NULL ? NULL : rq->body_data + (at - rq->body.data);
                part->len = (size_t)n;
            }
            if (flexible)
                kafka_skip_tags(&r);
        }
        if (flexible)
            kafka_skip_tags(&r);
    }
    if (flexible)
        kafka_skip_tags(&r);
    return r.bad ? ERR_MALFORMED : 0;
}

int kafka_produce_check(const struct kafka_request *rq)
{
    struct buf store = {0};
    struct produce p = {.store = &store};
    int err = parse(rq, &p);

    buf_fini(&store);
    return err;
}

static const struct topo_topic *find_topic(const struct topology *v, const struct produce *p, struct slice topic)
{
    return p->by_id ? topo_topic_by_uuid(v, topic.data) : topo_topic_find(v, topic);
}

/* Finds every stream; those not open yet are gathered in *open. KAFKA_RETRY: one of them hands over, and the request waits for the end of it. That keeps a producer's batches in order: were one refused and the next one taken
 * after the handover was given up, a producer nothing is known of yet would have its first batch behind its second. */
static int resolve(struct kafka_session *s, struct produce *p, struct kafka_open **open)
{
    const struct topology *v = kafka_view(s);
    const struct topo_topic *t = NULL;
    int16_t of_id = 0, refusal = 0;

    if (p->transactional_id.data != NULL)
        of_id = kafka_refusal(s, RULE_TRANSACTIONAL_ID, MAY_WRITE, p->transactional_id);
    for (unsigned i = 0; i < p->count; i++) {
        struct produce_part *part = &p->parts[i];

        if (part->topic.data != NULL) {
            t = find_topic(v, p, part->topic);
            refusal = of_id != 0 ? of_id : kafka_topic_refusal(s, MAY_WRITE, t, p->by_id ? SLICE_NONE : part->topic);
            if (refusal == 0 && t == NULL && p->by_id)
                refusal = kafka_missing_code(s, KAFKA_ERR_UNKNOWN_TOPIC_ID);
            else if (kafka_topic_is_reserved(t != NULL ? t->name : part->topic))
                refusal = KAFKA_ERR_INVALID_TOPIC_EXCEPTION;
        }
        part->t = t != NULL && (uint32_t)part->index < t->partitions ? t : NULL;
        if (part->empty)
            continue;
        if (refusal != 0)
            part->code = refusal;
        else
            part->stream = kafka_stream_to_append(s, t, part->index, open, &part->code);
        if (part->code == KAFKA_ERR_POLICY_VIOLATION && partitions_are_standby(s->front->options.partitions))
            part->why = err_text(ERR_STANDBY);
        if (part->code == KAFKA_ERR_NOT_LEADER_OR_FOLLOWER && part->t != NULL && kafka_wait_handover(s, topo_topic_home(t, (uint32_t)part->index)) != 0)
            return KAFKA_RETRY;
    }
    return 0;
}

static int16_t code_of_fault(enum stream_fault f)
{
    switch (f) {
    case STREAM_OK:
        return KAFKA_ERR_NONE;
    case STREAM_FAULT_FORMAT:
    case STREAM_FAULT_INVALID:
        return KAFKA_ERR_INVALID_RECORD;
    case STREAM_FAULT_CORRUPT:
        return KAFKA_ERR_CORRUPT_MESSAGE;
    case STREAM_FAULT_TOO_LARGE:
        return KAFKA_ERR_MESSAGE_TOO_LARGE;
    case STREAM_FAULT_TIMESTAMP:
        return KAFKA_ERR_INVALID_TIMESTAMP;
    }
    UNREACHABLE();
}

static void refuse(struct produce_part *part, int16_t code, const char *why)
{
    part->code = code;
    part->why = why;
}

/* NOT_ENOUGH_REPLICAS is what Kafka says to make a producer of any age send a batch again. */
static void refuse_unvouched(struct produce_part *part, int16_t code, int version)
{
    if (rpc_is_retriable(code))
        refuse(part, KAFKA_ERR_NOT_ENOUGH_REPLICAS, "the transaction's coordinator has not verified the batch");
    else if (code == KAFKA_ERR_INVALID_TXN_STATE)
        refuse(part, version >= 11 ? KAFKA_ERR_TRANSACTION_ABORTABLE : code, "the partition is not part of an open transaction");
    else
        refuse(part, code, kafka_error_text(code));
}

static void ask_coordinator(struct kafka_session *s, int version, const struct produce *p, unsigned nth)
{
    struct produce_part *part = &p->parts[nth];
    struct batch_header h;
    int16_t code;

    if (part->empty || part->code != 0 || part->records == NULL || batch_header_read(part->records, part->len, &h) != 0 ||
        !(h.attributes & BATCH_ATTR_TRANSACTIONAL) || h.producer_id < 0)
        return;
    code = kafka_txn_refusal(s, MAY_WRITE, p->transactional_id);
    if (code != 0)
        refuse(part, code, kafka_error_text(code));
    else if (stream_needs_voucher(part->stream, &h, worker_wall_ms(s->conn->worker)))
        kafka_ask_add(s, &(struct rpc_args){
                             .kind = version >= 12 ? RPC_ADD : RPC_VERIFY,
                             .id = p->transactional_id,
                             .target = {part->t->name, part->t->id, (uint32_t)part->index},
                             .marker = {.producer_id = h.producer_id, .producer_epoch = h.producer_epoch},
                             .nth = nth,
                         });
}

/* From version 12 on, every transaction has a new epoch and therefore starts at sequence 0 (KIP-890). */
static bool begins_out_of_order(const struct produce_part *part, int version)
{
    struct batch_header h;

    return version >= 12 && batch_header_read(part->records, part->len, &h) == 0 && stream_lacks_first_batch(part->stream, &h);
}

/* KIP-890: a transaction's first batch in a partition waits for its coordinator's word. KAFKA_RETRY: it does. */
static int vouch(struct kafka_session *s, int version, struct produce *p)
{
    if (s->asked == NULL) {
        for (unsigned i = 0; i < p->count; i++)
            ask_coordinator(s, version, p, i);
        if (kafka_ask_start(s) != 0)
            return KAFKA_RETRY;
    }
    for (unsigned i = 0; s->asked != NULL && i < s->asked->rpcs.count; i++) {
        const struct rpc_result *r = s->asked->rpcs.results[i];
        struct produce_part *part = &p->parts[r->order.nth];

        if (part->code != 0 || part->t->id != r->order.target.topic_id)
            continue;
        if (r->code != 0)
            refuse_unvouched(part, r->code, version);
        else if (begins_out_of_order(part, version))
            refuse(part, KAFKA_ERR_OUT_OF_ORDER_SEQUENCE_NUMBER, "the first batch of a transaction must have sequence 0");
        else
            part->voucher = r->voucher;
    }
    return 0;
}

static bool reaches_flush_messages(const struct produce_part *part)
{
    int64_t most = topo_topic_flush_messages(part->t);
    struct batch_header h;

    return most != INT64_MAX && part->records != NULL && batch_header_read(part->records, part->len, &h) == 0 &&
           stream_reaches_flush(part->stream, most, h.record_count);
}

/* An imported batch can skip offsets, which cannot be undone, so the write permission is not enough. */
static void authorize_import(struct kafka_session *s, struct produce_part *part)
{
    struct batch_header h;
    int16_t code;

    if (part->records == NULL || batch_header_read(part->records, part->len, &h) != 0 || !batch_is_imported(&h))
        return;
    code = kafka_topic_refusal(s, MAY_ALTER, part->t, SLICE_NONE);
    if (code != 0)
        refuse(part, code, "preserving offsets requires the alter permission on the topic");
    else if (topo_is_redis_stream(part->t))
        refuse(part, KAFKA_ERR_POLICY_VIOLATION, "a topic that backs a Redis stream cannot preserve offsets");
    else
        part->imported = true;
}

/* What the topic asks for; the rest of it needs no view of the topology. */
static void look_up_rules(const struct kafka_session *s, const struct produce *p, struct produce_part *part)
{
    const struct config *cfg = s->front->options.config;

    part->rules.max_batch_bytes = (uint32_t)kafka_topic_number(cfg, part->t, "max.message.bytes");
    part->rules.log_append_time = !topo_topic_is_plain(part->t) && kafka_topic_is_log_append_time(part->t);
    part->rules.timestamp_after_max_ms = kafka_topic_timestamp_limit(cfg, part->t, "message.timestamp.after.max.ms");
    part->rules.bounds_age = kafka_topic_may_limit_age(cfg, part->t);
    if (part->rules.bounds_age)
        part->rules.timestamp_before_max_ms = kafka_topic_timestamp_limit(cfg, part->t, "message.timestamp.before.max.ms");
    part->flushes = reaches_flush_messages(part);
    part->flush_ms = topo_topic_flush_ms(part->t);
    part->enough = p->acks != -1 || kafka_enough_in_sync(s, part->t, stream_partition(part->stream));
}

/* Any thread. */
static void append_part(const struct kafka_front *f, int version, const struct produce *p, struct produce_part *part, int64_t now_ms,
                        struct log_commit *commit)
{
    struct batch_header h;
    enum stream_fault fault;
    int err;

    if (part->records == NULL) {
        refuse(part, KAFKA_ERR_INVALID_RECORD, "a partition's data holds no batch");
        return;
    }
    fault = (part->imported ? stream_check_imported : stream_check)(part->records, part->len, &part->rules, now_ms, &h, &part->why);
    if (fault != STREAM_OK) {
        part->code = code_of_fault(fault);
        return;
    }
    if ((h.attributes & BATCH_ATTR_CODEC) == BATCH_ZSTD && version < 7 && !part->remade) {
        refuse(part, KAFKA_ERR_UNSUPPORTED_COMPRESSION_TYPE, "zstd needs Produce 7 or newer");
        return;
    }
    if ((h.attributes & BATCH_ATTR_TRANSACTIONAL) && p->transactional_id.data == NULL) {
        refuse(part, KAFKA_ERR_TRANSACTIONAL_ID_AUTHORIZATION_FAILED, "a transactional batch requires a transactional id");
        return;
    }
    if (!log_store_engine_may_grow(f->options.logs, ENGINE_TOPICS)) {
        refuse(part, KAFKA_ERR_KAFKA_STORAGE_ERROR,
               log_store_may_grow(f->options.logs) ? "the disk budget of topics is exhausted" : "the disk is full");
        return;
    }
    if (!part->enough) {
        refuse(part, KAFKA_ERR_NOT_ENOUGH_REPLICAS, kafka_error_text(KAFKA_ERR_NOT_ENOUGH_REPLICAS));
        return;
    }
    err = stream_append_vouched(part->stream, part->records, &h, part->voucher, now_ms, commit, &part->done);
    if (err == ERR_NOT_FOUND)
        part->code = KAFKA_ERR_UNKNOWN_TOPIC_OR_PARTITION;
    else if (err == ERR_MISMATCH)
        refuse(part, KAFKA_ERR_INVALID_TXN_STATE, "the producer has a transaction open, and the batch is not part of it");
    else if (err == ERR_UNKNOWN_PRODUCER) /* its transaction ended a moment ago; sent again, it hears why */
        refuse_unvouched(part, KAFKA_ERR_COORDINATOR_NOT_AVAILABLE, version);
    else if (err != 0)
        refuse(part, kafka_error_of(err), err_text(err));
    if (err == 0 && part->flushes && commit != NULL)
        log_commit_add_synced(commit, stream_log(part->stream), part->done.next);
    else if (err == 0 && part->flushes)
        (void)log_request_synced(stream_log(part->stream), part->done.next);
    if (err == 0 && !part->done.duplicate) {
        log_store_sync_within(f->options.logs, part->flush_ms);
        metrics_add(METRIC_STREAM_MESSAGES_IN, (uint64_t)h.record_count);
        metrics_add(METRIC_STREAM_BYTES_IN, h.length);
    }
}

static void append_all(const struct kafka_front *f, int version, const struct produce *p, int64_t now_ms, struct log_commit *commit)
{
    for (unsigned i = 0; i < p->count; i++) {
        struct produce_part *part = &p->parts[i];

        if (!part->empty && part->code == 0 && part->done.next == 0)
            append_part(f, version, p, part, now_ms, commit);
    }
}

/* KIP-467. A batch stands or falls whole; these are the records that made it fall. */
static void put_record_errors(struct buf *b, const struct kafka_request *rq, const struct produce_part *part)
{
    kafka_put_len(b, (int64_t)(part->keyless.len / 4), rq->flexible);
    for (size_t at = 0; at < part->keyless.len; at += 4) {
        buf_put(b, part->keyless.data + at, 4);
        kafka_put_string(b, SLICE_LIT("Compacted topic cannot accept message without key"), rq->flexible);
        if (rq->flexible)
            buf_put_u8(b, 0);
    }
}

static void put_part(struct kafka_session *s, struct buf *b, const struct kafka_request *rq, struct produce_part *part, size_t reply, struct kafka_hints *hints)
{
    bool ok = part->code == 0;

    buf_put_be32(b, (uint32_t)part->index);
    part->at = b->len - reply;
    buf_put_be16(b, (uint16_t)part->code);
    buf_put_be64(b, (uint64_t)(ok ? part->done.base : -1));
    if (rq->version >= 2)
        buf_put_be64(b, (uint64_t)(ok ? part->done.append_time : -1));
    if (rq->version >= 5)
        buf_put_be64(b, (uint64_t)(ok ? part->done.start : -1));
    if (rq->version >= 8) {
        put_record_errors(b, rq, part);
        kafka_put_string(b, part->why == NULL ? SLICE_NONE : slice_str(part->why), rq->flexible);
    }
    if (part->code == KAFKA_ERR_NOT_LEADER_OR_FOLLOWER && part->t != NULL)
        kafka_note_misrouted(s->conn, topo_topic_home(part->t, (uint32_t)part->index));
    if (rq->version >= 10 && part->code == KAFKA_ERR_NOT_LEADER_OR_FOLLOWER && part->t != NULL) { /* KIP-951 */
        buf_put_u8(b, 1);
        kafka_put_current_leader(s, b, 0, topo_topic_home(part->t, (uint32_t)part->index), hints);
    } else if (rq->flexible) {
        buf_put_u8(b, 0);
    }
}

static void answer(struct kafka_session *s, const struct kafka_request *rq, const struct produce *p)
{
    struct kafka_hints hints = {{0}, 0};
    struct buf *b = conn_out(s->conn);
    size_t at = b->len;

    buf_put_be32(b, 0);
    buf_put_be32(b, (uint32_t)rq->correlation);
    if (rq->flexible)
        buf_put_u8(b, 0);
    kafka_put_len(b, p->topics, rq->flexible);
    for (unsigned i = 0; i < p->count;) {
        unsigned n = i + 1;

        while (n < p->count && p->parts[n].topic.data == NULL)
            n++;
        if (p->by_id)
            buf_put_slice(b, p->parts[i].topic);
        else
            kafka_put_string(b, p->parts[i].topic, rq->flexible);
        kafka_put_len(b, p->parts[i].empty ? 0 : n - i, rq->flexible);
        for (; i < n; i++)
            if (!p->parts[i].empty)
                put_part(s, b, rq, &p->parts[i], at, &hints);
        if (rq->flexible)
            buf_put_u8(b, 0);
    }
    if (rq->version >= 1)
        buf_put_be32(b, (uint32_t)rq->throttle_ms);
    if (rq->version >= 10)
        kafka_put_node_endpoints(s, b, &hints);
    else if (rq->flexible)
        buf_put_u8(b, 0);
    be32_put(b->data + at, (uint32_t)(b->len - at - 4));
}

static void let_go(struct produce *p)
{
    for (unsigned i = 0; i < p->count; i++)
        stream_unref(p->parts[i].stream);
}

/* ---- acks=all: what a held answer is corrected to ------------------------------------------------------ */

struct produce_wait_part {
    struct stream *stream; /* counted */
    int64_t end;
    size_t at; /* of its error code in the answer */
    bool flushes;
};

struct produce_wait {
    struct log_hold hold;
    bool all; /* acks=all */
    unsigned count;
    struct produce_wait_part parts[];
};

static void wait_free(struct log_hold *h)
{
    struct produce_wait *w = CONTAINER_OF(h, struct produce_wait, hold);

    for (unsigned i = 0; i < w->count; i++)
        stream_unref(w->parts[i].stream);
    mem_free(w);
}

/* One commit stands for all parts of the request; each is judged by itself. */
static int16_t code_after(const struct kafka_session *s, const struct produce_wait *w, const struct produce_wait_part *part, int err)
{
    struct stream *st = part->stream;
    const struct topo_topic *t;

    if (err != 0 && (stream_is_closed(st) || !log_committed(stream_log(st), part->end)))
        return kafka_error_of(stream_is_closed(st) ? ERR_NOT_LEADER : err);
    if (err != 0 && part->flushes && log_synced(stream_log(st)) < part->end)
        return kafka_error_of(err);
    if (!w->all || !log_replicated(stream_log(st)))
        return 0;
    t = topo_topic_find(kafka_view(s), stream_topic(st));
    return kafka_enough_in_sync(s, t, stream_partition(st)) ? 0 : KAFKA_ERR_NOT_ENOUGH_REPLICAS_AFTER_APPEND;
}

static void settle(struct log_hold *h, int err)
{
    struct produce_wait *w = CONTAINER_OF(h, struct produce_wait, hold);
    struct kafka_session *s = h->conn->session;

    for (unsigned i = 0; i < w->count; i++) {
        int16_t code = code_after(s, w, &w->parts[i], err);
        uint8_t told[2 + 8];

        if (code == 0)
            continue;
        be16_put(told, (uint16_t)code);
        be64_put(told + 2, (uint64_t)-1); /* the base offset */
        conn_hold_patch(s->conn, h->barrier, w->parts[i].at, told, sizeof(told));
        kafka_count_error(s->front, code, 1);
    }
}

static struct produce_wait *wait_new(struct kafka_session *s, const struct produce *p)
{
    struct produce_wait *w = mem_zalloc(sizeof(*w) + p->count * sizeof(w->parts[0]));

    log_hold_init(&w->hold, s->conn, &s->holds);
    w->hold.patch = settle;
    w->hold.release = wait_free;
    w->all = p->acks == -1;
    return w;
}

/* Holds the answer back and encodes it; what was appended is remembered with its place in there. */
static void answer_held(struct kafka_session *s, const struct kafka_request *rq, struct produce *p, struct produce_wait *w)
{
    bool held = log_hold_arm(&w->hold);

    if (held && p->timeout_ms > 0)
        kafka_hold_at_most(s, &w->hold, (uint32_t)p->timeout_ms);
    answer(s, rq, p);
    for (unsigned i = 0; held && i < p->count; i++) {
        struct produce_part *part = &p->parts[i];

        if (part->empty || part->code != 0)
            continue;
        w->parts[w->count++] = (struct produce_wait_part){part->stream, part->done.next, part->at, part->flushes};
        stream_ref(part->stream);
    }
}

/* Records that have to be made anew first, or were a moment ago. KAFKA_RETRY: they are being made. */
static int remake(struct kafka_session *s, const struct kafka_request *rq, struct produce *p)
{
    struct kafka_convert *m = NULL;
    size_t room = KAFKA_INLINE_UNPACK_MAX;

    for (unsigned i = 0; i < p->count; i++) {
        struct produce_part *part = &p->parts[i];
        struct buf *batch;
        int err;

        if (part->empty || part->code != 0 || part->records == NULL)
            continue;
        if (s->remade != NULL && kafka_converted(s->remade, i, &batch, &part->keyless, &err)) {
            part->remade = true;
            part->records = batch->data;
            part->len = batch->len;
            if (err == ERR_RANGE)
                refuse(part, KAFKA_ERR_INVALID_TIMESTAMP, "a timestamp is too far in the past");
            else if (err != 0)
                refuse(part, err == ERR_CORRUPT ? KAFKA_ERR_CORRUPT_MESSAGE : kafka_error_of(err), err_text(err));
            else if (part->keyless.len != 0)
                refuse(part, KAFKA_ERR_INVALID_RECORD, "One or more records have been rejected");
        } else if (kafka_needs_conversion(s, part->t, rq->version, part->records, part->len, &room)) {
            if (s->remade == NULL)
                m = kafka_convert_add(m, s, part->t, rq->version, i, slice_of(part->records, part->len));
            else /* Its partition came to this node while the others were made: the client asks again. */
                refuse(part, KAFKA_ERR_NOT_LEADER_OR_FOLLOWER, NULL);
        }
    }
    return m == NULL ? 0 : kafka_convert_start(s, m);
}

/* All is appended or refused: the answer, and whether the connection stays. */
static int finish(struct kafka_session *s, const struct kafka_request *rq, struct produce *p, struct produce_wait *wait)
{
    int16_t worst = 0;

    for (unsigned i = 0; i < p->count; i++) {
        if (p->parts[i].code != 0)
            worst = p->parts[i].code;
        else if (p->parts[i].stream != NULL && replication_window_throttle(&s->replication, s->conn, stream_log(p->parts[i].stream), p->parts[i].len))
            metrics_add(METRIC_PRODUCERS_THROTTLED, 1);
        kafka_count_error(s->front, p->parts[i].code, 1);
    }
    if (wait != NULL)
        answer_held(s, rq, p, wait);
    else if (p->acks != 0)
        answer(s, rq, p);
    let_go(p);
    /* Cut off from the others, this node cannot say who leads instead, and librdkafka asks the broker it is connected to for as long as it is. Without the connection it asks another. */
    if (worst == KAFKA_ERR_NOT_LEADER_OR_FOLLOWER && !partitions_lease_ok(s->front->options.partitions))
        return ERR_CLOSED;
    if (p->acks != 0 || worst == 0)
        return KAFKA_DONE;
    DIAG_EVERY(DIAG_WARN, "a produce request with acks=0 failed, the client is disconnected", "error=%s",
               kafka_error_name(worst));
    return ERR_CLOSED;
}

/* ---- long requests -----------------------------------------------------------------------------------------
 *
 * To check and write 100 MB takes up to a second, in which the worker's other connections would wait: a
 * background thread does it, with the input buffer that the request lies in, while the connection's input
 * waits. */

struct produce_offload {
    struct kafka_async async;
    struct bg_job job;
    struct kafka_front *front;
    struct buf input, parts; /* owned: what the request and `p` point into */
    struct kafka_convert *remade; /* owned */
    struct kafka_request rq;
    struct produce p;
    struct produce_wait *wait; /* owned; NULL: the answer waits for nothing */
    int64_t now_ms;
    struct io_timer later; /* runs while parts of it wait for the end of a handover */
};

static void offload_run(struct bg_job *job)
{
    struct produce_offload *a = CONTAINER_OF(job, struct produce_offload, job);

    append_all(a->front, a->rq.version, &a->p, a->now_ms, a->wait == NULL ? NULL : &a->wait->hold.commit);
}

static void offload_end(struct produce_offload *a)
{
    struct kafka_session *s = a->async.session;

    if (s != NULL && !conn_closing(s->conn)) {
        const struct topo_topic *t = NULL;
        int outcome;

        for (unsigned i = 0; i < a->p.count; i++) {
            if (a->p.parts[i].topic.data != NULL)
                t = find_topic(kafka_view(s), &a->p, a->p.parts[i].topic);
            a->p.parts[i].t = t != NULL && (uint32_t)a->p.parts[i].index < t->partitions ? t : NULL;
        }
        outcome = finish(s, &a->rq, &a->p, a->wait);
        if (outcome < 0)
            conn_close_soon(s->conn, outcome);
    } else {
        let_go(&a->p);
        if (a->wait != NULL) {
            log_commit_cancel(&a->wait->hold.commit);
            wait_free(&a->wait->hold);
        }
    }
    kafka_async_end(&a->async);
    kafka_convert_free(a->remade);
    buf_fini(&a->input);
    buf_fini(&a->parts);
    mem_free(a);
}

/* The role of the partition that refused a part only because it hands over, or did a moment ago; PARTITION_NONE: it was something else. */
static enum partition_role handing_over(const struct kafka_front *f, const struct produce_part *part)
{
    enum partition_role role;

    if (part->stream == NULL || part->code != KAFKA_ERR_NOT_LEADER_OR_FOLLOWER || stream_is_closed(part->stream) ||
        !partitions_lease_ok(f->options.partitions))
        return PARTITION_NONE;
    role = partition_role(partitions_get(f->options.partitions, stream_partition(part->stream)));
    return role >= PARTITION_LEADER ? role : PARTITION_NONE;
}

/* What a handover refused is written when that is given up, as with short requests (resolve). Background threads don't wait for it: the work that ends it needs them. */
static void offload_later(struct worker *w, struct io_timer *t)
{
    struct produce_offload *a = CONTAINER_OF(t, struct produce_offload, later);
    bool again = false;

    for (unsigned i = 0; i < a->p.count; i++) {
        switch (handing_over(a->front, &a->p.parts[i])) {
        case PARTITION_PARKED:
            io_timer_start(w, t, HANDOVER_LOOK_MS, 0);
            return;
        case PARTITION_LEADER:
            again = true;
            break;
        default:
            break;
        }
    }
    if (!again) {
        offload_end(a);
        return;
    }
    for (unsigned i = 0; i < a->p.count; i++) {
        if (handing_over(a->front, &a->p.parts[i]) != PARTITION_NONE)
            a->p.parts[i].code = 0;
    }
    bg_submit(a->front->options.workers, BG_PRODUCE, &a->job);
}

static void offload_done(struct bg_job *job)
{
    struct produce_offload *a = CONTAINER_OF(job, struct produce_offload, job);
    bool waits = false;

    for (unsigned i = 0; i < a->p.count; i++)
        waits |= handing_over(a->front, &a->p.parts[i]) != PARTITION_NONE;
    if (waits && a->async.session != NULL)
        io_timer_start(a->async.worker, &a->later, HANDOVER_LOOK_MS, 0);
    else
        offload_end(a);
}

/* The connection was cut. What is being written goes on; what waits for a handover is dropped. */
static void offload_gone(struct kafka_async *async)
{
    struct produce_offload *a = CONTAINER_OF(async, struct produce_offload, async);

    if (io_timer_active(&a->later)) {
        io_timer_stop(async->worker, &a->later);
        offload_end(a);
    }
}

static int offload_start(struct kafka_session *s, const struct kafka_request *rq, struct produce *p, struct produce_wait *wait, int64_t now_ms)
{
    struct produce_offload *a = mem_zalloc(sizeof(*a));

    a->front = s->front;
    a->input = conn_take_input(s->conn);
    CHECK(a->input.data != NULL); /* the connection's input waits behind the first */
    a->parts = *p->store;
    *p->store = (struct buf){0};
    a->remade = s->remade;
    s->remade = NULL;
    a->rq = *rq;
    a->p = *p;
    a->wait = wait;
    a->now_ms = now_ms;
    kafka_retry_later(s, &a->async); /* written whatever becomes of the client, and so is what it sent behind it */
    a->async.gone = offload_gone;
    io_timer_init(&a->later, offload_later);
    a->job.reply_to = s->conn->worker;
    a->job.run = offload_run;
    a->job.done = offload_done;
    bg_submit(s->front->options.workers, BG_PRODUCE, &a->job);
    return KAFKA_DONE;
}

static bool acks_all_waits(const struct kafka_session *s)
{
    return CONFIG_GET(s->front->options.config, kafka_standalone_fsync) || s->front->options.bus != NULL;
}

int kafka_handle_produce(struct kafka_session *s, struct kafka_request *rq)
{
    struct produce p = {.store = &kafka_scratch_of(s)->parts};
    struct kafka_open *open = NULL;
    struct produce_wait *wait = NULL;
    int64_t now_ms = worker_wall_ms(s->conn->worker);
    bool syncs = log_store_sync_always(s->front->options.logs);
    int outcome;

    buf_clear(p.store);
    if (parse(rq, &p) != 0)
        return ERR_MALFORMED;
    if (p.acks < -1 || p.acks > 1) {
        for (unsigned i = 0; i < p.count; i++)
            p.parts[i].code = KAFKA_ERR_INVALID_REQUIRED_ACKS;
        answer(s, rq, &p);
        return KAFKA_DONE;
    }
    if (resolve(s, &p, &open) != 0) {
        let_go(&p);
        if (open != NULL)
            kafka_open_drop(open);
        return KAFKA_RETRY;
    }
    if (open != NULL) {
        let_go(&p);
        return kafka_open_start(s, open);
    }
    if (remake(s, rq, &p) != 0 || (p.transactional_id.data != NULL && vouch(s, rq->version, &p) != 0)) {
        let_go(&p);
        return KAFKA_RETRY;
    }
    for (unsigned i = 0; i < p.count; i++) {
        if (!p.parts[i].empty && p.parts[i].code == 0)
            authorize_import(s, &p.parts[i]);
        if (!p.parts[i].empty && p.parts[i].code == 0)
            look_up_rules(s, &p, &p.parts[i]);
        syncs |= p.parts[i].flushes;
    }
    if ((p.acks == -1 && (acks_all_waits(s) || p.transactional_id.data != NULL)) || (p.acks != 0 && syncs))
        wait = wait_new(s, &p);
    if (GM_UNLIKELY(rq->body.len >= LONG_REQUEST))
        return offload_start(s, rq, &p, wait, now_ms);
    append_all(s->front, rq->version, &p, now_ms, wait == NULL ? NULL : &wait->hold.commit);
    outcome = finish(s, rq, &p, wait);
    kafka_convert_free(s->remade);
    s->remade = NULL;
    return outcome;
}

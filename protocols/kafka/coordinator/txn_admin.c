/* Transactions for administrators (KIP-664): DescribeTransactions 0, ListTransactions 0-2, and
 * WriteTxnMarkers 1-2, by which `kafka-transactions abort` ends one in a topic partition. */
#include "partition/standby.h"
#include "protocols/kafka/access.h"
#include "protocols/kafka/coordinator/txn.h"

#include <stdlib.h>

#include "stream/topic_regex.h"

/* An id may be requested repeatedly, so entries beyond this response size are refused. */
#define ANSWER_MAX (16u << 20)
#define MARKERS_MAX 10000          /* of one request */
#define PATTERN_STEPS_MAX 10000000 /* the same */

/* ---- DescribeTransactions ----------------------------------------------------------------- */

struct described {
    const struct topo_topic *topic;
    uint32_t index;
};

struct description {
    struct kafka_session *s;
    struct buf rows; /* struct described */
};

static void gather_target(const struct txn_target *target, void *arg)
{
    struct description *d = arg;
    const struct topo_topic *t = topo_topic_find(kafka_view(d->s), target->name);

    if (t != NULL && t->id == target->topic_id && kafka_allows(d->s, RULE_TOPIC, MAY_DESCRIBE, t->name))
        buf_put(&d->rows, &(struct described){t, target->index}, sizeof(struct described));
}

static int compare_described(const void *x, const void *y)
{
    const struct described *a = x, *b = y;
    int c = slice_cmp(a->topic->name, b->topic->name);

    return c != 0 ? c : (a->index > b->index) - (a->index < b->index);
}

static void put_topics(struct kout *o, struct buf *gathered)
{
    struct described *rows = (struct described *)(void *)gathered->data;
    size_t count = gathered->len / sizeof(*rows);

    if (count != 0)
        qsort(rows, count, sizeof(*rows), compare_described);
    kout_array(o, "Topics");
    for (size_t i = 0; i < count;) {
        const struct topo_topic *t = rows[i].topic;

        kout_item(o);
        kout_string(o, "Topic", t->name);
        kout_list(o, "Partitions");
        for (; i < count && rows[i].topic->id == t->id; i++)
            kout_elem_i32(o, (int32_t)rows[i].index);
        kout_list_end(o);
    }
    kout_array_end(o);
}

static int describe(struct kafka_session *s, struct kout *o, struct slice id, bool has_room)
{
    int16_t code = has_room ? kafka_txn_refusal(s, MAY_DESCRIBE, id) : KAFKA_ERR_INVALID_REQUEST;
    struct txn t = {.producer = {-1, -1}, .started_ms = -1};
    struct description d = {.s = s};
    struct partition_guard g;

    if (code == 0) {
        int err = kafka_enter_for_read(s, kafka_group_partition(s, id), &g);

        if (err == KAFKA_RETRY)
            return KAFKA_RETRY;
        code = kafka_coordinator_code(err);
    }
    if (code == 0) {
        if (kafka_txn_load(s->front, &g, id, &t))
            txn_each_target(&g.kv, &t, gather_target, &d);
        else
            code = KAFKA_ERR_TRANSACTIONAL_ID_NOT_FOUND;
        (void)partition_leave(&g);
    }
    kout_item(o);
    kout_i16(o, "ErrorCode", code);
    kout_string(o, "TransactionalId", id);
    kout_str(o, "TransactionState", code == 0 ? txn_state_name(t.state) : "");
    kout_i32(o, "TransactionTimeoutMs", t.timeout_ms);
    kout_i64(o, "TransactionStartTimeMs", t.started_ms);
    kout_i64(o, "ProducerId", t.producer.id);
    kout_i16(o, "ProducerEpoch", t.producer.epoch);
    put_topics(o, &d.rows);
    buf_fini(&d.rows);
    return 0;
}

int kafka_handle_describe_transactions(struct kafka_session *s, struct kafka_request *rq)
{
    struct kafka_reply r;
    struct kout *o = kafka_reply_begin(s, rq, &r);
    struct kin in;

    kin_init(&in, rq->api->request, rq->version, rq->body);
    kout_i32(o, "ThrottleTimeMs", 0);
    kout_array(o, "TransactionStates");
    for (int64_t n = kin_list(&in, "TransactionalIds"); n > 0; n--) {
        if (describe(s, o, kin_elem_string(&in), o->b->len - r.at < ANSWER_MAX) != 0) {
            kafka_reply_drop(&r);
            return KAFKA_RETRY;
        }
    }
    kout_array_end(o);
    kafka_reply_end(s, &r);
    return KAFKA_DONE;
}

/* ---- ListTransactions --------------------------------------------------------------------- */

struct filter {
    uint32_t states;      /* a bit each */
    struct buf producers; /* be64, ascending as bytes; empty: all */
    int64_t longer_than_ms;
    struct topic_pattern *pattern; /* owned (KIP-1152); NULL: all */
    uint64_t steps;
    const char *why; /* the pattern is refused */
};

static int compare_ids(const void *a, const void *b)
{
    return memcmp(a, b, 8);
}

/* Also writes the unknown states to the response. Kafka has two more states, which never match an id. */
static void read_filter(const struct kafka_request *rq, struct kout *o, struct filter *f)
{
    struct slice pattern;
    struct kin in;
    int64_t n;

    kin_init(&in, rq->api->request, rq->version, rq->body);
    n = kin_list(&in, "StateFilters");
    f->states = n > 0 ? 0 : UINT32_MAX;
    kout_list(o, "UnknownStateFilters");
    for (; n > 0; n--) {
        struct slice name = kin_elem_string(&in);
        unsigned state = 0;

        while (state <= TXN_COMPLETE_ABORT && !slice_eq(name, slice_str(txn_state_name(state))))
            state++;
        f->states |= 1u << state;
        if (state > TXN_COMPLETE_ABORT && !slice_eq(name, SLICE_LIT("Dead")) &&
            !slice_eq(name, SLICE_LIT("PrepareEpochFence")))
            kout_elem_string(o, name);
    }
    kout_list_end(o);
    n = kin_list(&in, "ProducerIdFilters");
    if (n > 0) {
        buf_put_slice(&f->producers, reader_slice(&in.r, (size_t)n * 8));
        qsort(f->producers.data, (size_t)n, 8, compare_ids);
    }
    f->longer_than_ms = kin_i64(&in, "DurationFilter", -1);
    pattern = kin_string(&in, "TransactionalIdPattern");
    if (pattern.len != 0)
        f->pattern = topic_pattern_new(pattern, &f->why);
}

static bool matches(struct filter *f, struct slice id)
{
    enum pattern_result found = PATTERN_MATCHES;

    if (f->why == NULL && f->pattern != NULL)
        found = topic_pattern_match(f->pattern, id, &f->steps);
    if (found == PATTERN_GAVE_UP || f->steps > PATTERN_STEPS_MAX)
        f->why = "too much work";
    return f->why == NULL && found == PATTERN_MATCHES;
}

static bool passes(const struct filter *f, const struct txn *t, int64_t now_ms)
{
    uint8_t id[8];

    be64_put(id, (uint64_t)t->producer.id);
    return (f->states >> t->state & 1) &&
           (f->longer_than_ms < 0 || now_ms - t->started_ms > f->longer_than_ms) &&
           (f->producers.len == 0 || bsearch(id, f->producers.data, f->producers.len / 8, 8, compare_ids));
}

static void list_partition(struct kafka_session *s, struct partition_guard *g, struct filter *f,
                           struct kout *o)
{
    struct buf ids = {0};
    uint64_t cursor = 0;
    struct txn t;

    do
        cursor = txn_scan(&g->kv, cursor, &ids);
    while (cursor != 0);
    for (struct reader r = reader_of(buf_slice(&ids)); reader_left(&r) != 0;) {
        if (!kafka_txn_load(s->front, g, reader_lslice(&r), &t) || !passes(f, &t, g->fx.now_ms) ||
            !kafka_allows(s, RULE_TRANSACTIONAL_ID, MAY_DESCRIBE, t.id) || !matches(f, t.id))
            continue;
        kout_item(o);
        kout_string(o, "TransactionalId", t.id);
        kout_i64(o, "ProducerId", t.producer.id);
        kout_str(o, "TransactionState", txn_state_name(t.state));
    }
    buf_fini(&ids);
}

/* Other nodes report the partitions that they lead. */
static int16_t listing_code(const struct kafka_front *f)
{
    for (uint32_t i = 0; i < f->partition_count; i++) {
        struct partition *p = partitions_get(f->options.partitions, i);

        if (partition_role_for_reads(p) == PARTITION_OPENING)
            return KAFKA_ERR_COORDINATOR_LOAD_IN_PROGRESS;
        if (partition_role_for_reads(p) == PARTITION_LEADER && partition_state(p) != PARTITION_OPEN)
            return KAFKA_ERR_COORDINATOR_NOT_AVAILABLE;
    }
    return 0;
}

int kafka_handle_list_transactions(struct kafka_session *s, struct kafka_request *rq)
{
    struct filter f = {0};
    struct kafka_reply r;
    struct kout *o = kafka_reply_begin(s, rq, &r);
    int err = 0;

    kout_i32(o, "ThrottleTimeMs", 0);
    kout_i16(o, "ErrorCode", listing_code(s->front));
    read_filter(rq, o, &f);
    kout_array(o, "TransactionStates");
    for (uint32_t i = 0; i < s->front->partition_count && err != KAFKA_RETRY; i++) {
        struct partition_guard g;

        err = kafka_enter_for_read(s, i, &g);
        if (err != 0)
            continue;
        list_partition(s, &g, &f, o);
        (void)partition_leave(&g);
    }
    buf_fini(&f.producers);
    topic_pattern_free(f.pattern);
    if (err == KAFKA_RETRY) {
        kafka_reply_drop(&r);
        return KAFKA_RETRY;
    }
    if (f.why != NULL) {
        kafka_reply_drop(&r);
        o = kafka_reply_begin(s, rq, &r);
        kout_i32(o, "ThrottleTimeMs", 0);
        kout_i16(o, "ErrorCode", KAFKA_ERR_INVALID_REGULAR_EXPRESSION);
        kout_list(o, "UnknownStateFilters");
        kout_list_end(o);
        kout_array(o, "TransactionStates");
    }
    kout_array_end(o);
    kafka_reply_end(s, &r);
    return KAFKA_DONE;
}

/* ---- WriteTxnMarkers ---------------------------------------------------------------------- */

struct marking {
    struct kafka_session *s;
    struct kout *o; /* NULL while collecting the RPCs */
    int16_t refusal;
    unsigned nth, answered;
};

/* Only a coordinator may commit: a manual commit could leave a transaction half done. */
static int16_t mark_partition(struct marking *m, const struct kafka_iter *w,
                              const struct stream_marker *marker)
{
    const struct kafka_rpcs *all = m->s->asked == NULL ? NULL : &m->s->asked->rpcs;
    struct rpc_args order = {.kind = RPC_MARK, .marker = *marker, .nth = m->nth++};

    if (m->o != NULL && all != NULL && m->answered < all->count &&
        all->results[m->answered]->order.nth == order.nth) {
        int16_t code = all->results[m->answered++]->code;

        return rpc_is_retriable(code) ? KAFKA_ERR_NOT_LEADER_OR_FOLLOWER : code;
    }
    if (m->refusal != 0)
        return m->refusal;
    if (marker->commit || marker->producer_id < 0 || order.nth >= MARKERS_MAX)
        return KAFKA_ERR_INVALID_REQUEST;
    if (m->o == NULL && w->topic != NULL && w->index >= 0 && (uint32_t)w->index < w->topic->partitions) {
        order.target = (struct txn_target){w->topic->name, w->topic->id, (uint32_t)w->index};
        kafka_ask_add(m->s, &order);
        m->s->asked->rpcs.only_here = true;
    }
    return KAFKA_ERR_UNKNOWN_TOPIC_OR_PARTITION;
}

static void walk_markers(struct marking *m, const struct kafka_request *rq)
{
    struct kafka_iter w;
    struct kin in, ahead;

    kin_init(&in, rq->api->request, rq->version, rq->body);
    (void)kin_array(&in, "Markers");
    while (kin_item(&in)) {
        struct stream_marker marker = {.by_hand = true, .producer_id = kin_i64(&in, "ProducerId", -1)};

        marker.producer_epoch = kin_i16(&in, "ProducerEpoch", -1);
        marker.commit = kin_bool(&in, "TransactionResult", false);
        ahead = in;
        marker.coordinator_epoch = kin_i32(&ahead, "CoordinatorEpoch", -1);
        if (m->o != NULL) {
            kout_item(m->o);
            kout_i64(m->o, "ProducerId", marker.producer_id);
        }
        kafka_iter_begin(&w, &in, kafka_view(m->s), m->o);
        while (kafka_iter_next(&w)) {
            int16_t code = mark_partition(m, &w, &marker);

            if (m->o == NULL)
                continue;
            kout_i32(m->o, "PartitionIndex", w.index);
            kout_i16(m->o, "ErrorCode", code);
        }
    }
}

int kafka_handle_write_txn_markers(struct kafka_session *s, struct kafka_request *rq)
{
    struct marking m = {.s = s};
    struct kafka_reply r;

    if (!kafka_allows(s, RULE_CLUSTER, MAY_CLUSTER_ACTION, RULE_CLUSTER_NAME))
        m.refusal = kafka_cluster_refusal(s, MAY_ALTER);
    if (s->asked == NULL) {
        walk_markers(&m, rq);
        if (kafka_ask_start(s) != 0)
            return KAFKA_RETRY;
    }
    m.nth = 0;
    m.o = kafka_reply_begin(s, rq, &r);
    kout_array(m.o, "Markers");
    walk_markers(&m, rq);
    kout_array_end(m.o);
    kafka_reply_end(s, &r);
    return KAFKA_DONE;
}

/* ShareFetch 1-2 and ShareAcknowledge 1-2: parses requests, maintains the session's epoch and partitions, and
 * writes responses. See share_session.h. */
#include "protocols/kafka/coordinator/share_session.h"

#include <stdlib.h>

#include "base/err.h"
#include "base/hash.h"
#include "base/mem.h"
#include "cluster/topology/redis_stream_topic.h"
#include "protocols/kafka/access.h"
#include "protocols/kafka/quotas.h"

enum {
    EPOCH_OPEN = 0,
    EPOCH_CLOSE = -1,
    MODE_RECORD_LIMIT = 1,
    PARTS_MAX = 10000,
    ANSWER_BYTES_MAX = 16 << 20, /* of records; the first batch may exceed it */
};

struct request {
    const struct kafka_request *rq;
    bool is_fetch, renews;
    struct slice group;
    uint64_t member;
    int32_t epoch, max_wait_ms, max_bytes, max_records;
    int8_t mode;
    bool has_acks;
    size_t named; /* partitions */
};

int16_t kafka_share_refusal(struct kafka_session *s, uint32_t operation, struct slice group)
{
    int16_t code = kafka_refusal(s, RULE_GROUP, operation, group);

    if (code != 0)
        return code;
    if (group.len == 0 || group.len > SHARE_ID_MAX || memchr(group.data, 0, group.len) != NULL)
        return KAFKA_ERR_INVALID_GROUP_ID;
    return 0;
}

/* ---- responses ---- */

static const char *text_of(int16_t code)
{
    if (code == KAFKA_ERR_UNKNOWN_SERVER_ERROR) /* clients treat GROUP_ID_NOT_FOUND as a bug here */
        return "there is no such share group";
    return code == 0 ? NULL : kafka_error_text(code);
}

static void put_head(struct kout *o, int16_t code, int32_t lock_ms)
{
    kout_i32(o, "ThrottleTimeMs", 0);
    kout_i16(o, "ErrorCode", code);
    kout_str(o, "ErrorMessage", text_of(code));
    kout_i32(o, "AcquisitionLockTimeoutMs", lock_ms);
    kout_array(o, "Responses");
}

static void put_tail(struct kafka_session *s, struct kout *o, const struct kafka_hints *hints)
{
    kout_array_end(o);
    kout_array(o, "NodeEndpoints");
    for (unsigned i = 0; i < hints->count; i++) {
        const struct topo_node *node = topo_node_find(kafka_view(s), (uint32_t)hints->nodes[i]);
        struct kafka_endpoint at;

        if (node == NULL || !kafka_endpoint_of_node(s, hints->nodes[i], &at))
            continue;
        kout_item(o);
        kout_i32(o, "NodeId", hints->nodes[i]);
        kout_str(o, "Host", at.host);
        kout_i32(o, "Port", at.port);
        kout_string(o, "Rack", node->rack.len == 0 ? SLICE_NONE : node->rack);
    }
    kout_array_end(o);
}

static int refuse(struct kafka_session *s, const struct kafka_request *rq, int16_t code)
{
    struct kafka_reply r;

    put_head(kafka_reply_begin(s, rq, &r), code, 0);
    put_tail(s, &r.out, &(struct kafka_hints){0});
    kafka_reply_end(s, &r);
    return KAFKA_DONE;
}

static void put_leader(struct kafka_session *s, struct kout *o, const struct share_work *w,
                       struct kafka_hints *hints)
{
    struct kafka_leadership l = {.leader = -1, .epoch = -1};
    bool known;

    if (w->code == KAFKA_ERR_NOT_LEADER_OR_FOLLOWER || w->ack_code == KAFKA_ERR_NOT_LEADER_OR_FOLLOWER)
        l = kafka_leadership_of(s, w->partition);
    kout_struct(o, "CurrentLeader");
    kout_i32(o, "LeaderId", l.leader);
    kout_i32(o, "LeaderEpoch", l.epoch);
    kout_struct_end(o);
    known = l.leader < 0;
    for (unsigned i = 0; i < hints->count; i++)
        known = known || hints->nodes[i] == l.leader;
    if (!known && hints->count < ARRAY_LEN(hints->nodes))
        hints->nodes[hints->count++] = l.leader;
}

static void put_part(struct share_session *ss, struct kout *o, const struct share_part *p,
                     struct kafka_hints *hints)
{
    const struct share_run *taken = (const struct share_run *)(void *)p->w.taken.data;
    bool is_fetch = ss->async.rq.api->key == KAFKA_API_SHARE_FETCH;
    int16_t code = p->w.ack_code;

    if (is_fetch)
        code = p->wanted && ss->fetches ? p->w.code : (int16_t)0;
    kout_item(o);
    kout_i32(o, "PartitionIndex", p->index);
    kout_i16(o, "ErrorCode", code);
    kout_str(o, "ErrorMessage", text_of(code));
    if (is_fetch) {
        kout_i16(o, "AcknowledgeErrorCode", p->w.ack_code);
        kout_str(o, "AcknowledgeErrorMessage", text_of(p->w.ack_code));
    }
    put_leader(ss->owner, o, &p->w, hints);
    if (!is_fetch)
        return;
    kout_records(o, "Records", buf_slice(&p->w.records));
    kout_array(o, "AcquiredRecords");
    for (size_t i = 0; i < p->w.taken.len / sizeof(*taken); i++) {
        kout_item(o);
        kout_i64(o, "FirstOffset", taken[i].first);
        kout_i64(o, "LastOffset", taken[i].end - 1);
        kout_i16(o, "DeliveryCount", taken[i].deliveries);
    }
    kout_array_end(o);
}

static bool in_response(const struct share_session *ss, const struct share_part *p)
{
    if (ss->async.rq.api->key == KAFKA_API_SHARE_ACKNOWLEDGE)
        return p->w.named;
    return p->w.has_acks ||
           (p->wanted && ss->fetches && (ss->first || p->w.code != 0 || p->w.taken.len != 0));
}

void share_session_answer(struct share_session *ss)
{
    struct kafka_session *s = ss->owner;
    struct kafka_hints hints = {0};
    const uint8_t *topic = NULL;
    struct kafka_reply r;
    size_t bytes = 0;
    struct kout *o;

    for (uint32_t i = 0; i < ss->count; i++)
        bytes += ss->parts[i].w.records.len;
    metrics_add(METRIC_STREAM_BYTES_OUT, bytes);
    if (s->quota != NULL && ss->fetches)
        ss->async.rq.throttle_ms = kafka_quota_fetched(s, bytes);
    o = kafka_reply_begin(s, &ss->async.rq, &r);
    put_head(o, 0, ss->actor.lock_ms);
    for (uint32_t i = 0; i < ss->count; i++) {
        const struct share_part *p = &ss->parts[i];

        if (!in_response(ss, p))
            continue;
        if (topic == NULL || memcmp(topic, p->uuid, sizeof(p->uuid)) != 0) {
            if (topic != NULL)
                kout_array_end(o);
            topic = p->uuid;
            kout_item(o);
            kout_uuid(o, "TopicId", topic);
            kout_array(o, "Partitions");
        }
        put_part(ss, o, p, &hints);
    }
    if (topic != NULL)
        kout_array_end(o);
    put_tail(s, o, &hints);
    kafka_reply_end(s, &r);
}

/* ---- the session's partitions ---- */

static int compare_parts(const void *x, const void *y)
{
    const struct share_part *a = x, *b = y;
    int c = memcmp(a->uuid, b->uuid, sizeof(a->uuid));

    return c != 0 ? c : (a->index > b->index) - (a->index < b->index);
}

/* Among the first `count`. */
static struct share_part *find_part(const struct share_session *ss, uint32_t count, const uint8_t *uuid,
                                    int32_t index)
{
    struct share_part key = {.index = index};

    memcpy(key.uuid, uuid, sizeof(key.uuid));
    return count == 0 ? NULL : bsearch(&key, ss->parts, count, sizeof(key), compare_parts);
}

/* Adds those that the request names and the session lacks. */
static void add_parts(struct share_session *ss, const struct request *q)
{
    uint32_t sorted = ss->count, all;
    struct kafka_iter w;

    ss->parts = mem_realloc(ss->parts, (sorted + q->named + 1) * sizeof(*ss->parts));
    kafka_iter_request(&w, q->rq, NULL, NULL);
    while (kafka_iter_next(&w)) {
        struct share_part *p = &ss->parts[ss->count];

        if (find_part(ss, sorted, w.ref.uuid, w.index) != NULL)
            continue;
        memset(p, 0, sizeof(*p));
        memcpy(p->uuid, w.ref.uuid, sizeof(p->uuid));
        p->index = w.index;
        ss->count++;
    }
    if (ss->count == sorted)
        return;
    qsort(ss->parts, ss->count, sizeof(*ss->parts), compare_parts);
    all = ss->count;
    ss->count = 1;
    for (uint32_t i = 1; i < all; i++)
        if (compare_parts(&ss->parts[i], &ss->parts[ss->count - 1]) != 0)
            memmove(&ss->parts[ss->count++], &ss->parts[i], sizeof(*ss->parts));
}

static bool is_well_formed(const struct share_ack *ack, int64_t last_before, bool renews)
{
    if (ack->first <= last_before || ack->first > ack->last || ack->types.len == 0 ||
        (ack->types.len > 1 && (uint64_t)(ack->last - ack->first) != ack->types.len - 1))
        return false;
    for (size_t i = 0; i < ack->types.len; i++)
        if (ack->types.data[i] > (renews ? SHARE_RENEW : SHARE_REJECT))
            return false;
    return true;
}

static void read_acks(struct share_session *ss, struct share_part *p, struct kin *in, bool renews)
{
    int64_t last = -1;

    if (kin_array(in, "AcknowledgementBatches") > 0) {
        p->w.ack_code = p->w.has_acks ? KAFKA_ERR_INVALID_REQUEST : 0; /* it is named twice */
        p->w.has_acks = true;
        p->w.first_ack = (uint32_t)(ss->acks.len / sizeof(struct share_ack));
    }
    while (kin_item(in)) {
        struct share_ack ack;

        ack.first = kin_i64(in, "FirstOffset", -1);
        ack.last = kin_i64(in, "LastOffset", -1);
        ack.types = kin_list_i8(in, "AcknowledgeTypes");
        if (!is_well_formed(&ack, last, renews))
            p->w.ack_code = KAFKA_ERR_INVALID_REQUEST;
        if (p->w.ack_code != 0)
            continue;
        last = ack.last;
        buf_put(&ss->acks, &ack, sizeof(ack));
        p->w.ack_count++;
    }
}

/* From the request's copy. */
static void update_parts(struct share_session *ss, const struct request *q)
{
    struct kafka_iter w;

    add_parts(ss, q);
    kafka_iter_request(&w, &ss->async.rq, NULL, NULL);
    while (kafka_iter_next(&w)) {
        struct share_part *p = find_part(ss, ss->count, w.ref.uuid, w.index);

        p->wanted = p->wanted || q->is_fetch;
        p->w.named = true;
        read_acks(ss, p, w.in, q->renews);
    }
    if (!q->is_fetch)
        return;
    (void)kin_array(w.in, "ForgottenTopicsData");
    while (kin_item(w.in)) {
        const uint8_t *uuid = kin_uuid(w.in, "TopicId");

        for (int64_t n = kin_list(w.in, "Partitions"); n > 0; n--) {
            struct share_part *p = find_part(ss, ss->count, uuid, kin_elem_i32(w.in));

            if (p != NULL)
                p->wanted = false;
        }
    }
}

static struct stream *stream_of(struct kafka_session *s, const struct topo_topic *t, int32_t index,
                                struct kafka_open **open, int16_t *ret_code)
{
    *ret_code =
        t == NULL ? (int16_t)KAFKA_ERR_UNKNOWN_TOPIC_ID : kafka_topic_refusal(s, MAY_READ, t, t->name);
    return *ret_code != 0 ? NULL : kafka_stream_of(s, t, index, open, ret_code);
}

static void resolve_part(struct share_session *ss, struct share_part *p)
{
    struct kafka_session *s = ss->owner;
    const struct topo_topic *t = topo_topic_by_uuid(kafka_view(s), p->uuid);
    struct kafka_open *late = NULL;

    p->w.session = ss;
    p->w.begin = -1;
    p->w.expiry_ms = UINT64_MAX;
    if (t != NULL) {
        p->w.topic_id = t->id;
        p->w.partition = topo_topic_home(t, (uint32_t)p->index);
    }
    if (!p->w.named && !(p->wanted && ss->fetches))
        return;
    p->w.stream = stream_of(s, t, p->index, &late, &p->w.code);
    if (late != NULL) { /* the client retries */
        kafka_open_drop(late);
        p->w.code = KAFKA_ERR_NOT_LEADER_OR_FOLLOWER;
    }
    if (p->w.has_acks && p->w.ack_code == 0)
        p->w.ack_code = p->w.code;
}

/* ---- requests ---- */

static int16_t parse(struct kafka_session *s, const struct kafka_request *rq, struct request *q)
{
    struct kafka_iter w;
    struct slice member;
    int32_t min_bytes = 0;
    struct kin in;
    int16_t code;

    *q = (struct request){.rq = rq, .is_fetch = rq->api->key == KAFKA_API_SHARE_FETCH};
    kin_init(&in, rq->api->request, rq->version, rq->body);
    q->group = kin_string(&in, "GroupId");
    member = kin_string(&in, "MemberId");
    q->epoch = kin_i32(&in, "ShareSessionEpoch", 0);
    if (q->is_fetch) {
        q->max_wait_ms = kin_i32(&in, "MaxWaitMs", 0);
        min_bytes = kin_i32(&in, "MinBytes", 0);
        q->max_bytes = kin_i32(&in, "MaxBytes", 0);
        q->max_records = kin_i32(&in, "MaxRecords", 0);
        q->mode = kin_i8(&in, "ShareAcquireMode", 0);
    }
    q->renews = kin_bool(&in, "IsRenewAck", false);
    kafka_iter_begin(&w, &in, NULL, NULL);
    for (; kafka_iter_next(&w); q->named++) {
        q->has_acks = kin_array(&in, "AcknowledgementBatches") > 0 || q->has_acks;
        while (kin_item(&in))
            ;
    }
    code = kafka_share_refusal(s, MAY_READ, q->group.data == NULL ? slice_str("") : q->group);
    if (code != 0)
        return code;
    if (member.len == 0 || q->mode < 0 || q->mode > MODE_RECORD_LIMIT || q->named > PARTS_MAX ||
        (q->renews && (q->max_wait_ms != 0 || min_bytes != 0 || q->max_bytes != 0 || q->max_records != 0)))
        return KAFKA_ERR_INVALID_REQUEST;
    q->member = hash_bytes(member.data, member.len); /* locks do not outlive the process */
    return 0;
}

static bool session_matches(const struct share_session *ss, const struct request *q)
{
    return ss != NULL && ss->epoch != 0 && ss->actor.member == q->member + ss->salt &&
           slice_eq(buf_slice(&ss->group), q->group);
}

static int16_t session_code(const struct share_session *ss, const struct request *q)
{
    struct kafka_iter w;
    size_t count;

    if (q->epoch == EPOCH_OPEN && !q->is_fetch)
        return KAFKA_ERR_INVALID_SHARE_SESSION_EPOCH;
    if (q->epoch == EPOCH_OPEN && q->has_acks)
        return KAFKA_ERR_INVALID_REQUEST;
    if (!session_matches(ss, q))
        return q->epoch == EPOCH_OPEN ? 0 : KAFKA_ERR_SHARE_SESSION_NOT_FOUND;
    if (q->epoch != EPOCH_OPEN && q->epoch != EPOCH_CLOSE && q->epoch != ss->epoch)
        return KAFKA_ERR_INVALID_SHARE_SESSION_EPOCH;
    count = ss->count;
    kafka_iter_request(&w, q->rq, NULL, NULL);
    while (q->epoch != EPOCH_OPEN && kafka_iter_next(&w))
        count += find_part(ss, ss->count, w.ref.uuid, w.index) == NULL;
    return count > PARTS_MAX ? KAFKA_ERR_INVALID_REQUEST : 0;
}

/* NULL: all streams that the request needs are open. */
static struct kafka_open *streams_to_open(struct kafka_session *s, const struct request *q)
{
    const struct share_session *ss = s->share;
    struct kafka_open *open = NULL;
    struct kafka_iter w;
    int16_t code;

    kafka_iter_request(&w, q->rq, kafka_view(s), NULL);
    while (kafka_iter_next(&w))
        stream_unref(stream_of(s, w.topic, w.index, &open, &code));
    for (uint32_t i = 0; q->is_fetch && q->epoch > 0 && i < ss->count; i++)
        if (ss->parts[i].wanted)
            stream_unref(stream_of(s, topo_topic_by_uuid(kafka_view(s), ss->parts[i].uuid),
                                   ss->parts[i].index, &open, &code));
    return open;
}

/* A member that opens its session again keeps its locks. */
static void open_session(struct kafka_session *s, const struct request *q)
{
    struct share_session *ss = s->share != NULL ? s->share : (s->share = share_session_new(s));

    if (!session_matches(ss, q))
        share_session_close(ss);
    for (uint32_t i = 0; i < ss->count; i++)
        ss->parts[i].wanted = false;
    ss->epoch = 0;
    ss->actor.member = q->member + ss->salt;
    buf_clear(&ss->group);
    buf_put_slice(&ss->group, q->group);
}

static void begin_request(struct share_session *ss, const struct request *q)
{
    struct kafka_session *s = ss->owner;
    int32_t max_bytes = MIN_OF(q->max_bytes, (int32_t)ANSWER_BYTES_MAX);

    kafka_async_begin(&ss->async, s, q->rq, true);
    ss->epoch = ss->epoch == INT32_MAX ? 1 : ss->epoch + 1;
    ss->settings = kafka_share_settings(s, q->group);
    ss->actor.lock_ms = ss->settings.lock_ms;
    ss->actor.delivery_limit = ss->settings.delivery_limit;
    ss->actor.max_open = ss->settings.max_locks;
    ss->first = q->epoch == EPOCH_OPEN;
    ss->closes = q->epoch == EPOCH_CLOSE;
    ss->fetches = !ss->closes && q->max_records > 0 && max_bytes > 0;
    ss->exact = q->mode == MODE_RECORD_LIMIT;
    ss->records_left = q->max_records;
    ss->bytes_left =
        s->quota == NULL || !ss->fetches ? max_bytes : MAX_OF(kafka_quota_fetch_max(s, max_bytes), 1);
    ss->until_ms = kafka_now_ms(s) + (uint64_t)MAX_OF(q->max_wait_ms, 0);
    ss->busy_since_ms = 0;
    ss->acked = ss->visited = 0;
    ss->got = false;
    update_parts(ss, q);
    for (uint32_t i = 0; i < ss->count; i++)
        resolve_part(ss, &ss->parts[i]);
}

int kafka_handle_share_fetch(struct kafka_session *s, struct kafka_request *rq)
{
    struct kafka_open *open;
    struct request q;
    int16_t code = parse(s, rq, &q);

    if (code == 0)
        code = session_code(s->share, &q);
    if (code != 0)
        return refuse(s, rq, code);
    if (!s->retried && (open = streams_to_open(s, &q)) != NULL)
        return kafka_open_start(s, open);
    if (q.epoch == EPOCH_OPEN)
        open_session(s, &q);
    begin_request(s->share, &q);
    share_session_serve(s->share);
    return s->async == NULL ? KAFKA_DONE : KAFKA_WAIT;
}

int kafka_handle_share_acknowledge(struct kafka_session *s, struct kafka_request *rq)
{
    return kafka_handle_share_fetch(s, rq);
}

/* OffsetCommit 0-10, OffsetFetch 0-10, OffsetDelete 0. Offsets live in the store of the group's partition
 * (stream/group_store.h) under its lock and are answered when committed. */
#include "protocols/kafka/access.h"

#include <stdlib.h>

#include "base/check.h"
#include "base/err.h"
#include "base/mem.h"
#include "protocols/kafka/coordinator/offsets_topic.h"
#include "protocols/kafka/memory_limits.h"
#include "stream/group_consumer_heartbeat.h"
#include "stream/txn_offsets.h"

#define FETCHED_GROUPS_MAX 100000 /* of one OffsetFetch, which does not yield */
#define METADATA_SHORT 256 /* takes the place of any other, however short memory is */

/* ---- OffsetCommit ------------------------------------------------------------------------------------- */

static int16_t partition_code(struct kafka_session *s, const struct kafka_iter *w, struct slice metadata)
{
    int16_t refusal = kafka_topic_refusal(s, MAY_READ, w->topic, w->ref.name);

    if (refusal != 0)
        return refusal;
    if (w->code != 0)
        return w->code;
    if (w->index < 0 || (uint32_t)w->index >= w->topic->partitions)
        return KAFKA_ERR_UNKNOWN_TOPIC_OR_PARTITION;
    if (metadata.len > (size_t)KAFKA_CONFIG(s, kafka_offset_metadata_max_bytes))
        return KAFKA_ERR_OFFSET_METADATA_TOO_LARGE;
    return 0;
}

bool kafka_offset_read(struct kafka_session *s, const struct kafka_iter *w, int64_t now_ms, struct group_offset *ret)
{
    ret->commit_ms = now_ms;
    ret->offset = kin_i64(w->in, "CommittedOffset", -1);
    ret->leader_epoch = kin_i32(w->in, "CommittedLeaderEpoch", -1);
    ret->metadata = kin_string(w->in, "CommittedMetadata");
    if (partition_code(s, w, ret->metadata) != 0)
        return false;
    ret->topic_id = w->topic->id;
    return true;
}

bool kafka_offsets_fit(struct kafka_session *s, const struct kafka_request *rq, struct kv_ctx *kv, struct slice group)
{
    struct kafka_iter w;
    struct group_offset o, was;

    if (!kafka_memory_refuses_growth())
        return true;
    kafka_iter_request(&w, rq, kafka_view(s), NULL);
    while (kafka_iter_next(&w)) {
        bool has;

        if (!kafka_offset_read(s, &w, 0, &o))
            continue;
        has = group_offset_get(kv, group, w.topic->name, (uint32_t)w.index, &was);
        if (!has && !txn_offsets_unstable(kv, group, w.topic->name, (uint32_t)w.index))
            return false;
        if (o.metadata.len > METADATA_SHORT && (!has || o.metadata.len > was.metadata.len))
            return false;
    }
    return true;
}

/* Stores every offset of the request that may be. */
static void store_offsets(struct kafka_session *s, const struct kafka_request *rq, struct partition_guard *g,
                          struct slice group)
{
    bool contested = txn_offsets_any(&g->kv, group);
    struct kafka_iter w;

    kafka_offsets_topic_touch(s->front, group);
    kafka_iter_request(&w, rq, kafka_view(s), NULL);
    while (kafka_iter_next(&w)) {
        struct group_offset o;

        if (!kafka_offset_read(s, &w, g->fx.now_ms, &o))
            continue;
        group_offset_put(&g->kv, group, w.topic->name, (uint32_t)w.index, &o);
        if (contested)
            txn_offsets_invalidate(&g->kv, group, w.topic->name, (uint32_t)w.index);
    }
}

void kafka_put_committed(struct kafka_session *s, const struct kafka_request *rq, int16_t group_code)
{
    struct kafka_reply r;
    struct kafka_iter w;
    struct kout *o = kafka_reply_begin(s, rq, &r);

    kout_i32(o, "ThrottleTimeMs", 0);
    kafka_iter_request(&w, rq, kafka_view(s), o);
    while (kafka_iter_next(&w)) {
        struct slice metadata = kin_string(w.in, "CommittedMetadata");
        bool refused = group_code == KAFKA_ERR_GROUP_AUTHORIZATION_FAILED || group_code == KAFKA_ERR_TRANSACTIONAL_ID_AUTHORIZATION_FAILED;
        int16_t own = refused ? 0 : partition_code(s, &w, metadata);

        kout_i32(o, "PartitionIndex", w.index);
        kout_i16(o, "ErrorCode", own != 0 ? own : group_code);
    }
    kafka_reply_end(s, &r);
}

int kafka_handle_offset_commit(struct kafka_session *s, struct kafka_request *rq)
{
    struct partition_guard g;
    struct group *group;
    struct kin in;
    struct slice id, member, instance;
    int32_t generation;
    uint32_t partition;
    enum group_error err = GROUP_OK;
    int entered;

    kin_init(&in, rq->api->request, rq->version, rq->body);
    id = kin_string(&in, "GroupId");
    generation = kin_i32(&in, "GenerationIdOrMemberEpoch", -1);
    member = kin_string(&in, "MemberId");
    instance = kin_string(&in, "GroupInstanceId");
    partition = kafka_group_partition(s, id);
    entered = kafka_enter_group(s, MAY_READ, id, &g);
    if (entered == KAFKA_RETRY)
        return KAFKA_RETRY;
    if (entered != 0) {
        kafka_put_committed(s, rq, kafka_coordinator_code(entered));
        return KAFKA_DONE;
    }
    group = kafka_group_get(s, &g, partition, id);
    if (group == NULL && generation >= 0) {
        err = GROUP_ERR_ILLEGAL_GENERATION;
    } else if (group == NULL && kafka_memory_refuses_new()) {
        err = GROUP_ERR_NOT_AVAILABLE;
    } else {
        if (group == NULL) { /* a consumer that only keeps its offsets here */
            group = group_add(&s->front->parts[partition].groups, id);
            group->changed = true;
        }
        err = group_may_commit(&s->front->parts[partition].groups, group, member, instance, generation,
                               kafka_now_ms(s));
        if (err == GROUP_OK && !kafka_offsets_fit(s, rq, &g.kv, id))
            err = GROUP_ERR_NOT_AVAILABLE;
        if (err == GROUP_OK)
            store_offsets(s, rq, &g, id);
    }
    if (kafka_group_leave(s->front, &g, partition, group) != 0)
        err = GROUP_ERR_NOT_AVAILABLE;
    else if (g.wrote)
        kafka_hold_for(s, g.main, g.end, g.mark);
    kafka_put_committed(s, rq, kafka_group_code(err));
    return KAFKA_DONE;
}

/* ---- OffsetFetch -------------------------------------------------------------------------------------- */

struct fetched {
    struct kafka_session *s;
    const struct kafka_request *rq;
    struct kout *o;
    struct slice group;
    struct slice member; /* from version 9 on, of the consumer protocol; else data NULL ... */
    int32_t epoch;       /* ... and -1 */
    int16_t refusal;     /* of that member at that epoch */
    const struct kafka_reply *reply;
    struct kv_ctx *kv;
    bool require_stable;   /* KIP-447: no offset is told that an open transaction may replace */
    struct log_hold *hold; /* what is shown is committed when it is told (rule 14) */
};

static void put_offset(struct kout *o, int32_t index, const struct group_offset *at, int16_t code)
{
    kout_i32(o, "PartitionIndex", index);
    kout_i64(o, "CommittedOffset", at == NULL ? -1 : at->offset);
    kout_i32(o, "CommittedLeaderEpoch", at == NULL ? -1 : at->leader_epoch);
    kout_string(o, "Metadata", at == NULL ? slice_str("") : at->metadata);
    kout_i16(o, "ErrorCode", code);
}

static void put_stable(struct fetched *x, struct slice topic, int32_t index, const struct group_offset *at)
{
    if (x->require_stable && txn_offsets_unstable(x->kv, x->group, topic, (uint32_t)index))
        put_offset(x->o, index, NULL, KAFKA_ERR_UNSTABLE_OFFSET_COMMIT);
    else
        put_offset(x->o, index, at, 0);
}

static void put_asked(struct fetched *x, const struct kafka_iter *w)
{
    struct group_offset at;
    int16_t refusal = kafka_topic_refusal(x->s, MAY_DESCRIBE, w->topic, w->ref.name);
    bool found = refusal == 0 && w->topic != NULL && w->index >= 0 && group_offset_get(x->kv, x->group, w->topic->name, (uint32_t)w->index, &at) && at.topic_id == w->topic->id;

    if (refusal == 0 && w->topic != NULL)
        put_stable(x, w->topic->name, w->index, found ? &at : NULL);
    else
        put_offset(x->o, w->index, NULL, refusal == 0 && w->ref.uuid != NULL ? w->code : refusal);
}

/* All offsets of a group, gathered so that those of a topic stand together. */
struct stored_offset {
    struct slice topic;
    uint32_t index;
    struct group_offset at;
};
struct all_offsets {
    const struct topology *view;
    struct stored_offset *rows;
    size_t count, cap;
};

static void gather(struct slice topic, uint32_t index, const struct group_offset *at, void *arg)
{
    struct all_offsets *a = arg;
    const struct topo_topic *t = topo_topic_find(a->view, topic);

    if (t == NULL || t->id != at->topic_id) /* deleted meanwhile; others may be of its successor */
        return;
    if (a->count == a->cap) {
        a->cap = a->cap == 0 ? 16 : a->cap * 2;
        a->rows = mem_realloc(a->rows, a->cap * sizeof(*a->rows));
    }
    a->rows[a->count++] = (struct stored_offset){topic, index, *at};
}

static int compare_rows(const void *x, const void *y)
{
    const struct stored_offset *a = x, *b = y;
    int c = slice_cmp(a->topic, b->topic);

    return c != 0 ? c : (a->index > b->index) - (a->index < b->index);
}

static void put_all_topics(struct fetched *x)
{
    struct all_offsets a = {.view = kafka_view(x->s)};

    group_offset_each(x->kv, x->group, gather, &a);
    if (a.count != 0)
        qsort(a.rows, a.count, sizeof(*a.rows), compare_rows);
    for (size_t i = 0; i < a.count;) {
        const struct topo_topic *t = topo_topic_find(a.view, a.rows[i].topic);
        size_t n = i;

        while (n < a.count && slice_eq(a.rows[n].topic, a.rows[i].topic))
            n++;
        if (!kafka_allows(x->s, RULE_TOPIC, MAY_DESCRIBE, t->name)) {
            i = n;
            continue;
        }
        kout_item(x->o);
        kout_string(x->o, "Name", t->name);
        if (x->rq->version >= 8)
            kout_uuid(x->o, "TopicId", t->uuid);
        kout_array(x->o, "Partitions");
        for (; i < n; i++) {
            kout_item(x->o);
            put_stable(x, t->name, (int32_t)a.rows[i].index, &a.rows[i].at);
        }
        kout_array_end(x->o);
    }
    mem_free(a.rows);
}

static int16_t member_code(struct fetched *x, struct partition_guard *g, uint32_t partition)
{
    const struct group *group = x->member.len == 0 && x->epoch < 0 ? NULL : kafka_group_get(x->s, g, partition, x->group);

    if (group == NULL || group->consumers == NULL)
        return 0;
    return kafka_group_code(consumer_check_epoch(group, x->member, x->epoch));
}

/* One group's topics, `in` being before the array. 0, KAFKA_RETRY, or an ERR_* of the partition. */
static int put_group_topics(struct fetched *x, struct kin *in)
{
    uint32_t partition = kafka_group_partition(x->s, x->group);
    struct partition_guard g;
    int entered = kafka_refusal(x->s, RULE_GROUP, MAY_DESCRIBE, x->group) != 0 ? ERR_AUTH : kafka_enter_for_read(x->s, partition, &g);
    struct kafka_iter w;
    int err;

    if (entered != 0)
        return entered;
    x->kv = &g.kv;
    x->refusal = g.stale ? 0 : member_code(x, &g, partition);
    if (x->refusal != 0) {
        (void)kafka_group_leave(x->s->front, &g, partition, NULL);
        return ERR_FENCED;
    }
    if (kafka_iter_begin(&w, in, kafka_view(x->s), x->o) < 0)
        put_all_topics(x);
    while (kafka_iter_next(&w)) {
        if (kafka_reply_is_too_long(x->reply))
            put_offset(x->o, w.index, NULL, 0); /* it will be dropped */
        else
            put_asked(x, &w);
    }
    err = kafka_group_leave(x->s->front, &g, partition, NULL);
    /* An offset that only this node has may be taken back by a failover, and who read it would have gone on from there. */
    if (err == 0 && log_replicated(g.main))
        log_commit_add_state(&x->hold->commit, g.main, partition_guard_end(&g));
    return err;
}

/* Version 1 has no error beside the topics: without one at each partition a client would take "no offsets" for the answer, and begin
 * at the start or the end. */
static void put_no_offsets(struct fetched *x, struct kin *in, int16_t code)
{
    struct kafka_iter w;

    if (x->rq->version >= 2) {
        kout_array(x->o, "Topics");
        kout_array_end(x->o);
        return;
    }
    kafka_iter_begin(&w, in, NULL, x->o);
    while (kafka_iter_next(&w))
        put_offset(x->o, w.index, NULL, code);
}

/* Nothing was changed: a retry begins anew. */
static int drop_fetched(struct fetched *x, struct kafka_reply *r, int err)
{
    kafka_reply_drop(r);
    log_hold_end(x->hold, 0);
    return err == KAFKA_RETRY ? KAFKA_RETRY : kafka_refuse_answer(x->s);
}

int kafka_handle_offset_fetch(struct kafka_session *s, struct kafka_request *rq)
{
    struct fetched x = {.s = s, .rq = rq, .epoch = -1, .hold = kafka_hold_new(s)};
    struct kafka_reply r;
    struct kin in;
    int err = 0;

    kin_init(&in, rq->api->request, rq->version, rq->body);
    x.require_stable = kin_bool(&in, "RequireStable", false);
    log_hold_begin(x.hold);
    x.o = kafka_reply_begin(s, rq, &r);
    x.reply = &r;
    kout_i32(x.o, "ThrottleTimeMs", 0);
    kin_init(&in, rq->api->request, rq->version, rq->body);
    x.group = kin_string(&in, "GroupId");
    if (rq->version < 8) {
        err = put_group_topics(&x, &in);
        if (err != 0 && err != KAFKA_RETRY)
            put_no_offsets(&x, &in, kafka_coordinator_code(err));
    } else {
        put_no_offsets(&x, &in, 0); /* muted: the version has groups instead */
    }
    if (err == KAFKA_RETRY || kafka_reply_is_too_long(&r))
        return drop_fetched(&x, &r, err);
    kout_i16(x.o, "ErrorCode", kafka_coordinator_code(err));
    if (kin_array(&in, "Groups") > FETCHED_GROUPS_MAX)
        return drop_fetched(&x, &r, ERR_TOO_LARGE);
    kout_array(x.o, "Groups");
    while (kin_item(&in)) {
        kout_item(x.o);
        x.group = kin_string(&in, "GroupId");
        x.member = kin_string(&in, "MemberId");
        x.epoch = kin_i32(&in, "MemberEpoch", -1);
        x.refusal = 0;
        kout_string(x.o, "GroupId", x.group);
        err = put_group_topics(&x, &in);
        if (err == KAFKA_RETRY || kafka_reply_is_too_long(&r))
            return drop_fetched(&x, &r, err);
        if (err != 0)
            put_no_offsets(&x, &in, 0);
        kout_i16(x.o, "ErrorCode", x.refusal != 0 ? x.refusal : kafka_coordinator_code(err));
    }
    kout_array_end(x.o);
    kafka_reply_end(s, &r);
    (void)log_hold_arm(x.hold);
    return KAFKA_DONE;
}

/* ---- OffsetDelete (KIP-496) --------------------------------------------------------------------------- */

/* Whether a member's subscription names the topic: ConsumerProtocolSubscription is int16 version, then an
 * array of names, in every version. */
static bool subscribes(struct slice metadata, struct slice topic)
{
    struct reader r = reader_of(metadata);
    int64_t n;

    (void)reader_be16(&r);
    for (n = kafka_read_len(&r, false); n > 0 && !r.bad; n--)
        if (slice_eq(kafka_read_string(&r, false), topic))
            return true;
    return false;
}

bool kafka_group_subscribes(const struct group *g, struct slice topic)
{
    if (g->consumers != NULL)
        return consumers_subscribe(g, topic);
    if (g->protocol_type == NULL || strcmp(g->protocol_type, "consumer") != 0)
        return false;
    LIST_FOREACH (n, &g->members)
        if (subscribes(group_member_metadata(g, LIST_ENTRY(n, struct group_member, node)), topic))
            return true;
    return false;
}

static int16_t delete_code(const struct group *g)
{
    if (g == NULL || group_is_share(g))
        return KAFKA_ERR_GROUP_ID_NOT_FOUND;
    if (g->state == GROUP_EMPTY || (g->protocol_type != NULL && strcmp(g->protocol_type, "consumer") == 0))
        return 0;
    return KAFKA_ERR_NON_EMPTY_GROUP;
}

static void delete_offsets(struct kafka_session *s, struct partition_guard *g, const struct group *group, struct slice id, struct kin *in, struct kout *o)
{
    struct kafka_iter w;
    int16_t code = 0;

    kafka_offsets_topic_touch(s->front, id);
    kafka_iter_begin(&w, in, NULL, o);
    while (kafka_iter_next(&w)) {
        if (w.first)
            code = kafka_refusal(s, RULE_TOPIC, MAY_READ, w.ref.name);
        if (w.first && code == 0 && kafka_group_subscribes(group, w.ref.name))
            code = KAFKA_ERR_GROUP_SUBSCRIBED_TO_TOPIC;
        if (code == 0) {
            (void)group_offset_delete(&g->kv, id, w.ref.name, (uint32_t)w.index);
            txn_offsets_invalidate(&g->kv, id, w.ref.name, (uint32_t)w.index);
        }
        kout_i32(o, "PartitionIndex", w.index);
        kout_i16(o, "ErrorCode", code);
    }
}

int kafka_handle_offset_delete(struct kafka_session *s, struct kafka_request *rq)
{
    struct partition_guard g;
    struct kafka_reply r;
    struct buf scratch = {0};
    struct group *group = NULL;
    struct kin in;
    struct slice id;
    uint32_t partition;
    int16_t code;
    int entered;

    kin_init(&in, rq->api->request, rq->version, rq->body);
    id = kin_string(&in, "GroupId");
    partition = kafka_group_partition(s, id);
    entered = kafka_enter_group(s, MAY_DELETE, id, &g);
    if (entered == KAFKA_RETRY)
        return KAFKA_RETRY;
    code = kafka_coordinator_code(entered);
    if (entered == 0) {
        group = kafka_group_get(s, &g, partition, id);
        code = delete_code(group);
    }
    kafka_frame_begin(&r, rq, &scratch);
    kout_i16(&r.out, "ErrorCode", code);
    kout_i32(&r.out, "ThrottleTimeMs", 0);
    if (code == 0) {
        delete_offsets(s, &g, group, id, &in, &r.out);
    } else {
        kout_array(&r.out, "Topics");
        kout_array_end(&r.out);
    }
    kafka_frame_end(&r);
    if (entered == 0 && kafka_group_leave(s->front, &g, partition, group) != 0) {
        buf_fini(&scratch);
        return ERR_IO; /* the partition has just failed: the client finds out by asking again */
    }
    if (entered == 0) /* also without a write: a retry finds the offsets gone before that is committed */
        kafka_hold_for(s, g.main, partition_guard_end(&g), g.mark);
    conn_write(s->conn, scratch.data, scratch.len);
    buf_fini(&scratch);
    return KAFKA_DONE;
}

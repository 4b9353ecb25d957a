/* DescribeShareGroupOffsets 0-1, AlterShareGroupOffsets 0, DeleteShareGroupOffsets 0, and the share group
 * part of DeleteGroups. See share.h.
 *
 * Each request runs twice. The first run checks the group and sends RPCs to the leaders; the second builds
 * the response from their results. The first run saves an error code per entry in `notes`. */
#include "protocols/kafka/coordinator/share.h"

#include "base/err.h"
#include "base/mem.h"
#include "cluster/topology/redis_stream_topic.h"
#include "protocols/kafka/access.h"
#include "protocols/kafka/admin.h"
#include "stream/group_consumer_heartbeat.h"
#include "stream/share_state.h"

enum {
    RPCS_MAX = 20000,   /* of a request */
    STEPS_MAX = 200000, /* topics scanned; after that a request starts no further group */
    REQUEST_BYTES_MAX = 1 << 20,
};

/* ---- saved codes and RPC results ---- */

/* Saves the code of one request entry. Returns its index, which is the `nth` of its RPCs. */
static unsigned add_code(struct kafka_session *s, int16_t code)
{
    struct buf *notes = &kafka_asked(s)->notes;

    buf_put_be16(notes, (uint16_t)code);
    return (unsigned)(notes->len / 2 - 1);
}

static void set_code(struct kafka_session *s, unsigned nth, int16_t code)
{
    be16_put(s->asked->notes.data + 2 * (size_t)nth, (uint16_t)code);
}

static int16_t code_at(const struct kafka_session *s, unsigned nth)
{
    return (int16_t)be16_get(s->asked->notes.data + 2 * (size_t)nth);
}

/* The index of the entry's first result, or of a later entry's. */
static unsigned first_result(const struct kafka_rpcs *all, unsigned nth)
{
    unsigned low = 0, high = all->count;

    while (low < high) {
        unsigned middle = low + (high - low) / 2;

        if (all->results[middle]->order.nth < nth)
            low = middle + 1;
        else
            high = middle;
    }
    return low;
}

static int16_t result_code(const struct rpc_result *r)
{
    return rpc_is_retriable(r->code) ? (int16_t)KAFKA_ERR_COORDINATOR_NOT_AVAILABLE : r->code;
}

static int16_t outcome_of(const struct kafka_session *s, unsigned nth)
{
    const struct kafka_rpcs *all = &s->asked->rpcs;
    int16_t code = code_at(s, nth);

    for (unsigned i = first_result(all, nth);
         code == 0 && i < all->count && all->results[i]->order.nth == nth; i++)
        code = result_code(all->results[i]);
    return code;
}

static void put_code(struct kout *o, int16_t code)
{
    kout_i16(o, "ErrorCode", code);
    kout_str(o, "ErrorMessage", code == 0 ? NULL : kafka_error_text(code));
}

static void add_rpc(struct kafka_session *s, struct rpc_args order, const struct topo_topic *t,
                    uint32_t index)
{
    if (t != NULL) {
        order.target.name = t->name;
        order.target.topic_id = t->id;
    }
    order.target.index = index;
    kafka_ask_add(s, &order);
}

static bool has_room(struct kafka_session *s, size_t more)
{
    return kafka_asked(s)->rpcs.count + more <= RPCS_MAX;
}

/* ---- the group ---- */

struct entry {
    struct partition_guard g;
    struct group *group; /* NULL: there is none */
    int16_t code;        /* not 0: the partition was not entered */
};

/* Returns false if the request was parked and will restart. */
static bool enter(struct kafka_session *s, uint32_t operation, struct slice id, struct entry *e)
{
    uint32_t partition = kafka_group_partition(s, id);
    int err;

    e->group = NULL;
    e->code = kafka_share_refusal(s, operation, id);
    if (e->code != 0)
        return true;
    err = operation == MAY_DESCRIBE ? kafka_enter_to_describe(s, partition, &e->g)
                                    : kafka_enter_coordinator(s, partition, &e->g);
    if (err == KAFKA_RETRY)
        return false;
    e->code = kafka_coordinator_code(err);
    if (err == 0)
        e->group = kafka_group_get(s, &e->g, partition, id);
    return true;
}

static int16_t leave(struct kafka_session *s, struct entry *e)
{
    int err = kafka_group_leave(s->front, &e->g, partition_index(e->g.p), e->group);

    if (err == 0 && e->g.wrote)
        kafka_hold_for(s, e->g.main, e->g.end, e->g.mark);
    return kafka_coordinator_code(err);
}

/* Blocks joins, so that an empty share group stays empty. */
static int16_t block_joins(struct kafka_session *s, struct entry *e)
{
    if (!group_is_share(e->group))
        return KAFKA_ERR_GROUP_ID_NOT_FOUND;
    group_tick(&s->front->parts[partition_index(e->g.p)].groups, e->group, kafka_now_ms(s));
    if (e->group->member_count != 0)
        return KAFKA_ERR_NON_EMPTY_GROUP;
    group_block_joins(e->group, kafka_now_ms(s), e->g.fx.now_ms);
    kafka_ask_after_commit(s, &e->g, slice_str(e->group->id));
    return 0;
}

/* Joins stay blocked unless all RPCs are known to have completed. */
static void unblock_joins(struct kafka_session *s, struct group *group)
{
    const struct kafka_rpcs *all = &s->asked->rpcs;

    for (unsigned i = 0; i < all->count; i++)
        if (rpc_is_retriable(all->results[i]->code))
            return;
    if (group_is_share(group))
        group_unblock_joins(group);
}

static struct slice group_of(const struct kafka_request *rq, struct kin *in)
{
    kin_init(in, rq->api->request, rq->version, rq->body);
    return kin_string(in, "GroupId");
}

static int leave_and_send(struct kafka_session *s, struct entry *e)
{
    int16_t code = leave(s, e);

    if (code != 0) {
        set_code(s, 0, code);
        kafka_rpcs_fini(&s->asked->rpcs);
    }
    return kafka_ask_start(s);
}

/* ---- DescribeShareGroupOffsets ---- */

struct query {
    struct kafka_session *s;
    struct rpc_args order;
    size_t *steps;
};

static bool query_topic(uint64_t topic_id, struct slice name, void *arg)
{
    struct query *x = arg;
    const struct topo_topic *t = topo_topic_find(kafka_view(x->s), name);

    ++*x->steps;
    if (t == NULL || t->id != topic_id || !kafka_allows(x->s, RULE_TOPIC, MAY_DESCRIBE, name))
        return false;
    if (!has_room(x->s, t->partitions))
        set_code(x->s, x->order.nth, KAFKA_ERR_INVALID_REQUEST);
    for (uint32_t i = 0; code_at(x->s, x->order.nth) == 0 && i < t->partitions; i++)
        add_rpc(x->s, x->order, t, i);
    return false;
}

/* Saves a code for the group and for each named partition. Returns false if parked. */
static bool query_group(struct kafka_session *s, struct kin *in, size_t *steps)
{
    struct query x = {s, {.kind = RPC_SHARE_READ, .id = kin_string(in, "GroupId")}, steps};
    struct kafka_iter w;
    struct entry e;
    bool all = kafka_iter_begin(&w, in, kafka_view(s), NULL) < 0;

    if (!enter(s, MAY_DESCRIBE, x.order.id, &e))
        return false;
    x.order.nth = add_code(s, e.code);
    if (e.code == 0 && all && (!has_room(s, 1) || *steps > STEPS_MAX))
        set_code(s, x.order.nth, KAFKA_ERR_INVALID_REQUEST);
    else if (e.code == 0 && all)
        share_topic_each(&e.g.kv, x.order.id, query_topic, &x);
    if (e.code == 0 && (e.code = leave(s, &e)) != 0)
        set_code(s, x.order.nth, e.code);
    while (kafka_iter_next(&w)) {
        int16_t code = e.code != 0 ? e.code : kafka_partition_refusal(s, MAY_DESCRIBE, &w);

        if (code == 0 && !has_room(s, 1))
            code = KAFKA_ERR_INVALID_REQUEST;
        /* For a partition that does not exist, Kafka reports no offset instead of an error. */
        x.order.nth = add_code(s, code == KAFKA_ERR_UNKNOWN_TOPIC_OR_PARTITION ? (int16_t)0 : code);
        if (code == 0)
            add_rpc(s, x.order, w.topic, (uint32_t)w.index);
    }
    return true;
}

/* `r` is NULL if no RPC was sent. */
static void put_position(struct kafka_session *s, struct kout *o, int32_t index, const struct rpc_result *r,
                         int16_t code)
{
    bool known = r != NULL && r->code == 0;

    kout_item(o);
    kout_i32(o, "PartitionIndex", index);
    kout_i64(o, "StartOffset", known ? r->offset : -1);
    kout_i32(o, "LeaderEpoch", known ? kafka_leadership_of(s, rpc_partition(s->front, &r->order)).epoch : -1);
    kout_i64(o, "Lag", known ? r->lag : -1);
    put_code(o, r != NULL ? result_code(r) : code);
}

static void put_topic(struct kafka_session *s, struct kout *o, struct slice name, bool first)
{
    const struct topo_topic *t = topo_topic_find(kafka_view(s), name);

    if (!first)
        kout_array_end(o);
    kout_item(o);
    kout_string(o, "TopicName", name);
    kout_uuid(o, "TopicId", t != NULL && kafka_allows(s, RULE_TOPIC, MAY_DESCRIBE, name) ? t->uuid : NULL);
    kout_array(o, "Partitions");
}

static void put_group(struct kafka_session *s, struct kin *in, struct kout *o, unsigned *nth)
{
    const struct kafka_rpcs *all = &s->asked->rpcs;
    int16_t code = code_at(s, *nth);
    struct kafka_iter w;
    bool first = true;

    kout_item(o);
    kout_string(o, "GroupId", kin_string(in, "GroupId"));
    kout_array(o, "Topics");
    for (unsigned i = first_result(all, *nth);
         code == 0 && i < all->count && all->results[i]->order.nth == *nth; i++) {
        const struct rpc_result *r = all->results[i];

        if (r->order.target.index == 0)
            put_topic(s, o, r->order.target.name, first);
        first = false;
        put_position(s, o, (int32_t)r->order.target.index, r, 0);
    }
    kafka_iter_begin(&w, in, NULL, NULL);
    for (++*nth; kafka_iter_next(&w); ++*nth) {
        unsigned i = first_result(all, *nth);

        if (code != 0)
            continue;
        if (w.first)
            put_topic(s, o, w.ref.name, first);
        first = false;
        put_position(s, o, w.index,
                     i < all->count && all->results[i]->order.nth == *nth ? all->results[i] : NULL,
                     code_at(s, *nth));
    }
    if (!first)
        kout_array_end(o);
    kout_array_end(o);
    put_code(o, code);
}

int kafka_handle_describe_share_group_offsets(struct kafka_session *s, struct kafka_request *rq)
{
    struct kafka_reply r;
    unsigned nth = 0;
    struct kout *o;
    struct kin in;

    if (s->asked == NULL) {
        size_t steps = 0;

        kin_init(&in, rq->api->request, rq->version, rq->body);
        if (kin_array(&in, "Groups") > KAFKA_ADMIN_ITEMS_MAX || rq->body.len > REQUEST_BYTES_MAX)
            return ERR_TOO_LARGE;
        while (kin_item(&in))
            if (!query_group(s, &in, &steps)) {
                kafka_ask_drop(s);
                return KAFKA_RETRY;
            }
        if (kafka_ask_start(s) != 0)
            return KAFKA_RETRY;
    }
    kin_init(&in, rq->api->request, rq->version, rq->body);
    (void)kin_array(&in, "Groups");
    o = kafka_reply_begin(s, rq, &r);
    kout_i32(o, "ThrottleTimeMs", 0);
    kout_array(o, "Groups");
    while (kin_item(&in))
        put_group(s, &in, o, &nth);
    kout_array_end(o);
    kafka_reply_end(s, &r);
    return KAFKA_DONE;
}

/* ---- AlterShareGroupOffsets: saves a code for the group and for each partition ---- */

/* As in Kafka, this makes the group if there is none. */
static int start_set(struct kafka_session *s, const struct kafka_request *rq)
{
    struct kin in;
    struct rpc_args order = {.kind = RPC_SHARE_SET, .id = group_of(rq, &in)};
    struct kafka_iter w;
    struct entry e;

    if (!enter(s, MAY_READ, order.id, &e))
        return KAFKA_RETRY;
    (void)add_code(s, e.code);
    if (e.code != 0)
        return 0;
    if (e.group == NULL)
        e.group = group_add(&s->front->parts[partition_index(e.g.p)].groups, order.id);
    (void)group_make_share(e.group);
    set_code(s, 0, block_joins(s, &e));
    kafka_iter_begin(&w, &in, kafka_view(s), NULL);
    while (code_at(s, 0) == 0 && kafka_iter_next(&w)) {
        int16_t code = kafka_partition_refusal(s, MAY_READ, &w);

        order.offset = kin_i64(&in, "StartOffset", -1);
        if (code == 0 && (order.offset < 0 || !has_room(s, 1)))
            code = KAFKA_ERR_INVALID_REQUEST;
        order.nth = add_code(s, code);
        if (code != 0)
            continue;
        share_topic_add(&e.g.kv, order.id, w.topic->id, w.topic->name);
        add_rpc(s, order, w.topic, (uint32_t)w.index);
    }
    return leave_and_send(s, &e);
}

int kafka_handle_alter_share_group_offsets(struct kafka_session *s, struct kafka_request *rq)
{
    struct kafka_reply r;
    struct kafka_iter w;
    struct entry e;
    struct kout *o;
    struct kin in;
    struct slice id = group_of(rq, &in);
    bool first = true;

    if (rq->body.len > REQUEST_BYTES_MAX)
        return ERR_TOO_LARGE;
    if (s->asked == NULL && start_set(s, rq) != 0)
        return KAFKA_RETRY;
    if (code_at(s, 0) == 0) {
        if (!enter(s, MAY_READ, id, &e))
            return KAFKA_RETRY;
        unblock_joins(s, e.group);
        set_code(s, 0, e.code != 0 ? e.code : leave(s, &e));
    }
    o = kafka_reply_begin(s, rq, &r);
    kout_i32(o, "ThrottleTimeMs", 0);
    put_code(o, code_at(s, 0));
    kout_array(o, "Responses");
    kafka_iter_begin(&w, &in, NULL, NULL);
    while (code_at(s, 0) == 0 && kafka_iter_next(&w)) {
        if (w.first)
            put_topic(s, o, w.ref.name, first);
        first = false;
        kout_item(o);
        kout_i32(o, "PartitionIndex", w.index);
        put_code(o, outcome_of(s, w.nth + 1));
    }
    if (!first)
        kout_array_end(o);
    kout_array_end(o);
    kafka_reply_end(s, &r);
    return KAFKA_DONE;
}

/* ---- erasing: one RPC per GoMsg partition that owns part of the topic ---- */

struct owners {
    const struct topology *view;
    bool *has_state; /* owned; of each partition */
    uint32_t count;
    size_t steps;
};

static struct owners no_owners(const struct kafka_session *s)
{
    const struct topology *v = kafka_view(s);

    return (struct owners){.view = v, .has_state = mem_calloc(v->total_partitions, sizeof(bool))};
}

static bool mark_owners(uint64_t topic_id, struct slice name, void *arg)
{
    struct owners *x = arg;
    const struct topo_topic *t = topo_topic_find(x->view, name);

    x->steps += t == NULL ? 1 : t->partitions;
    for (uint32_t i = 0; t != NULL && t->id == topic_id && i < t->partitions; i++) {
        bool *has = &x->has_state[topo_topic_home(t, i)];

        x->count += !*has;
        *has = true;
    }
    return false;
}

static int16_t erase_topic(struct kafka_session *s, struct rpc_args order, const struct topo_topic *t)
{
    struct owners x = no_owners(s);
    int16_t code;

    (void)mark_owners(t->id, t->name, &x);
    code = has_room(s, x.count) ? 0 : KAFKA_ERR_INVALID_REQUEST;
    order.nth = add_code(s, code);
    for (uint32_t i = 0; code == 0 && i < x.view->total_partitions; i++)
        if (x.has_state[i])
            add_rpc(s, order, t, i);
    mem_free(x.has_state);
    return code;
}

/* DeleteShareGroupOffsets: saves a code for the group and for each topic. */
static int start_erase(struct kafka_session *s, const struct kafka_request *rq)
{
    struct kin in;
    struct rpc_args order = {.kind = RPC_SHARE_ERASE, .id = group_of(rq, &in)};
    struct entry e;

    if (!enter(s, MAY_DELETE, order.id, &e))
        return KAFKA_RETRY;
    (void)add_code(s, e.code);
    if (e.code != 0)
        return 0;
    set_code(s, 0, block_joins(s, &e));
    (void)kin_array(&in, "Topics");
    for (bool full = false; code_at(s, 0) == 0 && kin_item(&in);) {
        struct slice name = kin_string(&in, "TopicName");
        const struct topo_topic *t = topo_topic_find(kafka_view(s), name);
        int16_t code = kafka_topic_refusal(s, MAY_READ, t, name);

        if (code == 0 && (t == NULL || !share_topic_is_known(&e.g.kv, order.id, t->id, name)))
            code = KAFKA_ERR_UNKNOWN_TOPIC_OR_PARTITION;
        if (code == 0 && full)
            code = KAFKA_ERR_INVALID_REQUEST;
        if (code != 0)
            (void)add_code(s, code);
        else
            full = erase_topic(s, order, t) != 0;
    }
    return leave_and_send(s, &e);
}

/* A topic stays registered if a member has joined meanwhile, because there may be new state. */
static int16_t forget_erased(struct kafka_session *s, struct entry *e, struct slice id)
{
    const struct kafka_rpcs *all = &s->asked->rpcs;

    unblock_joins(s, e->group);
    for (unsigned i = 0; i < all->count && e->group != NULL && e->group->member_count == 0; i++) {
        const struct rpc_args *order = &all->results[i]->order;

        if (first_result(all, order->nth) == i && outcome_of(s, order->nth) == 0)
            share_topic_remove(&e->g.kv, id, order->target.topic_id);
    }
    return leave(s, e);
}

int kafka_handle_delete_share_group_offsets(struct kafka_session *s, struct kafka_request *rq)
{
    struct kafka_reply r;
    struct entry e;
    struct kout *o;
    struct kin in;
    struct slice id = group_of(rq, &in);

    if (kin_array(&in, "Topics") > KAFKA_ADMIN_ITEMS_MAX)
        return ERR_TOO_LARGE;
    if (s->asked == NULL && start_erase(s, rq) != 0)
        return KAFKA_RETRY;
    if (code_at(s, 0) == 0) {
        if (!enter(s, MAY_DELETE, id, &e))
            return KAFKA_RETRY;
        set_code(s, 0, e.code != 0 ? e.code : forget_erased(s, &e, id));
    }
    o = kafka_reply_begin(s, rq, &r);
    kout_i32(o, "ThrottleTimeMs", 0);
    put_code(o, code_at(s, 0));
    kout_array(o, "Responses");
    for (unsigned nth = 1; code_at(s, 0) == 0 && kin_item(&in); nth++) {
        struct slice name = kin_string(&in, "TopicName");
        const struct topo_topic *t = topo_topic_find(kafka_view(s), name);

        kout_item(o);
        kout_string(o, "TopicName", name);
        kout_uuid(o, "TopicId", t != NULL && code_at(s, nth) == 0 ? t->uuid : NULL);
        put_code(o, outcome_of(s, nth));
    }
    kout_array_end(o);
    kafka_reply_end(s, &r);
    return KAFKA_DONE;
}

/* ---- DeleteGroups: saves a code for each group ---- */

static int16_t erase_group(struct kafka_session *s, struct entry *e, struct rpc_args order, size_t *steps)
{
    struct owners x;
    int16_t code = block_joins(s, e);

    if (code != 0)
        return code;
    x = no_owners(s);
    share_topic_each(&e->g.kv, order.id, mark_owners, &x);
    *steps += x.steps + x.view->total_partitions;
    if (!has_room(s, x.count))
        code = KAFKA_ERR_COORDINATOR_LOAD_IN_PROGRESS; /* clients retry the rest */
    for (uint32_t i = 0; code == 0 && i < x.view->total_partitions; i++)
        if (x.has_state[i])
            add_rpc(s, order, NULL, i);
    mem_free(x.has_state);
    return code;
}

int kafka_share_erase_groups(struct kafka_session *s, const struct kafka_request *rq)
{
    size_t steps = 0;
    struct kin in;

    if (s->asked != NULL)
        return 0;
    kin_init(&in, rq->api->request, rq->version, rq->body);
    for (int64_t n = kin_list(&in, "GroupsNames"); n > 0; n--) {
        struct rpc_args order = {.kind = RPC_SHARE_ERASE, .id = kin_elem_string(&in)};
        struct entry e;

        order.nth = add_code(s, KAFKA_ERR_COORDINATOR_LOAD_IN_PROGRESS);
        if (steps > STEPS_MAX || !kafka_allows(s, RULE_GROUP, MAY_DELETE, order.id))
            continue;
        if (!enter(s, MAY_DELETE, order.id, &e)) {
            kafka_ask_drop(s);
            return KAFKA_RETRY;
        }
        if (e.code != 0)
            continue;
        if (group_is_share(e.group) && erase_group(s, &e, order, &steps) == 0)
            set_code(s, order.nth, 0);
        (void)leave(s, &e);
    }
    return kafka_ask_start(s);
}

int16_t kafka_share_end_group(struct kafka_session *s, struct partition_guard *g, struct slice id,
                              unsigned nth)
{
    int16_t code = outcome_of(s, nth);

    if (code == 0)
        share_topic_remove(&g->kv, id, 0);
    return code;
}

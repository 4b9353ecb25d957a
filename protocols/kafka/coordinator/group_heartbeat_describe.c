/* ConsumerGroupHeartbeat 0-1 and ConsumerGroupDescribe 0-1 (KIP-848), and ShareGroupHeartbeat 1 and
 * ShareGroupDescribe 1 (KIP-932), on top of stream/group_consumer_heartbeat.h. A response with an epoch or an
 * assignment is sent only after the group's state is committed (rule 14, coordinators), because the next
 * coordinator must know every partition that a member was given. */
#include "protocols/kafka/access.h"
#include "protocols/kafka/admin/group_configs.h"
#include "protocols/kafka/memory_limits.h"
#include "protocols/kafka/coordinator/share.h"
#include "protocols/kafka/time_slicing.h"

#include <stdio.h>

#include "base/err.h"
#include "base/mem.h"
#include "base/rand.h"
#include "protocols/kafka/coordinator/streams_responses.h"
#include "stream/group_consumer_heartbeat.h"
#include "stream/topic_regex.h"

enum {
    TEXT_MAX = INT16_MAX, /* ids are also sent in versions with 16-bit string lengths */
    SEARCHING_INTERVAL_MS = 10,
    WAITING_INTERVAL_MS = 500,
};

/* ---- topics, for the engine ---- */

static bool find_topic(void *s, struct slice name, struct group_topic *ret)
{
    const struct topo_topic *t = topo_topic_find(kafka_view(s), name);

    if (t != NULL)
        *ret = (struct group_topic){t->id, t->uuid, t->name, t->partitions};
    return t != NULL;
}

static struct slice topic_after(void *s, struct slice name)
{
    const struct topo_topic *t = topo_topic_after(kafka_view(s), name);

    return t == NULL ? SLICE_NONE : t->name;
}

static bool may_see_topic(void *s, struct slice name)
{
    return kafka_allows(s, RULE_TOPIC, MAY_DESCRIBE, name);
}

void kafka_group_topics(struct kafka_session *s, struct group_topics *ret)
{
    const struct topology *v = kafka_view(s);

    *ret = (struct group_topics){(v->rights_index << 24) + v->topic_changes + 1, find_topic, topic_after,
                                 may_see_topic, s};
}

static void put_assignment(struct kout *o, const char *field, const struct consumers *cs,
                           const struct tp_set *tp_set, bool with_names)
{
    kout_struct(o, field);
    kout_array(o, "TopicPartitions");
    for (uint32_t i = 0; i < tp_set->count;) {
        const struct consumer_topic *t = consumer_topic_find(cs, tp_topic(tp_set->keys[i]));

        kout_item(o);
        kout_uuid(o, "TopicId", t->uuid);
        if (with_names)
            kout_str(o, "TopicName", t->name);
        kout_list(o, "Partitions");
        for (; i < tp_set->count && tp_topic(tp_set->keys[i]) == t->id; i++)
            kout_elem_i32(o, (int32_t)tp_index(tp_set->keys[i]));
        kout_list_end(o);
    }
    kout_array_end(o);
    kout_struct_end(o);
}

/* ---- ConsumerGroupHeartbeat ---- */

struct heartbeat {
    struct slice group, assignor;
    struct consumer_heartbeat h;
    struct group_topics topics;
    struct kafka_group_times times;
    int64_t name_count, owned_topics; /* -1: null */
    struct buf names;
    struct tp_set owned;
    char host[112], new_id[33], why[200];
};

static void read_names(struct kin *in, struct heartbeat *q)
{
    struct slice *names;

    q->name_count = kin_list(in, "SubscribedTopicNames");
    if (q->name_count < 0 || q->name_count > CONSUMER_NAMES_MAX) {
        for (int64_t i = 0; i < q->name_count; i++)
            (void)kin_elem_string(in);
        return;
    }
    names = mem_calloc((size_t)q->name_count + 1, sizeof(*names));
    for (int64_t i = 0; i < q->name_count; i++)
        names[i] = kin_elem_string(in);
    q->h.names = consumer_names(names, (size_t)q->name_count, &q->names);
    mem_free(names);
}

/* Ignores partitions that do not exist. Returns false if there are more than a member can own. */
static bool read_owned(const struct kafka_session *s, struct kin *in, struct heartbeat *q)
{
    q->owned_topics = kin_array(in, "TopicPartitions");
    while (kin_item(in)) {
        const struct topo_topic *t = topo_topic_by_uuid(kafka_view(s), kin_uuid(in, "TopicId"));
        int64_t n = kin_list(in, "Partitions");

        if (q->owned.count + n > 1 << TP_INDEX_BITS)
            return false;
        for (; n > 0; n--) {
            uint32_t index = (uint32_t)kin_elem_i32(in);

            if (t != NULL && index < t->partitions)
                tp_set_push(&q->owned, tp_key(t->id, index));
        }
    }
    tp_set_sort(&q->owned);
    q->h.owned = q->owned_topics < 0 ? NULL : &q->owned;
    return true;
}

static void parse_client(struct kafka_session *s, const struct kafka_request *rq, struct heartbeat *q)
{
    kafka_client_host(s, q->host, sizeof(q->host));
    q->h.client_host = slice_str(q->host);
    q->h.client_id = rq->client_id.data == NULL ? slice_str("") : rq->client_id;
    q->h.topics = &q->topics;
}

static bool parse_heartbeat(struct kafka_session *s, const struct kafka_request *rq, struct heartbeat *q)
{
    struct consumer_heartbeat *h = &q->h;
    struct kin in;

    kin_init(&in, rq->api->request, rq->version, rq->body);
    q->group = kin_string(&in, "GroupId");
    h->member_id = kin_string(&in, "MemberId");
    h->epoch = kin_i32(&in, "MemberEpoch", 0);
    h->instance = kin_string(&in, "InstanceId");
    h->rack = kin_string(&in, "RackId");
    h->rebalance_timeout_ms = kin_i32(&in, "RebalanceTimeoutMs", -1);
    read_names(&in, q);
    h->regex = kin_string(&in, "SubscribedTopicRegex");
    q->assignor = kin_string(&in, "ServerAssignor");
    for (enum consumer_assignor a = ASSIGNOR_UNIFORM; a <= ASSIGNOR_RANGE; a++)
        if (slice_eq(q->assignor, slice_str(consumer_assignor_name(a))))
            h->assignor = a;
    if (rq->version == 0 && h->epoch == CONSUMER_EPOCH_JOIN && h->member_id.len == 0) {
        uint64_t bits[2]; /* from version 1 on, the client picks its id (KIP-1082) */

        rand_secure(bits, sizeof(bits));
        snprintf(q->new_id, sizeof(q->new_id), "%016llx%016llx", (unsigned long long)bits[0],
                 (unsigned long long)bits[1]);
        h->member_id = slice_str(q->new_id);
    }
    parse_client(s, rq, q);
    return read_owned(s, &in, q);
}

static bool is_text(struct slice s)
{
    return s.len == 0 || (s.len <= TEXT_MAX && memchr(s.data, 0, s.len) == NULL);
}

/* Returns Kafka's error text for an invalid request, or NULL. */
static const char *validate(const struct heartbeat *q)
{
    const struct consumer_heartbeat *h = &q->h;

    if (h->member_id.len == 0)
        return "MemberId can't be empty.";
    if (q->group.len == 0)
        return "GroupId can't be empty.";
    if (h->instance.data != NULL && h->instance.len == 0)
        return "InstanceId can't be empty.";
    if (!is_text(q->group) || !is_text(h->member_id) || !is_text(h->instance) || !is_text(h->rack) ||
        !is_text(h->regex))
        return "Ids and patterns may have at most 32767 bytes, none of them NUL.";
    if (q->name_count > CONSUMER_NAMES_MAX || q->names.len > (size_t)CONSUMER_NAMES_MAX * 256)
        return "SubscribedTopicNames has too many names.";
    if (h->sharing && q->group.len > SHARE_ID_MAX)
        return "The GroupId of a share group may have at most 1024 bytes.";
    if (h->epoch < (h->sharing ? CONSUMER_EPOCH_LEAVE : CONSUMER_EPOCH_LEAVE_STATIC))
        return "MemberEpoch is invalid.";
    if (h->epoch == CONSUMER_EPOCH_LEAVE_STATIC && h->instance.data == NULL)
        return "InstanceId can't be null.";
    if (h->epoch != CONSUMER_EPOCH_JOIN)
        return NULL;
    if (h->sharing)
        return q->name_count > 0 ? NULL : "SubscribedTopicNames must be set in first request.";
    if (h->rebalance_timeout_ms < 0)
        return "RebalanceTimeoutMs must be provided in first request.";
    if (q->owned_topics != 0)
        return "TopicPartitions must be empty when (re-)joining.";
    if (q->name_count < 0 && h->regex.data == NULL)
        return "Either SubscribedTopicNames or SubscribedTopicRegex must be non-null when (re-)joining.";
    return NULL;
}

static int16_t regex_code(struct heartbeat *q)
{
    const char *why = NULL;

    if (q->h.regex.len != 0)
        topic_pattern_free(topic_pattern_new(q->h.regex, &why));
    if (why == NULL)
        return 0;
    snprintf(q->why, sizeof(q->why), "SubscribedTopicRegex `%.*s` is not a valid regular expression: %s.",
             (int)MIN_OF(q->h.regex.len, (size_t)80), (const char *)q->h.regex.data, why);
    return KAFKA_ERR_INVALID_REGULAR_EXPRESSION;
}

static int16_t check_heartbeat(struct kafka_session *s, struct heartbeat *q)
{
    int16_t code = kafka_refusal(s, RULE_GROUP, MAY_READ, q->group);
    const char *why = validate(q);

    for (struct reader r = reader_of(buf_slice(&q->names)); code == 0 && reader_left(&r) != 0;)
        code = kafka_refusal(s, RULE_TOPIC, MAY_DESCRIBE, reader_lslice(&r));
    if (code != 0)
        return code;
    if (why != NULL) {
        snprintf(q->why, sizeof(q->why), "%s", why);
        return KAFKA_ERR_INVALID_REQUEST;
    }
    if (q->assignor.data != NULL && q->h.assignor == ASSIGNOR_ANY) {
        snprintf(q->why, sizeof(q->why),
                 "ServerAssignor %.*s is not supported. Supported assignors: uniform, range.",
                 (int)MIN_OF(q->assignor.len, (size_t)80), (const char *)q->assignor.data);
        return KAFKA_ERR_UNSUPPORTED_ASSIGNOR;
    }
    return regex_code(q);
}

static int refuse_heartbeat(struct kafka_session *s, const struct kafka_request *rq, int16_t code,
                            const char *why)
{
    struct kafka_reply r;
    struct kout *o = kafka_reply_begin(s, rq, &r);

    kout_i32(o, "ThrottleTimeMs", 0);
    kout_i16(o, "ErrorCode", code);
    kout_str(o, "ErrorMessage", why[0] != '\0' ? why : kafka_error_text(code));
    kout_str(o, "MemberId", NULL);
    kout_i32(o, "MemberEpoch", 0);
    kout_i32(o, "HeartbeatIntervalMs", 0);
    kout_struct_null(o, "Assignment");
    kafka_reply_end(s, &r);
    return KAFKA_DONE;
}

/* A waiting member sends heartbeats more often, which shortens rebalances. */
static int32_t interval_ms(int32_t usual, const struct consumer_response *a)
{
    return MIN_OF(usual, a->searching ? SEARCHING_INTERVAL_MS : a->waiting ? WAITING_INTERVAL_MS : usual);
}

static void encode_answer(const struct kafka_request *rq, const struct heartbeat *q,
                          const struct group *group, const struct consumer_response *a, struct buf *out)
{
    struct kafka_reply r;

    kafka_frame_begin(&r, rq, out);
    kout_i32(&r.out, "ThrottleTimeMs", 0);
    kout_i16(&r.out, "ErrorCode", 0);
    kout_str(&r.out, "ErrorMessage", NULL);
    kout_string(&r.out, "MemberId", q->h.member_id);
    kout_i32(&r.out, "MemberEpoch", a->epoch);
    kout_i32(&r.out, "HeartbeatIntervalMs", interval_ms(q->times.heartbeat_ms, a));
    if (a->assignment != NULL)
        put_assignment(&r.out, "Assignment", group->consumers, a->assignment, false);
    else
        kout_struct_null(&r.out, "Assignment");
    kafka_frame_end(&r);
}

static const char *other_type(const struct heartbeat *q, const struct group *g)
{
    if (q->h.sharing)
        return "The group is not a share group.";
    if (group_is_share(g) || group_is_streams(g))
        return "The group is not a consumer group.";
    return "The group is a classic one whose members are not consumers, or whose assignor sends them user "
           "data.";
}

static int apply_heartbeat(struct kafka_session *s, const struct kafka_request *rq, struct heartbeat *q)
{
    uint32_t partition = kafka_group_partition(s, q->group);
    struct groups *groups = &s->front->parts[partition].groups;
    enum group_error err = GROUP_ERR_UNKNOWN_MEMBER;
    struct consumer_response answer = {0};
    struct partition_guard g;
    struct buf reply = {0};
    struct group *group;
    const char *why;
    int left, entered = kafka_enter_coordinator(s, partition, &g);

    if (entered == KAFKA_RETRY)
        return KAFKA_RETRY;
    if (entered != 0)
        return refuse_heartbeat(s, rq, kafka_coordinator_code(entered), "");
    kafka_group_topics(s, &q->topics);
    q->times = kafka_group_times(s, q->group, q->h.sharing);
    q->h.session_timeout_ms = q->times.session_ms;
    group = kafka_group_get(s, &g, partition, q->group);
    if (q->h.epoch == CONSUMER_EPOCH_JOIN &&
        (group == NULL ? kafka_memory_refuses_new()
                       : !kafka_member_fits(group, q->h.member_id, q->h.instance)))
        err = GROUP_ERR_NOT_AVAILABLE;
    else if (group == NULL && q->h.epoch == CONSUMER_EPOCH_JOIN)
        group = group_add(groups, q->group);
    if (group != NULL && err != GROUP_ERR_NOT_AVAILABLE)
        err = consumer_heartbeat(groups, group, &q->h, kafka_now_ms(s), &answer);
    if (err == GROUP_OK)
        encode_answer(rq, q, group, &answer, &reply);
    why = err == GROUP_ERR_OTHER_TYPE ? other_type(q, group) : "";
    left = kafka_group_leave(s->front, &g, partition, group);
    if (left == 0 && err == GROUP_OK) {
        if (g.wrote || answer.assignment != NULL)
            kafka_hold_for(s, g.main, partition_guard_end(&g), g.mark);
        conn_write(s->conn, reply.data, reply.len);
    } else if (left != 0) {
        (void)refuse_heartbeat(s, rq, kafka_coordinator_code(left), "");
    } else {
        (void)refuse_heartbeat(s, rq, kafka_group_code(err), why);
    }
    buf_fini(&reply);
    return KAFKA_DONE;
}

int kafka_handle_consumer_group_heartbeat(struct kafka_session *s, struct kafka_request *rq)
{
    struct heartbeat q = {0};
    int outcome = ERR_TOO_LARGE;

    if (parse_heartbeat(s, rq, &q)) {
        int16_t code = check_heartbeat(s, &q);

        outcome = code != 0 ? refuse_heartbeat(s, rq, code, q.why) : apply_heartbeat(s, rq, &q);
    }
    buf_fini(&q.names);
    tp_set_fini(&q.owned);
    return outcome;
}

int kafka_handle_share_group_heartbeat(struct kafka_session *s, struct kafka_request *rq)
{
    struct heartbeat q = {.h = {.sharing = true, .rebalance_timeout_ms = -1}};
    struct kin in;
    int16_t code;
    int outcome;

    kin_init(&in, rq->api->request, rq->version, rq->body);
    q.group = kin_string(&in, "GroupId");
    q.h.member_id = kin_string(&in, "MemberId");
    q.h.epoch = kin_i32(&in, "MemberEpoch", 0);
    q.h.rack = kin_string(&in, "RackId");
    read_names(&in, &q);
    parse_client(s, rq, &q);
    code = check_heartbeat(s, &q);
    outcome = code != 0 ? refuse_heartbeat(s, rq, code, q.why) : apply_heartbeat(s, rq, &q);
    buf_fini(&q.names);
    return outcome;
}

/* ---- ConsumerGroupDescribe, ShareGroupDescribe and StreamsGroupDescribe ---- */

static void put_member(struct kout *o, const struct group *g, const struct group_member *m)
{
    const struct consumer *c = m->consumer;

    kout_item(o);
    kout_str(o, "MemberId", m->id);
    if (!group_is_share(g))
        kout_str(o, "InstanceId", m->instance);
    kout_str(o, "RackId", c->rack);
    kout_i32(o, "MemberEpoch", c->epoch);
    kout_str(o, "ClientId", m->client_id);
    kout_str(o, "ClientHost", m->client_host);
    kout_list(o, "SubscribedTopicNames");
    for (struct reader r = reader_of(buf_slice(&c->subscription->names)); reader_left(&r) != 0 && !r.bad;)
        kout_elem_string(o, reader_lslice(&r));
    kout_list_end(o);
    if (group_is_share(g)) {
        put_assignment(o, "Assignment", g->consumers, &c->assigned, true);
        return;
    }
    kout_str(o, "SubscribedTopicRegex", c->subscription->regex);
    put_assignment(o, "Assignment", g->consumers, &c->assigned, true);
    put_assignment(o, "TargetAssignment", g->consumers, &c->target, true);
    kout_i8(o, "MemberType", consumer_is_classic(m) ? 0 : 1);
}

/* If `g` is NULL, `code` has the error. */
static void put_group(struct kout *o, struct slice id, int16_t code, const char *why, const struct group *g,
                      int32_t operations)
{
    kout_item(o);
    kout_i16(o, "ErrorCode", code);
    kout_str(o, "ErrorMessage", why);
    kout_string(o, "GroupId", id);
    kout_str(o, "GroupState", g == NULL ? "" : consumers_state_name(g));
    kout_i32(o, "GroupEpoch", g == NULL ? 0 : g->generation);
    kout_i32(o, "AssignmentEpoch", g == NULL ? 0 : g->consumers->assignment_epoch);
    kout_str(o, "AssignorName",
             g == NULL           ? ""
             : group_is_share(g) ? "simple"
                                 : consumer_assignor_name(g->consumers->assignor));
    kout_array(o, "Members");
    if (g != NULL)
        LIST_FOREACH (n, &g->members)
            put_member(o, g, LIST_ENTRY(n, struct group_member, node));
    kout_array_end(o);
    kout_i32(o, "AuthorizedOperations", operations);
}

static void describe(struct kafka_session *s, struct kout *o, struct slice id, const struct group *g,
                     bool operations, bool sharing)
{
    const char *why = NULL;
    int16_t code = 0;

    if (g == NULL || g->consumers == NULL || group_is_streams(g) ||
        g->consumers->sharing != sharing) { /* clients then try DescribeGroups */
        code = KAFKA_ERR_GROUP_ID_NOT_FOUND;
        why = g == NULL ? kafka_error_text(code)
              : sharing ? "The group is not a share group."
                        : "The group is not a consumer group.";
    }
    for (uint32_t i = 0; code == 0 && i < g->consumers->topic_count; i++) {
        code = kafka_refusal(s, RULE_TOPIC, MAY_DESCRIBE, slice_str(g->consumers->topics[i].name));
        why = code == 0 ? NULL
                        : "The group has described topic(s) that the client is not authorized to describe.";
    }
    put_group(o, id, code, why, code == 0 ? g : NULL,
              code == 0 && operations ? kafka_authorized_operations(s, RULE_GROUP, id) : KAFKA_NOT_ASKED);
}

struct description {
    struct kafka_turns turns;
    int64_t left;
    bool operations;
};

static void description_free(struct kafka_turns *t)
{
    mem_free(CONTAINER_OF(t, struct description, turns));
}

int kafka_handle_consumer_group_describe(struct kafka_session *s, struct kafka_request *rq)
{
    struct description *d;
    struct kin flags;

    if (s->turns == NULL) {
        kin_init(&flags, rq->api->request, rq->version, rq->body);
        if (kin_list(&flags, "GroupIds") > KAFKA_ADMIN_ITEMS_MAX)
            return ERR_TOO_LARGE;
        d = mem_zalloc(sizeof(*d));
        kafka_turns_begin(s, rq, &d->turns, description_free);
        kin_init(&flags, rq->api->request, rq->version, rq->body);
        d->operations = kin_bool(&flags, "IncludeAuthorizedOperations", false);
        d->left = kin_list(&d->turns.in, "GroupIds");
        kout_i32(&d->turns.reply.out, "ThrottleTimeMs", 0);
        kout_array(&d->turns.reply.out, "Groups");
    }
    d = CONTAINER_OF(kafka_turns_resume(s, rq), struct description, turns);
    while (d->left > 0) {
        struct kin next = d->turns.in;
        struct slice id = kin_elem_string(&next);
        uint32_t partition = kafka_group_partition(s, id);
        const struct group *group;
        struct partition_guard g;
        int entered = kafka_enter_group(s, MAY_DESCRIBE, id, &g);

        if (entered == KAFKA_RETRY)
            return KAFKA_RETRY;
        group = entered == 0 ? kafka_group_get(s, &g, partition, id) : NULL;
        if (rq->api->key == KAFKA_API_STREAMS_GROUP_DESCRIBE)
            streams_put_description(s, &d->turns.reply.out, id, kafka_coordinator_code(entered), group,
                                    d->operations);
        else if (entered == 0)
            describe(s, &d->turns.reply.out, id, group, d->operations,
                     rq->api->key == KAFKA_API_SHARE_GROUP_DESCRIBE);
        else
            put_group(&d->turns.reply.out, id, kafka_coordinator_code(entered), NULL, NULL, KAFKA_NOT_ASKED);
        if (entered == 0)
            (void)kafka_group_leave(s->front, &g, partition, NULL);
        d->turns.in = next;
        d->left--;
        if (kafka_turn_is_over(&d->turns))
            return kafka_turns_yield(&d->turns);
    }
    kout_array_end(&d->turns.reply.out);
    return kafka_turns_end(&d->turns);
}

int kafka_handle_share_group_describe(struct kafka_session *s, struct kafka_request *rq)
{
    return kafka_handle_consumer_group_describe(s, rq);
}

int kafka_handle_streams_group_describe(struct kafka_session *s, struct kafka_request *rq)
{
    return kafka_handle_consumer_group_describe(s, rq);
}

/* StreamsGroupHeartbeat 0 (KIP-1071), on top of stream/group_streams.h.
 *
 * Each heartbeat compares the group's topology with the existing topics. If internal topics are missing, it
 * creates them with the client's permissions and runs again. A response with an epoch or tasks is sent only
 * after the group's state is committed (rule 14, coordinators). */
#include "base/check.h"
#include "base/err.h"
#include "protocols/kafka/access.h"
#include "protocols/kafka/admin/group_configs.h"
#include "protocols/kafka/auto_create.h"
#include "protocols/kafka/config_table.h"
#include "protocols/kafka/coordinator/streams_responses.h"
#include "protocols/kafka/memory_limits.h"

enum {
    MEMBER_DATA_MAX = 4096, /* process id, endpoint and tags together */
    CREATIONS_MAX = 64,     /* per heartbeat */
    WAITING_INTERVAL_MS = 500,
    /* Kafka's defaults. They concern warm-up tasks, which are never assigned. */
    ACCEPTABLE_RECOVERY_LAG = 10000,
    TASK_OFFSET_INTERVAL_MS = 60000,
};

struct heartbeat {
    struct kafka_session *session;
    const struct kafka_request *rq;
    struct slice group;
    struct consumer_heartbeat h;
    struct streams_heartbeat streams;
    struct group_topics topics;
    int32_t endpoints_epoch, interval_ms;
    struct kin tasks;                                  /* before ActiveTasks */
    int64_t active_count, standby_count, warmup_count; /* of subtopologies; -1: null */
    char host[112];
    const char *why; /* static: the error message, or NULL for the code's text */
    bool sends_tasks;
    /* owned: */
    struct streams_topology topology;
    struct tp_set active, standby;
    struct buf creations; /* lslices: topology commands */
    struct buf reply;
};

/* ---- the request ---- */

static struct slice read_struct(struct kin *in, const char *field)
{
    struct slice bytes;

    kin_struct(in, field);
    bytes = kin_skip_items(in);
    return bytes.len == 0 ? SLICE_NONE : bytes;
}

static int64_t count_items(struct kin *in, const char *field)
{
    int64_t count = kin_array(in, field);

    (void)kin_skip_items(in);
    return count;
}

static void parse(struct heartbeat *q)
{
    struct consumer_heartbeat *h = &q->h;
    struct slice tags;
    struct kin in;
    bool has_tags;

    kin_init(&in, q->rq->api->request, q->rq->version, q->rq->body);
    q->group = kin_string(&in, "GroupId");
    h->member_id = kin_string(&in, "MemberId");
    h->epoch = kin_i32(&in, "MemberEpoch", 0);
    q->endpoints_epoch = kin_i32(&in, "EndpointInformationEpoch", 0);
    h->instance = kin_string(&in, "InstanceId");
    h->rack = kin_string(&in, "RackId");
    h->rebalance_timeout_ms = kin_i32(&in, "RebalanceTimeoutMs", -1);
    q->streams.topology = read_struct(&in, "Topology");
    q->tasks = in;
    q->active_count = count_items(&in, "ActiveTasks");
    q->standby_count = count_items(&in, "StandbyTasks");
    q->warmup_count = count_items(&in, "WarmupTasks");
    q->streams.process_id = kin_string(&in, "ProcessId");
    q->streams.endpoint = read_struct(&in, "UserEndpoint");
    has_tags = kin_array(&in, "ClientTags") >= 0;
    tags = kin_skip_items(&in);
    q->streams.tags = has_tags ? tags : SLICE_NONE;
    q->streams.shutdown = kin_bool(&in, "ShutdownApplication", false);
    kafka_client_host(q->session, q->host, sizeof(q->host));
    h->client_host = slice_str(q->host);
    h->client_id = q->rq->client_id.data == NULL ? slice_str("") : q->rq->client_id;
    h->topics = &q->topics;
    h->streams = &q->streams;
}

static bool is_id(struct slice s)
{
    return s.data == NULL || (s.len != 0 && s.len <= INT16_MAX && memchr(s.data, 0, s.len) == NULL);
}

/* Returns why the request is invalid, or NULL. */
static const char *validate(const struct heartbeat *q)
{
    const struct consumer_heartbeat *h = &q->h;

    if (!is_id(q->group) || !is_id(h->member_id) || !is_id(h->instance) ||
        (h->rack.len != 0 && !is_id(h->rack)))
        return "Ids must have 1 to 32767 bytes, none of them NUL.";
    if (q->streams.process_id.len + q->streams.endpoint.len + q->streams.tags.len > MEMBER_DATA_MAX)
        return "ProcessId, UserEndpoint and ClientTags may have at most 4096 bytes together.";
    if (h->epoch < CONSUMER_EPOCH_LEAVE_STATIC)
        return "MemberEpoch is invalid.";
    if (h->epoch == CONSUMER_EPOCH_LEAVE_STATIC && h->instance.data == NULL)
        return "InstanceId can't be null.";
    if ((q->active_count < 0) != (q->standby_count < 0) || (q->active_count < 0) != (q->warmup_count < 0))
        return "If one task-type is non-null, all must be non-null.";
    if (q->warmup_count > 0)
        return "WarmupTasks are not supported.";
    if (h->epoch != CONSUMER_EPOCH_JOIN)
        return q->streams.topology.data == NULL ? NULL : "Topology can only be provided when (re-)joining.";
    if (h->rebalance_timeout_ms < 0)
        return "RebalanceTimeoutMs must be provided in first request.";
    if (q->active_count != 0 || q->standby_count != 0)
        return "ActiveTasks and StandbyTasks must be empty when (re-)joining.";
    return q->streams.topology.data != NULL ? NULL : "Topology must be non-null when (re-)joining.";
}

static int16_t check(struct heartbeat *q)
{
    int16_t code = kafka_refusal(q->session, RULE_GROUP, MAY_READ, q->group);

    if (code != 0)
        return code;
    q->why = validate(q);
    return q->why == NULL ? 0 : KAFKA_ERR_INVALID_REQUEST;
}

static bool read_tasks(struct heartbeat *q, const char *field, struct tp_set *ret)
{
    if (kin_array(&q->tasks, field) > STREAMS_TASKS_MAX)
        return false;
    while (kin_item(&q->tasks)) {
        int subtopology = streams_topology_find(&q->topology, kin_string(&q->tasks, "SubtopologyId"));

        for (int64_t n = kin_list(&q->tasks, "Partitions"); n > 0; n--) {
            uint32_t index = (uint32_t)kin_elem_i32(&q->tasks);

            if (subtopology < 0 || index >= STREAMS_TASKS_MAX || ret->count == STREAMS_TASKS_MAX)
                return false;
            tp_set_push(ret, tp_key((uint64_t)subtopology, index));
        }
    }
    tp_set_sort(ret);
    return true;
}

/* ---- the topology ---- */

/* Rejects what cannot succeed before any topic is created for it. `g` may be NULL. */
static int16_t check_group(struct heartbeat *q, const struct group *g)
{
    bool has_members = g != NULL && g->member_count != 0;

    if (group_is_share(g) || (has_members && !group_is_streams(g))) {
        q->why = "The group is not a streams group.";
        return KAFKA_ERR_GROUP_ID_NOT_FOUND;
    }
    if (q->h.epoch != CONSUMER_EPOCH_JOIN) {
        if (!has_members || (q->h.instance.data == NULL && group_member_find(g, q->h.member_id) == NULL))
            return KAFKA_ERR_UNKNOWN_MEMBER_ID;
        q->streams.topology = buf_slice(&g->consumers->streams->topology);
        return 0;
    }
    if (has_members && !slice_eq(q->streams.topology, buf_slice(&g->consumers->streams->topology)))
        return KAFKA_ERR_STREAMS_INVALID_TOPOLOGY_EPOCH;
    if (g == NULL ? kafka_memory_refuses_new() : !kafka_member_fits(g, q->h.member_id, q->h.instance))
        return KAFKA_ERR_COORDINATOR_NOT_AVAILABLE;
    return 0;
}

static void plan_creation(struct kafka_session *s, const struct streams_topic *topic,
                          struct kafka_admin_item *item)
{
    struct topo_topic t = {.name = topic->name,
                           .partitions = topic->partitions,
                           .replication_factor = (int16_t)(topic->factor == 0 ? -1 : topic->factor)};
    struct reader r = reader_of(topic->configs);
    struct slice name, value;
    struct buf pairs = {0};

    while (item->code == 0 && streams_next_config(&r, &name, &value)) {
        if (kafka_topic_config_check(name, value, item->why, sizeof(item->why)) != 0)
            item->code = KAFKA_ERR_INVALID_CONFIG;
        else
            kafka_config_pairs_put(&pairs, name, value);
    }
    t.configs = buf_slice(&pairs);
    if (item->code == 0)
        kafka_plan_topic(s, item, &t);
    buf_fini(&pairs);
}

/* Fills q->creations, or explains in the status why a topic is still missing. */
static void plan_creations(struct heartbeat *q)
{
    struct streams_topology *t = &q->topology;
    struct kafka_session *s = q->session;
    struct kafka_admin_item item = {0};

    for (uint32_t i = 0, count = 0; i < t->topic_count && count < CREATIONS_MAX && item.code == 0; i++) {
        const struct streams_topic *topic = &t->topics[i];

        if (!streams_topic_is_internal(topic) || topic->existing != 0)
            continue;
        plan_creation(s, topic, &item);
        if (item.code != 0)
            buf_printf(&t->detail, "; cannot create %.*s: %s", (int)topic->name.len, topic->name.data,
                       item.why);
        else if (!s->retried)
            buf_put_lslice(&q->creations, buf_slice(&item.proposal.command));
        buf_fini(&item.proposal.command);
        count++;
    }
    if (s->retried && s->retry_err != 0)
        buf_printf(&t->detail, "; creation failed: %s", err_text(s->retry_err));
}

static int16_t resolve_topology(struct heartbeat *q)
{
    struct streams_topology *t = &q->topology;
    int16_t code;

    kafka_group_topics(q->session, &q->topics);
    q->why = streams_topology_parse(t, q->streams.topology);
    if (q->why == NULL)
        q->why = streams_topology_resolve(t, &q->topics);
    if (q->why != NULL)
        return KAFKA_ERR_STREAMS_INVALID_TOPOLOGY;
    code = streams_topics_refusal(q->session, t);
    if (code != 0)
        return code;
    if (!read_tasks(q, "ActiveTasks", &q->active) || !read_tasks(q, "StandbyTasks", &q->standby)) {
        q->why = "The member reports tasks that the topology does not have.";
        return KAFKA_ERR_INVALID_REQUEST;
    }
    q->h.owned = q->active_count < 0 ? NULL : &q->active;
    q->streams.owned_standby = q->active_count < 0 ? NULL : &q->standby;
    q->streams.subtopologies = t->subtopologies;
    q->streams.subtopology_count = t->count;
    q->streams.ready = t->status == STREAMS_READY;
    if (t->status == STREAMS_MISSING_INTERNAL_TOPICS)
        plan_creations(q);
    return 0;
}

/* ---- the response ---- */

static void put_header(struct kout *o, const struct heartbeat *q, int16_t code, int32_t epoch)
{
    kout_i32(o, "ThrottleTimeMs", 0);
    kout_i16(o, "ErrorCode", code);
    kout_str(o, "ErrorMessage", code != 0 && q->why == NULL ? kafka_error_text(code) : q->why);
    kout_string(o, "MemberId", code == 0 ? q->h.member_id : SLICE_NONE);
    kout_i32(o, "MemberEpoch", epoch);
    kout_i32(o, "HeartbeatIntervalMs", q->interval_ms);
    kout_i32(o, "AcceptableRecoveryLag", ACCEPTABLE_RECOVERY_LAG);
    kout_i32(o, "TaskOffsetIntervalMs", TASK_OFFSET_INTERVAL_MS);
}

static void put_no_state(struct kout *o)
{
    kout_array(o, "Status");
    kout_array_end(o);
    streams_put_tasks(o, NULL, NULL, NULL);
    kout_i32(o, "EndpointInformationEpoch", 0);
    kout_array_null(o, "PartitionsByUserEndpoint");
}

static void put_status(struct kout *o, enum streams_status status, struct slice detail)
{
    kout_item(o);
    kout_i8(o, "StatusCode", (int8_t)status);
    kout_string(o, "StatusDetail", detail);
}

static void put_state(struct kout *o, const struct heartbeat *q, const struct group *g,
                      const struct tp_set *active)
{
    kout_array(o, "Status");
    if (!q->streams.ready)
        put_status(o, q->topology.status, buf_slice(&q->topology.detail));
    if (g->consumers->streams->shutdown)
        put_status(o, STREAMS_SHUTDOWN_APPLICATION,
                   SLICE_LIT("A member requested the shutdown of the application."));
    kout_array_end(o);
    streams_put_tasks(o, g, active, &group_member_find(g, q->h.member_id)->consumer->streams->standby);
    streams_put_endpoints(o, g, &q->topology, q->endpoints_epoch);
}

static int refuse(const struct heartbeat *q, int16_t code)
{
    struct kafka_reply r;
    struct kout *o = kafka_reply_begin(q->session, q->rq, &r);

    put_header(o, q, code, 0);
    put_no_state(o);
    kafka_reply_end(q->session, &r);
    return KAFKA_DONE;
}

/* ---- the handler ---- */

/* Encodes q->reply on success. */
static int16_t apply(struct heartbeat *q, struct groups *groups, struct group *g)
{
    struct kafka_streams_settings settings = kafka_streams_settings(q->session, q->group);
    uint64_t now_ms = kafka_now_ms(q->session);
    struct consumer_response answer;
    struct kafka_reply r;
    enum group_error err;

    q->h.session_timeout_ms = settings.times.session_ms;
    q->streams.standby_replicas = settings.standby_replicas;
    q->streams.initial_delay_ms = settings.initial_delay_ms;
    err = consumer_heartbeat(groups, g, &q->h, now_ms, &answer);
    if (err == GROUP_ERR_FULL)
        q->why = "A streams group has at most 1024 members.";
    if (err != GROUP_OK)
        return kafka_group_code(err);
    q->interval_ms = settings.times.heartbeat_ms;
    /* Clients allow two intervals for a missing source topic to appear, so those stay long. */
    if (q->streams.ready && (answer.waiting || now_ms < g->consumers->streams->delayed_until_ms))
        q->interval_ms = MIN_OF(q->interval_ms, (int32_t)WAITING_INTERVAL_MS);
    q->sends_tasks = answer.assignment != NULL;
    kafka_frame_begin(&r, q->rq, &q->reply);
    put_header(&r.out, q, 0, answer.epoch);
    if (q->h.epoch < 0)
        put_no_state(&r.out);
    else
        put_state(&r.out, q, g, answer.assignment);
    kafka_frame_end(&r);
    return 0;
}

static int create_topics(const struct heartbeat *q)
{
    struct auto_create *all = NULL;

    for (struct reader r = reader_of(buf_slice(&q->creations)); reader_left(&r) != 0;)
        kafka_auto_create(q->session, &all, reader_lslice(&r));
    return KAFKA_RETRY;
}

static int coordinate(struct heartbeat *q)
{
    struct kafka_session *s = q->session;
    uint32_t partition = kafka_group_partition(s, q->group);
    struct groups *groups = &s->front->parts[partition].groups;
    struct partition_guard guard;
    int err = kafka_enter_coordinator(s, partition, &guard);
    struct group *g;
    int16_t code;

    if (err != 0)
        return err == KAFKA_RETRY ? KAFKA_RETRY : refuse(q, kafka_coordinator_code(err));
    g = kafka_group_get(s, &guard, partition, q->group);
    code = check_group(q, g);
    if (code == 0 && q->h.epoch >= 0)
        code = resolve_topology(q);
    if (code == 0 && q->creations.len == 0) {
        g = g != NULL ? g : group_add(groups, q->group);
        code = apply(q, groups, g);
    }
    err = kafka_group_leave(s->front, &guard, partition, g);
    if (err != 0) {
        q->why = NULL;
        code = kafka_coordinator_code(err);
    }
    if (code != 0)
        return refuse(q, code);
    if (q->creations.len != 0)
        return create_topics(q);
    if (guard.wrote || q->sends_tasks)
        kafka_hold_for(s, guard.main, partition_guard_end(&guard), guard.mark);
    conn_write(s->conn, q->reply.data, q->reply.len);
    return KAFKA_DONE;
}

int kafka_handle_streams_group_heartbeat(struct kafka_session *s, struct kafka_request *rq)
{
    struct heartbeat q = {.session = s, .rq = rq};
    int16_t code;
    int outcome;

    parse(&q);
    code = check(&q);
    outcome = code != 0 ? refuse(&q, code) : coordinate(&q);
    streams_topology_fini(&q.topology);
    tp_set_fini(&q.active);
    tp_set_fini(&q.standby);
    buf_fini(&q.creations);
    buf_fini(&q.reply);
    return outcome;
}

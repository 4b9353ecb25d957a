/* Metadata 0-13: reports brokers and partition leaders, and auto-creates requested topics (KIP-4). */
#include "partition/standby.h"
#include "protocols/kafka/access.h"
#include "protocols/kafka/time_slicing.h"

#include "base/err.h"
#include "base/hash.h"
#include "base/mem.h"
#include "base/rand.h"
#include "cluster/topology/commands.h"
#include "cluster/topology/events/events.h"
#include "cluster/topology/redis_stream_topic.h"
#include "protocols/kafka/admin/topic_placement.h"
#include "protocols/kafka/auto_create.h"
#include "protocols/kafka/coordinator/offsets_topic.h"

static void create_topic(struct kafka_session *s, struct auto_create **all, struct slice name)
{
    struct buf command = {0};

    if (slice_eq(name, EVENTS_TOPIC)) {
        topo_events_topic_command(&command);
    } else if (slice_eq(name, OFFSETS_TOPIC)) {
        kafka_offsets_topic_command(s->front, &command);
    } else {
        struct topo_placement placement = kafka_default_placement(s);
        struct topo_topic topic = {.name = name,
                                   .partitions = (uint32_t)KAFKA_CONFIG(s, kafka_num_partitions),
                                   .replication_factor = -1};

        rand_secure(topic.uuid, sizeof(topic.uuid));
        topo_cmd_topic_create(&command, &topic);
        topo_cmd_add_placement(&command, &placement);
    }
    kafka_auto_create(s, all, buf_slice(&command));
    buf_fini(&command);
}

/* Auto-creates topics (KIP-4) if both the client and the server allow it (`any`). An internal topic is created
 * for any client that may read it. Returns true if the request will rerun. */
static bool create_missing(struct kafka_session *s, const struct kafka_request *rq, bool any)
{
    const struct topology *v = kafka_view(s);
    struct auto_create *all = NULL;
    struct kin in;

    kin_init(&in, rq->api->request, rq->version, rq->body);
    (void)kin_array(&in, "Topics");
    while (kin_item(&in)) {
        struct slice name = kin_string(&in, "Name");

        if (kafka_topic_is_internal(name)) {
            if (topo_topic_find(v, name) == NULL && kafka_allows(s, RULE_TOPIC, MAY_READ, name))
                create_topic(s, &all, name);
            continue;
        }
        if (any && name.data != NULL && kafka_topic_name_ok(name) && !kafka_topic_is_reserved(name) &&
            topo_topic_find(v, name) == NULL && kafka_topic_refusal(s, MAY_DESCRIBE, NULL, name) == 0 &&
            kafka_creation_refusal(s, name) == 0 && kafka_topic_collision(v, name) == NULL)
            create_topic(s, &all, name);
    }
    return all != NULL;
}

static bool wants_creation(const struct kafka_session *s, const struct kafka_request *rq)
{
    struct kin in;

    if (!KAFKA_CONFIG(s, kafka_auto_create_topics))
        return false;
    kin_init(&in, rq->api->request, rq->version, rq->body);
    return kin_bool(&in, "AllowAutoTopicCreation", true);
}

/* A topic name or id, as an offset into the request, which may move between time slices. Offset 0 means
 * unused. */
struct mention {
    uint32_t at, len;
};

struct metadata {
    struct kafka_turns turns;
    struct kafka_session *s;
    struct kout *o;
    bool operations, cluster_operations; /* asked for */
    bool all, creates;
    struct mention *seen; /* owned: a hash table that is at most half full; NULL: one topic or all */
    size_t slots;
    /* the topic being written, kept across time slices */
    struct buf name; /* owned */
    uint64_t topic_id;
    uint32_t index;
    bool in_topic;
};

static void put_broker(const struct kafka_broker *b, void *arg)
{
    struct metadata *m = arg;
    struct kout *o = m->o;

    if (b->fenced && !kafka_left_lately(m->s, (uint32_t)b->id))
        return;
    kout_item(o);
    kout_i32(o, "NodeId", b->id);
    kout_str(o, "Host", b->at.host);
    kout_i32(o, "Port", b->at.port);
    kout_string(o, "Rack", b->rack);
}

static void put_brokers(struct metadata *m)
{
    kout_array(m->o, "Brokers");
    kafka_each_broker(m->s, true, put_broker, m);
    kout_array_end(m->o);
}

/* Leader, epoch and sets of the partition that owns it. */
static void put_partition(struct metadata *m, const struct topo_topic *t, uint32_t index)
{
    uint32_t partition = topo_topic_home(t, index);
    struct kafka_leadership l = kafka_leadership_of(m->s, partition);
    struct kafka_replicas sets = kafka_replicas_of(m->s, &l);
    struct kout *o = m->o;

    kout_item(o);
    kout_i16(o, "ErrorCode", l.leader < 0 ? KAFKA_ERR_LEADER_NOT_AVAILABLE : 0);
    kout_i32(o, "PartitionIndex", (int32_t)index);
    kout_i32(o, "LeaderId", l.leader);
    kout_i32(o, "LeaderEpoch", l.epoch);
    kafka_put_nodes(o, "ReplicaNodes", &sets.all);
    kafka_put_nodes(o, "IsrNodes", &sets.insync);
    kafka_put_nodes(o, "OfflineReplicas", &sets.offline);
}

static void begin_topic(struct metadata *m, const struct topo_topic *t)
{
    struct kout *o = m->o;

    kout_item(o);
    kout_i16(o, "ErrorCode", 0);
    kout_string(o, "Name", t->name);
    kout_uuid(o, "TopicId", t->uuid);
    kout_bool(o, "IsInternal", kafka_topic_is_internal(t->name));
    kout_array(o, "Partitions");
    buf_clear(&m->name);
    buf_put_slice(&m->name, t->name);
    m->topic_id = t->id;
    m->index = 0;
    m->in_topic = true;
}

/* Returns false when the time slice ends. A topic deleted since the last slice is cut short. */
static bool continue_topic(struct metadata *m)
{
    const struct topo_topic *t = topo_topic_find(kafka_view(m->s), buf_slice(&m->name));

    while (t != NULL && t->id == m->topic_id && m->index < t->partitions) {
        put_partition(m, t, m->index++);
        if (kafka_turn_is_over(&m->turns))
            return false;
    }
    kout_array_end(m->o);
    kout_i32(m->o, "TopicAuthorizedOperations",
             m->operations ? kafka_authorized_operations(m->s, RULE_TOPIC, buf_slice(&m->name))
                           : KAFKA_NOT_ASKED);
    m->in_topic = false;
    return true;
}

static void put_no_topic(struct metadata *m, int16_t code, struct slice name, const uint8_t *uuid)
{
    struct kout *o = m->o;

    kout_item(o);
    kout_i16(o, "ErrorCode", code);
    kout_string(o, "Name", name);
    kout_uuid(o, "TopicId", uuid);
    kout_bool(o, "IsInternal", false);
    kout_array(o, "Partitions");
    kout_array_end(o);
    kout_i32(o, "TopicAuthorizedOperations", KAFKA_NOT_ASKED);
}

/* As in Kafka, a topic is listed once however often it is requested. */
static bool is_repeated(struct metadata *m, struct slice key)
{
    const uint8_t *body = m->turns.body;
    size_t i;

    if (m->seen == NULL || key.len == 0)
        return false;
    for (i = hash_bytes(key.data, key.len) % m->slots; m->seen[i].at != 0; i = (i + 1) % m->slots)
        if (slice_eq(slice_of(body + m->seen[i].at, m->seen[i].len), key))
            return true;
    m->seen[i] = (struct mention){(uint32_t)(key.data - body), (uint32_t)key.len};
    return false;
}

static void put_wanted_topic(struct metadata *m, struct slice name, const uint8_t *uuid)
{
    static const uint8_t zero[16];
    bool by_id = uuid != NULL && memcmp(uuid, zero, 16) != 0;
    struct kafka_topic_ref ref = {name, by_id ? uuid : NULL};
    const struct topo_topic *t = kafka_topic_resolve(kafka_view(m->s), &ref);
    int16_t refusal = kafka_topic_refusal(m->s, MAY_DESCRIBE, t, by_id ? SLICE_NONE : name);

    if (is_repeated(m, by_id ? slice_of(uuid, 16) : name))
        return;
    if (refusal == 0 && t == NULL && !by_id && m->creates && kafka_topic_name_ok(name) &&
        !kafka_topic_is_internal(name))
        refusal = partitions_are_standby(m->s->front->options.partitions)
                      ? kafka_error_of(ERR_STANDBY)
                      : kafka_creation_refusal(m->s, name);
    if (refusal == 0 && t == NULL && !by_id && m->creates &&
        kafka_topic_collision(kafka_view(m->s), name) != NULL)
        refusal = KAFKA_ERR_INVALID_TOPIC_EXCEPTION;
    if (refusal != 0)
        put_no_topic(m, refusal, by_id ? SLICE_NONE : name, by_id ? uuid : NULL);
    else if (t != NULL)
        begin_topic(m, t);
    else if (!kafka_view_is_current(m->s))
        put_no_topic(m, KAFKA_ERR_LEADER_NOT_AVAILABLE, by_id ? SLICE_NONE : name, by_id ? uuid : NULL);
    else if (by_id)
        put_no_topic(m, KAFKA_ERR_UNKNOWN_TOPIC_ID, SLICE_NONE, uuid);
    else
        put_no_topic(m,
                     kafka_topic_name_ok(name) &&
                             (!kafka_topic_is_reserved(name) || kafka_topic_is_internal(name))
                         ? KAFKA_ERR_UNKNOWN_TOPIC_OR_PARTITION
                         : KAFKA_ERR_INVALID_TOPIC_EXCEPTION,
                     name, NULL);
}

static bool next_topic(struct metadata *m)
{
    const struct topo_topic *t;
    const uint8_t *uuid;

    if (m->all) {
        t = topo_topic_after(kafka_view(m->s), buf_slice(&m->name));
        if (t != NULL && kafka_allows(m->s, RULE_TOPIC, MAY_DESCRIBE, t->name)) {
            begin_topic(m, t);
        } else if (t != NULL) { /* skipped */
            buf_clear(&m->name);
            buf_put_slice(&m->name, t->name);
        }
        return t != NULL;
    }
    if (!kin_item(&m->turns.in))
        return false;
    uuid = kin_uuid(&m->turns.in, "TopicId");
    put_wanted_topic(m, kin_string(&m->turns.in, "Name"), uuid);
    return true;
}

static bool topic_waits(const struct kafka_session *s, const struct topo_topic *t)
{
    for (uint32_t i = 0; t != NULL && i < t->partitions; i++)
        if (kafka_election_is_due(s, topo_topic_home(t, i)))
            return true;
    return false;
}

/* Whether a requested topic has a partition without a live leader, so that the response can wait for the
 * election. */
static bool waits_for_election(const struct kafka_session *s, const struct kafka_request *rq)
{
    static const uint8_t zero[16];
    bool waits = false;
    struct kin in;

    for (uint32_t i = 0; i < kafka_view(s)->total_partitions && !waits; i++)
        waits = kafka_election_is_due(s, i);
    if (!waits)
        return false;
    waits = false;
    kin_init(&in, rq->api->request, rq->version, rq->body);
    (void)kin_array(&in, "Topics");
    while (!waits && kin_item(&in)) {
        const uint8_t *uuid = kin_uuid(&in, "TopicId");
        struct kafka_topic_ref ref = {kin_string(&in, "Name"),
                                      uuid != NULL && memcmp(uuid, zero, 16) != 0 ? uuid : NULL};

        waits = topic_waits(s, kafka_topic_resolve(kafka_view(s), &ref));
    }
    return waits;
}

/* A list of all topics may lack new ones. After the end of a lease, the leaders of named ones may be wrong too. */
static bool cannot_answer(const struct kafka_session *s, const struct kafka_request *rq)
{
    struct kin in;
    int64_t named;

    if (kafka_view_is_current(s))
        return false;
    kin_init(&in, rq->api->request, rq->version, rq->body);
    named = kin_array(&in, "Topics");
    return named > 0 ? kafka_is_cut_off(s) : named < 0 || rq->version == 0;
}

static void metadata_free(struct kafka_turns *t)
{
    struct metadata *m = CONTAINER_OF(t, struct metadata, turns);

    buf_fini(&m->name);
    mem_free(m->seen);
    mem_free(m);
}

/* Writes everything before the topics. */
static struct metadata *begin(struct kafka_session *s, const struct kafka_request *rq)
{
    struct metadata *m = mem_zalloc(sizeof(*m));
    struct kin flags;
    char cluster_id[23];
    int64_t n;

    kafka_turns_begin(s, rq, &m->turns, metadata_free);
    m->s = s;
    m->o = &m->turns.reply.out;
    kin_init(&flags, rq->api->request, rq->version, rq->body);
    m->cluster_operations = kin_bool(&flags, "IncludeClusterAuthorizedOperations", false);
    m->operations = kin_bool(&flags, "IncludeTopicAuthorizedOperations", false);
    kafka_cluster_id_text(s, cluster_id);
    kout_i32(m->o, "ThrottleTimeMs", 0);
    put_brokers(m);
    kout_str(m->o, "ClusterId", cluster_id);
    kout_i32(m->o, "ControllerId", kafka_controller_id(s));
    n = kin_array(&m->turns.in, "Topics");
    m->creates = wants_creation(s, rq);
    m->all = n < 0 || (n == 0 && rq->version == 0);
    if (n > 1) {
        m->slots = 2 * (size_t)n;
        m->seen = mem_calloc(m->slots, sizeof(*m->seen));
    }
    kout_array(m->o, "Topics");
    return m;
}

int kafka_handle_metadata(struct kafka_session *s, struct kafka_request *rq)
{
    struct metadata *m;

    if (s->turns == NULL) {
        if (cannot_answer(s, rq))
            return ERR_CLOSED;
        if (kafka_wait_answers(s) != 0 ||
            (!s->retried && kafka_has_room(s) && create_missing(s, rq, wants_creation(s, rq))))
            return KAFKA_RETRY;
        if (waits_for_election(s, rq))
            return kafka_wait_election(s);
        (void)begin(s, rq);
    }
    m = CONTAINER_OF(kafka_turns_resume(s, rq), struct metadata, turns);
    do {
        if (m->in_topic && !continue_topic(m))
            return kafka_turns_yield(&m->turns);
        if (kafka_turn_is_over(&m->turns))
            return kafka_turns_yield(&m->turns);
    } while (next_topic(m));
    kout_array_end(m->o);
    kout_i32(m->o, "ClusterAuthorizedOperations",
             m->cluster_operations ? kafka_cluster_operations(s) : KAFKA_NOT_ASKED);
    kout_i16(m->o, "ErrorCode", 0);
    return kafka_turns_end(&m->turns);
}

#include "ctl/client/kafka_cluster.h"

#include <poll.h>
#include <stdarg.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/err.h"
#include "base/mem.h"

enum { RETRY_MS = 100, TOPIC_NAME_MAX = 249, CLUSTER_ID_MAX = 255 };
enum { PASSWORD_MECHANISMS = SASL_SCRAM_SHA_512 + 1 };

static const struct link_api versions = LINK_API(API_VERSIONS, api_versions, 0, NULL, NULL);
static const struct link_api metadata_with_ids = LINK_API(METADATA, metadata, 10, "Topics", NULL);
static const struct link_api find_coordinator = LINK_API(FIND_COORDINATOR, find_coordinator, 2, NULL, NULL);
static const struct link_api list_offsets = LINK_API(LIST_OFFSETS, list_offsets, 5, "Topics", "Partitions");

/* ---- transient and fatal errors ---- */

static void print_error(const struct side *s, const char *text)
{
    char *safe = render_name(slice_str(text));

    fprintf(stderr, "gomsgctl: %s: %s\n", s->options.server, safe);
    mem_free(safe);
}

static bool give_up(struct side *s, int code)
{
    print_error(s, s->why);
    s->code = code;
    return false;
}

void side_warn(const struct side *s, const char *format, ...)
{
    char text[sizeof(s->why)];
    va_list ap;

    va_start(ap, format);
    vsnprintf(text, sizeof(text), format, ap);
    va_end(ap);
    print_error(s, text);
}

bool side_fail(struct side *s, const char *format, ...)
{
    va_list ap;

    if (s->code != EXIT_DONE)
        return false;
    va_start(ap, format);
    vsnprintf(s->why, sizeof(s->why), format, ap);
    va_end(ap);
    return give_up(s, EXIT_REFUSED);
}

bool side_transient(struct side *s, const char *format, ...)
{
    va_list ap;

    va_start(ap, format);
    vsnprintf(s->why, sizeof(s->why), format, ap);
    va_end(ap);
    if (s->error_since_us == 0)
        s->error_since_us = clock_mono_us();
    return false;
}

void side_recovered(struct side *s)
{
    s->error_since_us = 0;
}

static bool wait_for_retry(struct side *s)
{
    if (s->code != EXIT_DONE)
        return false;
    if (s->error_since_us != 0 && clock_mono_us() - s->error_since_us > (uint64_t)s->retry_limit_ms * 1000)
        return give_up(s, EXIT_UNREACHABLE);
    (void)poll(NULL, 0, RETRY_MS);
    return true;
}

bool side_retry(struct side *s)
{
    if (!wait_for_retry(s))
        return false;
    (void)side_refresh(s);
    return s->code == EXIT_DONE;
}

static bool is_retriable(int16_t code)
{
    switch (code) {
    case KAFKA_ERR_UNKNOWN_TOPIC_OR_PARTITION: /* metadata may not have propagated yet */
    case KAFKA_ERR_LEADER_NOT_AVAILABLE:
    case KAFKA_ERR_NOT_LEADER_OR_FOLLOWER:
    case KAFKA_ERR_REQUEST_TIMED_OUT:
    case KAFKA_ERR_NETWORK_EXCEPTION:
    case KAFKA_ERR_COORDINATOR_LOAD_IN_PROGRESS:
    case KAFKA_ERR_COORDINATOR_NOT_AVAILABLE:
    case KAFKA_ERR_NOT_COORDINATOR:
    case KAFKA_ERR_NOT_ENOUGH_REPLICAS:
    case KAFKA_ERR_NOT_ENOUGH_REPLICAS_AFTER_APPEND:
    case KAFKA_ERR_NOT_CONTROLLER:
    case KAFKA_ERR_KAFKA_STORAGE_ERROR:
    case KAFKA_ERR_FENCED_LEADER_EPOCH:
    case KAFKA_ERR_UNKNOWN_LEADER_EPOCH:
    case KAFKA_ERR_OFFSET_NOT_AVAILABLE:
    case KAFKA_ERR_OUT_OF_ORDER_SEQUENCE_NUMBER: /* an earlier batch was appended after all */
    case KAFKA_ERR_DUPLICATE_SEQUENCE_NUMBER:
        return true;
    default:
        return false;
    }
}

bool side_check_part(struct side *s, const struct side_part *p, int16_t code)
{
    return code == 0 || (is_retriable(code) ? side_transient : side_fail)(
                            s, "topic %s, partition %d: %s (%s)", p->topic->name, p->index,
                            kafka_error_text(code), kafka_error_name(code));
}

bool side_check(struct side *s, int16_t code, const char *what, const char *name)
{
    return code == 0 ||
           side_fail(s, "%s%s: %s (%s)", what, name, kafka_error_text(code), kafka_error_name(code));
}

/* ---- connections ---- */

static bool conn_failed(struct side *s, struct wire *w, const char *address)
{
    wire_close(w);
    return address == s->options.server ? side_transient(s, "%s", w->why)
                                        : side_transient(s, "broker %s: %s", address, w->why);
}

/* The user chooses the peer's mechanism. GoMsg accepts a password with each one that the listener offers. */
static int dial_and_log_in(struct side *s, struct wire *w, const char *address)
{
    for (int tries = s->options.is_peer ? 1 : PASSWORD_MECHANISMS;; tries--) {
        int err =
            wire_dial(w, &s->options, address, KAFKA_DEFAULT_PORT) ? link_log_in(w, &s->login) : ERR_CLOSED;

        if (err != ERR_NOT_FOUND || tries == 1)
            return err;
        wire_close(w);
        s->login.mechanism = (s->login.mechanism + 1) % PASSWORD_MECHANISMS;
    }
}

static bool ensure_conn(struct side *s, struct wire *w, const char *address)
{
    int err;

    if (w->c != NULL)
        return true;
    err = dial_and_log_in(s, w, address);
    if (err == ERR_INVALID || err == ERR_NOT_FOUND)
        (void)side_fail(s, "%s", w->why);
    return err == 0 || conn_failed(s, w, address);
}

static bool send_request(struct side *s, struct wire *w, const char *address, const struct buf *request)
{
    if (!ensure_conn(s, w, address))
        return false;
    buf_put_slice(&w->out, buf_slice(request));
    return wire_send(w) || conn_failed(s, w, address);
}

static bool round_trip(struct side *s, struct wire *w, const char *address, const struct link_request *r,
                       struct kin *ret)
{
    return send_request(s, w, address, r->out.b) &&
           (link_await(w, r->api, ret) || conn_failed(s, w, address));
}

/* With a single broker, uses the address that the user gave instead of the advertised one. */
static const char *address_of(const struct side *s, const struct side_broker *b)
{
    return s->broker_count == 1 ? s->options.server : b->address;
}

static struct side_broker *broker_of(const struct side *s, int32_t id)
{
    for (size_t i = 0; i < s->broker_count; i++)
        if (s->brokers[i].id == id)
            return &s->brokers[i];
    return NULL;
}

/* ---- metadata ---- */

struct side_topic *side_topic(const struct side *s, struct slice name)
{
    const json_t *at =
        name.len == 0 ? NULL : json_object_getn(s->topic_index, (const char *)name.data, name.len);

    return at == NULL ? NULL : s->topics[json_integer_value(at)];
}

struct side_part *side_part(const struct side_topic *t, int64_t index)
{
    return t != NULL && index >= 0 && index < t->count ? t->parts[index] : NULL;
}

static void drop_brokers(struct side *s)
{
    for (size_t i = 0; i < s->broker_count; i++)
        wire_close(&s->brokers[i].wire);
    mem_free(s->brokers);
}

static void read_brokers(struct side *s, struct kin *in)
{
    int64_t declared = kin_array(in, "Brokers");
    size_t cap = (size_t)MIN_OF(declared, (int64_t)KAFKA_BROKERS_MAX), count = 0;
    struct side_broker *brokers = mem_calloc(cap + 1, sizeof(*brokers));

    while (kin_item(in)) {
        struct side_broker *b = &brokers[count], *known;

        if (count == cap)
            continue;
        b->id = kin_i32(in, "NodeId", -1);
        link_read_address(in, b->address);
        known = broker_of(s, b->id);
        if (known != NULL && strcmp(known->address, b->address) == 0 &&
            (cap == 1) == (s->broker_count == 1)) {
            b->wire = known->wire;
            known->wire = (struct wire){0};
        }
        count++;
    }
    drop_brokers(s);
    s->brokers = brokers;
    s->broker_count = count;
}

static struct side_topic *add_topic(struct side *s, struct slice name)
{
    static const char allowed[] = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789._-";
    char *text = mem_strdup_slice(name);
    struct side_topic *t;

    if (name.len == 0 || name.len > TOPIC_NAME_MAX || strspn(text, allowed) != name.len) {
        (void)side_fail(s, "it lists a topic with a name that Kafka does not allow: %s", text);
        mem_free(text);
        return NULL;
    }
    t = mem_zalloc(sizeof(*t));
    t->name = text;
    t->index = s->topic_count;
    json_object_set_new(s->topic_index, text, json_integer((json_int_t)s->topic_count));
    s->topics = mem_realloc(s->topics, (s->topic_count + 1) * sizeof(struct side_topic *));
    return s->topics[s->topic_count++] = t;
}

static void read_partitions(struct side_topic *t, struct kin *in)
{
    int64_t count = kin_array(in, "Partitions");

    if (count > t->count)
        t->parts = mem_realloc(t->parts, (size_t)count * sizeof(struct side_part *));
    for (; t->count < count; t->count++) {
        t->parts[t->count] = mem_alloc(sizeof(struct side_part));
        *t->parts[t->count] = (struct side_part){.topic = t, .index = t->count, .leader = -1};
    }
    while (kin_item(in)) {
        struct side_part *p = side_part(t, kin_i32(in, "PartitionIndex", -1));

        if (p != NULL)
            p->leader = kin_i32(in, "LeaderId", -1);
    }
    t->listed = count > 0;
}

static bool read_topic(struct side *s, struct kin *in)
{
    struct slice name = kin_string(in, "Name");
    const uint8_t *id = kin_uuid(in, "TopicId");
    struct side_topic *t = side_topic(s, name);
    bool internal = kin_bool(in, "IsInternal", false);
    struct kin ahead = *in;

    if (kin_array(&ahead, "Partitions") <= 0) /* being created or deleted */
        return true;
    if (t == NULL && (t = add_topic(s, name)) == NULL)
        return false;
    if (id != NULL && t->used && memcmp(id, t->id, sizeof(t->id)) != 0)
        return side_fail(s, "topic %s was deleted and re-created during the migration", t->name);
    if (id != NULL)
        memcpy(t->id, id, sizeof(t->id));
    t->internal = internal;
    read_partitions(t, in);
    return true;
}

static bool read_metadata(struct side *s, struct kin *in)
{
    struct slice id;

    read_brokers(s, in);
    id = kin_string(in, "ClusterId");
    id.len = MIN_OF(id.len, (size_t)CLUSTER_ID_MAX);
    if (s->cluster_id == NULL)
        s->cluster_id = mem_strdup_slice(id);
    if (!slice_eq(id, slice_str(s->cluster_id)))
        return side_fail(s, "a different cluster now answers at this address");
    s->controller = kin_i32(in, "ControllerId", -1);
    for (size_t i = 0; i < s->topic_count; i++)
        s->topics[i]->listed = false;
    (void)kin_array(in, "Topics");
    while (kin_item(in))
        if (!read_topic(s, in))
            return false;
    return s->broker_count != 0 || side_transient(s, "its metadata lists no broker");
}

/* Uses `seed`, so that the response stays valid while the broker list changes. After an error, `seed` rotates
 * among the brokers, so that stale metadata from an isolated broker is not used for long. */
static bool round_trip_any(struct side *s, const struct link_request *r, struct kin *ret)
{
    size_t turn = s->error_since_us == 0 ? s->broker_count : s->next_seed++ % (s->broker_count + 1);

    if (s->error_since_us != 0)
        wire_close(&s->seed);
    return round_trip(s, &s->seed,
                      turn == s->broker_count ? s->options.server : address_of(s, &s->brokers[turn]), r, ret);
}

bool side_refresh(struct side *s)
{
    struct buf request = {0}; /* s->request may hold a request awaiting a retry */
    struct link_request r;
    struct kin in;
    bool ok;

    link_put_metadata(link_begin(&r, &request, s->metadata), NULL);
    link_end(&r);
    ok = round_trip_any(s, &r, &in) && read_metadata(s, &in);
    buf_fini(&request);
    return ok;
}

static bool agree_on_versions(struct side *s)
{
    struct link_request r;
    struct kin in;
    bool recent = false;

    (void)side_begin(s, &r, &versions);
    link_end(&r);
    if (!round_trip_any(s, &r, &in))
        return false;
    (void)kin_array(&in, "ApiKeys");
    while (kin_item(&in)) {
        int16_t key = kin_i16(&in, "ApiKey", -1), max = kin_i16(&in, "MaxVersion", -1);

        if (key >= 0 && key < (int16_t)ARRAY_LEN(s->offers))
            s->offers[key] = true;
        recent |= key == link_create_topics.key && max >= link_create_topics.version;
        if (key == metadata_with_ids.key && max >= metadata_with_ids.version)
            s->metadata = &metadata_with_ids;
    }
    return recent || side_fail(s, "not a broker of Kafka 2.4 or later");
}

/* A GoMsg node that reaches no majority lists the brokers, but closes the connection when it is asked for all
 * topics. Tries the other brokers then. */
static bool first_refresh(struct side *s)
{
    struct link_request r;
    struct kin in;

    if (side_refresh(s))
        return true;
    if (s->code != EXIT_DONE)
        return false;
    link_put_metadata(side_begin(s, &r, s->metadata), "");
    link_end(&r);
    if (!round_trip_any(s, &r, &in) || !read_metadata(s, &in))
        return false;
    while (!side_refresh(s))
        if (!wait_for_retry(s))
            return false;
    side_recovered(s);
    return true;
}

bool side_open(struct side *s, bool (*log_in)(void *arg), void *arg)
{
    s->topic_index = json_object();
    s->metadata = &link_metadata;
    if (agree_on_versions(s)) {
        if (first_refresh(s))
            return true;
        /* A broker answers ApiVersions, and then closes the connection of a client that must log in. */
        if (log_in != NULL && s->code == EXIT_DONE && s->login.user == NULL && log_in(arg)) {
            side_recovered(s);
            if (first_refresh(s))
                return true;
        }
    }
    if (s->code != EXIT_DONE)
        return false;
    (void)give_up(s, EXIT_UNREACHABLE);
    if (strstr(s->why, "closed the connection") != NULL || strstr(s->why, "answer") != NULL)
        fprintf(stderr, "Is that a Kafka port? Does it require TLS or authentication (%s)?\n",
                s->options.is_peer ? "--peer-tls, --peer-user" : "--tls, -u");
    return false;
}

void side_change_login(struct side *s, struct link_login login)
{
    s->login = login;
    for (size_t i = 0; i < s->broker_count; i++)
        wire_close(&s->brokers[i].wire);
    wire_close(&s->seed);
}

void side_close(struct side *s)
{
    for (size_t i = 0; i < s->topic_count; i++) {
        for (int32_t k = 0; k < s->topics[i]->count; k++)
            mem_free(s->topics[i]->parts[k]);
        mem_free(s->topics[i]->parts);
        mem_free(s->topics[i]->name);
        mem_free(s->topics[i]);
    }
    mem_free(s->topics);
    json_decref(s->topic_index);
    drop_brokers(s);
    wire_close(&s->seed);
    buf_fini(&s->request);
    mem_free(s->cluster_id);
}

/* ---- one request to one broker ---- */

struct kout *side_begin(struct side *s, struct link_request *r, const struct link_api *api)
{
    buf_clear(&s->request);
    return link_begin(r, &s->request, api);
}

bool side_call_once(struct side *s, int32_t broker, const struct link_request *r, struct kin *ret,
                    int16_t *ret_code)
{
    struct side_broker *b = broker_of(s, broker == SIDE_CONTROLLER ? s->controller : broker);

    if (b == NULL && broker == SIDE_CONTROLLER && s->broker_count != 0)
        b = &s->brokers[s->next_seed % s->broker_count];
    if (b == NULL)
        return side_transient(s, "broker %d is not available", broker);
    if (!round_trip(s, &b->wire, address_of(s, b), r, ret))
        return false;
    *ret_code = link_code(r->api, ret);
    return !is_retriable(*ret_code) ||
           side_transient(s, "%s: %s (%s)", r->api->request->name, kafka_error_text(*ret_code),
                          kafka_error_name(*ret_code));
}

int16_t side_call(struct side *s, int32_t broker, struct link_request *r, struct kin *ret)
{
    int16_t code = 0;

    link_end(r);
    while (!side_call_once(s, broker, r, ret, &code))
        if (!side_retry(s))
            return SIDE_FAILED;
    side_recovered(s);
    return code;
}

int16_t side_call_coordinator(struct side *s, struct slice group, struct link_request *r, struct kin *ret)
{
    struct buf request = {0};
    struct link_request find;
    struct kout *o = link_begin(&find, &request, &find_coordinator);
    int16_t code = 0;

    kout_string(o, "Key", group);
    kout_i8(o, "KeyType", 0);
    kout_list(o, "CoordinatorKeys");
    kout_list_end(o);
    link_end(&find);
    link_end(r);
    while (!side_call_once(s, SIDE_CONTROLLER, &find, ret, &code) ||
           (code == 0 && !side_call_once(s, kin_i32(ret, "NodeId", -1), r, ret, &code))) {
        if (!side_retry(s)) {
            code = SIDE_FAILED;
            break;
        }
    }
    side_recovered(s);
    buf_fini(&request);
    return code;
}

/* ---- a request to each leader ---- */

/* Encodes the request into s->request. Returns false if the broker leads no wanted partition. */
static bool put_parts(struct side *s, const struct side_exchange *x, int32_t broker,
                      struct side_part *const *parts, size_t count, void *arg)
{
    const struct side_topic *open = NULL;
    struct link_request r;
    struct kout *o = side_begin(s, &r, x->api);

    x->head(o, arg);
    for (size_t i = 0; i < count; i++) {
        struct side_part *p = parts[i];

        if (!p->wanted || p->in_flight || p->leader != broker)
            continue;
        if (open != NULL && open != p->topic)
            kout_array_end(o);
        if (open != p->topic)
            x->topic(o, p->topic->name);
        open = p->topic;
        x->part(o, p, arg);
        p->in_flight = true;
    }
    if (open != NULL)
        kout_array_end(o);
    kout_array_end(o);
    if (x->tail != NULL)
        x->tail(o);
    link_end(&r);
    return open != NULL;
}

static bool read_parts(struct side *s, const struct side_exchange *x, int32_t broker, struct kin *in)
{
    bool ok = true;

    (void)kin_array(in, x->api->path[0]);
    while (kin_item(in)) {
        const struct side_topic *t = side_topic(s, kin_string(in, x->name));

        (void)kin_array(in, x->api->path[1]);
        while (kin_item(in)) {
            struct side_part *p = side_part(t, kin_i32(in, x->index, -1));

            if (p == NULL || !p->in_flight || p->leader != broker)
                continue;
            p->in_flight = false;
            p->wanted = !x->take(s, in, p, kin_i16(in, "ErrorCode", 0));
            ok &= !p->wanted;
        }
    }
    return ok;
}

bool side_send(struct side *s, const struct side_exchange *x, struct side_part *const *parts, size_t count,
               void *arg)
{
    bool posted[KAFKA_BROKERS_MAX] = {0}, ok = true;
    struct kin in;

    /* Send to all brokers before waiting for any. */
    for (size_t i = 0; i < s->broker_count && s->code == EXIT_DONE; i++) {
        struct side_broker *b = &s->brokers[i];

        if (put_parts(s, x, b->id, parts, count, arg))
            ok &= posted[i] = send_request(s, &b->wire, address_of(s, b), &s->request);
    }
    for (size_t i = 0; i < s->broker_count; i++) {
        struct side_broker *b = &s->brokers[i];

        if (posted[i])
            ok &= link_await(&b->wire, x->api, &in) ? read_parts(s, x, b->id, &in)
                                                    : conn_failed(s, &b->wire, address_of(s, b));
    }
    for (size_t i = 0; i < count; i++) {
        if (ok && parts[i]->wanted)
            ok = side_transient(s, "topic %s, partition %d: no leader answers for it", parts[i]->topic->name,
                                parts[i]->index);
        parts[i]->in_flight = false;
    }
    return ok && s->code == EXIT_DONE;
}

static void put_offsets_head(struct kout *o, void *arg)
{
    (void)arg;
    kout_i32(o, "ReplicaId", -1);
    kout_i8(o, "IsolationLevel", 0);
    kout_array(o, "Topics");
}

static void put_offsets_topic(struct kout *o, const char *name)
{
    kout_item(o);
    kout_str(o, "Name", name);
    kout_array(o, "Partitions");
}

static void put_offsets_part(struct kout *o, const struct side_part *p, void *arg)
{
    kout_item(o);
    kout_i32(o, "PartitionIndex", p->index);
    kout_i32(o, "CurrentLeaderEpoch", -1);
    kout_i64(o, "Timestamp", *(enum side_which *)arg);
    kout_i32(o, "MaxNumOffsets", 1);
}

static void put_offsets_tail(struct kout *o)
{
    kout_i32(o, "TimeoutMs", 0);
}

static bool is_offset(struct side *s, const struct side_part *p)
{
    return (p->offset >= 0 && p->offset <= SIDE_OFFSET_MAX) ||
           side_fail(s, "topic %s, partition %d: the broker returned an invalid offset", p->topic->name,
                     p->index);
}

static bool on_offset(struct side *s, struct kin *in, struct side_part *p, int16_t code)
{
    p->offset = kin_i64(in, "Offset", -1);
    return side_check_part(s, p, code) && is_offset(s, p);
}

bool side_offsets(struct side *s, struct side_part *const *parts, size_t count, enum side_which which)
{
    static const struct side_exchange x = {
        &list_offsets,     "Name",           "PartitionIndex", put_offsets_head,
        put_offsets_topic, put_offsets_part, put_offsets_tail, on_offset};
    uint64_t since_us = s->error_since_us; /* an unrelated error may still be pending */

    for (size_t i = 0; i < count; i++)
        parts[i]->wanted = true;
    while (!side_send(s, &x, parts, count, &which))
        if (!side_retry(s))
            return false;
    s->error_since_us = since_us;
    return true;
}

static void put_produce_head(struct kout *o, void *arg)
{
    link_put_produce_head(o, ((const struct side *)arg)->options.timeout_ms / 2);
}

static void put_produce_part(struct kout *o, const struct side_part *p, void *arg)
{
    (void)arg;
    link_put_produce_partition(o, p->index, p->batch);
}

static bool on_produced(struct side *s, struct kin *in, struct side_part *p, int16_t code)
{
    p->offset = kin_i64(in, "BaseOffset", -1);
    return side_check_part(s, p, code) && is_offset(s, p);
}

bool side_produce(struct side *s, struct side_part *const *parts, size_t count)
{
    static const struct side_exchange x = {
        &link_produce,          "Name",           "Index", put_produce_head,
        link_put_produce_topic, put_produce_part, NULL,    on_produced};

    return side_send(s, &x, parts, count, s);
}

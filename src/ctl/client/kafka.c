#include "ctl/client/kafka.h"

#include "base/check.h"
#include "base/err.h"
#include "base/rand.h"
#include "sasl/base64.h"
#include "sasl/scram.h"

const struct link_api link_produce = LINK_API(PRODUCE, produce, 7, "Responses", "PartitionResponses");
const struct link_api link_fetch = LINK_API(FETCH, fetch, 10, "Responses", "Partitions");
const struct link_api link_metadata = LINK_API(METADATA, metadata, 7, "Topics", NULL);
const struct link_api link_create_topics = LINK_API(CREATE_TOPICS, create_topics, 4, "Topics", NULL);
static const struct link_api handshake = LINK_API(SASL_HANDSHAKE, sasl_handshake, 1, NULL, NULL);
static const struct link_api authenticate = LINK_API(SASL_AUTHENTICATE, sasl_authenticate, 0, NULL, NULL);

/* ---- requests and responses ---- */

struct kout *link_begin(struct link_request *r, struct buf *to, const struct link_api *api)
{
    r->api = api;
    r->at = to->len;
    buf_put_be32(to, 0);
    buf_put_be16(to, (uint16_t)api->key);
    buf_put_be16(to, (uint16_t)api->version);
    buf_put_be32(to, 0); /* correlation id: unused, as responses arrive in order */
    kafka_put_string(to, SLICE_LIT("gomsgctl"), false);
    if (kafka_is_flexible(api->request, api->version))
        buf_put_u8(to, 0); /* no tags */
    kout_init(&r->out, api->request, api->version, to);
    return &r->out;
}

void link_end(struct link_request *r)
{
    kout_end(&r->out);
    be32_put(r->out.b->data + r->at, (uint32_t)(r->out.b->len - r->at - 4));
}

int link_response(struct wire *w, size_t *at, const struct link_api *api, struct kin *ret)
{
    struct reader all = reader_of(buf_slice(&w->in)), r;
    struct slice body;
    uint32_t len;

    (void)reader_take(&all, *at);
    len = reader_be32(&all);
    r = reader_of(reader_slice(&all, len));
    if (all.bad && len <= WIRE_IN_MAX)
        return ERR_MORE;
    (void)reader_be32(&r);
    if (kafka_is_flexible(api->response, api->version))
        kafka_skip_tags(&r);
    body = slice_of(r.p, reader_left(&r));
    if (r.bad || kafka_check(api->response, api->version, body) != 0) {
        snprintf(w->why, sizeof(w->why), "the answer is not a valid %s", api->response->name);
        return ERR_MALFORMED;
    }
    kin_init(ret, api->response, api->version, body);
    *at += 4 + (size_t)len;
    return 0;
}

bool link_await(struct wire *w, const struct link_api *api, struct kin *ret)
{
    size_t at = 0;
    int err;

    while ((err = link_response(w, &at, api, ret)) == ERR_MORE)
        if (!wire_await(w))
            return false;
    buf_clear(&w->in);
    return err == 0;
}

static int16_t first_code(struct kin *in, const char *outer, const char *inner)
{
    int16_t code = 0;

    if (outer == NULL)
        return kin_i16(in, "ErrorCode", 0);
    if (kin_array(in, outer) <= 0)
        return KAFKA_ERR_UNKNOWN_SERVER_ERROR;
    while (code == 0 && kin_item(in))
        code = inner == NULL ? kin_i16(in, "ErrorCode", 0) : first_code(in, inner, NULL);
    return code;
}

int16_t link_code(const struct link_api *api, const struct kin *answer)
{
    struct kin in = *answer;

    return first_code(&in, api->path[0], api->path[1]);
}

/* ---- logging in ---- */

static int refused(struct wire *w, const char *what, const char *why)
{
    snprintf(w->why, sizeof(w->why), "%s: %s", what, why);
    return ERR_INVALID;
}

static int send_handshake(struct wire *w, enum sasl_mechanism mechanism)
{
    struct link_request r;
    struct kin in;
    int16_t code;

    kout_str(link_begin(&r, &w->out, &handshake), "Mechanism", sasl_name(mechanism));
    link_end(&r);
    if (!link_await(w, &handshake, &in))
        return ERR_CLOSED;
    code = kin_i16(&in, "ErrorCode", 0);
    if (code == 0)
        return 0;
    snprintf(w->why, sizeof(w->why), "cannot authenticate with %s: %s (%s)", sasl_name(mechanism),
             kafka_error_text(code), kafka_error_name(code));
    return code == KAFKA_ERR_UNSUPPORTED_SASL_MECHANISM ? ERR_NOT_FOUND : ERR_INVALID;
}

/* Sends `message`, and leaves it empty. */
static int sasl_step(struct wire *w, struct buf *message, struct slice *ret_answer)
{
    struct link_request r;
    struct kin in;
    int16_t code;

    kout_bytes(link_begin(&r, &w->out, &authenticate), "AuthBytes", buf_slice(message));
    link_end(&r);
    buf_fini(message);
    if (!link_await(w, &authenticate, &in))
        return ERR_CLOSED;
    code = kin_i16(&in, "ErrorCode", 0);
    *ret_answer = kin_bytes(&in, "AuthBytes");
    return code == 0 ? 0 : refused(w, "the login was refused", kafka_error_text(code));
}

static int scram_log_in(struct wire *w, const struct link_login *login)
{
    struct scram_exchange x = {.mechanism = login->mechanism};
    struct buf message = {0}, nonce = {0};
    struct slice answer;
    uint8_t entropy[18];
    int err;

    rand_secure(entropy, sizeof(entropy));
    base64_put(&nonce, slice_of(entropy, sizeof(entropy)));
    scram_client_first(&x, slice_str(login->user), buf_slice(&nonce), &message);
    err = sasl_step(w, &message, &answer);
    if (err == 0 && !scram_client_final(&x, answer, slice_str(login->password), &message))
        err = refused(w, "authentication failed", "the server's challenge is not valid");
    if (err == 0)
        err = sasl_step(w, &message, &answer);
    if (err == 0 && !scram_client_verify(&x, answer))
        err = refused(w, "authentication failed", "the server's SCRAM signature is not valid");
    scram_exchange_fini(&x);
    buf_fini(&nonce);
    return err;
}

int link_log_in(struct wire *w, const struct link_login *login)
{
    int err = login->user == NULL ? 0 : send_handshake(w, login->mechanism);
    struct buf message = {0};
    struct slice answer;

    if (err != 0 || login->user == NULL)
        return err;
    if (login->mechanism != SASL_PLAIN)
        return scram_log_in(w, login);
    buf_printf(&message, "%c%s%c%s", 0, login->user, 0, login->password); /* RFC 4616 */
    return sasl_step(w, &message, &answer);
}

/* ---- request and response fields ---- */

void link_put_create(struct kout *o, const char *topic, int32_t partitions, int16_t replicas,
                     const struct link_setting *settings, size_t count, int32_t timeout_ms)
{
    kout_array(o, "Topics");
    kout_item(o);
    kout_str(o, "Name", topic);
    kout_i32(o, "NumPartitions", partitions);
    kout_i16(o, "ReplicationFactor", replicas);
    kout_array(o, "Assignments");
    kout_array_end(o);
    kout_array(o, "Configs");
    for (size_t i = 0; i < count; i++) {
        kout_item(o);
        kout_str(o, "Name", settings[i].name);
        kout_str(o, "Value", settings[i].value);
    }
    kout_array_end(o);
    kout_array_end(o);
    kout_i32(o, "TimeoutMs", timeout_ms);
    kout_bool(o, "ValidateOnly", false);
}

void link_put_metadata(struct kout *o, const char *topic)
{
    if (topic == NULL) {
        kout_array_null(o, "Topics");
    } else {
        kout_array(o, "Topics");
        if (topic[0] != '\0') {
            kout_item(o);
            kout_uuid(o, "TopicId", NULL);
            kout_str(o, "Name", topic);
        }
        kout_array_end(o);
    }
    kout_bool(o, "AllowAutoTopicCreation", false);
    kout_bool(o, "IncludeClusterAuthorizedOperations", false);
    kout_bool(o, "IncludeTopicAuthorizedOperations", false);
}

void link_read_address(struct kin *in, char ret[KAFKA_ADDRESS_MAX])
{
    struct slice host = kin_string(in, "Host");

    snprintf(ret, KAFKA_ADDRESS_MAX,
             host.len != 0 && memchr(host.data, ':', host.len) != NULL ? "[%.*s]:%d" : "%.*s:%d",
             (int)MIN_OF(host.len, (size_t)255), (const char *)host.data, kin_i32(in, "Port", 0));
}

void link_put_produce_head(struct kout *o, int32_t timeout_ms)
{
    kout_str(o, "TransactionalId", NULL);
    kout_i16(o, "Acks", -1);
    kout_i32(o, "TimeoutMs", timeout_ms);
    kout_array(o, "TopicData");
}

void link_put_produce_topic(struct kout *o, const char *topic)
{
    kout_item(o);
    kout_str(o, "Name", topic);
    kout_uuid(o, "TopicId", NULL);
    kout_array(o, "PartitionData");
}

void link_put_produce_partition(struct kout *o, int32_t index, struct slice batch)
{
    kout_item(o);
    kout_i32(o, "Index", index);
    kout_records(o, "Records", batch);
}

void link_put_fetch_head(struct kout *o, int32_t wait_ms, int32_t max_bytes, bool committed)
{
    kout_i32(o, "ReplicaId", -1);
    kout_i32(o, "MaxWaitMs", wait_ms);
    kout_i32(o, "MinBytes", 1);
    kout_i32(o, "MaxBytes", max_bytes);
    kout_i8(o, "IsolationLevel", committed ? 1 : 0);
    kout_i32(o, "SessionId", 0);
    kout_i32(o, "SessionEpoch", -1);
    kout_array(o, "Topics");
}

void link_put_fetch_topic(struct kout *o, const char *topic)
{
    kout_item(o);
    kout_str(o, "Topic", topic);
    kout_uuid(o, "TopicId", NULL);
    kout_array(o, "Partitions");
}

void link_put_fetch_partition(struct kout *o, int32_t index, int64_t offset, int32_t max_bytes)
{
    kout_item(o);
    kout_i32(o, "Partition", index);
    kout_i32(o, "CurrentLeaderEpoch", -1);
    kout_i64(o, "FetchOffset", offset);
    kout_i32(o, "LastFetchedEpoch", -1);
    kout_i64(o, "LogStartOffset", -1);
    kout_i32(o, "PartitionMaxBytes", max_bytes);
}

void link_put_fetch_tail(struct kout *o)
{
    kout_array(o, "ForgottenTopicsData");
    kout_array_end(o);
    kout_str(o, "RackId", "");
}

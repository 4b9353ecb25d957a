/* Handlers that publish one message and get messages, acting as an AMQP client with confirms and acks. */
#include <ctype.h>

#include "sasl/base64.h"
#include "server/api/handler_util.h"

/* Limit per get request, regardless of its count. */
enum { GET_BYTES_MAX = 256 << 20 };

/* ---- message properties, generated from properties.def ---- */

static bool read_shortstr(struct api_request *r, const json_t *all, const char *name, struct buf *space,
                          struct slice *ret)
{
    (void)space;
    return api_member_name(r, all, name, ret);
}

static bool read_table(struct api_request *r, const json_t *all, const char *name, struct buf *space,
                       struct slice *ret)
{
    bool good = api_table_of(r, json_object_get(all, name), space);

    *ret = buf_slice(space);
    return good;
}

static bool read_octet(struct api_request *r, const json_t *all, const char *name, struct buf *space,
                       uint8_t *ret)
{
    int64_t number = 0;
    bool good = api_member_number(r, all, name, UINT8_MAX, &number);

    (void)space;
    *ret = (uint8_t)number;
    return good;
}

static bool read_u64(struct api_request *r, const json_t *all, const char *name, struct buf *space,
                     uint64_t *ret)
{
    (void)space;
    return api_member_number(r, all, name, INT64_MAX, (int64_t *)ret);
}

static bool write_properties(struct api_request *r, const json_t *all, struct buf *out)
{
    struct amqp_properties p = {0};
    struct buf headers = {0};
    bool good = true;

#define P(bit, type, name)                                                                                   \
    if (good && json_object_get(all, #name) != NULL) {                                                       \
        p.flags |= AMQP_HAS_##name;                                                                          \
        good = read_##type(r, all, #name, &headers, &p.name);                                                \
    }
#include "protocols/amqp/properties.def"
#undef P
    if (good)
        amqp_properties_write(&p, out);
    buf_fini(&headers);
    return good;
}

/* RabbitMQ encodes empty properties as an empty list. */
static json_t *properties_json(struct slice raw)
{
    struct amqp_properties p;
    json_t *all;

    if (amqp_properties_read(raw, &p) < 0 || p.flags == 0)
        return json_array();
    all = json_object();
#define JSON_OF_shortstr api_text
#define JSON_OF_table api_table_json
#define JSON_OF_octet json_integer
#define JSON_OF_u64(number) json_integer((json_int_t)(number))
#define P(bit, type, name)                                                                                   \
    if (p.flags & AMQP_HAS_##name)                                                                           \
        json_object_set_new(all, #name, JSON_OF_##type(p.name));
#include "protocols/amqp/properties.def"
#undef P
    return all;
}

/* ---- publish ---- */

/* base64(1) and MIME wrap lines, and RabbitMQ ignores whitespace. */
static bool read_base64(struct buf *out, struct slice text)
{
    struct buf dense = {0};
    bool good;

    buf_reserve(&dense, text.len + 1);
    for (size_t i = 0; i < text.len; i++)
        if (!isspace(text.data[i]))
            buf_put_u8(&dense, text.data[i]);
    good = base64_read(out, buf_slice(&dense), BASE64_PADDED);
    buf_fini(&dense);
    return good;
}

static bool read_payload(struct api_request *r, struct buf *space, struct slice *ret)
{
    struct slice encoding = api_slice(json_object_get(r->body, "payload_encoding"));

    if (!api_member_text(r, r->body, "payload", ret))
        return false;
    if (slice_eq(encoding, SLICE_LIT("string")))
        return true;
    if (!slice_eq(encoding, SLICE_LIT("base64")))
        return api_bad(r, "payload_encoding must be string or base64");
    if (!read_base64(space, *ret))
        return api_bad(r, "the payload is not base64");
    *ret = buf_slice(space);
    return true;
}

static void publish(struct api_request *r, struct slice key, struct slice properties, struct slice payload)
{
    struct amqp_internal_session v;
    bool routed = true;

    api_internal_session(r, r->path.vhost, false, &v);
    amqp_put_confirm_select(&v.out, AMQP_INTERNAL_SESSION_CHANNEL,
                            &(struct amqp_confirm_select){.nowait = true});
    amqp_put_basic_publish(
        &v.out, AMQP_INTERNAL_SESSION_CHANNEL,
        &(struct amqp_basic_publish){.exchange = r->path.exchange, .routing_key = key, .mandatory = true});
    amqp_put_content(&v.out, AMQP_INTERNAL_SESSION_CHANNEL, AMQP_INTERNAL_SESSION_FRAME_MAX, properties,
                     payload);
    while (amqp_internal_session_recv(&v) && v.method == AMQP_ID_basic_return)
        routed = false;
    if (v.code == AMQP_PRECONDITION_FAILED)
        api_bad(r, "406 PRECONDITION_FAILED - %s", v.text);
    else if (v.code != 0)
        api_internal_session_failed(r, &v);
    else if (v.method != AMQP_ID_basic_ack)
        api_bad(r, "Unable to publish message. Check queue limits.");
    else
        api_reply(r, 200, json_pack("{s:b}", "routed", routed));
    amqp_internal_session_end(&v);
}

void api_publish(struct api_request *r)
{
    struct buf properties = {0}, decoded = {0};
    struct slice key = SLICE_NONE, payload = SLICE_NONE;

    if (!api_exchange_exists(r))
        api_fail(r, 404, "not_found", "exchange_not_found");
    else if (api_require(r, r->body, "routing_key,properties,payload,payload_encoding") &&
             api_member_name(r, r->body, "routing_key", &key) && read_payload(r, &decoded, &payload) &&
             write_properties(r, json_object_get(r->body, "properties"), &properties))
        publish(r, key, buf_slice(&properties), payload);
    buf_fini(&properties);
    buf_fini(&decoded);
}

/* ---- get ---- */

static const struct ackmode {
    const char *name;
    bool ack, requeue;
} ackmodes[] = {{"ack_requeue_true", false, true},
                {"ack_requeue_false", true, false},
                {"reject_requeue_true", false, true},
                {"reject_requeue_false", false, false}};

struct get_options {
    const struct ackmode *mode;
    int64_t count, truncate;
    bool base64;
};

static bool read_get_options(struct api_request *r, struct get_options *g)
{
    struct slice mode = api_slice(json_object_get(r->body, "ackmode"));
    struct slice encoding = api_slice(json_object_get(r->body, "encoding"));

    if (!api_require(r, r->body, "ackmode,count,encoding") ||
        !api_member_number(r, r->body, "count", INT64_MAX, &g->count) ||
        !api_member_number(r, r->body, "truncate", INT64_MAX, &g->truncate))
        return false;
    g->base64 = slice_eq(encoding, SLICE_LIT("base64"));
    if (!g->base64 && !slice_eq(encoding, SLICE_LIT("auto")))
        return api_bad(r, "Unsupported encoding. Please use auto or base64.");
    for (g->mode = ackmodes; g->mode < ackmodes + ARRAY_LEN(ackmodes); g->mode++)
        if (slice_eq(mode, slice_str(g->mode->name)))
            return true;
    return api_bad(r,
                   "Invalid ackmode value: %.*s. Valid values are: ack_requeue_true, ack_requeue_false, "
                   "reject_requeue_true, reject_requeue_false",
                   SHOWN(mode));
}

/* Returns its delivery tag. */
static uint64_t write_message(struct api_request *r, const struct get_options *g,
                              const struct amqp_internal_session *v)
{
    struct slice body = slice_of(v->body.data, MIN_OF(v->body.len, (size_t)g->truncate));
    json_t *payload = g->base64 ? NULL : json_stringn(body.len == 0 ? "" : (const char *)body.data, body.len);
    const char *encoding = payload != NULL ? "string" : "base64";
    struct reader fields = reader_of(v->fields); /* not the codec, which requires a UTF-8 routing key */
    uint64_t tag = reader_be64(&fields);
    bool redelivered = reader_u8(&fields) & 1;
    struct slice exchange = reader_slice(&fields, reader_u8(&fields));
    struct slice key = reader_slice(&fields, reader_u8(&fields));

    if (payload == NULL) {
        struct buf text = {0};

        base64_put(&text, body);
        payload = api_text(buf_slice(&text));
        buf_fini(&text);
    }
    api_write(r,
              json_pack("{s:I, s:b, s:o, s:o, s:I, s:o, s:o, s:s}", "payload_bytes", (json_int_t)v->body.len,
                        "redelivered", redelivered, "exchange", api_text(exchange), "routing_key",
                        api_text(key), "message_count", (json_int_t)reader_be32(&fields), "properties",
                        properties_json(buf_slice(&v->properties)), "payload", payload, "payload_encoding",
                        encoding));
    return tag;
}

/* Settles only after the whole response is buffered, so a failure to build it loses no message. */
static void get(struct api_request *r, const struct get_options *g, struct amqp_internal_session *v)
{
    struct http_call *call = r->call;
    uint64_t last = 0;

    buf_put_u8(&call->out, '[');
    for (int64_t i = 0; i < g->count && call->spilled < GET_BYTES_MAX && call->spill_err == 0; i++) {
        amqp_put_basic_get(&v->out, AMQP_INTERNAL_SESSION_CHANNEL,
                           &(struct amqp_basic_get){.queue = r->path.queue});
        if (!amqp_internal_session_recv(v) || v->method != AMQP_ID_basic_get_ok)
            break;
        buf_put_str(&call->out, i == 0 ? "" : ",");
        last = write_message(r, g, v);
    }
    buf_put_u8(&call->out, ']');
    if (call->spilled != 0)
        http_call_spill_rest(call);
    if (last != 0 && call->spill_err == 0 && g->mode->ack)
        amqp_put_basic_ack(&v->out, AMQP_INTERNAL_SESSION_CHANNEL, &(struct amqp_basic_ack){last, true});
    else if (last != 0 && call->spill_err == 0)
        amqp_put_basic_nack(&v->out, AMQP_INTERNAL_SESSION_CHANNEL,
                            &(struct amqp_basic_nack){last, true, g->mode->requeue});
    if (amqp_internal_session_settle(v))
        api_reply(r, 200, NULL);
    else
        api_internal_session_failed(r, v);
}

void api_get_messages(struct api_request *r)
{
    struct get_options g = {.truncate = INT64_MAX};
    struct amqp_internal_session v;

    if (api_queue_id(r) == 0) {
        api_fail(r, 404, "not_found", "queue_not_found");
    } else if (read_get_options(r, &g)) {
        api_internal_session(r, r->path.vhost, false, &v);
        get(r, &g, &v);
        amqp_internal_session_end(&v);
    }
}

#include "server/api/internal_kafka_call.h"

struct kout *kafka_call_begin(struct kafka_call *c, struct api_request *r, enum kafka_api_key key,
                              int version)
{
    *c = (struct kafka_call){.request = r, .api = kafka_api_find((int)key), .client.fd = -1};
    buf_put_be32(&c->bytes, 0); /* the size */
    buf_put_be16(&c->bytes, (uint16_t)key);
    buf_put_be16(&c->bytes, (uint16_t)version);
    buf_put_be32(&c->bytes, 1); /* the correlation id */
    kafka_put_string(&c->bytes, SLICE_LIT("gomsg-console"), false);
    if (kafka_is_flexible(c->api->request, version))
        buf_put_u8(&c->bytes, 0);
    kout_init(&c->out, c->api->request, version, &c->bytes);
    return &c->out;
}

bool kafka_call_send(struct kafka_call *c, const char *results)
{
    const struct buf *in = &c->client.in;
    size_t header_len = c->out.flexible ? 9 : 8;

    kout_end(&c->out);
    be32_put(c->bytes.data, (uint32_t)c->bytes.len - 4);
    if (!internal_client_open(&c->client, c->request, CONN_KAFKA) ||
        !internal_client_send(&c->client, buf_slice(&c->bytes)))
        return false;
    while (in->len < header_len || in->len - 4 < be32_get(in->data))
        if (!internal_client_receive(&c->client))
            return false;
    kin_init(&c->in, c->api->response, c->out.version, slice_of(in->data + header_len, in->len - header_len));
    (void)kin_array(&c->in, results);
    return kin_item(&c->in) || api_not_found(c->request);
}

bool kafka_call_check(struct kafka_call *c)
{
    int code = kin_i16(&c->in, "ErrorCode", 0);
    struct slice message;
    char text[1024];

    if (code == 0)
        return true;
    message = kin_string(&c->in, "ErrorMessage");
    if (message.len == 0)
        message = slice_str(kafka_error_text(code));
    snprintf(text, sizeof(text), "%.*s", (int)message.len, (const char *)message.data);
    switch (code) {
    case KAFKA_ERR_TOPIC_AUTHORIZATION_FAILED:
    case KAFKA_ERR_CLUSTER_AUTHORIZATION_FAILED:
        return api_refuse(c->request, text);
    case KAFKA_ERR_UNKNOWN_TOPIC_OR_PARTITION:
        return api_not_found(c->request);
    case KAFKA_ERR_TOPIC_ALREADY_EXISTS:
        return api_fail(c->request, 409, "conflict", "%s", text);
    case KAFKA_ERR_REQUEST_TIMED_OUT:
    case KAFKA_ERR_NOT_LEADER_OR_FOLLOWER:
    case KAFKA_ERR_NOT_ENOUGH_REPLICAS:
    case KAFKA_ERR_NOT_ENOUGH_REPLICAS_AFTER_APPEND:
        return api_fail(c->request, 503, "service_unavailable", "%s (check the result before you retry)",
                        text);
    default:
        return api_bad(c->request, "%s", text);
    }
}

void kafka_call_end(struct kafka_call *c)
{
    internal_client_close(&c->client);
    buf_fini(&c->bytes);
}

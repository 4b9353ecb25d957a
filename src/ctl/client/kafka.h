/* The client side of the Kafka protocol on one connection. It encodes and decodes with the server's message
 * tables, in versions that Kafka 2.4 and later support. Single-threaded. */
#ifndef GM_CTL_CLIENT_KAFKA_H
#define GM_CTL_CLIENT_KAFKA_H

#include "ctl/client/socket.h"
#include "protocols/kafka/api.h"
#include "sasl/sasl.h"

enum { KAFKA_DEFAULT_PORT = 9092, KAFKA_ADDRESS_MAX = 280, KAFKA_BROKERS_MAX = 1024 };

struct link_api {
    int16_t key, version;
    const struct kafka_message *request, *response;
    const char *path[2]; /* the nested response arrays whose elements have the ErrorCode */
};
#define LINK_API(NAME, base, version, outer, inner)                                                          \
    {                                                                                                        \
        KAFKA_API_##NAME, version, &kafka_##base##_request, &kafka_##base##_response,                        \
        {                                                                                                    \
            outer, inner                                                                                     \
        }                                                                                                    \
    }
extern const struct link_api link_produce, link_fetch, link_metadata, link_create_topics;

struct link_request {
    const struct link_api *api;
    struct kout out;
    size_t at;
};
/* To append a request to `to`, call link_begin, write the fields and call link_end. */
struct kout *link_begin(struct link_request *r, struct buf *to, const struct link_api *api);
void link_end(struct link_request *r);

/* Parses the response at *at in w->in and advances *at. Errors: ERR_MORE, or ERR_MALFORMED with w->why
 * set. */
int link_response(struct wire *w, size_t *at, const struct link_api *api, struct kin *ret);
/* Sends w->out and waits for one response, which is valid until `w` is used again. Sets w->why on failure. */
bool link_await(struct wire *w, const struct link_api *api, struct kin *ret);
/* Returns the first error code in an unread response, or 0. */
int16_t link_code(const struct link_api *api, const struct kin *answer);

struct link_login {
    enum sasl_mechanism mechanism; /* PLAIN or SCRAM */
    const char *user, *password;   /* borrowed; a NULL user skips authentication */
};
/* ERR_CLOSED: the connection broke; ERR_NOT_FOUND: the mechanism is not offered; ERR_INVALID: the login was
 * refused. All with w->why. */
int link_log_in(struct wire *w, const struct link_login *login);

/* ---- request and response fields ---- */

struct link_setting {
    const char *name, *value;
};
/* `replicas` may be -1 for the default. */
void link_put_create(struct kout *o, const char *topic, int32_t partitions, int16_t replicas,
                     const struct link_setting *settings, size_t count, int32_t timeout_ms);
void link_put_metadata(struct kout *o, const char *topic); /* NULL: all topics; empty: none */
/* Reads a broker address from the next fields, Host and Port. */
void link_read_address(struct kin *in, char ret[KAFKA_ADDRESS_MAX]);

/* To encode Produce or Fetch, write the head; for each topic, the topic, its partitions and kout_array_end;
 * one more kout_array_end; and for Fetch, the tail. */
void link_put_produce_head(struct kout *o, int32_t timeout_ms);
void link_put_produce_topic(struct kout *o, const char *topic);
void link_put_produce_partition(struct kout *o, int32_t index, struct slice batch);
void link_put_fetch_head(struct kout *o, int32_t wait_ms, int32_t max_bytes, bool committed);
void link_put_fetch_topic(struct kout *o, const char *topic);
void link_put_fetch_partition(struct kout *o, int32_t index, int64_t offset, int32_t max_bytes);
void link_put_fetch_tail(struct kout *o);

#endif

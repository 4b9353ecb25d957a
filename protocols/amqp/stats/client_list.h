/* Lists a node's connections, channels and consumers in a format that is sent between nodes, and force-closes
 * connections. Functions that take the front end block on the workers, which handle a few hundred connections
 * per loop iteration; do not call them on a worker. */
#ifndef GM_AMQP_STATS_CLIENT_LIST_H
#define GM_AMQP_STATS_CLIENT_LIST_H

#include "protocols/amqp/amqp.h"

/* The members of each record: N(name) is a number, S(name) a slice. Later releases add at the end. */
/* clang-format off */
#define AMQP_SEEN_CONNECTION(N, S) \
    S(peer) S(local) S(user) S(vhost) S(mechanism) S(certificate) S(properties) N(node) N(tls) \
    N(blocked) N(channels) N(consumers) N(channel_max) N(frame_max) N(heartbeat_s) N(connected_ms) \
    N(bytes_in) N(bytes_out) N(bytes_waiting) N(span_ms) N(bytes_in_before) N(bytes_out_before)
#define AMQP_SEEN_CHANNEL(N, S) \
    N(number) N(closing) N(confirming) N(transactional) N(prefetch) N(prefetch_global) N(consumers) \
    N(unacked) N(tx_publishes) N(tx_settles) N(span_ms) S(events) N(unconfirmed_plus_one)
#define AMQP_SEEN_CONSUMER(N, S) \
    S(tag) N(queue_id) N(prefetch) N(priority) N(no_ack) N(exclusive) N(own_timeout_ms) \
    N(node_timeout_ms) N(unacked_plus_one) N(idle_ms)

#define AMQP_SEEN_NUMBER(name) int64_t name;
#define AMQP_SEEN_SLICE(name) struct slice name;
struct amqp_connection_info { AMQP_SEEN_CONNECTION(AMQP_SEEN_NUMBER, AMQP_SEEN_SLICE) };
struct amqp_channel_info { AMQP_SEEN_CHANNEL(AMQP_SEEN_NUMBER, AMQP_SEEN_SLICE) };
struct amqp_consumer_info { AMQP_SEEN_CONSUMER(AMQP_SEEN_NUMBER, AMQP_SEEN_SLICE) };
/* clang-format on */

/* Each depth includes the previous ones. Only the second has the client properties. */
enum amqp_client_list_depth {
    AMQP_CLIENT_LIST_COUNTS,
    AMQP_CLIENT_LIST_CONNECTIONS,
    AMQP_CLIENT_LIST_CHANNELS,
    AMQP_CLIENT_LIST_CONSUMERS,
};

/* Selects connections; an empty member matches all. */
struct amqp_conn_filter {
    struct slice name; /* "PEER -> LOCAL" */
    struct slice user;
};

void amqp_client_list_take(struct amqp_front *f, const struct amqp_conn_filter *which,
                           enum amqp_client_list_depth depth, struct buf *out);
/* Closes the selected connections with CONNECTION_FORCED and returns their count. */
uint64_t amqp_client_list_close(struct amqp_front *f, const struct amqp_conn_filter *which,
                                struct slice reason);

/* Consumer records follow their channel's record, and channel records follow their connection's. */
struct amqp_client_list_record {
    enum amqp_client_list_depth kind; /* never AMQP_CLIENT_LIST_COUNTS */
    struct slice bytes;
};
bool amqp_client_list_next(struct reader *r, struct amqp_client_list_record *ret);
void amqp_client_list_connection(struct slice bytes, struct amqp_connection_info *ret);
void amqp_client_list_channel(struct slice bytes, struct amqp_channel_info *ret);
/* The channel's counters now and `span_ms` ago. */
void amqp_client_list_events(const struct amqp_channel_info *ch, uint64_t ret_now[AMQP_EVENTS],
                             uint64_t ret_before[AMQP_EVENTS]);
void amqp_client_list_consumer(struct slice bytes, struct amqp_consumer_info *ret);

/* The RabbitMQ version reported to clients. Any thread. */
struct slice amqp_front_version(const struct amqp_front *f);

#endif

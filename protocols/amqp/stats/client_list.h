/* Who is connected: the connections, channels and consumers of a node, as bytes that travel between
 * nodes. The functions that take the front wait for the workers, a few hundred connections a turn;
 * they are not for a worker. */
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
    N(node_timeout_ms)

#define AMQP_SEEN_NUMBER(name) int64_t name;
#define AMQP_SEEN_SLICE(name) struct slice name;
struct amqp_seen_connection { AMQP_SEEN_CONNECTION(AMQP_SEEN_NUMBER, AMQP_SEEN_SLICE) };
struct amqp_seen_channel { AMQP_SEEN_CHANNEL(AMQP_SEEN_NUMBER, AMQP_SEEN_SLICE) };
struct amqp_seen_consumer { AMQP_SEEN_CONSUMER(AMQP_SEEN_NUMBER, AMQP_SEEN_SLICE) };
/* clang-format on */

/* Each includes those before it; only the second has the clients' properties. */
enum amqp_client_list_depth {
    AMQP_CLIENT_LIST_COUNTS,
    AMQP_CLIENT_LIST_CONNECTIONS,
    AMQP_CLIENT_LIST_CHANNELS,
    AMQP_CLIENT_LIST_CONSUMERS,
};

/* Which connections are meant; an empty member means all. */
struct amqp_choice {
    struct slice name; /* "PEER -> LOCAL" */
    struct slice user;
};

void amqp_client_list_take(struct amqp_front *f, const struct amqp_choice *which,
                           enum amqp_client_list_depth depth, struct buf *out);
/* Ends them with CONNECTION_FORCED; how many there were. */
uint64_t amqp_client_list_close(struct amqp_front *f, const struct amqp_choice *which, struct slice reason);

/* The bytes of a consumer's record follow those of its channel, and these those of its connection. */
struct amqp_client_list_record {
    enum amqp_client_list_depth kind; /* not the first */
    struct slice bytes;
};
bool amqp_client_list_next(struct reader *r, struct amqp_client_list_record *ret);
void amqp_client_list_connection(struct slice bytes, struct amqp_seen_connection *ret);
void amqp_client_list_channel(struct slice bytes, struct amqp_seen_channel *ret);
/* Its events now and `span_ms` ago. */
void amqp_client_list_events(const struct amqp_seen_channel *ch, uint64_t ret_now[AMQP_EVENTS],
                             uint64_t ret_before[AMQP_EVENTS]);
void amqp_client_list_consumer(struct slice bytes, struct amqp_seen_consumer *ret);

/* The version of RabbitMQ that clients are told. Any thread. */
struct slice amqp_front_version(const struct amqp_front *f);

#endif

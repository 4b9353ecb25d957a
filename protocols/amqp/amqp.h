/* The AMQP 0-9-1 front end: what server/ wires. Everything else of this folder is private to it.
 *
 * Made before the workers start, freed after they stopped. amqp_front_ops goes to a listener whose `arg` is
 * the front. */
#ifndef GM_AMQP_AMQP_H
#define GM_AMQP_AMQP_H

#include <stdint.h>

#include "base/buf.h"
#include "base/slice.h"
#include "cluster/login/login.h"
#include "cluster/topology/topology.h"
#include "io/conn.h"
#include "io/listener.h"
#include "io/worker.h"
#include "log/log.h"
#include "partition/partition.h"

struct amqp_front;
struct bus;
struct connectivity;
struct stream_table;

/* What may change while the front runs. 0: the default. A connection keeps the frame size, the channels and the heartbeat that it agreed on; the rest holds at once. */
struct amqp_limits {
    uint32_t frame_max;            /* default 131072 */
    uint16_t channel_max;          /* default 2047 */
    uint16_t heartbeat_s;          /* proposed; 0: none */
    uint32_t handshake_timeout_ms; /* default 10000 */
    uint64_t max_message_bytes;    /* default 16 MiB */
    uint32_t consumer_timeout_ms;  /* 0: none, as the next two */
    uint32_t max_queues, max_exchanges;
    uint8_t dead_letter_overflow; /* enum amqp_overflow */
    uint8_t non_durable_queues;   /* enum amqp_non_durable */
    uint8_t queue_leader_locator; /* enum topo_locator */
    bool early_transient_confirm;
};
enum amqp_non_durable { AMQP_NON_DURABLE_AUTO, AMQP_NON_DURABLE_REPLICATED, AMQP_NON_DURABLE_MEMORY }; /* as in options.def */
enum amqp_overflow { AMQP_OVERFLOW_AUTO, AMQP_OVERFLOW_DROP, AMQP_OVERFLOW_WAIT }; /* as in options.def */

struct amqp_front_options {
    struct workers *workers; /* borrowed, as all of these */
    struct partitions *partitions;
    struct topology_store *topology;
    struct logins *logins;
    struct log_store *store;
    struct stream_table *streams;
    struct bus *bus;               /* a cluster; NULL: a node alone. The front is made before bus_start and freed after bus_close */
    struct connectivity *connectivity; /* with bus; may be NULL */
    struct worker *data;           /* with bus: the data worker */
    const char *cluster_name;      /* server-properties; default "gomsg" */
    struct amqp_limits limits;     /* as of the start */
    uint64_t max_content_bytes;    /* content that one connection may have under way; default 64 MiB */
};

int amqp_front_new(const struct amqp_front_options *options, struct amqp_front **ret);
void amqp_front_free(struct amqp_front *f);
void amqp_front_set_limits(struct amqp_front *f, const struct amqp_limits *limits); /* any thread */
/* Nothing is sent to other nodes any more: on the main thread, while the workers run, before bus_close. Connections stay. Does nothing for a node alone. */
void amqp_front_leave_cluster(struct amqp_front *f);
/* Makes each worker recheck its consumers before it handles later mail from this thread. */
void amqp_front_rights_changed(struct amqp_front *f);
const struct conn_ops *amqp_front_ops(const struct amqp_front *f);
/* A queue_table_options.ask_claims for queues of this partition. f NULL is fine. */
bool amqp_front_ask_claims(struct amqp_front *f, uint32_t partition, uint64_t queue_id, uint64_t opened);

/* Stream queues. Any thread. */
void amqp_front_set_record_max(struct amqp_front *f, uint64_t bytes); /* the default batch size limit of topics */
int64_t amqp_stream_age_ms(struct slice text); /* of "7D", "12h"; -1: it is no such */
/* Of what this node leads of it; false: that is not all. Reads the disk: not on a worker. */
bool amqp_stream_size(const struct amqp_front *f, const struct topology *v, const struct topo_queue *q,
                      uint64_t *ret_messages, uint64_t *ret_bytes);

/* Numbers of the whole front, summed over workers; any thread. */
struct amqp_front_stats {
    uint64_t connections, channels, consumers;
    uint64_t nacked, delivered;
    uint64_t channel_errors, connection_errors;
    uint64_t logins, login_failures;
    uint64_t published, returned, unroutable, confirmed, got, get_empty, acked, redelivered; /* of events */
};
void amqp_front_stats(struct amqp_front *f, struct amqp_front_stats *ret);

enum amqp_event {
#define X(NAME, text) AMQP_EVENT_##NAME,
#include "protocols/amqp/stats/events.def"
#undef X
    AMQP_EVENTS
};
/* On the channels of this node's clients, since its start; any thread. */
void amqp_front_events(const struct amqp_front *f, uint64_t ret[AMQP_EVENTS]);
/* Appends uvarints, for each exchange and worker: its id, the messages that clients have published to it, the
 * queues that these reached. Waits for the workers: not on one. */
void amqp_front_flows(const struct amqp_front *f, struct buf *out);

/* What a queue's arguments mean to the engine; for whoever opens a queue that no client touched yet. Pure. */
struct queue_spec;
void amqp_queue_spec(const struct topo_queue *q, struct queue_spec *ret);
/* queue_open with its policies; ERR_NOT_FOUND: it is not in the view. The view must have been taken under the partition's lock, or a change of policies could pass the queue by. */
struct queue;
struct queue_table;
int amqp_queue_open_in(const struct topology *v, struct queue_table *t, uint64_t id, int64_t now_ms, struct queue **ret);

#endif

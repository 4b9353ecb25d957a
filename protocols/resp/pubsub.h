/* Publish and subscribe (P9): classic channels, patterns, and shard channels, which belong to a slot.
 *
 * Subscriptions are recorded twice. The *directory*, shared by all workers, has the number of subscribers on each
 * worker for every channel and pattern. Channels are spread over 64 stripes with a mutex each, and the patterns have
 * one mutex. Each worker also maps channels and patterns to its own sessions.
 *
 * A publisher makes one copy of the message and, under the stripe's mutex, queues it for each worker that may have
 * subscribers. All workers therefore see a channel's messages in one order. They match and write the messages in
 * small steps (pubsub_delivery.c), and publishers are slowed down if they fall behind (pubsub_backlog.c).
 *
 * Only PUBLISH searches the directory's patterns, because it answers the number of receivers. If that takes too many
 * steps, it waits until the workers have counted them. Data threads and holders of a partition lock, which publish
 * the messages of other nodes and keyspace notifications, match nothing.
 *
 * A subscription is in the directory before its confirmation is written, so a message published after the
 * confirmation was read always arrives. Lock order: partition, then a stripe or the patterns, then an inbox. */
#ifndef GM_RESP_PUBSUB_H
#define GM_RESP_PUBSUB_H

#include "protocols/resp/exec.h"

enum pubsub_kind { PUBSUB_CHANNEL, PUBSUB_PATTERN, PUBSUB_SHARD, PUBSUB_KINDS };

struct pubsub *pubsub_new(unsigned workers);
void pubsub_free(struct pubsub *ps);
struct pubsub_worker *pubsub_worker_new(struct resp_worker *w);
void pubsub_worker_free(struct pubsub_worker *pw);

/* Publishes to the subscribers on this node and answers their number, perhaps later. kind: a channel (patterns get
 * it too) or a shard channel. */
void pubsub_publish(struct exec *x, enum pubsub_kind kind, struct slice channel, struct slice payload);
/* Sends a message to the other nodes. Returns the result of resp_options.cast. */
int pubsub_cast(struct resp_front *f, enum pubsub_kind kind, struct slice channel, struct slice payload);
/* Whether PUBLISH should wait, because this or another node has many messages to deliver. On a worker. */
bool pubsub_is_behind(struct resp_front *f);
/* Publishes a keyspace notification. Any thread. Returns false if it cannot have a receiver. */
struct pubsub_event {
    uint16_t binding; /* the index of its database, plus 1 */
    bool is_named_0;  /* a second copy, for the sessions that are bound to that database */
};
bool pubsub_publish_event(struct resp_front *f, struct pubsub_event event, struct slice channel, struct slice payload);
/* False: it was subscribed already. On the session's worker, as are the next four. */
bool pubsub_subscribe(struct session *s, enum pubsub_kind kind, struct slice name);
bool pubsub_unsubscribe(struct session *s, enum pubsub_kind kind, struct slice name); /* false: it was not subscribed */
/* Ends one subscription of this kind, whose name is copied; false: there is none. */
bool pubsub_unsubscribe_any(struct session *s, enum pubsub_kind kind, struct buf *ret_name);
/* Writes "subscribe", name (null when SLICE_NONE) and count to the session. */
void pubsub_confirm(struct session *s, const char *kind, struct slice name, uint32_t count);
/* Whether fn is true for each subscription. */
bool pubsub_all(struct session *s, bool (*fn)(enum pubsub_kind kind, struct slice name, void *arg), void *arg);
/* Calls fn for each session of this worker that subscribes to the channel by its name. */
void pubsub_each_subscriber(struct resp_worker *w, struct slice channel, void (*fn)(struct session *s, void *arg),
                            void *arg);
/* Writes a message to this session alone, once for each of its subscriptions that matches. Sessions of a Sentinel
 * port get messages only this way. */
void pubsub_send(struct session *s, struct slice channel, struct slice payload, bool to_patterns);
/* Ends all subscriptions of a session without a word. */
void pubsub_drop(struct session *s);
/* Ends the shard channels of this worker's sessions for which `gone` says so, telling them. */
void pubsub_end_shards(struct resp_worker *w, bool (*gone)(struct slice name, void *arg), void *arg);
/* Calls fn for every channel of a kind that has subscribers (not patterns). */
void pubsub_each(struct resp_front *f, enum pubsub_kind kind, void (*fn)(struct slice name, void *arg), void *arg);
uint64_t pubsub_subscribers(struct resp_front *f, enum pubsub_kind kind, struct slice name);
uint64_t pubsub_pattern_count(struct resp_front *f);
uint64_t pubsub_channel_count(struct resp_front *f);
uint64_t pubsub_shard_count(struct resp_front *f);
uint64_t pubsub_client_count(struct resp_front *f); /* sessions with a subscription */

#endif

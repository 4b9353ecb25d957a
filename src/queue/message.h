/* The message record: the value of a QUEUE_MESSAGE effect. Its key is the kind and database 0 with an empty
 * name, or with the reference to a shared body (log/body_ref.h). Its record timestamp is the time of publishing,
 * which x-message-ttl counts from.
 *
 *   u8       flags: 1 treated as persistent, 2 expires, 4 has a priority, 16 was dead-lettered,
 *            32 has blind keys, 64 has failures, 128 has a shared body
 *   uvarint  expire_at_ms            when flag 2: absolute, from the property `expiration`
 *   u8       priority                when flag 4
 *   uvarint  length of the blind keys   when flag 32
 *   uvarint  failures                when flag 64: failed deliveries in the queues that it was in before
 *   lslice   exchange
 *   lslice   routing key
 *   lslice   properties: the AMQP content header from its property flags on, exactly as they came
 *   bytes    blind keys              when flag 32: the array of the header BCC, which no consumer sees
 *   bytes    body, to the end of the value; empty with flag 128
 *
 * Pure functions. */
#ifndef GM_QUEUE_MESSAGE_H
#define GM_QUEUE_MESSAGE_H

#include <stdbool.h>
#include <stdint.h>

#include "base/buf.h"
#include "base/slice.h"
#include "log/body_ref.h"
#include "log/effect.h"

enum {
    QUEUE_MESSAGE_PERSISTENT = 1,
    QUEUE_MESSAGE_EXPIRES = 2,
    QUEUE_MESSAGE_PRIORITY = 4,
    QUEUE_MESSAGE_FLAGS = 7, /* those that a publisher can set */
    QUEUE_MESSAGE_DIED = 16, /* from level 3 on, as the next */
    QUEUE_MESSAGE_BLIND = 32,
    QUEUE_MESSAGE_FAILURES = 64, /* from level 12 on */
    QUEUE_MESSAGE_SHARED = 128,  /* from level 15 on */
};

/* What tells duplicates: a hash of what the publisher named. */
struct queue_key {
    uint8_t bytes[16];
};

/* A message came through something that lets each key pass once; the queue keeps the keys for it. */
struct queue_filter {
    uint64_t id;    /* not 0 */
    uint32_t size;  /* keys that it keeps; not 0 */
    int64_t ttl_ms; /* of this key; -1: no end */
    struct queue_key key;
};

/* What a publisher hands over; everything is borrowed for the call. */
struct queue_message {
    struct slice exchange;    /* at most 255 bytes, as all short strings of AMQP */
    struct slice routing_key; /* at most 255 bytes */
    struct slice properties;  /* AMQP: property flags and list, as they came */
    struct slice blind_keys;  /* kept for the routing of a dead letter or a delayed message */
    const struct slice *body; /* in pieces, as the frames came */
    size_t body_count;
    struct body_ref shared; /* instead of `body`; the caller holds it until the queue is flushed */
    const struct queue_filter *filter; /* NULL: none */
    uint32_t failures;                 /* of a dead letter: failed deliveries in quorum queues */
    bool persistent;
    bool died;             /* its x-death header is the server's own */
    uint8_t priority;      /* 0: none */
    bool may_overshoot;    /* as with queue_spec.overshoots, whatever the queue */
    bool ignores_limit;    /* reject-publish accepts it, because it can wait nowhere else */
    bool keeps_head;       /* a full queue rejects it, whatever its x-overflow */
    bool cannot_wait;      /* its publisher has gone: it is taken in spite of an alarm */
    bool promised;         /* queue_would_take has agreed: its key is not refused for want of memory */
    int64_t expiration_ms; /* relative, from the property `expiration`; -1: none. 0: expires unless it can be
                              delivered at once */
};

/* A decoded record; slices borrow from its bytes. */
struct queue_message_view {
    uint8_t flags, priority;
    uint32_t failures;
    int64_t expire_at_ms; /* -1: never */
    struct slice exchange, routing_key, properties, blind_keys, body;
    struct body_ref shared; /* with one, `body` has its length but no data until it is loaded */
};
/* To publish it again, with a copy of its body; borrows from *v, whose expire_at_ms is taken as relative. */
struct queue_message queue_message_of(const struct queue_message_view *v);

/* Puts a record's value together for a gathered append: `head` receives everything up to the length of the
 * properties, then come the properties and the pieces of the body. Returns the number of parts put into
 * `parts`, for which the caller has room: QUEUE_MESSAGE_PARTS + m->body_count. `head` and `m` must outlive
 * them. */
#define QUEUE_MESSAGE_PARTS 3
#define QUEUE_MESSAGE_HEAD_MAX (1 + 3 * VARINT_MAX + 1 + 2 * (VARINT_MAX + 255) + VARINT_MAX)
size_t queue_message_encode(const struct queue_message *m, int64_t now_ms,
                            uint8_t head[QUEUE_MESSAGE_HEAD_MAX], struct slice *parts);
/* The same bytes as an effect, written in place. `body_size`: of all its pieces, or of the shared body. */
void queue_message_add(struct effects *fx, enum effect_kind kind, const struct queue_message *m, size_t body_size);
/* Decodes a message that contains its body, as in an intent. ERR_CORRUPT. */
int queue_message_decode(struct slice value, struct queue_message_view *ret);
/* Decodes a record of kind QUEUE_MESSAGE or QUEUE_REFUSED. ERR_CORRUPT, ERR_LEVEL. */
int queue_message_read(const struct record *record, struct queue_message_view *ret);

#endif

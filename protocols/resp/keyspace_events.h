/* Keyspace notifications (https://redis.io/docs/manual/keyspace-notifications), selected by
 * notify-keyspace-events. As in Redis, only this node's clients receive the events for its keys. In
 * primary mode, replicas publish them too (kv/replica_events.h).
 *
 * Events are published under the lock of the key's partition, so a subscriber that then reads the key sees
 * the change. Any thread. */
#ifndef GM_RESP_KEYSPACE_EVENTS_H
#define GM_RESP_KEYSPACE_EVENTS_H

#include "protocols/resp/session.h"

enum {
    NOTIFY_KEYSPACE = 1 << 0, /* K: __keyspace@<db>__:<key>, the event is the message */
    NOTIFY_KEYEVENT = 1 << 1, /* E: __keyevent@<db>__:<event>, the key is the message */
    NOTIFY_GENERIC = 1 << 2,
    NOTIFY_STRING = 1 << 3,
    NOTIFY_LIST = 1 << 4,
    NOTIFY_SET = 1 << 5,
    NOTIFY_HASH = 1 << 6,
    NOTIFY_ZSET = 1 << 7,
    NOTIFY_EXPIRED = 1 << 8,
    NOTIFY_EVICTED = 1 << 9,
    NOTIFY_STREAM = 1 << 10,
    NOTIFY_MODULE = 1 << 11, /* JSON and Bloom filters */
    NOTIFY_NEW = 1 << 12,    /* "A" excludes these two */
    NOTIFY_MISS = 1 << 13,
};

void notify_publish(struct resp_front *f, const struct kv_ctx *kv, unsigned kind, const char *event,
                    struct slice key);
/* Call when the classes or resp.mode have changed. */
void notify_update_engine(struct resp_front *f);

static inline bool notify_wanted(const struct resp_front *f, unsigned kind)
{
    return GM_UNLIKELY((__atomic_load_n(&f->notify, __ATOMIC_RELAXED) |
                        __atomic_load_n(&f->notify_replicas, __ATOMIC_RELAXED)) &
                       kind);
}
static inline void notify(struct resp_front *f, const struct kv_ctx *kv, unsigned kind, const char *event,
                          struct slice key)
{
    if (notify_wanted(f, kind))
        notify_publish(f, kv, kind, event, key);
}
/* Reports a read lookup, and counts it in INFO's hits and misses. */
static inline void notify_read(struct resp_front *f, const struct kv_ctx *kv, struct slice key, bool found)
{
    metrics_add(found ? METRIC_KEYSPACE_HITS : METRIC_KEYSPACE_MISSES, 1);
    if (!found)
        notify(f, kv, NOTIFY_MISS, "keymiss", key);
}
void notify_if_deleted(struct resp_front *f, struct kv_ctx *kv, struct slice key);
/* Like notify, for commands that remove elements: also publishes "del" if the key no longer exists. */
static inline void notify_removed(struct resp_front *f, struct kv_ctx *kv, unsigned kind, const char *event,
                                  struct slice key)
{
    if (notify_wanted(f, kind | NOTIFY_GENERIC)) {
        notify(f, kv, kind, event, key);
        notify_if_deleted(f, kv, key);
    }
}
/* Publishes "expire" for a new TTL, or "del" if the time was in the past and the key was deleted. */
void notify_expire(struct resp_front *f, struct kv_ctx *kv, struct slice key);

/* Parses notify-keyspace-events. Returns an error message or NULL. */
const char *notify_parse(struct slice letters, uint32_t *ret);
void notify_text(uint32_t kinds, char text[24]);

#endif

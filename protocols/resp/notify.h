/* Keyspace events: https://redis.io/docs/manual/keyspace-notifications. Clients of this node are told what
 * happens to keys here, as notify-keyspace-events chooses, and as in Redis those of other nodes are not.
 *
 * Published under the lock of the key's partition, so that who is told and looks finds the change. Any
 * thread. */
#ifndef GM_RESP_NOTIFY_H
#define GM_RESP_NOTIFY_H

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
    NOTIFY_NEW = 1 << 12, /* these two are not of "A" */
    NOTIFY_MISS = 1 << 13,
};

void notify_publish(struct resp_front *f, uint32_t db, const char *event, struct slice key);

static inline bool notify_wanted(const struct resp_front *f, unsigned kind)
{
    return GM_UNLIKELY(__atomic_load_n(&f->notify, __ATOMIC_RELAXED) & kind);
}
static inline void notify(struct resp_front *f, const struct kv_ctx *kv, unsigned kind, const char *event,
                          struct slice key)
{
    if (notify_wanted(f, kind))
        notify_publish(f, kv->db, event, key);
}
/* A key was looked for by a reader: INFO's hits and misses, too. */
static inline void notify_read(struct resp_front *f, const struct kv_ctx *kv, struct slice key, bool found)
{
    metrics_add(found ? METRIC_KEYSPACE_HITS : METRIC_KEYSPACE_MISSES, 1);
    if (!found)
        notify(f, kv, NOTIFY_MISS, "keymiss", key);
}
/* As notify, of what takes something away: a key that is gone with it is told, too. */
void notify_gone(struct resp_front *f, struct kv_ctx *kv, struct slice key);
static inline void notify_taken(struct resp_front *f, struct kv_ctx *kv, unsigned kind, const char *event,
                                struct slice key)
{
    if (notify_wanted(f, kind | NOTIFY_GENERIC)) {
        notify(f, kv, kind, event, key);
        notify_gone(f, kv, key);
    }
}
/* A key got a time to live, or was deleted since that had passed. */
void notify_expire(struct resp_front *f, struct kv_ctx *kv, struct slice key);

/* The letters of notify-keyspace-events; what is wrong with them, or NULL. */
const char *notify_parse(struct slice letters, uint32_t *ret);
void notify_text(uint32_t kinds, char text[24]);

#endif

/* Writes a key for a sink's topic record instead of a client command (docs/bridges/sinks.md). WATCH, client
 * tracking, followers and keyspace notifications see it as the equivalent command. Call on a worker, under
 * the lock of the key's partition. */
#ifndef GM_RESP_SINK_WRITE_H
#define GM_RESP_SINK_WRITE_H

#include "kv/kv.h"

struct resp_front;

enum key_write_op { KEY_WRITE_SET, KEY_WRITE_DEL, KEY_WRITE_INCRBY, KEY_WRITE_JSON_SET };

struct key_write {
    enum key_write_op op;
    struct slice key, value;
    struct slice field; /* NULL data: a string key, or delete the whole key */
    int64_t ttl_ms;     /* the key's TTL from now; 0: none given */
};

/* The database that SELECT 0 names now. */
uint32_t key_write_database(const struct resp_front *f);
/* Changes nothing on error. ERR_NOMEM, ERR_NOSPACE and ERR_BUSY (a capture lags) are transient.
 * ERR_WRONG_TYPE, ERR_NOT_INTEGER, ERR_OVERFLOW, ERR_SYNTAX and ERR_TOO_LARGE mean that the write is invalid. */
int key_write_apply(struct resp_front *f, struct kv_ctx *kv, const struct key_write *w);

#endif

/* A write of a key that no client's command makes: a record of a topic does (docs/bridges/sinks.md).
 * Watchers, trackers, followers and subscribers of keyspace events see it as they see the command that it
 * stands for. On a worker, under the lock of the key's partition. */
#ifndef GM_RESP_SINK_WRITE_H
#define GM_RESP_SINK_WRITE_H

#include "kv/kv.h"

struct resp_front;

enum key_write_op { KEY_WRITE_SET, KEY_WRITE_DEL, KEY_WRITE_INCRBY };

struct key_write {
    enum key_write_op op;
    struct slice key, value;
    struct slice field; /* data NULL: the key is a string, or goes as a whole */
    int64_t ttl_ms;     /* of the key, from now on; 0: none is given */
};

/* False while clients may not write either: CLIENT PAUSE, SWAPDB, a busy script. */
bool key_write_may_begin(const struct resp_front *f);
/* The database that SELECT 0 names now. */
uint32_t key_write_database(const struct resp_front *f);
/* With an error nothing has changed. ERR_NOMEM, ERR_NOSPACE and ERR_BUSY (a capture is behind) pass; the others are the write's own fault:
 * ERR_WRONG_TYPE, ERR_NOT_INTEGER, ERR_OVERFLOW, ERR_TOO_LARGE. */
int key_write_apply(struct resp_front *f, struct kv_ctx *kv, const struct key_write *w);

#endif

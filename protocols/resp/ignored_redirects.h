/* Detects a connection that keeps getting MOVED although no leader changes. The client has no cluster support, or follows each redirect without reloading its slot map. */
#ifndef GM_RESP_IGNORED_REDIRECTS_H
#define GM_RESP_IGNORED_REDIRECTS_H

#include <stdbool.h>
#include <stdint.h>

#include "base/mutex.h"

#define IGNORED_REDIRECTS_ADVICE                                                                             \
    "make a cluster client refresh its slot map; a client without cluster support fails, and needs "         \
    "resp.mode primary"

enum { IGNORED_REDIRECTS_CLIENT_MAX = 128 };

struct resp_front;
struct session;

/* Of one connection. */
struct redirect_streak {
    uint64_t since_us;
    uint32_t epochs; /* the sum of the leader epochs, which changes with any leader */
    uint32_t count;
};

/* The latest such client of this node. */
struct ignored_redirects {
    struct mutex mutex;
    uint64_t seen_us GUARDED_BY(mutex); /* 0: none */
    char client[IGNORED_REDIRECTS_CLIENT_MAX] GUARDED_BY(mutex);
};

/* The session was sent MOVED. */
void ignored_redirects_note(struct session *s);
/* The address of a client that has ignored redirects in the last minute. Any thread. */
bool ignored_redirects_client(struct resp_front *f, char ret[IGNORED_REDIRECTS_CLIENT_MAX]);

#endif

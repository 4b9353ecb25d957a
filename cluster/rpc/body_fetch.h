/* Fetches shared bodies (log/shared_body.h) from the node that sent references to them. A node fetches a body
 * once, however many queues, partitions and threads wait for it.
 *
 *   BODY_READ   be32 partition | be64 queue | reference | be32 position | be32 length      The response is that range
 *
 * A fetcher and its waits belong to one worker. Files are written on background threads. */
#ifndef GM_CLUSTER_RPC_BODY_FETCH_H
#define GM_CLUSTER_RPC_BODY_FETCH_H

#include "cluster/bus/bus.h"
#include "log/shared_body.h"

enum { BODY_CHUNK_BYTES = 1 << 20, BODY_READ_TIMEOUT_MS = 30000 };

struct body_fetcher;

/* Where a body comes from: a node, and a queue that refers to it. */
struct body_source {
    uint32_t node, partition;
    uint64_t queue_id;
};

struct body_read {
    uint32_t partition;
    uint64_t queue_id; /* as in body_source; 0: none */
    struct body_ref ref;
    uint32_t pos, len;
};
int body_read_decode(struct slice request, struct body_read *ret); /* ERR_MALFORMED */

struct body_fetcher_options {
    struct log_store *store;
    struct workers *workers;
    struct worker *worker;
    /* Sends a BODY_READ whose response has `len` bytes. */
    void (*call)(void *arg, const struct body_source *source, struct slice request, size_t len,
                 struct bus_call *call);
    void *arg;
};

struct body_fetcher *body_fetcher_new(const struct body_fetcher_options *options);
void body_fetcher_stop(struct body_fetcher *f); /* no further call is sent, and no wait ends */
void body_fetcher_free(struct body_fetcher *f); /* after the bus and the workers have stopped */

/* Embedded in its owner, which fills in all but `node`. */
struct body_wait {
    struct body_set bodies;
    struct body_source source;
    void (*done)(struct body_wait *w, int err); /* never called from body_wait_start */
    struct list node;                           /* private */
};

/* Returns false if all the bodies are ready; `done` is then not called. */
bool body_wait_start(struct body_fetcher *f, struct body_wait *w);
/* Ends the wait and releases its bodies. Their transfers continue. */
void body_wait_fini(struct body_wait *w);

static inline bool body_wait_is_active(const struct body_wait *w)
{
    return list_linked(&w->node);
}

#endif

/* Moves keys between partitions, for splits and for changes of resp.mode. A coordinator has an image of the
 * keys written, streams effects to the target's leader, waits for commits and fsyncs, and has the leftover
 * copies purged. Each user has its own phases, request encoding and time limits.
 *
 * All requests are idempotent. A response is:  u8 status | be64 number | lslice data
 *
 * Any thread that may block. The caller serializes access to each struct. */
#ifndef GM_SERVER_KEY_TRANSFER_H
#define GM_SERVER_KEY_TRANSFER_H

#include "partition/cache_mode.h"
#include "partition/redis_mode_key_copy.h"
#include "server/common/context.h"

enum { TRANSFER_CHUNK_BYTES = 256 << 10 };

/* Unless it is TRANSFER_DONE, the response's data may give the reason. */
enum transfer_status {
    TRANSFER_DONE,
    TRANSFER_PENDING, /* repeat the request after a delay */
    TRANSFER_BLOCKED, /* the same, but it may need an operator */
    TRANSFER_RESTART, /* this attempt cannot succeed */
    TRANSFER_REFUSED, /* neither can the next one */
    TRANSFER_MORE,    /* repeat the request at once */
    TRANSFER_STATUSES
};

/* The byte for each status in a response. A byte that several share is read as the first of them. */
struct transfer_codes {
    uint8_t of[TRANSFER_STATUSES];
};

struct transfer_response {
    uint64_t number;
    struct buf data;
};

/* ---- transfer_request.c ---- */

/* Sends a node query once, and frees it. Without a response, the status is TRANSFER_PENDING. */
enum transfer_status transfer_send(struct server *s, uint32_t node, struct buf *query,
                                   const struct transfer_codes *codes, struct transfer_response *ret);
/* Encodes a response, and frees its data. */
void transfer_respond(struct buf *out, const struct transfer_codes *codes, enum transfer_status status,
                      struct transfer_response *response);
/* Sets the reason, and returns `status`. */
enum transfer_status transfer_explain(struct transfer_response *ret, enum transfer_status status,
                                      const char *reason);
enum transfer_status transfer_status_of(int err, struct transfer_response *ret);
const char *transfer_reason(struct transfer_response *response); /* borrowed from it */

/* ---- transfer_source.c ---- */

struct transfer_export {
    _Atomic bool running; /* while it is set, the snapshot thread owns the other members */
    int (*write)(struct transfer_export *x);
    struct partition *source;
    int32_t epoch;
    int err;
    struct resync_image image; /* initialize its fd to -1 */
};
void transfer_export_start(struct server *s, struct transfer_export *x);
bool transfer_export_drop(struct transfer_export *x); /* false: it is still being written */

struct transfer_chunk {
    uint64_t position; /* bytes sent to the partition before */
    struct slice effects;
    bool complete; /* false: the last effect continues in the next chunk */
};

/* The effects for one target. */
struct transfer_stream {
    uint64_t sent;
    struct buf unsent;
};
/* Returns false as soon as `send` does. */
bool transfer_flush(struct transfer_stream *stream, bool (*send)(void *arg, struct transfer_chunk chunk),
                    void *arg);

/* ---- transfer_participant.c ---- */

/* A leader's state for one attempt. It is only in memory: a restart ends the attempt. */
struct transfer_session {
    bool open;
    int32_t epoch; /* like `truncations`, as of transfer_open */
    uint32_t truncations;
    struct purge_cursor purge;
    uint64_t position;   /* bytes of effects received */
    struct buf received; /* those that are not written yet */
    int64_t awaited;     /* the next write waits until this offset is committed */
    int err;             /* repeated for later requests, since a response may be lost */
};

/* One request to a partition. */
struct transfer_call {
    struct server *server;
    struct partition *partition;
    struct transfer_session *session;
    struct partition_guard guard; /* valid within transfer_on_leader */
    struct transfer_response response;
};

/* Calls `step` under the partition's lock if this node serves as its leader. Repeats that for a short time
 * while it returns TRANSFER_MORE. Without `needs_keys`, a running script does not delay it. */
enum transfer_status transfer_on_leader(struct transfer_call *c, bool needs_keys,
                                        enum transfer_status (*step)(struct transfer_call *c));
/* For such a step. */
void transfer_open(struct transfer_call *c);
int transfer_check(const struct transfer_call *c); /* 0: the leader has all that the session wrote */
enum transfer_status transfer_await_commit(struct transfer_call *c,
                                           int64_t offset); /* number: the log's end */
enum transfer_status transfer_write(struct transfer_call *c, struct transfer_chunk chunk);
enum transfer_status transfer_purge(struct transfer_call *c,
                                    int (*step)(struct partition_guard *g, struct purge_cursor *cursor));

/* On any replica, without the lock. */
enum transfer_status transfer_await_applied(struct transfer_call *c, int64_t offset);
enum transfer_status transfer_await_fsync(struct transfer_call *c, int64_t offset);
/* Whether `bytes` of keys fit into memory and on disk, with `temporary` more bytes of memory. */
bool transfer_has_room(struct server *s, uint64_t bytes, uint64_t temporary, struct buf *why);

#endif

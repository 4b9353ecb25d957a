/* Holds replies until a log commit completes. Output written after a barrier (conn_hold, P8) is sent once the
 * commit succeeds. If it fails, the connection is closed, so that the client never sees a reply for a write
 * that did not commit.
 *
 * Runs on the connection's worker. The session keeps a list of waiting holds and drops them when the
 * connection closes. */
#ifndef GM_LOG_HELD_REPLIES_H
#define GM_LOG_HELD_REPLIES_H

#include "io/conn.h"
#include "log/log.h"

struct log_hold {
    struct log_commit commit; /* the caller adds the writes to wait for */
    struct list node;         /* in `waiting`, once it was armed */
    struct list *waiting;     /* the session's */
    struct conn *conn;
    uint64_t barrier; /* of conn_hold, once `held` */
    bool held;
    uint64_t deadline_us;           /* when the session ends the hold; 0: never */
    uint64_t fsync_round, armed_us; /* of a Redis reply that waits for an fsync, or 0 */
    /* Optional. Patches the reply (conn_hold_patch), which is then sent even if `err` is set. */
    void (*patch)(struct log_hold *h, int err);
    void (*release)(struct log_hold *h); /* frees the containing object; NULL: mem_free */
};

void log_hold_init(struct log_hold *h, struct conn *c, struct list *waiting); /* *h must be zeroed */
struct log_hold *log_hold_new(struct conn *c, struct list *waiting);
/* Sets the barrier now, for a reply that is written before its dependencies are known. Otherwise arm the hold
 * before writing the reply. */
void log_hold_begin(struct log_hold *h);
/* Takes ownership. Returns false if everything is already committed; the hold was then released and freed. */
bool log_hold_arm(struct log_hold *h);
/* Stops waiting, regardless of the commit, and frees the hold. `err` is 0 or the reason why the reply is
 * invalid. */
void log_hold_end(struct log_hold *h, int err);
/* Releases the reply, or aborts the connection on error. For holds whose `commit` has a custom callback. */
void log_hold_release(const struct log_hold *h, int err);
void log_holds_drop(struct list *waiting); /* call when the connection closes */

#endif

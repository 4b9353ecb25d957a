/* Replies that wait for the log. What a connection writes behind a hold (conn_hold, P8) leaves when a commit
 * is done. When that fails, the connection ends: the client must not read what did not happen.
 *
 * On the connection's worker. Its session has a list of those that wait, and drops them when the connection
 * is closed. */
#ifndef GM_LOG_HELD_REPLIES_H
#define GM_LOG_HELD_REPLIES_H

#include "io/conn.h"
#include "log/log.h"

struct log_hold {
    struct log_commit commit; /* what is waited for is added to this */
    struct list node;         /* in `waiting`, once it was armed */
    struct list *waiting;     /* the session's */
    struct conn *conn;
    uint64_t barrier; /* of conn_hold, once `held` */
    bool held;
    uint64_t deadline_us; /* for the session, which ends it then; 0: none */
    /* Corrects the reply (conn_hold_patch), which then leaves whatever `err` is; may be NULL. */
    void (*settle)(struct log_hold *h, int err);
    void (*release)(struct log_hold *h); /* frees what it is part of; NULL: mem_free */
};

void log_hold_init(struct log_hold *h, struct conn *c, struct list *waiting); /* all else is zero */
struct log_hold *log_hold_new(struct conn *c, struct list *waiting);
/* Holds back what is written from now on: for a reply that shows what it turns out to wait for. Others are
 * held by arming, before they are written. */
void log_hold_begin(struct log_hold *h);
/* Takes it. False: all is committed, nothing is held back, and it is gone. */
bool log_hold_arm(struct log_hold *h);
/* It waits no longer, whatever became of the commit: 0, or why the reply may not leave as it is. Takes it. */
void log_hold_end(struct log_hold *h, int err);
/* Lets the reply go, or ends the connection: for those whose `commit` tells their owner. */
void log_hold_leave(const struct log_hold *h, int err);
void log_holds_drop(struct list *waiting); /* the connection has gone */

#endif

/* GOMSG PUBLISH and GOMSG PRODUCE (CMD_OUTBOX), and their support in EXEC and scripts.
 *
 * These commands have no key. Their intents are stored in the outbox of their *home* partition: that of the
 * first key of the transaction or script, so they are ordered with that key's changes. Without a key, the
 * home is derived from the connection and stays the same while this node leads it. Runs on the session's
 * worker. */
#ifndef GM_RESP_CMD_OUTBOX_H
#define GM_RESP_CMD_OUTBOX_H

#include "partition/outbox.h"
#include "protocols/resp/exec.h"

#define OUTBOX_NO_HOME UINT32_MAX
#define OUTBOX_FULL_TEXT                                                                                     \
    "OUTBOXFULL the backlog is too large for a queue or topic that is down or full: see gomsgctl why outbox"

/* Context that the enclosing EXEC or script passes to the command. */
struct outbox_scope {
    struct partition_guard *home;
    const struct outbox_draft *draft; /* built and checked by EXEC; NULL in a script */
    bool must_accept;                 /* the script has written, so it must not stop halfway */
};

/* The connection's home partition, or OUTBOX_NO_HOME if this node leads none. */
uint32_t outbox_own_home(const struct exec *x);
/* Returns the connection's home if it is locked, else any locked partition, else NULL. */
struct partition_guard *outbox_any_held(const struct exec *x);
/* Builds a draft from the command in x. Returns false after writing an error. */
bool outbox_draft_command(struct exec *x, struct outbox_draft *d);
/* Whether the draft fits after `before` bytes that are not in the batch yet. If not, writes an error. */
bool outbox_admits(struct exec *x, const struct partition_guard *home, const struct outbox_draft *d,
                   size_t before);
/* Whether the source of a script or library mentions GOMSG. */
bool outbox_is_named(struct slice text);

#endif

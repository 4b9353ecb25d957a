/* GOMSG PUBLISH and GOMSG PRODUCE (CMD_OUTBOX), and what EXEC and scripts need for them.
 *
 * They name no key. Their intents go to the outbox of their *home*: the partition of the first key of the
 * transaction or script, so that they keep the order of that key's changes. Without any key it is the
 * connection's own, which stays the same while this node leads it. On the session's worker. */
#ifndef GM_RESP_CMD_OUTBOX_H
#define GM_RESP_CMD_OUTBOX_H

#include "partition/outbox.h"
#include "protocols/resp/exec.h"

#define OUTBOX_NO_HOME UINT32_MAX
#define OUTBOX_FULL_TEXT                                                                                     \
    "OUTBOXFULL the backlog is too large for a queue or topic that is down or full: see gomsgctl why outbox"

/* What such a command is given by the EXEC or the script that it runs in. */
struct outbox_visit {
    struct partition_guard *home;
    const struct outbox_draft *draft; /* EXEC has made and checked it; NULL: in a script */
    bool overdraws;                   /* the script has written: stopping it would leave half of it done */
};

/* The partition of the connection; OUTBOX_NO_HOME: this node leads none. */
uint32_t outbox_own_home(const struct exec *x);
/* That partition if it is held, else another that is; NULL: none is. */
struct partition_guard *outbox_any_held(const struct exec *x);
/* Drafts the command that x is. False: an error was written. */
bool outbox_draft_command(struct exec *x, struct outbox_draft *d);
/* Whether the draft may be added behind `before` bytes that are not in the batch yet. False: an error was written. */
bool outbox_admits(struct exec *x, const struct partition_guard *home, const struct outbox_draft *d,
                   size_t before);
/* Whether a script's or a library's text names the command. */
bool outbox_is_named(struct slice text);

#endif

/* Proposes the topology changes of one Redis command in sequence, and replies once every node has applied
 * them. Runs on the session's worker. */
#ifndef GM_RESP_TOPOLOGY_PROPOSE_H
#define GM_RESP_TOPOLOGY_PROPOSE_H

#include "cluster/login/scram_verifiers.h"
#include "cluster/topology/acl/audit.h"
#include "protocols/resp/exec.h"

enum change_step {
    CHANGE_PROPOSE,
    CHANGE_YIELD, /* call again after the worker has served other clients */
    CHANGE_REFUSE,
    CHANGE_DONE,
};

/* Builds each command from the current view, for changes whose validity depends on other topology state. */
struct change_source {
    /* Appends the next command to `out`, or the reason for a refusal (without "ERR ") to `why`. Called again
     * without `applied` if the command failed with ERR_MISMATCH. */
    enum change_step (*next)(struct change_source *s, struct buf *out, struct buf *why);
    void (*applied)(struct change_source *s);
    /* Replaces the reply of a success, and may start another change. `x` has no command. May be NULL. */
    void (*reply)(struct change_source *s, struct exec *x);
    void (*free)(struct change_source *s);
};

struct change {
    struct topology_proposal p;
    struct resp_worker *w;
    struct audit_actor by; /* set while auditing is on; the client may close early */
    char *user;            /* owned: the user name in `by`, or NULL */
    uint64_t conn_id;
    bool is_detached;
    struct buf commands;               /* lslices: the commands to propose */
    size_t at;                         /* offset of the next command */
    struct change_source *source;      /* owned: replaces `commands`; may be NULL */
    unsigned tries;                    /* mismatches of its current command */
    struct io_timer resume;            /* after CHANGE_YIELD */
    struct login_verifiers *verifiers; /* owned: derived first, and proposed last; NULL: none */
    struct bg_job job;
    struct buf answer; /* owned: the reply to send on success */
};

struct change *change_new(struct exec *x);
void change_free(struct change *c);
/* Returns a writer for the success reply. */
struct reply change_reply(struct exec *x, struct change *c);
/* Takes ownership of c, whose commands and reply must be filled in. An earlier step may have blocked the session. */
void change_start(struct exec *x, struct change *c);
/* The same without a reply, for a command that cannot wait. */
void change_start_detached(struct change *c);

#endif

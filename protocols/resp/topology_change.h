/* Changes of the topology that one command asks for: proposed one after another, and answered when every node
 * has them. On the session's worker. */
#ifndef GM_RESP_TOPOLOGY_CHANGE_H
#define GM_RESP_TOPOLOGY_CHANGE_H

#include "cluster/login/verifiers.h"
#include "cluster/topology/acl/audit.h"
#include "protocols/resp/exec.h"

struct change;

/* For commands that hold only beside what else the topology has. */
struct change_guard {
    /* Before each command, and again when its guard has failed: appends that guard to c->p.command. False:
     * the change is refused, and why stands in `why`, without "ERR ". */
    bool (*put)(struct change *c, struct buf *why);
    void (*free)(struct change_guard *g);
};

struct change {
    struct topology_proposal p;
    struct resp_worker *w;
    struct audit_who by; /* while the audit stream is on; the client may go before the last command */
    char *user;          /* owned: its name; else NULL */
    uint64_t conn_id;
    struct buf commands;               /* lslices: what is still to be proposed */
    size_t at, next;                   /* where the one under way begins in them, and the next */
    unsigned done, tries;              /* commands that are through; failed guards of the one under way */
    struct change_guard *guard;        /* owned; NULL: none */
    struct login_verifiers *verifiers; /* owned: derived first, and proposed last; NULL: none */
    struct bg_job job;
    struct buf answer; /* owned: the whole reply when all is done */
};

struct change *change_new(struct exec *x);
void change_free(struct change *c);
/* What writes the answer. */
struct reply change_answer(struct exec *x, struct change *c);
/* Takes it over, with the commands and the answer in it. */
void change_start(struct exec *x, struct change *c);

#endif

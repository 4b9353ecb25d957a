/* Proposes the topology changes of one Redis command in sequence, and replies once every node has applied
 * them. Runs on the session's worker. */
#ifndef GM_RESP_TOPOLOGY_PROPOSE_H
#define GM_RESP_TOPOLOGY_PROPOSE_H

#include "cluster/login/scram_verifiers.h"
#include "cluster/topology/acl/audit.h"
#include "protocols/resp/exec.h"

struct change;

/* A precondition, for commands whose validity depends on other topology state. */
struct change_guard {
    /* Appends the guard to c->p.command. Called before each command, and again if its guard failed. Returns
     * false to reject the change, with the reason (without "ERR ") in `why`. */
    bool (*put)(struct change *c, struct buf *why);
    void (*free)(struct change_guard *g);
};

struct change {
    struct topology_proposal p;
    struct resp_worker *w;
    struct audit_actor by; /* set while auditing is on; the client may close early */
    char *user;            /* owned: the user name in `by`, or NULL */
    uint64_t conn_id;
    struct buf commands;               /* lslices: the commands to propose */
    size_t at, next;                   /* offsets of the current and the next command */
    unsigned done, tries;              /* completed commands; guard failures of the current one */
    struct change_guard *guard;        /* owned; NULL: none */
    struct login_verifiers *verifiers; /* owned: derived first, and proposed last; NULL: none */
    struct bg_job job;
    struct buf answer; /* owned: the reply to send on success */
};

struct change *change_new(struct exec *x);
void change_free(struct change *c);
/* Returns a writer for the success reply. */
struct reply change_reply(struct exec *x, struct change *c);
/* Takes ownership of c, whose commands and reply must be filled in. */
void change_start(struct exec *x, struct change *c);

#endif

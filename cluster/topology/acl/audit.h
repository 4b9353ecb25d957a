/* The audit log: logins, denials, metadata changes and admin subcommands, one JSON line each
 * (docs/security/authorization.md).
 *
 * Callers append lines to a process-wide queue, under a lock that is held only for the copy. The server's
 * audit thread drains it. The queue is bounded; lines that do not fit are dropped and counted. Passwords are
 * never passed to this module. Any thread. */
#ifndef GM_CLUSTER_TOPOLOGY_ACL_AUDIT_H
#define GM_CLUSTER_TOPOLOGY_ACL_AUDIT_H

#include "cluster/topology/acl/access.h"

#define AUDIT_TOPIC SLICE_LIT("__gomsg_audit")

struct conn;

struct audit_actor {
    const char *protocol; /* static */
    char peer[128];
    struct slice user; /* borrowed; empty: nobody logged in */
};
/* Functions that take a connection run on its worker. `c` is NULL if it has closed. */
struct audit_actor audit_actor_of(const struct conn *c, struct slice user);

bool audit_is_on(void);
/* `refusal` is the reason for a failure, or NULL on success. */
void audit_login(const char *protocol, const char *peer, struct slice user, const char *mechanism,
                 const char *refusal);
void audit_refusal(const struct conn *c, struct slice user, const struct access_request *q);
/* Records a change that is not a topology proposal. */
void audit_change(const struct conn *c, struct slice user, const char *action, struct slice resource);
/* Whether the value of an option, ours or Redis', must be left out. */
bool audit_is_secret_option(struct slice name);
/* Call before proposing. The line is written when the result arrives. */
void audit_proposal(struct topology_proposal *p, const struct topology *v, const struct conn *c,
                    struct slice user);
void audit_proposal_of(struct topology_proposal *p, const struct topology *v, const struct audit_actor *who);
void audit_proposal_done(struct topology_proposal *p);
/* `err`: 0, ERR_ACCESS, or why it failed. */
void audit_verb(const struct audit_actor *who, const char *verb, struct slice arguments, int err);

/* Describes a topology command as text (audit_change.c). Calls `fn` for each change in it. */
typedef void audit_describe_fn(const char *action, struct slice resource, void *arg);
void audit_describe(const struct topology *v, struct slice command, audit_describe_fn *fn, void *arg);

/* ---- for the audit thread ---- */
void audit_open(const char *node); /* before there are other threads; borrowed until audit_close */
/* Waits up to wait_ms for lines and swaps them into the empty `lines`. Returns false if these are the last.
 * *ret_dropped is the number of lines dropped since the last call. */
bool audit_take(struct buf *lines, uint32_t wait_ms, uint64_t *ret_dropped);
void audit_put_dropped(struct buf *lines, uint64_t count); /* appends a "dropped" line */
void audit_close(void);                                    /* later lines are ignored */

#endif

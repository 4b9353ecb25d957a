/* The audit stream: logins, refusals, changes of metadata and admin verbs, one line of JSON each
 * (docs/security/authorization.md).
 *
 * Whoever has something to tell adds a line to one queue of the process, under a lock that is held
 * for a copy only. The server's audit thread takes them away. The queue is bounded: what does not
 * fit is dropped and counted. Nothing here is ever given a password. Any thread. */
#ifndef GM_CLUSTER_TOPOLOGY_ACL_AUDIT_H
#define GM_CLUSTER_TOPOLOGY_ACL_AUDIT_H

#include "cluster/topology/acl/access.h"

#define AUDIT_TOPIC SLICE_LIT("__gomsg_audit")

struct conn;

struct audit_who {
    const char *protocol; /* static */
    char peer[128];
    struct slice user; /* borrowed; empty: nobody logged in */
};
/* On the connection's worker, as all that take one; NULL: it has ended. */
struct audit_who audit_who_of(const struct conn *c, struct slice user);

bool audit_is_on(void);
/* `refusal`: why it failed; NULL: it did not. */
void audit_login(const char *protocol, const char *peer, struct slice user, const char *mechanism,
                 const char *refusal);
void audit_refusal(const struct conn *c, struct slice user, const struct access_question *q);
/* A change that is no proposal. */
void audit_change(const struct conn *c, struct slice user, const char *action, struct slice resource);
/* Whether the value of an option, ours or Redis', must be left out. */
bool audit_is_secret_option(struct slice name);
/* Before the proposal is made: its line follows with the answer. */
void audit_proposal(struct topology_proposal *p, const struct topology *v, const struct conn *c,
                    struct slice user);
void audit_proposal_of(struct topology_proposal *p, const struct topology *v, const struct audit_who *who);
void audit_answered(struct topology_proposal *p);
/* `err`: 0, ERR_ACCESS, or why it failed. */
void audit_verb(const struct audit_who *who, const char *verb, struct slice arguments, int err);

/* What a command of the topology does, in words (audit_change.c). `fn` is called for each thing. */
typedef void audit_describe_fn(const char *action, struct slice resource, void *arg);
void audit_describe(const struct topology *v, struct slice command, audit_describe_fn *fn, void *arg);

/* ---- for the one that writes the stream ---- */
void audit_open(const char *node); /* before there are other threads; borrowed until audit_close */
/* Waits for lines, or for so long, and exchanges the empty `lines` for them. False: these are the
 * last. *ret_dropped: how many found no room since the last call. */
bool audit_take(struct buf *lines, uint32_t wait_ms, uint64_t *ret_dropped);
void audit_put_dropped(struct buf *lines, uint64_t count); /* the line that says so */
void audit_close(void);                                    /* later lines are ignored */

#endif

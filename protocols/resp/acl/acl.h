/* Authentication and ACL enforcement for Redis sessions.
 *
 * The topology stores the users on every node. Each worker compiles the rules of its connections' users and
 * recompiles them when a user changes. A proposal that changes a user completes once all workers on all nodes
 * enforce it. A session with full permissions is not `restricted`, and its commands check only that flag.
 * Call on the session's worker unless noted. */
#ifndef GM_RESP_ACL_ACL_H
#define GM_RESP_ACL_ACL_H

#include "protocols/resp/acl/acl_rules.h"
#include "protocols/resp/exec.h"

struct acl *acl_new(bool known); /* one per worker; `known`: the view already has the users */
void acl_free(struct acl *a);
/* Whether users have changed, and the mail that applies the change still waits for this worker. */
bool acl_is_outdated(const struct resp_worker *w);

/* Sets the user of a new or reset connection: the one in its certificate, else "default". "default" is
 * authenticated if it has no password and the client needs no login. */
void acl_begin(struct session *s);
/* The session's login has lapsed (login.h). */
void acl_lapsed(struct login *l, const char *why);
/* Whether the user "default" certainly has no password. False while a cluster node starts. */
bool acl_default_lacks_password(struct resp_worker *w);
/* False: nothing changed; an error was written, or the command is parked. */
bool acl_login(struct exec *x, struct slice user, struct slice password);
static inline const char *acl_name(const struct session *s)
{
    return s->user != NULL ? s->user : "default";
}
/* The identity for authorization checks (cluster/topology/acl/principal.h). */
static inline struct slice acl_principal(const struct session *s)
{
    return s->login.scoped.len != 0 ? buf_slice(&s->login.scoped) : slice_str(acl_name(s));
}
bool acl_login_scoped(struct session *s, struct slice principal); /* see login_as_scoped */
/* Continues the login of a session from another node (login_resume). False: it is not valid here. */
bool acl_resume(struct session *s, struct reader *r);
void acl_end(struct session *s); /* frees the session's own rules */
/* Whether the session may change the login requirement of all protocols, as with GOMSG config set. */
bool acl_administers(const struct session *s);
/* Whether CONFIG SET may change this option of the server. */
bool acl_may_set_option(const struct session *s, struct slice name);
/* The protocols in which the session's user is restricted: RESTRICTED_IN_* (user_scope.h). */
unsigned acl_restrictions(const struct session *s);
/* A user's rules, valid until the next event loop iteration. NULL for an unknown user. */
const struct acl_rules *acl_find(struct resp_worker *w, struct slice name);

/* Authorizes access to a non-Redis resource, such as a topic, using the current view. */
struct access_verdict acl_decide(const struct session *s, const struct access_request *q);

/* For restricted sessions: writes an error and returns true if the command is denied. */
bool acl_refuse(struct exec *x);
/* Repeats the check in EXEC, because the rules may have changed. */
bool acl_refuse_queued(struct exec *x);
/* Whether that check would pass. It records no denial. */
bool acl_allows(const struct exec *x);
/* As acl_refuse_queued, for a command in a script. Returns NULL, or an error text that is valid until the next one. */
const char *acl_script_error(struct exec *x);
/* Whether the command may read keys that no argument names. */
bool acl_reads_all(const struct exec *x);

/* Whether a listing or a notification may tell the session about this key. `db` is numbered as in SELECT. */
static inline bool acl_shows_key(const struct session *s, uint32_t db, struct slice key)
{
    /* A reload frees the rules of closed connections. */
    return s->acl == NULL || (!conn_closing(s->c) && acl_rules_show_key(s->acl, s->host, db, key));
}
/* The same for the key that a keyspace notification names. True for other messages. */
bool acl_shows_message(const struct session *s, struct slice channel, struct slice payload);
/* Whether the session's ACL includes the command, such as "config|set". */
bool acl_has_command(const struct session *s, const char *name);
bool acl_may_add_data(const struct session *s); /* with any command, to any key */

/* Formats "User ada has no permissions to run the 'get' command" or similar. Includes `what` if given. */
void acl_explain(char *text, size_t size, const char *user, const struct command *c, enum acl_denied why,
                 const struct slice *what);

/* CONFIG SET requirepass (cmd_acl.c). The first returns false after writing an error. The second may be called
 * only if it returned true, and replies once all nodes have applied the password. */
bool acl_may_set_default_password(struct exec *x);
void acl_set_default_password(struct exec *x, struct slice password);

/* ---- ACL LOG (acl_log.c): the latest denials, any thread ---- */
enum acl_context { ACL_TOPLEVEL, ACL_IN_MULTI, ACL_IN_SCRIPT };
struct acl_log *acl_log_new(void);
void acl_log_free(struct acl_log *l);
void acl_log_add(struct session *s, enum acl_denied why, enum acl_context context, const char *user,
                 struct slice object);
void acl_log_reset(struct acl_log *l);
uint32_t acl_log_max(const struct acl_log *l);
void acl_log_set_max(struct acl_log *l, uint32_t max); /* applies from the next entry, as in Redis */
uint64_t acl_log_denied(const struct acl_log *l, enum acl_denied why); /* count for INFO */
void acl_log_reply(struct acl_log *l, struct reply *r, uint64_t max);

#endif

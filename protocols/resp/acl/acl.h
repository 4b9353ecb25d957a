/* Who a connection is, and what it may do.
 *
 * Users are the topology's, on every node. Each worker compiles the rules of those that its connections are
 * logged in as, and does so again when a user changed: a proposal that changes one is answered when all
 * workers of all nodes go by it. A session that nothing is denied is not `restricted`, which is all that its
 * commands look at. On the session's worker, unless it says otherwise. */
#ifndef GM_RESP_ACL_ACL_H
#define GM_RESP_ACL_ACL_H

#include "protocols/resp/acl/acl_rules.h"
#include "protocols/resp/exec.h"

struct acl *acl_new(bool known); /* of a worker; `known`: the view has the users from the start */
void acl_free(struct acl *a);

/* A connection is new, or as new: it is the user that its certificate names; else the user "default", logged
 * in when that one needs no password and the client no login. */
void acl_begin(struct session *s);
/* The session's login has lapsed (login.h). */
void acl_lapsed(struct login *l, const char *why);
/* Whether it is certain that the user "default" has none: not while a node of a cluster starts. */
bool acl_default_lacks_password(struct resp_worker *w);
/* False: nothing changed; an error was written, or the command is parked. */
bool acl_login(struct exec *x, struct slice user, struct slice password);
static inline const char *acl_name(const struct session *s)
{
    return s->user != NULL ? s->user : "default";
}
/* Whether it may change who has to log in, which concerns all protocols: as with GOMSG config set. */
bool acl_administers(const struct session *s);
/* Whether CONFIG SET may change this option of the server. */
bool acl_may_set_option(const struct session *s, struct slice name);
/* The protocols in which the session's user is restricted: RESTRICTED_IN_* (user_scope.h). */
unsigned acl_restrictions(const struct session *s);
/* The rules of a user, until the next turn; NULL: there is none of this name. */
const struct acl_rules *acl_find(struct resp_worker *w, struct slice name);

/* About what is not Redis' own, such as a topic; by the view of this moment. */
struct access_verdict acl_decide(const struct session *s, const struct access_question *q);

/* Of restricted sessions: whether the command must not run; true: an error was written. */
bool acl_refuse(struct exec *x);
/* The same when EXEC comes to it, since rules may have changed. */
bool acl_refuse_queued(struct exec *x);
/* The same for a command of a script: NULL, or the text of the error, until the next one. */
const char *acl_refuse_called(struct exec *x);
/* Whether the command may read keys that no argument names. */
bool acl_reads_all(const struct exec *x);

/* "User ada has no permissions to run the 'get' command"; `what` is told if it is given. */
void acl_explain(char *text, size_t size, const char *user, const struct command *c, enum acl_denied why,
                 const struct slice *what);

/* CONFIG SET requirepass: answers when all nodes have it (cmd_acl.c). */
void acl_set_default_password(struct exec *x, struct slice password);

/* ---- ACL LOG (acl_log.c): the latest denials, any thread ---- */
enum acl_context { ACL_TOPLEVEL, ACL_IN_MULTI, ACL_IN_SCRIPT };
struct acl_log *acl_log_new(void);
void acl_log_free(struct acl_log *l);
void acl_log_add(struct session *s, enum acl_denied why, enum acl_context context, const char *user,
                 struct slice object);
void acl_log_reset(struct acl_log *l);
uint32_t acl_log_max(const struct acl_log *l);
void acl_log_set_max(struct acl_log *l, uint32_t max); /* holds from the next entry on, as in Redis */
uint64_t acl_log_denied(const struct acl_log *l, enum acl_denied why); /* how often, for INFO */
void acl_log_reply(struct acl_log *l, struct reply *r, uint64_t max);

#endif

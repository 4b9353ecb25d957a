#include "protocols/resp/acl/acl.h"

#include <pthread.h>
#include <stdio.h>

#include "base/clock.h"
#include "base/err.h"
#include "base/mem.h"
#include "cluster/login/tokens.h"
#include "cluster/topology/acl/audit.h"
#include "cluster/topology/acl/principal.h"
#include "cluster/topology/acl/user_scope.h"
#include "config/config.h"
#include "protocols/resp/admin/monitor.h"
#include "protocols/resp/blocked.h"
#include "protocols/resp/pubsub.h"
#include "protocols/resp/strmap.h"
#include "protocols/resp/primary/sentinel.h"
#include "protocols/resp/database_binding.h"
#include "protocols/resp/transaction.h"

/* ---- per-worker user cache ---- */

struct user {
    struct strnode node; /* the name follows the struct */
    struct acl_rules rules;
    bool may_all;
};

struct acl {
    struct strmap users;
    struct access_cache rights; /* for acl_decide */
    /* False in a cluster until this node's view has caught up. Until then clients are admitted as if no users
     * were defined, and admin commands other than GOMSG must wait. */
    bool known;
    unsigned pending_reloads; /* atomic */
    char text[400];           /* for acl_script_error */
};

struct acl *acl_new(bool known)
{
    struct acl *a = mem_zalloc(sizeof(*a));

    a->known = known;
    return a;
}

static void user_free(struct strnode *n, void *arg)
{
    struct user *u = CONTAINER_OF(n, struct user, node);

    (void)arg;
    acl_rules_fini(&u->rules);
    mem_free(u);
}

void acl_free(struct acl *a)
{
    if (a == NULL)
        return;
    strmap_each(&a->users, user_free, NULL);
    strmap_fini(&a->users);
    access_cache_fini(&a->rights);
    mem_free(a);
}

static struct user *find(struct resp_worker *w, struct slice name)
{
    struct topology_store *t = w->front->o.topology;
    struct strnode *n = strmap_find(&w->acl->users, name);
    bool is_default = slice_eq(name, SLICE_LIT("default"));
    const struct topology *v;
    struct user *u;

    if (n != NULL)
        return CONTAINER_OF(n, struct user, node);
    v = t == NULL ? NULL : topology_view(t);
    if (!is_default && (v == NULL || topo_user_find(v, name) == NULL))
        return NULL;
    u = mem_zalloc(sizeof(*u) + name.len);
    memcpy(u + 1, name.data, name.len);
    u->node.key = slice_of(u + 1, name.len);
    (void)acl_rules_of(&u->rules, v, name);
    acl_rules_bind(&u->rules, v, name);
    u->may_all = acl_rules_allow_all(&u->rules);
    strmap_add(&w->acl->users, &u->node);
    return u;
}

const struct acl_rules *acl_find(struct resp_worker *w, struct slice name)
{
    struct user *u = find(w, name);

    return u == NULL ? NULL : &u->rules;
}

struct access_verdict acl_decide(const struct session *s, const struct access_request *q)
{
    const struct topology *v = topology_view(s->w->front->o.topology);

    return access_decide(access_cache_get(&s->w->acl->rights, v, acl_principal(s)), v, q);
}

/* ---- sessions ---- */

/* Whether the user "default" needs no password. */
static bool is_open(struct resp_worker *w)
{
    const struct acl_rules *r = acl_find(w, SLICE_LIT("default"));

    return r->on && r->nopass;
}

void acl_end(struct session *s)
{
    if (s->token_rules != NULL)
        acl_rules_fini(s->token_rules);
    mem_free(s->token_rules);
}

/* The session owns these rules, because the number of distinct tokens is unbounded. */
static void apply_token(struct session *s)
{
    const struct topology *v = topology_view(s->w->front->o.topology);

    if (s->token_rules == NULL)
        s->token_rules = mem_zalloc(sizeof(*s->token_rules));
    else
        acl_rules_fini(s->token_rules);
    (void)acl_rules_of(s->token_rules, v, acl_principal(s));
    acl_rules_bind(s->token_rules, v, acl_principal(s));
    s->acl = s->token_rules;
    s->restricted = true;
}

/* Applies the user's current rules to the session. Returns false if the user no longer exists. The control
 * socket is trusted, because it belongs to the server's own OS user. */
static bool apply_user(struct session *s)
{
    struct user *u = find(s->w, slice_str(acl_name(s)));
    bool trusted = s->ctl && s->user == NULL;

    if (s->login.scoped.len != 0) {
        apply_token(s);
        return true;
    }
    if (u == NULL)
        return false;
    if (s->user == NULL && !s->authenticated && (trusted || is_open(s->w)) && login_skip(&s->login))
        s->authenticated = true;
    s->acl = u->may_all || trusted ? NULL : &u->rules;
    s->restricted = !trusted && (!s->authenticated || s->acl != NULL || !s->w->acl->known);
    return true;
}

/* Sets the session's user from its login, which may have none. */
static void take_login(struct session *s)
{
    struct slice name = s->login.user;

    mem_free(s->user);
    s->user = name.len == 0 || slice_eq(name, SLICE_LIT("default")) ? NULL : mem_strdup_slice(name);
    s->authenticated = name.len != 0;
    s->disabled_itself = false;
    if (!apply_user(s)) { /* just deleted; the pending reload closes the connection */
        s->acl = NULL;
        s->authenticated = false;
        s->restricted = true;
    }
    binding_update(s);
}

void acl_begin(struct session *s)
{
    conn_peer_ip(s->c, s->host);
    login_reset(&s->login);
    (void)login_by_certificate(&s->login);
    take_login(s);
}

bool acl_login_scoped(struct session *s, struct slice principal)
{
    if (!login_as_scoped(&s->login, principal))
        return false;
    take_login(s);
    return true;
}

bool acl_resume(struct session *s, struct reader *r)
{
    if (!s->w->acl->known || !login_resume(&s->login, r))
        return false;
    if (s->login.state != LOGIN_VERIFIED)
        return s->authenticated;
    take_login(s);
    return s->authenticated && (s->login.scoped.len != 0 || acl_find(s->w, slice_str(acl_name(s)))->on);
}

bool acl_default_lacks_password(struct resp_worker *w)
{
    struct topology_store *t = w->front->o.topology;
    const struct topo_user *u = t == NULL ? NULL : topo_user_find(topology_view(t), SLICE_LIT("default"));

    /* A user without rules was made by gomsgctl, with a password. */
    return w->acl->known && acl_find(w, SLICE_LIT("default"))->nopass && (u == NULL || u->rules.len != 0);
}

/* Clients give up on a wrong-password error but retry while a node is loading. The attempt must not count as
 * a failure either, or they would be throttled once the node is ready. */
static bool is_too_early(const struct session *s, struct slice user)
{
    return !s->w->acl->known && s->login.attempt == NULL &&
           topo_user_find(topology_view(s->w->front->o.topology), user) == NULL;
}

static bool may_subscribe(enum pubsub_kind kind, struct slice name, void *arg)
{
    const struct session *s = arg;

    return sentinel_is_public(s) || acl_rules_allow_channel(s->acl, s->host, name, kind == PUBSUB_PATTERN);
}

bool acl_has_command(const struct session *s, const char *name)
{
    bool allowed = s->acl == NULL;

    if (!allowed)
        (void)acl_rules_explain_command(s->acl, slice_str(name), &allowed);
    return allowed;
}

bool acl_may_add_data(const struct session *s)
{
    for (size_t i = 0; i < COMMANDS; i++)
        if ((command_table[i].flags & (CMD_WRITE | CMD_DENYOOM)) == (CMD_WRITE | CMD_DENYOOM) &&
            acl_has_command(s, command_table[i].fullname))
            return true;
    return false;
}

/* For a command without arguments, which may need access to all keys. */
static bool may_repeat(const struct session *s, const char *name)
{
    struct slice word = slice_str(name);
    uint32_t at;

    return acl_rules_check(s->acl, s->host, command_find(word), &word, 1, &at) == ACL_ALLOWED;
}

/* Whether the session's rules allow all earlier commands that still send data to it. */
static bool may_keep_receiving(struct session *s)
{
    if (s->acl == NULL)
        return true;
    return (!monitor_active(s) || may_repeat(s, "monitor")) &&
           ((s->sync == NULL && s->follower == NULL) || may_repeat(s, "sync") || may_repeat(s, "psync")) &&
           (s->track == NULL || acl_has_command(s, "client|tracking")) &&
           (sentinel_is_public(s) || ((s->channels == 0 || acl_has_command(s, "subscribe")) &&
                                      (s->patterns == 0 || acl_has_command(s, "psubscribe")) &&
                                      (s->shard_channels == 0 || acl_has_command(s, "ssubscribe")))) &&
           pubsub_all(s, may_subscribe, s);
}

bool acl_shows_message(const struct session *s, struct slice channel, struct slice payload)
{
    bool key_is_payload = slice_begins_with(channel, SLICE_LIT("__keyevent@"));
    struct slice rest = channel, number;
    int64_t db;

    if (!key_is_payload && !slice_begins_with(channel, SLICE_LIT("__keyspace@")))
        return true;
    (void)slice_cut(&rest, '@');
    number = slice_cut(&rest, '_');
    if (!slice_to_i64(number, &db) || db < 0 || db > UINT32_MAX || !slice_begins_with(rest, SLICE_LIT("_:")))
        return true;
    if (session_is_bound(s)) /* it gets only the events of its database, which may be named 0 */
        db = session_database(s);
    return acl_shows_key(s, (uint32_t)db, key_is_payload ? payload : slice_of(rest.data + 2, rest.len - 2));
}

bool acl_login(struct exec *x, struct slice user, struct slice password)
{
    struct session *s = x->s;
    enum login_verdict verdict =
        is_too_early(s, user) ? LOGIN_REFUSED : login_password(&s->login, user, password, !x->in_exec);
    char *name;

    if (verdict == LOGIN_OK) {
        take_login(s);
        /* Changes of the former user no longer reach this session, so nothing may rest on its rights. */
        if (!may_keep_receiving(s))
            conn_abort(s->c, ERR_CLOSED);
        return true;
    }
    if (verdict == LOGIN_WAIT) {
        x->outcome = EXEC_PARKED;
        return false;
    }
    if (!s->w->acl->known) {
        reply_err(&x->r, ERR_AGAIN);
        return false;
    }
    name = mem_strdup_slice(user);
    acl_log_add(s, ACL_NO_LOGIN, s->in_multi || x->in_exec ? ACL_IN_MULTI : ACL_TOPLEVEL, name, x->argv[0]);
    mem_free(name);
    if (!exec_view_is_current(x)) /* the user or its password may be new */
        return false;
    if (s->login.advice != NULL)
        reply_errorf(&x->r, "WRONGPASS invalid username-password pair or user is disabled: %s",
                     s->login.advice);
    else
        reply_err(&x->r, ERR_AUTH);
    return false;
}

unsigned acl_restrictions(const struct session *s)
{
    struct topology_store *t = s->w->front->o.topology;

    if (t == NULL || s->ctl)
        return 0;
    if (login_is_for_one_protocol(&s->login))
        return RESTRICTED_IN_KAFKA | RESTRICTED_IN_AMQP;
    return access_scope(access_cache_get(&s->w->acl->rights, topology_view(t), acl_principal(s)))->restricted;
}

bool acl_may_set_option(const struct session *s, struct slice name)
{
    struct topology_store *t = s->w->front->o.topology;
    struct access_request verb = {.kind = RULE_VERB,
                                  .operations = MAY_RUN,
                                  .name = SLICE_LIT("config.set"),
                                  .host = s->host,
                                  .verb = ACCESS_CHANGES};
    struct access_request broker = {.kind = RULE_CLUSTER,
                                    .operations = MAY_ALTER_CONFIGS,
                                    .name = RULE_CLUSTER_NAME,
                                    .host = s->host,
                                    .local = session_is_trusted(s)};

    if (t == NULL || s->ctl || access_is_redis_option(name) || acl_decide(s, &verb).allowed)
        return true;
    return acl_restrictions(s) == 0 && !login_excludes_kafka(&s->login) &&
           access_allows_as_in_kafka(topology_view(t), acl_principal(s), &broker);
}

bool acl_administers(const struct session *s)
{
    struct topo_user space;
    const struct topo_user *u =
        s->user == NULL ? NULL
                        : principal_user(topology_view(s->w->front->o.topology), acl_principal(s), &space);

    return session_is_trusted(s) || (u != NULL && topo_user_rights(u) == TOPO_ADMINISTERS);
}

/* Whether the client waits for the result of an administrative command, which may have changed its rights. */
static bool awaits_own_change(const struct session *s)
{
    const struct command *c = s->last_command;

    return s->waiting && s->sync == NULL && s->follower == NULL && c != NULL &&
           ((c->flags & CMD_ADMIN) || c->id == COMMAND_EXEC);
}

/* A user that deletes or disables itself still gets the reply. */
static void disconnect(struct session *s)
{
    if (awaits_own_change(s))
        s->kill_me = true;
    else
        conn_abort(s->c, ERR_CLOSED);
}

void acl_lapsed(struct login *l, const char *why)
{
    (void)why;
    disconnect(CONTAINER_OF(l, struct session, login));
}

/* ---- commands ---- */

void acl_explain(char *text, size_t size, const char *user, const struct command *c, enum acl_denied why,
                 const struct slice *what)
{
    const char *kind = why == ACL_NO_KEY ? "key" : "channel";

    if (why == ACL_NO_COMMAND)
        snprintf(text, size, "User %s has no permissions to run the '%s' command", user, c->fullname);
    else if (why == ACL_NO_DATABASE && what == NULL)
        snprintf(text, size, "No permissions to access database");
    else if (why == ACL_NO_DATABASE)
        snprintf(text, size, "User %s has no permissions to access database %.*s", user,
                 (int)MIN_OF(what->len, (size_t)128), (const char *)what->data);
    else if (what == NULL)
        snprintf(text, size, "No permissions to access a %s", kind);
    else
        snprintf(text, size, "User %s has no permissions to access the '%.*s' %s", user,
                 (int)MIN_OF(what->len, (size_t)128), (const char *)what->data, kind);
}

static void audit_denial(const struct exec *x, enum acl_denied why, uint32_t at)
{
    struct access_request q = {
        .kind = RULE_COMMAND, .operations = MAY_RUN, .name = slice_str(x->cmd->fullname)};

    if (at != 0 && (why == ACL_NO_KEY || why == ACL_NO_CHANNEL)) {
        q.kind = why == ACL_NO_KEY ? RULE_KEY : RULE_CHANNEL;
        q.operations = acl_operations(x->cmd, x->argv, x->argc, at, why == ACL_NO_KEY);
        q.name = x->argv[at];
    }
    audit_refusal(x->s->c, slice_str(acl_name(x->s)), &q);
}

/* Records a denial in ACL LOG and the audit log. */
static enum acl_denied authorize(struct exec *x, enum acl_context context, uint32_t db)
{
    const struct acl_rules *r = x->s->acl;
    enum acl_denied why;
    uint32_t at;

    if (r == NULL || acl_rules_allow_fast(r, x->cmd, x->argv, x->argc))
        return ACL_ALLOWED;
    why = acl_rules_check_in(r, x->s->host, db, x->cmd, x->argv, x->argc, &at);
    /* A bound session can select only its own database, whose commands are checked. */
    if (why == ACL_NO_DATABASE && x->cmd->id == COMMAND_SELECT && session_is_bound(x->s))
        return ACL_ALLOWED;
    if (GM_LIKELY(why == ACL_ALLOWED))
        return why;
    acl_log_add(x->s, why, context, acl_name(x->s), at == 0 ? slice_str(x->cmd->fullname) : x->argv[at]);
    audit_denial(x, why, at);
    return why;
}

/* The files of node.definitions may set passwords that are not in force yet. */
static bool awaits_definitions(const struct resp_worker *w)
{
    const struct config *config = w->front->o.config;

    return !w->acl->known && config != NULL && config->node_definitions.count != 0;
}

bool acl_refuse(struct exec *x)
{
    const struct command *c = x->cmd;
    char text[400];
    enum acl_denied why;

    if (awaits_definitions(x->w)) {
        reply_err(&x->r, ERR_AGAIN);
        return true;
    }
    if (!x->s->authenticated && !(c->flags & CMD_NO_AUTH)) {
        if (is_open(x->w) && login_lost_loopback_trust(&x->s->login))
            reply_error(&x->r, "NOAUTH Authentication required: " LOGIN_LOOPBACK_ADVICE ".");
        else if (is_open(x->w))
            reply_error(
                &x->r,
                "NOAUTH Authentication required. The user default has no password, so it is for clients on "
                "the server's machine; there, gomsgctl user add NAME creates a user to log in as.");
        else
            reply_error(&x->r, "NOAUTH Authentication required.");
        return true;
    }
    if (!x->w->acl->known && (c->flags & CMD_ADMIN) && c->id != COMMAND_GOMSG && c->id != COMMAND_SHUTDOWN) {
        reply_err(&x->r, ERR_AGAIN);
        return true;
    }
    why = authorize(x, x->s->in_multi ? ACL_IN_MULTI : ACL_TOPLEVEL, transaction_database(x->s));
    if (why == ACL_ALLOWED)
        return false;
    acl_explain(text, sizeof(text), acl_name(x->s), c, why, NULL);
    reply_errorf(&x->r, "NOPERM %s", text);
    return true;
}

bool acl_refuse_queued(struct exec *x)
{
    static const char *const reasons[] = {
        [ACL_NO_DATABASE] = "no permission to access the database",
        [ACL_NO_COMMAND] = "no permission to execute the command or subcommand",
        [ACL_NO_KEY] = "no permission to touch the specified keys",
        [ACL_NO_CHANNEL] = "no permission to access one of the channels used as arguments"};
    enum acl_denied why = authorize(x, ACL_IN_MULTI, session_database(x->s));

    if (why == ACL_ALLOWED)
        return false;
    reply_errorf(&x->r,
                 "NOPERM ACLs rules changed between the moment the transaction was accumulated and the EXEC "
                 "call. This command "
                 "is no longer allowed for the following reason: %s",
                 reasons[why]);
    session_count_error(x->w, (const uint8_t *)"NOPERM ", 7);
    return true;
}

bool acl_allows(const struct exec *x)
{
    const struct session *s = x->s;
    uint32_t at;

    return s->acl == NULL || acl_rules_check_in(s->acl, s->host, session_database(s), x->cmd, x->argv,
                                                x->argc, &at) == ACL_ALLOWED;
}

const char *acl_script_error(struct exec *x)
{
    struct acl *a = x->w->acl;
    enum acl_denied why = authorize(x, ACL_IN_SCRIPT, session_database(x->s));
    int n;

    if (why == ACL_ALLOWED)
        return NULL;
    n = snprintf(a->text, sizeof(a->text), "ACL failure in script: ");
    acl_explain(a->text + n, sizeof(a->text) - (size_t)n, acl_name(x->s), x->cmd, why, NULL);
    return a->text;
}

bool acl_reads_all(const struct exec *x)
{
    return x->s->acl == NULL ||
           acl_rules_read_all(x->s->acl, x->s->host, session_database(x->s), x->cmd, x->argv, x->argc);
}

/* ---- reloading users from the topology ---- */

struct reload {
    struct mutex mutex;
    pthread_cond_t all_done;
    unsigned refs, left;
    struct reload_mail {
        struct mail mail;
        struct reload *reload;
        struct resp_worker *w;
        bool known;
    } mails[];
};

/* Drops a reference. `applied` is true when a worker calls it. */
static void reload_unref(struct reload *n, bool applied)
{
    bool last;

    mutex_lock(&n->mutex);
    if (applied && --n->left == 0)
        pthread_cond_signal(&n->all_done);
    last = --n->refs == 0;
    mutex_unlock(&n->mutex);
    if (!last)
        return;
    pthread_cond_destroy(&n->all_done);
    mutex_fini(&n->mutex);
    mem_free(n);
}

/* Whether the client receives data without sending another command. */
static bool receives_unasked(const struct session *s)
{
    return session_is_subscribed(s) || monitor_active(s) || s->follower != NULL || s->track != NULL ||
           (s->waiting && !awaits_own_change(s));
}

/* As in Redis, a client that disables its own user keeps its connection, while it can enable the user again. */
static bool is_disabled(struct session *s)
{
    if (!s->authenticated || s->login.scoped.len != 0 || (s->ctl && s->user == NULL))
        return false;
    if (acl_find(s->w, slice_str(acl_name(s)))->on) {
        s->disabled_itself &= s->waiting; /* its command may not have been applied yet */
        return false;
    }
    return !s->disabled_itself || !acl_has_command(s, "acl|setuser");
}

static void recheck_conn(struct conn *c, void *arg)
{
    const struct reload_mail *m = arg;
    struct session *s = session_find(m->w, c->id);
    bool gone;

    if (s == NULL)
        return;
    /* The client that sets the first password keeps its connection, on which it can log in. */
    if (s->login.state == LOGIN_SKIPPED && !login_skip(&s->login) && !receives_unasked(s)) {
        login_reset(&s->login);
        take_login(s);
    }
    /* A client that connected before the users were known must reconnect if a login is required. */
    gone = !apply_user(s) || is_disabled(s) ||
           (m->known && !s->ctl && (!is_open(m->w) || !s->authenticated)) ||
           (s->login.state == LOGIN_SKIPPED && !login_skip(&s->login));
    if (!gone)
        blocked_ask_rules(s);
    if (!gone && may_keep_receiving(s))
        return;
    if (gone) {
        s->acl = NULL;
        s->authenticated = false;
        s->restricted = true;
    }
    disconnect(s);
}

static void reload_users(struct worker *worker, struct mail *mail)
{
    struct reload_mail *m = CONTAINER_OF(mail, struct reload_mail, mail);
    struct acl *a = m->w->acl;
    struct strmap old = a->users;

    m->known = m->known && !a->known;
    a->known = a->known || m->known;
    a->users = (struct strmap){0};
    worker_each_conn(worker, recheck_conn, m);
    strmap_each(&old, user_free, NULL);
    strmap_fini(&old);
    __atomic_sub_fetch(&a->pending_reloads, 1, __ATOMIC_RELAXED);
    reload_unref(m->reload, true);
}

bool acl_is_outdated(const struct resp_worker *w)
{
    return __atomic_load_n(&w->acl->pending_reloads, __ATOMIC_RELAXED) != 0;
}

void resp_front_users_changed(struct resp_front *f, bool known)
{
    struct reload *n = mem_zalloc(sizeof(*n) + sizeof(n->mails[0]) * f->workers_count);
    uint64_t until_us;

    n->refs = f->workers_count + 1;
    n->left = f->workers_count;
    mutex_init(&n->mutex);
    cond_init_monotonic(&n->all_done);
    for (unsigned i = 0; i < f->workers_count; i++) {
        n->mails[i] = (struct reload_mail){
            .mail.deliver = reload_users, .reload = n, .w = &f->workers[i], .known = known};
        __atomic_add_fetch(&f->workers[i].acl->pending_reloads, 1, __ATOMIC_RELAXED);
        worker_post(f->workers[i].worker, &n->mails[i].mail);
    }
    /* A worker that runs a long script reloads after it. Do not wait that long. */
    until_us = clock_mono_us() + 1000000;
    mutex_lock(&n->mutex);
    while (n->left != 0 && cond_wait_until(&n->all_done, &n->mutex, until_us))
        ;
    mutex_unlock(&n->mutex);
    reload_unref(n, false);
}

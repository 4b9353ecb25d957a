/* The ACL command (https://redis.io/commands/?group=server) and requirepass.
 *
 * A change reads the user's rules from the topology, edits them, and proposes the new rules together with the
 * old ones. */
#include <stdio.h>

#include "base/err.h"
#include "base/mem.h"
#include "base/rand.h"
#include "cluster/topology/acl/principal.h"
#include "cluster/topology/commands.h"
#include "cluster/topology/acl/user_scope.h"
#include "protocols/resp/acl/acl.h"
#include "protocols/resp/swapdb.h"
#include "protocols/resp/topology_propose.h"
#include "protocols/resp/handlers.h"

enum { NAME_MAX_BYTES = 255 };

static const struct topology *view_of(const struct exec *x)
{
    struct topology_store *t = x->w->front->o.topology;

    return t == NULL ? NULL : topology_view(t);
}

static void arity_error(struct exec *x)
{
    reply_errorf(&x->r, "ERR unknown subcommand or wrong number of arguments for '%.*s'. Try ACL HELP.",
                 (int)MIN_OF(x->argv[1].len, (size_t)128), (const char *)x->argv[1].data);
}

/* ---- changing users ---- */

struct search {
    struct slice user;
    bool found;
};

static bool is_of_user(const struct topo_permission *p, void *arg)
{
    struct search *s = arg;

    s->found = slice_eq(p->user, s->user);
    return !s->found;
}

static bool is_rule_of_user(const struct topo_rule *r, void *arg)
{
    struct search *s = arg;

    s->found = slice_eq(r->user, s->user);
    return !s->found;
}

/* Setting a user's password gives all of that user's rights, those of Kafka's ACLs too. */
static bool may_change_from_loopback(struct exec *x, struct slice name)
{
    struct access_request q = {.kind = RULE_CLUSTER,
                               .operations = MAY_ALTER,
                               .name = RULE_CLUSTER_NAME,
                               .host = x->s->host,
                               .local = true};
    struct slice me = acl_principal(x->s);

    if (!session_is_trusted(x->s))
        return false;
    return slice_eq(name, me) ||
           (acl_restrictions(x->s) == 0 &&
            (!user_has_kafka_rules(view_of(x), name) || access_allows_as_in_kafka(view_of(x), me, &q)));
}

/* A user with a tag, AMQP permissions or entries in the rule table has rights beyond Redis, so changing it
 * needs the same privileges as in gomsgctl. Returns false after writing an error. */
static bool may_change(struct exec *x, struct slice name)
{
    const struct topology *v = view_of(x);
    const struct topo_user *u = v == NULL ? NULL : topo_user_find(v, name), *me;
    struct search s = {.user = name};
    struct topo_user space;
    struct slice tags = u == NULL ? SLICE_NONE : u->tags;

    if (x->s->ctl || v == NULL)
        return true;
    if (login_is_for_one_protocol(&x->s->login)) {
        audit_refusal(x->s->c, ACCESS_REDIS_ANONYMOUS,
                      &(struct access_request){.kind = RULE_USER, .operations = MAY_ALTER, .name = name});
        reply_error(&x->r, "NOPERM users apply to all protocols: log in to change them");
        return false;
    }
    if (x->s->user != NULL && (acl_restrictions(x->s) & ~RESTRICTED_IN_REDIS)) {
        audit_refusal(x->s->c, slice_str(x->s->user),
                      &(struct access_request){.kind = RULE_USER, .operations = MAY_ALTER, .name = name});
        reply_error(&x->r, "NOPERM a user that is restricted in Kafka or AMQP cannot change users");
        return false;
    }
    topo_each_permission(v, is_of_user, &s);
    if (!s.found) /* Kafka ACLs may exist before their user */
        topo_each_rule_of(v, name, is_rule_of_user, &s);
    if (tags.len == 0 && !s.found && !user_is_from_kafka(u))
        return true;
    me = x->s->user == NULL ? NULL : principal_user(v, acl_principal(x->s), &space);
    if ((me != NULL && topo_user_rights(me) == TOPO_ADMINISTERS) ||
        (may_change_from_loopback(x, name) && !topo_tags_administer(tags)))
        return true;
    audit_refusal(x->s->c, slice_str(acl_name(x->s)),
                  &(struct access_request){.kind = RULE_USER, .operations = MAY_ALTER, .name = name});
    reply_errorf(&x->r,
                 "NOPERM the user '%.*s' has rights beyond Redis: log in as a user with the tag "
                 "administrator to change it",
                 (int)name.len, (const char *)name.data);
    return false;
}

/* Loads a user's current rules, or those of a new user. */
static const struct topo_user *read_rules(struct exec *x, struct slice name, struct acl_rules *r)
{
    const struct topology *v = view_of(x);

    (void)acl_rules_of(r, v, name);
    return v == NULL ? NULL : topo_user_find(v, name);
}

/* SCRAM verifiers for the ">password" rules, or NULL if there are none. */
static struct login_verifiers *verifiers_of(struct exec *x, struct slice name, const struct acl_rules *r,
                                            const struct slice *edits, uint32_t count)
{
    struct login_verifiers *d = NULL;
    char word[TOPO_PASSWORD_WORD + 1];

    for (uint32_t i = 0; i < count; i++) {
        struct slice password;

        if (edits[i].len < 2 || edits[i].data[0] != '>')
            continue;
        if (d == NULL && (d = login_verifiers_new(view_of(x), name, r->keeps_password)) == NULL)
            break;
        password = slice_of(edits[i].data + 1, edits[i].len - 1);
        topo_password_word(password, word);
        login_verifiers_add(d, slice_str(word), password);
    }
    return d;
}

static bool adds_credential(struct slice rule)
{
    return slice_begins_with(rule, SLICE_LIT(">")) || slice_begins_with(rule, SLICE_LIT("#")) ||
           slice_ieq(rule, "nopass") || slice_ieq(rule, "on");
}

/* Channels and databases imply no rights on other protocols, but a limit on databases is a restriction. */
static bool may_add_rights(struct slice rule)
{
    return rule.len != 0 && memchr("-<>#!&", rule.data[0], 6) == NULL && !slice_ieq(rule, "off") &&
           !adds_credential(rule) && !slice_ieq(rule, "resetpass") && !slice_ieq(rule, "resetkeys") &&
           !slice_ieq(rule, "resetchannels") && !slice_ieq(rule, "allchannels") &&
           !slice_ieq(rule, "nocommands");
}

static bool is_limited(const struct topology *v, struct slice name)
{
    struct user_scope scope = user_scope_of(v, name);

    return scope.restricted != 0 || scope.kafka_closed;
}

static bool refuse_grant(struct exec *x, struct slice name, const char *action)
{
    audit_refusal(x->s->c, slice_str(acl_name(x->s)),
                  &(struct access_request){.kind = RULE_USER, .operations = MAY_ALTER, .name = name});
    reply_errorf(&x->r, "NOPERM the user '%.*s' has rights beyond Redis: a restricted user cannot %s",
                 (int)name.len, (const char *)name.data, action);
    return false;
}

/* Redis rights imply rights on Kafka topics and subcommands (docs/security/authorization.md). As in Redis, a
 * restricted user may grant any Redis right, so its grants must not imply those. Returns false after writing an
 * error. */
static bool limit_to_redis(struct exec *x, struct slice name, struct acl_rules *r, const struct slice *edits,
                           uint32_t count)
{
    const struct topology *v = view_of(x);
    bool is_self = slice_eq(name, acl_principal(x->s)), credential = false, rights = false;

    /* A local client without a login can use the other protocols anyway. */
    if (v == NULL || x->s->ctl || (x->s->user == NULL && session_is_trusted(x->s)) ||
        !is_limited(v, acl_principal(x->s)))
        return true;
    /* Other protocols use these names without an account, so a Redis ACL cannot limit them. */
    if (slice_eq(name, ACCESS_KAFKA_ANONYMOUS) || slice_eq(name, USER_RELAY))
        return refuse_grant(x, name, "change it");
    for (uint32_t i = 0; i < count; i++) {
        credential |= is_self ? slice_ieq(edits[i], "nopass") : adds_credential(edits[i]);
        rights |= may_add_rights(edits[i]);
    }
    if ((topo_user_find(v, name) != NULL || slice_eq(name, ACCESS_REDIS_ANONYMOUS)) && !is_limited(v, name))
        return !credential || refuse_grant(x, name, "enable it or set its password");
    r->redis_only |= credential || rights;
    return true;
}

/* Proposes r and replies OK once all nodes enforce it. `edits` are the SETUSER rules that produced r. */
static void propose_rules(struct exec *x, struct slice name, const struct topo_user *u, struct acl_rules *r,
                          const struct slice *edits, uint32_t count)
{
    struct buf text = {0}, command = {0};
    struct change *c;
    struct reply ok_reply;

    if (!limit_to_redis(x, name, r, edits, count))
        return;
    if (view_of(x) != NULL && view_of(x)->total_partitions == 0) { /* this node does not know the users yet */
        reply_errorf(&x->r, "ERR %s", topology_answer_text(ERR_NO_LEADER));
        return;
    }
    acl_rules_write(r, &text);
    if (text.len > ACL_TEXT_MAX) {
        reply_error(&x->r, "ERR the rules of this user are longer than 256 KiB");
    } else {
        c = change_new(x);
        c->verifiers = verifiers_of(x, name, r, edits, count);
        topo_cmd_user_rules(&command, name, u == NULL ? SLICE_NONE : u->rules, buf_slice(&text),
                            r->keeps_password);
        buf_put_lslice(&c->commands, buf_slice(&command));
        ok_reply = change_reply(x, c);
        reply_ok(&ok_reply);
        change_start(x, c);
    }
    buf_fini(&text);
    buf_fini(&command);
}

/* A password set by gomsgctl has its own hash, separate from those in the rules. */
static const char *change_rule(struct acl_rules *r, const struct topo_user *u, struct slice rule)
{
    const char *wrong = acl_rules_change(r, rule);
    struct topo_user hash_alone;

    if (rule.len == 0 || rule.data[0] != '<' || !r->keeps_password)
        return wrong;
    hash_alone = *u;
    hash_alone.rules = SLICE_NONE;
    if (topo_user_password_ok(&hash_alone, slice_of(rule.data + 1, rule.len - 1))) {
        r->keeps_password = false;
        return NULL;
    }
    return wrong;
}

/* A selector may be spread over several arguments. Appends the next rule, and returns where the one after
 * begins; 0: the parenthesis is not closed. */
static uint32_t next_rule(const struct exec *x, uint32_t i, struct buf *rule)
{
    bool selector = x->argv[i].len != 0 && x->argv[i].data[0] == '(';

    buf_clear(rule);
    buf_put_slice(rule, x->argv[i++]);
    while (selector && rule->data[rule->len - 1] != ')') {
        if (i == x->argc)
            return 0;
        buf_put_u8(rule, ' ');
        buf_put_slice(rule, x->argv[i++]);
    }
    return i;
}

void cmd_acl_setuser(struct exec *x)
{
    struct slice name = x->argv[2];
    const struct topo_user *u;
    const char *wrong = NULL;
    struct acl_rules r;
    struct buf rule = {0};

    if (acl_has_blanks(name)) {
        reply_error(&x->r, "ERR Usernames can't contain spaces or null characters");
        return;
    }
    if (name.len == 0 || name.len > NAME_MAX_BYTES) {
        reply_error(&x->r, "ERR Usernames must have 1 to 255 bytes, as AMQP clients log in with them, too");
        return;
    }
    if (!may_change(x, name))
        return;
    u = read_rules(x, name, &r);
    for (uint32_t i = 3, next; i < x->argc && wrong == NULL; i = next) {
        next = next_rule(x, i, &rule);
        if (next == 0) {
            wrong = "";
            reply_errorf(&x->r, "ERR Unmatched parenthesis in acl selector starting at '%.*s'.",
                         (int)MIN_OF(x->argv[i].len, (size_t)128), (const char *)x->argv[i].data);
            break;
        }
        wrong = change_rule(&r, u, buf_slice(&rule));
        if (wrong != NULL)
            reply_errorf(&x->r, "ERR Error in ACL SETUSER modifier '%.*s': %s",
                         (int)MIN_OF(rule.len, (size_t)128), (const char *)rule.data, wrong);
    }
    if (wrong == NULL && slice_eq(name, acl_principal(x->s)))
        x->s->disabled_itself = !r.on;
    if (wrong == NULL)
        propose_rules(x, name, u, &r, x->argv + 3, x->argc - 3);
    buf_fini(&rule);
    acl_rules_fini(&r);
}

bool acl_may_set_default_password(struct exec *x)
{
    return may_change(x, ACCESS_REDIS_ANONYMOUS) &&
           limit_to_redis(x, ACCESS_REDIS_ANONYMOUS, &(struct acl_rules){0}, &SLICE_LIT(">"), 1);
}

void acl_set_default_password(struct exec *x, struct slice password)
{
    const struct slice name = SLICE_LIT("default");
    const struct topo_user *u;
    struct acl_rules r;
    struct buf rule = {0};

    u = read_rules(x, name, &r);
    buf_put_str(&rule, password.len == 0 ? "nopass" : ">");
    buf_put_slice(&rule, password);
    (void)acl_rules_change(&r, SLICE_LIT("resetpass"));
    (void)acl_rules_change(&r, buf_slice(&rule));
    propose_rules(x, name, u, &r, &(struct slice){rule.data, rule.len}, 1);
    buf_fini(&rule);
    acl_rules_fini(&r);
}

void cmd_acl_deluser(struct exec *x)
{
    const struct topology *v = view_of(x);
    struct buf command = {0};
    struct change *c;
    struct reply ok_reply;
    int64_t n = 0;

    if (!exec_view_is_current(x))
        return;
    for (uint32_t i = 2; i < x->argc; i++) {
        if (slice_eq(x->argv[i], SLICE_LIT("default"))) {
            reply_error(&x->r, "ERR The 'default' user cannot be removed");
            return;
        }
        if (!may_change(x, x->argv[i]))
            return;
    }
    c = change_new(x);
    for (uint32_t i = 2; i < x->argc; i++) {
        bool again = false;

        if (v == NULL || topo_user_find(v, x->argv[i]) == NULL)
            continue;
        for (uint32_t k = i - 1; k >= 2 && !again; k--)
            again = slice_eq(x->argv[k], x->argv[i]);
        if (again)
            continue;
        buf_clear(&command);
        topo_cmd_user_delete(&command, x->argv[i]);
        buf_put_lslice(&c->commands, buf_slice(&command));
        n++;
    }
    buf_fini(&command);
    if (n == 0) {
        reply_int(&x->r, 0);
        change_free(c);
        return;
    }
    ok_reply = change_reply(x, c);
    reply_int(&ok_reply, n);
    change_start(x, c);
}

/* ---- read-only subcommands ---- */

struct names {
    struct exec *x;
    bool described, had_default;
    size_t count;
};

static void reply_user(struct names *n, struct slice name)
{
    struct acl_rules shown = *acl_find(n->x->w, name);
    struct buf line = {0};

    n->count++;
    if (!n->described) {
        reply_bulk(&n->x->r, name);
        return;
    }
    buf_put_str(&line, "user ");
    buf_put_slice(&line, name);
    buf_put_u8(&line, ' ');
    shown.redis_only = false; /* tools copy this text to Redis servers */
    shown.origin = ACL_EXPLICIT;
    acl_rules_write(&shown, &line);
    reply_bulk(&n->x->r, buf_slice(&line));
    buf_fini(&line);
}

/* The user "default" exists even without a record. */
static bool each_user(const struct topo_user *u, void *arg)
{
    struct names *n = arg;
    int order = slice_cmp(SLICE_LIT("default"), u->name);

    if (order < 0 && !n->had_default)
        reply_user(n, SLICE_LIT("default"));
    n->had_default = n->had_default || order <= 0;
    reply_user(n, u->name);
    return true;
}

static void list_users(struct exec *x, bool described)
{
    size_t at = reply_deferred_begin(&x->r);
    struct names n = {.x = x, .described = described};

    if (view_of(x) != NULL)
        topo_each_user(view_of(x), each_user, &n);
    if (!n.had_default)
        reply_user(&n, SLICE_LIT("default"));
    reply_deferred_array(&x->r, at, n.count);
}

void cmd_acl_list(struct exec *x)
{
    if (exec_view_is_current(x))
        list_users(x, true);
}

void cmd_acl_users(struct exec *x)
{
    if (exec_view_is_current(x))
        list_users(x, false);
}

static void reply_part(struct reply *r, const char *name, const struct acl_selector *s,
                       void (*write)(const struct acl_selector *s, struct buf *out))
{
    struct buf text = {0};

    write(s, &text);
    reply_bulk_str(r, name);
    reply_bulk(r, buf_slice(&text));
    buf_fini(&text);
}

static void write_databases(const struct acl_selector *s, struct buf *out)
{
    acl_databases_write(&s->databases, out);
}

static void reply_selector(struct reply *r, const struct acl_selector *s)
{
    reply_part(r, "commands", s, acl_write_commands);
    reply_part(r, "keys", s, acl_write_keys);
    reply_part(r, "channels", s, acl_write_channels);
    if (s->databases.limited)
        reply_part(r, "databases", s, write_databases);
}

void cmd_acl_getuser(struct exec *x)
{
    const struct acl_rules *u = acl_find(x->w, x->argv[2]);
    struct reply *r = &x->r;

    if (u == NULL) {
        if (exec_view_is_current(x))
            reply_null(r);
        return;
    }
    reply_map(r, u->selectors[0].databases.limited ? 7 : 6);
    reply_bulk_str(r, "flags");
    reply_set(r, u->nopass ? 3 : 2);
    reply_bulk_str(r, u->on ? "on" : "off");
    if (u->nopass)
        reply_bulk_str(r, "nopass");
    reply_bulk_str(r, u->skips_sanitizing ? "skip-sanitize-payload" : "sanitize-payload");
    reply_bulk_str(r, "passwords");
    reply_array(r, u->passwords.len / TOPO_PASSWORD_WORD);
    for (size_t at = 0; at < u->passwords.len; at += TOPO_PASSWORD_WORD)
        reply_bulk(r, slice_of(u->passwords.data + at + 1, TOPO_PASSWORD_WORD - 1));
    reply_selector(r, &u->selectors[0]);
    reply_bulk_str(r, "selectors");
    reply_array(r, u->count - 1);
    for (uint32_t i = 1; i < u->count; i++) {
        reply_map(r, u->selectors[i].databases.limited ? 4 : 3);
        reply_selector(r, &u->selectors[i]);
    }
}

void cmd_acl_whoami(struct exec *x)
{
    reply_bulk_str(&x->r, acl_name(x->s));
}

void cmd_acl_cat(struct exec *x)
{
    size_t at, n = 0;
    uint32_t category;

    if (x->argc > 3) {
        arity_error(x);
        return;
    }
    category = x->argc == 3 ? command_acl_parse(x->argv[2]) : 0;
    if (x->argc == 3 && category == 0) {
        reply_errorf(&x->r, "ERR Unknown category '%.*s'", (int)MIN_OF(x->argv[2].len, (size_t)128),
                     (const char *)x->argv[2].data);
        return;
    }
    at = reply_deferred_begin(&x->r);
    for (unsigned bit = 0; x->argc == 2 && command_acl_name(bit) != NULL; bit++, n++)
        reply_bulk_str(&x->r, command_acl_name(bit));
    for (int i = 0; x->argc == 3 && i < COMMANDS; i++) {
        if (command_table[i].acl & category) {
            reply_bulk_str(&x->r, command_table[i].fullname);
            n++;
        }
    }
    reply_deferred_array(&x->r, at, n);
}

void cmd_acl_genpass(struct exec *x)
{
    enum { BITS_MAX = 4096 };
    static const char digits[] = "0123456789abcdef";
    uint8_t random[BITS_MAX / 4];
    int64_t bits = 256;

    if (x->argc > 3) {
        arity_error(x);
        return;
    }
    if (x->argc == 3 && !exec_arg_int(x, 2, &bits))
        return;
    if (bits <= 0 || bits > BITS_MAX) {
        reply_errorf(&x->r,
                     "ERR ACL GENPASS argument must be the number of bits for the output password, a "
                     "positive number up to %d",
                     BITS_MAX);
        return;
    }
    bits = (bits + 3) / 4;
    rand_secure(random, (size_t)bits);
    for (int64_t i = 0; i < bits; i++)
        random[i] = (uint8_t)digits[random[i] & 15];
    reply_bulk(&x->r, slice_of(random, (size_t)bits));
}

void cmd_acl_dryrun(struct exec *x)
{
    const struct acl_rules *u = acl_find(x->w, x->argv[2]);
    const struct slice *argv = x->argv + 3;
    uint32_t argc = x->argc - 3, at;
    const struct command *c = command_resolve(argv, argc);
    enum acl_denied why;
    char text[600], name[NAME_MAX_BYTES + 1];

    if (u == NULL) {
        reply_errorf(&x->r, "ERR User '%.*s' not found", (int)MIN_OF(x->argv[2].len, (size_t)128),
                     (const char *)x->argv[2].data);
    } else if (c == NULL || (c->handler == NULL && argc > 1)) {
        reply_errorf(&x->r, "ERR Command '%.*s' not found", (int)MIN_OF(argv[0].len, (size_t)128),
                     (const char *)argv[0].data);
    } else if (!command_arity_ok(c, argc)) {
        reply_errorf(&x->r, "ERR wrong number of arguments for '%s' command", c->fullname);
    } else {
        why = acl_rules_check_in(u, x->s->host, session_database(x->s), c, argv, argc, &at);
        if (why == ACL_ALLOWED) {
            reply_ok(&x->r);
            return;
        }
        snprintf(name, sizeof(name), "%.*s", (int)x->argv[2].len, (const char *)x->argv[2].data);
        acl_explain(text, sizeof(text), name, c, why, why == ACL_NO_KEY && at == 0 ? &RULE_ANY : &argv[at]);
        reply_bulk_str(&x->r, text);
    }
}

void cmd_acl_log(struct exec *x)
{
    int64_t max = 10;

    if (x->argc > 3) {
        arity_error(x);
    } else if (x->argc == 3 && exec_arg_is(x, 2, "reset")) {
        acl_log_reset(x->w->front->acl_log);
        reply_ok(&x->r);
    } else if (x->argc == 2 || exec_arg_int(x, 2, &max)) {
        acl_log_reply(x->w->front->acl_log, &x->r, (uint64_t)MAX_OF(max, 0));
    }
}

/* ACL SAVE and LOAD. The topology keeps the users on every node: there is no file to be written or read. */
void cmd_acl_file(struct exec *x)
{
    reply_error(&x->r, "ERR This Redis instance is not configured to use an ACL file. You may want to "
                       "specify users via the ACL "
                       "SETUSER command and then issue a CONFIG REWRITE (assuming you have a Redis "
                       "configuration file set) in "
                       "order to store users in the Redis configuration.");
}

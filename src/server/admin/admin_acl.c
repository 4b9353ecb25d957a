/* GOMSG acl and RabbitMQ topic permissions. All rules appear as one list, wherever they are stored. A rule is
 * stored in the user's Redis ACL or RabbitMQ permission if that can express it, otherwise in the rule table.
 * Runs on the admin thread. */
#include "base/check.h"
#include "base/err.h"
#include "base/mem.h"
#include "base/local_peer.h"
#include "base/posix_syntax.h"
#include "cluster/login/tokens.h"
#include "cluster/topology/acl/topics_exposing_keys.h"
#include "cluster/topology/acl/user_scope.h"
#include "cluster/topology/commands.h"
#include "cluster/topology/compare_and_set.h"
#include "cluster/topology/state.h"
#include "config/super_users.h"
#include "protocols/resp/acl/acl_rules.h"
#include "server/admin/admin.h"

#define EVERYTHING SLICE_LIT(".*")
/* Stands for an empty topic pattern, which RabbitMQ treats as ^$. A rule needs a nonempty name, and tools
 * such as Terraform must read back the spelling they wrote. */
#define EMPTY_PATTERN "(^$)"
#define NO_SUCH_RULE "there is no such rule; acl list shows the existing rules"

/* Proposes the command unless `error` is set, and frees it. */
static json_t *propose(struct server *s, struct topology_proposal *p, const char *error, struct buf *why)
{
    int err = error != NULL || p->command.len == 0 ? 0 : topology_propose_wait(s->topology, p);

    buf_fini(&p->command);
    if (err == ERR_MISMATCH)
        error = "the user was changed concurrently: try again";
    else if (err < 0)
        error = topology_answer_text(err);
    if (error == NULL)
        return json_pack("{s:b}", "ok", 1);
    buf_put_str(why, error);
    return NULL;
}

static json_t *take_text(struct buf *text)
{
    json_t *string = admin_json_slice(buf_slice(text));

    buf_fini(text);
    return string;
}

/* ---- acl list ---- */

struct listing {
    const struct topology *view;
    struct slice user; /* data NULL: all */
    const char *kept;
    json_t *rows;
};

static bool add_row(const struct topo_rule *r, void *arg)
{
    const struct listing *l = arg;
    struct buf operations = {0}, resource = {0};
    json_t *row;

    if (l->user.data != NULL && !slice_eq(r->user, l->user) && !slice_eq(r->user, RULE_ANY))
        return true;
    rule_write_operations(&operations, r->operations);
    rule_write_resource(&resource, r);
    row = json_pack("{s:s, s:o, s:o, s:o, s:o, s:s}", "effect", r->deny ? "deny" : "allow", "user",
                    admin_json_slice(r->user), "operations", take_text(&operations), "resource",
                    take_text(&resource), "host", admin_json_slice(r->host), "kept", l->kept);
    if (r->vhost.len != 0) /* "resource" ends with these, but names may contain " in " */
        json_object_set_new(row, "vhost", admin_json_slice(r->vhost));
    if (r->exchange.len != 0)
        json_object_set_new(row, "exchange", admin_json_slice(r->exchange));
    json_array_append_new(l->rows, row);
    return true;
}

static void add_redis_row(const struct topo_rule *r, uint32_t selector, void *arg)
{
    struct listing l = *(struct listing *)arg;
    char *kept = selector == 1 ? mem_strdup("redis") : mem_printf("redis selector %u", selector - 1);

    l.kept = kept;
    (void)add_row(r, &l);
    mem_free(kept);
}

static void list_redis_acl(struct listing *l, struct slice user)
{
    struct acl_rules line;

    if (l->user.data != NULL && !slice_eq(user, l->user))
        return;
    (void)acl_rules_of(&line, l->view, user);
    acl_rules_each(&line, user, add_redis_row, l);
    acl_rules_fini(&line);
}

static bool list_user(const struct topo_user *u, void *arg)
{
    if (!slice_eq(u->name, ACCESS_REDIS_ANONYMOUS))
        list_redis_acl(arg, u->name);
    return true;
}

static bool list_permission(const struct topo_permission *p, void *arg)
{
    topo_permission_rules(p, add_row, arg);
    return true;
}

json_t *admin_acl_list(struct server *s, unsigned argc, const struct slice *argv, struct buf *why)
{
    struct listing l = {topology_pin(s->topology), argc > 0 ? argv[0] : SLICE_NONE, "table", json_array()};

    (void)why;
    topo_each_rule(l.view, add_row, &l);
    list_redis_acl(&l, ACCESS_REDIS_ANONYMOUS);
    topo_each_user(l.view, list_user, &l);
    l.kept = "rabbitmq";
    topo_each_permission(l.view, list_permission, &l);
    topology_unpin(s->topology);
    return l.rows;
}

/* ---- acl add, acl delete: each edit_ function builds a command or returns an error ---- */

/* The table has a rule for each operation. */
static bool table_has(const struct topology *v, const struct topo_rule *rule)
{
    struct topo_rule one = *rule;

    for (one.operations = 1; one.operations != 0; one.operations <<= 1)
        if ((rule->operations & one.operations) && !topo_rule_exists(v, &one))
            return false;
    return true;
}

static const char *edit_table(bool add, const struct topo_rule *rule, struct buf *command)
{
    struct topo_rule one = *rule;

    for (one.operations = 1; one.operations != 0; one.operations <<= 1) {
        if (!(rule->operations & one.operations))
            continue;
        if (rule_check(&one) != NULL)
            return rule_check(&one);
        topo_cmd_rules_change(command, add, &one);
    }
    return NULL;
}

static const char *edit_redis_acl(const struct topology *v, bool add, const struct topo_rule *rule,
                                  struct buf *command)
{
    const struct topo_user *u = topo_user_find(v, rule->user);
    struct acl_rules line;
    struct buf text = {0};
    const char *error =
        acl_rules_of(&line, v, rule->user) ? acl_rules_edit(&line, add, rule) : "no such user";

    acl_rules_write(&line, &text);
    if (error == NULL && text.len > ACL_TEXT_MAX)
        error = "the rules of this user are longer than 256 KiB";
    if (error == NULL)
        topo_cmd_user_rules(command, rule->user, u == NULL ? SLICE_NONE : u->rules, buf_slice(&text),
                            line.keeps_password);
    buf_fini(&text);
    acl_rules_fini(&line);
    return error;
}

static bool fits_permission(const struct topo_rule *r)
{
    return !r->deny && !slice_eq(r->user, RULE_ANY) && slice_eq(r->host, RULE_ANY);
}

static void put_permission(const struct topology *v, const struct topo_permission *p, struct buf *command)
{
    struct buf key = {0};

    topo_key_permission(&key, p->user, p->vhost);
    topo_cmd_guard(command, v, TOPO_OF_PERMISSION, buf_slice(&key));
    topo_cmd_permission_put(command, p);
    buf_fini(&key);
}

/* "use" grants access to the vhost; "all" also grants all its queues and exchanges. */
static const char *edit_vhost_access(const struct topology *v, bool add, const struct topo_rule *rule,
                                     struct buf *command)
{
    struct slice pattern = rule->operations & MAY_ALL ? EVERYTHING : SLICE_NONE;
    bool has = topo_permission_find(v, rule->user, rule->name) != NULL;

    if (topo_user_find(v, rule->user) == NULL)
        return "no such user";
    if (topo_vhost_find(v, rule->name) == NULL)
        return "no such virtual host";
    if (!add && !has)
        return NO_SUCH_RULE;
    if (!add)
        topo_cmd_permission_delete(command, rule->user, rule->name);
    else if (!has || pattern.len != 0)
        put_permission(v, &(struct topo_permission){rule->user, rule->name, pattern, pattern, pattern},
                       command);
    return NULL;
}

/* A permission pattern covers both queues and exchanges, so both rules are deleted. */
static const char *delete_from_permission(const struct topology *v, const struct topo_rule *rule,
                                          struct buf *command)
{
    static const uint32_t operations[] = {MAY_CONFIGURE, MAY_WRITE, MAY_READ};
    const struct topo_permission *was = topo_permission_find(v, rule->user, rule->vhost);
    bool all = rule->form == RULE_LITERAL && slice_eq(rule->name, RULE_ANY), found = false;
    struct topo_permission now;
    struct slice *patterns[] = {&now.configure, &now.write, &now.read};

    if (was == NULL || (!all && rule->form != RULE_REGEX))
        return NO_SUCH_RULE;
    now = *was;
    for (size_t i = 0; i < ARRAY_LEN(operations); i++) {
        if ((rule->operations & (operations[i] | MAY_ALL)) &&
            slice_eq(*patterns[i], all ? EVERYTHING : rule->name)) {
            *patterns[i] = SLICE_NONE;
            found = true;
        }
    }
    put_permission(v, &now, command);
    return found ? NULL : NO_SUCH_RULE;
}

static const char *edit(const struct topology *v, bool add, const struct topo_rule *r, struct buf *command)
{
    if (!add && table_has(v, r))
        return edit_table(false, r, command);
    if (acl_can_express(r))
        return edit_redis_acl(v, add, r, command);
    if (r->kind == RULE_COMMAND)
        return "command rules belong to one user's Redis ACL and apply to all hosts";
    if (r->kind == RULE_VHOST && fits_permission(r) && r->form == RULE_LITERAL &&
        !slice_eq(r->name, RULE_ANY))
        return edit_vhost_access(v, add, r, command);
    if (add)
        return edit_table(true, r, command);
    if ((r->kind == RULE_QUEUE || r->kind == RULE_EXCHANGE) && fits_permission(r))
        return delete_from_permission(v, r, command);
    return NO_SUCH_RULE;
}

/* Rejects a rule that can never match. That is a mistake, and a dangerous one in a deny rule. */
static bool validate_rule(const struct server *s, const struct topo_rule *r, uint32_t extra_ops,
                          struct buf *why)
{
    uint32_t known = rule_kinds[r->kind].operations | extra_ops;
    struct rule_hosts hosts;

    if (r->operations & ~known) {
        buf_printf(why, "the operations on %s are ", rule_kinds[r->kind].word);
        rule_write_operations(why, known);
    } else if (!rule_hosts_read(r->host, &hosts)) {
        buf_put_str(why, "a host must be an address, or a range such as 10.0.0.0/8 or 2001:db8::/32");
    } else if (r->kind == RULE_VERB && !s->ops->has_subcommand(r->name, r->form == RULE_PREFIX, NULL)) {
        buf_put_str(why, "there is no such subcommand; its words are joined by dots, as in "
                         "verb:cluster.drain. If gomsgctl help shows a second spelling, use that one");
    }
    return why->len == 0;
}

static bool validate_pattern(const struct topo_rule *r, bool deny, struct buf *why)
{
    const char *advice;

    if (r->form != RULE_REGEX)
        return true;
    if (!rule_regex_check(r->name, why))
        return false;
    advice = deny ? posix_differences_of(r->name).ambiguity : NULL;
    if (advice != NULL)
        buf_printf(why, "the pattern of a deny rule must mean the same in PCRE and POSIX syntax: %s", advice);
    return advice == NULL;
}

static json_t *change(struct server *s, bool add, unsigned argc, const struct slice *argv, struct buf *why)
{
    unsigned deny = slice_eq(argv[0], SLICE_LIT("--deny"));
    struct topology_proposal p = {0};
    struct buf space = {0};
    struct topo_rule rule;
    json_t *answer = NULL;

    if (argc - deny < 3) {
        buf_put_str(why, "a rule is USER OPERATION RESOURCE");
    } else if (rule_parse(argv + deny, argc - deny, false, &space, &rule, why) &&
               (!add || (validate_pattern(&rule, deny, why) && validate_rule(s, &rule, MAY_ALL, why)))) {
        const char *error;

        rule.deny = deny;
        error = edit(topology_pin(s->topology), add, &rule, &p.command);
        topology_unpin(s->topology);
        answer = propose(s, &p, error, why);
    }
    buf_fini(&space);
    return answer;
}

json_t *admin_acl_add(struct server *s, unsigned argc, const struct slice *argv, struct buf *why)
{
    return change(s, true, argc, argv, why);
}

json_t *admin_acl_delete(struct server *s, unsigned argc, const struct slice *argv, struct buf *why)
{
    return change(s, false, argc, argv, why);
}

/* ---- acl explain ---- */

/* Checks in the protocols' order: Redis selector by selector, AMQP the virtual host first. */
static struct access_verdict decide(const struct topology *v, const struct acl_rules *line,
                                    struct access_request *q)
{
    struct access_request entry = {
        .kind = RULE_VHOST, .operations = MAY_USE, .name = q->vhost, .host = q->host};
    struct access_verdict d = {0};

    if (q->kind == RULE_COMMAND) {
        d.why = acl_rules_explain_command(line, q->name, &d.allowed);
        return d;
    }
    if (q->vhost.len != 0 && !(d = access_decide(line->rights, v, &entry)).allowed) {
        d.why = "no rule gives the user access to the virtual host";
        return d;
    }
    do {
        q->selector++;
        d = access_decide(line->rights, v, q);
    } while (!d.allowed && q->selector < line->count);
    return d;
}

static struct access_verdict decide_for_super_user(const struct topology *v, const struct access_request *q)
{
    struct access_rights *rights = access_rights_new_super_user();
    struct access_verdict d = access_decide(rights, v, q);

    access_rights_free(rights);
    return d.allowed ? (struct access_verdict){.allowed = true, .why = "the user is in kafka.super_users"}
                     : d;
}

/* The additional check of amqp_letters_permitted. */
static bool letters_lack_rule(const struct server *s, const struct topology *v,
                              const struct access_rights *rights, const struct access_request *q)
{
    return logins_use_scopes(s->logins) && q->kind == RULE_TOPIC && key_bridge_any(v, q, NULL, NULL) &&
           !access_is_granted(rights, v, q);
}

json_t *admin_acl_explain(struct server *s, unsigned argc, const struct slice *argv, struct buf *why)
{
    const struct topology *v;
    struct access_request q;
    struct access_verdict d;
    struct rule_hosts hosts;
    struct acl_rules line;
    struct buf rule = {0};
    struct topo_rule r;
    json_t *answer;

    if (!rule_parse(argv, argc, true, NULL, &r, why) || !validate_rule(s, &r, 0, why))
        return NULL;
    /* Without "from", assume a remote host that no rule names. */
    (void)rule_hosts_read(slice_eq(r.host, RULE_ANY) ? SLICE_LIT("::") : r.host, &hosts);
    q = (struct access_request){.kind = r.kind,
                                .operations = r.operations,
                                .name = r.name,
                                .vhost = r.vhost,
                                .exchange = r.exchange,
                                .host = hosts.address};
    q.local = peer_ip_is_local(q.host) && server_loopback_trust(s) == LOOPBACK_TRUSTED;
    q.needs_rule = CONFIG_GET(s->config, kafka_allow_everyone_if_no_acl_found) == CONFIG_ALLOW_EVERYONE_FALSE;
    q.only_acls_count =
        CONFIG_GET(s->config, kafka_allow_everyone_if_no_acl_found) == CONFIG_ALLOW_EVERYONE_TRUE;
    if (r.kind == RULE_VERB)
        (void)s->ops->has_subcommand(r.name, false, &q.verb);
    v = topology_pin(s->topology);
    (void)acl_rules_of(&line, v, r.user);
    acl_rules_bind(&line, v, r.user);
    if (rule_kinds[r.kind].face == FACE_KAFKA && config_is_kafka_super_user(s->config, r.user))
        d = decide_for_super_user(v, &q);
    else
        d = decide(v, &line, &q);
    if (d.allowed && slice_eq(r.user, USER_RELAY) && letters_lack_rule(s, v, line.rights, &q))
        d = (struct access_verdict){.why = "with token scopes, a topic that carries Redis keys needs a rule"};
    topology_unpin(s->topology);
    if (d.rule != NULL)
        rule_write(&rule, d.rule);
    else
        buf_put_str(&rule, d.why);
    answer = json_pack("{s:s, s:o}", "verdict", d.allowed ? "allowed" : "denied",
                       d.rule != NULL ? "rule" : "because", take_text(&rule));
    acl_rules_fini(&line);
    return answer;
}

/* ---- topic permissions: the table's rules that allow routing keys to one user from all hosts ---- */

struct topics {
    struct slice user, vhost, exchange; /* data NULL: all */
    struct buf *command;                /* output: a command that removes them, or ... */
    json_t *rows;                       /* ... an object with their rows */
};

static bool matches(const struct topics *t, const struct topo_rule *r)
{
    return r->kind == RULE_ROUTING_KEY && fits_permission(r) &&
           (t->user.data == NULL || slice_eq(t->user, r->user)) &&
           (t->vhost.data == NULL || slice_eq(t->vhost, r->vhost)) &&
           (t->exchange.data == NULL || slice_eq(t->exchange, r->exchange));
}

static bool remove_topic_rule(const struct topo_rule *r, void *arg)
{
    const struct topics *t = arg;

    if (matches(t, r))
        topo_cmd_rules_change(t->command, false, r);
    return true;
}

static void add_alternative(json_t *row, const char *column, const struct topo_rule *r)
{
    struct buf text = {0};

    buf_put_str(&text, json_string_value(json_object_get(row, column)));
    if (text.len != 0)
        buf_put_u8(&text, '|');
    rule_write_regex(&text, r);
    json_object_set_new(row, column, take_text(&text));
}

static bool show_topic_rule(const struct topo_rule *r, void *arg)
{
    const struct topics *t = arg;
    json_t *row, *id;
    char *key;

    if (!matches(t, r))
        return true;
    id = json_pack("{s:o, s:o, s:o, s:s, s:s}", "user", admin_json_slice(r->user), "vhost",
                   admin_json_slice(r->vhost), "exchange", admin_json_slice(r->exchange), "write", "", "read",
                   "");
    key = json_dumps(id, JSON_COMPACT);
    CHECK(key != NULL);
    if (json_object_get(t->rows, key) == NULL)
        json_object_set(t->rows, key, id);
    row = json_object_get(t->rows, key);
    free(key);
    json_decref(id);
    if (r->operations & (MAY_WRITE | MAY_ALL))
        add_alternative(row, "write", r);
    if (r->operations & (MAY_READ | MAY_ALL))
        add_alternative(row, "read", r);
    return true;
}

static json_t *restore_empty(json_t *row)
{
    static const char *const columns[] = {"write", "read"};

    for (size_t i = 0; i < ARRAY_LEN(columns); i++)
        if (strcmp(json_string_value(json_object_get(row, columns[i])), EMPTY_PATTERN) == 0)
            json_object_set_new(row, columns[i], json_string(""));
    return row;
}

json_t *admin_permission_list_topic(struct server *s, unsigned argc, const struct slice *argv,
                                    struct buf *why)
{
    struct topics t = {.user = argc > 0 ? argv[0] : SLICE_NONE, .rows = json_object()};
    json_t *rows = json_array();

    (void)why;
    topo_each_rule(topology_pin(s->topology), show_topic_rule, &t);
    topology_unpin(s->topology);
    for (void *at = json_object_iter(t.rows); at != NULL; at = json_object_iter_next(t.rows, at))
        json_array_append(rows, restore_empty(json_object_iter_value(at)));
    json_decref(t.rows);
    return rows;
}

/* Starts a command that removes the topic permissions. Returns NULL or an error message. */
static const char *clear_topics(struct server *s, unsigned argc, const struct slice *argv,
                                struct buf *command)
{
    const struct topology *v = topology_pin(s->topology);
    const char *error = topo_user_find(v, argv[0]) == NULL    ? "no such user"
                        : topo_vhost_find(v, argv[1]) == NULL ? "no such virtual host"
                                                              : NULL;

    topo_each_rule(v, remove_topic_rule,
                   &(struct topics){argv[0], argv[1], argc > 2 ? argv[2] : SLICE_NONE, command, NULL});
    topology_unpin(s->topology);
    return error;
}

json_t *admin_permission_set_topic(struct server *s, unsigned argc, const struct slice *argv, struct buf *why)
{
    struct topo_rule r = {.user = argv[0],
                          .vhost = argv[1],
                          .exchange = argv[2],
                          .host = RULE_ANY,
                          .kind = RULE_ROUTING_KEY,
                          .form = RULE_REGEX};
    struct topology_proposal p = {0};
    const char *error;

    if (!rule_regex_check(argv[3], why) || !rule_regex_check(argv[4], why))
        return NULL;
    error = clear_topics(s, argc, argv, &p.command);
    for (unsigned i = 3; i < 5 && error == NULL; i++) {
        r.operations = i == 3 ? MAY_WRITE : MAY_READ;
        r.name = argv[i].len == 0 ? SLICE_LIT(EMPTY_PATTERN) : argv[i];
        error = edit_table(true, &r, &p.command);
    }
    return propose(s, &p, error, why);
}

json_t *admin_permission_clear_topic(struct server *s, unsigned argc, const struct slice *argv,
                                     struct buf *why)
{
    struct topology_proposal p = {0};
    const char *error = clear_topics(s, argc, argv, &p.command);

    return propose(s, &p, error, why);
}

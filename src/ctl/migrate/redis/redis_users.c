#include "ctl/migrate/redis/redis_users.h"

#include <hiredis/hiredis.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/hash.h"
#include "base/mem.h"
#include "cluster/topology/topology.h"
#include "ctl/client/admin_client.h"
#include "ctl/client/redis_cluster.h"
#include "ctl/migrate/redis/replication_client.h"

enum { REFRESH_US = 5000000, REFRESH_SHARE = 10 };

enum pass { CHECK_ONLY, FIRST, PERIODIC, LAST };

/* ---- the source ---- */

struct listing {
    json_t *users; /* owned; maps a name to its rules, or to null if the masters disagree */
    char *refusal; /* owned; the reply to ACL LIST, if that failed */
};

static bool has_rule(const char *rules, const char *rule)
{
    for (struct slice rest = slice_str(rules); rest.len != 0;)
        if (slice_eq(slice_cut(&rest, ' '), slice_str(rule)))
            return true;
    return false;
}

/* Before 6.2, Redis has no rules for channels and allows all. */
static bool knows_channels(const redisReply *list)
{
    for (size_t i = 0; i < list->elements; i++) {
        const char *line = list->element[i]->str;

        if (line != NULL && (strstr(line, " &") != NULL || has_rule(line, "resetchannels")))
            return true;
    }
    return false;
}

static json_t *users_of(const redisReply *list)
{
    const char *channels = knows_channels(list) ? "" : " &*";
    json_t *users = json_object();

    for (size_t i = 0; i < list->elements; i++) {
        struct slice rest = slice_str(list->element[i]->str == NULL ? "" : list->element[i]->str), name;
        char *rules;

        (void)slice_cut(&rest, ' ');
        name = slice_cut(&rest, ' ');
        if (rest.len == 0 || import_account_has_name(name))
            continue;
        rules = mem_printf("%s%s", (const char *)rest.data, channels);
        json_object_setn_new_nocheck(users, (const char *)name.data, name.len, json_string_nocheck(rules));
        mem_free(rules);
    }
    return users;
}

/* The order of rules matters only around categories and selectors. Up to 7.0, each Redis process lists single
 * commands in an order of its own. */
static uint64_t digest_of(const char *rules)
{
    uint64_t sum = 0, section = 0;

    for (struct slice rest = slice_str(rules); rest.len != 0;) {
        struct slice word = slice_cut(&rest, ' ');
        bool opens = slice_begins_with(word, SLICE_LIT("("));
        bool is_category =
            slice_begins_with(word, SLICE_LIT("+@")) || slice_begins_with(word, SLICE_LIT("-@"));

        section += opens || is_category;
        if (word.len > 1 && strchr("+-", word.data[0]) != NULL && word.data[word.len - 1] == ')')
            word.len--;
        sum += siphash13(word.data, word.len, section, 0);
    }
    return sum;
}

static bool same_rules(const json_t *a, const json_t *b)
{
    return json_is_string(a) && json_is_string(b) &&
           digest_of(json_string_value(a)) == digest_of(json_string_value(b));
}

/* Each node of a Redis Cluster has its own users. */
static void merge(json_t *all, json_t *more)
{
    const char *name;
    json_t *rules;

    json_object_foreach (all, name, rules)
        if (json_object_get(more, name) == NULL)
            json_object_set_new_nocheck(more, name, json_null());
    json_object_foreach (more, name, rules)
        if (!same_rules(rules, json_object_get(all, name)))
            json_object_set_new_nocheck(all, name, json_null());
}

static bool list_users(void *arg, const struct ctl_options *o)
{
    struct listing *l = arg;
    redisContext *c = replica_connect(o, false);
    redisReply *r;
    json_t *users;

    if (c == NULL)
        return false;
    r = redisCommand(c, "ACL LIST");
    if (r != NULL && r->type == REDIS_REPLY_ARRAY) {
        users = users_of(r);
        if (l->users == NULL)
            l->users = json_incref(users);
        else
            merge(l->users, users);
        json_decref(users);
    } else if (l->refusal == NULL) { /* some proxies close the connection instead */
        l->refusal = mem_strdup(r == NULL ? c->errstr : r->str != NULL ? r->str : "unexpected reply");
    }
    freeReplyObject(r);
    redisFree(c);
    return true;
}

/* Without ACL LIST, the import's own login shows what `default` needs, unless it names another user. */
static bool assume_default(struct redis_users *u, struct listing *l)
{
    const struct ctl_options *peer = &u->transfer->peer;
    const char *password = client_peer_password();
    char word[TOPO_PASSWORD_WORD + 1];

    if (peer->user != NULL && strcmp(peer->user, "default") != 0) {
        char *why = render_name(slice_str(l->refusal));

        fprintf(stderr,
                "gomsgctl: %s refuses ACL LIST (%s), so the import stops: allow the user "
                "+acl|list; " ACCESS_SKIP_ADVICE "\n",
                peer->server, why);
        mem_free(why);
        return false;
    }
    access_report_add(&u->transfer->access, ACCESS_UNKNOWN, "user", SLICE_LIT("*"),
                      "the source refuses ACL LIST, so no ACL rules were copied%s: %s",
                      password == NULL ? "" : ", and default got the password of this import", l->refusal);
    json_decref(l->users);
    l->users = json_object();
    if (password != NULL) {
        topo_password_word(slice_str(password), word);
        json_object_set_new(l->users, "default", json_sprintf("on %s ~* &* +@all", word));
    }
    return true;
}

static bool read_source(struct redis_users *u, struct listing *l)
{
    const struct ctl_options *peer = &u->transfer->peer;
    int code;
    struct nodes *masters = u->from_cluster ? nodes_open(peer, NULL, NULL, &code) : NULL;
    bool ok =
        u->from_cluster ? masters != NULL && nodes_each_leader(masters, list_users, l) : list_users(l, peer);

    nodes_free(masters);
    return ok && (l->refusal == NULL || assume_default(u, l));
}

/* ---- one user ---- */

static bool is_open(const char *rules)
{
    for (struct slice rest = slice_str(rules); rest.len != 0;) {
        struct slice word = slice_cut(&rest, ' ');

        if (slice_begins_with(word, SLICE_LIT("-")) || slice_begins_with(word, SLICE_LIT("db=")))
            return false;
    }
    return has_rule(rules, "on") && has_rule(rules, "nopass") && has_rule(rules, "~*") &&
           has_rule(rules, "&*") && has_rule(rules, "+@all") && !has_rule(rules, "resetdbs");
}

static void report_copy(struct access_report *report, const char *name, const char *rules,
                        const json_t *reply)
{
    struct slice user = slice_str(name);

    if (target_import_note(reply)[0] != '\0')
        access_report_add(report, ACCESS_MISSING, "user", user, "GoMsg lacks the commands of its rules %s",
                          target_import_note(reply));
    if (json_is_true(json_object_get(reply, "beyond_redis")))
        access_report_add(report, ACCESS_EXTRA, "user", user, "it also has rights in Kafka or AMQP here");
    if (json_is_true(json_object_get(reply, "loses_setuser")))
        access_report_add(
            report, ACCESS_MISSING, "user", user,
            "it cannot run ACL SETUSER here without the tag administrator, because users apply to "
            "all protocols");
    if (has_rule(rules, "on") && !has_rule(rules, "nopass") && strstr(rules, " #") == NULL)
        access_report_add(report, ACCESS_UNKNOWN, "user", user, "the source shows no password for it");
}

/* Returns whether the user at the target has the source's rules. */
static bool report_reply(struct access_report *report, const char *name, const char *rules,
                         const json_t *reply)
{
    bool is_default = strcmp(name, "default") == 0;
    struct slice user = slice_str(name);

    if (target_import_is(reply, "invalid")) {
        access_report_add(report, is_default ? ACCESS_CONFLICT : ACCESS_MISSING, "user", user, "%s",
                          target_import_note(reply));
    } else if (target_import_is(reply, "disabled")) {
        access_report_add(report, ACCESS_MISSING, "user", user,
                          "it is disabled here; --replace-users enables it");
    } else if (target_import_is(reply, "named-in-kafka")) {
        access_report_add(
            report, ACCESS_CONFLICT, "user", user,
            "Kafka ACLs name it here, and its Redis password would get their rights; --replace-users "
            "accepts that");
    } else if (target_import_is(reply, "foreign") && is_default && is_open(rules)) {
        access_report_add(report, ACCESS_MISSING, "user", user,
                          "it is open at the source, but stays protected here; --replace-users opens it");
    } else if (target_import_is(reply, "foreign")) {
        access_report_add(
            report, ACCESS_CONFLICT, "user", user,
            "it exists here with another password or other rules; --replace-users replaces them");
    } else {
        report_copy(report, name, rules, reply);
        return true;
    }
    return false;
}

/* Reports a user that is not sent to the target. */
static bool is_left_out(struct access_report *report, const char *name, const char *rules,
                        const json_t *present)
{
    bool is_default = strcmp(name, "default") == 0;

    if (rules == NULL) {
        access_report_add(report, is_default ? ACCESS_CONFLICT : ACCESS_MISSING, "user", slice_str(name),
                          "the masters have different rules for it; make them equal");
    } else if (strcmp(name, "guest") == 0) {
        if (has_rule(rules, "nopass") || strstr(rules, " #") != NULL) /* else it is another GoMsg's own */
            access_report_add(report, ACCESS_MISSING, "user", slice_str(name),
                              "guest is for local clients in GoMsg");
    } else if (!is_default && target_user_is_administrator(present)) {
        access_report_add(report, ACCESS_UNKNOWN, "user", slice_str(name),
                          "it is an administrator here, and keeps its own password and rules");
    } else {
        return false;
    }
    return true;
}

static bool copy_user(struct redis_users *u, enum pass pass, const char *name, json_t *line,
                      const json_t *present)
{
    struct access_report *report = &u->transfer->access;
    const json_t *before = json_object_get(u->copied, name);
    const char *rules = json_string_value(line);
    bool changed = before != NULL && !same_rules(before, line), follows;
    unsigned flags =
        (pass == CHECK_ONLY ? 0 : IMPORT_APPLY) | (report->replace_users || changed ? IMPORT_REPLACE : 0);
    json_t *reply;

    if (is_left_out(report, name, rules, json_object_get(present, name)) ||
        (pass == PERIODIC && (strcmp(name, "default") == 0 || same_rules(before, line))))
        return true;
    /* A caller that may only write keys can still import a source that admits everyone. */
    if (strcmp(name, "default") == 0 && is_open(rules) && !(flags & IMPORT_REPLACE))
        flags |= IMPORT_QUIET;
    reply = target_import_user(u->target, name, "redis", flags, rules, NULL);
    if (reply == NULL && (flags & IMPORT_QUIET))
        access_report_add(report, ACCESS_UNKNOWN, "user", slice_str(name),
                          "it is open at the source, and stays as it is here");
    if (reply == NULL)
        return flags & IMPORT_QUIET;
    follows = report_reply(report, name, rules, reply);
    if (follows && pass != CHECK_ONLY)
        json_object_set_nocheck(u->copied, name, line);
    if (target_import_is(reply, "created") || target_import_is(reply, "updated"))
        access_report_count(report, "users", pass != CHECK_ONLY || report->dry_run);
    u->restricts_default |= follows && strcmp(name, "default") == 0 && !is_open(rules);
    u->copies_password |= follows && strstr(rules, " #") != NULL;
    json_decref(reply);
    return true;
}

/* ---- users that only the target has ---- */

/* Deletes the copies of users that the source has deleted, unless they have other rights by now. */
static void delete_gone(struct redis_users *u, const json_t *source)
{
    const char *name;
    json_t *rules;
    void *next;

    json_object_foreach_safe(u->copied, next, name, rules)
    {
        json_t *reply;

        if (json_object_get(source, name) != NULL || strcmp(name, "default") == 0)
            continue;
        reply = target_import_user(u->target, name, "redis", 0, json_string_value(rules), NULL);
        if (json_is_false(json_object_get(reply, "beyond_redis")))
            (void)target_do(u->target, (const char *[]){"user", "delete", name, NULL}, false);
        json_decref(reply);
        json_object_del(u->copied, name);
    }
}

static void report_extra(struct redis_users *u, const json_t *source)
{
    const char *of_default = json_string_value(json_object_get(source, "default")), *name;
    json_t *present, *with_keys, *row;

    if (of_default == NULL)
        return;
    if (json_object_size(source) > 1 || !is_open(of_default))
        target_report_rules_for_all(u->target, &u->transfer->access);
    if (is_open(of_default))
        return;
    present = target_users(u->target);
    with_keys = target_users_allowed(u->target, (const char *[]){"key:", "channel:", NULL});
    json_object_foreach (present, name, row)
        if (json_object_get(source, name) == NULL && json_object_get(with_keys, name) != NULL &&
            !target_user_is_administrator(row))
            access_report_add(&u->transfer->access, ACCESS_EXTRA, "user", slice_str(name),
                              "only the target has it, and it may use keys or channels");
    json_decref(present);
    json_decref(with_keys);
}

/* ---- the passes ---- */

static bool run_pass(struct redis_users *u, enum pass pass)
{
    uint64_t began_us = clock_mono_us();
    json_t *present = NULL, *line;
    struct listing l = {0};
    const char *name;
    bool ok;

    access_report_reset(&u->transfer->access);
    if (u->transfer->access.skip)
        return true;
    ok = read_source(u, &l);
    present = ok ? target_users(u->target) : NULL;
    json_object_foreach (l.users, name, line) {
        if (ok && !copy_user(u, pass, name, line, present)) {
            fprintf(stderr,
                    "gomsgctl: the source's users cannot be copied: run the import with -d on a node's "
                    "machine, or with -u as an administrator; " ACCESS_SKIP_ADVICE "\n");
            ok = false;
        }
    }
    if (ok && l.refusal == NULL)
        delete_gone(u, l.users);
    if (ok && pass != PERIODIC)
        report_extra(u, l.users);
    json_decref(present);
    json_decref(l.users);
    mem_free(l.refusal);
    u->due_us = clock_mono_us() + MAX_OF((uint64_t)REFRESH_US, (clock_mono_us() - began_us) * REFRESH_SHARE);
    return ok;
}

/* Users apply to all databases, so a copy would reach the keys of the other former servers. */
static bool may_leave_users_out(struct redis_users *u)
{
    struct listing l = {0};
    bool ok = read_source(u, &l), is_protected = false;
    const char *name;
    json_t *rules;

    json_object_foreach (l.users, name, rules)
        is_protected |=
            strcmp(name, "default") != 0 || !json_is_string(rules) || !is_open(json_string_value(rules));
    if (ok && is_protected)
        fprintf(
            stderr,
            "gomsgctl: %s has passwords or ACL users, which are not copied into one database, because they "
            "would apply to all. Set up access with gomsgctl config convert or kv.databases, then pass "
            "--skip-access\n",
            u->transfer->peer.server);
    json_decref(l.users);
    mem_free(l.refusal);
    return ok && !is_protected;
}

bool redis_users_begin(struct redis_users *u)
{
    struct transfer *t = u->transfer;
    const char *user = u->target->user;
    bool at_risk;

    if (u->into_database && !t->access.skip && !may_leave_users_out(u))
        return false;
    t->access.skip |= u->into_database;
    u->copied = json_object();
    if (!run_pass(u, CHECK_ONLY))
        return false;
    if (t->access.dry_run)
        return true;
    if (access_report_refuses(&t->access))
        return false;
    /* The control socket always works, but the keys of a cluster go to the Redis ports of its leaders. */
    at_risk =
        (u->copies_password || u->target->server == NULL) && import_loses_access_to_passwords(u->target);
    if (at_risk || (u->restricts_default && (user == NULL || strcmp(user, "default") == 0))) {
        if (!import_account_open(&t->account, u->target, t->peer.server))
            return false;
        u->target->user = t->account.name;
        u->target->password = t->account.password;
    }
    if (!run_pass(u, FIRST) || access_report_refuses(&t->access))
        return false;
    if (!t->once)
        access_report_print(&t->access);
    return true;
}

void redis_users_refresh_if_due(struct redis_users *u)
{
    if (u->copied != NULL && clock_mono_us() >= u->due_us)
        (void)run_pass(u, PERIODIC); /* only the last pass must succeed */
}

bool redis_users_finish(struct redis_users *u)
{
    if (u->copied == NULL)
        return true;
    if (run_pass(u, LAST))
        return !access_report_has_conflict(&u->transfer->access);
    access_report_add(&u->transfer->access, ACCESS_UNKNOWN, "user", SLICE_LIT("*"),
                      "the last changes of the source's users were not copied");
    return false;
}

void redis_users_fini(struct redis_users *u)
{
    json_decref(u->copied);
}

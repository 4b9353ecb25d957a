/* A node has one set of users. After Redis servers are merged, each user must still reach only the keys of
 * the servers that had it, with the same password and rules. */
#include "ctl/convert/redis_databases.h"

#define OPEN_DEFAULT " on nopass ~* &* +@all"
/* All databases share the channels, the functions and the configuration. */
#define OWN_DATABASE_ONLY " resetchannels -@admin -function"

static const char *rules_of(const struct conversion *c, const char *name)
{
    const char *rules = json_string_value(json_object_get(c->redis_users, name));

    return rules == NULL && strcmp(name, "default") == 0 ? OPEN_DEFAULT : rules;
}

/* CONFIG REWRITE adds words that grant nothing. */
static bool next_rule(struct slice *rest, struct slice *ret)
{
    do
        *ret = slice_cut(rest, ' ');
    while (rest->len != 0 && (ret->len == 0 || slice_eq(*ret, SLICE_LIT("sanitize-payload"))));
    return ret->len != 0;
}

bool redis_user_is_shared(const struct conversion *a, const struct conversion *b, const char *name)
{
    const char *one = rules_of(a, name), *other = rules_of(b, name);
    struct slice x, y, word_x, word_y;
    bool more;

    if (one == NULL || other == NULL)
        return false;
    x = slice_str(one);
    y = slice_str(other);
    do
        more = next_rule(&x, &word_x) | (int)next_rule(&y, &word_y);
    while (more && slice_eq(word_x, word_y));
    return !more;
}

bool redis_users_overlap(const struct conversion *a, const struct conversion *b)
{
    const char *name;
    json_t *unused;

    json_object_foreach (a->redis_users, name, unused)
        if (redis_user_is_shared(a, b, name))
            return true;
    return redis_user_is_shared(a, b, "default");
}

/* Each selector has its own permissions, so each gets the limit. */
static json_t *limit_rules(struct conversion *c, const char *rules, const char *limit)
{
    struct buf out = {0};
    bool in_selector = false;
    json_t *text;

    for (char **rule = conversion_split(c, rules, " "); *rule != NULL; rule++) {
        int len = (int)strlen(*rule);

        in_selector |= **rule == '(';
        if (in_selector && (*rule)[len - 1] == ')') {
            buf_printf(&out, " %.*s%s)", len - 1, *rule, limit);
            in_selector = false;
        } else {
            buf_printf(&out, " %s", *rule);
        }
    }
    buf_put_str(&out, limit);
    text = json_stringn_nocheck((const char *)out.data, out.len);
    buf_fini(&out);
    return text;
}

static void report_renamed(struct conversion *c, const struct former_node *server, const char *name,
                           const char *renamed)
{
    conversion_report_at(
        c, SEVERITY_UNSUPPORTED, server->path, conversion_printf(c, "user-%s", name),
        conversion_printf(
            c,
            "another server has this user with a different password (requirepass) or other rules; "
            "this server's clients must send the user name %s with their password",
            renamed));
}

const char *redis_users_bind(struct conversion *c, const struct former_node *server, json_t *added)
{
    const char *settings = "", *name;
    json_t *rules;

    json_object_foreach (server->own.redis_users, name, rules) {
        bool is_taken = rules_of(c, name) != NULL || json_object_get(added, name) != NULL;
        const char *own = is_taken ? conversion_printf(c, "%s-db%d", name, server->database) : name;

        if (redis_user_is_shared(c, &server->own, name) ||
            (strcmp(name, "default") == 0 && strstr(json_string_value(rules), " #") == NULL))
            continue;
        if (strchr(own, ';') != NULL || rules_of(c, own) != NULL || json_object_get(added, own) != NULL) {
            conversion_report_at(c, SEVERITY_INVALID, server->path, "user",
                                 conversion_printf(c, "the name %s cannot be used; rename the user", own));
            continue;
        }
        if (is_taken)
            report_renamed(c, server, name, own);
        json_object_set_new_nocheck(added, own, limit_rules(c, json_string_value(rules), OWN_DATABASE_ONLY));
        settings = conversion_printf(c, "%s user=%s", settings, own);
    }
    if (settings[0] != '\0')
        conversion_report_at(c, SEVERITY_NOTICE, server->path, "users",
                             "this server's own users cannot use Pub/Sub, FUNCTION or @admin commands, which "
                             "would reach the main server's clients");
    return settings;
}

/* Returns the db= rule, or NULL if the user may use all databases. */
static const char *allowed_databases(struct conversion *c, const struct former_nodes *f, const char *name,
                                     int main_count, const bool *is_public)
{
    bool allowed[UINT8_MAX + 1], is_limited = false;
    const char *rule = " db=0";

    for (int db = 0; db <= UINT8_MAX; db++)
        allowed[db] = db < main_count;
    FORMER_EACH (server, f, ORIGIN_REDIS, FORMER_DATABASE) {
        allowed[server->database] =
            is_public[server->database] || redis_user_is_shared(c, &server->own, name);
        is_limited |= !allowed[server->database];
    }
    for (int db = 1; db <= UINT8_MAX; db++)
        if (allowed[db])
            rule = conversion_printf(c, "%s,%d", rule, db);
    return is_limited ? rule : NULL;
}

void redis_users_confine(struct conversion *c, const struct former_nodes *f, int main_count,
                         const bool *is_public)
{
    json_t *users = json_pack("{ss}", "default", OPEN_DEFAULT), *rules;
    bool has_limited = false;
    const char *name;

    json_object_update(users, c->redis_users);
    json_object_foreach (users, name, rules) {
        const char *limit = allowed_databases(c, f, name, main_count, is_public);

        if (limit != NULL)
            json_object_set_new_nocheck(c->redis_users, name,
                                        limit_rules(c, json_string_value(rules), limit));
        has_limited |= limit != NULL;
    }
    json_decref(users);
    if (has_limited)
        conversion_report_at(c, SEVERITY_NOTICE, f->first[ORIGIN_REDIS]->path, "users",
                             "this server's users are limited to its databases, so they cannot run FLUSHALL, "
                             "SYNC or MONITOR; a user that may run ACL SETUSER can lift that limit");
}

/* Declared users. A "users" item gives a password and tags, and a "redis" item gives Redis rules with further
 * passwords. All nodes build identical commands, so they can apply the same files concurrently. */
#include <ctype.h>

#include "base/diag.h"
#include "cluster/login/scram_verifiers.h"
#include "cluster/topology/acl/user_scope.h"
#include "cluster/topology/commands.h"
#include "cluster/topology/object.h"
#include "config/variable.h"
#include "protocols/resp/acl/acl_rules.h"
#include "server/definitions/private.h"

enum { NAME_BYTES_MAX = 255, SCRAM_PASSWORDS_MAX = 7 /* in rules; a user keeps verifiers for eight */ };

#define DECLARED_OFF_SETTING "definitions.off."    /* + name: the files disabled this user */
#define DEFAULT_VHOST_SETTING "definitions.vhost." /* + name: the files gave it the vhost / by default */

static bool has_hash(const struct topo_user *u)
{
    static const uint8_t none[sizeof(u->hash)];

    return u->foreign_hash.len != 0 || memcmp(u->hash, none, sizeof(none)) != 0;
}

static bool is_confined(const json_t *user)
{
    return user != NULL && !json_is_true(json_object_get(user, USER_OF_ALL_PROTOCOLS));
}

static bool has_password(const json_t *user)
{
    return item_text(user, "password").len != 0 || item_text(user, "password_hash").len != 0;
}

static bool check_name(const json_t *item, struct buf *why)
{
    struct slice name = item_text(item, "name");

    return (name.len != 0 && name.len <= NAME_BYTES_MAX && memchr(name.data, 0, name.len) == NULL) ||
           item_error(item, why, "a user name must have 1 to 255 bytes, none of them NUL");
}

static void warn_if_unexpanded(const json_t *item, const char *member)
{
    const char *text = json_string_value(json_object_get(item, member));

    if (text != NULL && config_looks_unexpanded(text))
        diag_warn("a declared value looks like an unexpanded variable, and is used as written",
                  "at=\"%s\" key=%s", json_string_value(json_object_get(item, API_PLACE)), member);
}

/* ---- passwords and tags ---- */

bool declared_user_check(const struct definitions *d, const json_t *item, struct buf *why)
{
    struct slice name = item_text(item, "name");
    struct api_declared_user parsed;

    if (!check_name(item, why) || !api_declared_user_read(item, &parsed, why))
        return false;
    api_declared_user_fini(&parsed);
    warn_if_unexpanded(item, "name");
    warn_if_unexpanded(item, "password");
    if (has_password(item) &&
        (slice_eq(name, ACCESS_KAFKA_ANONYMOUS) ||
         (slice_eq(name, ACCESS_REDIS_ANONYMOUS) && definitions_find(d, "redis", item) == NULL)))
        return item_error(item, why,
                          "this name stands for Redis or Kafka clients that do not log in: rename the user");
    return true;
}

static bool same_password(const struct topo_user *a, const struct topo_user *b)
{
    return memcmp(a->salt, b->salt, sizeof(a->salt)) == 0 && memcmp(a->hash, b->hash, sizeof(a->hash)) == 0 &&
           slice_eq(a->foreign_hash, b->foreign_hash);
}

/* An unchanged password keeps its salt. A new salt derives from the cluster id and the name. */
static void set_password(struct topo_user *u, const struct topology *v, const struct topo_user *old,
                         struct slice password)
{
    if (old != NULL) {
        memcpy(u->salt, old->salt, sizeof(u->salt));
        topo_password_hash(u->salt, password, u->hash);
        if (same_password(u, old))
            return;
    }
    topo_password_hash(v->cluster_id, u->name, u->hash);
    memcpy(u->salt, u->hash, sizeof(u->salt));
    topo_password_hash(u->salt, password, u->hash);
}

void declared_user_plan(const struct definitions *d, const struct server *s, const json_t *item,
                        struct buf *command)
{
    const struct topology *v = topology_pin(s->topology);
    const struct topo_user *old = topo_user_find(v, item_text(item, "name"));
    struct api_declared_user parsed;
    struct topo_user *u = &parsed.user;

    (void)d;
    CHECK(api_declared_user_read(item, &parsed, NULL));
    u->confined = is_confined(item);
    if (parsed.password.len != 0)
        set_password(u, v, old, parsed.password);
    else if (old != NULL && !has_hash(u)) /* a new salt would remove its Redis and Kafka passwords */
        memcpy(u->salt, old->salt, sizeof(u->salt));
    if (old == NULL || !same_password(u, old) || !slice_eq(u->tags, old->tags))
        topo_cmd_user_put(command, u);
    topology_unpin(s->topology);
    api_declared_user_fini(&parsed);
}

/* ---- the default permission ----
 *
 * No file states it, so it is granted only once: a restart must not undo its removal. It is revoked when the
 * user's declaration gets a list of permissions without it. */

static bool is_marked(const struct topology *v, const char *prefix, struct slice user)
{
    char *mark = mem_printf("%s%.*s", prefix, (int)user.len, (const char *)user.data);
    bool marked = topo_config(v, mark).data != NULL;

    mem_free(mark);
    return marked;
}

static bool gets_default_vhost(const json_t *item)
{
    return json_is_true(json_object_get(item, USER_GETS_DEFAULT_VHOST));
}

void declared_user_plan_unmark_if_new(const struct definitions *d, const struct server *s, const json_t *item,
                                      struct buf *command)
{
    bool is_new = topo_user_find(topology_pin(s->topology), item_text(item, "name")) == NULL;

    (void)d;
    topology_unpin(s->topology);
    if (is_new)
        definitions_plan_mark(s, DEFAULT_VHOST_SETTING, item, false, command);
}

void declared_user_plan_default_vhost(const struct definitions *d, const struct server *s, const json_t *item,
                                      struct buf *command)
{
    const struct slice all = SLICE_LIT(".*");
    const struct topo_permission p = {item_text(item, "name"), SLICE_LIT("/"), all, all, all};
    const struct topology *v = topology_pin(s->topology);
    const struct topo_user *u = topo_user_find(v, p.user);
    bool marked = is_marked(v, DEFAULT_VHOST_SETTING, p.user);
    bool has = topo_permission_find(v, p.user, p.vhost) != NULL;

    if (gets_default_vhost(item) && !marked && !has && topo_vhost_find(v, p.vhost) != NULL && u != NULL &&
        !user_tags_only_monitor(u->tags))
        topo_cmd_permission_put(command, &p);
    else if (!gets_default_vhost(item) && marked && has && !definitions_have_permission(d, p.user, p.vhost))
        topo_cmd_permission_delete(command, p.user, p.vhost);
    topology_unpin(s->topology);
}

void declared_user_plan_mark_vhost(const struct definitions *d, const struct server *s, const json_t *item,
                                   struct buf *command)
{
    bool has =
        topo_permission_find(topology_pin(s->topology), item_text(item, "name"), SLICE_LIT("/")) != NULL;

    (void)d;
    topology_unpin(s->topology);
    if (has || !gets_default_vhost(item))
        definitions_plan_mark(s, DEFAULT_VHOST_SETTING, item, gets_default_vhost(item), command);
}

/* ---- Redis rules ---- */

/* Takes the next word, or a whole selector in parentheses. */
static bool next_rule(struct slice *rest, struct slice *ret)
{
    const uint8_t *start = rest->data, *end = rest->data + rest->len, *at;

    while (start < end && isspace(*start))
        start++;
    at = start;
    while (at < end && (!isspace(*at) || (*start == '(' && at[-1] != ')')))
        at++;
    *ret = slice_of(start, (size_t)(at - start));
    *rest = slice_of(at, (size_t)(end - at));
    return ret->len != 0;
}

/* Appends the rules in their stored form. `why` may be NULL for a valid item. */
static bool write_rules(const json_t *item, struct buf *out, struct buf *why)
{
    struct slice rest = item_text(item, "rules"), rule;
    const char *error = NULL;
    struct acl_rules rules;
    unsigned count = 0;

    command_table_init(); /* files are checked before the Redis front end exists */
    acl_rules_init(&rules);
    rules.on = json_is_true(json_object_get(item, "enabled"));
    for (; error == NULL && next_rule(&rest, &rule); count++)
        error = acl_rules_change(&rules, rule);
    acl_rules_write(&rules, out);
    acl_rules_fini(&rules);
    return error == NULL || item_error(item, why, "Redis rule %u: %s", count, error);
}

bool declared_redis_check(const struct definitions *d, const json_t *item, struct buf *why)
{
    struct buf text = {0};
    bool good = check_name(item, why) && write_rules(item, &text, why);

    if (good && text.len > ACL_TEXT_MAX)
        good = item_error(item, why, "the rules of this user are longer than 256 KiB");
    if (good && has_password(definitions_find(d, "users", item)) &&
        topo_user_has_rule(&(struct topo_user){.rules = buf_slice(&text)}, SLICE_LIT("nopass")))
        good = item_error(
            item, why,
            "nopass admits any Redis client as this user, but it is also declared with a password");
    warn_if_unexpanded(item, "rules");
    buf_fini(&text);
    return good;
}

static void read_declared_rules(const json_t *item, struct acl_rules *ret)
{
    struct buf text = {0};

    CHECK(write_rules(item, &text, NULL));
    acl_rules_read(ret, buf_slice(&text));
    buf_fini(&text);
}

static bool is_declared_off(const json_t *item)
{
    struct acl_rules rules;
    bool off;

    read_declared_rules(item, &rules);
    off = !rules.on;
    acl_rules_fini(&rules);
    return off;
}

/* The files enable only a user that they disabled themselves. The mark is set before the rules are applied and
 * removed afterwards, so a crash between the two commands does not look like an administrator's action. */
void declared_redis_plan_mark_off(const struct definitions *d, const struct server *s, const json_t *item,
                                  struct buf *command)
{
    (void)d;
    if (is_declared_off(item))
        definitions_plan_mark(s, DECLARED_OFF_SETTING, item, true, command);
}

static bool was_disabled_by_administrator(const struct topology *v, const struct topo_user *u)
{
    return u != NULL && topo_user_has_rule(u, SLICE_LIT("off")) &&
           !is_marked(v, DECLARED_OFF_SETTING, u->name);
}

void declared_redis_plan_mark_on(const struct definitions *d, const struct server *s, const json_t *item,
                                 struct buf *command)
{
    struct slice name = item_text(item, "name");
    const struct topology *v = topology_pin(s->topology);

    (void)d;
    if (was_disabled_by_administrator(v, topo_user_find(v, name)))
        diag_warn("a declared user stays disabled", "user=\"%.*s\" hint=\"gomsgctl user enable NAME\"",
                  (int)name.len, (const char *)name.data);
    topology_unpin(s->topology);
    if (!is_declared_off(item))
        definitions_plan_mark(s, DECLARED_OFF_SETTING, item, false, command);
}

static void write_effective_rules(const struct topology *v, const json_t *item, struct buf *out)
{
    struct slice name = item_text(item, "name");
    struct acl_rules rules;

    read_declared_rules(item, &rules);
    if (was_disabled_by_administrator(v, topo_user_find(v, name)))
        rules.on = false;
    acl_rules_write(&rules, out);
    acl_rules_fini(&rules);
}

void declared_redis_plan(const struct definitions *d, const struct server *s, const json_t *item,
                         struct buf *command)
{
    struct slice name = item_text(item, "name");
    const struct topology *v = topology_pin(s->topology);
    const struct topo_user *old = topo_user_find(v, name);
    bool keeps_password = definitions_find(d, "users", item) != NULL;
    struct buf text = {0};

    write_effective_rules(v, item, &text);
    if (old == NULL || !slice_eq(old->rules, buf_slice(&text)) || (!keeps_password && has_hash(old)))
        topo_cmd_user_rules(command, name, old == NULL ? SLICE_NONE : old->rules, buf_slice(&text),
                            keeps_password);
    topology_unpin(s->topology);
    buf_fini(&text);
}

/* A user can be confined only by the command that creates it, and then starts without Redis access anyway. */
void declared_redis_plan_early(const struct definitions *d, const struct server *s, const json_t *item,
                               struct buf *command)
{
    if (!is_confined(definitions_find(d, "users", item)))
        declared_redis_plan(d, s, item, command);
}

/* ---- SCRAM ---- */

static void add_if_missing(struct login_verifiers **missing, const struct topology *v,
                           const struct topo_user *u, struct slice hash, struct slice password)
{
    struct reader r = reader_of(u->verifiers);

    for (struct topo_verifier kept; topo_verifier_next(&r, &kept);)
        if (slice_eq(kept.of, hash))
            return;
    if (*missing == NULL)
        *missing = login_verifiers_new(v, u->name, true);
    if (*missing != NULL)
        login_verifiers_add(*missing, hash, password);
}

void declared_user_plan_verifiers(const struct definitions *d, const struct server *s, const json_t *item,
                                  struct buf *command)
{
    const struct topology *v = topology_pin(s->topology);
    const struct topo_user *u = topo_user_find(v, item_text(item, "name"));
    struct slice password = item_text(item, "password");
    struct login_verifiers *missing = NULL;
    uint8_t hash[sizeof(u->hash)];

    (void)d;
    if (u != NULL && password.len != 0) {
        topo_password_hash(u->salt, password, hash);
        add_if_missing(&missing, v, u, slice_of(hash, sizeof(hash)), password);
    }
    topology_unpin(s->topology);
    if (missing != NULL)
        login_verifiers_derive(missing, command);
}

void declared_redis_plan_verifiers(const struct definitions *d, const struct server *s, const json_t *item,
                                   struct buf *command)
{
    const struct topology *v = topology_pin(s->topology);
    const struct topo_user *u = topo_user_find(v, item_text(item, "name"));
    struct slice rest = item_text(item, "rules"), rule;
    struct login_verifiers *missing = NULL;
    unsigned count = 0;

    (void)d;
    while (u != NULL && next_rule(&rest, &rule)) {
        struct slice password = slice_of(rule.data + 1, rule.len - 1);
        char word[TOPO_PASSWORD_WORD + 1];

        if (rule.data[0] != '>' || password.len == 0)
            continue;
        topo_password_word(password, word);
        if (topo_user_has_rule(u, slice_str(word)) && count++ < SCRAM_PASSWORDS_MAX)
            add_if_missing(&missing, v, u, slice_str(word), password);
    }
    topology_unpin(s->topology);
    if (missing != NULL)
        login_verifiers_derive(missing, command);
}

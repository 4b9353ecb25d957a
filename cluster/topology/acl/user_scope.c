#include "cluster/topology/acl/user_scope.h"

#include <stdio.h>

#include "base/hash.h"
#include "cluster/topology/acl/access.h"
#include "cluster/topology/acl/principal.h"
#include "cluster/topology/object.h"

/* ---- Redis ACLs, in the form that ACL LIST shows ---- */

static bool acl_contains(const struct topo_user *u, const char *text)
{
    return u->rules.len != 0 && memmem(u->rules.data, u->rules.len, text, strlen(text)) != NULL;
}

bool user_is_redis_only(const struct topo_user *u)
{
    return u != NULL && topo_user_has_rule(u, SLICE_LIT(USER_ACL_REDIS_ONLY));
}

bool user_tags_only_monitor(struct slice tags)
{
    return topo_user_has_tag(&(struct topo_user){.tags = tags}, "monitoring") && !topo_tags_administer(tags);
}

bool user_has_initial_rights(const struct topo_user *u)
{
    return !u->confined && !slice_eq(u->name, ACCESS_REDIS_ANONYMOUS) &&
           (u->rules.len == 0 || topo_user_has_rule(u, SLICE_LIT(USER_ACL_INITIAL)));
}

const char *user_initial_rights(struct slice tags)
{
    return topo_tags_administer(tags)     ? USER_RIGHTS_OF_ADMINISTRATOR
           : user_tags_only_monitor(tags) ? USER_RIGHTS_OF_MONITOR
                                          : USER_RIGHTS_OF_APPLICATION;
}

/* Channels do not count: ACL SETUSER gives a new user none, even with "~* +@all". Selectors only add rights. */
static bool acl_is_restricted(const struct topo_user *u)
{
    bool began_as_application =
        user_has_initial_rights(u) || topo_user_has_rule(u, SLICE_LIT(USER_ACL_EDITED));

    if (u->rules.len == 0)
        return !slice_eq(u->name, ACCESS_REDIS_ANONYMOUS) && (u->confined || user_tags_only_monitor(u->tags));
    for (struct slice rest = u->rules; rest.len != 0 && rest.data[0] != '(';) {
        struct slice word = slice_cut(&rest, ' ');

        if (began_as_application && slice_eq(word, SLICE_LIT("-@admin")))
            continue;
        if (slice_begins_with(word, SLICE_LIT("-")) || slice_begins_with(word, SLICE_LIT("db=")) ||
            slice_eq(word, SLICE_LIT("resetdbs")))
            return true;
    }
    return user_is_redis_only(u) || !topo_user_has_rule(u, SLICE_LIT("~*")) ||
           !topo_user_has_rule(u, SLICE_LIT("+@all"));
}

bool user_acl_names_subcommand(const struct topology *v, struct slice name, struct slice subcommand)
{
    struct topo_user space;
    const struct topo_user *u = principal_user(v, name, &space);
    char word[64];

    snprintf(word, sizeof(word), "+gomsg|%.*s", (int)subcommand.len, (const char *)subcommand.data);
    return u != NULL && topo_user_has_rule(u, slice_str(word)) && !user_is_redis_only(u);
}

/* ---- permissions and rules ---- */

bool permission_pattern_matches_all(struct slice pattern)
{
    if (pattern.len != 0 && pattern.data[0] == '^')
        pattern = slice_of(pattern.data + 1, pattern.len - 1);
    if (pattern.len != 0 && pattern.data[pattern.len - 1] == '$')
        pattern.len--;
    return slice_eq(pattern, SLICE_LIT(".*")) || slice_eq(pattern, SLICE_LIT(".+"));
}

bool permission_is_restricted(const struct topo_permission *p)
{
    return !permission_pattern_matches_all(p->configure) || !permission_pattern_matches_all(p->write) ||
           !permission_pattern_matches_all(p->read);
}

bool permission_is_initial(const struct topo_permission *p)
{
    return p != NULL && slice_eq(p->vhost, SLICE_LIT("/")) && !permission_is_restricted(p);
}

struct summary {
    unsigned restricted;
    bool has_kafka_rules, has_other_grants;
    bool uses_amqp;         /* it has or had a right in a vhost */
    bool has_default_vhost; /* with full permission */
};

static bool add_permission(struct slice key, void *value, void *arg)
{
    const struct topo_permission *p = value;
    struct summary *s = arg;

    (void)key;
    s->has_other_grants = s->uses_amqp = true;
    s->has_default_vhost |= permission_is_initial(p);
    return true;
}

static bool add_rule(const struct topo_rule *rule, void *arg)
{
    static const unsigned restrictions[] = {[FACE_KAFKA] = RESTRICTED_IN_KAFKA,
                                            [FACE_REDIS] = RESTRICTED_IN_REDIS,
                                            [FACE_RABBITMQ] = RESTRICTED_IN_AMQP,
                                            [FACE_OWN] = 0};
    enum rule_face face = rule_kinds[rule->kind].face;
    struct summary *s = arg;

    s->has_kafka_rules |= face == FACE_KAFKA;
    s->has_other_grants |= face != FACE_KAFKA && !rule->deny;
    s->uses_amqp |= face == FACE_RABBITMQ;
    if (rule->kind == RULE_VHOST && rule_ends_default(rule)) /* it stands for a removed permission */
        return true;
    /* A topic permission refuses all routing keys that it does not match. */
    if (rule->deny || (rule->kind == RULE_ROUTING_KEY && !permission_pattern_matches_all(rule->name)))
        s->restricted |= restrictions[face];
    return true;
}

static struct summary summarize(const struct topology *v, struct slice name)
{
    const struct topo_user *u = topo_user_find(v, name);
    struct summary s = {.restricted = u != NULL && acl_is_restricted(u) ? RESTRICTED_IN_REDIS : 0};
    struct buf key = {0};

    if (name.len == 0)
        return s;
    topo_key_permission(&key, name, SLICE_NONE);
    pmap_each_prefix(&v->permissions, buf_slice(&key), add_permission, &s);
    buf_fini(&key);
    topo_each_rule_of(v, name, add_rule, &s);
    if (s.uses_amqp && !s.has_default_vhost)
        s.restricted |= RESTRICTED_IN_AMQP;
    return s;
}

/* ---- kinds of users ---- */

static bool default_needs_password(const struct topology *v)
{
    const struct topo_user *u = topo_user_find(v, ACCESS_REDIS_ANONYMOUS);

    return u != NULL && u->rules.len != 0 &&
           (!topo_user_has_rule(u, SLICE_LIT("nopass")) || topo_user_has_rule(u, SLICE_LIT("off")));
}

bool user_is_confined_default(const struct topology *v, struct slice name)
{
    return slice_eq(name, ACCESS_REDIS_ANONYMOUS) && default_needs_password(v) &&
           topo_user_find(v, name)->confined;
}

bool user_redis_is_protected(const struct topology *v)
{
    return default_needs_password(v) ||
           (summarize(v, ACCESS_REDIS_ANONYMOUS).restricted & RESTRICTED_IN_REDIS);
}

static bool is_builtin_guest(const struct topology *v, struct slice name)
{
    const struct topo_user *u = slice_eq(name, SLICE_LIT("guest")) ? topo_user_find(v, name) : NULL;

    return u != NULL && topo_user_password_ok(u, SLICE_LIT("guest"));
}

bool user_is_barred_from_redis(const struct topology *v, struct slice name)
{
    return is_builtin_guest(v, name) && user_redis_is_protected(v);
}

bool user_is_from_kafka(const struct topo_user *u)
{
    struct reader r = reader_of(u == NULL ? SLICE_NONE : u->verifiers);

    for (struct topo_verifier verifier; topo_verifier_next(&r, &verifier);)
        if (verifier.of.len == 0)
            return true;
    /* After gomsgctl has replaced the password, only the ACL shows the origin. */
    return u != NULL && u->verifiers.len != 0 && slice_eq(u->rules, SLICE_LIT(USER_ACL_OF_KAFKA));
}

static uint64_t add_to_digest(uint64_t digest, struct slice bytes)
{
    return bytes.len == 0 ? digest : siphash13(bytes.data, bytes.len, digest, 0);
}

uint64_t user_credentials_digest(const struct topology *v, struct slice name)
{
    const struct topo_user *u = topo_user_find(v, name);
    bool is_open = slice_eq(name, ACCESS_REDIS_ANONYMOUS)
                       ? !default_needs_password(v)
                       : u == NULL || topo_user_has_rule(u, SLICE_LIT("nopass"));
    uint64_t digest = 0;

    if (is_open || is_builtin_guest(v, name))
        return 0;
    digest = add_to_digest(digest, slice_of(u->hash, sizeof(u->hash)));
    digest = add_to_digest(digest, u->foreign_hash);
    if (user_is_from_kafka(u)) /* other verifiers only repeat the hashes */
        digest = add_to_digest(digest, u->verifiers);
    for (struct slice rest = u->rules; rest.len != 0;) {
        struct slice word = slice_cut(&rest, ' ');

        if (slice_begins_with(word, SLICE_LIT("#")))
            digest = add_to_digest(digest, word);
    }
    return digest | 1;
}

bool user_has_kafka_rules(const struct topology *v, struct slice name)
{
    return summarize(v, name).has_kafka_rules;
}

bool user_has_rights_beyond_kafka(const struct topology *v, struct slice name)
{
    const struct topo_user *u = topo_user_find(v, name);

    return slice_eq(name, ACCESS_REDIS_ANONYMOUS) || summarize(v, name).has_other_grants ||
           (u != NULL && (u->tags.len != 0 || u->rules.len == 0 || acl_contains(u, " +")));
}

/* ---- the scope ---- */

struct sender_search {
    const struct topology *view;
    bool keys_closed;
};

static bool check_sender(const struct topo_user *u, void *arg)
{
    struct sender_search *s = arg;

    s->keys_closed = !slice_eq(u->name, USER_RELAY) && summarize(s->view, u->name).has_other_grants &&
                     user_scope_of(s->view, u->name).keys_closed;
    return !s->keys_closed;
}

/* A dead letter may come from any AMQP user, so it writes keys only if all of them may. It may also wait for
 * longer than its sender exists. */
struct user_scope user_scope_of_relay(const struct topology *v)
{
    struct sender_search s = {.view = v};

    s.keys_closed = topo_config(v, USER_RELAY_SETTING).len != 0;
    if (!s.keys_closed)
        topo_each_user(v, check_sender, &s);
    return (struct user_scope){.keys_closed = s.keys_closed};
}

static struct user_scope scope_of_token(const struct topology *v, struct slice principal)
{
    struct topo_user space;
    const struct topo_user *u = principal_user(v, principal, &space);

    if (topo_user_rights(u) == TOPO_ADMINISTERS)
        return (struct user_scope){0};
    return (struct user_scope){.restricted = RESTRICTED_IN_REDIS | RESTRICTED_IN_AMQP,
                               .kafka_closed = !topo_user_has_tag(u, "kafka"),
                               .keys_closed = true};
}

struct user_scope user_scope_of(const struct topology *v, struct slice name)
{
    const struct topo_user *u = topo_user_find(v, name);
    bool is_default = slice_eq(name, ACCESS_REDIS_ANONYMOUS);
    struct user_scope scope = {0};

    if (principal_is_scoped(name))
        return scope_of_token(v, name);
    if (u == NULL && slice_eq(name, USER_RELAY))
        return user_scope_of_relay(v);
    if (slice_eq(name, ACCESS_KAFKA_ANONYMOUS))
        return (struct user_scope){.keys_closed = user_redis_is_protected(v)};
    if (u == NULL && !is_default)
        return (struct user_scope){.kafka_closed = topo_user_deletion(v, name) == USER_DELETED,
                                   .keys_closed = user_redis_is_protected(v)};
    if (!is_default && topo_user_rights(u) == TOPO_ADMINISTERS)
        return scope;
    scope.restricted = summarize(v, name).restricted;
    scope.kafka_closed = (scope.restricted & ~RESTRICTED_IN_KAFKA) && !user_is_from_kafka(u);
    if (!is_default && u->confined) {
        scope.restricted |= RESTRICTED_IN_AMQP;
        scope.kafka_closed = true;
    }
    scope.kafka_closed |= user_is_confined_default(v, name);
    if (u != NULL && topo_user_has_tag(u, "kafka"))
        scope.kafka_closed = false;
    if (is_builtin_guest(v, name)) {
        scope.is_public = true;
        scope.restricted |= user_redis_is_protected(v) ? RESTRICTED_IN_REDIS : 0;
        scope.restricted |= summarize(v, ACCESS_KAFKA_ANONYMOUS).restricted & RESTRICTED_IN_KAFKA;
    }
    scope.is_public |= is_default && !default_needs_password(v);
    scope.keys_closed = (scope.restricted & RESTRICTED_IN_REDIS) != 0;
    return scope;
}

/* Decides which users a listener admits (security.listeners). Pure; any thread. */
#include <stdio.h>

#include "cluster/login/private.h"
#include "cluster/topology/acl/access.h"
#include "cluster/topology/acl/user_scope.h"
#include "cluster/topology/object.h"
#include "cluster/topology/upgrade.h"

#define PLAIN_TAG "plain:"

static bool contains(struct slice text, const char *part)
{
    return text.len != 0 && memmem(text.data, text.len, part, strlen(part)) != NULL;
}

static bool has_vhost(const struct topology *v, struct slice name)
{
    struct buf key = {0};
    bool found;

    topo_key_permission(&key, name, SLICE_NONE);
    found = pmap_below(&v->permissions, buf_slice(&key)).root != NULL;
    buf_fini(&key);
    return found;
}

/* Whether gomsgctl or a YAML file created the user for all protocols. Users of one protocol are either
 * confined, or have a Redis ACL and no vhost. */
static bool is_shared(const struct topology *v, const struct topo_user *u)
{
    return !u->confined && !slice_eq(u->name, SLICE_LIT("guest")) &&
           !slice_eq(u->name, ACCESS_REDIS_ANONYMOUS) &&
           (user_has_initial_rights(u) || topo_tags_administer(u->tags) || has_vhost(v, u->name));
}

bool login_user_belongs(const struct topology *v, struct slice name, enum rule_face face)
{
    const struct topo_user *u = v == NULL ? NULL : topo_user_find(v, name);
    bool of_kafka, of_rabbitmq;

    if (u == NULL)
        return face == FACE_REDIS && slice_eq(name, ACCESS_REDIS_ANONYMOUS);
    if (is_shared(v, u))
        return true;
    of_kafka = topo_user_has_tag(u, "kafka") || user_is_from_kafka(u);
    of_rabbitmq = u->confined || slice_eq(name, SLICE_LIT("guest"));
    if (face == FACE_REDIS)
        return contains(u->rules, " +") || !(of_kafka || of_rabbitmq);
    return face == FACE_KAFKA ? of_kafka : of_rabbitmq || topo_user_rights(u) == TOPO_MONITORS;
}

bool login_password_is_for_plain(const struct topo_user *u, const struct login_creds *c)
{
    return c->face == FACE_KAFKA && c->policy->users >= LISTENER_USERS_OWN && contains(u->tags, PLAIN_TAG);
}

/* In Kafka, a password from a JAAS entry is valid only on the listeners that use the entry. */
static bool is_on_its_listener(const struct topo_user *u, const struct login_creds *c)
{
    char tag[sizeof(PLAIN_TAG) + LISTENER_NAME_MAX];

    if (u == NULL || c->proof != LOGIN_BY_PASSWORD || !login_password_is_for_plain(u, c))
        return true;
    snprintf(tag, sizeof(tag), PLAIN_TAG "%s", c->policy->name);
    return topo_user_has_tag(u, tag);
}

static bool default_lacks_password(const struct topology *v)
{
    const struct topo_user *u = topo_user_find(v, ACCESS_REDIS_ANONYMOUS);

    return u == NULL || u->rules.len == 0 || topo_user_has_rule(u, SLICE_LIT("nopass"));
}

bool login_is_loopback_user(const struct listener_policy *p, struct slice name)
{
    for (struct slice rest = slice_str(p->loopback_users); rest.len != 0;)
        if (slice_eq(slice_cut(&rest, '+'), name))
            return true;
    return false;
}

const char *login_listener_refusal(const struct topology *v, const struct login_creds *c, struct slice name)
{
    const struct topo_user *u = v == NULL ? NULL : topo_user_find(v, name);
    const struct listener_policy *p = c->policy;

    if (c->redis && c->proof == LOGIN_BY_PASSWORD && !listener_policy_allows(p, SASL_PLAIN))
        return "the listener accepts no passwords (security.listeners)";
    if (u != NULL && is_shared(v, u))
        return NULL;
    if (p->protected_mode == LISTENER_TRUE && !c->on_loopback && (v == NULL || default_lacks_password(v)))
        return "the listener is in protected mode, and the user default has no password (security.listeners)";
    if (p->users == LISTENER_USERS_SHARED ||
        (p->users == LISTENER_USERS_OWN && !login_user_belongs(v, name, c->face)))
        return "the listener does not admit this kind of user (security.listeners)";
    return is_on_its_listener(u, c) ? NULL : "the user's password is for other listeners (its plain: tags)";
}

static bool find_kafka_grant(const struct topo_rule *rule, void *arg)
{
    bool *found = arg;

    *found = !rule->deny && rule_kinds[rule->kind].face == FACE_KAFKA;
    return !*found;
}

bool login_admits_principal(const struct topology *v, const struct listener_policy *p, struct slice name)
{
    const struct slice reserved[] = {ACCESS_REDIS_ANONYMOUS, ACCESS_KAFKA_ANONYMOUS, SLICE_LIT("guest"),
                                     USER_RELAY, RULE_ANY};
    bool granted = false;

    if (v == NULL || p->certificate_users == LISTENER_CERTIFICATE_ACCOUNT ||
        topo_user_find(v, name) != NULL || topo_user_deletion(v, name) == USER_DELETED)
        return false;
    for (size_t i = 0; i < ARRAY_LEN(reserved); i++)
        if (slice_eq(name, reserved[i]))
            return false;
    if (p->certificate_users == LISTENER_CERTIFICATE_ANY)
        return true;
    if (p->certificate_users == 0 && topo_user_may_be_deleted(v, name))
        return false;
    topo_each_rule_of(v, name, find_kafka_grant, &granted);
    return granted;
}

/* Applies changes of access rights in the topology state machine: the rule table, and what follows from the
 * removal of a rule, a permission or a tag. From REVOCATION_LEVEL on, no removal gives anybody more access. */
#include "base/err.h"
#include "base/features.h"
#include "base/mem.h"
#include "cluster/topology/acl/user_scope.h"
#include "cluster/topology/cluster_link.h"
#include "cluster/topology/state_private.h"

void topo_insert_rule(struct topo_state *s, const struct topo_rule *from)
{
    struct topo_rule *o = topo_rule_copy(from);
    struct buf key = {0};

    rule_key(&key, o);
    topo_retire_object(s, pmap_put(&s->v.rules, buf_slice(&key), o, &s->retired.nodes));
    buf_clear(&key);
    rule_key_by_user(&key, o);
    (void)pmap_put(&s->v.rules_by_user, buf_slice(&key), o, &s->retired.nodes);
    buf_fini(&key);
}

void topo_unlink_rule(struct topo_state *s, const struct topo_rule *r)
{
    struct buf key = {0};

    s->v.rule_removals++;
    rule_key_by_user(&key, r);
    topo_map_remove(s, &s->v.rules_by_user, buf_slice(&key));
    buf_clear(&key);
    rule_key(&key, r);
    topo_retire_object(s, pmap_remove(&s->v.rules, buf_slice(&key), &s->retired.nodes));
    buf_fini(&key);
}

/* ---- rules that replace removed ones (rule_ends_default) ---- */

static struct topo_rule end_of_default(const struct topo_rule *removed)
{
    struct topo_rule r = *removed;

    r.host = RULE_ANY;
    r.operations = MAY_DEFAULT;
    r.deny = true;
    if (rule_kinds[r.kind].face == FACE_KAFKA) {
        r.user = RULE_ANY;
    } else {
        r.form = RULE_LITERAL;
        r.name = RULE_ANY;
    }
    return r;
}

static bool find_grant(struct slice key, void *value, void *arg)
{
    const struct topo_rule *r = value;
    bool *found = arg;

    (void)key;
    *found = !r->deny;
    return !*found;
}

/* Whether an allow rule has the same kind, form and name. */
static bool resource_has_grant(const struct topology *v, const struct topo_rule *r)
{
    struct buf key = {0};
    bool found = false;

    rule_key(&key, r);
    pmap_each_prefix(&v->rules, slice_of(key.data, 2 + r->name.len + 1), find_grant, &found);
    buf_fini(&key);
    return found;
}

/* A user that is limited to some vhosts or queues has no default access to Kafka, nor gets it by losing them. */
static void keep_limited_to_vhosts(struct topo_state *s, struct slice user)
{
    struct topo_rule r = end_of_default(&(struct topo_rule){.user = user, .kind = RULE_VHOST});

    if (topo_user_find(&s->v, user) != NULL && !topo_user_find(&s->v, user)->confined &&
        !permission_is_initial(topo_permission_find(&s->v, user, SLICE_LIT("/"))) && rule_check(&r) == NULL)
        topo_insert_rule(s, &r);
}

void topo_note_permission_removal(struct topo_state *s, const struct topo_permission *p)
{
    if (s->v.level >= REVOCATION_LEVEL && !permission_is_initial(p))
        keep_limited_to_vhosts(s, p->user);
}

static void keep_closed(struct topo_state *s, const struct topo_rule *removed)
{
    struct topo_rule r = end_of_default(removed);
    enum rule_face face = rule_kinds[r.kind].face;

    if (r.kind == RULE_ROUTING_KEY || (face == FACE_KAFKA && !resource_has_grant(&s->v, removed)))
        topo_insert_rule(s, &r);
    else if (face == FACE_RABBITMQ)
        keep_limited_to_vhosts(s, removed->user);
}

static void add_rule(struct topo_state *s, const struct topo_rule *rule)
{
    struct topo_rule replaced = end_of_default(rule);

    topo_insert_rule(s, rule);
    if (!rule->deny && (rule->kind == RULE_ROUTING_KEY || rule_kinds[rule->kind].face == FACE_KAFKA) &&
        topo_rule_exists(&s->v, &replaced))
        topo_unlink_rule(s, &replaced);
}

static void remove_rule(struct topo_state *s, const struct topo_rule *rule)
{
    bool was_grant = !rule->deny && topo_rule_exists(&s->v, rule);

    topo_unlink_rule(s, rule);
    if (was_grant && s->v.level >= REVOCATION_LEVEL)
        keep_closed(s, rule);
}

void topo_keep_relay_closed(struct topo_state *s, const struct topology *before)
{
    bool removed = s->v.users.count < before->users.count ||
                   s->v.permissions.count < before->permissions.count ||
                   s->v.rule_removals != before->rule_removals;

    if (s->v.level >= REVOCATION_LEVEL && removed && !topo_is_standby(&s->v) &&
        user_scope_of_relay(before).keys_closed && !user_scope_of_relay(&s->v).keys_closed)
        topo_insert_config(s, &(struct topo_config_item){SLICE_LIT(USER_RELAY_SETTING), SLICE_LIT("true")});
}

/* ---- deleted users ---- */

static void put_deleted_user_key(struct buf *out, struct slice user)
{
    buf_put_str(out, "deleted_user.");
    buf_put_slice(out, user);
}

enum user_deletion topo_user_deletion(const struct topology *v, struct slice user)
{
    const struct topo_config_item *item;
    struct buf key = {0};

    put_deleted_user_key(&key, user);
    item = pmap_get(&v->configs, buf_slice(&key));
    buf_fini(&key);
    if (item == NULL)
        return USER_NOT_DELETED;
    return slice_eq(item->value, SLICE_LIT("unknown")) ? USER_DELETION_UNKNOWN : USER_DELETED;
}

void topo_set_user_deletion(struct topo_state *s, struct slice user, enum user_deletion deletion)
{
    struct buf key = {0};

    put_deleted_user_key(&key, user);
    if (deletion == USER_NOT_DELETED)
        topo_retire_object(s, pmap_remove(&s->v.configs, buf_slice(&key), &s->retired.nodes));
    else
        topo_insert_config(s, &(struct topo_config_item){
                                  buf_slice(&key), slice_str(deletion == USER_DELETED ? "true" : "unknown")});
    buf_fini(&key);
}

static bool find_kafka_rule(const struct topo_rule *r, void *arg)
{
    bool *found = arg;

    *found = rule_kinds[r->kind].face == FACE_KAFKA;
    return !*found;
}

/* Once a principal's ACLs from before the upgrade are gone, any later ACL is a new grant. */
static void forget_unknown_deletion(struct topo_state *s, struct slice user)
{
    bool has_rules = false;

    if (topo_user_deletion(&s->v, user) != USER_DELETION_UNKNOWN)
        return;
    topo_each_rule_of(&s->v, user, find_kafka_rule, &has_rules);
    if (!has_rules)
        topo_set_user_deletion(s, user, USER_NOT_DELETED);
}

/* ---- commands ---- */

int topo_apply_rules_change(struct topo_state *s, struct reader *r, struct topo_result *ret)
{
    uint32_t count = reader_be32(r);
    struct reader again = *r;
    uint64_t after = s->v.rules.count;
    bool valid = true;
    struct topo_rule rule;

    (void)ret;
    for (uint32_t i = 0; i < count && !r->bad; i++) {
        bool add = reader_u8(r) != 0;

        rule_read(r, &rule);
        valid = valid && rule_check(&rule) == NULL &&
                (rule.operations != MAY_DEFAULT || (!add && s->v.level >= REVOCATION_LEVEL));
        after += valid && add && !topo_rule_exists(&s->v, &rule);
    }
    if (r->bad)
        return ERR_CORRUPT;
    if (!valid)
        return ERR_INVALID;
    if (after > RULES_IN_TABLE_MAX)
        return ERR_LIMIT;
    for (uint32_t i = 0; i < count; i++) {
        bool add = reader_u8(&again) != 0;

        rule_read(&again, &rule);
        (add ? add_rule : remove_rule)(s, &rule);
        if (!add)
            forget_unknown_deletion(s, rule.user);
    }
    topo_add_change(s, TOPO_USER_CHANGED, SLICE_NONE); /* subscribers and consumers must be rechecked now */
    return 0;
}

struct removal {
    struct topo_state *state;
    struct slice name; /* of the user or vhost */
    bool had_kafka_rules;
};

/* Below REVOCATION_LEVEL, Kafka ACLs outlive their user. */
static bool remove_rule_of_user(const struct topo_rule *r, void *arg)
{
    struct removal *l = arg;
    bool of_kafka = rule_kinds[r->kind].face == FACE_KAFKA;

    l->had_kafka_rules |= of_kafka;
    if (slice_eq(l->name, RULE_ANY) || (of_kafka && l->state->v.level < REVOCATION_LEVEL))
        return true;
    topo_unlink_rule(l->state, r);
    if (of_kafka)
        keep_closed(l->state, r);
    return true;
}

/* Deny rules remain, because an allow rule for all vhosts would apply to a new vhost of this name. */
static bool remove_rule_of_vhost(const struct topo_rule *r, void *arg)
{
    struct removal *l = arg;
    struct slice vhost = r->kind == RULE_VHOST && r->form == RULE_LITERAL ? r->name : r->vhost;
    bool revokes = l->state->v.level >= REVOCATION_LEVEL;

    if (!slice_eq(vhost, l->name) || slice_eq(vhost, RULE_ANY) || (revokes && r->deny))
        return true;
    (revokes ? remove_rule : topo_unlink_rule)(l->state, r);
    return true;
}

void topo_remove_rules_of(struct topo_state *s, struct slice user, struct slice vhost)
{
    const struct topology before = s->v; /* retired objects stay readable */
    bool of_user = user.data != NULL;
    struct removal removal = {s, of_user ? user : vhost, false};

    topo_each_rule_of(&before, user, of_user ? remove_rule_of_user : remove_rule_of_vhost, &removal);
    if (!removal.had_kafka_rules || s->v.level < DELETED_USERS_LEVEL)
        return;
    /* Otherwise the user's certificate would log in again, as a principal without an account. */
    topo_set_user_deletion(s, user, USER_DELETED);
}

/* ---- tags ---- */

static void put_initial_rights(struct buf *out, const struct topo_user *u)
{
    struct slice rest = u->rules.len != 0 ? u->rules : SLICE_LIT("on " USER_ACL_INITIAL " sanitize-payload");

    /* The words about the login come first. */
    while (rest.len != 0 && rest.data[0] != '~' && !slice_begins_with(rest, SLICE_LIT("resetchannels"))) {
        buf_put_slice(out, slice_cut(&rest, ' '));
        buf_put_u8(out, ' ');
    }
    buf_put_str(out, user_initial_rights(u->tags));
}

/* The rights of a monitoring user are stored, so that it does not become an application by losing the tag. */
void topo_follow_tags(struct topo_state *s, struct slice name, struct slice old_tags)
{
    struct topo_user u = *topo_user_find(&s->v, name);
    const struct topo_permission *p = topo_permission_find(&s->v, name, SLICE_LIT("/"));
    bool begins_to_monitor = user_tags_only_monitor(u.tags) && !user_tags_only_monitor(old_tags);
    bool changes_role = topo_tags_administer(u.tags) != topo_tags_administer(old_tags);
    struct buf rules = {0};

    if (s->v.level < REVOCATION_LEVEL || u.confined)
        return;
    if (begins_to_monitor && permission_is_initial(p))
        topo_unlink_permission(s, p);
    if (!user_has_initial_rights(&u) || !(begins_to_monitor || (changes_role && u.rules.len != 0)))
        return;
    put_initial_rights(&rules, &u);
    u.rules = buf_slice(&rules);
    topo_insert_user(s, &u);
    buf_fini(&rules);
}

/* ---- the upgrade to REVOCATION_LEVEL ---- */

static bool migrate_user(const struct topo_user *u, void *arg)
{
    if (user_tags_only_monitor(u->tags)) {
        topo_follow_tags(arg, u->name, SLICE_NONE);
        topo_add_change(arg, TOPO_USER_CHANGED, u->name);
    }
    return true;
}

static bool migrate_rule(const struct topo_rule *r, void *arg)
{
    struct topo_state *s = arg;

    if (rule_kinds[r->kind].face == FACE_KAFKA && topo_user_find(&s->v, r->user) == NULL &&
        topo_user_deletion(&s->v, r->user) == USER_DELETED)
        (void)remove_rule_of_user(r, &(struct removal){s, r->user, false});
    return true;
}

void topo_migrate_access(struct topo_state *s)
{
    const struct topology before = s->v; /* retired objects stay readable */

    topo_each_user(&before, migrate_user, s);
    topo_each_rule(&before, migrate_rule, s);
}

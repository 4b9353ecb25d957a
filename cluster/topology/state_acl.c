/* Applies changes to the ACL rule table in the topology state machine. */
#include "base/err.h"
#include "base/features.h"
#include "base/mem.h"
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

    rule_key_by_user(&key, r);
    topo_map_remove(s, &s->v.rules_by_user, buf_slice(&key));
    buf_clear(&key);
    rule_key(&key, r);
    topo_retire_object(s, pmap_remove(&s->v.rules, buf_slice(&key), &s->retired.nodes));
    buf_fini(&key);
}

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

int topo_apply_rules_change(struct topo_state *s, struct reader *r, struct topo_result *ret)
{
    uint32_t count = reader_be32(r);
    struct reader again = *r;
    uint64_t after = s->v.rules.count;
    bool valid = true, of_redis = false;
    struct topo_rule rule;

    (void)ret;
    for (uint32_t i = 0; i < count && !r->bad; i++) {
        bool add = reader_u8(r) != 0;

        rule_read(r, &rule);
        valid = valid && rule_check(&rule) == NULL;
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
        (add ? topo_insert_rule : topo_unlink_rule)(s, &rule);
        if (!add)
            forget_unknown_deletion(s, rule.user);
        of_redis |= rule_kinds[rule.kind].face == FACE_REDIS;
    }
    /* Subscribers must be rechecked now; other clients see the change on their next request. */
    if (of_redis)
        topo_add_change(s, TOPO_USER_CHANGED, SLICE_NONE);
    return 0;
}

struct removal {
    struct topo_state *state;
    struct slice user, vhost;
    bool leaves_rules;
};

/* Kafka ACLs outlive their user, as in Kafka: without its last rule, a topic would be open to everyone. */
static bool remove_if_orphaned(const struct topo_rule *r, void *arg)
{
    struct removal *l = arg;
    struct slice vhost = r->kind == RULE_VHOST && r->form == RULE_LITERAL ? r->name : r->vhost;
    bool by_user = l->user.data != NULL;
    struct slice gone = by_user ? l->user : l->vhost;

    if (rule_kinds[r->kind].face != FACE_KAFKA && slice_eq(by_user ? r->user : vhost, gone) &&
        !slice_eq(gone, RULE_ANY))
        topo_unlink_rule(l->state, r);
    l->leaves_rules |= by_user && rule_kinds[r->kind].face == FACE_KAFKA;
    return true;
}

void topo_remove_rules_of(struct topo_state *s, struct slice user, struct slice vhost)
{
    const struct topology before = s->v; /* retired objects stay readable */
    struct removal removal = {s, user, vhost, false};

    topo_each_rule_of(&before, user, remove_if_orphaned, &removal);
    if (!removal.leaves_rules || s->v.level < DELETED_USERS_LEVEL)
        return;
    /* Otherwise the user's certificate would log in again, as a principal that has only ACLs. */
    topo_set_user_deletion(s, user, USER_DELETED);
}

/* A seeded property test of the access rules: no removal of a grant, a tag, a vhost or a user adds a right,
 * and neither does a new deny rule. */
#include <criterion/criterion.h>

#include "apply_command.h"
#include "cluster/topology/acl/access.h"
#include "cluster/topology/acl/user_scope.h"
#include "cluster/topology/state.h"
#include "cluster/topology/upgrade.h"
#include "log/effect.h"

enum { SEEDS = 60, STEPS = 60, ANSWERS_MAX = 1024, GRANTS_MAX = STEPS };

static const char *const users[] = {"ada", "bob", "ANONYMOUS", "*"};
enum { ACCOUNTS = 2, SUBJECTS = 3 };
static const char *const vhosts[] = {"/", "v"}, *const names[] = {"a", "ab", "*"};
static const char *const tags[] = {"", "monitoring", "kafka", "administrator", "administrator,monitoring"};
static const char *const redis_acls[] = {"on ~* &* +@all", "on ~a* resetchannels +@all"};

static const struct {
    enum rule_kind kind;
    uint32_t operations[2];
} kinds[] = {
    {RULE_TOPIC, {MAY_READ, MAY_WRITE}},
    {RULE_GROUP, {MAY_READ, MAY_DELETE}},
    {RULE_CLUSTER, {MAY_DESCRIBE, MAY_ALTER_CONFIGS}},
    {RULE_KEY, {MAY_READ, MAY_WRITE}},
    {RULE_VHOST, {MAY_USE, MAY_USE}},
    {RULE_QUEUE, {MAY_READ, MAY_CONFIGURE}},
    {RULE_ROUTING_KEY, {MAY_READ, MAY_WRITE}},
    {RULE_VERB, {MAY_RUN, MAY_RUN}},
};

struct model {
    struct topo_state state;
    uint64_t random;
};

static unsigned below(struct model *m, size_t n)
{
    m->random = m->random * 6364136223846793005u + 1442695040888963407u;
    return (unsigned)((m->random >> 33) % n);
}

#define PICK(m, texts) slice_str((texts)[below(m, ARRAY_LEN(texts))])

/* ---- questions ---- */

struct answers {
    bool allowed[ANSWERS_MAX];
    unsigned count;
};

static void ask(const struct topology *v, struct slice user, const struct access_rights *r,
                struct access_request q, struct answers *ret)
{
    struct access_request enter = {
        .kind = RULE_VHOST, .operations = MAY_USE, .name = q.vhost, .host = q.host};
    bool logs_in = topo_user_find(v, user) != NULL || slice_eq(user, ACCESS_KAFKA_ANONYMOUS);

    cr_assert_lt(ret->count, ANSWERS_MAX);
    ret->allowed[ret->count++] = logs_in && access_decide(r, v, &q).allowed &&
                                 (q.vhost.len == 0 || access_decide(r, v, &enter).allowed);
}

static void ask_about_kind(const struct topology *v, struct slice user, const struct access_rights *r,
                           size_t k, struct answers *ret)
{
    static const uint8_t host[16];

    /* The bits of `i` select the operation, the name, the vhost and whether the client is local. */
    for (unsigned i = 0; i < 16; i++) {
        struct access_request q = {.kind = kinds[k].kind,
                                   .operations = kinds[k].operations[i & 1],
                                   .name = slice_str(names[i >> 1 & 1]),
                                   .host = host,
                                   .local = (i & 8) != 0};

        if (q.kind == RULE_CLUSTER || q.kind == RULE_VHOST)
            q.name = q.kind == RULE_CLUSTER ? RULE_CLUSTER_NAME : slice_str(vhosts[i >> 2 & 1]);
        if (q.kind == RULE_QUEUE || q.kind == RULE_ROUTING_KEY)
            q.vhost = slice_str(vhosts[i >> 2 & 1]);
        if (q.kind == RULE_ROUTING_KEY)
            q.exchange = SLICE_LIT("x");
        if (q.kind == RULE_VERB)
            q.verb = i & 1 ? ACCESS_CHANGES : ACCESS_READS;
        ask(v, user, r, q, ret);
    }
}

static struct answers ask_all(const struct topology *v)
{
    struct answers a = {0};

    for (unsigned u = 0; u < SUBJECTS; u++) {
        struct slice user = slice_str(users[u]);
        struct access_rights *r = access_rights_new(v, user);

        for (size_t k = 0; k < ARRAY_LEN(kinds); k++)
            ask_about_kind(v, user, r, k, &a);
        /* The scope decides on bridges, on changes of users and on options. */
        for (unsigned bit = RESTRICTED_IN_REDIS; bit <= RESTRICTED_IN_AMQP; bit <<= 1)
            a.allowed[a.count++] = topo_user_find(v, user) != NULL && !(access_scope(r)->restricted & bit);
        access_rights_free(r);
    }
    return a;
}

/* ---- changes ---- */

static struct topo_rule random_rule(struct model *m, bool deny)
{
    size_t k = below(m, ARRAY_LEN(kinds));
    struct topo_rule r = {.kind = kinds[k].kind, .form = RULE_LITERAL, .host = RULE_ANY, .deny = deny};

    r.user = PICK(m, users);
    r.name = PICK(m, names);
    r.operations = kinds[k].operations[below(m, 2)];
    if (r.kind == RULE_CLUSTER || r.kind == RULE_VHOST)
        r.name = r.kind == RULE_CLUSTER ? RULE_CLUSTER_NAME : PICK(m, vhosts);
    else if (r.kind == RULE_KEY)
        r.form = RULE_GLOB;
    else if (below(m, 3) == 0)
        r.form = RULE_PREFIX;
    if (r.kind == RULE_QUEUE || r.kind == RULE_ROUTING_KEY)
        r.vhost = PICK(m, vhosts);
    if (r.kind == RULE_ROUTING_KEY)
        r.exchange = SLICE_LIT("x");
    return r;
}

static void grant(struct model *m, struct buf *command)
{
    struct slice user = slice_str(users[below(m, ACCOUNTS)]), vhost = PICK(m, vhosts);
    struct slice pattern = below(m, 2) == 0 ? SLICE_LIT(".*") : SLICE_LIT("^a$");
    const struct topo_user *u = topo_user_find(&m->state.v, user);
    struct topo_rule rule = random_rule(m, false);
    unsigned choice = below(m, 12);

    if (u == NULL || choice == 0)
        topo_cmd_user_put(command, &(struct topo_user){.name = user, .tags = PICK(m, tags)});
    else if (topo_vhost_find(&m->state.v, vhost) == NULL)
        topo_cmd_vhost_add(command, vhost);
    else if (choice == 1)
        topo_cmd_user_rules(command, user, u->rules, PICK(m, redis_acls), true);
    else if (choice < 6)
        topo_cmd_permission_put(command, &(struct topo_permission){user, vhost, pattern, pattern, pattern});
    else
        topo_cmd_rules_change(command, true, &rule);
}

struct grants {
    const struct topo_rule *rules[GRANTS_MAX];
    unsigned count;
};

static bool collect_grant(const struct topo_rule *r, void *arg)
{
    struct grants *g = arg;

    if (!r->deny)
        g->rules[g->count++] = r;
    return true;
}

static void revoke_or_deny(struct model *m, struct buf *command)
{
    struct slice user = slice_str(users[below(m, ACCOUNTS)]);
    struct topo_rule denial = random_rule(m, true);
    unsigned choice = below(m, 12);
    struct grants grants = {0};

    topo_each_rule(&m->state.v, collect_grant, &grants);
    if (choice == 0)
        topo_cmd_user_delete(command, user);
    else if (choice == 1)
        topo_cmd_vhost_delete(command, PICK(m, vhosts));
    else if (choice == 2 && topo_user_find(&m->state.v, user) != NULL)
        topo_cmd_user_put(command, &(struct topo_user){.name = user});
    else if (choice < 6)
        topo_cmd_permission_delete(command, user, PICK(m, vhosts));
    else if (choice < 11 && grants.count != 0)
        topo_cmd_rules_change(command, false, grants.rules[below(m, grants.count)]);
    else
        topo_cmd_rules_change(command, true, &denial);
}

Test(revocation, removing_a_grant_or_adding_a_denial_adds_no_right)
{
    unsigned lost = 0;

    for (unsigned seed = 1; seed <= SEEDS; seed++) {
        struct model m = {.random = seed};

        form(&m.state, EFFECT_LEVEL_MAX);
        for (unsigned step = 0; step < STEPS; step++) {
            struct answers before, after;
            struct buf command = {0};
            uint8_t number;

            if (below(&m, 2) == 0) {
                grant(&m, &command);
                cr_assert_eq(apply(&m.state, &command), 0);
                continue;
            }
            before = ask_all(&m.state.v);
            revoke_or_deny(&m, &command);
            number = command.data[0];
            (void)apply(&m.state, &command); /* the object may be missing */
            after = ask_all(&m.state.v);
            for (unsigned i = 0; i < after.count; i++) {
                cr_assert(before.allowed[i] || !after.allowed[i], "seed %u, step %u, command %u, question %u",
                          seed, step, number, i);
                lost += before.allowed[i] && !after.allowed[i];
            }
        }
        topo_state_free(&m.state);
    }
    cr_assert_gt(lost, 1000);
}

Test(revocation, an_upgrade_limits_monitoring_users_and_drops_the_acls_of_deleted_users)
{
    const struct slice all = SLICE_LIT(".*"), ada = SLICE_LIT("ada"), bob = SLICE_LIT("bob");
    const struct topo_rule acl = {.user = bob,
                                  .name = SLICE_LIT("t"),
                                  .host = RULE_ANY,
                                  .kind = RULE_TOPIC,
                                  .form = RULE_LITERAL,
                                  .operations = MAY_READ};
    struct topo_state s = {0}, copy = {0};
    struct buf b = {0};

    form(&s, REVOCATION_LEVEL - 1);
    topo_cmd_user_put(&b, &(struct topo_user){.name = ada, .tags = SLICE_LIT("monitoring")});
    cr_assert_eq(apply(&s, &b), 0);
    topo_cmd_permission_put(&b, &(struct topo_permission){ada, SLICE_LIT("/"), all, all, all});
    cr_assert_eq(apply(&s, &b), 0);
    topo_cmd_user_put(&b, &(struct topo_user){.name = bob});
    cr_assert_eq(apply(&s, &b), 0);
    topo_cmd_rules_change(&b, true, &acl);
    cr_assert_eq(apply(&s, &b), 0);
    topo_cmd_user_delete(&b, bob);
    cr_assert_eq(apply(&s, &b), 0);
    cr_assert(topo_rule_exists(&s.v, &acl) && topo_user_find(&s.v, ada)->rules.len == 0);

    topo_cmd_upgrade(&b, REVOCATION_LEVEL);
    cr_assert_eq(apply(&s, &b), 0);
    topo_state_encode(&s.v, &b);
    cr_assert_eq(topo_state_decode(&copy, buf_slice(&b)), 0);
    cr_assert(!topo_rule_exists(&copy.v, &acl) && topo_rules_cover(&copy.v, RULE_TOPIC, acl.name));
    cr_assert_null(topo_permission_find(&copy.v, ada, SLICE_LIT("/")));
    cr_assert(topo_user_has_rule(topo_user_find(&copy.v, ada), SLICE_LIT("-@all")));
    buf_fini(&b);
    topo_state_free(&s);
    topo_state_free(&copy);
}

Test(revocation, a_change_that_also_adds_rules_opens_no_keys_to_dead_letters)
{
    struct topo_rule rule = {.user = SLICE_LIT("ada"),
                             .name = SLICE_LIT("orders"),
                             .vhost = SLICE_LIT("/"),
                             .host = RULE_ANY,
                             .kind = RULE_EXCHANGE,
                             .form = RULE_LITERAL,
                             .operations = MAY_WRITE};
    struct topo_state s = {0};
    struct buf b = {0};

    form(&s, REVOCATION_LEVEL);
    topo_cmd_user_put(&b, &(struct topo_user){.name = rule.user});
    cr_assert_eq(apply(&s, &b), 0);
    topo_cmd_user_rules(&b, rule.user, SLICE_NONE, slice_str(redis_acls[1]), true);
    cr_assert_eq(apply(&s, &b), 0);
    topo_cmd_rules_change(&b, true, &rule);
    cr_assert_eq(apply(&s, &b), 0);
    cr_assert(user_scope_of_relay(&s.v).keys_closed && topo_config(&s.v, USER_RELAY_SETTING).len == 0);

    topo_cmd_rules_change(&b, false, &rule);
    rule.deny = true;
    for (size_t i = 0; i < ARRAY_LEN(names); i++) {
        rule.name = slice_str(names[i]);
        topo_cmd_rules_change(&b, true, &rule);
    }
    cr_assert_eq(apply(&s, &b), 0);
    cr_assert(user_scope_of_relay(&s.v).keys_closed);
    topo_state_free(&s);
}

/* The table of rules in the state machine. Decisions are tried with real clients, in
 * tests/integration/ops/access_test.py. */
#include <criterion/criterion.h>
#include <stdio.h>

#include "apply_command.h"
#include "base/err.h"
#include "cluster/topology/acl/access.h"
#include "cluster/topology/state.h"
#include "log/effect.h"

static struct topo_rule on_topic(const char *name)
{
    return (struct topo_rule){.user = SLICE_LIT("ada"),
                              .name = slice_str(name),
                              .host = RULE_ANY,
                              .kind = RULE_TOPIC,
                              .form = RULE_LITERAL,
                              .operations = MAY_READ};
}

static int add(struct topo_state *s, struct topo_rule r)
{
    struct buf b = {0};

    topo_cmd_rules_change(&b, true, &r);
    return apply(s, &b);
}

static bool may_read(struct access_cache *c, const struct topology *v, const char *user)
{
    const struct access_request q = {.kind = RULE_TOPIC, .operations = MAY_READ, .name = SLICE_LIT("t")};

    return access_decide(access_cache_get(c, v, slice_str(user)), v, &q).allowed;
}

Test(rule, a_snapshot_has_them_and_caches_follow_it)
{
    struct topo_state s = {0}, copy = {0};
    struct access_cache cache = {0};
    struct buf snapshot = {0};

    form(&s, EFFECT_LEVEL_MAX);
    cr_assert(may_read(&cache, &s.v, "ada") && may_read(&cache, &s.v, "bob"));
    cr_assert_eq(add(&s, on_topic("t")), 0);
    topo_state_encode(&s.v, &snapshot);
    cr_assert_eq(topo_state_decode(&copy, buf_slice(&snapshot)), 0);
    cr_assert(may_read(&cache, &copy.v, "ada") && !may_read(&cache, &copy.v, "bob"));
    access_cache_fini(&cache);
    buf_fini(&snapshot);
    topo_state_free(&s);
    topo_state_free(&copy);
}

Test(rule, none_is_written_while_a_released_node_may_be_there)
{
    struct topo_state s = {0};

    form(&s, 2);
    cr_assert_eq(add(&s, on_topic("t")), ERR_UNSUPPORTED);
    topo_state_free(&s);
}

Test(rule, a_change_is_whole_or_absent_and_the_table_is_bounded)
{
    struct topo_rule good = on_topic("t"), bad = on_topic("");
    struct topo_state s = {0};
    struct buf b = {0};

    form(&s, EFFECT_LEVEL_MAX);
    topo_cmd_rules_change(&b, true, &good);
    topo_cmd_rules_change(&b, true, &bad);
    cr_assert_eq(apply(&s, &b), ERR_INVALID);
    for (int i = 0; i <= RULES_IN_TABLE_MAX; i++) {
        char name[16];

        snprintf(name, sizeof(name), "%d", i);
        good = on_topic(name);
        topo_cmd_rules_change(&b, true, &good);
    }
    cr_assert_eq(apply(&s, &b), ERR_LIMIT);
    cr_assert_eq(s.v.rules.count, 0);
    topo_state_free(&s);
}

Test(rule, those_of_a_virtual_host_go_with_it)
{
    struct topo_rule queue = on_topic("q");
    struct topo_state s = {0};
    struct buf b = {0};

    form(&s, EFFECT_LEVEL_MAX);
    queue.kind = RULE_QUEUE;
    queue.vhost = SLICE_LIT("/");
    cr_assert(add(&s, queue) == 0 && add(&s, on_topic("t")) == 0);
    topo_cmd_vhost_delete(&b, queue.vhost);
    cr_assert_eq(apply(&s, &b), 0);
    cr_assert(s.v.rules.count == 1 && !topo_rule_exists(&s.v, &queue));
    topo_state_free(&s);
}

static enum pattern_result match(const char *pattern, const char *name)
{
    struct rule_regex *r = rule_regex_new(slice_str(pattern), SLICE_LIT("a.b"), SLICE_LIT("/"), NULL);
    enum pattern_result found;

    cr_assert_not_null(r, "%s", pattern);
    found = rule_regex_match(r, slice_str(name));
    rule_regex_free(r);
    return found;
}

Test(rule, patterns_are_those_of_rabbitmq)
{
    cr_assert_eq(match("^[^\\-_]+$", "new-orders"), PATTERN_MISSES);
    cr_assert_eq(match("^[a-z0-9\\-_]+$", "new-orders"), PATTERN_MATCHES);
    cr_assert_eq(match("^a\\\\<$", "a\\<"), PATTERN_MATCHES);
    cr_assert_eq(match("^(?!amq\\.).*", "amq.topic"), PATTERN_MISSES);
    cr_assert_eq(match("^(?!amq\\.).*", "mine"), PATTERN_MATCHES);
    cr_assert_eq(match("^{username}-\\d+$", "a.b-12"), PATTERN_MATCHES);
    cr_assert_eq(match("^{username}-\\d+$", "axb-12"), PATTERN_MISSES);
}

static bool is_allowed(const char *pattern, bool deny, const char *name)
{
    struct access_rights *rights = access_rights_new(NULL, SLICE_LIT("ada"));
    struct access_request q = {.kind = RULE_QUEUE, .operations = MAY_READ, .name = slice_str(name)};
    struct topo_rule r = on_topic("*");
    bool allowed;

    r.kind = RULE_QUEUE;
    if (deny)
        access_rights_add(rights, &r, 0);
    r.deny = deny;
    r.form = RULE_REGEX;
    r.name = slice_str(pattern);
    access_rights_add(rights, &r, 0);
    allowed = access_decide(rights, NULL, &q).allowed;
    access_rights_free(rights);
    return allowed;
}

Test(rule, a_stored_posix_pattern_is_replayed_and_grants_nothing)
{
    static const char *const patterns[] = {"\\<b\\>", "\\`b", "b\\'",    "^b{,2}$",
                                           "[\\]|b",  "b**",  "[[.b.]]", "b|)"};
    struct topo_rule r = on_topic("*");
    struct buf why = {0};

    r.kind = RULE_QUEUE;
    r.form = RULE_REGEX;
    r.vhost = SLICE_LIT("/");
    cr_assert(is_allowed("^b$", false, "b") && is_allowed("^b$", true, "c"));
    for (size_t i = 0; i < ARRAY_LEN(patterns); i++) {
        r.name = slice_str(patterns[i]);
        cr_assert_null(rule_check(&r), "%s", patterns[i]);
        cr_assert_not(rule_regex_check(r.name, &why), "%s", patterns[i]);
        cr_assert_not(is_allowed(patterns[i], false, "<b>"), "%s", patterns[i]);
        cr_assert_not(is_allowed(patterns[i], true, "b"), "%s", patterns[i]);
    }
    buf_fini(&why);
}

Test(rule, a_stored_denial_denies_no_less_than_in_posix)
{
    static const char *const rows[][2] = {{"^secret.*+-prod$", "secret1-prod"},
                                          {"^secret-[0-9]+?$", "secret-"},
                                          {"^a{2}?$", ""},
                                          {"^a{1,2}+a$", "aa"},
                                          {"[\\/]", "a\\b"},
                                          {"^[a\\-z]$", "b"},
                                          {"[(?][\\.]", "(\\"},
                                          {"[\\]x]", "\\x]"},
                                          {"a\\0", "a0"}};

    for (size_t i = 0; i < ARRAY_LEN(rows); i++)
        cr_assert_not(is_allowed(rows[i][0], true, rows[i][1]), "%s", rows[i][0]);
}

Test(rule, a_denial_that_kept_its_meaning_denies_no_more)
{
    static const char *const patterns[] = {
        "[{,}]",      "^\\w+\\<x\\>$", "^a.*?b",       "a??b",  "[\\\\/]",         "^[a-c\\-.]+$",
        "(?:a)[\\/]", "a[*+]",         "^{username}+", "a\\++", "^tmp\\.[^\\.]+$", "^[a-c\\.\\-]+$"};

    for (size_t i = 0; i < ARRAY_LEN(patterns); i++)
        cr_assert(is_allowed(patterns[i], true, "z"), "%s", patterns[i]);
}

Test(rule, a_newline_does_not_evade_a_denial)
{
    cr_assert_not(is_allowed("^secret.*key$", true, "secret\nkey"));
}

Test(rule, a_denial_holds_where_its_pattern_gives_up)
{
    struct access_rights *rights = access_rights_new(NULL, SLICE_LIT("ada"));
    struct access_request q = {.kind = RULE_QUEUE, .operations = MAY_READ};
    struct topo_rule r = on_topic("*");

    r.kind = RULE_QUEUE;
    access_rights_add(rights, &r, 0);
    r.deny = true;
    r.form = RULE_REGEX;
    r.name = SLICE_LIT("^(\\w+)+$");
    access_rights_add(rights, &r, 0);
    q.name = SLICE_LIT("a-");
    cr_assert(access_decide(rights, NULL, &q).allowed);
    q.name = SLICE_LIT("aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa-");
    cr_assert_not(access_decide(rights, NULL, &q).allowed);
    access_rights_free(rights);
}

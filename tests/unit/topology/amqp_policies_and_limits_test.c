#include <criterion/criterion.h>
#include <stdio.h>

#include "base/err.h"
#include "base/regex.h"
#include "cluster/topology/cdc_config.h"
#include "cluster/topology/policy/policy.h"
#include "cluster/topology/state.h"
#include "log/effect.h"

static struct topo_state s;
static struct buf command, why;

static int apply(void)
{
    struct topo_result answer;

    cr_assert_eq(topo_state_apply(&s, buf_slice(&command), &answer), 0);
    buf_clear(&command);
    return answer.err;
}

static void setup(void)
{
    static const uint8_t zeros[16];

    topo_cmd_form(&command, zeros, 4, EFFECT_LEVEL_MAX, zeros);
    cr_assert_eq(apply(), 0);
}

static void teardown(void)
{
    topo_state_free(&s);
    buf_fini(&command);
    buf_fini(&why);
}

TestSuite(parameter, .init = setup, .fini = teardown);

/* The value has ' for ". ERR_INVALID: it was refused before it was proposed. */
static int put(struct slice component, const char *scope, const char *name, const char *value)
{
    char text[300] = "";
    json_t *json;
    bool good;

    for (size_t i = 0; value[i] != '\0'; i++)
        text[i] = (char)(value[i] == '\'' ? '"' : value[i]);
    json = json_loads(text, JSON_DECODE_ANY, NULL);
    cr_assert_not_null(json, "%s", text);
    buf_clear(&why);
    good = parameter_put(&command, component, slice_str(scope), slice_str(name), json, &why);
    buf_put_u8(&why, 0);
    json_decref(json);
    return good ? apply() : ERR_INVALID;
}

static struct policies of(enum policy_target target, const char *name, uint64_t id)
{
    return topo_policies_of(&s.v, target, SLICE_LIT("/"), slice_str(name), id);
}

static bool is(const struct topo_parameter *p, const char *name)
{
    return p != NULL && slice_eq(p->name, slice_str(name));
}

Test(parameter, they_go_with_their_vhost_or_user_and_are_in_snapshots)
{
    struct topo_state copy = {0};
    struct buf bytes = {0};

    cr_assert_eq(put(PARAMETER_POLICY, "/", "p", "{'pattern':'','definition':{'max-length':1}}"), 0);
    cr_assert_eq(put(PARAMETER_GLOBAL, "", "cluster_name", "'rabbit'"), 0);
    cr_assert_eq(put(PARAMETER_USER_LIMITS, "guest", "limits", "{'max-channels':7}"), 0);
    cr_assert_eq(put(PARAMETER_USER_LIMITS, "/", "limits", "{}"), ERR_NOT_FOUND);
    cr_assert_eq(put(SLICE_LIT("shovel"), "guest", "s", "{}"), ERR_NOT_FOUND);
    topo_state_encode(&s.v, &bytes);
    cr_assert_eq(topo_state_decode(&copy, buf_slice(&bytes)), 0);
    cr_assert(is(topo_policies_of(&copy.v, POLICY_CLASSIC, SLICE_LIT("/"), SLICE_LIT("q"), 9).policy, "p"));
    cr_assert_eq(topo_limit(&copy.v, PARAMETER_USER_LIMITS, SLICE_LIT("guest"), "max-channels"), 7);
    topo_state_free(&copy);
    buf_fini(&bytes);

    topo_cmd_vhost_delete(&command, SLICE_LIT("/"));
    cr_assert_eq(apply(), 0);
    cr_assert_eq(s.v.parameters.count, 2);
    topo_cmd_user_delete(&command, SLICE_LIT("guest"));
    cr_assert_eq(apply(), 0);
    cr_assert_eq(s.v.parameters.count, 1);
    for (int i = 0; i < 2; i++) {
        topo_cmd_parameter_delete(&command, PARAMETER_GLOBAL, SLICE_LIT(""), SLICE_LIT("cluster_name"));
        cr_assert_eq(apply(), i == 0 ? 0 : ERR_NOT_FOUND);
    }
}

Test(parameter, what_is_wrong_is_said_in_the_words_of_rabbitmq)
{
    static const char *const cases[][2] = {
        {"{'definition':{'expires':1}}", "Key \"pattern\" not found in p"},
        {"{'pattern':'(','definition':{'expires':1}}", "pattern should be regular expression but is invalid"},
        {"{'pattern':'','definition':{}}", "no policy provided"},
        {"{'pattern':'','definition':{'a':1}}", "[{<<\"a\">>,1}] are not recognised policy settings"},
        {"{'pattern':'','definition':{'expires':0}}", "0 is not a valid queue expiry"},
        {"{'pattern':'','definition':{'max-length':'1'}}", "<<\"1\">> is not a valid maximum length"},
        {"{'pattern':'','definition':{'overflow':'reject'}}", "is not a valid overflow value"},
        {"{'pattern':'','definition':{'max-age':'7'}}", "is not a valid max age"},
        {"{'pattern':'','definition':{'expires':1},'apply-to':'x'}", "apply-to 'x' unrecognised"},
        {"{'pattern':'','definition':{'expires':1},'priority':'1'}", "priority should be a number"},
        {"[1]", "p not a list [1]"},
    };

    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        cr_assert_eq(put(PARAMETER_POLICY, "/", "p", cases[i][0]), ERR_INVALID, "%s", cases[i][0]);
        cr_assert_not_null(strstr((char *)why.data, cases[i][1]), "%s", why.data);
    }
    cr_assert_eq(
        put(PARAMETER_OPERATOR_POLICY, "/", "p", "{'pattern':'','definition':{'dead-letter-exchange':''}}"),
        ERR_INVALID);
    cr_assert_eq(put(PARAMETER_VHOST_LIMITS, "/", "limits", "{'max-channels':1}"), ERR_INVALID);
    cr_assert_eq(put(PARAMETER_VHOST_METADATA, "/", "metadata", "{'default_queue_type':'x'}"), ERR_INVALID);
}

Test(parameter, the_highest_priority_that_fits_the_kind_applies)
{
    cr_assert_eq(
        put(PARAMETER_POLICY, "/", "all", "{'pattern':'^(?!amq\\\\.).*','definition':{'max-length':9}}"), 0);
    cr_assert_eq(put(PARAMETER_POLICY, "/", "mirrored",
                     "{'pattern':'^a','priority':1,'apply-to':'queues','definition':{'ha-mode':'all'}}"),
                 0);
    cr_assert_eq(put(PARAMETER_OPERATOR_POLICY, "/", "cap", "{'pattern':'b','definition':{'max-length':5}}"),
                 0);
    cr_assert(is(of(POLICY_CLASSIC, "a", 1).policy, "mirrored"));
    cr_assert(is(of(POLICY_QUORUM, "a", 1).policy, "all"));
    cr_assert(is(of(POLICY_EXCHANGE, "a", 1).policy, "all"));
    cr_assert_null(of(POLICY_EXCHANGE, "amq.topic", 257).policy); /* remembered in the same place */
    cr_assert_null(of(POLICY_CLASSIC, "a", 1).operator_policy);

    struct policies both = of(POLICY_CLASSIC, "b", 1);
    json_t *definition = policies_definition(&both);

    cr_assert_eq(json_integer_value(json_object_get(definition, "max-length")), 5);
    json_decref(definition);
}

Test(parameter, a_pattern_that_never_ends_gives_up)
{
    struct pattern *p = pattern_new(SLICE_LIT("^(a+)+$"), NULL);

    cr_assert_eq(pattern_match(p, SLICE_LIT("aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaab")),
                 PATTERN_GAVE_UP);
    pattern_free(p);
}

static int declare(const char *name)
{
    topo_cmd_queue_declare(&command, &(struct topo_queue){.vhost = SLICE_LIT("/"), .name = slice_str(name)});
    return apply();
}

Test(parameter, a_vhost_has_no_more_queues_than_its_limit)
{
    cr_assert_eq(declare("a"), 0);
    cr_assert_eq(put(PARAMETER_VHOST_LIMITS, "/", "limits", "{'max-queues':2}"), 0);
    cr_assert_eq(declare("b"), 0);
    cr_assert_eq(declare("c"), ERR_LIMIT);
    cr_assert_eq(declare("b"), 0);
    topo_cmd_queue_delete(&command, topo_queue_find(&s.v, SLICE_LIT("/"), SLICE_LIT("a"))->id);
    cr_assert_eq(apply(), 0);
    cr_assert_eq(declare("c"), 0);
    cr_assert(parameter_put_member(&command, &s.v, PARAMETER_VHOST_LIMITS, SLICE_LIT("/"), "max-queues", NULL,
                                   &why));
    cr_assert_eq(apply(), 0);
    cr_assert_eq(declare("d"), 0);
}

static const struct topo_exchange *declare_exchange(const char *name)
{
    const struct topo_exchange x = {.vhost = SLICE_LIT("/"), .name = slice_str(name), .type = TOPO_TOPIC};

    topo_cmd_exchange_declare(&command, &x);
    cr_assert_eq(apply(), 0);
    return topo_exchange_find(&s.v, x.vhost, x.name);
}

/* A cached match costs no steps, so a node that has routed messages reaches a policy that the others skip. */
Test(parameter, the_policy_cache_does_not_affect_the_stored_state)
{
    enum { EXPENSIVE_POLICIES = 25 };
    static const char name[] = "aaaaaaaaaaaaaaaaaaaaaaaaaaaaaab";
    const struct topo_capture capture = {.name = SLICE_LIT("c"),
                                         .match = SLICE_LIT("*"),
                                         .vhost = SLICE_LIT("/"),
                                         .exchange = slice_str(name)};
    const struct topo_exchange *source = declare_exchange(name);
    struct topo_binding binding = {.source_id = declare_exchange("alternate")->id, .kind = TOPO_TO_QUEUE};
    struct buf snapshot = {0}, expected = {0};
    struct topo_state restarted = {0};
    struct topo_result answer;

    cr_assert_eq(declare("q"), 0);
    binding.destination_id = topo_queue_find(&s.v, SLICE_LIT("/"), SLICE_LIT("q"))->id;
    topo_cmd_bind(&command, &binding);
    cr_assert_eq(apply(), 0);
    for (int i = 0; i < EXPENSIVE_POLICIES; i++) {
        char policy[32];

        snprintf(policy, sizeof(policy), "expensive%d", i);
        cr_assert_eq(put(PARAMETER_POLICY, "/", policy, "{'pattern':'^(a+)+$','definition':{'expires':1}}"),
                     0);
    }
    cr_assert_eq(put(PARAMETER_POLICY, "/", "last",
                     "{'pattern':'b$','definition':{'alternate-exchange':'alternate'}}"),
                 0);
    topo_cmd_capture_put(&command, &capture);
    cr_assert_eq(apply(), 0);
    topo_state_encode(&s.v, &snapshot);
    cr_assert_eq(topo_state_decode(&restarted, buf_slice(&snapshot)), 0);
    cr_assert_null(topo_policy_alternate(&s.v, source).data);
    cr_assert(slice_eq(topo_policy_alternate(&s.v, source), SLICE_LIT("alternate")));

    topo_cmd_capture_delete(&command, capture.name);
    cr_assert_eq(topo_state_apply(&restarted, buf_slice(&command), &answer), 0);
    cr_assert_eq(apply(), 0);
    buf_clear(&snapshot);
    topo_state_encode(&s.v, &snapshot);
    topo_state_encode(&restarted.v, &expected);
    cr_assert(slice_eq(buf_slice(&snapshot), buf_slice(&expected)));
    buf_fini(&snapshot);
    buf_fini(&expected);
    topo_state_free(&restarted);
}

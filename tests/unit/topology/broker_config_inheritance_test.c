#include <criterion/criterion.h>

#include "cluster/topology/topic_defaults.h"
#include "cluster/topology/from_backup.h"
#include "cluster/topology/state.h"

static void apply(struct topo_state *s, struct buf *command)
{
    struct topo_result answer;

    cr_assert_eq(topo_state_apply(s, buf_slice(command), &answer), 0);
    cr_assert_eq(answer.err, 0);
    buf_fini(command);
}

static void enter(struct topo_state *s, uint8_t id)
{
    char name[] = {(char)('a' + id), 0};
    struct topo_node n = {.uuid = {id}, .name = slice_str(name), .level = TOPO_DEFAULTS_LEVEL};
    struct buf b = {0};

    topo_cmd_node_enter(&b, &n, false);
    apply(s, &b);
}

static void form(struct topo_state *s)
{
    struct buf b = {0};

    topo_cmd_form(&b, (const uint8_t[16]){1}, 2, TOPO_DEFAULTS_LEVEL, (const uint8_t[4]){2});
    apply(s, &b);
    enter(s, 1);
    topo_cmd_topic_create(&b, &(struct topo_topic){.name = SLICE_LIT("t"), .partitions = 1});
    apply(s, &b);
}

static void set(struct topo_state *s, uint32_t node, const char *key, const char *value)
{
    char name[TOPO_DEFAULTS_NAME];
    struct buf b = {0}, pair = {0};

    buf_put_lslice(&pair, slice_str(key));
    buf_put_lslice(&pair, slice_str(value));
    topo_cmd_config_edit(&b, topo_defaults_name(node, name), buf_slice(&pair), SLICE_NONE);
    apply(s, &b);
    buf_fini(&pair);
}

/* As that node has it from a snapshot; 0: not set. */
static int64_t number_on(const struct topo_state *s, uint32_t node, const char *key)
{
    struct topo_state there = {.self = node};
    struct buf snapshot = {0};
    int64_t n;

    topo_state_encode(&s->v, &snapshot);
    cr_assert_eq(topo_state_decode(&there, buf_slice(&snapshot)), 0);
    n = topo_topic_number(topo_topic_find(&there.v, SLICE_LIT("t")), key, 0);
    buf_fini(&snapshot);
    topo_state_free(&there);
    return n;
}

Test(defaults, a_value_of_one_node_holds_only_there_and_goes_with_it)
{
    struct topo_state s = {.self = 2};
    struct buf b = {0};

    form(&s);
    enter(&s, 2);
    set(&s, TOPO_ALL_NODES, "retention.ms", "10");
    set(&s, 2, "retention.ms", "20");
    set(&s, 2, "delete.retention.ms", "1");
    enter(&s, 3);
    cr_assert_eq(number_on(&s, 2, "retention.ms"), 20);
    cr_assert_eq(number_on(&s, 3, "retention.ms"), 10);
    cr_assert_eq(number_on(&s, 2, "delete.retention.ms"), 0, "replicas compact alike");
    topo_cmd_node_remove(&b, 2);
    apply(&s, &b);
    cr_assert_null(topo_defaults(&s.v, 2).data);
    topo_state_free(&s);
}

Test(defaults, a_new_or_restored_node_keeps_what_all_others_kept)
{
    struct topo_state s = {.self = 2};
    struct identity restored;

    form(&s);
    set(&s, 1, "retention.ms", "-1");
    enter(&s, 2);
    cr_assert_eq(topo_topic_number(topo_topic_find(&s.v, SLICE_LIT("t")), "retention.ms", 0), -1);
    cr_assert_null(topo_defaults(&s.v, 1).data);
    set(&s, 1, "retention.bytes", "7");
    set(&s, 2, "retention.bytes", "7");
    topo_from_backup(&s, &restored);
    cr_assert_eq(number_on(&s, restored.node_id, "retention.bytes"), 7);
    topo_state_free(&s);
}

Test(defaults, of_retentions_that_differ_a_new_or_restored_node_gets_the_longest)
{
    struct topo_state s = {.self = 1};
    struct identity restored;

    form(&s);
    enter(&s, 2);
    set(&s, 1, "retention.ms", "-1");
    set(&s, 2, "retention.ms", "90");
    enter(&s, 3);
    cr_assert_eq(number_on(&s, 2, "retention.ms"), 90);
    cr_assert_eq(number_on(&s, 3, "retention.ms"), -1);
    set(&s, TOPO_ALL_NODES, "retention.ms", "60");
    set(&s, 1, "retention.ms", "70");
    set(&s, 3, "retention.ms", "80");
    topo_from_backup(&s, &restored);
    cr_assert_eq(number_on(&s, restored.node_id, "retention.ms"), 90);
    topo_state_free(&s);
}

Test(defaults, a_longer_retention_of_the_cluster_outlasts_the_values_of_its_nodes)
{
    struct topo_state s = {.self = 1};
    struct identity restored;

    form(&s);
    set(&s, TOPO_ALL_NODES, "retention.ms", "-1");
    set(&s, TOPO_ALL_NODES, "retention.bytes", "5");
    set(&s, 1, "retention.ms", "10");
    set(&s, 1, "retention.bytes", "7");
    enter(&s, 2);
    cr_assert_eq(number_on(&s, 1, "retention.ms"), 10);
    cr_assert_eq(number_on(&s, 2, "retention.ms"), -1);
    cr_assert_eq(number_on(&s, 2, "retention.bytes"), 7);
    set(&s, 2, "retention.ms", "10");
    topo_from_backup(&s, &restored);
    cr_assert_eq(number_on(&s, restored.node_id, "retention.ms"), -1);
    topo_state_free(&s);
}

Test(defaults, below_their_level_none_is_inherited)
{
    struct topo_state s = {.self = 1};

    form(&s);
    s.v.level = 6;
    set(&s, 1, "retention.ms", "1");
    cr_assert_eq(number_on(&s, 1, "retention.ms"), 0);
    topo_state_free(&s);
}

/* Reads and writes the reassignment throttle, hold and decommissioning settings; see reassignment_settings.h. */
#include "cluster/topology/reassignment_settings.h"

#include <stdio.h>

#include "base/check.h"
#include "cluster/topology/commands.h"
#include "cluster/topology/compare_and_set.h"
#include "cluster/topology/topic_defaults.h"

#define THROTTLE "moves.throttle"
#define HOLD "moves.hold"
#define RETIRE "moves.retire."

enum { NAME_SIZE = 32 };

/* Frees `value`. */
static void put_setting(struct buf *out, const char *name, struct buf *value)
{
    topo_cmd_config_put(out, slice_str(name), buf_slice(value));
    buf_fini(value);
}

uint64_t topo_throttle(const struct topology *v)
{
    struct slice value = topo_config(v, THROTTLE);

    return value.len == 8 ? be64_get(value.data) : 0;
}

uint64_t topo_node_throttle(const struct topology *v, uint32_t node)
{
    struct slice text = topo_pairs_get(topo_defaults(v, node), SLICE_LIT(TOPO_LEADER_RATE));
    uint64_t of_cluster = topo_throttle(v);
    int64_t rate;

    if (text.data == NULL)
        text = topo_pairs_get(topo_defaults(v, TOPO_ALL_NODES), SLICE_LIT(TOPO_LEADER_RATE));
    if (text.data == NULL || !slice_to_i64(text, &rate) || rate <= 0 || rate == INT64_MAX)
        return of_cluster;
    return of_cluster == 0 ? (uint64_t)rate : MIN_OF(of_cluster, (uint64_t)rate);
}

void topo_cmd_throttle(struct buf *out, uint64_t bytes_per_s)
{
    struct buf value = {0};

    buf_put_be64(&value, bytes_per_s);
    put_setting(out, THROTTLE, &value);
}

/* The partitions of the hold in force, four bytes each. */
static struct slice hold_of(const struct topology *v, bool *ret_all)
{
    struct slice value = topo_config(v, HOLD);
    bool holds = value.len >= 5 && be32_get(value.data) == v->next_node_id;

    *ret_all = holds && value.data[4] == 1;
    return holds ? slice_of(value.data + 5, value.len - 5) : SLICE_LIT("");
}

uint32_t topo_held(const struct topology *v, bool *ret)
{
    bool all;
    struct slice list = hold_of(v, &all);
    uint32_t count = all ? v->total_partitions : 0;

    for (uint32_t i = 0; i < v->total_partitions; i++)
        ret[i] = all;
    for (size_t at = 0; at + 4 <= list.len; at += 4) {
        uint32_t partition = be32_get(list.data + at);

        if (partition < v->total_partitions && !ret[partition]) {
            ret[partition] = true;
            count++;
        }
    }
    return count;
}

void topo_cmd_hold(struct buf *out, const struct topology *v, uint32_t partition)
{
    bool all;
    struct slice list = hold_of(v, &all);
    struct buf value = {0};

    all |= partition == TOPO_HOLD_ALL;
    buf_put_be32(&value, v->next_node_id);
    buf_put_u8(&value, all);
    for (size_t at = 0; !all && at + 4 <= list.len; at += 4)
        if (be32_get(list.data + at) != partition)
            buf_put(&value, list.data + at, 4);
    if (!all)
        buf_put_be32(&value, partition);
    topo_cmd_guard(out, v, TOPO_OF_SETTING, SLICE_LIT(HOLD));
    put_setting(out, HOLD, &value);
}

void topo_cmd_hold_release(struct buf *out)
{
    topo_cmd_config_delete(out, SLICE_LIT(HOLD));
}

static const char *retire_setting(uint32_t node, char name[NAME_SIZE])
{
    snprintf(name, NAME_SIZE, RETIRE "%u", node);
    return name;
}

bool topo_retires(const struct topology *v, uint32_t node, uint32_t *ret_successor)
{
    const struct topo_node *n = topo_node_find(v, node);
    char name[NAME_SIZE];
    struct slice value;

    if (n == NULL || n->drain != TOPO_DRAIN_REPLICAS)
        return false;
    value = topo_config(v, retire_setting(node, name));
    if (value.len != 4)
        return false;
    *ret_successor = be32_get(value.data);
    return true;
}

void topo_cmd_retire(struct buf *out, uint32_t node, uint32_t successor)
{
    char name[NAME_SIZE];
    struct buf value = {0};

    buf_put_be32(&value, successor);
    put_setting(out, retire_setting(node, name), &value);
}

void topo_cmd_retire_end(struct buf *out, uint32_t node)
{
    char name[NAME_SIZE];

    topo_cmd_config_delete(out, slice_str(retire_setting(node, name)));
}

struct visit {
    void (*fn)(uint32_t node, void *arg);
    void *arg;
};

static bool visit_retirement(struct slice name, struct slice value, void *arg)
{
    const struct visit *visit = arg;
    int64_t node;

    (void)value;
    if (slice_to_i64(name, &node) && node > 0 && node <= UINT32_MAX)
        visit->fn((uint32_t)node, visit->arg);
    return true;
}

void topo_each_retirement(const struct topology *v, void (*fn)(uint32_t node, void *arg), void *arg)
{
    struct visit visit = {fn, arg};

    topo_each_config(v, SLICE_LIT(RETIRE), visit_retirement, &visit);
}

/* See configs_without_effect.h. */
#include "protocols/kafka/configs_without_effect.h"

#include <stdio.h>

#include "cluster/topology/reassignment_settings.h"
#include "cluster/topology/redis_stream_topic.h"
#include "cluster/topology/tiered_topics.h"
#include "cluster/topology/topic_defaults.h"
#include "cluster/topology/topic_segment_size.h"
#include "protocols/kafka/config_table.h"

#define NO_EFFECT "No effect: " /* precedes the reason in topic_configs.def */

struct search {
    const struct topology *view;
    struct no_effect_report *report;
};

static const char *min_insync_reason(const struct topology *v, uint32_t partition, int64_t wanted)
{
    const struct topo_partition *p = topo_partition_at(v, partition);

    if (p == NULL && v->nodes.count > 1) /* not placed yet */
        return NULL;
    if (wanted > (p == NULL ? 1 : p->replica_count))
        return "it exceeds the number of replicas, which applies instead";
    if (p != NULL && wanted < topo_partition_min_insync(v, p))
        return "it is below cluster.min_insync, which applies instead";
    return NULL;
}

/* Returns NULL if the value has its effect. */
static const char *reason_for(const struct topology *v, uint32_t partition, struct slice name,
                              struct slice value)
{
    const struct kafka_config_row *row = kafka_topic_config_find(name);
    int64_t n;

    if (row == NULL)
        return NULL;
    if (slice_begins_with(slice_str(row->help), SLICE_LIT(NO_EFFECT)))
        return slice_eq(value, slice_str(row->def)) ? NULL : row->help + strlen(NO_EFFECT);
    if (!slice_to_i64(value, &n))
        return NULL;
    if (strcmp(row->name, "segment.bytes") == 0 && n < TOPO_SEGMENT_BYTES_MIN)
        return "it is below 1 MiB, which applies instead";
    return strcmp(row->name, "min.insync.replicas") == 0 ? min_insync_reason(v, partition, n) : NULL;
}

/* Whether availability, durability or disk usage may differ from what the user expects. */
static bool is_significant(struct slice name)
{
    return slice_eq(name, SLICE_LIT("unclean.leader.election.enable")) ||
           slice_eq(name, SLICE_LIT("min.insync.replicas")) || slice_eq(name, SLICE_LIT("segment.bytes")) ||
           slice_begins_with(name, SLICE_LIT("local.retention.")) ||
           slice_glob(SLICE_LIT("*.throttled.*"), name, false);
}

static bool check_topic(const struct topo_topic *t, void *arg)
{
    const struct search *search = arg;

    for (struct reader r = reader_of(t->configs); reader_left(&r) != 0 && !r.bad;) {
        struct no_effect found = {.name = reader_lslice(&r), .kind = "topic", .object = t->name};

        found.reason = reason_for(search->view, topo_topic_home(t, 0), found.name, reader_lslice(&r));
        if (slice_begins_with(found.name, SLICE_LIT("local.retention.")) && !topo_topic_is_tiered(t) &&
            !slice_eq(topo_pairs_get(t->configs, found.name), SLICE_LIT("-2")))
            found.reason = "it needs remote.storage.enable";
        found.tuning = !is_significant(found.name);
        if (found.reason != NULL)
            no_effect_add(search->report, &found);
    }
    return true;
}

static void check_broker(const struct search *search, uint32_t node, const char *label)
{
    for (struct reader r = reader_of(topo_defaults(search->view, node)); reader_left(&r) != 0 && !r.bad;) {
        struct no_effect found = {.name = reader_lslice(&r), .kind = "broker", .object = slice_str(label)};

        found.reason = reason_for(search->view, 0, found.name, reader_lslice(&r));
        if (slice_begins_with(found.name, SLICE_LIT("sasl.kerberos.")))
            found.reason = "GSSAPI is not supported";
        else if (slice_eq(found.name, SLICE_LIT(TOPO_FOLLOWER_RATE)))
            found.reason = "only the sender is throttled, by " TOPO_LEADER_RATE;
        if (found.reason != NULL)
            no_effect_add(search->report, &found);
    }
}

static bool check_node(const struct topo_node *n, void *search)
{
    char label[16];

    snprintf(label, sizeof(label), "%u", n->id);
    check_broker(search, n->id, label);
    return true;
}

void kafka_find_no_effect(const struct topology *v, struct no_effect_report *r)
{
    struct search search = {v, r};

    topo_each_topic(v, check_topic, &search);
    check_broker(&search, TOPO_ALL_NODES, "default");
    topo_each_node(v, check_node, &search);
}

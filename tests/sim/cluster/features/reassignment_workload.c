/* A topic with its own replica list is reassigned between two and three random nodes while it is written.
 * Another topic is created and deleted meanwhile, so that partitions are added and reused. */
#include "feature.h"

#define TOPIC "reassigned"
#define SCRATCH "scratch"
enum { STEPS_PER_CHANGE = 12 };

static const struct kafka_api alter_reassignments = {45, 0, ".i+S+ibr...", ".ihSvSvi", KAFKA_ONCE};
static const struct kafka_api create_topics = {19, 2, "1sihiiib", "iis", KAFKA_ONCE};
static const struct kafka_api delete_topics = {20, 1, "1si", "iis", KAFKA_ONCE};

/* No replicas: cancels the running reassignment. */
static bool reassign(struct workload *w, unsigned replicas)
{
    unsigned first = (unsigned)sched_below(world.machines), count = MIN_OF(replicas, world.machines);
    struct buf nodes = {0};
    int error;

    for (unsigned i = 0; i < count; i++)
        buf_put_be32(&nodes, 1 + (first + i) % world.machines);
    error = kafka_call(w->kafka, &alter_reassignments, NULL, FEATURE_TIMEOUT_MS, TOPIC, 0,
                       count == 0 ? 0 : count + 1, buf_slice(&nodes));
    sched_note("reassignment to %u replicas from node %u: error %d", count, first + 1, error);
    buf_fini(&nodes);
    return error == 0;
}

void reassignment_setup(struct workload *w)
{
    w->items.level = feature_draw_level();
    topic_create(w, TOPIC, 1, w->items.level, (const char *const[]){"min.insync.replicas", "2", NULL});
    feature_admin("GOMSG acl add ANONYMOUS all cluster");
    SETUP(reassign(w, 2));
}

static void change_something(struct workload *w)
{
    switch (sched_below(6)) {
    case 0:
        (void)reassign(w, 0);
        break;
    case 1:
        (void)kafka_call(w->kafka, &create_topics, NULL, SCRATCH, 2, 2 + (int)sched_below(2), 0, 0,
                         FEATURE_TIMEOUT_MS, 0);
        break;
    case 2:
        (void)kafka_call(w->kafka, &delete_topics, NULL, SCRATCH, FEATURE_TIMEOUT_MS);
        break;
    default:
        (void)reassign(w, 2 + (unsigned)sched_below(2));
    }
}

bool reassignment_step(struct workload *w)
{
    if (!world.healed && sched_below(STEPS_PER_CHANGE) == 0)
        change_something(w);
    return items_end(&w->items,
                     topic_write(w, TOPIC, (struct item_record){.value = items_begin(&w->items)}, NULL));
}

bool reassignment_verify(struct workload *w)
{
    struct view v = {.items = &w->items, .name = TOPIC, .ordered = true};

    return topic_read(w, TOPIC, &v) && view_is_complete(&v);
}

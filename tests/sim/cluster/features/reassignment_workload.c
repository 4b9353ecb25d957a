/* A topic with its own replica list is reassigned between two and three random nodes while it is written.
 * Another topic is created and deleted meanwhile, so that partitions are added and reused.
 * "topic-moves" instead puts the topics of all selected workloads into shared partitions and reassigns them. */
#include "feature.h"

#define TOPIC "reassigned"
#define SCRATCH "scratch"
enum { STEPS_PER_CHANGE = 12 };

static const struct kafka_api alter_reassignments = {45, 0, ".i+S+ibr...", ".ihSvSvi", KAFKA_ONCE};
static const struct kafka_api create_topics = {19, 2, "1sihiiib", "iis", KAFKA_ONCE};
static const struct kafka_api delete_topics = {20, 1, "1si", "iis", KAFKA_ONCE};

/* No replicas: cancels the running reassignment. */
static bool reassign_partition(struct workload *w, const char *topic, unsigned index, unsigned replicas)
{
    unsigned first = (unsigned)sched_below(world.machines), count = MIN_OF(replicas, world.machines);
    struct buf nodes = {0};
    int error;

    for (unsigned i = 0; i < count; i++)
        buf_put_be32(&nodes, 1 + (first + i) % world.machines);
    error = kafka_call(w->kafka, &alter_reassignments, NULL, FEATURE_TIMEOUT_MS, topic, index,
                       count == 0 ? 0 : count + 1, buf_slice(&nodes));
    sched_note("reassignment of %s-%u to %u replicas from node %u: error %d", topic, index, count, first + 1,
               error);
    buf_fini(&nodes);
    return error == 0;
}

static bool reassign(struct workload *w, unsigned replicas)
{
    return reassign_partition(w, TOPIC, 0, replicas);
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

/* ---- topic-moves ---- */

#define MOVED "moved"
enum { STEPS_PER_MOVE = 3 };

static const struct kafka_api list_reassignments = {46, 0, ".ib.", ".i", KAFKA_ONCE};

static struct {
    const char *topic;
    unsigned index;
} movable[64];
static unsigned movable_count;

void topic_moves_add(const char *topic, unsigned partitions)
{
    for (unsigned i = 0; i < partitions; i++, movable_count++) {
        CHECK(movable_count < ARRAY_LEN(movable));
        movable[movable_count].topic = topic;
        movable[movable_count].index = i;
    }
}

void topic_moves_setup(struct workload *w)
{
    w->items.level = feature_draw_level();
    topic_create(w, MOVED, 3, w->items.level, NULL);
    feature_admin("GOMSG acl add ANONYMOUS all cluster");
    SETUP(reassign_partition(w, MOVED, 0, 3));
}

/* The other workloads' checkers assume three replicas. */
bool topic_moves_step(struct workload *w)
{
    unsigned n = (unsigned)sched_below(movable_count);

    if (!world.healed && sched_below(STEPS_PER_MOVE) == 0)
        (void)reassign_partition(w, movable[n].topic, movable[n].index, sched_below(8) == 0 ? 0 : 3);
    return items_end(&w->items,
                     topic_write(w, MOVED, (struct item_record){.value = items_begin(&w->items)}, NULL));
}

static bool moves_have_ended(struct workload *w)
{
    struct reader rest;

    if (kafka_call(w->kafka, &list_reassignments, &rest, FEATURE_TIMEOUT_MS, 0) != 0)
        return feature_pending("reassignments cannot be listed");
    (void)reader_uvarint(&rest); /* no error message */
    return reader_uvarint(&rest) == 1 || feature_pending("a reassignment does not end");
}

bool topic_moves_verify(struct workload *w)
{
    struct view v = {.items = &w->items, .name = MOVED, .ordered = true};

    return topic_read(w, MOVED, &v) && view_is_complete(&v) && moves_have_ended(w);
}

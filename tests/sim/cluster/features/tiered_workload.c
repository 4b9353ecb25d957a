/* tiered: writes a topic, rereads its old records during the faults, and causes outages of the bucket. The topics of
 * the other workloads are tiered too (topic_create). */
#include "feature.h"

enum {
    EARLIEST_LOCAL = -4,
    OFFSET_OUT_OF_RANGE = 1,
    STEPS_PER_OUTAGE = 100,
    OUTAGE_STEPS = 40,
    FETCH_BYTES = 1000
};

static const struct kafka_api list_offsets = {2, 1, "i1s1iq", "isii", KAFKA_RETRY};
static const struct kafka_api fetch = {1, 4, "iiiib1s1iqi", "iisii", KAFKA_RETRY};

void tiered_setup(struct workload *w)
{
    world_make_bucket();
    w->items.level = feature_draw_level();
    topic_create(w, "history", 1, w->items.level, NULL);
}

static void draw_bucket_health(void)
{
    struct world_shared *shared = sched_shared_of(SCHED_WORLD, sizeof(*shared));
    bool down =
        shared->bucket == BUCKET_DOWN ? sched_below(OUTAGE_STEPS) != 0 : sched_below(STEPS_PER_OUTAGE) == 0;

    shared->bucket = world.healed ? BUCKET_HEALTHY : down ? BUCKET_DOWN : BUCKET_UNRELIABLE;
}

bool tiered_step(struct workload *w)
{
    unsigned n;

    draw_bucket_health();
    if (sched_below(4) == 0 && kafka_call(w->kafka, &fetch, NULL, -1, 0, 0, FETCH_BYTES, 0, "history", 0,
                                          (int64_t)0, FETCH_BYTES) == OFFSET_OUT_OF_RANGE)
        world_fail("tiered: offset 0 is out of range");
    n = items_begin(&w->items);
    return items_end(&w->items, topic_write(w, "history", (struct item_record){.value = n}, NULL));
}

bool tiered_verify(struct workload *w)
{
    struct view topic = {.items = &w->items, .name = "the topic", .ordered = true};
    struct reader r;
    int error;

    if (!topic_read(w, "history", &topic) || !view_is_complete(&topic))
        return false;
    error = kafka_call(w->kafka, &list_offsets, &r, -1, "history", 0, (int64_t)EARLIEST_LOCAL);
    if (error != 0)
        return feature_pending("ListOffsets returns error %d", error);
    kafka_skip(&r, "q");
    return reader_be64(&r) != 0 || feature_pending("no record has left the disk");
}

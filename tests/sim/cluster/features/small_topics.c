#include "small_topics.h"

#include "base/mem.h"
#include "feature.h"

enum { TOPIC_ALREADY_EXISTS = 36, WRITES = 3, VERIFY_TRIES = 100 };

static const struct kafka_api create_topics = {19, 2, "1sihi1ssib", "iis", KAFKA_RETRY};
static const struct kafka_api delete_records = {21, 0, "1s1iqi", "iisiiq", KAFKA_RETRY};

static struct small_topic {
    const char *name;
    int factor;
    struct workload *w; /* owned */
    int64_t last_offset;
} topics[] = {{.name = "capped", .factor = 3},
              {.name = "single-a", .factor = 1},
              {.name = "single-b", .factor = 1},
              {.name = "double", .factor = 2}};

static bool create(const struct small_topic *t)
{
    int error = kafka_call(t->w->kafka, &create_topics, NULL, t->name, 1, t->factor, 0, "ack.level", "synced",
                           5000, 0);

    return error == 0 || error == TOPIC_ALREADY_EXISTS;
}

static bool write_item(struct small_topic *t)
{
    struct item_record record = {.value = items_begin(&t->w->items)};

    return items_end(&t->w->items, topic_write(t->w, t->name, record, &t->last_offset));
}

void small_topics_write(void)
{
    for (struct small_topic *t = topics; t < topics + ARRAY_LEN(topics); t++) {
        if (t->w == NULL) {
            t->w = mem_zalloc(sizeof(*t->w));
            t->w->items.name = t->name;
            t->w->items.level = ACK_SYNCED;
            t->w->kafka = kafka_new(FEATURE_TIMEOUT_MS);
            SETUP(create(t));
        }
        for (unsigned i = 0; i < WRITES; i++)
            SETUP(write_item(t));
    }
}

void small_topics_trim(void)
{
    struct items *items = &topics->w->items;
    unsigned first = 1;

    while (items->removal[first].sent_ns != 0)
        first++;
    for (unsigned n = first; n < items->count; n++)
        items_begin_removal(items, n);
    SETUP(kafka_call(topics->w->kafka, &delete_records, NULL, topics->name, 0, topics->last_offset,
                     FEATURE_TIMEOUT_MS) == 0);
    for (unsigned n = first; n < items->count; n++)
        items_end_removal(items, n, DONE);
}

static bool is_complete(const struct small_topic *t)
{
    struct view v = {.items = &t->w->items, .name = "the topic", .ordered = true};

    return topic_read(t->w, t->name, &v) && view_is_complete(&v);
}

void small_topics_verify(const char *when)
{
    for (const struct small_topic *t = topics; t < topics + ARRAY_LEN(topics) && t->w != NULL; t++)
        for (unsigned tries = 0; !is_complete(t); world_sleep_ms(200))
            if (++tries == VERIFY_TRIES)
                world_fail("%s, %s: %s", t->name, when, feature_pending_reason());
}

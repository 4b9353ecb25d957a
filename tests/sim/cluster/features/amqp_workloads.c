/* Quorum queues, dead letters and delayed exchanges (docs/rabbitmq/dead-letters.md). */
#include <stdio.h>

#include "feature.h"

/* ---- quorum-queue: confirms and consumer acknowledgements survive every fault ---- */

void quorum_queue_setup(struct workload *w)
{
    w->items.level = ACK_SYNCED;
    queue_create("quorum", ACK_SYNCED, "");
}

/* Only the steps that also consume count as progress. */
bool quorum_queue_step(struct workload *w)
{
    unsigned n = items_begin(&w->items);

    return items_end(&w->items, queue_write(w, "", "quorum", "", n)) && n % 2 == 0 &&
           queue_acknowledge_one(w, "quorum");
}

bool quorum_queue_verify(struct workload *w)
{
    struct view queue = {.items = &w->items, .name = "the queue"};

    return queue_read("quorum", "", &queue) && view_is_complete(&queue);
}

/* ---- dead-letters: each message is in its source or in both targets, once ----
 * Most messages stay in the source for longer than log.fsync_interval, so no fault may lose them in transit. */

static const struct {
    const char *queue, *arguments;
} sources[] = {{"expired", "x-message-ttl=1500"}, {"rejected", ""}, {"overflowed", "x-max-length=15"}};

void dead_letters_setup(struct workload *w)
{
    w->items.level = feature_draw_level();
    queue_create("dead", feature_draw_level(), "");
    topic_create(w, "dead-stream", 1, ACK_QUORUM, NULL);
    queue_create_stream("dead-stream");
    SETUP(exchange_create("dlx", "fanout", "", "dead") &&
          exchange_create("dlx", "fanout", "", "dead-stream"));
    for (unsigned i = 0; i < ARRAY_LEN(sources); i++) {
        char arguments[100];

        snprintf(arguments, sizeof(arguments), "x-dead-letter-exchange=dlx %s", sources[i].arguments);
        queue_create(sources[i].queue, w->items.level, arguments);
    }
}

bool dead_letters_step(struct workload *w)
{
    unsigned n = items_begin(&w->items);
    struct amqp_event e;

    if (!items_end(&w->items, queue_write(w, "", sources[n % ARRAY_LEN(sources)].queue, "", n)))
        return false;
    if (n % 4 == 0 && queue_receive(w, "rejected", &e))
        amqp_reject(w->consumer, e.tag);
    return true;
}

bool dead_letters_verify(struct workload *w)
{
    struct view queues = {.items = &w->items, .name = "the target queue or a source"};
    struct view stream = {.items = &w->items, .name = "the target stream"};

    return queue_read("dead", "", &queues) && topic_read(w, "dead-stream", &stream) &&
           views_are_equal(&queues, &stream) && queue_read("rejected", "", &queues) &&
           queue_read("overflowed", "", &queues) && view_is_complete(&queues);
}

/* ---- unrouted-letters: each rejected message waits for an exchange that is declared at the end ---- */

void unrouted_letters_setup(struct workload *w)
{
    w->items.level = feature_draw_level();
    queue_create("found", feature_draw_level(), "");
    queue_create("unrouted", w->items.level, "x-dead-letter-exchange=late");
}

bool unrouted_letters_step(struct workload *w)
{
    unsigned n = items_begin(&w->items);
    struct amqp_event e;

    if (!items_end(&w->items, queue_write(w, "", "unrouted", "", n)))
        return false;
    if (n % 2 == 0 && queue_receive(w, "unrouted", &e))
        amqp_reject(w->consumer, e.tag);
    return true;
}

bool unrouted_letters_verify(struct workload *w)
{
    struct view queues = {.items = &w->items, .name = "the source or the target"};

    if (!exchange_create("late", "fanout", "", "found"))
        return feature_pending("the dead-letter exchange cannot be declared");
    return queue_read("found", "", &queues) && queue_read("unrouted", "", &queues) &&
           view_is_complete(&queues);
}

/* ---- delays: each message arrives once ---- */

void delays_setup(struct workload *w)
{
    w->items.level = ACK_QUORUM;
    queue_create("due", feature_draw_level(), "");
    SETUP(exchange_create("later", "x-delayed-message", "x-delayed-type=fanout", "due"));
}

bool delays_step(struct workload *w)
{
    char header[32];

    snprintf(header, sizeof(header), "x-delay=%u", 1 + (unsigned)sched_below(2400));
    return items_end(&w->items, queue_write(w, "later", "", header, items_begin(&w->items)));
}

bool delays_verify(struct workload *w)
{
    struct view queue = {.items = &w->items, .name = "the queue"};

    return queue_read("due", "", &queue) && view_is_complete(&queue);
}

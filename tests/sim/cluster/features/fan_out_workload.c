/* fan-out: large messages go to queues on all nodes, which share one body per node. Each queue keeps its
 * messages intact while the others acknowledge or dead-letter theirs, so bodies are deleted during the faults. */
#include <stdio.h>

#include "feature.h"

enum { CONSUMED = 4, BODY_BYTES = 70000, BACKLOG = 6 };

static const char *const names[CONSUMED] = {"fan-0", "fan-1", "fan-2", "fan-3"};

/* Their items are written together and removed separately. The sources of dead letters use the workload's own. */
static struct workload consumers[CONSUMED];

static void subscribe(const char *queue, enum ack_level level, const char *arguments)
{
    queue_create(queue, level, arguments);
    SETUP(exchange_create("broadcast", "fanout", "", queue));
}

void fan_out_setup(struct workload *w)
{
    w->items.level = feature_draw_level();
    w->body_bytes = BODY_BYTES;
    for (unsigned i = 0; i < CONSUMED; i++) {
        consumers[i].items = (struct items){.name = names[i], .level = w->items.level};
        subscribe(names[i], w->items.level, i == 0 && w->items.level != ACK_SYNCED ? "x-max-priority=3" : "");
    }
    queue_create("fan-dead", w->items.level, "");
    SETUP(exchange_create("fan-dlx", "fanout", "", "fan-dead"));
    subscribe("fan-bounded", w->items.level, "x-dead-letter-exchange=fan-dlx x-max-length=4");
}

bool fan_out_step(struct workload *w)
{
    unsigned n = items_begin(&w->items);
    enum outcome outcome;

    for (unsigned i = 0; i < CONSUMED; i++)
        CHECK(items_begin(&consumers[i].items) == n);
    outcome = queue_write(w, "broadcast", "", "", n);
    for (unsigned i = 0; i < CONSUMED; i++)
        (void)items_end(&consumers[i].items, outcome);
    (void)items_end(&w->items, outcome);
    for (unsigned i = 0; i < CONSUMED && outcome == DONE; i++) {
        if (n > BACKLOG * i)
            (void)queue_acknowledge_one(&consumers[i], names[i]);
    }
    return outcome == DONE;
}

bool fan_out_verify(struct workload *w)
{
    struct view letters = {.items = &w->items, .name = "fan-bounded or its target"};

    for (unsigned i = 0; i < CONSUMED; i++) {
        /* With a backlog, all removals may be too late for a backup. */
        struct view queue = {
            .items = &consumers[i].items, .name = names[i], .may_lack_durable_items = i != 0};

        queue_disconnect(&consumers[i].consumer);
        if (!queue_read(names[i], "", &queue) || !view_is_complete(&queue))
            return false;
    }
    return queue_read("fan-dead", "", &letters) && queue_read("fan-bounded", "", &letters) &&
           view_is_complete(&letters);
}

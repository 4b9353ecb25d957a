/* shovel: every confirmed message arrives at least once (docs/rabbitmq/shovels.md). The shovel uses TCP, so
 * its own connections are subject to the faults. */
#include "base/buf.h"
#include "feature.h"

static void put_uris(struct buf *out, const char *key)
{
    buf_printf(out, "\"%s\":[", key);
    for (unsigned host = 1; host <= world.seeds; host++)
        buf_printf(out, "%s\"amqp://rig:rig@10.0.0.%u?heartbeat=1&connection_timeout=700\"",
                   host == 1 ? "" : ",", host);
    buf_put_str(out, "],");
}

void shovel_setup(struct workload *w)
{
    struct buf command = {0};

    w->items.level = feature_draw_level();
    queue_create("shovel-from", w->items.level, "");
    queue_create("shovel-to", ACK_SYNCED, "");
    buf_put_str(&command,
                "GOMSG definitions import "
                "{\"parameters\":[{\"vhost\":\"/\",\"component\":\"shovel\",\"name\":\"s\",\"value\":{");
    put_uris(&command, "src-uri");
    put_uris(&command, "dest-uri");
    buf_put_str(&command,
                "\"src-queue\":\"shovel-from\",\"dest-queue\":\"shovel-to\",\"reconnect-delay\":1}}]}");
    buf_put_u8(&command, 0);
    feature_admin((const char *)command.data);
    buf_fini(&command);
}

bool shovel_step(struct workload *w)
{
    return items_end(&w->items, queue_write(w, "", "shovel-from", "", items_begin(&w->items)));
}

bool shovel_verify(struct workload *w)
{
    struct view queue = {.items = &w->items, .name = "the destination", .allows_duplicates = true};

    return queue_read("shovel-to", "", &queue) && view_is_complete(&queue);
}

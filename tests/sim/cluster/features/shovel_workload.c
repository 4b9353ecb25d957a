/* shovel, federation: every confirmed message arrives at least once (docs/rabbitmq/shovels.md). Both use TCP,
 * so their own connections are subject to the faults. */
#include "base/buf.h"
#include "base/mem.h"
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

static bool has_all_items(struct workload *w, const char *name)
{
    struct view queue = {.items = &w->items, .name = "the destination", .allows_duplicates = true};

    return queue_read(name, "", &queue) && view_is_complete(&queue);
}

bool shovel_verify(struct workload *w)
{
    return has_all_items(w, "shovel-to");
}

/* Messages that are published before the link has created its bindings are not federated. */
static bool federation_is_running(void)
{
    char *reply = resp_verb(world.machine[1].name, "GOMSG federation list");
    bool running = reply != NULL && strstr(reply, "\"running\"") != NULL;

    mem_free(reply);
    return running;
}

void federation_setup(struct workload *w)
{
    struct buf command = {0};

    w->items.level = feature_draw_level();
    queue_create("federated", ACK_SYNCED, "");
    SETUP(exchange_create("downstream", "fanout", "", "federated"));
    buf_put_str(&command, "GOMSG definitions import {\"parameters\":[{\"vhost\":\"/\","
                          "\"component\":\"federation-upstream\",\"name\":\"u\",\"value\":{");
    put_uris(&command, "uri");
    buf_printf(&command,
               "\"exchange\":\"upstream\",\"queue-type\":\"%s\",\"reconnect-delay\":1}}],"
               "\"policies\":[{\"vhost\":\"/\",\"name\":\"p\",\"pattern\":\"^downstream$\","
               "\"definition\":{\"federation-upstream\":\"u\"}}]}",
               w->items.level == ACK_SYNCED ? "quorum" : "classic");
    buf_put_u8(&command, 0);
    feature_admin((const char *)command.data);
    buf_fini(&command);
    SETUP(federation_is_running());
}

bool federation_step(struct workload *w)
{
    return items_end(&w->items, queue_write(w, "upstream", "", "", items_begin(&w->items)));
}

bool federation_verify(struct workload *w)
{
    return has_all_items(w, "federated");
}

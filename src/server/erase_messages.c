/* See erase_messages.h. A step requests checkpoints for a group of queues, waits for them together, and then
 * rewrites their segments. */
#include "server/erase_messages.h"

#include <stdlib.h>
#include <string.h>

#include "base/clock.h"
#include "base/diag.h"
#include "base/err.h"
#include "cluster/replicate/queue_checkpoint.h"
#include "queue/erase.h"
#include "server/internal.h"

enum { STEP_QUEUES = 128, CHECKPOINT_POLL_US = 500000, WAIT_US = 5000000, REST_US_MIN = 2000 };

struct target {
    uint64_t id;
    uint32_t partition;
    struct log *log; /* open during its step; NULL: skipped */
    int64_t end;     /* the checkpoint is to reach it */
    bool checkpointed;
};

static void collect(void *arg, const char *dir, uint64_t log_id)
{
    struct target t = {.id = log_id};
    char *rest;

    t.partition = (uint32_t)strtoul(dir + strlen("p-"), &rest, 10);
    if (strncmp(rest, "/queue/", strlen("/queue/")) == 0)
        buf_put(arg, &t, sizeof(t));
}

void message_eraser_begin(struct message_eraser *e)
{
    CHECK(e->queues.len == 0);
    log_store_each(e->server->logs, collect, &e->queues);
}

static void open_target(struct server *s, struct target *t)
{
    struct partition *p;

    if (t->partition >= partitions_count(s->partitions))
        return;
    p = partitions_get(s->partitions, t->partition);
    if (partition_state(p) != PARTITION_OPEN || partition_role(p) == PARTITION_NONE)
        return;
    t->log = queue_open_existing_log(partition_queues(p), t->id);
    if (t->log != NULL)
        t->end = log_hw(t->log);
}

static void request_checkpoint(struct server *s, const struct target *t)
{
    struct partition *p = partitions_get(s->partitions, t->partition);
    struct partition_guard g;
    struct queue *q;

    if (partition_role(p) != PARTITION_LEADER) {
        if (__atomic_load_n(&s->internal->replicating, __ATOMIC_ACQUIRE))
            replication_checkpoint_queue(s->internal->replication, t->partition, t->id);
        return;
    }
    (void)topology_pin(s->topology);
    partition_enter_background(p, PARTITION_NO_KEYS, &g);
    server_open_expiring(s, p, t->id);
    q = queue_find(partition_queues(p), t->id);
    if (q != NULL)
        queue_request_checkpoint(q);
    (void)partition_leave(&g);
    topology_unpin(s->topology);
}

/* Returns whether any is missing. A request is lost if its queue is being opened or changes its leader. */
static bool request_missing_checkpoints(struct server *s, struct target *targets, size_t count)
{
    bool missing = false;

    for (struct target *t = targets; t < targets + count; t++) {
        if (t->log == NULL || t->checkpointed || log_failed(t->log) != 0)
            continue;
        t->checkpointed = queue_checkpoint_covers(s->config->node_data_dir, t->partition, t->id) >= t->end;
        if (t->checkpointed)
            continue;
        if (log_durable(t->log) < log_end(t->log))
            log_request_sync(t->log);
        request_checkpoint(s, t);
        missing = true;
    }
    return missing;
}

/* Sync rounds wait while a segment is replaced, so it rests for as long as it has worked. */
static void erase(struct message_eraser *e, const struct target *t)
{
    struct queue_table *table = partition_queues(partitions_get(e->server->partitions, t->partition));
    uint64_t progress_us = clock_mono_us();

    for (int64_t from = 0; from != INT64_MAX;) {
        uint64_t began_us = clock_mono_us();
        int err = queue_erase_settled(table, t->id, t->log, t->end, &from);
        uint64_t now_us = clock_mono_us();

        if (err == ERR_CANCELLED)
            return;
        if (err == 0) {
            progress_us = now_us;
        } else if ((err != ERR_BUSY && err != ERR_AGAIN) || now_us - progress_us > WAIT_US) {
            DIAG_EVERY(DIAG_WARN, "settled messages stay on disk until the next log.erase_interval",
                       "dir=%s error=%s", log_dir(t->log), err_name(err));
            return;
        }
        if (!service_thread_sleep(e->thread, 2 * now_us - began_us + (err == 0 ? 0 : REST_US_MIN)))
            return;
    }
}

void message_eraser_step(struct message_eraser *e)
{
    size_t left = e->queues.len / sizeof(struct target), count = MIN_OF(left, (size_t)STEP_QUEUES);
    struct target *targets = (struct target *)(void *)e->queues.data + left - count;
    uint64_t deadline_us;

    for (size_t i = 0; i < count; i++)
        open_target(e->server, &targets[i]);
    deadline_us = clock_mono_us() + WAIT_US;
    while (clock_mono_us() < deadline_us && request_missing_checkpoints(e->server, targets, count) &&
           service_thread_sleep(e->thread, clock_mono_us() + CHECKPOINT_POLL_US))
        ;
    for (size_t i = 0; i < count; i++) {
        if (targets[i].log == NULL)
            continue;
        if (!service_thread_is_stopping(e->thread))
            erase(e, &targets[i]);
        log_close(targets[i].log);
    }
    e->queues.len -= count * sizeof(struct target);
}

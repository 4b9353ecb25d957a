#include "queue/offline_replay.h"

#include "queue/dead_letters.h"
#include "queue/internal.h"

struct queue_offline {
    struct queue_table *table; /* owned; empty */
    struct queue *queue;       /* owned; it has no log */
};

int queue_offline_new(uint64_t id, struct slice checkpoint, int64_t start, struct queue_offline **ret)
{
    struct queue_offline *o = *ret = mem_alloc(sizeof(*o));
    struct queue_spec spec;
    int err;

    queue_spec_init(&spec, id);
    o->table = queue_table_new(&(struct queue_table_options){.data_dir = ""});
    o->queue = queue_new(o->table, &spec);
    o->queue->apart = true;
    ackmap_init(&o->queue->acks, start);
    err = checkpoint.len == 0 ? 0 : queue_checkpoint_decode(o->queue, checkpoint);
    if (err == 0)
        queue_settle_below(o->queue, start);
    return err;
}

void queue_offline_free(struct queue_offline *o)
{
    if (o == NULL)
        return;
    queue_free(o->queue);
    queue_table_free(o->table);
    mem_free(o);
}

int queue_offline_apply(struct queue_offline *o, const struct batch_header *h, struct slice batch)
{
    return queue_replay_batch(o->queue, h, batch, &(uint64_t){0});
}

bool queue_offline_is_live(const struct queue_offline *o, int64_t offset)
{
    return ackmap_is_live(&o->queue->acks, offset);
}

int64_t queue_offline_next_live(const struct queue_offline *o, int64_t from)
{
    int64_t next = ackmap_next_live(&o->queue->acks, from);

    return next < o->queue->acks.end ? next : INT64_MAX;
}

uint64_t queue_offline_messages(const struct queue_offline *o)
{
    return o->queue->acks.live;
}

uint64_t queue_offline_dead_letters(const struct queue_offline *o)
{
    return queue_relay_pending(o->queue);
}

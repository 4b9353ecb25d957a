/* Passes a follower's topic batches to the stream engine; see stream/follower_state.h. */
#include "cluster/replicate/private.h"
#include "stream/follower_state.h"

#define LOAD_IDLE_BYTES                                                                                      \
    (1u << 20) /* a smaller idle log is read on first use and costs no memory until then */

static bool follow_if_open(struct rlog *l, struct slice batches)
{
    struct stream *s = stream_find(l->part->r->o.streams, l->key.id, l->key.index);

    if (s == NULL)
        return false;
    stream_follow_batches(s, batches);
    stream_unref(s);
    return true;
}

static void follow(struct rlog *l, struct slice batches)
{
    struct repl_shard *r = l->part->r;
    const struct topo_topic *t;

    if (!follow_if_open(l, batches) && (t = record_topic(r, l->key.id)) != NULL) {
        stream_follow(r->o.streams, &(struct stream_place){.topic_id = t->id,
                                                           .topic = t->name,
                                                           .index = l->key.index,
                                                           .partition = l->key.partition});
    }
}

void topic_state_appended(struct rlog *l, struct slice batches)
{
    if (l->key.kind == LOG_TOPIC)
        follow(l, batches);
}

void topic_state_truncated(struct rlog *l)
{
    if (l->key.kind == LOG_TOPIC)
        (void)follow_if_open(l, SLICE_NONE);
}

void topic_state_load(struct rlog *l)
{
    if (l->key.kind == LOG_TOPIC && log_failed(l->log) == 0 && log_bytes(l->log) >= LOAD_IDLE_BYTES)
        follow(l, SLICE_NONE);
}

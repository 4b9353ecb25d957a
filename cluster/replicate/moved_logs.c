/* Passes the log of a topic partition to its new home, which may belong to another shard
 * (cluster/topology/topic_move.h).
 *
 *   mark      A shard sees the move. The stream is closed, and the log commits nothing more.
 *   release   Once its former partition has no work running, the log goes to a list of the node.
 *   take      Once all shards have released for the same view, each takes the logs of its partitions.
 *
 * A move gives the new home a new epoch, and that role transition waits for the last step. A replica therefore
 * never follows, leads or reports its ends in that epoch without its copy of the log. */
#include "base/err.h"
#include "cluster/replicate/private.h"
#include "cluster/topology/redis_stream_topic.h"
#include "cluster/topology/slot_map.h"
#include "cluster/topology/topic_move.h"
#include "stream/location.h"

#define UNSETTLED UINT64_MAX

struct moved_log {
    struct log_key key;
    struct log *log; /* counted, so that it keeps its high watermark; NULL: it was not open */
};

static void look_again(struct repl_shard *r)
{
    r->awaits_partition = true;
    replication_arm_soon(r);
}

/* ---- marking ---- */

bool moved_logs_belongs_here(const struct rlog *l)
{
    const struct topo_topic *t = l->key.kind == LOG_TOPIC ? record_topic(l->part->r, l->key.id) : NULL;

    return t == NULL || (topo_topic_home(t, l->key.index) == l->key.partition &&
                         l->part->rec.epoch >= topo_topic_arrival_epoch(t, l->key.index));
}

void moved_logs_depart(struct rlog *l)
{
    CHECK(l->key.kind == LOG_TOPIC);
    l->departed = l->part->has_departed = true;
    l->part->settled_move = UNSETTLED;
    look_again(l->part->r);
}

void moved_logs_mark(struct repl_shard *r, const struct topology *v)
{
    if (r->marked_move == v->topic_move_index)
        return;
    r->marked_move = v->topic_move_index;
    stream_table_close_moved(r->o.streams);
    RPART_FOREACH (part, r) {
        LIST_FOREACH (node, &part->logs) {
            struct rlog *l = LIST_ENTRY(node, struct rlog, node);

            if (l->key.kind == LOG_TOPIC && topo_topic_is_elsewhere(v, l->key.id, l->key.index, part->index))
                moved_logs_depart(l);
        }
    }
    look_again(r);
}

/* ---- releasing ---- */

static void release_departed(struct rpart *part)
{
    struct replication *all = part->r->all;

    LIST_FOREACH_SAFE (node, &part->logs) {
        struct rlog *l = LIST_ENTRY(node, struct rlog, node);
        struct moved_log moved = {.key = l->key};

        if (!l->departed)
            continue;
        moved.log = rlog_release(l);
        mutex_lock(&all->lock);
        buf_put(&all->moved_logs, &moved, sizeof(moved));
        mutex_unlock(&all->lock);
    }
    part->has_departed = false;
    for (unsigned i = 0; i < ALOAD(&all->active_shards); i++)
        if (all->shards[i] != part->r)
            shard_topology_changed(all->shards[i]);
    work_kick(part);
}

static void release_all(struct repl_shard *r)
{
    bool complete = true;

    if (ALOADX(&r->released_move) != r->marked_move) {
        rlogs_adopt(r); /* a log that was just created may have moved already */
        complete = !r->opened_waiting;
    }
    RPART_FOREACH (part, r) {
        if (part->has_departed && part->working == WORK_NONE)
            release_departed(part);
        complete &= !part->has_departed;
    }
    if (complete)
        ASTORE(&r->released_move, r->marked_move);
}

/* ---- taking ---- */

static bool all_have_released(const struct replication *all, const struct topology *v)
{
    for (unsigned i = 0; i < ALOAD(&all->active_shards); i++)
        if (ALOAD(&all->shards[i]->released_move) != v->topic_move_index)
            return false;
    return true;
}

static bool may_take(const struct rpart *part)
{
    return part->main != NULL && part->working != WORK_STEP && !part->has_departed;
}

/* Whether this shard handles the log now. Sets its home, or UINT32_MAX if its topic was deleted. */
static bool route(struct repl_shard *r, const struct topology *v, struct log_key *key)
{
    const struct topo_topic *t = topo_topic_by_number(v, key->id);
    struct rpart *home;

    key->partition = t != NULL ? topo_topic_home(t, key->index) : UINT32_MAX;
    if (t == NULL)
        return key->id < v->next_id;
    home = rpart_find(r, key->partition);
    if (home != NULL)
        home->settled_move = UNSETTLED;
    return home != NULL && may_take(home);
}

static void take_logs(struct repl_shard *r, const struct topology *v)
{
    struct buf *shared = &r->all->moved_logs, mine = {0}, rest = {0};
    struct moved_log moved;

    mutex_lock(&r->all->lock);
    for (size_t at = 0; at < shared->len; at += sizeof(moved)) {
        memcpy(&moved, shared->data + at, sizeof(moved));
        buf_put(route(r, v, &moved.key) ? &mine : &rest, &moved, sizeof(moved));
    }
    buf_fini(shared);
    *shared = rest;
    mutex_unlock(&r->all->lock);
    for (size_t at = 0; at < mine.len; at += sizeof(moved)) {
        memcpy(&moved, mine.data + at, sizeof(moved));
        if (moved.key.partition != UINT32_MAX)
            rlog_receive(rpart_find(r, moved.key.partition), &moved.key);
        if (moved.log != NULL)
            log_close(moved.log);
    }
    buf_fini(&mine);
}

void moved_logs_transfer(struct repl_shard *r)
{
    const struct topology *v = topology_view(r->o.topology);

    release_all(r);
    if (r->marked_move != v->topic_move_index || !all_have_released(r->all, v)) {
        look_again(r);
        return;
    }
    take_logs(r, v);
    RPART_FOREACH (part, r) {
        if (part->settled_move == r->marked_move)
            continue;
        if (!may_take(part)) {
            look_again(r);
            continue;
        }
        part->settled_move = r->marked_move;
        work_kick(part);
    }
}

/* Nothing moves to a general partition, except when a cluster adopts the history of another. */
bool moved_logs_delay_step(const struct rpart *part)
{
    return part->settled_move != part->r->marked_move &&
           (part->rec.link_role != LINK_SOURCE ||
            !topo_partition_is_general(topology_view(part->r->o.topology), part->index));
}

bool moved_logs_are_settled(const struct rpart *part)
{
    return part->settled_move == topology_view(part->r->o.topology)->topic_move_index;
}

void moved_logs_free(struct replication *all)
{
    struct moved_log moved;

    for (size_t at = 0; at < all->moved_logs.len; at += sizeof(moved)) {
        memcpy(&moved, all->moved_logs.data + at, sizeof(moved));
        if (moved.log != NULL)
            log_close(moved.log);
    }
    buf_fini(&all->moved_logs);
}

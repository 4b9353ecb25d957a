#include "protocols/resp/wait.h"

#include "base/err.h"
#include "base/mem.h"
#include "cluster/replicate/replicate.h"
#include "partition/cache_mode.h"
#include "protocols/resp/blocked.h"
#include "protocols/resp/cluster.h"
#include "protocols/resp/handlers.h"
#include "protocols/resp/primary/primary.h"
#include "protocols/resp/replication/write_throttle.h"

enum { LOOK_MS = 100 }; /* nothing tells a wait of a partition that is led elsewhere by now */

static const struct replication_copies everybody = {.local = true, .followers = UINT32_MAX};

/* What a session added to the topics of a partition. A failover cannot take it: an entry is answered when it
 * is committed, or the connection ends. */
struct added {
    struct replication_goal *goals; /* owned: one a topic */
    uint32_t count;
    bool confirmed;
    struct replication_copies synced;
};

struct write_end {
    uint32_t partition;
    uint32_t cuts; /* the partition's, as is the epoch, at the first write that is not confirmed */
    int32_t epoch;
    bool confirmed;                   /* a wait has seen it committed, though perhaps on no disk */
    bool applied;                     /* since then, all in-sync replicas were seen to have applied it */
    struct replication_copies synced; /* what waits have counted; it stays true when another node leads */
    int64_t end;
    struct added added;
};

/* What a session wrote, in ascending order of partitions. */
struct writes {
    uint32_t count, cap;
    uint32_t latest; /* index of the last one noted */
    struct write_end *ends; /* owned */
};

static struct write_end write_end_of(const struct session *s, uint32_t partition, int64_t end)
{
    const struct partition *p = partitions_get(s->w->front->o.partitions, partition);

    return (struct write_end){
        .partition = partition, .cuts = partition_cuts(p), .epoch = partition_epoch(p), .end = end};
}

static void move_end(const struct session *s, struct write_end *e, int64_t end)
{
    if (e->confirmed) {
        struct added added = e->added;

        *e = write_end_of(s, e->partition, end);
        e->added = added;
    }
    e->end = end;
}

/* Another leader's records may stand at its offsets. To be asked after a look at the log. */
static bool may_be_lost(const struct write_end *e, const struct partition *p)
{
    return partition_role(p) == PARTITION_NONE ||
           (partition_cuts(p) != e->cuts && partition_epoch(p) != e->epoch);
}

/* A new one has nothing to wait for. */
static struct write_end *end_in(struct session *s, uint32_t partition)
{
    struct writes *w = s->writes;
    uint32_t low = 0, high;

    if (w == NULL)
        w = s->writes = mem_zalloc(sizeof(*w));
    if (w->latest < w->count && w->ends[w->latest].partition == partition)
        return &w->ends[w->latest];
    high = w->count;
    while (low < high) {
        uint32_t mid = (low + high) / 2;

        if (w->ends[mid].partition < partition)
            low = mid + 1;
        else
            high = mid;
    }
    w->latest = low;
    if (low < w->count && w->ends[low].partition == partition)
        return &w->ends[low];
    if (w->count == w->cap) {
        w->cap = MAX_OF(w->cap * 2, 4u);
        w->ends = mem_realloc(w->ends, w->cap * sizeof(w->ends[0]));
    }
    memmove(w->ends + low + 1, w->ends + low, (w->count - low) * sizeof(w->ends[0]));
    w->ends[low] = write_end_of(s, partition, 0);
    w->ends[low].confirmed = true;
    w->ends[low].synced = everybody;
    w->count++;
    return &w->ends[low];
}

void wait_note_write(struct session *s, uint32_t partition, int64_t end)
{
    move_end(s, end_in(s, partition), end);
    write_throttle_check(s, partitions_get(s->w->front->o.partitions, partition));
}

/* Room grows by doubling, and only when no deleted topic gives its place. */
static struct replication_goal *new_goal(struct added *a, const struct topology *v)
{
    if ((a->count & (a->count - 1)) == 0) {
        uint32_t room = MAX_OF(2 * a->count, 1u), kept = 0;

        for (uint32_t i = 0; i < a->count; i++)
            if (topo_topic_by_uuid(v, a->goals[i].topic_uuid) != NULL)
                a->goals[kept++] = a->goals[i];
        if (kept == a->count)
            a->goals = mem_realloc(a->goals, room * sizeof(a->goals[0]));
        a->count = kept;
    }
    return &a->goals[a->count++];
}

void wait_note_entry(struct session *s, uint32_t partition, const struct topo_topic *t, int64_t end)
{
    struct added *a = &end_in(s, partition)->added;
    struct replication_goal *g;
    uint32_t i = 0;

    while (i < a->count && a->goals[i].topic_id != t->id)
        i++;
    g = i < a->count ? &a->goals[i] : new_goal(a, topology_view(s->w->front->o.topology));
    *g = (struct replication_goal){.topic_id = t->id, .end = end};
    memcpy(g->topic_uuid, t->uuid, sizeof(g->topic_uuid));
    *a = (struct added){.goals = a->goals, .count = a->count};
}

void wait_forget(struct session *s)
{
    if (s->writes == NULL)
        return;
    for (uint32_t i = 0; i < s->writes->count; i++)
        mem_free(s->writes->ends[i].added.goals);
    mem_free(s->writes->ends);
    mem_free(s->writes);
    s->writes = NULL;
}

/* ---- a wait ---- */

struct replica_wait;

struct watched_partition {
    struct replication_waiter waiter;
    struct replica_wait *owner;
    struct partition *p;
    struct write_end wrote;
};

/* One client's wait. It outlives the wait by the mails that are under way. */
struct replica_wait {
    struct blocked_condition condition;
    struct replication *replication;
    struct partitions *partitions;
    struct topology_store *topology;
    struct io_timer look;
    struct log_commit commit; /* a node alone: the sync round that covers its logs */
    bool committed, may_block;
    uint32_t replicas;        /* asked for */
    bool local, aof;          /* WAITAOF; and whether it asked for the local disk */
    uint32_t count;
    uint32_t mails; /* when the wait is over: still under way */
    struct watched_partition watched[];
};

/* Where another node leads by now: how many ISR members may lack the committed write. */
static uint32_t unknown_copies(const struct replica_wait *w, const struct watched_partition *wp)
{
    const struct topo_partition *record = topo_partition_at(topology_view(w->topology), wp->wrote.partition);

    return record == NULL || wp->wrote.end <= replication_left_on_isr(w->replication, wp->p) ? 0 : record->lag_allowance;
}

static bool left_unsynced(const struct replica_wait *w, const struct watched_partition *wp)
{
    return replication_left_unsynced(w->replication, wp->p, wp->wrote.end, wp->waiter.goal_count != 0);
}

static uint32_t count_copies(const struct replica_wait *w, const struct watched_partition *wp)
{
    const struct topo_partition *record;

    if (partition_role(wp->p) != PARTITION_FOLLOWER)
        return replication_acked(w->replication, wp->p, wp->wrote.end, w->aof);
    record = topo_partition_at(topology_view(w->topology), wp->wrote.partition);
    if (w->aof || record == NULL || log_quorum_offset(partition_main_log(wp->p)) < wp->wrote.end ||
        left_unsynced(w, wp))
        return 0;
    return (uint32_t)MAX_OF((int)topo_insync(record).count - 1 - (int)unknown_copies(w, wp), 0);
}

static bool has_left(const struct partition *p)
{
    enum partition_role role = partition_role(p);

    return role == PARTITION_NONE || role == PARTITION_FOLLOWER;
}

static struct replication_copies most(struct replication_copies a, struct replication_copies b)
{
    return (struct replication_copies){a.local || b.local, MAX_OF(a.followers, b.followers)};
}

static struct replication_copies least(struct replication_copies a, struct replication_copies b)
{
    return (struct replication_copies){a.local && b.local, MIN_OF(a.followers, b.followers)};
}

static struct replication_copies copies_of_keys(const struct replica_wait *w, const struct watched_partition *wp)
{
    struct replication_copies seen = w->aof ? wp->wrote.synced : (struct replication_copies){0};
    struct replication_copies now = {log_durable(partition_main_log(wp->p)) >= wp->wrote.end, count_copies(w, wp)};

    if (may_be_lost(&wp->wrote, wp->p))
        return seen;
    return has_left(wp->p) ? most(now, seen) : now;
}

static struct replication_copies copies_of_entries(const struct replica_wait *w, const struct watched_partition *wp)
{
    struct replication_copies now;

    if (wp->waiter.goal_count == 0 || (!w->aof && has_left(wp->p)))
        return everybody; /* who is in sync, as copies_of_keys counts them */
    (void)replication_topic_copies(w->replication, &wp->waiter, &now);
    return w->aof ? most(now, wp->wrote.added.synced) : now;
}

/* Who has everything (on disk). */
static struct replication_copies count_acked(const struct replica_wait *w)
{
    struct replication_copies all = w->count > 0 ? everybody : (struct replication_copies){.local = w->committed};

    if (w->aof && partitions_in_cache_mode(w->partitions))
        return (struct replication_copies){0};
    for (const struct watched_partition *wp = w->watched; wp < w->watched + w->count; wp++)
        all = least(all, least(copies_of_keys(w, wp), copies_of_entries(w, wp)));
    return all;
}

static bool is_enough(const struct replica_wait *w, struct replication_copies c)
{
    return c.followers >= w->replicas && (!w->local || c.local);
}

static bool is_met(const struct replica_wait *w)
{
    struct replication_copies c;

    for (const struct watched_partition *wp = w->watched; wp < w->watched + w->count; wp++)
        if (wp->waiter.goal_count != 0 && !has_left(wp->p) && !replication_topic_copies(w->replication, &wp->waiter, &c))
            return false; /* who asks for no copy gets the true counts, too */
    return is_enough(w, count_acked(w));
}

/* This node will never know the answer. Only a leader hears of the disks of others, or looks at topics. */
static bool is_in_vain(const struct replica_wait *w)
{
    for (const struct watched_partition *wp = w->watched; wp < w->watched + w->count; wp++) {
        if (may_be_lost(&wp->wrote, wp->p) && !is_enough(w, copies_of_keys(w, wp)))
            return true;
        if (partition_role(wp->p) == PARTITION_FOLLOWER &&
            (unknown_copies(w, wp) != 0 || left_unsynced(w, wp)) &&
            log_hw(partition_main_log(wp->p)) >= wp->wrote.end && !is_enough(w, copies_of_keys(w, wp)))
            return true;
        if (w->aof && has_left(wp->p) &&
            (copies_of_keys(w, wp).followers < w->replicas || !is_enough(w, copies_of_entries(w, wp))))
            return true;
    }
    return false;
}

static void confirm(struct writes *writes, struct partitions *ps)
{
    for (struct write_end *e = writes->ends; e < writes->ends + writes->count; e++) {
        struct partition *p = partitions_get(ps, e->partition);

        e->confirmed = e->confirmed || (log_hw(partition_main_log(p)) >= e->end && !may_be_lost(e, p));
    }
}

static void remember_counts(struct session *s, const struct replica_wait *w)
{
    for (const struct watched_partition *wp = w->watched; wp < w->watched + w->count; wp++) {
        struct replication_copies entries = copies_of_entries(w, wp);
        struct write_end *e;

        if (!w->aof && wp->waiter.goal_count == 0)
            continue;
        e = end_in(s, wp->wrote.partition);
        e->added.confirmed |= entries.followers != 0;
        if (w->aof)
            e->added.synced = entries;
        if (w->aof && e->confirmed)
            e->synced = most(e->synced, copies_of_keys(w, wp));
    }
}

static void write_counts(struct blocked_condition *c, struct reply *r)
{
    struct replica_wait *w = CONTAINER_OF(c, struct replica_wait, condition);
    struct replication_copies all = count_acked(w);
    bool met = is_enough(w, all);

    /* No later wait of this connection could be met either. Redis, too, ends a connection that waits at
     * a former master (blocked.c, disconnectAllBlockedClients). */
    if (!met && w->may_block && is_in_vain(w)) {
        reply_error(r, "UNBLOCKED a partition changed its leader: writes of this connection may be lost");
        conn_close_soon(c->session->c, ERR_NOT_LEADER);
        return;
    }
    if (w->aof) {
        reply_array(r, 2);
        reply_int(r, all.local);
    }
    reply_int(r, all.followers);
    if (c->session == NULL || c->session->writes == NULL)
        return;
    if (met) /* the next WAIT covers what is written from now on */
        confirm(c->session->writes, w->partitions);
    remember_counts(c->session, w);
}

static void release(struct blocked_condition *c)
{
    struct replica_wait *w = CONTAINER_OF(c, struct replica_wait, condition);

    for (uint32_t i = 0; i < w->count; i++) {
        replication_unwait(w->replication, &w->watched[i].waiter);
        w->mails += __atomic_load_n(&w->watched[i].waiter.posted, __ATOMIC_ACQUIRE);
    }
    io_timer_stop(w->commit.worker, &w->look);
    log_commit_cancel(&w->commit);
    if (w->mails == 0)
        mem_free(w);
}

static void moved(struct replication_waiter *waiter)
{
    struct replica_wait *w = CONTAINER_OF(waiter, struct watched_partition, waiter)->owner;

    if (w->condition.session == NULL) {
        if (--w->mails == 0)
            mem_free(w);
    } else if (is_met(w)) {
        blocked_end(w->condition.session, false);
    }
}

static void synced(struct log_commit *commit, int err)
{
    struct replica_wait *w = CONTAINER_OF(commit, struct replica_wait, commit);

    w->committed = err == 0;
    if (is_met(w))
        blocked_end(w->condition.session, false);
}

static void look_again(struct worker *worker, struct io_timer *t)
{
    struct replica_wait *w = CONTAINER_OF(t, struct replica_wait, look);

    if (is_met(w) || is_in_vain(w))
        blocked_end(w->condition.session, false);
    else
        io_timer_start(worker, t, LOOK_MS, 0);
}

/* Within EXEC nobody can ask the data worker. */
static bool awaits_entries(const struct exec *x, const struct write_end *e)
{
    return e->added.count != 0 && !e->added.confirmed && !x->in_exec && cluster_answers_for(x->w->front, e->partition);
}

/* A committed write may not be applied on all replicas yet. */
static bool is_being_applied(const struct resp_front *f, const struct write_end *e)
{
    struct replication *r = __atomic_load_n(&f->replication, __ATOMIC_ACQUIRE);
    struct partition *p = partitions_get(f->o.partitions, e->partition);

    return r != NULL && !has_left(p) && partition_epoch(p) == e->epoch &&
           replication_acked(r, p, e->end, false) < replication_acked(r, p, 0, false);
}

/* False: nothing of the partition is left to wait for. */
static bool awaited_of(const struct exec *x, const struct write_end *e, bool aof, struct write_end *ret)
{
    bool keys = aof || !e->applied;

    *ret = keys ? *e : write_end_of(x->s, e->partition, 0);
    ret->added = aof || awaits_entries(x, e) ? e->added : (struct added){0};
    return keys || ret->added.count != 0;
}

static void watch_end(struct replica_wait *w, struct worker *worker, struct write_end wrote)
{
    struct watched_partition *wp = &w->watched[w->count++];

    wp->owner = w;
    wp->p = partitions_get(w->partitions, wrote.partition);
    wp->wrote = wrote;
    wp->waiter.worker = worker;
    wp->waiter.changed = moved;
    wp->waiter.goals = wrote.added.goals;
    wp->waiter.goal_count = wrote.added.count;
    wp->waiter.durable = w->aof;
}

/* What there is to wait for: the partitions written to, or, when nothing was, all that are led here, from their beginning. */
static struct replica_wait *wait_new(struct exec *x, int64_t replicas, bool local, bool aof)
{
    struct resp_front *f = x->w->front;
    const struct writes *writes = x->s->writes;
    uint32_t written = writes != NULL ? writes->count : 0, all = partitions_key_count(f->o.partitions);
    uint32_t awaited = 0, room;
    struct write_end e;
    struct replica_wait *w;

    for (uint32_t i = 0; i < written; i++) {
        struct write_end *end = &writes->ends[i];

        end->applied = end->applied || (end->confirmed && !is_being_applied(f, end));
        awaited += awaited_of(x, end, aof, &e);
    }
    room = !cluster_on(f) ? 0 : awaited != 0 ? written : all;
    w = mem_zalloc(sizeof(*w) + sizeof(w->watched[0]) * room);
    w->condition.reply = write_counts;
    w->condition.release = release;
    w->replication = __atomic_load_n(&f->replication, __ATOMIC_ACQUIRE);
    w->partitions = f->o.partitions;
    w->topology = f->o.topology;
    w->replicas = (uint32_t)MIN_OF(replicas, (int64_t)UINT32_MAX);
    w->local = local;
    w->aof = aof;
    w->may_block = !x->in_exec;
    io_timer_init(&w->look, look_again);
    log_commit_init(&w->commit, x->w->worker, synced);
    for (uint32_t i = 0; i < written && awaited != 0 && cluster_on(f); i++)
        if (awaited_of(x, &writes->ends[i], aof, &e))
            watch_end(w, x->w->worker, e);
    for (uint32_t i = 0; i < all && awaited == 0 && cluster_on(f); i++)
        if (cluster_answers_for(f, i))
            watch_end(w, x->w->worker, write_end_of(x->s, i, 0));
    return w;
}

/* On a node alone the sync round that follows covers whatever was written before. */
static void wait_for_disk(struct exec *x, struct replica_wait *w)
{
    struct partitions *ps = x->w->front->o.partitions;
    /* Entries of topics lie in other logs. An end that no log has reached asks for a round in any case. */
    bool of_topics = x->s->topic_keys != NULL && w->may_block;

    for (uint32_t i = 0; i < partitions_key_count(ps); i++) {
        struct log *l = partition_main_log(partitions_get(ps, i));

        if (partition_state(partitions_get(ps, i)) == PARTITION_OPEN && log_durable(l) < log_end(l) + of_topics)
            log_commit_add_synced(&w->commit, l, log_end(l) + (of_topics && !log_replicated(l)));
    }
    w->committed = log_commit_arm(&w->commit);
}

static void wait_for(struct exec *x, int64_t replicas, bool local, bool aof, uint64_t timeout_ms)
{
    struct replica_wait *w = wait_new(x, replicas, local, aof);
    bool alone = !cluster_on(x->w->front);

    if (alone && local)
        wait_for_disk(x, w);
    if (is_met(w) || x->in_exec) {
        w->condition.session = x->s;
        write_counts(&w->condition, &x->r);
        w->count = 0; /* none is registered */
        release(&w->condition);
        return;
    }
    for (uint32_t i = 0; i < w->count; i++) {
        replication_wait(w->replication, w->watched[i].p, &w->watched[i].waiter);
        if (local)
            log_request_sync(partition_main_log(w->watched[i].p));
    }
    if (w->count != 0)
        io_timer_start(x->w->worker, &w->look, LOOK_MS, 0);
    blocked_on_condition(x, timeout_ms, &w->condition);
    /* It may have come true while it was registered. */
    if (is_met(w))
        blocked_end(x->s, false);
}

/* ---- the commands ---- */

static bool reject_on_replica(struct exec *x, const char *name)
{
    if (!primary_is_follower(x->w->front))
        return false;
    reply_errorf(&x->r, "ERR %s cannot be used with replica instances.", name);
    return true;
}

void cmd_wait(struct exec *x)
{
    int64_t replicas;
    uint64_t timeout_ms;

    if (reject_on_replica(x, "WAIT"))
        return;
    if (exec_arg_int(x, 1, &replicas) && blocked_parse_timeout_ms(x, 2, &timeout_ms))
        wait_for(x, MAX_OF(replicas, (int64_t)0), false, false, timeout_ms);
}

void cmd_waitaof(struct exec *x)
{
    int64_t local, replicas;
    uint64_t timeout_ms;

    if (reject_on_replica(x, "WAITAOF") || !exec_arg_int(x, 1, &local))
        return;
    if (local < 0 || local > 1) {
        reply_error(&x->r, "ERR value is out of range, value must between 0 and 1");
        return;
    }
    if (!slice_to_i64(x->argv[2], &replicas) || replicas < 0) {
        reply_error(&x->r, "ERR value is out of range, must be positive");
        return;
    }
    if (local == 1 && partitions_in_cache_mode(x->w->front->o.partitions)) {
        reply_error(&x->r, "ERR WAITAOF cannot be used when numlocal is set but appendonly is disabled.");
        return;
    }
    if (blocked_parse_timeout_ms(x, 3, &timeout_ms))
        wait_for(x, replicas, local == 1, true, timeout_ms);
}

/* The logs that are replicated: found on disk at the start, opened by engines while this node leads, told of by leaders while it follows.
 *
 * A log is known by its key, which both sides derive from the topology; its directory follows from the key and, for topics, the topic's name (rule 9). */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/diag.h"
#include "base/err.h"
#include "base/hash.h"
#include "base/mem.h"
#include "cluster/replicate/link_private.h"
#include "cluster/replicate/private.h"
#include "cluster/topology/redis_stream_topic.h"
#include "cluster/topology/topic_move.h"
#include "cluster/topology/topic_segment_size.h"
#include "io/inline_mail.h"
#include "log/owner.h"
#include "log/sync_backlog.h"

#define WIDE_PARTITIONS 128 /* the logs of a topic with more must not delay other logs */
#define TOPIC_INDEX_BITS 20 /* of a topic log's identity, as src/stream makes it */

/* What stands in a log's identity file. */
static uint64_t identity_of(const struct log_key *k)
{
    return k->kind == LOG_TOPIC ? k->id << TOPIC_INDEX_BITS | k->index : k->id;
}

/* ---- the table ----------------------------------------------------------------------------------------------------------- */

static uint32_t slot_of(const struct repl_shard *r, const struct log_key *k)
{
    uint64_t h = (k->id * 0x9e3779b97f4a7c15ull) ^ ((uint64_t)k->index << 32 | (uint64_t)k->partition << 2 | k->kind);

    h *= 0xff51afd7ed558ccdull;
    return (uint32_t)(h >> 32) & (r->hash_size - 1);
}

static bool key_eq(const struct log_key *a, const struct log_key *b)
{
    return a->partition == b->partition && a->kind == b->kind && a->index == b->index && a->id == b->id;
}

static void table_grow(struct repl_shard *r)
{
    struct rlog **old = r->hash;
    uint32_t n = r->hash_size;

    r->hash_size = n == 0 ? 256 : n * 2;
    r->hash = mem_calloc(r->hash_size, sizeof(r->hash[0]));
    for (uint32_t i = 0; i < n; i++) {
        for (struct rlog *l = old[i], *next; l != NULL; l = next) {
            uint32_t slot = slot_of(r, &l->key);

            next = l->hash_next;
            l->hash_next = r->hash[slot];
            r->hash[slot] = l;
        }
    }
    mem_free(old);
}

struct rlog *rlog_find(struct repl_shard *r, const struct log_key *key)
{
    for (struct rlog *l = r->hash_size == 0 ? NULL : r->hash[slot_of(r, key)]; l != NULL; l = l->hash_next)
        if (key_eq(&l->key, key))
            return l;
    return NULL;
}

/* ---- directories ----------------------------------------------------------------------------------------------------------- */

/* Owned by the caller; NULL: the topology does not name it (yet, or any more). */
static char *dir_of(struct repl_shard *r, const struct log_key *k)
{
    const struct topology *v = topology_view(r->o.topology);
    const struct topo_topic *t;

    switch ((enum log_kind)k->kind) {
    case LOG_MAIN:
        return mem_printf("p-%04u/main", k->partition);
    case LOG_QUEUE:
        if (topo_queue_by_id(v, k->id) == NULL)
            return NULL;
        return mem_printf("p-%04u/queue/%016llx", k->partition, (unsigned long long)k->id);
    case LOG_TOPIC:
        t = record_topic(r, k->id);
        if (t == NULL || k->index >= t->partitions)
            return NULL;
        return mem_printf("p-%04u/topic/%.*s-%u", topo_topic_first_home(t, k->index), (int)t->name.len, (const char *)t->name.data, k->index);
    }
    return NULL;
}

/* The key of a directory's log. */
static bool key_of_dir(const struct replication *all, const char *dir, uint64_t log_id, struct log_key *ret)
{
    const char *rest, *dash;
    char *end;
    unsigned long partition;

    if (strncmp(dir, "p-", 2) != 0)
        return false;
    partition = strtoul(dir + 2, &end, 10);
    if (end == dir + 2 || *end != '/' || rpart_at(all, partition) == NULL)
        return false;
    rest = end + 1;
    *ret = (struct log_key){.partition = (uint32_t)partition, .id = log_id};
    if (strcmp(rest, "main") == 0) {
        ret->kind = LOG_MAIN;
        ret->id = partition;
    } else if (strncmp(rest, "queue/", 6) == 0) {
        ret->kind = LOG_QUEUE;
    } else if (strncmp(rest, "topic/", 6) == 0 && (dash = strrchr(rest, '-')) != NULL) {
        ret->kind = LOG_TOPIC;
        ret->index = (uint32_t)(log_id & ((1u << TOPIC_INDEX_BITS) - 1));
        ret->id = log_id >> TOPIC_INDEX_BITS;
        if (strtoul(dash + 1, NULL, 10) != ret->index)
            return false;
    } else {
        return false;
    }
    return true;
}

/* ---- one log ---------------------------------------------------------------------------------------------------------------- */

void rlog_flag(struct rlog *l)
{
    struct repl_shard *r = l->part->r;
    struct rlog *head;

    if (__atomic_exchange_n(&l->flagged, true, __ATOMIC_SEQ_CST))
        return;
    head = __atomic_load_n(&r->news, __ATOMIC_RELAXED);
    do {
        l->news_next = head;
    } while (!__atomic_compare_exchange_n(&r->news, &head, l, true, __ATOMIC_RELEASE, __ATOMIC_RELAXED));
    if (!__atomic_exchange_n(&r->news_posted, true, __ATOMIC_SEQ_CST))
        worker_post_inline(r->w, &r->news_mail);
}

static void changed(struct log_watch *w, struct log *log)
{
    struct rlog *l = CONTAINER_OF(w, struct rlog, watch);

    (void)log;
    if (ALOADX(&l->has_readers)) /* the write should reach them before the client's next read does */
        worker_request_inline_timing(INLINE_BEFORE_OUTPUT);
    rlog_flag(l);
}

static uint32_t topic_min_insync(struct repl_shard *r, const struct log_key *k)
{
    const struct topo_topic *t = k->kind == LOG_TOPIC ? record_topic(r, k->id) : NULL;
    int64_t n = t == NULL ? 0 : topo_topic_number(t, "min.insync.replicas", 0);

    return n > 0 && n <= TOPO_REPLICAS_MAX ? (uint32_t)n : 0;
}

static void follow_topic_settings(struct rlog *l)
{
    const struct topo_topic *t = l->key.kind == LOG_TOPIC ? record_topic(l->part->r, l->key.id) : NULL;

    if (t == NULL)
        return;
    log_set_ack_level(l->log, topo_topic_acks_synced(t)   ? LOG_ACK_SYNCED
                              : topo_topic_acks_quorum(t) ? LOG_ACK_QUORUM
                                                          : LOG_ACK_DEFAULT);
    log_set_segment_bytes(l->log, topo_topic_segment_bytes(t));
    l->is_wide = t->partitions > WIDE_PARTITIONS;
    log_set_bulk(l->log, l->is_wide);
}

/* After a power cut a queue's log may end before its checkpoint. What a follower appends from now on must not be taken for what the checkpoint knows by the same offsets. */
static void fit_checkpoints(struct rlog *l)
{
    if (l->key.kind != LOG_QUEUE || !log_was_cut(l->log) || log_recover(l->log) != 0)
        return;
    if (queue_checkpoint_fit(partition_queues(l->part->p), l->key.id, l->log) != 0)
        log_damaged(l->log, "a checkpoint beyond its end can neither be shortened nor removed");
}

int rlog_open(struct rlog *l)
{
    struct rpart *part = l->part;
    struct repl_shard *r = part->r;
    char *dir;
    int err;

    if (l->log != NULL)
        return 0;
    dir = dir_of(r, &l->key);
    if (dir == NULL) {
        if (!list_linked(&l->unnamed))
            list_push_back(&r->unnamed, &l->unnamed);
        return ERR_NOT_FOUND;
    }
    list_remove(&l->unnamed);
    if (l->departed || !moved_logs_belongs_here(l)) {
        mem_free(dir);
        moved_logs_depart(l);
        return ERR_NOT_FOUND;
    }
    err = log_open(r->o.logs,
                   &(struct log_options){.kind = (enum log_kind)l->key.kind, .dir = dir, .log_id = identity_of(&l->key),
                                         .segment_bytes = l->key.kind != LOG_QUEUE ? 0 : r->o.queue_segment_bytes != 0 ? r->o.queue_segment_bytes : QUEUE_SEGMENT_BYTES},
                   &l->log);
    mem_free(dir);
    if ((err == 0 || err == ERR_CORRUPT) && l->key.kind == LOG_TOPIC && !log_claim(l->log, part->index)) {
        moved_logs_depart(l); /* it comes back when its former home has released it */
        err = ERR_NOT_FOUND;
    }
    if (err != 0 && err != ERR_CORRUPT) { /* what is damaged is opened all the same, to be told of and repaired */
        if (l->log != NULL)
            log_close(l->log);
        l->log = NULL;
        return err;
    }
    if (err == 0)
        fit_checkpoints(l);
    l->min_insync = topic_min_insync(r, &l->key);
    follow_topic_settings(l);
    if (ALOADX(&part->replicated) && !log_replicated(l->log))
        log_set_replicated(l->log, true, log_hw_stored(l->log));
    log_set_watch(l->log, &l->watch);
    return 0;
}

/* Only the leader still has such a log, until its sweep or while it delivers the queue's dead letters. */
bool rlog_is_of_deleted_object(struct rlog *l)
{
    const struct topology *v = topology_view(l->part->r->o.topology);

    if (l->key.kind == LOG_MAIN || (l->named_index != 0 && l->named_index == v->index))
        return false; /* each tick asks this for every lagging log */
    if (l->key.kind == LOG_TOPIC ? record_topic(l->part->r, l->key.id) == NULL : topo_queue_by_id(v, l->key.id) == NULL)
        return true;
    l->named_index = v->index;
    return false;
}

static void rlog_positions_drop(struct rlog *l)
{
    if (l->pos == NULL)
        return;
    for (unsigned i = 0; i < l->part->follower_count; i++)
        list_remove(&l->pos[i].ready);
    ASTOREX(&l->has_readers, false);
    mem_free(l->pos);
    l->pos = NULL;
}

static struct rpos *positions_new(struct rlog *l)
{
    struct rpos *pos = mem_calloc(MAX_OF(l->part->follower_count, 1u), sizeof(*pos));
    uint64_t now = replication_now_us();

    for (unsigned i = 0; i < l->part->follower_count; i++) {
        /* R6, R21: who had everything so far has it in a log that is new here, until something is appended. */
        pos[i].caught_us = l->part->followers[i].caught_us == 0 ? 0 : now;
        pos[i].log = l;
        pos[i].slot = i;
        pos[i].may_diverge = !l->part->followers[i].verified;
        pos[i].hw_sent = pos[i].start_sent = -1;
    }
    return pos;
}

struct rlog *rlog_get(struct rpart *part, const struct log_key *key)
{
    struct repl_shard *r = part->r;
    struct rlog *l = rlog_find(r, key);
    uint32_t slot;

    if (l != NULL)
        return l;
    if (r->hash_count >= r->hash_size)
        table_grow(r);
    l = mem_zalloc(sizeof(*l));
    l->watch.changed = changed;
    l->part = part;
    l->key = *key;
    l->covers = l->missed_hw = -1;
    if (rpart_leads(part))
        l->pos = positions_new(l);
    slot = slot_of(r, key);
    l->hash_next = r->hash[slot];
    r->hash[slot] = l;
    r->hash_count++;
    list_push_back(&part->logs, &l->node);
    if (key->kind == LOG_MAIN)
        ASTORE(&part->main, l);
    return l;
}

void rlog_positions_reset(struct rlog *l)
{
    struct rpart *part = l->part;

    rlog_positions_drop(l);
    if (part->followers != NULL)
        l->pos = positions_new(l);
}

/* Not while its partition has work under way that may look at it. */
static void rlog_drop(struct rlog *l, bool delete_files)
{
    struct rpart *part = l->part;
    struct repl_shard *r = part->r;
    struct rlog **at = &r->hash[slot_of(r, &l->key)];

    CHECK(part->working == WORK_NONE && !l->busy);
    creation_forget(l);
    pieces_cancel(l);
    work_forget_first(l);
    link_log_free(l);
    list_remove(&l->unnamed);
    if (l->log != NULL) {
        log_set_watch(l->log, NULL); /* it is not called any more */
        log_set_replicated(l->log, false, 0);
        log_unclaim(l->log);
        if (delete_files)
            log_delete(l->log);
        else
            log_close(l->log);
        l->log = NULL;
    }
    /* It may stand in the news, which only we empty. */
    if (ALOAD(&l->flagged)) {
        struct rlog *all = __atomic_exchange_n(&r->news, NULL, __ATOMIC_ACQ_REL), *next;

        for (; all != NULL; all = next) {
            next = all->news_next;
            ASTORE(&all->flagged, false);
            if (all != l)
                rlog_flag(all);
        }
    }
    while (*at != l)
        at = &(*at)->hash_next;
    *at = l->hash_next;
    r->hash_count--;
    if (l->pos != NULL) {
        for (unsigned i = 0; i < part->follower_count; i++) {
            if (l->pos[i].behind)
                ASTOREX(&part->followers[i].behind, part->followers[i].behind - 1);
        }
    }
    rlog_positions_drop(l);
    list_remove(&l->report);
    list_remove(&l->cut_node);
    list_remove(&l->follow_node);
    list_remove(&l->late_node);
    list_remove(&l->node);
    if (part->main == l)
        part->main = NULL;
    mem_free(l);
}

struct log *rlog_release(struct rlog *l)
{
    struct log *log = l->log;

    repair_forget_log(l);
    pieces_cancel(l);
    work_forget_first(l);
    link_log_free(l);
    if (log != NULL) {
        log_set_watch(log, NULL);
        log_fail_commits(log, ERR_NOT_LEADER);
        (void)log_limit_quorum(log, INT64_MAX);
        log_unclaim(log);
    }
    l->log = NULL;
    l->busy = false; /* a truncation that has not begun is dropped */
    rlog_drop(l, false);
    return log;
}

/* ---- opened by engines -------------------------------------------------------------------------------------------------------- */

struct opened_log {
    struct list node;
    struct log_key key;
};

/* Any thread, before its first append: from then on commits wait for its high watermark. */
static void opened(void *arg, struct log *log, uint64_t log_id)
{
    struct replication *all = arg;
    struct repl_shard *r;
    struct opened_log *o;
    struct log_key key;
    struct rpart *part;

    if (!key_of_dir(all, log_dir(log), log_id, &key))
        return;
    if (key.kind == LOG_TOPIC) {
        const struct topo_topic *t = topo_topic_by_number(topology_pin(all->o.topology), key.id);

        if (t != NULL && rpart_at(all, topo_topic_home(t, key.index)) != NULL)
            key.partition = topo_topic_home(t, key.index);
        topology_unpin(all->o.topology);
    }
    r = rpart_owner(all, key.partition);
    part = rpart_at(all, key.partition);
    if (key.kind == LOG_MAIN && partition_state(part->p) < PARTITION_OPEN)
        return; /* an added partition; plan_all adopts the log after recovery */
    if (key.kind != LOG_MAIN) {
        log_raise_epoch(log, partition_epoch(part->p));
        if (ALOAD(&part->replicated) && !log_replicated(log))
            log_set_replicated(log, true, log_hw_stored(log));
    }
    o = mem_zalloc(sizeof(*o));
    o->key = key;
    mutex_lock(&r->opened_mutex);
    list_push_back(&r->opened, &o->node);
    if (!r->opened_posted) {
        r->opened_posted = true;
        worker_post(r->w, &r->opened_mail);
    }
    mutex_unlock(&r->opened_mutex);
}

static void adopt(struct rpart *part, const struct log_key *key)
{
    struct rlog *l = rlog_get(part, key);
    int err = rlog_open(l);

    if (err != 0 && err != ERR_NOT_FOUND)
        diag_warn("a log cannot be replicated", "partition=%u kind=%u id=%llu error=%s", key->partition, key->kind,
                  (unsigned long long)key->id, err_name(err));
    if (err == 0)
        rlog_flag(l);
}

void rlogs_adopt(struct repl_shard *r)
{
    struct list later;

    list_init(&later);
    for (;;) {
        struct opened_log *o;
        struct rpart *part;
        struct list *n;

        mutex_lock(&r->opened_mutex);
        n = list_pop_front(&r->opened);
        if (n == NULL) {
            r->opened_waiting = !list_empty(&later);
            list_splice(&r->opened, &later); /* taken up again when their partitions' work is done */
            mutex_unlock(&r->opened_mutex);
            return;
        }
        mutex_unlock(&r->opened_mutex);
        o = LIST_ENTRY(n, struct opened_log, node);
        part = rpart_find(r, o->key.partition);
        if (part->working == WORK_STEP) {
            list_push_back(&later, &o->node);
            continue;
        }
        if (rlog_find(r, &o->key) == NULL || rlog_find(r, &o->key)->log == NULL)
            adopt(part, &o->key);
        mem_free(o);
    }
}

static void deliver_opened(struct worker *w, struct mail *m)
{
    struct repl_shard *r = CONTAINER_OF(m, struct repl_shard, opened_mail);

    (void)w;
    mutex_lock(&r->opened_mutex);
    r->opened_posted = false; /* here alone: other callers of rlogs_adopt may find the mail in the box */
    mutex_unlock(&r->opened_mutex);
    rlogs_adopt(r);
}

/* ---- start, stop, sweeping ------------------------------------------------------------------------------------------------------ */

struct found {
    struct repl_shard *r;
    struct log_key *keys;
    size_t n, cap;
};

static void note_found(void *arg, const char *dir, uint64_t log_id)
{
    struct found *f = arg;
    struct log_key key;

    if (!key_of_dir(f->r->all, dir, log_id, &key) || key.kind == LOG_MAIN || rpart_find(f->r, key.partition) == NULL)
        return;
    /* A topic of that name may have been made again. */
    if (key.kind == LOG_TOPIC && record_topic(f->r, key.id) == NULL && log_store_id_on_disk(f->r->o.logs, dir, &log_id) == 0 && !key_of_dir(f->r->all, dir, log_id, &key))
        return;
    if (f->n == f->cap) {
        f->cap = f->cap == 0 ? 64 : f->cap * 2;
        f->keys = mem_realloc(f->keys, f->cap * sizeof(f->keys[0]));
    }
    f->keys[f->n++] = key;
}

/* The identity that the topology gives the log in this directory; false: it has none there. */
static bool identity_by_name(struct repl_shard *r, const char *dir, uint64_t *ret)
{
    const struct topology *v = topology_view(r->o.topology);
    const char *name = strrchr(dir, '/') + 1, *dash = strrchr(name, '-');
    const struct topo_topic *t;

    if (strstr(dir, "/queue/") != NULL) {
        *ret = strtoull(name, NULL, 16);
        return topo_queue_by_id(v, *ret) != NULL;
    }
    t = dash == NULL ? NULL : topo_topic_find(v, slice_of(name, (size_t)(dash - name)));
    if (t == NULL)
        return false;
    *ret = identity_of(&(struct log_key){.kind = LOG_TOPIC, .id = t->id, .index = (uint32_t)strtoul(dash + 1, NULL, 10)});
    return true;
}

/* A log whose identity cannot be read is opened all the same: log_open says what is wrong, and a damaged copy does not lead. */
static void note_young(void *arg, const char *dir)
{
    struct found *f = arg;
    uint64_t log_id;

    if (log_store_id_on_disk(f->r->o.logs, dir, &log_id) == 0 || identity_by_name(f->r, dir, &log_id))
        note_found(f, dir, log_id);
}

/* Logs that no sync round has listed may hold what was committed, too. */
static void find_young(struct found *f, uint32_t partition, const char *kind)
{
    char parent[32];
    int err;

    snprintf(parent, sizeof(parent), "p-%04u/%s", partition, kind);
    err = log_store_each_unlisted(f->r->o.logs, parent, note_young, f);
    if (err != 0)
        diag_error("a log directory cannot be read; its newest logs may be missed", "dir=\"%s/%s\" error=%s", f->r->o.data_dir, parent, err_name(err));
}

void rlogs_watch_opened(struct replication *all)
{
    for (unsigned i = 0; i < all->shard_count; i++)
        all->shards[i]->opened_mail.deliver = deliver_opened;
    log_store_set_opened(all->o.logs, opened, all);
}

void rlog_adopt_main(struct rpart *part)
{
    adopt(part, &(struct log_key){.partition = part->index, .kind = LOG_MAIN, .id = part->index});
}

void rlogs_start(struct repl_shard *r)
{
    struct found f = {.r = r};

    table_grow(r);
    RPART_FOREACH (part, r)
        if (partition_state(part->p) >= PARTITION_OPEN)
            rlog_adopt_main(part);
    log_store_each(r->o.logs, note_found, &f);
    RPART_FOREACH (part, r) {
        find_young(&f, part->index, "queue");
        find_young(&f, part->index, "topic");
    }
    for (size_t i = 0; i < f.n; i++)
        adopt(rpart_find(r, f.keys[i].partition), &f.keys[i]);
    mem_free(f.keys);
}

void rlogs_stop(struct repl_shard *r)
{
    struct list *n;

    RPART_FOREACH (part, r) {
        while (!list_empty(&part->logs))
            rlog_drop(LIST_ENTRY(part->logs.next, struct rlog, node), false);
    }
    while ((n = list_pop_front(&r->opened)) != NULL)
        mem_free(LIST_ENTRY(n, struct opened_log, node));
    mem_free(r->hash);
    r->hash = NULL;
    r->hash_size = 0;
}

/* Its topic's settings may have changed. */
static void look_at_min_insync(struct rlog *l)
{
    uint32_t min_insync = topic_min_insync(l->part->r, &l->key);

    if (l->min_insync == min_insync)
        return;
    l->min_insync = min_insync;
    watermark_update(l);
}

#define ENGINE_END_US 10000000

/* The leader's engine deletes a queue's log itself, once its dead letters have left. */
static bool engine_ends_it(struct rlog *l)
{
    uint64_t now = replication_now_us();

    if (l->key.kind != LOG_QUEUE || l->part->role != PARTITION_LEADER || rpart_leads_standby(l->part) || log_failed(l->log) != 0)
        return false;
    if (l->gone_us == 0)
        l->gone_us = now;
    return now - l->gone_us < ENGINE_END_US;
}

static void open_and_report(struct rlog *l)
{
    if (rlog_open(l) != 0)
        return;
    rlog_flag(l);
    if (l->part->role == PARTITION_FOLLOWER)
        fetcher_report(l, true);
}

void rlog_receive(struct rpart *part, const struct log_key *key)
{
    struct rlog *l = rlog_get(part, key);

    part->discarded = part->discards = false;
    /* A standby's leader may fetch this copy, and only a role transition scans it after a crash. */
    part->step_wanted |= part->role == PARTITION_NONE && part->rec.link_role >= LINK_STANDBY;
    if (l->log == NULL)
        open_and_report(l);
}

/* Ids ascend, and only a standby can receive an old one. */
static bool was_deleted(const struct rlog *l)
{
    const struct topology *v = topology_view(l->part->r->o.topology);

    if (l->key.id >= v->next_id || v->link_role != LINK_SOURCE)
        return false;
    return l->key.kind == LOG_QUEUE ? topo_queue_by_id(v, l->key.id) == NULL : topo_topic_by_number(v, l->key.id) == NULL;
}

void rlogs_open_named(struct repl_shard *r)
{
    LIST_FOREACH_SAFE (n, &r->unnamed) {
        struct rlog *l = LIST_ENTRY(n, struct rlog, unnamed);

        CHECK(l->log == NULL && l->key.kind != LOG_MAIN);
        if (l->part->working != WORK_NONE || l->busy)
            continue;
        if (was_deleted(l))
            rlog_drop(l, false);
        else
            open_and_report(l);
    }
}

/* An engine has deleted the log, but the topology names it: a standby can get the same id again. The leader may
 * have sent records for the new log already, and sends no more until it gets a position. */
static void drop_deleted_log(struct rlog *l)
{
    struct rpart *part = l->part;
    struct log_key key = l->key;

    rlog_drop(l, false);
    if (part->role == PARTITION_FOLLOWER)
        open_and_report(rlog_get(part, &key));
}

/* Looks at up to `max` slots of the table: logs whose object is gone from the topology are let go, and those the topology has come to name are opened. */
void rlogs_sweep(struct repl_shard *r, unsigned max)
{
    for (unsigned i = 0; i < MIN_OF(max, r->hash_size); i++) {
        struct rlog *l = r->hash[r->sweep_at++ & (r->hash_size - 1)], *next;

        for (; l != NULL; l = next) {
            char *dir;

            next = l->hash_next;
            if (l->part->working != WORK_NONE || l->busy || l->key.kind == LOG_MAIN)
                continue;
            dir = dir_of(r, &l->key);
            if (dir == NULL) {
                if (l->log != NULL && !engine_ends_it(l))
                    rlog_drop(l, true);
            } else if (l->log == NULL) {
                open_and_report(l);
            } else if (l->log != NULL && log_failed(l->log) == ERR_NOT_FOUND) {
                drop_deleted_log(l);
            } else if (l->log != NULL && log_failed(l->log) == ERR_CORRUPT) {
                repair_look(l->part);
            } else if (l->log != NULL && l->key.kind == LOG_TOPIC) {
                look_at_min_insync(l);
                follow_topic_settings(l);
            }
            mem_free(dir);
        }
    }
}

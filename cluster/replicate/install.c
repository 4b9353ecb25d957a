/* Getting a snapshot or checkpoint from the leader (rule 3), when this log ends before the leader's begins.
 *
 *     wanted -> opening -> reading (a chunk at a time, written as it comes) -> installing, as work of the partition -> the log is asked for from S on
 *
 * A queue's checkpoint is also fetched alone: when its leader has dropped segments that this log would have to explain (rule 7), when this log was cut below its own, and when its own cannot be read. What it says to be settled goes
 * here, too.
 *
 * The log is busy meanwhile: what the leader sends for it is dropped, and its position is told when it is done. A broken transfer goes on where it was if the leader still has the same snapshot, and begins anew otherwise. At most
 * two at a time. Whoever follows another leader meanwhile gives up.
 *
 * In cache mode a follower gets the leader's keys in the same way, through scratch files; its log stays as it is (partition/cache_mode.h).
 *
 * An elected replica gets checkpoints from the others in the same way (pull.c). Its partition is
 * closed meanwhile, so it waits for no other transfer, and the pull decides about another try. */
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "base/diag.h"
#include "base/err.h"
#include "base/fileio.h"
#include "base/mem.h"
#include "base/scratch_file.h"
#include "cluster/replicate/link_private.h"
#include "cluster/replicate/private.h"
#include "kv/snapshot_cluster_id.h"
#include "metrics/metrics.h"
#include "partition/cache_mode.h"
#include "queue/queue.h"

#define CHUNK (256u << 10)
#define AT_ONCE 2
#define CALL_TIMEOUT_MS 30000
#define OPEN_TIMEOUT_MS 600000 /* the leader may have to make one first */
#define AGAIN_US 1000000
#define CHECKPOINT_MAX (1u << 30)

struct install {
    struct list node; /* r->installs */
    struct repl_shard *r;
    struct rlog *l;   /* NULL: given up; it ends when what is under way does */
    struct log_key key;
    uint32_t from;
    bool active, under_way, installing;
    bool seeds;   /* this node was being added when it began: the leader may throttle it, so it takes no place of the others */
    bool restart; /* the log begins anew at S; else a queue's checkpoint only explains what its leader has dropped */
    bool pulled;  /* for pull.c */
    bool keys;    /* a resynchronisation in cache mode */
    int64_t keys_end;
    struct bus_call call;
    struct bg_job job;
    uint64_t handle, size, pos, asked;
    int64_t start;    /* -1: not known yet */
    int fd;
    char *path;       /* a checkpoint's temporary file; owned */
    struct buf chunk;
    int err;
    uint64_t not_before_us;
};

static void go_on(struct install *i);

static void end(struct install *i)
{
    struct repl_shard *r = i->r;

    if (i->active)
        __atomic_sub_fetch(&r->all->installs_running[i->seeds], 1, __ATOMIC_RELAXED);
    if (i->fd >= 0)
        scratch_file_close(i->fd);
    if (i->l != NULL) {
        i->l->install = NULL;
        i->l->busy = false;
    }
    list_remove(&i->node);
    mem_free(i->path);
    buf_fini(&i->chunk);
    mem_free(i);
}

static void close_there(struct install *i)
{
    struct buf b = {0};

    if (i->handle == 0)
        return;
    buf_put_be64(&b, i->handle);
    replica_call(i->r, i->from, &i->key, BUS_SNAPSHOT_CLOSE, buf_slice(&b), 0, NULL);
    buf_fini(&b);
    i->handle = 0;
}

static void fail(struct install *i, int err)
{
    i->err = err;
    if (i->pulled)
        return;
    DIAG_EVERY(DIAG_WARN, "cannot fetch the leader's snapshot; retrying", "partition=%u kind=%u bytes=%llu of=%llu error=%s",
               i->key.partition, i->key.kind, (unsigned long long)i->pos, (unsigned long long)i->size, err_name(err));
    i->handle = 0;
    i->not_before_us = replication_now_us() + AGAIN_US;
}

/* ---- chunks -------------------------------------------------------------------------------------------------------------------- */

static void run_write(struct bg_job *job)
{
    struct install *i = CONTAINER_OF(job, struct install, job);

    i->err = scratch_file_write(i->fd, i->chunk.data, i->chunk.len, i->pos);
}

static void written(struct bg_job *job)
{
    struct install *i = CONTAINER_OF(job, struct install, job);

    __atomic_sub_fetch(&i->r->jobs, 1, __ATOMIC_ACQ_REL);
    i->under_way = false;
    if (i->err == 0)
        i->pos += i->chunk.len;
    else
        fail(i, i->err);
    go_on(i);
}

static void got_chunk(struct bus_call *c, int err, struct slice payload)
{
    struct install *i = CONTAINER_OF(c, struct install, call);

    i->under_way = false;
    if (err == 0 && payload.len != i->asked)
        err = ERR_MALFORMED;
    if (err != 0 || i->l == NULL || i->r->stopping) {
        if (err != 0)
            fail(i, err);
        go_on(i);
        return;
    }
    buf_clear(&i->chunk);
    buf_put_slice(&i->chunk, payload);
    i->job.run = run_write;
    i->job.done = written;
    i->job.reply_to = i->r->w;
    i->under_way = true;
    __atomic_add_fetch(&i->r->jobs, 1, __ATOMIC_ACQ_REL);
    bg_submit(i->r->o.workers, BG_TRANSFER, &i->job);
}

static void ask_chunk(struct install *i)
{
    struct buf b = {0};

    buf_put_be64(&b, i->handle);
    buf_put_uvarint(&b, i->pos);
    i->asked = MIN_OF((uint64_t)(i->from == SOURCE_NODE ? wan_client_response_max(i->r->source) : CHUNK), i->size - i->pos);
    buf_put_uvarint(&b, i->asked);
    i->call = (struct bus_call){.worker = i->r->w, .done = got_chunk};
    i->under_way = true;
    replica_call(i->r, i->from, &i->key, BUS_SNAPSHOT_READ, buf_slice(&b), CALL_TIMEOUT_MS, &i->call);
    buf_fini(&b);
}

/* ---- opening ---------------------------------------------------------------------------------------------------------------------- */

static int create(struct install *i, bool keep)
{
    char *dir;
    int err;

    if (i->fd >= 0)
        scratch_file_close(i->fd);
    i->fd = -1;
    if (i->keys)
        return scratch_file_create(i->r->o.data_dir, i->size, log_store_may_install(i->r->o.logs, i->size),
                                   &i->fd);
    if (i->key.kind == LOG_MAIN)
        return partition_snapshot_create(i->l->part->p, i->start, keep, &i->fd);
    dir = mem_printf("%s/%s", i->r->o.data_dir, log_dir(i->l->log));
    err = file_make_dirs(dir);
    mem_free(i->path);
    i->path = mem_printf("%s/checkpoint.tmp", dir);
    mem_free(dir);
    if (err != 0)
        return err;
    i->fd = open(i->path, O_RDWR | O_CREAT | O_CLOEXEC | (keep ? 0 : O_TRUNC), 0640);
    return i->fd < 0 ? ERR_IO : 0;
}

static void got_open(struct bus_call *c, int err, struct slice payload)
{
    struct install *i = CONTAINER_OF(c, struct install, call);
    struct reader rd = reader_of(payload);
    uint64_t handle = reader_be64(&rd), start = reader_uvarint(&rd), size = reader_uvarint(&rd);
    bool same;

    if (i->keys)
        i->keys_end = (int64_t)reader_uvarint(&rd);
    i->under_way = false;
    if (err == 0 && (rd.bad || start > INT64_MAX / 2 || (i->key.kind != LOG_MAIN && size > CHECKPOINT_MAX)))
        err = ERR_MALFORMED;
    if (err == 0 && !i->keys && !log_store_may_install(i->r->o.logs, size - MIN_OF(size, i->pos)))
        err = ERR_NOSPACE;
    if (err == 0 && i->l != NULL) {
        same = !i->keys && i->key.kind == LOG_MAIN && i->fd >= 0 && i->start == (int64_t)start && i->size == size;
        i->handle = handle;
        i->start = (int64_t)start;
        i->size = size;
        if (!same) {
            i->pos = 0;
            err = create(i, false);
        }
    }
    if (err != 0)
        fail(i, err);
    go_on(i);
}

static void ask_open(struct install *i)
{
    struct buf b = {0};

    log_key_put(&b, &i->key);
    if (i->keys)
        buf_put_uvarint(&b, (uint64_t)i->l->part->epoch);
    i->call = (struct bus_call){.worker = i->r->w, .done = got_open};
    i->under_way = true;
    replica_call(i->r, i->from, &i->key, BUS_SNAPSHOT_OPEN, buf_slice(&b), i->pulled ? CALL_TIMEOUT_MS : OPEN_TIMEOUT_MS, &i->call);
    buf_fini(&b);
}

/* ---- installing: work of the partition ---------------------------------------------------------------------------------------------- */

static int install_checkpoint(struct install *i)
{
    char *path = mem_printf("%.*s", (int)(strlen(i->path) - 4), i->path), *clean = mem_printf("%s.clean", path);
    char *dir = mem_printf("%s/%s", i->r->o.data_dir, log_dir(i->l->log));
    int err = fdatasync(i->fd) == 0 ? 0 : ERR_IO;

    if (err == 0 && unlink(clean) != 0 && errno != ENOENT)
        err = err_from_errno(errno);
    /* The leader had none: whatever lies here stands for another log's beginning. */
    if (err == 0 && i->size == 0)
        err = (unlink(path) == 0 || errno == ENOENT) && unlink(i->path) == 0 ? 0 : ERR_IO;
    else if (err == 0 && rename(i->path, path) != 0)
        err = err_from_errno(errno);
    if (err == 0)
        err = file_sync_dir(dir);
    if (err == 0 && i->restart)
        err = log_restart_at(i->l->log, i->start);
    i->l->covers_read = true;
    if (err == 0)
        i->l->covers = queue_checkpoint_covers(i->r->o.data_dir, i->key.partition, i->key.id);
    if (err == 0 && !i->restart)
        (void)queue_checkpoint_drop_dead(i->l->log, i->r->o.data_dir, i->key.partition, i->key.id);
    mem_free(dir);
    mem_free(path);
    mem_free(clean);
    return err;
}

/* A later snapshot here stands for what was lost (R13), and would be loaded in its place. */
static int install_snapshot(struct install *i)
{
    struct partition *p = i->l->part->p;
    int err = i->start < log_start(i->l->log) || i->from == SOURCE_NODE ? partition_prepare_cut(p, i->start) : 0;
    uint8_t cluster_id[16];

    topology_cluster_id(i->r->o.topology, cluster_id);
    if (err == 0 && i->from == SOURCE_NODE)
        err = kv_snapshot_adopt(i->fd, cluster_id);
    return err != 0 ? err : partition_snapshot_install(p, i->start, i->fd);
}

int install_run(struct rlog *l)
{
    struct install *i = l->install;

    if (i->keys)
        return partition_import_keys(l->part->p, &(struct resync_image){i->fd, i->start, i->keys_end, i->size});
    return i->key.kind == LOG_MAIN ? install_snapshot(i) : install_checkpoint(i);
}

static void finish(struct install *i, int err)
{
    struct rlog *l = i->l;
    bool pulled = i->pulled;

    if (err == 0)
        l->needs_checkpoint = false;
    if (err == 0 && i->restart)
        l->unproven = false;
    close_there(i);
    end(i);
    if (pulled)
        pull_installed(l, err);
    else
        follower_work_done(l);
}

void install_done(struct rlog *l, int err)
{
    struct install *i = l->install;

    if (err != 0)
        diag_error("a leader's snapshot could not be installed", "log=\"%s\" start=%lld error=%s", log_dir(l->log), (long long)i->start,
                   err_name(err));
    else
        metrics_add(METRIC_REPLICA_SNAPSHOTS, 1);
    finish(i, err);
    installs_tick(l->part->r); /* the next one need not wait for the timer */
}

/* ---- steps ------------------------------------------------------------------------------------------------------------------------------ */

static void go_on(struct install *i)
{
    if (i->under_way || i->r->stopping)
        return;
    CHECK(i->pos <= i->size);
    if (i->l == NULL) {
        close_there(i);
        end(i);
        return;
    }
    if (i->pulled && i->err != 0) {
        finish(i, i->err);
        return;
    }
    if (replication_now_us() < i->not_before_us)
        return; /* the tick comes back */
    if (i->handle == 0) {
        ask_open(i);
    } else if (i->pos < i->size) {
        ask_chunk(i);
    } else {
        close_there(i);
        i->installing = true;
        work_install(i->l);
    }
}

static struct install *add(struct rlog *l, uint32_t from, bool restart)
{
    struct repl_shard *r = l->part->r;
    struct install *i = mem_zalloc(sizeof(*i));

    i->r = r;
    i->l = l;
    i->restart = restart;
    i->key = l->key;
    i->from = from;
    i->fd = -1;
    i->start = -1;
    l->install = i;
    l->busy = true;
    list_push_back(&r->installs, &i->node);
    return i;
}

void install_want(struct rlog *l, bool restart)
{
    if (l->install != NULL) {
        l->install->restart |= restart;
        return;
    }
    add(l, l->part->leader, restart);
    installs_tick(l->part->r);
}

void install_want_keys(struct rlog *l)
{
    add(l, l->part->leader, false)->keys = true;
    installs_tick(l->part->r);
}

void install_pull(struct rlog *l, uint32_t from, bool restart)
{
    struct install *i = add(l, from, restart);

    i->pulled = i->active = true;
    __atomic_add_fetch(&i->r->all->installs_running[i->seeds], 1, __ATOMIC_RELAXED);
    go_on(i);
}

/* Its partition follows somebody else, or nobody. */
void install_cancel(struct rlog *l)
{
    struct install *i = l->install;

    if (i == NULL || i->installing)
        return; /* what is being installed is finished before the next step */
    i->l = NULL;
    l->install = NULL;
    l->busy = false;
    if (!i->active)
        end(i);
    else
        go_on(i);
}

/* It was ready to be installed, and is not any more. */
void install_drop(struct rlog *l)
{
    l->install->installing = false;
    l->install->under_way = false;
    end(l->install);
}

static uint64_t source_bit(const struct install *i)
{
    return UINT64_C(1) << i->from % 64;
}

/* Each leader gets one resynchronisation even beyond the limit: one that waits for a long script must not keep the partitions of the others out of sync. */
void installs_tick(struct repl_shard *r)
{
    uint64_t sources = 0;

    LIST_FOREACH(n, &r->installs)
    {
        const struct install *i = LIST_ENTRY(n, struct install, node);

        sources |= i->active ? source_bit(i) : 0;
    }
    LIST_FOREACH_SAFE(n, &r->installs)
    {
        struct install *i = LIST_ENTRY(n, struct install, node);

        if (!i->active) {
            i->seeds = seed_is(rpart_find(r, i->key.partition), r->node_id);
            if (ALOADX(&r->all->installs_running[i->seeds]) >= AT_ONCE && (!i->keys || (sources & source_bit(i))))
                continue;
            sources |= source_bit(i);
            i->active = true;
            __atomic_add_fetch(&r->all->installs_running[i->seeds], 1, __ATOMIC_RELAXED);
        }
        if (!i->installing)
            go_on(i);
    }
}

void installs_free(struct repl_shard *r)
{
    while (!list_empty(&r->installs))
        end(LIST_ENTRY(r->installs.next, struct install, node));
}

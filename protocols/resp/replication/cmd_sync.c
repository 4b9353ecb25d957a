/* SYNC: writes all keys that this node leads to an RDB file, for `redis-cli --rdb` and Redis replicas
 * (replica_feed.h).
 *
 * A background job writes an unnamed file, in time slices so that other jobs can run, and the worker sends
 * directly from that file. The job first lists each key of a partition exactly once and then writes the keys
 * one by one. A key that changes meanwhile appears with a value that it had at some point.
 *
 * A replica needs a point-in-time state. Keys that changed are therefore appended again as commands after the
 * file, in rounds as long as their number shrinks. The last round locks all partitions. */
#include <stdio.h>
#include <unistd.h>

#include "base/clock.h"
#include "base/diag.h"
#include "base/err.h"
#include "base/fileio.h"
#include "base/mem.h"
#include "base/thread.h"
#include "cluster/search/definitions.h"
#include "config/config.h"
#include "partition/slot_split.h"
#include "partition/standby.h"
#include "protocols/resp/cluster.h"
#include "protocols/resp/swapdb.h"
#include "protocols/resp/replication/rdb_serialize.h"
#include "protocols/resp/exec.h"
#include "protocols/resp/replication/replica_feed.h"
#include "protocols/resp/scripting/functions.h"
#include "protocols/resp/handlers.h"
#include "protocols/resp/primary/primary.h"
#include "protocols/resp/admin/monitor.h"
#include "rdb/crc64.h"
#include "rdb/rdb.h"

enum {
    SLICE_US = 50000,
    HOLD_US = 200, /* time limit for holding a partition's lock */
    STEP_KEYS = 16,
    WRITE_BYTES = 1 << 20,
    RETRY_US = 200,
    KEEPALIVE_US = 5000000,
    LAST_KEYS = 64, /* start the last round at this many changed keys or fewer */
};

enum { RDB_FIELD_TIMES = RDB_NO_FUNCTIONS << 1 }; /* a further bit of session.rdb */

struct sync_job {
    struct bg_job job;
    struct session *s; /* worker only; NULL once it has closed */
    struct resp_worker *w;
    int fd;
    uint32_t index, db;  /* the current partition and database */
    uint32_t next_db;    /* the next one in use in that partition */
    int64_t selected;    /* the database last selected in the file; -1: none */
    struct kv_walk walk; /* over the names */
    bool listed;         /* the key list is complete */
    struct buf names;    /* lslices */
    size_t at;           /* of the next one to write */
    struct buf out, value;
    uint64_t written, crc;
    uint64_t file_bytes;       /* size of the RDB part; 0 until it is complete */
    struct follower *follower; /* reference; NULL: only the file is wanted */
    struct strnode **changes;  /* this round's keys; owned, as are entries from `change` on */
    uint32_t changes_count, change, rounds;
    int err;
    bool ended;
    bool timed; /* include hash field TTLs */
    uint64_t silent_until_us;
    struct sync_end {
        struct log *log;
        int64_t end;
    } * ends;                          /* owned; per partition, the log offset that covers the file's data */
    uint32_t slot_version, partitions; /* at the start */
    struct db_permutation swaps;       /* resp_front.swaps when the first partition was entered */
    bool has_swaps;
};

static void free_changes(struct sync_job *j)
{
    while (j->change < j->changes_count)
        mem_free(j->changes[j->change++]);
    mem_free(j->changes);
}

static void job_free(struct sync_job *j)
{
    free_changes(j);
    follower_unref(j->follower);
    if (j->fd >= 0)
        close(j->fd);
    buf_fini(&j->names);
    buf_fini(&j->out);
    buf_fini(&j->value);
    mem_free(j->ends);
    mem_free(j);
}

/* ---- on a background thread ---- */

static int write_out(struct sync_job *j)
{
    const struct log_store *store = j->w->front->o.store;
    int err = store != NULL && !log_store_may_grow(store)
                  ? ERR_NOSPACE
                  : file_pwrite_all(j->fd, j->out.data, j->out.len, j->written);

    j->crc = crc64(j->crc, j->out.data, j->out.len);
    j->written += j->out.len;
    buf_clear(&j->out);
    return err;
}

static void add_name(struct slice key, enum kv_type type, void *arg)
{
    (void)type;
    buf_put_lslice(arg, key);
}

static void list_keys(struct sync_job *j, struct kv_ctx *kv, uint64_t until_us)
{
    while (!j->listed && clock_mono_us() < until_us) {
        enum kv_walk_step step = kv_walk_keys(kv, &j->walk, STEP_KEYS, add_name, &j->names);

        if (step == KV_WALK_RESTARTED)
            buf_clear(&j->names);
        j->listed = step == KV_WALK_END;
    }
}

static void write_keys(struct sync_job *j, struct kv_ctx *kv, uint64_t until_us)
{
    struct reader r = reader_of(slice_of(j->names.data + j->at, j->names.len - j->at));

    while (reader_left(&r) > 0 && clock_mono_us() < until_us) {
        struct slice key = reader_lslice(&r);
        enum kv_type type = dump_type(kv, key);

        j->at = (size_t)(r.p - j->names.data);
        if (type == KV_NONE)
            continue;
        buf_clear(&j->value);
        (j->timed ? dump_value : dump_value_untimed)(kv, key, type, &j->value);
        if (j->selected != j->db)
            rdb_put_database(&j->out, database_index(j->w->front, j->db));
        j->selected = j->db;
        rdb_put_key(&j->out, key, MAX_OF(kv_key_expire_time(kv, key), (int64_t)0), buf_slice(&j->value));
    }
}

static bool is_splitting(const struct sync_job *j, const struct partition_guard *guards, uint32_t n)
{
    for (uint32_t i = 0; i < n; i++)
        if (partition_has_foreign_keys(guards[i].p))
            return true;
    return j->slot_version != partitions_slot_version(j->w->front->o.partitions);
}

/* Returns ERR_BUSY to retry later, or ERR_NOT_LEADER if a partition's leader or slots changed. */
static int enter(struct sync_job *j, const uint32_t *indexes, uint32_t n, struct partition_guard *guards)
{
    struct partitions *ps = j->w->front->o.partitions;
    int err = n == 1 ? partition_enter(partitions_get(ps, indexes[0]), j->db, NULL, guards)
                     : partition_enter_set(ps, indexes, n, j->db, NULL, guards);

    if (err == 0 && is_splitting(j, guards, n)) {
        (void)(n == 1 ? partition_leave(guards) : partition_leave_set(ps, guards, n));
        return ERR_NOT_LEADER;
    }
    for (uint32_t i = 0; i < n; i++) {
        if (err == ERR_BUSY && partition_role(partitions_get(ps, indexes[i])) == PARTITION_PARKED)
            return ERR_NOT_LEADER;
        if (err == 0) {
            guards[i].kv.uses = KV_USES_UNTOLD;
            guards[i].kv.spares = true;
        }
    }
    if (err == ERR_BUSY)
        thread_sleep_us(RETRY_US);
    return err;
}

static int leave(struct sync_job *j, struct partition_guard *guards, uint32_t n)
{
    int err = n == 1 ? partition_leave(guards) : partition_leave_set(j->w->front->o.partitions, guards, n);

    for (uint32_t i = 0; i < n; i++)
        j->ends[partition_index(guards[i].p)] =
            (struct sync_end){guards[i].main, partition_guard_end(&guards[i])};
    return err;
}

/* Under a partition's lock. A file numbers the databases as they were at its start. A replica starts over after
 * a swap of keys instead, because the commands after its file use the current numbers. */
static uint32_t current_database(struct sync_job *j, uint32_t db)
{
    const struct db_permutation *now = &j->w->front->swaps;

    if (!j->has_swaps)
        j->swaps = *now;
    j->has_swaps = true;
    return j->follower != NULL ? db : permutation_current(now, permutation_original(&j->swaps, db));
}

/* Lists or writes some keys during one short hold of the partition's lock. */
static int export_some(struct sync_job *j)
{
    struct partition_guard g;
    uint64_t until;
    int err = enter(j, &j->index, 1, &g);

    if (err != 0)
        return err == ERR_BUSY ? 0 : err;
    until = clock_mono_us() + HOLD_US;
    g.kv.db = current_database(j, j->db);
    if (!j->listed)
        list_keys(j, &g.kv, until);
    else
        write_keys(j, &g.kv, until);
    j->next_db = j->db + 1;
    while (j->next_db < KV_DATABASES && kv_db_size(g.kv.kv, current_database(j, j->next_db)) == 0)
        j->next_db++;
    return leave(j, &g, 1);
}

static void next_database(struct sync_job *j)
{
    j->walk = (struct kv_walk){0};
    j->listed = false;
    j->at = 0;
    buf_clear(&j->names);
    j->db = j->next_db;
    if (j->db < KV_DATABASES)
        return;
    j->db = 0;
    j->index++;
}

static int end_file(struct sync_job *j)
{
    int err = write_out(j);

    j->ended = j->follower == NULL;
    j->selected = -1;
    rdb_put_end(&j->out, j->crc);
    j->file_bytes = j->written + j->out.len;
    return err != 0 ? err : write_out(j);
}

/* ---- keys that changed meanwhile ---- */

static struct slice name_of(const struct strnode *change)
{
    return slice_of(change->key.data + 1, change->key.len - 1);
}

static uint32_t partition_of(const struct sync_job *j, const struct strnode *change)
{
    return partitions_index_of_key(j->w->front->o.partitions, name_of(change));
}

/* Writes the current value of the next changed key and frees its entry. */
static void write_change(struct sync_job *j, struct kv_ctx *kv)
{
    struct strnode *change = j->changes[j->change++];
    struct reply r = {.out = &j->out, .proto = 2};
    struct slice key = name_of(change);
    enum kv_type type;

    kv->db = change->key.data[0];
    type = dump_type(kv, key);
    if (j->selected != kv->db) {
        reply_array(&r, 2);
        reply_bulk_str(&r, "SELECT");
        reply_bulk_int(&r, database_index(j->w->front, kv->db));
    }
    j->selected = kv->db;
    reply_array(&r, type == KV_NONE ? 2 : 6);
    reply_bulk_str(&r, type == KV_NONE ? "DEL" : "RESTORE");
    reply_bulk(&r, key);
    if (type != KV_NONE) {
        buf_clear(&j->value);
        (j->timed ? dump_value : dump_value_untimed)(kv, key, type, &j->value);
        rdb_payload_end(&j->value, 0);
        reply_bulk_int(&r, MAX_OF(kv_key_expire_time(kv, key), (int64_t)0));
        reply_bulk(&r, buf_slice(&j->value));
        reply_bulk_str(&r, "REPLACE");
        reply_bulk_str(&r, "ABSTTL");
    }
    mem_free(change);
}

static void add_change(struct strnode *n, void *arg)
{
    struct sync_job *j = arg;

    j->changes[j->changes_count++] = n;
}

/* Returns ERR_CLOSED if the replica was dropped. */
static int begin_round(struct sync_job *j)
{
    struct strmap changes;
    bool copies = follower_take_changes(j->follower, &changes);

    free_changes(j);
    j->changes = mem_alloc(sizeof(j->changes[0]) * (changes.count + 1));
    j->changes_count = j->change = 0;
    j->rounds++;
    strmap_each(&changes, add_change, j);
    strmap_fini(&changes);
    return copies ? 0 : ERR_CLOSED;
}

static bool is_elsewhere(const struct resp_front *f, uint32_t index)
{
    return partition_role(partitions_get(f->o.partitions, index)) < PARTITION_OPENING;
}

/* Cutover: no write can happen between the last keys and the feed's first command. */
static int last_round(struct sync_job *j)
{
    struct resp_front *f = j->w->front;
    uint32_t all = j->partitions, n = 0;
    uint32_t *indexes = mem_calloc(all, sizeof(indexes[0])), *places = mem_calloc(all, sizeof(places[0]));
    struct partition_guard *guards = mem_calloc(all, sizeof(guards[0]));
    int err;

    for (uint32_t i = 0; i < all; i++) {
        if (cluster_on(f) && is_elsewhere(f, i))
            continue;
        indexes[n++] = i;
        places[i] = n;
    }
    err = n == 0 ? ERR_NOT_LEADER : enter(j, indexes, n, guards);
    if (err == 0) {
        err = begin_round(j);
        while (err == 0 && j->change < j->changes_count) {
            uint32_t place = places[partition_of(j, j->changes[j->change])];

            if (place == 0)
                err = ERR_NOT_LEADER;
            else
                write_change(j, &guards[place - 1].kv);
        }
        if (err == 0 && !follower_go_live(j->follower))
            err = ERR_CLOSED;
        if (leave(j, guards, n) != 0)
            err = ERR_NOT_LEADER;
        j->ended = true;
    }
    mem_free(guards);
    mem_free(places);
    mem_free(indexes);
    return err == ERR_BUSY ? 0 : err != 0 ? err : write_out(j);
}

static int catch_up(struct sync_job *j)
{
    struct partition_guard g;
    uint32_t index, waiting;
    int err;

    if (j->change == j->changes_count) {
        waiting = follower_changes(j->follower);
        return waiting > LAST_KEYS && (j->rounds == 0 || waiting < j->changes_count) ? begin_round(j)
                                                                                     : last_round(j);
    }
    index = partition_of(j, j->changes[j->change]);
    err = enter(j, &index, 1, &g);
    if (err != 0)
        return err == ERR_BUSY ? 0 : err;
    write_change(j, &g.kv);
    return leave(j, &g, 1);
}

static void run(struct bg_job *job)
{
    struct sync_job *j = CONTAINER_OF(job, struct sync_job, job);
    struct resp_front *f = j->w->front;
    uint64_t until = clock_mono_us() + SLICE_US;

    while (j->err == 0 && !j->ended && clock_mono_us() < until) {
        if (j->file_bytes != 0)
            j->err = catch_up(j);
        else if (j->index == j->partitions)
            j->err = end_file(j);
        else if (cluster_on(f) && j->ends[j->index].log == NULL && is_elsewhere(f, j->index))
            j->index++; /* each node exports only the partitions it leads */
        else if (j->listed && j->at == j->names.len)
            next_database(j);
        else
            j->err = export_some(j);
        if (j->out.len >= WRITE_BYTES && j->err == 0)
            j->err = write_out(j);
    }
}

/* ---- on the worker ---- */

static void close_file(void *arg)
{
    close((int)(intptr_t)arg);
}

static void send_file(struct sync_job *j)
{
    struct reply r;
    char head[32];

    if (j->err == 0 && hold_wanted(j->w->front)) {
        hold_begin(j->s);
        hold_include_all_databases(j->w);
        for (uint32_t i = 0; i < j->partitions; i++)
            if (j->ends[i].log != NULL)
                hold_note(j->w, j->ends[i].log, j->ends[i].end, false);
    }
    r = session_reply(j->s);
    if (j->err == ERR_NOT_LEADER || (j->err == ERR_AGAIN && cluster_on(j->w->front))) {
        reply_error(&r, "ERR a partition changed its leader meanwhile: try again");
    } else if (j->err != 0) {
        reply_err(&r, j->err);
    } else {
        snprintf(head, sizeof(head), "$%llu\r\n", (unsigned long long)j->file_bytes);
        buf_put_str(r.out, head);
        conn_write_file(j->s->c, j->fd, 0, j->written, close_file, (void *)(intptr_t)j->fd);
        j->fd = -1;
    }
    if (j->w->hold != NULL)
        hold_arm(j->w);
}

/* Sends newlines as keepalives before the reply, as Redis does. */
static void send_keepalive(struct sync_job *j)
{
    uint64_t now = clock_mono_us();

    if (now < j->silent_until_us)
        return;
    if (j->silent_until_us != 0)
        conn_write(j->s->c, "\n", 1);
    j->silent_until_us = now + KEEPALIVE_US;
}

static void done(struct bg_job *job)
{
    struct sync_job *j = CONTAINER_OF(job, struct sync_job, job);
    struct session *s = j->s;

    if (s != NULL && j->err == 0 && !j->ended) {
        send_keepalive(j);
        bg_submit(j->w->front->o.workers, BG_SNAPSHOT, &j->job);
        return;
    }
    if (s != NULL) {
        s->sync = NULL;
        if (!conn_closing(s->c))
            send_file(j);
        if (j->follower != NULL &&
            j->err == 0) { /* it stays blocked: no reply may come between the commands */
            feed_start_stream(s);
        } else {
            feed_detach(s);
            session_unblock(s);
        }
    }
    job_free(j);
}

void sync_abandon(struct session *s)
{
    if (s->sync != NULL)
        s->sync->s = NULL;
}

static void warn_about_indexes(const struct resp_options *o)
{
    uint32_t count = o->search == NULL ? 0 : search_list_indexes(topology_view(o->topology), NULL);

    if (count != 0)
        diag_warn("resp: SYNC does not include search index definitions", "indexes=%u", count);
}

void cmd_sync(struct exec *x)
{
    const struct config *cfg = x->w->front->o.config;
    const char *dir = cfg == NULL ? "." : cfg->node_data_dir;
    struct sync_job *j;
    int fd;

    if (!(x->s->rdb & RDB_ONLY) &&
        (x->s->ctl || x->s->track != NULL || monitor_active(x->s) || session_is_subscribed(x->s))) {
        reply_error(&x->r, "ERR a follower needs a connection of its own on the RESP port");
        return;
    }
    if (!(x->s->rdb & RDB_NO_KEYS) && partitions_are_standby(x->w->front->o.partitions)) {
        reply_error(&x->r, "ERR this cluster is a standby: send SYNC to the source");
        return;
    }
    if (!(x->s->rdb & RDB_NO_KEYS) && primary_is_follower(x->w->front)) {
        reply_error(&x->r, "ERR this node is a replica: send SYNC to the primary");
        return;
    }
    if (!(x->s->rdb & RDB_NO_KEYS) && cluster_await_opening(x))
        return;
    fd = file_open_unnamed(dir);
    if (fd < 0) {
        reply_err(&x->r, fd);
        return;
    }
    if (!(x->s->rdb & RDB_NO_KEYS))
        warn_about_indexes(&x->w->front->o);
    j = mem_zalloc(sizeof(*j));
    j->s = x->s;
    j->w = x->w;
    j->fd = fd;
    j->selected = -1;
    j->timed = (x->s->rdb & (RDB_ONLY | RDB_FIELD_TIMES)) != 0;
    if (!(x->s->rdb & RDB_ONLY))
        j->follower = feed_attach(x->s, j->timed);
    j->slot_version = partitions_slot_version(x->w->front->o.partitions);
    j->partitions = partitions_key_count(x->w->front->o.partitions);
    j->ends = mem_calloc(j->partitions, sizeof(j->ends[0]));
    rdb_put_head(&j->out);
    if (!(x->s->rdb & RDB_NO_FUNCTIONS))
        functions_dump(x->w, &j->out);
    if (x->s->rdb & RDB_NO_KEYS)
        j->index = j->partitions;
    j->job.run = run;
    j->job.done = done;
    j->job.reply_to = x->w->worker;
    x->s->sync = j;
    session_block(x->s);
    x->outcome = EXEC_BLOCKED;
    bg_submit(x->w->front->o.workers, BG_SNAPSHOT, &j->job);
}

/* Options that redis-cli and replicas send before SYNC. Two are extensions. `rdb-only keys` omits functions,
 * because gomsgctl queries several nodes that all have the same ones. `capa field-times` adds hash field TTLs
 * to the file and the command stream. A propagated RESTORE lacks them, so gomsgctl fetches that key with
 * DUMP. */
void cmd_replconf(struct exec *x)
{
    int64_t port;

    if (x->argc % 2 == 0) {
        exec_syntax_error(x);
        return;
    }
    for (uint32_t i = 1; i < x->argc; i += 2) {
        if (exec_arg_is(x, i, "rdb-only")) {
            x->s->rdb = exec_arg_is(x, i + 1, "1")      ? RDB_ONLY
                        : exec_arg_is(x, i + 1, "keys") ? RDB_ONLY | RDB_NO_FUNCTIONS
                                                        : 0;
        } else if (exec_arg_is(x, i, "rdb-filter-only") &&
                   (x->argv[i + 1].len == 0 || exec_arg_is(x, i + 1, "functions"))) {
            x->s->rdb |= x->argv[i + 1].len == 0 ? RDB_NO_KEYS | RDB_NO_FUNCTIONS : RDB_NO_KEYS;
        } else if (exec_arg_is(x, i, "listening-port")) {
            if (!exec_arg_int(x, i + 1, &port))
                return;
            x->s->listening_port = (uint16_t)port;
        } else if (exec_arg_is(x, i, "capa")) {
            if (exec_arg_is(x, i + 1, "field-times"))
                x->s->rdb |= RDB_FIELD_TIMES;
        } else {
            reply_errorf(&x->r, "ERR Unrecognized REPLCONF option: %.*s",
                         (int)MIN_OF(x->argv[i].len, (size_t)128), (const char *)x->argv[i].data);
            return;
        }
    }
    reply_ok(&x->r);
}

/* Giving files to followers: snapshots and checkpoints to those too far behind (rule 3), and batches too long for an answer to a fetch.
 *
 *     open    a main log: its newest snapshot that the log continues, made when there is none; the log stays from its S on. A queue's log: its durable checkpoint, with where the log starts now; it may have none
 *             with an epoch behind the key (level 8): a new snapshot of the keys in memory, for cache mode; the answer ends with its E
 *     read    chunks by position, so that a broken transfer goes on where it was
 *     close   or forgotten after a minute without a read
 *
 * A long batch is opened by the answer that tells of it, and read the same way out of its segment. It is summed on its way, so that damage shows here and not only at who gets it.
 *
 * The files are opened once: what replaces them meanwhile changes nothing of what is sent. Opening and reading run on background threads. */
#include <errno.h>
#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/crc32c.h"
#include "base/diag.h"
#include "base/err.h"
#include "base/fileio.h"
#include "base/mem.h"
#include "base/rand.h"
#include "base/scratch_file.h"
#include "cluster/replicate/link_private.h"
#include "cluster/replicate/private.h"
#include "partition/cache_mode.h"

#define SHIPS_MAX 16
#define IDLE_US 60000000
#define HELD_MAX_US 15000000 /* half of the time after which a follower gives a read up */

struct ship {
    struct list node;
    uint64_t handle;
    uint32_t node_id;
    struct log_key key;
    int fd;
    int64_t start;
    uint64_t size, used_us;
    unsigned reading; /* background jobs that use fd */
    bool paid;        /* its reads are throttled while its node is being added (catchup_throttle.c) */
    uint64_t read_to;
    /* a batch */
    bool batch;
    struct log_span span;   /* where it lies; fd is its */
    struct batch_header header;
    int32_t epoch;          /* of who leads; -1: nobody does */
    uint64_t summed;        /* so far, by reads in order */
    uint32_t sum;
};

struct ships {
    struct repl_shard *r;
    struct list all;
    uint64_t next_handle;
    struct list held; /* of struct read_job: they wait for the throttle */
};

/* ---- opening ------------------------------------------------------------------------------------------------------------------ */

struct open_job {
    struct bg_job job;
    struct repl_shard *r;
    struct bus_request *req;
    uint32_t node_id;
    struct log_key key;
    struct log *log;  /* a queue's; borrowed: its partition keeps it while we are counted */
    char *path;       /* a queue's checkpoint */
    bool made;        /* a snapshot was made for it */
    bool keys;        /* a resynchronisation in cache mode */
    int32_t epoch;    /* of the follower that asks for one */
    int64_t keys_end;
    int err, fd;
    int64_t start;
    uint64_t size;
};

static void run_open(struct bg_job *job)
{
    struct open_job *o = CONTAINER_OF(job, struct open_job, job);
    struct stat st;

    if (o->keys)
        return; /* export_keys has done it */
    o->fd = -1;
    if (o->key.kind == LOG_MAIN) {
        o->err = partition_snapshot_open(partitions_get(o->r->o.partitions, o->key.partition), &o->fd, &o->start, &o->size);
        return;
    }
    o->fd = open(o->path, O_RDONLY | O_CLOEXEC);
    if (o->fd < 0 && errno == ENOENT)
        o->err = 0; /* nothing was dropped of it that a checkpoint would have to stand for */
    else if (o->fd < 0 || fstat(o->fd, &st) != 0)
        o->err = err_from_errno(errno);
    else
        o->size = (uint64_t)st.st_size;
}

static void export_keys(void *arg, int err)
{
    struct open_job *o = arg;
    struct resync_image image = {.fd = -1};

    o->err = err != 0 ? err : partition_export_keys(partitions_get(o->r->o.partitions, o->key.partition), o->epoch, &image);
    o->fd = image.fd;
    o->start = image.start;
    o->keys_end = image.end;
    o->size = image.bytes;
    bg_submit(o->r->o.workers, BG_SNAPSHOT, &o->job);
}

static void submit_open(struct open_job *o)
{
    __atomic_add_fetch(&o->r->jobs, 1, __ATOMIC_ACQ_REL);
    if (o->keys)
        partitions_between_snapshots(o->r->o.partitions, export_keys, o);
    else
        bg_submit(o->r->o.workers, BG_SNAPSHOT, &o->job);
}

static void end_open(struct open_job *o)
{
    mem_free(o->path);
    mem_free(o);
}

static void made_snapshot(void *arg, int err)
{
    struct open_job *o = arg;

    if (err != 0 && err != ERR_AGAIN)
        diag_warn("cannot create a snapshot for a follower", "partition=%u error=%s", o->key.partition, err_name(err));
    /* Whatever came of it, there is one now or there is not. */
    bg_submit(o->r->o.workers, BG_SNAPSHOT, &o->job);
}

/* What is left of a snapshot pins the log for a while. */
static void close_file(struct repl_shard *r, struct ship *s)
{
    if (s->fd < 0)
        return;
    scratch_file_close(s->fd);
    s->fd = -1;
    s->size = 0;
    __atomic_sub_fetch(&r->all->snapshots_open, 1, __ATOMIC_RELAXED);
}

/* A follower that is told of a batch, or opens a snapshot, has no more use for the one before: it goes when nobody reads it. */
static void retire(struct repl_shard *r, uint32_t node, const struct log_key *key, bool batch)
{
    LIST_FOREACH(n, &r->ships->all)
    {
        struct ship *s = LIST_ENTRY(n, struct ship, node);

        if (s->batch != batch || s->node_id != node || s->key.kind != key->kind || s->key.partition != key->partition || s->key.id != key->id || s->key.index != key->index)
            continue;
        s->handle = s->used_us = 0;
        if (!batch && s->reading == 0)
            close_file(r, s);
    }
}

static void opened(struct bg_job *job)
{
    struct open_job *o = CONTAINER_OF(job, struct open_job, job);
    struct repl_shard *r = o->r;
    struct buf b = {0};
    struct ship *s;

    if (o->err == ERR_NOT_FOUND && !o->made && !r->stopping) {
        o->made = true;
        partitions_snapshot(r->o.partitions, o->key.partition, made_snapshot, o); /* still counted */
        return;
    }
    __atomic_sub_fetch(&r->jobs, 1, __ATOMIC_ACQ_REL);
    if (o->err != 0) {
        bus_reply(r->o.bus, o->req, o->err, SLICE_NONE);
        end_open(o);
        return;
    }
    retire(r, o->node_id, &o->key, false);
    s = mem_zalloc(sizeof(*s));
    s->handle = ++r->ships->next_handle;
    s->node_id = o->node_id;
    s->key = o->key;
    s->fd = o->fd;
    s->paid = true;
    s->start = o->start;
    if (o->keys) { /* the follower goes on from the end of its own log */
        s->start = log_start(partition_main_log(rpart_find(r, o->key.partition)->p));
        partition_pin(rpart_find(r, o->key.partition)->p, s->start);
    }
    s->size = o->size;
    s->used_us = replication_now_us();
    list_push_back(&r->ships->all, &s->node);
    __atomic_add_fetch(&r->all->snapshots_open, s->fd >= 0, __ATOMIC_RELAXED);
    diag_info("sending a snapshot to a follower", "partition=%u kind=%u id=%llu node=%u start=%lld bytes=%llu", o->key.partition, o->key.kind,
              (unsigned long long)o->key.id, o->node_id, (long long)o->start, (unsigned long long)o->size);
    buf_put_be64(&b, s->handle);
    buf_put_uvarint(&b, (uint64_t)o->start);
    buf_put_uvarint(&b, o->size);
    if (o->keys)
        buf_put_uvarint(&b, (uint64_t)o->keys_end);
    bus_reply(r->o.bus, o->req, 0, buf_slice(&b));
    buf_fini(&b);
    end_open(o);
}

/* A follower gives a snapshot or checkpoint to its elected leader, which pulls before it opens. */
static bool serves(const struct rlog *l, uint32_t node)
{
    return rpart_leads(l->part) || (l->part->rec.leader == node && !l->busy);
}

static bool may_copy(const struct rlog *l, uint32_t node)
{
    return !l->busy && ((node & STANDBY_NODE_BIT) || record_member(&l->part->rec, node) >= 0);
}

void ship_handle_open(void *arg, const struct bus_peer *from, struct bus_request *req, struct slice payload)
{
    struct repl_shard *r = requests_shard(arg);
    struct reader rd = reader_of(payload);
    struct log_key key;
    struct open_job *o;
    struct rlog *l;
    int err = log_key_get(&rd, &key);

    l = err == 0 ? rlog_find(r, &key) : NULL;
    if (err == 0 && (l == NULL || l->log == NULL || !serves(l, from->node_id) || !may_copy(l, from->node_id)))
        err = ERR_NOT_LEADER;
    if (err == 0 && key.kind == LOG_TOPIC)
        err = ERR_INVALID; /* R13 serves those */
    if (err == 0 && (ALOADX(&r->all->snapshots_open) >= SHIPS_MAX || r->stopping))
        err = ERR_BUSY;
    if (err != 0) {
        bus_reply(r->o.bus, req, err, SLICE_NONE);
        return;
    }
    o = mem_zalloc(sizeof(*o));
    o->r = r;
    o->req = req;
    o->node_id = from->node_id;
    o->key = key;
    o->keys = key.kind == LOG_MAIN && reader_left(&rd) > 0;
    if (o->keys)
        o->epoch = (int32_t)reader_uvarint(&rd);
    if (key.kind == LOG_QUEUE) {
        o->path = mem_printf("%s/%s/checkpoint", r->o.data_dir, log_dir(l->log));
        o->start = log_start(l->log); /* before the checkpoint is opened: it may only cover more */
    }
    o->job.run = run_open;
    o->job.done = opened;
    o->job.reply_to = r->w;
    submit_open(o);
}

/* ---- reading ---------------------------------------------------------------------------------------------------------------------- */

#define SUM_FROM 21 /* what a batch's CRC covers */

uint64_t ship_batch(struct repl_shard *r, uint32_t node, const struct log_key *key, int32_t epoch, struct log_span *span, struct buf *ret_header)
{
    struct log_span head = *span;
    struct batch_header h;
    struct ship *s;

    head.len = BATCH_HEADER_SIZE;
    if (log_span_copy(&head, ret_header) != 0 || batch_header_read(ret_header->data, ret_header->len, &h) != 0 || h.length != span->len) {
        log_span_release(span);
        return 0;
    }
    retire(r, node, key, true);
    s = mem_zalloc(sizeof(*s));
    s->batch = true;
    s->handle = ++r->ships->next_handle;
    s->node_id = node;
    s->key = *key;
    s->epoch = epoch;
    s->header = h;
    s->span = *span;
    s->fd = span->fd;
    s->size = span->len;
    s->used_us = replication_now_us();
    list_push_back(&r->ships->all, &s->node);
    return s->handle;
}

/* What lies here is not what was appended, and it is still the log of who leads: this copy is damaged (D6). */
static void check_sum(struct repl_shard *r, const struct ship *s)
{
    struct rlog *l;

    if (s->summed != s->size || s->sum == s->header.crc || (l = rlog_find(r, &s->key)) == NULL || l->log == NULL || !rpart_leads(l->part) ||
        l->part->epoch != s->epoch || s->header.base_offset < log_start(l->log) || s->header.base_offset >= log_end(l->log))
        return;
    log_damaged(l->log, "a batch fails its CRC");
    repair_look(l->part);
}

struct read_job {
    struct bg_job job;
    struct list node; /* ships->held */
    uint64_t held_us;
    struct repl_shard *r;
    struct bus_request *req;
    struct ship *ship;
    uint64_t pos;
    size_t len;
    struct buf bytes;
    uint32_t sum; /* of a batch, behind these bytes */
    int err;
};

static void run_read(struct bg_job *job)
{
    struct read_job *j = CONTAINER_OF(job, struct read_job, job);

    size_t skip = j->pos >= SUM_FROM ? 0 : MIN_OF(j->len, (size_t)(SUM_FROM - j->pos));

    j->err = scratch_file_read(j->ship->fd, buf_reserve(&j->bytes, j->len), j->len, j->ship->span.pos + j->pos);
    if (j->err != 0)
        return;
    buf_advance(&j->bytes, j->len);
    if (j->ship->batch)
        j->sum = crc32c(j->sum, j->bytes.data + skip, j->len - skip);
}

static void read_done(struct bg_job *job)
{
    struct read_job *j = CONTAINER_OF(job, struct read_job, job);
    struct repl_shard *r = j->r;

    __atomic_sub_fetch(&r->jobs, 1, __ATOMIC_ACQ_REL);
    j->ship->reading--;
    if (j->err == 0 && j->ship->batch && j->pos == j->ship->summed) {
        j->ship->sum = j->sum;
        j->ship->summed += j->len;
        check_sum(r, j->ship);
    }
    if (j->ship->batch && j->pos + j->len == j->ship->size)
        j->ship->handle = j->ship->used_us = 0; /* that was the last of it; who did not get it is told again */
    bus_reply(r->o.bus, j->req, j->err, buf_slice(&j->bytes));
    buf_fini(&j->bytes);
    mem_free(j);
}

static struct ship *find(struct repl_shard *r, uint64_t handle, uint32_t node)
{
    LIST_FOREACH(n, &r->ships->all)
    {
        struct ship *s = LIST_ENTRY(n, struct ship, node);

        if (s->handle == handle && s->node_id == node)
            return s;
    }
    return NULL;
}

void ship_throttle(struct repl_shard *r, uint64_t handle, uint32_t node)
{
    struct ship *s = handle == 0 ? NULL : find(r, handle, node);

    if (s != NULL)
        s->paid = true;
}

static bool is_throttled(const struct repl_shard *r, const struct ship *s)
{
    return s->paid && seed_is(rpart_find(r, s->key.partition), s->node_id);
}

static void submit_read(struct read_job *j)
{
    if (is_throttled(j->r, j->ship))
        seed_pay(j->r, j->len);
    j->ship->read_to = j->pos + j->len;
    __atomic_add_fetch(&j->r->jobs, 1, __ATOMIC_ACQ_REL);
    bg_submit(j->r->o.workers, BG_TRANSFER, &j->job);
}

void ships_soon(struct repl_shard *r)
{
    LIST_FOREACH_SAFE(n, &r->ships->held)
    {
        struct read_job *j = LIST_ENTRY(n, struct read_job, node);

        if (!r->stopping && is_throttled(r, j->ship) && seed_must_wait(r) && replication_now_us() - j->held_us < HELD_MAX_US)
            continue;
        list_remove(n);
        submit_read(j);
    }
    if (!list_empty(&r->ships->held))
        replication_arm_soon(r);
}

void ships_measure(const struct rpart *part, uint32_t node, uint64_t *bytes, uint64_t *left)
{
    LIST_FOREACH(n, &part->r->ships->all)
    {
        const struct ship *s = LIST_ENTRY(n, struct ship, node);

        if (s->batch || s->node_id != node || s->key.partition != part->index)
            continue;
        *bytes += MAX_OF(s->size, s->read_to); /* one that was closed has no size any more */
        *left += s->size - MIN_OF(s->size, s->read_to);
    }
}

void ship_handle_read(void *arg, const struct bus_peer *from, struct bus_request *req, struct slice payload)
{
    struct repl_shard *r = requests_shard(arg);
    struct reader rd = reader_of(payload);
    uint64_t handle = reader_be64(&rd), pos = reader_uvarint(&rd), len = reader_uvarint(&rd);
    struct ship *s = rd.bad || handle == 0 ? NULL : find(r, handle, from->node_id);
    struct read_job *j;
    struct rlog *l;

    if (s == NULL || len == 0 || len > (s->batch ? PIECE_BYTES : LINK_READ_MAX) || pos > s->size || len > s->size - pos || r->stopping) {
        bus_reply(r->o.bus, req, s == NULL ? ERR_NOT_FOUND : ERR_INVALID, SLICE_NONE);
        return;
    }
    s->used_us = replication_now_us();
    s->reading++;
    if (s->batch && (l = rlog_find(r, &s->key)) != NULL)
        session_progress(l, from->node_id, pos + len);
    j = mem_zalloc(sizeof(*j));
    j->sum = pos == 0 ? 0 : s->sum;
    j->r = r;
    j->req = req;
    j->ship = s;
    j->pos = pos;
    j->len = (size_t)len;
    j->job.run = run_read;
    j->job.done = read_done;
    j->job.reply_to = r->w;
    if (is_throttled(r, s) && seed_must_wait(r)) {
        j->held_us = s->used_us;
        list_push_back(&r->ships->held, &j->node);
        replication_arm_soon(r);
        return;
    }
    submit_read(j);
}

/* ---- closing ------------------------------------------------------------------------------------------------------------------------ */

static void free_ship(struct repl_shard *r, struct ship *s)
{
    uint32_t partition = s->key.partition;
    int64_t pin = INT64_MAX;

    if (s->batch) {
        log_span_release(&s->span);
        list_remove(&s->node);
        mem_free(s);
        return;
    }
    close_file(r, s);
    list_remove(&s->node);
    if (s->key.kind == LOG_MAIN) {
        LIST_FOREACH(n, &r->ships->all)
        {
            struct ship *other = LIST_ENTRY(n, struct ship, node);

            if (!other->batch && other->key.kind == LOG_MAIN && other->key.partition == partition)
                pin = MIN_OF(pin, other->start);
        }
        partition_pin(rpart_find(r, partition)->p, INT64_MAX);
        if (pin != INT64_MAX)
            partition_pin(rpart_find(r, partition)->p, pin);
    }
    mem_free(s);
}

/* The pin stays for a while, until the follower fetches behind S: it goes with the ship when that was idle for long enough. */
void ship_handle_close(void *arg, const struct bus_peer *from, struct bus_request *req, struct slice payload)
{
    struct repl_shard *r = requests_shard(arg);
    struct reader rd = reader_of(payload);
    struct ship *s = find(r, reader_be64(&rd), from->node_id);

    (void)req;
    if (s == NULL || s->reading != 0 || s->fd < 0)
        return;
    if (s->batch) {
        free_ship(r, s);
        return;
    }
    close_file(r, s);
    s->used_us = replication_now_us();
}

void ships_tick(struct repl_shard *r, uint64_t now)
{
    LIST_FOREACH_SAFE(n, &r->ships->all)
    {
        struct ship *s = LIST_ENTRY(n, struct ship, node);

        if (s->reading == 0 && now - s->used_us > IDLE_US)
            free_ship(r, s);
    }
}

void ship_init(struct repl_shard *r)
{
    r->ships = mem_zalloc(sizeof(*r->ships));
    r->ships->r = r;
    list_init(&r->ships->all);
    list_init(&r->ships->held);
    /* Random, because a standby's request may reach the next leader. */
    rand_secure(&r->ships->next_handle, sizeof(r->ships->next_handle));
    r->ships->next_handle = (uint64_t)r->index << HANDLE_SHARD_SHIFT | r->ships->next_handle >> 16;
}

void ship_free(struct repl_shard *r)
{
    while (!list_empty(&r->ships->all))
        free_ship(r, LIST_ENTRY(r->ships->all.next, struct ship, node));
    mem_free(r->ships);
}

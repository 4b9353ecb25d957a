/* Verifies and restores a backup; see restore.h.
 *
 * Logs are written through the follower append path, so they keep their offsets and epochs and get this
 * build's log manifest and the new identity. node.id is written first and raft/ last; a node rejects a
 * directory that has only one of them. */
#include "cluster/backup/restore.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <ftw.h>
#include <openssl/evp.h>
#include <stdio.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/err.h"
#include "base/fileio.h"
#include "base/mem.h"
#include "cluster/topology/redis_stream_topic.h"
#include "cluster/topology/tiered_topics.h"
#include "cluster/topology/topic_move.h"
#include "cluster/topology/from_backup.h"
#include "cluster/topology/slot_map.h"
#include "kv/snapshot_cluster_id.h"
#include "log/shared_body.h"
#include "log/topic_compaction.h"
#include "log/trimmed_outbox_dedup.h"
#include "partition/partition.h"
#include "stream/txn_coordinator.h"

#define PID_FILE "gomsgd.pid"
#define RAFT_UNFINISHED "raft.unfinished"

enum { TOPIC_NAME_MAX = 249, SEGMENT_SLACK = 1 << 20 };

struct restore {
    const struct restore_source *from;
    struct buf *why;
    struct topo_state state;
    struct identity identity;
    const char *data_dir;    /* NULL: verify only */
    struct log_store *store; /* owned */
    int err;
    /* the current log */
    struct log *log;
    bool is_queue, purged;
    int state_fd;
    uint64_t state_pos;
};

/* ---- one log ---- */

static int add_progress(void *arg, struct slice bytes)
{
    const struct restore *r = arg;

    r->from->progress(r->from->arg, bytes.len);
    return 0;
}

static int write_bodies(struct restore *r, struct slice batches, struct body_set *held)
{
    struct body_ref_iter it;
    struct body_ref ref;
    struct buf bytes = {0};
    int err = 0;

    for (body_ref_iter_init(&it, batches); err == 0 && body_ref_iter_next(&it, &ref);) {
        struct shared_body *body = body_set_add(held, r->store, ref);

        if (body != NULL && shared_body_is_ready(body))
            continue;
        buf_clear(&bytes);
        err = body == NULL ? ERR_CORRUPT
                           : folder_read_body(r->from->folder, r->from->manifest, ref, &bytes, r->why);
        if (err == 0)
            err = shared_body_put(body, buf_slice(&bytes));
        (void)add_progress(r, buf_slice(&bytes));
    }
    buf_fini(&bytes);
    return err;
}

static int append_chunk(void *arg, struct slice batches)
{
    struct restore *r = arg;
    struct body_set bodies = {0};
    int64_t end;
    int err;

    if (batches.len == 0)
        return 0;
    r->purged |= batches_were_purged(batches);
    (void)add_progress(r, batches);
    err = r->is_queue ? write_bodies(r, batches, &bodies) : 0;
    if (err == 0)
        err = log_append_replica(r->log, batches.data, batches.len, &end);
    body_set_fini(&bodies);
    return err;
}

static int write_chunk(void *arg, struct slice bytes)
{
    struct restore *r = arg;

    r->state_pos += bytes.len;
    (void)add_progress(r, bytes);
    return file_pwrite_all(r->state_fd, bytes.data, bytes.len, r->state_pos - bytes.len);
}

static int read_piece(struct restore *r, const struct backup_log *l, const struct backup_piece *p,
                      folder_chunk_fn *fn)
{
    return folder_read(r->from->folder, r->from->manifest, l, p, fn, r, r->why);
}

static int write_state(struct restore *r, const struct backup_log *l, const struct backup_piece *p)
{
    char *within = backup_state_path(l, log_dir(r->log), p->base);
    char *path = mem_printf("%s/%s", r->data_dir, within), *slash = strrchr(path, '/');
    int err;

    *slash = '\0';
    err = file_make_dirs(path);
    *slash = '/';
    r->state_pos = 0;
    r->state_fd = err != 0 ? -1 : open(path, O_RDWR | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
    if (err == 0)
        err = r->state_fd < 0 ? err_from_errno(errno) : read_piece(r, l, p, write_chunk);
    if (err == 0 && l->kind == LOG_MAIN)
        err = kv_snapshot_adopt(r->state_fd, r->identity.cluster_id);
    if (r->state_fd >= 0)
        close(r->state_fd);
    mem_free(path);
    mem_free(within);
    return err;
}

/* Appends the batch at `offset`, in the new cluster's first epoch. */
static int append_own(struct restore *r, struct batch_builder *b, int64_t offset)
{
    struct slice batch = batch_finish(b);
    int64_t end;
    int err;

    batch_assign(b->bytes.data, offset, log_epoch(r->log));
    err = log_append_replica(r->log, batch.data, batch.len, &end);
    batch_builder_fini(b);
    return err;
}

/* Producers and consumers have continued since the backup. A main log therefore records that writes were
 * lost, which aborts open transactions and fences their producers. A queue records that all its messages may
 * have been delivered. */
static int write_end(struct restore *r, const struct backup_log *l)
{
    struct batch_builder b = {0};
    struct effects fx = {.batch = &b,
                         .now_ms = MAX_OF(r->from->manifest->time_ms, log_last_timestamp(r->log))};

    if (l->kind == LOG_MAIN) {
        struct kv_ctx c = {.kv = kv_new(NULL), .fx = &fx, .db = KV_DB_INTERNAL, .now_ms = fx.now_ms};

        batch_begin(&b, fx.now_ms);
        txn_begin_era(&c, log_epoch(r->log));
        kv_free(c.kv);
    } else if (l->kind == LOG_QUEUE) {
        uint8_t end[VARINT_MAX];

        batch_begin(&b, fx.now_ms);
        effect_add(&fx, EFFECT_QUEUE_RESERVE, 0, SLICE_NONE,
                   slice_of(end, uvarint_put(end, (uint64_t)l->end)));
    } else {
        return 0;
    }
    return append_own(r, &b, l->end);
}

/* Preserves segment boundaries, so that retention deletes in the same units. */
static int write_segments(struct restore *r, const struct backup_log *l, size_t first)
{
    const struct backup_piece *pieces = r->from->manifest->pieces;
    size_t end = l->first + l->count;
    int64_t base = first < end ? pieces[first].base : l->end;
    int err = base == 0 ? 0 : log_restart_at(r->log, base);

    for (size_t i = first; i < end && err == 0; i++) {
        err = read_piece(r, l, &pieces[i], append_chunk);
        if (err == 0 && i + 1 < end)
            err = log_seal(r->log);
    }
    if (err == 0)
        err = write_end(r, l);
    log_senders_import(r->log, manifest_senders(r->from->manifest, l));
    return err != 0 ? err : log_advance_start(r->log, l->start);
}

static int write_log(struct restore *r, const struct backup_log *l, const char *dir)
{
    const struct backup_piece *pieces = r->from->manifest->pieces;
    bool has_state = l->count != 0 && pieces[l->first].role == PIECE_STATE;
    struct log_options o = {.kind = l->kind, .dir = dir, .log_id = l->id, .segment_bytes = SEGMENT_SLACK};
    int err;

    for (size_t i = l->first + has_state; i < l->first + l->count; i++)
        o.segment_bytes = MAX_OF(o.segment_bytes, pieces[i].bytes + SEGMENT_SLACK);
    r->log = NULL;
    r->is_queue = l->kind == LOG_QUEUE;
    r->purged = false;
    err = log_open(r->store, &o, &r->log);
    if (err == 0) {
        /* A standalone node resumes in the log manifest's epoch, which must not be older than that of the
         * batches. */
        log_set_epoch(r->log, topo_partition_at(&r->state.v, l->partition)->epoch);
        err = write_segments(r, l, l->first + has_state);
    }
    if (err == 0 && r->from->nodes > 1) /* readers need not wait until the other replicas have started */
        log_set_replicated(r->log, true, log_end(r->log));
    /* Producer state is rebuilt if markers were purged from the log; see LOG_PRODUCERS_FILE. */
    if (err == 0 && has_state)
        err = r->purged ? read_piece(r, l, &pieces[l->first], add_progress)
                        : write_state(r, l, &pieces[l->first]);
    if (r->log != NULL)
        log_close(r->log);
    return err;
}

/* ---- all logs in the topology ---- */

static bool is_local(const struct restore *r, uint32_t partition)
{
    const struct topo_partition *p = topo_partition_at(&r->state.v, partition);

    return p != NULL && topo_is_replica(p, r->identity.node_id);
}

static bool visit(struct restore *r, enum log_kind kind, uint64_t id, uint32_t partition,
                  const struct topo_topic *topic, uint32_t index)
{
    const struct manifest *m = r->from->manifest;
    const struct backup_log *l = manifest_find(m, kind, id);
    char *dir;

    if (l == NULL) /* nothing was ever written to it */
        return true;
    dir = topic == NULL ? backup_log_dir(l, SLICE_NONE, 0)
                        : backup_log_dir(l, topic->name, topo_topic_first_home(topic, index));
    if (l->partition != partition &&
        (topic == NULL || topic->moves.len == 0)) /* it may have moved just after */
        r->err = ERR_CORRUPT;
    else if (r->data_dir != NULL && is_local(r, partition))
        r->err = write_log(r, l, dir);
    for (size_t i = 0; r->data_dir == NULL && i < l->count && r->err == 0; i++)
        r->err = read_piece(r, l, &m->pieces[l->first + i], add_progress);
    if (r->err != 0 && r->why->len == 0)
        buf_printf(r->why, "%s: %s", dir, err_text(r->err));
    mem_free(dir);
    return r->err == 0;
}

static bool visit_queue(const struct topo_queue *q, void *arg)
{
    return visit(arg, LOG_QUEUE, q->id, q->partition, NULL, 0);
}

/* The name is validated because it becomes part of a path. */
static bool is_topic_name(struct slice name)
{
    for (size_t i = 0; i < name.len; i++) {
        if (name.data[i] == '/' || name.data[i] < ' ')
            return false;
    }
    return name.len != 0 && name.len <= TOPIC_NAME_MAX;
}

static bool visit_topic(const struct topo_topic *t, void *arg)
{
    struct restore *r = arg;

    if (!is_topic_name(t->name) || t->partitions > backup_topic_log_id(1, 0)) {
        buf_put_str(r->why, "the backup's topology contains an invalid topic");
        r->err = ERR_CORRUPT;
    }
    for (uint32_t i = 0; i < t->partitions && r->err == 0; i++)
        visit(r, LOG_TOPIC, backup_topic_log_id(t->id, i), topo_topic_home(t, i), t, i);
    return r->err == 0;
}

static int visit_all(struct restore *r)
{
    for (uint32_t i = 0; i < r->state.v.total_partitions && r->err == 0; i++)
        visit(r, LOG_MAIN, i, i, NULL, 0);
    if (r->err == 0)
        topo_each_queue_and_hidden(&r->state.v, visit_queue, r);
    if (r->err == 0)
        topo_each_topic(&r->state.v, visit_topic, r);
    return r->err;
}

static void count_remote(uint64_t topic_id, uint32_t index, const struct tier_state *state, void *bytes)
{
    (void)topic_id;
    (void)index;
    *(uint64_t *)bytes += state->bytes;
}

static bool count_queue(const struct topo_queue *q, void *count)
{
    (void)q;
    ++*(uint64_t *)count;
    return true;
}

/* The cluster id is a hash of the shared text, the backup and the converted topology. Parts that differ in any of
 * these, for example because of another version of this program, therefore reject each other. */
static void convert_to_part(struct restore *r)
{
    struct restore_part part = {.index = r->from->node - 1, .count = r->from->nodes};
    uint8_t digest[EVP_MAX_MD_SIZE];
    struct topo_state trial = {0};
    struct buf inputs = {0};

    buf_put_lslice(&inputs, r->from->shared_id);
    manifest_encode(r->from->manifest, false, &inputs);
    CHECK(topo_state_decode(&trial, buf_slice(&r->from->manifest->topology)) == 0);
    topo_from_backup_part(&trial, &part, &r->identity);
    topo_state_encode(&trial.v, &inputs);
    topo_state_free(&trial);
    CHECK(EVP_Digest(inputs.data, inputs.len, digest, NULL, EVP_sha256(), NULL) == 1);
    buf_fini(&inputs);
    memcpy(part.cluster_id, digest, sizeof(part.cluster_id));
    topo_from_backup_part(&r->state, &part, &r->identity);
}

static int read_topology(struct restore *r, struct backup_contents *ret)
{
    const struct manifest *m = r->from->manifest;
    int err = topo_state_decode(&r->state, buf_slice(&m->topology));

    if (err == 0 && r->state.v.total_partitions != m->partitions)
        err = ERR_CORRUPT;
    if (err != 0) {
        buf_printf(r->why, "the backup's topology: %s", err_text(err));
        return err;
    }
    if (r->from->nodes > 1)
        convert_to_part(r);
    else
        topo_from_backup(&r->state, &r->identity);
    *ret = (struct backup_contents){.topics = r->state.v.topics.count, .users = r->state.v.users.count};
    ret->partitions_option = topo_general_partitions(&r->state.v);
    topo_each_queue(&r->state.v, SLICE_NONE, count_queue, &ret->queues);
    topo_each_tier_state(&r->state.v, count_remote, &ret->remote_bytes);
    return 0;
}

int backup_verify(const struct restore_source *from, struct buf *why, struct backup_contents *ret)
{
    struct restore r = {.from = from, .why = why};
    int err = read_topology(&r, ret);

    if (err == 0)
        err = visit_all(&r);
    for (size_t i = 0; i < from->manifest->log_count && err == 0; i++) {
        const struct backup_log *l = &from->manifest->logs[i];

        if (l->kind == BACKUP_BODY)
            err = read_piece(&r, l, &from->manifest->pieces[l->first], add_progress);
    }
    topo_state_free(&r.state);
    return err;
}

/* ---- the data directory ---- */

static int write_logs(struct restore *r)
{
    struct log_store_options o = {.data_dir = r->data_dir, .level = r->identity.level};
    int err;

    memcpy(o.cluster_id, r->identity.cluster_id, sizeof(o.cluster_id));
    err = log_store_open(&o, NULL, &r->store);
    if (err != 0)
        return err;
    err = visit_all(r);
    if (err == 0)
        err = log_store_sync(r->store);
    log_store_close(r->store);
    return err;
}

static struct stat owner; /* nftw has no argument */

static int chown_one(const char *path, const struct stat *st, int flag, struct FTW *at)
{
    (void)st, (void)flag, (void)at;
    return lchown(path, owner.st_uid, owner.st_gid);
}

/* When root runs the restore, chown the files to the directory's owner, the user that the server runs as. */
static int chown_tree(const char *data_dir, int fd)
{
    char *itself = mem_printf("%s/.", data_dir); /* the name may be a link */
    bool done = fstat(fd, &owner) == 0 &&
                (geteuid() != 0 || owner.st_uid == 0 || nftw(itself, chown_one, 16, FTW_PHYS) == 0);
    int err = done ? 0 : err_from_errno(errno);

    mem_free(itself);
    return err;
}

static int fill(struct restore *r, int fd)
{
    char *raft = mem_printf("%s/" RAFT_UNFINISHED, r->data_dir);
    int err = identity_save(r->data_dir, &r->identity);

    if (err == 0)
        err = write_logs(r);
    if (err == 0)
        err = topo_from_backup_write(&r->state.v, &r->identity, raft);
    if (err == 0)
        err = chown_tree(r->data_dir, fd);
    if (err == 0 && (syncfs(fd) != 0 || renameat(fd, RAFT_UNFINISHED, fd, "raft") != 0 || fsync(fd) != 0))
        err = err_from_errno(errno);
    mem_free(raft);
    return err;
}

/* The directory was empty and is locked, so all its contents are ours. node.id is removed last, so that no
 * node starts on the remains. */
static void clear_dir(const char *data_dir, int fd)
{
    DIR *d = opendir(data_dir);

    for (struct dirent *e; d != NULL && (e = readdir(d)) != NULL;) {
        char *path = mem_printf("%s/%s", data_dir, e->d_name);

        if (e->d_name[0] != '.' && strcmp(e->d_name, "lost+found") != 0 && strcmp(e->d_name, "node.id") != 0)
            (void)file_remove_tree(path);
        mem_free(path);
    }
    if (d != NULL)
        closedir(d);
    unlinkat(fd, "node.id", 0);
}

/* Takes the lock that a node takes. Returns its descriptor, or ERR_*. */
static int lock_dir(const char *data_dir, int fd, struct buf *why)
{
    int lock;

    if (!backup_dir_is_empty(fd, PID_FILE)) {
        buf_printf(why, "%s is not empty: stop its node, and move its contents elsewhere", data_dir);
        return ERR_NOT_EMPTY;
    }
    lock = openat(fd, PID_FILE, O_RDWR | O_CREAT | O_NOFOLLOW | O_CLOEXEC, 0600);
    if (lock < 0)
        return err_from_errno(errno);
    if (flock(lock, LOCK_EX | LOCK_NB) == 0 && backup_dir_is_empty(fd, PID_FILE))
        return lock;
    close(lock);
    return ERR_IN_USE;
}

static int restore_into(struct restore *r)
{
    int fd, lock, err = file_make_dirs_durable(r->data_dir);

    if (err != 0)
        return err;
    fd = open(r->data_dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (fd < 0)
        return err_from_errno(errno);
    lock = lock_dir(r->data_dir, fd, r->why);
    err = lock < 0 ? lock : fill(r, fd);
    if (lock >= 0 && err != 0)
        clear_dir(r->data_dir, fd);
    if (lock >= 0)
        close(lock);
    close(fd);
    return err;
}

int backup_restore(const struct restore_source *from, const char *data_dir, struct buf *why,
                   struct backup_contents *ret, struct identity *ret_identity)
{
    struct restore r = {.from = from, .why = why, .data_dir = data_dir};
    int err = read_topology(&r, ret);

    if (err == 0)
        err = restore_into(&r);
    if (err != 0 && why->len == 0)
        buf_printf(why, "%s: %s", data_dir, err_text(err));
    *ret_identity = r.identity;
    topo_state_free(&r.state);
    return err;
}

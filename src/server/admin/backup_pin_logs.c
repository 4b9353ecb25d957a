/* Pins this node's logs for a backup; see backup_pin_logs.h.
 *
 * A log's segments are hard-linked before its checkpoint or snapshot, so that file covers every segment that
 * was already deleted. The log's end offset is read last, so the file is not ahead of it.
 *
 * No shared body is deleted from before the first link until the end, when all of them are linked. */
#include "server/admin/backup_pin_logs.h"

#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/clock.h"
#include "base/diag.h"
#include "base/err.h"
#include "base/mem.h"
#include "base/vec.h"
#include "cluster/backup/directory.h"
#include "cluster/topology/partition.h"
#include "cluster/topology/redis_stream_topic.h"
#include "cluster/topology/topic_move.h"
#include "cluster/topology/state.h"
#include "server/shovel/shovel.h"
#include "log/shared_body.h"
#include "log/trimmed_outbox_dedup.h"
#include "log/trimmed_producers.h"
#include "partition/backup_pause.h"
#include "partition/purpose.h"

enum { TAKE_TRIES = 16, COMMIT_MS = 10000, COMMIT_POLL_US = 2000, HANDOVER_MS = 3000, RENEW_MS = 10000 };

struct entry {
    struct backup_log info;
    char *dir; /* owned */
    struct pinned_log kept;
    struct pinned_file state;
    struct buf senders;
    bool has_state;
    bool deleted; /* before the backup point */
};

struct pinned_body {
    struct body_ref ref;
    uint64_t file;
};

struct backup_point {
    struct server *server;
    struct log_pins *files; /* owned */
    uint32_t *led;          /* owned: the partitions, ascending */
    uint32_t led_count;
    int32_t *epochs;       /* owned: by partition; 0: another node leads */
    struct entry *entries; /* owned; the first `sorted` by kind and id */
    size_t count, cap, sorted;
    uint64_t listed_index;     /* index of the view that the entries come from */
    uint64_t index;            /* index of the view in the manifest */
    uint64_t topic_move_index; /* when the logs were first listed */
    bool begun, bodies_are_frozen;
    struct buf bodies; /* of struct pinned_body */
    struct manifest manifest;
};

/* ---- listing the logs ---- */

static int compare_entries(const void *left, const void *right)
{
    const struct backup_log *a = &((const struct entry *)left)->info,
                            *b = &((const struct entry *)right)->info;

    if (a->kind != b->kind)
        return a->kind < b->kind ? -1 : 1;
    return a->id < b->id ? -1 : a->id > b->id;
}

static void add(struct backup_point *c, struct backup_log info, struct slice topic, uint32_t topic_first_home)
{
    struct entry e = {.info = info};

    if (info.partition >= c->manifest.partitions || c->epochs[info.partition] == 0 ||
        (c->sorted != 0 && bsearch(&e, c->entries, c->sorted, sizeof(e), compare_entries) != NULL))
        return;
    VEC_RESERVE(c->entries, c->count, c->cap, 64);
    e.dir = backup_log_dir(&info, topic, topic_first_home);
    c->entries[c->count++] = e;
}

static bool add_queue(const struct topo_queue *q, void *arg)
{
    if (q->durable && !q->exclusive && !q->stream)
        add(arg, (struct backup_log){.kind = LOG_QUEUE, .id = q->id, .partition = q->partition}, SLICE_NONE,
            0);
    return true;
}

static bool add_topic(const struct topo_topic *t, void *arg)
{
    struct backup_point *c = arg;

    for (uint32_t i = 0; i < t->partitions; i++) {
        uint32_t partition = topo_topic_home(t, i);

        add(c,
            (struct backup_log){
                .kind = LOG_TOPIC, .id = backup_topic_log_id(t->id, i), .partition = partition},
            t->name, topo_topic_first_home(t, i));
    }
    return true;
}

static void list_logs(struct backup_point *c)
{
    const struct topology *v = topology_pin(c->server->topology);

    if (!c->begun || v->index != c->listed_index) {
        c->listed_index = v->index;
        topo_each_queue_and_hidden(v, add_queue, c);
        topo_each_topic(v, add_topic, c);
    }
    topology_unpin(c->server->topology);
    if (c->count != c->sorted)
        qsort(c->entries, c->count, sizeof(*c->entries), compare_entries);
    c->sorted = c->count;
}

/* Runs after the end offsets are read, so this view refers to no log that was found deleted. */
static bool record_topology(struct backup_point *c)
{
    const struct topology *v = topology_pin(c->server->topology);
    bool same_partitions =
        v->total_partitions == c->manifest.partitions && v->topic_move_index == c->topic_move_index;

    if (!c->begun || v->index != c->index) {
        c->index = v->index;
        c->manifest.level = v->level;
        buf_clear(&c->manifest.topology);
        topo_state_export(v, shovel_value_for_backup, c->server->config, &c->manifest.topology);
    }
    topology_unpin(c->server->topology);
    return same_partitions;
}

/* ---- one log ---- */

/* Opens through the stream table, which detects a directory that belongs to a newer topic. */
static int open_topic(struct server *s, const struct entry *e, struct log **ret)
{
    const char *name = strrchr(e->dir, '/') + 1, *dash = strrchr(name, '-');
    uint32_t index = (uint32_t)strtoul(dash + 1, NULL, 10);
    struct stream_place place = {.topic_id = e->info.id / backup_topic_log_id(1, 0),
                                 .topic = slice_of(name, (size_t)(dash - name)),
                                 .index = index,
                                 .partition = e->info.partition};

    return stream_open_log(s->streams, &place, ret);
}

/* Opens an on-disk log that has not been used since startup. */
static int open_unused_log(struct server *s, struct entry *e)
{
    char *path = mem_printf("%s/%s", s->config->node_data_dir, e->dir);
    const struct log_options o = {.kind = e->info.kind, .dir = e->dir, .log_id = e->info.id};
    struct log *l = NULL;
    int err = ERR_NOT_FOUND;

    if (access(path, F_OK) == 0 || log_is_known(s->logs, e->dir))
        err = e->info.kind == LOG_TOPIC ? open_topic(s, e, &l) : log_open(s->logs, &o, &l);
    if (err == 0)
        err = log_recover(l);
    if (err == 0)
        pinned_log_find(&e->kept, s->logs, e->dir, e->info.id);
    if (l != NULL)
        log_close(l);
    mem_free(path);
    return err == ERR_NOT_FOUND ? 0 : err;
}

static int pin_state(struct backup_point *c, struct entry *e)
{
    int64_t base = 0;
    char *path;
    int err = 0;

    e->has_state = false;
    if (e->info.kind == LOG_MAIN)
        err = partition_snapshot_start(partitions_get(c->server->partitions, e->info.partition), &base);
    if (err != 0)
        return err == ERR_NOT_FOUND ? 0 : err;
    path = backup_state_path(&e->info, e->dir, base);
    err = log_pins_add(c->files, path, &e->state);
    mem_free(path);
    e->has_state = err == 0;
    e->state.base = e->state.next = base;
    if (err == ERR_NOT_FOUND)
        return e->info.kind == LOG_MAIN ? ERR_AGAIN : 0; /* replaced by a newer snapshot */
    return err;
}

static int catch_up(struct backup_point *c, struct entry *e)
{
    int err = pinned_log_extend(&e->kept) ? 0 : ERR_AGAIN;

    for (unsigned i = 0; i < TAKE_TRIES && err == ERR_AGAIN; i++) {
        err = pinned_log_link(&e->kept, c->files);
        if (err == 0)
            err = pin_state(c, e);
        if (err == 0 && !pinned_log_extend(&e->kept))
            err = ERR_AGAIN;
    }
    if (err == ERR_AGAIN)
        log_check_files(e->kept.log);
    return err;
}

static int advance_log(struct backup_point *c, struct entry *e)
{
    int err = 0;

    /* After the first pass, a new log can only be created by its engine, which also opens it. */
    if (e->kept.log == NULL && !pinned_log_find(&e->kept, c->server->logs, e->dir, e->info.id) && !c->begun)
        err = open_unused_log(c->server, e);
    if (e->kept.log == NULL)
        return err;
    err = catch_up(c, e);
    buf_clear(&e->senders);
    log_senders_put(e->kept.log, e->kept.start, &e->senders);
    log_producers_put(e->kept.log, 0, e->kept.start, &e->senders);
    e->deleted = pinned_log_is_deleted(&e->kept);
    return e->deleted ? 0 : err;
}

/* ---- all logs ---- */

static int check_leading(const struct backup_point *c, struct buf *why)
{
    struct partitions *ps = c->server->partitions;

    for (uint32_t i = 0; i < c->led_count; i++) {
        struct partition *p = partitions_get(ps, c->led[i]);

        if (partition_state(p) == PARTITION_FAILED) {
            buf_printf(why, "partition %u has failed: %s", c->led[i], err_text(partition_error(p)));
            return partition_error(p);
        }
        if (!partition_token_holds((struct partition_token){p, TO_BACK_UP, c->epochs[c->led[i]]})) {
            buf_printf(why, "the leader of partition %u is changing", c->led[i]);
            return ERR_NOT_LEADER;
        }
    }
    return 0;
}

int backup_point_advance(struct backup_point *c, struct buf *why)
{
    int err = check_leading(c, why);

    if (err != 0)
        return err;
    list_logs(c);
    for (size_t i = 0; i < c->count; i++) {
        err = advance_log(c, &c->entries[i]);
        if (err != 0) {
            buf_printf(why, "the files of %s cannot be linked: %s", c->entries[i].dir, err_text(err));
            return err;
        }
    }
    if (!record_topology(c)) {
        buf_put_str(why, "partitions are being added, or topics are moving");
        return ERR_AGAIN;
    }
    c->manifest.time_ms = clock_wall_ms();
    c->begun = true;
    return check_leading(c, why);
}

static void list_led_partitions(struct backup_point *c)
{
    c->led = mem_calloc(c->manifest.partitions, sizeof(*c->led));
    c->epochs = mem_calloc(c->manifest.partitions, sizeof(*c->epochs));
    for (uint32_t i = 0; i < c->manifest.partitions; i++) {
        struct partition *p = partitions_get(c->server->partitions, i);
        int32_t epoch = partition_epoch(p);

        if (partition_role(p) < PARTITION_LEADER)
            continue;
        c->led[c->led_count++] = i;
        c->epochs[i] = epoch;
        add(c, (struct backup_log){.kind = LOG_MAIN, .id = i, .partition = i}, SLICE_NONE, 0);
    }
}

int backup_point_new(struct server *s, uint64_t name, struct buf *why, struct backup_point **ret)
{
    struct backup_point *c = mem_zalloc(sizeof(*c));
    int err = log_pins_new(s->logs, name, &c->files);

    c->server = s;
    shared_bodies_freeze(s->logs);
    c->bodies_are_frozen = true;
    c->manifest.partitions = topology_pin(s->topology)->total_partitions;
    c->topic_move_index = topology_view(s->topology)->topic_move_index;
    topology_unpin(s->topology);
    topology_cluster_id(s->topology, c->manifest.cluster_id);
    list_led_partitions(c);
    if (err != 0)
        buf_printf(why, "cannot create a directory in trash/: %s", err_text(err));
    else
        err = backup_point_advance(c, why);
    if (err != 0)
        backup_point_free(c);
    else
        *ret = c;
    return err;
}

static void drop_entries(struct backup_point *c)
{
    for (size_t i = 0; i < c->count; i++) {
        pinned_log_fini(&c->entries[i].kept);
        buf_fini(&c->entries[i].senders);
        mem_free(c->entries[i].dir);
    }
    mem_free(c->entries);
    c->entries = NULL;
    c->count = c->cap = c->sorted = 0;
    manifest_fini(&c->manifest);
}

static void thaw_bodies(struct backup_point *c)
{
    if (c->bodies_are_frozen)
        shared_bodies_thaw(c->server->logs);
    c->bodies_are_frozen = false;
}

void backup_point_free(struct backup_point *c)
{
    if (c == NULL)
        return;
    thaw_bodies(c);
    buf_fini(&c->bodies);
    drop_entries(c);
    log_pins_free(c->files);
    mem_free(c->led);
    mem_free(c->epochs);
    mem_free(c);
}

bool backup_point_pause(struct backup_point *c, uint32_t timeout_ms)
{
    return partitions_quiesce(c->server->partitions, c->led, c->led_count, timeout_ms);
}

void backup_point_resume(struct backup_point *c)
{
    partitions_unquiesce(c->server->partitions, c->led, c->led_count);
}

const struct log_pins *backup_point_files(const struct backup_point *c)
{
    return c->files;
}

/* ---- finishing ---- */

static bool is_committed(const struct entry *e)
{
    return e->kept.log == NULL || pinned_log_is_deleted(&e->kept) || log_hw(e->kept.log) >= e->kept.end;
}

/* A high watermark is valid only in the backup point's leader epoch, so leadership is checked last. */
static int await_commit(struct backup_point *c, struct buf *why)
{
    uint64_t until = clock_mono_us() + (uint64_t)COMMIT_MS * 1000;
    bool needs_sync = false;
    int err = 0;

    for (const struct entry *e = c->entries; e != NULL && e < c->entries + c->count && err == 0; e++) {
        while (!is_committed(e) && (err = check_leading(c, why)) == 0) {
            if (clock_mono_us() > until ||
                __atomic_load_n(&c->server->state, __ATOMIC_ACQUIRE) != SERVER_READY) {
                buf_printf(why, "the end of %s is not committed: are too few replicas in sync?", e->dir);
                return ERR_TIMEOUT;
            }
            usleep(COMMIT_POLL_US);
        }
        needs_sync |= e->kept.log != NULL && !log_replicated(e->kept.log);
    }
    if (err == 0 && needs_sync && (err = log_store_sync(c->server->logs)) != 0)
        buf_printf(why, "the logs cannot be synced: %s", err_text(err));
    return err != 0 ? err : check_leading(c, why);
}

static void list_piece(struct manifest *m, enum piece_role role, const struct pinned_file *f)
{
    manifest_add_piece(m, &(struct backup_piece){.role = role,
                                                 .base = f->base,
                                                 .next = f->next,
                                                 .bytes = f->bytes,
                                                 .crc = f->crc,
                                                 .has_crc = f->has_crc,
                                                 .file = f->number});
}

/* A producer state file ends with its own CRC32C, so the checksum of the whole file has only 65,536 values,
 * too few for gomsgctl to identify it. The embedded CRC is therefore put in the piece's name. */
static void name_producers(const struct backup_point *c, struct pinned_file *f)
{
    struct buf sum = {0};

    if (f->bytes >= 4 && log_pins_read(c->files, f->number, f->bytes - 4, 4, &sum) == 0)
        f->base = f->next = be32_get(sum.data);
    buf_fini(&sum);
}

/* For a main log, lists only the segments that follow its snapshot. */
static void list_log(struct manifest *m, const struct entry *e)
{
    struct backup_log l = e->info;

    l.start = e->info.kind == LOG_MAIN && e->has_state ? MAX_OF(e->state.base, e->kept.start) : e->kept.start;
    l.end = e->kept.end;
    if (e->deleted || (l.end == 0 && l.kind != LOG_MAIN))
        return;
    manifest_add_log(m, &l);
    manifest_add_senders(m, buf_slice(&e->senders));
    if (e->has_state)
        list_piece(m, PIECE_STATE, &e->state);
    for (uint32_t i = 0; i < e->kept.count; i++) {
        if (e->kept.segments[i].bytes != 0 && e->kept.segments[i].next > l.start)
            list_piece(m, PIECE_SEGMENT, &e->kept.segments[i]);
    }
}

/* A missing body is left out. If a segment refers to it, gomsgctl rejects that segment. */
static int pin_bodies(struct backup_point *c, struct buf *why)
{
    struct body_set all = {0};
    int err = 0;

    if (c->led_count != 0)
        shared_bodies_list(c->server->logs, &all);
    for (uint32_t i = 0; i < all.count && err == 0; i++) {
        const struct body_ref ref = shared_body_ref(all.items[i]);
        char path[SHARED_BODY_PATH_SIZE];
        struct pinned_file f;

        err = log_pins_add(c->files, shared_body_path(ref, path), &f);
        if (err == 0 && f.bytes == ref.size) {
            manifest_add_body(&c->manifest, ref, c->led[0], f.number);
            buf_put(&c->bodies, &(struct pinned_body){ref, f.number}, sizeof(struct pinned_body));
        } else if (err == 0 || err == ERR_NOT_FOUND) {
            (void)shared_body_verify(all.items[i]);
            err = 0;
        } else {
            buf_printf(why, "%s cannot be linked: %s", path, err_text(err));
        }
    }
    body_set_fini(&all);
    thaw_bodies(c);
    return err;
}

int backup_point_finish(struct backup_point *c, struct buf *why, struct buf *out, uint64_t *ret_index)
{
    int err = await_commit(c, why);

    if (err == 0)
        err = pin_bodies(c, why);
    if (err != 0)
        return err;
    for (size_t i = 0; i < c->count; i++) {
        struct entry *e = &c->entries[i];

        if (e->info.kind == LOG_TOPIC && e->has_state)
            name_producers(c, &e->state);
        list_log(&c->manifest, e);
        pinned_log_close(&e->kept);
        buf_fini(&e->senders);
    }
    manifest_encode(&c->manifest, true, out);
    *ret_index = c->index;
    manifest_fini(&c->manifest);
    return 0;
}

/* ---- corruption ---- */

/* The leader of a suspect log hands over (repair.c), so the next backup uses another replica. */
static void await_handover(struct server *s, uint32_t partition)
{
    uint64_t until = clock_mono_us() + (uint64_t)HANDOVER_MS * 1000;
    const struct topo_partition *p = topo_partition_at(topology_pin(s->topology), partition);
    bool others = p != NULL && topo_insync(p).count > 1;

    topology_unpin(s->topology);
    while (others && partition_role(partitions_get(s->partitions, partition)) >= PARTITION_LEADER &&
           clock_mono_us() < until)
        usleep(COMMIT_POLL_US);
}

/* Requests a new snapshot or checkpoint. Returns false if the state is not in memory. */
static bool request_rewrite(struct server *s, const struct entry *e)
{
    struct partition *p = partitions_get(s->partitions, e->info.partition);
    struct partition_guard g;
    struct queue *q = NULL;

    if (partition_state(p) != PARTITION_OPEN)
        return false;
    if (e->info.kind == LOG_MAIN) {
        partitions_snapshot(s->partitions, e->info.partition, NULL, NULL);
        return true;
    }
    partition_enter_background(p, PARTITION_NO_KEYS, &g);
    if (partition_role(p) == PARTITION_LEADER && (q = queue_find(partition_queues(p), e->info.id)) != NULL)
        queue_checkpoint_renew(q);
    (void)partition_leave(&g);
    return q != NULL;
}

static bool is_file(const char *path, const struct stat *file)
{
    struct stat st;

    return stat(path, &st) == 0 && st.st_ino == file->st_ino;
}

/* Waits for the new file, so that the next backup includes it. */
static void renew_state(struct server *s, const struct entry *e, const struct stat *corrupt)
{
    uint64_t until = clock_mono_us() + (uint64_t)RENEW_MS * 1000;
    char *name = backup_state_path(&e->info, e->dir, e->state.base);
    char *path = mem_printf("%s/%s", s->config->node_data_dir, name);
    bool asked = is_file(path, corrupt) && request_rewrite(s, e);

    diag_error("a backup found a corrupt snapshot or checkpoint", "path=\"%s\" written_again=%d", path,
               asked);
    while (asked && is_file(path, corrupt) && clock_mono_us() < until &&
           __atomic_load_n(&s->state, __ATOMIC_ACQUIRE) == SERVER_READY)
        usleep(COMMIT_POLL_US);
    mem_free(path);
    mem_free(name);
}

static int ignore_block(void *arg, struct slice block)
{
    (void)arg;
    (void)block;
    return 0;
}

static bool check_state(const struct backup_point *c, const struct entry *e)
{
    const struct backup_piece piece = {.base = e->state.base, .bytes = e->state.bytes};
    int fd = log_pins_open(c->files, e->state.number);
    uint8_t cluster_id[16];
    struct stat st;
    bool corrupt;

    if (fd < 0)
        return false;
    topology_cluster_id(c->server->topology, cluster_id);
    corrupt =
        fstat(fd, &st) == 0 && !backup_state_is_valid(fd, cluster_id, &e->info, &piece, ignore_block, NULL);
    close(fd);
    if (corrupt)
        renew_state(c->server, e, &st);
    return corrupt;
}

static bool check_body(const struct backup_point *c, struct body_ref ref)
{
    struct shared_body *body = shared_body_get(c->server->logs, ref);
    bool corrupt = body != NULL && shared_body_has_file(body) && shared_body_verify(body) == ERR_CORRUPT;

    shared_body_release(body);
    return corrupt;
}

bool backup_point_check(const struct backup_point *c, uint64_t file)
{
    const struct pinned_body *bodies = (const struct pinned_body *)c->bodies.data;

    for (size_t i = 0; i < c->bodies.len / sizeof(*bodies); i++)
        if (bodies[i].file == file)
            return check_body(c, bodies[i].ref);
    for (size_t i = 0; i < c->count; i++) {
        const struct entry *e = &c->entries[i];

        if (e->has_state && e->state.number == file)
            return check_state(c, e);
        for (uint32_t k = 0; k < e->kept.count; k++) {
            if (e->kept.segments[k].number != file ||
                !pinned_log_check(&e->kept, c->files, &e->kept.segments[k], e->dir, e->info.id))
                continue;
            await_handover(c->server, e->info.partition);
            return true;
        }
    }
    return false;
}

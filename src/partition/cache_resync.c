/* Copies all keys of a cache-mode partition to a follower, or into the log when the mode ends. Both use a
 * snapshot in a scratch file. See cache_mode.h. */
#include "base/memory_budget.h"
#include "base/diag.h"
#include "base/scratch_file.h"
#include "kv/snapshot.h"
#include "partition/private.h"
#include "partition/purpose.h"
#include "partition/suspend_with_locked_keys.h"

/* ---- writing and reading an image ---- */

struct source {
    struct partition *p;
    bool reserved; /* by the caller */
};

static void source_lock(void *arg)
{
    const struct source *s = arg;

    if (s->reserved)
        partition_lock_no_keys(s->p);
    else
        partition_lock_background(s->p);
}

static void source_unlock(void *arg)
{
    partition_unlock(((struct source *)arg)->p);
}

static bool source_is_wanted(void *arg)
{
    return partition_is_wanted(((struct source *)arg)->p);
}

static int64_t source_end(void *arg)
{
    return partition_applied(((struct source *)arg)->p);
}

static int64_t recorded_end(void *arg)
{
    return (int64_t)((struct source *)arg)->p->split.recorded.len;
}

static int write_image(struct partition *p, bool reserved, int64_t (*end)(void *source),
                       struct resync_image *ret)
{
    struct source source = {p, reserved};
    struct kv_snapshot_lock lock = {.lock = source_lock,
                                    .unlock = source_unlock,
                                    .wanted = source_is_wanted,
                                    .log_end = end,
                                    .arg = &source};
    struct kv_snapshot_result result;
    uint64_t bytes = partition_data_bytes(p);
    bool disk_has_room = log_store_may_install(p->ps->o.store, bytes);
    int fd, err = scratch_file_create(p->ps->o.data_dir, bytes, disk_has_room, &fd);

    if (err != 0)
        return err;
    err = kv_snapshot_write_fd(p->kv, &lock, fd, p->ps->o.cluster_id, p->index, &result);
    if (err == 0)
        *ret = (struct resync_image){fd, result.start, result.end, result.bytes};
    else
        scratch_file_close(fd);
    return err;
}

int partition_export_recorded(struct partition *p, struct resync_image *ret)
{
    return write_image(p, false, recorded_end, ret);
}

struct key_visitor {
    int (*visit)(void *arg, const struct effect *e);
    void *arg;
};

static int visit_block(void *arg, struct slice block)
{
    const struct key_visitor *v = arg;
    struct reader rd = reader_of(block);
    int err = 0;

    while (err == 0 && reader_left(&rd) > 0) {
        struct effect e;

        err = kv_snapshot_read_effect(&rd, &e);
        if (err == 0 && cache_is_key_effect(&e))
            err = v->visit(v->arg, &e);
    }
    return err;
}

static int read_image(const struct partition *p, const struct resync_image *image, struct key_visitor v)
{
    return kv_snapshot_scan(image->fd, p->ps->o.cluster_id, p->index, image->start, visit_block, &v);
}

/* ---- to a follower ---- */

static bool leads_in(const struct partition *p, int32_t epoch)
{
    return partition_writes(p) && partition_epoch(p) == epoch && partition_state(p) == PARTITION_OPEN;
}

int partition_export_keys(struct partition *p, int32_t epoch, struct resync_image *ret)
{
    uint32_t cuts = partition_cuts(p);
    int err = leads_in(p, epoch) ? write_image(p, false, source_end, ret) : ERR_NOT_LEADER;

    if (err != 0 || (leads_in(p, epoch) && partition_cuts(p) == cuts))
        return err;
    scratch_file_close(ret->fd);
    return ERR_NOT_LEADER;
}

static int apply_effect(void *kv, const struct effect *e)
{
    return kv_apply(kv, e);
}

/* Reloads instead of just dropping the keys, because replay may have skipped a reset that made them
 * durable. */
static void reload(struct partition *p)
{
    int err = partition_reload(p);

    if (err != 0)
        partition_fail(p, err, "its memory could not be rebuilt from its snapshot");
    partition_note_counts(p);
}

int partition_import_keys(struct partition *p, const struct resync_image *image)
{
    struct partition_cache *c = &p->cache;
    int err;

    if (log_end(p->main) > image->start || image->end < image->start)
        return ERR_OUT_OF_ORDER;
    partition_lock_background(p);
    kv_snapshot_restart(p->kv);
    partition_note_cut(p);
    cache_drop_keys(p);
    err = read_image(p, image, (struct key_visitor){apply_effect, p->kv});
    if (err == 0) {
        ASTOREX(&c->resync_start, image->start);
        ASTOREX(&c->resync_end, image->end);
        ASTOREX(&c->lost, false);
        ASTOREX(&c->gap, false);
        partition_release_payloads(p, image->start);
        partition_note_counts(p);
        diag_info("keys resynchronised from the leader", "partition=%u offset=%lld keys=%llu", p->index,
                  (long long)image->start, (unsigned long long)ALOADX(&p->keys));
    } else {
        reload(p);
    }
    partition_unlock(p);
    return err;
}

void cache_check_resync(struct partition *p)
{
    if (partition_state(p) == PARTITION_OPEN && log_end(p->main) < ALOADX(&p->cache.resync_end))
        reload(p);
}

/* ---- into the log ---- */

static int add_to_reset(void *arg, const struct effect *e)
{
    struct batch_builder *b = arg;

    if (b->bytes.len + e->name.len + e->value.len > BATCH_BYTES_MAX - PARTITION_LEAVE_ROOM)
        return ERR_TOO_LARGE;
    effect_add(&(struct effects){.batch = b}, e->kind, e->db, e->name, e->value);
    return 0;
}

static int build_reset(struct partition *p, struct batch_builder *b)
{
    uint64_t bytes = partition_data_bytes(p);
    struct resync_image image;
    int err;

    if (bytes > log_store_engine_disk_left(p->ps->o.store, ENGINE_KEYS))
        return ERR_NOSPACE;
    if (!budget_claim(2 * bytes)) /* the image and the batch */
        return ERR_NOMEM;
    err = write_image(p, true, source_end, &image);
    if (err != 0)
        return err;
    cache_begin_reset(b);
    err = read_image(p, &image, (struct key_visitor){add_to_reset, b});
    scratch_file_close(image.fd);
    return err;
}

/* The keys are reserved meanwhile, so the image is exact. One batch holds them all, so a crash or a failover
 * cannot leave a part of a key. */
int cache_persist(struct partition *p)
{
    struct batch_builder reset = {0};
    struct reservation keys = {0};
    struct partition_guard g;
    int err = ERR_NOT_LEADER;

    partition_enter_background(p, 0, &g);
    if (partition_may(p, TO_MAINTAIN) && ALOADX(&p->cache.on)) {
        reservation_suspend(&keys, &g, 1);
        err = build_reset(p, &reset);
        reservation_end(&keys);
    }
    if (err == 0)
        err = cache_append_reset(p, &reset, true);
    (void)partition_leave(&g); /* the guard's own batch is empty */
    batch_builder_fini(&reset);
    return err;
}

/* The shared bodies that each segment holds (shared_body.h). Appends and compaction record the holds of what
 * they write. Those of earlier processes are rebuilt from the files. */
#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <unistd.h>

#include "base/diag.h"
#include "base/err.h"
#include "base/fileio.h"
#include "base/vec.h"
#include "log/private.h"

/* ---- lists of holds ---- */

static void resize(struct body_holds **holds, uint32_t cap)
{
    uint32_t before = *holds == NULL ? 0 : (*holds)->cap;

    engine_usage_add(ENGINE_QUEUES, ENGINE_MEMORY,
                     ((int64_t)cap - before) * (int64_t)sizeof(struct body_hold));
    if (cap == 0) {
        mem_free(*holds);
        *holds = NULL;
        return;
    }
    *holds = mem_realloc(*holds, sizeof(**holds) + cap * sizeof(struct body_hold));
    if (before == 0)
        (*holds)->count = 0;
    (*holds)->cap = cap;
}

static void push(struct body_holds **holds, struct body_hold hold)
{
    if (*holds == NULL || (*holds)->count == (*holds)->cap)
        resize(holds, *holds == NULL ? 1 : 2 * (*holds)->cap);
    (*holds)->items[(*holds)->count++] = hold;
}

/* Takes `more`. */
static void concatenate(struct body_holds **holds, struct body_holds *more)
{
    for (uint32_t i = 0; more != NULL && i < more->count; i++)
        push(holds, more->items[i]);
    resize(&more, 0);
}

void body_holds_free(struct body_holds *holds)
{
    if (holds == NULL)
        return;
    for (uint32_t i = 0; i < holds->count; i++)
        shared_body_release(holds->items[i].body);
    resize(&holds, 0);
}

uint64_t body_holds_weight(const struct body_holds *holds)
{
    uint64_t weight = 0;

    for (uint32_t i = 0; holds != NULL && i < holds->count; i++)
        weight += body_ref_weight(holds->items[i].body->ref);
    return weight;
}

int body_holds_collect(struct log_store *s, struct slice batches, int64_t base, bool must_be_ready,
                       struct body_holds **ret)
{
    struct body_ref_iter it;
    struct body_ref ref;

    for (body_ref_iter_init(&it, batches); body_ref_iter_next(&it, &ref);) {
        struct shared_body *b = shared_body_get(s, ref);
        int64_t end = (base < 0 ? it.header.base_offset : base) + it.header.last_offset_delta + 1;

        if (b != NULL)
            push(ret, (struct body_hold){b, end});
        if (must_be_ready && (b == NULL || !shared_body_is_ready(b))) {
            body_holds_free(*ret);
            *ret = NULL;
            return ERR_NO_BODY;
        }
    }
    return 0;
}

/* ---- segments ---- */

static void add_weight(struct log *l, struct segment *seg, int64_t weight)
{
    __atomic_add_fetch(&seg->body_weight, (uint64_t)weight, __ATOMIC_RELAXED);
    __atomic_add_fetch(&l->body_weight, (uint64_t)weight, __ATOMIC_RELAXED);
}

void body_holds_attach(struct log *l, struct body_holds *holds)
{
    for (uint32_t i = 0; !l->memory && i < holds->count; i++)
        shared_body_note_logged(holds->items[i].body);
    mutex_lock(log_stripe(l));
    add_weight(l, seg_active(l), (int64_t)body_holds_weight(holds));
    concatenate(&seg_active(l)->bodies, holds);
    mutex_unlock(log_stripe(l));
}

void body_holds_trim(struct log *l, struct segment *seg, int64_t from, int64_t to)
{
    struct body_holds *holds = seg->bodies;
    uint32_t kept = 0;

    if (holds == NULL || (holds->items[0].batch_end > from && holds->items[holds->count - 1].batch_end <= to))
        return;
    for (uint32_t i = 0; i < holds->count; i++) {
        const struct body_hold hold = holds->items[i];

        if (hold.batch_end > from && hold.batch_end <= to) {
            holds->items[kept++] = hold;
        } else {
            add_weight(l, seg, -(int64_t)body_ref_weight(hold.body->ref));
            shared_body_release(hold.body);
        }
    }
    holds->count = kept;
    if (kept == 0)
        resize(&seg->bodies, 0);
}

bool log_has_body_refs(const struct log *l)
{
    return ALOADX(&l->body_weight) != 0;
}

void body_holds_recover(struct log *l, struct slice batch)
{
    struct body_holds *holds = NULL;

    (void)body_holds_collect(l->store, batch, -1, false, &holds);
    for (uint32_t i = 0; holds != NULL && i < holds->count; i++)
        if (!shared_body_adopt(holds->items[i].body))
            shared_body_note_logged(holds->items[i].body);
    body_holds_free(holds);
}

/* ---- all queue logs ---- */

struct log_list {
    struct log **items; /* counted */
    size_t count, cap;
};

static struct log_list list_queue_logs(struct log_store *s)
{
    struct log_list list = {0};

    mutex_lock(&s->table_mutex);
    for (uint32_t i = 0; i < s->table_size; i++) {
        for (struct log *l = s->table[i]; l != NULL; l = l->table_next) {
            if (l->kind != LOG_QUEUE)
                continue;
            VEC_RESERVE(list.items, list.count, list.cap, 64);
            log_ref(list.items[list.count++] = l);
        }
    }
    mutex_unlock(&s->table_mutex);
    return list;
}

static void log_list_fini(struct log_list *list)
{
    for (size_t i = 0; i < list->count; i++)
        log_unref(list->items[i]);
    mem_free(list->items);
}

bool log_has_lost_bodies(const struct log *l)
{
    bool lost = false;

    if (!log_has_body_refs(l))
        return false;
    mutex_lock(log_stripe(l));
    for (uint32_t i = 0; i < l->seg_count && !lost; i++) {
        const struct body_holds *holds = seg_at(l, i)->bodies;

        for (uint32_t k = 0; holds != NULL && k < holds->count && !lost; k++)
            lost = !shared_body_has_file(holds->items[k].body);
    }
    mutex_unlock(log_stripe(l));
    return lost;
}

void body_holds_mark_suspects(struct log_store *s)
{
    struct log_list logs = list_queue_logs(s);

    for (size_t i = 0; i < logs.count; i++)
        if (!ALOAD(&logs.items[i]->deleted) && log_has_lost_bodies(logs.items[i]))
            log_doubt(logs.items[i], log_start(logs.items[i]));
    log_list_fini(&logs);
}

/* ---- rebuilding the holds after a start ---- */

static int read_holds(struct log *l, int64_t base, uint64_t bytes, struct body_holds **ret)
{
    struct header_walk walk;
    struct batch_header h;
    struct segfile *f;
    struct buf batch = {0};
    int err = segment_open(l, base, &f);

    if (err != 0)
        return err;
    header_walk_init(&walk, f, 0, bytes);
    while ((err = header_walk_at(&walk, &h)) == 1) {
        if (h.attributes & BATCH_ATTR_BODY_REFS) {
            uint8_t *data = buf_reserve(&batch, h.length);

            err = file_pread_all(f->fd, data, h.length, walk.pos);
            if (err == 0 && !batch_crc_ok(data, &h))
                err = ERR_CORRUPT;
            if (err != 0)
                break;
            (void)body_holds_collect(l->store, slice_of(data, h.length), -1, false, ret);
        }
        header_walk_skip(&walk, &h);
    }
    buf_fini(&batch);
    segfile_unref(f);
    return err;
}

/* What this process has written to the segment has its holds already, and follows the rest. Takes `found`. */
static void prepend_found(struct log *l, struct segment *seg, struct body_holds *found)
{
    struct body_holds *known = seg->bodies;

    seg->bodies = found;
    add_weight(l, seg, (int64_t)body_holds_weight(found));
    body_holds_trim(l, seg, INT64_MIN, known == NULL ? INT64_MAX : known->items[0].batch_end - 1);
    concatenate(&seg->bodies, known);
}

/* Handles the first segment at or after *from and advances it, to INT64_MAX at the end. It stays if the
 * segment was truncated or rewritten meanwhile. */
static int rebuild_next(struct log *l, int64_t *from)
{
    uint32_t cuts = ALOAD(&l->cuts), rewrites;
    struct body_holds *found = NULL;
    int64_t base = INT64_MAX, end, max_ts;
    uint64_t bytes = 0;
    bool exists, changed;
    int i, err;

    mutex_lock(log_stripe(l));
    rewrites = l->rewrites;
    i = segment_find(l, *from - 1) + 1;
    if ((uint32_t)i < l->seg_count) {
        base = seg_at(l, (uint32_t)i)->base;
        bytes = seg_at(l, (uint32_t)i)->bytes;
        if (!(seg_at(l, (uint32_t)i)->flags & SEG_SEALED))
            log_tail(l, &end, &bytes, &max_ts);
    }
    mutex_unlock(log_stripe(l));
    err = bytes == 0 ? 0 : read_holds(l, base, bytes, &found);
    changed = log_was_cut_since(l, cuts);
    mutex_lock(log_stripe(l));
    i = segment_find(l, base);
    exists = i >= 0 && seg_at(l, (uint32_t)i)->base == base;
    changed = changed || ALOAD(&l->cuts) != cuts || l->rewrites != rewrites;
    if (exists && !changed && err == 0)
        prepend_found(l, seg_at(l, (uint32_t)i), found);
    else
        body_holds_free(found);
    mutex_unlock(log_stripe(l));
    if (!changed)
        *from = base == INT64_MAX ? base : base + 1;
    return exists && !changed ? err : 0;
}

static int rebuild_log(struct log *l, bool (*is_stopping)(void *arg), void *arg)
{
    int err = l->has_body_holds ? 0 : log_touch(l);

    for (int64_t from = 0; err == 0 && !l->has_body_holds && from != INT64_MAX;)
        err = is_stopping(arg) ? ERR_CANCELLED : rebuild_next(l, &from);
    if (ALOAD(&l->deleted))
        return 0;
    if (err != 0 && err != ERR_CANCELLED)
        DIAG_EVERY(DIAG_WARN, "cannot read a queue's log; unused message bodies stay on disk",
                   "log=\"%s\" error=%s", l->dir, err_name(err));
    l->has_body_holds = err == 0;
    return err;
}

struct discovery {
    struct log_store *store;
    int err;
};

static void discover_log(void *arg, const char *dir)
{
    struct discovery *d = arg;
    struct log_options o = {.kind = LOG_QUEUE, .dir = dir};
    struct log *l = NULL;
    int err = log_store_id_on_disk(d->store, dir, &o.log_id);

    if (err == 0)
        err = log_open(d->store, &o, &l);
    if (l != NULL)
        log_close(l);
    if (err != 0 && log_dir_holds_batches(d->store, dir))
        d->err = err;
}

/* The manifest lacks the logs that were created just before a crash. */
static int discover_logs(struct log_store *s)
{
    int fd = openat(s->dirfd, ".", O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    DIR *top = fd < 0 ? NULL : fdopendir(fd);
    struct discovery d = {.store = s};

    for (struct dirent *e; top != NULL && d.err == 0 && (errno = 0, e = readdir(top)) != NULL;) {
        char *parent = strncmp(e->d_name, "p-", 2) == 0 ? mem_printf("%s/queue", e->d_name) : NULL;
        int err = parent == NULL ? 0 : log_store_each_unlisted(s, parent, discover_log, &d);

        d.err = err != 0 ? err : d.err;
        mem_free(parent);
    }
    if (d.err == 0 && errno != 0)
        d.err = err_from_errno(errno);
    if (top != NULL)
        closedir(top);
    else if (fd >= 0)
        close(fd);
    return d.err;
}

int shared_bodies_count_refs(struct log_store *s, bool (*is_stopping)(void *arg), void *arg)
{
    struct log_list logs;
    int err;

    if (!ALOAD(&s->bodies.has_inherited))
        return 0;
    err = discover_logs(s);
    logs = list_queue_logs(s);
    for (size_t i = 0; i < logs.count; i++) {
        int failure = rebuild_log(logs.items[i], is_stopping, arg);

        err = err != 0 ? err : failure;
        if (failure == ERR_CANCELLED)
            break;
    }
    log_list_fini(&logs);
    body_holds_mark_suspects(s);
    if (err == 0)
        shared_bodies_disinherit(s);
    return err;
}

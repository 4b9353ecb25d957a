/* The files of a batch of new logs (creation.h). With an fsync, a log goes through these states:
 *
 *     FILES_NONE -> FILES_UNSYNCED   directory, identity and an empty segment exist; the manifest knows nothing
 *                -> FILES_SYNCED     they are durable, and the log is listed like any other empty one
 *
 * Anything else that creates files of the log, such as an append that did not wait, ends this with FILES_BY_ROUND. */
#include "log/creation.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <unistd.h>

#include "base/err.h"
#include "log/private.h"

enum { PATH_BYTES = 512 };

bool log_needs_files(const struct log *l)
{
    enum log_files files = ALOAD(&l->files);

    if (GM_LIKELY(files > FILES_UNSYNCED) || l->memory)
        return false;
    return ALOADX(&l->number) == 0 && ALOAD(&l->ready) && log_failed(l) == 0 && log_store_may_grow(l->store);
}

/* Under the append lock. */
static bool is_untouched(const struct log *l)
{
    return l->files == FILES_NONE && !l->created && l->end == 0 && ALOAD(&l->ready) && log_failed(l) == 0;
}

int creation_abandon(struct log *l)
{
    char path[PATH_BYTES];

    if (l->files == FILES_UNSYNCED) { /* the log may begin at another offset */
        segment_path(l, 0, path, sizeof(path));
        if (unlinkat(l->store->dirfd, path, 0) < 0 && errno != ENOENT)
            return err_from_errno(errno);
    }
    ASTORE(&l->files, FILES_BY_ROUND);
    return 0;
}

static void create_for_round(struct log *l)
{
    bool created;

    log_append_lock(l);
    created = is_untouched(l) && log_first_segment(l) == 0;
    if (l->files == FILES_NONE)
        ASTORE(&l->files, FILES_BY_ROUND);
    log_append_unlock(l);
    if (created)
        log_mark_dirty(l);
}

static int write_files(struct log *l, struct sync_set *paths)
{
    char path[PATH_BYTES];
    int fd, err = identity_write_unsynced(l);

    if (err != 0)
        return err;
    l->created = true;
    snprintf(path, sizeof(path), "%s/identity", l->dir);
    sync_set_add(paths, path);
    segment_path(l, 0, path, sizeof(path));
    err = segment_create_unsynced(l, path, &fd);
    if (err != 0)
        return err;
    close(fd);
    sync_set_add(paths, path);
    sync_set_add_parents(paths, path);
    return 0;
}

static void create_unsynced(struct log *l, struct sync_set *paths)
{
    log_append_lock(l);
    if (l->files == FILES_NONE)
        ASTORE(&l->files, is_untouched(l) && write_files(l, paths) == 0 ? FILES_UNSYNCED : FILES_BY_ROUND);
    log_append_unlock(l);
}

/* A descriptor of its own, because syncfs reports an error once for each: a round must see it too. */
static int flush(struct log_store *s, const struct sync_set *paths)
{
    int fd = openat(s->dirfd, ".", O_RDONLY | O_DIRECTORY | O_CLOEXEC), err;

    if (fd < 0)
        return err_from_errno(errno);
    err = sync_set_flush_batch(paths, fd);
    close(fd);
    if (err != 0)
        store_fail(s, err, "the files of new logs cannot be synced");
    return err;
}

/* Under the append lock. */
static void list_synced(struct log *l)
{
    CHECK(l->number == 0 && l->seg_count == 0 && l->end == 0);
    mutex_lock(&l->store->mutex);
    log_list_name(l);
    mutex_unlock(&l->store->mutex);
    mutex_lock(log_stripe(l));
    segment_push(l, 0);
    mutex_unlock(log_stripe(l));
    ASTOREX(&l->checked, true);
    ASTORE(&l->files, FILES_SYNCED);
}

static void finish(struct log *l, bool synced)
{
    struct segfile *f;
    bool listed = false;

    log_append_lock(l);
    if (l->files == FILES_UNSYNCED && !ALOAD(&l->deleted)) {
        listed = synced;
        if (synced)
            list_synced(l);
        else if (creation_abandon(l) != 0)
            log_fail(l, ERR_IO, "an empty segment cannot be removed", 0);
    }
    log_append_unlock(l);
    if (!listed)
        return;
    log_mark_dirty(l);
    if (segment_open(l, 0, &f) == 0) /* the append finds it open */
        segfile_unref(f);
}

void creation_run(struct log_store *s, struct log *const *logs, size_t count, bool with_fsync)
{
    struct sync_set paths = {0};
    bool synced;

    for (size_t i = 0; i < count; i++) {
        if (with_fsync)
            create_unsynced(logs[i], &paths);
        else
            create_for_round(logs[i]);
    }
    if (sync_set_count(&paths) == 0)
        return;
    synced = flush(s, &paths) == 0;
    for (size_t i = 0; i < count; i++)
        finish(logs[i], synced);
    sync_set_fini(&paths);
}

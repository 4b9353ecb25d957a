#include "log/journal.h"

#include <errno.h>
#include <string.h>
#include <unistd.h>

#include "base/clock.h"
#include "base/crc32c.h"
#include "base/err.h"
#include "base/fileio.h"
#include "base/mem.h"
#include "base/rand.h"
#include "log/private.h"

/* The file grows in steps of ledger_ahead (256 KiB), which is also the most that one log adds to a record. */
enum { RETIRE_STEPS = 64, STEPS_MAX = 256, RECORD_STEPS_MAX = 16 };
enum { ERASE_DELAY_US = 5000000 }; /* limits how often the files must grow again */

void journal_init(struct journal *j)
{
    mutex_init(&j->mutex);
    mutex_init(&j->entry_mutex);
    mutex_init(&j->flush_mutex);
    j->active = (struct journal_file){.name = JOURNAL_FILE, .fd = -1};
    j->retired = (struct journal_file){.name = JOURNAL_SECOND_FILE, .fd = -1};
}

static void close_file(struct journal_file *f)
{
    if (f->fd >= 0)
        close(f->fd);
    f->fd = -1;
    f->pos = 0;
    f->erase = false;
}

void journal_fini(struct journal *j)
{
    close_file(&j->active);
    close_file(&j->retired);
    sync_set_fini(&j->active.paths);
    sync_set_fini(&j->retired.paths);
    buf_fini(&j->record);
    mutex_fini(&j->mutex);
    mutex_fini(&j->entry_mutex);
    mutex_fini(&j->flush_mutex);
}

/* A waiting thread holds entry_mutex, so the next round cannot overtake it. */
void journal_lock(struct journal *j)
{
    mutex_lock(&j->entry_mutex);
    mutex_lock(&j->mutex);
    mutex_unlock(&j->entry_mutex);
}

void journal_unlock(struct journal *j)
{
    mutex_unlock(&j->mutex);
}

static void put_zeros(struct buf *b, size_t n)
{
    memset(buf_reserve(b, n), 0, n);
    buf_advance(b, n);
}

static int write_and_flush(int fd, const struct buf *bytes, uint64_t pos)
{
    int err = file_pwrite_all(fd, bytes->data, bytes->len, pos);

    return err == 0 && fdatasync(fd) < 0 ? err_from_errno(errno) : err;
}

static void put_size(struct buf *b, uint64_t size)
{
    buf_put_be64(b, size);
    buf_put_be32(b, crc32c(0, b->data + b->len - 8, 8));
}

/* Lets replay tell a truncated file from a torn record. The next record's flush makes it durable. If the write
 * fails, the earlier size is still true. */
static void note_durable_size(struct journal_file *f, uint64_t size)
{
    struct buf field = {0};

    f->size = size;
    put_size(&field, size);
    (void)file_pwrite_all(f->fd, field.data, field.len, JOURNAL_SIZE_POS);
    buf_fini(&field);
}

static int start_generation(struct log_store *s, struct journal_file *f)
{
    char *path = mem_printf("%s/%s", s->data_dir, f->name);
    struct buf header = {0};
    int err;

    rand_secure(&f->generation, sizeof(f->generation));
    for (unsigned copy = 0; copy < 2; copy++) {
        buf_put_str(&header, JOURNAL_MAGIC);
        buf_put_be64(&header, f->generation);
        buf_put_be32(&header, crc32c(0, header.data, JOURNAL_HEADER_BYTES - 4));
    }
    put_size(&header, f->fd >= 0 ? f->size : JOURNAL_SECTOR);
    put_zeros(&header, JOURNAL_SECTOR - header.len);
    f->pos = JOURNAL_SECTOR;
    if (f->fd >= 0) {
        err = write_and_flush(f->fd, &header, 0);
    } else {
        f->size = JOURNAL_SECTOR;
        err = file_replace_keep(path, header.data, header.len, &f->fd);
    }
    buf_fini(&header);
    mem_free(path);
    return err;
}

/* ---- records ---- */

bool journal_begin(struct log_store *s)
{
    struct journal *j = &s->journal;

    if (s->opt.without_journal || !ALOADX(&s->may_grow) || j->needs_checkpoint)
        return false;
    buf_clear(&j->record);
    put_zeros(&j->record, JOURNAL_RECORD_HEADER_BYTES);
    return true;
}

/* Returns the place for the write's bytes. */
static uint8_t *add_write(struct log_store *s, struct journal_file *f, const char *path, uint64_t pos,
                          size_t len)
{
    struct journal *j = &s->journal;
    uint8_t *bytes;

    CHECK(j->record.len >= JOURNAL_RECORD_HEADER_BYTES); /* journal_begin came first */
    if (!sync_set_contains(&f->paths, path)) {
        mutex_lock(&s->mutex);
        sync_set_add(&f->paths, path);
        mutex_unlock(&s->mutex);
    }
    buf_put_lslice(&j->record, slice_str(path));
    buf_put_uvarint(&j->record, pos);
    buf_put_uvarint(&j->record, len);
    bytes = buf_reserve(&j->record, len);
    buf_advance(&j->record, len);
    return bytes;
}

bool journal_add_segment(struct log *l, int64_t base, uint64_t from, uint64_t to)
{
    struct log_store *s = l->store;
    size_t before = s->journal.record.len;
    struct segfile *f;
    char path[512];
    uint8_t *bytes;
    int err;

    CHECK(from < to); /* a write without bytes would be a revocation */
    if (to - from > s->opt.ledger_ahead || before > (size_t)RECORD_STEPS_MAX * s->opt.ledger_ahead)
        return false;
    segment_path(l, base, path, sizeof(path));
    bytes = add_write(s, &s->journal.active, path, from, to - from);
    /* The path is registered first: a log that replaces this one from now on waits in journal_release_path. */
    err = ALOAD(&l->deleted) ? ERR_NOT_FOUND : segment_open(l, base, &f);
    if (err == 0) {
        err = file_pread_all(f->fd, bytes, to - from, from);
        segfile_unref(f);
    }
    if (err != 0)
        s->journal.record.len = before;
    return err == 0;
}

static int append_record(struct log_store *s, struct journal_file *f)
{
    struct buf *record = &s->journal.record;
    size_t len = record->len - JOURNAL_RECORD_HEADER_BYTES;
    uint64_t end;
    int err;

    CHECK(!s->journal.needs_checkpoint && sync_set_count(&f->paths) != 0);
    if (f->pos + record->len > (uint64_t)STEPS_MAX * s->opt.ledger_ahead)
        return ERR_NOSPACE;
    err = f->fd < 0 ? start_generation(s, f) : 0;
    if (err != 0)
        return err == ERR_IO ? err : ERR_NOSPACE;
    CHECK(f->pos >= JOURNAL_SECTOR && f->pos % JOURNAL_SECTOR == 0 && f->pos <= f->size);
    be64_put(record->data, f->generation);
    be32_put(record->data + 8, (uint32_t)len);
    be32_put(record->data + 12, crc32c(0, record->data + JOURNAL_RECORD_HEADER_BYTES, len));
    put_zeros(record, -record->len % JOURNAL_SECTOR);
    end = f->pos + record->len;
    /* The zeros would hold at most one more large record, and double the bytes written for it. */
    if (end > f->size && len <= s->opt.ledger_ahead / 2)
        put_zeros(record, s->opt.ledger_ahead);
    err = write_and_flush(f->fd, record, f->pos);
    s->journal.needs_checkpoint = err != 0;
    if (err == 0) {
        if (end > f->size)
            note_durable_size(f, f->pos + record->len);
        f->pos = end;
    }
    return err;
}

int journal_commit(struct log_store *s, const char *path, uint64_t pos, struct slice bytes)
{
    CHECK(bytes.len != 0);
    memcpy(add_write(s, &s->journal.active, path, pos, bytes.len), bytes.data, bytes.len);
    return append_record(s, &s->journal.active);
}

/* ---- checkpoints ---- */

static int remove_file(struct log_store *s, struct journal_file *f)
{
    if (unlinkat(s->dirfd, f->name, 0) < 0 && errno != ENOENT)
        return err_from_errno(errno);
    close_file(f); /* even if the fsync fails: a record in an unlinked file would not survive a restart */
    return fsync(s->dirfd) < 0 ? err_from_errno(errno) : 0;
}

int journal_remove(struct log_store *s)
{
    int err;

    CHECK(journal_is_empty(&s->journal));
    err = remove_file(s, &s->journal.retired);
    return err != 0 ? err : remove_file(s, &s->journal.active);
}

/* Fails the store on an error: after a failed fsync, another one can succeed without writing anything. */
static int flush_paths(struct log_store *s, const struct sync_set *paths)
{
    if (ALOAD(&s->health) == 0 && sync_set_flush(paths, s->dirfd) == 0)
        return 0;
    store_fail(s, ERR_IO, "a checkpoint of the commit journal failed");
    return ERR_IO;
}

static int empty_file(struct log_store *s, struct journal_file *f)
{
    int err = 0;

    if (f->fd >= 0 && sync_set_count(&f->paths) != 0 && !f->erase)
        err = ALOADX(&s->may_grow) && !file_is_unlinked(f->fd) ? start_generation(s, f) : ERR_NOSPACE;
    if (err == ERR_NOSPACE || f->erase) /* deleting needs no space, and frees some */
        err = remove_file(s, f);
    if (err == 0) {
        mutex_lock(&s->mutex);
        sync_set_fini(&f->paths);
        mutex_unlock(&s->mutex);
    } else if (err != ERR_NOSPACE) {
        store_fail(s, err, "the commit journal cannot be emptied");
    }
    return err;
}

int journal_checkpoint(struct log_store *s)
{
    struct journal *j = &s->journal;
    int err;

    if (journal_is_empty(j))
        return 0;
    mutex_lock(&j->flush_mutex);
    err = j->retired_is_flushed ? 0 : flush_paths(s, &j->retired.paths);
    if (err == 0)
        err = flush_paths(s, &j->active.paths);
    if (err == 0)
        err = empty_file(s, &j->retired);
    if (err == 0)
        err = empty_file(s, &j->active);
    mutex_unlock(&j->flush_mutex);
    j->needs_checkpoint = err != 0;
    buf_fini(&j->record);
    return err;
}

bool journal_is_full(const struct log_store *s)
{
    return s->journal.active.pos > (uint64_t)RETIRE_STEPS * s->opt.ledger_ahead;
}

bool journal_retire(struct log_store *s)
{
    struct journal *j = &s->journal;
    struct journal_file empty = j->retired;
    struct job *job;

    if (j->needs_checkpoint)
        return false;
    if (sync_set_count(&j->retired.paths) != 0 || journal_is_empty(j))
        return true;
    CHECK(empty.pos <= JOURNAL_SECTOR); /* it has no records */
    mutex_lock(&j->flush_mutex);
    mutex_lock(&s->mutex);
    j->retired = j->active;
    j->active = empty;
    j->retired_is_flushed = false;
    mutex_unlock(&s->mutex);
    mutex_unlock(&j->flush_mutex);
    buf_fini(&j->record);
    job = mem_zalloc(sizeof(*job));
    job->kind = JOB_CHECKPOINT;
    store_submit(s, job);
    return true;
}

void journal_checkpoint_retired(struct log_store *s)
{
    struct journal *j = &s->journal;

    mutex_lock(&j->flush_mutex);
    j->retired_is_flushed = flush_paths(s, &j->retired.paths) == 0;
    mutex_unlock(&j->flush_mutex);
    journal_lock(j);
    mutex_lock(&j->flush_mutex);
    /* A round's fsync of the same file may have received the error instead. */
    if (j->retired_is_flushed && ALOAD(&s->health) == 0 && empty_file(s, &j->retired) != 0)
        j->needs_checkpoint = true;
    mutex_unlock(&j->flush_mutex);
    journal_unlock(j);
}

/* ---- erasing ---- */

void journal_erase_later(struct log_store *s)
{
    uint64_t none = 0;

    __atomic_compare_exchange_n(&s->journal.erase_due_us, &none, clock_mono_us() + ERASE_DELAY_US, false,
                                __ATOMIC_SEQ_CST, __ATOMIC_SEQ_CST);
}

bool journal_erase_is_due(const struct log_store *s)
{
    uint64_t due_us = ALOAD(&s->journal.erase_due_us);

    return due_us != 0 && clock_mono_us() >= due_us;
}

static bool erase_file(struct log_store *s, struct journal_file *f)
{
    f->erase = f->fd >= 0;
    return !f->erase || sync_set_count(&f->paths) != 0 || remove_file(s, f) == 0;
}

void journal_erase(struct log_store *s)
{
    struct journal *j = &s->journal;
    bool started;

    journal_lock(j);
    ASTORE(&j->erase_due_us, 0);
    started = ALOAD(&s->health) == 0 && erase_file(s, &j->retired) && erase_file(s, &j->active);
    if (started && !journal_retire(s))
        started = journal_checkpoint(s) == 0;
    if (!started || j->active.erase) /* the other file's checkpoint is still pending */
        journal_erase_later(s);
    journal_unlock(j);
}

/* ---- revocations ---- */

/* Written twice: if one corrupt record could undo it, replay would write old bytes into the new file. */
static int append_revocation(struct log_store *s, struct journal_file *f, const char *path)
{
    int err = 0;

    for (unsigned copy = 0; copy < 2 && err == 0 && sync_set_contains(&f->paths, path); copy++) {
        if (!journal_begin(s))
            return ERR_NOSPACE;
        add_write(s, f, path, 0, 0);
        err = append_record(s, f);
    }
    return err;
}

int journal_revoke(struct log_store *s, const char *path)
{
    struct journal *j = &s->journal;
    struct sync_set one = {0};
    int err;

    if (j->needs_checkpoint || journal_is_empty(j))
        return journal_checkpoint(s);
    sync_set_add(&one, path);
    err = flush_paths(s, &one);
    sync_set_fini(&one);
    if (err == 0)
        err = append_revocation(s, &j->retired, path);
    if (err == 0)
        err = append_revocation(s, &j->active, path);
    if (err != 0 && err != ERR_NOSPACE)
        store_fail(s, err, "the commit journal cannot be written");
    return err == ERR_NOSPACE ? journal_checkpoint(s) : err;
}

int journal_release_path(struct log_store *s, const char *path)
{
    struct journal *j = &s->journal;
    bool journaled;
    int err;

    mutex_lock(&s->mutex);
    journaled = sync_set_contains(&j->active.paths, path) || sync_set_contains(&j->retired.paths, path);
    mutex_unlock(&s->mutex);
    if (!journaled)
        return 0;
    journal_lock(j);
    err = journal_revoke(s, path);
    journal_unlock(j);
    return err;
}

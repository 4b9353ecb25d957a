/* See detect_deleted.h. */
#include "log/detect_deleted.h"

#include <errno.h>
#include <fcntl.h>
#include <unistd.h>

#include "base/clock.h"
#include "base/diag.h"
#include "base/err.h"
#include "base/fileio.h"
#include "log/pin.h"
#include "log/private.h"

enum {
    TURN_US = 1000000,
    BUCKETS_A_TURN = 32768, /* 100,000 logs in four turns */
    BUCKETS_AT_ONCE = 64,   /* under the table's mutex */
    NAMES_A_TURN = 200,
};

static void look_at_ledger(struct log_store *s)
{
    bool gone;
    int err;

    mutex_lock(&s->ledger_mutex);
    gone = file_is_unlinked(s->ledger_fd);
    mutex_unlock(&s->ledger_mutex);
    if (!gone)
        return;
    mutex_lock(&s->round_mutex);
    err = log_store_health(s) != 0 ? ERR_IO : ledger_snapshot(s, false);
    mutex_unlock(&s->round_mutex);
    if (err == 0)
        diag_warn("the ledger file was deleted; rewriting it", "path=\"%s/ledger\"", s->data_dir);
    else if (err != ERR_NOSPACE && err != ERR_NOFILE)
        store_fail(s, ERR_IO, "the ledger was deleted, and cannot be written again");
}

/* Under the stripe; NULL: it is not open. */
static struct segfile *active_file(const struct log *l)
{
    return seg_active(l) == NULL ? NULL : seg_active(l)->file;
}

static bool is_missing(const struct log *l, int64_t base)
{
    char path[512];

    segment_path(l, base, path, sizeof(path));
    return faccessat(l->store->dirfd, path, F_OK, 0) != 0 && errno == ENOENT;
}

static void look_at_open_file(struct deleted_files *o, struct log *l)
{
    struct segfile *f;

    (void)o;
    mutex_lock(log_stripe(l));
    f = active_file(l);
    if (f != NULL)
        segfile_ref(f);
    mutex_unlock(log_stripe(l));
    if (f == NULL)
        return;
    if (file_is_unlinked(f->fd) && is_missing(l, f->base)) { /* not every file system counts links */
        /* The store itself takes an active segment's name only under the append lock, or of a log that has
         * failed or is deleted; and the list has changed before it lets go. */
        log_list_lock(l);
        if (active_file(l) == f && !ALOAD(&l->deleted))
            log_fail(l, ERR_CORRUPT, "the segment that is being written was deleted", f->base);
        log_list_unlock(l);
    }
    segfile_unref(f);
}

/* The first segment above *base. */
static bool next_segment(struct log *l, int64_t *base)
{
    uint32_t i;
    bool found;

    mutex_lock(log_stripe(l));
    i = (uint32_t)(segment_find(l, *base) + 1);
    found = i < l->seg_count;
    if (found)
        *base = seg_at(l, i)->base;
    mutex_unlock(log_stripe(l));
    return found;
}

static void look_at_names(struct deleted_files *o, struct log *l)
{
    bool missing = false;

    for (int64_t base = -1; !missing && !log_suspect(l) && next_segment(l, &base); o->names_left--)
        missing = is_missing(l, base);
    if (!missing)
        return;
    mutex_lock(&l->store->round_mutex); /* no cut and no cleaner's swap is half done */
    log_check_files(l);
    mutex_unlock(&l->store->round_mutex);
}

/* Hands `look` the logs of `count` buckets from *at on. False: that was the table's end. */
static bool visit(struct deleted_files *o, struct log_store *s, uint32_t *at, uint32_t count,
                  void (*look)(struct deleted_files *o, struct log *l))
{
    struct buf taken = {0}; /* of counted logs */
    struct log *l;
    bool more;

    mutex_lock(&s->table_mutex);
    for (; count > 0 && *at < s->table_size; count--, ++*at) {
        for (l = s->table[*at]; l != NULL; l = l->table_next) {
            if (!ALOAD(&l->ready) || l->memory || log_failed(l) != 0)
                continue;
            log_ref(l);
            buf_put(&taken, &l, sizeof(struct log *));
        }
    }
    more = *at < s->table_size;
    mutex_unlock(&s->table_mutex);
    for (size_t i = 0; i < taken.len; i += sizeof(struct log *)) {
        memcpy(&l, taken.data + i, sizeof(struct log *));
        look(o, l);
        log_unref(l);
    }
    buf_fini(&taken);
    *at = more ? *at : 0;
    return more;
}

void deleted_files_turn(struct deleted_files *o, struct log_store *s)
{
    bool first = o->due_us == 0, more = true;

    o->due_us = clock_mono_us() + TURN_US;
    if (first || log_store_health(s) != 0)
        return;
    look_at_ledger(s);
    for (uint32_t n = 0; more && n < BUCKETS_A_TURN; n += BUCKETS_AT_ONCE)
        more = visit(o, s, &o->open_at, BUCKETS_AT_ONCE, look_at_open_file);
    o->names_left = MIN_OF(o->names_left, (int64_t)0) + NAMES_A_TURN;
    more = true;
    for (uint32_t n = 0; more && o->names_left > 0 && n < BUCKETS_A_TURN; n += BUCKETS_AT_ONCE)
        more = visit(o, s, &o->names_at, BUCKETS_AT_ONCE, look_at_names);
}

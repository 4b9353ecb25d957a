/* Making logs shorter: from the front (retention, DeleteRecords, snapshots), in the middle (a queue's settled segments), from the back (rule 5, divergence), and what
 * else looks at whole segments. By the owner.
 *
 * A dropped segment is gone from the list at once; its file is unlinked after the round whose ledger frame says so. */
#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "base/diag.h"
#include "base/err.h"
#include "base/fileio.h"
#include "base/mem.h"
#include "log/effect.h"
#include "log/delete_replica.h"
#include "log/private.h"
#include "log/retention_hold.h"

#define ROLL_EMPTY (1u << 20) /* a log emptied by log_advance_start keeps at most this much of dead active segment */

void log_list_sealed(struct log *l, int64_t base)
{
    for (uint32_t i = 0; i < l->seg_count; i++) {
        struct segment *seg = seg_at(l, i);

        if (seg->base > base)
            break;
        if ((seg->flags & (SEG_SEALED | SEG_LISTED | SEG_GOING)) == SEG_SEALED) {
            seg->flags |= SEG_LISTED;
            ledger_put_seal(&l->store->pending, l, seg);
        }
    }
}

static void unlink_later(struct log *l, int64_t base, const char *suffix, uint64_t bytes)
{
    struct job *job = mem_zalloc(sizeof(*job));

    job->kind = JOB_UNLINK;
    job->path = mem_printf("%s/%020lld.%s", l->dir, (long long)base, suffix);
    job->after_round = sync_round_for_all(l->store);
    log_usage_hold(l, job, bytes);
    store_submit(l->store, job);
}

void log_unlink_later(struct log *l, int64_t base, const char *suffix)
{
    unlink_later(l, base, suffix, 0);
}

/* Appends read the end of the list without the stripe, and a follower drops segments beside them. */
void log_list_lock(struct log *l) NO_THREAD_SAFETY_ANALYSIS
{
    log_append_lock(l);
    mutex_lock(log_stripe(l));
}

void log_list_unlock(struct log *l) NO_THREAD_SAFETY_ANALYSIS
{
    mutex_unlock(log_stripe(l));
    log_append_unlock(l);
}

/* Segment i, sealed, goes. Under log_list_lock. */
static void drop(struct log *l, uint32_t i)
{
    struct log_store *s = l->store;
    struct segment *seg = seg_at(l, i);
    int64_t base = seg->base, next = seg->next, from = seg->from;

    CHECK((seg->flags & SEG_SEALED) && i + 1 < l->seg_count);
    __atomic_sub_fetch(&l->sealed_bytes, seg->bytes, __ATOMIC_RELAXED);
    log_usage_update(l);
    if (!l->memory) {
        mutex_lock(&s->mutex);
        log_list_sealed(l, base);
        ledger_put_drop(&s->pending, l, base, next);
        mutex_unlock(&s->mutex);
        unlink_later(l, base, "log", seg->bytes);
        if (l->kind == LOG_TOPIC)
            log_unlink_later(l, base, "index");
    }
    segment_remove(l, i);
    if (i > 0)
        seg_at(l, i)->from = from;
}

static void put_start(struct log *l, int64_t start)
{
    if (l->memory || l->number == 0)
        return;
    mutex_lock(&l->store->mutex);
    ledger_put_start(&l->store->pending, l, start);
    mutex_unlock(&l->store->mutex);
}

int log_seal(struct log *l)
{
    int err = log_touch(l);

    if (err == 0)
        err = log_failed(l);
    if (err != 0 || ALOAD(&l->pos) == 0)
        return err;
    log_append_lock(l);
    err = log_roll(l);
    log_append_unlock(l);
    return err;
}

/* Of the sealed segments between the hold and the start. Under log_list_lock. */
static uint64_t held_bytes(const struct log *l, int64_t held_from)
{
    uint64_t bytes = 0;

    for (uint32_t i = 0; i + 1 < l->seg_count && seg_at(l, i)->next <= ALOAD(&l->start); i++)
        bytes += seg_at(l, i)->next > held_from ? seg_at(l, i)->bytes : 0;
    return bytes;
}

/* One that the cleaner is replacing is dropped by the cleaner. */
void log_drop_passed(struct log *l)
{
    int64_t held_from = l->kind == LOG_TOPIC ? log_held_from(l) : INT64_MAX;

    log_list_lock(l);
    if (held_bytes(l, held_from) > LOG_HELD_BYTES_MAX)
        held_from = INT64_MAX;
    while (l->seg_count > 1 && (seg_at(l, 0)->flags & (SEG_SEALED | SEG_GOING)) == SEG_SEALED && seg_at(l, 0)->next <= MIN_OF(held_from, ALOAD(&l->start)))
        drop(l, 0);
    log_list_unlock(l);
}

static uint64_t active_size(const struct log *l)
{
    uint64_t weight = 0;

    if (log_has_body_refs(l)) {
        mutex_lock(log_stripe(l));
        weight = l->seg_count == 0 ? 0 : seg_active(l)->body_weight;
        mutex_unlock(log_stripe(l));
    }
    return ALOAD(&l->pos) + weight;
}

int log_advance_start(struct log *l, int64_t start)
{
    int err = log_touch(l);

    if (err != 0)
        return err;
    if (start > l->end)
        return ERR_OFFSET_RANGE;
    if (start <= l->start)
        return 0;
    ASTORE(&l->start_round, UINT64_MAX);
    mutex_lock(log_stripe(l));
    log_move_start(l, start);
    if (l->memory && log_has_body_refs(l)) /* no backup or recovery reads below its start */
        body_holds_trim(l, seg_at(l, (uint32_t)MAX_OF(segment_find(l, start), 0)), start, INT64_MAX);
    mutex_unlock(log_stripe(l));
    put_start(l, l->start);
    ASTORE(&l->start_round, l->memory ? 0 : sync_round_for_all(l->store));
    hw_bound(l);
    if (start == l->end && active_size(l) >= (l->memory || l->kind == LOG_QUEUE ? MEMORY_CHUNK / 2 : ROLL_EMPTY) && log_seal(l) != 0)
        DIAG_EVERY(DIAG_WARN, "an emptied segment cannot be sealed", "log=\"%s\"", l->dir);
    log_drop_passed(l);
    return 0;
}

bool log_request_start_synced(struct log *l)
{
    uint64_t round = ALOAD(&l->start_round);

    if (round <= ALOAD(&l->store->round_done))
        return true;
    if (round != UINT64_MAX)
        sync_request(l->store, round);
    return false;
}

int log_drop_segment(struct log *l, int64_t base)
{
    int err = log_touch(l), i;
    bool moved = false;

    if (err != 0)
        return err;
    log_list_lock(l);
    i = segment_find(l, base);
    if (i < 0 || seg_at(l, (uint32_t)i)->base != base) {
        err = ERR_NOT_FOUND;
    } else if (!(seg_at(l, (uint32_t)i)->flags & SEG_SEALED) || (uint32_t)i + 1 >= l->seg_count) {
        err = ERR_INVALID;
    } else if ((seg_at(l, (uint32_t)i)->flags | seg_at(l, (uint32_t)i + 1)->flags) & SEG_GOING) {
        err = ERR_BUSY; /* compaction is replacing it, or the next one, which would record the hole */
    } else {
        drop(l, (uint32_t)i);
        if (i == 0 && seg_at(l, 0)->base > l->start) {
            log_move_start(l, seg_at(l, 0)->base);
            moved = true;
        }
    }
    log_list_unlock(l);
    if (moved) {
        put_start(l, l->start);
        hw_bound(l);
    }
    return err;
}

size_t log_segments(const struct log *l, struct log_segment_info *ret, size_t max)
{
    int64_t end, max_ts;
    uint64_t pos;
    size_t n;

    log_touch((struct log *)l);
    mutex_lock(log_stripe(l));
    n = l->seg_count;
    log_tail(l, &end, &pos, &max_ts);
    for (size_t i = 0; i < n && i < max; i++) {
        const struct segment *seg = seg_at(l, (uint32_t)i);

        if (seg->flags & SEG_SEALED)
            ret[i] = (struct log_segment_info){seg->base, seg->next, seg->bytes + seg->body_weight, seg->max_ts, false};
        else
            ret[i] = (struct log_segment_info){seg->base, end, pos + seg->body_weight, max_ts, true};
    }
    mutex_unlock(log_stripe(l));
    return n;
}

/* ---- truncation ----------------------------------------------------------------------------------------------------------- */

/* Where in segment i the batch that holds `end` (or the first behind it) begins. */
static int find_cut(struct log *l, uint32_t i, int64_t end, int64_t *ret_end, uint64_t *ret_pos, int64_t *ret_max_ts)
{
    struct segment *seg = seg_at(l, i);
    uint64_t bytes = seg->flags & SEG_SEALED ? seg->bytes : l->pos;
    struct index_entry from;
    struct header_walk w;
    struct batch_header h;
    struct segfile *f;
    int rc = segment_open(l, seg->base, &f);

    if (rc != 0)
        return rc;
    from = index_before(seg, end - 1, UINT64_MAX);
    header_walk_init(&w, f, from.pos, bytes);
    *ret_max_ts = from.max_ts;
    *ret_end = w.next = seg->base + from.rel;
    while ((rc = header_walk_at(&w, &h)) == 1 && h.base_offset + h.last_offset_delta < end) {
        *ret_max_ts = MAX_OF(*ret_max_ts, h.max_timestamp);
        *ret_end = h.base_offset + h.last_offset_delta + 1;
        header_walk_skip(&w, &h);
    }
    *ret_pos = w.pos;
    if (rc == 1 && h.base_offset < end) { /* it takes offsets below `end` along: what follows has to confirm its header */
        header_walk_skip(&w, &h);
        rc = header_walk_at(&w, &h);
        if (rc == 0 && w.next != (seg->flags & SEG_SEALED ? seg->next : l->end))
            rc = ERR_CORRUPT;
    }
    segfile_unref(f);
    return rc < 0 ? rc : 0;
}

/* Writes entries to the ledger at once, behind those that wait for the next round: a segment they list may be one that goes. Under round_mutex. */
int ledger_now(struct log_store *s, const struct buf *entries)
{
    struct buf all, later = {0};
    size_t before;
    int err;

    mutex_lock(&s->mutex);
    all = s->pending;
    s->pending = (struct buf){0};
    mutex_unlock(&s->mutex);
    before = all.len;
    buf_put_slice(&all, buf_slice(entries));
    err = ledger_append(s, &all);
    journal_erase_later(s); /* the caller truncates or rewrites segments */
    if (err != 0 && before > 0) {
        mutex_lock(&s->mutex);
        buf_put(&later, all.data, before);
        buf_put_slice(&later, buf_slice(&s->pending));
        buf_fini(&s->pending);
        s->pending = later;
        mutex_unlock(&s->mutex);
    }
    buf_fini(&all);
    return err;
}

int log_tell_cut(struct log *l)
{
    struct buf nothing_more = {0};
    int err;

    mutex_lock(&l->store->round_mutex);
    err = ledger_now(l->store, &nothing_more);
    mutex_unlock(&l->store->round_mutex);
    if (err == 0)
        ASTOREX(&l->verdict, VERDICT_CLEAN);
    return err;
}

/* From segment i on they go, or stay after all. Returns whether the ledger has heard of one. */
static bool set_going(struct log *l, uint32_t i, bool going)
{
    bool listed = false;

    mutex_lock(log_stripe(l));
    for (; i < l->seg_count; i++) {
        struct segment *seg = seg_at(l, i);

        listed = listed || (seg->flags & SEG_LISTED);
        seg->flags = going ? seg->flags | SEG_GOING : seg->flags & ~(uint32_t)SEG_GOING;
    }
    mutex_unlock(log_stripe(l));
    return listed;
}

/* The ledger first: a mark above what is on disk, or a listed segment that is not there, would be corruption. */
static int ledger_cut(struct log *l, int64_t end, int64_t seg, uint64_t pos)
{
    int64_t mark_off = l->mark_off, mark_seg = l->mark_seg;
    uint64_t mark_pos = l->mark_pos;
    struct buf entry = {0};
    int err;

    l->mark_off = MIN_OF(end, l->mark_off);
    if (mark_off >= end) {
        l->mark_seg = seg;
        l->mark_pos = pos;
    }
    ledger_put_cut(&entry, l, l->mark_off, seg, l->mark_pos);
    if (l->start > l->mark_off) /* also one that stays: a ledger of version 1 takes it down with the cut */
        ledger_put_start(&entry, l, MIN_OF(l->start, end));
    err = ledger_now(l->store, &entry);
    buf_fini(&entry);
    if (err != 0) {
        l->mark_off = mark_off;
        l->mark_seg = mark_seg;
        l->mark_pos = mark_pos;
    }
    return err;
}

/* What was dropped from `from` on goes first, when the ledger has that: it forgets with the cut which segments those were, and a process that dies then would leave them to be found among the others. *ret: there were some. */
static int drop_now(struct log *l, int64_t from, bool *ret)
{
    struct buf nothing_more = {0};
    struct list dropped;
    int err = 0;

    *ret = unlinks_take(l, from, &dropped);
    if (*ret)
        err = ledger_now(l->store, &nothing_more);
    return unlinks_end(l->store, &dropped, err);
}

/* Of a file that must go when the ledger has said so already: nothing is as it was, whatever the reason. */
static int late_error(void)
{
    int err = err_from_errno(errno);

    return err == ERR_NOSPACE ? ERR_IO : err;
}

static int cut_files(struct log *l, uint32_t i, int64_t end, uint64_t pos, int64_t max_ts)
{
    struct log_store *s = l->store;
    struct segment *seg = seg_at(l, i);
    struct segfile *f = NULL;
    bool dropped, listed, epochs;
    char kept[512];
    int err = 0;

    if (!l->memory) {
        err = drop_now(l, end, &dropped);
        if (err != 0)
            return err;
        listed = set_going(l, i, true);
        /* A start above the cut would hide what is appended next. */
        if (l->number != 0 && (l->mark_off > end || l->start > end || listed || dropped))
            err = ledger_cut(l, end, seg->base, pos);
        if (err != 0)
            (void)set_going(l, i, false);
        if (err == 0)
            err = segment_open(l, seg->base, &f);
        for (uint32_t k = i; err == 0 && l->kind == LOG_TOPIC && k < l->seg_count; k++) {
            char *index = mem_printf("%s/%020lld.index", l->dir, (long long)seg_at(l, k)->base);

            (void)unlinkat(s->dirfd, index, 0); /* of what the segment held before */
            mem_free(index);
        }
        segment_path(l, seg->base, kept, sizeof(kept));
        sync_path_later(s, kept); /* its new length, and that the later ones are gone */
        log_cut_begin(l);
        /* From the back, so that a crash leaves no segment behind what looks like a hole. */
        for (uint32_t k = l->seg_count - 1; err == 0 && k > i; k--) {
            char path[512];

            segment_path(l, seg_at(l, k)->base, path, sizeof(path));
            if (unlinkat(s->dirfd, path, 0) < 0 && errno != ENOENT)
                err = late_error();
        }
        if (err == 0 && ftruncate(f->fd, (off_t)pos) < 0)
            err = late_error();
        if (f != NULL)
            segfile_unref(f);
        if (err != 0)
            return err;
    }
    mutex_lock(log_stripe(l));
    while (l->seg_count > i + 1) {
        if (seg_active(l)->flags & SEG_SEALED)
            l->sealed_bytes -= seg_active(l)->bytes;
        segment_remove(l, l->seg_count - 1);
    }
    seg = seg_at(l, i);
    if (seg->flags & SEG_SEALED)
        l->sealed_bytes -= seg->bytes;
    seg->flags = 0;
    seg->erased = 0;
    body_holds_trim(l, seg, INT64_MIN, end);
    seg->written = seg->written_crc = 0;
    while (seg->index != NULL && seg->index->n > 0 && seg->index->e[seg->index->n - 1].pos >= pos)
        seg->index->n--;
    ASTORE(&l->seq, l->seq + 1);
    ASTORE(&l->pos, pos);
    ASTORE(&l->seg_max_ts, max_ts);
    ASTORE(&l->end, end);
    ASTORE(&l->seq, l->seq + 1);
    l->index_pos = seg->index == NULL || seg->index->n == 0 ? 0 : seg->index->e[seg->index->n - 1].pos;
    l->reserved = 0;
    log_usage_update(l);
    l->written_back = 0;
    if (l->start > end)
        ASTORE(&l->start, end);
    if (ALOAD(&l->durable) > end)
        ASTORE(&l->durable, end);
    epochs = epochs_cut(l, end);
    if (epochs && !l->memory && l->number != 0) {
        mutex_lock(&s->mutex);
        ledger_put_epochs(&s->pending, l);
        mutex_unlock(&s->mutex);
    }
    mutex_unlock(log_stripe(l));
    return 0;
}

int log_truncate(struct log *l, int64_t end)
{
    int err = log_touch(l), i;
    int64_t at, max_ts;
    uint64_t pos;

    if (err == 0)
        err = log_failed(l);
    if (err != 0)
        return err;
    if (end >= l->end || log_segments(l, NULL, 0) == 0)
        return 0;
    mutex_lock(&l->store->round_mutex); /* a running round would mark what is cut here */
    log_append_lock(l);
    if (l->hot != NULL)
        hot_demote(l, true);
    i = segment_find(l, end);
    if (i < 0)
        i = 0;
    err = find_cut(l, (uint32_t)i, end, &at, &pos, &max_ts);
    if (err == 0)
        err = cut_files(l, (uint32_t)i, at, pos, max_ts);
    if (err == 0)
        senders_cut(l, at);
    log_cut_end(l);
    __atomic_fetch_add(&l->txn_news, LOG_NEWS_CUT, __ATOMIC_SEQ_CST);
    if (err != 0 && err != ERR_NOSPACE) /* no room in the ledger: nothing was cut yet */
        log_fail(l, err, "truncation", end);
    log_append_unlock(l);
    mutex_unlock(&l->store->round_mutex);
    if (err == 0 && !l->memory)
        log_mark_dirty(l);
    if (err == 0)
        hw_bound(l);
    return err;
}

/* ---- beginning anew ------------------------------------------------------------------------------------------------------------ */

/* The ledger says that nothing is left, and that start and mark are `start`. What a crash leaves of the files lies outside the mark, and recovery removes it. */
static int drop_marks(struct log *l, int64_t start)
{
    struct buf entry = {0};
    int64_t mark_off = l->mark_off, mark_seg = l->mark_seg;
    int err;

    l->mark_off = start;
    l->mark_seg = -1;
    ledger_put_cut(&entry, l, start, -1, 0);
    ledger_put_start(&entry, l, start);
    ledger_put_no_epochs(&entry, l);
    (void)set_going(l, 0, true);
    err = ledger_now(l->store, &entry);
    buf_fini(&entry);
    if (err != 0) {
        (void)set_going(l, 0, false);
        l->mark_off = mark_off;
        l->mark_seg = mark_seg;
    }
    return err;
}

static int drop_files(struct log *l, int64_t start)
{
    struct list dropped;
    char *path;
    int err;

    if (!l->created || l->number == 0) {
        bool listed = l->number != 0; /* a power cut took its files: the mark that the ledger has of them must not judge the next */

        err = log_create_files(l);
        if (err == 0 && listed)
            err = drop_marks(l, start);
        else if (err == 0)
            put_start(l, start);
        return err;
    }
    (void)unlinks_take(l, 0, &dropped);
    err = unlinks_end(l->store, &dropped, drop_marks(l, start));
    sync_path_later(l->store, l->dir); /* the next round syncs that they are gone */
    log_cut_begin(l);
    for (uint32_t i = 0; err == 0 && i < l->seg_count; i++) {
        path = mem_printf("%s/%020lld.log", l->dir, (long long)seg_at(l, i)->base);
        if (unlinkat(l->store->dirfd, path, 0) < 0 && errno != ENOENT)
            err = late_error(); /* a crash later would find it among the new ones */
        mem_free(path);
        path = mem_printf("%s/%020lld.index", l->dir, (long long)seg_at(l, i)->base);
        (void)unlinkat(l->store->dirfd, path, 0);
        mem_free(path);
    }
    return err;
}

/* Under the append lock: an empty log that begins at `start`. */
static void empty(struct log *l, int64_t start)
{
    scrub_absolve(l);
    mutex_lock(log_stripe(l));
    while (l->seg_count > 0)
        segment_remove(l, l->seg_count - 1);
    l->tail_from = l->tail_next = -1;
    epochs_clear(l);
    ASTORE(&l->seq, l->seq + 1);
    ASTORE(&l->pos, 0);
    ASTORE(&l->seg_max_ts, -1);
    ASTORE(&l->start, start);
    ASTORE(&l->end, start);
    ASTORE(&l->seq, l->seq + 1);
    ASTORE(&l->durable, start);
    ASTOREX(&l->last_ts, -1);
    ASTOREX(&l->sealed_bytes, 0);
    log_usage_update(l);
    l->index_pos = l->reserved = 0;
    l->written_back = 0;
    mutex_unlock(log_stripe(l));
}

int log_restart_at(struct log *l, int64_t start)
{
    bool fresh;
    int64_t former;
    int err = log_touch(l);

    if (err == 0)
        err = log_failed(l);
    if (err != 0)
        return err;
    if (l->memory) { /* no round marks it, and whoever owns it may hold a lock: a round takes as long as the disk does */
        log_append_lock(l);
        empty(l, start);
        log_append_unlock(l);
        hw_bound(l);
        return 0;
    }
    mutex_lock(&l->store->round_mutex); /* a running round would mark what goes here */
    log_append_lock(l);
    if (l->hot != NULL)
        hot_demote(l, false);
    fresh = l->number == 0;
    former = l->start;
    __atomic_fetch_add(&l->txn_news, LOG_NEWS_CUT, __ATOMIC_SEQ_CST);
    err = drop_files(l, start);
    if (err == 0)
        empty(l, start);
    /* The name of its first file says where the log begins, should the process die before a round has told the ledger. */
    if (err == 0 && fresh && (err = log_first_segment(l)) == ERR_NOSPACE) {
        empty(l, former); /* it had nothing */
        put_start(l, former);
    }
    if (err != 0 && err != ERR_NOSPACE) /* no room: it is as it was */
        log_fail(l, err, "beginning at another offset", start);
    log_cut_end(l);
    log_append_unlock(l);
    mutex_unlock(&l->store->round_mutex);
    if (err == 0)
        log_mark_dirty(l);
    if (err == 0)
        hw_bound(l);
    return err;
}

static int begin_anew(struct log *l, bool whole_too, void (*take_away)(struct log_store *s, const char *dir))
{
    int err;

    (void)log_touch(l);
    err = ALOAD(&l->failed);
    if (err != ERR_CORRUPT && (err != 0 || !whole_too))
        return err;
    mutex_lock(&l->store->round_mutex);
    log_append_lock(l);
    if (l->hot != NULL)
        hot_demote(l, false);
    err = l->number == 0 ? 0 : drop_marks(l, 0);
    log_cut_begin(l); /* what a reader still finds in the old files is not this log's fault */
    if (err == 0) {
        take_away(l->store, l->dir);
        empty(l, 0);
        __atomic_fetch_add(&l->txn_news, LOG_NEWS_CUT, __ATOMIC_SEQ_CST);
        mutex_lock(&l->store->mutex);
        senders_forget(l);
        mutex_unlock(&l->store->mutex);
        l->created = false;
        err = log_create_files(l);
    }
    if (err == 0)
        ASTORE(&l->failed, 0);
    log_cut_end(l);
    log_append_unlock(l);
    mutex_unlock(&l->store->round_mutex);
    if (err == 0) {
        log_mark_dirty(l);
        hw_bound(l);
    }
    return err;
}

int log_begin_anew(struct log *l, bool whole_too)
{
    return begin_anew(l, whole_too, store_put_aside);
}

void log_store_discard(struct log_store *s, const char *dir)
{
    (void)store_trash(s, dir);
    sync_path_later(s, dir);
}

int log_discard(struct log *l)
{
    return begin_anew(l, true, log_store_discard);
}

/* ---- participants ----------------------------------------------------------------------------------------------------------- */

int log_batch_participants(const struct batch_header *h, struct slice batch, struct log_participant *ret, size_t max)
{
    struct record_iter it;
    struct record r;
    struct reader rd;
    uint64_t n;
    int more;

    record_iter_init(&it, h, slice_of(batch.data + BATCH_HEADER_SIZE, batch.len - BATCH_HEADER_SIZE));
    while ((more = record_iter_next(&it, &r)) == 1 && (r.key.len == 0 || r.key.data[0] != EFFECT_PARTICIPANTS))
        ;
    if (more != 1)
        return more;
    rd = reader_of(r.value);
    n = reader_uvarint(&rd);
    if (n > 16384)
        return ERR_CORRUPT;
    for (uint64_t i = 0; i < n; i++) {
        struct log_participant p;

        p.partition = (uint32_t)reader_uvarint(&rd);
        p.offset = (int64_t)reader_uvarint(&rd);
        if (i < max)
            ret[i] = p;
    }
    return rd.bad ? ERR_CORRUPT : (int)n;
}

/* Sync rounds (rule 6, P14): one a node, for everybody.
 *
 *     cut      under the partition layer's exclusive lock: raise the round number, take the dirty logs' positions, then the sealed files and the ledger's pending entries
 *     sync     small additions are copied into a record of the commit journal (journal.h); other files and changed directories are fsynced
 *     mark     one frame in the ledger with the new durable positions; that record covers it, or it is synced
 *     publish  durable offsets, the round's number; one mail a worker that has waiters
 *
 * A round that only replicated queues wait for defers the other logs (deferred_logs.h). Thousands of dirty logs are
 * spread over several rounds (sync_backlog.h).
 *
 * Where commits come in crowds, a round that would begin at once behind another waits for company: while more comes, and no longer than that one took. The answers just given bring the next requests, and one
 * round serves them where two would, each with a part. Nobody waits longer for it than he might have without: for the rest of a round that began just before he came.
 *
 * A round always syncs what it marks: with `log.fsync: never` rounds are as rare as an operating system's own, and only what asks for one (the only copy of a replicated log, rule 12c; a clean stop) has one at once. A mark
 * that nothing stands behind would be worse than none, since what is missing below it is corruption.
 *
 * A commit that is told of an append after it happened needs the round that is open then: that round's cut is still to come. An error is never retried: the store is
 * unhealthy from then on, appends are refused, waiters get the error. Who waits is commit.c's. */
#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <unistd.h>

#include "base/clock.h"
#include "base/diag.h"
#include "base/err.h"
#include "base/mem.h"
#include "base/thread.h"
#include "io/inline_mail.h"
#include "log/deferred_logs.h"
#include "log/private.h"
#include "log/sync_backlog.h"

#define FILES_ONE_BY_ONE 3
#define PERIODIC_FILES_MAX 64 /* a round that nobody waits for fsyncs so many files instead of writing their data twice */
#define CROWD 8             /* records a round made durable: more will come */
#define GATHER_US_MAX 1000
#define GATHER_TOPIC_BYTES_MAX (64u * 1024) /* above, the transfer takes longer than the flush, and waiting only idles the disk */
#define GATHER_STEPS 4
#define GATHER_BEHIND_US 10000 /* the end of the last round */
#define POSTPONED_US 500000     /* after a round found no space for its marks */
#define NEVER_INTERVAL_MS 30000 /* with `log.fsync: never`: as an operating system would by itself */
#define FLUSH_WINDOW_DIVISOR 8  /* deferred logs are fsynced in this last part of the interval */
#define WITHIN_MS_MAX INT64_C(86400000)

struct item {
    struct log *log; /* counted, from the dirty stack */
    struct hot *hot; /* counted or NULL */
    int64_t end, segment;
    uint64_t pos;
    uint64_t durable_pos; /* in the segment of its mark */
    bool clean; /* its last mark says the same: it is here for its high watermark */
    bool journaled;
};

struct round {
    struct log_store *s;
    struct deferred_logs *deferred; /* borrowed */
    struct sync_backlog *backlog;   /* borrowed */
    uint64_t number;
    struct item *items;
    size_t count, cap, unclean;
    struct list sealed;
    struct buf entries;
    uint64_t began_us;  /* from here on it is the disk that takes its time */
    size_t pending_len; /* of entries, the rest are marks */
    struct sync_set paths;
    bool whole_files, checkpoint, journaled;
    bool has_backlog; /* it left some, or began with some */
    bool periodic;   /* nobody requested it */
    bool no_commits; /* nor the one before it */
    int64_t records; /* made durable */
    uint64_t topic_bytes; /* the same, in active segments */
};

/* ---- cut -------------------------------------------------------------------------------------------------------------- */

static void read_position(struct item *it, struct log *l)
{
    struct segment *seg;
    int64_t max_ts;

    *it = (struct item){.log = l};
    mutex_lock(log_stripe(l));
    seg = seg_active(l);
    log_tail(l, &it->end, &it->pos, &max_ts);
    it->segment = seg == NULL ? -1 : seg->base;
    it->hot = l->hot;
    it->clean = it->end == l->mark_off && it->segment == l->mark_seg && it->pos == l->mark_pos && it->end == ALOADX(&l->durable);
    if (it->hot != NULL)
        __atomic_add_fetch(&it->hot->refs, 1, __ATOMIC_RELAXED);
    mutex_unlock(log_stripe(l));
}

static void take_position(struct round *r, struct log *l, uint64_t durable_pos)
{
    struct item *it;

    if (r->count == r->cap) {
        r->cap = r->cap == 0 ? 64 : r->cap * 2;
        r->items = mem_realloc(r->items, r->cap * sizeof(*r->items));
    }
    it = &r->items[r->count++];
    dirty_end(l); /* before the position: a later append stands in the stack again */
    read_position(it, l);
    it->durable_pos = durable_pos;
    r->unclean += !it->clean;
    if (l->kind == LOG_TOPIC && it->pos > durable_pos)
        r->topic_bytes += it->pos - durable_pos;
}

static void take_queue_or_defer(struct round *r, struct log *l)
{
    if (l->kind == LOG_QUEUE)
        take_position(r, l, l->mark_pos);
    else
        deferred_logs_add(r->deferred, l);
}

static void take_queues_and_defer_others(struct round *r)
{
    for (struct log *l = dirty_take(r->s), *next; l != NULL; l = next) {
        next = l->dirty_next;
        if (!sync_backlog_offer(r->backlog, l, r->began_us))
            take_queue_or_defer(r, l);
    }
}

/* True: it took a topic, which the round must not defer, because its request may have been for an earlier round. */
static bool take_backlog(struct round *r, bool whole)
{
    struct log_store *s = r->s;
    bool has_topic = false;
    size_t share;

    mutex_lock(&s->mutex);
    if (s->round_wanted >= r->number)
        r->backlog->commit_us = r->began_us;
    mutex_unlock(&s->mutex);
    share = whole ? SIZE_MAX : sync_backlog_share(r->backlog, r->began_us, ALOADX(&s->sync_last_us));
    ASTOREX(&s->bulk_step, sync_backlog_step(r->backlog, r->began_us));
    for (struct log *l; (l = sync_backlog_pop(r->backlog, &share)) != NULL;) {
        has_topic |= l->kind != LOG_QUEUE;
        take_queue_or_defer(r, l);
    }
    r->has_backlog |= r->backlog->count > 0;
    return has_topic;
}

/* Those that became dirty during this cut. Other logs stay dirty. */
static void defer_new_topics(struct round *r)
{
    for (struct log *l = dirty_take(r->s), *next; l != NULL; l = next) {
        next = l->dirty_next;
        if (l->kind == LOG_TOPIC) {
            deferred_logs_add(r->deferred, l);
        } else {
            dirty_end(l);
            log_mark_dirty(l);
            log_unref(l);
        }
    }
}

static void take_deferred(struct round *r, enum log_kind kind)
{
    for (size_t i = 0; i < r->deferred->count; i++) {
        const struct deferred_log *entry = &r->deferred->logs[i];

        if (entry->log->kind == kind)
            take_position(r, entry->log, deferred_log_durable_pos(entry));
    }
}

/* Call after the queues' positions were taken. Their marks may depend on new files and manifest entries, which
 * become durable only together with the marks of all logs. */
static bool may_defer(const struct round *r)
{
    struct log_store *s = r->s;
    bool only_appends;

    mutex_lock(&s->mutex);
    only_appends = s->pending.len == 0 && list_empty(&s->sealed) && sync_set_count(&s->unsynced) == 0;
    mutex_unlock(&s->mutex);
    return only_appends && deferred_logs_within_limits(r->deferred, s);
}

static void take_remainder(struct round *r)
{
    struct log_store *s = r->s;

    /* Topics last: the groups of a Redis stream are in a main log, and must not come back ahead of their topic. */
    take_deferred(r, LOG_MAIN);
    defer_new_topics(r);
    take_deferred(r, LOG_TOPIC);
    deferred_logs_clear(r->deferred);
    mutex_lock(&s->mutex);
    r->periodic = !r->has_backlog && s->round_wanted < r->number;
    r->no_commits = !r->has_backlog && s->round_wanted + 1 < r->number;
    list_splice(&r->sealed, &s->sealed);
    r->paths = s->unsynced;
    s->unsynced = (struct sync_set){0};
    r->checkpoint = s->checkpoint_wanted;
    s->checkpoint_wanted = false;
    r->entries = s->pending;
    s->pending = (struct buf){0};
    mutex_unlock(&s->mutex);
    r->pending_len = r->entries.len;
}

/* Leaves round_mutex taken: it is given back when the round is over. */
static void cut(struct round *r) ACQUIRE(r->s->round_mutex) NO_THREAD_SAFETY_ANALYSIS
{
    struct log_store *s = r->s;
    void (*begin)(void *), (*end)(void *), *arg;
    bool all_logs, whole_backlog;

    mutex_lock(&s->mutex);
    begin = s->cut_begin;
    end = s->cut_end;
    arg = s->cut_arg;
    s->cutting = true;
    mutex_unlock(&s->mutex);
    if (begin != NULL)
        begin(arg);
    r->began_us = clock_mono_us();
    ASTORE(&s->round_began_us, r->began_us);
    mutex_lock(&s->round_mutex);
    r->number = __atomic_fetch_add(&s->round_open, 1, __ATOMIC_SEQ_CST);
    all_logs = __atomic_exchange_n(&s->all_logs_wanted, false, __ATOMIC_SEQ_CST); /* see sync_round_for_all */
    whole_backlog = __atomic_exchange_n(&s->backlog_wanted, false, __ATOMIC_SEQ_CST);
    r->has_backlog = r->backlog->count > 0;
    take_queues_and_defer_others(r);
    all_logs |= take_backlog(r, whole_backlog) || whole_backlog;
    if (all_logs || !may_defer(r))
        take_remainder(r);
    if (end != NULL)
        end(arg);
    mutex_lock(&s->mutex);
    s->cutting = false;
    pthread_cond_broadcast(&s->done_cond);
    mutex_unlock(&s->mutex);
}

/* ---- sync ------------------------------------------------------------------------------------------------------------- */

static int sync_item(const struct item *it)
{
    struct hot *h = it->hot;
    struct segfile *f;
    int err = 0;

    if (h != NULL && h->file->base == it->segment) {
        uint64_t from = page_floor(it->log->store, h->synced);

        hot_note_fsync(h);
        if (it->pos > from && msync(h->file->map + from, (size_t)(it->pos - from), MS_SYNC) < 0)
            return err_from_errno(errno);
        return 0;
    }
    err = segment_open(it->log, it->segment, &f);
    if (err != 0)
        return err == ERR_NOT_FOUND || ALOAD(&it->log->deleted) ? 0 : err;
    if (fdatasync(f->fd) < 0)
        err = err_from_errno(errno);
    segfile_unref(f);
    return err;
}

static bool needs_sync(const struct item *it)
{
    return it->segment >= 0 && !it->clean && !it->journaled && !ALOAD(&it->log->deleted);
}

/* The first segment of a new log is durable already, so the journal can cover it from its first byte on. */
static bool has_synced_first_segment(const struct item *it)
{
    return it->log->mark_off < 0 && it->segment == 0 && it->durable_pos == 0 && ALOAD(&it->log->files) == FILES_SYNCED;
}

/* Returns the number of logs that the journal took. */
static size_t journal_items(struct round *r)
{
    size_t taken = 0;

    if ((r->checkpoint || journal_is_full(r->s)) && !journal_retire(r->s))
        return 0;
    if (!journal_begin(r->s))
        return 0;
    if (r->periodic && r->unclean <= PERIODIC_FILES_MAX && journal_is_empty(&r->s->journal))
        return 0;
    for (size_t i = 0; i < r->count; i++) {
        struct item *it = &r->items[i];
        struct log *l = it->log;

        if (!needs_sync(it))
            continue;
        if (!has_synced_first_segment(it) && (it->segment != l->mark_seg || it->pos <= l->mark_pos))
            continue;
        if (r->no_commits && r->unclean <= PERIODIC_FILES_MAX && log_prefers_fsync(l))
            continue;
        it->journaled = it->pos == it->durable_pos || journal_add_segment(l, it->segment, it->durable_pos, it->pos);
        taken += it->journaled;
    }
    r->journaled = !journal_is_empty(&r->s->journal);
    return taken;
}

static int sync_files(struct round *r)
{
    struct log_store *s = r->s;
    char path[512];
    int err = 0;

    if (failpoint_hit(&s->fp_sync_eio))
        return ERR_IO;
    r->whole_files = r->unclean - journal_items(r) > FILES_ONE_BY_ONE || sync_set_count(&r->paths) > 0;
    for (size_t i = 0; i < r->count && err == 0; i++) {
        const struct item *it = &r->items[i];

        if (needs_sync(it) && (r->whole_files || (err = sync_item(it)) == ERR_NOFILE)) {
            segment_path(it->log, it->segment, path, sizeof(path));
            sync_set_add(&r->paths, path);
            err = 0;
        }
    }
    if (err == 0)
        err = sync_set_flush(&r->paths, s->dirfd);
    LIST_FOREACH(n, &r->sealed)
    {
        if (err == 0 && fdatasync(LIST_ENTRY(n, struct sealed_file, node)->file->fd) < 0)
            err = err_from_errno(errno);
    }
    return err;
}

static void flush_deferred_log(struct log_store *s, struct deferred_log *entry)
{
    struct log *l = entry->log;
    struct item it;
    int err;

    read_position(&it, l);
    if (needs_sync(&it) && it.segment == l->mark_seg) {
        journal_lock(&s->journal); /* a checkpoint must see the failure, because its own fsync would succeed */
        err = sync_item(&it);
        if (err == 0) {
            entry->flushed_pos = it.pos;
            entry->cuts = ALOAD(&l->cuts);
        } else if (err != ERR_NOFILE) {
            store_fail(s, err, "a sync round failed");
        }
        journal_unlock(&s->journal);
    }
    if (it.hot != NULL)
        hot_unref(it.hot);
}

/* Fsyncs one segment ahead of the periodic round. False if none is left. */
static bool flush_next_deferred(struct log_store *s, struct deferred_logs *deferred)
{
    struct deferred_log *entry;

    ASTORE(&s->round_began_us, clock_mono_us()); /* rule 25, slow but alive */
    mutex_lock(&s->round_mutex);
    entry = deferred_logs_next_to_flush(deferred);
    if (entry != NULL)
        flush_deferred_log(s, entry);
    mutex_unlock(&s->round_mutex);
    ASTORE(&s->round_began_us, 0);
    return entry != NULL;
}

void sync_path_later(struct log_store *s, const char *path)
{
    mutex_lock(&s->mutex);
    sync_set_add(&s->unsynced, path);
    sync_set_add_parents(&s->unsynced, path);
    mutex_unlock(&s->mutex);
}

/* ---- mark and publish ---------------------------------------------------------------------------------------------------- */

static int mark(struct round *r)
{
    for (size_t i = 0; i < r->count; i++) {
        struct item *it = &r->items[i];
        struct log *l = it->log;

        if (ALOAD(&l->deleted) || l->number == 0)
            continue;
        l->mark_off = it->end;
        l->mark_seg = it->segment;
        l->mark_pos = it->pos;
        ledger_put_mark(&r->entries, l, it->end, it->segment, it->pos);
        if (ALOAD(&l->replicated))
            ledger_put_hw(&r->entries, l, it->end);
    }
    return ledger_append_locked(r->s, &r->entries, r->journaled);
}

/* No room for the frame: the round did not happen. Everything waits for the next; nothing is lost and nothing was promised. */
static void postpone(struct round *r)
{
    struct log_store *s = r->s;
    struct buf later = {0};

    DIAG_EVERY(DIAG_WARN, "no space left for the sync marks; acknowledgements wait", "path=\"%s/ledger\"", s->data_dir);
    ASTOREX(&s->may_grow, false);
    for (size_t i = 0; i < r->count; i++) {
        if (!ALOAD(&r->items[i].log->deleted))
            log_mark_dirty(r->items[i].log);
    }
    (void)sync_round_for_all(s);
    mutex_lock(&s->mutex);
    buf_put(&later, r->entries.data, r->pending_len);
    buf_put_slice(&later, buf_slice(&s->pending));
    buf_fini(&s->pending);
    s->pending = later;
    mutex_unlock(&s->mutex);
}

/* Gives back the pages behind the tail of a mapped log, and faults its window in anew when the sync write-protected it (P12). */
static void trim_window(const struct round *r, const struct item *it)
{
    struct hot *h = it->hot;
    uint64_t tail = page_floor(r->s, it->pos), from = ALOAD(&h->dropped);

    if (h->file->base != it->segment)
        return;
    h->synced = it->pos;
    /* Not page by page where rounds come in quick succession. */
    if (tail > from + (r->began_us - ALOADX(&r->s->round_ended_us) < GATHER_BEHIND_US ? PREFAULT_STEP : 0)) {
        ASTORE(&h->dropped, tail);
        madvise(h->file->map + from, (size_t)(tail - from), MADV_DONTNEED);
    }
    /* This fails harmlessly if the log has turned cold and was truncated: our reference keeps the mapping. */
    if (r->whole_files && !it->journaled)
        hot_prefault(h, tail, page_floor(r->s, ALOAD(&h->zeroed)));
}

void store_fail(struct log_store *s, int err, const char *why)
{
    int none = 0;

    if (!__atomic_compare_exchange_n(&s->health, &none, err, false, __ATOMIC_ACQ_REL, __ATOMIC_RELAXED))
        return;
    diag_error("disk failure: this node rejects all writes", "why=\"%s\" error=%s", why, err_name(err));
    commits_round_over(s);
    mutex_lock(&s->mutex);
    pthread_cond_broadcast(&s->done_cond);
    mutex_unlock(&s->mutex);
}

/* False: postponed. *ret_gather_us: the longest that the next one may wait for more commits. The caller dispatches
 * the inline mail. */
static bool run_round(struct log_store *s, struct deferred_logs *deferred, struct sync_backlog *backlog, uint64_t *ret_gather_us, int64_t *ret_records) NO_THREAD_SAFETY_ANALYSIS /* cut() takes what its end gives back */
{
    struct round r = {.s = s, .deferred = deferred, .backlog = backlog};
    uint64_t us;
    bool postponed = false;
    int err;

    list_init(&r.sealed);
    cut(&r);
    mutex_lock(&s->ledger_mutex);
    journal_lock(&s->journal);
    err = sync_files(&r);
    if (err == 0) {
        err = mark(&r);
        postponed = err == ERR_NOSPACE;
        if (postponed)
            postpone(&r);
    } else {
        store_fail(s, err, "a sync round failed"); /* before a checkpoint can repeat the fsync */
    }
    journal_unlock(&s->journal);
    mutex_unlock(&s->ledger_mutex);
    if (err == 0)
        err = ledger_tidy(s);
    for (size_t i = 0; i < r.count && err == 0; i++) {
        struct item *it = &r.items[i];
        int64_t records = MAX_OF(it->end - ALOADX(&it->log->durable), (int64_t)0);

        r.records += records;
        if (records > 0)
            sync_backlog_note_synced(backlog, it->log, r.began_us);
        if (r.whole_files && !it->clean && !it->journaled)
            hot_note_syncfs(it->log, it->hot, records);
        ASTORE(&it->log->durable, it->end);
        ASTOREX(&it->log->verdict, VERDICT_CLEAN); /* whatever it was: the ledger has its mark */
    }
    fence_publish();
    inline_mail_collect();
    for (size_t i = 0; i < r.count; i++) {
        struct item *it = &r.items[i];

        if (err == 0)
            log_changed(it->log);
        if (it->hot != NULL) {
            if (err == 0)
                trim_window(&r, it);
            hot_unref(it->hot);
        }
        log_unref(it->log);
    }
    for (struct list *n; (n = list_pop_front(&r.sealed)) != NULL;) {
        struct sealed_file *sf = LIST_ENTRY(n, struct sealed_file, node);

        segfile_unref(sf->file);
        mem_free(sf);
    }
    mem_free(r.items);
    sync_set_fini(&r.paths);
    buf_fini(&r.entries);
    us = clock_mono_us() - r.began_us;
    *ret_records = r.records;
    *ret_gather_us = r.records >= CROWD && r.topic_bytes <= GATHER_TOPIC_BYTES_MAX ? MIN_OF(us, (uint64_t)GATHER_US_MAX) : 0;
    if (err == 0)
        ASTOREX(&s->sync_last_us, us);
    ASTORE(&s->round_ended_us, r.began_us + us);
    ASTORE(&s->round_began_us, 0);
    if (postponed) {
        mutex_unlock(&s->round_mutex);
        return false;
    }
    if (err != 0) {
        store_fail(s, err, "a sync round failed");
    } else {
        ASTORE(&s->round_done, r.number);
        if (us > s->sync_max_us)
            ASTOREX(&s->sync_max_us, us);
        ASTOREX(&s->sync_rounds, s->sync_rounds + 1);
    }
    mutex_unlock(&s->round_mutex);
    commits_round_over(s);
    return true;
}

/* Waits for company: in steps, until none of them brings any. */
static void gather(struct log_store *s, uint64_t us_max)
{
    uint64_t seen = ALOADX(&s->sync_requests), before;
    unsigned step = 0;

    do {
        before = seen;
        thread_sleep_us(us_max / GATHER_STEPS);
        seen = ALOADX(&s->sync_requests);
    } while (++step < GATHER_STEPS && seen != before);
}

static uint64_t interval_us(const struct log_store *s)
{
    return 1000ull * (store_fsync(s) == LOG_FSYNC_NEVER ? NEVER_INTERVAL_MS : ALOADX(&s->opt.sync_interval_ms));
}

static uint64_t round_without_deferral(struct log_store *s)
{
    __atomic_store_n(&s->all_logs_wanted, true, __ATOMIC_SEQ_CST);
    return __atomic_load_n(&s->round_open, __ATOMIC_SEQ_CST);
}

void *sync_thread_main(void *arg)
{
    struct log_store *s = arg;
    uint64_t last = clock_mono_us(), not_before = 0, ended = 0, gather_us = 0;
    struct deferred_logs deferred = {0};
    struct sync_backlog backlog = {0};
    bool just_flushed = false, all_flushed = false;

    prctl(PR_SET_TIMERSLACK, 1000ul, 0ul, 0ul, 0ul);
    mutex_lock(&s->mutex);
    for (;;) {
        uint64_t now = clock_mono_us(), next = last + interval_us(s); /* it may be another by now */
        uint64_t flush_at;
        int64_t records;
        bool due;

        if (s->round_due_us != 0 && now >= s->round_due_us) {
            s->round_due_us = 0;
            s->round_wanted = sync_round_for_all(s);
        }
        due = s->round_wanted > s->round_done || backlog.count > 0;
        if (now >= next || all_flushed) {
            due = due || deferred.count > 0 || ALOAD(&s->dirty) != NULL || s->pending.len > 0 || !list_empty(&s->sealed);
            if (!due && ended <= last && !journal_is_empty(&s->journal)) /* idle for a whole interval */
                due = s->checkpoint_wanted = true;
            if (due)
                (void)round_without_deferral(s);
            deferred_logs_start_interval(&deferred);
            all_flushed = false;
            last = now;
            next = now + interval_us(s);
        }
        if (s->stopping)
            break;
        flush_at = deferred.count > 0 && s->health == 0 ? next - (next - last) / FLUSH_WINDOW_DIVISOR : next;
        if (flush_at < next && now >= flush_at && !(due && just_flushed)) { /* a commit waits for one file at most */
            mutex_unlock(&s->mutex);
            just_flushed = flush_next_deferred(s, &deferred);
            all_flushed = !just_flushed;
            mutex_lock(&s->mutex);
            continue;
        }
        just_flushed = false;
        if (s->health != 0 || !due || now < not_before) {
            uint64_t at = now < not_before ? MIN_OF(next, not_before) : flush_at;

            cond_wait_until(&s->sync_cond, &s->mutex, s->round_due_us == 0 ? at : MIN_OF(at, s->round_due_us));
            continue;
        }
        mutex_unlock(&s->mutex);
        if (gather_us != 0 && backlog.count == 0 && now - ended < GATHER_BEHIND_US && ALOADX(&s->round_gathered) <= ALOADX(&s->round_done))
            gather(s, gather_us);
        not_before = run_round(s, &deferred, &backlog, &gather_us, &records) ? 0 : clock_mono_us() + POSTPONED_US;
        ended = clock_mono_us();
        mutex_lock(&s->mutex);
        if (not_before != 0)
            s->postponed++;
        pthread_cond_broadcast(&s->done_cond);
        if (!list_empty(&s->jobs)) /* the round may have made some due */
            pthread_cond_signal(&s->janitor_cond);
        due = s->round_wanted > s->round_done || backlog.count > 0;
        mutex_unlock(&s->mutex);
        /* With nothing else to do, this thread sends a few replies itself, which saves waking a worker. */
        inline_mail_dispatch(!due && records < CROWD);
        mutex_lock(&s->mutex);
    }
    mutex_unlock(&s->mutex);
    /* What is still marked dirty gives its references back. */
    for (struct log *l = dirty_take(s), *n; l != NULL; l = n) {
        n = l->dirty_next;
        log_unref(l);
    }
    for (struct log *l; (l = sync_backlog_pop(&backlog, &(size_t){1})) != NULL;)
        log_unref(l);
    deferred_logs_fini(&deferred);
    return NULL;
}

/* A cut raises the number, then clears the flag, and then takes the logs. The round that clears this request
 * is therefore the returned one or an earlier one, and it takes its positions after the caller's appends. */
uint64_t sync_round_for_all(struct log_store *s)
{
    __atomic_store_n(&s->backlog_wanted, true, __ATOMIC_SEQ_CST);
    return __atomic_load_n(&s->round_open, __ATOMIC_SEQ_CST);
}

/* A standalone node keeps the order of writes to different logs across a power failure. Replicas do not. */
uint64_t sync_round_for_log(const struct log *l)
{
    if (!ALOAD(&l->replicated))
        return sync_round_for_all(l->store);
    if (l->kind == LOG_QUEUE)
        return __atomic_load_n(&l->store->round_open, __ATOMIC_SEQ_CST);
    return round_without_deferral(l->store);
}

void sync_request(struct log_store *s, uint64_t round)
{
    bool is_new;

    __atomic_fetch_add(&s->sync_requests, 1, __ATOMIC_RELAXED);
    mutex_lock(&s->mutex);
    is_new = round > s->round_wanted;
    if (is_new)
        s->round_wanted = round;
    mutex_unlock(&s->mutex);
    if (is_new) /* after the unlock: the woken thread may preempt this one, and needs the mutex */
        pthread_cond_signal(&s->sync_cond);
}

void log_store_request_gathered(struct log_store *s, uint64_t round)
{
    ASTOREX(&s->round_gathered, round);
    sync_request(s, round);
}

uint64_t log_store_request_round(struct log_store *s)
{
    uint64_t round = sync_round_for_all(s);

    sync_request(s, round);
    return round;
}

void log_store_sync_within(struct log_store *s, int64_t ms)
{
    uint64_t at;

    if (ms == INT64_MAX)
        return;
    at = clock_mono_us() + 1000 * (uint64_t)MIN_OF(ms, WITHIN_MS_MAX);
    mutex_lock(&s->mutex);
    if (s->round_due_us == 0 || at < s->round_due_us) {
        s->round_due_us = at;
        pthread_cond_signal(&s->sync_cond);
    }
    mutex_unlock(&s->mutex);
}

bool log_store_round_over(const struct log_store *s, uint64_t round)
{
    return ALOAD(&s->round_done) >= round;
}

int log_store_sync(struct log_store *s)
{
    uint64_t round = sync_round_for_all(s), postponed;
    int err;

    mutex_lock(&s->mutex);
    if (round > s->round_wanted)
        s->round_wanted = round;
    pthread_cond_signal(&s->sync_cond);
    postponed = s->postponed;
    while (ALOAD(&s->round_done) < round && ALOAD(&s->health) == 0 && s->postponed == postponed)
        pthread_cond_wait(&s->done_cond, &s->mutex.m);
    err = ALOAD(&s->health);
    if (err == 0 && ALOAD(&s->round_done) < round)
        err = ERR_NOSPACE;
    mutex_unlock(&s->mutex);
    return err;
}

/* Decides when to compact a log, and runs the steps of a pass (topic_compaction.h):
 *
 *   1. Sync the committed records: one that a power failure could lose must not supersede another.
 *   2. Scan the log for producers and transactions (the "survey").
 *   3. Load the keys of the dirty segments into the key map, up to its memory limit.
 *   4. Filter all segments up to that offset, oldest first, and merge small ones. Unchanged segments
 *      are not rewritten.
 *
 * This order is safe at every step. A segment is flagged as cleaned once its keys were applied to all earlier
 * data, and only flagged segments lose tombstones and markers. The flags are in the manifest, so truncation
 * removes them with their segments. */
#include <errno.h>
#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/clock.h"
#include "base/mem.h"
#include "log/compaction_private.h"
#include "log/retention_hold.h"

#define MERGE_MAX 256 /* segments at once */
#define DIRTY_MAX 64  /* this many dirty segments trigger a pass, however small */
#define DEFER_S 5
#define STUCK_FACTOR 10 /* a pass blocked by an open transaction backs off this many times its duration */

/* ---- accessors ---- */

static int64_t cleaned_of(const struct segment *segs, uint32_t count)
{
    uint32_t n = 0;

    while (n < count && (segs[n].flags & SEG_CLEANED))
        n++;
    return n == 0 ? 0 : segs[n - 1].next;
}

int64_t log_cleaned(const struct log *l)
{
    int64_t cleaned;

    (void)log_touch((struct log *)l);
    mutex_lock(log_stripe(l));
    cleaned = l->seg_count == 0 ? 0 : cleaned_of(seg_at(l, 0), l->seg_count);
    mutex_unlock(log_stripe(l));
    return cleaned;
}

uint32_t log_rewrites(const struct log *l)
{
    return ALOAD(&l->rewrites);
}

uint32_t log_purges(const struct log *l)
{
    return ALOAD(&l->purges);
}

static uint32_t seconds(void)
{
    return (uint32_t)(clock_mono_us() / 1000000);
}

void log_defer_purges(struct log *l)
{
    ASTOREX(&l->purges_from_s, seconds() + DEFER_S);
}

bool purges_are_deferred(const struct log *l)
{
    return seconds() < ALOADX(&l->purges_from_s);
}

/* ---- scheduling ---- */

static bool is_older(int64_t then_ms, int64_t now_ms, int64_t age_ms)
{
    return then_ms >= 0 && then_ms <= now_ms && now_ms - then_ms >= age_ms;
}

/* Returns the timestamp of the segment's first non-filler batch, or -1. */
static int64_t first_time(struct log *l, const struct segment *seg)
{
    struct batch_header h = {.max_timestamp = -1};
    struct header_walk w;
    struct segfile *f;
    int rc;

    if (segment_open(l, seg->base, &f) != 0)
        return -1;
    header_walk_init(&w, f, 0, seg->bytes);
    while ((rc = header_walk_at(&w, &h)) == 1 && batch_is_filler(&h))
        header_walk_skip(&w, &h);
    segfile_unref(f);
    return rc == 1 ? h.max_timestamp : -1;
}

/* Returns the segment's newest timestamp or, as in Kafka, its file's mtime if no record has one. */
static int64_t last_time(struct log *l, const struct segment *seg)
{
    int64_t ms = INT64_MAX;
    struct segfile *f;
    struct stat st;

    if (seg->max_ts >= 0)
        return seg->max_ts;
    if (segment_open(l, seg->base, &f) != 0)
        return ms;
    if (fstat(f->fd, &st) == 0)
        ms = (int64_t)st.st_mtim.tv_sec * 1000 + st.st_mtim.tv_nsec / 1000000;
    segfile_unref(f);
    return ms;
}

void pass_begin(struct pass *p)
{
    struct log *l = p->log;

    p->cuts = ALOAD(&l->cuts);
    p->start = ALOAD(&l->start);
    p->committed = p->rules->follower || log_replicated(l) ? log_hw_stored(l) : ALOAD(&l->end);
    p->committed = MIN_OF(p->committed, log_held_from(l));
    mutex_lock(log_stripe(l));
    p->seg_count = l->seg_count;
    p->segs = mem_calloc(p->seg_count + 1, sizeof(*p->segs));
    for (uint32_t i = 0; i < p->seg_count; i++) {
        struct segment *seg = &p->segs[i];

        *seg = *seg_at(l, i);
        seg->file = NULL;
        seg->index = NULL;
        seg->bodies = NULL;
        if (!(seg->flags & SEG_SEALED))
            log_tail(l, &seg->next, &seg->bytes, &seg->max_ts);
    }
    mutex_unlock(log_stripe(l));
    p->cleaned = cleaned_of(p->segs, p->seg_count);
}

struct cleaning *cleaning_of(const struct pass *p)
{
    struct log *l = p->log;

    if (l->cleaning != NULL && l->cleaning->cuts == p->cuts)
        return l->cleaning;
    if (l->cleaning == NULL)
        l->cleaning = mem_alloc(sizeof(*l->cleaning));
    *l->cleaning = (struct cleaning){.cuts = p->cuts, .due_ms = INT64_MAX, .active_base = -1};
    for (uint32_t i = 0; i < p->seg_count; i++)
        if (p->segs[i].flags & SEG_HORIZON)
            l->cleaning->due_ms = 0;
    return l->cleaning;
}

int pass_seal(const struct pass *p, const struct segment *active)
{
    struct log *l = p->log;
    int err = log_told(l);

    log_append_lock(l);
    if (err == 0 && log_failed(l) == 0 && l->seg_count != 0 && seg_active(l)->base == active->base)
        err = log_roll(l);
    log_append_unlock(l);
    return err;
}

/* Measures age by this node's clock or by record timestamps. Old timestamps alone are not enough, or a client
 * that sends them would cause a new segment at every check. */
int pass_seal_when_old(const struct pass *p, struct cleaning *c)
{
    const struct log_clean_rules *r = p->rules;
    const struct segment *active = &p->segs[p->seg_count - 1];
    int64_t age_ms = MIN_OF(r->segment_ms, r->max_lag_ms);
    struct log *l = p->log;

    if (active->bytes == 0)
        return 0;
    if (c->active_base != active->base) {
        c->active_base = active->base;
        c->active_seen_ms = MIN_OF(r->now_ms, log_segment_written_ms(l, active->base));
        c->active_first_ms = first_time(l, active);
    }
    if (!is_older(c->active_seen_ms, r->now_ms, age_ms) &&
        !is_older(c->active_first_ms, active->max_ts, age_ms) &&
        !is_older(c->active_first_ms, r->now_ms, r->max_lag_ms))
        return 0;
    return pass_seal(p, active);
}

/* Returns the end offset of the cleanable segments below `bound`. */
static int64_t cleanable_end(const struct pass *p, int64_t bound)
{
    const struct log_clean_rules *r = p->rules;
    int64_t end = p->cleaned;

    for (const struct segment *seg = p->segs; seg + 1 < p->segs + p->seg_count; seg++) {
        if (seg->next <= p->cleaned)
            continue;
        if ((seg->flags & (SEG_SUMMED | SEG_LISTED | SEG_GOING)) != (SEG_SUMMED | SEG_LISTED) ||
            seg->next > bound || (r->min_lag_ms > 0 && last_time(p->log, seg) > r->now_ms - r->min_lag_ms))
            break;
        end = seg->next;
    }
    return end;
}

/* The dirty ratio alone could keep a superseded record forever. */
static bool is_overdue(const struct pass *p, const struct segment *dirty)
{
    const struct log_clean_rules *r = p->rules;

    return r->erase_interval_ms != 0 && is_older(log_segment_written_ms(p->log, dirty->base), r->now_ms,
                                                 MAX_OF(r->segment_ms, r->erase_interval_ms));
}

static bool is_dirty_enough(const struct pass *p, const struct cleaning *c)
{
    const struct log_clean_rules *r = p->rules;
    int64_t end = cleanable_end(p, p->committed);
    uint64_t all = 0, dirty = 0;
    uint32_t first = 0, n = 0;

    for (; n < p->seg_count && p->segs[n].base < end; n++) {
        all += p->segs[n].bytes;
        if (p->segs[n].next <= p->cleaned)
            first++;
        else
            dirty += p->segs[n].bytes;
    }
    if (dirty == 0)
        return false;
    return (double)dirty >= r->dirty_ratio * (double)all || n - first >= DIRTY_MAX ||
           c->mapped > p->cleaned || is_overdue(p, &p->segs[first]) ||
           (r->max_lag_ms != INT64_MAX &&
            is_older(first_time(p->log, &p->segs[first]), r->now_ms, r->max_lag_ms));
}

/* ---- the map ---- */

#define MAP_FULL 1

static int map_batch(struct pass *p, void *arg, const struct batch_header *h, const uint8_t *data)
{
    struct record_iter it;
    struct slice records;
    struct record r;

    (void)arg;
    if (batch_next(h) > MAX_OF(p->mapped, p->start) && !(h->attributes & BATCH_ATTR_CONTROL) &&
        !survey_is_aborted(&p->survey, h) && pass_records(p, h, data, &records)) {
        for (record_iter_init(&it, h, records); record_iter_next(&it, &r) == 1;) {
            if (r.offset < p->mapped || r.key.data == NULL || key_map_put(&p->keys, r.key, r.offset))
                continue;
            p->mapped = r.offset;
            return MAP_FULL;
        }
    }
    p->mapped = MAX_OF(p->mapped, batch_next(h));
    return 0;
}

static int map_keys(struct pass *p, int64_t end)
{
    int err = 0;

    key_map_init(&p->keys, p->rules->memory_bytes);
    for (uint32_t i = 0; err == 0 && i < p->seg_count && p->segs[i].next <= end; i++) {
        if (p->segs[i].next > p->mapped)
            err = pass_read(p, &p->segs[i], map_batch, NULL);
        if (err == ERR_NOT_FOUND)
            err = 0;
    }
    return err == MAP_FULL ? 0 : err;
}

/* ---- filtering ---- */

/* Segments that are merged into one. */
struct group {
    const struct segment *first;
    struct swap swap;
    bool writes;                /* false while nothing has changed */
    struct batch_header filler; /* the open filler; length 0: none */
    int64_t same_to;            /* unchanged batches below this are copied at the first change */
    uint64_t removed;
};

#define COPIED 1

static int copy_batch(struct pass *p, void *arg, const struct batch_header *h, const uint8_t *data)
{
    struct group *g = arg;

    return h->base_offset >= g->same_to ? COPIED : swap_put(p, &g->swap, h, data);
}

static int begin_writing(struct pass *p, struct group *g)
{
    int err = g->writes || g->same_to == g->first->base ? 0 : pass_read(p, g->first, copy_batch, g);

    g->writes = true;
    return err == COPIED ? 0 : err;
}

static int put_batch(struct pass *p, struct group *g, const uint8_t *data)
{
    struct batch_header h;

    CHECK(batch_header_read(data, BATCH_HEADER_SIZE, &h) == 0);
    if (g->writes)
        return swap_put(p, &g->swap, &h, data);
    g->same_to = batch_next(&h);
    return 0;
}

static int end_filler(struct pass *p, struct group *g)
{
    uint8_t data[BATCH_HEADER_SIZE];

    if (g->filler.length == 0)
        return 0;
    batch_header_write(data, &g->filler);
    g->filler.length = 0;
    return put_batch(p, g, data);
}

/* A filler covers a single epoch, so that every replica derives the same epochs from its batches. */
static int fill(struct pass *p, struct group *g, const struct batch_header *h, bool purged)
{
    int err = g->filler.leader_epoch == h->leader_epoch ? 0 : end_filler(p, g);

    if (err == 0 && (g->filler.length != 0 || !batch_is_filler(h)))
        err = begin_writing(p, g);
    if (g->filler.length == 0)
        g->filler = (struct batch_header){.base_offset = h->base_offset,
                                          .length = BATCH_HEADER_SIZE,
                                          .leader_epoch = h->leader_epoch,
                                          .base_timestamp = -1,
                                          .max_timestamp = -1,
                                          .producer_id = BATCH_NO_PRODUCER,
                                          .producer_epoch = -1,
                                          .base_sequence = -1};
    g->filler.last_offset_delta = (int32_t)(batch_next(h) - 1 - g->filler.base_offset);
    if (purged || (h->attributes & BATCH_ATTR_PURGED))
        g->filler.attributes |= BATCH_ATTR_PURGED;
    return err;
}

static int filter_batch(struct pass *p, void *arg, const struct batch_header *h, const uint8_t *data)
{
    struct group *g = arg;
    struct filter_result s;
    int err = p->filter(p, h, data, &s);

    if (err != 0)
        return err;
    g->removed += (uint64_t)s.removed;
    g->swap.purged = g->swap.purged || s.purged;
    if (s.action == FILTER_DROP)
        return fill(p, g, h, s.purged);
    err = end_filler(p, g);
    if (err == 0 && s.action == FILTER_REWRITE)
        err = begin_writing(p, g);
    return err != 0 ? err : put_batch(p, g, s.action == FILTER_REWRITE ? p->batch.data : data);
}

int pass_rewrite(struct pass *p, const struct segment *segs, uint32_t count)
{
    struct group g = {.first = segs, .writes = count > 1, .same_to = segs->base};
    uint64_t bytes = 0;
    uint32_t flags;
    int err = 0;

    swap_init(&g.swap, segs);
    p->waits = false;
    for (uint32_t i = 0; err == 0 && i < count; i++) {
        err = pass_read(p, &segs[i], filter_batch, &g);
        bytes += segs[i].bytes;
    }
    if (err == 0)
        err = end_filler(p, &g);
    flags = (segs[count - 1].next <= p->mapped ? SEG_CLEANED : 0) | (p->waits ? SEG_HORIZON : 0);
    if (err == 0)
        err = g.writes ? swap_commit(p, &g.swap, segs, count, flags) : pass_flag(p, segs, flags);
    if (err == 0 && g.writes) {
        p->result->records_removed += g.removed;
        p->result->bytes_before += bytes;
        p->result->bytes_after += g.swap.seg.bytes;
    }
    swap_fini(p, &g.swap);
    return err;
}

/* A partly cleaned segment is not merged, because the others would lose their flag. Nothing is merged on a
 * nearly full disk, because merging needs space and frees none. */
static uint32_t group_size(const struct pass *p, const struct segment *segs, uint32_t count)
{
    uint64_t bytes = segs[0].bytes;
    uint32_t n = 1;

    for (; n < MIN_OF(count, (uint32_t)MERGE_MAX) && segs[n].next <= p->mapped; n++) {
        bytes += segs[n].bytes;
        if (bytes > MIN_OF(p->rules->segment_bytes, (uint64_t)SEGMENT_BYTES_MAX) ||
            segs[n].next - segs[0].base > INT32_MAX || !log_store_may_install(p->log->store, bytes))
            break;
    }
    return n;
}

static int filter_all(struct pass *p)
{
    uint32_t count = 0, i = 0;
    int err = 0;

    while (count + 1 < p->seg_count && p->segs[count].base < p->mapped)
        count++;
    while (i < count && p->segs[i].next <= ALOAD(&p->log->start)) /* below the log start */
        i++;
    for (uint32_t n; err == 0 && i < count; i += n) {
        n = group_size(p, p->segs + i, count - i);
        err = pass_rewrite(p, p->segs + i, n);
    }
    return err;
}

/* ---- a pass ---- */

int pass_prepare(struct pass *p, bool tidy)
{
    struct log *l = p->log;
    int err;

    p->dirfd = openat(l->store->dirfd, l->dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (p->dirfd < 0)
        return err_from_errno(errno);
    if (log_failed(l) != 0 || ALOAD(&l->cuts) != p->cuts)
        return ERR_AGAIN; /* the directory may belong to another log */
    log_mark_dirty(l);    /* its manifest frame replaces a failed one (compaction_swap.c) */
    err = log_store_sync(l->store);
    return err != 0 || tidy ? err : swaps_settle(l, p->dirfd);
}

static int run(struct pass *p, struct cleaning *c, bool horizon)
{
    uint64_t began_us = clock_mono_us();
    int64_t from = MAX_OF(p->cleaned, c->mapped);
    int err = pass_prepare(p, c->tidy);

    p->mapped = from;
    if (err == 0)
        err = survey_take(p);
    if (err == 0)
        err = map_keys(p, cleanable_end(p, p->survey.stable));
    if (err == 0 && p->mapped == from && !horizon) {
        c->not_before_ms = p->rules->now_ms + (int64_t)(clock_mono_us() - began_us) / 1000 * STUCK_FACTOR;
        return 0;
    }
    if (err == 0)
        err = filter_all(p);
    c->tidy = err == 0;
    c->due_ms = err == 0 ? p->due_ms : MIN_OF(c->due_ms, p->due_ms);
    if (err == 0)
        c->mapped = p->mapped;
    p->result->passed = err == 0;
    return err;
}

/* Leaves corruption in a sealed segment for the scrubber to report: the log keeps serving, and is refetched
 * if another replica exists. */
static int classify_error(const struct pass *p, int err)
{
    struct log *l = p->log;

    if (err == 0 || err == ERR_CANCELLED)
        return err;
    if (log_was_cut_since(l, p->cuts) || ALOAD(&l->deleted) || err == ERR_NOT_FOUND)
        return ERR_AGAIN;
    if (err == ERR_CORRUPT && log_verify(l) == 0 && !log_was_cut_since(l, p->cuts))
        log_fail(l, err, "the cleaner found a corrupt batch", p->cleaned);
    return err;
}

int pass_end(struct pass *p, int err)
{
    if (p->dirfd >= 0)
        close(p->dirfd);
    survey_fini(&p->survey);
    key_map_fini(&p->keys);
    buf_fini(&p->plain);
    buf_fini(&p->records);
    buf_fini(&p->batch);
    mem_free(p->segs);
    return classify_error(p, err);
}

int log_clean(struct log *l, const struct log_clean_rules *rules, struct log_clean_result *ret)
{
    struct pass p = {
        .log = l, .filter = pass_filter, .rules = rules, .result = ret, .dirfd = -1, .due_ms = INT64_MAX};
    int err = log_touch(l);

    CHECK(l->kind == LOG_TOPIC);
    CHECK(!l->memory); /* apart: gcc reads both with one load, which covers the atomics between them */
    *ret = (struct log_clean_result){0};
    if (err != 0 || log_suspect(l))
        return err;
    pass_begin(&p);
    if (p.seg_count != 0 && !(p.cuts & 1)) {
        struct cleaning *c = cleaning_of(&p);
        bool horizon = c->due_ms <= rules->now_ms && !purges_are_deferred(l);

        err = pass_seal_when_old(&p, c);
        if (err == 0 && rules->now_ms >= c->not_before_ms && (horizon || is_dirty_enough(&p, c)))
            err = run(&p, c, horizon);
    }
    return pass_end(&p, err);
}

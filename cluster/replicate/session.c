/* Leading: one session for each shard of a follower node, for all partitions it follows from this shard (KIP-227 in spirit).
 *
 *     position   a follower told where its log ends: R10 finds whether it parts from ours, R15 takes its end, the watermark is computed
 *     ready      logs with news for the follower wait in lanes (ready_lanes.c): data, a divergence to be told, a watermark or start that moved
 *     inflight   what was sent for a log is answered by a position; until then nothing more is sent for it, except as pipelining.c describes
 *     parked     a request that finds no news waits for some, for as long as it said; the next request of the session takes its place
 *
 * Watermarks alone wait for SOON_MS, since they usually go with the next data. What is not in the page cache is read on a background thread first (P16). */
#include "base/clock.h"
#include "base/diag.h"
#include "base/err.h"
#include "base/mem.h"
#include "base/rand.h"
#include "cluster/replicate/private.h"
#include "log/span_load.h"
#include "log/topic_compaction.h"
#include "log/trimmed_outbox_dedup.h"
#include "log/trimmed_producers.h"
#include "metrics/metrics.h"
#include "partition/cache_mode.h"

#define ANSWER_BYTES 4096   /* most answers fit */
#define INTERIM_BYTES (128u << 10) /* the bus would copy a larger response into chunks, and again to join them */
#define PIECE_PACE_US 250000 /* 4 MiB a second: a follower that is slower is late */
#define APPEND_PACE_US 4000  /* ... plus this for each append */
#define NEW_LOG_APPENDS 8    /* creating a log counts as so many */

static struct follower *follower_of(struct rpart *part, uint32_t node, unsigned *ret_slot)
{
    for (unsigned i = 0; i < part->follower_count; i++) {
        if (part->followers[i].node_id == node) {
            *ret_slot = i;
            return &part->followers[i];
        }
    }
    return NULL;
}

/* NULL unless the session is the one through which its node follows this partition. */
static struct follower *follower_in(const struct session *s, struct rpart *part, unsigned *ret_slot)
{
    struct follower *f = follower_of(part, s->peer->node_id, ret_slot);

    return f != NULL && follower_session(part, f) == s ? f : NULL;
}

/* ---- news ------------------------------------------------------------------------------------------------------------------------ */

static void session_answer_later(struct session *s)
{
    if (s->parked == NULL || s->answer_queued)
        return;
    s->answer_queued = true;
    list_push_back(&s->r->answers, &s->answer_node);
    worker_hook_once(s->r->w, &s->r->turn_end);
}

static void note_behind(struct follower *f, struct rpos *pos, bool behind)
{
    CHECK(!pos->behind || f->behind != 0);
    if (pos->behind != behind)
        ASTOREX(&f->behind, f->behind + (behind ? 1 : -1)); /* read by whoever asks for the lag */
    pos->behind = behind;
}

/* Puts a log on the session's list if there is something to tell. */
static void consider(struct rlog *l, struct rpos *pos)
{
    struct follower *f = &l->part->followers[pos->slot];
    struct session *s = follower_session(l->part, f);
    int64_t end = log_end(l->log);
    bool data = pos->wrong || !pos->known || end > pos->end;

    CHECK(pos->slot < l->part->follower_count && pos == &l->pos[pos->slot]);
    note_behind(f, pos, data && end > 0);
    if (s == NULL || !f->subscribed || pos->inflight || pos->cold)
        return;
    /* A log the follower did not name has end 0 there (rule 1): nothing to tell before it holds something. */
    if (!pos->known && !pos->wrong && end == 0)
        return;
    if (seed_holds(pos))
        return;
    if (pipeline_end_if_awaited(s, pos) || rpos_has_unsent(pos) || pos->fsync_to > pos->fsync_to_sent || applied_offset_is_awaited(l, pos) || (pos->has_readers && log_hw(l->log) != pos->hw_sent)) {
        lanes_add(&s->ready, pos, replication_now_us());
        pos->deferred = batching_may_defer(l, pos);
        if (pos->deferred) {
            s->hw_news = true;
            replication_arm_soon(s->r);
        } else {
            s->urgent = true;
            session_answer_later(s);
        }
    } else if (log_hw(l->log) != pos->hw_sent || log_start(l->log) != pos->start_sent) {
        lanes_add(&s->ready, pos, replication_now_us());
        if (l->key.kind == LOG_QUEUE)
            return; /* no client reads a queue on a follower, so this waits for the tick */
        s->hw_news = true;
        replication_arm_soon(s->r);
    }
}

void session_consider(struct rpos *pos)
{
    consider(pos->log, pos);
}

void session_news(struct rlog *l)
{
    uint64_t now = replication_now_us();

    for (unsigned i = 0; l->pos != NULL && i < l->part->follower_count; i++) {
        struct rpos *pos = &l->pos[i];

        if (!pos->behind)
            pos->caught_us = now; /* up to this append it had everything, or there was nothing to have */
        consider(l, pos);
    }
}

void session_expect(struct rpart *part)
{
    LIST_FOREACH(node, &part->logs)
    {
        struct rlog *l = LIST_ENTRY(node, struct rlog, node);

        for (unsigned i = 0; l->log != NULL && l->pos != NULL && i < part->follower_count; i++) {
            l->pos[i].caught_us = part->followers[i].caught_us;
            consider(l, &l->pos[i]);
        }
    }
}

/* ---- positions -------------------------------------------------------------------------------------------------------------------- */

/* R10. True: what the follower has is a prefix of ours. */
bool session_agrees(struct log *log, int64_t end, int32_t epoch)
{
    int32_t known;
    int64_t known_end;

    if (end > log_end(log) || end < log_start(log))
        return false;
    if (epoch < 0 || end == 0)
        return true;
    if (log_epoch_end(log, epoch, &known, &known_end) != 0)
        return end == log_start(log); /* all of it was dropped here; it continues at our start */
    return known == epoch && known_end >= end;
}

/* No epoch is known below the start, so any log that ends just there seems to agree. What it has is ours if its
 * epoch is the one that ours begins with, or if the sets say that it has all that was committed. Of a topic it
 * drops all that anyway. */
static bool may_differ_below_start(const struct rlog *l, const struct follower *f, const struct fetch_position *p)
{
    const struct rpart *part = l->part;

    if (p->end != log_start(l->log) || p->end == 0 || p->epoch < 0 || l->key.kind == LOG_TOPIC)
        return false;
    if ((part->rec.insync | part->rec.eligible | part->pending) >> f->member & 1)
        return false;
    return p->epoch != (p->end < log_end(l->log) ? log_epoch_at(l->log, p->end) : log_last_epoch(l->log));
}

static void note_main(struct rlog *l, struct follower *f)
{
    struct rpos *pos = &l->pos[f - l->part->followers];
    int64_t fetched = INT64_MAX;
    bool has_readers = false;

    __atomic_store_n(&f->main_end, pos->known ? pos->end : -1, __ATOMIC_RELEASE);
    __atomic_store_n(&f->main_applied, pos->known ? pos->end - pos->unapplied : -1, __ATOMIC_RELEASE);
    __atomic_store_n(&f->main_durable, pos->known ? pos->durable : -1, __ATOMIC_RELEASE);
    for (unsigned i = 0; i < l->part->follower_count; i++) {
        fetched = MIN_OF(fetched, l->part->followers[i].main_end);
        has_readers |= l->pos[i].has_readers;
    }
    ASTOREX(&l->has_readers, has_readers);
    partition_release_payloads(l->part->p, fetched);
}

/* The follower did not take what it was sent, and asks for it again. Perhaps it has no room; perhaps what lies here is damaged, which nobody saw yet: a log that was closed cleanly is not scanned, and what is shipped is
 * not looked at. Reading it checks it, and fails the log;
 * what no CRC covers is looked at here, as recovery does (rule 4). */
void session_verify(struct rlog *l, int64_t from, int32_t its_epoch)
{
    struct log_cursor c;
    struct batch_header h;
    struct slice batch;
    size_t seen = 0;
    int64_t next = -1, segment = -1;
    int32_t epoch = MIN_OF(its_epoch, log_epoch_at(l->log, from));

    log_cursor_init(&c, l->log, from, FETCH_LOG_BYTES);
    while (seen < FETCH_BYTES && log_cursor_next(&c, &h, &batch) == 1) {
        if (h.base_offset < next || (h.base_offset != next && c.place.segment == segment && next >= 0) || h.leader_epoch < epoch ||
            h.leader_epoch > log_epoch_at(l->log, INT64_MAX)) {
            log_damaged(l->log, "offsets or epochs of its batches are out of sequence");
            break;
        }
        next = h.base_offset + h.last_offset_delta + 1;
        segment = c.place.segment;
        epoch = h.leader_epoch;
        seen += batch.len;
    }
    log_cursor_fini(&c);
    if (log_failed(l->log) != 0)
        repair_look(l->part);
}

/* A batch of hundreds of megabytes takes longer than a follower may lag (R21). The time between two of its pieces does not count, so long as they come at a fair pace and are not those that it had before. */
void session_progress(struct rlog *l, uint32_t node, uint64_t to)
{
    unsigned slot = 0;
    uint64_t now = replication_now_us(), gap;
    struct rpos *pos;

    if (l->pos == NULL || follower_of(l->part, node, &slot) == NULL)
        return;
    pos = &l->pos[slot];
    if (to <= pos->piece_end)
        return;
    pos->piece_end = to;
    gap = MIN_OF(now - pos->piece_us, (uint64_t)PIECE_PACE_US);
    pos->piece_us = now;
    if (pos->caught_us != 0)
        pos->caught_us = MIN_OF(pos->caught_us + gap, now);
    if (pos->prev_us != 0)
        pos->prev_us = MIN_OF(pos->prev_us + gap, now);
}

static unsigned appends_for(const struct rpos *pos)
{
    return pos->end == 0 ? NEW_LOG_APPENDS : 1;
}

static void note_appended(struct session *s, const struct rpos *pos, uint64_t now)
{
    s->paced_us = MIN_OF(now, s->paced_us + (uint64_t)appends_for(pos) * APPEND_PACE_US + (uint64_t)pos->sent_bytes * PIECE_PACE_US / PIECE_BYTES);
}

uint64_t session_busy_until(const struct rpos *pos)
{
    const struct rpart *part = pos->log->part;
    const struct session *s = follower_session(part, &part->followers[pos->slot]);

    if (s == NULL || pos->wrong)
        return 0;
    if (pos->refused_us != 0)
        return MIN_OF(s->paced_us, pos->refused_us);
    if (rpos_is_being_created(pos)) /* the follower creates logs in order */
        return MIN_OF(s->paced_us, MAX_OF(pos->served_us, s->ready.created_us));
    return list_linked(&pos->ready) ? s->paced_us : MIN_OF(s->paced_us, pos->served_us);
}

/* R21. A target stays until it is reached: under steady load, a follower may always be several fetches behind. */
static void update_caught_up_time(struct rpos *pos, int64_t leader_end, uint64_t now)
{
    if (pos->end >= leader_end)
        pos->caught_us = now;
    else if (pos->end >= pos->prev_end)
        pos->caught_us = MAX_OF(pos->caught_us, pos->prev_us);
    else
        return;
    pos->prev_end = leader_end;
    pos->prev_us = now;
}

static void take_end(struct rlog *l, struct follower *f, struct rpos *pos, const struct fetch_position *p)
{
    uint64_t now = replication_now_us();
    int64_t leo = log_end(l->log);

    if (pos->sent_data && pos->known && p->end == pos->end)
        session_verify(l, p->end, p->epoch);
    if (p->end > pos->end)
        pos->refused_us = 0;
    else if (pos->inflight && pos->refused_us == 0)
        pos->refused_us = pos->served_us;
    if (pos->sent_data && p->end > pos->end)
        note_appended(follower_session(l->part, f), pos, now);
    lanes_note_answered(&follower_session(l->part, f)->ready, pos, p->end > 0, now);
    pos->inflight = pos->sent_data = false;
    pipeline_restart_at(pos, p->end);
    pos->ask_end = p->end;
    pos->ask_epoch = p->epoch;
    pos->wrong = !session_agrees(l->log, p->end, p->epoch) || may_differ_below_start(l, f, p);
    if (p->end > 0) /* a replica that has failed reports itself as empty */
        pos->may_diverge = pos->wrong && p->end >= log_start(l->log);
    if (pos->wrong) {
        pos->known = false;
    } else {
        if (p->end != pos->end)
            pos->piece_end = 0;
        pos->known = true;
        pos->end = p->end;
        update_caught_up_time(pos, leo, now);
    }
}

static void take_progress(struct rlog *l, struct follower *f, struct rpos *pos, int64_t end)
{
    uint64_t now = replication_now_us();

    note_appended(follower_session(l->part, f), pos, now);
    pos->refused_us = 0;
    pos->end = end;
    update_caught_up_time(pos, log_end(l->log), now);
}

static void take_position(struct rlog *l, struct follower *f, struct rpos *pos, const struct fetch_position *p)
{
    /* The report of an fsync may cross records that are in flight, which must not be sent twice. */
    if (pipeline_is_progress(pos, p))
        take_progress(l, f, pos, p->end);
    else if (!p->progress_only || !pos->known || p->end != pos->end)
        take_end(l, f, pos, p);
    if (pos->known) {
        if (p->durable > pos->durable) {
            f->fsync_awaited_us = 0;
            batching_note_fsync(l, pos, p->durable);
        }
        if (p->durable >= pos->end)
            pos->unsynced_us = 0;
        else if (pos->unsynced_us == 0 || p->durable > pos->durable)
            pos->unsynced_us = replication_now_us();
        pos->durable = p->durable;
        pos->unapplied = p->unapplied;
        pos->has_readers = p->has_readers;
    }
    if (l->key.kind == LOG_MAIN)
        note_main(l, f);
    watermark_update(l);
    if (l->key.kind == LOG_MAIN)
        waiters_notify(l->part); /* behind the watermark, which they look at */
    else if (l->key.kind == LOG_TOPIC)
        waiters_count_topics(l->part->r);
    consider(l, pos);
    if (pos->known && !list_linked(&l->part->fresh_node))
        list_push_back(&l->part->r->fresh, &l->part->fresh_node);
}

/* ---- subscriptions ----------------------------------------------------------------------------------------------------------------- */

static void reset_positions(struct rpart *part, struct follower *f, unsigned slot)
{
    LIST_FOREACH(node, &part->logs)
    {
        struct rlog *l = LIST_ENTRY(node, struct rlog, node);
        struct rpos *pos = &l->pos[slot];

        list_remove(&pos->ready);
        if (pos->behind)
            ASTOREX(&f->behind, f->behind - 1);
        *pos = (struct rpos){.log = l, .slot = slot, .hw_sent = -1, .start_sent = -1, .caught_us = f->caught_us, .cold = pos->cold, .fresh = pos->fresh,
                             .may_diverge = pos->may_diverge};
    }
    CHECK(f->behind == 0);
    f->sync_look_us = 0;
    __atomic_store_n(&f->main_end, -1, __ATOMIC_RELEASE);
    __atomic_store_n(&f->main_applied, -1, __ATOMIC_RELEASE);
    __atomic_store_n(&f->main_durable, -1, __ATOMIC_RELEASE);
}

static void put_verdict(struct session *s, uint32_t partition, enum fetch_verdict verdict, int32_t epoch)
{
    fetch_verdict_put(&s->verdicts, partition, verdict, epoch);
    s->verdict_count++;
}

static void take_subscription(struct session *s, uint32_t index, unsigned flags, int32_t epoch)
{
    struct repl_shard *r = s->r;
    struct rpart *part;
    struct follower *f;
    unsigned slot = 0;

    part = rpart_find(r, index);
    if (part == NULL) { /* the follower learned of an added partition first */
        put_verdict(s, index, FETCH_AHEAD, 0);
        return;
    }
    f = rpart_leads(part) && part->working != WORK_STEP ? follower_in(s, part, &slot) : NULL;
    /* R9 */
    if (f == NULL || epoch != part->epoch) {
        bool ahead = epoch > part->epoch || (part->rec.leader == r->node_id && epoch >= part->rec.epoch);

        put_verdict(s, index, ahead ? FETCH_AHEAD : FETCH_FENCED, MAX_OF(part->epoch, part->rec.epoch));
        return;
    }
    f->subscribed = false;
    f->needs_resync = (flags & FETCH_NEEDS_RESYNC) != 0;
    reset_positions(part, f, slot);
    f->fresh = true;
    list_remove(&part->fresh_node);
    list_push_back(&r->fresh, &part->fresh_node);
}

/* All positions of what was subscribed are taken: what was not named has end 0. */
static void end_subscription(struct rpart *part, struct follower *f, unsigned slot)
{
    f->fresh = false;
    f->subscribed = f->verified = true;
    LIST_FOREACH(node, &part->logs)
    {
        struct rlog *l = LIST_ENTRY(node, struct rlog, node);

        if (!l->pos[slot].wrong && (l->log == NULL || log_end(l->log) == 0))
            l->pos[slot].may_diverge = false;
        if (l->log == NULL)
            continue;
        watermark_update(l);
        consider(l, &l->pos[slot]);
    }
}

/* What looks at all logs of a partition runs once for a request, not for each position. */
static void end_request(struct session *s)
{
    struct list *n;

    while ((n = list_pop_front(&s->r->fresh)) != NULL) {
        struct rpart *part = LIST_ENTRY(n, struct rpart, fresh_node);
        unsigned slot = 0;
        struct follower *f = follower_of(part, s->peer->node_id, &slot);

        if (f == NULL)
            continue;
        if (f->fresh)
            end_subscription(part, f, slot);
        insync_joined(part, f);
        handover_progress(part);
    }
}

void session_resubscribe(struct session *s, struct rpart *part)
{
    if (s == NULL)
        return;
    put_verdict(s, part->index, FETCH_AHEAD, part->epoch);
    session_answer_later(s);
}

/* A follower that subscribed a moment too early would otherwise wait before it asks again, and so would all commits. */
void session_announce_leadership(struct rpart *part)
{
    for (unsigned i = 0; i < part->follower_count; i++) {
        struct session *s = follower_session(part, &part->followers[i]);

        if (s == NULL)
            continue;
        put_verdict(s, part->index, FETCH_OK, part->epoch);
        session_answer_later(s);
    }
}

void session_forget(struct rpart *part)
{
    for (unsigned i = 0; i < part->follower_count; i++) {
        struct session *s = follower_session(part, &part->followers[i]);

        if (s == NULL || !part->followers[i].subscribed)
            continue;
        part->followers[i].subscribed = false;
        put_verdict(s, part->index, FETCH_FENCED, part->rec.epoch);
        session_answer_later(s);
    }
}

/* ---- cold data ------------------------------------------------------------------------------------------------------------------------ */

struct cold_read {
    struct bg_job job;
    struct repl_shard *r;
    struct log_span span;
    struct log_key key;
    uint32_t node;
    int32_t epoch;
};

static void read_cold(struct bg_job *job)
{
    struct cold_read *c = CONTAINER_OF(job, struct cold_read, job);

    log_span_load(&c->span);
    log_span_release(&c->span);
}

static void cold_done(struct bg_job *job)
{
    struct cold_read *c = CONTAINER_OF(job, struct cold_read, job);
    struct repl_shard *r = c->r;
    struct rlog *l = rlog_find(r, &c->key);
    unsigned slot = 0;

    __atomic_sub_fetch(&r->jobs, 1, __ATOMIC_ACQ_REL);
    if (l != NULL && l->pos != NULL && follower_of(l->part, c->node, &slot) != NULL && l->pos[slot].cold) {
        l->pos[slot].cold = false;
        l->pos[slot].read_cold = true;
        if (l->log != NULL)
            consider(l, &l->pos[slot]);
    }
    mem_free(c);
}

static void read_elsewhere(struct session *s, struct rpos *pos, const struct log_span *span)
{
    struct cold_read *c = mem_zalloc(sizeof(*c));

    *c = (struct cold_read){.r = s->r, .span = *span, .key = pos->log->key, .node = s->peer->node_id};
    c->job.run = read_cold;
    c->job.done = cold_done;
    c->job.reply_to = s->r->w;
    pos->cold = true;
    __atomic_add_fetch(&s->r->jobs, 1, __ATOMIC_ACQ_REL);
    bg_submit(s->r->o.workers, BG_TRANSFER, &c->job);
}

/* ---- answering ------------------------------------------------------------------------------------------------------------------------- */

/* Where a follower that diverged is told to look (R10): the end of its epoch here, or that its offsets are not ours. */
void session_tell_where(struct log *log, int64_t end, int32_t epoch, struct fetch_log *a)
{
    int32_t known;
    int64_t known_end;

    a->status = FETCH_RANGE;
    a->end = log_end(log);
    if (end < a->start || epoch < 0 || log_epoch_end(log, epoch, &known, &known_end) != 0)
        return;
    if (known == epoch && known_end >= end)
        return; /* beyond our end, in the same epoch */
    a->status = FETCH_DIVERGED;
    a->diverged_epoch = known;
    a->end = known_end;
}

/* The logs parted where ours begins, or before: the epochs tell no more than that. What the follower has below our start may be
 * wrong, and is in its memory; without its last record it is too far behind, and gets the snapshot or checkpoint (rule 3). */
static void tell_to_begin_anew(const struct rpos *pos, struct fetch_log *a)
{
    bool parted = a->status == FETCH_DIVERGED ? a->end == a->start : pos->ask_end == a->start;

    if (!parted || a->start == 0 || pos->log->key.kind == LOG_TOPIC)
        return;
    a->status = FETCH_RANGE;
    a->end = a->start - 1;
}

/* One batch too long for an answer: the follower fetches it piece by piece, and other logs go on meanwhile. */
static bool put_long(struct session *s, struct rpos *pos, struct fetch_log *a, struct log_span *span, struct buf *out)
{
    struct buf header = {0};
    bool paid = seed_read_of(pos, 0).paid;

    if (paid)
        seed_sent(pos, span->next - span->base, 0); /* its bytes are paid for piece by piece */
    a->handle = ship_batch(s->r, s->peer->node_id, &pos->log->key, pos->log->part->epoch, span, &header);
    if (paid)
        ship_throttle(s->r, a->handle, s->peer->node_id);
    a->status = FETCH_LONG;
    a->data = buf_slice(&header);
    if (a->handle != 0)
        fetch_log_put(out, a);
    buf_fini(&header);
    pos->piece_us = replication_now_us();
    pos->read_cold = false;
    pos->hw_sent = pos->start_sent = -1; /* they are told again when it is there */
    return a->handle != 0;
}

/* Whether the follower may lack committed records of a topic, which may be compacted by now. */
static bool catches_up(const struct rpos *pos)
{
    const struct rpart *part = pos->log->part;

    return pos->log->key.kind == LOG_TOPIC &&
           (!(part->rec.insync >> part->followers[pos->slot].member & 1) || (part->rec.lag_allowance != 0 && rpos_next(pos) < log_hw(pos->log->log)));
}

/* Before the log is read for it. False: it has not named this compacted log, and is to tell first whether it is empty or just not open. */
static bool note_catching_up(const struct session *s, struct rpos *pos, int64_t from)
{
    struct log *log = pos->log->log;

    if (pos->known && (pos->ask_epoch < 0 || from <= log_start(log)))
        pos->fresh = (struct fresh_copy){true, pos->log->part->epoch, s->node_epoch, log_purges(log)};
    if (from >= log_cleaned(log))
        return true;
    log_defer_purges(log);
    return pos->known;
}

/* Where tombstones or markers were purged from these batches, the follower may hold what they deleted, and would hold it for ever. It is told to cut all that it has, unless all of that came from this log since its last
 * purge. */
static bool put_begin_again(const struct session *s, struct rpos *pos, struct fetch_log *a, struct slice batches, struct buf *out)
{
    struct rlog *l = pos->log;
    const struct fresh_copy *fresh = &pos->fresh;

    if (!catches_up(pos) || (fresh->is && fresh->epoch == l->part->epoch && fresh->node_epoch == s->node_epoch && fresh->purges == log_purges(l->log)) || !batches_were_purged(batches))
        return false;
    if (pos->known)
        diag_info("a follower missed tombstones that have been purged; it copies the log again", "log=\"%s\" node=%u end=%lld", log_dir(l->log), s->peer->node_id, (long long)pos->end);
    pos->read_cold = false;
    a->status = FETCH_RANGE;
    a->end = pos->known ? 0 : log_end(l->log); /* or only asked for its position */
    fetch_log_put(out, a);
    return true;
}

static bool put_long_or_begin_again(struct session *s, struct rpos *pos, struct fetch_log *a, struct log_span *span, struct buf *out)
{
    struct log_span head = *span;
    struct buf header = {0};
    bool again;

    head.len = BATCH_HEADER_SIZE;
    again = catches_up(pos) && log_span_copy(&head, &header) == 0 && put_begin_again(s, pos, a, buf_slice(&header), out);
    buf_fini(&header);
    if (again)
        log_span_release(span);
    return again || put_long(s, pos, a, span, out);
}

/* Data of one log into the answer; false: none now (it is cold, or cannot be read). */
static bool put_data(struct session *s, struct rpos *pos, struct fetch_log *a, size_t max, struct buf *out)
{
    struct rlog *l = pos->log;
    struct log_span span;
    struct buf bytes = {0};
    int64_t from = rpos_next(pos), end = log_end(l->log), records;
    struct seed_read read = seed_read_of(pos, max);
    int err;

    max = read.max;
    if (from < log_start(l->log) || from > end || (catches_up(pos) && !note_catching_up(s, pos, from))) {
        a->status = FETCH_RANGE;
        a->end = end;
        fetch_log_put(out, a);
        return true;
    }
    err = pos->read_cold ? log_read(l->log, from, end, max, false, &span)
                         : log_read_nowait(l->log, from, LOG_NOWHERE, end, max, false, &span);
    if (err == 0 && span.len > LONG_BYTES)
        return put_long_or_begin_again(s, pos, a, &span, out);
    if (err == ERR_AGAIN || (err == 0 && span.len != 0 && !pos->read_cold && !log_span_is_warm(&span))) {
        read_elsewhere(s, pos, &span);
        return false;
    }
    pos->read_cold = false;
    records = err == 0 ? span.next - from : 0;
    if (err == 0 && span.len != 0) {
        err = log_span_copy(&span, &bytes);
        log_span_release(&span);
    } else if (err == 0) {
        log_span_release(&span);
    }
    if (err != 0) {
        DIAG_EVERY(DIAG_ERROR, "a log cannot be read for a follower", "log=\"%s\" offset=%lld error=%s", log_dir(l->log), (long long)from,
                   err_name(err));
        buf_fini(&bytes);
        return false;
    }
    if (put_begin_again(s, pos, a, buf_slice(&bytes), out)) {
        buf_fini(&bytes);
        return true;
    }
    batches_begin_at(bytes.data, bytes.len, from);
    if (l->key.kind == LOG_MAIN)
        partition_insert_payloads(l->part->p, &bytes, max);
    fetch_log_put(out, a);
    buf_put_lslice(out, buf_slice(&bytes));
    pos->sent_bytes = (uint32_t)bytes.len;
    pipeline_note_sent(s, pos, buf_slice(&bytes));
    if (read.paid)
        seed_sent(pos, records, bytes.len);
    metrics_add(METRIC_REPLICA_SERVED_BYTES, bytes.len);
    buf_fini(&bytes);
    return true;
}

static void put_log(struct session *s, struct rpos *pos, size_t max, struct buf *out)
{
    struct rlog *l = pos->log;
    struct fetch_log a = {.key = l->key, .epoch = l->part->epoch, .start = log_start(l->log), .hw = log_hw(l->log)};
    struct buf senders = {0};
    uint32_t generation = log_producers_generation(l->log);
    bool told = true, pipelined = false;

    CHECK(rpart_leads(l->part) && !pos->inflight && !(pos->known && pos->wrong));
    if (a.start != pos->start_sent || !pos->known || pos->end < a.start)
        log_senders_put(l->log, a.start, &senders);
    log_producers_put(l->log, pos->known && pos->end >= pos->start_sent && pos->producers_sent == generation ? pos->start_sent : 0, a.start, &senders);
    a.senders = buf_slice(&senders);
    a.awaits_applied = applied_offset_is_awaited(l, pos);
    a.fsync_to = pos->fsync_to > pos->durable ? pos->fsync_to : 0;
    if (pos->wrong) {
        session_tell_where(l->log, pos->ask_end, pos->ask_epoch, &a);
        tell_to_begin_anew(pos, &a);
        fetch_log_put(out, &a);
        pos->wrong = false;
        pos->inflight = true;
    } else if (rpos_has_unsent(pos)) {
        int64_t from = rpos_next(pos);

        pos->offered_end = log_end(l->log);
        a.status = FETCH_DATA;
        told = put_data(s, pos, &a, max, out);
        pipelined = rpos_next(pos) > from;
        pos->inflight = told && !pipelined;
        pos->sent_data = told && a.status == FETCH_DATA;
    } else {
        a.status = FETCH_POSITION;
        fetch_log_put(out, &a);
    }
    /* Who is told to cut takes nothing else of the answer. */
    if (told && (a.status == FETCH_DATA || a.status == FETCH_POSITION)) {
        pos->fsync_to_sent = pos->fsync_to;
        pos->hw_sent = a.hw;
        pos->awaited_sent = a.awaits_applied ? a.hw : pos->awaited_sent;
        pos->start_sent = a.start;
        pos->producers_sent = generation;
    }
    buf_fini(&senders);
    if (pipelined) /* no position will come to put it back on the list */
        consider(l, pos);
}

static void answer_overtaken(struct session *s)
{
    struct buf b = {0};

    if (s->overtaken == NULL)
        return;
    fetch_answer_put(&b, &(struct fetch_answer){.session = s->id});
    bus_reply(s->r->o.bus, s->overtaken, 0, buf_slice(&b));
    s->overtaken = NULL;
    buf_fini(&b);
}

static void send_interim(struct session *s, struct bus_request *req, struct slice payload)
{
    if (!bus_reply_interim(s->r->o.bus, req, payload)) {
        s->pipeline = (struct pipeline){0};
        bus_reply(s->r->o.bus, req, ERR_LIMIT, SLICE_NONE); /* the follower begins a new session */
        return;
    }
    s->parked = req;
    replication_arm_soon(s->r);
    if (s->urgent || s->pipeline.must_end)
        session_answer_later(s);
}

static void answer(struct session *s, bool interim)
{
    struct repl_shard *r = s->r;
    struct bus_request *req = s->parked;
    struct fetch_answer head = {.session = s->id, .parts = s->verdict_count};
    size_t max = MIN_OF(s->max_bytes, interim ? INTERIM_BYTES : FETCH_BYTES);
    struct buf b = {0};
    uint64_t now = replication_now_us();
    unsigned appends = 0;
    struct rpos *pos;

    answer_overtaken(s);
    s->parked = NULL;
    if (!interim)
        s->pipeline = (struct pipeline){.sent_us = s->pipeline.sent_us};
    s->pipeline.open = interim;
    buf_reserve(&b, ANSWER_BYTES);
    fetch_answer_put(&b, &head);
    buf_put_slice(&b, buf_slice(&s->verdicts));
    buf_clear(&s->verdicts);
    s->verdict_count = 0;
    lanes_begin_response(&s->ready, now);
    while (b.len < max && appends < ANSWER_APPENDS && (pos = lanes_pop(&s->ready, now)) != NULL) {
        bool alone = !lanes_have_news(&s->ready, now), has_records = pos->log->log != NULL && rpos_has_unsent(pos);

        pos->deferred = false;
        if (pos->log->log == NULL || log_failed(pos->log->log) == ERR_NOT_FOUND || seed_holds(pos))
            continue;
        put_log(s, pos, alone ? max - b.len : MIN_OF(max - b.len, (size_t)FETCH_LOG_BYTES), &b);
        pos->served_us = now;
        if (has_records && pos->sent_data)
            lanes_note_records(&s->ready, pos, now);
        appends += pos->inflight || interim ? appends_for(pos) : 0;
    }
    s->urgent = s->hw_news = lanes_have_news(&s->ready, now);
    if (interim)
        send_interim(s, req, buf_slice(&b));
    else
        bus_reply(r->o.bus, req, 0, buf_slice(&b));
    buf_fini(&b);
}

void sessions_turn_end(struct repl_shard *r)
{
    struct list *n;

    while ((n = list_pop_front(&r->answers)) != NULL) {
        struct session *s = LIST_ENTRY(n, struct session, answer_node);

        s->answer_queued = false;
        if (s->parked != NULL)
            answer(s, pipeline_may_continue(s, replication_now_us()));
    }
}

/* ---- requests ------------------------------------------------------------------------------------------------------------------------------ */

static void session_reset(struct session *s)
{
    struct repl_shard *r = s->r;

    if (s->parked != NULL)
        answer(s, false);
    s->id = ++r->next_session;
    buf_clear(&s->verdicts);
    s->verdict_count = 0;
    /* What the node followed it tells again, and until then it has nothing: it may have lost what it told of. */
    RPART_FOREACH (part, r) {
        unsigned slot = 0;
        struct follower *f = follower_in(s, part, &slot);

        if (f == NULL)
            continue;
        f->subscribed = false;
        reset_positions(part, f, slot);
        LIST_FOREACH(n, &part->logs)
        {
            struct rlog *l = LIST_ENTRY(n, struct rlog, node);

            if (l->log != NULL)
                consider(l, &l->pos[slot]);
        }
    }
    lanes_clear(&s->ready);
}

/* The node has restarted with another number of shards, so none of its sessions is valid. */
static void set_follower_shards(struct rpeer *peer, unsigned count)
{
    for (unsigned i = 0; i < peer->follower_shards; i++)
        if (peer->sessions[i] != NULL)
            session_reset(peer->sessions[i]);
    peer->follower_shards = count;
}

static struct session *session_begin(struct repl_shard *r, struct rpeer *peer, struct fetch_shard follower)
{
    struct session *s = peer->sessions[follower.index];

    if (follower.count != peer->follower_shards)
        set_follower_shards(peer, follower.count);
    if (s == NULL) {
        s = peer->sessions[follower.index] = mem_zalloc(sizeof(*s));
        s->r = r;
        s->peer = peer;
        lanes_init(&s->ready);
        list_push_back(&r->sessions, &s->node);
        shards_note_fetching(r->all, peer->node_id);
    }
    session_reset(s);
    return s;
}

static void reject_session(struct repl_shard *r, struct bus_request *req, unsigned leader_shards)
{
    struct buf b = {0};

    fetch_answer_put(&b, &(struct fetch_answer){.unknown_session = true, .leader_shards = leader_shards});
    bus_reply(r->o.bus, req, 0, buf_slice(&b));
    buf_fini(&b);
}

static int take_request(struct session *s, struct reader *rd, uint64_t parts)
{
    struct repl_shard *r = s->r;
    int err = 0;

    for (uint64_t i = 0; i < parts && err == 0; i++) {
        uint32_t partition;
        unsigned flags;
        int32_t epoch;

        err = fetch_part_get(rd, &partition, &flags, &epoch);
        if (err == 0)
            take_subscription(s, partition, flags, epoch);
    }
    while (err == 0 && reader_left(rd) > 0) {
        struct fetch_position p;
        struct rlog *l;
        struct follower *f;
        unsigned slot = 0;
        struct rpart *part;

        err = fetch_position_get(rd, &p);
        part = err == 0 ? rpart_find(r, p.key.partition) : NULL;
        if (part == NULL)
            continue;
        f = rpart_leads(part) && part->working != WORK_STEP ? follower_in(s, part, &slot) : NULL;
        if (f == NULL || (!f->subscribed && !f->fresh))
            continue;
        l = rlog_get(part, &p.key);
        if (l->log == NULL && rlog_open(l) != 0)
            continue;
        take_position(l, f, &l->pos[slot], &p);
    }
    end_request(s);
    return err;
}

static void overtake(struct session *s)
{
    if (s->overtaken != NULL || s->answer_queued) {
        answer(s, false);
        return;
    }
    s->overtaken = s->parked;
    s->parked = NULL;
}

void session_handle_fetch(void *arg, const struct bus_peer *from, struct bus_request *req, struct slice payload)
{
    struct repl_shard *r = requests_shard(arg);
    struct reader rd = reader_of(payload);
    struct fetch_request q;
    struct rpeer *peer;
    struct session *s;
    unsigned shards = ALOAD(&r->all->active_shards);
    int err = fetch_request_get(&rd, &q);

    if (err != 0 || from->node_id == 0 || r->stopping) {
        bus_reply(r->o.bus, req, err != 0 ? err : ERR_CLOSED, SLICE_NONE);
        return;
    }
    if (q.leader.count != shards) {
        reject_session(r, req, shards);
        return;
    }
    peer = peer_get(r, from->node_id);
    peer->machine = q.machine;
    peer->is_stopping = q.is_stopping;
    s = peer->sessions[q.follower.index];
    if (q.session == 0) {
        s = session_begin(r, peer, q.follower);
    } else if (s == NULL || s->id != q.session) {
        reject_session(r, req, 0);
        return;
    }
    s->heard_us = replication_now_us();
    s->node_epoch = from->node_epoch;
    if (s->parked != NULL)
        overtake(s);
    err = take_request(s, &rd, q.parts);
    if (err != 0) {
        answer_overtaken(s);
        s->id = ++r->next_session; /* it begins anew */
        bus_reply(r->o.bus, req, err, SLICE_NONE);
        return;
    }
    if (s->ready.created_us >= s->heard_us) /* further new logs may follow */
        s->urgent |= lanes_have_news(&s->ready, replication_now_us());
    if (!s->urgent)
        s->paced_us = s->heard_us;
    s->parked = req;
    s->max_bytes = q.max_bytes;
    s->parked_until_us = replication_now_us() + (uint64_t)MIN_OF(q.wait_ms, FETCH_WAIT_MS) * 1000;
    /* A new session learns its id at once. */
    if (q.session == 0 || q.wait_ms == 0 || s->verdict_count != 0 || s->urgent)
        session_answer_later(s);
    else if (s->hw_news)
        replication_arm_soon(r);
}

/* ---- timers ------------------------------------------------------------------------------------------------------------------------------ */

void sessions_soon(struct repl_shard *r, uint64_t now)
{
    LIST_FOREACH(node, &r->sessions)
    {
        struct session *s = LIST_ENTRY(node, struct session, node);

        if (pipeline_expire(s, now) || s->hw_news)
            session_answer_later(s);
    }
}

void sessions_tick(struct repl_shard *r, uint64_t now)
{
    LIST_FOREACH(node, &r->sessions)
    {
        struct session *s = LIST_ENTRY(node, struct session, node);

        if (now >= s->parked_until_us || lanes_have_news(&s->ready, now))
            session_answer_later(s);
    }
}

void sessions_stop(struct repl_shard *r)
{
    LIST_FOREACH(node, &r->sessions)
    {
        struct session *s = LIST_ENTRY(node, struct session, node);

        answer_overtaken(s);
        if (s->parked == NULL)
            continue;
        bus_reply(r->o.bus, s->parked, ERR_CLOSED, SLICE_NONE);
        s->parked = NULL;
    }
}

void session_free(struct session *s)
{
    if (s == NULL)
        return;
    buf_fini(&s->verdicts);
    mem_free(s);
}

/* Fetch, versions 0 to 18: hand-written parsing, sessions, evaluation and the long poll. The answer is
 * encoded in fetch_answer.c.
 *
 * A request is served when it has min_bytes, or anything urgent (an error, a fetch of nothing), or its time
 * is up; a cold span (P16) is sought and read into the page cache by a background thread first. While it
 * waits, input is paused, as Kafka mutes the channel. */
#include "protocols/kafka/fetch.h"

#include <unistd.h>

#include "base/check.h"
#include "base/err.h"
#include "base/mem.h"
#include "cluster/topology/redis_stream_topic.h"
#include "io/inline_mail.h"
#include "log/topic_compaction.h"
#include "log/legacy_message_set.h"
#include "log/span_load.h"
#include "partition/standby.h"
#include "protocols/kafka/access.h"
#include "protocols/kafka/quotas.h"
#include "stream/remote.h"

#define FETCH_MAX_BYTES (55u << 20) /* Kafka's fetch.max.bytes: the most one answer holds */
#define OLD_MAX_BYTES (1 << 20)     /* of versions below 4, whose records are made into messages, in memory */
#define OLD_BATCH_MAX (64u << 20)   /* what may come out of a compressed batch then */
#define EMPTY_MAX 256               /* batches without records that one read passes over */

/* ---- parts -------------------------------------------------------------------------------------------- */

static void fetch_deliver(struct worker *w, struct mail *m);
static void fetch_time_is_up(struct worker *w, struct io_timer *t);

void fetch_init(struct fetch *f)
{
    mutex_init(&f->mu);
    list_init(&f->ready);
    list_init(&f->parts);
    list_init(&f->answer);
    f->mail.deliver = fetch_deliver;
    io_timer_init(&f->timer, fetch_time_is_up);
}

/* An append or a deletion, on any thread, under the stream's mutex. */
static void part_notify(struct stream_waiter *w)
{
    struct fetch_part *p = CONTAINER_OF(w, struct fetch_part, waiter);
    struct fetch *f = p->fetch;
    bool post = false;

    mutex_lock(&f->mu);
    if (!list_linked(&p->ready))
        list_push_back(&f->ready, &p->ready);
    f->news = true;
    if (f->waiting && !f->posted)
        post = f->posted = true;
    mutex_unlock(&f->mu);
    if (post)
        worker_post_inline(f->async.worker, &f->mail);
}

static struct fetch_part *fetch_part_new(struct fetch *f)
{
    struct fetch_part *p = mem_zalloc(sizeof(*p));

    p->fetch = f;
    p->waiter.notify = part_notify;
    p->told_high_watermark = p->told_start = -1;
    list_push_back(&f->parts, &p->order);
    f->part_count++;
    return p;
}

static void part_release_span(struct fetch_part *p)
{
    if (p->set != NULL) {
        buf_fini(p->set);
        mem_free(p->set);
        p->set = NULL;
    }
    if (p->has_span)
        log_span_release(&p->span);
    p->has_span = false;
    buf_fini(&p->aborted);
}

static void part_drop_stream(struct fetch_part *p)
{
    part_release_span(p);
    stream_unwait(&p->waiter);
    stream_unref(p->stream);
    p->stream = NULL;
}

void fetch_part_free(struct fetch_part *p)
{
    struct fetch *f = p->fetch;

    part_drop_stream(p);
    mutex_lock(&f->mu);
    list_remove(&p->ready);
    mutex_unlock(&f->mu);
    list_remove(&p->order);
    list_remove(&p->answer);
    f->part_count--;
    f->weight -= p->weight;
    mem_free(p->topic);
    mem_free(p);
}

static void fetch_mark_ready(struct fetch_part *p)
{
    mutex_lock(&p->fetch->mu);
    if (!list_linked(&p->ready))
        list_push_back(&p->fetch->ready, &p->ready);
    mutex_unlock(&p->fetch->mu);
}

void fetch_release_spans(struct fetch *f)
{
    struct list *n;

    while ((n = list_pop_front(&f->answer)) != NULL) {
        struct fetch_part *p = LIST_ENTRY(n, struct fetch_part, answer);

        part_release_span(p);
        p->sought = false;
    }
    f->sought = false;
}

/* ---- freeing: when neither mail nor job is under way -------------------------------------------------- */

static void fetch_destroy(struct fetch *f)
{
    mutex_fini(&f->mu);
    mem_free(f->rack);
    if (f->session != NULL) {
        mem_free(f->session->buckets);
        mem_free(f->session);
    } else {
        mem_free(f);
    }
}

/* On the worker, with no request being served any more. */
static void fetch_free(struct fetch *f)
{
    bool later;

    io_timer_stop(f->async.worker, &f->timer);
    LIST_FOREACH_SAFE (n, &f->parts)
        if (!f->warming)
            fetch_part_free(LIST_ENTRY(n, struct fetch_part, order));
    mutex_lock(&f->mu);
    f->waiting = false;
    later = f->posted || f->warming;
    mutex_unlock(&f->mu);
    f->waits = false;
    if (later)
        f->dead = true;
    else
        fetch_destroy(f);
}

void kafka_fetch_session_free(struct fetch_session *fs)
{
    if (fs != NULL)
        fetch_free(&fs->fetch);
}

/* The connection went while the request was being served. A session's fetch goes with the session, which
 * follows at once. */
static void fetch_gone(struct kafka_async *a)
{
    struct fetch *f = CONTAINER_OF(a, struct fetch, async);

    buf_fini(&a->frame);
    if (f->session == NULL)
        fetch_free(f);
}

/* ---- evaluation --------------------------------------------------------------------------------------- */

/* R10: whether what the client has ends in an epoch that ended later here, or not at all. */
static void part_compare(struct fetch_part *p, struct log *l)
{
    int32_t epoch;
    int64_t end;

    if (p->last_epoch < 0)
        return;
    if (log_epoch_end(l, p->last_epoch, &epoch, &end) != 0) {
        p->code = KAFKA_ERR_OFFSET_OUT_OF_RANGE;
    } else if (epoch < p->last_epoch || end < p->offset) {
        p->diverges = true;
        p->diverge_epoch = epoch;
        p->diverge_end = end;
    }
}

struct catch_up {
    struct bg_job job;
    struct stream *stream; /* counted */
};

static void catch_up_run(struct bg_job *job)
{
    struct catch_up *c = CONTAINER_OF(job, struct catch_up, job);

    stream_catch_up(c->stream);
    stream_unref(c->stream);
    mem_free(c);
}

/* A follower reads the transactions in what it has copied only for consumers that ask for committed records. */
static void catch_up(struct kafka_session *s, struct stream *st)
{
    struct catch_up *c = mem_zalloc(sizeof(*c));

    stream_ref(st);
    c->stream = st;
    c->job.run = catch_up_run;
    bg_submit(s->front->options.workers, BG_REPLICATE, &c->job);
}

static int64_t part_limit(const struct fetch_part *p)
{
    return p->fetch->isolation == FETCH_READ_COMMITTED ? p->stable : p->high_watermark;
}

static bool forbids_downconversion(const struct kafka_session *s, const struct stream *st)
{
    const struct topo_topic *t = topo_topic_find(kafka_view(s), stream_topic(st));

    return t != NULL && slice_eq(topo_topic_config(t, "message.downconversion.enable"), SLICE_LIT("false"));
}

/* Code and watermarks. True when records wait behind the offset. */
static bool part_look(struct kafka_session *s, struct fetch *f, struct fetch_part *p)
{
    uint32_t partition;
    struct log *l;

    p->preferred = -1;
    p->diverges = false;

    if (p->stream == NULL)
        return false; /* its code says why */
    if (stream_is_deleted(p->stream)) {
        part_drop_stream(p);
        p->code = p->topic != NULL ? KAFKA_ERR_UNKNOWN_TOPIC_OR_PARTITION : KAFKA_ERR_UNKNOWN_TOPIC_ID;
        return false;
    }
    p->code = kafka_known_topic_refusal(s, MAY_READ, p->topic_id, stream_topic(p->stream));
    if (p->code == 0 && f->needs_message_sets && forbids_downconversion(s, p->stream))
        p->code = KAFKA_ERR_UNSUPPORTED_VERSION;
    if (p->code != 0) {
        part_drop_stream(p);
        return false;
    }
    partition = stream_partition(p->stream);
    if (stream_is_closed(p->stream)) { /* the role changed: opened anew by the next request, if this node may serve it */
        part_drop_stream(p);
        p->code = KAFKA_ERR_NOT_LEADER_OR_FOLLOWER;
        return false;
    }
    p->code = f->may_follow ? kafka_reader_code(s, partition) : kafka_leader_code(s, partition);
    if (p->code == 0)
        p->code = kafka_epoch_code(s, partition, p->leader_epoch);
    l = stream_log(p->stream);
    p->start = stream_start(p->stream);
    /* Only the leader reads from the bucket: a follower's view may lack the last upload. */
    if (p->code == 0 && p->offset < log_start(l) && stream_remote_range(p->stream, &(struct remote_range){0}) &&
        !partition_leads_standby(partitions_get(s->front->options.partitions, partition)))
        p->code = kafka_leader_code(s, partition);
    if (p->code == 0 && stream_is_behind_remote(p->stream))
        p->code = KAFKA_ERR_NOT_LEADER_OR_FOLLOWER;
    p->stable = stream_last_stable(p->stream);
    p->high_watermark = stream_high_watermark(p->stream);
    if (p->code != 0)
        return false;
    if (f->isolation == FETCH_READ_COMMITTED && stream_claim_catch_up(p->stream))
        catch_up(s, p->stream);
    /* An in-sync follower may lack the latest committed records, so only the leader can reject an offset. */
    if (p->offset > log_end(l) && !partition_leads_standby(partitions_get(s->front->options.partitions, partition)) &&
        (p->code = kafka_leader_code(s, partition)) != 0)
        return false;
    /* Between high watermark and end it waits: a new leader's watermark may still be behind what its predecessor told. */
    if (p->offset < p->start || p->offset > log_end(l))
        p->code = KAFKA_ERR_OFFSET_OUT_OF_RANGE;
    else
        part_compare(p, l);
    if (p->code != 0 || p->diverges)
        return false;
    if (f->rack != NULL && p->offset >= log_start(l) && kafka_leader_code(s, partition) == 0)
        p->preferred = kafka_preferred_reader(s, partition, slice_str(f->rack));
    return p->preferred < 0 && p->offset < part_limit(p);
}

/* A file that somebody shortened: the socket would be promised bytes that never come, and its connection, with all
 * that it fetches, would end again and again. What was cut or dropped since it was read is no damage. */
static bool span_is_cut(struct log *l, const struct log_span *span)
{
    /* Not fstat: behind one, the next write has to journal a new time of change. */
    off_t size = span->fd < 0 || span->len == 0 ? -1 : lseek(span->fd, 0, SEEK_END);

    if (size < 0 || (uint64_t)size >= span->pos + span->len || span->base < log_start(l) ||
        span->next > log_end(l))
        return false;
    log_damaged(l, "a segment is shorter than what was written to it");
    return true;
}

/* Compaction leaves batches without records. Some clients take an answer of nothing else for a record that is too
 * large, or for the log's end, so a span begins behind them where something follows. */
static int read_records(struct fetch_part *p, size_t max, bool strict)
{
    struct log *l = stream_log(p->stream);
    struct log_span *span = &p->span;
    int64_t end = part_limit(p);
    int err = (p->sought ? log_read : log_read_cached)(l, p->offset, end, max, strict, span);

    for (unsigned n = 0; err == 0 && span->len != 0 && span->empty_to != 0 && span->empty_to < end && n < EMPTY_MAX; n++) {
        int64_t offset = span->empty_to;

        log_span_release(span);
        err = (p->sought ? log_read : log_read_cached)(l, offset, end, max, strict, span);
    }
    return err;
}

static void note_aborted(const struct stream_txn *t, void *arg)
{
    struct buf *rows = arg;

    buf_put_be64(rows, (uint64_t)t->producer_id);
    buf_put_be64(rows, (uint64_t)t->first);
}

/* With the transactions whose records in the span the consumer has to drop. It drops a producer's batches until it
 * reads the marker, so none is named whose marker the cleaner may have taken; its records have gone before. */
static int read_committed(struct fetch_part *p, size_t max, bool strict)
{
    struct log *l = stream_log(p->stream);

    for (;;) {
        uint32_t rewrites = log_rewrites(l);
        int64_t cleaned = log_cleaned(l);
        int err = read_records(p, max, strict);

        buf_clear(&p->aborted);
        if (err != 0)
            return err;
        if (p->span.len != 0 && p->span.next > cleaned)
            stream_each_aborted(p->stream, MAX_OF(p->offset, cleaned), p->span.next, note_aborted, &p->aborted);
        if (log_rewrites(l) == rewrites && p->offset >= log_start(l))
            return 0;
        log_span_release(&p->span);
    }
}

static int read_remote(struct fetch_part *p, size_t max, bool strict)
{
    struct buf aborted = {0};
    struct remote_read r = {p->offset, part_limit(p), max, strict, false, p->fetch->isolation == FETCH_READ_COMMITTED ? &aborted : NULL, false};
    int err = stream_read_remote(p->stream, &r, &p->span);

    for (size_t at = 0; at < aborted.len; at += sizeof(struct stream_txn))
        note_aborted((const void *)(aborted.data + at), &p->aborted);
    buf_fini(&aborted);
    return err == ERR_BUSY ? 0 : err; /* without records, the request waits as at the end of the log */
}

/* A span within what is left of the answer; the first one may be larger (KIP-74). */
static size_t part_read(struct fetch_part *p, size_t left, bool first)
{
    size_t max = MIN_OF((size_t)MAX_OF(p->max_bytes, 0), left);
    int err;

    if (max == 0 && !first)
        return 0;
    p->span = (struct log_span){.fd = -1};
    err = (p->fetch->isolation == FETCH_READ_COMMITTED ? read_committed : read_records)(p, max, !first);
    if (err == ERR_OFFSET_RANGE)
        err = read_remote(p, max, !first);
    if (err == 0 && span_is_cut(stream_log(p->stream), &p->span)) {
        log_span_release(&p->span);
        err = ERR_CORRUPT;
    }
    if (err == ERR_AGAIN && !p->sought)
        p->cold = p->fetch->cold = true;
    else if (err == ERR_OFFSET_RANGE)
        p->code = KAFKA_ERR_OFFSET_OUT_OF_RANGE;
    else if (err != 0 && err != ERR_TOO_LARGE)
        p->code = kafka_error_of(err);
    if (err != 0)
        return 0;
    p->has_span = true;
    if (p->span.len != 0)
        return p->span.len;
    part_release_span(p);
    return 0;
}

static size_t fetch_budget(const struct fetch *f)
{
    return MIN_OF((size_t)MAX_OF(f->max_bytes, 0), (size_t)FETCH_MAX_BYTES);
}

/* A span is whole batches of one segment, so it may stay below its limit however long the request waits. With
 * more records behind it, it counts for min_bytes as if it had reached the limit. */
static size_t part_shortfall(const struct fetch_part *p)
{
    size_t len = p->has_span ? p->span.len : 0, max = (size_t)MAX_OF(p->max_bytes, 0);

    return len < max && !p->cold && (!p->has_span || p->span.next < part_limit(p)) ? max - len : 0;
}

/* Looks at every ready part: code, watermarks and, within the byte limits, a span. Returns the bytes found;
 * *ret_urgent when something must be told at once, or when waiting would not bring more. */
static size_t fetch_evaluate(struct kafka_session *s, struct fetch *f, bool *ret_urgent)
{
    size_t bytes = 0, shortfall = 0, budget = fetch_budget(f);
    struct list now, served, *n;

    list_init(&now);
    list_init(&served);
    if (GM_UNLIKELY(f->rights_index != kafka_view(s)->rights_index)) { /* quiet parts may be refused by now */
        f->rights_index = kafka_view(s)->rights_index;
        LIST_FOREACH (each, &f->parts)
            fetch_mark_ready(LIST_ENTRY(each, struct fetch_part, order));
    }
    mutex_lock(&f->mu);
    list_splice(&now, &f->ready);
    f->news = false;
    mutex_unlock(&f->mu);
    f->cold = false;
    *ret_urgent = f->part_count == 0;
    /* A part is taken off before it is looked at: an append after that puts it back itself. */
    for (;;) {
        struct fetch_part *p;
        bool more;

        mutex_lock(&f->mu);
        n = list_pop_front(&now);
        mutex_unlock(&f->mu);
        if (n == NULL)
            break;
        p = LIST_ENTRY(n, struct fetch_part, ready);
        part_release_span(p);
        if (!list_linked(&p->answer))
            list_push_back(&f->answer, &p->answer);
        p->cold = false;
        more = part_look(s, f, p);
        if (more) {
            bytes += part_read(p, budget > bytes ? budget - bytes : 0, bytes == 0);
            shortfall += part_shortfall(p);
        }
        if (p->code != 0 || p->diverges || p->preferred >= 0)
            *ret_urgent = true;
        if (p->has_span) {
            mutex_lock(&f->mu);
            list_remove(&p->ready); /* an append may have been quicker */
            list_push_back(&served, &p->ready);
            mutex_unlock(&f->mu);
        } else if (more || p->code != 0 || p->diverges || p->preferred >= 0) {
            fetch_mark_ready(p);
        }
    }
    /* Those that had their share stand behind the others the next time (KIP-227), or one with more than fits would keep them waiting for ever. */
    mutex_lock(&f->mu);
    list_splice(&f->ready, &served);
    mutex_unlock(&f->mu);
    if (bytes != 0 && bytes + shortfall >= MIN_OF((size_t)MAX_OF(f->min_bytes, 0), budget))
        *ret_urgent = true;
    return bytes;
}

/* ---- serving ------------------------------------------------------------------------------------------ */

static void serve(struct kafka_session *s, const struct kafka_request *rq, struct fetch *f, bool time_is_up);

static void finish(struct kafka_session *s, const struct kafka_request *rq, struct fetch *f)
{
    fetch_answer(s, rq, f);
    io_timer_stop(s->conn->worker, &f->timer);
    if (f->async.session != NULL)
        kafka_async_end(&f->async);
    if (f->session == NULL)
        fetch_free(f);
}

/* Magic 0 up to version 1, then 1 (KIP-32). */
static void add_to_set(struct fetch_part *p, const struct log_span *span, int version)
{
    struct buf batches = {0};

    p->set_err = log_span_copy(span, &batches);
    if (p->set_err == 0 && !batches_are_sound(buf_slice(&batches))) { /* the client gets new sums, and cannot tell */
        log_doubt(stream_log(p->stream), span->base);
        p->set_err = ERR_CORRUPT;
    }
    if (p->set_err == 0)
        p->set_err = message_set_write(buf_slice(&batches), p->offset, version >= 2, OLD_BATCH_MAX, p->set);
    buf_fini(&batches);
}

/* Markers make no messages, nor do records that compaction took. An old client moves on only by messages, and
 * would ask for the same span for ever, so the batches behind it are read, while the answer has *spare bytes. */
static void make_set(struct fetch_part *p, int version, size_t *spare)
{
    int64_t next = p->span.next;

    p->set = mem_zalloc(sizeof(*p->set));
    add_to_set(p, &p->span, version);
    while (p->set_err == 0 && p->set->len == 0 && next < part_limit(p) && *spare != 0) {
        struct log_span span = {.fd = -1};

        p->set_err = log_read(stream_log(p->stream), next, part_limit(p), 1, false, &span);
        if (p->set_err == ERR_OFFSET_RANGE)
            p->set_err = stream_read_remote(p->stream, &(struct remote_read){next, part_limit(p), 1, .may_wait = true}, &span);
        if (p->set_err != 0) {
            p->set_err = p->set_err == ERR_BUSY ? 0 : p->set_err;
            return;
        }
        if (span.len != 0)
            add_to_set(p, &span, version);
        next = span.len != 0 ? span.next : part_limit(p);
        *spare -= MIN_OF(*spare, span.len);
        log_span_release(&span);
    }
}

/* P16: touching a cold page here would stop every connection of this worker; so would the codecs of old versions. */
static void warm_run(struct bg_job *job)
{
    struct fetch *f = CONTAINER_OF(job, struct fetch, warm);
    size_t spare = OLD_MAX_BYTES;

    LIST_FOREACH (n, &f->answer) {
        struct fetch_part *p = LIST_ENTRY(n, struct fetch_part, answer);

        if (f->async.rq.version < 4 && p->has_span) {
            make_set(p, f->async.rq.version, &spare);
            continue;
        }
        if (p->has_span)
            log_span_load(&p->span);
    }
}

/* Reads what the cold parts will read, as far as one answer goes. What it finds is dropped, errors too: the
 * worker looks again, at pages that are there by then. */
static void seek_run(struct bg_job *job)
{
    struct fetch *f = CONTAINER_OF(job, struct fetch, warm);
    size_t bytes = 0, budget = MAX_OF(fetch_budget(f), (size_t)1);

    LIST_FOREACH (n, &f->answer) {
        struct fetch_part *p = LIST_ENTRY(n, struct fetch_part, answer);

        if (!p->cold || bytes >= budget)
            continue;
        p->sought = true;
        if (read_records(p, MIN_OF((size_t)MAX_OF(p->max_bytes, 0), budget - bytes), false) != 0)
            continue;
        log_span_load(&p->span);
        bytes += p->span.len;
        log_span_release(&p->span);
    }
}

static void warm_done(struct bg_job *job)
{
    struct fetch *f = CONTAINER_OF(job, struct fetch, warm);
    struct kafka_session *s = f->async.session;

    f->warming = false;
    if (f->dead) {
        f->dead = false;
        fetch_free(f);
        return;
    }
    if (job->run == seek_run)
        serve(s, &f->async.rq, f, !io_timer_active(&f->timer));
    else
        finish(s, &f->async.rq, f);
}

static bool needs_background(const struct fetch *f, int version)
{
    LIST_FOREACH (n, &f->answer) {
        struct fetch_part *p = LIST_ENTRY(n, struct fetch_part, answer);

        if (p->has_span && (version < 4 || (p->span.fd >= 0 && !log_span_is_warm(&p->span))))
            return true;
    }
    return false;
}

static void warm_start(struct kafka_session *s, struct fetch *f, void (*run)(struct bg_job *job))
{
    f->async.gone = fetch_gone;
    f->warming = true;
    f->warm.reply_to = s->conn->worker;
    f->warm.run = run;
    f->warm.done = warm_done;
    bg_submit(s->front->options.workers, BG_DISK, &f->warm);
}

static void answer_or_warm(struct kafka_session *s, const struct kafka_request *rq, struct fetch *f)
{
    f->waits = false;
    if (!needs_background(f, rq->version)) {
        finish(s, rq, f);
        return;
    }
    if (f->async.session == NULL)
        kafka_async_begin(&f->async, s, rq, false);
    warm_start(s, f, warm_run);
}

/* Registers with the streams it is not registered with yet. True when one of them moved on since it was
 * looked at. */
static bool register_parts(struct fetch *f)
{
    bool moved = false;

    LIST_FOREACH (n, &f->parts) {
        struct fetch_part *p = LIST_ENTRY(n, struct fetch_part, order);

        if (p->stream == NULL || p->waiter.stream != NULL)
            continue;
        stream_wait(p->stream, &p->waiter);
        if (stream_high_watermark(p->stream) != p->high_watermark || stream_last_stable(p->stream) != p->stable ||
            stream_is_deleted(p->stream) || stream_is_closed(p->stream) || p->offset < log_start(stream_log(p->stream))) {
            fetch_mark_ready(p);
            moved = true;
        }
    }
    return moved;
}

/* The request's time runs from when it is first put off. */
static void put_off(struct kafka_session *s, const struct kafka_request *rq, struct fetch *f)
{
    if (f->async.session != NULL)
        return;
    kafka_async_begin(&f->async, s, rq, false);
    f->async.gone = fetch_gone;
    if (f->max_wait_ms > 0)
        io_timer_start(s->conn->worker, &f->timer, (uint64_t)f->max_wait_ms, 0);
}

static void seek(struct kafka_session *s, const struct kafka_request *rq, struct fetch *f)
{
    put_off(s, rq, f);
    f->waits = false;
    f->sought = true;
    warm_start(s, f, seek_run);
}

static void wait_for_news(struct kafka_session *s, const struct kafka_request *rq, struct fetch *f)
{
    bool again;

    fetch_release_spans(f);
    put_off(s, rq, f);
    f->waits = true;
    again = register_parts(f);
    mutex_lock(&f->mu);
    again = again || f->news;
    f->waiting = !again;
    mutex_unlock(&f->mu);
    if (again)
        serve(s, &f->async.rq, f, false);
}

static void serve(struct kafka_session *s, const struct kafka_request *rq, struct fetch *f, bool time_is_up)
{
    bool urgent;
    size_t bytes = fetch_evaluate(s, f, &urgent);
    bool due = urgent || time_is_up || f->max_wait_ms <= 0 || (int64_t)bytes >= f->min_bytes;

    /* Each round seeks at least one part more; those left out when it is due wait for the next request. */
    if (f->cold && (!f->sought || bytes == 0 || !due))
        seek(s, rq, f);
    else if (due)
        answer_or_warm(s, rq, f);
    else
        wait_for_news(s, rq, f);
}

static void fetch_deliver(struct worker *w, struct mail *m)
{
    struct fetch *f = CONTAINER_OF(m, struct fetch, mail);

    (void)w;
    mutex_lock(&f->mu);
    f->posted = f->waiting = false;
    mutex_unlock(&f->mu);
    if (f->dead) {
        f->dead = false;
        fetch_free(f);
    } else if (f->waits) {
        serve(f->async.session, &f->async.rq, f, false);
    }
}

static void fetch_time_is_up(struct worker *w, struct io_timer *t)
{
    struct fetch *f = CONTAINER_OF(t, struct fetch, timer);

    (void)w;
    if (!f->waits)
        return;
    mutex_lock(&f->mu);
    f->waiting = false;
    mutex_unlock(&f->mu);
    serve(f->async.session, &f->async.rq, f, true);
}

/* ---- requests ----------------------------------------------------------------------------------------- */

struct fetch_request {
    int32_t max_wait_ms, min_bytes, max_bytes;
    int8_t isolation;
    int32_t session_id, session_epoch;
    struct reader topics, forgotten; /* positioned at their counts */
    struct slice rack;
    uint64_t weight;
};

struct wanted {
    struct kafka_topic_ref topic;
    int32_t index, leader_epoch, last_epoch, max_bytes;
    int64_t offset;
};

/* Neither may be null here. */
static int64_t read_count(struct reader *r, bool flexible)
{
    int64_t count = kafka_read_len(r, flexible);

    if (count < 0)
        r->bad = 1;
    return count;
}

static struct slice read_name(struct reader *r, bool flexible)
{
    struct slice s = kafka_read_string(r, flexible);

    if (s.data == NULL)
        r->bad = 1;
    return s;
}

/* Walks the topics at `r` and calls fn for each partition. */
static void each_wanted(const struct kafka_request *rq, struct reader *r,
                        void (*fn)(const struct wanted *w, void *arg), void *arg)
{
    int64_t topics = read_count(r, rq->flexible);

    for (; topics > 0 && !r->bad; topics--) {
        struct wanted w = {0};
        int64_t parts;

        if (rq->version >= 13)
            w.topic.uuid = reader_take(r, 16);
        else
            w.topic.name = read_name(r, rq->flexible);
        for (parts = read_count(r, rq->flexible); parts > 0 && !r->bad; parts--) {
            w.index = (int32_t)reader_be32(r);
            w.leader_epoch = rq->version >= 9 ? (int32_t)reader_be32(r) : -1;
            w.offset = (int64_t)reader_be64(r);
            w.last_epoch = rq->version >= 12 ? (int32_t)reader_be32(r) : -1;
            if (rq->version >= 5)
                (void)reader_be64(r); /* log start: for replicas */
            w.max_bytes = (int32_t)reader_be32(r);
            if (rq->flexible)
                kafka_skip_tags(r);
            if (!r->bad)
                fn(&w, arg);
        }
        if (rq->flexible)
            kafka_skip_tags(r);
    }
}

static void each_forgotten(const struct kafka_request *rq, struct reader *r,
                           void (*fn)(const struct kafka_topic_ref *t, int32_t index, void *arg), void *arg)
{
    int64_t topics = read_count(r, rq->flexible);

    for (; topics > 0 && !r->bad; topics--) {
        struct kafka_topic_ref t = {0};
        int64_t parts;

        if (rq->version >= 13)
            t.uuid = reader_take(r, 16);
        else
            t.name = read_name(r, rq->flexible);
        for (parts = read_count(r, rq->flexible); parts > 0 && !r->bad; parts--) {
            int32_t index = (int32_t)reader_be32(r);

            if (fn != NULL && !r->bad && (t.uuid != NULL || t.name.data != NULL))
                fn(&t, index, arg);
        }
        if (rq->flexible)
            kafka_skip_tags(r);
    }
}

/* Each part has a copy of its topic's name. */
static uint32_t weight_of(const struct wanted *w)
{
    return (uint32_t)(sizeof(struct fetch_part) + w->topic.name.len);
}

static void weigh(const struct wanted *w, void *arg)
{
    *(uint64_t *)arg += weight_of(w);
}

static int parse(const struct kafka_request *rq, struct fetch_request *q)
{
    struct reader r = reader_of(rq->body);

    if (rq->version <= 14)
        (void)reader_be32(&r); /* replica id */
    q->max_wait_ms = (int32_t)reader_be32(&r);
    q->min_bytes = (int32_t)reader_be32(&r);
    q->max_bytes = rq->version >= 3 ? (int32_t)reader_be32(&r) : INT32_MAX;
    q->isolation = rq->version >= 4 ? (int8_t)reader_u8(&r) : 0;
    q->session_epoch = -1;
    if (rq->version >= 7) {
        q->session_id = (int32_t)reader_be32(&r);
        q->session_epoch = (int32_t)reader_be32(&r);
    }
    q->topics = r;
    each_wanted(rq, &r, weigh, &q->weight);
    if (rq->version >= 7) {
        q->forgotten = r;
        each_forgotten(rq, &r, NULL, NULL);
    }
    if (rq->version >= 11)
        q->rack = read_name(&r, rq->flexible);
    if (rq->flexible)
        kafka_skip_tags(&r);
    return r.bad ? ERR_MALFORMED : 0;
}

int kafka_fetch_check(const struct kafka_request *rq)
{
    struct fetch_request q = {0};

    return parse(rq, &q);
}

/* What has to be opened before the request can be served; nothing is changed by looking. */
struct lookup {
    struct kafka_session *s;
    struct kafka_open *open;
};

static void look_up(const struct wanted *w, void *arg)
{
    struct lookup *l = arg;
    const struct topo_topic *t = kafka_topic_resolve(kafka_view(l->s), &w->topic);
    int16_t code;

    if (kafka_topic_refusal(l->s, MAY_READ, t, w->topic.name) == 0)
        stream_unref(kafka_stream_to_read(l->s, t, w->index, &l->open, &code));
}

/* The stream of a part that has none yet. */
static void part_resolve(struct kafka_session *s, struct fetch_part *p)
{
    struct kafka_topic_ref ref = {p->topic == NULL ? SLICE_NONE : slice_str(p->topic),
                                  p->topic == NULL ? p->uuid : NULL};
    const struct topo_topic *t = kafka_topic_resolve(kafka_view(s), &ref);
    struct kafka_open *none = NULL;

    p->code = kafka_topic_refusal(s, MAY_READ, t, ref.name);
    if (p->code != 0)
        return;
    p->topic_id = t == NULL ? 0 : t->id;
    p->partition_known = t != NULL && (uint32_t)p->index < t->partitions;
    if (p->partition_known)
        p->partition = topo_topic_home(t, (uint32_t)p->index);
    p->stream = kafka_stream_to_read(s, t, p->index, &none, &p->code);
    if (p->stream == NULL && p->code == 0)
        p->code = KAFKA_ERR_NOT_LEADER_OR_FOLLOWER;
    if (t == NULL && p->topic == NULL)
        p->code = kafka_missing_code(s, KAFKA_ERR_UNKNOWN_TOPIC_ID);
    if (none != NULL) /* made known since the look-up a moment ago: the client comes back for it */
        kafka_open_drop(none);
}

struct update {
    struct kafka_session *s;
    struct fetch *f;
    struct fetch_session *fs; /* NULL: no session */
};

static void take_wanted(const struct wanted *w, void *arg)
{
    struct update *u = arg;
    struct fetch_part *p = u->fs == NULL ? NULL : fetch_session_find(u->fs, &w->topic, w->index);

    if (p == NULL) {
        p = fetch_part_new(u->f);
        p->index = w->index;
        p->weight = weight_of(w);
        u->f->weight += p->weight;
        if (w->topic.uuid != NULL)
            memcpy(p->uuid, w->topic.uuid, 16);
        else
            p->topic = mem_strdup_slice(w->topic.name);
        if (u->fs != NULL)
            fetch_session_add(u->fs, p);
    }
    p->offset = w->offset;
    p->leader_epoch = w->leader_epoch;
    p->last_epoch = w->last_epoch;
    p->max_bytes = w->max_bytes;
    p->code = 0;
    if (p->stream == NULL)
        part_resolve(u->s, p);
    fetch_mark_ready(p);
}

static void take_forgotten(const struct kafka_topic_ref *t, int32_t index, void *arg)
{
    struct update *u = arg;
    struct fetch_part *p = fetch_session_find(u->fs, t, index);

    if (p != NULL)
        fetch_session_remove(u->fs, p);
}

/* Parts of the session whose topic was unknown the last time. */
static void resolve_again(struct kafka_session *s, struct fetch *f)
{
    LIST_FOREACH (n, &f->ready) {
        struct fetch_part *p = LIST_ENTRY(n, struct fetch_part, ready);

        if (p->stream == NULL)
            part_resolve(s, p);
    }
}

static struct fetch *begin_fetch(struct kafka_session *s, const struct kafka_request *rq,
                                 const struct fetch_request *q, int16_t *ret_code)
{
    struct fetch_session *fs = s->fetch_session;
    struct fetch *f;

    *ret_code = 0;
    if (rq->version < 7 || q->session_epoch <= 0) { /* a full fetch, which ends a session and may begin one */
        if (fs != NULL && (q->session_epoch == 0 || q->session_id == fs->id)) {
            kafka_fetch_session_free(fs);
            s->fetch_session = NULL;
        }
        if (rq->version < 7 || q->session_epoch < 0) {
            f = mem_zalloc(sizeof(*f));
            fetch_init(f);
            f->rights_index = kafka_view(s)->rights_index;
            return f;
        }
        s->fetch_session = fetch_session_new(s);
        f = &s->fetch_session->fetch;
        f->session_id = s->fetch_session->id;
        f->incremental = false;
        f->by_id = rq->version >= 13;
        return f;
    }
    if (fs == NULL || fs->id != q->session_id) {
        *ret_code = KAFKA_ERR_FETCH_SESSION_ID_NOT_FOUND;
        return NULL;
    }
    if (fs->epoch != q->session_epoch) {
        *ret_code = KAFKA_ERR_INVALID_FETCH_SESSION_EPOCH;
        return NULL;
    }
    if (fs->fetch.by_id != (rq->version >= 13)) {
        *ret_code = KAFKA_ERR_FETCH_SESSION_TOPIC_ID_ERROR;
        return NULL;
    }
    fs->epoch = fs->epoch == INT32_MAX ? 1 : fs->epoch + 1;
    fs->fetch.incremental = true;
    return &fs->fetch;
}

int kafka_handle_fetch(struct kafka_session *s, struct kafka_request *rq)
{
    const struct fetch_session *fs = s->fetch_session;
    struct fetch_request q = {0};
    struct lookup look = {.s = s};
    struct update u = {.s = s};
    struct reader r;
    int16_t code;
    int err;

    if (parse(rq, &q) != 0)
        return ERR_MALFORMED;
    err = kafka_admit_weight(q.weight, q.session_epoch > 0 && fs != NULL ? fs->fetch.weight : 0);
    if (err != 0)
        return err;
    if (!s->retried) {
        r = q.topics;
        each_wanted(rq, &r, look_up, &look);
        if (look.open != NULL)
            return kafka_open_start(s, look.open);
    }
    u.f = begin_fetch(s, rq, &q, &code);
    if (u.f == NULL) {
        fetch_answer_error(s, rq, code);
        return KAFKA_DONE;
    }
    u.fs = u.f->session;
    u.f->async.worker = s->conn->worker;
    u.f->max_wait_ms = q.max_wait_ms;
    u.f->min_bytes = q.min_bytes;
    u.f->needs_message_sets = rq->version < 4;
    u.f->max_bytes = rq->version < 4 ? MIN_OF(q.max_bytes, OLD_MAX_BYTES) : q.max_bytes;
    if (GM_UNLIKELY(s->quota != NULL))
        u.f->max_bytes = kafka_quota_fetch_max(s, u.f->max_bytes);
    u.f->isolation = q.isolation;
    u.f->may_follow = rq->version >= 11;
    mem_free(u.f->rack);
    u.f->rack = q.rack.len == 0 ? NULL : mem_strdup_slice(q.rack);
    if (u.fs != NULL && rq->version >= 7) {
        r = q.forgotten;
        each_forgotten(rq, &r, take_forgotten, &u);
        resolve_again(s, u.f);
    }
    r = q.topics;
    each_wanted(rq, &r, take_wanted, &u);
    if (u.fs != NULL)
        (void)register_parts(u.f);
    serve(s, rq, u.f, false);
    return KAFKA_DONE;
}

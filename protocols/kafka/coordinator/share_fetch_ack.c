/* Serves a share session's request: applies acknowledgements, acquires records and waits for new ones. See
 * share_session.h. */
#include "cluster/topology/topic_move.h"
#include "partition/pause.h"
#include "protocols/kafka/coordinator/share_session.h"

#include "base/err.h"
#include "base/mem.h"
#include "base/rand.h"
#include "log/topic_compaction.h"
#include "protocols/kafka/access.h"
#include "stream/remote.h"

enum {
    READ_BYTES_MIN = 32 << 10,
    READ_BYTES_MAX = 2 << 20,
    ROUNDS_MAX = 4,          /* fruitless reads of one partition before moving on */
    BUSY_MAX_MS = 5000,      /* longest wait for a busy partition */
    BUSY_WITH_LOCKS_MS = 20, /* the same, once it holds acquisition locks */
};

enum progress { NEXT_PART, SAME_PART, PAUSED };

static struct share_part *current_part(const struct share_session *ss)
{
    return &ss->parts[(ss->turn + ss->visited) % ss->count];
}

/* ---- locked access to a partition's share state ---- */

struct locked_state {
    struct share_session *ss;
    struct stream *stream;
    struct partition_guard g;
    struct share_key key;
    struct share_state state;
    bool found, was_full;
};

static int lock_state(struct locked_state *v, struct share_session *ss, struct stream *st, uint64_t topic_id,
                      int32_t index)
{
    struct kafka_front *f = ss->owner->front;
    struct partition *p = partitions_get(f->options.partitions, stream_partition(st));
    int err;

    if (partition_role(p) == PARTITION_LEADER && !partition_quorum_ok(p))
        return ERR_NO_REPLICAS;
    *v = (struct locked_state){
        .ss = ss, .stream = st, .key = {buf_slice(&ss->group), stream_topic(st), topic_id, (uint32_t)index}};
    err = partition_enter(p, PARTITION_NO_KEYS, NULL, &v->g);
    if (err != 0)
        return err;
    if (!partition_allows(p, KEYS_SHARE_STATE))
        err = ERR_BUSY;
    else if (stream_is_closed(st) || stream_is_behind_remote(st) ||
             topo_topic_is_elsewhere(topology_view(f->options.topology), topic_id, v->key.index,
                                     stream_partition(st)))
        err = ERR_NOT_LEADER;
    else
        err = share_state_load(&v->g.kv, &v->key, &v->state);
    if (err != 0 && err != ERR_NOT_FOUND) {
        share_state_fini(&v->state);
        (void)partition_leave(&v->g);
        return err;
    }
    v->found = err == 0;
    ss->busy_since_ms = 0;
    ss->actor.term = f->share_reign + (uint64_t)partition_first_led_epoch(p);
    ss->actor.now_ms = kafka_now_ms(ss->owner);
    v->was_full = share_next(&v->state, &ss->actor) < 0;
    if (v->found) {
        share_expire(&v->state, &ss->actor);
        share_follow_stream(&v->state, st);
    }
    return 0;
}

/* With `hold`, the response depends on the state and waits for its commit. */
static int unlock_state(struct locked_state *v, bool keep, bool hold)
{
    bool wakes = keep && (v->state.freed || (v->was_full && share_next(&v->state, &v->ss->actor) >= 0));
    int err;

    if (keep && v->found)
        share_state_save(&v->g.kv, &v->key, &v->state);
    share_state_fini(&v->state);
    err = partition_leave(&v->g);
    if (err == 0 && hold)
        kafka_hold_for(v->ss->owner, v->g.main, partition_guard_end(&v->g), v->g.mark);
    if (wakes)
        stream_notify(v->stream);
    return err;
}

/* Maps to codes that clients retry. */
static int16_t code_of(int err)
{
    if (err == 0)
        return 0;
    if (err == ERR_NOT_LEADER || err == ERR_NO_LEASE || err == ERR_BUSY || err == ERR_AGAIN)
        return KAFKA_ERR_NOT_LEADER_OR_FOLLOWER;
    return err == ERR_NO_REPLICAS ? KAFKA_ERR_OFFSET_NOT_AVAILABLE : KAFKA_ERR_KAFKA_STORAGE_ERROR;
}

static enum progress retry_or_fail(struct share_session *ss, int err, int16_t *code)
{
    uint64_t now_ms = kafka_now_ms(ss->owner);

    if (err == ERR_BUSY || err == ERR_AGAIN) {
        if (ss->busy_since_ms == 0)
            ss->busy_since_ms = now_ms;
        if (ss->got && now_ms - ss->busy_since_ms >= BUSY_WITH_LOCKS_MS)
            return NEXT_PART;
        if (now_ms - ss->busy_since_ms < BUSY_MAX_MS) {
            io_timer_start(ss->worker, &ss->timer, 1, 0);
            return PAUSED;
        }
    }
    *code = code_of(err);
    return NEXT_PART;
}

/* ---- acknowledging: atomic per partition ---- */

static enum progress acknowledge(struct share_session *ss, struct share_part *p)
{
    const struct share_ack *acks = (const struct share_ack *)(void *)ss->acks.data;
    struct locked_state v;
    int err, left;

    if (p->w.ack_count == 0 || p->w.ack_code != 0)
        return NEXT_PART;
    err = lock_state(&v, ss, p->w.stream, p->w.topic_id, p->index);
    if (err == ERR_NO_REPLICAS) {
        p->w.ack_code = KAFKA_ERR_NOT_ENOUGH_REPLICAS;
        return NEXT_PART;
    }
    if (err != 0)
        return retry_or_fail(ss, err, &p->w.ack_code);
    err = v.found ? 0 : ERR_MISMATCH;
    for (uint32_t i = 0; i < p->w.ack_count && err == 0; i++)
        err = share_acknowledge(&v.state, &ss->actor, &acks[p->w.first_ack + i]);
    left = unlock_state(&v, err == 0, err == 0);
    p->held_until_ms = ss->actor.now_ms + (uint64_t)ss->actor.lock_ms; /* some may be renewed */
    if (err == 0)
        p->w.ack_code = code_of(left);
    else
        p->w.ack_code = KAFKA_ERR_INVALID_RECORD_STATE;
    return NEXT_PART;
}

/* ---- reading ---- */

static void note_aborted(const struct stream_txn *t, void *all)
{
    buf_put(all, t, sizeof(*t));
}

/* The span and its aborted transactions must come from the same compaction state. */
static int find_span(struct share_session *ss, struct stream *st, int64_t limit)
{
    struct share_read *r = &ss->read;
    struct log *l = stream_log(st);

    for (;;) {
        uint32_t rewrites = log_rewrites(l);
        int64_t cleaned = log_cleaned(l);
        struct remote_read read = {r->from, limit, MIN_OF(ss->read_bytes, (size_t)ss->bytes_left), ss->got,
                                   .aborted = ss->settings.read_committed ? &r->aborted : NULL};
        int err = log_read(l, r->from, limit, read.max_bytes, ss->got, &r->span);

        buf_clear(&r->aborted);
        if (err == ERR_OFFSET_RANGE)
            return stream_read_remote(st, &read, &r->span);
        if (err != 0 || !ss->settings.read_committed)
            return err;
        if (r->span.len != 0 && r->span.next > cleaned)
            stream_each_aborted(st, MAX_OF(r->from, cleaned), r->span.next, note_aborted, &r->aborted);
        if (log_rewrites(l) == rewrites && r->from >= log_start(l))
            return 0;
        log_span_release(&r->span);
    }
}

/* A partition is read once per response, so the span grows until it has the requested number of records. */
static int find_enough(struct share_session *ss, struct stream *st, int64_t limit)
{
    struct share_read *r = &ss->read;

    for (;;) {
        int err = find_span(ss, st, limit);

        if (err != 0 || r->span.len == 0 || r->span.next >= limit ||
            r->span.next - r->from >= ss->records_left ||
            ss->read_bytes >= MIN_OF((size_t)READ_BYTES_MAX, (size_t)ss->bytes_left))
            return err;
        log_span_release(&r->span);
        r->span = (struct log_span){.fd = -1};
        ss->read_bytes = MIN_OF(2 * ss->read_bytes, (size_t)READ_BYTES_MAX);
    }
}

static void read_run(struct bg_job *job)
{
    struct share_session *ss = CONTAINER_OF(job, struct share_session, read.job);
    struct share_part *p = current_part(ss);
    struct share_read *r = &ss->read;
    int64_t offset, time_ms;

    if (r->by_time) {
        r->err = stream_find_time(p->w.stream, r->time_ms, &offset, &time_ms);
        if (r->err != ERR_NOT_FOUND)
            p->w.begin = r->err == 0 ? offset : -1;
        return;
    }
    buf_clear(&r->bytes);
    r->err = log_span_copy(&r->span, &r->bytes);
    /* A batch may be skipped permanently based on its header, and no client would detect the corruption. */
    if (r->err == 0 && !batches_are_sound(buf_slice(&r->bytes))) {
        log_doubt(stream_log(p->w.stream), r->span.base);
        r->err = ERR_CORRUPT;
    }
    log_span_release(&r->span);
}

static enum progress read_later(struct share_session *ss)
{
    ss->reading = ss->has_read = true;
    bg_submit(ss->owner->front->options.workers, BG_DISK, &ss->read.job);
    return PAUSED;
}

static int64_t readable_end(const struct share_session *ss, struct stream *st)
{
    return ss->settings.read_committed ? stream_last_stable(st) : stream_high_watermark(st);
}

static enum progress read_batches(struct share_session *ss, struct share_part *p, int64_t from)
{
    struct stream *st = p->w.stream;
    int64_t limit = readable_end(ss, st);
    struct share_read *r = &ss->read;
    int err;

    if (from < 0 || from >= limit)
        return NEXT_PART;
    r->from = from;
    r->by_time = false;
    r->span = (struct log_span){.fd = -1};
    err = find_enough(ss, st, limit);
    if (err == ERR_OFFSET_RANGE) /* the log's start has just moved */
        return SAME_PART;
    if (err != 0 && err != ERR_TOO_LARGE && err != ERR_BUSY)
        p->w.code = KAFKA_ERR_KAFKA_STORAGE_ERROR;
    if (err != 0)
        return NEXT_PART;
    if (r->span.len == 0) {
        log_span_release(&r->span);
        return NEXT_PART;
    }
    if (r->span.len > READ_BYTES_MAX || (r->span.fd >= 0 && !log_span_is_warm(&r->span)))
        return read_later(ss);
    read_run(&r->job);
    ss->has_read = true;
    return SAME_PART;
}

/* ---- acquiring ---- */

/* The group has no state here yet. */
static enum progress find_beginning(struct share_session *ss, struct share_part *p)
{
    int64_t ago_ms = ss->settings.reset_ago_ms;

    if (p->w.begin >= 0)
        return NEXT_PART;
    p->w.begin =
        ago_ms == KAFKA_SHARE_EARLIEST ? stream_start(p->w.stream) : stream_high_watermark(p->w.stream);
    if (ago_ms < 0)
        return NEXT_PART;
    ss->read.by_time = true;
    ss->read.time_ms = MAX_OF(worker_wall_ms(ss->worker) - ago_ms, (int64_t)0);
    return read_later(ss);
}

static enum progress poll_part(struct share_session *ss, struct share_part *p)
{
    struct locked_state v;
    bool creates;
    uint64_t era;
    int64_t from, end = readable_end(ss, p->w.stream);
    int err;

    if (!kafka_allows(ss->owner, RULE_GROUP, MAY_READ, buf_slice(&ss->group))) {
        ss->until_ms = 0; /* clients expect this error only at request level; the next one gets it */
        return NEXT_PART;
    }
    if (stream_is_deleted(p->w.stream))
        p->w.code = KAFKA_ERR_UNKNOWN_TOPIC_ID;
    else
        p->w.code = kafka_known_topic_refusal(ss->owner, MAY_READ, p->w.topic_id, stream_topic(p->w.stream));
    if (p->w.code != 0)
        return NEXT_PART;
    err = lock_state(&v, ss, p->w.stream, p->w.topic_id, p->index);
    if (err != 0)
        return retry_or_fail(ss, err, &p->w.code);
    era = (uint64_t)partition_epoch(v.g.p) << 32 |
          ss->owner->front->parts[partition_index(v.g.p)].share_erasures;
    if (era != p->w.era) /* an erase may have overtaken the registration */
        p->w.enrolled = false;
    p->w.era = era;
    creates = !v.found && p->w.enrolled;
    if (creates) {
        share_state_init(&v.state, p->w.begin);
        share_follow_stream(&v.state, p->w.stream);
    }
    v.found = v.found || creates;
    p->w.reads_failing = p->failing_is_next;
    from = share_next_in_turn(&v.state, &ss->actor, end, &p->w.reads_failing);
    p->w.expiry_ms = share_next_deadline(&v.state);
    p->w.code = code_of(unlock_state(&v, true, creates));
    if (p->w.code != 0)
        return NEXT_PART;
    if (!v.found)
        return find_beginning(ss, p);
    p->w.begin = -1;
    p->w.enrolled = false; /* if the state is erased, the group may be deleted too */
    return ss->records_left > 0 && ss->bytes_left > 0 ? read_batches(ss, p, from) : NEXT_PART;
}

/* Call with batches in order. *next is the first aborted transaction that may extend to this batch. */
static bool has_nothing_to_deliver(const struct batch_header *h, const struct buf *aborted, size_t *next)
{
    const struct stream_txn *txns = (const struct stream_txn *)(void *)aborted->data;
    size_t count = aborted->len / sizeof(*txns);

    if (h->record_count == 0 || (h->attributes & BATCH_ATTR_CONTROL) != 0)
        return true;
    while (*next < count && txns[*next].marker < h->base_offset)
        ++*next;
    for (size_t i = *next; (h->attributes & BATCH_ATTR_TRANSACTIONAL) != 0 && i < count; i++) {
        if (txns[i].producer_id == h->producer_id && txns[i].first <= h->base_offset)
            return true;
        if (txns[i].stable > h->base_offset)
            break;
    }
    return false;
}

/* Returns the number of bytes processed, or ERR_CORRUPT. */
static ssize_t acquire_batches(struct share_session *ss, struct share_part *p, struct share_state *state)
{
    const struct share_read *r = &ss->read;
    int64_t offset = r->from;
    size_t at = 0, next_txn = 0;

    while (at < r->bytes.len && ss->records_left > 0) {
        struct batch_header h;
        int64_t end, got = 0;

        if (batch_header_read(r->bytes.data + at, r->bytes.len - at, &h) != 0 || h.length > r->bytes.len - at)
            return ERR_CORRUPT;
        end = h.base_offset + h.last_offset_delta + 1;
        share_skip(state, offset, h.base_offset); /* a hole */
        offset = MAX_OF(offset, h.base_offset);
        if (has_nothing_to_deliver(&h, &r->aborted, &next_txn))
            share_skip(state, offset, end);
        else
            got = share_acquire(state, &ss->actor, offset, end, ss->exact ? ss->records_left : INT32_MAX,
                                &p->w.taken);
        if (got != 0) {
            buf_put(&p->w.records, r->bytes.data + at, h.length);
            ss->records_left -= got;
            ss->bytes_left -= h.length;
        }
        at += h.length;
        offset = end;
        if (state->end < end) /* too many records are in flight */
            break;
    }
    return (ssize_t)at;
}

static enum progress acquire(struct share_session *ss, struct share_part *p)
{
    const struct share_read *r = &ss->read;
    struct locked_state v;
    ssize_t used = 0;
    int err = r->err;

    if (r->by_time) {
        p->w.code = err == ERR_NOT_FOUND ? 0 : err == ERR_BUSY ? KAFKA_ERR_KAFKA_STORAGE_ERROR : code_of(err);
        ss->has_read = false;
        return NEXT_PART;
    }
    if (err == 0)
        err = lock_state(&v, ss, p->w.stream, p->w.topic_id, p->index);
    if (err != 0) {
        ss->has_read = retry_or_fail(ss, err, &p->w.code) == PAUSED;
        return ss->has_read ? PAUSED : NEXT_PART;
    }
    ss->has_read = false;
    if (v.found)
        used = acquire_batches(ss, p, &v.state);
    err = unlock_state(&v, used >= 0, p->w.taken.len != 0);
    p->w.code = code_of(used < 0 ? (int)used : err);
    if (p->w.code != 0) {
        buf_clear(&p->w.records);
        buf_clear(&p->w.taken);
        return NEXT_PART;
    }
    if ((size_t)used == r->bytes.len && ss->records_left > 0 && r->bytes.len > ss->read_bytes / 2)
        ss->read_bytes = MIN_OF(2 * ss->read_bytes, (size_t)READ_BYTES_MAX);
    else if ((size_t)used < ss->read_bytes / 4)
        ss->read_bytes = MAX_OF(ss->read_bytes / 2, (size_t)READ_BYTES_MIN);
    if (p->w.taken.len == 0)
        return SAME_PART;
    ss->got = true;
    p->failing_is_next = !p->w.reads_failing;
    p->held_until_ms = ss->actor.now_ms + (uint64_t)ss->actor.lock_ms;
    return NEXT_PART;
}

static void mark_ready(struct stream_waiter *waiter)
{
    struct share_work *w = CONTAINER_OF(waiter, struct share_work, waiter);

    atomic_store(&w->ready, true);
    if (!atomic_exchange(&w->session->posted, true))
        worker_post(w->session->worker, &w->session->mail);
}

static enum progress fetch_part(struct share_session *ss, struct share_part *p)
{
    enum progress progress = SAME_PART;

    if (!p->wanted || p->w.code != 0 || p->w.taken.len != 0)
        return NEXT_PART;
    if (p->w.waiter.stream == NULL) {
        p->w.waiter.notify = mark_ready;
        stream_wait(p->w.stream, &p->w.waiter);
    } else if (ss->rounds == 0 && !atomic_exchange(&p->w.ready, false) &&
               p->w.expiry_ms > kafka_now_ms(ss->owner)) {
        return NEXT_PART;
    }
    while (progress == SAME_PART) {
        if (ss->has_read) {
            progress = acquire(ss, p);
        } else if (ss->rounds == ROUNDS_MAX) {
            mark_ready(&p->w.waiter);
            progress = NEXT_PART;
        } else {
            ss->rounds++;
            progress = poll_part(ss, p);
        }
    }
    if (progress == PAUSED && !ss->has_read) /* a deferred poll has read nothing */
        ss->rounds = 1;
    return progress;
}

/* ---- registering new topics with the coordinator ---- */

static bool lacks_state(const struct share_part *p)
{
    return p->w.begin >= 0 && !p->w.enrolled && p->w.code == 0;
}

/* Each RPC covers the partitions of one topic, starting at its `nth`. */
static void take_enrolments(struct share_session *ss)
{
    for (unsigned i = 0; i < ss->rpcs.count; i++) {
        const struct rpc_result *r = ss->rpcs.results[i];

        for (uint32_t n = r->order.nth; n < ss->count && ss->parts[n].w.topic_id == r->order.target.topic_id;
             n++) {
            struct share_part *p = &ss->parts[n];

            if (!lacks_state(p))
                continue;
            if (r->code != 0)
                p->w.code = r->code == KAFKA_ERR_GROUP_ID_NOT_FOUND ? KAFKA_ERR_UNKNOWN_SERVER_ERROR
                                                                    : KAFKA_ERR_OFFSET_NOT_AVAILABLE;
            p->w.enrolled = r->code == 0;
            atomic_store(&p->w.ready, true);
        }
    }
    kafka_rpcs_fini(&ss->rpcs);
    ss->visited = 0;
}

static void enrolled(struct kafka_rpcs *all)
{
    struct share_session *ss = CONTAINER_OF(all, struct share_session, rpcs);

    take_enrolments(ss);
    share_session_serve(ss);
}

static enum progress enrol(struct share_session *ss)
{
    uint64_t last = 0;

    for (uint32_t i = 0; i < ss->count; i++) {
        const struct share_part *p = &ss->parts[i];
        struct rpc_args order = {.kind = RPC_SHARE_ENROL, .id = buf_slice(&ss->group), .nth = i};

        if (!lacks_state(p) || p->w.topic_id == last)
            continue;
        order.target.name = stream_topic(p->w.stream);
        order.target.topic_id = last = p->w.topic_id;
        kafka_rpcs_add(&ss->rpcs, &order);
    }
    if (last == 0)
        return NEXT_PART;
    if (!kafka_rpcs_start(&ss->rpcs))
        return PAUSED;
    take_enrolments(ss);
    return SAME_PART;
}

/* ---- the request as a whole ---- */

/* Errors that another node would return too are delayed like an empty response; otherwise clients would
 * spin. */
static bool is_urgent(int16_t code)
{
    return code != 0 && code != KAFKA_ERR_OFFSET_NOT_AVAILABLE && code != KAFKA_ERR_UNKNOWN_SERVER_ERROR;
}

static bool wait_for_records(struct share_session *ss)
{
    uint64_t now_ms = kafka_now_ms(ss->owner), at = ss->until_ms;
    bool any = false;

    if (!ss->fetches || ss->got || now_ms >= at)
        return false;
    for (uint32_t i = 0; i < ss->count; i++) {
        const struct share_part *p = &ss->parts[i];

        if (p->w.ack_code != 0 || (p->wanted && is_urgent(p->w.code)))
            return false;
        any = any || p->wanted;
        if (p->wanted && p->w.code == 0)
            at = MIN_OF(at, atomic_load(&p->w.ready) ? now_ms : p->w.expiry_ms);
    }
    if (!any)
        return false;
    buf_fini(&ss->read.bytes);
    ss->waits = true;
    ss->visited = 0;
    io_timer_start(ss->worker, &ss->timer, at > now_ms ? at - now_ms + 1 : 0, 0);
    return true;
}

static void end_work(struct share_part *p)
{
    stream_unwait(&p->w.waiter);
    stream_unref(p->w.stream);
    buf_fini(&p->w.records);
    buf_fini(&p->w.taken);
    memset(&p->w, 0, sizeof(p->w));
}

static void finish(struct share_session *ss)
{
    uint64_t now_ms = kafka_now_ms(ss->owner);
    uint32_t was = ss->count;

    share_session_answer(ss);
    ss->count = 0;
    for (uint32_t i = 0; i < was; i++) {
        end_work(&ss->parts[i]);
        if (ss->parts[i].wanted || ss->parts[i].held_until_ms > now_ms)
            memmove(&ss->parts[ss->count++], &ss->parts[i], sizeof(*ss->parts));
    }
    ss->turn++;
    buf_fini(&ss->acks);
    buf_fini(&ss->read.bytes);
    buf_fini(&ss->read.aborted);
    if (ss->closes)
        share_session_close(ss);
    kafka_async_end(&ss->async);
}

void share_session_serve(struct share_session *ss)
{
    enum progress progress = ss->fetches ? SAME_PART : NEXT_PART;

    ss->waits = false;
    io_timer_stop(ss->worker, &ss->timer);
    for (; ss->acked < ss->count; ss->acked++)
        if (acknowledge(ss, &ss->parts[ss->acked]) == PAUSED)
            return;
    while (progress == SAME_PART) {
        for (; ss->visited < ss->count; ss->visited++, ss->rounds = 0)
            if (fetch_part(ss, current_part(ss)) == PAUSED)
                return;
        progress = enrol(ss);
    }
    if (progress != PAUSED && !wait_for_records(ss))
        finish(ss);
}

/* ---- session lifecycle ---- */

static void free_if_idle(struct share_session *ss)
{
    if (ss->reading || atomic_load(&ss->posted))
        return;
    for (uint32_t i = 0; i < ss->count; i++)
        end_work(&ss->parts[i]);
    buf_fini(&ss->async.frame);
    buf_fini(&ss->acks);
    buf_fini(&ss->read.bytes);
    buf_fini(&ss->read.aborted);
    buf_fini(&ss->group);
    mem_free(ss->parts);
    mem_free(ss);
}

static void read_done(struct bg_job *job)
{
    struct share_session *ss = CONTAINER_OF(job, struct share_session, read.job);

    ss->reading = false;
    if (ss->owner == NULL)
        free_if_idle(ss);
    else
        share_session_serve(ss);
}

static void on_ready(struct worker *w, struct mail *m)
{
    struct share_session *ss = CONTAINER_OF(m, struct share_session, mail);

    (void)w;
    atomic_store(&ss->posted, false);
    if (ss->owner == NULL)
        free_if_idle(ss);
    else if (ss->waits)
        share_session_serve(ss);
}

static void on_timer(struct worker *w, struct io_timer *t)
{
    (void)w;
    share_session_serve(CONTAINER_OF(t, struct share_session, timer));
}

struct share_session *share_session_new(struct kafka_session *s)
{
    struct share_session *ss = mem_zalloc(sizeof(*ss));

    ss->owner = s;
    ss->worker = s->conn->worker;
    rand_secure(&ss->salt, sizeof(ss->salt));
    ss->read_bytes = READ_BYTES_MIN;
    ss->read.job = (struct bg_job){.reply_to = ss->worker, .run = read_run, .done = read_done};
    ss->mail.deliver = on_ready;
    io_timer_init(&ss->timer, on_timer);
    kafka_rpcs_init(&ss->rpcs, s->front, ss->worker, enrolled);
    return ss;
}

/* Locks that cannot be released now expire later. */
static void release_locks(struct share_session *ss)
{
    struct kafka_session *s = ss->owner;

    for (uint32_t i = 0; i < ss->count; i++) {
        const struct share_part *p = &ss->parts[i];
        const struct topo_topic *t =
            p->held_until_ms == 0 ? NULL : topo_topic_by_uuid(kafka_view(s), p->uuid);
        struct stream *st =
            t == NULL ? NULL : stream_find(s->front->options.streams, t->id, (uint32_t)p->index);
        struct locked_state v;

        if (st != NULL && lock_state(&v, ss, st, t->id, p->index) == 0) {
            share_release_all(&v.state, &ss->actor);
            (void)unlock_state(&v, true, false);
        }
        stream_unref(st);
    }
}

void share_session_close(struct share_session *ss)
{
    release_locks(ss);
    ss->count = 0;
    ss->epoch = 0;
}

void kafka_share_session_free(struct share_session *ss)
{
    if (ss == NULL)
        return;
    io_timer_stop(ss->worker, &ss->timer);
    kafka_rpcs_fini(&ss->rpcs);
    for (uint32_t i = 0; i < ss->count; i++)
        stream_unwait(&ss->parts[i].w.waiter);
    if (!atomic_load(&ss->owner->front->stopping)) /* a shutdown is not the member's fault */
        release_locks(ss);
    ss->owner = NULL;
    free_if_idle(ss);
}

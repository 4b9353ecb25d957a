/* Finds Redis stream entries in a topic's log. Both halves of an id ascend, so the offset half is tried first
 * and confirmed from the batch header. Ids that a client derived from a time need a binary search. */
#include "base/memory_budget.h"
#include "base/check.h"
#include "base/err.h"
#include "stream/redis_entries.h"
#include "stream/remote.h"
#include "stream/stream_priv.h"

enum {
    INLINE_WORK = 512 << 10, /* bytes a worker may scan under a partition lock */
    STEP_WORK = 4 << 10,     /* cost of locating a batch */
    STEP_MIN = 2 << 10,
    STEP_AHEAD = 32 << 10, /* read-ahead for a sequential reader */
    STEP_MAX = 128 << 10,
    ENTRY_GUESS = 256,
    SOFT_MAX = 4 << 20, /* for read-ahead and partial_ok queries */
};

struct search {
    struct stream_reader reader;
    struct entries *e;
    const struct entries_query *w;
    int64_t start, end;
    size_t work;
    int64_t from; /* offset of the first record to take */
    size_t next;  /* index into the ids */
    bool visible; /* the batch of the last header_at */
};

static int spend(struct search *q, size_t work)
{
    q->work += work;
    return !q->reader.may_wait && q->work > INLINE_WORK ? ERR_AGAIN : 0;
}

static int64_t batch_end(const struct batch_header *h)
{
    return h->base_offset + h->last_offset_delta + 1;
}

static struct kv_stream_id id_in(const struct batch_header *h, int64_t offset)
{
    return (struct kv_stream_id){(uint64_t)h->max_timestamp, (uint64_t)offset};
}

static int header_at(struct search *q, int64_t offset, struct batch_header *ret)
{
    int err = spend(q, STEP_WORK);

    return err != 0 ? err : stream_read_header(&q->reader, offset, q->end, ret, &q->visible);
}

/* ---- from an id to an offset ---- */

/* Narrows [*low, *high] using the batch at `at`. Skips markers, whose timestamps are unrelated. */
static int narrow(struct search *q, struct kv_stream_id id, int64_t at, int64_t *low, int64_t *high)
{
    struct batch_header h;

    for (int64_t o = at; o < *high; o = batch_end(&h)) {
        int err = header_at(q, o, &h);

        if (err != 0)
            return err;
        if (h.attributes & BATCH_ATTR_CONTROL)
            continue;
        if ((uint64_t)h.max_timestamp == id.ms && id.seq >= (uint64_t)h.base_offset &&
            id.seq <= (uint64_t)batch_end(&h)) {
            *low = *high = MIN_OF(MAX_OF((int64_t)id.seq, *low), *high);
            return 0;
        }
        if (kv_stream_id_cmp(id_in(&h, batch_end(&h) - 1), id) < 0) {
            *low = MIN_OF(batch_end(&h), *high);
            return 0;
        }
        at = MAX_OF(MIN_OF(at, h.base_offset), *low);
        break;
    }
    *high = at;
    return 0;
}

static bool is_after_remote(const struct search *q, struct kv_stream_id id, int64_t local)
{
    struct remote_range r;

    return stream_remote_range(q->reader.stream, &r) && r.end >= local &&
           kv_stream_id_cmp((struct kv_stream_id){(uint64_t)r.max_timestamp, (uint64_t)local}, id) <= 0;
}

/* Sets *ret to the offset from which all entry ids are >= `id`. */
static int seek(struct search *q, struct kv_stream_id id, int64_t *ret)
{
    int64_t low = q->start, high = q->end, local = log_start(stream_log(q->reader.stream));
    bool only_local = q->w->kind == ENTRIES_SEEK && q->w->partial_ok;
    int err = 0;

    if (id.ms == 0 || id.ms > INT64_MAX) {
        *ret = id.ms == 0 ? low : high;
        return 0;
    }
    if (low < local && is_after_remote(q, id, local))
        low = MIN_OF(local, high);
    if (id.seq > (uint64_t)(only_local ? local : low) && id.seq <= (uint64_t)high)
        err = narrow(q, id, (int64_t)id.seq - 1, &low, &high);
    if (err == 0 && low < local && local < high) /* recent ids do not depend on the remote tier */
        err = narrow(q, id, local, &low, &high);
    if (only_local && low < local)
        low = high = MAX_OF(low, MIN_OF(high, stream_remote_older_end(q->reader.stream, (int64_t)id.ms)));
    while (err == 0 && low < high)
        err = narrow(q, id, low + (high - low) / 2, &low, &high);
    *ret = low;
    return err;
}

/* ---- ranges ---- */

/* A record: in `verbatim`, or in `decoded` if verbatim.pairs is 0. */
struct found {
    struct kv_stream_id id;
    struct kv_window_items verbatim;
    struct record decoded;
};

/* As record_iter_next. */
static inline int find_next(struct record_iter *it, struct found *ret)
{
    int got = 1;

    if (!stream_entry_verbatim(it, &ret->decoded.offset, &ret->verbatim)) {
        ret->verbatim.pairs = 0;
        got = record_iter_next(it, &ret->decoded);
    }
    if (got == 1)
        ret->id = id_in(it->h, ret->decoded.offset);
    return got;
}

static inline int add_entry(struct search *q, const struct found *f, const struct batch_header *h)
{
    const struct record *r = &f->decoded;
    struct kv_window *window = &q->e->window;
    size_t before = kv_window_bytes(window);
    size_t more = f->verbatim.pairs != 0 ? f->verbatim.items.len : r->key.len + r->value.len + r->headers.len;

    if (before != 0 && before + more > ENTRIES_BYTES_MAX)
        return ERR_LIMIT;
    /* Memory for the entries and for their reply. */
    if ((before + more) / SOFT_MAX != before / SOFT_MAX && !budget_claim(2 * MAX_OF(more, (size_t)SOFT_MAX)))
        return ERR_NOMEM;
    if (f->verbatim.pairs != 0) {
        kv_window_put(window, f->id, &f->verbatim);
    } else {
        kv_window_entry(window, f->id);
        stream_entry_pairs(r, h, window);
    }
    return 0;
}

static bool has_enough(const struct search *q)
{
    return !q->w->back && kv_window_count(&q->e->window) >= q->w->count;
}

/* The rest of a batch is kept for the next command, which would have to check and decompress it again. */
static int take_range(const struct batch_header *h, struct slice records, void *arg)
{
    struct search *q = arg;
    struct record_iter it;
    struct found f;
    int got = spend(q, records.len);

    record_iter_init(&it, h, records);
    while (got >= 0 && (got = find_next(&it, &f)) == 1) {
        if ((int64_t)f.id.seq < q->from)
            continue;
        if (kv_stream_id_cmp(f.id, q->w->to) > 0)
            return ERR_RANGE;
        q->e->full = kv_window_bytes(&q->e->window) >= SOFT_MAX && (q->w->partial_ok || has_enough(q));
        got = q->e->full ? ERR_MORE : add_entry(q, &f, h);
        q->from = (int64_t)f.id.seq + 1; /* order in a compressed batch is unvalidated */
    }
    return got == 0 && has_enough(q) && !q->w->partial_ok ? ERR_MORE : got;
}

/* Fills the window from an offset. ERR_MORE: it has enough entries, but the range continues. */
static int read_from(struct search *q, int64_t offset, int64_t end)
{
    size_t step = MAX_OF(MIN_OF(q->w->count, (uint64_t)STEP_MAX) * ENTRY_GUESS,
                         (uint64_t)(q->w->partial_ok ? STEP_AHEAD : STEP_MIN));
    int err = 0;

    q->from = offset;
    while (err == 0 && offset < end && (err = spend(q, STEP_WORK)) == 0) {
        step = MIN_OF(step, (size_t)STEP_MAX);
        err = stream_read_batches(&q->reader, &offset, q->end, step, take_range, q);
        step *= 2;
        if ((err == ERR_AGAIN || (err == 0 && offset < end)) && has_enough(q))
            err = ERR_MORE;
    }
    return err == ERR_RANGE ? 0 : err;
}

/* A read that continues within or directly after the window keeps the rest and needs no search. Returns the
 * offset to read from, or -1 if the window cannot be reused. */
static int64_t keep_rest(struct search *q)
{
    struct entries *e = q->e;
    size_t n = kv_window_count(&e->window), at = kv_window_find(&e->window, q->w->from);
    struct kv_stream_id next;

    if (e->has != ENTRIES_FORWARD || n == 0 || q->w->kind != ENTRIES_RANGE || !q->w->partial_ok)
        return -1;
    next = kv_window_id(&e->window, n - 1);
    next.seq++;
    if (kv_stream_id_cmp(q->w->from, e->from) < 0 || kv_stream_id_cmp(q->w->from, next) > 0 ||
        (at < n ? kv_window_id(&e->window, at) : next).seq < (uint64_t)q->start)
        return -1;
    kv_window_drop(&e->window, at);
    return (int64_t)next.seq;
}

static int read_forward(struct search *q, int64_t offset)
{
    struct entries *e = q->e;
    int err = offset < 0 ? seek(q, q->w->from, &offset) : 0;

    if (err == 0)
        err = read_from(q, offset, q->end);
    if (q->w->partial_ok && err != 0 && err != ERR_MORE && err != ERR_AGAIN && err != ERR_OFFSET_RANGE &&
        kv_window_count(&e->window) != 0) {
        e->full = true; /* first deliver the entries before the unreadable batch */
        err = ERR_MORE;
    }
    if (err != 0 && err != ERR_MORE)
        return err;
    e->has = ENTRIES_FORWARD;
    e->from = q->w->from;
    e->to = err == 0 ? q->w->to : kv_window_id(&e->window, kv_window_count(&e->window) - 1);
    return 0;
}

/* Markers and aborted records occupy offsets, so the range is extended backwards until it has enough
 * entries. */
static int read_reverse(struct search *q)
{
    struct kv_stream_id above = q->w->to;
    struct entries *e = q->e;
    int64_t low, high = q->end, at;
    uint64_t reach = q->w->count;
    int err = seek(q, q->w->from, &low);

    if (err == 0 && kv_stream_id_next(&above))
        err = seek(q, above, &high);
    if (err != 0)
        return err;
    do {
        at = low < high && reach < (uint64_t)(high - low) ? high - (int64_t)reach : low;
        kv_window_clear(&e->window);
        err = read_from(q, at, high);
        reach *= 2;
    } while (err == 0 && at > low && kv_window_count(&e->window) < q->w->count);
    if (err != 0)
        return err;
    e->has = ENTRIES_REVERSE;
    e->from = at == low ? q->w->from : kv_window_id(&e->window, 0);
    e->to = q->w->to;
    return 0;
}

/* ---- ids ---- */

/* Records the remaining requested ids below `id` as missing. */
static void skip_ids(struct search *q, struct kv_stream_id id)
{
    while (q->next < q->w->n && kv_stream_id_cmp(q->w->ids[q->next], id) < 0)
        kv_window_entry(&q->e->window, q->w->ids[q->next++]);
}

static int take_ids(const struct batch_header *h, struct slice records, void *arg)
{
    struct search *q = arg;
    struct record_iter it;
    struct found f;
    int got = spend(q, records.len);

    /* A bogus id may point to a later batch, and must not cause the ids in between to be skipped. */
    if (got != 0 || q->next == q->w->n || (uint64_t)h->max_timestamp != q->w->ids[q->next].ms)
        return got;
    record_iter_init(&it, h, records);
    while (got >= 0 && q->next < q->w->n && (got = find_next(&it, &f)) == 1) {
        if ((int64_t)f.id.seq < q->from)
            continue;
        skip_ids(q, f.id);
        if (q->next < q->w->n && kv_stream_id_cmp(q->w->ids[q->next], f.id) == 0) {
            got = add_entry(q, &f, h);
            q->next++;
        }
    }
    return MIN_OF(got, 0);
}

static int read_ids(struct search *q)
{
    int err = 0;

    while (err == 0 && q->next < q->w->n) {
        size_t i = q->next;
        int64_t offset = q->from = (int64_t)q->w->ids[i].seq;

        if (offset >= q->start && offset < q->end && (err = spend(q, STEP_WORK)) == 0)
            err = stream_read_batches(&q->reader, &offset, q->end, 1, take_ids, q);
        if (err == 0 && q->next == i)
            kv_window_entry(&q->e->window, q->w->ids[q->next++]);
    }
    if (err == 0)
        q->e->has = ENTRIES_BY_ID;
    return err;
}

/* ---- the first and the last ---- */

static int find_edge(struct search *q, bool last, struct kv_stream_id *ret)
{
    struct batch_header h;

    *ret = KV_STREAM_ID_MIN;
    for (int64_t at = last ? q->end - 1 : q->start; at >= q->start && at < q->end;
         at = last ? h.base_offset - 1 : batch_end(&h)) {
        int err = header_at(q, at, &h);

        if (err != 0)
            return err;
        if (q->visible) {
            *ret = id_in(&h, at);
            break;
        }
    }
    return 0;
}

/* Whether all entries are remote, and the last id is known without the bucket. */
static bool knows_remote_last(const struct search *q, struct kv_stream_id *ret)
{
    struct stream *s = q->reader.stream;
    struct remote_range r;

    return q->start < q->end && stream_last_trimmed_id(s, ret) && stream_remote_range(s, &r) &&
           r.end == q->end && ret->seq == (uint64_t)r.end - 1 && ret->ms == (uint64_t)r.max_timestamp &&
           !stream_has_transactions(s) && s->uneven_end < q->end;
}

/* ---- counting ---- */

enum entry_offsets stream_entry_offsets(const struct stream *s, int64_t from)
{
    int64_t unexamined_end = s->unexamined_end; /* first, because `examine` changes it last */

    return from < s->uneven_end ? OFFSETS_UNEVEN : from < unexamined_end ? OFFSETS_UNEXAMINED : OFFSETS_EVEN;
}

/* Reads backwards, so that an attempt that fails has still made progress. */
static int examine(struct search *q)
{
    struct stream *s = q->reader.stream;
    struct batch_header h;

    while (stream_entry_offsets(s, MAX_OF((int64_t)q->w->from.seq, q->start)) == OFFSETS_UNEXAMINED) {
        int64_t end = s->unexamined_end;
        int err = header_at(q, end - 1, &h);

        if (err != 0)
            return err;
        mutex_lock(&s->mu);
        if (batch_is_uneven(&h))
            s->uneven_end = MAX_OF((int64_t)s->uneven_end, batch_end(&h));
        if (s->unexamined_end == end)
            s->unexamined_end = h.base_offset;
        mutex_unlock(&s->mu);
    }
    return 0;
}

/* ---- queries ---- */

static int run_query(struct search *q)
{
    struct entries *e = q->e;
    int64_t resume;
    int err;

    if (q->w->kind == ENTRIES_EXAMINE)
        return examine(q);
    if (q->w->kind == ENTRIES_SEEK) {
        err = seek(q, q->w->from, &e->sought);
        e->has_sought = err == 0;
        return err;
    }
    if (q->w->kind == ENTRIES_EDGES) {
        e->first = (struct kv_stream_id){1, (uint64_t)q->start};
        err = q->w->partial_ok && q->start < log_start(stream_log(q->reader.stream))
                  ? 0
                  : find_edge(q, false, &e->first);
        if (err == 0 && !(q->w->partial_ok && knows_remote_last(q, &e->last)))
            err = find_edge(q, true, &e->last);
        e->has_edges = err == 0;
        return err;
    }
    resume = keep_rest(q);
    e->has = ENTRIES_NONE;
    if (resume < 0)
        kv_window_clear(&e->window);
    e->full = false;
    e->end = q->end;
    return q->w->kind == ENTRIES_IDS ? read_ids(q) : q->w->back ? read_reverse(q) : read_forward(q, resume);
}

int entries_read(struct entries *e, struct stream *s, const struct entries_query *w, int64_t end,
                 bool may_wait)
{
    struct search q;
    int err;

    do { /* retry if retention overtook the read */
        q = (struct search){.reader = {s, may_wait, e->hint}, .e = e, .w = w, .end = end};
        q.start = MIN_OF(stream_start(s), end);
        err = run_query(&q);
    } while (err == ERR_OFFSET_RANGE && stream_start(s) > q.start);
    e->hint = q.reader.hint;
    return err == ERR_NOT_FOUND ? ERR_CORRUPT : err; /* only compaction leaves holes */
}

static bool has_ids(const struct entries *e, const struct entries_query *w)
{
    for (size_t i = 0; i < w->n; i++) {
        size_t at = kv_window_find(&e->window, w->ids[i]);

        if (at == kv_window_count(&e->window) ||
            kv_stream_id_cmp(kv_window_id(&e->window, at), w->ids[i]) != 0)
            return false;
    }
    return true;
}

static bool has_range(const struct entries *e, const struct entries_query *w, int64_t start, int64_t end)
{
    size_t n = kv_window_count(&e->window), at = kv_window_find(&e->window, w->from);
    bool trimmed = at < n && kv_window_id(&e->window, at).seq < (uint64_t)start;

    if (w->back)
        return e->has == ENTRIES_REVERSE && e->end == end && kv_stream_id_cmp(e->to, w->to) == 0 &&
               (kv_stream_id_cmp(e->from, w->from) <= 0 || n >= w->count);
    if (e->has != ENTRIES_FORWARD || kv_stream_id_cmp(w->from, e->from) < 0 || trimmed)
        return false;
    return n - at >= w->count || (w->partial_ok && e->full && at < n) ||
           (e->end == end && kv_stream_id_cmp(w->to, e->to) <= 0);
}

bool entries_have(const struct entries *e, const struct entries_query *w, int64_t start, int64_t end)
{
    switch (w->kind) {
    case ENTRIES_RANGE:
        return has_range(e, w, start, end);
    case ENTRIES_IDS:
        return e->has != ENTRIES_NONE && has_ids(e, w);
    case ENTRIES_EDGES:
        return e->has_edges;
    case ENTRIES_SEEK:
        return e->has_sought;
    case ENTRIES_EXAMINE:
        return false;
    }
    UNREACHABLE();
}

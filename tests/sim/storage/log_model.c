#include "log_model.h"

#include <string.h>

void model_reset(struct log_model *m, int64_t start)
{
    m->now = (struct content){.start = start, .start_min = start, .synced = start, .done = start};
    m->cutting = false;
    m->open = true;
    m->hw = m->hw_synced = 0;
}

void model_life(const struct run *r, struct log_model *m)
{
    if (m->open || r->last == END_POWER)
        m->since = r->last;
    else if (r->last == END_KILLED && m->since == END_CLEAN)
        m->since = END_KILLED;
    m->open = false;
}

void model_begin(struct log_model *m, const struct batch_header *h)
{
    struct content *c = &m->now;

    CHECK(c->n < BATCHES_MAX);
    c->b[c->n++] = (struct model_batch){.base = h->base_offset,
                                        .next = h->base_offset + h->last_offset_delta + 1,
                                        .epoch = h->leader_epoch,
                                        .crc = h->crc,
                                        .bytes = h->length};
}

void model_done(struct log_model *m, int64_t end)
{
    struct content *c = &m->now;

    while (c->n > 0 && c->b[c->n - 1].next > end)
        c->n--;
    c->done = end;
}

void model_synced(struct log_model *m)
{
    struct content *c = &m->now;
    uint32_t n = 0;

    for (uint32_t i = 0; i < c->n; i++) {
        if (!c->b[i].dropped && c->b[i].next > c->start)
            c->b[n++] = c->b[i];
    }
    c->n = n;
    c->synced = c->done;
    c->start_min = c->start;
    m->hw_synced = m->hw;
}

void model_start(struct log_model *m, int64_t start)
{
    if (start > m->now.start)
        m->now.start = start;
}

void model_drop(struct log_model *m, int64_t base, int64_t next)
{
    struct content *c = &m->now;

    for (uint32_t i = 0; i < c->n; i++) {
        if (c->b[i].base >= base && c->b[i].base < next)
            c->b[i].dropped = true;
    }
}

static void copy(struct content *to, const struct content *from)
{
    memcpy(to, from, offsetof(struct content, b) + from->n * sizeof(from->b[0]));
}

void model_cut_begin(struct log_model *m, int64_t end)
{
    struct content *c = &m->next;

    copy(c, &m->now);
    while (c->n > 0 && c->b[c->n - 1].next > end) {
        end = MIN_OF(end, c->b[c->n - 1].base);
        c->n--;
    }
    c->done = end;
    c->synced = MIN_OF(c->synced, end);
    c->start = MIN_OF(c->start, end);
    m->now.start_min = c->start_min = MIN_OF(c->start_min, end); /* within the batch that held it */
    m->cutting = true;
}

void model_restart_begin(struct log_model *m, int64_t start)
{
    int64_t sure = m->now.done == 0 ? 0 : start; /* a log without files is only known from its next sync on */

    m->next = (struct content){.start = start, .start_min = sure, .synced = sure, .done = start};
    m->cutting = true;
}

void model_cut_end(struct log_model *m, bool done)
{
    if (done) {
        copy(&m->now, &m->next);
        m->hw = MIN_OF(m->hw, m->now.done);
        m->hw_synced = MIN_OF(m->hw_synced, m->now.done);
    }
    m->cutting = false;
}

/* ---- what is found
 * ------------------------------------------------------------------------------- */

static struct content found; /* read from the log */
static bool flipped;         /* a bit of this log's files, and nobody said so yet */

static void note_segments(struct run *r, const struct log *l)
{
    struct log_segment_info seg[32];
    size_t n = log_segments(l, seg, 32); /* traced or not: it takes a lock, where others may run */

    for (size_t i = 0; i < MIN_OF(n, (size_t)32); i++)
        note(r, "    segment [%lld, %lld), %llu bytes", (long long)seg[i].base, (long long)seg[i].next,
             (unsigned long long)seg[i].bytes);
}

static void read_log(struct run *r, struct log *l)
{
    struct log_cursor c;
    struct batch_header h;
    struct slice bytes;
    int rc;

    found.start = log_start(l);
    found.done = log_end(l);
    found.n = 0;
    note_segments(r, l);
    log_cursor_init(&c, l, found.start, 64 * 1024);
    while ((rc = log_cursor_next(&c, &h, &bytes)) == 1) {
        CHECK(found.n < BATCHES_MAX);
        found.b[found.n++] = (struct model_batch){.base = h.base_offset,
                                                  .next = h.base_offset + h.last_offset_delta + 1,
                                                  .epoch = h.leader_epoch,
                                                  .crc = h.crc,
                                                  .bytes = h.length};
    }
    log_cursor_fini(&c);
    if (rc < 0)
        failed(r, rc, log_dir(l));
}

/* A batch's CRC does not cover its epoch (Kafka's format): until the segment's own checksum is
 * looked at, a flip there goes unseen. */
static bool same(const struct model_batch *a, const struct model_batch *b)
{
    return a->base == b->base && a->next == b->next && (a->epoch == b->epoch || flipped) &&
           a->crc == b->crc && a->bytes == b->bytes;
}

/* Up to where it must be there. A hole behind the last batch may be forgotten with a kill. */
static int64_t sure_end(const struct log_model *m, const struct content *c)
{
    uint32_t n = c->n;

    if (m->since == END_CLEAN)
        return c->done;
    while (n > 0 && (c->b[n - 1].dropped || c->b[n - 1].base >= c->done))
        n--;
    if (m->since == END_POWER || n == 0)
        return c->synced;
    /* A kill may tear the last batch: a flip there passes for that until the log was opened again. */
    return MAX_OF(flipped ? c->b[n - 1].base : MIN_OF(c->done, c->b[n - 1].next), c->synced);
}

/* Why this content, at least up to `sure`, cannot be what was found; NULL when it can. */
static const char *differs(const struct log_model *m, const struct content *c, int64_t sure, int64_t *ret_at)
{
    uint32_t at = 0;

    *ret_at = found.start;
    if (found.start < MIN_OF(c->start_min, sure) || (m->since == END_CLEAN && found.start < c->start))
        return "it begins before its start";
    *ret_at = found.done;
    if (found.done < sure)
        return "its end is gone";
    if (found.done > MAX_OF(c->done, c->n == 0 ? 0 : c->b[c->n - 1].next))
        return "it ends behind all that was written";
    for (uint32_t i = 0; i < c->n; i++) {
        const struct model_batch *b = &c->b[i];

        *ret_at = b->base;
        if (b->next <= found.start) {
            if (b->next > c->start && !b->dropped) /* behind a hole the start may move up */
                return "its beginning is gone";
            continue;
        }
        if (at < found.n && same(&found.b[at], b)) {
            if (b->dropped && m->since == END_CLEAN)
                return "what was dropped is back";
            at++;
        } else if (b->base >= found.done || (b->base >= sure && found.start == found.done)) {
            break; /* the start may have been moved into what is lost */
        } else if (!b->dropped) {
            return "a batch is gone or another one";
        }
    }
    if (at < found.n) {
        *ret_at = found.b[at].base;
        return "nobody wrote this batch";
    }
    return NULL;
}

/* Without a ledger all logs are read as they lie there: what was dropped or is below the start may
 * be back, and an empty log begins at 0. But what was sure is there. */
static bool is_salvaged(const struct run *r, const struct content *c, int64_t sure)
{
    uint32_t at = 0;

    if (!r->damaged || strncmp(r->damaged_path, "ledger", 6) != 0)
        return false;
    for (uint32_t i = 0; i < c->n && c->b[i].next <= sure; i++) {
        if (c->b[i].dropped || c->b[i].next <= c->start)
            continue;
        while (at < found.n && !same(&found.b[at], &c->b[i]))
            at++;
        if (at == found.n)
            return false;
    }
    return true;
}

/* Each epoch must end where the next one begins, or replicas are cut in the wrong place. What was
 * dropped between two batches belongs to either. */
static void check_epochs(struct run *r, struct log *l)
{
    for (uint32_t i = 0; i < found.n; i++) {
        const struct model_batch *b = &found.b[i];
        bool last = i + 1 == found.n;
        int64_t next = last ? found.done : b[1].base, end = -1;
        int32_t epoch = -1;
        int err;

        if (!last && b[1].epoch == b->epoch)
            continue;
        if (last && log_last_epoch(l) < b->epoch)
            violation(r, "%s: the last epoch is %d and not %d", log_dir(l), log_last_epoch(l), b->epoch);
        err = log_epoch_end(l, b->epoch, &epoch, &end);
        if (err != 0 || epoch != b->epoch || end < b->next || end > next)
            violation(r, "%s: epoch %d ends between %lld and %lld, and the log says: epoch %d at %lld",
                      log_dir(l), b->epoch, (long long)b->next, (long long)next, epoch, (long long)end);
    }
}

void model_check(struct run *r, struct log_model *m, struct log *l)
{
    struct content *c = &m->now;
    int64_t at, sure;
    const char *why;

    read_log(r, l);
    flipped = r->damaged && strstr(r->damaged_path, log_dir(l)) != NULL;
    sure = sure_end(m, c);
    note(r, "%s: found [%lld, %lld) in %u batches; synced to %lld, acknowledged to %lld, start %lld%s",
         log_dir(l), (long long)found.start, (long long)found.done, found.n, (long long)c->synced,
         (long long)c->done, (long long)c->start, m->cutting ? ", a cut was under way" : "");
    if (m->cutting) /* any part of what goes may be gone */
        sure = MIN_OF(sure, sure_end(m, &m->next));
    why = differs(m, c, sure, &at);
    if (why != NULL && m->cutting && differs(m, &m->next, sure_end(m, &m->next), &at) == NULL) {
        c = &m->next;
        why = NULL;
    }
    if (why != NULL && !is_salvaged(r, m->cutting ? &m->next : c, sure))
        violation(r,
                  "%s: %s at %lld; it is [%lld, %lld), was synced to %lld, acknowledged to %lld, "
                  "began at %lld",
                  log_dir(l), why, (long long)at, (long long)found.start, (long long)found.done,
                  (long long)c->synced, (long long)c->done, (long long)c->start);
    if (why == NULL && !flipped)
        check_epochs(r, l);
    found.synced = MIN_OF(c->synced, found.done);
    if (m->cutting) /* the ledger may say so, though the files are as they were */
        found.synced = MIN_OF(found.synced, m->next.synced);
    found.start_min = c->synced == 0 ? 0 : found.start; /* a log that no sync covers may be none at all */
    copy(&m->now, &found);
    m->cutting = false;
    m->open = true;
    m->hw = MIN_OF(m->hw, found.done);
    m->hw_synced = MIN_OF(m->hw_synced, found.done);
}

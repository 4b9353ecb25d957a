/* Rewrites sparse segments of a queue's log; see queue_compaction.h. Record counts only select candidates. A
 * candidate is read to measure its needed bytes, and rewritten if that halves it, so all its rewrites
 * together write less than its original size.
 *
 * Segments are never merged, because the queue drops them by base offsets that it recorded earlier. */
#include "log/queue_compaction.h"

#include "log/compaction_private.h"
#include "log/effect.h"

enum { PASS_SEGMENTS = 4 };

struct sparse_pass {
    struct pass pass;
    const struct log_sparse_rules *rules;
    struct log_clean_result result;
    uint64_t needed_bytes; /* of the segment that is being measured */
};

static int filter_batch(struct pass *p, const struct batch_header *h, const uint8_t *data,
                        struct filter_result *ret)
{
    const struct log_sparse_rules *rules = CONTAINER_OF(p, struct sparse_pass, pass)->rules;
    struct batch_header kept = *h;
    struct record_iter it;
    struct record r;
    int rc;

    *ret = (struct filter_result){.action = FILTER_DROP, .removed = h->record_count};
    if (!rules->needs(rules->arg, h->base_offset, batch_next(h)))
        return 0;
    buf_clear(&p->batch);
    buf_put(&p->batch, data, BATCH_HEADER_SIZE);
    record_iter_init(&it, h, slice_of(data + BATCH_HEADER_SIZE, h->length - BATCH_HEADER_SIZE));
    for (const uint8_t *at = it.r.p; (rc = record_iter_next(&it, &r)) == 1; at = it.r.p) {
        if (rules->needs(rules->arg, r.offset, r.offset + 1)) {
            buf_put(&p->batch, at, (size_t)(it.r.p - at));
            ret->removed--;
        }
    }
    kept.record_count -= ret->removed;
    kept.length = (uint32_t)p->batch.len;
    batch_header_write(p->batch.data, &kept);
    ret->action = ret->removed == 0 ? FILTER_KEEP : FILTER_REWRITE;
    return rc;
}

static uint64_t size_of(const struct segment *seg)
{
    return seg->bytes + seg->body_weight;
}

static int measure(struct pass *p, void *arg, const struct batch_header *h, const uint8_t *data)
{
    struct sparse_pass *s = arg;
    struct filter_result filter_result;
    int err = filter_batch(p, h, data, &filter_result);

    if (filter_result.action != FILTER_DROP)
        s->needed_bytes += p->batch.len + batches_body_weight(buf_slice(&p->batch));
    return err;
}

/* Returns the number of needed records, or -1 to skip the segment. A segment is measured again once that
 * number has fallen by a quarter. */
static int64_t nominate(const struct sparse_pass *s, const struct segment *seg)
{
    struct log_segment_info info = {seg->base, seg->next, size_of(seg), seg->max_ts,
                                    !(seg->flags & SEG_SEALED)};
    int64_t count;

    if (seg->next > MIN_OF(s->rules->below, s->pass.committed))
        return -1;
    count = s->rules->count(s->rules->arg, &info);
    return seg->measured != 0 && 4 * count >= 3 * ((int64_t)seg->measured - 1) ? -1 : count;
}

/* The head of a long backlog is sparse only briefly, and is dropped without compaction. */
static bool is_worthwhile(const struct sparse_pass *s)
{
    uint64_t all = 0, nominated = 0;

    for (uint32_t i = 0; i < s->pass.seg_count; i++) {
        all += size_of(&s->pass.segs[i]);
        nominated += nominate(s, &s->pass.segs[i]) < 0 ? 0 : size_of(&s->pass.segs[i]);
    }
    return nominated > all / LOG_SPARSE_SHARE;
}

static void set_measured(struct log *l, int64_t base, int64_t count)
{
    int i;

    mutex_lock(log_stripe(l));
    i = segment_find(l, base);
    if (i >= 0 && seg_at(l, (uint32_t)i)->base == base)
        seg_at(l, (uint32_t)i)->measured = (uint32_t)count + 1;
    mutex_unlock(log_stripe(l));
}

static int compact_segment(struct sparse_pass *s, const struct segment *seg, int64_t count)
{
    struct pass *p = &s->pass;
    int err;

    if ((seg->flags & SEG_SEALED) && !(seg->flags & SEG_SUMMED))
        return ERR_AGAIN; /* the janitor is about to checksum it */
    s->needed_bytes = 0;
    err = pass_read(p, seg, measure, s);
    if (err == 0 && s->needed_bytes <= size_of(seg) / 2) {
        if (!(seg->flags & SEG_SEALED))
            return pass_seal(p, seg);
        err = p->dirfd < 0 ? pass_prepare(p, false) : 0;
        if (err == 0)
            err = pass_rewrite(p, seg, 1);
    }
    if (err == 0 && (seg->flags & SEG_SEALED))
        set_measured(p->log, seg->base, count);
    return err;
}

static int compact_some(struct sparse_pass *s, bool *ret_more)
{
    unsigned done = 0;
    int err = 0;

    for (uint32_t i = 0; err == 0 && i < s->pass.seg_count && done < PASS_SEGMENTS; i++) {
        const struct segment *seg = &s->pass.segs[i];
        int64_t count = nominate(s, seg);

        if (count < 0)
            continue;
        err = compact_segment(s, seg, count);
        done++;
    }
    *ret_more = err == 0 && done == PASS_SEGMENTS;
    return err;
}

static bool may_compact(const struct log *l)
{
    CHECK(l->kind == LOG_QUEUE);
    return log_failed(l) == 0 && !log_suspect(l);
}

/* pass_end must follow, also after an error. */
static int sparse_begin(struct sparse_pass *s, struct log *l, const struct log_sparse_rules *rules)
{
    static const struct log_clean_rules unpaced;

    *s = (struct sparse_pass){
        .pass = {.log = l, .rules = &unpaced, .result = &s->result, .dirfd = -1, .filter = filter_batch},
        .rules = rules};
    pass_begin(&s->pass);
    s->pass.committed = log_hw(l);
    return s->pass.cuts & 1 ? ERR_AGAIN : rules->begin(rules->arg);
}

int log_compact_sparse(struct log *l, const struct log_sparse_rules *rules, bool *ret_more)
{
    struct sparse_pass s;
    int err;

    *ret_more = false;
    if (!may_compact(l))
        return log_failed(l);
    err = sparse_begin(&s, l, rules);
    if (err == 0 && is_worthwhile(&s))
        err = compact_some(&s, ret_more);
    return pass_end(&s.pass, err);
}

/* ---- erasing ---- */

enum { FOUND = 1 };

static int find_settled_message(struct pass *p, void *arg, const struct batch_header *h, const uint8_t *data)
{
    const struct log_sparse_rules *rules = ((struct sparse_pass *)arg)->rules;
    struct record_iter it;
    struct record r;
    struct effect e;
    int rc;

    (void)p;
    record_iter_init(&it, h, slice_of(data + BATCH_HEADER_SIZE, h->length - BATCH_HEADER_SIZE));
    while ((rc = record_iter_next(&it, &r)) == 1) {
        if (!rules->needs(rules->arg, r.offset, r.offset + 1) && effect_read(&r, &e) == 0 &&
            (e.kind == EFFECT_QUEUE_MESSAGE || e.kind == EFFECT_QUEUE_INTENT ||
             e.kind == EFFECT_QUEUE_REFUSED))
            return FOUND;
    }
    return rc;
}

static void set_erased(const struct pass *p, int64_t base, uint32_t settled)
{
    struct log *l = p->log;
    int i;

    mutex_lock(log_stripe(l));
    i = segment_find(l, base);
    if (i >= 0 && seg_at(l, (uint32_t)i)->base == base && ALOAD(&l->cuts) == p->cuts)
        seg_at(l, (uint32_t)i)->erased = settled;
    mutex_unlock(log_stripe(l));
}

static int erase_segment(struct sparse_pass *s, const struct segment *seg)
{
    struct pass *p = &s->pass;
    int err = pass_read(p, seg, find_settled_message, s);

    if (err != FOUND)
        return err;
    if (seg->next > p->start && pass_may_rewrite(p, seg)) {
        err = pass_prepare(p, false);
        return err != 0 ? err : pass_rewrite(p, seg, 1);
    }
    err = seg->flags & SEG_SEALED ? 0 : pass_seal(p, seg);
    log_drop_passed(p->log); /* an empty queue needs no rewrite */
    return err != 0 ? err : ERR_BUSY;
}

static int erase_next(struct sparse_pass *s, int64_t *from)
{
    for (uint32_t i = 0; i < s->pass.seg_count && s->pass.segs[i].base < s->rules->below; i++) {
        const struct segment *seg = &s->pass.segs[i];
        struct log_segment_info info = {.base = seg->base, .next = seg->next};
        uint32_t settled;
        int err;

        if (seg->base < *from)
            continue;
        settled = (uint32_t)(seg->next - seg->base - s->rules->count(s->rules->arg, &info));
        if (settled == seg->erased)
            continue;
        err = erase_segment(s, seg);
        if (err == 0) {
            set_erased(&s->pass, seg->base, settled);
            *from = seg->base + 1;
        }
        return err;
    }
    *from = INT64_MAX;
    return 0;
}

int log_erase_settled(struct log *l, const struct log_sparse_rules *rules, int64_t *from)
{
    struct sparse_pass s;
    int err;

    if (!may_compact(l))
        return ERR_CANCELLED;
    err = sparse_begin(&s, l, rules);
    return pass_end(&s.pass, err != 0 ? err : erase_next(&s, from));
}

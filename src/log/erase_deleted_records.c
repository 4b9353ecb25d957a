/* Removes the records below a topic log's start from its first segment (topic_compaction.h).
 *
 * DeleteRecords, XTRIM and retention can move the start into a segment. A filler then replaces the batches
 * below the start. A batch that contains the start keeps its header, so that producer sequences and the ids
 * of Redis stream entries do not change. */
#include "log/compaction_private.h"
#include "log/retention_hold.h"

static int remove_leading_records(struct pass *p, const struct batch_header *h, struct slice records,
                                  struct filter_result *ret)
{
    const uint8_t *first_kept = records.data;
    struct batch_header kept = *h;
    struct record_iter it;
    struct record r;
    int err = 0;

    for (record_iter_init(&it, h, records); record_iter_next(&it, &r) == 1 && r.offset < p->start;) {
        first_kept = it.r.p;
        ret->removed++;
    }
    if (ret->removed == 0)
        return 0;
    kept.record_count -= ret->removed;
    buf_clear(&p->batch);
    (void)buf_reserve(&p->batch, BATCH_HEADER_SIZE);
    buf_advance(&p->batch, BATCH_HEADER_SIZE);
    if (kept.record_count == 0) /* compaction has removed the others */
        kept.attributes &= (uint16_t)~BATCH_ATTR_CODEC;
    else
        err = batch_compress((enum batch_codec)(h->attributes & BATCH_ATTR_CODEC), BATCH_LEVEL_DEFAULT,
                             slice_of(first_kept, (size_t)(records.data + records.len - first_kept)),
                             &p->batch);
    if (err != 0 || p->batch.len > BATCH_BYTES_MAX)
        return err != 0 ? err : ERR_TOO_LARGE;
    kept.length = (uint32_t)p->batch.len;
    batch_header_write(p->batch.data, &kept);
    ret->action = FILTER_REWRITE;
    return 0;
}

static int filter_deleted(struct pass *p, const struct batch_header *h, const uint8_t *data,
                          struct filter_result *ret)
{
    struct slice records;

    p->waits = (p->segs[0].flags & SEG_HORIZON) != 0; /* keeps that flag */
    *ret = (struct filter_result){.action = FILTER_KEEP};
    if (batch_next(h) <= p->start)
        *ret = (struct filter_result){.action = FILTER_DROP, .removed = h->record_count};
    else if (h->base_offset < p->start && pass_records(p, h, data, &records))
        return remove_leading_records(p, h, records, ret);
    return 0;
}

/* A start that moves continually causes only one rewrite per interval. */
static bool is_due(const struct pass *p, const struct cleaning *c)
{
    const struct log_clean_rules *r = p->rules;

    if (r->erase_interval_ms == 0 || p->start <= MAX_OF(p->segs[0].base, c->erased_start))
        return false;
    return c->erased_ms == 0 || c->erased_ms > r->now_ms ||
           r->now_ms - c->erased_ms >= MIN_OF(r->erase_interval_ms, r->segment_ms);
}

static int rewrite_first(struct pass *p, struct cleaning *c)
{
    int err;

    /* A crash must not restore an earlier start. pass_prepare syncs this one once it is in the manifest. */
    if (ALOAD(&p->log->start_round) == UINT64_MAX)
        return ERR_BUSY;
    err = pass_prepare(p, c->tidy);
    p->mapped = p->cleaned; /* keeps SEG_CLEANED */
    if (err == 0)
        err = pass_rewrite(p, p->segs, 1);
    c->tidy = p->result->passed = err == 0;
    if (err == 0) {
        c->erased_start = p->start;
        c->erased_ms = p->rules->now_ms;
    }
    return err;
}

static int erase(struct pass *p, struct cleaning *c)
{
    const struct segment *first = &p->segs[0];
    int err;

    if (first->bytes == 0 || (first->next > p->start && !is_due(p, c)))
        return 0;
    if (first->next > p->start && pass_may_rewrite(p, first))
        return rewrite_first(p, c);
    err = first->flags & SEG_SEALED ? 0 : pass_seal(p, first);
    log_drop_passed(p->log);
    return err == 0 && first->next > p->start ? ERR_BUSY : err;
}

int log_erase_deleted(struct log *l, const struct log_clean_rules *rules, struct log_clean_result *ret)
{
    struct pass p = {.log = l, .filter = filter_deleted, .rules = rules, .result = ret, .dirfd = -1};
    int err = log_touch(l);

    CHECK(l->kind == LOG_TOPIC);
    *ret = (struct log_clean_result){0};
    if (err != 0 || log_suspect(l) || log_failed(l) != 0)
        return err;
    pass_begin(&p);
    p.start = MIN_OF(p.start, log_held_from(l));
    if (p.seg_count != 0 && !(p.cuts & 1)) {
        struct cleaning *c = cleaning_of(&p);

        err = pass_seal_when_old(&p, c);
        if (err == 0)
            err = erase(&p, c);
    }
    return pass_end(&p, err);
}

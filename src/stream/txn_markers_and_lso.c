/* The partition side of Kafka transactions: verifies first batches, appends markers, and computes the last
 * stable offset.
 *
 * A marker is a control batch of one record (Kafka protocol guide, "Control Batches"):
 *
 *   key    be16 version 0 | be16 type: 0 abort, 1 commit
 *   value  be16 version 0 | be32 coordinator epoch
 *
 * Its timestamp is the time of the coordinator's decision, which increases with each of a producer's
 * transactions. This distinguishes a duplicate or late marker from the open transaction's. It also shows
 * whether a transaction has ended since the coordinator verified it (the *voucher*). */
#include "stream/stream_priv.h"

#include "base/check.h"
#include "base/err.h"

/* Returns false if the batch is not a marker. */
static bool read_marker(const struct batch_header *h, struct slice batch, struct stream_marker *ret)
{
    struct record_iter it;
    struct record rec;

    if (!(h->attributes & BATCH_ATTR_CONTROL))
        return false;
    record_iter_init(&it, h, slice_of(batch.data + BATCH_HEADER_SIZE, batch.len - BATCH_HEADER_SIZE));
    if (record_iter_next(&it, &rec) != 1 || rec.key.len < 4 || rec.value.len < 6 ||
        be16_get(rec.key.data + 2) > 1)
        return false;
    *ret = (struct stream_marker){
        .producer_id = h->producer_id,
        .producer_epoch = h->producer_epoch,
        .commit = be16_get(rec.key.data + 2) == 1,
        .coordinator_epoch = (int32_t)be32_get(rec.value.data + 2),
        .decided_ms = h->max_timestamp,
    };
    return true;
}

static void apply_marker(struct producers *ps, struct txn_index *x, const struct stream_marker *m,
                         int64_t offset, int64_t now_ms)
{
    struct producer *p = producers_get(ps, m->producer_id);

    if (p->txn_first >= 0)
        txn_index_end(x, p->txn_first, offset, m->commit);
    if (m->producer_epoch != p->epoch) {
        p->count = 0;
        p->gap = p->epoch < 0; /* the marker may be all that is left of this epoch */
    }
    p->epoch = m->producer_epoch;
    p->txn_first = -1;
    p->asked_epoch = -1;
    p->decided_ms = m->decided_ms;
    p->coordinator_epoch = m->coordinator_epoch;
    p->last_ms = now_ms;
}

void stream_replay_txn(struct producers *ps, struct txn_index *x, const struct batch_header *h,
                       struct slice batch)
{
    struct stream_marker m;
    struct producer *p = producers_get(ps, h->producer_id);

    if (read_marker(h, batch, &m)) {
        apply_marker(ps, x, &m, h->base_offset, PRODUCER_LOADED);
    } else if (p->txn_first < 0 && h->record_count > 0 && !(h->attributes & BATCH_ATTR_CONTROL)) {
        p->txn_first = h->base_offset;
        txn_index_open(x, p->id, p->txn_first);
    }
}

/* ---- batches ------------------------------------------------------------------------------ */

static bool is_open(const struct producer *p, const struct batch_header *h)
{
    return p != NULL && p->txn_first >= 0 && p->epoch == h->producer_epoch;
}

bool stream_needs_voucher(struct stream *s, const struct batch_header *h, int64_t now_ms)
{
    const struct producer_batch *repeated;
    bool needs;

    mutex_lock(&s->mu);
    needs = !is_open(producers_find(&s->producers, h->producer_id), h) &&
            producers_check(&s->producers, h, &repeated) == 0;
    if (needs) { /* if this batch is rejected, the next must not count as the first */
        struct producer *p = producers_get(&s->producers, h->producer_id);

        p->asked_epoch = h->producer_epoch;
        p->asked_sequence = h->base_sequence;
        p->last_ms = now_ms;
    }
    mutex_unlock(&s->mu);
    return needs;
}

bool stream_lacks_first_batch(struct stream *s, const struct batch_header *h)
{
    const struct producer *p;
    bool lacks;

    mutex_lock(&s->mu);
    p = producers_find(&s->producers, h->producer_id);
    lacks = h->base_sequence != 0 && (p == NULL || p->count == 0);
    mutex_unlock(&s->mu);
    return lacks;
}

int stream_append_txn_batch(struct stream *s, uint8_t *data, const struct batch_header *h, int64_t voucher,
                            int64_t *ret_base)
{
    const struct producer *p = producers_find(&s->producers, h->producer_id);
    bool begins = p == NULL || p->txn_first < 0;
    int err;

    if (!is_open(p, h) && (voucher < 0 || (p != NULL && p->decided_ms > voucher)))
        return ERR_UNKNOWN_PRODUCER;
    if (!begins)
        return log_append_encoded(s->log, data, h->length, ret_base);
    /* Index it before the append, because an unreplicated log exposes the batch to readers immediately. */
    mutex_lock(&s->txn_mu);
    s->transactional = true;
    txn_index_open(&s->txns, h->producer_id, log_end(s->log));
    mutex_unlock(&s->txn_mu);
    err = log_append_encoded(s->log, data, h->length, ret_base);
    if (err == 0) {
        producers_get(&s->producers, h->producer_id)->txn_first = *ret_base;
        return 0;
    }
    mutex_lock(&s->txn_mu);
    txn_index_unopen(&s->txns);
    mutex_unlock(&s->txn_mu);
    return err;
}

/* ---- markers ------------------------------------------------------------------------------ */

static int append_marker(struct stream *s, const struct stream_marker *m, int64_t now_ms) REQUIRES(s->mu)
{
    uint8_t key[4] = {0, 0, 0, m->commit}, value[6] = {0};
    struct batch_builder b = {0};
    int64_t offset;
    int err;

    be32_put(value + 2, (uint32_t)m->coordinator_epoch);
    batch_begin(&b, m->decided_ms);
    b.attributes = BATCH_ATTR_TRANSACTIONAL | BATCH_ATTR_CONTROL;
    batch_set_producer(&b, m->producer_id, m->producer_epoch, -1);
    batch_add(&b, m->decided_ms, slice_of(key, sizeof(key)), slice_of(value, sizeof(value)));
    err = log_append(s->log, &b, &offset);
    if (err == 0) {
        mutex_lock(&s->txn_mu);
        s->transactional = true;
        s->uneven_end = offset + 1;
        apply_marker(&s->producers, &s->txns, m, offset, now_ms);
        txn_index_trim(&s->txns, 0, log_hw(s->log));
        mutex_unlock(&s->txn_mu);
        if (s->producers_end == offset)
            s->producers_end = offset + 1;
        s->bytes_since_snapshot += b.bytes.len;
        stream_notify(s); /* even if replicated: the high watermark may have advanced already */
    }
    batch_builder_fini(&b);
    return err;
}

static int end_locked(struct stream *s, struct stream_marker m, int64_t now_ms) REQUIRES(s->mu)
{
    const struct producer *p = producers_find(&s->producers, m.producer_id);

    if (s->deleted)
        return ERR_NOT_FOUND;
    if (s->closed || !stream_table_admits(s->table, s->partition) || !stream_is_aligned(s))
        return ERR_NOT_LEADER;
    if (p != NULL && !m.by_hand && m.decided_ms <= p->decided_ms)
        return 0;
    if (p != NULL && m.producer_epoch < p->epoch)
        return ERR_FENCED;
    if (p != NULL && m.coordinator_epoch < p->coordinator_epoch)
        return ERR_LOCKED;
    if (m.by_hand) { /* a manual marker must not block the coordinator's */
        if (p == NULL || p->txn_first < 0)
            return 0;
        if (m.producer_epoch != p->epoch)
            return ERR_FENCED;
        m.decided_ms = p->decided_ms;
        m.coordinator_epoch = p->coordinator_epoch;
    }
    return append_marker(s, &m, now_ms);
}

int stream_end_txn(struct stream *s, const struct stream_marker *m, int64_t now_ms, struct log_commit *commit)
{
    int err;

    MAGIC_CHECK(s, STREAM_MAGIC);
    mutex_lock(&s->mu);
    err = end_locked(s, *m, now_ms);
    if (err == 0 && commit != NULL)
        log_commit_add(commit, s->log, log_end(s->log));
    mutex_unlock(&s->mu);
    return err;
}

/* ---- reading ------------------------------------------------------------------------------ */

static bool index_is_stale(const struct stream *s)
{
    return log_txn_news(s->log) != s->news_seen;
}

int64_t stream_last_stable(struct stream *s)
{
    int64_t stable = log_hw(s->log); /* read first: the checks below then cover it */

    if (GM_UNLIKELY(index_is_stale(s)))
        stable = MIN_OF(stable, s->known_hw);
    else if (log_replicated(s->log) && stable > s->known_hw)
        atomic_store_explicit(&s->known_hw, stable, memory_order_release);
    if (s->transactional) {
        mutex_lock(&s->txn_mu);
        stable = txn_index_stable(&s->txns, stable);
        mutex_unlock(&s->txn_mu);
    }
    return MAX_OF(stable, log_start(s->log));
}

void stream_each_aborted(struct stream *s, int64_t from, int64_t to,
                         void (*fn)(const struct stream_txn *t, void *arg), void *arg)
{
    if (!s->transactional)
        return;
    mutex_lock(&s->txn_mu);
    txn_index_each_aborted(&s->txns, from, to, fn, arg);
    mutex_unlock(&s->txn_mu);
}

bool stream_claim_catch_up(struct stream *s)
{
    return GM_UNLIKELY(index_is_stale(s)) && !atomic_exchange(&s->catching_up, true);
}

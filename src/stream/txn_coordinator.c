/* State transitions and storage of the transaction coordinator. */
#include "stream/txn_coordinator.h"

#include "base/check.h"

#define FORMAT 1
#define PREFIX "txn:"
#define INCOMPLETE SLICE_LIT("txns")
#define ERA SLICE_LIT("txn-era")
#define EPOCH_EXHAUSTED INT16_MAX /* only in markers: the producer gets a new id */
#define NO_PRODUCER ((struct txn_producer){-1, -1})

const char *txn_state_name(enum txn_state state)
{
    static const char *const names[] = {"Empty",        "Ongoing",        "PrepareCommit",
                                        "PrepareAbort", "CompleteCommit", "CompleteAbort"};

    return names[state];
}

/* ---- the store ---------------------------------------------------------------------------- */

static struct slice key_of(struct buf *b, struct slice id)
{
    buf_put_str(b, PREFIX);
    buf_put_slice(b, id);
    return buf_slice(b);
}

static struct slice field_of(struct buf *b, const struct txn_target *target)
{
    buf_put_u8(b, target->topic_id == 0 ? 'g' : 't');
    if (target->topic_id != 0) {
        buf_put_be64(b, target->topic_id);
        buf_put_be32(b, target->index);
    }
    buf_put_slice(b, target->name);
    return buf_slice(b);
}

static void put(struct kv_ctx *c, struct slice key, struct slice field, struct slice value)
{
    uint64_t added;

    (void)kv_hash_set(c, key, (struct slice[]){field, value}, 1, &added);
}

static void put_producer(struct buf *b, struct txn_producer p)
{
    buf_put_be64(b, (uint64_t)p.id);
    buf_put_be16(b, (uint16_t)p.epoch);
}

static struct txn_producer read_producer(struct reader *r)
{
    struct txn_producer p = {.id = (int64_t)reader_be64(r)};

    p.epoch = (int16_t)reader_be16(r);
    return p;
}

static int32_t current_era(struct kv_ctx *c)
{
    struct slice value;

    return kv_hash_get(c, ERA, SLICE_LIT("e"), &value) == 0 && value.len == 4 ? (int32_t)be32_get(value.data)
                                                                              : 0;
}

void txn_begin_era(struct kv_ctx *c, int32_t epoch)
{
    uint8_t value[4];

    be32_put(value, (uint32_t)epoch);
    if (epoch > current_era(c))
        put(c, ERA, SLICE_LIT("e"), slice_of(value, sizeof(value)));
}

static bool is_incomplete(const struct txn *t)
{
    return t->state == TXN_ONGOING || txn_is_decided(t);
}

static void save(struct kv_ctx *c, struct txn *t)
{
    struct buf key = {0}, b = {0};
    uint8_t due[8];
    uint64_t removed;

    t->used_ms = c->fx->now_ms;
    buf_put_u8(&b, FORMAT);
    buf_put_u8(&b, (uint8_t)t->state);
    buf_put_u8(&b, t->renews);
    buf_put_be32(&b, (uint32_t)t->timeout_ms);
    buf_put_be64(&b, (uint64_t)t->started_ms);
    buf_put_be64(&b, (uint64_t)t->decided_ms);
    buf_put_be64(&b, (uint64_t)t->used_ms);
    put_producer(&b, t->producer);
    put_producer(&b, t->last);
    put_producer(&b, t->marked);
    buf_put_be32(&b, (uint32_t)t->era);
    key_of(&key, t->id);
    if (is_incomplete(t)) {
        be64_put(due, (uint64_t)(t->state == TXN_ONGOING ? t->started_ms + t->timeout_ms : 0));
        put(c, INCOMPLETE, t->id, slice_of(due, sizeof(due)));
    } else {
        (void)kv_key_del(c, buf_slice(&key)); /* with its targets */
        (void)kv_hash_del(c, INCOMPLETE, &t->id, 1, &removed);
    }
    put(c, buf_slice(&key), SLICE_LIT("m"), buf_slice(&b));
    buf_fini(&key);
    buf_fini(&b);
}

static bool decode(struct slice bytes, struct txn *t)
{
    struct reader r = reader_of(bytes);

    if (reader_u8(&r) != FORMAT)
        return false;
    t->state = (enum txn_state)reader_u8(&r);
    t->renews = reader_u8(&r) != 0;
    t->timeout_ms = (int32_t)reader_be32(&r);
    t->started_ms = (int64_t)reader_be64(&r);
    t->decided_ms = (int64_t)reader_be64(&r);
    t->used_ms = (int64_t)reader_be64(&r);
    t->producer = read_producer(&r);
    t->last = read_producer(&r);
    t->marked = read_producer(&r);
    t->era = (int32_t)reader_be32(&r);
    return !r.bad && t->state <= TXN_COMPLETE_ABORT;
}

bool txn_load(struct kv_ctx *c, struct slice id, int64_t max_idle_ms, struct txn *ret)
{
    struct buf key = {0};
    struct slice bytes;
    bool known;

    ret->id = id;
    known = kv_hash_get(c, key_of(&key, id), SLICE_LIT("m"), &bytes) == 0 && decode(bytes, ret) &&
            (is_incomplete(ret) || c->fx->now_ms - ret->used_ms <= max_idle_ms);
    if (!known)
        *ret = (struct txn){
            .id = id, .producer = NO_PRODUCER, .last = NO_PRODUCER, .marked = NO_PRODUCER, .started_ms = -1};
    ret->stale_era = known && ret->era != current_era(c);
    buf_fini(&key);
    return known;
}

struct visitor {
    void (*target)(const struct txn_target *target, void *arg);
    void (*incomplete)(struct slice id, int64_t due_ms, void *arg);
    void *arg;
};

static void visit_target(struct slice field, struct slice value, void *arg)
{
    const struct visitor *w = arg;
    struct reader r = reader_of(field);
    struct txn_target target = {0};
    uint8_t kind = reader_u8(&r);

    (void)value;
    if (kind == 't') {
        target.topic_id = reader_be64(&r);
        target.index = reader_be32(&r);
    }
    target.name = reader_slice(&r, reader_left(&r));
    if (kind != 'm' && !r.bad)
        w->target(&target, w->arg);
}

void txn_each_target(struct kv_ctx *c, const struct txn *t,
                     void (*fn)(const struct txn_target *target, void *arg), void *arg)
{
    struct buf key = {0};

    (void)kv_hash_each(c, key_of(&key, t->id), visit_target, &(struct visitor){.target = fn, .arg = arg});
    buf_fini(&key);
}

static void visit_incomplete(struct slice field, struct slice value, void *arg)
{
    const struct visitor *w = arg;
    struct reader r = reader_of(value);

    w->incomplete(field, (int64_t)reader_be64(&r), w->arg);
}

void txn_each_incomplete(struct kv_ctx *c, void (*fn)(struct slice id, int64_t due_ms, void *arg), void *arg)
{
    (void)kv_hash_each(c, INCOMPLETE, visit_incomplete, &(struct visitor){.incomplete = fn, .arg = arg});
}

static void collect_id(struct slice key, enum kv_type type, void *ids)
{
    size_t n = sizeof(PREFIX) - 1;

    if (type == KV_HASH && key.len > n && memcmp(key.data, PREFIX, n) == 0)
        buf_put_lslice(ids, slice_of(key.data + n, key.len - n));
}

uint64_t txn_scan(struct kv_ctx *c, uint64_t cursor, struct buf *ids)
{
    return kv_scan(c, cursor, 200, collect_id, ids);
}

uint64_t txn_expire_ids(struct kv_ctx *c, uint64_t cursor, int64_t max_idle_ms)
{
    struct buf ids = {0}, key = {0};
    struct txn t;

    cursor = txn_scan(c, cursor, &ids);
    for (struct reader r = reader_of(buf_slice(&ids)); reader_left(&r) != 0; buf_clear(&key))
        if (!txn_load(c, reader_lslice(&r), max_idle_ms, &t))
            (void)kv_key_del(c, key_of(&key, t.id));
    buf_fini(&ids);
    buf_fini(&key);
    return cursor;
}

/* ---- transitions ---- */

static bool same(struct txn_producer a, struct txn_producer b)
{
    return a.id >= 0 && a.id == b.id && a.epoch == b.epoch;
}

static enum txn_error check_producer(const struct txn *t, struct txn_producer by)
{
    if (t->stale_era)
        return TXN_ERR_FENCED;
    if (by.id < 0 || (by.id != t->producer.id && by.id != t->last.id))
        return TXN_ERR_UNKNOWN_PRODUCER;
    return same(by, t->producer) && by.epoch != EPOCH_EXHAUSTED ? TXN_OK : TXN_ERR_FENCED;
}

/* Returns false if a new producer id is needed and none is available. */
static bool ensure_producer_id(struct txn *t, const struct txn_ids *ids)
{
    if (t->producer.id < 0 || t->producer.epoch == EPOCH_EXHAUSTED)
        t->producer = (struct txn_producer){ids->take(ids->arg), 0};
    return t->producer.id >= 0;
}

/* With `fence`, the markers carry the next epoch, which rejects the producer's late batches. */
static void decide(struct kv_ctx *c, struct txn *t, bool commit, bool fence)
{
    t->state = commit ? TXN_PREPARE_COMMIT : TXN_PREPARE_ABORT;
    t->decided_ms = MAX_OF(c->fx->now_ms, t->decided_ms + 1);
    if (fence)
        t->producer.epoch++;
    t->marked = t->producer;
}

enum txn_error txn_init(struct kv_ctx *c, struct txn *t, struct txn_producer held, int32_t timeout_ms,
                        const struct txn_ids *ids)
{
    bool known = t->producer.id >= 0, repeat = same(held, t->last);

    if (known && held.id >= 0 && !repeat && check_producer(t, held) != TXN_OK)
        return TXN_ERR_FENCED;
    if (txn_is_decided(t))
        return TXN_ERR_BUSY;
    t->last = held;
    if (t->state == TXN_ONGOING) {
        decide(c, t, false, true);
        save(c, t);
        return TXN_ERR_BUSY;
    }
    if (t->stale_era)
        t->producer = NO_PRODUCER;
    else if (known && !repeat && t->producer.epoch != EPOCH_EXHAUSTED)
        t->producer.epoch++;
    if (!ensure_producer_id(t, ids))
        return TXN_ERR_NO_ID;
    t->era = current_era(c);
    t->stale_era = false;
    t->state = TXN_EMPTY;
    t->started_ms = -1;
    t->timeout_ms = timeout_ms;
    save(c, t);
    return TXN_OK;
}

enum txn_error txn_begin(struct kv_ctx *c, struct txn *t, struct txn_producer by, bool renews)
{
    enum txn_error err = check_producer(t, by);

    if (err != TXN_OK || t->state == TXN_ONGOING)
        return err;
    if (txn_is_decided(t))
        return TXN_ERR_BUSY;
    t->state = TXN_ONGOING;
    t->started_ms = c->fx->now_ms;
    t->renews = renews;
    t->last = NO_PRODUCER;
    save(c, t);
    return TXN_OK;
}

static bool has_target(struct kv_ctx *c, const struct txn *t, const struct txn_target *target, bool add)
{
    struct buf key = {0}, field = {0};
    struct slice value;
    bool has = kv_hash_get(c, key_of(&key, t->id), field_of(&field, target), &value) == 0;

    if (!has && add)
        put(c, buf_slice(&key), buf_slice(&field), SLICE_LIT(""));
    buf_fini(&key);
    buf_fini(&field);
    return has;
}

void txn_add(struct kv_ctx *c, const struct txn *t, const struct txn_target *target)
{
    CHECK(t->state == TXN_ONGOING);
    (void)has_target(c, t, target, true);
}

enum txn_error txn_verify(struct kv_ctx *c, const struct txn *t, struct txn_producer by,
                          const struct txn_target *target)
{
    enum txn_error err = check_producer(t, by);

    if (err != TXN_OK)
        return err;
    return t->state == TXN_ONGOING && has_target(c, t, target, false) ? TXN_OK : TXN_ERR_STATE;
}

static bool has_outcome(const struct txn *t, bool commit)
{
    return commit ? t->state == TXN_PREPARE_COMMIT || t->state == TXN_COMPLETE_COMMIT
                  : t->state == TXN_PREPARE_ABORT || t->state == TXN_COMPLETE_ABORT;
}

enum txn_error txn_end(struct kv_ctx *c, struct txn *t, struct txn_producer by, bool commit, bool renews,
                       const struct txn_ids *ids)
{
    enum txn_error err = check_producer(t, by);

    if (renews && same(by, t->last) && t->state != TXN_EMPTY) { /* a retry, or it timed out */
        if (!has_outcome(t, commit))
            return TXN_ERR_STATE;
        if (t->producer.epoch != EPOCH_EXHAUSTED)
            return TXN_OK;
    } else if (err != TXN_OK) {
        return err;
    } else if (t->state != TXN_ONGOING && !renews) {
        return has_outcome(t, commit) ? TXN_OK : TXN_ERR_STATE;
    } else if (txn_is_decided(t)) {
        return TXN_ERR_BUSY;
    } else if (t->state != TXN_ONGOING && commit) {
        return TXN_ERR_STATE;
    } else { /* with `renews`, a producer may abort a transaction that has not begun */
        t->last = renews ? by : NO_PRODUCER;
        decide(c, t, commit, renews);
    }
    if (!ensure_producer_id(t, ids))
        return TXN_ERR_NO_ID;
    save(c, t);
    return TXN_OK;
}

void txn_time_out(struct kv_ctx *c, struct txn *t)
{
    CHECK(t->state == TXN_ONGOING);
    /* The producer may resume with InitProducerId until another instance replaces it (KIP-588). */
    t->last = t->renews || !t->stale_era ? t->producer : NO_PRODUCER;
    decide(c, t, false, true);
    save(c, t);
}

void txn_complete(struct kv_ctx *c, struct txn *t, int64_t decided_ms)
{
    if (!txn_is_decided(t) || t->decided_ms != decided_ms)
        return;
    t->state = t->state == TXN_PREPARE_COMMIT ? TXN_COMPLETE_COMMIT : TXN_COMPLETE_ABORT;
    save(c, t);
}

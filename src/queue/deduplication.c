/* Message deduplication: a queue accepts but discards a message whose key it already knows.
 *
 * A deduplicating queue (spec.key_of) tracks the keys of its live messages and rebuilds them from the
 * messages when it opens. A *filter* tracks the last N keys that passed through it, each with a TTL, even if
 * their messages are gone. Filter keys are stored in QUEUE_KEY records and checkpoints.
 *
 * A key shares its message's batch, so truncation removes both, and the retry of a failed publish is not a
 * duplicate. A duplicate logs a NOOP, so that its publisher waits for a commit that covers the original.
 *
 * A ring that cannot double within the memory budget rejects new keys once it is two thirds full. The last
 * third is for batches, which are accepted or rejected as a whole.
 *
 * Checkpoint section, present if there are filters:
 *
 *   1   'K'
 *       uvarint n, n x filter: uvarint id; uvarint k, k x key, oldest first:
 *           16 the key; uvarint offset delta; uvarint expiry time, 0: never */
#include "base/memory_budget.h"
#include "base/hash.h"
#include "queue/internal.h"

#define FILTERS_MAX 256 /* per queue; the least recently used is evicted */
#define RING_MIN 16
#define KEY_BYTES (sizeof(struct key_entry) + sizeof(uint64_t))
#define SECTION 'K'

struct key_entry {
    struct queue_key key;
    int64_t offset; /* of the message, or of a filter key's own record */
    int64_t until_ms;
    uint64_t older; /* number of the previous entry in the bucket */
};

/* Keys in arrival order, numbered from 1. A bucket's chain runs from newer to older entries and ends at the
 * first number that has left the ring, so the oldest entry needs no unlinking. */
struct keys {
    uint64_t filter;        /* 0: keys of live messages */
    struct key_entry *ring; /* owned; `cap` of them, a power of two */
    uint64_t *newest;       /* owned; a number for each of `cap` buckets */
    uint64_t cap, first, end;
    uint64_t size; /* key limit, set by the last key; 0 after a checkpoint */
};

struct queue_duplicates {
    uint32_t count;
    struct keys all[];
};

static struct key_entry *entry_at(const struct keys *k, uint64_t number)
{
    return &k->ring[number & (k->cap - 1)];
}

static uint64_t *bucket_of(const struct keys *k, const struct queue_key *key)
{
    return &k->newest[hash_bytes(key, sizeof(*key)) & (k->cap - 1)];
}

static bool is_valid(const struct queue *q, const struct keys *k, const struct key_entry *e, int64_t now_ms)
{
    if (k->filter == 0)
        return ackmap_is_live(&q->acks, e->offset);
    return e->until_ms == 0 || e->until_ms > now_ms;
}

static void keys_push(struct keys *k, struct key_entry e)
{
    uint64_t *bucket = bucket_of(k, &e.key);

    e.older = *bucket;
    *bucket = k->end;
    *entry_at(k, k->end++) = e;
}

static void keys_fini(struct keys *k)
{
    queue_memory_resized(KEY_BYTES, k->cap, 0);
    mem_free(k->ring);
    mem_free(k->newest);
}

/* Rebuilds the ring with space for 1.5 times the number of valid keys. */
static void keys_rebuild(const struct queue *q, struct keys *k, int64_t now_ms)
{
    struct keys fresh = {.filter = k->filter, .cap = RING_MIN, .first = 1, .end = 1, .size = k->size};
    uint64_t kept = 0;

    for (uint64_t n = k->first; n < k->end; n++)
        kept += is_valid(q, k, entry_at(k, n), now_ms);
    while (fresh.cap < kept + kept / 2)
        fresh.cap *= 2;
    if (fresh.cap * KEY_BYTES >= BUDGET_LARGE)
        budget_charge(fresh.cap * KEY_BYTES);
    queue_memory_resized(KEY_BYTES, 0, fresh.cap);
    fresh.ring = mem_alloc(fresh.cap * sizeof(*fresh.ring));
    fresh.newest = mem_calloc(fresh.cap, sizeof(*fresh.newest));
    for (uint64_t n = k->first; n < k->end; n++) {
        if (is_valid(q, k, entry_at(k, n), now_ms))
            keys_push(&fresh, *entry_at(k, n));
    }
    keys_fini(k);
    *k = fresh;
}

static struct keys *keys_find(const struct queue *q, uint64_t filter)
{
    for (uint32_t i = 0; q->duplicates != NULL && i < q->duplicates->count; i++) {
        if (q->duplicates->all[i].filter == filter)
            return &q->duplicates->all[i];
    }
    return NULL;
}

static int64_t last_used(const struct keys *k)
{
    if (k->filter == 0)
        return INT64_MAX;
    return k->first == k->end ? -1 : entry_at(k, k->end - 1)->offset;
}

static struct keys *keys_get(struct queue *q, uint64_t filter)
{
    uint32_t count = q->duplicates == NULL ? 0 : q->duplicates->count;
    struct keys *k = keys_find(q, filter);

    if (k != NULL)
        return k;
    if (count < FILTERS_MAX) {
        q->duplicates = mem_realloc(q->duplicates, sizeof(*q->duplicates) + (count + 1) * sizeof(*k));
        q->duplicates->count = count + 1;
        k = &q->duplicates->all[count];
    } else {
        k = &q->duplicates->all[0];
        for (uint32_t i = 1; i < count; i++) {
            if (last_used(&q->duplicates->all[i]) < last_used(k))
                k = &q->duplicates->all[i];
        }
        keys_fini(k);
    }
    *k = (struct keys){.filter = filter};
    return k;
}

static void remember(struct queue *q, uint64_t filter, uint64_t size, struct key_entry e, int64_t now_ms)
{
    struct keys *k = keys_get(q, filter);

    k->size = size;
    while (k->first < k->end && (k->end - k->first >= size || !is_valid(q, k, entry_at(k, k->first), now_ms)))
        k->first++;
    if (k->end - k->first == k->cap || (k->cap > RING_MIN && k->end - k->first < k->cap / 16))
        keys_rebuild(q, k, now_ms);
    keys_push(k, e);
}

static bool has_key(const struct queue *q, uint64_t filter, const struct queue_key *key)
{
    const struct keys *k = keys_find(q, filter);

    if (k == NULL)
        return false;
    for (uint64_t n = *bucket_of(k, key); n >= k->first; n = entry_at(k, n)->older) {
        if (memcmp(&entry_at(k, n)->key, key, sizeof(*key)) == 0)
            return is_valid(q, k, entry_at(k, n), q->table->now_ms);
    }
    return false;
}

/* ---- publishing ---- */

static bool is_nearly_full(const struct queue *q, const struct keys *k)
{
    uint64_t count = k->end - k->first;

    return 3 * (k->filter == 0 ? MIN_OF(count, q->acks.live) : count) > 2 * k->cap;
}

static bool may_double(const struct keys *k)
{
    uint64_t limit = budget_data_limit(), bytes = 2 * k->cap * KEY_BYTES;

    return (limit == 0 || budget_used() + bytes <= limit) &&
           bytes <= engine_budget_left(ENGINE_QUEUES, ENGINE_MEMORY);
}

/* `size` is the maximum number of keys to keep. */
static bool is_full(const struct queue *q, struct keys *k, uint64_t size)
{
    if (k == NULL || size <= k->cap || !is_nearly_full(q, k) || may_double(k))
        return false;
    while (k->first < k->end && !is_valid(q, k, entry_at(k, k->first), q->table->now_ms))
        k->first++;
    return is_nearly_full(q, k);
}

bool queue_lacks_room_for_keys(const struct queue *q, const struct queue_message *m)
{
    struct queue_key key;

    if (q->duplicates == NULL)
        return false;
    if (m == NULL) {
        for (uint32_t i = 0; i < q->duplicates->count; i++) {
            if (is_full(q, &q->duplicates->all[i], q->duplicates->all[i].size))
                return true;
        }
        return false;
    }
    if (m->filter != NULL && is_full(q, keys_find(q, m->filter->id), m->filter->size))
        return !has_key(q, m->filter->id, &m->filter->key);
    if (q->spec.key_of == NULL || !is_full(q, keys_find(q, 0), UINT64_MAX))
        return false;
    return q->spec.key_of(m->properties, &key) && !has_key(q, 0, &key) &&
           (m->filter == NULL || !has_key(q, m->filter->id, &m->filter->key));
}

static void log_key(struct queue *q, const struct queue_filter *f)
{
    struct queue_pending *p = queue_pending_open(q);
    struct buf *value = &q->table->scratch;
    struct key_entry e = {.key = f->key,
                          .offset = p->base + p->batch.count,
                          .until_ms = f->ttl_ms < 0 ? 0 : q->table->now_ms + f->ttl_ms};

    buf_clear(value);
    buf_put_uvarint(value, f->id);
    buf_put_uvarint(value, f->size);
    buf_put_uvarint(value, (uint64_t)e.until_ms);
    buf_put(value, &f->key, sizeof(f->key));
    effect_add(&p->fx, EFFECT_QUEUE_KEY, QUEUE_LOG_DB, SLICE_NONE, buf_slice(value));
    ackmap_add_settled(&q->acks, e.offset);
    remember(q, f->id, f->size, e, p->fx.now_ms);
}

bool queue_drops_duplicate(struct queue *q, const struct queue_message *m)
{
    bool filtered = m->filter != NULL && has_key(q, m->filter->id, &m->filter->key);
    struct queue_pending *p;
    struct queue_key key;

    if (!filtered && (q->spec.key_of == NULL || !q->spec.key_of(m->properties, &key) || !has_key(q, 0, &key)))
        return false;
    p = queue_pending_open(q);
    effect_add(&p->fx, EFFECT_NOOP, QUEUE_LOG_DB, SLICE_NONE, SLICE_LIT("d"));
    ackmap_add_settled(&q->acks, p->base + p->batch.count - 1);
    p->messages++;
    q->published++;
    if (!filtered && m->filter != NULL)
        log_key(q, m->filter);
    return true;
}

void queue_note_live_key(struct queue *q, struct slice properties, int64_t offset)
{
    struct key_entry e = {.offset = offset};

    if (q->spec.key_of != NULL && q->spec.key_of(properties, &e.key))
        remember(q, 0, UINT64_MAX, e, 0);
}

void queue_note_keys(struct queue *q, const struct queue_message *m, int64_t offset)
{
    queue_note_live_key(q, m->properties, offset);
    if (m->filter != NULL)
        log_key(q, m->filter);
}

/* ---- logs and checkpoints ---- */

int queue_keys_apply(struct queue *q, const struct record *record, struct slice value)
{
    struct reader r = reader_of(value);
    uint64_t filter = reader_uvarint(&r), size = reader_uvarint(&r), until = reader_uvarint(&r);
    struct key_entry e = {.offset = record->offset, .until_ms = (int64_t)until};

    if (r.bad || reader_left(&r) != sizeof(e.key) || filter == 0 || size == 0 || until > INT64_MAX)
        return ERR_CORRUPT;
    memcpy(&e.key, r.p, sizeof(e.key));
    remember(q, filter, size, e, record->timestamp);
    return 0;
}

void queue_keys_cut(struct queue *q, int64_t end)
{
    for (uint32_t i = 0; q->duplicates != NULL && i < q->duplicates->count; i++) {
        struct keys *k = &q->duplicates->all[i];

        while (k->first < k->end && entry_at(k, k->end - 1)->offset >= end) {
            const struct key_entry *e = entry_at(k, --k->end);

            *bucket_of(k, &e->key) = e->older;
        }
    }
}

void queue_keys_free(struct queue *q)
{
    for (uint32_t i = 0; q->duplicates != NULL && i < q->duplicates->count; i++)
        keys_fini(&q->duplicates->all[i]);
    mem_free(q->duplicates);
    q->duplicates = NULL;
}

static void encode_filter(const struct keys *k, struct buf *out)
{
    int64_t before = 0;

    buf_put_uvarint(out, k->filter);
    buf_put_uvarint(out, k->end - k->first);
    for (uint64_t n = k->first; n < k->end; n++) {
        const struct key_entry *e = entry_at(k, n);

        buf_put(out, &e->key, sizeof(e->key));
        buf_put_uvarint(out, (uint64_t)(e->offset - before));
        buf_put_uvarint(out, (uint64_t)e->until_ms);
        before = e->offset;
    }
}

uint64_t queue_keys_count(const struct queue *q)
{
    uint64_t count = 0;

    for (uint32_t i = 0; q->duplicates != NULL && i < q->duplicates->count; i++) {
        const struct keys *k = &q->duplicates->all[i];

        count += k->filter == 0 ? 0 : k->end - k->first;
    }
    return count;
}

void queue_keys_encode(const struct queue *q, struct buf *out)
{
    if (queue_keys_count(q) == 0)
        return;
    buf_put_u8(out, SECTION);
    buf_put_uvarint(out, q->duplicates->count - (keys_find(q, 0) != NULL));
    for (uint32_t i = 0; i < q->duplicates->count; i++) {
        if (q->duplicates->all[i].filter != 0)
            encode_filter(&q->duplicates->all[i], out);
    }
}

static int decode_filter(struct queue *q, struct reader *r, int64_t end)
{
    uint64_t filter = reader_uvarint(r), count = reader_uvarint(r);
    struct key_entry e = {0};

    if (r->bad || filter == 0 || keys_find(q, filter) != NULL)
        return ERR_CORRUPT;
    while (count-- > 0) {
        const uint8_t *key = reader_take(r, sizeof(e.key));
        uint64_t gap = reader_uvarint(r), until = reader_uvarint(r);

        if (r->bad || gap >= (uint64_t)(end - e.offset) || until > INT64_MAX)
            return ERR_CORRUPT;
        memcpy(&e.key, key, sizeof(e.key));
        e.offset += (int64_t)gap;
        e.until_ms = (int64_t)until;
        remember(q, filter, UINT64_MAX, e, 0);
        keys_find(q, filter)->size = 0;
    }
    return 0;
}

int queue_keys_decode(struct queue *q, struct reader *r, int64_t end)
{
    uint64_t count;
    int err;

    queue_keys_free(q);
    if (reader_left(r) == 0 || *r->p != SECTION)
        return 0;
    reader_u8(r);
    count = reader_uvarint(r);
    err = r->bad || count > FILTERS_MAX ? ERR_CORRUPT : 0;
    while (err == 0 && count-- > 0)
        err = decode_filter(q, r, end);
    return err;
}

/* One step: copies a batch of documents under the partition's lock, then applies it to the indexes. */
#include <stdio.h>

#include "base/clock.h"
#include "base/memory_budget.h"
#include "base/vec.h"
#include "cluster/search/indexer_private.h"
#include "kv/field_ttl.h"
#include "search/extract.h"

/* Copying this much holds the partition for about 100 microseconds. */
enum { BATCH_KEYS = 128, BATCH_BYTES = 128 << 10, SCAN_KEYS = 8 };
/* A batch grows to the end of a queue of up to this size. It yields the partition only until it has copied as
 * many bytes, so twice that bounds its memory and its hold of an index. */
enum { WHOLE_QUEUE_KEYS = 4096, WHOLE_QUEUE_BYTES = 4 << 20 };
enum { MEMORY_RETRY_US = 1000000 };

struct pending {
    struct index_part *part;
    struct search_change change; /* without the addresses of its slices */
};

struct batch {
    struct indexer *x;
    struct partition_guard guard;
    struct key_reader reader;
    struct buf bytes;        /* the key and the content of each change */
    struct buf scanned;      /* lslices */
    struct pending *changes; /* owned */
    uint32_t count, cap;
    uint64_t path_steps;
    struct {
        uint32_t keys, changes;
        uint64_t bytes; /* and path steps */
    } hold;             /* copied since the last chance to yield the partition */
    bool is_scan, lacks_memory;
};

/* The partition is locked after an error too. */
static int enter_after_workers(struct partition *p, uint32_t db, struct partition_guard *g)
{
    partition_enter_background(p, db, g);
    g->stale = true;
    g->kv.uses = KV_USES_UNTOLD;
    return partition_state(p) == PARTITION_OPEN ? 0 : ERR_AGAIN;
}

int indexer_enter(struct partition *p, uint32_t db, struct partition_guard *g)
{
    /* A background caller yields to all workers first, and would fall behind on a busy partition. */
    int err = partition_enter_key_upkeep(p, NULL, g);

    if (err == ERR_BUSY && (err = enter_after_workers(p, db, g)) != 0)
        (void)partition_leave(g);
    if (err != 0)
        return ERR_AGAIN;
    g->kv.db = db;
    g->kv.uses = KV_USES_UNTOLD;
    g->kv.spares = true;
    return 0;
}

void indexer_set_phase(struct indexer *x, struct index_part *part, enum build_phase phase)
{
    x->building += (phase != BUILD_DONE) - (part->phase != BUILD_DONE);
    part->phase = phase == BUILD_PURGING && part->bytes == 0 ? BUILD_SCANNING : phase;
    part->cursor = part->keys_scanned = 0;
}

/* The batch sees expired keys, because only queries compare their times with the clock. */
static int batch_open(struct batch *b, struct indexer *x)
{
    int err;

    *b = (struct batch){.x = x};
    err = indexer_enter(x->partition, x->active->db, &b->guard);
    b->guard.kv.now_ms = 0;
    return err;
}

static bool hold_has_room(const struct batch *b)
{
    return b->hold.keys < BATCH_KEYS && b->hold.changes < 2 * BATCH_KEYS && b->hold.bytes < BATCH_BYTES;
}

static void note_failure(struct index_part *part, struct slice key, uint64_t stamp,
                         const struct search_error *why)
{
    struct indexer_status failure = {.failures = 1, .failure_stamp = stamp, .failure = *why};

    snprintf(failure.failed_key, sizeof(failure.failed_key), "%.*s", SEARCH_QUOTE(key));
    if (part->failures == NULL)
        part->failures = mem_zalloc(sizeof(*part->failures));
    indexer_status_add(part->failures, &failure);
}

/* Without memory the document is left out, and queries fail until a new scan has added it. */
static void omit(struct batch *b, struct index_part *part)
{
    struct indexer *x = b->x;

    b->lacks_memory = true;
    if (b->is_scan)
        return;
    if (part->phase != BUILD_PURGING)
        indexer_set_phase(x, part, BUILD_SCANNING);
    x->is_built = false;
    x->omissions++;
}

/* Fields expire by the time of the last query that asked for it, so a follower's clock has no effect. */
static int64_t read_time(struct batch *b, struct slice key)
{
    int64_t expired_ms = b->x->fields_expired_ms, now_ms;

    if (expired_ms == 0 || kv_fields_first(&b->guard.kv, key) == 0)
        return 0;
    now_ms = clock_wall_ms(); /* it may have been set back */
    return MIN_OF(expired_ms, now_ms);
}

static void add_change(struct batch *b, struct index_part *part, struct slice key, uint64_t stamp)
{
    const struct search_schema *s = part->entry->schema;
    struct search_change c = {.partition = partition_index(b->x->partition),
                              .slot = placement_slot(key),
                              .key.len = key.len,
                              .stamp = stamp};
    struct search_error why = {0};
    size_t start = b->bytes.len + key.len;
    bool exists;

    b->guard.kv.now_ms = read_time(b, key);
    exists = key_reader_open(&b->reader, &b->guard.kv, key, s->on_json);
    buf_put_slice(&b->bytes, key);
    /* A key is copied once for each of its indexes, so one key can exceed the size of a batch many times. */
    if (exists && start > BATCH_BYTES && !budget_has_room(2 * start))
        omit(b, part);
    else if (exists && search_extract(s, &b->reader, &b->bytes, &why))
        c.expire_ms = kv_key_expire_time(&b->guard.kv, key);
    else if (search_failed(&why))
        note_failure(part, key, stamp, &why);
    c.expire_ms = MAX_OF(c.expire_ms, 0);
    c.stale_ms = kv_ttls_next(&b->guard.kv, key);
    b->guard.kv.now_ms = 0;
    c.content.len = b->bytes.len - start;
    b->path_steps += b->reader.matches.steps;
    b->hold.bytes += key.len + c.content.len + b->reader.matches.steps;
    b->hold.changes++;
    VEC_RESERVE(b->changes, b->count, b->cap, 16);
    b->changes[b->count++] = (struct pending){part, c};
}

/* The terms of a document can need twenty times its size. */
static int64_t apply(struct batch *b, struct pending *p)
{
    struct search_index *index = p->part->entry->index;
    size_t len = p->change.content.len;

    if (len >= BUDGET_LARGE ? !budget_has_room(search_index_cost(index, &p->change))
                            : len != 0 && budget_is_exceeded()) {
        omit(b, p->part);
        p->change.content = SLICE_NONE;
    }
    return search_index_apply(index, &p->change);
}

static void batch_close(struct batch *b)
{
    struct reader bytes = reader_of(buf_slice(&b->bytes));

    (void)partition_leave(&b->guard);
    for (uint32_t i = 0; i < b->count; i++) {
        b->changes[i].change.key = reader_slice(&bytes, b->changes[i].change.key.len);
        b->changes[i].change.content = reader_slice(&bytes, b->changes[i].change.content.len);
    }
    for (uint32_t first = 0; first < b->count; first++) {
        struct index_part *part = b->changes[first].part;
        int64_t grown = 0;

        if (part == NULL)
            continue;
        search_index_lock(part->entry->index);
        for (struct pending *p = b->changes + first; p < b->changes + b->count; p++) {
            if (p->part == part) {
                grown += apply(b, p);
                p->part = NULL;
            }
        }
        search_index_unlock(part->entry->index);
        part->bytes += (uint64_t)grown;
        b->x->bytes += (uint64_t)grown;
    }
    mem_free(b->changes);
    buf_fini(&b->bytes);
    buf_fini(&b->scanned);
    key_reader_fini(&b->reader);
}

static bool add_queued(struct batch *b)
{
    struct indexer *x = b->x;
    struct queued_key *k = indexer_take_key(x);
    struct slice key;

    if (k == NULL)
        return false;
    key = slice_of(k->name, k->len);
    /* The scan, if any, covers the writes from before an index existed. */
    for (const struct catalog_prefix *p = catalog_match(x->active, key); p != NULL; p = p->parent)
        if (k->serial >= p->entry->serial)
            add_change(b, map_lookup(&x->parts, p->entry->serial), key, k->stamp);
    b->hold.keys++;
    mem_free(k);
    return true;
}

static uint64_t queue_length(const struct indexer *x)
{
    return x->queued - x->taken;
}

static uint64_t batch_bytes(const struct batch *b)
{
    return b->bytes.len + b->count * sizeof(*b->changes);
}

static uint64_t batch_cost(const struct batch *b)
{
    return batch_bytes(b) + b->path_steps;
}

/* The cost counts from the last yield, because writes may then have queued the copied keys again. */
static bool batch_may_grow(const struct batch *b, uint64_t cost_at_yield)
{
    return queue_length(b->x) <= WHOLE_QUEUE_KEYS && batch_cost(b) - cost_at_yield < WHOLE_QUEUE_BYTES &&
           budget_has_room(2 * (batch_bytes(b) + BATCH_BYTES));
}

/* False: the partition has closed. */
static bool batch_yield(struct batch *b)
{
    int err;

    (void)partition_leave(&b->guard);
    err = enter_after_workers(b->x->partition, b->x->active->db, &b->guard);
    b->guard.kv.now_ms = 0;
    return err == 0;
}

/* Keys are read in their current state, so only a batch that empties the queue has all of every command.
 * To get there despite new writes, it yields again only after the queue has become shorter. */
int indexer_drain(struct indexer *x)
{
    uint64_t yield_below = UINT64_MAX, cost_at_yield = 0;
    struct batch b;
    int err = batch_open(&b, x);

    if (err != 0)
        return err;
    while (add_queued(&b) && queue_length(x) != 0) {
        if (hold_has_room(&b))
            continue;
        if (!batch_may_grow(&b, cost_at_yield))
            break;
        if (queue_length(x) < yield_below && batch_cost(&b) < WHOLE_QUEUE_BYTES &&
            partition_is_wanted(x->partition)) {
            cost_at_yield = batch_cost(&b);
            yield_below = queue_length(x) - MIN_OF(queue_length(x), (uint64_t)b.hold.keys / 2);
            if (!batch_yield(&b))
                break;
        }
        memset(&b.hold, 0, sizeof(b.hold));
    }
    batch_close(&b);
    return 0;
}

static void note_scanned(struct slice key, enum kv_type type, void *batch)
{
    struct batch *b = batch;

    b->hold.keys++;
    if (type == KV_HASH || type == KV_JSON)
        buf_put_lslice(&b->scanned, key);
}

static void add_scanned(struct batch *b, struct index_part *part)
{
    for (struct reader names = reader_of(buf_slice(&b->scanned)); reader_left(&names) != 0;) {
        struct slice key = reader_lslice(&names);

        for (const struct catalog_prefix *p = catalog_match(b->x->active, key); p != NULL; p = p->parent)
            if (p->entry == part->entry)
                add_change(b, part, key, indexer_queued_stamp(b->x, key));
    }
    buf_clear(&b->scanned);
}

static int scan(struct indexer *x, struct index_part *part)
{
    struct batch b;
    uint64_t from = part->cursor;
    int err = budget_is_spent() || clock_mono_us() < part->resume_us ? ERR_NOMEM : batch_open(&b, x);

    if (err != 0)
        return err;
    b.is_scan = true;
    do {
        part->cursor = kv_scan(&b.guard.kv, part->cursor, SCAN_KEYS, note_scanned, &b);
        add_scanned(&b, part);
    } while (part->cursor != 0 && hold_has_room(&b));
    part->keys_total = kv_db_size(b.guard.kv.kv, b.guard.kv.db);
    batch_close(&b);
    if (b.lacks_memory) {
        part->cursor = from;
        part->resume_us = clock_mono_us() + MEMORY_RETRY_US;
        return ERR_NOMEM;
    }
    part->keys_scanned += b.hold.keys;
    if (part->cursor != 0)
        return 0;
    indexer_set_phase(x, part, BUILD_DONE);
    return queue_length(x) != 0 ? indexer_drain(x) : 0; /* the scan may have read part of a command */
}

int indexer_build(struct indexer *x, struct index_part *part)
{
    uint32_t cursor = (uint32_t)part->cursor;
    uint64_t freed;

    if (part->phase == BUILD_SCANNING)
        return scan(x, part);
    CHECK(part->phase == BUILD_PURGING);
    search_index_lock(part->entry->index);
    freed = search_index_purge(part->entry->index, partition_index(x->partition), &cursor);
    search_index_unlock(part->entry->index);
    part->bytes -= freed;
    x->bytes -= freed;
    part->cursor = cursor;
    if (cursor == 0)
        indexer_set_phase(x, part, BUILD_SCANNING);
    return 0;
}

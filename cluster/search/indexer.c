#include "base/clock.h"
#include "base/mem.h"
#include "cluster/search/indexer_private.h"
#include "partition/memory_accounting.h"

static uint64_t hash_name(const void *queued)
{
    const struct queued_key *k = queued;

    return kv_key_hash(slice_of(k->name, k->len));
}

static bool has_name(const void *queued, const void *name)
{
    const struct queued_key *k = queued;

    return slice_eq(slice_of(k->name, k->len), *(const struct slice *)name);
}

/* The wall time keeps documents in the order of their writes across partitions and nodes. */
static uint64_t next_stamp(void)
{
    static _Thread_local uint64_t last;
    uint64_t now = (uint64_t)clock_wall_us();

    return last = MAX_OF(now, last + 1);
}

/* A key that is queued already keeps its place, because it will be read after this write. */
static void enqueue(struct indexer *x, struct slice key) REQUIRES(x->mutex)
{
    uint64_t hash = kv_key_hash(key);
    table_slot *slot = table_find(&x->queued_names, hash, has_name, &key);
    struct queued_key *k = slot != NULL ? table_slot_entry(*slot) : mem_zalloc(sizeof(*k) + key.len);

    k->stamp = next_stamp();
    k->serial = x->catalog->last_serial;
    if (slot != NULL)
        return;
    k->len = key.len;
    slice_copy(k->name, key);
    table_insert(&x->queued_names, hash, k);
    list_push_back(&x->queue, &k->node);
    x->queued++;
}

static void reset(struct indexer *x) REQUIRES(x->mutex)
{
    x->is_built = false;
    x->resets++;
    x->changes++;
}

static void key_changed(struct kv_observer *o, uint32_t db, struct slice key)
{
    struct indexer *x = CONTAINER_OF(o, struct indexer, observer);
    bool is_indexed;

    mutex_lock(&x->mutex);
    is_indexed = db == x->catalog->db && catalog_match(x->catalog, key) != NULL;
    if (is_indexed && partition_state(x->partition) == PARTITION_OPEN)
        enqueue(x, key);
    else if (is_indexed)
        reset(x); /* one scan after recovery is cheaper than a queue of all keys */
    if (is_indexed)
        x->changes++;
    mutex_unlock(&x->mutex);
    if (is_indexed)
        x->wake(x->wake_arg);
}

static void database_replaced(struct kv_observer *o, uint32_t db)
{
    struct indexer *x = CONTAINER_OF(o, struct indexer, observer);

    mutex_lock(&x->mutex);
    if (db == x->catalog->db)
        reset(x);
    mutex_unlock(&x->mutex);
    x->wake(x->wake_arg);
}

void indexer_expire_fields(struct indexer *x, struct slice key, int64_t now_ms)
{
    mutex_lock(&x->mutex);
    if (now_ms > x->fields_expired_ms)
        x->fields_expired_ms = now_ms;
    enqueue(x, key);
    x->changes++;
    mutex_unlock(&x->mutex);
}

struct queued_key *indexer_take_key(struct indexer *x)
{
    struct queued_key *k = NULL;

    mutex_lock(&x->mutex);
    if (!list_empty(&x->queue) && x->catalog == x->active) {
        uint64_t hash;

        k = LIST_ENTRY(list_pop_front(&x->queue), struct queued_key, node);
        hash = hash_name(k);
        table_remove(&x->queued_names, hash,
                     table_find(&x->queued_names, hash, has_name, &(struct slice){k->name, k->len}), true);
        x->taken++;
    }
    mutex_unlock(&x->mutex);
    return k;
}

uint64_t indexer_queued_stamp(struct indexer *x, struct slice key)
{
    const table_slot *slot;
    uint64_t stamp;

    mutex_lock(&x->mutex);
    slot = table_find(&x->queued_names, kv_key_hash(key), has_name, &key);
    stamp = slot == NULL ? 0 : ((const struct queued_key *)table_slot_entry(*slot))->stamp;
    mutex_unlock(&x->mutex);
    return stamp;
}

struct indexer *indexer_new(struct partition *p, void (*wake)(void *arg), void *arg) NO_THREAD_SAFETY_ANALYSIS
{
    struct indexer *x = mem_alloc(sizeof(*x));

    *x = (struct indexer){
        .observer = {key_changed, database_replaced}, .partition = p, .wake = wake, .wake_arg = arg};
    mutex_init(&x->mutex);
    pthread_cond_init(&x->step_done, NULL);
    list_init(&x->queue);
    table_init(&x->queued_names, hash_name);
    return x;
}

void indexer_free(struct indexer *x) NO_THREAD_SAFETY_ANALYSIS
{
    while (!list_empty(&x->queue))
        mem_free(LIST_ENTRY(list_pop_front(&x->queue), struct queued_key, node));
    table_fini(&x->queued_names, NULL, NULL);
    for (struct index_part *part = NULL; (part = map_next(&x->parts, part)) != NULL;)
        mem_free(part->failures);
    map_fini(&x->parts);
    catalog_unref(x->catalog);
    catalog_unref(x->active);
    pthread_cond_destroy(&x->step_done);
    mutex_fini(&x->mutex);
    mem_free(x);
}

void indexer_set_catalog(struct indexer *x, struct catalog *c)
{
    struct catalog *old;

    mutex_lock(&x->mutex);
    old = x->catalog;
    x->catalog = catalog_ref(c);
    x->resets_before_catalog = x->resets;
    x->is_built = false;
    x->changes++;
    mutex_unlock(&x->mutex);
    catalog_unref(old);
    kv_set_observer(partition_kv(x->partition), c->count != 0 ? &x->observer : NULL);
}

struct indexer_mark indexer_mark(const struct indexer *x)
{
    /* A write raises `changes` last, so one that it counts here is in the other two. */
    struct indexer_mark mark = {.changes = x->changes};

    mark.queued = x->queued;
    mark.resets = x->resets;
    mark.omissions = x->omissions;
    return mark;
}

bool indexer_has_drained(const struct indexer *x, struct indexer_mark mark)
{
    return x->indexed >= mark.queued;
}

uint64_t indexer_bytes(const struct indexer *x)
{
    return x->reported_bytes;
}

/* ---- turns ---- */

static bool is_in_catalog(const void *part, const void *indexer)
{
    return ((const struct index_part *)part)->generation == ((const struct indexer *)indexer)->generation;
}

static void activate_take(struct indexer *x, struct catalog *c, bool may_skip_scan)
{
    x->generation++;
    for (uint32_t i = 0; i < c->count; i++) {
        struct index_part *part = map_insert(&x->parts, c->entries[i]->serial, sizeof(*part));

        if (part->entry == NULL)
            part->phase = may_skip_scan && c->entries[i]->skips_scan ? BUILD_DONE : BUILD_SCANNING;
        part->entry = c->entries[i];
        part->generation = x->generation;
    }
    x->bytes = x->building = 0;
    for (struct index_part *part = NULL; (part = map_next(&x->parts, part)) != NULL;) {
        if (is_in_catalog(part, x)) {
            x->bytes += part->bytes;
            x->building += part->phase != BUILD_DONE;
        } else {
            mem_free(part->failures);
        }
    }
    if (x->active != NULL)
        map_rebuild(&x->parts, is_in_catalog, x);
    catalog_unref(x->active);
    x->active = c;
}

static void begin_turn(struct indexer *x)
{
    struct catalog *changed;
    uint64_t resets;
    bool may_skip_scan;

    mutex_lock(&x->mutex);
    for (uint32_t ticket = x->tickets++; ticket != x->turn;)
        pthread_cond_wait(&x->step_done, &x->mutex.m);
    changed = x->catalog != x->active ? catalog_ref(x->catalog) : NULL;
    resets = x->resets;
    may_skip_scan = resets == x->resets_before_catalog;
    mutex_unlock(&x->mutex);
    for (struct index_part *part = NULL;
         resets != x->active_resets && (part = map_next(&x->parts, part)) != NULL;)
        indexer_set_phase(x, part, BUILD_PURGING);
    x->active_resets = resets;
    if (changed != NULL)
        activate_take(x, changed, may_skip_scan);
}

/* Eviction lowers the keyspace's figure in advance. That deduction stays for the part of the queue that is
 * left, or the same bytes would be evicted again. */
static void report_bytes(struct indexer *x)
{
    struct partition_guard g;
    uint64_t deducted = 0;

    if (indexer_enter(x->partition, 0, &g) != 0)
        return;
    if (x->queued != x->taken)
        deducted = (x->reported_bytes - kv_derived_bytes(g.kv.kv)) / (x->queued - x->indexed) *
                   (x->queued - x->taken);
    partition_set_derived_bytes(x->partition, x->bytes - MIN_OF(deducted, x->bytes));
    x->reported_bytes = x->bytes;
    (void)partition_leave(&g);
}

static void end_turn(struct indexer *x)
{
    if (x->bytes != x->reported_bytes || x->taken != x->indexed)
        report_bytes(x);
    mutex_lock(&x->mutex);
    x->is_built = x->building == 0 && x->catalog == x->active && x->resets == x->active_resets &&
                  x->bytes == x->reported_bytes;
    x->indexed = x->taken;
    x->turn++;
    pthread_cond_broadcast(&x->step_done);
    mutex_unlock(&x->mutex);
}

static struct index_part *unfinished_part(struct indexer *x)
{
    struct index_part *part = NULL, *found = NULL;

    /* Purging comes first, because it needs no memory. */
    while (x->building != 0 && (part = map_next(&x->parts, part)) != NULL && part->phase != BUILD_PURGING)
        found = found == NULL && part->phase == BUILD_SCANNING ? part : found;
    return part != NULL ? part : found;
}

int indexer_step(struct indexer *x)
{
    struct index_part *part;
    bool drains;
    int err;

    if (x->indexed == x->queued && x->is_built)
        return 0;
    if (partition_state(x->partition) != PARTITION_OPEN)
        return ERR_AGAIN;
    begin_turn(x);
    drains = x->taken != x->queued;
    err = drains ? indexer_drain(x) : 0;
    if (err == 0 && (part = unfinished_part(x)) != NULL)
        err = indexer_build(x, part);
    end_turn(x);
    return err == 0 || (drains && err == ERR_NOMEM) ? ERR_MORE : err;
}

int indexer_catch_up(struct indexer *x, const struct catalog_entry *e, struct indexer_mark mark)
{
    struct index_part *part;
    bool is_done = false;
    int err = 0;

    if (x->indexed >= mark.queued && x->is_built)
        return 0;
    begin_turn(x);
    part = map_lookup(&x->parts, e->serial);
    if (part == NULL || x->active_resets != mark.resets)
        err = ERR_AGAIN;
    else if (x->taken < mark.queued)
        err = indexer_drain(x);
    else if (part->phase != BUILD_DONE)
        err = indexer_build(x, part);
    else
        is_done = true;
    end_turn(x);
    return err != 0 || is_done ? err : ERR_MORE;
}

void indexer_add_status(struct indexer *x, const struct catalog_entry *e, struct indexer_status *sum)
{
    const struct index_part *part;

    begin_turn(x);
    part = map_lookup(&x->parts, e->serial);
    if (part != NULL) {
        sum->bytes += part->bytes;
        sum->scanned += part->phase == BUILD_DONE
                            ? 1
                            : MIN_OF((double)part->keys_scanned / (double)(part->keys_total + 1), 0.99);
        if (part->failures != NULL)
            indexer_status_add(sum, part->failures);
    }
    end_turn(x);
}

void indexer_status_add(struct indexer_status *sum, const struct indexer_status *more)
{
    sum->bytes += more->bytes;
    sum->scanned += more->scanned;
    sum->failures += more->failures;
    if (more->failures != 0 && more->failure_stamp >= sum->failure_stamp) {
        sum->failure_stamp = more->failure_stamp;
        sum->failure = more->failure;
        memcpy(sum->failed_key, more->failed_key, sizeof(sum->failed_key));
    }
}

/* Downloads indexes and blocks on background threads, and keeps them in memory.
 *
 * A block that a reader has not finished is not evicted for a while. More readers than fit then take turns,
 * instead of downloading each block many times. */
#include <inttypes.h>

#include "base/clock.h"
#include "base/crc32c.h"
#include "base/err.h"
#include "base/mem.h"
#include "io/blocking.h"
#include "log/memory_span.h"
#include "server/tiering/private.h"

enum {
    ENTRIES_MAX = 1024,
    LOADS_MAX = 32,
    MARK_BYTES = 16 << 10,
    PROTECTED_US = 2000000,
    RETRY_US = 500000,
    MISSING_RETRY_US = 5000000,
};

enum entry_kind { CATALOG, INDEX, BLOCK };

struct entry {
    struct list node;
    enum entry_kind kind;
    uint64_t id;           /* of the object, or the key of a catalog */
    struct tier_block row; /* of a block; otherwise zeroed */
    enum { LOADING, READY, RETRY } state;
    uint64_t loaded_us, used_us, retry_us;
    size_t cost;
    struct cached value;
};

struct load {
    struct bg_job job;
    struct entry *entry; /* borrowed; only the job uses its value until it is ready */
    struct tiered partition;
    struct tier_object object;
    int64_t wanted_offset;
};

/* ---- loading ---- */

static bool mark_batches(struct slice batches, int64_t next, struct buf *marks)
{
    struct batch_header h;
    int64_t end = 0;

    for (size_t at = 0, due = 0; at < batches.len; at += h.length) {
        if (batch_header_read(batches.data + at, batches.len - at, &h) != 0 || h.length > batches.len - at ||
            h.base_offset < end || h.base_offset >= next)
            return false;
        if (at >= due) {
            buf_put(marks, &(struct batch_mark){h.base_offset, at}, sizeof(struct batch_mark));
            due = at + MARK_BYTES;
        }
        end = h.base_offset + h.last_offset_delta + 1;
    }
    return end == next;
}

static bool accept_download(struct entry *e, const struct tier_object *o, struct buf *bytes)
{
    if (e->kind == INDEX)
        return object_parse_index(buf_slice(bytes), o, e->value.index);
    if (crc32c(0, bytes->data, bytes->len) != e->row.crc ||
        !mark_batches(slice_of(bytes->data, e->row.batch_bytes), e->row.next, &e->value.marks))
        return false;
    e->value.block = log_span_take(bytes);
    return true;
}

static int download(struct load *l, struct buf *why)
{
    struct tiering *t = l->partition.tiering;
    struct entry *e = l->entry;
    size_t len = e->kind == BLOCK ? e->row.bytes : object_index_bytes(&l->object);
    struct buf key = {0}, bytes = {.data = mem_alloc(len), .cap = len};
    struct tier_place place = tiered_place(&l->partition);
    int err = s3_get(t->s3, object_key(&place, l->object.owner, &l->object, &key),
                     e->kind == BLOCK ? e->row.pos : l->object.bytes - len, len, &bytes, why);

    t->downloaded_bytes += bytes.len;
    if (err == 0 && !accept_download(e, &l->object, &bytes)) {
        buf_printf(
            why,
            "the object %s is corrupt; restore it, or give it up with DeleteRecords before offset %" PRId64,
            s3_text(&key), l->object.end);
        err = ERR_CORRUPT;
    }
    if (err == ERR_NOT_FOUND)
        catalogs_doubt(&l->partition);
    buf_fini(&key);
    buf_fini(&bytes);
    return err;
}

static int load_catalog(struct load *l, struct buf *why)
{
    int err = catalogs_load(&l->partition, why);

    return err != 0 ? err : catalogs_check(&l->partition, l->wanted_offset, ANY_MISSING, why);
}

static void run_load(struct bg_job *job)
{
    struct load *l = CONTAINER_OF(job, struct load, job);
    struct tiering *t = l->partition.tiering;
    struct entry *e = l->entry;
    struct buf why = {0};
    struct stream *s;
    int err;

    bg_set_blocked(true);
    err = e->kind == CATALOG ? load_catalog(l, &why) : download(l, &why);
    bg_set_blocked(false);
    mutex_lock(&t->lock);
    e->state = err == 0 && e->kind != CATALOG ? READY : RETRY;
    if (err == 0)
        t->stalled_until_us = 0;
    e->loaded_us = e->used_us = clock_mono_us();
    e->retry_us = e->used_us + (err == ERR_NOT_FOUND || err == ERR_CORRUPT ? MISSING_RETRY_US : RETRY_US);
    t->loading--;
    pthread_cond_broadcast(&t->loaded);
    mutex_unlock(&t->lock);
    s = stream_find(t->server->streams, l->partition.topic_id, l->partition.index);
    if (s == NULL || stream_start(s) > l->wanted_offset)
        buf_clear(&why); /* the records were deleted meanwhile */
    tiering_report(t, TIER_READ, &why);
    if (s != NULL && err == 0)
        stream_notify(s);
    stream_unref(s);
    mem_free(l);
}

/* ---- entries ---- */

static void drop(struct tiering *t, struct entry *e) REQUIRES(t->lock)
{
    CHECK(e->state != LOADING);
    list_remove(&e->node);
    t->cache_bytes -= e->cost;
    t->cache_count--;
    engine_usage_add(ENGINE_TOPICS, ENGINE_MEMORY, -(int64_t)e->cost);
    log_span_release(&e->value.block);
    buf_fini(&e->value.marks);
    mem_free(e);
}

/* A slow reader keeps its block from read-ahead, but not from a waiting reader. */
static bool is_evictable(const struct entry *e, uint64_t now_us, bool ahead)
{
    return e->state != LOADING &&
           (e->value.consumed || now_us - (ahead ? e->used_us : e->loaded_us) > PROTECTED_US);
}

/* Read-ahead may use half of everything. A block that exceeds the cache is admitted alone. */
static bool make_room(struct tiering *t, size_t cost, bool ahead) REQUIRES(t->lock)
{
    uint64_t limit =
        MIN_OF((uint64_t)t->server->config->s3_cache_size, engine_budget(ENGINE_TOPICS, ENGINE_MEMORY) / 4);
    uint64_t now_us = clock_mono_us(), kept_bytes = 0, kept_count = 0, share = ahead ? 2 : 1;

    LIST_FOREACH (n, &t->cache) {
        const struct entry *e = LIST_ENTRY(n, struct entry, node);

        kept_count += !is_evictable(e, now_us, ahead);
        kept_bytes += e->kind == BLOCK && !is_evictable(e, now_us, ahead) ? e->cost : 0;
    }
    if (t->stopping || t->loading >= LOADS_MAX / share || kept_count >= ENTRIES_MAX / share ||
        (kept_bytes + cost > limit / share && (ahead || kept_bytes != 0)))
        return false;
    LIST_FOREACH_SAFE (n, &t->cache) {
        struct entry *e = LIST_ENTRY(n, struct entry, node);

        if ((t->cache_count >= ENTRIES_MAX || (t->cache_bytes + cost > limit && e->kind == BLOCK)) &&
            is_evictable(e, now_us, ahead))
            drop(t, e);
    }
    return true;
}

static struct entry *find(struct tiering *t, const struct entry *wanted) REQUIRES(t->lock)
{
    for (struct list *n = t->cache.prev; n != &t->cache; n = n->prev) {
        struct entry *e = LIST_ENTRY(n, struct entry, node);

        if (e->id != wanted->id || e->kind != wanted->kind || e->row.pos != wanted->row.pos)
            continue;
        if (e->state == RETRY && clock_mono_us() >= e->retry_us) {
            drop(t, e);
            return NULL;
        }
        e->used_us = clock_mono_us();
        list_remove(n);
        list_push_back(&t->cache, n);
        return e;
    }
    return NULL;
}

static void start_load(struct tiering *t, const struct entry *wanted, const struct load *request, bool ahead)
    REQUIRES(t->lock)
{
    size_t cost = sizeof(*wanted) + wanted->row.bytes;
    struct load *l;

    if (!make_room(t, cost, ahead))
        return;
    l = memcpy(mem_alloc(sizeof(*l)), request, sizeof(*l));
    l->job.run = run_load;
    l->entry = memcpy(mem_alloc(sizeof(*wanted)), wanted, sizeof(*wanted));
    l->entry->cost = cost;
    list_push_back(&t->cache, &l->entry->node);
    t->cache_bytes += cost;
    t->cache_count++;
    t->loading++;
    engine_usage_add(ENGINE_TOPICS, ENGINE_MEMORY, (int64_t)cost);
    bg_submit(t->server->workers, BG_DOWNLOAD, &l->job);
}

struct cached *cache_get(struct tiering *t, const struct tiered *p, const struct tier_object *o,
                         const struct tier_block *block, bool ahead)
{
    struct entry wanted = {
        .kind = block != NULL ? BLOCK : INDEX, .id = o->id, .value.consumed = block == NULL};
    struct entry *e;

    if (block != NULL)
        wanted.row = *block;
    e = find(t, &wanted);
    if (e == NULL)
        start_load(t, &wanted, &(struct load){.partition = *p, .object = *o, .wanted_offset = o->end - 1},
                   ahead);
    return e != NULL && e->state == READY ? &e->value : NULL;
}

void cache_request_catalog(struct tiering *t, const struct tiered *p, int64_t wanted_offset)
{
    struct entry wanted = {.kind = CATALOG, .id = tier_partition_key(p->topic_id, &p->state)};

    if (find(t, &wanted) == NULL)
        start_load(t, &wanted, &(struct load){.partition = *p, .wanted_offset = wanted_offset}, false);
}

void cache_drop_unused(struct tiering *t, uint64_t before_us)
{
    mutex_lock(&t->lock);
    LIST_FOREACH_SAFE (n, &t->cache) {
        struct entry *e = LIST_ENTRY(n, struct entry, node);

        if (e->state != LOADING && e->used_us < before_us)
            drop(t, e);
    }
    mutex_unlock(&t->lock);
}

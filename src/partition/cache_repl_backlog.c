#include "partition/cache_repl_backlog.h"

#include <string.h>

#include "base/mem.h"

enum { CAPACITY_MIN = 64, ENTRY_OVERHEAD = 48 };

struct backlog_entry {
    int64_t offset;
    int32_t epoch;
    uint32_t len;
    uint8_t batch[];
};

void backlog_init(struct backlog *b, uint64_t *node_bytes)
{
    *b = (struct backlog){0};
    b->node_bytes = node_bytes;
    mutex_init(&b->mutex);
}

void backlog_fini(struct backlog *b)
{
    backlog_trim(b, INT64_MAX, 0, 0);
    mem_free(b->entries);
    mutex_fini(&b->mutex);
}

static struct backlog_entry **slot(const struct backlog *b, size_t i)
{
    return &b->entries[(b->first + i) & (b->capacity - 1)];
}

static void resize(struct backlog *b, size_t capacity)
{
    struct backlog_entry **entries = mem_calloc(capacity, sizeof(struct backlog_entry *));

    for (size_t i = 0; i < b->count; i++)
        entries[i] = *slot(b, i);
    mem_free(b->entries);
    b->entries = entries;
    b->capacity = capacity;
    b->first = 0;
}

static void free_entry(struct backlog *b, struct backlog_entry *e)
{
    b->bytes -= e->len + ENTRY_OVERHEAD;
    __atomic_sub_fetch(b->node_bytes, e->len + ENTRY_OVERHEAD, __ATOMIC_RELAXED);
    b->count--;
    mem_free(e);
}

void backlog_add(struct backlog *b, int64_t offset, int32_t epoch, struct slice batch)
{
    struct backlog_entry *e = mem_alloc(sizeof(*e) + batch.len);

    *e = (struct backlog_entry){offset, epoch, (uint32_t)batch.len};
    memcpy(e->batch, batch.data, batch.len);
    batch_assign(e->batch, offset, epoch);
    mutex_lock(&b->mutex);
    while (b->count > 0 && (*slot(b, b->count - 1))->offset >= offset)
        free_entry(b, *slot(b, b->count - 1));
    if (b->count == b->capacity)
        resize(b, MAX_OF(2 * b->capacity, (size_t)CAPACITY_MIN));
    *slot(b, b->count++) = e;
    b->bytes += e->len + ENTRY_OVERHEAD;
    __atomic_add_fetch(b->node_bytes, e->len + ENTRY_OVERHEAD, __ATOMIC_RELAXED);
    mutex_unlock(&b->mutex);
}

static const struct backlog_entry *find(const struct backlog *b, int64_t offset)
{
    size_t low = 0, high = b->count;

    while (low < high) {
        size_t middle = low + (high - low) / 2;
        const struct backlog_entry *e = *slot(b, middle);

        if (e->offset == offset)
            return e;
        if (e->offset < offset)
            low = middle + 1;
        else
            high = middle;
    }
    return NULL;
}

bool backlog_read(struct backlog *b, const struct batch_header *h, struct buf *out)
{
    const struct backlog_entry *e;
    bool found;

    mutex_lock(&b->mutex);
    e = find(b, h->base_offset);
    found = e != NULL && e->epoch == h->leader_epoch;
    if (found)
        buf_put(out, e->batch, e->len);
    mutex_unlock(&b->mutex);
    return found;
}

void backlog_trim(struct backlog *b, int64_t offset, uint64_t node_max, uint64_t own_max)
{
    if (__atomic_load_n(b->node_bytes, __ATOMIC_RELAXED) <= node_max)
        return;
    mutex_lock(&b->mutex);
    while (b->bytes > own_max && (*slot(b, 0))->offset < offset &&
           __atomic_load_n(b->node_bytes, __ATOMIC_RELAXED) > node_max) {
        free_entry(b, *slot(b, 0));
        b->first++;
    }
    while (b->capacity > CAPACITY_MIN && b->count < b->capacity / 8)
        resize(b, b->capacity / 2);
    mutex_unlock(&b->mutex);
}

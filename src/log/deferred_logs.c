#include "log/deferred_logs.h"

#include "base/mem.h"
#include "log/private.h"

enum { FSYNC_STEP_DIVISOR = 8 }; /* of ledger_ahead: 32 KiB */

/* An estimate: it omits sealed segments. */
static uint64_t unmarked_bytes(const struct log *l)
{
    uint64_t pos = ALOADX(&l->pos);

    return pos >= l->mark_pos ? pos - l->mark_pos : pos;
}

static uint64_t deferred_bytes(const struct deferred_logs *d)
{
    uint64_t bytes = 0;

    for (size_t i = 0; i < d->count; i++)
        bytes += unmarked_bytes(d->logs[i].log);
    return bytes;
}

void deferred_logs_add(struct deferred_logs *d, struct log *l)
{
    CHECK(l->kind != LOG_QUEUE);
    if (d->count == d->capacity) {
        d->capacity = MAX_OF(2 * d->capacity, (size_t)DEFERRED_LOGS_MAX);
        d->logs = mem_realloc(d->logs, d->capacity * sizeof(*d->logs));
    }
    d->logs[d->count++] = (struct deferred_log){.log = l};
}

void deferred_logs_start_interval(struct deferred_logs *d)
{
    d->previous_bytes = d->taken_bytes;
    d->taken_bytes = 0;
}

void deferred_logs_fini(struct deferred_logs *d)
{
    for (size_t i = 0; i < d->count; i++)
        log_unref(d->logs[i].log);
    mem_free(d->logs);
}

bool log_prefers_fsync(const struct log *l)
{
    return unmarked_bytes(l) >= l->store->opt.ledger_ahead / FSYNC_STEP_DIVISOR;
}

bool deferred_logs_within_limits(const struct deferred_logs *d, const struct log_store *s)
{
    uint64_t bytes_max = (uint64_t)DEFERRED_STEPS_MAX * s->opt.ledger_ahead;

    return d->count <= DEFERRED_LOGS_MAX && MAX_OF(d->previous_bytes, d->taken_bytes) <= bytes_max &&
           deferred_bytes(d) <= bytes_max;
}

struct deferred_log *deferred_logs_next_to_flush(struct deferred_logs *d)
{
    while (d->flush_next < d->count) {
        struct deferred_log *entry = &d->logs[d->flush_next++];

        if (log_prefers_fsync(entry->log))
            return entry;
    }
    return NULL;
}

uint64_t deferred_log_durable_pos(const struct deferred_log *entry)
{
    const struct log *l = entry->log;

    return entry->cuts == ALOAD(&l->cuts) ? MAX_OF(entry->flushed_pos, l->mark_pos) : l->mark_pos;
}

void deferred_logs_clear(struct deferred_logs *d)
{
    d->taken_bytes += deferred_bytes(d);
    d->count = d->flush_next = 0;
}

#include "log/trimmed_outbox_dedup.h"

#include <string.h>

#include "base/mem.h"
#include "log/private.h"
#include "log/trimmed_producers.h"

struct known_sender {
    struct log_sender state;
    bool saved;
};

struct log_senders {
    int64_t saved_to; /* highest log start of this or another replica */
    uint32_t count;
    struct known_sender by_id[];
};

static void put_sender(struct buf *out, const struct log_sender *s)
{
    buf_put_uvarint(out, s->id);
    buf_put_uvarint(out, (uint64_t)s->position);
    buf_put_uvarint(out, (uint64_t)s->end);
    buf_put_varint(out, s->time_ms);
}

bool log_sender_next(struct reader *r, struct log_sender *ret)
{
    uint64_t id, position, end;

    if (r->bad || reader_left(r) == 0)
        return false;
    id = reader_uvarint(r);
    position = reader_uvarint(r);
    end = reader_uvarint(r);
    *ret = (struct log_sender){(uint16_t)id, (int64_t)position, reader_varint(r), (int64_t)end};
    r->bad |= id > UINT16_MAX || position > INT64_MAX || end > INT64_MAX;
    return !r->bad;
}

static struct known_sender *find_or_add(struct log *l, uint16_t id)
{
    struct log_senders *all = l->senders;
    uint32_t count = all == NULL ? 0 : all->count, at = 0;

    for (uint32_t end = count; at < end;) {
        uint32_t middle = at + (end - at) / 2;

        if (all->by_id[middle].state.id < id)
            at = middle + 1;
        else
            end = middle;
    }
    if (at < count && all->by_id[at].state.id == id)
        return &all->by_id[at];
    all = mem_realloc(all, sizeof(*all) + (count + 1) * sizeof(all->by_id[0]));
    if (l->senders == NULL)
        all->saved_to = 0;
    memmove(&all->by_id[at + 1], &all->by_id[at], (count - at) * sizeof(all->by_id[0]));
    all->by_id[at] = (struct known_sender){0};
    all->count = count + 1;
    ASTORE(&l->senders, all);
    return &all->by_id[at];
}

void senders_load(struct log *l, const struct log_sender *sender)
{
    *find_or_add(l, sender->id) = (struct known_sender){*sender, true};
    l->senders->saved_to = MAX_OF(l->senders->saved_to, sender->end);
}

void log_senders_set(struct log *l, const struct log_sender *sender)
{
    struct known_sender *known;

    mutex_lock(&l->store->mutex);
    known = find_or_add(l, sender->id);
    known->saved &= known->state.end == sender->end && known->state.position == sender->position &&
                    known->state.time_ms == sender->time_ms;
    known->state = *sender;
    mutex_unlock(&l->store->mutex);
}

static void put_entry(struct buf *b, const struct log *l, const struct log_sender *sender)
{
    ledger_begin_sender(b, l);
    put_sender(b, sender);
}

void senders_list(struct buf *b, const struct log *l)
{
    for (uint32_t i = 0; l->senders != NULL && i < l->senders->count; i++)
        if (l->senders->by_id[i].state.end <= l->senders->saved_to)
            put_entry(b, l, &l->senders->by_id[i].state);
    log_producers_list(b, l);
}

void senders_cut(struct log *l, int64_t end)
{
    uint32_t kept = 0;

    if (ALOAD(&l->senders) == NULL)
        return;
    mutex_lock(&l->store->mutex);
    for (uint32_t i = 0; i < l->senders->count; i++)
        if (l->senders->by_id[i].state.end <= MAX_OF(end, l->senders->saved_to))
            l->senders->by_id[kept++] = l->senders->by_id[i];
    l->senders->count = kept;
    mutex_unlock(&l->store->mutex);
}

void senders_forget(struct log *l)
{
    if (l->producers != NULL)
        log_producers_apply(l, &(struct trimmed_producers){0});
    if (l->senders == NULL)
        return;
    l->senders->count = 0;
    l->senders->saved_to = 0;
}

void log_senders_save(struct log *l, int64_t start)
{
    if (ALOAD(&l->senders) == NULL || l->memory)
        return;
    mutex_lock(&l->store->mutex);
    l->senders->saved_to = MAX_OF(l->senders->saved_to, start);
    for (uint32_t i = 0; l->number != 0 && i < l->senders->count;
         i++) { /* else saved when the log is first listed */
        struct known_sender *known = &l->senders->by_id[i];

        if (known->saved || known->state.end > start)
            continue;
        put_entry(&l->store->pending, l, &known->state);
        known->saved = true;
    }
    mutex_unlock(&l->store->mutex);
}

void log_senders_put(struct log *l, int64_t start, struct buf *out)
{
    if (ALOAD(&l->senders) == NULL)
        return;
    mutex_lock(&l->store->mutex);
    for (uint32_t i = 0; i < l->senders->count; i++)
        if (l->senders->by_id[i].state.end <= start)
            put_sender(out, &l->senders->by_id[i].state);
    mutex_unlock(&l->store->mutex);
}

/* Returns whether the reader was at the end of the senders. */
static bool import_producers(struct log *l, struct reader r)
{
    struct trimmed_producers update;

    if (reader_uvarint(&r) != LOG_PRODUCERS_FOLLOW)
        return false;
    /* A standby gets the same update with each response until its own start has followed. */
    if (trimmed_producers_decode(&r, &update) &&
        (update.from == 0 || update.summary.end != log_producers_end(l)))
        log_producers_save(l, &update);
    trimmed_producers_fini(&update);
    return true;
}

void log_senders_import(struct log *l, struct slice senders)
{
    struct reader r = reader_of(senders);
    struct log_sender sender;
    int64_t end = 0;

    while (!import_producers(l, r) && log_sender_next(&r, &sender)) {
        log_senders_set(l, &sender);
        end = MAX_OF(end, sender.end);
    }
    log_senders_save(l, end);
}

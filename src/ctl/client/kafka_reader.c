#include "ctl/client/kafka_reader.h"

#include <stdlib.h>

#include "base/check.h"
#include "base/err.h"
#include "base/mem.h"

enum { PARTITION_BYTES = 2 << 20, PLAIN_MAX = 256 << 20 };

struct aborted {
    int64_t producer, first;
    bool over; /* its abort marker was read */
};

void cursor_seek(struct cursor *c, int64_t offset)
{
    buf_fini(&c->fetched);
    buf_fini(&c->plain);
    buf_fini(&c->aborted);
    c->at = 0;
    c->open = c->peeked = false;
    c->next = offset;
}

/* ---- batches ---- */

static int by_producer(const void *a, const void *b)
{
    const struct aborted *x = a, *y = b;

    if (x->producer != y->producer)
        return x->producer < y->producer ? -1 : 1;
    return x->first < y->first ? -1 : x->first > y->first;
}

void cursor_add_aborted(struct cursor *c, int64_t producer, int64_t first)
{
    buf_put(&c->aborted, &(struct aborted){.producer = producer, .first = first}, sizeof(struct aborted));
}

void cursor_set_batches(struct cursor *c, struct slice batches)
{
    if (c->aborted.len != 0)
        qsort(c->aborted.data, c->aborted.len / sizeof(struct aborted), sizeof(struct aborted), by_producer);
    buf_put_slice(&c->fetched, batches);
}

/* The aborted transaction that the open batch belongs to, or NULL. */
static struct aborted *aborted_of(const struct cursor *c)
{
    const struct aborted key = {c->header.producer_id, c->header.base_offset + c->header.last_offset_delta,
                                false};
    struct aborted *all = (struct aborted *)(void *)c->aborted.data;
    size_t low = 0, high = c->aborted.len / sizeof(*all);

    while (low < high) {
        size_t middle = low + (high - low) / 2;

        if (by_producer(&all[middle], &key) <= 0)
            low = middle + 1;
        else
            high = middle;
    }
    return low != 0 && all[low - 1].producer == key.producer && !all[low - 1].over ? &all[low - 1] : NULL;
}

static void apply_marker(struct cursor *c)
{
    struct aborted *a = aborted_of(c);
    struct record r;

    /* The key holds a version and a type; type 0 means abort. */
    if (a != NULL && record_iter_next(&c->records, &r) == 1 && r.key.len >= 4 &&
        be16_get(r.key.data + 2) == 0)
        a->over = true;
}

static void leave_batch(struct cursor *c)
{
    c->next = MAX_OF(c->next, MIN_OF(c->header.base_offset + c->header.last_offset_delta + 1, c->end));
    c->open = false;
}

/* Returns ERR_MORE if no complete batch is left. */
static int open_batch(struct cursor *c)
{
    struct batch_header *h = &c->header;
    size_t left = c->fetched.len - c->at;
    const uint8_t *data = left == 0 ? NULL : c->fetched.data + c->at;
    struct slice records;
    int err;

    if (left > 16 && data[16] < 2)
        return ERR_UNSUPPORTED;
    err = batch_header_read(data, left, h);
    if (err != 0 || h->length > left)
        return err != 0 ? err : ERR_MORE;
    if (!batch_crc_ok(data, h) || h->base_offset > SIDE_OFFSET_MAX - INT32_MAX)
        return ERR_CORRUPT;
    c->at += h->length;
    records = slice_of(data + BATCH_HEADER_SIZE, h->length - BATCH_HEADER_SIZE);
    if ((h->attributes & BATCH_ATTR_CODEC) != BATCH_NONE && h->record_count != 0) {
        buf_clear(&c->plain);
        if (batch_decompress((enum batch_codec)(h->attributes & BATCH_ATTR_CODEC), records, PLAIN_MAX,
                             &c->plain) != 0)
            return ERR_CORRUPT;
        records = buf_slice(&c->plain);
    }
    record_iter_init(&c->records, h, records);
    c->open = true;
    if (h->attributes & BATCH_ATTR_CONTROL)
        apply_marker(c);
    if ((h->attributes & BATCH_ATTR_CONTROL) ||
        ((h->attributes & BATCH_ATTR_TRANSACTIONAL) && aborted_of(c) != NULL))
        leave_batch(c);
    return 0;
}

/* Advances by one record or batch boundary. */
static int step(struct cursor *c)
{
    int got;

    if (!c->open)
        return open_batch(c);
    got = record_iter_next(&c->records, &c->record);
    if (got == 0)
        leave_batch(c);
    else if (got == 1 && c->record.offset >= c->end)
        c->next = c->end;
    else if (got == 1)
        c->peeked = c->record.offset >= c->next;
    return MIN_OF(got, 0);
}

const struct record *cursor_peek(struct side *s, struct cursor *c)
{
    int err = 0;

    while (!c->peeked && err == 0 && c->next < c->end)
        err = step(c);
    if (c->peeked)
        return &c->record;
    if (err != 0 && err != ERR_MORE)
        (void)side_fail(s, "topic %s, partition %d, at offset %lld: %s", c->part->topic->name, c->part->index,
                        (long long)c->next,
                        err == ERR_UNSUPPORTED ? "the record format is older than Kafka 0.11"
                                               : "a batch is corrupt");
    cursor_seek(c, c->next);
    return NULL;
}

void cursor_consume(struct cursor *c)
{
    c->next = c->record.offset + 1;
    c->peeked = false;
}

/* ---- fetching ---- */

static void put_head(struct kout *o, void *arg)
{
    link_put_fetch_head(o, 0, *(int32_t *)arg, true);
}

static void put_part(struct kout *o, const struct side_part *p, void *arg)
{
    link_put_fetch_partition(o, p->index, ((const struct cursor *)p->user)->next,
                             MIN_OF(*(int32_t *)arg, (int32_t)PARTITION_BYTES));
}

static bool on_fetched(struct side *s, struct kin *in, struct side_part *p, int16_t code)
{
    struct cursor *c = p->user;

    c->out_of_range = code == KAFKA_ERR_OFFSET_OUT_OF_RANGE;
    if (code != 0)
        return c->out_of_range || side_check_part(s, p, code);
    (void)kin_array(in, "AbortedTransactions");
    while (kin_item(in)) {
        int64_t producer = kin_i64(in, "ProducerId", -1);

        cursor_add_aborted(c, producer, kin_i64(in, "FirstOffset", 0));
    }
    cursor_set_batches(c, kin_bytes(in, "Records"));
    return true;
}

static bool find_start(struct side *s, struct cursor *c)
{
    c->out_of_range = false;
    if (!side_offsets(s, &c->part, 1, SIDE_START))
        return false;
    if (c->part->offset <= c->next)
        return side_transient(s, "topic %s, partition %d: its log no longer reaches offset %lld",
                              c->part->topic->name, c->part->index, (long long)c->next);
    side_warn(s, "topic %s, partition %d: offsets %lld to %lld were deleted before they were read",
              c->part->topic->name, c->part->index, (long long)c->next, (long long)c->part->offset - 1);
    c->next = MIN_OF(c->part->offset, c->end);
    return true;
}

bool cursors_fetch(struct side *s, struct cursor *const *cursors, size_t count, int32_t bytes)
{
    static const struct side_exchange x = {&link_fetch,          "Topic",  "PartitionIndex",    put_head,
                                           link_put_fetch_topic, put_part, link_put_fetch_tail, on_fetched};
    struct side_part **parts = mem_calloc(count + 1, sizeof(struct side_part *));
    size_t first = count == 0 ? 0 : s->fetches++ % count;
    bool ok;

    /* A broker fills its response in request order, so rotate the partitions for fairness. */
    for (size_t i = 0; i < count; i++) {
        struct cursor *c = cursors[(first + i) % count];

        cursor_seek(c, c->next);
        parts[i] = c->part;
        c->part->user = c;
        c->part->wanted = c->next < c->end;
    }
    ok = side_send(s, &x, parts, count, &bytes);
    mem_free(parts);
    for (size_t i = 0; i < count && s->code == EXIT_DONE; i++)
        if (cursors[i]->out_of_range)
            ok &= find_start(s, cursors[i]);
    return ok;
}

bool cursors_read(struct side *s, struct cursor *const *cursors, size_t count, int32_t bytes,
                  void (*fn)(void *arg, size_t which, const struct record *r), void *arg)
{
    for (;;) {
        const struct cursor *lagging = NULL;
        bool ok = cursors_fetch(s, cursors, count, bytes), moved = false;

        for (size_t i = 0; i < count; i++) {
            struct cursor *c = cursors[i];
            int64_t before = c->next;

            for (const struct record *r; (r = cursor_peek(s, c)) != NULL; cursor_consume(c))
                fn(arg, i, r);
            moved |= c->next != before;
            lagging = c->next < c->end ? c : lagging;
        }
        if (moved || lagging == NULL)
            side_recovered(s);
        if (lagging == NULL || s->code != EXIT_DONE)
            return s->code == EXIT_DONE;
        if (ok && !moved)
            ok = cursor_stalled(s, lagging);
        if (!ok && !side_retry(s))
            return false;
    }
}

bool cursor_stalled(struct side *s, const struct cursor *c)
{
    return side_transient(
        s, "topic %s, partition %d: fetches return nothing from offset %lld; is a transaction open?",
        c->part->topic->name, c->part->index, (long long)c->next);
}

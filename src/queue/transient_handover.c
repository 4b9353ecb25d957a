/* Transfers in-memory queues to the next leader in a planned handover (rule 18). A crash loses them.
 *
 * The leader sends each queue in pieces (queue_carry): first the log, while it still serves; then, after
 * writes have stopped (`last`), the rest of the log and the state. The successor keeps each queue in a
 * staging list, the *shelf*, until it is opened. A leader that closes its table also shelves its own queues,
 * so it can resume them if only the partition's epoch changes. A node that is not the next leader clears its
 * shelf (queue_shelf_clear).
 *
 *   piece   u64 queue id | u8 what | lslice
 *             1 whole log batches, continuing the previous piece, or starting later if the log's start
 *               was trimmed; a filler (log/topic_compaction.h) covers settled messages removed from the middle
 *             2 a checkpoint (checkpoint.c): live offsets, possibly delivered offsets, and the
 *               sequence numbers of forwarding nodes
 *             3 be64 queue_began_at
 *             4 the reference and bytes of a shared body, before the first batch that refers to it (level 15) */
#include "base/diag.h"
#include "log/topic_compaction.h"
#include "log/pager.h"
#include "queue/internal.h"

#define READ_BYTES (256u << 10)

enum { PIECE_LOG = 1, PIECE_STATE, PIECE_ORIGIN, PIECE_BODY };

struct queue_shelved {
    struct list node; /* table->shelf, under its mutex */
    uint64_t id;
    struct log *log;    /* owned; NULL: empty */
    struct buf state;   /* empty until received */
    int64_t carry_from; /* as in struct queue */
    int64_t began_at;   /* likewise */
};

static void shelved_free(struct queue_shelved *s)
{
    list_remove(&s->node);
    if (s->log != NULL)
        log_close(s->log);
    buf_fini(&s->state);
    mem_free(s);
}

/* Under the shelf's mutex. */
static struct queue_shelved *find(struct queue_table *t, uint64_t id)
{
    LIST_FOREACH (n, &t->shelf) {
        struct queue_shelved *s = LIST_ENTRY(n, struct queue_shelved, node);

        if (s->id == id)
            return s;
    }
    return NULL;
}

static struct queue_shelved *shelved_new(struct queue_table *t, uint64_t id)
{
    struct queue_shelved *s = mem_zalloc(sizeof(*s));

    s->id = id;
    list_push_back(&t->shelf, &s->node);
    return s;
}

void queue_shelf_clear(struct queue_table *t, uint64_t id)
{
    mutex_lock(&t->shelf_mutex);
    LIST_FOREACH_SAFE (n, &t->shelf) {
        struct queue_shelved *s = LIST_ENTRY(n, struct queue_shelved, node);

        if (id == 0 || s->id == id)
            shelved_free(s);
    }
    mutex_unlock(&t->shelf_mutex);
}

/* ---- the leader's side ---------------------------------------------------------------------------- */

/* Also an unused queue with consumers: they would be cancelled if it started empty again. */
static bool needs_handover(const struct queue *q)
{
    return queue_has_past(q) || q->had_consumer || q->handed_over;
}

static void encode_state(struct queue *q, struct buf *out)
{
    q->reserve_logged =
        MAX_OF(q->head, q->redeliver_below); /* exact delivery position, as in queue_table_rest */
    queue_checkpoint_encode(q, out);
}

static void put_piece(struct buf *out, uint64_t id, uint8_t what, struct slice bytes)
{
    buf_put_be64(out, id);
    buf_put_u8(out, what);
    buf_put_lslice(out, bytes);
}

static void put_origin(struct buf *out, uint64_t id, int64_t began_at)
{
    uint8_t bytes[8];

    be64_put(bytes, (uint64_t)began_at);
    put_piece(out, id, PIECE_ORIGIN, slice_of(bytes, sizeof(bytes)));
}

/* Fills a gap, which the successor would mistake for a new log start. Returns the filler's end offset. */
static int64_t put_filler(struct buf *out, uint64_t id, int64_t from, struct slice following)
{
    uint8_t filler[BATCH_HEADER_SIZE];
    struct batch_header next;
    int64_t count;

    CHECK(batch_header_read(following.data, following.len, &next) == 0);
    count = MIN_OF(next.base_offset - from, (int64_t)INT32_MAX);
    batch_header_write(filler, &(struct batch_header){.base_offset = from,
                                                      .length = BATCH_HEADER_SIZE,
                                                      .leader_epoch = next.leader_epoch,
                                                      .last_offset_delta = (int32_t)(count - 1),
                                                      .base_timestamp = -1,
                                                      .max_timestamp = -1,
                                                      .producer_id = BATCH_NO_PRODUCER,
                                                      .producer_epoch = -1,
                                                      .base_sequence = -1});
    put_piece(out, id, PIECE_LOG, slice_of(filler, sizeof(filler)));
    return from + count;
}

static int put_body(struct queue_table *t, uint64_t id, struct body_ref ref, struct buf *out)
{
    struct shared_body *body = shared_body_get(t->options.store, ref);
    uint8_t encoded[BODY_REF_SIZE];
    size_t before = out->len;
    int err;

    buf_put_be64(out, id);
    buf_put_u8(out, PIECE_BODY);
    buf_put_uvarint(out, BODY_REF_SIZE + (uint64_t)ref.size);
    buf_put_slice(out, body_ref_encode(ref, encoded));
    err = body == NULL ? ERR_CORRUPT : shared_body_read(body, 0, ref.size, out);
    shared_body_release(body);
    if (err != 0)
        out->len = before;
    else
        (void)map_insert(&t->carried_bodies, ref.id, sizeof(struct map_slot));
    return err;
}

static int put_new_bodies(struct queue_table *t, uint64_t id, struct slice batches, struct buf *out)
{
    struct body_ref_iter it;
    struct body_ref ref;
    int err = 0;

    for (body_ref_iter_init(&it, batches); err == 0 && body_ref_iter_next(&it, &ref);)
        if (map_lookup(&t->carried_bodies, ref.id) == NULL)
            err = put_body(t, id, ref, out);
    return err;
}

static int put_span(struct queue_table *t, int64_t *from, uint64_t id, const struct log_span *span,
                    struct buf *out)
{
    struct buf paged = {0};
    int err = span->data == NULL ? log_span_copy(span, &paged) : 0;
    struct slice batches = slice_of(span->data == NULL ? paged.data : span->data, span->len);

    if (err == 0)
        err = put_new_bodies(t, id, batches, out);
    if (err == 0) {
        while (*from < span->base)
            *from = put_filler(out, id, *from, batches);
        put_piece(out, id, PIECE_LOG, batches);
        *from = span->next;
    }
    buf_fini(&paged);
    return err;
}

/* Returns true once the whole log has been written. */
static bool put_log(struct queue_table *t, int64_t *from, uint64_t id, struct log *log, size_t max,
                    struct buf *out)
{
    while (out->len < max) {
        size_t read_bytes =
            log_has_body_refs(log) ? 1 : MIN_OF(READ_BYTES, max - out->len); /* 1: one batch */
        struct log_span span;
        int err;

        *from = MAX_OF(*from, log_start(log));
        if (*from >= log_end(log))
            return true;
        if (log_read(log, *from, log_end(log), read_bytes, false, &span) != 0 || span.len == 0)
            return true; /* skip a failed log */
        err = put_span(t, from, id, &span, out);
        log_span_release(&span);
        if (err != 0)
            return true;
    }
    return false;
}

static bool put_queue(struct queue *q, size_t max, bool last, struct buf *out)
{
    struct buf state = {0};

    (void)queue_flush(q);
    if (!needs_handover(q) || q->carry_from == INT64_MAX)
        return true;
    if (!put_log(q->table, &q->carry_from, q->spec.id, q->log, max, out))
        return false;
    if (last) {
        encode_state(q, &state);
        put_origin(out, q->spec.id, q->began_at);
        put_piece(out, q->spec.id, PIECE_STATE, buf_slice(&state));
        buf_fini(&state);
        q->carry_from = INT64_MAX;
    }
    return true;
}

/* Like put_queue, for a queue that has not been opened since it was received. */
static bool put_shelved(struct queue_table *t, struct queue_shelved *s, size_t max, bool last,
                        struct buf *out)
{
    if (s->state.len == 0 || s->carry_from == INT64_MAX)
        return true;
    if (s->log != NULL && !put_log(t, &s->carry_from, s->id, s->log, max, out))
        return false;
    if (last) {
        put_origin(out, s->id, s->began_at);
        put_piece(out, s->id, PIECE_STATE, buf_slice(&s->state));
        s->carry_from = INT64_MAX;
    }
    return true;
}

bool queue_carry(struct queue_table *t, bool first, bool last, size_t max, struct buf *out)
{
    bool all = true;

    if (first)
        map_fini(&t->carried_bodies);
    for (uint32_t i = 0; i < t->bucket_count && (all || first); i++)
        for (struct queue *q = t->buckets[i]; q != NULL; q = q->hash_next) {
            if (q->on_disk || q->spec.exclusive || q->failed != 0)
                continue;
            if (first)
                q->carry_from = 0;
            all = all && put_queue(q, max, last, out);
        }
    mutex_lock(&t->shelf_mutex);
    LIST_FOREACH (n, &t->shelf) {
        struct queue_shelved *s = LIST_ENTRY(n, struct queue_shelved, node);

        if (first)
            s->carry_from = 0;
        all = all && put_shelved(t, s, max, last, out);
    }
    mutex_unlock(&t->shelf_mutex);
    if (all && last)
        map_fini(&t->carried_bodies);
    return !all;
}

static uint64_t bytes_from(const struct log *log, int64_t from)
{
    int64_t start = log_start(log), end = log_end(log);

    from = MAX_OF(from, start);
    return from >= end ? 0 : log_bytes(log) / (uint64_t)(end - start) * (uint64_t)(end - from);
}

uint64_t queue_carry_left(struct queue_table *t)
{
    uint64_t bytes = 0;

    for (uint32_t i = 0; i < t->bucket_count; i++)
        for (const struct queue *q = t->buckets[i]; q != NULL; q = q->hash_next)
            bytes +=
                q->on_disk || q->spec.exclusive || q->failed != 0 ? 0 : bytes_from(q->log, q->carry_from);
    mutex_lock(&t->shelf_mutex);
    LIST_FOREACH (n, &t->shelf) {
        const struct queue_shelved *s = LIST_ENTRY(n, struct queue_shelved, node);

        bytes += s->log == NULL ? 0 : bytes_from(s->log, s->carry_from);
    }
    mutex_unlock(&t->shelf_mutex);
    return bytes;
}

/* The queue must have no pending batch. */
void queue_shelve(struct queue *q)
{
    struct queue_table *t = q->table;
    struct queue_shelved *s;

    if (q->failed != 0 || !needs_handover(q))
        return;
    queue_shelf_clear(t, q->spec.id);
    mutex_lock(&t->shelf_mutex);
    s = shelved_new(t, q->spec.id);
    encode_state(q, &s->state);
    s->began_at = q->began_at;
    s->log = q->log;
    q->log = NULL;
    mutex_unlock(&t->shelf_mutex);
}

/* ---- the successor's side ---------------------------------------------------------------------------- */

static int open_log(struct queue_table *t, uint64_t id, struct log **ret)
{
    struct log_options lo = {.kind = LOG_QUEUE, .log_id = id, .memory = true};

    return log_open(t->options.store, &lo, ret);
}

static int receive_log(struct queue_table *t, struct queue_shelved *s, struct slice batches)
{
    struct batch_header h;
    int64_t end;
    int err = batch_header_read(batches.data, batches.len, &h);

    if (err == 0 && s->log == NULL)
        err = open_log(t, s->id, &s->log);
    if (err == 0 && h.base_offset != log_end(s->log)) /* everything before this batch was settled */
        err = h.base_offset < log_end(s->log) ? ERR_OUT_OF_ORDER : log_restart_at(s->log, h.base_offset);
    if (err == 0)
        log_paging_catch_up(s->log);
    return err != 0 ? err : log_append_replica(s->log, batches.data, batches.len, &end);
}

static int receive_body(struct queue_table *t, struct slice piece, struct body_set *received)
{
    struct body_ref ref = body_ref_decode(slice_of(piece.data, MIN_OF(piece.len, (size_t)BODY_REF_SIZE)));
    struct shared_body *body = ref.size == 0 ? NULL : body_set_add(received, t->options.store, ref);

    if (body == NULL)
        return ERR_MALFORMED;
    return shared_body_put(body, slice_of(piece.data + BODY_REF_SIZE, piece.len - BODY_REF_SIZE));
}

int queue_carried(struct queue_table *t, struct slice pieces)
{
    struct reader r = reader_of(pieces);
    struct body_set bodies = {0};
    int err = 0;

    mutex_lock(&t->shelf_mutex);
    while (reader_left(&r) > 0 && err == 0) {
        uint64_t id = reader_be64(&r);
        uint8_t what = reader_u8(&r);
        struct slice bytes = reader_lslice(&r);
        struct queue_shelved *s;

        if (r.bad || what < PIECE_LOG || what > PIECE_BODY || (what == PIECE_ORIGIN && bytes.len != 8)) {
            err = ERR_MALFORMED;
            break;
        }
        s = find(t, id);
        if (s == NULL)
            s = shelved_new(t, id);
        if (what == PIECE_LOG) {
            err = receive_log(t, s, bytes);
        } else if (what == PIECE_BODY) {
            err = receive_body(t, bytes, &bodies);
        } else if (what == PIECE_ORIGIN) {
            s->began_at = (int64_t)be64_get(bytes.data);
        } else {
            buf_clear(&s->state);
            buf_put_slice(&s->state, bytes);
        }
    }
    mutex_unlock(&t->shelf_mutex);
    body_set_fini(&bodies);
    return err;
}

/* The state must match the log's end offset. The log may lack messages that were settled immediately. */
static int restore(struct queue *q, struct slice state)
{
    int err = queue_checkpoint_decode(q, state);

    if (err == 0 && q->log == NULL)
        err = open_log(q->table, q->spec.id, &q->log);
    if (err == 0 && q->acks.live == 0 && log_end(q->log) < q->acks.end)
        err = log_restart_at(q->log, q->acks.end);
    if (err != 0 || q->acks.end != log_end(q->log))
        return err != 0 ? err : ERR_CORRUPT;
    q->redeliver_below = q->reserve_logged;
    return queue_rebuild_ready(q);
}

int queue_unshelve(struct queue *q)
{
    struct queue_table *t = q->table;
    struct queue_shelved *s;
    int err = ERR_NOT_FOUND;

    if (q->on_disk || q->spec.exclusive)
        return ERR_NOT_FOUND;
    mutex_lock(&t->shelf_mutex);
    s = find(t, q->spec.id);
    if (s != NULL && s->state.len != 0) {
        q->log = s->log;
        s->log = NULL;
        q->began_at = s->began_at;
        q->handed_over = true;
        err = restore(q, buf_slice(&s->state));
        if (err != 0)
            diag_error("cannot restore an in-memory queue after a handover", "queue=%llu error=\"%s\"",
                       (unsigned long long)s->id, err_text(err));
    }
    if (s != NULL)
        shelved_free(s);
    mutex_unlock(&t->shelf_mutex);
    return err;
}

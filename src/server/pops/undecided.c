/* A leader's part of the subcommands for undecided pop records: it serves API_QUERY_POPS. */
#include "base/clock.h"
#include "base/thread.h"
#include "protocols/resp/pop_return.h"
#include "server/pops/private.h"

enum {
    LISTED_MAX = 10000,
    LISTED_KEY_MAX = 1024,
    COMMIT_WAIT_US = 800000, /* less than the timeout of a node query */
    COMMIT_POLL_US = 500,
    BATCH_OVERHEAD = 1024,
};

static void list_item(struct server *s, const struct pop_item *item, struct buf *out)
{
    struct partition_guard g;
    struct pop_record r;
    struct slice value;

    if (pops_enter(s, item->partition, &g) != 0)
        return;
    if (kv_pop_record_get(&g.kv, item->id, &value)) {
        if (!pop_record_decode(value, &r)) /* it is listed so that it can be discarded */
            r = (struct pop_record){.key = SLICE_LIT("")};
        buf_put_be32(out, item->partition);
        pop_id_put(out, item->id);
        buf_put_u8(out, (uint8_t)item->obstacle);
        buf_put_be32(out, partitions_index_of_key(s->partitions, r.key));
        buf_put_uvarint(out, r.db);
        buf_put_uvarint(out, r.count);
        buf_put_varint(out, r.time_ms);
        buf_put_lslice(out, slice_of(r.key.data, MIN_OF(r.key.len, (size_t)LISTED_KEY_MAX)));
    }
    (void)partition_leave(&g);
}

static void list_undecided(struct server *s, struct buf *out)
{
    struct buf items = {0};

    mutex_lock(&s->pops->lock);
    buf_put_slice(&items, buf_slice(&s->pops->undecided));
    mutex_unlock(&s->pops->lock);
    for (size_t i = 0; i < MIN_OF(items_count(&items), (size_t)LISTED_MAX); i++)
        list_item(s, &items_of(&items)[i], out);
    buf_fini(&items);
}

struct request {
    enum pops_request kind;
    uint32_t partition;
    struct pop_id id;
    bool waits;
    struct slice record;
};

static int execute(struct server *s, struct partition_guard *g, const struct request *q, struct buf *record)
{
    uint8_t field[POP_ID_BYTES];
    struct pop_record decoded;
    struct slice value;

    if (q->kind == POPS_RESTORE)
        return pop_return(s->resp, g, q->id);
    if (q->kind == POPS_READ) {
        if (!kv_pop_record_get(&g->kv, q->id, &value))
            return ERR_NOT_FOUND;
        buf_put_slice(record, value);
        return 0;
    }
    if (log_append_prepare(g->main, q->record.len + BATCH_OVERHEAD) != 0)
        return ERR_AGAIN;
    if (q->kind == POPS_ADOPT)
        return pop_record_decode(q->record, &decoded) ? kv_pop_record_put(&g->kv, q->id, q->record)
                                                      : ERR_CORRUPT;
    if (!kv_pop_record_get(&g->kv, q->id, &value))
        return ERR_NOT_FOUND;
    kv_pop_records_remove(&g->kv, pop_id_encode(q->id, field));
    return 0;
}

static int await_synced(const struct partition_guard *g, int32_t epoch)
{
    uint64_t until_us = clock_mono_us() + COMMIT_WAIT_US;
    int64_t end = partition_guard_end(g);

    while (!log_request_synced(g->main, end)) {
        if (clock_mono_us() >= until_us)
            return ERR_TIMEOUT;
        thread_sleep_us(COMMIT_POLL_US);
    }
    return partition_epoch(g->p) == epoch && partition_role(g->p) >= PARTITION_LEADER ? 0 : ERR_NOT_LEADER;
}

static int serve(struct server *s, const struct request *q, struct buf *record)
{
    struct partition_guard g;
    int err = pops_enter(s, q->partition, &g), result;
    int32_t epoch;

    if (err != 0)
        return err;
    epoch = partition_epoch(g.p);
    result = execute(s, &g, q, record);
    err = partition_leave(&g);
    pops_examine(s, q->partition);
    if (err == 0 && q->waits)
        err = await_synced(&g, epoch);
    return err != 0 ? err : result;
}

int pops_serve_request(struct server *s, struct reader *question, struct buf *out)
{
    uint8_t kind = reader_u8(question);
    struct request q = {.kind = (enum pops_request)kind};
    struct buf record = {0};

    if (kind == POPS_LIST && !question->bad) {
        list_undecided(s, out);
        return 0;
    }
    q.partition = reader_be32(question);
    q.id = pop_id_read(question);
    q.waits = reader_u8(question) != 0;
    q.record = reader_slice(question, reader_left(question));
    if (question->bad || kind > POPS_DISCARD || q.partition >= partitions_count(s->partitions))
        return ERR_MALFORMED;
    buf_put_varint(out, serve(s, &q, &record));
    buf_put_slice(out, buf_slice(&record));
    buf_fini(&record);
    return 0;
}

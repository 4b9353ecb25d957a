/* Receives the in-memory queues that a leader transfers before a handover (rule 18).
 * src/queue/transient_handover.c keeps them until this node leads. They are valid only for the leadership
 * that directly follows the sender's; any other role transition drops them (steps.c). A leader that cancels
 * the transfer sends a message, which may be lost, and also logs a HANDOVER that names another node in its
 * main log.
 *
 *   QUEUE_CARRY   u32 partition | i32 leader epoch | u8 flags: 1 first message of a handover,
 *                 2 cancelled | chunks (src/queue/transient_handover.c). The reply is empty */
#include "base/err.h"
#include "cluster/replicate/private.h"
#include "log/effect.h"

#define SCAN_BYTES (4u << 20) /* more than is in flight while a leader is parked on a full disk */

void carry_put_head(struct buf *out, const struct rpart *part, uint8_t flags)
{
    buf_put_be32(out, part->index);
    buf_put_be32(out, (uint32_t)part->epoch);
    buf_put_u8(out, flags);
}

static int receive(struct repl_shard *r, uint32_t from, struct reader *in)
{
    uint32_t index = reader_be32(in);
    int32_t epoch = (int32_t)reader_be32(in);
    uint8_t flags = reader_u8(in);
    struct rpart *part;
    struct queue_table *t;

    if (in->bad || rpart_find(r, index) == NULL || (flags & ~(CARRY_BEGIN | CARRY_FORGET)) != 0)
        return ERR_MALFORMED;
    part = rpart_find(r, index);
    t = partition_queues(part->p);
    if (part->role != PARTITION_FOLLOWER || part->working == WORK_STEP || part->leader != from ||
        part->epoch != epoch)
        return ERR_AGAIN;
    if (flags != 0)
        queue_shelf_clear(t, 0);
    part->carried_epoch = (flags & CARRY_FORGET) != 0 ? -1 : epoch;
    part->carried_at = part->main == NULL || part->main->log == NULL ? 0 : log_end(part->main->log);
    return queue_carried(t, slice_of(in->p, reader_left(in)));
}

/* The node that this batch hands the partition over to, or 0. */
static uint64_t successor_in(const struct batch_header *h, struct slice batch)
{
    struct record_iter it;
    struct record rec;
    struct effect e;

    record_iter_init(&it, h, slice_of(batch.data + BATCH_HEADER_SIZE, h->length - BATCH_HEADER_SIZE));
    while (record_iter_next(&it, &rec) == 1) {
        struct reader in;

        if (effect_read(&rec, &e) != 0 || e.kind != EFFECT_HANDOVER)
            continue;
        in = reader_of(e.value);
        return reader_uvarint(&in);
    }
    return 0;
}

static bool ends_with_handover_to_us(struct rpart *part)
{
    const struct log *l = part->main->log;
    struct log_cursor c;
    struct batch_header h;
    struct slice batch;
    bool yes;

    log_cursor_init(&c, part->main->log, MAX_OF(log_end(l) - 1, log_start(l)), 4096);
    yes = log_cursor_next(&c, &h, &batch) == 1 && successor_in(&h, batch) == part->r->node_id;
    log_cursor_fini(&c);
    return yes;
}

bool carry_was_given_up(struct rpart *part)
{
    struct log_cursor c;
    struct batch_header h;
    struct slice batch;
    size_t seen = 0;
    bool yes = false;
    int more;

    if (ends_with_handover_to_us(part))
        return false;
    /* On a full disk the leader parks without a record. */
    log_cursor_init(&c, part->main->log, part->carried_at, 256u << 10);
    while ((more = log_cursor_next(&c, &h, &batch)) == 1 && !yes) {
        uint64_t to = successor_in(&h, batch);

        seen += batch.len;
        yes = seen > SCAN_BYTES || (to != 0 && to != part->r->node_id);
    }
    log_cursor_fini(&c);
    return yes || more < 0;
}

void carry_handle(void *arg, const struct bus_peer *from, struct bus_request *req, struct slice payload)
{
    struct repl_shard *r = requests_shard(arg);
    struct reader in = reader_of(payload);
    int err = r->started && !r->stopping ? receive(r, from->node_id, &in) : ERR_AGAIN;

    if (req != NULL)
        bus_reply(r->o.bus, req, err, SLICE_NONE);
}

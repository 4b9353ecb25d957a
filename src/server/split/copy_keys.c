/* Copies the source to the target. All keys are copied, not only those that move, because an effect such as
 * a rename can depend on a key of any slot. */
#include "kv/snapshot.h"
#include "server/cdc/capture.h"
#include "server/split/private.h"
#include "server/topic_to_keys/sink.h"

enum { SHRINK_DIVISOR = 8 };

static bool send_chunk(void *run, struct transfer_chunk chunk)
{
    enum split_op op = chunk.complete ? SPLIT_OP_WRITE : SPLIT_OP_APPEND;

    return split_call_leader(
        run,
        (struct split_request){.op = op, .side = TARGET, .number = chunk.position, .data = chunk.effects});
}

static bool flush(struct split_run *r)
{
    return transfer_flush(&r->stream, send_chunk, r);
}

static bool send_key_effects(struct split_run *r, struct reader effects)
{
    while (reader_left(&effects) != 0) {
        struct effect e;

        if (kv_snapshot_read_effect(&effects, &e) != 0)
            return split_fail(r, "an effect cannot be decoded");
        if (e.db != KV_DB_INTERNAL)
            split_put_effect(&r->stream.unsent, &e);
        if (r->stream.unsent.len >= TRANSFER_CHUNK_BYTES / 2 && !flush(r))
            return false;
    }
    return true;
}

/* ---- the image ---- */

static int write_image(struct transfer_export *x)
{
    return partition_export_recorded(x->source, &x->image);
}

static int send_block(void *arg, struct slice block)
{
    struct split_run *r = arg;

    r->splits->copied_percent =
        (uint32_t)MIN_OF(100 * r->stream.sent / r->splits->export.image.bytes, (uint64_t)99);
    return send_key_effects(r, reader_of(block)) ? 0 : ERR_CANCELLED;
}

bool split_copy_image(struct split_run *r)
{
    struct transfer_export *x = &r->splits->export;
    uint8_t cluster_id[16];
    int err;

    CHECK(r->stream.sent == 0);
    x->write = write_image;
    x->source = r->source;
    transfer_export_start(r->server, x);
    while (x->running)
        if (!split_wait(r, clock_mono_us(), "the keys are being read"))
            return false;
    topology_cluster_id(r->server->topology, cluster_id);
    r->recorded_before_image = (uint64_t)x->image.start;
    err = x->err != 0 ? x->err
                      : kv_snapshot_scan(x->image.fd, cluster_id, partition_index(r->source), x->image.start,
                                         send_block, r);
    (void)transfer_export_drop(x);
    if (err != 0 && r->reason[0] == '\0')
        return split_fail(r, "the keys cannot be read: %s", err_text(err));
    return err == 0;
}

/* ---- what follows it ---- */

static bool send_recorded(struct split_run *r)
{
    struct reader effects;
    struct buf recorded;
    bool ok;

    if (partition_take_effects(r->source, &recorded) != 0)
        return split_fail(r, "keys change faster than they can be copied");
    effects = reader_of(buf_slice(&recorded));
    if (r->recorded_before_image != 0)
        (void)reader_take(&effects, r->recorded_before_image);
    r->recorded_before_image = 0;
    ok = send_key_effects(r, effects) && flush(r);
    buf_fini(&recorded);
    return ok;
}

/* Stops when the backlog is small or no longer shrinks. More rounds would then only lengthen the pause. */
bool split_copy_changes(struct split_run *r)
{
    for (uint64_t previous = UINT64_MAX;;) {
        uint64_t sent_before = r->stream.sent, backlog;

        if (!send_recorded(r))
            return false;
        backlog = r->stream.sent - sent_before;
        if (backlog < TRANSFER_CHUNK_BYTES || backlog > previous - previous / SHRINK_DIVISOR)
            return true;
        previous = backlog;
    }
}

bool split_copy_bridge_state(struct split_run *r)
{
    struct partition_guard g;

    CHECK((partition_pauses(r->source) & PAUSED_SPLIT_SWITCH) && r->stream.unsent.len == 0);
    partition_enter_background(r->source, PARTITION_NO_KEYS, &g);
    sink_export_split_marks(&g.kv, &r->stream.unsent);
    captures_export_progress(&g.kv, &r->stream.unsent);
    (void)partition_leave(&g);
    return flush(r);
}

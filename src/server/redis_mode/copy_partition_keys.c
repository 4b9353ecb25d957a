/* Copies one partition's keys. Its leader writes a snapshot image, which splits large values into effects.
 * The coordinator fetches the image and sends each effect to the new partition of its key. */
#include <unistd.h>

#include "base/fileio.h"
#include "base/scratch_file.h"
#include "kv/snapshot.h"
#include "partition/slot_split.h"
#include "server/redis_mode/private.h"
#include "server/topic_to_keys/sink.h"

enum { UNSENT_BYTES_MAX = 16 << 20 }; /* for all partitions together */

struct copy {
    struct attempt *attempt;
    uint32_t source;
    uint32_t targets; /* key partitions of the new layout */
    struct resync_image image;
};

struct destination {
    struct attempt *attempt;
    uint32_t partition;
};

static bool send_chunk(void *arg, struct transfer_chunk chunk)
{
    const struct destination *to = arg;
    enum layout_op op = chunk.complete ? OP_WRITE : OP_APPEND;

    return attempt_call_leader(to->attempt,
                               (struct layout_request){op, to->partition, chunk.position, chunk.effects});
}

static bool flush(struct attempt *a, uint32_t target)
{
    return transfer_flush(&a->partitions[target].stream, send_chunk, &(struct destination){a, target});
}

static bool send_effect(struct copy *c, uint32_t target, const struct effect *e)
{
    struct buf *out = &c->attempt->partitions[target].stream.unsent;

    if (target == c->source || !partition_has_slots(partitions_get(c->attempt->server->partitions, target)))
        return true;
    split_put_effect(out, e);
    return out->len < MIN_OF(TRANSFER_CHUNK_BYTES / 2u, UNSENT_BYTES_MAX / c->targets) ||
           flush(c->attempt, target);
}

/* Of the internal database, only the sinks' marks follow the keys. */
static bool send_marks(struct copy *c, struct effect e)
{
    struct buf marks = {0};
    bool ok = true;

    sink_export_marks(&e, c->source, &marks);
    e.value = buf_slice(&marks);
    for (uint32_t i = 0; ok && marks.len != 0 && i < c->targets; i++)
        ok = send_effect(c, i, &e);
    buf_fini(&marks);
    return ok;
}

static uint32_t target_of(const struct copy *c, struct slice key)
{
    return c->targets == 1 ? PRIMARY_PARTITION : partitions_shard_of_key(c->attempt->server->partitions, key);
}

static int send_block(void *arg, struct slice block)
{
    struct copy *c = arg;
    uint64_t share = c->attempt->partitions[c->source].key_bytes * block.len / c->image.bytes;

    for (struct reader r = reader_of(block); reader_left(&r) != 0;) {
        struct effect e;
        int err = kv_snapshot_read_effect(&r, &e);

        if (err != 0)
            return err;
        if (!(e.db == KV_DB_INTERNAL ? send_marks(c, e) : send_effect(c, target_of(c, e.name), &e)))
            return ERR_CANCELLED;
    }
    __atomic_add_fetch(&c->attempt->layout->copied_bytes, share, __ATOMIC_RELAXED);
    return 0;
}

static int fetch_image(struct copy *c)
{
    struct attempt *a = c->attempt;
    int err;

    if (!attempt_call_leader(a, (struct layout_request){.op = OP_EXPORT, .partition = c->source}))
        return ERR_CANCELLED;
    c->image.bytes = a->response.number;
    c->image.start = (int64_t)number_in(buf_slice(&a->response.data));
    if (a->partitions[c->source].leader == topology_node_id(a->server->topology)) {
        c->image.fd = participant_take_image(a->layout->participant);
        return 0;
    }
    err = scratch_file_create(a->server->config->node_data_dir, c->image.bytes,
                              log_store_may_install(a->server->logs, c->image.bytes), &c->image.fd);
    for (uint64_t at = 0; err == 0 && at < c->image.bytes; at += TRANSFER_CHUNK_BYTES) {
        if (!attempt_call_leader(
                a, (struct layout_request){.op = OP_READ, .partition = c->source, .number = at}))
            return ERR_CANCELLED;
        err = scratch_file_write(c->image.fd, a->response.data.data, a->response.data.len, at);
    }
    return err;
}

bool copy_partition(struct attempt *a, uint32_t source)
{
    struct copy c = {a, source, a->stored.primary ? a->count : 1, {.fd = -1}};
    uint8_t cluster_id[16];
    int err = fetch_image(&c);

    CHECK(a->stored.phase == LAYOUT_COPYING && is_source(source, !a->stored.primary));
    topology_cluster_id(a->server->topology, cluster_id);
    if (err == 0)
        err = kv_snapshot_scan(c.image.fd, cluster_id, source, c.image.start, send_block, &c);
    if (c.image.fd >= 0)
        scratch_file_close(c.image.fd);
    if (err != 0 && a->status == TRANSFER_DONE)
        return attempt_fail(a, TRANSFER_REFUSED, "cannot read the keys of partition %u: %s", source,
                            err_text(err));
    for (uint32_t i = 0; i < c.targets && a->status == TRANSFER_DONE; i++)
        (void)flush(a, i);
    return a->status == TRANSFER_DONE;
}

/* The sending side of a key transfer: the image of the keys, and the chunks of effects. */
#include "base/scratch_file.h"
#include "server/key_transfer/key_transfer.h"

static void write_image(void *arg, int err)
{
    struct transfer_export *x = arg;

    x->err = err != 0 ? err : x->write(x);
    x->running = false;
}

void transfer_export_start(struct server *s, struct transfer_export *x)
{
    CHECK(!x->running && x->image.fd < 0);
    x->running = true;
    partitions_between_snapshots(s->partitions, write_image, x);
}

bool transfer_export_drop(struct transfer_export *x)
{
    if (x->running)
        return false;
    if (x->image.fd >= 0)
        scratch_file_close(x->image.fd);
    x->image = (struct resync_image){.fd = -1};
    x->source = NULL;
    return true;
}

bool transfer_flush(struct transfer_stream *stream, bool (*send)(void *arg, struct transfer_chunk chunk),
                    void *arg)
{
    for (struct reader r = reader_of(buf_slice(&stream->unsent)); reader_left(&r) != 0;) {
        struct slice effects = reader_slice(&r, MIN_OF(reader_left(&r), (size_t)TRANSFER_CHUNK_BYTES));

        if (!send(arg, (struct transfer_chunk){stream->sent, effects, reader_left(&r) == 0}))
            return false;
        stream->sent += effects.len;
    }
    buf_fini(&stream->unsent);
    return true;
}

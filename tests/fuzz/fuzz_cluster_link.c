/* What another cluster sends: messages, its link state, and patches of an image. */
#include "base/check.h"
#include "cluster/bus/wire.h"
#include "cluster/topology/cluster_link.h"
#include "cluster/topology/image.h"
#include "cluster/wan/message.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void read_message(struct slice payload, uint16_t flags)
{
    struct buf frame = {0}, scratch = {0};
    struct wan_message m;
    size_t used;

    frame_put(&frame, WAN_LOG, flags, 1, payload);
    (void)wan_message_get(buf_slice(&frame), &scratch, &m, &used);
    buf_clear(&frame);
    wan_message_put(&frame, &(struct wan_message){.type = WAN_LOG, .payload = payload});
    CHECK(wan_message_get(buf_slice(&frame), &scratch, &m, &used) == 0 && slice_eq(m.payload, payload));
    buf_fini(&frame);
    buf_fini(&scratch);
}

static void apply_and_undo(struct slice patch)
{
    struct buf image = {0}, undo = {0};

    sorted_pairs_patch(&image, patch);
    CHECK(sorted_pairs_are_valid(buf_slice(&image)));
    sorted_pairs_diff(buf_slice(&image), SLICE_NONE, &undo);
    sorted_pairs_patch(&image, buf_slice(&undo));
    CHECK(image.len == 0);
    buf_fini(&image);
    buf_fini(&undo);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct slice in = slice_of(data, size);
    struct cluster_link link;
    struct link_end e;

    read_message(in, FRAME_LZ4);
    read_message(in, FRAME_ERROR);
    (void)cluster_link_decode(in, &link);
    for (struct reader r = reader_of(in); link_end_next(&r, &e);)
        CHECK(e.start <= e.end);
    if (sorted_pairs_are_valid(in))
        apply_and_undo(in);
    return 0;
}

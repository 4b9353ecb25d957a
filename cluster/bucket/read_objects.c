#include "cluster/bucket/read_objects.h"

#include "base/err.h"

/* The batches of a block that have records from `from` up to `to`. False: one is malformed. */
static bool select_batches(struct slice *batches, int64_t from, int64_t to)
{
    size_t first = 0, at = 0;
    struct batch_header h;

    for (; at < batches->len; at += h.length) {
        if (batch_header_read(batches->data + at, batches->len - at, &h) != 0 || h.length > batches->len - at)
            return false;
        if (h.base_offset >= to)
            break;
        if (h.base_offset + h.last_offset_delta < from)
            first = at + h.length;
    }
    *batches = slice_of(batches->data + first, at - first);
    return true;
}

static int pass_blocks(struct slice data, const struct tier_object *o, const struct tier_block *blocks,
                       int64_t from, int64_t to, object_batches_fn *fn, void *arg)
{
    struct buf aborted = {0};
    int err = 0;

    for (const struct tier_block *b = blocks; b < blocks + o->blocks && err == 0; b++) {
        struct slice batches = slice_of(data.data + b->pos, b->batch_bytes);

        if (!select_batches(&batches, from, to)) {
            err = ERR_CORRUPT;
        } else if (batches.len != 0) {
            buf_clear(&aborted);
            block_select_aborted(slice_of(data.data + b->pos + b->batch_bytes, b->bytes - b->batch_bytes),
                                 from, MIN_OF(to, b->next), &aborted);
            err = fn(arg, batches, buf_slice(&aborted));
        }
    }
    buf_fini(&aborted);
    return err;
}

int object_download(struct s3 *s3, const struct tier_place *p, const struct tier_object *o, struct buf *ret,
                    struct tier_block ret_blocks[BLOCKS_MAX], struct buf *why)
{
    struct buf key = {0};
    int err = s3_get(s3, object_key(p, o->owner, o, &key), 0, o->bytes, ret, why);

    if (err == 0 && !object_is_intact(buf_slice(ret), o, ret_blocks)) {
        buf_printf(why, "the object %s is corrupt", s3_text(&key));
        err = ERR_CORRUPT;
    }
    buf_fini(&key);
    return err;
}

int objects_read(struct s3 *s3, const struct tier_place *p, const struct catalog *c, int64_t from, int64_t to,
                 object_batches_fn *fn, void *arg, struct buf *why)
{
    struct buf data = {0};
    int err = catalog_check(c, p, from, to, why);

    for (const struct tier_object *o; err == 0 && from < to && (o = catalog_seek(c, from)) != NULL;
         from = o->end) {
        struct tier_block blocks[BLOCKS_MAX];

        err = object_download(s3, p, o, &data, blocks, why);
        if (err == 0 && fn != NULL)
            err = pass_blocks(buf_slice(&data), o, blocks, from, MIN_OF(to, o->end), fn, arg);
    }
    buf_fini(&data);
    return err;
}

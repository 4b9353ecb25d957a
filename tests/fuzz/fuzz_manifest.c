/* The manifest of a backup, and a node's listing of its cut. The sum at the end is set right first, or no
 * changed input would get past it. What is read is written the same way again. */
#include "base/check.h"
#include "base/crc32c.h"
#include "cluster/backup/manifest.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void read_twice(struct slice bytes, bool sources)
{
    struct manifest m, again = {0};
    struct buf out = {0};

    if (manifest_decode(bytes, sources, &m) == 0) {
        manifest_sort(&m);
        (void)manifest_is_complete(&m);
        manifest_encode(&m, sources, &out);
        CHECK(manifest_decode(buf_slice(&out), sources, &again) == 0);
        CHECK(again.log_count == m.log_count && manifest_bytes(&again) == manifest_bytes(&m));
    }
    buf_fini(&out);
    manifest_fini(&again);
    manifest_fini(&m);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct buf bytes = {0};

    buf_put(&bytes, data, size);
    if (size >= 4)
        be32_put(bytes.data + size - 4, crc32c(0, data, size - 4));
    read_twice(buf_slice(&bytes), false);
    read_twice(buf_slice(&bytes), true);
    buf_fini(&bytes);
    return 0;
}

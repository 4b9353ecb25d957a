/* A key layout that decodes must encode to a value that decodes to the same. */
#include "base/check.h"
#include "cluster/topology/key_layout.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct key_layout first, second;
    struct buf value = {0};

    if (!key_layout_decode(slice_of(data, size), &first))
        return 0;
    key_layout_encode(&first, &value);
    CHECK(key_layout_decode(buf_slice(&value), &second));
    CHECK(first.phase == second.phase && first.primary == second.primary &&
          first.generation == second.generation);
    CHECK(first.offset_base == second.offset_base && strcmp(first.refusal, second.refusal) == 0);
    buf_fini(&value);
    return 0;
}

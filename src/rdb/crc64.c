#include "rdb/crc64.h"

#include <isa-l/crc64.h>

#include "base/avx.h"

uint64_t crc64(uint64_t crc, const void *data, size_t len)
{
    /* ISA-L inverts the initial and the final value; the RDB checksum does not. */
    crc = ~crc64_jones_refl(~crc, data, len);
    avx_clear_upper();
    return crc;
}

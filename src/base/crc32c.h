/* CRC32C (Castagnoli), the checksum of record batches. In hardware where the processor has it (P20). Any thread. */
#ifndef GM_BASE_CRC32C_H
#define GM_BASE_CRC32C_H

#include <stddef.h>
#include <stdint.h>

/* Continues from `crc` (0 to begin). */
uint32_t crc32c(uint32_t crc, const void *data, size_t len);
/* Of two pieces one behind the other, from the sum of each and the length of the second. */
uint32_t crc32c_join(uint32_t first, uint32_t second, size_t second_len);

#endif

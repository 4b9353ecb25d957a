/* The CRC64 of Redis RDB files and DUMP payloads: polynomial 0xad93d23594c935a9, reflected, initial value 0.
 * Any thread. */
#ifndef GM_RDB_CRC64_H
#define GM_RDB_CRC64_H

#include <stddef.h>
#include <stdint.h>

/* Continues from `crc` (0 to begin). */
uint64_t crc64(uint64_t crc, const void *data, size_t len);

#endif

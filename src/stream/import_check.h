/* Validation of imported batches (log/imported_batch.h), which stream_check rejects. Any thread. */
#ifndef GM_STREAM_IMPORT_CHECK_H
#define GM_STREAM_IMPORT_CHECK_H

#include "log/imported_batch.h"
#include "stream/stream.h"

/* Like stream_check, for a client that is authorized to import. Appending the batch fails with
 * ERR_OUT_OF_ORDER unless its base offset is the log's end offset. */
enum stream_fault stream_check_imported(uint8_t *data, size_t len, const struct stream_rules *rules,
                                        int64_t now_ms, struct batch_header *ret, const char **why);

#endif

/* Checks commands that write keys under change data capture (kv/change_hook.h). If a capture cannot accept a change,
 * the command is rejected before it runs. Call these functions only if kv_taps_exist, with the partitions
 * locked. */
#ifndef GM_RESP_CDC_CHECK_H
#define GM_RESP_CDC_CHECK_H

#include "kv/change_hook.h"
#include "protocols/resp/streams/topic_key.h"

/* Checks a command that x runs now or later. Returns true if it appended an error to `why`. */
bool cdc_error(struct exec *x, const struct command *c, const struct slice *argv, uint32_t argc,
               struct buf *why);
/* Like cdc_error, but writes the error as x's reply. */
bool cdc_reject(struct exec *x, const struct command *c, const struct slice *argv, uint32_t argc);
/* Checks FLUSHDB, or FLUSHALL with KV_DB_ANY. Both emit a record for each captured key. */
bool cdc_reject_flush(struct exec *x, uint32_t db);
/* The largest result that can be stored at this key, given the CDC records it would produce. */
size_t cdc_max_bytes(struct exec *x, struct slice key);
void cdc_dispatch(struct exec *x);

static inline void exec_run_handler(struct exec *x)
{
    if (kv_taps_exist())
        cdc_dispatch(x);
    else
        topic_key_dispatch(x);
}

/* Whether a capture reads the database with this SELECT index. May be called at any time. */
bool cdc_covers_db(const struct resp_front *f, uint32_t index);

#endif

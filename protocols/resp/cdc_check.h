/* Commands that write captured keys (kv/tap.h). A capture that cannot take a change has the command refused
 * before anything is done. The functions below are called while kv_taps_exist, with the partitions held. */
#ifndef GM_RESP_CDC_CHECK_H
#define GM_RESP_CDC_CHECK_H

#include "kv/tap.h"
#include "protocols/resp/streams/topic_key.h"

/* Of a command that x runs, now or later. True: an error for x was appended to `why`. */
bool captured_refusal(struct exec *x, const struct command *c, const struct slice *argv, uint32_t argc,
                      struct buf *why);
/* The same; true: the error was written as x's reply. */
bool captured_refuse(struct exec *x, const struct command *c, const struct slice *argv, uint32_t argc);
/* Of FLUSHDB, and with KV_DB_ANY of FLUSHALL, which tell of each captured key. */
bool captured_refuse_flush(struct exec *x, uint32_t db);
/* How large a result that is stored at this key may be, for the sake of its records. */
size_t captured_room(struct exec *x, struct slice key);
void captured_run(struct exec *x);

static inline void exec_run_handler(struct exec *x)
{
    if (kv_taps_exist())
        captured_run(x);
    else
        topic_key_dispatch(x);
}

/* Whether a capture reads this database, by its index in SELECT. At any time. */
bool captured_database(const struct resp_front *f, uint32_t index);

#endif

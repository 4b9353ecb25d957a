/* Estimates the peak memory of any command from its row in the command table and its arguments. A write
 * cannot be undone halfway, so the dispatcher claims this before a large command or transaction runs. A
 * handler claims only what depends on stored values (exec_claim). */
#ifndef GM_RESP_COMMAND_MEMORY_H
#define GM_RESP_COMMAND_MEMORY_H

#include "protocols/resp/exec.h"

struct command_memory {
    uint64_t kept;      /* until the partitions are unlocked, or longer: values, log batch, CDC records */
    uint64_t temporary; /* while the handler runs */
};

/* For a command that x runs now or later. CDC counts only for keys whose partitions are locked. */
struct command_memory command_memory(struct exec *x, const struct command *c, const struct slice *argv,
                                     uint32_t argc);
/* The most CDC records that a change of one of x's keys produces. */
uint32_t command_cdc_copies(struct exec *x);
/* Memory for capturing the change of one key, without its value. */
uint64_t command_cdc_key_memory(struct slice key, uint32_t copies);

#endif

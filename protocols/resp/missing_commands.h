/* Recognizes the Redis commands that GoMsg does not implement (missing_commands.def). Any thread. */
#ifndef GM_RESP_MISSING_COMMANDS_H
#define GM_RESP_MISSING_COMMANDS_H

#include "base/slice.h"

/* Returns `error`, extended by an explanation if the request is such a command. The extended text is valid
 * until the thread's next call. */
const char *missing_command_explain(const char *error, const struct slice *argv, uint32_t argc);

#endif

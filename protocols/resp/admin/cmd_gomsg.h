/* Redis commands that are implemented by a gomsgctl subcommand. */
#ifndef GM_RESP_ADMIN_CMD_GOMSG_H
#define GM_RESP_ADMIN_CMD_GOMSG_H

#include "protocols/resp/exec.h"

/* Blocks the session until the subcommand has run, then replies OK or its error. Copies the arguments. */
void gomsg_run_subcommand(struct exec *x, const struct slice *argv, uint32_t argc);

#endif

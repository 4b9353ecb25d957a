/* keys lag --wait. The ends of the topic are noted once, so that it ends while producers go on. */
#ifndef GM_CTL_SINK_WAIT_H
#define GM_CTL_SINK_WAIT_H

#include <stdint.h>

#include "ctl/command_line.h"

/* argv: keys lag TOPIC. Returns the exit code, and says why unless that is EXIT_DONE. */
int sink_wait(const struct ctl_options *o, int argc, char **argv, uint64_t until_us);

#endif

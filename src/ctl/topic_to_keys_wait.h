/* keys lag --wait: waits until a sink has caught up. The topic's end offsets are recorded once, so the wait
 * ends even while producers keep writing. */
#ifndef GM_CTL_TOPIC_TO_KEYS_WAIT_H
#define GM_CTL_TOPIC_TO_KEYS_WAIT_H

#include <stdint.h>

#include "ctl/command_line.h"

/* argv is "keys lag TOPIC". Returns the exit code, and prints the reason on failure. */
int sink_wait(const struct ctl_options *o, int argc, char **argv, uint64_t until_us);

#endif

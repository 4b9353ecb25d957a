/* gomsgctl top and stat: periodically poll one node for cluster-wide statistics. If the node becomes
 * unreachable, they retry until it returns. */
#ifndef GM_CTL_TOP_TOP_H
#define GM_CTL_TOP_TOP_H

#include "ctl/command_line.h"
#include "ctl/verbs.h"

int watch_main(const struct ctl_line *l, const struct verb *v); /* returns the exit code */

#endif

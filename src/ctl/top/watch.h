/* gomsgctl top and stat: they ask a node at intervals how the whole cluster is. A node that goes
 * away meanwhile is asked until it is back. */
#ifndef GM_CTL_TOP_WATCH_H
#define GM_CTL_TOP_WATCH_H

#include "ctl/command_line.h"
#include "ctl/verbs.h"

int watch_main(const struct ctl_line *l, const struct verb *v); /* the exit code */

#endif

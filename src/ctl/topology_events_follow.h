/* `gomsgctl cluster events --follow`. One thread. */
#ifndef GM_CTL_TOPOLOGY_EVENTS_FOLLOW_H
#define GM_CTL_TOPOLOGY_EVENTS_FOLLOW_H

#include "ctl/command_line.h"

/* Prints each topology event as one line of JSON until the connection closes. Returns the exit code. */
int events_follow_main(const struct ctl_options *o);

#endif

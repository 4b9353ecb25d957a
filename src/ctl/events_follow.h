/* `gomsgctl cluster events --follow`. One thread. */
#ifndef GM_CTL_EVENTS_FOLLOW_H
#define GM_CTL_EVENTS_FOLLOW_H

#include "ctl/command_line.h"

/* Prints topology events as they happen, one line of JSON each, until the connection ends; the exit code. */
int listen_main(const struct ctl_options *o);

#endif

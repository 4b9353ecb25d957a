/* `gomsgctl cluster events --follow`. One thread. */
#ifndef GM_CTL_LISTEN_H
#define GM_CTL_LISTEN_H

#include "ctl/line.h"

/* Prints topology events as they happen, one line of JSON each, until the connection ends; the exit code. */
int listen_main(const struct ctl_options *o);

#endif

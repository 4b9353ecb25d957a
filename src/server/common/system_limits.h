/* What the system gives against what the options ask for. Any thread. */
#ifndef GM_SERVER_COMMON_SYSTEM_LIMITS_H
#define GM_SERVER_COMMON_SYSTEM_LIMITS_H

#include "config/config.h"

/* Calls `say` for each limit that is too low, with what to do about it; returns how many there were. */
unsigned limits_check(const struct config *config,
                      void (*say)(void *arg, const char *finding, const char *advice), void *arg);
/* The data directory's file system has next to no inodes left, however many bytes are free. */
bool limits_lack_inodes(const struct config *config);

#endif

/* Checks the operating system's limits against the configuration. Any thread. */
#ifndef GM_SERVER_COMMON_SYSTEM_LIMITS_H
#define GM_SERVER_COMMON_SYSTEM_LIMITS_H

#include "config/config.h"

/* Calls `say` with a finding and advice for each limit that is too low. Returns their number. */
unsigned limits_check(const struct config *config,
                      void (*say)(void *arg, const char *finding, const char *advice), void *arg);
/* Whether the data directory's file system is almost out of inodes. */
bool limits_lack_inodes(const struct config *config);

#endif

/* `gomsgctl import redis`: moves from a running Redis without a pause. One thread, and the replica's. */
#ifndef GM_CTL_FOLLOW_H
#define GM_CTL_FOLLOW_H

#include "ctl/line.h"

/* argv behind "import redis": --once, --no-checksum, and HOST:PORT. Returns the exit code. */
int import_redis_main(const struct ctl_options *o, int argc, char *const *argv);

#endif

/* The partition that replicates a log. A topic's log keeps its directory when it moves to another. Any thread. */
#ifndef GM_LOG_OWNER_H
#define GM_LOG_OWNER_H

#include "log/log.h"

bool log_claim(struct log *l, uint32_t partition); /* false: another partition has it */
void log_unclaim(struct log *l);
uint32_t log_owner(const struct log *l); /* without a claim, the partition of its directory */

#endif
